//! Reads one chunk of a lane from several tables, and merges their rows by position.
//!
//! A chunk begins as the whole unread range. A table with more rows than fit shortens it, so the tables after that
//! read less, and the chunk ends where the shortest part ends.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

use bytes::Bytes;

use crate::command::Label;
use crate::keys;
use crate::lane::{Generation, LaneId, Position};
use crate::record::history::{kept_row_in_ended_details, row_has_labels};
use crate::record::{HistoryBlock, Run, corrupt_row_error};
use crate::store::{Direction, Read, StoreError, first_row, try_scan_in};

use super::dispatch::positions_in_run;
use super::has_key_between;

/// The size at which a chunk of large rows ends early.
const CHUNK_BYTES: usize = 1 << 20;

/// A row without the wanted labels is skipped undecoded. So many bytes of such rows cost as much as one row that is
/// read.
const SKIPPED_BYTES_PER_ROW: usize = 4_096;
/// A smaller row costs as much to skip as one of this size.
const SKIPPED_ROW_BYTES_MIN: usize = 128;
/// Even the smallest chunk may skip this much, because it loads whole blocks.
const SKIPPED_CHUNK_BYTES_MIN: usize = 64 << 10;

/// A table with one value for each of its positions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Table {
    Triggers,
    HistoryBlocks,
    EndedIndividually,
}

/// The row that describes the trigger at one position.
pub(super) enum TriggerSource {
    Row(Bytes),
    Run(StoredRun),
    /// It was completed in a run that has not been read.
    UnreadRun,
    History(Bytes),
}

#[derive(Clone)]
pub(super) struct StoredRun {
    pub completing_index: u64,
    pub run: Rc<Run>,
}

pub(super) struct ChunkReader<'a> {
    pub store: &'a dyn Read,
    pub lane: LaneId,
    pub direction: Direction,
    /// Rows without these labels are skipped.
    pub labels: &'a [Label],
    pub rows_max: usize,
    /// The positions that the chunk covers.
    pub range: Range<Position>,
    /// Some may be outside `range`, if it was shortened after they were read.
    pub sources: BTreeMap<Position, TriggerSource>,
    /// The cost of the most expensive table.
    pub rows_read: usize,
}

