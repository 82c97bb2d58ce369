//! Records calls with their times and outcomes, for the checkers.

use std::sync::Arc;

use checkers::convert;
use checkers::history::{Answer, Event, FinalRead, History, Key, Operation, Outcome, Refusal, Report, Request, State};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use proto::v1;

use crate::call::Problem;
use crate::caller::Caller;
use crate::worker::{Reported, Sink};
use crate::{Result, clock};

/// Collects a history from many tasks.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Arc<Mutex<History>>);

impl Recorder {
    /// Adds an event.
    pub fn push(&self, event: Event) {
        self.0.lock().push(event);
    }

    /// Returns a copy of the history so far.
    #[must_use]
    pub fn history(&self) -> History {
        self.0.lock().clone()
    }

    /// Calls `look` with the history so far, without copying it.
    pub fn look<T>(&self, look: impl FnOnce(&History) -> T) -> T {
        look(&self.0.lock())
    }
}

impl Sink for Recorder {
    fn delivered(&self, executor: &str, delivery: &v1::Delivery, received_us: i64) {
        self.push(Event::Delivery(convert::delivery(executor, delivery, received_us)));
    }

    fn answered(&self, executor: &str, reported: &Reported, result: &v1::OutcomeResult, answered_us: i64) {
        self.push(Event::Completion(checkers::history::Completion {
            executor: executor.to_owned(),
            trigger: Key::new(&reported.namespace, &reported.id),
            generation: reported.generation,
            attempt: reported.attempt,
            token: convert::token(reported.token.as_ref()),
            report: reported.report,
            verdict: convert::verdict(result.verdict()),
            receipt: result.receipt.as_ref().map(convert::facts),
            answered_us,
        }));
    }
}

/// A client that makes one call at a time, and records each. Its methods fail as [`Caller::call`] does.
#[derive(Debug)]
pub struct Session<'a> {
    pub caller: &'a Caller,
    pub recorder: &'a Recorder,
    /// The client's id in the history.
    pub client: u64,
}

impl Session<'_> {
    /// Schedules a trigger.
    pub async fn schedule(&self, request: v1::ScheduleRequest) -> Result<v1::ScheduleResponse, Problem> {
        let due_ms = match request.when.as_ref().and_then(|when| when.when.as_ref()) {
            Some(v1::when::When::At(at)) => Some(convert::millis(Some(at))),
            _ => None,
        };
        let key = key(&request.namespace, &request.id);
        let content = Some(convert::content(&request.payload, &request.labels));
        let invoked_us = clock::now_us();
        let answer = self.caller.send(request).await;
        let outcome = outcome(&answer, |response| Answer::Scheduled {
            generation: response.generation,
            due_ms: convert::millis(response.due.as_ref()),
            decided: decided(response.receipt.as_ref()),
            replayed: response.replayed,
        });
        self.record(key, Request::Schedule { due_ms, content }, invoked_us, outcome.of_retried_schedule());
        answer
    }

    /// Cancels a trigger, whatever its generation is.
    pub async fn cancel(&self, namespace: &str, id: &str) -> Result<v1::CancelResponse, Problem> {
        let request = v1::CancelRequest {
            namespace: namespace.to_owned(),
            id: id.to_owned(),
            expected_generation: 0,
            request_id: uuid::Uuid::now_v7().to_string(),
        };
        let invoked_us = clock::now_us();
        let answer = self.caller.send(request).await;
        let outcome = outcome(&answer, |response| Answer::Cancelled {
            generation: response.receipt.as_ref().map_or(0, |receipt| receipt.generation),
            decided: decided(response.receipt.as_ref()),
        });
        self.record(key(namespace, id), Request::Cancel { expected_generation: 0 }, invoked_us, outcome);
        answer
    }

    /// Changes a trigger's due time.
    pub async fn reschedule(
        &self,
        namespace: &str,
        id: &str,
        due_ms: i64,
        expected_generation: u64,
    ) -> Result<v1::RescheduleResponse, Problem> {
        let request = v1::RescheduleRequest {
            namespace: namespace.to_owned(),
            id: id.to_owned(),
            when: Some(at(due_ms)),
            expected_generation,
            request_id: uuid::Uuid::now_v7().to_string(),
            allow_past: false,
        };
        let invoked_us = clock::now_us();
        let answer = self.caller.send(request).await;
        let outcome = outcome(&answer, |response| Answer::Rescheduled {
            generation: response.generation,
            due_ms: convert::millis(response.due.as_ref()),
            decided: decided(response.receipt.as_ref()),
        });
        let request = Request::Reschedule { due_ms: Some(due_ms), expected_generation };
        self.record(key(namespace, id), request, invoked_us, outcome);
        answer
    }

    /// Reads a trigger.
    pub async fn get(&self, namespace: &str, id: &str) -> Result<v1::Trigger, Problem> {
        let invoked_us = clock::now_us();
        let answer = get(self.caller, namespace, id).await;
        let outcome = outcome(&answer, |trigger| Answer::Read {
            state: convert::state(trigger.state()),
            generation: trigger.generation,
            due_ms: convert::millis(trigger.due.as_ref()),
        });
        self.record(key(namespace, id), Request::Get, invoked_us, outcome);
        answer
    }

    fn record(&self, trigger: Key, request: Request, invoked_us: i64, outcome: Outcome) {
        let returned_us = match outcome {
            Outcome::Info { .. } => None,
            Outcome::Ok(_) | Outcome::Fail { .. } => Some(clock::now_us()),
        };
        self.recorder.push(Event::Operation(Operation {
            client: self.client,
            trigger,
            request,
            invoked_us,
            returned_us,
            outcome,
        }));
    }
}

