//! Decides whether a node should get calls.
//!
//! A node is **ready** when it can serve every partition. It is **available** when load balancers should use it, which
//! also requires that it is fit (its disk, clock and network work), not drained by an operator, and not shutting down.
//! A node that started empty to enter a cluster is **joining** until it can serve, and no partition awaits it.

use std::time::Duration;

use super::Node;
use crate::partition::Partition;
use crate::replica::machine::PartitionMachine;

impl Node {
    /// Returns false if this node was removed, or is waiting to be added. It then knows nothing about the cluster.
    pub fn is_cluster_member(&self) -> bool {
        let has_replica = self.0.raft.groups().iter().any(|group| !group.has_no_replica());
        (has_replica || self.lifecycle().is_bootstrapping()) && !self.0.raft.is_removed()
    }

    /// Rejects new commands, and ends all streams.
    pub fn reject_commands_and_end_streams(&self) {
        self.partitions().iter().for_each(|partition| partition.proposer().stop());
        self.lifecycle().begin_stopping();
    }

    /// Returns whether load balancers should send calls here: the node is neither drained nor shutting down.
    pub fn is_neither_drained_nor_stopping(&self) -> bool {
        !self.lifecycle().is_shutting_down() && !self.cluster().drained_nodes.contains(self.0.raft.id())
    }

    /// Returns whether every partition has a leader, and the replicas of this node are open and have caught up.
    pub fn is_ready(&self) -> bool {
        self.partitions().iter().all(Partition::can_be_served_here) && self.has_caught_up()
    }

    /// Returns whether no replica on this node is behind its leader. One that is being moved here does not count.
    pub fn has_caught_up(&self) -> bool {
        self.0.raft.groups().iter().all(|group| group.entries_behind_if_catching_up().is_none())
    }

    /// Returns whether a load balancer should send calls to this node, and an orchestrator may stop another one.
    ///
    /// If nodes store only some partitions, one partition can fail while the others work. Then no node is ready, so a
    /// node stays available as long as it can serve any partition.
    pub fn is_available(&self) -> bool {
        let partitions = self.partitions();
        let serves_some = || {
            partitions[0].member_replica_with_data().is_some() && partitions.iter().any(Partition::has_confirmed_leader)
        };
        let serves =
            self.is_ready() || (self.0.raft.not_all_members_vote_everywhere() && serves_some() && self.has_caught_up());
        if !serves || !self.partitions_awaiting_joining_voter().is_empty() {
            return false;
        }
        self.lifecycle().end_joining();
        self.is_neither_drained_nor_stopping() && self.fitness().is_fit()
    }

    /// While this node is joining, returns the partitions that may need it as a voter: those that have too few voters,
    /// and those in which it votes but has not received the data yet. Until there are none, no other node may be
    /// stopped.
    pub fn partitions_awaiting_joining_voter(&self) -> Vec<u32> {
        if !self.lifecycle().is_joining() {
            return Vec::new();
        }
        let voters_wanted = self.cluster().layout.replicas_per_partition().map_or(usize::MAX, |count| count as usize);
        let is_awaited = |group: &&raft::Group<PartitionMachine>| {
            let voters = group.placement().map(|placement| placement.voters).unwrap_or_default();
            if voters.contains(&self.0.raft.id()) {
                !group.has_member_replica_with_data()
            } else {
                voters.len() < voters_wanted
            }
        };
        self.0.raft.groups().iter().filter(is_awaited).map(raft::Group::partition).collect()
    }

    /// Waits until every partition has a leader, and the replicas of this node are open and have caught up.
    pub async fn wait_until_ready(&self) {
        for partition in self.partitions() {
            partition.wait_until_served().await;
        }
        while !self.has_caught_up() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
