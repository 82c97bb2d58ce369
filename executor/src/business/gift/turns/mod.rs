//! Turns (the cluster's permissions to send a gift): their time limits, and the batching of requests for them.
//!
//! A provider *lists* a message when a search can find it. The *listing delay* is the longest time from the start of a
//! call until then.

mod adaptive_limit;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, Error};
use parking_lot::Mutex;
use proto::gift::v1::{BeginSendRequest, BeginSendResponse};
use ring::rand::{self, SystemRandom};
use tokio::time::Instant;

use crate::providers::batching::{Batcher, QueuedItem};
use adaptive_limit::AdaptiveLimit;

type TurnResult = Result<BeginSendResponse, Error>;

/// The limit of separate calls for one request, each with the client's own retries. A request that is given up may have
/// been granted, and the cluster then cannot know whether the gift was sent.
const UNBATCHED_CALLS_MAX: u32 = 3;

/// Returns how long after the request for a turn its provider call may still start.
pub(super) fn turn_lifetime(listing_delay: Duration) -> Duration {
    (listing_delay / 2).clamp(Duration::from_secs(1), Duration::from_secs(5))
}

/// Returns how long after the grant of a turn the provider lists its message at the latest.
pub(super) fn listing_delay_from_turn_grant(listing_delay: Duration) -> Duration {
    turn_lifetime(listing_delay).saturating_add(listing_delay)
}

/// Returns a random number by which the cluster recognizes a repeated request, and returns the same turn again.
///
/// If the system has no random numbers, it is 0. A repeated request then gets a new turn, which warns that the message
/// may have been sent. That is also safe.
pub(super) fn generate_nonce() -> u64 {
    rand::generate(&SystemRandom::new()).map_or(0, |random| u64::from_le_bytes(random.expose()))
}

/// A client that batches requests for turns. Clones share the batches.
#[derive(Clone)]
pub(super) struct TurnClient {
    pub(super) client: Client,
    /// One queue for each node, by its endpoint.
    queues: Arc<Mutex<HashMap<String, Arc<NodeQueue>>>>,
}

#[derive(Default)]
struct NodeQueue {
    batcher: Batcher<BeginSendRequest, TurnResult>,
    concurrency_limit: AdaptiveLimit,
}

impl TurnClient {
    pub(super) fn new(client: Client) -> Self {
        TurnClient { client, queues: Arc::default() }
    }

    /// Requests a turn like [`Client::begin_send`]. Also returns the start of the successful call, from which the
    /// [`turn_lifetime`] counts.
    pub(super) async fn begin_send(&self, request: BeginSendRequest) -> Result<(BeginSendResponse, Instant), Error> {
        let queue = {
            let endpoint = self.client.endpoint_of(&request.namespace, &request.gift_id);
            let mut queues = self.queues.lock();
            queues.entry(endpoint).or_default().clone()
        };
        queue.concurrency_limit.run_with_permit(self.request_with_retries(&queue, request)).await
    }

    async fn request_with_retries(
        &self,
        queue: &NodeQueue,
        request: BeginSendRequest,
    ) -> Result<(BeginSendResponse, Instant), Error> {
        let client = self.client.clone();
        let mut requested_at = Instant::now();
        let mut result = queue.batcher.submit(request.clone(), move |batch| send_batch(client.clone(), batch)).await;
        let mut unbatched_calls = 0;
        loop {
            match result {
                // Wait first, so that an overloaded node does not get all items of the batch again at once.
                Some(Err(error)) if error.is_retryable() && unbatched_calls < UNBATCHED_CALLS_MAX => {
                    tokio::time::sleep(error.retry_after().unwrap_or_default()).await;
                }
                Some(result) => return Ok((result?, requested_at)),
                // The batch failed, or was not sent because it had only this request.
                None => {}
            }
            unbatched_calls += 1;
            requested_at = Instant::now();
            result = Some(self.client.begin_send(request.clone()).await);
        }
    }
}

/// Sends a batch. An item that gets no result is then requested separately, with the client's usual retries, so that a
/// problem with one gift does not delay the others.
async fn send_batch(client: Client, mut batch: Vec<QueuedItem<BeginSendRequest, TurnResult>>) {
    if batch.len() < 2 {
        return;
    }
    let items = batch.iter_mut().map(|queued| std::mem::take(&mut queued.item)).collect();
    match client.batch_begin_send(items).await {
        Ok(turns) => {
            for (queued, turn) in batch.into_iter().zip(turns) {
                // If the caller is gone, the cluster has still recorded its turn. The executor that gets the next turn
                // therefore checks whether the message was sent.
                let _ = queued.reply.send(turn);
            }
        }
        Err(error) => tracing::debug!(%error, "a batch of turns failed; requesting them one by one"),
    }
}
