//! Checksummed lines for small text files, so that a flipped digit is detected.
//!
//! A line without a checksum is accepted, because older versions wrote such lines. Damage to the checksum's marker does
//! not go unnoticed: the rest of the line then becomes part of the text, which fails to parse.

const MARKER: &str = " crc=";

/// Returns `text` with its checksum and a line break.
pub(crate) fn encode_line(text: &str) -> String {
    format!("{text}{MARKER}{:08x}\n", crc32fast::hash(text.as_bytes()))
}

/// Verifies a line, given without its line break, and returns its text.
pub(crate) fn verify_line(line: &str) -> Result<&str, String> {
    let Some((text, stored)) = line.rsplit_once(MARKER) else { return Ok(line) };
    let computed = format!("{:08x}", crc32fast::hash(text.as_bytes()));
    if computed == stored { Ok(text) } else { Err(format!("wrong checksum in {line:?}: computed {computed}")) }
}
