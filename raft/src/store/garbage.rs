//! Estimates the *garbage* of a range of keys: the bytes that a compaction of it would free. Every method blocks.
//!
//! RocksDB knows how many bytes a range has in its files, but not how many of them are deleted or overwritten rows. So
//! this module compacts a few small *samples* on trial: it writes their live rows to a table in memory, and compares
//! the sizes. That needs no counter and no knowledge of the rows, and gives the same result after a restart.

use std::ops::{ControlFlow, Range};

use rocksdb::{Options, SstFileWriter};

use super::{ReadRows, Store, options};
use crate::error::StoreError;

/// The most bytes that a sample has in the files. RocksDB measures in whole blocks, so a sample must have many.
const SAMPLE_BYTES_MAX: u64 = 512 << 10;
/// A sample ends early after this many live rows, or this many of their bytes before compression.
const TRIAL_ROWS_MAX: usize = 4_096;
const TRIAL_BYTES_MAX: usize = 4 << 20;
/// Each halving of a range decides one bit of its keys, and no key has more than this many.
const HALVINGS_MAX: usize = 8 * 1_024;
/// The live rows of a sample can seem larger than its files. Small errors of that kind must count, because they cancel
/// the opposite ones. Larger ones come from rows that are still in memory, and would hide the garbage of other samples.
const GARBAGE_FRACTION_MIN: f64 = -0.25;

impl Store {
    /// Estimates the bytes that a compaction of these keys would free, from at most `samples_max` samples. They are
    /// evenly spaced in the files, and differ from call to call.
    pub fn estimate_garbage_bytes(&self, keys: &Range<Vec<u8>>, samples_max: u64) -> Result<u64, StoreError> {
        let bytes = self.approximate_bytes(keys);
        let samples = samples_max.min(2 * bytes / SAMPLE_BYTES_MAX);
        if samples == 0 {
            return Ok(0);
        }

        let trial_options = options::for_table_in_memory()?;
        let spacing = bytes / samples;
        let first_offset = rand::random_range(0..spacing);
        let mut garbage_bytes = 0.0;
        for number in 0..samples {
            if let Some(sample) = self.sample_at(keys.clone(), bytes, first_offset + number * spacing) {
                garbage_bytes += spacing as f64 * self.garbage_fraction(sample, &trial_options)?;
            }
        }
        Ok(garbage_bytes.max(0.0) as u64)
    }

    /// Halves a range of `bytes` until only a sample remains, which contains the byte at `offset`. Returns `None` if
    /// that byte is in a row that is larger than a sample.
    fn sample_at(&self, mut keys: Range<Vec<u8>>, mut bytes: u64, mut offset: u64) -> Option<Range<Vec<u8>>> {
        for _ in 0..HALVINGS_MAX {
            if bytes <= SAMPLE_BYTES_MAX {
                return Some(keys);
            }
            let lower_half = keys.start.clone()..middle_key(&keys);
            let lower_bytes = self.approximate_bytes(&lower_half);
            if offset < lower_bytes {
                keys = lower_half;
                bytes = lower_bytes;
            } else {
                keys.start = lower_half.end;
                bytes = bytes.saturating_sub(lower_bytes);
                offset -= lower_bytes;
            }
        }
        None
    }

