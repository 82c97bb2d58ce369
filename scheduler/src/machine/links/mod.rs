//! Links: dependencies, parents and concurrency keys. `docs/adr/0050-links.md` has the reasons for the design.
//!
//! A trigger fires when the watermark passes its row, without a write and without a check. So a trigger that must wait
//! for others cannot lie in its usual lane. It lies in its topic's **blocked lane**, which never fires, until apply
//! moves it:
//!
//! ```text
//!                                  normal lane   blocked lane
//! schedule pay                     pay
//! schedule ship, depends on pay    pay           ship
//! pay completes                                  ship           a follow-up is queued
//! the follow-up runs               ship
//! ```
//!
//! A trigger first waits for its `dependencies` and `children`. Then it waits for a slot of its `concurrency` key, in
//! the order of its **queue position**: a due time (`queue_due_ms`) and its first generation, the one with which it was
//! created. Under a **strict** key, a trigger keeps its slot even as a dead letter.
//!
//! This file has the functions that commands call. They update counts and slots at once. Other triggers are unblocked
//! or cancelled later, in `follow_up`, which bounds that work. `blocked` moves the rows. `rebind` points the links of a
//! replaced trigger at the triggers that now have the ids of its parent and dependencies. `retries` passes on the slot
//! of a trigger that has failed. `descendants` stops the children of a parent that is stopped.

mod blocked;
mod children;
mod concurrency;
mod dependencies;
mod descendants;
mod follow_up;
mod rebind;
mod retries;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::{Links, Schedule};
use crate::injected_bugs::{self, Bug};
use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::read::sparse;
use crate::record::links::{Dependency, ResultForDependents, TriggerLinks};
use crate::record::{EndedTriggerDetails, IdRecord, Stage, Trigger, corrupt_row_error, decode_links};
use crate::reply::TriggerStatus;
use crate::state::trigger_state;
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::{CommandError, PartitionWriter, invalid};
use children::ChildState;
use concurrency::PlaceInKey;
use dependencies::add_dependency;
use descendants::add_to_child_index;

pub(super) use concurrency::{has_kept_strict_slot, links_if_failed_with_strict_slot};
pub(super) use follow_up::FollowUpQueue;

/// The `queue_due_ms` of a trigger that has no queue position yet. It becomes the due time when the row is inserted.
const QUEUE_DUE_UNSET: u64 = u64::MAX;

/// Updates the links of the trigger that a command changes. It can block other triggers and queue follow-ups, but it
/// cannot end a trigger.
pub(super) struct Linker<'c, 's, 'o> {
    pub partition: &'c mut PartitionWriter<'s, 'o>,
    pub follow_ups: &'c mut FollowUpQueue,
}

