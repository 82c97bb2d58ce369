//! The lease durations that a topic had before an operator shortened them.

use crate::time::{Delay, Timestamp};

/// The most durations that are stored. Beyond it, the two oldest are merged into the longer one.
const FORMER_DURATIONS_MAX: usize = 8;

/// The earlier, longer values of a topic's lease duration. Since feature level 4.
///
/// An executor renews its lease at the pace of the duration that it got with the delivery. A new leader does not know
/// that duration, and must not expire the lease too early. Work is delivered only after it is due, so its due time
/// shows which durations it may have got.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseDurationHistory(
    /// From the oldest, which is the longest, to the newest.
    pub(super) Vec<FormerLeaseDuration>,
);

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct FormerLeaseDuration {
    #[prost(uint64, tag = "1")]
    lease_ms: u64,
    /// The time at which it was lowered.
    #[prost(uint64, tag = "2")]
    until_ms: u64,
}

impl LeaseDurationHistory {
    /// Records a change of the lease, if it is a reduction.
    pub(crate) fn record_if_shortened(&mut self, old_ms: u64, new_ms: u64, now: Timestamp) {
        if new_ms >= old_ms {
            return;
        }
        self.0.retain(|former| former.lease_ms > old_ms);
        self.0.push(FormerLeaseDuration { lease_ms: old_ms, until_ms: now.as_millis() });
        if self.0.len() > FORMER_DURATIONS_MAX {
            let oldest = self.0.remove(0);
            self.0[0].lease_ms = oldest.lease_ms;
        }
    }

    /// Returns the longest former lease that work with this due time may have been delivered with, or zero.
    pub fn longest_former_lease_for(&self, due: Timestamp) -> Delay {
        let former = self.0.iter().find(|former| due.as_millis() <= former.until_ms);
        former.map_or(Delay::ZERO, |former| Delay::from_millis(former.lease_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_gets_the_longest_lease_that_was_lowered_after_it_was_due() {
        // The lease changes at the times 0, 1, 2 and so on. The results are for work that was due at these times.
        for (changes, expected) in [
            (&[30, 60, 60][..], &[0, 0][..]),
            (&[60, 30, 5], &[60, 30, 0]),
            (&[30, 5, 60, 5], &[60, 60, 60, 0]),
            (&[11, 10, 9, 8, 7, 6, 5, 4, 3, 2], &[11, 11, 9, 8, 7, 6, 5, 4, 3, 0]),
        ] {
            let mut leases = LeaseDurationHistory::default();
            for (now, change) in (0..).zip(changes.windows(2)) {
                leases.record_if_shortened(change[0], change[1], Timestamp::from_millis(now));
            }
            for (due, expected) in (0..).zip(expected) {
                assert_eq!(
                    leases.longest_former_lease_for(Timestamp::from_millis(due)).as_millis(),
                    *expected,
                    "{changes:?} at {due}"
                );
            }
        }
    }
}
