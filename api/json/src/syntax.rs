//! Checks the syntax of JSON text, with clear messages for errors.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::error::{Error, truncate_for_error};
use crate::raw::RawJson;

/// Valid JSON text.
pub struct Document<'a>(Cow<'a, str>);

impl<'a> Document<'a> {
    /// Checks the text of an object. Empty text, `null` and `[]` count as an empty object.
    pub fn parse(original: &'a str) -> Result<Document<'a>, Error> {
        input::file::parse_tolerating_unicode_spaces(original, |text| {
            if is_empty_object(text)? {
                return Ok(Document("{}".into()));
            }
            serde_json::from_str::<IgnoredAny>(text).map_err(|error| error_with_path(text, &error))?;
            Ok(Document(if text == original { original.into() } else { text.to_owned().into() }))
        })
    }

    /// Returns a document that is one string.
    pub fn from_string_value(text: &str) -> Document<'static> {
        Document(serde_json::Value::from(text).to_string().into())
    }

    pub fn json(&self) -> RawJson<'_> {
        RawJson(self.0.trim())
    }
}

/// Checks the syntax of a text with any number of values, such as one on each line, and returns them.
pub fn split_top_level_values(text: &str) -> Result<Vec<RawJson<'_>>, Error> {
    let values = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    values.map(|value| value.map(|value| RawJson(value.get())).map_err(|error| syntax_error("", &error))).collect()
}

/// Applies the rules of [`Document::parse`] to a part of a document.
pub(crate) fn require_object_or_empty(json: RawJson<'_>) -> Result<RawJson<'_>, Error> {
    Ok(if is_empty_object(json.0)? { RawJson("{}") } else { json })
}

/// Returns whether a text stands for an empty object. Fails if it cannot be an object.
fn is_empty_object(text: &str) -> Result<bool, Error> {
    match text.trim() {
        "" | "null" | "[]" => Ok(true),
        text if text.starts_with('{') => Ok(false),
        text => {
            let beginning = input::text::normalize_single_line(input::text::truncate_to_code_points(text, 20));
            let expected = r#"expected an object in JSON such as {"id": "a"}"#;
            Err(Error::without_field_path(format!("{expected}, got text that begins with {beginning}")))
        }
    }
}

/// Returns the error for the field at `path`. An empty path means the whole text.
fn syntax_error(path: &str, error: &serde_json::Error) -> Error {
    // `serde_path_to_error` writes `.` for the root, and `?` for a key that it could not read.
    Error::for_field(truncate_for_error(path.trim_end_matches(['.', '?'])), format!("expected JSON: {error}"))
}

/// Parses an invalid text again, to find the path of its error.
fn error_with_path(text: &str, error: &serde_json::Error) -> Error {
    match serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_str(text)) {
        Err(error) => syntax_error(&error.path().to_string(), error.inner()),
        Ok(DiscardedValue) => syntax_error("", error),
    }
}

/// Discards a value. Unlike [`IgnoredAny`], it visits all parts, so that their paths are tracked.
struct DiscardedValue;

impl<'de> Deserialize<'de> for DiscardedValue {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<DiscardedValue, D::Error> {
        parser.deserialize_any(DiscardedValue)
    }
}

macro_rules! discard {
    ($($method:ident($($kind:ty)?)),*) => {
        $(fn $method<E: serde::de::Error>(self $(, _: $kind)?) -> Result<DiscardedValue, E> {
            Ok(DiscardedValue)
        })*
    };
}

impl<'de> Visitor<'de> for DiscardedValue {
    type Value = DiscardedValue;

    discard!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str));

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<DiscardedValue, A::Error> {
        while items.next_element::<DiscardedValue>()?.is_some() {}
        Ok(DiscardedValue)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<DiscardedValue, A::Error> {
        while entries.next_entry::<DiscardedValue, DiscardedValue>()?.is_some() {}
        Ok(DiscardedValue)
    }
}