impl Linker<'_, '_, '_> {
    /// Attaches a new trigger to its parent and dependencies, and returns the links for its row.
    #[inline]
    pub(super) fn link_new_trigger(
        &mut self,
        command: &mut Schedule,
        payload: &[u8],
    ) -> Result<Option<Box<TriggerLinks>>, CommandError> {
        match command.links.take().filter(|_| self.partition.has(ApplyRule::TriggerLinks)) {
            Some(links) => self.attach(&command.namespace, &command.id, *links, payload).map(Some),
            None => Ok(None),
        }
    }

    fn attach(
        &mut self,
        namespace: &str,
        id: &str,
        requested_links: Links,
        payload: &[u8],
    ) -> Result<Box<TriggerLinks>, CommandError> {
        let mut links = Box::new(TriggerLinks {
            first_generation: self.partition.command_generation().number(),
            ignore_failed_dependencies: requested_links.ignore_failed_dependencies,
            parent_id: requested_links.parent,
            options_as_parent: requested_links.options_as_parent,
            ..TriggerLinks::default()
        });
        if requested_links.concurrency.is_some() {
            links.concurrency = requested_links.concurrency;
            links.queue_due_ms = QUEUE_DUE_UNSET;
            links.limit_set_by_generation = links.first_generation;
        }
        let parent = self.count_as_pending_child(namespace, &mut links)?;
        for dependency in requested_links.depends_on {
            let dependency = add_dependency(self.partition, namespace, id, &links, parent.as_ref(), dependency)?;
            links.dependencies.push(dependency);
        }
        // A delivery carries the payload and the outputs of the dependencies, which share one size limit.
        dependencies::omit_oversized_outputs(payload, &mut links.dependencies);
        self.start_counting_children(namespace, id, &links);
        Ok(links)
    }

    /// Returns the links for the replacement of an unfired trigger. The command must name the same links as the old
    /// trigger. The caller removes the old row afterwards.
    pub(super) fn links_for_replacement(
        &mut self,
        record: &IdRecord,
        command: &mut Schedule,
        payload: &[u8],
        due: Timestamp,
    ) -> Result<Option<Box<TriggerLinks>>, CommandError> {
        let requested_links =
            command.links.take().filter(|_| self.partition.has(ApplyRule::TriggerLinks)).unwrap_or_default();
        let stored_links = links_of(self.partition, record)?;
        if let Some(field) =
            first_differing_field(stored_links.as_deref().unwrap_or(&TriggerLinks::default()), &requested_links)
        {
            let expected = "expected the same value as in the trigger that is replaced";
            return Err(invalid(field, expected));
        }
        let Some(mut links) = stored_links else { return Ok(None) };
        let keeps_slot = has_kept_strict_slot(self.partition, &command.namespace, &links)?;
        self.leave_concurrency_key_and_count(record, &links)?;
        set_queue_due_if_future(self.partition.now, &mut links, due);
        if self.partition.has(ApplyRule::RelinkReplacement) {
            self.relink_parent_and_dependencies(&command.namespace, &command.id, &mut links)?;
        }
        if requested_links.concurrency.is_some() {
            links.concurrency = requested_links.concurrency;
            links.limit_set_by_generation = self.partition.command_generation().number();
        }
        if keeps_slot {
            self.retake_strict_slot(&command.namespace, &command.id, &mut links, due)?;
        }
        dependencies::omit_oversized_outputs(payload, &mut links.dependencies);
        Ok(Some(links))
    }

    /// Inserts the row of a new generation at the lane and position in `record`. If its links make it wait, the row
    /// goes to the blocked lane instead. Updates `record` to describe the row.
    #[inline]
    pub(super) fn insert_or_block(
        &mut self,
        id: &str,
        record: &mut IdRecord,
        trigger: &mut Trigger,
    ) -> Result<(), StoreError> {
        if let Some(links) = &mut trigger.links {
            self.block_if_needed(id, record, links)?;
        }
        record.extras.has_no_labels_or_failures =
            self.partition.has(ApplyRule::KeepHistory) && trigger.labels.is_empty() && trigger.failures.is_empty();
        self.partition.insert_trigger_row(record.lane, record.position, id, trigger);
        Ok(())
    }

    fn block_if_needed(&mut self, id: &str, record: &mut IdRecord, links: &mut TriggerLinks) -> Result<(), StoreError> {
        add_to_linked_trigger_count(self.partition, record.lane.topic(), 1);
        links.first_attempt_class_number = record.lane.class() as u32;
        if links.concurrency.is_some() {
            // A trigger that was already due keeps its queue position if it is made due now.
            links.queue_due_ms = links.queue_due_ms.min(record.position.due.as_millis());
        }
        let namespace = namespace_of(self.partition, record.lane)?;
        add_to_child_index(self.partition, &namespace, id, links);
        if links.waits_for_dependencies_or_children() || !self.try_take_concurrency_slot(&namespace, id, links)? {
            record.stage = Stage::Blocked;
            record.lane = LaneId::new(record.lane.topic(), Class::Blocked);
        }
        Ok(())
    }

    /// Takes a trigger out of its concurrency key and out of its topic's count of linked triggers. Call it before
    /// removing the row.
    pub(super) fn leave_concurrency_key_and_count(
        &mut self,
        record: &IdRecord,
        links: &TriggerLinks,
    ) -> Result<(), StoreError> {
        add_to_linked_trigger_count(self.partition, record.lane.topic(), -1);
        self.leave_concurrency_key(&namespace_of(self.partition, record.lane)?, links, PlaceInKey::of(record))
    }

    /// Updates the links of a trigger that moves to the dead letters. `record` describes its old row.
    pub(super) fn record_dead_letter(
        &mut self,
        namespace: &str,
        id: &str,
        record: &IdRecord,
        links: &mut TriggerLinks,
    ) -> Result<(), StoreError> {
        if !has_strict_concurrency_key(links) {
            self.leave_concurrency_key(namespace, links, PlaceInKey::of(record))?;
            // A requeue returns it to the queue position of its first attempt.
            links.retry_due_ms = 0;
        }
        self.move_child_in_parent_counts(namespace, links, ChildState::Pending, ChildState::DeadLetter)?;
        // A dead letter has no output.
        let result = Dependency::ended(id.to_owned(), TriggerStatus::DeadLettered, Bytes::new());
        self.follow_ups.push_dependency_ending(
            namespace,
            ResultForDependents { dependency: result, may_be_requeued: true, dependents: links.dependents.clone() },
        );
        Ok(())
    }

    /// Updates the links of a dead letter whose next generation is about to be inserted.
    pub(super) fn update_links_for_requeue(
        &mut self,
        lane: LaneId,
        links: &mut TriggerLinks,
    ) -> Result<(), StoreError> {
        // Inserting the next generation counts the trigger again.
        add_to_linked_trigger_count(self.partition, lane.topic(), -1);
        if links.concurrency.is_some()
            && !has_strict_concurrency_key(links)
            && !self.partition.has(ApplyRule::RequeueKeepsQueuePosition)
        {
            links.queue_due_ms = QUEUE_DUE_UNSET;
        }
        self.move_child_in_parent_counts(
            &namespace_of(self.partition, lane)?,
            links,
            ChildState::DeadLetter,
            ChildState::Pending,
        )
    }

    /// Updates the links of a trigger that ends, before its row is removed. A dead letter ends when it is dropped.
    #[inline]
    pub(super) fn update_links_on_end(
        &mut self,
        id: &str,
        record: &IdRecord,
        outcome: TriggerStatus,
        history: &mut EndedTriggerDetails,
    ) -> Result<(), StoreError> {
        let Some(links) = links_of(self.partition, record)? else { return Ok(()) };
        add_to_linked_trigger_count(self.partition, record.lane.topic(), -1);
        if self.partition.has(ApplyRule::HistoryLinksChildren) {
            history.parent.clone_from(&links.parent_id);
            // Only a parent needs this, to tell its children from those of an earlier parent with the same id.
            history.first_generation = links.options_as_parent.as_ref().map_or(0, |_| links.first_generation);
        }
        let result = Dependency::ended(id.to_owned(), outcome, history.output.clone());
        self.detach(&namespace_of(self.partition, record.lane)?, *links, PlaceInKey::of(record), result)
    }

    /// Like [`update_links_on_end`](Self::update_links_on_end), for a success in a run. Such a trigger is in a
    /// first-attempt lane, and has no output.
    pub(super) fn record_end_in_run(&mut self, lane: LaneId, id: &str, links: TriggerLinks) -> Result<(), StoreError> {
        add_to_linked_trigger_count(self.partition, lane.topic(), -1);
        let result = Dependency::ended(id.to_owned(), TriggerStatus::Completed, Bytes::new());
        self.detach(&namespace_of(self.partition, lane)?, links, PlaceInKey::Slot, result)
    }

    /// Frees the slot of a trigger that has ended, updates its parent, and queues its result for its dependents.
    fn detach(
        &mut self,
        namespace: &str,
        mut links: TriggerLinks,
        place: PlaceInKey,
        result: Dependency,
    ) -> Result<(), StoreError> {
        let savepoint = self.follow_ups.savepoint();
        self.leave_concurrency_key(namespace, &links, place)?;
        if injected_bugs::is_enabled(Bug::ForgetsSuccessor) && result.outcome() == Some(TriggerStatus::Cancelled) {
            self.follow_ups.rollback(savepoint);
        }
        self.stop_waiting_for_children(namespace, &result.id, &links)?;
        let (from, to) = match result.outcome() {
            Some(TriggerStatus::Completed) => (ChildState::Pending, ChildState::Completed),
            Some(TriggerStatus::DeadLettered) => (ChildState::DeadLetter, ChildState::DroppedDeadLetter),
            _ => (ChildState::Pending, ChildState::Cancelled),
        };
        self.move_child_in_parent_counts(namespace, &mut links, from, to)?;
        self.follow_ups.push_dependency_ending(
            namespace,
            ResultForDependents { dependency: result, may_be_requeued: false, dependents: links.dependents },
        );
        Ok(())
    }
}

