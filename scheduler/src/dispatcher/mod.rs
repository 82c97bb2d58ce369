//! The dispatcher: assigns fired triggers to executors, and turns their outcomes into commands for the log.
//!
//! There is one dispatcher per partition and leader term. It does no I/O: the caller passes events to its methods,
//! [`Dispatcher::poll`] returns actions, and rows are read through a [`RowSource`].
//!
//! It reads no clock. `now` holds the leader's clock readings, and never goes back within a term. Lateness is measured
//! in replicated time, which may jump or stand still. Durations (leases, the grace period, rates, repeated proposals)
//! use the monotonic clock.
//!
//! # Invariants
//!
//! - The deliveries in flight never exceed an executor's credit.
//! - A row is dispatched again only if the log has counted a failed attempt (an expired lease is one), if it was
//!   snoozed or never started, or under a new leader.
//! - Within a lane, the rows of a shard are first dispatched in order of position.
//! - Every row that has fired and not ended is dispatched once its topic is not paused and an executor has credit for
//!   it. If necessary, this is not the executor that owns its shard.
//! - Memory is bounded by credit, the look-ahead and `undecided_max`.
//!
//! Only in-memory state is lost when a term ends. The next leader reads the rows that have not ended. During a grace
//! period, executors list their work in their hello messages, and the leader adopts those leases.

mod abort;
mod activity;
mod assign;
mod deliver;
mod floors;
mod hot;
mod inherited;
mod lanes;
mod late;
mod leases;
mod lending;
mod limits;
mod outcomes;
mod priority;
mod readiness;
mod rebalance;
mod sessions;
mod status;
mod take_back;
mod types;
mod withdraw;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub use activity::{ErrorCount, Minute};
pub use assign::{SHARDS, shard_of};
pub use late::{FirstDelivery, Late, LateCause, Noted, cause_of_late_completion, cause_of_late_delivery};
pub use readiness::Readiness;
pub use status::{LaneStatus, SessionStatus, Status, Unattended};
pub use types::{
    Action, Cause, Config, Decision, Delivery, Done, Extended, HeldLease, Hello, Hints, Located, Marks, Origin,
    Outcome, OutcomeResult, Row, RowSource, Scanned, SessionId, Term, Ticket, Topic, Verdict, Welcome, WorkProgress,
};
pub use withdraw::Withdrawal;

use crate::lane::{Class, Generation, LaneId, TopicId};
use crate::record::FormerLeases;
use crate::reply::Effect;
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};
use deliver::{Namespace, Turn, earlier};
use lanes::Lane;
use leases::{Held, Leases};
use outcomes::Proposal;
use sessions::Session;

/// The lease of a topic whose settings have none.
const LEASE_DEFAULT: Delay = Delay::from_secs(30);

type Sessions = BTreeMap<SessionId, Session>;

/// The dispatcher of one partition and term. See the [module documentation](self).
#[derive(Debug)]
pub struct Dispatcher {
    config: Config,
    term: Term,
    grace_end: Uptime,
    /// The end of [`Config::key_grace`], until it has passed.
    key_grace_end: Option<Uptime>,
    watermark: Timestamp,
    topics: BTreeMap<TopicId, TopicState>,
    /// Topic numbers by namespace and name.
    names: BTreeMap<(Arc<str>, Arc<str>), TopicId>,
    namespaces: Vec<Namespace>,
    turn: Turn,
    sessions: Sessions,
    last_session: u64,
    leases: Leases,
    /// The counter of the latest token.
    counter: u64,
    /// Number of deliveries made to unary polls.
    polls: u64,
    expired_count: u64,
    proposals: BTreeMap<Ticket, Proposal>,
    last_ticket: u64,
    /// Proposals and revocations for the next poll to return.
    proposed: Vec<Action>,
    /// Proposals that failed, each with the time to try again.
    repeats: VecDeque<(Uptime, Proposal)>,
    undecided: usize,
    results: BTreeMap<Origin, Vec<OutcomeResult>>,
    /// Topics whose executors must be notified of their number of shards.
    unannounced: BTreeSet<TopicId>,
    /// Sessions with deliveries in their outbox.
    touched: BTreeSet<SessionId>,
    /// Lanes with successes to be merged.
    run_lanes: BTreeSet<LaneId>,
    /// Lanes in which rows have ended.
    ended_lanes: BTreeSet<LaneId>,
    raise_all: bool,
    /// The feature level in force, which determines what may be proposed.
    level: u32,
    /// Topics with a rate limit.
    limited: BTreeSet<TopicId>,
    /// Topics that have, or once had, a limit for all partitions together.
    lent: BTreeSet<TopicId>,
    /// When a share or a report on it may change without an event.
    shares_at: Option<Uptime>,
    /// Number of reports on shares.
    share_reports: u64,
    /// Whether the last poll held rows back until the end of the grace period.
    graced: bool,
    /// When delivery must run again without an event, for example because an executor without credit will have blocked
    /// others for too long.
    stall_at: Option<Uptime>,
    ready_bytes: usize,
    lateness: late::Lateness,
    /// Triggers with an undecided outcome and no lease, each with its topic once its row has left its lane.
    unleased: BTreeMap<Generation, Option<TopicId>>,
    /// Incremented by every poll.
    round: u64,
}

