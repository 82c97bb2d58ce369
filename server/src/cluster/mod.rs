//! The state of the cluster as a whole, and the operator's choices of where leaders run. None of it is in the log, so
//! all of it works without a quorum.
//!
//! - `report`: the health of one node, and the survey that collects it from all members.
//! - `clocks`: which clocks disagree with the majority.
//! - `drain`: the durable mark of a drained node, and the check that a node can be stopped.
//! - `pins`: the leaders that an operator chose.

pub(crate) mod clocks;
pub(crate) mod drain;
pub(crate) mod drained;
pub(crate) mod pins;
pub(crate) mod protocol;
pub(crate) mod report;
pub mod reports;

use crate::error::Error;

/// Returns the error for an operator's request that the state of the cluster does not allow.
pub(crate) fn wrong_state(partition: u32, reason: String) -> Error {
    Error::Domain { partition, refusal: domain::Refusal::named("WRONG_STATE", reason, []) }
}

/// Formats partition numbers for a message, as in "partitions 0, 2".
pub(crate) fn partition_list(numbers: &[u32]) -> String {
    let list: Vec<String> = numbers.iter().map(u32::to_string).collect();
    format!("{} {}", if list.len() == 1 { "partition" } else { "partitions" }, list.join(", "))
}

/// Returns the commands that give a member new replicas.
pub(crate) fn replace_commands(member: &raft::Member) -> String {
    format!("`bosingak cluster remove-node {}`, then {}", member.node, add_command(member))
}

/// Returns the command that adds a node.
pub(crate) fn add_command(member: &raft::Member) -> String {
    let raft::Member { node, endpoint, peer_endpoint } = member;
    format!("`bosingak cluster add-node {node} --endpoint {endpoint} --peer-endpoint {peer_endpoint}`")
}
