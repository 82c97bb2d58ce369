//! `bosingak-test-worker`: the workers of `tests/workers` that an application team would write itself.
//!
//! Usage: `bosingak-test-worker library|polling ENDPOINT TOPIC CONCURRENCY JOB_SECONDS JOURNAL`
//!
//! This file has the worker that uses the executor library. `polling` has the one that uses only HTTP.

mod polling;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use e2e::journal::Journal;
use executor::options::shutdown_signal;
use executor::{Delivery, Executor, Outcome};

struct Settings {
    endpoint: String,
    topic: String,
    concurrency: usize,
    job: Duration,
    journal: Journal,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Ok([kind, endpoint, topic, concurrency, seconds, journal]) = <[String; 6]>::try_from(arguments) else {
        bail!("expected library|polling ENDPOINT TOPIC CONCURRENCY JOB_SECONDS JOURNAL");
    };
    let (concurrency, job) = (concurrency.parse()?, Duration::from_secs(seconds.parse()?));
    let settings = Settings { endpoint, topic, concurrency, job, journal: Journal::at(journal) };
    match kind.as_str() {
        "library" => run_library(settings).await,
        "polling" => polling::run(&settings).await,
        _ => bail!("expected library or polling, got {kind:?}"),
    }
}

async fn run_library(Settings { endpoint, topic, concurrency, job, journal }: Settings) -> Result<()> {
    let handler = move |delivery: Delivery| {
        let journal = journal.clone();
        async move {
            journal.run_job(delivery.id(), job).await;
            Outcome::Success
        }
    };
    let client = client::Client::connect(endpoint).await?;
    let executor = Executor::builder(client).concurrency(concurrency).handler(topic, handler).build()?;
    let summary = executor.run(shutdown_signal()).await;
    ensure!(summary.left == 0, "work was left unfinished: {summary:?}");
    Ok(())
}
