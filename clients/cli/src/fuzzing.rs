//! Feeds random input to the parsers of durations, times and JSON messages. These run only as tests, because libFuzzer
//! needs a library crate.
//!
//! Each `check_` function returns whether the parser accepted the input, and panics if it finds a bug. `fuzz::sweep`
//! calls it with valid inputs and with mutations of them.

use fuzz::Target;
use fuzz::allocations::Counted;
use proto::v1::{ScheduleRequest, Trigger, when};

use crate::common::{duration, json, timestamp, when as due};

#[global_allocator]
static COUNTING_ALLOCATOR: Counted = Counted;

fn as_utf8(input: &[u8]) -> Option<&str> {
    std::str::from_utf8(input).ok()
}

fn check_duration(input: &[u8]) -> bool {
    let Some(Ok(length)) = as_utf8(input).map(duration::parse) else { return false };
    assert_eq!(duration::from_proto(Some(duration::to_proto(length))), Some(length), "the protocol says the same");
    let reparsed = duration::parse(&duration::format(length)).expect("a formatted duration can be parsed");
    assert!(reparsed <= length, "formatting never rounds up");
    true
}

fn check_time(input: &[u8]) -> bool {
    // The parser for gifts, where the zone is optional, must accept every time that the parser for triggers accepts.
    let is_valid_for_gifts = as_utf8(input).is_some_and(|text| due::parse_timestamp_or_local("--at", text).is_ok());
    assert!(
        is_valid_for_gifts || as_utf8(input).is_none_or(|text| due::parse_at_option(text).is_err()),
        "what is a time is one for gifts too"
    );
    let Some(Ok(when)) = as_utf8(input).map(due::parse_at_option) else { return false };
    match when {
        when::When::At(at) => {
            let shown = timestamp::format(Some(at));
            assert_eq!(due::parse_timestamp(&shown), Some(at), "{shown} is the same moment");
        }
        when::When::Local(local) => assert!(!local.time_zone.is_empty(), "a local time has a zone"),
        when::When::After(_) => panic!("--at is no length of time"),
    }
    true
}

fn check_message(input: &[u8]) -> bool {
    let Ok(value) = serde_json::from_slice::<serde_json::Value>(input) else { return false };
    if let Ok(trigger) = json::to_message::<Trigger>(value.clone()) {
        let _ = json::to_value(&trigger).expect("a message can be shown");
    }
    let Ok(request) = json::to_message::<ScheduleRequest>(value) else { return false };
    let mut request_json = json::to_value(&request).expect("a message can be shown");
    // `payloadText` is only in the CLI's output, and is not a field of the request.
    if let Some(fields) = request_json.as_object_mut() {
        fields.remove("payloadText");
    }
    assert_eq!(json::to_message::<ScheduleRequest>(request_json), Ok(request));
    true
}

#[test]
fn any_duration_is_parsed_or_rejected() {
    let valid = ["250ms", "90s", "1h30m", "30d", "1d 2h", "5w"].map(|text| text.as_bytes().to_vec());
    fuzz::sweep(&Target::new("cli-length", check_duration), &valid);
}

#[test]
fn any_time_is_parsed_or_rejected() {
    let valid = [
        "2027-02-14T00:00 Asia/Seoul",
        "2027-02-14 00:00 Asia/Seoul",
        "2027-02-14T00:00[Asia/Seoul]",
        "2027-02-14 Asia/Seoul",
        "2027-02-13T15:00:00Z",
        "2027-02-14T00:00:00.250+09:00",
    ];
    fuzz::sweep(&Target::new("cli-moment", check_time), &valid.map(|text| text.as_bytes().to_vec()));
}

#[test]
fn any_json_is_parsed_or_rejected() {
    let valid = [
        r#"{"id": "x", "topic": "mail", "when": {"after": "5s"}, "payload": "67O07Iug6rCB", "labels": {"kind": "gift"}}"#,
        r#"{"namespace": "shop", "when": {"local": {"dateTime": "2027-02-14T00:00", "timeZone": "Asia/Seoul"}}, "priority": "PRIORITY_HIGH"}"#,
    ];
    // The protocol's descriptors are built on first use. Do that now, so that no input is charged for the allocation.
    let _ = json::to_message::<Trigger>(serde_json::json!({}));
    let target = Target::new("cli-json", check_message).input_count(4_000).allocated_bytes_max(4 << 20);
    fuzz::sweep(&target, &valid.map(|text| text.as_bytes().to_vec()));
}
