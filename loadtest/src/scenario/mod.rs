//! The scenarios, one module each, and their common helpers.

mod burst;
mod churn;
mod demo;
mod echo;
mod etcd;
mod failover;
mod gift_midnight;
mod gift_recovery;
mod gifts;
mod growth;
mod idle;
mod lateness;
mod mixed;
mod neighbours;
mod sale;
mod scale_out;
mod schedule;
mod series;
mod soak;
mod valentine;
mod verify;

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::arguments::{Arguments, Scenario};
use crate::executors::{Executors, SharedOracle};
use crate::load::Load;
use crate::progress::Progress;
use crate::report::Report;

/// Runs the selected scenario. An error means that it could not be measured; a bad verdict is part of the report.
pub async fn run(arguments: &Arguments) -> anyhow::Result<Report> {
    let run = Run { arguments: arguments.clone(), progress: Progress::default() };
    match arguments.scenario {
        Scenario::Demo => demo::run(&run).await,
        Scenario::Etcd | Scenario::EtcdBatch => etcd::run(&run).await,
        Scenario::Echo => echo::run(&run).await,
        Scenario::Schedule | Scenario::ScheduleStream | Scenario::ScheduleBatch => schedule::run(&run).await,
        Scenario::Burst => burst::run(&run).await,
        Scenario::Series => series::run(&run).await,
        Scenario::Lateness => lateness::run(&run).await,
        Scenario::Failover => failover::run(&run).await,
        Scenario::Growth => growth::run(&run).await,
        Scenario::ScaleOut => scale_out::run(&run).await,
        Scenario::Churn => churn::run(&run).await,
        Scenario::Mixed => mixed::run(&run).await,
        Scenario::Soak => soak::run(&run).await,
        Scenario::QuietTeam => neighbours::run(&run).await,
        Scenario::GiftMidnight => gift_midnight::run(&run).await,
        Scenario::GiftFailover => gift_recovery::failover(&run).await,
        Scenario::GiftRestore => gift_recovery::restore(&run).await,
        Scenario::Valentine => valentine::run(&run).await,
        Scenario::FlashSale
        | Scenario::CouponRush
        | Scenario::TicketOpening
        | Scenario::SeatChurn
        | Scenario::SaleFailover => sale::run(&run).await,
    }
}

/// The context of a scenario.
#[derive(Debug)]
struct Run {
    arguments: Arguments,
    progress: Progress,
}

impl Run {
    async fn executors(&self, count: usize, endpoints: &[String], load: &Load) -> anyhow::Result<Executors> {
        Executors::start(count, &self.arguments, &load.topic, endpoints, &load.oracle).await
    }

    fn load(&self, topic: &str, partitions: u32) -> Arc<Load> {
        let mut load = Load::new(topic, self.arguments.seed, partitions, self.arguments.payload);
        load.is_labelled = self.arguments.labelled;
        Arc::new(load)
    }
}

/// Waits until every acknowledged trigger has ended. Returns false after `patience` without progress.
async fn drained(oracle: &SharedOracle, patience: Duration) -> bool {
    until_zero(patience, || oracle.lock().outstanding()).await
}

/// Waits until `left` returns zero. Returns false if its value has not decreased for `patience`.
async fn until_zero(patience: Duration, left: impl Fn() -> u64) -> bool {
    let mut least = u64::MAX;
    let mut moved = Instant::now();
    loop {
        let outstanding = left();
        if outstanding == 0 {
            return true;
        }
        if outstanding < least {
            least = outstanding;
            moved = Instant::now();
        }
        if moved.elapsed() > patience {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Sleeps until a time of the machine's clock.
async fn until_ms(at_ms: i64) {
    while harness::clock::now_ms() < at_ms {
        let left = u64::try_from(at_ms - harness::clock::now_ms()).unwrap_or(0);
        tokio::time::sleep(Duration::from_millis(left.min(50))).await;
    }
}

/// Copies the oracle's results to the report. Triggers that are not due yet do not count as lost.
fn take(report: &mut Report, load: &Load) {
    let oracle = load.oracle.lock();
    report.take(&oracle.tally(harness::clock::now_ms()));
    report.errors = oracle.errors().clone();
    let (single, burst) = oracle.lateness();
    let mut lateness = single.clone();
    lateness.merge(burst);
    report.lateness_ms = lateness.percentiles();
    if !oracle.retries().is_empty() {
        report.add("retried_attempts", serde_json::json!(oracle.retries()));
    }
}
