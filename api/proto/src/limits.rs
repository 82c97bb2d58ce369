//! The limits that the `.proto` files declare for requests, and a check of encoded requests against them.
//!
//! An empty item has two bytes on the wire and hundreds in memory, so a server must count before it decodes. Responses
//! have no such limits.

use std::fmt;

use prost::encoding::{WireType, decode_key, decode_varint};

/// The size limit of a request whose method does not declare `large_request`. It is the usual limit of gRPC.
pub const REQUEST_BYTES_MAX: usize = 4 << 20;
/// The limit on the estimate of [`check`]. It bounds nested lists, whose limits multiply, and unknown fields.
pub const DECODED_BYTES_MAX: usize = 128 << 20;

/// The estimated memory of a field, or of a number in a packed list.
const FIELD_BYTES: usize = 16;
/// The further memory of a string in a list, or of an entry of a map.
const ENTRY_BYTES: usize = 128;
/// The further memory of a message in a list.
const ITEM_BYTES: usize = 512;
/// The memory of an unknown field. Decoders that use reflection keep them.
const UNKNOWN_FIELD_BYTES: usize = 256;
/// The depth at which prost stops decoding.
const DEPTH_MAX: usize = 100;

/// A gRPC method.
#[derive(Debug)]
#[non_exhaustive]
pub struct Method {
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// The full name of the request message.
    pub request: &'static str,
    /// Whether a request may exceed [`REQUEST_BYTES_MAX`].
    pub is_large: bool,
    /// Whether the caller sends a stream.
    pub is_stream: bool,
}

/// The reason why a request must not be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exceeded {
    /// The path of the list, such as `items[3].labels`, or `request`.
    pub field: String,
    /// The text of the error, such as "expected at most 10 items".
    pub expected: String,
}

impl Exceeded {
    /// Reports a list that has more than `max` items.
    pub fn items(field: impl Into<String>, max: usize) -> Exceeded {
        Exceeded { field: field.into(), expected: format!("expected at most {max} items") }
    }
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.expected)
    }
}

impl std::error::Error for Exceeded {}

/// Returns the method with this path.
pub fn method(path: &str) -> Option<&'static Method> {
    METHODS.binary_search_by_key(&path, |method| method.path).ok().map(|index| &METHODS[index])
}

/// Returns the limit of a list or a map, if a request can contain the message with this full name.
pub fn max_items(message: &str, field_number: u32) -> Option<usize> {
    Some(find_shape(message)?.field(field_number)?.list?.max as usize)
}

/// Counts the items of an encoded message, without allocating. Returns an estimate of the memory that its decoded form
/// takes in addition to its strings and bytes, or 0 if no request can contain such a message.
///
/// Malformed bytes are rejected too: prost decodes a field that overruns its parent before it notices the error.
pub fn check(message: &str, bytes: &[u8]) -> Result<usize, Exceeded> {
    let Some(shape) = find_shape(message) else { return Ok(0) };
    let mut estimate = MemoryEstimate(0);
    let expected = match estimate.add_message(shape, bytes, &mut [0; LISTS], 0) {
        Ok(()) => return Ok(estimate.0),
        Err(CheckFailure::TooManyItems { path, max }) => return Err(Exceeded::items(path, max as usize)),
        Err(CheckFailure::TooMuchMemory) => {
            "expected fewer items and fields in total: send several smaller requests".to_owned()
        }
        Err(CheckFailure::Malformed) => format!("expected a {message}, got malformed protobuf"),
    };
    Err(Exceeded { field: "request".to_owned(), expected })
}

/// The fields of a message, indexed by their numbers.
struct Shape {
    name: &'static str,
    fields: &'static [Option<Field>],
}

struct Field {
    name: &'static str,
    kind: Kind,
    list: Option<List>,
}

#[derive(Clone, Copy)]
enum Kind {
    Scalar,
    Bytes,
    /// A message, with its index in `SHAPES`.
    Message(usize),
    /// An entry of a map, with its index in `SHAPES`.
    Entry(usize),
}

#[derive(Clone, Copy)]
struct List {
    max: u32,
    /// The index of the list in [`ListLengths`].
    counter: usize,
}

/// The number of items seen so far in each list, within a request or within one item of a list.
///
/// Protobuf allows a singular message field to occur many times, and then concatenates its lists. So a singular message
/// uses the counts of its parent instead of starting from 0.
type ListLengths = [u32; LISTS];

// `METHODS` sorted by path, `SHAPES` sorted by name, and the number of `LISTS`.
include!(concat!(env!("OUT_DIR"), "/limits.rs"));

fn find_shape(name: &str) -> Option<&'static Shape> {
    SHAPES.binary_search_by_key(&name, |shape| shape.name).ok().map(|index| &SHAPES[index])
}

