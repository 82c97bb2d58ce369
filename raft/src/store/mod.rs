//! Rows of one Raft group: an ordered map from bytes to bytes in one RocksDB directory.
//!
//! `budget` has a store's part of the node's write buffers and open files. `group_dir` switches a group from one store
//! to another through the file `CURRENT`. `in_memory` has reads that never wait for the disk. `garbage`
//! estimates what a compaction would free.

mod applied_state;
mod batch;
mod budget;
mod file_limits;
mod garbage;
mod group_dir;
mod in_memory;
mod options;
mod scrub;

use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use budget::StoreBudget;
use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{DB, InfoLogger, LogLevel, ReadOptions, SnapshotWithThreadMode};
use tokio::sync::watch;

use crate::error::StoreError;

pub use batch::Batch;
pub use file_limits::reachable_file_limit;
pub use in_memory::InMemoryRows;
pub use options::StoreConfig;

pub(crate) use applied_state::AppliedState;
pub(crate) use group_dir::{CurrentFile, GroupDir};
pub(crate) use options::StoreResources;

/// The rows of one group. Cheap to clone, and closed when the last clone is dropped.
///
/// Keys that start with a zero byte are reserved for this crate. Scans skip them.
#[derive(Clone)]
pub struct Store {
    database: Arc<Database>,
}

/// A point-in-time view of the rows, cheap to clone. It keeps overwritten rows on disk, so hold it for seconds, not
/// hours.
#[derive(Clone)]
pub struct Snapshot {
    view: Arc<OwnedSnapshot>,
}

/// The compaction backlog of one or more stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CompactionBacklog {
    /// RocksDB's estimate.
    pub(crate) compaction_pending_bytes: u64,
    /// Whether writes are stalled until compaction catches up.
    pub(crate) write_stopped: bool,
}

impl CompactionBacklog {
    /// Returns the combined backlog.
    pub(crate) fn plus(self, other: CompactionBacklog) -> CompactionBacklog {
        CompactionBacklog {
            compaction_pending_bytes: self.compaction_pending_bytes + other.compaction_pending_bytes,
            write_stopped: self.write_stopped || other.write_stopped,
        }
    }
}

/// A callback that gets each key and value until it returns `Break`.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Read access to a [`Store`], a [`Snapshot`], or its [`InMemoryRows`] part.
pub trait ReadRows {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Returns the values of `keys`, in order. This is cheaper than separate [`get`](Self::get)s.
    ///
    /// On a store the reads are not atomic; use a [`snapshot`](Store::snapshot) if that matters. Range deletions are
    /// ignored, so use this only for keys that no deleted range has ever covered.
    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, StoreError>;

    /// Visits the rows with `from <= key < to` in ascending order until the visitor breaks. An empty `to` means no
    /// bound.
    ///
    /// The scan sees the rows as they were when it began.
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError>;

    /// Like [`scan`](Self::scan), in descending order. `to` must not be empty.
    fn scan_descending(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError>;

    /// Like [`scan`](Self::scan), for rows that will not be read again soon. They need not stay in the block cache.
    fn scan_uncached(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        self.scan(from, to, visit)
    }
}

/// An open RocksDB database, shared by a store and its snapshots.
struct Database {
    // `None` only during drop, because RocksDB must close before the directory is deleted.
    db: Option<DB>,
    dir: PathBuf,
    /// The store's limits on memtable size and open files. `None` if the store is read-only.
    budget: Mutex<Option<StoreBudget>>,
    compaction_filter: Option<CompactionFilter>,
    delete_on_close: AtomicBool,
    // Dropped last, to signal that no file in the directory is open any more.
    close_signal: watch::Sender<()>,
}

impl Database {
    fn new(
        db: DB,
        dir: &Path,
        budget: Option<StoreBudget>,
        compaction_filter: Option<CompactionFilter>,
    ) -> Arc<Database> {
        let db = Some(db);
        let dir = dir.to_owned();
        let budget = Mutex::new(budget);
        Arc::new(Database {
            db,
            dir,
            budget,
            compaction_filter,
            delete_on_close: AtomicBool::new(false),
            close_signal: watch::Sender::default(),
        })
    }

