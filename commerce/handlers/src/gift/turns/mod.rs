//! Turns (the cluster's permissions to send a gift): their time limits, and the batching of requests for them.
//!
//! A provider *lists* a message when a search can find it. The *listing delay* is the longest time from the start of a
//! call until then.

mod adaptive_limit;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, Error, route};
use parking_lot::Mutex;
use proto::gift::v1::{BeginSendRequest, BeginSendResponse};
use providers::batching::{Batcher, QueuedItem};
use ring::rand::{self, SystemRandom};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use adaptive_limit::{AdaptiveLimit, CallPermit};

type TurnResult = Result<(BeginSendResponse, Instant), Error>;

/// The cluster's limit of requests in one batch.
const BATCH_MAX: usize = 100;
/// The limit of separate calls in flight to one node, after their batches have failed.
const UNBATCHED_CONCURRENCY: usize = 128;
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
///
/// Each call becomes a log entry in every partition that it concerns. So a batch has the requests of one partition, and
/// fills while its node is busy with others.
#[derive(Clone)]
pub(super) struct TurnClient {
    pub(super) client: Client,
    /// One queue for each node, by its endpoint.
    queues: Arc<Mutex<HashMap<String, Arc<NodeQueue>>>>,
}

struct NodeQueue {
    /// The key is `None` until the client knows the number of partitions.
    batchers_by_partition: Mutex<HashMap<Option<u32>, Batcher<BeginSendRequest, TurnResult>>>,
    batch_limit: Arc<AdaptiveLimit>,
    unbatched_permits: Semaphore,
}

impl TurnClient {
    pub(super) fn new(client: Client) -> Self {
        TurnClient { client, queues: Arc::default() }
    }

    /// Requests a turn like [`Client::begin_send`]. Also returns the start of the successful call, from which the
    /// [`turn_lifetime`] counts.
    pub(super) async fn begin_send(&self, request: BeginSendRequest) -> TurnResult {
        let endpoint = self.client.endpoint_of(&request.namespace, &request.gift_id);
        let queue = self.queues.lock().entry(endpoint).or_insert_with(NodeQueue::new).clone();
        let mut result = self.request_in_batch(&queue, request.clone()).await;
        let mut unbatched_calls = 0;
        loop {
            match result {
                // Wait first, so that an overloaded node does not get all items of the batch again at once.
                Some(Err(error)) if error.is_retryable() && unbatched_calls < UNBATCHED_CALLS_MAX => {
                    tokio::time::sleep(error.retry_after().unwrap_or_default()).await;
                }
                Some(result) => return result,
                None => {}
            }
            unbatched_calls += 1;
            let _permit = queue.unbatched_permits.acquire().await;
            let requested_at = Instant::now();
            result = Some(self.client.begin_send(request.clone()).await.map(|turn| (turn, requested_at)));
        }
    }

    /// Returns `None` if the batch failed.
    async fn request_in_batch(&self, queue: &NodeQueue, request: BeginSendRequest) -> Option<TurnResult> {
        let partition = route::partition(&request.namespace, &request.gift_id, self.client.partitions());
        let batcher =
            queue.batchers_by_partition.lock().entry(partition).or_insert_with(|| Batcher::new(BATCH_MAX)).clone();
        let limit = queue.batch_limit.clone();
        let client = self.client.clone();
        let send = move |batch, permit| send_batch(client.clone(), batch, permit);
        batcher.submit(request, move || limit.clone().acquire(), send).await
    }
}

impl NodeQueue {
    fn new() -> Arc<Self> {
        Arc::new(NodeQueue {
            batchers_by_partition: Mutex::default(),
            batch_limit: Arc::default(),
            unbatched_permits: Semaphore::new(UNBATCHED_CONCURRENCY),
        })
    }
}

/// Sends a batch. An item that gets no result is then requested separately, with the client's usual retries, so that a
/// problem with one gift does not delay the others.
async fn send_batch(client: Client, mut batch: Vec<QueuedItem<BeginSendRequest, TurnResult>>, permit: CallPermit) {
    let items = batch.iter_mut().map(|queued| std::mem::take(&mut queued.item)).collect();
    let requested_at = Instant::now();
    match permit.run(client.batch_begin_send(items)).await {
        Ok(turns) => {
            for (queued, turn) in batch.into_iter().zip(turns) {
                // If the caller is gone, the cluster has still recorded its turn. The executor that gets the next turn
                // therefore checks whether the message was sent.
                let _ = queued.reply.send(turn.map(|turn| (turn, requested_at)));
            }
        }
        Err(error) => tracing::debug!(%error, "a batch of turns failed; requesting them one by one"),
    }
}
