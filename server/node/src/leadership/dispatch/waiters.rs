//! Hands new work to a poll that waits on this node, and reports the readiness of the remaining work to all nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use scheduler::dispatcher::Readiness;
use scheduler::store::StoreError;
use scheduler::time::Uptime;
use tokio::sync::oneshot;

use super::inputs::Decisions;
use super::{PollerName, Runner, WaitingPolls, Wakeup};

/// A request for the next change in the readiness of some topics. Dropping the receiver of `reply` cancels it.
pub struct Waiter {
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

impl Runner {
    pub(super) fn add_waiter(&mut self, waiter: Waiter, workers: Vec<PollingWorker>) {
        let now = Instant::now();
        if !workers.is_empty() {
            self.pollers.mark_served(now, &waiter.namespace, &waiter.topics);
        }
        for worker in workers {
            let name = PollerName { namespace: waiter.namespace.clone(), executor: worker.executor.into() };
            let polled = now.checked_sub(Duration::from_millis(worker.idle_ms.into())).unwrap_or(now);
            self.pollers.record_poll(polled, name, &waiter.topics, worker.handlers);
        }
        self.waiters.push(waiter);
        // Work that a poll of this node takes costs the other nodes nothing.
        self.waiters.sort_by_key(|waiter| waiter.polls.is_none());
    }

    /// Replies to the waiters whose readiness has changed, and drops the cancelled ones. Returns the time of the next
    /// change that no event causes.
    pub(super) fn notify_waiters(&mut self, decisions: &mut Decisions) -> Result<Option<Uptime>, StoreError> {
        let mut wake: Option<Uptime> = None;
        for waiter in std::mem::take(&mut self.waiters).into_iter().filter(|waiter| !waiter.reply.is_closed()) {
            let (mut readiness, mut until) = self.attend(&waiter);
            if matches!(readiness, Readiness::Ready(_))
                && waiter.known != Some(readiness)
                && let Some((hello, poll)) = waiter.polls.as_ref().and_then(|polls| polls.pop())
            {
                let _ = poll.send(Wakeup::Served(self.take(hello, decisions)?));
                (readiness, until) = self.attend(&waiter);
            }
            if waiter.known == Some(readiness) {
                wake = wake.into_iter().chain(until).min();
                self.waiters.push(waiter);
            } else {
                let _ = waiter.reply.send(readiness);
            }
        }
        Ok(wake)
    }

    fn attend(&mut self, waiter: &Waiter) -> (Readiness, Option<Uptime>) {
        self.driver.dispatcher.record_waiting_polls(self.now().up, &waiter.namespace, &waiter.topics)
    }
}
