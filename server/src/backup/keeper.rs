//! The replicas' part in a backup: they take checkpoints (point-in-time copies of their RocksDB files), and keep them
//! until the coordinating node has read them.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use node::cluster::queries::NodeQuery;
use node::concurrent::spawn;
use node::error::Error;
use node::partition::Partition;
use node::replica::machine::StoreReadAdapter;
use parking_lot::Mutex;
use prost::Message;
use raft::backup::Checkpoint;

use super::manifest::AccountTotals;
use super::{BACKUP_STAGE_TIMEOUT, CHUNK_BYTES, backup_error};

/// Checkpoints keep old files on the disk, so one that was not renewed for this long is deleted.
pub(super) const CHECKPOINT_EXPIRY: Duration = Duration::from_secs(120);

/// A request about one checkpoint.
#[derive(Message)]
pub(super) struct CheckpointRequest {
    /// Chosen by the coordinating node.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(oneof = "CheckpointAction", tags = "2, 3, 4, 5, 6, 7")]
    pub action: Option<CheckpointAction>,
}

#[derive(Clone, Copy, prost::Oneof)]
pub(super) enum CheckpointAction {
    /// Waits until the replica has applied this index, and takes the checkpoint.
    #[prost(uint64, tag = "2")]
    Take(u64),
    /// Returns the index, the watermark, the feature level and the files.
    #[prost(message, tag = "3")]
    Describe(()),
    /// Returns the ledger's [`AccountTotals`] as of this time in milliseconds, as JSON.
    #[prost(uint64, tag = "4")]
    SumLedgerAccountsAsOf(u64),
    /// Returns the next `CHUNK_BYTES` of a file, or the rest of it.
    #[prost(message, tag = "5")]
    Read(FilePosition),
    #[prost(message, tag = "6")]
    Renew(()),
    #[prost(message, tag = "7")]
    Discard(()),
}

#[derive(Clone, Copy, Message)]
pub(super) struct FilePosition {
    /// The file's index in the response to `Describe`.
    #[prost(uint32, tag = "1")]
    pub file_index: u32,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
}

/// The response to any action. Only the fields that the action returns are set.
#[derive(Message)]
pub(super) struct CheckpointResponse {
    #[prost(uint64, tag = "1")]
    pub log_index: u64,
    #[prost(uint64, tag = "2")]
    pub watermark_ms: u64,
    #[prost(uint32, tag = "3")]
    pub feature_level: u32,
    #[prost(message, repeated, tag = "4")]
    pub files: Vec<CheckpointFile>,
    #[prost(bytes = "bytes", tag = "5")]
    pub data: Bytes,
}

#[derive(Message)]
pub(super) struct CheckpointFile {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

impl NodeQuery for CheckpointRequest {
    const NAME: &'static str = "backup.checkpoint";
    type Response = CheckpointResponse;
    type State = CheckpointKeeper;

    async fn run(self, keeper: Arc<CheckpointKeeper>, partition: Partition) -> Result<CheckpointResponse, Error> {
        let find_checkpoint = || {
            let reason = "its checkpoint is gone: the node has restarted, or has not heard from the backup".into();
            keeper.0.lock().get(&self.id).cloned().ok_or(Error::NoQuorum { partition: partition.number(), reason })
        };
        match self.action.ok_or_else(|| backup_error("a node sent an unknown request"))? {
            CheckpointAction::Take(index) => {
                keeper.clone().keep_while_renewed(self.id, take_checkpoint(&partition, index).await?)
            }
            CheckpointAction::Describe(()) => return run_blocking(find_checkpoint()?, LocalCheckpoint::describe).await,
            CheckpointAction::SumLedgerAccountsAsOf(time_ms) => {
                return run_blocking(find_checkpoint()?, move |local| local.sum_accounts(time_ms)).await;
            }
            CheckpointAction::Read(position) => {
                return run_blocking(find_checkpoint()?, move |local| local.read_chunk(position)).await;
            }
            CheckpointAction::Renew(()) => find_checkpoint()?.is_renewed.store(true, Ordering::Relaxed),
            CheckpointAction::Discard(()) => keeper.discard(self.id),
        }
        Ok(CheckpointResponse::default())
    }
}

/// The checkpoints on this node, by id.
#[derive(Default)]
pub(super) struct CheckpointKeeper(Mutex<HashMap<u64, Arc<LocalCheckpoint>>>);

impl CheckpointKeeper {
    fn keep_while_renewed(self: Arc<Self>, id: u64, local: LocalCheckpoint) {
        self.0.lock().insert(id, Arc::new(local));
        let keeper = Arc::downgrade(&self);
        spawn(async move {
            loop {
                tokio::time::sleep(CHECKPOINT_EXPIRY).await;
                let Some(keeper) = keeper.upgrade() else { return };
                if !keeper.0.lock().get(&id).is_some_and(|local| local.is_renewed.swap(false, Ordering::Relaxed)) {
                    return keeper.discard(id);
                }
            }
        });
    }

