//! Reads the triggers of a lane that match a filter, in chunks.
//!
//! A lane's triggers are spread over three tables: unfinished ones have trigger rows, merged successes are in runs, and
//! other ended ones have *history rows*, under `keys::individually_ended_index`. Lanes, tables and ranges that cannot
//! match are skipped.
//!
//! A *search* also compares the labels of ended triggers. It reads their kept rows instead of the runs.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

use crate::command::HistoryLevel;
use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::record::links::BLOCKED_RETRY_DUE;
use crate::record::links::PARENT_LABEL;
use crate::record::{
    IdRecord, LaneMarks, Topic, corrupt_row_error, decode_ended_details, decode_id_and_trigger, decode_trigger_id,
};
use crate::reply::TriggerStatus;
use crate::state::topics::Topics;
use crate::state::trigger_state::{self, FiringEntryFinder};
use crate::store::{Direction, Read, StoreError};
use crate::time::{Delay, Timestamp};

use super::chunk::{ChunkReader, StoredRun, Table, TriggerSource, visit_rows, visit_runs};
use super::counts::unfinished_in_lane;
use super::dispatch::which_completed_in_runs;
use super::lane_ends::{LaneEnds, read_lane_ends};
use super::list::{HistoryUse, ListQuery};
use super::meta;
use super::preloaded::PreloadedCounters;
use super::view::{TriggerView, assemble_view, get_trigger};

/// The most rows that are read from each table at a time.
pub(super) const CHUNK_ROWS: usize = 512;

/// The states of the triggers that have a history row.
pub(super) const ENDED_STATES: [TriggerStatus; 4] =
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
    pub is_search: bool,
    /// Ended triggers with an earlier due time or an earlier generation do not match.
    oldest_ended: Position,
    /// Known only in a descending list, which begins there.
    ends: Option<LaneEnds>,
    query: &'a ListQuery,
    topic: &'a Topic,
    watermark: Timestamp,
    /// The size of the last chunk, or 0 before the first.
    pub chunk_size: usize,
}

/// A range of a lane, with its rows, runs and history merged.
pub(super) struct ScanChunk {
    /// The triggers that match, in order.
    pub views: Vec<TriggerView>,
    /// The number of rows read, and at least 1.
    pub rows_read: usize,
}

/// Returns the least due time and generation of the ended triggers that can match without a search, if any can. The
/// children of a parent are in its partition, and are newer than it.
fn oldest_ended(store: &dyn Read, query: &ListQuery) -> Result<Option<Position>, StoreError> {
    Ok(match &query.labels[..] {
        _ if !ENDED_STATES.iter().any(|state| query.includes_state(*state)) => None,
        [] => Some(Position::MIN),
        [label] if label.key == PARENT_LABEL => oldest_ended_child(store, query, &label.value)?,
        _ => None,
    })
}

/// Returns `None` if no parent has this id, so that `parent` is a label like any other.
fn oldest_ended_child(store: &dyn Read, query: &ListQuery, parent_id: &str) -> Result<Option<Position>, StoreError> {
    let Some(parent) = get_trigger(store, &query.namespace, parent_id)? else { return Ok(None) };
    let Some(generation) = parent.first_generation_as_parent() else { return Ok(None) };
    // Older children belong to an earlier parent with the same id. A search of all states finds them, but a handler
    // that sums the outputs of its completed children must not.
    let is_search_of_all_states = query.states.is_empty() && query.history != HistoryUse::Ignored;
    let first_own_child = Position { due: parent.first_scheduled_at, generation };
    Ok(Some(if is_search_of_all_states { Position::MIN } else { first_own_child }))
}

