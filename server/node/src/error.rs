//! What can go wrong with a call.

use std::time::Duration;

use scheduler::reply::Refusal;

/// What a domain found wrong with a field of a request, before anything was proposed.
pub fn invalid(refusal: domain::Refusal) -> Error {
    Error::invalid(refusal.field, format!("expected {}", refusal.expected))
}

/// Why a call did not succeed. [`crate::wire::status`] says how a client sees each.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// Fields of the request are wrong; nothing was tried.
    #[error("{}", describe(.0))]
    Invalid(Vec<Violation>),
    /// The state machine refused: the same on every replica, nothing changed.
    #[error("{refusal}")]
    Refused {
        /// Where.
        partition: u32,
        /// Why.
        refusal: Refusal,
    },
    /// A business domain refused: the same on every replica, nothing changed.
    #[error("{refusal}")]
    Domain {
        /// Where.
        partition: u32,
        /// Why.
        refusal: domain::Refusal,
    },
    /// The payment provider could not be reached. Nothing was asked of it. Nothing is left of the reservation of a gift; an order can be paid again.
    #[error("the payment provider cannot be reached; no money was taken")]
    PaymentNotReached {
        /// Where.
        partition: u32,
    },
    /// Nobody who is known calls. Nothing was tried.
    #[error("{why}")]
    Unauthenticated {
        /// What is wrong with what was shown.
        why: &'static str,
    },
    /// The key of the caller is not for this. Nothing was tried.
    #[error("a key with the role {role} may not call {method}")]
    Denied {
        /// Role of the key.
        role: &'static str,
        /// `package.Service/Method`.
        method: String,
    },
    /// The caller may call the method, but not about this. Nothing was tried.
    #[error("{why}")]
    Forbidden {
        /// What the caller is limited to.
        why: String,
    },
    /// The login had too many wrong passwords. This one was not looked at.
    #[error("too many wrong passwords: this login gets one try every 10 s")]
    TooManyTries {
        /// When the next try is taken.
        retry_after: Duration,
    },
    /// The caller does not know how a gift waits for an account. Somebody who does may ask next.
    #[error("all channels rejected the gift: check the provider account (key, balance, sender)")]
    WaitsForAccount,
    /// Work can be skipped only while it is paused.
    #[error("topic {topic} is not paused: run `bosingak topic pause {topic}` first")]
    NotPaused {
        /// Its name.
        topic: String,
    },
    /// This node lacks an option that the call needs.
    #[error("{what} is not set on this node")]
    NotConfigured {
        /// Which.
        what: &'static str,
    },
    /// The namespace is sealed, or is to be, and this node lacks its key. Nothing was tried.
    #[error("node {node} cannot seal payloads: {why}")]
    NoPayloadKey {
        /// This node.
        node: u64,
        /// What is wrong with the key.
        why: NoKey,
    },
    /// A quota of the namespace is used up. Nothing was tried.
    #[error("namespace {namespace} is at its quota: {exceeded}")]
    QuotaExceeded {
        /// Which.
        namespace: String,
        /// Which quota, and its use.
        exceeded: Exceeded,
    },
    /// There is no such topic.
    #[error("topic {topic:?} does not exist in namespace {namespace:?}")]
    NoSuchTopic {
        /// Tenant.
        namespace: String,
        /// Its name.
        topic: String,
    },
    /// Another node leads the partition, or none does yet. Nothing was tried.
    #[error("this node does not lead partition {partition}")]
    NotLeader {
        /// Which.
        partition: u32,
        /// Where clients reach the leader, when it is known.
        leader: Option<String>,
    },
    /// The partition has no quorum, or is not up on this node. Nothing was changed.
    #[error("partition {partition} is unavailable: {reason}")]
    NoQuorum {
        /// Which.
        partition: u32,
        /// What is missing.
        reason: String,
    },
    /// A bounded queue is full. Nothing was tried.
    #[error("{what} is full")]
    Overloaded {
        /// Which queue.
        what: &'static str,
        /// When to come back.
        retry_after: Duration,
    },
    /// The disk has too little room. Nothing was tried.
    #[error("the disk has {free_bytes} bytes free, less than storage.free_space_min ({min_bytes} bytes)")]
    DiskLow {
        /// What is free.
        free_bytes: u64,
        /// The mark.
        min_bytes: u64,
    },
    /// The command may or may not have been applied: repeat it with the same ids.
    #[error("the outcome is unknown: {reason}")]
    OutcomeUnknown {
        /// Why.
        reason: String,
    },
    /// The cursor of a watch is older than what is kept, or from another leader.
    #[error("the cursor is too old to resume from; watch from the beginning")]
    StaleCursor,
    /// The clock of this node is a real one.
    #[error("the clock of this node is not virtual")]
    ClockNotVirtual,
    /// Time is held, and the command counts from now.
    #[error("replicated time is held: {reason}")]
    ClockHeld {
        /// Why.
        reason: String,
    },
    /// Members of an older release would not understand the command. Nothing was tried.
    #[error("partition {partition} still has nodes of an older release: this works once all nodes are upgraded")]
    UpgradeUnfinished {
        /// Which.
        partition: u32,
    },
    /// No member has this number.
    #[error("node {node} is not a member of the cluster")]
    UnknownNode {
        /// The number.
        node: u64,
    },
    /// Membership or leadership could not be changed now.
    #[error("{reason}")]
    MembershipBusy {
        /// Why.
        reason: String,
    },
    /// There is no such method, path or page.
    #[error("there is no {what}")]
    NoSuchCall {
        /// Which.
        what: String,
    },
    /// This node is about to stop. Nothing was tried.
    #[error("this node is shutting down")]
    ShuttingDown,
    /// A bug or a failing disk; the log of the node says more.
    #[error("internal error: {0}")]
    Internal(String),
    /// Another node's answer to a call that was passed on, as it came.
    #[error("{}", .0.message())]
    Passed(Box<tonic::Status>),
}

