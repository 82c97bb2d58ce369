//! `bosingak sale refund-all`: cancels and refunds all orders of a cancelled show. A show is one performance, with an
//! item for each price class.
//!
//! The cluster holds all progress, so the command can be killed and run again.

use std::time::{Duration, Instant};

use client::Client;
use futures::{StreamExt, TryStreamExt};
use proto::sale::v1::{CancelOrderRequest, Order, OrderState, Sale, Voucher, VoucherState};

use super::order::is_voucher_used;
use super::update;
use crate::common::failure::Failure;
use crate::common::output::{print_note, warn};
use crate::common::{ConfirmOption, Context, money, plural};

/// The number of cancellations in flight.
const CONCURRENT_CANCELLATIONS: usize = 16;
/// The pause before orders are listed again.
const RELIST_DELAY: Duration = Duration::from_millis(500);
/// The reason with which the orders are listed, for the audit log.
const LISTING_REASON: &str = "sale refund-all";

#[derive(clap::Args)]
pub struct RefundAllOptions {
    /// The id of the sale.
    id: String,
    /// The items, separated by commas.
    #[arg(long, value_name = "IDS", value_delimiter = ',', required_unless_present = "show")]
    item: Vec<String>,
    /// All items of this show.
    #[arg(long, value_name = "ID", conflicts_with = "item")]
    show: Option<String>,
    /// The reason, for the audit log. Do not put a name or an address into it.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    confirm: ConfirmOption,
}

/// A count of orders, and the sum of their refunds.
#[derive(Default)]
struct RefundTotal {
    orders: u64,
    refund_won: u64,
}

/// The effect that the command would have now.
#[derive(Default)]
struct RefundPreview {
    total: RefundTotal,
    /// The number of used vouchers that it would revoke.
    used_vouchers: usize,
}

/// Runs the command, and returns the exit code.
pub(super) async fn run(context: &mut Context, options: RefundAllOptions) -> Result<u8, Failure> {
    let client = &context.client;
    let RefundAllOptions { id, item, show, reason, confirm } = options;
    let sale = super::get_sale(client, &id).await?;
    let items = match show {
        Some(show) => super::item_ids_of_show(&sale, "--show", &show)?,
        None => super::validate_item_ids(&sale, &item)?,
    };
    let item_names = items.join(", ");
    if let Some(show) = partly_covered_show(&sale, &items) {
        warn(context.out.format, &format!("the show has other items too; --show {show} covers them all"));
    }
    let RefundPreview { total: RefundTotal { orders, refund_won }, used_vouchers } =
        preview(client, &id, &items).await?;
    let sum = money::format_won(refund_won);
    let orders = plural(orders, "order");
    let used_vouchers = plural(used_vouchers, "used voucher");
    confirm.require_confirmation(&format!(
        "cancelling all {orders} of {item_names}, with {used_vouchers}, and refunding {sum}"
    ))?;
    let take_off_sale = |sale: &mut Sale| {
        sale.items.iter_mut().filter(|item| items.contains(&item.id)).for_each(|item| item.on_sale = Some(false));
        Ok(())
    };
    update::read_modify_write(client, &id, take_off_sale).await?;
    let RefundTotal { orders, refund_won } = cancel_all(context, &id, &items, &reason.unwrap_or_default()).await?;
    if context.out.is_json() {
        return context
            .out
            .write_json(&serde_json::json!({ "cancelled": orders, "refundWon": refund_won }))
            .map(|()| 0);
    }
    let is_or_are = if items.len() == 1 { "is" } else { "are" };
    let orders = if orders == 1 { "1 order was".to_owned() } else { format!("{orders} orders were") };
    context
        .out
        .write_line(&format!("{item_names} {is_or_are} off sale, and {orders} cancelled in full. None is left."))?;
    context.out.write_line(&format!("The refunds amount to {}.", money::format_won(refund_won)))?;
    print_note(context.out.format, "refunds that the provider rejects show up in `bosingak order list --attention`");
    Ok(0)
}

/// Returns a show that has items both among `items` and outside them.
fn partly_covered_show<'a>(sale: &'a Sale, items: &[String]) -> Option<&'a str> {
    let shows = |is_covered: bool| {
        let matching = sale.items.iter().filter(|item| !item.show.is_empty() && items.contains(&item.id) == is_covered);
        matching.map(|item| item.show.as_str()).collect::<Vec<_>>()
    };
    let uncovered_shows = shows(false);
    shows(true).into_iter().find(|show| uncovered_shows.contains(show))
}

async fn preview(client: &Client, sale: &str, items: &[String]) -> Result<RefundPreview, client::Error> {
    let mut preview = RefundPreview::default();
    let mut pages = std::pin::pin!(super::order_pages(client, sale, LISTING_REASON));
    while let Some(page) = pages.try_next().await? {
        for order in page.iter().filter(|order| must_cancel(order, items)) {
            preview.total.orders += 1;
            preview.total.refund_won += full_refund(order);
            preview.used_vouchers += unrevoked_vouchers(order).filter(|voucher| is_voucher_used(voucher)).count();
        }
    }
    Ok(preview)
}

