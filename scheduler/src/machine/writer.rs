//! Reads and writes a partition's rows while an entry is applied.
//!
//! A change to a row usually needs changes to a counter, a cache and the list of effects (notices for the dispatcher,
//! the wheel and watchers) too. The methods here make them together.

use bytes::Bytes;

use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position};
use crate::overlay::{self, Overlay};
use crate::record::{FirstVersion, IdRecord, LaneMarks, Stage, Topic, Trigger, corrupt_row_error, encode_trigger};
use crate::reply::{Effect, Receipt, Refusal};
use crate::state::cache::ApplyCache;
use crate::state::topics::Topics;
use crate::state::trigger_state::{self, PartitionState, TriggerState};
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};
use crate::upgrade::ApplyRule;

use super::CommandError;

/// A trigger that has only inherited failures is reported if it is due this soon. Otherwise a reminder for next week
/// would keep an alert up until then.
const INHERITED_FAILURES_REPORTED_WITHIN: Delay = Delay::from_secs(3_600);

/// A partition's rows and their in-memory copies, with the time and index of the entry that changes them.
pub(crate) struct PartitionWriter<'s, 'o> {
    /// The store, with the buffered writes on top.
    pub buffered_store: &'s mut Overlay<'o>,
    pub topics: &'s mut Topics,
    pub cache: &'s mut ApplyCache,
    /// The time of the entry, which is the new watermark.
    pub now: Timestamp,
    pub log_index: u64,
    /// The feature level in force.
    pub feature_level: u32,
    effects: &'s mut Vec<Effect>,
    /// The number within the entry that a generation created now gets. See [`Generation::place_in_entry`].
    place_in_entry: usize,
    next_place_in_entry: usize,
    /// The number of commands after the current one. Each needs one of the entry's generations.
    commands_left: usize,
}

/// The state to restore if a command is rejected.
pub(crate) struct Savepoint {
    buffered_store: overlay::Savepoint,
    /// The result of `Topics::savepoint`.
    topics: usize,
    effect_count: usize,
    next_place_in_entry: usize,
}

/// The result of looking up an id: its row, and the present state of its trigger.
pub(crate) struct IdRecordWithState {
    pub id_hash: IdHash,
    pub record: IdRecord,
    pub state: TriggerState,
}

impl<'s, 'o> PartitionWriter<'s, 'o> {
    pub fn new(
        overlay: &'s mut Overlay<'o>,
        topics: &'s mut Topics,
        cache: &'s mut ApplyCache,
        effects: &'s mut Vec<Effect>,
        now: Timestamp,
        log_index: u64,
        feature_level: u32,
    ) -> Self {
        PartitionWriter {
            buffered_store: overlay,
            topics,
            cache,
            now,
            log_index,
            feature_level,
            effects,
            place_in_entry: 0,
            next_place_in_entry: 0,
            commands_left: 0,
        }
    }

    /// Returns whether a rule is in force.
    #[inline(always)]
    pub(crate) fn has(&self, rule: ApplyRule) -> bool {
        rule.applies_at(self.feature_level)
    }

    /// Gives the next command its generation.
    pub(super) fn begin_command(&mut self, commands_left: usize) {
        self.place_in_entry = self.next_place_in_entry;
        self.next_place_in_entry += 1;
        self.commands_left = commands_left;
    }

    /// Moves to a new generation, for a further trigger of the same command. Returns false if the entry has none left.
    pub(crate) fn try_advance_generation(&mut self) -> bool {
        let has_room = self.next_place_in_entry + self.commands_left < Generation::GENERATIONS_PER_ENTRY_MAX;
        if has_room {
            self.place_in_entry = self.next_place_in_entry;
            self.next_place_in_entry += 1;
        }
        has_room
    }

    /// Returns the generation that this command creates.
    pub(crate) fn command_generation(&self) -> Generation {
        Generation::new(self.log_index, self.place_in_entry)
    }

    /// Returns the position of a trigger that this command would create, due now. It is after every trigger that was
    /// due so far.
    pub(super) fn position_if_due_now(&self) -> Position {
        Position { due: self.now, generation: self.command_generation() }
    }

    pub(super) fn savepoint(&mut self) -> Savepoint {
        Savepoint {
            buffered_store: self.buffered_store.savepoint(),
            topics: self.topics.savepoint(),
            effect_count: self.effects.len(),
            next_place_in_entry: self.next_place_in_entry,
        }
    }

