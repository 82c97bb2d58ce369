//! Divides the rows of parents, concurrency keys and follow-ups. Linked triggers share one slot, so each row goes with
//! any one of the triggers that it names.

use prost::Message;

use super::{Owner, Split};
use crate::keys;
use crate::read;
use crate::record::links::{self, FollowUp, Key, Moves, Parent, Queued};
use crate::record::{Meta, corrupt};
use crate::store::StoreError;

impl Split<'_> {
    pub(super) fn divide_parents(&mut self) -> Result<(), StoreError> {
        self.divide_by_id(keys::CHILDREN, |row: Parent| (row.namespace, row.id))
    }

    pub(super) fn divide_keys(&mut self) -> Result<(), StoreError> {
        self.divide_by_id(keys::KEY, |row: Key| (row.namespace, row.name))
    }

    pub(super) fn divide_queues(&mut self) -> Result<(), StoreError> {
        self.divide_by_id(keys::KEY_QUEUE, |row: Queued| (row.namespace, row.member.id))
    }

    /// Numbers the follow-ups of each child from 0, in their order, and corrects its copy of the metadata.
    pub(super) fn divide_follow_ups(&mut self) -> Result<(), StoreError> {
        let mut ends = vec![0; self.children.count()];
        self.each_row(keys::FOLLOW_UP, |split, _, value| {
            let FollowUp { namespace, moves } = links::decode(value)?;
            let id = match moves.ok_or_else(|| corrupt("follow-up"))? {
                Moves::Dependents(ending) => ending.dependency.id,
                Moves::Parent(id) | Moves::Key(id) => id,
            };
            let child = split.child_of(Owner::Id { namespace: &namespace, id: &id })?;
            ends[child] += 1;
            split.put(child, &keys::follow_up(ends[child] - 1), value)
        })?;
        let meta = read::status(self.parent)?;
        for (child, follow_ups_end) in ends.into_iter().enumerate().filter(|_| meta.follow_ups_end > 0) {
            self.put(child, &keys::meta(), &Meta { follow_ups_start: 0, follow_ups_end, ..meta }.to_value())?;
        }
        Ok(())
    }

    fn divide_by_id<T: Message + Default>(&mut self, tag: u8, id: fn(T) -> (String, String)) -> Result<(), StoreError> {
        self.each_row(tag, |split, key, value| {
            let (namespace, id) = id(links::decode(value)?);
            split.put(split.child_of(Owner::Id { namespace: &namespace, id: &id })?, key, value)
        })
    }
}
