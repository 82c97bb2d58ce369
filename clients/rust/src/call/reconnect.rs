//! The connection attempts of a watch, which reopens its stream when a node fails.

use tonic::{Response, Status};

use super::{Client, open_stream};
use crate::error::Error;
use crate::retry::{Attempts, Next};
use crate::transport::connection::Connection;

/// The state that determines where and when a watch connects next.
pub(crate) struct Reconnector {
    pub client: Client,
    /// The endpoint for the next connection, if the last error determined one.
    next_endpoint: Option<String>,
    /// The connection attempts since the last [`reset_attempts`](Self::reset_attempts).
    attempts: Option<Attempts>,
}

impl Reconnector {
    pub fn new(client: &Client) -> Self {
        Reconnector { client: client.clone(), next_endpoint: None, attempts: None }
    }

    /// Forgets the earlier attempts, so that the next reconnection has the client's whole timeout.
    pub fn reset_attempts(&mut self) {
        self.attempts = None;
    }

    /// Makes one attempt to open a stream. Returns the endpoint with the stream, or with the error.
    pub async fn open<T, Fut>(
        &mut self,
        partition: Option<u32>,
        open: impl FnOnce(Connection) -> Fut,
    ) -> Result<(String, T), (String, Error)>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let now = self.client.monotonic_now();
        let endpoint = self.next_endpoint.take().unwrap_or_else(|| self.client.inner.pick_endpoint(now, partition));
        // `begin` returns the time limit of this attempt, or `None` after the overall deadline.
        let Some(timeout) = self.attempts().begin(now) else {
            return Err((endpoint, Error::TimedOut { after: self.client.policy.total }));
        };
        let connection = self.client.inner.connection_to(&endpoint).map_err(|error| (endpoint.clone(), error))?;
        match open_stream(&endpoint, timeout, open(connection)).await {
            Ok(stream) => Ok((endpoint, stream)),
            Err(error) => Err((endpoint, error)),
        }
    }

    /// Waits until the next attempt is due, or returns the failure if there is to be none.
    pub async fn back_off_or_give_up(&mut self, endpoint: &str, failure: Error) -> Result<(), Error> {
        let now = self.client.monotonic_now();
        let Next::Again { after, target } = self.attempts().failed(now, &failure, rand::random()) else {
            self.reset_attempts();
            return Err(failure);
        };
        // `None`: a leader hint is followed, but is not cached for any partition.
        self.next_endpoint = self.client.reroute_after_failure(None, endpoint, target);
        tokio::time::sleep(after).await;
        Ok(())
    }

    fn attempts(&mut self) -> &mut Attempts {
        // `true`: opening a watch is idempotent.
        self.attempts.get_or_insert_with(|| Attempts::new(self.client.policy, self.client.monotonic_now(), true))
    }
}
