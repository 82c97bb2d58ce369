//! The context of a call: its deadline, its API key, its trace, and whether another node forwarded it.

use std::time::{Duration, Instant};

use bytes::Bytes;
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::cluster::forward::{self, Item};
use crate::deadline;
use crate::error::Error;
use crate::wire::trace::{self, TraceParent};

/// The metadata that forwards [`Call::can_wait`].
const CAN_WAIT: &str = "bosingak-can-wait";

/// The context of a call, apart from its request message.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub forwarded: bool,
    /// Whether it is the report of an idle worker, which may be [deferred](leader::rounds).
    pub can_wait: bool,
    key_id: &'static str,
    pub given: Duration,
    until: Instant,
    trace: Option<TraceParent>,
}

impl Call {
    pub fn new(metadata: &MetadataMap, cap: Duration) -> Call {
        let given = forward::time_left(metadata, cap);
        let trace = TraceParent::of(metadata.as_ref());
        let can_wait = metadata.contains_key(CAN_WAIT);
        Call { forwarded: forward::is_forwarded(metadata), can_wait, trace, ..Call::within(given) }
    }

    /// Creates the context of a call that was not forwarded, with the timeout `given`.
    pub fn within(given: Duration) -> Call {
        Call { forwarded: false, can_wait: false, key_id: "", given, until: Instant::now() + given, trace: None }
    }

    /// Creates the context of one item of a stream. Each item gets the full timeout `cap`.
    pub fn of_item(metadata: &MetadataMap, cap: Duration) -> Call {
        Call { forwarded: forward::is_forwarded(metadata), ..Call::within(cap) }
    }

    /// Creates the context of a call on a stream of forwarded calls. Its timeout is at most `cap`.
    pub fn of_forwarded(item: &Item, cap: Duration) -> Call {
        let given: Duration = Duration::from_micros(item.timeout_us).min(cap);
        Call { forwarded: true, trace: TraceParent::parse(&item.traceparent), ..Call::within(given) }
    }

    /// Returns whether the metadata marks the call as forwarded by another node.
    pub fn is_forwarded(&self) -> bool {
        self.forwarded
    }

    /// Sets the API key that made the call.
    pub fn by(self, key_id: &'static str) -> Call {
        Call { key_id, ..self }
    }

    /// Returns the id of the API key that made the call, also after forwarding. Empty without a key.
    pub fn key_id(&self) -> &'static str {
        self.key_id
    }

    /// Sets the trace context.
    pub fn traced(self, trace: Option<TraceParent>) -> Call {
        Call { trace, ..self }
    }

    /// Fills the field `traceparent` of a request from the header of the call, unless the field is set.
    pub fn fill_traceparent(&self, field: &mut String) {
        if let Some(trace) = self.trace.filter(|_| field.is_empty()) {
            *field = trace.to_string();
        }
    }

    /// Restarts the call's timeout.
    pub fn renewed(self) -> Call {
        Call { until: Instant::now() + self.given, ..self }
    }

    /// Returns the time until the deadline.
    pub fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Runs the work of a call that may read many rows, so that it [ends in time](crate::deadline).
    pub async fn detach<T: Send + 'static>(
        self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        deadline::detach(&tokio::runtime::Handle::current(), deadline::within(self.left(), work)).await
    }

    /// Returns the address to which the call should be forwarded after this error, or `None` if the caller gets the
    /// error.
    pub fn pass_on_to(&self, error: &Error) -> Option<String> {
        match error {
            Error::NotLeader { leader: Some(leader), .. } if !self.forwarded => Some(leader.clone()),
            _ => None,
        }
    }

    /// Builds the item for a stream of forwarded calls, with the call's remaining time, API key id and trace context.
    pub fn item(&self, path: &'static str, request: Bytes) -> Item {
        Item {
            path: path.into(),
            request,
            timeout_us: self.left().as_micros().try_into().unwrap_or(u64::MAX),
            key_id: self.key_id.into(),
            traceparent: self.trace.map(|trace| trace.to_string()).unwrap_or_default(),
            ..Item::default()
        }
    }

    /// Builds a forwarded unary request with the same context as an [item](Self::item), and counts it.
    pub fn passed_on<T>(&self, message: T) -> Request<T> {
        crate::metrics::count(crate::metrics::FORWARDED);
        self.request(message)
    }

    /// Like [`passed_on`](Self::passed_on), for a call that has been counted.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = forward::marked(message);
        request.set_timeout(self.left());
        if self.can_wait {
            request.metadata_mut().insert(CAN_WAIT, MetadataValue::from_static("1"));
        }
        if !self.key_id().is_empty() {
            request.metadata_mut().insert(forward::KEY_ID, MetadataValue::from_static(self.key_id()));
        }
        if let Some(trace) = self.trace.and_then(|trace| trace.to_string().parse().ok()) {
            request.metadata_mut().insert(trace::HEADER, trace);
        }
        request
    }
}
