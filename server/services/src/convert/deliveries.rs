//! Converts deliveries, leases and outcomes between the protocol and the dispatcher.

use std::sync::Arc;

use bytes::Bytes;
use node::error::Error;
use node::extension::Extension;
use node::validate::{self, Violations};
use node::wire::{
    DurationBoundsMs, child_counts_to_proto, delay_from_proto, delay_to_proto, dependency_to_proto,
    fencing_token_from_proto, fencing_token_to_proto, receipt_to_proto, status, timestamp_to_proto,
};
use prost::Message;
use proto::v1;
use scheduler::dispatcher::{
    Delivery, ExecutorLeaseRef, OutcomeResult, OutcomeVerdict, ReportedOutcome, RetryHints, WorkProgress, WorkResult,
};
use scheduler::lane::Generation;
use scheduler::record::Trigger;
use scheduler::time::{Delay, Timestamp};

use super::prefix_invalid_field_paths;
use super::requested_delays::{DELAY_MAX, fail_if_delay_too_long};

const DELAY_MAX_MS: u64 = DELAY_MAX.as_secs() * 1_000;
/// The message of a progress report is cut to this many characters.
const PROGRESS_CHARS_MAX: usize = 200;

/// Converts deliveries to messages for an executor.
pub fn deliveries_to_proto(partition: u32, deliveries: Vec<Delivery>) -> impl Iterator<Item = v1::Delivery> {
    deliveries.into_iter().map(move |item| delivery_to_proto(partition, item))
}

fn delivery_to_proto(partition: u32, delivery: Delivery) -> v1::Delivery {
    // The row has been decoded before. If that fails now, the delivery has no content.
    let record = Trigger::decode(delivery.row.encoded_trigger.clone()).unwrap_or_default();
    // `inherited`: only a change of leader makes it uncertain whether the work has run before.
    let inherited = delivery.is_in_doubt_only_by_failover(record.attempt_history.as_ref());
    let no_earlier_effect = delivery.has_no_earlier_effect(record.attempt_history.as_ref());
    let Delivery { topic, row, token: fencing, lease_duration: lease, is_certainly_first: first, is_offer, .. } =
        delivery;
    // The position of a retry has the retry's due time, but the executor gets that of the first attempt.
    let due = record
        .attempt_history
        .as_ref()
        .map_or(row.position.due, |history| Timestamp::from_millis(history.first_due_ms));
    let requested_due = record.requested_due_if_earlier(due).map(timestamp_to_proto);
    let idempotency_key = record.idempotency_key(&topic.namespace, &row.id, row.position.generation);
    let max_run_ms = topic.settings.max_run_ms;
    let shard_key = if record.shard_key.is_empty() { row.id.to_string() } else { record.shard_key };
    let (counts, dependencies) = match record.links {
        Some(links) => (
            links.final_child_counts.map(child_counts_to_proto),
            links.dependencies.into_iter().map(dependency_to_proto).collect(),
        ),
        None => (None, Vec::new()),
    };
    let last_error = record.attempt_history.map(|history| history.error).unwrap_or_default();
    v1::Delivery {
        namespace: topic.namespace.to_string(),
        id: row.id.to_string(),
        topic: topic.name.to_string(),
        shard_key,
        shard: u32::from(row.shard),
        payload: record.payload,
        labels: record.labels.into_iter().map(|label| (label.key, label.value)).collect(),
        due: Some(timestamp_to_proto(due)),
        requested_due,
        fired: Some(timestamp_to_proto(row.firing_entry.time)),
        generation: row.position.generation.number(),
        attempt: row.attempt,
        token: Some(fencing_token_to_proto(fencing)),
        lease: Some(delay_to_proto(lease)),
        partition,
        first,
        traceparent: record.traceparent,
        idempotency_key,
        // A trigger whose leases keep expiring may be crashing its executor, so it runs without other jobs.
        run_alone: row.runs_alone(&topic),
        offer: is_offer,
        drain: delivery.blocks_other_starts,
        max_run_time: (max_run_ms > 0).then(|| delay_to_proto(Delay::from_millis(max_run_ms))),
        created: Some(timestamp_to_proto(Timestamp::from_millis(record.created_ms))),
        no_earlier_effect,
        inherited,
        untouched: delivery.is_untouched,
        child_counts: counts,
        dependencies,
        snoozes: Some(row.snoozes),
        last_error,
    }
}

