//! Interrupts a midnight of gifts: by killing a leader, or by losing all nodes and restoring a backup. Measures the
//! time until the last gift is sent, and checks against the provider's messages that each was sent once.
//! After a restore, that also holds for every notification.

use std::sync::Arc;

use anyhow::Context;
use harness::clock;

use super::{Run, gifts};
use crate::gifts::{Backup, World, rotation, topics};
use crate::report::{Report, format_with_commas};

/// The default number of gifts. The time limits apply up to this number.
const COUNT: u64 = 20_000;
/// The time limit from midnight, with a killed leader.
const FAILOVER_WITHIN_S: f64 = 60.0;
/// The time limit from a gift's message to the notification of its sender, with a killed leader.
const NOTIFIED_WITHIN_S: f64 = 30.0;
/// The time limit from the loss of the nodes.
const RESTORE_WITHIN_S: f64 = 300.0;

/// Kills the node that leads the most partitions when a third of the gifts have arrived. It stays down.
pub async fn failover(run: &Run) -> anyhow::Result<Report> {
    let count = run.arguments.count.unwrap_or(COUNT);
    let (mut world, mut report) = prepare(run, count, "gift-failover").await?;
    let midnight_ms = gifts::to_midnight(&mut world).await?;
    let leader = exclusive(&mut world)?.target.own()?.busiest_leader().await?;
    gifts::arrived_at_least(&world, count / 3).await;
    exclusive(&mut world)?.target.own()?.kill(leader)?;
    record_fault(run, &world, &mut report, midnight_ms, &format!("node {leader} was killed"));
    let ended_s = finish(run, &world, &mut report).await?;
    limit(&mut report, "all_sent_after_midnight_s", ended_s, FAILOVER_WITHIN_S);
    let oracle = world.gifts.lock();
    let slowest_s = oracle.notified_after.percentiles().max / 1e3;
    limit(&mut report, gifts::SLOWEST_NOTIFICATION, slowest_s, NOTIFIED_WITHIN_S);
    if let missing @ 1.. = oracle.progress.arrived.saturating_sub(oracle.progress.notified_sent) {
        report.findings.push(format!("{missing} senders were not notified"));
    }
    Ok(report)
}

/// Takes a backup before midnight, and kills all nodes when half of the gifts have arrived. So after the restore every
/// gift is in doubt, and only the provider knows which were sent. The executor keeps running.
pub async fn restore(run: &Run) -> anyhow::Result<Report> {
    let count = run.arguments.count.unwrap_or(COUNT);
    let (mut world, mut report) = prepare(run, count, "gift-restore").await?;
    run.progress.say("taking a backup");
    let backup = Backup::take(exclusive(&mut world)?.target.own()?).await?;
    if run.arguments.rotate_key {
        rotation::rotate_in_burst(&world)?;
    }
    let midnight_ms = gifts::to_midnight(&mut world).await?;
    let mut codes = rotation::Codes::new();
    tokio::select! {
        () = gifts::arrived_at_least(&world, count / 2) => {}
        () = rotation::record_codes(&world, &mut codes), if run.arguments.rotate_key => {}
    }
    exclusive(&mut world)?.target.own()?.kill_all()?;
    let lost_s = record_fault(run, &world, &mut report, midnight_ms, "all nodes were lost");
    let restored = backup.restore(exclusive(&mut world)?).await?;
    let resumed_s = seconds_since(midnight_ms) - lost_s;
    run.progress.say(&format!("restored and resumed after {resumed_s:.1} s"));
    report.add("resumed_after_the_loss_s", resumed_s);
    report.add("gifts_in_doubt", restored.gifts_in_doubt);
    let notified_by_lost_cluster = world.gifts.lock().progress.notified_sent;
    report.add("notifications_before_the_restore", notified_by_lost_cluster);
    if notified_by_lost_cluster == 0 {
        report.findings.push("no sender was notified before the loss; raise --count".into());
    }
    let ended_s = finish(run, &world, &mut report).await?;
    if run.arguments.rotate_key {
        rotation::judge_codes(&world, &codes, &mut report).await;
        report.add("codes_recorded_before_the_loss", codes.len());
        let of_first_key = codes.range(..rotation::gifts_of_first_key(count)).count();
        if of_first_key == 0 || of_first_key == codes.len() {
            report.findings.push("the codes from before the loss do not cover both keys; raise --count".into());
        }
    }
    judge_notifications(&world, &mut report).await;
    // That target is for a midnight without a restore.
    report.more.remove(gifts::SENT_WITHIN_A_MINUTE);
    limit(&mut report, "all_sent_after_the_loss_s", ended_s - lost_s, RESTORE_WITHIN_S);
    Ok(report)
}

