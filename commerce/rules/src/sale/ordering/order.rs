//! Places an order: checks it and takes its units in one command.
//!
//! A pending order *holds* its units until a deadline, but the trigger that frees them may run a little later. In
//! between, the counters still include the expired order. The checks here correct for that: a user's newest order no
//! longer counts toward the limit, and a new order can *take over* its seats.

use business::{CommandOutcome, Context, Detail, Refusal, stored};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};
use scheduler::lane::Generation;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use super::order_record::{BuyerUnits, Order, OrderLocation, OrderState};
use super::seller_events::{self, OrderChange};
use super::{approval, holds};
use crate::base::idempotency::OriginalLogEntry;
use crate::base::keys;
use crate::sale::command::{Answer, PlaceOrder};
use crate::sale::record::{Item, ItemCounts, Sale};
use crate::sale::seating::seats;
use crate::sale::validate::validate_order_fields;
use crate::sale::vouchers::voucher;
use crate::sale::waiting_line::line;
use crate::sale::waiting_line::line_record::{Place, PlaceState};
use crate::sale::{read, sold_out};

/// The error LIMIT_REACHED names an order that counts toward the limit. This many of the user's newest orders are
/// searched for one.
const ORDERS_SEARCHED_MAX: usize = 20;

/// The result of checking an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OrderEvaluation {
    /// The order can be placed.
    Placeable(Box<OrderInputs>),
    /// The order exists already.
    Duplicate(Box<Order>),
    /// The order is rejected.
    Rejected(Box<Refusal>),
}

/// The records that placing an order will change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderInputs {
    item: Item,
    counts: ItemCounts,
    buyer: BuyerUnits,
    /// The user's entry in the waiting line, if the sale has one.
    line_place: Option<Place>,
    /// For each seat that is still counted as held for an order that has ended, the item of that order.
    items_of_taken_over_seats: Vec<String>,
    close_when_sold_out: bool,
}

/// Checks an order at `now` without changing anything. A leader that knows that its rows are current can use this to
/// answer rejections and duplicates without a log entry.
pub fn evaluate_order(
    rows: &dyn Read,
    namespace: &str,
    now: Timestamp,
    order: &PlaceOrder,
) -> Result<OrderEvaluation, StoreError> {
    let reject = |refusal: Refusal| Ok(OrderEvaluation::Rejected(Box::new(refusal)));
    if let Some(existing) = read::get_order(rows, namespace, &order.sale, &order.id)? {
        return if is_duplicate(order, &existing) {
            Ok(OrderEvaluation::Duplicate(Box::new(existing)))
        } else {
            reject(Refusal::already_exists("order"))
        };
    }
    let Some(sale) = stored::read::<Sale>(rows, "sale", &keys::sale(namespace, &order.sale))? else {
        return reject(Refusal::not_found("sale"));
    };
    let item = stored::read::<Item>(rows, "item", &keys::item_of_sale(namespace, &order.sale, &order.item))?;
    let Some(item) = item else { return reject(Refusal::not_found("item")) };
    // An operator can give an order to a user. It is free, and ignores the sale's times, the line and the user limit.
    let is_from_operator = !order.given_by.is_empty();
    let on_sale = if is_from_operator { Ok(()) } else { check_on_sale(&sale, &item, now) };
    if let Err(refusal) = on_sale.and_then(|()| seats::check_seats_match_item(&item, &order.seats)) {
        return reject(refusal);
    }
    let mut place = None;
    if sale.line.is_some() && !is_from_operator {
        place = stored::read::<Place>(rows, "place", &keys::place_in_line(namespace, &order.sale, &order.user))?;
        let state = place.as_ref().map_or(PlaceState::Unspecified, |place| place.state_at(now));
        // Only an `Active` place lets its user order.
        if state != PlaceState::Active {
            return reject(line::not_admitted_error(state));
        }
    }
    // A user's units are stored under the item's *storage name*: its id, or a name that the items of a show share. A
    // show is one performance, and its items are its price classes.
    let buyer_key = keys::buyer_units(namespace, &order.sale, &item.storage_name(), &order.user);
    let buyer: BuyerUnits = stored::read(rows, "buyer", &buyer_key)?.unwrap_or_default();
    let mut user_units = buyer.units - expired_units(rows, namespace, now, &order.sale, &buyer)?;
    // The limit covers the whole show, whose items may have kept different storage names.
    let mut other_buyer_row = None;
    for storage_name in &item.other_storage_names {
        if let Some(other) = stored::read::<BuyerUnits>(
            rows,
            "buyer",
            &keys::buyer_units(namespace, &order.sale, storage_name, &order.user),
        )? {
            user_units += other.units - expired_units(rows, namespace, now, &order.sale, &other)?;
            other_buyer_row = Some(other);
        }
    }
    if !is_from_operator && user_units + order.units > item.user_limit {
        let limit_scope = if item.show.is_empty() { &item.id } else { &item.show };
        let text = format!("a user can have {} of {limit_scope:?}, and this one has {user_units}", item.user_limit);
        let order_id = order_id_counting_toward_limit(
            rows,
            namespace,
            now,
            order,
            &item,
            other_buyer_row.as_ref().unwrap_or(&buyer),
        )?;
        return reject(Refusal::from_public_reason("LIMIT_REACHED", text, [Detail::text("order", order_id)]));
    }
    let counts_key = keys::item_counts(namespace, &order.sale, &order.item);
    let counts: ItemCounts = stored::read(rows, "counts", &counts_key)?.unwrap_or_default();
    let taken_over_item_ids = match seats::check_free_and_list_takeovers(rows, namespace, now, order, &item)? {
        Ok(taken_over) => taken_over,
        Err(refusal) => return reject(refusal),
    };
    let taken_over_units = taken_over_item_ids.iter().map(|id| u32::from(*id == item.id)).sum();
    let free = counts.free_units(item.stock)
        + if injected_bugs::is_enabled(Bug::SellsHeldUnits) { counts.held_units } else { taken_over_units };
    if free < order.units {
        return reject(sold_out_error(order, &item, &counts, free));
    }
    let close_when_sold_out = sale.close_when_sold_out;
    Ok(OrderEvaluation::Placeable(Box::new(OrderInputs {
        item,
        counts,
        buyer,
        line_place: place,
        items_of_taken_over_seats: taken_over_item_ids,
        close_when_sold_out,
    })))
}

