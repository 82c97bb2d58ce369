//! The **history** of a trigger: its failures, and the **kept row** that remains of it after its end. A kept row has
//! the format of a trigger's row. Since feature level 6.

use std::borrow::Cow;

use crate::command::{HistoryLevel, Label};
use crate::store::StoreError;
use crate::upgrade::ApplyRule;

use super::trigger_ref::{FieldValue, next_field};
use super::{AttemptHistory, Trigger, corrupt_row_error, decode_trigger_id, encode_format_and_id, is_business_trigger};

const FAILURES_MAX: usize = 10;
/// The part of an error that feature level 6 keeps.
const LEVEL_6_ERROR_BYTES_MAX: usize = 1_024;

// Protobuf tags of `Trigger`.
const LABELS_TAG: u32 = 3;
const FAILURES_TAG: u32 = 16;
const IS_REDUCED_TAG: u32 = 17;
/// A protobuf tag of `EndedTriggerDetails`.
const KEPT_ROW_TAG: u32 = 5;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailedAttempt {
    /// Counts all failures of the trigger from 1, also across a requeue.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// 0 if the trigger became a dead letter without an attempt.
    #[prost(uint32, tag = "2")]
    pub attempt: u32,
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
    #[prost(string, tag = "4")]
    pub executor: String,
    #[prost(string, tag = "5")]
    pub error: String,
    #[prost(bool, tag = "6")]
    pub is_dead_lettered: bool,
    /// When the attempt was delivered, if it is known. Since feature level 7.
    #[prost(uint64, optional, tag = "7")]
    pub delivered_ms: Option<u64>,
    /// When the dead letter that it left was requeued. Since feature level 7.
    #[prost(uint64, optional, tag = "8")]
    pub requeued_ms: Option<u64>,
    /// The number of an earlier failure in the list that stores this one's error, or 0. Since feature level 8.
    #[prost(uint32, tag = "9")]
    pub same_error_as: u32,
}

/// The triggers of a topic that ended before it began to keep history.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HistoryGap {
    #[prost(uint64, tag = "1")]
    pub ended_before_ms: u64,
    /// The end of their retention.
    #[prost(uint64, tag = "2")]
    pub visible_until_ms: u64,
}

impl FailedAttempt {
    /// Describes the latest failure of a generation.
    pub(crate) fn latest_of(attempts: &AttemptHistory, is_dead_lettered: bool) -> FailedAttempt {
        FailedAttempt {
            number: attempts.failed_attempts.max(1),
            attempt: attempts.failed_attempts,
            time_ms: attempts.failure_recorded_ms,
            executor: attempts.executor.clone(),
            error: attempts.error.clone(),
            is_dead_lettered,
            delivered_ms: attempts.delivered_ms,
            requeued_ms: None,
            same_error_as: 0,
        }
    }

    /// Returns the latest failure of a trigger that has no list of them, unless a snooze may have replaced it.
    pub(crate) fn inferred_from(trigger: &Trigger, is_dead: bool) -> Option<FailedAttempt> {
        let attempts = trigger.attempt_history.as_ref().filter(|attempts| is_dead || attempts.snoozes == 0)?;
        Some(FailedAttempt::latest_of(attempts, is_dead))
    }

    /// Appends this failure. A full list keeps its first failure, which often shows the cause, and the latest ones.
    pub(crate) fn append_to(mut self, failures: &mut Vec<FailedAttempt>, feature_level: u32) {
        if !ApplyRule::KeepWholeErrors.applies_at(feature_level) {
            self.error.truncate(self.error.floor_char_boundary(LEVEL_6_ERROR_BYTES_MAX));
        }
        self.number = self.number.max(failures.last().map_or(0, |last| last.number.saturating_add(1)));
        // The failure that is removed may store the error of later ones.
        restore_repeated_errors(failures);
        if failures.len() == FAILURES_MAX {
            failures.remove(1);
        }
        failures.push(self);
        if ApplyRule::StoreRepeatedErrorsOnce.applies_at(feature_level) {
            remove_repeated_errors(failures);
        }
    }
}

