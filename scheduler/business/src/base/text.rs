//! Length limits of stored texts.

/// The number of code points allowed per character. The server counts characters as people see them. Apply cannot do
/// that, because the rules change with the version of Unicode.
pub const CODE_POINTS_PER_CHAR_MAX: usize = 4;

/// Returns whether a text has few enough code points for `chars_max` characters.
pub fn fits_code_point_limit(text: &str, chars_max: usize) -> bool {
    text.chars().count() <= chars_max * CODE_POINTS_PER_CHAR_MAX
}

/// Cuts a text to at most `code_points_max` code points.
pub fn truncate(mut text: String, code_points_max: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(code_points_max) {
        text.truncate(end);
    }
    text
}
