//! The stored form of a payload that a request gives as a JSON value.
//!
//! The form has no white space, its keys are sorted, and its strings have only the necessary escapes. So a retry has
//! the same bytes, even if its JSON library writes another layout. For the same reason, the form must never change.

use std::ops::Range;

use serde::de::IgnoredAny;
use serde_json::Number;

use crate::error::Error;
use crate::tokens::{self, Tokens, is_closing};
use crate::wire;

/// The deepest nesting of lists and objects.
const DEPTH_MAX: usize = 128;
/// The size from which keys are no longer sorted, because sorting costs memory. No call accepts a payload of even half
/// this size, so only its length matters, not the order of its keys.
const SORTED_BYTES_MAX: usize = 128 << 10;

/// The treatment of numbers and repeated keys in a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PayloadForm {
    /// Numbers keep their text, and repeated keys keep their order.
    Exact,
    /// As up to release 0.3.0: a number that is no 64-bit integer is rounded to a float, and only the last of repeated
    /// keys is kept.
    LegacyRounded,
}

/// Returns a payload as releases up to 0.3.0 stored it, if it is in the exact form and the two differ.
pub fn legacy_rounded_payload(payload: &[u8]) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(payload).ok()?;
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let encode_as = |payload_form| {
        let mut out = Vec::new();
        write_canonical(text.trim(), payload_form, &mut out).ok().map(|()| out)
    };
    encode_as(PayloadForm::LegacyRounded)
        .filter(|rounded| rounded != payload && encode_as(PayloadForm::Exact).as_deref() == Some(payload))
}

/// Appends the stored form of a value, whose text has passed a syntax check.
pub(crate) fn write_canonical(json: &str, payload_form: PayloadForm, out: &mut Vec<u8>) -> Result<(), Error> {
    // Leave room for the Protobuf length prefix that the caller inserts.
    out.reserve(json.len() + 16);
    let mut tokens = Tokens(json);
    let first = tokens.next_token();
    PayloadWriter { tokens, payload_form, sorted_end: out.len() + SORTED_BYTES_MAX, out }.write_value(first, 0)
}

struct PayloadWriter<'a, 'o> {
    /// The unread input. Its tokens are brackets, strings, numbers and literals, but not commas or colons.
    tokens: Tokens<'a>,
    payload_form: PayloadForm,
    /// The length of `out` up to which keys are sorted.
    sorted_end: usize,
    out: &'o mut Vec<u8>,
}