/// Validates a lease that an executor sent. `field` is its path in the request.
pub fn parse_lease(lease: v1::HeldLease, field: &str) -> Result<ExecutorLeaseRef, Error> {
    check_lease(lease).map_err(|error| prefix_invalid_field_paths(&format!("{field}."), error))
}

fn check_lease(lease: v1::HeldLease) -> Result<ExecutorLeaseRef, Error> {
    let mut v = Violations::new();
    let namespace = v.check_namespace_or_default("namespace", lease.namespace);
    v.check_trigger_id("id", &lease.id);
    v.require(lease.token.is_some(), "token", || "expected the token of the delivery, got none".into());
    v.require(lease.attempt > 0, "attempt", || "expected the attempt of the delivery, from 1".into());
    v.into_result(ExecutorLeaseRef {
        namespace: namespace.into(),
        id: lease.id.into(),
        generation: Generation::from_number(lease.generation),
        token: lease.token.map(fencing_token_from_proto).unwrap_or_default(),
        attempt: lease.attempt,
        progress: lease.progress.map(progress_from_proto),
    })
}

fn progress_from_proto(v1::Progress { done, total, message }: v1::Progress) -> Arc<WorkProgress> {
    Arc::new(WorkProgress { done, total, message: message.chars().take(PROGRESS_CHARS_MAX).collect() })
}

/// Converts a lease to its message in a response, which has no progress.
pub fn lease_to_proto_without_progress(lease: ExecutorLeaseRef) -> v1::HeldLease {
    v1::HeldLease {
        namespace: lease.namespace.to_string(),
        id: lease.id.to_string(),
        generation: lease.generation.number(),
        token: Some(fencing_token_to_proto(lease.token)),
        attempt: lease.attempt,
        progress: None,
    }
}

/// Validates an outcome that an executor reported. The returned outcome has the sequence number `sequence`, but an
/// error names the executor's own number.
pub fn parse_outcome(
    extension: &dyn Extension,
    mut outcome: v1::DeliveryOutcome,
    sequence: u64,
    feature_level: u32,
) -> Result<ReportedOutcome, Error> {
    let reported_sequence = outcome.sequence;
    outcome.outcome = outcome.outcome.map(|given| fail_if_delay_too_long(given, feature_level));
    check_outcome(extension, outcome, sequence)
        .map_err(|error| prefix_invalid_field_paths(&format!("outcomes[{reported_sequence}]."), error))
}

