//! Changes of a rule, in the state machine. Times are in February 2027 in Seoul, where the 1st is a Monday.

use business::calendar::{self, KOREAN_HOLIDAYS_ID, Update};
use business::series::{CommandKind, Date, Exclude, NotRunReason, Resume, State};
use proto::series::v1::{DayOff, Missed, Series};
use scheduler::upgrade::LEVEL_0_7;

use super::job;
use super::world::{World, at};

fn seoul(rule: &str) -> Series {
    job(rule, "Asia/Seoul")
}

fn exclusions(world: &World) -> Vec<String> {
    world.series().excluded_dates.into_iter().map(|date| date.local_time).collect()
}

fn warnings(world: &World, series: Series) -> Vec<String> {
    world.plan_put(series, 0).expect("a valid edit").1
}

#[test]
fn a_period_has_one_run_after_any_edits() {
    for (first_rule, edits, expected) in [
        // The period has run.
        ("0 9 25 * *", &[("25T10:00", "0 14 25 * *")][..], "25T09:00"),
        ("0 9 25 * *", &[("26T10:00", "0 9 27 * *")], "25T09:00"),
        ("0 9 25 * *", &[("25T10:00", "0 9 26 * *"), ("26T10:00", "0 9 27 * *")], "25T09:00"),
        ("0 9 * * TUE", &[("24T10:00", "0 9 * * SUN")], "23T09:00"),
        // The new time has passed.
        ("0 18 25 * *", &[("25T12:00", "0 8 25 * *")], "25T18:00"),
        ("0 9 25 * *", &[("23T12:00", "0 9 10 * *"), ("24T12:00", "0 9 11 * *")], "25T09:00"),
        ("0 18 25 * *", &[("25T12:00", "0 8 25 * *"), ("25T19:00", "0 20 25 * *")], "25T18:00"),
        // Neither time has passed.
        ("0 9 25 * *", &[("23T12:00", "0 9 24 * *")], "24T09:00"),
        ("0 18 25 * *", &[("25T12:00", "0 8 25 * *"), ("25T13:00", "0 15 25 * *")], "25T15:00"),
        // The first rule's time had passed when the series was created.
        ("0 9 10 * *", &[("23T12:00", "0 9 24 * *")], "24T09:00"),
    ] {
        let mut world = World::with(seoul(first_rule), "22T00:00");
        for (time, rule) in edits {
            world.until(time);
            world.put(seoul(rule));
        }
        world.until("28T23:00");
        assert_eq!(world.ran(), [expected], "{first_rule}, {edits:?}");
    }
}

#[test]
fn a_change_of_zone_across_midnight_neither_repeats_nor_loses_a_run() {
    let utc = |rule| job(rule, "UTC");
    for (old, new, expected) in [
        (utc("0 18 * * *"), seoul("0 4 * * *"), &["26T03:00", "27T04:00", "28T04:00"][..]),
        (utc("0 18 * * *"), seoul("0 3 * * *"), &["26T03:00", "27T03:00", "28T03:00"]),
        (seoul("0 3 * * *"), utc("0 18 * * *"), &["26T03:00", "27T03:00", "28T03:00"]),
        // The old and the new moment are on two sides of midnight in the new zone.
        (seoul("0 8 * * *"), utc("0 0 * * *"), &["26T08:00", "27T09:00", "28T09:00"]),
        (seoul("0 8 * * *"), utc("every 86400"), &["26T08:00", "27T09:00", "28T09:00"]),
        (utc("0 16 * * *"), seoul("0 22 * * *"), &["26T01:00", "26T22:00", "27T22:00", "28T22:00"]),
    ] {
        let mut world = World::with(old, "26T00:00");
        world.until("26T12:00");
        world.put(new.clone());
        world.until("28T23:00");
        assert_eq!(world.starts(), Vec::from_iter(expected.iter().map(|time| at(time))), "{:?}", new.rule);
    }
}

#[test]
fn a_rule_that_keeps_its_local_time_in_another_zone_keeps_its_period() {
    // At 09:00 on the 1st in Seoul, New York still has the previous month.
    for (rule, expected) in [("0 9 1 * *", &["01T09:00"][..]), ("0 9 * * *", &["01T09:00", "02T09:00"])] {
        let mut world = World::with(seoul(rule), "01T00:00");
        world.until("01T12:00");
        world.put(job(rule, "America/New_York"));
        world.until("03T12:00");
        assert_eq!(world.ran(), expected, "{rule}");
    }
}

