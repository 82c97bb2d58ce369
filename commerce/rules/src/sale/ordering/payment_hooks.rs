//! The implementation of [`payment::PaymentHooks`] for orders, the end of their holds, and their dead letters.
//!
//! A *hold* reserves the units of a pending order until a deadline. In the ledger, captured money starts in the account
//! `Held`. It moves to `Delivered` when the order completes, or to `InTransit` for a refund.

use business::{CommandOutcome, Context, Refusal};
use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};

use super::order_record::{Order, OrderState};
use super::transition::{self, add_history_event, change_state, save, wrong_state_error};
use super::{holds, payment_metrics};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::IdempotentRequest;
use crate::base::triggers::{ParsedTriggerId, Purpose};
use crate::base::{keys, subject};
use crate::ledger::{self, Account};
use crate::notification::{self, Channel, Notice, NotificationKind};
use crate::payment::{self, Outcome, Payment, PaymentState};
use crate::sale::command::{Answer, ExpireOrder};

/// The time after which an operator may resolve a payment without a result. It is short, because other users want the
/// units.
const RESOLVABLE_AFTER: Delay = Delay::from_secs(600);

pub(crate) struct OrderPaymentHooks;

impl payment::PaymentHooks for OrderPaymentHooks {
    type SubjectInReply = ();

    fn handle_paid(&self, cx: &mut Context, payment: &mut Payment, _refundable_until: u64) -> Result<(), DomainError> {
        let mut order = require_order_of_payment(cx, &payment.id)?;
        end_review(cx, &mut order)?;
        holds::cancel_expiry_trigger(cx, &order)?;
        payment_metrics::record_outcome(cx, &order, payment, Outcome::Captured)?;
        if let Some(expires_at) = voucher_expiry_if_usable(cx, &order)? {
            order.vouchers.iter_mut().for_each(|voucher| voucher.expires_at = expires_at);
            change_state(cx, &mut order, OrderState::Completed, "paid")?;
            ledger::post_movement(cx, &payment.id, Account::Held, Account::Delivered, payment.captured_won)?;
        } else {
            holds::end_order_and_free_units(cx, &mut order, OrderState::Failed, "paid too late to use its vouchers")?;
            ledger::post_movement(cx, &payment.id, Account::Held, Account::InTransit, payment.captured_won)?;
            payment::request_full_refund(cx, payment, "the payment was confirmed too late")?;
        }
        save(cx, &mut order)
    }

    fn handle_payment_failed(
        &self,
        cx: &mut Context,
        payment: &Payment,
        was_captured: bool,
    ) -> Result<(), DomainError> {
        let mut order = require_order_of_payment(cx, &payment.id)?;
        end_review(cx, &mut order)?;
        if order.state() == OrderState::Pending {
            payment_metrics::record_outcome(cx, &order, payment, Outcome::Declined)?;
            holds::cancel_expiry_trigger(cx, &order)?;
            holds::end_order_and_free_units(
                cx,
                &mut order,
                OrderState::Failed,
                &format!("not paid: {}", payment.error),
            )?;
        } else if was_captured {
            add_history_event(cx, &mut order, "money arrived late, it goes back");
        }
        save(cx, &mut order)
    }

    /// Returns `None` if it is too late to use the vouchers, so that a capture would only be refunded. The deadline of
    /// the hold is not checked, because an order keeps its units until its payment has a result.
    fn payment_start_if_still_wanted(&self, cx: &Context, id: &str) -> Result<Option<Timestamp>, DomainError> {
        let order = require_order_of_payment(cx, id)?;
        Ok(voucher_expiry_if_usable(cx, &order)?.map(|_| Timestamp::from_millis(order.payment_started_at)))
    }

    /// Deletes the payment. The order can be paid again in the rest of its hold.
    fn undo_unsent_payment(&self, cx: &mut Context, id: &str) -> Result<(), DomainError> {
        let mut order = require_order_of_payment(cx, id)?;
        if order.state() != OrderState::Pending {
            return Err(wrong_state_error(order.state(), "the order does not wait for its payment").into());
        }
        payment_metrics::record_outcome(cx, &order, &payment::get_or_reject(cx, id)?, Outcome::NotReached)?;
        cx.delete(&keys::payment(cx.namespace(), id))?;
        order.payment_started_at = 0;
        add_history_event(cx, &mut order, "the provider was not reached");
        // If the hold has ended meanwhile, the order now counts as failed.
        match order.state_at(cx.now()) {
            OrderState::Failed => {
                holds::end_order_and_free_units(cx, &mut order, OrderState::Failed, "not paid in time")?
            }
            _ => holds::occupy_seats_and_index_hold(cx, &order)?,
        }
        save(cx, &mut order)
    }

    fn handle_result_unknown(&self, cx: &mut Context, payment: &Payment) -> Result<(), DomainError> {
        let mut order = require_order_of_payment(cx, &payment.id)?;
        payment_metrics::record_outcome(cx, &order, payment, Outcome::Unknown)?;
        add_history_event(cx, &mut order, "the provider's answer is not known: it is asked again");
        save(cx, &mut order)
    }

    fn handle_refunded(&self, cx: &mut Context, payment: &Payment) -> Result<(), DomainError> {
        let mut order = require_order_of_payment(cx, &payment.id)?;
        end_review(cx, &mut order)?;
        match order.state() {
            _ if payment.owes_refund() => add_history_event(cx, &mut order, "a part of the money is back"),
            OrderState::Cancelled => change_state(cx, &mut order, OrderState::Refunded, "the money is back")?,
            _ => add_history_event(cx, &mut order, "the money is back"),
        }
        save(cx, &mut order)
    }

