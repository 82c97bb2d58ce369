//! The members and voters of each Raft group in a restored cluster.

use std::collections::BTreeMap;

use crate::error::Error;
use crate::types::{Member, Membership, replica_id};

/// The nodes of a restored cluster, and their replicas. Every node must restore with the same layout.
pub struct RestoredClusterLayout {
    pub members: Vec<Member>,
    /// The voters of each partition, at least one. The other members are learners of partition 0.
    pub voter_nodes_by_partition: Vec<Vec<u64>>,
    /// A hash of everything that determines the restored rows, and not 0. If two nodes restored different rows at the
    /// same log index, Raft would never repair the difference. So the hash is part of each replica's id, and such
    /// replicas do not recognize each other.
    ///
    /// It has only 16 bits because later replicas take their ids from log indexes, and should get higher ones.
    pub fingerprint: u16,
}

impl RestoredClusterLayout {
    pub(super) fn single_node(member: Member, partitions: u32) -> RestoredClusterLayout {
        RestoredClusterLayout {
            voter_nodes_by_partition: vec![vec![member.node]; partitions as usize],
            members: vec![member],
            fingerprint: 1,
        }
    }

    /// Returns whether a node has a replica of a partition.
    pub fn has_replica(&self, partition: u32, node: u64) -> bool {
        partition == 0 || self.voter_nodes_by_partition[partition as usize].contains(&node)
    }

    pub(super) fn replica_id_on(&self, node: u64) -> u64 {
        replica_id(node, self.fingerprint.into())
    }

    /// Returns the replica that leads the first term.
    pub(super) fn first_leader_replica_id(&self, partition: u32) -> u64 {
        let voters = &self.voter_nodes_by_partition[partition as usize];
        self.replica_id_on(voters[partition as usize % voters.len()])
    }

    pub(super) fn membership(&self, partition: u32) -> Result<Membership, Error> {
        let voters =
            self.voter_nodes_by_partition[partition as usize].iter().map(|node| self.replica_id_on(*node)).collect();
        let members = self.members.iter().filter(|member| self.has_replica(partition, member.node));
        let members: BTreeMap<u64, Member> =
            members.map(|member| (self.replica_id_on(member.node), member.clone())).collect();
        // One set of voters. openraft takes a list because a membership change has two.
        Membership::new(vec![voters], members).map_err(|error| Error::Raft(error.to_string()))
    }
}
