//! Commands that change the settings of topics and namespaces.

/// Replaces the settings of a topic. A stored pause or resume with a higher stamp stays.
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

/// Resets the settings of a topic, and deletes the topic if all its triggers have ended. Ended triggers stay readable.
///
/// An unfinished trigger keeps the topic, as if it had been scheduled after the deletion. It does not cause a
/// rejection, so that all partitions get the same settings.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteTopic {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub topic: String,
    /// The next version of the settings, or 0 for a topic that was never configured. It is rejected unless it is newer
    /// than a stored version.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The deletion also resumes the topic, with this [stamp](super::SetPause::stamp), which is 0 for a topic without a
    /// stamp. A newer pause stays in force, and the topic is then not deleted.
    #[prost(uint64, tag = "4")]
    pub pause_stamp: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicSettings {
    /// While set, nothing fires after the point in the log where the pause was applied.
    #[prost(bool, tag = "1")]
    pub paused: bool,
    /// The duration of each delivery's lease.
    #[prost(uint64, tag = "2")]
    pub lease_ms: u64,
    /// The topic's retry policy. Here, none of its fields may be 0.
    #[prost(message, optional, tag = "3")]
    pub retry: Option<RetryPolicy>,
    /// This partition's part of the rate limit when that is divided evenly, in thousandths of a trigger per second. 0
    /// means unlimited. A [`Share`](super::Share) that the leader of partition 0 has assigned replaces the even shares.
    #[prost(uint64, tag = "4")]
    pub rate_milli_per_second: u64,
    /// This partition's even share of the concurrency limit. 0 means unlimited.
    #[prost(uint32, tag = "5")]
    pub concurrency_per_partition: u32,
    /// How long an ended trigger stays visible.
    #[prost(uint64, tag = "6")]
    pub retention_ms: u64,
    /// The rate limit of all partitions together. 0 means unlimited.
    #[prost(uint32, tag = "7")]
    pub rate_per_second_total: u32,
    /// The concurrency limit of all partitions together. 0 means unlimited.
    #[prost(uint32, tag = "8")]
    pub concurrency_total: u32,
    /// The details of the pause, if there is one. Since feature level 2.
    #[prost(message, optional, tag = "9")]
    pub pause: Option<PauseDetails>,
    /// How late a delivery may be and still count as on time. 0 means the server's default. Since feature level 2.
    #[prost(uint64, tag = "10")]
    pub lateness_target_ms: u64,
    /// The longest that one attempt may take; 0 is unlimited. Since feature level 3.
    #[prost(uint64, tag = "11")]
    pub max_run_ms: u64,
    /// The [stamp](super::SetPause::stamp) of `paused` and `pause`. Since feature level 4.
    #[prost(uint64, tag = "12")]
    pub pause_stamp: u64,
    /// Since feature level 6.
    #[prost(enumeration = "HistoryLevel", tag = "13")]
    pub history: i32,
    /// The greatest lateness allowed for a trigger that has no such limit of its own; 0 is unlimited. Since feature
    /// level 8.
    #[prost(uint64, tag = "14")]
    pub deadline_ms: u64,
    /// Absent if `retry` is the default, or was stored below feature level 8.
    #[prost(message, optional, boxed, tag = "15")]
    pub retry_origin: Option<Box<RetryOrigin>>,
}

/// Who has set the retry policy of a topic. Apply only stores it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetryOrigin {
    /// The name of the file or the application that declares the policy. Empty if the policy was only set by hand.
    #[prost(string, tag = "1")]
    pub source: String,
    /// The fields that the source has declared. The others are 0.
    #[prost(message, optional, tag = "2")]
    pub declared: Option<RetryPolicy>,
}

/// The content that a trigger keeps after its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum HistoryLevel {
    /// Its labels and its failures.
    Labels = 0,
    None = 1,
    /// Its whole row.
    Full = 2,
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

/// The details of a pause: its reason, time and operator.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PauseDetails {
    /// The operator's reason.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// Milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// The id of the operator's API key. Empty if authentication is off.
    #[prost(string, tag = "3")]
    pub api_key_id: String,
}

/// Replaces the settings of a namespace. A stored pause or resume with a higher stamp stays.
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
    pub pause: Option<PauseDetails>,
    /// Absent if the namespace has no quota and no payload encryption.
    #[prost(message, optional, tag = "4")]
    pub settings: Option<NamespaceSettings>,
    /// The [stamp](super::SetPause::stamp) of `pause`. Since feature level 4.
    #[prost(uint64, tag = "5")]
    pub pause_stamp: u64,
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
    pub encryption_key_hash: Vec<u8>,
}
