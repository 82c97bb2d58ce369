//! Leader placement: leadership transfer, balancing across nodes, and draining a node.
//!
//! A partition's **pin** is the node that an operator has chosen to lead it, or 0 for none.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::RaftMetrics;

use crate::error::GroupChangeError;
use crate::group::GroupInner;
use crate::group::transfer::{transfer_candidates_by_lag, transfer_leadership};
use crate::metrics;
use crate::node::cluster::membership;
use crate::node::host::NodeInner;
use crate::node::leaders::spread;
use crate::runtime::concurrent::join_all;
use crate::store::CompactionBacklog;
use crate::types::{Member, TypeConfig};
use crate::wire::admin_reply::Result as AdminResult;
use crate::wire::admin_request::Action;

/// How long a group must have had the same leader before the balancer moves it.
const LEADER_AGE_MIN: Duration = Duration::from_secs(5);

const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The maximum number of concurrent transfers. On an unhealthy node each may wait for a timeout, so they must not run
/// one after another.
const TRANSFERS_MAX: usize = 16;

/// Asks a member whether it agrees to lead the group.
pub(crate) async fn agrees_to_lead(node: &Arc<NodeInner>, group: &GroupInner, member: &Member) -> bool {
    // The value in `MayLead` is ignored.
    let reply = node.send_admin_request(member, group.partition, Action::MayLead(true), REQUEST_TIMEOUT).await;
    reply.is_ok_and(|reply| reply.has_result(AdminResult::Ok))
}

/// Returns the voter with the smallest lag that is ready and agrees to lead.
pub(crate) async fn best_successor(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    raft_metrics: &RaftMetrics<TypeConfig>,
) -> Option<Member> {
    for (_, member) in transfer_candidates_by_lag(group, raft_metrics) {
        if agrees_to_lead(node, group, &member).await {
            return Some(member);
        }
    }
    None
}

/// Transfers leadership of a group to its best other voter. Returns its partition if this node still leads it.
async fn transfer_to_best_voter(node: &Arc<NodeInner>, group: &GroupInner) -> Option<u32> {
    if let Some(member) = best_successor(node, group, &group.raft_metrics_if_leader()?).await {
        log_failed_transfer(group, transfer_leadership(group, member.node).await);
    }
    group.raft_metrics_if_leader().map(|_| group.partition)
}

/// Transfers leadership of every group that this node leads. Returns the partitions that it still leads.
pub(crate) async fn transfer_all_leaderships(node: &Arc<NodeInner>) -> Vec<u32> {
    let mut still_led = Vec::new();
    for groups in node.groups.chunks(TRANSFERS_MAX) {
        let transfers = groups.iter().map(|group| transfer_to_best_voter(node, group));
        still_led.extend(join_all(transfers).await.into_iter().flatten());
    }
    still_led
}

/// Drains this node before it stops, and waits as long as another voter may still take over. Returns the partitions
/// that this node still leads.
pub(crate) fn drain_before_shutdown(node: &Arc<NodeInner>) -> BoxFuture<'_, Vec<u32>> {
    async move {
        node.set_draining_leadership(true);
        let timing = &node.config.timing;
        let mut was_done = false;
        let mut successor_seen_at = Instant::now();
        loop {
            let still_led = transfer_all_leaderships(node).await;
            let groups = still_led.iter().map(|partition| &*node.groups[*partition as usize]);
            let transferable: Vec<_> = groups.filter(|group| !other_voters(node, group).is_empty()).collect();
            // This node may be winning an election right now, so two consecutive iterations must find nothing to
            // transfer.
            if transferable.is_empty() && was_done {
                return still_led;
            }
            was_done = transferable.is_empty();
            let successors = join_all(transferable.iter().map(|group| has_successor(node, group))).await;
            if successors.contains(&true) {
                successor_seen_at = Instant::now();
            } else if successor_seen_at.elapsed() >= timing.election_max * 2 {
                // That is long enough for a voter that has just started, or that was busy, to agree.
                return still_led;
            }
            tokio::time::sleep(timing.heartbeat).await;
        }
    }
    .boxed()
}

fn other_voters(node: &NodeInner, group: &GroupInner) -> Vec<Member> {
    let Some(membership) = group.best_known_membership() else { return Vec::new() };
    let voters = membership.voter_ids().filter_map(|id| membership.get_node(&id));
    voters.filter(|member| member.node != node.id()).cloned().collect()
}

