//! Reads one trigger.

use bytes::Bytes;
use prost::Message;

use crate::command::HistoryLevel;
use crate::keys::IdHash;
use crate::lane::{Class, Generation, LaneId, Position, TopicId};
use crate::record::history::FailedAttempt;
use crate::record::links::is_blocked;
use crate::record::{EndedTriggerDetails, IdRecord, Trigger, corrupt_row_error};
use crate::reply::{ChildCounts, Receipt, Reply, TriggerStatus};
use crate::state::trigger_state::{self, PartitionState, TriggerState};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::links::{self, Obstacles};
use super::{lane_marks, meta, topic};

/// A trigger as a reader sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct TriggerView {
    pub namespace: String,
    pub id: String,
    pub topic: String,
    /// The topic's number in this partition.
    pub topic_id: TopicId,
    /// The priority that it was scheduled with. Always a class of first attempts.
    pub first_attempt_class: Class,
    /// The public API shows `Retrying` as FIRED.
    pub state: TriggerStatus,
    /// Its current lane. For an ended trigger, the lane of its first attempt.
    pub lane: LaneId,
    /// Its position in that lane. For an ended trigger, its due time and generation.
    pub position: Position,
    /// The due time of this generation.
    pub due: Timestamp,
    /// The requested due time, if that was before the watermark, or if links have delayed the trigger.
    pub requested_due: Option<Timestamp>,
    /// The last time at which it may be delivered. `None` if it has no deadline, or has ended.
    pub deadline: Option<Timestamp>,
    pub generation: Generation,
    /// For a completed trigger, one less than the number of the successful attempt.
    pub failed_attempts: u32,
    /// Replicated time of the first Schedule. Runs do not store it, so lists show [`Timestamp::MIN`] for triggers
    /// completed in a run.
    pub first_scheduled_at: Timestamp,
    /// When the next retry is due.
    pub retry_at: Option<Timestamp>,
    /// The error of the last failed attempt. After the end, it is the cause of that, if one is stored.
    pub last_error: String,
    /// The payload, labels and other content. `None` once the trigger has ended.
    pub content: Option<Trigger>,
    /// The receipt of the latest decision about it, such as its scheduling, a failed attempt or its end.
    pub receipt: Receipt,
    /// The output of a completed trigger. It may be encrypted.
    pub output: Bytes,
    /// The parent of a child that has ended. Otherwise empty.
    pub former_parent: String,
    /// For a parent that has ended, the generation with which it was created. Otherwise 0.
    pub ended_parent_first_generation: u64,
    /// Set if it is in the blocked lane.
    pub blocked_by: Option<Obstacles>,
    /// Set for a parent that has not ended.
    pub child_counts: Option<ChildCounts>,
    /// See [`children_left_by_stop`](super::children_left_by_stop).
    pub children_left: Option<u32>,
    /// Whether it is a dead letter that other triggers wait for.
    pub blocks_others: bool,
    /// Set by [`add_history`](super::add_history).
    pub history: Option<Box<TriggerHistory>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TriggerHistory {
    /// `Full` until the trigger ends.
    pub level: HistoryLevel,
    pub failures: Vec<FailedAttempt>,
    /// The content that an ended trigger has kept, if any.
    pub kept_content: Option<Trigger>,
}

impl TriggerView {
    /// Returns the generation with which a parent was created, or `None` for any other trigger.
    pub(super) fn first_generation_as_parent(&self) -> Option<Generation> {
        let number = match self.content.as_ref().and_then(|content| content.links.as_ref()) {
            Some(links) if links.options_as_parent.is_some() => links.first_generation,
            _ => self.ended_parent_first_generation,
        };
        (number != 0).then(|| Generation::from_number(number))
    }

    /// Returns whether links keep its next attempt from firing.
    pub fn is_blocked(&self) -> bool {
        is_blocked(self.lane, self.position)
    }

    /// Returns whether it is a dead letter that was dropped.
    pub fn is_dropped(&self) -> bool {
        self.state == TriggerStatus::DeadLettered && self.content.is_none()
    }

