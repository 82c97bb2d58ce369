//! Classifies the error codes of Toss Payments by whether money may have moved. A *query* is Toss's call that reads the
//! state of a payment.
//!
//! The codes come from <https://docs.tosspayments.com/reference/error-codes> (confirm, query, cancel) and, for the two
//! about idempotency keys, from <https://docs.tosspayments.com/reference/using-api/authorization>. The HTTP status is
//! not enough: `PROVIDER_ERROR` is a 400 and may have moved money, while `REFUND_REJECTED` is a 400 and has not.
//! [`HttpStatusMeaning`] classifies the codes that are in no table.

/// The meaning of an error code for a confirmation, the call that captures a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConfirmCode {
    /// This attempt was declined permanently. A query shows whether an earlier one succeeded.
    Declined,
    /// The payment was not captured, and a retry may succeed.
    RetryLater,
    /// The payment may have been captured.
    Unknown,
    /// The payment is already captured, ended or in progress. A query shows which.
    AlreadyProcessed,
    /// The merchant's settings are wrong, or the buyer has passed the key of another payment. A query shows which.
    Forbidden,
}

/// The meaning of an error code for a refund, which Toss calls a *cancel*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CancelCode {
    /// Nothing is left to refund. A query confirms that.
    AlreadyDone,
    /// This attempt was rejected permanently. A query shows whether the money was already refunded.
    Refused,
    /// The refund was not made, and a retry may succeed.
    RetryLater,
    /// The refund may have been made.
    Unknown,
}

/// The meaning of a response without a listed code, by its HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HttpStatusMeaning {
    /// 429: the provider or a proxy rejected the request before it had any effect.
    Throttled,
    /// 4xx with a code that this adapter does not know.
    UnknownCode,
    /// Anything else, including 4xx without a code. It is unknown which server responded, and whether the request had
    /// an effect.
    Unknown,
}

pub(super) fn classify_by_http_status(status: u16, has_code: bool) -> HttpStatusMeaning {
    match status {
        429 => HttpStatusMeaning::Throttled,
        400..=499 if has_code => HttpStatusMeaning::UnknownCode,
        _ => HttpStatusMeaning::Unknown,
    }
}

/// Returns whether an error code is about the merchant's settings (key, terminal or contract). Every call then fails
/// until an operator fixes them, so it deserves an alert.
pub fn is_configuration(code: &str) -> bool {
    MERCHANT_SETTINGS_ERRORS.contains(&code)
}

pub(super) fn is_about_account(code: &str) -> bool {
    is_configuration(code) || MERCHANT_REFUND_LIMITS.contains(&code)
}

pub(super) fn classify_confirm(code: &str) -> Option<ConfirmCode> {
    find(
        code,
        &[
            (&[FORBIDDEN], ConfirmCode::Forbidden),
            // The customer's card is not at fault: the payment can be captured once the settings are fixed.
            (&MERCHANT_SETTINGS_ERRORS, ConfirmCode::RetryLater),
            (&CONFIRM_DECLINED, ConfirmCode::Declined),
            (&CONFIRM_LATER, ConfirmCode::RetryLater),
            (&CONFIRM_UNKNOWN, ConfirmCode::Unknown),
            (&CONFIRM_PROCESSED, ConfirmCode::AlreadyProcessed),
        ],
    )
}

pub(super) fn classify_cancel(code: &str) -> Option<CancelCode> {
    find(
        code,
        &[
            (&CANCEL_DONE, CancelCode::AlreadyDone),
            (&CANCEL_REFUSED, CancelCode::Refused),
            // The customer is owed the money even if the settings are wrong, so the refund is retried.
            (&MERCHANT_SETTINGS_ERRORS, CancelCode::RetryLater),
            (&MERCHANT_REFUND_LIMITS, CancelCode::RetryLater),
            (&CANCEL_LATER, CancelCode::RetryLater),
            (&CANCEL_UNKNOWN, CancelCode::Unknown),
        ],
    )
}

/// Returns whether an error is the final response to its idempotency key, which Toss repeats for each retry. Errors
/// about the merchant's settings may come from a check before the key is looked up, so they prove nothing about an
/// earlier request with that key.
pub(super) fn is_stored_for_replay(code: &str) -> bool {
    code != "IDEMPOTENT_REQUEST_PROCESSING" && !is_configuration(code)
}

/// Returns whether the error code of a query means that the payment does not exist. Any other code means that the query
/// failed.
pub(super) fn is_not_found(code: &str) -> bool {
    matches!(code, "NOT_FOUND_PAYMENT" | "NOT_FOUND")
}

