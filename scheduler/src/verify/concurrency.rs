//! Checks the holders and the queues of concurrency keys against their triggers, in both directions.

use std::ops::ControlFlow;

use super::links::{Linked, Owed};
use super::{Check, describe};
use crate::keys::{self, IdHash};
use crate::lane::{Class, Position};
use crate::record::links::{self, Key, Member, Queued, TriggerLinks};
use crate::store::StoreError;
use crate::time::Timestamp;

impl Check<'_> {
    /// Checks that a trigger that waits for no other is in the queue of its key, or holds a slot.
    pub(super) fn key_of(
        &mut self,
        key: &[u8],
        namespace: &str,
        id: &str,
        class: Class,
        links: &TriggerLinks,
    ) -> Result<(), StoreError> {
        let Some(name) = joined_key(class, links) else { return Ok(()) };
        let (hash, is_own) = (IdHash::of(namespace, name), |it: &Member| it.id == id && it.place() == links.place());
        let row: Option<Key> = self.get_link_row(&keys::concurrency_key(hash))?;
        if class == Class::Blocked {
            let queued: Option<Queued> = self.get_link_row(&keys::key_queue(hash, links.place()))?;
            if row.is_none() || !queued.is_some_and(|queued| is_own(&queued.member)) {
                self.report(key, format!("is blocked, but not in the queue of the key {name:?}"), describe::STUCK);
            }
        } else if !row.is_some_and(|row| row.holders.iter().any(is_own)) {
            self.report(key, format!("is not blocked, but has no slot of the key {name:?}"), describe::EARLY);
        }
        Ok(())
    }

    pub(super) fn concurrency_keys(&mut self) -> Result<(), StoreError> {
        self.table(keys::KEY, |check, key, value| {
            let Some(row) = check.link_row::<Key>(key, value) else { return Ok(()) };
            let hash = IdHash::of(&row.namespace, &row.name);
            if key != keys::concurrency_key(hash) || (row.holders.is_empty() && row.head.is_none()) {
                check.report(key, format!("is empty, or has the wrong name {:?}", row.name), describe::UNREACHABLE);
            }
            check.holders(key, &row)?;
            check.queue(key, hash, &row)
        })?;
        self.table(keys::KEY_QUEUE, |check, key, value| {
            let Some(Queued { namespace, member }) = check.link_row(key, value) else { return Ok(()) };
            let found = check.member(&namespace, &member)?.filter(|found| found.class == Class::Blocked);
            let name = found.as_ref().and_then(|found| joined_key(found.class, &found.links));
            if name.is_none_or(|name| key != keys::key_queue(IdHash::of(&namespace, name), member.place())) {
                check.report(key, format!("names {:?}, which does not wait at this place", member.id), describe::HALTS);
            }
            Ok(())
        })
    }

    fn holders(&mut self, key: &[u8], row: &Key) -> Result<(), StoreError> {
        if !row.holders.is_sorted_by(|one, next| one.place() < next.place()) {
            self.report(key, "has holders that are out of order", describe::EARLY);
        }
        for holder in &row.holders {
            let holds = |it: &Linked| it.class != Class::Blocked && joined_key(it.class, &it.links) == Some(&row.name);
            let Some(found) = self.member(&row.namespace, holder)?.filter(holds) else {
                self.report(key, format!("has the holder {:?}, which needs no slot", holder.id), describe::STUCK);
                continue;
            };
            let passes_queue = row.head.as_ref().is_some_and(|head| head.place() < holder.place());
            if !found.has_fired && !holder.has_fired && (passes_queue || row.holders.len() > row.limit as usize) {
                let wrong = format!("has the holder {:?}, which is above the limit or later than the queue", holder.id);
                self.report(key, wrong, describe::EARLY);
            }
        }
        Ok(())
    }

    fn queue(&mut self, key: &[u8], hash: IdHash, row: &Key) -> Result<(), StoreError> {
        let (mut queued, mut head) = (0, None);
        let end = keys::key_queue(hash, Position::end_of(Timestamp::MAX));
        self.store.scan(&keys::key_queue(hash, Position::MIN), &end, &mut |_, value| {
            if queued == 0 {
                head = links::decode::<Queued>(value).ok().map(|first| first.member);
            }
            queued += 1;
            ControlFlow::Continue(())
        })?;
        if row.queued != queued || row.head != head {
            let wrong =
                format!("has the wrong length or head: its queue has {queued} rows, and it counts {}", row.queued);
            self.report(key, wrong, describe::STUCK);
        }
        if queued > 0 && row.holders.len() < row.limit as usize && !self.seen.owed.contains(&Owed::Key(hash.0)) {
            self.report(key, "has a free slot, so its queue is blocked without an obstacle", describe::STUCK);
        }
        Ok(())
    }

    fn member(&self, namespace: &str, member: &Member) -> Result<Option<Linked>, StoreError> {
        Ok(self.linked(namespace, &member.id)?.filter(|found| found.links.place() == member.place()))
    }
}

/// Returns the key in which a trigger must hold a slot, or wait for one.
fn joined_key(class: Class, links: &TriggerLinks) -> Option<&str> {
    let concurrency = links.concurrency.as_ref().filter(|_| !links.waits_for_triggers())?;
    (class != Class::Dead || concurrency.strict).then_some(&concurrency.key)
}
