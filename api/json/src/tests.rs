//! Compares the reader and the writer with ProtoJSON on seeded random instances of every message of the protocol, and
//! checks the cost of large requests.

use fuzz::allocations::{self, Counted};
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value as Field};
use proto::v1::{BatchScheduleRequest, ScheduleRequest};
use serde_json::{Value, json};

use crate::{DESCRIPTOR_POOL, Document, EncodedMessage, Error, layout, writer};

#[global_allocator]
static COUNTED: Counted = Counted;

/// The messages of frequent calls. The writer must not give up on their usual values.
const FREQUENT: &[&str] = &[
    "PollRequest",
    "PollResponse",
    "ExtendLeasesRequest",
    "ExtendLeasesResponse",
    "CompleteRequest",
    "CompleteResponse",
    "ScheduleRequest",
    "ScheduleResponse",
    "CancelRequest",
    "CancelResponse",
    "BatchScheduleRequest",
    "BatchCancelRequest",
];

/// A SplitMix64 generator, and the fractions of a second that it chooses from.
struct Random(u64, &'static [i32]);

impl Random {
    fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, limit: usize) -> usize {
        (self.bits() % limit as u64) as usize
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// Returns a number of any magnitude.
    fn number(&mut self) -> u64 {
        let any = self.bits() >> self.below(64);
        self.pick(&[0, u64::MAX, any, any, any])
    }

    fn text(&mut self) -> String {
        let long = "x".repeat(130);
        let parts = ["a", "Z", "7", "안녕", "🎁", "\"", "\\", "\n", "\u{1}", "{", "[", " ", long.as_str()];
        (0..self.below(4)).map(|_| self.pick(&parts)).collect()
    }

    fn message(&mut self, descriptor: &MessageDescriptor, depth: usize) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        if descriptor.package_name() == "google.protobuf" {
            let seconds_max = if descriptor.name() == "Duration" { 400_000_000 } else { 250_000_000_000 };
            message.set_field_by_name("seconds", Field::I64((self.number() % seconds_max) as i64));
            message.set_field_by_name("nanos", Field::I32(self.pick(self.1)));
            return message;
        }
        for field in descriptor.fields() {
            let kind = field.kind();
            let is_skipped = kind.as_message().is_some_and(|inner| depth > 3 || inner.name() == "Any");
            if crate::json_options(&field).zero_means_none {
                // JSON has another meaning for the default value.
                let one = Field::U32(1);
                message.set_field(&field, if field.is_list() { Field::List(vec![one]) } else { one });
            } else if !is_skipped && self.below(3) > 0 {
                message.set_field(&field, self.field(&field, depth));
            }
        }
        message
    }

    fn field(&mut self, field: &FieldDescriptor, depth: usize) -> Field {
        let count = self.below(3);
        match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let entries = (0..count).map(|_| {
                    let has_text_keys = entry.map_entry_key_field().kind() == Kind::String;
                    let key = if has_text_keys { MapKey::String(self.text()) } else { MapKey::U64(self.number()) };
                    (key, self.value(&entry.map_entry_value_field().kind(), depth))
                });
                Field::Map(entries.collect())
            }
            kind if field.is_list() => Field::List((0..count).map(|_| self.value(&kind, depth)).collect()),
            kind => self.value(&kind, depth),
        }
    }

    fn value(&mut self, kind: &Kind, depth: usize) -> Field {
        match kind {
            Kind::Bool => Field::Bool(self.below(2) == 0),
            Kind::Int32 => Field::I32(self.number() as i32),
            Kind::Uint32 => Field::U32(self.number() as u32),
            Kind::Uint64 => Field::U64(self.number()),
            Kind::Int64 => Field::I64(self.number() as i64),
            Kind::String => Field::String(self.text()),
            Kind::Bytes if self.below(2) == 0 => Field::Bytes(self.text().into()),
            Kind::Bytes => Field::Bytes(self.bits().to_le_bytes().to_vec().into()),
            Kind::Enum(names) => {
                Field::EnumNumber(self.pick(&names.values().map(|value| value.number()).collect::<Vec<_>>()))
            }
            Kind::Message(inner) => Field::Message(self.message(inner, depth + 1)),
            other => Field::default_value(other),
        }
    }

    /// Changes one place in a JSON value to a lenient or an invalid form.
    fn mutate(&mut self, value: &mut Value) {
        match value {
            Value::Object(object) if !object.is_empty() && self.below(8) > 0 => {
                let name = self.pick(&object.keys().cloned().collect::<Vec<_>>());
                let mut inner = object.remove(&name).expect("listed");
                match self.below(8) {
                    0 => {}
                    1 => {
                        let names = ["payloadText", "payloadJson", "id", "shard_key", "at", "after", "fail", "unknown"];
                        object.insert(self.pick(&names).to_owned(), inner);
                    }
                    _ => {
                        self.mutate(&mut inner);
                        object.insert(name, inner);
                    }
                }
            }
            Value::Array(items) if !items.is_empty() && self.below(4) > 0 => {
                let index = self.below(items.len());
                self.mutate(&mut items[index]);
            }
            _ => {
                let odd = json!([
                    null, true, 0, 1, -1, 1.0, 1.5, 4_294_967_296u64, "", "0", "007", "+7", " 7", "4,500", "true",
                    "18446744073709551616", "high", "5m", "2027-02-14T00:00:00+09:00", "2027-02-14T00:00 Asia/Seoul",
                    "YQ", "YQ==", "YR==", "-_-_", [], [null], ["a"], [0], {}, { "b": 1, "a": [] }, { "a": null },
                    { "date": "2027-02-14" },
                ]);
                *value = self.pick(odd.as_array().expect("a list"));
            }
        }
    }
}

