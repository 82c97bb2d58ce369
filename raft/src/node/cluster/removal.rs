//! Detects that this node was removed from the cluster while it was down or cut off.
//!
//! Such a node still has replicas, and their memberships are outdated. No leader contacts it, so it asks the nodes that
//! it knows. The result only changes what the node reports: it keeps its data, and Raft does not depend on it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::group::placement::KnownLeaderAndMembers;
use crate::node::host::NodeInner;
use crate::runtime::concurrent::join_all;
use crate::types::{Member, node_of_replica};
use crate::wire::admin_request::Action;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

impl NodeInner {
    /// Returns whether the latest check found that this node was removed, and no group has a live leader now.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_removal_reported.load(Ordering::Relaxed) && !self.knows_a_leader()
    }

    /// Asks the other nodes whether they still list this one, unless a group has a live leader.
    pub(crate) fn refresh_is_removed(self: &Arc<Self>) -> BoxFuture<'_, ()> {
        async move {
            if self.knows_a_leader() {
                self.is_removal_reported.store(false, Ordering::Relaxed);
            } else if !self.is_removal_reported.load(Ordering::Relaxed) && self.is_unlisted_by_peers().await {
                tracing::warn!("the other nodes no longer list this node as a member of the cluster");
                self.is_removal_reported.store(true, Ordering::Relaxed);
            }
        }
        .boxed()
    }

    fn knows_a_leader(&self) -> bool {
        self.groups.iter().any(|group| group.has_live_leader())
    }

    /// Asks the other nodes for their membership of partition 0, and returns whether the newest one lacks this node.
    async fn is_unlisted_by_peers(self: &Arc<Self>) -> bool {
        if self.groups.iter().all(|group| group.running_replica().is_err()) {
            return false;
        }
        let partition_zero = &self.groups[0];
        let members = self.members();
        let others = members.iter().filter(|member| member.node != self.id());
        let views = join_all(others.map(|member| self.fetch_partition_zero_view(member))).await;
        let theirs = views.into_iter().flatten().map(|view| view.membership);
        let Some(newest) = theirs.max_by_key(|membership| *membership.log_id()) else { return false };
        if partition_zero.best_known_membership().is_some_and(|own| own.log_id() > newest.log_id()) {
            return false;
        }
        match partition_zero.running_replica() {
            // Another machine may have replaced this one under the same node id.
            Ok(replica) => newest.get_node(&replica.id).is_none(),
            // A membership lists the ids of replicas, although openraft calls them nodes.
            Err(_) => newest.nodes().all(|(id, _)| node_of_replica(*id) != self.id()),
        }
    }

    async fn fetch_partition_zero_view(self: &Arc<Self>, member: &Member) -> Option<KnownLeaderAndMembers> {
        // Asks for the member's view of partition 0. The `true` only fills the Protobuf field.
        let reply = self.send_admin_request(member, 0, Action::Describe(true), REPLY_TIMEOUT).await.ok()?;
        KnownLeaderAndMembers::try_from(reply.group?).ok()
    }
}

/// Checks for a removal until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let checks = async {
        loop {
            node.ticker.wait_for_tick(CHECK_INTERVAL).await;
            node.refresh_is_removed().await;
        }
    };
    node.shutdown_token.run_until_cancelled(checks).await;
}
