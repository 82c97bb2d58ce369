//! Protects the prices and the waiting line of a sale that has orders.
//!
//! `PutSale` replaces the whole sale, and the protocol cannot distinguish a price of 0 from an omitted one. A program
//! that sends only a new stock would therefore give the stock away. A caller that means to remove a price or the line
//! shows this with `expected_version`, which it can know only by reading the sale.

use node::error::Error;
use proto::sale::v1::{Item, PutSaleRequest, Sale};

/// Rejects a request without a precondition that would remove a price or the waiting line, if `stored` has orders.
pub(crate) fn check_omissions(request: &PutSaleRequest, stored: Option<&Sale>) -> Result<(), Error> {
    let (Some(new), Some(stored)) = (&request.sale, stored) else { return Ok(()) };
    if request.expected_version != 0 || request.create_only || !stored.items.iter().any(has_orders) {
        return Ok(());
    }
    let advice = "because the sale has orders; to go without, set expected_version to the sale's version";
    if let Some(index) = new.items.iter().position(|item| loses_price(item, &stored.items)) {
        return Err(Error::invalid(format!("sale.items[{index}].price_won"), format!("expected a price, {advice}")));
    }
    if new.line.is_none() && stored.line.is_some() {
        return Err(Error::invalid("sale.line", format!("expected a waiting line, {advice}")));
    }
    Ok(())
}

fn has_orders(item: &Item) -> bool {
    let Some(results) = &item.results else { return false };
    results.completed + results.pending + results.failed + results.cancelled > 0
}

/// Returns whether an item makes units free that have a price: its own, or the seats of a show that it joins.
fn loses_price(new: &Item, stored: &[Item]) -> bool {
    if new.price_won > 0 {
        return false;
    }
    let old = stored.iter().find(|old| old.id == new.id);
    let joins_show = !new.show.is_empty() && old.is_none_or(|old| old.show != new.show);
    let show_has_price = stored.iter().any(|class| class.show == new.show && class.price_won > 0);
    old.is_some_and(|old| old.price_won > 0) || joins_show && show_has_price
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Results;

    use super::*;

    /// Returns a sale whose items have this many orders. Each item is its id, its show and its price.
    fn sale(items: &[(&str, &str, u64)], completed: u64) -> Sale {
        let item = |&(id, show, price_won): &(&str, &str, u64)| Item {
            id: id.into(),
            show: show.into(),
            price_won,
            results: Some(Results { completed, ..Results::default() }),
            ..Item::default()
        };
        Sale { items: items.iter().map(item).collect(), ..Sale::default() }
    }

    #[test]
    fn units_that_have_a_price_do_not_become_free() {
        let stored = [("mug", "", 12_000), ("flyer", "", 0), ("adult", "sat", 50_000), ("baby", "sat", 0)];
        for (item, is_accepted) in [
            (("mug", "", 0), false),
            (("mug", "", 1), true),
            (("flyer", "", 0), true),
            (("sticker", "", 0), true),
            (("adult", "sat", 0), false),
            (("baby", "sat", 0), true),
            (("child", "sat", 0), false),
            (("flyer", "sat", 0), false),
            (("child", "sun", 0), true),
        ] {
            let request = PutSaleRequest { sale: Some(sale(&[item], 0)), ..Default::default() };
            assert_eq!(check_omissions(&request, Some(&sale(&stored, 1))).is_ok(), is_accepted, "{item:?}");
            assert!(check_omissions(&request, Some(&sale(&stored, 0))).is_ok(), "{item:?} without orders");
        }
    }
}
