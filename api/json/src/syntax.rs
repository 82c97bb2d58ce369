//! Parses text into a JSON object, with clear messages for syntax errors.

use serde_json::{Map, Value};

use crate::Wrong;

/// Parses a JSON object. Empty text, `null` and `[]` count as an empty object.
pub fn object(text: &str) -> Result<Map<String, Value>, Wrong> {
    input::file::parse(text, |text| {
        let begins = text.trim();
        if matches!(begins, "" | "null" | "[]") {
            return Ok(Map::new());
        }
        if !begins.starts_with('{') {
            let begins = input::text::line(input::text::cut(begins, 20));
            return Err(Wrong::field(
                "",
                format!("expected an object in JSON such as {{\"id\": \"a\"}}, got text that begins with {begins}"),
            ));
        }
        let mut reader = serde_json::Deserializer::from_str(text);
        let object = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
            Wrong::field(error.path().to_string().trim_end_matches(['.', '?']), explained(error.inner()))
        })?;
        reader.end().map(|()| object).map_err(|error| Wrong::field("", explained(&error)))
    })
}

fn explained(error: &serde_json::Error) -> String {
    let said = error.to_string();
    if said.contains("hex escape") {
        return "expected whole characters, got half of an emoji: the text was cut inside a surrogate pair".to_owned();
    }
    format!("expected JSON: {said}")
}
