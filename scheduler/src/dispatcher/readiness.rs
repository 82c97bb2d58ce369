//! Estimates whether a worker's unary poll would receive work, without reading a row.

use std::sync::Arc;

use super::deliver::earlier;
use super::priority::LANES_BY_PRIORITY;
use super::shares::EXECUTOR_PRESENCE_TTL;
use super::types::{Hello, WaitCause};
use super::{Dispatcher, TopicState};
use crate::lane::TopicId;
use crate::time::Uptime;

/// Whether a partition has work for a poll of some topics. A lower value is more urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readiness {
    /// Work may be waiting, with this priority at best: 0 is high, 1 is normal and 2 is low.
    Ready(u8),
    /// Work may be waiting, but a rate or concurrency limit holds it back.
    Limited,
    /// Certainly no work, until the dispatcher's next event, such as an applied entry.
    Empty,
}

impl Dispatcher {
    /// Records that workers poll these topics. Returns their most urgent readiness, and the time at which it may change
    /// without an event.
    ///
    /// A poll that waits for work has no session in the dispatcher. Without this record, its topics would seem to have
    /// no executor.
    pub fn record_polls_and_get_readiness(
        &mut self,
        now: Uptime,
        namespace: &Arc<str>,
        topics: &[Arc<str>],
    ) -> (Readiness, Option<Uptime>) {
        // In its grace period, a new leader waits for executors to report the leases that they hold.
        let grace = (now < self.failover_grace_end).then_some(WaitCause::Grace);
        let mut readiness = Readiness::Empty;
        let mut changes_at = None;
        for name in topics {
            let Some(topic) = self.topics.find_by_name_mut(namespace, name) else { continue };
            if let Some(limit_share) = &mut topic.limit_share {
                limit_share.has_executor_until = now.after(EXECUTOR_PRESENCE_TTL);
            }
            let Some(priority) = topic.highest_priority_with_backlog() else { continue };
            let (limit, until) = topic.reached_limit(now).unzip();
            // Record why the work waits, so that a late delivery is counted under that cause.
            if let Some(cause) = limit.or(grace) {
                (0..topic.lanes.len()).for_each(|index| topic.set_or_clear_wait_cause(index, cause));
            }
            readiness = readiness.min(limit.map_or(Readiness::Ready(priority as u8), |_| Readiness::Limited));
            changes_at = earlier(changes_at, until.flatten());
        }
        (readiness, changes_at)
    }

    /// Returns whether retries of these topics may be waiting.
    pub fn has_waiting_retries(&self, namespace: &Arc<str>, topics: &[Arc<str>]) -> bool {
        let topics = topics.iter().filter_map(|name| self.topics.find_by_name(namespace, name));
        let mut lanes = topics.flat_map(|topic| &topic.lanes);
        lanes.any(|lane| lane.id.class().is_retry() && lane.has_backlog())
    }

    /// Removes the topics without work from the request (`hello`) of a poll, so that its session costs nothing in those
    /// topics. Topics with shares stay, because a share records that workers poll. All stay if the request names
    /// earlier polls whose responses were lost, because their work may become available again.
    pub fn remove_topics_without_work(&self, hello: &mut Hello) {
        hello.topics.retain(|name| {
            let topic = self.topics.find_by_name(&hello.namespace, name);
            !hello.lost_poll_ids.is_empty()
                || topic
                    .is_some_and(|topic| topic.highest_priority_with_backlog().is_some() || topic.limit_share.is_some())
        });
    }

    /// Returns the limit that allows a topic no delivery now, with the time at which that changes without an event.
    pub fn reached_limit(&self, now: Uptime, id: TopicId) -> Option<(WaitCause, Option<Uptime>)> {
        self.topics.get(&id)?.reached_limit(now)
    }
}

impl TopicState {
    /// Returns the highest priority that may have work, unless the topic is paused.
    fn highest_priority_with_backlog(&self) -> Option<usize> {
        let priority =
            LANES_BY_PRIORITY.iter().position(|lanes| lanes.iter().any(|&lane| self.lanes[lane].has_backlog()));
        priority.filter(|_| !self.info.settings.paused)
    }

    fn reached_limit(&self, now: Uptime) -> Option<(WaitCause, Option<Uptime>)> {
        if self.free_concurrency_slots() == Some(0) {
            return Some((WaitCause::Concurrency, None));
        }
        let millitokens_per_second = self.partition_rate_limit_milli()?;
        // The partition has no share of the rate, or is about to give some of it away.
        if self.is_rate_share_unusable() {
            return Some((WaitCause::RateLimit, None));
        }
        let mut bucket = self.delivery_bucket;
        (bucket.refill_and_count_tokens(now, millitokens_per_second) == 0)
            .then(|| (WaitCause::RateLimit, Some(bucket.next_token_at(millitokens_per_second))))
    }
}
