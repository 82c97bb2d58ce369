//! `bosingak sale`: what is on sale, from when to when, and what became of it.

mod export;
pub mod line;
pub mod order;
mod put;
mod refund_all;
mod seats;
mod top;
pub mod voucher;

use clap::Subcommand;
use futures::Stream;
use prost_types::Timestamp;
use proto::sale::v1::{
    CloseSaleRequest, GetSaleRequest, Item, ListOrdersRequest, ListSalesRequest, OpenSaleRequest, Order,
    PutSaleRequest, Sale,
};
use proto::v1::LocalTime;

use crate::context::Context;
use crate::failure::Failure;
use crate::output::{Format, remark};
use crate::table::{Table, clean, cut};
use crate::{json, moment, money};

/// What can be done with sales.
#[derive(Subcommand)]
pub enum Verb {
    /// Creates a sale or changes it, also while it is open. Orders stay as they are.
    Put(Box<put::PutOptions>),
    /// Shows one sale with its stock and results.
    Get {
        /// Which.
        id: String,
    },
    /// Lists sales in order of partition and id.
    List {
        /// At most this many; 0 is all.
        #[arg(long, default_value_t = 1_000, value_name = "N")]
        limit: usize,
    },
    /// Shows which seats of an item are free.
    Seats {
        /// Of which sale.
        id: String,
        /// Of which item.
        #[arg(long, value_name = "ID")]
        item: String,
    },
    /// Shows a sale as it goes: orders, refusals, stock, line and payments. Ctrl-C ends it.
    Top(top::Options),
    /// Takes an item off sale and cancels all its orders in full, as when a show is called off. It can be repeated.
    RefundAll(refund_all::Options),
    /// Opens a sale now.
    Open {
        /// Which.
        id: String,
        /// When it closes, if that is to change: "2027-03-08T12:00 Asia/Seoul", or RFC 3339.
        #[arg(long, value_name = "TIME")]
        closes: Option<String>,
    },
    /// Closes a sale now. Vouchers can still be used.
    Close {
        /// Which.
        id: String,
    },
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let sale = match verb {
        Verb::Put(options) => {
            let request = PutSaleRequest {
                expected_version: options.expected,
                sale: Some(put::sale(*options)?),
                ..Default::default()
            };
            context.client.send(request).await?.sale
        }
        Verb::Get { id } => Some(get(&context.client, &id).await?),
        Verb::Open { id, closes } => {
            let (closes_at, closes_at_local) = put::time("--closes", closes.as_deref())?;
            let request = OpenSaleRequest { sale_id: id, closes_at, closes_at_local, ..Default::default() };
            context.client.send(request).await?.sale
        }
        Verb::Close { id } => context.client.send(CloseSaleRequest { sale_id: id, ..Default::default() }).await?.sale,
        Verb::Seats { id, item } => return seats::run(context, id, item).await,
        Verb::Top(options) => return top::run(context, options).await,
        Verb::RefundAll(options) => return refund_all::run(context, options).await,
        Verb::List { limit } => return list(context, limit).await,
    };
    let sale = sale.unwrap_or_default();
    if context.out.is_json() {
        context.out.message(&sale)?
    } else {
        show(context, &sale)?
    }
    Ok(0)
}

async fn get(client: &client::Client, id: &str) -> Result<Sale, client::Error> {
    Ok(client.send(GetSaleRequest { sale_id: id.to_owned(), ..Default::default() }).await?.sale.unwrap_or_default())
}

/// The orders of a sale, page by page.
fn orders(client: &client::Client, sale: &str) -> impl Stream<Item = Result<Vec<Order>, client::Error>> {
    futures::stream::try_unfold(Some(String::new()), move |token| async move {
        let Some(page_token) = token else { return Ok(None) };
        let page = client
            .send(ListOrdersRequest { sale_id: sale.to_owned(), page_size: 1_000, page_token, ..Default::default() })
            .await?;
        Ok(Some((page.orders, Some(page.next_page_token).filter(|token| !token.is_empty()))))
    })
}

fn show(context: &mut Context, sale: &Sale) -> Result<(), Failure> {
    for (name, text) in [
        ("ID", clean(&sale.id)),
        ("STATE", state(sale)),
        ("OPENS", said(sale.opens_at, sale.opens_at_local.as_ref())),
        ("CLOSES", said(sale.closes_at, sale.closes_at_local.as_ref())),
        ("VERSION", sale.version.to_string()),
    ] {
        context.out.line(&format!("{name:<12} {text}"))?;
    }
    if let Some(line) = &sale.line {
        context.out.line(&format!("{:<12} {}", "LINE", line::counts(line)))?;
    }
    context.out.line("")?;
    context.out.table(&items(&sale.items))
}