/// Converts an absolute due time to the protocol's type.
#[must_use]
pub fn at(due_ms: i64) -> v1::When {
    v1::When { when: Some(v1::when::When::At(clock::timestamp(due_ms))) }
}

/// Builds a simple request for the default namespace. Payload and labels contain the id, so that a mix-up with another
/// trigger is detected.
#[must_use]
pub fn request(id: impl Into<String>, topic: &str, due_ms: i64) -> v1::ScheduleRequest {
    let id = id.into();
    v1::ScheduleRequest {
        namespace: "default".into(),
        payload: format!("payload of {id}").into(),
        labels: [("of".to_owned(), id.clone())].into(),
        id,
        topic: topic.into(),
        when: Some(at(due_ms)),
        ..Default::default()
    }
}

/// Reads a trigger without recording the call.
pub async fn get(caller: &Caller, namespace: &str, id: &str) -> Result<v1::Trigger, Problem> {
    let request = v1::GetRequest { namespace: namespace.to_owned(), id: id.to_owned(), with_history: false };
    let answer = caller.send(request).await?;
    Ok(answer.trigger.unwrap_or_default())
}

/// Reads every trigger in the history, and records its final state. Stops at the first read that fails.
pub async fn final_reads(caller: &Caller, recorder: &Recorder) -> Result<(), Problem> {
    let keys: std::collections::BTreeSet<Key> =
        recorder.look(|history| history.operations.iter().map(|operation| operation.trigger.clone()).collect());
    let mut reads = stream::iter(keys)
        .map(|key| async move {
            match get(caller, &key.namespace, &key.id).await {
                Ok(trigger) => Ok::<FinalRead, Problem>(convert::final_read(&trigger, clock::now_us())),
                Err(problem) if problem.reason == "NOT_FOUND" => Ok(convert::absent(key, clock::now_us())),
                Err(problem) => Err(problem),
            }
        })
        .buffer_unordered(64);
    while let Some(read) = reads.next().await {
        recorder.push(Event::FinalRead(read?));
    }
    Ok(())
}

/// Returns the triggers for which an executor has received a receipt of completion.
#[must_use]
pub fn completed(history: &History) -> std::collections::BTreeSet<&Key> {
    history
        .completions
        .iter()
        .filter(|completion| {
            completion.report == Report::Success
                && completion.receipt.as_ref().is_some_and(|receipt| receipt.outcome == State::Completed)
        })
        .map(|completion| &completion.trigger)
        .collect()
}

/// Counts the acknowledged schedule calls whose trigger is not [`completed`].
#[must_use]
pub fn unfinished(history: &History) -> usize {
    let done = completed(history);
    history
        .operations
        .iter()
        .filter(|operation| {
            matches!(operation.outcome, Outcome::Ok(Answer::Scheduled { .. })) && !done.contains(&operation.trigger)
        })
        .count()
}

fn key(namespace: &str, id: &str) -> Key {
    Key::new(if namespace.is_empty() { "default" } else { namespace }, id)
}

fn decided(receipt: Option<&v1::Receipt>) -> checkers::history::Decided {
    receipt.map_or(checkers::history::Decided { partition: u32::MAX, index: 0 }, convert::decided)
}

fn outcome<T>(answer: &Result<T, Problem>, said: impl FnOnce(&T) -> Answer) -> Outcome {
    match answer {
        Ok(response) => Outcome::Ok(said(response)),
        Err(problem) => match Refusal::from_reason(&problem.reason) {
            Some(refusal) => Outcome::Ok(Answer::Refused(refusal)),
            None if problem.certain => Outcome::Fail { reason: problem.to_string() },
            None => Outcome::Info { reason: problem.to_string() },
        },
    }
}
