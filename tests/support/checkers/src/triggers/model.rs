//! A sequential model of one trigger, written from the protocol and not from the implementation.
//!
//! A trigger fires, completes or is dead-lettered without any call from the client. A response may therefore show a
//! later state than the previous response did, but never an earlier one. Requeueing a dead letter is not modelled.

use crate::history::{Answer, Operation, Outcome, Refusal, Request, State as Seen};

/// The state of one trigger, as far as its callers can observe it.
///
/// A generation is `None` if the operation that created it got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum State {
    /// Never scheduled.
    Absent,
    /// Waiting, or fired without any caller having observed that.
    Waiting {
        generation: Option<u64>,
        due_ms: Option<i64>,
    },
    /// Observed as fired.
    Fired {
        generation: Option<u64>,
    },
    /// Observed as completed or dead-lettered.
    Ended {
        generation: Option<u64>,
    },
    Cancelled {
        generation: Option<u64>,
    },
    Aborted {
        generation: Option<u64>,
    },
    /// Cancelled or aborted, by an abort that got no response.
    Stopped {
        generation: Option<u64>,
    },
}

impl State {
    fn generation(self) -> Option<u64> {
        match self {
            Self::Absent => None,
            Self::Waiting { generation, .. }
            | Self::Fired { generation }
            | Self::Ended { generation }
            | Self::Cancelled { generation }
            | Self::Aborted { generation }
            | Self::Stopped { generation } => generation,
        }
    }
}

/// Returns the state after `operation` takes effect in `state`, or `None` if its response is impossible in that state.
///
/// An operation without a response is applied if it can be. Replicated time may be up to `clock_error_us` ahead of the
/// recorder's clock.
#[must_use]
pub fn step(state: State, operation: &Operation, clock_error_us: i64) -> Option<State> {
    match &operation.outcome {
        Outcome::Ok(answer) => answered(state, operation, answer, can_be_due(state, operation, clock_error_us)),
        Outcome::Fail { .. } => None,
        Outcome::Info { .. } => unanswered(state, &operation.request),
    }
}

fn answered(state: State, operation: &Operation, answer: &Answer, is_due: bool) -> Option<State> {
    let request = &operation.request;
    match answer {
        Answer::Scheduled { generation, due_ms, replayed, .. } => match state {
            State::Absent => Some(State::Waiting { generation: Some(*generation), due_ms: Some(*due_ms) }),
            // A duplicate request gets the original response, whatever has happened to the trigger since.
            _ if *replayed => state.generation().is_none_or(|now| *generation <= now).then_some(state),
            _ => None,
        },
        Answer::Cancelled { generation, .. } => match state {
            State::Waiting { generation: now, .. }
            | State::Cancelled { generation: now }
            | State::Stopped { generation: now }
                if same(now, *generation) && expected(request, *generation) =>
            {
                Some(State::Cancelled { generation: Some(*generation) })
            }
            _ => None,
        },
        Answer::Aborted { generation, .. } => {
            let can_abort = match state {
                State::Waiting { .. } => is_due,
                State::Fired { .. } | State::Aborted { .. } | State::Stopped { .. } => true,
                State::Absent | State::Ended { .. } | State::Cancelled { .. } => false,
            };
            let is_same = same(state.generation(), *generation) && expected(request, *generation);
            (can_abort && is_same).then_some(State::Aborted { generation: Some(*generation) })
        }
        Answer::Retrying { generation } => {
            read(state, is_due, Seen::Fired, *generation, 0).filter(|_| expected(request, *generation))
        }
        Answer::Rescheduled { generation, due_ms, .. } => {
            let due_ms = Some(*due_ms);
            moved(state, request, *generation, due_ms)
        }
        Answer::Started { generation, .. } => moved(state, request, *generation, None),
        Answer::Read { state: seen, generation, due_ms } => read(state, is_due, *seen, *generation, *due_ms),
        Answer::Refused(refusal) => refused(state, operation, *refusal, is_due),
    }
}

fn moved(state: State, request: &Request, generation: u64, due_ms: Option<i64>) -> Option<State> {
    match state {
        State::Waiting { generation: now, .. } if now.is_none_or(|now| now < generation && expected(request, now)) => {
            Some(State::Waiting { generation: Some(generation), due_ms })
        }
        _ => None,
    }
}

