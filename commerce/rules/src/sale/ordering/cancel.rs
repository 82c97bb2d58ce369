//! Cancels an order or some of its units: revokes their vouchers, frees the units and starts the refund. A quote
//! lists the units to cancel, with the refund for each.

use business::{CommandOutcome, Context, Detail, Refusal};
use scheduler::domain::DomainError;

use super::order_record::{Order, OrderState};
use super::quote::{CancelQuote, quote_cancellation};
use super::seller_events::OrderChange;
use super::{holds, payment_hooks, transition};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::{IdempotentRequest, RequestKind};
use crate::ledger::{self, Account};
use crate::payment::{self, RefundState};
use crate::sale::command::{Answer, CancelOrder};

pub(crate) fn cancel(cx: &mut Context, command: &CancelOrder) -> Result<CommandOutcome<Answer>, DomainError> {
    let mut order = transition::require_order(cx, &command.sale, &command.order)?;
    let qualified_id = order.sale_and_order_id();
    let request = IdempotentRequest::new(RequestKind::CancelOrder, &command.request_id, command);
    if request.find_earlier_application(cx, &qualified_id, &order.recent_requests)?.is_some() {
        return Ok(CommandOutcome::replayed(Answer::with_order(order)));
    }
    let quote = quote_cancellation(&order, command, cx.now(), cx.feature_level())?;
    if quote.unit_refunds.is_empty() {
        return Ok(CommandOutcome::replayed(Answer::with_order(order)));
    }
    let won = quote.refund_won();
    if let Some(expected) = command.expected_refund_won.filter(|expected| *expected != won) {
        let text = format!("the refund would be {won} won, not the expected {expected}");
        return Err(Refusal::from_public_reason("REFUND_CHANGED", text, [Detail::text("refundWon", won)]).into());
    }
    if order.state() == OrderState::Pending {
        holds::remove_from_hold_expiry_index(cx, &order)?;
        holds::cancel_expiry_trigger(cx, &order)?;
        holds::abort_approval_request(cx, &order)?;
        let description =
            if order.price_won == 0 { "cancelled before it was approved" } else { "cancelled before it was paid" };
        holds::end_order_and_free_units(cx, &mut order, OrderState::Cancelled, description)?;
    } else {
        revoke_and_refund(cx, &mut order, &quote)?;
    }
    request.record_as_applied(cx, &qualified_id, &mut order.recent_requests)?;
    transition::save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::with_order(order)))
}

/// Revokes the vouchers of a quote, and refunds its sum.
pub(crate) fn revoke_and_refund(cx: &mut Context, order: &mut Order, quote: &CancelQuote) -> Result<(), DomainError> {
    let mut freed_units = Vec::new();
    for &(unit_index, won) in &quote.unit_refunds {
        let voucher = &mut order.vouchers[unit_index];
        voucher.revoked_at = cx.now().as_millis();
        if cx.has(ApplyRule::RecordVoucherRefunds) {
            voucher.refunded_won += won;
        }
        // A unit whose voucher was used, even in part, cannot be sold again, and still counts toward its user's limit.
        if !cx.has(ApplyRule::UsedUnitsStaySold) || !voucher.has_unreturned_use() {
            freed_units.push(unit_index);
        }
    }
    transition::release_units(cx, order, freed_units)?;
    let won = quote.refund_won();
    order.refund_won += won;
    let refund_suffix = if order.price_won == 0 { String::new() } else { format!(", {won} won go back") };
    if order.cancelled_units() == order.units {
        transition::change_state(cx, order, OrderState::Cancelled, &format!("cancelled{refund_suffix}"))?;
    } else {
        let description = format!("{} of {} units cancelled{refund_suffix}", quote.unit_refunds.len(), order.units);
        transition::add_event_and_notify_seller(cx, order, OrderChange::PartlyCancelled, &description)?;
    }
    if won > 0 {
        start_refund(cx, order, won, "the order was cancelled")?;
    } else if order.state() == OrderState::Cancelled
        && order.refund_won > 0
        && !payment::get_or_reject(cx, &order.sale_and_order_id())?.owes_refund()
    {
        transition::change_state(cx, order, OrderState::Refunded, "the money of earlier cancellations is back")?;
    }
    Ok(())
}

/// Asks the provider to refund a part of the order's payment.
pub(crate) fn start_refund(cx: &mut Context, order: &mut Order, won: u64, reason: &str) -> Result<(), DomainError> {
    let mut payment = payment::get_or_reject(cx, &order.sale_and_order_id())?;
    // In the ledger, `Delivered` has the money of completed orders, and `InTransit` that of refunds in flight.
    ledger::post_movement(cx, &payment.id, Account::Delivered, Account::InTransit, won)?;
    let had_failed = payment.refund() == RefundState::Failed;
    payment::request_partial_refund(cx, &mut payment, won, reason)?;
    if had_failed && payment.refund() == RefundState::Requested {
        payment_hooks::end_review(cx, order)?;
        transition::add_history_event(cx, order, "one full refund replaces the partial refund that failed");
    }
    Ok(())
}
