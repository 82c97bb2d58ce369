//! The dispatcher's state of one lane: its read cursor, its ready rows (read but not yet dispatched), and its rows in
//! flight.
//!
//! A lane may have millions of fired rows, so only a window of them is in memory:
//!
//! ```text
//!        floor                          cursor        last fired position
//! removed  |  ended, held or ready rows   |  unread rows  |  rows that have not fired
//! ```
//!
//! A *held* row is under an executor's lease. The *look-ahead* is the limit on a lane's ready rows.
//!
//! Each *member*, an executor of the topic, has its own queue of ready rows, so that a busy executor does not block the
//! others.

mod hot_shards;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Config;
use super::assign::ShardAssignment;
use super::leases::Leases;
use super::proposals::PendingSuccess;
use super::types::{FiredRow, Marks, RowSource, WaitCause};
use crate::injected_bugs::{self, Bug};
use crate::lane::{LaneId, Position};
use crate::store::StoreError;
use crate::time::{Timestamp, Uptime};
use hot_shards::HotShard;

/// Maximum number of rows in one read.
const CHUNK_ROWS_MAX: usize = 1_024;
/// Number of rows that a lane without ready rows may read even if the other lanes use all the memory.
const CHUNK_ROWS_MIN: usize = 16;
/// Maximum number of rows in one read for a hot shard. Such a read may exceed the look-ahead.
pub(super) const REFILL_ROWS_MAX: usize = 256;

/// Whether the earlier deliveries of a row that was taken back from its executor may have had a side effect. The safer
/// case sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DeliverySideEffect {
    /// Their executors have guaranteed that they had none.
    NoEffect,
    PossibleEffect,
}

#[derive(Debug, Default)]
pub(super) struct LaneState {
    pub id: LaneId,
    pub marks: Marks,
    /// The first position that has not been read.
    pub first_unread_position: Position,
    /// Whether there may be fired rows at or after the cursor.
    pub may_have_unread_rows: bool,
    /// A row before this position may already be ready or held, because the cursor was set back or a lease was adopted.
    duplicate_check_until: Position,
    /// Rows that were dispatched, were taken back, and have not ended. They precede the other rows of their shards, so
    /// their number depends on the executors' credit, and not on the backlog. Each has the time of its last delivery.
    /// The side effect is kept for each row, so that one doubt does not spread to the whole lane.
    taken_back: BTreeMap<Position, (DeliverySideEffect, Timestamp)>,
    /// The ready rows of each member of the topic, in order of position.
    queues: Vec<VecDeque<FiredRow>>,
    pub ready_count: usize,
    pub ready_bytes: usize,
    /// Shards with so many waiting rows that they would fill the look-ahead. Only their first rows are ready. The later
    /// ones are dropped from memory, and will be read again.
    pub hot_shards: BTreeMap<u16, HotShard>,
    /// Rows with a concurrency key are deferred if they fired before this log index, because an earlier leader may have
    /// delivered them. 0 after the grace period, in which executors report such deliveries.
    pub defers_concurrency_keys_before_index: u64,
    /// The first deferred row of each shard. It and the later rows of its shard were dropped, and will be read again.
    pub first_deferred_by_shard: BTreeMap<u16, Position>,
    /// Rows that were set aside until an executor is idle, because they must run alone.
    pub suspects: BTreeSet<Position>,
    /// Rows that were dispatched and have not ended.
    pub leased_positions: BTreeSet<Position>,
    /// The latest reason why delivery had to wait.
    pub delivery_wait_cause: Option<WaitCause>,
    /// Whether the last dispatch from this lane left ready rows because the executors were full. Unlike
    /// `delivery_wait_cause`, it stays unchanged when the session of a unary poll closes.
    pub were_executors_full: bool,
    /// The latest reason why firing had to wait.
    pub firing_wait_cause: Option<WaitCause>,
    /// Number of rows that have ended since the last check of the floor.
    pub ended_since_floor_check: u64,
    /// Ended rows between the floor and this position have been removed, where that was worthwhile.
    pub ended_rows_cleared_to: Position,
    /// Whether a command that deletes ended rows, `RaiseFloor` or `ClearCompleted`, is in flight.
    pub is_row_removal_in_flight: bool,
    /// Whether a `Release` command, which advances the released mark, is in flight.
    pub is_release_in_flight: bool,
    /// Whether there may be due rows after the released mark.
    pub may_have_unreleased_due_rows: bool,
    /// A cached count of released but unread rows: (cursor, released mark, count).
    pub cached_released_unread_count: Option<(Position, Position, u64)>,
    /// A cached count of the due rows from a cursor on: (cursor, count). The partition reports it as demand for its
    /// share.
    pub cached_due_row_count: Option<(Position, u32)>,
    /// Successes that wait to be merged into a run.
    pub successes_awaiting_run: Vec<PendingSuccess>,
    /// Number of runs in flight.
    pub runs_in_flight: u32,
    /// The earliest time for the next run, after a proposal has failed.
    pub retry_run_proposal_at: Uptime,
}

