//! Where the replicas of each partition are.
//!
//! A group's own membership is the truth. A node knows it from its replica, or else from the announcements that the
//! leader sends to all nodes ([`hints`](super::hints)).

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft_rt::WatchReceiver;

use crate::group::GroupInner;
use crate::types::{Leader, StoredMembership, node_of_replica};
use crate::wire::{self, MalformedField};

/// The nodes that have a replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    pub partition: u32,
    /// The node that leads, if it is known.
    pub leader: Option<u64>,
    /// The nodes that vote, sorted. During a change of the voters, both the old and the new ones.
    pub voters: Vec<u64>,
    /// The nodes whose replica does not vote, sorted.
    pub learners: Vec<u64>,
}

impl Placement {
    pub(crate) fn new(partition: u32, leader: Option<u64>, membership: &StoredMembership) -> Self {
        let voters: BTreeSet<u64> = membership.voter_ids().map(node_of_replica).collect();
        let learners = membership.membership().non_write_voter_ids().map(node_of_replica).collect();
        Placement { partition, leader, voters: voters.into_iter().collect(), learners }
    }
}

/// A group's leader and members, as one replica knows them.
#[derive(Clone, Debug)]
pub(crate) struct KnownLeaderAndMembers {
    pub(crate) term: u64,
    /// The node that leads in `term`, or 0 if no leader is known.
    pub(crate) leader_node: u64,
    pub(crate) membership: Arc<StoredMembership>,
}

impl KnownLeaderAndMembers {
    /// Returns the leader with its addresses.
    pub(crate) fn leader(&self) -> Option<Leader> {
        let mut members = self.membership.nodes().map(|(_, member)| member);
        members.find(|member| member.node == self.leader_node).cloned().map(Leader::from)
    }

    pub(crate) fn to_wire(&self, partition: u32) -> wire::GroupView {
        let membership = Some(wire::StoredMembership::from(&*self.membership));
        wire::GroupView { partition, term: self.term, leader: self.leader_node, membership }
    }
}

impl TryFrom<wire::GroupView> for KnownLeaderAndMembers {
    type Error = MalformedField;

    fn try_from(view: wire::GroupView) -> Result<Self, MalformedField> {
        let membership = StoredMembership::try_from(view.membership.ok_or(MalformedField("view.membership"))?)?;
        Ok(KnownLeaderAndMembers { term: view.term, leader_node: view.leader, membership: Arc::new(membership) })
    }
}

impl GroupInner {
    /// Returns the membership that the replica on this node has, even if it is halted or outdated.
    pub(crate) fn local_replica_membership(&self) -> Option<Arc<StoredMembership>> {
        let membership = match self.running_replica() {
            Ok(replica) => replica.raft.server_metrics().borrow_watched().membership_config.clone(),
            // The entry on which a replica halted is recorded with the membership of that time.
            Err(_) => self.skipped_entries.halting_entry()?.membership,
        };
        // A membership without a log id is the empty one of a replica that has not received any yet.
        membership.log_id().is_some().then_some(membership)
    }

    /// Returns the best knowledge that this node has of the group's members.
    pub(crate) fn best_known_membership(&self) -> Option<Arc<StoredMembership>> {
        let announced_by_leader = || self.leader_hint().map(|view| view.membership);
        if self.has_member_replica_with_data() {
            self.local_replica_membership().or_else(announced_by_leader)
        } else {
            announced_by_leader().or_else(|| self.local_replica_membership())
        }
    }

    /// Returns the best knowledge that this node has of the group's leader and members.
    pub(crate) fn best_known_leader_and_members(&self) -> Option<KnownLeaderAndMembers> {
        let leadership = self.leadership.borrow().clone();
        let leader = leadership.leader.map_or(0, |leader| leader.node);
        Some(KnownLeaderAndMembers {
            term: leadership.term,
            leader_node: leader,
            membership: self.best_known_membership()?,
        })
    }

    /// See [`Group::placement`](crate::Group::placement).
    pub(crate) fn placement(&self) -> Option<Placement> {
        let view = self.best_known_leader_and_members()?;
        Some(Placement::new(self.partition, view.leader().map(|leader| leader.node), &view.membership))
    }
}
