//! Maps the responses of Toss Payments to outcomes. It does no I/O, and no input causes a panic.
//!
//! In the provider's terms, to *confirm* a payment is to capture its money, and to *cancel* it is to refund it. A
//! confirmation is `Done` only if the payment key, the order and the amount match the request.
//!
//! A query finds a payment `Done` (captured), `Cancelled` (refunded, fully or in part), `Open` (not captured yet) or
//! `Ended` (never to be captured).

use std::time::SystemTime;

use serde::Deserialize;

use super::codes::{self, CancelCode, ConfirmCode, HttpStatusMeaning};
use crate::TemporaryError;
use crate::endpoint::{HttpResponse, NoResponse};
use crate::payment::{Cancel, CancelOutcome, Captured, Confirm, ConfirmOutcome, Mismatch, PaymentRef, QueryOutcome};
use crate::truncate_for_error;

/// The next step after a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OutcomeOrQuery<T> {
    /// The response determines the outcome.
    Outcome(T),
    /// The outcome depends on the state of the payment, which must be queried.
    Query(InconclusiveError),
}

/// An error response that does not determine the outcome by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InconclusiveError {
    pub(super) code: String,
    pub(super) message: String,
    /// The provider rejected this attempt, so only an earlier one can have moved money.
    pub(super) is_rejected: bool,
}

/// The fields of the payment object that the adapter uses.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Payment {
    payment_key: String,
    order_id: String,
    status: String,
    currency: String,
    method: Option<String>,
    total_amount: u64,
    balance_amount: u64,
    /// Decreases with each refund of a tax-free amount.
    tax_free_amount: Option<f64>,
    is_partial_cancelable: Option<bool>,
    approved_at: Option<String>,
    last_transaction_key: Option<String>,
    cancels: Option<Vec<Refund>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Refund {
    cancel_amount: u64,
    canceled_at: String,
    transaction_key: Option<String>,
    cancel_status: Option<String>,
}

/// The body of an error response.
#[derive(Deserialize)]
struct ErrorBody {
    code: String,
    #[serde(default)]
    message: String,
}

/// Interprets the response to a confirmation, which captures a payment.
pub(super) fn interpret_confirm(
    request: &Confirm,
    response: Result<HttpResponse, NoResponse>,
) -> OutcomeOrQuery<ConfirmOutcome> {
    let response = match response {
        Ok(response) => response,
        Err(NoResponse::NotReached(error)) => return OutcomeOrQuery::Outcome(ConfirmOutcome::NotReached { error }),
        Err(NoResponse::MayHaveArrived(error)) => return OutcomeOrQuery::Outcome(ConfirmOutcome::Unknown { error }),
    };
    if response.status == 200 {
        return OutcomeOrQuery::Outcome(match parse_capture(&response) {
            // `judge` compares the capture's payment key, order and amount with the request.
            Ok(captured) => captured.judge(request),
            Err(error) => ConfirmOutcome::Unknown { error },
        });
    }
    let error_body = parse_error_body(&response);
    let error = describe_error(&response, error_body.as_ref());
    let retry_after = response.retry_after;
    let code = error_body.as_ref().and_then(|problem| codes::classify_confirm(&problem.code));
    // The HTTP status decides only if the response has no error code that this adapter knows.
    match (code, codes::classify_by_http_status(response.status, error_body.is_some()), error_body) {
        (Some(ConfirmCode::Declined | ConfirmCode::Forbidden), _, Some(ErrorBody { code, message })) => {
            OutcomeOrQuery::Query(InconclusiveError { code, message, is_rejected: true })
        }
        (Some(ConfirmCode::AlreadyProcessed), _, Some(ErrorBody { code, message }))
        | (None, HttpStatusMeaning::UnknownCode, Some(ErrorBody { code, message })) => {
            OutcomeOrQuery::Query(InconclusiveError { code, message, is_rejected: false })
        }
        (Some(ConfirmCode::RetryLater), ..) | (None, HttpStatusMeaning::Throttled, _) => {
            OutcomeOrQuery::Outcome(ConfirmOutcome::Later {
                after: retry_after,
                error: TemporaryError::from_http_status(response.status, error),
            })
        }
        _ => OutcomeOrQuery::Outcome(ConfirmOutcome::Unknown { error }),
    }
}

