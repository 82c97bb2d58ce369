use std::time::Duration;

use scheduler::lane::Generation;
use scheduler::reply::{FiringEntry, TriggerStatus};
use tonic_types::StatusExt;

use super::*;

fn receipt() -> Receipt {
    Receipt {
        log_index: 7,
        generation: Generation::new(5, 0),
        due: Timestamp::from_millis(1_000),
        fired: Some(FiringEntry { time: Timestamp::from_millis(1_001), index: 6 }),
        outcome: TriggerStatus::Fired,
        decided_at: Timestamp::from_millis(1_001),
        executor: String::new(),
        attempt: 0,
        fencing_token: None,
        delivered_at: None,
    }
}

/// Clients rely on this list. A change to it is a change of the protocol.
#[test]
fn reasons_are_a_closed_list() {
    let texts: Vec<&str> = REASONS.iter().map(|(_, text, _, _)| *text).collect();
    assert_eq!(
        texts,
        [
            "INVALID_FIELD",
            "NOT_FOUND",
            "ALREADY_EXISTS",
            "ALREADY_FIRED",
            "ALREADY_ENDED",
            "NOT_DEAD_LETTERED",
            "NOT_RETRYING",
            "VERSION_MISMATCH",
            "REQUEST_TOO_OLD",
            "BEYOND_HORIZON",
            "NOT_LEADER",
            "NO_QUORUM",
            "OVERLOADED",
            "DISK_LOW",
            "OUTCOME_UNKNOWN",
            "STALE_CURSOR",
            "TOPIC_VERSION_STALE",
            "CLOCK_NOT_VIRTUAL",
            "CLOCK_HELD",
            "UNKNOWN_NODE",
            "MEMBERSHIP_BUSY",
            "SHUTTING_DOWN",
            "INTERNAL",
            "DOMAIN_REFUSED",
            "TOO_MANY_TOPICS",
            "WRONG_STATE",
            "TOO_LATE",
            "STALE_LINK",
            "PAYMENT_NOT_REACHED",
            "NOT_CONFIGURED",
            "UNAUTHENTICATED",
            "PERMISSION_DENIED",
            "TERMINAL_NOT_AUTHENTICATED",
            "TERMINAL_LOCKED",
            "TOO_MANY_TRIES",
            "NO_SUCH_CALL",
            "UPGRADE_UNFINISHED",
            "NOT_OPEN",
            "CLOSED",
            "LIMIT_REACHED",
            "SOLD_OUT",
            "NOT_ADMITTED",
            "LINE_FULL",
            "SEAT_TAKEN",
            "INSUFFICIENT_BALANCE",
            "QUOTA_EXCEEDED",
            "WRONG_ITEM",
            "USE_RETURNED",
            "NOT_CANCELLABLE",
            "REFUND_CHANGED",
        ]
    );
    for (reason, text, code, meaning) in REASONS {
        assert_eq!((reason.api_name(), reason.code()), (*text, *code));
        assert!(!meaning.trim().is_empty(), "{text}");
    }
}

