//! State changes of an order, with their effects on the counters of its item and its user.

use business::{Context, Detail, Refusal};
use scheduler::domain::DomainError;

use super::order_record::{BuyerUnits, EVENTS_MAX, Event, Order, OrderState};
use super::seller_events::{self, OrderChange};
use crate::base::keys;
use crate::sale::record::{Item, ItemCounts};
use crate::sale::seating::seats;
use crate::sale::waiting_line::line;
use crate::sale::{dates, read, sold_out};

/// Returns the order, or rejects with NOT_FOUND.
pub(crate) fn require_order(cx: &Context, sale: &str, id: &str) -> Result<Order, DomainError> {
    let order = read::get_order(cx, cx.namespace(), sale, id)?;
    Ok(order.ok_or_else(|| Refusal::not_found("order"))?)
}

/// Returns the order's item.
pub(crate) fn item_of(cx: &Context, order: &Order) -> Result<Item, DomainError> {
    let item = cx.get("item", &keys::item_of_sale(cx.namespace(), &order.sale, &order.item))?;
    item.ok_or_else(|| DomainError::Halt(format!("the item of order {:?} is not there", order.id)))
}

/// Writes the order with a new version, and notifies watchers.
pub(crate) fn save(cx: &mut Context, order: &mut Order) -> Result<(), DomainError> {
    order.version = cx.generation().number();
    // An order takes its dates from its item when it is read. Leave out those that must not be stored: a field that
    // nodes below feature level 4 lack, and new dates that the seller may still correct. `row` is `None` if the order
    // has no such provisional dates.
    dates::clear_latest_start_below_level_4(cx, order);
    let row = dates::row_without_provisional_dates(cx, &item_of(cx, order)?, order)?;
    cx.put(&keys::order(cx.namespace(), &order.sale, &order.id), row.as_ref().unwrap_or(order))?;
    cx.notify_watchers(&order_watch_id(&order.sale_and_order_id()));
    Ok(())
}

/// Returns the id under which watchers learn of an order's changes. It cannot collide with a trigger id.
pub fn order_watch_id(sale_and_order_id: &str) -> String {
    format!("order {sale_and_order_id}")
}

/// Appends an event to the order's history.
pub(crate) fn add_history_event(cx: &Context, order: &mut Order, description: &str) {
    let event =
        Event { at: cx.now().as_millis(), state: order.state, what: description.to_owned(), log_index: cx.log_index() };
    if order.events.len() >= EVENTS_MAX {
        // Drop the oldest event but one, so that the history keeps its beginning.
        order.events.remove(1);
    }
    order.events.push(event);
}

/// Moves the order to the state `to`. The caller first [releases](release_units) the units that it loses.
pub(crate) fn change_state(
    cx: &mut Context,
    order: &mut Order,
    to: OrderState,
    description: &str,
) -> Result<(), DomainError> {
    let from = order.state();
    if !from.can_become(to) {
        return Err(
            wrong_state_error(from, format!("the order is {}, it cannot become {}", from.name(), to.name())).into()
        );
    }
    update_item_counts(cx, order, |counts| {
        counts.pending_orders -= u64::from(from == OrderState::Pending);
        match to {
            OrderState::Completed => {
                counts.held_units -= order.units;
                counts.sold_units += order.units;
            }
            OrderState::Failed => counts.failed_orders += 1,
            OrderState::Cancelled => counts.cancelled_orders += 1,
            OrderState::Unspecified | OrderState::Pending | OrderState::Refunded => {}
        }
    })?;
    order.state = to.into();
    order.awaits_approval = false;
    if to == OrderState::Completed {
        seats::write_seat_rows(cx, order)?;
        sold_out::close_sale_if_sold_out(cx, order)?;
        line::leave_after_completed_order(cx, &order.sale, &order.user)?;
    }
    add_event_and_notify_seller(cx, order, OrderChange::NewState, description)
}

/// Records an event and notifies the seller.
pub(crate) fn add_event_and_notify_seller(
    cx: &mut Context,
    order: &mut Order,
    change: OrderChange,
    description: &str,
) -> Result<(), DomainError> {
    order.version = cx.generation().number();
    add_history_event(cx, order, description);
    let order_events_topic = item_of(cx, order)?.topic;
    seller_events::schedule(cx, order, &order_events_topic, change)
}

/// Changes the counters of the order's item.
pub(crate) fn update_item_counts(
    cx: &mut Context,
    order: &Order,
    change: impl FnOnce(&mut ItemCounts),
) -> Result<(), DomainError> {
    let key = keys::item_counts(cx.namespace(), &order.sale, &order.item);
    let mut counts: ItemCounts = cx.get("counts", &key)?.unwrap_or_default();
    change(&mut counts);
    cx.put(&key, &counts)
}

/// Takes units away from the order's user. `units` are their indexes in the order. They are free again, except for
/// seats that another order has taken since this one expired.
pub(crate) fn release_units(
    cx: &mut Context,
    order: &Order,
    units: impl IntoIterator<Item = usize>,
) -> Result<(), DomainError> {
    let mut released = 0;
    let mut freed = 0;
    for unit in units {
        released += 1;
        let is_freed = order.seats.get(unit).map_or(Ok(true), |seat| seats::free_if_order_has_it(cx, order, seat))?;
        freed += u32::from(is_freed);
    }
    update_item_counts(cx, order, |counts| match order.state() {
        OrderState::Pending => counts.held_units -= freed,
        _ => counts.sold_units -= freed,
    })?;
    // The user's units are counted under the *storage name*, which the items of one show share.
    let key = keys::buyer_units(cx.namespace(), &order.sale, &order.item_storage_name(), &order.user);
    let buyer: BuyerUnits = cx.get("buyer", &key)?.unwrap_or_default();
    match buyer.units.saturating_sub(released) {
        0 => cx.delete(&key),
        units => cx.put(&key, &BuyerUnits { units, ..buyer }),
    }
}

/// Returns the rejection of a command that an order in this state does not allow.
pub(crate) fn wrong_state_error(state: OrderState, text: impl Into<String>) -> Refusal {
    Refusal::from_public_reason("WRONG_STATE", text, [Detail::text("state", state.name())])
}
