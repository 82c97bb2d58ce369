//! RocksDB options, tuned for rows of a few hundred bytes that are written in apply order and read by key or in long
//! scans.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, Env, LogLevel, MergeOperands, Options,
    WriteBufferManager, WriteOptions, compaction_filter::Decision,
};

use super::budget::StoreBudget;
use super::file_limits;
use crate::error::{Error, StoreError};
use crate::store::CompactionFilter;

/// Most memtables per store. Small memtables fit in the CPU caches, which makes inserts cheap.
const MEMTABLES_MAX: usize = 12;
/// Memtables flushed together into one file, so that compaction has no more work than with one large memtable. The
/// others take the writes during the flush (docs/adr/0014).
const MEMTABLES_PER_FLUSH: usize = 9;
/// Size limit of a memtable. Above it, slower inserts cost more than fewer flushes save.
const MEMTABLE_BYTES_MAX: usize = 4 << 20;
/// The compression of the files that a compaction writes.
const COMPRESSION: DBCompressionType = DBCompressionType::Lz4;

/// Memory and threads of the stores of one node, shared by its groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Total size of the block cache and the write buffers. Default 256 MiB; at least 8 MiB.
    pub memory_bytes: usize,
    /// The part of `memory_bytes` for write buffers. Default 96 MiB; at least 1 MiB, at most half of `memory_bytes`.
    pub write_buffer_bytes: usize,
    /// Threads that flush and compact. Default 2; 1 to 64.
    pub background_threads: u32,
}

impl Default for StoreConfig {
    fn default() -> Self {
        StoreConfig { memory_bytes: 256 << 20, write_buffer_bytes: 96 << 20, background_threads: 2 }
    }
}

impl StoreConfig {
    /// Rejects values that are out of range. The error gives the field, its value and the bounds.
    pub fn check(&self) -> Result<(), Error> {
        let refuse = |field, reason| Err(Error::Config { field, reason });
        if self.memory_bytes < 8 << 20 {
            return refuse("store.memory_bytes", format!("{} is below the minimum of {}", self.memory_bytes, 8 << 20));
        }
        let buffer_bytes_max = self.memory_bytes / 2;
        if !(1 << 20..=buffer_bytes_max).contains(&self.write_buffer_bytes) {
            return refuse(
                "store.write_buffer_bytes",
                format!(
                    "{} is not between {} and {buffer_bytes_max}, half of store.memory_bytes",
                    self.write_buffer_bytes,
                    1 << 20
                ),
            );
        }
        if !(1..=64).contains(&self.background_threads) {
            return refuse("store.background_threads", format!("{} is not between 1 and 64", self.background_threads));
        }
        Ok(())
    }
}

/// The resources that a node's stores share.
#[derive(Clone)]
pub(crate) struct StoreResources {
    config: StoreConfig,
    cache: Cache,
    buffers: WriteBufferManager,
    env: Env,
    store_count: Arc<AtomicUsize>,
    /// The process's limit of open files.
    process_file_limit: u64,
}

impl StoreResources {
    pub(crate) fn new(config: &StoreConfig, stores: usize) -> Result<Self, StoreError> {
        let cache = Cache::new_lru_cache(config.memory_bytes);
        // Write buffers are charged to the cache, so that both stay within `memory_bytes`. The manager does not stall
        // writes: it flushes the fullest store, and the log already limits the rate of applies.
        let buffers =
            WriteBufferManager::new_write_buffer_manager_with_cache(config.write_buffer_bytes, false, cache.clone());
        let mut env = Env::new()?;
        let threads = i32::try_from(config.background_threads).unwrap_or(64);
        env.set_low_priority_background_threads(threads);
        env.set_high_priority_background_threads(threads.div_euclid(2).max(1));
        let stores = Arc::new(AtomicUsize::new(stores));
        Ok(StoreResources {
            config: config.clone(),
            cache,
            buffers,
            env,
            store_count: stores,
            process_file_limit: file_limits::raise_and_get_limit(),
        })
    }

    /// Sets the number of stores, and returns the budget of each. Open stores keep theirs until they are resized.
    pub(crate) fn divide_among_stores(&self, stores: usize) -> StoreBudget {
        self.store_count.store(stores, Ordering::Relaxed);
        self.budget_per_store()
    }

