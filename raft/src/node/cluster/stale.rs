//! Deletes replicas that are not members of their group: those that missed their removal, and those whose move was
//! interrupted before they were added.
//!
//! Leaders announce the members of their groups in [hints](crate::node::leaders::hints). If a hint lacks the local
//! replica, this node asks the leader to confirm that before it deletes the replica. A node that was removed from the
//! whole cluster gets no hints, and keeps its data.

use std::sync::Arc;
use std::time::Duration;

use crate::error::GroupChangeError;
use crate::group::{GroupInner, require_leading_replica_and_metrics};
use crate::node::cluster::membership;
use crate::node::host::NodeInner;
use crate::status::Health;
use crate::types::Member;
use crate::wire::admin_reply::Result as AdminResult;
use crate::wire::admin_request::Action;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Deletes stale replicas until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    while node.shutdown_token.run_until_cancelled(node.ticker.wait_for_tick(CHECK_INTERVAL)).await.is_some() {
        for group in &node.groups {
            let Some((replica_id, leader)) = unlisted_replica(&node, group) else { continue };
            // A leader may create a replica with the same id right after its answer. The lock orders that after the
            // deletion.
            let guard = node.replica_open_close_lock.lock().await;
            let request =
                node.send_admin_request(&leader, group.partition, Action::IsMember(replica_id), REPLY_TIMEOUT);
            let Some(reply) = node.shutdown_token.run_until_cancelled(request).await else { return };
            if reply.is_ok_and(|reply| reply.has_result(AdminResult::No))
                && let Err(error) = node.delete_replica_locked(&guard, group, replica_id).await
            {
                tracing::warn!(partition = group.partition, %error, "cannot delete a removed replica");
            }
        }
    }
}

/// Returns the id of the replica on this node and the group's leader, if the leader does not list that replica.
fn unlisted_replica(node: &NodeInner, group: &GroupInner) -> Option<(u64, Member)> {
    let hint = group.fresh_leader_hint()?;
    let replica_id = match group.health() {
        Health::Running => group.running_replica().ok()?.id,
        // The partition's file `CURRENT` names the replica that its directory holds.
        Health::Halted(_) => node.group_dir(group.partition).read_current_file().ok()??.replica_id,
        Health::NoReplica | Health::Rebuilding | Health::Stopped => return None,
    };
    let leader = Member::from(hint.leader()?);
    hint.membership.get_node(&replica_id).is_none().then_some((replica_id, leader))
}

/// Handles [`Action::IsMember`]. The answer `false` is final: the replica has no part in the group.
pub(crate) async fn is_member(group: &GroupInner, replica_id: u64) -> Result<bool, GroupChangeError> {
    // While this lock is held, a new replica may exist that is about to become a member, so `false` would not be final.
    let _guard = group.replica_joining_lock.try_lock().map_err(|_| GroupChangeError::Busy)?;
    membership::confirm_leadership(group).await?;
    let (_, raft_metrics) = require_leading_replica_and_metrics(group)?;
    let memberships = [&raft_metrics.membership_config, &raft_metrics.committed_membership_config];
    Ok(memberships.iter().any(|membership| membership.get_node(&replica_id).is_some()))
}
