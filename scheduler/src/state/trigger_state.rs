//! Derives the state of a trigger from its rows and the watermark. All commands and queries use this module.
//!
//! Neither firing nor a completion in a run changes a trigger's own rows. So for a trigger in a first-attempt lane, the
//! state follows from its position, the [marks of the lane](crate::lane), and the runs. The module also builds
//! receipts.
//!
//! A trigger's row does not store the entry that fired it, so that entry is looked up. In a paused or rate-limited
//! lane, a **release** records the range of positions that an entry fired. Without one, it is the first entry that
//! moved the watermark to the due time or beyond, and each such entry leaves a **fire record**. Fire records that are
//! older than the oldest waiting trigger are deleted once a minute.

use bytes::Bytes;

use crate::keys;
use crate::lane::{LaneId, Position};
use crate::record::{
    AttemptHistory, EndedTriggerDetails, IdRecord, LaneMarks, Run, Stage, Trigger, corrupt_row_error,
    decode_ended_details, decode_fire_record_index, decode_id_and_trigger, decode_released_range,
};
use crate::reply::{FiringEntry, Receipt, TriggerStatus};
use crate::store::{Read, StoreError, break_if, first_row, try_scan};
use crate::time::{Delay, Timestamp};

use super::cache::ApplyCache;

/// The partition state that is needed besides the trigger's own rows.
#[derive(Clone, Copy)]
pub(crate) struct PartitionState<'a> {
    pub watermark: Timestamp,
    /// The marks of the trigger's lane.
    pub lane_marks: LaneMarks,
    /// Available only during apply.
    pub cache: Option<&'a ApplyCache>,
}

#[derive(Clone, Debug)]
pub(crate) enum TriggerState {
    /// Not due yet, blocked by its links, or held back by a pause or a rate limit.
    Scheduled,
    /// Fired by this entry, and its first attempt has no outcome yet.
    Fired(FiringEntry),
    /// Completed in a run.
    CompletedInRun(Receipt),
    Retrying,
    /// A dead letter that can still be requeued.
    Dead,
    /// Cancelled before it fired, aborted, dropped from the dead letters, or completed outside a run.
    EndedIndividually,
}

impl TriggerState {
    /// Returns whether the state is final. That of a dead letter is not, because it can be requeued.
    pub fn has_ended(&self) -> bool {
        matches!(self, TriggerState::CompletedInRun(_) | TriggerState::EndedIndividually)
    }

    pub fn has_ended_or_is_dead(&self) -> bool {
        self.has_ended() || matches!(self, TriggerState::Dead)
    }
}

/// Returns the state of the trigger to which `record`, a row of the index by id, points. Returns `None` if the trigger
/// is past its retention.
///
/// The result depends only on replicated rows and the watermark, not on whether expired rows have been removed yet.
pub(crate) fn state_if_retained(
    store: &dyn Read,
    partition: PartitionState<'_>,
    record: &IdRecord,
) -> Result<Option<TriggerState>, StoreError> {
    match record.stage {
        // `Live` means that it is in a first-attempt lane. It may have completed in a run.
        Stage::Live => first_attempt_state(store, partition, record.lane, record.position),
        Stage::Blocked => Ok(Some(TriggerState::Scheduled)),
        Stage::Retry => Ok(Some(TriggerState::Retrying)),
        Stage::Dead => Ok(Some(TriggerState::Dead)),
        Stage::Ended => Ok((record.visible_until > partition.watermark).then_some(TriggerState::EndedIndividually)),
    }
}

fn first_attempt_state(
    store: &dyn Read,
    partition: PartitionState<'_>,
    lane: LaneId,
    position: Position,
) -> Result<Option<TriggerState>, StoreError> {
    if !partition.lane_marks.has_fired(position, partition.watermark) {
        return Ok(Some(TriggerState::Scheduled));
    }
    // Everything before the retention floor is past its retention.
    if position < partition.lane_marks.retention_floor {
        return Ok(None);
    }
    let may_have_runs = partition.cache.is_none_or(|cache| cache.may_have_runs(lane));
    if may_have_runs && let Some((completing_index, run)) = find_run(store, lane, position)? {
        let visible = run.visible_until > partition.watermark;
        return if visible {
            Ok(Some(TriggerState::CompletedInRun(run_receipt(position, completing_index, &run)?)))
        } else {
            Ok(None)
        };
    }
    if position < partition.lane_marks.floor {
        return Ok(None);
    }
    let fired = FiringEntryFinder::new(lane).entry_that_fired_using(partition.cache, store, position)?;
    Ok(Some(TriggerState::Fired(fired)))
}