    /// Returns whether its deadline has aborted it.
    pub fn is_expired(&self) -> bool {
        self.state == TriggerStatus::Aborted && self.last_error == EndedTriggerDetails::TOO_LATE
    }

    /// Returns its approximate size in a message, in bytes.
    pub fn approximate_bytes(&self) -> usize {
        let content = self.content.as_ref().or_else(|| self.history.as_ref()?.kept_content.as_ref());
        let failure_bytes = self.history.iter().flat_map(|history| &history.failures).map(Message::encoded_len);
        let label_bytes = |label: &crate::command::Label| label.key.len() + label.value.len();
        let content_bytes =
            content.map_or(0, |trigger| trigger.payload.len() + trigger.labels.iter().map(label_bytes).sum::<usize>());
        // A message has the id of a dependency up to three times.
        let link_bytes = content.and_then(|trigger| trigger.links.as_deref()).map_or(0, |links| {
            links.encoded_len() + links.dependencies.iter().map(|dependency| 2 * dependency.id.len()).sum::<usize>()
        });
        let concurrency_slot_holder_bytes =
            self.blocked_by.iter().flat_map(|blocked| &blocked.concurrency_slot_holder_ids).map(|id| id.len() + 4);
        content_bytes
            + failure_bytes.sum::<usize>()
            + link_bytes
            + concurrency_slot_holder_bytes.sum::<usize>()
            + self.output.len()
            + self.id.len()
            + self.last_error.len()
            + 256
    }

    /// Adds the content of its history row.
    pub(super) fn with_ended_details(self, history: EndedTriggerDetails) -> Self {
        TriggerView {
            output: history.output,
            last_error: history.error,
            former_parent: history.parent,
            ended_parent_first_generation: history.first_generation,
            ..self
        }
    }
}

/// Returns a trigger by id, or `None` if it does not exist or its retention has passed.
pub fn get_trigger(store: &dyn Read, namespace: &str, id: &str) -> Result<Option<TriggerView>, StoreError> {
    get_if_retained_at(store, namespace, id, Timestamp::MIN)
}

/// Like [`get_trigger`], but evaluates retention at `current_time` if that is later than the watermark. The watermark
/// does not advance on an idle partition.
pub fn get_if_retained_at(
    store: &dyn Read,
    namespace: &str,
    id: &str,
    current_time: Timestamp,
) -> Result<Option<TriggerView>, StoreError> {
    let Some(record) = IdRecord::load(store, IdHash::of(namespace, id))? else { return Ok(None) };
    let partition = PartitionState {
        watermark: meta(store)?.watermark(),
        lane_marks: lane_marks(store, record.lane)?,
        cache: None,
    };
    let Some(state) = trigger_state::state_if_retained(store, partition, &record)? else { return Ok(None) };
    if state.has_ended()
        && current_time > partition.watermark
        && trigger_state::state_if_retained(store, PartitionState { watermark: current_time, ..partition }, &record)?
            .is_none()
    {
        return Ok(None);
    }
    let Some(topic) = topic(store, record.lane.topic())? else { return Err(corrupt_row_error("topic")) };
    view(store, &topic, id, &record, &state).map(Some)
}

/// Returns the fingerprint (content hash) of the request that created an id, and the reply to a duplicate of that
/// request.
pub fn original_fingerprint_and_reply(
    store: &dyn Read,
    namespace: &str,
    id: &str,
) -> Result<Option<(u64, Reply)>, StoreError> {
    let Some(record) = IdRecord::load(store, IdHash::of(namespace, id))? else { return Ok(None) };
    let receipt = trigger_state::creation_receipt(&record);
    Ok(Some((
        record.fingerprint,
        Reply::Scheduled { receipt, replayed: true, local_time: record.extras.first_local_time },
    )))
}

/// Returns whether a trigger is visible at `current_time`, and this fingerprint is that of its creation, or of a later
/// request that its id record still lists.
pub fn has_fingerprint(
    store: &dyn Read,
    namespace: &str,
    id: &str,
    fingerprint: u64,
    current_time: Timestamp,
) -> Result<bool, StoreError> {
    let Some(record) = IdRecord::load(store, IdHash::of(namespace, id))? else { return Ok(false) };
    let mut later_requests = record.extras.recent_requests.iter().chain(record.extras.latest_replacement.as_deref());
    let is_known =
        record.fingerprint == fingerprint || later_requests.any(|request| request.fingerprint == fingerprint);
    Ok(is_known && get_if_retained_at(store, namespace, id, current_time)?.is_some())
}

