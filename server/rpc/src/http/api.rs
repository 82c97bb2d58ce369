//! The state of HTTP handlers.

use std::sync::Arc;

use node::call::CallContext;
use node::error::Error;
use node::fairness::Pool;
use tokio_util::task::TaskTracker;

use super::Problem;
use super::exchange::RequestTimeout;
use crate::calls;
use crate::gateway::Gateway;

/// The maximum number of open HTTP watches (streams of changes) on a node. Each holds a task and a few events.
pub const WATCHES_MAX: usize = 1_000;

/// The state of a group of routes, whose calls the handler `H` answers. Clones share it.
#[derive(Clone)]
pub struct HttpState<H = ()> {
    pub handler: H,
    /// Checks, limits and audits calls before their handlers get them, and gives access to the node.
    pub gateway: Arc<Gateway>,
    /// One permit for each of the [`WATCHES_MAX`] watches.
    pub(super) watch_permits: Pool,
    pub websocket_tasks: TaskTracker,
}

impl HttpState {
    /// Returns the shared state, without a handler.
    pub fn new(gateway: Arc<Gateway>, websocket_tasks: TaskTracker) -> HttpState {
        let watch_permits = Pool::new(gateway.node.fairness(), WATCHES_MAX);
        HttpState { handler: (), gateway, watch_permits, websocket_tasks }
    }

    /// Returns the state for the routes of a handler.
    pub fn with_handler<H: Clone>(&self, handler: &H) -> HttpState<H> {
        let HttpState { gateway, watch_permits, websocket_tasks, .. } = self.clone();
        HttpState { handler: handler.clone(), gateway, watch_permits, websocket_tasks }
    }
}

impl<H> HttpState<H> {
    /// Runs `handle` within the deadline, and records the call in the metrics of the gRPC `method`. Forwarding to the
    /// leader is up to `handle`. An error becomes a [`Problem`], the body of an HTTP error response.
    pub async fn answer_within_deadline<T, R>(
        &self,
        method: &'static str,
        timeout: RequestTimeout,
        message: T,
        handle: impl AsyncFnOnce(T, CallContext) -> Result<R, Error>,
    ) -> Result<R, Problem> {
        let call = CallContext::with_timeout(timeout.capped_at(self.gateway.node.config().call_timeout));
        calls::answer_within_deadline(method, message, call, handle).await.map_err(Problem::from)
    }
}
