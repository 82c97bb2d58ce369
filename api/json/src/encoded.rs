//! Messages in the Protobuf encoding, which is converted from and to JSON without a tree of values in between.

use prost_reflect::DynamicMessage;

use crate::error::Error;
use crate::layout::{self, Cardinality, FieldLayout, MessageLayout, ValueKind};
use crate::raw::Member;
use crate::reader::RequestReader;
use crate::wire::{self, WireValue};
use crate::{field_options, writer};

/// A protocol message in the Protobuf encoding. Its singular fields are accessible by their names in the .proto file.
pub struct EncodedMessage {
    layout: &'static MessageLayout,
    bytes: Vec<u8>,
}

impl EncodedMessage {
    /// Wraps the bytes that prost has written for the message with this full name.
    pub fn new(name: &str, bytes: Vec<u8>) -> Result<EncodedMessage, Error> {
        Ok(EncodedMessage { layout: layout::by_name(name)?, bytes })
    }

    /// Converts the members of a JSON object. Fails on an unknown field, an invalid value, too many items, or a field
    /// with two values.
    pub fn from_json_members<'a>(
        name: &str,
        members: impl IntoIterator<Item = Member<'a>>,
    ) -> Result<EncodedMessage, Error> {
        let layout = layout::by_name(name)?;
        let mut reader = RequestReader::new();
        reader.encode_as_protobuf(layout, &mut members.into_iter())?;
        Ok(EncodedMessage { layout, bytes: reader.into_bytes() })
    }

    /// Appends the JSON of an HTTP response. Fails if a value has no JSON representation.
    pub fn write_json(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        let start = out.len();
        if writer::try_write_message(self.layout, &self.bytes, out).is_some() {
            return Ok(());
        }
        // The fast writer does not support every value, so fall back to reflection.
        out.truncate(start);
        let message = DynamicMessage::decode(self.layout.descriptor.clone(), self.bytes.as_slice());
        let json = field_options::dynamic_to_http_json(&message.map_err(Error::without_field_path)?)?;
        serde_json::to_writer(out, &json).map_err(Error::without_field_path)
    }

    /// Returns a string field, or `None` if the message has no such field.
    pub fn text_field(&self, name: &str) -> Option<&str> {
        let field = self.singular_field(name).filter(|field| matches!(field.kind, ValueKind::String))?;
        std::str::from_utf8(self.value(field).bytes()?).ok()
    }

    /// Returns a boolean, enum or integer field, or 0 if the message has no such field.
    pub fn number_field(&self, name: &str) -> u64 {
        self.singular_field(name).and_then(|field| self.value(field).varint()).unwrap_or_default()
    }

    /// Returns a message field, or `None` if the message has no such field. A field that is not set is empty.
    pub fn message_field(&self, name: &str) -> Option<EncodedMessage> {
        let field = self.singular_field(name)?;
        let ValueKind::Message(index) = field.kind else { return None };
        Some(EncodedMessage { layout: layout::by_index(index), bytes: self.value(field).bytes()?.to_vec() })
    }

    /// Sets a string field, if the message has it.
    pub fn set_text_field(&mut self, name: &str, text: &str) {
        // Appending is enough: in Protobuf, a later value of a field replaces an earlier one.
        if let Some(field) = self.singular_field(name).filter(|field| matches!(field.kind, ValueKind::String)) {
            wire::put_bytes(&mut self.bytes, field.number, text.as_bytes());
        }
    }

    /// Sets a message field that is not set yet, if the message has it.
    pub fn set_message_field(&mut self, name: &str, message: &EncodedMessage) {
        if let Some(field) = self.singular_field(name).filter(|field| matches!(field.kind, ValueKind::Message(_))) {
            wire::put_bytes(&mut self.bytes, field.number, &message.bytes);
        }
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    fn singular_field(&self, name: &str) -> Option<&'static FieldLayout> {
        self.layout.fields.iter().find(|field| field.name == name && field.cardinality == Cardinality::NotRepeated)
    }

    fn value(&self, field: &FieldLayout) -> WireValue<'_> {
        wire::field_values(&self.bytes, field.number).last().unwrap_or(WireValue::Absent)
    }
}