    /// Returns the memtable size and file limit of one store. Its writes wait while its write buffers are full.
    pub(super) fn budget_per_store(&self) -> StoreBudget {
        let stores = self.store_count.load(Ordering::Relaxed).max(1);
        let memtable_bytes =
            (self.config.write_buffer_bytes / stores / MEMTABLES_MAX).clamp(64 << 10, MEMTABLE_BYTES_MAX);
        StoreBudget {
            memtable_bytes,
            open_files_max: file_limits::open_files_per_store(self.process_file_limit, stores),
        }
    }

    /// Returns how many files this many stores may keep open together.
    pub(crate) fn files_max_for(&self, stores: usize) -> u64 {
        file_limits::open_files_for_all_stores(self.process_file_limit, stores)
    }

    /// Returns the recommended limit of open files for this many stores, if the process has a lower one.
    pub(crate) fn higher_file_limit_if_needed(&self, stores: usize) -> Option<u64> {
        file_limits::recommended_limit_if_higher(self.process_file_limit, stores)
    }

    /// Fails if the process cannot open the files that this many replicas need.
    pub(crate) fn check_open_file_limit(&self, replicas: usize) -> Result<(), Error> {
        let needed = file_limits::required_limit(replicas);
        if self.process_file_limit < needed {
            Err(Error::FileLimit { limit: self.process_file_limit, replicas, needed })
        } else {
            Ok(())
        }
    }

    /// Returns the options for one store.
    pub(super) fn options(
        &self,
        budget: StoreBudget,
        drop_filter: Option<CompactionFilter>,
    ) -> Result<Options, StoreError> {
        let mut table = table_format();
        table.set_block_cache(&self.cache);
        table.set_pin_top_level_index_and_filter(true);
        table.set_cache_index_and_filter_blocks(true);
        table.set_cache_index_and_filter_blocks_with_high_priority(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);

        // The rows of a batch are sorted by key, so each is near the previous one with the same first byte (the row
        // type). With this hint the memtable searches from there, not from the top of its skip list. The binding has no
        // method for it.
        let mut options = Options::default()
            .get_options_from_string("memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.1")?;
        // Free the cached blocks of a file that compaction has replaced. Otherwise they stay until the cache is full.
        // With this value, RocksDB looks for every block of the file.
        options = options.get_options_from_string("uncache_aggressiveness=10000")?;
        options.create_if_missing(true);
        options.set_block_based_table_factory(&table);
        options.set_env(&self.env);
        options.set_write_buffer_manager(&self.buffers);
        budget.configure(&mut options);
        options.set_min_write_buffer_number_to_merge(i32::try_from(MEMTABLES_PER_FLUSH).expect("few"));
        options.set_max_write_buffer_number(i32::try_from(MEMTABLES_MAX).expect("few"));
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(0.05);
        // Level 0 is not compressed, because its files are soon rewritten.
        options.set_compression_per_level(&[DBCompressionType::None, COMPRESSION]);
        options.set_level_compaction_dynamic_level_bytes(true);
        options.set_target_file_size_base(32 << 20);
        // Each compaction of level 0 rewrites the whole next level, so wait for many files if they can all be open.
        let has_low_file_limit =
            self.process_file_limit < 2 * file_limits::required_limit(self.store_count.load(Ordering::Relaxed));
        options.set_level_zero_file_num_compaction_trigger(if has_low_file_limit { 4 } else { 12 });
        options.set_level_zero_slowdown_writes_trigger(40);
        options.set_level_zero_stop_writes_trigger(60);
        options.set_max_bytes_for_level_base(256 << 20);
        options.set_max_background_jobs(i32::try_from(self.config.background_threads + 1).unwrap_or(64));
        options.set_bytes_per_sync(1 << 20);
        options.set_avoid_unnecessary_blocking_io(true);
        // At a more verbose level, RocksDB logs the keys at which it divides a manual compaction. Those keys may hold
        // data that must be erased later.
        options.set_log_level(LogLevel::Warn);
        options.set_keep_log_file_num(2);
        options.set_max_log_file_size(4 << 20);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options.set_merge_operator_associative("bosingak.add", add_counters);
        // Do not merge counters on write, which would need a lookup for each. A flush merges them, and until then
        // readers add up the operands in the memtable.
        options.set_max_successive_merges(0);
        if let Some(filter) = drop_filter {
            options.set_compaction_filter("bosingak.visible", move |_level, key, value| {
                // Keys that start with a zero byte belong to this crate, and are always kept. A removed row becomes a
                // tombstone, so older versions of its key do not reappear.
                if key.first() != Some(&0) && filter(key, value) { Decision::Remove } else { Decision::Keep }
            });
        }
        Ok(options)
    }

