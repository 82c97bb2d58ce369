//! Keeps a hot shard from filling the look-ahead. Only its first rows stay in memory, and the others are read again
//! when they are needed.

use std::collections::BTreeMap;

use super::Config;
use super::assign::Shards;
use super::lanes::{Lane, next};
use super::leases::Leases;
use super::types::RowSource;
use crate::lane::{Generation, Position};
use crate::store::StoreError;
use crate::time::Timestamp;

/// A shard is hot if it has at least `1 / PART` of the lane's ready rows.
const PART: usize = 8;
/// Maximum number of reads in one refill.
const READS_MAX: usize = 4;
/// Maximum number of rows in one read.
const ROWS_MAX: usize = 256;

/// A shard of which only the first rows are ready.
#[derive(Debug)]
pub(super) struct Hot {
    /// Rows from this position on were read but dropped from memory.
    pub from: Position,
    /// Number of ready rows before `from`.
    pub ready: usize,
}

impl Lane {
    /// Frees look-ahead space by dropping rows of the largest shard that waits for an executor without credit. Returns
    /// false if no shard is hot.
    pub fn make_room(&mut self, rooms: &[u32]) -> bool {
        let mut counts = BTreeMap::<u16, (usize, usize)>::new();
        for member in (0..rooms.len()).filter(|&member| rooms[member] == 0) {
            for row in self.waiting(member) {
                counts.entry(row.shard).or_insert((0, member)).0 += 1;
            }
        }
        let most = counts.into_iter().max_by_key(|(_, (count, _))| *count);
        let Some((shard, (count, member))) = most.filter(|(_, (count, _))| *count >= (self.ready / PART).max(2)) else {
            return false;
        };
        let Some(from) = self.waiting(member).filter(|row| row.shard == shard).nth(count / 2).map(|row| row.position)
        else {
            return false;
        };
        let ready = self.leave_out(shard, from);
        self.hot.insert(shard, Hot { from, ready });
        true
    }

    /// Reads the next rows of hot shards that have no ready rows left, while there is space. Returns whether there is
    /// more to read.
    pub fn refill(
        &mut self,
        config: &Config,
        shards: &Shards,
        leases: &Leases,
        source: &dyn RowSource,
    ) -> Result<bool, StoreError> {
        if self.hot.is_empty() {
            return Ok(false);
        }
        self.read_again();
        let empty: Vec<u16> = self.hot.iter().filter(|(_, hot)| hot.ready == 0).map(|(&shard, _)| shard).collect();
        let mut reads = 0;
        for shard in empty {
            while let Some(hot) = self.hot.get_mut(&shard).filter(|hot| hot.ready == 0) {
                let to = before(self.cursor);
                if hot.from > to {
                    // The normal read from the cursor covers the rest of the shard.
                    self.hot.remove(&shard);
                    break;
                }
                if self.ready >= config.lookahead_rows_max.max(1) {
                    return Ok(false);
                }
                if reads == READS_MAX {
                    return Ok(true);
                }
                reads += 1;
                let mut rows = Vec::new();
                let bytes_max = (config.lookahead_bytes_max / PART).max(1);
                let scanned = source.rows(self.id, hot.from, to, ROWS_MAX, bytes_max, &mut rows)?;
                hot.from = scanned.last.filter(|_| scanned.more).map_or(self.cursor, next);
                for row in rows.into_iter().filter(|row| row.shard == shard) {
                    self.take(row, shards, leases);
                }
            }
        }
        Ok(false)
    }
}

/// Returns the position just before this one.
fn before(position: Position) -> Position {
    match position.generation.number().checked_sub(1) {
        Some(number) => Position { due: position.due, generation: Generation::from_number(number) },
        None => Position::end_of(Timestamp::from_millis(position.due.as_millis().saturating_sub(1))),
    }
}
