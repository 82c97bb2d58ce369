//! Reads that never wait for the disk.

use std::cell::Cell;

use bytes::Bytes;
use rocksdb::{ErrorKind, ReadOptions, ReadTier};

use super::{ReadRows, Snapshot, Visit, get, scan, scan_descending};
use crate::error::StoreError;

/// The rows of a RocksDB snapshot that are in memtables or in the block cache. A read that needs the disk fails at once
/// and sets [`needed_disk`](Self::needed_disk).
pub struct InMemoryRows<'a> {
    snapshot: &'a Snapshot,
    needed_disk: Cell<bool>,
}

impl<'a> InMemoryRows<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        InMemoryRows { snapshot, needed_disk: Cell::new(false) }
    }

    /// Returns whether a read failed because it needed the disk. If so, discard any result computed from this view.
    pub fn needed_disk(&self) -> bool {
        self.needed_disk.get()
    }

    fn options(&self) -> ReadOptions {
        let mut options = self.snapshot.options();
        options.set_read_tier(ReadTier::BlockCache);
        options
    }

    fn record_miss<T>(&self, answer: Result<T, rocksdb::Error>) -> Result<T, StoreError> {
        answer.map_err(|error| {
            if error.kind() == ErrorKind::Incomplete {
                self.needed_disk.set(true);
            }
            error.into()
        })
    }
}

impl ReadRows for InMemoryRows<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.record_miss(get(self.snapshot.db(), &self.options(), key))
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, StoreError> {
        // Read one by one, because RocksDB's MultiGet ignores the read tier and goes to the disk.
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        self.record_miss(scan(self.snapshot.db(), self.options(), from, to, visit))
    }

    fn scan_descending(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        self.record_miss(scan_descending(self.snapshot.db(), self.options(), from, to, visit))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::super::{Batch, Store, StoreConfig};
    use super::*;

    /// Fails if a row on disk is reported as absent, or a row in memory as being on disk.
    #[test]
    fn rows_on_disk_are_cache_misses_until_they_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Store::open_standalone(&dir.path().join("rows"), &StoreConfig::default(), None).unwrap();
        let store = open();
        let mut batch = Batch::default();
        batch.put(b"one", b"1");
        store.write(batch).unwrap();
        let rows = store.snapshot();
        let in_memory = rows.memory_only_view();
        assert_eq!(in_memory.get(b"one").unwrap().unwrap(), b"1"[..]);
        assert_eq!((in_memory.get(b"two").unwrap(), in_memory.needed_disk()), (None, false));
        store.flush().unwrap();
        drop((rows, store));

        let store = open();
        let rows = store.snapshot();
        let in_memory = rows.memory_only_view();
        assert!(in_memory.get(b"one").is_err() && in_memory.needed_disk());
        let in_memory = rows.memory_only_view();
        let many = in_memory.multi_get(&[b"one", b"two"]);
        assert!(many.is_err() && in_memory.needed_disk(), "{many:?}");
        let in_memory = rows.memory_only_view();
        assert!(in_memory.scan(b"a", b"z", &mut |_, _| ControlFlow::Continue(())).is_err() && in_memory.needed_disk());
        assert_eq!(rows.get(b"one").unwrap().unwrap(), b"1"[..]);
        let in_memory = rows.memory_only_view();
        assert_eq!(in_memory.get(b"one").unwrap().unwrap(), b"1"[..]);
        assert_eq!(in_memory.multi_get(&[b"one", b"two"]).unwrap(), [Some(Bytes::from_static(b"1")), None]);
        assert!(!in_memory.needed_disk());
    }

    #[test]
    fn only_an_ordinary_scan_leaves_rows_in_the_cache() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open_standalone(&dir.path().join("rows"), &StoreConfig::default(), None).unwrap();
        let mut batch = Batch::default();
        batch.put(b"one", b"1");
        store.write(batch).unwrap();
        store.flush().unwrap();
        let mut rows = 0;
        let mut count = |_: &[u8], _: &[u8]| {
            rows += 1;
            ControlFlow::Continue(())
        };
        store.scan_uncached(b"a", b"z", &mut count).unwrap();
        assert!(store.snapshot().memory_only_view().get(b"one").is_err());
        store.scan(b"a", b"z", &mut count).unwrap();
        assert!(store.snapshot().memory_only_view().get(b"one").is_ok());
        assert_eq!(rows, 2);
    }
}
