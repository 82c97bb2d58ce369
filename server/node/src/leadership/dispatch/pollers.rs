//! Remembers *workers* that poll: executors that fetch work with single calls instead of a stream. The dispatcher knows
//! them only during such a call, so between polls their topics would seem to have no executor.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use scheduler::dispatcher::{Delivery, LateTrigger, SessionId, SessionStatus, Status, Topic, WaitCause};
use scheduler::lane::{LaneId, Position};

use crate::leadership::activity::BACKLOG_SAMPLE_INTERVAL_MS;

/// A worker counts as connected for this long after its last poll or lease renewal. This is real time, which passes
/// even while a virtual clock stands still.
const CONNECTED_FOR: Duration = Duration::from_secs(5);
/// A topic counts as *served*, that is, as having an executor, for this long after its last poll or renewal, because
/// workers may pause between polls.
const SERVED_FOR: Duration = Duration::from_secs(600);
/// The number of served topics that are remembered. Further ones count only while their worker is connected.
const SERVED_TOPICS_MAX: usize = 4_096;
/// The number of workers that are remembered. A new one replaces the one that has been silent for the longest time.
const POLLERS_MAX: usize = 1_024;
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

/// A namespace and the name of a topic.
pub type TopicName = (Arc<str>, Arc<str>);

/// A call that shows that a worker is alive.
#[derive(Clone, Debug)]
pub enum PollerActivity {
    /// It has polled for these topics.
    Poll(Vec<Arc<str>>),
    /// It has renewed a lease, of this topic if that is known. The topics of its last polls stay valid.
    Renewal(Option<Arc<str>>),
}

/// The polling workers of one partition and term.
#[derive(Debug, Default)]
pub(super) struct Pollers {
    workers: BTreeMap<PollerName, Poller>,
    /// The worker that received each row. The row may have ended since.
    worker_by_row: HashMap<(LaneId, Position), PollerName>,
    prune_at_len: usize,
    /// For each topic, the time from which it has been served without a break, up to its last poll or renewal.
    served_periods: HashMap<TopicName, Range<Instant>>,
    /// The number of retries that the workers have caused.
    retries: u64,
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
}

