//! Hands new work to a poll that waits on this node, and reports the readiness of the remaining work to all nodes.
//!
//! The **readiness** of some topics states whether a poll for them would find work in this partition.

use std::sync::Arc;
use std::time::{Duration, Instant};

use scheduler::dispatcher::Readiness;
use scheduler::store::StoreError;
use scheduler::time::Uptime;
use tokio::sync::oneshot;

use super::inputs::PendingProposals;
use super::{DispatchLoop, PollerName, WaitingPolls, Wakeup};

/// A request for the next change in the readiness of some topics. Dropping the receiver of `reply` cancels it.
pub struct ReadinessWaiter {
    pub namespace: Arc<str>,
    pub topics: Vec<Arc<str>>,
    /// The readiness that the sender knows. The reply is the first one that differs.
    pub known: Option<Readiness>,
    /// The polls for these topics, if the sender is this node.
    pub polls: Option<Arc<WaitingPolls>>,
    pub reply: oneshot::Sender<Readiness>,
}

/// A worker that polls the topics of a waiter. The field numbers are a protocol between nodes.
#[derive(Clone, prost::Message)]
pub struct PollingWorker {
    #[prost(string, tag = "1")]
    pub executor: String,
    /// The time since its last poll ended, or 0 during a poll.
    #[prost(uint32, tag = "2")]
    pub idle_ms: u32,
    #[prost(uint32, tag = "3")]
    pub handlers: u32,
}

impl DispatchLoop {
    pub(super) fn add_waiter(&mut self, waiter: ReadinessWaiter, workers: Vec<PollingWorker>) {
        let now = Instant::now();
        if !workers.is_empty() {
            self.pollers.mark_served(now, &waiter.namespace, &waiter.topics);
        }
        for worker in workers {
            let name = PollerName { namespace: waiter.namespace.clone(), executor: worker.executor.into() };
            let polled_at = now.checked_sub(Duration::from_millis(worker.idle_ms.into())).unwrap_or(now);
            self.pollers.record_poll(polled_at, name, &waiter.topics, worker.handlers);
        }
        self.waiters.push(waiter);
        // Serve this node's polls first. If they take all the work, no other node needs a message.
        self.waiters.sort_by_key(|waiter| waiter.polls.is_none());
    }

    /// Replies to the waiters whose readiness has changed, and drops the cancelled ones. Returns the time of the next
    /// change that no event causes.
    pub(super) fn notify_waiters(&mut self, decisions: &mut PendingProposals) -> Result<Option<Uptime>, StoreError> {
        let mut next_change: Option<Uptime> = None;
        for waiter in std::mem::take(&mut self.waiters).into_iter().filter(|waiter| !waiter.reply.is_closed()) {
            let (mut readiness, mut changes_at) = self.readiness_for(&waiter);
            if matches!(readiness, Readiness::Ready(_))
                && waiter.known != Some(readiness)
                && let Some((hello, poll)) = waiter.polls.as_ref().and_then(|polls| polls.pop())
            {
                let _ = poll.send(Wakeup::Served(self.take_work(hello, decisions)?));
                (readiness, changes_at) = self.readiness_for(&waiter);
            }
            if waiter.known == Some(readiness) {
                next_change = next_change.into_iter().chain(changes_at).min();
                self.waiters.push(waiter);
            } else {
                let _ = waiter.reply.send(readiness);
            }
        }
        Ok(next_change)
    }

    fn readiness_for(&mut self, waiter: &ReadinessWaiter) -> (Readiness, Option<Uptime>) {
        self.driver.dispatcher.record_waiting_polls(self.now().up, &waiter.namespace, &waiter.topics)
    }
}
