//! Edits and cancels gifts that are not sent yet.

use business::{CommandOutcome, Context, Refusal};
use scheduler::command::{LocalTime, Reschedule, When};
use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use super::lists::time_index;
use super::personal_data::redaction;
use super::sending::{redirect, undelivered};
use super::{
    Cancel, EDIT_CUTOFF_BEFORE_SEND, Edit, Gift, State, add_history_event, change_state, check_expected_version,
    require_for_update, save, start_refund, validate,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::{IdempotentRequest, RequestKind};
use crate::ledger::Account;
use crate::payment::Payment;

const SELLER_CANCELLED_DURING_PAYMENT_EVENT: &str = "cancelled by the seller during the payment";

pub(crate) fn edit(cx: &mut Context, command: Edit) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = require_gift_of_sender(require_for_update(cx, &command.gift_id)?, &command.expected_sender_id)?;
    let request = IdempotentRequest::new(RequestKind::Edit, &command.request_id, &command.request_checksum);
    if let Some(original) = request.find_earlier_application(cx, &gift.id, &gift.recent_requests)? {
        return Ok(original.replayed_outcome(gift));
    }
    check_expected_version(&gift, command.expected_version)?;
    // A gift whose link (the recipient's secret URL) could not be delivered can still get another recipient.
    if cx.has(ApplyRule::TrackUndeliveredLink)
        && gift.state().is_held_by_recipient()
        && undelivered::is_link_undelivered(&gift)
    {
        redirect::edit_recipient(cx, &mut gift, command)?;
        request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
        save(cx, &mut gift)?;
        return Ok(CommandOutcome::applied(gift));
    }
    if gift.state() != State::Reserved {
        return Err(Refusal::wrong_state(gift.state(), State::Reserved).into());
    }
    if cx.now().after(EDIT_CUTOFF_BEFORE_SEND) > Timestamp::from_millis(gift.send_at) {
        // The two states are the current one and the requested one.
        return Err(Refusal::too_late(State::Reserved, State::Reserved, "until an hour before it is sent").into());
    }
    request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
    if let Some(recipient) = command.recipient {
        validate::check_party("recipient", &recipient)?;
        redaction::replace_and_erase_former_recipient(cx, &mut gift, recipient)?;
        validate::check_recipient_or_sender_reachable(gift.recipient(), gift.sender())?;
    }
    if let Some(message) = command.message {
        validate::check_message(&message)?;
        gift.message = message;
    }
    if command.send_at != 0 {
        change_send_time(cx, &mut gift, command.send_at, command.send_at_local)?;
    }
    add_history_event(cx, &mut gift, "changed by the sender");
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

/// Moves a gift and its send trigger to another time.
fn change_send_time(
    cx: &mut Context,
    gift: &mut Gift,
    send_at: u64,
    send_at_local: Option<LocalTime>,
) -> Result<(), DomainError> {
    validate::check_send_time(send_at, cx.now())?;
    validate::check_local_time(send_at_local.as_ref())?;
    time_index::set_send_time_and_reindex(cx, gift, send_at)?;
    gift.send_at_local = send_at_local;
    let move_result = cx.reschedule_trigger(Reschedule {
        namespace: cx.namespace().to_owned(),
        id: gift.send_trigger_id.clone(),
        when: Some(When::At(gift.send_at)),
        local_time: gift.send_at_local.clone(),
        ..Reschedule::default()
    })?;
    // `Err` means that the trigger has already fired or ended. Its receipt names the log entry in which that happened.
    if let Err(receipt) = move_result {
        let refusal = Refusal::too_late(State::Reserved, State::Reserved, "until it is sent");
        return Err(refusal.with_deciding_entry(&receipt).into());
    }
    Ok(())
}

pub(crate) fn cancel(cx: &mut Context, command: Cancel) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = require_gift_of_sender(require_for_update(cx, &command.gift_id)?, &command.expected_sender_id)?;
    // `()`: a cancellation has no content that a duplicate request must repeat.
    let request = IdempotentRequest::new(RequestKind::Cancel, &command.request_id, &());
    if let Some(original) = request.find_earlier_application(cx, &gift.id, &gift.recent_requests)? {
        return Ok(original.replayed_outcome(gift));
    }
    check_expected_version(&gift, command.expected_version)?;
    let by_seller = command.by_seller && cx.has(ApplyRule::CancelBySeller);
    if gift.state() == State::PendingPayment {
        // The result of the payment is not known yet, and may not be for a day, so no refund can start.
        request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
        if !gift.is_cancel_requested {
            gift.is_cancel_requested = true;
            // If the provider is to be asked again to capture the payment, only query the payment's status instead.
            crate::payment::replace_reconfirmation_with_query(cx, &gift.id)?;
            let sender_event = "taken back by the sender, whatever becomes of the payment";
            add_history_event(
                cx,
                &mut gift,
                if by_seller { SELLER_CANCELLED_DURING_PAYMENT_EVENT } else { sender_event },
            );
        }
        save(cx, &mut gift)?;
        return Ok(CommandOutcome::applied(gift));
    }
    // After a restore from backup, the lost cluster may already have sent the gift. Its sender cannot cancel it then,
    // but a caller who does not act for a sender can.
    if command.expected_sender_id.is_empty() && super::restored::may_have_been_sent(cx, &gift) {
        request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
        super::restored::cancel_possibly_sent(cx, &mut gift)?;
        save(cx, &mut gift)?;
        return Ok(CommandOutcome::applied(gift));
    }
    if gift.state() != State::Reserved {
        return Err(Refusal::wrong_state(gift.state(), State::Cancelled).into());
    }
    // The cancellation races with the first turn, and their order in the log decides. A RESERVED gift has had no turn,
    // and a cancelled one gets none, even for an executor that already holds its send trigger.
    if let Err(receipt) = cx.cancel_trigger(&gift.send_trigger_id)? {
        if !cx.has(ApplyRule::CancelUntilFirstTurn) || super::restored::may_have_been_sent(cx, &gift) {
            let refusal = Refusal::too_late(State::Reserved, State::Cancelled, "until the moment it is sent");
            return Err(refusal.with_deciding_entry(&receipt).into());
        }
        super::restored::stop_sending(cx, &gift)?;
    }
    request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
    cancel_paid(cx, &mut gift, by_seller)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

/// Completes a cancellation that was requested before the payment was captured.
pub(super) fn finish_cancellation(cx: &mut Context, gift: &mut Gift) -> Result<Payment, DomainError> {
    let by_seller = gift.events.iter().any(|event| event.description == SELLER_CANCELLED_DURING_PAYMENT_EVENT);
    cancel_paid(cx, gift, by_seller)
}

/// Cancels a paid gift and starts the refund, from the ledger account of gifts that are paid and not yet sent.
fn cancel_paid(cx: &mut Context, gift: &mut Gift, by_seller: bool) -> Result<Payment, DomainError> {
    if by_seller {
        change_state(cx, gift, State::Cancelled, "cancelled by the seller")?;
        start_refund(cx, gift, Account::Held, "the seller cancelled the gift")
    } else {
        change_state(cx, gift, State::Cancelled, "taken back by the sender")?;
        start_refund(cx, gift, Account::Held, "the sender took the gift back")
    }
}

/// Returns the gift, or NOT_FOUND if it belongs to another sender. An empty `sender` matches any.
fn require_gift_of_sender(gift: Gift, sender: &str) -> Result<Gift, Refusal> {
    let is_allowed = sender.is_empty() || gift.sender.as_ref().is_some_and(|party| party.id == sender);
    if is_allowed { Ok(gift) } else { Err(Refusal::not_found("gift")) }
}
