//! The interface of payment providers: captures, queries and refunds.
//!
//! The names follow Toss Payments: to *confirm* a payment is to capture it, and to *cancel* it is to refund it. Each
//! operation has a required method, and an optional one that does the same and returns more details:
//!
//! | operation | required | with details |
//! |---|---|---|
//! | capture | `confirm` | `capture` |
//! | query | `query` | `query_balance` |
//! | refund | `cancel` | `refund` |
//!
//! # Retries
//!
//! | outcome | money | next step |
//! |---|---|---|
//! | `Done`, `Declined`, `Refused`, `AlreadyDone` | known | none |
//! | `Mismatch` | captured, but not as requested | refund if [`Mismatch::is_ours`]; alert an operator |
//! | `NotReached`, `Later` | not moved by this call | retry, no earlier than `after` |
//! | `Unknown` | may have moved | call [`PaymentProvider::query`] until the state is known |
//!
//! If a call exceeded the provider's rate limit, the `error` of its `Later`, or of a query's `Unknown`, is
//! [`TemporaryError::throttled`]. Such a call does not count against the limit of attempts.
//!
//! A provider replays its first response to an idempotency key for days, errors included. So a retry after a stored
//! error needs a new key. But after `Unknown` the first request may still be in flight, whatever a query shows:
//!
//! - A **confirmation** or a **refund of the whole balance** may take a new key at any time. It can take effect only
//!   once.
//! - A **partial refund** must keep its key until the provider has stored a rejection for it
//!   ([`RefundResponse::is_stored`]). With a new key, it would be a second refund.

use std::time::{Duration, SystemTime};

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::TemporaryError;

/// A provider that captures and refunds payments. Its methods never retry. If the future of a call is dropped, treat
/// the outcome as `Unknown`.
pub trait PaymentProvider: Send + Sync + 'static {
    /// Returns the provider's name in lower case, for metrics and logs.
    fn name(&self) -> &'static str;

    /// Captures a payment that a customer has authorized.
    fn confirm(&self, request: Confirm) -> BoxFuture<'static, ConfirmOutcome>;

    /// Returns the state of a payment. It moves no money.
    fn query(&self, payment: PaymentRef) -> BoxFuture<'static, QueryOutcome>;

    /// Refunds all or part of a payment.
    fn cancel(&self, request: Cancel) -> BoxFuture<'static, CancelOutcome>;

    /// Captures a payment, and reports how it can be refunded. The default calls [`confirm`](Self::confirm), and
    /// reports that partial refunds are allowed.
    fn capture(&self, request: Confirm) -> BoxFuture<'static, CaptureResponse> {
        self.confirm(request).map(|outcome| CaptureResponse::new(outcome, false)).boxed()
    }

    /// Queries a payment before a refund. The default calls [`query`](Self::query), and reports no tax-free amount.
    fn query_balance(&self, payment_key: String) -> BoxFuture<'static, Balance> {
        self.query(PaymentRef::Key(payment_key)).map(|outcome| Balance::new(outcome, 0)).boxed()
    }

    /// Refunds an amount of which `tax_free_won` are tax-free.
    ///
    /// The default calls [`cancel`](Self::cancel), and sets [`RefundResponse::is_stored`] for every `Later` except a
    /// rate limit, which lets the retry use a new idempotency key. That is safe only if the provider enforces
    /// [`Cancel::balance_won`].
    fn refund(&self, request: Cancel, tax_free_won: u64) -> BoxFuture<'static, RefundResponse> {
        let _ = tax_free_won;
        let response = |outcome: CancelOutcome| {
            let is_stored = matches!(&outcome, CancelOutcome::Later { error, .. } if !error.is_throttled);
            RefundResponse::new(outcome, is_stored)
        };
        self.cancel(request).map(response).boxed()
    }

    /// Returns whether an [open](QueryOutcome::Open) payment with this status waits for a deposit into a virtual
    /// account. The customer may pay within days, or never. Until then, the payment can be cancelled.
    fn waits_for_deposit(&self, status: &str) -> bool {
        let _ = status;
        false
    }

    /// Returns whether an [open](QueryOutcome::Open) payment with this status is authorized, and waits only for its
    /// confirmation. The confirmation is then repeated with a new idempotency key.
    fn awaits_capture(&self, status: &str) -> bool {
        let _ = status;
        false
    }

    /// Returns the code in an outcome's `error`, if it is about the merchant's account, such as a wrong key or a limit
    /// on refunds. Such an error raises an alarm.
    fn account_error_code<'a>(&self, error: &'a str) -> Option<&'a str> {
        let _ = error;
        None
    }

    /// Returns the deadline for refunds, which depends on the method and time of the payment. `None` means a year or
    /// more.
    fn refundable_until(&self, captured: &Captured) -> Option<SystemTime> {
        let _ = captured;
        None
    }
}