/// Orders a trigger in its concurrency key by a new due time, if that is in the future. Call it after the trigger left
/// the key.
pub(super) fn set_queue_due_if_future(now: Timestamp, links: &mut TriggerLinks, due: Timestamp) {
    if links.concurrency.is_some() && due > now {
        links.queue_due_ms = due.as_millis();
    }
}

/// Moves a trigger's queue position in its concurrency key, for a bulk shift of its due time.
///
/// A new due time in the past moves the position too. A shift is applied page by page at different times, and the order
/// in the queue must not depend on those times.
pub(super) fn shift_queue_due(
    partition: &PartitionWriter<'_, '_>,
    links: &mut TriggerLinks,
    old_due_ms: u64,
    new_due_ms: u64,
) {
    if has_strict_concurrency_key(links) && partition.has(ApplyRule::ShiftMovesStrictPosition) {
        // A dead letter that was requeued or scheduled again keeps its queue position, which may then be before its due
        // time. A strict key keeps that distance, although the triggers behind this one then wait for it.
        links.queue_due_ms = links.queue_due_ms.saturating_add(new_due_ms).saturating_sub(old_due_ms);
    } else {
        links.queue_due_ms = links.queue_due_ms.saturating_sub(old_due_ms.saturating_sub(new_due_ms));
        set_queue_due_if_future(partition.now, links, Timestamp::from_millis(new_due_ms));
    }
}

