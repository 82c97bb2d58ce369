//! Implements openraft's `RaftStateMachine` on top of the [`Applier`]. The store also serves as the snapshot.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot as RaftSnapshot};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use parking_lot::{Mutex, RwLock};

use crate::error::{Error, StoreError};
use crate::files::sync_dir;
use crate::replica::apply::{Applier, Failure, Machine};
use crate::replica::progress::{Hold, Progress};
use crate::store::{CompactionFilter, Current, GroupDir, Mark, Shared, Store};
use crate::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::{crash, metrics};

/// Limits of one write: an exact number of entries, and an approximate number of bytes.
const CHUNK_ENTRIES: usize = 256;
const CHUNK_BYTES: usize = 8 << 20;

/// The store that readers use. Installing a snapshot replaces it.
pub(crate) struct StoreSlot(RwLock<Store>);

impl StoreSlot {
    pub(crate) fn get(&self) -> Store {
        self.0.read().clone()
    }

    fn replace(&self, store: Store) -> Store {
        let mut slot = self.0.write();
        std::mem::replace(&mut slot, store)
    }
}

/// The compaction filter of the current state machine. A rebuild replaces the state machine but keeps the store open.
#[derive(Clone, Default)]
pub(crate) struct FilterSlot(Arc<RwLock<Option<CompactionFilter>>>);

impl FilterSlot {
    pub(crate) fn set(&self, filter: Option<CompactionFilter>) {
        *self.0.write() = filter;
    }

    /// Returns the filter to open a store with, or `None` if the state machine has none.
    pub(crate) fn get(&self) -> Option<CompactionFilter> {
        let present = self.0.read().is_some();
        let slot = self.0.clone();
        present.then(|| {
            Arc::new(move |key: &[u8], value: &[u8]| {
                let filter = slot.read();
                filter.as_ref().is_some_and(|filter| filter(key, value))
            }) as CompactionFilter
        })
    }
}

/// A replica's store and its directory, shared by the adapter, snapshots and readers.
pub(crate) struct Rows {
    pub(crate) partition: u32,
    pub(crate) place: GroupDir,
    pub(crate) current: Mutex<Current>,
    pub(crate) slot: StoreSlot,
    pub(crate) shared: Shared,
    pub(crate) filter: FilterSlot,
    pub(crate) progress: Arc<Progress>,
    serial: AtomicU64,
}

impl Rows {
    /// Opens the rows of a replica. Blocks.
    pub(crate) fn open(
        partition: u32,
        place: GroupDir,
        current: Current,
        shared: Shared,
        machine: &dyn Machine,
    ) -> Result<Arc<Rows>, Error> {
        let filter = FilterSlot::default();
        filter.set(machine.compaction_filter());
        let rows = place.rows(&current);
        let store = Store::open(&rows, &shared, filter.get())?;
        // RocksDB creates the directory and syncs its content, but not its parent.
        if let Some(parent) = rows.parent() {
            sync_dir(parent).map_err(|e| Error::io(format!("sync {}", parent.display()), e))?;
        }
        // The store has no write-ahead log, so everything in a freshly opened store is durable.
        let progress = Arc::new(Progress::opened(store.mark()?));
        let (current, slot) = (Mutex::new(current), StoreSlot(RwLock::new(store)));
        Ok(Arc::new(Rows { partition, place, current, slot, shared, filter, progress, serial: AtomicU64::new(0) }))
    }

    /// Creates a checkpoint of the current rows, which is deleted when dropped. Blocks.
    pub(crate) fn checkpoint(self: &Arc<Self>) -> io::Result<MarkedCheckpoint> {
        let serial = self.serial.fetch_add(1, Ordering::Relaxed);
        let dir = self.place.outgoing(serial)?;
        self.slot.get().checkpoint(&dir).map_err(io::Error::other)?;
        let checkpoint = Checkpoint { dir };
        // Read the metadata from the checkpoint itself, so that it always matches the files that are sent.
        let mark = Store::mark_of(&checkpoint.dir, &self.shared).map_err(io::Error::other)?;
        Ok(MarkedCheckpoint { checkpoint, mark })
    }

    /// Replaces the rows with the files in `dir`, which the caller has synced. Blocks.
    fn install(&self, dir: &std::path::Path, meta: &SnapshotMeta) -> io::Result<Store> {
        let mut current = self.current.lock().clone();
        current.epoch += 1;
        let rows = self.place.rows(&current);
        if rows.exists() {
            // Left by an earlier attempt that failed after the rename.
            std::fs::remove_dir_all(&rows)?;
        }
        std::fs::rename(dir, &rows)?;
        crash::point("install-renamed");
        if let Some(parent) = rows.parent() {
            sync_dir(parent)?;
        }
        let store = Store::open(&rows, &self.shared, self.filter.get()).map_err(io::Error::other)?;
        let mark = store.mark().map_err(io::Error::other)?;
        if mark.applied != meta.last_log_id {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "the snapshot's metadata ends at {:?}, but its rows end at {:?}",
                    meta.last_log_id, mark.applied
                ),
            ));
        }
        crash::point("install-opened");
        self.place.set(&current)?;
        crash::point("install-current");
        *self.current.lock() = current;
        Ok(store)
    }
}

