//! Error types. Their variants differ in what the caller can do next.

pub(crate) mod log;

use std::path::PathBuf;

use openraft::errors::{ForwardReason, ForwardToLeader};

use crate::types::{Leader, TypeConfig};

/// The rows could not be read or written, because of a disk error or corruption. The replica must stop.
#[derive(Clone, Debug, thiserror::Error)]
#[error("store: {0}")]
pub struct StoreError(pub String);

impl From<rocksdb::Error> for StoreError {
    fn from(e: rocksdb::Error) -> Self {
        StoreError(e.into_string())
    }
}

/// Why a proposal failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead the group in the given term. The entry was not proposed.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<Leader>,
    },
    /// This leader's lease has expired, or it is transferring leadership. The entry was not proposed.
    #[error("no majority")]
    NoQuorum,
    /// The local replica is not created yet, being rebuilt, or halted. The entry was not proposed.
    #[error("unavailable: {reason}")]
    Unavailable { reason: String },
    /// The node is shutting down. The entry was not proposed.
    #[error("shutting down")]
    ShuttingDown,
    /// The entry exceeds the log's size limit and was not proposed.
    #[error("entry of {bytes} bytes is over the limit of {limit} bytes")]
    TooLarge { bytes: usize, limit: usize },
    /// The entry was proposed, but leadership or the replica was lost before the result was known. It may or may not be
    /// applied.
    #[error("outcome unknown")]
    OutcomeUnknown,
}

impl ProposeError {
    /// Returns whether the entry will certainly never be applied, so that a retry cannot apply it twice.
    pub fn is_definitely_not_applied(&self) -> bool {
        match self {
            ProposeError::NotLeader { .. }
            | ProposeError::NoQuorum
            | ProposeError::Unavailable { .. }
            | ProposeError::ShuttingDown
            | ProposeError::TooLarge { .. } => true,
            ProposeError::OutcomeUnknown => false,
        }
    }
}

/// Why a read barrier, the wait that makes a read linearizable, failed. A retry is always safe.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// This node does not lead the group.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<Leader>,
    },
    /// No majority confirmed the leadership in time.
    #[error("no majority")]
    NoQuorum,
    /// The group has no running replica on this node.
    #[error("unavailable: {reason}")]
    Unavailable { reason: String },
    /// The node is shutting down.
    #[error("shutting down")]
    ShuttingDown,
}

/// Why a membership change or a leadership transfer was rejected or did not finish.
#[derive(Clone, Debug, thiserror::Error)]
pub enum GroupChangeError {
    /// This node does not lead the group.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<Leader>,
    },
    /// Another membership change of this group is in progress.
    #[error("another membership change is in progress")]
    Busy,
    /// No such node among the members.
    #[error("node {0} is not a member")]
    UnknownNode(u64),
    /// The change is not possible in the current state. The text gives the reason.
    #[error("{0}")]
    Refused(String),
    /// The change failed, and would fail again until an operator removes the cause. The text gives the reason.
    #[error("{0}")]
    Permanent(String),
    /// The change did not finish in time and may still take effect. Check the status and retry.
    #[error("timed out: {0}")]
    TimedOut(String),
    /// The group has no running replica on this node.
    #[error("unavailable: {0}")]
    Unavailable(String),
}

impl GroupChangeError {
    pub(crate) fn no_response(node: u64, error: &PeerCallError) -> Self {
        GroupChangeError::Unavailable(format!("node {node} does not respond ({error})"))
    }
}

/// Why a [`Node::call`](crate::Node::call) failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PeerCallError {
    /// No member has that node id.
    #[error("node {0} is not a member")]
    UnknownNode(u64),
    /// The peer is unreachable or did not reply in time.
    #[error("peer: {0}")]
    Unreachable(String),
    /// The peer rejected the call.
    #[error("refused by the peer: {0}")]
    Refused(String),
}

