//! Converts JSON to the Protobuf encoding. An error gives the path of the field and the expected value.
//!
//! The output is canonical: fields and map entries are sorted, and default values are omitted. So a field that is given
//! twice has the same value if it has the same bytes.
//!
//! A local time has two forms. The **short form** is a text in a timestamp field, such as `"sendAt": "2027-02-14T00:00
//! Asia/Seoul"`. The **long form** is the object in `sendAtLocal`. Both are written to the `_local` field.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use prost::Message as _;
use proto::limits::Exceeded;
use proto::v1::LocalTime;

use crate::error::{Error, truncate_for_error};
use crate::layout::{self, Cardinality, FieldLayout, JsonKey, KeySpelling, MessageLayout, ValueKind};
use crate::payload::{self, PayloadForm};
use crate::raw::{Member, RawJson};
use crate::text::parse_timestamp;
use crate::wire::{self, WireValue};
use crate::{date_shorthand, field_options, scalar};

/// The expected value of a timestamp field that also accepts a local time.
const EXPECTED_TIMESTAMP_OR_LOCAL: &str = "a timestamp such as \"2027-02-13T15:00:00Z\", or a local time with its zone such as \"2027-02-14T00:00 Asia/Seoul\"";

/// The most items in all lists and maps of a request. The limits of nested lists multiply, and a decoded item takes up
/// to 30 times the size of its text. The largest valid request, a sale, has about 34,000.
const ITEMS_TOTAL_MAX: usize = 40_000;

/// Reads one request.
pub(crate) struct RequestReader {
    out: Vec<u8>,
    items_total: usize,
}

/// A field that has been read.
struct EncodedField<'l> {
    key: &'l JsonKey,
    /// For the short form of a local time this is the `_local` field, while `key` names the timestamp field.
    written_field_index: usize,
    bytes: Range<usize>,
}

impl RequestReader {
    pub fn new() -> RequestReader {
        RequestReader { out: Vec::with_capacity(256), items_total: 0 }
    }

    /// Encodes the members of an object. Fails on an unknown field, an invalid value, too many items, or a field with
    /// two values.
    pub fn encode_as_protobuf(
        &mut self,
        layout: &MessageLayout,
        members: &mut dyn Iterator<Item = Member<'_>>,
    ) -> Result<&[u8], Error> {
        self.out.clear();
        self.encode_message(layout, members).map(|()| self.out.as_slice())
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.out
    }

    /// Counts one more item of a list or a map, and checks the limits. `count` is its length including that item.
    pub fn count_item_against_limits(&mut self, field: &FieldLayout, count: usize) -> Result<(), Error> {
        self.items_total += 1;
        match field.items_max {
            // Only the text of `Exceeded` is used, so its field name is empty. The callers add the path.
            Some(max) if count > max => Err(Error::without_field_path(Exceeded::items("", max).expected)),
            _ => self.check_total_items(),
        }
    }

    pub fn check_total_items(&self) -> Result<(), Error> {
        if self.items_total <= ITEMS_TOTAL_MAX {
            return Ok(());
        }
        let expected = Exceeded::items("", ITEMS_TOTAL_MAX).expected;
        Err(Error::without_field_path(format!("{expected} in all lists and maps of the request")))
    }

