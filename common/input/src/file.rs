//! Text files in UTF-8, UTF-16 with a byte order mark, or CP949 (the Korean Windows encoding).

use std::borrow::Cow;
use std::io;
use std::path::Path;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{EUC_KR, Encoding, UTF_8, WINDOWS_1252};

use crate::text::{is_invisible_control, looks_like_white_space, normalize_line_endings};

/// The number of bytes that the detector reads, from the first one that is not ASCII. It is slow on a large file.
const DETECTION_BYTES_MAX: usize = 64 << 10;

/// Reads a text file and decodes it with [`decode_text`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    decode_text(&std::fs::read(path)?)
}

/// Decodes the bytes of a text file, and converts its line endings to LF. Fails for other encodings and binary data.
pub fn decode_text(bytes: &[u8]) -> io::Result<String> {
    let (encoding, bom_length) = match Encoding::for_bom(bytes) {
        Some(marked) => marked,
        None => (detect_encoding(bytes)?, 0),
    };
    match encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom_length..]) {
        Some(text) if !text.contains('\0') => Ok(normalize_line_endings(&text)),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "expected text in UTF-8, CP949, or UTF-16 with a byte order mark",
        )),
    }
}

/// Returns UTF-8 or CP949 for a file without a byte order mark. Fails for Western text, which is often valid CP949 too:
/// `It’s` would become `It뭩`.
fn detect_encoding(bytes: &[u8]) -> io::Result<&'static Encoding> {
    let sample = &bytes[..bytes.len().min(Encoding::ascii_valid_up_to(bytes) + DETECTION_BYTES_MAX)];
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(sample, sample.len() == bytes.len());
    let guess = detector.guess(None, Utf8Detection::Allow);
    // The detector also answers windows-1252 for binary data, which has NUL bytes.
    if guess == WINDOWS_1252 && !sample.contains(&0) {
        let advice = "the text seems to be in the Western encoding windows-1252: save it as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, advice));
    }
    // A few Korean words are often taken for Chinese or Cyrillic, so every other answer means CP949.
    Ok(if guess == UTF_8 { UTF_8 } else { EUC_KR })
}

/// Decodes text by its byte order mark, or else as UTF-8, or else in `charset`. The named charset comes last because
/// HTTP libraries declare their default charset regardless of the bytes.
pub fn decode_with_charset<'a>(bytes: &'a [u8], charset: &str) -> Option<Cow<'a, str>> {
    let is_korean = ["cp949", "ms949"].iter().any(|name| name.eq_ignore_ascii_case(charset));
    // A single-byte charset would accept any bytes and garble them.
    let declared_encoding = if is_korean {
        Some(EUC_KR)
    } else {
        Encoding::for_label(charset.as_bytes()).filter(|encoding| !encoding.is_single_byte())
    };
    if let Some((bom_encoding, bom_length)) = Encoding::for_bom(bytes) {
        return bom_encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom_length..]);
    }
    let mut encodings = [UTF_8].into_iter().chain(declared_encoding);
    encodings.find_map(|encoding| encoding.decode_without_bom_handling_and_without_replacement(bytes))
}

/// Parses JSON or TOML. If that fails, replaces the unusual spaces of text copied from web pages with ASCII spaces,
/// except inside quotes, and returns the result of parsing again.
pub fn parse_tolerating_unicode_spaces<T, E>(text: &str, parser: impl Fn(&str) -> Result<T, E>) -> Result<T, E> {
    parser(text).or_else(|_| parser(&replace_unusual_spaces(text)))
}

fn replace_unusual_spaces(text: &str) -> String {
    // The character that ends the current string or comment.
    let mut terminator = None;
    let mut is_escaped = false;
    let replace = |c: char| {
        match (terminator, c) {
            _ if is_escaped => is_escaped = false,
            (Some('"'), '\\') => is_escaped = true,
            (Some(expected), _) if expected == c => terminator = None,
            (None, '"' | '\'') => terminator = Some(c),
            (None, '#') => terminator = Some('\n'),
            (None, _) if !c.is_ascii() && (looks_like_white_space(c) || is_invisible_control(c)) => return ' ',
            _ => {}
        }
        c
    };
    text.chars().map(replace).collect()
}
