//! Moves fired triggers (rows) that have waited too long for a busy executor to one that has credit.
//!
//! A *member* is an executor of the topic. `free_credits` is indexed like the topic's members. A *ready* row waits for
//! delivery in the queue of one member.

use std::collections::BTreeMap;

use super::TopicState;
use super::deliver::earlier;
use super::types::FiredRow;
use crate::lane::Position;
use crate::time::{Delay, Uptime};

/// The shards and retries to move, each with the index of its new member.
#[derive(Default)]
struct RowMoves {
    shards: BTreeMap<u16, usize>,
    retries: BTreeMap<Position, usize>,
}

impl TopicState {
    /// Records which members have waiting rows but no credit. Returns when the next of them is due for rebalancing, if
    /// any member has credit.
    pub(super) fn track_overloaded_members(
        &mut self,
        free_credits: &[u32],
        now: Uptime,
        wait_max: Delay,
    ) -> Option<Uptime> {
        let mut next = None;
        for (index, &credit) in free_credits.iter().enumerate() {
            let is_overloaded = credit == 0 && self.lanes.iter().any(|lane| lane.first_ready_row(index).is_some());
            let member = &mut self.shards.members_mut()[index];
            member.overloaded_since = is_overloaded.then(|| member.overloaded_since.unwrap_or(now));
            let at = member.overloaded_since.map(|since| since.after(wait_max));
            next = earlier(next, at.filter(|&at| at > now));
        }
        next.filter(|_| free_credits.iter().any(|&credit| credit > 0))
    }

    /// Moves rows of these lanes from executors that have long been without credit to idle ones. A shard moves as a
    /// whole, once none of its work is in flight. Retries move individually. Returns whether anything moved.
    pub(super) fn move_work_to_idle_members(
        &mut self,
        lane_indexes: &[usize],
        free_credits: &[u32],
        now: Uptime,
        wait_max: Delay,
    ) -> bool {
        let mut free_credits = free_credits.to_vec();
        let mut moved = false;
        for from in 0..free_credits.len() {
            let since = self.shards.members()[from].overloaded_since;
            if free_credits[from] > 0 || since.is_none_or(|since| since.after(wait_max) > now) {
                continue;
            }
            let RowMoves { shards, retries } = self.plan_moves(from, lane_indexes, &mut free_credits);
            moved |= !shards.is_empty() || !retries.is_empty();
            for (&shard, &to) in &shards {
                self.shards.move_shard(shard, to);
            }
            for lane in &mut self.lanes {
                if lane.id.class().is_retry() {
                    lane.move_ready_rows(from, |row| retries.get(&row.position).copied());
                } else {
                    lane.move_ready_rows(from, |row| shards.get(&row.shard).copied());
                }
            }
        }
        moved
    }

    /// Chooses moves that fit the credit of other members, and subtracts them from `free_credits`.
    fn plan_moves(&self, from: usize, lane_indexes: &[usize], free_credits: &mut [u32]) -> RowMoves {
        let mut moves = RowMoves::default();
        for &index in lane_indexes {
            let lane = &self.lanes[index];
            for row in lane.ready_rows(from) {
                if free_credits.iter().all(|&credit| credit == 0) {
                    return moves;
                }
                let to = if lane.id.class().is_retry() {
                    let to = self.other_member_for_retry(row, free_credits);
                    moves.retries.extend(to.map(|to| (row.position, to)));
                    to
                } else if let Some(&to) = moves.shards.get(&row.shard) {
                    Some(to)
                } else if self.in_flight_by_shard.contains_key(&row.shard) {
                    None
                } else {
                    let to =
                        (0..free_credits.len()).filter(|&to| free_credits[to] > 0).max_by_key(|&to| free_credits[to]);
                    moves.shards.extend(to.map(|to| (row.shard, to)));
                    to
                };
                if let Some(to) = to {
                    free_credits[to] = free_credits[to].saturating_sub(1);
                }
            }
        }
        moves
    }

    /// Returns another member for a retry. Attempts rotate through the members, so this is the next one that has
    /// credit, excluding the one that made the previous attempt.
    fn other_member_for_retry(&self, row: &FiredRow, free_credits: &[u32]) -> Option<usize> {
        let mut candidates = (0..free_credits.len() as u32 - 1)
            .filter_map(|offset| self.shards.member_for_attempt(row.shard, row.executor_rotation_number() + offset));
        candidates.find(|&to| free_credits[to] > 0)
    }
}
