//! Fetches the list of transactions from Toss Payments.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::time::{Duration, SystemTime};

use executor::providers::payment::{PaymentProvider, PaymentRef, QueryOutcome};
use executor::providers::toss::{Config, Toss, Transaction};
use futures::{StreamExt, TryStreamExt};

use super::statement::{Amounts, Listed, Statement};
use super::transactions::{self, Row};
use crate::common::failure::Failure;

/// Toss Payments can take 60 seconds for a page.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The pauses before the retries of a failed call.
const PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];
/// The number of payments that are queried concurrently.
const QUERIES: usize = 4;

/// Returns the current amounts of every payment that has had a transaction since that time.
pub async fn fetch(key_file: &Path, url: &str, since: SystemTime) -> Result<Statement, Failure> {
    let mut config = Config::new(key_file);
    config.endpoint.base_url = url.to_owned();
    config.endpoint.timeout = TIMEOUT;
    let toss = Toss::new(&config).map_err(|error| match error.field {
        "secret_key_file" => Failure::usage("--toss-key-file", error.message, "a file with the secret key"),
        _ => Failure::usage("--toss-url", error.message, "leave this option out"),
    })?;
    statement(&toss, since).await.map_err(|error| Failure::error(format!("Toss Payments: {error}")))
}

async fn statement(toss: &Toss, since: SystemTime) -> Result<Statement, String> {
    let all = all_pages(toss, since).await?;
    // The capture and earlier refunds may be older than the list, so the totals come from the payment itself.
    let refunded: BTreeMap<String, String> = all
        .iter()
        .filter(|one| one.status == "PARTIAL_CANCELED" && one.currency == "KRW")
        .map(|one| (one.order_id.clone(), one.payment_key.clone()))
        .collect();
    let mut statement = transactions::add_up(all.into_iter().map(Row::from))?;
    let mut totals = futures::stream::iter(refunded)
        .map(async |(id, key)| retried(|| amounts(toss, &id, &key)).await.map(|amounts| (id.clone(), amounts)))
        .buffer_unordered(QUERIES);
    while let Some((id, amounts)) = totals.try_next().await? {
        statement.payments.insert(id, Listed::Whole(amounts));
    }
    Ok(statement)
}

async fn all_pages(toss: &Toss, since: SystemTime) -> Result<Vec<Transaction>, String> {
    let (mut all, mut cursors, now) = (Vec::<Transaction>::new(), HashSet::new(), SystemTime::now());
    loop {
        let after = all.last().map(|last| last.transaction_key.clone());
        if !cursors.insert(after.clone()) {
            return Err("the list of transactions repeats a page".to_owned());
        }
        let page = retried(|| toss.transactions(since, now, after.as_deref())).await?;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
}

async fn amounts(toss: &Toss, id: &str, payment_key: &str) -> Result<Amounts, String> {
    match PaymentProvider::query(toss, PaymentRef::Key(payment_key.to_owned())).await {
        QueryOutcome::Cancelled { captured, refunded_won, .. } => {
            Ok(Amounts { captured: captured.amount_won, refunded: refunded_won })
        }
        QueryOutcome::Done(captured) => Ok(Amounts { captured: captured.amount_won, refunded: 0 }),
        QueryOutcome::Open { .. } | QueryOutcome::Ended { .. } => Ok(Amounts::default()),
        QueryOutcome::NotFound => Err(format!("the payment of {id:?} is listed, but not found")),
        QueryOutcome::Unknown { error } => Err(format!("the payment of {id:?}: {error}")),
    }
}

async fn retried<T, F: Future<Output = Result<T, String>>>(call: impl Fn() -> F) -> Result<T, String> {
    for pause in PAUSES {
        if let Ok(found) = call().await {
            return Ok(found);
        }
        tokio::time::sleep(pause).await;
    }
    call().await
}
