//! JSON as a collapsible tree. Values are copied from the text, so long numbers and the order of keys stay as they are.

use askama::Template;

/// Deeper values are shown on one line.
const DEPTH_MAX: usize = 8;
/// A document with more lines is shown as text.
const LINES_MAX: usize = 2_000;
/// The top level, and the levels of a document with at most this many lines, are unfolded at first.
const UNFOLDED_LINES_MAX: usize = 20;

#[derive(Clone, Template)]
#[template(path = "json.html")]
pub struct Json {
    lines: Vec<Line>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Line {
    /// The text up to an opening bracket.
    Open(String),
    Value(String),
    Close(String),
}

impl Json {
    /// Returns `None` unless the text is an object or an array of a size that can be shown.
    pub fn parse(text: &str) -> Option<Json> {
        serde_json::from_str::<serde::de::IgnoredAny>(text).ok()?;
        let mut lines = Vec::new();
        let mut line = String::new();
        let mut depth = 0;
        let mut is_in_string = false;
        let mut is_escaped = false;
        // The kind of the current line, unless it ends with an opening bracket.
        let mut line_kind: fn(String) -> Line = Line::Value;
        // Returns `None` when the document has too many lines.
        let mut end_line = |line: &mut String, kind: fn(String) -> Line| {
            if !line.is_empty() {
                lines.push(kind(std::mem::take(line)));
            }
            (lines.len() <= LINES_MAX).then_some(())
        };
        let mut rest = text.chars();
        while let Some(character) = rest.next() {
            if is_in_string {
                is_in_string = is_escaped || character != '"';
                is_escaped = !is_escaped && character == '\\';
                line.push(character);
                continue;
            }
            match character {
                '{' | '[' => {
                    line.push(character);
                    if rest.as_str().trim_start().starts_with(['}', ']']) {
                        line.extend(rest.find(|character| !character.is_whitespace()));
                        continue;
                    }
                    depth += 1;
                    if depth <= DEPTH_MAX {
                        end_line(&mut line, Line::Open)?;
                    }
                }
                '}' | ']' => {
                    if depth <= DEPTH_MAX {
                        end_line(&mut line, line_kind)?;
                        line_kind = Line::Close;
                    }
                    line.push(character);
                    depth -= 1;
                }
                ',' if depth <= DEPTH_MAX => {
                    line.push(character);
                    end_line(&mut line, line_kind)?;
                    line_kind = Line::Value;
                }
                ':' | ',' => line.extend([character, ' ']),
                _ if character.is_whitespace() => {}
                _ => {
                    is_in_string = character == '"';
                    line.push(character);
                }
            }
        }
        end_line(&mut line, line_kind)?;
        matches!(lines.first(), Some(Line::Open(_))).then_some(Json { lines })
    }

    fn is_unfolded(&self, line_index: &usize) -> bool {
        *line_index == 0 || self.lines.len() <= UNFOLDED_LINES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> Option<Vec<String>> {
        let lines = Json::parse(text)?.lines.into_iter().map(|line| match line {
            Line::Open(text) => format!("+{text}"),
            Line::Value(text) => text,
            Line::Close(text) => format!("-{text}"),
        });
        Some(lines.collect())
    }

    #[test]
    fn numbers_strings_and_the_order_of_keys_are_unchanged() {
        let text = r#" {"z":12345678901234567890123, "a":[1.50,{ }, {"b":"x\\"}],"z":"}, \" [ 안녕"} "#;
        let lines = [
            "+{",
            r#""z": 12345678901234567890123,"#,
            r#"+"a": ["#,
            "1.50,",
            "{},",
            "+{",
            r#""b": "x\\""#,
            "-}",
            "-],",
            r#""z": "}, \" [ 안녕""#,
            "-}",
        ];
        assert_eq!(shown(text).unwrap(), lines);
    }

    #[test]
    fn depth_and_size_are_bounded() {
        let deep = shown(&format!("{}1,2{}", "[".repeat(10_000), "]".repeat(10_000))).unwrap();
        assert_eq!(deep.len(), 2 * DEPTH_MAX + 1);
        assert!(deep[DEPTH_MAX].contains("[[1, 2]]"));
        assert_eq!(shown(&format!("[{}0]", "0,".repeat(LINES_MAX))), None);
    }

    #[test]
    fn other_text_is_not_folded() {
        for text in ["", "7", "\"[\"", "{}", "{\"a\":", "[1]]", "<b>"] {
            assert_eq!(shown(text), None, "{text}");
        }
    }
}
