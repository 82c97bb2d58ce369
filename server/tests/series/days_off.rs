//! Days off and excluded days, in the state machine. Times are in February 2027 in Seoul, where the 1st is a Monday.

use business::calendar::{self, KOREAN_HOLIDAYS_ID, Update};
use business::series::{CommandKind, Date, Exclude, NotRunReason};
use proto::series::v1::{DayOff, Missed, Series};
use services::series::CalendarSnapshot;

use super::job;
use super::world::{NAMESPACE, World, at};

fn with(rule: &str, day_off: DayOff) -> Series {
    Series { calendars: vec![KOREAN_HOLIDAYS_ID.into()], day_off: day_off.into(), ..job(rule, "Asia/Seoul") }
}

fn add(days: &[u8]) -> calendar::CommandKind {
    let add = days.iter().map(|day| (format!("2027-02-{day:02}"), "Closed".to_owned())).collect();
    calendar::CommandKind::Update(Update { add, ..Update::default() })
}

fn reset() -> calendar::CommandKind {
    calendar::CommandKind::Delete(())
}

#[test]
fn skip_leaves_out_holidays_but_not_weekends() {
    // Seollal is from the 6th to the 8th, and the 9th is its substitute.
    let mut world = World::with(with("0 9,18 * * *", DayOff::Skip), "05T12:00");
    world.until("10T12:00");
    assert_eq!(world.ran(), ["05T18:00", "10T09:00"]);
    assert_eq!(world.not_run(NotRunReason::DayOff), ["06T18:00", "07T18:00", "08T18:00", "09T18:00"]);
    assert_eq!(world.series().recent_not_run_dates[1].date.day_off_note, "2027-02-07 is 설날 (kr-holidays)");
    world.until("13T12:00");
    assert_eq!(world.ran().last(), Some(&"13T09:00"));
}

#[test]
fn an_interval_skips_a_day_off_with_one_timer() {
    let mut world = World::with(Series { weekend: "sun".into(), ..with("every 3600", DayOff::Skip) }, "13T22:30");
    world.until("15T00:30");
    assert_eq!(world.starts(), [at("13T23:00"), at("15T00:00")]);
    assert_eq!((world.timers, world.series().counts.day_off), (3, 1));
}

#[test]
fn a_moved_date_keeps_its_name_and_colliding_dates_run_once() {
    for (day_off, name, start, merged) in
        [(DayOff::Previous, "07T09:00", "05T09:00", "08T09:00"), (DayOff::Next, "08T09:00", "10T09:00", "07T09:00")]
    {
        let mut world = World::with(with("0 9 7,8 * *", day_off), "01T00:00");
        world.until("20T00:00");
        assert_eq!((world.ran(), world.starts()), (vec![name], vec![at(start)]));
        assert_eq!(world.not_run(NotRunReason::DayOff), [merged]);
    }
    let mut world = World::with(with("0 9 * * *", DayOff::Next), "12T00:00");
    world.until("15T12:00");
    assert_eq!(world.ran(), ["12T09:00", "15T09:00"]);
    assert_eq!(
        world.series().recent_not_run_dates[0].date.day_off_note,
        "2027-02-13 is a Saturday, merged with the run on 2027-02-15"
    );
}

#[test]
fn a_new_holiday_moves_the_waiting_timer() {
    let mut world = World::with(with("0 9 25 * *", DayOff::Previous), "01T00:00");
    world.change_calendar(add(&[24, 25]));
    assert_eq!(world.timer().expect("a timer").due.as_millis(), at("23T09:00"));
    world.until("28T00:00");
    assert_eq!((world.ran(), world.starts()), (vec!["25T09:00"], vec![at("23T09:00")]));
    assert!(world.series().recent_not_run_dates.is_empty());
}

#[test]
fn a_date_that_has_run_does_not_run_again_when_the_calendar_changes() {
    let mut world = World::with(with("0 9,18 25 * *", DayOff::Previous), "01T00:00");
    world.change_calendar(add(&[25]));
    world.until("24T20:00");
    world.change_calendar(reset());
    world.until("28T00:00");
    assert_eq!(world.starts(), [at("24T09:00"), at("24T18:00")]);

    let mut world = World::with(with("0 9,18 25 * *", DayOff::Next), "01T00:00");
    world.until("25T20:00");
    world.change_calendar(add(&[25]));
    world.until("28T00:00");
    assert_eq!(world.starts(), [at("25T09:00"), at("25T18:00")]);
}

#[test]
fn a_date_on_an_election_day_runs_once_while_leaders_of_two_releases_alternate() {
    let times = ["11T08:00", "11T12:00", "12T08:00", "12T12:00", "13T08:00", "13T12:00"];
    for (day_off, moved) in [(DayOff::Previous, "2028-04-11T09:00"), (DayOff::Next, "2028-04-13T09:00")] {
        let start = |change| {
            let mut world = World::with(with("0 9 12 * *", day_off), "2028-04-01T00:00");
            world.apply_calendar(change);
            world
        };
        // Release 0.3.0 sees a calendar without the election.
        let election = vec!["2028-04-12".to_owned()];
        let old = start(calendar::CommandKind::Update(Update {
            remove: election.clone(),
            built_in_holiday_dates: election,
            ..Update::default()
        }));
        let old = CalendarSnapshot::read(&old.store, NAMESPACE, &old.series().settings.rule).expect("read");
        // Each bit chooses the release that leads until one of the times.
        for leaders in 0..1 << times.len() {
            let mut world = start(add(&[1]));
            for (index, time) in times.iter().enumerate() {
                world.change_leader((leaders >> index & 1 == 1).then(|| old.clone()));
                world.until(&format!("2028-04-{time}"));
            }
            assert_eq!(world.ran(), ["bosingak.series.{job}.2028-04-12T09:00"], "{day_off:?}, {leaders:b}");
            assert!(leaders != 0 || world.starts() == [at(moved)]);
        }
    }
}

