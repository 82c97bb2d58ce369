//! Calculates which units a cancellation takes and how much it refunds.

use business::{Detail, Refusal};
use scheduler::time::Timestamp;

use super::order_record::{Order, OrderState, VoucherState};
use super::transition::wrong_state_error;
use crate::base::apply_rules::ApplyRule;
use crate::ledger::KoreanDay;
use crate::sale::command::CancelOrder;
use crate::sale::terms::RefundTerms;

/// The effect of a cancellation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CancelQuote {
    /// The units to be cancelled, counted from 0, each with its refund. Empty if nothing is left to do.
    pub unit_refunds: Vec<(usize, u64)>,
    /// The sum that the seller keeps as a fee. It excludes amounts that were spent from gift cards, or refunded
    /// earlier.
    pub fee_won: u64,
}

impl CancelQuote {
    /// Returns the sum to be refunded.
    pub fn refund_won(&self) -> u64 {
        self.unit_refunds.iter().map(|(_, won)| won).sum()
    }
}

/// Returns the effect that a cancellation has at this time and feature level, or its rejection.
pub fn quote_cancellation(
    order: &Order,
    command: &CancelOrder,
    now: Timestamp,
    feature_level: u32,
) -> Result<CancelQuote, Refusal> {
    let state = order.state_at(now);
    if matches!(state, OrderState::Cancelled | OrderState::Refunded) {
        return Ok(CancelQuote::default());
    }
    let units = selected_units(order, command)?;
    match state {
        OrderState::Pending if order.payment_started_at != 0 => {
            Err(wrong_state_error(state, "the order is being paid: cancel it when that is over"))
        }
        OrderState::Pending if units.len() < order.units as usize => {
            Err(wrong_state_error(state, "an unpaid order can only be cancelled as a whole"))
        }
        OrderState::Pending => {
            Ok(CancelQuote { unit_refunds: units.into_iter().map(|unit| (unit, 0)).collect(), fee_won: 0 })
        }
        OrderState::Completed => quote_completed(order, &units, command.in_full, now, feature_level),
        _ => Err(wrong_state_error(state, format!("the order is {}: nothing is left to cancel", state.name()))),
    }
}

fn quote_completed(
    order: &Order,
    units: &[usize],
    ignores_terms: bool,
    now: Timestamp,
    feature_level: u32,
) -> Result<CancelQuote, Refusal> {
    let unit_price_won = order.price_won / u64::from(order.units);
    // An operator may have refunded a part of the price already. `refund_won` is the sum of all refunds so far.
    let mut refundable_won = order.price_won - order.refund_won;
    let terms = order.refund_terms.clone().unwrap_or_default();
    // Moving a show to an earlier date must not reduce a refund, so the terms use the latest start that it has had.
    // Earlier feature levels ignore that start, which 0 expresses.
    let terms = if ApplyRule::TicketsKeepBestTerms.applies_at(feature_level) {
        terms.with_latest_show_start()
    } else {
        RefundTerms { latest_show_start: 0, ..terms }
    };
    let mut quote = CancelQuote::default();
    for &unit in units {
        let voucher = &order.vouchers[unit];
        let is_gift_card = voucher.value_won > 0 && ApplyRule::RefundGiftCardBalance.applies_at(feature_level);
        // A gift card that an operator gave manually has a balance, but no price.
        let refund_without_fee_won =
            unit_price_won.min(refundable_won).min(if is_gift_card { voucher.balance_won() } else { unit_price_won });
        let won = if ignores_terms {
            refund_without_fee_won
        } else {
            unit_refund(order, &terms, unit, unit_price_won, now)?.min(refund_without_fee_won)
        };
        quote.unit_refunds.push((unit, won));
        quote.fee_won += refund_without_fee_won - won;
        refundable_won -= won;
    }
    // After an operator's refund, the fee of one unit may have gone into the refund of a later one. The seller cannot
    // keep more than is left.
    quote.fee_won = quote.fee_won.min(refundable_won);
    Ok(quote)
}

