//! Seat occupancy. Free seats have no row.
//!
//! An unpaid order *holds* its seats until a deadline. They are free from that millisecond on, but the trigger that
//! releases them may run later. A new order that comes in between *takes over* the seat's row, which the expired
//! order's item still counts as held.
//!
//! Seat rows are keyed by the item's *storage name*. That is usually the item's id, but the items of one show (its
//! price classes) share a name, so that a seat cannot be sold in two of them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use business::{Context, Detail, Refusal, stored};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::seat_map::{SeatBlock, SeatName};
use crate::base::keys;
use crate::sale::command::PlaceOrder;
use crate::sale::ordering::order_record::{Order, OrderState};
use crate::sale::record::Item;

/// A seat that is held or sold.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Seat {
    /// The id of the order that has the seat.
    #[prost(string, tag = "1")]
    pub order: String,
    /// The time from which the seat is free; 0: no deadline frees it.
    #[prost(uint64, tag = "2")]
    pub free_at: u64,
    /// Whether the order is complete.
    #[prost(bool, tag = "3")]
    pub sold: bool,
    /// The order's item, if that is one price class of a show (a performance); otherwise empty.
    #[prost(string, tag = "4")]
    pub item: String,
}

impl Seat {
    fn is_free(&self, now: Timestamp) -> bool {
        self.free_at != 0 && now.as_millis() >= self.free_at
    }
}

/// The occupancy of all seats of an item at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeatOccupancy {
    /// The blocks, which define the names of the seats.
    pub blocks: Vec<SeatBlock>,
    /// One character for each seat, block by block and row by row: `.` free, `h` held, `s` sold.
    pub seats: String,
}

/// Rejects seats that the item does not have, and an order without seats for an item that has some.
pub(crate) fn check_seats_match_item(item: &Item, seats: &[String]) -> Result<(), Refusal> {
    let exists = |name: &str| {
        SeatName::parse(name).is_some_and(|name| item.seats.iter().any(|block| block.index_of(name).is_some()))
    };
    let expected = match (item.seats.first(), seats.iter().find(|name| !exists(name))) {
        (None, Some(_)) => format!("none: {:?} has no named seats", item.id),
        (Some(block), Some(name)) => {
            format!("seats of {:?}, such as {:?}, got {name:?}", item.id, block.first_seat_name())
        }
        (Some(block), None) if seats.is_empty() => {
            format!("seats of {:?}, such as {:?}", item.id, block.first_seat_name())
        }
        (_, None) => return Ok(()),
    };
    Err(Refusal::invalid("seats", expected))
}

/// Checks that the seats of a new order are free. The inner error names those that are not. On success, it returns an
/// item id for each seat that is taken over: that of the expired order, which still counts the seat as held.
pub(crate) fn check_free_and_list_takeovers(
    rows: &dyn Read,
    namespace: &str,
    now: Timestamp,
    order: &PlaceOrder,
    item: &Item,
) -> Result<Result<Vec<String>, Refusal>, StoreError> {
    let mut taken = Vec::new();
    let mut taken_over = Vec::new();
    for name in &order.seats {
        match stored::read::<Seat>(rows, "seat", &keys::seat(namespace, &order.sale, &item.storage_name(), name))? {
            Some(seat) if seat.is_free(now) => {
                // The row names no item if the order's item belonged to no show. The storage name is then the item's
                // id.
                taken_over.push(if seat.item.is_empty() { item.storage_name().into_owned() } else { seat.item });
            }
            Some(_) => taken.push(name.as_str()),
            None => {}
        }
    }
    if taken.is_empty() {
        return Ok(Ok(taken_over));
    }
    let text = format!("somebody else has {}", taken.join(", "));
    Ok(Err(Refusal::from_public_reason("SEAT_TAKEN", text, [Detail::text("seats", taken.join(","))])))
}

/// Writes the seat rows of an order from its current state. All its seats must be its own or free.
pub(crate) fn write_seat_rows(cx: &mut Context, order: &Order) -> Result<(), DomainError> {
    let sold = order.state() == OrderState::Completed;
    let is_being_paid = order.payment_started_at != 0 && !injected_bugs::is_enabled(Bug::FreesSeatBeingPaid);
    let free_at = if sold || is_being_paid { 0 } else { order.expires_at };
    let item = if order.show.is_empty() { String::new() } else { order.item.clone() };
    let seat = Seat { order: order.id.clone(), free_at, sold, item };
    for name in &order.seats {
        cx.put(&keys::seat(cx.namespace(), &order.sale, &order.item_storage_name(), name), &seat)?;
    }
    Ok(())
}

/// Frees a seat if the order still has it, and returns whether it did.
pub(crate) fn free_if_order_has_it(cx: &mut Context, order: &Order, name: &str) -> Result<bool, DomainError> {
    let key = keys::seat(cx.namespace(), &order.sale, &order.item_storage_name(), name);
    let has_seat = cx.get::<Seat>("seat", &key)?.is_some_and(|seat| seat.order == order.id);
    if has_seat {
        cx.delete(&key)?;
    }
    Ok(has_seat)
}

/// Returns the occupancy of an item's seats, or `None` if the item does not exist.
pub fn seat_occupancy(
    rows: &dyn Read,
    namespace: &str,
    sale: &str,
    item: &str,
    now: Timestamp,
) -> Result<Option<SeatOccupancy>, StoreError> {
    let stored_item: Option<Item> = stored::read(rows, "item", &keys::item_of_sale(namespace, sale, item))?;
    let Some(stored_item) = stored_item else { return Ok(None) };
    let (from, to) = keys::seats_range(namespace, sale, &stored_item.storage_name());
    let Item { seats: blocks, show, .. } = stored_item;
    let mut block_offsets = BTreeMap::new();
    let mut count = 0;
    for block in &blocks {
        block_offsets.insert((block.section.as_str(), block.first_row), (block, count));
        count += block.seat_count() as usize;
    }
    let index_of = |name: &[u8]| {
        let name = SeatName::parse(std::str::from_utf8(name).ok()?)?;
        let (_, (block, offset)) = block_offsets.range(..=(name.section, name.row)).next_back()?;
        Some(offset + block.index_of(name)?)
    };
    let mut seats = vec!['.'; count];
    let mut is_damaged = false;
    rows.scan(&from, &to, &mut |key, value| {
        match (index_of(&key[from.len()..]), stored::decode::<Seat>("seat", value)) {
            (Some(_), Ok(seat)) if seat.is_free(now) => {}
            (Some(index), Ok(seat)) => seats[index] = if seat.sold { 's' } else { 'h' },
            // The seat belongs to another price class.
            (None, Ok(_)) if !show.is_empty() => {}
            _ => is_damaged = true,
        }
        ControlFlow::Continue(())
    })?;
    if is_damaged {
        return Err(StoreError(format!("a seat of {item:?} of sale {sale:?} cannot be read")));
    }
    Ok(Some(SeatOccupancy { seats: seats.into_iter().collect(), blocks }))
}
