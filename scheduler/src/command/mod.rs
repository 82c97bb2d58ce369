//! The stored format of the log: an entry has a time and a list of commands.
//!
//! These prost messages are separate from the public protocol. A field that was ever written to a log keeps its number
//! and meaning. A new kind of command needs a higher [`Entry::level`]. A replica that does not know a kind or a level
//! halts; it never skips the entry.

use bytes::Bytes;

/// One log entry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// The leader's time in milliseconds. Applying the entry advances the watermark to it. Never earlier than the
    /// previous entry's time.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    /// At most [`Generation::COMMANDS_PER_ENTRY_MAX`](crate::lane::Generation::COMMANDS_PER_ENTRY_MAX).
    #[prost(message, repeated, tag = "2")]
    pub commands: Vec<Command>,
    /// The feature level a replica needs to apply this entry.
    #[prost(uint32, tag = "3")]
    pub level: u32,
}

/// One command. After decoding, `kind` is `None` if this build does not know the kind.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21")]
    pub kind: Option<Kind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Kind {
    /// Creates a trigger.
    #[prost(message, tag = "1")]
    Schedule(Schedule),
    /// Cancels a trigger that has not fired.
    #[prost(message, tag = "2")]
    Cancel(Cancel),
    /// Changes the due time of a trigger that has not fired.
    #[prost(message, tag = "3")]
    Reschedule(Reschedule),
    /// Makes a trigger due now.
    #[prost(message, tag = "4")]
    RunNow(RunNow),
    /// Completes one trigger, which is looked up by id.
    #[prost(message, tag = "5")]
    Complete(Complete),
    /// Records a failed attempt. The trigger moves to the retry lane, or to the dead letters after its last attempt.
    #[prost(message, tag = "6")]
    Retry(Retry),
    /// Records a permanent failure.
    #[prost(message, tag = "7")]
    Fail(Fail),
    /// Completes many first attempts in one lane. The leader merges them from individual reports.
    #[prost(message, tag = "8")]
    CompleteRun(CompleteRun),
    /// Lets a rate-limited lane fire up to a position.
    #[prost(message, tag = "9")]
    Release(Release),
    /// Dead-letters a trigger that is later than its late policy allows.
    #[prost(message, tag = "10")]
    SkipLate(SkipLate),
    /// Creates or replaces the settings of a topic.
    #[prost(message, tag = "11")]
    SetTopic(SetTopic),
    /// Requeues a dead letter for delivery.
    #[prost(message, tag = "12")]
    Requeue(Requeue),
    /// Discards a dead letter.
    #[prost(message, tag = "13")]
    Drop(Drop),
    /// Raises the floor of a lane.
    #[prost(message, tag = "14")]
    RaiseFloor(RaiseFloor),
    /// A command for the business domains.
    #[prost(message, tag = "15")]
    Business(Business),
    /// Removes completed rows above the floor of a lane. Since feature level 2.
    #[prost(message, tag = "16")]
    Clear(Clear),
    /// Sets the pause, the quotas and the payload encryption of a namespace. Since feature level 2.
    #[prost(message, tag = "17")]
    SetNamespace(SetNamespace),
    /// Dead-letters a due trigger of a paused topic, on an operator's request. Since feature level 2.
    #[prost(message, tag = "18")]
    Skip(Skip),
    /// Changes several triggers, all or none. Since feature level 2.
    #[prost(message, tag = "19")]
    Transact(Transact),
    /// Stops a trigger that has fired. Since feature level 3.
    #[prost(message, tag = "20")]
    Abort(Abort),
    /// Ends the wait for the next attempt. Since feature level 3.
    #[prost(message, tag = "21")]
    RetryNow(RetryNow),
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
    pub tzdb: String,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Label {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// How failed attempts are retried. A field that is 0 takes its value from the topic.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RetryPolicy {
    /// Total number of attempts, including the first.
    #[prost(uint32, tag = "1")]
    pub max_attempts: u32,
    /// Delay before the second attempt.
    #[prost(uint64, tag = "2")]
    pub initial_backoff_ms: u64,
    #[prost(uint64, tag = "3")]
    pub max_backoff_ms: u64,
    /// Growth of the delay per attempt: 200 doubles it.
    #[prost(uint32, tag = "4")]
    pub multiplier_percent: u32,
    /// Maximum percentage subtracted from the delay, plus one. So 0 means the topic's value, and 1 means no jitter.
    #[prost(uint32, tag = "5")]
    pub jitter_percent_plus_one: u32,
}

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
    /// If the first delivery would be more than this late, the trigger is dead-lettered instead. 0 means no limit.
    #[prost(uint64, tag = "9")]
    pub skip_when_later_ms: u64,
    /// Hash of the request as it was sent.
    #[prost(fixed64, tag = "10")]
    pub fingerprint: u64,
    /// The local time that `when` was resolved from, if any.
    #[prost(message, optional, tag = "11")]
    pub local: Option<LocalTime>,
    /// What to do if the id is taken. This field and the next two are ignored below feature level 2.
    #[prost(enumeration = "IfExists", tag = "12")]
    pub if_exists: i32,
    /// The request id of a replacement: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "13")]
    pub request: Bytes,
    /// W3C trace context, or empty.
    #[prost(string, tag = "14")]
    pub traceparent: String,
}

