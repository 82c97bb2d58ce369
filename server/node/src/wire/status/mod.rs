//! Maps errors to gRPC statuses, and gRPC codes to HTTP statuses.
//!
//! Every error carries `google.rpc.ErrorInfo` with the domain `bosingak` and a reason from [`REASONS`]. That list is
//! closed, so clients may branch on it. Invalid fields add `BadRequest`, retryable errors add `RetryInfo`, and
//! rejections that concern a trigger add its `bosingak.v1.Receipt`: its outcome, with the log index and time of the
//! decision.
//!
//! A *status message* is the protobuf `google.rpc.Status`. A tonic `Status` carries it, encoded, as its details.

use std::collections::HashMap;

use business::expectation::Expectation;
use prost::Message;
use scheduler::command::Links;
use scheduler::reply::{LinkProblem, Receipt, Refusal};
use scheduler::time::Timestamp;
use tonic::{Code, Status};
use tonic_types::pb;

pub use super::reasons::{REASONS, Reason};

use crate::error::{Error, ExceededQuota, Violation, first_violations_and_omitted_count, limits};
use crate::wire;

/// The `ErrorInfo` domain of every reason.
pub const ERROR_INFO_DOMAIN: &str = "bosingak";

/// The metadata key of the leader's client address, in a [`Reason::NotLeader`] error.
pub const LEADER_ENDPOINT_KEY: &str = "leader_endpoint";

/// The metadata key of the number of invalid fields that an error has no room for.
pub const OMITTED_FIELD_COUNT_KEY: &str = "omitted_fields";

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        match error {
            Error::Remote(status) => *status,
            error => from_status_proto(to_status_proto(error)),
        }
    }
}

/// Returns the gRPC status that has a status message as its details.
pub fn from_status_proto(status: pb::Status) -> Status {
    let details = status.encode_to_vec().into();
    Status::with_details(Code::from_i32(status.code), status.message, details)
}

/// Converts an error into a status message, which is also the result of one item of a batch. It is shortened to the
/// [`limits`].
pub fn to_status_proto(error: Error) -> pb::Status {
    let message = match &error {
        Error::BusinessRefused { refusal, .. } => business_rejection_text(refusal),
        error => error.to_string(),
    };
    let message = limits::truncate_middle(&message, limits::MESSAGE_BYTES_MAX).into_owned();
    let mut details = ErrorDetails::default();
    // Only retryable errors have a delay. The horizon, for how long retries may be needed, is not sent.
    if let Some((_, delay)) = error.retry_horizon_and_delay() {
        details.push("google.rpc.RetryInfo", &pb::RetryInfo { retry_delay: delay.try_into().ok() });
    }
    if let Error::Refused { partition, .. }
    | Error::NoSuchTrigger { partition, .. }
    | Error::BusinessRefused { partition, .. }
    | Error::PaymentProviderNotReached { partition }
    | Error::NotLeader { partition, .. }
    | Error::LeaderUnreachable { partition }
    | Error::NoQuorum { partition, .. }
    | Error::UpgradeUnfinished { partition } = &error
    {
        details.add_metadata("partition", partition);
    }
    let reason = match error {
        Error::Remote(status) => return remote_status_proto(&status),
        Error::Translated(error) => return to_status_proto(*error),
        Error::Invalid(violations) => {
            details.add_bad_request(violations);
            Reason::InvalidField
        }
        Error::Refused { partition, refusal } => add_rejection_details(partition, refusal, &mut details),
        Error::NoSuchTrigger { .. } | Error::NoSuchTopic { .. } => Reason::NotFound,
        Error::BusinessRefused { refusal, .. } => add_business_rejection_details(refusal, &mut details),
        Error::PaymentProviderNotReached { .. } => Reason::PaymentNotReached,
        Error::Unauthenticated { .. } => Reason::Unauthenticated,
        Error::RoleDenied { role, .. } => {
            details.add_metadata("role", role);
            Reason::PermissionDenied
        }
        Error::ResourceDenied { .. } | Error::TopicDenied { .. } | Error::RightDenied { .. } => {
            Reason::PermissionDenied
        }
        Error::TooManyWrongPasswords { .. } => Reason::TooManyTries,
        Error::NotConfigured { .. } => Reason::NotConfigured,
        Error::NoPayloadKey { node, .. } => {
            details.add_metadata("node", node);
            Reason::NotConfigured
        }
        Error::QuotaExceeded { exceeded, .. } => add_quota_details(exceeded, &mut details),
        Error::WrongState { .. } | Error::NotPaused { .. } => Reason::WrongState,
        Error::NotLeader { leader, .. } => {
            if let Some(leader) = leader {
                details.add_metadata(LEADER_ENDPOINT_KEY, leader);
            }
            Reason::NotLeader
        }
        // With this reason, clients of every release try another node, even for a call that is not idempotent.
        Error::NotMember | Error::LeaderUnreachable { .. } => Reason::NotLeader,
        Error::NoQuorum { .. } => Reason::NoQuorum,
        Error::Overloaded { .. } => Reason::Overloaded,
        Error::DiskLow { free_bytes, min_bytes } | Error::DiskShareUsed { free_bytes, min_bytes, .. } => {
            details.add_metadata("free_bytes", free_bytes);
            details.add_metadata("min_bytes", min_bytes);
            Reason::DiskLow
        }
        Error::OutcomeUnknown { .. } => Reason::OutcomeUnknown,
        Error::StaleCursor => Reason::StaleCursor,
        Error::ClockNotVirtual => Reason::ClockNotVirtual,
        Error::ClockHeld { .. } => Reason::ClockHeld,
        Error::UpgradeUnfinished { .. } => Reason::UpgradeUnfinished,
        Error::UnknownNode { node } => {
            details.add_metadata("node", node);
            Reason::UnknownNode
        }
        Error::MembershipBusy { .. } => Reason::MembershipBusy,
        Error::ShuttingDown => Reason::ShuttingDown,
        Error::NoSuchCall { .. } => Reason::NoSuchCall,
        Error::Internal(_) => {
            crate::alerts::raise("internal error", &message);
            Reason::Internal
        }
    };
    details.into_status_proto(reason, message)
}

