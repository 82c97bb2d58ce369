//! The order of a topic's lanes. A retry keeps the priority of its first attempt. Jobs that fail or snooze in a loop
//! could then starve the lower priorities, so retries regularly *yield* a delivery to them.

use crate::lane::Class;

/// Returns the index of a class in a topic's lanes, or `None` for dead letters and blocked triggers.
pub(super) fn lane_index_of(class: Class) -> Option<usize> {
    Class::DELIVERABLE.iter().position(|other| *other == class)
}

/// For each priority, highest first, the indexes of its first-attempt lane and its retry lane in
/// [`Class::DELIVERABLE`]. Within a priority, a retry is ordered by its retry time.
pub(super) const LANES_BY_PRIORITY: [&[usize]; 3] = [&[0, 4], &[1, 3], &[2, 5]];

/// The indexes of the retry lanes that have a lower priority below them, by priority.
pub(super) const HIGH_AND_NORMAL_RETRY_LANES: [usize; 2] = [LANES_BY_PRIORITY[0][1], LANES_BY_PRIORITY[1][1]];

/// For each of the [`HIGH_AND_NORMAL_RETRY_LANES`], in that order, the deliveries that it owes to lower priorities.
pub(super) type RetryDebts = [RetryDebt; HIGH_AND_NORMAL_RETRY_LANES.len()];

/// Returns the debt of the lane with this index, if it can have one.
pub(super) fn retry_debt_of(debts: &mut RetryDebts, index: usize) -> Option<&mut RetryDebt> {
    HIGH_AND_NORMAL_RETRY_LANES.into_iter().zip(debts).find_map(|(yielding, debt)| (yielding == index).then_some(debt))
}

/// The number of retries for which one delivery of a lower priority goes first.
const RETRIES_PER_YIELD: u32 = 8;
/// Bounds the delay of urgent work that follows a large batch of retries.
const YIELDS_MAX: u32 = 16;

/// Counts the retries of one priority since they last yielded to a lower priority.
#[derive(Debug, Default)]
pub(super) struct RetryDebt {
    retries: u32,
}

impl RetryDebt {
    pub fn record_retries(&mut self, retries: usize) {
        let retries = u32::try_from(retries).unwrap_or(u32::MAX);
        self.retries = self.retries.saturating_add(retries).min(RETRIES_PER_YIELD * YIELDS_MAX);
    }

    pub fn owes_delivery(&self) -> bool {
        self.retries >= RETRIES_PER_YIELD
    }

    /// Returns how many rows of a lower priority go first now. The debt is settled whether or not such rows wait.
    pub fn take_owed_deliveries(&mut self) -> u32 {
        let owed = self.retries / RETRIES_PER_YIELD;
        self.retries %= RETRIES_PER_YIELD;
        owed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_priority_has_its_first_attempts_and_their_retries() {
        for (class, places) in [Class::High, Class::Normal, Class::Low].into_iter().zip(LANES_BY_PRIORITY) {
            assert_eq!([class, class.retry_class()].map(|class| lane_index_of(class).unwrap()), places);
        }
    }
}
