//! The openraft type configuration. It matches the product's, except for the runtime and the reply.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use openraft::EmptyNode;
use openraft::vote::leader_id_std;
use openraft_rt::Instant as _;
use raft_tuning::leadership::TypeConfigWithClock;
use scheduler::reply::Reply;
use scheduler::time::Timestamp;

use super::runtime::Instant;

/// The payload of an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload(pub Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The result of applying an entry: its time, and one reply per command. `None` for Raft's own entries.
#[derive(Debug, Default)]
pub struct Answers(pub Option<(Timestamp, Vec<Reply>)>);

impl fmt::Display for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} replies", self.0.as_ref().map_or(0, |(_, replies)| replies.len()))
    }
}

openraft::declare_raft_types!(
    /// The type configuration. As in the product, replica ids differ from node numbers: see [`replica_id`].
    pub TypeConfig:
        D = Payload,
        R = Answers,
        NodeId = u64,
        Node = EmptyNode,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = crate::world::openraft::runtime::Runtime,
);

impl TypeConfigWithClock for TypeConfig {
    fn uptime() -> Duration {
        Instant::now().uptime()
    }
}

/// Identifies the leader of a committed term.
pub type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
/// The term and index of an entry.
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
/// The members of the group, and the entry that set them.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
/// The last entry and the membership of a snapshot.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// Builds a replica id from a node and a sequence number.
#[must_use]
pub fn replica_id(node: usize, sequence: u32) -> u64 {
    (node as u64 + 1) << 32 | u64::from(sequence)
}

/// Returns the node of a replica.
#[must_use]
pub fn node_of(replica: u64) -> usize {
    ((replica >> 32) as usize).saturating_sub(1)
}

/// The applied position of a replica's rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The last applied entry.
    pub applied: Option<LogId>,
    /// The members as of that entry.
    pub membership: StoredMembership,
}

impl Mark {
    /// Returns the index of the last applied entry, or 0 if there is none.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.applied.map_or(0, |id| id.index)
    }
}
