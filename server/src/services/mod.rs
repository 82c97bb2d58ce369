//! The services, each a function of a message and a `Call` that gRPC and HTTP both call, and their gRPC side: one file per
//! subject.

mod advance;
pub mod cluster;
mod complete;
pub mod dead_letters;
mod debounce;
pub mod executor;
mod extend;
pub(crate) mod fired;
pub mod forecast;
mod health;
mod leadership;
pub mod list;
mod namespaces;
pub mod poll;
mod relay;
mod schedule_stream;
pub mod scheduler;
mod scheduling;
pub mod topics;
mod transact;
pub mod watch;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Response, Status};

use crate::error::Error;
use crate::forward;
use crate::keys::Caller;
use crate::node::Node;
use crate::sale;
use crate::trace::{self, TraceParent};

/// Every service of a node; cheap to clone.
#[derive(Clone)]
pub struct Services {
    pub(crate) node: Node,
    pub(crate) sales: Arc<sale::Memory>,
    pub(crate) fences: Arc<crate::backup::Fences>,
    pub(crate) users: Arc<crate::users::Memory>,
    /// Held while a topic is read and changed in partition 0.
    topic_change: Arc<tokio::sync::Mutex<()>>,
    /// Bulk calls that run here.
    pub(crate) bulk: crate::bulk::Slots,
}

/// A stream of answers.
pub type Answers<T> = std::pin::Pin<Box<dyn futures::Stream<Item = Result<T, Status>> + Send>>;

impl Services {
    /// The services of this node.
    pub fn new(node: Node) -> Services {
        Services {
            users: Arc::new(crate::users::Memory::new(node.config(), node.partitions().len())),
            node,
            sales: Arc::default(),
            fences: Arc::default(),
            topic_change: Arc::default(),
            bulk: Default::default(),
        }
    }

    /// Answers a unary gRPC call.
    pub(crate) async fn answer<T, R>(
        &self,
        method: &'static str,
        request: Request<T>,
        handle: impl AsyncFnOnce(T, Call) -> Result<R, Error>,
    ) -> Result<Response<R>, Status> {
        let (metadata, _, message) = request.into_parts();
        let call = Call::new(&metadata, self.node.config().call_timeout);
        self.answer_call(method, message, call, handle).await.map(Response::new)
    }

    /// Answers a unary call, however it came: bounded in time, counted under the name of the gRPC method, errors as statuses.
    pub(crate) async fn answer_call<T, R>(
        &self,
        method: &'static str,
        message: T,
        call: Call,
        handle: impl AsyncFnOnce(T, Call) -> Result<R, Error>,
    ) -> Result<R, Status> {
        let started = Instant::now();
        let result = match tokio::time::timeout(call.left(), handle(message, call)).await {
            Ok(result) => result,
            Err(_) => Err(Error::OutcomeUnknown { reason: format!("not answered within {:?}", call.given) }),
        };
        let result = result.map_err(Status::from);
        let code = result.as_ref().map_or_else(Status::code, |_| tonic::Code::Ok);
        crate::metrics::called(method, code, started.elapsed());
        result
    }
}

/// What is known about a call beside its message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) forwarded: bool,
    key_id: &'static str,
    given: Duration,
    until: Instant,
    trace: Option<TraceParent>,
}

impl Call {
    fn new(metadata: &MetadataMap, cap: Duration) -> Call {
        let given = forward::time_left(metadata, cap);
        let trace = TraceParent::of(metadata.as_ref());
        Call { forwarded: forward::is_forwarded(metadata), trace, ..Call::within(given) }
    }

    /// One that came to this node first, to be answered within `given`.
    pub(crate) fn within(given: Duration) -> Call {
        Call { forwarded: false, key_id: "", given, until: Instant::now() + given, trace: None }
    }

    /// Of a stream: each item has the time of a unary call.
    pub(crate) fn of_item(metadata: &MetadataMap, cap: Duration) -> Call {
        Call { forwarded: forward::is_forwarded(metadata), ..Call::within(cap) }
    }

    /// Whether it says that another node passed it on.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.forwarded
    }

    /// The same call, made by this caller.
    pub(crate) fn by(self, caller: &Caller) -> Call {
        Call { key_id: caller.key_id(), ..self }
    }

    /// The id of the API key that made the call, also after forwarding. Empty without a key.
    pub(crate) fn key_id(&self) -> &'static str {
        self.key_id
    }

    /// The same call, with the trace context of its headers.
    pub(crate) fn traced(self, trace: Option<TraceParent>) -> Call {
        Call { trace, ..self }
    }

    /// Fills the field `traceparent` of a request from the header of the call, unless the field is set.
    pub(crate) fn fill_traceparent(&self, field: &mut String) {
        if let Some(trace) = self.trace.filter(|_| field.is_empty()) {
            *field = trace.to_string();
        }
    }

    /// The same call, its time beginning now.
    pub(crate) fn renewed(self) -> Call {
        Call { until: Instant::now() + self.given, ..self }
    }

    /// What is left of its time.
    pub(crate) fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Where to pass the call on to, when this node cannot answer it. `None`: say so.
    pub(crate) fn pass_on_to(&self, error: &Error) -> Option<String> {
        match error {
            Error::NotLeader { leader: Some(leader), .. } if !self.forwarded => Some(leader.clone()),
            _ => None,
        }
    }

    /// The request to pass on.
    pub(crate) fn passed_on<T>(&self, message: T) -> Request<T> {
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
