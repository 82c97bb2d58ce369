//! Makes the concurrency limit and the rate limit of a topic hold for all partitions together.
//!
//! Partitions deliver independently, and a fixed, even division would waste the part of every idle partition. So the
//! parts move to where the work is. For each limit, a partition has three amounts:
//!
//! - **granted**: what it may use for new deliveries;
//! - **reserved**, or **owned**: what no other partition may use. After a decrease, it exceeds the grant until running
//!   work has ended;
//! - **wanted**: what its running and waiting work could use. A partition that wants some and has none is **starved**.
//!
//! A concurrency limit is counted in **slots**, one for each delivery. Here two of four slots move:
//!
//! ```text
//!                                  lender           borrower
//!                                  granted reserved granted reserved
//! the borrower reports work           4       4        0       0
//! the lender commits a decrease       2       4        0       0
//! two of its jobs end                 2       2        0       0
//! the borrower gets the free slots    2       2        2       2
//! ```
//!
//! Each partition stores its [`Share`](crate::command::Share) of the limits in its own log, and its dispatcher stays
//! within it. The dispatcher sends a [`ShareReport`] when its share or its demand changes. The [`Coordinator`], which
//! runs on the leader of partition 0, moves shares with [`ShareAssignment`]s. Messages may be lost, repeated and
//! reordered.
//!
//! # Invariants
//!
//! - A partition owns every slot that an unexpired lease may occupy, and every unit of rate whose token it has spent.
//! - Reports describe committed shares. The coordinator grants only what no partition owns or has been granted, so a
//!   lender has committed its decrease before the borrower's increase is assigned.
//! - The coordinator stores nothing. What no partition owns is free, so no crash can lose a share.
//! - A partition ignores an assignment that is older than its last one, or meant for another version of the settings. A
//!   new coordinator grants nothing until every partition has committed its **fence**, an assignment without grants.
//! - No assignment is sent while the limits are fully granted and no partition wants more than it has.

mod allocation;
mod coordinator;

pub use coordinator::Coordinator;

use crate::command::{AssignmentId, ShareOfLimit};

/// Returns the number of units into which a rate limit is divided, so that partitions can share it.
///
/// Each partition has a token bucket with one token for each of its units. A unit refills its token in at most 100 ms,
/// unless the limit is below 10 per second. So all buckets together allow no larger burst than a single one would.
pub fn total_rate_units(rate_per_second: u32) -> u32 {
    if rate_per_second == 0 { 0 } else { (rate_per_second / 10).max(1) }
}

/// A dispatcher's message to the coordinator about one topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ShareReport {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub topic: String,
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// The dispatcher's term. With `sequence`, it sorts the reports of a partition.
    #[prost(uint64, tag = "4")]
    pub term: u64,
    #[prost(uint64, tag = "5")]
    pub sequence: u64,
    #[prost(message, required, tag = "6")]
    pub state: ShareState,
}

/// A partition's share of a topic's limits, and its demand.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ShareState {
    /// The version of the topic's settings.
    #[prost(uint64, tag = "1")]
    pub settings_version: u64,
    /// The latest assignment that the partition has committed.
    #[prost(message, required, tag = "2")]
    pub committed_assignment: AssignmentId,
    #[prost(message, required, tag = "3")]
    pub concurrency_slots: Usage,
    #[prost(message, required, tag = "4")]
    pub rate_units: Usage,
    /// Whether the partition has delivered since it last received a share after having none.
    #[prost(bool, tag = "5")]
    pub has_delivered_since_grant: bool,
    /// Whether an executor has recently asked the partition for the topic's work.
    #[prost(bool, tag = "6")]
    pub has_executor: bool,
}

/// A partition's use of one limit.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Usage {
    /// The limit for all partitions together. 0 means unlimited.
    #[prost(uint32, tag = "1")]
    pub total_limit: u32,
    #[prost(message, required, tag = "2")]
    pub partition_share: ShareOfLimit,
    /// The amount that is in use, plus the amount that waiting work could use.
    #[prost(uint32, tag = "3")]
    pub wanted: u32,
}

/// The coordinator's message to the dispatcher of one partition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ShareAssignment {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub topic: String,
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// The version of the settings whose limits it divides.
    #[prost(uint64, tag = "4")]
    pub settings_version: u64,
    #[prost(message, required, tag = "5")]
    pub id: AssignmentId,
    /// Absent in a fence, which keeps the grants as they are and only invalidates all earlier assignments.
    #[prost(message, optional, tag = "6")]
    pub grants: Option<Grants>,
}

/// The amounts that a partition may use.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Grants {
    #[prost(uint32, tag = "1")]
    pub concurrency_slots: u32,
    #[prost(uint32, tag = "2")]
    pub rate_units: u32,
}
