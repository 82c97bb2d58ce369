//! Moves the replicas of a partition to other nodes.
//!
//! The leader creates the new replicas, adds them as learners and waits until they have caught up. If it is leaving, it
//! then transfers leadership. One membership change replaces the voters, and the former ones are deleted. No step is
//! recorded outside the membership, so any leader can continue an interrupted move.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::{ChangeMembers, RaftMetrics};
use tokio::sync::MutexGuard;

use crate::error::GroupChangeError;
use crate::group::transfer::{transfer_candidates_by_lag, transfer_leadership};
use crate::group::{GroupInner, has_replied_recently, require_leading_replica_and_metrics};
use crate::node::admin;
use crate::node::cluster::membership::{self, COMMIT_TIMEOUT};
use crate::node::host::NodeInner;
use crate::node::leaders::balance;
use crate::runtime::concurrent::join_all;
use crate::types::{Leader, Member, TypeConfig, has_caught_up, is_elected_leader, node_of_replica};
use crate::wire::admin_reply::Result as AdminResult;
use crate::wire::admin_request::Action;
use crate::{crash, metrics, wire};

/// Timeout of a small request, and the interval at which the leader checks that a new replica still exists.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// How long one request waits for a new replica to catch up. Replication continues after that, and a repeated request
/// waits again.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a node may take to delete a stale replica that is in the way of a new one.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(5);

impl NodeInner {
    /// Asks the partition's leader to move the partition to the nodes `voters`.
    pub(crate) fn move_partition<'a>(
        self: &'a Arc<Self>,
        partition: u32,
        voters: &'a [u64],
    ) -> BoxFuture<'a, Result<(), GroupChangeError>> {
        async move {
            if voters.is_empty() || voters.iter().collect::<BTreeSet<_>>().len() != voters.len() {
                return Err(GroupChangeError::Refused(format!("voters: {voters:?} is empty or names a node twice")));
            }
            let mut members: Vec<wire::Member> = Vec::new();
            for voter in voters {
                members.push(self.await_member(*voter).await?.into());
            }
            // `Place` makes the leader call `set_voters`.
            self.send_to_leader(partition, Action::Place(wire::Members { members })).await
        }
        .boxed()
    }

    /// Adds a node to the cluster, as a learner of partition 0.
    pub(crate) fn add_node_as_learner(self: &Arc<Self>, member: Member) -> BoxFuture<'_, Result<(), GroupChangeError>> {
        async move {
            let node = member.node;
            self.send_to_leader(0, Action::Join(member.into())).await?;
            // Let the caller see the new member, unless this node lags.
            let _ = self.await_member(node).await;
            Ok(())
        }
        .boxed()
    }

    /// Returns a member. Waits briefly, because this node may not have the entry that added it yet.
    async fn await_member(&self, node: u64) -> Result<Member, GroupChangeError> {
        let started_at = Instant::now();
        loop {
            match self.member(node) {
                Some(member) => return Ok(member),
                None if started_at.elapsed() >= self.config.timing.election_max => {
                    return Err(GroupChangeError::UnknownNode(node));
                }
                None => tokio::time::sleep(self.config.timing.heartbeat / 10).await,
            }
        }
    }
}

/// Makes `member` a learner of the group, which this node must lead, and waits until it has caught up.
pub(crate) async fn join_as_learner(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    member: Member,
) -> Result<(), GroupChangeError> {
    let _guard = begin_change(group).await?;
    if membership::find_replica_id(&require_leading_replica_and_metrics(group)?.1, &member)?.is_none() {
        // If the node was a member before, the address that it announced then must not be used any more.
        node.record_announced_address(member.clone());
    }
    let id = ensure_replica(node, group, &member, Duration::ZERO).await?;
    wait_for_catch_up(node, group, &member, id).await
}

