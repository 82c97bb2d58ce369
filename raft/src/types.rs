//! Members, ids and the openraft type configuration. Other crates do not use openraft's types.

use std::any::Any;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use openraft::RaftMetrics;
use openraft_rt::Instant as _;
pub(crate) use raft_tuning::leadership::is_elected_leader;

/// The payload of an entry: opaque bytes that are never re-encoded between the proposer, the log, the wire and apply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload(pub Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// A type-erased reply of the state machine. The proposer downcasts it.
#[derive(Default)]
pub struct AnyReply(pub Option<Box<dyn Any + Send + Sync>>);

impl fmt::Debug for AnyReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "reply" } else { "no reply" })
    }
}

impl fmt::Display for AnyReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The node that hosts a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub node: u64,
    /// The address for clients, as `host:port`.
    pub client_endpoint: String,
    /// The address for peers, as `host:port`.
    pub peer_endpoint: String,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} at {}", self.node, self.peer_endpoint)
    }
}

openraft::declare_raft_types!(
    /// Replica ids are never reused: `node << 32 | sequence`.
    pub TypeConfig:
        D = Payload,
        R = AnyReply,
        NodeId = u64,
        Node = Member,
        // One leader per term, so the term alone is enough for fencing, on the wire and in fencing tokens.
        LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
);

pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// Sequence number of the replicas that a bootstrap creates. Later replicas use log indexes, which are higher.
pub(crate) const BOOTSTRAP_REPLICA_SEQUENCE: u32 = 1;

/// Returns the node that hosts a replica.
pub(crate) fn node_of_replica(replica: u64) -> u64 {
    replica >> 32
}

/// Builds a replica id. The pair must never have been used before in its group.
pub(crate) fn replica_id(node: u64, sequence: u32) -> u64 {
    node << 32 | u64::from(sequence)
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: openraft::vote::leader_id_std::CommittedLeaderId::new(term), index }
}

/// The leader of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node: u64,
    /// The address for clients, as `host:port`.
    pub client_endpoint: String,
    /// The address for peers, as `host:port`.
    pub peer_endpoint: String,
}

impl From<Member> for Leader {
    fn from(member: Member) -> Self {
        Leader { node: member.node, client_endpoint: member.client_endpoint, peer_endpoint: member.peer_endpoint }
    }
}

impl From<Leader> for Member {
    fn from(leader: Leader) -> Self {
        Member { node: leader.node, client_endpoint: leader.client_endpoint, peer_endpoint: leader.peer_endpoint }
    }
}

/// Returns the time since a follower's last reply, or `None` if it has not replied to this leader.
pub(crate) fn since_last_reply(raft_metrics: &RaftMetrics<TypeConfig>, follower: u64) -> Option<Duration> {
    Some(raft_metrics.heartbeat.as_ref()?.get(&follower)?.as_ref()?.into_inner().elapsed())
}

/// Returns the last index that a follower is known to have. Only a leader knows it.
pub(crate) fn matched_index(raft_metrics: &RaftMetrics<TypeConfig>, follower: u64) -> Option<u64> {
    Some(raft_metrics.replication.as_ref()?.get(&follower)?.as_ref()?.index)
}

/// A learner is promoted to voter when it is at most this many entries behind.
const PROMOTION_LAG_MAX: u64 = 64;

/// Returns whether a learner has so many of its leader's entries that it can be promoted.
pub(crate) fn has_caught_up(raft_metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    matched_index(raft_metrics, id)
        .is_some_and(|matched| raft_metrics.last_log_index.unwrap_or(0).saturating_sub(matched) <= PROMOTION_LAG_MAX)
}

/// The most partitions of a cluster. A log group id has 10 bits for the partition.
pub(crate) const PARTITIONS_MAX: u32 = 1024;

/// Returns a replica's group id in the shared log. `incarnation` counts the replicas that the partition has had on this
/// node, so that each gets a different id.
pub(crate) fn log_group_id(partition: u32, incarnation: u32) -> u32 {
    assert!(partition < PARTITIONS_MAX, "partition {partition} does not fit in a log group id");
    partition | incarnation << 10
}

/// Returns the partition of a group id in the shared log.
pub(crate) fn partition_of_log_group(group: u32) -> u32 {
    group & (PARTITIONS_MAX - 1)
}
