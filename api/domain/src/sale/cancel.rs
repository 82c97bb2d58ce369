//! Cancelling an order, or some of its units: they can be ordered again, and money goes back as the order's terms say.

use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use super::change::{self, wrong_state};
use super::command::{Answer, CancelOrder};
use super::record::{Order, OrderState, VoucherState};
use super::unpaid;
use crate::business::Answered;
use crate::context::Context;
use crate::ledger::{self, Account, Day};
use crate::payment;
use crate::refusal::{Detail, Refusal};
use crate::repeat::{self, Asked};

pub(super) fn cancel(cx: &mut Context<'_, '_, '_, '_>, command: &CancelOrder) -> Result<Answered<Answer>, DomainError> {
    let mut order = change::find(cx, &command.sale, &command.order)?;
    let answer = |order| Answer { order: Some(order), ..Answer::default() };
    let state = order.state_at(cx.now());
    let is_known = repeat::decided(&order.requests, Asked::CancelOrder, &command.request)?.is_some();
    if is_known || matches!(state, OrderState::Cancelled | OrderState::Refunded) {
        return Ok(Answered::again(answer(order)));
    }
    let units = chosen(&order, command)?;
    match state {
        OrderState::Pending if order.paying_since != 0 => {
            return Err(wrong_state(state, "the order is being paid: cancel it when that is over").into());
        }
        OrderState::Pending if units.len() < order.units as usize => {
            return Err(wrong_state(state, "an unpaid order can only be cancelled as a whole").into());
        }
        OrderState::Pending => {
            unpaid::let_go(cx, &order)?;
            unpaid::settled(cx, &order)?;
            unpaid::give_up(cx, &mut order, OrderState::Cancelled, "cancelled before it was paid")?;
        }
        OrderState::Completed if units.is_empty() => return Ok(Answered::again(answer(order))),
        OrderState::Completed => revoke(cx, &mut order, &units, command.in_full)?,
        _ => return Err(wrong_state(state, format!("the order is {}: nothing is left to cancel", state.name())).into()),
    }
    repeat::remember(cx, &mut order.requests, Asked::CancelOrder, &command.request)?;
    change::save(cx, &mut order)?;
    Ok(Answered::now(answer(order)))
}

/// The units that are meant and not cancelled yet, counted from 0.
fn chosen(order: &Order, command: &CancelOrder) -> Result<Vec<usize>, Refusal> {
    let CancelOrder { units, seats, vouchers, .. } = command;
    if seats.iter().any(|seat| !order.seats.contains(seat)) {
        return Err(Refusal::invalid("seats", format!("seats of this order: {:?}", order.seats)));
    }
    if vouchers.iter().any(|number| !(1..=order.units).contains(number)) {
        return Err(Refusal::invalid("vouchers", format!("numbers from 1 to {}", order.units)));
    }
    let voucher = |unit: usize| order.vouchers.get(unit);
    let mut left: Vec<usize> = (0..order.units as usize).rev().collect();
    left.retain(|unit| voucher(*unit).is_none_or(|voucher| voucher.revoked == 0));
    match (*units as usize, seats.is_empty(), vouchers.is_empty()) {
        (0, true, true) => {}
        (0, false, true) => left.retain(|unit| seats.contains(&order.seats[*unit])),
        (0, true, false) => left.retain(|unit| vouchers.contains(&(*unit as u32 + 1))),
        (count, true, true) if count <= left.len() => {
            left.sort_by_key(|unit| voucher(*unit).is_some_and(|voucher| voucher.used().is_some()));
            left.truncate(count);
        }
        (count, true, true) => {
            return Err(Refusal::invalid("units", format!("at most the {} that are left, got {count}", left.len())));
        }
        _ => return Err(Refusal::invalid("units", "only one of units, seats and vouchers")),
    }
    left.sort_unstable();
    Ok(left)
}

/// Takes these vouchers back, all of them or none.
fn revoke(
    cx: &mut Context<'_, '_, '_, '_>,
    order: &mut Order,
    units: &[usize],
    in_full: bool,
) -> Result<(), DomainError> {
    let (now, price_won) = (cx.now(), order.price_won / u64::from(order.units));
    let mut won = 0;
    for &unit in units {
        // A gift card that was given by hand has a balance, and no price.
        won += if in_full { price_won } else { refund(order, unit, price_won, now)?.min(price_won) };
        order.vouchers[unit].revoked = now.as_millis();
    }
    change::release(cx, order, units.iter().copied())?;
    order.refund_won += won;
    let back = if order.price_won == 0 { String::new() } else { format!(", {won} won go back") };
    if order.cancelled_units() == order.units {
        change::go(cx, order, OrderState::Cancelled, &format!("cancelled{back}"))?;
    } else {
        let what = format!("{} of {} units cancelled{back}", units.len(), order.units);
        change::announce(cx, order, &what)?;
    }
    if won > 0 {
        let mut payment = payment::find(cx, &order.subject())?;
        ledger::post(cx, &payment.id, Account::Delivered, Account::InTransit, won)?;
        payment::refund_part(cx, &mut payment, won, "the order was cancelled")?;
    } else if order.state() == OrderState::Cancelled
        && order.refund_won > 0
        && !payment::find(cx, &order.subject())?.is_refunding()
    {
        change::go(cx, order, OrderState::Refunded, "the money of earlier cancellations is back")?;
    }
    Ok(())
}

/// What the terms give back for one unit.
fn refund(order: &Order, unit: usize, price_won: u64, now: Timestamp) -> Result<u64, Refusal> {
    let (voucher, terms) = (&order.vouchers[unit], order.terms.clone().unwrap_or_default());
    let which = Detail::text("voucher", unit + 1);
    match (voucher.state(now), &terms.card) {
        (VoucherState::Used, _) => Err(Refusal::named(
            "WRONG_STATE",
            "a voucher of the order was used",
            [Detail::text("state", "USED"), which],
        )),
        (state, Some(card)) => {
            let days = Day::of(now).0 - Day::of(Timestamp::from_millis(order.placed)).0;
            card.refund(voucher.value_won, voucher.balance_won(), days, state == VoucherState::Expired)
        }
        (VoucherState::Expired, None) => {
            let details = [Detail::text("state", "EXPIRED"), Detail::at("expiredAt", voucher.expires_at), which];
            Err(Refusal::named("TOO_LATE", "a voucher of the order has expired", details))
        }
        (VoucherState::Issued | VoucherState::Revoked, None) => terms.refund(price_won, now),
    }
}
