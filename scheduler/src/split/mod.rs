//! Divides the rows of one partition, the **parent**, among its **children**. This runs offline, during a restore into
//! more partitions (`docs/adr/0041-doubling.md`).
//!
//! The parent is only read, one table after the other, and the children start empty. Memory grows only with the
//! number of unfinished campaigns. The result depends only on the parent's visible rows, so every replica of the parent
//! gives the same children.
//!
//! A **slot** is a hash slot here: each child serves some of the parent's. Every table needs a rule. A row without one
//! fails the split, and so does a row whose record or trigger, its [`RowOwner`], belongs to no child.
//!
//! The count of completions moves with the completions that still have rows. The rest goes to the first child, which
//! keeps the parent's partition number.
//!
//! Children continue the parent's time and generations. A trigger is in one child, under the same key and marks, so it
//! has fired there exactly if it had fired in the parent. The split comes before the other steps of a restore, which
//! raise the epoch, the term and the log index of every partition.
//!
//! Pending cross-partition steps, such as the debit of a wallet, need no change. A step names the wallet's user, not a
//! partition, and the wallet's stored responses move with the wallet. No stored receipt, and no idempotency key for a
//! provider, contains a partition number.

mod campaigns;
mod links;
mod triggers;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::command::TopicSettings;
use crate::keys;
use crate::overlay::decode_counter;
use crate::record::Topic;
use crate::store::{Read, StoreError, WriteRef, try_scan};

use triggers::TriggerDivider;

/// The child that has the parent's partition number.
const FIRST_CHILD: usize = 0;
/// The number of counters that are summed in memory before they are written.
const PENDING_SUMS_MAX: usize = 4_096;

/// The record or trigger that a row belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOwner<'a> {
    /// An id whose hash decides the slot.
    Id { namespace: &'a str, id: &'a str },
    /// The hash slot itself, for an id that has its slot encoded in it.
    HashSlot(u16),
}

/// The partitions that replace a parent, numbered from 0. Child 0 has the parent's partition number.
pub trait ChildPartitions {
    /// Returns the number of children.
    fn count(&self) -> usize;