#[test]
fn a_mistyped_rule_that_is_corrected_neither_repeats_nor_loses_the_month() {
    for (rules, expected) in [
        (&["0 9 5 * *", "* 9 25 * *", "0 9 25 * *"][..], "05T09:00"),
        (&["0 9 5 * *", "0 9 * * *", "* 9 25 * *", "0 9 25 * *"], "05T09:00"),
        (&["0 9 25 * *", "* 9 5 * *", "0 9 5 * *"], "25T09:00"),
        (&["0 9 25 * *", "0 9 5 1 *", "0 9 5 * *"], "25T09:00"),
        (&["0 9 25 * *", "0 9 25 1 *", "0 9 25 * *"], "25T09:00"),
        (&["0 9 25 * *", "0 9 5 */3 *", "0 9 5 * *"], "25T09:00"),
        // The change of period was meant.
        (&["0 9 5 1 *", "0 9 25 * *", "0 9 5 * *"], "25T09:00"),
    ] {
        let mut world = World::with(seoul(rules[0]), "01T00:00");
        world.until("10T12:00");
        for rule in &rules[1..] {
            world.put(seoul(rule));
            world.until_ms(world.now + 60_000);
        }
        world.until("28T23:00");
        assert_eq!(world.ran(), [expected], "{rules:?}");
    }
}

#[test]
fn a_change_of_zone_in_two_steps_keeps_one_run_a_night() {
    let in_utc = job("0 18 * * *", "UTC");
    let in_seoul = seoul("0 3 * * *");
    for halfway in [job("0 3 * * *", "UTC"), seoul("0 18 * * *")] {
        for (old, new) in [(&in_utc, &in_seoul), (&in_seoul, &in_utc)] {
            let mut world = World::with(old.clone(), "26T00:00");
            world.until("26T13:00");
            world.put(halfway.clone());
            world.put(new.clone());
            world.until("28T23:00");
            assert_eq!(world.starts(), ["26T03:00", "27T03:00", "28T03:00"].map(at), "{halfway:?}, {new:?}");
        }
    }
}

#[test]
fn a_rule_with_the_same_period_counts_as_meant_after_a_day() {
    let mut world = World::with(seoul("0 9 5 */3 *"), "10T12:00");
    world.put(seoul("0 9 25 * *"));
    world.until("12T12:00");
    world.put(seoul("0 9 5 * *"));
    world.until("28T23:00");
    assert_eq!(world.ran(), ["25T09:00"]);
}

#[test]
fn a_rule_that_has_run_is_not_taken_for_a_mistake() {
    let mut world = World::with(seoul("0 9 25 * *"), "10T12:00");
    world.put(seoul("0 9 * * *"));
    world.until("11T12:00");
    world.put(seoul("0 9 5 * *"));
    world.until("28T23:00");
    assert_eq!(world.ran(), ["11T09:00"]);
}

#[test]
fn an_exclusion_follows_its_night_to_another_zone() {
    let mut world = World::with(job("0 18 * * *", "UTC"), "15T00:00");
    let date = Date { local_time: "2027-02-20T18:00".into(), due_ms: at("21T03:00"), ..Date::default() };
    world.ask(CommandKind::Exclude(Exclude { date, ..Exclude::default() })).expect("excluded");
    world.put(seoul("0 4 * * *"));
    assert_eq!(exclusions(&world), ["2027-02-21T04:00"]);
}

#[test]
fn a_start_in_a_later_period_leaves_the_current_run_of_a_series_that_has_begun() {
    let weekly = |start: &str| Series { start: format!("2027-02-{start}"), ..seoul("FREQ=WEEKLY") };
    for (first_start, start, expected) in [
        ("12T09:00", "22T09:00", &["12T09:00", "19T09:00", "22T09:00"][..]),
        ("12T09:00", "17T09:00", &["12T09:00", "17T09:00", "24T09:00"]),
        ("19T09:00", "26T09:00", &["26T09:00"]),
    ] {
        let mut world = World::with(weekly(first_start), "10T00:00");
        world.until("16T12:00");
        world.put(weekly(start));
        world.until("28T23:00");
        assert_eq!(world.ran(), expected, "{first_start}, {start}");
    }
}

#[test]
fn the_runs_of_a_daily_rule_do_not_count_for_a_later_edit_of_a_monthly_one() {
    let mut world = World::with(seoul("0 9 * * *"), "22T00:00");
    world.until("22T12:00");
    world.put(seoul("0 9 25 * *"));
    world.put(seoul("0 9 26 * *"));
    world.until("28T23:00");
    assert_eq!(world.ran(), ["22T09:00", "26T09:00"]);
}

