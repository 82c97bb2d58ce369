//! A scriptable SMS provider, for behaviour that no real provider has or that is hard to provoke: it can honour
//! idempotency keys, list messages late, or reject single calls.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use providers::address::Address;
use providers::message::{Channel, FindOutcome, Idempotency, Message, MessageProvider, SendOutcome};
use tokio::sync::{Barrier, Notify};

/// The fake provider. Clones share its state.
#[derive(Clone)]
pub struct Carrier {
    state: Arc<Mutex<State>>,
    idempotency: Idempotency,
    channel: Channel,
    /// Notified when `Reply::DeliverAndHang` has delivered a message.
    pub took: Arc<Notify>,
}

#[derive(Default)]
struct State {
    /// The keys of the delivered messages, in order.
    delivered: Vec<String>,
    sends: u32,
    queries: u32,
    /// The scripted behaviour of the next calls of `send`.
    replies: VecDeque<Reply>,
    /// The scripted results of the next calls of `query`.
    lists: VecDeque<FindOutcome>,
    /// Queries respond in groups of the barrier's size.
    barrier: Option<Arc<Barrier>>,
}

/// The scripted behaviour of one call of `send`.
pub enum Reply {
    /// Delivers the message and never responds.
    DeliverAndHang,
    /// Delivers the message and loses the response.
    DeliverAndReset,
    /// Delivers nothing and returns this outcome.
    Instead(SendOutcome),
}

impl Carrier {
    pub fn new(idempotency: Idempotency) -> Self {
        Carrier { state: Arc::default(), idempotency, channel: Channel::Sms, took: Arc::default() }
    }

    pub fn on_channel(self, channel: Channel) -> Self {
        Carrier { channel, ..self }
    }

    /// Returns a carrier that deduplicates keys for a day.
    pub fn keyed() -> Self {
        Carrier::new(Idempotency::Honoured { within: Duration::from_secs(24 * 3_600) })
    }

    pub fn queue(&self, reply: Reply) {
        self.state.lock().replies.push_back(reply);
    }

    pub fn list(&self, found: FindOutcome) {
        self.state.lock().lists.push_back(found);
    }

    /// Makes queries respond only when `count` of them have read the list.
    pub fn answer_together(&self, count: usize) {
        self.state.lock().barrier = Some(Arc::new(Barrier::new(count)));
    }

    pub fn delivered(&self) -> usize {
        self.state.lock().delivered.len()
    }

    /// Returns the numbers of calls of `send` and of `query`.
    pub fn calls(&self) -> (u32, u32) {
        let state = self.state.lock();
        (state.sends, state.queries)
    }

    fn take(&self, key: &str) -> SendOutcome {
        let mut state = self.state.lock();
        let known = state.delivered.iter().any(|delivered| delivered == key);
        if !known || self.idempotency == Idempotency::None {
            state.delivered.push(key.to_owned());
        }
        SendOutcome::Accepted { provider_id: format!("carrier/{key}") }
    }
}

impl MessageProvider for Carrier {
    fn name(&self) -> &'static str {
        "carrier"
    }

    fn channel(&self) -> Channel {
        self.channel
    }

    fn idempotency(&self) -> Idempotency {
        self.idempotency
    }

    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
        Box::pin(async move {
            let reply = {
                let mut state = self.state.lock();
                state.sends += 1;
                state.replies.pop_front()
            };
            match reply {
                None => self.take(&message.idempotency_key),
                Some(Reply::Instead(outcome)) => outcome,
                Some(Reply::DeliverAndReset) => {
                    self.take(&message.idempotency_key);
                    SendOutcome::Unknown { error: "reset".into() }
                }
                Some(Reply::DeliverAndHang) => {
                    self.take(&message.idempotency_key);
                    self.took.notify_one();
                    std::future::pending().await
                }
            }
        })
    }

    fn query<'a>(&'a self, key: &'a str, _: &'a Address, _: SystemTime) -> BoxFuture<'a, FindOutcome> {
        Box::pin(async move {
            let (found, barrier) = {
                let mut state = self.state.lock();
                state.queries += 1;
                let listed = match state.delivered.iter().find(|delivered| *delivered == key) {
                    Some(key) => FindOutcome::Found { provider_id: format!("carrier/{key}"), delivered: None },
                    None => FindOutcome::NotFound,
                };
                (state.lists.pop_front().unwrap_or(listed), state.barrier.clone())
            };
            if let Some(barrier) = barrier {
                barrier.wait().await;
            }
            found
        })
    }
}