/// Makes exactly `wanted` the voters of the group, which this node must lead.
///
/// If this node is not among them, the result is [`GroupChangeError::NotLeader`] with the leader that must continue.
pub(crate) async fn set_voters(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    wanted: &[Member],
) -> Result<(), GroupChangeError> {
    let _guard = begin_change(group).await?;
    // Remove the learners that are not to become voters. Partition 0 keeps them, because every node has a replica of
    // it.
    if group.partition != 0 {
        let (_, raft_metrics) = require_leading_replica_and_metrics(group)?;
        let learners = raft_metrics.membership_config.membership().non_write_voter_ids();
        let unwanted: BTreeSet<u64> =
            learners.filter(|id| wanted.iter().all(|member| member.node != node_of_replica(*id))).collect();
        if !unwanted.is_empty() {
            change_members_and_delete_removed(node, group, ChangeMembers::RemoveNodes(unwanted)).await?;
        }
    }
    let mut replicas = Vec::new();
    for member in wanted {
        replicas.push((member, ensure_replica(node, group, member, CLEAN_UP_TIMEOUT).await?));
    }
    let voters: BTreeSet<u64> = replicas.iter().map(|(_, id)| *id).collect();
    let old_voters: BTreeSet<u64> =
        require_leading_replica_and_metrics(group)?.1.membership_config.voter_ids().collect();
    if old_voters == voters {
        return Ok(());
    }
    // Crash points let tests interrupt the move after each step.
    crash::point_during_move("move-admitted").await;
    for (member, id) in replicas {
        wait_for_catch_up(node, group, member, id).await?;
    }
    crash::point_during_move("move-caught-up").await;

    let (me, alive) = require_alive_majority(group, &voters).await?;
    if !voters.contains(&me) {
        if alive.is_disjoint(&old_voters) {
            // Only a voter can take over the leadership, and no responding voter stays. So promote the new voters
            // first.
            let with_me = voters.iter().copied().chain([me]).collect();
            change_members_and_delete_removed(node, group, ChangeMembers::ReplaceAllVoters(with_me)).await?;
        }
        let successor = transfer_to_new_voter(node, group, wanted).await?;
        crash::point_during_move("move-transferred").await;
        return Err(GroupChangeError::NotLeader { leader: Some(Leader::from(successor)) });
    }
    change_members_and_delete_removed(node, group, ChangeMembers::ReplaceAllVoters(voters)).await?;
    let nodes: Vec<u64> = wanted.iter().map(|member| member.node).collect();
    tracing::info!(partition = group.partition, voters = ?nodes, "moved a partition");
    Ok(())
}

/// Waits until no other change runs, confirms the leadership, and finishes a change that was left half done.
async fn begin_change(group: &GroupInner) -> Result<MutexGuard<'_, ()>, GroupChangeError> {
    require_leading_replica_and_metrics(group)?;
    let guard =
        tokio::time::timeout(COMMIT_TIMEOUT, group.membership_lock.lock()).await.map_err(|_| GroupChangeError::Busy)?;
    // A deposed leader must not create replicas: they would replace those that its successor has added.
    membership::confirm_leadership(group).await?;
    membership::leave_joint_consensus(group).await?;
    Ok(guard)
}

/// Returns the id of the member's replica, after adding one as a learner if there is none. Retries a rejected creation
/// for `retry_period`.
async fn ensure_replica(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    member: &Member,
    retry_period: Duration,
) -> Result<u64, GroupChangeError> {
    let (_, raft_metrics) = require_leading_replica_and_metrics(group)?;
    let membership = &raft_metrics.membership_config;
    let existing_id = membership.nodes().map(|(id, _)| *id).find(|id| node_of_replica(*id) == member.node);
    if let Some(id) = existing_id {
        if is_voter(&raft_metrics, id) || ask_whether_replica_exists(node, group, member, id).await? {
            return Ok(id);
        }
        // The learner has halted or lost its data.
        change_members_and_delete_removed(node, group, ChangeMembers::RemoveNodes([id].into())).await?;
    }
    let started_at = Instant::now();
    loop {
        match membership::add_learner(node, group, member).await {
            Err(GroupChangeError::Refused(_)) if started_at.elapsed() < retry_period => {}
            outcome => return outcome,
        }
        tokio::time::sleep(group.timing.heartbeat * 2).await;
    }
}

fn is_voter(raft_metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    raft_metrics.membership_config.voter_ids().any(|voter| voter == id)
}

async fn ask_whether_replica_exists(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    member: &Member,
    id: u64,
) -> Result<bool, GroupChangeError> {
    match node.send_admin_request(member, group.partition, Action::HasReplica(id), REQUEST_TIMEOUT).await {
        Ok(reply) if reply.has_result(AdminResult::No) => Ok(false),
        Ok(reply) => admin::reply_to_result(Ok(reply)).map(|()| true),
        Err(error) => Err(GroupChangeError::no_response(member.node, &error)),
    }
}