/// Returns whether a command asks for the same as the existing order with its id.
fn is_duplicate(order: &PlaceOrder, existing: &Order) -> bool {
    (&existing.item, &existing.user, existing.units) == (&order.item, &order.user, order.units)
        && existing.given_by == order.given_by
        && existing.seats.len() == order.seats.len()
        && order.seats.iter().all(|seat| existing.seats.contains(seat))
}

fn sold_out_error(order: &PlaceOrder, item: &Item, counts: &ItemCounts, free: u32) -> Refusal {
    let held = match counts.held_units {
        0 => String::new(),
        held => format!("; {held} are held for orders that are not paid yet"),
    };
    let text = format!("{free} units of {:?} are left, {} were asked for{held}", item.id, order.units);
    let details = [Detail::text("free", free), Detail::text("held", counts.held_units)];
    Refusal::from_public_reason("SOLD_OUT", text, details)
}

/// Returns the id of a pending or complete order that counts toward the user's limit; empty if none is found.
fn order_id_counting_toward_limit(
    rows: &dyn Read,
    namespace: &str,
    now: Timestamp,
    command: &PlaceOrder,
    item: &Item,
    buyer: &BuyerUnits,
) -> Result<String, StoreError> {
    let counts_toward_limit = |order: &Order| {
        (&order.sale, &order.user) == (&command.sale, &command.user)
            && (order.item_storage_name() == item.storage_name()
                || item.other_storage_names.iter().any(|storage_name| *storage_name == order.item_storage_name()))
            && matches!(order.state_at(now), OrderState::Pending | OrderState::Completed)
    };
    let newest = stored::read::<Order>(rows, "order", &keys::order(namespace, &command.sale, &buyer.newest_order_id))?;
    let live = match newest {
        Some(order) if !counts_toward_limit(&order) => {
            // With the cursor 0, the list starts at the newest order.
            read::orders_of_user(rows, namespace, &command.user, 0, ORDERS_SEARCHED_MAX)?
                .into_iter()
                .find(counts_toward_limit)
        }
        newest => newest,
    };
    Ok(live.map(|order| order.id).unwrap_or_default())
}

fn check_on_sale(sale: &Sale, item: &Item, now: Timestamp) -> Result<(), Refusal> {
    sale.check_open(now)?;
    if !item.on_sale {
        return Err(Refusal::from_public_reason("CLOSED", "the item is off sale", [Detail::text("item", &item.id)]));
    }
    if item.has_show_begun(now) {
        let details = [Detail::text("item", &item.id), Detail::timestamp("startsAt", item.starts_at)];
        return Err(Refusal::from_public_reason("CLOSED", "the show has begun", details));
    }
    Ok(())
}

/// Returns the units of the user's newest order, if its hold has ended and its trigger has not run yet.
fn expired_units(
    rows: &dyn Read,
    namespace: &str,
    now: Timestamp,
    sale: &str,
    buyer: &BuyerUnits,
) -> Result<u32, StoreError> {
    if !buyer.was_newest_order_pending {
        return Ok(0);
    }
    let newest = stored::read::<Order>(rows, "order", &keys::order(namespace, sale, &buyer.newest_order_id))?;
    let expired =
        newest.filter(|order| order.state() == OrderState::Pending && order.state_at(now) == OrderState::Failed);
    Ok(expired.map_or(0, |order| order.units.min(buyer.units)))
}

