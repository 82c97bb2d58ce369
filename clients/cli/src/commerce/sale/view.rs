//! Formats a sale as text.

use prost_types::Timestamp;
use proto::sale::v1::{Availability, Item, Sale, SaleState};
use proto::v1::LocalTime;

use super::line;
use crate::common::failure::Failure;
use crate::common::output::Output;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{duration, money, timestamp};

/// Prints a sale in the chosen format.
pub(super) fn print(out: &mut Output, sale: &Sale) -> Result<(), Failure> {
    let fields = [
        ("ID", escape_controls(&sale.id)),
        ("TITLE", escape_controls(&sale.title)),
        ("STATE", describe_state(sale)),
        ("OPENS", format_absolute_and_relative_time(sale.opens_at, sale.opens_at_local.as_ref())),
        ("CLOSES", format_absolute_and_relative_time(sale.closes_at, sale.closes_at_local.as_ref())),
        ("VERSION", sale.version.to_string()),
        ("LINE", sale.line.as_ref().map(line::format_user_counts).unwrap_or_default()),
        ("OPTIONS", describe_options(sale)),
    ];
    out.print_json_or_fields(sale, &fields)?;
    if out.is_json() {
        return Ok(());
    }
    out.write_line("")?;
    out.write_table(&item_table(&sale.items))?;
    let mut table = Table::new(&["ITEM", "TERMS"]);
    let rows = sale.items.iter().map(|item| [item.id.clone(), describe_terms(item)]);
    rows.filter(|[_, terms]| !terms.is_empty()).for_each(|row| table.add_row(row));
    out.append_table_unless_empty(&table)
}

pub(super) fn table(sales: &[Sale]) -> Table {
    let mut table = Table::new(&["ID", "STATE", "OPENS", "CLOSES", "TITLE"]);
    for sale in sales {
        let opens =
            truncate_to_width(&format_absolute_and_relative_time(sale.opens_at, sale.opens_at_local.as_ref()), 60);
        let closes =
            truncate_to_width(&format_absolute_and_relative_time(sale.closes_at, sale.closes_at_local.as_ref()), 60);
        table.add_row([sale.id.clone(), describe_state(sale), opens, closes, truncate_to_width(&sale.title, 40)]);
    }
    table
}

fn describe_state(sale: &Sale) -> String {
    let state = sale.state().as_str_name().trim_start_matches("SALE_STATE_").to_lowercase();
    match unavailable_reason(sale.availability()) {
        Some(obstacle) if sale.state() == SaleState::Open => format!("{state} ({obstacle})"),
        _ => state,
    }
}

/// Returns the reason why an item cannot be ordered.
pub(super) fn unavailable_reason(availability: Availability) -> Option<&'static str> {
    match availability {
        Availability::Unspecified | Availability::OnSale => None,
        Availability::SoldOut => Some("sold out"),
        Availability::NotOpen => Some("not open yet"),
        Availability::OffSale => Some("off sale"),
        Availability::Begun => Some("show has begun"),
        Availability::Closed => Some("closed"),
    }
}