fn check_outcome(
    extension: &dyn Extension,
    outcome: v1::DeliveryOutcome,
    sequence: u64,
) -> Result<ReportedOutcome, Error> {
    let lease = check_lease(v1::HeldLease {
        namespace: outcome.namespace,
        id: outcome.id,
        generation: outcome.generation,
        token: outcome.token,
        attempt: outcome.attempt,
        progress: None,
    })?;
    use v1::delivery_outcome::Outcome as ProtoOutcome;
    let mut v = Violations::new();
    let owner = extension.owned_trigger(&lease.id);
    let mut result = match outcome.outcome {
        Some(ProtoOutcome::Success(success)) => {
            if let (None, Some(owner)) = (&success.result, owner)
                && let Err(reason) = owner.check_success_without_result(&lease.id)
            {
                v.push("success.result", format!("expected a result: {reason}"));
            }
            let business_result = success.result.map(|result| extension.decode_result(&lease.id, &result)).transpose();
            let business_result = business_result.unwrap_or_else(|violation| {
                v.push("success.result", violation);
                None
            });
            // The triggers of records keep no output, because an erasure of personal data would not reach it.
            let keeps_output = !success.output.is_empty() && owner.is_none();
            let output = if keeps_output { success.output } else { Bytes::new() };
            v.check_payload("success.output", &output);
            business_result.unwrap_or(WorkResult::Success {
                business_command: Bytes::new(),
                output,
                is_command_mergeable: false,
            })
        }
        Some(ProtoOutcome::Retry(failure)) => {
            let after = failure.retry_after.map(|duration| {
                delay_from_proto(&mut v, "retry.retry_after", &duration, DurationBoundsMs(0, DELAY_MAX_MS))
            });
            let hints = RetryHints {
                only_lengthens_backoff: failure.at_least,
                needs_no_delay: false,
                no_effect: failure.no_effect,
            };
            WorkResult::Retry {
                error: validate::truncate_error(failure.error),
                after: after.unwrap_or(Delay::ZERO),
                hints,
            }
        }
        Some(ProtoOutcome::Fail(failure)) => WorkResult::Fail { error: validate::truncate_error(failure.error) },
        // The executor returns the lease.
        Some(ProtoOutcome::Release(release)) => WorkResult::Release { no_effect: release.no_effect },
        Some(ProtoOutcome::Snooze(snooze)) => {
            let after = delay_from_proto(
                &mut v,
                "snooze.after",
                &snooze.after.unwrap_or_default(),
                DurationBoundsMs(1, DELAY_MAX_MS),
            );
            let cause = snooze.cause();
            let hints = RetryHints {
                only_lengthens_backoff: cause == v1::SnoozeCause::Throttled,
                needs_no_delay: cause == v1::SnoozeCause::Interrupted,
                no_effect: snooze.no_effect,
            };
            let reason =
                if snooze.reason.is_empty() { "snoozed".to_owned() } else { validate::truncate_error(snooze.reason) };
            match owner {
                // Older built-in handlers give no cause. They detect a possible duplicate by the attempt
                // number, so their snooze has to count as an attempt.
                Some(_) if cause == v1::SnoozeCause::Unspecified => WorkResult::Retry { error: reason, after, hints },
                _ => WorkResult::Snooze { reason, after, hints },
            }
        }
        None => {
            v.push("outcome", "expected one of success, retry, fail, release, snooze, got none");
            WorkResult::Fail { error: String::new() }
        }
    };
    if let Some(owner) = owner {
        result = owner.convert_outcome(&lease.id, result);
    }
    v.into_result(ReportedOutcome { sequence, lease, result })
}

/// Converts the results of outcomes to messages for an executor.
pub fn outcome_results_to_proto(
    partition: u32,
    results: Vec<OutcomeResult>,
) -> impl Iterator<Item = v1::OutcomeResult> {
    results.into_iter().map(move |result| outcome_result_to_proto(partition, result))
}

fn outcome_result_to_proto(partition: u32, result: OutcomeResult) -> v1::OutcomeResult {
    let (verdict, error) = match result.verdict {
        OutcomeVerdict::Accepted => (v1::OutcomeVerdict::Accepted, None),
        OutcomeVerdict::AlreadyDecided => (v1::OutcomeVerdict::AlreadyDecided, None),
        OutcomeVerdict::Superseded => (v1::OutcomeVerdict::Superseded, None),
        OutcomeVerdict::NotFound => (v1::OutcomeVerdict::NotFound, None),
        OutcomeVerdict::Refused(refusal) => (
            v1::OutcomeVerdict::Error,
            Some(node::partition::commands::decode_business_error(Error::Refused { partition, refusal })),
        ),
    };
    v1::OutcomeResult {
        sequence: result.sequence,
        verdict: verdict as i32,
        receipt: result.receipt.map(|stored| receipt_to_proto(partition, &stored)),
        error: error.map(status::to_status_proto),
    }
}

/// Returns the result for an outcome that was rejected, or did not reach the leader.
pub fn outcome_error_result(sequence: u64, error: Error) -> v1::OutcomeResult {
    v1::OutcomeResult {
        sequence,
        verdict: v1::OutcomeVerdict::Error as i32,
        receipt: None,
        error: Some(status::to_status_proto(error)),
    }
}
