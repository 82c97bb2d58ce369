//! Starts the payment of an order.

use business::{CommandOutcome, Context, Detail, Refusal};
use scheduler::domain::DomainError;
use scheduler::lane::Generation;

use super::holds;
use super::order_record::{Order, OrderState};
use super::transition::{self, add_history_event, save, wrong_state_error};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::OriginalLogEntry;
use crate::payment::{self, Payment};
use crate::sale::command::{Answer, PayOrder};
use crate::sale::seating::seats;
use crate::sale::vouchers::voucher;

/// Schedules the call to the provider that captures the money. From now on the order cannot expire: only the payment's
/// result ends it.
pub(crate) fn pay(cx: &mut Context, command: PayOrder) -> Result<CommandOutcome<Answer>, DomainError> {
    // `codes` are the codes for the order's vouchers.
    let PayOrder { sale, order: id, payment, codes } = command;
    let authorization = payment.ok_or_else(|| Refusal::invalid("payment", "present"))?;
    let mut order = transition::require_order(cx, &sale, &id)?;
    let payment_id = order.sale_and_order_id();
    if let Some(existing) = payment::get(cx, cx.namespace(), &payment_id)? {
        let is_same_key = existing.payment_key == authorization.payment_key;
        if cx.has(ApplyRule::CheckRepeatedPaymentAmount)
            && is_same_key
            && existing.amount_won != authorization.amount_won
        {
            return Err(
                Refusal::invalid("amount_won", format!("the price of the order, {}", existing.amount_won)).into()
            );
        }
        return answer_second_payment(order, &existing, &authorization);
    }
    let now = cx.now();
    // An item may require that an executor approves or rejects each order before it is paid.
    match order.state_at(now) {
        OrderState::Pending if order.awaits_approval => {
            return Err(wrong_state_error(OrderState::Pending, "the order has not been approved yet").into());
        }
        OrderState::Pending => {}
        OrderState::Failed if !order.rejection_reason.is_empty() => {
            return Err(wrong_state_error(OrderState::Failed, "the order was rejected: it cannot be paid").into());
        }
        // The order expired while no payment was in flight.
        OrderState::Failed if order.payment_started_at == 0 => {
            let details = [Detail::text("state", "FAILED"), Detail::timestamp("expiredAt", order.expires_at)];
            return Err(Refusal::from_public_reason("TOO_LATE", "the order was not paid in time", details).into());
        }
        state => {
            return Err(wrong_state_error(state, format!("the order is {}: it cannot be paid", state.name())).into());
        }
    }
    let allowed_providers = transition::item_of(cx, &order)?.providers;
    if !allowed_providers.is_empty() && !allowed_providers.contains(&authorization.provider) {
        return Err(Refusal::invalid("provider", format!("{} for this item", allowed_providers.join(" or "))).into());
    }
    if authorization.provider == payment::WALLET_PROVIDER && authorization.payment_key != order.user {
        return Err(Refusal::invalid("payment_key", "nothing: an order is paid from the wallet of its user").into());
    }
    if authorization.amount_won != order.price_won {
        return Err(Refusal::invalid("amount_won", format!("the price of the order, {}", order.price_won)).into());
    }
    // The vouchers of an earlier payment that never reached the provider are kept. New ones get the expiry time 0,
    // which is replaced when the payment succeeds.
    if order.vouchers.is_empty() {
        order.vouchers = voucher::issue(cx, &order, codes, 0)?;
    }
    payment::create_and_schedule_confirmation(cx, &payment_id, authorization, order.price_won)?;
    holds::remove_from_hold_expiry_index(cx, &order)?;
    order.payment_started_at = now.as_millis();
    // Now that the payment has a start time, the rewritten rows reserve the seats without an expiry.
    seats::write_seat_rows(cx, &order)?;
    transition::update_item_counts(cx, &order, |counts| counts.paying += 1)?;
    add_history_event(cx, &mut order, "the payment begins");
    save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::with_order(order)))
}

/// Answers for an order that has a payment. A duplicate gets the current state, and another payment is rejected.
fn answer_second_payment(
    order: Order,
    existing: &Payment,
    authorization: &payment::PaymentAuthorization,
) -> Result<CommandOutcome<Answer>, DomainError> {
    if (&existing.provider, &existing.payment_key) != (&authorization.provider, &authorization.payment_key) {
        let state = existing.state().name();
        let details = [Detail::text("state", order.state().name()), Detail::text("payment", state)];
        let text = format!("the order has another payment, which is {state}");
        return Err(Refusal::from_public_reason("WRONG_STATE", text, details).into());
    }
    // A duplicate is answered with the log index and time of the command that began the payment.
    let original = OriginalLogEntry::new(
        Generation::from_number(existing.created_generation).log_index(),
        order.payment_started_at,
    );
    Ok(original.replayed_outcome(Answer::with_order(order)))
}