    fn encode_message(
        &mut self,
        layout: &MessageLayout,
        members: &mut dyn Iterator<Item = Member<'_>>,
    ) -> Result<(), Error> {
        let start = self.out.len();
        let mut encoded_fields = Vec::<EncodedField<'_>>::new();
        let mut has_unused_bytes = false;
        for (name, value) in members {
            let key = layout.find_request_json_key(&name).ok_or_else(|| no_such_field(layout, &name))?;
            if value.is_null() {
                // Other parsers let a later null remove the earlier value, so the request is ambiguous.
                if encoded_fields.iter().any(|earlier| earlier.key.name == key.name) {
                    return Err(Error::conflicting_values(&name));
                }
                continue;
            }
            let value_start = self.out.len();
            let field = self.encode_field(layout, key, value).map_err(|error| error.with_path_prefix(&name))?;
            // A field outside any oneof is a group of its own.
            let oneof_group = layout.fields[field].oneof_group;
            let current = EncodedField { key, written_field_index: field, bytes: value_start..self.out.len() };
            match encoded_fields.iter_mut().find(|other| {
                other.key.field_index == key.field_index
                    || layout.fields[other.written_field_index].oneof_group == oneof_group
            }) {
                None => encoded_fields.push(current),
                Some(earlier)
                    if earlier.written_field_index == field
                        && self.repeats_earlier_value(&earlier.bytes, value_start) =>
                {
                    self.out.truncate(value_start)
                }
                // A caller that edits a response may send both forms of a local time. Keep the long one, which also has
                // the policy for daylight saving time.
                Some(earlier) if self.is_short_form_of(&current, earlier) => self.out.truncate(value_start),
                Some(earlier) if self.is_short_form_of(earlier, &current) => {
                    (*earlier, has_unused_bytes) = (current, true)
                }
                Some(earlier) => return Err(conflict_error(layout, earlier, key, field)),
            }
        }
        let is_given = |index: usize| encoded_fields.iter().any(|encoded| encoded.key.field_index == index);
        if let Some((field, _)) =
            layout.fields.iter().zip(0..).find(|(field, index)| field.options.is_required && !is_given(*index))
        {
            let expected =
                if matches!(field.kind, ValueKind::Bool) { "expected true or false" } else { "expected a value" };
            return Err(Error::for_field(field_options::http_field_name(&field.descriptor), expected));
        }
        if has_unused_bytes || !encoded_fields.is_sorted_by_key(|encoded| encoded.written_field_index) {
            encoded_fields.sort_unstable_by_key(|encoded| encoded.written_field_index);
            wire::replace_tail_with_ranges(
                &mut self.out,
                start,
                encoded_fields.into_iter().map(|encoded| encoded.bytes),
            );
        }
        Ok(())
    }

    /// Returns whether the output from `value_start` on equals an earlier part.
    fn repeats_earlier_value(&self, earlier: &Range<usize>, value_start: usize) -> bool {
        self.out[earlier.clone()] == self.out[value_start..]
    }