/// A request to capture a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirm {
    /// The provider's id of the payment, as received from the customer's browser.
    pub payment_key: String,
    /// The merchant's id of the payment.
    pub order_id: String,
    /// The amount in won, at least 1. Take it from the merchant's own records, never from the browser.
    pub amount_won: u64,
    /// The key of this attempt. The [module](self) explains when it may change.
    pub idempotency_key: String,
}

/// The id by which a payment is queried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PaymentRef {
    /// The provider's id of the payment.
    Key(String),
    /// The merchant's id of the payment.
    Order(String),
}

/// A request to refund a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cancel {
    /// The provider's id of the payment.
    pub payment_key: String,
    /// The reason, shown on the customer's statement and to the provider's staff. 1 to 200 characters.
    pub reason: String,
    /// The amount to refund in won, at least 1. The rest stays captured.
    pub amount_won: u64,
    /// The expected balance before the refund, in won. If the provider has another, the outcome is `Unknown`, and the
    /// provider should refund nothing. `None` accepts any balance.
    pub balance_won: Option<u64>,
    /// The [module](self) explains when this key may change.
    pub idempotency_key: String,
}

/// A payment that was captured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Captured {
    /// The provider's id of the payment.
    pub payment_key: String,
    /// The merchant's id of the payment.
    pub order_id: String,
    /// The amount in won, according to the provider.
    pub amount_won: u64,
    /// The payment method as the provider names it, such as 카드. It is empty if the provider reports none.
    pub method: String,
    /// The time of the capture.
    pub approved_at: SystemTime,
}

/// A captured payment whose order or amount differs from the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// The capture that the provider reports.
    pub captured: Captured,
    /// The order id of the request.
    pub asked_order_id: String,
    /// The amount of the request, in won.
    pub asked_amount_won: u64,
}

impl Mismatch {
    /// Returns whether the capture is for the requested order, so that it may be refunded. Otherwise it belongs to
    /// another order.
    pub fn is_ours(&self) -> bool {
        self.captured.order_id == self.asked_order_id
    }
}

/// The outcome of a [`Confirm`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfirmOutcome {
    /// The payment was captured for the requested order and amount.
    Done(Captured),
    /// The payment was captured, but for another order or amount.
    Mismatch(Mismatch),
    /// The payment was not captured and never will be, so the customer must pay again. This includes an invalid request
    /// that was not sent ([`INVALID_ARGUMENT`]).
    Declined {
        /// The provider's error code.
        code: String,
        /// The provider's error message.
        message: String,
    },
    /// The payment was certainly not captured, because the provider could not be reached.
    NotReached {
        /// A description for operators.
        error: String,
    },
    /// The payment was certainly not captured, for a temporary reason: a rate limit, maintenance, or a wrong merchant
    /// setting.
    Later {
        /// The minimum delay before a retry, if the provider gives one.
        after: Option<Duration>,
        /// The cause.
        error: TemporaryError,
    },
    /// The payment may have been captured. Find out with [`PaymentProvider::query`].
    Unknown {
        /// A description for operators.
        error: String,
    },
}

/// The state of a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryOutcome {
    /// The payment was captured, and nothing was refunded. [`Captured::judge`] compares it with the request.
    Done(Captured),
    /// The payment was captured, and then refunded in part or in full.
    Cancelled {
        /// The original capture.
        captured: Captured,
        /// The total of all refunds, in won.
        refunded_won: u64,
        /// The amount that is still captured, in won. It is 0 after a full refund.
        remaining_won: u64,
    },
    /// The payment is not captured yet.
    Open {
        /// The provider's name for the status.
        status: String,
    },
    /// The payment was not captured and never will be.
    Ended {
        /// The provider's name for the status.
        status: String,
    },
    /// The provider does not know the payment. For some minutes after a confirmation with an unknown outcome, it may
    /// still appear.
    NotFound,
    /// The query failed.
    Unknown {
        /// The cause.
        error: TemporaryError,
    },
}

