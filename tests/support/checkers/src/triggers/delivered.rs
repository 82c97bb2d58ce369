//! Checks that a completed trigger was delivered, and is not delivered again after its completion.
//!
//! An executor cannot report work that it never received, and a leader that has applied a completion has nothing left
//! to dispatch. Only deliveries that were in flight at that time may still arrive.

use std::collections::BTreeMap;

use crate::history::{History, Key, Report, ReportVerdict, State};
use crate::promise::{Options, Violation};

pub(crate) const PROMISE: &str = "completed after a delivery, not delivered after that";

/// Compares completions (accepted reports and final reads) with the deliveries of the same generation.
#[must_use]
pub fn check(history: &History, options: &Options) -> Vec<Violation> {
    // The time of the last delivery of each generation.
    let mut delivered: BTreeMap<(&Key, u64), i64> = BTreeMap::new();
    for delivery in &history.deliveries {
        let last = delivered.entry((&delivery.trigger, delivery.generation)).or_insert(delivery.received_us);
        *last = (*last).max(delivery.received_us);
    }
    let mut violations = Vec::new();
    let mut report = |trigger: &Key, detail: String| {
        violations.push(Violation { promise: PROMISE, trigger: trigger.clone(), detail });
    };
    for read in history.final_reads.values().filter(|read| read.state == State::Completed) {
        if !delivered.contains_key(&(&read.trigger, read.generation)) {
            report(&read.trigger, format!("generation {} is completed, but was never delivered", read.generation));
        }
    }
    let bound_us = options.in_transit_us + options.held_back_us;
    for completion in &history.completions {
        if completion.verdict != ReportVerdict::Accepted || completion.report != Report::Success {
            continue;
        }
        let (trigger, generation) = (&completion.trigger, completion.generation);
        match delivered.get(&(trigger, generation)) {
            None => report(trigger, format!("generation {generation} was completed without a delivery")),
            Some(last) if last - completion.answered_us > bound_us => {
                let after_ms = (last - completion.answered_us) / 1_000;
                report(trigger, format!("generation {generation} was delivered {after_ms} ms after it was completed"));
            }
            Some(_) => {}
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, DUE_MS, GENERATION, ID};
    use crate::history::{Delivery, Event};

    fn broken(history: &History, held_back_us: i64) -> usize {
        check(history, &Options { held_back_us, ..Options::default() }).len()
    }

    #[test]
    fn accepts_valid_histories() {
        assert_eq!((broken(&fixture::life(), 0), broken(&fixture::cancelled(), 0)), (0, 0));
    }

    /// Fails if a report or a final read is accepted without a delivery of the same generation.
    #[test]
    fn rejects_a_completion_without_a_delivery() {
        let mut history = fixture::life();
        history.deliveries[0].generation += 1;
        assert_eq!(broken(&history, 0), 2);
        history.completions.clear();
        assert_eq!(broken(&history, 0), 1);
    }

    /// Fails if deliveries after a completion have no time limit, or if an in-flight delivery counts as a violation.
    #[test]
    fn rejects_a_delivery_long_after_the_completion() {
        let again = |later_ms: i64| {
            let mut history = fixture::life();
            let received_us = history.completions[0].answered_us + later_ms * 1_000;
            history.push(Event::Delivery(Delivery { received_us, ..fixture::delivery(ID, GENERATION, DUE_MS) }));
            history
        };
        assert_eq!((broken(&again(4_000), 0), broken(&again(6_000), 0)), (0, 1));
        assert_eq!((broken(&again(6_000), 2_000_000), broken(&again(8_000), 2_000_000)), (0, 1));
    }
}
