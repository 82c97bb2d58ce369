//! Converts JSON to the Protobuf encoding. An error gives the path of the field and the expected value.
//!
//! The output is canonical: fields and map entries are sorted, and default values are omitted. So a field that is given
//! twice has the same value if it has the same bytes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use prost::Message as _;
use proto::limits::Exceeded;
use proto::v1::LocalTime;

use crate::error::{Error, shortened};
use crate::layout::{self, Field, Key, Kind, Layout, Shape, Spelling};
use crate::payload::{self, Payloads};
use crate::raw::{Json, Member};
use crate::text::moment;
use crate::wire::{self, Raw};
use crate::{day, form, scalar};

/// The expected value of a timestamp field that also accepts a local time.
const MOMENT_OR_LOCAL: &str = "a timestamp such as \"2027-02-13T15:00:00Z\", or a local time with its zone such as \"2027-02-14T00:00 Asia/Seoul\"";

/// The most items in all lists and maps of a request. The limits of nested lists multiply, and a decoded item takes up
/// to 30 times the size of its text. The largest valid request, a sale, has about 34,000.
const ITEMS_TOTAL_MAX: usize = 40_000;

/// Reads one request.
pub(crate) struct Reader {
    out: Vec<u8>,
    items_total: usize,
}

/// A field that has been read.
struct Given<'l> {
    key: &'l Key,
    /// The index of the field that was written. It differs from that of the key for a local time.
    field: usize,
    bytes: Range<usize>,
}

impl Reader {
    pub fn new() -> Reader {
        Reader { out: Vec::with_capacity(256), items_total: 0 }
    }

    /// Encodes the members of an object. Fails on an unknown field, an invalid value, too many items, or a field with
    /// two values.
    pub fn read(&mut self, layout: &Layout, members: &mut dyn Iterator<Item = Member<'_>>) -> Result<&[u8], Error> {
        self.out.clear();
        self.message(layout, members).map(|()| self.out.as_slice())
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.out
    }

    /// Counts a further item of a list or a map, which then has `count`.
    pub fn count_item(&mut self, field: &Field, count: usize) -> Result<(), Error> {
        self.items_total += 1;
        match field.items_max {
            Some(max) if count > max => Err(Error::whole(Exceeded::items("", max).expected)),
            _ => self.check_total(),
        }
    }

    pub fn check_total(&self) -> Result<(), Error> {
        if self.items_total <= ITEMS_TOTAL_MAX {
            return Ok(());
        }
        let expected = Exceeded::items("", ITEMS_TOTAL_MAX).expected;
        Err(Error::whole(format!("{expected} in all lists and maps of the request")))
    }

    fn message(&mut self, layout: &Layout, members: &mut dyn Iterator<Item = Member<'_>>) -> Result<(), Error> {
        let start = self.out.len();
        let (mut given, mut has_gap) = (Vec::<Given<'_>>::new(), false);
        for (name, value) in members {
            let key = layout.key(&name).ok_or_else(|| no_such_field(layout, &name))?;
            if value.is_null() {
                // Other parsers take this for the removal of the first value.
                if given.iter().any(|first| first.key.name == key.name) {
                    return Err(Error::twice(&name));
                }
                continue;
            }
            let from = self.out.len();
            let field = self.field(layout, key, value).map_err(|error| error.within(&name))?;
            let group = layout.fields[field].group;
            let this = Given { key, field, bytes: from..self.out.len() };
            match given.iter_mut().find(|it| it.key.field == key.field || layout.fields[it.field].group == group) {
                None => given.push(this),
                Some(first) if first.field == field && self.repeats(&first.bytes, from) => self.out.truncate(from),
                // A response has the long form, which also has the policy.
                Some(first) if self.is_short_form(&this, first) => self.out.truncate(from),
                Some(first) if self.is_short_form(first, &this) => (*first, has_gap) = (this, true),
                Some(first) => return Err(conflict(layout, first, key, field)),
            }
        }
        let is_given = |index: usize| given.iter().any(|given| given.key.field == index);
        if let Some((field, _)) = layout.fields.iter().zip(0..).find(|(it, at)| it.form.required && !is_given(*at)) {
            let expected = if matches!(field.kind, Kind::Bool) { "expected true or false" } else { "expected a value" };
            return Err(Error::field(form::name(&field.descriptor), expected));
        }
        if has_gap || !given.is_sorted_by_key(|given| given.field) {
            given.sort_unstable_by_key(|given| given.field);
            wire::rearrange(&mut self.out, start, given.into_iter().map(|given| given.bytes));
        }
        Ok(())
    }

    /// Returns whether the output from `from` on equals an earlier part.
    fn repeats(&self, earlier: &Range<usize>, from: usize) -> bool {
        self.out[earlier.clone()] == self.out[from..]
    }

    /// Returns whether a timestamp field was given as a local time, and its `_local` field has the same time and zone.
    fn is_short_form(&self, short: &Given<'_>, long: &Given<'_>) -> bool {
        let meaning = |given: &Given<'_>| {
            let (_, raw) = wire::take_field(&mut &self.out[given.bytes.clone()])?;
            let local = LocalTime::decode(raw.bytes()?).ok()?;
            let (date_time, _) = input::time::local(&local.date_time)?;
            Some((input::time::date_time(&date_time)?, local.time_zone.to_ascii_lowercase()))
        };
        let is_pair = short.key.field != short.field && [long.key.field, long.field] == [short.field; 2];
        is_pair && meaning(short).is_some_and(|short| Some(short) == meaning(long))
    }

