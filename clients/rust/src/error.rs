//! The errors of calls. Each one shows whether the call may be retried, whose fault it is, which field is invalid, and
//! what the Raft log decided.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io};

use prost::Message;
use proto::v1::Receipt;
use tls::HandshakeError;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, RpcStatusExt, StatusExt, pb};

/// The error of a call.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The server rejected the call.
    #[error("{0}")]
    Refused(Box<Refusal>),
    /// The connection could not be established, or it broke. A call that was in flight has an unknown outcome.
    #[error("no connection to {endpoint}: {message}")]
    Disconnected {
        /// The endpoint of the node.
        endpoint: String,
        /// The transport's error message.
        message: String,
        /// The cause, if it is known.
        cause: Option<DisconnectCause>,
    },
    /// No response arrived in time, so the outcome is unknown. Retry with the same ids, or read the current state.
    #[error("no answer within {} ms", after.as_millis())]
    TimedOut {
        /// The time limit that expired.
        after: Duration,
    },
    /// An argument is invalid, so the call was not sent.
    #[error("{field}: {message}")]
    Invalid {
        /// The name of the argument.
        field: String,
        /// A description of the problem.
        message: String,
    },
    /// The stream for this call has been closed.
    #[error("closed")]
    Closed,
}

/// A rejection by the server, with all its details.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The gRPC status code.
    pub code: Code,
    /// The machine-readable reason.
    pub reason: Reason,
    /// A human-readable message, in English.
    pub message: String,
    /// Details of the reason, such as `leader_endpoint`, `found` or `window_ms`.
    pub metadata: BTreeMap<String, String>,
    /// The invalid fields of the request.
    pub fields: Vec<FieldViolation>,
    /// The minimum delay before a retry.
    pub retry_after: Option<Duration>,
    /// The earlier decision that caused the rejection, for example with ALREADY_FIRED.
    pub receipt: Option<Receipt>,
}

/// An invalid field of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldViolation {
    /// The field's path in the request, such as `items[3].topic`.
    pub field: String,
    /// A description of the problem.
    pub description: String,
}

/// Whether a failed call may be retried unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// A retry would fail in the same way, at least until an operator acts.
    Never,
    /// The call had no effect, so it is always safe to retry.
    NotExecuted,
    /// The call may have taken effect. Retry it only if it is idempotent.
    MaybeExecuted,
}

/// The known causes of an [`Error::Disconnected`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DisconnectCause {
    /// The TLS handshake failed.
    TlsHandshake,
    /// Another node responded, and reported that the cluster cannot serve the call.
    ClusterOutage,
}

macro_rules! reasons {
    ($($name:ident $text:literal $doc:literal)*) => {
        /// The reason for a rejection.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum Reason {
            $(#[doc = $doc] $name,)*
            /// A reason that has no variant here. It is empty if there was none, for example in a response from a
            /// proxy.
            Other(String),
        }

        impl Reason {
            /// All variants except [`Reason::Other`].
            pub const ALL: &'static [Reason] = &[$(Reason::$name),*];

            /// Returns the name used in the protocol.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Reason::$name => $text,)*
                    Reason::Other(text) => text,
                }
            }

            /// Parses a name used in the protocol. An unknown name becomes [`Reason::Other`].
            pub fn from_wire(text: &str) -> Reason {
                match text {
                    $($text => Reason::$name,)*
                    other => Reason::Other(other.to_owned()),
                }
            }
        }
    };
}

