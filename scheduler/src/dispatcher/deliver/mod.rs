//! Chooses the next deliveries: namespaces take turns; within a namespace, priority decides; within a priority, topics
//! take turns; within a topic, due order decides.
//!
//! An executor serves one namespace, so namespaces compete only for the dispatcher's time, never for credit. Their
//! turns therefore come before priority, and a tenant gains nothing by marking everything urgent. Within a namespace,
//! priority comes first, because there the executors' credit is the scarce resource.

mod deadlines;
mod suspects;
mod timed_offers;
mod topic;

pub(super) use suspects::Drain;
pub(super) use timed_offers::TimedOffers;

use super::priority::{HIGH_AND_NORMAL_RETRY_LANES, LANES_BY_PRIORITY, RetryDebts};
use super::types::{Action, Occupancy, RowSource, SessionId, WaitCause};
use super::{Dispatcher, Sessions, Topics};
use crate::lane::TopicId;
use crate::store::StoreError;
use crate::time::{Now, Uptime};

/// The state that delivery keeps from one poll to the next. Here a *poll* is a call of [`Dispatcher::poll`], not an
/// executor's request.
#[derive(Debug, Default)]
pub(super) struct DeliveryState {
    namespace_turn: RoundRobin,
    poll_number: u64,
    /// Whether the last poll held rows back until the end of the grace period, in which a new leader waits for
    /// executors to report their leases.
    waits_for_grace: bool,
    /// When delivery must run again without an event, for example because a rate limit allows the next row.
    wake_at: Option<Uptime>,
    /// The reports that have no response yet.
    occupancy_reports: Vec<(SessionId, Occupancy)>,
}

impl DeliveryState {
    pub fn next_wake(&self, grace_end: Uptime) -> Option<Uptime> {
        earlier(self.wake_at, self.waits_for_grace.then_some(grace_end))
    }
}

/// The round-robin state of one namespace.
#[derive(Debug, Default)]
pub(super) struct NamespaceRoundRobin {
    /// Its active topics that have executors, sorted.
    topics: Vec<TopicId>,
    topic_round_robins: [RoundRobin; LANES_BY_PRIORITY.len()],
    retry_debts: RetryDebts,
}

impl NamespaceRoundRobin {
    /// Returns whether a topic of the namespace may have rows in the lane with this index, and has an executor with
    /// credit for them.
    fn can_deliver(&self, lane: usize, topics: &Topics, sessions: &Sessions) -> bool {
        self.topics.iter().filter_map(|id| topics.get(id)).any(|topic| {
            topic.lanes[lane].has_backlog()
                && !topic.info.settings.paused
                && topic.free_concurrency_slots() != Some(0)
                && topic.shards.members().iter().any(|executor| sessions.free_credit(executor.session) > 0)
        })
    }
}

/// A round-robin cursor: whose turn it is, and how much of the quantum (the rows of one turn) is used. It persists
/// between polls. Otherwise a small credit would always go to the first candidate.
#[derive(Debug, Default)]
struct RoundRobin {
    index: usize,
    rows_used: u32,
}

impl RoundRobin {
    /// Returns the index of the current candidate out of `count`, and how many rows to offer it.
    fn next(&self, count: usize, quantum: u32, rows_left: usize) -> (usize, usize) {
        // Offer at least one row, even if the quantum has shrunk. A candidate that takes nothing counts as idle.
        (self.index % count, rows_left.min(quantum.saturating_sub(self.rows_used).max(1) as usize))
    }

    /// Records how many of the offered rows were taken, and moves to the next candidate if the turn is over.
    fn record_taken(&mut self, offered: usize, taken: usize, quantum: u32) {
        self.rows_used = self.rows_used.saturating_add(taken as u32);
        if taken < offered || self.rows_used >= quantum.max(1) {
            *self = RoundRobin { index: self.index.wrapping_add(1), rows_used: 0 };
        }
    }
}

/// One visit to the lanes of one priority of a topic.
struct TopicVisit<'a> {
    now: Now,
    priority: usize,
    lane_indexes: &'static [usize],
    /// Maximum number of rows to dispatch.
    rows_max: usize,
    row_source: &'a dyn RowSource,
}

