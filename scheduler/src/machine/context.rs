//! The state and helpers that all commands share while an entry is applied.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position};
use crate::overlay::{self, Overlay};
use crate::record::links::FollowUp;
use crate::record::{
    History, IdRecord, Lane, Origin, Stage, StoredReceipt, Topic, Trigger, corrupt, encode_history, encode_trigger,
};
use crate::reply::{Effect, Receipt, Refusal};
use crate::state::cache::Cache;
use crate::state::topics::Topics;
use crate::state::trigger_state::{self, PartitionState, TriggerState};
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};

use super::Stop;
use super::campaigns::{Count, Recount};
use super::links::Work;

/// The context of the entry that is being applied.
pub(crate) struct ApplyContext<'s, 'o> {
    pub overlay: &'s mut Overlay<'o>,
    pub topics: &'s mut Topics,
    pub cache: &'s mut Cache,
    pub now: Timestamp,
    pub index: u64,
    /// The feature level in force.
    pub level: u32,
    effects: &'s mut Vec<Effect>,
    /// The moves of linked triggers that follow the entry's commands, in order.
    pub(super) follow_ups: VecDeque<FollowUp>,
    /// The number of follow-ups whose results have been passed on between the commands, and the work of that.
    pub(super) passed_on: usize,
    pub(super) early_work: Work,
    /// The changes to the counts of campaigns, which are written at the end of the entry.
    pub(super) recounts: Vec<Recount>,
    /// The place within the entry that a generation created now gets. `reserved` places must stay free for the
    /// remaining commands.
    place: usize,
    next_place: usize,
    reserved: usize,
}

/// The state to restore if a command is rejected.
pub(crate) struct Savepoint {
    overlay: overlay::Savepoint,
    topics: usize,
    effects: usize,
    follow_ups: usize,
    passed_on: usize,
    recounts: usize,
    next_place: usize,
}

/// A trigger that was looked up by id.
pub(crate) struct Found {
    pub hash: IdHash,
    pub record: IdRecord,
    pub state: TriggerState,
}

impl<'s, 'o> ApplyContext<'s, 'o> {
    pub fn new(
        overlay: &'s mut Overlay<'o>,
        topics: &'s mut Topics,
        cache: &'s mut Cache,
        effects: &'s mut Vec<Effect>,
        now: Timestamp,
        index: u64,
        level: u32,
    ) -> Self {
        let follow_ups = VecDeque::new();
        ApplyContext {
            overlay,
            topics,
            cache,
            now,
            index,
            level,
            effects,
            follow_ups,
            passed_on: 0,
            early_work: Work::default(),
            recounts: Vec::new(),
            place: 0,
            next_place: 0,
            reserved: 0,
        }
    }

    /// Begins the next command. `reserved` is the number of commands that follow it.
    pub(super) fn begin(&mut self, reserved: usize) {
        self.place = self.next_place;
        self.next_place += 1;
        self.reserved = reserved;
    }

    /// Takes a further place, for an additional trigger that the command creates. Returns false if the entry has none
    /// left.
    pub(crate) fn take_place(&mut self) -> bool {
        let free = self.next_place + self.reserved < Generation::COMMANDS_PER_ENTRY_MAX;
        if free {
            self.place = self.next_place;
            self.next_place += 1;
        }
        free
    }

    /// Returns the generation that this command creates.
    pub(crate) fn generation(&self) -> Generation {
        Generation::new(self.index, self.place)
    }

    /// Returns the position of this point in the log. It is after every trigger that was due so far.
    pub(super) fn here(&self) -> Position {
        Position { due: self.now, generation: self.generation() }
    }

    pub(super) fn savepoint(&mut self) -> Savepoint {
        Savepoint {
            overlay: self.overlay.savepoint(),
            topics: self.topics.savepoint(),
            effects: self.effects.len(),
            follow_ups: self.follow_ups.len(),
            passed_on: self.passed_on,
            recounts: self.recounts.len(),
            next_place: self.next_place,
        }
    }

