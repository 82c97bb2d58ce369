//! Replaces the code of a voucher, and passes a voucher to another user.
//!
//! A voucher's *holder* is the user who has it now. The order still belongs to its buyer, with its payment, and still
//! counts toward the buyer's limit. Another holder finds the order through a row in the index of that user's orders.

use business::{CommandOutcome, Context, Detail, Refusal};
use scheduler::domain::DomainError;
use scheduler::lane::Generation;

use super::voucher;
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::{IdempotentRequest, RequestKind};
use crate::base::keys;
use crate::base::user_id::check_user_id;
use crate::sale::command::{Answer, ReissueVoucher};
use crate::sale::ordering::order_record::{Order, OrderLocation, OrderState, VoucherState};
use crate::sale::ordering::seller_events::OrderChange;
use crate::sale::ordering::transition::{self, wrong_state_error};

pub(crate) fn reissue(cx: &mut Context, mut command: ReissueVoucher) -> Result<CommandOutcome<Answer>, DomainError> {
    if !cx.has(ApplyRule::ReissueVouchers) {
        return Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()));
    }
    if command.request_id.len() != 16 {
        return Err(Refusal::invalid("request_id", "one: a repeat would replace the code again").into());
    }
    if !command.new_holder.is_empty() {
        check_user_id("user_id", &command.new_holder)?;
    }
    // Every retry brings another random code, so the code is left out of the digest that identifies duplicates.
    let code = command.code.take().unwrap_or_default();
    let mut order = transition::require_order(cx, &command.sale, &command.order)?;
    let qualified_id = order.sale_and_order_id();
    let request = IdempotentRequest::new(RequestKind::ReissueVoucher, &command.request_id, &command);
    if let Some(original) = request.find_earlier_application(cx, &qualified_id, &order.recent_requests)? {
        return Ok(original.replayed_outcome(Answer::with_order(order)));
    }
    let index = reissuable_index(cx, &order, command.voucher_number)?;
    voucher::replace_code(cx, &mut order, index, code)?;
    let description =
        if command.new_holder.is_empty() || command.new_holder == order.voucher_holder(&order.vouchers[index]) {
            "got a new code"
        } else {
            change_holder(cx, &mut order, index, command.new_holder)?
        };
    transition::add_event_and_notify_seller(
        cx,
        &mut order,
        OrderChange::VoucherReissued,
        &format!("voucher {} {description}", index + 1),
    )?;
    request.record_as_applied(cx, &qualified_id, &mut order.recent_requests)?;
    transition::save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::with_order(order)))
}

/// Returns the index of the voucher with this number, if it can be reissued. Numbers count from 1, and 0 means the
/// order's only voucher.
fn reissuable_index(cx: &Context, order: &Order, number: u32) -> Result<usize, Refusal> {
    let state = order.state_at(cx.now());
    if state != OrderState::Completed {
        return Err(wrong_state_error(state, format!("the order is {}: it has no voucher to reissue", state.name())));
    }
    let index = match number {
        0 if order.units == 1 => 0,
        number if (1..=order.units).contains(&number) => number as usize - 1,
        _ => return Err(Refusal::invalid("voucher", format!("the number of a voucher, 1 to {}", order.units))),
    };
    let state = match order.vouchers[index].state_ignoring_postponement(cx.now()) {
        // An expired voucher can still be extended or refunded.
        VoucherState::Issued | VoucherState::Expired => return Ok(index),
        VoucherState::Used => "USED",
        VoucherState::Revoked => "REVOKED",
    };
    let text = "a voucher that is used up or revoked cannot be reissued";
    Err(Refusal::from_public_reason(
        "WRONG_STATE",
        text,
        [Detail::text("state", state), Detail::text("voucher", index + 1)],
    ))
}

/// Changes the holder of a voucher, and returns the words for the order's history.
fn change_holder(cx: &mut Context, order: &mut Order, index: usize, user: String) -> Result<&'static str, DomainError> {
    let namespace = cx.namespace();
    let created_generation = Generation::from_number(order.created_generation);
    let is_buyer = user == order.user;
    if !is_buyer {
        let row = OrderLocation { sale: order.sale.clone(), order: order.id.clone() };
        cx.put(&keys::user_order_index(namespace, &user, created_generation), &row)?;
    }
    let former_holder =
        std::mem::replace(&mut order.vouchers[index].transferred_to, if is_buyer { String::new() } else { user });
    if !former_holder.is_empty() && order.vouchers.iter().all(|voucher| voucher.transferred_to != former_holder) {
        cx.delete(&keys::user_order_index(namespace, &former_holder, created_generation))?;
    }
    Ok(if is_buyer { "was passed back to the buyer" } else { "was passed to another user" })
}
