//! Encodes when the successes of a run were delivered, for its command and for its row.
//!
//! The list has one number for each success: the milliseconds from its due time to its delivery, plus one. That usually
//! takes one or two bytes. 0 means that the time is unknown, and so does a list that ends before that success.

use crate::time::{Delay, Timestamp};

/// Records the time of the success at `index`, which must come after all that are recorded.
pub fn append(times: &mut Vec<u64>, index: usize, due: Timestamp, delivered_at: Option<Timestamp>) {
    if let Some(delivered_at) = delivered_at {
        times.resize(index, 0);
        times.push(delivered_at.saturating_since(due).as_millis().saturating_add(1));
    }
}

pub fn get(times: &[u64], index: usize, due: Timestamp) -> Option<Timestamp> {
    let after_due_ms = times.get(index)?.checked_sub(1)?;
    Some(due.after(Delay::from_millis(after_due_ms)))
}
