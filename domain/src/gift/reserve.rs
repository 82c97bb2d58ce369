//! Reserves a gift, and applies the results of its payment.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::{Class, Generation};
use scheduler::planted::{self, Bug};
use scheduler::time::{Delay, Timestamp};

use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::idempotency::Decided;
use crate::base::keys;
use crate::base::refusal::Refusal;
use crate::base::triggers::{self, Planned, Purpose};
use crate::ledger::Account;
use crate::notification::News;
use crate::payment::{self, Payment};
use crate::product;

use super::lists::{phone_index, time_index};
use super::manage::take_back;
use super::personal_data::scrub;
use super::{
    Gift, Reserve, SendWork, State, add_event, change_state, find, get, notify, save, settle_attention, start_refund,
    validate,
};

/// A sender is notified of a declined payment only after this time. Before it, the reply to the reservation can report
/// the result.
const ANSWERED_WITHIN: Delay = Delay::from_secs(10);
/// A gift is still sent if its payment succeeds at most this long after its time. Later it is refunded.
const PAID_LATE_MAX: Delay = Delay::from_secs(3_600);

pub(crate) fn reserve(cx: &mut Context, command: Reserve) -> Result<Answered<Gift>, DomainError> {
    if let Some(found) = get(cx, cx.namespace(), &command.gift)? {
        return match found.fingerprint == command.fingerprint {
            true => {
                // The first event is never dropped.
                let first =
                    found.events.first().map_or(Decided::default(), |event| Decided::by(event.log_index, event.at));
                Ok(first.again(found))
            }
            false => Err(Refusal::already_exists("gift").into()),
        };
    }
    // The provider would confirm a deleted gift's payment again, and the new gift would cost nothing.
    if cx.has_level_0_3() && payment::archived(cx, cx.namespace(), &command.gift)?.is_some() {
        return Err(Refusal::already_exists("gift").into());
    }
    validate::reserve(&command, cx.now())?;
    let product = product::of_command(cx, command.product)?;
    if !product.on_sale {
        return Err(Refusal::invalid("product_id", "a product that is on sale").into());
    }
    let payment = command.payment.ok_or_else(|| Refusal::invalid("payment", "present"))?;
    let made = cx.generation();
    let mut gift = Gift {
        id: command.gift,
        sender: command.sender,
        recipient: command.recipient,
        message: command.message,
        product: Some(product),
        send_at: command.send_at,
        local: command.local,
        state: State::Unspecified.into(),
        made: made.number(),
        created: cx.now().as_millis(),
        fingerprint: command.fingerprint,
        ..Gift::default()
    };
    change_state(cx, &mut gift, State::PendingPayment, "reserved, the payment begins")?;
    payment::begin(cx, &gift.id, payment, gift.price())?;
    let listed = keys::gift_of_sender(cx.namespace(), &gift.sender().id, made);
    cx.put_raw(&listed, gift.id.as_bytes())?;
    time_index::add(cx, &gift)?;
    phone_index::add(cx, &gift)?;
    save(cx, &mut gift)?;
    Ok(Answered::now(gift))
}

