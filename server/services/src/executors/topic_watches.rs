//! Tracks which partitions have work for each topic that is polled at this node, and wakes one waiting poll for each.
//!
//! A *hint* is the last readiness that a partition's leader has reported for a topic. A topic without work costs no
//! time here.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use node::concurrent::spawn;
use node::leadership::dispatch::{TopicReadiness, WaitingPolls};
use parking_lot::Mutex;
use scheduler::dispatcher::{Readiness, TopicName};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

use super::selection::ReadinessHint;

/// The first and the longest pause before another poll asks a partition that still seems to have work.
const WAKE_AGAIN_DELAY_MIN: Duration = Duration::from_millis(20);
const WAKE_AGAIN_DELAY_MAX: Duration = Duration::from_millis(100);
/// The most polls that ask without a hint at once. Thousands would delay the very reports that they lack.
const BLIND_POLLS_MAX: usize = 8;

/// The topics that have waiting work in one partition.
type ReadyTopics = HashMap<TopicName, TopicReadiness>;

/// The watches of one node.
pub(super) struct TopicWatches {
    pub waiting_polls: Arc<WaitingPolls>,
    tables: Mutex<Tables>,
    blind_polls: Semaphore,
}

struct Tables {
    watches: HashMap<TopicName, Arc<TopicWatch>>,
    /// By partition, for the first hints of new watches. `None` while its leader does not report.
    ready_topics: Vec<Option<ReadyTopics>>,
}

/// The state of all partitions for one topic.
struct TopicWatch {
    name: TopicName,
    hints: watch::Sender<Vec<TopicHint>>,
}

#[derive(Clone, Copy, PartialEq)]
struct TopicHint {
    readiness: Option<TopicReadiness>,
    /// Grows with every change.
    version: u64,
}

impl TopicHint {
    fn has_work(&self) -> bool {
        self.readiness.is_some_and(|readiness| matches!(readiness.work, Readiness::Ready(_)))
    }

    fn wants_idle_executor(&self) -> bool {
        self.readiness.is_some_and(|readiness| readiness.wants_idle_executor)
    }

    fn may_have_work(&self) -> bool {
        self.has_work() || self.wants_idle_executor()
    }
}

impl TopicWatches {
    pub fn new(partitions: usize) -> TopicWatches {
        let tables = Tables { watches: HashMap::new(), ready_topics: vec![None; partitions] };
        TopicWatches {
            waiting_polls: Arc::default(),
            tables: Mutex::new(tables),
            blind_polls: Semaphore::new(BLIND_POLLS_MAX),
        }
    }

    /// Returns the watches of these topics, and starts the missing ones.
    pub fn watch_all(&self, names: impl Iterator<Item = TopicName>) -> PolledTopics {
        let Tables { watches, ready_topics } = &mut *self.tables.lock();
        let start = |name: &TopicName| {
            let hint = |topics| TopicHint { readiness: readiness_in(topics, name), version: 0 };
            let (hints, receiver) = watch::channel(ready_topics.iter().map(hint).collect());
            spawn(wake_polls_repeatedly(name.clone(), receiver, self.waiting_polls.clone()));
            Arc::new(TopicWatch { name: name.clone(), hints })
        };
        // Start at a random partition, or a worker that polls rarely would always begin with the same one.
        let count = ready_topics.len() as u64;
        let first = uuid::Uuid::now_v7().as_u128() as u64 % count;
        PolledTopics {
            watches: names.map(|name| watches.entry(name).or_insert_with_key(start).clone()).collect(),
            last_ask_numbers: (0..count).map(|index| AtomicU64::new((index + first) % count)).collect(),
            ask_count: AtomicU64::new(count),
        }
    }

    /// Ends the watches that no poll uses. With the last one, the node stops following the leaders.
    pub fn remove_unused(&self) {
        let mut tables = self.tables.lock();
        tables.watches.retain(|_, watch| Arc::strong_count(watch) > 1);
        if tables.watches.is_empty() {
            tables.ready_topics.fill(None);
        }
    }

