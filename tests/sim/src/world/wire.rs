//! Converts between the scheduler's types and the public protocol, as the server does, for the calls that the
//! simulation makes.

use std::time::Duration;

use checkers::triggers::content::checksum;
use client::{Error, Reason, Refusal as Refused};
use commerce_rules::results;
use prost::Message as _;

use crate::world::workloads::links;
use crate::world::{Response, endpoint};
use proto::v1;
use scheduler::command::{FencingToken, Label};
use scheduler::dispatcher::{
    Delivery, ExecutorLeaseRef, ExtendResult, Hello, OutcomeResult, OutcomeVerdict, ReportedOutcome, RetryHints,
    WorkResult,
};
use scheduler::injected_bugs::{self, Bug};
use scheduler::lane::Generation;
use scheduler::record::Trigger;
use scheduler::reply::{Receipt, Refusal, Reply, TriggerStatus as State};
use scheduler::time::{Delay, Timestamp};
use tonic::Code;

/// Converts a timestamp to its message.
#[must_use]
pub fn moment(at: Timestamp) -> prost_types::Timestamp {
    let ms = at.as_millis();
    prost_types::Timestamp { seconds: (ms / 1_000) as i64, nanos: (ms % 1_000) as i32 * 1_000_000 }
}

/// Returns the checksum of the payload and labels of a command or row.
#[must_use]
pub fn content(payload: &[u8], labels: &[Label]) -> u32 {
    checksum(payload, labels.iter().map(|label| (label.key.as_str(), label.value.as_str())))
}

/// Converts a token to its message.
#[must_use]
pub fn token(token: FencingToken) -> v1::FencingToken {
    v1::FencingToken { epoch: token.epoch, term: token.term, counter: token.counter }
}

fn length(delay: Delay) -> prost_types::Duration {
    let ms = delay.as_millis();
    prost_types::Duration { seconds: (ms / 1_000) as i64, nanos: (ms % 1_000) as i32 * 1_000_000 }
}

fn token_of(token: Option<v1::FencingToken>) -> FencingToken {
    token.map_or_else(FencingToken::default, |token| FencingToken {
        epoch: token.epoch,
        term: token.term,
        counter: token.counter,
    })
}

/// Converts a delivery to its message.
#[must_use]
pub fn delivery(delivery: Delivery) -> v1::Delivery {
    let record = Trigger::decode(delivery.row.encoded_trigger.clone()).unwrap_or_default();
    let inherited = delivery.is_in_doubt_only_by_failover(record.attempt_history.as_ref());
    let no_earlier_effect = delivery.has_no_earlier_effect(record.attempt_history.as_ref());
    let Delivery { topic, row, token: fencing, lease_duration: lease, is_certainly_first: first, is_offer, .. } =
        delivery;
    let due = record
        .attempt_history
        .as_ref()
        .map_or(row.position.due, |progress| Timestamp::from_millis(progress.first_due_ms));
    let requested_due = record.requested_due_if_earlier(due).map(moment);
    let idempotency_key = record.idempotency_key(&topic.namespace, &row.id, row.position.generation);
    let (child_counts, dependencies) = (links::child_counts(&record), links::dependencies(&record));
    let shard_key = if record.shard_key.is_empty() { row.id.to_string() } else { record.shard_key };
    let max_run_ms = topic.settings.max_run_ms;
    v1::Delivery {
        namespace: topic.namespace.to_string(),
        id: row.id.to_string(),
        topic: topic.name.to_string(),
        shard_key,
        shard: u32::from(row.shard),
        payload: record.payload,
        labels: record.labels.into_iter().map(|label| (label.key, label.value)).collect(),
        due: Some(moment(due)),
        requested_due,
        fired: Some(moment(row.firing_entry.time)),
        generation: row.position.generation.number(),
        attempt: row.attempt,
        token: Some(token(fencing)),
        lease: Some(length(lease)),
        partition: 0,
        first,
        traceparent: record.traceparent,
        idempotency_key,
        run_alone: row.runs_alone(&topic),
        offer: is_offer,
        drain: delivery.blocks_other_starts,
        max_run_time: (max_run_ms > 0).then(|| length(Delay::from_millis(max_run_ms))),
        created: Some(moment(Timestamp::from_millis(record.created_ms))),
        no_earlier_effect,
        inherited,
        untouched: delivery.is_untouched,
        child_counts,
        dependencies,
        snoozes: Some(row.snoozes),
        last_error: record.attempt_history.map(|history| history.error).unwrap_or_default(),
    }
}

