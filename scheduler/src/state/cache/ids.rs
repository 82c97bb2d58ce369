//! A Bloom filter of the ids in use.
//!
//! Nearly every scheduled trigger has a new id, and an LSM store must check all its memtables and files to find that a
//! key is absent. So one Bloom filter over all ids (B. H. Bloom, "Space/time trade-offs in hash coding with allowable
//! errors", 1970) is checked first. The store is read only if the id may have been used.
//!
//! A Bloom filter can neither grow nor forget. When it is full, a new one is built from the id rows, a few rows for
//! each applied command, and the old one serves until then.

use std::fmt;

use fastbloom::BloomFilter;

use crate::keys::{self, IdHash};
use crate::record::corrupt_row_error;
use crate::store::{Read, StoreError, break_if, try_scan};

/// Capacity of a partition's first filter, which takes 80 KiB. A full filter is replaced by one for twice
/// the ids that have rows.
const CAPACITY_MIN: usize = 1 << 16;
/// Capacity of the largest filter, which takes 40 MiB. Beyond it, false positives increase: to one in eleven with twice
/// as many ids.
const CAPACITY_MAX: usize = 1 << 25;
/// With these parameters, a full filter has one false positive in eighty.
const BITS_PER_ID: usize = 10;
const HASH_FUNCTION_COUNT: u32 = 4;
/// Number of rows read at once to build a filter. This delays an entry by at most a millisecond.
const ROWS_AT_ONCE: usize = 2_048;
/// Number of rows read for a new filter per applied command.
const ROWS_PER_COMMAND: usize = 16;

/// The ids of a partition.
#[derive(Clone, Debug)]
pub(crate) struct IdFilter {
    /// The filter of all ids that have rows. `None` after a start, until all rows have been read.
    current: Option<SizedFilter>,
    /// The filter being built. It replaces `current` when it is complete.
    next: Option<FilterBuilder>,
}

/// A filter under construction, which lacks some of the older ids.
#[derive(Clone, Debug)]
struct FilterBuilder {
    filter: SizedFilter,
    /// The filter contains every id whose hash is below this.
    complete_below: IdHash,
    rows_read: usize,
    /// Number of rows that may be read, earned by the commands applied since the last read.
    row_budget: usize,
}

#[derive(Clone)]
struct SizedFilter {
    bits: BloomFilter,
    capacity: usize,
    /// Number of ids inserted, excluding those that were false positives at insertion.
    count: usize,
    /// The count at which building the next filter starts.
    rebuild_at_count: usize,
}

impl Default for IdFilter {
    /// Returns the filter of an empty partition.
    fn default() -> Self {
        IdFilter { current: Some(SizedFilter::new(CAPACITY_MIN)), next: None }
    }
}

impl IdFilter {
    /// Starts to build the filter from a store. Reads the first batch of rows, which may be all of them.
    pub fn load(store: &dyn Read) -> Result<Self, StoreError> {
        let mut ids = IdFilter { current: None, next: Some(FilterBuilder::new(CAPACITY_MIN)) };
        ids.read_batch(store)?;
        Ok(ids)
    }

    pub fn is_certainly_unused(&self, hash: IdHash) -> bool {
        let is_new = |filter: &SizedFilter| !filter.bits.contains_hash(filter_input(hash));
        self.current.as_ref().is_some_and(is_new)
            || self.next.as_ref().is_some_and(|next| hash < next.complete_below && is_new(&next.filter))
    }

    pub fn insert(&mut self, hash: IdHash) {
        if let Some(next) = &mut self.next {
            next.filter.insert(hash);
        }
        if let Some(current) = &mut self.current {
            current.insert(hash);
            if current.count >= current.rebuild_at_count && self.next.is_none() {
                self.next = Some(FilterBuilder::new(CAPACITY_MIN));
            }
        }
    }

    /// Continues to build the next filter, in proportion to the number of commands about to be applied.
    pub fn continue_rebuild(&mut self, commands: usize, store: &dyn Read) -> Result<(), StoreError> {
        let Some(next) = &mut self.next else { return Ok(()) };
        next.row_budget += commands * ROWS_PER_COMMAND;
        if next.row_budget < ROWS_AT_ONCE { Ok(()) } else { self.read_batch(store) }
    }

    fn read_batch(&mut self, store: &dyn Read) -> Result<(), StoreError> {
        let Some(next) = &mut self.next else { return Ok(()) };
        next.row_budget = 0;
        let mut rows = 0;
        try_scan(store, &keys::id_record(next.complete_below), &[keys::ID + 1], |key, _| {
            let hash = keys::hash_in_id_key(key).ok_or_else(|| corrupt_row_error("key of an id"))?;
            next.filter.insert(hash);
            next.complete_below = hash;
            next.rows_read += 1;
            rows += 1;
            Ok(break_if(rows >= ROWS_AT_ONCE))
        })?;
        let estimated_ids = if rows < ROWS_AT_ONCE { next.filter.count } else { next.estimated_ids() };
        if estimated_ids >= next.filter.capacity / 4 * 3 && next.filter.capacity < CAPACITY_MAX {
            // The filter is too small, so start again with a larger one.
            *next = FilterBuilder::new(estimated_ids.saturating_mul(2));
        } else if rows < ROWS_AT_ONCE {
            self.current = self.next.take().map(|next| next.filter.finish());
        }
        Ok(())
    }
}

impl FilterBuilder {
    fn new(capacity: usize) -> Self {
        FilterBuilder {
            filter: SizedFilter::new(capacity.min(CAPACITY_MAX)),
            complete_below: IdHash([0; 16]),
            rows_read: 0,
            row_budget: 0,
        }
    }

