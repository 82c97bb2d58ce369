//! Leader hints: how a node learns the leader and the members of a partition that it has no replica of.
//!
//! A leader sends a hint to every node when it is elected or the membership changes, and repeats it while a majority
//! acknowledges it. A hint is only used for routing and is never stored, so an outdated one costs one rejected request.
//! No hints are sent while every node votes in every partition.

use std::sync::Arc;

use openraft_rt::WatchReceiver;

use crate::group::GroupInner;
use crate::group::placement::KnownLeaderAndMembers;
use crate::net::TrafficLane;
use crate::node::host::NodeInner;
use crate::types::node_of_replica;
use crate::wire::admin_request::Action;
use crate::wire::frame::Body;
use crate::wire::{self, Frame};

/// How many heartbeats pass before a leader repeats its hints.
const HEARTBEATS_BETWEEN_HINTS: u32 = 3;

/// Records the hints of another node.
pub(crate) fn receive(node: &NodeInner, hints: wire::Hints) -> Result<(), String> {
    for hint in hints.groups {
        let partition = hint.partition;
        let group = node.groups.get(partition as usize);
        let group = group.ok_or_else(|| format!("there is no partition {partition} here"))?;
        group.record_leader_hint(KnownLeaderAndMembers::try_from(hint).map_err(|error| error.to_string())?);
    }
    Ok(())
}

/// Sends this node's hints and expires those of others, until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let mut sent_versions = Vec::new();
    let mut ticks_since_sent = 0;
    while node
        .shutdown_token
        .run_until_cancelled(node.ticker.wait_for_tick(node.config.timing.heartbeat))
        .await
        .is_some()
    {
        let led_groups: Vec<(&GroupInner, KnownLeaderAndMembers)> =
            node.groups.iter().filter_map(|group| Some((&**group, own_hint(group)?))).collect();
        let versions: Vec<_> =
            led_groups.iter().map(|(group, hint)| (group.partition, hint.term, *hint.membership.log_id())).collect();
        ticks_since_sent += 1;
        if versions != sent_versions || ticks_since_sent >= HEARTBEATS_BETWEEN_HINTS {
            sent_versions = versions;
            ticks_since_sent = 0;
            send(&node, led_groups);
            node.groups.iter().for_each(|group| group.publish_or_expire_hint());
        }
    }
}

/// Returns the hint about a group that this node leads, while a majority acknowledges it.
fn own_hint(group: &GroupInner) -> Option<KnownLeaderAndMembers> {
    let (term, we_lead) = {
        let leadership = group.leadership.borrow();
        (leadership.term, leadership.we_lead)
    };
    if !we_lead || !group.has_live_leader() {
        return None;
    }
    let replica = group.running_replica().ok()?;
    let membership = replica.raft.server_metrics().borrow_watched().committed_membership_config.clone();
    let hint = KnownLeaderAndMembers { term, leader_node: node_of_replica(replica.id), membership };
    hint.membership.get_node(&replica.id).is_some().then_some(hint)
}

fn send(node: &NodeInner, led_groups: Vec<(&GroupInner, KnownLeaderAndMembers)>) {
    // Every node has a replica of partition 0, so its members are all nodes of the cluster.
    let Some(members) = node.groups[0].best_known_membership() else { return };
    let is_voter = |hint: &KnownLeaderAndMembers, node: u64| {
        hint.membership.voter_ids().any(|voter| node_of_replica(voter) == node)
    };
    if led_groups.iter().all(|(_, hint)| members.nodes().all(|(_, member)| is_voter(hint, member.node))) {
        return;
    }
    let hints = wire::Hints { groups: led_groups.iter().map(|(group, hint)| hint.to_wire(group.partition)).collect() };
    let body = Body::AdminRequest(Action::Hints(hints).into());
    for (_, member) in members.nodes().filter(|(_, member)| member.node != node.id()) {
        let connection = node.peer_connections.get_or_create(
            member.node,
            &node.with_current_addresses(member).peer_endpoint,
            TrafficLane::Control,
        );
        // The hints are repeated, so neither a failure nor the reply matters.
        let _ = connection
            .get_or_connect()
            .and_then(|link| link.send_request(Frame { body: Some(body.clone()), ..Frame::default() }));
    }
    // Record the hints locally too, so that this node still knows the members while its replica restarts.
    for (group, hint) in led_groups {
        group.record_leader_hint(hint);
    }
}
