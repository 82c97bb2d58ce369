//! The common steps of the gift scenarios: reserving, advancing to midnight, and the final checks.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use jiff::Timestamp;
use tokio::task::JoinSet;

use super::{Run, idle, until_ms};
use crate::arguments::Arguments;
use crate::gifts::{self, Gifts, Patience, SavedNight, Spent, World, rotation, topics};
use crate::progress::Progress;
use crate::report::{Report, format_with_commas};

/// The default number of concurrent reservations before midnight.
const CALLERS: usize = 64;
/// The number of unmeasured reservations, during which connections open and executors find their leaders.
const WARM_UP: u64 = 32;
/// The time from advancing the clocks to midnight. It lets the nodes agree on the time again.
const LEAD_MS: i64 = 6_000;
/// Leaders that have not changed for this long are where the nodes want them.
const LEADERS_STAY: Duration = Duration::from_secs(7);
/// The time in which the nodes agree on a new time and begin to prepare or settle gifts.
const PREPARING_BEGINS: Duration = Duration::from_secs(3);
/// The time from sending a gift to the check of its delivery.
const DELIVERY_CHECK_DELAY_MS: i64 = 300_000;
/// The slowest preparation that a run waits for.
const PREPARED_PER_S_MIN: u64 = 500;
/// Nodes that together use fewer cores count as idle. The heartbeats of each partition add to that.
const IDLE_CORES: f64 = 0.25;
const IDLE_CORES_PER_PARTITION: f64 = 0.01;
/// The run stops waiting after this long without progress.
const PATIENCE: Duration = Duration::from_secs(60);
/// The required number of successes per 1,000 reservations.
const SUCCESS_PER_MILLE: u64 = 999;
/// The field of the report that shows whether all gifts were sent within a minute after midnight.
pub const SENT_WITHIN_A_MINUTE: &str = "target_all_sent_within_60_s";
/// The field of the report with the longest time from a gift's message to the notification of its sender.
pub const SLOWEST_NOTIFICATION: &str = "slowest_notification_after_its_gift_s";

/// The measurements of the reservations before midnight.
pub struct Reservations {
    /// The usage before the first reservation, and after the last notification of one.
    pub spent: (Spent, Spent),
    /// Reservations per second.
    pub per_s: f64,
}

/// Starts all processes, and reports the rate of the providers alone.
pub async fn start(run: &Run, expected: u64, scenario: &str) -> anyhow::Result<(Arc<World>, Report)> {
    start_from(run, expected, scenario, None).await
}

/// Like [`start`] and [`reserve`], but takes the gifts from a folder. If that does not exist, it is filled first.
pub async fn start_saved(run: &Run, count: u64, scenario: &str, folder: &Path) -> anyhow::Result<(Arc<World>, Report)> {
    let night = match SavedNight::open(folder, &run.arguments, count)? {
        Some(night) => night,
        None => save_night(run, count, folder).await?,
    };
    let (world, mut report) = start_from(run, count, scenario, Some(&night)).await?;
    report.throughput_per_s = night.reservations_per_s();
    Ok((world, report))
}

/// Reserves gifts as fast as the cluster allows, and saves them.
async fn save_night(run: &Run, count: u64, folder: &Path) -> anyhow::Result<SavedNight> {
    let run = Run { arguments: Arguments { ceiling: true, ..run.arguments.clone() }, progress: Progress::default() };
    let (world, _) = start(&run, count, run.arguments.scenario.name()).await?;
    let reservations = reserve(&run, &world, count).await?;
    let mut world = Arc::into_inner(world).context("the world is in use")?;
    idle::wait(&run, &mut world.target).await?;
    SavedNight::save(folder, &run.arguments, world, reservations.per_s)
}

async fn start_from(
    run: &Run,
    expected: u64,
    scenario: &str,
    saved: Option<&SavedNight>,
) -> anyhow::Result<(Arc<World>, Report)> {
    run.progress.say(&format!("starting {} nodes, executors and providers", run.arguments.nodes()));
    let world = World::start(&run.arguments, expected, saved).await?;
    let mut report = world.target.report(scenario);
    report.success_per_mille = SUCCESS_PER_MILLE;
    let setup = if run.arguments.ceiling { "ceiling: no provider limits" } else { "default executor and limits" };
    report.add("setup", setup);
    let alone = gifts::confirms_per_s(world.shop.fakes()).await?;
    report.add("providers_alone_per_s", alone.round());
    Ok((Arc::new(world), report))
}

