//! Lets a handler that sends a message end without doubt when a shutdown interrupts it.
//!
//! The executor drops other handlers, and the next delivery cannot know how far they got. An e-mail cannot be looked
//! up, so its gift would need manual review, and its notification would be sent twice.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;

use crate::delivery::Delivery;
use crate::outcome::{INTERRUPTED, Outcome};

/// How long an interrupted handler waits for the response to a call that is in flight.
const RESPONSE_WAIT: Duration = Duration::from_secs(2);

/// The progress of one handler, as far as an interruption needs it. Clones share it.
#[derive(Clone)]
pub(super) struct Stage(watch::Sender<State>);

enum State {
    /// The handler can stop now. It then reports this outcome, or else that it was interrupted.
    Waiting(Option<Outcome>),
    /// A call is in flight, whose effect only its response shows.
    Calling,
}

impl Stage {
    pub(super) fn new() -> Self {
        Stage(watch::Sender::new(State::Waiting(None)))
    }

    /// Records that the handler can stop from now on, and what it then reports.
    pub(super) fn set_waiting(&self, outcome: Option<Outcome>) {
        self.0.send_replace(State::Waiting(outcome));
    }

    /// Records that a call with an effect begins.
    pub(super) fn set_calling(&self) {
        self.0.send_replace(State::Calling);
    }

    /// Runs a handler's work. After an interruption, it drops the work as soon as no call is in flight, and at the
    /// latest after [`RESPONSE_WAIT`].
    pub(super) async fn run(
        &self,
        delivery: &Delivery,
        work: impl Future<Output = Result<Outcome, Outcome>>,
    ) -> Result<Outcome, Outcome> {
        let stop = async {
            let Some(mut interruption) = delivery.take_over_interruption() else { return pending().await };
            let _ = interruption.wait_for(|is_interrupted| *is_interrupted).await;
            let mut states = self.0.subscribe();
            let _ = tokio::time::timeout(RESPONSE_WAIT, states.wait_for(|it| matches!(it, State::Waiting(_)))).await;
        };
        tokio::select! {
            // The interruption comes first, so that waiting work begins no call after it.
            biased;
            () = stop => {}
            result = work => return result,
        }
        match self.0.send_replace(State::Calling) {
            State::Waiting(Some(outcome)) => Ok(outcome),
            State::Waiting(None) | State::Calling => {
                Ok(delivery.interrupted(INTERRUPTED).unwrap_or_else(|| Outcome::retry(INTERRUPTED)))
            }
        }
    }
}