/// Fails if the macro's table and the enum differ in order, or if an error maps to another reason.
#[test]
fn each_error_has_its_code_reason_and_details() {
    let refused = |refusal| Error::Refused { partition: 2, refusal };
    let of_business = |refusal| Error::BusinessRefused { partition: 2, refusal };
    let cases = [
        (Error::invalid("when", "set"), Code::InvalidArgument, "INVALID_FIELD"),
        (refused(Refusal::NotFound), Code::NotFound, "NOT_FOUND"),
        (Error::NoSuchTrigger { partition: 2, namespace: "n".into(), id: "x".into() }, Code::NotFound, "NOT_FOUND"),
        (refused(Refusal::AlreadyExists(receipt())), Code::AlreadyExists, "ALREADY_EXISTS"),
        (refused(Refusal::AlreadyFired(receipt())), Code::FailedPrecondition, "ALREADY_FIRED"),
        (refused(Refusal::AlreadyEnded(receipt())), Code::FailedPrecondition, "ALREADY_ENDED"),
        (refused(Refusal::NotDeadLettered(receipt())), Code::FailedPrecondition, "NOT_DEAD_LETTERED"),
        (refused(Refusal::NotRetrying(receipt())), Code::FailedPrecondition, "NOT_RETRYING"),
        (refused(Refusal::VersionMismatch { expected: 1, found: 2 }), Code::Aborted, "VERSION_MISMATCH"),
        (refused(Refusal::RequestTooOld { window_ms: 9 }), Code::FailedPrecondition, "REQUEST_TOO_OLD"),
        (
            refused(Refusal::BeyondHorizon { due: Timestamp::MAX, horizon: Timestamp::MIN }),
            Code::InvalidArgument,
            "BEYOND_HORIZON",
        ),
        (refused(Refusal::StaleTopicVersion { given: 1, found: 2 }), Code::Aborted, "TOPIC_VERSION_STALE"),
        (refused(Refusal::TooManyTopics { max: 3 }), Code::FailedPrecondition, "TOO_MANY_TOPICS"),
        (refused(Refusal::Business(Default::default())), Code::FailedPrecondition, "DOMAIN_REFUSED"),
        (of_business(business::Refusal::invalid("message", "less")), Code::InvalidArgument, "INVALID_FIELD"),
        (of_business(business::Refusal::not_found("gift")), Code::NotFound, "NOT_FOUND"),
        (of_business(business::Refusal::already_exists("gift")), Code::AlreadyExists, "ALREADY_EXISTS"),
        (of_business(business::Refusal::wrong_state(6, 9)), Code::FailedPrecondition, "WRONG_STATE"),
        (
            of_business(business::Refusal::no_review_needed("refund", "DONE", "REQUESTED")),
            Code::FailedPrecondition,
            "WRONG_STATE",
        ),
        (of_business(business::Refusal::too_late(4, 6, "once")), Code::FailedPrecondition, "TOO_LATE"),
        (of_business(business::Refusal::version_mismatch(7)), Code::Aborted, "VERSION_MISMATCH"),
        (of_business(business::Refusal::stale_link_or_nonce("link")), Code::FailedPrecondition, "STALE_LINK"),
        (of_business(business::Refusal::secret_collision("code")), Code::FailedPrecondition, "DOMAIN_REFUSED"),
        (
            of_business(business::Refusal::terminal_not_authenticated()),
            Code::Unauthenticated,
            "TERMINAL_NOT_AUTHENTICATED",
        ),
        (
            of_business(business::Refusal::terminal_locked(Timestamp::MAX, Timestamp::MIN)),
            Code::ResourceExhausted,
            "TERMINAL_LOCKED",
        ),
        (Error::PaymentProviderNotReached { partition: 1 }, Code::Unavailable, "PAYMENT_NOT_REACHED"),
        (Error::WrongState { why: "x" }, Code::FailedPrecondition, "WRONG_STATE"),
        (Error::NotConfigured { what: "gift.key_file" }, Code::FailedPrecondition, "NOT_CONFIGURED"),
        (Error::Unauthenticated { why: "x" }, Code::Unauthenticated, "UNAUTHENTICATED"),
        (Error::RoleDenied { role: "shop", method: "x".into() }, Code::PermissionDenied, "PERMISSION_DENIED"),
        (Error::NotLeader { partition: 0, leader: None }, Code::Unavailable, "NOT_LEADER"),
        (Error::NoQuorum { partition: 0, reason: "x".into() }, Code::Unavailable, "NO_QUORUM"),
        (
            Error::Overloaded { what: "the queue", retry_after: Duration::from_millis(5) },
            Code::ResourceExhausted,
            "OVERLOADED",
        ),
        (Error::DiskLow { free_bytes: 1, min_bytes: 2 }, Code::ResourceExhausted, "DISK_LOW"),
        (
            Error::DiskShareUsed { namespace: "shop".into(), free_bytes: 3, min_bytes: 2 },
            Code::ResourceExhausted,
            "DISK_LOW",
        ),
        (Error::OutcomeUnknown { reason: "x".into() }, Code::Unavailable, "OUTCOME_UNKNOWN"),
        (Error::StaleCursor, Code::OutOfRange, "STALE_CURSOR"),
        (Error::ClockNotVirtual, Code::FailedPrecondition, "CLOCK_NOT_VIRTUAL"),
        (Error::ClockHeld { reason: "x".into() }, Code::Unavailable, "CLOCK_HELD"),
        (Error::UpgradeUnfinished { partition: 0 }, Code::Unavailable, "UPGRADE_UNFINISHED"),
        (
            of_business(business::Refusal::from_public_reason("SOLD_OUT", "none left", [])),
            Code::FailedPrecondition,
            "SOLD_OUT",
        ),
        (
            of_business(business::Refusal::from_public_reason("NEWER", "x", [])),
            Code::FailedPrecondition,
            "DOMAIN_REFUSED",
        ),
        (Error::UnknownNode { node: 4 }, Code::NotFound, "UNKNOWN_NODE"),
        (Error::MembershipBusy { reason: "x".into() }, Code::Aborted, "MEMBERSHIP_BUSY"),
        (Error::ShuttingDown, Code::Unavailable, "SHUTTING_DOWN"),
        (Error::NoSuchCall { what: "x".into() }, Code::Unimplemented, "NO_SUCH_CALL"),
        (Error::Internal("x".into()), Code::Internal, "INTERNAL"),
    ];
    for (error, code, reason) in cases {
        let retry = error.may_retry(wire::RetryHorizon::Indefinitely);
        let status = Status::from(error);
        assert_eq!(status.code(), code, "{reason}");
        let info = status.get_details_error_info().expect(reason);
        assert_eq!((info.reason.as_str(), info.domain.as_str()), (reason, ERROR_INFO_DOMAIN));
        assert_eq!(reason_of(&status).as_deref(), Some(reason));
        assert_eq!(status.get_details_retry_info().is_some(), retry, "{reason}");
    }
}

