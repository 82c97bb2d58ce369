//! Tracks which partitions have work for the polls of this node, and wakes one waiting poll for each.
//!
//! All polls for the same topics share one watch. It keeps a query open at the leader of each partition, and ends a few
//! seconds after the last poll.
//!
//! A partition's *readiness* is whether it has work for these topics, and its *hint* is the last readiness that its
//! leader reported. A *worker* is an executor that polls.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use node::Node;
use node::call::CallContext;
use node::leadership::dispatch::{PollingWorker, WaitingPolls};
use node::partition::Partition;
use node::time::clock::sleep_until_process_wide_tick;
use parking_lot::Mutex;
use scheduler::dispatcher::{Hello, Readiness};
use tokio::time::Instant;

use super::readiness::{self, AwaitReadinessQuery};
use super::selection::ReadinessHint;

/// The interval at which a watch reports its workers to each partition. Each report begins a new query.
const WORKER_REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while all workers are in a poll. A partition counts them as connected for 5 s after such a report.
const WAITING_WORKER_REPORT_INTERVAL: Duration = Duration::from_secs(4);
/// A watch remembers a worker for this long after its last poll, so that every partition gets a report of that poll.
const WORKER_RETENTION: Duration = Duration::from_millis(4_500);
/// The interval at which a watch forgets workers, and checks that this node reaches the leaders.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of a query. It leaves the leader time to respond after [`WAITING_WORKER_REPORT_INTERVAL`].
const QUERY_TIMEOUT: Duration = Duration::from_secs(6);
/// The pause after a failed query.
const QUERY_RETRY_DELAY: Duration = Duration::from_millis(200);
/// The first and the longest pause before another poll asks a partition that still seems to have work.
const WAKE_AGAIN_DELAY_MIN: Duration = Duration::from_millis(20);
const WAKE_AGAIN_DELAY_MAX: Duration = Duration::from_millis(100);
/// The workers of a watch count as idle when a poll has waited this long. It is twice the longest time for which a
/// leader holds back a reported success, to write it with a later entry.
const IDLE_AFTER: Duration = Duration::from_millis(100);
/// The most watches on one node. Polls for further sets of topics ask all partitions at intervals.
const WATCHES_MAX: usize = 1_024;
/// The most workers in one report. A partition remembers no more.
const REPORTED_WORKERS_MAX: usize = 1_024;

/// A namespace, and sorted topics.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct WatchKey {
    namespace: Arc<str>,
    topics: Vec<Arc<str>>,
}

/// The watches of one node. Clones share them.
#[derive(Clone, Default)]
pub(super) struct ReadinessWatches(Arc<Mutex<HashMap<WatchKey, Arc<ReadinessWatch>>>>);

/// The state of all partitions for one set of topics.
pub(super) struct ReadinessWatch {
    key: WatchKey,
    /// False if the node has too many watches. This one then gets no hints, and wakes no poll.
    pub receives_hints: bool,
    pub waiting_polls: Arc<WaitingPolls>,
    hints: Mutex<Vec<ReadinessHint>>,
    /// For each partition, the value of `ask_count` when a poll last asked it.
    last_ask_numbers: Vec<AtomicU64>,
    ask_count: AtomicU64,
    workers: Mutex<HashMap<Arc<str>, WorkerPresence>>,
}

struct WorkerPresence {
    open_polls: usize,
    last_poll_ended_at: Instant,
    handler_count: u32,
}

/// Keeps a watch running for the duration of one poll.
pub(super) struct Subscription {
    pub watch: Arc<ReadinessWatch>,
    executor: Arc<str>,
}