    /// Estimates the number of ids from the rows read so far. Hashes are spread evenly.
    fn estimated_ids(&self) -> usize {
        let [a, b, c, d, ..] = self.complete_below.0;
        let hashes_covered = u64::from(u32::from_be_bytes([a, b, c, d])) + 1;
        usize::try_from((self.rows_read as u64).saturating_mul(1 << 32) / hashes_covered).unwrap_or(usize::MAX)
    }
}

impl SizedFilter {
    fn new(capacity: usize) -> Self {
        let bits = BloomFilter::with_num_bits(capacity * BITS_PER_ID).hashes(HASH_FUNCTION_COUNT);
        SizedFilter { bits, capacity, count: 0, rebuild_at_count: capacity }
    }

    fn insert(&mut self, hash: IdHash) {
        self.count += usize::from(!self.bits.insert_hash(filter_input(hash)));
    }

    /// Marks the filter as complete. However full it is, it is kept until the number of ids doubles. Otherwise the
    /// largest filter would be rebuilt endlessly.
    fn finish(mut self) -> Self {
        self.rebuild_at_count = self.capacity.max(2 * self.count);
        self
    }
}

impl fmt::Debug for SizedFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter").field("capacity", &self.capacity).field("count", &self.count).finish_non_exhaustive()
    }
}

/// Returns the input for the filter's hash functions. It uses the last bytes of the id's hash, because rows are read in
/// order of the first bytes.
fn filter_input(hash: IdHash) -> u64 {
    let [.., a, b, c, d, e, f, g, h] = hash.0;
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryStore;
    use crate::store::Write;

    fn id(number: usize) -> IdHash {
        IdHash::of("shop", &number.to_string())
    }

    fn write(store: &mut MemoryStore, ids: &mut IdFilter, number: usize) {
        store.write(vec![Write::Put { key: keys::id_record(id(number)).to_vec(), value: Vec::new() }]);
        ids.insert(id(number));
    }

    /// Fails if a used id counts as new, which would schedule it twice, or if new ids are not recognised, which would
    /// be slow.
    fn check(ids: &IdFilter, used: usize) {
        assert_eq!((0..used).find(|&number| ids.is_certainly_unused(id(number))), None, "{ids:?}");
        let asked = (used..used + 1_000).filter(|&number| !ids.is_certainly_unused(id(number))).count();
        assert!(asked < 60, "{asked} of 1000 new ids are not recognised: {ids:?}");
    }

    #[test]
    fn a_filter_grows_with_its_partition() {
        let mut store = MemoryStore::default();
        let mut ids = IdFilter::default();
        check(&ids, 0);
        let mut capacities = Vec::new();
        for number in 0..CAPACITY_MIN * 3 / 2 {
            ids.continue_rebuild(1, &store).unwrap();
            write(&mut store, &mut ids, number);
            let capacity = ids.current.as_ref().unwrap().capacity;
            if capacities.last() != Some(&capacity) {
                capacities.push(capacity);
                check(&ids, number + 1);
            }
        }
        check(&ids, CAPACITY_MIN * 3 / 2);
        assert!(matches!(capacities[..], [CAPACITY_MIN, grown] if grown > CAPACITY_MIN * 3 / 2), "{capacities:?}");
    }

    #[test]
    fn after_a_start_ids_are_known_as_far_as_the_rows_were_read() {
        let mut store = MemoryStore::default();
        let mut ids = IdFilter::default();
        let used = CAPACITY_MIN + 1_000;
        for number in 0..used {
            write(&mut store, &mut ids, number);
        }
        let mut ids = IdFilter::load(&store).unwrap();
        assert!(ids.current.is_none());
        let mut number = used;
        while ids.current.is_none() {
            ids.continue_rebuild(100, &store).unwrap();
            write(&mut store, &mut ids, number);
            number += 1;
            assert_eq!((0..number).step_by(97).find(|&number| ids.is_certainly_unused(id(number))), None, "{ids:?}");
            assert!(number < used + 10_000, "the rows were not all read: {ids:?}");
        }
        check(&ids, number);
        // A small partition is read completely at load.
        let mut few = MemoryStore::default();
        write(&mut few, &mut ids, 0);
        check(&IdFilter::load(&few).unwrap(), 1);
    }

    /// Fails if memory grows with all ids ever used, in a partition that keeps few of them.
    #[test]
    fn ids_without_rows_do_not_enlarge_the_filter() {
        let store = MemoryStore::default();
        let mut ids = IdFilter::default();
        for number in 0..CAPACITY_MIN * 2 {
            ids.continue_rebuild(1, &store).unwrap();
            ids.insert(id(number));
        }
        assert!(ids.is_certainly_unused(id(0)), "the filter was not rebuilt");
        assert_eq!(ids.current.unwrap().capacity, CAPACITY_MIN);
    }

    /// Fails if a start fills filters that turn out to be too small.
    #[test]
    fn after_a_start_the_first_rows_determine_the_capacity() {
        let mut store = MemoryStore::default();
        let used = 3 * CAPACITY_MIN;
        let put = |number| Write::Put { key: keys::id_record(id(number)).to_vec(), value: Vec::new() };
        store.write((0..used).map(put).collect());
        let capacity = IdFilter::load(&store).unwrap().next.unwrap().filter.capacity;
        assert!((used * 3 / 2..used * 5 / 2).contains(&capacity), "{capacity}");
    }

    #[test]
    fn the_largest_filter_is_not_read_anew_for_ever() {
        let mut full = SizedFilter::new(CAPACITY_MIN);
        full.count = 3 * full.capacity;
        assert_eq!(full.finish().rebuild_at_count, 6 * CAPACITY_MIN);
    }
}
