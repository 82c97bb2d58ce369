//! Pages of triggers, and of dead letters.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::Label;
use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position, TopicId};
use crate::record::{IdRecord, Lane, Run, Topic, Trigger, corrupt, decode_history, decode_trigger, trigger_id};
use crate::reply::{Outcome, Receipt};
use crate::state::topics::Topics;
use crate::state::trigger_state::{self, FireRecords};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::dispatch::positions_of;
use super::links::describe;
use super::status;
use super::view::{TriggerView, assemble};

/// Number of rows read from each table at a time.
const CHUNK: usize = 512;

/// The size at which a chunk of large rows ends early.
const CHUNK_BYTES: usize = 1 << 20;

/// Number of rows scanned for one page. If few match, the page may be short.
const ROWS_MAX: usize = 20_000;

/// The filter and page size of a list. A trigger must meet every condition.
#[derive(Clone, Debug)]
pub struct ListQuery {
    pub namespace: String,
    /// `None` matches every topic.
    pub topic: Option<String>,
    /// An empty list matches every state. `Fired` also matches `Retrying`.
    pub states: Vec<Outcome>,
    /// Inclusive.
    pub due_from: Option<Timestamp>,
    /// Exclusive.
    pub due_to: Option<Timestamp>,
    /// Labels that must all be present with these values. Ended triggers have no labels.
    pub labels: Vec<Label>,
    /// Matches only triggers in a blocked lane.
    pub blocked: bool,
    /// Maximum number of triggers on a page.
    pub limit: usize,
    /// The size at which a page ends. It may be exceeded by one trigger.
    pub bytes: usize,
    /// The time at which retention is evaluated, if it is later than the watermark.
    pub present: Timestamp,
}

/// The position after which a list continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub lane: LaneId,
    pub position: Position,
}

/// Part of a list.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// Ordered by topic, lane and position. A page may be short or empty and still have a next page.
    pub items: Vec<TriggerView>,
    /// `None` on the last page.
    pub next: Option<Cursor>,
}

/// A page of dead letters.
#[derive(Clone, Debug, PartialEq)]
pub struct DeadPage {
    /// Ordered by the time at which they were dead-lettered.
    pub items: Vec<TriggerView>,
    /// `None` on the last page.
    pub next: Option<Position>,
}

impl Cursor {
    /// Encodes the cursor for clients.
    pub fn to_bytes(self) -> [u8; 20] {
        let mut bytes = [0; 20];
        bytes.copy_from_slice(&keys::due(self.lane, self.position)[1..]);
        bytes
    }

    /// Decodes a cursor, or returns `None` if the bytes are invalid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut key = vec![keys::DUE];
        key.extend_from_slice(bytes);
        Some(Cursor { lane: keys::lane_of(&key)?, position: keys::position_of(&key)? })
    }
}

impl Default for ListQuery {
    fn default() -> Self {
        ListQuery {
            namespace: String::new(),
            topic: None,
            states: Vec::new(),
            due_from: None,
            due_to: None,
            labels: Vec::new(),
            blocked: false,
            limit: 100,
            bytes: usize::MAX,
            present: Timestamp::MIN,
        }
    }
}

impl ListQuery {
    /// Returns whether a trigger meets the conditions on state, due time and labels. Namespace and topic are not
    /// checked.
    pub fn matches(&self, view: &TriggerView) -> bool {
        let state = if view.state == Outcome::Retrying { Outcome::Fired } else { view.state };
        let labelled = |label: &Label| view.content.as_ref().is_some_and(|content| content.labels.contains(label));
        (self.states.is_empty() || self.states.contains(&state) || self.states.contains(&view.state))
            && self.due_from.is_none_or(|from| view.due >= from)
            && self.due_to.is_none_or(|to| view.due < to)
            && self.labels.iter().all(labelled)
            && (!self.blocked || view.lane.class() == Class::Blocked)
    }

    /// Returns where to start in a lane.
    fn first(&self, lane: LaneId) -> Position {
        match self.due_from {
            Some(due) if is_in_due_order(lane) => Position { due, ..Position::MIN },
            _ => Position::MIN,
        }
    }

