//! Compresses a shop's day into the run: arrivals at a base rate with two peaks, and three bursts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::burst::{PATIENCE, report_missing};
use super::{Run, drained, take, until_ms};
use crate::generate;
use crate::measure::histogram::Times;
use crate::plan::{Day, RateTimes};
use crate::report::{Report, format_with_commas};
use crate::target::Target;

/// The delay before the first arrival, so that starting the run does not make it late.
const LEAD_IN_MS: u32 = 200;

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let target = Target::start(&run.arguments).await?;
    let mut report = target.report("mixed");
    let load = run.load("mixed", target.router.partitions());
    let processes = run.arguments.executors.unwrap_or(4);
    let mut executors = run.executors(processes, &target.endpoints, &load).await?;
    let (rate, seconds) = (run.arguments.rate.unwrap_or(100), run.arguments.seconds);
    let day = Day::new(rate, seconds, run.arguments.seed);
    run.progress.say(&format!(
        "a day within {seconds} s: {} triggers, {rate} per second, ten and fifty times that at its peaks",
        format_with_commas(day.arrivals.len() as u64)
    ));
    let live = run.progress.live(&load.oracle);
    let start = Instant::now() + Duration::from_millis(LEAD_IN_MS.into());
    let start_ms = harness::clock::now_ms() + i64::from(LEAD_IN_MS);
    let latencies: Arc<Mutex<BTreeMap<RateTimes, Times>>> = Arc::default();
    let moments = day.arrivals.iter().map(|arrival| (arrival.at, *arrival));
    generate::at_planned_times(start, moments, |asked, arrival| {
        let (router, load, latencies) = (target.router.clone(), load.clone(), latencies.clone());
        let number = load.any();
        async move {
            generate::one(&router, &load, number, start_ms + arrival.due_ms, arrival.burst).await;
            latencies.lock().entry(arrival.times).or_default().add_since(asked);
        }
    })
    .await;
    until_ms(start_ms + day.midnight_ms).await;
    let complete = drained(&load.oracle, PATIENCE).await;
    let took = start.elapsed();
    drop(live);
    executors.none_exited()?;
    take(&mut report, &load);
    if !complete {
        report_missing(run, &target, &load).await;
    }
    let latencies = std::mem::take(&mut *latencies.lock());
    let mut all = Times::default();
    for (RateTimes(times), latency) in &latencies {
        all.merge(latency);
        report.add(&format!("latency_ms_at_{times}_times"), serde_json::to_value(latency.percentiles())?);
    }
    report.latency_ms = all.percentiles();
    {
        let oracle = load.oracle.lock();
        let (spread, bursts) = oracle.lateness();
        report.add("lateness_ms_of_the_spread", serde_json::to_value(spread.percentiles())?);
        report.add("lateness_ms_of_the_bursts", serde_json::to_value(bursts.percentiles())?);
        let last_us = oracle.last_burst_completion_us();
        #[expect(clippy::cast_precision_loss, reason = "some seconds in microseconds")]
        let drain_s = (last_us - (start_ms + day.midnight_ms) * 1_000) as f64 / 1e6;
        // A very small day may have nothing due at midnight, and so no burst to drain.
        report.drain_s = drain_s.max(0.0);
    }
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let per_second = report.ok as f64 / took.as_secs_f64();
    report.throughput_per_s = per_second;
    report.add("base_rate_per_s", rate);
    report.add("seconds", seconds);
    target.account(&mut report);
    Ok(report)
}
