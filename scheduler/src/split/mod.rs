//! Divides the rows of one partition, the **parent**, among its **children**. This runs offline, during a restore into
//! more partitions (`docs/adr/0041-doubling.md`).
//!
//! The parent is only read, one table after the other, and the children start empty. Memory grows only with the
//! number of unfinished campaigns. The result depends only on the parent's visible rows, so every replica of the parent
//! gives the same children.
//!
//! A **slot** is a hash slot here: each child serves some of the parent's. Every table needs a rule. A row without one
//! fails the split, and so does a row whose owner belongs to no child.
//!
//! The count of completions moves with the completions that still have rows. The rest goes to the first child, which
//! keeps the parent's partition number.
//!
//! Children continue the parent's time and generations. A trigger is in one child, under the same key and marks, so it
//! has fired there exactly if it had fired in the parent. The split comes before the other steps of a restore, which
//! raise the epoch, the term and the log index of every partition.
//!
//! Pending cross-partition steps, such as the debit of a wallet, need no change. A step names the wallet's user, not a
//! partition, and the wallet's stored responses move with the wallet. No stored receipt or provider key contains a
//! partition number.

mod campaigns;
mod links;
mod triggers;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::command::TopicSettings;
use crate::keys;
use crate::overlay::decode_counter;
use crate::record::Topic;
use crate::store::{Change, Read, StoreError, try_scan};

use triggers::TriggerDivider;

/// The child that has the parent's partition number.
const FIRST_CHILD: usize = 0;
/// The number of counters that are summed in memory before they are written.
const SUMS_MAX: usize = 4_096;

/// The record or trigger that a row belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner<'a> {
    /// An id whose hash decides the slot.
    Id { namespace: &'a str, id: &'a str },
    /// The hash slot itself, for an id that has its slot encoded in it.
    Slot(u16),
}

/// The partitions that replace a parent, numbered from 0. Child 0 has the parent's partition number.
pub trait Children {
    /// Returns the number of children.
    fn count(&self) -> usize;