    /// Returns whether no trigger at or after this position can match.
    fn is_past(&self, lane: LaneId, position: Position) -> bool {
        is_in_due_order(lane) && self.due_to.is_some_and(|to| position.due >= to)
    }
}

/// Returns whether the positions of a lane have the due times that views show.
fn is_in_due_order(lane: LaneId) -> bool {
    lane.class().is_first_attempt() || lane.class() == Class::Blocked
}

/// Returns the place of a lane in a list. The blocked lane of a topic comes first, so that a trigger that is unblocked
/// between two pages is not missed.
fn list_order(lane: LaneId) -> (TopicId, bool, Class) {
    (lane.topic(), lane.class() != Class::Blocked, lane.class())
}

/// Lists triggers by topic, lane and position. Ended triggers are included while they are retained.
pub fn list(store: &dyn Read, query: &ListQuery, after: Option<Cursor>) -> Result<Page, StoreError> {
    let topics = Topics::load(store)?;
    let watermark = status(store)?.watermark();
    let wanted = |topic: &&Topic| {
        topic.namespace == query.namespace && query.topic.as_ref().is_none_or(|name| *name == topic.name)
    };
    let mut page = Page { items: Vec::new(), next: None };
    let (mut rows, mut bytes) = (0, 0);
    // Every page reads at least one chunk, so that a list always advances.
    let must_stop = |rows: usize| rows >= ROWS_MAX || rows > 0 && store.is_out_of_time();
    for topic in topics.iter().filter(wanted) {
        let mut lanes = Class::ALL.map(|class| topic.lane(class));
        lanes.sort_by_key(|lane| list_order(*lane));
        for lane in lanes.into_iter().filter(|lane| !query.blocked || lane.class() == Class::Blocked) {
            // A node of the previous release would reject a cursor in such a lane.
            if lane.class().needs_fourth_level() && super::lane_counts(store, lane)?.0 == 0 {
                continue;
            }
            let mut from = match after {
                Some(cursor) if list_order(lane) < list_order(cursor.lane) => continue,
                Some(cursor) if lane == cursor.lane => cursor.position.next().max(query.first(lane)),
                _ => query.first(lane),
            };
            // The scan limit applies across lanes. No trigger is at `Position::MIN`, so this cursor skips none.
            if must_stop(rows) {
                page.next = Some(Cursor { lane, position: Position::MIN });
                return Ok(page);
            }
            loop {
                let chunk = Chunk::read(store, topic, lane, watermark, query.present.max(watermark), from)?;
                rows += chunk.rows.max(1);
                for (position, view) in chunk.views {
                    if query.is_past(lane, position) {
                        break;
                    }
                    if query.matches(&view) {
                        let view = describe(store, view)?;
                        bytes += view.weight();
                        page.items.push(view);
                    }
                    if page.items.len() >= query.limit.max(1) || bytes >= query.bytes && !page.items.is_empty() {
                        page.next = Some(Cursor { lane, position });
                        return Ok(page);
                    }
                }
                let Some(end) = chunk.end.filter(|&end| !query.is_past(lane, end)) else { break };
                if must_stop(rows) {
                    page.next = Some(Cursor { lane, position: end });
                    return Ok(page);
                }
                from = end.next();
            }
        }
    }
    Ok(page)
}