/// Adds the quota's name, limit and usage, and returns the public reason.
fn add_quota_details(exceeded: ExceededQuota, details: &mut ErrorDetails) -> Reason {
    let (quota, limit, used) = match exceeded {
        ExceededQuota::Pending { limit, used } | ExceededQuota::PendingOrInFlight { limit, used } => {
            ("pending_max", limit, used)
        }
        ExceededQuota::Rate { limit, used, .. } => ("schedules_per_second", limit, used),
    };
    details.add_metadata("quota", quota);
    details.add_metadata("limit", limit);
    details.add_metadata("used", used);
    Reason::QuotaExceeded
}

/// Converts another node's error into a status message.
fn remote_status_proto(status: &Status) -> pb::Status {
    match pb::Status::decode(status.details()) {
        Ok(decoded) if !decoded.details.is_empty() => decoded,
        _ => pb::Status { code: status.code() as i32, message: status.message().into(), details: Vec::new() },
    }
}

/// Returns the HTTP status for a gRPC code.
pub fn http_status(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        // gRPC returns Unimplemented for an unknown path. In HTTP that is 404, because 501 is for unknown methods.
        Code::NotFound | Code::Unimplemented => 404,
        Code::AlreadyExists | Code::Aborted | Code::FailedPrecondition => 409,
        // Only a stale cursor is out of range: the position that it points to is gone.
        Code::OutOfRange => 410,
        Code::ResourceExhausted => 429,
        Code::Cancelled => 499,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
    }
}

/// Returns the reason in the details of a status.
pub fn reason_of(status: &Status) -> Option<String> {
    reason_of_status_proto(&pb::Status::decode(status.details()).ok()?)
}

/// Returns the reason in the details of a status message.
pub fn reason_of_status_proto(status: &pb::Status) -> Option<String> {
    let info = status.details.iter().find(|any| any.type_url.ends_with("/google.rpc.ErrorInfo"))?;
    Some(pb::ErrorInfo::decode(info.value.as_slice()).ok()?.reason)
}

/// Returns the message of a business rejection, followed by the timestamps in its details.
fn business_rejection_text(refusal: &business::Refusal) -> String {
    // A detail is either a timestamp (`at`) or, if that is 0, a text.
    let timestamps = refusal.details.iter().filter(|detail| detail.at != 0);
    timestamps.fold(refusal.to_string(), |text, detail| format!("{text}, {} {}", detail.name, format_detail(detail)))
}

