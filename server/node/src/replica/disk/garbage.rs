//! Finds the keys of deleted triggers that are worth a compaction.
//!
//! RocksDB compacts when writes accumulate. A disk that rejects writes would therefore keep deleted rows forever.

use std::collections::BTreeMap;
use std::ops::Range;

use raft::Store;
use scheduler::lane::{Class, LaneId};
use scheduler::record::Topic;
use scheduler::store::StoreError;
use scheduler::{keys, read};

use crate::replica::machine::StoreReadAdapter;

/// Less garbage than this stays. The approximate size of a range can be wrong by a block and a row.
const GARBAGE_BYTES_MIN: u64 = 1 << 20;
/// A compaction may rewrite this many bytes for each byte that it frees.
const COST_PER_BYTE_MAX: u64 = 16;
/// The cost of compacting even a small range of a large store: the whole files that overlap it.
const COMPACTION_COST_BYTES_MIN: u64 = 64 << 20;

/// Keys of a lane that are worth a compaction.
pub(super) struct Garbage {
    pub keys: Range<Vec<u8>>,
    /// The estimated bytes of the rows that the compaction must copy.
    pub live_bytes: u64,
    lane: LaneId,
    /// The lane's entry in [`GarbageFinder::peaks`] after the compaction.
    next_peak: u64,
}

/// Estimates the garbage in the lanes of one partition. Rows below a lane's floor are all deleted. For the rest, it
/// follows the lane's counters, and assumes that its rows have similar sizes.
#[derive(Default)]
pub(super) struct GarbageFinder {
    /// For each large lane, the highest sum of its unfinished and completed triggers since its last compaction. The sum
    /// falls only if a row is deleted above the floor.
    peaks: BTreeMap<LaneId, u64>,
}

impl GarbageFinder {
    /// Returns the garbage of a store that has these topics. Call it also while there is room. Blocks.
    pub fn find(&mut self, store: &Store, topics: &[Topic]) -> Result<Vec<Garbage>, StoreError> {
        let is_large = |keys: Range<Vec<u8>>| store.approximate_bytes(&keys) >= GARBAGE_BYTES_MIN;
        let large_lanes = topics
            .iter()
            .filter(|topic| is_large(keys::topic_range(keys::TRIGGER, topic.id)))
            .flat_map(|topic| Class::ALL.map(|class| (topic.lane(class), topic.lane_marks[class as usize].floor)))
            .filter(|(lane, _)| is_large(keys::lane_range(keys::TRIGGER, *lane)));
        let cost_min = store.disk_bytes().min(COMPACTION_COST_BYTES_MIN);
        let is_worthwhile =
            |garbage: u64, live: u64| garbage >= GARBAGE_BYTES_MIN && garbage * COST_PER_BYTE_MAX >= live.max(cost_min);

        let former_peaks = std::mem::take(&mut self.peaks);
        let mut found = Vec::new();
        for (lane, floor) in large_lanes {
            let (unfinished, completed) = read::unfinished_and_completed_counts(&StoreReadAdapter(store), lane)?;
            let sum = unfinished + completed;
            let peak = former_peaks.get(&lane).map_or(sum, |peak| sum.max(*peak));
            self.peaks.insert(lane, peak);

            let keys = keys::lane_range(keys::TRIGGER, lane);
            let below_floor = keys.start.clone()..keys::trigger(lane, floor).to_vec();
            let bytes_below = store.approximate_bytes(&below_floor);
            let bytes_above = store.approximate_bytes(&keys).saturating_sub(bytes_below);
            let deleted = peak - sum;
            let live_bytes = bytes_above / (unfinished + deleted).max(1) * unfinished;
            if (deleted > 0 || unfinished == 0) && is_worthwhile(bytes_above - live_bytes, live_bytes) {
                found.push(Garbage { keys, live_bytes, lane, next_peak: sum });
            } else if is_worthwhile(bytes_below, 0) {
                found.push(Garbage { keys: below_floor, live_bytes: 0, lane, next_peak: peak });
            }
        }
        Ok(found)
    }

    pub fn record_compaction(&mut self, garbage: &Garbage) {
        self.peaks.insert(garbage.lane, garbage.next_peak);
    }
}
