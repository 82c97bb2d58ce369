//! Looks up the triggers for which executors report that they hold a lease, or may hold one.

use crate::keys::{self, IdHash};
use crate::lane::{Generation, LaneId, Position};
use crate::record::{IdRecord, Stage, corrupt_row_error};
use crate::state::trigger_state::FiringEntryFinder;
use crate::store::{Read, StoreError};

use super::dispatch::{DueRow, decode_due_row, which_completed_in_runs};
use super::{lane_marks, meta, sparse};

/// Maximum number of rows in memory at a time.
const ROWS_MAX: usize = 1_024;

/// Returns the generation of a trigger that has failed or was snoozed, if its next attempt has fired.
pub fn generation_of_fired_retry(
    store: &dyn Read,
    namespace: &str,
    id: &str,
) -> Result<Option<Generation>, StoreError> {
    let record = IdRecord::load(store, IdHash::of(namespace, id))?;
    let Some(record) = record.filter(|record| record.stage == Stage::Retry) else { return Ok(None) };
    let has_fired = lane_marks(store, record.lane)?.has_fired(record.position, meta(store)?.watermark());
    Ok(has_fired.then_some(record.position.generation))
}

/// Visits those of the given triggers that have fired and not ended, each with its index in `leased`. A trigger that
/// now has another generation is skipped.
///
/// The lookup is batched, because each single lookup would read the same runs (rows of many successes) again. An
/// executor that reconnects with thousands of deliveries from a burst would then block the dispatcher for minutes.
pub fn visit_leased_rows(
    store: &dyn Read,
    namespace: &str,
    leased: &[(&str, Generation)],
    mut visit: impl FnMut(usize, &DueRow),
) -> Result<(), StoreError> {
    let watermark = meta(store)?.watermark();
    let locations = locate(store, namespace, leased)?;
    for lane_locations in locations.chunk_by(|(one, ..), (next, ..)| one == next) {
        let lane = lane_locations[0].0;
        let marks = lane_marks(store, lane)?;
        for locations in lane_locations.chunks(ROWS_MAX) {
            let is_deliverable =
                |position: &Position| *position >= marks.floor && marks.has_fired(*position, watermark);
            let mut positions: Vec<Position> =
                locations.iter().map(|&(_, position, _)| position).filter(is_deliverable).collect();
            positions.dedup();
            let rows = unfinished_rows(store, lane, &positions)?;
            for (_, position, leased_index) in locations {
                if let Ok(row_index) = rows.binary_search_by_key(position, |row| row.position) {
                    visit(*leased_index, &rows[row_index]);
                }
            }
        }
    }
    Ok(())
}

/// Returns the lane, position and index in `leased` of the triggers that still have this generation and wait for an
/// attempt, sorted.
fn locate(
    store: &dyn Read,
    namespace: &str,
    leased: &[(&str, Generation)],
) -> Result<Vec<(LaneId, Position, usize)>, StoreError> {
    let keys: Vec<Vec<u8>> = leased.iter().map(|(id, _)| keys::id_record(IdHash::of(namespace, id)).to_vec()).collect();
    let values = match store.get_batch_if_cheaper(&keys)? {
        Some(values) => values,
        // This store has no batch read that is cheaper than single reads.
        None => keys.iter().map(|key| store.get(key)).collect::<Result<_, _>>()?,
    };
    let mut locations = Vec::new();
    for (leased_index, (value, (_, generation))) in values.iter().zip(leased).enumerate() {
        let Some(value) = value else { continue };
        let record = IdRecord::decode(value)?;
        // `Live` means that the row is in a first-attempt lane. It may still have been completed in a run.
        if matches!(record.stage, Stage::Live | Stage::Retry) && record.position.generation == *generation {
            locations.push((record.lane, record.position, leased_index));
        }
    }
    locations.sort_unstable();
    Ok(locations)
}

/// Returns the rows at these sorted positions, except those that have ended.
fn unfinished_rows(store: &dyn Read, lane: LaneId, positions: &[Position]) -> Result<Vec<DueRow>, StoreError> {
    let ended = which_completed_in_runs(store, lane, positions)?;
    let unfinished: Vec<Position> =
        positions.iter().zip(ended).filter(|(_, ended)| !ended).map(|(position, _)| *position).collect();
    let mut values = Vec::with_capacity(unfinished.len());
    sparse::visit_triggers_at_positions(store, lane, unfinished.iter().copied(), |_, _, value| {
        values.push(bytes::Bytes::copy_from_slice(value));
        Ok(())
    })?;
    // An id row refers to each of these rows, so they must exist.
    if values.len() != unfinished.len() {
        return Err(corrupt_row_error("trigger"));
    }
    let mut fire_records = FiringEntryFinder::new(lane);
    unfinished
        .into_iter()
        .zip(values)
        .map(|(position, value)| decode_due_row(store, &mut fire_records, lane, position, &value))
        .collect()
}