    pub(super) fn rollback(&mut self, savepoint: Savepoint) {
        self.overlay.rollback(savepoint.overlay);
        self.topics.rollback(savepoint.topics);
        self.effects.truncate(savepoint.effects);
        self.follow_ups.truncate(savepoint.follow_ups);
        self.passed_on = savepoint.passed_on;
        self.recounts.truncate(savepoint.recounts);
        self.next_place = savepoint.next_place;
    }

    pub(super) fn release(&mut self, savepoint: Savepoint) {
        self.overlay.release(savepoint.overlay);
    }

    pub(crate) fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub(super) fn reserve_effects(&mut self, count: usize) {
        self.effects.reserve(count);
    }

    /// Notifies watchers.
    pub(super) fn changed(&mut self, namespace: &str, id: &str) {
        self.effects.push(Effect::Changed { namespace: namespace.into(), id: id.to_owned() });
    }

    /// Returns the topic of a lane that a row refers to. A missing topic means corruption.
    pub(super) fn topic_of(&self, lane: LaneId) -> Result<&Topic, StoreError> {
        self.topics.topic(lane.topic()).ok_or_else(|| corrupt("topic"))
    }

    /// Sets the marks of a lane.
    pub(super) fn set_lane(&mut self, lane: LaneId, marks: Lane) {
        self.overlay.put(&keys::lane(lane), marks.encode());
        self.topics.change(lane.topic(), |topic| topic.lanes[lane.class() as usize] = marks);
        self.effect(Effect::LaneChanged { lane });
    }

    /// Returns an id's row and its trigger's state, or `None` if the id does not exist or its retention has passed.
    pub(super) fn lookup(&self, hash: IdHash) -> Result<Option<Found>, StoreError> {
        if self.cache.ids.is_new(hash) {
            return Ok(None);
        }
        self.found(hash, self.overlay.get(&keys::id(hash))?)
    }

    /// Like [`lookup`](Self::lookup), for an id that cannot have been used before this entry. It reads only the
    /// overlay.
    pub(super) fn lookup_written(&self, hash: IdHash) -> Result<Option<Found>, StoreError> {
        self.found(hash, self.overlay.written(&keys::id(hash)))
    }

    fn found(&self, hash: IdHash, value: Option<Bytes>) -> Result<Option<Found>, StoreError> {
        let Some(value) = value else { return Ok(None) };
        let record = IdRecord::decode(&value)?;
        let partition =
            PartitionState { watermark: self.now, lane: self.topics.lane(record.lane), cache: Some(self.cache) };
        let state = trigger_state::state_of(self.overlay, partition, &record)?;
        Ok(state.map(|state| Found { hash, record, state }))
    }

    /// Returns the trigger with this id, or rejects the command with `NotFound`.
    pub(super) fn find(&self, namespace: &str, id: &str) -> Result<Found, Stop> {
        self.lookup(IdHash::of(namespace, id))?.ok_or_else(|| Refusal::NotFound.into())
    }

    /// Returns whether a trigger has ended or is a dead letter, or `None` if it does not exist.
    pub(crate) fn has_ended(&self, namespace: &str, id: &str) -> Result<Option<bool>, StoreError> {
        let found = self.lookup(IdHash::of(namespace, id))?;
        Ok(found
            .map(|found| matches!(found.state, TriggerState::Completed(_) | TriggerState::Dead | TriggerState::Ended)))
    }

    /// Returns whether a trigger is in the dead lane.
    pub(crate) fn is_dead_letter(&self, namespace: &str, id: &str) -> Result<bool, StoreError> {
        Ok(self.lookup(IdHash::of(namespace, id))?.is_some_and(|found| matches!(found.state, TriggerState::Dead)))
    }

    pub(super) fn receipt(&self, found: &Found) -> Result<Receipt, StoreError> {
        trigger_state::receipt(self.overlay, &found.record, &found.state)
    }

    pub(super) fn row(&self, record: &IdRecord) -> Result<(String, Trigger), StoreError> {
        trigger_state::row(self.overlay, record.lane, record.position)
    }

