//! Conversion between protocol messages and JSON, for the HTTP API and the command line.
//!
//! The output is ProtoJSON, including fields with default values. In HTTP responses, [`JsonOptions`] change the form of
//! some fields. The input may also use local times with a zone, durations such as `5m`, and short enum names.
//! `docs/reference/http.md` describes the format for users.
//!
//! # Invariants
//!
//! - Conversion is driven by the protocol's descriptors ([`DESCRIPTOR_POOL`]), so a new message needs no code here.
//! - Unknown fields are rejected, and so is a field with two different values. An error gives the path of the field and
//!   the expected value.
//! - Reading takes memory in proportion to the text. Lists and maps are counted against `proto::limits` before their
//!   items are built.
//!
//! # Modules, in reading order
//!
//! - `error`: the error type.
//! - `tokens`, `syntax`, `raw`: check JSON text, and find its values in place.
//! - `field_options`, `layout`: the per-field differences from ProtoJSON, and a table of each message's fields.
//! - `reader`, `scalar`: convert JSON to the Protobuf encoding, which `wire` implements.
//! - `text`, `date_shorthand`: timestamps, durations, enum names and dates.
//! - `payload`: the stored form of `payloadJson`.
//! - `writer`: converts the Protobuf encoding to JSON.
//! - `encoded`: the public type for both directions.

mod date_shorthand;
mod encoded;
mod error;
mod field_options;
mod layout;
mod payload;
mod raw;
mod reader;
mod scalar;
mod syntax;
#[cfg(test)]
mod tests;
mod text;
mod tokens;
mod wire;
mod writer;

use prost::Name;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use serde_json::{Map, Value};

pub use encoded::EncodedMessage;
pub use error::Error;
pub use field_options::{
    DESCRIPTOR_POOL, JsonOptions, dynamic_to_http_json, dynamic_to_proto_json, http_field_name, json_options,
};
pub use layout::find_field;
pub use payload::legacy_rounded_payload;
pub use prost_reflect;
pub use raw::{Member, RawJson};
pub use syntax::{Document, split_top_level_values};
pub use text::{find_enum_value, parse_duration, parse_timestamp};

/// Returns the descriptor of a message, given its full name.
pub fn message_descriptor(name: &str) -> Result<MessageDescriptor, Error> {
    layout::by_name(name).map(|layout| layout.descriptor.clone())
}

/// Converts the members of a JSON object into a message. Fails like [`EncodedMessage::from_json_members`].
pub fn message_from_object_members<'a, M: Name + Default>(
    members: impl IntoIterator<Item = Member<'a>>,
) -> Result<M, Error> {
    decode(&EncodedMessage::from_json_members(&M::full_name(), members)?.into_bytes())
}

fn decode<M: Name + Default>(bytes: &[u8]) -> Result<M, Error> {
    M::decode(bytes).map_err(Error::without_field_path)
}

/// Converts JSON text into a message.
pub fn parse<M: Name + Default>(text: &str) -> Result<M, Error> {
    message_from_object_members(Document::parse(text)?.json().members()?)
}

/// Converts an object that the program has built into a message. Use [`parse`] for input, because a `Value` rounds
/// numbers and drops repeated keys.
pub fn from_object<M: Name + Default>(object: Map<String, Value>) -> Result<M, Error> {
    parse(&Value::Object(object).to_string())
}

/// Parses the JSON of the batch request `B`, and converts each of its `items` separately into an `I`. An invalid item
/// does not fail the others.
pub fn parse_batch_items<B: Name, I: Name + Default>(text: &str) -> Result<Vec<Result<I, Error>>, Error> {
    let document = Document::parse(text)?;
    let mut reader = reader::RequestReader::new();
    let batch_layout = layout::by_name(&B::full_name())?;
    let item_layout = layout::by_name(&I::full_name())?;
    let mut list = None;
    let mut list_count = 0;
    let mut other_members = document.json().members()?.filter(|(name, value)| {
        if name == "items" {
            list = Some(*value).filter(|value| !value.is_null());
            list_count += 1;
        }
        name != "items"
    });
    // This only validates the other members, and finds `items` on the way.
    reader.encode_as_protobuf(batch_layout, &mut other_members)?;
    // If `items` is repeated, `get` checks that its values agree. That takes another pass over the text.
    let list = if list_count > 1 { document.json().get("items")? } else { list };
    let (Some(list), Some(key)) = (list, batch_layout.find_request_json_key("items")) else { return Ok(Vec::new()) };
    let within_items = |error: Error| error.with_path_prefix("items");
    let mut items = Vec::new();
    for item in list.items().map_err(within_items)? {
        reader
            .count_item_against_limits(&batch_layout.fields[key.field_index], items.len() + 1)
            .map_err(within_items)?;
        items.push(
            syntax::require_object_or_empty(item)
                .and_then(|item| decode(reader.encode_as_protobuf(item_layout, &mut item.members()?)?)),
        );
    }
    reader.check_total_items().map(|()| items).map_err(within_items)
}

/// Appends the JSON text of an HTTP response. This is much faster than serializing the result of [`to_http_json`].
pub fn write_http_json<M: Name>(message: &M, out: &mut Vec<u8>) -> Result<(), Error> {
    EncodedMessage::new(&M::full_name(), message.encode_to_vec())?.write_json(out)
}

/// Converts a protocol message into ProtoJSON.
pub fn to_proto_json<M: Name>(message: &M) -> Result<Value, Error> {
    dynamic_to_proto_json(&to_dynamic(message)?)
}

/// Converts a protocol message into the JSON of an HTTP response.
pub fn to_http_json<M: Name>(message: &M) -> Result<Value, Error> {
    dynamic_to_http_json(&to_dynamic(message)?)
}

fn to_dynamic<M: Name>(message: &M) -> Result<DynamicMessage, Error> {
    DynamicMessage::decode(message_descriptor(&M::full_name())?, message.encode_to_vec().as_slice())
        .map_err(Error::without_field_path)
}
