//! Checks the links of each trigger against the rows that they name, and the counts of parents against their children.
//!
//! A trigger that has ended has no links, so only the pending children and the dead letters of a parent can be counted.
//! A trigger's list of dependents is pruned lazily, so it may name triggers that no longer wait.
//!
//! Each finding names its consequence with a text such as `describe::IMPACT_STAYS_BLOCKED`.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::record::links::{self, FollowUp, FollowUpMoves, ParentRow, TriggerLinks};
use crate::record::{IdRecord, Stage, decode_links};
use crate::store::StoreError;

use super::{Verifier, describe};

/// A move that a stored follow-up will make. The hashes are those of ids and concurrency keys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PendingMove {
    /// A dependent gets the result of a dependency. Its *first generation* identifies it: unlike its current
    /// generation, that stays the same until it ends.
    DependencyResult {
        dependency: [u8; 16],
        dependent_first_generation: u64,
        may_be_requeued: bool,
    },
    FinalizeChildCounts([u8; 16]),
    FillConcurrencySlots([u8; 16]),
}

/// The facts about links that one scan collects for a later one.
#[derive(Default)]
pub(super) struct LinkFacts {
    pub pending_moves: BTreeSet<PendingMove>,
    /// For each parent whose children are being stopped, the child to continue with. Both are first generations.
    pub next_child_to_stop: BTreeMap<u64, u64>,
    /// For each parent, its pending children, and the dead letters that it counts as failed.
    child_counts: BTreeMap<[u8; 16], (u32, u32)>,
}

/// A trigger that has links and has not ended.
pub(super) struct LinkedTrigger {
    pub class: Class,
    pub is_blocked: bool,
    pub has_fired: bool,
    pub links: Box<TriggerLinks>,
}