fn format_detail(detail: &business::Detail) -> String {
    if detail.at == 0 {
        detail.text.clone()
    } else {
        wire::timestamp_to_proto(Timestamp::from_millis(detail.at)).to_string()
    }
}

/// Adds the details of a business's rejection, and returns its public reason.
fn add_business_rejection_details(refusal: business::Refusal, details: &mut ErrorDetails) -> Reason {
    use business::Reason as DomainReason;
    let add_states = |details: &mut ErrorDetails| {
        let (state, wanted) = refusal.current_and_target_state_names();
        details.add_metadata("state", state);
        details.add_metadata("wanted", wanted);
    };
    match refusal.reason() {
        DomainReason::Invalid => {
            let description = format!("expected {}", refusal.expected);
            details.add_bad_request(vec![Violation::new(refusal.field, description)]);
            Reason::InvalidField
        }
        DomainReason::NotFound => {
            // Here `field` is the kind of the missing record, such as "shop".
            details.add_metadata("what", refusal.field);
            Reason::NotFound
        }
        DomainReason::AlreadyExists => Reason::AlreadyExists,
        DomainReason::WrongState => {
            add_states(details);
            Reason::WrongState
        }
        DomainReason::TooLate => {
            add_states(details);
            if refusal.log_index != 0 {
                details.add_metadata("log_index", refusal.log_index);
                details.add_metadata("decided_ms", refusal.decided_at);
            }
            Reason::TooLate
        }
        DomainReason::VersionMismatch => {
            details.add_metadata("found", refusal.current_version);
            Reason::VersionMismatch
        }
        // This link is the secret URL of a gift, not a link between triggers.
        DomainReason::StaleLink => {
            details.add_metadata("what", refusal.field);
            Reason::StaleLink
        }
        // The command's triggers did not fit into its log entry or the partition.
        DomainReason::NoRoomForTriggers => Reason::Overloaded,
        DomainReason::TerminalNotAuthenticated => Reason::TerminalNotAuthenticated,
        DomainReason::TerminalLocked => {
            details.add_metadata("locked_until_ms", refusal.locked_until);
            Reason::TerminalLocked
        }
        // The business has given the public reason by its name, such as `WRONG_STATE`.
        DomainReason::Named => {
            refusal.details.iter().for_each(|detail| details.add_metadata(&detail.name, format_detail(detail)));
            let known = REASONS.iter().find(|(_, text, ..)| *text == refusal.reason_name);
            known.map_or(Reason::DomainRefused, |(reason, ..)| *reason)
        }
        DomainReason::SecretCollision | DomainReason::Unspecified => Reason::DomainRefused,
    }
}

/// Adds the details of the scheduler's rejection, and returns its public reason.
fn add_rejection_details(partition: u32, refusal: Refusal, details: &mut ErrorDetails) -> Reason {
    let mut with_receipt = |receipt: &Receipt, reason| {
        details.push("bosingak.v1.Receipt", &wire::receipt_to_proto(partition, receipt));
        reason
    };
    match refusal {
        Refusal::NotFound => Reason::NotFound,
        Refusal::AlreadyExists(receipt) | Refusal::IdInOtherTopic(receipt) => {
            with_receipt(&receipt, Reason::AlreadyExists)
        }
        Refusal::AlreadyFired(receipt) | Refusal::IdHasFired(receipt) => with_receipt(&receipt, Reason::AlreadyFired),
        Refusal::AlreadyEnded(receipt) | Refusal::IdHasEnded(receipt) => with_receipt(&receipt, Reason::AlreadyEnded),
        Refusal::NotDeadLettered(receipt) => with_receipt(&receipt, Reason::NotDeadLettered),
        Refusal::NotRetrying(receipt) => with_receipt(&receipt, Reason::NotRetrying),
        Refusal::VersionMismatch { expected, found } => {
            details.add_metadata("expected", expected);
            details.add_metadata("found", found);
            Reason::VersionMismatch
        }
        Refusal::RequestTooOld { window_ms } => {
            details.add_metadata("window_ms", window_ms);
            Reason::RequestTooOld
        }
        // This horizon is the latest due time that is accepted.
        Refusal::BeyondHorizon { due, horizon } => {
            details.add_metadata("due_ms", due.as_millis());
            details.add_metadata("horizon_ms", horizon.as_millis());
            details.add_bad_request(vec![Violation::new(
                "when",
                format!("due {due} is later than the horizon, {horizon}"),
            )]);
            Reason::BeyondHorizon
        }
        Refusal::StaleTopicVersion { given, found } => {
            details.add_metadata("given", given);
            details.add_metadata("found", found);
            Reason::TopicVersionStale
        }
        Refusal::TooManyTopics { max } | Refusal::TooManyNamespaces { max } => {
            details.add_metadata("max", max);
            Reason::TooManyTopics
        }
        Refusal::Invalid { field, expected } => {
            details.add_bad_request(vec![Violation::new(field, expected)]);
            Reason::InvalidField
        }
        Refusal::Link { id, problem } => add_link_problem_details(&id, problem, details),
        // One operation of a `Transact` was rejected.
        Refusal::Operation { index, refusal } => {
            details.add_metadata("operation", index);
            details.field_prefix = format!("operations[{index}].");
            add_rejection_details(partition, *refusal, details)
        }
        Refusal::Business(_) => Reason::DomainRefused,
    }
}

