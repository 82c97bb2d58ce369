//! Closes a sale that has the setting `close_when_sold_out`, as soon as no unit is free or held by a pending order. The
//! sale's settings and version stay the same, so a repeated `PutSale` does not reopen it.

use business::Context;
use scheduler::domain::DomainError;

use super::command::ItemWithCounts;
use super::ordering::order_record::Order;
use super::ordering::transition;
use super::record::{ItemCounts, Sale, State};
use super::{manage, read};
use crate::base::keys;

/// Returns whether an open sale must close now because its stored items are sold out.
///
/// An item that is off sale keeps the sale open while it has units, because the seller may release them later. A sale
/// without orders may still be waiting for its stock.
pub(super) fn should_close(cx: &Context, sale: &Sale) -> Result<bool, DomainError> {
    if !sale.close_when_sold_out || sale.state(cx.now()) != State::Open {
        return Ok(false);
    }
    let items = read::items_with_counts(cx, cx.namespace(), &sale.id)?;
    let counts = || items.iter().filter_map(|stock| stock.counts.as_ref());
    let is_unavailable = |stock: &ItemWithCounts| {
        stock.free_units() == 0 || stock.item.as_ref().is_some_and(|item| item.has_show_begun(cx.now()))
    };
    Ok(items.iter().all(is_unavailable)
        && counts().all(|counts| counts.held_units == 0)
        && counts().any(|counts| counts.sold_units > 0))
}

/// Closes the sale if this order, which is now complete, has sold it out.
pub(super) fn close_sale_if_sold_out(cx: &mut Context, order: &Order) -> Result<(), DomainError> {
    let sale = manage::require_sale(cx, &order.sale)?;
    if !sale.close_when_sold_out {
        return Ok(());
    }
    // If this item still has units, the other items need not be read. But the items of a show (a performance) are price
    // classes that share its seats, so one item's counters cannot prove that seats are left.
    let key = keys::item_counts(cx.namespace(), &order.sale, &order.item);
    let item = transition::item_of(cx, order)?;
    let counts = cx.get::<ItemCounts>("counts", &key)?.unwrap_or_default();
    let has_unsold_units = counts.held_units > 0 || (item.show.is_empty() && counts.free_units(item.stock) > 0);
    if has_unsold_units || !should_close(cx, &sale)? {
        return Ok(());
    }
    cx.put(&keys::sale(cx.namespace(), &order.sale), &Sale { closed_as_sold_out_at: cx.now().as_millis(), ..sale })
}
