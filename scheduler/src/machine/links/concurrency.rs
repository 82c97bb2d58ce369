//! Concurrency keys: at most `limit` triggers with the same key may run at once.
//!
//! A key has `limit` **slots**. A **holder** is a trigger that has one, and lies in its usual lane. The other triggers
//! are blocked, and wait in the key's **queue**. Both are ordered by **queue position**: the due time, then the
//! trigger's **first generation**, the one with which it was created. A requeued or restarted trigger can keep its
//! earlier time.
//!
//! Firing writes nothing, so a trigger must get its slot before it is due. An earlier trigger that arrives later takes
//! the slot from a holder that has not fired:
//!
//! ```text
//! limit 1, at 08:00        holders   queue
//! schedule B for 10:00     B
//! schedule A for 09:00     A         B
//! A completes              B
//! ```
//!
//! After every command, a holder that has not fired is within the limit, and is earlier than the whole queue. Free
//! slots go to the queue only in a follow-up. Until then, a trigger that arrives cannot pass an earlier one in the
//! queue. With a **strict** key, a dead letter keeps its slot. It then counts as fired until it ends, even if it is
//! requeued or restarted, and then moved or replaced. [`super::retries`] has the rules for a holder that fails.

use crate::command::Schedule;
use crate::injected_bugs::{self, Bug};
use crate::keys::{self, IdHash};
use crate::lane::Position;
use crate::machine::PartitionWriter;
use crate::machine::writer::IdRecordWithState;
use crate::record::links::{self, ConcurrencyKeyMember, ConcurrencyKeyRow, FollowUpMoves, QueuedTrigger, TriggerLinks};
use crate::record::{IdRecord, Stage, corrupt_row_error};
use crate::state::trigger_state::TriggerState;
use crate::store::{StoreError, first_row};
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::blocked::{block, load_blocked, unblock};
use super::follow_up::FollowUpWorkDone;
use super::{Linker, links_of};

/// Where a trigger is listed in its key.
#[derive(Clone, Copy)]
pub(super) enum PlaceInKey {
    Slot,
    Queue,
}

impl PlaceInKey {
    pub fn of(record: &IdRecord) -> PlaceInKey {
        if links::is_blocked(record.lane, record.position) { PlaceInKey::Queue } else { PlaceInKey::Slot }
    }
}

/// The row of a key, while a command changes it.
pub(super) struct LoadedConcurrencyKey {
    hash: IdHash,
    pub row: ConcurrencyKeyRow,
}

impl LoadedConcurrencyKey {
    fn has_free_slot(&self) -> bool {
        self.row.holders.len() < self.row.limit as usize
    }

    /// Sets the limit that a trigger's request names, unless a newer request has set one.
    fn set_limit_if_newest(&mut self, limit: u32, links: &TriggerLinks) {
        if links.limit_set_by_generation >= self.row.limit_set_by_generation {
            self.row.limit = limit;
            self.row.limit_set_by_generation = links.limit_set_by_generation;
        }
    }

    /// Adds a holder that never gives up its slot to an earlier trigger.
    pub fn add_fired_holder(&mut self, id: &str, links: &TriggerLinks) {
        self.add_holder(ConcurrencyKeyMember { is_known_to_have_fired: true, ..new_member(id, links) });
    }

    fn add_holder(&mut self, member: ConcurrencyKeyMember) {
        let index = self.row.holders.partition_point(|holder| holder.queue_position() < member.queue_position());
        self.row.holders.insert(index, member);
    }
}

