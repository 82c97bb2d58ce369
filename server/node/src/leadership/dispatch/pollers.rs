//! Remembers *workers* that poll: executors that fetch work with single calls instead of a stream. The dispatcher knows
//! them only during such a call, so between polls their topics would seem to have no executor.
//!
//! All tables are bounded. A worker that does not fit is *unlisted*, and the executors of its topics are then unknown.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use scheduler::dispatcher::{Delivery, LateTrigger, SessionId, SessionStatus, Status, Topic, TopicName, WaitCause};
use scheduler::lane::{LaneId, Position};

use crate::leadership::activity::BACKLOG_SAMPLE_INTERVAL_MS;

/// A worker counts as connected for this long after its last poll or lease renewal. This is real time, which passes
/// even while a virtual clock stands still.
pub(super) const CONNECTED_FOR: Duration = Duration::from_secs(5);
/// A topic counts as *served*, that is, as having an executor, for this long after its last poll or renewal, because
/// workers may pause between polls.
const SERVED_FOR: Duration = Duration::from_secs(600);
/// A poll counts for this long in the figures of its topic. The worker may have run work since the last sample of the
/// backlog. This is also the interval at which expired entries are removed.
const POLLED_FOR: Duration = Duration::from_millis(BACKLOG_SAMPLE_INTERVAL_MS);
/// The number of served topics that are remembered.
const SERVED_TOPICS_MAX: usize = 32_768;
/// The number of workers that are remembered.
const POLLERS_MAX: usize = 16_384;
/// From this number of workers on, silent ones are forgotten after [`POLLED_FOR`] instead of [`SERVED_FOR`].
const CROWDED_POLLERS_MIN: usize = 12_288;
/// The number of topics that are remembered for each worker. One poll may name as many.
const TOPICS_MAX: usize = 64;
/// Deliveries that have ended are dropped from `worker_by_row` when it has doubled, and has at least this many entries.
const PRUNE_LEN_MIN: usize = 1_024;
/// The session of every polling worker in a status. The dispatcher numbers its own from 1.
const POLLER_SESSION: SessionId = SessionId(0);

/// Returns whether this entry of a status is a polling worker.
pub fn is_poller(session: &SessionStatus) -> bool {
    session.session == POLLER_SESSION
}

/// The identity of a polling worker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PollerName {
    /// The namespace that it polls.
    pub namespace: Arc<str>,
    /// The name that it gives in its calls.
    pub executor: Arc<str>,
}

/// A call that shows that a worker is alive.
#[derive(Clone, Debug)]
pub enum PollerActivity {
    /// It has polled for these topics.
    Poll(Vec<Arc<str>>),
    /// It has renewed a lease, of this topic if that is known. The topics of its last polls stay valid.
    Renewal(Option<Arc<str>>),
}

/// The topics that may have workers which a status does not list.
#[derive(Debug, Default)]
pub struct UnlistedWorkers {
    topics: HashSet<TopicName>,
    may_serve_any_topic: bool,
}

impl UnlistedWorkers {
    pub fn may_exist(&self) -> bool {
        self.may_serve_any_topic || !self.topics.is_empty()
    }

    pub fn may_serve(&self, namespace: &str, topic: &str) -> bool {
        self.may_exist() && (self.may_serve_any_topic || self.topics.contains(&(namespace.into(), topic.into())))
    }
}

/// The [last retry number](Pollers::last_retry_number) and the name of each worker of one topic.
type RankedWorkers = BTreeSet<(u64, Arc<str>)>;

/// The polling workers of one partition and term.
#[derive(Debug, Default)]
pub(super) struct Pollers {
    workers: HashMap<PollerName, Poller>,
    /// An index of the recent polls in `workers`. It has no times, so a worker that keeps polling does not change it.
    workers_by_topic: HashMap<TopicName, RankedWorkers>,
    /// The worker that received each row. The row may have ended since.
    worker_by_row: HashMap<(LaneId, Position), PollerName>,
    prune_at_len: usize,
    served_topics: HashMap<TopicName, ServedTopic>,
    /// Until this time, any topic may have unlisted workers.
    all_unknown_until: Option<Instant>,
    next_cleanup_at: Option<Instant>,
    /// The number of retries that the workers have caused.
    retries: u64,
}

