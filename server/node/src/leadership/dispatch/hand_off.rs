//! Hands new work to a poll that waits on this node, and publishes the readiness of the remaining work to all nodes.
//!
//! A **poll** is a worker's single call for work, as opposed to a stream. The **readiness** of a topic states whether a
//! poll for it would find work in this partition.
//!
//! A retry should not return to a broken worker. So it goes to the worker that has caused no retry for the longest
//! time. If that one does not wait here, the polls of this node **yield**: those of other nodes get a head start.

use std::time::Instant;

use scheduler::dispatcher::{Readiness, TopicName};
use scheduler::store::StoreError;
use scheduler::time::{Delay, Uptime};

use super::inputs::PendingProposals;
use super::waiting_polls::WaitingPoll;
use super::{DispatchLoop, TopicReadiness, Wakeup};

/// The time in which a poll at another node can take a retry.
const YIELD_FOR: Delay = Delay::from_millis(20);

impl DispatchLoop {
    /// Serves the polls of the topics that the dispatcher has visited. Returns when to call this again, because a
    /// readiness may change, or a yield end, merely as time passes.
    pub(super) fn hand_off_and_publish(
        &mut self,
        pending_proposals: &mut PendingProposals,
    ) -> Result<Option<Uptime>, StoreError> {
        let now = self.now().uptime;
        let earlier_yields = std::mem::take(&mut self.yields_until);
        let mut topics = self.driver.dispatcher.take_visited_topics();
        topics.extend(earlier_yields.keys().cloned());
        let mut wake_times = Vec::new();

        // This node's polls come first. If they take all the work, no other node needs a message.
        for topic in &topics {
            if self.local_polls.longest_wait(topic).is_none() {
                continue;
            }
            let (work, changes_at) = self.readiness_of(topic);
            wake_times.extend(changes_at);
            let published = self.readiness_feed.borrow().get(topic);
            if !matches!(work, Readiness::Ready(_)) || (work == published.work && !published.prefers_other_nodes) {
                continue;
            }
            let until = earlier_yields.get(topic).copied().unwrap_or(now.after(YIELD_FOR));
            let may_yield = now < until && !self.context.clock.node_clock().is_virtual();
            if let Some((hello, wakeup_sender)) = self.choose_poll(topic, may_yield) {
                let _ = wakeup_sender.send(Wakeup::GotLocalWork(self.take_work(hello, pending_proposals)?));
            } else if may_yield && self.local_polls.longest_wait(topic).is_some() {
                self.yields_until.insert(topic.clone(), until);
                wake_times.push(until);
            }
        }

        topics.extend(self.driver.dispatcher.take_visited_topics());
        for topic in topics {
            let (work, changes_at) = self.readiness_of(&topic);
            wake_times.extend(changes_at);
            let readiness = TopicReadiness {
                work,
                wants_idle_executor: self.driver.dispatcher.wants_idle_executor(&topic),
                wants_drain: self.driver.dispatcher.wants_drain(self.now(), &topic),
                prefers_other_nodes: self.yields_until.contains_key(&topic),
            };
            self.readiness_feed.send_if_modified(|feed| feed.set(topic, readiness));
        }
        Ok(wake_times.into_iter().min())
    }

    /// Removes the poll that gets the waiting work. Returns `None` if there is none, or if all of them yield.
    fn choose_poll(&self, topic: &TopicName, may_yield: bool) -> Option<WaitingPoll> {
        if !self.driver.dispatcher.has_waiting_retries(topic) {
            return self.local_polls.pop_oldest(topic);
        }
        // Retries are numbered in ascending order, and a worker's rank is the number of the last retry that it caused.
        // While the polls may yield, only the lowest rank of all connected workers qualifies.
        let (namespace, name) = topic;
        let lowest_rank = self.pollers.lowest_last_retry_number(Instant::now(), namespace, std::slice::from_ref(name));
        self.local_polls.pop_lowest_ranked(
            topic,
            |hello| self.pollers.last_retry_number(namespace, &hello.executor),
            lowest_rank.filter(|_| may_yield).unwrap_or(u64::MAX),
        )
    }

    /// Returns the readiness of a topic, and when it may change merely as time passes.
    fn readiness_of(&mut self, topic: &TopicName) -> (Readiness, Option<Uptime>) {
        let is_polled = self.pollers.is_topic_polled(Instant::now(), topic);
        self.driver.dispatcher.record_polls_and_get_readiness(self.now().uptime, topic, is_polled)
    }
}
