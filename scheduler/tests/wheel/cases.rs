//! Tests each guarantee of the wheel through its public interface.

use scheduler::lane::{Class, LaneId, TopicId};
use scheduler::time::{Delay, Timestamp};
use scheduler::wheel::{CountDrift, Level, NextDue, SlotRange, Wheel};

/// 2030-03-17T00:00:00Z.
const MIDNIGHT: Timestamp = Timestamp::from_millis(1_899_936_000_000);

fn at(hour: u64, minute: u64, second: u64, ms: u64) -> Timestamp {
    MIDNIGHT.after(Delay::from_secs((hour * 60 + minute) * 60 + second)).after(Delay::from_millis(ms))
}

fn gift() -> LaneId {
    LaneId::new(TopicId(7), Class::Normal)
}

fn next(wheel: &Wheel) -> Option<NextDue> {
    wheel.next_due(wheel.now())
}

/// Finishes all pending splits, counting from a list of rows.
fn settle(wheel: &mut Wheel, rows: &[Timestamp]) {
    while let Some(split) = wheel.slots_to_split().next() {
        assert!(wheel.begin_split(split));
        let inside = rows.iter().filter(|due| split.from <= **due && **due < split.to);
        assert_eq!(wheel.finish_split(split, inside.map(|due| (gift(), *due, 1))), CountDrift::default());
    }
}

/// A distant trigger needs two wake-ups before it is due: two seconds before its minute, and two seconds before its
/// second.
///
/// Fails if `next_due` asks to wake at the start of the slot (`wake: at`). The split would come too late.
#[test]
fn a_distant_trigger_needs_two_wake_ups() {
    let due = at(20, 37, 25, 123);
    let mut wheel = Wheel::new(at(0, 0, 5, 0));
    wheel.insert(gift(), due);

    let mut looks = Vec::new();
    while wheel.now() < due {
        let next = next(&wheel).unwrap();
        assert_eq!(next.lanes.of_lane(gift()), 1);
        looks.push((next.at, next.is_exact, next.wake_at));
        wheel.advance(next.wake_at);
        settle(&mut wheel, &[due]);
    }
    let minute = (at(20, 37, 0, 0), false, at(20, 36, 58, 0));
    let second = (at(20, 37, 25, 0), false, at(20, 37, 23, 0));
    assert_eq!(looks, [minute, second, (due, true, due)]);
    assert_eq!((next(&wheel), wheel.not_yet_due_count()), (None, 0));
}

/// A cancellation between the snapshot and the end of the split reaches a slot that does not count the trigger yet.
///
/// Fails if `level_of` ignores splits in progress.
#[test]
fn a_trigger_cancelled_while_its_second_is_split_is_gone() {
    let mut wheel = Wheel::new(at(0, 0, 0, 0));
    for due in [at(0, 0, 30, 400), at(0, 0, 30, 700)] {
        wheel.insert(gift(), due);
    }
    assert_eq!(wheel.advance(at(0, 0, 28, 0)), 1);
    let split = SlotRange { level: Level::Second, from: at(0, 0, 30, 0), to: at(0, 0, 31, 0) };
    assert_eq!(wheel.slots_to_split().collect::<Vec<_>>(), [split]);
    assert!(wheel.begin_split(split));
    assert_eq!(wheel.slots_to_split().next(), None);

    wheel.remove(gift(), at(0, 0, 30, 400));
    wheel.insert(gift(), at(0, 0, 30, 550));
    let meanwhile = next(&wheel).unwrap();
    assert_eq!(
        (meanwhile.at, meanwhile.is_exact),
        (at(0, 0, 30, 0), false),
        "may be due at its start while it is split"
    );

    let snapshot = [(gift(), at(0, 0, 30, 400), 1), (gift(), at(0, 0, 30, 700), 1)];
    assert_eq!(wheel.finish_split(split, snapshot), CountDrift::default());
    let found = next(&wheel).unwrap();
    assert_eq!((found.at, found.is_exact, found.lanes.total()), (at(0, 0, 30, 550), true, 1));
    assert_eq!(wheel.not_yet_due_count(), 2);
}

/// Fails if `advance` keeps splits whose slot has passed. They would report a drift.
#[test]
fn a_split_that_is_passed_before_it_is_finished_is_void() {
    let mut wheel = Wheel::new(at(0, 0, 0, 0));
    wheel.insert(gift(), at(0, 0, 30, 400));
    wheel.advance(at(0, 0, 28, 0));
    let split = wheel.slots_to_split().next().unwrap();
    assert!(wheel.begin_split(split));
    wheel.advance(at(0, 0, 30, 999));
    assert_eq!(wheel.finish_split(split, []), CountDrift::default());
    assert_eq!((wheel.not_yet_due_count(), next(&wheel)), (0, None));
    assert!(!wheel.begin_split(split), "there is nothing left to split");
}