    pub(super) fn rollback(&mut self, savepoint: Savepoint) {
        self.buffered_store.rollback(savepoint.buffered_store);
        self.topics.rollback(savepoint.topics);
        self.effects.truncate(savepoint.effect_count);
        self.next_place_in_entry = savepoint.next_place_in_entry;
    }

    /// Keeps the changes since the savepoint.
    pub(super) fn release_savepoint(&mut self, savepoint: Savepoint) {
        self.buffered_store.release_savepoint(savepoint.buffered_store);
    }

    pub(crate) fn push_effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Returns the effects of the entry so far.
    pub(super) fn effects(&self) -> &[Effect] {
        self.effects
    }

    pub(super) fn reserve_effects(&mut self, count: usize) {
        self.effects.reserve(count);
    }

    pub(super) fn notify_trigger_watchers(&mut self, lane: LaneId, id: &str) {
        self.effects.push(Effect::TriggerChanged { topic: lane.topic(), id: id.to_owned() });
    }

    /// Returns the topic of a lane that a row refers to. A missing topic means corruption.
    pub(super) fn topic_of(&self, lane: LaneId) -> Result<&Topic, StoreError> {
        self.topics.topic(lane.topic()).ok_or_else(|| corrupt_row_error("topic"))
    }

    pub(super) fn set_lane_marks(&mut self, lane: LaneId, marks: LaneMarks) {
        self.buffered_store.put(&keys::lane_marks(lane), marks.encode());
        self.topics.change(lane.topic(), |topic| topic.lane_marks[lane.class() as usize] = marks);
        self.push_effect(Effect::LaneOrTopicChanged { lane });
    }

    /// Returns an id's row and its trigger's state, or `None` if the id does not exist or its retention has passed.
    pub(super) fn look_up_id(&self, hash: IdHash) -> Result<Option<IdRecordWithState>, StoreError> {
        if self.cache.used_id_filter.is_certainly_unused(hash) {
            return Ok(None);
        }
        self.decode_lookup(hash, self.buffered_store.get(&keys::id_record(hash))?)
    }

    /// Like [`look_up_id`](Self::look_up_id), for an id that cannot have been used before this entry. It reads only the
    /// overlay.
    pub(super) fn look_up_id_in_overlay(&self, hash: IdHash) -> Result<Option<IdRecordWithState>, StoreError> {
        self.decode_lookup(hash, self.buffered_store.buffered_value(&keys::id_record(hash)))
    }

    fn decode_lookup(&self, hash: IdHash, value: Option<Bytes>) -> Result<Option<IdRecordWithState>, StoreError> {
        let Some(value) = value else { return Ok(None) };
        let record = IdRecord::decode(&value)?;
        let partition = PartitionState {
            watermark: self.now,
            lane_marks: self.topics.lane_marks(record.lane),
            cache: Some(self.cache),
        };
        let state = trigger_state::state_if_retained(self.buffered_store, partition, &record)?;
        Ok(state.map(|state| IdRecordWithState { id_hash: hash, record, state }))
    }

    /// Returns the trigger with this id, or rejects the command with `NotFound`.
    pub(super) fn require_trigger(&self, namespace: &str, id: &str) -> Result<IdRecordWithState, CommandError> {
        self.look_up_id(IdHash::of(namespace, id))?.ok_or_else(|| Refusal::NotFound.into())
    }

    /// Returns whether a trigger has ended or is a dead letter, or `None` if it does not exist.
    pub(crate) fn has_ended_or_is_dead(&self, namespace: &str, id: &str) -> Result<Option<bool>, StoreError> {
        let lookup = self.look_up_id(IdHash::of(namespace, id))?;
        Ok(lookup.map(|lookup| lookup.state.has_ended_or_is_dead()))
    }

    /// Returns whether a trigger has failed or was snoozed, and its next attempt has not fired, so no worker has it.
    pub(super) fn waits_for_retry(&self, record: &IdRecord) -> bool {
        record.stage == Stage::Retry && !self.topics.lane_marks(record.lane).has_fired(record.position, self.now)
    }

    /// Returns whether a trigger is in the dead lane.
    pub(crate) fn is_dead_letter(&self, namespace: &str, id: &str) -> Result<bool, StoreError> {
        Ok(self.look_up_id(IdHash::of(namespace, id))?.is_some_and(|lookup| matches!(lookup.state, TriggerState::Dead)))
    }

    pub(super) fn receipt_of_current_state(&self, lookup: &IdRecordWithState) -> Result<Receipt, StoreError> {
        trigger_state::receipt_of_current_state(self.buffered_store, &lookup.record, &lookup.state)
    }

