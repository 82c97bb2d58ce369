//! The context of a call: its deadline, its API key, its trace, and whether another node forwarded it.

use std::time::{Duration, Instant};

use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::cluster::forward;
use crate::error::Error;
use crate::wire::trace::{self, TraceParent};

/// What is known about a call beside its message.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub forwarded: bool,
    key_id: &'static str,
    pub given: Duration,
    until: Instant,
    trace: Option<TraceParent>,
}

impl Call {
    pub fn new(metadata: &MetadataMap, cap: Duration) -> Call {
        let given = forward::time_left(metadata, cap);
        let trace = TraceParent::of(metadata.as_ref());
        Call { forwarded: forward::is_forwarded(metadata), trace, ..Call::within(given) }
    }

    /// One that came to this node first, to be answered within `given`.
    pub fn within(given: Duration) -> Call {
        Call { forwarded: false, key_id: "", given, until: Instant::now() + given, trace: None }
    }

    /// Of a stream: each item has the time of a unary call.
    pub fn of_item(metadata: &MetadataMap, cap: Duration) -> Call {
        Call { forwarded: forward::is_forwarded(metadata), ..Call::within(cap) }
    }

    /// Whether it says that another node passed it on.
    pub fn is_forwarded(&self) -> bool {
        self.forwarded
    }

    /// The same call, made with this API key.
    pub fn by(self, key_id: &'static str) -> Call {
        Call { key_id, ..self }
    }

    /// The id of the API key that made the call, also after forwarding. Empty without a key.
    pub fn key_id(&self) -> &'static str {
        self.key_id
    }

    /// The same call, with the trace context of its headers.
    pub fn traced(self, trace: Option<TraceParent>) -> Call {
        Call { trace, ..self }
    }

    /// Fills the field `traceparent` of a request from the header of the call, unless the field is set.
    pub fn fill_traceparent(&self, field: &mut String) {
        if let Some(trace) = self.trace.filter(|_| field.is_empty()) {
            *field = trace.to_string();
        }
    }

    /// The same call, its time beginning now.
    pub fn renewed(self) -> Call {
        Call { until: Instant::now() + self.given, ..self }
    }

    /// What is left of its time.
    pub fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Where to pass the call on to, when this node cannot answer it. `None`: say so.
    pub fn pass_on_to(&self, error: &Error) -> Option<String> {
        match error {
            Error::NotLeader { leader: Some(leader), .. } if !self.forwarded => Some(leader.clone()),
            _ => None,
        }
    }

    /// The request to pass on.
    pub fn passed_on<T>(&self, message: T) -> Request<T> {
        let mut request = forward::forwarded(message, self.left());
        if !self.key_id().is_empty() {
            request.metadata_mut().insert(forward::KEY_ID, MetadataValue::from_static(self.key_id()));
        }
        if let Some(trace) = self.trace.and_then(|trace| trace.to_string().parse().ok()) {
            request.metadata_mut().insert(trace::HEADER, trace);
        }
        request
    }
}
