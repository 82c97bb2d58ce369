//! Membership changes. They run one at a time, and each applies only if the membership has not changed since it was
//! planned.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition, RaftMetrics};

use crate::error::{GroupChangeError, ReadError};
use crate::group::transfer::transfer_leadership;
use crate::group::{GroupInner, has_replied_recently, require_leading_replica_and_metrics};
use crate::node::admin;
use crate::node::host::NodeInner;
use crate::node::leaders::balance;
use crate::replica::RunningReplica;
use crate::types::{Leader, Member, TypeConfig, node_of_replica, replica_id};
use crate::wire::admin_request::Action;
use crate::{crash, metrics, wire};

/// Timeout for committing one membership entry.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Confirms with a majority that this node leads the group.
pub(crate) async fn confirm_leadership(group: &GroupInner) -> Result<(), GroupChangeError> {
    group.read_barrier().await.map(drop).map_err(|error| match error {
        ReadError::NotLeader { leader } => GroupChangeError::NotLeader { leader },
        ReadError::NoQuorum | ReadError::Unavailable { .. } | ReadError::ShuttingDown => {
            GroupChangeError::Unavailable(format!("partition {}: {error}", group.partition))
        }
    })
}

fn map_write_error<T>(
    outcome: Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>,
) -> Result<T, GroupChangeError> {
    outcome.map_err(|e| match e {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            GroupChangeError::NotLeader { leader: forward.leader_node.map(Leader::from) }
        }
        // A new leader has not committed an entry yet. The caller retries, as during an election.
        RaftError::APIError(ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(
            _,
        ))) => GroupChangeError::NotLeader { leader: None },
        RaftError::APIError(
            ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)),
        ) => GroupChangeError::Busy,
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => {
            GroupChangeError::TimedOut("the leader changed during the operation".into())
        }
        RaftError::APIError(other) => GroupChangeError::Refused(other.to_string()),
        RaftError::Fatal(fatal) => GroupChangeError::Unavailable(fatal.to_string()),
    })
}

async fn with_timeout<T>(what: &str, limit: Duration, work: impl Future<Output = T>) -> Result<T, GroupChangeError> {
    tokio::time::timeout(limit, work)
        .await
        .map_err(|_| GroupChangeError::TimedOut(format!("{what} took more than {limit:?}")))
}

/// Changes the membership if it is still the one in `raft_metrics`. Replicas that lose their vote leave the group.
pub(crate) async fn change(
    replica: &RunningReplica,
    raft_metrics: &RaftMetrics<TypeConfig>,
    members: ChangeMembers<u64, Member>,
) -> Result<(), GroupChangeError> {
    change_with_optional_demotion(replica, raft_metrics, members, false).await
}

/// Like [`change`]. With `demote_to_learners`, the replicas that lose their vote stay as learners.
pub(crate) async fn change_with_optional_demotion(
    replica: &RunningReplica,
    raft_metrics: &RaftMetrics<TypeConfig>,
    members: ChangeMembers<u64, Member>,
    demote_to_learners: bool,
) -> Result<(), GroupChangeError> {
    let precondition =
        Precondition::LastMembershipLogId { last_membership_log_id: *raft_metrics.membership_config.log_id() };
    let wait = replica.raft.wait(Some(COMMIT_TIMEOUT));
    let change = async {
        let mut change =
            std::pin::pin!(replica.core_shutdown_gate.run_unless_closed(replica.raft.change_membership_if(
                members,
                demote_to_learners,
                [precondition]
            )));
        // Only in tests that crash the node in Raft's joint state, in which both the old and the new voters decide.
        if crash::is_armed("move-joint") {
            // openraft leaves the joint state only when `change` is polled again.
            let joint = wait.metrics(|m| m.membership_config.get_joint_config().len() > 1, "a joint membership");
            tokio::select! {
                biased;
                Ok(_) = joint => crash::point_during_move("move-joint").await,
                outcome = &mut change => return outcome,
            }
        }
        change.await
    };
    let change_log_id =
        Some(map_write_error(with_timeout("committing the membership change", COMMIT_TIMEOUT, change).await?)?.log_id);
    // The next step is planned from the metrics.
    let _ = wait.metrics(|m| *m.membership_config.log_id() >= change_log_id, "the new membership").await;
    Ok(())
}

