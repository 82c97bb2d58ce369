//! Removes overwritten and deleted data of a partition from the files of this node. It has two stages:
//!
//! 1. A [`RowScrub`] compacts the rows, and stores in them the index of the last entry that it has covered.
//! 2. [`Node::scrub_log_and_checkpoints`] waits until the log is purged up to that index and older checkpoints are
//!    gone. It then replaces the files of the log, and stores the index in the file `SCRUBBED`.
//!
//! Each index is stored after its work, so an interrupted stage is repeated. A leader never purges entries for a scrub
//! that a responding follower needs. Errors are texts for an operator, and a later attempt may succeed.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::storage::RaftLogStorage;

use crate::machine::StateMachine;
use crate::node::Node;
use crate::node::host::NodeInner;
use crate::store::{CurrentFile, Store};
use crate::types::log_group_id;

/// How long one attempt waits for the purge, and for files that are in use.
const FILES_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const RECEIVING_SNAPSHOT: &str = "a snapshot is being received";

/// How far the files of one partition on this node are scrubbed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubProgress {
    /// The rows have no data that an entry up to this index has removed.
    pub rows_scrubbed_index: u64,
    /// No file has data that an entry up to this index has removed. At most `rows_scrubbed_index`.
    pub all_files_scrubbed_index: u64,
    /// Since when the partition has had abandoned files: the log of a deleted replica, or an unfinished snapshot
    /// transfer. No log entry updates them, so they may still have data that was erased elsewhere.
    pub abandoned_files_since: Option<SystemTime>,
}

/// The first stage, which can pause between its steps.
pub struct RowScrub {
    node: Arc<NodeInner>,
    partition: u32,
    /// The partition's `CURRENT` file, which names the replica and the directory of its rows, as it was at the start.
    current_file: CurrentFile,
    /// The index to record as scrubbed at the end. `None` if the rows are only compacted.
    applied_index: Option<u64>,
    remaining_ranges: Vec<Range<Vec<u8>>>,
}

impl<M: StateMachine> Node<M> {
    /// Returns how far a partition is scrubbed. Fails if it has a replica here that is not running. Blocks the thread.
    pub fn scrub_progress(&self, partition: u32) -> Result<ScrubProgress, String> {
        scrub_progress(&self.inner, partition)
    }

    /// Begins the first stage. `ranges` returns the keys whose old versions must go, given the rows. Blocks.
    pub fn begin_row_scrub(&self, partition: u32, ranges: &KeyRangesFn) -> Result<RowScrub, String> {
        RowScrub::begin(self.inner.clone(), partition, ranges)
    }

    /// Frees the space of the deleted rows among these keys, in the steps of the first stage. It is no scrub, because
    /// it covers only these keys.
    pub fn compact_rows(&self, partition: u32, keys: Range<Vec<u8>>) -> BoxFuture<'static, Result<(), String>> {
        compact_rows(self.inner.clone(), partition, keys).boxed()
    }

    /// Runs the second stage. If it fails for one partition, it still finishes the others.
    ///
    /// If it `is_urgent`, a leader does not keep the log for a follower that is down, which then needs a snapshot.
    pub fn scrub_log_and_checkpoints(
        &self,
        partitions: Vec<u32>,
        is_urgent: bool,
    ) -> BoxFuture<'static, Result<(), String>> {
        scrub_log_and_checkpoints(self.inner.clone(), partitions, is_urgent).boxed()
    }
}

/// A function that returns the key ranges to scrub, given the rows.
pub type KeyRangesFn = dyn Fn(&Store) -> Result<Vec<Range<Vec<u8>>>, String>;

fn scrub_progress(node: &NodeInner, partition: u32) -> Result<ScrubProgress, String> {
    let group_dir = node.group_dir(partition);
    let modified = |path: &Path| path.metadata().and_then(|found| found.modified()).ok();
    let Some(current) = group_dir.read_current_file().map_err(error_text)? else { return Ok(ScrubProgress::default()) };
    let files_index = group_dir.files_scrubbed_index(&current);
    // Replica id 0 means that the replica was deleted.
    if current.replica_id == 0 {
        let abandoned_since = modified(&group_dir.current_file_path()).filter(|_| files_index.is_none());
        return Ok(ScrubProgress { abandoned_files_since: abandoned_since, ..ScrubProgress::default() });
    }
    let replica = node.group(partition)?.running_replica()?;
    let rows_index = replica.rows.store().rows_scrubbed_index().map_err(error_text)?;
    let abandoned_since = modified(&group_dir.incoming_snapshot_dir())
        .filter(|_| !replica.rows.progress.is_receiving_snapshot.load(Ordering::Acquire));
    Ok(ScrubProgress {
        rows_scrubbed_index: rows_index,
        all_files_scrubbed_index: rows_index.min(files_index.unwrap_or(0)),
        abandoned_files_since: abandoned_since,
    })
}

