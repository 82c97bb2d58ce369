//! The workers that poll at this node, grouped by their sets of topics.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use node::leadership::dispatch::{PollingWorker, WorkerGroup, WorkerReport};
use parking_lot::Mutex;
use prost::Message;
use scheduler::dispatcher::Hello;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::topic_watches::{PolledTopics, TopicWatches};

/// A worker is remembered for this long after its last poll, so that every partition gets a report of that poll.
const WORKER_RETENTION: Duration = Duration::from_millis(4_500);
/// The workers of a topic count as idle when a poll has waited this long. It is twice the longest time for which a
/// leader holds back a reported success, to write it with a later entry.
const IDLE_AFTER: Duration = Duration::from_millis(100);
const REPORT_BYTES_MAX: usize = 4 << 20;
/// Keeps a report of first workers below [`REPORT_BYTES_MAX`]. Further ones wait for the report of all workers.
const FIRST_WORKERS_MAX: usize = 256;

/// A namespace, and sorted topics.
#[derive(Clone, PartialEq, Eq, Hash)]
struct TopicSet {
    namespace: Arc<str>,
    topics: Vec<Arc<str>>,
}

impl TopicSet {
    fn group_of(&self, workers: Vec<PollingWorker>) -> WorkerGroup {
        let topics = self.topics.iter().map(ToString::to_string).collect();
        WorkerGroup { namespace: self.namespace.to_string(), topics, workers }
    }
}

pub(super) struct PollingWorkers {
    pub watches: TopicWatches,
    /// Notified when a poll is first listed as lost.
    pub report_wanted: Notify,
    first_worker_added: Notify,
    tables: Mutex<Tables>,
}

#[derive(Default)]
struct Tables {
    topics_by_set: HashMap<TopicSet, Arc<PolledTopics>>,
    /// Threads that share a name may poll different topics.
    presences_by_name: HashMap<Arc<str>, Vec<Arc<Presence>>>,
    /// The first worker of each new set of topics, until it is reported.
    first_workers: Vec<WorkerGroup>,
}

/// One worker's polls for one set of topics. Each open poll holds a reference.
struct Presence {
    topics: Arc<PolledTopics>,
    last_poll: Mutex<LastPoll>,
}

struct LastPoll {
    ended_at: Instant,
    handler_count: u32,
    /// When each lost poll was last listed, by its id.
    lost_polls: HashMap<u64, Instant>,
}

/// Counts a worker as waiting, until dropped.
pub(super) struct OpenPoll {
    presence: Arc<Presence>,
    /// Whether this node had no polling worker before.
    pub is_first_of_node: bool,
}

impl OpenPoll {
    pub fn topics(&self) -> &PolledTopics {
        &self.presence.topics
    }
}

impl Drop for OpenPoll {
    fn drop(&mut self) {
        self.presence.last_poll.lock().ended_at = Instant::now();
    }
}

impl Presence {
    fn time_without_poll(self: &Arc<Self>) -> Duration {
        if Arc::strong_count(self) > 1 { Duration::ZERO } else { self.last_poll.lock().ended_at.elapsed() }
    }
}

impl PollingWorkers {
    pub fn new(partitions: usize) -> PollingWorkers {
        PollingWorkers {
            watches: TopicWatches::new(partitions),
            report_wanted: Notify::new(),
            first_worker_added: Notify::new(),
            tables: Mutex::default(),
        }
    }

    pub fn begin_poll(&self, hello: &Hello) -> OpenPoll {
        let mut set = TopicSet { namespace: hello.namespace.clone(), topics: hello.topics.clone() };
        set.topics.sort_unstable();
        set.topics.dedup();
        let Tables { topics_by_set, presences_by_name, first_workers } = &mut *self.tables.lock();
        let is_first_of_node = topics_by_set.is_empty();
        let topics = topics_by_set.entry(set).or_insert_with_key(|set| {
            if first_workers.len() < FIRST_WORKERS_MAX {
                let executor = hello.executor.to_string();
                let worker = PollingWorker { executor, handler_count: hello.handler_count, ..PollingWorker::default() };
                first_workers.push(set.group_of(vec![worker]));
                self.first_worker_added.notify_one();
            }
            Arc::new(self.watches.watch_all(hello.topic_names()))
        });
        let presences = presences_by_name.entry(hello.executor.clone()).or_default();
        let known = presences.iter().find(|presence| Arc::ptr_eq(&presence.topics, topics)).cloned();
        let presence = known.unwrap_or_else(|| {
            let last_poll =
                Mutex::new(LastPoll { ended_at: Instant::now(), handler_count: 0, lost_polls: HashMap::new() });
            let presence = Arc::new(Presence { topics: topics.clone(), last_poll });
            presences.push(presence.clone());
            presence
        });
        let mut last_poll = presence.last_poll.lock();
        last_poll.handler_count = hello.handler_count;
        for &id in &hello.lost_poll_ids {
            if last_poll.lost_polls.insert(id, Instant::now()).is_none() {
                self.report_wanted.notify_one();
            }
        }
        OpenPoll { presence: presence.clone(), is_first_of_node }
    }