reasons! {
    InvalidField "INVALID_FIELD" "A field of the request is invalid."
    NotFound "NOT_FOUND" "The trigger, topic, node or other record does not exist."
    AlreadyExists "ALREADY_EXISTS" "The id is already used with different content."
    AlreadyFired "ALREADY_FIRED" "The trigger has fired, so it cannot be cancelled or rescheduled."
    AlreadyEnded "ALREADY_ENDED" "The trigger has already ended."
    NotDeadLettered "NOT_DEAD_LETTERED" "The trigger is not a dead letter."
    VersionMismatch "VERSION_MISMATCH" "The record does not have the expected generation or version."
    RequestTooOld "REQUEST_TOO_OLD" "The request id is older than the deduplication window."
    BeyondHorizon "BEYOND_HORIZON" "The due time is more than ten years ahead."
    NotLeader "NOT_LEADER" "The node is not the partition's leader. The call had no effect."
    NoQuorum "NO_QUORUM" "A majority of the partition's replicas is unreachable."
    Overloaded "OVERLOADED" "A queue is full. The call had no effect."
    DiskLow "DISK_LOW" "There is too little disk space for writes. The call had no effect."
    OutcomeUnknown "OUTCOME_UNKNOWN" "The write may or may not have become durable."
    StaleCursor "STALE_CURSOR" "The cursor is too old to resume from. Start again without it."
    TopicVersionStale "TOPIC_VERSION_STALE" "The topic was changed concurrently."
    ClockNotVirtual "CLOCK_NOT_VIRTUAL" "The clock of this server cannot be moved."
    ClockHeld "CLOCK_HELD" "Time is held until a majority of clocks agrees, or an operator accepts the jump."
    UnknownNode "UNKNOWN_NODE" "No member has this node id."
    MembershipBusy "MEMBERSHIP_BUSY" "Another membership change is in progress. The call had no effect."
    ShuttingDown "SHUTTING_DOWN" "The node is shutting down. The call had no effect."
    Internal "INTERNAL" "A bug in the server."
    DomainRefused "DOMAIN_REFUSED" "A business rule rejected the call."
    TooManyTopics "TOO_MANY_TOPICS" "The namespace has no room for another topic."
    WrongState "WRONG_STATE" "The record's current state does not allow the call."
    TooLate "TOO_LATE" "The deadline for this action has passed."
    StaleLink "STALE_LINK" "The link or page belongs to a previous holder of the gift."
    PaymentNotReached "PAYMENT_NOT_REACHED" "The payment provider is unreachable. Nothing was charged."
    NotConfigured "NOT_CONFIGURED" "The node lacks an option that the call needs."
    TerminalNotAuthenticated "TERMINAL_NOT_AUTHENTICATED" "The code requires an authenticated terminal."
    TerminalLocked "TERMINAL_LOCKED" "The terminal is locked after ten failures in an hour. The error shows until when."
    Unauthenticated "UNAUTHENTICATED" "The API key is missing or unknown."
    PermissionDenied "PERMISSION_DENIED" "The API key does not allow this call."
    NoSuchCall "NO_SUCH_CALL" "The server does not have this method, because it runs another version."
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.message.as_str(), self.code) {
            // A proxy or another gRPC server may send no text for a method that it does not know.
            ("", Code::Unimplemented) => "the server does not support this call",
            (message, _) => message,
        })?;
        let fields = self.fields.iter().map(|violation| format!("{}: {}", violation.field, violation.description));
        // Most messages already include their field violations.
        for field in fields.filter(|field| !self.message.contains(field)) {
            write!(f, "; {field}")?;
        }
        match self.reason.as_str() {
            "" => write!(f, " ({:?})", self.code),
            reason => write!(f, " ({reason})"),
        }
    }
}

impl Error {
    /// Returns whether retrying the call unchanged could succeed. The client has already retried it as far as its
    /// policy allows.
    pub fn is_retryable(&self) -> bool {
        self.repeat() != Repeat::Never
    }

    /// Returns whether the call may be retried, and whether it may have taken effect.
    pub fn repeat(&self) -> Repeat {
        match self {
            Error::Refused(refusal) => refusal.repeat(),
            Error::Disconnected { .. } | Error::TimedOut { .. } => Repeat::MaybeExecuted,
            Error::Invalid { .. } | Error::Closed => Repeat::Never,
        }
    }

    /// Returns whether the error shows that its own attempt had no effect. An earlier attempt may have had one.
    pub(crate) fn attempt_had_no_effect(&self) -> bool {
        // These may persist, which makes a retry useless, but the attempt still had no effect.
        let needs_operator =
            matches!(self.reason(), Some(Reason::DiskLow | Reason::ClockHeld | Reason::TerminalLocked));
        needs_operator || self.repeat() == Repeat::NotExecuted
    }

