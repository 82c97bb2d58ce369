//! Converts stored triggers into the messages that clients read.

use proto::v1;
use scheduler::command::HistoryLevel;
use scheduler::lane::{Class, LaneId, Position};
use scheduler::read::{TriggerHistory, TriggerView};
use scheduler::record::Trigger;
use scheduler::record::history::FailedAttempt;
use scheduler::record::links::TriggerLinks;
use scheduler::reply::TriggerStatus;
use scheduler::time::{Delay, Timestamp};

use super::Partition;
use crate::leadership::dispatch;
use crate::wire::{
    attempt_timing_to_proto, child_counts_to_proto, delay_to_proto, dependency_to_proto, local_time_to_proto,
    receipt_to_proto, timestamp_to_proto, trigger_state_to_proto,
};

/// Converts a trigger, and decrypts its payload and outputs. `delivered` and `progress`, which a running handler
/// reports, are unset, because the rows do not record deliveries.
pub fn trigger_to_proto(partition: &Partition, mut view: TriggerView) -> v1::Trigger {
    let dropped = view.is_dropped();
    let expired = view.is_expired().then_some(true);
    let kept_content = view.history.as_mut().and_then(|history| history.kept_content.take());
    let content = view.content.or(kept_content.map(without_live_state)).unwrap_or_default();
    // A snooze is a postponement by the handler.
    let (snoozes, expired_leases) =
        content.attempt_history.as_ref().map_or((0, 0), |history| (history.snoozes, history.expired_leases));
    let mut unreadable = false;
    let mut decrypt = |stored| {
        partition
            .payload_keyring()
            .decrypt_if_encrypted(&view.namespace, stored)
            .inspect_err(|_| unreadable = true)
            .unwrap_or_default()
    };
    let payload = decrypt(content.payload);
    let output = decrypt(view.output);
    let links = content.links.map(|links| *links).unwrap_or_default();
    let mut dependencies: Vec<_> = links.dependencies.into_iter().map(dependency_to_proto).collect();
    dependencies.iter_mut().for_each(|dependency| dependency.output = decrypt(std::mem::take(&mut dependency.output)));
    let retry = content.retry.map(retry_policy_to_request);
    let late = nonzero_duration(content.dead_letter_lateness_ms)
        .map(|later| v1::LatePolicy { skip_when_later_than: Some(later) });
    let fired = view.receipt.fired.is_some() || !matches!(view.state, TriggerStatus::Scheduled);
    v1::Trigger {
        namespace: view.namespace,
        id: view.id,
        topic: view.topic,
        due: Some(timestamp_to_proto(view.due)),
        requested_due: view.requested_due.map(timestamp_to_proto),
        shard_key: content.shard_key,
        unreadable,
        payload,
        labels: content.labels.into_iter().map(|label| (label.key, label.value)).collect(),
        priority: priority_to_proto(view.first_attempt_class) as i32,
        retry,
        late,
        state: trigger_state_to_proto(view.state) as i32,
        generation: view.generation.number(),
        attempt: view.failed_attempts,
        local_time: content.local_time.map(local_time_to_proto),
        delivered: false,
        created: Some(timestamp_to_proto(view.first_scheduled_at)),
        receipt: fired.then(|| receipt_to_proto(partition.number(), &view.receipt)),
        last_error: view.last_error,
        retry_at: view.retry_at.map(timestamp_to_proto),
        traceparent: content.traceparent,
        depends_on: dependencies.iter().map(|dependency| dependency.id.clone()).collect(),
        ignore_failed_dependencies: links.ignore_failed_dependencies,
        parent: links.parent_id,
        // `former_parent` is the parent of a child that has ended.
        former_parent: Some(view.former_parent).filter(|id| !id.is_empty()),
        // Unlike its current generation, a parent's first one stays the same until it ends.
        first_generation: links.options_as_parent.is_some().then_some(links.first_generation),
        children: links
            .options_as_parent
            .map(|children| v1::Children { wait_for_dead_letters: children.wait_for_dead_letters }),
        concurrency: links.concurrency.map(|rule| v1::Concurrency {
            key: rule.key,
            limit: rule.limit,
            strict: rule.strict,
        }),
        output,
        progress: None,
        blocked: view.blocked_by.map(|blocked| v1::Blocked {
            dependencies: blocked.dependencies,
            children: blocked.waits_for_children,
            key_holders: blocked.concurrency_slot_holder_ids,
        }),
        child_counts: view.child_counts.map(child_counts_to_proto),
        children_left: view.children_left,
        dependencies,
        blocks_others: view.blocks_others,
        expired_leases,
        snoozes,
        dropped,
        expired,
        history: view.history.map(|history| history_to_proto(*history)),
    }
}