impl Poller {
    fn add_topics(&mut self, now: Instant, topics: &[Arc<str>], handlers: u32) {
        for topic in topics {
            if let Some(poll) = self.topics.get_mut(topic) {
                poll.at = now;
                if handlers > 0 {
                    poll.handlers = handlers;
                }
            } else if self.topics.len() < TOPICS_MAX {
                self.topics.insert(topic.clone(), LastPoll { at: now, handlers: handlers.max(1) });
            }
        }
    }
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
                self.mark_connected(now, name).add_topics(now, topic.as_slice(), 0);
            }
        }
    }

    /// Records a worker's topics and its number of handlers. 0 keeps the known number.
    pub fn record_poll(&mut self, now: Instant, name: PollerName, topics: &[Arc<str>], handlers: u32) {
        let poller = self.mark_connected(now, name);
        poller.topics.retain(|topic, poll| is_recent(poll.at, now) || topics.contains(topic));
        poller.add_topics(now, topics, handlers);
    }

    fn mark_connected(&mut self, now: Instant, name: PollerName) -> &mut Poller {
        if self.workers.len() >= POLLERS_MAX
            && !self.workers.contains_key(&name)
            && let Some(oldest) =
                self.workers.iter().min_by_key(|(_, poller)| poller.last_seen).map(|(name, _)| name.clone())
        {
            self.workers.remove(&oldest);
        }
        let poller = self.workers.entry(name).or_insert_with(|| Poller {
            last_seen: now,
            last_retry_number: 0,
            topics: BTreeMap::new(),
        });
        poller.last_seen = poller.last_seen.max(now);
        poller
    }

    /// Records that a job of this worker has failed, expired or been snoozed.
    pub fn record_unsuccessful_job(&mut self, namespace: &str, executor: &str) {
        let name = PollerName { namespace: namespace.into(), executor: executor.into() };
        if let Some(poller) = self.workers.get_mut(&name) {
            self.retries += 1;
            poller.last_retry_number = self.retries;
        }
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
        self.workers
            .iter()
            .filter(|(name, poller)| &*name.namespace == namespace && is_recent(poller.last_seen, now))
            .filter(|(_, poller)| topics.iter().any(|topic| poller.topics.contains_key(topic)))
            .map(|(_, poller)| poller.last_retry_number)
            .min()
    }

    /// Records that a worker has polled these topics, or has renewed a lease of theirs.
    pub fn mark_topics_polled(&mut self, now: Instant, namespace: &Arc<str>, topics: &[Arc<str>]) {
        for topic in topics {
            let served = (namespace.clone(), topic.clone());
            if self.served_periods.len() < SERVED_TOPICS_MAX || self.served_periods.contains_key(&served) {
                let period = self.served_periods.entry(served).or_insert(now..now);
                if now.saturating_duration_since(period.end) >= SERVED_FOR {
                    period.start = now;
                }
                period.end = now;
            }
        }
    }

    /// Blames a busy executor instead of a missing one, if workers have polled the topic for most of a trigger's wait.
    pub fn correct_late_cause(&self, trigger: &mut LateTrigger) {
        let half_wait = Duration::from_millis(trigger.lateness_ended_at.saturating_since(trigger.due).as_millis() / 2);
        if trigger.detail == "no executor"
            && let Some(period) =
                self.served_periods.get(&(trigger.topic.namespace.clone(), trigger.topic.name.clone()))
            && period.start.elapsed() > half_wait
            && period.end.elapsed() < half_wait
        {
            trigger.detail = "busy";
        }
    }

    /// Returns the topics that were polled in the last ten minutes, and forgets the others.
    pub fn recently_polled_topics(&mut self, now: Instant) -> Vec<TopicName> {
        self.served_periods.retain(|_, period| now.saturating_duration_since(period.end) < SERVED_FOR);
        self.served_periods.keys().cloned().collect()
    }

    /// Returns the number of handlers of the workers that have polled a topic within one sampling interval of its
    /// backlog. They may have run its work since the last sample.
    pub fn handler_count(&self, topic: &Topic) -> u32 {
        let workers = self.workers.iter().filter(|(name, _)| name.namespace == topic.namespace);
        let polls = workers.filter_map(|(_, poller)| poller.topics.get(&topic.name));
        polls
            .filter(|poll| poll.at.elapsed() < Duration::from_millis(BACKLOG_SAMPLE_INTERVAL_MS))
            .map(|poll| poll.handlers)
            .sum()
    }

    /// Forgets rows that were delivered on a stream. A polling worker may have had them before, and handed them back.
    pub fn forget_rows_delivered_on_stream(&mut self, deliveries: &[Delivery]) {
        if !self.worker_by_row.is_empty() {
            deliveries
                .iter()
                .for_each(|delivery| _ = self.worker_by_row.remove(&(delivery.lane, delivery.row.position)));
        }
    }

    /// Records deliveries to a worker.
    pub fn record_deliveries(
        &mut self,
        name: &PollerName,
        deliveries: &[Delivery],
        is_in_flight: impl Fn(LaneId, Position) -> bool,
    ) {
        let rows = deliveries.iter().map(|delivery| (delivery.lane, delivery.row.position));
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

    /// Adds a session for each connected worker, and marks lanes that wait for such a worker as waiting for credit.
    /// `topic_exists` returns whether a namespace has a topic in this partition.
    pub fn add_workers_to_status(&self, status: &mut Status, now: Instant, topic_exists: impl Fn(&str, &str) -> bool) {
        let mut in_flight: HashMap<&PollerName, u32> = HashMap::new();
        self.worker_by_row.values().for_each(|name| *in_flight.entry(name).or_default() += 1);
        let mut served: HashSet<(&str, &str)> = HashSet::new();
        for (name, poller) in self.workers.iter().filter(|(_, poller)| is_recent(poller.last_seen, now)) {
            served.extend(poller.topics.keys().map(|topic| (&*name.namespace, &**topic)));
            let in_flight = in_flight.get(name).copied().unwrap_or(0);
            status.sessions.push(SessionStatus {
                session: POLLER_SESSION,
                executor: name.executor.clone(),
                namespace: name.namespace.clone(),
                existing_topics: poller
                    .topics
                    .keys()
                    .filter(|topic| topic_exists(&name.namespace, topic))
                    .cloned()
                    .collect(),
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
        for lane in &mut status.lanes {
            if lane.wait_cause == Some(WaitCause::NoExecutor) && served.contains(&(&*lane.namespace, &*lane.topic)) {
                lane.wait_cause = Some(WaitCause::NoCredit);
            }
        }
    }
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
        pollers.add_workers_to_status(&mut status, now, |_, _| true);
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
        pollers.add_workers_to_status(&mut status, now, |_, _| true);
        let causes: Vec<WaitCause> = status.lanes.iter().filter_map(|lane| lane.wait_cause).collect();
        assert_eq!(causes, [WaitCause::NoCredit, WaitCause::NoExecutor, WaitCause::NoExecutor]);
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
        for number in 0..2 * SERVED_TOPICS_MAX {
            pollers.record_activity(at(601), name("w"), poll(&[&format!("topic-{number}")]));
        }
        assert_eq!(pollers.recently_polled_topics(at(601)).len(), SERVED_TOPICS_MAX);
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
    fn workers_and_their_topics_are_bounded() {
        let start = Instant::now();
        let mut pollers = Pollers::default();
        for number in 0..2 * POLLERS_MAX {
            let now = start + Duration::from_micros(number as u64);
            pollers.record_activity(now, name(&format!("once-{number}")), poll(&["a"]));
            pollers.record_activity(now, name("steady"), poll(&[&format!("topic-{number}")]));
        }
        assert_eq!(pollers.workers.len(), POLLERS_MAX);
        assert_eq!(pollers.workers[&name("steady")].topics.len(), TOPICS_MAX);
        assert!(!pollers.workers.contains_key(&name("once-0")));
    }
}
