//! Finds the keys that are worth a compaction.
//!
//! RocksDB compacts when writes accumulate. A disk that rejects writes would therefore keep deleted rows forever.
//!
//! One rule covers all tables: a range of keys is compacted if that frees a sixteenth of its bytes. It does not matter
//! which rows the range has, or whether they were deleted, were overwritten or have expired.

use std::cmp::Reverse;
use std::ops::Range;

use raft::{Store, StoreError};

/// Less garbage than this stays. The approximate size of a range can be wrong by a block and a row.
const GARBAGE_BYTES_MIN: u64 = 1 << 20;
/// A compaction may process this many bytes for each byte that it frees.
const COST_PER_BYTE_MAX: u64 = 16;
/// The samples that decide on a compaction.
const SAMPLES_TO_CONFIRM: u64 = 32;
/// The samples of one search, which all ranges of the node share. Each range gets at least one.
const SAMPLES_PER_SEARCH: u64 = 256;

/// Keys of a partition that one compaction can rewrite.
pub(super) struct CompactionRange {
    pub partition: u32,
    pub keys: Range<Vec<u8>>,
}

impl CompactionRange {
    /// Returns whether the range is worth a compaction now. A search has too few samples to be sure. Blocks.
    pub fn confirm(&self, store: &Store) -> Result<bool, StoreError> {
        Ok(self.worthwhile_garbage_bytes(store, SAMPLES_TO_CONFIRM)?.is_some())
    }

    fn worthwhile_garbage_bytes(&self, store: &Store, samples: u64) -> Result<Option<u64>, StoreError> {
        let garbage_bytes = store.estimate_garbage_bytes(&self.keys, samples)?;
        let stored_bytes = store.approximate_bytes(&self.keys);
        let is_worthwhile = garbage_bytes >= GARBAGE_BYTES_MIN && garbage_bytes * COST_PER_BYTE_MAX >= stored_bytes;
        Ok(is_worthwhile.then_some(garbage_bytes))
    }
}

/// Returns the ranges of these partitions that seem worth a compaction. Those with the most garbage come first, because
/// the room that they free helps the others. Blocks.
pub(super) fn search(stores: &[(u32, Store)]) -> Vec<CompactionRange> {
    let mut ranges = Vec::new();
    for &(partition, ref store) in stores {
        match store.compaction_ranges() {
            Ok(found) => ranges.extend(found.into_iter().map(|keys| (store, CompactionRange { partition, keys }))),
            Err(error) => tracing::warn!(partition, %error, "cannot search for deleted rows"),
        }
    }

    let samples = (SAMPLES_PER_SEARCH / ranges.len().max(1) as u64).clamp(1, SAMPLES_TO_CONFIRM);
    let mut candidates = Vec::new();
    for (store, range) in ranges {
        match range.worthwhile_garbage_bytes(store, samples) {
            Ok(Some(garbage_bytes)) => candidates.push((garbage_bytes, range)),
            Ok(None) => {}
            Err(error) => tracing::warn!(partition = range.partition, %error, "cannot search for deleted rows"),
        }
    }
    candidates.sort_by_key(|(garbage_bytes, _)| Reverse(*garbage_bytes));
    candidates.into_iter().map(|(_, range)| range).collect()
}

#[cfg(test)]
mod tests {
    use raft::{Batch, StoreConfig};

    use super::*;

    /// Returns a store of 48 MiB in 768 rows, of which the first ones are deleted.
    fn store_with_deleted_rows(dir: &tempfile::TempDir, deleted_rows: u32) -> Store {
        let key = |number: u32| [b"row".as_slice(), &number.to_be_bytes()].concat();
        let store = Store::open_standalone(dir.path(), &StoreConfig::default(), None).unwrap();
        let mut batch = Batch::default();
        let mut value = vec![0_u8; 64 << 10];
        rand::fill(&mut value[..]);
        (0..768).for_each(|number| batch.put(&key(number), &value));
        store.write(batch).unwrap();
        store.flush().unwrap();

        let mut batch = Batch::default();
        batch.delete_range(&key(0), &key(deleted_rows));
        store.write(batch).unwrap();
        store
    }

    #[test]
    fn a_little_garbage_stays_and_the_most_goes_first() {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let stores = [
            (0, store_with_deleted_rows(&dirs[0], 20)),
            (1, store_with_deleted_rows(&dirs[1], 128)),
            (2, store_with_deleted_rows(&dirs[2], 512)),
        ];
        let found = search(&stores);
        assert_eq!(found.iter().map(|range| range.partition).collect::<Vec<_>>(), [2, 1]);

        let store = &stores[2].1;
        assert!(found[0].confirm(store).unwrap());
        store.compact();
        assert!(!found[0].confirm(store).unwrap());
    }
}
