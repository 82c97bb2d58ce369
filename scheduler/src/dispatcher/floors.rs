//! Raises floors: removes the ended rows at the start of a lane, a bounded number at a time.
//!
//! One slow attempt keeps the floor of its lane from passing it. Rows that end after it are removed anyway, or the next
//! leader would have to read them all. During a burst, removal is postponed in favour of delivery, up to a limit.
//!
//! ```text
//! floor
//!   e e e e H e e e e e e r r      e: ended, H: held by a slow attempt, r: ready
//!   '-----'   '---------'
//!  RaiseFloor  ClearCompleted
//! ```

use std::collections::BTreeSet;

use super::lanes::LaneState;
use super::proposals::{Proposal, Proposals};
use super::types::RowSource;
use super::{Dispatcher, Topics};
use crate::command::{ClearCompleted, CommandKind, RaiseFloor};
use crate::lane::{LaneId, Position, TopicId};
use crate::reply::Reply;
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

/// Maximum number of unfinished rows within the range of one `ClearCompleted` command.
const UNFINISHED_ROWS_MAX: usize = 64;
/// Shorter stretches of ended rows stay until the floor passes them.
const CONSECUTIVE_ROWS_MIN: u32 = 64;

/// `Config::rows_per_removal` is the most rows that one command removes. To remove a row, every replica reads it again,
/// which slows down a burst of deliveries. So a lane whose floor can rise waits until this multiple of
/// `rows_per_removal` has ended, or for [`Dispatcher::raise_floors`].
const POSTPONE_FACTOR: u64 = 8;

/// The most removals for one call of [`Dispatcher::raise_floors`]. With hundreds of quiet topics, every job would
/// otherwise cost a range delete, and each of those slows down later reads.
const REMOVALS_PER_ROUND_MAX: usize = 16;

/// A proposed removal of rows from a lane.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowRemoval {
    /// The start of the range. `None` means that it starts at the floor, which is raised.
    from: Option<Position>,
    /// The first position that stays.
    to: Position,
    /// Whether more rows remain than one command removes.
    has_more: bool,
}

impl RowRemoval {
    fn command(&self, lane: LaneId) -> CommandKind {
        let lane = lane.number();
        let due = self.to.due.as_millis();
        let generation = self.to.generation.number();
        match self.from {
            None => CommandKind::RaiseFloor(RaiseFloor { lane, due, generation }),
            Some(from) => {
                let from_due = from.due.as_millis();
                let from_generation = from.generation.number();
                CommandKind::ClearCompleted(ClearCompleted {
                    lane,
                    from_due,
                    from_generation,
                    due,
                    generation,
                    consecutive_rows_min: CONSECUTIVE_ROWS_MIN,
                })
            }
        }
    }
}

impl LaneState {
    /// Returns how many rows must end before a removal starts by itself. Removal of the rows after a slow attempt is
    /// never postponed, because one `ClearCompleted` covers too few rows to catch up later.
    fn removal_threshold(&self, rows_per_removal: u64, watermark: Timestamp) -> u64 {
        let can_raise_floor = self.end_of_ended_prefix(watermark) > self.marks.floor;
        if can_raise_floor { rows_per_removal.saturating_mul(POSTPONE_FACTOR) } else { rows_per_removal }
    }

    /// Returns the next range to remove, of at most `rows_max` rows.
    fn next_removal(
        &mut self,
        watermark: Timestamp,
        supports_clear_completed: bool,
        rows_max: usize,
        source: &dyn RowSource,
    ) -> Result<Option<RowRemoval>, StoreError> {
        let floor = self.marks.floor;
        let ended = self.end_of_ended_prefix(watermark);
        if ended > floor {
            let (to, _, has_more) = count_first_rows(source, self.id, floor, ended, rows_max)?;
            return Ok(Some(RowRemoval { from: None, to, has_more }));
        }
        if !supports_clear_completed || !self.id.class().is_first_attempt() {
            return Ok(None);
        }
        let from = self.ended_rows_cleared_to.max(floor);
        let unfinished_limit = self.leased_positions.range(from..).nth(UNFINISHED_ROWS_MAX).copied();
        let dispatched_until = self
            .first_position_awaiting_dispatch()
            .map_or(self.first_unread_position, |waiting| waiting.min(self.first_unread_position));
        let to = unfinished_limit.map_or(dispatched_until, |unfinished_limit| unfinished_limit.min(dispatched_until));
        if to <= from {
            return Ok(None);
        }
        let (to, rows, has_more) = count_first_rows(source, self.id, from, to, rows_max)?;
        if rows >= rows_max / 4 {
            return Ok(Some(RowRemoval { from: Some(from), to, has_more }));
        }
        if unfinished_limit.is_some() {
            // Too few ended rows lie between the slow attempts, so continue after them.
            self.ended_rows_cleared_to = to;
        }
        Ok(None)
    }
}