fn find<T: Copy>(code: &str, tables: &[(&[&str], T)]) -> Option<T> {
    tables.iter().find(|(codes, _)| codes.contains(&code)).map(|(_, meaning)| *meaning)
}

/// The error for a request whose secret key or order id differs from those with which the payment began.
pub(super) const FORBIDDEN: &str = "FORBIDDEN_REQUEST";

const MERCHANT_SETTINGS_ERRORS: [&str; 7] = [
    "INVALID_API_KEY",
    "UNAUTHORIZED_KEY",
    "INCORRECT_BASIC_AUTH_FORMAT",
    FORBIDDEN,
    "NOT_FOUND_TERMINAL_ID",
    "INVALID_UNREGISTERED_SUBMALL",
    "NOT_REGISTERED_BUSINESS",
];

/// The card, the account, the customer or the request is at fault, or the ten minutes for the confirmation have passed.
const CONFIRM_DECLINED: [&str; 33] = [
    "EXCEED_MAX_CARD_INSTALLMENT_PLAN",
    "INVALID_REQUEST",
    "NOT_ALLOWED_POINT_USE",
    "INVALID_REJECT_CARD",
    "BELOW_MINIMUM_AMOUNT",
    "INVALID_CARD_EXPIRATION",
    "INVALID_STOPPED_CARD",
    "EXCEED_MAX_DAILY_PAYMENT_COUNT",
    "NOT_SUPPORTED_INSTALLMENT_PLAN_CARD_OR_MERCHANT",
    "INVALID_CARD_INSTALLMENT_PLAN",
    "NOT_SUPPORTED_MONTHLY_INSTALLMENT_PLAN",
    "NOT_SUPPORTED_MONTHLY_INSTALLMENT_PLAN_BELOW_AMOUNT",
    "EXCEED_MAX_PAYMENT_AMOUNT",
    "INVALID_AUTHORIZE_AUTH",
    "INVALID_CARD_LOST_OR_STOLEN",
    "RESTRICTED_TRANSFER_ACCOUNT",
    "INVALID_CARD_NUMBER",
    "EXCEED_MAX_ONE_DAY_WITHDRAW_AMOUNT",
    "EXCEED_MAX_ONE_TIME_WITHDRAW_AMOUNT",
    "EXCEED_MAX_AMOUNT",
    "INVALID_ACCOUNT_INFO_RE_REGISTER",
    "EXCEED_MAX_MONTHLY_PAYMENT_AMOUNT",
    "REJECT_ACCOUNT_PAYMENT",
    "REJECT_CARD_PAYMENT",
    "REJECT_CARD_COMPANY",
    "REJECT_TOSSPAY_INVALID_ACCOUNT",
    "EXCEED_MAX_AUTH_COUNT",
    "EXCEED_MAX_ONE_DAY_AMOUNT",
    "INVALID_PASSWORD",
    "FDS_ERROR",
    "INVALID_IDEMPOTENCY_KEY",
    "PAY_PROCESS_CANCELED",
    "PAY_PROCESS_ABORTED",
];

/// Temporary rejections: too many requests for this payment, or the bank or provider is closed or in maintenance.
const CONFIRM_LATER: [&str; 4] =
    ["FORBIDDEN_CONSECUTIVE_REQUEST", "NOT_AVAILABLE_PAYMENT", "NOT_AVAILABLE_BANK", "MAINTAINED_METHOD"];

/// Failures at an unknown point of the processing.
const CONFIRM_UNKNOWN: [&str; 9] = [
    "PROVIDER_ERROR",
    "CARD_PROCESSING_ERROR",
    "COMMON_ERROR",
    "FAILED_PAYMENT_INTERNAL_SYSTEM_PROCESSING",
    "FAILED_INTERNAL_SYSTEM_PROCESSING",
    "UNKNOWN_PAYMENT_ERROR",
    // "An order that is not yet approved": the documentation says no more than that.
    "UNAPPROVED_ORDER_ID",
    // An earlier request is in flight.
    "ALREADY_PROCESSING_REQUEST",
    "IDEMPOTENT_REQUEST_PROCESSING",
];

/// These include `NOT_FOUND_PAYMENT_SESSION`, because a capture also ends the session of a payment.
const CONFIRM_PROCESSED: [&str; 6] = [
    "ALREADY_PROCESSED_PAYMENT",
    "ALREADY_COMPLETED_PAYMENT",
    "DUPLICATED_ORDER_ID",
    "DUPLICATED_REQUEST",
    "NOT_FOUND_PAYMENT_SESSION",
    "NOT_FOUND_PAYMENT",
];

const CANCEL_DONE: [&str; 2] = ["ALREADY_CANCELED_PAYMENT", "ALREADY_REFUND_PAYMENT"];

