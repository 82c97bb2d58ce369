//! Queries for sales, orders and vouchers.

use std::ops::ControlFlow;

use scheduler::store::{Read, StoreError};

use super::command::{Answer, Stocked};
use super::dates;
use super::ordering::order_record::{Order, OrderPlace, VoucherPlace};
use super::record::{Counts, Item, Sale};
use super::seating::{pools, show};
use crate::base::{keys, stored, subject};

/// Returns a sale with its items.
pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Answer>, StoreError> {
    let Some(sale) = stored::read(rows, "sale", &keys::sale(namespace, id))? else { return Ok(None) };
    let (items, line) = (stocked(rows, namespace, id)?, stored::read(rows, "line", &keys::line(namespace, id))?);
    Ok(Some(Answer { sale: Some(sale), items, line, ..Answer::default() }))
}

/// Returns the items of a sale with their counters, in the order of their ids.
pub fn stocked(rows: &dyn Read, namespace: &str, id: &str) -> Result<Vec<Stocked>, StoreError> {
    let mut stocked = Vec::new();
    for item in items(rows, namespace, id)? {
        let counts: Option<Counts> = stored::read(rows, "counts", &keys::counts_of_sale(namespace, id, &item.id))?;
        stocked.push(Stocked { item: Some(item), counts: Some(counts.unwrap_or_default()), taken_elsewhere: 0 });
    }
    show::share_seats(&mut stocked);
    Ok(stocked)
}

/// Returns an item of a sale.
pub fn item(rows: &dyn Read, namespace: &str, sale: &str, id: &str) -> Result<Option<Item>, StoreError> {
    stored::read(rows, "item", &keys::item_of_sale(namespace, sale, id))
}

/// Returns the items of a sale, in the order of their ids.
pub(super) fn items(rows: &dyn Read, namespace: &str, sale: &str) -> Result<Vec<Item>, StoreError> {
    let (from, to) = keys::within_sale(keys::ITEM, namespace, sale);
    stored::scan(rows, "item", &from, &to, usize::MAX)
}

/// Returns at most `max` sales whose ids follow `after`, in order.
pub fn list(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Sale>, StoreError> {
    let (mut from, to) = keys::namespace_range(keys::SALE, namespace);
    if !after.is_empty() {
        from = keys::sale(namespace, after);
        from.push(0);
    }
    stored::scan(rows, "sale", &from, &to, max)
}

/// Returns the namespace and id of at most `max` sales, in any namespace, that match `wanted`.
pub fn everywhere(
    rows: &dyn Read,
    wanted: impl Fn(&Sale) -> bool,
    max: usize,
) -> Result<Vec<(String, String)>, StoreError> {
    let (mut found, mut broken) = (Vec::new(), None);
    if max == 0 {
        return Ok(found);
    }
    rows.scan(&[keys::SALE], &[keys::SALE + 1], &mut |key, value| {
        match stored::decode::<Sale>("sale", value) {
            Ok(sale) if wanted(&sale) => found.push((keys::namespace_of(key), sale.id)),
            Ok(_) => {}
            Err(error) => broken = Some(error),
        }
        if broken.is_some() || found.len() >= max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    broken.map_or(Ok(found), Err)
}

/// Returns an order.
pub fn order(rows: &dyn Read, namespace: &str, sale: &str, id: &str) -> Result<Option<Order>, StoreError> {
    let found = stored::read(rows, "order", &keys::order(namespace, sale, id))?;
    found.map(|order| follow_show(rows, namespace, order)).transpose()
}

/// Gives tickets the [dates](dates::follow) and the show of their item.
fn follow_show(rows: &dyn Read, namespace: &str, mut order: Order) -> Result<Order, StoreError> {
    if let Some(item) = item(rows, namespace, &order.sale, &order.item)? {
        dates::follow(&item, &mut order);
        pools::follow(&item, &mut order);
    }
    Ok(order)
}

/// Returns at most `max` orders of a sale whose ids follow `after`, in order.
pub fn orders(rows: &dyn Read, namespace: &str, sale: &str, after: &str, max: usize) -> Result<Vec<Order>, StoreError> {
    let (mut from, to) = keys::within_sale(keys::ORDER, namespace, sale);
    if !after.is_empty() {
        from = keys::order(namespace, sale, after);
        from.push(0);
    }
    stored::scan(rows, "order", &from, &to, max)?.into_iter().map(|order| follow_show(rows, namespace, order)).collect()
}

/// Returns at most `max` orders that need manual review, by sale and id. They follow the order whose payment id is
/// `after`.
pub fn attention(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Order>, StoreError> {
    let (mut from, to) = keys::namespace_range(keys::ORDER_ATTENTION, namespace);
    if let Some((sale, id)) = subject::order_of(after) {
        from = keys::order_attention(namespace, sale, id);
        from.push(0);
    }
    let (mut found, mut places) = (Vec::new(), Vec::new());
    if max > 0 {
        rows.scan(&from, &to, &mut |key, _| {
            places.push(keys::pair_of(key));
            if places.len() >= max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
    }
    for (sale, id) in places {
        found.extend(order(rows, namespace, &sale, &id)?);
    }
    Ok(found)
}

/// Returns at most `max` orders that a user placed or holds a voucher of, newest first. Unless `before` is 0, they were
/// created before the command with that number.
pub fn of_user(
    rows: &dyn Read,
    namespace: &str,
    user: &str,
    before: u64,
    max: usize,
) -> Result<Vec<Order>, StoreError> {
    let (from, to) = keys::orders_of_user(namespace, user, before);
    let places: Vec<OrderPlace> = stored::scan(rows, "order of a user", &from, &to, max)?;
    let orders = places.iter().map(|place| order(rows, namespace, &place.sale, &place.order));
    Ok(orders.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect())
}

/// A voucher with its order and item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voucher {
    pub order: Order,
    /// The index of the voucher in the order.
    pub place: usize,
    pub item: Item,
}

impl Voucher {
    /// Returns the voucher itself.
    pub fn voucher(&self) -> &super::ordering::order_record::Voucher {
        &self.order.vouchers[self.place]
    }

    pub(super) fn voucher_mut(&mut self) -> &mut super::ordering::order_record::Voucher {
        &mut self.order.vouchers[self.place]
    }

    /// Converts it into the answer to a command.
    pub fn answer(self) -> Answer {
        let voucher = u32::try_from(self.place).unwrap_or(u32::MAX);
        Answer { order: Some(self.order), voucher, item: Some(self.item), ..Answer::default() }
    }
}

/// Returns the voucher whose code has this hash. Fails if the index points to a missing order, item or voucher.
pub fn voucher(rows: &dyn Read, namespace: &str, code: &[u8]) -> Result<Option<Voucher>, StoreError> {
    let place: Option<VoucherPlace> = stored::read(rows, "voucher", &keys::voucher(namespace, code))?;
    let Some(VoucherPlace { sale, order: id, place }) = place else { return Ok(None) };
    let astray = || StoreError(format!("a voucher of order {id:?} of sale {sale:?} is not there"));
    let order = order(rows, namespace, &sale, &id)?.ok_or_else(astray)?;
    if !order.has_vouchers() {
        return Ok(None);
    }
    let item = stored::read(rows, "item", &keys::item_of_sale(namespace, &sale, &order.item))?.ok_or_else(astray)?;
    let place = place as usize;
    if place >= order.vouchers.len() {
        return Err(astray());
    }
    Ok(Some(Voucher { order, place, item }))
}
