//! Commands with which callers and operators create and change triggers.

use bytes::Bytes;

use super::links::Links;
use super::settings::RetryPolicy;

/// Creates a trigger.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Schedule {
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Unique within the namespace.
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(string, tag = "3")]
    pub topic: String,
    #[prost(oneof = "When", tags = "20, 21")]
    pub when: Option<When>,
    /// If empty, the id is used.
    #[prost(string, tag = "4")]
    pub shard_key: String,
    #[prost(bytes = "bytes", tag = "5")]
    pub payload: Bytes,
    /// Sorted by key.
    #[prost(message, repeated, tag = "6")]
    pub labels: Vec<Label>,
    /// Number of [`Class`](crate::lane::Class): high, normal or low.
    #[prost(uint32, tag = "7")]
    pub priority: u32,
    /// If absent, the topic's policy applies.
    #[prost(message, optional, tag = "8")]
    pub retry: Option<RetryPolicy>,
    /// The lateness that gives it its [deadline](crate::record::DeadlineTerms). 0 means the topic's default.
    #[prost(uint64, tag = "9")]
    pub dead_letter_lateness_ms: u64,
    /// Hash of the request as it was sent. It distinguishes a retry from a different request with the same id.
    #[prost(fixed64, tag = "10")]
    pub fingerprint: u64,
    /// The local time that `when` was resolved from, if any.
    #[prost(message, optional, tag = "11")]
    pub local_time: Option<LocalTime>,
    /// The action if the id is taken. This field and the next two are ignored below feature level 2.
    #[prost(enumeration = "IfExists", tag = "12")]
    pub if_exists: i32,
    /// The request id that makes replacing an existing trigger idempotent: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "13")]
    pub request_id: Bytes,
    /// W3C trace context, or empty.
    #[prost(string, tag = "14")]
    pub traceparent: String,
    /// Ignored below feature level 4.
    #[prost(message, optional, boxed, tag = "15")]
    pub links: Option<Box<Links>>,
    /// Its deadline makes it a dead letter even if it only waited. Ignored below feature level 8.
    #[prost(bool, tag = "22")]
    pub is_dead_letter_when_late: bool,
    /// Its topic's default deadline does not bind it. Ignored below feature level 8.
    #[prost(bool, tag = "23")]
    pub ignores_default_deadline: bool,
    /// The generation that a replacement or restart must find, or 0 for none. Ignored below feature level 8.
    #[prost(uint64, tag = "16")]
    pub expected_generation: u64,
}

/// A due time as requested, before apply resolves it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Oneof)]
pub enum When {
    /// A timestamp in milliseconds.
    #[prost(uint64, tag = "20")]
    At(u64),
    /// Milliseconds after the entry's time.
    #[prost(uint64, tag = "21")]
    After(u64),
}

/// A local time as the caller gave it. The leader resolves it to a timestamp before proposing, and both are stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LocalTime {
    /// For example `2027-02-14T00:00:00`.
    #[prost(string, tag = "1")]
    pub date_time: String,
    /// IANA time zone name.
    #[prost(string, tag = "2")]
    pub zone: String,
    /// Number of the public `LocalTimePolicy`.
    #[prost(uint32, tag = "3")]
    pub policy: u32,
    /// Version of the time zone database.
    #[prost(string, tag = "4")]
    pub tzdb_version: String,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Label {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// The behaviour of [`Schedule`] if a trigger with the id already exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum IfExists {
    /// Replies to a duplicate request as to the first, and rejects different content.
    Same = 0,
    /// Leaves the existing trigger unchanged, and returns it.
    Keep = 1,
    /// Writes a new version, unless the trigger has fired or ended.
    Replace = 2,
    /// As `Replace`, and also after the trigger has ended. Since feature level 3.
    Restart = 3,
}

/// Cancels a trigger that has not fired.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Cancel {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}

/// Changes the due time of a trigger that has not fired.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reschedule {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
    /// The new due time.
    #[prost(oneof = "When", tags = "20, 21")]
    pub when: Option<When>,
    /// The local time that `when` was resolved from, if any.
    #[prost(message, optional, tag = "5")]
    pub local_time: Option<LocalTime>,
    /// Set if a bulk shift, which moves many triggers by one duration, moves a trigger with a concurrency key. A new
    /// due time in the past then still decides the trigger's order in the key's queue.
    #[prost(bool, tag = "6")]
    pub is_bulk_shift: bool,
}

/// Makes a scheduled trigger due at the entry's time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunNow {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}

/// Changes several triggers of a partition, all or none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Transact {
    /// The operations have no request ids of their own, and no trigger occurs twice. Each uses one generation number of
    /// the entry.
    #[prost(message, repeated, tag = "1")]
    pub operations: Vec<Operation>,
    /// The request id for all operations: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
}

impl Transact {
    pub const OPERATIONS_MAX: usize = 32;
}

/// One operation of a [`Transact`]. After decoding, `change` is `None` if this build does not know the kind.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Operation {
    #[prost(oneof = "TransactChange", tags = "1, 2, 3, 4")]
    pub change: Option<TransactChange>,
}

/// The commands that can be part of a [`Transact`], with the tags they have in [`CommandKind`](super::CommandKind).
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum TransactChange {
    #[prost(message, tag = "1")]
    Schedule(Schedule),
    #[prost(message, tag = "2")]
    Cancel(Cancel),
    #[prost(message, tag = "3")]
    Reschedule(Reschedule),
    #[prost(message, tag = "4")]
    RunNow(RunNow),
}

/// Stops a trigger that has fired, or cancels one that has not.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Abort {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
    /// A generation that no leader has delivered, and that the proposing leader keeps from delivery; 0 if there is
    /// none. If the trigger still has this generation, the reply can promise that the work never started.
    #[prost(uint64, tag = "5")]
    pub undelivered_generation: u64,
}

/// Makes the next attempt of a trigger due at once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetryNow {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}

/// Requeues a dead letter for delivery, as a new generation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Requeue {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
    /// Set by a bulk requeue: the deadline stays, and a trigger that is past it is rejected. Otherwise the deadline
    /// counts from now. Ignored below feature level 8.
    #[prost(bool, tag = "5")]
    pub keeps_deadline: bool,
}

/// Discards a dead letter. It leaves the list of dead letters, and its outcome stays dead-lettered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Drop {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// 0 matches any generation.
    #[prost(uint64, tag = "3")]
    pub expected_generation: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}

/// Dead-letters a trigger that is due in a paused topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SkipToDeadLetters {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// The generation that the operator saw.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}
