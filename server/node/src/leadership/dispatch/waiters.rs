//! Hands new work to a poll that waits on this node, and reports the readiness of the remaining work to all nodes.
//!
//! A **poll** is a worker's single call for work, as opposed to a stream. The **readiness** of some topics states
//! whether a poll for them would find work in this partition. A **waiter** is a node's request to learn when that
//! changes.
//!
//! A retry should not return to a broken worker. So it goes to the worker that has caused no retry for the longest
//! time. If that one does not wait here, the polls of this node **yield**: the other waiters get a head start.

use std::sync::Arc;
use std::time::{Duration, Instant};

use scheduler::dispatcher::Readiness;
use scheduler::store::StoreError;
use scheduler::time::{Delay, Uptime};
use tokio::sync::oneshot;

use super::inputs::PendingProposals;
use super::waiting_polls::WaitingPoll;
use super::{DispatchLoop, PollerName, WaitingPolls, Wakeup};

/// The time in which a poll at another node can take a retry.
const YIELD_FOR: Delay = Delay::from_millis(20);

/// A request for the next change in the readiness of some topics. Dropping the receiver of `reply` cancels it.
pub struct WorkAvailabilityWaiter {
    pub namespace: Arc<str>,
    pub topics: Vec<Arc<str>>,
    /// The readiness that the requesting node knows. The reply is the first one that differs.
    pub known_readiness: Option<Readiness>,
    /// The polls for these topics, if the requesting node is this node.
    pub local_polls: Option<Arc<WaitingPolls>>,
    pub reply: oneshot::Sender<Readiness>,
}

/// A waiter that has no reply yet.
pub(super) struct PendingWaiter {
    waiter: WorkAvailabilityWaiter,
    yields_until: Option<Uptime>,
}

/// A worker that polls the topics of a waiter. The field numbers are a protocol between nodes.
#[derive(Clone, prost::Message)]
pub struct PollingWorker {
    #[prost(string, tag = "1")]
    pub executor: String,
    /// The time since its last poll ended, or 0 during a poll.
    #[prost(uint32, tag = "2")]
    pub time_without_poll_ms: u32,
    #[prost(uint32, tag = "3")]
    pub handler_count: u32,
}

impl DispatchLoop {
    pub(super) fn add_waiter(&mut self, waiter: WorkAvailabilityWaiter, workers: Vec<PollingWorker>) {
        let now = Instant::now();
        if !workers.is_empty() {
            self.pollers.mark_topics_polled(now, &waiter.namespace, &waiter.topics);
        }
        for worker in workers {
            let name = PollerName { namespace: waiter.namespace.clone(), executor: worker.executor.into() };
            let polled_at = now.checked_sub(Duration::from_millis(worker.time_without_poll_ms.into())).unwrap_or(now);
            self.pollers.record_poll(polled_at, name, &waiter.topics, worker.handler_count);
        }
        self.readiness_waiters.push(PendingWaiter { waiter, yields_until: None });
        // Serve this node's polls first. If they take all the work, no other node needs a message.
        self.readiness_waiters.sort_by_key(|pending| pending.waiter.local_polls.is_none());
    }

    /// Replies to the waiters whose readiness has changed, and drops the cancelled ones. Returns when to call this
    /// again, because a readiness may change, or a yield end, merely as time passes.
    pub(super) fn notify_waiters(
        &mut self,
        pending_proposals: &mut PendingProposals,
    ) -> Result<Option<Uptime>, StoreError> {
        let mut next_change: Option<Uptime> = None;
        for PendingWaiter { waiter, yields_until } in std::mem::take(&mut self.readiness_waiters) {
            if waiter.reply.is_closed() {
                continue;
            }
            let (mut readiness, mut changes_at) = self.readiness_for(&waiter);
            if matches!(readiness, Readiness::Ready(_))
                && waiter.known_readiness != Some(readiness)
                && let Some(polls) = waiter.local_polls.as_ref().filter(|polls| !polls.is_empty())
            {
                let now = self.now().uptime;
                let until = yields_until.unwrap_or(now.after(YIELD_FOR));
                let may_yield = now < until && !self.context.clock.node_clock().is_virtual();
                // `hello` names the poll's executor, topics and limits.
                if let Some((hello, wakeup_sender)) = self.choose_poll(&waiter, polls, may_yield) {
                    let _ = wakeup_sender.send(Wakeup::GotLocalWork(self.take_work(hello, pending_proposals)?));
                    (readiness, changes_at) = self.readiness_for(&waiter);
                } else if may_yield && !polls.is_empty() {
                    next_change = next_change.into_iter().chain([until]).min();
                    self.readiness_waiters.push(PendingWaiter { waiter, yields_until: Some(until) });
                    continue;
                }
            }
            if waiter.known_readiness == Some(readiness) {
                next_change = next_change.into_iter().chain(changes_at).min();
                self.readiness_waiters.push(PendingWaiter { waiter, yields_until: None });
            } else {
                let _ = waiter.reply.send(readiness);
            }
        }
        Ok(next_change)
    }

    /// Removes the poll that gets the waiting work. Returns `None` if there is none, or if all of them yield.
    fn choose_poll(
        &self,
        waiter: &WorkAvailabilityWaiter,
        polls: &WaitingPolls,
        may_yield: bool,
    ) -> Option<WaitingPoll> {
        let WorkAvailabilityWaiter { namespace, topics, .. } = waiter;
        if !self.driver.dispatcher.has_waiting_retries(namespace, topics) {
            return polls.pop_oldest();
        }
        // Retries are numbered in ascending order, and a worker's rank is the number of the last retry that it caused.
        // While the polls may yield, only the lowest rank of all connected workers qualifies.
        let rank_max = self.pollers.lowest_last_retry_number(Instant::now(), namespace, topics).filter(|_| may_yield);
        polls.pop_lowest_ranked(
            |hello| self.pollers.last_retry_number(namespace, &hello.executor),
            rank_max.unwrap_or(u64::MAX),
        )
    }

    /// Returns the readiness of a waiter's topics, and when it may change merely as time passes.
    fn readiness_for(&mut self, waiter: &WorkAvailabilityWaiter) -> (Readiness, Option<Uptime>) {
        self.driver.dispatcher.record_polls_and_get_readiness(self.now().uptime, &waiter.namespace, &waiter.topics)
    }
}