/// Returns whether the response to a query is a payment for another order or amount, which the request cannot capture.
pub(super) fn is_for_another_purchase(request: &Confirm, response: &HttpResponse) -> bool {
    parse_payment(response)
        .is_ok_and(|payment| payment.order_id != request.order_id || payment.total_amount != request.amount_won)
}

/// Returns the outcome of a confirmation that got an error, given the result of the query that followed. An earlier
/// attempt whose response was lost may have captured the payment.
pub(super) fn confirm_outcome_after_query(
    request: &Confirm,
    inconclusive: InconclusiveError,
    queried: QueryOutcome,
) -> ConfirmOutcome {
    let InconclusiveError { code, message, is_rejected } = inconclusive;
    match queried {
        // The caller supplied the payment key of another order.
        QueryOutcome::Done(captured) | QueryOutcome::Cancelled { captured, .. }
            if captured.order_id != request.order_id =>
        {
            ConfirmOutcome::Declined { code, message: "the payment belongs to another order".to_owned() }
        }
        QueryOutcome::Done(captured) => captured.judge(request),

        QueryOutcome::Cancelled { remaining_won: 0, .. } => {
            ConfirmOutcome::Declined { code, message: "the payment was captured and then refunded".to_owned() }
        }
        QueryOutcome::Cancelled { mut captured, remaining_won, .. } => {
            captured.amount_won = remaining_won;
            ConfirmOutcome::Mismatch(Mismatch {
                captured,
                asked_order_id: request.order_id.clone(),
                asked_amount_won: request.amount_won,
            })
        }
        QueryOutcome::Ended { status } => {
            ConfirmOutcome::Declined { code: if is_rejected { code } else { status }, message }
        }
        QueryOutcome::Open { .. } if is_rejected => ConfirmOutcome::Declined { code, message },
        // The confirmation and the query agree.
        QueryOutcome::NotFound if is_rejected || codes::is_not_found(&code) => {
            ConfirmOutcome::Declined { code, message }
        }
        QueryOutcome::Open { status } => {
            ConfirmOutcome::Unknown { error: format!("{code}, but the payment is {status}") }
        }
        QueryOutcome::NotFound => ConfirmOutcome::Unknown { error: format!("{code}, but the payment was not found") },
        QueryOutcome::Unknown { error } => {
            ConfirmOutcome::Unknown { error: format!("{code}, and the query failed: {error}") }
        }
    }
}

pub(super) fn interpret_query(request: &PaymentRef, response: Result<HttpResponse, NoResponse>) -> QueryOutcome {
    let response = match response {
        Ok(response) => response,
        Err(NoResponse::NotReached(error) | NoResponse::MayHaveArrived(error)) => {
            return QueryOutcome::Unknown { error: error.into() };
        }
    };
    if response.status != 200 {
        let error_body = parse_error_body(&response);
        return match error_body {
            Some(problem) if codes::is_not_found(&problem.code) => QueryOutcome::NotFound,
            problem => QueryOutcome::Unknown {
                error: TemporaryError::from_http_status(response.status, describe_error(&response, problem.as_ref())),
            },
        };
    }
    let state = parse_payment(&response).and_then(|payment| state_of(request, payment));
    state.unwrap_or_else(|error| QueryOutcome::Unknown { error: error.into() })
}

/// Returns the tax-free part of the balance in the response to a query, or 0 if the response is not a payment.
pub(super) fn tax_free_won(response: &HttpResponse) -> u64 {
    parse_payment(response)
        .map_or(0, |payment| (payment.tax_free_amount.unwrap_or(0.0) as u64).min(payment.balance_amount))
}

/// Returns whether the response is a payment that can only be refunded as a whole.
pub(super) fn is_whole_refund_only(response: &HttpResponse) -> bool {
    parse_payment(response).is_ok_and(|payment| payment.is_partial_cancelable == Some(false))
}

/// Returns whether Toss Payments stores this response, and returns it again for a retry with the same idempotency key.
pub(super) fn is_stored_for_replay(response: &HttpResponse) -> bool {
    match response.status {
        200 => parse_payment(response).is_ok(),
        429 => false,
        _ => parse_error_body(response).is_some_and(|problem| codes::is_stored_for_replay(&problem.code)),
    }
}

/// Describes an error response.
pub(super) fn error_text(response: &HttpResponse) -> String {
    describe_error(response, parse_error_body(response).as_ref())
}