/// Returns the run that contains this position, with the index of the entry that completed it.
pub(crate) fn find_run(store: &dyn Read, lane: LaneId, position: Position) -> Result<Option<(u64, Run)>, StoreError> {
    let index = position.generation.log_index();
    let mut matching_run = None;
    // The key ends with the index of the completing entry, which is unknown, so all of them are scanned.
    let from = keys::run(lane, position.due, index, 0);
    let to = keys::run(lane, position.due, index + 1, 0);
    try_scan(store, &from, &to, |key, value| {
        let (_, _, completing_index) = keys::decode_run_key(key).ok_or_else(|| corrupt_row_error("run"))?;
        let run = Run::decode(value)?;
        if run.find_group_and_index(position.generation.place_in_entry()).is_some() {
            matching_run = Some((completing_index, run));
        }
        Ok(break_if(matching_run.is_some()))
    })?;
    Ok(matching_run)
}

/// Returns the receipt of a trigger that was completed in a run.
pub(crate) fn run_receipt(position: Position, completing_index: u64, run: &Run) -> Result<Receipt, StoreError> {
    // A group has the run's triggers that one entry fired, and `item` is this trigger's index in it.
    let (group, item) =
        run.find_group_and_index(position.generation.place_in_entry()).ok_or_else(|| corrupt_row_error("run"))?;
    Ok(Receipt {
        log_index: completing_index,
        generation: position.generation,
        due: position.due,
        fired: Some(group.firing_entry()),
        outcome: TriggerStatus::Completed,
        decided_at: run.decided_at,
        executor: group.executor(item).to_owned(),
        attempt: 1,
        fencing_token: Some(group.fencing_token(item)),
        delivered_at: group.delivered_at(item, position.due),
    })
}

/// Reads the id and the trigger from a trigger's row in its lane. A missing row means corruption.
pub(crate) fn read_row(store: &dyn Read, lane: LaneId, position: Position) -> Result<(String, Trigger), StoreError> {
    decode_id_and_trigger(&read_encoded_row(store, lane, position)?)
}

/// Like [`read_row`], without decoding it.
pub(crate) fn read_encoded_row(store: &dyn Read, lane: LaneId, position: Position) -> Result<Bytes, StoreError> {
    store.get(&keys::trigger(lane, position))?.ok_or_else(|| corrupt_row_error("trigger"))
}

/// Reads the details that are kept of a trigger that ended outside a run.
pub(crate) fn read_ended_details(store: &dyn Read, record: &IdRecord) -> Result<EndedTriggerDetails, StoreError> {
    store
        .get(&keys::individually_ended_index(record.lane, record.position))?
        .map_or_else(|| Ok(EndedTriggerDetails::default()), |row| decode_ended_details(&row))
}

/// Returns the receipt of the id's first Schedule.
pub(crate) fn creation_receipt(record: &IdRecord) -> Receipt {
    let first_position =
        record.extras.first_version.map(|first| Position::from_due_ms_and_generation(first.due, first.generation));
    base_receipt(first_position.unwrap_or(record.position), record.first_scheduled_at)
}

/// Returns the receipt for a trigger's current state.
pub(crate) fn receipt_of_current_state(
    store: &dyn Read,
    record: &IdRecord,
    state: &TriggerState,
) -> Result<Receipt, StoreError> {
    match state {
        TriggerState::CompletedInRun(receipt) => Ok(receipt.clone()),
        TriggerState::Fired(fired) => Ok(fired_receipt(record.position, *fired)),
        TriggerState::EndedIndividually => {
            record.extras.final_receipt.as_ref().ok_or_else(|| corrupt_row_error("id"))?.to_receipt()
        }
        TriggerState::Scheduled => {
            let (_, trigger) = read_row(store, record.lane, record.position)?;
            Ok(scheduled_receipt(record.position, &trigger))
        }
        TriggerState::Retrying | TriggerState::Dead => {
            let (_, trigger) = read_row(store, record.lane, record.position)?;
            let outcome =
                if matches!(state, TriggerState::Dead) { TriggerStatus::DeadLettered } else { TriggerStatus::Retrying };
            Ok(failed_attempt_receipt(record.position, require_attempt_history(&trigger)?, outcome))
        }
    }
}

fn base_receipt(position: Position, decided: Timestamp) -> Receipt {
    Receipt {
        log_index: position.generation.log_index(),
        generation: position.generation,
        due: position.due,
        fired: None,
        outcome: TriggerStatus::Scheduled,
        decided_at: decided,
        executor: String::new(),
        attempt: 0,
        fencing_token: None,
        delivered_at: None,
    }
}

/// Returns the receipt of a generation that has not fired, which is also that of the command that created it.
pub(crate) fn scheduled_receipt(position: Position, trigger: &Trigger) -> Receipt {
    // The stored value is 0 if the first Schedule created this generation.
    let decided = trigger.changed_at_plus_one.checked_sub(1).unwrap_or(trigger.created_ms);
    base_receipt(position, Timestamp::from_millis(decided))
}

/// Returns the receipt of a generation that has fired and has no outcome yet.
pub(crate) fn fired_receipt(position: Position, fired: FiringEntry) -> Receipt {
    Receipt {
        log_index: fired.index,
        fired: Some(fired),
        outcome: TriggerStatus::Fired,
        ..base_receipt(position, fired.time)
    }
}

