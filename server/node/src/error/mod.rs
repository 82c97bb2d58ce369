//! The errors of a call.

pub mod limits;

use std::time::Duration;

use business::expectation::{Expectation, InvalidField};
use scheduler::reply::Refusal;

/// Converts a field error that a business found before anything was proposed.
pub fn invalid_field_from_refusal(refusal: impl Into<InvalidField>) -> Error {
    let InvalidField { field, expected, expectation } = refusal.into();
    Error::Invalid(vec![Violation { field, description: format!("expected {expected}"), expectation }])
}

/// The reason why a call failed. [`crate::wire::status`] maps it to what the client sees.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// Fields of the request are invalid. The call had no effect.
    #[error("{}", describe(.0))]
    Invalid(Vec<Violation>),
    /// The state machine rejected the command. Every replica decides the same, and nothing changed.
    #[error("{refusal}")]
    Refused { partition: u32, refusal: Refusal },
    /// A business domain rejected the command. Every replica decides the same, and nothing changed.
    #[error("{refusal}")]
    BusinessRefused { partition: u32, refusal: business::Refusal },
    /// No request reached the payment provider. A gift's reservation is removed, and an order can be paid again.
    #[error("the payment provider cannot be reached; no money was taken")]
    PaymentProviderNotReached { partition: u32 },
    /// The credentials are missing or invalid. The call had no effect.
    #[error("{why}")]
    Unauthenticated { why: &'static str },
    /// The role of the caller's key does not allow the method. The call had no effect.
    #[error("a key with the role {role} may not call {method}")]
    RoleDenied {
        role: &'static str,
        /// `package.Service/Method`.
        method: String,
    },
    /// The caller may call the method, but not for this resource. The call had no effect.
    #[error("{why}")]
    ResourceDenied {
        /// Describes the caller's limits.
        why: String,
    },
    /// The caller's key does not allow a topic of the request. The call had no effect.
    #[error("{why}")]
    TopicDenied { why: String },
    /// The caller's key is denied a right that the request needs. The call had no effect.
    #[error("the key {key} is denied {right}, so it cannot {action}")]
    RightDenied { key: &'static str, right: &'static str, action: &'static str },
    /// The login had too many wrong passwords. This password was not checked.
    #[error("too many wrong passwords: this login gets one try every 10 s")]
    TooManyWrongPasswords { retry_after: Duration },
    /// A handler found a state that does not allow the call. The call had no effect.
    #[error("{why}")]
    WrongState { why: &'static str },
    /// The call would move the due triggers of a topic to the dead letters, which is allowed only while that topic is
    /// paused.
    #[error("topic {topic} is not paused: run `bosingak topic pause {topic}` first")]
    NotPaused { topic: String },
    /// This node lacks an option that the call needs.
    #[error("{what} is not set on this node")]
    NotConfigured {
        /// The name of the option.
        what: &'static str,
    },
    /// The namespace encrypts its payloads or is about to, and this node lacks its key. The call had no effect.
    #[error("node {node} cannot seal payloads: {why}")]
    NoPayloadKey { node: u64, why: PayloadKeyError },
    /// A quota of the namespace is exhausted. The call had no effect.
    #[error("namespace {namespace} is at its quota: {exceeded}")]
    QuotaExceeded { namespace: String, exceeded: ExceededQuota },
    #[error("trigger {id:?} in namespace {namespace:?}: not found")]
    NoSuchTrigger { partition: u32, namespace: String, id: String },
    #[error("topic {topic:?} does not exist in namespace {namespace:?}")]
    NoSuchTopic { namespace: String, topic: String },
    /// Another node leads the partition, or it has no leader yet. The call had no effect.
    #[error(
        "this node does not lead partition {partition}{}",
        .leader.as_ref().map_or(", and knows no leader of it", |_| "")
    )]
    NotLeader {
        partition: u32,
        /// The leader's client address, if it is known.
        leader: Option<String>,
    },
    /// This node is not in the cluster. The call had no effect, and another node can answer it.
    #[error("this node is a member of no partition: it was removed, or is waiting to be added. Ask another node")]
    NotMember,
    /// This node cannot work with the partition's leader. The call had no effect, and another node may answer it.
    #[error("this node cannot reach a leader of partition {partition}. Ask another node")]
    LeaderUnreachable { partition: u32 },
    /// The partition has no quorum, or is not running on this node. Nothing changed.
    #[error("partition {partition} is unavailable: {reason}")]
    NoQuorum { partition: u32, reason: String },
    /// A bounded queue is full. The call had no effect.
    #[error("{what} is full")]
    Overloaded {
        /// The name of the queue.
        what: &'static str,
        retry_after: Duration,
    },
    /// The disk is nearly full. The call had no effect.
    #[error("the disk has {free_bytes} bytes free, less than storage.free_space_min ({min_bytes} bytes)")]
    DiskLow { free_bytes: u64, min_bytes: u64 },
    /// The rest of the disk is kept for the other namespaces. The call had no effect.
    #[error(
        "the namespace {namespace} has used its share of the disk, which has {free_bytes} bytes free \
         (storage.free_space_min is {min_bytes} bytes); `bosingak cluster status` shows what fills it"
    )]
    DiskShareUsed { namespace: String, free_bytes: u64, min_bytes: u64 },
    /// The command may or may not have been applied. The caller should retry with the same ids.
    #[error("the outcome is unknown: {reason}")]
    OutcomeUnknown { reason: String },
    /// The cursor of a watch is older than the retained changes, or comes from another leader.
    #[error("the cursor is too old to resume from; watch from the beginning")]
    StaleCursor,
    /// `AdvanceClock` needs a test clock, but this node uses the system clock.
    #[error("the clock of this node is not virtual")]
    ClockNotVirtual,
    /// The leader's clock has jumped and no majority confirms it, so the jump is ignored. A time that is relative to
    /// now cannot be resolved meanwhile.
    #[error("replicated time is held: {reason}")]
    ClockHeld { reason: String },
    /// Members that run an older release would not understand the command. The call had no effect.
    #[error("partition {partition} still has nodes of an older release: this works once all nodes are upgraded")]
    UpgradeUnfinished { partition: u32 },
    #[error("node {node} is not a member of the cluster")]
    UnknownNode { node: u64 },
    /// Membership or leadership could not be changed now.
    #[error("{reason}")]
    MembershipBusy { reason: String },
    /// The method, path or page does not exist.
    #[error("there is no {what}")]
    NoSuchCall { what: String },
    /// This node is shutting down. The call had no effect.
    #[error("this node is shutting down")]
    ShuttingDown,
    /// A bug or a disk failure. The node's log has the details.
    #[error("internal error: {0}")]
    Internal(String),
    /// Another node's error for a forwarded call, unchanged.
    #[error("{}", .0.message())]
    Remote(Box<tonic::Status>),
    /// An error whose text is already in its reader's language, so that a page shows it unchanged.
    #[error("{0}")]
    Translated(Box<Error>),
}

