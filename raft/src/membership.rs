//! Membership changes. They run one at a time, and each applies only if the membership has not changed since it was
//! planned.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition, RaftMetrics};

use crate::admin;
use crate::balance;
use crate::error::ChangeError;
use crate::group::{GroupInner, Leader, leads, since};
use crate::host::NodeInner;
use crate::replica::Replica;
use crate::types::{Member, TypeConfig, node_of, replica_id};
use crate::wire::order::Order;

/// How long a new replica may take to catch up, including a snapshot.
const CATCH_UP: Duration = Duration::from_secs(600);

/// Timeout for committing one membership entry.
const AGREE: Duration = Duration::from_secs(10);

/// A learner is promoted to voter when it is at most this many entries behind.
const LAG_MAX: u64 = 64;

/// Returns the replica and its metrics if this node leads the group.
pub(crate) fn led(group: &GroupInner) -> Result<(Arc<Replica>, RaftMetrics<TypeConfig>), ChangeError> {
    let replica = group.replica().map_err(ChangeError::Unavailable)?;
    let raft_metrics = replica.raft_metrics();
    if leads(&raft_metrics) {
        return Ok((replica, raft_metrics));
    }
    let membership = raft_metrics.membership_config.membership();
    let leader = raft_metrics.current_leader.filter(|id| *id != raft_metrics.id);
    let leader = leader.and_then(|id| membership.get_node(&id)).cloned();
    Err(ChangeError::NotLeader { leader: leader.map(Leader::from) })
}

fn changed<T>(outcome: Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>) -> Result<T, ChangeError> {
    outcome.map_err(|e| match e {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            ChangeError::NotLeader { leader: forward.leader_node.map(Leader::from) }
        }
        RaftError::APIError(
            ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)),
        ) => ChangeError::Busy,
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => {
            ChangeError::TimedOut("the leader changed during the operation".into())
        }
        RaftError::APIError(other) => ChangeError::Refused(other.to_string()),
        RaftError::Fatal(fatal) => ChangeError::Unavailable(fatal.to_string()),
    })
}

async fn in_time<T>(what: &str, limit: Duration, work: impl Future<Output = T>) -> Result<T, ChangeError> {
    tokio::time::timeout(limit, work)
        .await
        .map_err(|_| ChangeError::TimedOut(format!("{what} took more than {limit:?}")))
}

/// Changes the membership if it is still the one in `raft_metrics`.
pub(crate) async fn change(
    replica: &Replica,
    raft_metrics: &RaftMetrics<TypeConfig>,
    members: ChangeMembers<u64, Member>,
) -> Result<(), ChangeError> {
    let guard = Precondition::LastMembershipLogId { last_membership_log_id: *raft_metrics.membership_config.log_id() };
    let change = replica.raft.change_membership_if(members, false, [guard]);
    changed(in_time("committing the membership change", AGREE, change).await?)?;
    Ok(())
}

/// Adds a node as a learner, waits until it has caught up, and promotes it to voter. This node must lead the group.
pub(crate) async fn add(node: &Arc<NodeInner>, group: &GroupInner, member: Member) -> Result<(), ChangeError> {
    let _turn = group.changing.try_lock().map_err(|_| ChangeError::Busy)?;
    let (replica, raft_metrics) = led(group)?;
    let membership = raft_metrics.membership_config.membership();
    if membership.get_joint_config().len() > 1 {
        return Err(ChangeError::Busy);
    }
    let present = membership.nodes().find(|(_, m)| m.node == member.node);
    let present = present.map(|(id, known)| (*id, known.clone()));
    let id = match present {
        Some((_, known)) if known.peer_endpoint != member.peer_endpoint => {
            return Err(ChangeError::Refused(format!(
                "node {} is already a member at {}; remove it before adding it at {}",
                member.node, known.peer_endpoint, member.peer_endpoint
            )));
        }
        Some((id, _)) if membership.voter_ids().any(|voter| voter == id) => return Ok(()),
        Some((id, _)) => id,
        None => {
            // Override any announcement from an earlier membership of this node.
            node.note_address(member.clone());
            let id = begin(node, group, &raft_metrics, &member).await?;
            let add = replica.raft.add_learner(id, member.clone(), false);
            changed(in_time("adding a learner", AGREE, add).await?)?;
            id
        }
    };
    let wait = replica.raft.wait(Some(CATCH_UP));
    let caught_up = wait.metrics(
        |m| {
            let matched = m.replication.as_ref().and_then(|r| *r.get(&id)?);
            let lag = m.last_log_index.unwrap_or(0).saturating_sub(matched.map_or(0, |m| m.index));
            !leads(m) || (matched.is_some() && lag <= LAG_MAX)
        },
        "a learner catches up",
    );
    caught_up.await.map_err(|e| ChangeError::TimedOut(e.to_string()))?;
    let (replica, raft_metrics) = led(group)?;
    change(&replica, &raft_metrics, ChangeMembers::AddVoterIds([id].into())).await?;
    tracing::info!(partition = group.partition, node = member.node, "promoted a node to voter");
    Ok(())
}