/// Returns whether another voter agrees to lead, and enough voters respond to elect it. It may still have to catch up.
async fn has_successor(node: &Arc<NodeInner>, group: &GroupInner) -> bool {
    let others = other_voters(node, group);
    let requests = others
        .iter()
        .map(|member| node.send_admin_request(member, group.partition, Action::MayLead(true), REQUEST_TIMEOUT));
    let replies: Vec<_> = join_all(requests).await.into_iter().flatten().collect();
    (replies.len() + 1) * 2 > others.len() + 1 && replies.iter().any(|reply| reply.has_result(AdminResult::Ok))
}

/// Once a second until the node stops: updates gauges, finishes interrupted membership changes, moves leaders, and
/// closes unused connections.
pub(crate) async fn run(node: Arc<NodeInner>) {
    (0..node.config.partitions).for_each(metrics::init_partition_counters);
    // For each group that this node leads: the term, and when this task first saw it.
    let mut leading_since: Vec<Option<(u64, Instant)>> = vec![None; node.groups.len()];
    let mut interval = tokio::time::interval(Duration::from_secs(1));
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Also wake up when this node becomes fit or unfit to lead.
    let mut willingness_to_lead = node.willingness_to_lead.subscribe();
    loop {
        tokio::select! {
            () = node.shutdown_token.cancelled() => return,
            _ = interval.tick() => {}
            _ = willingness_to_lead.changed() => {}
        }
        let avoids_leadership = node.avoids_leadership();
        if avoids_leadership {
            transfer_all_leaderships(&node).await;
        }
        let backlog = node
            .groups
            .iter()
            .map(|group| group.compaction_backlog())
            .fold(CompactionBacklog::default(), CompactionBacklog::plus);
        metrics::set_store_gauges(
            node.store_resources.write_buffer_used_bytes(),
            node.store_resources.cache_used_bytes(),
            backlog,
        );
        let mut preferred_leaders = None;
        for (group, leading_since) in node.groups.iter().zip(&mut leading_since) {
            metrics::set_group_gauges(&group.status());
            let Some(raft_metrics) = group.raft_metrics_if_leader() else {
                *leading_since = None;
                continue;
            };
            membership::finish_interrupted_change(group).await;
            let term = raft_metrics.vote.leader_id.term;
            if leading_since.is_none_or(|(led_term, _)| led_term != term) {
                *leading_since = Some((term, Instant::now()));
            }
            // A leader that was elected in the middle of a membership change may no longer be a voter after finishing
            // it.
            let is_voter = raft_metrics.membership_config.voter_ids().any(|id| id == raft_metrics.id);
            if !is_voter {
                transfer_to_best_voter(&node, group).await;
            } else if node.config.balance_leaders
                && !avoids_leadership
                && leading_since.is_some_and(|(_, at)| at.elapsed() >= LEADER_AGE_MIN)
            {
                // Keep the leader during a membership change: a new one would have to restart the snapshot transfer to
                // a new replica.
                if group.membership_lock.try_lock().is_err() {
                    continue;
                }
                let preferred_leaders = preferred_leaders.get_or_insert_with(|| PreferredLeaders::new(&node));
                let Some(wanted) = preferred_leaders.leader(group.partition as usize) else { continue };
                let Some(member) = ready_voter_on(&node, group, &raft_metrics, wanted).await else { continue };
                log_failed_transfer(group, transfer_leadership(group, member.node).await);
                // At most one transfer per tick, so that the next decision sees its effect. A failed one is not retried
                // at once.
                *leading_since = None;
                break;
            }
        }
        let member_addresses: Vec<String> = node.members().into_iter().map(|member| member.peer_endpoint).collect();
        if !member_addresses.is_empty() {
            node.peer_connections.retain_addresses(|address| member_addresses.iter().any(|known| known == address));
        }
    }
}

fn log_failed_transfer(group: &GroupInner, outcome: Result<(), GroupChangeError>) {
    match outcome {
        // Another transfer or an election was faster.
        Ok(()) | Err(GroupChangeError::NotLeader { .. }) => {}
        Err(error) => tracing::warn!(partition = group.partition, %error, "cannot transfer leadership"),
    }
}

/// The preferred leaders of all partitions.
enum PreferredLeaders {
    /// Every node has every partition. The fields are the voters and the pin of each partition.
    FullyReplicated(Vec<Vec<u64>>, Vec<u64>),
    /// Partitions have different voters. The list has the leader of each, and is empty while the voters of one are
    /// unknown.
    PartlyReplicated(Vec<u64>),
}

