//! Text: its one form, and its length as people count it.

use std::borrow::Cow;

use unicode_normalization::{IsNormalized, UnicodeNormalization, is_nfc_quick};
use unicode_segmentation::UnicodeSegmentation;

/// A name: as [`lines`], with a space for every kind of blank or line end.
pub fn line(given: &str) -> String {
    lines(given).replace(is_blank, " ")
}

/// A message: composed (NFC), with LF for line ends, without control characters and outer blanks. Empty if nothing of it can be seen.
pub fn lines(given: &str) -> String {
    if given.chars().all(|c| is_blank(c) || is_noise(c) || is_joining(c)) {
        return String::new();
    }
    let text: String = line_feeds(given).chars().filter(|c| !is_noise(*c)).collect();
    composed(&text).trim_matches(is_blank).to_owned()
}

/// A number, code or address, which is meant to be ASCII. Full-width forms, dashes and blanks become ASCII, and what cannot be seen is dropped.
///
/// It is not NFKC, which would read `4²` as 42.
pub fn plain(given: &str) -> String {
    let narrow = |c: char| match c {
        '！'..='～' => char::from_u32(u32::from(c) - 0xfee0).unwrap_or(c),
        // The last is a Korean vowel that phone keyboards offer for a hyphen.
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe63}' | 'ㅡ' => '-',
        c if is_blank(c) => ' ',
        c => c,
    };
    let text: String = given.chars().filter(|c| !is_noise(*c) && !is_joining(*c)).map(narrow).collect();
    text.trim().to_owned()
}

/// In NFC, which most text is already.
pub fn composed(text: &str) -> Cow<'_, str> {
    if is_nfc_quick(text.chars()) == IsNormalized::Yes { text.into() } else { text.nfc().collect() }
}

/// With LF in place of CRLF and CR.
pub fn line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// The characters that people see (grapheme clusters): a flag or a family of emoji is one.
pub fn characters(text: &str) -> impl Iterator<Item = &str> {
    text.graphemes(true)
}

/// How many [`characters`] it has.
pub fn count(text: &str) -> usize {
    characters(text).count()
}

/// Its longest beginning of whole characters that has at most so many code points, which is what providers count.
pub fn cut(text: &str, code_points: usize) -> &str {
    let Some((limit, _)) = text.char_indices().nth(code_points) else { return text };
    let starts = text.grapheme_indices(true).map(|(at, _)| at);
    &text[..starts.take_while(|at| *at <= limit).last().unwrap_or_default()]
}

/// White space, Hangul fillers and the empty Braille cell.
pub(crate) fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{3164}' | '\u{ffa0}' | '\u{2800}')
}

/// What comes along with copied text: control characters, soft hyphens, blanks without width, and changes of the writing direction.
pub(crate) fn is_noise(c: char) -> bool {
    c.is_control() && !c.is_whitespace()
        || matches!(c, '\u{ad}' | '\u{200b}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Invisible, but part of emoji and of some scripts.
fn is_joining(c: char) -> bool {
    matches!(c, '\u{200c}'..='\u{200f}' | '\u{fe00}'..='\u{fe0f}' | '\u{115f}' | '\u{1160}')
}