    /// Lets a few polls ask partitions blindly, while a leader does not report.
    pub fn permit_blind_asks(&self) -> Option<SemaphorePermit<'_>> {
        let lacks_reports = self.tables.lock().ready_topics.iter().any(Option::is_none);
        lacks_reports.then(|| self.blind_polls.try_acquire().ok())?
    }

    /// Replaces all hints of a partition.
    pub fn replace_partition(&self, partition: usize, topics: Option<ReadyTopics>) {
        let mut tables = self.tables.lock();
        for watch in tables.watches.values() {
            self.update_and_wake(watch, partition, readiness_in(&topics, &watch.name));
        }
        tables.ready_topics[partition] = topics;
    }

    pub fn set_hint(&self, partition: usize, topic: &TopicName, readiness: TopicReadiness) {
        let mut tables = self.tables.lock();
        if let Some(topics) = &mut tables.ready_topics[partition] {
            if readiness == TopicReadiness::default() {
                topics.remove(topic);
            } else {
                topics.insert(topic.clone(), readiness);
            }
        }
        if let Some(watch) = tables.watches.get(topic) {
            self.update_and_wake(watch, partition, Some(readiness));
        }
    }

    fn update_and_wake(&self, watch: &TopicWatch, partition: usize, readiness: Option<TopicReadiness>) {
        let old = watch.hints.borrow()[partition];
        if old.readiness == readiness {
            return;
        }
        let new = TopicHint { readiness, version: old.version + 1 };
        watch.hints.send_modify(|hints| hints[partition] = new);
        if new.wants_idle_executor() && !old.wants_idle_executor() {
            self.waiting_polls.end_waits_for(&watch.name);
        } else if new.has_work() {
            self.waiting_polls.wake_one_for_partition(&watch.name, partition);
        }
    }
}

fn readiness_in(topics: &Option<ReadyTopics>, name: &TopicName) -> Option<TopicReadiness> {
    topics.as_ref().map(|topics| topics.get(name).copied().unwrap_or_default())
}

/// Wakes one poll after another for each partition that keeps its work, until the watch ends. That work can become
/// available without a new hint, for example at the end of a new leader's grace period.
async fn wake_polls_repeatedly(name: TopicName, mut hints: watch::Receiver<Vec<TopicHint>>, polls: Arc<WaitingPolls>) {
    let mut pause = WAKE_AGAIN_DELAY_MIN;
    while hints.wait_for(|hints| hints.iter().any(TopicHint::may_have_work)).await.is_ok() {
        let before = hints.borrow().clone();
        tokio::time::sleep(pause).await;
        let Ok(has_changed) = hints.has_changed() else { return };
        pause = if has_changed { WAKE_AGAIN_DELAY_MIN } else { (pause * 2).min(WAKE_AGAIN_DELAY_MAX) };
        for (partition, hint) in hints.borrow().iter().enumerate() {
            if hint.may_have_work() && *hint == before[partition] {
                polls.wake_one_for_partition(&name, partition);
            }
        }
    }
}

/// The shared state of all polls for one set of topics.
pub(super) struct PolledTopics {
    watches: Vec<Arc<TopicWatch>>,
    /// For each partition, the value of `ask_count` when a poll last asked it.
    last_ask_numbers: Vec<AtomicU64>,
    ask_count: AtomicU64,
}

impl PolledTopics {
    pub fn names(&self) -> impl Iterator<Item = &TopicName> {
        self.watches.iter().map(|watch| &watch.name)
    }

    /// Returns the most urgent hint of each partition.
    pub fn hints(&self, reports_occupancy: bool) -> Vec<ReadinessHint> {
        let empty = ReadinessHint { readiness: Some(Readiness::Empty), version: 0 };
        let mut combined = vec![empty; self.last_ask_numbers.len()];
        for watch in &self.watches {
            for (combined, hint) in combined.iter_mut().zip(watch.hints.borrow().iter()) {
                combined.readiness = combined.readiness.min(hint.readiness.map(|it| it.for_worker(reports_occupancy)));
                combined.version += hint.version;
            }
        }
        combined
    }

    /// Returns whether jobs wait to run alone in any partition.
    pub fn wants_idle_executor(&self) -> bool {
        self.watches.iter().any(|watch| watch.hints.borrow().iter().any(TopicHint::wants_idle_executor))
    }

    /// Returns the partitions that want reports of occupancy. If any of them want a drain, returns only those.
    pub fn partitions_for_report(&self, includes_unknown: bool) -> Vec<usize> {
        let partitions_where = |test: &dyn Fn(Option<TopicReadiness>) -> bool| -> Vec<usize> {
            let passes = |&index: &usize| self.watches.iter().any(|watch| test(watch.hints.borrow()[index].readiness));
            (0..self.last_ask_numbers.len()).filter(passes).collect()
        };
        let overdue = partitions_where(&|hint| hint.is_some_and(|readiness| readiness.wants_drain));
        if !overdue.is_empty() {
            return overdue;
        }
        partitions_where(&|hint| hint.map_or(includes_unknown, |readiness| readiness.wants_idle_executor))
    }

    /// Returns a topic and a partition that are known to have work.
    pub fn find_work(&self) -> Option<(&TopicName, usize)> {
        self.watches
            .iter()
            .find_map(|watch| Some((&watch.name, watch.hints.borrow().iter().position(TopicHint::has_work)?)))
    }

    /// Returns a number that is lowest for the partition that was asked least recently.
    pub fn last_asked_sequence(&self, partition: usize) -> u64 {
        self.last_ask_numbers[partition].load(Ordering::Relaxed)
    }

    pub fn record_ask(&self, partition: usize) {
        self.last_ask_numbers[partition].store(self.ask_count.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }
}