    /// Returns whether this worker polls here, and each of its topics has a poll that has long been waiting.
    pub fn is_worker_idle(&self, executor: &str) -> bool {
        self.tables.lock().presences_by_name.get(executor).is_some_and(|presences| {
            let mut topics = presences.iter().flat_map(|presence| presence.topics.names());
            topics.all(|topic| self.watches.waiting_polls.longest_wait(topic) >= Some(IDLE_AFTER))
        })
    }

    /// Forgets the workers that have stopped polling. Returns false if none is left, and then forgets all hints.
    pub fn retain_recent(&self) -> bool {
        let mut tables = self.tables.lock();
        tables.presences_by_name.retain(|_, presences| {
            presences.retain(|presence| presence.time_without_poll() < WORKER_RETENTION);
            !presences.is_empty()
        });
        tables.topics_by_set.retain(|_, topics| Arc::strong_count(topics) > 1);
        self.watches.remove_unused();
        !tables.topics_by_set.is_empty()
    }

    /// Waits for the first poll for a set of topics, and returns the workers of all such polls since the last call.
    pub async fn wait_for_first_workers(&self) -> WorkerReport {
        self.first_worker_added.notified().await;
        WorkerReport { groups: std::mem::take(&mut self.tables.lock().first_workers), is_cut: false }
    }

