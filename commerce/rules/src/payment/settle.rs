//! Applies a provider's result for a payment. It comes from the *confirmation*, the call that captures the money, or
//! from a later *query* of the payment's status. Through [`PaymentHooks`], the gift or order reacts to the result.

use business::text::truncate;
use business::{CommandOutcome, Context, Refusal};
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::Delay;

use super::{
    Payment, PaymentAnswer, PaymentHooks, PaymentState, build_trigger_payload, confirm, get_or_reject,
    request_full_refund, save,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, Purpose, TriggerPlan};
use crate::ledger::{self, Account};

/// The number of queries before a payment needs manual review. With pauses that grow to an hour, they take about a day.
pub(super) const STATUS_QUERIES_MAX: u32 = 32;

/// The provider's result for a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Outcome {
    /// Not a valid value in a report.
    Unspecified = 0,
    /// Captured. `captured_won` has the amount.
    Captured = 1,
    /// Not captured, and it never will be.
    Declined = 2,
    /// No request reached the provider, from any executor. An executor that cannot rule out an earlier delivery of the
    /// trigger reports `Unknown`.
    NotReached = 3,
    /// The result is unknown.
    Unknown = 4,
}

/// Reports the provider's result for a payment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SettlePayment {
    /// The payment's id.
    #[prost(string, tag = "1")]
    pub payment: String,
    #[prost(enumeration = "Outcome", tag = "2")]
    pub outcome: i32,
    /// For `Captured`, the amount.
    #[prost(uint64, tag = "3")]
    pub captured_won: u64,
    /// The payment method.
    #[prost(string, tag = "4")]
    pub method: String,
    /// The provider's error code and message, at most 256 characters.
    #[prost(string, tag = "5")]
    pub error: String,
    /// For `Captured`, the time until which the provider accepts refunds; 0: no deadline is known.
    #[prost(uint64, tag = "6")]
    pub refundable_until: u64,
    /// For `Captured`, whether the provider refunds only the whole amount.
    #[prost(bool, tag = "7")]
    pub whole_refund_only: bool,
    /// For `Unknown` from a query, whether the provider still waits for the confirmation.
    #[prost(bool, tag = "8")]
    pub awaits_capture: bool,
}

impl SettlePayment {
    /// The field number in [`Command`](crate::Command).
    pub(crate) const COMMAND_FIELD_NUMBER: u32 = 3;
}

/// Applies a provider's result, and passes it on to the gift or order. A payment is *open* until it is DONE or FAIL.
pub(crate) fn settle_payment<O: PaymentHooks>(
    cx: &mut Context,
    hooks: &O,
    command: SettlePayment,
) -> Result<CommandOutcome<PaymentAnswer<O::SubjectInReply>>, DomainError> {
    let mut payment = match get_or_reject(cx, &command.payment) {
        // The payment never reached the provider and was deleted, so this report is a duplicate. A capture is still an
        // error, because money has moved.
        Err(DomainError::Refused(_)) if command.outcome() != Outcome::Captured => {
            return Ok(CommandOutcome::replayed(PaymentAnswer { payment: None, gift_or_order: None }));
        }
        result => result?,
    };
    let outcome = match command.outcome() {
        // A payment that never reached the provider is normally undone, as if it had not begun. If the gift or order
        // does not allow that, the payment fails.
        Outcome::NotReached
            if payment.awaits_first_confirmation() && !hooks.may_undo_unsent_payment(cx, &payment.id)? =>
        {
            Outcome::Declined
        }
        outcome => outcome,
    };
    let is_open = payment.awaits_capture_result();
    if outcome == Outcome::Captured && !(1..=super::PAYMENT_WON_MAX).contains(&command.captured_won) {
        return Err(Refusal::invalid("captured_won", "1..100,000,000").into());
    }
    if is_open {
        payment.error = truncate(command.error, 256);
    }
    if is_open && matches!(outcome, Outcome::Captured | Outcome::Declined) {
        // The result is final, so no query is needed.
        triggers::cancel_and_clear_id(cx, &mut payment.confirm_or_query_trigger_id)?;
    }
    let record = match (is_open, outcome) {
        (true, Outcome::Captured) if command.captured_won == payment.amount_won => {
            record_capture(cx, &mut payment, command.captured_won, command.method, Account::Held)?;
            payment.state = PaymentState::Done.into();
            if cx.has(ApplyRule::StoreRefundLimits) {
                payment.whole_refund_only = command.whole_refund_only;
                payment.refundable_until = command.refundable_until;
            }
            save(cx, &payment)?;
            let refundable_until = if cx.has(ApplyRule::CheckRefundPeriod) { command.refundable_until } else { 0 };
            Some(hooks.handle_paid(cx, &mut payment, refundable_until)?)
        }
        // Refund a capture of the wrong amount. The `true` for `handle_payment_failed` means that money was captured.
        (true, Outcome::Captured) => {
            record_capture(cx, &mut payment, command.captured_won, command.method, Account::InTransit)?;
            let captured = payment.captured_won;
            let requested = payment.amount_won;
            payment.error = format!("{captured} won were captured, {requested} were asked for");
            payment.state = PaymentState::Fail.into();
            request_full_refund(cx, &mut payment, "the amount was not the price")?;
            Some(hooks.handle_payment_failed(cx, &payment, true)?)
        }
        // Refund a capture that comes after the payment has failed.
        (false, Outcome::Captured) if payment.state() == PaymentState::Fail && payment.captured_won == 0 => {
            record_capture(cx, &mut payment, command.captured_won, command.method, Account::InTransit)?;
            payment.may_still_be_captured = false;
            request_full_refund(cx, &mut payment, "captured after it had failed")?;
            Some(hooks.handle_payment_failed(cx, &payment, true)?)
        }
        (true, Outcome::Declined) => {
            payment.state = PaymentState::Fail.into();
            save(cx, &payment)?;
            let record = hooks.handle_payment_failed(cx, &payment, false)?;
            // An earlier confirmation may still be in flight. If it captures the money, that is refunded.
            if payment.is_confirmation_repeated {
                payment.may_still_be_captured = true;
                try_schedule_status_query(cx, &mut payment)?;
            }
            Some(record)
        }
        // No request ever reached the provider, so the payment can be undone.
        (true, Outcome::NotReached) if payment.awaits_first_confirmation() => {
            hooks.undo_unsent_payment(cx, &payment.id)?;
            None
        }
        (true, Outcome::Unknown) if command.awaits_capture && confirm::may_confirm_again(cx, hooks, &payment)? => {
            confirm::confirm_again(cx, &mut payment)?;
            None
        }
        (true, Outcome::NotReached | Outcome::Unknown) => schedule_query_or_request_review(cx, hooks, &mut payment)?,
        (_, Outcome::Unspecified) => return Err(Refusal::invalid("outcome", "one of the outcomes").into()),
        (false, Outcome::NotReached | Outcome::Unknown) if payment.may_still_be_captured => {
            try_schedule_status_query(cx, &mut payment)?;
            None
        }
        (false, _) => return Ok(CommandOutcome::replayed(PaymentAnswer::new(payment, None))),
    };
    Ok(CommandOutcome::applied(PaymentAnswer::new(payment, record)))
}

