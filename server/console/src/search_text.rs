//! The labels in the search box, such as `customer=42 name="Kim Bo"`.

use input::text::normalize_single_line;

const QUOTES: [char; 3] = ['"', '“', '”'];

/// Returns the labels of a text, each as `KEY=VALUE`, or `None` if it is not a list of labels. Spaces around `=` and a
/// comma between labels are ignored.
pub fn parse_labels(text: &str) -> Option<Vec<String>> {
    let text = normalize_single_line(text).replace('＝', "=");
    let mut labels = Vec::new();
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let (key, after_key) = rest.split_once('=')?;
        let (value, after_value) = split_value(after_key.trim_start())?;
        if key.trim().is_empty() || value.is_empty() {
            return None;
        }
        labels.push(format!("{}={value}", key.trim()));
        rest = after_value.trim_start_matches([' ', ',']);
    }
    Some(labels).filter(|labels| !labels.is_empty())
}

/// Splits a text after its first value. Without quotes, that reaches as far as the next key.
fn split_value(text: &str) -> Option<(&str, &str)> {
    if let Some(quoted) = text.strip_prefix(QUOTES) {
        return quoted.split_once(QUOTES);
    }
    let next_key_start = text.match_indices('=').find_map(|(equals, _)| text[..equals].trim_end().rfind([' ', ',']));
    let (value, rest) = text.split_at(next_key_start.unwrap_or(text.len()));
    Some((value.trim_end_matches([' ', ',']), rest))
}

/// The reverse of [`parse_labels`].
pub fn format_labels(labels: &[&str]) -> String {
    let format = |label: &&str| match label.split_once('=') {
        Some((key, value)) if value.contains([' ', ',']) => format!("{key}=\"{value}\""),
        _ => (*label).to_owned(),
    };
    labels.iter().map(format).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_read_as_people_type_them() {
        for text in ["a=1 b=x y", "a=1, b=\"x y\"", "a=1,b=x y", " a = 1  b＝“x y” ", "a=\"1\",b=x\u{a0}y"] {
            assert_eq!(parse_labels(text), Some(vec!["a=1".to_owned(), "b=x y".to_owned()]), "{text}");
        }
        for text in ["", "42", "a=", "=1", "a=\"1", "a=\"1\" b"] {
            assert_eq!(parse_labels(text), None, "{text}");
        }
    }

    #[test]
    fn formatted_labels_are_read_again() {
        let labels = ["token=YQ==", "note=a b=c", "list=1,2,", "고객=42"];
        assert_eq!(parse_labels(&format_labels(&labels)).unwrap(), labels);
    }
}
