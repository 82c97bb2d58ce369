//! The dispatcher's status for operators: its sessions, its waiting rows, and why they wait. A *session* is one stream
//! or poll of an executor, and a *row* is a trigger in a lane.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::leases::Lease;
use super::rate_limits::even_rate_share_milli;
use super::types::{SessionId, WaitCause, WorkProgress};
use super::{Dispatcher, TopicState};
use crate::lane::{Generation, LaneId, Position, TopicId};
use crate::time::{Now, Timestamp};

/// A snapshot of a dispatcher's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Whether the term is in its grace period, in which executors may hold work that the dispatcher does not know yet.
    pub in_failover_grace: bool,
    /// In order of opening.
    pub sessions: Vec<SessionStatus>,
    /// Lanes with rows that are waiting or in flight, in order.
    pub lanes: Vec<LaneStatus>,
    /// Number of reported outcomes that the log has not decided.
    pub undecided_outcome_count: usize,
    /// Number of rows that were dispatched and have not ended, whether or not their outcome was reported.
    pub unfinished_delivery_count: usize,
    /// The part of `unfinished_delivery_count` whose executors have lost their stream. They may reconnect soon, or
    /// never.
    pub work_of_disconnected_executors: SessionlessWork,
    /// The part of `unfinished_delivery_count` that went to unary polls. The dispatcher cannot see whether it is being
    /// worked on.
    pub polled_work: SessionlessWork,
    /// Size of all ready rows: those that were read into memory but not dispatched.
    pub ready_bytes: usize,
    /// Number of deliveries in this term.
    pub delivery_count: u64,
    /// The part of `delivery_count` that went to unary polls.
    pub poll_deliveries: u64,
    /// Number of leases that expired or were lost in this term.
    pub lost_lease_count: u64,
    pub held_back_slots: BTreeMap<TopicId, HeldBackSlots>,
}

/// Slots of a concurrency limit that stay unused, because jobs of an earlier leader may still run in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldBackSlots {
    pub count: u32,
    /// When they are free at the latest, assuming that replicated time advances normally.
    pub until: Timestamp,
}

