//! Converts the settings of a topic to its message.

use node::partition::triggers::history_level_to_proto;
use node::wire::delay_to_proto;
use proto::v1;
use scheduler::command::TopicSettings;
use scheduler::time::Delay;

/// Returns the message for a topic, without its counts, the details of its pause, its lateness `target`, its
/// `retry_source`, and the `unconfirmed` partitions, which are those that did not respond.
pub fn topic_to_proto(namespace: String, name: String, settings: &TopicSettings, version: u64) -> v1::Topic {
    let ms = |ms: u64| Some(delay_to_proto(Delay::from_millis(ms)));
    v1::Topic {
        namespace,
        name,
        limits: Some(v1::TopicLimits {
            lease: ms(settings.lease_ms),
            retry: settings.retry.map(|retry| v1::RetryPolicy {
                max_attempts: retry.max_attempts,
                initial_backoff: ms(retry.initial_backoff_ms),
                max_backoff: ms(retry.max_backoff_ms),
                multiplier_percent: retry.multiplier_percent,
                jitter_percent: retry.jitter_percent_plus_one.saturating_sub(1),
            }),
            // The settings named `_total` are the limits of all partitions together.
            rate_per_second: Some(settings.rate_per_second_total),
            max_concurrency: Some(settings.concurrency_total),
            retention: ms(settings.retention_ms),
            max_run_time: ms(settings.max_run_ms).filter(|_| settings.max_run_ms > 0),
            history: Some(history_level_to_proto(settings.history()).into()),
            skip_when_later_than: ms(settings.deadline_ms).filter(|_| settings.deadline_ms > 0),
        }),
        paused: settings.paused,
        version,
        counts: None,
        pause: None,
        target: None,
        retry_source: String::new(),
        max_concurrency_in_force: settings.concurrency_total,
        unconfirmed: Vec::new(),
    }
}
