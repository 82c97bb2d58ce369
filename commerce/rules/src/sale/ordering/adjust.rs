//! An operator's changes to a complete order: refunding a chosen amount, and extending the validity of vouchers.
//!
//! A *gift card* is a voucher with a balance. The second argument of `Refusal::invalid` is the expected value.

use business::{CommandOutcome, Context, Detail, Refusal};
use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};

use super::cancel;
use super::order_record::{Order, OrderState, VoucherState};
use super::quote::CancelQuote;
use super::seller_events::OrderChange;
use super::transition::{self, wrong_state_error};
use crate::base::event;
use crate::base::idempotency::{IdempotentRequest, RequestKind};
use crate::sale::command::{Answer, ExtendVoucher, RefundOrder};

/// The longest time from now to an extended expiry.
const EXTENSION_MAX: Delay = Delay::from_days(3_654);

pub(crate) fn refund_chosen_amount(
    cx: &mut Context,
    command: &RefundOrder,
) -> Result<CommandOutcome<Answer>, DomainError> {
    let mut order = transition::require_order(cx, &command.sale, &command.order)?;
    if command.request_id.is_empty() {
        return Err(Refusal::invalid("request_id", "one: a repeat would refund more").into());
    }
    let sale_and_order_id = order.sale_and_order_id();
    let request = IdempotentRequest::new(RequestKind::RefundOrder, &command.request_id, command);
    if request.find_earlier_application(cx, &sale_and_order_id, &order.recent_requests)?.is_some() {
        return Ok(CommandOutcome::replayed(Answer::with_order(order)));
    }
    // An order that was cancelled before it was paid has no vouchers.
    if order.price_won == 0 || !order.is_completed_cancelled_or_refunded() || order.vouchers.is_empty() {
        return Err(wrong_state_error(order.state_at(cx.now()), "nothing was paid for the order").into());
    }
    let won = command.won;
    let card_index = gift_card_index(&order, command.voucher_number)?;
    let balance_won = card_index.map(|card| order.vouchers[card].balance_won());
    let refundable_won = (order.price_won - order.refund_won).min(balance_won.unwrap_or(u64::MAX));
    if !(1..=refundable_won).contains(&won) {
        let expected =
            format!("at least 1, and at most the {refundable_won} won that can still be refunded, got {won}");
        return Err(Refusal::invalid("amount_won", expected).into());
    }
    if let Some(card) = card_index.filter(|card| balance_won == Some(won) && order.vouchers[*card].revoked_at == 0) {
        // Revoke a card that has no balance left.
        cancel::revoke_and_refund(cx, &mut order, &CancelQuote { unit_refunds: vec![(card, won)], fee_won: 0 })?;
    } else {
        if let Some(card) = card_index {
            order.vouchers[card].refunded_won += won;
        }
        order.refund_won += won;
        transition::add_event_and_notify_seller(
            cx,
            &mut order,
            OrderChange::RefundGranted,
            &format!("an operator refunds {won} won"),
        )?;
        cancel::start_refund(cx, &mut order, won, "refunded by the seller")?;
    }
    request.record_as_applied(cx, &sale_and_order_id, &mut order.recent_requests)?;
    transition::save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::with_order(order)))
}

/// Returns the index of the gift card that a refund is taken from; `None` for an order of tickets or coupons. `number`
/// counts from 1, and 0 means that the caller named no voucher.
fn gift_card_index(order: &Order, number: u32) -> Result<Option<usize>, Refusal> {
    // Only a gift card has a value.
    let has_cards = order.vouchers.iter().any(|voucher| voucher.value_won > 0);
    match (has_cards, number) {
        (false, 0) => Ok(None),
        (false, _) => Err(Refusal::invalid("voucher", "none: the order has no gift card")),
        (true, 0) if order.units == 1 => Ok(Some(0)),
        (true, number) if (1..=order.units).contains(&number) => Ok(Some(number as usize - 1)),
        (true, _) => Err(Refusal::invalid("voucher", format!("the number of a gift card, 1 to {}", order.units))),
    }
}

pub(crate) fn extend_vouchers(
    cx: &mut Context,
    command: &ExtendVoucher,
) -> Result<CommandOutcome<Answer>, DomainError> {
    let mut order = transition::require_order(cx, &command.sale, &command.order)?;
    let now = cx.now();
    let until = command.valid_until;
    let state = order.state_at(now);
    if state != OrderState::Completed {
        return Err(
            wrong_state_error(state, format!("the order is {}: it has no voucher to extend", state.name())).into()
        );
    }
    if until <= now.as_millis() || until > now.after(EXTENSION_MAX).as_millis() {
        return Err(Refusal::invalid("valid_until", "a time in the next ten years").into());
    }
    let mut extended_count = 0;
    for unit in extendable_units(&order, &command.voucher_numbers, now)? {
        let voucher = &mut order.vouchers[unit];
        if until < voucher.expires_at {
            let number = unit + 1;
            let expiry = event::format_rfc3339(voucher.expires_at);
            let expected = format!("a time after {expiry}, when voucher {number} expires");
            return Err(Refusal::invalid("valid_until", expected).into());
        }
        extended_count += u32::from(voucher.expiry_set_by_operator != until);
        voucher.expires_at = until;
        voucher.expiry_set_by_operator = until;
    }
    if extended_count == 0 {
        // A request that changes nothing is answered like a duplicate.
        return Ok(CommandOutcome::replayed(Answer::with_order(order)));
    }
    let description = format!("an operator extended {extended_count} of {} vouchers", order.units);
    transition::add_history_event(cx, &mut order, &description);
    transition::save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::with_order(order)))
}

/// Returns the indexes of the numbered vouchers, or of all that can be extended.
fn extendable_units(order: &Order, numbers: &[u32], now: Timestamp) -> Result<Vec<usize>, Refusal> {
    if numbers.iter().any(|number| !(1..=order.units).contains(number)) {
        return Err(Refusal::invalid("vouchers", format!("numbers from 1 to {}", order.units)));
    }
    let is_extendable = |unit: &usize| {
        matches!(order.vouchers[*unit].state_ignoring_postponement(now), VoucherState::Issued | VoucherState::Expired)
    };
    let units: Vec<usize> = match numbers {
        [] => (0..order.vouchers.len()).filter(is_extendable).collect(),
        numbers => numbers.iter().map(|number| *number as usize - 1).collect(),
    };
    if units.is_empty() || !units.iter().all(is_extendable) {
        let text = "a voucher that is used up or revoked cannot be extended";
        return Err(Refusal::from_public_reason("WRONG_STATE", text, [Detail::text("state", order.state().name())]));
    }
    Ok(units)
}