/// Returns the id of the member's replica, if it has one. Fails if that node is a member at another address.
pub(crate) fn find_replica_id(
    raft_metrics: &RaftMetrics<TypeConfig>,
    member: &Member,
) -> Result<Option<u64>, GroupChangeError> {
    match raft_metrics.membership_config.nodes().find(|(_, listed)| listed.node == member.node) {
        Some((_, listed)) if listed.peer_endpoint != member.peer_endpoint => Err(GroupChangeError::Refused(format!(
            "node {} is already a member at {}; remove it before adding it at {}",
            member.node, listed.peer_endpoint, member.peer_endpoint
        ))),
        found => Ok(found.map(|(id, _)| *id)),
    }
}

/// Adds a node as a learner, waits until it has caught up, and promotes it to voter. This node must lead the group.
pub(crate) async fn add_voter(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    member: Member,
) -> Result<(), GroupChangeError> {
    let _guard = group.membership_lock.try_lock().map_err(|_| GroupChangeError::Busy)?;
    let (_, raft_metrics) = require_leading_replica_and_metrics(group)?;
    let membership = raft_metrics.membership_config.membership();
    // Two sets of voters (the joint state) mean that another change is unfinished.
    if membership.get_joint_config().len() > 1 {
        return Err(GroupChangeError::Busy);
    }
    let id = match find_replica_id(&raft_metrics, &member)? {
        Some(id) if membership.voter_ids().any(|voter| voter == id) => return Ok(()),
        Some(id) => id,
        None => {
            // Override any address that the new member announced during an earlier membership.
            node.record_announced_address(member.clone());
            add_learner(node, group, &member).await?
        }
    };
    super::moves::wait_for_catch_up(node, group, &member, id).await?;
    let (replica, raft_metrics) = require_leading_replica_and_metrics(group)?;
    change(&replica, &raft_metrics, ChangeMembers::AddVoterIds([id].into())).await?;
    tracing::info!(partition = group.partition, node = member.node, "promoted a node to voter");
    Ok(())
}

/// Creates an empty replica on a node, adds it to the group as a learner, and returns its id.
///
/// A replica id consists of the node id and a sequence number, and must not be reused. The sequence number is the next
/// log index. No earlier replica has it, because each got a number no higher than the index of the entry that added it.
/// Only the low 32 bits fit, so an id repeats only if the same node was added exactly a multiple of 2^32 entries ago.
pub(crate) async fn add_learner(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    member: &Member,
) -> Result<u64, GroupChangeError> {
    let _guard = group.replica_joining_lock.lock().await;
    let (replica, raft_metrics) = require_leading_replica_and_metrics(group)?;
    let sequence = (raft_metrics.last_log_index.unwrap_or(0) + 1) & u64::from(u32::MAX);
    let id = replica_id(member.node, sequence as u32);
    let create_replica = wire::AdminRequest { term: raft_metrics.current_term, ..Action::Create(id).into() };
    let reply = node.send_admin_request(member, group.partition, create_replica, COMMIT_TIMEOUT).await;
    let reply = reply.map_err(|error| GroupChangeError::no_response(member.node, &error))?;
    admin::reply_to_result(Ok(reply))?;
    crash::point_during_move("move-created").await;
    change(&replica, &raft_metrics, ChangeMembers::AddNodes([(id, member.clone())].into())).await?;
    Ok(id)
}

