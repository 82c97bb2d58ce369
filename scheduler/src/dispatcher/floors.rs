//! Raises floors: removes the ended rows at the start of a lane, a bounded number at a time.
//!
//! One slow attempt keeps the floor of its lane from passing it. Rows that end after it are removed anyway, or the next
//! leader would have to read them all. During a burst, removal is postponed in favour of delivery, up to a limit.

use super::Dispatcher;
use super::lanes::{Lane, next};
use super::outcomes::Proposal;
use super::types::RowSource;
use crate::command::{Clear, Kind, RaiseFloor};
use crate::lane::{LaneId, Position};
use crate::reply::Reply;
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::LEVEL_0_2;

/// Maximum number of unfinished rows within the range of one Clear command.
const OPEN_MAX: usize = 64;
/// Shorter stretches of ended rows stay until the floor passes them.
const TOGETHER_MIN: u32 = 64;

/// A lane whose floor can rise keeps this many times more ended rows, until the caller raises the floors. To remove a
/// row, every replica reads it again, which would delay a burst that other lanes or partitions have not finished.
const WAIT_FACTOR: u64 = 8;

/// A proposed removal of rows from a lane.
#[derive(Clone, Copy, Debug)]
pub(super) struct Removal {
    /// The start of the range. `None` means that it starts at the floor, which is raised.
    from: Option<Position>,
    /// The first position that stays.
    to: Position,
    /// Whether more rows remain than one command removes.
    more: bool,
}

impl Removal {
    fn command(&self, lane: LaneId) -> Kind {
        let (lane, due, generation) = (lane.number(), self.to.due.as_millis(), self.to.generation.number());
        match self.from {
            None => Kind::RaiseFloor(RaiseFloor { lane, due, generation }),
            Some(from) => {
                let (from_due, from_generation) = (from.due.as_millis(), from.generation.number());
                Kind::Clear(Clear { lane, from_due, from_generation, due, generation, together_min: TOGETHER_MIN })
            }
        }
    }
}

impl Lane {
    /// Returns how many rows must end before a removal starts by itself. Removal behind a slow attempt is never
    /// postponed, because one Clear covers too few rows to catch up later.
    fn ended_max(&self, floor_rows: u64, watermark: Timestamp) -> u64 {
        let waits = self.ended_before(watermark) > self.marks.floor;
        if waits { floor_rows.saturating_mul(WAIT_FACTOR) } else { floor_rows }
    }

    /// Returns the next range to remove, of at most `rows_max` rows.
    fn removal(
        &mut self,
        watermark: Timestamp,
        clears: bool,
        rows_max: usize,
        source: &dyn RowSource,
    ) -> Result<Option<Removal>, StoreError> {
        let floor = self.marks.floor;
        let ended = self.ended_before(watermark);
        if ended > floor {
            let (to, _, more) = first_rows(source, self.id, floor, ended, rows_max)?;
            return Ok(Some(Removal { from: None, to, more }));
        }
        if !clears || !self.id.class().is_first_attempt() {
            return Ok(None);
        }
        let from = self.cleared.max(floor);
        let open = self.held.range(from..).nth(OPEN_MAX).copied();
        let read = self.first_waiting().map_or(self.cursor, |waiting| waiting.min(self.cursor));
        let to = open.map_or(read, |open| open.min(read));
        if to <= from {
            return Ok(None);
        }
        let (to, rows, more) = first_rows(source, self.id, from, to, rows_max)?;
        if rows >= rows_max / 4 {
            return Ok(Some(Removal { from: Some(from), to, more }));
        }
        if open.is_some() {
            // Too few ended rows lie between the slow attempts, so continue after them.
            self.cleared = to;
        }
        Ok(None)
    }
}

/// Counts up to `rows_max` rows from `from`. Returns the position after them (at most `to`), their number, and whether
/// more may follow before `to`.
fn first_rows(
    source: &dyn RowSource,
    lane: LaneId,
    from: Position,
    to: Position,
    rows_max: usize,
) -> Result<(Position, usize, bool), StoreError> {
    match source.count(lane, from, to, rows_max)? {
        Some((last, rows)) if rows >= rows_max && next(last) < to => Ok((next(last), rows, true)),
        found => Ok((to, found.map_or(0, |(_, rows)| rows), false)),
    }
}

impl Dispatcher {
    /// Sets the feature level in force, which determines the commands that may be proposed.
    pub fn set_level(&mut self, level: u32) {
        self.level = level;
    }

    /// Makes the next poll propose to raise every floor that can move. Call it occasionally, so that a quiet lane does
    /// not keep its last rows forever.
    pub fn raise_floors(&mut self) {
        self.raise_all = true;
    }

    pub(super) fn raise(&mut self, source: &dyn RowSource) -> Result<(), StoreError> {
        let all = std::mem::take(&mut self.raise_all);
        let lanes: Vec<LaneId> = if all {
            self.topics.values().flat_map(|topic| topic.lanes.iter().map(|lane| lane.id)).collect()
        } else {
            self.ended_lanes.iter().copied().collect()
        };
        let (watermark, clears, rows) = (self.watermark, self.level >= LEVEL_0_2, self.config.floor_rows);
        for id in lanes {
            let Some(lane) = self.lane_mut(id) else {
                continue;
            };
            if lane.raising || !all && (lane.ended < rows || lane.ended < lane.ended_max(rows, watermark)) {
                continue;
            }
            let removal = lane.removal(watermark, clears, rows.max(1).try_into().unwrap_or(usize::MAX), source)?;
            lane.ended = 0;
            lane.raising = removal.is_some();
            self.ended_lanes.remove(&id);
            if let Some(removal) = removal {
                self.propose(removal.command(id), Proposal::Removal { lane: id, removal });
            }
        }
        Ok(())
    }

    pub(super) fn decided_removal(&mut self, id: LaneId, removal: Removal, reply: &Reply) {
        let rows = self.config.floor_rows;
        let Some(lane) = self.lane_mut(id) else {
            return;
        };
        lane.raising = false;
        if *reply != Reply::Done {
            return;
        }
        match removal.from {
            None => lane.marks.floor = lane.marks.floor.max(removal.to),
            Some(_) => lane.cleared = removal.to,
        }
        if removal.more {
            // Continue at the next poll.
            lane.ended = lane.ended.max(rows.saturating_mul(WAIT_FACTOR));
            self.ended_lanes.insert(id);
        }
    }
}
