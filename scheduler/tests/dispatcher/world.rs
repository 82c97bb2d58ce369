//! The dispatcher's test harness: a leader with a fake store, which tests drive step by step.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use scheduler::command::{CommandKind, TopicSettings};
use scheduler::dispatcher::{
    Action, Config, Delivery, Dispatcher, ExecutorLeaseRef, Hello, IdleDemand, Marks, OutcomeReporterId, OutcomeResult,
    ProposalResult, ProposalTicket, ReportedOutcome, SessionId, Status, TermStart, Topic, Welcome, WorkResult,
    shard_of,
};
use scheduler::lane::{Class, Generation, LaneId, Position, TopicId};
use scheduler::reply::Effect;
use scheduler::time::{Delay, Now, Timestamp, Uptime};

use super::store::{Live, Store};

pub const EPOCH: u64 = 1;

/// A leader with its store.
pub struct World {
    pub store: Store,
    pub d: Dispatcher,
    pub config: Config,
    pub term: u64,
    pub now: Timestamp,
    /// The monotonic clock. It equals `now` unless a test changes one of them.
    pub up: Uptime,
    /// Proposals that the log has not decided.
    pub proposals: Vec<(ProposalTicket, CommandKind)>,
    /// Decisions that the dispatcher has not received.
    pub decisions: Vec<(ProposalTicket, ProposalResult)>,
    /// The verdicts sent, in order.
    pub results: Vec<(OutcomeReporterId, OutcomeResult)>,
    /// The shard assignments sent, in order.
    pub assigned: Vec<(SessionId, Arc<str>, u32)>,
    /// The revocations sent, in order.
    pub revoked: Vec<(SessionId, ExecutorLeaseRef)>,
    pub asked_for_occupancy: Vec<(SessionId, bool)>,
    pub idle_demands: Vec<IdleDemand>,
}

impl World {
    pub fn new(config: Config) -> Self {
        let store = Store { index: 1, watermark: Timestamp::from_millis(1_000), ..Store::default() };
        let now = store.watermark;
        let up = Uptime::from_millis(now.as_millis());
        let term = TermStart { epoch: EPOCH, term: 1, first_index: 2, watermark_at_start: now };
        let mut world = World {
            d: Dispatcher::new(config.clone(), term, Now { time: now, uptime: up }),
            store,
            config,
            term: 1,
            now,
            up,
            proposals: Vec::new(),
            decisions: Vec::new(),
            results: Vec::new(),
            assigned: Vec::new(),
            revoked: Vec::new(),
            asked_for_occupancy: Vec::new(),
            idle_demands: Vec::new(),
        };
        world.store.fired.insert(now, 1);
        world
    }

    /// Starts a new leader, which knows only the replicated state.
    pub fn new_term(&mut self) {
        self.new_term_in_epoch(EPOCH);
    }

    pub fn new_term_in_epoch(&mut self, epoch: u64) {
        self.term += 1;
        self.store.index += 1;
        self.proposals.clear();
        self.decisions.clear();
        let first_index = self.store.index + 1;
        let term = TermStart { epoch, term: self.term, first_index, watermark_at_start: self.store.watermark };
        self.d = Dispatcher::new(self.config.clone(), term, self.now());
        for topic in &self.store.topics {
            self.d.set_topic(self.now(), topic.clone());
        }
        for (&lane, &marks) in &self.store.marks {
            self.d.set_lane_marks(lane, marks);
        }
    }

    pub fn topic(&mut self, namespace: &str, name: &str) -> TopicId {
        self.topic_with(namespace, name, TopicSettings { lease_ms: 30_000, ..TopicSettings::default() })
    }

    pub fn topic_with(&mut self, namespace: &str, name: &str, settings: TopicSettings) -> TopicId {
        let id = TopicId(self.store.topics.len() as u32);
        let limited = settings.paused || settings.rate_milli_per_second > 0;
        let topic = Topic { id, namespace: namespace.into(), name: name.into(), settings };
        self.store.topics.push(topic.clone());
        self.d.set_topic(self.now(), topic);
        for class in Class::DELIVERABLE {
            let released = limited.then(|| self.store.here());
            let marks = Marks { floor: Position::MIN, released };
            self.store.marks.insert(LaneId::new(id, class), marks);
            self.d.set_lane_marks(LaneId::new(id, class), marks);
        }
        id
    }

    pub fn pause(&mut self, id: TopicId, paused: bool) {
        let settings = TopicSettings { paused, ..self.store.topics[id.0 as usize].settings.clone() };
        self.set(id, settings);
    }

    /// Changes a topic's settings.
    pub fn set(&mut self, id: TopicId, settings: TopicSettings) {
        self.store.index += 1;
        let held = settings.paused || settings.rate_milli_per_second > 0;
        let here = self.store.here();
        self.store.topics[id.0 as usize].settings = settings;
        self.d.set_topic(self.now(), self.store.topics[id.0 as usize].clone());
        for class in Class::DELIVERABLE {
            let lane = LaneId::new(id, class);
            let marks = self.store.marks.get_mut(&lane).unwrap();
            if !held && marks.released.is_some() {
                self.store.released.insert((lane, here), self.store.index);
            }
            marks.released = held.then(|| marks.released.unwrap_or(here));
            self.d.set_lane_marks(lane, *marks);
        }
    }

