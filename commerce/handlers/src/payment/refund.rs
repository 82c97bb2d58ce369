//! `payment.refund`: refunds the whole balance of a payment.

use executor_runtime::{Delivery, Outcome};
use proto::payment::v1::{RefundOutcome, RefundWork, refund_outcome::Kind};
use providers::payment::{Balance, Cancel, CancelOutcome, QueryOutcome};

use super::payments::{self, PaymentJobKind, Payments};
use crate::report::{self, Report};

/// The length limit of a refund's reason at providers.
const REASON_CHARS_MAX: usize = 200;

/// The handler of `payment.refund`. It refunds the whole balance of a payment, and reports a [`RefundOutcome`].
///
/// Every attempt first reads the balance, which is the amount not yet refunded, and then requests a refund of all of
/// it. Such a request cannot take effect twice, so each delivery can safely use its own idempotency key.
///
/// Manual refunds are taken into account, and a balance of zero is `DONE`. If the balance is higher than the ledger's,
/// or the provider rejects the refund permanently, the report is `REFUSED`, which needs manual review.
///
/// All other failures are retried, because the customer is owed the money. Retries use the trigger's growing backoff,
/// so that its attempts last for days, and the provider can only lengthen it. If the provider throttles the request,
/// the retry uses no attempt.
#[derive(Clone)]
pub struct RefundPayment {
    payments: Payments,
}

impl RefundPayment {
    /// Creates the handler for these providers.
    pub fn new(payments: Payments) -> Self {
        RefundPayment { payments }
    }

    /// `Ok` and `Err` are reported alike. `Err` lets the helpers end the handler early with `?`.
    async fn refund(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: RefundWork = report::decode_payload(&delivery)?;
        let provider =
            self.payments.acquire_provider_within_limits(&work.provider, PaymentJobKind::Refund, &delivery).await?;
        let queried = provider.query_balance(work.payment_key.clone()).await;
        let balance_won = amount_to_refund(&work, &delivery, &queried)?;
        // `Cancel` is the request for a refund.
        let request = Cancel {
            payment_key: work.payment_key.clone(),
            reason: format_reason(&work.reason),
            amount_won: balance_won,
            balance_won: Some(balance_won),
            idempotency_key: payments::per_delivery_idempotency_key(&work.idempotency_key, &delivery),
        };
        let response = provider.refund(request, queried.tax_free_won).await;
        match response.outcome {
            CancelOutcome::Done { .. } | CancelOutcome::AlreadyDone => Err(refund_done_outcome(&work)),
            CancelOutcome::Refused { code, message } => {
                Err(refund_refused_outcome(&work, payments::format_error(&code, &message)))
            }
            // `Later` is a temporary rejection, and `after` the delay that the provider asks for.
            CancelOutcome::Later { after, error } => Err(report::retry_or_throttle(&delivery, after, error)),
            CancelOutcome::Unknown { error } => {
                // The refund may have been made although its response was lost. The `?` then reports `DONE`.
                amount_to_refund(&work, &delivery, &provider.query_balance(work.payment_key.clone()).await)?;
                Ok(report::retry_or_throttle(&delivery, response.retry_after, error.into()))
            }
        }
    }
}

report::impl_handler!(RefundPayment::refund);

/// The amounts of a payment according to its provider.
pub(super) struct ProviderAmounts {
    captured_won: u64,
    /// The part that has not been refunded.
    pub(super) remaining_won: u64,
}

/// Returns the amounts in `queried`, the provider's response with the whole state of the payment. Returns the outcome
/// to report instead if no refund can be made now.
pub(super) fn amounts_or_early_outcome(
    work: &RefundWork,
    delivery: &Delivery,
    queried: &Balance,
) -> Result<ProviderAmounts, Outcome> {
    Ok(match &queried.outcome {
        QueryOutcome::Done(captured) => {
            ProviderAmounts { captured_won: captured.amount_won, remaining_won: captured.amount_won }
        }
        // The payment has been refunded, fully or in part.
        QueryOutcome::Cancelled { captured, remaining_won, .. } => {
            ProviderAmounts { captured_won: captured.amount_won, remaining_won: *remaining_won }
        }
        // The ledger has a capture, but the provider has none: not yet (`Open`), or for good (`Ended`).
        QueryOutcome::Open { status } | QueryOutcome::Ended { status } => {
            return Err(refund_refused_outcome(work, format!("the provider reports {status}: nothing was captured")));
        }
        QueryOutcome::NotFound => return Err(Outcome::retry("the provider does not find the payment")),
        QueryOutcome::Unknown { error } => {
            return Err(report::retry_or_throttle(delivery, queried.retry_after, error.clone()));
        }
    })
}

/// Returns the amount to refund in won, or the outcome to report if no refund is to be made now.
fn amount_to_refund(work: &RefundWork, delivery: &Delivery, queried: &Balance) -> Result<u64, Outcome> {
    let ProviderAmounts { captured_won, remaining_won } = amounts_or_early_outcome(work, delivery, queried)?;
    let ledger_won = work.amount_won;
    if remaining_won == 0 {
        return Err(refund_done_outcome(work));
    }
    if remaining_won > ledger_won {
        let error =
            format!("{remaining_won} of {captured_won} won are left at the provider, {ledger_won} in the ledger");
        return Err(refund_refused_outcome(work, error));
    }
    if remaining_won < ledger_won {
        tracing::warn!(
            payment = work.payment,
            left = remaining_won,
            "a part was already refunded elsewhere; refunding the rest"
        );
    }
    Ok(remaining_won)
}

/// Returns the report `DONE`. `part` is the number of a partial refund, whose handler also uses this function.
pub(super) fn refund_done_outcome(work: &RefundWork) -> Outcome {
    RefundOutcome { payment: work.payment.clone(), kind: Kind::Done.into(), part: work.part, ..Default::default() }
        .to_outcome()
}

pub(super) fn refund_refused_outcome(work: &RefundWork, error: String) -> Outcome {
    let error = report::truncate_error(error);
    RefundOutcome { payment: work.payment.clone(), kind: Kind::Refused.into(), part: work.part, error }.to_outcome()
}

/// Formats a reason as providers require it: one line that is not empty and not too long.
pub(super) fn format_reason(text: &str) -> String {
    let line = text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(REASON_CHARS_MAX);
    let line = line.collect::<String>();
    if line.trim().is_empty() { "refund".to_owned() } else { line }
}
