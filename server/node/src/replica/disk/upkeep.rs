//! Measures the stored bytes, and compacts deleted rows while space is scarce.

use std::time::{Duration, Instant};

use raft::Store;
use tokio::task::spawn_blocking;

use super::garbage::{self, CompactionRange};
use super::{DiskSpaceMonitor, StoredBytes};
use crate::replica::machine::PartitionMachine;
use crate::time::clock::sleep_until_process_wide_tick;

const CHECK_EVERY: Duration = Duration::from_secs(4);
/// The interval of measurements while there is room. Otherwise every check measures.
const MEASURE_EVERY: Duration = Duration::from_secs(60);
/// A change of the free space by this much outdates a measurement at once.
const OUTDATING_CHANGE_BYTES: u64 = 32 << 20;
/// The pause after a measurement and its search, as a multiple of their duration. Many topics or files make them slow.
const PAUSE_FACTOR: u32 = 3;
/// How long space still counts as scarce, so that a bulk change returns all of it, and not only its first pages.
const SCARCE_FOR: Duration = Duration::from_secs(300);

type RaftNode = raft::Node<PartitionMachine>;

/// Runs until it is dropped.
pub(crate) async fn measure_and_reclaim(disk: DiskSpaceMonitor, raft: RaftNode) {
    let mut next_measurement_at = Instant::now();
    let mut scarce_until = Instant::now();
    let mut free_bytes_at_measurement = 0;
    loop {
        let now = Instant::now();
        if disk.is_space_scarce() {
            scarce_until = now + SCARCE_FOR;
        }
        let is_scarce = now < scarce_until;
        let has_changed_much = disk.free_bytes().abs_diff(free_bytes_at_measurement) >= OUTDATING_CHANGE_BYTES;
        if is_scarce || now >= next_measurement_at || has_changed_much {
            next_measurement_at = now + MEASURE_EVERY;
            free_bytes_at_measurement = disk.free_bytes();
            let (disk, raft_for_thread) = (disk.clone(), raft.clone());
            let measured = spawn_blocking(move || {
                let stores = open_stores(&raft_for_thread);
                disk.set_stored_bytes(measure(&raft_for_thread, &stores));
                if is_scarce { garbage::search(&stores) } else { Vec::new() }
            });
            // This fails only when the process ends.
            let Ok(candidates) = measured.await else { return };
            let pause = now.elapsed() * PAUSE_FACTOR;

            for range in candidates {
                let partition = range.partition;
                if let Err(reason) = compact_if_confirmed(&raft, range).await {
                    tracing::warn!(partition, reason, "cannot free the space of deleted rows");
                }
            }
            tokio::time::sleep(pause).await;
        }
        sleep_until_process_wide_tick(CHECK_EVERY).await;
    }
}

/// Returns the stores of this node, each with its partition.
fn open_stores(raft: &RaftNode) -> Vec<(u32, Store)> {
    raft.groups().iter().filter_map(|group| Some((group.partition(), group.store_if_open()?))).collect()
}

/// Blocks.
fn measure(raft: &RaftNode, stores: &[(u32, Store)]) -> StoredBytes {
    let mut stored = StoredBytes { unattributed: raft.log_stats().map_or(0, |log| log.bytes), ..Default::default() };
    for (partition, store) in stores {
        if let Err(error) = stored.add_store(store) {
            tracing::warn!(partition, %error, "cannot measure the stored bytes");
        }
    }
    stored
}

async fn compact_if_confirmed(raft: &RaftNode, range: CompactionRange) -> Result<(), String> {
    let partition = range.partition;
    let keys = range.keys.clone();
    let Some(store) = raft.group(partition).and_then(|group| group.store_if_open()) else { return Ok(()) };
    let confirmed = spawn_blocking(move || range.confirm(&store)).await.map_err(|error| error.to_string())?;
    if confirmed.map_err(|error| error.to_string())? {
        raft.compact_rows(partition, keys).await?;
    }
    Ok(())
}