#[derive(Debug)]
struct ServedTopic {
    /// The time from which it has been served without a break, up to its last poll or renewal.
    period: Range<Instant>,
    has_unlisted_worker_until: Option<Instant>,
}

#[derive(Debug)]
struct Poller {
    last_seen: Instant,
    /// See [`Pollers::last_retry_number`].
    last_retry_number: u64,
    /// Each topic has its own time, because threads that share a name may poll different
    /// topics.
    topics: BTreeMap<Arc<str>, LastPoll>,
}

#[derive(Debug)]
struct LastPoll {
    at: Instant,
    /// The number of the worker's handlers for the topic.
    handlers: u32,
    /// Whether [`Pollers::workers_by_topic`] lists it.
    is_indexed: bool,
}

impl Pollers {
    /// Records a poll or a renewal, in this partition or another one.
    pub fn record_activity(&mut self, now: Instant, name: PollerName, activity: PollerActivity) {
        match activity {
            PollerActivity::Poll(topics) => {
                self.mark_topics_polled(now, &name.namespace, &topics);
                // 0 keeps the known number of handlers.
                self.record_poll(now, name, &topics, 0);
            }
            PollerActivity::Renewal(topic) => {
                self.mark_topics_polled(now, &name.namespace, topic.as_slice());
                self.record_worker(now, name, topic.as_slice(), 0, Duration::MAX);
            }
        }
    }

    /// Records a worker's topics and its number of handlers. 0 keeps the known number.
    pub fn record_poll(&mut self, now: Instant, name: PollerName, topics: &[Arc<str>], handlers: u32) {
        self.record_worker(now, name, topics, handlers, CONNECTED_FOR);
    }

    /// `now` may be earlier than in the previous call, because other nodes report polls with a delay.
    fn record_worker(
        &mut self,
        now: Instant,
        name: PollerName,
        topics: &[Arc<str>],
        handlers: u32,
        keep_other_topics_for: Duration,
    ) {
        self.clean_up_if_due(now);
        let PollerName { namespace, executor } = name.clone();
        if self.workers.len() >= POLLERS_MAX && !self.workers.contains_key(&name) {
            return self.record_unlisted_worker_of(now, &namespace, topics);
        }
        let poller = self.workers.entry(name).or_insert_with(|| Poller {
            last_seen: now,
            last_retry_number: 0,
            topics: BTreeMap::new(),
        });
        poller.last_seen = poller.last_seen.max(now);
        let rank = (poller.last_retry_number, executor);

        poller.topics.retain(|topic, poll| {
            let is_kept = now.saturating_duration_since(poll.at) < keep_other_topics_for || topics.contains(topic);
            if !is_kept && let Some(ranked) = self.workers_by_topic.get_mut(&(namespace.clone(), topic.clone())) {
                ranked.remove(&rank);
            }
            is_kept
        });

        let mut excess_topics = Vec::new();
        for topic in topics {
            if poller.topics.len() >= TOPICS_MAX && !poller.topics.contains_key(topic) {
                excess_topics.push(topic.clone());
                continue;
            }
            let poll =
                poller.topics.entry(topic.clone()).or_insert(LastPoll { at: now, handlers: 1, is_indexed: false });
            poll.at = poll.at.max(now);
            if handlers > 0 {
                poll.handlers = handlers;
            }
            if !poll.is_indexed {
                self.workers_by_topic.entry((namespace.clone(), topic.clone())).or_default().insert(rank.clone());
                poll.is_indexed = true;
            }
        }
        self.record_unlisted_worker_of(now, &namespace, &excess_topics);
    }

