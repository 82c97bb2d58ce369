//! Warns a seller of the effects that a change of a sale has on its buyers.

use domain::sale::{Answer, FormerDates, Item};

/// Returns a warning for each item whose sold or held tickets got other dates in the sale's current version,
/// and one if the sale is closed because it sold out.
pub(super) fn of_change(answer: &Answer) -> Vec<String> {
    let version = answer.sale.as_ref().map_or(0, |sale| sale.version);
    let items = answer.items.iter().filter_map(|stocked| stocked.item.as_ref());
    let of_items = items.filter_map(|item| Some(of_item(item, item.dates_replaced_by(version)?)));
    let sold_out = answer.sale.iter().filter(|sale| sale.ends_at() < sale.closes_at);
    of_items.chain(sold_out.map(|_| "the sale has sold out, and stays closed until you open it".to_owned())).collect()
}

fn of_item(item: &Item, former: &FormerDates) -> String {
    let change = match (former.starts_at, item.starts_at) {
        _ if former.last_excluded_order != 0 => {
            "its last dates stood for less than an hour, so only the tickets that were ordered in that time keep them"
        }
        (before, now) if before == now => "its validity has changed, but no ticket expires earlier than before",
        (_, 0) => "its start was removed, so its tickets get their first refund step until it has a new one",
        (0, _) => "it now has a start, and a voucher that was bought without one can be cancelled as before",
        (before, now) if now < before => "it starts earlier, but its tickets keep their refunds and their validity",
        _ if former.replaced_at == 0 => "it starts later, and so do the refund deadlines of its tickets, for good",
        _ => "it starts later, and so do the refund deadlines of its tickets, unless you correct it within an hour",
    };
    let told = match item.topic.as_str() {
        "" => "the item has no topic for an event".to_owned(),
        topic => format!("the event item.dates_changed is in the topic {topic}"),
    };
    format!("{:?} has orders: {change}; inform the buyers ({told})", item.id)
}
