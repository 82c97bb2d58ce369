//! Edits and cancels gifts that are not sent yet.

use scheduler::command::{Reschedule, When};
use scheduler::domain::DomainError;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_4;

use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::idempotency::{Request, RequestKind};
use crate::base::refusal::Refusal;
use crate::ledger::Account;
use crate::payment::Payment;

use super::lists::time_index;
use super::personal_data::scrub;
use super::sending::{redirect, undelivered};
use super::{
    Cancel, EDIT_BEFORE, Edit, Gift, State, add_event, change_state, expect_version, find, save, start_refund, validate,
};

const SELLER_DURING_PAYMENT_EVENT: &str = "cancelled by the seller during the payment";

pub(crate) fn edit(cx: &mut Context, command: Edit) -> Result<Answered<Gift>, DomainError> {
    let mut gift = of_sender(find(cx, &command.gift)?, &command.sender)?;
    let request = Request::new(RequestKind::Edit, &command.request, &command.checksum);
    if let Some(first) = request.decided(cx, &gift.id, &gift.requests)? {
        return Ok(first.again(gift));
    }
    expect_version(&gift, command.expected_version)?;
    if cx.has_level_0_2() && gift.state().is_held() && undelivered::is_marked(&gift) {
        redirect::edit(cx, &mut gift, command)?;
        request.remember(cx, &gift.id, &mut gift.requests)?;
        save(cx, &mut gift)?;
        return Ok(Answered::now(gift));
    }
    if gift.state() != State::Reserved {
        return Err(Refusal::wrong_state(gift.state(), State::Reserved).into());
    }
    if cx.now().after(EDIT_BEFORE) > Timestamp::from_millis(gift.send_at) {
        return Err(Refusal::too_late(State::Reserved, State::Reserved, "until an hour before it is sent").into());
    }
    request.remember(cx, &gift.id, &mut gift.requests)?;
    if let Some(recipient) = command.recipient {
        validate::check_party("recipient", &recipient)?;
        scrub::replace_recipient(cx, &mut gift, recipient)?;
        validate::is_reachable(gift.recipient(), gift.sender())?;
    }
    if let Some(message) = command.message {
        validate::message(&message)?;
        gift.message = message;
    }
    if command.send_at != 0 {
        validate::send_at(command.send_at, cx.now())?;
        validate::local(command.local.as_ref())?;
        time_index::set_send_time(cx, &mut gift, command.send_at)?;
        gift.local = command.local;
        let moved = cx.reschedule(Reschedule {
            namespace: cx.namespace().to_owned(),
            id: gift.send_trigger.clone(),
            when: Some(When::At(gift.send_at)),
            local: gift.local.clone(),
            ..Reschedule::default()
        })?;
        if let Err(receipt) = moved {
            let refusal = Refusal::too_late(State::Reserved, State::Reserved, "until it is sent");
            return Err(refusal.decided_by(&receipt).into());
        }
    }
    add_event(cx, &mut gift, "changed by the sender");
    save(cx, &mut gift)?;
    Ok(Answered::now(gift))
}

pub(crate) fn cancel(cx: &mut Context, command: Cancel) -> Result<Answered<Gift>, DomainError> {
    let mut gift = of_sender(find(cx, &command.gift)?, &command.sender)?;
    let request = Request::new(RequestKind::Cancel, &command.request, &());
    if let Some(first) = request.decided(cx, &gift.id, &gift.requests)? {
        return Ok(first.again(gift));
    }
    expect_version(&gift, command.expected_version)?;
    let by_seller = command.by_seller && cx.level() >= LEVEL_0_4;
    if gift.state() == State::PendingPayment {
        // The result of the payment is not known yet, and may not be for a day, so no refund can start.
        request.remember(cx, &gift.id, &mut gift.requests)?;
        if !gift.taken_back {
            gift.taken_back = true;
            crate::payment::stop_repeating(cx, &gift.id)?;
            let by_sender = "taken back by the sender, whatever becomes of the payment";
            add_event(cx, &mut gift, if by_seller { SELLER_DURING_PAYMENT_EVENT } else { by_sender });
        }
        save(cx, &mut gift)?;
        return Ok(Answered::now(gift));
    }
    if command.sender.is_empty() && super::restored::is_in_doubt(cx, &gift) {
        request.remember(cx, &gift.id, &mut gift.requests)?;
        super::restored::cancel(cx, &mut gift)?;
        save(cx, &mut gift)?;
        return Ok(Answered::now(gift));
    }
    if gift.state() != State::Reserved {
        return Err(Refusal::wrong_state(gift.state(), State::Cancelled).into());
    }
    // The log decides: either the trigger has fired, or it never will.
    if let Err(receipt) = cx.cancel(&gift.send_trigger)? {
        let refusal = Refusal::too_late(State::Reserved, State::Cancelled, "until the moment it is sent");
        return Err(refusal.decided_by(&receipt).into());
    }
    request.remember(cx, &gift.id, &mut gift.requests)?;
    cancel_paid(cx, &mut gift, by_seller)?;
    save(cx, &mut gift)?;
    Ok(Answered::now(gift))
}

/// Completes a cancellation that was requested before the payment was captured.
pub(super) fn take_back(cx: &mut Context, gift: &mut Gift) -> Result<Payment, DomainError> {
    let by_seller = gift.events.iter().any(|event| event.what == SELLER_DURING_PAYMENT_EVENT);
    cancel_paid(cx, gift, by_seller)
}

/// Cancels a paid gift and starts the refund.
fn cancel_paid(cx: &mut Context, gift: &mut Gift, by_seller: bool) -> Result<Payment, DomainError> {
    if by_seller {
        change_state(cx, gift, State::Cancelled, "cancelled by the seller")?;
        start_refund(cx, gift, Account::Held, "the seller cancelled the gift")
    } else {
        change_state(cx, gift, State::Cancelled, "taken back by the sender")?;
        start_refund(cx, gift, Account::Held, "the sender took the gift back")
    }
}

/// Returns the gift, or NOT_FOUND if it belongs to another sender.
fn of_sender(gift: Gift, sender: &str) -> Result<Gift, Refusal> {
    let is_theirs = sender.is_empty() || gift.sender.as_ref().is_some_and(|party| party.id == sender);
    if is_theirs { Ok(gift) } else { Err(Refusal::not_found("gift")) }
}