/// Lists the dead letters of a namespace after `after`, oldest first. It stops at `limit` items, or after the item
/// whose row brings the total size to `bytes`.
pub fn dead_letters(
    store: &dyn Read,
    namespace: &str,
    topic: Option<&str>,
    after: Option<Position>,
    limit: usize,
    bytes: usize,
) -> Result<DeadPage, StoreError> {
    let topics = Topics::load(store)?;
    let limit = limit.max(1);
    let from = after.map_or(Position::MIN, Position::next);
    // Keeps the oldest dead letters of all topics. Newer ones are evicted at once, which bounds memory.
    let mut found: BTreeMap<Position, (&Topic, Bytes)> = BTreeMap::new();
    let (mut held, mut more) = (0, false);
    for topic in topics.iter().filter(|own| own.namespace == namespace && topic.is_none_or(|name| name == own.name)) {
        let lane = topic.lane(Class::Dead);
        store.scan(&keys::due(lane, from), &keys::lane_end(keys::DUE, lane), &mut |key, value| {
            let Some(position) = keys::position_of(key) else { return ControlFlow::Continue(()) };
            let full = found.len() >= limit || held >= bytes;
            if full && found.last_key_value().is_some_and(|(last, _)| *last < position) {
                more = true;
                return ControlFlow::Break(());
            }
            held += value.len();
            found.insert(position, (topic, Bytes::copy_from_slice(value)));
            while found.len() > limit
                || found.last_key_value().is_some_and(|(_, (_, last))| found.len() > 1 && held - last.len() >= bytes)
            {
                held -= found.pop_last().map_or(0, |(_, (_, last))| last.len());
                more = true;
            }
            ControlFlow::Continue(())
        })?;
    }
    let mut items = Vec::new();
    for (position, (topic, value)) in found {
        let (id, trigger) = decode_trigger(&value)?;
        items.push(describe(store, failed_view(topic, topic.lane(Class::Dead), position, &id, trigger)?)?);
    }
    let next = if more { items.last().map(|view| view.position) } else { None };
    Ok(DeadPage { items, next })
}

/// Returns the view of a row in a retry or dead lane.
fn failed_view(
    topic: &Topic,
    lane: LaneId,
    position: Position,
    id: &str,
    trigger: Trigger,
) -> Result<TriggerView, StoreError> {
    let outcome = if lane.class() == Class::Dead { Outcome::DeadLettered } else { Outcome::Retrying };
    let receipt = trigger_state::progress_receipt(position, trigger_state::progress(&trigger)?, outcome);
    let created = Timestamp::from_millis(trigger.created);
    assemble(topic, id, lane, position, created, Some(trigger), receipt)
}

/// A range of a lane, with its rows, runs and history merged.
struct Chunk {
    views: BTreeMap<Position, TriggerView>,
    rows: usize,
    /// The last position covered, or `None` if the chunk reaches the end of the lane.
    end: Option<Position>,
}

/// The data found for one position.
enum Found {
    Row(Bytes),
    Run { id: String, visible_until: Timestamp, receipt: Receipt },
    Ended(Bytes),
}

impl Chunk {
    fn read(
        store: &dyn Read,
        topic: &Topic,
        lane: LaneId,
        watermark: Timestamp,
        present: Timestamp,
        from: Position,
    ) -> Result<Self, StoreError> {
        let mut found: BTreeMap<Position, Found> = BTreeMap::new();
        let mut ends = Vec::new();
        ends.extend(read_keyed(store, keys::DUE, lane, from, |position, value| {
            drop(found.insert(position, Found::Row(value)))
        })?);
        if lane.class().is_first_attempt() {
            ends.extend(read_keyed(store, keys::HISTORY, lane, from, |position, value| {
                found.insert(position, Found::Ended(value));
            })?);
            // Runs are read last, because a run overrides a row that is still above the floor.
            ends.extend(read_runs(store, lane, from, &mut found)?);
        }
        let end = ends.into_iter().min();
        let rows = found.len();
        let marks = topic.lanes[lane.class() as usize];
        let mut fire_records = FireRecords::new(lane);
        let mut views = BTreeMap::new();
        for (position, found) in found {
            if end.is_some_and(|end| position > end) {
                break;
            }
            if let Some(view) =
                found.view(store, topic, lane, marks, watermark, present, position, &mut fire_records)?
            {
                views.insert(position, view);
            }
        }
        Ok(Chunk { views, rows, end })
    }
}

