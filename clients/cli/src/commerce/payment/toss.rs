//! Fetches the list of transactions from Toss Payments, and adds them up to a [`Statement`]: the amounts that the
//! provider has captured and refunded for each order.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::time::{Duration, SystemTime};

use executor::providers::payment::{PaymentProvider, PaymentRef, QueryOutcome};
use executor::providers::toss::{Config, Toss, Transaction};
use futures::{StreamExt, TryStreamExt};

use super::statement::{Amounts, ListedPayment, Statement};
use super::transactions::{self, TransactionRow};
use crate::common::failure::Failure;

/// Toss Payments can take 60 seconds for a page.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The pauses before the retries of a failed call.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];
/// The number of payments that are queried concurrently.
const CONCURRENT_QUERIES: usize = 4;

/// Returns the current amounts of every payment that has had a transaction since that time.
pub async fn fetch(key_file: &Path, url: &str, since: SystemTime) -> Result<Statement, Failure> {
    let mut config = Config::new(key_file);
    config.endpoint.base_url = url.to_owned();
    config.endpoint.timeout = TIMEOUT;
    let toss = Toss::new(&config).map_err(|error| match error.field {
        "secret_key_file" => Failure::usage("--toss-key-file", error.message, "a file with the secret key"),
        _ => Failure::usage("--toss-url", error.message, "leave this option out"),
    })?;
    fetch_statement(&toss, since).await.map_err(|error| Failure::error(format!("Toss Payments: {error}")))
}

async fn fetch_statement(toss: &Toss, since: SystemTime) -> Result<Statement, String> {
    let transactions = fetch_transactions(toss, since).await?;
    // The capture and earlier refunds may be older than the list, so the totals come from the payment itself.
    let partly_refunded: BTreeMap<String, String> = transactions
        .iter()
        .filter(|transaction| transaction.status == "PARTIAL_CANCELED" && transaction.currency == "KRW")
        .map(|transaction| (transaction.order_id.clone(), transaction.payment_key.clone()))
        .collect();
    let mut statement = transactions::sum_by_order(transactions.into_iter().map(TransactionRow::from))?;
    let mut totals = futures::stream::iter(partly_refunded)
        .map(async |(id, key)| {
            with_retries(|| query_amounts(toss, &id, &key)).await.map(|amounts| (id.clone(), amounts))
        })
        .buffer_unordered(CONCURRENT_QUERIES);
    while let Some((id, amounts)) = totals.try_next().await? {
        statement.payments.insert(id, ListedPayment::FullHistory(amounts));
    }
    Ok(statement)
}

async fn fetch_transactions(toss: &Toss, since: SystemTime) -> Result<Vec<Transaction>, String> {
    let mut transactions = Vec::<Transaction>::new();
    let mut seen_cursors = HashSet::new();
    let now = SystemTime::now();
    loop {
        let cursor = transactions.last().map(|last| last.transaction_key.clone());
        if !seen_cursors.insert(cursor.clone()) {
            return Err("the list of transactions repeats a page".to_owned());
        }
        let page = with_retries(|| toss.transactions(since, now, cursor.as_deref())).await?;
        if page.is_empty() {
            return Ok(transactions);
        }
        transactions.extend(page);
    }
}

async fn query_amounts(toss: &Toss, id: &str, payment_key: &str) -> Result<Amounts, String> {
    match PaymentProvider::query(toss, PaymentRef::Key(payment_key.to_owned())).await {
        // `Cancelled` means captured, and then refunded in part or in full.
        QueryOutcome::Cancelled { captured, refunded_won, .. } => {
            Ok(Amounts { captured: captured.amount_won, refunded: refunded_won })
        }
        QueryOutcome::Done(captured) => Ok(Amounts { captured: captured.amount_won, refunded: 0 }),
        // Nothing was captured: an open payment may still be, and an ended one never will be.
        QueryOutcome::Open { .. } | QueryOutcome::Ended { .. } => Ok(Amounts::default()),
        QueryOutcome::NotFound => Err(format!("the payment of {id:?} is listed, but not found")),
        QueryOutcome::Unknown { error } => Err(format!("the payment of {id:?}: {error}")),
    }
}

async fn with_retries<T, F: Future<Output = Result<T, String>>>(call: impl Fn() -> F) -> Result<T, String> {
    for delay in RETRY_DELAYS {
        if let Ok(value) = call().await {
            return Ok(value);
        }
        tokio::time::sleep(delay).await;
    }
    call().await
}
