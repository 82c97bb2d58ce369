//! Owns one group's state machine, and applies its entries.
//!
//! Applying is CPU and RocksDB work. It runs in the node's [`ApplyPool`], so that it blocks neither the Raft core nor
//! the network.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::storage::EntryResponder;
use tokio::sync::{Mutex, watch};

use crate::error::Halt;
use crate::log::skipped::{self, HaltingEntry, SkippedEntries};
use crate::machine::{CommittedEntry, StateMachine};
use crate::replica::pool::{ApplyPool, JobSize};
use crate::replica::progress::ReplicaProgress;
use crate::runtime::concurrent::spawn;
use crate::store::{Batch, CompactionFilter, Snapshot, Store};
use crate::types::{AnyReply, StoredMembership, TypeConfig};
use crate::{crash, metrics};

type Reply = Box<dyn Any + Send + Sync>;

/// A [`StateMachine`] with its reply type erased. The proposer downcasts the reply.
pub(crate) trait TypeErasedStateMachine: Send {
    fn apply(&mut self, store: &Store, entries: &[CommittedEntry], batch: &mut Batch) -> Result<Vec<Reply>, Halt>;
    fn on_batch_written(&mut self, store: &Store);
    fn on_store_opened(&mut self, store: &Store) -> Result<(), Halt>;
    fn on_flushed(&mut self, durable: &Snapshot);
    fn compaction_filter(&self) -> Option<CompactionFilter>;
}

pub(crate) struct TypeEraser<M>(pub(crate) M);

impl<M: StateMachine> TypeErasedStateMachine for TypeEraser<M> {
    fn apply(&mut self, store: &Store, entries: &[CommittedEntry], batch: &mut Batch) -> Result<Vec<Reply>, Halt> {
        let replies = self.0.apply(store, entries, batch)?;
        Ok(replies.into_iter().map(|reply| Box::new(reply) as Reply).collect())
    }

    fn on_batch_written(&mut self, store: &Store) {
        self.0.on_batch_written(store);
    }

    fn on_store_opened(&mut self, store: &Store) -> Result<(), Halt> {
        self.0.on_store_opened(store)
    }

    fn on_flushed(&mut self, durable: &Snapshot) {
        self.0.on_flushed(durable);
    }

    fn compaction_filter(&self) -> Option<CompactionFilter> {
        self.0.compaction_filter()
    }
}