fn state_of(request: &PaymentRef, payment: Payment) -> Result<QueryOutcome, String> {
    let is_requested_payment = match request {
        PaymentRef::Key(key) => payment.payment_key == *key,
        PaymentRef::Order(order) => payment.order_id == *order,
    };
    if !is_requested_payment {
        return Err("the response is about another payment".to_owned());
    }
    let status = payment.status.clone();
    match status.as_str() {
        // A virtual account that was closed before any deposit.
        "CANCELED" if payment.approved_at.is_none() => Ok(QueryOutcome::Ended { status }),
        "DONE" if payment.balance_amount == payment.total_amount => capture_of(payment).map(QueryOutcome::Done),
        // The balance determines the refunded amount: after two half refunds, the status is still PARTIAL_CANCELED.
        "DONE" | "CANCELED" | "PARTIAL_CANCELED" => {
            let total = payment.total_amount;
            let remaining_won = payment.balance_amount;
            let Some(refunded_won) = total.checked_sub(remaining_won).filter(|won| *won > 0) else {
                return Err(format!("status {status}, and {remaining_won} of {total} won are left"));
            };
            capture_of(payment).map(|captured| QueryOutcome::Cancelled { captured, refunded_won, remaining_won })
        }
        "READY" | "IN_PROGRESS" | "WAITING_FOR_DEPOSIT" => Ok(QueryOutcome::Open { status }),
        "ABORTED" | "EXPIRED" => Ok(QueryOutcome::Ended { status }),
        other => Err(format!("a payment of status {:?}", truncate_for_error(other))),
    }
}

/// Interprets the response to a cancellation, which refunds a payment.
pub(super) fn interpret_cancel(
    request: &Cancel,
    response: Result<HttpResponse, NoResponse>,
) -> OutcomeOrQuery<CancelOutcome> {
    let response = match response {
        Ok(response) => response,
        Err(NoResponse::NotReached(error)) => {
            return OutcomeOrQuery::Outcome(CancelOutcome::Later { after: None, error: error.into() });
        }
        Err(NoResponse::MayHaveArrived(error)) => return OutcomeOrQuery::Outcome(CancelOutcome::Unknown { error }),
    };
    if response.status == 200 {
        return OutcomeOrQuery::Outcome(match find_refund(request, &response) {
            Ok((refunded_won, at)) => CancelOutcome::Done { refunded_won, at },
            Err(error) => CancelOutcome::Unknown { error },
        });
    }
    let error_body = parse_error_body(&response);
    let error = describe_error(&response, error_body.as_ref());
    let retry_after = response.retry_after;
    let code = error_body.as_ref().and_then(|problem| codes::classify_cancel(&problem.code));
    match (code, codes::classify_by_http_status(response.status, error_body.is_some()), error_body) {
        (Some(CancelCode::AlreadyDone), _, Some(ErrorBody { code, message })) => {
            OutcomeOrQuery::Query(InconclusiveError { code, message, is_rejected: false })
        }
        (Some(CancelCode::Refused), _, Some(ErrorBody { code, message })) => {
            OutcomeOrQuery::Query(InconclusiveError { code, message, is_rejected: true })
        }
        (Some(CancelCode::RetryLater), ..) | (None, HttpStatusMeaning::Throttled, _) => {
            OutcomeOrQuery::Outcome(CancelOutcome::Later {
                after: retry_after,
                error: TemporaryError::from_http_status(response.status, error),
            })
        }
        _ => OutcomeOrQuery::Outcome(CancelOutcome::Unknown { error }),
    }
}

/// Returns the outcome of a refund that got an error, given the result of the query that followed. It is `Refused` only
/// while money is still captured. Otherwise an operator would refund it a second time by other means.
pub(super) fn cancel_outcome_after_query(inconclusive: InconclusiveError, queried: QueryOutcome) -> CancelOutcome {
    let InconclusiveError { code, message, is_rejected } = inconclusive;
    match queried {
        QueryOutcome::Cancelled { remaining_won: 0, .. } => CancelOutcome::AlreadyDone,
        // The payment never received any money.
        QueryOutcome::Ended { .. } if !is_rejected => CancelOutcome::AlreadyDone,
        QueryOutcome::Unknown { error } => {
            CancelOutcome::Unknown { error: format!("{code}, and the query failed: {error}") }
        }
        QueryOutcome::NotFound => CancelOutcome::Unknown { error: format!("{code}, but the payment was not found") },
        QueryOutcome::Done(_)
        | QueryOutcome::Cancelled { .. }
        | QueryOutcome::Open { .. }
        | QueryOutcome::Ended { .. }
            if is_rejected =>
        {
            CancelOutcome::Refused { code, message }
        }
        QueryOutcome::Done(_)
        | QueryOutcome::Cancelled { .. }
        | QueryOutcome::Open { .. }
        | QueryOutcome::Ended { .. } => {
            CancelOutcome::Unknown { error: format!("{code}, but the payment is not fully refunded") }
        }
    }
}