    /// Returns whether a timestamp field was given as a local time, and its `_local` field has the same time and zone.
    fn is_short_form_of(&self, short: &EncodedField<'_>, long: &EncodedField<'_>) -> bool {
        let time_and_zone = |encoded: &EncodedField<'_>| {
            let (_, raw) = wire::take_field(&mut &self.out[encoded.bytes.clone()])?;
            let local = LocalTime::decode(raw.bytes()?).ok()?;
            let (date_time, _) = input::time::split_time_and_zone(&local.date_time)?;
            Some((input::time::parse_date_time(&date_time)?, local.time_zone.to_ascii_lowercase()))
        };
        let is_pair = short.key.field_index != short.written_field_index
            && [long.key.field_index, long.written_field_index] == [short.written_field_index; 2];
        is_pair && time_and_zone(short).is_some_and(|short| Some(short) == time_and_zone(long))
    }

    /// Writes the value of a key, and returns the index of the field that has it.
    fn encode_field(&mut self, layout: &MessageLayout, key: &JsonKey, value: RawJson<'_>) -> Result<usize, Error> {
        let field = &layout.fields[key.field_index];
        let value_start = self.out.len();
        if let Some(local_field) = field.local_time_field
            && let Some(text) = value.decode_string()?
            && parse_timestamp(&text).is_none()
        {
            let local = parse_local_time(&text).ok_or_else(|| value.mismatch_error(EXPECTED_TIMESTAMP_OR_LOCAL))?;
            wire::put_bytes(&mut self.out, layout.fields[local_field].number, &local.encode_to_vec());
            return Ok(local_field);
        }
        // The spellings of a key are, for example, `payload`, `payloadText` and `payloadJson`.
        match (field.cardinality, key.spelling) {
            (Cardinality::List, _) => self.encode_list(field, value)?,
            (Cardinality::Map, _) => self.encode_map(field, value)?,
            (Cardinality::NotRepeated, KeySpelling::Plain) => self.encode_value(field, field.number, value)?,
            (Cardinality::NotRepeated, KeySpelling::Text) => {
                let text = value.decode_string()?.ok_or_else(|| value.mismatch_error("text"))?;
                wire::put_bytes(&mut self.out, field.number, text.as_bytes());
            }
            (Cardinality::NotRepeated, KeySpelling::Json) => {
                // The field's bytes are the JSON value itself. With `Exact`, its numbers keep their text.
                let start = wire::begin_delimited(&mut self.out, field.number);
                payload::write_canonical(value.0, PayloadForm::Exact, &mut self.out)?;
                wire::end_delimited(&mut self.out, start);
            }
        }
        let is_default = matches!(
            wire::take_field(&mut &self.out[value_start..]),
            Some((_, WireValue::Varint(0) | WireValue::Bytes([])))
        );
        if is_default && field.cardinality == Cardinality::NotRepeated && !field.has_explicit_presence {
            self.out.truncate(value_start);
        }
        Ok(key.field_index)
    }

    fn encode_list(&mut self, field: &FieldLayout, value: RawJson<'_>) -> Result<(), Error> {
        let start = self.out.len();
        for (index, item) in value.items()?.enumerate() {
            self.count_item_against_limits(field, index + 1)?;
            self.encode_value(field, field.number, item)
                .map_err(|error| error.with_path_prefix(&format!("[{index}]")))?;
        }
        if field.options.zero_means_none && self.out.len() == start {
            // Protobuf cannot distinguish an empty list from an absent one, so a sentinel marks an explicit `[]`.
            wire::put_varint(&mut self.out, field.number, proto::NONE.into());
        }
        Ok(())
    }

    fn encode_map(&mut self, field: &FieldLayout, value: RawJson<'_>) -> Result<(), Error> {
        let start = self.out.len();
        let mut entries: BTreeMap<Cow<'_, str>, Range<usize>> = BTreeMap::new();
        for (key, value) in value.map_entries()? {
            let key = key.decode_string()?.unwrap_or_default();
            let value_start = self.out.len();
            if !value.is_null() {
                let entry = wire::begin_delimited(&mut self.out, field.number);
                // In a Protobuf map entry, the key is field 1 and the value is field 2.
                wire::put_bytes(&mut self.out, 1, key.as_bytes());
                self.encode_value(field, 2, value).map_err(|error| error.with_path_prefix(&key))?;
                wire::end_delimited(&mut self.out, entry);
            }
            match entries.get(&key) {
                Some(earlier) if self.repeats_earlier_value(earlier, value_start) => self.out.truncate(value_start),
                Some(_) => return Err(Error::conflicting_values(&key)),
                None if value.is_null() => {}
                None => {
                    entries.insert(key, value_start..self.out.len());
                    self.count_item_against_limits(field, entries.len())?;
                }
            }
        }
        wire::replace_tail_with_ranges(&mut self.out, start, entries.into_values());
        Ok(())
    }

    /// Writes one value of a field under the field number `number`: the field's own, or 2 inside a map entry.
    fn encode_value(&mut self, field: &FieldLayout, number: u32, value: RawJson<'_>) -> Result<(), Error> {
        let ValueKind::Message(index) = field.kind else { return scalar::write(field, number, value, &mut self.out) };
        let layout = layout::by_index(index);
        let start = wire::begin_delimited(&mut self.out, number);
        if field.options.accepts_date_shorthand {
            // The shorthand `{"date": "2027-02-14", "time": "09:30"}` becomes the member `local`.
            let local = date_shorthand::expand_to_local_time(value)?;
            let local = local.as_deref().map(|local| (Cow::Borrowed("local"), RawJson(local)));
            self.encode_message(layout, &mut value.members_except(date_shorthand::KEYS)?.chain(local))?;
        } else {
            self.encode_message(layout, &mut value.members()?)?;
        }
        wire::end_delimited(&mut self.out, start);
        Ok(())
    }
}