/// One wrong field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Path of the field, such as `items[3].when.local.time_zone`.
    pub field: String,
    /// What was expected and what was found.
    pub description: String,
}

impl Error {
    /// One wrong field.
    pub fn invalid(field: impl Into<String>, description: impl Into<String>) -> Error {
        Error::Invalid(vec![Violation { field: field.into(), description: description.into() }])
    }

    /// Whether the same request, with the same ids, may succeed later without anybody changing it.
    pub fn may_retry(&self) -> bool {
        match self {
            Error::NotLeader { .. }
            | Error::NoQuorum { .. }
            | Error::Overloaded { .. }
            | Error::TooManyTries { .. }
            | Error::DiskLow { .. }
            | Error::OutcomeUnknown { .. }
            | Error::ClockHeld { .. }
            | Error::MembershipBusy { .. }
            | Error::PaymentNotReached { .. }
            | Error::UpgradeUnfinished { .. }
            | Error::ShuttingDown => true,
            Error::Domain { refusal, .. } => {
                matches!(refusal.reason(), domain::Reason::NoRoom | domain::Reason::Locked)
            }
            Error::QuotaExceeded { exceeded, .. } => matches!(exceeded, Exceeded::Rate { .. }),
            Error::Passed(status) => status.code() == tonic::Code::Unavailable,
            Error::Invalid(_)
            | Error::Refused { .. }
            | Error::Unauthenticated { .. }
            | Error::Denied { .. }
            | Error::Forbidden { .. }
            | Error::NotConfigured { .. }
            | Error::NoPayloadKey { .. }
            | Error::WaitsForAccount
            | Error::NotPaused { .. }
            | Error::NoSuchTopic { .. }
            | Error::StaleCursor
            | Error::ClockNotVirtual
            | Error::UnknownNode { .. }
            | Error::NoSuchCall { .. }
            | Error::Internal(_) => false,
        }
    }
}

fn describe(violations: &[Violation]) -> String {
    let texts: Vec<String> = violations.iter().map(|one| format!("{}: {}", one.field, one.description)).collect();
    texts.join("; ")
}

/// Why there is no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    /// Too many triggers are pending.
    #[error("{used} of {limit} triggers are pending")]
    Pending {
        /// `pending_max`.
        limit: u64,
        /// How many are.
        used: u64,
    },
    /// Too many are pending if the calls that are under way create all of theirs.
    #[error("{used} of {limit} triggers are pending or being scheduled")]
    Undecided {
        /// `pending_max`.
        limit: u64,
        /// How many would be.
        used: u64,
    },
    /// Triggers are scheduled too fast.
    #[error("{used} of {limit} schedules per second are used")]
    Rate {
        /// `schedules_per_second`.
        limit: u64,
        /// Of this second, with the excess of earlier ones.
        used: u64,
        /// When there is room again.
        retry_after: Duration,
    },
}

/// Why a node does not have the key of a namespace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoKey {
    /// It has no keys at all.
    #[error("payload.key_directory is not set")]
    NoDirectory,
    /// There is no file.
    #[error("{0}.key is missing in payload.key_directory")]
    Missing(String),
    /// The file holds something else.
    #[error("{0}.key in payload.key_directory does not hold 64 hexadecimal digits")]
    Malformed(String),
    /// The file may be fine.
    #[error("{0}.key in payload.key_directory cannot be read: {1}")]
    Unreadable(String, std::io::ErrorKind),
    /// The file holds another key.
    #[error("{0}.key in payload.key_directory is not the key that the namespace is sealed with")]
    Different(String),
}

/// Returns the error for a business record that does not exist.
pub fn not_found(partition: u32, what: &str) -> Error {
    Error::Domain { partition, refusal: domain::Refusal::not_found(what) }
}

/// A reply that the command cannot have.
pub fn unexpected(command: &str, reply: scheduler::reply::Reply) -> Error {
    Error::Internal(format!("unexpected reply to {command}: {reply:?}"))
}