/// Permanent rejections of this payment or this request. A code about the merchant never belongs here.
const CANCEL_REFUSED: [&str; 14] = [
    "INVALID_REFUND_ACCOUNT_INFO",
    "EXCEED_CANCEL_AMOUNT_DISCOUNT_AMOUNT",
    "INVALID_REQUEST",
    "INVALID_REFUND_ACCOUNT_NUMBER",
    "INVALID_BANK",
    "REFUND_REJECTED",
    "FORBIDDEN_BANK_REFUND_REQUEST",
    "NOT_CANCELABLE_PAYMENT",
    "EXCEED_MAX_REFUND_DUE",
    "NOT_ALLOWED_PARTIAL_REFUND_WAITING_DEPOSIT",
    "NOT_ALLOWED_PARTIAL_REFUND",
    "NOT_CANCELABLE_PAYMENT_FOR_DORMANT_USER",
    "INVALID_IDEMPOTENCY_KEY",
    // The amount exceeds the balance, or earlier partial refunds have returned everything.
    "NOT_CANCELABLE_AMOUNT",
];

/// Temporary rejections like those of a confirmation.
const CANCEL_LATER: [&str; 3] = ["FORBIDDEN_CONSECUTIVE_REQUEST", "NOT_AVAILABLE_BANK", "MAINTAINED_METHOD"];

const MERCHANT_REFUND_LIMITS: [&str; 2] = ["EXCEED_MAX_REFUND_AMOUNT", "EXCEED_CANCEL_LIMIT"];

const CANCEL_UNKNOWN: [&str; 11] = [
    "PROVIDER_ERROR",
    "COMMON_ERROR",
    "FAILED_INTERNAL_SYSTEM_PROCESSING",
    "FAILED_PAYMENT_INTERNAL_SYSTEM_PROCESSING",
    "FAILED_REFUND_PROCESS",
    "FAILED_METHOD_HANDLING_CANCEL",
    "FAILED_PARTIAL_REFUND",
    // The balance differs from the expected one, so another refund is in progress.
    "NOT_MATCHES_REFUNDABLE_AMOUNT",
    // An earlier request is in flight.
    "IDEMPOTENT_REQUEST_PROCESSING",
    "ALREADY_REFUNDING_PAYMENT",
    // The payment was captured, so it exists. The secret key may belong to another merchant.
    "NOT_FOUND_PAYMENT",
];

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_code_means_one_thing() {
        let confirm: [&[&str]; 5] =
            [&MERCHANT_SETTINGS_ERRORS, &CONFIRM_DECLINED, &CONFIRM_LATER, &CONFIRM_UNKNOWN, &CONFIRM_PROCESSED];
        let cancel: [&[&str]; 6] = [
            &MERCHANT_SETTINGS_ERRORS,
            &CANCEL_DONE,
            &CANCEL_REFUSED,
            &CANCEL_LATER,
            &MERCHANT_REFUND_LIMITS,
            &CANCEL_UNKNOWN,
        ];
        for tables in [&confirm[..], &cancel[..]] {
            let mut seen = HashSet::new();
            for code in tables.iter().copied().flatten() {
                assert!(seen.insert(code), "{code} is listed twice");
            }
        }
    }

    #[test]
    fn the_status_is_no_guide() {
        assert_eq!(classify_confirm("PROVIDER_ERROR"), Some(ConfirmCode::Unknown));
        assert_eq!(classify_confirm("REJECT_CARD_PAYMENT"), Some(ConfirmCode::Declined));
        assert_eq!(classify_cancel("REFUND_REJECTED"), Some(CancelCode::Refused));
        assert_eq!(classify_cancel("FAILED_REFUND_PROCESS"), Some(CancelCode::Unknown));
        assert_eq!(classify_confirm("UNAUTHORIZED_KEY"), Some(ConfirmCode::RetryLater));
        assert_eq!(classify_cancel("UNAUTHORIZED_KEY"), Some(CancelCode::RetryLater));
        assert!(is_configuration("UNAUTHORIZED_KEY") && !is_configuration("REJECT_CARD_PAYMENT"));
        assert_eq!(classify_confirm("A_CODE_OF_NEXT_YEAR"), None);
    }

    #[test]
    fn unknown_codes_are_classified_by_status() {
        assert_eq!(classify_by_http_status(400, true), HttpStatusMeaning::UnknownCode);
        assert_eq!(classify_by_http_status(400, false), HttpStatusMeaning::Unknown);
        assert_eq!(classify_by_http_status(429, false), HttpStatusMeaning::Throttled);
        for status in [100, 204, 302, 500, 503, 600] {
            assert_eq!(classify_by_http_status(status, true), HttpStatusMeaning::Unknown, "{status}");
        }
    }
}
