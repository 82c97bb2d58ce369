//! Messages of the public protocol in JSON, for HTTP and the command line.
//!
//! What is written is ProtoJSON, with fields at their default; over HTTP some fields are written otherwise ([`form`]). What is read is that and what people write: moments with their zone, lengths of
//! time as `5m`, enums by their short names. `docs/reference/http.md` says it to users.

mod day;
mod form;
mod reader;
mod syntax;
mod text;

use std::sync::LazyLock;

use prost::Name;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Map, Value};

pub use form::{Form, called, form, name, unset_nones};
pub use prost_reflect;
pub use reader::{read, scalar};
pub use syntax::object;
pub use text::{find_name, length, moment};

/// The protocol's own description of its messages.
pub static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).expect("the descriptors are made by the build"));

/// What is wrong with a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}{}{expected}", if field.is_empty() { "" } else { ": " })]
pub struct Wrong {
    /// Path of the field, such as `items[0].stock`; empty: the whole.
    pub field: String,
    /// What was expected, and what was found.
    pub expected: String,
}

impl Wrong {
    /// About this field.
    pub fn field(field: impl Into<String>, expected: impl Into<String>) -> Wrong {
        Wrong { field: field.into(), expected: expected.into() }
    }
}

/// The description of a message, by its full name.
///
/// # Errors
///
/// There is no such message.
pub fn describe(name: &str) -> Result<MessageDescriptor, Wrong> {
    POOL.get_message_by_name(name).ok_or_else(|| Wrong::field("", format!("{name} is no message of the protocol")))
}

/// The message in an object.
///
/// # Errors
///
/// A field is not known, or has another value than it can have.
pub fn message<M: Name + Default>(object: Map<String, Value>) -> Result<M, Wrong> {
    let read = read(describe(&M::full_name())?, object)?;
    read.transcode_to().map_err(|error| Wrong::field("", error.to_string()))
}

/// A message as it is written.
///
/// # Errors
///
/// It is no message of the protocol.
pub fn value<M: Name>(message: &M) -> Result<Value, Wrong> {
    let read = DynamicMessage::decode(describe(&M::full_name())?, message.encode_to_vec().as_slice());
    written(&read.map_err(|error| Wrong::field("", error.to_string()))?)
}

/// As [`value`], of a message that is known by its description.
///
/// # Errors
///
/// It holds what has no form in JSON.
pub fn written(message: &DynamicMessage) -> Result<Value, Wrong> {
    let options = SerializeOptions::new().skip_default_fields(false);
    let written = message.serialize_with_options(serde_json::value::Serializer, &options);
    written.map_err(|error| Wrong::field("", error.to_string()))
}

/// A message as HTTP answers it.
///
/// # Errors
///
/// It is no message of the protocol.
pub fn answer<M: Name>(message: &M) -> Result<Value, Wrong> {
    let read = DynamicMessage::decode(describe(&M::full_name())?, message.encode_to_vec().as_slice());
    answered(&read.map_err(|error| Wrong::field("", error.to_string()))?)
}

/// As [`answer`], of a message that is known by its description.
///
/// # Errors
///
/// It holds what has no form in JSON.
pub fn answered(message: &DynamicMessage) -> Result<Value, Wrong> {
    let mut json = written(message)?;
    form::shape(message, &mut json);
    Ok(json)
}
