//! What a caller is answered, in the words of the history.

use checkers::convert;
use checkers::history::{Answer, Decided, Outcome, Refusal, State};
use client::{Error, Repeat};
use scheduler::reply::{Outcome as Standing, Receipt, Reply};

use crate::wire;
use crate::world::Said;

/// What the caller concludes: from the answer, or from what the client's error says of the effect.
pub(super) fn outcome(answer: &Result<Said, Error>) -> Outcome {
    let error = match answer {
        Ok(Said::Decided(reply)) => return Outcome::Ok(answer_of(reply)),
        // No part of the history of triggers.
        Ok(Said::Gift(_)) => return Outcome::Ok(Answer::Refused(Refusal::NotFound)),
        Ok(Said::View(view)) => {
            return Outcome::Ok(match view {
                None => Answer::Refused(Refusal::NotFound),
                Some(view) => Answer::Read {
                    state: state(view.state),
                    generation: view.generation.number(),
                    due_ms: view.due.as_millis() as i64,
                },
            });
        }
        Err(error) => error,
    };
    let reason = error.to_string();
    if let Some(refusal) = error.reason().and_then(|reason| Refusal::from_reason(reason.as_str())) {
        return Outcome::Ok(Answer::Refused(refusal));
    }
    let refused_for_good = matches!(error.reason(), Some(client::Reason::InvalidField | client::Reason::BeyondHorizon));
    match error.repeat() {
        Repeat::NotExecuted => Outcome::Fail { reason },
        Repeat::Never if refused_for_good => Outcome::Fail { reason },
        Repeat::Never | Repeat::MaybeExecuted => Outcome::Info { reason },
    }
}

fn answer_of(reply: &Reply) -> Answer {
    let decided = |receipt: &Receipt| Decided { partition: 0, index: receipt.log_index };
    match reply {
        Reply::Scheduled { receipt, replayed, .. } => Answer::Scheduled {
            generation: receipt.generation.number(),
            due_ms: receipt.due.as_millis() as i64,
            decided: decided(receipt),
            replayed: *replayed,
        },
        Reply::Moved(receipt) if receipt.outcome == Standing::Retrying => {
            Answer::Retrying { generation: receipt.generation.number() }
        }
        Reply::Decided(receipt) if receipt.outcome == Standing::Aborted => Answer::Aborted {
            generation: receipt.generation.number(),
            decided: decided(receipt),
            never_delivered: convert::facts(&wire::receipt(receipt)).never_delivered,
        },
        Reply::Moved(receipt) => Answer::Rescheduled {
            generation: receipt.generation.number(),
            due_ms: receipt.due.as_millis() as i64,
            decided: decided(receipt),
        },
        Reply::Ended(receipt) | Reply::Decided(receipt) => {
            Answer::Cancelled { generation: receipt.generation.number(), decided: decided(receipt) }
        }
        // To settings of topics, which are no part of the history.
        _ => Answer::Refused(Refusal::NotFound),
    }
}

/// A state of the core as the history has it.
#[must_use]
pub fn state(state: Standing) -> State {
    match state {
        Standing::Scheduled => State::Scheduled,
        Standing::Fired | Standing::Retrying => State::Fired,
        Standing::Completed => State::Completed,
        Standing::Cancelled => State::Cancelled,
        Standing::DeadLettered => State::DeadLettered,
        Standing::Aborted => State::Aborted,
    }
}
