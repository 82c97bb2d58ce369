//! The types with which tests create payments and inspect them.

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

/// The maximum number of payments. Further ones are rejected.
pub(super) const PAYMENTS_MAX: usize = 1_000_000;

/// A payment that a customer makes in the browser, with options for unusual cases.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct NewPayment {
    /// A unique id of 6 to 64 letters, digits, `-`, `_` and `=`.
    pub order_id: String,
    /// The amount in won.
    pub amount: u64,
    /// The method, by its name at Toss Payments. Default: 카드 (card). With 가상계좌 (virtual account) the
    /// customer pays later. 휴대폰 (phone bill) is refundable only in the same month, and 계좌이체 (bank
    /// transfer) for 180 days.
    pub method: Option<String>,
    /// `READY` (the customer has not authenticated it), or `IN_PROGRESS`, the default.
    pub status: Option<String>,
    /// The card company declines with this error code, such as `REJECT_CARD_PAYMENT`.
    pub decline: Option<String>,
    /// Makes the provider capture this amount instead of the requested one: a mistake that the merchant must detect.
    pub captures: Option<u64>,
    /// Whether the session has expired before the confirmation.
    #[serde(default)]
    pub expired: bool,
    /// Whether only a full refund is allowed. A request that states an amount is rejected.
    #[serde(default)]
    pub whole_refund_only: bool,
    /// The tax-free part of the amount, in won.
    #[serde(default)]
    pub tax_free_amount: u64,
    /// Refunds do not check the deprecated `refundableAmount`.
    #[serde(default)]
    pub ignores_refundable_amount: bool,
}

impl NewPayment {
    /// Creates an ordinary card payment.
    pub fn new(order_id: &str, amount_won: u64) -> Self {
        NewPayment {
            order_id: order_id.to_owned(),
            amount: amount_won,
            method: None,
            status: None,
            decline: None,
            captures: None,
            expired: false,
            whole_refund_only: false,
            tax_free_amount: 0,
            ignores_refundable_amount: false,
        }
    }
}

/// The reason why a payment was not created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayError {
    /// The order id is malformed.
    #[error("6..=64 letters, digits, '-', '_' and '=' expected, not {0:?}")]
    OrderId(String),
    /// This order has a payment already.
    #[error("there is a payment for order {0:?} already")]
    Used(String),
    /// The amount is below the minimum for cards.
    #[error("at least 100 won expected, not {0}")]
    Amount(u64),
    /// A payment cannot start in this status.
    #[error("READY or IN_PROGRESS expected, not {0:?}")]
    Status(String),
    /// The fake holds the maximum number of payments.
    #[error("the limit of {PAYMENTS_MAX} payments is reached")]
    Full,
}

impl PayError {
    pub(super) fn field(&self) -> &'static str {
        match self {
            PayError::OrderId(_) | PayError::Used(_) => "orderId",
            PayError::Amount(_) => "amount",
            PayError::Status(_) => "status",
            PayError::Full => "",
        }
    }

    pub(super) fn status(&self) -> StatusCode {
        match self {
            PayError::OrderId(_) | PayError::Amount(_) | PayError::Status(_) => StatusCode::BAD_REQUEST,
            PayError::Used(_) => StatusCode::CONFLICT,
            PayError::Full => StatusCode::INSUFFICIENT_STORAGE,
        }
    }
}

/// The totals of all payments, and the newest payments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ledger {
    /// The number of captured payments, including refunded ones.
    pub captures: u64,
    /// The captured amount, including refunded payments.
    pub captured_won: u64,
    /// The number of full and partial refunds.
    pub refunds: u64,
    pub refunded_won: u64,
    /// The number of all payments.
    pub payments_total: u64,
    /// The newest first.
    pub payments: Vec<Entry>,
}

/// A payment in the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// The provider's id of the payment.
    pub payment_key: String,
    /// The merchant's id of the payment.
    pub order_id: String,
    /// A documented status: `IN_PROGRESS`, `DONE`, `PARTIAL_CANCELED`, `CANCELED`, …
    pub status: String,
    /// Zero until the payment is captured.
    pub captured_won: u64,
    pub refunded_won: u64,
    /// The tax-free part of the refunds, in won.
    pub refunded_tax_free_won: u64,
}
