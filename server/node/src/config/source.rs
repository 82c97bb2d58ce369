//! The sources of option values, and their precedence.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::options::{self, OPTIONS};
use super::{Error, ValueKind, units};

/// The prefix of our environment variables. It has two underscores, because Kubernetes injects `BOSINGAK_PORT` for a
/// Service named bosingak.
const ENV_VAR_PREFIX: &str = "BOSINGAK__";

/// The place where a value was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueOrigin {
    Default,
    /// The path of the file.
    File(String),
    /// The name of the variable.
    Environment(String),
    Flag,
}

impl fmt::Display for ValueOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ValueOrigin::Default => f.write_str("default"),
            ValueOrigin::File(file) => write!(f, "file {file}"),
            ValueOrigin::Environment(variable) => write!(f, "environment variable {variable}"),
            ValueOrigin::Flag => f.write_str("command line"),
        }
    }
}

/// An unchecked value for every option. A later source overrides an earlier one: file, then environment, then flags.
#[derive(Clone, Debug)]
pub struct OptionValues(BTreeMap<String, (String, ValueOrigin)>);

impl OptionValues {
    pub fn defaults() -> OptionValues {
        OptionValues(
            OPTIONS.iter().map(|option| (option.key.into(), (option.default.into(), ValueOrigin::Default))).collect(),
        )
    }

    /// Reads a TOML file, whose values override the current ones. Fails on an unknown key.
    pub fn read_file(&mut self, file: &str) -> Result<(), Error> {
        let text = input::file::read_text(file)
            .map_err(|error| Error::File { file: file.into(), reason: error.to_string() })?;
        self.read_toml_text(file, &text)
    }

    /// Does the same as [`read_file`](Self::read_file) with the file's text.
    pub fn read_toml_text(&mut self, file: &str, text: &str) -> Result<(), Error> {
        let table: toml::Table = input::file::parse_tolerating_unicode_spaces(text, str::parse)
            .map_err(|error: toml::de::Error| Error::File { file: file.into(), reason: error.to_string() })?;
        let origin = ValueOrigin::File(file.into());
        for (section, values) in &table {
            let toml::Value::Table(values) = values else {
                return Err(unknown_option(section, origin));
            };
            for (key, value) in values {
                let key = format!("{section}.{key}");
                let Some(option) = options::find(&key) else {
                    return Err(unknown_option(&key, origin));
                };
                let wrong_type = || Error::InvalidValue {
                    origin: origin.clone(),
                    key: key.clone(),
                    value: value.to_string(),
                    expected: option.kind.describe_accepted_values(),
                };
                let text = match (value, option.kind) {
                    (toml::Value::String(text), kind) if !matches!(kind, ValueKind::List | ValueKind::Integer(..)) => {
                        text.clone()
                    }
                    (toml::Value::Integer(number), ValueKind::Integer(..)) => number.to_string(),
                    (toml::Value::Boolean(flag), ValueKind::OneOf(_)) => flag.to_string(),
                    (toml::Value::Array(items), ValueKind::List) => {
                        let items: Option<Vec<&str>> = items.iter().map(toml::Value::as_str).collect();
                        items.ok_or_else(wrong_type)?.join(",")
                    }
                    _ => return Err(wrong_type()),
                };
                self.0.insert(key, (text, origin.clone()));
            }
        }
        Ok(())
    }

    /// Reads the variables that begin with `BOSINGAK__` and are not empty. Fails if one of them is not an option.
    pub fn read_environment(&mut self, variables: impl IntoIterator<Item = (String, String)>) -> Result<(), Error> {
        for (variable, value) in variables {
            let Some(name) = variable.strip_prefix(ENV_VAR_PREFIX) else { continue };
            if value.is_empty() {
                continue;
            }
            let key = name.to_ascii_lowercase().replacen("__", ".", 1);
            let origin = ValueOrigin::Environment(variable.clone());
            if options::find(&key).is_none() {
                return Err(unknown_option(&key, origin));
            }
            self.0.insert(key, (value, origin));
        }
        Ok(())
    }

    /// Sets an option from a flag of the form `section.key=value`. Fails on an unknown key.
    pub fn set_from_flag(&mut self, text: &str) -> Result<(), Error> {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        if options::find(key).is_none() {
            return Err(unknown_option(key, ValueOrigin::Flag));
        }
        self.set(key, value.into(), ValueOrigin::Flag);
        Ok(())
    }

    /// Sets one value. Panics if the option does not exist.
    pub fn set(&mut self, key: &str, value: String, origin: ValueOrigin) {
        assert!(options::find(key).is_some(), "no option {key}");
        self.0.insert(key.into(), (value, origin));
    }

    /// Returns the error for an option whose value is not what was `expected`.
    pub fn invalid_value_error(&self, key: &str, expected: String) -> Error {
        let (value, origin) = self.text_and_origin(key);
        Error::InvalidValue { origin: origin.clone(), key: key.into(), value: format!("{value:?}"), expected }
    }

