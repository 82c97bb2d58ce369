//! Converts messages to the keys and values that a configuration file would have for them.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Name;
use proto::series::v1::{CalendarSettings, Series};
use protojson::prost_reflect::{self, DynamicMessage, FieldDescriptor, ReflectMessage};
use serde_json::{Value, json};

use crate::common::duration;

/// The values that the server stores for omitted fields of a series.
const SERIES_DEFAULTS: [(&str, &str); 4] =
    [("clockChange", "compatible"), ("missed", "latest"), ("overlap", "skip"), ("trigger.priority", "normal")];

#[derive(Clone, PartialEq)]
pub struct Field {
    /// A dotted TOML key, such as `limits.retry.maxAttempts`.
    pub key: String,
    pub value: Value,
}

/// Returns the fields that a message has, in the order of their declaration.
pub fn of_message<M: Name>(message: &M) -> Vec<Field> {
    let descriptor = protojson::message_descriptor(&M::full_name()).expect("every message has a descriptor");
    let message = DynamicMessage::decode(descriptor, &*message.encode_to_vec()).expect("it was just encoded");
    let mut fields = Vec::new();
    add_fields(&mut fields, "", &message);
    fields
}

/// Leaves out the id, the status and the defaults.
pub fn of_series(series: &Series) -> Vec<Field> {
    let mut fields = of_message(&Series { id: String::new(), status: None, ..series.clone() });
    fields.retain(|field| !SERIES_DEFAULTS.iter().any(|(key, value)| field.key == *key && field.value == *value));
    // The trigger comes after everything that determines the dates.
    fields.sort_by_key(|field| field.key.starts_with("trigger."));
    fields
}

/// Returns a field for each day, so that a plan lists only the days that change.
pub fn of_calendar(calendar: &CalendarSettings) -> Vec<Field> {
    let name = |name: &str| if name.is_empty() { Value::Null } else { name.into() };
    let days = calendar.days.iter().map(|day| Field { key: format!("day off {}", day.date), value: name(&day.name) });
    let removed = calendar.removed.iter().map(|date| Field { key: format!("business day {date}"), value: Value::Null });
    days.chain(removed).collect()
}

fn add_fields(fields: &mut Vec<Field>, prefix: &str, message: &DynamicMessage) {
    for (descriptor, value) in message.fields() {
        let key = format!("{prefix}{}", descriptor.json_name());
        match value {
            prost_reflect::Value::Message(inner) if inner.descriptor().name() != "Duration" => {
                add_fields(fields, &format!("{key}."), inner);
            }
            prost_reflect::Value::Map(map) => {
                let mut entries: Vec<_> = map.iter().filter_map(|(name, text)| Some((name.as_str()?, text))).collect();
                entries.sort_by_key(|(name, _)| *name);
                for (name, text) in entries {
                    fields.push(Field { key: format!("{key}.{}", format_key(name)), value: text.as_str().into() });
                }
            }
            prost_reflect::Value::Bytes(bytes) => fields.push(match std::str::from_utf8(bytes) {
                Ok(text) => Field { key: format!("{key}Text"), value: text.into() },
                Err(_) => Field { key: format!("{key}Base64"), value: BASE64_STANDARD.encode(bytes).into() },
            }),
            _ => fields.push(Field { key, value: plain_value(&descriptor, value) }),
        }
    }
}

fn plain_value(descriptor: &FieldDescriptor, value: &prost_reflect::Value) -> Value {
    match value {
        prost_reflect::Value::U32(proto::NONE) if descriptor.name() == "jitter_percent" => json!(0),
        prost_reflect::Value::U32(number) => json!(number),
        // TOML's numbers are signed.
        prost_reflect::Value::U64(number) => i64::try_from(*number).map_or(json!(number.to_string()), Value::from),
        prost_reflect::Value::Bool(flag) => json!(flag),
        prost_reflect::Value::EnumNumber(number) => {
            short_enum_name(descriptor, *number).map_or(json!(number), Value::from)
        }
        prost_reflect::Value::List(items) => items.iter().map(|item| plain_value(descriptor, item)).collect(),
        prost_reflect::Value::Message(span) => {
            json!(input::duration::format(duration::from_proto(span.transcode_to().ok()).unwrap_or_default()))
        }
        text => text.as_str().into(),
    }
}

/// Returns `buffer-one` for `OVERLAP_BUFFER_ONE`.
pub fn short_enum_name(descriptor: &FieldDescriptor, number: i32) -> Option<String> {
    let values = descriptor.kind().as_enum()?.clone();
    let prefix = values.default_value().name().strip_suffix("UNSPECIFIED")?.to_owned();
    Some(values.get_value(number)?.name().strip_prefix(&prefix)?.to_lowercase().replace('_', "-"))
}

/// Formats a value as TOML, on one line.
pub fn format_value(value: &Value) -> String {
    match value {
        Value::String(text) => format_text(text),
        Value::Array(items) => format!("[{}]", items.iter().map(format_value).collect::<Vec<_>>().join(", ")),
        _ => value.to_string(),
    }
}

fn format_key(name: &str) -> String {
    let is_bare = name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
    if is_bare { name.to_owned() } else { format_text(name) }
}

/// Escapes whatever an editor, a terminal or a change of line endings could alter.
pub fn format_text(text: &str) -> String {
    let is_fragile = |letter: char| letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{feff}');
    if text.contains('"') && !text.contains('\'') && !text.contains(is_fragile) {
        return format!("'{text}'");
    }
    let escape = |letter: char| match letter {
        '"' | '\\' | '\n' | '\t' => letter.escape_default().to_string(),
        _ if is_fragile(letter) => format!("\\u{:04X}", u32::from(letter)),
        _ => letter.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