/// Calls `check` with random instances of every message, and with whether the message is one of [`FREQUENT`].
fn for_random_messages(
    nanos: &'static [i32],
    mut check: impl FnMut(&mut Random, &MessageDescriptor, DynamicMessage, bool),
) {
    let mut random = Random(1, nanos);
    for descriptor in
        DESCRIPTOR_POOL.all_messages().filter(|it| it.package_name().starts_with("bosingak.") && !it.is_map_entry())
    {
        let is_frequent = descriptor.package_name() == "bosingak.v1" && FREQUENT.contains(&descriptor.name());
        for _ in 0..if is_frequent { 150 } else { 8 } {
            let message = random.message(&descriptor, 0);
            check(&mut random, &descriptor, message, is_frequent);
        }
    }
}

fn general_json(message: &DynamicMessage) -> Result<String, Error> {
    crate::dynamic_to_http_json(message).map(|json| json.to_string())
}

fn json(encoded: &EncodedMessage) -> Result<String, Error> {
    let mut out = Vec::new();
    encoded.write_json(&mut out).map(|()| String::from_utf8(out).expect("UTF-8"))
}

fn encoded(name: &str, text: &str) -> Result<EncodedMessage, Error> {
    EncodedMessage::from_json_members(name, Document::parse(text)?.json().members()?)
}

/// Decodes a message twice, because encoding drops the fields that are set to their defaults.
fn decoded(descriptor: &MessageDescriptor, bytes: Vec<u8>) -> DynamicMessage {
    let decode = |bytes: Vec<u8>| DynamicMessage::decode(descriptor.clone(), bytes.as_slice()).expect("valid");
    decode(decode(bytes).encode_to_vec())
}

fn read(descriptor: &MessageDescriptor, text: &str) -> Result<DynamicMessage, Error> {
    encoded(descriptor.full_name(), text).map(|read| decoded(descriptor, read.into_bytes()))
}

/// Returns whether a message is the request of a call that has a JSON form.
fn is_json_request(descriptor: &MessageDescriptor) -> bool {
    let is_declared = proto::calls::CALLS.iter().any(|it| it.request == descriptor.full_name() && !it.verb.is_empty());
    is_declared || (FREQUENT.contains(&descriptor.name()) && descriptor.name().ends_with("Request"))
}

#[test]
fn the_writer_agrees_with_protojson() {
    for_random_messages(&[0, 250_000_000, 7_000, 1], |_, descriptor, message, is_frequent| {
        let (name, bytes) = (descriptor.full_name(), message.encode_to_vec());
        let is_fast = writer::try_write_message(layout::by_name(name).expect(name), &bytes, &mut Vec::new()).is_some();
        assert!(is_fast || !is_frequent, "{name}: {message:?}");
        assert_eq!(json(&EncodedMessage::new(name, bytes).expect(name)), general_json(&message), "{name}");
    });
}

