//! Estimates whether a worker's unary poll would receive work.

use std::collections::BTreeSet;

use super::deliver::earlier;
use super::priority::LANES_BY_PRIORITY;
use super::shares::EXECUTOR_PRESENCE_TTL;
use super::types::{Hello, RowSource, TopicName, WaitCause};
use super::{Dispatcher, TopicState};
use crate::lane::TopicId;
use crate::store::StoreError;
use crate::time::{Now, Uptime};

/// Whether a partition has work for a poll of some topics. A lower value is more urgent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readiness {
    /// Work may be waiting, with this priority at best: 0 is high, 1 is normal and 2 is low.
    Ready(u8),
    /// Work may be waiting, but a rate or concurrency limit holds it back.
    Limited,
    /// Certainly no work, until the dispatcher's next event, such as an applied entry.
    #[default]
    Empty,
}

impl Dispatcher {
    /// Returns the topics that polls have visited since the last call. The readiness of the others has not changed.
    pub fn take_visited_topics(&mut self) -> BTreeSet<TopicName> {
        std::mem::take(&mut self.topics.visited)
    }

    /// Returns the readiness of a topic, and the time at which to poll and ask again even without an event.
    ///
    /// A poll that waits for work has no session in the dispatcher. Without `is_polled`, its topic would seem to have
    /// no executor. A topic that only streams serve counts as empty, so that its work causes no notices.
    pub fn record_polls_and_get_readiness(
        &mut self,
        now: Uptime,
        name: &TopicName,
        is_polled: bool,
    ) -> (Readiness, Option<Uptime>) {
        let topic = self.topics.find_without_activating(name);
        let Some(topic) = topic.filter(|topic| is_polled || topic.shards.members().is_empty()) else {
            return (Readiness::Empty, None);
        };
        let mut report_share_at = None;
        if let Some(limit_share) = topic.limit_share.as_mut().filter(|_| is_polled) {
            report_share_at = (limit_share.has_executor_until <= now).then_some(now);
            limit_share.has_executor_until = now.after(EXECUTOR_PRESENCE_TTL);
        }
        let Some(priority) = topic.highest_priority_with_backlog() else { return (Readiness::Empty, report_share_at) };
        let (limit, until) = topic.reached_limit(now).unzip();
        // In its grace period, a new leader waits for executors to report the leases that they hold.
        let grace = (now < self.failover_grace_end).then_some(WaitCause::Grace);
        // Record why the work waits, so that a late delivery is counted under that cause.
        if let Some(cause) = limit.or(grace).filter(|_| is_polled) {
            (0..topic.lanes.len()).for_each(|index| topic.set_or_clear_wait_cause(index, cause));
        }
        let readiness = limit.map_or(Readiness::Ready(priority as u8), |_| Readiness::Limited);
        (readiness, earlier(report_share_at, until.flatten()))
    }

    /// Returns whether a topic's workers should report their [`Occupancy`](super::Occupancy).
    pub fn wants_idle_executor(&self, (namespace, name): &TopicName) -> bool {
        self.topics.find_by_name(namespace, name).is_some_and(TopicState::wants_idle_executor)
    }

    /// Returns whether one of them should be drained, because jobs have waited too long to run alone.
    pub fn wants_drain(&self, now: Now, (namespace, name): &TopicName) -> bool {
        self.topics.find_by_name(namespace, name).is_some_and(|topic| topic.wants_drain(now))
    }

    /// Returns whether retries of a topic may be waiting.
    pub fn has_waiting_retries(&self, (namespace, name): &TopicName) -> bool {
        let mut lanes = self.topics.find_by_name(namespace, name).into_iter().flat_map(|topic| &topic.lanes);
        lanes.any(|lane| lane.id.class().is_retry() && lane.has_backlog())
    }

    /// Looks for a first row in the lanes that have new marks, and that no session makes the dispatcher read. Otherwise
    /// every waiting worker would ask a new leader for work.
    pub(super) fn verify_backlogs(&mut self, source: &dyn RowSource) -> Result<(), StoreError> {
        for id in self.topics.active_ids_where(|topic| topic.has_new_marks && topic.shards.members().is_empty()) {
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            for index in 0..topic.lanes.len() {
                let lane = &mut topic.lanes[index];
                lane.skip_ended(lane.last_fired_position(self.watermark), source)?;
                if !lane.has_backlog() {
                    topic.set_or_clear_wait_cause(index, WaitCause::NoExecutor);
                }
            }
            topic.has_new_marks = false;
        }
        Ok(())
    }

    /// Removes the topics without work from the request (`hello`) of a poll, so that its session costs nothing in those
    /// topics. Topics with shares stay, because a share records that workers poll. All stay if the request names
    /// earlier polls whose responses were lost, because their work may become available again.
    pub fn remove_topics_without_work(&self, hello: &mut Hello) {
        hello.topics.retain(|name| {
            let topic = self.topics.find_by_name(&hello.namespace, name);
            !hello.lost_poll_ids.is_empty()
                || topic.is_some_and(|topic| {
                    topic.highest_priority_with_backlog().is_some()
                        || topic.limit_share.is_some()
                        || topic.wants_idle_executor()
                })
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

    pub(super) fn reached_limit(&self, now: Uptime) -> Option<(WaitCause, Option<Uptime>)> {
        let reserved_until = self.end_of_reservation(now);
        if self.free_concurrency_slots().is_some_and(|free| free == 0 || reserved_until.is_some()) {
            return Some((WaitCause::Concurrency, reserved_until));
        }
        let millitokens_per_second = self.partition_rate_limit_milli()?;
        // The partition has no share of the rate, or is about to give some of it away.
        if self.is_rate_share_unusable() || reserved_until.is_some() {
            return Some((WaitCause::RateLimit, reserved_until));
        }
        let mut bucket = self.delivery_bucket;
        (bucket.refill_and_count_tokens(now, millitokens_per_second) == 0)
            .then(|| (WaitCause::RateLimit, Some(bucket.next_token_at(millitokens_per_second))))
    }
}
