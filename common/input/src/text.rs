//! Text normalization, and lengths in user-perceived characters.

use std::borrow::Cow;

use unicode_normalization::{IsNormalized, UnicodeNormalization, is_nfc_quick};
use unicode_segmentation::UnicodeSegmentation;

/// Normalizes a single line, such as a name. Like [`normalize_multiline`], but replaces every blank and line break with
/// a space.
pub fn normalize_single_line(input: &str) -> String {
    normalize_multiline(input).replace(looks_like_white_space, " ")
}

/// Normalizes a message: converts it to NFC with LF line endings, and removes control characters and surrounding
/// blanks. Returns an empty string if it has no visible character.
pub fn normalize_multiline(input: &str) -> String {
    if input.chars().all(|c| looks_like_white_space(c) || is_invisible_control(c) || is_meaningful_invisible_char(c)) {
        return String::new();
    }
    let text: String = normalize_line_endings(input).chars().filter(|c| !is_invisible_control(*c)).collect();
    to_nfc(&text).trim_matches(looks_like_white_space).to_owned()
}

/// Normalizes a number, code or address that should be ASCII. Full-width forms, dashes and blanks become ASCII, and
/// invisible characters are removed.
///
/// This is not NFKC, which would turn `4²` into 42.
pub fn fold_lookalikes_and_trim(input: &str) -> String {
    let to_ascii = |c: char| match c {
        '！'..='～' => char::from_u32(u32::from(c) - 0xfee0).unwrap_or(c),
        // The last is a Korean vowel that phone keyboards offer for a hyphen.
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe63}' | 'ㅡ' => '-',
        c if looks_like_white_space(c) => ' ',
        c => c,
    };
    let text: String = input
        .chars()
        .filter(|c| !is_invisible_control(*c) && !is_meaningful_invisible_char(*c))
        .map(to_ascii)
        .collect();
    text.trim().to_owned()
}

/// Matches the blanks and invisible characters that surround a pasted text.
pub fn is_padding(c: char) -> bool {
    looks_like_white_space(c) || is_invisible_control(c)
}

/// Converts text to NFC. Most text already is, and is not copied.
pub fn to_nfc(text: &str) -> Cow<'_, str> {
    if is_nfc_quick(text.chars()) == IsNormalized::Yes { text.into() } else { text.nfc().collect() }
}

/// Replaces CRLF and CR with LF.
pub fn normalize_line_endings(text: &str) -> String {
    // One pass, because the text may be a whole file.
    let mut lines = String::with_capacity(text.len());
    for (index, piece) in text.split('\r').enumerate() {
        if index > 0 && !piece.starts_with('\n') {
            lines.push('\n');
        }
        lines.push_str(piece);
    }
    lines
}

/// Returns the grapheme clusters of a text. A flag or a family emoji is one cluster.
pub fn graphemes(text: &str) -> impl Iterator<Item = &str> {
    text.graphemes(true)
}

/// Returns the number of [`graphemes`], which users perceive as characters.
pub fn grapheme_count(text: &str) -> usize {
    graphemes(text).count()
}

/// Truncates a text to at most `code_points` code points, without splitting a grapheme cluster. Message providers count
/// code points.
pub fn truncate_to_code_points(text: &str, code_points: usize) -> &str {
    let Some((limit, _)) = text.char_indices().nth(code_points) else { return text };
    let starts = text.grapheme_indices(true).map(|(offset, _)| offset);
    &text[..starts.take_while(|offset| *offset <= limit).last().unwrap_or_default()]
}

/// Matches white space, Hangul fillers and the blank Braille pattern.
pub(crate) fn looks_like_white_space(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{3164}' | '\u{ffa0}' | '\u{2800}')
}

/// Matches the invisible characters that come with copied text: control characters, soft hyphens, zero-width spaces and
/// bidirectional controls.
pub(crate) fn is_invisible_control(c: char) -> bool {
    c.is_control() && !c.is_whitespace()
        || matches!(c, '\u{ad}' | '\u{200b}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Matches the invisible characters that emoji and some scripts need.
fn is_meaningful_invisible_char(c: char) -> bool {
    matches!(c, '\u{200c}'..='\u{200f}' | '\u{fe00}'..='\u{fe0f}' | '\u{115f}' | '\u{1160}')
}
