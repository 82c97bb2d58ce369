//! Finds the items that would give away the seats of a show, by joining it without a price.
//!
//! The server rejects such a change only in a request without a version. The CLI adds versions of its own, so it must
//! make sure that the user has stated the price.

use proto::sale::v1::{Item, Sale};

use crate::common::failure::Failure;

/// Returns the free items of `after` that join a show which has a price in `before`.
pub(super) fn free_items_joining_priced_shows<'a>(before: &Sale, after: &'a Sale) -> Vec<&'a Item> {
    let mut items = Vec::new();
    for item in after.items.iter().filter(|item| item.price_won == 0 && !item.show.is_empty()) {
        let classes: Vec<&Item> = before.items.iter().filter(|old| old.show == item.show).collect();
        let joins = classes.iter().all(|old| old.id != item.id);
        if joins && classes.iter().any(|old| old.price_won > 0) {
            items.push(item);
        }
    }
    items
}

pub(super) fn missing_price_error(item: &Item) -> Failure {
    let Item { id, show, .. } = item;
    let message = format!("the item {id:?} needs a price, because it joins the show {show:?}, which has prices");
    Failure::usage("--price", message, "the same with --price, or with priceWon in a file; 0 makes the item free")
}
