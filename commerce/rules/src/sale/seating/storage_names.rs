//! Lets an item with orders join a *show*, the group of items that are price classes of one performance.
//!
//! The keys of seats and of users' unit counts contain a name ([`Item::storage_name`]), normally that of the show or
//! else of the item. One command cannot move all those rows, so an item that joins a show keeps its old name. Price
//! classes with the same seats use that name too, and the purchase limit per user counts the units under all names of
//! the show.

use std::collections::BTreeSet;

use business::{Detail, Refusal};

use super::show::share_show_and_seats;
use crate::sale::command::ItemWithCounts;
use crate::sale::ordering::order_record::Order;
use crate::sale::record::Item;

/// Sets two fields of the new items of a sale: `original_storage_name`, the name that is kept from before the show, and
/// `other_storage_names`, those of the show's other items. Both stay empty unless an item had orders before it had its
/// show.
pub(crate) fn assign(items: &mut [Item], stored_items: &[ItemWithCounts]) {
    let own_name = |item: &Item| name_to_keep(item, stored_items);
    for index in 0..items.len() {
        let item = &items[index];
        let name_of_same_seats = || items.iter().filter(|other| share_show_and_seats(item, other)).find_map(own_name);
        items[index].original_storage_name =
            own_name(item).or_else(name_of_same_seats).filter(|_| !item.show.is_empty()).unwrap_or_default();
    }
    for index in 0..items.len() {
        let item = &items[index];
        let price_classes = items.iter().filter(|other| !item.show.is_empty() && other.show == item.show);
        let names: BTreeSet<String> = price_classes.map(|other| other.storage_name().into_owned()).collect();
        items[index].other_storage_names = names.into_iter().filter(|name| *name != item.storage_name()).collect();
    }
}

/// Returns the `original_storage_name` that an item needs because of its existing orders, or `None` if it has no
/// orders.
fn name_to_keep(item: &Item, stored_items: &[ItemWithCounts]) -> Option<String> {
    let with_orders =
        stored_items.iter().filter(|old| old.counts.as_ref().is_some_and(|counts| counts.orders_placed > 0));
    let old = with_orders.filter_map(|old| old.item.as_ref()).find(|old| old.id == item.id)?;
    Some(if old.show.is_empty() { old.id.clone() } else { old.original_storage_name.clone() })
}

/// Rejects price classes with the same seats that have sold them independently.
pub(crate) fn reject_independently_sold_seats(items: &[Item]) -> Result<(), Refusal> {
    for item in items {
        if let Some(other) =
            items.iter().find(|other| share_show_and_seats(item, other) && other.storage_name() != item.storage_name())
        {
            let text = format!(
                "{:?} and {:?} have the same seats, and separate orders for them: they cannot share the show {:?}",
                item.id, other.id, item.show
            );
            return Err(Refusal::from_public_reason("WRONG_STATE", text, [Detail::text("item", &item.id)]));
        }
    }
    Ok(())
}

/// Gives an order the show that its item got later.
pub(crate) fn apply_item_show(item: &Item, order: &mut Order) {
    if !item.original_storage_name.is_empty() {
        order.show = item.show.clone();
        order.original_storage_name = item.original_storage_name.clone();
    }
}