impl Dispatcher {
    /// Dispatches ready rows within credit and limits. Returns whether it stopped at the row limit of one poll.
    pub(super) fn deliver(
        &mut self,
        now: Now,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<bool, StoreError> {
        self.delivery.wake_at = None;
        self.delivery.waits_for_grace = false;
        // Rows with a concurrency key have their own grace period, during which they are deferred.
        if self.concurrency_key_grace_end.take_if(|end| *end <= now.uptime).is_some() {
            self.topics.values_mut().flat_map(|topic| &mut topic.lanes).for_each(|lane| lane.reread_deferred_rows());
        }
        self.close_timed_offers(now);
        self.deliver_suspects(now, source, actions)?;
        // Stop while too many reported outcomes still wait for the log.
        if self.proposals.undecided_outcome_count() >= self.config.undecided_outcomes_max {
            self.topics.set_all_wait_causes(WaitCause::TooManyUndecidedOutcomes);
            return Ok(false);
        }
        self.delivery.poll_number += 1;
        self.round_robin_by_namespace.iter_mut().for_each(|namespace| namespace.topics.clear());
        for topic in self.topics.active().filter(|topic| !topic.shards.members().is_empty()) {
            self.round_robin_by_namespace[topic.namespace_index].topics.push(topic.info.id);
        }
        let max = self.config.poll_rows_max.max(1);
        let count = self.round_robin_by_namespace.len();
        let quantum = self.config.namespace_quantum;
        let mut rows_left = max;
        let mut idle_turns = 0;
        while rows_left > 0 && idle_turns < count {
            let (namespace_index, offered) = self.delivery.namespace_turn.next(count, quantum, rows_left);
            let taken = self.deliver_namespace(now, namespace_index, offered, source, actions)?;
            self.delivery.namespace_turn.record_taken(offered, taken, quantum);
            rows_left -= taken;
            idle_turns = if taken == 0 { idle_turns + 1 } else { 0 };
        }
        Ok(rows_left == 0)
    }

    /// Dispatches up to `max` rows of a namespace, and returns their number.
    fn deliver_namespace(
        &mut self,
        now: Now,
        namespace_index: usize,
        max: usize,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<usize, StoreError> {
        let mut yielded = 0;
        // Retries must not starve lower priorities. So delivered retries build up a *debt*, which is paid here by
        // letting rows of lower priorities go first. Start with the lowest priority, because deliveries that a higher
        // one gives up may again go to retries.
        for (priority, lane) in HIGH_AND_NORMAL_RETRY_LANES.into_iter().enumerate().rev() {
            let namespace = &mut self.round_robin_by_namespace[namespace_index];
            if namespace.retry_debts[priority].owes_delivery()
                && namespace.can_deliver(lane, &self.topics, &self.sessions)
            {
                let rows_owed = (max - yielded).min(namespace.retry_debts[priority].take_owed_deliveries() as usize);
                yielded += self.deliver_priorities(now, namespace_index, priority + 1, rows_owed, source, actions)?;
            }
        }
        Ok(yielded + self.deliver_priorities(now, namespace_index, 0, max - yielded, source, actions)?)
    }

    /// Dispatches up to `max` rows of a namespace that have the priority `highest` or a lower one, and returns their
    /// number. A priority is an index into [`LANES_BY_PRIORITY`], so 0 is the highest.
    fn deliver_priorities(
        &mut self,
        now: Now,
        namespace_index: usize,
        highest: usize,
        max: usize,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<usize, StoreError> {
        let mut rows_left = max;
        for (priority, lanes) in LANES_BY_PRIORITY.into_iter().enumerate().skip(highest) {
            let mut idle_turns = 0;
            while rows_left > 0 {
                let namespace = &self.round_robin_by_namespace[namespace_index];
                let count = namespace.topics.len();
                if idle_turns >= count {
                    break;
                }
                // A single topic has no other topic to yield to.
                let quantum = if count == 1 { u32::MAX } else { self.config.topic_quantum };
                let (topic_index, offered) = namespace.topic_round_robins[priority].next(count, quantum, rows_left);
                let visit = TopicVisit { now, priority, lane_indexes: lanes, rows_max: offered, row_source: source };
                let taken = self.deliver_topic(namespace.topics[topic_index], &visit, actions)?;
                self.round_robin_by_namespace[namespace_index].topic_round_robins[priority]
                    .record_taken(offered, taken, quantum);
                rows_left -= taken;
                idle_turns = if taken == 0 { idle_turns + 1 } else { 0 };
            }
        }
        Ok(max - rows_left)
    }
}

/// Returns the earlier of two optional times.
pub(super) fn earlier(a: Option<Uptime>, b: Option<Uptime>) -> Option<Uptime> {
    a.into_iter().chain(b).min()
}