    /// Schedules a trigger. It is due at once if `due` is not after the watermark.
    pub fn schedule(&mut self, topic: TopicId, class: Class, due: u64, id: &str, shard_key: &str) -> Generation {
        self.schedule_with(topic, class, due, id, shard_key, Delay::ZERO, 100)
    }

    #[expect(clippy::too_many_arguments, reason = "one per field of a trigger")]
    pub fn schedule_with(
        &mut self,
        topic: TopicId,
        class: Class,
        due: u64,
        id: &str,
        shard_key: &str,
        skip_when_later: Delay,
        bytes: usize,
    ) -> Generation {
        self.store.index += 1;
        let generation = Generation::new(self.store.index, 0);
        let due = Timestamp::from_millis(due).max(self.store.watermark);
        let lane = LaneId::new(topic, class);
        let position = Position { due, generation };
        let namespace = self.store.topics[topic.0 as usize].namespace.clone();
        let key = if shard_key.is_empty() { id } else { shard_key };
        let shard = shard_of(key.as_bytes());
        let live =
            Live { namespace, id: id.into(), shard, due, attempt: 0, skip_when_later, blocked: Delay::ZERO, bytes };
        self.store.rows.insert((lane, position), live);
        self.d.handle_effects(self.now(), &[Effect::RowInserted { lane, position }]);
        generation
    }

    /// Advances the clocks and the watermark.
    pub fn advance(&mut self, to: u64) {
        let to = Timestamp::from_millis(to);
        let before = Position::last_possible_at(self.store.watermark);
        let due = |lane: &&LaneId| {
            self.store.rows.range((**lane, before)..=(**lane, Position::last_possible_at(to))).next().is_some()
        };
        let lanes: Vec<_> = self.store.marks.keys().filter(due).copied().collect();
        self.store.index += 1;
        self.store.watermark = to;
        self.store.fired.insert(to, self.store.index);
        self.wait(to.saturating_since(self.now).as_millis());
        self.d.advance_watermark(to, lanes);
    }

    /// Advances the leader's clocks, but not the watermark.
    pub fn wait(&mut self, ms: u64) {
        self.now = self.now.after(Delay::from_millis(ms));
        self.up = self.up.after(Delay::from_millis(ms));
    }

    pub fn now(&self) -> Now {
        Now { time: self.now, uptime: self.up }
    }

    pub fn status(&self) -> Status {
        self.d.status(self.now())
    }

    pub fn hello(&self, executor: &str, namespace: &str, topics: &[&str], in_flight_max: u32) -> Hello {
        Hello {
            executor: executor.into(),
            namespace: namespace.into(),
            topics: topics.iter().map(|&topic| topic.into()).collect(),
            in_flight_max,
            bytes_max: usize::MAX,
            ..Hello::default()
        }
    }

    pub fn open(&mut self, executor: &str, namespace: &str, topics: &[&str], in_flight_max: u32) -> SessionId {
        let hello = self.hello(executor, namespace, topics, in_flight_max);
        self.open_with(hello).session
    }

    pub fn open_with(&mut self, hello: Hello) -> Welcome {
        self.d.open_session(self.now(), hello, &self.store).unwrap()
    }

    /// Polls once, and returns the deliveries and whether there are more. Proposals wait for [`Self::apply`].
    pub fn poll_once(&mut self) -> (Vec<(SessionId, Delivery)>, bool) {
        let mut actions = Vec::new();
        let more = self.d.poll(self.now(), &self.store, &mut actions).unwrap();
        #[cfg(feature = "invariant-checks")]
        self.d.check_invariants(self.up, &actions, more);
        let mut delivered = Vec::new();
        for action in actions {
            match action {
                Action::Deliver { session, deliveries } => {
                    delivered.extend(deliveries.into_iter().map(|delivery| (session, delivery)));
                }
                Action::Propose { ticket, command } => self.proposals.push((ticket, command)),
                Action::SendVerdicts { to, results } => {
                    self.results.extend(results.into_iter().map(|result| (to, result)))
                }
                Action::SendIdleWanted { session, is_overdue } => self.asked_for_occupancy.push((session, is_overdue)),
                Action::SendIdleDemand { demand, .. } => self.idle_demands.push(demand),
                Action::Revoke { session, lease } => self.revoked.push((session, lease)),
                Action::SendShardAssignment { session, topic, owned_shards: owned, .. } => {
                    self.assigned.push((session, topic, owned))
                }
            }
        }
        (delivered, more)
    }

