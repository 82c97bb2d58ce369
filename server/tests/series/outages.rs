//! Occurrences while the workers or the cluster are down, or the previous job hangs or fails. Times are in February
//! 2027 in Seoul.

use business::series::{self, CommandKind, NotRunReason, ReplaceWork, Replacement, Resume};
use proto::series::v1::{Missed, Overlap, Series};
use scheduler::command::{CommandKind as Proposed, Retry};
use scheduler::read::{self, ListQuery};
use scheduler::reply::TriggerStatus;
use serde_json::json;

use super::calls::{SERIES, put, start, work};
use super::job;
use super::world::{NAMESPACE, World, at, report};
use crate::support::{advance_clock, until};

const NIGHTLY: &str = "0 0 * * *";
const HOURLY: &str = "0 * * * *";

fn with(rule: &str, missed: Missed, overlap: Overlap) -> Series {
    Series { missed: missed.into(), overlap: overlap.into(), ..job(rule, "Asia/Seoul") }
}

fn in_topic(topic: &str, mut series: Series) -> Series {
    series.trigger.get_or_insert_default().topic = topic.into();
    series
}

/// Returns a series whose first job is due at midnight on the 15th, and finds no worker.
fn without_workers(series: Series) -> World {
    let mut world = World::with(series, "14T23:30");
    world.has_workers = false;
    world
}

/// Returns the dates whose jobs have this state, in order.
fn dates_in(world: &World, state: TriggerStatus) -> Vec<String> {
    let query = ListQuery { namespace: NAMESPACE.into(), states: vec![state], limit: 1_000, ..ListQuery::default() };
    let jobs = read::list(&world.store, &query, None).expect("read").items;
    let names = jobs.iter().filter_map(|job| job.id.strip_prefix("bosingak.series.{job}."));
    let mut dates: Vec<_> = names.map(|name| name.replace("2027-02-", "")).collect();
    dates.sort();
    dates
}

fn dead_letters(world: &World) -> Vec<String> {
    dates_in(world, TriggerStatus::DeadLettered)
}

fn fail_waiting_job(world: &mut World) {
    let delivery = report(&world.waiting_job().expect("a job"));
    let retry = Retry { delivery, error: "locked".into(), retry_after_ms: 86_000_000, ..Retry::default() };
    world.apply(Some(Proposed::Retry(retry)));
}

fn is_reported(world: &World) -> bool {
    let mut is_reported = false;
    series::for_each_series_that_keeps_skipping(&world.store, world.now, |_, _| 60_000, |_| is_reported = true)
        .expect("read");
    is_reported
}

#[test]
fn while_the_workers_are_down_each_night_replaces_the_last() {
    for overlap in [Overlap::Skip, Overlap::BufferOne, Overlap::Allow] {
        let mut world = without_workers(with(NIGHTLY, Missed::Latest, overlap));
        world.until("17T12:00");
        world.start_workers();
        world.until("17T13:00");
        assert_eq!(dead_letters(&world), ["15T00:00", "16T00:00"], "{overlap:?}");
        assert_eq!(dates_in(&world, TriggerStatus::Completed), ["17T00:00"], "{overlap:?}");
        assert_eq!((world.series().counts.ran, world.series().counts.missed), (1, 2));
    }
}

#[test]
fn a_frequent_series_keeps_one_waiting_job_and_makes_no_dead_letter() {
    for overlap in [Overlap::Skip, Overlap::BufferOne, Overlap::Allow] {
        let mut world = without_workers(with(HOURLY, Missed::Latest, overlap));
        world.until("15T03:30");
        assert_eq!((world.ran(), dead_letters(&world).len()), (vec!["15T00:00"], 0), "{overlap:?}");
        assert_eq!(world.not_run(NotRunReason::Missed), ["15T01:00", "15T02:00", "15T03:00"]);
        assert!(is_reported(&world));
    }
}

