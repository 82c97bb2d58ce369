//! The life of a node: its bootstrap, its readiness for calls, and its shutdown.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Node;
use crate::partition::Partition;
use crate::replica::machine::Adapter;

impl Node {
    /// Returns false if this node was removed, or is waiting to be added. It then knows nothing about the cluster.
    pub fn is_member(&self) -> bool {
        let has_replica = self.0.raft.groups().iter().any(|group| !group.is_vacant());
        (has_replica || self.0.is_bootstrapping.load(Ordering::Relaxed)) && !self.0.raft.is_removed()
    }

    /// Records that the bootstrap has ended. From now on, a node without replicas is not a member.
    pub fn end_bootstrap(&self) {
        self.0.is_bootstrapping.store(false, Ordering::Relaxed);
    }

    /// Resolves when the node is about to stop.
    pub async fn stopping(&self) {
        self.0.stopping.cancelled().await;
    }

    /// Marks the start of a shutdown, so that load balancers send calls elsewhere.
    pub fn begin_leaving(&self) {
        self.0.leaving.cancel();
    }

    /// Rejects new commands, and ends all streams.
    pub fn begin_stopping(&self) {
        self.partitions().iter().for_each(|partition| partition.proposer().stop());
        self.0.stopping.cancel();
    }

    /// Returns whether a shutdown has begun.
    pub fn is_leaving(&self) -> bool {
        self.0.leaving.is_cancelled() || self.0.stopping.is_cancelled()
    }

    /// Returns whether load balancers should send calls here: the node is neither drained nor shutting down.
    pub fn wants_calls(&self) -> bool {
        !self.is_leaving() && !self.0.drained.contains(self.0.raft.id())
    }

    /// Returns whether every partition has a leader, and the replicas of this node are open and have caught up.
    pub fn is_ready(&self) -> bool {
        self.partitions().iter().all(Partition::is_served) && self.has_caught_up()
    }

    /// Returns whether no replica on this node is behind its leader. One that is being moved here does not count.
    pub fn has_caught_up(&self) -> bool {
        self.0.raft.groups().iter().all(|group| group.behind().is_none())
    }

    /// Returns whether a load balancer should send calls to this node, and an orchestrator may stop another one. With
    /// placement, some partitions can fail while others work. Every node sees that, and must keep serving the others.
    pub fn is_available(&self) -> bool {
        let partitions = self.partitions();
        let serves_some = || partitions[0].complete().is_some() && partitions.iter().any(Partition::has_leader);
        let serves = self.is_ready() || (self.0.raft.is_placed() && serves_some() && self.has_caught_up());
        if !serves || !self.awaited_replicas().is_empty() {
            return false;
        }
        self.0.is_new.store(false, Ordering::Relaxed);
        self.wants_calls() && self.fitness().is_fit()
    }

    /// Returns the partitions that lack a voter and have none here, while this node is new. It may be the replacement
    /// for that voter, and until it votes no other node must stop.
    pub fn awaited_replicas(&self) -> Vec<u32> {
        if !self.0.is_new.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let wanted = self.0.layout.replicas().map_or(usize::MAX, |count| count as usize);
        let is_awaited = |group: &&raft::Group<Adapter>| {
            let voters = group.placement().map(|placement| placement.voters).unwrap_or_default();
            if voters.contains(&self.0.raft.id()) { !group.is_local() } else { voters.len() < wanted }
        };
        self.0.raft.groups().iter().filter(is_awaited).map(raft::Group::partition).collect()
    }

    /// Waits until every partition has a leader, and the replicas of this node are open and have caught up.
    pub async fn ready(&self) {
        for partition in self.partitions() {
            partition.led().await;
        }
        while !self.has_caught_up() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
