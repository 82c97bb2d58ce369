//! Views of valid JSON text. No tree of values is built, so a view costs no memory, and numbers keep their text.

use std::borrow::Cow;
use std::fmt;

use crate::error::{Error, truncate_for_error};
use crate::payload::{self, PayloadForm};
use crate::tokens::{self, Tokens, is_closing};

/// A JSON value, as its text without surrounding white space. The text has passed a syntax check.
#[derive(Clone, Copy, Debug)]
pub struct RawJson<'a>(pub(crate) &'a str);

/// A key of an object and its value.
pub type Member<'a> = (Cow<'a, str>, RawJson<'a>);

impl<'a> RawJson<'a> {
    pub fn is_null(self) -> bool {
        self.0 == "null"
    }

    pub fn is_object(self) -> bool {
        self.0.starts_with('{')
    }

    pub fn is_list(self) -> bool {
        self.0.starts_with('[')
    }

    /// Decodes a string. Returns `None` for any other value. Fails on an unpaired surrogate.
    pub fn decode_string(self) -> Result<Option<Cow<'a, str>>, Error> {
        tokens::decode_string(self.0)
    }

    /// Returns the items of a list. Also accepts `{}`, which Lua writes for an empty list.
    pub fn items(self) -> Result<impl Iterator<Item = RawJson<'a>> + Clone, Error> {
        Ok(self.tokens_inside("[", "a list")?.map(RawJson))
    }

    /// Returns the keys and values of an object, including repeated keys. Also accepts `[]`, which PHP writes for an
    /// empty object.
    pub(crate) fn map_entries(self) -> Result<impl Iterator<Item = (RawJson<'a>, RawJson<'a>)> + Clone, Error> {
        let mut contents = self.tokens_inside("{", "an object")?.map(RawJson);
        Ok(std::iter::from_fn(move || contents.next().zip(contents.next())))
    }

    /// Like `map_entries`, but decodes each key as a field name.
    pub fn members(self) -> Result<impl Iterator<Item = Member<'a>> + Clone, Error> {
        // A key that cannot be decoded stays as it is, and matches no field.
        Ok(self.map_entries()?.map(|(key, value)| (key.decode_string().ok().flatten().unwrap_or(key.0.into()), value)))
    }

    /// Like [`members`](Self::members), without those of these names.
    pub fn members_except(self, names: &[&str]) -> Result<impl Iterator<Item = Member<'a>> + Clone, Error> {
        Ok(self.members()?.filter(|(name, _)| !names.contains(&name.as_ref())))
    }

    /// Returns the value of a key, unless it is absent or null. Fails if the key is repeated with another value.
    pub fn get(self, name: &str) -> Result<Option<RawJson<'a>>, Error> {
        let mut values = self.members()?.filter(|(key, _)| key == name).map(|(_, value)| value);
        let Some(first) = values.find(|value| !value.is_null()) else { return Ok(None) };
        let mut compact = None;
        for other in values.filter(|other| other.0 != first.0) {
            let compact = compact.get_or_insert_with(|| first.canonical_text());
            if *compact != other.canonical_text() {
                return Err(Error::conflicting_values(name));
            }
        }
        Ok(Some(first))
    }

    /// Returns the error for a value that is not `expectation`.
    pub(crate) fn mismatch_error(self, expectation: &str) -> Error {
        Error::without_field_path(format!("expected {expectation}, got {}", truncate_for_error(&self.canonical_text())))
    }

    /// Returns the canonical form. With `Exact`, numbers keep their text, and repeated keys their order. Falls back to
    /// the original text on an error.
    fn canonical_text(self) -> Cow<'a, str> {
        let mut out = Vec::new();
        let written = payload::write_canonical(self.0, PayloadForm::Exact, &mut out).ok();
        written.and_then(|()| String::from_utf8(out).ok()).map_or(self.0.into(), Cow::Owned)
    }

    fn tokens_inside(self, opening: &str, expectation: &str) -> Result<Tokens<'a>, Error> {
        let mut tokens = Tokens(self.0);
        match tokens.next_token() {
            first if first == opening => Ok(tokens),
            "[" | "{" if is_closing(tokens.clone().next_token()) => Ok(tokens),
            _ => Err(self.mismatch_error(expectation)),
        }
    }
}

impl fmt::Display for RawJson<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }
}