    fn record_unlisted_worker_of(&mut self, now: Instant, namespace: &Arc<str>, topics: &[Arc<str>]) {
        for topic in topics {
            if let Some(served) = self.mark_served(now, (namespace.clone(), topic.clone())) {
                served.has_unlisted_worker_until = Some(served.period.end + POLLED_FOR);
            }
        }
    }

    /// Records that a node has more workers than it can report.
    pub fn record_unlisted_workers(&mut self, now: Instant) {
        self.all_unknown_until = self.all_unknown_until.max(Some(now + POLLED_FOR));
    }

    fn clean_up_if_due(&mut self, now: Instant) {
        if is_before(now, self.next_cleanup_at) {
            return;
        }
        self.next_cleanup_at = Some(now + POLLED_FOR);
        self.remove_old_polls_from_index(now);
        let keep_workers_for = if self.workers.len() < CROWDED_POLLERS_MIN { SERVED_FOR } else { POLLED_FOR };
        self.workers.retain(|_, poller| now < poller.last_seen + keep_workers_for);
        self.served_topics.retain(|_, served| now < served.period.end + SERVED_FOR);
    }

    fn remove_old_polls_from_index(&mut self, now: Instant) {
        for (name, poller) in &mut self.workers {
            for (topic, poll) in &mut poller.topics {
                if poll.is_indexed
                    && now >= poll.at + POLLED_FOR
                    && let Some(ranked) = self.workers_by_topic.get_mut(&(name.namespace.clone(), topic.clone()))
                {
                    ranked.remove(&(poller.last_retry_number, name.executor.clone()));
                    poll.is_indexed = false;
                }
            }
        }
        self.workers_by_topic.retain(|_, ranked| !ranked.is_empty());
    }

    /// Returns the recent polls of a topic, each with the last retry number of its worker, in ascending order.
    fn ranked_polls(&self, (namespace, topic): TopicName) -> impl Iterator<Item = (u64, &LastPoll)> {
        let ranked = self.workers_by_topic.get(&(namespace.clone(), topic.clone()));
        ranked.into_iter().flatten().filter_map(move |(last_retry_number, executor)| {
            let name = PollerName { namespace: namespace.clone(), executor: executor.clone() };
            Some((*last_retry_number, self.workers.get(&name)?.topics.get(&topic)?))
        })
    }

    /// Records that a job of this worker has failed, expired or been snoozed.
    pub fn record_unsuccessful_job(&mut self, namespace: &str, executor: &str) {
        let name = PollerName { namespace: namespace.into(), executor: executor.into() };
        let Some(poller) = self.workers.get_mut(&name) else { return };
        self.retries += 1;
        for topic in poller.topics.keys() {
            if let Some(ranked) = self.workers_by_topic.get_mut(&(name.namespace.clone(), topic.clone()))
                && ranked.remove(&(poller.last_retry_number, name.executor.clone()))
            {
                ranked.insert((self.retries, name.executor.clone()));
            }
        }
        poller.last_retry_number = self.retries;
    }

    /// Returns the serial number of the last retry that a worker has caused, or 0 if there is none. While retries wait,
    /// the worker with the lowest number is served first, so that a job does not return to the worker on which it has
    /// just failed.
    pub fn last_retry_number(&self, namespace: &Arc<str>, executor: &Arc<str>) -> u64 {
        let name = PollerName { namespace: namespace.clone(), executor: executor.clone() };
        self.workers.get(&name).map_or(0, |poller| poller.last_retry_number)
    }

    /// Returns the lowest [`last_retry_number`](Self::last_retry_number) of the connected workers that poll one of
    /// these topics.
    pub fn lowest_last_retry_number(&self, now: Instant, namespace: &str, topics: &[Arc<str>]) -> Option<u64> {
        topics
            .iter()
            .map(|topic| self.ranked_polls((namespace.into(), topic.clone())))
            .filter_map(|mut polls| polls.find(|(_, poll)| is_recent(poll.at, now)))
            .map(|(last_retry_number, _)| last_retry_number)
            .min()
    }