/// Removes the parts of a kept row that describe a trigger before its end.
fn without_live_state(trigger: Trigger) -> Trigger {
    let links = trigger.links.map(|links| TriggerLinks { concurrency: links.concurrency, ..TriggerLinks::default() });
    Trigger { links: links.map(Box::new), attempt_history: None, ..trigger }
}

fn history_to_proto(history: TriggerHistory) -> v1::TriggerHistory {
    v1::TriggerHistory {
        kept: history_level_to_proto(history.level).into(),
        failures: history.failures.into_iter().map(failure_to_proto).collect(),
        running: None,
    }
}

fn failure_to_proto(failure: FailedAttempt) -> v1::FailedAttempt {
    let time = Timestamp::from_millis(failure.time_ms);
    v1::FailedAttempt {
        number: failure.number,
        attempt: failure.attempt,
        time: Some(timestamp_to_proto(time)),
        executor: failure.executor,
        error: failure.error,
        dead_lettered: failure.is_dead_lettered,
        timing: attempt_timing_to_proto(failure.delivered_ms.map(Timestamp::from_millis), time),
        requeued: failure.requeued_ms.map(Timestamp::from_millis).map(timestamp_to_proto),
    }
}

pub fn history_level_to_proto(level: HistoryLevel) -> v1::HistoryLevel {
    match level {
        HistoryLevel::None => v1::HistoryLevel::None,
        HistoryLevel::Labels => v1::HistoryLevel::Labels,
        HistoryLevel::Full => v1::HistoryLevel::Full,
    }
}

/// Converts a policy so that a request can repeat it. There, a jitter of 0 would mean that it is not set.
pub fn retry_policy_to_request(retry: scheduler::command::RetryPolicy) -> v1::RetryPolicy {
    v1::RetryPolicy {
        max_attempts: retry.max_attempts,
        initial_backoff: nonzero_duration(retry.initial_backoff_ms),
        max_backoff: nonzero_duration(retry.max_backoff_ms),
        multiplier_percent: retry.multiplier_percent,
        jitter_percent: match retry.jitter_percent_plus_one {
            0 => 0,
            1 => proto::NONE,
            percent_plus_one => percent_plus_one - 1,
        },
    }
}

fn nonzero_duration(ms: u64) -> Option<prost_types::Duration> {
    (ms != 0).then(|| delay_to_proto(Delay::from_millis(ms)))
}

pub fn priority_to_proto(class: Class) -> v1::Priority {
    match class {
        Class::High | Class::HighRetry => v1::Priority::High,
        Class::Low | Class::LowRetry => v1::Priority::Low,
        Class::Normal | Class::Retry | Class::Dead | Class::Blocked => v1::Priority::Normal,
    }
}

impl Partition {
    /// Converts triggers for a client, and asks the dispatcher for `delivered`, `progress` and the running attempt.
    /// Without a dispatcher they are unset.
    pub async fn triggers_to_proto(&self, views: Vec<TriggerView>) -> Vec<v1::Trigger> {
        let may_be_in_flight =
            |view: &TriggerView| matches!(view.state, TriggerStatus::Fired | TriggerStatus::Retrying);
        let rows: Vec<_> =
            views.iter().filter(|view| may_be_in_flight(view)).map(|view| (view.lane, view.position)).collect();
        let may_be_in_flight_flags: Vec<bool> = views.iter().map(may_be_in_flight).collect();
        let mut deliveries = self.delivery_states(rows).await.into_iter();
        let triggers = views.into_iter().map(|view| trigger_to_proto(self, view));
        let with_delivery = triggers.zip(may_be_in_flight_flags).map(|(mut trigger, fired)| {
            let delivery = fired.then(|| deliveries.next()).flatten().unwrap_or_default();
            if let Some(history) = &mut trigger.history {
                history.running = delivery.running.map(|running| v1::RunningAttempt {
                    attempt: running.attempt,
                    executor: running.executor.to_string(),
                    since: Some(timestamp_to_proto(running.since)),
                });
            }
            v1::Trigger { delivered: delivery.is_in_flight, progress: delivery.progress, ..trigger }
        });
        with_delivery.collect()
    }

    /// Asks the dispatcher which of these rows are in flight. Without a dispatcher, the result is empty.
    pub async fn delivery_states(&self, rows: Vec<(LaneId, Position)>) -> Vec<dispatch::DeliveryState> {
        let Some(dispatcher) = self.dispatcher().filter(|_| !rows.is_empty()) else { return Vec::new() };
        // If the term has ended, no delivery is known to be in flight.
        dispatcher
            .send_and_await_reply(self.0.number, |reply| dispatch::DispatchEvent::DeliveryStates { rows, reply })
            .await
            .unwrap_or_default()
    }
}