    fn db(&self) -> &DB {
        self.db.as_ref().expect("open until dropped")
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        drop(self.db.take());
        if self.delete_on_close.load(Ordering::Acquire)
            && let Err(error) = std::fs::remove_dir_all(&self.dir)
        {
            // The next start deletes it.
            tracing::warn!(dir = %self.dir.display(), %error, "cannot delete a replaced store");
        }
    }
}

/// A RocksDB snapshot that keeps its database open.
struct OwnedSnapshot {
    // Declared before the database, so dropped before it.
    inner: SnapshotWithThreadMode<'static, DB>,
    database: Arc<Database>,
}

impl OwnedSnapshot {
    #[expect(
        unsafe_code,
        reason = "rocksdb's snapshots borrow the database, which keeps them from crossing threads with it"
    )]
    fn new(database: Arc<Database>) -> OwnedSnapshot {
        let db: *const DB = database.db();
        // SAFETY: the database lives inside an `Arc` that this value holds for as long as the snapshot, at an address
        // that never changes, and is neither moved nor closed before the last `Arc` is dropped; `inner` is dropped
        // before `database`.
        let db: &'static DB = unsafe { &*db };
        OwnedSnapshot { inner: db.snapshot(), database }
    }
}

fn get(db: &DB, options: &ReadOptions, key: &[u8]) -> Result<Option<Bytes>, rocksdb::Error> {
    Ok(db.get_pinned_opt(key, options)?.map(|row| Bytes::copy_from_slice(&row)))
}

fn multi_get(db: &DB, mut options: ReadOptions, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, rocksdb::Error> {
    // Once a memtable has a range deletion, RocksDB searches it for every key. Ignoring them lets the Bloom filter rule
    // out new keys.
    #[expect(deprecated, reason = "RocksDB wants to drop it for stores that delete no ranges; this one does")]
    options.set_ignore_range_deletions(true);
    db.multi_get_opt(keys, &options).into_iter().map(|row| Ok(row?.map(Bytes::from))).collect()
}

fn scan(db: &DB, mut options: ReadOptions, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), rocksdb::Error> {
    let from = if from.first().is_none_or(|&b| b == 0) { applied_state::FIRST_UNRESERVED_KEY } else { from };
    if !to.is_empty() {
        if from >= to {
            return Ok(());
        }
        // Besides ending the scan, the bound keeps the iterator from walking through range tombstones beyond it.
        options.set_iterate_upper_bound(to);
    }
    let mut rows = db.raw_iterator_opt(options);
    rows.seek(from);
    while let Some((key, value)) = rows.item() {
        if visit(key, value).is_break() {
            return Ok(());
        }
        rows.next();
    }
    rows.status()
}

fn scan_descending(
    db: &DB,
    mut options: ReadOptions,
    from: &[u8],
    to: &[u8],
    visit: Visit<'_>,
) -> Result<(), rocksdb::Error> {
    let from = from.max(applied_state::FIRST_UNRESERVED_KEY);
    if from >= to {
        return Ok(());
    }
    options.set_iterate_range(from..to);
    let mut rows = db.raw_iterator_opt(options);
    rows.seek_to_last();
    while rows.item().is_some_and(|(key, value)| visit(key, value).is_continue()) {
        rows.prev();
    }
    rows.status()
}

impl Store {
    /// Opens rows outside a node, for tests and measurements; created if absent.
    pub fn open_standalone(
        dir: &Path,
        config: &StoreConfig,
        filter: Option<CompactionFilter>,
    ) -> Result<Store, StoreError> {
        // 1 is the number of stores that share the resources.
        Self::open(dir, &StoreResources::new(config, 1)?, filter)
    }

    pub(crate) fn open(
        dir: &Path,
        store_resources: &StoreResources,
        filter: Option<CompactionFilter>,
    ) -> Result<Store, StoreError> {
        let budget = store_resources.budget_per_store();
        let db = DB::open(&store_resources.options(budget, filter.clone())?, dir)?;
        Ok(Store { database: Database::new(db, dir, Some(budget), filter) })
    }

    /// Reads how far the log has been applied to the rows in `dir`, without changing any file.
    pub(crate) fn applied_state_of(dir: &Path, store_resources: &StoreResources) -> Result<AppliedState, StoreError> {
        // `None`: no compaction filter. `false`: an existing write-ahead log is not an error.
        let db =
            DB::open_for_read_only(&store_resources.options(store_resources.budget_per_store(), None)?, dir, false)?;
        Store { database: Database::new(db, dir, None, None) }.applied_state()
    }

    /// Opens rows that no node has open, read-only and without creating any file.
    pub(crate) fn open_for_reading(dir: &Path) -> Result<Store, StoreError> {
        let store_resources = StoreResources::new(&StoreConfig::default(), 1)?;
        let mut options = store_resources.options(store_resources.budget_per_store(), None)?;
        // Without a custom logger, RocksDB creates a LOG file in the directory.
        options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _| ()));
        let db = DB::open_for_read_only(&options, dir, false)?;
        Ok(Store { database: Database::new(db, dir, None, None) })
    }

    fn db(&self) -> &DB {
        self.database.db()
    }

    /// Returns a view of the current rows that later writes do not change.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot { view: Arc::new(OwnedSnapshot::new(self.database.clone())) }
    }

    /// Writes a batch atomically. It is not durable before [`flush`](Self::flush).
    ///
    /// Use this only on stores opened with [`open_standalone`](Self::open_standalone). A write that bypasses the log
    /// would make a replica diverge.
    pub fn write(&self, batch: Batch) -> Result<(), StoreError> {
        self.db().write_opt(batch.inner, &options::without_write_ahead_log())?;
        Ok(())
    }

    /// Makes all earlier writes durable. Blocks.
    pub fn flush(&self) -> Result<(), StoreError> {
        self.db().flush()?;
        Ok(())
    }

    /// Runs compaction, and with it the filter, over all rows; for tests and maintenance. Blocks until done.
    pub fn compact(&self) {
        self.db().compact_range(None::<&[u8]>, None::<&[u8]>);
    }

    /// Returns the approximate size on disk.
    pub fn disk_bytes(&self) -> u64 {
        self.db().property_int_value("rocksdb.total-sst-files-size").ok().flatten().unwrap_or(0)
    }

    /// Returns the approximate size of these keys in the files, including deleted rows. It reads only indexes.
    pub fn approximate_bytes(&self, keys: &Range<Vec<u8>>) -> u64 {
        self.db().get_approximate_sizes(&[rocksdb::Range::new(&keys.start, &keys.end)])[0]
    }

    /// Returns the budgets that the store has now, or `None` if it is read-only.
    pub(crate) fn budget(&self) -> Option<StoreBudget> {
        *self.database.budget.lock()
    }

    /// Changes the store's budgets. Blocks.
    pub(crate) fn set_budget(&self, budget: StoreBudget) -> Result<(), StoreError> {
        budget.apply_to_open_store(self.db())?;
        *self.database.budget.lock() = Some(budget);
        Ok(())
    }

    /// Returns the compaction backlog.
    pub(crate) fn compaction_backlog(&self) -> CompactionBacklog {
        let int_property = |property: &str| self.db().property_int_value(property).ok().flatten().unwrap_or(0);
        CompactionBacklog {
            compaction_pending_bytes: int_property("rocksdb.estimate-pending-compaction-bytes"),
            write_stopped: int_property("rocksdb.is-write-stopped") > 0,
        }
    }

    /// Flushes, then hard-links the store's files into `dir`, which must not exist.
    pub(crate) fn create_checkpoint(&self, dir: &Path) -> Result<(), StoreError> {
        Checkpoint::new(self.db())?.create_checkpoint(dir)?;
        Ok(())
    }

    /// Returns a future that completes when the last reader is gone and the files are closed.
    pub(crate) fn wait_until_closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut open = self.database.close_signal.subscribe();
        // Nothing is ever sent. The loop ends when the sender is dropped.
        async move { while open.changed().await.is_ok() {} }
    }

    /// Marks the directory for deletion when the last reader is gone.
    pub(crate) fn delete_on_close(&self) {
        self.database.delete_on_close.store(true, Ordering::Release);
    }
}

