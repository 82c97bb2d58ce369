//! Validates requests field by field, and converts them to commands.

use std::mem::take;

use business::expectation::RangeUnit;
use node::error::Error;
use node::extension::Extension;
use node::time::zones::TimeZones;
use node::validate::Violations;
use node::wire::{DurationBoundsMs, delay_from_proto, local_time_from_proto, timestamp_from_proto};
use proto::v1;
use scheduler::command::{self, HistoryLevel, IfExists, TopicSettings, When};
use scheduler::lane::Class;
use scheduler::upgrade::{LEVEL_0_8, PREVIOUS_RELEASE_LEVEL};

use super::fingerprint::CanonicalScheduleBytes;
use super::links;

/// Longest delay from now, in milliseconds: the horizon of ten years and some leap days.
const AFTER_MS_MAX: u64 = 3_653 * 86_400_000;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 86_400_000;

pub(super) const RESTART_NEEDS_REQUEST_ID: &str = "expected a request id with if_exists RESTART, so that a retry does not run the job again (over HTTP: Idempotency-Key)";

/// A validated Schedule request.
#[derive(Clone, Debug)]
pub struct ValidatedSchedule {
    pub command: command::Schedule,
    /// The original request, for recognizing a retry.
    pub original_request: CanonicalScheduleBytes,
}

/// Validates a Schedule request. `prefix` is put before the paths of invalid fields, such as `items[3].`.
pub fn validate_schedule(
    request: v1::ScheduleRequest,
    zones: &TimeZones,
    prefix: &str,
) -> Result<ValidatedSchedule, Error> {
    let mut v = Violations::with_prefix(prefix);
    if request.restarts() {
        v.require(!request.id.is_empty(), "id", || "expected the id of the trigger to restart, got none".into());
        v.require(!request.request_id.is_empty(), "request_id", || RESTART_NEEDS_REQUEST_ID.into());
    }
    validate_schedule_fields(v, request, zones)
}

/// Works like [`validate_schedule`], for an operation of a transaction, which uses the request id of the transaction.
pub(super) fn validate_schedule_operation(
    request: v1::ScheduleRequest,
    zones: &TimeZones,
) -> Result<ValidatedSchedule, Error> {
    validate_schedule_fields(Violations::new(), request, zones)
}

fn validate_schedule_fields(
    mut v: Violations,
    mut request: v1::ScheduleRequest,
    zones: &TimeZones,
) -> Result<ValidatedSchedule, Error> {
    // A retry is recognized by a hash of the request. These fields do not describe the trigger, so they are removed
    // before it is hashed.
    let if_exists = parse_if_exists(&mut v, take(&mut request.if_exists));
    let request_id = v.parse_request_id("request_id", &take(&mut request.request_id));
    let traceparent = v.parse_traceparent(&take(&mut request.traceparent));
    request.allow_past = false;
    let expected_generation = take(&mut request.expected_generation);
    let may_replace = matches!(if_exists, IfExists::Replace | IfExists::Restart);
    v.require(may_replace || expected_generation == 0, "expected_generation", || {
        "expected only together with if_exists REPLACE or RESTART".into()
    });
    let has_links = request.has_links();
    if has_links {
        links::fill_defaults(&mut v, &mut request);
    }
    let original = CanonicalScheduleBytes::of(&request);
    let links = has_links.then(|| links::take_links_and_add_labels(&mut v, &mut request));
    let namespace = v.check_namespace_or_default("namespace", request.namespace);
    v.reject_reserved_namespace("namespace", &namespace);
    let id = if request.id.is_empty() { uuid::Uuid::now_v7().to_string() } else { request.id };
    v.check_trigger_id("id", &id);
    v.reject_reserved_name("id", &id);
    v.check_topic("topic", &request.topic);
    v.reject_reserved_name("topic", &request.topic);
    v.check_shard_key("shard_key", &request.shard_key);
    v.check_payload("payload", &request.payload);
    v.check_labels("labels", &request.labels);
    let (when, local) = parse_when(&mut v, request.when, zones);
    let priority = parse_priority(&mut v, request.priority);
    let retry = request.retry.map(|retry| parse_retry_policy(&mut v, "retry", &retry));
    // A trigger that would be delivered later than this ends instead. 0 means the topic's default.
    let skip_when_later_ms = match request.late.and_then(|late| late.skip_when_later_than) {
        Some(requested) => {
            delay_from_proto(&mut v, "late.skip_when_later_than", &requested, DurationBoundsMs(1_000, 30 * DAY_MS))
                .as_millis()
        }
        None => 0,
    };
    let command = command::Schedule {
        namespace,
        id,
        topic: request.topic,
        when,
        shard_key: request.shard_key,
        payload: request.payload,
        labels: request.labels.into_iter().map(|(key, value)| command::Label { key, value }).collect(),
        priority: priority as u32,
        retry,
        dead_letter_lateness_ms: skip_when_later_ms,
        fingerprint: original.fingerprint(),
        local_time: local,
        if_exists: if_exists.into(),
        request_id: if may_replace { request_id } else { Default::default() },
        expected_generation,
        traceparent,
        links,
        ..Default::default()
    };
    v.into_result(ValidatedSchedule { command, original_request: original })
}