fn describe_options(sale: &Sale) -> String {
    let line = sale.line.clone().unwrap_or_default();
    // The line is the waiting room. `rejoin_max` limits how often a user whose time is up goes to its end again. With
    // `restrict_reads`, only admitted users can read dates and seats. `rejection_topic` gets triggers that report
    // orders which were rejected, for example as sold out.
    let parts = [
        (line.rejoin_max > 0).then(|| format!("line rejoin {}", line.rejoin_max)),
        line.restrict_reads.then(|| "line restricts reads".to_owned()),
        sale.close_when_sold_out.then(|| "closes when sold out".to_owned()),
        (!sale.rejection_topic.is_empty()).then(|| format!("rejections to {}", escape_controls(&sale.rejection_topic))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// Formats a time as it was given, with its distance from now.
pub(super) fn format_absolute_and_relative_time(at: Option<Timestamp>, local: Option<&LocalTime>) -> String {
    match local {
        Some(local) => {
            format!(
                "{} {} ({})",
                escape_controls(&local.date_time),
                escape_controls(&local.time_zone),
                timestamp::format_relative(at)
            )
        }
        None => timestamp::format_with_relative(at),
    }
}

/// Formats the sum that was spent of an item's gift cards. Empty for other items.
pub(super) fn format_gift_card_spending(item: &Item) -> String {
    if item.gift_card.is_some() || item.spent_won > 0 { money::format_won(item.spent_won) } else { String::new() }
}

fn item_table(items: &[Item]) -> Table {
    let mut table = Table::new(&[
        "ITEM", "PRICE", "FREE", "HELD", "SOLD", "STOCK", "USED", "SPENT", "REQUESTS", "REPEATED", "REFUSED",
    ]);
    for item in items {
        let order_outcomes = item.results.clone().unwrap_or_default();
        // `refused` counts the rejected order requests by reason, and `repeated` the retries of existing orders.
        let rejections: Vec<String> =
            order_outcomes.refused.iter().map(|(reason, count)| format!("{reason} {count}")).collect();
        let obstacle = if item.on_sale() { unavailable_reason(item.availability()) } else { Some("off sale") };
        let obstacle = obstacle.filter(|_| item.availability() != Availability::SoldOut);
        let free = obstacle.map_or_else(|| item.free.to_string(), |obstacle| format!("{} ({obstacle})", item.free));
        table.add_row([
            item.id.clone(),
            if item.price_won == 0 { String::new() } else { money::format_won(item.price_won) },
            free,
            item.held.to_string(),
            item.sold.to_string(),
            item.stock.to_string(),
            // The vouchers that were redeemed, in full or in part.
            item.used.to_string(),
            format_gift_card_spending(item),
            order_outcomes.requests.to_string(),
            order_outcomes.repeated.to_string(),
            rejections.join(", "),
        ]);
    }
    table
}

/// Lists the optional settings of an item that decide about payments, approval and refunds.
fn describe_terms(item: &Item) -> String {
    let cancel_terms = item.cancel_terms.unwrap_or_default();
    // Each step gives the refunded percentage for a number of days before the show.
    let steps: Vec<String> =
        item.refund_steps.iter().map(|step| format!("{}={}", step.days_before, step.percent)).collect();
    let approval = || {
        let within = duration::from_proto(item.approve_within.or(item.pay_within)).unwrap_or_default();
        let denied_approvals = item.results.as_ref().map_or(0, |results| results.rejected);
        format!("approval by {} within {} ({denied_approvals} rejected)", item.approval_topic, duration::format(within))
    };
    let parts = [
        (!item.show.is_empty()).then(|| format!("show {}", item.show)),
        item.starts_at
            .map(|at| format!("starts {}", format_absolute_and_relative_time(Some(at), item.starts_at_local.as_ref()))),
        duration::from_proto(item.duration).map(|length| format!("lasts {}", duration::format(length))),
        (!item.providers.is_empty()).then(|| format!("paid by {}", item.providers.join(" or "))),
        (!item.approval_topic.is_empty()).then(approval),
        (!steps.is_empty()).then(|| format!("refund {}", steps.join(","))),
        // The days after the order in which a cancellation is free.
        cancel_terms.free_days.map(|days| format!("{days} free days")),
        (cancel_terms.fee_won > 0).then(|| format!("fee {}", money::format_won(cancel_terms.fee_won))),
        cancel_terms.not_cancellable.then(|| "not cancellable".to_owned()),
        (!item.description.is_empty()).then(|| format!("\"{}\"", truncate_to_width(&item.description, 40))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Results;

    use super::*;

    #[test]
    fn nothing_looks_on_sale_that_cannot_be_ordered() {
        let sale =
            Sale { state: SaleState::Open.into(), availability: Availability::SoldOut.into(), ..Sale::default() };
        assert_eq!(describe_state(&sale), "open (sold out)");
        let item = Item { free: 5, on_sale: Some(true), availability: Availability::Closed.into(), ..Item::default() };
        assert!(item_table(&[item]).to_string().contains("5 (closed)"));
    }

    #[test]
    fn the_counters_of_an_item_are_in_one_line() {
        let results = Results {
            requests: 103,
            completed: 2,
            repeated: 1,
            refused: [("LIMIT_REACHED".to_owned(), 40), ("SOLD_OUT".to_owned(), 60)].into(),
            ..Results::default()
        };
        let item = Item { id: "coupon".into(), stock: 2, sold: 2, used: 1, results: Some(results), ..Item::default() };
        let off = Item { id: "card".into(), stock: 5, free: 5, price_won: 4_500, spent_won: 700, ..Item::default() };
        let expected = [
            "ITEM    PRICE      FREE          HELD  SOLD  STOCK  USED  SPENT    REQUESTS  REPEATED  REFUSED\n",
            "coupon  -          0             0     2     2      1     -        103       1         ",
            "LIMIT_REACHED 40, SOLD_OUT 60\n",
            "card    4,500 won  5 (off sale)  0     0     5      0     700 won  0         0         -\n",
        ];
        let listed = [Item { on_sale: Some(true), ..item }, Item { on_sale: Some(false), ..off }];
        assert_eq!(item_table(&listed).to_string(), expected.concat());
    }
}