    /// Returns the server's reason, if the server rejected the call.
    pub fn reason(&self) -> Option<&Reason> {
        self.refusal().map(|refusal| &refusal.reason)
    }

    /// Returns why there is no connection, if that is the error and its cause is known.
    pub fn disconnect_cause(&self) -> Option<DisconnectCause> {
        match self {
            Error::Disconnected { cause, .. } => *cause,
            _ => None,
        }
    }

    /// Returns the details, if the server rejected the call.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Error::Refused(refusal) => Some(refusal),
            _ => None,
        }
    }

    /// Returns the fields that the server found invalid, if any.
    pub fn field_violations(&self) -> &[FieldViolation] {
        self.refusal().map_or(&[], |refusal| &refusal.fields)
    }

    /// Returns the earlier decision that caused the rejection, if there is one.
    pub fn receipt(&self) -> Option<&Receipt> {
        self.refusal().and_then(|refusal| refusal.receipt.as_ref())
    }

    /// Returns the leader's endpoint, if the server sent a leader hint.
    pub fn leader_endpoint(&self) -> Option<&str> {
        let refusal = self.refusal()?;
        refusal.metadata.get("leader_endpoint").map(String::as_str).filter(|text| !text.is_empty())
    }

    /// Returns the delay that the server requested before the next attempt.
    pub fn retry_after(&self) -> Option<Duration> {
        self.refusal().and_then(|refusal| refusal.retry_after)
    }

    /// Converts the status of a call to `endpoint` whose time limit was `timeout`.
    pub fn from_status(status: &Status, endpoint: &str, timeout: Duration) -> Error {
        // A status from the transport has a source and no details. A status from a server has no source.
        if status.details().is_empty() && std::error::Error::source(status).is_some() {
            return match status.code() {
                Code::Cancelled | Code::DeadlineExceeded if is_timeout(status) => Error::TimedOut { after: timeout },
                _ => disconnection(status, endpoint),
            };
        }
        let rpc_status = pb::Status::decode(status.details()).unwrap_or_default();
        Error::refused(status.code(), status.message(), &rpc_status, status.get_error_details())
    }

    /// Converts the status of one item of a batch or a stream.
    pub fn from_item(status: &pb::Status) -> Error {
        Error::refused(Code::from_i32(status.code), &status.message, status, status.get_error_details())
    }

    /// Creates an error for an argument that is rejected before the call is sent.
    pub fn invalid(field: impl Into<String>, message: impl Into<String>) -> Error {
        Error::Invalid { field: field.into(), message: message.into() }
    }

    /// Returns the error for a list that may lack a match, or `None` if its coverage is complete.
    pub(crate) fn from_coverage(coverage: proto::v1::ListCoverage) -> Option<Error> {
        let message = if coverage.new_leader {
            "more triggers may be running: a partition has a new leader"
        } else if !coverage.gaps.is_empty() {
            "more triggers may match: some ended triggers have not kept their labels"
        } else {
            return None;
        };
        let details = ErrorDetails::with_error_info("INCOMPLETE_LIST", "", []);
        Some(Error::refused(Code::FailedPrecondition, message, &pb::Status::default(), details))
    }

    fn refused(code: Code, message: &str, rpc_status: &pb::Status, details: ErrorDetails) -> Error {
        let (reason, metadata) = match details.error_info() {
            Some(info) => (Reason::from_wire(&info.reason), info.metadata.clone().into_iter().collect()),
            None => (Reason::Other(String::new()), BTreeMap::new()),
        };
        let fields = details.bad_request().map_or_else(Vec::new, |bad_request| {
            let violations = bad_request.field_violations.iter();
            violations
                .map(|violation| FieldViolation {
                    field: violation.field.clone(),
                    description: violation.description.clone(),
                })
                .collect()
        });
        let receipt = rpc_status
            .details
            .iter()
            .find(|detail| detail.type_url.ends_with("/bosingak.v1.Receipt"))
            .and_then(|detail| Receipt::decode(detail.value.as_slice()).ok());
        Error::Refused(Box::new(Refusal {
            code,
            reason,
            message: message.to_owned(),
            fields,
            retry_after: details.retry_info().and_then(|info| info.retry_delay),
            receipt,
            metadata,
        }))
    }
}

