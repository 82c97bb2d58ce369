//! Parents: triggers that wait for their children.
//!
//! A parent may have a million children, so it stores only their counts by state. The caller **closes** the parent when
//! it has added them. Once the parent is closed and no child is pending, the counts are **final**, and the parent stops
//! waiting for children.
//!
//! The counts have a small row of their own until they are final, so that a child does not rewrite the parent's
//! payload.
//!
//! A child or a parent never completes in a run, because it needs its own **history row**, the record of an ended
//! trigger. A child's history row names its parent and stores any output. A parent's has its **first generation**, the
//! one with which it was created, which distinguishes it from a later trigger with the same id. Listing the ended
//! children scans the history rows since the parent was created.

use crate::command::{CloseChildren, Links};
use crate::injected_bugs::{self, Bug};
use crate::keys::{self, IdHash};
use crate::machine::idempotency::RequestKind;
use crate::machine::triggers::target::require_generation;
use crate::machine::{ApplyContext, CommandError, PartitionWriter};
use crate::record::corrupt_row_error;
use crate::record::links::{self, FollowUpMoves, ParentRow, StoppedParent, TriggerLinks};
use crate::reply::{ChildCounts, LinkProblem, Receipt, Refusal, Reply};
use crate::store::StoreError;
use crate::upgrade::ApplyRule;

use super::blocked::load_blocked;
use super::descendants::remove_from_child_index;
use super::follow_up::FollowUpWorkDone;
use super::{Linker, links_of};

/// The state of a child, as far as its parent distinguishes it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ChildState {
    Pending,
    DeadLetter,
    Completed,
    DroppedDeadLetter,
    Cancelled,
}

impl ApplyContext<'_, '_> {
    /// Closes a parent. A duplicate request changes nothing, so that it cannot close a later parent with the same id.
    pub(crate) fn close_children(&mut self, command: &CloseChildren) -> Result<Reply, CommandError> {
        let CloseChildren { namespace, id, request_id, .. } = command;
        self.deduplication_window.reject_malformed_or_too_old(request_id)?;
        let mut lookup = self.partition.require_trigger(namespace, id)?;
        let is_duplicate = self
            .deduplication_window
            .receipt_if_duplicate(&lookup.record, request_id, RequestKind::CloseChildren)?
            .is_some();
        if !is_duplicate {
            require_generation(&lookup.record, command.expected_generation)?;
        }
        let mut parent = load_parent_if_still_counting(self.partition, namespace, id)?;
        let counts = match &parent {
            Some(parent) => Some(parent.counts),
            None if lookup.state.has_ended() => None,
            None => match links_of(self.partition, &lookup.record)?.and_then(|links| links.final_child_counts) {
                None if !is_duplicate => return Err(link_refusal(id, LinkProblem::NotParent)),
                counts => counts,
            },
        };
        if is_duplicate {
            return Ok(Reply::ChildrenClosed(counts));
        }
        if let Some(parent) = parent.as_mut().filter(|parent| !parent.counts.closed) {
            parent.counts.closed = true;
            self.linker().store_parent(parent);
            self.partition.notify_trigger_watchers(lookup.record.lane, id);
        }
        if !request_id.is_empty() {
            // The deduplication window of a request id that contains no time begins at the time in the stored receipt,
            // so that must be the current time.
            let receipt = Receipt {
                decided_at: self.partition.now,
                delivered_at: None,
                ..self.partition.receipt_of_current_state(&lookup)?
            };
            self.deduplication_window.store_reply_for_retries(
                &mut lookup.record.extras,
                request_id,
                RequestKind::CloseChildren,
                &receipt,
            );
            self.partition.put_id_record(lookup.id_hash, &lookup.record);
        }
        Ok(Reply::ChildrenClosed(counts.map(|counts| ChildCounts { closed: true, ..counts })))
    }
}

