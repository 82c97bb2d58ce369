//! Decides when the partitions that a node leads propose their waiting commands.
//!
//! Entries that are proposed together share a sync of each log and a write to each peer, which cost more than the
//! entries themselves. So partitions propose in rounds, and those that get commands during a round wait for the next
//! one. The wait is limited by the size of the round, so it is short under light load, and a slow partition cannot
//! prolong it. A single caller never waits (docs/adr/0030).
//!
//! For example, partition A gets a command on an idle node, and B and C get theirs while A's entry is in flight:
//!
//! ```text
//! A   joins |== round 1 ==| decided
//! B            joins .....|== round 2 ==|    one sync for both B and C
//! C                joins .|== round 2 ==|
//! ```
//!
//! A round *holds* back the next one until its first entry is decided (applied or failed), but at most for 1 ms per
//! call and 10 ms in all. The callers of a busy round will probably call again, so the next round *lingers*: it waits
//! briefly for them.
//!
//! Under light load, each job would need one round to fire and another to complete. So a success that nothing waits for
//! is *deferred*: it starts no round, and is proposed together with the node's next entry.
//!
//! A success is proposed at once if anything may be waiting for it:
//!
//! - The job has links, or this was its last attempt, which occupies its handler until the report is answered.
//! - Its topic has a backlog or a concurrency limit.
//! - Its partition has another undecided outcome, or a client that is in a `Wait` call.
//! - Its stream has no credit left.
//! - It comes in a `Complete` call, and no poll for the worker's topics has been waiting on that node for 100 ms. A
//!   simple worker polls only after the response, and the libraries send one report at a time.
//! - In the last second, the node has delivered a job with links, an offer, or a job under a concurrency limit. Its
//!   report could queue behind this one in the worker.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use scheduler::time::{Delay, Timestamp};

/// Number of calls from which a round counts as busy, so that the next one lingers.
pub const BUSY_ROUND_CALLS_MIN: usize = 4;
/// How long each call of an undecided round may hold back the next round.
const HOLD_PER_CALL: Duration = Duration::from_millis(1);
/// The longest hold of an undecided round, and the longest time for which a round lingers.
const WAIT_MAX: Duration = Duration::from_millis(10);
/// A success is deferred only if a partition of the node fires within this time.
const DEFER_IF_FIRING_WITHIN: Delay = Delay::from_millis(48);
/// A deferral ends after this time, even if the expected firing has not happened.
const DEFERRAL_MAX: Duration = Duration::from_millis(50);
/// For this long after a delivery whose report cannot wait, nothing is deferred.
const DEFERRAL_SUSPENSION: Delay = Delay::from_secs(1);

/// The rounds of one node. `P` identifies a partition. A call is a group of commands that were queued together. A
/// `Duration` that stands for a point in time is a reading of the monotonic clock.
#[derive(Debug)]
pub struct Rounds<P> {
    busy_round_calls_min: usize,
    /// The partitions that wait for the next round.
    joined_partitions: Vec<P>,
    /// When the latest round began.
    round_began: Duration,
    /// Number of calls in the latest round, until one of its entries is decided.
    undecided_calls: usize,
    /// Number of calls that must still arrive to end the lingering early.
    expected_calls: usize,
    next_round_at: Duration,
    /// The end of the deferral. It is set only while all joined partitions are deferred.
    deferred_until: Option<Duration>,
    /// The time of the next firing, by partition number. It may be outdated.
    next_firings: BTreeMap<u32, Timestamp>,
    deferrals_resume_at: Timestamp,
}

impl<P> Rounds<P> {
    /// `busy_round_calls_min` is [`BUSY_ROUND_CALLS_MIN`], or fewer to test lingering under light load.
    pub fn new(busy_round_calls_min: usize) -> Rounds<P> {
        let origin = Duration::ZERO;
        Rounds {
            busy_round_calls_min,
            joined_partitions: Vec::new(),
            round_began: origin,
            undecided_calls: 0,
            expected_calls: 0,
            next_round_at: origin,
            deferred_until: None,
            next_firings: BTreeMap::new(),
            deferrals_resume_at: Timestamp::MIN,
        }
    }