/// Returns the feature level that a Schedule request needs. An older node would replace any generation.
pub(crate) fn level_needed_for_schedule(request: &v1::ScheduleRequest) -> u32 {
    if request.expected_generation == 0 { PREVIOUS_RELEASE_LEVEL } else { LEVEL_0_8 }
}

/// Validates a Cancel request. `prefix` is put before the paths of invalid fields.
pub fn cancel_command(request: v1::CancelRequest, prefix: &str) -> Result<command::Cancel, Error> {
    let v1::CancelRequest { namespace, id, expected_generation, request_id } = request;
    let mut v = Violations::with_prefix(prefix);
    let namespace = v.check_namespace_or_default("namespace", namespace);
    v.check_trigger_id("id", &id);
    // Unlike `reject_reserved_name`, this allows the ids that the server generates for the work of series and for
    // debounced calls.
    v.reject_internal_id("id", &id);
    let request = v.parse_request_id("request_id", &request_id);
    v.into_result(command::Cancel { namespace, id, expected_generation, request_id: request })
}

/// Validates a CloseChildren request.
pub fn close_children_command(request: v1::CloseChildrenRequest) -> Result<command::CloseChildren, Error> {
    let v1::CloseChildrenRequest { namespace, id, expected_generation, request_id } = request;
    let mut v = Violations::new();
    let namespace = v.check_namespace_or_default("namespace", namespace);
    v.check_trigger_id("id", &id);
    v.reject_reserved_name("id", &id);
    let request = v.parse_request_id("request_id", &request_id);
    v.into_result(command::CloseChildren { namespace, id, expected_generation, request_id: request })
}

/// Validates a Reschedule request.
pub fn reschedule_command(request: v1::RescheduleRequest, zones: &TimeZones) -> Result<command::Reschedule, Error> {
    let v1::RescheduleRequest { namespace, id, expected_generation, request_id, when, allow_past: _ } = request;
    let mut v = Violations::new();
    let namespace = v.check_namespace_or_default("namespace", namespace);
    v.check_trigger_id("id", &id);
    v.reject_reserved_name("id", &id);
    let request = v.parse_request_id("request_id", &request_id);
    let (when, local) = parse_when(&mut v, when, zones);
    v.into_result(command::Reschedule {
        namespace,
        id,
        expected_generation,
        request_id: request,
        when,
        local_time: local,
        is_bulk_shift: false,
    })
}

/// Validates a RunNow request.
pub fn run_now_command(request: v1::RunNowRequest) -> Result<command::RunNow, Error> {
    let v1::RunNowRequest { namespace, id, expected_generation, request_id } = request;
    let mut v = Violations::new();
    let namespace = v.check_namespace_or_default("namespace", namespace);
    v.check_trigger_id("id", &id);
    v.reject_reserved_name("id", &id);
    let request = v.parse_request_id("request_id", &request_id);
    v.into_result(command::RunNow { namespace, id, expected_generation, request_id: request })
}

/// Validates a RequeueDeadLetter request. An internal trigger can be requeued only if it is safe to run again.
pub fn requeue_command(
    extension: &dyn Extension,
    request: v1::RequeueDeadLetterRequest,
) -> Result<command::Requeue, Error> {
    let v1::RequeueDeadLetterRequest { namespace, id, expected_generation, request_id } = request;
    let mut v = Violations::new();
    let namespace = v.check_namespace_or_default("namespace", namespace);
    v.check_trigger_id("id", &id);
    match extension.owned_trigger(&id).map(|owner| owner.check_requeue(&id)) {
        None => v.reject_internal_id("id", &id),
        Some(Ok(())) => {}
        Some(Err(advice)) => {
            v.push("id", format!("expected a dead letter that is safe to run again; drop this one, and {advice}"))
        }
    }
    let request = v.parse_request_id("request_id", &request_id);
    v.into_result(command::Requeue { namespace, id, expected_generation, request_id: request, keeps_deadline: false })
}

