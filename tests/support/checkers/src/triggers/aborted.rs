//! An abort is final, and its receipt is true.
//!
//! An aborted generation is not dispatched again, and is never reported as cancelled, completed or dead-lettered. If a
//! receipt states "never delivered", no executor has received it, before or after.

use std::collections::BTreeMap;

use crate::history::{Answer, Facts, History, Key, Outcome, State};
use crate::promise::{Options, Violation};

pub(crate) const PROMISE: &str = "an abort is final and its receipt is true";

/// The evidence of an abort.
struct Abort {
    /// The earliest time at which a client knew of it, in microseconds.
    known_us: i64,
    never_delivered: bool,
}

/// Compares every abort with the deliveries, receipts and final state of its generation.
#[must_use]
pub fn check(history: &History, options: &Options) -> Vec<Violation> {
    let aborts = aborts(history);
    let mut violations = Vec::new();
    let mut report = |trigger: &Key, generation: u64, what: String| {
        let detail = format!("generation {generation} was aborted, but {what}");
        violations.push(Violation { promise: PROMISE, trigger: trigger.clone(), detail });
    };
    for delivery in &history.deliveries {
        let (trigger, generation, executor) = (&delivery.trigger, delivery.generation, &delivery.executor);
        let Some(abort) = aborts.get(&(trigger, generation)) else { continue };
        let after_us = delivery.received_us.saturating_sub(abort.known_us);
        if abort.never_delivered {
            report(trigger, generation, format!("{executor} got it although the receipt states \"never delivered\""));
        } else if after_us > options.in_transit_us + options.held_back_us {
            report(trigger, generation, format!("{executor} got it {after_us} µs later"));
        }
    }
    let cancellations = history.operations.iter().filter_map(|operation| match operation.outcome {
        Outcome::Ok(Answer::Cancelled { generation, .. }) => Some((&operation.trigger, generation, State::Cancelled)),
        _ => None,
    });
    // The receipt of a failed attempt may be older than the abort.
    let ends = receipts(history)
        .filter(|(_, facts, _)| facts.outcome != State::Fired)
        .map(|(trigger, facts, _)| (trigger, facts.generation, facts.outcome));
    let reads = history.final_reads.values().map(|read| (&read.trigger, read.generation, read.state));
    for (trigger, generation, state) in cancellations.chain(ends).chain(reads) {
        if state != State::Aborted && aborts.contains_key(&(trigger, generation)) {
            report(trigger, generation, format!("is also reported as {state:?}"));
        }
    }
    violations
}

/// Returns the aborts that responses and receipts show, by trigger and generation.
fn aborts(history: &History) -> BTreeMap<(&Key, u64), Abort> {
    let responses = history.operations.iter().filter_map(|operation| match operation.outcome {
        Outcome::Ok(Answer::Aborted { generation, never_delivered, .. }) => {
            Some((&operation.trigger, generation, operation.returned_us?, never_delivered))
        }
        _ => None,
    });
    let receipts = receipts(history)
        .filter(|(_, facts, _)| facts.outcome == State::Aborted)
        .map(|(trigger, facts, known_us)| (trigger, facts.generation, known_us, facts.never_delivered));
    let mut aborts = BTreeMap::new();
    for (trigger, generation, known_us, never_delivered) in responses.chain(receipts) {
        let abort = aborts.entry((trigger, generation)).or_insert(Abort { known_us, never_delivered });
        abort.known_us = abort.known_us.min(known_us);
        abort.never_delivered |= never_delivered;
    }
    aborts
}

/// Returns the receipts of reports and final reads, with the time at which each was read.
fn receipts(history: &History) -> impl Iterator<Item = (&Key, &Facts, i64)> {
    let reports = history.completions.iter().filter_map(|c| Some((&c.trigger, c.receipt.as_ref()?, c.answered_us)));
    reports.chain(history.final_reads.values().filter_map(|r| Some((&r.trigger, r.receipt.as_ref()?, r.read_us))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, DUE_MS, GENERATION, ID};
    use crate::history::{Delivery, Event, FinalRead};

    fn violations_with(event: Event) -> usize {
        let mut history = fixture::aborted();
        history.push(event);
        check(&history, &Options { in_transit_us: 1_000, ..Options::default() }).len()
    }

    #[test]
    fn every_checker_accepts_an_aborted_trigger() {
        let verdict = crate::check(&fixture::aborted(), &Options::default());
        assert!(verdict.is_good(), "{verdict}");
    }

    #[test]
    fn rejects_a_delivery_that_was_dispatched_after_the_abort() {
        let delivered = |after_us: i64| {
            let received_us = (DUE_MS + 15) * 1_000 + after_us;
            violations_with(Event::Delivery(Delivery { received_us, ..fixture::delivery(ID, GENERATION, DUE_MS) }))
        };
        assert_eq!((delivered(1_000), delivered(1_001)), (0, 1));
    }

    #[test]
    fn rejects_a_false_claim_of_never_delivered() {
        assert_eq!(violations_with(Event::Operation(fixture::abort(20, true))), 1);
        // The response to the abort may have been lost.
        let facts = Facts { outcome: State::Aborted, never_delivered: true, ..fixture::facts(GENERATION, DUE_MS) };
        let read = FinalRead { receipt: Some(facts), ..fixture::final_read(ID, State::Aborted, GENERATION, DUE_MS) };
        assert_eq!(violations_with(Event::FinalRead(read)), 1);
    }

    #[test]
    fn rejects_any_other_end() {
        for event in [
            Event::Operation(fixture::cancel(ID, DUE_MS + 20, DUE_MS + 25, GENERATION, 26)),
            Event::Completion(fixture::completion(ID, GENERATION, DUE_MS)),
            Event::FinalRead(fixture::final_read(ID, State::Cancelled, GENERATION, DUE_MS)),
            Event::FinalRead(fixture::final_read(ID, State::Fired, GENERATION, DUE_MS)),
        ] {
            assert_eq!(violations_with(event.clone()), 1, "{event:?}");
        }
    }

    #[test]
    fn an_abort_without_a_response_explains_either_end_but_not_both() {
        let explains = |states: &[State]| {
            let mut history = History::default();
            history.push(Event::Operation(fixture::schedule(ID, 100, 105, DUE_MS, 10)));
            let mut abort = fixture::abort(0, false);
            (abort.returned_us, abort.outcome) = (None, Outcome::Info { reason: "timed out".into() });
            history.push(Event::Operation(abort));
            for (at_ms, state) in (DUE_MS + 100..).step_by(10).zip(states) {
                history.push(Event::Operation(fixture::get(ID, at_ms, at_ms + 1, *state, GENERATION, DUE_MS)));
            }
            crate::triggers::search::check(&history, &Options::default()).violations.is_empty()
        };
        assert!(explains(&[State::Cancelled]) && explains(&[State::Fired, State::Aborted]));
        assert!(!explains(&[State::Fired, State::Cancelled]) && !explains(&[State::Aborted, State::Cancelled]));
    }
}
