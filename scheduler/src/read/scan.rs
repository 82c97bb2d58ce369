//! Reads the triggers of a lane that match a filter, in chunks. It skips the lanes, tables and ranges that cannot match.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::rc::Rc;

use bytes::Bytes;

use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position};
use crate::record::links::PARENT_LABEL;
use crate::record::{IdRecord, Lane, Run, Topic, corrupt, decode_history, decode_trigger, trigger_id};
use crate::reply::Outcome;
use crate::state::topics::Topics;
use crate::state::trigger_state::{self, FireRecords};
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};

use super::dispatch::{completed, positions_of};
use super::list::ListQuery;
use super::view::{TriggerView, assemble, get};
use super::{lane_counts, status};

/// The most rows that are read from each table at a time.
pub(super) const CHUNK: usize = 512;

/// The size at which a chunk of large rows ends early.
const CHUNK_BYTES: usize = 1 << 20;

/// The states of the triggers that have a history row.
const ENDED: [Outcome; 4] = [Outcome::Completed, Outcome::Cancelled, Outcome::DeadLettered, Outcome::Aborted];

/// The unread part of a lane in which triggers may match a query.
#[derive(Clone, Copy)]
pub(super) struct Scan<'a> {
    pub lane: LaneId,
    /// Inclusive.
    pub from: Position,
    /// Exclusive.
    pub to: Position,
    /// The number of the lane's triggers that have not ended, or 0 if none of them can match.
    pub live: u64,
    /// Whether triggers that have ended can match.
    pub ended: bool,
    /// Ended triggers with an earlier due time or an earlier generation do not match.
    oldest_ended: Position,
    query: &'a ListQuery,
    topic: &'a Topic,
    watermark: Timestamp,
    /// The size of the last chunk.
    size: usize,
}

/// A range of a lane, with its rows, runs and history merged.
pub(super) struct Chunk {
    /// The triggers that match, in order.
    pub views: Vec<TriggerView>,
    /// The number of rows read, and at least 1.
    pub rows: usize,
    /// The last position covered, or `None` if the scan is complete.
    pub end: Option<Position>,
}

/// The data found for one position.
enum Found {
    Row(Bytes),
    Run { completing: u64, run: Rc<Run> },
    Ended(Bytes),
}

/// Returns the position before all triggers with this time.
pub(super) fn start_of(due: Timestamp) -> Position {
    Position { due, ..Position::MIN }
}

/// Returns the least due time and generation of the ended triggers that can match, or `None` if none can. The children
/// of a parent are in its partition, and are newer than it.
fn oldest_ended(store: &dyn Read, query: &ListQuery) -> Result<Option<Position>, StoreError> {
    Ok(match &query.labels[..] {
        _ if !ENDED.iter().any(|state| query.has_state(*state)) => None,
        [] => Some(Position::MIN),
        [label] if label.key == PARENT_LABEL => get(store, &query.namespace, &label.value)?.map(|parent| {
            let links = parent.content.and_then(|content| content.links);
            let first = links.map_or(parent.former_first_generation, |links| links.first_generation);
            Position { due: parent.created, generation: Generation::from_number(first) }
        }),
        _ => None,
    })
}

