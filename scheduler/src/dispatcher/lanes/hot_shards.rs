//! Keeps a hot shard from filling a lane's *look-ahead*: the limited buffer of *ready* rows, which were read but not
//! yet dispatched. Only the shard's first rows stay in memory, and the others are read again when they are needed.
//!
//! A shard is *hot* if many rows wait for its executor. If they filled the look-ahead, the lane could not read the rows
//! behind them, and the other executors would be idle.

use std::collections::BTreeMap;

use super::{LaneState, REFILL_ROWS_MAX};
use crate::dispatcher::Config;
use crate::dispatcher::assign::ShardAssignment;
use crate::dispatcher::leases::Leases;
use crate::dispatcher::types::RowSource;
use crate::lane::Position;
use crate::store::StoreError;

/// A shard is hot if it has at least `1 / HOT_FRACTION_DIVISOR` of the lane's ready rows.
const HOT_FRACTION_DIVISOR: usize = 8;
/// Maximum number of reads in one refill.
const READS_MAX: usize = 4;

/// A shard of which only the first rows are ready.
#[derive(Debug)]
pub struct HotShard {
    /// Rows from this position on were read but dropped from memory.
    pub dropped_from: Position,
    /// Number of ready rows before `dropped_from`.
    pub ready_count: usize,
}

impl LaneState {
    /// Frees look-ahead space by dropping rows of the largest shard that waits for an executor without credit. Returns
    /// false if no shard is hot.
    pub fn try_trim_hottest_shard(&mut self, free_credit_by_member: &[u32]) -> bool {
        // For each shard: its number of ready rows, and the index of its executor (member).
        let mut counts = BTreeMap::<u16, (usize, usize)>::new();
        for member in (0..free_credit_by_member.len()).filter(|&member| free_credit_by_member[member] == 0) {
            for row in self.ready_rows(member) {
                counts.entry(row.shard).or_insert((0, member)).0 += 1;
            }
        }
        let largest = counts.into_iter().max_by_key(|(_, (count, _))| *count);
        let Some((shard, (count, member))) =
            largest.filter(|(_, (count, _))| *count >= (self.ready_count / HOT_FRACTION_DIVISOR).max(2))
        else {
            return false;
        };
        let Some(from) =
            self.ready_rows(member).filter(|row| row.shard == shard).nth(count / 2).map(|row| row.position)
        else {
            return false;
        };
        let remaining_count = self.drop_shard_rows(shard, from);
        self.hot_shards.insert(shard, HotShard { dropped_from: from, ready_count: remaining_count });
        true
    }

    /// Reads the next rows of hot shards that have no ready rows left, while there is space. Returns whether there is
    /// more to read.
    pub fn refill_hot_shards(
        &mut self,
        config: &Config,
        shards: &ShardAssignment,
        leases: &Leases,
        source: &dyn RowSource,
    ) -> Result<bool, StoreError> {
        if self.hot_shards.is_empty() {
            return Ok(false);
        }
        self.enable_duplicate_check_for_reread();
        let empty_shards: Vec<u16> =
            self.hot_shards.iter().filter(|(_, hot)| hot.ready_count == 0).map(|(&shard, _)| shard).collect();
        let mut reads = 0;
        for shard in empty_shards {
            while let Some(hot) = self.hot_shards.get_mut(&shard).filter(|hot| hot.ready_count == 0) {
                let to = self.first_unread_position.previous_possible();
                if hot.dropped_from > to {
                    // The normal read from the cursor covers the rest of the shard.
                    self.hot_shards.remove(&shard);
                    break;
                }
                if self.ready_count >= config.lookahead_rows_max.max(1) {
                    return Ok(false);
                }
                if reads == READS_MAX {
                    return Ok(true);
                }
                reads += 1;
                let mut rows = Vec::new();
                let bytes_max = (config.lookahead_bytes_max / HOT_FRACTION_DIVISOR).max(1);
                let scanned =
                    source.read_unended_rows(self.id, hot.dropped_from, to, REFILL_ROWS_MAX, bytes_max, &mut rows)?;
                hot.dropped_from = scanned
                    .last_scanned_position
                    .filter(|_| scanned.has_more)
                    .map_or(self.first_unread_position, Position::next_possible);
                for row in rows.into_iter().filter(|row| row.shard == shard) {
                    self.enqueue(row, shards, leases);
                }
            }
        }
        Ok(false)
    }
}
