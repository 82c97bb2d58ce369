//! Checks that a failed attempt is counted once: a report that arrives after its attempt was already counted changes
//! nothing. A snooze is not counted.

use std::collections::BTreeMap;

use crate::history::{Key, Token};
use crate::promise::Violation;

const PROMISE: &str = "attempts are counted once";

/// A failed attempt or a snooze, as decided by a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Counted {
    /// The index of the log entry.
    pub index: u64,
    /// The position of the command within the entry.
    pub place: usize,
    pub generation: u64,
    /// The number of failed attempts after this command.
    pub attempt: u32,
    /// The token of the delivery.
    pub token: Token,
    /// Whether the command was a snooze, at a feature level that supports snoozes.
    pub is_snooze: bool,
}

/// Checks the attempt counts of each generation, in log order.
#[must_use]
pub fn check(counted: &[Counted]) -> Vec<Violation> {
    let mut in_order = counted.to_vec();
    in_order.sort_unstable();
    // Every replica reports every entry.
    in_order.dedup();
    let mut newest: BTreeMap<u64, Counted> = BTreeMap::new();
    let mut violations = Vec::new();
    for one in in_order {
        let before = newest.insert(one.generation, one);
        let expected = before.map_or(0, |before| before.attempt) + u32::from(!one.is_snooze);
        // A snooze does not change the count, so only the token reveals a snooze that was decided twice.
        let is_repeat = before.is_some_and(|before| before.is_snooze && before.token >= one.token);
        if one.attempt != expected || is_repeat {
            let detail = format!("{one:?} follows {before:?}");
            violations.push(Violation { promise: PROMISE, trigger: Key::new("", ""), detail });
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(index: u64, place: usize, generation: u64, attempt: u32) -> Counted {
        let token = Token { epoch: 1, term: 1, counter: index };
        Counted { index, place, generation, attempt, token, is_snooze: false }
    }

    #[test]
    fn a_snooze_keeps_the_number_and_is_decided_once() {
        let snooze = |index, attempt| Counted { is_snooze: true, ..counted(index, 0, 1, attempt) };
        assert!(check(&[snooze(3, 0), snooze(4, 0), counted(5, 0, 1, 1), snooze(6, 1)]).is_empty());
        assert_eq!(check(&[snooze(3, 1)]).len(), 1);
        assert_eq!(check(&[snooze(3, 0), counted(5, 0, 1, 2)]).len(), 1);
        assert_eq!(check(&[snooze(3, 0), Counted { index: 4, ..snooze(3, 0) }]).len(), 1);
    }

    /// Fails if an attempt that several replicas report is counted several times.
    #[test]
    fn accepts_attempts_that_grow() {
        let log = [counted(5, 0, 1, 1), counted(9, 1, 1, 2), counted(5, 0, 1, 1), counted(9, 0, 2, 1)];
        assert!(check(&log).is_empty());
    }

    /// Fails if a repeated attempt number is accepted, or if entries are not checked in log order.
    #[test]
    fn rejects_an_attempt_that_is_counted_again() {
        assert_eq!(check(&[counted(9, 0, 1, 1), counted(5, 0, 1, 1)]).len(), 1);
        assert_eq!(check(&[counted(9, 0, 1, 1), counted(5, 0, 1, 2), counted(3, 0, 1, 1)]).len(), 1);
        assert_eq!(check(&[counted(5, 1, 1, 1), counted(5, 0, 1, 1)]).len(), 1);
    }
}
