//! Concurrency keys: decides which triggers hold a slot, and queues the others in order.
//!
//! After every command, a holder that has not fired is within the limit, and is earlier than the whole queue. Free
//! slots go to the queue only in a follow-up. Until then, a trigger that arrives cannot pass the queue.

use std::ops::ControlFlow;

use crate::command::Schedule;
use crate::keys::{self, IdHash};
use crate::lane::Position;
use crate::machine::ApplyContext;
use crate::machine::context::Found;
use crate::planted::{self, Bug};
use crate::record::links::{self, Key, Member, Moves, Queued, TriggerLinks};
use crate::record::{Stage, corrupt};
use crate::state::trigger_state::TriggerState;
use crate::store::{Read, StoreError};
use crate::time::Timestamp;
use crate::upgrade::LEVEL_0_5;

use super::follow_up::Work;

/// The row of a key, while a command changes it.
struct OpenKey {
    hash: IdHash,
    row: Key,
}

impl OpenKey {
    fn has_free_slot(&self) -> bool {
        self.row.holders.len() < self.row.limit as usize
    }

    fn hold(&mut self, member: Member) {
        let at = self.row.holders.partition_point(|holder| holder.place() < member.place());
        self.row.holders.insert(at, member);
    }
}

impl ApplyContext<'_, '_> {
    /// Gives a trigger a slot of its key, or queues it. Returns whether it may fire, as does any trigger without a key.
    pub(super) fn join_key(&mut self, namespace: &str, id: &str, links: &TriggerLinks) -> Result<bool, StoreError> {
        let Some(concurrency) = &links.concurrency else { return Ok(true) };
        let mut key = self.open_key(namespace, &concurrency.key)?;
        let first_generation = links.first_generation;
        // A strict dead letter has kept its slot, and is now requeued or restarted.
        if let Some(holder) = key.row.holders.iter_mut().find(|holder| holder.first_generation == first_generation) {
            holder.has_fired = true;
            self.store_key(key);
            return Ok(true);
        }
        if links.limit_generation >= key.row.limit_generation {
            (key.row.limit, key.row.limit_generation) = (concurrency.limit, links.limit_generation);
        }
        let limit = key.row.limit as usize;
        self.take_slots_back(&mut key, limit, Position::MIN)?;
        let member = Member { id: id.to_owned(), due: links.key_due, first_generation, has_fired: false };
        let is_next = key.row.head.as_ref().is_none_or(|head| member.place() < head.place());
        if is_next && !planted::is(Bug::KeepsLaterHolder) {
            self.take_slots_back(&mut key, limit.saturating_sub(1), member.place())?;
        }
        let holds = is_next && key.has_free_slot();
        if holds {
            key.hold(member);
        } else {
            self.enqueue(&mut key, member);
        }
        self.store_key(key);
        Ok(holds)
    }

    /// Returns the links of a dead letter that has a slot for its restart.
    pub(in crate::machine) fn strict_dead_letter(
        &self,
        found: &Found,
    ) -> Result<Option<Box<TriggerLinks>>, StoreError> {
        if found.record.stage != Stage::Dead || self.level < LEVEL_0_5 {
            return Ok(None);
        }
        Ok(self.links_of(&found.record)?.filter(|links| super::is_strict(links)))
    }

    /// Gives a restarted trigger the slot and the place that its strict dead letter has just left. One that waits for
    /// other triggers gets neither, because those may need the slot.
    pub(in crate::machine) fn inherit_slot(
        &mut self,
        command: &Schedule,
        old: &TriggerLinks,
        links: &mut TriggerLinks,
        due: Timestamp,
    ) -> Result<(), StoreError> {
        let (Some(before), Some(concurrency)) = (&old.concurrency, &links.concurrency) else { return Ok(()) };
        if before.key != concurrency.key || links.waits_for_triggers() {
            return Ok(());
        }
        let first_generation = old.first_generation;
        links.relinked_generation = std::mem::replace(&mut links.first_generation, first_generation);
        links.key_due = if due > self.now { due.as_millis() } else { old.key_due };
        let mut key = self.open_key(&command.namespace, &concurrency.key)?;
        key.row.limit = concurrency.limit;
        key.row.limit_generation = links.limit_generation;
        key.hold(Member { id: command.id.clone(), due: links.key_due, first_generation, has_fired: true });
        self.take_slots_back(&mut key, concurrency.limit as usize, Position::MIN)?;
        self.store_key(key);
        Ok(())
    }

