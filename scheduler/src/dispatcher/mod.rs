//! The dispatcher: decides who gets which fired trigger, and what the log is asked to decide about outcomes.
//!
//! One per partition and term of leadership; dropped with the term. It is a calculation: events go in by methods,
//! [`Dispatcher::poll`] gives actions out, rows are read through a [`RowSource`]. It has no clock: `now` is what the
//! leader's clocks say, and never steps back within the term. How late a trigger is follows from replicated time, which may
//! jump or stand still; whatever lasts (leases, grace, rates, repeats) follows from the monotonic clock.
//!
//! What it promises, whatever happens: in flight never exceeds an executor's credit · a row is handed out again only
//! when its lease has run out and the log has counted that as an attempt, when it was snoozed or never started, or
//! under a new leader · in one lane the rows
//! of a shard are first handed out in order of position · every row that has fired and not ended is handed out once
//! its topic is not paused and
//! there is an executor with credit for it, if need be another one than its shard's · memory is bounded by credit,
//! look-ahead and `undecided_max`.
//!
//! What is lost with a term is memory alone. The next leader reads what has not ended; executors' hellos say what they
//! work on, and that is adopted.

mod abort;
mod assign;
mod deliver;
mod floors;
mod hot;
mod lanes;
mod late;
mod leases;
mod limits;
mod outcomes;
mod relieve;
mod sessions;
mod status;
mod take_back;
mod types;
mod withdraw;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub use assign::{SHARDS, shard_of};
pub use late::{FirstDelivery, Late, LateCause, Noted, cause_of_late_completion, cause_of_late_delivery};
pub use status::{LaneStatus, SessionStatus, Status, Unattended};
pub use types::{
    Action, Cause, Config, Decision, Delivery, Done, Extended, HeldLease, Hello, Located, Marks, Origin, Outcome,
    OutcomeResult, Row, RowSource, Scanned, SessionId, Term, Ticket, Topic, Verdict, Welcome,
};
pub use withdraw::Withdrawal;

use crate::lane::{Class, LaneId, TopicId};
use crate::reply::Effect;
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};
use deliver::{Namespace, Turn, earlier};
use lanes::Lane;
use leases::{Held, Leases};
use outcomes::Proposal;
use sessions::Session;

/// Of a topic whose settings say none.
const LEASE_DEFAULT: Delay = Delay::from_secs(30);

type Sessions = BTreeMap<SessionId, Session>;

/// See the [module](self).
#[derive(Debug)]
pub struct Dispatcher {
    config: Config,
    term: Term,
    grace_end: Uptime,
    watermark: Timestamp,
    topics: BTreeMap<TopicId, TopicState>,
    /// By namespace and name.
    names: BTreeMap<(Arc<str>, Arc<str>), TopicId>,
    namespaces: Vec<Namespace>,
    turn: Turn,
    sessions: Sessions,
    last_session: u64,
    leases: Leases,
    /// Of the last token.
    counter: u64,
    /// Deliveries that answered polls.
    polls: u64,
    expired_count: u64,
    proposals: BTreeMap<Ticket, Proposal>,
    last_ticket: u64,
    /// Proposals and revocations for the next poll to return.
    proposed: Vec<Action>,
    /// What could not be proposed, by the moment to try again.
    repeats: VecDeque<(Uptime, Proposal)>,
    undecided: usize,
    results: BTreeMap<Origin, Vec<OutcomeResult>>,
    /// Topics whose executors are to be told their share.
    untold: BTreeSet<TopicId>,
    /// Sessions with deliveries in their outbox.
    touched: BTreeSet<SessionId>,
    /// Lanes with successes to be merged.
    run_lanes: BTreeSet<LaneId>,
    /// Lanes in which rows ended.
    ended_lanes: BTreeSet<LaneId>,
    raise_all: bool,
    /// The log can remove rows above a floor.
    clears: bool,
    /// Topics with a rate.
    limited: BTreeSet<TopicId>,
    /// The last poll left rows for the end of the grace.
    graced: bool,
    /// When an executor without credit will have blocked others for too long.
    stall_at: Option<Uptime>,
    ready_bytes: usize,
    lateness: late::Lateness,
    /// Grows with every poll.
    round: u64,
}