/// What [`Schedule`] does if a trigger with the id already exists.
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

/// Changes several triggers of a partition, all or none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Transact {
    /// The operations have no request ids of their own, and no trigger occurs twice. Each uses one generation number of
    /// the entry.
    #[prost(message, repeated, tag = "1")]
    pub operations: Vec<Operation>,
    /// The request id for all operations: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request: Bytes,
}

impl Transact {
    pub const OPERATIONS_MAX: usize = 32;
}

/// One operation of a [`Transact`]. After decoding, `change` is `None` if this build does not know the kind.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Operation {
    #[prost(oneof = "Change", tags = "1, 2, 3, 4")]
    pub change: Option<Change>,
}

/// The commands that can be part of a [`Transact`], with the numbers they have in [`Kind`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Change {
    #[prost(message, tag = "1")]
    Schedule(Schedule),
    #[prost(message, tag = "2")]
    Cancel(Cancel),
    #[prost(message, tag = "3")]
    Reschedule(Reschedule),
    #[prost(message, tag = "4")]
    RunNow(RunNow),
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
    pub request: Bytes,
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
    pub request: Bytes,
    /// The new due time.
    #[prost(oneof = "When", tags = "20, 21")]
    pub when: Option<When>,
    /// The local time that `when` was resolved from, if any.
    #[prost(message, optional, tag = "5")]
    pub local: Option<LocalTime>,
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
    pub request: Bytes,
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
    pub request: Bytes,
    /// A generation that no leader has dispatched, and that the proposing leader withholds; 0 if there is none.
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
    pub request: Bytes,
}

/// A fencing token. It increases with every delivery of a partition, and is compared field by field.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Token {
    /// The cluster epoch, which changes when the cluster is restored from a backup.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The term of the leader that made the delivery.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The number of the delivery within that term.
    #[prost(uint64, tag = "3")]
    pub counter: u64,
}

/// Identifies the delivery that an outcome refers to, and the executor that reports it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    #[prost(message, optional, tag = "4")]
    pub token: Option<Token>,
    /// The attempt number of the delivery, counted from 1.
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
    #[prost(string, tag = "6")]
    pub executor: String,
}

/// Completes one trigger. The first success of a generation wins, regardless of its token.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Complete {
    #[prost(message, optional, tag = "1")]
    pub report: Option<Report>,
    /// A business command that is applied atomically with the completion, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub business: Bytes,
}

/// Records a failed attempt. It counts only if it is the trigger's current attempt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Retry {
    #[prost(message, optional, tag = "1")]
    pub report: Option<Report>,
    /// At most 1,024 characters.
    #[prost(string, tag = "2")]
    pub error: String,
    /// Overrides the policy's backoff unless 0.
    #[prost(uint64, tag = "3")]
    pub retry_after_ms: u64,
    /// True if the lease expired, false if the executor reported the failure.
    #[prost(bool, tag = "4")]
    pub lease_expired: bool,
    /// The handler postpones the work, which uses no attempt. Ignored below feature level 3.
    #[prost(bool, tag = "5")]
    pub snooze: bool,
}

/// Records a permanent failure. It counts only if it is the trigger's current attempt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Fail {
    #[prost(message, optional, tag = "1")]
    pub report: Option<Report>,
    /// At most 1,024 characters.
    #[prost(string, tag = "2")]
    pub error: String,
}

/// Completes many first attempts in one lane, in order of position. None of them carries a business command.
///
/// [`run_codec`](crate::run_codec) encodes and decodes it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CompleteRun {
    #[prost(uint32, tag = "1")]
    pub lane: u32,
    /// Each due time as the difference from the previous one. The first is relative to 0.
    #[prost(uint64, repeated, tag = "2")]
    pub due_deltas: Vec<u64>,
    /// Each generation as the zigzag-coded difference from the previous one. The differences are small, because
    /// neighbours were usually scheduled together.
    #[prost(sint64, repeated, tag = "3")]
    pub generation_deltas: Vec<i64>,
    /// Run-length coded: `executors[i]` completed the next `executor_counts[i]` positions.
    #[prost(string, repeated, tag = "4")]
    pub executors: Vec<String>,
    #[prost(uint32, repeated, tag = "5")]
    pub executor_counts: Vec<u32>,
    /// The token of the first position.
    #[prost(message, optional, tag = "6")]
    pub token: Option<Token>,
    /// For each further position, the difference between its token counter and the previous one.
    #[prost(sint64, repeated, tag = "7")]
    pub counter_deltas: Vec<i64>,
}