/// The outcome of a [`Cancel`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CancelOutcome {
    /// The refund was made.
    Done {
        /// The refunded amount in won, which equals the requested amount.
        refunded_won: u64,
        /// The time of the refund.
        at: SystemTime,
    },
    /// Nothing is left to refund, because of an earlier call or a manual refund. A query returns the refunded amount.
    AlreadyDone,
    /// The provider rejected the refund permanently. An operator must resolve it.
    Refused {
        /// The provider's error code.
        code: String,
        /// The provider's error message.
        message: String,
    },
    /// The refund was certainly not made, for a temporary reason: an unreachable provider, a rate limit, maintenance,
    /// or a wrong merchant setting.
    Later {
        /// The minimum delay before a retry, if the provider gives one.
        after: Option<Duration>,
        /// The cause.
        error: TemporaryError,
    },
    /// The refund may have been made. Find out with [`PaymentProvider::query`].
    Unknown {
        /// A description for operators.
        error: String,
    },
}

/// The result of [`PaymentProvider::capture`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CaptureResponse {
    /// The result of the confirmation.
    pub outcome: ConfirmOutcome,
    /// Whether the provider refunds only the whole amount of this payment.
    pub whole_refund_only: bool,
}

impl CaptureResponse {
    /// Creates a result.
    pub fn new(outcome: ConfirmOutcome, whole_refund_only: bool) -> Self {
        CaptureResponse { outcome, whole_refund_only }
    }
}

/// The result of [`PaymentProvider::query_balance`]: the whole state of a payment, with the details that refunds need.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Balance {
    /// The state of the payment.
    pub outcome: QueryOutcome,
    /// The tax-free part of the amount that has not been refunded, in won.
    pub tax_free_won: u64,
    /// The minimum delay before a failed query is retried, if the provider gives one.
    pub retry_after: Option<Duration>,
    /// Whether the provider refunds only the whole amount of this payment.
    pub whole_refund_only: bool,
}

impl Balance {
    /// Creates a result without a delay, for a payment that allows partial refunds.
    pub fn new(outcome: QueryOutcome, tax_free_won: u64) -> Self {
        Balance { outcome, tax_free_won, retry_after: None, whole_refund_only: false }
    }
}

/// The result of [`PaymentProvider::refund`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefundResponse {
    /// The result of the refund.
    pub outcome: CancelOutcome,
    /// Whether the provider has finished the request of this idempotency key, and will replay this response. False if
    /// there was no response, if a gateway sent it, or if the request is still in flight.
    pub is_stored: bool,
    /// The minimum delay before a retry after an unknown outcome, if the provider gives one.
    pub retry_after: Option<Duration>,
}

impl RefundResponse {
    /// Creates a result without a delay.
    pub fn new(outcome: CancelOutcome, is_stored: bool) -> Self {
        RefundResponse { outcome, is_stored, retry_after: None }
    }
}

/// The error code of a request that was not sent because one of its fields is invalid. The message names the field.
pub const INVALID_ARGUMENT: &str = "INVALID_ARGUMENT";

impl Captured {
    /// Compares this capture with the request. Returns [`ConfirmOutcome::Done`] only if the payment key, the order and
    /// the amount all match.
    ///
    /// A capture with another payment key proves nothing about the requested payment, so it gives
    /// [`ConfirmOutcome::Unknown`].
    pub fn judge(self, request: &Confirm) -> ConfirmOutcome {
        if self.payment_key != request.payment_key {
            return ConfirmOutcome::Unknown { error: "the response is about another payment".to_owned() };
        }
        if self.order_id == request.order_id && self.amount_won == request.amount_won {
            return ConfirmOutcome::Done(self);
        }
        ConfirmOutcome::Mismatch(Mismatch {
            captured: self,
            asked_order_id: request.order_id.clone(),
            asked_amount_won: request.amount_won,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_payment_order_and_amount_is_done() {
        let asked = Confirm {
            payment_key: "key".into(),
            order_id: "order-1".into(),
            amount_won: 10_000,
            idempotency_key: "1".into(),
        };
        let captured = |key: &str, order: &str, amount_won| Captured {
            payment_key: key.into(),
            order_id: order.into(),
            amount_won,
            method: "카드".into(),
            approved_at: SystemTime::UNIX_EPOCH,
        };
        let same = captured("key", "order-1", 10_000);
        assert_eq!(same.clone().judge(&asked), ConfirmOutcome::Done(same));
        let ConfirmOutcome::Mismatch(less) = captured("key", "order-1", 9_999).judge(&asked) else { panic!("less") };
        assert!(less.is_ours());
        let ConfirmOutcome::Mismatch(other) = captured("key", "order-2", 10_000).judge(&asked) else { panic!("other") };
        assert!(!other.is_ours());
        assert!(matches!(captured("yek", "order-1", 10_000).judge(&asked), ConfirmOutcome::Unknown { .. }));
    }
}