/// Creates an empty replica on a node and returns its id.
///
/// Its sequence number is the next log index. No earlier replica has it, because each got a number no higher than the
/// index of the entry that added it. Only the low 32 bits fit, so an id repeats only if the same node was added exactly
/// a multiple of 2^32 entries ago.
async fn begin(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    raft_metrics: &RaftMetrics<TypeConfig>,
    member: &Member,
) -> Result<u64, ChangeError> {
    let sequence = (raft_metrics.last_log_index.unwrap_or(0) + 1) & u64::from(u32::MAX);
    let id = replica_id(member.node, sequence as u32);
    let reply = node.send_order(member, group.partition, Order::Create(id), AGREE).await;
    admin::outcome(reply)?;
    Ok(id)
}

/// Removes a node from the group, which this node must lead. Succeeds if the node is not a member.
pub(crate) async fn remove(node: &Arc<NodeInner>, group: &Arc<GroupInner>, gone: u64) -> Result<(), ChangeError> {
    let _turn = group.changing.try_lock().map_err(|_| ChangeError::Busy)?;
    let (replica, raft_metrics) = led(group)?;
    let membership = raft_metrics.membership_config.membership();
    if membership.get_joint_config().len() > 1 {
        return Err(ChangeError::Busy);
    }
    let leaving = membership.nodes().filter(|(id, _)| node_of(**id) == gone);
    let leaving: Vec<(u64, Member)> = leaving.map(|(id, m)| (*id, m.clone())).collect();
    let ids: BTreeSet<u64> = leaving.iter().map(|(id, _)| *id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let left: BTreeSet<u64> = membership.voter_ids().filter(|v| !ids.contains(v)).collect();
    if left.is_empty() {
        return Err(ChangeError::Refused("it is the last voter".into()));
    }
    let alive = left.iter().filter(|id| is_alive(group, &raft_metrics, **id)).count();
    if alive * 2 <= left.len() {
        return Err(ChangeError::Refused(format!(
            "only {alive} of the {} remaining voters respond, which is not a majority",
            left.len()
        )));
    }
    if ids.contains(&raft_metrics.id) {
        // A leader that removed itself would keep leading as a non-voter. Transfer first, and let the next leader
        // remove it.
        let target = balance::best_target(node, group, &raft_metrics).await;
        let target = target.ok_or_else(|| ChangeError::Refused("no other voter is ready to lead".into()))?;
        balance::transfer(group, target.node).await?;
        return Err(ChangeError::NotLeader { leader: Some(Leader::from(target)) });
    }
    let voters: BTreeSet<u64> = membership.voter_ids().filter(|v| ids.contains(v)).collect();
    let members = if voters.is_empty() { ChangeMembers::RemoveNodes(ids) } else { ChangeMembers::RemoveVoters(voters) };
    change(&replica, &raft_metrics, members).await?;
    tracing::info!(partition = group.partition, node = gone, "a node was removed");
    for (id, member) in leaving {
        // Best effort: the group rejects a removed replica even if it misses this request.
        let (node_, partition) = (node.clone(), group.partition);
        node.tasks.spawn(async move {
            let told = node_.send_order(&member, partition, Order::Destroy(id), AGREE).await;
            if let Err(error) = told {
                tracing::warn!(partition, node = member.node, %error, "cannot notify a removed node");
            }
        });
    }
    Ok(())
}

/// Returns whether a replica replied to its leader within the last two election timeouts.
pub(crate) fn is_alive(group: &GroupInner, raft_metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    let heard = raft_metrics.heartbeat.as_ref().and_then(|all| all.get(&id)?.as_ref());
    id == raft_metrics.id || heard.is_some_and(|at| since(at) < group.timing.election_max * 2)
}

/// Finishes a membership change that an earlier leader left in the joint state.
pub(crate) async fn finish_joint(group: &GroupInner) {
    let Ok(_turn) = group.changing.try_lock() else { return };
    let Ok((replica, raft_metrics)) = led(group) else { return };
    let effective = &raft_metrics.membership_config;
    if effective.log_id() != raft_metrics.committed_membership_config.log_id() {
        return;
    }
    let [_, last] = effective.membership().get_joint_config().as_slice() else {
        return;
    };
    tracing::warn!(partition = group.partition, voters = ?last, "finishing an interrupted membership change");
    let members = ChangeMembers::ReplaceAllVoters(last.clone());
    if let Err(error) = change(&replica, &raft_metrics, members).await {
        tracing::warn!(partition = group.partition, %error, "cannot finish the interrupted membership change");
    }
}
