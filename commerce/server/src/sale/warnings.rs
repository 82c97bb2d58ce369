//! Warns a seller of the effects that a change of a sale has on its buyers.

use commerce_rules::sale::{Answer, FormerDates, Item};

/// Returns a warning for each item whose sold or held tickets got other dates in the sale's current version,
/// and one if the sale is closed because it sold out.
pub(super) fn change_warnings(sale_with_items: &Answer) -> Vec<String> {
    let version = sale_with_items.sale.as_ref().map_or(0, |sale| sale.version);
    let items = sale_with_items.items.iter().filter_map(|item_stock| item_stock.item.as_ref());
    let item_warnings = items.filter_map(|item| Some(item_warning(item, item.dates_replaced_in_version(version)?)));
    let sold_out = sale_with_items.sale.iter().filter(|sale| sale.effective_closes_at() < sale.closes_at);
    item_warnings
        .chain(sold_out.map(|_| "the sale has sold out, and stays closed until you open it".to_owned()))
        .collect()
}

fn item_warning(item: &Item, former: &FormerDates) -> String {
    // A start time of 0 means that there is none.
    let change = match (former.starts_at, item.starts_at) {
        // The former dates were replaced within an hour, so they count as a mistake. The field is the number of the
        // last order before that mistake, or 0 if there was no mistake.
        _ if former.last_order_before_mistake != 0 => {
            "its last dates stood for less than an hour, so only the tickets that were ordered in that time keep them"
        }
        (before, after) if before == after => "its validity has changed, but no ticket expires earlier than before",
        (_, 0) => "its start was removed, so its tickets get their first refund step until it has a new one",
        (0, _) => "it now has a start, and a voucher that was bought without one can be cancelled as before",
        (before, after) if after < before => "it starts earlier, but its tickets keep their refunds and their validity",
        // The dates were replaced before feature level 5.
        _ if former.replaced_at == 0 => "it starts later, and so do the refund deadlines of its tickets, for good",
        _ => "it starts later, and so do the refund deadlines of its tickets, unless you correct it within an hour",
    };
    let event_hint = match item.topic.as_str() {
        "" => "the item has no topic for an event".to_owned(),
        topic => format!("the event item.dates_changed is in the topic {topic}"),
    };
    format!("{:?} has orders: {change}; inform the buyers ({event_hint})", item.id)
}
