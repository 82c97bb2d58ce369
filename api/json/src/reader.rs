//! Converts JSON into messages. An error gives the path of the field and the expected value.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD as STANDARD_NO_PAD;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value as Field};
use serde_json::{Map, Value};

use crate::form::{self, called};
use crate::text::{find_name, length, moment};
use crate::{Wrong, day};
use proto::v1::LocalTime;

/// The expected value of a timestamp field that also accepts a local time.
const MOMENT_OR_LOCAL: &str = "a timestamp such as \"2027-02-13T15:00:00Z\", or a local time with its zone such as \"2027-02-14T00:00 Asia/Seoul\"";

/// Converts a JSON object into a dynamic message. Fails on an unknown field or an invalid value.
pub fn read(descriptor: MessageDescriptor, object: Map<String, Value>) -> Result<DynamicMessage, Wrong> {
    message(descriptor, object, "")
}

/// Parses the value of a field from text, such as a query parameter.
pub fn scalar(field: &FieldDescriptor, path: &str, text: String) -> Result<Field, Wrong> {
    let text = if field.kind() == Kind::String { text } else { input::time::with_plus(text) };
    single(field, path, Value::String(text))
}

fn message(descriptor: MessageDescriptor, object: Map<String, Value>, within: &str) -> Result<DynamicMessage, Wrong> {
    let mut read = DynamicMessage::new(descriptor.clone());
    let mut given = BTreeSet::new();
    for (name, value) in object {
        let path = join(within, &name);
        if let Some((field, bytes)) = bytes_in(&descriptor, &name, &path, &value)? {
            let Some(bytes) = bytes else { continue };
            // A response has the same bytes in two fields, and may be sent back as a request.
            if !given.insert(field.name().to_owned()) && *read.get_field(&field) != bytes {
                let name = field.json_name();
                return Err(Wrong::field(name, format!("expected one of {name}, {name}Text, {name}Json, got several")));
            }
            read.set_field(&field, bytes);
            continue;
        }
        let Some(field) = called(&descriptor, &name) else {
            let names: Vec<String> = descriptor.fields().map(|field| form::name(&field)).collect();
            return Err(Wrong::field(path, format!("no such field: expected one of {}", names.join(", "))));
        };
        if value.is_null() {
            continue;
        }
        if !given.insert(field.name().to_owned()) {
            return Err(Wrong::field(path, "expected the field once, got it under two names"));
        }
        if let Some(choice) = field.containing_oneof()
            && choice.fields().any(|other| other != field && read.has_field(&other))
        {
            let names: Vec<String> = choice.fields().map(|field| form::name(&field)).collect();
            return Err(Wrong::field(within, format!("expected one of {}, got several", names.join(", "))));
        }
        match local_sibling(&descriptor, &field) {
            Some((sibling, of)) if value.is_string() => {
                let text = value.as_str().unwrap_or_default();
                match (moment(text), local_time(text)) {
                    (Some(moment), _) => read.set_field(&field, Field::Message(transcoded(field.kind(), &moment))),
                    (None, Some(local)) => read.set_field(&sibling, Field::Message(transcoded(of, &local))),
                    (None, None) => return Err(expected(&path, MOMENT_OR_LOCAL, &value)),
                }
            }
            _ => {
                let value = many(&field, &path, value)?;
                read.set_field(&field, value);
            }
        }
    }
    let missing = descriptor.fields().find(|field| !given.contains(field.name()) && form::form(field).required);
    match missing {
        Some(field) => Err(Wrong::field(join(within, &form::name(&field)), format!("expected {}", kind_of(&field)))),
        None => Ok(read),
    }
}

/// Reads a bytes field that is given as base64, as text (suffix `Text`), or as any JSON value (suffix `Json`), which is
/// stored compactly. Returns the field, and its bytes unless the value is null. Returns `None` for other fields.
fn bytes_in(
    descriptor: &MessageDescriptor,
    name: &str,
    path: &str,
    value: &Value,
) -> Result<Option<(FieldDescriptor, Option<Field>)>, Wrong> {
    let of =
        |suffix| Some((called(descriptor, name.strip_suffix(suffix)?).filter(|field| form::form(field).text)?, suffix));
    let Some((field, suffix)) = ["Text", "Json", ""].into_iter().find_map(of) else { return Ok(None) };
    let bytes = match (suffix, value) {
        (_, Value::Null) => None,
        ("Json", _) => Some(Field::Bytes(value.to_string().into())),
        ("Text", Value::String(text)) => Some(Field::Bytes(text.clone().into())),
        ("Text", _) => return Err(expected(path, "text", value)),
        _ => Some(single(&field, path, value.clone())?),
    };
    Ok(Some((field, bytes)))
}

fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

/// Describes the expected value of a missing field.
fn kind_of(field: &FieldDescriptor) -> &'static str {
    if field.kind() == Kind::Bool { "true or false" } else { "a value" }
}

fn many(field: &FieldDescriptor, path: &str, value: Value) -> Result<Field, Wrong> {
    if field.is_map() {
        let entries = object(path, value)?.into_iter().filter(|(_, value)| !value.is_null());
        let of = field.kind().as_message().map(MessageDescriptor::map_entry_value_field);
        let of = of.ok_or_else(|| Wrong::field(path, "no map"))?;
        let entry = |(key, value)| {
            let value = single(&of, &format!("{path}.{key}"), value)?;
            Ok((MapKey::String(key), value))
        };
        return entries.map(entry).collect::<Result<_, Wrong>>().map(Field::Map);
    }
    if field.is_list() {
        let items = list(path, value)?;
        if items.is_empty() && form::form(field).none {
            return Ok(Field::List(vec![Field::U32(proto::NONE)]));
        }
        let item = |(place, value)| single(field, &format!("{path}[{place}]"), value);
        return items.into_iter().enumerate().map(item).collect::<Result<_, Wrong>>().map(Field::List);
    }
    single(field, path, value)
}

fn single(field: &FieldDescriptor, path: &str, value: Value) -> Result<Field, Wrong> {
    let of_text = |what: &str, read: fn(&str) -> Option<Field>| match value.as_str().and_then(read) {
        Some(read) => Ok(read),
        None => Err(expected(path, what, &value)),
    };
    match field.kind() {
        Kind::Bool => match value {
            Value::Bool(flag) => Ok(Field::Bool(flag)),
            _ => of_text("true or false", |text| text.trim().to_ascii_lowercase().parse().ok().map(Field::Bool)),
        },
        Kind::String => of_text("text", |text| Some(Field::String(text.to_owned()))),
        Kind::Bytes => of_text("base64", |text| {
            // Accept both alphabets, optional padding, and the line breaks that `base64` prints.
            let text = text.replace('-', "+").replace('_', "/").replace(['\r', '\n'], "");
            Some(Field::Bytes(STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()?.into()))
        }),
        Kind::Uint32 | Kind::Fixed32 => {
            number(field, path, &value, u32::MAX.into()).map(|number| Field::U32(number as u32))
        }
        Kind::Uint64 | Kind::Fixed64 => number(field, path, &value, u64::MAX).map(Field::U64),
        Kind::Enum(names) => {
            let texts: Vec<(String, i32)> =
                names.values().map(|value| (value.name().to_owned(), value.number())).collect();
            let texts: Vec<(&str, i32)> = texts.iter().map(|(text, number)| (text.as_str(), *number)).collect();
            let number = value.as_i64().and_then(|number| i32::try_from(number).ok());
            let number = number.filter(|number| names.get_value(*number).is_some());
            let found = value.as_str().and_then(|given| find_name(&texts, given)).or(number).map(Field::EnumNumber);
            found.ok_or_else(|| {
                let texts: Vec<&str> = texts.iter().skip(1).map(|(text, _)| *text).collect();
                expected(path, &format!("one of {}", texts.join(", ")), &value)
            })
        }
        Kind::Message(inner) => match inner.full_name() {
            "google.protobuf.Timestamp" => {
                let what = "an RFC 3339 timestamp such as \"2027-02-13T15:00:00Z\"";
                let moment = value.as_str().and_then(moment).ok_or_else(|| expected(path, what, &value))?;
                Ok(Field::Message(transcoded(field.kind(), &moment)))
            }
            "google.protobuf.Duration" => {
                let what = "a duration such as \"90s\", \"250ms\" or \"1h30m\"";
                let length = value.as_str().and_then(length).ok_or_else(|| expected(path, what, &value))?;
                Ok(Field::Message(transcoded(field.kind(), &length)))
            }
            _ => {
                let object = object(path, value)?;
                let object = if form::form(field).day { day::as_local_time(path, object)? } else { object };
                message(inner, object, path).map(Field::Message)
            }
        },
        // No request has a field of another kind.
        kind => Err(Wrong::field(path, format!("no value of kind {kind:?} can be read"))),
    }
}

