//! Conversion between protocol messages and JSON, for the HTTP API and the command line.
//!
//! The output is ProtoJSON, including fields with default values. In HTTP responses, some fields have another [`Form`].
//! The input may also use local times with a zone, durations such as `5m`, and short enum names.
//! `docs/reference/http.md` describes the format for users.
//!
//! # Invariants
//!
//! - Conversion is driven by the protocol's descriptors ([`POOL`]), so a new message needs no code here.
//! - Unknown fields are rejected. An error gives the path of the field and the expected value.
//!
//! # Modules, in reading order
//!
//! - `syntax`: parses text into a JSON object.
//! - `reader`: converts an object into a message.
//! - `text`, `day`: timestamps, durations, enum names and dates.
//! - `form`: the per-field differences from ProtoJSON.
//! - `fast`: converts the usual forms directly between JSON text and the Protobuf encoding.

mod day;
mod fast;
mod form;
mod reader;
mod syntax;
mod text;

use std::sync::LazyLock;

use prost::Name;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Map, Value};

pub use fast::Encoded;
pub use form::{Form, called, form, name};
pub use prost_reflect;
pub use reader::{read, scalar};
pub use syntax::object;
pub use text::{find_name, length, moment};

/// The descriptors of all protocol messages.
pub static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).expect("the descriptors are made by the build"));

/// A value that cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}{}{expected}", if field.is_empty() { "" } else { ": " })]
pub struct Wrong {
    /// The path of the field, such as `items[0].stock`. Empty for the whole message.
    pub field: String,
    /// A description of the expected value and the actual one.
    pub expected: String,
}

impl Wrong {
    pub fn field(field: impl Into<String>, expected: impl Into<String>) -> Wrong {
        Wrong { field: field.into(), expected: expected.into() }
    }
}

/// Returns the descriptor of a message, given its full name.
pub fn describe(name: &str) -> Result<MessageDescriptor, Wrong> {
    POOL.get_message_by_name(name).ok_or_else(|| Wrong::field("", format!("{name} is not a message of the protocol")))
}

/// Converts a JSON object into a message. Fails on an unknown field or an invalid value.
pub fn message<M: Name + Default>(object: Map<String, Value>) -> Result<M, Wrong> {
    let read = read(describe(&M::full_name())?, object)?;
    read.transcode_to().map_err(|error| Wrong::field("", error.to_string()))
}

/// Converts JSON text into a message. Fails like [`object`] and [`message`], but is much faster for the usual forms.
pub fn parse<M: Name + Default>(text: &str) -> Result<M, Wrong> {
    parse_fast(text).map_or_else(|| message(object(text)?), Ok)
}

/// Like [`parse`], but returns `None` if the text is invalid or has a rare form.
pub fn parse_fast<M: Name + Default>(text: &str) -> Option<M> {
    M::decode(Encoded::from_json(&M::full_name(), text)?.into_bytes().as_slice()).ok()
}

/// Appends the text of what [`answer`] returns, and is much faster.
pub fn write_answer<M: Name>(message: &M, out: &mut Vec<u8>) -> Result<(), Wrong> {
    Encoded::new(&M::full_name(), message.encode_to_vec())?.write_json(out)
}

/// Converts a protocol message into ProtoJSON.
pub fn value<M: Name>(message: &M) -> Result<Value, Wrong> {
    let read = DynamicMessage::decode(describe(&M::full_name())?, message.encode_to_vec().as_slice());
    written(&read.map_err(|error| Wrong::field("", error.to_string()))?)
}

/// Like [`value`], for a dynamic message. Fails if a value has no JSON representation.
pub fn written(message: &DynamicMessage) -> Result<Value, Wrong> {
    let options = SerializeOptions::new().skip_default_fields(false);
    let written = message.serialize_with_options(serde_json::value::Serializer, &options);
    written.map_err(|error| Wrong::field("", error.to_string()))
}

/// Converts a protocol message into the JSON of an HTTP response.
pub fn answer<M: Name>(message: &M) -> Result<Value, Wrong> {
    let read = DynamicMessage::decode(describe(&M::full_name())?, message.encode_to_vec().as_slice());
    answered(&read.map_err(|error| Wrong::field("", error.to_string()))?)
}

/// Like [`answer`], for a dynamic message. Fails if a value has no JSON representation.
pub fn answered(message: &DynamicMessage) -> Result<Value, Wrong> {
    let mut json = written(message)?;
    form::shape(message, &mut json);
    Ok(json)
}
