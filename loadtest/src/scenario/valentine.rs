//! Simulates the first seconds of 14 February. A share of the gifts that are due at 00:00 is sent while more are
//! reserved, at a multiple of the usual rate.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use parking_lot::Mutex;

use super::{Run, gifts, until_ms};
use crate::generate;
use crate::gifts::{LogMarks, Patience, reserve};
use crate::measure::histogram::Times;
use crate::plan;
use crate::quiet_team::{self, QuietTeam};
use crate::report::{Report, format_with_commas};

/// The percentage of a day's gifts that are due at midnight.
const AT_MIDNIGHT_PERCENT: u64 = 3;
/// The default number of gifts that are due in the run.
const DUE: u64 = 20_000;

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let (factor, seconds) = (run.arguments.factor, run.arguments.seconds);
    let whole_midnight = plan::GIFTS_PER_DAY * factor * AT_MIDNIGHT_PERCENT / 100;
    let due = run.arguments.count.unwrap_or(DUE.min(whole_midnight));
    let (mut world, mut report) = match &run.arguments.saved_night {
        Some(folder) => gifts::start_saved(run, due, "valentine", folder).await?,
        None => gifts::start(run, due, "valentine").await?,
    };
    let mut periods = Vec::new();
    if run.arguments.saved_night.is_none() {
        let eve = gifts::reserve(run, &world, due).await?;
        report.throughput_per_s = eve.per_s;
        periods.push(eve.spent);
    }
    world.gifts.lock().latency = Times::default();
    // The new reservations are for the next midnight, so they are not sent in this run.
    let date = world.clock.date_after()?;
    gifts::last_hour(run, &mut world, due).await?;
    if run.arguments.saved_night.is_some() {
        gifts::wait_for_stable_leaders(&mut world).await?;
    }
    let midnight_ms = gifts::last_seconds(&mut world).await?;
    let quiet_team = if run.arguments.quiet_team {
        Some(QuietTeam::start(&world.target.endpoints, None, world.clock.behind_ms()).await?)
    } else {
        None
    };
    let log_marks = LogMarks::now(world.target.cluster.as_ref().context("the nodes are not ours")?)?;
    until_ms(midnight_ms).await;
    let arrivals = plan::gifts_within(factor, seconds);
    run.progress.say(&format!(
        "it is midnight: {} of {} gifts are due; {} more are reserved within {seconds} s",
        format_with_commas(due),
        format_with_commas(whole_midnight),
        format_with_commas(arrivals)
    ));
    let before = world.spent().await?;
    let start = Instant::now();
    let broken: Arc<Mutex<Option<anyhow::Error>>> = Arc::default();
    let last_gift = tokio::spawn({
        let world = world.clone();
        async move {
            gifts::arrived(&world).await;
            world.spent().await
        }
    });
    generate::at_planned_times(start, plan::gifts(factor, seconds), |_, _| {
        let (world, date, broken) = (world.clone(), date.clone(), broken.clone());
        async move {
            if let Err(error) = reserve(&world, &date, false, Patience::Person, true).await {
                *broken.lock() = Some(error);
            }
        }
    })
    .await;
    let broken = broken.lock().take();
    if let Some(error) = broken {
        return Err(error.context("the providers"));
    }
    let end_ms = midnight_ms + i64::try_from(seconds).context("seconds")? * 1_000;
    until_ms(end_ms).await;
    let at_the_end = world.spent().await?;
    let sent_within = world.gifts.lock().progress.arrived;
    if quiet_team.is_some() {
        report.add(quiet_team::STATUS_FIELD, quiet_team::cluster_status(&world.target.endpoints, None).await?);
    }
    let at_last_gift = last_gift.await??;
    let have_arrived = world.gifts.lock().outstanding() == 0;
    let quiet_figures = match quiet_team {
        Some(team) => {
            let (last_message_s, _) = world.gifts.lock().drained_s();
            #[expect(clippy::cast_possible_truncation, reason = "some minutes in milliseconds")]
            let last_message_ms = midnight_ms + (last_message_s * 1e3) as i64;
            Some(team.finish(midnight_ms..last_message_ms.max(end_ms)).await?)
        }
        None => None,
    };
    let is_complete = have_arrived && gifts::all_notified(&world).await;
    let after = world.spent().await?;
    gifts::end_of_the_night(run, &mut world, &mut report).await?;
    gifts::judge(run, &world, &mut report).await?;
    if let Some(figures) = quiet_figures {
        figures.add_to(&mut report)?;
    }
    if !is_complete {
        report.findings.push("some messages did not arrive; there was no progress for a minute".into());
    }
    periods.push((before, after));
    gifts::judge_searches(&world, periods, &mut report);
    let within = at_the_end.seconds_since(&before).min(report.drain_s).max(0.001);
    #[expect(clippy::cast_precision_loss, reason = "rates for people")]
    {
        let per_s = sent_within as f64 / within;
        report.add("gifts_sent_per_s", per_s);
        report.add("log_entries_per_gift", at_last_gift.entries_since(&before) as f64 / due as f64);
        report.add("node_us_per_gift", (after.node_seconds_since(&before) * 1e6 / due as f64).round());
        report.add("whole_midnight_would_take_s", whole_midnight as f64 / per_s.max(0.001));
        report.add("reservations_per_s_meant", arrivals as f64 / seconds as f64);
    }
    report.add("node_seconds_until_the_last_notification", after.node_seconds_since(&before));
    report.add("factor", factor);
    report.add("seconds", seconds);
    report.add("gifts_due", due);
    report.add("gifts_due_of_the_whole_midnight", whole_midnight);
    report.add("gifts_sent_within_the_seconds", sent_within);
    report.add("processors", at_the_end.processors_since(&before));
    report.add("limit", at_the_end.limit_since(&before, world.target.sync_p50()));
    log_marks.report_elections(&run.arguments.dir, &mut report)?;
    Ok(report)
}
