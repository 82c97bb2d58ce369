//! Turns (the cluster's permissions to send a gift): their time limits, and the batching of requests for them.

mod window;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, Error};
use parking_lot::Mutex;
use proto::gift::v1::{BeginSendRequest, BeginSendResponse};
use ring::rand::{self, SystemRandom};
use tokio::time::Instant;

use crate::providers::batching::{Batcher, Waiting};
use window::Window;

type Answer = Result<BeginSendResponse, Error>;

/// How often a request runs through the client's retries. Giving up would leave its gift in doubt.
const CALLS_MAX: u32 = 3;

/// Returns how long after the request for a turn its provider call may still start.
pub(super) fn validity(settle: Duration) -> Duration {
    (settle / 2).clamp(Duration::from_secs(1), Duration::from_secs(5))
}

/// Returns how long after the grant of a turn the provider lists its message at the latest.
pub(super) fn listed_within(settle: Duration) -> Duration {
    validity(settle).saturating_add(settle)
}

/// Returns the nonce for a new request. If that is 0, a retry is merely resumed.
pub(super) fn nonce() -> u64 {
    rand::generate(&SystemRandom::new()).map_or(0, |random| u64::from_le_bytes(random.expose()))
}

/// A client that batches requests for turns. Clones share the batches.
#[derive(Clone)]
pub(super) struct Turns {
    pub(super) client: Client,
    /// One queue for each node.
    queues: Arc<Mutex<HashMap<String, Arc<Queue>>>>,
}

#[derive(Default)]
struct Queue {
    batcher: Batcher<BeginSendRequest, Answer>,
    window: Window,
}

impl Turns {
    pub(super) fn new(client: Client) -> Self {
        Turns { client, queues: Arc::default() }
    }

    /// Requests a turn like [`Client::begin_send`]. Also returns a time at which the turn had not been granted yet,
    /// or was still the newest.
    pub(super) async fn begin_send(&self, request: BeginSendRequest) -> Result<(BeginSendResponse, Instant), Error> {
        let queue = {
            let endpoint = self.client.endpoint_of(&request.namespace, &request.gift_id);
            let mut queues = self.queues.lock();
            queues.entry(endpoint).or_default().clone()
        };
        queue.window.run(self.request(&queue, request)).await
    }

    async fn request(&self, queue: &Queue, request: BeginSendRequest) -> Result<(BeginSendResponse, Instant), Error> {
        let (client, mut requested) = (self.client.clone(), Instant::now());
        let mut answer = queue.batcher.submit(request.clone(), move |batch| send_batch(client.clone(), batch)).await;
        let mut calls = 0;
        loop {
            match answer {
                // Wait first, so that an overloaded node does not get all items of the batch again at once.
                Some(Err(error)) if error.is_retryable() && calls < CALLS_MAX => {
                    tokio::time::sleep(error.retry_after().unwrap_or_default()).await;
                }
                Some(answer) => return Ok((answer?, requested)),
                None => {}
            }
            (calls, requested) = (calls + 1, Instant::now());
            answer = Some(self.client.begin_send(request.clone()).await);
        }
    }
}

/// Sends a batch. An item that gets no result is then requested separately, with the client's usual retries, so that a
/// problem with one gift does not delay the others.
async fn send_batch(client: Client, mut batch: Vec<Waiting<BeginSendRequest, Answer>>) {
    if batch.len() < 2 {
        return;
    }
    let items = batch.iter_mut().map(|one| std::mem::take(&mut one.item)).collect();
    match client.batch_begin_send(items).await {
        Ok(turns) => {
            for (one, turn) in batch.into_iter().zip(turns) {
                // If the caller is gone, its turn has still begun, and the next one will be resumed.
                let _ = one.answer.send(turn);
            }
        }
        Err(error) => tracing::debug!(%error, "a batch of turns failed; requesting them one by one"),
    }
}