    /// Records that a worker has polled these topics, or has renewed a lease of theirs.
    pub fn mark_topics_polled(&mut self, now: Instant, namespace: &Arc<str>, topics: &[Arc<str>]) {
        self.clean_up_if_due(now);
        for topic in topics {
            self.mark_served(now, (namespace.clone(), topic.clone()));
        }
    }

    /// Returns `None` if the table is full.
    fn mark_served(&mut self, now: Instant, topic: TopicName) -> Option<&mut ServedTopic> {
        if self.served_topics.len() >= SERVED_TOPICS_MAX && !self.served_topics.contains_key(&topic) {
            self.all_unknown_until = Some(now + SERVED_FOR);
            return None;
        }
        let served = self
            .served_topics
            .entry(topic)
            .or_insert(ServedTopic { period: now..now, has_unlisted_worker_until: None });
        served.period.end = served.period.end.max(now);
        Some(served)
    }

    /// Returns whether a worker has polled the topic or renewed a lease of it in the last ten seconds, or may have.
    pub fn is_topic_polled(&self, now: Instant, topic: &TopicName) -> bool {
        is_before(now, self.all_unknown_until)
            || self.served_topics.get(topic).is_some_and(|served| now < served.period.end + POLLED_FOR)
    }

    /// Blames a busy executor instead of a missing one, if workers have polled the topic for most of a trigger's wait.
    pub fn correct_late_cause(&self, trigger: &mut LateTrigger) {
        let half_wait = Duration::from_millis(trigger.lateness_ended_at.saturating_since(trigger.due).as_millis() / 2);
        if trigger.detail == "no executor"
            && let Some(ServedTopic { period, .. }) =
                self.served_topics.get(&(trigger.topic.namespace.clone(), trigger.topic.name.clone()))
            && period.start.elapsed() > half_wait
            && period.end.elapsed() < half_wait
        {
            trigger.detail = "busy";
        }
    }

    /// Returns the topics that were polled in the last ten minutes.
    pub fn recently_polled_topics(&self, now: Instant) -> Vec<TopicName> {
        let recent = self.served_topics.iter().filter(|(_, served)| now < served.period.end + SERVED_FOR);
        recent.map(|(topic, _)| topic.clone()).collect()
    }

    /// Returns the number of handlers of the workers that have polled a topic within [`POLLED_FOR`].
    pub fn handler_count(&self, topic: &Topic) -> u32 {
        let now = Instant::now();
        let polls = self.ranked_polls((topic.namespace.clone(), topic.name.clone())).map(|(_, poll)| poll);
        polls.filter(|poll| now < poll.at + POLLED_FOR).map(|poll| poll.handlers).sum()
    }

    /// Forgets rows that were delivered on a stream. A polling worker may have had them before, and handed them back.
    pub fn forget_rows_delivered_on_stream(&mut self, deliveries: &[Delivery]) {
        if !self.worker_by_row.is_empty() {
            deliveries
                .iter()
                .for_each(|delivery| _ = self.worker_by_row.remove(&(delivery.lane, delivery.row.position)));
        }
    }

    /// Records that a worker holds the leases of these rows.
    pub fn record_held_rows(
        &mut self,
        name: &PollerName,
        rows: impl Iterator<Item = (LaneId, Position)>,
        is_in_flight: impl Fn(LaneId, Position) -> bool,
    ) {
        self.worker_by_row.extend(rows.map(|row| (row, name.clone())));
        if self.worker_by_row.len() >= self.prune_at_len.max(PRUNE_LEN_MIN) {
            self.forget_ended_deliveries(is_in_flight);
        }
    }

    /// Forgets the deliveries that are no longer in flight.
    pub fn forget_ended_deliveries(&mut self, is_in_flight: impl Fn(LaneId, Position) -> bool) {
        self.worker_by_row.retain(|(lane, position), _| is_in_flight(*lane, *position));
        self.prune_at_len = 2 * self.worker_by_row.len();
    }

