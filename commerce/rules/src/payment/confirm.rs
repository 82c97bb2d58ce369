//! Schedules the confirmation of a payment, and repeats it if a query shows that it had no effect.
//!
//! The payer first authorizes a payment with the provider. The *confirmation* is the call that then captures the money.
//! A *query* asks the provider for the payment's status.

use business::Context;
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::Delay;

use super::settle::try_schedule_status_query;
use super::{PayWork, Payment, PaymentHooks, build_trigger_payload, get_or_reject, save};
use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, Purpose, TriggerPlan};

/// The time from the start of a payment in which its confirmation is repeated. Providers discard an authorization
/// after that.
const AUTHORIZATION_LIFETIME: Delay = Delay::from_secs(600);

/// Schedules a confirmation with `work` as its trigger's payload, and saves the payment.
pub(super) fn schedule(cx: &mut Context, payment: &mut Payment, work: &PayWork) -> Result<(), DomainError> {
    let plan = TriggerPlan {
        subject: &payment.id,
        purpose: Purpose::ConfirmPayment,
        topic: payment.topic_unless_paid_by_wallet(triggers::PAYMENT_CONFIRM_TOPIC),
        due: cx.now(),
        local_time: None,
        payload: work.encode_to_vec(),
        class: Class::High,
        // A timeout is reported as an outcome. These retries cover crashed executors and a busy provider, for the
        // ten minutes in which a payment can be confirmed. The provider declines after that.
        // The arguments are the attempts, and the initial and maximum backoff in milliseconds.
        retry: triggers::retry_policy(66, 500, 10_000),
    };
    payment.confirm_or_query_trigger_id = triggers::schedule(cx, plan)?;
    save(cx, payment)
}

/// Returns whether a payment that the provider still waits to capture is to be confirmed again.
pub(super) fn may_confirm_again(
    cx: &Context,
    hooks: &impl PaymentHooks,
    payment: &Payment,
) -> Result<bool, DomainError> {
    if !cx.has(ApplyRule::ConfirmAgain) || !payment.is_current_trigger_for(Purpose::QueryPayment) {
        return Ok(false);
    }
    Ok(hooks
        .payment_start_if_still_wanted(cx, &payment.id)?
        .is_some_and(|since| cx.now() < since.after(AUTHORIZATION_LIFETIME)))
}

/// Replaces the query with a confirmation. The payment stays UNKNOWN, because an earlier confirmation may still be in
/// flight.
pub(super) fn confirm_again(cx: &mut Context, payment: &mut Payment) -> Result<(), DomainError> {
    triggers::cancel_if_possible(cx, &payment.confirm_or_query_trigger_id)?;
    payment.is_confirmation_repeated = true;
    // Reset the count, because the pause before a query doubles with it. After six failures, the pause would outlast
    // the authorization.
    payment.status_query_count = 1;
    let mut work = build_trigger_payload(cx.namespace(), payment);
    // With the earlier idempotency key, the provider would replay its error. A new key is safe, because the provider
    // captures a payment only once, whatever the key.
    work.idempotency_key = format!("{}/{}", work.idempotency_key, cx.generation().number());
    schedule(cx, payment, &work)
}

/// Replaces a repeated confirmation with a query, because the payment is no longer wanted. If an executor is already
/// calling the provider, the query finds the capture.
pub(crate) fn replace_reconfirmation_with_query(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let mut payment = get_or_reject(cx, id)?;
    if payment.is_confirmation_repeated && payment.is_current_trigger_for(Purpose::ConfirmPayment) {
        // Unlike cancelling, aborting also stops a trigger that has fired.
        cx.abort_trigger(&payment.confirm_or_query_trigger_id)?;
        try_schedule_status_query(cx, &mut payment)?;
    }
    Ok(())
}
