//! Scans of lanes, for the dispatcher.
//!
//! A trigger that was completed in a run keeps its own row until the lane's floor passes it. So a scan for work must
//! also read the runs, and leave out the rows that they contain.
//!
//! A run's row covers triggers with the same due time and the same *scheduling entry*: the log entry that created them.
//! It lists their *places* in that entry.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;

use crate::dispatcher::{FiredRow, ScanProgress, shard_of};
use crate::keys;
use crate::lane::{Class, Generation, LaneId, Position};
use crate::record::{Run, Trigger, TriggerRef, corrupt_row_error, decode_id_and_trigger, decode_trigger_id};
use crate::reply::FiringEntry;
use crate::state::trigger_state::{self, FiringEntryFinder};
use crate::store::{Read, StoreError, break_if, try_scan};
use crate::time::{Delay, SCHEDULING_HORIZON, Timestamp};

use super::{lane_marks, meta, sparse, topics};

/// A larger row counts as several in a removal, which so covers at most 8 MiB by default.
const BYTES_PER_WEIGHT: usize = 2 << 10;

/// A fired trigger that has not ended.
#[derive(Clone, Debug, PartialEq)]
pub struct DueRow {
    pub lane: LaneId,
    pub position: Position,
    /// The trigger's id. The lane determines its namespace and topic.
    pub id: String,
    /// The due time of this generation. In a retry lane, it differs from the position's time.
    pub due: Timestamp,
    /// The entry that first fired it.
    pub firing_entry: FiringEntry,
    /// The next delivery is attempt `failed_attempts + 1`.
    pub failed_attempts: u32,
    pub trigger: Trigger,
}

/// Part of a lane.
#[derive(Clone, Debug, PartialEq)]
pub struct DueRows {
    pub rows: Vec<DueRow>,
    /// The last position scanned, even if its row was omitted.
    pub last_scanned: Option<Position>,
    /// The `after` argument for the next call, or `None` if the whole range has been read.
    pub next_after: Option<Position>,
}

/// Returns the fired rows of a lane that have not ended, with `after < position <= up_to`, in order.
///
/// Stops at `rows_max` rows or `bytes_max` bytes, but always reads at least one row. The range is clamped to start at
/// the lane's floor and to end at the last fired position.
pub fn fired_unfinished_rows(
    store: &dyn Read,
    lane: LaneId,
    after: Position,
    up_to: Position,
    rows_max: usize,
    bytes_max: usize,
) -> Result<DueRows, StoreError> {
    let copy = |_, value: &[u8]| Ok(Bytes::copy_from_slice(value));
    let (matches, scanned) = unfinished_rows(store, lane, after.next_possible()..=up_to, rows_max, bytes_max, copy)?;
    let mut fire_records = FiringEntryFinder::new(lane);
    let rows = matches.iter().map(|(position, value)| decode_due_row(store, &mut fire_records, lane, *position, value));
    let last_scanned = scanned.last_scanned_position;
    let next = scanned.last_scanned_position.filter(|_| scanned.has_more);
    Ok(DueRows { rows: rows.collect::<Result<_, _>>()?, last_scanned, next_after: next })
}

/// Like [`fired_unfinished_rows`], but appends the rows in the dispatcher's form, and decodes only what that needs.
pub fn rows_to_deliver(
    store: &dyn Read,
    lane: LaneId,
    range: RangeInclusive<Position>,
    rows_max: usize,
    bytes_max: usize,
    rows: &mut Vec<FiredRow>,
) -> Result<ScanProgress, StoreError> {
    let (matches, scanned) = unfinished_rows(store, lane, range, rows_max, bytes_max, decode_dispatcher_row)?;
    let mut fire_records = FiringEntryFinder::new(lane);
    rows.reserve(matches.len());
    for (position, (row, stores_firing)) in matches {
        let fired = if stores_firing { row.firing_entry } else { fire_records.entry_that_fired(store, position)? };
        rows.push(FiredRow { firing_entry: fired, ..row });
    }
    Ok(scanned)
}