fn read(state: State, is_due: bool, seen: Seen, generation: u64, due_ms: i64) -> Option<State> {
    let version = Some(generation);
    match seen {
        Seen::Absent => (state == State::Absent).then_some(state),
        Seen::Scheduled => match state {
            State::Waiting { generation: now, due_ms: due }
                if same(now, generation) && due.is_none_or(|due| due == due_ms) =>
            {
                Some(State::Waiting { generation: version, due_ms: Some(due_ms) })
            }
            _ => None,
        },
        Seen::Fired => match state {
            State::Waiting { generation: now, .. } if same(now, generation) && is_due => {
                Some(State::Fired { generation: version })
            }
            State::Fired { generation: now } if same(now, generation) => Some(State::Fired { generation: version }),
            _ => None,
        },
        Seen::Completed | Seen::DeadLettered => match state {
            State::Waiting { generation: now, .. } if same(now, generation) && is_due => {
                Some(State::Ended { generation: version })
            }
            State::Fired { generation: now } | State::Ended { generation: now } if same(now, generation) => {
                Some(State::Ended { generation: version })
            }
            _ => None,
        },
        Seen::Cancelled => match state {
            State::Cancelled { generation: now } | State::Stopped { generation: now } if same(now, generation) => {
                Some(State::Cancelled { generation: version })
            }
            _ => None,
        },
        Seen::Aborted => match state {
            State::Aborted { generation: now } | State::Stopped { generation: now } if same(now, generation) => {
                Some(State::Aborted { generation: version })
            }
            _ => None,
        },
    }
}

fn refused(state: State, operation: &Operation, refusal: Refusal, is_due: bool) -> Option<State> {
    let generation = state.generation();
    match refusal {
        Refusal::NotFound => (state == State::Absent).then_some(state),
        Refusal::AlreadyExists => (state != State::Absent).then_some(state),
        Refusal::AlreadyFired => match state {
            State::Waiting { .. } if is_due => Some(State::Fired { generation }),
            State::Fired { .. } | State::Ended { .. } => Some(state),
            _ => None,
        },
        Refusal::AlreadyEnded => match state {
            State::Waiting { .. } if is_due => Some(State::Ended { generation }),
            State::Fired { .. } => Some(State::Ended { generation }),
            State::Ended { .. } => Some(state),
            // An abort of such a trigger succeeds.
            State::Cancelled { .. } | State::Aborted { .. } | State::Stopped { .. } => {
                (!matches!(operation.request, Request::Abort { .. })).then_some(state)
            }
            _ => None,
        },
        Refusal::NotRetrying => matches!(state, State::Waiting { .. } | State::Fired { .. }).then_some(state),
        Refusal::VersionMismatch => {
            let differs = generation.is_none_or(|now| !expected(&operation.request, now));
            (state != State::Absent && differs).then_some(state)
        }
    }
}

fn unanswered(state: State, request: &Request) -> Option<State> {
    match (request, state) {
        (Request::Schedule { due_ms, .. }, State::Absent) => Some(State::Waiting { generation: None, due_ms: *due_ms }),
        (Request::Cancel { .. }, State::Waiting { generation, .. }) => Some(State::Cancelled { generation }),
        (Request::Reschedule { due_ms, .. }, State::Waiting { .. }) => {
            Some(State::Waiting { generation: None, due_ms: *due_ms })
        }
        (Request::Abort { .. }, State::Waiting { generation, .. }) => Some(State::Stopped { generation }),
        (Request::Abort { .. }, State::Fired { generation }) => Some(State::Aborted { generation }),
        (Request::RunNow { .. }, State::Waiting { .. }) => Some(State::Waiting { generation: None, due_ms: None }),
        _ => None,
    }
}

/// Compares generations. An unknown generation matches any.
fn same(now: Option<u64>, generation: u64) -> bool {
    now.is_none_or(|now| now == generation)
}

/// Returns whether the request's expected generation, if it has one, matches `generation`.
fn expected(request: &Request, generation: u64) -> bool {
    match request {
        Request::Cancel { expected_generation }
        | Request::Reschedule { expected_generation, .. }
        | Request::Abort { expected_generation }
        | Request::RetryNow { expected_generation }
        | Request::RunNow { expected_generation } => *expected_generation == 0 || *expected_generation == generation,
        Request::Schedule { .. } | Request::Get => true,
    }
}

/// Returns whether the trigger may have been due before the operation returned.
fn can_be_due(state: State, operation: &Operation, clock_error_us: i64) -> bool {
    match (state, operation.returned_us) {
        (State::Waiting { due_ms: Some(due_ms), .. }, Some(returned_us)) => {
            due_ms <= returned_us.saturating_add(clock_error_us) / 1_000
        }
        _ => true,
    }
}
