//! Tests the cost of looking up the leases of an executor that reconnects.

use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Bytes;
use scheduler::command::CommandKind;
use scheduler::keys;
use scheduler::lane::Generation;
use scheduler::memory::MemoryStore;
use scheduler::read;
use scheduler::store::{Read, StoreError};

use crate::machine::harness::{NAMESPACE, Partition, at, run, schedule};
use crate::machine::regressions::normal;

/// Counts how often a run is read.
struct Counting<'a> {
    store: &'a MemoryStore,
    runs: Cell<usize>,
}

impl Read for Counting<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.store.scan(from, to, &mut |key, value| {
            self.runs.set(self.runs.get() + usize::from(keys::decode_run_key(key).is_some()));
            visit(key, value)
        })
    }
}

/// Fails if the triggers are looked up one by one. After a change of leader during a burst, the partition would deliver
/// nothing for minutes, while it read the same runs again for each of 10,000 leases.
#[test]
fn a_burst_that_is_worked_on_is_found_at_once() {
    let mut replica = Partition::default();
    let ids: Vec<String> = (0..2_000).map(|number| format!("id-{number}")).collect();
    replica.at(1_000, ids.iter().map(|id| CommandKind::Schedule(schedule(id, 5_000))).collect());
    replica.at(5_000, vec![]);
    let done: Vec<_> = (0..1_000).map(|place| at(5_000, Generation::new(1, 2 * place))).collect();
    replica.one(6_000, run(normal().number(), &done));

    let held: Vec<_> = ids.iter().zip(0..).map(|(id, place)| (id.as_str(), Generation::new(1, place))).collect();
    let store = Counting { store: &replica.store, runs: Cell::new(0) };
    let mut found = Vec::new();
    read::visit_leased_rows(&store, NAMESPACE, &held, |number, row| found.push((number, row.failed_attempts))).unwrap();
    assert_eq!(found, (0..1_000).map(|n| (2 * n + 1, 0)).collect::<Vec<_>>());
    assert!(store.runs.get() <= 2, "the run was read {} times", store.runs.get());
}
