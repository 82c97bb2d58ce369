//! Gives the dispatcher read access to the rows of a partition.

use scheduler::dispatcher::{Located, Row, RowSource, Scanned, shard_of};
use scheduler::lane::{Generation, LaneId, Position};
use scheduler::read::{self, DueRow};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

/// A [`RowSource`] over a store. The store must include every entry that was passed to the dispatcher.
pub struct Source<'a>(pub &'a dyn Read);

impl RowSource for Source<'_> {
    fn rows(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        rows_max: usize,
        bytes_max: usize,
        rows: &mut Vec<Row>,
    ) -> Result<Scanned, StoreError> {
        read::rows_to_deliver(self.0, lane, from..=to, rows_max, bytes_max, rows)
    }

    fn count(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        count_max: usize,
    ) -> Result<Option<(Position, usize)>, StoreError> {
        let found = read::due_positions(self.0, lane, before(from), to, count_max)?;
        Ok(found.last().map(|last| (*last, found.len())))
    }

    fn locate(&self, namespace: &str, held: &[(&str, Generation)]) -> Result<Vec<Option<Located>>, StoreError> {
        let mut located = vec![None; held.len()];
        read::held_rows(self.0, namespace, held, |number, row| {
            located[number] = Some(Located {
                lane: row.lane,
                position: row.position,
                shard: shard(row),
                attempt: row.attempt + 1,
                ended_token: row.trigger.progress.as_ref().and_then(|progress| progress.token),
                fired: row.fired,
            });
        })?;
        Ok(located)
    }
}

fn shard(row: &DueRow) -> u16 {
    let key = if row.trigger.shard_key.is_empty() { &row.id } else { &row.trigger.shard_key };
    shard_of(key.as_bytes())
}

/// Returns the position just before this one. No trigger is ever at [`Position::MIN`].
fn before(position: Position) -> Position {
    match position.generation.number().checked_sub(1) {
        Some(number) => Position { due: position.due, generation: Generation::from_number(number) },
        None => match position.due.as_millis().checked_sub(1) {
            Some(ms) => Position::end_of(Timestamp::from_millis(ms)),
            None => Position::MIN,
        },
    }
}