/// Adds the metadata `what` and `id`, which show that the error concerns a dependency or a parent, and not the trigger
/// of the request. Returns the public reason.
fn add_link_problem_details(id: &str, problem: LinkProblem, details: &mut ErrorDetails) -> Reason {
    let (what, reason, max) = match problem {
        LinkProblem::UnknownDependency => ("dependency", Reason::NotFound, None),
        LinkProblem::FailedDependency => ("dependency", Reason::WrongState, None),
        LinkProblem::TooManyDependents => ("dependency", Reason::LimitReached, Some(Links::DEPENDENTS_MAX)),
        LinkProblem::UnknownParent => ("parent", Reason::NotFound, None),
        LinkProblem::NotParent | LinkProblem::FinishedParent => ("parent", Reason::WrongState, None),
        LinkProblem::TooManyChildren => ("parent", Reason::LimitReached, Some(Links::CHILDREN_MAX as usize)),
    };
    details.add_metadata("what", what);
    details.add_metadata("id", id);
    max.into_iter().for_each(|max| details.add_metadata("max", max));
    reason
}

#[derive(Default)]
struct ErrorDetails {
    metadata: HashMap<String, String>,
    encoded_details: Vec<prost_types::Any>,
    /// The prefix of field paths.
    field_prefix: String,
}

impl ErrorDetails {
    fn add_metadata(&mut self, key: &str, value: impl ToString) {
        self.metadata.insert(key.into(), limits::truncate_middle(&value.to_string(), limits::DETAIL_BYTES_MAX).into());
    }

    fn add_bad_request(&mut self, violations: Vec<Violation>) {
        let (violations, omitted) = first_violations_and_omitted_count(&violations);
        if omitted > 0 {
            self.add_metadata(OMITTED_FIELD_COUNT_KEY, omitted);
        }
        let field_violations = violations
            .into_iter()
            .map(|violation| pb::bad_request::FieldViolation {
                field: format!("{}{}", self.field_prefix, violation.field),
                description: violation.description,
                reason: violation.expectation.map(Expectation::code).unwrap_or_default(),
                ..Default::default()
            })
            .collect();
        self.push("google.rpc.BadRequest", &pb::BadRequest { field_violations });
    }

    fn push(&mut self, name: &str, message: &impl Message) {
        self.encoded_details
            .push(prost_types::Any { type_url: format!("type.googleapis.com/{name}"), value: message.encode_to_vec() });
    }

    fn into_status_proto(mut self, reason: Reason, message: String) -> pb::Status {
        let info = pb::ErrorInfo {
            reason: reason.api_name().into(),
            domain: ERROR_INFO_DOMAIN.into(),
            metadata: self.metadata.clone(),
        };
        self.push("google.rpc.ErrorInfo", &info);
        // Put `ErrorInfo` first.
        self.encoded_details.rotate_right(1);
        pb::Status { code: reason.code() as i32, message, details: self.encoded_details }
    }
}

impl Reason {
    /// Returns whether `error` has this reason. The error may come from another node.
    pub fn matches(self, error: &Error) -> bool {
        reason_of_status_proto(&to_status_proto(error.clone())).as_deref() == Some(self.api_name())
    }
}

#[cfg(test)]
mod tests;
