//! Divides the rows of links when a restore splits a partition: the child counts of parent triggers, concurrency keys
//! and follow-ups. Linked triggers share one hash slot, so each row goes with any one of the triggers that it names.
//!
//! `self.parent` is the partition that is split, and a `child` is one of the new partitions. Only the row types
//! [`ParentRow`] and [`PendingChild`] and their tables are about parent and child triggers.

use prost::Message;

use crate::keys;
use crate::read;
use crate::record::links::{self, ConcurrencyKeyRow, FollowUp, FollowUpMoves, ParentRow, PendingChild, QueuedTrigger};
use crate::record::{Meta, corrupt_row_error};
use crate::store::StoreError;

use super::{RowOwner, Split};

impl Split<'_> {
    pub(super) fn divide_parent_triggers(&mut self) -> Result<(), StoreError> {
        self.divide_by_id(keys::PARENT_ROW, |row: ParentRow| (row.namespace, row.id))
    }

    pub(super) fn divide_child_triggers(&mut self) -> Result<(), StoreError> {
        self.divide_by_id(keys::PENDING_CHILD, |row: PendingChild| (row.namespace, row.id))
    }

    pub(super) fn divide_concurrency_keys(&mut self) -> Result<(), StoreError> {
        self.divide_by_id(keys::CONCURRENCY_KEY, |row: ConcurrencyKeyRow| (row.namespace, row.name))
    }

    pub(super) fn divide_concurrency_queues(&mut self) -> Result<(), StoreError> {
        self.divide_by_id(keys::CONCURRENCY_QUEUE, |row: QueuedTrigger| (row.namespace, row.trigger.id))
    }

    /// Numbers the follow-ups of each child from 0, in their order, and corrects its copy of the metadata.
    pub(super) fn divide_follow_ups(&mut self) -> Result<(), StoreError> {
        let mut follow_up_counts = vec![0; self.children.count()];
        self.for_each_row(keys::FOLLOW_UP, |split, _, value| {
            let FollowUp { namespace, moves } = links::decode(value)?;
            let id = match moves.ok_or_else(|| corrupt_row_error("follow-up"))? {
                FollowUpMoves::PassResultToDependents(ending) => ending.dependency.id,
                FollowUpMoves::FinalizeChildCounts(id) | FollowUpMoves::FillConcurrencySlots(id) => id,
                FollowUpMoves::StopChildren(stopped) => stopped.id,
            };
            let child = split.child_of(RowOwner::Id { namespace: &namespace, id: &id })?;
            follow_up_counts[child] += 1;
            split.put(child, &keys::follow_up(follow_up_counts[child] - 1), value)
        })?;
        let meta = read::meta(self.parent)?;
        for (child, follow_ups_end) in
            follow_up_counts.into_iter().enumerate().filter(|_| meta.stored_follow_ups_end > 0)
        {
            self.put(
                child,
                &keys::meta(),
                &Meta { stored_follow_ups_start: 0, stored_follow_ups_end: follow_ups_end, ..meta }.to_value(),
            )?;
        }
        Ok(())
    }

    fn divide_by_id<T: Message + Default>(
        &mut self,
        table_tag: u8,
        namespace_and_id: fn(T) -> (String, String),
    ) -> Result<(), StoreError> {
        self.for_each_row(table_tag, |split, key, value| {
            let (namespace, id) = namespace_and_id(links::decode(value)?);
            split.put(split.child_of(RowOwner::Id { namespace: &namespace, id: &id })?, key, value)
        })
    }
}