#[derive(Debug)]
struct TopicState {
    info: Arc<Topic>,
    former_leases: FormerLeases,
    /// Index into `namespaces`.
    namespace: usize,
    shards: assign::Shards,
    /// In the order of [`Class::DELIVERED`].
    lanes: [Lane; 6],
    /// Number of deliveries in flight.
    working: u32,
    /// Number of first attempts in flight, by shard.
    in_flight: BTreeMap<u16, u32>,
    /// Paces firing under a rate limit.
    bucket: limits::Bucket,
    /// The retries that have taken from that bucket since they last yielded.
    bucket_debts: priority::Debts,
    /// Paces deliveries, which matters when work fired before the limit was set or while no executor took it.
    delivery_bucket: limits::Bucket,
    /// Its share of the limits for all partitions together, if it has had such a limit.
    lending: Option<Box<lending::Lending>>,
    /// For each priority, the last poll (`round`) in which it had nothing more to dispatch.
    drained: [u64; 3],
    /// When its last pause ended in this term.
    resumed: Timestamp,
    /// Its work since the last call of [`Dispatcher::take_activity`].
    minutes: Vec<Minute>,
    /// Whether rows may have become due since the last call of [`Dispatcher::take_due_topics`].
    became_due: bool,
}

impl TopicState {
    fn lease(&self) -> Delay {
        let lease = match self.info.settings.lease_ms {
            0 => LEASE_DEFAULT,
            ms => Delay::from_millis(ms),
        };
        self.max_run().map_or(lease, |max_run| lease.min(max_run))
    }

    fn max_run(&self) -> Option<Delay> {
        let ms = self.info.settings.max_run_ms;
        (ms > 0).then(|| Delay::from_millis(ms))
    }

    fn lane_mut(&mut self, id: LaneId) -> Option<&mut Lane> {
        self.lanes.get_mut(priority::place_of(id.class())?)
    }

    /// Counts a delivery as in flight.
    fn begins(&mut self, held: &Held) {
        self.working += 1;
        if !held.lane.class().is_retry() {
            *self.in_flight.entry(held.shard).or_default() += 1;
        }
    }

    /// Stops counting a delivery as in flight.
    fn ends(&mut self, held: &Held) {
        self.working -= 1;
        if !held.lane.class().is_retry()
            && let Entry::Occupied(mut count) = self.in_flight.entry(held.shard)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    /// Records why a lane still has waiting rows, or clears the cause if it has none.
    fn note(&mut self, place: usize, cause: Cause) {
        let paused = self.info.settings.paused;
        let lane = &mut self.lanes[place];
        // A backlog that the executors have caused is still theirs while it waits for its next turn.
        lane.cause = lane.backlog().then_some(match (lane.cause, cause) {
            (Some(Cause::NoCredit | Cause::NoExecutor), Cause::Queued) => Cause::NoCredit,
            _ => cause,
        });
        lane.is_saturated = cause == Cause::NoCredit && lane.ready > 0;
        let waits_to_fire = paused || lane.marks.released.is_some() && lane.unreleased;
        if lane.cause.is_none() && !waits_to_fire {
            lane.behind = None;
        }
    }
}

impl Dispatcher {
    /// Creates the dispatcher for a term that begins `now`. It delivers nothing until it has topics, lanes and
    /// sessions.
    pub fn new(config: Config, term: Term, now: Now) -> Self {
        Dispatcher {
            grace_end: now.up.after(config.grace),
            key_grace_end: Some(now.up.after(config.key_grace)),
            lateness: late::Lateness::new(&config, term, now.time),
            config,
            watermark: term.watermark,
            term,
            topics: BTreeMap::new(),
            names: BTreeMap::new(),
            namespaces: Vec::new(),
            turn: Turn::default(),
            sessions: Sessions::new(),
            last_session: 0,
            leases: Leases::default(),
            counter: 0,
            polls: 0,
            expired_count: 0,
            proposals: BTreeMap::new(),
            last_ticket: 0,
            proposed: Vec::new(),
            repeats: VecDeque::new(),
            undecided: 0,
            results: BTreeMap::new(),
            unannounced: BTreeSet::new(),
            touched: BTreeSet::new(),
            run_lanes: BTreeSet::new(),
            ended_lanes: BTreeSet::new(),
            raise_all: false,
            level: 0,
            limited: BTreeSet::new(),
            lent: BTreeSet::new(),
            shares_at: None,
            share_reports: 0,
            graced: false,
            stall_at: None,
            ready_bytes: 0,
            unleased: BTreeMap::new(),
            round: 0,
        }
    }