/// An invalid field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The path of the field, such as `items[3].when.local.time_zone`.
    pub field: String,
    /// The expected and the actual value.
    pub description: String,
    /// The broken rule, if it has a typed form.
    pub expectation: Option<Expectation>,
}

impl Violation {
    pub fn new(field: impl Into<String>, description: impl Into<String>) -> Violation {
        Violation { field: field.into(), description: description.into(), expectation: None }
    }
}

impl Error {
    /// Returns the error for one invalid field.
    pub fn invalid(field: impl Into<String>, description: impl Into<String>) -> Error {
        Error::Invalid(vec![Violation::new(field, description)])
    }

    /// Marks the text as written in its reader's language.
    pub fn translated(self) -> Error {
        Error::Translated(Box::new(self))
    }
}

/// Returns the first invalid fields, shortened to the [`limits`] of an error, and the number of the others.
pub fn first_violations_and_omitted_count(violations: &[Violation]) -> (Vec<Violation>, usize) {
    /// The encoding overhead of one invalid field.
    const OVERHEAD_BYTES: usize = 9;
    let shortened = violations.iter().map(|violation| Violation {
        field: limits::truncate_middle(&violation.field, limits::PATH_BYTES_MAX).into(),
        description: limits::truncate_middle(&violation.description, limits::DETAIL_BYTES_MAX).into(),
        expectation: violation.expectation,
    });
    let mut bytes = 0;
    let fits = |violation: &Violation| {
        bytes += violation.field.len() + violation.description.len() + OVERHEAD_BYTES;
        // A code has a tag and a length too.
        bytes += violation.expectation.map_or(0, |expectation| expectation.code().len() + 2);
        bytes <= limits::FIELDS_BYTES_MAX
    };
    let first: Vec<Violation> = shortened.take_while(fits).collect();
    let omitted = violations.len() - first.len();
    (first, omitted)
}