/// Returns the receipt of a generation whose last attempt failed.
pub(crate) fn failed_attempt_receipt(position: Position, history: &AttemptHistory, outcome: TriggerStatus) -> Receipt {
    Receipt {
        log_index: history.failure_log_index,
        generation: position.generation,
        due: Timestamp::from_millis(history.first_due_ms),
        fired: Some(first_firing_entry(history)),
        outcome,
        decided_at: Timestamp::from_millis(history.failure_recorded_ms),
        executor: history.executor.clone(),
        attempt: history.failed_attempts,
        fencing_token: history.fencing_token,
        delivered_at: history.delivered_ms.map(Timestamp::from_millis),
    }
}

/// Returns the entry that first fired a trigger in a retry or dead lane.
pub(crate) fn first_firing_entry(history: &AttemptHistory) -> FiringEntry {
    FiringEntry { time: Timestamp::from_millis(history.fired_time), index: history.fired_index }
}

/// Returns the attempt history of a row in a retry or dead lane.
pub(crate) fn require_attempt_history(trigger: &Trigger) -> Result<&AttemptHistory, StoreError> {
    trigger.attempt_history.as_ref().ok_or_else(|| corrupt_row_error("trigger"))
}

/// Finds the entries that fired the rows of a lane. It caches its last read, so lookups in ascending order rarely touch
/// the store.
pub(crate) struct FiringEntryFinder {
    lane: LaneId,
    /// The position of the last lookup, and the first release at or after it.
    last_release: Option<(Position, Option<ReleasedRange>)>,
    /// The time of the last lookup, and the first fire record at or after it.
    last_fire_record: Option<(Timestamp, FiringEntry)>,
}

/// The positions of a paused or rate-limited lane that one entry fired: after `lower`, up to and including `upper`.
#[derive(Clone, Copy)]
struct ReleasedRange {
    lower: Position,
    upper: Position,
    fired: FiringEntry,
}

impl FiringEntryFinder {
    pub fn new(lane: LaneId) -> Self {
        FiringEntryFinder { lane, last_release: None, last_fire_record: None }
    }

    /// Returns the entry that fired the row at this position. The row must have fired.
    pub fn entry_that_fired(&mut self, store: &dyn Read, position: Position) -> Result<FiringEntry, StoreError> {
        self.entry_that_fired_using(None, store, position)
    }

    /// Like [`entry_that_fired`](Self::entry_that_fired), for apply, whose cache saves most reads.
    pub fn entry_that_fired_using(
        &mut self,
        cache: Option<&ApplyCache>,
        store: &dyn Read,
        position: Position,
    ) -> Result<FiringEntry, StoreError> {
        if cache.is_none_or(|cache| cache.may_have_released_ranges(self.lane))
            && let Some(release) = self.first_release_from(store, position)?
            && release.lower < position
        {
            return Ok(release.fired);
        }
        let fired = self.first_fire_record_from(cache, store, position.due)?;
        // Several entries can have the same time. A row created by a later one of them was fired by that entry.
        Ok(FiringEntry { time: fired.time, index: fired.index.max(position.generation.log_index()) })
    }

    fn first_release_from(
        &mut self,
        store: &dyn Read,
        position: Position,
    ) -> Result<Option<ReleasedRange>, StoreError> {
        if let Some((from, release)) = self.last_release
            && from <= position
            && release.is_none_or(|release| position <= release.upper)
        {
            return Ok(release);
        }
        let from = keys::released_range(self.lane, position);
        let to = keys::first_key_after_lane(keys::RELEASED_RANGE, self.lane);
        let release = first_row(store, &from, &to, |key, value| {
            let upper = keys::position_of(key).ok_or_else(|| corrupt_row_error("release"))?;
            let (lower, fired) = decode_released_range(value)?;
            Ok(ReleasedRange { lower, upper, fired })
        })?;
        self.last_release = Some((position, release));
        Ok(release)
    }

    fn first_fire_record_from(
        &mut self,
        cache: Option<&ApplyCache>,
        store: &dyn Read,
        due: Timestamp,
    ) -> Result<FiringEntry, StoreError> {
        if let Some((from, fired)) = self.last_fire_record
            && from <= due
            && due <= fired.time
        {
            return Ok(fired);
        }
        if let Some(fired) = cache.and_then(|cache| cache.fire_record_for(due)) {
            self.last_fire_record = Some((due, fired));
            return Ok(fired);
        }
        let record = first_row(store, &keys::fire_record(due), &[keys::FIRE_RECORD + 1], |key, value| {
            let time = keys::fire_record_time(key).ok_or_else(|| corrupt_row_error("fired"))?;
            Ok(FiringEntry { time, index: decode_fire_record_index(value)? })
        })?;
        let fired = record.ok_or_else(|| corrupt_row_error("fired"))?;
        self.last_fire_record = Some((due, fired));
        Ok(fired)
    }
}

/// Returns when a trigger that ends now stops being visible.
pub(crate) fn visible_until(now: Timestamp, retention_ms: u64) -> Timestamp {
    now.after(Delay::from_millis(retention_ms))
}
