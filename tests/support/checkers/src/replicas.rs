//! Checks that replicas write the same rows for each entry, and show the same rows at the same index.

use std::collections::BTreeMap;

use crate::history::Key;
use crate::promise::Violation;

const PROMISE: &str = "replicas are identical";

/// The writes from applying one entry on one replica. A replica that restarts applies, and reports, some entries again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    pub replica: u64,
    /// The index of the log entry.
    pub index: u64,
    /// Hash of the writes, in their order.
    pub digest: u64,
}

/// The readable state of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    pub replica: u64,
    /// The replica's applied index.
    pub index: u64,
    /// Hash of all visible rows.
    pub digest: Vec<u8>,
}

/// Compares the writes of each entry, and the visible rows at each index.
#[must_use]
pub fn check(applied: &[Applied], seen: &[Seen]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut report = |detail: String| {
        violations.push(Violation { promise: PROMISE, trigger: Key::new("", ""), detail });
    };
    let mut writes: BTreeMap<u64, &Applied> = BTreeMap::new();
    for one in applied {
        let first = writes.entry(one.index).or_insert(one);
        if first.digest != one.digest {
            report(format!(
                "entry {} wrote {:016x} on replica {} and {:016x} on replica {}",
                one.index, first.digest, first.replica, one.digest, one.replica
            ));
        }
    }
    let mut rows: BTreeMap<u64, &Seen> = BTreeMap::new();
    for one in seen {
        let first = rows.entry(one.index).or_insert(one);
        if first.digest != one.digest {
            report(format!("replicas {} and {} differ at index {}", first.replica, one.replica, one.index));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(replica: u64, index: u64, digest: u64) -> Applied {
        Applied { replica, index, digest }
    }

    fn seen(replica: u64, index: u64, digest: u8) -> Seen {
        Seen { replica, index, digest: vec![digest; 4] }
    }

    #[test]
    fn accepts_replicas_that_lag_and_start_again() {
        let logs = [applied(0, 1, 5), applied(0, 2, 6), applied(1, 1, 5), applied(0, 2, 6), applied(2, 3, 7)];
        assert!(check(&logs, &[seen(0, 2, 9), seen(1, 1, 8), seen(2, 2, 9)]).is_empty());
    }

    /// Fails if only adjacent records are compared, or if a replica is not compared with its own earlier writes.
    #[test]
    fn rejects_an_entry_that_wrote_two_things() {
        assert_eq!(check(&[applied(0, 1, 5), applied(1, 2, 6), applied(2, 1, 4)], &[]).len(), 1);
        assert_eq!(check(&[applied(0, 1, 5), applied(0, 2, 6), applied(0, 2, 7)], &[]).len(), 1);
    }

    #[test]
    fn rejects_rows_that_differ() {
        assert_eq!(check(&[], &[seen(0, 2, 9), seen(1, 3, 8), seen(2, 2, 1)]).len(), 1);
    }
}