    /// Returns the size of the cache, including the write buffers of all stores.
    pub(crate) fn cache_used_bytes(&self) -> usize {
        self.cache.get_usage()
    }

    /// Returns the size of the write buffers of all stores.
    pub(crate) fn write_buffer_used_bytes(&self) -> usize {
        self.buffers.get_usage()
    }
}

/// Returns the options that decide the layout of a file.
fn table_format() -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    // A scan of due rows reads some 75 rows per block; a smaller block would double the index.
    table.set_block_size(16 << 10);
    // 10 bits per key. `false` selects a filter for the file, not one for each block.
    table.set_bloom_filter(10.0, false);
    // A file's filter and index are read in parts of 4 KiB. Otherwise one cache miss reads hundreds of kilobytes.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_format_version(6);
    table
}

/// Returns options that write a file as a compaction would, but to memory.
pub(super) fn for_table_in_memory() -> Result<Options, StoreError> {
    let mut options = Options::default();
    options.set_env(&Env::mem_env()?);
    options.set_block_based_table_factory(&table_format());
    options.set_compression_type(COMPRESSION);
    Ok(options)
}

/// Returns options that disable the write-ahead log. Writes lost in a crash are applied again from the Raft log.
pub(super) fn without_write_ahead_log() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// Adds `i64` operands with wrapping, so that they can be merged in any grouping. A value that is not 8 bytes long
/// fails the read or the compaction.
fn add_counters(_key: &[u8], existing: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    let number = |bytes: &[u8]| bytes.try_into().map(i64::from_le_bytes).ok();
    let mut sum = match existing {
        Some(bytes) => number(bytes)?,
        None => 0,
    };
    for operand in operands {
        sum = sum.wrapping_add(number(operand)?);
    }
    Some(sum.to_le_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::super::{Batch, ReadRows, Store};
    use super::*;

    #[test]
    fn a_lookup_reads_only_a_part_of_the_filter_and_the_index() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open_standalone(dir.path(), &StoreConfig::default(), None).unwrap();
        let mut batch = Batch::default();
        (0..200_000).for_each(|number| batch.put(format!("row-{number:06}").as_bytes(), b""));
        store.write(batch).unwrap();
        store.flush().unwrap();
        // The filters of level 0 are always in memory.
        store.compact();
        drop(store);
        let store_resources = StoreResources::new(&StoreConfig::default(), 1).unwrap();
        let store = Store::open(dir.path(), &store_resources, None).unwrap();
        let before = store_resources.cache_used_bytes();
        assert!(store.get(b"row-123456").unwrap().is_some());
        let read = store_resources.cache_used_bytes() - before;
        assert!(read < 50_000, "{read} bytes were read; the whole filter has 250,000");
    }

    #[test]
    fn compaction_frees_the_cached_blocks_of_replaced_files() {
        let dir = tempfile::tempdir().unwrap();
        let store_resources = StoreResources::new(&StoreConfig::default(), 1).unwrap();
        let store = Store::open(dir.path(), &store_resources, None).unwrap();
        let keys: Vec<String> = (0..8_000).map(|number| format!("row-{number}")).collect();
        // Two overlapping files, because compaction would only move a single one.
        for _ in 0..2 {
            let mut batch = Batch::default();
            keys.iter().for_each(|key| batch.put(key.as_bytes(), &[7; 1_000]));
            store.write(batch).unwrap();
            store.flush().unwrap();
        }
        assert!(keys.iter().all(|key| store.get(key.as_bytes()).unwrap().is_some()));
        assert!(store_resources.cache_used_bytes() > 8_000_000);
        store.compact();
        // Closing waits until the replaced files are deleted. It frees no blocks by itself.
        drop(store);
        assert!(
            store_resources.cache_used_bytes() < 1_000_000,
            "{} bytes are cached",
            store_resources.cache_used_bytes()
        );
    }
}