    /// Writes the value of a key, and returns the index of the field that has it.
    fn field(&mut self, layout: &Layout, key: &Key, value: Json<'_>) -> Result<usize, Error> {
        let (field, from) = (&layout.fields[key.field], self.out.len());
        if let Some(sibling) = field.local
            && let Some(text) = value.text()?
            && moment(&text).is_none()
        {
            let local = local_time(&text).ok_or_else(|| value.expected(MOMENT_OR_LOCAL))?;
            wire::put_bytes(&mut self.out, layout.fields[sibling].number, &local.encode_to_vec());
            return Ok(sibling);
        }
        match (field.shape, key.spelling) {
            (Shape::List, _) => self.list(field, value)?,
            (Shape::Map, _) => self.map(field, value)?,
            (Shape::Single, Spelling::Plain) => self.single(field, field.number, value)?,
            (Shape::Single, Spelling::Text) => {
                let text = value.text()?.ok_or_else(|| value.expected("text"))?;
                wire::put_bytes(&mut self.out, field.number, text.as_bytes());
            }
            (Shape::Single, Spelling::Json) => {
                let start = wire::begin(&mut self.out, field.number);
                payload::write(value.0, Payloads::Exact, &mut self.out)?;
                wire::end(&mut self.out, start);
            }
        }
        let is_default = matches!(wire::take_field(&mut &self.out[from..]), Some((_, Raw::Varint(0) | Raw::Bytes([]))));
        if is_default && field.shape == Shape::Single && !field.is_optional {
            self.out.truncate(from);
        }
        Ok(key.field)
    }

    fn list(&mut self, field: &Field, value: Json<'_>) -> Result<(), Error> {
        let start = self.out.len();
        for (index, item) in value.items()?.enumerate() {
            self.count_item(field, index + 1)?;
            self.single(field, field.number, item).map_err(|error| error.within(&format!("[{index}]")))?;
        }
        if field.form.none && self.out.len() == start {
            wire::put_number(&mut self.out, field.number, proto::NONE.into());
        }
        Ok(())
    }

    fn map(&mut self, field: &Field, value: Json<'_>) -> Result<(), Error> {
        let start = self.out.len();
        let mut entries: BTreeMap<Cow<'_, str>, Range<usize>> = BTreeMap::new();
        for (key, value) in value.entries()? {
            let (key, from) = (key.text()?.unwrap_or_default(), self.out.len());
            if !value.is_null() {
                let entry = wire::begin(&mut self.out, field.number);
                wire::put_bytes(&mut self.out, 1, key.as_bytes());
                self.single(field, 2, value).map_err(|error| error.within(&key))?;
                wire::end(&mut self.out, entry);
            }
            match entries.get(&key) {
                Some(first) if self.repeats(first, from) => self.out.truncate(from),
                Some(_) => return Err(Error::twice(&key)),
                None if value.is_null() => {}
                None => {
                    entries.insert(key, from..self.out.len());
                    self.count_item(field, entries.len())?;
                }
            }
        }
        wire::rearrange(&mut self.out, start, entries.into_values());
        Ok(())
    }

    /// Writes one value of a field. `number` differs from that of the field in a map entry.
    fn single(&mut self, field: &Field, number: u32, value: Json<'_>) -> Result<(), Error> {
        let Kind::Message(index) = field.kind else { return scalar::write(field, number, value, &mut self.out) };
        let (layout, start) = (layout::at(index), wire::begin(&mut self.out, number));
        if field.form.day {
            let local = day::local_time(value)?;
            let local = local.as_deref().map(|local| (Cow::Borrowed("local"), Json(local)));
            self.message(layout, &mut value.without(day::KEYS)?.chain(local))?;
        } else {
            self.message(layout, &mut value.members()?)?;
        }
        wire::end(&mut self.out, start);
        Ok(())
    }
}

/// Parses `2027-02-14T00:00 Asia/Seoul`. The zone may be in brackets, and the time may follow a space or be omitted.
fn local_time(text: &str) -> Option<LocalTime> {
    let (date_time, time_zone) = input::time::local(text).filter(|(_, zone)| !zone.is_empty())?;
    Some(LocalTime { date_time, time_zone, ..LocalTime::default() })
}

fn names<'l>(fields: impl Iterator<Item = &'l Field>) -> String {
    fields.map(|field| form::name(&field.descriptor)).collect::<Vec<_>>().join(", ")
}

fn no_such_field(layout: &Layout, name: &str) -> Error {
    Error::field(shortened(name), format!("no such field: expected one of {}", names(layout.fields.iter())))
}

/// Returns the error for a key whose value, which is for the field `index`, contradicts an earlier one.
fn conflict(layout: &Layout, first: &Given<'_>, key: &Key, index: usize) -> Error {
    let field = &layout.fields[index];
    if first.field != index && first.key.field != key.field {
        let choices = names(layout.fields.iter().filter(|other| other.group == field.group));
        return Error::whole(format!("expected one of {choices}, got several"));
    }
    if first.key.field != key.field {
        let [short, long] = if key.field == index { [first.key, key] } else { [key, first.key] }.map(|key| &key.name);
        return Error::field(short, format!("expected the same time as in {long}: change both, or leave out {long}"));
    }
    if first.key.spelling != key.spelling {
        let name = field.descriptor.json_name();
        return Error::field(name, format!("expected one of {name}, {name}Text, {name}Json, got several"));
    }
    Error::twice(&key.name)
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