/// A checkpoint on disk.
pub(crate) struct Checkpoint {
    pub(crate) dir: PathBuf,
}

/// A checkpoint with its applied index and membership.
pub(crate) struct MarkedCheckpoint {
    pub(crate) checkpoint: Checkpoint,
    pub(crate) mark: Mark,
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        // If this fails, the next start deletes the directory.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// The snapshot type that openraft passes around.
pub(crate) enum SnapshotData {
    /// This replica's own rows. A checkpoint is created only when they must be sent.
    Own {
        rows: Arc<Rows>,
        /// Keeps the log entries that the receiver needs after the snapshot.
        hold: Hold,
    },
    /// Files received from the leader, complete and synced.
    Received { dir: PathBuf },
}

/// The state machine that openraft drives.
pub(crate) struct Adapter {
    rows: Arc<Rows>,
    applier: Applier,
}

impl Adapter {
    pub(crate) fn new(rows: Arc<Rows>, applier: Applier) -> Self {
        Adapter { rows, applier }
    }

    fn failed(&self, failure: Failure) -> io::Error {
        self.rows.progress.fail(&failure);
        io::Error::other(failure)
    }
}

fn meta(mark: Mark) -> SnapshotMeta {
    SnapshotMeta { last_log_id: mark.applied, last_membership: mark.membership }
}

impl RaftStateMachine<TypeConfig> for Adapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let mark = self.rows.slot.get().mark().map_err(|e| self.failed(e.into()))?;
        Ok((mark.applied, mark.membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while let Some(item) = entries.try_next().await? {
            if let openraft::EntryPayload::Normal(payload) = &item.0.payload {
                bytes += payload.0.len();
            }
            chunk.push(item);
            if chunk.len() >= CHUNK_ENTRIES || bytes >= CHUNK_BYTES {
                let (full, size) = (std::mem::take(&mut chunk), std::mem::take(&mut bytes));
                self.applier.apply(full, size).await.map_err(|e| self.failed(e))?;
            }
        }
        if !chunk.is_empty() {
            self.applier.apply(chunk, bytes).await.map_err(|e| self.failed(e))?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { rows: self.rows.clone(), applier: self.applier.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let SnapshotData::Received { dir } = snapshot else {
            // openraft would do this only at startup, if the snapshot were ahead of the rows. Here they are the same.
            return Err(io::Error::other("a replica cannot install its own rows"));
        };
        let (rows, announced) = (self.rows.clone(), meta.clone());
        let store =
            tokio::task::spawn_blocking(move || rows.install(&dir, &announced)).await.map_err(io::Error::other)??;
        self.applier.restored(store.clone()).await.map_err(|e| self.failed(e))?;
        self.rows.slot.replace(store).delete_on_close();
        // Publish only now, because a task that waits for the index reads the store next.
        self.applier.publish(meta.last_log_id.map_or(0, |id| id.index));
        let mark = Mark { applied: meta.last_log_id, membership: meta.last_membership.clone() };
        self.rows.progress.durable(mark, self.rows.progress.bytes());
        metrics::snapshot_installed(self.rows.partition);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<RaftSnapshot<crate::types::CommittedLeaderId, u64, crate::types::Member, SnapshotData>>, io::Error>
    {
        let mark = self.rows.progress.durable_mark();
        let Some(last) = mark.applied else {
            return Ok(None);
        };
        Ok(Some(RaftSnapshot {
            meta: meta(mark),
            snapshot: SnapshotData::Own { rows: self.rows.clone(), hold: self.rows.progress.hold(last.index) },
        }))
    }
}

/// Flushes the applied rows to disk, so that the log entries before them can be purged.
pub(crate) struct Builder {
    rows: Arc<Rows>,
    applier: Applier,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(
        &mut self,
    ) -> Result<RaftSnapshot<crate::types::CommittedLeaderId, u64, crate::types::Member, SnapshotData>, io::Error> {
        let started = std::time::Instant::now();
        let rows = self.rows.clone();
        let (view, mark, bytes) = tokio::task::spawn_blocking(move || {
            let store = rows.slot.get();
            // Take the view before the flush, so that all of it is on disk when the flush returns.
            let bytes = rows.progress.bytes();
            let view = store.snapshot();
            let mark = view.mark()?;
            crash::point("checkpoint-begun");
            store.flush()?;
            crash::point("checkpoint-flushed");
            Ok::<_, StoreError>((view, mark, bytes))
        })
        .await
        .map_err(io::Error::other)?
        .map_err(|e| {
            let failure = Failure::from(e);
            self.rows.progress.fail(&failure);
            io::Error::other(failure)
        })?;
        let last = mark.applied.map_or(0, |id| id.index);
        // A snapshot installed in the meantime may be ahead. The durable mark never moves back.
        if last >= self.rows.progress.durable_mark().applied.map_or(0, |id| id.index) {
            self.rows.progress.durable(mark.clone(), bytes);
        }
        crash::point("checkpoint-marked");
        self.applier.flushed(view);
        metrics::checkpointed(self.rows.partition, last, started.elapsed());
        Ok(RaftSnapshot {
            meta: meta(mark),
            snapshot: SnapshotData::Own { rows: self.rows.clone(), hold: self.rows.progress.hold(last) },
        })
    }
}
