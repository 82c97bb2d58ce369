//! Where the replicas of each partition are.
//!
//! A group's own membership is the truth. A node knows it from its replica, or else from the announcements that the
//! leader sends to all nodes ([`hints`](super::hints)).

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft_rt::WatchReceiver;

use crate::group::GroupInner;
use crate::types::{Leader, StoredMembership, node_of};
use crate::wire::{self, Malformed};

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
        let voters: BTreeSet<u64> = membership.voter_ids().map(node_of).collect();
        let learners = membership.membership().learner_ids().map(node_of).collect();
        Placement { partition, leader, voters: voters.into_iter().collect(), learners }
    }
}

/// A group's leader and members, as one replica knows them.
#[derive(Clone, Debug)]
pub(crate) struct GroupView {
    pub(crate) term: u64,
    /// The node that leads in `term`, or 0 if no leader is known.
    pub(crate) leader: u64,
    pub(crate) membership: Arc<StoredMembership>,
}

impl GroupView {
    /// Returns the leader with its addresses.
    pub(crate) fn leader(&self) -> Option<Leader> {
        let mut members = self.membership.nodes().map(|(_, member)| member);
        members.find(|member| member.node == self.leader).cloned().map(Leader::from)
    }

    pub(crate) fn to_wire(&self, partition: u32) -> wire::GroupView {
        let membership = Some(wire::StoredMembership::from(&*self.membership));
        wire::GroupView { partition, term: self.term, leader: self.leader, membership }
    }
}

impl TryFrom<wire::GroupView> for GroupView {
    type Error = Malformed;

    fn try_from(view: wire::GroupView) -> Result<Self, Malformed> {
        let membership = StoredMembership::try_from(view.membership.ok_or(Malformed("view.membership"))?)?;
        Ok(GroupView { term: view.term, leader: view.leader, membership: Arc::new(membership) })
    }
}

impl GroupInner {
    /// Returns the membership that the replica on this node has, even if it is halted or outdated.
    pub(crate) fn own_membership(&self) -> Option<Arc<StoredMembership>> {
        let membership = match self.replica() {
            Ok(replica) => replica.raft.server_metrics().borrow_watched().membership_config.clone(),
            Err(_) => self.skipped.halting_entry()?.membership,
        };
        membership.log_id().is_some().then_some(membership)
    }

    /// Returns the best knowledge that this node has of the group's members.
    pub(crate) fn membership(&self) -> Option<Arc<StoredMembership>> {
        let hinted = || self.hint().map(|view| view.membership);
        if self.is_local() { self.own_membership().or_else(hinted) } else { hinted().or_else(|| self.own_membership()) }
    }

    /// Returns the best knowledge that this node has of the group's leader and members.
    pub(crate) fn view(&self) -> Option<GroupView> {
        let leadership = self.leadership.borrow().clone();
        let leader = leadership.leader.map_or(0, |leader| leader.node);
        Some(GroupView { term: leadership.term, leader, membership: self.membership()? })
    }

    /// See [`Group::placement`](crate::Group::placement).
    pub(crate) fn placement(&self) -> Option<Placement> {
        let view = self.view()?;
        Some(Placement::new(self.partition, view.leader().map(|leader| leader.node), &view.membership))
    }
}