/// Removes a node from the group, which this node must lead. Succeeds if the node is not a member.
pub(crate) async fn remove_node(
    node: &Arc<NodeInner>,
    group: &Arc<GroupInner>,
    leaving_node: u64,
) -> Result<(), GroupChangeError> {
    let _guard = group.membership_lock.try_lock().map_err(|_| GroupChangeError::Busy)?;
    let (replica, raft_metrics) = require_leading_replica_and_metrics(group)?;
    let membership = raft_metrics.membership_config.membership();
    if membership.get_joint_config().len() > 1 {
        return Err(GroupChangeError::Busy);
    }
    let leaving = membership.nodes().filter(|(id, _)| node_of_replica(**id) == leaving_node);
    let leaving: Vec<(u64, Member)> = leaving.map(|(id, m)| (*id, m.clone())).collect();
    let ids: BTreeSet<u64> = leaving.iter().map(|(id, _)| *id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let remaining_voters: BTreeSet<u64> = membership.voter_ids().filter(|voter| !ids.contains(voter)).collect();
    if remaining_voters.is_empty() {
        return Err(GroupChangeError::Refused("it is the last voter".into()));
    }
    let alive = remaining_voters.iter().filter(|id| has_replied_recently(group, &raft_metrics, **id)).count();
    if alive * 2 <= remaining_voters.len() {
        return Err(GroupChangeError::Refused(format!(
            "only {alive} of the {} remaining voters respond, which is not a majority",
            remaining_voters.len()
        )));
    }
    if ids.contains(&raft_metrics.id) {
        // A leader that removed itself would keep leading as a non-voter. Transfer first, and let the next leader
        // remove it.
        let target = balance::best_successor(node, group, &raft_metrics).await;
        let target = target.ok_or_else(|| GroupChangeError::Refused("no other voter is ready to lead".into()))?;
        transfer_leadership(group, target.node).await?;
        return Err(GroupChangeError::NotLeader { leader: Some(Leader::from(target)) });
    }
    let voters: BTreeSet<u64> = membership.voter_ids().filter(|voter| ids.contains(voter)).collect();
    let members = if voters.is_empty() { ChangeMembers::RemoveNodes(ids) } else { ChangeMembers::RemoveVoters(voters) };
    change(&replica, &raft_metrics, members).await?;
    tracing::info!(partition = group.partition, node = leaving_node, "a node was removed");
    metrics::reset_follower_lag(group.partition, leaving_node);
    for (id, member) in leaving {
        // Best effort: the group rejects a removed replica even if it misses this request.
        let sender = node.clone();
        let partition = group.partition;
        node.spawn(async move {
            let reply = sender.send_admin_request(&member, partition, Action::Destroy(id), COMMIT_TIMEOUT).await;
            if let Err(error) = reply {
                tracing::warn!(partition, node = member.node, %error, "cannot notify a removed node");
            }
        });
    }
    Ok(())
}

/// Finishes a membership change that an earlier leader left in the joint state, unless another change is running.
pub(crate) async fn finish_interrupted_change(group: &GroupInner) {
    let Ok(_guard) = group.membership_lock.try_lock() else { return };
    match leave_joint_consensus(group).await {
        Ok(()) | Err(GroupChangeError::Busy | GroupChangeError::NotLeader { .. }) => {}
        Err(error) => {
            tracing::warn!(partition = group.partition, %error, "cannot finish the interrupted membership change");
        }
    }
}

/// Leaves the joint state, if the group is in it. The caller holds `membership_lock`.
pub(crate) async fn leave_joint_consensus(group: &GroupInner) -> Result<(), GroupChangeError> {
    let (replica, raft_metrics) = require_leading_replica_and_metrics(group)?;
    let effective = &raft_metrics.membership_config;
    let [_, last] = effective.membership().get_joint_config().as_slice() else { return Ok(()) };
    if effective.log_id() != raft_metrics.committed_membership_config.log_id() {
        return Err(GroupChangeError::Busy);
    }
    tracing::warn!(partition = group.partition, voters = ?last, "finishing an interrupted membership change");
    // The joint state does not show whether a node was to leave the cluster or only to lose its vote. It stays a member
    // of partition 0, and a repeated removal finishes the job.
    change_with_optional_demotion(
        &replica,
        &raft_metrics,
        ChangeMembers::ReplaceAllVoters(last.clone()),
        group.partition == 0,
    )
    .await
}
