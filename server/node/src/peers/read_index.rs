//! Lets a follower read every acknowledged write: it asks each leader for its applied index, and waits until its own
//! replica has reached it.
//!
//! Lists read the replicas of the node that receives the call, and followers learn of commits up to 50 ms late. Without
//! this wait, a caller could miss a record that it has just written.
//!
//! Only *usable* replicas are read: those that are open, have received their group's data, and have not been removed.
//! The other partitions are read on their leaders, which need no wait.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::concurrent::join_all;

use crate::call::CallContext;
use crate::cluster::protocol::{self, AppliedIndexes};
use crate::node::Node;
use crate::partition::{Partition, Replica};

/// The longest total time that a read waits for leaders and replicas.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Waits until this node's replicas have every change that was acknowledged before the call.
///
/// If a leader does not respond in time, its partitions are read in their local state. So lists work without a
/// majority.
pub async fn wait_for_acknowledged_writes(node: &Node, call: CallContext) {
    let replicas: Vec<Replica> = node.partitions().iter().filter_map(Partition::member_replica_with_data).collect();
    let remote_leaders: BTreeSet<u64> = replicas
        .iter()
        .filter_map(|replica| replica.leader_node_id())
        .filter(|leader| *leader != node.raft().id())
        .collect();
    let as_follower = join_all(remote_leaders.into_iter().map(|leader| catch_up_with(node, leader, &replicas)));
    // A new leader may not have applied the end of the last term yet.
    let as_leader = join_all(node.partitions().iter().map(Partition::wait_until_leader_ready));
    // A caller with a short deadline still gets its answer.
    let _ =
        tokio::time::timeout(WAIT_MAX.min(call.time_left() / 2), async { tokio::join!(as_follower, as_leader) }).await;
}

/// Returns this node's applied indexes, and lets the followers reach them without delay.
pub(super) fn report_applied_indexes(node: &Node) -> AppliedIndexes {
    let indexes = AppliedIndexes(node.applied_indexes());
    node.raft().send_commits_now();
    indexes
}

/// Waits until the replicas have applied as much as the node `leader`.
///
/// That is enough: a leader applies a change before it acknowledges it, and every applied entry is committed.
async fn catch_up_with(node: &Node, leader: u64, replicas: &[Replica]) {
    let Ok(indexes) = protocol::GET_APPLIED_INDEXES.ask(node.raft(), leader, &(), WAIT_MAX).await else { return };
    for replica in replicas {
        if let Some(index) = indexes.0.get(replica.number() as usize) {
            let _ = replica.raft_group().watch_applied_index().wait_for(|applied| applied >= index).await;
        }
    }
}
