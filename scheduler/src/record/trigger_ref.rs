//! Reads the row of a trigger without copying it, for the work that is done for every delivery.
//!
//! The numbers in the patterns are the protobuf tags of `Trigger`, and within it of `Label` and `TriggerLinks`.

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

use crate::command::RetryPolicy;
use crate::store::StoreError;
use crate::time::{Delay, Timestamp};

use super::{AttemptHistory, DeadlineTerms, campaign, corrupt_row_error, decode_trigger_id, is_business_trigger};

/// The fields of an encoded [`Trigger`](super::Trigger) that the dispatcher needs. They have the same meanings.
#[derive(Debug, Default)]
pub(crate) struct TriggerRef<'a> {
    pub shard_key: &'a str,
    pub retry: Option<RetryPolicy>,
    pub dead_letter_lateness_ms: u64,
    pub ignores_default_deadline: bool,
    pub requested_due_plus_one: u64,
    /// The state of its earlier attempts; `None` before the first retry or failure.
    pub attempt_history: Option<Box<AttemptHistory>>,
    pub has_links: bool,
    pub has_concurrency_key: bool,
    /// The time by which waiting for its links has delayed the trigger.
    pub blocked_ms: u64,
}

impl<'a> TriggerRef<'a> {
    /// Parses the fields that follow the id in a row. Returns `None` if they are damaged. It does not validate the
    /// contents of the local time and the links.
    pub fn parse(mut rest: &'a [u8]) -> Option<Self> {
        let mut trigger = TriggerRef::default();
        while !rest.is_empty() {
            match next_field(&mut rest)? {
                (1, FieldValue::Bytes(bytes)) => trigger.shard_key = std::str::from_utf8(bytes).ok()?,
                (3, FieldValue::Bytes(label)) => check_label(label)?,
                (4, FieldValue::Bytes(bytes)) => trigger.retry = Some(RetryPolicy::decode(bytes).ok()?),
                (5, FieldValue::Number(number)) => trigger.dead_letter_lateness_ms = number,
                (7, FieldValue::Number(number)) => trigger.requested_due_plus_one = number,
                (10, FieldValue::Bytes(bytes)) => {
                    trigger.attempt_history = Some(Box::new(AttemptHistory::decode(bytes).ok()?))
                }
                // The trace context is only validated.
                (11, FieldValue::Bytes(bytes)) => _ = std::str::from_utf8(bytes).ok()?,
                (13, FieldValue::Bytes(mut links)) => {
                    trigger.has_links = true;
                    trigger.has_concurrency_key =
                        std::iter::from_fn(|| next_field(&mut links)).any(|(tag, _)| tag == 9);
                }
                (14, FieldValue::Number(number)) => trigger.blocked_ms = number,
                (21, FieldValue::Number(number)) => trigger.ignores_default_deadline = number != 0,
                // Skips the fields that the dispatcher does not need.
                (2 | 6, FieldValue::Bytes(_)) | (8 | 9 | 12, FieldValue::Number(_)) | (15.., _) => {}
                _ => return None,
            }
        }
        Some(trigger)
    }

    /// Like [`Trigger::deadline_terms`](super::Trigger::deadline_terms).
    pub fn deadline_terms(&self, id: &str, due: Timestamp) -> DeadlineTerms {
        let due_before_blocking = due.as_millis().saturating_sub(self.blocked_ms);
        DeadlineTerms {
            requested_due: Timestamp::from_millis(
                self.requested_due_plus_one.checked_sub(1).unwrap_or(due_before_blocking),
            ),
            own_lateness: Delay::from_millis(self.dead_letter_lateness_ms),
            ignores_topic_default: self.ignores_default_deadline || is_business_trigger(id),
        }
    }
}

/// Returns the campaign that counts the trigger in a row, like [`Trigger::campaign`](super::Trigger::campaign).
pub(crate) fn decode_campaign_name(row: &[u8]) -> Result<Option<&str>, StoreError> {
    // The fields follow the format byte, the id's length byte and the id.
    parse_campaign(&row[2 + decode_trigger_id(row)?.len()..]).ok_or_else(|| corrupt_row_error("trigger"))
}

