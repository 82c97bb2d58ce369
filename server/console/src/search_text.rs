//! Labels as text: one in a URL or a filter's field, such as `customer=42`, and several in the search box, such as
//! `customer=42 name="Kim Bo"`.
//!
//! A label is stored exactly as its caller sent it, so nothing here is normalized. Only the padding around a key or a
//! value is ignored, and quotes keep even that.

use input::text::is_padding;

const QUOTES: [char; 3] = ['"', '“', '”'];
const EQUALS_SIGNS: [char; 2] = ['=', '＝'];

/// Returns the stored text that a typed key or value stands for.
pub fn unquote(typed: &str) -> &str {
    let typed = typed.trim_matches(is_padding);
    typed.strip_prefix(QUOTES).and_then(|rest| rest.strip_suffix(QUOTES)).unwrap_or(typed)
}

/// The reverse of [`unquote`].
pub fn quote_if_needed(stored: &str) -> String {
    if stored.is_empty() || unquote(stored) != stored { format!("\"{stored}\"") } else { stored.to_owned() }
}

/// Returns the key and the value of one label, or `None` if either is missing.
pub fn parse_label(text: &str) -> Option<(&str, &str)> {
    let (key, value) = split_key(text)?;
    (!value.trim_matches(is_padding).is_empty()).then(|| (key, unquote(value)))
}

/// The reverse of [`parse_label`].
pub fn format_label(key: &str, value: &str) -> String {
    format!("{}={}", format_key(key), quote_if_needed(value))
}

fn format_key(key: &str) -> String {
    if key.contains(EQUALS_SIGNS) || key.starts_with(QUOTES) { format!("\"{key}\"") } else { quote_if_needed(key) }
}

/// Returns the labels of a text, each in the form of [`format_label`], or `None` if it is not a list of labels. A comma
/// between labels is ignored.
pub fn parse_labels(text: &str) -> Option<Vec<String>> {
    let mut labels = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (key, after_key) = split_key(rest)?;
        let (value, after_value) = split_value(after_key.trim_start_matches(is_padding))?;
        labels.push(format_label(key, value));
        rest = after_value.trim_start_matches(is_separator);
    }
    Some(labels).filter(|labels| !labels.is_empty())
}

/// The reverse of [`parse_labels`].
pub fn format_labels(labels: &[&str]) -> String {
    let format = |label: &&str| match parse_label(label) {
        Some((key, value)) if value.contains(is_separator) => format!("{}=\"{value}\"", format_key(key)),
        _ => (*label).to_owned(),
    };
    labels.iter().map(format).collect::<Vec<_>>().join(" ")
}

fn is_separator(c: char) -> bool {
    c == ',' || is_padding(c)
}

/// Returns the first key of a text, and what follows its `=`.
fn split_key(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start_matches(is_padding);
    let quoted = text.strip_prefix('"').and_then(|rest| rest.split_once("\"="));
    let (key, rest) = quoted.or_else(|| text.split_once(EQUALS_SIGNS).map(|(key, rest)| (unquote(key), rest)))?;
    (!key.is_empty()).then_some((key, rest))
}

/// Splits a text after its first value. Without quotes, that reaches as far as the next key, and must not be empty.
fn split_value(text: &str) -> Option<(&str, &str)> {
    if let Some(quoted) = text.strip_prefix(QUOTES) {
        return quoted.split_once(QUOTES);
    }
    let next_key_start = text
        .match_indices(EQUALS_SIGNS)
        .find_map(|(equals, _)| text[..equals].trim_end_matches(is_padding).rfind(is_separator));
    let (value, rest) = text.split_at(next_key_start.unwrap_or(text.len()));
    let value = value.trim_end_matches(is_separator);
    (!value.is_empty()).then_some((value, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_read_as_people_type_them() {
        for text in ["a=1 b=x y", "a=1, b=\"x y\"", "a=1,b=x y", " a = 1  b＝“x y” ", "a=\"1\",\u{a0}b=x y\u{200b}"]
        {
            assert_eq!(parse_labels(text), Some(vec!["a=1".to_owned(), "b=x y".to_owned()]), "{text}");
        }
        for text in ["", " ", "42", "a=", "=1", "a=\"1", "a=\"1\" b"] {
            assert_eq!(parse_labels(text), None, "{text}");
        }
    }

    #[test]
    fn formatted_labels_are_read_again() {
        let labels = ["token=YQ==", "note=a b=c", "list=1,2,", "고객=42", "name=\"kim \"", "empty=\"\""];
        assert_eq!(parse_labels(&format_labels(&labels)).unwrap(), labels);
    }

    #[test]
    fn a_label_keeps_its_stored_text() {
        let texts =
            ["kim", "kim ", " ", "\u{1100}\u{1175}\u{11b7}", "a\u{a0}b", "\u{200b}a", "\"a\"", "\"", "a=b", "a＝b"];
        for key in texts {
            for value in texts.into_iter().chain([""]) {
                assert_eq!(parse_label(&format_label(key, value)), Some((key, value)));
            }
        }
    }
}
