//! Converts responses to the outcomes of a history.

use checkers::convert;
use checkers::history::{Answer, Decided, Outcome, Refusal, State};
use client::{Error, Repeat};
use scheduler::reply::{Receipt, Reply, TriggerStatus as Standing};

use crate::world::{Response, wire};

/// Returns the outcome of a call. For an error, it depends on whether the client reports that the call may have run.
pub(super) fn outcome(answer: &Result<Response, Error>) -> Outcome {
    let error = match answer {
        Ok(Response::Decided(reply)) => return Outcome::Ok(answer_of(reply)),
        // Gift reads are not part of the trigger history, so this value is a placeholder.
        Ok(Response::Gift(_)) => return Outcome::Ok(Answer::Refused(Refusal::NotFound)),
        Ok(Response::View(view)) => {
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
        Reply::OutcomeDecided(receipt) if receipt.outcome == Standing::Aborted => Answer::Aborted {
            generation: receipt.generation.number(),
            decided: decided(receipt),
            never_delivered: convert::facts(&wire::receipt(receipt)).never_delivered,
        },
        Reply::Moved(receipt) => Answer::Rescheduled {
            generation: receipt.generation.number(),
            due_ms: receipt.due.as_millis() as i64,
            decided: decided(receipt),
        },
        Reply::Ended(receipt) | Reply::OutcomeDecided(receipt) => {
            Answer::Cancelled { generation: receipt.generation.number(), decided: decided(receipt) }
        }
        // Replies to topic settings are not part of the history, so this value is a placeholder.
        _ => Answer::Refused(Refusal::NotFound),
    }
}

/// Converts the scheduler's trigger state to the history's.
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