/// Decodes a row for the dispatcher, and returns whether its `firing_entry` is valid. Only a retry stores the entry
/// that first fired it.
fn decode_dispatcher_row(position: Position, value: &[u8]) -> Result<(FiredRow, bool), StoreError> {
    let id = decode_trigger_id(value)?;
    // The row begins with a version byte, the length of the id, and the id.
    let value = &value[2 + id.len()..];
    let trigger = TriggerRef::parse(value).ok_or_else(|| corrupt_row_error("trigger"))?;
    // The state of earlier attempts, which only a retry has.
    let history = trigger.attempt_history.as_deref();
    let first_due = history.map_or(position.due, |history| Timestamp::from_millis(history.first_due_ms));
    let row = FiredRow {
        position,
        id: id.into(),
        shard: shard_of(if trigger.shard_key.is_empty() { id } else { trigger.shard_key }.as_bytes()),
        attempt: history.map_or(0, |progress| progress.failed_attempts) + 1,
        // 0 means that the topic's limit applies.
        max_attempts: trigger.retry.map_or(0, |policy| policy.max_attempts),
        expired_leases: history.map_or(0, |progress| progress.expired_leases),
        snoozes: history.map_or(0, |progress| progress.snoozes),
        firing_entry: history.map_or(FiringEntry { time: Timestamp::MIN, index: 0 }, trigger_state::first_firing_entry),
        deadline_terms: trigger.deadline_terms(id, first_due),
        // How far its links have moved it past its own due time.
        delay_by_links: Delay::from_millis(trigger.blocked_ms),
        has_links: trigger.has_links,
        has_concurrency_key: trigger.has_concurrency_key,
        encoded_trigger: Bytes::copy_from_slice(value),
    };
    Ok((row, history.is_some()))
}

/// Converts the fired rows of a range with `read`, and returns those that have not ended.
fn unfinished_rows<T>(
    store: &dyn Read,
    lane: LaneId,
    range: RangeInclusive<Position>,
    rows_max: usize,
    bytes_max: usize,
    read: impl Fn(Position, &[u8]) -> Result<T, StoreError>,
) -> Result<(Vec<(Position, T)>, ScanProgress), StoreError> {
    let marks = lane_marks(store, lane)?;
    let from = marks.floor.max(*range.start());
    let up_to = marks.fired_up_to(meta(store)?.watermark()).min(*range.end());
    let mut matches = Vec::new();
    let mut bytes = 0;
    let mut more = false;
    let mut first_error = None;
    scan_lane(store, lane, from, up_to, |position, value| {
        more = !matches.is_empty() && (matches.len() >= rows_max || bytes + value.len() > bytes_max);
        bytes += value.len();
        if !more {
            first_error = read(position, value).map(|row| matches.push((position, row))).err();
        }
        break_if(more || first_error.is_some())
    })?;
    if let Some(error) = first_error {
        return Err(error);
    }
    let positions: Vec<_> = matches.iter().map(|&(position, _)| position).collect();
    let mut completed = which_completed_in_runs(store, lane, &positions)?.into_iter();
    matches.retain(|_| completed.next() == Some(false));
    Ok((matches, ScanProgress { last_scanned_position: positions.last().copied(), has_more: more }))
}

/// Decodes the row of a trigger that has fired and not ended. Call it in order of position within a lane.
pub(super) fn decode_due_row(
    store: &dyn Read,
    fire_records: &mut FiringEntryFinder,
    lane: LaneId,
    position: Position,
    value: &Bytes,
) -> Result<DueRow, StoreError> {
    let (id, trigger) = decode_id_and_trigger(value)?;
    let (due, fired, failed_attempts) = match &trigger.attempt_history {
        Some(history) => (
            Timestamp::from_millis(history.first_due_ms),
            trigger_state::first_firing_entry(history),
            history.failed_attempts,
        ),
        None => (position.due, fire_records.entry_that_fired(store, position)?, 0),
    };
    Ok(DueRow { lane, position, id, due, firing_entry: fired, failed_attempts, trigger })
}

