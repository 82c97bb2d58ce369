//! Queries for sales, orders and vouchers.

use business::stored;
use scheduler::store::{Read, StoreError};

use super::command::{Answer, ItemWithCounts};
use super::dates;
use super::ordering::order_record::{Order, OrderLocation, VoucherLocation};
use super::record::{Item, ItemCounts, Sale};
use super::seating::{show, storage_names};
use crate::base::{keys, subject};

/// Returns a sale with its items.
pub fn get_with_items(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Answer>, StoreError> {
    let Some(sale) = stored::read(rows, "sale", &keys::sale(namespace, id))? else { return Ok(None) };
    let items = items_with_counts(rows, namespace, id)?;
    let line_counters = stored::read(rows, "line", &keys::line_counters(namespace, id))?;
    Ok(Some(Answer { sale: Some(sale), items, line_counters, ..Answer::default() }))
}

/// Returns the items of a sale with their counters, in the order of their ids.
pub fn items_with_counts(rows: &dyn Read, namespace: &str, id: &str) -> Result<Vec<ItemWithCounts>, StoreError> {
    let mut stocks = Vec::new();
    for item in items(rows, namespace, id)? {
        let counts: Option<ItemCounts> = stored::read(rows, "counts", &keys::item_counts(namespace, id, &item.id))?;
        stocks.push(ItemWithCounts {
            item: Some(item),
            counts: Some(counts.unwrap_or_default()),
            taken_by_other_price_classes: 0,
        });
    }
    show::set_taken_by_other_price_classes(&mut stocks);
    Ok(stocks)
}

/// Returns an item of a sale.
pub fn get_item(rows: &dyn Read, namespace: &str, sale: &str, id: &str) -> Result<Option<Item>, StoreError> {
    stored::read(rows, "item", &keys::item_of_sale(namespace, sale, id))
}

/// Returns the items of a sale, in the order of their ids.
pub(super) fn items(rows: &dyn Read, namespace: &str, sale: &str) -> Result<Vec<Item>, StoreError> {
    let (from, to) = keys::sale_or_subject_range(keys::ITEM, namespace, sale);
    stored::scan(rows, "item", &from, &to, usize::MAX)
}

/// Returns at most `max` sales whose ids follow `after`, in order.
pub fn list(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Sale>, StoreError> {
    let (mut from, to) = keys::namespace_range(keys::SALE, namespace);
    if !after.is_empty() {
        from = keys::sale(namespace, after);
        // Appending a zero byte gives the smallest key after this one.
        from.push(0);
    }
    stored::scan(rows, "sale", &from, &to, max)
}

/// Returns the namespace and id of at most `max` sales, in any namespace, that match `is_wanted`.
pub fn find_in_all_namespaces(
    rows: &dyn Read,
    is_wanted: impl Fn(&Sale) -> bool,
    max: usize,
) -> Result<Vec<(String, String)>, StoreError> {
    let mut sales = Vec::new();
    let mut decode_error = None;
    if max == 0 {
        return Ok(sales);
    }
    // A key begins with its table's byte, so this range is the whole table.
    rows.scan(&[keys::SALE], &[keys::SALE + 1], &mut |key, value| {
        match stored::decode::<Sale>("sale", value) {
            Ok(sale) if is_wanted(&sale) => sales.push((keys::namespace_of(key), sale.id)),
            Ok(_) => {}
            Err(error) => decode_error = Some(error),
        }
        stored::continue_if(decode_error.is_none() && sales.len() < max)
    })?;
    decode_error.map_or(Ok(sales), Err)
}

/// Returns an order.
pub fn get_order(rows: &dyn Read, namespace: &str, sale: &str, id: &str) -> Result<Option<Order>, StoreError> {
    let stored_order = stored::read(rows, "order", &keys::order(namespace, sale, id))?;
    stored_order.map(|order| update_from_item(rows, namespace, order)).transpose()
}

/// Copies the current [dates](dates::apply_item_dates) and show (the performance) of its item into an order of tickets.
/// They may have changed since the order was stored.
fn update_from_item(rows: &dyn Read, namespace: &str, mut order: Order) -> Result<Order, StoreError> {
    if let Some(item) = get_item(rows, namespace, &order.sale, &order.item)? {
        dates::apply_item_dates(&item, &mut order);
        storage_names::apply_item_show(&item, &mut order);
    }
    Ok(order)
}

/// Returns at most `max` orders of a sale whose ids follow `after`, in order.
pub fn list_orders(
    rows: &dyn Read,
    namespace: &str,
    sale: &str,
    after: &str,
    max: usize,
) -> Result<Vec<Order>, StoreError> {
    let (mut from, to) = keys::sale_or_subject_range(keys::ORDER, namespace, sale);
    if !after.is_empty() {
        from = keys::order(namespace, sale, after);
        from.push(0);
    }
    stored::scan(rows, "order", &from, &to, max)?
        .into_iter()
        .map(|order| update_from_item(rows, namespace, order))
        .collect()
}

/// Returns at most `max` orders that need manual review, by sale and id. They follow the order whose payment id is
/// `after`.
pub fn orders_in_review(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Order>, StoreError> {
    let (mut from, to) = keys::namespace_range(keys::ORDER_NEEDING_REVIEW, namespace);
    if let Some((sale, id)) = subject::parse_sale_and_order(after) {
        from = keys::order_needing_review(namespace, sale, id);
        from.push(0);
    }
    let mut orders = Vec::new();
    let mut order_ids = Vec::new();
    if max > 0 {
        rows.scan(&from, &to, &mut |key, _| {
            // The two texts are the ids of the sale and of the order.
            order_ids.push(keys::two_texts_after_namespace(key));
            stored::continue_if(order_ids.len() < max)
        })?;
    }
    for (sale, id) in order_ids {
        orders.extend(get_order(rows, namespace, &sale, &id)?);
    }
    Ok(orders)
}

/// Returns at most `max` orders that a user placed or holds a voucher of, newest first. Unless `before` is 0, they were
/// created before the command with that generation.
pub fn orders_of_user(
    rows: &dyn Read,
    namespace: &str,
    user: &str,
    before: u64,
    max: usize,
) -> Result<Vec<Order>, StoreError> {
    let (from, to) = keys::orders_of_user_range(namespace, user, before);
    let locations: Vec<OrderLocation> = stored::scan(rows, "order of a user", &from, &to, max)?;
    let orders = locations.iter().map(|location| get_order(rows, namespace, &location.sale, &location.order));
    Ok(orders.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect())
}

/// A voucher with its order and item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoucherWithOrder {
    pub order: Order,
    /// The index of the voucher in the order.
    pub voucher_index: usize,
    pub item: Item,
}

impl VoucherWithOrder {
    /// Returns the voucher itself.
    pub fn voucher(&self) -> &super::ordering::order_record::Voucher {
        &self.order.vouchers[self.voucher_index]
    }

    pub(super) fn voucher_mut(&mut self) -> &mut super::ordering::order_record::Voucher {
        &mut self.order.vouchers[self.voucher_index]
    }

    /// Converts it into the answer to a command.
    pub fn into_answer(self) -> Answer {
        let voucher = u32::try_from(self.voucher_index).unwrap_or(u32::MAX);
        Answer { order: Some(self.order), voucher_index: voucher, item: Some(self.item), ..Answer::default() }
    }
}

/// Returns the voucher whose code has this hash. Fails if the index points to a missing order, item or voucher.
pub fn voucher_by_code_hash(
    rows: &dyn Read,
    namespace: &str,
    code_hash: &[u8],
) -> Result<Option<VoucherWithOrder>, StoreError> {
    let location: Option<VoucherLocation> =
        stored::read(rows, "voucher", &keys::voucher_of_code(namespace, code_hash))?;
    let Some(VoucherLocation { sale, order: id, voucher_index }) = location else { return Ok(None) };
    let dangling_index = || StoreError(format!("a voucher of order {id:?} of sale {sale:?} is not there"));
    let order = get_order(rows, namespace, &sale, &id)?.ok_or_else(dangling_index)?;
    // A code counts as unknown unless its order is completed, cancelled or refunded.
    if !order.is_completed_cancelled_or_refunded() {
        return Ok(None);
    }
    let item =
        stored::read(rows, "item", &keys::item_of_sale(namespace, &sale, &order.item))?.ok_or_else(dangling_index)?;
    let voucher_index = voucher_index as usize;
    if voucher_index >= order.vouchers.len() {
        return Err(dangling_index());
    }
    Ok(Some(VoucherWithOrder { order, voucher_index, item }))
}
