//! Writes an encoded message as the JSON of an HTTP response. It is much faster than [`crate::dynamic_to_http_json`],
//! which defines the format, but handles only the usual values. For any other, its functions return `None`, and the
//! caller falls back to the slow conversion.

use std::io::Write as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use prost_types::{Duration, Timestamp};
use serde::Serialize;

use crate::layout::{self, Cardinality, FieldLayout, KeySpelling, MessageLayout, ValueKind};
use crate::wire::{self, WireValue};

/// 9999-12-31T23:59:59Z, the last time that ProtoJSON can write.
const TIMESTAMP_SECONDS_MAX: i64 = 253_402_300_799;
/// The longest duration that ProtoJSON can write.
const DURATION_SECONDS_MAX: i64 = 315_576_000_000;

/// Appends a message. If this returns `None`, `out` may end with incomplete JSON, which the caller must remove.
pub(crate) fn try_write_message(layout: &MessageLayout, bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.reserve(bytes.len() * 3);
    ResponseWriter { out, value_stack: Vec::new() }.write_message(layout, bytes)
}

struct ResponseWriter<'a, 'o> {
    out: &'o mut Vec<u8>,
    /// A stack with an entry for each field of the messages that are being written. The entry of a list or a map is the
    /// rest of its message, from the first item on.
    value_stack: Vec<WireValue<'a>>,
}

