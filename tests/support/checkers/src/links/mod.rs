//! Checks dependencies, parents and concurrency keys.
//!
//! [`model`] follows the log, and compares every linked trigger with a model after each entry. [`receipts`] needs only
//! what clients see, so it also works on real processes.
//!
//! A handler may outlive its lease or an abort. So both judge when a trigger fires and ends, not when its handlers run.

pub mod model;
pub mod receipts;
#[cfg(test)]
mod tests;

use proto::v1::{self, TriggerState};

use crate::history::Token;

/// A trigger fires only after its dependencies and children, and receives their true results.
pub const WAITS: &str = "never before its dependencies or children";
/// At most `limit` triggers of a key hold a slot, and none passes an earlier one.
pub const LIMIT: &str = "never above the limit, and in order";
/// A trigger goes on as soon as its links allow it.
pub const GOES_ON: &str = "never blocked without an obstacle";
pub const PROMISES: [&str; 3] = [WAITS, LIMIT, GOES_ON];

/// The part of an id that makes its handler set an output.
pub const WITH_OUTPUT: &str = "-output";

/// Returns the output that a handler must set. It differs between deliveries, so it shows which one decided.
#[must_use]
pub fn output(id: &str, token: Token) -> Vec<u8> {
    if id.contains(WITH_OUTPUT) { format!("{id} {} {}", token.term, token.counter).into() } else { Vec::new() }
}

/// Counts children by their states. Any state before the end counts as pending.
fn counts(closed: bool, children: impl Iterator<Item = TriggerState>) -> v1::ChildCounts {
    let mut counts = v1::ChildCounts { closed, ..Default::default() };
    for state in children {
        counts.total += 1;
        match state {
            TriggerState::Completed => counts.completed += 1,
            TriggerState::DeadLettered => counts.failed += 1,
            TriggerState::Cancelled | TriggerState::Aborted => counts.cancelled += 1,
            _ => counts.pending += 1,
        }
    }
    counts
}

fn result(id: &str, state: TriggerState, output: Vec<u8>) -> v1::Dependency {
    v1::Dependency { id: id.to_owned(), state: state.into(), output: output.into(), output_omitted: false }
}
