//! Stops the descendants of a parent that is cancelled or aborted.
//!
//! A parent stores only counts, so each pending child has a row in the **child index**, under the first generations of
//! its parent and of itself. A dead letter has none, and so stays until an operator resolves it.
//!
//! A follow-up aborts the children in that order, oldest first, because those are the next to be delivered. It queues
//! itself again when the entry's budget is used up.

use crate::command::Abort;
use crate::keys::{self, IdHash};
use crate::machine::{ApplyContext, CommandError, PartitionWriter};
use crate::record::corrupt_row_error;
use crate::record::links::{self, PendingChild, StoppedParent, TriggerLinks};
use crate::state::trigger_state::read_encoded_row;
use crate::store::{StoreError, first_row};

use super::blocked::load_blocked;
use super::follow_up::FollowUpWorkDone;
use super::links_of;

/// The most ancestors of an unblocked child that are checked for having been stopped.
const ANCESTORS_CHECKED_MAX: usize = 8;

impl ApplyContext<'_, '_> {
    /// Stops some children of a stopped parent, and queues a follow-up for the rest.
    pub(super) fn stop_children(
        &mut self,
        namespace: &str,
        mut parent: StoppedParent,
        work_done: &mut FollowUpWorkDone,
    ) -> Result<(), StoreError> {
        let stops_before = self.follow_ups.stop_count();
        // The children of a nested parent come before its next sibling. Otherwise 1,000 nested parents would queue
        // 1,000 follow-ups, and those of other callers would wait behind them all.
        while work_done.is_within_budget() && self.follow_ups.stop_count() == stops_before {
            let Some(child) = next_pending_child(self.partition, &parent)? else { return Ok(()) };
            parent.next_child_generation = child.first_generation + 1;
            work_done.count_move(row_bytes(self.partition, &child)?);
            self.stop_descendant(child, &parent.id)?;
        }
        self.follow_ups.push_stop(namespace, parent);
        Ok(())
    }

    /// Stops the children that this entry has unblocked, if one of their ancestors has been stopped.
    ///
    /// Stopping a child frees its slot, and passes its result on. That can unblock a relative, which would then fire
    /// before a later entry reaches it.
    pub(super) fn stop_unblocked_descendants(&mut self) -> Result<(), StoreError> {
        for child in self.follow_ups.take_unblocked_children() {
            if let Some(ancestor_id) = stopped_ancestor(self.partition, &child)? {
                self.stop_descendant(child, &ancestor_id)?;
            }
        }
        Ok(())
    }

    fn stop_descendant(&mut self, child: PendingChild, ancestor_id: &str) -> Result<(), StoreError> {
        let abort = Abort { namespace: child.namespace, id: child.id, ..Abort::default() };
        match self.abort_with_cause(abort, &format!("the parent {ancestor_id} was stopped")) {
            Ok(_) => Ok(()),
            Err(CommandError::Refused(_)) => Err(corrupt_row_error("child")),
            Err(CommandError::Halt(reason)) => Err(StoreError(reason)),
        }
    }
}

/// Writes the row of a pending child, if its parent has an index.
pub(super) fn add_to_child_index(
    partition: &mut PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
    links: &TriggerLinks,
) {
    if let Some(key) = links.child_index_key() {
        partition.buffered_store.put(&key, links::encode(&links.to_pending_child(namespace, id)));
    }
}

/// Deletes the row of a child that is no longer pending, or has got another parent.
pub(super) fn remove_from_child_index(partition: &mut PartitionWriter<'_, '_>, links: &mut TriggerLinks) {
    if let Some(key) = links.child_index_key() {
        partition.buffered_store.delete(&key);
    }
    links.indexed_parent_generation = 0;
}

fn next_pending_child(
    partition: &PartitionWriter<'_, '_>,
    parent: &StoppedParent,
) -> Result<Option<PendingChild>, StoreError> {
    let from = keys::pending_child(parent.first_generation, parent.next_child_generation);
    let end = keys::pending_child(parent.first_generation, u64::MAX);
    first_row(partition.buffered_store, &from, &end, |_, value| links::decode(value))
}

fn row_bytes(partition: &PartitionWriter<'_, '_>, child: &PendingChild) -> Result<usize, StoreError> {
    let lookup = partition.look_up_id(IdHash::of(&child.namespace, &child.id))?;
    let record = lookup.ok_or_else(|| corrupt_row_error("child"))?.record;
    Ok(read_encoded_row(partition.buffered_store, record.lane, record.position)?.len())
}

/// Returns the id of the nearest ancestor that has been stopped, if the child is still pending.
fn stopped_ancestor(partition: &PartitionWriter<'_, '_>, child: &PendingChild) -> Result<Option<String>, StoreError> {
    let lookup = partition.look_up_id(IdHash::of(&child.namespace, &child.id))?;
    let Some(lookup) = lookup.filter(|lookup| !lookup.state.has_ended()) else { return Ok(None) };
    let mut links = links_of(partition, &lookup.record)?.unwrap_or_default();
    for _ in 0..ANCESTORS_CHECKED_MAX {
        if links.child_index_key().is_none() {
            break;
        }
        // A parent with a pending child is blocked, unless it has been stopped.
        match load_blocked(partition, &child.namespace, &links.parent_id, links.indexed_parent_generation)? {
            Some(parent) => links = parent.links,
            None => return Ok(Some(links.parent_id)),
        }
    }
    Ok(None)
}
