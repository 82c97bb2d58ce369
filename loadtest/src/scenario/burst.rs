//! Measures how long many triggers that are due at one millisecond take until the last completion is durable.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use harness::caller::Caller;
use proto::v1;

use super::{Run, drained, take, until_ms};
use crate::executors::Executors;
use crate::generate;
use crate::load::Load;
use crate::report::{Report, format_with_commas};
use crate::target::Target;

/// The run stops waiting after this long without a completion.
pub const PATIENCE: Duration = Duration::from_secs(30);

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let target = Target::start(&run.arguments).await?;
    let mut report = target.report("burst");
    report.drain_s = measure(run, &target, &mut report, run.arguments.count.unwrap_or(100_000)).await?.drain_s;
    target.account(&mut report);
    Ok(report)
}

/// The measurements of a burst.
pub struct Burst {
    /// The seconds from its due time to the last completion.
    pub drain_s: f64,
    /// The processor time of the nodes meanwhile.
    pub nodes_cpu_s: f64,
}

/// Stores a burst and waits for it.
pub async fn measure(run: &Run, target: &Target, report: &mut Report, count: u64) -> anyhow::Result<Burst> {
    let load = run.load("burst", target.router.partitions());
    if run.arguments.keep_payloads {
        let limits = v1::TopicLimits { history: Some(v1::HistoryLevel::Full.into()), ..Default::default() };
        let request = v1::UpdateTopicRequest { name: load.topic.clone(), limits: Some(limits), ..Default::default() };
        Caller::new(&target.endpoints)?.send(request).await?;
    }
    let processes = run.arguments.executors.unwrap_or(4);
    let mut executors = run.executors(processes, &target.endpoints, &load).await?;
    let due_ms = store(run, target, &load, count).await?;
    let live = run.progress.live(&load.oracle);
    until_ms(due_ms).await;
    let before = cpu_s(target, &executors);
    let complete = drained(&load.oracle, PATIENCE).await;
    let after = cpu_s(target, &executors);
    let spent = after.into_iter().zip(before);
    let spent =
        spent.map(|((part, now), (_, then))| (part.to_owned(), (((now - then) * 100.0).round() / 100.0).into()));
    report.add("processor_seconds_burst", serde_json::Value::Object(spent.collect()));
    drop(live);
    executors.none_exited()?;
    take(report, &load);
    if !complete {
        report_missing(run, target, &load).await;
    }
    let last_us = load.oracle.lock().last_burst_completion_us();
    #[expect(clippy::cast_precision_loss, reason = "some seconds in microseconds")]
    let drain_s = (last_us - due_ms * 1_000) as f64 / 1e6;
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    if drain_s > 0.0 {
        report.throughput_per_s = report.ok as f64 / drain_s;
    }
    report.add("executors", processes as u64);
    Ok(Burst { drain_s, nodes_cpu_s: after[0].1 - before[0].1 })
}

/// Returns the CPU time of each part so far, the nodes first.
fn cpu_s(target: &Target, executors: &Executors) -> [(&'static str, f64); 3] {
    [
        ("nodes", target.cluster.as_ref().map_or(0.0, |cluster| cluster.usage().cpu_s)),
        ("executors", executors.cpu_s()),
        ("generator", harness::proc_stat::usage(std::process::id()).cpu_s),
    ]
}

/// Returns the seconds that an optimized build needs to store `count` triggers on a slow machine.
pub fn default_lead_s(count: u64) -> u64 {
    4 + count / 10_000
}

/// Stores `count` triggers that are due at one millisecond, `--lead` seconds from now. Returns that millisecond. Fails
/// if they are due before all are stored.
pub async fn store(run: &Run, target: &Target, load: &Arc<Load>, count: u64) -> anyhow::Result<i64> {
    store_within(run, target, load, count, run.arguments.lead.unwrap_or(default_lead_s(count))).await
}

/// Like [`store`], with the triggers due in `lead_s` seconds.
pub async fn store_within(
    run: &Run,
    target: &Target,
    load: &Arc<Load>,
    count: u64,
    lead_s: u64,
) -> anyhow::Result<i64> {
    let due_ms = harness::clock::now_ms() + i64::try_from(lead_s).unwrap_or(0) * 1_000;
    run.progress
        .say(&format!("storing a burst of {} triggers, all due at the same millisecond", format_with_commas(count)));
    let bar = run.progress.bar("stored", count);
    let began = Instant::now();
    generate::preload(&target.router, load, count, true, move |_| due_ms, {
        let bar = bar.clone();
        move |stored| bar.inc(stored)
    })
    .await;
    bar.finish_and_clear();
    let stored_ms = harness::clock::now_ms();
    run.progress.say(&format!("stored in {:.1} s", began.elapsed().as_secs_f64()));
    ensure!(
        stored_ms < due_ms,
        "storing took {:.1} s, longer than the {lead_s} s until they are due: use a larger --lead",
        began.elapsed().as_secs_f64()
    );
    Ok(due_ms)
}

/// Prints the state of the first few triggers that did not complete.
pub async fn report_missing(run: &Run, target: &Target, load: &Load) {
    let missing = load.oracle.lock().missing(harness::clock::now_ms());
    run.progress
        .say(&format!("{} triggers did not complete; the first of them:", format_with_commas(missing.len() as u64)));
    let Ok(caller) = harness::caller::Caller::new(&target.endpoints) else {
        return;
    };
    for number in missing.into_iter().take(5) {
        let id = load.id(number);
        match harness::record::get(&caller, "default", &id).await {
            Ok(trigger) => run.progress.say(&format!("  {id}: {:?}, {trigger:?}", trigger.state())),
            Err(problem) => run.progress.say(&format!("  {id}: {problem}")),
        }
    }
}