#[test]
fn an_interval_counts_by_the_days_of_its_zone() {
    let mut world = World::with(Series { start: "2027-02-01T02:00".into(), ..seoul("every 86400") }, "15T00:00");
    world.until("15T02:30");
    world.put(seoul("0 3 * * *"));
    world.until("16T12:00");
    assert_eq!(world.starts(), [at("15T02:00"), at("16T03:00")]);
}

#[test]
fn rules_without_a_period_change_at_once() {
    let once = |start: &str| Series { start: start.into(), ..seoul("FREQ=DAILY;COUNT=1") };
    for (old, new) in [
        (seoul("0 9,18 * * *"), seoul("0 14 * * *")),
        (seoul("0 9 * * *"), seoul("0 8,14 * * *")),
        (once("2027-02-15T09:00"), once("2027-02-15T14:00")),
    ] {
        let mut world = World::with(old, "15T00:00");
        world.until("15T12:00");
        world.put(new);
        world.until("15T23:00");
        assert_eq!(world.ran(), ["15T09:00", "15T14:00"]);
    }
}

#[test]
fn the_warnings_name_the_dates() {
    let mut world = World::with(seoul("0 9 25 * *"), "15T00:00");
    let kept = "2027-02-25T09:00 of the previous rule stays once, because it is too late for 2027-02-10T09:00 of the \
                new rule";
    assert_eq!(warnings(&world, seoul("0 9 10 * *")), [kept]);
    world.exclude("25T09:00", false).expect("excluded");
    assert_eq!(warnings(&world, seoul("0 9 27 * *")), ["the exclusion of 2027-02-25T09:00 moves to 2027-02-27T09:00"]);
    world.until("26T00:00");
    let left_out = "2027-02-27T09:00 does not run, because the series has already had the date 2027-02-25T09:00";
    assert_eq!(warnings(&world, seoul("0 9 27 * *")), [left_out]);
}

#[test]
fn a_run_stays_if_new_days_off_would_move_it_into_the_past() {
    // The 14th is a Sunday.
    let mut world = World::with(seoul("0 9 14 * *"), "01T00:00");
    world.until("13T12:00");
    let with_days_off = Series { day_off: DayOff::Previous.into(), ..seoul("0 9 14 * *") };
    let warnings = warnings(&world, with_days_off.clone());
    assert!(matches!(&warnings[..], [only] if only.contains("stays once")), "{warnings:?}");
    world.put(with_days_off);
    world.until("28T00:00");
    assert_eq!((world.starts(), world.series().recent_not_run_dates), (vec![at("14T09:00")], vec![]));
}

#[test]
fn a_holiday_that_follows_an_edit_moves_the_run_to_before_the_edit() {
    let payroll =
        |rule| Series { calendars: vec![KOREAN_HOLIDAYS_ID.into()], day_off: DayOff::Previous.into(), ..seoul(rule) };
    let mut world = World::with(payroll("0 9 25 * *"), "01T00:00");
    world.until("24T12:00");
    world.put(payroll("0 8 25 * *"));
    world.until("24T12:01");
    let add = [("2027-02-25".to_owned(), String::new())].into();
    world.change_calendar(calendar::CommandKind::Update(Update { add, ..Update::default() }));
    world.until("28T00:00");
    assert_eq!((world.ran(), world.starts()), (vec!["25T08:00"], vec![at("24T12:01")]));
}

#[test]
fn an_edit_keeps_all_dates_that_wait_to_catch_up() {
    let all = |rule| Series { missed: Missed::All.into(), ..seoul(rule) };
    let mut world = World::with(all("0 9 * * *"), "15T00:00");
    world.exclude("16T09:00", false).expect("excluded");
    world.ask(CommandKind::Pause(())).expect("paused");
    world.until("19T10:00");
    world.put(all("0 14 * * *"));
    world.ask(CommandKind::Resume(Resume { catch_up: true })).expect("resumed");
    world.until("20T23:00");
    assert_eq!(world.ran(), ["15T09:00", "17T09:00", "18T09:00", "19T09:00", "20T14:00"]);
}

