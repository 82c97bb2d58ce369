//! Prepares untrusted text for a message.

use unicode_width::UnicodeWidthStr;

/// Escapes the control characters in untrusted text, so that it cannot control the terminal.
pub fn escape_controls(text: &str) -> String {
    if !text.contains(char::is_control) {
        return text.to_owned();
    }
    let escape = |c: char| {
        if c.is_control() { c.escape_default().to_string() } else { c.to_string() }
    };
    text.chars().map(escape).collect()
}

/// Truncates a text to a width in terminal columns, and marks the cut with an ellipsis.
pub fn truncate_to_width(text: &str, columns: usize) -> String {
    if text.width() <= columns {
        return text.to_owned();
    }
    let mut used_columns = 0;
    let fits = |character: &&str| {
        used_columns += character.width();
        used_columns < columns
    };
    input::text::graphemes(text).take_while(fits).chain(["…"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape_controls("a\x1b[2Jb\nc"), "a\\u{1b}[2Jb\\nc");
    }

    #[test]
    fn truncation_is_marked() {
        assert_eq!(truncate_to_width("abcdef", 4), "abc…");
        assert_eq!(truncate_to_width("보신각 종", 5), "보신…");
        assert_eq!(truncate_to_width("abc", 3), "abc");
    }
}