impl Linker<'_, '_, '_> {
    /// Gives a trigger a slot of its key, or queues it. Returns true if it has a slot now, or has no key.
    pub(super) fn try_take_concurrency_slot(
        &mut self,
        namespace: &str,
        id: &str,
        links: &TriggerLinks,
    ) -> Result<bool, StoreError> {
        let Some(concurrency) = &links.concurrency else { return Ok(true) };
        let mut key = load_key(self.partition, namespace, &concurrency.key)?;
        let first_generation = links.first_generation;
        // A dead letter of a strict key has kept its slot, and is now requeued, or restarted (scheduled again with its
        // id). It counts as fired, so that no earlier trigger takes the slot.
        if let Some(holder) = key.row.holders.iter_mut().find(|holder| holder.first_generation == first_generation) {
            holder.is_known_to_have_fired = true;
            self.store_key(key);
            return Ok(true);
        }
        key.set_limit_if_newest(concurrency.limit, links);
        self.take_slot_or_enqueue(key, id, links)
    }

    /// Adds a trigger to a key, and stores the key. Returns whether the trigger has got a slot.
    pub(super) fn take_slot_or_enqueue(
        &mut self,
        mut key: LoadedConcurrencyKey,
        id: &str,
        links: &TriggerLinks,
    ) -> Result<bool, StoreError> {
        let limit = key.row.limit as usize;
        // The limit may have been lowered. With `Position::MIN`, every holder that has not fired can lose its slot.
        revoke_slots(self.partition, &mut key, limit, Position::MIN)?;
        let member = new_member(id, links);
        let precedes_queue =
            key.row.queue_head.as_ref().is_none_or(|head| member.queue_position() < head.queue_position());
        if precedes_queue && !injected_bugs::is_enabled(Bug::KeepsLaterHolder) {
            revoke_slots(self.partition, &mut key, limit.saturating_sub(1), member.queue_position())?;
        }
        let gets_slot = precedes_queue && key.has_free_slot();
        if gets_slot {
            key.add_holder(member);
        } else {
            enqueue(self.partition, &mut key, member);
        }
        self.store_key(key);
        Ok(gets_slot)
    }

    /// Gives a restarted trigger the slot and the queue position that its failed predecessor had in a strict key.
    /// If it waits for other triggers it gets neither, because those may need the slot.
    pub(in crate::machine) fn inherit_concurrency_slot(
        &mut self,
        command: &Schedule,
        old_links: &TriggerLinks,
        links: &mut TriggerLinks,
        due: Timestamp,
    ) -> Result<(), StoreError> {
        let (Some(old_concurrency), Some(concurrency)) = (&old_links.concurrency, &links.concurrency) else {
            return Ok(());
        };
        if old_concurrency.key != concurrency.key || links.waits_for_dependencies_or_children() {
            return Ok(());
        }
        // The queue position needs the old first generation. The new one is kept as the generation that last looked up
        // the parent and the dependencies.
        links.relinked_generation = std::mem::replace(&mut links.first_generation, old_links.first_generation);
        links.queue_due_ms = if due > self.partition.now { due.as_millis() } else { old_links.queue_due_ms };
        self.retake_strict_slot(&command.namespace, &command.id, links, due)
    }

    /// Gives a trigger back the slot that it has left in this command, whatever its new queue position is. It gets none
    /// if it now waits for other triggers.
    pub(in crate::machine) fn retake_strict_slot(
        &mut self,
        namespace: &str,
        id: &str,
        links: &mut TriggerLinks,
        due: Timestamp,
    ) -> Result<(), StoreError> {
        let Some(concurrency) = links.concurrency.as_ref().filter(|_| !links.waits_for_dependencies_or_children())
        else {
            return Ok(());
        };
        let mut key = load_key(self.partition, namespace, &concurrency.key)?;
        key.set_limit_if_newest(concurrency.limit, links);
        // A queue position is never later than the due time.
        links.queue_due_ms = links.queue_due_ms.min(due.as_millis());
        key.add_fired_holder(id, links);
        let limit = key.row.limit as usize;
        revoke_slots(self.partition, &mut key, limit, Position::MIN)?;
        self.store_key(key);
        Ok(())
    }

    /// Removes a trigger from its key: from the queue or from the holders. A trigger that still waits for dependencies
    /// or children is in neither.
    pub(super) fn leave_concurrency_key(
        &mut self,
        namespace: &str,
        links: &TriggerLinks,
        place: PlaceInKey,
    ) -> Result<(), StoreError> {
        let Some(concurrency) = links.concurrency.as_ref().filter(|_| !links.waits_for_dependencies_or_children())
        else {
            return Ok(());
        };
        let mut key = load_key(self.partition, namespace, &concurrency.key)?;
        remove_member(self.partition, &mut key, links, place)?;
        self.store_key(key);
        Ok(())
    }

    /// Gives the free slots of a key to the first triggers of its queue.
    pub(super) fn fill_concurrency_slots(
        &mut self,
        namespace: &str,
        name: &str,
        work_done: &mut FollowUpWorkDone,
    ) -> Result<(), StoreError> {
        let mut key = load_key(self.partition, namespace, name)?;
        let queued_before = key.row.queue_length;
        while let Some(next) = key.row.queue_head.clone().filter(|_| key.has_free_slot()) {
            let blocked = load_blocked(self.partition, namespace, &next.id, next.first_generation)?
                .ok_or_else(|| corrupt_row_error("key"))?;
            work_done.count_move(blocked.row_bytes());
            dequeue(self.partition, &mut key, next.queue_position())?;
            key.add_holder(next);
            self.follow_ups.record_unblocking(namespace, &blocked);
            unblock(self.partition, blocked)?;
        }
        if key.row.queue_length < queued_before {
            self.store_key(key);
        }
        Ok(())
    }

    /// Writes a key, or deletes it if it is unused. Queues a follow-up if a waiting trigger can get a slot.
    pub(super) fn store_key(&mut self, key: LoadedConcurrencyKey) {
        if key.row.holders.is_empty() && key.row.queue_head.is_none() {
            return self.partition.buffered_store.delete(&keys::concurrency_key(key.hash));
        }
        self.partition.buffered_store.put(&keys::concurrency_key(key.hash), links::encode(&key.row));
        if key.row.queue_head.is_some() && key.has_free_slot() {
            self.follow_ups.push(&key.row.namespace, FollowUpMoves::FillConcurrencySlots(key.row.name));
        }
    }
}

