//! An order changes its state, and what its item and its user have changes with it.

use scheduler::domain::DomainError;

use super::record::{Buyer, Counts, EVENTS_MAX, Event, Item, Order, OrderState};
use super::{line, notify, read, seats};
use crate::context::Context;
use crate::keys;
use crate::refusal::{Detail, Refusal};

/// The order, or a refusal.
pub(super) fn find(cx: &Context<'_, '_, '_, '_>, sale: &str, id: &str) -> Result<Order, DomainError> {
    let found = read::order(cx, cx.namespace(), sale, id)?;
    Ok(found.ok_or_else(|| Refusal::not_found("order"))?)
}

/// What the order is for.
pub(super) fn item(cx: &Context<'_, '_, '_, '_>, order: &Order) -> Result<Item, DomainError> {
    let found = cx.get("item", &keys::item_of_sale(cx.namespace(), &order.sale, &order.item))?;
    found.ok_or_else(|| DomainError::Halt(format!("the item of order {:?} is not there", order.id)))
}

/// Writes the order as this command leaves it, and tells who watches it.
pub(super) fn save(cx: &mut Context<'_, '_, '_, '_>, order: &mut Order) -> Result<(), DomainError> {
    order.version = cx.generation().number();
    cx.put(&keys::order(cx.namespace(), &order.sale, &order.id), order)?;
    cx.changed(&watched(&order.subject()));
    Ok(())
}

/// What watchers are told about a change of an order: no trigger has such an id.
pub fn watched(subject: &str) -> String {
    format!("order {subject}")
}

/// Keeps what happened.
pub(super) fn add_event(cx: &Context<'_, '_, '_, '_>, order: &mut Order, what: &str) {
    let event = Event { at: cx.now().as_millis(), state: order.state, what: what.to_owned(), log_index: cx.index() };
    if order.events.len() >= EVENTS_MAX {
        order.events.remove(1);
    }
    order.events.push(event);
}

/// The order goes into another state. Units that it loses were [released](release) before.
pub(super) fn change_state(
    cx: &mut Context<'_, '_, '_, '_>,
    order: &mut Order,
    to: OrderState,
    what: &str,
) -> Result<(), DomainError> {
    let from = order.state();
    if !from.leads_to(to) {
        return Err(wrong_state(from, format!("the order is {}, it cannot become {}", from.name(), to.name())).into());
    }
    count(cx, order, |counts| {
        counts.pending -= u64::from(from == OrderState::Pending);
        match to {
            OrderState::Completed => {
                (counts.held, counts.sold) = (counts.held - order.units, counts.sold + order.units)
            }
            OrderState::Failed => counts.failed += 1,
            OrderState::Cancelled => counts.cancelled += 1,
            OrderState::Unspecified | OrderState::Pending | OrderState::Refunded => {}
        }
    })?;
    order.state = to.into();
    order.awaits_approval = false;
    if to == OrderState::Completed {
        seats::occupy(cx, order)?;
        line::complete(cx, &order.sale, &order.user)?;
    }
    announce(cx, order, what)
}

/// Keeps what happened, and tells the business.
pub(super) fn announce(cx: &mut Context<'_, '_, '_, '_>, order: &mut Order, what: &str) -> Result<(), DomainError> {
    order.version = cx.generation().number();
    add_event(cx, order, what);
    let topic = item(cx, order)?.topic;
    notify::send(cx, order, &topic)
}

/// Changes the counters of the order's item.
pub(super) fn count(
    cx: &mut Context<'_, '_, '_, '_>,
    order: &Order,
    change: impl FnOnce(&mut Counts),
) -> Result<(), DomainError> {
    let key = keys::counts_of_sale(cx.namespace(), &order.sale, &order.item);
    let mut counts: Counts = cx.get("counts", &key)?.unwrap_or_default();
    change(&mut counts);
    cx.put(&key, &counts)
}

/// The user gives up these units, counted from 0. They are free again, except for seats that another order has taken over.
pub(super) fn release(
    cx: &mut Context<'_, '_, '_, '_>,
    order: &Order,
    units: impl IntoIterator<Item = usize>,
) -> Result<(), DomainError> {
    let (mut released, mut freed) = (0, 0);
    for unit in units {
        released += 1;
        freed += order.seats.get(unit).map_or(Ok(true), |seat| seats::vacate(cx, order, seat)).map(u32::from)?;
    }
    count(cx, order, |counts| match order.state() {
        OrderState::Pending => counts.held -= freed,
        _ => counts.sold -= freed,
    })?;
    let key = keys::buyer(cx.namespace(), &order.sale, &order.pool(), &order.user);
    let buyer: Buyer = cx.get("buyer", &key)?.unwrap_or_default();
    match buyer.units.saturating_sub(released) {
        0 => cx.delete(&key),
        units => cx.put(&key, &Buyer { units, ..buyer }),
    }
}

/// What an order in this state cannot do.
pub(super) fn wrong_state(state: OrderState, text: impl Into<String>) -> Refusal {
    Refusal::named("WRONG_STATE", text, [Detail::text("state", state.name())])
}
