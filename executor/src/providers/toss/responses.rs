//! Maps the responses of Toss Payments to outcomes. It does no I/O, and no input causes a panic. A confirmation is
//! `Done` only if the payment key, the order and the amount match the request.

use std::time::SystemTime;

use serde::Deserialize;

use super::codes::{self, CancelCode, ConfirmCode, Unlisted};
use crate::providers::endpoint::{HttpResponse, NoResponse};
use crate::providers::message::THROTTLED;
use crate::providers::payment::{
    Cancel, CancelOutcome, Captured, Confirm, ConfirmOutcome, Mismatch, PaymentRef, QueryOutcome,
};
use crate::providers::truncate;

/// The next step after a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Next<T> {
    /// The response determines the outcome.
    Outcome(T),
    /// The outcome depends on the state of the payment, which must be queried.
    Query(Inconclusive),
}

/// An error response that does not determine the outcome by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Inconclusive {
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
    /// Decreases with each refund of a tax-free share.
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

#[derive(Deserialize)]
struct Problem {
    code: String,
    #[serde(default)]
    message: String,
}

pub(super) fn confirm(asked: &Confirm, answer: Result<HttpResponse, NoResponse>) -> Next<ConfirmOutcome> {
    let answer = match answer {
        Ok(answer) => answer,
        Err(NoResponse::NotReached(error)) => return Next::Outcome(ConfirmOutcome::NotReached { error }),
        Err(NoResponse::Unknown(error)) => return Next::Outcome(ConfirmOutcome::Unknown { error }),
    };
    if answer.status == 200 {
        return Next::Outcome(match done(&answer) {
            Ok(captured) => captured.judge(asked),
            Err(error) => ConfirmOutcome::Unknown { error },
        });
    }
    let problem = problem(&answer);
    let error = text_of(&answer, problem.as_ref());
    let after = answer.retry_after;
    let code = problem.as_ref().and_then(|problem| codes::confirm(&problem.code));
    match (code, codes::unlisted(answer.status, problem.is_some()), problem) {
        (Some(ConfirmCode::Declined), _, Some(Problem { code, message })) => {
            Next::Query(Inconclusive { code, message, is_rejected: true })
        }
        (Some(ConfirmCode::Processed), _, Some(Problem { code, message }))
        | (None, Unlisted::NewCode, Some(Problem { code, message })) => {
            Next::Query(Inconclusive { code, message, is_rejected: false })
        }
        (Some(ConfirmCode::Later), ..) | (None, Unlisted::TooMany, _) => {
            Next::Outcome(ConfirmOutcome::Later { after, error: mark_throttle(&answer, error) })
        }
        _ => Next::Outcome(ConfirmOutcome::Unknown { error }),
    }
}