/// Returns the outcome of an internal trigger, whose payload is the command that completes it.
#[must_use]
pub fn run_internal(delivery: Delivery) -> ReportedOutcome {
    let record = Trigger::decode(delivery.row.encoded_trigger.clone()).unwrap_or_default();
    ReportedOutcome {
        sequence: delivery.row.position.generation.number(),
        result: WorkResult::success(record.payload),
        lease: ExecutorLeaseRef {
            namespace: delivery.topic.namespace.clone(),
            id: delivery.row.id,
            generation: delivery.row.position.generation,
            token: delivery.token,
            attempt: delivery.row.attempt,
            progress: None,
        },
    }
}

/// Converts an executor's hello for the dispatcher.
#[must_use]
pub fn hello(hello: v1::Hello) -> Hello {
    Hello {
        executor: hello.executor.into(),
        namespace: hello.namespace.into(),
        topics: hello.topics.into_iter().map(Into::into).collect(),
        in_flight_max: hello.max_in_flight,
        held_leases: hello.held.into_iter().map(held).collect(),
        bytes_max: usize::MAX,
        reduced_initial_credit: hello.credit,
        process_or_poll_id: hello.instance,
        accepts_offers: hello.accepts_offers,
        reports_occupancy: hello.reports_occupancy,
        ..Hello::default()
    }
}

/// Converts a lease from its message.
#[must_use]
pub fn held(lease: v1::HeldLease) -> ExecutorLeaseRef {
    ExecutorLeaseRef {
        namespace: lease.namespace.into(),
        id: lease.id.into(),
        generation: Generation::from_number(lease.generation),
        token: token_of(lease.token),
        attempt: lease.attempt,
        progress: None,
    }
}

/// Converts a lease to its message.
#[must_use]
pub fn lease(lease: ExecutorLeaseRef) -> v1::HeldLease {
    v1::HeldLease {
        namespace: lease.namespace.to_string(),
        id: lease.id.to_string(),
        generation: lease.generation.number(),
        token: Some(token(lease.token)),
        attempt: lease.attempt,
        progress: None,
    }
}

/// Converts the result of a lease extension to its message.
#[must_use]
pub fn extended(extended: ExtendResult) -> v1::ExtendResults {
    v1::ExtendResults {
        extended: extended.extended.into_iter().map(lease).collect(),
        lost: extended.lost.into_iter().map(lease).collect(),
    }
}

/// Converts an executor's report for the dispatcher. Fails, with a description of what is expected, if the server would
/// reject the report.
pub fn outcome(outcome: v1::DeliveryOutcome) -> Result<ReportedOutcome, String> {
    use v1::delivery_outcome::Outcome as Given;
    let result = match outcome.outcome {
        Some(Given::Success(v1::Success { result, output })) => match done(&outcome.id, result)? {
            WorkResult::Success { business_command, is_command_mergeable, .. } => {
                WorkResult::Success { business_command, output, is_command_mergeable }
            }
            other => other,
        },
        Some(Given::Retry(failure)) => {
            let after = failure.retry_after.and_then(|after| Duration::try_from(after).ok()).unwrap_or_default();
            let hints = RetryHints {
                only_lengthens_backoff: failure.at_least,
                needs_no_delay: false,
                no_effect: failure.no_effect,
            };
            WorkResult::Retry { error: failure.error, after: Delay::from_millis(after.as_millis() as u64), hints }
        }
        Some(Given::Fail(failure)) => WorkResult::Fail { error: failure.error },
        Some(Given::Release(_)) if injected_bugs::is_enabled(Bug::ReleaseUsesAttempt) => {
            WorkResult::retry("released".into())
        }
        Some(Given::Release(release)) => WorkResult::Release { no_effect: release.no_effect },
        Some(Given::Snooze(snooze)) => {
            let after = snooze.after.and_then(|after| Duration::try_from(after).ok()).unwrap_or_default();
            let hints = RetryHints {
                only_lengthens_backoff: snooze.cause() == v1::SnoozeCause::Throttled,
                needs_no_delay: snooze.cause() == v1::SnoozeCause::Interrupted,
                no_effect: snooze.no_effect,
            };
            WorkResult::Snooze { reason: snooze.reason, after: Delay::from_millis(after.as_millis() as u64), hints }
        }
        None => WorkResult::Fail { error: String::new() },
    };
    let result = results::convert_if_order_approval(&outcome.id, result);
    Ok(ReportedOutcome {
        sequence: outcome.sequence,
        lease: held(v1::HeldLease {
            namespace: outcome.namespace,
            id: outcome.id,
            generation: outcome.generation,
            token: outcome.token,
            attempt: outcome.attempt,
            progress: None,
        }),
        result,
    })
}

