//! Gives the dispatcher read access to the rows of a partition.

use scheduler::dispatcher::{FiredRow, RowLocation, RowSource, ScanProgress, shard_of};
use scheduler::lane::{Generation, LaneId, Position};
use scheduler::read::{self, DueRow};
use scheduler::store::{Read, StoreError};

/// A [`RowSource`] over a store. The store must include every entry that was passed to the dispatcher.
pub struct StoreAsRowSource<'a>(pub &'a dyn Read);

impl RowSource for StoreAsRowSource<'_> {
    fn read_unended_rows(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        rows_max: usize,
        bytes_max: usize,
        rows: &mut Vec<FiredRow>,
    ) -> Result<ScanProgress, StoreError> {
        read::rows_to_deliver(self.0, lane, from..=to, rows_max, bytes_max, rows)
    }

    fn last_position_and_count(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        count_max: usize,
    ) -> Result<Option<(Position, usize)>, StoreError> {
        // The range excludes its lower bound, so start just before `from`.
        let positions = read::positions_in_range(self.0, lane, from.previous_possible(), to, count_max)?;
        Ok(positions.last().map(|last| (*last, positions.len())))
    }

    fn last_position_and_weight(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        weight_max: usize,
    ) -> Result<Option<(Position, usize)>, StoreError> {
        read::last_position_and_weight(self.0, lane, from..=to, weight_max)
    }

    fn locate_fired(
        &self,
        namespace: &str,
        leased: &[(&str, Generation)],
    ) -> Result<Vec<Option<RowLocation>>, StoreError> {
        let mut located = vec![None; leased.len()];
        read::visit_leased_rows(self.0, namespace, leased, |index, row| {
            located[index] = Some(RowLocation {
                lane: row.lane,
                position: row.position,
                shard: shard(row),
                attempt: row.failed_attempts + 1,
                last_ended_lease_token: row.trigger.attempt_history.as_ref().and_then(|history| history.fencing_token),
                firing_entry: row.firing_entry,
            });
        })?;
        Ok(located)
    }
}

fn shard(row: &DueRow) -> u16 {
    let key = if row.trigger.shard_key.is_empty() { &row.id } else { &row.trigger.shard_key };
    shard_of(key.as_bytes())
}