#[test]
fn a_run_that_passed_during_a_pause_does_not_return() {
    for is_resumed_first in [true, false] {
        let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
        world.ask(CommandKind::Pause(())).expect("paused");
        world.until("15T10:00");
        if is_resumed_first {
            world.ask(CommandKind::Resume(Resume::default())).expect("resumed");
        }
        world.put(seoul("0 14 * * *"));
        world.ask(CommandKind::Resume(Resume::default())).expect("resumed");
        world.put(seoul("0 15 * * *"));
        world.until("16T23:00");
        assert_eq!((world.ran(), world.series().recent_not_run_dates), (vec!["16T15:00"], vec![]));
    }
}

#[test]
fn an_exclusion_follows_its_run() {
    for name in ["2027-02-25T09:00", "2027-02-25"] {
        let mut world = World::with(seoul("0 9 25 * *"), "15T00:00");
        let date = Date { local_time: name.into(), due_ms: at("25T09:00"), ..Date::default() };
        world.ask(CommandKind::Exclude(Exclude { date, ..Exclude::default() })).expect("excluded");
        for (rule, expected) in [("0 9 27 * *", "27T09:00"), ("0 9 10 * *", "27T09:00"), ("0 7 20 * *", "20T07:00")] {
            world.put(seoul(rule));
            assert_eq!(exclusions(&world), [format!("2027-02-{expected}")], "{rule}");
            // An earlier edit would count as a correction of this one.
            world.until_ms(world.now + 86_400_000);
        }
        world.until("28T23:00");
        assert_eq!((world.ran().len(), world.not_run(NotRunReason::Excluded)), (0, vec!["20T07:00".to_owned()]));
    }
}

#[test]
fn an_exclusion_without_a_run_takes_no_run_of_another_day() {
    let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
    world.exclude("20T09:00", false).expect("excluded");
    world.put(seoul("0 9 25 * *"));
    world.put(seoul("0 9 27 * *"));
    assert_eq!(exclusions(&world), ["2027-02-20T09:00"]);
    world.put(seoul("0 10 * * *"));
    assert_eq!(exclusions(&world), ["2027-02-20T10:00"]);
}

#[test]
fn an_edit_without_a_period_must_keep_each_excluded_occurrence() {
    let mut world = World::with(seoul("0 9,18 * * *"), "15T00:00");
    world.exclude("20T09:00", false).expect("excluded");
    let error = world.plan_put(seoul("0 10,18 * * *"), 0).expect_err("a lost exclusion");
    assert!(format!("{error:?}").contains("series exclude job 2027-02-20T09:00 --undo"), "{error:?}");
    world.put(seoul("0 9,19 * * *"));
}

#[test]
fn a_command_that_was_calculated_before_a_change_does_nothing() {
    let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
    let put = world.putting(seoul("0 14 * * *"), 0);
    world.until("15T09:00");
    assert_eq!(world.ask(put), Ok(true), "after a run");

    let put = world.putting(seoul("0 14 * * *"), 0);
    world.exclude("20T09:00", false).expect("excluded");
    assert_eq!(world.ask(put), Ok(true), "after an exclusion");

    world.put(seoul("0 14 * * *"));
    let date = Date { local_time: "2027-02-21T09:00".into(), due_ms: at("21T09:00"), ..Date::default() };
    assert_eq!(world.ask(CommandKind::Exclude(Exclude { date, undo: false, series_version: 1 })), Ok(true));
    assert_eq!(exclusions(&world), ["2027-02-20T14:00"]);
}

#[test]
fn only_a_new_series_is_created_paused() {
    let mut world = World::with(seoul("0 9 * * *"), "15T00:00");
    for expected in [State::Active, State::Paused] {
        let (mut put, _) = world.plan_put(seoul("0 14 * * *"), 0).expect("a put");
        put.paused_if_new = true;
        world.ask(CommandKind::Put(Box::new(put))).expect("put");
        assert_eq!((world.series().state(), world.timer().is_some()), (expected, expected == State::Active));
        world.ask(CommandKind::Delete(())).expect("deleted");
    }
}

#[test]
fn during_an_upgrade_an_edit_applies_at_once_and_stores_nothing_new() {
    let mut world = World::at_level(LEVEL_0_7, seoul("0 9 * * *"), "15T00:00");
    world.until("15T10:00");
    world.put(seoul("0 14 * * *"));
    world.until("15T23:00");
    let series = world.series();
    assert_eq!(world.ran(), ["15T09:00", "15T14:00"]);
    assert_eq!([series.first_day_of_rule, series.last_date_name_of_previous_rules], ["", ""]);
}