/// Returns `None` if the fields are damaged, and `Some(None)` if no campaign counts the trigger.
fn parse_campaign(mut rest: &[u8]) -> Option<Option<&str>> {
    let mut name = None;
    let mut is_counted = false;
    while !rest.is_empty() {
        match next_field(&mut rest)? {
            (3, FieldValue::Bytes(mut label)) => {
                if let Some((1, FieldValue::Bytes(key))) = next_field(&mut label)
                    && key == campaign::LABEL.as_bytes()
                    && let Some((2, FieldValue::Bytes(value))) = next_field(&mut label)
                {
                    name = Some(value);
                }
            }
            // Tag 15 states whether the campaign in the labels includes this trigger in its counts.
            (15, FieldValue::Number(number)) => is_counted = number != 0,
            _ => {}
        }
    }
    if is_counted { std::str::from_utf8(name?).ok().map(Some) } else { Some(None) }
}

pub(super) enum FieldValue<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Takes the next field.
pub(super) fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, FieldValue<'a>)> {
    let (number, wire_type) = decode_key(rest).ok()?;
    let value = decode_varint(rest).ok()?;
    match wire_type {
        WireType::Varint => Some((number, FieldValue::Number(value))),
        WireType::LengthDelimited => Some((number, FieldValue::Bytes(rest.split_off(..usize::try_from(value).ok()?)?))),
        _ => None,
    }
}

fn check_label(mut rest: &[u8]) -> Option<()> {
    while !rest.is_empty() {
        let (1 | 2, FieldValue::Bytes(text)) = next_field(&mut rest)? else { return None };
        std::str::from_utf8(text).ok()?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::command::{Label, LocalTime};
    use crate::record::Trigger;

    /// Sets every field, so that a new field of `Trigger` must be added here.
    fn full() -> Trigger {
        Trigger {
            shard_key: "민지".into(),
            payload: vec![7; 200].into(),
            labels: vec![Label { key: "a".into(), value: String::new() }, Label { key: "b".into(), value: "c".into() }],
            retry: Some(RetryPolicy::default()),
            dead_letter_lateness_ms: 5,
            local_time: Some(LocalTime::default()),
            requested_due_plus_one: 7,
            created_ms: 8,
            changed_at_plus_one: 9,
            attempt_history: Some(AttemptHistory {
                failed_attempts: 2,
                error: "no".into(),
                ..AttemptHistory::default()
            }),
            traceparent: "00-ab".into(),
            idempotency_generation: 12,
            links: Some(Box::default()),
            blocked_ms: 14,
            is_counted_in_campaign: true,
            failures: vec![Default::default()],
            is_reduced: true,
            is_dead_letter_when_late: true,
            ignores_default_deadline: true,
            inherited_failures: Some(Box::default()),
        }
    }

    fn check(found: &TriggerRef<'_>, trigger: &Trigger) {
        let due = Timestamp::from_millis(1_000);
        assert_eq!(found.shard_key, trigger.shard_key);
        assert_eq!(found.deadline_terms("id", due), trigger.deadline_terms("id", due));
        assert_eq!(found.has_concurrency_key, trigger.links.as_ref().is_some_and(|links| links.concurrency.is_some()));
        assert_eq!((found.has_links, found.blocked_ms), (trigger.links.is_some(), trigger.blocked_ms));
    }

    /// Only the labels of a row.
    #[derive(Message)]
    struct Labels {
        #[prost(message, repeated, tag = "3")]
        labels: Vec<Label>,
    }

    #[test]
    fn reads_the_encoding_of_prost() {
        for trigger in [Trigger::default(), full(), Trigger { requested_due_plus_one: 0, ..full() }] {
            let row = trigger.encode_to_vec();
            let found = TriggerRef::parse(&row).unwrap();
            check(&found, &trigger);
            assert_eq!(found.retry, trigger.retry);
            assert_eq!(found.attempt_history.as_deref(), trigger.attempt_history.as_ref());
        }
    }

    proptest! {
        /// Fails if damage reaches an executor, whose stream would break on every delivery of the row.
        #[test]
        fn a_damaged_row_is_rejected_or_read_as_prost_reads_it(at: prop::sample::Index, byte: u8) {
            let trigger = Trigger { retry: None, local_time: None, payload: vec![7; 3].into(), ..full() };
            let mut row = trigger.encode_to_vec();
            *at.get_mut(&mut row) = byte;
            if let Some(found) = TriggerRef::parse(&row) {
                prop_assert!(Labels::decode(&row[..]).is_ok());
                if let Ok(trigger) = Trigger::decode(&row[..]) {
                    check(&found, &trigger);
                }
            }
        }
    }
}