    /// Adds a partition to the next round.
    pub fn join(&mut self, partition: P) {
        self.deferred_until = None;
        self.joined_partitions.push(partition);
    }

    /// Records when a partition will propose its next entry to fire triggers.
    pub fn record_next_firing_time(&mut self, partition: u32, at: Timestamp) {
        self.next_firings.insert(partition, at);
    }

    /// Suspends deferrals for `DEFERRAL_SUSPENSION`. Call it after a delivery whose report cannot wait.
    pub fn suspend_deferrals(&mut self, now: Timestamp) {
        self.deferrals_resume_at = now.after(DEFERRAL_SUSPENSION);
    }

    /// Returns whether deferrals are not suspended, and a partition fires soon enough for one.
    pub fn allows_deferral(&self, now: Timestamp) -> bool {
        now >= self.deferrals_resume_at
            && self.next_firings.values().any(|at| (now..=now.after(DEFER_IF_FIRING_WITHIN)).contains(at))
    }

    /// Adds a partition to the next round, without making that round due.
    pub fn join_deferred(&mut self, now: Duration, partition: P) {
        if self.joined_partitions.is_empty() {
            self.deferred_until = Some(now + DEFERRAL_MAX);
        }
        self.joined_partitions.push(partition);
    }

    /// Ends the deferral, and returns its partitions. The caller must let them propose.
    pub fn take_deferred_partitions(&mut self) -> Vec<P> {
        if self.deferred_until.take().is_some() { std::mem::take(&mut self.joined_partitions) } else { Vec::new() }
    }

    /// Records that a call was queued in any partition, and was not deferred.
    pub fn record_call_queued(&mut self, now: Duration) {
        self.deferred_until = None;
        if self.expected_calls == 1 {
            self.next_round_at = now;
        }
        self.expected_calls = self.expected_calls.saturating_sub(1);
    }

    /// Records that an entry, proposed at `proposed_at`, was applied or has failed.
    ///
    /// The first such entry ends the round, because the shared syncs and writes are done. After a busy round, the next
    /// one lingers until as many calls have arrived again, but at most half as long as this one took. A caller that
    /// just misses the next round would wait twice that time.
    pub fn record_entry_decided(&mut self, now: Duration, proposed_at: Duration) {
        if proposed_at < self.round_began || self.undecided_calls == 0 {
            return;
        }
        let calls = std::mem::take(&mut self.undecided_calls);
        self.next_round_at = now;
        if calls >= self.busy_round_calls_min {
            self.next_round_at += (now.saturating_sub(self.round_began) / 2).min(WAIT_MAX);
            self.expected_calls = calls;
        }
    }

    /// Returns whether [`start_if_due`](Self::start_if_due) would begin a round.
    pub fn is_due(&self, now: Duration) -> bool {
        self.no_round_before(now).is_none() && !self.joined_partitions.is_empty()
    }

    /// Returns the time before which no round begins, unless it has passed.
    pub fn no_round_before(&self, now: Duration) -> Option<Duration> {
        Some(self.next_round_at).max(self.deferred_until).filter(|until| now < *until)
    }

    /// Begins a round if one is due. `admit` lets a partition propose, and returns the number of its waiting calls.
    pub fn start_if_due(&mut self, now: Duration, admit: impl FnMut(P) -> usize) {
        if !self.is_due(now) {
            return;
        }
        self.deferred_until = None;
        let calls = self.joined_partitions.drain(..).map(admit).sum();
        let hold = HOLD_PER_CALL.saturating_mul(u32::try_from(calls).unwrap_or(u32::MAX)).min(WAIT_MAX);
        self.round_began = now;
        self.undecided_calls = calls;
        self.expected_calls = 0;
        self.next_round_at = now + hold;
    }
}
