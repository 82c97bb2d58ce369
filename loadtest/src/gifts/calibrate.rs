//! Measures the rate of the fake payment provider alone, which is an upper limit for a run.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fakes::toss::Ledger;
use futures::{StreamExt, TryStreamExt};
use rig::provider_process::ProviderProcess;

use crate::http::Connection;

/// The number of calls in a calibration.
const CALLS: usize = 2_000;
/// The number of connections that carry them.
const CONNECTIONS: usize = 16;
/// The amount of each payment, which is the minimum for cards.
const WON: u64 = 100;
/// The start of each payment's order id.
const PREFIX: &str = "calibration-";
/// The number of customers who pay at once.
const PAYING_MAX: usize = 1_000;

/// A payment that waits for its confirmation.
struct Payment {
    key: String,
    order: String,
    won: u64,
}

/// Confirms payments that belong to no gift, as the executors would. Returns the rate per second.
pub async fn confirms_per_s(providers: &ProviderProcess) -> anyhow::Result<f64> {
    let took = capture(providers, (0..CALLS).map(|number| (format!("{PREFIX}{number}"), WON))).await?;
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = CALLS as f64 / took.max(Duration::from_micros(1)).as_secs_f64();
    Ok(rate)
}

/// Pays for orders, given with their prices in won, and confirms the payments. Returns the time of the confirmations.
pub(super) async fn capture(
    providers: &ProviderProcess,
    orders: impl Iterator<Item = (String, u64)>,
) -> anyhow::Result<Duration> {
    let payments = orders.map(|(order, won)| async move {
        anyhow::Ok(Payment { key: providers.pay(&order, won, false).await?, order, won })
    });
    let payments: Vec<Payment> = futures::stream::iter(payments).buffered(PAYING_MAX).try_collect().await?;
    let address = providers.toss.to_string();
    let began = Instant::now();
    let shares = payments.chunks(payments.len().div_ceil(CONNECTIONS));
    futures::future::try_join_all(shares.map(|share| confirm(&address, share))).await?;
    Ok(began.elapsed())
}

/// Returns the payment provider's ledger, without the payments of the calibration.
pub async fn ledger_of_gifts(providers: &ProviderProcess) -> anyhow::Result<Ledger> {
    let mut ledger = providers.ledger(usize::MAX).await?;
    ledger.captured_won = ledger.captured_won.saturating_sub(CALLS as u64 * WON);
    ledger.payments.retain(|payment| !payment.order_id.starts_with(PREFIX));
    Ok(ledger)
}

/// Confirms payments one at a time on one connection.
async fn confirm(address: &str, payments: &[Payment]) -> anyhow::Result<()> {
    let mut provider = Connection::open(address).await?;
    // Toss Payments expects the key followed by a colon.
    let authorization = format!("Basic {}", BASE64_STANDARD.encode(format!("{}:", fakes::toss::SECRET_KEY)));
    for Payment { key, order, won } in payments {
        let head = hyper::Request::post("/v1/payments/confirm")
            .header("authorization", &authorization)
            .header("idempotency-key", order);
        provider.json(head, &serde_json::json!({ "paymentKey": key, "orderId": order, "amount": won })).await?;
    }
    Ok(())
}