#[test]
fn every_error_fits_into_trailers_and_a_thousand_into_a_response() {
    let long = format!("begin{}end", "가".repeat(100_000));
    let many = |description: &str| {
        let one = |index| Violation::new(format!("days[{index}]"), description);
        Error::Invalid((0..2_000).map(one).collect())
    };
    let of_business = |refusal| Error::BusinessRefused { partition: 2, refusal };
    for (error, start, end) in [
        (Error::invalid("zone", &long), "zone: begin", "end"),
        (Error::invalid(&long, "no such field"), "begin", "end: no such field"),
        (many(&"가".repeat(30)), "days[0]: 가", "가; and 1984 more"),
        (many(""), "days[0]: ; days[1]", " more"),
        (Error::NoSuchCall { what: long.clone() }, "there is no begin", "end"),
        (of_business(business::Refusal::invalid(&long, &long)), "", ""),
    ] {
        let item = to_status_proto(error.clone());
        assert!(item.message.starts_with(start) && item.message.ends_with(end), "{}", item.message);
        assert!(item.encoded_len() * 1_000 < 3 << 20, "{}", item.encoded_len());
        let mut trailers = http::HeaderMap::new();
        Status::from(error).add_header(&mut trailers).unwrap();
        // HTTP/2 adds 32 bytes to each header. The rest of the 8 KiB is for the other headers.
        let bytes: usize = trailers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
        assert!(bytes < 7_700, "{bytes}");
    }
    let status = Status::from(many(&"가".repeat(30)));
    assert_eq!(status.get_details_bad_request().unwrap().field_violations.len(), 16);
    assert_eq!(status.get_details_error_info().unwrap().metadata[OMITTED_FIELD_COUNT_KEY], "1984");
}

#[test]
fn not_leader_reports_an_unknown_leader() {
    let text = |leader: Option<&str>| Error::NotLeader { partition: 3, leader: leader.map(Into::into) }.to_string();
    assert_eq!(text(Some("10.0.0.1:7300")), "this node does not lead partition 3");
    assert_eq!(text(None), "this node does not lead partition 3, and knows no leader of it");
}

#[test]
fn not_leader_has_the_address_of_the_leader() {
    let status = Status::from(Error::NotLeader { partition: 3, leader: Some("10.0.0.1:7300".into()) });
    let info = status.get_details_error_info().expect("info");
    assert_eq!(info.metadata.get(LEADER_ENDPOINT_KEY).map(String::as_str), Some("10.0.0.1:7300"));
}

#[test]
fn refusals_about_a_trigger_carry_its_receipt() {
    let status = to_status_proto(Error::Refused { partition: 2, refusal: Refusal::AlreadyFired(receipt()) });
    let any = status.details.iter().find(|any| any.type_url.ends_with("/bosingak.v1.Receipt")).expect("receipt");
    let found = proto::v1::Receipt::decode(any.value.as_slice()).expect("decodes");
    assert_eq!((found.partition, found.fired_index), (2, 6));
}

#[test]
fn a_forwarded_error_keeps_its_details() {
    let original = Status::from(Error::Refused { partition: 1, refusal: Refusal::NotFound });
    let status = to_status_proto(Error::Remote(Box::new(original)));
    assert_eq!(reason_of_status_proto(&status).as_deref(), Some("NOT_FOUND"));
}