/// Cancels orders until none is left. Fails if it makes no progress within the timeout.
async fn cancel_all(context: &Context, sale: &str, items: &[String], reason: &str) -> Result<RefundTotal, Failure> {
    let client = &context.client;
    let mut total = RefundTotal::default();
    let mut last_progress = Instant::now();
    // An order that is being paid can be cancelled only when its payment has a result.
    while let left @ 1.. = count_orders_to_cancel(&super::get_sale(client, sale).await?, items) {
        // `total` is the client's time limit for one call with all its retries.
        if last_progress.elapsed() > client.policy().total {
            let cancelled = total.orders;
            let message =
                format!("{cancelled} orders were cancelled; {left} are left, whose payments have no result yet");
            return Err(Failure::error(message).with_hint_if_missing("the same command again later"));
        }
        let mut pages = std::pin::pin!(super::order_pages(client, sale, LISTING_REASON));
        while let Some(mut page) = pages.try_next().await? {
            page.retain(|order| must_cancel(order, items));
            let cancelled_before_page = total.orders;
            cancel_orders(client, page, reason, &mut total).await?;
            if total.orders > cancelled_before_page {
                last_progress = Instant::now();
                print_note(context.out.format, &format!("{} cancelled", total.orders));
            }
        }
        tokio::time::sleep(RELIST_DELAY).await;
    }
    Ok(total)
}

async fn cancel_orders(
    client: &Client,
    orders: Vec<Order>,
    reason: &str,
    total: &mut RefundTotal,
) -> Result<(), client::Error> {
    let calls = futures::stream::iter(orders).map(|order| async move {
        let request = CancelOrderRequest {
            sale_id: order.sale_id,
            order_id: order.id,
            // Ignores the cancellation terms, and also cancels used vouchers.
            in_full: true,
            reason: reason.to_owned(),
            ..Default::default()
        };
        let cancelled_order = client.send(request).await?.order.unwrap_or_default();
        Ok::<_, client::Error>(cancelled_order.refund_won.saturating_sub(order.refund_won))
    });
    let mut responses = calls.buffer_unordered(CONCURRENT_CANCELLATIONS);
    while let Some(response) = responses.next().await {
        match response {
            Ok(won) => {
                total.orders += 1;
                total.refund_won += won;
            }
            // The order is being paid, has just failed, or its gift card was just used. `cancel_all` lists it again.
            Err(error)
                if matches!(error.reason().map(|code| code.as_str()), Some("WRONG_STATE" | "REFUND_CHANGED")) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn count_orders_to_cancel(sale: &Sale, items: &[String]) -> u64 {
    let order_counts =
        sale.items.iter().filter(|item| items.contains(&item.id)).filter_map(|item| item.results.as_ref());
    order_counts.map(|results| results.pending + results.completed).sum()
}

fn must_cancel(order: &Order, items: &[String]) -> bool {
    items.contains(&order.item_id) && matches!(order.state(), OrderState::Pending | OrderState::Completed)
}

fn unrevoked_vouchers(order: &Order) -> impl Iterator<Item = &Voucher> {
    order.vouchers.iter().filter(|voucher| voucher.state() != VoucherState::Revoked)
}

/// Returns the refund of a cancellation in full. Computing it here avoids one QuoteCancel call per order.
fn full_refund(order: &Order) -> u64 {
    let unit_won = order.price_won / u64::from(order.units.max(1));
    // Only a gift card has a `value_won`. It refunds no more than its balance.
    let unit_refund =
        |voucher: &Voucher| if voucher.value_won > 0 { voucher.balance_won.min(unit_won) } else { unit_won };
    unrevoked_vouchers(order).map(unit_refund).sum::<u64>().min(order.price_won.saturating_sub(order.refund_won))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_refund_is_what_is_left_of_the_price() {
        let ticket = |state: VoucherState| Voucher { state: state.into(), ..Voucher::default() };
        let card = |balance_won| Voucher { value_won: 500, balance_won, ..ticket(VoucherState::Issued) };
        let [issued, used_vouchers, revoked] =
            [VoucherState::Issued, VoucherState::Used, VoucherState::Revoked].map(ticket);
        for (what, price_won, refund_won, vouchers, expected) in [
            ("unpaid", 1_000, 0, vec![], 0),
            ("a used ticket", 1_000, 0, vec![issued.clone(), used_vouchers], 1_000),
            ("an earlier fee is kept", 1_000, 400, vec![issued.clone(), revoked], 500),
            ("an operator has refunded a part", 1_000, 300, vec![issued.clone(), issued], 700),
            ("a spent card", 1_000, 0, vec![card(500), card(50)], 550),
            ("cards that were given by hand", 0, 0, vec![card(500), card(500)], 0),
        ] {
            let order = Order { units: 2, price_won, refund_won, vouchers, ..Order::default() };
            assert_eq!(full_refund(&order), expected, "{what}");
        }
    }
}