impl RowScrub {
    fn begin(node: Arc<NodeInner>, partition: u32, ranges: &KeyRangesFn) -> Result<RowScrub, String> {
        let (current, store) = current_store(&node, partition)?;
        let index = store.applied_state().map_err(error_text)?.applied_index();
        let ranges_to_compact = store.begin_scrub(&ranges(&store)?).map_err(error_text)?;
        Ok(RowScrub {
            node,
            partition,
            current_file: current,
            applied_index: Some(index),
            remaining_ranges: ranges_to_compact,
        })
    }

    /// Rewrites a few hundred megabytes. Returns `None` when the stage has finished. Blocks.
    pub fn scrub_next_range(mut self) -> Result<Option<RowScrub>, String> {
        let store = unchanged_store(&self.node, self.partition, &self.current_file)?;
        let Some(keys) = self.remaining_ranges.pop() else {
            self.applied_index.map_or(Ok(()), |index| store.end_scrub(index)).map_err(error_text)?;
            return Ok(None);
        };
        check_disk_space(&self.node, store.compaction_room_bytes())?;
        store.scrub_range(&keys).map_err(error_text)?;
        Ok(Some(self))
    }
}

async fn compact_rows(node: Arc<NodeInner>, partition: u32, keys: Range<Vec<u8>>) -> Result<(), String> {
    let owner = node.clone();
    let begin = move |_: &NodeInner| RowScrub::begin(owner, partition, &move |_| Ok(vec![keys.clone()]));
    let mut next = Some(RowScrub { applied_index: None, ..run_on_blocking_thread(&node, begin).await? });
    while let Some(steps) = next {
        next = run_on_blocking_thread(&node, move |_| steps.scrub_next_range()).await?;
    }
    Ok(())
}

/// One partition in the second stage.
struct FileScrub {
    partition: u32,
    current_file: CurrentFile,
    /// The index up to which its rows are scrubbed; 0 for a deleted replica.
    rows_scrubbed_index: u64,
    /// The files and directories that are older than the end of the first stage, and still exist.
    old_files: Vec<PathBuf>,
}

