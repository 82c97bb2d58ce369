//! Translates the event and error texts that are stored with gifts and orders into plain English or Korean.
//!
//! The stored texts cannot change: replicas must write the same bytes, and callers read them in the API.

#[cfg(test)]
mod tests;
mod texts;

use texts::{CHANNELS, TEXTS};

/// Returns a stored text in plain English. An unknown text, such as a provider's error, is returned as it is.
pub fn stored_text_to_english(stored: &str) -> String {
    translate(stored, |[_, english, _]| english)
}

/// Like [`stored_text_to_english`], in Korean.
pub fn stored_text_to_korean(stored: &str) -> String {
    translate(stored, |[_, _, korean]| korean)
}

/// Finds the first pattern that matches a stored text, and fills in its translation. A row of [`TEXTS`] or [`CHANNELS`]
/// is `[stored form, English, Korean]`, and `language` picks the translation from it.
fn translate(stored: &str, language: fn([&'static str; 3]) -> &'static str) -> String {
    let matched = TEXTS.iter().find_map(|row| Some((language(*row), match_pattern(row[0], stored)?)));
    let Some((mut rest, parameters)) = matched else { return stored.to_owned() };
    let mut translated = String::new();
    while let Some((before, name, after)) = next_placeholder(rest) {
        let value = parameters.iter().find(|(parameter, _)| *parameter == name).map_or("", |(_, value)| value);
        translated += before;
        translated += &match name {
            // A cause may itself be a stored text.
            "cause" => translate(value, language),
            "channel" => CHANNELS
                .iter()
                .find(|row| row[0].eq_ignore_ascii_case(value))
                .map_or(value, |row| language(*row))
                .to_owned(),
            "errors" => CHANNELS.iter().fold(value.to_owned(), |errors, row| {
                errors.replace(&format!("CHANNEL_{}: ", row[0]), &format!("{}: ", language(*row)))
            }),
            "won" | "price" => value.parse().map_or_else(|_| value.to_owned(), input::number::format_with_commas),
            _ => value.to_owned(),
        };
        rest = after;
    }
    translated + rest
}

/// Returns the name and the value of each placeholder, if a text matches a pattern.
fn match_pattern<'a>(pattern: &'a str, text: &'a str) -> Option<Vec<(&'a str, &'a str)>> {
    let Some((before, name, after)) = next_placeholder(pattern) else { return (pattern == text).then(Vec::new) };
    let text = text.strip_prefix(before)?;
    (0..=text.len()).find_map(|end| {
        let (value, rest) = text.split_at_checked(end)?;
        let mut captures = match_pattern(after, rest)?;
        captures.push((name, value));
        Some(captures)
    })
}

/// Splits a pattern at its first `{name}`. Returns the text before it, the name, and the text after it.
fn next_placeholder(pattern: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = pattern.split_once('{')?;
    rest.split_once('}').map(|(name, after)| (before, name, after))
}
