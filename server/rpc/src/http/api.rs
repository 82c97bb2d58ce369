//! The state of HTTP handlers.

use std::sync::Arc;

use node::call::Call;
use node::error::Error;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

use super::Problem;
use super::exchange::Deadline;
use crate::calls;
use crate::gateway::Gateway;

/// The maximum number of open HTTP watches on a node. Each holds a task and a few events.
pub const WATCHES_MAX: usize = 1_000;

/// The state of a group of routes, whose calls the handler `H` answers. Clones share it.
#[derive(Clone)]
pub struct Api<H = ()> {
    pub handler: H,
    pub gateway: Arc<Gateway>,
    /// One permit for each of the [`WATCHES_MAX`] watches.
    pub watches: Arc<Semaphore>,
    pub sockets: TaskTracker,
}

impl Api {
    /// Returns the shared state, without a handler.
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
    /// Runs `handle` within the deadline, and counts the call under the name of the gRPC method. Forwarding to the
    /// leader is up to `handle`.
    pub async fn call<T, R>(
        &self,
        method: &'static str,
        deadline: Deadline,
        message: T,
        handle: impl AsyncFnOnce(T, Call) -> Result<R, Error>,
    ) -> Result<R, Problem> {
        let call = Call::with_timeout(deadline.capped_at(self.gateway.node.config().call_timeout));
        calls::answer_call(method, message, call, handle).await.map_err(Problem::from)
    }
}