/// Makes a payment UNKNOWN after its executor disappeared, possibly after calling the provider.
pub(super) fn mark_result_unknown(
    cx: &mut Context,
    hooks: &impl PaymentHooks,
    mut payment: Payment,
    error: &str,
) -> Result<(), DomainError> {
    payment.error = error.to_owned();
    schedule_query_or_request_review(cx, hooks, &mut payment).map(drop)
}

/// Makes a payment UNKNOWN whose confirmation is overdue. It keeps its trigger, and no query starts: a query that
/// overtook the confirmation could fail a payment that is about to succeed.
pub(crate) fn mark_overdue_as_unknown(
    cx: &mut Context,
    hooks: &impl PaymentHooks,
    mut payment: Payment,
) -> Result<(), DomainError> {
    hooks.handle_result_unknown(cx, &payment)?;
    payment.state = PaymentState::Unknown.into();
    payment.status_query_count = 1;
    payment.error = "no executor reported a result in time".to_owned();
    save(cx, &payment)
}

/// Stores a capture, and moves its amount from the payer to the ledger account `to`: `Held` for money that is kept for
/// the gift or order, or `InTransit` for money that is being refunded.
fn record_capture(
    cx: &mut Context,
    payment: &mut Payment,
    won: u64,
    method: String,
    to: Account,
) -> Result<(), DomainError> {
    payment.captured_won = won;
    payment.captured_at = cx.now().as_millis();
    payment.method = truncate(method, 64);
    ledger::post_movement(cx, &payment.id, payment.account_unless_paid_by_wallet(Account::Payer), to, won)
}

/// Makes a payment UNKNOWN and schedules a query. After the last query it asks for manual review, and returns the gift
/// or order.
fn schedule_query_or_request_review<O: PaymentHooks>(
    cx: &mut Context,
    hooks: &O,
    payment: &mut Payment,
) -> Result<Option<O::SubjectInReply>, DomainError> {
    if payment.state() != PaymentState::Unknown {
        hooks.handle_result_unknown(cx, payment)?;
    }
    payment.state = PaymentState::Unknown.into();
    match try_schedule_status_query(cx, payment)? {
        true => Ok(None),
        false => hooks.request_review(cx, &payment.id, "the payment's fate is unknown").map(Some),
    }
}

/// Schedules the next query after a growing pause. Returns false if all queries are used up.
pub(super) fn try_schedule_status_query(cx: &mut Context, payment: &mut Payment) -> Result<bool, DomainError> {
    let pause = Delay::from_secs(5_u64.saturating_mul(1 << payment.status_query_count.min(10)).min(3_600));
    payment.status_query_count = payment.status_query_count.saturating_add(1);
    // Cancel the previous query, so that a duplicate report does not start a second chain of queries.
    triggers::cancel_and_clear_id(cx, &mut payment.confirm_or_query_trigger_id)?;
    save(cx, payment)?;
    if payment.status_query_count > STATUS_QUERIES_MAX {
        return Ok(false);
    }
    let payload = build_trigger_payload(cx.namespace(), payment).encode_to_vec();
    let due = cx.now().after(pause);
    let plan = TriggerPlan {
        subject: &payment.id,
        purpose: Purpose::QueryPayment,
        topic: payment.topic_unless_paid_by_wallet(triggers::PAYMENT_QUERY_TOPIC),
        due,
        local_time: None,
        payload,
        class: Class::Normal,
        // Up to 20 attempts, with pauses that grow from a second to 10 minutes.
        retry: triggers::retry_policy(20, 1_000, 600_000),
    };
    payment.confirm_or_query_trigger_id = triggers::schedule(cx, plan)?;
    save(cx, payment)?;
    Ok(true)
}