/// Reserves `count` gifts for midnight, and waits until all senders have been notified.
pub async fn reserve(run: &Run, world: &Arc<World>, count: u64) -> anyhow::Result<Reservations> {
    let date = world.clock.date()?;
    run.progress.say(&format!("reserving {} gifts for {date}", format_with_commas(count)));
    let bar = run.progress.bar("reserved", count);
    let before = world.spent().await?;
    // Returns the seconds that it took.
    let reserve_range = async |numbers: Range<u64>| {
        let next = Arc::new(AtomicU64::new(numbers.start));
        let began = Instant::now();
        let mut callers = JoinSet::new();
        for _ in 0..run.arguments.concurrency.unwrap_or(CALLERS) {
            let (world, date, next, bar) = (world.clone(), date.clone(), next.clone(), bar.clone());
            callers.spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= numbers.end {
                        return anyhow::Ok(());
                    }
                    // A small run has no reservations to spare for warming up.
                    let measured = number >= WARM_UP || count < 4 * WARM_UP;
                    gifts::reserve(&world, &date, true, Patience::Patient, measured).await?;
                    bar.inc(1);
                }
            });
        }
        while let Some(ended) = callers.join_next().await {
            ended??;
        }
        anyhow::Ok(began.elapsed().as_secs_f64())
    };
    let of_first_key = if run.arguments.rotate_key { rotation::gifts_of_first_key(count) } else { count };
    let mut took = reserve_range(0..of_first_key).await?;
    if run.arguments.rotate_key {
        rotation::rotate_now(world).await?;
        took += reserve_range(of_first_key..count).await?;
    }
    bar.finish_and_clear();
    until_zero(world, |gifts| gifts.progress.reserved.saturating_sub(gifts.progress.notified_reserved)).await;
    let after = world.spent().await?;
    run.progress.say(&format!(
        "reserved in {took:.1} s; all senders were notified after {:.1} s",
        after.seconds_since(&before)
    ));
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let per_s = count as f64 / took.max(0.001);
    Ok(Reservations { spent: (before, after), per_s })
}

/// Restarts each node in turn, so that the gifts come from disk at midnight, as those reserved weeks before do.
/// The totals of processor time and memory in the report begin at this restart.
pub async fn restart(run: &Run, world: &mut Arc<World>) -> anyhow::Result<()> {
    run.progress.say("restarting the nodes");
    let cluster = Arc::get_mut(world).context("the world is in use")?.target.own()?;
    for id in cluster.ids() {
        cluster.terminate(id)?;
        cluster.spawn(id)?;
        cluster.ready().await?;
    }
    wait_for_stable_leaders(world).await
}

/// Waits until restarted nodes have spread the leaders again. A transfer during the burst would make executors search
/// the provider. Fails if `world` is shared.
pub async fn wait_for_stable_leaders(world: &mut Arc<World>) -> anyhow::Result<()> {
    let cluster = Arc::get_mut(world).context("the world is in use")?.target.own()?;
    let (began, mut changed, mut leaders) = (Instant::now(), Instant::now(), cluster.leaders().await?);
    while cluster.ids().len() > 1 && changed.elapsed() < LEADERS_STAY && began.elapsed() < PATIENCE {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let now = cluster.leaders().await?;
        if now != leaders {
            (changed, leaders) = (Instant::now(), now);
        }
    }
    Ok(())
}

/// Advances the clocks into the last hour before midnight, and waits until the nodes have prepared the gifts. Fails if
/// `world` is shared.
pub async fn last_hour(run: &Run, world: &mut Arc<World>, count: u64) -> anyhow::Result<()> {
    run.progress.say("it is half an hour before midnight");
    let world = Arc::get_mut(world).context("the world is in use")?;
    world.midnight_at(harness::clock::now_ms() + 30 * 60_000).await?;
    until_nodes_are_idle(run, world, count).await
}

