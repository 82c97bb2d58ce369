//! Splits valid JSON text into tokens and values.

use std::borrow::Cow;

use crate::error::Error;

/// The unread rest of a value. As an iterator, it returns whole values up to the end of the current list or object.
#[derive(Clone)]
pub(crate) struct Tokens<'a>(pub &'a str);

impl<'a> Tokens<'a> {
    /// Takes the next bracket, string, number or literal. Returns an empty text at the end.
    pub fn next_token(&mut self) -> &'a str {
        self.skip_separators();
        let length = match self.0.as_bytes() {
            [] => 0,
            [b'[' | b']' | b'{' | b'}', ..] => 1,
            bytes @ [b'"', ..] => string_length(bytes),
            bytes => {
                let end = bytes.iter().position(|byte| is_separator(*byte) || matches!(byte, b']' | b'}'));
                end.unwrap_or(bytes.len())
            }
        };
        let (token, rest) = self.0.split_at(length);
        self.0 = rest;
        token
    }

    fn skip_separators(&mut self) {
        while self.0.as_bytes().first().is_some_and(|byte| is_separator(*byte)) {
            self.0 = &self.0[1..];
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        self.skip_separators();
        if !matches!(self.0.as_bytes().first(), Some(b'[' | b'{')) {
            return Some(self.next_token()).filter(|token| !is_closing(token));
        }
        let (value, rest) = self.0.split_at(nested_length(self.0.as_bytes()));
        self.0 = rest;
        Some(value)
    }
}

/// Decodes a token that is a string. Returns `None` for any other token. Fails on an unpaired surrogate.
pub(crate) fn decode_string(token: &str) -> Result<Option<Cow<'_, str>>, Error> {
    let Some(inner) = token.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else { return Ok(None) };
    if !inner.contains('\\') {
        return Ok(Some(inner.into()));
    }
    let expected = "expected whole characters, got half of an emoji: the text was cut inside a surrogate pair";
    serde_json::from_str(token).map(|text| Some(Cow::Owned(text))).map_err(|_| Error::without_field_path(expected))
}

/// Returns whether a token ends a list, an object or the text.
pub(crate) fn is_closing(token: &str) -> bool {
    matches!(token, "]" | "}" | "")
}

fn is_separator(byte: u8) -> bool {
    matches!(byte, b',' | b':' | b' ' | b'\t' | b'\r' | b'\n')
}

/// Returns the length of the list or object at the start of `bytes`.
fn nested_length(bytes: &[u8]) -> usize {
    let mut offset = 0;
    let mut depth = 0usize;
    while offset < bytes.len() {
        match bytes[offset] {
            b'"' => offset += string_length(&bytes[offset..]) - 1,
            b'[' | b'{' => depth += 1,
            b']' | b'}' if depth == 1 => return offset + 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        offset += 1;
    }
    bytes.len()
}

/// Returns the length of the string at the start of `bytes`, including its quotes.
fn string_length(bytes: &[u8]) -> usize {
    let mut offset = 1;
    while let Some(plain_length) = bytes.get(offset..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        if bytes[offset + plain_length] == b'"' {
            return offset + plain_length + 1;
        }
        offset += plain_length + 2;
    }
    bytes.len()
}