/// Lets a lane fire up to and including a position.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Release {
    #[prost(uint32, tag = "1")]
    pub lane: u32,
    #[prost(uint64, tag = "2")]
    pub due: u64,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}

/// Dead-letters a fired trigger that is later than its late policy allows.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SkipLate {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}

/// Replaces all settings of a topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetTopic {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub topic: String,
    /// A version older than the stored one is rejected.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    #[prost(message, optional, tag = "4")]
    pub settings: Option<TopicSettings>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicSettings {
    /// While set, nothing fires after the point in the log where the pause was applied.
    #[prost(bool, tag = "1")]
    pub paused: bool,
    /// The lease of each delivery.
    #[prost(uint64, tag = "2")]
    pub lease_ms: u64,
    /// Every field must be set.
    #[prost(message, optional, tag = "3")]
    pub retry: Option<RetryPolicy>,
    /// This partition's share of the rate limit, in thousandths of a trigger per second. 0 means unlimited.
    #[prost(uint64, tag = "4")]
    pub rate_milli_per_second: u64,
    /// This partition's share of the concurrency limit. 0 means unlimited.
    #[prost(uint32, tag = "5")]
    pub concurrency_max: u32,
    /// How long an ended trigger stays visible.
    #[prost(uint64, tag = "6")]
    pub retention_ms: u64,
    /// The rate limit of all partitions together. Stored only for display.
    #[prost(uint32, tag = "7")]
    pub rate_per_second_total: u32,
    /// The concurrency limit of all partitions together. Stored only for display.
    #[prost(uint32, tag = "8")]
    pub concurrency_total: u32,
    /// The details of the pause, if there is one. Since feature level 2.
    #[prost(message, optional, tag = "9")]
    pub pause: Option<Pause>,
    /// The lateness target for deliveries. 0 means the server's default. Since feature level 2.
    #[prost(uint64, tag = "10")]
    pub target_ms: u64,
    /// The longest that one attempt may take; 0 is unlimited. Since feature level 3.
    #[prost(uint64, tag = "11")]
    pub max_run_ms: u64,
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
    pub request: Bytes,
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
    pub request: Bytes,
}

/// Raises the floor of a lane to (`due`, `generation`), the first position that may not have ended. Apply checks that
/// everything before it has ended.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RaiseFloor {
    #[prost(uint32, tag = "1")]
    pub lane: u32,
    #[prost(uint64, tag = "2")]
    pub due: u64,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}

/// Removes completed rows from a first-attempt lane whose floor cannot rise because an earlier row has not ended.
///
/// The range starts at (`from_due`, `from_generation`) and ends before (`due`, `generation`).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Clear {
    #[prost(uint32, tag = "1")]
    pub lane: u32,
    #[prost(uint64, tag = "2")]
    pub from_due: u64,
    #[prost(uint64, tag = "3")]
    pub from_generation: u64,
    #[prost(uint64, tag = "4")]
    pub due: u64,
    #[prost(uint64, tag = "5")]
    pub generation: u64,
    /// Minimum number of consecutive completed rows to remove. Shorter stretches stay, because every range delete slows
    /// down later scans.
    #[prost(uint32, tag = "6")]
    pub together_min: u32,
}

/// A command for the business domains.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Business {
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Encoded in the domain's own schema.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
}

/// The details of a pause: its reason, time and operator.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pause {
    /// The operator's reason.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// Milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// The id of the operator's API key. Empty if authentication is off.
    #[prost(string, tag = "3")]
    pub key: String,
}

/// Replaces the settings of a namespace.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetNamespace {
    /// A namespace, or `*` for all namespaces.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Counted from 1. A version that is not newer than the stored one changes nothing.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Set while the namespace is paused.
    #[prost(message, optional, tag = "3")]
    pub pause: Option<Pause>,
    /// Absent if the namespace has no quota and no payload encryption.
    #[prost(message, optional, tag = "4")]
    pub settings: Option<NamespaceSettings>,
}

/// Quotas and encryption, which leaders enforce on new triggers before proposing them. Apply only stores these
/// settings.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NamespaceSettings {
    /// Maximum number of pending triggers in all partitions together. 0 means unlimited.
    #[prost(uint64, tag = "1")]
    pub pending_max: u64,
    /// Maximum number of new triggers per second in all partitions together. 0 means unlimited.
    #[prost(uint32, tag = "2")]
    pub schedules_per_second: u32,
    /// A hash of the key that encrypts new payloads. If empty, they are stored unencrypted.
    #[prost(bytes = "vec", tag = "3")]
    pub key_hash: Vec<u8>,
}

/// Dead-letters a trigger that is due in a paused topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Skip {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// The generation that the operator saw.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}