    /// Adds a session for each connected worker, without its `existing_topics`. Marks the lanes that may wait for a
    /// worker as waiting for credit.
    pub fn add_workers_to_status(&self, status: &mut Status, now: Instant) -> UnlistedWorkers {
        let mut in_flight: HashMap<&PollerName, u32> = HashMap::new();
        self.worker_by_row.values().for_each(|name| *in_flight.entry(name).or_default() += 1);
        let mut connected: Vec<_> =
            self.workers.iter().filter(|(_, poller)| is_recent(poller.last_seen, now)).collect();
        connected.sort_unstable_by_key(|(name, _)| *name);
        for &(name, poller) in &connected {
            let in_flight = in_flight.get(name).copied().unwrap_or(0);
            status.sessions.push(SessionStatus {
                session: POLLER_SESSION,
                executor: name.executor.clone(),
                namespace: name.namespace.clone(),
                existing_topics: Vec::new(),
                subscribed_topics: poller.topics.keys().cloned().collect(),
                in_flight,
                in_flight_max: in_flight,
                handler_count_per_topic: poller.topics.values().map(|poll| poll.handlers).collect(),
                credit: 0,
                draining: false,
                stalled: false,
                delivery_count: 0,
                lost_lease_count: 0,
            });
        }

        let with_unlisted =
            self.served_topics.iter().filter(|(_, served)| is_before(now, served.has_unlisted_worker_until));
        let unlisted = UnlistedWorkers {
            topics: with_unlisted.map(|(topic, _)| topic.clone()).collect(),
            may_serve_any_topic: is_before(now, self.all_unknown_until),
        };
        let served: LazyCell<HashSet<_>, _> = LazyCell::new(|| {
            connected
                .iter()
                .flat_map(|(name, poller)| poller.topics.keys().map(move |topic| (&*name.namespace, &**topic)))
                .collect()
        });
        for lane in status.lanes.iter_mut().filter(|lane| lane.wait_cause == Some(WaitCause::NoExecutor)) {
            if served.contains(&(&*lane.namespace, &*lane.topic)) || unlisted.may_serve(&lane.namespace, &lane.topic) {
                lane.wait_cause = Some(WaitCause::NoCredit);
            }
        }
        unlisted
    }
}

fn is_before(now: Instant, deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| now < deadline)
}

fn is_recent(at: Instant, now: Instant) -> bool {
    now.saturating_duration_since(at) < CONNECTED_FOR
}

