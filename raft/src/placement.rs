//! Where the replicas of each partition are.
//!
//! A group's own membership is the truth. A node knows it from its replica, or else from the leader's
//! [`hints`](crate::hints).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft_rt::WatchReceiver;

use crate::error::ChangeError;
use crate::group::{GroupInner, Leader};
use crate::host::NodeInner;
use crate::membership;
use crate::status::Health;
use crate::types::{Member, StoredMembership, node_of};
use crate::wire::order::Order;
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
    fn new(partition: u32, leader: Option<u64>, membership: &StoredMembership) -> Self {
        let voters: BTreeSet<u64> = membership.voter_ids().map(node_of).collect();
        let learners = membership.membership().learner_ids().map(node_of).collect();
        Placement { partition, leader, voters: voters.into_iter().collect(), learners }
    }
}

/// A group's leader and members, as one replica knows them.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) term: u64,
    /// The node that leads in `term`, or 0.
    pub(crate) leader: u64,
    pub(crate) membership: Arc<StoredMembership>,
}

impl View {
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

impl TryFrom<wire::GroupView> for View {
    type Error = Malformed;

    fn try_from(view: wire::GroupView) -> Result<Self, Malformed> {
        let membership = StoredMembership::try_from(view.membership.ok_or(Malformed("view.membership"))?)?;
        Ok(View { term: view.term, leader: view.leader, membership: Arc::new(membership) })
    }
}

impl GroupInner {
    /// Returns the membership that the replica on this node has, even if it is halted or outdated.
    pub(crate) fn own_membership(&self) -> Option<Arc<StoredMembership>> {
        let membership = match self.replica() {
            Ok(replica) => replica.raft.server_metrics().borrow_watched().membership_config.clone(),
            Err(_) => self.skipped.poison()?.membership,
        };
        membership.log_id().is_some().then_some(membership)
    }

    /// Returns the best knowledge that this node has of the group's members.
    pub(crate) fn membership(&self) -> Option<Arc<StoredMembership>> {
        let hinted = || self.hint().map(|view| view.membership);
        if self.is_local() { self.own_membership().or_else(hinted) } else { hinted().or_else(|| self.own_membership()) }
    }

    /// Returns the best knowledge that this node has of the group's leader and members.
    pub(crate) fn view(&self) -> Option<View> {
        let leadership = self.leadership.borrow().clone();
        let leader = leadership.leader.map_or(0, |leader| leader.node);
        Some(View { term: leadership.term, leader, membership: self.membership()? })
    }

    /// See [`Group::placement`](crate::Group::placement).
    pub(crate) fn placement(&self) -> Option<Placement> {
        let view = self.view()?;
        Some(Placement::new(self.partition, view.leader().map(|leader| leader.node), &view.membership))
    }
}

impl NodeInner {
    /// See [`Node::members`](crate::Node::members).
    pub(crate) fn members(&self) -> Vec<Member> {
        let first = &self.groups[0];
        let known = first.membership();
        let is_starting = known.is_none() && first.health() == Health::Running;
        // Every node is a member of partition 0, unless its removal is unfinished. The membership of a replica that is
        // catching up, or that was removed, may list former members.
        let others = self.groups[1..].iter().filter(|group| known.is_none() || group.is_local());
        let others: Vec<_> = others.filter_map(|group| group.own_membership()).collect();
        let mut members = BTreeMap::new();
        for membership in known.iter().chain(&others) {
            members.extend(membership.nodes().map(|(_, member)| (member.node, self.current_address(member))));
        }
        if members.is_empty() || is_starting {
            for founder in self.founders.read().unwrap_or_else(PoisonError::into_inner).iter() {
                members.entry(founder.node).or_insert_with(|| founder.clone());
            }
        }
        members.into_values().collect()
    }

    /// See [`Node::is_placed`](crate::Node::is_placed).
    pub(crate) fn is_placed(&self) -> bool {
        let Some(first) = self.groups[0].placement() else { return false };
        let differs = |group: &Arc<GroupInner>| match group.placement() {
            Some(placement) => first.voters.iter().any(|node| !placement.voters.contains(node)),
            None => group.health() == Health::Vacant,
        };
        !first.learners.is_empty() || self.groups.iter().any(differs)
    }

    /// See [`Node::placement`](crate::Node::placement).
    pub(crate) fn placement(self: &Arc<Self>) -> BoxFuture<'_, Vec<Result<Placement, ChangeError>>> {
        futures::future::join_all(self.groups.iter().map(|group| self.placement_of(group))).boxed()
    }

    async fn placement_of(self: &Arc<Self>, group: &GroupInner) -> Result<Placement, ChangeError> {
        let reply = self.ask_leader(group.partition, Order::Describe(true)).await?;
        let view = reply.group.ok_or(Malformed("order_reply.group")).and_then(View::try_from);
        let view = view.map_err(|error| ChangeError::Refused(error.to_string()))?;
        Ok(Placement::new(group.partition, Some(view.leader), &view.membership))
    }
}

/// Handles [`Order::Describe`]. Returns this node's view, and whether it is that of a confirmed leader.
pub(crate) async fn describe(group: &GroupInner) -> (Option<View>, Result<(), ChangeError>) {
    let confirmed = membership::confirm(group).await;
    (group.view(), confirmed)
}