    /// Inserts a trigger's row into a lane, and updates the counters.
    pub(super) fn insert_row(&mut self, lane: LaneId, position: Position, id: &str, trigger: &Trigger) {
        self.insert_encoded(lane, position, encode_trigger(id, trigger));
    }

    /// Like [`insert_row`](Self::insert_row), for a row that is already encoded.
    pub(super) fn insert_encoded(&mut self, lane: LaneId, position: Position, row: Vec<u8>) {
        self.overlay.put(&keys::due(lane, position), row);
        self.overlay.add(&keys::live(lane), 1);
        if position.due > self.now && lane.class() != Class::Dead {
            self.overlay.add(&keys::count(keys::minute_of(position.due), lane), 1);
        }
        self.effect(Effect::Inserted { lane, position });
    }

    /// Removes a trigger's row from its lane, and updates the counters.
    pub(super) fn remove_row(&mut self, lane: LaneId, position: Position) {
        self.overlay.delete(&keys::due(lane, position));
        self.overlay.add(&keys::live(lane), -1);
        // A minute that has passed no longer has a counter.
        if position.due > self.now && lane.class() != Class::Dead {
            self.overlay.add(&keys::count(keys::minute_of(position.due), lane), -1);
        }
        if position.due <= self.now {
            self.cache.record_removal(lane, position.next());
        }
        let fired = lane.class() != Class::Blocked && self.topics.lane(lane).has_fired(position, self.now);
        self.effect(if fired { Effect::Ended { lane, position } } else { Effect::Removed { lane, position } });
    }

    pub(super) fn put_id(&mut self, hash: IdHash, record: &IdRecord) {
        self.cache.ids.insert(hash);
        self.overlay.put(&keys::id(hash), record.encode());
    }

    /// Ends a trigger individually: removes its row, and stores its receipt and history. `lane` is the lane of its
    /// first attempt.
    pub(super) fn end(
        &mut self,
        hash: IdHash,
        id: &str,
        mut record: IdRecord,
        lane: LaneId,
        receipt: &Receipt,
        mut history: History,
    ) -> Result<(), StoreError> {
        self.end_links(id, &record, receipt.outcome, &mut history)?;
        self.recount_stored(&record, Some(Count::ended(receipt.outcome)))?;
        self.remove_row(record.lane, record.position);
        let position = Position { due: receipt.due, generation: receipt.generation };
        let mut visible_until = trigger_state::visible_until(self.now, self.topic_of(lane)?.settings.retention_ms);
        if record.tail.restarted {
            visible_until = self.free_sweep_time(visible_until, hash)?;
        }
        record.stage = Stage::Ended;
        record.lane = lane;
        record.position = position;
        record.visible_until = visible_until;
        record.tail.ended = Some(StoredReceipt::from(receipt));
        self.put_id(hash, &record);
        self.put_history(hash, encode_history(id, &history), lane, position, visible_until);
        Ok(())
    }

    /// Writes a history row, and the row by which it is swept at `until`.
    pub(super) fn put_history(
        &mut self,
        hash: IdHash,
        row: Vec<u8>,
        lane: LaneId,
        position: Position,
        until: Timestamp,
    ) {
        self.overlay.put(&keys::history(lane, position), row);
        self.overlay.put(&keys::ended(until, hash), keys::history(lane, position).to_vec());
    }

    /// Returns the first time from `at` on at which no history row of this id is swept. A restarted id has several.
    pub(super) fn free_sweep_time(&self, mut at: Timestamp, hash: IdHash) -> Result<Timestamp, StoreError> {
        while self.overlay.get(&keys::ended(at, hash))?.is_some() {
            at = at.after(Delay::from_millis(1));
        }
        Ok(at)
    }
}

/// Saves the trigger's first generation and due time, which are needed to answer a duplicate of the request that
/// created it.
pub(super) fn keep_origin(record: &mut IdRecord, due: Timestamp) {
    record.tail.origin.get_or_insert(Origin { generation: record.position.generation.number(), due: due.as_millis() });
}
