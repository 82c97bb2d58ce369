//! Measures how long many daily series that are due together take until the last trigger is completed.

use std::time::{Duration, Instant};

use anyhow::ensure;
use futures::StreamExt;
use proto::series::v1::series::Rule;
use proto::series::v1::{PutSeriesRequest, Series, Template};

use super::burst::PATIENCE;
use super::{Run, drained, take, until_ms};
use crate::load::Load;
use crate::report::{Report, format_with_commas};
use crate::target::Target;

/// How long a put is retried before it counts as failed.
const CALL_WITHIN: Duration = Duration::from_secs(30);

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let target = Target::start(&run.arguments).await?;
    let mut report = target.report("series");
    let (count, processes) = (run.arguments.count.unwrap_or(100_000), run.arguments.executors.unwrap_or(4));
    let load = run.load("series", target.router.partitions());
    let mut executors = run.executors(processes, &target.endpoints, &load).await?;

    // The default is an estimate for a slow machine. A slower one needs --lead.
    let lead_s = run.arguments.lead.unwrap_or(6 + count / 4_000);
    let due_ms = (harness::clock::now_ms() / 1_000 + 1 + lead_s.cast_signed()) * 1_000;
    run.progress.say(&format!("storing {} daily series that are due together", format_with_commas(count)));
    let stored_s = store(run, &target, &load, count, due_ms).await?;
    run.progress.say(&format!("stored in {stored_s:.1} s"));
    ensure!(
        harness::clock::now_ms() < due_ms,
        "storing took {stored_s:.1} s, longer than the {lead_s} s until they are due: use a larger --lead"
    );

    let live = run.progress.live(&load.oracle);
    until_ms(due_ms).await;
    drained(&load.oracle, PATIENCE).await;
    drop(live);
    executors.none_exited()?;
    take(&mut report, &load);
    report.drain_s = (load.oracle.lock().last_burst_completion_us() - due_ms * 1_000).max(0) as f64 / 1e6;
    if report.drain_s > 0.0 {
        report.throughput_per_s = report.ok as f64 / report.drain_s;
    }
    report.add("puts_per_s", (count as f64 / stored_s).round());
    report.add("executors", processes as u64);
    target.account(&mut report);
    Ok(report)
}

/// Creates the series, and returns how many seconds that took.
async fn store(run: &Run, target: &Target, load: &Load, count: u64, due_ms: i64) -> anyhow::Result<f64> {
    // Use an RRULE with a start time, because a cron rule can only name a whole minute.
    let start = jiff::tz::offset(9).to_datetime(jiff::Timestamp::from_millisecond(due_ms)?).to_string();
    let (bar, began) = (run.progress.bar("stored", count), Instant::now());
    let put = async |number: u64| {
        let trigger = load.request(number, due_ms);
        let partition = target.router.partition(&trigger.id);
        let series = Series {
            id: trigger.id,
            rule: Some(Rule::Rrule("FREQ=DAILY".into())),
            time_zone: "Asia/Seoul".into(),
            start: start.clone(),
            trigger: Some(Template { topic: trigger.topic, payload: trigger.payload, ..Template::default() }),
            ..Series::default()
        };
        let request = PutSeriesRequest { series: Some(series), ..Default::default() };
        load.ask(&[number], |_| due_ms, true);
        let retried = |reason: &str| load.oracle.lock().retry(reason);
        match target.router.send(partition, CALL_WITHIN, retried, &request).await {
            Ok(_) => load.oracle.lock().acknowledge(number, 1, due_ms),
            Err(problem) => load.oracle.lock().fail(&problem.label()),
        }
        bar.inc(1);
    };
    futures::stream::iter(0..count).for_each_concurrent(run.arguments.concurrency.unwrap_or(512), &put).await;
    bar.finish_and_clear();
    Ok(began.elapsed().as_secs_f64())
}
