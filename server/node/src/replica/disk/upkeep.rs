//! Measures the stored bytes, and compacts deleted rows while space is scarce.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use scheduler::read;
use tokio::task::spawn_blocking;

use super::garbage::{Garbage, GarbageFinder};
use super::{DiskSpaceMonitor, StoredBytes};
use crate::replica::machine::{PartitionMachine, StoreReadAdapter};
use crate::time::clock::sleep_until_process_wide_tick;

const CHECK_EVERY: Duration = Duration::from_secs(4);
/// The interval of measurements while there is room. Otherwise every check measures.
const MEASURE_EVERY: Duration = Duration::from_secs(60);
/// A change of the free space by this much outdates a measurement at once.
const OUTDATING_CHANGE_BYTES: u64 = 32 << 20;
/// The pause after a measurement, as a multiple of its duration. Many topics make it slow.
const PAUSE_FACTOR: u32 = 3;
/// How long space still counts as scarce, so that a bulk change returns all of it, and not only its first pages.
const SCARCE_FOR: Duration = Duration::from_secs(300);

type RaftNode = raft::Node<PartitionMachine>;
/// By partition.
type GarbageFinders = BTreeMap<u32, GarbageFinder>;

/// Runs until it is dropped.
pub(crate) async fn measure_and_reclaim(disk: DiskSpaceMonitor, raft: RaftNode) {
    let mut finders = GarbageFinders::new();
    let mut next_measurement_at = Instant::now();
    let mut scarce_until = Instant::now();
    let mut free_bytes_at_measurement = 0;
    loop {
        let now = Instant::now();
        if disk.is_space_scarce() {
            scarce_until = now + SCARCE_FOR;
        }
        let has_changed_much = disk.free_bytes().abs_diff(free_bytes_at_measurement) >= OUTDATING_CHANGE_BYTES;
        if now < scarce_until || now >= next_measurement_at || has_changed_much {
            next_measurement_at = now + MEASURE_EVERY;
            free_bytes_at_measurement = disk.free_bytes();
            let (disk, raft_for_thread) = (disk.clone(), raft.clone());
            let measured = spawn_blocking(move || (measure(&disk, &raft_for_thread, &mut finders), finders));
            // This fails only when the process ends.
            let Ok((garbage, updated_finders)) = measured.await else { return };
            finders = updated_finders;
            let pause = now.elapsed() * PAUSE_FACTOR;
            if now < scarce_until {
                reclaim(&raft, garbage, &mut finders).await;
            }
            tokio::time::sleep(pause).await;
        }
        sleep_until_process_wide_tick(CHECK_EVERY).await;
    }
}

/// Publishes the stored bytes, and returns the garbage with its partition. Blocks.
fn measure(disk: &DiskSpaceMonitor, raft: &RaftNode, finders: &mut GarbageFinders) -> Vec<(u32, Garbage)> {
    let mut stored = StoredBytes { unattributed: raft.log_stats().map_or(0, |log| log.bytes), ..Default::default() };
    let mut garbage = Vec::new();
    for group in raft.groups() {
        let Some(store) = group.store_if_open() else { continue };
        let partition = group.partition();
        let found = read::topics(&StoreReadAdapter(&store)).and_then(|topics| {
            stored.add_store(&store, &topics);
            finders.entry(partition).or_default().find(&store, &topics)
        });
        match found {
            Ok(found) => garbage.extend(found.into_iter().map(|found| (partition, found))),
            Err(error) => tracing::warn!(partition, %error, "cannot measure the stored bytes"),
        }
    }
    disk.set_stored_bytes(stored);
    garbage
}

/// Compacts one range at a time, the cheapest first. The room that it frees helps the next.
async fn reclaim(raft: &RaftNode, mut garbage: Vec<(u32, Garbage)>, finders: &mut GarbageFinders) {
    garbage.sort_by_key(|(_, garbage)| garbage.live_bytes);
    for (partition, garbage) in garbage {
        match raft.compact_rows(partition, garbage.keys.clone()).await {
            Ok(()) => finders.entry(partition).or_default().record_compaction(&garbage),
            Err(reason) => tracing::warn!(partition, reason, "cannot free the space of deleted triggers"),
        }
    }
}
