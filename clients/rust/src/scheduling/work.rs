//! Low-level calls for executors. The `executor` crate builds a runtime on them.

use futures::Stream;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::{CompleteRequest, CompleteResponse, PollRequest, PollResponse, WorkRequest, WorkResponse};

use crate::call::{CallOptions, Client, MESSAGE_BYTES_MAX, open_stream};
use crate::error::Error;
use crate::transport::connection::Connection;

fn service(channel: Connection) -> ExecutorServiceClient<Connection> {
    ExecutorServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The server's messages on a work stream.
pub struct WorkStream {
    endpoint: String,
    inner: tonic::Streaming<WorkResponse>,
}

impl WorkStream {
    /// Returns the next message, or `None` if the server has ended the stream.
    pub async fn message(&mut self) -> Result<Option<WorkResponse>, Error> {
        let next = self.inner.message().await;
        // The last argument is the time limit that a timeout error reports. A stream has none.
        next.map_err(|status| Error::from_status(&status, &self.endpoint, Default::default()))
    }
}

impl Client {
    /// Opens a work stream to `endpoint`. The first of `requests` must be a `Hello`, which introduces the executor.
    /// There is no retry: after an error, the caller chooses the next node.
    pub async fn work(
        &self,
        endpoint: &str,
        requests: impl Stream<Item = WorkRequest> + Send + 'static,
    ) -> Result<WorkStream, Error> {
        let mut service = service(self.inner.connection_to(endpoint)?);
        // `policy.attempt` is the timeout of one attempt.
        let inner = open_stream(endpoint, self.policy.attempt, service.work(requests)).await?;
        Ok(WorkStream { endpoint: endpoint.to_owned(), inner })
    }

    /// Long-polls any node for deliveries from all partitions. It is not retried after an unknown outcome, because the
    /// deliveries in a lost response stay leased until their leases expire.
    pub async fn poll(&self, mut request: PollRequest) -> Result<PollResponse, Error> {
        self.fill_namespace_if_empty(&mut request.namespace);
        let long_poll_wait = request.wait.and_then(|wait| wait.try_into().ok()).unwrap_or_default();
        let options = CallOptions { long_poll_wait, ..CallOptions::not_idempotent() };
        self.call_with_retries(options, request, |channel, request| async move { service(channel).poll(request).await })
            .await
    }

    /// Reports outcomes, and returns their results in request order. The result of a retry is ALREADY_DECIDED.
    pub async fn complete(&self, request: CompleteRequest) -> Result<CompleteResponse, Error> {
        self.call_with_retries(CallOptions::idempotent(), request, |channel, request| async move {
            service(channel).complete(request).await
        })
        .await
    }
}
