//! Turns a line of `trigger list -o jsonl` into the request that replaces its trigger, so that a team can edit the
//! payloads of waiting triggers and send them back.
//!
//! The request names the listed generation. The server therefore rejects it if the trigger has changed, fired or ended.

use std::time::SystemTime;

use prost_types::Timestamp;
use proto::v1::{IfExists, LocalTime, RetryPolicy, ScheduleRequest, Trigger, When, when};
use protojson::RawJson;

use crate::common::failure::Failure;
use crate::common::json;

/// The payload that a key gets if it may not read the real one.
const MASKED_PAYLOAD: &[u8] = b"***";

/// Returns whether a line is a listed trigger. A request has no such field.
pub fn is_listed_trigger(line: RawJson<'_>) -> Result<bool, Failure> {
    Ok(member(line, "generation")?.is_some())
}

pub fn parse_replacement(line: RawJson<'_>) -> Result<ScheduleRequest, Failure> {
    let trigger: Trigger = json::parse_object_except(line, &[])?;
    check_payload(line, &trigger)?;
    if trigger.generation == 0 {
        return Err(Failure::error("generation: expected the value from the list, got 0"));
    }
    let when = Some(When { when: Some(due_time(&trigger)?) });
    let retry = retry_policy(line, trigger.retry)?;

    // The server adds the labels of the links again.
    let mut labels = trigger.labels;
    if !trigger.parent.is_empty() {
        labels.remove("parent");
    }
    if trigger.concurrency.is_some() {
        labels.remove("concurrency-key");
    }
    Ok(ScheduleRequest {
        namespace: trigger.namespace,
        id: trigger.id,
        topic: trigger.topic,
        when,
        shard_key: trigger.shard_key,
        payload: trigger.payload,
        labels,
        priority: trigger.priority,
        retry,
        late: trigger.late,
        if_exists: IfExists::Replace.into(),
        expected_generation: trigger.generation,
        traceparent: trigger.traceparent,
        depends_on: trigger.depends_on,
        ignore_failed_dependencies: trigger.ignore_failed_dependencies,
        parent: trigger.parent,
        children: trigger.children,
        concurrency: trigger.concurrency,
        ..ScheduleRequest::default()
    })
}

fn member<'a>(object: RawJson<'a>, name: &str) -> Result<Option<RawJson<'a>>, Failure> {
    object.get(name).map_err(json::failure)
}

/// Rejects a line that would destroy the stored payload, because it does not have the real one.
fn check_payload(line: RawJson<'_>, trigger: &Trigger) -> Result<(), Failure> {
    let mut has_payload = false;
    for name in ["payload", "payloadText", "payloadJson"] {
        has_payload |= member(line, name)?.is_some();
    }
    let problem = if !has_payload {
        "is missing; for an empty one, set payloadText to \"\""
    } else if trigger.unreadable {
        "is omitted, because the node that listed it lacks the key"
    } else if trigger.payload == MASKED_PAYLOAD {
        "is masked; list the triggers with a key that may read payloads"
    } else {
        return Ok(());
    };
    Err(Failure::error(format!("payload: {problem}")))
}

/// Returns the time as it was requested, so that the trigger keeps its time zone and its deadline.
fn due_time(trigger: &Trigger) -> Result<when::When, Failure> {
    // The server sets `requested_due` only beside a `due` that has passed. So a future one is an edit.
    let is_future = |time: Timestamp| SystemTime::try_from(time).is_ok_and(|time| time > SystemTime::now());
    let due = if trigger.due.is_some_and(is_future) { trigger.due } else { trigger.requested_due.or(trigger.due) };
    match (&trigger.local_time, due) {
        (Some(local), Some(due)) if !is_same_time(local, due) => {
            Err(Failure::error("due and localTime differ: delete the one that you have not edited"))
        }
        (Some(local), _) => Ok(when::When::Local(LocalTime { tzdb_version: String::new(), ..local.clone() })),
        (None, Some(due)) => Ok(when::When::At(due)),
        (None, None) => Err(Failure::error("due: is missing")),
    }
}

/// Returns whether a local time can mean a timestamp. Around a clock change it has two meanings.
fn is_same_time(local: &LocalTime, due: Timestamp) -> bool {
    let (Some(zone), Ok(date_time)) = (input::time::find_zone(&local.time_zone), local.date_time.parse()) else {
        return false;
    };
    let meanings = zone.to_ambiguous_timestamp(date_time);
    [meanings.earlier(), meanings.later()].into_iter().flatten().any(|time| time.as_second() == due.seconds)
}

/// Returns the listed policy. A list prints an unset jitter as 0, which the JSON of a request reads as "no jitter".
fn retry_policy(line: RawJson<'_>, parsed: Option<RetryPolicy>) -> Result<Option<RetryPolicy>, Failure> {
    let (Some(mut policy), Some(listed)) = (parsed, member(line, "retry")?) else { return Ok(None) };
    if member(listed, "jitterPercent")?.is_some_and(|jitter| jitter.to_string() == "0") {
        policy.jitter_percent = 0;
    }
    Ok(Some(policy))
}

#[cfg(test)]
mod tests {
    use protojson::Document;
    use serde_json::{Value, json};

    use super::*;

    /// 2100-01-01 09:00 in Seoul.
    const DUE: Timestamp = Timestamp { seconds: 4_102_444_800, nanos: 0 };

    /// Prints a trigger as a list does, replaces some fields, and parses the line.
    fn parse_edited(edits: &Value) -> Result<ScheduleRequest, Failure> {
        let trigger = Trigger { generation: 7, due: Some(DUE), payload: "old".into(), ..Trigger::default() };
        let mut line = json::to_value(&trigger).expect("it is a message");
        line.as_object_mut().expect("an object").extend(edits.as_object().expect("an object").clone());
        parse_replacement(Document::parse(&line.to_string()).expect("it is JSON").json())
    }

    #[test]
    fn a_line_that_would_lose_a_payload_or_an_edit_is_rejected() {
        let local_time = json!({ "dateTime": "2100-01-01T10:00:00", "timeZone": "Asia/Seoul" });
        for (edits, expected) in [
            (json!({ "payload": null, "payloadText": "***" }), "is masked"),
            (json!({ "payload": null, "payloadText": null }), "is missing"),
            (json!({ "payload": "", "payloadText": "", "unreadable": true }), "is omitted"),
            (json!({ "payloadText": "new" }), "payload: expected one of"),
            (json!({ "localTime": local_time }), "due and localTime differ"),
            (json!({ "generation": "0" }), "generation"),
            (json!({ "paylaod": "new" }), "paylaod"),
        ] {
            let failure = parse_edited(&edits).expect_err(expected);
            assert!(failure.message().contains(expected), "{edits}: {}", failure.message());
        }
    }

    #[test]
    fn the_requested_time_is_kept_unless_the_due_time_is_edited() {
        let requested = Timestamp { seconds: 60, nanos: 0 };
        for (due, expected) in [("1970-01-02T00:00:00Z", requested), ("2100-01-01T00:00:00Z", DUE)] {
            let request = parse_edited(&json!({ "due": due, "requestedDue": "1970-01-01T00:01:00Z" })).expect(due);
            assert_eq!(request.when, Some(When { when: Some(when::When::At(expected)) }));
        }
    }

    #[test]
    fn an_unset_jitter_differs_from_none() {
        for listed in [0, 5, proto::NONE] {
            let request = parse_edited(&json!({ "retry": { "jitterPercent": listed } })).expect("it is right");
            assert_eq!(request.retry.map(|retry| retry.jitter_percent), Some(listed));
        }
    }
}