impl Refusal {
    /// Returns whether the call may be retried, and whether it may have taken effect.
    pub fn repeat(&self) -> Repeat {
        match &self.reason {
            Reason::NotLeader
            | Reason::Overloaded
            | Reason::ShuttingDown
            | Reason::MembershipBusy
            | Reason::PaymentNotReached
            | Reason::TopicVersionStale => Repeat::NotExecuted,
            Reason::NoQuorum | Reason::OutcomeUnknown => Repeat::MaybeExecuted,
            // These persist until an operator acts, unless the server gives a retry delay.
            Reason::DiskLow | Reason::ClockHeld | Reason::TerminalLocked => match self.retry_after {
                Some(_) => Repeat::NotExecuted,
                None => Repeat::Never,
            },
            Reason::InvalidField
            | Reason::NotFound
            | Reason::AlreadyExists
            | Reason::AlreadyFired
            | Reason::AlreadyEnded
            | Reason::NotDeadLettered
            | Reason::VersionMismatch
            | Reason::RequestTooOld
            | Reason::BeyondHorizon
            | Reason::StaleCursor
            | Reason::ClockNotVirtual
            | Reason::UnknownNode
            | Reason::Internal
            | Reason::DomainRefused
            | Reason::NoSuchCall
            | Reason::TooManyTopics
            | Reason::WrongState
            | Reason::TooLate
            | Reason::StaleLink
            | Reason::TerminalNotAuthenticated
            | Reason::Unauthenticated
            | Reason::PermissionDenied
            | Reason::NotConfigured => Repeat::Never,
            // A rate quota frees up by itself, and its error has a retry delay. Other quotas free up at no known time.
            Reason::Other(text) if text == "QUOTA_EXCEEDED" && self.retry_after.is_none() => Repeat::Never,
            Reason::Other(_) => match self.code {
                Code::Unavailable | Code::DeadlineExceeded => Repeat::MaybeExecuted,
                Code::ResourceExhausted => Repeat::NotExecuted,
                _ => Repeat::Never,
            },
        }
    }
}