/// Returns whether a query is a search. The children of a parent that can be read are found through their link to it.
pub(super) fn is_search(store: &dyn Read, query: &ListQuery) -> Result<bool, StoreError> {
    Ok(query.may_search_history() && oldest_ended(store, query)?.is_none())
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
        let is_search = is_search(store, query)?;
        let oldest_ended = oldest.unwrap_or(Position::MIN);
        let counter_tables: &[u8] = if query.topic.is_none() { &[keys::UNFINISHED_COUNT] } else { &[] };
        let counters = PreloadedCounters::of_tables(store, counter_tables)?;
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
                        includes_ended: oldest.is_some() || is_search && topic.settings.history() != HistoryLevel::None,
                        is_search,
                        oldest_ended,
                        ends: None,
                        query,
                        chunk_size: 0,
                    };
                    scans.extend(whole_lane.narrowed(&counters)?);
                }
            }
        }
        if query.direction == Direction::Descending {
            let lanes = scans.iter().filter(|scan| scan.includes_ended).map(|scan| scan.lane);
            let ends = read_lane_ends(store, lanes.collect())?;
            for scan in &mut scans {
                scan.ends = Some(ends.get(&scan.lane).copied().unwrap_or_default());
            }
        }
        Ok(scans)
    }

    /// Restricts the scan to the tables and the range that can match. Returns `None` if nothing in the lane can.
    fn narrowed(mut self, store: &dyn Read) -> Result<Option<Self>, StoreError> {
        let query = self.query;
        let class = self.lane.class();
        if query.only_blocked && class.is_retry() {
            self.from = Position::first_possible_at(BLOCKED_RETRY_DUE);
        } else if query.only_blocked && class != Class::Blocked
            || query.dead_letter_filter.is_some() && class != Class::Dead
        {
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
        self.includes_ended &= class.is_first_attempt() && !query.only_unfinished;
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

    /// Returns the next unread position, or `None` if the scan is complete.
    pub fn next_position(&self) -> Option<Position> {
        (self.from < self.to).then(|| match self.query.direction {
            Direction::Ascending => self.from,
            Direction::Descending => self.to.previous_possible(),
        })
    }

    /// Continues the scan at this position, unless it has already passed it.
    pub fn skip_to(&mut self, position: Position) {
        match self.query.direction {
            Direction::Ascending => self.from = self.from.max(position),
            Direction::Descending => self.to = self.to.min(position.next_possible()),
        }
    }

    /// Returns the part of the range in which trigger rows can match.
    fn trigger_row_range(&self) -> Range<Position> {
        if self.unfinished_count == 0 && !self.needs_kept_rows() {
            return self.to..self.to;
        }
        if self.lane.class().is_retry() {
            return self.from.max(self.marks().floor)..self.to;
        }
        if !self.lane.class().is_first_attempt() {
            return self.from..self.to;
        }
        let unfired = self.marks().fired_up_to(self.watermark).next_possible();
        let needs_fired_rows = self.query.includes_state(TriggerStatus::Fired) || self.needs_kept_rows();
        let from = if needs_fired_rows { self.marks().floor } else { unfired };
        let to = if self.query.includes_state(TriggerStatus::Scheduled) { self.to } else { unfired };
        self.from.max(from)..self.to.min(to)
    }

    /// Returns the part of the range in which ended triggers can match.
    fn ended_range(&self) -> Range<Position> {
        let to = self.query.due_to.map_or(self.to, Position::first_possible_at).min(self.to);
        if self.includes_ended { self.from.max(self.oldest_ended)..to } else { to..to }
    }

    /// Returns the part of `ended_range` in which a table can have rows.
    fn ended_range_before(&self, table_end: fn(LaneEnds) -> Position) -> Range<Position> {
        let range = self.ended_range();
        range.start..self.ends.map_or(range.end, table_end).min(range.end)
    }

    fn needs_runs(&self) -> bool {
        self.query.labels.is_empty() && self.query.includes_state(TriggerStatus::Completed)
    }

    fn needs_kept_rows(&self) -> bool {
        let may_have_runs = self.ends.is_none_or(|ends| ends.runs > Position::MIN);
        self.is_search && self.includes_ended && may_have_runs && self.query.includes_state(TriggerStatus::Completed)
    }

    /// Skips to the first row, by reading only keys. A search stays where it is, because a block has many positions.
    pub fn seek_first_row(&mut self, store: &dyn Read) -> Result<(), StoreError> {
        if self.is_search {
            return Ok(());
        }
        let direction = self.query.direction;
        let mut first_positions = Vec::new();
        let mut visit = |position| {
            first_positions.push(position);
            ControlFlow::Break(())
        };
        visit_rows(store, Table::Triggers, self.lane, self.trigger_row_range(), direction, |position, _| {
            visit(position)
        })?;
        let known_end = self.ends.map(|ends| ends.runs.max(ends.ended_individually));
        if let Some(end) = known_end.filter(|end| *end <= self.to) {
            first_positions.extend((end > self.from).then(|| end.previous_possible()));
        } else {
            let range = self.ended_range_before(|ends| ends.ended_individually);
            visit_rows(store, Table::EndedIndividually, self.lane, range, direction, |position, _| visit(position))?;
            if self.needs_runs() {
                visit_runs(store, self.lane, self.ended_range(), direction, |start, _, _| Ok(visit(start)))?;
            }
        }
        match first_positions.into_iter().min_by_key(|position| direction.rank(*position)) {
            Some(first) => self.skip_to(first),
            None => self.from = self.to,
        }
        Ok(())
    }

    /// Reads the next chunk. It has about `rows_wanted` rows, or twice as many as the last one.
    pub fn read_chunk(&mut self, store: &dyn Read, rows_wanted: usize) -> Result<ScanChunk, StoreError> {
        self.chunk_size = rows_wanted.max(2 * self.chunk_size).clamp(1, CHUNK_ROWS);
        let mut reader = ChunkReader {
            store,
            lane: self.lane,
            direction: self.query.direction,
            labels: &self.query.labels,
            rows_max: self.chunk_size,
            range: self.from..self.to,
            sources: BTreeMap::new(),
            rows_read: 0,
        };
        self.read_tables(&mut reader)?;

        let mut fire_records = FiringEntryFinder::new(self.lane);
        let mut runs = RunFinder { store, lane: self.lane, last: None };
        let mut views = Vec::new();
        for (position, mut source) in reader.take_sources() {
            if matches!(source, TriggerSource::UnreadRun) {
                source = runs.find(position)?.map_or(source, TriggerSource::Run);
            }
            views.extend(self.view(store, position, source, &mut fire_records)?.filter(|view| self.matches(view)));
        }
        match self.query.direction {
            Direction::Ascending => self.from = reader.range.end,
            Direction::Descending => {
                self.to = reader.range.start;
                views.reverse();
            }
        }
        Ok(ScanChunk { views, rows_read: reader.rows_read })
    }

    fn read_tables(&self, reader: &mut ChunkReader<'_>) -> Result<(), StoreError> {
        if self.needs_kept_rows() {
            let kept_rows = reader.read_rows(Table::HistoryBlocks, self.ended_range_before(|ends| ends.runs))?;
            reader.sources.extend(kept_rows.into_iter().map(|(position, _)| (position, TriggerSource::UnreadRun)));
        }

        // The row of a trigger that was completed in a run remains until the floor passes it.
        let rows = reader.read_rows(Table::Triggers, self.trigger_row_range())?;
        let fired =
            rows.iter().map(|row| row.0).take_while(|position| self.marks().has_fired(*position, self.watermark));
        let mut is_completed =
            which_completed_in_runs(reader.store, self.lane, &fired.collect::<Vec<_>>())?.into_iter();
        for (position, row) in rows {
            if is_completed.next() != Some(true) {
                reader.sources.insert(position, TriggerSource::Row(row));
            } else if self.needs_kept_rows()
                && self.topic.settings.history().for_trigger(decode_trigger_id(&row)?) != HistoryLevel::None
            {
                reader.sources.insert(position, TriggerSource::UnreadRun);
            }
        }
        if self.needs_runs() {
            reader.read_runs(self.ended_range())?;
        }

        if !self.is_search {
            // The only label that an ended trigger can match is its parent's id, which is not in a kept row.
            reader.labels = &[];
        }
        // A history row at the position of a run's trigger means that its id was scheduled again. The history row must
        // replace the run's item, so it is read last.
        let history_rows =
            reader.read_rows(Table::EndedIndividually, self.ended_range_before(|ends| ends.ended_individually))?;
        reader.sources.extend(history_rows.into_iter().map(|(position, row)| (position, TriggerSource::History(row))));
        Ok(())
    }

    fn matches(&self, view: &TriggerView) -> bool {
        if !self.is_search {
            return self.query.matches_except_namespace_and_topic(view);
        }
        // The reader has compared the labels.
        self.query.matches_state_and_time(view) && (self.query.history == HistoryUse::Returned || !view.is_dropped())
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
            // The sweep has deleted its run.
            TriggerSource::UnreadRun => Ok(None),
            TriggerSource::Run(StoredRun { run, .. }) if run.visible_until <= current_time => Ok(None),
            TriggerSource::Run(StoredRun { completing_index, run }) => {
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

/// Finds the runs of positions. It keeps the last one, because neighbours are usually in the same run.
struct RunFinder<'a> {
    store: &'a dyn Read,
    lane: LaneId,
    last: Option<(Position, StoredRun)>,
}

impl RunFinder<'_> {
    fn find(&mut self, position: Position) -> Result<Option<StoredRun>, StoreError> {
        let is_in_last_run = self.last.as_ref().is_some_and(|(last, stored)| {
            last.due == position.due
                && last.generation.log_index() == position.generation.log_index()
                && stored.run.find_group_and_index(position.generation.place_in_entry()).is_some()
        });
        if !is_in_last_run {
            let found = trigger_state::find_run(self.store, self.lane, position)?;
            self.last =
                found.map(|(completing_index, run)| (position, StoredRun { completing_index, run: Rc::new(run) }));
        }
        Ok(self.last.as_ref().map(|(_, stored)| stored.clone()))
    }
}
