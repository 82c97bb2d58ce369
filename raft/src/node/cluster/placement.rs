//! The members of the cluster, and the placement of all partitions: which nodes have their replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::error::GroupChangeError;
use crate::group::GroupInner;
use crate::group::placement::{KnownLeaderAndMembers, Placement};
use crate::node::cluster::membership;
use crate::node::host::NodeInner;
use crate::runtime::concurrent::join_all;
use crate::status::Health;
use crate::types::{Member, StoredMembership, node_of_replica};
use crate::wire::MalformedField;
use crate::wire::admin_request::Action;

impl NodeInner {
    /// Returns the members of the cluster with their current addresses, sorted by node id.
    pub(crate) fn members(&self) -> Vec<Member> {
        let partition_zero = &self.groups[0];
        let cluster_membership = partition_zero.best_known_membership();
        let is_starting = cluster_membership.is_none() && partition_zero.health() == Health::Running;
        let memberships: Vec<_> = self.memberships(cluster_membership).collect();
        let mut listed = BTreeMap::new();
        for membership in &memberships {
            listed.extend(membership.nodes().map(|(_, member)| (member.node, member)));
        }
        let mut members: BTreeMap<_, _> =
            listed.into_iter().map(|(id, member)| (id, self.with_current_addresses(member))).collect();
        if members.is_empty() || is_starting {
            for founder in self.initial_members.read().iter() {
                members.entry(founder.node).or_insert_with(|| founder.clone());
            }
        }
        members.into_values().collect()
    }

    /// Returns one of the [members](Self::members). Every call to a peer needs it, so it reads as few groups as it can.
    pub(crate) fn member(&self, node: u64) -> Option<Member> {
        let listed = self.memberships(self.groups[0].best_known_membership()).rev().find_map(|membership| {
            let (_, member) = membership.nodes().filter(|(_, member)| member.node == node).last()?;
            Some(self.with_current_addresses(member))
        });
        listed.or_else(|| self.members().into_iter().find(|founder| founder.node == node))
    }

    /// Returns the memberships that list the cluster's members, beginning with that of partition 0. The last one that
    /// lists a member decides its addresses.
    fn memberships(
        &self,
        cluster_membership: Option<Arc<StoredMembership>>,
    ) -> impl DoubleEndedIterator<Item = Arc<StoredMembership>> {
        let trusts_all = cluster_membership.is_none();
        // Every node is a member of partition 0, unless its removal is unfinished. The membership of a replica that is
        // catching up, or that was removed, may list former members.
        let others = self.groups[1..].iter().filter(move |group| trusts_all || group.has_member_replica_with_data());
        cluster_membership.into_iter().chain(others.filter_map(|group| group.local_replica_membership()))
    }

    /// Returns whether some member does not vote in every partition.
    pub(crate) fn not_all_members_vote_everywhere(&self) -> bool {
        let Some(partition_zero) = self.groups[0].placement() else { return false };
        let lacks_a_voter = |group: &Arc<GroupInner>| match group.best_known_membership() {
            Some(members) => {
                let voters = members.membership().get_joint_config().iter().flatten();
                partition_zero.voters.iter().any(|node| voters.clone().all(|voter| node_of_replica(*voter) != *node))
            }
            None => group.health() == Health::NoReplica,
        };
        !partition_zero.learners.is_empty() || self.groups.iter().any(lacks_a_voter)
    }

    /// Asks the leader of each partition where its replicas are.
    pub(crate) fn fetch_placements(self: &Arc<Self>) -> BoxFuture<'_, Vec<Result<Placement, GroupChangeError>>> {
        join_all(self.groups.iter().map(|group| self.fetch_placement(group))).boxed()
    }

    async fn fetch_placement(self: &Arc<Self>, group: &GroupInner) -> Result<Placement, GroupChangeError> {
        // The `true` has no meaning: a protobuf `oneof` needs a value.
        let reply = self.ask_leader(group.partition, Action::Describe(true)).await?;
        let view = reply.group.ok_or(MalformedField("order_reply.group")).and_then(KnownLeaderAndMembers::try_from);
        let view = view.map_err(|error| GroupChangeError::Refused(error.to_string()))?;
        Ok(Placement::new(group.partition, Some(view.leader_node), &view.membership))
    }
}

/// Handles [`Action::Describe`]. Returns the group's leader and members as this node knows them, and `Ok` if a majority
/// has confirmed this node as the leader.
pub(crate) async fn describe(group: &GroupInner) -> (Option<KnownLeaderAndMembers>, Result<(), GroupChangeError>) {
    let confirmed = membership::confirm_leadership(group).await;
    (group.best_known_leader_and_members(), confirmed)
}