/// Counts up to `rows_max` rows from `from`. Returns the position after them (at most `to`), their number, and whether
/// more may follow before `to`.
fn count_first_rows(
    source: &dyn RowSource,
    lane: LaneId,
    from: Position,
    to: Position,
    rows_max: usize,
) -> Result<(Position, usize, bool), StoreError> {
    match source.last_position_and_weight(lane, from, to, rows_max)? {
        Some((last, rows)) if rows >= rows_max && last.next_possible() < to => Ok((last.next_possible(), rows, true)),
        found => Ok((to, found.map_or(0, |(_, rows)| rows), false)),
    }
}

impl Dispatcher {
    /// Sets the feature level in force, which determines the commands that may be proposed.
    pub fn set_feature_level(&mut self, level: u32) {
        self.feature_level = level;
    }

    /// Makes the next [`Dispatcher::poll`] propose to raise the floors that can move, in turns if there are many. Call
    /// it occasionally, so that a quiet lane does not keep its last rows forever.
    pub fn raise_floors(&mut self) {
        self.floors.raise_all = true;
    }

    /// Returns whether lanes wait for the next call of [`Dispatcher::raise_floors`].
    pub fn has_postponed_floors(&self) -> bool {
        self.floors.first_postponed_lane.is_some()
    }
}

/// Decides when the ended rows of each lane are removed.
#[derive(Debug, Default)]
pub(super) struct FloorRaiser {
    /// Lanes in which rows have ended.
    lanes_with_ended_rows: BTreeSet<LaneId>,
    /// Whether the next call of `propose_removal_of_ended_rows` tries every lane, however few of its rows have ended.
    raise_all: bool,
    first_postponed_lane: Option<LaneId>,
}

impl FloorRaiser {
    pub fn record_ended_rows(&mut self, lane: LaneId) {
        self.lanes_with_ended_rows.insert(lane);
    }

    pub fn forget_topic(&mut self, id: TopicId) {
        self.lanes_with_ended_rows.retain(|lane| lane.topic() != id);
    }

    pub fn propose_removal_of_ended_rows(
        &mut self,
        watermark: Timestamp,
        feature_level: u32,
        rows_per_removal: u64,
        topics: &mut Topics,
        proposals: &mut Proposals,
        source: &dyn RowSource,
    ) -> Result<(), StoreError> {
        let raise_all = std::mem::take(&mut self.raise_all);
        let lanes: Vec<LaneId> = if raise_all {
            let lanes = topics.values().flat_map(|topic| &topic.lanes);
            let mut ids: Vec<_> =
                lanes.filter(|lane| lane.first_unread_position > lane.marks.floor).map(|lane| lane.id).collect();
            let first = self.first_postponed_lane.take();
            ids.sort_by_key(|&id| Some(id) < first);
            ids
        } else {
            // A lane is listed again when its next row ends.
            self.lanes_with_ended_rows
                .retain(|id| topics.lane(*id).is_some_and(|lane| lane.ended_since_floor_check >= rows_per_removal));
            self.lanes_with_ended_rows.iter().copied().collect()
        };
        let supports_clear_completed = ApplyRule::ClearCompleted.applies_at(feature_level);
        let mut removal_count = 0;
        for id in lanes {
            if raise_all && removal_count == REMOVALS_PER_ROUND_MAX {
                self.first_postponed_lane = Some(id);
                break;
            }
            let Some(lane) = topics.lane_mut(id) else {
                continue;
            };
            if lane.is_row_removal_in_flight
                || !raise_all && lane.ended_since_floor_check < lane.removal_threshold(rows_per_removal, watermark)
            {
                continue;
            }
            let removal = lane.next_removal(
                watermark,
                supports_clear_completed,
                rows_per_removal.max(1).try_into().unwrap_or(usize::MAX),
                source,
            )?;
            lane.ended_since_floor_check = 0;
            lane.is_row_removal_in_flight = removal.is_some();
            self.lanes_with_ended_rows.remove(&id);
            if let Some(removal) = removal {
                removal_count += 1;
                proposals.propose(removal.command(id), Proposal::EndedRowsRemoval { lane: id, removal });
            }
        }
        Ok(())
    }

    pub fn finish_removal(
        &mut self,
        lane_id: LaneId,
        removal: RowRemoval,
        reply: &Reply,
        rows_per_removal: u64,
        topics: &mut Topics,
    ) {
        let Some(lane) = topics.lane_mut(lane_id) else {
            return;
        };
        lane.is_row_removal_in_flight = false;
        if *reply != Reply::Done {
            return;
        }
        match removal.from {
            None => lane.marks.floor = lane.marks.floor.max(removal.to),
            Some(_) => lane.ended_rows_cleared_to = removal.to,
        }
        if removal.has_more {
            // Make the lane reach its threshold, so that the next call of `propose_removal_of_ended_rows` continues.
            lane.ended_since_floor_check =
                lane.ended_since_floor_check.max(rows_per_removal.saturating_mul(POSTPONE_FACTOR));
            self.lanes_with_ended_rows.insert(lane_id);
        }
    }
}
