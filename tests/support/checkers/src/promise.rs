//! The tolerances that the checkers take, and the violations that they return.

use std::collections::BTreeSet;
use std::fmt;

use crate::history::Key;

/// The tolerances of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The allowed clock error, in microseconds: how long before its due time a delivery may arrive on the recorder's
    /// wall clock. 0 unless the run disturbs clocks. It never applies to replicated time.
    pub clock_error_us: i64,
    /// The time by which a delivery may arrive after a newer one on another connection, in microseconds. It covers
    /// network delays and paused processes, and is 0 unless the run injects those faults.
    pub held_back_us: i64,
    /// The longest time from the dispatch of a delivery to its record when nothing was disturbed, in microseconds. The
    /// default is generous, because executors and nodes share a machine that may stall.
    pub in_transit_us: i64,
    /// The time after its due time for which a trigger may still be undelivered, in milliseconds.
    pub grace_ms: i64,
    /// Topics that were paused at the end of the run. Their triggers may be overdue.
    pub held_topics: BTreeSet<String>,
    /// Whether every acknowledged id was read at the end; an id without a final read then counts as lost.
    pub all_read: bool,
    /// The number of states that the search may visit per id before the id counts as undecided.
    pub search_steps: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            clock_error_us: 0,
            held_back_us: 0,
            in_transit_us: 5_000_000,
            grace_ms: 0,
            held_topics: BTreeSet::new(),
            all_read: true,
            search_steps: 1_000_000,
        }
    }
}

/// One broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the promise.
    pub promise: &'static str,
    pub trigger: Key,
    /// A description of the violation, with the observed values.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.promise, self.trigger, self.detail)
    }
}
