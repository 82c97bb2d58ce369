//! Reserves a gift, and applies the results of its payment.
//!
//! A gift stores a copy of its product, with the version. The command carries that copy: the server reads the product
//! from its local replica, and asks the leader of the product's partition only if it is missing there.
//!
//! Each result of the payment ends the gift's manual review, unless a restore from a backup has lost the recipient's
//! secret URL ([`end_review_unless_link_lost`]).

use business::{CommandOutcome, Context, Refusal};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};
use scheduler::lane::Generation;
use scheduler::time::{Delay, Timestamp};

use super::lists::{phone_index, time_index};
use super::manage::finish_cancellation;
use super::personal_data::redaction;
use super::timers::schedule_send;
use super::{
    Gift, Reserve, State, add_history_event, change_state, end_review_unless_link_lost, get, notify,
    require_for_update, save, start_refund, validate,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::OriginalLogEntry;
use crate::base::keys;
use crate::ledger::Account;
use crate::notification::NotificationKind;
use crate::payment::{self, Payment};
use crate::product;

/// A sender is notified of a declined payment only after this time. Before it, the reply to the reservation can report
/// the result.
const DECLINE_NOTICE_AFTER: Delay = Delay::from_secs(10);
/// A gift is still sent if its payment succeeds at most this long after `send_at`. Later it is refunded.
const PAYMENT_LATENESS_MAX: Delay = Delay::from_secs(3_600);

pub(crate) fn reserve(cx: &mut Context, command: Reserve) -> Result<CommandOutcome<Gift>, DomainError> {
    if let Some(existing) = get(cx, cx.namespace(), &command.gift_id)? {
        if existing.reservation_fingerprint != command.reservation_fingerprint {
            return Err(Refusal::already_exists("gift").into());
        }
        // This is a duplicate. The first event, which is never dropped, has the log index and time of the original.
        let original = existing
            .events
            .first()
            .map_or(OriginalLogEntry::default(), |event| OriginalLogEntry::new(event.log_index, event.at));
        return Ok(original.replayed_outcome(existing));
    }
    // The id of a deleted gift cannot be reused: the provider would confirm the old payment again, and the new gift
    // would cost nothing.
    if cx.has(ApplyRule::ArchivePayments)
        && payment::get_archived_summary(cx, cx.namespace(), &command.gift_id)?.is_some()
    {
        return Err(Refusal::already_exists("gift").into());
    }
    validate::check_reservation(&command, cx.now())?;
    let product = product::normalize_and_check(cx, command.product)?;
    if !product.on_sale {
        return Err(Refusal::invalid("product_id", "a product that is on sale").into());
    }
    let payment = command.payment.ok_or_else(|| Refusal::invalid("payment", "present"))?;
    let created_generation = cx.generation();
    let mut gift = Gift {
        id: command.gift_id,
        sender: command.sender,
        recipient: command.recipient,
        message: command.message,
        product: Some(product),
        send_at: command.send_at,
        send_at_local: command.send_at_local,
        state: State::Unspecified.into(),
        created_generation: created_generation.number(),
        created_at: cx.now().as_millis(),
        reservation_fingerprint: command.reservation_fingerprint,
        ..Gift::default()
    };
    change_state(cx, &mut gift, State::PendingPayment, "reserved, the payment begins")?;
    payment::create_and_schedule_confirmation(cx, &gift.id, payment, gift.price_won())?;
    let sender_index_key = keys::gift_sender_index(cx.namespace(), &gift.sender().id, created_generation);
    cx.put_raw(&sender_index_key, gift.id.as_bytes())?;
    time_index::add(cx, &gift)?;
    phone_index::add(cx, &gift)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

/// Schedules a gift whose payment was captured, or refunds it if it can no longer be sent. `refundable_until` is the
/// provider's deadline for refunds; 0: none.
pub(crate) fn handle_paid(cx: &mut Context, payment: &mut Payment, refundable_until: u64) -> Result<Gift, DomainError> {
    let mut gift = require_for_update(cx, &payment.id)?;
    if gift.is_cancel_requested {
        end_review_unless_link_lost(cx, &mut gift)?;
        *payment = finish_cancellation(cx, &mut gift)?;
        save(cx, &mut gift)?;
        return Ok(gift);
    }
    let send_at = Timestamp::from_millis(gift.send_at);
    if cx.now() > send_at.after(PAYMENT_LATENESS_MAX) {
        gift.trouble = "the payment was confirmed too late".to_owned();
        change_state(cx, &mut gift, State::Failed, "paid more than an hour after its moment")?;
        return refund_failed_gift(cx, gift, payment, "the gift could not be sent in time");
    }
    // If sending failed after the provider's refund deadline, the sender could not be refunded. So refund now.
    if refundable_until != 0 && gift.send_at >= refundable_until {
        gift.trouble = format!("{} is not given back as late as on the day of this gift", payment.method);
        change_state(cx, &mut gift, State::Failed, "paid in a way that cannot be given back on its day")?;
        return refund_failed_gift(cx, gift, payment, "a gift so far ahead has to be paid in another way");
    }
    change_state(cx, &mut gift, State::Reserved, "paid")?;
    // 1 is the number of the first round of send attempts.
    schedule_send(cx, &mut gift, send_at, 1)?;
    end_review_unless_link_lost(cx, &mut gift)?;
    notify::schedule(cx, &gift, NotificationKind::Reserved)?;
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Starts the refund of a gift that failed when its payment was captured, and notifies the sender.
fn refund_failed_gift(
    cx: &mut Context,
    mut gift: Gift,
    payment: &mut Payment,
    reason: &str,
) -> Result<Gift, DomainError> {
    end_review_unless_link_lost(cx, &mut gift)?;
    // The ledger account `Held` has the money of gifts that are paid but not sent.
    *payment = start_refund(cx, &gift, Account::Held, reason)?;
    notify::schedule(cx, &gift, NotificationKind::Failed)?;
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Fails a gift whose payment was declined, or was captured wrongly and is being refunded.
pub(crate) fn handle_payment_failed(
    cx: &mut Context,
    payment: &Payment,
    was_captured: bool,
) -> Result<Gift, DomainError> {
    let mut gift = require_for_update(cx, &payment.id)?;
    gift.trouble = format!("not paid: {}", payment.error);
    gift.has_failed_without_capture = !was_captured;
    if gift.state() == State::PendingPayment {
        change_state(
            cx,
            &mut gift,
            State::Failed,
            if was_captured { "paid wrongly, the money goes back" } else { "not paid" },
        )?;
    } else {
        add_history_event(cx, &mut gift, "money arrived late, it goes back");
    }
    end_review_unless_link_lost(cx, &mut gift)?;
    let is_too_late_for_reply = cx.now() > Timestamp::from_millis(gift.created_at).after(DECLINE_NOTICE_AFTER);
    // The reply to the reservation may not have reported the decline, if it came late or the payment was UNKNOWN. A
    // payment that was UNKNOWN has at least one status query.
    if !was_captured && (payment.status_query_count > 0 || is_too_late_for_reply) {
        notify::schedule(cx, &gift, NotificationKind::Declined)?;
    }
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Returns the time of the reservation, from which the gift has waited for its payment. `None` if the gift is missing
/// or cancelled, or it is too late to send it.
pub(crate) fn payment_start_if_still_wanted(cx: &Context, id: &str) -> Result<Option<Timestamp>, DomainError> {
    let is_wanted = |gift: &Gift| {
        !gift.is_cancel_requested && cx.now() <= Timestamp::from_millis(gift.send_at).after(PAYMENT_LATENESS_MAX)
    };
    Ok(get(cx, cx.namespace(), id)?.filter(is_wanted).map(|gift| Timestamp::from_millis(gift.created_at)))
}

/// Returns whether [`delete_reservation`] is allowed. A cancelled gift must stay: otherwise a retry of its reservation
/// would charge for it and send it.
pub(crate) fn may_delete_reservation(cx: &Context, id: &str) -> Result<bool, DomainError> {
    if !cx.has(ApplyRule::KeepCancelledReservation) || injected_bugs::is_enabled(Bug::WithdrawsCancelledGift) {
        return Ok(true);
    }
    Ok(get(cx, cx.namespace(), id)?.is_none_or(|gift| !gift.is_cancel_requested))
}

/// Deletes a gift and its payment, because the provider was never reached.
pub(crate) fn delete_reservation(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let gift = require_for_update(cx, id)?;
    if gift.state() != State::PendingPayment {
        // The second argument is the target state, and a deletion has none.
        return Err(Refusal::wrong_state(gift.state(), State::Unspecified).into());
    }
    redaction::remove_notifications_of_reservation(cx, id)?;
    let sender_index_key =
        keys::gift_sender_index(cx.namespace(), &gift.sender().id, Generation::from_number(gift.created_generation));
    let gift_key = keys::gift(cx.namespace(), id);
    let payment_key = keys::payment(cx.namespace(), id);
    let review_key = keys::gift_needing_review(cx.namespace(), id);
    let notifications_key = keys::notifications(cx.namespace(), id);
    for key in [gift_key, payment_key, sender_index_key, review_key, notifications_key] {
        cx.delete(&key)?;
    }
    time_index::remove(cx, &gift)?;
    phone_index::remove(cx, &gift)?;
    cx.notify_watchers(&super::watch_id(id));
    Ok(())
}

/// Records that the refund is complete.
pub(crate) fn handle_refunded(cx: &mut Context, payment: &Payment) -> Result<Gift, DomainError> {
    let mut gift = require_for_update(cx, &payment.id)?;
    change_state(cx, &mut gift, State::Refunded, "the money is back")?;
    end_review_unless_link_lost(cx, &mut gift)?;
    notify::schedule(cx, &gift, NotificationKind::Refunded)?;
    save(cx, &mut gift)?;
    Ok(gift)
}
