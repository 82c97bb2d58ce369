//! `payment.query`: finds out the state of a payment. A *throttle* is a rejection by the provider's rate limit. The job
//! then runs again without using an attempt.

use std::time::Duration;

use executor_runtime::{Delivery, Outcome};
use proto::payment::v1::{PayWork, PaymentOutcome, payment_outcome::Kind};
use providers::TemporaryError;
use providers::payment::{Balance, Cancel, Captured, PaymentProvider, QueryOutcome};

use super::confirm::captured_report;
use super::payments::{self, PaymentJobKind, Payments};
use crate::report::{self, Report};

/// The number of times that the provider must answer "not found" before that is taken as final.
const NOT_FOUND_QUERIES: u32 = 4;
/// The shortest pause between those queries.
const NOT_FOUND_PAUSE: Duration = Duration::from_secs(60);
/// The error for a customer who chose a virtual account, which is paid later by bank transfer: "Virtual accounts cannot
/// be used to pay. Please choose another payment method."
const VIRTUAL_ACCOUNT_ERROR: &str =
    "WAITING_FOR_DEPOSIT: 가상계좌로는 결제할 수 없습니다. 다른 결제 수단을 골라 주세요.";

/// The handler of `payment.query`. It asks the provider for the state of a payment, and reports a [`PaymentOutcome`].
/// It moves no money.
///
/// | state at the provider | report |
/// |---|---|
/// | captured for this order | `CAPTURED` with the captured amount |
/// | captured, then refunded in full | `DECLINED` |
/// | captured, then refunded in part | `CAPTURED` with the balance, which the server refunds as a wrong amount |
/// | ended without a capture | `DECLINED` |
/// | still open | `UNKNOWN`, because a confirmation may be in flight |
/// | authorized, and not yet confirmed | the same, with `awaits_capture`; the server may then confirm it again |
/// | waiting for a deposit | `DECLINED`, after closing the virtual account: gifts and orders are paid at once |
/// | not found | `DECLINED`, after the delay described below |
/// | throttled, or asked to wait | none; the trigger waits without using an attempt, for up to ten minutes |
/// | no response, or captured for another order | `UNKNOWN` |
///
/// The provider creates a payment key when the customer's browser begins to pay, before any capture is requested. So if
/// it does not know a key, it never had that payment, and no capture can appear later. The handler still asks four
/// times, a minute apart, because the provider's reads may lag behind its writes.
#[derive(Clone)]
pub struct QueryPayment {
    payments: Payments,
}

impl QueryPayment {
    /// Creates the handler for these providers.
    pub fn new(payments: Payments) -> Self {
        QueryPayment { payments }
    }

    /// `Err` is an early outcome, for a delivery that does not get as far as calling the provider.
    async fn query(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: PayWork = report::decode_payload(&delivery)?;
        let provider =
            self.payments.acquire_provider_within_limits(&work.provider, PaymentJobKind::Query, &delivery).await?;
        // Despite its name, a `Balance` has the whole state of the payment.
        let queried = provider.query_balance(work.payment_key.clone()).await;
        if !matches!(&queried.outcome, QueryOutcome::Open { status } if provider.waits_for_deposit(status)) {
            return Ok(outcome_of_response(&*provider, &work, &delivery, queried));
        }
        // The response is ignored, because the next query shows the result.
        provider.cancel(close_virtual_account_request(&work, &delivery)).await;
        let queried = provider.query_balance(work.payment_key.clone()).await;
        Ok(match queried.outcome {
            QueryOutcome::Ended { .. } => declined_report(&work, VIRTUAL_ACCOUNT_ERROR.to_owned()),
            _ => outcome_of_response(&*provider, &work, &delivery, queried),
        })
    }
}

report::impl_handler!(QueryPayment::query);

fn close_virtual_account_request(work: &PayWork, delivery: &Delivery) -> Cancel {
    Cancel {
        payment_key: work.payment_key.clone(),
        reason: "가상계좌로는 결제할 수 없습니다".to_owned(),
        amount_won: work.amount_won,
        balance_won: Some(work.amount_won),
        idempotency_key: payments::per_delivery_idempotency_key(
            &format!("{}/{}", delivery.namespace(), delivery.id()),
            delivery,
        ),
    }
}

fn declined_report(work: &PayWork, error: String) -> Outcome {
    let payment = work.payment.clone();
    PaymentOutcome { payment, kind: Kind::Declined.into(), error, ..Default::default() }.to_outcome()
}

/// Returns the outcome that waits for the next query, or `None` if "not found" is final.
fn wait_for_missing_payment(delivery: &Delivery) -> Option<Outcome> {
    // The reason counts the queries, because the number of snoozes includes throttles.
    let reason = |query: u32| format!("the provider has not found the payment in query {query} of {NOT_FOUND_QUERIES}");
    let previous = (1..NOT_FOUND_QUERIES).find(|query| delivery.as_proto().last_error == reason(*query));
    let query = previous.map_or(1, |previous| previous + 1);
    (query < NOT_FOUND_QUERIES).then(|| report::check_again_after(delivery, NOT_FOUND_PAUSE, &reason(query)))
}

fn outcome_of_response(
    provider: &dyn PaymentProvider,
    work: &PayWork,
    delivery: &Delivery,
    response: Balance,
) -> Outcome {
    let payment = work.payment.clone();
    let whole_refund_only = response.whole_refund_only;
    let (kind, error) = match response.outcome {
        QueryOutcome::Done(queried) if queried.order_id == work.order_id => {
            return captured_report(provider, payment, queried, whole_refund_only);
        }
        QueryOutcome::Cancelled { captured: queried, remaining_won, .. } if queried.order_id == work.order_id => {
            if remaining_won > 0 {
                return captured_report(
                    provider,
                    payment,
                    Captured { amount_won: remaining_won, ..queried },
                    whole_refund_only,
                );
            }
            (Kind::Declined, format!("{} won were captured and have already been refunded", queried.amount_won))
        }
        QueryOutcome::Done(queried) | QueryOutcome::Cancelled { captured: queried, .. } => {
            (Kind::Unknown, format!("the payment belongs to the order {:?}", queried.order_id))
        }
        QueryOutcome::Open { status } => {
            let kind = Kind::Unknown.into();
            let awaits_capture = provider.awaits_capture(&status);
            return PaymentOutcome {
                payment,
                kind,
                awaits_capture,
                error: report::truncate_error(status),
                ..Default::default()
            }
            .to_outcome();
        }
        QueryOutcome::Ended { status } => (Kind::Declined, status),
        QueryOutcome::NotFound => match wait_for_missing_payment(delivery) {
            Some(wait) => return wait,
            None => (Kind::Declined, "the provider does not know the payment".to_owned()),
        },
        // The payment has waited too long for a result, so even a throttle is now reported as a failed query.
        QueryOutcome::Unknown { error } if payments::is_past_capture_window(delivery) => {
            (Kind::Unknown, error.to_string())
        }
        QueryOutcome::Unknown { error } if error.is_throttled => {
            return report::retry_or_throttle(delivery, response.retry_after, error);
        }
        // The provider asks for a delay, which a report cannot carry. So the error is treated as a throttle, which uses
        // no attempt.
        QueryOutcome::Unknown { error } if response.retry_after.is_some() => {
            return report::retry_or_throttle(delivery, response.retry_after, TemporaryError::throttled(error));
        }
        QueryOutcome::Unknown { error } => (Kind::Unknown, error.to_string()),
    };
    PaymentOutcome { payment, kind: kind.into(), error: report::truncate_error(error), ..Default::default() }
        .to_outcome()
}