impl LaneState {
    pub fn new(id: LaneId) -> Self {
        LaneState { id, may_have_unread_rows: true, may_have_unreleased_due_rows: true, ..LaneState::default() }
    }

    /// Returns the last position that may have fired.
    pub fn last_fired_position(&self, watermark: Timestamp) -> Position {
        let due = Position::last_possible_at(injected_bugs::watermark_unless_bug_enabled(watermark));
        self.marks.released.map_or(due, |released| released.min(due))
    }

    /// Returns whether there may be rows to deliver.
    pub fn has_backlog(&self) -> bool {
        self.ready_count > 0 || self.may_have_unread_rows || !self.hot_shards.is_empty()
    }

    pub fn set_marks(&mut self, marks: Marks) {
        self.marks = marks;
        self.cached_released_unread_count = None;
        self.cached_due_row_count = None;
        self.first_unread_position = self.first_unread_position.max(marks.floor);
        self.may_have_unread_rows = !(injected_bugs::is_enabled(Bug::ForgetsRetryLane) && self.id.class().is_retry());
        self.may_have_unreleased_due_rows = true;
    }

    /// Moves the cursor back to `position`. Rows that are already ready or held will not be queued twice.
    pub fn move_cursor_back(&mut self, position: Position) {
        if position < self.first_unread_position {
            self.duplicate_check_until = self.duplicate_check_until.max(self.first_unread_position);
            self.first_unread_position = position;
            self.may_have_unread_rows = true;
        }
    }

    /// Puts a dispatched row back. The rows that are ready are dropped and read again, so that it keeps its place.
    pub fn put_back_row(&mut self, position: Position, effect: DeliverySideEffect, delivered_at: Timestamp) {
        let first = self.first_position_awaiting_dispatch().map_or(position, |first| first.min(position));
        self.queues.iter_mut().for_each(VecDeque::clear);
        self.hot_shards.clear();
        self.ready_count = 0;
        self.ready_bytes = 0;
        self.move_cursor_back(first);
        self.may_have_unread_rows = true;
        self.cached_due_row_count = None;
        let worst = self.effect_of_taken_back_delivery(position).map_or(effect, |earlier| earlier.max(effect));
        self.taken_back.insert(position, (worst, delivered_at));
    }

    /// Returns true only if this term has never dispatched the row at this position, provided that it is not held.
    pub fn is_first_attempt_never_taken_back(&self, position: Position) -> bool {
        !self.id.class().is_retry() && self.effect_of_taken_back_delivery(position).is_none()
    }

    /// Returns `None` if this term has never taken back the row at this position.
    pub fn effect_of_taken_back_delivery(&self, position: Position) -> Option<DeliverySideEffect> {
        self.taken_back
            .get(&position)
            .map(|(effect, _)| *effect)
            .filter(|_| !injected_bugs::is_enabled(Bug::ForgetsTakeBack))
    }

    /// Returns the time of the last delivery of a row that was taken back.
    pub fn previous_delivery_time(&self, position: Position) -> Option<Timestamp> {
        self.taken_back.get(&position).map(|(_, delivered)| *delivered)
    }

    /// Records that a row has ended or left the lane.
    pub fn record_ended_row(&mut self, position: Position) {
        self.taken_back.remove(&position);
        self.ended_since_floor_check += 1;
    }

    /// Marks a row as dispatched. If an earlier leader dispatched it, it may lie ahead of the cursor.
    pub fn mark_leased(&mut self, position: Position) {
        self.leased_positions.insert(position);
        if position >= self.first_unread_position {
            self.duplicate_check_until = self.duplicate_check_until.max(position.next_possible());
        }
    }

    pub fn first_ready_row(&self, member: usize) -> Option<&FiredRow> {
        self.queues.get(member)?.front()
    }

    pub fn pop_ready_row(&mut self, member: usize) -> Option<FiredRow> {
        let row = self.queues.get_mut(member)?.pop_front()?;
        self.uncount_ready(&row);
        Some(row)
    }

    fn uncount_ready(&mut self, row: &FiredRow) {
        self.ready_count -= 1;
        self.ready_bytes -= row.encoded_trigger.len();
        if let Some(hot) = self.hot_shards.get_mut(&row.shard) {
            hot.ready_count -= 1;
        }
    }