/// Returns the message for invalid fields, each with its path and description, and for `omitted` further ones.
pub fn describe_fields<'a>(fields: impl Iterator<Item = (&'a str, &'a str)>, omitted: usize) -> String {
    let texts = fields.map(|(field, description)| format!("{field}: {description}"));
    let more = (omitted > 0).then(|| format!("and {omitted} more"));
    limits::truncate_middle(&texts.chain(more).collect::<Vec<_>>().join("; "), limits::MESSAGE_BYTES_MAX).into()
}

fn describe(violations: &[Violation]) -> String {
    let (first, omitted) = first_violations_and_omitted_count(violations);
    describe_fields(first.iter().map(|violation| (violation.field.as_str(), violation.description.as_str())), omitted)
}

/// The quota that a call would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExceededQuota {
    /// Too many triggers are pending.
    #[error("{used} of {limit} triggers are pending")]
    Pending {
        /// `pending_max`.
        limit: u64,
        used: u64,
    },
    /// Too many triggers would be pending if the calls in flight all succeed.
    #[error("{used} of {limit} triggers are pending or being scheduled")]
    PendingOrInFlight {
        /// `pending_max`.
        limit: u64,
        used: u64,
    },
    /// Triggers are scheduled too fast.
    #[error("{used} of {limit} schedules per second are used")]
    Rate {
        /// `schedules_per_second`.
        limit: u64,
        /// The schedules of this second, plus the excess of earlier seconds.
        used: u64,
        retry_after: Duration,
    },
}

/// The reason why a node lacks the key of a namespace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadKeyError {
    #[error("payload.key_directory is not set")]
    NoDirectory,
    #[error("{0}.key is missing in payload.key_directory")]
    Missing(String),
    #[error("{0}.key in payload.key_directory does not hold 64 hexadecimal digits on each line")]
    Malformed(String),
    /// Reading failed, but the file itself may be valid.
    #[error("{0}.key in payload.key_directory cannot be read: {1}")]
    Unreadable(String, std::io::ErrorKind),
    #[error("{0}.key in payload.key_directory is not the key that the namespace is sealed with")]
    WrongKey(String),
    #[error("its {0}.key is unusable or differs from that of node {1}; copy the newest file to all nodes")]
    Differs(String, u64),
    #[error("it has not confirmed the keys in {0}.key, because it does not respond")]
    Unconfirmed(String),
}

/// Returns the error for a business record that does not exist.
pub fn not_found(partition: u32, what: &str) -> Error {
    Error::BusinessRefused { partition, refusal: business::Refusal::not_found(what) }
}

/// Returns the internal error for a reply that does not belong to the command.
pub fn unexpected_reply(command: &str, reply: scheduler::reply::Reply) -> Error {
    Error::Internal(format!("unexpected reply to {command}: {reply:?}"))
}