    pub fn report(&self) -> WorkerReport {
        let tables = self.tables.lock();
        let mut workers_by_set: HashMap<_, Vec<PollingWorker>> = HashMap::new();
        for (name, presences) in &tables.presences_by_name {
            for presence in presences {
                let time_without_poll_ms = presence.time_without_poll().as_millis() as u32;
                let mut last_poll = presence.last_poll.lock();
                let worker = PollingWorker {
                    executor: name.to_string(),
                    time_without_poll_ms,
                    handler_count: last_poll.handler_count,
                    lost_poll_ids: last_poll.lost_polls.keys().copied().collect(),
                };
                last_poll.lost_polls.retain(|_, listed_at| listed_at.elapsed() < WORKER_RETENTION);
                workers_by_set.entry(Arc::as_ptr(&presence.topics)).or_default().push(worker);
            }
        }
        let groups = tables
            .topics_by_set
            .iter()
            .map(|(set, topics)| set.group_of(workers_by_set.remove(&Arc::as_ptr(topics)).unwrap_or_default()));
        let mut bytes = 0;
        let fits = |group: &WorkerGroup| {
            bytes += group.encoded_len();
            bytes <= REPORT_BYTES_MAX
        };
        let groups = groups.take_while(fits).collect();
        WorkerReport { groups, is_cut: bytes > REPORT_BYTES_MAX }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use node::leadership::dispatch::{TopicReadiness, Wakeup};
    use scheduler::dispatcher::Readiness;

    use super::*;

    fn hello(executor: &str, topics: &[&str]) -> Hello {
        Hello { executor: executor.into(), topics: topics.iter().map(|&it| it.into()).collect(), ..Hello::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn workers_are_idle_only_while_a_poll_for_their_topics_has_long_been_waiting() {
        let workers = PollingWorkers::new(1);
        let _open = workers.begin_poll(&hello("a", &["mail"]));
        let mut poll = workers.watches.waiting_polls.wait(hello("a", &["mail"]), std::future::pending()).boxed();
        assert!((&mut poll).now_or_never().is_none());
        assert!(!workers.is_worker_idle("a"));
        tokio::time::advance(IDLE_AFTER).await;
        assert!(workers.is_worker_idle("a"));
        assert!(!workers.is_worker_idle("a worker of other topics"));
        drop(poll);
        assert!(!workers.is_worker_idle("a"));
    }

    #[tokio::test(start_paused = true)]
    async fn work_wakes_one_poll_and_a_change_of_leader_wakes_none() {
        let workers = PollingWorkers::new(2);
        let mut polls = Vec::new();
        for number in 0..2_000 {
            let hello = hello("w", &["common", &format!("own-{number}")]);
            let open = workers.begin_poll(&hello);
            let wait = tokio::task::unconstrained(workers.watches.waiting_polls.wait(hello, std::future::pending()));
            polls.push((open, wait.boxed()));
        }
        let mut count_woken = || {
            let before = polls.len();
            polls.retain_mut(|(_, wait)| !matches!(wait.now_or_never(), Some(Some(Wakeup::AskPartition(1)))));
            before - polls.len()
        };
        assert_eq!(count_woken(), 0);
        for topics in [Some(HashMap::new()), None, Some(HashMap::new())] {
            workers.watches.replace_partition(1, topics);
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(count_woken(), 0);
        }
        let ready = TopicReadiness { work: Readiness::Ready(1), ..TopicReadiness::default() };
        for (topic, woken) in [("common", 1), ("own-1999", 1), ("later", 0)] {
            workers.watches.set_hint(1, &("".into(), topic.into()), ready);
            assert_eq!(count_woken(), woken, "{topic}");
        }
        assert!(workers.begin_poll(&hello("w", &["later"])).topics().hints(true)[1].is_known_to_have_work());
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_is_limited_and_workers_are_forgotten_with_their_hints() {
        let workers = PollingWorkers::new(1);
        let waiting = workers.begin_poll(&hello("waiting", &["mail"]));
        workers.watches.replace_partition(0, Some(HashMap::new()));
        drop(workers.begin_poll(&hello(&"x".repeat(REPORT_BYTES_MAX), &["sms"])));
        assert!(workers.report().is_cut && workers.report().encoded_len() < REPORT_BYTES_MAX);
        tokio::time::advance(WORKER_RETENTION).await;
        assert!(workers.retain_recent());
        assert!(matches!(workers.report(), WorkerReport { groups, is_cut: false } if groups.len() == 1));
        drop(waiting);
        assert!(workers.retain_recent());
        tokio::time::advance(WORKER_RETENTION).await;
        assert!(!workers.retain_recent());
        let next = workers.begin_poll(&hello("waiting", &["mail"]));
        assert!(next.is_first_of_node);
        assert_eq!(next.topics().hints(true)[0].readiness, None);
    }

    #[tokio::test]
    async fn the_first_worker_of_a_set_of_topics_is_reported_without_the_others() {
        let workers = PollingWorkers::new(1);
        let first_workers = || {
            let groups = workers.wait_for_first_workers().now_or_never()?.groups;
            Some(Vec::from_iter(
                groups.iter().map(|group| format!("{} {}", group.workers[0].executor, group.topics[0])),
            ))
        };
        workers.begin_poll(&hello("a", &["mail"]));
        assert_eq!(first_workers().unwrap(), ["a mail"]);
        workers.begin_poll(&hello("b", &["mail"]));
        assert_eq!(first_workers(), None);
        workers.begin_poll(&hello("c", &["sms"]));
        assert_eq!(first_workers().unwrap(), ["c sms"]);
        for number in 0..=FIRST_WORKERS_MAX {
            workers.begin_poll(&hello("d", &[&number.to_string()]));
        }
        assert_eq!(first_workers().unwrap().len(), FIRST_WORKERS_MAX);
    }

    #[tokio::test]
    async fn reports_of_occupancy_go_to_overdue_jobs_first() {
        let workers = PollingWorkers::new(3);
        let poll = workers.begin_poll(&hello("w", &["mail"]));
        let waiting = TopicReadiness { wants_idle_executor: true, ..TopicReadiness::default() };
        let topic = ("".into(), "mail".into());
        workers.watches.set_hint(0, &topic, waiting);
        assert_eq!(poll.topics().partitions_for_report(false), [0]);
        assert_eq!(poll.topics().partitions_for_report(true), [0, 1, 2]);
        workers.watches.set_hint(2, &topic, TopicReadiness { wants_drain: true, ..waiting });
        assert_eq!(poll.topics().partitions_for_report(true), [2]);
    }
}
