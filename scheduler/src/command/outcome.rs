//! Commands that record the outcomes of fired triggers.

use bytes::Bytes;

/// A fencing token. It increases with every delivery of a partition, and is compared field by field.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct FencingToken {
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
pub struct DeliveryRef {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    #[prost(message, optional, tag = "4")]
    pub fencing_token: Option<FencingToken>,
    /// The attempt number of the delivery, counted from 1.
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
    #[prost(string, tag = "6")]
    pub executor: String,
    /// The time of the delivery, if the leader knows it. Ignored below feature level 7.
    #[prost(uint64, optional, tag = "7")]
    pub delivered_ms: Option<u64>,
}

/// Completes one trigger. The first success of a generation wins, regardless of its fencing token.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Complete {
    #[prost(message, optional, tag = "1")]
    pub delivery: Option<DeliveryRef>,
    /// A business command that is applied atomically with the completion, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub business_command: Bytes,
    /// The trigger's output, which may be encrypted. Ignored below feature level 4.
    #[prost(bytes = "bytes", tag = "3")]
    pub output: Bytes,
}

/// Completes many first attempts in one lane, in order of position. None of them has an output.
///
/// [`run_codec`](crate::command::run_codec) encodes and decodes it.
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
    /// The fencing token of the first position.
    #[prost(message, optional, tag = "6")]
    pub first_fencing_token: Option<FencingToken>,
    /// For each further position, the difference between its token counter and the previous one.
    #[prost(sint64, repeated, tag = "7")]
    pub token_counter_deltas: Vec<i64>,
    /// The trigger id of each position, preceded by one byte for its length. With them, apply does not have to read the
    /// rows. Empty and ignored below feature level 3.
    #[prost(bytes = "bytes", tag = "8")]
    pub ids: Bytes,
    /// The business command of each position, which may be empty. The list is empty if no position has one. If one of
    /// them is rejected, so is the whole run. Empty and ignored below feature level 6.
    #[prost(bytes = "bytes", repeated, tag = "9")]
    pub business_commands: Vec<Bytes>,
    /// The [delivery times](crate::command::delivery_times) of the positions. Ignored below feature level 7.
    #[prost(uint64, repeated, tag = "10")]
    pub delivery_times: Vec<u64>,
}

/// Records a failed attempt. It counts only if it is the trigger's current attempt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Retry {
    #[prost(message, optional, tag = "1")]
    pub delivery: Option<DeliveryRef>,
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
    /// `retry_after_ms` can only lengthen the backoff. Ignored below feature level 4.
    #[prost(bool, tag = "6")]
    pub retry_after_is_minimum: bool,
    /// Neither this delivery nor an earlier one had a side effect. Ignored below feature level 4.
    #[prost(bool, tag = "7")]
    pub no_effect: bool,
    /// The next attempt is due now, whatever `retry_after_ms` says. Ignored below feature level 4.
    #[prost(bool, tag = "8")]
    pub retry_immediately: bool,
}

/// Records a permanent failure. It counts only if it is the trigger's current attempt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Fail {
    #[prost(message, optional, tag = "1")]
    pub delivery: Option<DeliveryRef>,
    /// At most 1,024 characters.
    #[prost(string, tag = "2")]
    pub error: String,
}

/// Ends a fired trigger that is past its deadline.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SkipLate {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    /// No leader has delivered this generation. Ignored below feature level 8.
    #[prost(bool, tag = "4")]
    pub was_never_delivered: bool,
}

/// Postpones a retry that has fired, and that the proposing leader keeps from delivery.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PostponeRetry {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    /// The position of the withheld row. The command does nothing if the trigger has left it.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    #[prost(uint64, tag = "4")]
    pub due_ms: u64,
}
