//! Checks linearizability, using the log index in each receipt as the order of the operations.
//!
//! Two checks cover all operations in O(n log n):
//!
//! - An entry that was acknowledged before a call began precedes the entry that decided the call.
//! - For each id, replaying the acknowledged writes in index order produces the recorded responses.
//!
//! Reads and rejections carry no index. [`crate::triggers::search`] checks them.

use std::collections::BTreeMap;

use crate::history::{Answer, Decided, History, Key, Operation, Outcome, Request};
use crate::promise::Violation;
use crate::triggers::model::{self, State};

pub(crate) const PROMISE: &str = "linearizable by log index";

/// Checks the real-time order of each partition, and replays the writes of each id.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = real_time(history);
    for (trigger, operations) in history.by_trigger() {
        violations.extend(replay(trigger, &operations));
    }
    violations
}

/// Returns each acknowledged write with its deciding entry, and whether the response may belong to an earlier request.
fn writes<'a>(operations: impl Iterator<Item = &'a Operation>) -> impl Iterator<Item = (&'a Operation, Decided, bool)> {
    operations.filter_map(|operation| {
        let Outcome::Ok(answer) = &operation.outcome else {
            return None;
        };
        // An abort of a trigger that was stopped before returns the earlier receipt, and does not mark it.
        let replayed = matches!(answer, Answer::Scheduled { replayed: true, .. })
            || matches!(operation.request, Request::Abort { .. });
        Some((operation, answer.decided()?, replayed))
    })
}

fn real_time(history: &History) -> Vec<Violation> {
    let mut partitions: BTreeMap<u32, Vec<(&Operation, u64, bool)>> = BTreeMap::new();
    for (operation, decided, replayed) in writes(history.operations.iter()) {
        partitions.entry(decided.partition).or_default().push((operation, decided.index, replayed));
    }
    let mut violations = Vec::new();
    for operations in partitions.values() {
        let mut returned: Vec<(i64, u64)> =
            operations.iter().filter_map(|(operation, index, _)| Some((operation.returned_us?, *index))).collect();
        returned.sort_unstable();
        let mut invoked: Vec<&(&Operation, u64, bool)> = operations.iter().collect();
        invoked.sort_by_key(|(operation, ..)| operation.invoked_us);
        let (mut passed, mut newest) = (0, 0);
        for (operation, index, replayed) in invoked {
            while passed < returned.len() && returned[passed].0 < operation.invoked_us {
                newest = newest.max(returned[passed].1);
                passed += 1;
            }
            // A duplicate request has the entry of the original request, which can be arbitrarily old.
            if *index <= newest && !replayed {
                violations.push(Violation {
                    promise: PROMISE,
                    trigger: operation.trigger.clone(),
                    detail: format!(
                        "decided by entry {index}, but entry {newest} was acknowledged before the call began"
                    ),
                });
            }
        }
    }
    violations
}

fn replay(trigger: &Key, operations: &[&Operation]) -> Option<Violation> {
    // An operation with an unknown outcome may have taken effect at any point. Leave such ids to the search.
    if operations.iter().any(|operation| matches!(operation.outcome, Outcome::Info { .. })) {
        return None;
    }
    let mut in_order: Vec<_> = writes(operations.iter().copied()).collect();
    // Two changes of one id in the same entry are ordered by generation, which encodes the position in the entry. The
    // response to a duplicate request sorts after the original response, and replaces it if that was lost.
    in_order.sort_by_key(|(operation, decided, replayed)| (decided.index, made(operation), *replayed));
    let mut state = State::Absent;
    for (operation, decided, _) in in_order {
        match model::step(state, operation, 0) {
            Some(next) => state = next,
            None => {
                return Some(Violation {
                    promise: PROMISE,
                    trigger: trigger.clone(),
                    detail: format!(
                        "entry {} returned {:?} for {:?}, which cannot follow {state:?}",
                        decided.index, operation.outcome, operation.request
                    ),
                });
            }
        }
    }
    None
}

/// Returns the generation that an operation created, or `u64::MAX` if it created none, so that it sorts last in its
/// entry.
fn made(operation: &Operation) -> u64 {
    match &operation.outcome {
        Outcome::Ok(
            Answer::Scheduled { generation, .. }
            | Answer::Rescheduled { generation, .. }
            | Answer::Started { generation, .. },
        ) => *generation,
        _ => u64::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{DUE_MS, ID, cancel, reschedule, schedule};
    use crate::history::Event;

    fn of(operations: impl IntoIterator<Item = Operation>) -> Vec<Violation> {
        let mut history = History::default();
        operations.into_iter().for_each(|operation| history.push(Event::Operation(operation)));
        check(&history)
    }

    #[test]
    fn accepts_concurrent_calls_in_either_order() {
        let calls = [
            schedule(ID, 100, 105, DUE_MS, 10),
            cancel(ID, 110, 200, 11 << 12, 12),
            reschedule(ID, 111, 150, 2 * DUE_MS, 11),
        ];
        assert!(of(calls).is_empty());
    }

    /// Fails if real-time order is not checked across the ids of one partition.
    #[test]
    fn rejects_an_entry_before_one_that_was_acknowledged() {
        let calls = [schedule("a", 100, 105, DUE_MS, 10), schedule("b", 106, 110, DUE_MS, 10)];
        assert_eq!(of(calls).len(), 1);
    }

    /// Fails if responses are not replayed in index order.
    #[test]
    fn rejects_a_cancellation_of_a_version_that_was_replaced() {
        let calls = [
            schedule(ID, 100, 105, DUE_MS, 10),
            reschedule(ID, 110, 115, 2 * DUE_MS, 11),
            cancel(ID, 120, 125, 10 << 12, 12),
        ];
        assert_eq!(of(calls).len(), 1);
    }

    #[test]
    fn rejects_an_id_scheduled_twice() {
        let calls = [schedule(ID, 100, 105, DUE_MS, 10), schedule(ID, 110, 115, DUE_MS, 11)];
        assert_eq!(of(calls).len(), 1);
    }

    /// Fails if the response to a retry is ignored when the original response was lost.
    #[test]
    fn accepts_a_request_whose_first_response_was_lost() {
        let mut repeated = schedule(ID, 100, 115, DUE_MS, 10);
        if let Outcome::Ok(Answer::Scheduled { replayed, .. }) = &mut repeated.outcome {
            *replayed = true;
        }
        assert!(of([repeated, cancel(ID, 120, 125, 10 << 12, 12)]).is_empty());
    }

    /// Fails if a duplicate request must have its own log entry.
    #[test]
    fn accepts_a_repeated_request() {
        let first = schedule(ID, 100, 105, DUE_MS, 10);
        let mut repeated = schedule(ID, 110, 115, DUE_MS, 10);
        if let Outcome::Ok(Answer::Scheduled { replayed, .. }) = &mut repeated.outcome {
            *replayed = true;
        }
        assert!(of([first, repeated]).is_empty());
    }
}
