//! Adapts the scheduler's state machine, with the businesses, to Raft and RocksDB.
//!
//! Apply buffers its writes in an [`Overlay`]. Once they are stored, the [`PublishedState`] shows readers what was
//! applied.

use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use raft::{Batch, CommittedEntry, CompactionFilter, Halt};
use scheduler::domain::Domain;
use scheduler::machine::{ApplyOutput, Machine};
use scheduler::overlay::Overlay;
use scheduler::record::retention::{self, RetentionMarks};
use scheduler::reply::Reply;
use scheduler::store::{Read, StoreError, WriteRef};
use scheduler::time::Timestamp;

use super::feed::PublishedState;

/// The test build `bosingakd-next`, which simulates the next release, halts on an entry that contains this text.
const POISON_MARKER: &[u8] = b"POISON-ENTRY-DRILL";

/// The result of an entry, for its proposer.
#[derive(Debug)]
pub struct EntryReplies {
    /// The timestamp of the entry.
    pub time: Timestamp,
    /// One per command, in order.
    pub replies: Vec<Reply>,
}

/// One partition's state machine.
pub struct PartitionMachine {
    machine: Machine<&'static dyn Domain>,
    published_state: Arc<PublishedState>,
    /// For each lane, the position before which all triggers are past their retention, as of the last flush. The
    /// compaction filter uses it to drop rows.
    retention_marks: Arc<RwLock<RetentionMarks>>,
    /// Entries that are applied but not yet readable.
    unpublished: Vec<ApplyOutput>,
}

impl PartitionMachine {
    /// Creates a state machine that publishes its applied entries to `published_state`.
    pub fn new(domain: &'static dyn Domain, published_state: Arc<PublishedState>) -> PartitionMachine {
        published_state.increment_machine_count();
        PartitionMachine {
            machine: Machine::new(domain),
            published_state,
            retention_marks: Arc::new(RwLock::new(RetentionMarks::default())),
            unpublished: Vec::new(),
        }
    }
}

impl Drop for PartitionMachine {
    fn drop(&mut self) {
        self.published_state.decrement_machine_count();
    }
}

impl raft::StateMachine for PartitionMachine {
    type Reply = EntryReplies;

    fn apply(
        &mut self,
        store: &raft::Store,
        entries: &[CommittedEntry],
        batch: &mut Batch,
    ) -> Result<Vec<EntryReplies>, Halt> {
        self.published_state.begin_apply();
        let started = std::time::Instant::now();
        let rows = StoreReadAdapter(store);
        let mut overlay = Overlay::new(&rows);
        let mut entry_replies = Vec::with_capacity(entries.len());
        for entry in entries {
            if scheduler::upgrade::is_acting_as_next_release()
                && entry.payload.windows(POISON_MARKER.len()).any(|bytes| bytes == POISON_MARKER)
            {
                return Err(Halt { index: entry.index, reason: "this test build halts on purpose".into() });
            }
            // An uncaught panic would stop the group without naming the entry.
            let applied =
                catch_unwind(AssertUnwindSafe(|| self.machine.apply(entry.index, entry.payload.clone(), &mut overlay)));
            let mut applied = match applied {
                Ok(Ok(applied)) => applied,
                Ok(Err(halt)) => return Err(Halt { index: halt.index, reason: halt.reason }),
                Err(panic) => {
                    let text = panic.downcast_ref::<String>().map(String::as_str);
                    let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
                    return Err(Halt { index: entry.index, reason: format!("apply panicked: {text}") });
                }
            };
            let replies = std::mem::take(&mut applied.replies);
            entry_replies.push(EntryReplies { time: applied.watermark, replies });
            self.unpublished.push(applied);
        }
        add_overlay_to_batch(&overlay, batch);
        crate::metrics::record_apply(started.elapsed());
        Ok(entry_replies)
    }

    fn on_batch_written(&mut self, store: &raft::Store) {
        self.published_state.publish(store, &mut self.unpublished, self.machine.topics());
    }

    fn on_store_opened(&mut self, store: &raft::Store) -> Result<(), Halt> {
        self.unpublished.clear();
        // The index is 0, because no entry caused the halt.
        let halt = |error: StoreError| Halt { index: 0, reason: error.to_string() };
        self.machine.reload_from_store(&StoreReadAdapter(store)).map_err(halt)?;
        self.published_state.reload(store, &self.machine).map_err(halt)
    }

    fn on_flushed(&mut self, durable: &raft::Snapshot) {
        match retention::read_marks(&StoreReadAdapter(durable)) {
            Ok(marks) => *self.retention_marks.write() = marks,
            // Keeping the older marks is safe: compaction only drops fewer rows.
            Err(error) => tracing::warn!(%error, "cannot read the retention marks for compaction"),
        }
    }

    fn compaction_filter(&self) -> Option<CompactionFilter> {
        let marks = self.retention_marks.clone();
        Some(Arc::new(move |key: &[u8], value: &[u8]| marks.read().may_drop_row(key, value)))
    }
}

/// Puts the changes of an overlay into a batch.
pub fn add_overlay_to_batch(overlay: &Overlay<'_>, batch: &mut Batch) {
    batch.reserve(overlay.approximate_bytes());
    overlay.for_each_write(|change| add_change_to_batch(change, batch));
}

/// Puts one change into a batch.
pub fn add_change_to_batch(change: WriteRef<'_>, batch: &mut Batch) {
    match change {
        WriteRef::Put { key, value } => batch.put(key, value),
        WriteRef::Delete { key } => batch.delete(key),
        WriteRef::DeleteRange { from, to } => batch.delete_range(from, to),
        WriteRef::Add { key, delta } => batch.add_to_counter(key, delta),
    }
}

/// Adapts a store or a snapshot to the scheduler's `Read` trait.
pub struct StoreReadAdapter<'a, R = raft::Store>(pub &'a R);

impl<R: raft::ReadRows> Read for StoreReadAdapter<'_, R> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(key).map_err(store_error)
    }

    fn get_batch_if_cheaper(&self, keys: &[Vec<u8>]) -> Result<Option<Vec<Option<Bytes>>>, StoreError> {
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        self.0.multi_get(&keys).map(Some).map_err(store_error)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        // The Bloom filter of trigger ids is built by a pass over all id rows, which would push the useful blocks out
        // of the cache.
        if from.first() == Some(&scheduler::keys::ID) {
            return self.0.scan_uncached(from, to, visit).map_err(store_error);
        }
        self.0.scan(from, to, visit).map_err(store_error)
    }

    fn scan_descending(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.0.scan_descending(from, to, visit).map_err(store_error)
    }
}

fn store_error(error: raft::StoreError) -> StoreError {
    StoreError(error.0)
}
