//! Reads the row of a trigger without copying it, for the work that is done for every delivery.

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::Progress;

/// The fields of an encoded [`Trigger`](super::Trigger) that a delivery needs. They have the same meanings.
#[derive(Debug, Default)]
pub struct TriggerRef<'a> {
    pub shard_key: &'a str,
    pub payload: &'a [u8],
    pub skip_when_later_ms: u64,
    pub created: u64,
    pub progress: Option<Box<Progress>>,
    pub traceparent: &'a str,
    pub key_generation: u64,
    /// The row from its first label on, or empty.
    from_labels: &'a [u8],
}

const LABELS: u32 = 3;

impl<'a> TriggerRef<'a> {
    /// Returns `None` if the row is damaged. It does not look into the retry policy and the local time.
    pub fn parse(mut rest: &'a [u8]) -> Option<Self> {
        let mut trigger = TriggerRef::default();
        while !rest.is_empty() {
            let here = rest;
            match field(&mut rest)? {
                (1, Value::Bytes(bytes)) => trigger.shard_key = std::str::from_utf8(bytes).ok()?,
                (2, Value::Bytes(bytes)) => trigger.payload = bytes,
                (LABELS, Value::Bytes(label)) => {
                    check_label(label)?;
                    if trigger.from_labels.is_empty() {
                        trigger.from_labels = here;
                    }
                }
                (5, Value::Number(number)) => trigger.skip_when_later_ms = number,
                (8, Value::Number(number)) => trigger.created = number,
                (10, Value::Bytes(bytes)) => trigger.progress = Some(Box::new(Progress::decode(bytes).ok()?)),
                (11, Value::Bytes(bytes)) => trigger.traceparent = std::str::from_utf8(bytes).ok()?,
                (12, Value::Number(number)) => trigger.key_generation = number,
                (4 | 6, Value::Bytes(_)) | (7 | 9, Value::Number(_)) | (13.., _) => {}
                _ => return None,
            }
        }
        Some(trigger)
    }

    /// Returns each encoded label. A label has the encoding of an entry of a Protobuf map of strings.
    pub fn labels(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut rest = self.from_labels;
        let fields = std::iter::from_fn(move || if rest.is_empty() { None } else { field(&mut rest) });
        fields.filter_map(|field| match field {
            (LABELS, Value::Bytes(label)) => Some(label),
            _ => None,
        })
    }
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Takes the next field.
fn field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let (number, wire_type) = decode_key(rest).ok()?;
    let value = decode_varint(rest).ok()?;
    match wire_type {
        WireType::Varint => Some((number, Value::Number(value))),
        WireType::LengthDelimited => Some((number, Value::Bytes(rest.split_off(..usize::try_from(value).ok()?)?))),
        _ => None,
    }
}

fn check_label(mut rest: &[u8]) -> Option<()> {
    while !rest.is_empty() {
        let (1 | 2, Value::Bytes(text)) = field(&mut rest)? else { return None };
        std::str::from_utf8(text).ok()?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::command::{Label, LocalTime, RetryPolicy};
    use crate::record::Trigger;

    /// Sets every field, so that a new field of `Trigger` must be added here.
    fn full() -> Trigger {
        Trigger {
            shard_key: "민지".into(),
            payload: vec![7; 200].into(),
            labels: vec![Label { key: "a".into(), value: String::new() }, Label { key: "b".into(), value: "c".into() }],
            retry: Some(RetryPolicy::default()),
            skip_when_later_ms: 5,
            local: Some(LocalTime::default()),
            requested_due_plus_one: 7,
            created: 8,
            moved_plus_one: 9,
            progress: Some(Progress { attempt: 2, error: "no".into(), ..Progress::default() }),
            traceparent: "00-ab".into(),
            key_generation: 12,
        }
    }

    fn check(found: &TriggerRef<'_>, trigger: &Trigger) {
        let texts = (found.shard_key, found.payload, found.traceparent);
        assert_eq!(texts, (&*trigger.shard_key, &*trigger.payload, &*trigger.traceparent));
        let numbers = (found.skip_when_later_ms, found.created, found.key_generation);
        assert_eq!(numbers, (trigger.skip_when_later_ms, trigger.created, trigger.key_generation));
        assert_eq!(found.labels().map(|label| Label::decode(label).unwrap()).collect::<Vec<_>>(), trigger.labels);
    }

    #[test]
    fn reads_what_prost_wrote() {
        for trigger in [Trigger::default(), full()] {
            let row = trigger.encode_to_vec();
            let found = TriggerRef::parse(&row).unwrap();
            check(&found, &trigger);
            assert_eq!(found.progress.as_deref(), trigger.progress.as_ref());
        }
    }

    proptest! {
        /// Fails if damage reaches an executor, whose stream would break on every delivery of the row.
        #[test]
        fn a_damaged_row_is_rejected_or_read_as_prost_reads_it(at: prop::sample::Index, byte: u8) {
            let trigger = Trigger { retry: None, local: None, payload: vec![7; 3].into(), ..full() };
            let mut row = trigger.encode_to_vec();
            *at.get_mut(&mut row) = byte;
            if let Some(found) = TriggerRef::parse(&row) {
                prop_assert!(found.labels().all(|label| Label::decode(label).is_ok()));
                if let Ok(trigger) = Trigger::decode(&row[..]) {
                    check(&found, &trigger);
                }
            }
        }
    }
}
