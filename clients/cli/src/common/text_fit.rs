//! Fits text and numbers into a narrow terminal.

use unicode_width::UnicodeWidthStr;

use crate::common::table::truncate_to_width;

/// Breaks a text at its separators into lines of at most `columns`. A part that is wider than a line is cut.
pub fn wrap_at_separator(text: &str, separator: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for part in text.split(separator) {
        match lines.last_mut() {
            Some(line) if line.width() + separator.width() + part.width() <= columns => line.extend([separator, part]),
            _ => lines.push(truncate_to_width(part, columns)),
        }
    }
    lines
}

/// Returns a count in at most `columns`, which is 4 or more: all digits if they fit, or else rounded down as `12k`.
pub fn abbreviate_count(count: u64, columns: usize) -> String {
    let units = ["", "k", "M", "G", "T", "P", "E"];
    let mut forms = (0..).zip(units).map(|(power, unit)| format!("{}{unit}", count / 1_000_u64.pow(power)));
    forms.find(|form| form.len() <= columns).unwrap_or_else(|| count.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_breaks_at_separators() {
        assert_eq!(wrap_at_separator("one two three", " ", 7), ["one two", "three"]);
        assert_eq!(wrap_at_separator("a 1  b 2  c 3", "  ", 9), ["a 1  b 2", "c 3"]);
        assert_eq!(wrap_at_separator("보신각 abcdefgh", " ", 6), ["보신각", "abcde…"]);
    }

    #[test]
    fn counts_keep_as_many_digits_as_fit() {
        let counts = [0, 9_999, 10_000, 999_999, 1_000_000, u64::MAX].map(|number| abbreviate_count(number, 4));
        assert_eq!(counts, ["0", "9999", "10k", "999k", "1M", "18E"]);
    }
}
