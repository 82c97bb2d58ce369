//! Lookup tables that describe each protobuf message to the JSON reader and writer. They are derived once from the
//! descriptors.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost_reflect::{FieldDescriptor, Kind as ProtoKind, MessageDescriptor};

use crate::error::Error;
use crate::field_options::{self, DESCRIPTOR_POOL, JsonOptions};

/// The tables of one message. Fields are referred to by their index in `fields`.
pub(crate) struct MessageLayout {
    pub descriptor: MessageDescriptor,
    /// ProtoJSON writes the messages of `google.protobuf` in special forms.
    pub is_well_known: bool,
    pub fields: Vec<FieldLayout>,
    /// The field for each field number.
    pub field_index_by_number: Vec<Option<usize>>,
    /// The keys of a response, in alphabetical order.
    pub response_keys: Vec<JsonKey>,
    /// The keys that a request may have, the usual ones first.
    request_keys: Vec<JsonKey>,
}

/// A key of a JSON object.
#[derive(Clone)]
pub(crate) struct JsonKey {
    pub name: String,
    pub field_index: usize,
    pub spelling: KeySpelling,
}

/// The way in which a key gives its field: `payload`, `payloadText` or `payloadJson`. Only a field with
/// [`JsonOptions::allows_bytes_as_text`] has the last two.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeySpelling {
    Plain,
    Text,
    Json,
}

/// The properties of one field of a message.
pub(crate) struct FieldLayout {
    pub descriptor: FieldDescriptor,
    /// The name in the .proto file.
    pub name: String,
    pub number: u32,
    pub cardinality: Cardinality,
    /// The kind of the value, or of each value in a list or a map.
    pub kind: ValueKind,
    pub options: &'static JsonOptions,
    /// A response omits the field if it is not set.
    pub has_explicit_presence: bool,
    /// The first field of the same oneof, or else this field.
    pub oneof_group: usize,
    /// The `_local` field that is an alternative to this timestamp.
    pub local_time_field: Option<usize>,
    /// The most items that a request may have in this list or map.
    pub items_max: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cardinality {
    /// A field that is not repeated.
    NotRepeated,
    List,
    /// A map with string keys. Other maps have the kind [`ValueKind::Unsupported`].
    Map,
}

pub(crate) enum ValueKind {
    Bool,
    Int32,
    Uint32,
    Uint64,
    Int64,
    String,
    Bytes,
    /// The name and the number of each value.
    Enum(Vec<(String, i32)>),
    Timestamp,
    Duration,
    /// A message, with the index of its layout for [`by_index`].
    Message(usize),
    /// The reader rejects a value of this kind. The writer returns `None`, and its caller falls back to reflection.
    Unsupported,
}

static LAYOUT_INDEX_BY_NAME: LazyLock<HashMap<String, usize>> =
    LazyLock::new(|| DESCRIPTOR_POOL.all_messages().map(|message| message.full_name().to_owned()).zip(0..).collect());

static LAYOUTS: LazyLock<Vec<MessageLayout>> =
    LazyLock::new(|| DESCRIPTOR_POOL.all_messages().map(MessageLayout::new).collect());

/// Returns the layout of the message with this full name.
pub(crate) fn by_name(name: &str) -> Result<&'static MessageLayout, Error> {
    let unknown = || Error::without_field_path(format!("{name} is not a message of the protocol"));
    LAYOUT_INDEX_BY_NAME.get(name).copied().map(by_index).ok_or_else(unknown)
}

/// Finds a field by its name in the HTTP API, in ProtoJSON, or in the .proto file.
pub fn find_field(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let layout = by_name(message.full_name()).ok()?;
    let key = layout.find_request_json_key(name).filter(|key| key.spelling == KeySpelling::Plain)?;
    Some(layout.fields[key.field_index].descriptor.clone())
}

pub(crate) fn by_index(index: usize) -> &'static MessageLayout {
    &LAYOUTS[index]
}

impl MessageLayout {
    /// Finds a key of a request: a field's name in ProtoJSON, in the .proto file, or in the HTTP API.
    pub fn find_request_json_key(&self, name: &str) -> Option<&JsonKey> {
        self.request_keys.iter().find(|key| key.name == name)
    }