impl ReadinessWatches {
    /// Joins the watch of a poll's topics, and starts it if necessary. `hello` describes the polling worker.
    pub fn subscribe(&self, node: &Node, hello: &Hello) -> Subscription {
        let Hello { ref namespace, ref topics, ref executor, handler_count: handlers, .. } = *hello;
        let mut key = WatchKey { namespace: namespace.clone(), topics: topics.to_vec() };
        key.topics.sort_unstable();
        key.topics.dedup();
        let mut watches = self.0.lock();
        let running = watches.get(&key).cloned();
        let must_start = running.is_none() && watches.len() < WATCHES_MAX;
        let watch = running.unwrap_or_else(|| Arc::new(ReadinessWatch::new(key, node.partitions().len(), must_start)));
        let new_worker = WorkerPresence { open_polls: 0, last_poll_ended_at: Instant::now(), handler_count: handlers };
        watch
            .workers
            .lock()
            .entry(executor.clone())
            .and_modify(|worker| worker.handler_count = handlers)
            .or_insert(new_worker)
            .open_polls += 1;
        if must_start {
            watches.insert(watch.key.clone(), watch.clone());
            tokio::spawn(self.clone().run(node.clone(), watch.clone()));
        }
        Subscription { watch, executor: executor.clone() }
    }

    /// Returns whether this worker polls here, and each of its sets of topics has a poll that has long been waiting.
    pub fn is_worker_idle(&self, executor: &str) -> bool {
        let watches = self.0.lock();
        let joined = watches.values().filter(|watch| watch.workers.lock().contains_key(executor));
        joined.map(|watch| watch.waiting_polls.longest_wait()).min().is_some_and(|wait| wait >= IDLE_AFTER)
    }

    async fn run(self, node: Node, watch: Arc<ReadinessWatch>) {
        let mut partitions = FuturesUnordered::new();
        for partition in node.partitions() {
            partitions.push(watch.track_partition(&node, partition));
        }
        tokio::select! {
            _ = partitions.next() => {}
            () = self.maintain(&node, &watch) => {}
            () = node.lifecycle().wait_until_stopping() => {}
        }
    }

    /// Forgets workers that have stopped polling, and removes the watch when none is left. While leaders are
    /// unreachable, wakes all polls so that they can fail.
    async fn maintain(&self, node: &Node, watch: &ReadinessWatch) {
        loop {
            sleep_until_process_wide_tick(HOUSEKEEPING_INTERVAL).await;
            if node.check_leaders_reachable().is_err() || !node.partitions().iter().any(Partition::has_confirmed_leader)
            {
                watch.waiting_polls.end_all_waits();
            }
            let mut watches = self.0.lock();
            let mut workers = watch.workers.lock();
            workers.retain(|_, worker| worker.time_without_poll() < WORKER_RETENTION);
            if workers.is_empty() {
                watches.remove(&watch.key);
                return;
            }
        }
    }
}

impl ReadinessWatch {
    fn new(key: WatchKey, partitions: usize, is_running: bool) -> ReadinessWatch {
        // Start at a random partition, or a worker that polls rarely would always begin with the same one.
        let first = uuid::Uuid::now_v7().as_u128() as usize % partitions;
        ReadinessWatch {
            key,
            receives_hints: is_running,
            waiting_polls: Arc::default(),
            hints: Mutex::new(vec![ReadinessHint::default(); partitions]),
            last_ask_numbers: (0..partitions)
                .map(|index| AtomicU64::new(((index + first) % partitions) as u64))
                .collect(),
            ask_count: AtomicU64::new(partitions as u64),
            workers: Mutex::default(),
        }
    }

    /// Returns the hints by partition.
    pub fn hints(&self) -> Vec<ReadinessHint> {
        self.hints.lock().clone()
    }

    /// Returns a number that is lowest for the partition that was asked least recently.
    pub fn last_asked_sequence(&self, partition: usize) -> u64 {
        self.last_ask_numbers[partition].load(Ordering::Relaxed)
    }