/// Advances the clocks until the sent gifts are to be settled, and waits for that. Fails if `world` is shared.
pub async fn after_the_burst(run: &Run, world: &mut Arc<World>, count: u64) -> anyhow::Result<()> {
    run.progress.say("it is two minutes after the last gift");
    let world = Arc::get_mut(world).context("the world is in use")?;
    world.shop.move_clocks(world.clock.skip_settle_delay()?).await?;
    until_nodes_are_idle(run, world, count).await
}

/// Waits until all sent gifts are settled, and with `--until-checked` for their delivery checks. Reports when each
/// ended, by the cluster's clock. Fails if `world` is shared.
pub async fn end_of_the_night(run: &Run, world: &mut Arc<World>, report: &mut Report) -> anyhow::Result<()> {
    let world = Arc::get_mut(world).context("the world is in use")?;
    run.progress.say("waiting until the gifts are settled");
    if let Some(step) = world.clock.skip_to_first_settling() {
        world.shop.move_clocks(step).await?;
    }
    if let Err(error) = topics::all_settled(world).await {
        report.findings.push(format!("the wait for the settling failed: {error}"));
    }
    report.add("last_gift_settled_after_s", world.clock.since_midnight().as_secs_f64());
    if !run.arguments.until_checked {
        return Ok(());
    }
    run.progress.say("waiting until the deliveries are checked");
    until_ms(world.clock.midnight_ms() + world.clock.behind_ms() + DELIVERY_CHECK_DELAY_MS).await;
    if let Err(error) = topics::all_checked(world).await {
        report.findings.push(format!("the wait for the delivery checks failed: {error}"));
    }
    report.add("last_delivery_checked_after_s", world.clock.since_midnight().as_secs_f64());
    Ok(())
}

/// Waits while the nodes prepare or settle `count` gifts, but not for the delivery checks.
async fn until_nodes_are_idle(run: &Run, world: &World, count: u64) -> anyhow::Result<()> {
    tokio::time::sleep(PREPARING_BEGINS).await;
    let idle = IDLE_CORES + IDLE_CORES_PER_PARTITION * f64::from(run.arguments.partitions);
    for _ in 0..count / PREPARED_PER_S_MIN {
        let before = world.spent().await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let are_checks_due = world.clock.cluster_ms() >= world.clock.midnight_ms() + DELIVERY_CHECK_DELAY_MS;
        if are_checks_due || world.spent().await?.node_seconds_since(&before) < idle {
            break;
        }
    }
    Ok(())
}

/// Advances the clocks to shortly before midnight, and waits for it. Returns that time by the machine's clock. Fails if
/// `world` is shared.
pub async fn to_midnight(world: &mut Arc<World>) -> anyhow::Result<i64> {
    let moment_ms = last_seconds(world).await?;
    until_ms(moment_ms).await;
    Ok(moment_ms)
}

/// Like [`to_midnight`], without the wait.
pub async fn last_seconds(world: &mut Arc<World>) -> anyhow::Result<i64> {
    let world = Arc::get_mut(world).context("the world is in use")?;
    world.none_exited()?;
    let moment_ms = harness::clock::now_ms() + LEAD_MS;
    world.gifts.lock().due_us = Some(moment_ms * 1_000);
    world.midnight_at(moment_ms).await?;
    Ok(moment_ms)
}

/// Waits until every due gift has arrived. Returns false if progress stops.
pub async fn arrived(world: &World) -> bool {
    until_zero(world, Gifts::outstanding).await
}

/// Waits until `count` gifts have arrived, or progress stops.
pub async fn arrived_at_least(world: &World, count: u64) {
    until_zero(world, |gifts| count.saturating_sub(gifts.progress.arrived)).await;
}

/// Waits until all senders have been notified that their gifts were sent. Returns false if progress stops.
pub async fn all_notified(world: &World) -> bool {
    until_zero(world, |gifts| gifts.progress.arrived.saturating_sub(gifts.progress.notified_sent)).await
}

/// Waits until `left` returns zero. Returns false if its value has not decreased for [`PATIENCE`].
async fn until_zero(world: &World, left: impl Fn(&Gifts) -> u64) -> bool {
    super::until_zero(PATIENCE, || left(&world.gifts.lock())).await
}

