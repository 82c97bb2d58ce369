//! The state machine with the leader's calculation. Times are in February 2027 in Seoul.

use business::Reason;
use business::series::{self, CommandKind, NotRunReason, Resume, State};
use node::time::zones::TimeZones;
use proto::series::v1::{Missed, Overlap, Series};
use proto::v1::LocalTimePolicy;
use scheduler::command::{Cancel, CommandKind as Proposed, Fail, SetTopic, TopicSettings};
use scheduler::record::default_topic_settings;
use scheduler::reply::Reply;
use services::series::{RuleWithDaysOff, plan};

use super::world::{NAMESPACE, World, at, report};
use super::{job, ms};

fn seoul(rule: &str) -> Series {
    job(rule, "Asia/Seoul")
}

fn with(rule: &str, missed: Missed, overlap: Overlap) -> Series {
    Series { missed: missed.into(), overlap: overlap.into(), ..seoul(rule) }
}

fn with_payload(mut series: Series, payload: &'static str) -> Series {
    series.trigger.get_or_insert_default().payload = payload.into();
    series
}

fn set_topic(world: &mut World, topic: &str, settings: TopicSettings) {
    let command = SetTopic { namespace: NAMESPACE.into(), topic: topic.into(), version: 1, settings: Some(settings) };
    assert_eq!(world.apply(Some(Proposed::SetTopic(command))), Some(Reply::Done));
}

#[test]
fn an_occurrence_is_decided_once() {
    let mut world = World::with(seoul("0 0 * * *"), "13T12:00");
    world.away_until("14T00:00");
    let (timer, completion) = (world.series().timer_id, world.completion());
    world.complete(completion.clone());
    let series = world.series();
    assert!(matches!(world.apply(Some(completion)), Some(Reply::AlreadyDecided(_))));
    assert_eq!((world.series(), series.counts.ran, world.ran()), (series.clone(), 1, vec!["14T00:00"]));
    assert_eq!(world.timer().expect("a timer").due.as_millis(), at("15T00:00"));
    let work = world.runs[0].content.clone().expect("content");
    assert_eq!((&work.payload[..], &*work.labels[0].key, &*work.labels[0].value), (&b"first"[..], "series", "job"));
    world.until("14T00:00:10");
    assert_eq!(world.trigger(&timer), None, "a timer is forgotten after a second");
}

#[test]
fn an_edit_of_a_frequent_rule_keeps_only_due_occurrences() {
    for (time, expected) in [("15T08:59:59", &["15T10:00"][..]), ("15T09:00:01", &["15T09:00", "15T10:00"])] {
        let mut world = World::with(seoul("0 9,18 * * *"), "15T00:00");
        world.away_until(time);
        world.put(seoul("0 10 * * *"));
        world.until("16T09:30");
        assert_eq!(world.ran(), expected, "edited at {time}");
    }
}

/// The leader calculates a put and a completion concurrently, and they enter the log in either order.
#[test]
fn an_edit_that_crosses_an_occurrence_does_not_run_it_twice() {
    for is_put_first in [true, false] {
        let mut world = World::with(seoul("0 9,18 * * *"), "15T00:00");
        world.away_until("15T08:59:59.999");
        let put = world.putting(seoul("0 9,10 * * *"), 0);
        world.away_until("15T09:00");
        let completion = world.completion();
        if is_put_first {
            world.ask(put).expect("put");
            world.complete(completion);
        } else {
            world.complete(completion);
            world.ask(put).expect("put");
        }
        world.until("15T11:00");
        assert_eq!((world.ran(), world.series().recent_not_run_dates), (vec!["15T09:00", "15T10:00"], vec![]));
    }
}

#[test]
fn a_completion_that_was_calculated_before_a_change_is_calculated_again() {
    let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
    world.away_until("15T12:00");
    let completion = world.completion();
    world.put(with("0 9 * * *", Missed::None, Overlap::Skip));
    world.complete(completion);
    world.until("15T12:00");
    assert_eq!((world.ran().len(), world.not_run(NotRunReason::Missed)), (0, vec!["15T09:00".to_owned()]));
}