    pub fn record_ask(&self, partition: usize) {
        self.last_ask_numbers[partition].store(self.ask_count.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Keeps the hint of one partition up to date, until dropped.
    async fn track_partition(&self, node: &Node, partition: &Partition) {
        let index = partition.number() as usize;
        let topics = self.key.topics.iter().map(|topic| topic.to_string()).collect();
        let mut query =
            AwaitReadinessQuery { namespace: self.key.namespace.to_string(), topics, ..AwaitReadinessQuery::default() };
        let mut report_at = Instant::now();
        let mut known_readiness = None;
        loop {
            let now = Instant::now();
            query.workers =
                if now >= report_at || known_readiness.is_none() { self.polling_workers() } else { Vec::new() };
            // The first report may precede workers that start together, so the second one follows soon.
            let are_all_waiting =
                known_readiness.is_some() && query.workers.iter().all(|worker| worker.time_without_poll_ms == 0);
            // The reports to all partitions stay on the same time grid, so that their queries share wake-ups and
            // packets.
            while report_at <= now {
                report_at += if are_all_waiting { WAITING_WORKER_REPORT_INTERVAL } else { WORKER_REPORT_INTERVAL };
            }
            query.wait_ms = (report_at - now).as_millis() as u32 + 1;
            query.known_readiness = readiness::encode(known_readiness);
            known_readiness = tokio::select! {
                readiness = self.await_change(node, partition, &query) => readiness,
                never = self.wake_polls_repeatedly(index, known_readiness) => match never {},
            };
            // `update` returns whether the readiness has changed.
            if self.hints.lock()[index].update(known_readiness)
                && matches!(known_readiness, None | Some(Readiness::Ready(_)))
            {
                self.waiting_polls.wake_one_for_partition(index);
            }
        }
    }

    /// Runs the query. Returns `None` if it fails, after a pause if the readiness was unknown before.
    async fn await_change(&self, node: &Node, partition: &Partition, query: &AwaitReadinessQuery) -> Option<Readiness> {
        if let Some(replica) = partition.replica_if_leader()
            && let Ok(encoded_readiness) = query.wait_for_change(&replica, Some(self.waiting_polls.clone())).await
        {
            return readiness::decode(encoded_readiness);
        }
        let response = node
            .query_partition(partition, query, CallContext::with_timeout(QUERY_TIMEOUT))
            .await
            .ok()
            .and_then(readiness::decode);
        if response.is_none() && readiness::decode(query.known_readiness).is_none() {
            tokio::time::sleep(QUERY_RETRY_DELAY).await;
        }
        response
    }

    /// Wakes one poll after another for a partition that may have work to deliver. That work can become available
    /// without a new hint, for example at the end of a new leader's grace period.
    async fn wake_polls_repeatedly(&self, partition: usize, readiness: Option<Readiness>) -> Infallible {
        if matches!(readiness, Some(Readiness::Empty | Readiness::Limited)) {
            return std::future::pending().await;
        }
        let mut pause = WAKE_AGAIN_DELAY_MIN;
        loop {
            tokio::time::sleep(pause).await;
            self.waiting_polls.wake_one_for_partition(partition);
            pause = (pause * 2).min(WAKE_AGAIN_DELAY_MAX);
        }
    }

    fn polling_workers(&self) -> Vec<PollingWorker> {
        let workers = self.workers.lock();
        let reported = workers.iter().take(REPORTED_WORKERS_MAX);
        reported
            .map(|(name, worker)| PollingWorker {
                executor: name.to_string(),
                time_without_poll_ms: worker.time_without_poll().as_millis() as u32,
                handler_count: worker.handler_count,
            })
            .collect()
    }
}

impl WorkerPresence {
    fn time_without_poll(&self) -> Duration {
        if self.open_polls > 0 { Duration::ZERO } else { self.last_poll_ended_at.elapsed() }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut workers = self.watch.workers.lock();
        if let Some(worker) = workers.get_mut(&self.executor) {
            worker.open_polls -= 1;
            worker.last_poll_ended_at = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn workers_are_idle_only_while_a_poll_for_their_topics_has_long_been_waiting() {
        let watch = Arc::new(ReadinessWatch::new(WatchKey::default(), 1, true));
        watch
            .workers
            .lock()
            .insert("a".into(), WorkerPresence { open_polls: 0, last_poll_ended_at: Instant::now(), handler_count: 1 });
        let watches = ReadinessWatches::default();
        watches.0.lock().insert(WatchKey::default(), watch.clone());
        let mut poll = watch.waiting_polls.wait(Hello::default(), std::future::pending()).boxed();
        assert!((&mut poll).now_or_never().is_none());
        assert!(!watches.is_worker_idle("a"));
        tokio::time::advance(IDLE_AFTER).await;
        assert!(watches.is_worker_idle("a"));
        assert!(!watches.is_worker_idle("a worker of other topics"));
        drop(poll);
        assert!(!watches.is_worker_idle("a"));
    }
}