impl<'a> PayloadWriter<'a, '_> {
    /// Writes the value that begins with `token`.
    fn write_value(&mut self, token: &str, depth: usize) -> Result<(), Error> {
        match token {
            "[" | "{" if depth == DEPTH_MAX => {
                return Err(Error::without_field_path(format!(
                    "expected at most {DEPTH_MAX} levels of lists and objects"
                )));
            }
            "[" => self.write_list(depth + 1)?,
            "{" => self.write_object(depth + 1)?,
            _ if token.starts_with('"') && token.contains('\\') => {
                let text = tokens::decode_string(token)?;
                serde_json::to_writer(&mut *self.out, &text).map_err(Error::without_field_path)?;
            }
            _ => match self.rounded_number(token) {
                Some(number) => self.out.extend_from_slice(number.to_string().as_bytes()),
                None => self.out.extend_from_slice(token.as_bytes()),
            },
        }
        Ok(())
    }

    fn rounded_number(&self, token: &str) -> Option<Number> {
        let is_number = token.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        if self.payload_form == PayloadForm::LegacyRounded && is_number { token.parse().ok() } else { None }
    }

    fn write_list(&mut self, depth: usize) -> Result<(), Error> {
        self.out.push(b'[');
        while let Some(token) = self.next_token_in_container() {
            self.write_value(token, depth)?;
            self.out.push(b',');
        }
        self.close(b']');
        Ok(())
    }

    fn write_object(&mut self, depth: usize) -> Result<(), Error> {
        self.out.push(b'{');
        let start = self.out.len();
        let mut members: Vec<(_, Range<usize>)> = Vec::new();
        while let Some(key) = self.next_token_in_container() {
            let member_start = self.out.len();
            self.write_value(key, depth)?;
            self.out.push(b':');
            let first = self.tokens.next_token();
            self.write_value(first, depth)?;
            self.out.push(b',');
            if self.out.len() <= self.sorted_end {
                members.push((tokens::decode_string(key)?, member_start..self.out.len()));
            }
        }
        if self.out.len() <= self.sorted_end && !members.is_sorted_by(|a, b| a.0 < b.0) {
            members.sort_by(|a, b| a.0.cmp(&b.0));
            let duplicates_to_drop =
                |count: usize| if self.payload_form == PayloadForm::LegacyRounded { count - 1 } else { 0 };
            let kept = members
                .chunk_by(|a, b| a.0 == b.0)
                .flat_map(|same_key| &same_key[duplicates_to_drop(same_key.len())..]);
            let kept: Vec<_> = kept.map(|(_, bytes)| bytes.clone()).collect();
            wire::replace_tail_with_ranges(self.out, start, kept);
        }
        self.close(b'}');
        Ok(())
    }

    /// Takes the next token, unless it ends the current list or object.
    fn next_token_in_container(&mut self) -> Option<&'a str> {
        Some(self.tokens.next_token()).filter(|token| !is_closing(token))
    }

    /// Writes a closing bracket, in place of the comma after the last item.
    fn close(&mut self, bracket: u8) {
        self.out.pop_if(|last| *last == b',');
        self.out.push(bracket);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn stored(text: &str, payload_form: PayloadForm) -> Result<String, Error> {
        let mut out = Vec::new();
        write_canonical(crate::split_top_level_values(text)?[0].0, payload_form, &mut out)
            .map(|()| String::from_utf8(out).expect("UTF-8"))
    }

    /// The last column was recorded with release 0.3.0.
    #[test]
    fn numbers_and_repeated_keys_are_kept_and_the_released_form_is_known() {
        for (given, exact, released) in [
            ("1.10", "1.10", "1.1"),
            ("12345678901234567.89", "12345678901234567.89", "1.2345678901234568e+16"),
            ("20270214093000123456789", "20270214093000123456789", "2.0270214093000124e+22"),
            ("-9223372036854775809", "-9223372036854775809", "-9.223372036854776e+18"),
            ("18446744073709551615", "18446744073709551615", "18446744073709551615"),
            ("[-0, 1E2, 1e-7, 100000.0]", "[-0,1E2,1e-7,100000.0]", "[-0.0,100.0,1e-7,100000.0]"),
            (
                r#"{ "b":1, "a":2.50, "b":{"z":"\u00e9\/\n\u001f\ud83c\udf81", "\u0061":[ ]}, "a!":0, "a\"":0 }"#,
                r#"{"a":2.50,"a!":0,"a\"":0,"b":1,"b":{"a":[],"z":"é/\n\u001f🎁"}}"#,
                r#"{"a":2.5,"a!":0,"a\"":0,"b":{"a":[],"z":"é/\n\u001f🎁"}}"#,
            ),
        ] {
            assert_eq!(stored(given, PayloadForm::Exact).as_deref(), Ok(exact));
            assert_eq!(stored(given, PayloadForm::LegacyRounded).as_deref(), Ok(released));
            assert_eq!(
                legacy_rounded_payload(exact.as_bytes()),
                (exact != released).then(|| released.into()),
                "{given}"
            );
        }
    }

    #[test]
    fn only_the_exact_form_has_a_rounded_one() {
        for payload in ["", "text", " 1.10", r#"{"b":1.10,"a":1}"#, "[1.10, 2]", "[1.10", "1e999"] {
            assert_eq!(legacy_rounded_payload(payload.as_bytes()), None, "{payload}");
        }
    }

    #[test]
    fn the_depth_is_limited() {
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        assert_eq!(stored(&nested(DEPTH_MAX), PayloadForm::Exact), Ok(nested(DEPTH_MAX)));
        assert!(stored(&nested(DEPTH_MAX + 1), PayloadForm::Exact).is_err());
    }

    fn any_json() -> impl Strategy<Value = String> {
        let string = r#""([ab,:\]}é ]|\\["\\/n]|\\u00[0-7][0-9a-f]){0,3}""#;
        let number = r"-?(0|[1-9][0-9]{0,22})(\.[0-9]{1,20})?([eE][+-]?[0-9]{1,2})?";
        prop_oneof![string, number, "true|false|null"].prop_recursive(4, 32, 4, move |inner| {
            let member = (string, inner.clone()).prop_map(|(key, value)| format!("{key} :\t{value}"));
            prop_oneof![
                prop::collection::vec(inner, 0..4).prop_map(|items| format!("[{} ]", items.join(",\r\n"))),
                prop::collection::vec(member, 0..4).prop_map(|members| format!("{{ {}}}", members.join(","))),
            ]
        })
    }

    proptest! {
        /// Release 0.3.0 stored the text of a `serde_json::Value`.
        #[test]
        fn the_released_form_follows_from_the_exact_one(given in any_json()) {
            let released = serde_json::from_str::<Value>(&given).expect("JSON").to_string();
            prop_assert_eq!(&stored(&given, PayloadForm::LegacyRounded).expect("written"), &released);
            let exact = stored(&given, PayloadForm::Exact).expect("written").into_bytes();
            prop_assert_eq!(legacy_rounded_payload(&exact).unwrap_or(exact), released.into_bytes());
        }
    }
}