/// Returns up to `max` positions of a lane with `after < position <= up_to`, in order. They include rows after the
/// released mark, and completed rows above the floor. The dispatcher uses this to decide how far to release a
/// rate-limited lane.
pub fn positions_in_range(
    store: &dyn Read,
    lane: LaneId,
    after: Position,
    up_to: Position,
    max: usize,
) -> Result<Vec<Position>, StoreError> {
    let from = after.next_possible().max(lane_marks(store, lane)?.floor);
    let mut positions = Vec::new();
    scan_lane(store, lane, from, up_to, |position, _| {
        if positions.len() == max {
            return ControlFlow::Break(());
        }
        positions.push(position);
        ControlFlow::Continue(())
    })?;
    Ok(positions)
}

/// Implements [`RowSource::last_position_and_weight`](crate::dispatcher::RowSource::last_position_and_weight).
pub fn last_position_and_weight(
    store: &dyn Read,
    lane: LaneId,
    range: RangeInclusive<Position>,
    weight_max: usize,
) -> Result<Option<(Position, usize)>, StoreError> {
    let from = lane_marks(store, lane)?.floor.max(*range.start());
    let mut last = None;
    let mut weight = 0;
    scan_lane(store, lane, from, *range.end(), |position, row| {
        last = Some(position);
        weight += row.len().div_ceil(BYTES_PER_WEIGHT);
        break_if(weight >= weight_max)
    })?;
    Ok(last.map(|last| (last, weight)))
}

/// Returns the positions and ids of at most `max` rows of a lane, from `from` on, that are due before `end`. It does
/// not read runs, so a fired row in the result may have completed.
pub fn ids_due_before(
    store: &dyn Read,
    lane: LaneId,
    from: Position,
    end: Timestamp,
    max: usize,
) -> Result<Vec<(Position, String)>, StoreError> {
    let mut matches = Vec::new();
    scan_lane(store, lane, from, Position::last_possible_at(end), |position, value| {
        if position.due >= end || matches.len() >= max {
            return ControlFlow::Break(());
        }
        matches.push(decode_trigger_id(value).map(|id| (position, id.to_owned())));
        ControlFlow::Continue(())
    })?;
    matches.into_iter().collect()
}

/// Returns the ids and generations of a namespace's triggers that begin with `prefix` and are due or wait for a retry.
/// Some of them may have completed a moment ago. The cost grows with the namespace's backlog, not with its history.
pub fn due_or_retrying_by_id_prefix(
    store: &dyn Read,
    namespace: &str,
    prefix: &str,
) -> Result<Vec<(String, Generation)>, StoreError> {
    let due = Position::last_possible_at(meta(store)?.watermark());
    let mut matches = Vec::new();
    for topic in topics(store)?.iter().filter(|topic| topic.namespace == namespace) {
        for class in Class::DELIVERABLE {
            // A retry counts even if it is not due yet, so its lane is read to the latest possible due time.
            let up_to =
                if class.is_retry() { Position::last_possible_at(due.due.after(SCHEDULING_HORIZON)) } else { due };
            scan_lane(store, topic.lane(class), topic.lane_marks[class as usize].floor, up_to, |position, value| {
                let id = decode_trigger_id(value).ok().filter(|id| id.starts_with(prefix));
                matches.extend(id.map(|id| (id.to_owned(), position.generation)));
                ControlFlow::Continue(())
            })?;
        }
    }
    Ok(matches)
}

/// Returns the positions at or after `from` that were completed in runs, in order. It stops after `max` positions plus
/// the rest of the last run. A new leader starts at the lane's floor.
pub fn positions_completed_in_runs(
    store: &dyn Read,
    lane: LaneId,
    from: Position,
    max: usize,
) -> Result<Vec<Position>, StoreError> {
    let mut positions = Vec::new();
    let mut last = None;
    scan_runs(store, lane, from, &keys::first_key_after_lane(keys::RUN, lane), |due, scheduling_index, run| {
        // Keep runs with the same due time and scheduling entry together, so that continuing after the last position
        // misses nothing.
        if positions.len() >= max && last != Some((due, scheduling_index)) {
            return ControlFlow::Break(());
        }
        last = Some((due, scheduling_index));
        positions.extend(positions_in_run(due, scheduling_index, run).filter(|&position| position >= from));
        ControlFlow::Continue(())
    })?;
    positions.sort_unstable();
    Ok(positions)
}