impl Found {
    #[expect(clippy::too_many_arguments, reason = "a row and everything that says what it means")]
    fn view(
        self,
        store: &dyn Read,
        topic: &Topic,
        lane: LaneId,
        marks: Lane,
        watermark: Timestamp,
        present: Timestamp,
        position: Position,
        fire_records: &mut FireRecords<'_>,
    ) -> Result<Option<TriggerView>, StoreError> {
        match self {
            Found::Row(value) => {
                let (id, trigger) = decode_trigger(&value)?;
                if !is_in_due_order(lane) {
                    return failed_view(topic, lane, position, &id, trigger).map(Some);
                }
                let receipt = if lane.class() == Class::Blocked || !marks.has_fired(position, watermark) {
                    trigger_state::scheduled_receipt(position, &trigger)
                } else if position < marks.floor {
                    return Ok(None);
                } else {
                    trigger_state::fired_receipt(position, fire_records.at(store, position)?)
                };
                let created = Timestamp::from_millis(trigger.created);
                assemble(topic, &id, lane, position, created, Some(trigger), receipt).map(Some)
            }
            Found::Run { id, visible_until, receipt } => {
                if visible_until <= present {
                    return Ok(None);
                }
                assemble(topic, &id, lane, position, Timestamp::MIN, None, receipt).map(Some)
            }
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

/// Reads a chunk of a table that is keyed by lane and position. Returns the last position if there may be more.
fn read_keyed(
    store: &dyn Read,
    tag: u8,
    lane: LaneId,
    from: Position,
    mut take: impl FnMut(Position, Bytes),
) -> Result<Option<Position>, StoreError> {
    let (mut count, mut bytes, mut last, mut is_full, mut unreadable) = (0, 0, None, false, false);
    let first = if tag == keys::HISTORY { keys::history(lane, from) } else { keys::due(lane, from) };
    store.scan(&first, &keys::lane_end(tag, lane), &mut |key, value| {
        match keys::position_of(key) {
            Some(position) => {
                take(position, Bytes::copy_from_slice(value));
                last = Some(position);
            }
            None => unreadable = true,
        }
        count += 1;
        bytes += value.len();
        is_full = count == CHUNK || bytes >= CHUNK_BYTES;
        if unreadable || is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if unreadable {
        return Err(corrupt("trigger"));
    }
    Ok(last.filter(|_| is_full))
}

/// Reads a chunk of runs, keeping together those with the same due time and scheduling entry. Returns the last position
/// covered if there may be more.
fn read_runs(
    store: &dyn Read,
    lane: LaneId,
    from: Position,
    found: &mut BTreeMap<Position, Found>,
) -> Result<Option<Position>, StoreError> {
    let (mut count, mut last, mut end, mut failed) = (0, None, None, None);
    store.scan(&keys::run_from(lane, from), &keys::lane_end(keys::RUN, lane), &mut |key, value| {
        let run =
            keys::run_fields(key).ok_or_else(|| corrupt("run")).and_then(|fields| Ok((fields, Run::decode(value)?)));
        let ((due, scheduling, completing), run) = match run {
            Ok(run) => run,
            Err(error) => {
                failed = Some(error);
                return ControlFlow::Break(());
            }
        };
        if count >= CHUNK && last != Some((due, scheduling)) {
            end = last;
            return ControlFlow::Break(());
        }
        last = Some((due, scheduling));
        for position in positions_of(due, scheduling, &run).filter(|&position| position >= from) {
            let id = run.find(position.generation.place()).and_then(|(group, item)| group.ids.get(item));
            match (id, trigger_state::run_receipt(position, completing, &run)) {
                (Some(id), Ok(receipt)) => {
                    let (id, visible_until) = (id.clone(), run.visible_until);
                    // A history row at this position means that the id was restarted.
                    if !matches!(found.get(&position), Some(Found::Ended(_))) {
                        found.insert(position, Found::Run { id, visible_until, receipt });
                    }
                }
                _ => failed = Some(corrupt("run")),
            }
            count += 1;
        }
        if failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let last_place = Generation::COMMANDS_PER_ENTRY_MAX - 1;
    let position = |(due, scheduling)| Position { due, generation: Generation::new(scheduling, last_place) };
    failed.map_or(Ok(end.map(position)), Err)
}
