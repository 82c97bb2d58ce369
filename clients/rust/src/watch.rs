//! A watch of triggers that reconnects when a node fails.

use futures::Stream;
use proto::v1::{WatchRequest, WatchResponse};
use std::time::Duration;

use crate::call::{CallOptions, Client};
use crate::error::Error;
use crate::retry::{Attempts, Next};
use crate::triggers::service;

/// A watch of triggers. Every change is returned at least once, and may be repeated after a reconnection.
pub struct Watch {
    client: Client,
    request: WatchRequest,
    open: Option<(String, tonic::Streaming<WatchResponse>)>,
    /// The endpoint for the next connection, if the last error determined one.
    named: Option<String>,
    /// The connection attempts since the last event, or since a stream with a cursor was opened.
    attempts: Option<Attempts>,
}

impl Watch {
    pub(crate) fn new(client: Client, request: WatchRequest) -> Self {
        Watch { client, request, open: None, named: None, attempts: None }
    }

    /// Returns the cursor of the last event. Pass it in the same request to resume in another watch.
    pub fn cursor(&self) -> &str {
        &self.request.cursor
    }

    /// Waits for the next event, without a time limit.
    ///
    /// An error means that the watch could not reconnect within the client's timeout, or that the server rejected it
    /// permanently. After STALE_CURSOR, start a new watch without a cursor. Calling `next` again makes new attempts.
    pub async fn next(&mut self) -> Result<WatchResponse, Error> {
        loop {
            let (endpoint, failure) = match self.event().await {
                Ok(event) => {
                    self.attempts = None;
                    if !event.cursor.is_empty() {
                        self.request.cursor.clone_from(&event.cursor);
                    }
                    return Ok(event);
                }
                Err(failed) => failed,
            };
            self.open = None;
            let (policy, now) = (self.client.policy, self.client.now());
            let attempts = self.attempts.get_or_insert_with(|| Attempts::new(policy, now, true));
            match attempts.failed(now, &failure, rand::random()) {
                Next::GiveUp => {
                    self.attempts = None;
                    return Err(failure);
                }
                Next::Again { after, target } => {
                    self.named = self.client.follow(None, &endpoint, target);
                    tokio::time::sleep(after).await;
                }
            }
        }
    }

    /// Converts the watch into a stream that ends after the first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<WatchResponse, Error>> {
        futures::stream::unfold(Some(self), |watch| async move {
            let mut watch = watch?;
            match watch.next().await {
                Ok(event) => Some((Ok(event), Some(watch))),
                Err(error) => Some((Err(error), None)),
            }
        })
    }

    /// Returns the next event, and opens the stream first if needed. An error includes the failed endpoint.
    async fn event(&mut self) -> Result<WatchResponse, (String, Error)> {
        let (endpoint, stream) = match self.open.take() {
            Some(open) => open,
            None => {
                let endpoint = self.next_endpoint();
                let opened = self.open_at(&endpoint).await;
                let stream = opened.map_err(|error| (endpoint.clone(), error))?;
                // A resumed watch may have no event for a long time. A new watch always gets one, so an error before
                // that event counts as a failed attempt.
                if !self.request.cursor.is_empty() {
                    self.attempts = None;
                }
                (endpoint, stream)
            }
        };
        // Store the stream before the await, so that `next` is cancel-safe.
        let stream = &mut self.open.insert((endpoint, stream)).1;
        let outcome = stream.message().await;
        let endpoint = self.open.as_ref().map(|(at, _)| at.clone()).unwrap_or_default();
        match outcome {
            Ok(Some(event)) => Ok(event),
            // A node ends its streams when it shuts down. Fail over to another node.
            Ok(None) => {
                let message = "the stream ended".to_owned();
                Err((endpoint.clone(), Error::Disconnected { endpoint, message }))
            }
            Err(status) => {
                let error = Error::from_status(&status, &endpoint, Duration::ZERO);
                Err((endpoint, error))
            }
        }
    }

    fn next_endpoint(&mut self) -> String {
        let how = match self.request.id.as_str() {
            "" => CallOptions::repeatable(),
            id => self.client.about(&self.request.namespace, id),
        };
        let picked = || self.client.inner.pick(self.client.now(), how.partition);
        self.named.take().unwrap_or_else(picked)
    }

    async fn open_at(&mut self, endpoint: &str) -> Result<tonic::Streaming<WatchResponse>, Error> {
        let (policy, now) = (self.client.policy, self.client.now());
        let attempts = self.attempts.get_or_insert_with(|| Attempts::new(policy, now, true));
        let Some(timeout) = attempts.begin(now) else {
            return Err(Error::TimedOut { after: policy.total });
        };
        let mut service = service(self.client.inner.channel(endpoint)?);
        match tokio::time::timeout(timeout, service.watch(self.request.clone())).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(Error::from_status(&status, endpoint, timeout)),
            Err(_) => Err(Error::TimedOut { after: timeout }),
        }
    }
}