impl PreferredLeaders {
    fn new(node: &NodeInner) -> Self {
        let voters: Vec<Vec<u64>> = node
            .groups
            .iter()
            .map(|group| group.placement().map(|placement| placement.voters).unwrap_or_default())
            .collect();
        let pins: Vec<u64> = node.pinned_leaders.iter().map(|pin| pin.load(Ordering::Relaxed)).collect();
        // The sets are nested while every node has every partition, also while a node is being added or removed.
        if spread::are_voter_sets_nested(&voters) {
            PreferredLeaders::FullyReplicated(voters, pins)
        } else {
            PreferredLeaders::PartlyReplicated(spread::preferred_leaders(&voters, &pins))
        }
    }

    fn leader(&self, partition: usize) -> Option<u64> {
        match self {
            PreferredLeaders::FullyReplicated(voters, pins) => {
                round_robin_leaders(&voters[partition], pins).get(partition).copied()
            }
            PreferredLeaders::PartlyReplicated(leaders) => leaders.get(partition).copied(),
        }
    }
}

/// Returns the voter on node `wanted`, if that is another node that has every entry and agrees to lead.
async fn ready_voter_on(
    node: &Arc<NodeInner>,
    group: &GroupInner,
    raft_metrics: &RaftMetrics<TypeConfig>,
    wanted: u64,
) -> Option<Member> {
    if wanted == node.id() {
        return None;
    }
    let (_, member) = transfer_candidates_by_lag(group, raft_metrics)
        .into_iter()
        .find(|(lag, member)| member.node == wanted && *lag == 0)?;
    agrees_to_lead(node, group, &member).await.then_some(member)
}

/// Returns the preferred leader of each partition, given the sorted voters and the pin of each partition (0 for none).
///
/// Partition p goes to its pin, or else to the (p mod n)-th voter. Unpinned partitions then move until the load is as
/// even as the pins allow. Every leader must get the same result, so it does not depend on who leads now.
fn round_robin_leaders(voters: &[u64], pins: &[u64]) -> Vec<u64> {
    if voters.is_empty() {
        return Vec::new();
    }
    let pinned = |partition: usize| voters.iter().position(|voter| *voter == pins[partition]);
    let mut leaders: Vec<usize> = (0..pins.len()).map(|p| pinned(p).unwrap_or(p % voters.len())).collect();
    let mut loads = vec![0; voters.len()];
    for leader in &leaders {
        loads[*leader] += 1;
    }
    for partition in (0..pins.len()).rev().filter(|partition| pinned(*partition).is_none()) {
        let from = leaders[partition];
        let to = (0..voters.len()).min_by_key(|voter| loads[*voter]).unwrap_or(from);
        if loads[from] > loads[to] + 1 {
            loads[from] -= 1;
            loads[to] += 1;
            leaders[partition] = to;
        }
    }
    leaders.into_iter().map(|leader| voters[leader]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unpinned_partitions_make_room_for_pinned_ones() {
        for (pins, expected) in [
            // The previous release chooses the same, so a mixed cluster agrees.
            ([0, 0, 0, 0], [1, 2, 3, 1]),
            ([3, 0, 0, 0], [3, 2, 3, 1]),
            ([0, 3, 0, 0], [1, 3, 3, 2]),
            ([0, 1, 1, 0], [3, 1, 1, 2]),
            ([1, 1, 1, 1], [1, 1, 1, 1]),
            // A pin to a node that was removed is ignored.
            ([0, 9, 0, 0], [1, 2, 3, 1]),
        ] {
            assert_eq!(round_robin_leaders(&[1, 2, 3], &pins), expected, "{pins:?}");
        }
    }

    #[test]
    fn no_unpinned_partition_could_move_to_even_out_the_load() {
        for combination in 0..4_u64.pow(7) {
            let pins: Vec<u64> = (0..7).map(|partition| combination / 4_u64.pow(partition) % 4).collect();
            let leaders = round_robin_leaders(&[1, 2, 3], &pins);
            let load = |node: u64| leaders.iter().filter(|leader| **leader == node).count();
            let least = load(1).min(load(2)).min(load(3));
            for (pin, leader) in pins.iter().zip(&leaders) {
                assert!(if *pin == 0 { load(*leader) <= least + 1 } else { pin == leader }, "{pins:?}: {leaders:?}");
            }
        }
    }
}
