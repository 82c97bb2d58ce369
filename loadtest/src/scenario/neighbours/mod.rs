//! Measures a quiet team while its neighbour overloads the cluster. This process is the neighbour, in the default
//! namespace. The fields of the report that begin with `quiet` describe the quiet team, and the others the neighbour.

mod noise;

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Context;
use harness::cluster::{Cluster, Options};
use harness::{caller, clock};

use super::{Run, burst, drained, take, until_ms, until_zero};
use crate::arguments::Neighbour;
use crate::keys::Keys;
use crate::measure::meter::WARM_UP;
use crate::quiet_team::{self, QuietTeam};
use crate::report::Report;
use crate::target::{self, Target};
use noise::Noise;

/// The quiet team is measured for at least this long, even if the noise ends sooner.
const PERIOD_MIN_MS: i64 = 500;
/// The default `--lead` of a burst allows for this rate of storing.
const STORED_PER_S: u64 = 25_000;

/// The cluster that both teams use.
struct SharedCluster {
    target: Target,
    keys: Keys,
}

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let neighbour = run.arguments.neighbour.context("expected --neighbour")?;
    let shared = SharedCluster::start(run).await?;
    let endpoints = &shared.target.endpoints;
    let mut report = shared.target.report("quiet-team");
    // The cluster may reject any part of an overload.
    report.success_per_mille = 0;
    let quiet_team = QuietTeam::start(endpoints, Some(&shared.keys.quiet), 0).await?;
    let period_ms = match neighbour {
        Neighbour::Payloads => measure_noise(run, &shared, Noise::payloads(run, endpoints)?, &mut report).await?,
        Neighbour::SmallJobs => measure_noise(run, &shared, Noise::small_jobs(run, endpoints)?, &mut report).await?,
        Neighbour::Searches => measure_noise(run, &shared, Noise::searches(run, endpoints).await?, &mut report).await?,
        Neighbour::RetryStorm => {
            measure_noise(run, &shared, Noise::retry_storm(run, endpoints).await?, &mut report).await?
        }
        Neighbour::Burst => measure_burst(run, &shared, &mut report).await?,
    };
    let period_ms = period_ms.start..period_ms.end.max(period_ms.start + PERIOD_MIN_MS);
    quiet_team.finish(period_ms).await?.add_to(&mut report)?;
    shared.target.account(&mut report);
    Ok(report)
}

impl SharedCluster {
    /// Starts the nodes, and gives this process the neighbour's key.
    async fn start(run: &Run) -> anyhow::Result<Self> {
        let keys = Keys::create(quiet_team::jobs::NAMESPACE)?;
        caller::use_api_key(&keys.noisy)?;
        let options = target::node_options(&run.arguments, &[("api.keys_file", format!("{:?}", keys.keys_file()))]);
        let cluster = Cluster::start(Options { status_key: Some(keys.operator.clone()), ..options }).await?;
        Ok(Self { target: Target::connect(&run.arguments, Some(cluster)).await?, keys })
    }

    /// Returns the first line of the cluster's status.
    async fn status(&self) -> anyhow::Result<String> {
        quiet_team::cluster_status(&self.target.endpoints, Some(&self.keys.operator_file())).await
    }
}

/// Lets a noise run for `--seconds` after a warm-up, or until it ends. Returns the measured period.
async fn measure_noise(
    run: &Run,
    shared: &SharedCluster,
    mut noise: Noise,
    report: &mut Report,
) -> anyhow::Result<Range<i64>> {
    run.progress.say(&format!("the neighbour is at work for {} s", run.arguments.seconds));
    let length = Duration::from_secs(run.arguments.seconds);
    // A noise that ends within the warm-up is measured from its start.
    let (mut from_ms, mut began, mut done_before) = (clock::now_ms(), Instant::now(), 0);
    if !noise.ends_within(WARM_UP).await {
        (from_ms, began, done_before) = (clock::now_ms(), Instant::now(), noise.tally().done);
    }

    // The status is read late, when the nodes have had time to notice the overload.
    noise.ends_within(length.mul_f64(0.7)).await;
    let rest = async {
        noise.ends_within(length.saturating_sub(began.elapsed())).await;
        let measured = (noise.tally(), began.elapsed().as_secs_f64(), clock::now_ms());
        drop(noise);
        measured
    };
    let (status, (tally, seconds, to_ms)) = tokio::join!(shared.status(), rest);

    report.add(quiet_team::STATUS_FIELD, status?);
    report.add("seconds", seconds);
    (report.count, report.ok) = (tally.done + tally.errors.values().sum::<u64>(), tally.done);
    report.throughput_per_s = (tally.done - done_before) as f64 / seconds;
    report.errors = tally.errors;
    Ok(from_ms..to_ms)
}

/// Stores a burst, and waits for it. Returns the period from its due time to its last completion.
async fn measure_burst(run: &Run, shared: &SharedCluster, report: &mut Report) -> anyhow::Result<Range<i64>> {
    let target = &shared.target;
    let count = run.arguments.count.unwrap_or(500_000);
    let load = run.load("burst", target.router.partitions());
    let mut executors = run.executors(run.arguments.executors.unwrap_or(4), &target.endpoints, &load).await?;
    let lead_s = run.arguments.lead.unwrap_or(4 + count / STORED_PER_S);
    let due_ms = burst::store_within(run, target, &load, count, lead_s).await?;
    until_ms(due_ms).await;

    until_zero(burst::PATIENCE, || load.oracle.lock().outstanding().saturating_sub(count / 2)).await;
    report.add(quiet_team::STATUS_FIELD, shared.status().await?);
    drained(&load.oracle, burst::PATIENCE).await;
    executors.none_exited()?;

    take(report, &load);
    let last_ms = load.oracle.lock().last_burst_completion_us() / 1_000;
    report.drain_s = (last_ms - due_ms).max(1) as f64 / 1e3;
    report.throughput_per_s = report.ok as f64 / report.drain_s;
    Ok(due_ms..last_ms)
}