/// Reports the searches of the provider in these periods, which had no fault. A search, or a second notification,
/// makes the verdict bad, unless a leader has changed: its successor cannot know which work has started.
pub fn judge_searches(world: &World, periods: impl IntoIterator<Item = (Spent, Spent)>, report: &mut Report) {
    let counts: Vec<_> =
        periods.into_iter().map(|(from, to)| (to.searches_since(&from), to.leader_changes_since(&from))).collect();
    for (searches, _) in counts.iter().filter(|(searches, leader_changes)| *searches > 0 && *leader_changes == 0) {
        report.findings.push(format!("the provider was searched {searches} times without a fault"));
    }
    let leader_changes: u64 = counts.iter().map(|(_, changes)| changes).sum();
    let twice = world.gifts.lock().progress.notified_twice;
    if twice > 0 && leader_changes == 0 {
        report.findings.push(format!("{twice} notifications were sent twice without a fault"));
    }
    report.add("provider_searches", counts.iter().map(|(searches, _)| searches).sum::<u64>());
    report.add("leader_changes", leader_changes);
}

/// Reads the final state from the cluster and the providers, checks it, and fills in the report.
pub async fn judge(run: &Run, world: &World, report: &mut Report) -> anyhow::Result<()> {
    run.progress.say("checking every gift, the ledgers and a sample of links");
    gifts::settle(world).await?;
    let ours = world.shop.ledger_after(Timestamp::from_millisecond(world.clock.cluster_ms())?).await?;
    let theirs = gifts::ledger_of_gifts(world.shop.fakes()).await?;
    let accepted = gifts::accept_some(world).await;
    for (topic, count) in topics::dead_letters(world).await? {
        report.findings.push(format!("{topic} has {count} dead letters"));
    }
    let unknown_ids = world.shop.fakes().unknown_ids().await?;
    if unknown_ids > 0 {
        report.findings.push(format!("{unknown_ids} delivery checks did not find their message"));
    }
    let warnings = world.warnings();
    if !warnings.is_empty() {
        run.progress.say(&format!("last warnings of the executors:\n{warnings}"));
    }
    let mut gifts = world.gifts.lock();
    let (tally, total) = (gifts.judge(&ours, &theirs), ours.total.unwrap_or_default());
    (report.count, report.ok, report.lost) = (gifts.count(), tally.ok, tally.lost);
    (report.duplicates, report.early, report.contradicted) = (tally.duplicates, tally.early, tally.contradicted);
    report.errors = gifts.errors.clone();
    report.findings.extend(gifts.findings.iter().cloned());
    report.latency_ms = gifts.latency.percentiles();
    report.lateness_ms = gifts.lateness.percentiles();
    report.add("lateness_ms_until_sent_in_the_log", serde_json::to_value(gifts.sent_after.percentiles())?);
    let (last_message_s, last_sent_s) = gifts.drained_s();
    report.drain_s = last_message_s;
    report.add("last_gift_sent_in_the_log_after_s", last_sent_s);
    report.add(SENT_WITHIN_A_MINUTE, last_sent_s <= 60.0 && tally.lost == 0);
    report.add("target_reservation_p99_below_500_ms", report.latency_ms.p99 < 500.0);
    report.add(SLOWEST_NOTIFICATION, gifts.notified_after.percentiles().max / 1e3);
    report.add("reserved", gifts.progress.reserved);
    report.add("links_opened_and_accepted", accepted);
    report.add("gift_messages", gifts.progress.arrived);
    report.add("news_reserved", gifts.progress.notified_reserved);
    report.add("news_sent", gifts.progress.notified_sent);
    report.add("news_told_twice", gifts.progress.notified_twice);
    report.add("won_captured", total.captured_won);
    report.add("won_captured_by_the_provider", theirs.captured_won);
    report.add("won_delivered", total.delivered_won);
    report.add("won_held", total.held_won);
    report.add("won_that_differ", tally.differing_won);
    if !gifts.retries.is_empty() {
        report.add("retried_attempts", serde_json::json!(gifts.retries));
    }
    world.account(report);
    Ok(())
}