/// Returns the links of a trigger with a strict key, if it is a dead letter or in a retry lane. A restart of its id
/// inherits its slot.
pub(in crate::machine) fn links_if_failed_with_strict_slot(
    partition: &PartitionWriter<'_, '_>,
    lookup: &IdRecordWithState,
) -> Result<Option<Box<TriggerLinks>>, StoreError> {
    if !matches!(lookup.record.stage, Stage::Dead | Stage::Retry) || !partition.has(ApplyRule::RestartKeepsStrictSlot) {
        return Ok(None);
    }
    Ok(links_of(partition, &lookup.record)?.filter(|links| super::has_strict_concurrency_key(links)))
}

/// Returns whether an unfired trigger has kept its slot from its time as a dead letter of a strict key.
pub(in crate::machine) fn has_kept_strict_slot(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    links: &TriggerLinks,
) -> Result<bool, StoreError> {
    match &links.concurrency {
        Some(concurrency) if concurrency.strict && partition.has(ApplyRule::MoveKeepsStrictSlot) => {
            let holders = load_key(partition, namespace, &concurrency.key)?.row.holders;
            Ok(holders
                .iter()
                .any(|holder| holder.first_generation == links.first_generation && holder.is_known_to_have_fired))
        }
        _ => Ok(false),
    }
}

