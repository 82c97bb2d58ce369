//! Runs the checkers over one history and collects their results.

use std::fmt;

use crate::history::{Checked, History};
use crate::promise::{Options, Violation};
use crate::triggers::{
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn every_checker_accepts_a_completed_and_a_cancelled_trigger() {
        for history in [fixture::life(), fixture::cancelled()] {
            assert_eq!(check(&history, &Options::default()).violations, []);
        }
    }
}