    /// Drops the ready rows of a shard from this position on, to be read again later. Returns how many of its rows
    /// remain.
    pub fn drop_shard_rows(&mut self, shard: u16, from: Position) -> usize {
        let mut kept_rows = 0;
        for queue in &mut self.queues {
            queue.retain(|row| {
                let stays = row.shard != shard || row.position < from;
                kept_rows += usize::from(row.shard == shard && stays);
                self.ready_count -= usize::from(!stays);
                self.ready_bytes -= if stays { 0 } else { row.encoded_trigger.len() };
                stays
            });
        }
        kept_rows
    }

    /// Enables the duplicate check for all rows before the cursor, so that they can be read again.
    pub fn enable_duplicate_check_for_reread(&mut self) {
        self.duplicate_check_until = self.duplicate_check_until.max(self.first_unread_position);
    }

    /// Makes the lane read its deferred rows again.
    pub fn reread_deferred_rows(&mut self) {
        if let Some(first) = std::mem::take(&mut self.first_deferred_by_shard).into_values().min() {
            self.move_cursor_back(first);
            self.delivery_wait_cause = Some(WaitCause::Grace);
        }
    }

    /// Removes a ready row, a deferred row or a suspect, and returns the number of bytes that this frees.
    pub fn remove_ready(&mut self, position: Position) -> usize {
        self.suspects.remove(&position);
        if self.first_deferred_by_shard.values().any(|first| *first == position) {
            self.reread_deferred_rows();
        }
        for queue in &mut self.queues {
            // A row that ends was nearly always dispatched, and so precedes the ready ones.
            if queue.front().is_some_and(|first| first.position <= position)
                && let Ok(index) = queue.binary_search_by_key(&position, |row| row.position)
                && let Some(row) = queue.remove(index)
            {
                self.uncount_ready(&row);
                return row.encoded_trigger.len();
            }
        }
        0
    }

    /// Returns the first row that is ready or a suspect.
    pub fn first_ready_position(&self) -> Option<Position> {
        let heads = self.queues.iter().filter_map(|queue| queue.front());
        heads.map(|row| row.position).chain(self.suspects.first().copied()).min()
    }

    /// Returns the first position before the cursor at which a row may wait for dispatch, whether it is ready,
    /// deferred, or dropped from a hot shard.
    pub fn first_position_awaiting_dispatch(&self) -> Option<Position> {
        let dropped =
            self.hot_shards.values().map(|hot| hot.dropped_from).chain(self.first_deferred_by_shard.values().copied());
        dropped.chain(self.first_ready_position()).min()
    }

    /// Returns a position before which every row has ended.
    pub fn end_of_ended_prefix(&self, watermark: Timestamp) -> Position {
        let waiting =
            self.leased_positions.first().copied().into_iter().chain(self.first_position_awaiting_dispatch()).min();
        let waiting = waiting.filter(|_| !injected_bugs::is_enabled(Bug::RaisesFloorTooFar));
        let position = waiting.map_or(self.first_unread_position, |waiting| waiting.min(self.first_unread_position));
        match self.id.class() {
            // A retry keeps its old generation, so one inserted later in this millisecond may sort before rows that
            // were already read.
            class if class.is_retry() => position.min(Position::first_possible_at(watermark)),
            _ => position,
        }
    }

    /// Redistributes the ready rows among the current members. Without members, drops the rows, to be read again later.
    pub fn redistribute(&mut self, shards: &ShardAssignment) {
        let mut rows: Vec<FiredRow> = self.queues.drain(..).flatten().collect();
        rows.sort_unstable_by_key(|row| row.position);
        self.queues.resize_with(shards.members().len(), VecDeque::new);
        if self.queues.is_empty() {
            self.ready_count = 0;
            self.ready_bytes = 0;
            let dropped_positions = std::mem::take(&mut self.hot_shards).into_values().map(|hot| hot.dropped_from);
            if let Some(first) = rows.first().map(|row| row.position).into_iter().chain(dropped_positions).min() {
                self.move_cursor_back(first);
            }
            return;
        }
        for row in rows {
            if let Some(assignee) = self.assignee(&row, shards) {
                self.queues[assignee].push_back(row);
            }
        }
    }

    /// Returns the member that gets a row. Retries are not ordered by shard, so they rotate among the members.
    fn assignee(&self, row: &FiredRow, shards: &ShardAssignment) -> Option<usize> {
        match self.id.class() {
            class if class.is_retry() => shards.member_for_attempt(row.shard, row.executor_rotation_number()),
            _ => shards.owner(row.shard),
        }
    }