/// Returns the selected units that are not cancelled yet, counted from 0.
fn selected_units(order: &Order, command: &CancelOrder) -> Result<Vec<usize>, Refusal> {
    let CancelOrder { units, seats, voucher_numbers: vouchers, .. } = command;
    if seats.iter().any(|seat| !order.seats.contains(seat)) {
        return Err(Refusal::invalid("seats", format!("seats of this order: {:?}", order.seats)));
    }
    if vouchers.iter().any(|number| !(1..=order.units).contains(number)) {
        return Err(Refusal::invalid("vouchers", format!("numbers from 1 to {}", order.units)));
    }
    let voucher = |unit: usize| order.vouchers.get(unit);
    let mut selected: Vec<usize> = (0..order.units as usize).rev().collect();
    selected.retain(|unit| voucher(*unit).is_none_or(|voucher| voucher.revoked_at == 0));
    // The command selects by a count of units, by seats or by voucher numbers. Without any of these, it selects all.
    match (*units as usize, seats.is_empty(), vouchers.is_empty()) {
        (0, true, true) => {}
        (0, false, true) => selected.retain(|unit| seats.contains(&order.seats[*unit])),
        (0, true, false) => selected.retain(|unit| vouchers.contains(&(*unit as u32 + 1))),
        (count, true, true) if count <= selected.len() => {
            // Prefer vouchers that are unused and still held by the buyer.
            selected.sort_by_key(|unit| {
                voucher(*unit).is_some_and(|voucher| {
                    voucher.last_unreturned_use().is_some() || !voucher.transferred_to.is_empty()
                })
            });
            selected.truncate(count);
        }
        (count, true, true) => {
            return Err(Refusal::invalid(
                "units",
                format!("at most the {} that are left, got {count}", selected.len()),
            ));
        }
        _ => return Err(Refusal::invalid("units", "only one of units, seats and vouchers")),
    }
    selected.sort_unstable();
    Ok(selected)
}

/// Returns the refund that the terms allow for one unit.
fn unit_refund(
    order: &Order,
    terms: &RefundTerms,
    unit: usize,
    unit_price_won: u64,
    now: Timestamp,
) -> Result<u64, Refusal> {
    let voucher = &order.vouchers[unit];
    let voucher_detail = Detail::text("voucher", unit + 1);
    if !voucher.transferred_to.is_empty() {
        return Err(Refusal::from_public_reason(
            "NOT_CANCELLABLE",
            "a voucher of the order was passed to another user",
            [voucher_detail],
        ));
    }
    let days_since_order =
        KoreanDay::containing(now).0.saturating_sub(KoreanDay::containing(Timestamp::from_millis(order.placed_at)).0);
    match (voucher.state_ignoring_postponement(now), &terms.gift_card) {
        (VoucherState::Used, _) => Err(Refusal::from_public_reason(
            "WRONG_STATE",
            "a voucher of the order was used",
            [Detail::text("state", "USED"), voucher_detail],
        )),
        (state, Some(card)) => card.refund_won(
            voucher.value_won,
            voucher.spent_won,
            voucher.balance_won(),
            days_since_order,
            state == VoucherState::Expired,
        ),
        // Below feature level 4, moving a show to an earlier date also shortened the validity of its tickets. They can
        // still be cancelled until the latest start that the show has had.
        (VoucherState::Expired, None) if now.as_millis() >= terms.latest_show_start => {
            let details =
                [Detail::text("state", "EXPIRED"), Detail::timestamp("expiredAt", voucher.expires_at), voucher_detail];
            Err(Refusal::from_public_reason("TOO_LATE", "a voucher of the order has expired", details))
        }
        (VoucherState::Issued | VoucherState::Revoked | VoucherState::Expired, None) => {
            terms.refund_won(unit_price_won, days_since_order, now)
        }
    }
}