impl Verifier<'_> {
    /// Checks the numbering of the stored follow-ups, and collects their moves.
    pub(super) fn check_follow_ups(&mut self) -> Result<(), StoreError> {
        let start = self.meta.stored_follow_ups_start;
        let end = self.meta.stored_follow_ups_end;
        let mut next = self.meta.stored_follow_ups_start;
        self.for_each_row(keys::FOLLOW_UP, |verifier, key, value| {
            if next < end && key == keys::follow_up(next) {
                next += 1;
            } else {
                verifier.report(
                    key,
                    format!("is not in the sequence from {start} to before {end}"),
                    describe::IMPACT_STAYS_BLOCKED,
                );
            }
            let Some(FollowUp { namespace, moves }) = verifier.decode_link_row(key, value) else { return Ok(()) };
            let hash = |id: &str| IdHash::of(&namespace, id).0;
            let pending_moves = &mut verifier.link_facts.pending_moves;
            match moves {
                Some(FollowUpMoves::PassResultToDependents(dependency_end))
                    if dependency_end.dependency.outcome().is_some() =>
                {
                    let dependency = hash(&dependency_end.dependency.id);
                    let may_be_requeued = dependency_end.may_be_requeued;
                    let dependents = dependency_end.dependents.iter().map(|dependent| dependent.first_generation);
                    pending_moves.extend(dependents.map(|dependent| PendingMove::DependencyResult {
                        dependency,
                        dependent_first_generation: dependent,
                        may_be_requeued,
                    }));
                }
                Some(FollowUpMoves::FinalizeChildCounts(id)) => {
                    pending_moves.extend([PendingMove::FinalizeChildCounts(hash(&id))])
                }
                Some(FollowUpMoves::FillConcurrencySlots(name)) => {
                    pending_moves.extend([PendingMove::FillConcurrencySlots(hash(&name))])
                }
                Some(FollowUpMoves::StopChildren(parent)) => {
                    verifier
                        .link_facts
                        .next_child_to_stop
                        .insert(parent.first_generation, parent.next_child_generation);
                }
                _ => verifier.report_unreadable(key, "it has no valid move"),
            }
            Ok(())
        })?;
        // An empty sequence must have been reset to 0.
        if next != end || (end > 0 && start == end) {
            let message = format!("has follow-ups from {start} to before {end}, but number {next} is missing");
            self.report(&keys::meta(), message, describe::IMPACT_REPLICA_HALTS);
        }
        Ok(())
    }

    /// Checks the links in the row of a trigger that has not ended.
    pub(super) fn check_links(
        &mut self,
        key: &[u8],
        lane: LaneId,
        position: Position,
        id: &str,
        links: &TriggerLinks,
    ) -> Result<(), StoreError> {
        let Some(namespace) = self.topic_of_lane(lane).map(|topic| topic.namespace.clone()) else { return Ok(()) };
        self.lane_tally_mut(lane).unfinished_linked_triggers += 1;
        if let Err(error) = links.first_attempt_class() {
            self.report_unreadable(key, error);
        }
        let is_blocked = links::is_blocked(lane, position);
        let has_valid_retry_due = match links.retry_due() {
            Some(due) => lane.class().is_retry() && due <= position.due,
            None => !(is_blocked && lane.class().is_retry()),
        };
        if !has_valid_retry_due {
            self.report(key, "has a time of its retry that does not match its position", describe::IMPACT_FIRES_EARLY);
        }
        match (is_blocked, links.waits_for_dependencies_or_children()) {
            (false, true) => {
                self.report(key, "waits for other triggers, but is not blocked", describe::IMPACT_FIRES_EARLY)
            }
            (true, false) if links.concurrency.is_none() => {
                self.report(key, "is blocked without an obstacle", describe::IMPACT_STAYS_BLOCKED);
            }
            (_, false) => self.check_concurrency_key_membership(key, &namespace, id, lane, position, links)?,
            (true, true) => {}
        }
        for dependency in links.dependencies.iter().filter(|dependency| dependency.is_result_pending()) {
            if !self.will_get_result(&namespace, &dependency.id, links)? {
                self.report(
                    key,
                    format!("waits for {:?}, which will not notify it", dependency.id),
                    describe::IMPACT_STAYS_BLOCKED,
                );
            }
        }
        if links.waits_for_children() {
            let counts_row: Option<ParentRow> =
                self.get_link_row_if_readable(&keys::parent_row(IdHash::of(&namespace, id)))?;
            if counts_row.is_none_or(|counts_row| counts_row.first_generation != links.first_generation) {
                self.report(key, "waits for children, but their counts are missing", describe::IMPACT_STAYS_BLOCKED);
            }
        }
        if !links.parent_id.is_empty() {
            let hash = IdHash::of(&namespace, &links.parent_id);
            let parent: Option<ParentRow> = self.get_link_row_if_readable(&keys::parent_row(hash))?;
            let parent = parent.filter(|parent| parent.has_child(links));
            let child = links.to_pending_child(&namespace, id);
            self.check_child_is_indexed(key, lane.class(), &child, links, parent.as_ref())?;
            if let Some(parent) = parent {
                let (pending, failed) = self.link_facts.child_counts.entry(hash.0).or_default();
                *(if lane.class() == Class::Dead && !parent.wait_for_dead_letters { failed } else { pending }) += 1;
            }
        }
        Ok(())
    }

    /// Returns whether the dependency `dependency_id` lists this dependent, or a follow-up has its result.
    fn will_get_result(&self, namespace: &str, dependency_id: &str, links: &TriggerLinks) -> Result<bool, StoreError> {
        let dependency = IdHash::of(namespace, dependency_id).0;
        let dependent = links.first_generation;
        let is_pending = |may_be_requeued| {
            self.link_facts.pending_moves.contains(&PendingMove::DependencyResult {
                dependency,
                dependent_first_generation: dependent,
                may_be_requeued,
            })
        };
        // A dependency that may be requeued is a dead letter. Its result ends the wait only if failures are ignored.
        if is_pending(false) || (links.ignore_failed_dependencies && is_pending(true)) {
            return Ok(true);
        }
        Ok(self.find_unended_linked_trigger(namespace, dependency_id)?.is_some_and(|trigger| {
            let has_missed_result = trigger.class == Class::Dead && links.ignore_failed_dependencies;
            !has_missed_result && trigger.links.dependents.iter().any(|listed| listed.first_generation == dependent)
        }))
    }

    pub(super) fn check_parents(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::PARENT_ROW, |verifier, key, value| {
            let Some(ParentRow { namespace, id, first_generation, counts, .. }) = verifier.decode_link_row(key, value)
            else {
                return Ok(());
            };
            let hash = IdHash::of(&namespace, &id);
            let waits = |trigger: LinkedTrigger| {
                trigger.links.first_generation == first_generation && trigger.links.waits_for_children()
            };
            if key != keys::parent_row(hash)
                || !verifier.find_unended_linked_trigger(&namespace, &id)?.is_some_and(waits)
            {
                verifier.report(
                    key,
                    format!("belongs to {id:?}, which does not wait for children"),
                    describe::IMPACT_REPLICA_HALTS,
                );
            }
            let (pending, failed) = verifier.link_facts.child_counts.remove(&hash.0).unwrap_or_default();
            if counts.pending != pending || counts.failed < failed {
                let stored = format!("has {} pending and {} failed children", counts.pending, counts.failed);
                let message = format!("{stored}, but {id:?} has {pending} pending and at least {failed} failed");
                verifier.report(
                    key,
                    message,
                    if counts.pending > pending {
                        describe::IMPACT_STAYS_BLOCKED
                    } else {
                        describe::IMPACT_FIRES_EARLY
                    },
                );
            }
            // `closed`: the client has declared that it has scheduled all children of this parent.
            if counts.closed
                && counts.pending == 0
                && !verifier.link_facts.pending_moves.contains(&PendingMove::FinalizeChildCounts(hash.0))
            {
                verifier.report(
                    key,
                    format!("should be final, so {id:?} is blocked without an obstacle"),
                    describe::IMPACT_STAYS_BLOCKED,
                );
            }
            Ok(())
        })
    }

    /// Checks each topic's counter of triggers with links.
    pub(super) fn check_link_counters(&mut self) -> Result<(), StoreError> {
        self.check_topic_counters(
            keys::LINKED_COUNT,
            keys::linked_counter,
            |tally| tally.unfinished_linked_triggers,
            "have links",
            describe::IMPACT_STAYS_BLOCKED,
        )
    }

    /// Returns the trigger with this id, if it has links and has not ended. Other scans report its unreadable rows.
    pub(super) fn find_unended_linked_trigger(
        &self,
        namespace: &str,
        id: &str,
    ) -> Result<Option<LinkedTrigger>, StoreError> {
        let hash = IdHash::of(namespace, id);
        let location = self.store.get(&keys::id_record(hash))?.and_then(|value| IdRecord::decode_location(&value).ok());
        let Some((stage, lane, position)) = location.filter(|location| location.0 != Stage::Ended) else {
            return Ok(None);
        };
        // The stage `Live` only means "in the lane of its first attempt". A trigger keeps it if it completes in a run.
        let has_row_fired = self.lane_marks(lane).has_fired(position, self.watermark());
        if stage == Stage::Live && has_row_fired && self.was_completed_in_run(lane, position, hash)? {
            return Ok(None);
        }
        let links = self.store.get(&keys::trigger(lane, position))?.and_then(|row| decode_links(&row).ok().flatten());
        let Some(links) = links else { return Ok(None) };
        let has_fired = match stage {
            Stage::Live => has_row_fired,
            // A retry that has kept its slot since an earlier attempt counts as fired.
            Stage::Retry => has_row_fired || links.retry_due().is_none(),
            _ => stage != Stage::Blocked,
        };
        Ok(Some(LinkedTrigger { class: lane.class(), is_blocked: links::is_blocked(lane, position), has_fired, links }))
    }

    /// Decodes a row during the scan of its table, and reports it if it is unreadable.
    pub(super) fn decode_link_row<T: Message + Default>(&mut self, key: &[u8], value: &[u8]) -> Option<T> {
        self.ok_or_report(key, links::decode(value))
    }

    /// Reads a row that another one refers to. An unreadable row counts as missing.
    pub(super) fn get_link_row_if_readable<T: Message + Default>(&self, key: &[u8]) -> Result<Option<T>, StoreError> {
        Ok(self.store.get(key)?.and_then(|value| links::decode(&value).ok()))
    }
}
