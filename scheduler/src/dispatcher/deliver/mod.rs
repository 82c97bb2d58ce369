//! Chooses the next deliveries: namespaces take turns; within a namespace, priority decides; within a priority, topics
//! take turns; within a topic, due order decides.
//!
//! An executor serves one namespace, so namespaces compete only for the dispatcher's time, never for credit. Their
//! turns therefore come before priority, and a tenant gains nothing by marking everything urgent. Within a namespace,
//! priority comes first, because there the executors' credit is the scarce resource.

mod topic;

use super::Dispatcher;
use super::priority::{Debts, PRIORITIES, YIELDING};
use super::types::{Action, Cause, RowSource};
use crate::lane::TopicId;
use crate::store::StoreError;
use crate::time::{Now, Uptime};

/// The round-robin state of one namespace.
#[derive(Debug, Default)]
pub(super) struct Namespace {
    /// Its topics that have executors, sorted.
    pub topics: Vec<TopicId>,
    turns: [Turn; PRIORITIES.len()],
    debts: Debts,
}

/// A round-robin cursor: whose turn it is, and how many rows of the quantum are used. It persists between polls.
/// Otherwise a small credit would always go to the first candidate.
#[derive(Debug, Default)]
pub(super) struct Turn {
    place: usize,
    used: u32,
}

impl Turn {
    /// Returns the index of the current candidate out of `count`, and how many rows to offer it.
    fn next(&self, count: usize, quantum: u32, left: usize) -> (usize, usize) {
        // Offer at least one row, even if the quantum has shrunk. A candidate that takes nothing counts as idle.
        (self.place % count, left.min(quantum.saturating_sub(self.used).max(1) as usize))
    }

    /// Records how many of the offered rows were taken, and moves to the next candidate if the turn is over.
    fn took(&mut self, offered: usize, taken: usize, quantum: u32) {
        self.used = self.used.saturating_add(taken as u32);
        if taken < offered || self.used >= quantum.max(1) {
            *self = Turn { place: self.place.wrapping_add(1), used: 0 };
        }
    }
}

/// One visit to the lanes of one priority of a topic.
struct Visit<'a> {
    now: Now,
    priority: usize,
    lanes: &'static [usize],
    /// Maximum number of rows to dispatch.
    max: usize,
    source: &'a dyn RowSource,
}

impl Dispatcher {
    /// Dispatches ready rows within credit and limits. Returns whether it stopped at the row limit of one poll.
    pub(super) fn deliver(
        &mut self,
        now: Now,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<bool, StoreError> {
        self.stall_at = None;
        self.graced = false;
        if self.key_grace_end.take_if(|end| *end <= now.up).is_some() {
            self.topics.values_mut().flat_map(|topic| &mut topic.lanes).for_each(|lane| lane.resume_deferred());
        }
        if self.undecided >= self.config.undecided_max {
            self.record_cause(Cause::Undecided);
            return Ok(false);
        }
        self.round += 1;
        let max = self.config.poll_rows_max.max(1);
        let (count, quantum) = (self.namespaces.len(), self.config.namespace_quantum);
        let (mut left, mut idle) = (max, 0);
        while left > 0 && idle < count {
            let (place, offered) = self.turn.next(count, quantum, left);
            let taken = self.deliver_namespace(now, place, offered, source, actions)?;
            self.turn.took(offered, taken, quantum);
            left -= taken;
            idle = if taken == 0 { idle + 1 } else { 0 };
        }
        Ok(left == 0)
    }

    fn deliver_namespace(
        &mut self,
        now: Now,
        place: usize,
        max: usize,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<usize, StoreError> {
        let mut yielded = 0;
        // The lowest priority comes first, because what a higher one yields may again go to retries.
        for (priority, lane) in YIELDING.into_iter().enumerate().rev() {
            if self.namespaces[place].debts[priority].is_due() && self.can_deliver(place, lane) {
                let owed = (max - yielded).min(self.namespaces[place].debts[priority].settle() as usize);
                yielded += self.deliver_priorities(now, place, priority + 1, owed, source, actions)?;
            }
        }
        Ok(yielded + self.deliver_priorities(now, place, 0, max - yielded, source, actions)?)
    }

    /// Returns whether a topic of the namespace has rows in this lane, and an executor with credit for them.
    fn can_deliver(&self, place: usize, lane: usize) -> bool {
        let has_room = |session| self.sessions.get(session).is_some_and(|session| session.room() > 0);
        self.namespaces[place].topics.iter().filter_map(|id| self.topics.get(id)).any(|topic| {
            topic.lanes[lane].backlog()
                && !topic.info.settings.paused
                && topic.slots_free() != Some(0)
                && topic.shards.members().iter().any(|member| has_room(&member.session))
        })
    }

    /// Dispatches a namespace's rows of the priority `highest` and below.
    fn deliver_priorities(
        &mut self,
        now: Now,
        place: usize,
        highest: usize,
        max: usize,
        source: &dyn RowSource,
        actions: &mut Vec<Action>,
    ) -> Result<usize, StoreError> {
        let mut left = max;
        for (priority, lanes) in PRIORITIES.into_iter().enumerate().skip(highest) {
            let mut idle = 0;
            while left > 0 {
                let namespace = &self.namespaces[place];
                let count = namespace.topics.len();
                if idle >= count {
                    break;
                }
                // A single topic has no other topic to yield to.
                let quantum = if count == 1 { u32::MAX } else { self.config.topic_quantum };
                let (turn, offered) = namespace.turns[priority].next(count, quantum, left);
                let visit = Visit { now, priority, lanes, max: offered, source };
                let taken = self.deliver_topic(namespace.topics[turn], &visit, actions)?;
                self.namespaces[place].turns[priority].took(offered, taken, quantum);
                left -= taken;
                idle = if taken == 0 { idle + 1 } else { 0 };
            }
        }
        Ok(max - left)
    }

    /// Records on every lane why nothing was delivered.
    fn record_cause(&mut self, cause: Cause) {
        for topic in self.topics.values_mut() {
            for place in 0..topic.lanes.len() {
                topic.note(place, cause);
            }
        }
    }

    /// Sends the deliveries that have accumulated in the outboxes.
    pub(super) fn send(&mut self, actions: &mut Vec<Action>) {
        for session in std::mem::take(&mut self.touched) {
            if let Some(open) = self.sessions.get_mut(&session)
                && !open.outbox.is_empty()
            {
                open.outbox_bytes = 0;
                actions.push(Action::Deliver { session, deliveries: std::mem::take(&mut open.outbox) });
            }
        }
    }
}

/// Returns the earlier of two optional times.
pub(super) fn earlier(a: Option<Uptime>, b: Option<Uptime>) -> Option<Uptime> {
    a.into_iter().chain(b).min()
}
