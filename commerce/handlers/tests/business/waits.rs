//! Runs a handler, and describes the retry that the executor would report.

use executor_runtime::{Delivery, Handler, Outcome};
use proto::v1::SnoozeCause;
use proto::v1::delivery_outcome::Outcome as Report;

/// The meaning of a reported retry. Delays are in seconds.
#[derive(Debug, PartialEq, Eq)]
pub enum Wait {
    Backoff,
    AtLeast(i64),
    Throttled(i64),
}

/// Returns the retry of a handler, and whether it declares that nothing had an effect. Panics on any other outcome,
/// including a delay that would replace the backoff.
pub async fn wait_of(handler: &impl Handler, delivery: Delivery) -> (Wait, bool) {
    let seconds = |delay: Option<prost_types::Duration>| delay.unwrap_or_default().seconds;
    match delivery.report(handler.handle(delivery.clone()).await) {
        Report::Retry(retry) if retry.at_least => (Wait::AtLeast(seconds(retry.retry_after)), retry.no_effect),
        Report::Retry(retry) if retry.retry_after.is_none() => (Wait::Backoff, retry.no_effect),
        Report::Snooze(snooze) if snooze.cause() == SnoozeCause::Throttled => {
            (Wait::Throttled(seconds(snooze.after)), snooze.no_effect)
        }
        other => panic!("neither a backoff nor a throttle: {other:?}"),
    }
}

/// The deliveries of one trigger, as a node makes them.
pub struct Redeliveries(pub proto::v1::Delivery);

impl Redeliveries {
    pub fn starting_with(first: &Delivery) -> Self {
        Redeliveries(proto::v1::Delivery { snoozes: Some(0), ..first.as_proto().clone() })
    }

    /// Runs the next delivery. Returns its wait, or the outcome that ends the trigger.
    pub async fn run(&mut self, handler: &impl Handler) -> Result<Wait, Outcome> {
        let seconds = |delay: Option<prost_types::Duration>| delay.unwrap_or_default().seconds;
        let delivery = Delivery::from_proto(self.0.clone());
        let outcome = handler.handle(delivery.clone()).await;
        match delivery.report(outcome.clone()) {
            Report::Retry(retry) => {
                self.0.attempt += 1;
                self.0.last_error = retry.error;
                Ok(if retry.at_least { Wait::AtLeast(seconds(retry.retry_after)) } else { Wait::Backoff })
            }
            Report::Snooze(snooze) if snooze.cause() == SnoozeCause::Throttled => {
                self.0.snoozes = self.0.snoozes.map(|snoozes| snoozes + 1);
                self.0.last_error = snooze.reason;
                Ok(Wait::Throttled(seconds(snooze.after)))
            }
            _ => Err(outcome),
        }
    }
}