/// Returns the outcome of a confirmation that got an error, given the result of the query that followed. An earlier
/// attempt whose response was lost may have captured the payment.
pub(super) fn confirm_found(asked: &Confirm, inconclusive: Inconclusive, found: QueryOutcome) -> ConfirmOutcome {
    let Inconclusive { code, message, is_rejected } = inconclusive;
    match found {
        // The caller supplied the payment key of another order.
        QueryOutcome::Done(captured) if captured.order_id != asked.order_id => {
            ConfirmOutcome::Declined { code, message: "the payment belongs to another order".to_owned() }
        }
        QueryOutcome::Done(captured) => captured.judge(asked),
        QueryOutcome::Cancelled { captured, .. } if captured.order_id != asked.order_id => {
            ConfirmOutcome::Declined { code, message: "the payment belongs to another order".to_owned() }
        }
        QueryOutcome::Cancelled { remaining_won: 0, .. } => {
            ConfirmOutcome::Declined { code, message: "the payment was captured and then refunded".to_owned() }
        }
        QueryOutcome::Cancelled { mut captured, remaining_won, .. } => {
            captured.amount_won = remaining_won;
            ConfirmOutcome::Mismatch(Mismatch {
                captured,
                asked_order_id: asked.order_id.clone(),
                asked_amount_won: asked.amount_won,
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

pub(super) fn query(asked: &PaymentRef, answer: Result<HttpResponse, NoResponse>) -> QueryOutcome {
    let answer = match answer {
        Ok(answer) => answer,
        Err(NoResponse::NotReached(error) | NoResponse::Unknown(error)) => return QueryOutcome::Unknown { error },
    };
    if answer.status != 200 {
        let problem = problem(&answer);
        return match problem {
            Some(problem) if codes::is_not_found(&problem.code) => QueryOutcome::NotFound,
            problem => QueryOutcome::Unknown { error: mark_throttle(&answer, text_of(&answer, problem.as_ref())) },
        };
    }
    match payment(&answer).and_then(|payment| state_of(asked, payment)) {
        Ok(outcome) => outcome,
        Err(error) => QueryOutcome::Unknown { error },
    }
}

/// Returns the tax-free part of the balance in the response to a query, or 0 if the response is not a payment.
pub(super) fn tax_free_won(answer: &HttpResponse) -> u64 {
    payment(answer).map_or(0, |payment| (payment.tax_free_amount.unwrap_or(0.0) as u64).min(payment.balance_amount))
}

/// Returns whether the response is a payment that can only be refunded as a whole.
pub(super) fn is_whole_refund_only(answer: &HttpResponse) -> bool {
    payment(answer).is_ok_and(|payment| payment.is_partial_cancelable == Some(false))
}

/// Returns whether Toss Payments replays this response for its idempotency key.
pub(super) fn is_stored(answer: &HttpResponse) -> bool {
    match answer.status {
        200 => payment(answer).is_ok(),
        429 => false,
        _ => problem(answer).is_some_and(|problem| codes::is_stored(&problem.code)),
    }
}

/// Describes an error response.
pub(super) fn error_text(answer: &HttpResponse) -> String {
    text_of(answer, problem(answer).as_ref())
}

fn state_of(asked: &PaymentRef, payment: Payment) -> Result<QueryOutcome, String> {
    let is_asked = match asked {
        PaymentRef::Key(key) => payment.payment_key == *key,
        PaymentRef::Order(order) => payment.order_id == *order,
    };
    if !is_asked {
        return Err("the response is about another payment".to_owned());
    }
    let status = payment.status.clone();
    match status.as_str() {
        // A virtual account that was closed before any deposit.
        "CANCELED" if payment.approved_at.is_none() => Ok(QueryOutcome::Ended { status }),
        "DONE" if payment.balance_amount == payment.total_amount => captured(payment).map(QueryOutcome::Done),
        // The balance determines the refunded amount: after two half refunds, the status is still PARTIAL_CANCELED.
        "DONE" | "CANCELED" | "PARTIAL_CANCELED" => {
            let (total, remaining_won) = (payment.total_amount, payment.balance_amount);
            let Some(refunded_won) = total.checked_sub(remaining_won).filter(|won| *won > 0) else {
                return Err(format!("status {status}, and {remaining_won} of {total} won are left"));
            };
            captured(payment).map(|captured| QueryOutcome::Cancelled { captured, refunded_won, remaining_won })
        }
        "READY" | "IN_PROGRESS" | "WAITING_FOR_DEPOSIT" => Ok(QueryOutcome::Open { status }),
        "ABORTED" | "EXPIRED" => Ok(QueryOutcome::Ended { status }),
        other => Err(format!("a payment of status {:?}", truncate(other))),
    }
}

pub(super) fn cancel(asked: &Cancel, answer: Result<HttpResponse, NoResponse>) -> Next<CancelOutcome> {
    let answer = match answer {
        Ok(answer) => answer,
        Err(NoResponse::NotReached(error)) => return Next::Outcome(CancelOutcome::Later { after: None, error }),
        Err(NoResponse::Unknown(error)) => return Next::Outcome(CancelOutcome::Unknown { error }),
    };
    if answer.status == 200 {
        return Next::Outcome(match refunded(asked, &answer) {
            Ok((refunded_won, at)) => CancelOutcome::Done { refunded_won, at },
            Err(error) => CancelOutcome::Unknown { error },
        });
    }
    let problem = problem(&answer);
    let error = text_of(&answer, problem.as_ref());
    let after = answer.retry_after;
    let code = problem.as_ref().and_then(|problem| codes::cancel(&problem.code));
    match (code, codes::unlisted(answer.status, problem.is_some()), problem) {
        (Some(CancelCode::AlreadyDone), _, Some(Problem { code, message })) => {
            Next::Query(Inconclusive { code, message, is_rejected: false })
        }
        (Some(CancelCode::Refused), _, Some(Problem { code, message })) => {
            Next::Query(Inconclusive { code, message, is_rejected: true })
        }
        (Some(CancelCode::Later), ..) | (None, Unlisted::TooMany, _) => {
            Next::Outcome(CancelOutcome::Later { after, error: mark_throttle(&answer, error) })
        }
        _ => Next::Outcome(CancelOutcome::Unknown { error }),
    }
}

/// Returns the outcome of a refund that got an error, given the result of the query that followed. It is `Refused` only
/// while money is still captured, or an operator would refund it a second time by other means.
pub(super) fn cancel_found(inconclusive: Inconclusive, found: QueryOutcome) -> CancelOutcome {
    let Inconclusive { code, message, is_rejected } = inconclusive;
    match found {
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

fn done(answer: &HttpResponse) -> Result<Captured, String> {
    let payment = payment(answer)?;
    if payment.status != "DONE" {
        return Err(format!("HTTP 200 with a payment of status {:?}", truncate(&payment.status)));
    }
    captured(payment)
}

fn captured(payment: Payment) -> Result<Captured, String> {
    if payment.currency != "KRW" {
        return Err(format!("a payment in {:?}, KRW expected", truncate(&payment.currency)));
    }
    let Some(approved_at) = payment.approved_at else {
        return Err(format!("a payment of status {:?} without approvedAt", truncate(&payment.status)));
    };
    Ok(Captured {
        payment_key: payment.payment_key,
        order_id: payment.order_id,
        amount_won: payment.total_amount,
        method: truncate(&payment.method.unwrap_or_default()),
        approved_at: moment("approvedAt", &approved_at)?,
    })
}

/// Finds the requested refund among all refunds of the payment, and returns its amount and time.
fn refunded(asked: &Cancel, answer: &HttpResponse) -> Result<(u64, SystemTime), String> {
    let payment = payment(answer)?;
    if payment.payment_key != asked.payment_key {
        return Err("the response is about another payment".to_owned());
    }
    if payment.currency != "KRW" {
        return Err(format!("a payment in {:?}, KRW expected", truncate(&payment.currency)));
    }
    let newest = payment.last_transaction_key.as_deref().filter(|key| !key.is_empty());
    let cancels = payment.cancels.unwrap_or_default();
    let is_newest = |refund: &&Refund| newest.is_some() && refund.transaction_key.as_deref() == newest;
    let Some(refund) = cancels.iter().find(is_newest).or(cancels.last()) else {
        return Err(format!("HTTP 200 with a payment of status {:?} and without cancels", truncate(&payment.status)));
    };
    if let Some(status) = refund.cancel_status.as_deref().filter(|status| *status != "DONE") {
        return Err(format!("a refund of status {:?}", truncate(status)));
    }
    if refund.cancel_amount != asked.amount_won {
        return Err(format!("{} won were refunded, but {} were requested", refund.cancel_amount, asked.amount_won));
    }
    let (won, left) = (refund.cancel_amount, payment.balance_amount);
    if let Some(expected) = asked.balance_won.map(|before| before.saturating_sub(won)).filter(|won| *won != left) {
        return Err(format!("{won} won were refunded, but {left} are left instead of {expected}"));
    }
    Ok((refund.cancel_amount, moment("canceledAt", &refund.canceled_at)?))
}

fn payment(answer: &HttpResponse) -> Result<Payment, String> {
    serde_json::from_slice(&answer.body)
        .map_err(|error| truncate(&format!("HTTP {} without a readable payment: {error}", answer.status)))
}

fn moment(field: &str, text: &str) -> Result<SystemTime, String> {
    let wrong = || format!("{field} {:?} is not a valid timestamp", truncate(text));
    text.parse::<jiff::Timestamp>().map(SystemTime::from).map_err(|_| wrong())
}

fn problem(answer: &HttpResponse) -> Option<Problem> {
    let problem: Problem = serde_json::from_slice(&answer.body).ok()?;
    let is_code =
        |code: &str| !code.is_empty() && code.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_code(&problem.code).then(|| Problem { code: truncate(&problem.code), message: truncate(&problem.message) })
}

fn mark_throttle(answer: &HttpResponse, error: String) -> String {
    if answer.status == 429 { format!("{THROTTLED}{error}") } else { error }
}

fn text_of(answer: &HttpResponse, problem: Option<&Problem>) -> String {
    match problem {
        Some(Problem { code, message }) => format!("HTTP {} {code}: {message}", answer.status),
        // The body is left out: a response from a proxy may be long, and may contain other people's data.
        None => format!("HTTP {} without a code, {} bytes", answer.status, answer.body.len()),
    }
}