    /// Takes a trigger in this stage out of its key, if it holds a slot or is queued.
    pub(super) fn leave_key(&mut self, namespace: &str, links: &TriggerLinks, stage: Stage) -> Result<(), StoreError> {
        let Some(concurrency) = links.concurrency.as_ref().filter(|_| !links.waits_for_triggers()) else {
            return Ok(());
        };
        let mut key = self.open_key(namespace, &concurrency.key)?;
        if stage == Stage::Blocked {
            self.dequeue(&mut key, links.place())?;
        } else {
            key.row.holders.retain(|holder| holder.first_generation != links.first_generation);
        }
        self.store_key(key);
        Ok(())
    }

    /// Gives the free slots of a key to the first triggers of its queue.
    pub(super) fn fill_slots(&mut self, namespace: &str, name: &str, work: &mut Work) -> Result<(), StoreError> {
        let mut key = self.open_key(namespace, name)?;
        let queued = key.row.queued;
        while let Some(next) = key.row.head.clone().filter(|_| key.has_free_slot()) {
            let blocked = self.blocked(namespace, &next.id, next.first_generation)?.ok_or_else(|| corrupt("key"))?;
            work.add(blocked.bytes());
            self.dequeue(&mut key, next.place())?;
            key.hold(next);
            self.unblock(namespace, blocked)?;
        }
        if key.row.queued < queued {
            self.store_key(key);
        }
        Ok(())
    }

    /// Blocks and queues holders that have not fired and are later than `after`, the latest first, until at most `keep`
    /// holders are left.
    fn take_slots_back(&mut self, key: &mut OpenKey, keep: usize, after: Position) -> Result<(), StoreError> {
        for at in (0..key.row.holders.len()).rev() {
            let holder = &key.row.holders[at];
            if key.row.holders.len() <= keep || holder.place() <= after {
                break;
            }
            if holder.has_fired {
                continue;
            }
            let found = self.lookup(IdHash::of(&key.row.namespace, &holder.id))?.ok_or_else(|| corrupt("key"))?;
            if matches!(found.state, TriggerState::Scheduled) {
                self.block(&key.row.namespace, found)?;
                let member = key.row.holders.remove(at);
                self.enqueue(key, member);
            } else {
                key.row.holders[at].has_fired = true;
            }
        }
        Ok(())
    }

    fn enqueue(&mut self, key: &mut OpenKey, member: Member) {
        let row = Queued { namespace: key.row.namespace.clone(), member };
        self.overlay.put(&keys::key_queue(key.hash, row.member.place()), links::encode(&row));
        key.row.queued += 1;
        if key.row.head.as_ref().is_none_or(|head| row.member.place() < head.place()) {
            key.row.head = Some(row.member);
        }
    }

    fn dequeue(&mut self, key: &mut OpenKey, place: Position) -> Result<(), StoreError> {
        self.overlay.delete(&keys::key_queue(key.hash, place));
        key.row.queued = key.row.queued.checked_sub(1).ok_or_else(|| corrupt("key"))?;
        if key.row.head.take_if(|head| head.place() == place).is_none() || key.row.queued == 0 {
            return Ok(());
        }
        let mut next: Result<Queued, _> = Err(corrupt("key"));
        let end = keys::key_queue(key.hash, Position::end_of(Timestamp::MAX));
        self.overlay.scan(&keys::key_queue(key.hash, place.next()), &end, &mut |_, value| {
            next = links::decode(value);
            ControlFlow::Break(())
        })?;
        key.row.head = Some(next?.member);
        Ok(())
    }

    fn open_key(&self, namespace: &str, name: &str) -> Result<OpenKey, StoreError> {
        let hash = IdHash::of(namespace, name);
        let unused = || Key { namespace: namespace.to_owned(), name: name.to_owned(), ..Key::default() };
        Ok(OpenKey { hash, row: links::get(self.overlay, &keys::concurrency_key(hash))?.unwrap_or_else(unused) })
    }

    fn store_key(&mut self, key: OpenKey) {
        if key.row.holders.is_empty() && key.row.head.is_none() {
            return self.overlay.delete(&keys::concurrency_key(key.hash));
        }
        self.overlay.put(&keys::concurrency_key(key.hash), links::encode(&key.row));
        if key.row.head.is_some() && key.has_free_slot() {
            self.defer(&key.row.namespace, Moves::Key(key.row.name));
        }
    }
}
