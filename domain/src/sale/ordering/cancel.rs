//! Cancels an order or some of its units: revokes their vouchers, frees the units and starts the refund. A quote
//! lists the units to cancel, with the refund for each.

use scheduler::domain::DomainError;

use super::notify::OrderChange;
use super::order_record::{Order, OrderState};
use super::quote::{Quote, quote};
use super::{holds, owner, transition};
use crate::base::business::CommandOutcome;
use crate::base::context::Context;
use crate::base::idempotency::{Request, RequestKind};
use crate::base::refusal::{Detail, Refusal};
use crate::ledger::{self, Account};
use crate::payment::{self, RefundState};
use crate::sale::command::{Answer, CancelOrder};

pub(crate) fn cancel(cx: &mut Context, command: &CancelOrder) -> Result<CommandOutcome<Answer>, DomainError> {
    let mut order = transition::find(cx, &command.sale, &command.order)?;
    let subject = order.subject();
    let request = Request::new(RequestKind::CancelOrder, &command.request, command);
    if request.find_original(cx, &subject, &order.requests)?.is_some() {
        return Ok(CommandOutcome::replayed(Answer::with_order(order)));
    }
    let quote = quote(&order, command, cx.now(), cx.level())?;
    if quote.units.is_empty() {
        return Ok(CommandOutcome::replayed(Answer::with_order(order)));
    }
    let won = quote.refund_won();
    if let Some(expected) = command.expected_won.filter(|expected| *expected != won) {
        let text = format!("the refund would be {won} won, not the expected {expected}");
        return Err(Refusal::named("REFUND_CHANGED", text, [Detail::text("refundWon", won)]).into());
    }
    if order.state() == OrderState::Pending {
        holds::unindex(cx, &order)?;
        holds::cancel_timer(cx, &order)?;
        holds::stop_approval(cx, &order)?;
        let description =
            if order.price_won == 0 { "cancelled before it was approved" } else { "cancelled before it was paid" };
        holds::abandon(cx, &mut order, OrderState::Cancelled, description)?;
    } else {
        revoke(cx, &mut order, &quote)?;
    }
    request.remember(cx, &subject, &mut order.requests)?;
    transition::save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::with_order(order)))
}

/// Revokes the vouchers of a quote, and refunds its sum.
pub(crate) fn revoke(cx: &mut Context, order: &mut Order, quote: &Quote) -> Result<(), DomainError> {
    let mut freed_units = Vec::new();
    for &(unit, won) in &quote.units {
        let voucher = &mut order.vouchers[unit];
        voucher.revoked = cx.now().as_millis();
        if cx.has_level_3() {
            voucher.refunded_won += won;
        }
        // A unit of which anything was used cannot be sold again, and counts toward its user's limit.
        if !cx.has_level_3() || !voucher.is_used() {
            freed_units.push(unit);
        }
    }
    transition::release(cx, order, freed_units)?;
    let won = quote.refund_won();
    order.refund_won += won;
    let back = if order.price_won == 0 { String::new() } else { format!(", {won} won go back") };
    if order.cancelled_units() == order.units {
        transition::change_state(cx, order, OrderState::Cancelled, &format!("cancelled{back}"))?;
    } else {
        let description = format!("{} of {} units cancelled{back}", quote.units.len(), order.units);
        transition::announce(cx, order, OrderChange::PartlyCancelled, &description)?;
    }
    if won > 0 {
        start_refund(cx, order, won, "the order was cancelled")?;
    } else if order.state() == OrderState::Cancelled
        && order.refund_won > 0
        && !payment::find(cx, &order.subject())?.is_refunding()
    {
        transition::change_state(cx, order, OrderState::Refunded, "the money of earlier cancellations is back")?;
    }
    Ok(())
}

/// Asks the provider to refund a part of the order's payment.
pub(crate) fn start_refund(cx: &mut Context, order: &mut Order, won: u64, reason: &str) -> Result<(), DomainError> {
    let mut payment = payment::find(cx, &order.subject())?;
    // In the ledger, `Delivered` has the money of completed orders, and `InTransit` that of refunds in flight.
    ledger::post(cx, &payment.id, Account::Delivered, Account::InTransit, won)?;
    let had_failed = payment.refund() == RefundState::Failed;
    payment::refund_part(cx, &mut payment, won, reason)?;
    if had_failed && payment.refund() == RefundState::Requested {
        owner::end_review(cx, order)?;
        transition::add_event(cx, order, "one full refund replaces the partial refund that failed");
    }
    Ok(())
}
