//! Converts a Debounce request to a command. Calls with the same id share one trigger, which is due when no further
//! call has come for the period `quiet`, or after `max_wait` at the latest.

use business::debounce::{DebounceCall, QUIET_MS_MAX, QUIET_MS_MIN, WAIT_MS_MAX};
use node::error::Error;
use node::time::zones::TimeZones;
use node::validate::{LABELS_MAX, Violations};
use node::wire::{DurationBoundsMs, delay_from_proto};
use proto::v1;
use scheduler::command::Schedule;

use super::requests::validate_schedule;

/// The label that holds the debounce id, so that its triggers can be listed.
const DEBOUNCE_LABEL: &str = "debounce";

/// Validates a Debounce request.
pub fn parse_debounce_call(mut request: v1::DebounceRequest, zones: &TimeZones) -> Result<DebounceCall, Error> {
    let mut v = Violations::new();
    // The id becomes the `{tag}` in the ids of its triggers, so it must be valid as a tag.
    let is_valid_id = business::tag_id::is_valid(&request.id);
    v.require(is_valid_id, "id", || format!("expected {}", business::tag_id::EXPECTED_FORMAT));
    let quiet_ms = match &request.quiet {
        Some(quiet) => {
            delay_from_proto(&mut v, "quiet", quiet, DurationBoundsMs(QUIET_MS_MIN, QUIET_MS_MAX)).as_millis()
        }
        None => {
            v.push("quiet", "expected the quiet period after the last call, such as 10s, got none");
            0
        }
    };
    let max_wait_ms = match &request.max_wait {
        Some(wait) => delay_from_proto(&mut v, "max_wait", wait, DurationBoundsMs(quiet_ms, WAIT_MS_MAX)).as_millis(),
        None => 10 * quiet_ms,
    };
    let request_id = v.parse_request_id("request_id", &request.request_id);
    if request.labels.len() >= LABELS_MAX || request.labels.contains_key(DEBOUNCE_LABEL) {
        v.push("labels", format!("expected at most {} labels, and none called {DEBOUNCE_LABEL}", LABELS_MAX - 1));
        request.labels.clear();
    }
    if is_valid_id {
        request.labels.insert(DEBOUNCE_LABEL.to_owned(), request.id.clone());
        if request.shard_key.is_empty() {
            request.shard_key = request.id;
        }
    }
    // The content is validated like a Schedule request. Apply replaces the id and the due time.
    let content = v1::ScheduleRequest {
        id: DEBOUNCE_LABEL.to_owned(),
        when: Some(v1::When { when: Some(v1::when::When::After(Default::default())) }),
        topic: request.topic,
        shard_key: request.shard_key,
        payload: request.payload,
        labels: request.labels,
        priority: request.priority,
        retry: request.retry,
        late: request.late,
        traceparent: request.traceparent,
        ..Default::default()
    };
    // `""`: errors name the fields without a path prefix.
    let content = v
        .collect_violations_from(validate_schedule(content, zones, ""))?
        .map(|checked| checked.command)
        .unwrap_or_default();
    // This is the template of the triggers. Apply fills in the namespace, the id and the due time.
    let trigger = Schedule { namespace: String::new(), id: String::new(), when: None, fingerprint: 0, ..content };
    v.into_result(DebounceCall { trigger, quiet_ms, max_wait_ms, request_id })
}
