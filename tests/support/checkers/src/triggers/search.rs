//! Checks linearizability as a black box: searches for an order of the calls that respects their times and explains the
//! responses.
//!
//! This is Wing and Gong's search, with Lowe's cache of (linearized calls, state). Each id is searched separately,
//! because ids are independent and linearizability is a local property. Log indices are ignored, so a wrong index
//! cannot hide a violation. Reads and rejections are included.

use std::collections::HashSet;

use crate::history::{History, Operation, Outcome};
use crate::promise::{Options, Violation};
use crate::triggers::model::{self, State};

pub(crate) const PROMISE: &str = "linearizable by search";

/// Ids with more operations than this are not searched, and count as undecided.
const OPERATIONS_MAX: usize = 200;

/// The result of searching all ids.
#[derive(Clone, Debug, Default)]
pub struct Search {
    /// Ids whose responses no order explains.
    pub violations: Vec<Violation>,
    /// The number of ids for which the search finished.
    pub decided: usize,
    /// The number of ids with too many states or operations.
    pub undecided: usize,
}

/// Searches every id.
#[must_use]
pub fn check(history: &History, options: &Options) -> Search {
    let mut search = Search::default();
    for (trigger, operations) in history.by_trigger() {
        match explain(&operations, options.search_steps, options.clock_error_us) {
            Explained::Yes => search.decided += 1,
            Explained::Unknown => search.undecided += 1,
            Explained::No => {
                search.decided += 1;
                search.violations.push(Violation {
                    promise: PROMISE,
                    trigger: trigger.clone(),
                    detail: describe(&operations),
                });
            }
        }
    }
    search
}

fn describe(operations: &[&Operation]) -> String {
    let mut in_order = operations.to_vec();
    in_order.sort_by_key(|operation| operation.invoked_us);
    let start_us = in_order.first().map_or(0, |operation| operation.invoked_us);
    let calls: Vec<String> = in_order
        .iter()
        .map(|operation| {
            let returned = operation.returned_us.map_or_else(|| "never".to_owned(), |at| (at - start_us).to_string());
            format!(
                "[{}..{returned} µs] {:?} -> {:?}",
                operation.invoked_us - start_us,
                operation.request,
                operation.outcome
            )
        })
        .collect();
    format!("no order explains: {}", calls.join("; "))
}

/// Whether some order of the calls explains the responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Explained {
    Yes,
    No,
    /// The search reached a limit.
    Unknown,
}

/// Looks for an order of `operations`, all on one id, visiting at most `steps` states.
#[must_use]
pub fn explain(operations: &[&Operation], steps: usize, clock_error_us: i64) -> Explained {
    let calls: Vec<&Operation> =
        operations.iter().copied().filter(|operation| !matches!(operation.outcome, Outcome::Fail { .. })).collect();
    if calls.len() > OPERATIONS_MAX {
        return Explained::Unknown;
    }
    let mut frame = Frame { calls: &calls, done: Done::default(), seen: HashSet::new(), clock_error_us, steps };
    frame.search(State::Absent)
}

/// A bit set of the calls that are already linearized.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Done([u64; OPERATIONS_MAX.div_ceil(64)]);

impl Done {
    fn has(&self, at: usize) -> bool {
        self.0[at / 64] >> (at % 64) & 1 == 1
    }

    fn flip(&mut self, at: usize) {
        self.0[at / 64] ^= 1 << (at % 64);
    }
}

struct Frame<'a> {
    calls: &'a [&'a Operation],
    done: Done,
    seen: HashSet<(Done, State)>,
    clock_error_us: i64,
    steps: usize,
}

