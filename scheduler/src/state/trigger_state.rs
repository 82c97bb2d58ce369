//! Derives the state of a trigger from its rows and the watermark. All commands and queries use this module.

use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{LaneId, Position};
use crate::record::{
    History, IdRecord, Lane, Progress, Run, Stage, Trigger, corrupt, decode_fired, decode_history, decode_release,
    decode_trigger,
};
use crate::reply::{Fired, Outcome, Receipt};
use crate::state::cache::Cache;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};

/// The partition state that is needed besides the trigger's own rows.
#[derive(Clone, Copy)]
pub(crate) struct PartitionState<'a> {
    pub watermark: Timestamp,
    /// The marks of the trigger's lane.
    pub lane: Lane,
    /// Available only during apply.
    pub cache: Option<&'a Cache>,
}

#[derive(Clone, Debug)]
pub(crate) enum TriggerState {
    /// Not due yet, blocked by its links, or held back by a pause or a rate limit.
    Scheduled,
    Fired(Fired),
    /// Completed in a run.
    Completed(Receipt),
    Retrying,
    Dead,
    Ended,
}

/// Returns the state of an id's trigger, or `None` if it is past its retention.
///
/// The result depends only on replicated rows and the watermark, not on whether the sweep or a compaction has run.
pub(crate) fn state_of(
    store: &dyn Read,
    partition: PartitionState<'_>,
    record: &IdRecord,
) -> Result<Option<TriggerState>, StoreError> {
    match record.stage {
        Stage::Live => live_state(store, partition, record.lane, record.position),
        Stage::Blocked => Ok(Some(TriggerState::Scheduled)),
        Stage::Retry => Ok(Some(TriggerState::Retrying)),
        Stage::Dead => Ok(Some(TriggerState::Dead)),
        Stage::Ended => Ok((record.visible_until > partition.watermark).then_some(TriggerState::Ended)),
    }
}

fn live_state(
    store: &dyn Read,
    partition: PartitionState<'_>,
    lane: LaneId,
    position: Position,
) -> Result<Option<TriggerState>, StoreError> {
    if !partition.lane.has_fired(position, partition.watermark) {
        return Ok(Some(TriggerState::Scheduled));
    }
    if position < partition.lane.forgotten {
        return Ok(None);
    }
    let has_runs = partition.cache.is_none_or(|cache| !cache.without_runs(lane));
    if has_runs && let Some((completing, run)) = find_run(store, lane, position)? {
        let visible = run.visible_until > partition.watermark;
        return if visible {
            Ok(Some(TriggerState::Completed(run_receipt(position, completing, &run)?)))
        } else {
            Ok(None)
        };
    }
    if position < partition.lane.floor {
        return Ok(None);
    }
    Ok(Some(TriggerState::Fired(FireRecords { cache: partition.cache, ..FireRecords::new(lane) }.at(store, position)?)))
}

/// Returns the run that contains this position, with the index of the entry that completed it.
pub(crate) fn find_run(store: &dyn Read, lane: LaneId, position: Position) -> Result<Option<(u64, Run)>, StoreError> {
    let index = position.generation.index();
    let mut found = Ok(None);
    let (from, to) = (keys::run(lane, position.due, index, 0), keys::run(lane, position.due, index + 1, 0));
    store.scan(&from, &to, &mut |key, value| {
        let run = keys::run_fields(key)
            .ok_or_else(|| corrupt("run"))
            .and_then(|(_, _, completing)| Ok((completing, Run::decode(value)?)));
        match run {
            Ok((_, run)) if run.find(position.generation.place()).is_none() => return ControlFlow::Continue(()),
            run => found = run.map(Some),
        }
        ControlFlow::Break(())
    })?;
    found
}

/// Returns the receipt of a trigger that was completed in a run.
pub(crate) fn run_receipt(position: Position, completing: u64, run: &Run) -> Result<Receipt, StoreError> {
    let (group, item) = run.find(position.generation.place()).ok_or_else(|| corrupt("run"))?;
    Ok(Receipt {
        log_index: completing,
        generation: position.generation,
        due: position.due,
        fired: Some(group.fired()),
        outcome: Outcome::Completed,
        decided: run.decided,
        executor: group.executor(item).to_owned(),
        attempt: 1,
        token: Some(group.token(item)),
    })
}

/// Reads the trigger row that an id row refers to. A missing row means corruption.
pub(crate) fn row(store: &dyn Read, lane: LaneId, position: Position) -> Result<(String, Trigger), StoreError> {
    decode_trigger(&store.get(&keys::due(lane, position))?.ok_or_else(|| corrupt("trigger"))?)
}

/// Reads the history row of a trigger that ended individually.
pub(crate) fn history(store: &dyn Read, record: &IdRecord) -> Result<History, StoreError> {
    store
        .get(&keys::history(record.lane, record.position))?
        .map_or_else(|| Ok(History::default()), |row| decode_history(&row))
}

/// Returns the receipt of the id's first Schedule.
pub(crate) fn first_receipt(record: &IdRecord) -> Receipt {
    let (generation, due) = match record.tail.origin {
        Some(origin) => (crate::lane::Generation::from_number(origin.generation), Timestamp::from_millis(origin.due)),
        None => (record.position.generation, record.position.due),
    };
    scheduled(Position { due, generation }, record.created)
}

