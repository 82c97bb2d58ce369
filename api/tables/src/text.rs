//! Prepares untrusted text for a message.

use unicode_width::UnicodeWidthStr;

/// Escapes the control characters in untrusted text, so that it cannot control the terminal.
pub fn clean(text: &str) -> String {
    if !text.contains(char::is_control) {
        return text.to_owned();
    }
    let visible = |c: char| {
        if c.is_control() { c.escape_default().to_string() } else { c.to_string() }
    };
    text.chars().map(visible).collect()
}

/// Truncates a text to `columns`, and marks the cut with an ellipsis.
pub fn cut(text: &str, columns: usize) -> String {
    if text.width() <= columns {
        return text.to_owned();
    }
    let mut used = 0;
    let fits = |character: &&str| {
        used += character.width();
        used < columns
    };
    input::text::characters(text).take_while(fits).chain(["…"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(clean("a\x1b[2Jb\nc"), "a\\u{1b}[2Jb\\nc");
    }

    #[test]
    fn truncation_is_marked() {
        assert_eq!(cut("abcdef", 4), "abc…");
        assert_eq!(cut("보신각 종", 5), "보신…");
        assert_eq!(cut("abc", 3), "abc");
    }
}