/// Returns the view of a trigger whose state is known.
pub(super) fn view(
    store: &dyn Read,
    topic: &crate::record::Topic,
    id: &str,
    record: &IdRecord,
    state: &TriggerState,
) -> Result<TriggerView, StoreError> {
    let content =
        if state.has_ended() { None } else { Some(trigger_state::read_row(store, record.lane, record.position)?.1) };
    let receipt = match (state, &content) {
        (TriggerState::Scheduled, Some(trigger)) => trigger_state::scheduled_receipt(record.position, trigger),
        (TriggerState::Retrying, Some(trigger)) => trigger_state::failed_attempt_receipt(
            record.position,
            trigger_state::require_attempt_history(trigger)?,
            TriggerStatus::Retrying,
        ),
        (TriggerState::Dead, Some(trigger)) => trigger_state::failed_attempt_receipt(
            record.position,
            trigger_state::require_attempt_history(trigger)?,
            TriggerStatus::DeadLettered,
        ),
        _ => trigger_state::receipt_of_current_state(store, record, state)?,
    };
    let view = assemble_view(topic, id, record.lane, record.position, record.first_scheduled_at, content, receipt)?;
    match state {
        // A trigger that has ended outside a run has a history row of its own.
        TriggerState::EndedIndividually => {
            Ok(view.with_ended_details(trigger_state::read_ended_details(store, record)?))
        }
        _ => links::add_link_state(store, view),
    }
}

/// Builds a view from rows that were already read. [`links::add_link_state`] adds what needs further rows.
pub(super) fn assemble_view(
    topic: &crate::record::Topic,
    id: &str,
    lane: LaneId,
    position: Position,
    created: Timestamp,
    content: Option<Trigger>,
    receipt: Receipt,
) -> Result<TriggerView, StoreError> {
    let attempt_history = content.as_ref().and_then(|trigger| trigger.attempt_history.as_ref());
    let class = match (attempt_history, content.as_ref().and_then(|trigger| trigger.links.as_ref())) {
        (Some(history), _) => {
            Class::from_priority(history.first_attempt_class_number).ok_or_else(|| corrupt_row_error("trigger"))?
        }
        (None, Some(links)) if lane.class() == Class::Blocked => links.first_attempt_class()?,
        (None, _) => lane.class(),
    };
    let failed_attempts = match (attempt_history, receipt.outcome) {
        (Some(history), _) => history.failed_attempts,
        (None, TriggerStatus::Completed) => receipt.attempt.saturating_sub(1),
        (None, _) => receipt.attempt,
    };
    let requested = content.as_ref().and_then(|trigger| trigger.requested_due_if_earlier(receipt.due));
    // The position of a blocked retry does not show the end of its backoff.
    let blocked_retry_due = content.as_ref().filter(|_| is_blocked(lane, position)).and_then(Trigger::retry_due_in_key);
    Ok(TriggerView {
        namespace: topic.namespace.clone(),
        id: id.to_owned(),
        topic: topic.name.clone(),
        topic_id: topic.id,
        first_attempt_class: class,
        state: receipt.outcome,
        lane,
        position,
        due: receipt.due,
        requested_due: requested,
        deadline: content
            .as_ref()
            .and_then(|trigger| trigger.deadline_terms(id, receipt.due).deadline(&topic.settings)),
        generation: position.generation,
        failed_attempts,
        first_scheduled_at: created,
        retry_at: (receipt.outcome == TriggerStatus::Retrying).then_some(blocked_retry_due.unwrap_or(position.due)),
        last_error: attempt_history.map(|progress| progress.error.clone()).unwrap_or_default(),
        content,
        receipt,
        output: Bytes::new(),
        former_parent: String::new(),
        ended_parent_first_generation: 0,
        blocked_by: None,
        child_counts: None,
        children_left: None,
        blocks_others: false,
        history: None,
    })
}
