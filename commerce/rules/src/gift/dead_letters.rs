//! Handles the dead letters of gifts: triggers that have failed in every attempt.

use business::Context;
use scheduler::domain::DomainError;

use super::personal_data::redaction;
use super::sending::{send, undelivered};
use super::{GiftPaymentHooks, State, get, prepared, request_review};
use crate::base::triggers::{ParsedTriggerId, Purpose};
use crate::notification::{self, Notification, NotificationStatus};
use crate::payment;

/// Updates a gift after one of its triggers has become a dead letter. This cannot be rejected, so a further trigger
/// that cannot be scheduled is skipped.
pub(crate) fn handle_dead_letter(
    cx: &mut Context,
    trigger_id: &str,
    trigger: &ParsedTriggerId,
) -> Result<(), DomainError> {
    update_gift(cx, trigger_id, trigger)?;
    // The dead letter's payload or error may name a person who has been erased or replaced.
    redaction::redact_new_dead_letter(cx, &trigger.subject)
}

/// Passes the failure to the payment, sending or notification that the trigger belonged to, or marks the gift for
/// manual review. A trigger that the gift no longer waits for changes nothing.
fn update_gift(cx: &mut Context, trigger_id: &str, trigger: &ParsedTriggerId) -> Result<(), DomainError> {
    if trigger.purpose == Purpose::Notify {
        let try_update =
            |notification: &mut Notification, now| notification.try_set_status(NotificationStatus::Dead, now);
        if prepared::try_update_notification(cx, &trigger.subject, trigger.number, try_update)? {
            return Ok(());
        }
        // The number in the trigger's id identifies the notification. A notification changes the gift only if it was to
        // deliver the gift's secret URL.
        return match notification::record_dead_letter(cx, &trigger.subject, trigger.number)? {
            Some(notification) if notification.news().is_first_link_delivery() => {
                undelivered::handle_dead_letter(cx, &trigger.subject, &notification)
            }
            _ => Ok(()),
        };
    }
    let Some(gift) = get(cx, cx.namespace(), &trigger.subject)? else { return Ok(()) };
    let payment = payment::get_or_reject(cx, &gift.id)?;
    let gift_waits_for_trigger = match trigger.purpose {
        // This trigger asks the provider whether the gift's message was sent.
        Purpose::CheckSend => gift.state() == State::SendUnknown,
        Purpose::Remind | Purpose::Expire => {
            gift.state().is_held_by_recipient() && gift.reminder_or_expiry_trigger_id == trigger_id
        }
        _ => false,
    };
    match trigger.purpose {
        Purpose::ConfirmPayment | Purpose::QueryPayment | Purpose::Refund => {
            payment::handle_dead_letter(cx, &GiftPaymentHooks, trigger_id, trigger.purpose, payment)?;
        }
        Purpose::Send if gift.send_trigger_id == trigger_id => send::handle_dead_letter(cx, &gift.id)?,
        purpose if gift_waits_for_trigger => {
            drop(request_review(cx, &gift.id, &format!("the trigger that was to {} was given up", purpose.name()))?)
        }
        _ => {}
    }
    // The gift's next trigger could not be scheduled, so the gift would be stuck.
    if cx.take_skipped_trigger_flag() {
        request_review(cx, &trigger.subject, "what comes next could not be scheduled")?;
    }
    Ok(())
}
