//! The record of bulk shifts.

use business::shifts::{self, BulkShiftBusiness, Command, RETENTION, SHIFTS_MAX};
use business::{BusinessCommand, keys};
use golden::Golden;
use prost::Message;
use scheduler::time::Timestamp;

use crate::world::{NOON, SHOP, World};

fn command(token: &str, is_finished: bool) -> Command {
    Command { preview_token: token.into(), change: "change".into(), is_finished }
}

fn record(world: &mut World, at_ms: u64, token: &str, is_finished: bool) {
    world.now = NOON + at_ms;
    world.command::<()>(BusinessCommand::wrap::<BulkShiftBusiness>(&command(token, is_finished)));
}

fn recent(world: &World, at_ms: u64) -> Vec<(String, u64, Option<u64>)> {
    let found = shifts::recent(&world.store, SHOP, Timestamp::from_millis(NOON + at_ms)).expect("read");
    found.into_iter().map(|it| (it.preview_token, it.recorded_at - NOON, it.finished_at.map(|at| at - NOON))).collect()
}

#[test]
fn a_repeated_shift_keeps_its_first_times() {
    let mut world = World::default();
    for (at_ms, is_finished) in [(1, false), (2, false), (3, true), (4, false), (5, true)] {
        record(&mut world, at_ms, "a", is_finished);
    }
    assert_eq!(recent(&world, 5), [("a".to_owned(), 1, Some(3))]);
}

#[test]
fn only_the_newest_shifts_are_remembered_for_a_week() {
    let mut world = World::default();
    (0..=SHIFTS_MAX as u64).for_each(|number| record(&mut world, number, &number.to_string(), false));
    assert_eq!((recent(&world, 100).len(), recent(&world, 100)[0].1), (SHIFTS_MAX, 1));
    assert_eq!(recent(&world, RETENTION.as_millis() + 31), [("32".to_owned(), 32, None)]);
}

#[test]
fn stored_bytes_do_not_change() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/shifts"));
    let mut world = World::default();
    record(&mut world, 1, "a", false);
    record(&mut world, 2, "a", true);
    golden.assert_matches_and_read(
        "command",
        &BusinessCommand::wrap::<BulkShiftBusiness>(&command("a", true)).encode_to_vec(),
    );
    golden.assert_matches_and_read("key", &keys::bulk_shifts(SHOP));
    golden.assert_matches_and_read("row", &world.store.rows()[&keys::bulk_shifts(SHOP)]);
    golden.assert_all_files_used();
}