/// Blocks and queues holders that have not fired and are later than `after`, the latest first, until at most
/// `holders_max` holders are left.
fn revoke_slots(
    partition: &mut PartitionWriter<'_, '_>,
    key: &mut LoadedConcurrencyKey,
    holders_max: usize,
    after: Position,
) -> Result<(), StoreError> {
    for index in (0..key.row.holders.len()).rev() {
        let holder = &key.row.holders[index];
        if key.row.holders.len() <= holders_max || holder.queue_position() <= after {
            break;
        }
        if holder.is_known_to_have_fired {
            continue;
        }
        let lookup = partition
            .look_up_id(IdHash::of(&key.row.namespace, &holder.id))?
            .ok_or_else(|| corrupt_row_error("key"))?;
        let can_yield = match lookup.state {
            TriggerState::Scheduled => true,
            // A retry that has kept its slot since an earlier attempt counts as fired.
            TriggerState::Retrying if partition.waits_for_retry(&lookup.record) => {
                links_of(partition, &lookup.record)?.is_some_and(|links| links.retry_due().is_some())
            }
            _ => false,
        };
        if can_yield {
            block(partition, lookup)?;
            let member = key.row.holders.remove(index);
            enqueue(partition, key, member);
        } else {
            key.row.holders[index].is_known_to_have_fired = true;
        }
    }
    Ok(())
}

fn new_member(id: &str, links: &TriggerLinks) -> ConcurrencyKeyMember {
    ConcurrencyKeyMember {
        id: id.to_owned(),
        queue_due_ms: links.queue_position().due.as_millis(),
        first_generation: links.first_generation,
        is_known_to_have_fired: false,
    }
}

pub(super) fn remove_member(
    partition: &mut PartitionWriter<'_, '_>,
    key: &mut LoadedConcurrencyKey,
    links: &TriggerLinks,
    place: PlaceInKey,
) -> Result<(), StoreError> {
    match place {
        PlaceInKey::Slot => key.row.holders.retain(|holder| holder.first_generation != links.first_generation),
        PlaceInKey::Queue => dequeue(partition, key, links.queue_position())?,
    }
    Ok(())
}

fn enqueue(partition: &mut PartitionWriter<'_, '_>, key: &mut LoadedConcurrencyKey, member: ConcurrencyKeyMember) {
    let row = QueuedTrigger { namespace: key.row.namespace.clone(), trigger: member };
    partition.buffered_store.put(&keys::concurrency_queue(key.hash, row.trigger.queue_position()), links::encode(&row));
    key.row.queue_length += 1;
    if key.row.queue_head.as_ref().is_none_or(|head| row.trigger.queue_position() < head.queue_position()) {
        key.row.queue_head = Some(row.trigger);
    }
}

fn dequeue(
    partition: &mut PartitionWriter<'_, '_>,
    key: &mut LoadedConcurrencyKey,
    queue_position: Position,
) -> Result<(), StoreError> {
    partition.buffered_store.delete(&keys::concurrency_queue(key.hash, queue_position));
    key.row.queue_length = key.row.queue_length.checked_sub(1).ok_or_else(|| corrupt_row_error("key"))?;
    if key.row.queue_head.take_if(|head| head.queue_position() == queue_position).is_none() || key.row.queue_length == 0
    {
        return Ok(());
    }
    let from = keys::concurrency_queue(key.hash, queue_position.next_possible());
    let end = keys::concurrency_queue(key.hash, Position::last_possible_at(Timestamp::MAX));
    let next = first_row(partition.buffered_store, &from, &end, |_, value| links::decode::<QueuedTrigger>(value))?;
    key.row.queue_head = Some(next.ok_or_else(|| corrupt_row_error("key"))?.trigger);
    Ok(())
}

pub(super) fn load_key(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    name: &str,
) -> Result<LoadedConcurrencyKey, StoreError> {
    let hash = IdHash::of(namespace, name);
    let unused =
        || ConcurrencyKeyRow { namespace: namespace.to_owned(), name: name.to_owned(), ..ConcurrencyKeyRow::default() };
    Ok(LoadedConcurrencyKey {
        hash,
        row: links::get(partition.buffered_store, &keys::concurrency_key(hash))?.unwrap_or_else(unused),
    })
}