fn parse_capture(response: &HttpResponse) -> Result<Captured, String> {
    let payment = parse_payment(response)?;
    if payment.status != "DONE" {
        return Err(format!("HTTP 200 with a payment of status {:?}", truncate_for_error(&payment.status)));
    }
    capture_of(payment)
}

fn capture_of(payment: Payment) -> Result<Captured, String> {
    if payment.currency != "KRW" {
        return Err(format!("a payment in {:?}, KRW expected", truncate_for_error(&payment.currency)));
    }
    let Some(approved_at) = payment.approved_at else {
        return Err(format!("a payment of status {:?} without approvedAt", truncate_for_error(&payment.status)));
    };
    Ok(Captured {
        payment_key: payment.payment_key,
        order_id: payment.order_id,
        amount_won: payment.total_amount,
        method: truncate_for_error(&payment.method.unwrap_or_default()),
        approved_at: parse_time("approvedAt", &approved_at)?,
    })
}

/// Finds the requested refund among all refunds of the payment, and returns its amount and time.
fn find_refund(request: &Cancel, response: &HttpResponse) -> Result<(u64, SystemTime), String> {
    let payment = parse_payment(response)?;
    if payment.payment_key != request.payment_key {
        return Err("the response is about another payment".to_owned());
    }
    if payment.currency != "KRW" {
        return Err(format!("a payment in {:?}, KRW expected", truncate_for_error(&payment.currency)));
    }
    let newest_key = payment.last_transaction_key.as_deref().filter(|key| !key.is_empty());
    let cancels = payment.cancels.unwrap_or_default();
    let is_newest = |refund: &&Refund| newest_key.is_some() && refund.transaction_key.as_deref() == newest_key;
    let Some(refund) = cancels.iter().find(is_newest).or(cancels.last()) else {
        return Err(format!(
            "HTTP 200 with a payment of status {:?} and without cancels",
            truncate_for_error(&payment.status)
        ));
    };
    if let Some(status) = refund.cancel_status.as_deref().filter(|status| *status != "DONE") {
        return Err(format!("a refund of status {:?}", truncate_for_error(status)));
    }
    if refund.cancel_amount != request.amount_won {
        return Err(format!("{} won were refunded, but {} were requested", refund.cancel_amount, request.amount_won));
    }
    let won = refund.cancel_amount;
    let remaining_won = payment.balance_amount;
    // `request.balance_won` is the balance that the caller expected before the refund.
    if let Some(expected) =
        request.balance_won.map(|before| before.saturating_sub(won)).filter(|won| *won != remaining_won)
    {
        return Err(format!("{won} won were refunded, but {remaining_won} are left instead of {expected}"));
    }
    Ok((refund.cancel_amount, parse_time("canceledAt", &refund.canceled_at)?))
}

fn parse_payment(response: &HttpResponse) -> Result<Payment, String> {
    serde_json::from_slice(&response.body)
        .map_err(|error| truncate_for_error(&format!("HTTP {} without a readable payment: {error}", response.status)))
}

fn parse_time(field: &str, text: &str) -> Result<SystemTime, String> {
    let invalid = || format!("{field} {:?} is not a valid timestamp", truncate_for_error(text));
    text.parse::<jiff::Timestamp>().map(SystemTime::from).map_err(|_| invalid())
}

fn parse_error_body(response: &HttpResponse) -> Option<ErrorBody> {
    let error_body: ErrorBody = serde_json::from_slice(&response.body).ok()?;
    let is_code =
        |code: &str| !code.is_empty() && code.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_code(&error_body.code).then(|| ErrorBody {
        code: truncate_for_error(&error_body.code),
        message: truncate_for_error(&error_body.message),
    })
}

fn describe_error(response: &HttpResponse, error_body: Option<&ErrorBody>) -> String {
    match error_body {
        Some(ErrorBody { code, message }) => format!("HTTP {} {code}: {message}", response.status),
        // The body is left out: a response from a proxy may be long, and may contain other people's data.
        None => format!("HTTP {} without a code, {} bytes", response.status, response.body.len()),
    }
}
