//! Operators' commands for payments that automatic handling cannot finish: resolve a payment or a refund, or retry a
//! refund. `hooks` stands for the business, gifts or sales, whose record is paid for.

use business::{CommandOutcome, Context, Refusal};
use bytes::Bytes;
use scheduler::domain::DomainError;

use super::refund::schedule_refund_retry;
use super::settle::{STATUS_QUERIES_MAX, try_schedule_status_query};
use super::{
    Outcome, Payment, PaymentAnswer, PaymentHooks, PaymentState, RefundOutcome, RefundState, SettlePayment,
    SettleRefund, get_or_reject, save, settle_payment, settle_refund,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::{IdempotentRequest, RequestKind};

/// The stored length of an operator's name, in characters.
pub const OPERATOR_NAME_CHARS_MAX: usize = 64;
/// The stored length of a note, in characters.
pub const NOTE_CHARS_MAX: usize = 200;
/// The text that follows the operator's name in the event of a refund by other means.
pub(crate) const MANUAL_REFUND_EVENT_TEXT: &str = " gave the money back: ";

/// Records what an operator found out about a payment for which the status queries to the provider gave no result.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResolvePayment {
    #[prost(string, tag = "1")]
    pub payment: String,
    /// Whether the money was captured.
    #[prost(bool, tag = "2")]
    pub was_captured: bool,
    /// If it was captured, the provider's id of the payment. It must match the stored one.
    #[prost(string, tag = "3")]
    pub payment_key: String,
    /// The captured amount; 0: the requested amount.
    #[prost(uint64, tag = "4")]
    pub captured_won: u64,
    /// The operator's name, at most 64 characters.
    #[prost(string, tag = "5")]
    pub operator: String,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "6")]
    pub request_id: Bytes,
}

/// Records that an operator refunded a payment manually, after the provider did not.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResolveRefund {
    #[prost(string, tag = "1")]
    pub payment: String,
    /// How the money was refunded, at most 200 characters.
    #[prost(string, tag = "2")]
    pub note: String,
    /// The operator's name, at most 64 characters.
    #[prost(string, tag = "3")]
    pub operator: String,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}

/// Retries a failed refund.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetryRefund {
    #[prost(string, tag = "1")]
    pub payment: String,
    /// The operator's name, at most 64 characters.
    #[prost(string, tag = "2")]
    pub operator: String,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "3")]
    pub request_id: Bytes,
}

pub(crate) fn resolve_payment<O: PaymentHooks>(
    cx: &mut Context,
    hooks: &O,
    command: ResolvePayment,
) -> Result<CommandOutcome<PaymentAnswer<O::SubjectInReply>>, DomainError> {
    let request = IdempotentRequest::new(RequestKind::ResolvePayment, &command.request_id, &command);
    let ResolvePayment { payment: id, was_captured: captured, payment_key, captured_won, operator, .. } = command;
    let payment = get_or_reject(cx, &id)?;
    if let Some(original) = hooks.answer_if_duplicate(cx, &id, &request)? {
        return Ok(original.map(|record| PaymentAnswer::new(payment, Some(record))));
    }
    // While status queries still run, what the operator saw a moment ago may be out of date. So the payment must be in
    // manual review, or stalled: without a result for so long that no executor seems to work on it.
    let needs_review = payment.state() == PaymentState::Unknown && hooks.needs_review(cx, &payment)?;
    let is_stalled = cx.has(ApplyRule::StalledPayments)
        && payment.awaits_capture_result()
        && hooks.is_payment_stalled(cx, &payment)?;
    if !needs_review && !is_stalled {
        let target_state = if captured { PaymentState::Done } else { PaymentState::Fail };
        return Err(Refusal::no_review_needed("payment", payment.state().name(), target_state.name()).into());
    }
    // An operator who looked at the wrong payment would release a gift that was not paid for.
    if captured && payment_key != payment.payment_key {
        let expected = format!("{:?}, the provider's name for this payment", payment.payment_key);
        return Err(Refusal::invalid("payment_key", expected).into());
    }
    if captured {
        check_not_wallet(&payment)?;
    }
    let finding = if captured { "was captured" } else { "was not captured" };
    let description =
        format!("{} says that the payment {finding}", cx.truncate_text(operator, OPERATOR_NAME_CHARS_MAX));
    hooks.record_operator_decision(cx, &id, &request, &description)?;
    let result = match (captured, captured_won) {
        (true, 0) => SettlePayment { captured_won: payment.amount_won, ..settle_command(&id, Outcome::Captured) },
        (true, captured_won) => SettlePayment { captured_won, ..settle_command(&id, Outcome::Captured) },
        (false, _) => {
            SettlePayment { error: "an operator found no capture".to_owned(), ..settle_command(&id, Outcome::Declined) }
        }
    };
    // Apply the operator's finding as if it were the provider's result.
    let mut reply = settle_payment(cx, hooks, result)?;
    // The provider may still report a capture, so keep querying.
    if let Some(payment) = &mut reply.answer.payment
        && !captured
        && !payment.may_still_be_captured
        && cx.has(ApplyRule::QueryAfterManualFailure)
        && payment.status_query_count < STATUS_QUERIES_MAX
    {
        payment.may_still_be_captured = true;
        try_schedule_status_query(cx, payment)?;
    }
    Ok(reply)
}