#[derive(Debug)]
struct TopicState {
    info: Arc<Topic>,
    /// Place in `namespaces`.
    namespace: usize,
    shards: assign::Shards,
    /// By class: high, normal, low, retry.
    lanes: [Lane; 4],
    /// Deliveries under way,
    working: u32,
    /// and how many of them are first attempts, by shard.
    in_flight: BTreeMap<u16, u32>,
    /// Paces firing under a rate limit.
    bucket: limits::Bucket,
    /// Paces deliveries, which matters when work fired before the limit was set or while no executor took it.
    delivery_bucket: limits::Bucket,
    /// The poll in which each priority was found to have no more to hand out.
    drained: [u64; 3],
    /// When its last pause ended in this term.
    resumed: Timestamp,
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
        self.lanes.get_mut(id.class() as usize)
    }

    /// An executor works on it from now on.
    fn begins(&mut self, held: &Held) {
        self.working += 1;
        if held.lane.class() != Class::Retry {
            *self.in_flight.entry(held.shard).or_default() += 1;
        }
    }

    /// And no more.
    fn ends(&mut self, held: &Held) {
        self.working -= 1;
        if held.lane.class() != Class::Retry
            && let Entry::Occupied(mut count) = self.in_flight.entry(held.shard)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    /// Notes why a lane was left with rows that wait, or that it was not.
    fn note(&mut self, place: usize, cause: Cause) {
        let paused = self.info.settings.paused;
        let lane = &mut self.lanes[place];
        lane.cause = lane.backlog().then_some(cause);
        let waits_to_fire = paused || lane.marks.released.is_some() && lane.unreleased;
        if lane.cause.is_none() && !waits_to_fire {
            lane.behind = None;
        }
    }
}

impl Dispatcher {
    /// A dispatcher for the term that begins `now`. It delivers nothing before it was told topics, lanes and sessions.
    pub fn new(config: Config, term: Term, now: Now) -> Self {
        Dispatcher {
            grace_end: now.up.after(config.grace),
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
            untold: BTreeSet::new(),
            touched: BTreeSet::new(),
            run_lanes: BTreeSet::new(),
            ended_lanes: BTreeSet::new(),
            raise_all: false,
            clears: false,
            limited: BTreeSet::new(),
            graced: false,
            stall_at: None,
            ready_bytes: 0,
            round: 0,
        }
    }