async fn scrub_log_and_checkpoints(node: Arc<NodeInner>, partitions: Vec<u32>, is_urgent: bool) -> Result<(), String> {
    let mut waiting = Vec::new();
    let mut ready = Vec::new();
    let mut result = Ok(());
    for partition in partitions {
        match run_on_blocking_thread(&node, move |node| FileScrub::begin(node, partition, is_urgent)).await {
            Ok(file_scrub) => waiting.push(file_scrub),
            Err(reason) => result = Err(format!("partition {partition}: {reason}")),
        }
    }
    let started_at = Instant::now();
    while !waiting.is_empty() {
        for mut file_scrub in std::mem::take(&mut waiting) {
            match file_scrub.check_ready(&node).await {
                Ok(()) => ready.push(file_scrub),
                Err(_) if started_at.elapsed() < FILES_TIMEOUT => waiting.push(file_scrub),
                Err(reason) => result = Err(format!("partition {}: {reason}", file_scrub.partition)),
            }
        }
        node.purge_wanted.notify_one();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    if !ready.is_empty() {
        // One new file, and one more for the entries that are copied before the oldest file is deleted.
        check_disk_space(&node, 2 * node.config.log.segment_bytes)?;
        let scrub = node.log().map_err(error_text)?.scrub();
        scrub.await.map_err(|error| format!("cannot replace the files of the log: {error}"))?;
        let record = move |node: &NodeInner| {
            ready
                .iter()
                .try_for_each(|file_scrub| {
                    node.group_dir(file_scrub.partition)
                        .set_files_scrubbed_index(&file_scrub.current_file, file_scrub.rows_scrubbed_index)
                })
                .map_err(error_text)
        };
        run_on_blocking_thread(&node, record).await?;
    }
    result
}

impl FileScrub {
    /// Deletes an abandoned snapshot, and asks for the purge. Blocks.
    fn begin(node: &NodeInner, partition: u32, is_urgent: bool) -> Result<FileScrub, String> {
        let group_dir = node.group_dir(partition);
        let (current, index) = match group_dir.read_current_file().map_err(error_text)? {
            Some(current) if current.replica_id == 0 => (current, 0),
            _ => {
                let (current, store) = current_store(node, partition)?;
                let progress = node.group(partition)?.running_replica()?.rows.progress.clone();
                // Setting the flag keeps a new transfer from starting while the directory is deleted.
                if group_dir.incoming_snapshot_dir().exists()
                    && !progress.is_receiving_snapshot.swap(true, Ordering::AcqRel)
                {
                    let removed = std::fs::remove_dir_all(group_dir.incoming_snapshot_dir());
                    progress.is_receiving_snapshot.store(false, Ordering::Release);
                    removed.map_err(error_text)?;
                }
                let index = store.rows_scrubbed_index().map_err(error_text)?;
                progress.scrub_purge_index.fetch_max(index, Ordering::Relaxed);
                if is_urgent {
                    progress.urgent_scrub_purge_index.fetch_max(index, Ordering::Relaxed);
                }
                (current, index)
            }
        };
        Ok(FileScrub {
            partition,
            old_files: old_files(node, partition, &current)?,
            current_file: current,
            rows_scrubbed_index: index,
        })
    }

    /// Fails while a file other than those of the log may have the data, or the log still needs it.
    async fn check_ready(&mut self, node: &Arc<NodeInner>) -> Result<(), String> {
        let partition = self.partition;
        let current = self.current_file.clone();
        let found = run_on_blocking_thread(node, move |node| old_files(node, partition, &current)).await?;
        self.old_files.retain(|file| found.contains(file));
        if let Some(file) = self.old_files.first() {
            return Err(format!("{} is still in use, such as by a backup or a copy to another node", file.display()));
        }
        // Each successive replica of the partition has its own group in the shared log.
        let mut log =
            node.log().map_err(error_text)?.group(log_group_id(partition, self.current_file.replicas_created));
        let state = log.get_log_state().await.map_err(error_text)?;
        let is_log_purged = match self.current_file.replica_id {
            // The log of a deleted replica must be empty.
            0 => state.last_log_id.is_none(),
            _ => state.last_purged_log_id.map_or(0, |id| id.index) >= self.rows_scrubbed_index,
        };
        if is_log_purged { Ok(()) } else { Err("its log is kept for a follower that is behind or down".into()) }
    }
}

/// Lists what may still hold removed data: the directories of replaced stores, checkpoints, a partly received snapshot,
/// and RocksDB files that are not part of the store.
fn old_files(node: &NodeInner, partition: u32, current: &CurrentFile) -> Result<Vec<PathBuf>, String> {
    let mut files = node.group_dir(partition).other_data_dirs(current);
    if current.replica_id != 0 {
        files.extend(unchanged_store(node, partition, current)?.unused_files().map_err(error_text)?);
    }
    Ok(files)
}

/// Returns the store of a running replica, and the record that names its directory.
fn current_store(node: &NodeInner, partition: u32) -> Result<(CurrentFile, Store), String> {
    let rows = node.group(partition)?.running_replica()?.rows.clone();
    let current = rows.current_file.lock().clone();
    // Installing a snapshot changes the `CURRENT` record first and the store later, so the two may not match.
    if rows.progress.is_receiving_snapshot.load(Ordering::Acquire) {
        return Err(RECEIVING_SNAPSHOT.into());
    }
    let store = rows.store();
    let is_same = *rows.current_file.lock() == current;
    if is_same { Ok((current, store)) } else { Err(RECEIVING_SNAPSHOT.into()) }
}

/// Returns the store that `expected` names, unless it has been replaced.
fn unchanged_store(node: &NodeInner, partition: u32, expected: &CurrentFile) -> Result<Store, String> {
    let (current, store) = current_store(node, partition)?;
    if current == *expected { Ok(store) } else { Err("its rows have been replaced".into()) }
}

/// Both stages write new files before they delete the old ones.
fn check_disk_space(node: &NodeInner, needed_bytes: u64) -> Result<(), String> {
    if node.free_disk_bytes.load(Ordering::Relaxed) < needed_bytes {
        Err("the disk is nearly full".into())
    } else {
        Ok(())
    }
}

async fn run_on_blocking_thread<T: Send + 'static>(
    node: &Arc<NodeInner>,
    work: impl FnOnce(&NodeInner) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let node = node.clone();
    tokio::task::spawn_blocking(move || work(&node)).await.map_err(error_text)?
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
