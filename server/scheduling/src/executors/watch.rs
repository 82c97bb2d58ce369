//! Tracks which partitions have work for the polls of this node.
//!
//! All polls for the same topics share one watch. It keeps a query open at the leader of each partition, and ends a few
//! seconds after the last poll.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use node::Node;
use node::call::Call;
use node::partition::Partition;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::readiness::{self, AwaitReadiness, Worker};
use super::selection::Hint;

/// The interval at which a watch reports its workers to each partition. It is also the longest wait of one query.
const REPORT_EVERY: Duration = Duration::from_secs(2);
/// A watch remembers a worker for this long after its last poll, so that every partition gets a report of that poll.
const REMEMBER_FOR: Duration = Duration::from_millis(2_500);
const PRUNE_EVERY: Duration = Duration::from_millis(500);
/// The timeout of a query. It leaves the leader time to respond after [`REPORT_EVERY`].
const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause after a failed query.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The most watches on one node. Polls for further sets of topics ask the partitions in turn.
const WATCHES_MAX: usize = 1_024;
/// The most workers in one report. A partition remembers no more.
const REPORTED_MAX: usize = 1_024;

/// A namespace, and sorted topics.
type Key = (Arc<str>, Vec<Arc<str>>);

/// The watches of one node. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Watches(Arc<Mutex<HashMap<Key, Arc<Watch>>>>);

/// The state of all partitions for one set of topics.
pub(super) struct Watch {
    key: Key,
    hints: watch::Sender<Vec<Hint>>,
    /// For each partition, the queue of polls that want its work. Without it, every waiting poll would open a session
    /// for each job.
    queues: Vec<tokio::sync::Mutex<()>>,
    /// For each partition, the value of `asks` when a poll last asked it.
    asked: Vec<AtomicU64>,
    asks: AtomicU64,
    workers: Mutex<HashMap<Arc<str>, Presence>>,
}

struct Presence {
    open_polls: usize,
    last_ended: Instant,
    handlers: u32,
}

/// Keeps a watch running for the duration of one poll.
pub(super) struct Subscription {
    pub watch: Arc<Watch>,
    executor: Arc<str>,
}

impl Watches {
    /// Joins the watch of these topics, and starts it if necessary.
    pub fn subscribe(
        &self,
        node: &Node,
        namespace: &Arc<str>,
        topics: &[Arc<str>],
        executor: &Arc<str>,
        handlers: u32,
    ) -> Subscription {
        let mut key = (namespace.clone(), topics.to_vec());
        key.1.sort_unstable();
        key.1.dedup();
        let mut watches = self.0.lock();
        let running = watches.get(&key).cloned();
        let starts = running.is_none() && watches.len() < WATCHES_MAX;
        let watch = running.unwrap_or_else(|| Arc::new(Watch::new(key, node.partitions().len())));
        let new = Presence { open_polls: 0, last_ended: Instant::now(), handlers };
        watch
            .workers
            .lock()
            .entry(executor.clone())
            .and_modify(|it| it.handlers = handlers)
            .or_insert(new)
            .open_polls += 1;
        if starts {
            watches.insert(watch.key.clone(), watch.clone());
            tokio::spawn(self.clone().run(node.clone(), watch.clone()));
        }
        Subscription { watch, executor: executor.clone() }
    }

    async fn run(self, node: Node, watch: Arc<Watch>) {
        let mut partitions = FuturesUnordered::new();
        for partition in node.partitions() {
            partitions.push(watch.follow(&node, partition));
        }
        tokio::select! {
            _ = partitions.next() => {}
            () = self.expire(&watch) => {}
            () = node.stopping() => {}
        }
    }

    /// Waits until a watch has no workers, and removes it.
    async fn expire(&self, watch: &Watch) {
        loop {
            tokio::time::sleep(PRUNE_EVERY).await;
            let mut watches = self.0.lock();
            let mut workers = watch.workers.lock();
            workers.retain(|_, worker| worker.idle() < REMEMBER_FOR);
            if workers.is_empty() {
                watches.remove(&watch.key);
                return;
            }
        }
    }
}

impl Watch {
    fn new(key: Key, partitions: usize) -> Watch {
        // Start at a random partition, or a worker that polls rarely would always begin with the same one.
        let first = uuid::Uuid::now_v7().as_u128() as usize % partitions;
        Watch {
            key,
            hints: watch::Sender::new(vec![Hint::default(); partitions]),
            queues: (0..partitions).map(|_| tokio::sync::Mutex::new(())).collect(),
            asked: (0..partitions).map(|place| AtomicU64::new(((place + first) % partitions) as u64)).collect(),
            asks: AtomicU64::new(partitions as u64),
            workers: Mutex::default(),
        }
    }

    /// Returns the hints by partition.
    pub fn hints(&self) -> watch::Receiver<Vec<Hint>> {
        self.hints.subscribe()
    }

    pub fn hint(&self, partition: usize) -> Hint {
        self.hints.borrow()[partition]
    }

    pub fn queue(&self, partition: usize) -> &tokio::sync::Mutex<()> {
        &self.queues[partition]
    }

    /// Returns a number that is lowest for the partition that was asked least recently.
    pub fn last_asked(&self, partition: usize) -> u64 {
        self.asked[partition].load(Ordering::Relaxed)
    }

    pub fn record_ask(&self, partition: usize) {
        self.asked[partition].store(self.asks.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Keeps the hint of one partition up to date, until dropped.
    async fn follow(&self, node: &Node, partition: &Partition) {
        let place = partition.number() as usize;
        let topics = self.key.1.iter().map(|topic| topic.to_string()).collect();
        let mut query = AwaitReadiness { namespace: self.key.0.to_string(), topics, ..AwaitReadiness::default() };
        let mut report_at = Instant::now();
        loop {
            let now = Instant::now();
            query.workers.clear();
            if now >= report_at {
                (query.workers, report_at) = (self.report(), now + REPORT_EVERY);
            }
            query.wait_ms = (report_at - now).as_millis() as u32 + 1;
            let answer = node.at(partition, &query, Call::within(QUERY_TIMEOUT)).await;
            let readiness = answer.as_ref().ok().and_then(|number| readiness::decode(*number));
            query.known = readiness::encode(readiness);
            self.hints.send_if_modified(|hints| hints[place].update(readiness));
            if readiness.is_none() {
                tokio::time::sleep(RETRY_AFTER).await;
                report_at = now;
            }
        }
    }

    fn report(&self) -> Vec<Worker> {
        let workers = self.workers.lock();
        let reported = workers.iter().take(REPORTED_MAX);
        reported
            .map(|(name, it)| Worker {
                executor: name.to_string(),
                idle_ms: it.idle().as_millis() as u32,
                handlers: it.handlers,
            })
            .collect()
    }
}

impl Presence {
    fn idle(&self) -> Duration {
        if self.open_polls > 0 { Duration::ZERO } else { self.last_ended.elapsed() }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut workers = self.watch.workers.lock();
        if let Some(worker) = workers.get_mut(&self.executor) {
            worker.open_polls -= 1;
            worker.last_ended = Instant::now();
        }
    }
}