/// Validates a DropDeadLetter request.
pub fn drop_dead_letter_command(
    extension: &dyn Extension,
    request: v1::DropDeadLetterRequest,
) -> Result<command::Drop, Error> {
    let v1::DropDeadLetterRequest { namespace, id, expected_generation, request_id, reason: _ } = request;
    let mut v = Violations::new();
    let namespace = v.check_namespace_or_default("namespace", namespace);
    v.check_trigger_id("id", &id);
    match extension.owned_trigger(&id).map(|owner| owner.check_drop(&id)) {
        // A series replaces a timer that was dead-lettered, so nothing depends on it.
        None if business::series::series_id_of_timer(&id).is_some() => {}
        None => v.reject_internal_id("id", &id),
        Some(Ok(())) => {}
        Some(Err(advice)) => v.push("id", format!("expected a dead letter that nothing waits for; {advice}")),
    }
    let request = v.parse_request_id("request_id", &request_id);
    v.into_result(command::Drop { namespace, id, expected_generation, request_id: request })
}

/// Validates `limits`, and returns the settings with these changes. Cluster-wide limits are stored as totals.
/// `node::cluster::shares::settings_with_even_share` divides them among the partitions.
pub fn updated_topic_settings(before: &TopicSettings, limits: &v1::TopicLimits) -> Result<TopicSettings, Error> {
    let mut v = Violations::with_prefix("limits.");
    let mut after = before.clone();
    if let Some(lease) = &limits.lease {
        after.lease_ms = delay_from_proto(&mut v, "lease", lease, DurationBoundsMs(1_000, 12 * HOUR_MS)).as_millis();
    }
    if let Some(requested) = &limits.retry {
        let requested = parse_retry_policy(&mut v, "retry", requested);
        let policy = after.retry.get_or_insert_default();
        set_unless_zero(&mut policy.max_attempts, requested.max_attempts);
        set_unless_zero(&mut policy.multiplier_percent, requested.multiplier_percent);
        set_unless_zero(&mut policy.jitter_percent_plus_one, requested.jitter_percent_plus_one);
        set_unless_zero(&mut policy.initial_backoff_ms, requested.initial_backoff_ms);
        // A topic that was configured below level 8 has a copy of that level's default maximum. It grows with the
        // initial backoff, so that the caller need not set both. Today's default is never below an initial backoff.
        if policy.max_backoff_ms
            == scheduler::record::default_retry_policy(scheduler::upgrade::LEVEL_0_7).max_backoff_ms
        {
            policy.max_backoff_ms = policy.max_backoff_ms.max(requested.initial_backoff_ms);
        }
        set_unless_zero(&mut policy.max_backoff_ms, requested.max_backoff_ms);
        let initial = policy.initial_backoff_ms;
        let max = policy.max_backoff_ms;
        v.require(initial <= max, "retry.initial_backoff", || {
            let [max, initial] = [max, initial].map(node::validate::format_millis);
            format!("expected at most max_backoff, {max}, got {initial}")
        });
    }
    if let Some(rate) = limits.rate_per_second {
        v.check_count("rate_per_second", rate as usize, 0..=1_000_000, RangeUnit::Number);
        after.rate_per_second_total = rate;
    }
    if let Some(concurrency) = limits.max_concurrency {
        after.concurrency_total = concurrency;
    }
    if let Some(retention) = &limits.retention {
        after.retention_ms =
            delay_from_proto(&mut v, "retention", retention, DurationBoundsMs(1_000, 400 * DAY_MS)).as_millis();
    }
    if let Some(max_run) = &limits.max_run_time {
        let is_off = *max_run == prost_types::Duration::default();
        let range = DurationBoundsMs(if is_off { 0 } else { 1_000 }, 7 * DAY_MS);
        after.max_run_ms = delay_from_proto(&mut v, "max_run_time", max_run, range).as_millis();
    }
    if let Some(deadline) = &limits.skip_when_later_than {
        let is_off = *deadline == prost_types::Duration::default();
        let range = DurationBoundsMs(if is_off { 0 } else { 1_000 }, 30 * DAY_MS);
        after.deadline_ms = delay_from_proto(&mut v, "skip_when_later_than", deadline, range).as_millis();
    }
    match v1::HistoryLevel::try_from(limits.history.unwrap_or_default()) {
        Ok(v1::HistoryLevel::Unspecified) => {}
        Ok(v1::HistoryLevel::None) => after.set_history(HistoryLevel::None),
        Ok(v1::HistoryLevel::Labels) => after.set_history(HistoryLevel::Labels),
        Ok(v1::HistoryLevel::Full) => after.set_history(HistoryLevel::Full),
        Err(unknown) => v.push("history", format!("expected a value of HistoryLevel, got {}", unknown.0)),
    }
    v.into_result(after)
}

