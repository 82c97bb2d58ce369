//! Lists the *movements* of a wallet, which are the changes of its balance, the newest first.
//!
//! From feature level 3 on, each has a row in [`keys::WALLET_HISTORY`], in order. Earlier ones have only their rows in
//! [`keys::WALLET_IDEMPOTENCY_RECORD`], which are keyed by id, so the list sorts them when it reaches them.

use std::fmt;
use std::ops::ControlFlow;

use business::stored;
use scheduler::lane::Generation;
use scheduler::store::{Read, StoreError};

use super::record::{Movement, MovementKind};
use crate::base::keys;

/// The position of a movement in the history. It never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cursor {
    /// The generation of the command that made the movement.
    Indexed(u64),
    /// The rank of a movement from before feature level 3, the oldest being 0.
    Unindexed(usize),
}

impl Cursor {
    /// The position before the newest movement.
    pub const START: Cursor = Cursor::Indexed(u64::MAX);

    /// Parses the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Cursor> {
        match text.strip_prefix('e') {
            Some(rank) => rank.parse().ok().map(Cursor::Unindexed),
            None => text.parse().ok().map(Cursor::Indexed),
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cursor::Indexed(generation) => write!(f, "{generation}"),
            Cursor::Unindexed(rank) => write!(f, "e{rank}"),
        }
    }
}

/// Returns at most `max` movements that are older than `after`, the newest first. Rejected debits are left out.
pub fn history(
    rows: &dyn Read,
    namespace: &str,
    user: &str,
    after: Cursor,
    max: usize,
) -> Result<Vec<(Cursor, Movement)>, StoreError> {
    let mut movements = Vec::new();
    let mut rank_limit = usize::MAX;
    match after {
        Cursor::Indexed(generation) => {
            let from = keys::wallet_history(namespace, user, generation.saturating_sub(1));
            let (_, to) = keys::wallet_range(keys::WALLET_HISTORY, namespace, user);
            scan(rows, (from, to), |key, movement| {
                movements.push((Cursor::Indexed(generation_of(key)), movement));
                movements.len() < max
            })?;
        }
        Cursor::Unindexed(rank) => rank_limit = rank,
    }
    if movements.len() < max {
        let unindexed = unindexed_movements(rows, namespace, user)?.into_iter().enumerate().take(rank_limit).rev();
        movements.extend(unindexed.map(|(rank, movement)| (Cursor::Unindexed(rank), movement)));
    }
    movements.truncate(max);
    Ok(movements)
}

/// Returns the movements from before feature level 3, the oldest first.
fn unindexed_movements(rows: &dyn Read, namespace: &str, user: &str) -> Result<Vec<Movement>, StoreError> {
    // All commands of a log entry have the same feature level. So the history table holds every movement from the log
    // entry of its oldest row on. That row is the last one of the scan.
    let mut oldest_history_log_index = u64::MAX;
    let (from, to) = keys::wallet_range(keys::WALLET_HISTORY, namespace, user);
    rows.scan(&from, &to, &mut |key, _| {
        oldest_history_log_index = Generation::from_number(generation_of(key)).log_index();
        ControlFlow::Continue(())
    })?;
    let mut movements = Vec::new();
    scan(rows, keys::wallet_range(keys::WALLET_IDEMPOTENCY_RECORD, namespace, user), |_, movement| {
        if !movement.is_rejected_for_low_balance && movement.log_index < oldest_history_log_index {
            movements.push(movement);
        }
        true
    })?;
    movements.sort_by_key(|movement| movement.log_index);
    // Movements of one log entry have no stored order. Chain them: each starts at the balance that the previous left.
    let mut balance_won = 0;
    for same_entry in movements.chunk_by_mut(|a, b| a.log_index == b.log_index) {
        for index in 0..same_entry.len() {
            let next = same_entry[index..].iter().position(|movement| balance_before(movement) == balance_won);
            same_entry.swap(index, index + next.unwrap_or(0));
            balance_won = same_entry[index].balance_won;
        }
    }
    Ok(movements)
}

fn balance_before(movement: &Movement) -> u64 {
    // `balance_won` is the balance after the movement.
    match movement.kind() {
        // A charge tops up the wallet.
        MovementKind::Charge | MovementKind::Refund => movement.balance_won.saturating_sub(movement.won),
        MovementKind::Debit | MovementKind::Correction | MovementKind::Payout | MovementKind::Unspecified => {
            movement.balance_won + movement.won
        }
    }
}

/// Returns the generation at the end of a history key. Its bits are inverted there, so that the newest sorts first.
fn generation_of(key: &[u8]) -> u64 {
    key.last_chunk().map_or(0, |generation| !u64::from_be_bytes(*generation))
}

/// Visits the movements of a range while `visit` returns true.
fn scan(
    rows: &dyn Read,
    (from, to): (Vec<u8>, Vec<u8>),
    mut visit: impl FnMut(&[u8], Movement) -> bool,
) -> Result<(), StoreError> {
    let mut should_continue = Ok(true);
    rows.scan(&from, &to, &mut |key, value| {
        should_continue = stored::decode("movement", value).map(|movement| visit(key, movement));
        stored::continue_if(matches!(should_continue, Ok(true)))
    })?;
    should_continue.map(drop)
}