impl Shape {
    fn field(&self, number: u32) -> Option<&'static Field> {
        self.fields.get(number as usize)?.as_ref()
    }
}

enum CheckFailure {
    TooManyItems { path: String, max: u32 },
    TooMuchMemory,
    Malformed,
}

impl CheckFailure {
    fn with_path_prefix(self, field: &Field, counts: &ListLengths) -> CheckFailure {
        let CheckFailure::TooManyItems { path, max } = self else { return self };
        let index = field.list.map(|list| format!("[{}]", counts[list.counter] - 1)).unwrap_or_default();
        CheckFailure::TooManyItems { path: format!("{}{index}.{path}", field.name), max }
    }
}

impl From<prost::DecodeError> for CheckFailure {
    fn from(_: prost::DecodeError) -> CheckFailure {
        CheckFailure::Malformed
    }
}

/// The estimated memory of the fields that have been read.
struct MemoryEstimate(usize);

impl MemoryEstimate {
    fn add(&mut self, bytes: usize) -> Result<(), CheckFailure> {
        self.0 += bytes;
        if self.0 > DECODED_BYTES_MAX { Err(CheckFailure::TooMuchMemory) } else { Ok(()) }
    }

    fn add_message(
        &mut self,
        shape: &Shape,
        mut bytes: &[u8],
        counts: &mut ListLengths,
        depth: usize,
    ) -> Result<(), CheckFailure> {
        while !bytes.is_empty() {
            let (number, wire_type) = decode_key(&mut bytes)?;
            let Some(field) = shape.field(number) else {
                self.add_unknown_field(wire_type, &mut bytes, depth)?;
                continue;
            };
            let content = take_value(wire_type, &mut bytes)?;
            match field.list {
                Some(list) => self.add_items(field, list, content, &mut counts[list.counter])?,
                None => self.add(FIELD_BYTES)?,
            }
            if let Kind::Message(index) | Kind::Entry(index) = field.kind {
                // prost reads an entry of a map whatever its wire type is, so a wrong one must not be skipped.
                let content = content.filter(|_| depth < DEPTH_MAX).ok_or(CheckFailure::Malformed)?;
                let inner = match field.list {
                    Some(_) => self.add_message(&SHAPES[index], content, &mut [0; LISTS], depth + 1),
                    None => self.add_message(&SHAPES[index], content, counts, depth + 1),
                };
                inner.map_err(|failure| failure.with_path_prefix(field, counts))?;
            }
        }
        Ok(())
    }

    /// Counts one occurrence of a repeated field.
    fn add_items(
        &mut self,
        field: &Field,
        list: List,
        content: Option<&[u8]>,
        count: &mut u32,
    ) -> Result<(), CheckFailure> {
        let items_left = (list.max - *count) as usize;
        let (items, bytes) = match (field.kind, content) {
            (Kind::Scalar, Some(packed)) => {
                // Each varint has exactly one byte without the high bit.
                let items = packed.iter().filter(|byte| **byte < 0x80).take(items_left + 1).count();
                (items, items * FIELD_BYTES)
            }
            (Kind::Scalar, None) => (1, 0),
            (Kind::Bytes | Kind::Entry(_), _) => (1, ENTRY_BYTES),
            (Kind::Message(_), _) => (1, ITEM_BYTES),
        };
        if items > items_left {
            return Err(CheckFailure::TooManyItems { path: field.name.to_owned(), max: list.max });
        }
        *count += items as u32;
        self.add(FIELD_BYTES + bytes)
    }

    fn add_unknown_field(&mut self, wire_type: WireType, bytes: &mut &[u8], depth: usize) -> Result<(), CheckFailure> {
        self.add(UNKNOWN_FIELD_BYTES)?;
        if wire_type != WireType::StartGroup || depth >= DEPTH_MAX {
            return take_value(wire_type, bytes).map(drop);
        }
        loop {
            match decode_key(bytes)?.1 {
                WireType::EndGroup => return Ok(()),
                inner => self.add_unknown_field(inner, bytes, depth + 1)?,
            }
        }
    }
}

/// Removes the value of a field from `bytes`, and returns it if it is length-delimited. Fails for a group.
fn take_value<'a>(wire_type: WireType, bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, CheckFailure> {
    let length = match wire_type {
        WireType::Varint => decode_varint(bytes).map(|_| 0)?,
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => usize::try_from(decode_varint(bytes)?).unwrap_or(usize::MAX),
        WireType::StartGroup | WireType::EndGroup => return Err(CheckFailure::Malformed),
    };
    let (value, rest) = bytes.split_at_checked(length).ok_or(CheckFailure::Malformed)?;
    *bytes = rest;
    Ok((wire_type == WireType::LengthDelimited).then_some(value))
}