#[test]
fn a_put_keeps_timer_and_pause_and_checks_the_version() {
    let mut world = World::with(seoul("0 0 * * *"), "13T12:00");
    let (timer, second) = (world.series().timer_id, with_payload(seoul("0 0 * * *"), "second"));
    assert_eq!(world.ask(world.putting(second.clone(), 1)), Ok(false));
    assert_eq!(world.ask(world.putting(second, 1)), Ok(true), "a repeat");
    let refusal = world.ask(world.putting(seoul("0 1 * * *"), 1)).expect_err("another version");
    assert_eq!(
        (refusal.reason(), refusal.current_version, world.series().timer_id),
        (Reason::VersionMismatch, 2, timer)
    );
    assert_eq!(world.ask(world.putting(seoul("0 0 30 2 *"), 0)).expect_err("no date").field, "series.cron");
    world.ask(CommandKind::Pause(())).expect("paused");
    world.put(seoul("0 1 * * *"));
    world.until("20T00:00");
    assert_eq!((world.series().state(), world.ran().len()), (State::Paused, 0));
}

#[test]
fn exclusions_persist() {
    let mut world = World::with(seoul("0 0 * * *"), "14T12:00");
    for (time, undo, replayed) in
        [("16T00:00", false, false), ("16T00:00", false, true), ("17T00:00", false, false), ("17T00:00", true, false)]
    {
        assert_eq!(world.exclude(time, undo), Ok(replayed));
    }
    assert_eq!(world.exclude("14T00:00", false).expect_err("past").field, "local_time");
    world.put(with_payload(seoul("0 0 * * SUN-SAT"), "second"));
    world.until("19T12:00");
    assert_eq!(world.ran(), ["15T00:00", "17T00:00", "18T00:00", "19T00:00"]);
    assert!(world.runs.iter().all(|work| work.content.as_ref().is_some_and(|work| work.payload == "second")));
    assert_eq!(
        (world.not_run(NotRunReason::Excluded), world.series().excluded_dates),
        (vec!["16T00:00".to_owned()], vec![])
    );
    let taken = (0..70).map(|n| world.exclude(&format!("25T0{}:0{}", n / 10, n % 10), false)).filter(Result::is_ok);
    assert_eq!(taken.count(), 64);
}

#[test]
fn a_recreated_series_runs_an_occurrence_once() {
    let mut world = World::with(seoul("0 0 * * *"), "14T09:00");
    world.until("14T10:00");
    assert_eq!([(); 2].map(|()| world.ask(CommandKind::Delete(()))), [Ok(false), Ok(true)]);
    world.until("14T10:01");
    world.put(seoul("0 0 * * *"));
    world.until("15T12:00");
    assert_eq!(world.ran(), ["15T00:00"]);
}

#[test]
fn overlap_skips_buffers_or_allows() {
    let minutes = |minutes: &[u8]| minutes.iter().map(|minute| format!("15T00:0{minute}")).collect::<Vec<_>>();
    for (overlap, ran, skipped) in [
        (Overlap::Skip, &[0, 3, 6][..], &[1, 2, 4, 5][..]),
        (Overlap::BufferOne, &[0, 2, 4, 6], &[1, 3, 5]),
        (Overlap::Allow, &[0, 1, 2, 3, 4, 5, 6], &[]),
    ] {
        let mut world = World::with(with("* * * * *", Missed::Latest, overlap), "14T23:59:30");
        world.work_s = 130;
        world.until("15T00:06:59");
        assert_eq!(world.ran(), minutes(ran), "{overlap:?}");
        assert_eq!(world.not_run(NotRunReason::Overlap), minutes(skipped), "{overlap:?}");
        if overlap == Overlap::BufferOne {
            assert!(world.starts().windows(2).all(|two| two[1] - two[0] == 130_000));
        }
    }
}

#[test]
fn the_missed_policy_applies_after_an_outage() {
    for (missed, ran, dropped) in [(Missed::Latest, 1, 11), (Missed::All, 12, 0), (Missed::None, 0, 12)] {
        let mut world = World::with(with("*/5 * * * *", missed, Overlap::Skip), "15T00:01");
        world.away_until("15T01:02");
        world.until("15T01:06");
        let dates: Vec<String> = (1..=13).map(|n| format!("15T0{}:{:02}", n / 12, n % 12 * 5)).collect();
        assert_eq!(world.not_run(NotRunReason::Missed), dates[..dropped], "{missed:?}");
        assert_eq!(world.ran(), dates[12 - ran..], "{missed:?}");
        assert!(world.starts().windows(2).all(|two| two[1] - two[0] >= 10_000), "never two at once");
        assert_eq!(world.starts().last(), Some(&at("15T01:05")));
        assert_eq!(series::not_run_count(&world.store, NAMESPACE, NotRunReason::Missed).expect("read"), dropped as i64);
    }
}

