//! Compares a cluster with many pending triggers to an empty one: schedules, cancels, burst, memory and restart time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use futures::{StreamExt, TryStreamExt};
use harness::caller::Caller;

use super::{Run, burst, idle, schedule};
use crate::arguments::Scenario;
use crate::generate;
use crate::load::{Load, within_a_year};
use crate::report::{Report, format_with_commas};
use crate::target::Target;

/// The number of cancels, unless fewer triggers are pending.
const CANCELS: u64 = 50_000;
/// The number of batches of cancels in flight.
const CALLERS: usize = 16;

/// The measurements of one cluster, empty or full.
struct Twin {
    schedule_per_s: f64,
    drain_s: f64,
    rss_bytes: u64,
    /// The processor time of the nodes for one schedule, one cancel and one trigger of the burst, in microseconds.
    cpu_us: [f64; 3],
    /// The number of triggers that the measurement has stored.
    stored: u64,
}

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let count = run.arguments.count.unwrap_or(100_000);
    run.progress.say("measuring an empty cluster");
    let empty = {
        let mut target = Target::start(&run.arguments).await?;
        let mut report = target.report("growth");
        // It needs triggers to cancel.
        let few = run.arguments.pending.min(CANCELS + CANCELS / 10);
        let load = fill(run, &target, &mut report, few).await?;
        idle::wait(run, &mut target).await?;
        twin(run, &target, &mut report, count, &load).await?
    };
    let mut target = Target::start(&run.arguments).await?;
    let mut report = target.report("growth");
    let rss_before = target.own()?.usage().rss_bytes;
    let load = fill(run, &target, &mut report, run.arguments.pending).await?;
    let rss_after = target.own()?.usage().rss_bytes;
    report.add("memory_bytes_empty", rss_before);
    report.add("memory_bytes_full", rss_after);
    report.add("memory_bytes_per_pending", slope(rss_before, rss_after, run.arguments.pending));
    report.add("pending", run.arguments.pending);
    // Measure the cost of having many pending triggers, not the background work of storing them.
    report.add("settle_s", idle::wait(run, &mut target).await?);
    let full = twin(run, &target, &mut report, count, &load).await?;
    for (place, work) in ["schedule", "cancel", "burst"].into_iter().enumerate() {
        report.add(&format!("{work}_cpu_us_empty"), empty.cpu_us[place]);
        report.add(&format!("{work}_cpu_us_full"), full.cpu_us[place]);
        report.add(&format!("{work}_cpu_ratio"), full.cpu_us[place] / empty.cpu_us[place]);
    }
    report.add("schedule_per_s_empty", empty.schedule_per_s);
    report.add("schedule_per_s_full", full.schedule_per_s);
    report.add("schedule_ratio", full.schedule_per_s / empty.schedule_per_s);
    report.add("burst_s_empty", empty.drain_s);
    report.add("burst_s_full", full.drain_s);
    // This is a ratio of rates, so a value below 1 means slower here too.
    report.add("burst_ratio", empty.drain_s / full.drain_s);
    report.add("memory_bytes_under_load_empty", empty.rss_bytes);
    report.add("memory_bytes_under_load_full", full.rss_bytes);
    // Divide the written bytes by all stored triggers, not only by those of the burst.
    let burst = std::mem::replace(&mut report.count, run.arguments.pending + full.stored);
    target.account(&mut report);
    report.count = burst;
    let restart_s = restart(run, &mut target).await?;
    report.add("restart_s", restart_s);
    report.drain_s = full.drain_s;
    report.throughput_per_s = full.schedule_per_s;
    Ok(report)
}

/// Measures a cluster. `pending` has the triggers that it stores.
async fn twin(run: &Run, target: &Target, report: &mut Report, count: u64, pending: &Load) -> anyhow::Result<Twin> {
    let cluster = target.cluster.as_ref().context("the cluster is external")?;
    let began_s = cluster.usage().cpu_s;
    let cancelled = cancel(run, target, pending).await?;
    let cancelled_s = cluster.usage().cpu_s;
    let load = run.load("rate", target.router.partitions());
    run.progress.say(&format!("schedule-batch for {} s", run.arguments.seconds));
    let meter = schedule::measure(run, &target.router, &load, Scenario::ScheduleBatch).await;
    let scheduled_s = cluster.usage().cpu_s;
    let errors: u64 = load.oracle.lock().errors().values().sum();
    anyhow::ensure!(errors == 0, "{errors} schedules failed: {:?}", load.oracle.lock().errors());
    let (scheduled, ..) = load.oracle.lock().progress();
    let burst = burst::measure(run, target, report, count).await?;
    Ok(Twin {
        schedule_per_s: meter.sustained(),
        drain_s: burst.drain_s,
        rss_bytes: cluster.usage().rss_bytes,
        cpu_us: [
            (scheduled_s - cancelled_s, scheduled),
            (cancelled_s - began_s, cancelled),
            (burst.nodes_cpu_s, count),
        ]
        .map(|(seconds, count)| each_us(seconds, count)),
        stored: scheduled + count,
    })
}

