//! Checks the holders and the queues of concurrency keys against their triggers, in both directions.
//!
//! A concurrency key has `limit` slots. Its **holders** are the triggers that have a slot, and its other **members**
//! wait in its queue. A variable `key` is the stored key of the row that is being checked, not a concurrency key.

use std::ops::ControlFlow;

use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::record::links::{self, ConcurrencyKeyMember, ConcurrencyKeyRow, QueuedTrigger, TriggerLinks};
use crate::store::StoreError;
use crate::time::Timestamp;

use super::links::{LinkedTrigger, PendingMove};
use super::{Verifier, describe};

impl Verifier<'_> {
    /// Checks that a trigger with a concurrency key is in that key's queue, or holds a slot. A trigger that still waits
    /// for other triggers is exempt.
    pub(super) fn check_concurrency_key_membership(
        &mut self,
        key: &[u8],
        namespace: &str,
        id: &str,
        lane: LaneId,
        position: Position,
        links: &TriggerLinks,
    ) -> Result<(), StoreError> {
        let Some(name) = required_concurrency_key(lane.class(), links) else { return Ok(()) };
        let hash = IdHash::of(namespace, name);
        let is_this_trigger =
            |member: &ConcurrencyKeyMember| member.id == id && member.queue_position() == links.queue_position();
        let row: Option<ConcurrencyKeyRow> = self.get_link_row_if_readable(&keys::concurrency_key(hash))?;
        if links::is_blocked(lane, position) {
            let queued: Option<QueuedTrigger> =
                self.get_link_row_if_readable(&keys::concurrency_queue(hash, links.queue_position()))?;
            if row.is_none() || !queued.is_some_and(|queued| is_this_trigger(&queued.trigger)) {
                self.report(
                    key,
                    format!("is blocked, but not in the queue of the key {name:?}"),
                    describe::IMPACT_STAYS_BLOCKED,
                );
            }
        } else if !row.is_some_and(|row| row.holders.iter().any(is_this_trigger)) {
            self.report(
                key,
                format!("is not blocked, but has no slot of the key {name:?}"),
                describe::IMPACT_FIRES_EARLY,
            );
        }
        Ok(())
    }

    pub(super) fn check_concurrency_keys(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::CONCURRENCY_KEY, |verifier, key, value| {
            let Some(row) = verifier.decode_link_row::<ConcurrencyKeyRow>(key, value) else { return Ok(()) };
            let hash = IdHash::of(&row.namespace, &row.name);
            if key != keys::concurrency_key(hash) || (row.holders.is_empty() && row.queue_head.is_none()) {
                verifier.report(
                    key,
                    format!("is empty, or has the wrong name {:?}", row.name),
                    describe::IMPACT_ROW_UNREACHABLE,
                );
            }
            verifier.check_holders(key, &row)?;
            verifier.check_queue(key, hash, &row)
        })?;
        self.for_each_row(keys::CONCURRENCY_QUEUE, |verifier, key, value| {
            let Some(QueuedTrigger { namespace, trigger: member }) = verifier.decode_link_row(key, value) else {
                return Ok(());
            };
            let trigger = verifier.find_member(&namespace, &member)?.filter(|trigger| trigger.is_blocked);
            let name = trigger.as_ref().and_then(|trigger| required_concurrency_key(trigger.class, &trigger.links));
            if name.is_none_or(|name| {
                key != keys::concurrency_queue(IdHash::of(&namespace, name), member.queue_position())
            }) {
                verifier.report(
                    key,
                    format!("names {:?}, which does not wait at this place", member.id),
                    describe::IMPACT_REPLICA_HALTS,
                );
            }
            Ok(())
        })
    }

    fn check_holders(&mut self, key: &[u8], row: &ConcurrencyKeyRow) -> Result<(), StoreError> {
        if !row.holders.is_sorted_by(|one, next| one.queue_position() < next.queue_position()) {
            self.report(key, "has holders that are out of order", describe::IMPACT_FIRES_EARLY);
        }
        for holder in &row.holders {
            let needs_slot = |trigger: &LinkedTrigger| {
                !trigger.is_blocked && required_concurrency_key(trigger.class, &trigger.links) == Some(&row.name)
            };
            let Some(trigger) = self.find_member(&row.namespace, holder)?.filter(needs_slot) else {
                self.report(
                    key,
                    format!("has the holder {:?}, which needs no slot", holder.id),
                    describe::IMPACT_STAYS_BLOCKED,
                );
                continue;
            };
            // A holder that has fired never gives up its slot, so only the others must obey the order and the limit.
            let overtakes_queue =
                row.queue_head.as_ref().is_some_and(|head| head.queue_position() < holder.queue_position());
            if !trigger.has_fired
                && !holder.is_known_to_have_fired
                && (overtakes_queue || row.holders.len() > row.limit as usize)
            {
                let message =
                    format!("has the holder {:?}, which is above the limit or later than the queue", holder.id);
                self.report(key, message, describe::IMPACT_FIRES_EARLY);
            }
        }
        Ok(())
    }

    fn check_queue(&mut self, key: &[u8], hash: IdHash, row: &ConcurrencyKeyRow) -> Result<(), StoreError> {
        let mut queued = 0;
        let mut head = None;
        let end = keys::concurrency_queue(hash, Position::last_possible_at(Timestamp::MAX));
        self.store.scan(&keys::concurrency_queue(hash, Position::MIN), &end, &mut |_, value| {
            if queued == 0 {
                head = links::decode::<QueuedTrigger>(value).ok().map(|first| first.trigger);
            }
            queued += 1;
            ControlFlow::Continue(())
        })?;
        if row.queue_length != queued || row.queue_head != head {
            let message = format!(
                "has the wrong length or head: its queue has {queued} rows, and it counts {}",
                row.queue_length
            );
            self.report(key, message, describe::IMPACT_STAYS_BLOCKED);
        }
        // A free slot beside a queue is valid only while a follow-up that advances the queue is pending.
        if queued > 0
            && row.holders.len() < row.limit as usize
            && !self.link_facts.pending_moves.contains(&PendingMove::FillConcurrencySlots(hash.0))
        {
            self.report(
                key,
                "has a free slot, so its queue is blocked without an obstacle",
                describe::IMPACT_STAYS_BLOCKED,
            );
        }
        Ok(())
    }

    fn find_member(&self, namespace: &str, member: &ConcurrencyKeyMember) -> Result<Option<LinkedTrigger>, StoreError> {
        Ok(self
            .find_unended_linked_trigger(namespace, &member.id)?
            .filter(|trigger| trigger.links.queue_position() == member.queue_position()))
    }
}

/// Returns the concurrency key in which a trigger must hold a slot, or wait for one. A dead letter keeps its slot only
/// if the key is strict.
fn required_concurrency_key(class: Class, links: &TriggerLinks) -> Option<&str> {
    let concurrency = links.concurrency.as_ref().filter(|_| !links.waits_for_dependencies_or_children())?;
    (class != Class::Dead || concurrency.strict).then_some(&concurrency.key)
}
