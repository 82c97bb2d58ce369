//! Compares what a trigger costs one node in a cluster of three nodes and in a larger one, with three replicas in both.

use std::time::{Duration, Instant};

use harness::cluster::Cluster;
use harness::proc_stat::used_bytes;

use super::{Run, idle, schedule, verify};
use crate::arguments::{Arguments, Scenario};
use crate::report::Report;
use crate::target::Target;

/// The size of the smaller cluster, in which every node stores every partition.
const REPLICAS: u64 = 3;
/// The time within which the nodes flush their rows. It is short, so that the measurement includes every flush.
const FLUSHED_WITHIN: Duration = Duration::from_secs(10);

/// The mean cost of a trigger for one node.
struct Cost {
    /// The processor time, without that of an idle node.
    cpu_us: f64,
    /// The bytes on disk, without the log.
    bytes: f64,
}

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let (small, small_report) = measure(run, REPLICAS).await?;
    if !small_report.problems().is_empty() {
        return Ok(small_report);
    }
    let (large, mut report) = measure(run, run.arguments.nodes()).await?;
    report.add("schedule_per_s_three_nodes", small_report.throughput_per_s);
    report.add("node_cpu_us_three_nodes", small.cpu_us);
    report.add("node_cpu_us", large.cpu_us);
    report.add("node_cpu_ratio", large.cpu_us / small.cpu_us);
    report.add("node_bytes_three_nodes", small.bytes);
    report.add("node_bytes", large.bytes);
    report.add("node_bytes_ratio", large.bytes / small.bytes);
    Ok(report)
}

/// Schedules in batches on a new cluster of this size.
async fn measure(run: &Run, nodes: u64) -> anyhow::Result<(Cost, Report)> {
    run.progress.say(&format!("measuring {nodes} idle nodes"));
    let settings = [
        ("cluster.replicas", REPLICAS.to_string()),
        ("storage.checkpoint_age", format!("\"{}s\"", FLUSHED_WITHIN.as_secs())),
    ];
    let mut target = Target::start_with(&Arguments { spawn: Some(nodes), ..run.arguments.clone() }, &settings).await?;
    let mut report = target.report(run.arguments.scenario.name());
    idle::wait(run, &mut target).await?;
    let (began, before_s) = (Instant::now(), target.own()?.usage().cpu_s);
    tokio::time::sleep(FLUSHED_WITHIN).await;
    let idle_cores = (target.own()?.usage().cpu_s - before_s) / began.elapsed().as_secs_f64();
    let bytes_before = stored_bytes(target.own()?);

    run.progress.say(&format!("schedule-batch for {} s", run.arguments.seconds));
    let load = run.load("load", target.router.partitions());
    let meter = schedule::measure(run, &target.router, &load, Scenario::ScheduleBatch).await;
    tokio::time::sleep(FLUSHED_WITHIN).await;
    idle::wait(run, &mut target).await?;
    let cpu_s = target.own()?.usage().cpu_s - before_s - idle_cores * began.elapsed().as_secs_f64();
    let bytes = stored_bytes(target.own()?).saturating_sub(bytes_before);

    report.throughput_per_s = meter.sustained();
    report.latency_ms = meter.latency().percentiles();
    verify::all_there(&target.endpoints, &load, &mut report).await?;
    anyhow::ensure!(report.ok > 0, "no trigger was scheduled: {:?}", report.errors);
    target.account(&mut report);
    #[expect(clippy::cast_precision_loss, reason = "the figures are means")]
    let (shares, bytes) = ((report.ok * nodes) as f64, bytes as f64);
    Ok((Cost { cpu_us: cpu_s * 1e6 / shares, bytes: bytes / shares }, report))
}

/// Returns the size of all data directories, without their logs.
fn stored_bytes(cluster: &Cluster) -> u64 {
    let directories = cluster.nodes().iter().map(|node| node.data());
    directories.map(|data| used_bytes(&data).saturating_sub(used_bytes(&data.join("log")))).sum()
}
