//! Runs the checkers over one history and collects their results.

use std::collections::BTreeSet;
use std::fmt;

use crate::history::{History, Key};
use crate::{
    aborted, accounted, content, delivered, early, fencing, fired_or_cancelled, first, linearizable, lost, once, search,
};

/// The promises that [`check`] verifies, in the order of their checkers.
pub const PROMISES: [&str; 12] = [
    lost::PROMISE,
    early::PROMISE,
    fired_or_cancelled::PROMISE,
    aborted::PROMISE,
    once::PROMISE,
    fencing::PROMISE,
    first::PROMISE,
    delivered::PROMISE,
    content::PROMISE,
    accounted::PROMISE,
    linearizable::PROMISE,
    search::PROMISE,
];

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

/// The numbers of records that were checked. A run without faults, deliveries or reads proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Operations with a definite response.
    pub answered: usize,
    /// Operations with an unknown outcome.
    pub unknown: usize,
    /// Operations that were rejected before they could have an effect.
    pub refused: usize,
    /// Deliveries seen by executors.
    pub deliveries: usize,
    /// Reports that were accepted.
    pub completions: usize,
    /// Triggers read at the end.
    pub final_reads: usize,
    /// Ids the black-box search decided.
    pub searched: usize,
    /// Ids for which the search reached a limit. The run is accepted only if this is 0.
    pub undecided: usize,
}

/// The result of all checkers.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// Broken promises, in the order of the checkers.
    pub violations: Vec<Violation>,
    pub checked: Checked,
}

impl Verdict {
    /// Returns whether no promise was broken and every search finished.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.violations.is_empty() && self.checked.undecided == 0
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}", self.checked)?;
        for violation in self.violations.iter().take(20) {
            writeln!(f, "{violation}")?;
        }
        if self.violations.len() > 20 {
            writeln!(f, "… and {} more", self.violations.len() - 20)?;
        }
        Ok(())
    }
}

/// Runs the checkers of [`PROMISES`].
#[must_use]
pub fn check(history: &History, options: &Options) -> Verdict {
    let mut violations = lost::check(history, options);
    violations.extend(early::check(history, options));
    violations.extend(fired_or_cancelled::check(history));
    violations.extend(aborted::check(history, options));
    violations.extend(once::check(history));
    violations.extend(fencing::check(history, options));
    violations.extend(first::check(history));
    violations.extend(delivered::check(history, options));
    violations.extend(content::check(history));
    violations.extend(accounted::check(history, options));
    violations.extend(linearizable::check(history));
    let search = search::check(history, options);
    violations.extend(search.violations);
    Verdict {
        violations,
        checked: Checked { searched: search.decided, undecided: search.undecided, ..history.count() },
    }
}
