//! Completes the response of `Status` with the partitions of which this node has no usable replica: it has none, or one
//! that is still receiving its data or may have been removed.

use std::collections::BTreeMap;

use node::Node;
use node::call::CallContext;
use node::concurrent::join_all;
use node::health::report::{self, Survey};
use proto::admin::v1::{PartitionStatus, ReplicaHealth, StatusRequest};

/// Asks the leaders of the other partitions, and returns the status of each partition that they lead. A leader that
/// does not respond in time is left out.
pub(super) async fn fetch_from_leaders(node: &Node, call: CallContext) -> Vec<PartitionStatus> {
    // Without a configured number of replicas, every node has every partition.
    if node.cluster().layout.replicas_per_partition().is_none() {
        return Vec::new();
    }
    let remote_groups =
        node.raft().groups().iter().filter(|group| !group.has_member_replica_with_data() && group.has_live_leader());
    let leaders: BTreeMap<u64, String> = remote_groups
        .filter_map(|group| group.status().leadership.leader)
        .map(|leader| (leader.node, leader.client_endpoint))
        .collect();
    let leader_calls = leaders.iter().map(|(leader, endpoint)| async move {
        let status =
            tokio::time::timeout(report::SHORT_SURVEY_TIMEOUT, node.forward_to(endpoint, &StatusRequest {}, call))
                .await;
        let mut partitions = status.ok()?.ok()?.partitions;
        partitions.retain(|partition| partition.leader == *leader && partition.health() == ReplicaHealth::Running);
        Some(partitions)
    });
    join_all(leader_calls).await.into_iter().flatten().flatten().collect()
}

/// Replaces the status of each partition that has no local replica with the status from its leader. If the leader sent
/// none, only the members and `pinned_to` are filled in: the node that an operator chose as the leader, or 0. `survey`
/// has the nodes' health reports.
pub(super) fn fill_remote_partitions(
    node: &Node,
    partitions: &mut [PartitionStatus],
    remote: &[PartitionStatus],
    survey: &Survey,
) {
    // The members of each group come from the health report that knows them best.
    for (local_status, group) in partitions.iter_mut().zip(report::group_statuses(node, survey)) {
        if node.raft().groups()[local_status.partition as usize].has_member_replica_with_data() {
            continue;
        }
        if let Some(leader_status) =
            remote.iter().filter(|status| status.partition == local_status.partition).max_by_key(|status| status.term)
        {
            *local_status = PartitionStatus { health: local_status.health, ..leader_status.clone() };
        } else if !group.replicas.is_empty() {
            local_status.voters = report::voters(&group);
            local_status.learners = report::learners(&group);
            local_status.pinned_to = node
                .cluster()
                .leader_pins
                .pinned_node(local_status.partition)
                .filter(|pinned_node| local_status.voters.contains(pinned_node))
                .unwrap_or(0);
            // `unknown` lists the fields whose values this node does not know.
            local_status.unknown.retain(|field| field != "voters" && field != "learners");
        }
    }
}
