//! Validates the fields of commands. The server validates requests first, but apply does not rely on that.
//!
//! Most functions are named for the field that they validate, as in `check::namespace`. `level` is the feature level in
//! force.

use crate::command::{
    DeliveryRef, Label, Links, LocalTime, RetryPolicy, Schedule, TopicSettings, When, encrypted_payload,
};
use crate::lane::Class;
use crate::reply::Refusal;
use crate::upgrade::ApplyRule;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Error texts are truncated to this many characters.
const ERROR_CHARS_MAX: usize = 1_024;

fn require(is_valid: bool, field: &'static str, expected: &'static str) -> Result<(), Refusal> {
    if is_valid { Ok(()) } else { Err(Refusal::Invalid { field, expected }) }
}

fn has_at_most_chars(text: &str, max: usize) -> bool {
    text.len() <= max || text.chars().count() <= max
}

/// Validates a Schedule, and returns its class and due time.
pub(super) fn schedule(command: &Schedule, level: u32) -> Result<(Class, When), Refusal> {
    namespace_id_and_topic(&command.namespace, &command.id, &command.topic)?;
    let payload_bytes = if !ApplyRule::LimitPlaintextSize.applies_at(level) {
        command.payload.len()
    } else {
        encrypted_payload::plaintext_len(&command.payload)
    };
    sizes(&command.shard_key, payload_bytes, command.labels.len())?;
    labels(&command.labels)?;
    let class = Class::from_priority(command.priority)
        .ok_or(Refusal::Invalid { field: "priority", expected: "high, normal or low" })?;
    if let Some(policy) = &command.retry {
        // `true`: a trigger may leave fields at 0, to inherit them from its topic.
        retry_policy(policy, true)?;
    }
    let lateness_max_ms = command.dead_letter_lateness_ms;
    require(
        lateness_max_ms == 0 || (1_000..=30 * DAY_MS).contains(&lateness_max_ms),
        "late.skip_when_later_than",
        "1 s..30 d",
    )?;
    local_time(command.local_time.as_ref())?;
    traceparent(&command.traceparent)?;
    if let Some(requested_links) = command.links.as_deref().filter(|_| ApplyRule::TriggerLinks.applies_at(level)) {
        links(&command.id, requested_links)?;
    }
    Ok((class, when(command.when)?))
}

pub(super) fn namespace_id_and_topic(namespace_name: &str, id: &str, topic: &str) -> Result<(), Refusal> {
    namespace(namespace_name)?;
    id_syntax("id", id)?;
    topic_name(topic)
}

fn id_syntax(field: &'static str, id: &str) -> Result<(), Refusal> {
    let printable = id.bytes().all(|byte| byte.is_ascii_graphic());
    require((1..=128).contains(&id.len()) && printable, field, "1..128 printable ASCII characters without spaces")
}

fn links(own_id: &str, links: &Links) -> Result<(), Refusal> {
    let ids = &links.depends_on;
    require(ids.len() <= Links::DEPENDENCIES_MAX, "depends_on", "at most 32 ids")?;
    for (index, id) in ids.iter().enumerate() {
        id_syntax("depends_on", id)?;
        require(id != own_id && !ids[..index].contains(id), "depends_on", "ids of other triggers, each once")?;
    }
    require(
        !links.ignore_failed_dependencies || !ids.is_empty(),
        "ignore_failed_dependencies",
        "only with depends_on",
    )?;
    if !links.parent.is_empty() {
        id_syntax("parent", &links.parent)?;
        require(links.parent != own_id, "parent", "the id of another trigger")?;
    }
    let Some(concurrency) = &links.concurrency else { return Ok(()) };
    id_syntax("concurrency.key", &concurrency.key)?;
    require((1..=Links::CONCURRENCY_LIMIT_MAX).contains(&concurrency.limit), "concurrency.limit", "1..100")
}

pub(super) fn output(output: &[u8]) -> Result<(), Refusal> {
    require(encrypted_payload::plaintext_len(output) <= 64 << 10, "output", "at most 64 KiB")
}

pub(super) fn sizes(shard_key: &str, payload_bytes: usize, label_count: usize) -> Result<(), Refusal> {
    require(shard_key.len() <= 128, "shard_key", "at most 128 bytes")?;
    require(payload_bytes <= 64 << 10, "payload", "at most 64 KiB")?;
    require(label_count <= 16, "labels", "at most 16")
}

pub(super) fn traceparent(text: &str) -> Result<(), Refusal> {
    require(text.len() <= 55, "traceparent", "at most 55 characters")
}

pub(super) fn when(when: Option<When>) -> Result<When, Refusal> {
    when.ok_or(Refusal::Invalid { field: "when", expected: "a moment or a delay" })
}