/// Returns whether the transport's own timer caused the status.
fn is_timeout(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if error.is::<tonic::TimeoutExpired>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Returns the error for a status of the transport. It describes the innermost source, such as "connection refused",
/// because the outer errors only report "transport error".
fn disconnection(status: &Status, endpoint: &str) -> Error {
    let mut innermost: &(dyn std::error::Error + 'static) = status;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    // An `io::Error` does not return the error that it wraps as its source.
    let wrapped = innermost.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    let is_handshake = wrapped.is_some_and(|error| error.is::<HandshakeError>());
    let cause = is_handshake.then_some(DisconnectCause::TlsHandshake);
    Error::Disconnected { endpoint: endpoint.to_owned(), message: innermost.to_string(), cause }
}

/// Returns the error for an item without a response. Its outcome is unknown, as after a timeout.
pub(crate) fn unknown_item_outcome_error() -> Error {
    let error = Error::Disconnected {
        endpoint: "the server".to_owned(),
        message: "no result was received for this item".to_owned(),
        cause: None,
    };
    assert_eq!(error.repeat(), Repeat::MaybeExecuted);
    error
}

#[cfg(test)]
impl Refusal {
    /// Returns a rejection without details.
    pub(crate) fn without_details(code: Code, reason: Reason) -> Self {
        let (message, metadata, fields) = Default::default();
        Refusal { code, reason, message, metadata, fields, retry_after: None, receipt: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    fn status(code: Code, reason: &str, metadata: &[(&str, &str)]) -> Status {
        let metadata: HashMap<String, String> =
            metadata.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let mut details = ErrorDetails::new();
        details.set_error_info(reason, "bosingak", metadata);
        details.add_bad_request_violation("due", "beyond the horizon");
        details.set_retry_info(Some(Duration::from_millis(70)));
        Status::with_error_details(code, "no", details)
    }

    #[test]
    fn a_failed_handshake_is_the_cause_of_a_disconnection() {
        let refused = HandshakeError::Refused { name: "a".into(), reason: "expired".into() };
        for failure in [refused, HandshakeError::NoTls("closed".into())] {
            let error = error(&Status::from_error(Box::new(io::Error::from(failure))));
            assert_eq!(error.disconnect_cause(), Some(DisconnectCause::TlsHandshake), "{error}");
        }
        assert_eq!(error(&Status::from_error(Box::new(io::Error::other("TLS")))).disconnect_cause(), None);
    }

    fn error(status: &Status) -> Error {
        Error::from_status(status, "http://node", Duration::from_secs(1))
    }

    #[test]
    fn all_details_of_a_status_are_kept() {
        let error = error(&status(Code::Aborted, "VERSION_MISMATCH", &[("found", "81921")]));
        assert_eq!(error.reason(), Some(&Reason::VersionMismatch));
        assert_eq!(error.field_violations()[0].field, "due");
        assert_eq!(error.retry_after(), Some(Duration::from_millis(70)));
        let refusal = error.refusal().expect("the server answered");
        assert_eq!(refusal.metadata["found"], "81921");
        assert!(!error.is_retryable());
        assert_eq!(error.to_string(), "no; due: beyond the horizon (VERSION_MISMATCH)");
    }

    #[test]
    fn a_field_that_the_message_names_is_shown_once() {
        let mut details = ErrorDetails::new();
        details.add_bad_request_violation("due", "expected a moment");
        let status = Status::with_error_details(Code::InvalidArgument, "due: expected a moment", details);
        assert_eq!(error(&status).to_string(), "due: expected a moment (InvalidArgument)");
    }

    #[test]
    fn an_unimplemented_call_has_a_message() {
        let text = error(&Status::unimplemented("")).to_string();
        assert_eq!(text, "the server does not support this call (Unimplemented)");
    }

    #[test]
    fn a_receipt_is_decoded() {
        let receipt = Receipt { generation: 9, executor: "e-1".into(), ..Receipt::default() };
        let raw = pb::Status {
            code: Code::FailedPrecondition as i32,
            message: "already ended".into(),
            details: vec![prost_types::Any {
                type_url: "type.googleapis.com/bosingak.v1.Receipt".into(),
                value: receipt.encode_to_vec(),
            }],
        };
        assert_eq!(Error::from_item(&raw).receipt(), Some(&receipt));
    }

    #[test]
    fn every_reason_keeps_its_name() {
        for reason in Reason::ALL {
            assert_eq!(&Reason::from_wire(reason.as_str()), reason);
        }
        assert_eq!(Reason::from_wire("NEW"), Reason::Other("NEW".into()));
    }

    #[test]
    fn errors_are_classified_for_retries() {
        let cases = [
            (Code::Unavailable, "NOT_LEADER", Repeat::NotExecuted),
            (Code::ResourceExhausted, "OVERLOADED", Repeat::NotExecuted),
            (Code::ResourceExhausted, "QUOTA_EXCEEDED", Repeat::NotExecuted),
            (Code::Unavailable, "OUTCOME_UNKNOWN", Repeat::MaybeExecuted),
            (Code::Unavailable, "NO_QUORUM", Repeat::MaybeExecuted),
            (Code::Aborted, "VERSION_MISMATCH", Repeat::Never),
            (Code::InvalidArgument, "INVALID_FIELD", Repeat::Never),
            (Code::Unavailable, "", Repeat::MaybeExecuted),
            (Code::Internal, "", Repeat::Never),
        ];
        for (code, reason, expected) in cases {
            assert_eq!(error(&status(code, reason, &[])).repeat(), expected, "{code:?} {reason}");
        }
        // The quota on pending triggers has no retry delay.
        let full = ErrorDetails::with_error_info("QUOTA_EXCEEDED", "bosingak", HashMap::new());
        assert_eq!(error(&Status::with_error_details(Code::ResourceExhausted, "no", full)).repeat(), Repeat::Never);
    }

    #[test]
    fn undecodable_details_are_ignored() {
        let status = Status::with_details(Code::Unavailable, "busy", vec![0xff, 0xff, 0xff].into());
        assert_eq!(error(&status).repeat(), Repeat::MaybeExecuted);
    }
}
