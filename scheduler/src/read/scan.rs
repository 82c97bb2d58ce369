//! Reads the triggers of a lane that match a filter, in chunks.
//!
//! A lane's triggers are spread over three tables: unfinished ones have trigger rows, merged successes are in runs, and
//! other ended ones have *history rows*, under [`keys::individually_ended_index`]. A chunk reads a part of each table,
//! and merges them by position. It ends where the shortest part ends. Lanes, tables and ranges that cannot match are
//! skipped.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::rc::Rc;

use bytes::Bytes;

use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position};
use crate::record::links::PARENT_LABEL;
use crate::record::{
    IdRecord, LaneMarks, Run, Topic, corrupt_row_error, decode_ended_details, decode_id_and_trigger, decode_trigger_id,
};
use crate::reply::TriggerStatus;
use crate::state::topics::Topics;
use crate::state::trigger_state::{self, FiringEntryFinder};
use crate::store::{Read, StoreError, try_scan};
use crate::time::{Delay, Timestamp};

use super::counts::unfinished_in_lane;
use super::dispatch::{positions_in_run, which_completed_in_runs};
use super::list::ListQuery;
use super::meta;
use super::view::{TriggerView, assemble_view, get_trigger};

/// The most rows that are read from each table at a time.
pub(super) const CHUNK_ROWS: usize = 512;

/// The size at which a chunk of large rows ends early.
const CHUNK_BYTES: usize = 1 << 20;

/// The states of the triggers that have a history row.
const ENDED_STATES: [TriggerStatus; 4] =
    [TriggerStatus::Completed, TriggerStatus::Cancelled, TriggerStatus::DeadLettered, TriggerStatus::Aborted];

/// The unread part of a lane in which triggers may match a query.
#[derive(Clone, Copy)]
pub(super) struct LaneScan<'a> {
    pub lane: LaneId,
    /// Inclusive.
    pub from: Position,
    /// Exclusive.
    pub to: Position,
    /// The number of the lane's triggers that have not ended, or 0 if none of them can match.
    pub unfinished_count: u64,
    /// Whether triggers that have ended can match.
    pub includes_ended: bool,
    /// Ended triggers with an earlier due time or an earlier generation do not match.
    oldest_ended: Position,
    query: &'a ListQuery,
    topic: &'a Topic,
    watermark: Timestamp,
    /// The size of the last chunk.
    chunk_size: usize,
}

/// A range of a lane, with its rows, runs and history merged.
pub(super) struct ScanChunk {
    /// The triggers that match, in order.
    pub views: Vec<TriggerView>,
    /// The number of rows read, and at least 1.
    pub rows_read: usize,
    /// The last position covered, or `None` if the scan is complete.
    pub resume_after: Option<Position>,
}

/// The row that describes the trigger at one position.
enum TriggerSource {
    Row(Bytes),
    Run { completing_index: u64, run: Rc<Run> },
    History(Bytes),
}

/// Returns the least due time and generation of the ended triggers that can match, or `None` if none can. The children
/// of a parent are in its partition, and are newer than it.
fn oldest_ended(store: &dyn Read, query: &ListQuery) -> Result<Option<Position>, StoreError> {
    Ok(match &query.labels[..] {
        _ if !ENDED_STATES.iter().any(|state| query.includes_state(*state)) => None,
        [] => Some(Position::MIN),
        [label] if label.key == PARENT_LABEL => get_trigger(store, &query.namespace, &label.value)?.map(|parent| {
            let links = parent.content.and_then(|content| content.links);
            // The parent's generation at its creation. Older children belong to an earlier parent with the same id.
            let first = links.map_or(parent.ended_parent_first_generation, |links| links.first_generation);
            Position { due: parent.first_scheduled_at, generation: Generation::from_number(first) }
        }),
        // An ended trigger has lost its labels.
        _ => None,
    })
}