impl Frame<'_> {
    /// Searches depth first. The recursion depth is bounded by [`OPERATIONS_MAX`].
    fn search(&mut self, state: State) -> Explained {
        // A call that began after another call returned must come after it. A call with an unknown outcome never
        // returns.
        let mut answered_left = false;
        let mut first_return_us = i64::MAX;
        for (at, call) in self.calls.iter().enumerate() {
            if !self.done.has(at) && matches!(call.outcome, Outcome::Ok(_)) {
                answered_left = true;
                first_return_us = first_return_us.min(call.returned_us.unwrap_or(i64::MAX));
            }
        }
        if !answered_left {
            return Explained::Yes;
        }
        if !self.seen.insert((self.done, state)) {
            return Explained::No;
        }
        if self.steps == 0 {
            return Explained::Unknown;
        }
        self.steps -= 1;
        for at in 0..self.calls.len() {
            let call = self.calls[at];
            if self.done.has(at) || call.invoked_us > first_return_us {
                continue;
            }
            let Some(next) = model::step(state, call, self.clock_error_us) else {
                continue;
            };
            self.done.flip(at);
            match self.search(next) {
                Explained::No => self.done.flip(at),
                found => return found,
            }
        }
        Explained::No
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, DUE_MS, GENERATION, ID, cancel, get, operation, reschedule, schedule};
    use crate::history::{Answer, Refusal, Request, State as Seen};

    fn explained(operations: &[Operation]) -> Explained {
        explain(&operations.iter().collect::<Vec<_>>(), 10_000, 0)
    }

    #[test]
    fn accepts_valid_histories() {
        let options = Options::default();
        for history in [fixture::life(), fixture::cancelled()] {
            let search = check(&history, &options);
            assert_eq!((search.violations.len(), search.decided, search.undecided), (0, 1, 0));
        }
    }

    /// Fails if a call may be linearized outside its time interval.
    #[test]
    fn rejects_a_stale_read() {
        let calls = [
            schedule(ID, 100, 105, DUE_MS, 10),
            cancel(ID, 110, 115, GENERATION, 11),
            get(ID, 120, 125, Seen::Scheduled, GENERATION, DUE_MS),
        ];
        assert_eq!(explained(&calls), Explained::No);
    }

    #[test]
    fn accepts_a_read_beside_the_write() {
        let calls = [
            schedule(ID, 100, 105, DUE_MS, 10),
            cancel(ID, 110, 130, GENERATION, 11),
            get(ID, 120, 125, Seen::Scheduled, GENERATION, DUE_MS),
        ];
        assert_eq!(explained(&calls), Explained::Yes);
    }

    #[test]
    fn rejects_scheduled_after_fired() {
        let after = DUE_MS + 10;
        let calls = [
            schedule(ID, 100, 105, DUE_MS, 10),
            get(ID, after, after + 1, Seen::Fired, GENERATION, DUE_MS),
            get(ID, after + 2, after + 3, Seen::Scheduled, GENERATION, DUE_MS),
        ];
        assert_eq!(explained(&calls), Explained::No);
    }

    /// Fails if a trigger may be observed as fired before it is due.
    #[test]
    fn rejects_too_late_before_it_was_due() {
        let refused =
            operation(ID, 110, 115, Request::Cancel { expected_generation: 0 }, Answer::Refused(Refusal::AlreadyFired));
        assert_eq!(explained(&[schedule(ID, 100, 105, DUE_MS, 10), refused]), Explained::No);
    }

    #[test]
    fn a_trigger_may_be_seen_fired_early_by_the_clock_error_and_no_more() {
        let calls =
            [&schedule(ID, 100, 105, DUE_MS, 10), &get(ID, DUE_MS - 70, DUE_MS - 65, Seen::Fired, GENERATION, DUE_MS)];
        assert_eq!([64_000, 65_000].map(|error_us| explain(&calls, 100, error_us)), [Explained::No, Explained::Yes]);
    }

    /// Fails if a cancelled trigger may be rescheduled.
    #[test]
    fn rejects_a_reschedule_after_the_cancellation() {
        let calls = [
            schedule(ID, 100, 105, DUE_MS, 10),
            cancel(ID, 110, 115, GENERATION, 11),
            reschedule(ID, 116, 120, 2 * DUE_MS, 12),
        ];
        assert_eq!(explained(&calls), Explained::No);
    }

    /// Fails if an unknown outcome is always treated as a failure, or always as a success.
    #[test]
    fn an_unknown_outcome_may_be_either() {
        let mut unknown = cancel(ID, 110, 115, GENERATION, 11);
        unknown.outcome = Outcome::Info { reason: "timeout".into() };
        unknown.returned_us = None;
        let scheduled = schedule(ID, 100, 105, DUE_MS, 10);
        for seen in [Seen::Scheduled, Seen::Cancelled] {
            let read = get(ID, 200, 205, seen, GENERATION, DUE_MS);
            assert_eq!(explained(&[scheduled.clone(), unknown.clone(), read]), Explained::Yes);
        }
        // The cancellation cannot take effect and then be undone.
        let calls = [
            scheduled,
            unknown,
            get(ID, 200, 205, Seen::Cancelled, GENERATION, DUE_MS),
            get(ID, 210, 215, Seen::Scheduled, GENERATION, DUE_MS),
        ];
        assert_eq!(explained(&calls), Explained::No);
    }

    /// Fails if a search that reaches a limit counts as a success.
    #[test]
    fn a_search_that_reaches_its_limit_is_undecided() {
        let calls = [schedule(ID, 100, 105, DUE_MS, 10), cancel(ID, 110, 115, GENERATION, 11)];
        assert_eq!(explain(&calls.iter().collect::<Vec<_>>(), 1, 0), Explained::Unknown);
        let mut many = vec![schedule(ID, 100, 105, DUE_MS, 10)];
        many.extend((0..200).map(|at| get(ID, 110 + at, 111 + at, Seen::Scheduled, GENERATION, DUE_MS)));
        assert_eq!(explained(&many), Explained::Unknown);
    }
}
