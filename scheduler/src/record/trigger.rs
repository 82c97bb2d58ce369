//! The row of a trigger: the content that executors receive, and the history of its attempts.

use std::fmt::Write;

use bytes::Bytes;
use prost::Message;

use crate::command::{FencingToken, Label, LocalTime, RetryPolicy};
use crate::lane::Generation;
use crate::store::StoreError;
use crate::time::{Delay, Timestamp};

use super::history::FailedAttempt;
use super::links::TriggerLinks;
use super::{DeadlineTerms, FORMAT_VERSION, FailureStreak, FieldReader, campaign, corrupt_row_error};

/// The content of a trigger. Its id precedes this in the value, and its topic, class and position are in the key.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Trigger {
    /// If empty, the id is used.
    #[prost(string, tag = "1")]
    pub shard_key: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
    /// Sorted by key.
    #[prost(message, repeated, tag = "3")]
    pub labels: Vec<Label>,
    /// If absent, the topic's policy applies.
    #[prost(message, optional, tag = "4")]
    pub retry: Option<RetryPolicy>,
    /// The lateness that gives it its [deadline](super::DeadlineTerms). 0 means the topic's default.
    #[prost(uint64, tag = "5")]
    pub dead_letter_lateness_ms: u64,
    /// The due time of this generation as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "6")]
    pub local_time: Option<LocalTime>,
    /// The requested due time in milliseconds plus one, if it was before the watermark. Otherwise 0.
    #[prost(uint64, tag = "7")]
    pub requested_due_plus_one: u64,
    /// Replicated time of the first Schedule, in milliseconds.
    #[prost(uint64, tag = "8")]
    pub created_ms: u64,
    /// Replicated time of the command that created this generation, in milliseconds, plus one. 0 if that was the first
    /// Schedule.
    #[prost(uint64, tag = "9")]
    pub changed_at_plus_one: u64,
    /// Set in the retry and dead lanes, where the key no longer has the original class and due time.
    #[prost(message, optional, tag = "10")]
    pub attempt_history: Option<AttemptHistory>,
    /// W3C trace context of the call that gave it its content, or empty. Since feature level 2.
    #[prost(string, tag = "11")]
    pub traceparent: String,
    /// The generation for the idempotency key, or 0 for the current one. A requeue sets it, so that the key stays the
    /// same. Since feature level 3.
    #[prost(uint64, tag = "12")]
    pub idempotency_generation: u64,
    /// Set if it has links, or if a trigger has depended on it. Since feature level 4.
    #[prost(message, optional, boxed, tag = "13")]
    pub links: Option<Box<TriggerLinks>>,
    /// The time by which waiting for its links has delayed this generation. Since feature level 4.
    #[prost(uint64, tag = "14")]
    pub blocked_ms: u64,
    /// Whether the trigger is included in the counts of the campaign that its labels name. Since feature level 4.
    #[prost(bool, tag = "15")]
    pub is_counted_in_campaign: bool,
    /// Oldest first. Unlike `attempt_history`, they survive a requeue. Since feature level 6.
    #[prost(message, repeated, tag = "16")]
    pub failures: Vec<FailedAttempt>,
    /// Set in a [kept row](super::history) that has only labels and failures. Since feature level 6.
    #[prost(bool, tag = "17")]
    pub is_reduced: bool,
    /// Whether its deadline makes it a dead letter even if it only waited. Since feature level 8.
    #[prost(bool, tag = "20")]
    pub is_dead_letter_when_late: bool,
    /// Whether its topic's default deadline does not bind it. Since feature level 8.
    #[prost(bool, tag = "21")]
    pub ignores_default_deadline: bool,
    /// The failures of the triggers that it has replaced. Since feature level 8.
    #[prost(message, optional, boxed, tag = "22")]
    pub inherited_failures: Option<Box<FailureStreak>>,
}

