//! Converts protocol messages to the records of a history.

use std::collections::BTreeMap;

use proto::v1;

use crate::history::{Decided, Delivery, Facts, FinalRead, Key, ReportVerdict, State, Token};
use crate::triggers::content::checksum;

/// Returns a timestamp in milliseconds since the Unix epoch, or 0 if it is unset.
#[must_use]
pub fn millis(moment: Option<&prost_types::Timestamp>) -> i64 {
    moment.map_or(0, |at| at.seconds.saturating_mul(1_000).saturating_add(i64::from(at.nanos) / 1_000_000))
}

/// Extracts the fields of a receipt that the checkers use.
#[must_use]
pub fn facts(receipt: &v1::Receipt) -> Facts {
    Facts {
        decided: decided(receipt),
        generation: receipt.generation,
        due_ms: millis(receipt.due.as_ref()),
        fired: receipt.fired.as_ref().map(|at| (millis(Some(at)), receipt.fired_index)),
        outcome: match receipt.outcome() {
            v1::Outcome::Unspecified => State::Absent,
            v1::Outcome::Scheduled => State::Scheduled,
            v1::Outcome::Fired | v1::Outcome::Retrying => State::Fired,
            v1::Outcome::Completed => State::Completed,
            v1::Outcome::Cancelled => State::Cancelled,
            v1::Outcome::DeadLettered => State::DeadLettered,
            v1::Outcome::Aborted => State::Aborted,
        },
        executor: receipt.executor.clone(),
        attempt: receipt.attempt,
        never_delivered: receipt.execution() == v1::Execution::NeverDelivered,
    }
}

/// Returns the log position at which a receipt was decided.
#[must_use]
pub fn decided(receipt: &v1::Receipt) -> Decided {
    Decided { partition: receipt.partition, index: receipt.log_index }
}

/// Converts a fencing token. An unset token becomes the lowest one.
#[must_use]
pub fn token(token: Option<&v1::FencingToken>) -> Token {
    token.map_or_else(Token::default, |token| Token { epoch: token.epoch, term: token.term, counter: token.counter })
}

/// Returns the checksum of a message's payload and labels.
#[must_use]
pub fn content(payload: &[u8], labels: &BTreeMap<String, String>) -> u32 {
    checksum(payload, labels.iter().map(|(key, value)| (key.as_str(), value.as_str())))
}

/// Returns the checksum of a trigger's payload and labels, or `None` if they are no longer stored because the trigger
/// has ended or was dropped from the dead letters.
fn kept(trigger: &v1::Trigger) -> Option<u32> {
    let is_kept = match state(trigger.state()) {
        State::Scheduled | State::Fired => true,
        State::DeadLettered => !(trigger.payload.is_empty() && trigger.labels.is_empty()),
        State::Absent | State::Completed | State::Cancelled | State::Aborted => false,
    };
    is_kept.then(|| content(&trigger.payload, &trigger.labels))
}

/// Converts a delivery that `executor` received at `received_us`.
#[must_use]
pub fn delivery(executor: &str, delivery: &v1::Delivery, received_us: i64) -> Delivery {
    Delivery {
        executor: executor.to_owned(),
        trigger: Key::new(&delivery.namespace, &delivery.id),
        generation: delivery.generation,
        attempt: delivery.attempt,
        first: delivery.first,
        token: token(delivery.token.as_ref()),
        partition: delivery.partition,
        due_ms: millis(delivery.due.as_ref()),
        fired_ms: millis(delivery.fired.as_ref()),
        content: Some(content(&delivery.payload, &delivery.labels)),
        received_us,
    }
}

/// Converts the server's verdict on a report.
#[must_use]
pub fn verdict(verdict: v1::OutcomeVerdict) -> ReportVerdict {
    match verdict {
        v1::OutcomeVerdict::Accepted => ReportVerdict::Accepted,
        v1::OutcomeVerdict::AlreadyDecided => ReportVerdict::AlreadyDecided,
        v1::OutcomeVerdict::Superseded => ReportVerdict::Superseded,
        v1::OutcomeVerdict::NotFound => ReportVerdict::NotFound,
        v1::OutcomeVerdict::Error | v1::OutcomeVerdict::Unspecified => ReportVerdict::Error,
    }
}

#[must_use]
pub fn state(state: v1::TriggerState) -> State {
    match state {
        v1::TriggerState::Unspecified => State::Absent,
        v1::TriggerState::Scheduled => State::Scheduled,
        v1::TriggerState::Fired => State::Fired,
        v1::TriggerState::Completed => State::Completed,
        v1::TriggerState::DeadLettered => State::DeadLettered,
        v1::TriggerState::Aborted => State::Aborted,
        v1::TriggerState::Cancelled => State::Cancelled,
    }
}

/// Converts the result of a read made at `read_us`.
#[must_use]
pub fn final_read(trigger: &v1::Trigger, read_us: i64) -> FinalRead {
    FinalRead {
        trigger: Key::new(&trigger.namespace, &trigger.id),
        state: state(trigger.state()),
        topic: trigger.topic.clone(),
        generation: trigger.generation,
        due_ms: millis(trigger.due.as_ref()),
        attempt: trigger.attempt,
        leased: trigger.delivered,
        retry_at_ms: trigger.retry_at.as_ref().map(|at| millis(Some(at))),
        receipt: trigger.receipt.as_ref().map(facts),
        content: kept(trigger),
        read_us,
    }
}

/// Returns the record of a read that found no trigger.
#[must_use]
pub fn absent(trigger: Key, read_us: i64) -> FinalRead {
    FinalRead {
        trigger,
        state: State::Absent,
        topic: String::new(),
        generation: 0,
        due_ms: 0,
        attempt: 0,
        leased: false,
        retry_at_ms: None,
        receipt: None,
        content: None,
        read_us,
    }
}
