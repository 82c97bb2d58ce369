//! The leader's commands that move the marks of a lane and delete its ended rows: RaiseFloor, ClearCompleted and
//! Release. [`crate::lane`] explains the marks.

use crate::command::{ClearCompleted, RaiseFloor, Release};
use crate::injected_bugs::{self, Bug};
use crate::keys;
use crate::lane::{Class, LaneId, Position};
use crate::read;
use crate::record::{LaneMarks, encode_released_range};
use crate::reply::{FiringEntry, Reply};
use crate::upgrade::ApplyRule;

use super::history::{self, RemovalCandidate};
use super::{CommandError, PartitionWriter, invalid};

/// Maximum number of rows that one RaiseFloor or ClearCompleted may cover.
const FLOOR_ROWS_MAX: usize = 100_000;

/// Returns the lane with this number and its marks. Rejects a lane of an unknown topic, a blocked lane, and a lane that
/// the feature level does not have.
pub(super) fn require_lane(
    partition: &PartitionWriter<'_, '_>,
    number: u32,
) -> Result<(LaneId, LaneMarks), CommandError> {
    let lane = LaneId::from_number(number).filter(|lane| partition.topics.topic(lane.topic()).is_some());
    let lane = lane
        .filter(|lane| partition.has(ApplyRule::RetryLanesByPriority) || !lane.class().is_priority_retry_or_blocked());
    let lane = lane.filter(|lane| lane.class() != Class::Blocked);
    let lane = lane.ok_or_else(|| invalid("lane", "of a topic of this partition"))?;
    Ok((lane, partition.topics.lane_marks(lane)))
}

/// Raises a lane's floor, after checking that every row before the new floor has ended.
pub(super) fn raise_floor(partition: &mut PartitionWriter<'_, '_>, command: RaiseFloor) -> Result<Reply, CommandError> {
    let (lane, marks) = require_lane(partition, command.lane)?;
    if lane.class() == Class::Dead {
        return Err(invalid("lane", "one that is delivered"));
    }
    let floor = Position::from_due_ms_and_generation(command.due, command.generation);
    if floor <= marks.floor {
        return Ok(Reply::Done);
    }
    // Later commands must be able to insert rows at or after the floor.
    if floor > partition.position_if_due_now() {
        return Err(invalid("due", "not after the watermark"));
    }
    let must_check = !injected_bugs::is_enabled(Bug::RaisesFloorTooFar);
    let rows = history::read_removal_candidates(partition, lane, marks.floor, floor, FLOOR_ROWS_MAX)?
        .filter(|rows| !must_check || rows.iter().all(RemovalCandidate::is_completed))
        .ok_or_else(|| invalid("due", "behind at most 100,000 rows, all of them ended"))?;
    history::write_blocks(partition, lane, &rows)?;
    partition.buffered_store.delete_range(&keys::trigger(lane, marks.floor), &keys::trigger(lane, floor));
    // Also delete the rows that `record_firing_of_held_back` wrote for these positions.
    if read::has_key_between(
        partition.buffered_store,
        &keys::released_range(lane, Position::MIN),
        &keys::released_range(lane, floor),
    )? {
        partition
            .buffered_store
            .delete_range(&keys::released_range(lane, Position::MIN), &keys::released_range(lane, floor));
    }
    partition.set_lane_marks(lane, LaneMarks { floor, ..marks });
    Ok(Reply::Done)
}

/// Removes completed rows that lie between unfinished ones. Their outcomes stay in their runs.
///
/// Every range delete slows down later scans, so it removes only sequences of at least `consecutive_rows_min` rows.
pub(super) fn clear_completed_above_floor(
    partition: &mut PartitionWriter<'_, '_>,
    command: ClearCompleted,
) -> Result<Reply, CommandError> {
    let (lane, marks) = require_lane(partition, command.lane)?;
    if !lane.class().is_first_attempt() {
        return Err(invalid("lane", "of first attempts"));
    }
    let from = Position::from_due_ms_and_generation(command.from_due, command.from_generation).max(marks.floor);
    let to = Position::from_due_ms_and_generation(command.due, command.generation);
    if to > partition.position_if_due_now() {
        return Err(invalid("due", "not after the watermark"));
    }
    let rows = history::read_removal_candidates(partition, lane, from, to, FLOOR_ROWS_MAX)?
        .ok_or_else(|| invalid("due", "behind at most 100,000 rows"))?;
    for stretch in rows.chunk_by(|row, next| row.is_completed() == next.is_completed()) {
        let first = stretch[0].position;
        let last = stretch[stretch.len() - 1].position;
        if stretch[0].is_completed() && stretch.len() >= command.consecutive_rows_min as usize {
            history::write_blocks(partition, lane, stretch)?;
            partition
                .buffered_store
                .delete_range(&keys::trigger(lane, first), &keys::trigger(lane, last.next_possible()));
            // The cache tracks how far due rows have been removed from each lane.
            partition.cache.record_removal_before(lane, last.next_possible());
        }
    }
    Ok(Reply::Done)
}

/// Lets a rate-limited lane fire up to a position.
pub(super) fn advance_released_mark(
    partition: &mut PartitionWriter<'_, '_>,
    command: Release,
) -> Result<Reply, CommandError> {
    let (lane, marks) = require_lane(partition, command.lane)?;
    let topic = partition.topic_of(lane)?;
    let old_mark = marks.released.filter(|_| topic.settings.rate_milli_per_second > 0 && !topic.is_paused());
    let old_mark = old_mark.ok_or_else(|| invalid("lane", "rate-limited and not paused"))?;
    if command.due > partition.now.as_millis() {
        return Err(invalid("due", "not after the watermark"));
    }
    // Stop at this point of the log, so that triggers created later in this millisecond are not released.
    let new_mark =
        Position::from_due_ms_and_generation(command.due, command.generation).min(partition.position_if_due_now());
    if new_mark > old_mark {
        record_firing_of_held_back(partition, lane, old_mark, new_mark);
        partition.set_lane_marks(lane, LaneMarks { released: Some(new_mark), ..marks });
    }
    Ok(Reply::Done)
}

/// Records that this entry fired the held-back positions after `old_mark`, up to and including `new_mark`.
pub(super) fn record_firing_of_held_back(
    partition: &mut PartitionWriter<'_, '_>,
    lane: LaneId,
    old_mark: Position,
    new_mark: Position,
) {
    // A row in a retry lane already stores the entry that first fired its trigger, so it needs no such record.
    if !lane.class().is_retry() {
        let fired = FiringEntry { time: partition.now, index: partition.log_index };
        partition.buffered_store.put(&keys::released_range(lane, new_mark), encode_released_range(old_mark, fired));
        partition.cache.mark_may_have_released_ranges(lane);
    }
}