/// Converts the result of a successful handler. In the simulation, the result is the encoded domain command itself.
fn done(trigger: &str, result: Option<prost_types::Any>) -> Result<WorkResult, String> {
    let Some(result) = result else {
        return match results::is_result_required(trigger) {
            true => Err(format!("{trigger}: expected what came of it")),
            false => Ok(WorkResult::success(bytes::Bytes::new())),
        };
    };
    let command = commerce_rules::Command::decode(&result.value[..]).map_err(|error| format!("{trigger}: {error}"))?;
    let kind = command.kind.ok_or_else(|| format!("{trigger}: expected a command"))?;
    results::to_work_result(trigger, kind).map_err(|expected| format!("{trigger}: {expected}"))
}

/// Converts the verdict on a report to its message.
#[must_use]
pub fn result(result: OutcomeResult) -> v1::OutcomeResult {
    let (verdict, error) = match result.verdict {
        OutcomeVerdict::Accepted => (v1::OutcomeVerdict::Accepted, None),
        OutcomeVerdict::AlreadyDecided => (v1::OutcomeVerdict::AlreadyDecided, None),
        OutcomeVerdict::Superseded => (v1::OutcomeVerdict::Superseded, None),
        OutcomeVerdict::NotFound => (v1::OutcomeVerdict::NotFound, None),
        OutcomeVerdict::Refused(refusal) => {
            let code = Code::FailedPrecondition as i32;
            (v1::OutcomeVerdict::Error, Some(proto::RpcStatus { code, message: refusal.to_string(), details: vec![] }))
        }
    };
    v1::OutcomeResult {
        sequence: result.sequence,
        verdict: verdict as i32,
        receipt: result.receipt.as_ref().map(receipt),
        error,
    }
}

/// Converts a receipt to its message.
#[must_use]
pub fn receipt(receipt: &Receipt) -> v1::Receipt {
    v1::Receipt {
        partition: 0,
        log_index: receipt.log_index,
        generation: receipt.generation.number(),
        due: Some(moment(receipt.due)),
        fired: receipt.fired.map(|fired| moment(fired.time)),
        fired_index: receipt.fired.map_or(0, |fired| fired.index),
        outcome: match receipt.outcome {
            State::Scheduled => v1::Outcome::Scheduled,
            State::Fired => v1::Outcome::Fired,
            State::Completed => v1::Outcome::Completed,
            State::Cancelled => v1::Outcome::Cancelled,
            State::DeadLettered => v1::Outcome::DeadLettered,
            State::Retrying => v1::Outcome::Retrying,
            State::Aborted => v1::Outcome::Aborted,
        } as i32,
        execution: match (receipt.outcome, receipt.attempt) {
            (State::Aborted, 0) => v1::Execution::NeverDelivered,
            (State::Aborted, _) => v1::Execution::MayHaveRun,
            _ => v1::Execution::Unspecified,
        } as i32,
        decided: Some(moment(receipt.decided_at)),
        executor: receipt.executor.clone(),
        attempt: receipt.attempt,
        token: receipt.fencing_token.map(token),
        timing: None,
    }
}