/// Reads a whole number, which may be a string or have a fraction of zero.
fn number(field: &FieldDescriptor, path: &str, value: &Value, max: u64) -> Result<u64, Wrong> {
    let form = form::form(field);
    // A larger float may have been rounded.
    let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..1e15).contains(number);
    let number = match value {
        Value::String(text) if form.number => input::number::won(text),
        Value::String(text) => input::number::whole(text),
        _ => value.as_u64().or_else(|| value.as_f64().filter(is_whole).map(|number| number as u64)),
    };
    match number.filter(|number| *number <= max) {
        Some(0) if form.none && !field.is_list() => Ok(proto::NONE.into()),
        Some(number) => Ok(number),
        None if form.number => Err(expected(path, "a whole number of won such as 4500", value)),
        None => Err(expected(path, &format!("a whole number from 0 to {max}"), value)),
    }
}

/// Reads an object. Also accepts `[]`, which PHP writes for an empty object.
fn object(path: &str, value: Value) -> Result<Map<String, Value>, Wrong> {
    match value {
        Value::Object(object) => Ok(object),
        Value::Array(items) if items.is_empty() => Ok(Map::new()),
        value => Err(expected(path, "an object", &value)),
    }
}

/// Reads a list. Also accepts `{}`, which Lua writes for an empty list.
fn list(path: &str, value: Value) -> Result<Vec<Value>, Wrong> {
    match value {
        Value::Array(items) => Ok(items),
        Value::Object(object) if object.is_empty() => Ok(Vec::new()),
        value => Err(expected(path, "a list", &value)),
    }
}

/// Returns the `_local` field that is an alternative to a timestamp field, and its kind.
fn local_sibling(descriptor: &MessageDescriptor, field: &FieldDescriptor) -> Option<(FieldDescriptor, Kind)> {
    let sibling = descriptor.get_field_by_name(&format!("{}_local", field.name()))?;
    let kind = sibling.kind();
    Some((sibling, kind))
}

/// Parses `2027-02-14T00:00 Asia/Seoul`. The zone may be in brackets, and the time may follow a space or be omitted.
fn local_time(text: &str) -> Option<LocalTime> {
    let (date_time, time_zone) = input::time::local(text).filter(|(_, zone)| !zone.is_empty())?;
    Some(LocalTime { date_time, time_zone, ..LocalTime::default() })
}

fn transcoded(kind: Kind, message: &impl prost::Message) -> DynamicMessage {
    let descriptor = kind.as_message().cloned().expect("a field for a message");
    let mut read = DynamicMessage::new(descriptor);
    // This cannot fail, because both types come from the same descriptor.
    let _ = read.transcode_from(message);
    read
}

fn expected(path: &str, what: &str, got: &Value) -> Wrong {
    let mut got = got.to_string();
    if let Some((end, _)) = got.char_indices().nth(64) {
        got.truncate(end);
        got.push('…');
    }
    Wrong::field(path, format!("expected {what}, got {got}"))
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Sale;
    use proto::v1::{Priority, ScheduleRequest};
    use serde_json::json;

    use super::*;

    fn schedule(value: Value) -> Result<ScheduleRequest, String> {
        crate::message(value.as_object().cloned().expect("an object")).map_err(|wrong| wrong.to_string())
    }

    #[test]
    fn what_people_write_is_read() {
        let read = schedule(json!({
            "id": "a", "shard_key": "b", "priority": "high", "payload": "7JWI64WV", "labels": { "k": "v" }, "topic": null,
            "when": { "after": "5m" },
        }));
        let read = read.expect("read");
        assert_eq!((read.id.as_str(), read.shard_key.as_str(), read.priority()), ("a", "b", Priority::High));
        assert_eq!((&read.payload[..], read.labels["k"].as_str()), ("안녕".as_bytes(), "v"));
        let sale: Sale =
            crate::message(json!({ "opensAt": "2027-03-01 Asia/Seoul" }).as_object().cloned().expect("one"))
                .expect("read");
        assert_eq!(sale.opens_at_local.expect("local").date_time, "2027-03-01T00:00");
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (value, said) in [
            (json!({ "topik": "a" }), "topik: no such field"),
            (json!({ "when": { "after": "5" } }), "when.after: expected a duration"),
            (
                json!({ "when": { "after": "5m", "at": "2027-02-13T15:00:00Z" } }),
                "when: expected one of at, after, local, got several",
            ),
            (json!({ "labels": { "k": 5 } }), "labels.k: expected text, got 5"),
            (json!({ "priority": "urgent" }), "priority: expected one of PRIORITY_"),
        ] {
            let error = schedule(value).expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
