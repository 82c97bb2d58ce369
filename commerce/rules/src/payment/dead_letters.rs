//! Handles the dead letters of a payment's triggers, which capture the money (`ConfirmPayment`), ask the provider for
//! the status (`QueryPayment`), or refund.

use business::Context;
use scheduler::domain::DomainError;

use super::refund::handle_refund_dead_letter;
use super::settle::{mark_result_unknown, try_schedule_status_query};
use super::{Payment, PaymentHooks, RefundState};
use crate::base::triggers::Purpose;

/// Updates a payment after one of its triggers has become a dead letter. A trigger that the payment no longer waits for
/// changes nothing. `hooks` is the business whose record is paid for.
pub(crate) fn handle_dead_letter(
    cx: &mut Context,
    hooks: &impl PaymentHooks,
    trigger_id: &str,
    purpose: Purpose,
    mut payment: Payment,
) -> Result<(), DomainError> {
    let payment_waits_for_trigger =
        payment.awaits_capture_result() && payment.confirm_or_query_trigger_id == trigger_id;
    match purpose {
        Purpose::ConfirmPayment if payment_waits_for_trigger => {
            mark_result_unknown(cx, hooks, payment, "every attempt to confirm it was given up")
        }
        Purpose::QueryPayment if payment_waits_for_trigger => {
            hooks.request_review(cx, &payment.id, "the trigger that was to query was given up").map(drop)
        }
        // The payment has failed, but a late capture would have to be refunded. So keep querying.
        Purpose::QueryPayment if payment.may_still_be_captured && payment.confirm_or_query_trigger_id == trigger_id => {
            try_schedule_status_query(cx, &mut payment).map(drop)
        }
        Purpose::Refund if payment.refund() == RefundState::Requested => handle_refund_dead_letter(cx, hooks, payment),
        _ => Ok(()),
    }
}
