//! `bosingak sale`: creates, changes and shows sales.
//!
//! A sale offers items, and an order of an item yields vouchers: coupons, tickets or gift cards. A show is one date of
//! a concert, and has an item for each price class.
//!
//! Most modules are commands. `settings` has the options that `put` and `update` share, and `view` formats a sale.
//! `omissions` finds the settings that a `put` would reset by leaving them out. `postponement` asks for confirmation
//! before sold tickets get a later start or expiry.

mod export;
pub mod line;
mod omissions;
pub mod order;
mod postponement;
mod put;
mod refund;
mod refund_all;
mod seats;
mod seats_file;
mod settings;
mod show_prices;
mod shows;
mod top;
mod update;
mod view;
pub mod voucher;

use clap::Subcommand;
use futures::Stream;
use proto::sale::v1::{
    CloseSaleRequest, GetSaleRequest, ListOrdersRequest, ListSalesRequest, OpenSaleRequest, Order, Sale,
};

use crate::common::Context;
use crate::common::failure::Failure;
use crate::common::paging::{self, collect_pages};

#[derive(Subcommand)]
pub enum SaleSubcommand {
    /// Creates a sale, or replaces all its settings. To change only some, use `sale update`.
    Put(Box<put::PutOptions>),
    /// Changes the named settings of a sale and keeps all others, also while it is open.
    Update(Box<update::UpdateOptions>),
    /// Shows a sale with its stock and results.
    Get {
        /// The id of the sale.
        id: String,
    },
    /// Lists sales in order of partition and id.
    List {
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Lists the dates of a concert with their free seats and price classes.
    Shows {
        /// The id of the sale.
        id: String,
        /// Leaves out the dates of which nothing can be ordered now.
        #[arg(long)]
        available: bool,
    },
    /// Shows which seats of an item are free.
    Seats {
        /// The id of the sale.
        id: String,
        /// The id of the item.
        #[arg(long, value_name = "ID")]
        item: String,
        /// Lists the names of the seats instead of the plan.
        #[arg(long)]
        names: bool,
    },
    /// Shows a sale live: orders, rejections, stock, line and payments.
    ///
    /// Ctrl-C ends it. With -o json or jsonl, or if standard output is not a terminal, it prints one snapshot after one
    /// interval.
    Top(top::TopOptions),
    /// Takes items off sale and refunds all their orders in full, as when a show is cancelled. It is safe to run again.
    RefundAll(refund_all::RefundAllOptions),
    /// Opens a sale now. A sale that has closed needs --closes.
    Open {
        /// The id of the sale.
        id: String,
        /// A new closing time: "2027-03-08T12:00 Asia/Seoul", or RFC 3339.
        #[arg(long, value_name = "TIME")]
        closes: Option<String>,
    },
    /// Closes a sale now. Vouchers can still be used.
    Close {
        /// The id of the sale.
        id: String,
    },
}

/// Runs the subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: SaleSubcommand) -> Result<u8, Failure> {
    let sale = match subcommand {
        SaleSubcommand::Put(options) => Some(put::run(context, *options).await?),
        SaleSubcommand::Update(options) => Some(update::run(context, *options).await?),
        SaleSubcommand::Get { id } => Some(get_sale(&context.client, &id).await?),
        SaleSubcommand::Open { id, closes } => {
            let (closes_at, closes_at_local) = settings::parse_absolute_or_local_time("--closes", closes.as_deref())?;
            let request = OpenSaleRequest { sale_id: id, closes_at, closes_at_local, ..Default::default() };
            context.client.send(request).await?.sale
        }
        SaleSubcommand::Close { id } => {
            context.client.send(CloseSaleRequest { sale_id: id, ..Default::default() }).await?.sale
        }
        SaleSubcommand::Shows { id, available } => return shows::run(context, id, available).await,
        SaleSubcommand::Seats { id, item, names } => return seats::run(context, id, item, names).await,
        SaleSubcommand::Top(options) => return top::run(context, options).await,
        SaleSubcommand::RefundAll(options) => return refund_all::run(context, options).await,
        SaleSubcommand::List { limit } => return list(context, limit).await,
    };
    let sale = sale.unwrap_or_default();
    view::print(&mut context.out, &sale)?;
    Ok(0)
}

async fn get_sale(client: &client::Client, id: &str) -> Result<Sale, client::Error> {
    Ok(client.send(GetSaleRequest { sale_id: id.to_owned(), ..Default::default() }).await?.sale.unwrap_or_default())
}

/// Streams the orders of a sale, page by page. `reason` is for the audit log.
fn order_pages(
    client: &client::Client,
    sale_id: &str,
    reason: &str,
) -> impl Stream<Item = Result<Vec<Order>, client::Error>> {
    futures::stream::try_unfold(Some(String::new()), move |token| async move {
        let Some(page_token) = token else { return Ok(None) };
        let page = client
            .send(ListOrdersRequest {
                sale_id: sale_id.to_owned(),
                reason: reason.to_owned(),
                page_size: 1_000,
                page_token,
                ..Default::default()
            })
            .await?;
        Ok(Some((page.orders, Some(page.next_page_token).filter(|token| !token.is_empty()))))
    })
}

/// Returns the ids of `--item`. Fails if there are none, or if the sale lacks one of them.
fn validate_item_ids(sale: &Sale, ids: &[String]) -> Result<Vec<String>, Failure> {
    let item_ids: Vec<&str> = sale.items.iter().map(|item| item.id.as_str()).collect();
    let message = match ids.iter().find(|id| !item_ids.contains(&id.as_str())) {
        Some(id) => format!("the sale has no item {id:?}"),
        None if ids.is_empty() => format!("expected one or more of {}", item_ids.join(", ")),
        None => return Ok(ids.to_vec()),
    };
    Err(Failure::usage("--item", message, "`bosingak sale get ID` lists the items"))
}

/// Returns the ids of the items of a show. As in `sale shows`, an item without a show counts as a show by itself.
fn item_ids_of_show(sale: &Sale, option_name: &str, show: &str) -> Result<Vec<String>, Failure> {
    let price_classes = sale.items.iter().filter(|item| !show.is_empty() && item.show == show);
    let mut ids: Vec<String> = price_classes.map(|item| item.id.clone()).collect();
    if ids.is_empty() && sale.items.iter().any(|item| item.show.is_empty() && item.id == show) {
        ids.push(show.to_owned());
    }
    if ids.is_empty() {
        let message = format!("the sale has no show {show:?}");
        return Err(Failure::usage(option_name, message, "`bosingak sale shows ID` lists the shows"));
    }
    Ok(ids)
}

async fn list(context: &mut Context, limit: paging::LimitOption) -> Result<u8, Failure> {
    let limit = limit.for_output(&context.out);
    let client = context.client.clone();
    let listing = collect_pages(limit, async |page_size, page_token| {
        let request = ListSalesRequest { page_size, page_token, ..Default::default() };
        let page = client.send(request).await?;
        Ok((page.sales, page.next_page_token))
    });
    let (sales, has_more) = listing.await?;
    context.out.print_json_or_table("sales", &sales, view::table)?;
    paging::warn_if_truncated(&context.out, has_more);
    Ok(0)
}