    /// Returns the ready rows of a member, in order.
    pub fn ready_rows(&self, member: usize) -> impl Iterator<Item = &FiredRow> {
        self.queues.get(member).into_iter().flatten()
    }

    /// Moves each ready row of member `from` to the member that `to` returns for it, if any.
    pub fn move_ready_rows(&mut self, from: usize, to: impl Fn(&FiredRow) -> Option<usize>) {
        let Some(queue) = self.queues.get_mut(from) else { return };
        for row in std::mem::take(queue) {
            let queue = &mut self.queues[to(&row).unwrap_or(from)];
            let index = queue.partition_point(|other| other.position < row.position);
            queue.insert(index, row);
        }
    }

    /// Reads a chunk of rows. Returns false if there is no space or nothing to read.
    ///
    /// `total_ready_bytes` is the size of the ready rows of all lanes. The caller keeps it up to date.
    pub fn read_next_chunk(
        &mut self,
        config: &Config,
        watermark: Timestamp,
        total_ready_bytes: usize,
        shards: &ShardAssignment,
        leases: &Leases,
        source: &dyn RowSource,
    ) -> Result<bool, StoreError> {
        let mut rows_max = config.lookahead_rows_max.max(1).saturating_sub(self.ready_count).min(CHUNK_ROWS_MAX);
        let mut bytes_max = config.lookahead_bytes_max.saturating_sub(self.ready_bytes);
        if total_ready_bytes >= config.total_ready_bytes_max {
            rows_max = if self.ready_count == 0 { rows_max.min(CHUNK_ROWS_MIN) } else { 0 };
        } else {
            bytes_max = bytes_max.min(config.total_ready_bytes_max - total_ready_bytes);
        }
        if self.ready_count == 0 {
            bytes_max = bytes_max.max(1);
        }
        let to = self.last_fired_position(watermark);
        if self.first_unread_position > to {
            self.may_have_unread_rows = false;
        }
        if !self.may_have_unread_rows || rows_max == 0 || bytes_max == 0 {
            return Ok(false);
        }
        let mut rows = Vec::with_capacity(rows_max);
        let scanned =
            source.read_unended_rows(self.id, self.first_unread_position, to, rows_max, bytes_max, &mut rows)?;
        self.may_have_unread_rows = scanned.has_more && scanned.last_scanned_position.is_some();
        if let Some(last) = scanned.last_scanned_position {
            self.first_unread_position = self.first_unread_position.max(last.next_possible());
        }
        if !self.may_have_unread_rows {
            self.cached_released_unread_count = Some((self.first_unread_position, to, 0));
        }
        for row in rows {
            self.enqueue(row, shards, leases);
        }
        Ok(true)
    }

    /// Queues a row that was read, unless it is already ready or held, or must be deferred.
    pub fn enqueue(&mut self, row: FiredRow, shards: &ShardAssignment, leases: &Leases) {
        if self.hot_shards.get(&row.shard).is_some_and(|hot| hot.dropped_from <= row.position) {
            return;
        }
        // Search all queues, because a retry may have been moved away from a busy executor.
        let is_ready =
            |queue: &VecDeque<FiredRow>| queue.binary_search_by_key(&row.position, |row| row.position).is_ok();
        let is_duplicate = || {
            leases.get_by_position(self.id, row.position).is_some()
                || self.suspects.contains(&row.position)
                || self.queues.iter().any(is_ready)
        };
        if row.position < self.duplicate_check_until && is_duplicate() {
            return;
        }
        if self.first_deferred_by_shard.get(&row.shard).is_some_and(|first| *first <= row.position) {
            return;
        }
        if row.has_concurrency_key && row.firing_entry.index < self.defers_concurrency_keys_before_index {
            self.first_deferred_by_shard.insert(row.shard, row.position);
            return;
        }
        let Some(queue) = self.assignee(&row, shards).and_then(|assignee| self.queues.get_mut(assignee)) else {
            return;
        };
        let shard = row.shard;
        let bytes = row.encoded_trigger.len();
        if queue.back().is_none_or(|last| last.position < row.position) {
            queue.push_back(row);
        } else {
            let index = queue.partition_point(|other| other.position < row.position);
            queue.insert(index, row);
        }
        self.ready_count += 1;
        self.ready_bytes += bytes;
        if let Some(hot) = self.hot_shards.get_mut(&shard) {
            hot.ready_count += 1;
        }
    }

    /// Returns whether the look-ahead is full.
    pub fn is_lookahead_full(&self, config: &Config) -> bool {
        self.ready_count >= config.lookahead_rows_max.max(1) || self.ready_bytes >= config.lookahead_bytes_max
    }
}
