//! A partition's share of a topic's limits, and the command that changes it. Since feature level 3.

/// Replaces this partition's share of a topic's limits.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetShare {
    /// The topic's number in this partition.
    #[prost(uint32, tag = "1")]
    pub topic_id: u32,
    /// The command is rejected unless this share's revision follows the stored one, so a repeat changes nothing.
    #[prost(message, required, tag = "2")]
    pub share: Share,
}

/// The part of a topic's limits that one partition holds. [`crate::shares`] explains how it moves.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Share {
    /// The cluster epoch in which it was assigned. In another epoch, that is after a restore, the share is empty.
    #[prost(uint64, tag = "1")]
    pub cluster_epoch: u64,
    /// Increases with every change of the share or of the topic's settings.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The latest assignment of the coordinator (the leader of partition 0) that the partition has carried out.
    #[prost(message, required, tag = "3")]
    pub assignment_id: AssignmentId,
    /// Its part of the concurrency limit, in deliveries.
    #[prost(message, required, tag = "4")]
    pub concurrency: ShareOfLimit,
    /// Its part of the rate limit, as a number of the equal [units](crate::shares::total_rate_units) into which that
    /// limit is divided.
    #[prost(message, required, tag = "5")]
    pub rate: ShareOfLimit,
    /// The executors with streams that may hold leases, sorted.
    #[prost(string, repeated, tag = "6")]
    pub executors: Vec<String>,
    /// Whether executors that are not in that list may hold leases too, such as polling workers.
    #[prost(bool, tag = "7")]
    pub has_unlisted_executors: bool,
    /// After the topic's lease duration was shortened, the time until which an older, longer lease may last.
    #[prost(uint64, tag = "8")]
    pub old_longer_leases_until_ms: u64,
}

/// A partition's part of one limit.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ShareOfLimit {
    /// The amount that the partition may use.
    #[prost(uint32, tag = "1")]
    pub granted: u32,
    /// The amount that no other partition may use. After a decrease it exceeds `granted`, until the difference is no
    /// longer in use.
    #[prost(uint32, tag = "2")]
    pub reserved: u32,
}

/// Identifies an assignment of the coordinator. A later assignment has a greater id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct AssignmentId {
    /// The coordinator's term as leader of partition 0.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
}