impl Linker<'_, '_, '_> {
    /// Begins to count the children of a new trigger, if it is a parent.
    pub(super) fn start_counting_children(&mut self, namespace: &str, id: &str, links: &TriggerLinks) {
        if let Some(children) = links.options_as_parent {
            self.store_parent(&ParentRow {
                namespace: namespace.to_owned(),
                id: id.to_owned(),
                first_generation: links.first_generation,
                wait_for_dead_letters: children.wait_for_dead_letters,
                counts: ChildCounts::default(),
                has_child_index: self.partition.has(ApplyRule::StopDescendants),
            });
        }
    }

    /// Counts a new trigger as pending if it has a parent, and returns that parent.
    pub(super) fn count_as_pending_child(
        &mut self,
        namespace: &str,
        child: &mut TriggerLinks,
    ) -> Result<Option<ParentRow>, CommandError> {
        let id = &child.parent_id;
        if id.is_empty() {
            return Ok(None);
        }
        let Some(mut parent) = load_parent_if_still_counting(self.partition, namespace, id)? else {
            return Err(link_refusal(id, parent_problem(self.partition, namespace, id)?));
        };
        if parent.counts.total() >= Links::CHILDREN_MAX {
            return Err(link_refusal(id, LinkProblem::TooManyChildren));
        }
        parent.counts.pending += 1;
        self.store_parent(&parent);
        // A replaced trigger may still be in the index of an earlier parent. Inserting its row adds it to the new one.
        remove_from_child_index(self.partition, child);
        child.indexed_parent_generation = parent.generation_in_child_index();
        Ok(Some(parent))
    }

    /// Records a change of a trigger's state in the counts of its parent, unless they are final.
    pub(super) fn move_child_in_parent_counts(
        &mut self,
        namespace: &str,
        child: &mut TriggerLinks,
        from: ChildState,
        to: ChildState,
    ) -> Result<(), StoreError> {
        if child.parent_id.is_empty() {
            return Ok(());
        }
        remove_from_child_index(self.partition, child);
        let parent = load_parent_if_still_counting(self.partition, namespace, &child.parent_id)?;
        let Some(mut parent) = parent.filter(|parent| parent.has_child(child)) else { return Ok(()) };
        let old_count = count_for(&mut parent, from);
        *old_count = old_count.checked_sub(1).ok_or_else(|| corrupt_row_error("children"))?;
        *count_for(&mut parent, to) += 1;
        self.store_parent(&parent);
        if to == ChildState::Pending {
            child.indexed_parent_generation = parent.generation_in_child_index();
        }
        Ok(())
    }

    /// Deletes the counts of a parent that ends before its children, and queues the follow-up that stops them.
    pub(super) fn stop_waiting_for_children(
        &mut self,
        namespace: &str,
        id: &str,
        links: &TriggerLinks,
    ) -> Result<(), StoreError> {
        if !links.waits_for_children() {
            return Ok(());
        }
        let parent = load_parent_if_still_counting(self.partition, namespace, id)?;
        self.partition.buffered_store.delete(&keys::parent_row(IdHash::of(namespace, id)));
        if let Some(ParentRow { id, first_generation, has_child_index: true, .. }) = parent {
            self.follow_ups.push_stop(namespace, StoppedParent { id, first_generation, next_child_generation: 0 });
        }
        Ok(())
    }

    /// Makes the counts of a parent final, unless it has got a pending child since this follow-up was queued.
    pub(super) fn finalize_child_counts(
        &mut self,
        namespace: &str,
        id: &str,
        work_done: &mut FollowUpWorkDone,
    ) -> Result<(), StoreError> {
        let Some(parent) = load_parent_if_still_counting(self.partition, namespace, id)?.filter(are_children_finished)
        else {
            return Ok(());
        };
        let mut blocked = load_blocked(self.partition, namespace, id, parent.first_generation)?
            .ok_or_else(|| corrupt_row_error("children"))?;
        self.partition.buffered_store.delete(&keys::parent_row(blocked.hash));
        blocked.links.final_child_counts = Some(parent.counts);
        work_done.count_move(blocked.row_bytes());
        self.store_and_unblock_if_ready(namespace, blocked)
    }

    fn store_parent(&mut self, parent: &ParentRow) {
        self.partition
            .buffered_store
            .put(&keys::parent_row(IdHash::of(&parent.namespace, &parent.id)), links::encode(parent));
        if are_children_finished(parent) {
            self.follow_ups.push(&parent.namespace, FollowUpMoves::FinalizeChildCounts(parent.id.clone()));
        }
    }
}

/// Returns why the trigger with this id accepts no child.
fn parent_problem(partition: &PartitionWriter<'_, '_>, namespace: &str, id: &str) -> Result<LinkProblem, StoreError> {
    let Some(lookup) = partition.look_up_id(IdHash::of(namespace, id))? else { return Ok(LinkProblem::UnknownParent) };
    let is_finished = lookup.state.has_ended()
        || links_of(partition, &lookup.record)?.is_some_and(|links| links.options_as_parent.is_some());
    Ok(if is_finished { LinkProblem::FinishedParent } else { LinkProblem::NotParent })
}

pub(super) fn load_parent_if_still_counting(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
) -> Result<Option<ParentRow>, StoreError> {
    links::get(partition.buffered_store, &keys::parent_row(IdHash::of(namespace, id)))
}

fn are_children_finished(parent: &ParentRow) -> bool {
    parent.counts.closed && (parent.counts.pending == 0 || injected_bugs::is_enabled(Bug::FinishesParentEarly))
}

fn count_for(parent: &mut ParentRow, child: ChildState) -> &mut u32 {
    match child {
        ChildState::Pending => &mut parent.counts.pending,
        ChildState::DeadLetter if parent.wait_for_dead_letters => &mut parent.counts.pending,
        ChildState::DeadLetter | ChildState::DroppedDeadLetter => &mut parent.counts.failed,
        ChildState::Completed => &mut parent.counts.completed,
        ChildState::Cancelled => &mut parent.counts.cancelled,
    }
}

pub(super) fn link_refusal(id: &str, problem: LinkProblem) -> CommandError {
    Refusal::Link { id: id.to_owned(), problem }.into()
}