/// Returns the receipt for a trigger's current state.
pub(crate) fn receipt(store: &dyn Read, record: &IdRecord, state: &TriggerState) -> Result<Receipt, StoreError> {
    match state {
        TriggerState::Completed(receipt) => Ok(receipt.clone()),
        TriggerState::Fired(fired) => Ok(fired_receipt(record.position, *fired)),
        TriggerState::Ended => record.tail.ended.as_ref().ok_or_else(|| corrupt("id"))?.receipt(),
        TriggerState::Scheduled => {
            let (_, trigger) = row(store, record.lane, record.position)?;
            Ok(scheduled_receipt(record.position, &trigger))
        }
        TriggerState::Retrying | TriggerState::Dead => {
            let (_, trigger) = row(store, record.lane, record.position)?;
            let outcome = if matches!(state, TriggerState::Dead) { Outcome::DeadLettered } else { Outcome::Retrying };
            Ok(progress_receipt(record.position, progress(&trigger)?, outcome))
        }
    }
}

fn scheduled(position: Position, decided: Timestamp) -> Receipt {
    Receipt {
        log_index: position.generation.index(),
        generation: position.generation,
        due: position.due,
        fired: None,
        outcome: Outcome::Scheduled,
        decided,
        executor: String::new(),
        attempt: 0,
        token: None,
    }
}

/// Returns the receipt of a generation that has not fired, which is also that of the command that created it.
pub(crate) fn scheduled_receipt(position: Position, trigger: &Trigger) -> Receipt {
    let decided = trigger.moved_plus_one.checked_sub(1).unwrap_or(trigger.created);
    scheduled(position, Timestamp::from_millis(decided))
}

/// Returns the receipt of a generation that has fired and has no outcome yet.
pub(crate) fn fired_receipt(position: Position, fired: Fired) -> Receipt {
    Receipt { log_index: fired.index, fired: Some(fired), outcome: Outcome::Fired, ..scheduled(position, fired.time) }
}

/// Returns the receipt of a generation whose last attempt failed.
pub(crate) fn progress_receipt(position: Position, progress: &Progress, outcome: Outcome) -> Receipt {
    Receipt {
        log_index: progress.log_index,
        generation: position.generation,
        due: Timestamp::from_millis(progress.due),
        fired: Some(first_fired(progress)),
        outcome,
        decided: Timestamp::from_millis(progress.decided),
        executor: progress.executor.clone(),
        attempt: progress.attempt,
        token: progress.token,
    }
}

/// Returns the entry that first fired a trigger in a retry or dead lane.
pub(crate) fn first_fired(progress: &Progress) -> Fired {
    Fired { time: Timestamp::from_millis(progress.fired_time), index: progress.fired_index }
}

/// Returns the attempt history of a row in a retry or dead lane.
pub(crate) fn progress(trigger: &Trigger) -> Result<&Progress, StoreError> {
    trigger.progress.as_ref().ok_or_else(|| corrupt("trigger"))
}

/// Finds the entries that fired the rows of a lane. It caches its last read, so lookups in ascending order rarely touch
/// the store.
pub(crate) struct FireRecords<'a> {
    lane: LaneId,
    cache: Option<&'a Cache>,
    /// The position of the last lookup, and the first release at or after it.
    release: Option<(Position, Option<Release>)>,
    /// The time of the last lookup, and the first fire record at or after it.
    entry: Option<(Timestamp, Fired)>,
}

#[derive(Clone, Copy)]
struct Release {
    lower: Position,
    upper: Position,
    fired: Fired,
}

impl FireRecords<'_> {
    pub fn new(lane: LaneId) -> Self {
        FireRecords { lane, cache: None, release: None, entry: None }
    }

    /// Returns the entry that fired the row at this position. The row must have fired.
    pub fn at(&mut self, store: &dyn Read, position: Position) -> Result<Fired, StoreError> {
        if let Some(release) = self.release_at(store, position)?
            && release.lower < position
        {
            return Ok(release.fired);
        }
        let fired = self.entry_at(store, position.due)?;
        // Several entries can have the same time. A row created by a later one of them was fired by that entry.
        Ok(Fired { time: fired.time, index: fired.index.max(position.generation.index()) })
    }

    fn release_at(&mut self, store: &dyn Read, position: Position) -> Result<Option<Release>, StoreError> {
        if self.cache.is_some_and(|cache| cache.without_releases(self.lane)) {
            return Ok(None);
        }
        if let Some((from, release)) = self.release
            && from <= position
            && release.is_none_or(|release| position <= release.upper)
        {
            return Ok(release);
        }
        let mut found = Ok(None);
        let (from, to) = (keys::released(self.lane, position), keys::lane_end(keys::REL, self.lane));
        store.scan(&from, &to, &mut |key, value| {
            found = keys::position_of(key).ok_or_else(|| corrupt("release")).and_then(|upper| {
                let (lower, fired) = decode_release(value)?;
                Ok(Some(Release { lower, upper, fired }))
            });
            ControlFlow::Break(())
        })?;
        let release = found?;
        self.release = Some((position, release));
        Ok(release)
    }

    fn entry_at(&mut self, store: &dyn Read, due: Timestamp) -> Result<Fired, StoreError> {
        if let Some(fired) = self.cache.and_then(|cache| cache.fired(due)) {
            return Ok(fired);
        }
        if let Some((from, fired)) = self.entry
            && from <= due
            && due <= fired.time
        {
            return Ok(fired);
        }
        let mut found = Err(corrupt("fired"));
        store.scan(&keys::fired(due), &[keys::FIRED + 1], &mut |key, value| {
            found = keys::fired_time(key).ok_or_else(|| corrupt("fired")).and_then(|time| {
                let index = decode_fired(value)?;
                Ok(Fired { time, index })
            });
            ControlFlow::Break(())
        })?;
        let fired = found?;
        self.entry = Some((due, fired));
        Ok(fired)
    }
}

/// Returns when a trigger that ends now stops being visible.
pub(crate) fn visible_until(now: Timestamp, retention_ms: u64) -> Timestamp {
    now.after(Delay::from_millis(retention_ms))
}
