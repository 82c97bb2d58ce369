//! The scenario of `./dev demo`: three nodes and two executors handle a steady load and a burst of 100,000 triggers,
//! while a leader is killed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::burst::{PATIENCE, default_lead_s, report_missing, store_within};
use super::failover::{kill_leader, new_leaders};
use super::{Run, drained, take, until_ms};
use crate::generate;
use crate::measure::histogram::Times;
use crate::measure::meter::Meter;
use crate::report::{Report, format_with_commas};
use crate::target::Target;

/// The lateness before the burst is read this long before it, so that reading does not delay the kill.
const QUIET_BEFORE_MS: i64 = 200;
/// The leader is killed this long after the burst has begun.
const KILL_AFTER_MS: i64 = 150;
/// The steady load continues for this long after the kill.
const STREAM_AFTER_KILL_S: u64 = 6;

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let count = run.arguments.count.unwrap_or(100_000);
    run.progress.say(&format!("starting {} nodes", run.arguments.nodes()));
    let mut target = Target::start(&run.arguments).await?;
    let mut report = target.report("demo");
    report.faults = true;
    run.progress.say("measuring this machine's speed to choose the load");
    let pace = Pace::of(count, measure_stored_per_s(run, &target).await);
    let rate = run.arguments.rate.unwrap_or(pace.stream_per_s);
    let lead_s = run.arguments.lead.unwrap_or(pace.lead_s);
    let load = run.load("demo", target.router.partitions());
    let processes = run.arguments.executors.unwrap_or(2);
    let mut executors = run.executors(processes, &target.endpoints, &load).await?;
    run.progress.say(&format!("{processes} executors connected"));
    // The steady load starts afterwards: on two cores it would make the time for storing unpredictable.
    let due_ms = store_within(run, &target, &load, count, lead_s).await?;
    let wait_s = u64::try_from(due_ms - harness::clock::now_ms()).unwrap_or(0).div_ceil(1_000);
    run.progress.say(&format!("the burst is due in {wait_s} s; starting a steady load of {rate} triggers per second"));
    let live = run.progress.live(&load.oracle);
    let meter = Arc::new(Meter::new(Duration::ZERO, wait_s + STREAM_AFTER_KILL_S));
    let stream = tokio::spawn({
        let (router, load, meter) = (target.router.clone(), load.clone(), meter.clone());
        async move {
            let due_ms = |number: u64| {
                let spread = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
                harness::clock::now_ms() + 500 + i64::try_from(spread % 2_000).unwrap_or(0)
            };
            generate::open_loop(&router, &load, &meter, rate, due_ms).await;
        }
    });
    until_ms(due_ms - QUIET_BEFORE_MS).await;
    let idle = load.oracle.lock().lateness().0.clone();
    until_ms(due_ms).await;
    run.progress.say(&format!("{} triggers are due now", format_with_commas(count)));
    until_ms(due_ms + KILL_AFTER_MS).await;
    let oracle = load.oracle.clone();
    let killed = kill_leader(target.own()?, &oracle).await?;
    run.progress.say(&format!("killed node {killed} with SIGKILL; it led the most partitions"));
    let mut failover = Times::default();
    for took_us in new_leaders(&target, &load).await? {
        failover.add_us(took_us);
    }
    run.progress.say(&format!(
        "new leaders completed their first triggers after {:.2} s",
        failover.percentiles().max / 1_000.0
    ));
    let cluster = target.own()?;
    cluster.spawn(killed)?;
    run.progress.say(&format!("restarting node {killed}, and waiting for all triggers to complete"));
    stream.await?;
    let complete = drained(&load.oracle, PATIENCE).await;
    drop(live);
    executors.none_exited()?;
    target.own()?.ready().await?;
    if !complete {
        report_missing(run, &target, &load).await;
    }
    take(&mut report, &load);
    {
        let oracle = load.oracle.lock();
        let last_us = oracle.last_burst_completion_us();
        #[expect(clippy::cast_precision_loss, reason = "some seconds in microseconds")]
        {
            report.drain_s = (last_us - due_ms * 1_000) as f64 / 1e6;
        }
        report.add("lateness_ms_of_the_burst", serde_json::to_value(oracle.lateness().1.percentiles())?);
    }
    report.add("lateness_ms_before_the_burst", serde_json::to_value(idle.percentiles())?);
    report.add("failover_s", failover.percentiles().max / 1_000.0);
    report.latency_ms = meter.latency().percentiles();
    target.account(&mut report);
    Ok(report)
}

/// Measures the cluster with triggers of another topic that fall due long after the demo.
async fn measure_stored_per_s(run: &Run, target: &Target) -> u64 {
    const COUNT: u64 = 5_000;
    let load = run.load("demo-sample", target.router.partitions());
    let due_ms = harness::clock::now_ms() + 86_400_000;
    let began = Instant::now();
    generate::preload(&target.router, &load, COUNT, false, move |_| due_ms, |_| ()).await;
    COUNT * 1_000 / u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX).max(1)
}

/// A load that the cluster can carry. Machines and build profiles differ in speed by more than ten times.
#[derive(Debug, PartialEq)]
struct Pace {
    stream_per_s: u64,
    lead_s: u64,
}

impl Pace {
    fn of(count: u64, stored_per_s: u64) -> Pace {
        // Storing gets three times as long as the sample predicts. The stream uses what is left of that time.
        let lead_s = default_lead_s(count).max(3 * count / stored_per_s.max(1));
        Pace { stream_per_s: (stored_per_s / 160).clamp(10, 300), lead_s }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_cluster_gets_more_time_and_a_smaller_stream() {
        for (stored_per_s, stream_per_s, lead_s) in [(60_000, 300, 14), (8_000, 50, 37), (500, 10, 600)] {
            assert_eq!(Pace::of(100_000, stored_per_s), Pace { stream_per_s, lead_s });
        }
    }
}