/// Parses `2027-02-14T00:00 Asia/Seoul`. The zone may be in brackets, and the time may follow a space or be omitted.
fn parse_local_time(text: &str) -> Option<LocalTime> {
    let (date_time, time_zone) = input::time::split_time_and_zone(text).filter(|(_, zone)| !zone.is_empty())?;
    Some(LocalTime { date_time, time_zone, ..LocalTime::default() })
}

fn join_names<'l>(fields: impl Iterator<Item = &'l FieldLayout>) -> String {
    fields.map(|field| field_options::http_field_name(&field.descriptor)).collect::<Vec<_>>().join(", ")
}

fn no_such_field(layout: &MessageLayout, name: &str) -> Error {
    Error::for_field(
        truncate_for_error(name),
        format!("no such field: expected one of {}", join_names(layout.fields.iter())),
    )
}

/// Returns the error for a key whose value, which is for the field `index`, contradicts an earlier one.
fn conflict_error(layout: &MessageLayout, earlier: &EncodedField<'_>, key: &JsonKey, index: usize) -> Error {
    let field = &layout.fields[index];
    if earlier.written_field_index != index && earlier.key.field_index != key.field_index {
        let choices = join_names(layout.fields.iter().filter(|other| other.oneof_group == field.oneof_group));
        return Error::without_field_path(format!("expected one of {choices}, got several"));
    }
    if earlier.key.field_index != key.field_index {
        let [short, long] =
            if key.field_index == index { [earlier.key, key] } else { [key, earlier.key] }.map(|key| &key.name);
        return Error::for_field(
            short,
            format!("expected the same time as in {long}: change both, or leave out {long}"),
        );
    }
    if earlier.key.spelling != key.spelling {
        let name = field.descriptor.json_name();
        return Error::for_field(name, format!("expected one of {name}, {name}Text, {name}Json, got several"));
    }
    Error::conflicting_values(&key.name)
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Sale;
    use proto::v1::{BatchScheduleRequest, Priority, ScheduleRequest};

    use crate::parse;

    #[test]
    fn lenient_input_is_accepted() {
        let text =
            "\u{a0}{\"id\": \"\\u00e9\", \"shard_key\": \"b\", \"priority\": \"high\", \"payload\": \"7JWI64WV\",
            \"labels\": {\"k\": \"v\", \"none\": null}, \"topic\": null, \"when\": {\"after\": \"5m\"}, \"late\": [ ]}";
        let read: ScheduleRequest = parse(text).expect("read");
        assert_eq!((read.id.as_str(), read.shard_key.as_str(), read.priority()), ("é", "b", Priority::High));
        assert_eq!((&read.payload[..], read.labels["k"].as_str(), read.labels.len()), ("안녕".as_bytes(), "v", 1));
        let sale: Sale = parse(r#"{"opensAt": "2027-03-01 Asia/Seoul", "items": {}}"#).expect("read");
        assert_eq!(sale.opens_at_local.expect("local").date_time, "2027-03-01T00:00");
    }

    #[test]
    fn errors_name_the_field() {
        for (text, expected) in [
            (r#"{"topik": "a"}"#, "topik: no such field"),
            (r#"{"when": {"after": "5"}}"#, "when.after: expected a duration"),
            (r#"{"when": {"after": 5m}}"#, "when: expected JSON: expected `,` or `}` at line 1 column 21"),
            (r#"{"id": "a"} x"#, "expected JSON: trailing characters"),
            (
                r#"{"when": {"after": "5m", "at": "2027-02-13T15:00:00Z"}}"#,
                "when: expected one of at, after, local, got",
            ),
            (r#"{"labels": {"k": [ 5 ]}}"#, "labels.k: expected text, got [5]"),
            (r#"{"labels": {"\ud83c": "a"}}"#, "labels: expected whole characters"),
            (r#"{"payloadJson": ["\ud83c"]}"#, "payloadJson: expected whole characters"),
            (r#"{"priority": "urgent"}"#, "priority: expected one of PRIORITY_"),
        ] {
            let error = parse::<ScheduleRequest>(text).expect_err(expected).to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn a_field_with_two_values_is_rejected() {
        for (item, path) in [
            (r#""id": "a", "id": "b""#, "id"),
            (r#""id": "a", "\u0069d": """#, "id"),
            (r#""id": "a", "id": null"#, "id"),
            (r#""shardKey": "a", "shard_key": "b""#, "shard_key"),
            (r#""payloadJson": 1.1, "payloadJson": 1.10"#, "payloadJson"),
            (r#""payloadText": "a", "payloadJson": "a""#, "payload"),
            (r#""payload": "YQ==", "payloadText": "b""#, "payload"),
            (r#""labels": {"k": "1", "j": "1", "k": "2"}"#, "labels.k"),
            (r#""labels": {"k": "1", "k": null}"#, "labels.k"),
            (r#""labels": {"k": "1"}, "labels": {"j": "1"}"#, "labels"),
            (r#""when": {"after": "1s"}, "when": {}"#, "when"),
            (r#""when": {"after": "1s", "after": "2s"}"#, "when.after"),
        ] {
            let error = parse::<BatchScheduleRequest>(&format!(r#"{{"items": [{{}}, {{{item}}}]}}"#)).expect_err(item);
            assert_eq!(error.field, format!("items[1].{path}"), "{item}");
        }
        for (text, path) in [
            (r#"{"opensAt": "2027-03-01 UTC", "opensAt": "2027-03-02T00:00:00Z"}"#, "opensAt"),
            (r#"{"opensAt": "2027-03-01 UTC", "opensAtLocal": {"dateTime": "2027-03-02"}}"#, "opensAt"),
            (
                r#"{"opensAtLocal": {"dateTime": "2027-03-01", "timeZone": "Japan"}, "opensAt": "2027-03-01 UTC"}"#,
                "opensAt",
            ),
            (r#"{"items": [{"id": "a"}], "items": []}"#, "items"),
        ] {
            assert_eq!(parse::<Sale>(text).expect_err(text).field, path);
        }
    }

    #[test]
    fn a_local_time_may_stand_beside_the_long_form_of_a_response() {
        let short = r#""closesAt": "2030-03-08T12:00 asia/seoul""#;
        let long = r#""closesAtLocal": {"dateTime": "2030-03-08T12:00:00", "timeZone": "Asia/Seoul",
            "policy": "later", "tzdbVersion": "2026a"}"#;
        let expected: Sale = parse(&format!("{{{long}}}")).expect("read");
        for text in [format!("{{{short}, {long}}}"), format!("{{{long}, {short}}}")] {
            assert_eq!(parse(&text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn the_same_value_may_be_given_twice() {
        for (first, second) in [
            (r#""shardKey": "a""#, r#""shard_key": "\u0061""#),
            (r#""id": null"#, r#""id": "a""#),
            (r#""payloadText": "{\"a\":1.0,\"b\":2}""#, r#""payload": null, "payloadJson": {"b": 2, "a": 1.0}"#),
            (r#""priority": "high""#, r#""priority": "PRIORITY_HIGH""#),
            (r#""labels": {"a": "1", "b": "2"}"#, r#""labels": {"b": "2", "a": "1", "b": "2"}"#),
            (
                r#""retry": {"maxAttempts": 3, "maxBackoff": "1m"}"#,
                r#""retry": {"max_backoff": "60s", "multiplierPercent": 0, "maxAttempts": "3"}"#,
            ),
        ] {
            let once: ScheduleRequest = parse(&format!("{{{second}}}")).expect(second);
            assert_ne!(once, ScheduleRequest::default());
            assert_eq!(parse(&format!("{{{first}, {second}}}")), Ok(once), "{second}");
        }
    }
}
