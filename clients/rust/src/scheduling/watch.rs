//! A watch of triggers that reconnects when a node fails.

use std::time::Duration;

use futures::Stream;
use proto::v1::{WatchRequest, WatchResponse};

use super::triggers::scheduler_stub;
use crate::call::Client;
use crate::call::reconnect::Reconnector;
use crate::error::Error;
use crate::transport::connection::Connection;

/// A watch of triggers. Every change is returned at least once, and may be repeated after a reconnection.
pub struct Watch {
    reconnector: Reconnector,
    request: WatchRequest,
    /// The open stream, with its endpoint.
    stream: Option<(String, tonic::Streaming<WatchResponse>)>,
}

impl Client {
    /// Watches the matching triggers: their current state, then every change. The watch reconnects if a node fails.
    pub fn watch(&self, mut request: WatchRequest) -> Watch {
        self.fill_namespace_if_empty(&mut request.namespace);
        Watch { reconnector: Reconnector::new(self), request, stream: None }
    }
}

impl Watch {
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
            let (endpoint, failure) = match self.next_event().await {
                Ok(event) => {
                    self.reconnector.reset_attempts();
                    if !event.cursor.is_empty() {
                        self.request.cursor.clone_from(&event.cursor);
                    }
                    return Ok(event);
                }
                Err(failed) => failed,
            };
            self.stream = None;
            self.reconnector.back_off_or_give_up(&endpoint, failure).await?;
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
    async fn next_event(&mut self) -> Result<WatchResponse, (String, Error)> {
        let (endpoint, stream) = match self.stream.take() {
            Some(open) => open,
            None => {
                let partition = match self.request.id.as_str() {
                    "" => None,
                    id => self.reconnector.client.call_options_for_id(&self.request.namespace, id).partition,
                };
                let request = self.request.clone();
                let open = |channel: Connection| async move { scheduler_stub(channel).watch(request).await };
                let (endpoint, stream) = self.reconnector.open(partition, open).await?;
                // A resumed watch may have no event for a long time. A new watch always gets one, so an error before
                // that event counts as a failed attempt.
                if !self.request.cursor.is_empty() {
                    self.reconnector.reset_attempts();
                }
                (endpoint, stream)
            }
        };
        // Store the stream before the await, so that `next` is cancel-safe.
        let stream = &mut self.stream.insert((endpoint.clone(), stream)).1;
        match stream.message().await {
            Ok(Some(event)) => Ok(event),
            // A node ends its streams when it shuts down. Fail over to another node.
            Ok(None) => {
                let message = "the stream ended".to_owned();
                Err((endpoint.clone(), Error::Disconnected { endpoint, message, cause: None }))
            }
            Err(status) => {
                // The timeout is zero, because a stream has none.
                let error = Error::from_status(&status, &endpoint, Duration::ZERO);
                Err((endpoint, error))
            }
        }
    }
}
