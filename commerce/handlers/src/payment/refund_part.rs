//! `payment.refund-part`: refunds a part of a payment.
//!
//! A response is *stored* if the provider replays it for every later request with the same idempotency key. A payment's
//! *balance* is the amount that has not been refunded; `work.balance_won` is the ledger's balance before this refund.
//! The provider's interface calls a refund `Cancel`, and its id of a payment `payment_key`.

use executor_runtime::{Delivery, Outcome};
use proto::payment::v1::RefundWork;
use providers::payment::{Balance, Cancel, CancelOutcome, RefundResponse};

use super::payments::{self, AcquiredProvider, PaymentJobKind, Payments};
use super::refund::{amounts_or_early_outcome, format_reason, refund_done_outcome, refund_refused_outcome};
use crate::report;

/// From this attempt on, about an hour after the first, a stored error with an unknown outcome goes to manual review.
/// Retries cannot settle it: the provider replays the error, and a new key could refund twice.
const REVIEW_FROM_ATTEMPT: u32 = 13;

/// The handler of `payment.refund-part`. It refunds a part of a payment at most once.
///
/// The provider's balance is read before each attempt, and after each response that leaves a doubt. If it is unchanged,
/// the refund is still owed. If it is lower by exactly the amount, the refund is done. Anything else needs manual
/// review.
///
/// An unchanged balance does not prove that an earlier request has failed, because it may be in flight. So the
/// idempotency key changes only after the provider has stored a temporary rejection for it. Executors keep no state:
/// every attempt starts with the first key, and skips the keys whose rejections the provider replays. Each attempt may
/// add one key. A delivery that repeats an attempt number, as after a throttle, repeats its keys.
#[derive(Clone)]
pub struct RefundPart {
    payments: Payments,
}

impl RefundPart {
    /// Creates the handler for these providers.
    pub fn new(payments: Payments) -> Self {
        RefundPart { payments }
    }

    /// Handles one delivery. `Err` is an outcome too, even a success, so that `?` can return one early.
    async fn refund(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: RefundWork = report::decode_payload(&delivery)?;
        let provider =
            self.payments.acquire_provider_within_limits(&work.provider, PaymentJobKind::Refund, &delivery).await?;
        let provider_balance = provider.query_balance(work.payment_key.clone()).await;
        // The empty text: no call has failed yet.
        require_still_owed(&work, &delivery, &provider_balance, "")?;
        let response = Self::send_refund(&work, &provider, provider_balance.tax_free_won, delivery.attempt()).await;
        let (error, needs_review) = match response.outcome {
            CancelOutcome::Done { .. } => return Ok(refund_done_outcome(&work)),
            // `Later` is a temporary rejection. If the provider is throttling, the retry uses no attempt.
            CancelOutcome::Later { after, error } => return Ok(report::retry_or_throttle(&delivery, after, error)),
            CancelOutcome::Refused { code, message } => (payments::format_error(&code, &message), true),
            CancelOutcome::Unknown { error } if response.is_stored && delivery.attempt() >= REVIEW_FROM_ATTEMPT => {
                (format!("ask the provider whether it has refunded, before any retry: {error}"), true)
            }
            CancelOutcome::Unknown { error } => (error, false),
            CancelOutcome::AlreadyDone => ("the provider reports that nothing is left".to_owned(), false),
        };
        require_still_owed(&work, &delivery, &provider.query_balance(work.payment_key.clone()).await, &error)?;
        Ok(if needs_review {
            refund_refused_outcome(&work, error)
        } else {
            report::retry_or_throttle(&delivery, response.retry_after, error.into())
        })
    }

    /// Sends the refund with the first key that has no stored temporary rejection.
    async fn send_refund(
        work: &RefundWork,
        provider: &AcquiredProvider,
        tax_free_balance_won: u64,
        attempt: u32,
    ) -> RefundResponse {
        let tax_free_won = tax_free_share(work.amount_won, work.balance_won, tax_free_balance_won);
        let mut key_number = 1;
        loop {
            let request = Cancel {
                payment_key: work.payment_key.clone(),
                reason: format_reason(&work.reason),
                amount_won: work.amount_won,
                balance_won: Some(work.balance_won),
                idempotency_key: format!("{}/{key_number}", work.idempotency_key),
            };
            let response = provider.refund(request, tax_free_won).await;
            let has_stored_rejection = response.is_stored && matches!(response.outcome, CancelOutcome::Later { .. });
            if !has_stored_rejection || key_number >= attempt {
                return response;
            }
            key_number += 1;
            // Each further key counts toward the provider's rate limit.
            provider.wait_for_rate_limit().await;
        }
    }
}

report::impl_handler!(RefundPart::refund);

/// Succeeds if the balance is still the one before this refund. Otherwise returns the outcome to report, which names
/// `last_error` if the balance is unexpected.
fn require_still_owed(
    work: &RefundWork,
    delivery: &Delivery,
    provider_balance: &Balance,
    last_error: &str,
) -> Result<(), Outcome> {
    let left_won = amounts_or_early_outcome(work, delivery, provider_balance)?.remaining_won;
    match work.balance_won.checked_sub(left_won) {
        Some(0) => Ok(()),
        Some(refunded_won) if refunded_won == work.amount_won => Err(refund_done_outcome(work)),
        _ => {
            let ledger_won = work.balance_won;
            let separator = if last_error.is_empty() { "" } else { "; " };
            let error =
                format!("{left_won} won are left at the provider, {ledger_won} in the ledger{separator}{last_error}");
            Err(refund_refused_outcome(work, error))
        }
    }
}

/// Returns the refund's proportional share of the tax-free balance, rounded down. The last refund gets the remainder.
fn tax_free_share(amount_won: u64, balance_won: u64, tax_free_balance_won: u64) -> u64 {
    let share = (u128::from(amount_won) * u128::from(tax_free_balance_won)).checked_div(u128::from(balance_won));
    u64::try_from(share.unwrap_or(0)).unwrap_or(amount_won).min(amount_won)
}
