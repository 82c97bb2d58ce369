//! The audit log.

use domain::BusinessCommand;
use domain::audit::{self, AuditBusiness, Entry, WriteEntry};

use crate::world::*;

fn write(world: &mut World, entry: Entry) -> Entry {
    world.command(BusinessCommand::wrap::<AuditBusiness>(&WriteEntry { entry, retention_ms: 1_000 })).answer
}

#[test]
fn an_entry_gets_one_outcome_and_is_deleted_after_its_retention() {
    let mut world = World::default();
    let list = |world: &World| audit::list(&world.store, (0, 0), 10).expect("read");
    let first = write(&mut world, Entry { key_id: "kim".into(), ..Entry::default() });
    for outcome in ["OK", "INTERNAL"] {
        write(&mut world, Entry { key_id: "lee".into(), outcome: outcome.into(), ..first.clone() });
    }
    world.now += 600;
    let second = write(&mut world, Entry::default());
    assert_eq!(list(&world), [Entry { outcome: "OK".into(), ..first }, second.clone()]);
    world.now += 600;
    let third = write(&mut world, Entry::default());
    assert_eq!(list(&world), [second, third]);
}

#[test]
fn a_late_entry_keeps_its_time_and_is_stored_once() {
    let mut world = World::default();
    let first = write(&mut world, Entry::default());
    let late = Entry { time: first.time - 500, method: "PauseTopic".into(), ..Entry::default() };
    let number = write(&mut world, late.clone()).number;
    for outcome in ["", "OK", "OK", ""] {
        write(&mut world, Entry { outcome: outcome.into(), ..late.clone() });
    }
    let other = write(&mut world, Entry { node: 2, ..late.clone() });
    let expected = [Entry { number, outcome: "OK".into(), ..late }, other, first];
    assert_eq!(audit::list(&world.store, (0, 0), 10).expect("read"), expected);
}