    /// A topic exists, or has other settings now. With another name or namespace it has the number of one that is gone.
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
                if let Some(rate) = limits::rate(&settings) {
                    known.delivery_bucket.stagger(now.up, rate, self.config.partition);
                }
            }
            for lane in &mut known.lanes {
                // What is delivered first after a pause has waited for it, however long ago it ended.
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
            namespace,
            shards: assign::Shards::default(),
            lanes: [lane(Class::High), lane(Class::Normal), lane(Class::Low), lane(Class::Retry)],
            working: 0,
            in_flight: BTreeMap::new(),
            bucket: limits::Bucket::new(now.up),
            delivery_bucket: limits::Bucket::new(now.up),
            drained: [0; 3],
            resumed: Timestamp::MIN,
        };
        self.topics.insert(id, state);
        self.regroup(id);
    }

    /// Nothing is left of a topic, and its number is another's.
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
        self.untold.remove(&id);
    }

    /// The marks of a lane, as stored: at the start, and whenever they changed. Lanes of unknown topics are ignored.
    pub fn set_lane(&mut self, lane: LaneId, marks: Marks) {
        if let Some(lane) = self.lane_mut(lane) {
            lane.set_marks(marks);
        }
    }

    /// Time has come to `watermark`, and something became due in these lanes; more lanes than that do no harm.
    ///
    /// # Panics
    ///
    /// If the watermark steps back.
    pub fn advance(&mut self, watermark: Timestamp, lanes: impl IntoIterator<Item = LaneId>) {
        assert!(watermark >= self.watermark, "watermark {watermark} after {}", self.watermark);
        self.watermark = watermark;
        for lane in lanes {
            self.newly_due(lane);
        }
    }

    /// What an entry changed. After [`Self::advance`] to its time, before [`Self::decided`] for its commands.
    ///
    /// [`Effect::LaneChanged`] is the caller's to turn into [`Self::set_topic`] and [`Self::set_lane`]. Positions of a
    /// run need not be listed as ended.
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
                    if self.leases.at(id, position).is_some() {
                        self.forget(now, position.generation);
                    }
                    let mut freed = 0;
                    if let Some(lane) = self.lane_mut(id) {
                        let before = lane.ready_bytes;
                        lane.remove_ready(position);
                        freed = before - lane.ready_bytes;
                        lane.ended += 1;
                    }
                    self.ready_bytes -= freed;
                    self.ended_lanes.insert(id);
                }
                Effect::Aborted { lane, position } => self.revoke(lane, position),
                Effect::Inserted { .. }
                | Effect::Removed { .. }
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
        let nobody = topic.shards.members().is_empty();
        if let Some(lane) = topic.lane_mut(id) {
            lane.unread = true;
            lane.unreleased = true;
            if nobody {
                lane.cause = Some(Cause::NoExecutor);
            }
        }
    }

    /// Does what can be done now and says what is to be done outside. Call it after events, and at [`Self::next_wake`].
    ///
    /// Returns true when it stopped for the bound of one poll: call it again when what it gave is under way.
    ///
    /// # Errors
    ///
    /// When the source could not be read. The actions given so far are valid; no row was lost.
    pub fn poll(&mut self, now: Now, source: &dyn RowSource, actions: &mut Vec<Action>) -> Result<bool, StoreError> {
        self.expire(now);
        self.tell(actions);
        let limited = self.release(now.up, source);
        let delivered = limited.and_then(|()| self.deliver(now, source, actions));
        self.send(actions);
        self.merge(now.up);
        let raised = self.raise(source);
        actions.append(&mut self.proposed);
        for (to, results) in std::mem::take(&mut self.results) {
            actions.push(Action::Results { to, results });
        }
        raised.and(delivered)
    }

    /// When to poll though nothing happens, by the monotonic clock; `None` when only an event can give it something to do.
    pub fn next_wake(&mut self) -> Option<Uptime> {
        let grace = self.graced.then_some(self.grace_end);
        let moments = [self.leases.next_deadline(), grace, self.stall_at, self.next_repeat(), self.next_release()];
        moments.into_iter().fold(None, earlier)
    }

    /// Tells executors whose share of a topic has changed.
    fn tell(&mut self, actions: &mut Vec<Action>) {
        for id in std::mem::take(&mut self.untold) {
            let Some(topic) = self.topics.get_mut(&id) else {
                continue;
            };
            let version = topic.shards.version;
            for member in topic.shards.members_mut() {
                if member.told != Some(member.owned) {
                    member.told = Some(member.owned);
                    let (session, owned, topic) = (member.session, member.owned, topic.info.name.clone());
                    actions.push(Action::Assigned { session, topic, owned, version });
                }
            }
        }
    }

    fn lane(&self, id: LaneId) -> Option<&Lane> {
        self.topics.get(&id.topic())?.lanes.get(id.class() as usize)
    }

    fn lane_mut(&mut self, id: LaneId) -> Option<&mut Lane> {
        self.topics.get_mut(&id.topic())?.lane_mut(id)
    }

    fn namespace_of(&self, lane: LaneId) -> Option<&Arc<str>> {
        self.topics.get(&lane.topic()).map(|topic| &topic.info.namespace)
    }
}
