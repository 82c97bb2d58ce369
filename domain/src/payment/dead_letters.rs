//! Handles the dead letters of a payment's triggers, which capture the money (`Pay`), ask the provider for the status
//! (`Query`), or refund.

use scheduler::domain::DomainError;

use super::refund::refund_dead_lettered;
use super::settle::{mark_unknown, schedule_query};
use super::{Owner, Payment, RefundState};
use crate::base::context::Context;
use crate::base::triggers::Purpose;

/// Updates a payment after one of its triggers has become a dead letter. A trigger that the payment no longer waits for
/// changes nothing.
pub(crate) fn dead_lettered(
    cx: &mut Context,
    owner: &impl Owner,
    trigger: &str,
    purpose: Purpose,
    mut payment: Payment,
) -> Result<(), DomainError> {
    let payment_waits_for_trigger = payment.is_open() && payment.trigger == trigger;
    match purpose {
        Purpose::Pay if payment_waits_for_trigger => {
            mark_unknown(cx, owner, payment, "every attempt to confirm it was given up")
        }
        Purpose::Query if payment_waits_for_trigger => {
            owner.request_review(cx, &payment.id, "the trigger that was to query was given up").map(drop)
        }
        Purpose::Query if payment.may_still_be_captured && payment.trigger == trigger => {
            schedule_query(cx, &mut payment).map(drop)
        }
        Purpose::Refund if payment.refund() == RefundState::Requested => refund_dead_lettered(cx, owner, payment),
        _ => Ok(()),
    }
}
