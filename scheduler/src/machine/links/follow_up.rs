//! Follow-ups: the unblocking and cancelling of other triggers that a command has made necessary.
//!
//! One cancellation can spread down a long chain of dependents, but an entry may do only bounded work. So commands only
//! queue these **moves**, and the entry runs them in order after its last command. A move may queue further ones. What
//! exceeds the entry's budget is stored, and the next entries run it first.
//!
//! The follow-ups that stop the children of a parent run before the entry's other ones, which might unblock those
//! children. They are stored after the others, so that a large tree delays no other trigger for long.
//!
//! A Schedule with links, or one that may reuse the id of an ended trigger (`IfExists::Restart`), must see the effects
//! of the entry's earlier commands on their dependents. So before it runs, the queued **results**, which record how
//! dependencies have ended, are passed to those dependents **early**. That work has a separate budget of the same size.

use std::collections::VecDeque;

use crate::keys;
use crate::machine::ApplyContext;
use crate::overlay::Overlay;
use crate::record::links::{self, FollowUp, FollowUpMoves, PendingChild, ResultForDependents, StoppedParent};
use crate::record::{Meta, corrupt_row_error};
use crate::store::StoreError;

use super::blocked::BlockedTrigger;

/// An entry begins no further follow-up after this many moves, or after it has moved rows of this size.
const MOVES_MAX: usize = 1_024;
const BYTES_MAX: usize = 4 << 20;

/// The work that the follow-ups of an entry have done.
#[derive(Clone, Copy, Default)]
pub(super) struct FollowUpWorkDone {
    moves: usize,
    bytes: usize,
}

impl FollowUpWorkDone {
    /// Counts one move of a row with this size.
    pub fn count_move(&mut self, bytes: usize) {
        self.moves += 1;
        self.bytes += bytes;
    }

    pub fn is_within_budget(&self) -> bool {
        self.moves < MOVES_MAX && self.bytes < BYTES_MAX
    }
}

/// The follow-ups that the current entry has queued.
#[derive(Default)]
pub(in crate::machine) struct FollowUpQueue {
    /// The follow-ups that stop children.
    stops: VecDeque<FollowUp>,
    /// All other follow-ups.
    pending: VecDeque<FollowUp>,
    /// The number of follow-ups at the front whose results were already passed to dependents, between the commands.
    examined_early_count: usize,
    /// The work of passing them.
    early_work: FollowUpWorkDone,
    /// The children that follow-ups have unblocked. Some may have changed again since.
    unblocked_children: Vec<PendingChild>,
}

pub(in crate::machine) struct QueueSavepoint {
    stop_count: usize,
    length: usize,
    examined_early_count: usize,
}

impl FollowUpQueue {
    pub fn savepoint(&self) -> QueueSavepoint {
        QueueSavepoint {
            stop_count: self.stops.len(),
            length: self.pending.len(),
            examined_early_count: self.examined_early_count,
        }
    }

    pub fn rollback(&mut self, savepoint: QueueSavepoint) {
        self.stops.truncate(savepoint.stop_count);
        self.pending.truncate(savepoint.length);
        self.examined_early_count = savepoint.examined_early_count;
    }

    /// Queues moves, which run after the entry's commands.
    pub(super) fn push(&mut self, namespace: &str, moves: FollowUpMoves) {
        let follow_up = FollowUp { namespace: namespace.to_owned(), moves: Some(moves) };
        // Consecutive triggers of a batch or a run often have the same concurrency key, and one follow-up serves them
        // all.
        if self.pending.back() != Some(&follow_up) {
            self.pending.push_back(follow_up);
        }
    }

    /// Queues the passing of a result to its dependents, if there are any.
    pub(super) fn push_dependency_ending(&mut self, namespace: &str, ending: ResultForDependents) {
        if !ending.dependents.is_empty() {
            self.push(namespace, FollowUpMoves::PassResultToDependents(Box::new(ending)));
        }
    }

    /// Queues the stopping of a parent's children.
    pub(super) fn push_stop(&mut self, namespace: &str, parent: StoppedParent) {
        let moves = Some(FollowUpMoves::StopChildren(parent));
        self.stops.push_back(FollowUp { namespace: namespace.to_owned(), moves });
    }

    pub(super) fn stop_count(&self) -> usize {
        self.stops.len()
    }