impl<'a> ResponseWriter<'a, '_> {
    fn write_message(&mut self, layout: &MessageLayout, bytes: &'a [u8]) -> Option<()> {
        // The well-known types of `google.protobuf` have special JSON forms.
        if layout.is_well_known {
            return None;
        }
        let stack_start = self.value_stack.len();
        self.push_values(layout, bytes)?;
        self.out.push(b'{');
        for key in &layout.response_keys {
            let field = &layout.fields[key.field_index];
            let raw = self.value_stack[stack_start + key.field_index];
            if field.has_explicit_presence && matches!(raw, WireValue::Absent) {
                continue;
            }
            // A key such as `payloadText` repeats a bytes field as a string, if it is valid UTF-8.
            if key.spelling == KeySpelling::Text {
                if let Ok(text) = std::str::from_utf8(raw.bytes()?) {
                    self.write_key(&key.name);
                    self.write_json(text)?;
                }
            } else {
                self.write_key(&key.name);
                match field.cardinality {
                    Cardinality::NotRepeated => self.write_value(field, raw)?,
                    Cardinality::List => self.write_list(field, raw.bytes()?)?,
                    Cardinality::Map => self.write_map(field, raw.bytes()?)?,
                }
            }
        }
        self.out.push(b'}');
        self.value_stack.truncate(stack_start);
        Some(())
    }

    /// Splits an encoded message into its fields, and pushes an entry for each onto `value_stack`. Returns `None` for
    /// an unknown field, or for a singular one that occurs twice.
    fn push_values(&mut self, layout: &MessageLayout, mut bytes: &'a [u8]) -> Option<()> {
        let stack_start = self.value_stack.len();
        self.value_stack.resize(stack_start + layout.fields.len(), WireValue::Absent);
        while !bytes.is_empty() {
            let from_here = bytes;
            let (number, raw) = wire::take_field(&mut bytes)?;
            let index = (*layout.field_index_by_number.get(number as usize)?)?;
            let entry = &mut self.value_stack[stack_start + index];
            match (layout.fields[index].cardinality, *entry) {
                (Cardinality::NotRepeated, WireValue::Absent) => *entry = raw,
                (Cardinality::NotRepeated, _) => return None,
                (_, WireValue::Absent) => *entry = WireValue::Bytes(from_here),
                _ => {}
            }
        }
        Some(())
    }

    fn write_list(&mut self, field: &FieldLayout, bytes: &'a [u8]) -> Option<()> {
        let may_be_packed = matches!(
            field.kind,
            ValueKind::Bool
                | ValueKind::Int32
                | ValueKind::Uint32
                | ValueKind::Uint64
                | ValueKind::Int64
                | ValueKind::Enum(_)
        );
        self.out.push(b'[');
        for raw in wire::field_values(bytes, field.number) {
            match raw {
                WireValue::Bytes(mut packed) if may_be_packed => {
                    while !packed.is_empty() {
                        self.write_comma_unless_first();
                        self.write_value(field, WireValue::Varint(wire::take_varint(&mut packed)?))?;
                    }
                }
                _ => {
                    self.write_comma_unless_first();
                    self.write_value(field, raw)?;
                }
            }
        }
        self.out.push(b']');
        Some(())
    }

    fn write_map(&mut self, field: &FieldLayout, bytes: &'a [u8]) -> Option<()> {
        let mut entries = Vec::new();
        for entry in wire::field_values(bytes, field.number) {
            let entry = entry.bytes()?;
            // In a Protobuf map entry, the key is field 1 and the value is field 2.
            let [key, value] =
                [1, 2].map(|number| wire::field_values(entry, number).last().unwrap_or(WireValue::Absent));
            entries.push((std::str::from_utf8(key.bytes()?).ok()?, value));
        }
        entries.sort_by_key(|(key, _)| *key);
        self.out.push(b'{');
        for (key, value) in entries {
            self.write_comma_unless_first();
            self.write_json(key)?;
            self.out.push(b':');
            self.write_value(field, value)?;
        }
        self.out.push(b'}');
        Some(())
    }

    fn write_value(&mut self, field: &FieldLayout, raw: WireValue<'a>) -> Option<()> {
        match &field.kind {
            ValueKind::Bool => self.write_json(raw.varint()? != 0),
            ValueKind::Int32 => self.write_json(raw.varint()? as i32),
            ValueKind::Uint32 => self.write_json(raw.varint()? as u32),
            ValueKind::Uint64 => self.write_int64(field, raw.varint()?),
            ValueKind::Int64 => self.write_int64(field, raw.varint()? as i64),
            ValueKind::String => self.write_json(std::str::from_utf8(raw.bytes()?).ok()?),
            ValueKind::Bytes => self.write_base64(raw.bytes()?),
            ValueKind::Enum(names) => {
                let number = raw.varint()? as i32;
                match names.iter().find(|(_, variant_number)| *variant_number == number) {
                    Some((name, _)) => self.write_json(name.as_str()),
                    None => self.write_json(number),
                }
            }
            ValueKind::Timestamp => {
                let time = Timestamp::decode(raw.bytes()?).ok()?;
                (0..=TIMESTAMP_SECONDS_MAX).contains(&time.seconds).then_some(())?;
                write!(self.out, "\"{time}\"").ok()
            }
            ValueKind::Duration => {
                let duration = Duration::decode(raw.bytes()?).ok()?;
                let is_in_range = (0..=DURATION_SECONDS_MAX).contains(&duration.seconds)
                    && (0..1_000_000_000).contains(&duration.nanos);
                is_in_range.then_some(())?;
                write!(self.out, "\"{duration}\"").ok()
            }
            ValueKind::Message(index) => self.write_message(layout::by_index(*index), raw.bytes()?),
            ValueKind::Unsupported => None,
        }
    }

    /// Writes a 64-bit integer as a string, unless the field is singular and its options ask for a number.
    fn write_int64(&mut self, field: &FieldLayout, number: impl Serialize) -> Option<()> {
        if field.options.is_written_as_number && field.cardinality == Cardinality::NotRepeated {
            return self.write_json(number);
        }
        self.out.push(b'"');
        self.write_json(number)?;
        self.out.push(b'"');
        Some(())
    }

    fn write_base64(&mut self, bytes: &[u8]) -> Option<()> {
        self.out.push(b'"');
        let start = self.out.len();
        // `true`: with padding.
        self.out.resize(start + base64::encoded_len(bytes.len(), true)?, 0);
        BASE64_STANDARD.encode_slice(bytes, &mut self.out[start..]).ok()?;
        self.out.push(b'"');
        Some(())
    }

    fn write_json(&mut self, value: impl Serialize) -> Option<()> {
        serde_json::to_writer(&mut *self.out, &value).ok()
    }

    /// Writes the name of a field, which needs no escapes.
    fn write_key(&mut self, name: &str) {
        self.write_comma_unless_first();
        self.out.push(b'"');
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    /// Writes a comma, except at the start of an object or a list. No value ends with an opening bracket.
    fn write_comma_unless_first(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
    }
}
