//! Speeds up reports on many topics. Each topic has 19 counters, most of which have no row, so one scan of all counters
//! is much cheaper than a lookup of each.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::keys;
use crate::lane::LaneId;
use crate::store::{Read, StoreError};

const COUNTER_TABLES: [u8; 3] = [keys::UNFINISHED_COUNT, keys::COMPLETION_COUNT, keys::EXPIRED_COUNT];
/// The number of topics from which the scan is worth its cost.
const TOPICS_MIN: usize = 64;

/// A view of a store that reads the counters of lanes from memory.
pub struct PreloadedCounters<'a> {
    store: &'a dyn Read,
    by_table: BTreeMap<u8, BTreeMap<LaneId, Bytes>>,
}

impl<'a> PreloadedCounters<'a> {
    /// Prepares to read the counters of `topic_count` topics.
    pub fn new(store: &'a dyn Read, topic_count: usize) -> Result<Self, StoreError> {
        Self::of_tables(store, if topic_count >= TOPICS_MIN { &COUNTER_TABLES } else { &[] })
    }

    pub(super) fn of_tables(store: &'a dyn Read, tables: &[u8]) -> Result<Self, StoreError> {
        let mut by_table = BTreeMap::<_, BTreeMap<_, _>>::new();
        for &table in tables {
            let counters = by_table.entry(table).or_default();
            store.scan(&[table], &[table + 1], &mut |key, value| {
                counters.extend(keys::lane_of(key).map(|lane| (lane, Bytes::copy_from_slice(value))));
                ControlFlow::Continue(())
            })?;
        }
        Ok(PreloadedCounters { store, by_table })
    }
}

impl Read for PreloadedCounters<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match key.first().and_then(|table| self.by_table.get(table)) {
            Some(counters) => Ok(keys::lane_of(key).and_then(|lane| counters.get(&lane).cloned())),
            None => self.store.get(key),
        }
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.store.scan(from, to, visit)
    }

    fn is_out_of_time(&self) -> bool {
        self.store.is_out_of_time()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::{Class, TopicId};
    use crate::memory::MemoryStore;
    use crate::read::unfinished_and_completed_counts;
    use crate::store::Write;

    #[test]
    fn only_the_counters_of_many_topics_come_from_memory() {
        let [used, unused] = [Class::Normal, Class::Low].map(|class| LaneId::new(TopicId(7), class));
        let rows = [
            (keys::unfinished_counter(used), 3_i64),
            (keys::completions_counter(used), 5),
            (keys::lane_marks(used), 1),
        ];
        let mut store = MemoryStore::default();
        store.write(rows.map(|(key, value)| Write::Put { key: key.into(), value: value.to_le_bytes().into() }).into());
        let empty = MemoryStore::default();
        for (topic_count, in_memory) in [(TOPICS_MIN - 1, (0, 0)), (TOPICS_MIN, (3, 5))] {
            let mut view = PreloadedCounters::new(&store, topic_count).unwrap();
            assert_eq!(unfinished_and_completed_counts(&view, used).unwrap(), (3, 5));
            assert_eq!(unfinished_and_completed_counts(&view, unused).unwrap(), (0, 0));
            assert!(view.get(&keys::lane_marks(used)).unwrap().is_some());
            view.store = &empty;
            assert_eq!(unfinished_and_completed_counts(&view, used).unwrap(), in_memory);
        }
    }
}