impl ChunkReader<'_> {
    /// Ends the chunk just before the scan reaches this position.
    fn stop_at(&mut self, position: Position) {
        match self.direction {
            Direction::Ascending => self.range.end = self.range.end.min(position),
            Direction::Descending => self.range.start = self.range.start.max(position.next_possible()),
        }
    }

    fn within_chunk(&self, range: Range<Position>) -> Range<Position> {
        range.start.max(self.range.start)..range.end.min(self.range.end)
    }

    /// Returns the chunk's rows of a table within a range, in ascending order.
    pub fn read_rows(&mut self, table: Table, range: Range<Position>) -> Result<Vec<(Position, Bytes)>, StoreError> {
        let skipped_bytes_max = (self.rows_max * SKIPPED_BYTES_PER_ROW).max(SKIPPED_CHUNK_BYTES_MIN);
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut skipped_bytes = 0;
        visit_rows(self.store, table, self.lane, self.within_chunk(range), self.direction, |position, value| {
            if rows.len() == self.rows_max || bytes >= CHUNK_BYTES || skipped_bytes >= skipped_bytes_max {
                self.stop_at(position);
                return ControlFlow::Break(());
            }
            let row = if table == Table::EndedIndividually { kept_row_in_ended_details(value) } else { value };
            if row_has_labels(row, self.labels) {
                bytes += value.len();
                rows.push((position, Bytes::copy_from_slice(value)));
            } else {
                skipped_bytes += value.len().max(SKIPPED_ROW_BYTES_MIN);
                // Even a skipped row replaces that of an earlier table.
                self.sources.remove(&position);
            }
            ControlFlow::Continue(())
        })?;
        self.rows_read = self.rows_read.max(rows.len() + skipped_bytes / SKIPPED_BYTES_PER_ROW);
        rows.sort_by_key(|(position, _)| *position);
        Ok(rows)
    }

    /// Adds the chunk's runs within a range. It keeps together those with the same due time and scheduling entry.
    pub fn read_runs(&mut self, range: Range<Position>) -> Result<(), StoreError> {
        let range = self.within_chunk(range);
        let mut count = 0;
        let mut last_start = None;
        visit_runs(self.store, self.lane, range.clone(), self.direction, |start, completing_index, value| {
            if last_start.replace(start) != Some(start) && count >= self.rows_max {
                self.stop_at(start);
                return Ok(ControlFlow::Break(()));
            }
            let stored = StoredRun { completing_index, run: Rc::new(Run::decode(value)?) };
            for position in positions_in_run(start.due, start.generation.log_index(), &stored.run) {
                if range.contains(&position) {
                    self.sources.insert(position, TriggerSource::Run(stored.clone()));
                    count += 1;
                }
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    /// Shortens the chunk to `rows_max` triggers, and returns them in ascending order.
    pub fn take_sources(&mut self) -> BTreeMap<Position, TriggerSource> {
        let mut sources = std::mem::take(&mut self.sources);
        let first_in_excess = match self.direction {
            Direction::Ascending => sources.keys().nth(self.rows_max),
            Direction::Descending => sources.keys().nth_back(self.rows_max),
        };
        if let Some(position) = first_in_excess {
            self.stop_at(*position);
        }
        self.rows_read = self.rows_read.max(sources.len().clamp(1, self.rows_max));
        let mut sources = sources.split_off(&self.range.start);
        sources.split_off(&self.range.end);
        sources
    }
}

/// Visits the positions of a table in a range, each with its value.
pub(super) fn visit_rows(
    store: &dyn Read,
    table: Table,
    lane: LaneId,
    range: Range<Position>,
    direction: Direction,
    mut visit: impl FnMut(Position, &[u8]) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let key_at = match table {
        _ if range.is_empty() => return Ok(()),
        Table::HistoryBlocks => return visit_kept_rows(store, lane, range, direction, visit),
        Table::Triggers => keys::trigger,
        Table::EndedIndividually => keys::individually_ended_index,
    };
    let from = key_at(lane, range.start);
    let to = key_at(lane, range.end);
    // RocksDB's backward seek passes its bound until it finds a row, and seeks again for each deleted range on its way.
    // Each rise of a floor leaves one in this table. A forward seek stops at its bound.
    if table == Table::Triggers && direction == Direction::Descending && !has_key_between(store, &from, &to)? {
        return Ok(());
    }
    try_scan_in(direction, store, &from, &to, |key, value| {
        Ok(visit(keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?, value))
    })
}

fn visit_kept_rows(
    store: &dyn Read,
    lane: LaneId,
    range: Range<Position>,
    direction: Direction,
    mut visit: impl FnMut(Position, &[u8]) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    // The first block whose key is beyond the range may begin within it.
    let lane_end = keys::first_key_after_lane(keys::HISTORY_BLOCK, lane);
    let to = first_row(store, &keys::history_block(lane, range.end), &lane_end, |key, _| Ok([key, &[0]].concat()))?;
    try_scan_in(direction, store, &keys::history_block(lane, range.start), &to.unwrap_or(lane_end), |_, value| {
        let block = HistoryBlock::decode(value)?;
        let mut rows = block.kept_rows().filter(|(position, _)| range.contains(position));
        let visit_row = |(position, row)| visit(position, row);
        Ok(match direction {
            Direction::Ascending => rows.try_for_each(visit_row),
            Direction::Descending => rows.rev().try_for_each(visit_row),
        })
    })
}

/// Visits the runs that can have positions of a range. The visitor gets a run's first possible position in the
/// direction of the scan, the index of the entry that completed it, and its value.
pub(super) fn visit_runs(
    store: &dyn Read,
    lane: LaneId,
    range: Range<Position>,
    direction: Direction,
    mut visit: impl FnMut(Position, u64, &[u8]) -> Result<ControlFlow<()>, StoreError>,
) -> Result<(), StoreError> {
    if range.is_empty() {
        return Ok(());
    }
    let place = if direction == Direction::Ascending { 0 } else { Generation::GENERATIONS_PER_ENTRY_MAX - 1 };
    let (_, to) = keys::run_range(lane, range.end.previous_possible());
    try_scan_in(direction, store, &keys::first_run_key_for(lane, range.start), &to, |key, value| {
        let (due, scheduling_index, completing_index) =
            keys::decode_run_key(key).ok_or_else(|| corrupt_row_error("run"))?;
        visit(Position { due, generation: Generation::new(scheduling_index, place) }, completing_index, value)
    })
}
