//! Ends the leadership of this node in one group, by a transfer or by a restart.

use std::sync::atomic::Ordering;

use openraft::RaftMetrics;

use crate::error::GroupChangeError;
use crate::group::{GroupInner, has_replied_recently, require_leading_replica_and_metrics};
use crate::metrics;
use crate::types::{Member, TypeConfig, is_elected_leader, matched_index};

/// Most entries that a transfer target may lag behind. The group has no leader while the target catches up.
const LAG_MAX: u64 = 16;

/// Returns the followers that could take over at once, each with its lag, smallest lag first.
pub(crate) fn transfer_candidates_by_lag(
    group: &GroupInner,
    raft_metrics: &RaftMetrics<TypeConfig>,
) -> Vec<(u64, Member)> {
    let membership = raft_metrics.membership_config.membership();
    if membership.get_joint_config().len() > 1 {
        // Do not transfer during a membership change.
        return Vec::new();
    }
    let last = raft_metrics.last_log_index.unwrap_or(0);
    let lag = |id: &u64| last.saturating_sub(matched_index(raft_metrics, *id).unwrap_or(0));
    let mut candidates: Vec<(u64, Member)> = membership
        .voter_ids()
        .filter(|id| *id != raft_metrics.id && has_replied_recently(group, raft_metrics, *id) && lag(id) <= LAG_MAX)
        .filter_map(|id| Some((lag(&id), membership.get_node(&id)?.clone())))
        .collect();
    candidates.sort_by_key(|(lag, member)| (*lag, member.node));
    candidates
}

/// Transfers leadership to the replica on node `to` and waits until it leads.
pub(crate) async fn transfer_leadership(group: &GroupInner, to: u64) -> Result<(), GroupChangeError> {
    let (replica, raft_metrics) = require_leading_replica_and_metrics(group)?;
    let membership = raft_metrics.membership_config.membership();
    let target = membership.voter_ids().find(|id| {
        let member = membership.get_node(id);
        member.is_some_and(|member| member.node == to)
    });
    let target = target.ok_or(GroupChangeError::UnknownNode(to))?;
    if target == raft_metrics.id {
        return Ok(());
    }
    if !transfer_candidates_by_lag(group, &raft_metrics).iter().any(|(_, member)| member.node == to) {
        return Err(GroupChangeError::Refused(format!(
            "node {to} is not ready to lead: it is more than {LAG_MAX} entries behind, does not respond, or is still becoming a voter"
        )));
    }
    group.last_transfer_term.fetch_max(raft_metrics.vote.leader_id.term, Ordering::SeqCst);
    // `trigger()` is openraft's handle for manual actions, and has nothing to do with the scheduler's triggers. The
    // gate closes when the replica stops, so that no call reaches a stopped openraft task.
    let started = replica.core_shutdown_gate.run_unless_closed(replica.raft.trigger().transfer_leader(target)).await;
    started.map_err(|e| GroupChangeError::Unavailable(e.to_string()))?;
    let mut leadership = group.leadership.subscribe();
    // Twice the longest election timeout.
    let transfer_timeout = group.timing.election_max * 2;
    let target_leads = leadership.wait_for(|current| current.leader.as_ref().is_some_and(|leader| leader.node == to));
    let has_succeeded = tokio::time::timeout(transfer_timeout, target_leads).await.is_ok_and(|outcome| outcome.is_ok());
    metrics::count_leadership_transfer(group.partition, has_succeeded);
    if !has_succeeded {
        // A transfer is never cancelled. The old leader accepts no writes and sends no heartbeats until the other
        // replicas elect a leader, which takes one election timeout.
        return Err(GroupChangeError::TimedOut(format!(
            "node {to} did not become the leader within {transfer_timeout:?}"
        )));
    }
    tracing::info!(partition = group.partition, node = to, "transferred leadership");
    Ok(())
}

/// Restarts the replica if it leads in `term`. openraft cannot step down, but a restarted replica is never the leader.
pub(crate) async fn end_term_by_restart(group: &GroupInner, term: u64) -> Result<(), GroupChangeError> {
    let replica = group.running_replica().map_err(GroupChangeError::Unavailable)?;
    let raft_metrics = replica.raft_metrics();
    if is_elected_leader(&raft_metrics) && raft_metrics.vote.leader_id.term == term {
        tracing::warn!(partition = group.partition, term, "restarting the replica to end its term");
        // The replica's supervisor task notices that openraft has stopped, and reopens the replica.
        replica.stop_openraft_core().await;
    }
    Ok(())
}
