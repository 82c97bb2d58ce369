//! Runs openraft's storage suite on the real log, the real adapter and RocksDB.
//!
//! The suite sleeps for a second after each purge. A purge takes effect at once here, so the tests pause the clock.

use std::io;

use futures::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{OptionalSend, StorageError};
use tempfile::TempDir;
use tokio::runtime::Handle;

use super::adapter::{CheckpointBuilder, ReplicaRows, SnapshotData, SnapshotWithMeta, StateMachineAdapter};
use super::apply::{Applier, TypeEraser};
use super::pool::ApplyPool;
use crate::error::Halt;
use crate::log::{FileIo, GroupLog, Log, LogConfig};
use crate::machine::{CommittedEntry, StateMachine};
use crate::store::{Batch, CurrentFile, GroupDir, Snapshot, Store, StoreConfig, StoreResources};
use crate::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig};

/// The suite writes only blank entries and memberships, which the adapter applies by itself.
struct NoCommands;

impl StateMachine for NoCommands {
    type Reply = ();

    fn apply(&mut self, _: &Store, entries: &[CommittedEntry], _: &mut Batch) -> Result<Vec<()>, Halt> {
        panic!("the suite has no commands, but got {entries:?}")
    }

    fn on_batch_written(&mut self, _: &Store) {}

    fn on_store_opened(&mut self, _: &Store) -> Result<(), Halt> {
        Ok(())
    }

    fn on_flushed(&mut self, _: &Snapshot) {}
}

/// The suite passes one replica's snapshot directly to another. This wrapper first turns it into files, as the network
/// does.
struct WithTransfer(StateMachineAdapter);

impl RaftStateMachine<TypeConfig> for WithTransfer {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = CheckpointBuilder;

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let SnapshotData::Own(rows) = snapshot else { panic!("only this wrapper creates files") };
        let files = rows.create_checkpoint_dir()?.checkpoint;
        self.0.install_snapshot(meta, SnapshotData::Received { dir: files.dir.clone() }).await
    }

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.0.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        self.0.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> CheckpointBuilder {
        self.0.get_snapshot_builder().await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotWithMeta>> {
        self.0.get_current_snapshot().await
    }
}

struct Stores {
    /// With 0, every read goes to the segments.
    cache_bytes: usize,
}

impl StoreBuilder<TypeConfig, GroupLog, WithTransfer, (Log, TempDir)> for Stores {
    async fn build(&self) -> Result<((Log, TempDir), GroupLog, WithTransfer), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let config = LogConfig { segment_bytes: 64 << 10, cache_bytes: self.cache_bytes, ..LogConfig::default() };
        let log = Log::open(dir.path().join("log"), config, Box::new(FileIo)).unwrap();
        let group_log = log.group(7);

        let group_dir = GroupDir::new(dir.path().join("group"));
        group_dir.open_and_clean_up().unwrap();
        let current = CurrentFile { replica_id: 1, replicas_created: 1, rows_dir_number: 1 };
        let resources = StoreResources::new(&StoreConfig::default(), 1).unwrap();
        let machine = Box::new(TypeEraser(NoCommands));
        let rows = ReplicaRows::open(7, group_dir, current, resources, &*machine).unwrap();

        let pool = ApplyPool::new(Handle::current());
        let (applier, _) =
            Applier::new(pool, 7, machine, rows.store(), rows.progress.clone(), Default::default(), Default::default());
        applier.switch_to_store(rows.store()).await.unwrap();
        Ok(((log, dir), group_log, WithTransfer(StateMachineAdapter::new(rows, applier))))
    }
}

/// Fails if `GroupState::drop_removed_entries` does not truncate the cache.
#[tokio::test(start_paused = true)]
async fn openraft_suite_passes() {
    Suite::test_all(Stores { cache_bytes: 64 << 20 }).await.unwrap();
}

/// Fails if `Writer::encode_record` does not add `self.write_offset` to the offset.
#[tokio::test(start_paused = true)]
async fn openraft_suite_passes_when_entries_are_read_from_disk() {
    Suite::test_all(Stores { cache_bytes: 0 }).await.unwrap();
}
