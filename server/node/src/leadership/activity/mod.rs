//! The recent work of each topic, in the partitions that this node has led. It is kept in memory. In this file, a
//! *minute* is a topic's counters and most frequent errors for one minute.
//!
//! Each dispatcher keeps a topic's counters for each minute, and hands them over on request and at the end of its term.
//! The sum over all nodes therefore does not depend on changes of leaders.
//!
//! A topic's **reference minutes** are the few minutes that show the speed of its executors and its latest outcomes.
//! They are kept beyond [`RETENTION`], so the speed of a topic that runs once a night is still known the next night.

mod saved_speeds;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use scheduler::dispatcher::{MinuteActivity, Topic};
use scheduler::time::{Delay, Timestamp};

use super::canary;
pub use summary::{ExecutorSpeed, NodeActivitySummary, RecentActivity};

/// How long every minute is kept, with its errors.
pub const RETENTION: Delay = Delay::from_secs(6 * 3_600);
/// The interval between the samples of waiting triggers.
pub const BACKLOG_SAMPLE_INTERVAL_MS: u64 = 10_000;

/// The limits for all topics together. Reference minutes are kept in addition.
const LIMITS: HistoryLimits = HistoryLimits { topics: 20_000, minutes: 131_072, errors: 20_000 };

struct HistoryLimits {
    topics: usize,
    minutes: usize,
    errors: usize,
}

/// The minutes of all topics. Clones share them.
#[derive(Clone, Debug)]
pub struct ActivityHistory {
    counting_since: Timestamp,
    topics: Arc<Mutex<BTreeMap<TopicName, TopicHistory>>>,
}

/// A namespace and a topic.
type TopicName = (Arc<str>, Arc<str>);

#[derive(Debug, Default)]
struct TopicHistory {
    /// Oldest first.
    minutes: Vec<MinuteActivity>,
    /// Minutes before this time were dropped to make room.
    complete_from_ms: u64,
}

impl ActivityHistory {
    pub fn new(counting_since: Timestamp) -> ActivityHistory {
        ActivityHistory { counting_since, topics: Arc::default() }
    }

    /// Adds the minutes of a dispatcher.
    pub fn record(&self, activity: Vec<(Arc<Topic>, Vec<MinuteActivity>)>) {
        for (topic, minutes) in activity {
            self.add(topic.namespace.clone(), topic.name.clone(), minutes);
        }
    }

    /// Adds a partition's sample of the triggers that are due and not dispatched.
    pub fn record_backlog_sample(&self, namespace: &str, topic: &str, now: Timestamp, count: u64) {
        let mut minute = MinuteActivity::empty_at(now);
        // The list has one item per sample interval of the minute. Zeros move this sample to its index.
        minute.backlog_samples =
            vec![0; (now.as_millis() % MinuteActivity::MINUTE_MS / BACKLOG_SAMPLE_INTERVAL_MS) as usize];
        minute.backlog_samples.push(count);
        self.add(namespace.into(), topic.into(), [minute]);
    }

    fn add(&self, namespace: Arc<str>, topic: Arc<str>, minutes: impl IntoIterator<Item = MinuteActivity>) {
        if *namespace == *canary::NAMESPACE {
            return;
        }
        let mut topics = self.topics.lock();
        let stored = &mut topics.entry((namespace, topic)).or_default().minutes;
        minutes.into_iter().for_each(|minute| insert_or_merge_minute(stored, minute));
    }

    /// Returns the time from which a topic's minutes are complete, and those minutes.
    pub fn retention_start_and_minutes(
        &self,
        namespace: &str,
        topic: &str,
        now: Timestamp,
    ) -> (Timestamp, Vec<MinuteActivity>) {
        let topics = self.topics.lock();
        let history = topics.get(&(namespace.into(), topic.into()));
        let from_ms = first_minute_within(now, RETENTION).max(history.map_or(0, |history| history.complete_from_ms));
        let minutes =
            history.into_iter().flat_map(|history| &history.minutes).filter(|minute| minute.start_ms >= from_ms);
        (Timestamp::from_millis(from_ms), minutes.cloned().collect())
    }

    /// Returns the time at which this node began to count.
    pub fn counting_since(&self) -> Timestamp {
        self.counting_since
    }