    fn discard(&self, id: u64) {
        let local = self.0.lock().remove(&id);
        // Dropping a checkpoint deletes its files.
        tokio::task::spawn_blocking(move || drop(local));
    }
}

/// A checkpoint on this node's disk.
struct LocalCheckpoint {
    checkpoint: Checkpoint,
    files: Vec<PathBuf>,
    is_renewed: AtomicBool,
}

impl LocalCheckpoint {
    fn describe(&self) -> anyhow::Result<CheckpointResponse> {
        let meta = scheduler::read::meta(&StoreReadAdapter(&self.checkpoint.open()?))?;
        let describe_file = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            path.metadata().map(|metadata| CheckpointFile { name, bytes: metadata.len() })
        };
        Ok(CheckpointResponse {
            log_index: self.checkpoint.applied_index(),
            watermark_ms: meta.watermark_ms,
            feature_level: meta.feature_level,
            files: self.files.iter().map(describe_file).collect::<io::Result<_>>()?,
            data: Bytes::new(),
        })
    }

    fn sum_accounts(&self, time_ms: u64) -> anyhow::Result<CheckpointResponse> {
        let mut accounts = AccountTotals::default();
        accounts.add_partition_ledger(&StoreReadAdapter(&self.checkpoint.open()?), time_ms)?;
        Ok(CheckpointResponse { data: serde_json::to_vec(&accounts)?.into(), ..CheckpointResponse::default() })
    }

    fn read_chunk(&self, position: FilePosition) -> anyhow::Result<CheckpointResponse> {
        let path = self
            .files
            .get(position.file_index as usize)
            .ok_or_else(|| anyhow::anyhow!("there is no file {}", position.file_index))?;
        let file = fs::File::open(path).map_err(|error| {
            anyhow::anyhow!("cannot open {}, perhaps because its replica was moved: {error}", path.display())
        })?;
        let mut data = vec![0; file.metadata()?.len().saturating_sub(position.offset).min(CHUNK_BYTES) as usize];
        file.read_exact_at(&mut data, position.offset)?;
        Ok(CheckpointResponse { data: data.into(), ..CheckpointResponse::default() })
    }
}

async fn take_checkpoint(partition: &Partition, index: u64) -> Result<LocalCheckpoint, Error> {
    let unavailable = |reason: &str| Error::NoQuorum { partition: partition.number(), reason: reason.into() };
    let group = partition
        .local_replica()
        .ok_or_else(|| unavailable("the chosen node has no replica of it"))?
        .raft_group()
        .clone();
    let mut applied = group.watch_applied_index();
    let catch_up = async { applied.wait_for(|applied| *applied >= index).await.map(drop) };
    let too_far_behind = "the chosen replica is too far behind";
    tokio::time::timeout(BACKUP_STAGE_TIMEOUT, catch_up)
        .await
        .map_err(|_| unavailable(too_far_behind))?
        .map_err(|_| Error::ShuttingDown)?;
    let take = move || {
        let checkpoint = group.take_checkpoint()?;
        io::Result::Ok(LocalCheckpoint { files: checkpoint.files()?, checkpoint, is_renewed: AtomicBool::new(false) })
    };
    let local = tokio::task::spawn_blocking(take).await.map_err(backup_error)?.map_err(backup_error)?;
    // The replica may have been replaced by an empty one in between.
    if local.checkpoint.applied_index() < index { Err(unavailable(too_far_behind)) } else { Ok(local) }
}

async fn run_blocking(
    local: Arc<LocalCheckpoint>,
    work: impl FnOnce(&LocalCheckpoint) -> anyhow::Result<CheckpointResponse> + Send + 'static,
) -> Result<CheckpointResponse, Error> {
    tokio::task::spawn_blocking(move || work(&local)).await.map_err(backup_error)?.map_err(backup_error)
}