/// Schedules a gift whose payment was captured, or refunds it if it can no longer be sent.
pub(crate) fn paid(cx: &mut Context, payment: &mut Payment, refundable_until: u64) -> Result<Gift, DomainError> {
    let mut gift = find(cx, &payment.id)?;
    if gift.taken_back {
        settle_attention(cx, &mut gift)?;
        *payment = take_back(cx, &mut gift)?;
        save(cx, &mut gift)?;
        return Ok(gift);
    }
    let send_at = Timestamp::from_millis(gift.send_at);
    if cx.now() > send_at.after(PAID_LATE_MAX) {
        gift.trouble = "the payment was confirmed too late".to_owned();
        change_state(cx, &mut gift, State::Failed, "paid more than an hour after its moment")?;
        settle_attention(cx, &mut gift)?;
        *payment = start_refund(cx, &gift, Account::Held, "the gift could not be sent in time")?;
        notify::send(cx, &gift, News::Failed)?;
        save(cx, &mut gift)?;
        return Ok(gift);
    }
    // If sending failed on that day, the provider would no longer accept a refund.
    if refundable_until != 0 && gift.send_at >= refundable_until {
        gift.trouble = format!("{} is not given back as late as on the day of this gift", payment.method);
        change_state(cx, &mut gift, State::Failed, "paid in a way that cannot be given back on its day")?;
        settle_attention(cx, &mut gift)?;
        *payment = start_refund(cx, &gift, Account::Held, "a gift so far ahead has to be paid in another way")?;
        notify::send(cx, &gift, News::Failed)?;
        save(cx, &mut gift)?;
        return Ok(gift);
    }
    change_state(cx, &mut gift, State::Reserved, "paid")?;
    plan_send(cx, &mut gift, send_at, 1)?;
    settle_attention(cx, &mut gift)?;
    notify::send(cx, &gift, News::Reserved)?;
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Fails a gift whose payment was declined, or was captured wrongly and is being refunded.
pub(crate) fn unpaid(cx: &mut Context, payment: &Payment, captured: bool) -> Result<Gift, DomainError> {
    let mut gift = find(cx, &payment.id)?;
    gift.trouble = format!("not paid: {}", payment.error);
    gift.unpaid = !captured;
    if gift.state() == State::PendingPayment {
        change_state(
            cx,
            &mut gift,
            State::Failed,
            if captured { "paid wrongly, the money goes back" } else { "not paid" },
        )?;
    } else {
        add_event(cx, &mut gift, "money arrived late, it goes back");
    }
    settle_attention(cx, &mut gift)?;
    let waited = cx.now() > Timestamp::from_millis(gift.created).after(ANSWERED_WITHIN);
    if !captured && (payment.queries > 0 || waited) {
        notify::send(cx, &gift, News::Declined)?;
    }
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Returns the time of the reservation, unless the gift was cancelled or it is too late to send it.
pub(crate) fn awaits_payment_since(cx: &Context, id: &str) -> Result<Option<Timestamp>, DomainError> {
    let is_wanted =
        |gift: &Gift| !gift.taken_back && cx.now() <= Timestamp::from_millis(gift.send_at).after(PAID_LATE_MAX);
    Ok(get(cx, cx.namespace(), id)?.filter(is_wanted).map(|gift| Timestamp::from_millis(gift.created)))
}

/// Returns false for a cancelled gift. If it were deleted, a retry of its reservation would charge for it and send it.
pub(crate) fn may_withdraw(cx: &Context, id: &str) -> Result<bool, DomainError> {
    if !cx.has_level_0_3() || planted::is(Bug::WithdrawsCancelledGift) {
        return Ok(true);
    }
    Ok(get(cx, cx.namespace(), id)?.is_none_or(|gift| !gift.taken_back))
}

/// Deletes a gift and its payment, because the provider was never reached.
pub(crate) fn withdraw(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let gift = find(cx, id)?;
    if gift.state() != State::PendingPayment {
        return Err(Refusal::wrong_state(gift.state(), State::Unspecified).into());
    }
    scrub::before_withdrawal(cx, id)?;
    let listed = keys::gift_of_sender(cx.namespace(), &gift.sender().id, Generation::from_number(gift.made));
    let (own, payment) = (keys::gift(cx.namespace(), id), keys::payment(cx.namespace(), id));
    let (attention, news) = (keys::attention(cx.namespace(), id), keys::notifications(cx.namespace(), id));
    for key in [own, payment, listed, attention, news] {
        cx.delete(&key)?;
    }
    time_index::remove(cx, &gift)?;
    phone_index::remove(cx, &gift)?;
    cx.changed(&super::watched(id));
    Ok(())
}

/// Records that the refund is complete.
pub(crate) fn refunded(cx: &mut Context, payment: &Payment) -> Result<Gift, DomainError> {
    let mut gift = find(cx, &payment.id)?;
    change_state(cx, &mut gift, State::Refunded, "the money is back")?;
    settle_attention(cx, &mut gift)?;
    notify::send(cx, &gift, News::Refunded)?;
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Schedules the trigger that sends the gift in this round.
pub(super) fn plan_send(cx: &mut Context, gift: &mut Gift, due: Timestamp, round: u32) -> Result<(), DomainError> {
    let local = gift.local.clone().filter(|_| round == 1);
    // The previous round's trigger is being completed, or is obsolete.
    let before = std::mem::take(&mut gift.send_trigger);
    triggers::drop_quietly(cx, &before)?;
    gift.send_trigger = triggers::plan(
        cx,
        Planned {
            subject: &gift.id,
            purpose: Purpose::Send,
            topic: triggers::GIFT_SEND,
            due,
            local,
            payload: SendWork { gift: gift.id.clone(), round, ..SendWork::default() }.encode_to_vec(),
            class: Class::High,
            // A provider's error completes the trigger normally. These retries only cover executors that crashed.
            retry: triggers::retry(10, 1_000, 60_000),
        },
    )?;
    Ok(())
}