    /// Compacts a sample on trial, and returns the fraction of its bytes that this frees.
    fn garbage_fraction(&self, sample: Range<Vec<u8>>, trial_options: &Options) -> Result<f64, StoreError> {
        let mut table = SstFileWriter::create(trial_options);
        table.open("/trial.sst")?;
        let mut tried_keys = sample.clone();
        let mut row_count = 0;
        let mut row_bytes = 0;
        let mut written = Ok(());
        let filter = self.database.compaction_filter.as_ref();
        self.scan_uncached(&sample.start, &sample.end, &mut |key, value| {
            if row_count == TRIAL_ROWS_MAX || row_bytes >= TRIAL_BYTES_MAX {
                tried_keys.end = key.to_vec();
                return ControlFlow::Break(());
            }
            if filter.is_some_and(|drops_row| drops_row(key, value)) {
                return ControlFlow::Continue(());
            }
            row_count += 1;
            row_bytes += key.len() + value.len();
            written = table.put(key, value);
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        written?;

        let stored_bytes = self.approximate_bytes(&tried_keys);
        if stored_bytes == 0 {
            return Ok(0.0);
        }
        // RocksDB cannot finish an empty table.
        if row_count == 0 {
            return Ok(1.0);
        }
        table.finish()?;
        let live_fraction = table.file_size() as f64 / stored_bytes as f64;
        Ok((1.0 - live_fraction).max(GARBAGE_FRACTION_MIN))
    }
}

/// Returns the key halfway between the bounds. It reads a key as the digits of a fraction in base 256.
fn middle_key(keys: &Range<Vec<u8>>) -> Vec<u8> {
    let digit = |key: &[u8], index: usize| u32::from(key.get(index).copied().unwrap_or(0));
    let mut middle = vec![0; keys.start.len().max(keys.end.len()) + 1];
    let mut carry = 0;
    // Halving is a multiplication by 128, and a shift by one digit.
    for index in (1..middle.len()).rev() {
        let product = (digit(&keys.start, index - 1) + digit(&keys.end, index - 1)) * 128 + carry;
        middle[index] = (product % 256) as u8;
        carry = product / 256;
    }
    middle[0] = carry as u8;
    if middle.last() == Some(&0) {
        middle.pop();
    }
    middle
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::super::{Batch, CompactionFilter, StoreConfig};
    use super::*;

    /// The bytes of the values of a test's store.
    const TOTAL_BYTES: usize = 12 << 20;

    fn all_keys() -> Range<Vec<u8>> {
        vec![0]..vec![0xff]
    }

    /// The keys have a long common prefix, as those of a lane do.
    fn key(number: usize) -> Vec<u8> {
        [b"table-and-lane".as_slice(), &number.to_be_bytes()].concat()
    }

    /// Writes rows that compress to about half.
    fn write_rows(store: &Store, row_bytes: usize) {
        let mut batch = Batch::default();
        for number in 0..TOTAL_BYTES / row_bytes {
            let mut value = vec![0_u8; row_bytes];
            rand::fill(&mut value[..row_bytes / 2]);
            batch.put(&key(number), &value);
        }
        store.write(batch).unwrap();
    }

    fn compact(store: &Store) {
        store.scrub_range(&all_keys()).unwrap();
    }

    fn compacted_store(dir: &tempfile::TempDir, row_bytes: usize, filter: Option<CompactionFilter>) -> Store {
        let store = Store::open_standalone(dir.path(), &StoreConfig::default(), filter).unwrap();
        write_rows(&store, row_bytes);
        compact(&store);
        store
    }

    /// Compares the estimate with a real compaction, which must free at least a fifth. Checks that none is left.
    fn assert_estimate_matches_compaction(store: &Store, case: &str) {
        let before = store.approximate_bytes(&all_keys());
        let estimate = store.estimate_garbage_bytes(&all_keys(), 32).unwrap();
        compact(store);
        let freed = before - store.approximate_bytes(&all_keys());
        assert!(freed > before / 5 && estimate.abs_diff(freed) < before / 8, "{case}: {estimate}, {freed}, {before}");
        let left = store.estimate_garbage_bytes(&all_keys(), 32).unwrap();
        assert!(left < before / 16, "{case}: {left} of {before} bytes seem to be left");
    }

    #[test]
    fn the_estimate_covers_every_way_to_remove_large_and_small_rows() {
        type Removal = fn(&mut Batch, usize);
        let removals: [(&str, Removal); 4] = [
            ("all rows", |batch, rows| (0..rows).for_each(|number| batch.delete(&key(number)))),
            ("every third row", |batch, rows| (0..rows).step_by(3).for_each(|number| batch.delete(&key(number)))),
            ("a range", |batch, rows| batch.delete_range(&key(rows / 3), &key(rows * 2 / 3))),
            ("shorter values", |batch, rows| (0..rows / 2).for_each(|number| batch.put(&key(number), b""))),
        ];
        for row_bytes in [200, 64 << 10] {
            for (name, remove) in removals {
                let dir = tempfile::tempdir().unwrap();
                let store = compacted_store(&dir, row_bytes, None);
                let mut batch = Batch::default();
                remove(&mut batch, TOTAL_BYTES / row_bytes);
                store.write(batch).unwrap();
                assert_estimate_matches_compaction(&store, &format!("{name}, {row_bytes} bytes each"));
            }
        }
    }

    #[test]
    fn rows_that_the_filter_drops_are_garbage() {
        let has_expired = Arc::new(AtomicBool::new(false));
        let is_dropped = has_expired.clone();
        let dir = tempfile::tempdir().unwrap();
        let store = compacted_store(&dir, 1_000, Some(Arc::new(move |_, _| is_dropped.load(Ordering::Relaxed))));
        has_expired.store(true, Ordering::Relaxed);
        assert_estimate_matches_compaction(&store, "expired");
    }

    /// Fails if a sample lies within one row, whose key is then outside the sample.
    #[test]
    fn a_row_that_is_larger_than_a_sample_is_no_garbage() {
        let dir = tempfile::tempdir().unwrap();
        let store = compacted_store(&dir, 4 * SAMPLE_BYTES_MAX as usize, None);
        assert_eq!(store.estimate_garbage_bytes(&all_keys(), 2).unwrap(), 0);
    }

    #[test]
    fn the_middle_key_is_halfway() {
        assert_eq!(middle_key(&(vec![2]..vec![4])), [3]);
        assert_eq!(middle_key(&(vec![2]..vec![3])), [2, 128]);
        assert_eq!(middle_key(&(vec![1, 255]..vec![2, 3])), [2, 1]);
        assert_eq!(middle_key(&(vec![255]..vec![255, 255])), [255, 127, 128]);
    }
}
