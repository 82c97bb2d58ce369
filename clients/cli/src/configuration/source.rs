//! The text of a configuration file, and the errors that name its lines.

use std::path::Path;

use client::FieldViolation;
use serde_json::{Map, Value};
use toml::de::{DeTable, DeValue};

use crate::common::failure::{EXIT_USAGE, Failure};
use crate::common::text_file;

const FILE_MIB_MAX: u64 = 16;
const LISTED_ERRORS_MAX: usize = 20;

pub struct Source {
    /// The path as the user gave it.
    pub name: String,
    text: String,
}

impl Source {
    pub fn read(path: &Path) -> Result<Source, Failure> {
        let name = path.display().to_string();
        let bytes = text_file::read_bytes(path, FILE_MIB_MAX);
        match bytes.and_then(|bytes| input::file::decode_text(&bytes).map_err(|error| error.to_string())) {
            Ok(text) => Ok(Source { name, text }),
            Err(error) => Err(Failure::error(format!("{name}: {error}")).with_exit_code(EXIT_USAGE)),
        }
    }

    /// Returns the content as JSON, in which dates and times are text.
    pub fn to_json(&self) -> Result<Map<String, Value>, Failure> {
        let parse = |text: &str| {
            text.parse::<toml::Table>().map_err(|error| {
                let line = line_at(text, error.span().map_or(0, |span| span.start));
                // The error does not quote the line, which may hold a payload.
                Failure::error(format!("{}:{line}: {}", self.name, error.message())).with_exit_code(EXIT_USAGE)
            })
        };
        let table = input::file::parse_tolerating_unicode_spaces(&self.text, parse)?;
        table_to_json(table, "").map_err(|violation| self.invalid(&[violation]))
    }

    /// Returns the error for fields of the file, whose paths have the form `series[2].trigger.topic`.
    pub fn invalid(&self, violations: &[FieldViolation]) -> Failure {
        let describe = |text: &str| {
            let root = DeValue::Table(DeTable::parse(text)?.into_inner());
            let lines = violations.iter().take(LISTED_ERRORS_MAX).map(|FieldViolation { field, description }| {
                format!("{}:{}: {field}: {description}", self.name, line_at(text, offset_of(&root, field)))
            });
            Ok::<_, toml::de::Error>(lines.collect::<Vec<_>>())
        };
        let mut lines = input::file::parse_tolerating_unicode_spaces(&self.text, describe).unwrap_or_default();
        if violations.len() > LISTED_ERRORS_MAX {
            lines.push(format!("and {} more", violations.len() - LISTED_ERRORS_MAX));
        }
        Failure::error(lines.join("\n  ")).with_exit_code(EXIT_USAGE)
    }
}

pub fn violation(field: impl Into<String>, description: impl Into<String>) -> FieldViolation {
    FieldViolation { field: field.into(), description: description.into() }
}

fn line_at(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

/// Returns the position of a field, or of the innermost part of its path that the file has.
fn offset_of(root: &DeValue<'_>, path: &str) -> usize {
    // `time_zone` and `timeZone` are the same field.
    let fold = |key: &str| key.replace('_', "").to_lowercase();
    let mut value = root;
    let mut offset = 0;
    for step in path.split(['.', '[', ']', '"']).filter(|step| !step.is_empty()) {
        let child = match value {
            DeValue::Array(items) => step.parse().ok().and_then(|index: usize| items.get(index)),
            DeValue::Table(table) => {
                // The field `payload` may have the key `payloadText`.
                let matches = table.iter().filter(|(key, _)| fold(key.get_ref()).starts_with(&fold(step)));
                matches.min_by_key(|(key, _)| key.get_ref().len()).map(|(_, child)| child)
            }
            _ => None,
        };
        let Some(child) = child else { break };
        value = child.get_ref();
        offset = child.span().start;
    }
    offset
}

/// `prefix` is the path of the table with a final dot, or empty for the whole file.
fn table_to_json(table: toml::Table, prefix: &str) -> Result<Map<String, Value>, FieldViolation> {
    let mut object = Map::new();
    for (key, value) in table {
        let value = value_to_json(value, &format!("{prefix}{key}"))?;
        object.insert(key, value);
    }
    Ok(object)
}

fn value_to_json(value: toml::Value, path: &str) -> Result<Value, FieldViolation> {
    Ok(match value {
        toml::Value::String(text) => text.into(),
        toml::Value::Integer(number) => number.into(),
        toml::Value::Float(number) if number.is_finite() => number.into(),
        toml::Value::Float(_) => return Err(violation(path, "expected a value that JSON has, not nan or inf")),
        toml::Value::Boolean(flag) => flag.into(),
        toml::Value::Datetime(time) => time.to_string().into(),
        toml::Value::Array(items) => {
            let mut list = Vec::new();
            for (index, item) in items.into_iter().enumerate() {
                list.push(value_to_json(item, &format!("{path}[{index}]"))?);
            }
            list.into()
        }
        toml::Value::Table(table) => table_to_json(table, &format!("{path}."))?.into(),
    })
}