pub(crate) fn place_order(cx: &mut Context, command: PlaceOrder) -> Result<CommandOutcome<Answer>, DomainError> {
    validate_order_fields(&command)?;
    let namespace = cx.namespace();
    let now = cx.now();
    let OrderInputs {
        item,
        mut counts,
        buyer,
        line_place: place,
        items_of_taken_over_seats: taken_over,
        close_when_sold_out,
    } = match evaluate_order(cx, namespace, now, &command)? {
        OrderEvaluation::Placeable(inputs) => *inputs,
        OrderEvaluation::Duplicate(order) => return Ok(duplicate_answer(*order)),
        OrderEvaluation::Rejected(refusal) => return Err((*refusal).into()),
    };
    // `codes` are the new voucher codes, one for each unit. `given_by` names the operator who gives the order away, or
    // is empty.
    let PlaceOrder { sale, id, item: item_id, user, units, codes, seats, given_by } = command;
    let has_price = item.price_won > 0 && given_by.is_empty();
    let awaits_approval = !item.approval_topic.is_empty() && given_by.is_empty();
    let is_pending = has_price || awaits_approval;
    // A seat that is taken over is no longer held for the item of its expired order.
    for former_item in &taken_over {
        if *former_item == item_id {
            counts.held_units -= 1;
        } else {
            let key = keys::item_counts(namespace, &sale, former_item);
            let other: ItemCounts = cx.get("counts", &key)?.unwrap_or_default();
            cx.put(&key, &ItemCounts { held_units: other.held_units - 1, ..other })?;
        }
    }
    if is_pending {
        counts.held_units += units;
        counts.pending_orders += 1;
    } else {
        counts.sold_units += units;
    }
    counts.orders_placed += 1;
    cx.put(&keys::item_counts(namespace, &sale, &item_id), &counts)?;
    let updated_buyer =
        BuyerUnits { units: buyer.units + units, newest_order_id: id.clone(), was_newest_order_pending: is_pending };
    cx.put(&keys::buyer_units(namespace, &sale, &item.storage_name(), &user), &updated_buyer)?;
    let hold_duration = Delay::from_millis(if has_price { item.pay_within } else { item.approve_within });
    let mut order = Order {
        seats,
        given_by,
        refund_terms: item.refund_terms(),
        show: item.show.clone(),
        original_storage_name: item.original_storage_name.clone(),
        awaits_approval,
        state: if is_pending { OrderState::Pending } else { OrderState::Completed }.into(),
        price_won: if has_price { item.price_won * u64::from(units) } else { 0 },
        expires_at: if is_pending { now.after(hold_duration).as_millis() } else { 0 },
        placed_at: now.as_millis(),
        log_index: cx.log_index(),
        // Its sequence number among the orders of its item.
        number: counts.orders_placed,
        created_generation: cx.generation().number(),
        item: item_id,
        id,
        sale,
        user,
        units,
        ..Order::default()
    };
    if is_pending {
        // The hold ends at the start of the show at the latest.
        if item.starts_at != 0 {
            order.expires_at = order.expires_at.min(item.starts_at);
        }
        if let Some(place) = place {
            // The first order extends the user's place in line to the end of its hold. Later orders expire with the
            // place at the latest.
            order.expires_at = line::extend_place_for_order(cx, &order, place)?;
        }
        holds::begin_and_schedule_expiry(cx, &mut order, &item)?;
        if awaits_approval {
            approval::schedule_request(cx, &mut order, &item, codes)?;
        }
    } else {
        order.vouchers = voucher::issue(cx, &order, codes, item.voucher_expiry(now))?;
        seats::write_seat_rows(cx, &order)?;
        seller_events::schedule(cx, &order, &item.topic, OrderChange::NewState)?;
        if close_when_sold_out {
            sold_out::close_sale_if_sold_out(cx, &order)?;
        }
        if place.is_some() {
            line::leave_after_completed_order(cx, &order.sale, &order.user)?;
        }
    }
    cx.put(&keys::order(namespace, &order.sale, &order.id), &order)?;
    let index_row = OrderLocation { sale: order.sale.clone(), order: order.id.clone() };
    cx.put(
        &keys::user_order_index(namespace, &order.user, Generation::from_number(order.created_generation)),
        &index_row,
    )?;
    Ok(CommandOutcome::applied(Answer::with_order(order)))
}

/// Returns the answer to a duplicate: the current order, with the log index and time of the first request.
fn duplicate_answer(order: Order) -> CommandOutcome<Answer> {
    OriginalLogEntry::new(order.log_index, order.placed_at).replayed_outcome(Answer::with_order(order))
}

pub(crate) fn prefetch_keys(command: &PlaceOrder, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
    let PlaceOrder { sale, id, item, user, codes, seats, .. } = command;
    seats.iter().for_each(|seat| prefetch_key(keys::seat(namespace, sale, item, seat)));
    prefetch_key(keys::order(namespace, sale, id));
    prefetch_key(keys::sale(namespace, sale));
    prefetch_key(keys::item_of_sale(namespace, sale, item));
    prefetch_key(keys::buyer_units(namespace, sale, item, user));
    prefetch_key(keys::item_counts(namespace, sale, item));
    codes.iter().for_each(|code| prefetch_key(keys::voucher_of_code(namespace, &code.hash)));
}
