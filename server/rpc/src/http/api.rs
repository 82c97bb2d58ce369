//! The state of HTTP handlers.

use std::convert::Infallible;
use std::sync::Arc;

use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::Stream;
use node::call::Call;
use node::error::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::TaskTracker;

use super::Problem;
use super::exchange::Deadline;
use crate::calls;
use crate::gateway::Gateway;

/// Most watches over HTTP at once on a node; more are refused with OVERLOADED. Each holds a task and some events.
pub const WATCHES_MAX: usize = 1_000;

/// The state of a group of routes. Clones share it.
#[derive(Clone)]
pub struct Api<H = ()> {
    pub handler: H,
    pub gateway: Arc<Gateway>,
    /// One permit for each of the [`WATCHES_MAX`] watches.
    pub watches: Arc<Semaphore>,
    pub sockets: TaskTracker,
}

impl Api {
    /// `sockets` tracks the open WebSockets.
    pub fn new(gateway: Arc<Gateway>, sockets: TaskTracker) -> Api {
        Api { handler: (), gateway, watches: Arc::new(Semaphore::new(WATCHES_MAX)), sockets }
    }

    /// Returns the state for the routes of a handler.
    pub fn with<H: Clone>(&self, handler: &H) -> Api<H> {
        let Api { gateway, watches, sockets, .. } = self.clone();
        Api { handler: handler.clone(), gateway, watches, sockets }
    }
}

impl<H> Api<H> {
    /// Answers a call: counted under the name of the gRPC method, bounded in time, passed on to the leader where `handle` does so.
    pub async fn call<T, R>(
        &self,
        method: &'static str,
        deadline: Deadline,
        message: T,
        handle: impl AsyncFnOnce(T, Call) -> Result<R, Error>,
    ) -> Result<R, Problem> {
        let call = Call::within(deadline.or(self.gateway.node.config().call_timeout));
        calls::answer_call(method, message, call, handle).await.map_err(Problem::from)
    }

    /// Answers with server-sent events, and with a comment when none has come for a while.
    pub fn events(
        &self,
        events: impl Stream<Item = Result<Event, Infallible>> + Send + 'static,
    ) -> axum::response::Response {
        let heartbeat = KeepAlive::new().interval(self.gateway.node.config().event_heartbeat).text("");
        let headers = [("cache-control", "no-store"), ("x-accel-buffering", "no")];
        (headers, Sse::new(events).keep_alive(heartbeat)).into_response()
    }

    /// One of the [`WATCHES_MAX`] places, given back when dropped.
    pub fn place_to_watch(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.watches.clone().try_acquire_owned().map_err(|_| {
            let retry_after = std::time::Duration::from_secs(1);
            // Users of a line ask by the thousand, and poll when they are refused.
            tracing::debug!(max = WATCHES_MAX, "a watch over HTTP was refused");
            Error::Overloaded { what: "the number of watches over HTTP", retry_after }.into()
        })
    }
}

/// Why a stream ends.
pub fn failed(problem: Problem) -> Event {
    with_json(Event::default().event("problem"), &problem)
}

/// Nothing here fails to be JSON; if it did, an event without data would not even be told.
pub fn with_json(event: Event, data: &impl serde::Serialize) -> Event {
    event.data(serde_json::to_string(data).unwrap_or_default())
}