/// Work in flight without a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionlessWork {
    pub count: usize,
    /// When the first of these leases expires, assuming that replicated time advances normally.
    pub first_lease_expiry: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionStatus {
    pub session: SessionId,
    pub executor: Arc<str>,
    pub namespace: Arc<str>,
    /// The subscribed topics that exist.
    pub existing_topics: Vec<Arc<str>>,
    /// All subscribed topics, including those that have had no trigger yet.
    pub subscribed_topics: Vec<Arc<str>>,
    pub in_flight: u32,
    pub in_flight_max: u32,
    /// The number of jobs that it can run at once, for each topic in `subscribed_topics`.
    pub handler_count_per_topic: Vec<u32>,
    /// Number of further deliveries that it allows.
    pub credit: u32,
    /// Whether it has asked for no more deliveries.
    pub draining: bool,
    /// Whether its shards were moved to other executors until it responds again.
    pub stalled: bool,
    /// Number of deliveries to this session.
    pub delivery_count: u64,
    /// Number of its leases that expired or were lost.
    pub lost_lease_count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneStatus {
    pub lane: LaneId,
    pub namespace: Arc<str>,
    pub topic: Arc<str>,
    /// Number of rows that were read but not dispatched.
    pub ready_rows_in_memory: usize,
    /// Whether there may be more waiting rows that were not read.
    pub may_have_unread_rows: bool,
    /// Number of rows that were dispatched and have not ended.
    pub unfinished_delivery_count: usize,
    /// The oldest row that is ready or dispatched. In a retry lane, its time is the retry time.
    pub oldest_ready_or_dispatched: Option<Position>,
    /// The oldest ready row.
    pub oldest_ready: Option<Position>,
    /// Why rows are waiting, if any are.
    pub wait_cause: Option<WaitCause>,
    /// The floor in the replicated state.
    pub floor: Position,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningAttempt {
    pub attempt: u32,
    pub executor: Arc<str>,
    /// After a failover, the time at which the executor reported it.
    pub since: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningTriggers {
    pub positions_and_ids: Vec<(Position, Arc<str>)>,
    /// As in [`Status`].
    pub in_failover_grace: bool,
}

impl LaneStatus {
    /// Returns how long the oldest row has been due.
    pub fn oldest_overdue_age(&self, now: Timestamp) -> Option<crate::time::Delay> {
        self.oldest_ready_or_dispatched.map(|oldest| now.saturating_since(oldest.due))
    }
}

impl Dispatcher {
    /// Returns whether the row at this position was dispatched and has not ended, whether or not its outcome was
    /// reported.
    pub fn has_lease(&self, lane: LaneId, position: Position) -> bool {
        self.leases.get_by_position(lane, position).is_some()
    }

    /// Returns whether this executor has an open stream.
    pub fn has_stream(&self, namespace: &Arc<str>, executor: &Arc<str>) -> bool {
        self.sessions.find_stream(namespace, executor).is_some()
    }

    /// Returns the row of this generation, if it [has a lease](Self::has_lease).
    pub fn leased_row(&self, generation: Generation) -> Option<(LaneId, Position)> {
        self.leases.get(generation).map(|lease| (lease.lane, lease.position))
    }

    /// Returns the progress that the handler last reported for the row at this position, if it [has a
    /// lease](Self::has_lease).
    pub fn progress(&self, lane: LaneId, position: Position) -> Option<&WorkProgress> {
        self.leases.get_by_position(lane, position)?.progress.as_deref()
    }

    /// Returns the attempt of the row at this position, if an executor holds it.
    pub fn running_attempt(&self, now: Now, lane: LaneId, position: Position) -> Option<RunningAttempt> {
        let lease = self.leases.get_by_position(lane, position).filter(|lease| lease.is_running())?;
        let held_ms = now.uptime.saturating_since(lease.started_at).as_millis();
        let since = Timestamp::from_millis(now.time.as_millis().saturating_sub(held_ms)).max(position.due);
        Some(RunningAttempt { attempt: lease.attempt, executor: lease.executor.clone(), since })
    }

    /// Returns the triggers that executors hold in a namespace, or in one of its topics.
    pub fn running_triggers(&self, now: Now, namespace: &str, topic_name: Option<&str>) -> RunningTriggers {
        let topics = self.topics.values().filter(|topic| {
            *topic.info.namespace == *namespace && topic_name.is_none_or(|name| *topic.info.name == *name)
        });
        let positions = topics.flat_map(|topic| &topic.lanes).flat_map(|lane| &lane.leased_positions);
        let leases =
            positions.filter_map(|position| self.leases.get(position.generation)).filter(|lease| lease.is_running());
        RunningTriggers {
            positions_and_ids: leases.map(|lease| (lease.position, lease.id.clone())).collect(),
            in_failover_grace: now.uptime < self.failover_grace_end,
        }
    }

    /// Returns the status for operators. It costs one pass over all topics and sessions.
    pub fn status(&self, now: Now) -> Status {
        let sessions = self.sessions.iter().map(|(&session, state)| SessionStatus {
            session,
            executor: state.executor.clone(),
            namespace: state.namespace.clone(),
            existing_topics: state
                .existing_topic_ids
                .iter()
                .filter_map(|id| Some(self.topics.get(id)?.info.name.clone()))
                .collect(),
            subscribed_topics: state.topic_names.clone(),
            in_flight: state.in_flight,
            in_flight_max: state.in_flight_max,
            handler_count_per_topic: vec![state.handler_count; state.topic_names.len()],
            credit: state.credit,
            draining: state.draining,
            stalled: state.stalled,
            delivery_count: state.delivery_count,
            lost_lease_count: state.lost_lease_count,
        });
        let lanes = self.topics.values().flat_map(|topic| (0..topic.lanes.len()).map(move |index| (topic, index)));
        Status {
            in_failover_grace: now.uptime < self.failover_grace_end,
            sessions: sessions.collect(),
            lanes: lanes.filter_map(|(topic, index)| topic.lane_status(index)).collect(),
            undecided_outcome_count: self.proposals.undecided_outcome_count(),
            unfinished_delivery_count: self.leases.len(),
            work_of_disconnected_executors: self.sessionless_work(now, false),
            polled_work: self.sessionless_work(now, true),
            ready_bytes: self.total_ready_bytes,
            delivery_count: self.leases.granted_count(),
            poll_deliveries: self.sessions.poll_deliveries(),
            lost_lease_count: self.leases.lost_lease_count(),
            held_back_slots: self.held_back_slots(now),
        }
    }

    fn held_back_slots(&self, now: Now) -> BTreeMap<TopicId, HeldBackSlots> {
        let mut by_topic = BTreeMap::new();
        for topic in self.topics.values() {
            if let Some(limit_share) = &topic.limit_share
                && let Some(expires_at) = limit_share.unknown_leases.expires_at()
            {
                let until = now.time.after(expires_at.saturating_since(now.uptime));
                by_topic.insert(topic.info.id, HeldBackSlots { count: topic.unknown_lease_count(), until });
            }
        }
        by_topic
    }

    /// Counts the work in flight whose session is closed: that of polls if `polled` is true, and otherwise that of
    /// streams.
    fn sessionless_work(&self, now: Now, polled: bool) -> SessionlessWork {
        let working: u32 = self.topics.values().map(|topic| topic.in_flight).sum();
        if working == self.sessions.iter().map(|(_, session)| session.in_flight).sum::<u32>() {
            return SessionlessWork::default();
        }
        let is_unattended = |lease: &Lease| {
            lease.is_awaiting_outcome() && lease.is_poll() == polled && self.sessions.get(lease.session).is_none()
        };
        let generations = self.leases.generations_where(is_unattended);
        let deadline = generations.iter().filter_map(|generation| Some(self.leases.get(*generation)?.deadline)).min();
        SessionlessWork {
            count: generations.len(),
            first_lease_expiry: deadline.map(|deadline| now.time.after(deadline.saturating_since(now.uptime))),
        }
    }
}

impl TopicState {
    fn lane_status(&self, index: usize) -> Option<LaneStatus> {
        let lane = &self.lanes[index];
        let has_unreleased = lane.marks.released.is_some() && lane.may_have_unreleased_due_rows;
        let firing_wait = match () {
            () if self.info.settings.paused => Some(WaitCause::Paused),
            // The topic has a rate limit.
            () if has_unreleased && even_rate_share_milli(&self.info.settings).is_some() => Some(WaitCause::RateLimit),
            () => None,
        };
        let has_waiting_rows = lane.has_backlog() || !lane.suspects.is_empty();
        // The members are the executors among which the topic's shards are divided.
        let delivery_wait = has_waiting_rows.then(|| match self.shards.members() {
            _ if self.info.settings.paused => WaitCause::Paused,
            [] => WaitCause::NoExecutor,
            _ if !lane.has_backlog() => WaitCause::NoCredit,
            _ => lane.delivery_wait_cause.unwrap_or(WaitCause::Queued),
        });
        if !has_waiting_rows && lane.leased_positions.is_empty() && firing_wait.is_none() {
            return None;
        }
        Some(LaneStatus {
            lane: lane.id,
            namespace: self.info.namespace.clone(),
            topic: self.info.name.clone(),
            ready_rows_in_memory: lane.ready_count + lane.suspects.len(),
            // A *hot* shard has so many waiting rows that only its first ones have been read.
            may_have_unread_rows: lane.may_have_unread_rows || !lane.hot_shards.is_empty(),
            unfinished_delivery_count: lane.leased_positions.len(),
            oldest_ready_or_dispatched: [lane.leased_positions.first().copied(), lane.first_ready_position()]
                .into_iter()
                .flatten()
                .min(),
            oldest_ready: lane.first_ready_position(),
            wait_cause: delivery_wait.or(firing_wait),
            floor: lane.marks.floor,
        })
    }
}