#[test]
fn a_long_outage_is_skipped_in_steps() {
    let mut world = World::with(seoul("* * * * *"), "15T00:00");
    world.away_until("17T00:00:30");
    world.until("17T00:00:30");
    assert_eq!((world.ran(), world.series().counts.missed, world.timers), (vec!["17T00:00"], 2_879, 3));
    assert_eq!(
        (world.not_run(NotRunReason::Missed).len(), &*world.not_run(NotRunReason::Missed)[31]),
        (32, "16T23:59")
    );
}

#[test]
fn no_more_than_a_thousand_catch_up() {
    let mut world = World::with(with("*/2 * * * *", Missed::All, Overlap::Allow), "15T00:00");
    world.away_until("16T10:01:30");
    world.until("16T10:01:30");
    assert_eq!((world.ran().len(), &world.ran()[999..]), (1_001, &["16T09:20", "16T10:00"][..]));
    assert_eq!((world.series().counts.missed, world.series().catch_up_runs_in_a_row), (19, 0));
}

#[test]
fn a_single_late_occurrence_runs() {
    for (missed, time, runs) in [
        (Missed::Latest, "15T03:00", 1),
        (Missed::All, "15T03:00", 1),
        (Missed::None, "15T00:01:00.001", 0),
        (Missed::None, "15T00:01", 1),
    ] {
        let mut world = World::with(with("0 0 * * *", missed, Overlap::Skip), "14T23:59");
        world.away_until(time);
        world.until(time);
        assert_eq!(world.starts(), vec![at(time); runs], "{missed:?} at {time}");
    }
}

#[test]
fn the_newest_included_occurrence_runs_after_an_outage() {
    let mut world = World::with(seoul("0 * * * *"), "15T00:30");
    world.exclude("15T03:00", false).expect("excluded");
    world.away_until("15T03:30");
    world.until("15T03:30");
    assert_eq!((world.ran(), world.series().counts.missed, world.series().counts.excluded), (vec!["15T02:00"], 1, 1));
}

#[test]
fn a_pause_skips_occurrences_unless_the_series_catches_up() {
    for (catch_up, ran, missed) in
        [(false, &["15T11:30"][..], &[][..]), (true, &["15T10:30", "15T11:30"], &["15T09:30"])]
    {
        let mut world = World::with(seoul("30 * * * *"), "15T09:00");
        world.ask(CommandKind::Pause(())).expect("paused");
        world.until("15T11:00");
        world.ask(CommandKind::Resume(Resume { catch_up })).expect("resumed");
        world.until("15T12:00");
        assert_eq!(world.ran(), ran);
        assert_eq!(world.not_run(NotRunReason::Missed), missed as &[&str]);
        assert_eq!(world.starts()[0], at(if catch_up { "15T11:00" } else { "15T11:30" }));
    }
}

#[test]
fn a_dead_lettered_timer_is_replaced() {
    let mut world = World::with(seoul("0 0 * * *"), "14T12:00");
    world.away_until("15T00:02");
    world.apply(Some(Proposed::Fail(Fail { delivery: report(&world.timer().expect("a timer")), error: "no".into() })));
    world.until("16T12:00");
    assert_eq!((world.ran(), world.starts()), (vec!["15T00:00", "16T00:00"], vec![at("15T00:03"), at("16T00:00")]));
}

#[test]
fn work_that_has_ended_blocks_nothing() {
    for (end, runs) in [("dead", 2), ("cancelled", 2), ("forgotten", 2), ("held by a pause", 1)] {
        let mut world = World::with(seoul("0 * * * *"), "14T23:30");
        let paused = ["cancelled", "held by a pause"].contains(&end);
        set_topic(&mut world, "work", TopicSettings { paused, retention_ms: 1_000, ..default_topic_settings() });
        world.work_s = if end == "forgotten" { 10 } else { 86_400 };
        world.until("15T00:30");
        let work = world.runs[0].clone();
        let cancel = Cancel { namespace: NAMESPACE.into(), id: work.id.clone(), ..Cancel::default() };
        world.apply(match end {
            "dead" => Some(Proposed::Fail(Fail { delivery: report(&work), error: "no".into() })),
            "cancelled" => Some(Proposed::Cancel(cancel)),
            _ => None,
        });
        world.until("15T01:30");
        assert_eq!(world.ran().len(), runs, "{end}");
    }
}