/// Why an apply failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ReplicaFailure {
    /// The state machine cannot continue. Only this group stops.
    #[error(transparent)]
    Halt(#[from] Halt),
    /// The rows cannot be written or read.
    #[error(transparent)]
    Store(#[from] crate::error::StoreError),
}

/// Entries of this many bytes take so long to apply that they get a thread of their own.
const LARGE_JOB_BYTES: usize = 16 << 10;

/// A handle to a group's state machine. Clones share it, and run one job at a time.
#[derive(Clone)]
pub(crate) struct Applier {
    pool: Arc<ApplyPool>,
    worker: Arc<Mutex<ApplyWorker>>,
    applied_index: watch::Sender<u64>,
}

impl Applier {
    /// Call [`switch_to_store`](Self::switch_to_store) before applying entries. The returned receiver closes when all
    /// handles are dropped and the last job has ended.
    pub(crate) fn new(
        pool: Arc<ApplyPool>,
        partition: u32,
        machine: Box<dyn TypeErasedStateMachine>,
        store: Store,
        progress: Arc<ReplicaProgress>,
        applied_index: watch::Sender<u64>,
        skipped_entries: Arc<SkippedEntries>,
    ) -> (Applier, watch::Receiver<()>) {
        let (alive_sender, alive) = watch::channel(());
        let metrics = metrics::ApplyMetrics::new(partition);
        let worker = ApplyWorker {
            machine,
            store,
            progress,
            applied_index: applied_index.clone(),
            skipped_entries,
            metrics,
            _alive: alive_sender,
        };
        (Applier { pool, worker: Arc::new(Mutex::new(worker)), applied_index }, alive)
    }

    async fn run(
        &self,
        size: JobSize,
        job: impl FnOnce(&mut ApplyWorker) -> Result<(), ReplicaFailure> + Send + 'static,
    ) -> Result<(), ReplicaFailure> {
        let mut worker = self.worker.clone().lock_owned().await;
        let outcome = self.pool.run(size, move || job(&mut worker)).await;
        outcome.ok_or_else(|| Halt { index: 0, reason: "applying entries has panicked".into() })?
    }

    /// Applies entries in order, in one write. `bytes` is the size of their payloads.
    pub(crate) async fn apply(
        &self,
        entries: Vec<EntryResponder<TypeConfig>>,
        bytes: usize,
    ) -> Result<(), ReplicaFailure> {
        let size = if bytes < LARGE_JOB_BYTES { JobSize::Small } else { JobSize::Large };
        self.run(size, |worker| worker.apply(entries)).await
    }

    /// Publishes the applied index of the store that readers see.
    pub(crate) fn publish_applied_index(&self, index: u64) {
        self.applied_index.send_replace(index);
    }

    /// Switches to another store. The caller then exposes it to readers and publishes its applied index.
    pub(crate) async fn switch_to_store(&self, store: Store) -> Result<(), ReplicaFailure> {
        self.run(JobSize::Large, |worker| worker.switch_to_store(store)).await
    }

    /// Notifies the state machine that everything in `durable` is on disk. Does not wait for a running apply.
    pub(crate) fn notify_flushed(&self, durable: Snapshot) {
        let pool = self.pool.clone();
        let worker = self.worker.clone();
        spawn(async move {
            let mut worker = worker.lock_owned().await;
            pool.run(JobSize::Large, move || {
                worker.machine.on_flushed(&durable);
                // The snapshot keeps the store open, so it must not outlive the worker.
                drop(durable);
            })
            .await
        });
    }
}

struct ApplyWorker {
    machine: Box<dyn TypeErasedStateMachine>,
    store: Store,
    progress: Arc<ReplicaProgress>,
    applied_index: watch::Sender<u64>,
    skipped_entries: Arc<SkippedEntries>,
    metrics: metrics::ApplyMetrics,
    /// Dropped after the state machine and the store.
    _alive: watch::Sender<()>,
}

impl ApplyWorker {
    fn switch_to_store(&mut self, store: Store) -> Result<(), ReplicaFailure> {
        let applied_state = store.applied_state()?;
        let index = applied_state.applied_index();
        self.skipped_entries.forbid_skips_up_to(index);
        let machine = &mut self.machine;
        halt_on_panic(index, index, || machine.on_store_opened(&store))?;
        self.store = store;
        Ok(())
    }

    /// Records the entry that caused a halt, so that an operator can skip it. `unstored_membership` is a membership
    /// that is not in the store yet.
    fn record_halting_entry(
        &self,
        halt: Halt,
        entries: &[CommittedEntry],
        unstored_membership: Option<&StoredMembership>,
    ) -> Halt {
        let (Some(entry), Ok(applied_state)) =
            (entries.iter().find(|entry| entry.index == halt.index), self.store.applied_state())
        else {
            return halt;
        };
        let membership = Arc::new(unstored_membership.unwrap_or(&applied_state.membership).clone());
        let digest = skipped::payload_digest(&entry.payload);
        self.skipped_entries.record_halting_entry(HaltingEntry { index: halt.index, digest, membership });
        Halt { reason: format!("{} (digest {digest:08x})", halt.reason), ..halt }
    }

    fn apply(&mut self, mut entries: Vec<EntryResponder<TypeConfig>>) -> Result<(), ReplicaFailure> {
        let Some(last) = entries.last().map(|(entry, _)| entry.log_id) else { return Ok(()) };
        self.skipped_entries.forbid_skips_up_to(last.index);
        self.skipped_entries.replace_skipped_with_blanks(entries.iter_mut().map(|(entry, _)| entry));
        let mut membership = None;
        let mut committed = Vec::with_capacity(entries.len());
        let mut responders = Vec::with_capacity(entries.len());
        let mut bytes = 0;
        for (entry, responder) in entries {
            let is_command = match entry.payload {
                EntryPayload::Blank => false,
                EntryPayload::Membership(members) => {
                    membership = Some(StoredMembership::new(Some(entry.log_id), members));
                    false
                }
                EntryPayload::Normal(payload) => {
                    bytes += payload.0.len() as u64;
                    committed.push(CommittedEntry {
                        index: entry.log_id.index,
                        term: entry.log_id.leader_id.term,
                        payload: payload.0,
                    });
                    true
                }
            };
            responders.push((is_command, responder));
        }

        // Tests can kill the process at each `crash::point`.
        crash::point("apply-begun");
        let started = std::time::Instant::now();
        let mut batch = Batch::default();
        let mut replies = Vec::new();
        if let (Some(first), Some(end)) = (committed.first(), committed.last()) {
            let machine = &mut self.machine;
            let store = &self.store;
            let batch = &mut batch;
            // A panic does not identify the entry that caused it, so none of these entries can be skipped.
            let applied = halt_on_panic(first.index, end.index, || Ok(machine.apply(store, &committed, batch)))?;
            replies = applied.map_err(|halt| self.record_halting_entry(halt, &committed, membership.as_ref()))?;
            if replies.len() != committed.len() {
                return Err(Halt {
                    index: first.index,
                    reason: format!(
                        "the state machine returned {} replies for {} entries",
                        replies.len(),
                        committed.len()
                    ),
                }
                .into());
            }
        }
        if let Some(membership) = &membership {
            batch.set_membership(membership);
        }
        batch.set_last_applied(last);
        crash::point("apply-decided");
        self.store.write(batch)?;
        crash::point("apply-written");
        if !committed.is_empty() {
            let machine = &mut self.machine;
            let store = &self.store;
            halt_on_panic(last.index, last.index, || {
                machine.on_batch_written(store);
                Ok(())
            })?;
        }
        self.progress.add_applied_bytes(bytes);
        self.applied_index.send_replace(last.index);
        self.metrics.record(responders.len(), started.elapsed());

        let mut replies = replies.into_iter();
        for (is_command, responder) in responders {
            let reply = if is_command { replies.next() } else { None };
            if let Some(responder) = responder {
                responder.send(AnyReply(reply));
            }
        }
        Ok(())
    }
}

/// Runs state machine code and turns a panic into a halt that names the entries. Otherwise the replica would be
/// restarted, and would panic again.
fn halt_on_panic<T>(first: u64, last: u64, run: impl FnOnce() -> Result<T, Halt>) -> Result<T, Halt> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<&str>()
            .map(|s| (*s).to_owned())
            .or_else(|| panic.downcast_ref::<String>().cloned())
            .unwrap_or_else(|| "no message".into());
        Err(Halt { index: first, reason: format!("panic in apply of entries {first} to {last}: {message}") })
    })
}
