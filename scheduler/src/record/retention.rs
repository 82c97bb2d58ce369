//! Decides which rows a compaction may drop.
//!
//! A trigger's *id row* maps its id to its lane and position. Apply never deletes the id row of a trigger that was
//! completed in a run (one row for many successes). Once its position is before the lane's `retention_floor`, its
//! retention has passed: readers treat the row as absent, and a compaction may drop it. The compaction must use the
//! marks of the last *completed flush*: a crash returns the replica to that state, so the row must already be invisible
//! there.

use std::collections::BTreeMap;

use crate::keys;
use crate::lane::{LaneId, Position};
use crate::store::{Read, StoreError, scan_table};

use super::{IdRecord, LaneMarks, Stage, corrupt_row_error};

/// The `retention_floor` of each lane in a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetentionMarks {
    retention_floors: BTreeMap<LaneId, Position>,
}

/// Reads the marks. `flushed` must be a state that survives a crash (a checkpoint or a completed flush), never the live
/// store.
pub fn read_marks(flushed: &dyn Read) -> Result<RetentionMarks, StoreError> {
    let mut marks = RetentionMarks::default();
    scan_table(flushed, keys::LANE_MARKS, |key, value| {
        let lane = keys::lane_of(key).ok_or_else(|| corrupt_row_error("lane"))?;
        marks.retention_floors.insert(lane, LaneMarks::decode(value)?.retention_floor);
        Ok(())
    })?;
    Ok(marks)
}

impl RetentionMarks {
    /// Returns whether this row may be dropped. Unreadable rows are kept.
    pub fn may_drop_row(&self, key: &[u8], value: &[u8]) -> bool {
        if key.first() != Some(&keys::ID) {
            return false;
        }
        match IdRecord::decode_location(value) {
            // A completion in a run does not change the id row, so its stage stays `Live`.
            Ok((Stage::Live, lane, position)) => {
                self.retention_floors.get(&lane).is_some_and(|&retention_floor| position < retention_floor)
            }
            _ => false,
        }
    }
}

/// Returns a compaction filter, which returns `true` to drop a row.
pub fn compaction_filter(marks: RetentionMarks) -> impl Fn(&[u8], &[u8]) -> bool + Send + Sync {
    move |key, value| marks.may_drop_row(key, value)
}