#[test]
fn with_all_each_occurrence_starts_when_the_previous_job_ends() {
    let mut world = without_workers(with(HOURLY, Missed::All, Overlap::Skip));
    world.until("15T03:30");
    assert!(world.ran().len() == 1 && is_reported(&world));
    world.start_workers();
    world.until("15T03:31");
    assert_eq!(world.ran(), ["15T00:00", "15T01:00", "15T02:00", "15T03:00"]);
    assert_eq!(world.starts()[1..], ["15T03:30:10", "15T03:30:20", "15T03:30:30"].map(at));
    assert!(!is_reported(&world));
}

#[test]
fn with_all_an_occurrence_waits_for_a_job_that_runs_or_has_failed() {
    let mut world = World::with(with(HOURLY, Missed::All, Overlap::Skip), "14T23:30");
    world.work_s = 5_400;
    world.until("15T03:00");
    assert_eq!(world.starts(), ["15T00:00", "15T01:30", "15T03:00"].map(at));

    let mut world = without_workers(with(HOURLY, Missed::All, Overlap::Skip));
    world.until("15T00:00");
    fail_waiting_job(&mut world);
    world.until("15T03:00");
    assert_eq!((world.ran(), world.series().counts.missed), (vec!["15T00:00"], 0));
}

#[test]
fn three_replacements_without_a_success_are_reported() {
    let mut world = without_workers(with(HOURLY, Missed::Latest, Overlap::Skip));
    for (time, expected) in [("15T00:00", false), ("15T01:00", false), ("15T02:00", false), ("15T03:00", true)] {
        world.until(time);
        assert_eq!(is_reported(&world), expected, "{time}");
        fail_waiting_job(&mut world);
    }
    world.has_workers = true;
    world.until("15T04:00:10");
    assert_eq!(dates_in(&world, TriggerStatus::Aborted), ["15T00:00", "15T01:00", "15T02:00", "15T03:00"]);
    assert!(dead_letters(&world).is_empty() && !is_reported(&world));
}

#[test]
fn a_replaced_job_shows_the_reason_and_its_last_error() {
    for (rule, state) in [(HOURLY, TriggerStatus::Aborted), (NIGHTLY, TriggerStatus::DeadLettered)] {
        let mut world = without_workers(with(rule, Missed::Latest, Overlap::Skip));
        world.until("15T00:00");
        let id = world.waiting_job().expect("a job").id;
        fail_waiting_job(&mut world);
        world.until(if rule == HOURLY { "15T01:00" } else { "16T00:00" });
        let job = read::get_trigger(&world.store, NAMESPACE, &id).expect("read").expect("the job");
        assert_eq!(
            (job.state, &*job.last_error),
            (state, "missed: replaced by a later occurrence; last error: locked")
        );
    }
}

#[test]
fn a_night_that_overlaps_with_a_running_job_becomes_a_dead_letter() {
    for (overlap, expected) in
        [(Overlap::Skip, &["16T00:00", "17T00:00"][..]), (Overlap::BufferOne, &["16T00:00"]), (Overlap::Allow, &[])]
    {
        let mut world = World::with(with(NIGHTLY, Missed::Latest, overlap), "14T23:30");
        world.work_s = 60 * 3_600;
        world.until("17T06:00");
        assert_eq!(dead_letters(&world), expected, "{overlap:?}");
    }
}

#[test]
fn an_outage_of_the_cluster_makes_dead_letters_of_the_newest_32_dropped_nights() {
    for (missed, first, last) in [
        (Missed::Latest, "2027-03-29T00:00", "2027-04-29T00:00"),
        (Missed::None, "2027-03-30T00:00", "2027-04-30T00:00"),
    ] {
        let mut world = World::with(with(NIGHTLY, missed, Overlap::Skip), "14T23:30");
        world.away_until("2027-04-30T12:00");
        world.until("2027-04-30T12:00");
        let dates = dead_letters(&world);
        assert_eq!((dates.len(), &*dates[0], &*dates[31]), (32, first, last), "{missed:?}");
    }
}

#[test]
fn exclusions_and_pauses_make_no_dead_letters() {
    let mut world = World::with(with(NIGHTLY, Missed::Latest, Overlap::Skip), "14T23:30");
    world.exclude("19T00:00", false).expect("excluded");
    world.ask(CommandKind::Pause(())).expect("paused");
    world.until("17T12:00");
    world.ask(CommandKind::Resume(Resume { catch_up: true })).expect("resumed");
    world.until("17T13:00");
    world.away_until("20T12:00");
    world.until("20T12:00");
    assert_eq!((world.ran(), dead_letters(&world)), (vec!["17T00:00", "20T00:00"], vec!["18T00:00".to_owned()]));
}

