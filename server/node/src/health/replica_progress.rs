//! Measures which replicas keep up with their partition right now. It uses applied indexes, because nodes of every
//! release report them.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::concurrent::join_all;
use tokio::time::Instant;

use super::report::{self, SHORT_SURVEY_TIMEOUT};
use crate::cluster::protocol;
use crate::node::Node;

/// A replica keeps up if it needs at most this long to store and apply what any other has applied. If a partition's
/// majority then needs this replica, commits stall no longer than in a failover.
const KEEPS_UP_WITHIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The applied indexes of the nodes, and those that they should reach.
#[derive(Default)]
pub(super) struct ReplicaProgress {
    /// For each partition, the highest index on any node when the measurement began.
    pub target_indexes: Vec<u64>,
    /// For each node and partition, the last entry that is both applied and on disk.
    pub indexes_by_node: BTreeMap<u64, Vec<u64>>,
}

impl ReplicaProgress {
    /// Asks the nodes until `is_enough` holds, or for as long as a replica that keeps up may need.
    pub async fn measure_until(
        node: &Node,
        node_ids: &[u64],
        is_enough: impl Fn(&ReplicaProgress) -> bool,
    ) -> ReplicaProgress {
        let indexes_by_node = fetch_applied_indexes(node, node_ids).await;
        let highest =
            |partition| indexes_by_node.values().filter_map(|indexes: &Vec<u64>| indexes.get(partition).copied()).max();
        let target_indexes =
            (0..node.partitions().len()).map(|partition: usize| highest(partition).unwrap_or(0)).collect();
        let mut progress = ReplicaProgress { target_indexes, indexes_by_node };
        let deadline = Instant::now() + KEEPS_UP_WITHIN;
        loop {
            progress.cap_at_durable_indexes(&report::survey_all_nodes(node, SHORT_SURVEY_TIMEOUT).await);
            if is_enough(&progress) || Instant::now() >= deadline {
                return progress;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            progress.indexes_by_node.extend(fetch_applied_indexes(node, node_ids).await);
        }
    }

    /// Lowers each index to what the leader knows to be on that node's disk. A follower with a stalled disk still
    /// applies entries, but cannot help to commit any. `survey` has the health report of each node, and must be newer
    /// than the indexes.
    pub fn cap_at_durable_indexes(&mut self, survey: &report::Survey) {
        for report in survey.values().flatten() {
            let Some(leader_indexes) = self.indexes_by_node.get(&report.node).cloned() else { continue };
            let replicas = report.replicas_by_partition.iter().zip(leader_indexes).enumerate();
            for (partition, (replica, leader_index)) in replicas.filter(|(_, (replica, _))| replica.has_live_leader) {
                // Only the report of the partition's leader lists any followers.
                for (follower, lag) in &replica.entries_behind_by_node {
                    if let Some(index) =
                        self.indexes_by_node.get_mut(follower).and_then(|indexes| indexes.get_mut(partition))
                    {
                        *index = leader_index.saturating_sub(*lag).min(*index);
                    }
                }
            }
        }
    }

    /// Returns the number of entries that a replica still lacks.
    pub fn missing_entries(&self, node: u64, partition: u32) -> u64 {
        let index_in = |indexes: &Vec<u64>| indexes.get(partition as usize).copied().unwrap_or(0);
        index_in(&self.target_indexes).saturating_sub(self.indexes_by_node.get(&node).map_or(0, index_in))
    }
}

async fn fetch_applied_indexes(node: &Node, node_ids: &[u64]) -> BTreeMap<u64, Vec<u64>> {
    let requests = node_ids.iter().map(|id| async move {
        let indexes = if *id == node.raft().id() {
            node.applied_indexes()
        } else {
            protocol::GET_APPLIED_INDEXES.ask(node.raft(), *id, &(), SHORT_SURVEY_TIMEOUT).await.ok()?.0
        };
        Some((*id, indexes))
    });
    join_all(requests).await.into_iter().flatten().collect()
}
