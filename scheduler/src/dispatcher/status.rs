//! The dispatcher's status for operators: its sessions, its waiting rows, and why they wait.

use std::sync::Arc;

use super::leases::Lease;
use super::rate_limits::even_rate_milli;
use super::types::{SessionId, WaitCause, WorkProgress};
use super::{Dispatcher, TopicState};
use crate::lane::{LaneId, Position};
use crate::time::{Now, Timestamp};

/// A snapshot of a dispatcher's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Whether the term is in its grace period, in which executors may hold work that the dispatcher does not know yet.
    pub in_grace: bool,
    /// In order of opening.
    pub sessions: Vec<SessionStatus>,
    /// Lanes with rows that are waiting or in flight, in order.
    pub lanes: Vec<LaneStatus>,
    /// Number of reported outcomes that the log has not decided.
    pub undecided: usize,
    /// Number of rows that were dispatched and have not ended, whether or not their outcome was reported.
    pub held: usize,
    /// The part of `held` whose executors have lost their stream. They may reconnect soon, or never.
    pub left: SessionlessWork,
    /// The part of `held` that went to unary polls. The dispatcher cannot see whether it is being worked on.
    pub polled: SessionlessWork,
    /// Size of all ready rows.
    pub ready_bytes: usize,
    /// Number of deliveries in this term.
    pub delivered: u64,
    /// The part of `delivered` that went to unary polls.
    pub polls: u64,
    /// Number of leases that expired or were lost in this term.
    pub expired: u64,
}

/// Work in flight without a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionlessWork {
    pub count: usize,
    /// When the first of these leases expires, assuming that replicated time advances normally.
    pub until: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionStatus {
    pub session: SessionId,
    pub executor: Arc<str>,
    pub namespace: Arc<str>,
    /// The subscribed topics that exist.
    pub topics: Vec<Arc<str>>,
    /// All subscribed topics, including those that have had no trigger yet.
    pub subscribed: Vec<Arc<str>>,
    pub in_flight: u32,
    pub in_flight_max: u32,
    /// The number of jobs that it can run at once, for each topic in `subscribed`.
    pub handlers: Vec<u32>,
    /// Number of further deliveries that it allows.
    pub credit: u32,
    /// Whether it has asked for no more deliveries.
    pub draining: bool,
    /// Whether its shards were moved to other executors until it responds again.
    pub stalled: bool,
    /// Number of deliveries to this session.
    pub delivered: u64,
    /// Number of its leases that expired or were lost.
    pub expired: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneStatus {
    pub lane: LaneId,
    pub namespace: Arc<str>,
    pub topic: Arc<str>,
    /// Number of rows that were read but not dispatched.
    pub ready: usize,
    /// Whether there may be more waiting rows that were not read.
    pub unread: bool,
    /// Number of rows that were dispatched and have not ended.
    pub held: usize,
    /// The oldest row that is ready or dispatched. In a retry lane, its time is the retry time.
    pub oldest: Option<Position>,
    /// The oldest ready row.
    pub waiting: Option<Position>,
    /// Why rows are waiting, if any are.
    pub cause: Option<WaitCause>,
    /// The floor in the replicated state.
    pub floor: Position,
}

impl LaneStatus {
    /// Returns how long the oldest row has been due.
    pub fn overdue(&self, now: Timestamp) -> Option<crate::time::Delay> {
        self.oldest.map(|oldest| now.since(oldest.due))
    }
}

impl Dispatcher {
    /// Returns whether the row at this position was dispatched and has not ended, whether or not its outcome was
    /// reported.
    pub fn holds(&self, lane: LaneId, position: Position) -> bool {
        self.leases.at(lane, position).is_some()
    }

    /// Returns the latest progress of the row at this position, if it is [held](Self::holds).
    pub fn progress(&self, lane: LaneId, position: Position) -> Option<&WorkProgress> {
        self.leases.at(lane, position)?.progress.as_deref()
    }

    /// Returns the status for operators. It costs one pass over all topics and sessions.
    pub fn status(&self, now: Now) -> Status {
        let sessions = self.sessions.iter().map(|(&session, state)| SessionStatus {
            session,
            executor: state.executor.clone(),
            namespace: state.namespace.clone(),
            topics: state.topics.iter().filter_map(|id| Some(self.topics.get(id)?.info.name.clone())).collect(),
            subscribed: state.topic_names.clone(),
            in_flight: state.in_flight,
            in_flight_max: state.in_flight_max,
            handlers: vec![state.handlers; state.topic_names.len()],
            credit: state.credit,
            draining: state.draining,
            stalled: state.stalled,
            delivered: state.delivered,
            expired: state.expired,
        });
        let lanes = self.topics.values().flat_map(|topic| (0..topic.lanes.len()).map(move |index| (topic, index)));
        Status {
            in_grace: now.up < self.grace_end,
            sessions: sessions.collect(),
            lanes: lanes.filter_map(|(topic, index)| topic.lane_status(index)).collect(),
            undecided: self.proposals.undecided_outcomes(),
            held: self.leases.len(),
            left: self.unattended(now, false),
            polled: self.unattended(now, true),
            ready_bytes: self.ready_bytes,
            delivered: self.leases.granted_count(),
            polls: self.sessions.poll_deliveries(),
            expired: self.leases.lost_count(),
        }
    }

    /// Counts the work in flight whose session is closed: that of polls, or else that of streams.
    fn unattended(&self, now: Now, polled: bool) -> SessionlessWork {
        let working: u32 = self.topics.values().map(|topic| topic.working).sum();
        if working == self.sessions.iter().map(|(_, session)| session.in_flight).sum::<u32>() {
            return SessionlessWork::default();
        }
        let is_unattended =
            |held: &Lease| held.is_working() && held.is_poll == polled && self.sessions.get(held.session).is_none();
        let generations = self.leases.select(is_unattended);
        let deadline = generations.iter().filter_map(|generation| Some(self.leases.get(*generation)?.deadline)).min();
        SessionlessWork {
            count: generations.len(),
            until: deadline.map(|deadline| now.time.after(deadline.since(now.up))),
        }
    }
}

impl TopicState {
    fn lane_status(&self, index: usize) -> Option<LaneStatus> {
        let lane = &self.lanes[index];
        let has_unreleased = lane.marks.released.is_some() && lane.unreleased;
        let firing_wait = match () {
            () if self.info.settings.paused => Some(WaitCause::Paused),
            () if has_unreleased && even_rate_milli(&self.info.settings).is_some() => Some(WaitCause::RateLimit),
            () => None,
        };
        let delivery_wait = lane.has_backlog().then(|| match self.shards.members() {
            _ if self.info.settings.paused => WaitCause::Paused,
            [] => WaitCause::NoExecutor,
            _ => lane.cause.unwrap_or(WaitCause::Queued),
        });
        if !lane.has_backlog() && lane.held.is_empty() && firing_wait.is_none() {
            return None;
        }
        Some(LaneStatus {
            lane: lane.id,
            namespace: self.info.namespace.clone(),
            topic: self.info.name.clone(),
            ready: lane.ready,
            unread: lane.unread || !lane.hot.is_empty(),
            held: lane.held.len(),
            oldest: [lane.held.first().copied(), lane.first_ready()].into_iter().flatten().min(),
            waiting: lane.first_ready(),
            cause: delivery_wait.or(firing_wait),
            floor: lane.marks.floor,
        })
    }
}