#[test]
fn with_none_a_job_has_a_minute_and_is_replaced_after_that() {
    for (rule, is_dead_letter_when_late) in [(NIGHTLY, true), (HOURLY, false)] {
        let mut world = without_workers(with(rule, Missed::None, Overlap::Skip));
        world.until("15T00:00");
        let job = world.waiting_job().expect("a job");
        assert_eq!(job.deadline.map(|deadline| deadline.as_millis()), Some(at("15T00:01")));
        assert_eq!(job.content.expect("content").is_dead_letter_when_late, is_dead_letter_when_late);
        world.until("16T00:00");
        assert!(world.waiting_job().expect("a job").id.ends_with("16T00:00"), "{rule}");
    }
}

#[test]
fn with_none_the_minute_of_a_buffered_occurrence_begins_after_its_wait() {
    let mut world = World::with(with(HOURLY, Missed::None, Overlap::BufferOne), "14T23:30");
    world.work_s = 5_400;
    world.until("15T01:30");
    assert_eq!(world.runs[1].deadline.map(|deadline| deadline.as_millis()), Some(at("15T01:31")));
}

#[test]
fn a_job_in_a_former_topic_blocks_nothing() {
    for missed in [Missed::Latest, Missed::All] {
        let mut world = without_workers(in_topic("setle", with(HOURLY, missed, Overlap::Skip)));
        world.until("15T00:30");
        world.put(in_topic("settle", with(HOURLY, missed, Overlap::Skip)));
        world.until("15T01:00");
        assert_eq!(dead_letters(&world), ["15T00:00"], "{missed:?}");
        assert_eq!(world.waiting_job().expect("a job").topic, "settle");
    }
}

#[test]
fn a_replacement_does_nothing_if_the_job_or_the_series_has_changed() {
    let mut world = without_workers(with(NIGHTLY, Missed::Latest, Overlap::Skip));
    world.until("15T00:30");
    let replace = world.replacing(&world.waiting_job().expect("a job"), Replacement::DeadLetter);
    let not_withheld = ReplaceWork { withheld_due_ms: 0, withheld_generation: 0, ..replace.clone() };
    let outdated = ReplaceWork { dates_revision: 0, ..replace.clone() };
    for (command, expected) in [(not_withheld, 0), (outdated, 0), (replace.clone(), 1), (replace, 1)] {
        world.ask(CommandKind::ReplaceWork(command)).expect("applied");
        assert_eq!((dead_letters(&world).len(), world.series().replaced_in_a_row as usize), (expected, expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_replaces_a_waiting_night_and_a_manual_run_replaces_one_in_a_former_topic() {
    let (one, client, http) = start().await;
    let jobs = async || {
        let jobs = work(&client, "job").await;
        let mut described: Vec<_> = jobs.iter().map(|job| format!("{} {:?}", job.topic, job.state())).collect();
        described.sort();
        described
    };
    client.send(put(in_topic("setle", job(NIGHTLY, "Asia/Seoul")))).await.expect("put");
    advance_clock(&one.channel, 2 * 86_400).await;
    until(async || (jobs().await == ["setle DeadLettered", "setle Fired"]).then_some(())).await;

    let run_now = async || http.post(&format!("{SERIES}/job/run-now"), json!({})).await.json["result"].clone();
    assert_eq!(run_now().await, "RUN_NOW_RESULT_SKIPPED");
    client.send(put(in_topic("settle", job(NIGHTLY, "Asia/Seoul")))).await.expect("put");
    assert_eq!(run_now().await, "RUN_NOW_RESULT_STARTED");
    assert_eq!(jobs().await, ["setle DeadLettered", "setle DeadLettered", "settle Fired"]);
    assert_eq!(http.get(&format!("{SERIES}/job")).await.json["status"]["replacedInARow"], 2);
    crate::support::assert_verified(&one.stop().await).await;
}