    /// Reads the id and the content of the trigger that an id row points to.
    pub(super) fn read_id_and_trigger(&self, record: &IdRecord) -> Result<(String, Trigger), StoreError> {
        trigger_state::read_row(self.buffered_store, record.lane, record.position)
    }

    /// Inserts a trigger's row into a lane, and updates the counters.
    pub(super) fn insert_trigger_row(&mut self, lane: LaneId, position: Position, id: &str, trigger: &Trigger) {
        self.insert_encoded_trigger_row(lane, position, encode_trigger(id, trigger));
        self.report_if_failing(lane, position, trigger);
    }

    /// Lists a row that was just written, if its trigger keeps failing.
    pub(super) fn report_if_failing(&mut self, lane: LaneId, position: Position, trigger: &Trigger) {
        if !trigger.keeps_failing() || lane.class() == Class::Dead {
            return;
        }
        if lane.class().is_retry() || position.due <= self.now.after(INHERITED_FAILURES_REPORTED_WITHIN) {
            self.push_effect(Effect::FailingRowInserted { lane, position });
        }
    }

    /// Like [`insert_trigger_row`](Self::insert_trigger_row), for a row that is already encoded.
    pub(super) fn insert_encoded_trigger_row(&mut self, lane: LaneId, position: Position, row: Vec<u8>) {
        self.buffered_store.put(&keys::trigger(lane, position), row);
        self.cache.record_inserted_row(lane, position.due);
        self.buffered_store.add_to_counter(&keys::unfinished_counter(lane), 1);
        if position.due > self.now && lane.class() != Class::Dead {
            self.buffered_store
                .add_to_counter(&keys::due_in_minute_counter(keys::start_of_minute(position.due), lane), 1);
        }
        self.push_effect(Effect::RowInserted { lane, position });
    }

    /// Removes a trigger's row from its lane, and updates the counters.
    pub(super) fn remove_trigger_row(&mut self, lane: LaneId, position: Position) {
        self.buffered_store.delete(&keys::trigger(lane, position));
        self.buffered_store.add_to_counter(&keys::unfinished_counter(lane), -1);
        // A minute that has passed no longer has a counter.
        if position.due > self.now && lane.class() != Class::Dead {
            self.buffered_store
                .add_to_counter(&keys::due_in_minute_counter(keys::start_of_minute(position.due), lane), -1);
        }
        if position.due <= self.now {
            self.cache.record_removal_before(lane, position.next_possible());
        }
        let has_fired = lane.class() != Class::Blocked && self.topics.lane_marks(lane).has_fired(position, self.now);
        self.push_effect(if has_fired {
            Effect::FiredRowEndedOrMoved { lane, position }
        } else {
            Effect::UnfiredRowRemoved { lane, position }
        });
    }

    pub(super) fn put_id_record(&mut self, hash: IdHash, record: &IdRecord) {
        self.cache.used_id_filter.insert(hash);
        self.buffered_store.put(&keys::id_record(hash), record.encode());
    }

    /// Writes the history row of a trigger that ended individually, outside a run, and the expiry row by which the
    /// sweep deletes it at `until`.
    pub(super) fn put_history_and_expiry(
        &mut self,
        hash: IdHash,
        row: Vec<u8>,
        lane: LaneId,
        position: Position,
        until: Timestamp,
    ) {
        self.buffered_store.put(&keys::individually_ended_index(lane, position), row);
        self.buffered_store
            .put(&keys::ended_trigger_expiry(until, hash), keys::individually_ended_index(lane, position).to_vec());
    }

    /// Returns the first time from `time` on for which this id has no expiry row. Such a row is keyed by time and id,
    /// and an id that is scheduled again after its trigger has ended may need several.
    pub(super) fn unused_expiry_time(&self, mut time: Timestamp, hash: IdHash) -> Result<Timestamp, StoreError> {
        while self.buffered_store.get(&keys::ended_trigger_expiry(time, hash))?.is_some() {
            time = time.next_millisecond();
        }
        Ok(time)
    }
}

/// Saves the trigger's first generation and due time, which are needed to answer a duplicate of the request that
/// created it.
pub(super) fn remember_first_generation_and_due(record: &mut IdRecord, due: Timestamp) {
    record
        .extras
        .first_version
        .get_or_insert(FirstVersion { generation: record.position.generation.number(), due: due.as_millis() });
}
