//! Decides which partition gets which share, from the reports of all partitions. The [parent module](super) defines the
//! terms.
//!
//! If more partitions have work than there are shares, the partitions take turns. A holder gives way after 100 ms and
//! one delivery, or after a second without a delivery. The partition that has waited longest comes next. A partition
//! asks for the rate only when it has a free *slot*, a unit of the concurrency limit, so that two partitions cannot
//! each hold one of the two limits and wait.
//!
//! Each partition enforces the rate with its own token bucket, so a move of rate must not create tokens. The rate is
//! therefore divided into [units](super::total_rate_units) that each hold one token. A partition gives up a unit only
//! when its token has been refilled, and the next partition gets the unit with that token.

use std::collections::BTreeMap;

use crate::command::AssignmentId;
use crate::time::{Delay, Uptime};

use super::allocation::{PartitionDemand, divide_into_grants};
use super::{Grants, ShareAssignment, ShareReport, ShareState, Usage};

/// How long a partition that delivers keeps a share for which others wait. It is much longer than a move of the share,
/// which takes a few commits.
const YIELD_AFTER: Delay = Delay::from_millis(100);
/// How long a partition that does not deliver keeps such a share. A partition that has been starved for this long also
/// makes all holders take turns.
const STARVATION_MAX: Delay = Delay::from_secs(1);

/// The indexes of the two limits in arrays. Every parameter named `limit` is one of them.
const CONCURRENCY: usize = 0;
const RATE: usize = 1;

/// The coordinator of one term of partition 0. See the [module documentation](super).
///
/// It does no I/O. The caller passes it reports, sends the assignments that [`plan`](Self::plan) returns, and repeats
/// the [`unconfirmed_assignments`](Self::unconfirmed_assignments).
#[derive(Debug)]
pub struct Coordinator {
    last_assignment_id: AssignmentId,
    partition_count: u32,
    /// By namespace and name.
    topics: BTreeMap<(String, String), TopicDivision>,
}

/// The division of the limits in one version of a topic's settings.
#[derive(Debug)]
struct TopicDivision {
    settings_version: u64,
    /// By partition.
    partitions: Vec<PartitionView>,
    /// An assignment without grants, which invalidates those of earlier coordinators. All partitions must commit it
    /// before any gets more.
    fence: Option<AssignmentId>,
    /// When to plan next.
    plan_at: Option<Uptime>,
}

/// The coordinator's knowledge of one partition.
#[derive(Clone, Debug, Default)]
struct PartitionView {
    /// The term and sequence number of its latest report.
    last_report: (u64, u64),
    state: Option<ShareState>,
    /// Its latest assignment, until a report confirms it. A fence has no grants.
    unconfirmed: Option<(AssignmentId, Option<Grants>)>,
    share_received_at: Uptime,
    /// For each limit, since when it has wanted a share while owning none.
    starved_since: [Option<Uptime>; 2],
}

impl Coordinator {
    /// Creates the coordinator for a term of partition 0. A term must have only one.
    pub fn new(term: u64, partition_count: u32) -> Self {
        Coordinator { last_assignment_id: AssignmentId { term, sequence: 0 }, partition_count, topics: BTreeMap::new() }
    }

    pub fn term(&self) -> u64 {
        self.last_assignment_id.term
    }

    /// Records a report, unless a later one is known.
    pub fn receive_report(&mut self, now: Uptime, report: ShareReport) {
        let ShareReport { namespace, topic, partition, term, sequence, state } = report;
        let partition_count = self.partition_count as usize;
        let new_division = || TopicDivision {
            settings_version: state.settings_version,
            partitions: vec![PartitionView::default(); partition_count],
            fence: None,
            plan_at: None,
        };
        let division = self.topics.entry((namespace, topic)).or_insert_with(new_division);
        if state.settings_version > division.settings_version {
            *division = new_division();
        }
        if state.settings_version == division.settings_version
            && let Some(view) = division.partitions.get_mut(partition as usize)
            && (term, sequence) > view.last_report
        {
            view.last_report = (term, sequence);
            view.update(now, state);
            division.plan_at = Some(now);
        }
    }

    /// Returns the new assignments. Call it after reports, and at [`next_wake`](Self::next_wake).
    pub fn plan(&mut self, now: Uptime) -> Vec<ShareAssignment> {
        let mut assignments = Vec::new();
        for (namespace_and_topic, division) in &mut self.topics {
            if division.plan_at.take_if(|plan_at| *plan_at <= now).is_some() {
                let id = AssignmentId { sequence: self.last_assignment_id.sequence + 1, ..self.last_assignment_id };
                self.last_assignment_id = id;
                division.plan(now, id);
                assignments.extend(division.unconfirmed(namespace_and_topic).filter(|assignment| assignment.id == id));
            }
        }
        assignments
    }

    /// Returns the assignments that no report has confirmed.
    pub fn unconfirmed_assignments(&self) -> impl Iterator<Item = ShareAssignment> {
        self.topics.iter().flat_map(|(name, division)| division.unconfirmed(name))
    }

    /// Returns when to plan even without a report.
    pub fn next_wake(&self) -> Option<Uptime> {
        self.topics.values().filter_map(|division| division.plan_at).min()
    }
}