pub(super) fn local_time(local: Option<&LocalTime>) -> Result<(), Refusal> {
    let is_short =
        |local: &LocalTime| local.date_time.len() <= 64 && local.zone.len() <= 64 && local.tzdb_version.len() <= 64;
    require(local.is_none_or(is_short), "when.local", "at most 64 characters in each field")
}

pub(super) fn namespace(namespace: &str) -> Result<(), Refusal> {
    let allowed = namespace.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    require((1..=64).contains(&namespace.len()) && allowed, "namespace", "1..64 characters of [a-z0-9-]")
}

pub(super) fn topic_name(topic: &str) -> Result<(), Refusal> {
    let allowed = topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    require((1..=64).contains(&topic.len()) && allowed, "topic", "1..64 characters of [A-Za-z0-9._-]")
}

pub(super) fn is_valid_label(key: &str, value: &str) -> bool {
    !key.is_empty() && has_at_most_chars(key, 63) && has_at_most_chars(value, 255)
}

fn labels(labels: &[Label]) -> Result<(), Refusal> {
    let is_valid = |label: &Label| is_valid_label(&label.key, &label.value);
    require(labels.iter().all(is_valid), "labels", "keys of 1..63 and values of 0..255 characters")?;
    require(labels.is_sorted_by(|one, next| one.key < next.key), "labels", "each key once, in order")
}

/// Validates a retry policy. If `may_inherit`, a field may be 0, which means the topic's value.
pub(super) fn retry_policy(policy: &RetryPolicy, may_inherit: bool) -> Result<(), Refusal> {
    let is_inherited = |value: u64| may_inherit && value == 0;
    let attempts = policy.max_attempts;
    require(is_inherited(attempts.into()) || (1..=100).contains(&attempts), "retry.max_attempts", "1..100")?;
    let initial = policy.initial_backoff_ms;
    require(is_inherited(initial) || (1..=HOUR_MS).contains(&initial), "retry.initial_backoff", "1 ms..1 h")?;
    let max = policy.max_backoff_ms;
    require(is_inherited(max) || (1..=DAY_MS).contains(&max), "retry.max_backoff", "1 ms..24 h")?;
    let multiplier = policy.multiplier_percent;
    require(
        is_inherited(multiplier.into()) || (100..=1_000).contains(&multiplier),
        "retry.multiplier_percent",
        "100..1000",
    )?;
    // The jitter is stored plus one, so that 0 can mean "inherited".
    let jitter = policy.jitter_percent_plus_one;
    require(is_inherited(jitter.into()) || (1..=101).contains(&jitter), "retry.jitter_percent", "0..100")
}

pub(super) fn topic_settings(settings: &TopicSettings) -> Result<(), Refusal> {
    require((1_000..=12 * HOUR_MS).contains(&settings.lease_ms), "limits.lease", "1 s..12 h")?;
    let policy =
        settings.retry.as_ref().ok_or(Refusal::Invalid { field: "limits.retry", expected: "every field set" })?;
    retry_policy(policy, false)?;
    let max_run = settings.max_run_ms;
    require(max_run == 0 || (1_000..=7 * DAY_MS).contains(&max_run), "limits.max_run_time", "0, or 1 s..7 d")?;
    let deadline = settings.deadline_ms;
    let is_deadline_valid = deadline == 0 || (1_000..=30 * DAY_MS).contains(&deadline);
    require(is_deadline_valid, "limits.skip_when_later_than", "0, or 1 s..30 d")?;
    // The unit is a thousandth of a trigger per second.
    require(settings.rate_milli_per_second <= 1_000_000_000, "limits.rate_per_second", "at most 1,000,000")?;
    require((1_000..=400 * DAY_MS).contains(&settings.retention_ms), "limits.retention", "1 s..400 d")
}

/// Validates the part of an outcome that identifies its delivery and its executor.
pub(super) fn delivery_ref(delivery: Option<DeliveryRef>) -> Result<DeliveryRef, Refusal> {
    let delivery = delivery.ok_or(Refusal::Invalid { field: "report", expected: "present" })?;
    require(delivery.attempt >= 1, "attempt", "counted from 1")?;
    executor_name(&delivery.executor)?;
    Ok(delivery)
}

pub(super) fn executor_name(name: &str) -> Result<(), Refusal> {
    require(has_at_most_chars(name, 128), "executor", "at most 128 characters")
}

pub(super) fn retry_after(retry_after_ms: u64, feature_level: u32) -> Result<(), Refusal> {
    if ApplyRule::LongHandlerDelays.applies_at(feature_level) {
        require(retry_after_ms <= 30 * DAY_MS, "retry_after", "at most 30 days")
    } else {
        require(retry_after_ms <= DAY_MS, "retry_after", "at most 24 h")
    }
}

/// Truncates an error text to the stored length.
pub(super) fn truncate_error(mut error: String) -> String {
    if let Some((end, _)) = error.char_indices().nth(ERROR_CHARS_MAX) {
        error.truncate(end);
    }
    error
}
