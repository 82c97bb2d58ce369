//! Notifies waiting polls when the readiness of their topics changes. They need no session for that.

use std::sync::Arc;

use scheduler::dispatcher::{Dispatcher, Readiness};
use scheduler::time::Uptime;
use tokio::sync::oneshot;

/// A request for the next change in the readiness of some topics. Dropping the receiver of `reply` cancels it.
pub struct Waiter {
    pub namespace: Arc<str>,
    pub topics: Vec<Arc<str>>,
    /// The readiness that the sender knows. The reply is the first one that differs.
    pub known: Option<Readiness>,
    pub reply: oneshot::Sender<Readiness>,
}

/// The waiters of one partition and term.
#[derive(Default)]
pub(super) struct Waiters(Vec<Waiter>);

impl Waiters {
    pub fn add(&mut self, waiter: Waiter) {
        self.0.push(waiter);
    }

    /// Replies to the waiters whose readiness has changed, and drops the cancelled ones. Returns the time of the next
    /// change that no event causes.
    pub fn notify(&mut self, dispatcher: &Dispatcher, now: Uptime) -> Option<Uptime> {
        let mut wake: Option<Uptime> = None;
        for waiter in std::mem::take(&mut self.0).into_iter().filter(|waiter| !waiter.reply.is_closed()) {
            let (readiness, until) = dispatcher.readiness(now, &waiter.namespace, &waiter.topics);
            if waiter.known == Some(readiness) {
                wake = wake.into_iter().chain(until).min();
                self.0.push(waiter);
            } else {
                let _ = waiter.reply.send(readiness);
            }
        }
        wake
    }
}
