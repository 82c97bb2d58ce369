//! Gives an id to a running cluster that has none. The id 0 means none.
//!
//! The leader of partition 0 chooses it when every member has replied that it has none, and the others copy it from
//! that leader.
//!
//! Two leaders must not choose different ids. So a leader confirms its term after the last reply. From then until it
//! has stored the id, its own replies have `cluster_id: None` instead of `Some(0)`, which makes any other leader try
//! again later. A later leader therefore finds the chosen id, unless the node that chose it is no longer a member. In
//! that case no node copies it from that node either.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::RaftMetrics;

use crate::group::require_leading_replica_and_metrics;
use crate::node::cluster::membership;
use crate::node::host::NodeInner;
use crate::runtime::concurrent::join_all;
use crate::types::{Member, TypeConfig};
use crate::wire::AdminReply;
use crate::wire::admin_reply::Result as AdminResult;
use crate::wire::admin_request::Action;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    while node.shutdown_token.run_until_cancelled(tokio::time::sleep(RETRY_INTERVAL)).await.is_some() {
        if node.cluster_id.get() != 0 || node.groups[0].running_replica().is_err() {
            continue;
        }
        let found = match require_leading_replica_and_metrics(&node.groups[0]) {
            Ok((_, raft_metrics)) => find_or_choose_id(&node, &raft_metrics).await,
            Err(_) => fetch_id_from_leader(&node).await,
        };
        // `false`: this node did not get the id as an initial member, during a bootstrap.
        if let Some(Err(error)) = found.map(|id| node.cluster_id.store_durably(id, false)) {
            tracing::warn!(%error, "cannot store the id of the cluster");
        }
        node.cluster_id.is_choosing_id.store(false, Ordering::SeqCst);
    }
}

async fn fetch_id_from_leader(node: &Arc<NodeInner>) -> Option<u64> {
    let reply = request_partition_zero_view(node, &node.groups[0].leader()?.into()).await?;
    reply.cluster_id.filter(|id| *id != 0 && reply.has_result(AdminResult::Ok))
}

async fn find_or_choose_id(node: &Arc<NodeInner>, raft_metrics: &RaftMetrics<TypeConfig>) -> Option<u64> {
    // Ask the members of the committed membership too, because a removal that is not committed may be undone.
    let all = raft_metrics.committed_membership_config.nodes().chain(raft_metrics.membership_config.nodes());
    let others: BTreeMap<u64, &Member> =
        all.map(|(_, member)| (member.node, member)).filter(|(id, _)| *id != node.id()).collect();
    let replies = join_all(others.values().map(|member| request_partition_zero_view(node, member))).await;
    // A member without partition 0 may be an initial member that is about to choose the id. It counts as `None`
    // (unknown), like a member that does not reply.
    let ids = replies.into_iter().map(|reply| reply.filter(|reply| reply.group.is_some())?.cluster_id);
    let ids: Vec<Option<u64>> = ids.collect();
    if let Some(id) = ids.iter().flatten().find(|id| **id != 0) {
        return Some(*id);
    }
    if ids.contains(&None) {
        return None;
    }
    node.cluster_id.is_choosing_id.store(true, Ordering::SeqCst);
    node.shutdown_token.run_until_cancelled(membership::confirm_leadership(&node.groups[0])).await?.ok()?;
    let (_, latest_metrics) = require_leading_replica_and_metrics(&node.groups[0]).ok()?;
    (latest_metrics.current_term == raft_metrics.current_term).then(super::random_nonzero_id)
}

/// Asks a member about partition 0. The reply carries the member's cluster id, and its result is `Ok` only if the
/// member is the confirmed leader. The value in `Describe` is ignored.
async fn request_partition_zero_view(node: &Arc<NodeInner>, member: &Member) -> Option<AdminReply> {
    node.shutdown_token
        .run_until_cancelled(node.send_admin_request(member, 0, Action::Describe(true), REPLY_TIMEOUT))
        .await?
        .ok()
}