impl Snapshot {
    fn options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.view.inner);
        options
    }

    fn db(&self) -> &DB {
        self.view.database.db()
    }

    /// Returns a view that reads only rows that are in memory.
    pub fn memory_only_view(&self) -> InMemoryRows<'_> {
        InMemoryRows::new(self)
    }
}

impl ReadRows for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(get(self.db(), &ReadOptions::default(), key)?)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, StoreError> {
        Ok(multi_get(self.db(), ReadOptions::default(), keys)?)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        Ok(scan(self.db(), ReadOptions::default(), from, to, visit)?)
    }

    fn scan_descending(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        Ok(scan_descending(self.db(), ReadOptions::default(), from, to, visit)?)
    }

    fn scan_uncached(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        Ok(scan(self.db(), options, from, to, visit)?)
    }
}

impl ReadRows for Snapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(get(self.db(), &self.options(), key)?)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, StoreError> {
        Ok(multi_get(self.db(), self.options(), keys)?)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        Ok(scan(self.db(), self.options(), from, to, visit)?)
    }

    fn scan_descending(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        Ok(scan_descending(self.db(), self.options(), from, to, visit)?)
    }
}

/// Decides from its key and value whether RocksDB may drop a row when it compacts: `true` drops it. A dropped row
/// becomes a tombstone, so older versions of its key do not reappear.
///
/// It must only drop rows that are invisible to every reader of every state at or after the last completed flush,
/// because a crash returns the replica there.
pub type CompactionFilter = std::sync::Arc<dyn Fn(&[u8], &[u8]) -> bool + Send + Sync>;
