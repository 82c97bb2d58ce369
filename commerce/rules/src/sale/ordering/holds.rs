//! Holds: the units of a pending order are reserved until a deadline, and are then free again.

use std::ops::ControlFlow;

use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::order_record::{Order, OrderState};
use super::seller_events::{self, OrderChange};
use super::transition::{self, add_history_event, change_state, save};
use crate::base::keys;
use crate::base::triggers::{self, Purpose};
use crate::sale::command::{Answer, CommandKind, ExpireOrder};
use crate::sale::record::Item;
use crate::sale::seating::seats;
use crate::sale::timer;
use crate::sale::vouchers::voucher;
use crate::sale::waiting_line::line;

/// Holds the units of a new order, and schedules the end of the hold.
pub(crate) fn begin_and_schedule_expiry(cx: &mut Context, order: &mut Order, item: &Item) -> Result<(), DomainError> {
    add_history_event(cx, order, if order.awaits_approval { "placed, to be approved" } else { "placed, to be paid" });
    occupy_seats_and_index_hold(cx, order)?;
    let expire_command = CommandKind::ExpireOrder(ExpireOrder { sale: order.sale.clone(), order: order.id.clone() });
    timer::schedule_command(cx, &order.sale_and_order_id(), Purpose::EndOrderHold, order.expires_at, expire_command)?;
    seller_events::schedule(cx, order, &item.topic, OrderChange::NewState)
}

/// Occupies the order's seats, and adds it to the index of holds by deadline ([`keys::unpaid_order`]). The rows of that
/// index have no value. An order leaves the index when its payment begins, or its hold ends.
pub(crate) fn occupy_seats_and_index_hold(cx: &mut Context, order: &Order) -> Result<(), DomainError> {
    seats::write_seat_rows(cx, order)?;
    cx.put_raw(&index_key(cx.namespace(), order), &[])
}

/// Removes the order from the index of holds.
pub(crate) fn remove_from_hold_expiry_index(cx: &mut Context, order: &Order) -> Result<(), DomainError> {
    cx.delete(&index_key(cx.namespace(), order))
}

fn index_key(namespace: &str, order: &Order) -> Vec<u8> {
    keys::unpaid_order(namespace, &order.sale, &order.item, Timestamp::from_millis(order.expires_at), &order.id)
}

/// Cancels the trigger that ends the hold.
pub(crate) fn cancel_expiry_trigger(cx: &mut Context, order: &Order) -> Result<(), DomainError> {
    triggers::cancel_if_possible(
        cx,
        &triggers::id(&order.sale_and_order_id(), Purpose::EndOrderHold, order.created_generation),
    )
}

/// Aborts the request for approval of an order that ends without a decision.
pub(crate) fn abort_approval_request(cx: &mut Context, order: &Order) -> Result<(), DomainError> {
    if order.awaits_approval {
        cx.abort_trigger(&order.approval_trigger_id)?;
    }
    Ok(())
}

/// Fails an order whose hold has ended. An order that is paid, or is being paid, is left to the result of its payment.
/// This is never rejected.
pub(crate) fn expire(cx: &mut Context, command: &ExpireOrder) -> Result<CommandOutcome<Answer>, DomainError> {
    let stored_order: Option<Order> = cx.get("order", &keys::order(cx.namespace(), &command.sale, &command.order))?;
    let mut order = stored_order.unwrap_or_default();
    // `state` is the stored state. `state_at` also takes the end of the hold into account.
    if order.state() != OrderState::Pending || order.state_at(cx.now()) != OrderState::Failed {
        return Ok(CommandOutcome::replayed(Answer::default()));
    }
    remove_from_hold_expiry_index(cx, &order)?;
    abort_approval_request(cx, &order)?;
    let description = if order.awaits_approval { "not approved in time" } else { "not paid in time" };
    end_order_and_free_units(cx, &mut order, OrderState::Failed, description)?;
    save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::default()))
}

/// Ends a pending order that will not complete, and frees its units.
pub(crate) fn end_order_and_free_units(
    cx: &mut Context,
    order: &mut Order,
    new_state: OrderState,
    description: &str,
) -> Result<(), DomainError> {
    // The range has the indexes of the units within the order: all of them.
    transition::release_units(cx, order, 0..order.units as usize)?;
    change_state(cx, order, new_state, description)?;
    // The order may have extended the time of its user's place in the waiting line.
    line::undo_time_extension(cx, order)?;
    // The order may have codes from an attempt to pay.
    voucher::delete_all_of_order(cx, order)
}

/// Returns the earliest end of a hold whose order is not being paid, if the item has one. Units can become free then.
pub fn earliest_hold_end(
    rows: &dyn Read,
    namespace: &str,
    sale: &str,
    item: &str,
    now: Timestamp,
) -> Result<Option<Timestamp>, StoreError> {
    let from = keys::unpaid_orders_from(namespace, sale, item, now);
    let to = keys::unpaid_orders_from(namespace, sale, item, Timestamp::MAX);
    let mut hold_end = None;
    rows.scan(&from, &to, &mut |key, _| {
        hold_end = keys::hold_end_of_unpaid_order(key, &from);
        ControlFlow::Break(())
    })?;
    Ok(hold_end)
}
