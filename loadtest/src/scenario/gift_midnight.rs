//! Sends many gifts at one midnight. Measures the latency of reservations and the lateness of the last gift, and checks
//! that each was sent once, without a search of the provider.

use super::{Run, gifts};
use crate::gifts::rotation;
use crate::report::{Report, format_with_commas};

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let count = run.arguments.count.unwrap_or(200_000);
    let (mut world, mut report) = gifts::start(run, count, "gift-midnight").await?;
    let eve = gifts::reserve(run, &world, count).await?;
    gifts::restart(run, &mut world).await?;
    let unprepared = world.spent().await?;
    gifts::last_hour(run, &mut world, count).await?;
    let prepared = world.spent().await?;
    if run.arguments.rotate_key {
        rotation::rotate_in_burst(&world)?;
    }
    gifts::to_midnight(&mut world).await?;
    run.progress.say(&format!("it is midnight: {} gifts are due", format_with_commas(count)));
    let before = world.spent().await?;
    let complete = gifts::arrived(&world).await;
    let arrived = world.spent().await?;
    let notified = gifts::all_notified(&world).await;
    let after = world.spent().await?;
    gifts::after_the_burst(run, &mut world, count).await?;
    let settled = world.spent().await?;
    gifts::judge(run, &world, &mut report).await?;
    if run.arguments.rotate_key {
        rotation::judge_codes(&world, &rotation::Codes::new(), &mut report).await;
    }
    if !complete || !notified {
        report.findings.push("some messages did not arrive; there was no progress for a minute".into());
    }
    gifts::judge_searches(&world, [eve.spent, (before, after)], &mut report);
    report.throughput_per_s = eve.per_s;
    #[expect(clippy::cast_precision_loss, reason = "rates for people")]
    {
        let gifts = count.max(1) as f64;
        report.add("gifts_sent_per_s", gifts / report.drain_s.max(0.001));
        report.add("commands_per_gift_reserving", eve.spent.1.commands_since(&eve.spent.0) as f64 / gifts);
        // `before` is read while gifts are already being sent, so it would hide some of the commands.
        report.add("commands_per_gift_sending", after.commands_since(&prepared) as f64 / gifts);
        let (preparing, sending) = (prepared.node_seconds_since(&unprepared), arrived.node_seconds_since(&before));
        let settling = settled.node_seconds_since(&arrived);
        let micros = |seconds: f64| (seconds * 1e6 / gifts).round();
        let parts = [("preparing", preparing), ("sending", sending), ("settling", settling)];
        for (part, seconds) in parts.into_iter().chain([("in_total", preparing + sending + settling)]) {
            report.add(&format!("node_us_per_gift_{part}"), micros(seconds));
        }
    }
    report.add("processors_reserving", eve.spent.1.processors_since(&eve.spent.0));
    report.add("processors_sending", arrived.processors_since(&before));
    report.add("processors_until_senders_are_told", after.processors_since(&before));
    report.add("limit_reserving", eve.spent.1.limit_since(&eve.spent.0, world.target.sync_p50()));
    report.add("limit_sending", arrived.limit_since(&before, world.target.sync_p50()));
    report.add("news_of_sending_told_after_s", after.seconds_since(&before));
    Ok(report)
}