/// Converts the reply to a command into the response or error that its caller sees.
pub fn said(reply: Reply) -> Result<Response, Error> {
    match reply {
        // A business rejection is passed on as a reply, which the caller decodes with the domain's types.
        Reply::Refused(Refusal::Business(_)) => Ok(Response::Decided(reply)),
        Reply::Refused(refusal) => Err(refused(&refusal)),
        reply => Ok(Response::Decided(reply)),
    }
}

/// Converts the result of an abort into the response or error that its caller sees.
pub fn aborted(result: OutcomeResult) -> Result<Response, Error> {
    match (result.verdict, result.receipt) {
        (OutcomeVerdict::NotFound, _) => Err(refused(&Refusal::NotFound)),
        (OutcomeVerdict::Refused(refusal), _) => Err(refused(&refusal)),
        (_, Some(receipt)) => Ok(Response::Decided(Reply::OutcomeDecided(receipt))),
        (verdict, None) => panic!("an abort has the verdict {verdict:?} and no receipt"),
    }
}

fn refused(refusal: &Refusal) -> Error {
    let (code, reason) = match refusal {
        Refusal::NotFound => (Code::NotFound, Reason::NotFound),
        Refusal::AlreadyExists(_) | Refusal::IdInOtherTopic(_) => (Code::AlreadyExists, Reason::AlreadyExists),
        Refusal::AlreadyFired(_) | Refusal::IdHasFired(_) => (Code::FailedPrecondition, Reason::AlreadyFired),
        Refusal::AlreadyEnded(_) | Refusal::IdHasEnded(_) => (Code::FailedPrecondition, Reason::AlreadyEnded),
        Refusal::NotDeadLettered(_) => (Code::FailedPrecondition, Reason::NotDeadLettered),
        Refusal::NotRetrying(_) => (Code::FailedPrecondition, Reason::from_wire("NOT_RETRYING")),
        Refusal::VersionMismatch { .. } => (Code::Aborted, Reason::VersionMismatch),
        Refusal::RequestTooOld { .. } => (Code::FailedPrecondition, Reason::RequestTooOld),
        Refusal::BeyondHorizon { .. } => (Code::InvalidArgument, Reason::BeyondHorizon),
        Refusal::StaleTopicVersion { .. } => (Code::Aborted, Reason::TopicVersionStale),
        Refusal::TooManyTopics { .. } | Refusal::TooManyNamespaces { .. } => {
            (Code::FailedPrecondition, Reason::TooManyTopics)
        }
        // The history records no Transact and no link, so their exact reasons do not matter.
        Refusal::Invalid { .. } | Refusal::Operation { .. } | Refusal::Link { .. } => {
            (Code::InvalidArgument, Reason::InvalidField)
        }
        Refusal::Business(_) => (Code::FailedPrecondition, Reason::DomainRefused),
    };
    error(code, reason, refusal.to_string(), None, None)
}

fn error(code: Code, reason: Reason, message: String, leader: Option<usize>, retry_after_ms: Option<u64>) -> Error {
    let metadata = leader.map(|leader| ("leader_endpoint".to_owned(), endpoint(leader))).into_iter().collect();
    let retry_after = retry_after_ms.map(Duration::from_millis);
    Error::Refused(Box::new(Refused { code, reason, message, metadata, fields: vec![], retry_after, receipt: None }))
}

/// Returns the error for a node that is not the leader.
#[must_use]
pub fn not_leader(leader: Option<usize>) -> Error {
    error(Code::Unavailable, Reason::NotLeader, "another node leads".into(), leader, Some(50))
}

/// Returns the error for a leader that cannot reach a majority.
#[must_use]
pub fn no_quorum() -> Error {
    error(Code::Unavailable, Reason::NoQuorum, "no majority of replicas can be reached".into(), None, Some(200))
}

/// Returns the error for a proposal whose leader lost its leadership before the decision.
#[must_use]
pub fn outcome_unknown() -> Error {
    error(Code::Unavailable, Reason::OutcomeUnknown, "leadership was lost".into(), None, Some(50))
}

/// Returns the error for a relative due time while replicated time is held.
#[must_use]
pub fn clock_held() -> Error {
    error(Code::Unavailable, Reason::ClockHeld, "no majority of clocks agrees".into(), None, Some(1_000))
}
