//! Removes the old versions of rows from a store's *tables*, the SST files of RocksDB. Every method blocks.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rocksdb::{BottommostLevelCompaction, CompactOptions};

use super::applied_state::SCRUBBED_INDEX_KEY;
use super::budget::set_db_option;
use super::{Batch, ReadRows, Store};
use crate::error::StoreError;

/// The size of the tables that one compaction rewrites. It cannot be interrupted.
const BYTES_PER_COMPACTION: usize = 256 << 20;
/// How long to wait for the readers that still see old versions.
const READERS_TIMEOUT: Duration = Duration::from_secs(10);

type KeyRange = Range<Vec<u8>>;

impl Store {
    /// Returns the index of the entry up to which the tables have been scrubbed, or 0. It describes the files, so it
    /// differs between replicas, and travels with them in snapshots and backups.
    pub(crate) fn rows_scrubbed_index(&self) -> Result<u64, StoreError> {
        Ok(self.get(SCRUBBED_INDEX_KEY)?.and_then(|row| row.as_ref().try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    /// Waits until no reader needs a version that has been overwritten so far, and divides `ranges` into smaller ones
    /// for [`scrub_range`](Self::scrub_range).
    pub(crate) fn begin_scrub(&self, ranges: &[KeyRange]) -> Result<Vec<KeyRange>, StoreError> {
        let sequence = self.db().latest_sequence_number();
        let started_at = Instant::now();
        // The property is 0 if no reader holds a RocksDB snapshot.
        while (1..sequence).contains(&self.int_property("rocksdb.oldest-snapshot-sequence")?) {
            if started_at.elapsed() > READERS_TIMEOUT {
                return Err(StoreError("a long read still uses the old rows".into()));
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        self.flush()?;
        self.split_for_compaction(ranges)
    }

    /// Divides all keys into ranges that one compaction can rewrite.
    pub fn compaction_ranges(&self) -> Result<Vec<KeyRange>, StoreError> {
        self.split_for_compaction(&[vec![0]..vec![u8::MAX; 2]])
    }

    fn split_for_compaction(&self, ranges: &[KeyRange]) -> Result<Vec<KeyRange>, StoreError> {
        let tables = self.db().live_files()?.into_iter();
        let mut tables: Vec<_> = tables.filter_map(|table| Some((table.start_key?, table.size))).collect();
        tables.sort();
        Ok(ranges.iter().flat_map(|range| split_into_compaction_ranges(range, &tables)).collect())
    }

    /// Estimates the room that [`scrub_range`](Self::scrub_range) needs. It writes tables before it deletes others.
    pub(crate) fn compaction_room_bytes(&self) -> u64 {
        self.disk_bytes().min(BYTES_PER_COMPACTION as u64)
    }

    /// Rewrites all tables that have keys in this range.
    pub(crate) fn scrub_range(&self, keys: &KeyRange) -> Result<(), StoreError> {
        // Otherwise a table that is in the last level, or is only moved there, keeps its old versions and tombstones.
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        let errors = self.int_property("rocksdb.background-errors")?;
        self.db().compact_range_opt(Some(&keys.start), Some(&keys.end), &options);
        // The binding drops the result of a compaction.
        match self.int_property("rocksdb.background-errors")? == errors {
            true => Ok(()),
            false => Err(StoreError(format!("a compaction failed; see {}", self.database.dir.join("LOG").display()))),
        }
    }

    /// Records durably that the tables are scrubbed up to `index`.
    ///
    /// RocksDB's MANIFEST file still has the first and last key of every former table. So this limits its size to one
    /// byte during the write, which makes RocksDB begin a new one.
    pub(crate) fn end_scrub(&self, index: u64) -> Result<(), StoreError> {
        let limit_manifest = |bytes, growth_percent| {
            set_db_option(self.db(), c"max_manifest_file_size", bytes)?;
            set_db_option(self.db(), c"max_manifest_space_amp_pct", growth_percent)
        };
        let mut batch = Batch::default();
        batch.inner.put(SCRUBBED_INDEX_KEY, index.to_be_bytes());
        let written = limit_manifest(1, 0).and_then(|()| self.write(batch)).and_then(|()| self.flush());
        // RocksDB's defaults.
        limit_manifest(1 << 30, 500).and(written)
    }

    /// Lists the tables and MANIFESTs that are not part of the store: RocksDB is still writing them, or has yet to
    /// delete them.
    pub(crate) fn unused_files(&self) -> io::Result<Vec<PathBuf>> {
        let dir = &self.database.dir;
        let names = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let mut names = names.collect::<io::Result<Vec<String>>>()?;
        let tables = self.db().live_files();
        let manifest = fs::read_to_string(dir.join("CURRENT"))?;
        let tables = tables.map_err(io::Error::other)?;
        let used: BTreeSet<&str> =
            tables.iter().map(|table| table.name.trim_start_matches('/')).chain([manifest.trim_end()]).collect();
        names.retain(|name| (name.ends_with(".sst") || name.starts_with("MANIFEST-")) && !used.contains(name.as_str()));
        Ok(names.iter().map(|name| dir.join(name)).collect())
    }

    fn int_property(&self, property: &str) -> Result<u64, StoreError> {
        self.db().property_int_value(property)?.ok_or_else(|| StoreError(format!("RocksDB has no {property}")))
    }
}

/// Divides a range into parts of about [`BYTES_PER_COMPACTION`]. `tables` has the first key and the size of each table,
/// in order.
fn split_into_compaction_ranges(range: &KeyRange, tables: &[(Vec<u8>, usize)]) -> Vec<KeyRange> {
    let mut parts = Vec::new();
    let mut from = range.start.clone();
    let mut bytes = 0;
    for (first, size) in tables.iter().filter(|(first, _)| range.contains(first)) {
        if bytes >= BYTES_PER_COMPACTION {
            parts.push(std::mem::replace(&mut from, first.clone())..first.clone());
            bytes = 0;
        }
        bytes += size;
    }
    parts.push(from..range.end.clone());
    parts
}

#[cfg(test)]
mod tests {
    use super::super::StoreConfig;
    use super::*;

    #[test]
    fn the_steps_cover_their_range() {
        let tables: Vec<_> = (0..9).map(|key| (vec![key], BYTES_PER_COMPACTION / 2)).collect();
        assert_eq!(
            split_into_compaction_ranges(&(vec![2]..vec![7]), &tables),
            [vec![2]..vec![4], vec![4]..vec![6], vec![6]..vec![7]]
        );
    }

    /// Fails if the last level is skipped, the MANIFEST is kept, or tables outside the range are rewritten.
    #[test]
    fn a_deleted_row_leaves_every_file_and_other_tables_stay() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open_standalone(dir.path(), &StoreConfig::default(), None).unwrap();
        let write = |change: fn(&mut Batch)| {
            let mut batch = Batch::default();
            change(&mut batch);
            store.write(batch).unwrap();
        };
        write(|batch| batch.put(b"a-unrelated", b"kept"));
        store.compact();
        let unrelated = dir.path().join(store.db().live_files().unwrap()[0].name.trim_start_matches('/'));

        // The reader keeps both versions in one table, which then moves to the last level without being rewritten.
        write(|batch| batch.put(b"p-01033330001", b"Jonggak"));
        let reader = store.snapshot();
        write(|batch| batch.delete(b"p-01033330001"));
        store.db().set_options(&[("disable_auto_compactions", "true")]).unwrap();
        store.compact();
        drop(reader);
        let holders = |text: &str| {
            let files = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
            let holds = |bytes: Vec<u8>| memchr::memmem::find(&bytes, text.as_bytes()).is_some();
            files.filter(|path| fs::read(path).is_ok_and(holds)).count()
        };
        assert_eq!((holders("01033330001"), holders("Jonggak")), (2, 1), "the table, and the MANIFEST for the key");

        for step in store.begin_scrub(&[b"p".to_vec()..b"q".to_vec()]).unwrap() {
            store.scrub_range(&step).unwrap();
        }
        store.end_scrub(7).unwrap();
        let started_at = Instant::now();
        while !store.unused_files().unwrap().is_empty() {
            assert!(started_at.elapsed() < Duration::from_secs(60), "{:?}", store.unused_files());
            std::thread::yield_now();
        }
        assert_eq!((holders("01033330001"), holders("Jonggak"), store.rows_scrubbed_index().unwrap()), (0, 0, 7));
        assert!(unrelated.exists());
    }
}
