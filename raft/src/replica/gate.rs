//! The gate through which all calls reach a replica's Raft core, which is openraft's main task.
//!
//! openraft logs an error for each call that finds the core stopped, or that the core leaves unanswered. A deliberate
//! stop closes the gate first, so those errors appear only when a core has died.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use futures::{Stream, StreamExt};
use openraft::errors::Fatal;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::types::TypeConfig;

#[derive(Default)]
pub(crate) struct CoreShutdownGate {
    closed: CancellationToken,
    callers: TaskTracker,
}

impl CoreShutdownGate {
    /// Keeps the core running until the token is dropped, for a call that must not be cancelled. Fails if the gate is
    /// closed.
    pub(crate) fn enter(&self) -> Result<TaskTrackerToken, Fatal<TypeConfig>> {
        // Take the token first, so that `close` either waits for it or is seen here.
        let token = self.callers.token();
        if self.is_closed() { Err(Fatal::Stopped) } else { Ok(token) }
    }

    /// Runs a call into the core, and cancels it when the gate closes.
    pub(crate) async fn run_unless_closed<T, E>(&self, call: impl Future<Output = Result<T, E>>) -> Result<T, E>
    where
        E: From<Fatal<TypeConfig>>,
    {
        let mut call = pin!(call);
        let mut closed = pin!(self.closed.cancelled());
        poll_fn(|context| {
            // The token covers one poll, so a caller that does not poll cannot delay a stop.
            let _token = match self.enter() {
                Ok(token) => token,
                Err(stopped) => return Poll::Ready(Err(E::from(stopped))),
            };
            match call.as_mut().poll(context) {
                Poll::Pending => closed.as_mut().poll(context).map(|()| Err(E::from(Fatal::Stopped))),
                ready => ready,
            }
        })
        .await
    }

    /// Wraps requests that a task of openraft passes to the core. The stream ends when the gate closes, and the core
    /// runs until that task has dropped it.
    pub(crate) fn stream_until_closed<S: Stream>(&self, requests: S) -> impl Stream<Item = S::Item> + use<S> {
        let token = self.callers.token();
        requests.take_until(self.closed.clone().cancelled_owned()).map(move |request| {
            let _held = &token;
            request
        })
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Rejects new calls, cancels those in flight, and waits until no caller is inside.
    pub(crate) async fn close(&self) {
        self.closed.cancel();
        self.callers.close();
        self.callers.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future, stream};

    use super::*;

    type Outcome = Result<(), Fatal<TypeConfig>>;

    #[tokio::test]
    async fn closing_cancels_a_call_even_if_it_is_not_polled() {
        let gate = CoreShutdownGate::default();
        assert_eq!(gate.run_unless_closed(future::ready::<Outcome>(Ok(()))).await, Ok(()));
        let mut waiting = pin!(gate.run_unless_closed(future::pending::<Outcome>()));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        assert_eq!(gate.close().now_or_never(), Some(()));
        assert_eq!(waiting.await, Err(Fatal::Stopped));
        assert_eq!(gate.run_unless_closed(future::ready::<Outcome>(Ok(()))).await, Err(Fatal::Stopped));
    }

    #[tokio::test]
    async fn closing_waits_for_tokens_and_streams() {
        let gate = CoreShutdownGate::default();
        let token = gate.enter().unwrap();
        assert_eq!(gate.close().now_or_never(), None);
        drop(token);
        let mut requests = Box::pin(gate.stream_until_closed(stream::repeat(1)));
        assert_eq!(requests.next().await, None);
        assert_eq!(gate.close().now_or_never(), None);
        drop(requests);
        assert_eq!(gate.close().now_or_never(), Some(()));
    }
}