fn state(sale: &Sale) -> String {
    sale.state().as_str_name().trim_start_matches("SALE_STATE_").to_lowercase()
}

/// As it was given, and how far that is.
fn said(at: Option<Timestamp>, local: Option<&LocalTime>) -> String {
    match local {
        Some(local) => format!("{} {} ({})", clean(&local.date_time), clean(&local.time_zone), moment::relative(at)),
        None => moment::both(at),
    }
}

fn items(items: &[Item]) -> Table {
    let mut table = Table::new(&["ITEM", "PRICE", "FREE", "HELD", "SOLD", "STOCK", "REQUESTS", "REPEATED", "REFUSED"]);
    for item in items {
        let results = item.results.clone().unwrap_or_default();
        let refused: Vec<String> = results.refused.iter().map(|(reason, count)| format!("{reason} {count}")).collect();
        let free = if item.on_sale() { item.free.to_string() } else { format!("{} (off sale)", item.free) };
        table.row([
            item.id.clone(),
            if item.price_won == 0 { String::new() } else { money::price(item.price_won) },
            free,
            item.held.to_string(),
            item.sold.to_string(),
            item.stock.to_string(),
            results.requests.to_string(),
            results.repeated.to_string(),
            refused.join(", "),
        ]);
    }
    table
}

async fn list(context: &mut Context, limit: usize) -> Result<u8, Failure> {
    let client = context.client.clone();
    let found = pages(limit, async |page_size, page_token| {
        let request = ListSalesRequest { page_size, page_token, ..Default::default() };
        let page = client.send(request).await?;
        Ok((page.sales, page.next_page_token))
    });
    let (sales, more) = found.await?;
    if context.out.format == Format::Table {
        let mut table = Table::new(&["ID", "STATE", "OPENS", "CLOSES"]);
        for sale in &sales {
            let times = [
                said(sale.opens_at, sale.opens_at_local.as_ref()),
                said(sale.closes_at, sale.closes_at_local.as_ref()),
            ];
            let [opens, closes] = times.map(|time| cut(&time, 60));
            table.row([sale.id.clone(), state(sale), opens, closes]);
        }
        context.out.table(&table)?;
    } else {
        let values: Result<Vec<_>, _> = sales.iter().map(json::value).collect();
        context.out.list("sales", values?, None)?;
    }
    remark_more(context, more);
    Ok(0)
}

/// At most `limit` items of a list, 0 being all, and whether there are more.
async fn pages<T>(
    limit: usize,
    mut page: impl AsyncFnMut(u32, String) -> Result<(Vec<T>, String), client::Error>,
) -> Result<(Vec<T>, bool), Failure> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    let (mut items, mut token) = (Vec::new(), String::new());
    loop {
        let (mut more, next) = page(u32::try_from(limit).unwrap_or(1_000).min(1_000), token).await?;
        items.append(&mut more);
        if items.len() >= limit || next.is_empty() {
            let cut_off = items.len() > limit || !next.is_empty();
            items.truncate(limit);
            return Ok((items, cut_off));
        }
        token = next;
    }
}

fn remark_more(context: &Context, more: bool) {
    if more {
        remark(context.out.format, "there may be more: --limit 0 for all");
    }
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Results;

    use super::*;

    #[test]
    fn what_became_of_an_item_is_in_one_line() {
        let results = Results {
            requests: 103,
            completed: 2,
            repeated: 1,
            refused: [("LIMIT_REACHED".to_owned(), 40), ("SOLD_OUT".to_owned(), 60)].into(),
            ..Results::default()
        };
        let item = Item { id: "coupon".into(), stock: 2, sold: 2, results: Some(results), ..Item::default() };
        let off =
            Item { id: "tea".into(), stock: 5, free: 5, price_won: 4_500, on_sale: Some(false), ..Item::default() };
        let expected = "ITEM    PRICE      FREE          HELD  SOLD  STOCK  REQUESTS  REPEATED  REFUSED\n\
                        coupon  -          0             0     2     2      103       1         LIMIT_REACHED 40, SOLD_OUT 60\n\
                        tea     4,500 won  5 (off sale)  0     0     5      0         0         -\n";
        let item = Item { on_sale: Some(true), ..item };
        assert_eq!(items(&[item, off]).to_string(), expected);
    }
}
