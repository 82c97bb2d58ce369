//! The parts of the Protobuf encoding that the reader and the writer need.

use std::ops::Range;

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

/// The encoded value of a field.
#[derive(Clone, Copy)]
pub(crate) enum WireValue<'a> {
    /// The field is absent, so it has its default value.
    Absent,
    Varint(u64),
    Bytes(&'a [u8]),
    /// A number of fixed width. It is only skipped.
    Fixed,
}

impl<'a> WireValue<'a> {
    pub fn varint(self) -> Option<u64> {
        match self {
            WireValue::Absent => Some(0),
            WireValue::Varint(number) => Some(number),
            WireValue::Bytes(_) | WireValue::Fixed => None,
        }
    }

    pub fn bytes(self) -> Option<&'a [u8]> {
        match self {
            WireValue::Absent => Some(&[]),
            WireValue::Bytes(bytes) => Some(bytes),
            WireValue::Varint(_) | WireValue::Fixed => None,
        }
    }
}

/// Takes the next field number and its value. Returns `None` at the end, or if the bytes are invalid.
pub(crate) fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, WireValue<'a>)> {
    let (number, wire_type) = decode_key(bytes).ok()?;
    let value = match wire_type {
        WireType::Varint => WireValue::Varint(take_varint(bytes)?),
        WireType::LengthDelimited => {
            let length = usize::try_from(take_varint(bytes)?).ok()?;
            WireValue::Bytes(take(bytes, length)?)
        }
        WireType::SixtyFourBit => take(bytes, 8).map(|_| WireValue::Fixed)?,
        WireType::ThirtyTwoBit => take(bytes, 4).map(|_| WireValue::Fixed)?,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, value))
}

/// Returns the values of one field of a message.
pub(crate) fn field_values(mut bytes: &[u8], number: u32) -> impl Iterator<Item = WireValue<'_>> {
    std::iter::from_fn(move || take_field(&mut bytes))
        .filter(move |(field_number, _)| *field_number == number)
        .map(|(_, value)| value)
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(taken)
}

pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    decode_varint(bytes).ok()
}

pub(crate) fn put_varint(out: &mut Vec<u8>, field: u32, number: u64) {
    encode_key(field, WireType::Varint, out);
    encode_varint(number, out);
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, field: u32, bytes: &[u8]) {
    let start = begin_delimited(out, field);
    out.extend_from_slice(bytes);
    end_delimited(out, start);
}

/// Begins a value whose length is not known yet. Returns the argument for [`end_delimited`].
pub(crate) fn begin_delimited(out: &mut Vec<u8>, field: u32) -> usize {
    encode_key(field, WireType::LengthDelimited, out);
    out.push(0);
    out.len()
}

/// Fills in the length of the value that began at `start`.
pub(crate) fn end_delimited(out: &mut Vec<u8>, start: usize) {
    let length = out.len() - start;
    if length < 0x80 {
        out[start - 1] = length as u8;
    } else {
        let mut prefix = Vec::new();
        encode_varint(length as u64, &mut prefix);
        out.splice(start - 1..start, prefix);
    }
}

/// Replaces the bytes from `start` on with these parts of them.
pub(crate) fn replace_tail_with_ranges(out: &mut Vec<u8>, start: usize, parts: impl IntoIterator<Item = Range<usize>>) {
    let end = out.len();
    parts.into_iter().for_each(|part| out.extend_from_within(part));
    out.drain(start..end);
}
