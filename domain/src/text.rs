//! Texts as they are kept.

/// The edge counts characters as people do. Apply cannot, because the rules change with Unicode. It allows so many code points for each.
pub const CODE_POINTS_PER_CHAR: usize = 4;

/// Whether a text may be one of at most so many characters.
pub(crate) fn fits(text: &str, chars_max: usize) -> bool {
    text.chars().count() <= chars_max * CODE_POINTS_PER_CHAR
}

/// The first characters of a text, at most so many.
pub(crate) fn cut(mut text: String, chars_max: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(chars_max) {
        text.truncate(end);
    }
    text
}