    fn new(descriptor: MessageDescriptor) -> MessageLayout {
        let declared: Vec<FieldDescriptor> = descriptor.fields().collect();
        let number_max = declared.iter().map(FieldDescriptor::number).max().unwrap_or_default();
        let mut by_number = vec![None; number_max as usize + 1];
        let mut fields = Vec::new();
        let mut response_keys = Vec::new();
        let mut request_keys = Vec::new();
        let mut aliases = Vec::new();
        for (index, field) in declared.iter().enumerate() {
            by_number[field.number() as usize] = Some(index);
            let options = field_options::json_options(field);
            let json_name = field.json_name();
            let keys = |name: &str| {
                let spellings = [("", KeySpelling::Plain), ("Text", KeySpelling::Text), ("Json", KeySpelling::Json)];
                let key =
                    |(suffix, spelling)| JsonKey { name: format!("{name}{suffix}"), field_index: index, spelling };
                spellings
                    .into_iter()
                    .take(if options.allows_bytes_as_text { 3 } else { 1 })
                    .map(key)
                    .collect::<Vec<_>>()
            };
            response_keys.extend(keys(json_name).into_iter().filter(|key| key.spelling != KeySpelling::Json));
            request_keys.extend(keys(json_name));
            let other_names = [field.name(), &options.json_name_override]
                .into_iter()
                .filter(|name| !name.is_empty() && *name != json_name);
            aliases.extend(other_names.flat_map(keys));
            let (cardinality, kind) = cardinality_and_kind(field);
            let oneof = field.containing_oneof();
            let first_of_oneof = declared.iter().position(|other| oneof.is_some() && other.containing_oneof() == oneof);
            let local = format!("{}_local", field.name());
            fields.push(FieldLayout {
                descriptor: field.clone(),
                name: field.name().to_owned(),
                number: field.number(),
                cardinality,
                kind,
                options,
                has_explicit_presence: field.supports_presence(),
                oneof_group: first_of_oneof.unwrap_or(index),
                local_time_field: declared.iter().position(|other| other.name() == local),
                items_max: proto::limits::max_items(descriptor.full_name(), field.number()),
            });
        }
        request_keys.extend(aliases);
        response_keys.sort_by(|a, b| a.name.cmp(&b.name));
        let is_well_known = descriptor.package_name() == "google.protobuf";
        MessageLayout {
            descriptor,
            is_well_known,
            fields,
            field_index_by_number: by_number,
            response_keys,
            request_keys,
        }
    }
}

fn cardinality_and_kind(field: &FieldDescriptor) -> (Cardinality, ValueKind) {
    match field.kind() {
        ProtoKind::Message(entry) if field.is_map() => {
            let value = entry.map_entry_value_field().kind();
            let is_plain = entry.map_entry_key_field().kind() == ProtoKind::String && value.as_message().is_none();
            (Cardinality::Map, if is_plain { value_kind(value) } else { ValueKind::Unsupported })
        }
        declared => (if field.is_list() { Cardinality::List } else { Cardinality::NotRepeated }, value_kind(declared)),
    }
}

fn value_kind(declared: ProtoKind) -> ValueKind {
    match declared {
        ProtoKind::Bool => ValueKind::Bool,
        ProtoKind::Int32 => ValueKind::Int32,
        ProtoKind::Uint32 => ValueKind::Uint32,
        ProtoKind::Uint64 => ValueKind::Uint64,
        ProtoKind::Int64 => ValueKind::Int64,
        ProtoKind::String => ValueKind::String,
        ProtoKind::Bytes => ValueKind::Bytes,
        ProtoKind::Enum(names) => {
            ValueKind::Enum(names.values().map(|value| (value.name().to_owned(), value.number())).collect())
        }
        ProtoKind::Message(message) => match message.full_name() {
            "google.protobuf.Timestamp" => ValueKind::Timestamp,
            "google.protobuf.Duration" => ValueKind::Duration,
            name => ValueKind::Message(LAYOUT_INDEX_BY_NAME[name]),
        },
        _ => ValueKind::Unsupported,
    }
}