fn settle_command(payment: &str, outcome: Outcome) -> SettlePayment {
    SettlePayment { payment: payment.to_owned(), outcome: outcome.into(), ..SettlePayment::default() }
}

pub(crate) fn resolve_refund<O: PaymentHooks>(
    cx: &mut Context,
    hooks: &O,
    command: ResolveRefund,
) -> Result<CommandOutcome<PaymentAnswer<O::SubjectInReply>>, DomainError> {
    let request = IdempotentRequest::new(RequestKind::ResolveRefund, &command.request_id, &command);
    let ResolveRefund { payment: id, note, operator, .. } = command;
    let mut payment = get_or_reject(cx, &id)?;
    if let Some(original) = hooks.answer_if_duplicate(cx, &id, &request)? {
        return Ok(original.map(|record| PaymentAnswer::new(payment, Some(record))));
    }
    check_refund_failed(&payment, RefundState::Done)?;
    check_not_wallet(&payment)?;
    let operator = cx.truncate_text(operator, OPERATOR_NAME_CHARS_MAX);
    let note = cx.truncate_text(note, NOTE_CHARS_MAX);
    hooks.record_operator_decision(cx, &id, &request, &format!("{operator}{MANUAL_REFUND_EVENT_TEXT}{note}"))?;
    if cx.has(ApplyRule::RecordManualRefunds) {
        payment.refunded_manually = true;
        save(cx, &payment)?;
    }
    settle_refund(
        cx,
        hooks,
        SettleRefund {
            payment: id,
            outcome: RefundOutcome::Done.into(),
            error: String::new(),
            // The number of the partial refund, or 0 for the full refund.
            part: payment.partial_refund_number,
        },
    )
}

pub(crate) fn retry_refund<O: PaymentHooks>(
    cx: &mut Context,
    hooks: &O,
    command: RetryRefund,
) -> Result<CommandOutcome<PaymentAnswer<O::SubjectInReply>>, DomainError> {
    let request = IdempotentRequest::new(RequestKind::RetryRefund, &command.request_id, &command);
    let RetryRefund { payment: id, operator, .. } = command;
    let mut payment = get_or_reject(cx, &id)?;
    if let Some(original) = hooks.answer_if_duplicate(cx, &id, &request)? {
        return Ok(original.map(|record| PaymentAnswer::new(payment, Some(record))));
    }
    check_refund_failed(&payment, RefundState::Requested)?;
    let description =
        format!("{} has the provider asked for the money again", cx.truncate_text(operator, OPERATOR_NAME_CHARS_MAX));
    let record = hooks.record_operator_decision(cx, &id, &request, &description)?;
    schedule_refund_retry(cx, &mut payment)?;
    Ok(CommandOutcome::applied(PaymentAnswer::new(payment, Some(record))))
}

/// Rejects a refund that has not failed. One in flight could be paid twice, and a completed one needs no action.
fn check_refund_failed(payment: &Payment, target_state: RefundState) -> Result<(), Refusal> {
    match payment.refund() {
        RefundState::Failed => Ok(()),
        state => Err(Refusal::no_review_needed("refund", state.name(), target_state.name())),
    }
}

/// Rejects a wallet payment. An operator's statement moves no money in a wallet, so the ledger and the balance would
/// differ.
fn check_not_wallet(payment: &Payment) -> Result<(), Refusal> {
    if payment.is_from_wallet() {
        let text =
            "only the wallet can say that its money moved: retry the refund, or declare the payment not captured";
        // `[]`: the error has no machine-readable details.
        return Err(Refusal::from_public_reason("WRONG_STATE", text, []));
    }
    Ok(())
}