#[test]
fn a_date_that_has_run_does_not_run_again_when_a_put_changes_the_days_off() {
    // The 14th is a Sunday.
    let rule = "0 9,18 14 * *";
    let plain = || job(rule, "Asia/Seoul");
    for (before, time, after) in [
        (plain(), "14T20:00", with(rule, DayOff::Next)),
        (plain(), "15T08:00", with(rule, DayOff::Next)),
        (with(rule, DayOff::Previous), "13T12:00", with(rule, DayOff::Next)),
        (with(rule, DayOff::Previous), "12T12:00", plain()),
        (with(rule, DayOff::Previous), "14T08:00", plain()),
    ] {
        let mut world = World::with(before, "01T00:00");
        world.until(time);
        world.put(after);
        world.until("28T00:00");
        assert_eq!(world.ran(), ["14T09:00", "14T18:00"], "put at {time}");
    }
}

#[test]
fn a_date_that_is_due_during_a_change_of_the_days_off_runs_once() {
    let mut world = World::with(job("0 9 14 * *", "Asia/Seoul"), "01T00:00");
    world.away_until("14T09:00");
    world.put(with("0 9 14 * *", DayOff::Next));
    world.until("28T00:00");
    assert_eq!(world.starts(), [at("14T09:00")]);
}

#[test]
fn an_excluded_day_stays_excluded_when_it_moves_past_several_holidays() {
    let mut world = World::with(with("0 9,18 6 * *", DayOff::Next), "01T00:00");
    let date = Date { local_time: "2027-02-06".into(), due_ms: at("07T00:00") - 1, ..Date::default() };
    world.ask(CommandKind::Exclude(Exclude { date, ..Exclude::default() })).expect("excluded");
    world.until("28T00:00");
    assert_eq!((world.ran().len(), world.series().counts.excluded), (0, 2));
}

#[test]
fn a_date_that_a_new_holiday_moves_into_the_past_is_missed() {
    for (missed, starts) in [(Missed::Latest, vec![at("24T15:00")]), (Missed::None, Vec::new())] {
        let mut world =
            World::with(Series { missed: missed.into(), ..with("0 9 25 * *", DayOff::Previous) }, "01T00:00");
        world.until("24T15:00");
        world.change_calendar(add(&[25]));
        world.until("28T00:00");
        assert_eq!((world.series().counts.missed, world.starts()), (u64::from(starts.is_empty()), starts));
    }
}

#[test]
fn a_date_that_moves_to_before_the_put_is_recorded() {
    let mut world = World::with(with("0 9 14 * *", DayOff::Previous), "12T10:00");
    world.until("28T00:00");
    assert!(world.ran().is_empty());
    let note = "2027-02-14 is a Sunday, and 2027-02-12 is before the series could run";
    assert_eq!(world.series().recent_not_run_dates[0].date.day_off_note, note);
}

#[test]
fn dates_that_were_calculated_before_a_calendar_changed_are_calculated_again() {
    let mut world = World::with(with("0 9 * * *", DayOff::Skip), "15T00:00");
    world.away_until("15T09:00");
    let outdated = world.completion();
    world.apply_calendar(add(&[15]));
    world.complete(outdated);
    world.until("15T12:00");
    assert_eq!((world.ran().len(), world.not_run(NotRunReason::DayOff)), (0, vec!["15T09:00".to_owned()]));

    let outdated = world.putting(with("0 9 25 * *", DayOff::Previous), 0);
    world.apply_calendar(add(&[25]));
    world.ask(outdated).expect("put");
    world.until("28T00:00");
    assert_eq!(world.starts(), [at("24T09:00")]);
}

#[test]
fn an_older_copy_of_a_calendar_is_ignored() {
    let mut world = World::with(with("0 9 25 * *", DayOff::Next), "01T00:00");
    for (version, day) in [(3, "2027-02-25"), (2, "2027-02-01")] {
        let days = [(day.to_owned(), String::new())].into();
        let copy = calendar::Calendar { id: KOREAN_HOLIDAYS_ID.into(), version, days, ..Default::default() };
        world.change_calendar(calendar::CommandKind::StoreIfNewer(copy));
    }
    assert_eq!(world.timer().expect("a timer").due.as_millis(), at("26T09:00"));
}

#[test]
fn an_excluded_day_is_a_day_in_the_zone_of_the_series() {
    for rule in ["0 3,15 * * *", "every 43200"] {
        let mut world = World::with(Series { start: "2027-02-01T03:00".into(), ..job(rule, "Asia/Seoul") }, "14T12:00");
        let date = Date { local_time: "2027-02-15".into(), due_ms: at("16T00:00") - 1, ..Date::default() };
        world.ask(CommandKind::Exclude(Exclude { date, ..Exclude::default() })).expect("excluded");
        world.until("16T12:00");
        assert_eq!((world.starts(), world.series().counts.excluded), (vec![at("14T15:00"), at("16T03:00")], 2));
    }
}
