//! State that nodes exchange outside the log, so that it works without a quorum.
//!
//! - `queries`: typed reads of a partition or a node. `protocol` has the older requests, which have an opcode.
//! - `gossip`: values that all nodes store and send to each other.
//! - `clocks`, `feature_levels`: the clock offset and the feature level of each node.
//! - `reports`: each node's warnings, the hashes of its key files, and the version of its time zone data.
//! - `fitness`: which nodes are fit to serve. `reachability`: when an unfit node sends its callers elsewhere.
//! - `drained`, `pins`: the nodes that an operator has told to avoid leadership, and the leader chosen for a partition.
//! - `layout`: the number of replicas of each partition, and the zone of each node.
//! - `pauses`: the newest pauses and resumes that any partition has stored.
//! - `forward`: connections that carry calls to a leader.
//! - `quota`, `shares`: limits that span all partitions.
//! - `reserved_topics`: the topics of the built-in executors, and the namespaces in which callers may not use them.

pub(crate) mod clocks;
pub mod drained;
pub(crate) mod feature_levels;
pub mod fitness;
pub mod forward;
mod gossip;
pub mod layout;
pub mod pauses;
pub(crate) mod pins;
pub mod protocol;
pub mod queries;
pub mod quota;
mod reachability;
pub mod reports;
pub(crate) mod reserved_topics;
pub mod shares;

use crate::error::Error;

/// One node's view of the cluster. Each part has its own lock, and is described in its module.
pub struct ClusterState {
    pub feature_levels: feature_levels::PeerLevels,
    pub(crate) clock_offsets: clocks::ClockOffsets,
    pub warning_reports: reports::NodeReports,
    pub drained_nodes: drained::DrainedNodes,
    pub leader_pins: pins::LeaderPins,
    pub layout: layout::Layout,
    pub known_pauses: pauses::KnownPauses,
    pub quotas: quota::Quotas,
    pub(crate) share_coordination: shares::ShareCoordination,
    pub(crate) reserved_topics_cache: reserved_topics::ReservedTopics,
}

/// Returns the error for an operator's request that the state of the cluster does not allow.
pub fn wrong_state_error(partition: u32, reason: String) -> Error {
    // The empty list means that the error has no details for programs.
    Error::BusinessRefused { partition, refusal: business::Refusal::from_public_reason("WRONG_STATE", reason, []) }
}

/// Formats partition numbers for a message, as in "partitions 0, 2".
pub fn format_partition_list(numbers: &[u32]) -> String {
    format_noun_with_numbers("partition", numbers)
}

/// Formats numbers after a noun, as in "node 1" or "nodes 1, 2".
pub(crate) fn format_noun_with_numbers(noun: &str, numbers: &[impl ToString]) -> String {
    let list: Vec<String> = numbers.iter().map(ToString::to_string).collect();
    format!("{noun}{} {}", if list.len() == 1 { "" } else { "s" }, list.join(", "))
}

/// Returns the command that gives a member new replicas.
pub fn replace_node_cli_command(member: &raft::Member) -> String {
    let raft::Member { node, client_endpoint: endpoint, peer_endpoint } = member;
    format!("`bosingak cluster replace-node {node} --endpoint {endpoint} --peer-endpoint {peer_endpoint}`")
}

/// Returns the command that adds a node.
pub(crate) fn add_node_cli_command(member: &raft::Member) -> String {
    let raft::Member { node, client_endpoint: endpoint, peer_endpoint } = member;
    format!("`bosingak cluster add-node {node} --endpoint {endpoint} --peer-endpoint {peer_endpoint}`")
}