    /// Remembers a trigger that is about to be unblocked, if a stopped parent could reach it.
    pub(super) fn record_unblocking(&mut self, namespace: &str, blocked: &BlockedTrigger) {
        if blocked.links.child_index_key().is_some() {
            self.unblocked_children.push(blocked.links.to_pending_child(namespace, &blocked.id));
        }
    }

    pub(super) fn take_unblocked_children(&mut self) -> Vec<PendingChild> {
        std::mem::take(&mut self.unblocked_children)
    }

    /// Removes the follow-ups that have already run between the commands.
    fn drop_early_results(&mut self) {
        let mut rest = self.pending.split_off(self.examined_early_count);
        self.pending.retain(|early| !matches!(early.moves, Some(FollowUpMoves::PassResultToDependents(_))));
        self.pending.append(&mut rest);
    }

    /// Takes the next follow-up. Those that earlier entries have stored come first.
    fn pop(&mut self, overlay: &mut Overlay<'_>, meta: &mut Meta) -> Result<Option<FollowUp>, StoreError> {
        // `meta` has the range of the stored follow-ups' sequence numbers, which is `0..0` if there are none.
        if meta.stored_follow_ups_end == 0 {
            return Ok(self.stops.pop_front().or_else(|| self.pending.pop_front()));
        }
        let key = keys::follow_up(meta.stored_follow_ups_start);
        let stored = links::get(overlay, &key)?.ok_or_else(|| corrupt_row_error("follow-up"))?;
        overlay.delete(&key);
        meta.stored_follow_ups_start += 1;
        if meta.stored_follow_ups_start >= meta.stored_follow_ups_end {
            meta.stored_follow_ups_start = 0;
            meta.stored_follow_ups_end = 0;
        }
        Ok(Some(stored))
    }
}

impl ApplyContext<'_, '_> {
    /// Passes the queued results to their dependents now, instead of after the last command.
    ///
    /// The next command then sees the dependents as it would in a later entry. The follow-ups stay queued, because a
    /// rejection of that command undoes the moves.
    pub(in crate::machine) fn update_dependents_early(&mut self) -> Result<(), StoreError> {
        let mut work = self.follow_ups.early_work;
        while let Some(next) = self
            .follow_ups
            .pending
            .get(self.follow_ups.examined_early_count)
            .filter(|_| work.is_within_budget())
            .cloned()
        {
            self.follow_ups.examined_early_count += 1;
            match next.moves {
                Some(FollowUpMoves::PassResultToDependents(ending)) => {
                    self.pass_result_to_dependents(&next.namespace, &ending, &mut work)?
                }
                _ => work.count_move(0),
            }
        }
        self.follow_ups.early_work = work;
        Ok(())
    }

    /// Runs as many follow-ups as the entry's budget allows, and stores the rest.
    pub(in crate::machine) fn run_follow_ups(&mut self, meta: &mut Meta) -> Result<(), StoreError> {
        self.follow_ups.drop_early_results();
        let mut work = FollowUpWorkDone::default();
        while work.is_within_budget() {
            let Some(FollowUp { namespace, moves }) = self.follow_ups.pop(self.partition.buffered_store, meta)? else {
                return Ok(());
            };
            let moves_before = work.moves;
            match moves.ok_or_else(|| corrupt_row_error("follow-up"))? {
                FollowUpMoves::PassResultToDependents(ending) => {
                    self.pass_result_to_dependents(&namespace, &ending, &mut work)?
                }
                FollowUpMoves::FinalizeChildCounts(parent_id) => {
                    self.linker().finalize_child_counts(&namespace, &parent_id, &mut work)?
                }
                FollowUpMoves::FillConcurrencySlots(concurrency_key) => {
                    self.linker().fill_concurrency_slots(&namespace, &concurrency_key, &mut work)?
                }
                FollowUpMoves::StopChildren(parent) => self.stop_children(&namespace, parent, &mut work)?,
            }
            // A follow-up that finds nothing to move has still read rows.
            work.moves = work.moves.max(moves_before + 1);
        }
        self.stop_unblocked_descendants()?;
        for follow_up in self.follow_ups.pending.drain(..).chain(self.follow_ups.stops.drain(..)) {
            self.partition.buffered_store.put(&keys::follow_up(meta.stored_follow_ups_end), links::encode(&follow_up));
            meta.stored_follow_ups_end += 1;
        }
        Ok(())
    }
}
