//! Address changes. A node that starts at a new address announces it, and leaders write it into their groups'
//! memberships. An operator corrects the address of a node that announces none.
//!
//! Until then the memberships hold old addresses, possibly for every node. An announced address therefore overrides the
//! stored one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::ChangeMembers;

use crate::error::GroupChangeError;
use crate::group::{GroupInner, require_leading_replica_and_metrics};
use crate::node::cluster::membership::{self, COMMIT_TIMEOUT};
use crate::node::host::NodeInner;
use crate::runtime::concurrent::join_all;
use crate::types::{Member, TypeConfig};
use crate::wire;
use crate::wire::admin_request::Action;
use crate::wire::frame::Body;

/// Shortest and longest interval between checks. It doubles while no address changes.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(200);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Timeout of an announcement to one node.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(500);

impl NodeInner {
    /// Returns the member with its current addresses.
    pub(crate) fn with_current_addresses(&self, member: &Member) -> Member {
        match member.node == self.id() {
            true if self.config.announce_addresses => self.config.member.clone(),
            true => member.clone(),
            false => self.peer_connections.announced_addresses.with_current_addresses(member),
        }
    }

    /// Records another node's announcement.
    pub(crate) fn record_announced_address(&self, current: Member) {
        let node = current.node;
        let stored = self.stored_members().into_iter().filter(|member| member.node == node);
        self.peer_connections.announced_addresses.record(current, stored);
    }

    /// Replaces the addresses of a member in all groups, at an operator's request.
    pub(crate) fn change_member_address(
        self: &Arc<Self>,
        member: Member,
    ) -> BoxFuture<'_, Result<(), GroupChangeError>> {
        async move {
            let action = Action::Readdress(member.clone().into());
            // The member is asked first, and at its new address, so that its rejection leaves everything as it was. The
            // request names partition 0, of which every node has a replica.
            let body = Body::AdminRequest(action.clone().into());
            match self.send_control_request(member.node, &member.peer_endpoint, 0, body, COMMIT_TIMEOUT * 3).await {
                // `permanent` marks a rejection that a retry cannot change.
                Ok(Body::AdminReply(reply)) if reply.permanent => {
                    return Err(GroupChangeError::Permanent(reply.reason));
                }
                Ok(_) => {}
                Err(error) => {
                    return Err(GroupChangeError::no_response(member.node, &error));
                }
            }
            // A group that needs the member's vote has no leader until its replicas know the address.
            let members = self.members();
            join_all(members.iter().map(|to| self.send_admin_request(to, 0, action.clone(), ANNOUNCE_TIMEOUT))).await;
            self.send_to_all_leaders(action).await
        }
        .boxed()
    }

    /// Returns the members as stored in the memberships of this node's groups, without duplicates.
    fn stored_members(&self) -> Vec<Member> {
        let mut all: Vec<Member> = Vec::new();
        for raft_metrics in self.groups.iter().filter_map(|group| group.raft_metrics()) {
            for (_, member) in raft_metrics.membership_config.membership().nodes() {
                if !all.contains(member) {
                    all.push(member.clone());
                }
            }
        }
        all
    }

    /// Announces this node's addresses at every known address of the other nodes.
    async fn announce_own_addresses(&self, stored: &[Member]) {
        let initial_members = self.initial_members.read().clone();
        let others = stored.iter().map(|member| self.with_current_addresses(member)).chain(initial_members);
        let others = others.filter(|member| member.node != self.id());
        let mut others: Vec<_> = others.map(|member| (member.node, member.peer_endpoint)).collect();
        others.sort_unstable();
        others.dedup();
        let replies = others.iter().map(|(node, address)| {
            // `Here` is the announcement. It concerns the whole node, and is sent with partition 0.
            let action = Action::Here(self.config.member.clone().into());
            self.send_control_request(
                *node,
                address,
                0,
                Body::AdminRequest(wire::AdminRequest::from(action)),
                ANNOUNCE_TIMEOUT,
            )
        });
        for ((_, address), reply) in others.iter().zip(join_all(replies).await) {
            match reply {
                // In this reply, `leader` holds the peer's own addresses.
                Ok(Body::AdminReply(wire::AdminReply { leader: Some(peer), .. })) => {
                    self.record_announced_address(peer.into())
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(address, %error, "cannot announce this node's address"),
            }
        }
    }
}

