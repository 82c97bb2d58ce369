//! The implementation of [`payment::Owner`] for orders, the end of their holds, and their dead letters.

use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};
use scheduler::upgrade::LEVEL_0_5;

use super::order_record::{Order, OrderState};
use super::transition::{self, add_event, change_state, save, wrong_state};
use super::{holds, payment_metrics};
use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::idempotency::Request;
use crate::base::refusal::Refusal;
use crate::base::triggers::{Named, Purpose};
use crate::base::{keys, subject};
use crate::ledger::{self, Account};
use crate::notification::{self, Channel, News, Notice};
use crate::payment::{self, Outcome, Payment, PaymentState};
use crate::sale::command::{Answer, EndOrder};

/// The time after which an operator may resolve a payment without a result. It is short, because other users want the
/// units.
const DOUBTED_AFTER: Delay = Delay::from_secs(600);

pub(crate) struct Orders;

impl payment::Owner for Orders {
    type Record = ();

    fn paid(&self, cx: &mut Context, payment: &mut Payment, _refundable_until: u64) -> Result<(), DomainError> {
        let mut order = find(cx, &payment.id)?;
        settle_attention(cx, &mut order)?;
        holds::cancel_timer(cx, &order)?;
        payment_metrics::count(cx, &order, payment, Outcome::Captured)?;
        if let Some(ends) = usable_until(cx, &order)? {
            order.vouchers.iter_mut().for_each(|voucher| voucher.expires_at = ends);
            change_state(cx, &mut order, OrderState::Completed, "paid")?;
            ledger::post(cx, &payment.id, Account::Held, Account::Delivered, payment.captured_won)?;
        } else {
            holds::abandon(cx, &mut order, OrderState::Failed, "paid too late to use its vouchers")?;
            ledger::post(cx, &payment.id, Account::Held, Account::InTransit, payment.captured_won)?;
            payment::refund(cx, payment, "the payment was confirmed too late")?;
        }
        save(cx, &mut order)
    }

    fn unpaid(&self, cx: &mut Context, payment: &Payment, captured: bool) -> Result<(), DomainError> {
        let mut order = find(cx, &payment.id)?;
        settle_attention(cx, &mut order)?;
        if order.state() == OrderState::Pending {
            payment_metrics::count(cx, &order, payment, Outcome::Declined)?;
            holds::cancel_timer(cx, &order)?;
            holds::abandon(cx, &mut order, OrderState::Failed, &format!("not paid: {}", payment.error))?;
        } else if captured {
            add_event(cx, &mut order, "money arrived late, it goes back");
        }
        save(cx, &mut order)
    }

    /// The end of the hold does not matter: an order keeps its units for as long as its payment is open.
    fn awaits_payment_since(&self, cx: &Context, id: &str) -> Result<Option<Timestamp>, DomainError> {
        let order = find(cx, id)?;
        Ok(usable_until(cx, &order)?.map(|_| Timestamp::from_millis(order.paying_since)))
    }

    /// Deletes the payment. The order can be paid again in the rest of its hold.
    fn withdraw(&self, cx: &mut Context, id: &str) -> Result<(), DomainError> {
        let mut order = find(cx, id)?;
        if order.state() != OrderState::Pending {
            return Err(wrong_state(order.state(), "the order does not wait for its payment").into());
        }
        payment_metrics::count(cx, &order, &payment::find(cx, id)?, Outcome::NotReached)?;
        cx.delete(&keys::payment(cx.namespace(), id))?;
        order.paying_since = 0;
        add_event(cx, &mut order, "the provider was not reached");
        match order.state_at(cx.now()) {
            OrderState::Failed => holds::abandon(cx, &mut order, OrderState::Failed, "not paid in time")?,
            _ => holds::hold(cx, &order)?,
        }
        save(cx, &mut order)
    }

    fn unknown(&self, cx: &mut Context, payment: &Payment) -> Result<(), DomainError> {
        let mut order = find(cx, &payment.id)?;
        payment_metrics::count(cx, &order, payment, Outcome::Unknown)?;
        add_event(cx, &mut order, "the provider's answer is not known: it is asked again");
        save(cx, &mut order)
    }

    fn refunded(&self, cx: &mut Context, payment: &Payment) -> Result<(), DomainError> {
        let mut order = find(cx, &payment.id)?;
        settle_attention(cx, &mut order)?;
        match order.state() {
            _ if payment.is_refunding() => add_event(cx, &mut order, "a part of the money is back"),
            OrderState::Cancelled => change_state(cx, &mut order, OrderState::Refunded, "the money is back")?,
            _ => add_event(cx, &mut order, "the money is back"),
        }
        save(cx, &mut order)
    }