fn set_unless_zero<T: Default + PartialEq>(setting: &mut T, requested: T) {
    if requested != T::default() {
        *setting = requested;
    }
}

/// Validates a due time. For a local time, also returns how it was resolved.
pub fn parse_when(
    v: &mut Violations,
    requested: Option<v1::When>,
    zones: &TimeZones,
) -> (Option<When>, Option<command::LocalTime>) {
    use v1::when::When as ProtoWhen;
    match requested.and_then(|when| when.when) {
        None => {
            v.push("when", "expected one of at, after, local, got none");
            (None, None)
        }
        Some(ProtoWhen::At(at)) => (Some(When::At(timestamp_from_proto(v, "when.at", &at).as_millis())), None),
        Some(ProtoWhen::After(after)) => {
            let after = delay_from_proto(v, "when.after", &after, DurationBoundsMs(0, AFTER_MS_MAX));
            (Some(When::After(after.as_millis())), None)
        }
        Some(ProtoWhen::Local(local)) => {
            local_time_from_proto(v, "when.local", &local, zones).map(|(at, local)| (When::At(at), local)).unzip()
        }
    }
}

/// The default is `Same`, which accepts a duplicate request and rejects different content.
fn parse_if_exists(v: &mut Violations, requested: i32) -> IfExists {
    match v1::IfExists::try_from(requested) {
        Ok(v1::IfExists::Same | v1::IfExists::Unspecified) => IfExists::Same,
        Ok(v1::IfExists::Keep) => IfExists::Keep,
        Ok(v1::IfExists::Replace) => IfExists::Replace,
        Ok(v1::IfExists::Restart) => IfExists::Restart,
        Err(_) => {
            v.push("if_exists", format!("expected a value of IfExists, got {requested}"));
            IfExists::Same
        }
    }
}

pub(crate) fn parse_priority(v: &mut Violations, priority: i32) -> Class {
    match v1::Priority::try_from(priority) {
        Ok(v1::Priority::High) => Class::High,
        Ok(v1::Priority::Normal | v1::Priority::Unspecified) => Class::Normal,
        Ok(v1::Priority::Low) => Class::Low,
        Err(_) => {
            v.push("priority", format!("expected a value of Priority, got {priority}"));
            Class::Normal
        }
    }
}