    /// Adds a topic or updates its settings. If the name or namespace differs from the known one, the number was
    /// reused, and the old topic is forgotten.
    pub fn set_topic(&mut self, now: Now, topic: Topic) {
        let id = topic.id;
        if limits::rate(&topic.settings).is_some() {
            self.limited.insert(id);
        } else {
            self.limited.remove(&id);
        }
        if self
            .topics
            .get(&id)
            .is_some_and(|known| (&known.info.namespace, &known.info.name) != (&topic.namespace, &topic.name))
        {
            self.forget_topic(id);
        }
        if let Some(known) = self.topics.get_mut(&id) {
            let (namespace, name) = (known.info.namespace.clone(), known.info.name.clone());
            let settings = topic.settings;
            if known.info.settings.paused && !settings.paused {
                known.resumed = now.time;
                if let Some(rate) = limits::rate(&settings).filter(|_| known.rate_part().is_none()) {
                    known.delivery_bucket.stagger(now.up, rate, self.config.partition);
                }
            }
            for lane in &mut known.lanes {
                // The first deliveries after a pause were delayed by it, however long ago it ended.
                if settings.paused {
                    lane.behind = Some(Cause::Paused);
                }
                lane.unreleased = true;
            }
            known.info = Arc::new(Topic { id, namespace, name, settings });
            return;
        }
        let first = (topic.namespace.clone(), Arc::from(""));
        let neighbour = self.names.range(first..).next().filter(|((namespace, _), _)| *namespace == topic.namespace);
        let namespace = match neighbour.and_then(|(_, id)| self.topics.get(id)) {
            Some(known) => known.namespace,
            None => {
                self.namespaces.push(Namespace::default());
                self.namespaces.len() - 1
            }
        };
        self.names.insert((topic.namespace.clone(), topic.name.clone()), id);
        for session in self.sessions.values_mut() {
            if session.namespace == topic.namespace && session.names.contains(&topic.name) {
                session.topics.push(id);
            }
        }
        let behind = topic.settings.paused.then_some(Cause::Paused);
        let lane = |class| {
            let mut lane = Lane::new(LaneId::new(id, class));
            lane.behind = behind;
            lane
        };
        let state = TopicState {
            info: Arc::new(topic),
            former_leases: FormerLeases::default(),
            namespace,
            shards: assign::Shards::default(),
            lanes: Class::DELIVERED.map(lane),
            working: 0,
            in_flight: BTreeMap::new(),
            bucket: limits::Bucket::new(now.up),
            bucket_debts: priority::Debts::default(),
            delivery_bucket: limits::Bucket::new(now.up),
            lending: None,
            drained: [0; 3],
            resumed: Timestamp::MIN,
            minutes: Vec::new(),
            became_due: true,
        };
        self.topics.insert(id, state);
        self.regroup(id);
    }

    /// Sets the leases that a topic had before they were lowered. Call it after each [`Self::set_topic`].
    pub fn set_former_leases(&mut self, id: TopicId, leases: FormerLeases) {
        if let Some(topic) = self.topics.get_mut(&id) {
            topic.former_leases = leases;
        }
    }

    /// Forgets an empty topic whose number was reused.
    fn forget_topic(&mut self, id: TopicId) {
        let Some(topic) = self.topics.remove(&id) else {
            return;
        };
        let name = (topic.info.namespace.clone(), topic.info.name.clone());
        if self.names.get(&name) == Some(&id) {
            self.names.remove(&name);
        }
        self.namespaces[topic.namespace].topics.retain(|other| *other != id);
        for session in self.sessions.values_mut() {
            session.topics.retain(|other| *other != id);
        }
        self.ready_bytes -= topic.lanes.iter().map(|lane| lane.ready_bytes).sum::<usize>();
        self.run_lanes.retain(|lane| lane.topic() != id);
        self.ended_lanes.retain(|lane| lane.topic() != id);
        self.unannounced.remove(&id);
        self.lent.remove(&id);
    }

    /// Sets the stored marks of a lane. Call it at the start and whenever they change. Lanes of unknown topics are
    /// ignored.
    pub fn set_lane(&mut self, lane: LaneId, marks: Marks) {
        if let Some(lane) = self.lane_mut(lane) {
            lane.set_marks(marks);
        }
    }

    /// Advances the watermark. `lanes` must include every lane in which triggers became due, and may include others.
    ///
    /// Panics if the watermark goes back.
    pub fn advance(&mut self, watermark: Timestamp, lanes: impl IntoIterator<Item = LaneId>) {
        assert!(watermark >= self.watermark, "watermark {watermark} after {}", self.watermark);
        self.watermark = watermark;
        for lane in lanes {
            self.newly_due(lane);
        }
    }

