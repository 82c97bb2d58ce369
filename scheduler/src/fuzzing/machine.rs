//! Fuzzes the state machine with arbitrary logs. It must apply each entry or halt, never panic, leave consistent rows,
//! and write the same rows when run again.

use bytes::Bytes;
use prost::Message;

use crate::machine::Machine;
use crate::machine::domain::NoDomain;
use crate::memory::MemoryStore;
use crate::read::{self, ListQuery};
use crate::verify;

/// Maximum number of entries applied per input.
const ENTRIES_MAX: usize = 40;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Log {
    /// The encoded entries.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) entries: Vec<Bytes>,
}

/// Applies entries until one halts. Returns the rows and the number of entries applied.
fn apply(log: &Log) -> (MemoryStore, usize) {
    let mut store = MemoryStore::default();
    let mut machine = Machine::new(NoDomain);
    for (applied_count, entry) in log.entries.iter().take(ENTRIES_MAX).enumerate() {
        let index = applied_count as u64 + 1;
        let Ok(applied) = store.apply(&mut machine, index, entry.clone()) else { return (store, applied_count) };
        assert_eq!((applied.index, applied.watermark, machine.applied_index()), (index, machine.watermark(), index));
    }
    (store, log.entries.len().min(ENTRIES_MAX))
}

/// Returns whether at least one entry of the input was applied.
pub(super) fn run(input: &[u8]) -> bool {
    let Ok(log) = Log::decode(input) else { return false };
    let (store, applied) = apply(&log);
    assert_eq!(apply(&log).0.digest(), store.digest(), "the same entries, the same rows");
    let mut problems = Vec::new();
    verify::check_rows(&store, &mut |problem| problems.push(problem)).expect("rows that were written can be read");
    assert!(problems.is_empty(), "{problems:#?}");

    for topic in read::topics(&store).expect("topics can be read") {
        let query = ListQuery { namespace: topic.namespace.clone(), limit: 7, ..ListQuery::default() };
        let mut after = None;
        loop {
            let page = read::list(&store, &query, after).expect("triggers can be read");
            for view in &page.items {
                let single_view = read::get_trigger(&store, &view.namespace, &view.id).expect("a trigger can be read");
                assert_eq!(
                    single_view.map(|single_view| (single_view.state, single_view.due)),
                    Some((view.state, view.due)),
                    "{}",
                    view.id
                );
            }
            after = page.next_cursor;
            if after.is_none() {
                break;
            }
        }
    }
    applied > 0
}
