//! `bosingak sale refund-all`: a show is called off. All progress is in the cluster, so the command can be killed and run again.

use std::time::{Duration, Instant};

use client::{Client, Reason};
use futures::{StreamExt, TryStreamExt};
use proto::sale::v1::{CancelOrderRequest, Item, Order, OrderState, PutSaleRequest, Sale};

use crate::confirm::Confirm;
use crate::context::Context;
use crate::failure::Failure;
use crate::output::remark;

/// Cancellations under way at a time.
const AT_ONCE: usize = 16;
/// The pause before orders are listed again.
const PAUSE: Duration = Duration::from_millis(500);

/// Which orders.
#[derive(clap::Args)]
pub struct Options {
    /// Of which sale.
    id: String,
    /// Of which item.
    #[arg(long, value_name = "ID")]
    item: String,
    #[command(flatten)]
    confirm: Confirm,
}

pub(super) async fn run(context: &mut Context, options: Options) -> Result<u8, Failure> {
    let (client, Options { id, item, confirm }) = (&context.client, options);
    let mut sale = super::get(client, &id).await?;
    let found = find(&mut sale, &item)?;
    confirm.ask(&format!("cancelling all {} orders of {item}", live(found)))?;
    if found.on_sale.replace(false) != Some(false) {
        client.send(PutSaleRequest { expected_version: sale.version, sale: Some(sale), ..Default::default() }).await?;
    }
    let (mut cancelled, mut progressed) = (0, Instant::now());
    // An order that is being paid can be cancelled only when that is over.
    while let left @ 1.. = live(find(&mut super::get(client, &id).await?, &item)?) {
        if progressed.elapsed() > client.policy().total {
            let message =
                format!("{cancelled} orders were cancelled; {left} are left, whose payments have no result yet");
            return Err(Failure::error(message).or_hint("the same command again later"));
        }
        let mut pages = std::pin::pin!(super::orders(client, &id));
        while let Some(page) = pages.try_next().await? {
            if let count @ 1.. = cancel(client, page, &item).await? {
                (cancelled, progressed) = (cancelled + count, Instant::now());
                remark(context.out.format, &format!("{cancelled} cancelled"));
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    if context.out.is_json() {
        return context.out.json(&serde_json::json!({ "cancelled": cancelled })).map(|()| 0);
    }
    context.out.line(&format!("{item} is off sale, and {cancelled} orders were cancelled in full. None is left."))?;
    remark(context.out.format, "refunds that the provider refuses show up in `bosingak order list --attention`");
    Ok(0)
}

fn find<'a>(sale: &'a mut Sale, item: &str) -> Result<&'a mut Item, Failure> {
    let missing =
        || Failure::usage("--item", format!("the sale has no item {item:?}"), "`bosingak sale get ID` lists them");
    sale.items.iter_mut().find(|one| one.id == item).ok_or_else(missing)
}

fn live(item: &Item) -> u64 {
    item.results.as_ref().map_or(0, |results| results.pending + results.completed)
}

/// Cancels those of an item, and says how many.
async fn cancel(client: &Client, mut orders: Vec<Order>, item: &str) -> Result<u64, client::Error> {
    orders
        .retain(|order| order.item_id == item && matches!(order.state(), OrderState::Pending | OrderState::Completed));
    let calls = futures::stream::iter(orders).map(|order| {
        client.send(CancelOrderRequest {
            sale_id: order.sale_id,
            order_id: order.id,
            in_full: true,
            ..Default::default()
        })
    });
    let (mut answers, mut count) = (calls.buffer_unordered(AT_ONCE), 0);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(_) => count += 1,
            // It is being paid, or has just failed.
            Err(error) if matches!(error.reason(), Some(Reason::WrongState)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(count)
}
