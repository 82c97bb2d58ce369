//! Converts the scheduler's types into response messages.

use proto::admin::v1 as admin;
use proto::v1;
use scheduler::command;
use scheduler::dispatcher::{LateCause, LateTrigger, WorkProgress};
use scheduler::record::links::Dependency;
use scheduler::reply::{ChildCounts, Receipt, Reply, TriggerStatus};
use scheduler::time::Timestamp;

use super::{delay_to_proto, fencing_token_to_proto, timestamp_to_proto};
use crate::error::Error;

/// Converts a receipt: a trigger's outcome, with the log index and time at which it was decided.
pub fn receipt_to_proto(partition: u32, receipt: &Receipt) -> v1::Receipt {
    v1::Receipt {
        partition,
        log_index: receipt.log_index,
        generation: receipt.generation.number(),
        due: Some(timestamp_to_proto(receipt.due)),
        fired: receipt.fired.map(|fired| timestamp_to_proto(fired.time)),
        fired_index: receipt.fired.map_or(0, |fired| fired.index),
        outcome: outcome_to_proto(receipt.outcome) as i32,
        decided: Some(timestamp_to_proto(receipt.decided_at)),
        executor: receipt.executor.clone(),
        attempt: receipt.attempt,
        token: receipt.fencing_token.map(fencing_token_to_proto),
        // An abort records attempt 0 only if the work was certainly never delivered.
        execution: match (receipt.outcome, receipt.attempt) {
            (TriggerStatus::Aborted, 0) => v1::Execution::NeverDelivered,
            (TriggerStatus::Aborted, _) => v1::Execution::MayHaveRun,
            _ => v1::Execution::Unspecified,
        } as i32,
        timing: attempt_timing_to_proto(receipt.delivered_at, receipt.decided_at),
    }
}

/// Returns `None` if the delivery's time is unknown, or if a clock was set back before the outcome.
pub fn attempt_timing_to_proto(delivered_at: Option<Timestamp>, decided_at: Timestamp) -> Option<v1::AttemptTiming> {
    let delivered_at = delivered_at.filter(|delivered_at| *delivered_at <= decided_at)?;
    Some(v1::AttemptTiming {
        delivered: Some(timestamp_to_proto(delivered_at)),
        until_outcome: Some(delay_to_proto(decided_at.saturating_since(delivered_at))),
    })
}

/// Converts the counts of a parent's children. `closed` means that the caller has scheduled all of them.
pub fn child_counts_to_proto(counts: ChildCounts) -> v1::ChildCounts {
    let ChildCounts { closed, pending, completed, failed, cancelled } = counts;
    v1::ChildCounts { closed, total: counts.total(), pending, completed, failed, cancelled }
}

/// Converts the result of a dependency. It does not decrypt the output. `output_omitted` means that the output would
/// have exceeded the dependent trigger's size limit.
pub fn dependency_to_proto(dependency: Dependency) -> v1::Dependency {
    let state = dependency.outcome().map(trigger_state_to_proto).unwrap_or_default() as i32;
    let Dependency { id, output, output_omitted, .. } = dependency;
    v1::Dependency { id, state, output, output_omitted }
}

/// Converts a trigger that was late in a partition that this node led.
pub fn late_trigger_to_proto(node: u64, partition: u32, late: &LateTrigger, within_target: bool) -> admin::LateTrigger {
    let cause = match late.cause {
        LateCause::NoLeader => admin::LateCause::NoLeader,
        LateCause::Consensus => admin::LateCause::Consensus,
        LateCause::DispatchQueue => admin::LateCause::DispatchQueue,
        LateCause::RateLimit => admin::LateCause::RateLimit,
        LateCause::NoCredit => admin::LateCause::NoCredit,
        LateCause::Executor => admin::LateCause::Executor,
    };
    admin::LateTrigger {
        node,
        partition,
        namespace: late.topic.namespace.to_string(),
        topic: late.topic.name.to_string(),
        id: late.id.to_string(),
        due: Some(timestamp_to_proto(late.due)),
        until: Some(timestamp_to_proto(late.lateness_ended_at)),
        late: Some(delay_to_proto(late.lateness_ended_at.saturating_since(late.due))),
        cause: cause as i32,
        detail: late.detail.into(),
        within_target,
    }
}

pub fn progress_to_proto(progress: &WorkProgress) -> v1::Progress {
    v1::Progress { done: progress.done, total: progress.total, message: progress.message.clone() }
}

pub fn local_time_to_proto(local: command::LocalTime) -> v1::LocalTime {
    v1::LocalTime {
        date_time: local.date_time,
        time_zone: local.zone,
        // The policy resolves a local time that a clock change skips or repeats.
        policy: i32::try_from(local.policy).unwrap_or_default(),
        tzdb_version: local.tzdb_version,
    }
}

/// Converts the reply to an accepted Schedule. The reply of any other command is an internal error.
pub fn schedule_response(
    partition: u32,
    namespace: String,
    id: String,
    reply: Reply,
) -> Result<v1::ScheduleResponse, Error> {
    // `replayed` marks a duplicate of an earlier request. `existed` means that the request kept or replaced a trigger
    // with the same id.
    let (stored, replayed, local, existed) = match reply {
        Reply::Scheduled { receipt, replayed, local_time: local } => (receipt, replayed, local, false),
        Reply::KeptOrReplaced { receipt, replayed, local_time: local } => (receipt, replayed, local, true),
        other => return Err(crate::error::unexpected_reply("Schedule", other)),
    };
    Ok(v1::ScheduleResponse {
        namespace,
        id,
        due: Some(timestamp_to_proto(stored.due)),
        generation: stored.generation.number(),
        receipt: Some(receipt_to_proto(partition, &stored)),
        replayed,
        local_time: local.map(local_time_to_proto),
        existed,
        state: trigger_state_to_proto(stored.outcome) as i32,
    })
}

/// Returns the public state for an outcome.
pub fn trigger_state_to_proto(outcome: TriggerStatus) -> v1::TriggerState {
    match outcome {
        TriggerStatus::Scheduled => v1::TriggerState::Scheduled,
        // The API has no state for a trigger that waits for its next attempt. It counts as fired.
        TriggerStatus::Fired | TriggerStatus::Retrying => v1::TriggerState::Fired,
        TriggerStatus::Completed => v1::TriggerState::Completed,
        TriggerStatus::Cancelled => v1::TriggerState::Cancelled,
        TriggerStatus::DeadLettered => v1::TriggerState::DeadLettered,
        TriggerStatus::Aborted => v1::TriggerState::Aborted,
    }
}

fn outcome_to_proto(outcome: TriggerStatus) -> v1::Outcome {
    match outcome {
        TriggerStatus::Scheduled => v1::Outcome::Scheduled,
        TriggerStatus::Fired => v1::Outcome::Fired,
        TriggerStatus::Completed => v1::Outcome::Completed,
        TriggerStatus::Cancelled => v1::Outcome::Cancelled,
        TriggerStatus::DeadLettered => v1::Outcome::DeadLettered,
        TriggerStatus::Retrying => v1::Outcome::Retrying,
        TriggerStatus::Aborted => v1::Outcome::Aborted,
    }
}