/// Cancels triggers that are spread over the stored ones, in batches. Returns how many.
async fn cancel(run: &Run, target: &Target, load: &Load) -> anyhow::Result<u64> {
    let stored = load.first_unused();
    let count = CANCELS.min(stored);
    run.progress.say(&format!("cancelling {} triggers", format_with_commas(count)));
    let mut by_partition = BTreeMap::<u32, Vec<u64>>::new();
    for number in (0..count).map(|place| place * stored / count) {
        by_partition.entry(target.router.partition(&load.id(number))).or_default().push(number);
    }
    let batches = by_partition
        .iter()
        .flat_map(|(partition, numbers)| numbers.chunks(run.arguments.batch).map(move |numbers| (*partition, numbers)));
    let calls = batches.map(|(partition, numbers)| generate::cancel_batch(&target.router, load, partition, numbers));
    futures::stream::iter(calls.collect::<Vec<_>>()).buffer_unordered(CALLERS).try_collect::<()>().await?;
    Ok(count)
}

/// Stores triggers that are due over a year.
async fn fill(run: &Run, target: &Target, report: &mut Report, pending: u64) -> anyhow::Result<Arc<Load>> {
    run.progress.say(&format!("storing {} pending triggers", format_with_commas(pending)));
    let load = run.load("pending", target.router.partitions());
    let bar = run.progress.bar("pending", pending);
    let began = Instant::now();
    let from_ms = harness::clock::now_ms() + 24 * 3_600_000;
    generate::preload(&target.router, &load, pending, false, move |number| within_a_year(from_ms, number), {
        let bar = bar.clone();
        move |stored| bar.inc(stored)
    })
    .await;
    bar.finish_and_clear();
    report.add("fill_s", began.elapsed().as_secs_f64());
    let (acknowledged, ..) = load.oracle.lock().progress();
    anyhow::ensure!(acknowledged == pending, "{acknowledged} of {pending} stored: {:?}", load.oracle.lock().errors());
    Ok(load)
}

/// Kills and restarts one node. Returns the seconds until it has applied all committed entries and answers a
/// linearizable read.
async fn restart(run: &Run, target: &mut Target) -> anyhow::Result<f64> {
    run.progress.say("restarting a node");
    let endpoints = target.endpoints.clone();
    let cluster = target.own()?;
    let id = *cluster.ids().last().context("a node")?;
    let committed: Vec<(u32, u64)> = cluster
        .partitions()
        .await?
        .into_iter()
        .map(|partition| (partition.partition, partition.committed_index))
        .collect();
    cluster.kill(id)?;
    let began = Instant::now();
    cluster.spawn(id)?;
    let cluster = &*cluster;
    let committed = &committed;
    harness::wait::until("node that has caught up", Duration::from_secs(120), || async move {
        let status = cluster.status(id).await.map_err(|status| status.to_string())?;
        for (partition, index) in committed {
            let applied = status
                .partitions
                .iter()
                .find(|one| one.partition == *partition && one.leader != 0)
                .map_or(0, |one| one.applied_index);
            if applied < *index {
                return Err(format!("partition {partition} at {applied} of {index}"));
            }
        }
        Ok(())
    })
    .await?;
    let own: Vec<String> = endpoints.into_iter().filter(|endpoint| *endpoint == cluster.node(id).endpoint()).collect();
    let caller = Caller::new(&own)?;
    match harness::record::get(&caller, "default", "nobody").await {
        Err(problem) if problem.reason == "NOT_FOUND" => Ok(began.elapsed().as_secs_f64()),
        Err(problem) => Err(problem.into()),
        Ok(_) => anyhow::bail!("found a trigger that was never scheduled"),
    }
}

#[expect(clippy::cast_precision_loss, reason = "a figure for people")]
fn slope(before: u64, after: u64, pending: u64) -> f64 {
    (after as f64 - before as f64) / pending as f64
}

#[expect(clippy::cast_precision_loss, reason = "a figure for people")]
fn each_us(seconds: f64, count: u64) -> f64 {
    seconds * 1e6 / count.max(1) as f64
}
