//! The sources from which a partition is restored. They are never modified.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::EntryPayload;

use crate::error::Error;
use crate::identity::offline;
use crate::log::skipped::SkippedEntries;
use crate::log::verify::OfflineLogReader;
use crate::machine::CommittedEntry;
use crate::store::{GroupDir, Store};
use crate::types::{LogId, log_group_id, log_id};

/// The data directory of a stopped node. It stays locked while this value exists.
pub struct StoppedNodeDataDir {
    dir: PathBuf,
    /// The node and cluster to which the directory belongs.
    owner: offline::DirectoryOwner,
    cluster_id: u64,
    log: Arc<OfflineLogReader>,
    /// `None` if the directory has no `LOCK` file.
    _lock: Option<File>,
}

impl StoppedNodeDataDir {
    /// Locks the directory and reads its log.
    pub fn open(dir: &Path) -> Result<StoppedNodeDataDir, Error> {
        let unusable_error = |reason: String| Error::UnusableDirectory { dir: dir.to_owned(), reason };
        let lock =
            offline::try_lock_directory(dir).map_err(|error| Error::io(format!("lock {}", dir.display()), error))?;
        let lock = lock.ok_or_else(|| unusable_error("it is in use: stop the node first".into()))?;
        let owner = offline::read_node_file(dir).map_err(unusable_error)?;
        let (cluster_id, _) = crate::identity::cluster_id::read_id_and_founder_flag(dir).map_err(unusable_error)?;
        let log = Arc::new(OfflineLogReader::open(&dir.join("log"))?);
        Ok(StoppedNodeDataDir { dir: dir.to_owned(), owner, cluster_id, log, _lock: lock })
    }

    /// Returns the cluster name and the number of partitions.
    pub fn cluster_name_and_partitions(&self) -> (&str, u32) {
        (&self.owner.cluster, self.owner.partitions)
    }

    /// Returns the random id of the cluster, if the node had one.
    pub fn cluster_id(&self) -> Option<u64> {
        Some(self.cluster_id).filter(|id| *id != 0)
    }

    /// Returns its replica of a partition, if it has one.
    pub fn partition_source(&self, partition: u32) -> Result<Option<PartitionSource>, Error> {
        let dir = self.dir.join("state").join(partition.to_string());
        let group_dir = GroupDir::new(dir.clone());
        // The file `CURRENT` names the replica and its rows directory. Replica id 0 means that the replica was deleted.
        let current = group_dir
            .read_current_file()?
            .filter(|current| current.replica_id != 0 && group_dir.rows_dir(current).exists());
        let Some(current) = current else { return Ok(None) };
        let mut source = PartitionSource::from_rows_dir(&group_dir.rows_dir(&current))?;
        // Each replica that this directory has held (each incarnation) has its own group id in the shared log.
        let group = log_group_id(partition, current.replicas_created);
        let skipped = SkippedEntries::default();
        skipped.load(&dir)?;
        // After a snapshot the log can be older than the rows.
        source.last_log_id = source.last_log_id.max(self.log.last_log_id(group).unwrap_or(source.last_log_id));
        source.log = Some((self.log.clone(), group, skipped));
        Ok(Some(source))
    }
}

/// The rows of one partition, and the log entries that follow them.
pub struct PartitionSource {
    pub(super) rows_dir: PathBuf,
    applied_index: u64,
    last_log_id: LogId,
    /// The node's log, the replica's group id in it, and the entries that an operator has skipped. `None` for a backup.
    log: Option<(Arc<OfflineLogReader>, u32, SkippedEntries)>,
}

impl PartitionSource {
    /// Opens the RocksDB directory `rows`, such as a partition of a backup, as a source without a log.
    pub fn from_rows_dir(rows: &Path) -> Result<PartitionSource, Error> {
        let last = Store::open_for_reading(rows)?.applied_state()?.last_applied.unwrap_or(log_id(0, 0));
        Ok(PartitionSource { rows_dir: rows.to_owned(), applied_index: last.index, last_log_id: last, log: None })
    }

    /// Opens the rows for reading only. They lack the effects of the [unapplied entries](Self::unapplied_entries).
    pub fn open_rows(&self) -> Result<Store, Error> {
        Ok(Store::open_for_reading(&self.rows_dir)?)
    }

    /// Returns the term and index of the last entry. As in an election, the source with the greater pair is newer.
    pub fn last_term_and_index(&self) -> (u64, u64) {
        (self.last_log_id.leader_id.term, self.last_log_id.index)
    }

    /// Returns the entries that were not yet applied to the rows, up to the end of the log. That includes entries not
    /// marked as committed, because a follower may not know yet that they were acknowledged.
    pub fn unapplied_entries(&self) -> impl Iterator<Item = Result<CommittedEntry, Error>> {
        (self.applied_index + 1..=self.last_log_id.index).filter_map(|index| self.entry(index).transpose())
    }

    /// Reads an entry of the log. Returns `None` if it has no payload to apply: it is Raft's own, or was skipped.
    fn entry(&self, index: u64) -> Result<Option<CommittedEntry>, Error> {
        let Some((log, group, skipped)) = &self.log else { return Ok(None) };
        let mut entry =
            log.read_entry(*group, index).map_err(|error| Error::io(format!("read entry {index}"), error))?;
        skipped.replace_skipped_with_blanks([&mut entry]);
        let EntryPayload::Normal(payload) = entry.payload else { return Ok(None) };
        Ok(Some(CommittedEntry { index, term: entry.log_id.leader_id.term, payload: payload.0 }))
    }
}