pub(crate) fn parse_retry_policy(v: &mut Violations, field: &str, requested: &v1::RetryPolicy) -> command::RetryPolicy {
    let path = |name: &str| format!("{field}.{name}");
    v.require(requested.max_attempts <= 100, &path("max_attempts"), || {
        format!("expected 1 to 100, or 0 for the topic's setting, got {}", requested.max_attempts)
    });
    let multiplier = requested.multiplier_percent;
    v.require(multiplier == 0 || (100..=1_000).contains(&multiplier), &path("multiplier_percent"), || {
        format!("expected 100 to 1000, or 0 for the topic's setting, got {multiplier}")
    });
    v.require(
        requested.jitter_percent <= 100 || requested.jitter_percent == proto::NONE,
        &path("jitter_percent"),
        || format!("expected at most 100, got {}", requested.jitter_percent),
    );
    let initial = requested
        .initial_backoff
        .as_ref()
        .map(|duration| delay_from_proto(v, &path("initial_backoff"), duration, DurationBoundsMs(1, HOUR_MS)));
    let max = requested
        .max_backoff
        .as_ref()
        .map(|duration| delay_from_proto(v, &path("max_backoff"), duration, DurationBoundsMs(1, DAY_MS)));
    command::RetryPolicy {
        max_attempts: requested.max_attempts,
        initial_backoff_ms: initial.map_or(0, |delay| delay.as_millis()),
        max_backoff_ms: max.map_or(0, |delay| delay.as_millis()),
        multiplier_percent: multiplier,
        // 0 means "not set", both in the request and in the command. So a request asks for no jitter with the special
        // value `proto::NONE`, and the command stores the percentage plus one.
        jitter_percent_plus_one: match requested.jitter_percent {
            0 => 0,
            proto::NONE => 1,
            percent => percent.min(100) + 1,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::cluster::shares::settings_with_even_share;

    fn request() -> v1::ScheduleRequest {
        v1::ScheduleRequest {
            id: "order-1".into(),
            topic: "send".into(),
            when: Some(v1::When {
                when: Some(v1::when::When::At(prost_types::Timestamp { seconds: 1_000, nanos: 0 })),
            }),
            ..Default::default()
        }
    }

    fn fields(request: v1::ScheduleRequest) -> Vec<String> {
        match validate_schedule(request, &TimeZones::bundled(), "items[2].") {
            Err(Error::Invalid(found)) => found.into_iter().map(|one| one.field).collect(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_long_initial_backoff_raises_only_the_default_maximum_of_a_topic() {
        let update = |before: &TopicSettings, seconds| {
            let initial_backoff = Some(prost_types::Duration { seconds, nanos: 0 });
            let retry = Some(v1::RetryPolicy { initial_backoff, ..Default::default() });
            updated_topic_settings(before, &v1::TopicLimits { retry, ..Default::default() })
        };
        let default = scheduler::record::default_topic_settings();
        assert!(update(&default, 3_600).is_ok());
        let retry = Some(scheduler::record::default_retry_policy(scheduler::upgrade::LEVEL_0_7));
        let raised = update(&TopicSettings { retry, ..default }, 300).unwrap();
        assert_eq!(raised.retry.unwrap().max_backoff_ms, 300_000);
        assert!(update(&raised, 301).is_err());
    }

    #[test]
    fn a_request_becomes_a_command() {
        let found = validate_schedule(request(), &TimeZones::bundled(), "").expect("allowed").command;
        assert_eq!((found.namespace.as_str(), found.when), ("default", Some(When::At(1_000_000))));
        assert_eq!(found.priority, Class::Normal as u32);
    }

    #[test]
    fn all_violations_are_reported_at_once() {
        let mut wrong = request();
        wrong.topic = "a/b".into();
        wrong.priority = 77;
        wrong.when = Some(v1::When {
            when: Some(v1::when::When::Local(v1::LocalTime {
                date_time: "2027-02-14T00:00".into(),
                time_zone: "KST".into(),
                ..Default::default()
            })),
        });
        wrong.retry = Some(v1::RetryPolicy { max_attempts: 101, ..Default::default() });
        assert_eq!(
            fields(wrong),
            ["items[2].topic", "items[2].when.local.time_zone", "items[2].priority", "items[2].retry.max_attempts"]
        );
        assert_eq!(fields(v1::ScheduleRequest { when: None, ..request() }), ["items[2].when"]);
    }

    #[test]
    fn the_fingerprint_is_of_the_request_as_sent() {
        let delayed = |seconds| v1::ScheduleRequest {
            when: Some(v1::When { when: Some(v1::when::When::After(prost_types::Duration { seconds, nanos: 0 })) }),
            ..request()
        };
        let fingerprint = |request: &v1::ScheduleRequest| CanonicalScheduleBytes::of(request).fingerprint();
        assert_eq!(fingerprint(&delayed(5)), fingerprint(&delayed(5)));
        assert_ne!(fingerprint(&delayed(5)), fingerprint(&delayed(6)));
    }

    #[test]
    fn limits_left_unset_keep_their_value() {
        let before = TopicSettings { lease_ms: 30_000, retention_ms: 5, concurrency_total: 9, ..Default::default() };
        let limits = v1::TopicLimits { rate_per_second: Some(10), ..Default::default() };
        let after = updated_topic_settings(&before, &limits).expect("allowed");
        assert_eq!((after.lease_ms, after.retention_ms, after.concurrency_total), (30_000, 5, 9));
        assert_eq!(after.rate_per_second_total, 10);
        let limits =
            v1::TopicLimits { lease: Some(prost_types::Duration { seconds: 0, nanos: 1 }), ..Default::default() };
        assert!(
            matches!(updated_topic_settings(&before, &limits), Err(Error::Invalid(found)) if found[0].field == "limits.lease")
        );
    }

    #[test]
    fn shares_add_up_to_the_limit_and_none_is_zero() {
        let settings = TopicSettings { rate_per_second_total: 10, concurrency_total: 9, ..Default::default() };
        let shares: Vec<TopicSettings> =
            (0..4).map(|partition| settings_with_even_share(&settings, partition, 4)).collect();
        assert_eq!(shares.iter().map(|share| share.rate_milli_per_second).sum::<u64>(), 10_000);
        assert_eq!(shares.iter().map(|share| share.concurrency_per_partition).sum::<u32>(), 9);
        let few = TopicSettings { concurrency_total: 1, ..Default::default() };
        assert!((0..4).all(|partition| settings_with_even_share(&few, partition, 4).concurrency_per_partition == 1));
        assert_eq!(
            settings_with_even_share(&TopicSettings::default(), 0, 4).concurrency_per_partition,
            0,
            "unlimited stays unlimited"
        );
    }
}
