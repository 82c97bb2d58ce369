//! Converts a JSON value that is no message, list or map to the Protobuf encoding.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use prost::Message as _;

use crate::error::Error;
use crate::layout::{Cardinality, FieldLayout, ValueKind};
use crate::raw::RawJson;
use crate::text::{find_enum_value, parse_duration, parse_timestamp};
use crate::wire;

/// Appends a value of a field, under the field number `number`.
pub(crate) fn write(field: &FieldLayout, number: u32, value: RawJson<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    let text = value.decode_string()?;
    let text = text.as_deref();
    match &field.kind {
        ValueKind::Bool => {
            let flag = text.unwrap_or(value.0).trim().to_ascii_lowercase().parse::<bool>();
            wire::put_varint(out, number, flag.map_err(|_| value.mismatch_error("true or false"))?.into());
        }
        ValueKind::Uint32 => wire::put_varint(out, number, parse_unsigned(field, value, text, u32::MAX.into())?),
        ValueKind::Uint64 => wire::put_varint(out, number, parse_unsigned(field, value, text, u64::MAX)?),
        ValueKind::Enum(names) => wire::put_varint(out, number, parse_enum(names, value, text)? as u64),
        ValueKind::String => wire::put_bytes(out, number, text.ok_or_else(|| value.mismatch_error("text"))?.as_bytes()),
        ValueKind::Bytes => {
            wire::put_bytes(out, number, &text.and_then(decode_base64).ok_or_else(|| value.mismatch_error("base64"))?)
        }
        ValueKind::Timestamp => {
            let expectation = "an RFC 3339 timestamp such as \"2027-02-13T15:00:00Z\"";
            wire::put_bytes(
                out,
                number,
                &text.and_then(parse_timestamp).ok_or_else(|| value.mismatch_error(expectation))?.encode_to_vec(),
            );
        }
        ValueKind::Duration => {
            let expectation = "a duration such as \"90s\", \"250ms\" or \"1h30m\"";
            wire::put_bytes(
                out,
                number,
                &text.and_then(parse_duration).ok_or_else(|| value.mismatch_error(expectation))?.encode_to_vec(),
            );
        }
        // No JSON request has a field of another kind.
        _ => {
            return Err(Error::without_field_path(format!(
                "no value of kind {:?} can be read",
                field.descriptor.kind()
            )));
        }
    }
    Ok(())
}

/// Accepts the standard and the URL-safe alphabet, optional padding, and the line breaks that the base64 command
/// prints.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let decode = |text: &str| BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok();
    decode(text).or_else(|| decode(&text.replace('-', "+").replace('_', "/").replace(['\r', '\n'], "")))
}

/// Reads a whole number, which may be a string or have a fraction of zero.
fn parse_unsigned(field: &FieldLayout, value: RawJson<'_>, text: Option<&str>, max: u64) -> Result<u64, Error> {
    // A larger float may have been rounded.
    let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..1e15).contains(number);
    let digits = Some(text.unwrap_or(value.0)).filter(|digits| !digits.starts_with('+'));
    let is_money = || field.name.ends_with("_won");
    let number = digits.and_then(|digits| digits.parse().ok()).or_else(|| match text {
        Some(text) if is_money() => input::number::parse_won(text),
        Some(text) => input::number::parse_whole(text),
        None => value.0.parse().ok().filter(is_whole).map(|number| number as u64),
    });
    match number.filter(|number| *number <= max) {
        // Protobuf cannot tell an explicit 0 from an unset field, so this 0 is sent as the sentinel `proto::NONE`.
        Some(0) if field.options.zero_means_none && field.cardinality == Cardinality::NotRepeated => {
            Ok(proto::NONE.into())
        }
        Some(number) => Ok(number),
        None if is_money() => Err(value.mismatch_error("a whole number of won such as 4500")),
        None => Err(value.mismatch_error(&format!("a whole number from 0 to {max}"))),
    }
}

/// Reads an enum value by its name or its number.
fn parse_enum(names: &[(String, i32)], value: RawJson<'_>, text: Option<&str>) -> Result<i32, Error> {
    let names: Vec<(&str, i32)> = names.iter().map(|(name, number)| (name.as_str(), *number)).collect();
    let enum_number = match text {
        Some(text) => find_enum_value(&names, text),
        None => value.0.parse().ok().filter(|parsed| names.iter().any(|(_, number)| number == parsed)),
    };
    enum_number.ok_or_else(|| {
        // The first name is that of UNSPECIFIED.
        let names: Vec<&str> = names.iter().skip(1).map(|(name, _)| *name).collect();
        value.mismatch_error(&format!("one of {}", names.join(", ")))
    })
}