/// Makes the verdict bad unless every sender was notified, and no notification has arrived twice.
async fn judge_notifications(world: &World, report: &mut Report) {
    // A sender whom the lost cluster has notified counts as done, although a repeat may still be waiting.
    if let Err(error) = topics::no_notification_waits(world).await {
        report.findings.push(error.to_string());
    }
    let progress = world.gifts.lock().progress;
    report.add("news_told_twice", progress.notified_twice);
    if progress.notified_twice > 0 {
        report.findings.push(format!("{} notifications were sent twice", progress.notified_twice));
    }
    if let missing @ 1.. = progress.arrived.saturating_sub(progress.notified_sent) {
        report.findings.push(format!("{missing} senders were not notified"));
    }
}

/// Reserves the gifts, and lets the nodes prepare them.
async fn prepare(run: &Run, count: u64, scenario: &str) -> anyhow::Result<(Arc<World>, Report)> {
    let (mut world, mut report) = gifts::start(run, count, scenario).await?;
    report.throughput_per_s = gifts::reserve(run, &world, count).await?.per_s;
    gifts::last_hour(run, &mut world, count).await?;
    Ok((world, report))
}

/// Adds a fault that has just happened to the report, and returns its time in seconds after midnight. A fault outside
/// the burst proves nothing, so it makes the verdict bad.
fn record_fault(run: &Run, world: &World, report: &mut Report, midnight_ms: i64, fault: &str) -> f64 {
    let after_s = seconds_since(midnight_ms);
    let mut oracle = world.gifts.lock();
    let (reserved, arrived) = (oracle.progress.reserved, oracle.progress.arrived);
    if arrived == 0 || arrived >= reserved {
        oracle.findings.push(format!("{fault} outside the burst, at {arrived} of {reserved} gifts; raise --count"));
    }
    run.progress
        .say(&format!("{fault} {after_s:.1} s after midnight, when {} gifts had arrived", format_with_commas(arrived)));
    report.add("fault_after_midnight_s", after_s);
    report.add("gift_messages_before_the_fault", arrived);
    after_s
}

/// Waits for the remaining messages, and runs the checks. Returns the seconds from midnight until every gift had
/// arrived and was SENT in the log.
async fn finish(run: &Run, world: &World, report: &mut Report) -> anyhow::Result<f64> {
    if !gifts::arrived(world).await || !gifts::all_notified(world).await {
        run.progress.say("some messages did not arrive; there was no progress for a minute");
    }
    gifts::judge(run, world, report).await?;
    let (last_message_s, last_sent_s) = world.gifts.lock().drained_s();
    Ok(last_message_s.max(last_sent_s))
}

/// Adds a time to the report, and makes the verdict bad if it exceeds its limit.
fn limit(report: &mut Report, field: &str, took_s: f64, limit_s: f64) {
    report.add(field, took_s);
    if report.count <= COUNT && took_s > limit_s {
        report.findings.push(format!("{field} is {took_s:.1}, more than {limit_s}"));
    }
}

fn exclusive(world: &mut Arc<World>) -> anyhow::Result<&mut World> {
    Arc::get_mut(world).context("the world is in use")
}

#[expect(clippy::cast_precision_loss, reason = "some minutes")]
fn seconds_since(moment_ms: i64) -> f64 {
    (clock::now_ms() - moment_ms) as f64 / 1e3
}