#[test]
fn a_local_time_recurs_in_another_zone() {
    let mut world = World::with(seoul("0 9,18 * * *"), "15T00:00");
    world.until("15T10:00");
    world.put(job("0 9,18 * * *", "America/New_York"));
    world.until("16T00:00");
    assert_eq!(world.starts(), [at("15T09:00"), ms("2027-02-15T14:00Z")]);
    assert!(world.ran()[1].strip_prefix("15T09:00~").is_some_and(|number| number.parse::<u64>().is_ok()));
}

#[test]
fn long_work_is_polled_rarely() {
    let mut world = World::with(with("0 0 * * *", Missed::Latest, Overlap::BufferOne), "14T12:00");
    world.work_s = 25 * 3_600;
    world.until("16T12:00");
    assert_eq!(world.ran(), ["15T00:00", "16T00:00"]);
    assert!(world.starts()[1] == at("16T01:00") && world.timers < 80, "{}", world.timers);
}

#[test]
fn work_over_the_quota_is_rejected_and_the_series_continues() {
    let mut world = World::with(seoul("0 0 * * *"), "14T12:00");
    world.ask(CommandKind::Pause(())).expect("paused");
    (1..scheduler::machine::TOPICS_PER_NAMESPACE_MAX)
        .for_each(|n| set_topic(&mut world, &format!("t{n}"), default_topic_settings()));
    world.ask(CommandKind::Resume(Resume::default())).expect("resumed");
    world.until("16T12:00");
    assert_eq!(world.not_run(NotRunReason::Refused), ["15T00:00", "16T00:00"]);
}

#[test]
fn a_rejected_date_is_counted() {
    let series = Series { clock_change: LocalTimePolicy::Reject.into(), ..job("30 2 14 3 *", "America/New_York") };
    let mut world = World::with(series, "14T12:00");
    world.now = ms("2027-03-14T07:30Z");
    world.complete(world.completion());
    assert_eq!((world.ran().len(), world.not_run(NotRunReason::ClockChange)), (0, vec!["2027-03-14T02:30".to_owned()]));
}

#[test]
fn a_series_ends_and_is_removed_a_week_later() {
    let twice = |start: &str| Series { start: start.into(), ..seoul("FREQ=DAILY;COUNT=2") };
    let mut world = World::with(twice("2027-02-02T09:00"), "01T12:00");
    world.until("04T00:00");
    assert_eq!((world.ran().len(), world.series().state()), (2, State::Ended));
    assert!(world.put(twice("2027-02-02T09:00")), "a deployment may put it again");
    assert_eq!(world.ask(CommandKind::Pause(())).expect_err("ended").reason_name, "WRONG_STATE");
    world.put(twice("2027-02-12T09:00"));
    world.until("20T08:59");
    assert_eq!((world.ran().len(), world.series().state()), (4, State::Ended));
    world.until("20T09:00");
    assert_eq!(world.find(), None);
}

/// The calendar of another zone simulates new zone data for Seoul.
#[test]
fn new_zone_data_moves_the_timer_and_runs_nothing_twice() {
    let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
    world.until("15T09:30");
    let calendar = |zone: &str| {
        let rule = series::Rule { zone: zone.into(), ..world.series().settings.rule };
        RuleWithDaysOff::from_rule(&rule, &TimeZones::bundled()).expect("a rule")
    };
    assert_eq!(plan::move_next_date_command(&world.series(), &calendar("Asia/Seoul"), world.now), None);
    let moved =
        plan::move_next_date_command(&world.series(), &calendar("Asia/Shanghai"), world.now).expect("another moment");
    assert_eq!([(); 2].map(|()| world.ask(CommandKind::MoveNextDate(moved.clone()))), [Ok(false), Ok(true)]);
    assert_eq!(world.timer().expect("a timer").due.as_millis(), at("16T10:00"));
}

#[test]
fn verify_finds_a_series_without_a_timer_and_a_timer_without_a_series() {
    let problems = |world: &World| {
        let mut found = Vec::new();
        series::verify(&world.store, &mut |problem| {
            found.push(format!("{} {}", problem.row_description, problem.message))
        })
        .expect("read");
        found.join("\n")
    };
    let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
    world.store.retain(|key, _| key[0] != scheduler::keys::ID && key[0] != scheduler::keys::TRIGGER);
    assert!(problems(&world).starts_with("series shop/job has no timer"), "{}", problems(&world));
    let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
    world.store.retain(|key, _| key[0] != business::keys::SERIES);
    assert!(problems(&world).starts_with("series shop/job does not know its timer"), "{}", problems(&world));
}