/// Returns the first `max` positions of a lane with `from <= position < to`.
pub(super) fn first_positions(
    store: &dyn Read,
    lane: LaneId,
    from: Position,
    to: Position,
    max: usize,
) -> Result<Vec<Position>, StoreError> {
    let mut rows = Vec::new();
    store.scan(&keys::trigger(lane, from), &keys::trigger(lane, to), &mut |key, _| {
        rows.extend(keys::position_of(key));
        break_if(rows.len() >= max)
    })?;
    Ok(rows)
}

/// Returns for each of these sorted positions whether it was completed in a run. It reads only the runs that can
/// contain them.
pub(crate) fn which_completed_in_runs(
    store: &dyn Read,
    lane: LaneId,
    positions: &[Position],
) -> Result<Vec<bool>, StoreError> {
    let mut completed = vec![false; positions.len()];
    visit_completed_in_runs(store, lane, positions, |index, _| completed[index] = true)?;
    Ok(completed)
}

/// Visits the index of each of these sorted positions that was completed in a run, with that run.
pub(crate) fn visit_completed_in_runs(
    store: &dyn Read,
    lane: LaneId,
    positions: &[Position],
    mut visit: impl FnMut(usize, &Run),
) -> Result<(), StoreError> {
    if !lane.class().is_first_attempt() {
        return Ok(());
    }
    let due_and_scheduling_index = |position: &Position| (position.due, position.generation.log_index());
    let mut ranges = Vec::new();
    let mut offsets_and_positions = Vec::new();
    let mut offset = 0;
    for positions in positions.chunk_by(|one, next| due_and_scheduling_index(one) == due_and_scheduling_index(next)) {
        ranges.push(keys::run_range(lane, positions[0]));
        offsets_and_positions.push((offset, positions));
        offset += positions.len();
    }
    sparse::visit_ranges(store, &ranges, |range_index, _, value| {
        let (offset, positions) = offsets_and_positions[range_index];
        let run = Run::decode(value)?;
        for place in run.places_in_entry() {
            if let Ok(index) =
                positions.binary_search_by_key(&place, |position| position.generation.place_in_entry().into())
            {
                visit(offset + index, &run);
            }
        }
        Ok(())
    })
}

pub(super) fn positions_in_run(due: Timestamp, scheduling_index: u64, run: &Run) -> impl Iterator<Item = Position> {
    // A place above the limit is corrupt, and no generation can refer to it.
    let places = run.places_in_entry().filter(|&place| (place as usize) < Generation::GENERATIONS_PER_ENTRY_MAX);
    places.map(move |place| Position { due, generation: Generation::new(scheduling_index, place as usize) })
}

fn scan_lane(
    store: &dyn Read,
    lane: LaneId,
    from: Position,
    up_to: Position,
    mut visit: impl FnMut(Position, &[u8]) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    try_scan(store, &keys::trigger(lane, from), &keys::trigger(lane, up_to.next_possible()), |key, value| {
        Ok(visit(keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?, value))
    })
}

/// Visits the runs that can contain `from` or a later position, up to the key `to`.
pub(super) fn scan_runs(
    store: &dyn Read,
    lane: LaneId,
    from: Position,
    to: &[u8],
    mut visit: impl FnMut(Timestamp, u64, &Run) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    try_scan(store, &keys::first_run_key_for(lane, from), to, |key, value| {
        let (due, scheduling_index, _) = keys::decode_run_key(key).ok_or_else(|| corrupt_row_error("run"))?;
        Ok(visit(due, scheduling_index, &Run::decode(value)?))
    })
}