    fn request_review(&self, cx: &mut Context, id: &str, reason: &str) -> Result<(), DomainError> {
        let mut order = require_order_of_payment(cx, id)?;
        // Alert the operators only once. The notice was made for gifts, so its field `gift` holds the payment's id.
        if !order.attention && cx.has(ApplyRule::NotifyOfOrderReview) {
            let notice = Notice {
                gift: id.to_owned(),
                news: NotificationKind::Attention.into(),
                channels: vec![Channel::Operator.into()],
                reason: reason.to_owned(),
                ..Notice::default()
            };
            notification::schedule_without_record(cx, &notice, Channel::Operator, cx.now())?;
        }
        order.attention = true;
        cx.put_raw(&keys::order_needing_review(cx.namespace(), &order.sale, &order.id), &[])?;
        add_history_event(cx, &mut order, reason);
        save(cx, &mut order)
    }

    fn needs_review(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        let order = require_order_of_payment(cx, &payment.id)?;
        let is_overdue = cx.now() >= Timestamp::from_millis(order.payment_started_at).after(RESOLVABLE_AFTER);
        Ok(order.attention || is_overdue && payment.state() == PaymentState::Unknown)
    }

    fn is_payment_stalled(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        let order = require_order_of_payment(cx, &payment.id)?;
        let resolvable_at = Timestamp::from_millis(order.payment_started_at).after(RESOLVABLE_AFTER);
        // An order's `expires_at` is the end of its hold.
        Ok(cx.now() >= resolvable_at.max(Timestamp::from_millis(order.expires_at)))
    }

    fn answer_if_duplicate(
        &self,
        cx: &Context,
        id: &str,
        request: &IdempotentRequest,
    ) -> Result<Option<CommandOutcome<()>>, DomainError> {
        let order = require_order_of_payment(cx, id)?;
        Ok(request
            .find_earlier_application(cx, id, &order.recent_requests)?
            .map(|original| original.replayed_outcome(())))
    }

    fn record_operator_decision(
        &self,
        cx: &mut Context,
        id: &str,
        request: &IdempotentRequest,
        description: &str,
    ) -> Result<(), DomainError> {
        let mut order = require_order_of_payment(cx, id)?;
        request.record_as_applied(cx, id, &mut order.recent_requests)?;
        end_review(cx, &mut order)?;
        add_history_event(cx, &mut order, description);
        save(cx, &mut order)
    }
}

fn require_order_of_payment(cx: &Context, payment: &str) -> Result<Order, DomainError> {
    let (sale, order) = subject::parse_sale_and_order(payment).ok_or_else(|| Refusal::not_found("order"))?;
    transition::require_order(cx, sale, order)
}

/// Returns the expiry of the order's vouchers if they are issued now, or `None` if it is too late to use them.
fn voucher_expiry_if_usable(cx: &Context, order: &Order) -> Result<Option<u64>, DomainError> {
    let item = transition::item_of(cx, order)?;
    let expires_at = item.latest_voucher_expiry_since_ordered(order, cx.now());
    Ok((expires_at > cx.now().as_millis() && !item.has_show_begun(cx.now())).then_some(expires_at))
}

/// Removes an order from the review list.
pub(crate) fn end_review(cx: &mut Context, order: &mut Order) -> Result<(), DomainError> {
    if std::mem::take(&mut order.attention) {
        cx.delete(&keys::order_needing_review(cx.namespace(), &order.sale, &order.id))?;
    }
    Ok(())
}

/// Ends an order's hold. An unpaid order fails. A payment that still has no result becomes UNKNOWN, because an executor
/// may have called the provider. If no executor had received its trigger, the leader would have
/// [deleted](super::withdrawal) the payment already.
pub(crate) fn end_hold(cx: &mut Context, command: &ExpireOrder) -> Result<CommandOutcome<Answer>, DomainError> {
    if cx.has(ApplyRule::StalledPayments)
        && let Some(payment) = payment::get(cx, cx.namespace(), &subject::id_of_order(&command.sale, &command.order))?
        && payment.state() == PaymentState::InProgress
        && cx.now().as_millis() >= require_order_of_payment(cx, &payment.id)?.expires_at
    {
        payment::mark_overdue_as_unknown(cx, &OrderPaymentHooks, payment)?;
        return Ok(CommandOutcome::applied(Answer::default()));
    }
    holds::expire(cx, command)
}

/// Updates an order after one of its triggers has become a dead letter. This cannot be rejected.
pub(crate) fn handle_order_dead_letter(
    cx: &mut Context,
    id: &str,
    trigger: &ParsedTriggerId,
) -> Result<(), DomainError> {
    let Some((sale, order)) = subject::parse_sale_and_order(&trigger.subject) else { return Ok(()) };
    if cx.get_raw(&keys::order(cx.namespace(), sale, order))?.is_none() {
        return Ok(());
    }
    if trigger.purpose == Purpose::EndOrderHold {
        end_hold(cx, &ExpireOrder { sale: sale.to_owned(), order: order.to_owned() })?;
    } else if let Some(payment) = payment::get(cx, cx.namespace(), &trigger.subject)? {
        payment::handle_dead_letter(cx, &OrderPaymentHooks, id, trigger.purpose, payment)?;
    }
    // A limit kept the order's next trigger from being scheduled, so the order would be stuck.
    if cx.take_skipped_trigger_flag() {
        payment::PaymentHooks::request_review(
            &OrderPaymentHooks,
            cx,
            &trigger.subject,
            "what comes next could not be scheduled",
        )?;
    }
    Ok(())
}