    pub(super) fn integer(&self, key: &str) -> Result<u64, Error> {
        self.parse_option(key, |text, kind| match kind {
            ValueKind::Integer(min, max) => text.trim().parse().ok().filter(|value| (min..=max).contains(value)),
            _ => None,
        })
    }

    pub(super) fn duration(&self, key: &str) -> Result<Duration, Error> {
        self.parse_option(key, |text, kind| match kind {
            ValueKind::Duration(min, max) => input::duration::parse(text)
                .filter(|value| (u128::from(min)..=u128::from(max)).contains(&value.as_millis())),
            _ => None,
        })
    }

    pub(super) fn size_in_bytes(&self, key: &str) -> Result<u64, Error> {
        self.parse_option(key, |text, kind| match kind {
            ValueKind::Size(min, max) => units::parse_size(text).filter(|value| (min..=max).contains(value)),
            _ => None,
        })
    }

    pub(super) fn address(&self, key: &str) -> Result<SocketAddr, Error> {
        self.parse_option(key, |text, _| text.trim().parse().ok())
    }

    pub fn text(&self, key: &str) -> Result<String, Error> {
        self.parse_option(key, |text, kind| match kind {
            ValueKind::OneOf(words) => words.contains(&text).then(|| text.to_string()),
            _ => Some(text.to_string()),
        })
    }

    pub(super) fn is_true(&self, key: &str) -> Result<bool, Error> {
        Ok(self.text(key)? == "true")
    }

    pub(super) fn path(&self, key: &str) -> Result<Option<PathBuf>, Error> {
        Ok(Some(self.text(key)?).filter(|text| !text.is_empty()).map(PathBuf::from))
    }

    /// Returns the path of a key or certificate file. A relative path is looked up in the working directory, then
    /// beside the file that sets it.
    pub(super) fn credential_file_path(&self, key: &str) -> Result<Option<PathBuf>, Error> {
        let Some(path) = self.path(key)? else { return Ok(None) };
        Ok(Some(self.path_beside_config(key).filter(|_| !path.exists()).unwrap_or(path)))
    }

    /// Returns a warning for each file of the working directory that hides another one beside the configuration.
    pub fn shadowed_file_warnings(&self) -> Vec<String> {
        let keys = self.0.iter().filter(|(key, _)| key.ends_with("_file") || key.ends_with("key_directory"));
        keys.filter_map(|(key, (path, _))| {
            let used = Path::new(path).canonicalize().ok()?;
            let hidden = self.path_beside_config(key)?.canonicalize().ok()?;
            (used != hidden).then(|| {
                format!("{key} is {} in the working directory, so {} is not read", used.display(), hidden.display())
            })
        })
        .collect()
    }

    /// Returns the path of an option relative to the file that sets it, if that path exists.
    fn path_beside_config(&self, key: &str) -> Option<PathBuf> {
        let (path, ValueOrigin::File(config)) = self.text_and_origin(key) else { return None };
        Some(Path::new(config).parent()?.join(path)).filter(|beside| beside.exists())
    }

    /// Returns the items of a list option.
    pub fn list(&self, key: &str) -> Result<Vec<String>, Error> {
        self.parse_option(key, |text, _| {
            Some(text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(String::from).collect())
        })
    }

    /// Parses the items of a list option. `expected` describes them for an error.
    pub(super) fn parse_list<T, C: FromIterator<T>>(
        &self,
        key: &str,
        expected: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Result<C, Error> {
        let item = |text: &String| {
            parse(text).ok_or_else(|| self.invalid_value_error(key, format!("{expected}, not {text:?}")))
        };
        self.list(key)?.iter().map(item).collect()
    }

    fn parse_option<T>(&self, key: &str, parse: impl FnOnce(&str, ValueKind) -> Option<T>) -> Result<T, Error> {
        let kind = options::find(key).unwrap_or_else(|| panic!("no option {key}")).kind;
        parse(&self.text_and_origin(key).0, kind)
            .ok_or_else(|| self.invalid_value_error(key, kind.describe_accepted_values()))
    }

    /// Returns whether no source has set the option.
    pub fn is_left_unset(&self, key: &str) -> bool {
        matches!(self.text_and_origin(key).1, ValueOrigin::Default)
    }

    fn text_and_origin(&self, key: &str) -> &(String, ValueOrigin) {
        self.0.get(key).unwrap_or_else(|| panic!("no option {key}"))
    }
}

fn unknown_option(key: &str, origin: ValueOrigin) -> Error {
    let nearest = OPTIONS
        .iter()
        .map(|option| (super::suggest::edit_distance(option.key, key), option.key))
        .min()
        .filter(|(distance, _)| *distance <= 3);
    let hint = nearest.map(|(_, nearest)| format!("; did you mean {nearest}?")).unwrap_or_default();
    Error::UnknownOption { origin, key: key.into(), hint }
}