/// The stored counter of the current minute includes triggers that have fired. The recount omits them.
///
/// Fails if `finish_split` keeps slots that have passed.
#[test]
fn a_loaded_wheel_separates_fired_triggers() {
    let rows = [at(9, 15, 10, 0), at(9, 15, 40, 500), at(9, 15, 40, 501), at(9, 15, 59, 0), at(11, 0, 0, 0)];
    let mut wheel = Wheel::new(at(9, 15, 40, 500));
    wheel.load_minute_count(gift(), at(9, 14, 0, 0), 1_000);
    wheel.load_minute_count(gift(), at(9, 15, 0, 0), 4);
    wheel.load_minute_count(gift(), at(11, 0, 0, 0), 1);
    let first = next(&wheel).unwrap();
    assert_eq!((first.at, first.is_exact), (at(9, 15, 40, 501), false));
    settle(&mut wheel, &rows);
    assert_eq!(wheel.not_yet_due_count(), 3);
    let first = next(&wheel).unwrap();
    assert_eq!((first.at, first.is_exact), (at(9, 15, 40, 501), true));
}

/// A recount reports and corrects counts that differ from the rows, including negative ones.
#[test]
fn a_recount_corrects_and_reports_a_drift() {
    let mut wheel = Wheel::new(at(0, 0, 0, 0));
    wheel.remove(gift(), at(0, 0, 30, 0));
    assert_eq!(wheel.not_yet_due_count(), 0);
    assert_eq!(next(&wheel).unwrap().at, at(0, 0, 30, 0), "not due later than the rows might say");
    wheel.advance(at(0, 0, 29, 0));
    let split = wheel.slots_to_split().next().unwrap();
    assert!(wheel.begin_split(split));
    let drift = wheel.finish_split(split, [(gift(), at(0, 0, 30, 17), 2)]);
    assert_eq!(drift, CountDrift(vec![(gift(), 3)]));
    assert_eq!((wheel.not_yet_due_count(), next(&wheel).unwrap().at), (2, at(0, 0, 30, 17)));
}

/// Advances by a year in one step, which visits only the slots in use.
#[test]
fn a_year_passes_at_once() {
    let mut wheel = Wheel::new(MIDNIGHT);
    for day in 1..=400 {
        wheel.insert(gift(), MIDNIGHT.after(Delay::from_days(day)));
    }
    wheel.insert(gift(), at(0, 0, 0, 1));
    wheel.insert(gift(), at(0, 59, 0, 0));
    let year = MIDNIGHT.after(Delay::from_days(365)).after(Delay::from_secs(3_600));
    assert_eq!(wheel.advance(year), 1, "tomorrow's trigger is within the next 24 hours");
    assert_eq!(wheel.not_yet_due_count(), 35);
    let next = next(&wheel).unwrap();
    assert_eq!((next.at, next.is_exact), (MIDNIGHT.after(Delay::from_days(366)), false));
}

/// The wheel itself has no horizon. Its caller rejects due times that are too far away.
#[test]
fn no_timestamp_is_too_far() {
    let mut wheel = Wheel::new(MIDNIGHT);
    let far = Timestamp::from_millis(u64::MAX - 1);
    wheel.insert(gift(), far);
    assert!(next(&wheel).unwrap().at <= far);
    wheel.advance(Timestamp::from_millis(u64::MAX - 2));
    settle(&mut wheel, &[far]);
    assert_eq!(next(&wheel).map(|next| (next.at, next.is_exact)), Some((far, true)));
    wheel.advance(far);
    assert_eq!(wheel.not_yet_due_count(), 0);
}

#[test]
#[should_panic(expected = "a trigger due at 1899936000000 ms has fired: the wheel is at 1899936000000 ms")]
fn a_fired_trigger_is_not_inserted() {
    Wheel::new(MIDNIGHT).insert(gift(), MIDNIGHT);
}

#[test]
#[should_panic(expected = "the wheel is at 1899936000000 ms and cannot go back to 1899935999999 ms")]
fn time_does_not_run_backwards() {
    Wheel::new(MIDNIGHT).advance(Timestamp::from_millis(MIDNIGHT.as_millis() - 1));
}

#[test]
#[should_panic(expected = "minute counts are loaded into a fresh wheel")]
fn a_wheel_in_use_is_not_loaded() {
    let mut wheel = Wheel::new(MIDNIGHT);
    wheel.insert(gift(), at(5, 0, 0, 0));
    wheel.load_minute_count(gift(), at(5, 0, 0, 0), 1);
}
