//! Sends messages to SOLAPI, a provider of SMS and KakaoTalk, in rate-limited batches ([`Batcher`]). Each message gets
//! its own outcome.
//!
//! SOLAPI calls the messages of one call a *group*, which can fail as a whole. Only the response of `send-many/detail`
//! shows that, so a single message is sent there too.

use serde::Serialize;
use tokio::time::Instant;

use super::body::MessageBody;
use super::limits::ThrottleRetries;
use super::responses::{self, Fallback};
use super::{HttpResponse, NoResponse, SendOutcome, Solapi};
use crate::address::Address;
use crate::batching::{Batcher, QueuedItem};

/// The number of messages in flight with which gifts, or their notifications, reach half of the
/// [rate that fits](super::limits::MESSAGES_PER_S), if a message takes 300 ms.
pub(super) const CONCURRENCY_THAT_FILLS_BATCHES: usize = 4_096;

/// The outcome of a message is `None` if it expired unsent.
type Batch = Vec<QueuedItem<PreparedMessage, Option<SendOutcome>>>;

/// The messages that wait for the next call.
pub(super) type SendQueue = Batcher<PreparedMessage, Option<SendOutcome>>;

/// A message that is ready to be sent.
#[derive(Debug)]
pub(super) struct PreparedMessage {
    pub(super) body: MessageBody,
    /// The hash of the idempotency key, which identifies the message in responses and in the message list.
    pub(super) idempotency_key_hash: String,
    pub(super) to: Address,
    /// Whether SOLAPI itself sends a text message if this message fails after it was accepted.
    pub(super) fallback: Fallback,
    /// The time by which its call must start.
    pub(super) deadline: Option<Instant>,
}

impl PreparedMessage {
    fn has_expired(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() > deadline)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SendManyRequest<'a> {
    messages: Vec<&'a MessageBody>,
    allow_duplicates: bool,
    show_message_list: bool,
}

impl Solapi {
    /// Sends a message with others that are ready. Returns `None` if it expired in the queue.
    pub(super) async fn send_batched(&self, queue: &SendQueue, message: PreparedMessage) -> Option<SendOutcome> {
        let limiter = self.0.send_limiter.clone();
        let wait_for_limiter = move || {
            let limiter = limiter.clone();
            async move { limiter.acquire().await }
        };
        let account = self.clone();
        let outcome = queue.submit(message, wait_for_limiter, move |batch, ()| account.clone().send_batch(batch)).await;
        outcome.unwrap_or_else(|| Some(SendOutcome::Unknown { error: "the call was cut off".to_owned() }))
    }

    /// Sends a batch that has waited for the rate limit. If SOLAPI rejects it as a whole, its halves are sent
    /// separately, until the message at fault is alone.
    async fn send_batch(self, batch: Batch) {
        let mut parts = vec![batch];
        let mut retries = ThrottleRetries::default();
        let mut has_waited_for_limiter = true;
        while let Some(part) = parts.pop() {
            let mut part = discard_expired(part);
            if !std::mem::take(&mut has_waited_for_limiter) && !part.is_empty() {
                self.0.send_limiter.acquire().await;
                part = discard_expired(part);
            }
            if part.is_empty() {
                continue;
            }
            let messages: Vec<&PreparedMessage> = part.iter().map(|queued| &queued.item).collect();
            let outcomes = match self.post_send_many(&messages).await {
                // After a 429 with a short delay, the rate limiter pauses, and the same messages are sent again.
                Ok(response) if retries.back_off_if_retryable(&response, &self.0.send_limiter) => {
                    parts.push(part);
                    continue;
                }
                Ok(response) => responses::batch_outcomes(&response, &messages),
                Err(outcome) => Some(vec![outcome; part.len()]),
            };
            // `None` means that SOLAPI rejected the whole call without naming the message at fault.
            let Some(outcomes) = outcomes else {
                let second_half = part.split_off(part.len() / 2);
                parts.extend([second_half, part]);
                continue;
            };
            for (queued, outcome) in part.into_iter().zip(outcomes) {
                // If the handler has been cancelled, the next attempt finds the message in SOLAPI's message list.
                let _ = queued.reply.send(Some(outcome));
            }
        }
    }

    async fn post_send_many(&self, messages: &[&PreparedMessage]) -> Result<HttpResponse, SendOutcome> {
        let messages = messages.iter().map(|message| &message.body).collect();
        // One recipient may get two gifts in the same batch.
        let body = SendManyRequest { messages, allow_duplicates: true, show_message_list: true };
        // `Later`: the messages were certainly not accepted. `after: None`: SOLAPI has asked for no particular delay.
        let retry_later = |error: String| SendOutcome::Later { after: None, error: error.into() };
        let authorization = self.new_authorization_header().map_err(retry_later)?;
        let body = serde_json::to_vec(&body).map_err(|error| retry_later(error.to_string()))?;
        let endpoint = &self.0.endpoint;
        let request = endpoint.post(&["messages", "v4", "send-many", "detail"]).header("authorization", authorization);
        let request = request.header("content-type", "application/json").body(body);
        endpoint.send(request).await.map_err(|error| match error {
            NoResponse::NotReached(error) => SendOutcome::Later { after: None, error: error.into() },
            NoResponse::MayHaveArrived(error) => SendOutcome::Unknown { error },
        })
    }
}

/// Removes the messages that must not be sent any more: their deadline has passed, or their handler is gone.
fn discard_expired(batch: Batch) -> Batch {
    let (expired, rest): (Batch, Batch) =
        batch.into_iter().partition(|queued| queued.item.has_expired() || queued.reply.is_closed());
    for queued in expired {
        let _ = queued.reply.send(None);
    }
    rest
}
