//! The status of a group on this node, for operators, metrics and health checks.

use std::time::Duration;

use crate::types::Leader;

/// The status of one replica, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub node: u64,
    /// The node's address for clients.
    pub client_endpoint: String,
    /// The node's address for peers.
    pub peer_endpoint: String,
    /// Whether it is a voter. Otherwise it is a learner.
    pub is_voter: bool,
    /// The last index known to be on its disk. Only the leader knows this for other replicas.
    pub matched_index: Option<u64>,
    /// Time since its last reply to the leader, or since the term began if it has not replied in this term. It is zero
    /// for the local replica, and `None` for the others if this node does not lead.
    pub time_since_last_reply: Option<Duration>,
}

/// The state of a group's replica on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// This node has no replica of the group.
    NoReplica,
    Running,
    /// The replica's openraft task died, and the replica is being reopened from disk.
    Rebuilding,
    /// The replica has stopped for the given reason. Other groups continue.
    Halted(String),
    /// The node was shut down.
    Stopped,
}

/// The status of a group on this node.
#[derive(Clone, Debug)]
pub struct GroupStatus {
    pub partition: u32,
    pub health: Health,
    pub leadership: Leadership,
    /// Whether, within the longest election timeout, a majority acknowledged this node or another leader contacted it.
    pub has_live_leader: bool,
    /// The last entry in this node's log.
    pub last_index: u64,
    /// The last entry known to be committed.
    pub committed_index: u64,
    /// The last entry applied here.
    pub applied_index: u64,
    /// The number of entries that the local replica has yet to apply, or `None` if it is not catching up.
    pub entries_behind_if_catching_up: Option<u64>,
    /// The last entry in the newest checkpoint. The rows are durable up to it, so the log can be purged that far.
    pub checkpoint_index: u64,
    /// Time since that checkpoint, or since the replica was opened if that is later. `None` if no replica runs here.
    pub checkpoint_age: Option<Duration>,
    /// The last entry purged from the log.
    pub purged_index: u64,
    pub replicas: Vec<ReplicaStatus>,
    /// How often the replica was reopened after its openraft task died, since the node started.
    pub replica_restart_count: u64,
}

/// This node's view of a group's leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The newest term seen.
    pub term: u64,
    /// The leader in that term, once known.
    pub leader: Option<Leader>,
    /// Whether this node is the leader.
    pub we_lead: bool,
}