impl<'a> LaneScan<'a> {
    /// Returns a scan of each lane in which triggers may match.
    pub fn of_matching_lanes(
        store: &dyn Read,
        topics: &'a Topics,
        query: &'a ListQuery,
    ) -> Result<Vec<LaneScan<'a>>, StoreError> {
        let watermark = meta(store)?.watermark();
        let from = Position::MIN;
        let to = Position::first_possible_at(Timestamp::MAX);
        let oldest = oldest_ended(store, query)?;
        let includes_ended = oldest.is_some();
        let oldest_ended = oldest.unwrap_or(Position::MIN);
        let mut scans = Vec::new();
        for topic in topics.iter().filter(|topic| topic.namespace == query.namespace) {
            if query.topic.as_ref().is_none_or(|name| *name == topic.name) {
                for lane in Class::ALL.map(|class| topic.lane(class)) {
                    let whole_lane = LaneScan {
                        topic,
                        lane,
                        watermark,
                        from,
                        to,
                        unfinished_count: 0,
                        includes_ended,
                        oldest_ended,
                        query,
                        chunk_size: 0,
                    };
                    scans.extend(whole_lane.narrowed(store)?);
                }
            }
        }
        Ok(scans)
    }

    /// Restricts the scan to the tables and the range that can match. Returns `None` if nothing in the lane can.
    fn narrowed(mut self, store: &dyn Read) -> Result<Option<Self>, StoreError> {
        let query = self.query;
        let class = self.lane.class();
        if query.only_blocked && class != Class::Blocked || query.dead_letter_filter.is_some() && class != Class::Dead {
            return Ok(None);
        }
        let wants_scheduled = query.includes_state(TriggerStatus::Scheduled);
        let wants_fired = query.includes_state(TriggerStatus::Fired);
        let wants_unfinished = match class {
            Class::High | Class::Normal | Class::Low => wants_scheduled || wants_fired,
            Class::Retry | Class::HighRetry | Class::LowRetry => query.includes_state(TriggerStatus::Retrying),
            Class::Dead => query.includes_state(TriggerStatus::DeadLettered),
            Class::Blocked => wants_scheduled,
        };
        self.unfinished_count = if wants_unfinished { unfinished_in_lane(store, self.lane)? } else { 0 };
        self.includes_ended &= class.is_first_attempt();
        // The filter is on the requested time. A trigger that was scheduled in the past or was blocked lies later than
        // that, up to the millisecond after the watermark.
        let delayed_end = self.watermark.after(Delay::from_millis(2));
        let (from, to) = match &query.dead_letter_filter {
            // The position of a dead letter has the time at which it was dead-lettered.
            Some(filter) => (filter.died_from, filter.died_to),
            None if self.positions_match_due_times() => (query.due_from, query.due_to.map(|to| to.max(delayed_end))),
            None => (None, None),
        };
        self.from = from.map_or(self.from, Position::first_possible_at);
        self.to = to.map_or(self.to, Position::first_possible_at);
        Ok((self.unfinished_count > 0 || self.includes_ended).then_some(self))
    }

    /// Returns a scan of the same range for the triggers that have not ended, with another filter.
    pub fn unfinished_matching(self, query: &'a ListQuery) -> Self {
        LaneScan { query, includes_ended: false, ..self }
    }

    /// Returns whether the positions of the lane have the due times that views show.
    pub fn positions_match_due_times(&self) -> bool {
        self.lane.class().is_first_attempt() || self.lane.class() == Class::Blocked
    }

    pub fn marks(&self) -> LaneMarks {
        self.topic.lane_marks[self.lane.class() as usize]
    }

    /// Returns the part of the range in which unfinished triggers can match.
    fn unfinished_range(&self) -> (Position, Position) {
        if self.lane.class().is_retry() {
            return (self.from.max(self.marks().floor), self.to);
        }
        if !self.lane.class().is_first_attempt() {
            return (self.from, self.to);
        }
        let unfired = self.marks().fired_up_to(self.watermark).next_possible();
        let from = if self.query.includes_state(TriggerStatus::Fired) { self.marks().floor } else { unfired };
        let to = if self.query.includes_state(TriggerStatus::Scheduled) { self.to } else { unfired };
        (self.from.max(from), self.to.min(to))
    }

    /// Returns the part of the range in which ended triggers can match, if there is one.
    fn ended_range(&self) -> Option<(Position, Position)> {
        let from = self.from.max(self.oldest_ended);
        let to = self.query.due_to.map_or(self.to, Position::first_possible_at).min(self.to);
        (self.includes_ended && from < to).then_some((from, to))
    }

    fn needs_runs(&self) -> bool {
        self.query.labels.is_empty() && self.query.includes_state(TriggerStatus::Completed)
    }

    /// Skips to the first row, by reading only keys. Returns false if there is none.
    pub fn try_seek_first_row(&mut self, store: &dyn Read) -> Result<bool, StoreError> {
        let lane = self.lane;
        let mut first = self.to;
        let mut visit = |key: &[u8], _: &[u8]| {
            let run = || {
                keys::decode_run_key(key).map(|(due, index, _)| Position { due, generation: Generation::new(index, 0) })
            };
            first = first.min(keys::position_of(key).or_else(run).unwrap_or(Position::MIN));
            ControlFlow::Break(())
        };
        let (from, to) = self.unfinished_range();
        if self.unfinished_count > 0 && from < to {
            store.scan(&keys::trigger(lane, from), &keys::trigger(lane, to), &mut visit)?;
        }
        if let Some((from, to)) = self.ended_range() {
            store.scan(
                &keys::individually_ended_index(lane, from),
                &keys::individually_ended_index(lane, to),
                &mut visit,
            )?;
        }
        if let Some((from, to)) = self.ended_range().filter(|_| self.needs_runs()) {
            store.scan(&keys::first_run_key_for(lane, from), &keys::first_run_key_for(lane, to), &mut visit)?;
        }
        self.from = self.from.max(first);
        Ok(self.from < self.to)
    }

    /// Reads the next chunk. It has about `rows_wanted` rows, or twice as many as the last one.
    pub fn read_chunk(&mut self, store: &dyn Read, rows_wanted: usize) -> Result<ScanChunk, StoreError> {
        self.chunk_size = rows_wanted.max(2 * self.chunk_size).clamp(1, CHUNK_ROWS);
        let lane = self.lane;
        let mut sources = BTreeMap::new();
        let mut table_ends = Vec::new();
        let mut rows_read = 0;
        let (from, to) = self.unfinished_range();
        if self.unfinished_count > 0 && from < to {
            let (trigger_rows, end) =
                self.read_rows_by_position(store, &keys::trigger(lane, from), &keys::trigger(lane, to))?;
            // The row of a trigger that was completed in a run remains until the floor passes it.
            let fired_positions = trigger_rows
                .iter()
                .map(|row| row.0)
                .take_while(|position| self.marks().has_fired(*position, self.watermark));
            let mut is_completed =
                which_completed_in_runs(store, lane, &fired_positions.collect::<Vec<_>>())?.into_iter();
            rows_read = trigger_rows.len();
            let unfinished_rows = trigger_rows.into_iter().filter(|_| is_completed.next() != Some(true));
            sources.extend(unfinished_rows.map(|(position, value)| (position, TriggerSource::Row(value))));
            table_ends.extend(end);
        }
        if let Some((_, to)) = self.ended_range().filter(|_| self.needs_runs()) {
            table_ends.extend(self.read_runs(store, to, &mut sources)?);
        }
        if let Some((from, to)) = self.ended_range() {
            // A history row at the position of a run's trigger means that its id was scheduled again. The history row
            // must replace the run's item, so it is read last.
            let (history_rows, end) = self.read_rows_by_position(
                store,
                &keys::individually_ended_index(lane, from),
                &keys::individually_ended_index(lane, to),
            )?;
            sources.extend(history_rows.into_iter().map(|(position, value)| (position, TriggerSource::History(value))));
            table_ends.extend(end);
        }
        table_ends.extend(sources.keys().nth(self.chunk_size - 1).filter(|_| sources.len() > self.chunk_size));
        let end = table_ends.into_iter().min();
        let mut chunk = ScanChunk {
            views: Vec::new(),
            rows_read: rows_read.max(sources.len()).clamp(1, self.chunk_size),
            resume_after: end,
        };
        let mut fire_records = FiringEntryFinder::new(lane);
        for (position, source) in sources.into_iter().take_while(|(position, _)| end.is_none_or(|end| *position <= end))
        {
            let view = self.view(store, position, source, &mut fire_records)?;
            chunk.views.extend(view.filter(|view| self.query.matches_except_namespace_and_topic(view)));
        }
        self.from = end.map_or(self.to, Position::next_possible);
        Ok(chunk)
    }

    /// Reads a chunk of a table that is keyed by lane and position. Also returns the last position if there are more.
    #[expect(clippy::type_complexity, reason = "rows, and their end")]
    fn read_rows_by_position(
        &self,
        store: &dyn Read,
        from: &[u8],
        to: &[u8],
    ) -> Result<(Vec<(Position, Bytes)>, Option<Position>), StoreError> {
        let mut rows = Vec::<(Position, Bytes)>::new();
        let mut bytes = 0;
        let mut end = None;
        try_scan(store, from, to, |key, value| {
            let position = keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?;
            if rows.len() == self.chunk_size || bytes >= CHUNK_BYTES {
                end = rows.last().map(|(last, _)| *last);
                return Ok(ControlFlow::Break(()));
            }
            bytes += value.len();
            rows.push((position, Bytes::copy_from_slice(value)));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((rows, end))
    }

    /// Reads a chunk of runs, keeping together those with the same due time and scheduling entry. Returns the last
    /// position covered if there are more.
    fn read_runs(
        &self,
        store: &dyn Read,
        to: Position,
        sources: &mut BTreeMap<Position, TriggerSource>,
    ) -> Result<Option<Position>, StoreError> {
        let mut count = 0;
        let mut last_due_and_entry = None;
        let mut end = None;
        try_scan(
            store,
            &keys::first_run_key_for(self.lane, self.from),
            &keys::first_run_key_for(self.lane, to),
            |key, value| {
                // These are the log indexes of the entries that scheduled the run's triggers, and that completed them.
                let (due, scheduling_index, completing_index) =
                    keys::decode_run_key(key).ok_or_else(|| corrupt_row_error("run"))?;
                if count >= self.chunk_size && last_due_and_entry != Some((due, scheduling_index)) {
                    end = last_due_and_entry;
                    return Ok(ControlFlow::Break(()));
                }
                last_due_and_entry = Some((due, scheduling_index));
                let run = Rc::new(Run::decode(value)?);
                for position in positions_in_run(due, scheduling_index, &run).filter(|position| *position >= self.from)
                {
                    sources.insert(position, TriggerSource::Run { completing_index, run: run.clone() });
                    count += 1;
                }
                Ok(ControlFlow::Continue(()))
            },
        )?;
        let last_place = Generation::GENERATIONS_PER_ENTRY_MAX - 1;
        Ok(end
            .map(|(due, scheduling_index)| Position { due, generation: Generation::new(scheduling_index, last_place) }))
    }

    /// Returns the trigger at a position, or `None` if its retention has passed.
    fn view(
        &self,
        store: &dyn Read,
        position: Position,
        source: TriggerSource,
        fire_records: &mut FiringEntryFinder,
    ) -> Result<Option<TriggerView>, StoreError> {
        let topic = self.topic;
        let lane = self.lane;
        let current_time = self.query.current_time.max(self.watermark);
        match source {
            TriggerSource::Row(value) => {
                let (id, trigger) = decode_id_and_trigger(&value)?;
                let receipt = if !self.positions_match_due_times() {
                    let outcome =
                        if lane.class() == Class::Dead { TriggerStatus::DeadLettered } else { TriggerStatus::Retrying };
                    trigger_state::failed_attempt_receipt(
                        position,
                        trigger_state::require_attempt_history(&trigger)?,
                        outcome,
                    )
                } else if lane.class() == Class::Blocked || !self.marks().has_fired(position, self.watermark) {
                    trigger_state::scheduled_receipt(position, &trigger)
                } else {
                    trigger_state::fired_receipt(position, fire_records.entry_that_fired(store, position)?)
                };
                let created = Timestamp::from_millis(trigger.created_ms);
                assemble_view(topic, &id, lane, position, created, Some(trigger), receipt).map(Some)
            }
            TriggerSource::Run { run, .. } if run.visible_until <= current_time => Ok(None),
            TriggerSource::Run { completing_index, run } => {
                let id = run
                    .find_group_and_index(position.generation.place_in_entry())
                    .and_then(|(group, item)| group.ids.get(item));
                let id = id.ok_or_else(|| corrupt_row_error("run"))?;
                let receipt = trigger_state::run_receipt(position, completing_index, &run)?;
                // A run stores neither the creation time nor the content of its triggers.
                assemble_view(topic, id, lane, position, Timestamp::MIN, None, receipt).map(Some)
            }
            TriggerSource::History(_) if position.generation < self.oldest_ended.generation => Ok(None),
            TriggerSource::History(value) => {
                let id = decode_trigger_id(&value)?;
                let Some(record) = IdRecord::load(store, IdHash::of(&topic.namespace, id))? else { return Ok(None) };
                // The id may have been reused.
                let is_same_trigger =
                    record.position.generation == position.generation && record.visible_until > current_time;
                let Some(stored) = record.extras.final_receipt.as_ref().filter(|_| is_same_trigger) else {
                    return Ok(None);
                };
                let view =
                    assemble_view(topic, id, lane, position, record.first_scheduled_at, None, stored.to_receipt()?)?;
                Ok(Some(view.with_ended_details(decode_ended_details(&value)?)))
            }
        }
    }
}