impl<'a> Scan<'a> {
    /// Returns a scan of each lane in which triggers may match.
    pub fn all(store: &dyn Read, topics: &'a Topics, query: &'a ListQuery) -> Result<Vec<Scan<'a>>, StoreError> {
        let watermark = status(store)?.watermark();
        let (from, to) = (Position::MIN, start_of(Timestamp::MAX));
        let oldest = oldest_ended(store, query)?;
        let ended = oldest.is_some();
        let oldest_ended = oldest.unwrap_or(Position::MIN);
        let mut scans = Vec::new();
        for topic in topics.iter().filter(|topic| topic.namespace == query.namespace) {
            if query.topic.as_ref().is_none_or(|name| *name == topic.name) {
                for lane in Class::ALL.map(|class| topic.lane(class)) {
                    let whole = Scan { topic, lane, watermark, from, to, live: 0, ended, oldest_ended, query, size: 0 };
                    scans.extend(whole.narrowed(store)?);
                }
            }
        }
        Ok(scans)
    }

    fn narrowed(mut self, store: &dyn Read) -> Result<Option<Self>, StoreError> {
        let (query, class) = (self.query, self.lane.class());
        if query.blocked && class != Class::Blocked || query.dead_letters.is_some() && class != Class::Dead {
            return Ok(None);
        }
        let (scheduled, fired) = (query.has_state(Outcome::Scheduled), query.has_state(Outcome::Fired));
        let has_live = match class {
            Class::High | Class::Normal | Class::Low => scheduled || fired,
            Class::Retry | Class::HighRetry | Class::LowRetry => query.has_state(Outcome::Retrying),
            Class::Dead => query.has_state(Outcome::DeadLettered),
            Class::Blocked => scheduled,
        };
        self.live = if has_live { lane_counts(store, self.lane)?.0 } else { 0 };
        self.ended &= class.is_first_attempt();
        // A row can lie after its requested time, up to the millisecond after the watermark.
        let delayed_end = self.watermark.after(Delay::from_millis(2));
        let (from, to) = match &query.dead_letters {
            Some(filter) => (filter.died_from, filter.died_to),
            None if self.is_in_due_order() => (query.due_from, query.due_to.map(|to| to.max(delayed_end))),
            None => (None, None),
        };
        (self.from, self.to) = (from.map_or(self.from, start_of), to.map_or(self.to, start_of));
        Ok((self.live > 0 || self.ended).then_some(self))
    }

    /// Returns a scan of the same range for the triggers that have not ended, with another filter.
    pub fn with(self, query: &'a ListQuery) -> Self {
        Scan { query, ended: false, ..self }
    }

    /// Returns whether the positions of the lane have the due times that views show.
    pub fn is_in_due_order(&self) -> bool {
        self.lane.class().is_first_attempt() || self.lane.class() == Class::Blocked
    }

    pub fn marks(&self) -> Lane {
        self.topic.lanes[self.lane.class() as usize]
    }

    /// Returns the part of the range that has the triggers in the wanted states that have not ended.
    fn live_range(&self) -> (Position, Position) {
        if self.lane.class().is_retry() {
            return (self.from.max(self.marks().floor), self.to);
        }
        if !self.lane.class().is_first_attempt() {
            return (self.from, self.to);
        }
        let unfired = self.marks().fired_up_to(self.watermark).next();
        let from = if self.query.has_state(Outcome::Fired) { self.marks().floor } else { unfired };
        let to = if self.query.has_state(Outcome::Scheduled) { self.to } else { unfired };
        (self.from.max(from), self.to.min(to))
    }

    /// Returns the part of the range in which ended triggers can match, if there is one.
    fn ended_range(&self) -> Option<(Position, Position)> {
        let from = self.from.max(self.oldest_ended);
        let to = self.query.due_to.map_or(self.to, start_of).min(self.to);
        (self.ended && from < to).then_some((from, to))
    }

    fn has_runs(&self) -> bool {
        self.query.labels.is_empty() && self.query.has_state(Outcome::Completed)
    }

    /// Skips to the first row, by reading only keys. Returns false if there is none.
    pub fn seek(&mut self, store: &dyn Read) -> Result<bool, StoreError> {
        let (lane, mut first) = (self.lane, self.to);
        let mut visit = |key: &[u8], _: &[u8]| {
            let run =
                || keys::run_fields(key).map(|(due, index, _)| Position { due, generation: Generation::new(index, 0) });
            first = first.min(keys::position_of(key).or_else(run).unwrap_or(Position::MIN));
            ControlFlow::Break(())
        };
        let (from, to) = self.live_range();
        if self.live > 0 && from < to {
            store.scan(&keys::due(lane, from), &keys::due(lane, to), &mut visit)?;
        }
        if let Some((from, to)) = self.ended_range() {
            store.scan(&keys::history(lane, from), &keys::history(lane, to), &mut visit)?;
        }
        if let Some((from, to)) = self.ended_range().filter(|_| self.has_runs()) {
            store.scan(&keys::run_from(lane, from), &keys::run_from(lane, to), &mut visit)?;
        }
        self.from = self.from.max(first);
        Ok(self.from < self.to)
    }

    /// Reads the next chunk. It has about `wanted` rows, or twice as many as the last one.
    pub fn read(&mut self, store: &dyn Read, wanted: usize) -> Result<Chunk, StoreError> {
        self.size = wanted.max(2 * self.size).clamp(1, CHUNK);
        let (lane, mut found, mut ends, mut rows) = (self.lane, BTreeMap::new(), Vec::new(), 0);
        let (from, to) = self.live_range();
        if self.live > 0 && from < to {
            let (live, end) = self.read_keyed(store, &keys::due(lane, from), &keys::due(lane, to))?;
            // The row of a trigger that was completed in a run remains until the floor passes it.
            let fired = live.iter().map(|row| row.0).take_while(|at| self.marks().has_fired(*at, self.watermark));
            let mut is_completed = completed(store, lane, &fired.collect::<Vec<_>>())?.into_iter();
            rows = live.len();
            let open = live.into_iter().filter(|_| is_completed.next() != Some(true));
            found.extend(open.map(|(position, value)| (position, Found::Row(value))));
            ends.extend(end);
        }
        if let Some((_, to)) = self.ended_range().filter(|_| self.has_runs()) {
            ends.extend(self.read_runs(store, to, &mut found)?);
        }
        if let Some((from, to)) = self.ended_range() {
            // A history row at the position of a run's trigger means that the id was restarted, so it is read last.
            let (ended, end) = self.read_keyed(store, &keys::history(lane, from), &keys::history(lane, to))?;
            found.extend(ended.into_iter().map(|(position, value)| (position, Found::Ended(value))));
            ends.extend(end);
        }
        ends.extend(found.keys().nth(self.size - 1).filter(|_| found.len() > self.size));
        let end = ends.into_iter().min();
        let mut chunk = Chunk { views: Vec::new(), rows: rows.max(found.len()).clamp(1, self.size), end };
        let mut fire_records = FireRecords::new(lane);
        for (position, found) in found.into_iter().take_while(|(at, _)| end.is_none_or(|end| *at <= end)) {
            let view = self.view(store, position, found, &mut fire_records)?;
            chunk.views.extend(view.filter(|view| self.query.matches(view)));
        }
        self.from = end.map_or(self.to, Position::next);
        Ok(chunk)
    }

    /// Reads a chunk of a table that is keyed by lane and position. Also returns the last position if there are more.
    #[expect(clippy::type_complexity, reason = "rows, and their end")]
    fn read_keyed(
        &self,
        store: &dyn Read,
        from: &[u8],
        to: &[u8],
    ) -> Result<(Vec<(Position, Bytes)>, Option<Position>), StoreError> {
        let (mut rows, mut bytes, mut end) = (Vec::<(Position, Bytes)>::new(), 0, Ok(None));
        store.scan(from, to, &mut |key, value| {
            match keys::position_of(key) {
                None => end = Err(corrupt("trigger")),
                Some(_) if rows.len() == self.size || bytes >= CHUNK_BYTES => end = Ok(rows.last().map(|row| row.0)),
                Some(position) => {
                    bytes += value.len();
                    rows.push((position, Bytes::copy_from_slice(value)));
                    return ControlFlow::Continue(());
                }
            }
            ControlFlow::Break(())
        })?;
        Ok((rows, end?))
    }

    /// Reads a chunk of runs, keeping together those with the same due time and scheduling entry. Returns the last
    /// position covered if there are more.
    fn read_runs(
        &self,
        store: &dyn Read,
        to: Position,
        found: &mut BTreeMap<Position, Found>,
    ) -> Result<Option<Position>, StoreError> {
        let (mut count, mut last, mut end) = (0, None, Ok(None));
        let mut read = |key: &[u8], value: &[u8]| -> Result<Option<(Timestamp, u64)>, StoreError> {
            let (due, scheduling, completing) = keys::run_fields(key).ok_or_else(|| corrupt("run"))?;
            if count >= self.size && last != Some((due, scheduling)) {
                return Ok(last);
            }
            last = Some((due, scheduling));
            let run = Rc::new(Run::decode(value)?);
            for position in positions_of(due, scheduling, &run).filter(|position| *position >= self.from) {
                found.insert(position, Found::Run { completing, run: run.clone() });
                count += 1;
            }
            Ok(None)
        };
        store.scan(&keys::run_from(self.lane, self.from), &keys::run_from(self.lane, to), &mut |key, value| {
            end = read(key, value);
            if matches!(end, Ok(None)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let last_place = Generation::COMMANDS_PER_ENTRY_MAX - 1;
        Ok(end?.map(|(due, scheduling)| Position { due, generation: Generation::new(scheduling, last_place) }))
    }

    /// Returns the trigger at a position, or `None` if its retention has passed.
    fn view(
        &self,
        store: &dyn Read,
        position: Position,
        found: Found,
        fire_records: &mut FireRecords<'_>,
    ) -> Result<Option<TriggerView>, StoreError> {
        let (topic, lane, present) = (self.topic, self.lane, self.query.present.max(self.watermark));
        match found {
            Found::Row(value) => {
                let (id, trigger) = decode_trigger(&value)?;
                let receipt = if !self.is_in_due_order() {
                    let outcome = if lane.class() == Class::Dead { Outcome::DeadLettered } else { Outcome::Retrying };
                    trigger_state::progress_receipt(position, trigger_state::progress(&trigger)?, outcome)
                } else if lane.class() == Class::Blocked || !self.marks().has_fired(position, self.watermark) {
                    trigger_state::scheduled_receipt(position, &trigger)
                } else {
                    trigger_state::fired_receipt(position, fire_records.at(store, position)?)
                };
                let created = Timestamp::from_millis(trigger.created);
                assemble(topic, &id, lane, position, created, Some(trigger), receipt).map(Some)
            }
            Found::Run { run, .. } if run.visible_until <= present => Ok(None),
            Found::Run { completing, run } => {
                let id = run.find(position.generation.place()).and_then(|(group, item)| group.ids.get(item));
                let (id, receipt) =
                    (id.ok_or_else(|| corrupt("run"))?, trigger_state::run_receipt(position, completing, &run)?);
                assemble(topic, id, lane, position, Timestamp::MIN, None, receipt).map(Some)
            }
            Found::Ended(_) if position.generation < self.oldest_ended.generation => Ok(None),
            Found::Ended(value) => {
                let id = trigger_id(&value)?;
                let Some(record) = store.get(&keys::id(IdHash::of(&topic.namespace, id)))? else { return Ok(None) };
                let record = IdRecord::decode(&record)?;
                // The id may have been reused.
                let same = record.position.generation == position.generation && record.visible_until > present;
                let Some(stored) = record.tail.ended.as_ref().filter(|_| same) else { return Ok(None) };
                let view = assemble(topic, id, lane, position, record.created, None, stored.receipt()?)?;
                Ok(Some(view.with_history(decode_history(&value)?)))
            }
        }
    }
}
