//! Finds the last ended trigger of many lanes at once. A seek is expensive in a large store, and most lanes are empty,
//! so this seeks only once for each lane that has rows.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{Generation, LaneId, Position};
use crate::record::corrupt_row_error;
use crate::store::{Direction, Read, StoreError, try_scan_in};

/// The exclusive ends of a lane's rows in the two tables of ended triggers. Without rows, an end is `Position::MIN`.
#[derive(Clone, Copy, Default)]
pub(super) struct LaneEnds {
    pub runs: Position,
    pub ended_individually: Position,
}

/// Returns the ends of these lanes, except for the empty ones.
pub(super) fn read_lane_ends(
    store: &dyn Read,
    mut lanes: Vec<LaneId>,
) -> Result<BTreeMap<LaneId, LaneEnds>, StoreError> {
    lanes.sort_unstable();
    let mut ends = BTreeMap::<_, LaneEnds>::new();
    visit_last_keys(store, keys::RUN, &lanes, |lane, key| {
        let (due, scheduling_index, _) = keys::decode_run_key(key)?;
        ends.entry(lane).or_default().runs = Position { due, generation: Generation::new(scheduling_index + 1, 0) };
        Some(())
    })?;
    visit_last_keys(store, keys::INDIVIDUALLY_ENDED_INDEX, &lanes, |lane, key| {
        ends.entry(lane).or_default().ended_individually = keys::position_of(key)?.next_possible();
        Some(())
    })?;
    Ok(ends)
}

/// Visits the last key of each of these sorted lanes. The visitor returns `None` for a malformed key.
fn visit_last_keys(
    store: &dyn Read,
    table: u8,
    mut lanes: &[LaneId],
    mut visit: impl FnMut(LaneId, &[u8]) -> Option<()>,
) -> Result<(), StoreError> {
    while let (Some(&first), Some(&last)) = (lanes.first(), lanes.last()) {
        let from = keys::lane_prefix(table, first);
        let mut reached = first;
        try_scan_in(Direction::Descending, store, &from, &keys::first_key_after_lane(table, last), |key, _| {
            let corrupt = || corrupt_row_error("ended trigger");
            reached = keys::lane_of(key).ok_or_else(corrupt)?;
            visit(reached, key).map(ControlFlow::Break).ok_or_else(corrupt)
        })?;
        lanes = &lanes[..lanes.partition_point(|lane| *lane < reached)];
    }
    Ok(())
}