/// Keeps the members' addresses up to date until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let mut pause = CHECK_INTERVAL_MIN;
    let mut seen_changes = 0;
    loop {
        for group in &node.groups {
            store_new_addresses(&node, group).await;
        }
        let stored = node.stored_members();
        let is_own_address_outdated =
            stored.iter().any(|member| member.node == node.id() && *member != node.with_current_addresses(member));
        if is_own_address_outdated {
            node.announce_own_addresses(&stored).await;
        }
        let changes = node.peer_connections.announced_addresses.change_count();
        pause = if changes == seen_changes { (pause * 2).min(CHECK_INTERVAL_MAX) } else { CHECK_INTERVAL_MIN };
        seen_changes = changes;
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = node.shutdown_token.cancelled() => return,
        }
    }
}

/// Stores the corrected addresses of `member` in the membership of a group that this node leads. Fails if `member` is
/// this node, and it announces other addresses.
pub(crate) async fn handle_readdress(
    node: &NodeInner,
    group: &GroupInner,
    member: Member,
) -> Result<(), GroupChangeError> {
    let own = &node.config.member;
    if member.node != own.node {
        node.record_announced_address(member.clone());
    } else if node.config.announce_addresses && member != *own {
        let Member { node, client_endpoint: endpoint, peer_endpoint } = own;
        return Err(GroupChangeError::Permanent(format!(
            "node {node} announces its own addresses, {endpoint} for clients and {peer_endpoint} for peers"
        )));
    }
    let corrected_members = |raft_metrics: &openraft::RaftMetrics<TypeConfig>| -> BTreeMap<u64, Member> {
        let replicas = raft_metrics.membership_config.nodes();
        let replicas = replicas.filter(|(_, stored)| stored.node == member.node && **stored != member);
        replicas.map(|(id, _)| (*id, member.clone())).collect()
    };
    if corrected_members(&require_leading_replica_and_metrics(group)?.1).is_empty() {
        return Ok(());
    }
    let _guard =
        tokio::time::timeout(COMMIT_TIMEOUT, group.membership_lock.lock()).await.map_err(|_| GroupChangeError::Busy)?;
    membership::leave_joint_consensus(group).await?;
    let (replica, raft_metrics) = require_leading_replica_and_metrics(group)?;
    match corrected_members(&raft_metrics) {
        moved if moved.is_empty() => Ok(()),
        moved => membership::change(&replica, &raft_metrics, ChangeMembers::SetNodes(moved)).await,
    }
}

/// Writes changed addresses into the group's membership, if this node leads the group.
async fn store_new_addresses(node: &NodeInner, group: &GroupInner) {
    let Ok(_guard) = group.membership_lock.try_lock() else { return };
    let Ok((replica, raft_metrics)) = require_leading_replica_and_metrics(group) else { return };
    let members = raft_metrics.membership_config.membership();
    let moved = members.nodes().map(|(id, member)| (*id, member, node.with_current_addresses(member)));
    let moved: BTreeMap<u64, Member> =
        moved.filter(|(_, stored, current)| *stored != current).map(|(id, _, current)| (id, current)).collect();
    // More than one configuration means that another membership change is in progress (joint consensus).
    if moved.is_empty() || members.get_joint_config().len() > 1 {
        return;
    }
    match membership::change(&replica, &raft_metrics, ChangeMembers::SetNodes(moved)).await {
        Ok(()) => tracing::info!(partition = group.partition, "updated the members' addresses"),
        Err(error) => tracing::debug!(partition = group.partition, %error, "cannot update the members' addresses"),
    }
}