    fn needs_attention(&self, cx: &mut Context, id: &str, why: &str) -> Result<(), DomainError> {
        let mut order = find(cx, id)?;
        if !order.attention && cx.level() >= LEVEL_0_5 {
            let notice = Notice {
                gift: id.to_owned(),
                news: News::Attention.into(),
                channels: vec![Channel::Operator.into()],
                reason: why.to_owned(),
                ..Notice::default()
            };
            notification::plan_trigger(cx, &notice, Channel::Operator)?;
        }
        order.attention = true;
        cx.put_raw(&keys::order_attention(cx.namespace(), &order.sale, &order.id), &[])?;
        add_event(cx, &mut order, why);
        save(cx, &mut order)
    }

    fn needs_review(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        let order = find(cx, &payment.id)?;
        let doubted = cx.now() >= Timestamp::from_millis(order.paying_since).after(DOUBTED_AFTER);
        Ok(order.attention || doubted && payment.state() == PaymentState::Unknown)
    }

    fn is_stalled(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        let order = find(cx, &payment.id)?;
        let doubted = Timestamp::from_millis(order.paying_since).after(DOUBTED_AFTER);
        Ok(cx.now() >= doubted.max(Timestamp::from_millis(order.expires_at)))
    }

    fn decided_before(&self, cx: &Context, id: &str, request: &Request) -> Result<Option<Answered<()>>, DomainError> {
        let order = find(cx, id)?;
        Ok(request.decided(cx, id, &order.requests)?.map(|first| first.again(())))
    }

    fn decided_by(&self, cx: &mut Context, id: &str, request: &Request, what: &str) -> Result<(), DomainError> {
        let mut order = find(cx, id)?;
        request.remember(cx, id, &mut order.requests)?;
        settle_attention(cx, &mut order)?;
        add_event(cx, &mut order, what);
        save(cx, &mut order)
    }
}

fn find(cx: &Context, payment: &str) -> Result<Order, DomainError> {
    let (sale, order) = subject::order_of(payment).ok_or_else(|| Refusal::not_found("order"))?;
    transition::find(cx, sale, order)
}

/// Returns the expiry of the order's vouchers if they are issued now, or `None` if it is too late to use them.
fn usable_until(cx: &Context, order: &Order) -> Result<Option<u64>, DomainError> {
    let item = transition::item(cx, order)?;
    let ends = item.best_expiry(order, cx.now());
    Ok((ends > cx.now().as_millis() && !item.has_begun(cx.now())).then_some(ends))
}

/// Removes an order from the review list.
pub(crate) fn settle_attention(cx: &mut Context, order: &mut Order) -> Result<(), DomainError> {
    if std::mem::take(&mut order.attention) {
        cx.delete(&keys::order_attention(cx.namespace(), &order.sale, &order.id))?;
    }
    Ok(())
}

/// Ends an order's hold. An unpaid order fails. A payment that still has no result becomes UNKNOWN, because an
/// executor may have it: the leader has already [withdrawn](super::withdrawal) one that it never delivered.
pub(crate) fn end_hold(cx: &mut Context, command: &EndOrder) -> Result<Answered<Answer>, DomainError> {
    if cx.has_level_0_3()
        && let Some(payment) = payment::get(cx, cx.namespace(), &subject::of_order(&command.sale, &command.order))?
        && payment.state() == PaymentState::InProgress
        && cx.now().as_millis() >= find(cx, &payment.id)?.expires_at
    {
        payment::mark_overdue(cx, &Orders, payment)?;
        return Ok(Answered::now(Answer::default()));
    }
    holds::end(cx, command)
}

/// Updates an order after one of its triggers has become a dead letter. This cannot be rejected.
pub(crate) fn dead_lettered(cx: &mut Context, id: &str, trigger: &Named) -> Result<(), DomainError> {
    let Some((sale, order)) = subject::order_of(&trigger.subject) else { return Ok(()) };
    if cx.raw(&keys::order(cx.namespace(), sale, order))?.is_none() {
        return Ok(());
    }
    if trigger.purpose == Purpose::End {
        end_hold(cx, &EndOrder { sale: sale.to_owned(), order: order.to_owned() })?;
    } else if let Some(payment) = payment::get(cx, cx.namespace(), &trigger.subject)? {
        payment::dead_lettered(cx, &Orders, id, trigger.purpose, payment)?;
    }
    // There was no room for the follow-up trigger, so the order would be stuck.
    if cx.take_unscheduled() {
        payment::Owner::needs_attention(&Orders, cx, &trigger.subject, "what comes next could not be scheduled")?;
    }
    Ok(())
}