/// Returns the links in the rows at these positions, which must be in order. In a topic without links, it reads
/// nothing.
pub(super) fn links_at(
    partition: &PartitionWriter<'_, '_>,
    lane: LaneId,
    positions: impl Iterator<Item = Position>,
) -> Result<BTreeMap<Position, Box<TriggerLinks>>, StoreError> {
    let mut links_by_position = BTreeMap::new();
    if partition.cache.may_have_links(lane.topic()) {
        sparse::visit_triggers_at_positions(partition.buffered_store, lane, positions, |_, key, value| {
            links_by_position.extend(keys::position_of(key).zip(decode_links(value)?));
            Ok(())
        })?;
    }
    Ok(links_by_position)
}

/// Returns the lane in which an unfired trigger will have its first attempt.
pub(super) fn first_attempt_lane_of(
    partition: &PartitionWriter<'_, '_>,
    record: &IdRecord,
) -> Result<LaneId, StoreError> {
    if record.stage != Stage::Blocked {
        return Ok(record.lane);
    }
    let links = links_of(partition, record)?.ok_or_else(|| corrupt_row_error("trigger"))?;
    Ok(LaneId::new(record.lane.topic(), links.first_attempt_class()?))
}

/// Returns the links of a trigger that has not ended. In a topic without links, it reads nothing.
#[inline]
fn links_of(partition: &PartitionWriter<'_, '_>, record: &IdRecord) -> Result<Option<Box<TriggerLinks>>, StoreError> {
    if !partition.cache.may_have_links(record.lane.topic()) {
        return Ok(None);
    }
    decode_links(&trigger_state::read_encoded_row(partition.buffered_store, record.lane, record.position)?)
}

fn add_to_linked_trigger_count(partition: &mut PartitionWriter<'_, '_>, topic: TopicId, delta: i64) {
    partition.buffered_store.add_to_counter(&keys::linked_counter(topic), delta);
    partition.cache.mark_may_have_links(topic);
}

fn namespace_of(partition: &PartitionWriter<'_, '_>, lane: LaneId) -> Result<String, StoreError> {
    Ok(partition.topic_of(lane)?.namespace.clone())
}

fn has_strict_concurrency_key(links: &TriggerLinks) -> bool {
    links.concurrency.as_ref().is_some_and(|concurrency| concurrency.strict)
}

/// Returns the first field in which a request differs from the stored links. The limit of the key may differ.
fn first_differing_field(stored: &TriggerLinks, request: &Links) -> Option<&'static str> {
    let old_key = stored.concurrency.as_ref();
    let new_key = request.concurrency.as_ref();
    let fields = [
        ("depends_on", stored.dependencies.iter().map(|dependency| &dependency.id).eq(&request.depends_on)),
        ("ignore_failed_dependencies", stored.ignore_failed_dependencies == request.ignore_failed_dependencies),
        ("parent", stored.parent_id == request.parent),
        ("children", stored.options_as_parent == request.options_as_parent),
        ("concurrency.key", old_key.map(|old_key| &old_key.key) == new_key.map(|new_key| &new_key.key)),
        ("concurrency.strict", old_key.map(|old_key| old_key.strict) == new_key.map(|new_key| new_key.strict)),
    ];
    fields.into_iter().find(|(_, is_same)| !is_same).map(|(field, _)| field)
}