/// Replaces each error that an earlier failure has by a reference to that failure.
fn remove_repeated_errors(failures: &mut [FailedAttempt]) {
    for index in 1..failures.len() {
        let (earlier, later) = failures.split_at_mut(index);
        let failure = &mut later[0];
        if !failure.error.is_empty()
            && let Some(first) = earlier.iter().find(|first| first.error == failure.error)
        {
            failure.same_error_as = first.number;
            failure.error.clear();
        }
    }
}

/// Gives each failure of a stored list its own error.
pub(crate) fn restore_repeated_errors(failures: &mut [FailedAttempt]) {
    for index in 1..failures.len() {
        let (earlier, later) = failures.split_at_mut(index);
        let failure = &mut later[0];
        if let Some(first) = earlier.iter().find(|first| first.number == failure.same_error_as) {
            failure.error.clone_from(&first.error);
            failure.same_error_as = 0;
        }
    }
}

impl HistoryLevel {
    /// Returns the level of a trigger whose topic has this level.
    ///
    /// The triggers of businesses keep nothing, because an erasure of personal data does not reach kept rows.
    pub(crate) fn for_trigger(self, id: &str) -> HistoryLevel {
        if is_business_trigger(id) { HistoryLevel::None } else { self }
    }
}

/// Returns the kept row for a trigger's row, or `None` if it has nothing that `topic_level` keeps.
pub(crate) fn reduce_row(row: &[u8], topic_level: HistoryLevel) -> Result<Option<Cow<'_, [u8]>>, StoreError> {
    let id = decode_trigger_id(row)?;
    match topic_level.for_trigger(id) {
        HistoryLevel::None => return Ok(None),
        HistoryLevel::Full => return Ok(Some(Cow::Borrowed(row))),
        HistoryLevel::Labels => {}
    }
    let mut kept_row = None;
    let mut rest = &row[2 + id.len()..];
    while !rest.is_empty() {
        let field_start = rest;
        if let (LABELS_TAG | FAILURES_TAG, _) = next_field(&mut rest).ok_or_else(|| corrupt_row_error("trigger"))? {
            let field = &field_start[..field_start.len() - rest.len()];
            kept_row.get_or_insert_with(|| encode_format_and_id(id, field_start.len())).extend_from_slice(field);
        }
    }
    Ok(kept_row.map(|mut kept_row| {
        prost::encoding::bool::encode(IS_REDUCED_TAG, &true, &mut kept_row);
        Cow::Owned(kept_row)
    }))
}

/// Returns whether a trigger's row or a kept row has all of these labels. It allocates nothing, because a search
/// examines millions of rows.
pub(crate) fn row_has_labels(row: &[u8], labels: &[Label]) -> bool {
    labels.iter().all(|wanted| {
        values_with_tag(fields_after_id(row), LABELS_TAG).any(|label| {
            let text = |tag| values_with_tag(label, tag).next().unwrap_or_default();
            text(1) == wanted.key.as_bytes() && text(2) == wanted.value.as_bytes()
        })
    })
}

/// Returns the kept row in encoded [`EndedTriggerDetails`](super::EndedTriggerDetails), which may be empty.
pub(crate) fn kept_row_in_ended_details(details: &[u8]) -> &[u8] {
    values_with_tag(fields_after_id(details), KEPT_ROW_TAG).next().unwrap_or_default()
}

fn fields_after_id(row: &[u8]) -> &[u8] {
    row.get(1).and_then(|id_length| row.get(2 + usize::from(*id_length)..)).unwrap_or_default()
}

fn values_with_tag(mut fields: &[u8], wanted_tag: u32) -> impl Iterator<Item = &[u8]> {
    let next = move || if fields.is_empty() { None } else { next_field(&mut fields) };
    std::iter::from_fn(next).filter_map(move |field| match field {
        (tag, FieldValue::Bytes(value)) if tag == wanted_tag => Some(value),
        _ => None,
    })
}