/// Why a node cannot be opened or bootstrapped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is invalid. The text gives its name, value and bounds.
    #[error("setting {field}: {reason}")]
    Config { field: &'static str, reason: String },
    /// The data directory cannot be used: for example, it belongs to another node or a newer version, is locked, or is
    /// damaged.
    #[error("data directory {}: {reason}", dir.display())]
    UnusableDirectory { dir: PathBuf, reason: String },
    /// Part of the data directory is missing. Starting without it would lose the node's votes and acknowledged entries.
    #[error(
        "data directory {}: {missing} is missing or empty, but this node has used the directory before. Check that every volume is mounted. If the data is lost, remove this node from the cluster and add a new one with an empty directory",
        dir.display()
    )]
    IncompleteDirectory {
        dir: PathBuf,
        /// The missing path, relative to `dir`.
        missing: String,
    },
    /// The data directory is empty, but this node was in the cluster before. Its votes and acknowledged entries are
    /// lost.
    #[error(
        "this node's data directory is empty, but node {peer} knows it as an earlier member, so its data was \
         lost. Start it with cluster.join = true instead of cluster.members, and run \
         `bosingak cluster replace-node {node} --endpoint HOST:PORT --peer-endpoint HOST:PORT`"
    )]
    DataLost {
        node: u64,
        /// The peer that remembers this node's replica.
        peer: u64,
    },
    /// This node began to bootstrap with an empty directory, but a cluster that its settings do not name counts it as a
    /// member.
    #[error(
        "node {peer} counts this node as a member of a cluster that existed before its data directory {dir}, so \
         its data was lost. Move that directory aside, start this node with cluster.join = true instead of \
         cluster.members, and run `bosingak cluster replace-node {node} --endpoint HOST:PORT --peer-endpoint HOST:PORT`. \
         Writes that this node has acknowledged since the loss are only in that directory. If node {peer} is instead \
         left over from an abandoned cluster, stop it, delete the file CONFLICT in that directory, and start this \
         node again",
        dir = dir.display()
    )]
    MemberOfEarlierCluster {
        dir: PathBuf,
        node: u64,
        /// The node of that cluster that contacted this one.
        peer: u64,
    },
    /// The limit on open files is so low that the node would reach it within a few checkpoints of its store.
    #[error(
        "the limit of open files is {limit}, but {replicas} replicas need at least {needed}; \
         raise LimitNOFILE= or `ulimit -Hn`"
    )]
    FileLimit { limit: u64, replicas: usize, needed: u64 },
    /// Reading or writing the data directory failed.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        source: std::io::Error,
    },
    /// The log could not be opened.
    #[error(transparent)]
    Log(#[from] log::Error),
    /// The rows could not be opened or read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A state machine halted on its stored state.
    #[error(transparent)]
    Halt(#[from] Halt),
    /// openraft failed to start, because of a bug or corruption.
    #[error("raft: {0}")]
    Raft(String),
}

impl Error {
    pub(crate) fn io(what: impl Into<String>, source: std::io::Error) -> Self {
        Error::Io { what: what.into(), source }
    }
}

/// An entry or a row that the replica can neither interpret nor skip, so it must stop.
///
/// The group stops on this node and reports the reason. The process keeps running for the other groups and for the
/// operator.
#[derive(Clone, Debug, thiserror::Error)]
#[error("halted at index {index}: {reason}")]
pub struct Halt {
    /// The index of the entry.
    pub index: u64,
    pub reason: String,
}

/// Why openraft did not accept a request on this node.
pub(crate) enum LeaderRejection {
    NotLeader(Option<Leader>),
    NoQuorum,
}

impl From<LeaderRejection> for ProposeError {
    fn from(rejection: LeaderRejection) -> Self {
        match rejection {
            LeaderRejection::NotLeader(leader) => ProposeError::NotLeader { leader },
            LeaderRejection::NoQuorum => ProposeError::NoQuorum,
        }
    }
}

impl From<LeaderRejection> for ReadError {
    fn from(rejection: LeaderRejection) -> Self {
        match rejection {
            LeaderRejection::NotLeader(leader) => ReadError::NotLeader { leader },
            LeaderRejection::NoQuorum => ReadError::NoQuorum,
        }
    }
}

/// Translates openraft's rejection, which comes before anything enters the log.
pub(crate) fn leader_rejection_from(forward: ForwardToLeader<TypeConfig>) -> LeaderRejection {
    match forward.reason {
        ForwardReason::NotLeader => LeaderRejection::NotLeader(forward.leader_node.map(Leader::from)),
        ForwardReason::LeadershipTransfer | ForwardReason::LeaseExpired => LeaderRejection::NoQuorum,
    }
}
