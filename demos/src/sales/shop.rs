//! The steps that all demos of sales share: opening, ordering, paying, a crash, and the checks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use checkers::sales::{Seen, Snapshot};
use client::amount::format_with_commas;
use futures::{StreamExt, stream};
use jiff::Timestamp;
use proto::calls::Request;
use proto::sale::v1::{GetOrderRequest, Order, OrderState, PutSaleRequest, Sale};
use rig::{Rush, World};

const OPENS_AFTER_S: i64 = 600;
const OPEN_FOR_S: i64 = 86_400;
/// The time limit for the outcome of a payment.
const PAID_WITHIN: Duration = Duration::from_secs(90);

/// One sale, and the responses that its users have seen.
pub struct Shop<'a> {
    pub world: &'a mut World,
    pub seen: Seen,
    sale_id: String,
    opens: Timestamp,
}

impl<'a> Shop<'a> {
    /// Creates a sale that opens in ten minutes.
    pub async fn announce(world: &'a mut World, mut sale: Sale) -> Result<Self> {
        println!("Three nodes on a virtual clock, two executors and a fake payment provider.");
        println!("Times are minutes and seconds from the opening of the sale.\n");
        let opens_s = world.clock().now().await?.as_second() + OPENS_AFTER_S;
        sale.opens_at = Some(prost_types::Timestamp { seconds: opens_s, nanos: 0 });
        sale.closes_at = Some(prost_types::Timestamp { seconds: opens_s + OPEN_FOR_S, nanos: 0 });
        let sale_id = sale.id.clone();
        world.client().send(PutSaleRequest { sale: Some(sale), ..Default::default() }).await?;
        Ok(Shop { world, seen: Seen::default(), sale_id, opens: Timestamp::from_second(opens_s)? })
    }

    /// Prints a line of the story with the cluster's time.
    pub async fn narrate(&self, text: &str) -> Result<()> {
        let seconds = self.world.clock().now().await?.as_second() - self.opens.as_second();
        println!("{}{:02}:{:02}  {text}", if seconds < 0 { '-' } else { '+' }, seconds.abs() / 60, seconds.abs() % 60);
        Ok(())
    }

    pub async fn advance_to_opening(&self) -> Result<()> {
        self.world.clock().advance_to(self.opens).await?;
        self.narrate("the sale opens").await
    }

    pub async fn kill_and_restart_nodes(&mut self) -> Result<()> {
        let now = self.world.clock().now().await?;
        self.narrate("all three nodes are killed, and restart from their disks").await?;
        self.world.kill_nodes()?;
        self.world.restart_nodes().await?;
        self.world.at_work().await?;
        self.world.clock().advance_to(now).await?;
        Ok(())
    }

    /// Sends these requests of a rush, and returns the accepted orders by id.
    pub async fn place_orders(&mut self, rush: &Rush, numbers: Range<u64>) -> Result<BTreeMap<String, Order>> {
        let calls = stream::iter(numbers).map(|number| self.world.client().send(rush.request(&self.sale_id, number)));
        let responses: Vec<_> = calls.buffer_unordered(rush.callers).collect().await;
        let requests = format_with_commas(responses.len() as u64);

        let mut orders = BTreeMap::new();
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for response in responses {
            let outcome = match response {
                Ok(response) => {
                    let order = response.order.unwrap_or_default();
                    self.seen.order(&order);
                    if orders.insert(order.id.clone(), order).is_none() { "accepted" } else { "duplicates" }
                }
                Err(error) if has_reason(&error, "LIMIT_REACHED") => "over the user's limit",
                Err(error) if has_reason(&error, "SOLD_OUT") => "sold out",
                Err(error) => return Err(error.into()),
            };
            *counts.entry(outcome).or_default() += 1;
        }

        let counts: Vec<String> =
            counts.into_iter().map(|(outcome, count)| format!("{} {outcome}", format_with_commas(count))).collect();
        self.narrate(&format!("{requests} requests: {}", counts.join(", "))).await?;
        Ok(orders)
    }

    /// Pays by card, and returns the order once the outcome is known.
    pub async fn pay(&self, order: &Order, is_declined: bool) -> Result<Order> {
        let client = self.world.client();
        client.send(self.world.card(order, is_declined)?).await?;
        let request =
            GetOrderRequest { sale_id: self.sale_id.clone(), order_id: order.id.clone(), ..Default::default() };
        let expected = if is_declined { OrderState::Failed } else { OrderState::Completed };
        let settled = || async {
            let order = client.send(request.clone()).await?.order.unwrap_or_default();
            ensure!(order.state() == expected, "{} is {:?}, expected {expected:?}", order.id, order.state());
            Ok(order)
        };
        Ok(harness::wait::until("outcome of a payment", PAID_WITHIN, settled).await?)
    }

    /// Narrates an action, and fails unless its request is rejected for this reason.
    pub async fn expect_rejection(&self, action: &str, request: impl Request, reason: &str) -> Result<()> {
        let Err(error) = self.world.client().send(request).await else { bail!("{action}: expected {reason}") };
        ensure!(has_reason(&error, reason), "{action}: expected {reason}, got: {error}");
        self.narrate(&format!("{action}: rejected with {reason}")).await
    }

    /// Checks the stock, the users' limits, the acknowledged orders and their payments. Returns the sale's state.
    pub async fn check_sale(&self) -> Result<Snapshot> {
        self.world.sound_sale(&self.sale_id, &self.seen).await
    }

    /// Prints the revenue, and fails unless both the ledger and the provider have the expected amount.
    pub async fn check_ledger(&self, expected_won: u64) -> Result<()> {
        let books = self.world.books().await?;
        let (captured_won, refunded_won) = books.theirs;
        let ledger_won = u64::try_from(books.ours.total.unwrap_or_default().delivered_won)?;
        let provider_won = u64::try_from(captured_won - refunded_won)?;
        println!("\nRevenue\n  {} in the ledger, {} at the provider", won(ledger_won), won(provider_won));
        ensure!(books.differences().is_empty(), "the ledgers differ: {:?}", books.differences());
        ensure!(ledger_won == expected_won && provider_won == expected_won, "expected {}", won(expected_won));
        Ok(())
    }
}

pub fn has_reason(error: &client::Error, expected: &str) -> bool {
    error.reason().is_some_and(|reason| reason.as_str() == expected)
}

/// Formats an amount, as in `4,500 won`.
pub fn won(amount: u64) -> String {
    format!("{} won", format_with_commas(amount))
}