/// Waits until a learner has almost all entries. Returns at once for a voter.
///
/// If the learner cannot be filled from a snapshot, it is deleted, except in partition 0, which lists the members of
/// the cluster.
pub(crate) async fn wait_for_catch_up(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    member: &Member,
    id: u64,
) -> Result<(), GroupChangeError> {
    let started_at = Instant::now();
    let mut responded_at = Instant::now();
    // Forget earlier failures to send a snapshot to this learner.
    require_leading_replica_and_metrics(group)?.0.replicas_filling_from_snapshot.clear_failures(id);
    let is_done = |latest: &RaftMetrics<TypeConfig>| {
        is_voter(latest, id) || (has_caught_up(latest, id) && has_replied_recently(group, latest, id))
    };
    loop {
        let (replica, raft_metrics) = require_leading_replica_and_metrics(group)?;
        if is_done(&raft_metrics) {
            return Ok(());
        }
        let wait = replica.raft.wait(Some(REQUEST_TIMEOUT));
        if wait.metrics(|latest| !is_elected_leader(latest) || is_done(latest), "a learner catches up").await.is_ok() {
            return require_leading_replica_and_metrics(group).map(drop);
        }
        let replica_text = format!("the new replica of partition {} on node {}", group.partition, member.node);
        if let Some(reason) = replica.replicas_filling_from_snapshot.failure_reason(id) {
            if group.partition != 0 {
                change_members_and_delete_removed(node, group, ChangeMembers::RemoveNodes([id].into())).await?;
            }
            return Err(GroupChangeError::Permanent(format!("{replica_text} cannot be filled: {reason}")));
        }
        match ask_whether_replica_exists(node, group, member, id).await {
            Ok(true) => responded_at = Instant::now(),
            Ok(false) => return Err(GroupChangeError::Permanent(format!("{replica_text} has halted or is gone"))),
            Err(_) if responded_at.elapsed() < COMMIT_TIMEOUT => {}
            Err(_) => {
                return Err(GroupChangeError::TimedOut(format!(
                    "{replica_text} has not responded for {COMMIT_TIMEOUT:?}"
                )));
            }
        }
        if started_at.elapsed() >= CATCH_UP_TIMEOUT {
            return Err(GroupChangeError::TimedOut(format!(
                "{replica_text} is still being copied after {CATCH_UP_TIMEOUT:?}"
            )));
        }
    }
}

/// Returns this leader's id and those of `voters` that respond. Fails if they are not a majority.
async fn require_alive_majority(
    group: &GroupInner,
    voters: &BTreeSet<u64>,
) -> Result<(u64, BTreeSet<u64>), GroupChangeError> {
    let alive = |latest: &RaftMetrics<TypeConfig>| -> BTreeSet<u64> {
        voters.iter().copied().filter(|id| has_replied_recently(group, latest, *id)).collect()
    };
    // A new leader has not had a reply from every follower yet.
    let (replica, _) = require_leading_replica_and_metrics(group)?;
    let wait = replica.raft.wait(Some(group.timing.election_max));
    let _ = wait.metrics(|latest| alive(latest).len() == voters.len(), "the voters respond").await;
    let alive = alive(&require_leading_replica_and_metrics(group)?.1);
    if alive.len() * 2 <= voters.len() {
        let alive = alive.len();
        let all = voters.len();
        return Err(GroupChangeError::Refused(format!(
            "only {alive} of the {all} voters respond, which is not a majority"
        )));
    }
    Ok((replica.id, alive))
}

/// Transfers leadership to one of `wanted`. A node that avoids leadership gets it only if no other one is ready.
async fn transfer_to_new_voter(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    wanted: &[Member],
) -> Result<Member, GroupChangeError> {
    let started_at = Instant::now();
    while started_at.elapsed() < COMMIT_TIMEOUT {
        let (_, raft_metrics) = require_leading_replica_and_metrics(group)?;
        for (_, member) in transfer_candidates_by_lag(group, &raft_metrics) {
            let may_skip_consent = started_at.elapsed() >= group.timing.election_max * 2;
            let stays = wanted.iter().any(|wanted| wanted.node == member.node);
            if stays && (may_skip_consent || balance::agrees_to_lead(node, group, &member).await) {
                match transfer_leadership(group, member.node).await {
                    // It has fallen behind again.
                    Err(GroupChangeError::Refused(_)) => {}
                    outcome => return outcome.map(|()| member),
                }
            }
        }
        tokio::time::sleep(group.timing.heartbeat).await;
    }
    Err(GroupChangeError::TimedOut(format!("none of the new voters was ready to lead within {COMMIT_TIMEOUT:?}")))
}

/// Changes the membership, and deletes the replicas that it no longer has. In partition 0, a former voter stays as a
/// learner.
async fn change_members_and_delete_removed(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    members: ChangeMembers<u64, Member>,
) -> Result<(), GroupChangeError> {
    let (replica, before) = require_leading_replica_and_metrics(group)?;
    // The last argument decides whether the former voters stay as learners.
    membership::change_with_optional_demotion(&replica, &before, members, group.partition == 0).await?;
    crash::point_during_move("move-changed").await;
    let after = replica.raft_metrics().membership_config;
    let removed = before.membership_config.nodes().filter(|(id, _)| after.get_node(id).is_none());
    let removed: Vec<(u64, Member)> = removed.map(|(id, member)| (*id, member.clone())).collect();
    join_all(removed.into_iter().map(|(id, member)| delete_remote_replica(node, group.partition, id, member))).await;
    Ok(())
}

async fn delete_remote_replica(node: &Arc<NodeInner>, partition: u32, id: u64, member: Member) {
    metrics::reset_follower_lag(partition, member.node);
    if let Err(error) =
        admin::reply_to_result(node.send_admin_request(&member, partition, Action::Destroy(id), REQUEST_TIMEOUT).await)
    {
        tracing::info!(partition, node = member.node, %error, "a node will delete its removed replica later");
    }
}