#[cfg(test)]
pub(crate) fn idle_status() -> Status {
    Status {
        in_failover_grace: false,
        sessions: Vec::new(),
        lanes: Vec::new(),
        undecided_outcome_count: 0,
        unfinished_delivery_count: 0,
        work_of_disconnected_executors: Default::default(),
        polled_work: Default::default(),
        ready_bytes: 0,
        delivery_count: 0,
        poll_deliveries: 0,
        lost_lease_count: 0,
        held_back_slots: Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use scheduler::dispatcher::LaneStatus;

    use super::*;

    fn name(executor: &str) -> PollerName {
        PollerName { namespace: "shop".into(), executor: executor.into() }
    }

    fn poll(topics: &[&str]) -> PollerActivity {
        PollerActivity::Poll(topics.iter().map(|&topic| topic.into()).collect())
    }

    /// Returns each connected worker as its name and its topics.
    fn connected(pollers: &Pollers, now: Instant) -> Vec<String> {
        let mut status = idle_status();
        pollers.add_workers_to_status(&mut status, now);
        status.sessions.iter().map(|one| format!("{} {}", one.executor, one.subscribed_topics.join(","))).collect()
    }

    #[test]
    fn a_worker_is_connected_for_five_seconds_after_a_poll_or_a_renewal() {
        let start = Instant::now();
        let mut pollers = Pollers::default();
        let at = |ms| start + Duration::from_millis(ms);
        pollers.record_activity(at(0), name("w"), poll(&["a"]));
        pollers.record_activity(at(0), name("w"), poll(&["b"]));
        assert_eq!(connected(&pollers, at(4_999)), ["w a,b"]);
        assert_eq!(connected(&pollers, at(5_000)), [""; 0]);
        pollers.record_activity(at(60_000), name("w"), PollerActivity::Renewal(None));
        assert_eq!(connected(&pollers, at(64_999)), ["w a,b"]);
        pollers.record_activity(at(90_000), name("w"), poll(&["c"]));
        assert_eq!(connected(&pollers, at(94_999)), ["w c"]);
    }

    #[test]
    fn workers_are_listed_by_name() {
        let now = Instant::now();
        let mut pollers = Pollers::default();
        for worker in ["e", "b", "f", "a", "d", "c"] {
            pollers.record_activity(now, name(worker), poll(&["t"]));
        }
        assert_eq!(connected(&pollers, now), ["a t", "b t", "c t", "d t", "e t", "f t"]);
    }

    /// The alert for work without an executor counts lanes by this cause.
    #[test]
    fn work_of_a_connected_worker_waits_for_credit() {
        let now = Instant::now();
        let mut pollers = Pollers::default();
        pollers.record_activity(now, name("w"), poll(&["mail"]));
        let lane = |(namespace, topic): (&str, &str)| LaneStatus {
            lane: LaneId::default(),
            namespace: namespace.into(),
            topic: topic.into(),
            ready_rows_in_memory: 1,
            may_have_unread_rows: false,
            unfinished_delivery_count: 0,
            oldest_ready_or_dispatched: None,
            oldest_ready: None,
            wait_cause: Some(WaitCause::NoExecutor),
            floor: Position::MIN,
        };
        let lanes = [("shop", "mail"), ("shop", "sms"), ("other", "mail")].map(lane).into();
        let mut status = Status { lanes, ..idle_status() };
        pollers.add_workers_to_status(&mut status, now);
        let causes: Vec<WaitCause> = status.lanes.iter().filter_map(|lane| lane.wait_cause).collect();
        assert_eq!(causes, [WaitCause::NoCredit, WaitCause::NoExecutor, WaitCause::NoExecutor]);

        pollers.record_unlisted_workers(now);
        pollers.add_workers_to_status(&mut status, now);
        assert!(status.lanes.iter().all(|lane| lane.wait_cause == Some(WaitCause::NoCredit)));
    }

    #[test]
    fn a_topic_is_served_for_ten_minutes_after_a_poll() {
        let start = Instant::now();
        let mut pollers = Pollers::default();
        let at = |seconds| start + Duration::from_secs(seconds);
        pollers.record_activity(at(0), name("w"), poll(&["a"]));
        pollers.record_activity(at(60), name("w"), poll(&["b"]));
        assert_eq!(pollers.recently_polled_topics(at(599)).len(), 2);
        let only_b: TopicName = ("shop".into(), "b".into());
        assert_eq!(pollers.recently_polled_topics(at(600)), [only_b]);
        let is_polled = |seconds| pollers.is_topic_polled(at(seconds), &("shop".into(), "b".into()));
        assert_eq!([69, 70].map(is_polled), [true, false]);
    }

    #[test]
    fn a_connected_worker_without_failures_ranks_before_all_broken_ones() {
        let start = Instant::now();
        let later = start + CONNECTED_FOR;
        let mut pollers = Pollers::default();
        pollers.record_activity(start, name("healthy"), poll(&["a"]));
        pollers.record_activity(later, name("unrelated"), poll(&["b"]));
        for broken in ["x", "y", "x"] {
            pollers.record_activity(later, name(broken), poll(&["a"]));
            pollers.record_unsuccessful_job("shop", broken);
        }
        assert_eq!(
            ["healthy", "y", "x"].map(|worker| pollers.last_retry_number(&"shop".into(), &worker.into())),
            [0, 2, 3]
        );
        assert_eq!(pollers.lowest_last_retry_number(start, "shop", &["a".into()]), Some(0));
        assert_eq!(pollers.lowest_last_retry_number(later, "shop", &["a".into()]), Some(2));
    }

    #[test]
    fn a_worker_keeps_its_rank_when_it_returns_after_a_pause() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let lowest = |pollers: &Pollers, now| pollers.lowest_last_retry_number(now, "shop", &["a".into()]);
        let mut pollers = Pollers::default();
        pollers.record_activity(at(0), name("w"), poll(&["a"]));
        pollers.record_activity(at(4), name("w"), poll(&["a"]));
        assert_eq!(lowest(&pollers, at(8)), Some(0));

        pollers.record_activity(at(30), name("other"), poll(&["b"]));
        assert_eq!(pollers.workers_by_topic.len(), 1);
        pollers.record_unsuccessful_job("shop", "w");
        pollers.record_activity(at(31), name("w"), poll(&["a"]));
        assert_eq!(lowest(&pollers, at(31)), Some(1));

        pollers.record_activity(at(36), name("w"), poll(&["b"]));
        pollers.record_activity(at(37), name("w"), poll(&["a"]));
        assert_eq!(lowest(&pollers, at(37)), Some(1));
    }

    /// Returns whether the executors of the topics `a` and `b` are unknown.
    fn unknown(pollers: &Pollers, now: Instant) -> [bool; 2] {
        let unlisted = pollers.add_workers_to_status(&mut idle_status(), now);
        ["a", "b"].map(|topic| unlisted.may_serve("shop", topic))
    }

    #[test]
    fn a_worker_beyond_the_limit_makes_its_topic_unknown_until_there_is_room() {
        let start = Instant::now();
        let mut pollers = Pollers::default();
        for number in 0..POLLERS_MAX {
            pollers.record_activity(start, name(&number.to_string()), poll(&["a"]));
        }
        pollers.record_activity(start, name("excess"), poll(&["b"]));
        assert_eq!(connected(&pollers, start).len(), POLLERS_MAX);
        assert_eq!(unknown(&pollers, start), [false, true]);

        let later = start + POLLED_FOR;
        pollers.record_activity(later, name("excess"), poll(&["b"]));
        assert_eq!(connected(&pollers, later), ["excess b"]);
        assert_eq!(unknown(&pollers, later), [false, false]);
        assert_eq!(pollers.workers_by_topic.len(), 1);
    }

    #[test]
    fn topics_beyond_the_limits_are_unknown() {
        let now = Instant::now();
        let mut pollers = Pollers::default();
        let topics: Vec<Arc<str>> = (0..SERVED_TOPICS_MAX).map(|number| number.to_string().into()).collect();
        pollers.record_poll(now, name("w"), &topics[..TOPICS_MAX], 1);
        pollers.record_activity(now, name("w"), poll(&["a"]));
        assert_eq!(unknown(&pollers, now), [true, false]);

        pollers.mark_topics_polled(now, &"shop".into(), &topics);
        assert_eq!(pollers.recently_polled_topics(now).len(), SERVED_TOPICS_MAX);
        assert_eq!(unknown(&pollers, now), [true, true]);
        assert!(pollers.is_topic_polled(now, &("shop".into(), "b".into())));
        assert_eq!(unknown(&pollers, now + SERVED_FOR), [false, false]);
    }

    #[test]
    fn a_delayed_report_does_not_shorten_a_poll() {
        let start = Instant::now();
        let later = start + POLLED_FOR;
        let mut pollers = Pollers::default();
        pollers.record_activity(later, name("w"), poll(&["a"]));
        pollers.record_activity(start, name("w"), poll(&["a"]));
        assert_eq!(pollers.lowest_last_retry_number(later, "shop", &["a".into()]), Some(0));
        assert!(pollers.is_topic_polled(later, &("shop".into(), "a".into())));
    }
}