    /// Returns the child that serves this owner, or `None` if the parent did not serve it.
    fn child_of(&self, owner: Owner<'_>) -> Option<usize>;

    /// Returns the settings of a topic, with this child's share of its limits.
    fn share(&self, child: usize, settings: &TopicSettings) -> TopicSettings;

    /// Changes a row of a child.
    fn write(&mut self, child: usize, change: Change<'_>) -> Result<(), StoreError>;
}

/// Divides all rows of `parent`. `divide_domain_table` divides the table of a business, given its tag, which is the
/// first byte of its keys.
pub fn partition(
    parent: &dyn Read,
    children: &mut dyn Children,
    domain_table: impl Fn(&mut Split<'_>, u8) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut triggers = TriggerDivider::new(parent)?;
    let mut split = Split { parent, children, pending_sums: BTreeMap::new() };
    for tag in keys::META..keys::DOMAIN_FIRST {
        match rule(tag) {
            Some(TableRule::Copied) => split.copy_to_all(tag)?,
            Some(TableRule::Topics) => split.share_topics(triggers.topics())?,
            Some(TableRule::Triggers) => triggers.divide_rows(&mut split)?,
            Some(TableRule::Runs) => triggers.divide_runs(&mut split)?,
            Some(TableRule::History) => triggers.divide_history(&mut split)?,
            Some(TableRule::Expiries) => triggers.divide_expiries(&mut split)?,
            Some(TableRule::Ids) => triggers.count_ids(&mut split)?,
            Some(TableRule::Parents) => split.divide_parents()?,
            Some(TableRule::Keys) => split.divide_keys()?,
            Some(TableRule::Queues) => split.divide_queues()?,
            Some(TableRule::FollowUps) => split.divide_follow_ups()?,
            Some(TableRule::Campaigns) => triggers.campaigns.divide(&mut split)?,
            Some(TableRule::FirstChild) => split.leave_with_parent(tag)?,
            Some(TableRule::Recounted) => {}
            Some(TableRule::Completions) => {
                split.each_row(tag, |split, key, value| split.add(FIRST_CHILD, key, decode_counter(value)))?;
            }
            None => split.require_empty(tag)?,
        }
    }
    triggers.check_ids()?;
    for tag in keys::DOMAIN_FIRST..=u8::MAX {
        domain_table(&mut split, tag)?;
    }
    split.write_sums()
}

/// How a table of the scheduler is divided.
enum TableRule {
    /// Every child gets every row.
    Copied,
    /// Every child gets every topic under the same number, with its own share of the limits.
    Topics,
    /// By the slot of the trigger.
    Triggers,
    /// A run is a row that records many completed triggers. It is cut into one run for each child, by their slots.
    Runs,
    /// By the slot of the ended trigger.
    History,
    /// With the history row that it refers to.
    Expiries,
    /// The key is a hash that hides the slot, so the row goes with the trigger, run item or history row that it names.
    Ids,
    /// By the slot of the trigger whose children are counted.
    Parents,
    /// By the slot of the concurrency key, which is that of its triggers.
    Keys,
    /// By the slot of the trigger that waits.
    Queues,
    /// By the slot of the triggers that must move, with new sequence numbers.
    FollowUps,
    /// By the unfinished triggers of the campaign. One that has ended stays with the first child.
    Campaigns,
    /// The first child gets every row.
    FirstChild,
    /// Counted again from the triggers.
    Recounted,
    /// A child counts the completions whose rows it gets. The first child keeps the rest of the sum.
    Completions,
}

fn rule(tag: u8) -> Option<TableRule> {
    Some(match tag {
        // Marks, fire records and releases describe ranges of positions, so they hold for any subset of the triggers.
        keys::META | keys::TOPIC_NAME | keys::LANE | keys::FIRED | keys::RELEASE | keys::NAMESPACE => TableRule::Copied,
        keys::DELETED_VERSION | keys::ERASED => TableRule::Copied,
        keys::TOPIC => TableRule::Topics,
        keys::DUE => TableRule::Triggers,
        keys::RUN => TableRule::Runs,
        keys::HISTORY => TableRule::History,
        keys::ENDED => TableRule::Expiries,
        keys::ID => TableRule::Ids,
        keys::CHILDREN => TableRule::Parents,
        keys::KEY => TableRule::Keys,
        keys::KEY_QUEUE => TableRule::Queues,
        keys::FOLLOW_UP => TableRule::FollowUps,
        keys::CAMPAIGN => TableRule::Campaigns,
        keys::CAMPAIGN_EXPIRY => TableRule::FirstChild,
        keys::MINUTE_COUNT | keys::UNFINISHED | keys::LINKED | keys::IN_CAMPAIGNS => TableRule::Recounted,
        keys::COMPLETIONS => TableRule::Completions,
        _ => return None,
    })
}

/// A split in progress, with the operations that rules are made of.
pub struct Split<'a> {
    parent: &'a dyn Read,
    children: &'a mut dyn Children,
    /// Additions that are not written yet, by child and key.
    pending_sums: BTreeMap<(usize, Vec<u8>), i64>,
}

impl Split<'_> {
    /// Visits the parent's rows of a table. An error gets the key of its row.
    pub fn each_row(
        &mut self,
        tag: u8,
        mut visit: impl FnMut(&mut Self, &[u8], &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let end = tag.checked_add(1).map_or_else(|| vec![u8::MAX; 64], |next| vec![next]);
        try_scan(self.parent, &[tag], &end, |key, value| {
            visit(self, key, value).map_err(|error| StoreError(format!("row {key:02x?}: {}", error.0)))?;
            Ok(ControlFlow::Continue(()))
        })
    }

    /// Returns the child that serves this owner.
    pub fn child_of(&self, owner: Owner<'_>) -> Result<usize, StoreError> {
        self.children.child_of(owner).ok_or_else(|| StoreError(format!("{owner:?} belongs to another partition")))
    }

    /// Gives a row to a child.
    pub fn put(&mut self, child: usize, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.children.write(child, Change::Put { key, value })
    }

    /// Adds to a counter of a child.
    pub fn add(&mut self, child: usize, key: &[u8], delta: i64) -> Result<(), StoreError> {
        *self.pending_sums.entry((child, key.to_vec())).or_default() += delta;
        if self.pending_sums.len() < SUMS_MAX { Ok(()) } else { self.write_sums() }
    }

    /// Gives every child all rows of a table.
    pub fn copy_to_all(&mut self, tag: u8) -> Result<(), StoreError> {
        let count = self.children.count();
        self.each_row(tag, |split, key, value| (0..count).try_for_each(|child| split.put(child, key, value)))
    }

    /// Gives all rows of a table to the child that has the parent's partition number.
    pub fn leave_with_parent(&mut self, tag: u8) -> Result<(), StoreError> {
        self.each_row(tag, |split, key, value| split.put(FIRST_CHILD, key, value))
    }

    /// Fails if the parent has a row with this tag, which has no rule.
    pub fn require_empty(&mut self, tag: u8) -> Result<(), StoreError> {
        self.each_row(tag, |_, _, _| Err(StoreError(format!("this build has no rule to split table {tag:#04x}"))))
    }

    fn share_topics(&mut self, topics: &[Topic]) -> Result<(), StoreError> {
        for topic in topics {
            for child in 0..self.children.count() {
                let child_topic = Topic { settings: self.children.share(child, &topic.settings), ..topic.clone() };
                self.put(child, &keys::topic(topic.id), &child_topic.encode())?;
            }
        }
        Ok(())
    }

    fn write_sums(&mut self) -> Result<(), StoreError> {
        let mut pending_sums = std::mem::take(&mut self.pending_sums).into_iter();
        pending_sums.try_for_each(|((child, key), delta)| self.children.write(child, Change::Add { key: &key, delta }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_has_a_rule() {
        let mut tables = ::golden::table_tags(include_str!("../keys.rs"));
        tables.retain(|(name, _)| *name != "DOMAIN_FIRST");
        for (name, tag) in &tables {
            assert!(rule(*tag).is_some(), "the table {name} needs a rule in split/mod.rs");
        }
        assert_eq!(tables.len(), (0..=u8::MAX).filter_map(rule).count());
    }
}