#[test]
fn the_reader_agrees_with_protojson() {
    let (mut compared, mut rejected) = (0, 0);
    // The reader rounds to milliseconds.
    for_random_messages(&[0, 250_000_000, 7_000_000], |random, descriptor, message, _| {
        if !is_json_request(descriptor) {
            return;
        }
        let (usual, expected) =
            (crate::dynamic_to_proto_json(&message).expect("written"), decoded(descriptor, message.encode_to_vec()));
        let text = format!("{usual:#}");
        assert_eq!(read(descriptor, &text).as_ref(), Ok(&expected), "{text}");
        if text != "{}" {
            let twice = format!("{},{}", &text[..text.len() - 1], &usual.to_string()[1..]);
            assert_eq!(read(descriptor, &twice), Ok(expected), "{twice}");
        }
        for _ in 0..2 {
            let mut changed = usual.clone();
            random.mutate(&mut changed);
            let text = changed.to_string();
            let has_none = text.contains(r#""jitterPercent":"#) || text.contains(r#""remindDays":"#);
            match (read(descriptor, &text), DynamicMessage::deserialize(descriptor.clone(), &changed)) {
                (Ok(ours), Ok(standard)) if !has_none => {
                    assert_eq!(ours, decoded(descriptor, standard.encode_to_vec()), "{text}");
                    compared += 1;
                }
                (ours, _) => rejected += usize::from(ours.is_err()),
            }
        }
    });
    assert!(compared > 300 && rejected > 300, "{compared} compared, {rejected} rejected");
}

#[test]
fn every_list_and_map_is_counted() {
    let mut counted = 0;
    for descriptor in DESCRIPTOR_POOL.all_messages() {
        for field in descriptor.fields() {
            let Some(max) = proto::limits::max_items(descriptor.full_name(), field.number()) else { continue };
            let item = match field.kind() {
                Kind::Message(_) => "{}",
                Kind::String => r#""""#,
                _ => "0",
            };
            let text = |count: usize| match field.is_map() {
                true => {
                    let entries: serde_json::Map<_, _> = (0..count).map(|key| (key.to_string(), "0".into())).collect();
                    json!({ field.name(): entries }).to_string()
                }
                false => format!(r#"{{"{}": [{}]}}"#, field.name(), vec![item; count].join(",")),
            };
            // Larger limits would only slow the test down.
            if max > 20_000 {
                continue;
            }
            let error = |count| encoded(descriptor.full_name(), &text(count)).err().map(|error| error.to_string());
            let exceeded = Some(proto::limits::Exceeded::items(field.name(), max).to_string());
            assert_eq!(error(max + 1), exceeded, "{}", field.full_name());
            assert_ne!(error(max), exceeded, "{}", field.full_name());
            counted += 1;
        }
    }
    assert!(counted >= 20, "{counted}");
}

#[test]
fn a_large_body_costs_a_few_times_its_size() {
    const BYTES: usize = 1 << 20;
    let fill = |part: &str| part.repeat(BYTES / part.len());
    let keys: String = (0..BYTES / 11).map(|key| format!(r#""{key:05}":"","#)).collect();
    let nested = "[".repeat(BYTES / 2) + &"]".repeat(BYTES / 2);
    let item = |fields: String| format!(r#"{{"items": [{{{fields}}}]}}"#);
    // The tables are built on first use.
    crate::parse::<ScheduleRequest>("").expect("empty");
    for (text, wrong_field) in [
        (format!(r#"{{"items": [{}{{}}]}}"#, fill("{},")), Some("items")),
        (format!(r#"{{"unknown": [{}0]}}"#, fill("0,")), Some("unknown")),
        (item(format!(r#""labels": {{{keys}"k": ""}}"#)), Some("labels")),
        (item(format!(r#"{}"id": """#, fill(r#""id":"","#))), None),
        (item(format!(r#""id": [{}0]"#, fill("0,"))), Some("id")),
        (item(format!(r#""payloadJson": [{}0]"#, fill("0,"))), None),
        (item(format!(r#""payloadJson": {{{}"": 0}}"#, fill(r#""":0,"#))), None),
        (item(format!(r#""payloadJson": {nested}"#)), Some("payloadJson")),
        (item(format!(r#""payloadJson": [{}"#, fill("0,"))), Some("items[0].payloadJson[524288]")),
    ] {
        let read = || crate::parse_batch_items::<BatchScheduleRequest, ScheduleRequest>(&text)?.remove(0);
        let (read, allocated) = allocations::during(read);
        assert_eq!(read.err().map(|error| error.field).as_deref(), wrong_field, "{}", &text[..50]);
        // The sum includes memory that was freed.
        assert!(allocated < 8 * BYTES, "{allocated} bytes for {}", &text[..50]);
    }
}

#[test]
fn nested_lists_have_a_total_limit_that_the_largest_valid_requests_meet() {
    let sale = |items: usize, blocks: usize| {
        let item = json!({ "seats": vec![json!({}); blocks], "refundSteps": vec![json!({}); 16] });
        crate::parse::<proto::sale::v1::Sale>(&json!({ "items": vec![item; items] }).to_string()).map(drop)
    };
    let batch = |labels: usize| {
        let labels: serde_json::Map<_, _> = (0..labels).map(|key| (key.to_string(), "".into())).collect();
        let text = json!({ "items": vec![json!({ "labels": labels }); 1_000] }).to_string();
        crate::parse_batch_items::<BatchScheduleRequest, ScheduleRequest>(&text).map(drop)
    };
    assert_eq!([sale(64, 500), batch(16)], [Ok(()), Ok(())]);
    for too_many in [sale(80, 500), batch(40)] {
        assert!(too_many.is_err_and(|error| error.expected.contains("in all lists and maps")));
    }
}

#[test]
fn a_batch_has_one_list() {
    let ids = |text| {
        let items = crate::parse_batch_items::<BatchScheduleRequest, ScheduleRequest>(text)?;
        Ok(items.into_iter().map(|item| item.map(|item| item.id).ok()).collect::<Vec<_>>())
    };
    assert_eq!(ids(r#"{"items": [{"id": "a"}], "items": [{"id": "b"}]}"#), Err(Error::conflicting_values("items")));
    assert_eq!(ids(r#"{"items": [{"id": "a"}, 7], "items": [{"id":"a"},7]}"#), Ok(vec![Some("a".into()), None]));
}

#[test]
fn unusual_values_are_written_as_in_protojson() {
    let name = "bosingak.v1.Receipt";
    for (outcome, seconds) in [(99, 0), (-1, 0), (1, -1), (1, i64::MAX)] {
        let due = Some(prost_types::Timestamp { seconds, nanos: 0 });
        let receipt = proto::v1::Receipt { outcome, due, ..Default::default() };
        let general = crate::to_http_json(&receipt).map(|json| json.to_string());
        assert_eq!(json(&EncodedMessage::new(name, receipt.encode_to_vec()).expect(name)), general);
    }
}

#[test]
fn fields_of_an_encoded_message_can_be_read_and_set() {
    let text = r#"{"id": "a", "ifExists": "keep", "when": {"local": {"timeZone": "UTC"}}}"#;
    let mut request = encoded("bosingak.v1.ScheduleRequest", text).expect("valid");
    assert_eq!(
        [request.text_field("id"), request.text_field("topic"), request.text_field("etag")],
        [Some("a"), Some(""), None]
    );
    assert_eq!([request.number_field("if_exists"), request.number_field("replayed")], [2, 0]);
    let local = request.message_field("when").and_then(|when| when.message_field("local")).expect("a message");
    assert_eq!(local.text_field("time_zone"), Some("UTC"));
    request.set_text_field("id", "b");
    assert_eq!(request.text_field("id"), Some("b"));
    assert_eq!(ScheduleRequest::decode(request.into_bytes().as_slice()).expect("valid").id, "b");
}

#[test]
fn only_an_error_about_money_mentions_won() {
    for (name, text, is_money) in [
        ("bosingak.v1.Progress", r#"{"done": -1}"#, false),
        ("bosingak.product.v1.Product", r#"{"priceWon": -1}"#, true),
    ] {
        let error = encoded(name, text).map(drop).expect_err(name);
        assert_eq!(error.expected.contains("won"), is_money, "{error:?}");
    }
}
