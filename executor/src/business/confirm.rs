//! `payment.confirm`: captures a payment.

use std::time::UNIX_EPOCH;

use futures::future::BoxFuture;
use proto::payment::v1::{PayWork, PaymentOutcome, payment_outcome::Kind};

use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::metrics;
use crate::outcome::Outcome;
use crate::providers::payment::{Captured, Confirm, ConfirmOutcome, PaymentProvider};

use super::payments::{self, Payments};
use super::report::{self, Report};

/// The handler of `payment.confirm`. It asks the provider to capture a payment, and reports a [`PaymentOutcome`].
///
/// | provider's response | report |
/// |---|---|
/// | captured for this order | `CAPTURED` with the captured amount; the server refunds a wrong amount |
/// | captured for another order | `UNKNOWN`, which no query resolves, so it ends in manual review |
/// | declined | `DECLINED` |
/// | unreachable | `NOT_REACHED` on the trigger's first delivery, otherwise `UNKNOWN` |
/// | busy | none; the trigger is retried after the delay that the provider asks for |
/// | none, or unreadable | `UNKNOWN`; `payment.query` takes over |
#[derive(Clone)]
pub struct ConfirmPayment {
    payments: Payments,
}

impl ConfirmPayment {
    /// Creates the handler for these providers.
    pub fn new(payments: Payments) -> Self {
        ConfirmPayment { payments }
    }

    async fn confirm(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: PayWork = report::work(&delivery)?;
        let provider = self.payments.named(&work.provider).await?;
        let request = Confirm {
            payment_key: work.payment_key,
            order_id: work.order_id,
            amount_won: work.amount_won,
            // A payment is captured at most once, whatever the key.
            idempotency_key: payments::attempt_key(&work.idempotency_key, &delivery),
        };
        metrics::confirm_begun(provider.name());
        let response = provider.confirm(request).await;
        if matches!(response, ConfirmOutcome::Done(_) | ConfirmOutcome::Mismatch(_) | ConfirmOutcome::Declined { .. }) {
            metrics::confirm_decided(provider.name());
        }
        Ok(judge(&*provider, work.payment, delivery.is_first(), response))
    }
}

impl Handler for ConfirmPayment {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.clone();
        Box::pin(async move { handler.confirm(delivery).await.unwrap_or_else(|outcome| outcome) })
    }
}

fn judge(provider: &dyn PaymentProvider, payment: String, is_first: bool, response: ConfirmOutcome) -> Outcome {
    let (kind, error) = match response {
        ConfirmOutcome::Done(captured) => return self::captured(provider, payment, captured),
        ConfirmOutcome::Mismatch(mismatch) if mismatch.is_ours() => {
            return self::captured(provider, payment, mismatch.captured);
        }
        ConfirmOutcome::Mismatch(mismatch) => {
            tracing::error!(payment, "the provider captured the payment for a different order");
            let order = mismatch.captured.order_id;
            (Kind::Unknown, format!("{} won were captured for the order {order:?}", mismatch.captured.amount_won))
        }
        ConfirmOutcome::Declined { code, message } => (Kind::Declined, payments::words(&code, &message)),
        ConfirmOutcome::Later { after, error } => return payments::later(after, error),
        // An earlier delivery, in an earlier attempt or from an earlier leader, may have reached the provider and
        // captured the payment. After `NOT_REACHED`, nothing would ever query it.
        ConfirmOutcome::NotReached { error } if !is_first => (Kind::Unknown, error),
        ConfirmOutcome::NotReached { error } => (Kind::NotReached, error),
        ConfirmOutcome::Unknown { error } => (Kind::Unknown, error),
    };
    PaymentOutcome { payment, kind: kind.into(), error: payments::cut(error), ..Default::default() }.report()
}

/// Returns the report of a capture.
pub(super) fn captured(provider: &dyn PaymentProvider, payment: String, captured: Captured) -> Outcome {
    let until = provider.refundable_until(&captured).and_then(|until| until.duration_since(UNIX_EPOCH).ok());
    let refundable_until_ms = until.map_or(0, |until| u64::try_from(until.as_millis()).unwrap_or(u64::MAX));
    let (kind, error) = (Kind::Captured.into(), String::new());
    let Captured { amount_won: captured_won, method, .. } = captured;
    PaymentOutcome { payment, kind, captured_won, method, error, refundable_until_ms }.report()
}