impl TopicDivision {
    /// Gives an assignment with this id to each partition whose share must change.
    fn plan(&mut self, now: Uptime, id: AssignmentId) {
        let Some(states) = self.partitions.iter().map(|view| view.state).collect::<Option<Vec<ShareState>>>() else {
            return;
        };
        let Some(fence) = self.fence else {
            if [CONCURRENCY, RATE].into_iter().any(|limit| needs_assignments(&states, limit)) {
                self.fence = Some(id);
                self.partitions.iter_mut().for_each(|view| view.unconfirmed = Some((id, None)));
            }
            return;
        };
        if states.iter().any(|state| state.committed_assignment < fence) {
            return;
        }
        let [slots, rate] = [CONCURRENCY, RATE].map(|limit| self.divide_limit(now, &states, limit));
        for (index, (view, state)) in self.partitions.iter_mut().zip(&states).enumerate() {
            let grants = Grants { concurrency_slots: slots[index], rate_units: rate[index] };
            let current = Grants {
                concurrency_slots: state.concurrency_slots.partition_share.granted,
                rate_units: state.rate_units.partition_share.granted,
            };
            if view.unconfirmed.is_none() && grants != current {
                view.unconfirmed = Some((id, Some(grants)));
            }
        }
        let starvation_starts = || self.partitions.iter().flat_map(|view| view.starved_since).flatten();
        if starvation_starts().next().is_some() {
            let holders = self.partitions.iter().zip(&states).filter(|(_, state)| owns_any(state));
            let yield_times = holders
                .flat_map(|(view, _)| [YIELD_AFTER, STARVATION_MAX].map(|delay| view.share_received_at.after(delay)));
            let overdue_at = starvation_starts().min().map(|since| since.after(STARVATION_MAX));
            self.plan_at = yield_times.chain(overdue_at).filter(|time| *time > now).min();
        }
    }

    /// Returns each partition's new grant of one limit.
    fn divide_limit(&self, now: Uptime, states: &[ShareState], limit: usize) -> Vec<u32> {
        let partitions = || self.partitions.iter().zip(states);
        // An unused share moves only to a partition that has an executor. Otherwise it would circulate forever.
        let is_awaited = partitions().any(|(view, state)| view.starved_since[limit].is_some() && state.has_executor);
        let demands: Vec<PartitionDemand> =
            partitions().map(|(view, state)| view.demand(now, state, limit, is_awaited)).collect();
        let has_starved_too_long = demands
            .iter()
            .filter_map(|demand| demand.starved_since)
            .any(|time| now.saturating_since(time) >= STARVATION_MAX);
        divide_into_grants(total_limit(states, limit), &demands, has_starved_too_long)
    }

    fn unconfirmed(&self, (namespace, topic): &(String, String)) -> impl Iterator<Item = ShareAssignment> {
        self.partitions.iter().zip(0..).filter_map(move |(view, partition)| {
            let (id, grants) = view.unconfirmed?;
            Some(ShareAssignment {
                namespace: namespace.clone(),
                topic: topic.clone(),
                partition,
                settings_version: self.settings_version,
                id,
                grants,
            })
        })
    }
}

impl PartitionView {
    /// Returns its demand for one limit. `is_awaited` means that a partition with an executor is starved of that limit.
    fn demand(&self, now: Uptime, state: &ShareState, limit: usize, is_awaited: bool) -> PartitionDemand {
        let Usage { partition_share: part, wanted, .. } = usage(state, limit);
        let assigned = self.unconfirmed.and_then(|(_, grants)| grants);
        let granted = assigned.map_or(part.granted, |grants| [grants.concurrency_slots, grants.rate_units][limit]);
        // A grant that the partition has not confirmed yet also counts as reserved, so that no other partition gets it.
        let reserved = part.reserved.max(granted);
        let held_for = now.saturating_since(self.share_received_at);
        // A partition keeps its slots while it waits for the rate. Otherwise it might never have both at once.
        let could_deliver = limit == RATE || self.starved_since[RATE].is_none();
        let is_unused = is_awaited && could_deliver && held_for >= STARVATION_MAX;
        PartitionDemand {
            granted,
            reserved,
            wanted,
            starved_since: self.starved_since[limit].filter(|_| reserved == 0),
            must_yield: self.unconfirmed.is_none()
                && (is_unused || (state.has_delivered_since_grant && held_for >= YIELD_AFTER)),
            is_grant_frozen: self.unconfirmed.is_some(),
        }
    }

    fn update(&mut self, now: Uptime, state: ShareState) {
        for limit in [CONCURRENCY, RATE] {
            let Usage { partition_share: part, wanted, .. } = usage(&state, limit);
            if part.granted > 0
                && self.state.is_none_or(|old_state| usage(&old_state, limit).partition_share.granted == 0)
            {
                self.share_received_at = now;
            }
            let since = &mut self.starved_since[limit];
            *since = (wanted > 0 && part.reserved == 0).then_some(since.unwrap_or(now));
        }
        self.unconfirmed.take_if(|(id, _)| *id <= state.committed_assignment);
        self.state = Some(state);
    }
}

fn usage(state: &ShareState, limit: usize) -> Usage {
    [state.concurrency_slots, state.rate_units][limit]
}

fn total_limit(states: &[ShareState], limit: usize) -> u32 {
    states.first().map_or(0, |state| usage(state, limit).total_limit)
}

fn owns_any(state: &ShareState) -> bool {
    state.concurrency_slots.partition_share.reserved > 0 || state.rate_units.partition_share.reserved > 0
}

/// Returns whether a part of the limit is not granted, or a partition wants more than it has.
fn needs_assignments(states: &[ShareState], limit: usize) -> bool {
    let mut usages = states.iter().map(|state| usage(state, limit));
    let granted: u64 = usages.clone().map(|usage| u64::from(usage.partition_share.granted)).sum();
    granted != u64::from(total_limit(states, limit)) || usages.any(|usage| usage.wanted > usage.partition_share.granted)
}