    /// Processes the effects of an entry. Call it after [`Self::advance`] to the entry's time, and before
    /// [`Self::decided`] for its commands.
    ///
    /// The caller must translate [`Effect::LaneChanged`] into [`Self::set_topic`] and [`Self::set_lane`]. The positions
    /// of a run need not be listed as ended.
    pub fn effects(&mut self, now: Now, effects: &[Effect]) {
        for effect in effects {
            match *effect {
                Effect::Inserted { lane, position } if position.due <= self.watermark => {
                    self.newly_due(lane);
                    if let Some(lane) = self.lane_mut(lane) {
                        lane.set_back(position);
                    }
                }
                Effect::Ended { lane: id, position } => {
                    self.row_left(id, position.generation);
                    if self.leases.at(id, position).is_some() {
                        self.forget(now, position.generation);
                    }
                    let mut freed = 0;
                    if let Some(lane) = self.lane_mut(id) {
                        let before = lane.ready_bytes;
                        lane.remove_ready(position);
                        freed = before - lane.ready_bytes;
                        lane.note_end(position);
                        lane.counted = None;
                    }
                    self.ready_bytes -= freed;
                    self.ended_lanes.insert(id);
                }
                Effect::Aborted { lane, position } => self.revoke(lane, position),
                Effect::Removed { lane, position } => self.row_left(lane, position.generation),
                Effect::Inserted { .. }
                | Effect::LaneChanged { .. }
                | Effect::NamespaceChanged(_)
                | Effect::Changed { .. } => {}
            }
        }
    }

    fn newly_due(&mut self, id: LaneId) {
        let Some(topic) = self.topics.get_mut(&id.topic()) else {
            return;
        };
        topic.became_due = true;
        let nobody = topic.shards.members().is_empty();
        if let Some(lane) = topic.lane_mut(id) {
            lane.unread = true;
            lane.unreleased = true;
            lane.counted = None;
            if nobody {
                lane.cause = Some(Cause::NoExecutor);
            }
        }
    }

    /// Does all work that is possible now, and appends the actions that the caller must perform. Call it after events,
    /// and at [`Self::next_wake`].
    ///
    /// Returns true if it stopped at the row limit of one poll: start the actions, then call it again. If the source
    /// cannot be read, the actions appended so far are still valid, and no row is lost.
    pub fn poll(&mut self, now: Now, source: &dyn RowSource, actions: &mut Vec<Action>) -> Result<bool, StoreError> {
        self.expire(now);
        self.announce_assignments(actions);
        let limited = self.update_inherited(now.up, source).and_then(|()| self.release(now.up, source));
        let delivered = limited.and_then(|()| self.deliver(now, source, actions));
        self.send(actions);
        self.merge(now.up);
        let lent = self.lend(now.up, source);
        let raised = self.raise(source);
        actions.append(&mut self.proposed);
        for (to, results) in std::mem::take(&mut self.results) {
            actions.push(Action::Results { to, results });
        }
        raised.and(lent).and(delivered)
    }

    /// Returns when to poll even without an event, on the monotonic clock. `None` means that only an event can create
    /// work.
    pub fn next_wake(&mut self) -> Option<Uptime> {
        let mut lanes = self.topics.values().flat_map(|topic| &topic.lanes);
        let key_grace = self.key_grace_end.filter(|_| lanes.any(|lane| !lane.deferred.is_empty()));
        let grace = earlier(self.graced.then_some(self.grace_end), key_grace);
        let moments = [self.leases.next_deadline(), grace, self.stall_at, self.next_repeat(), self.next_release()];
        moments.into_iter().fold(self.shares_at, earlier)
    }

    /// Notifies executors whose number of shards has changed.
    fn announce_assignments(&mut self, actions: &mut Vec<Action>) {
        for id in std::mem::take(&mut self.unannounced) {
            let Some(topic) = self.topics.get_mut(&id) else {
                continue;
            };
            let version = topic.shards.version;
            for member in topic.shards.members_mut() {
                if member.announced != Some(member.owned) {
                    member.announced = Some(member.owned);
                    let (session, owned, topic) = (member.session, member.owned, topic.info.name.clone());
                    actions.push(Action::Assigned { session, topic, owned, version });
                }
            }
        }
    }

    fn lane(&self, id: LaneId) -> Option<&Lane> {
        self.topics.get(&id.topic())?.lanes.get(priority::place_of(id.class())?)
    }

    fn lane_mut(&mut self, id: LaneId) -> Option<&mut Lane> {
        self.topics.get_mut(&id.topic())?.lane_mut(id)
    }

    fn namespace_of(&self, lane: LaneId) -> Option<&Arc<str>> {
        self.topics.get(&lane.topic()).map(|topic| &topic.info.namespace)
    }
}
