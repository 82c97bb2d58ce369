//! Stops a message handler during a shutdown at a point where it knows whether its message was sent.
//!
//! A shutdown normally drops handlers, and the next delivery cannot know how far they got. An e-mail cannot be looked
//! up, so its gift would need manual review, and its notification would be sent twice.

use std::future::pending;
use std::time::Duration;

use executor_runtime::internal::INTERRUPTED_REASON;
use executor_runtime::{Delivery, Outcome};
use tokio::sync::watch;

/// How long an interrupted handler waits for the response to a call that is in flight.
const RESPONSE_WAIT: Duration = Duration::from_secs(2);

/// A record of whether a handler can be stopped safely now. Clones share it.
#[derive(Clone)]
pub(super) struct InterruptGuard(watch::Sender<CallState>);

enum CallState {
    /// The handler can stop now. It then reports this outcome, or else that it was interrupted.
    Stoppable(Option<Outcome>),
    /// A call is in flight, whose effect only its response shows.
    Calling,
}

impl InterruptGuard {
    pub(super) fn new() -> Self {
        InterruptGuard(watch::Sender::new(CallState::Stoppable(None)))
    }

    /// Records that the handler can stop from now on. It then reports `outcome`, or with `None` that it was
    /// interrupted.
    pub(super) fn allow_stop_with_outcome(&self, outcome: Option<Outcome>) {
        self.0.send_replace(CallState::Stoppable(outcome));
    }

    /// Records that a call with an effect begins.
    pub(super) fn defer_stop_during_call(&self) {
        self.0.send_replace(CallState::Calling);
    }

    /// Runs a handler's work. After an interruption, it drops the work as soon as no call is in flight, and at the
    /// latest after [`RESPONSE_WAIT`]. `Ok` and `Err` are reported alike; `Err` only lets the work end early with `?`.
    pub(super) async fn run_until_interrupted(
        &self,
        delivery: &Delivery,
        work: impl Future<Output = Result<Outcome, Outcome>>,
    ) -> Result<Outcome, Outcome> {
        let stop = async {
            let Some(mut interruption) = delivery.opt_into_interrupt_signal() else { return pending().await };
            let _ = interruption.wait_for(|is_interrupted| *is_interrupted).await;
            let mut states = self.0.subscribe();
            let _ =
                tokio::time::timeout(RESPONSE_WAIT, states.wait_for(|state| matches!(state, CallState::Stoppable(_))))
                    .await;
        };
        tokio::select! {
            // The interruption comes first, so that waiting work begins no call after it.
            biased;
            () = stop => {}
            result = work => return result,
        }
        // This only takes the state out of the channel. The new value has no meaning.
        match self.0.send_replace(CallState::Calling) {
            CallState::Stoppable(Some(outcome)) => Ok(outcome),
            CallState::Stoppable(None) | CallState::Calling => Ok(delivery
                .outcome_if_shutting_down(INTERRUPTED_REASON)
                .unwrap_or_else(|| Outcome::retry(INTERRUPTED_REASON))),
        }
    }
}