    /// Returns the child that serves this owner, or `None` if the parent did not serve it.
    fn child_of(&self, owner: RowOwner<'_>) -> Option<usize>;

    /// Returns the settings of a topic, with this child's share of its limits.
    fn settings_for_child(&self, child: usize, settings: &TopicSettings) -> TopicSettings;

    /// Changes a row of a child.
    fn write(&mut self, child: usize, change: WriteRef<'_>) -> Result<(), StoreError>;
}

/// Divides all rows of `parent`. `divide_domain_table` divides the table of a business, given its tag, which is the
/// first byte of its keys.
pub fn divide_partition(
    parent: &dyn Read,
    children: &mut dyn ChildPartitions,
    divide_domain_table: impl Fn(&mut Split<'_>, u8) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut triggers = TriggerDivider::new(parent)?;
    let mut split = Split { parent, children, pending_sums: BTreeMap::new() };
    for tag in keys::META..keys::FIRST_DOMAIN_TABLE_TAG {
        match rule_for_table(tag) {
            Some(TableRule::CopiedToAll) => split.copy_to_all(tag)?,
            Some(TableRule::Topics) => split.divide_topic_limits(triggers.topics())?,
            Some(TableRule::Triggers) => triggers.divide_trigger_rows(&mut split)?,
            Some(TableRule::Runs) => triggers.divide_runs(&mut split)?,
            Some(TableRule::History) => triggers.divide_history(&mut split)?,
            Some(TableRule::HistoryBlocks) => triggers.divide_history_blocks(&mut split)?,
            Some(TableRule::Expiries) => triggers.divide_expiries(&mut split)?,
            Some(TableRule::Ids) => triggers.count_ids_for_final_check(&mut split)?,
            Some(TableRule::ParentTriggers) => split.divide_parent_triggers()?,
            Some(TableRule::ChildTriggers) => split.divide_child_triggers()?,
            Some(TableRule::ConcurrencyKeys) => split.divide_concurrency_keys()?,
            Some(TableRule::ConcurrencyQueues) => split.divide_concurrency_queues()?,
            Some(TableRule::FollowUps) => split.divide_follow_ups()?,
            Some(TableRule::Campaigns) => triggers.campaigns.divide(&mut split)?,
            Some(TableRule::FirstChild) => split.give_to_first_child(tag)?,
            Some(TableRule::Recounted) => {}
            Some(TableRule::Completions) => {
                split.for_each_row(tag, |split, key, value| {
                    split.add_to_counter(FIRST_CHILD, key, decode_counter(value))
                })?;
            }
            None => split.require_empty(tag)?,
        }
    }
    triggers.check_all_ids_moved()?;
    for tag in keys::FIRST_DOMAIN_TABLE_TAG..=u8::MAX {
        divide_domain_table(&mut split, tag)?;
    }
    split.write_sums()
}

/// How a table of the scheduler is divided.
enum TableRule {
    /// Every child gets every row.
    CopiedToAll,
    /// Every child gets every topic under the same number, with its own share of the limits.
    Topics,
    /// By the slot of the trigger.
    Triggers,
    /// Each run is cut into one run for each child, by the slots of its triggers.
    Runs,
    /// By the slot of the ended trigger, which lists find through this row.
    History,
    /// Each block is cut like a run, and each part gets an expiry row.
    HistoryBlocks,
    /// These rows schedule the deletion of history rows. Each goes with its history row.
    Expiries,
    /// The key is a hash that hides the slot, so the row goes with the trigger, run item or history row that it names.
    Ids,
    /// The counts of a parent trigger's child triggers go by the slot of that parent trigger.
    ParentTriggers,
    /// By the slot of the pending child trigger.
    ChildTriggers,
    /// By the slot of the concurrency key, which is that of its triggers.
    ConcurrencyKeys,
    /// By the slot of the trigger that waits.
    ConcurrencyQueues,
    /// By the slot of the triggers that must move, with new sequence numbers.
    FollowUps,
    /// By the unfinished triggers of the campaign. One that has ended stays with the first child.
    Campaigns,
    /// The first child gets every row.
    FirstChild,
    /// Derived again from the triggers or their history blocks.
    Recounted,
    /// A child counts the completions whose rows it gets. The first child keeps the rest of the sum.
    Completions,
}

fn rule_for_table(tag: u8) -> Option<TableRule> {
    Some(match tag {
        // Lane marks, fire records (when the watermark advanced) and releases (when a released mark advanced) describe
        // ranges of positions, so they hold for any subset of the triggers.
        keys::META
        | keys::TOPIC_ID_BY_NAME
        | keys::LANE_MARKS
        | keys::FIRE_RECORD
        | keys::RELEASED_RANGE
        | keys::NAMESPACE_SETTINGS => TableRule::CopiedToAll,
        // `ERASURE` lists the log entries that erased personal data.
        keys::DELETED_TOPIC_VERSION | keys::ERASURE => TableRule::CopiedToAll,
        keys::TOPIC => TableRule::Topics,
        keys::TRIGGER => TableRule::Triggers,
        keys::RUN => TableRule::Runs,
        keys::INDIVIDUALLY_ENDED_INDEX => TableRule::History,
        keys::ENDED_TRIGGER_EXPIRY => TableRule::Expiries,
        keys::ID => TableRule::Ids,
        keys::PARENT_ROW => TableRule::ParentTriggers,
        keys::PENDING_CHILD => TableRule::ChildTriggers,
        keys::CONCURRENCY_KEY => TableRule::ConcurrencyKeys,
        keys::CONCURRENCY_QUEUE => TableRule::ConcurrencyQueues,
        keys::FOLLOW_UP => TableRule::FollowUps,
        keys::CAMPAIGN => TableRule::Campaigns,
        keys::CAMPAIGN_EXPIRY | keys::EXPIRED_COUNT => TableRule::FirstChild,
        keys::HISTORY_BLOCK => TableRule::HistoryBlocks,
        keys::DUE_PER_MINUTE_COUNT
        | keys::HISTORY_BLOCK_EXPIRY
        | keys::UNFINISHED_COUNT
        | keys::LINKED_COUNT
        | keys::UNFINISHED_CAMPAIGN_TRIGGERS_COUNT => TableRule::Recounted,
        keys::COMPLETION_COUNT => TableRule::Completions,
        _ => return None,
    })
}

/// A split in progress, with the operations that rules are made of.
pub struct Split<'a> {
    parent: &'a dyn Read,
    children: &'a mut dyn ChildPartitions,
    /// Additions that are not written yet, by child and key.
    pending_sums: BTreeMap<(usize, Vec<u8>), i64>,
}

impl Split<'_> {
    /// Visits the parent's rows of a table. An error gets the key of its row.
    pub fn for_each_row(
        &mut self,
        tag: u8,
        mut visit: impl FnMut(&mut Self, &[u8], &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        // The highest tag has no successor, so a long key of 0xff bytes ends its range.
        let end = tag.checked_add(1).map_or_else(|| vec![u8::MAX; 64], |next| vec![next]);
        try_scan(self.parent, &[tag], &end, |key, value| {
            visit(self, key, value).map_err(|error| StoreError(format!("row {key:02x?}: {}", error.0)))?;
            Ok(ControlFlow::Continue(()))
        })
    }

    /// Returns the child that serves this owner.
    pub fn child_of(&self, owner: RowOwner<'_>) -> Result<usize, StoreError> {
        self.children.child_of(owner).ok_or_else(|| StoreError(format!("{owner:?} belongs to another partition")))
    }

    /// Gives a row to a child.
    pub fn put(&mut self, child: usize, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.children.write(child, WriteRef::Put { key, value })
    }

    /// Adds to a counter of a child.
    pub fn add_to_counter(&mut self, child: usize, key: &[u8], delta: i64) -> Result<(), StoreError> {
        *self.pending_sums.entry((child, key.to_vec())).or_default() += delta;
        if self.pending_sums.len() < PENDING_SUMS_MAX { Ok(()) } else { self.write_sums() }
    }

    /// Gives every child all rows of a table.
    pub fn copy_to_all(&mut self, tag: u8) -> Result<(), StoreError> {
        let count = self.children.count();
        self.for_each_row(tag, |split, key, value| (0..count).try_for_each(|child| split.put(child, key, value)))
    }

    /// Gives all rows of a table to the child that has the parent's partition number.
    pub fn give_to_first_child(&mut self, tag: u8) -> Result<(), StoreError> {
        self.for_each_row(tag, |split, key, value| split.put(FIRST_CHILD, key, value))
    }

    /// Fails if the parent has a row with this tag, which has no rule.
    pub fn require_empty(&mut self, tag: u8) -> Result<(), StoreError> {
        self.for_each_row(tag, |_, _, _| Err(StoreError(format!("this build has no rule to split table {tag:#04x}"))))
    }

    fn divide_topic_limits(&mut self, topics: &[Topic]) -> Result<(), StoreError> {
        for topic in topics {
            for child in 0..self.children.count() {
                let child_topic =
                    Topic { settings: self.children.settings_for_child(child, &topic.settings), ..topic.clone() };
                self.put(child, &keys::topic(topic.id), &child_topic.encode())?;
            }
        }
        Ok(())
    }

    fn write_sums(&mut self) -> Result<(), StoreError> {
        let mut pending_sums = std::mem::take(&mut self.pending_sums).into_iter();
        pending_sums
            .try_for_each(|((child, key), delta)| self.children.write(child, WriteRef::Add { key: &key, delta }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_has_a_rule() {
        let mut tables = ::golden::table_tags(include_str!("../keys.rs"));
        tables.retain(|(name, _)| *name != "FIRST_DOMAIN_TABLE_TAG");
        for (name, tag) in &tables {
            assert!(rule_for_table(*tag).is_some(), "the table {name} needs a rule in split/mod.rs");
        }
        assert_eq!(tables.len(), (0..=u8::MAX).filter_map(rule_for_table).count());
    }
}