/// A [`Trigger`] of which only the links are decoded.
#[derive(prost::Message)]
struct OnlyLinks {
    #[prost(message, optional, boxed, tag = "13")]
    links: Option<Box<TriggerLinks>>,
}

/// The details that remain after a trigger has ended individually, and not in a run. Errors call this a "history" row.
/// As in a trigger's row, the id precedes the details. Since feature level 4.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EndedTriggerDetails {
    /// The output of a completed trigger. It may be encrypted.
    #[prost(bytes = "bytes", tag = "1")]
    pub output: Bytes,
    /// The cause, if a dependency, its deadline or a successor has ended the trigger.
    #[prost(string, tag = "2")]
    pub error: String,
    /// The id of its parent, or empty. Since feature level 5.
    #[prost(string, tag = "3")]
    pub parent: String,
    /// If this trigger is a parent, the generation with which it was created, and otherwise 0. Children that are older
    /// than that belong to an earlier parent with the same id. Since feature level 5.
    #[prost(uint64, tag = "4")]
    pub first_generation: u64,
    /// Its [kept row](super::history), or empty. Since feature level 6.
    #[prost(bytes = "bytes", tag = "5")]
    pub kept_row: Bytes,
}

impl EndedTriggerDetails {
    /// The stored cause if a deadline has ended the trigger. It is part of the format.
    pub(crate) const TOO_LATE: &str = "too late";
}

impl Trigger {
    /// Returns the name of the campaign that counts it.
    pub fn campaign(&self) -> Option<&str> {
        if self.is_counted_in_campaign { campaign::name_from_labels(&self.labels) } else { None }
    }

    /// Returns the due time of its request, if that is earlier than `due`, the due time of its first attempt.
    pub fn requested_due_if_earlier(&self, due: Timestamp) -> Option<Timestamp> {
        let due_before_blocking = (self.blocked_ms > 0).then(|| due.as_millis().saturating_sub(self.blocked_ms));
        self.requested_due_plus_one.checked_sub(1).or(due_before_blocking).map(Timestamp::from_millis)
    }

    /// Returns what determines its deadline. `due` is the due time of its first attempt.
    pub fn deadline_terms(&self, id: &str, due: Timestamp) -> DeadlineTerms {
        DeadlineTerms {
            requested_due: self.requested_due_if_earlier(due).unwrap_or(due),
            own_lateness: Delay::from_millis(self.dead_letter_lateness_ms),
            ignores_topic_default: self.ignores_default_deadline || is_business_trigger(id),
        }
    }

    /// Returns the end of its backoff, if it gave up the slot of its concurrency key at its last failure.
    pub fn retry_due_in_key(&self) -> Option<Timestamp> {
        self.links.as_ref()?.retry_due()
    }

    /// Returns the key by which receivers detect a duplicate of this work.
    pub fn idempotency_key(&self, namespace: &str, id: &str, generation: Generation) -> String {
        let mut key = String::with_capacity(namespace.len() + id.len() + 22);
        key.extend([namespace, "/", id, "/"]);
        // Writing to a string cannot fail.
        let _ = write!(
            key,
            "{}",
            if self.idempotency_generation == 0 { generation.number() } else { self.idempotency_generation }
        );
        key
    }
}

