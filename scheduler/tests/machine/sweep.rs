//! The sweep skips the lanes in which its cache shows no due row.

use std::cell::Cell;

use scheduler::command::*;
use scheduler::overlay::Overlay;

use crate::machine::harness::*;

const MINUTE: u64 = 60_000;

fn job(number: u64, topic: u64, due: u64) -> CommandKind {
    CommandKind::Schedule(Schedule { topic: format!("t{topic}"), ..schedule(&format!("j{number}"), due) })
}

#[test]
fn a_topic_without_due_work_costs_no_seek() {
    let mut partition = Partition::default();
    // The first job is stuck, so fire records are pruned too.
    partition.at(10, (0..50).map(|number| job(number, number, 20 + number * 60 * MINUTE)).collect());
    partition.at(MINUTE, Vec::new());
    let store = SeekCounter { store: &partition.store, seeks: Cell::new(0) };
    let output = partition.machine.apply(3, entry(2 * MINUTE, Vec::new()), &mut Overlay::new(&store)).unwrap();
    assert!(!output.has_unfinished_work);
    assert!(store.seeks.get() < 20, "{} seeks", store.seeks.get());
}

/// Jobs fall due before and after the known first row of their lane, and stay for minutes.
#[test]
fn a_replica_without_a_cache_writes_the_same_rows() {
    let mut partition = Partition::default();
    for step in 20..400 {
        let now = step * MINUTE / 4;
        let commands = match step % 3 {
            0 => vec![job(step, step % 7, now + step % 5 * MINUTE - 1)],
            _ => vec![cancel(&format!("j{}", step - 20))],
        };
        let mut restarted = Partition::of(partition.store.clone());
        assert_eq!(partition.at(now, commands.clone()), restarted.at(now, commands));
        assert!(partition.store == restarted.store, "the rows differ in step {step}");
    }
}
