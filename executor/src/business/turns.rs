//! Turns at sending: their time limits, and the batching of requests for them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::{Client, Error};
use proto::gift::v1::{BeginSendRequest, BeginSendResponse};
use tokio::time::Instant;

use crate::gathered::{Gathered, Waiting};

type Answer = Result<BeginSendResponse, Error>;

/// Returns how long after the request for a turn its provider call may still start.
pub(super) fn validity(settle: Duration) -> Duration {
    (settle / 2).clamp(Duration::from_secs(1), Duration::from_secs(5))
}

/// Returns how long after the grant of a turn the provider lists its message at the latest.
pub(super) fn listed_within(settle: Duration) -> Duration {
    validity(settle).saturating_add(settle)
}

/// Whoever asks for turns. Clones ask together.
#[derive(Clone)]
pub(super) struct Turns {
    client: Client,
    /// By node.
    queues: Arc<Mutex<HashMap<String, Gathered<BeginSendRequest, Answer>>>>,
}

impl Turns {
    pub(super) fn new(client: Client) -> Self {
        Turns { client, queues: Arc::default() }
    }

    /// Requests a turn like [`Client::begin_send`]. Also returns a time at which the turn had not been granted yet.
    pub(super) async fn begin_send(&self, request: BeginSendRequest) -> Result<(BeginSendResponse, Instant), Error> {
        let queue = {
            let endpoint = self.client.endpoint_of(&request.namespace, &request.gift_id);
            let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
            queues.entry(endpoint).or_default().clone()
        };
        let (client, requested) = (self.client.clone(), Instant::now());
        match queue.ask(request.clone(), move |together| ask(client.clone(), together)).await {
            // A node that has too much to do is not asked once more by everybody at once.
            Some(Err(error)) if error.is_retryable() => {
                tokio::time::sleep(error.retry_after().unwrap_or_default()).await;
            }
            Some(answer) => return Ok((answer?, requested)),
            None => {}
        }
        let requested = Instant::now();
        Ok((self.client.begin_send(request).await?, requested))
    }
}

/// Who is told nothing asks alone, with all the patience a call has: so nobody waits for what concerns another gift.
async fn ask(client: Client, mut together: Vec<Waiting<BeginSendRequest, Answer>>) {
    if together.len() < 2 {
        return;
    }
    let items = together.iter_mut().map(|one| std::mem::take(&mut one.item)).collect();
    match client.batch_begin_send(items).await {
        Ok(turns) => {
            for (one, turn) in together.into_iter().zip(turns) {
                // Whoever gave up waiting has begun, and will be told so.
                let _ = one.answer.send(turn);
            }
        }
        Err(error) => tracing::debug!(%error, "turns that were asked for together are asked for one by one"),
    }
}