/// The history of a generation's attempts.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AttemptHistory {
    /// The number of the first attempt's [`Class`](crate::lane::Class), which is the trigger's priority.
    #[prost(uint32, tag = "1")]
    pub first_attempt_class_number: u32,
    /// Due time of the first attempt, in milliseconds.
    #[prost(uint64, tag = "2")]
    pub first_due_ms: u64,
    /// Time of the entry that fired it, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub fired_time: u64,
    /// Index of that entry.
    #[prost(uint64, tag = "4")]
    pub fired_index: u64,
    #[prost(uint32, tag = "5")]
    pub failed_attempts: u32,
    /// The error of the last failed attempt.
    #[prost(string, tag = "6")]
    pub error: String,
    /// The executor of that attempt.
    #[prost(string, tag = "7")]
    pub executor: String,
    /// The fencing token of that attempt.
    #[prost(message, optional, tag = "8")]
    pub fencing_token: Option<FencingToken>,
    /// Time of the entry that recorded the failure, in milliseconds.
    #[prost(uint64, tag = "9")]
    pub failure_recorded_ms: u64,
    /// Index of that entry.
    #[prost(uint64, tag = "10")]
    pub failure_log_index: u64,
    /// How often a handler has postponed it. Since feature level 3.
    #[prost(uint32, tag = "11")]
    pub snoozes: u32,
    /// How many of the failed attempts ended with an expired lease. Since feature level 3.
    #[prost(uint32, tag = "12")]
    pub expired_leases: u32,
    /// The executor reported that no delivery up to that attempt had an effect. Since feature level 4.
    #[prost(bool, tag = "13")]
    pub no_effect: bool,
    /// When that attempt was delivered, if it is known. Since feature level 7.
    #[prost(uint64, optional, tag = "14")]
    pub delivered_ms: Option<u64>,
}

/// Returns whether a business owns the trigger with this id. The work of series and of debounced calls has a reserved id
/// too, but is the caller's.
pub(crate) fn is_business_trigger(id: &str) -> bool {
    id.strip_prefix("bosingak.").is_some_and(|rest| !rest.starts_with("series.") && !rest.starts_with("debounce."))
}

/// Encodes a trigger's row: the format byte, the id with its length, and the trigger.
///
/// Panics if the id has more than 255 bytes. Commands are validated earlier.
pub(crate) fn encode_trigger(id: &str, trigger: &Trigger) -> Vec<u8> {
    let mut value = encode_format_and_id(id, trigger.encoded_len());
    trigger.encode_raw(&mut value);
    value
}

/// Encodes the format byte and the id, and reserves space for `content_bytes` bytes.
pub(crate) fn encode_format_and_id(id: &str, content_bytes: usize) -> Vec<u8> {
    let length = u8::try_from(id.len()).unwrap_or_else(|_| panic!("id of {} bytes", id.len()));
    let mut value = Vec::with_capacity(2 + id.len() + content_bytes);
    value.extend_from_slice(&[FORMAT_VERSION, length]);
    value.extend_from_slice(id.as_bytes());
    value
}

pub(crate) fn encode_ended_details(id: &str, details: &EndedTriggerDetails) -> Vec<u8> {
    let mut value = encode_format_and_id(id, details.encoded_len());
    details.encode_raw(&mut value);
    value
}

pub(crate) fn decode_ended_details(value: &Bytes) -> Result<EndedTriggerDetails, StoreError> {
    EndedTriggerDetails::decode(value.slice(2 + decode_trigger_id(value)?.len()..))
        .map_err(|_| corrupt_row_error("history"))
}

/// Decodes only the links of a trigger's row.
pub(crate) fn decode_links(value: &[u8]) -> Result<Option<Box<TriggerLinks>>, StoreError> {
    Ok(OnlyLinks::decode(&value[2 + decode_trigger_id(value)?.len()..])
        .map_err(|_| corrupt_row_error("trigger"))?
        .links)
}

/// Decodes only the id.
pub(crate) fn decode_trigger_id(value: &[u8]) -> Result<&str, StoreError> {
    let mut fields = FieldReader::new("trigger", value)?;
    let length = fields.u8()?.into();
    std::str::from_utf8(fields.bytes(length)?).map_err(|_| corrupt_row_error("trigger"))
}

/// Decodes the id and the trigger.
pub(crate) fn decode_id_and_trigger(value: &Bytes) -> Result<(String, Trigger), StoreError> {
    let id = decode_trigger_id(value)?;
    // Sliced rather than borrowed, so that the payload shares the row's memory.
    let trigger = Trigger::decode(value.slice(2 + id.len()..)).map_err(|_| corrupt_row_error("trigger"))?;
    Ok((id.to_owned(), trigger))
}