    /// Returns a summary of each topic in the wanted namespaces.
    pub fn summaries(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<NodeActivitySummary> {
        let topics = self.topics.lock();
        let wanted = topics.iter().filter(|((namespace, _), _)| is_wanted(namespace));
        wanted
            .map(|((namespace, topic), history)| NodeActivitySummary::from_minutes(namespace, topic, &history.minutes))
            .collect()
    }

    /// Drops what is too old, and then the oldest minutes and errors of the topics that exceed an equal part of the
    /// limits.
    pub fn trim(&self, now: Timestamp) {
        self.trim_to(now, &LIMITS);
    }

    fn trim_to(&self, now: Timestamp, limits: &HistoryLimits) {
        let mut topics = self.topics.lock();
        let retained_from_ms = first_minute_within(now, RETENTION);
        if topics.len() > limits.topics {
            let by_last_minute = |(name, history): (&TopicName, &TopicHistory)| {
                (history.minutes.last().map(|minute| minute.start_ms), name.clone())
            };
            let mut by_age: Vec<_> = topics.iter().map(by_last_minute).collect();
            by_age.sort_unstable();
            by_age[..by_age.len() - limits.topics].iter().for_each(|(_, name)| _ = topics.remove(name));
        }
        let kept = || topics.values().map(|history| minutes_since(&history.minutes, retained_from_ms));
        let minutes_max = fair_size_limit(kept().map(<[MinuteActivity]>::len).collect(), limits.minutes);
        let errors = |minutes: &[MinuteActivity]| minutes.iter().map(|minute| minute.errors.len()).sum();
        let errors_max = fair_size_limit(kept().map(errors).collect(), limits.errors);
        topics.retain(|_, history| {
            history.trim(now, minutes_max, errors_max);
            !history.minutes.is_empty()
        });
    }
}

impl TopicHistory {
    fn trim(&mut self, now: Timestamp, minutes_max: usize, mut errors_left: usize) {
        let kept = minutes_since(&self.minutes, first_minute_within(now, RETENTION));
        if let Some(dropped) = kept.iter().rev().nth(minutes_max) {
            self.complete_from_ms = self.complete_from_ms.max(dropped.start_ms + MinuteActivity::MINUTE_MS);
        }
        let from_ms = first_minute_within(now, RETENTION).max(self.complete_from_ms);
        if self.minutes.first().is_some_and(|first| first.start_ms < from_ms) {
            let reference_starts = summary::reference_minute_starts(&self.minutes);
            self.minutes.retain(|minute| minute.start_ms >= from_ms || reference_starts.contains(&minute.start_ms));
        }
        self.minutes.shrink_to(self.minutes.len() + self.minutes.len() / 4);
        for minute in self.minutes.iter_mut().rev() {
            let allowed = if minute.start_ms < from_ms { 0 } else { errors_left };
            if minute.errors.len() > allowed {
                minute.errors.sort_by_key(|error| std::cmp::Reverse(error.count));
                minute.errors.truncate(allowed);
                minute.errors.shrink_to_fit();
            }
            errors_left -= minute.errors.len();
        }
    }
}

/// Adds a minute to a list that is in order.
pub fn insert_or_merge_minute(minutes: &mut Vec<MinuteActivity>, minute: MinuteActivity) {
    match minutes.binary_search_by_key(&minute.start_ms, |stored| stored.start_ms) {
        Ok(index) => minutes[index].add(minute),
        Err(index) => minutes.insert(index, minute),
    }
}

/// Returns the start of the first minute that began at most `age` ago.
fn first_minute_within(now: Timestamp, age: Delay) -> u64 {
    now.as_millis().saturating_sub(age.as_millis()).next_multiple_of(MinuteActivity::MINUTE_MS)
}

fn minutes_since(minutes: &[MinuteActivity], start_ms: u64) -> &[MinuteActivity] {
    &minutes[minutes.partition_point(|minute| minute.start_ms < start_ms)..]
}

/// Returns the largest size to which all `sizes` can be cut so that their sum is at most `total`.
fn fair_size_limit(mut sizes: Vec<usize>, mut total: usize) -> usize {
    sizes.sort_unstable();
    for (index, size) in sizes.iter().enumerate() {
        let equal_part = total / (sizes.len() - index);
        if *size > equal_part {
            return equal_part;
        }
        total -= size;
    }
    usize::MAX
}
