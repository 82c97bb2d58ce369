//! The context of a call: its deadline, its API key, its trace, and whether another node forwarded it.

use std::time::{Duration, Instant};

use bytes::Bytes;
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::cluster::forward::{self, ForwardedCall};
use crate::error::Error;
use crate::time::deadline;
use crate::wire::trace::{self, TraceParent};

/// The metadata that forwards [`CallContext::is_deferrable`].
const DEFERRABLE_HEADER: &str = "bosingak-can-wait";

/// The context of a call, apart from its request message.
#[derive(Clone, Copy, Debug)]
pub struct CallContext {
    pub forwarded: bool,
    /// Whether the call reports outcomes of an executor that is idle. The leader may then [defer](leader::rounds) them
    /// until its next entry.
    pub is_deferrable: bool,
    api_key_id: &'static str,
    /// The whole time that the call may take. [`CallContext::time_left`] returns how much of it remains.
    pub timeout: Duration,
    deadline: Instant,
    trace: Option<TraceParent>,
}

impl CallContext {
    pub fn new(metadata: &MetadataMap, timeout_max: Duration) -> CallContext {
        let timeout = forward::call_timeout(metadata, timeout_max);
        let trace = TraceParent::from_headers(metadata.as_ref());
        let is_deferrable = metadata.contains_key(DEFERRABLE_HEADER);
        CallContext {
            forwarded: forward::is_forwarded(metadata),
            is_deferrable,
            trace,
            ..CallContext::with_timeout(timeout)
        }
    }

    /// Creates the context of a call that was not forwarded, with the timeout `timeout`.
    pub fn with_timeout(timeout: Duration) -> CallContext {
        CallContext {
            forwarded: false,
            is_deferrable: false,
            api_key_id: "",
            timeout,
            deadline: Instant::now() + timeout,
            trace: None,
        }
    }

    /// Creates the context of one item of a stream. Each item gets the full timeout `timeout_max`.
    pub fn ignoring_caller_deadline(metadata: &MetadataMap, timeout_max: Duration) -> CallContext {
        CallContext { forwarded: forward::is_forwarded(metadata), ..CallContext::with_timeout(timeout_max) }
    }

    /// Creates the context of a call on a stream of forwarded calls. Its timeout is at most `timeout_max`.
    pub fn from_forwarded(item: &ForwardedCall, timeout_max: Duration) -> CallContext {
        let timeout: Duration = Duration::from_micros(item.timeout_us).min(timeout_max);
        CallContext {
            forwarded: true,
            trace: TraceParent::parse(&item.traceparent),
            ..CallContext::with_timeout(timeout)
        }
    }

    /// Returns whether the metadata marks the call as forwarded by another node.
    pub fn is_forwarded(&self) -> bool {
        self.forwarded
    }

    /// Sets the API key that made the call.
    pub fn with_api_key_id(self, api_key_id: &'static str) -> CallContext {
        CallContext { api_key_id, ..self }
    }

    /// Returns the id of the API key that made the call, also after forwarding. Empty without a key.
    pub fn api_key_id(&self) -> &'static str {
        self.api_key_id
    }

    /// Sets the trace context.
    pub fn with_trace(self, trace: Option<TraceParent>) -> CallContext {
        CallContext { trace, ..self }
    }

    /// Fills the field `traceparent` of a request from the header of the call, unless the field is set.
    pub fn fill_traceparent(&self, field: &mut String) {
        if let Some(trace) = self.trace.filter(|_| field.is_empty()) {
            *field = trace.to_string();
        }
    }

    /// Restarts the call's timeout.
    pub fn with_new_deadline(self) -> CallContext {
        CallContext { deadline: Instant::now() + self.timeout, ..self }
    }

    /// Returns the time until the deadline.
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Runs the work of a call that may read many rows in its own task, which ends if the future is dropped. Lists end
    /// their page early, so that the response [meets the deadline](crate::time::deadline).
    pub async fn spawn_with_deadline<T: Send + 'static>(
        self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        deadline::spawn_cancellable(
            &tokio::runtime::Handle::current(),
            deadline::with_page_deadline(self.time_left(), work),
        )
        .await
    }

    /// Returns the address to which the call should be forwarded after this error, or `None` if the caller gets the
    /// error.
    pub fn forwarding_address_after_error(&self, error: &Error) -> Option<String> {
        match error {
            Error::NotLeader { leader: Some(leader), .. } if !self.forwarded => Some(leader.clone()),
            _ => None,
        }
    }

    /// Builds the item for a stream of forwarded calls, with the call's remaining time, API key id and trace context.
    pub fn to_forwarded_call(&self, path: &'static str, request: Bytes) -> ForwardedCall {
        ForwardedCall {
            path: path.into(),
            request,
            timeout_us: self.time_left().as_micros().try_into().unwrap_or(u64::MAX),
            api_key_id: self.api_key_id.into(),
            traceparent: self.trace.map(|trace| trace.to_string()).unwrap_or_default(),
            ..ForwardedCall::default()
        }
    }

    /// Builds a forwarded unary request with the same context as an [item](Self::to_forwarded_call), and
    /// counts it in the metrics.
    pub fn forwarded_request<T>(&self, message: T) -> Request<T> {
        crate::metrics::increment(crate::metrics::FORWARDED_CALLS);
        self.forwarded_request_without_metric(message)
    }

    /// Like [`forwarded_request`](Self::forwarded_request), for a call that has been counted.
    pub(crate) fn forwarded_request_without_metric<T>(&self, message: T) -> Request<T> {
        let mut request = forward::mark_as_forwarded(message);
        request.set_timeout(self.time_left());
        if self.is_deferrable {
            request.metadata_mut().insert(DEFERRABLE_HEADER, MetadataValue::from_static("1"));
        }
        if !self.api_key_id().is_empty() {
            request.metadata_mut().insert(forward::API_KEY_ID_HEADER, MetadataValue::from_static(self.api_key_id()));
        }
        if let Some(trace) = self.trace.and_then(|trace| trace.to_string().parse().ok()) {
            request.metadata_mut().insert(trace::TRACEPARENT_HEADER, trace);
        }
        request
    }
}
