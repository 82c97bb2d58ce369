//! Decides when the partitions that a node leads propose their waiting commands.
//!
//! Entries that are proposed together share a sync of each log and a write to each peer, which cost more than the
//! entries themselves. So partitions propose in rounds, and those that get commands during a round wait for the next
//! one. The wait is limited by the size of the round, so it is short under light load, and a slow partition cannot
//! prolong it. A single caller never waits (docs/adr/0030).

#[cfg(test)]
mod tests;

use std::time::Duration;

/// Number of calls from which a round counts as busy, so that the next one lingers.
pub const BUSY_CALLS: usize = 4;
/// How long each call of an undecided round may hold back the next round.
const HOLD_PER_CALL: Duration = Duration::from_millis(1);
/// The longest hold of an undecided round, and the longest time for which a round lingers.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// The rounds of one node. `P` identifies a partition. A call is a group of commands that were queued together.
#[derive(Debug)]
pub struct Rounds<P> {
    busy_calls: usize,
    /// The partitions that wait for the next round.
    joined: Vec<P>,
    /// When the latest round began.
    began: Duration,
    /// Number of calls in the latest round, until one of its entries is decided.
    undecided: usize,
    /// Number of calls that must still arrive to end the lingering early.
    expected: usize,
    next_at: Duration,
}

impl<P> Rounds<P> {
    /// `busy_calls` is [`BUSY_CALLS`], or fewer to test lingering under light load.
    pub fn new(busy_calls: usize) -> Rounds<P> {
        let origin = Duration::ZERO;
        Rounds { busy_calls, joined: Vec::new(), began: origin, undecided: 0, expected: 0, next_at: origin }
    }

    /// Adds a partition to the next round.
    pub fn join(&mut self, partition: P) {
        self.joined.push(partition);
    }

    /// Records that a call was queued in any partition.
    pub fn arrived(&mut self, now: Duration) {
        if self.expected == 1 {
            self.next_at = now;
        }
        self.expected = self.expected.saturating_sub(1);
    }

    /// Records that an entry, proposed at `began`, was applied or has failed.
    ///
    /// The first such entry ends the round, because the shared syncs and writes are done. After a busy round, the next
    /// one lingers until as many calls have arrived again, but at most half as long as this one took. A caller that
    /// just misses the next round would wait twice that time.
    pub fn decided(&mut self, now: Duration, began: Duration) {
        if began < self.began || self.undecided == 0 {
            return;
        }
        let calls = std::mem::take(&mut self.undecided);
        self.next_at = now;
        if calls >= self.busy_calls {
            self.next_at += (now.saturating_sub(self.began) / 2).min(WAIT_MAX);
            self.expected = calls;
        }
    }

    /// Returns whether [`start`](Self::start) would begin a round.
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.next_at && !self.joined.is_empty()
    }

    /// Returns the time before which no round begins, unless it has passed.
    pub fn closed_until(&self, now: Duration) -> Option<Duration> {
        (now < self.next_at).then_some(self.next_at)
    }

    /// Begins a round if one is due. `admit` lets a partition propose, and returns the number of its waiting calls.
    pub fn start(&mut self, now: Duration, admit: impl FnMut(P) -> usize) {
        if !self.is_due(now) {
            return;
        }
        let calls = self.joined.drain(..).map(admit).sum();
        let hold = HOLD_PER_CALL.saturating_mul(u32::try_from(calls).unwrap_or(u32::MAX)).min(WAIT_MAX);
        (self.began, self.undecided, self.expected, self.next_at) = (now, calls, 0, now + hold);
    }
}
