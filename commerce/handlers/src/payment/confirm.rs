//! `payment.confirm`: captures a payment.

use std::time::{Duration, UNIX_EPOCH};

use executor_runtime::{Delivery, Outcome};
use proto::payment::v1::{PayWork, PaymentOutcome, payment_outcome::Kind};
use providers::TemporaryError;
use providers::payment::{CaptureResponse, Captured, Confirm, ConfirmOutcome, PaymentProvider};

use crate::metrics;

use super::payments::{self, CAPTURE_WINDOW, PaymentJobKind, Payments};
use crate::report::{self, Report};

/// The handler of `payment.confirm`. It asks the provider to capture a payment, and reports a [`PaymentOutcome`].
///
/// | provider's response | report |
/// |---|---|
/// | captured for this order | `CAPTURED` with the captured amount; the server refunds a wrong amount |
/// | captured for another order | `UNKNOWN`, which no query resolves, so it ends in manual review |
/// | declined | `DECLINED` |
/// | unreachable | `NOT_REACHED` on the trigger's first delivery, otherwise `UNKNOWN` |
/// | busy | none; the trigger is retried, no earlier than the provider asks |
/// | throttled | the same, and it uses no attempt in the ten minutes in which the payment can be captured |
/// | asks to wait for longer than those ten minutes | `UNKNOWN` |
/// | none, or unreadable | `UNKNOWN`; `payment.query` takes over, and may lead to another confirmation |
#[derive(Clone)]
pub struct ConfirmPayment {
    payments: Payments,
}

impl ConfirmPayment {
    /// Creates the handler for these providers.
    pub fn new(payments: Payments) -> Self {
        ConfirmPayment { payments }
    }

    /// Handles one delivery. `Err` is an outcome too, so that `?` can return one early.
    async fn confirm(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: PayWork = report::decode_payload(&delivery)?;
        let provider =
            self.payments.acquire_provider_within_limits(&work.provider, PaymentJobKind::Confirm, &delivery).await?;
        let request = Confirm {
            payment_key: work.payment_key,
            order_id: work.order_id,
            amount_won: work.amount_won,
            // A new key for each delivery is safe, because the provider captures a payment at most once.
            idempotency_key: payments::per_delivery_idempotency_key(&work.idempotency_key, &delivery),
        };
        metrics::captures_counter(provider.name(), "begun").increment(1);
        let response = provider.capture(request).await;
        if matches!(
            response.outcome,
            ConfirmOutcome::Done(_) | ConfirmOutcome::Mismatch(_) | ConfirmOutcome::Declined { .. }
        ) {
            metrics::captures_counter(provider.name(), "decided").increment(1);
        }
        Ok(outcome_of_response(&*provider, work.payment, &delivery, response))
    }
}

report::impl_handler!(ConfirmPayment::confirm);

fn outcome_of_response(
    provider: &dyn PaymentProvider,
    payment_id: String,
    delivery: &Delivery,
    response: CaptureResponse,
) -> Outcome {
    let CaptureResponse { outcome, whole_refund_only, .. } = response;
    let (kind, error) = match outcome {
        ConfirmOutcome::Done(captured) => return captured_report(provider, payment_id, captured, whole_refund_only),
        // The capture is for this order, but with another amount.
        ConfirmOutcome::Mismatch(mismatch) if mismatch.is_ours() => {
            return captured_report(provider, payment_id, mismatch.captured, whole_refund_only);
        }
        ConfirmOutcome::Mismatch(mismatch) => {
            tracing::error!(payment = payment_id, "the provider captured the payment for a different order");
            let order = mismatch.captured.order_id;
            (Kind::Unknown, format!("{} won were captured for the order {order:?}", mismatch.captured.amount_won))
        }
        ConfirmOutcome::Declined { code, message } => (Kind::Declined, payments::format_error(&code, &message)),
        // `Later`: the provider is busy or throttles. `after` is the delay that it asks for.
        ConfirmOutcome::Later { after: Some(after), error } if after > CAPTURE_WINDOW => {
            (Kind::Unknown, error.to_string())
        }
        ConfirmOutcome::Later { after, error } => return retry_confirmation(delivery, after, error),
        // An earlier delivery, even one with the same attempt number, may have reached the provider and captured the
        // payment. After `NOT_REACHED`, nothing would ever query it.
        ConfirmOutcome::NotReached { error } if !delivery.is_first() => (Kind::Unknown, error),
        ConfirmOutcome::NotReached { error } => (Kind::NotReached, error),
        ConfirmOutcome::Unknown { error } => (Kind::Unknown, error),
    };
    PaymentOutcome {
        payment: payment_id,
        kind: kind.into(),
        error: report::truncate_error(error),
        ..Default::default()
    }
    .to_outcome()
}

/// Like [`report::retry_or_throttle`], but a throttle uses an attempt once the payment can no longer be captured.
fn retry_confirmation(delivery: &Delivery, after: Option<Duration>, error: TemporaryError) -> Outcome {
    match after {
        _ if error.is_throttled && !payments::is_past_capture_window(delivery) => {
            report::snooze_for_provider(delivery, after, error)
        }
        Some(after) => delivery.retry_at_least(after, error),
        None => Outcome::retry(error),
    }
}

/// Returns the report of a capture.
pub(super) fn captured_report(
    provider: &dyn PaymentProvider,
    payment: String,
    captured: Captured,
    whole_refund_only: bool,
) -> Outcome {
    let until = provider.refundable_until(&captured).and_then(|until| until.duration_since(UNIX_EPOCH).ok());
    let refundable_until_ms = until.map_or(0, |until| u64::try_from(until.as_millis()).unwrap_or(u64::MAX));
    let kind = Kind::Captured.into();
    let Captured { amount_won: captured_won, method, .. } = captured;
    PaymentOutcome { payment, kind, captured_won, method, refundable_until_ms, whole_refund_only, ..Default::default() }
        .to_outcome()
}