    /// Polls until there are no more deliveries.
    pub fn poll(&mut self) -> Vec<(SessionId, Delivery)> {
        let mut all = Vec::new();
        loop {
            let (delivered, more) = self.poll_once();
            all.extend(delivered);
            if !more {
                return all;
            }
        }
    }

    /// Applies all proposals in one entry, without advancing the watermark.
    pub fn apply(&mut self) {
        self.apply_without_replies();
        self.send_replies();
    }

    /// Like [`Self::apply`], but passes only the effects to the dispatcher, and holds back the replies.
    pub fn apply_without_replies(&mut self) {
        self.store.index += 1;
        for (ticket, kind) in std::mem::take(&mut self.proposals) {
            let mut effects = Vec::new();
            let reply = self.store.apply(&kind, &mut effects);
            self.d.handle_effects(self.now(), &effects);
            for effect in &effects {
                if let Effect::LaneOrTopicChanged { lane } = *effect {
                    self.d.set_lane_marks(lane, self.store.marks[&lane]);
                }
            }
            let (index, time) = (self.store.index, self.store.watermark);
            self.decisions.push((ticket, ProposalResult::Applied { index, time, reply }));
        }
    }

    /// Passes the held-back replies to the dispatcher.
    pub fn send_replies(&mut self) {
        for (ticket, decision) in std::mem::take(&mut self.decisions) {
            self.d.handle_proposal_result(self.now(), ticket, decision);
        }
    }

    /// Fails all proposals.
    pub fn refuse(&mut self) {
        for (ticket, _) in std::mem::take(&mut self.proposals) {
            self.d.handle_proposal_result(self.now(), ticket, ProposalResult::ProposeAgain);
        }
    }

    /// Applies all proposals, but loses their replies.
    pub fn apply_unknown(&mut self) {
        self.apply_without_replies();
        for (_, decision) in &mut self.decisions {
            *decision = ProposalResult::ProposeAgain;
        }
        self.send_replies();
    }

    /// Polls and applies until nothing more happens at this time. Returns the deliveries.
    pub fn settle(&mut self) -> Vec<(SessionId, Delivery)> {
        let mut all = self.poll();
        while !self.proposals.is_empty() {
            self.apply();
            all.extend(self.poll());
        }
        all
    }

    /// Reports on deliveries of a session.
    pub fn report(&mut self, session: SessionId, deliveries: &[Delivery], result: WorkResult) {
        let executor: Arc<str> = format!("by-{}", session.0).into();
        let outcomes = deliveries.iter().map(|delivery| outcome(delivery, result.clone())).collect();
        self.d.report_outcomes(self.now(), OutcomeReporterId::Session(session), &executor, outcomes);
    }

    /// Reports success, and grants the credit again.
    pub fn complete(&mut self, session: SessionId, deliveries: &[Delivery]) {
        self.report(session, deliveries, success());
        self.d.grant_credit(self.now(), session, deliveries.len() as u32);
    }
}

/// Returns a leader with a grace period of 500 ms, and no slack in its leases.
pub fn world() -> World {
    World::new(Config { failover_grace: Delay::from_millis(500), lease_slack: Delay::ZERO, ..Config::default() })
}

/// Returns a [`world`] with the topic `send` of the namespace `shop`.
pub fn with_topic() -> (World, TopicId) {
    let mut world = world();
    let topic = world.topic("shop", "send");
    (world, topic)
}

pub fn success() -> WorkResult {
    WorkResult::success(Bytes::new())
}

pub fn nothing() -> WorkResult {
    WorkResult::EndedWithoutEffect { business_command: Bytes::from_static(b"not reached") }
}

/// Returns the release of an executor that guarantees that the work has not started.
pub fn release() -> WorkResult {
    WorkResult::Release { no_effect: true }
}

pub fn retry() -> WorkResult {
    WorkResult::retry("no".into())
}

pub fn held(delivery: &Delivery) -> ExecutorLeaseRef {
    ExecutorLeaseRef {
        namespace: delivery.topic.namespace.clone(),
        id: delivery.row.id.clone(),
        generation: delivery.row.position.generation,
        token: delivery.token,
        attempt: delivery.row.attempt,
        progress: None,
    }
}

pub fn outcome(delivery: &Delivery, result: WorkResult) -> ReportedOutcome {
    ReportedOutcome { sequence: delivery.token.counter, lease: held(delivery), result }
}

/// Returns the ids of deliveries, in order.
pub fn ids(deliveries: &[(SessionId, Delivery)]) -> Vec<&str> {
    deliveries.iter().map(|(_, delivery)| &*delivery.row.id).collect()
}

/// Returns the deliveries to one session.
pub fn of(deliveries: &[(SessionId, Delivery)], session: SessionId) -> Vec<Delivery> {
    deliveries.iter().filter(|(to, _)| *to == session).map(|(_, delivery)| delivery.clone()).collect()
}

pub fn distinct(deliveries: &[(SessionId, Delivery)]) -> BTreeSet<String> {
    deliveries.iter().map(|(_, delivery)| delivery.row.id.to_string()).collect()
}
