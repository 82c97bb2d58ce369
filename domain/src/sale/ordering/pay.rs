//! Starts the payment of an order.

use scheduler::domain::DomainError;
use scheduler::lane::Generation;

use super::holds;
use super::order_record::{Order, OrderState};
use super::transition::{self, add_event, save, wrong_state};
use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::refusal::{Detail, Refusal};
use crate::payment::{self, Payment};
use crate::sale::command::{Answer, PayOrder};
use crate::sale::seating::seats;
use crate::sale::vouchers::voucher;

/// Schedules the confirmation of the payment. From now on only its result ends the order.
pub(crate) fn pay(cx: &mut Context, command: PayOrder) -> Result<Answered<Answer>, DomainError> {
    let PayOrder { sale, order: id, payment, codes } = command;
    let asked = payment.ok_or_else(|| Refusal::invalid("payment", "present"))?;
    let mut order = transition::find(cx, &sale, &id)?;
    let subject = order.subject();
    if let Some(before) = payment::get(cx, cx.namespace(), &subject)? {
        let is_same_key = before.payment_key == asked.payment_key;
        if cx.has_level_0_3() && is_same_key && before.amount_won != asked.amount_won {
            return Err(Refusal::invalid("amount_won", format!("the price of the order, {}", before.amount_won)).into());
        }
        return again(order, &before, &asked);
    }
    let now = cx.now();
    match order.state_at(now) {
        OrderState::Pending if order.awaits_approval => {
            return Err(wrong_state(OrderState::Pending, "the order has not been approved yet").into());
        }
        OrderState::Pending => {}
        OrderState::Failed if !order.rejection.is_empty() => {
            return Err(wrong_state(OrderState::Failed, "the order was rejected: it cannot be paid").into());
        }
        OrderState::Failed if order.paying_since == 0 => {
            let details = [Detail::text("state", "FAILED"), Detail::at("expiredAt", order.expires_at)];
            return Err(Refusal::named("TOO_LATE", "the order was not paid in time", details).into());
        }
        state => return Err(wrong_state(state, format!("the order is {}: it cannot be paid", state.name())).into()),
    }
    let providers = transition::item(cx, &order)?.providers;
    if !providers.is_empty() && !providers.contains(&asked.provider) {
        return Err(Refusal::invalid("provider", format!("{} for this item", providers.join(" or "))).into());
    }
    if asked.provider == payment::WALLET && asked.payment_key != order.user {
        return Err(Refusal::invalid("payment_key", "nothing: an order is paid from the wallet of its user").into());
    }
    if asked.amount_won != order.price_won {
        return Err(Refusal::invalid("amount_won", format!("the price of the order, {}", order.price_won)).into());
    }
    // Reuse the codes of an earlier payment that never reached the provider.
    if order.vouchers.is_empty() {
        order.vouchers = voucher::drawn(cx, &order, codes, 0)?;
    }
    payment::begin(cx, &subject, asked, order.price_won)?;
    holds::unindex(cx, &order)?;
    order.paying_since = now.as_millis();
    seats::occupy(cx, &order)?;
    transition::count(cx, &order, |counts| counts.paying += 1)?;
    add_event(cx, &mut order, "the payment begins");
    save(cx, &mut order)?;
    Ok(Answered::now(Answer { order: Some(order), ..Answer::default() }))
}

/// Answers for an order that has a payment. A duplicate gets the current state, and another payment is rejected.
fn again(order: Order, before: &Payment, asked: &payment::Ask) -> Result<Answered<Answer>, DomainError> {
    if (&before.provider, &before.payment_key) != (&asked.provider, &asked.payment_key) {
        let state = before.state().name();
        let details = [Detail::text("state", order.state().name()), Detail::text("payment", state)];
        let text = format!("the order has another payment, which is {state}");
        return Err(Refusal::named("WRONG_STATE", text, details).into());
    }
    let (log_index, time) = (Generation::from_number(before.made).index(), order.paying_since);
    Ok(Answered { answer: Answer { order: Some(order), ..Answer::default() }, replayed: true, log_index, time })
}
