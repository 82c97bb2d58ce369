//! Sends the heartbeats of this node's leaders, and decides when its other replicas may start an election: when the
//! leader is dead, but not when it or this node is only busy.
//!
//! openraft measures the leader's silence inside its core task. A core that got no CPU for a second sees the timeout
//! before it sees the messages that arrived. So elections are enabled only when the arrival times, which the network
//! code records in `LeaderContact`, also show that the leader is dead.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use raft_tuning::fitness::WillingnessToLead;
use raft_tuning::leadership::{HeartbeatSchedule, should_pause_appends};

use crate::node::host::NodeInner;

/// Applies the rules of leadership to each replica at every tick, until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let timing = &node.config.timing;
    let mut unfit_since = None;
    let mut heartbeats = HeartbeatSchedule::default();
    while let Some(tick_lateness) =
        node.shutdown_token.run_until_cancelled(node.ticker.wait_for_tick(timing.heartbeat)).await
    {
        heartbeats.record_tick(timing, tick_lateness);
        let avoids_leadership = node.avoids_leadership();
        let is_unfit = *node.willingness_to_lead.borrow() == WillingnessToLead::Unfit;
        unfit_since = is_unfit.then(|| unfit_since.unwrap_or_else(Instant::now));
        let unfit_for = unfit_since.map(|since| since.elapsed()).unwrap_or_default();
        let write_latency = node.log_write_latency();
        for group in &node.groups {
            let Ok(replica) = group.running_replica() else { continue };
            // A late tick shows that this node stalled, which must not count as silence of the leader.
            if tick_lateness >= timing.heartbeat {
                replica.leader_contact.discount_own_stall(tick_lateness);
            }
            let we_lead = group.leadership.borrow().we_lead;
            if we_lead {
                replica.leader_contact.record_leading();
            }
            replica.update_election_permission(avoids_leadership, we_lead);
            group.publish_leader_seen_in_messages(&replica);
            // `None` if this node does not lead the group.
            let since_quorum = group.time_since_quorum_ack();
            // A leader that pauses its appends and heartbeats looks dead, so that its followers elect another one.
            let wants_pause = since_quorum
                .is_some_and(|since_quorum| should_pause_appends(timing, since_quorum, unfit_for, write_latency));
            // With fewer than three voters, the others cannot work without this one.
            let is_replaceable =
                || group.best_known_membership().is_some_and(|members| members.voter_ids().count() > 2);
            replica.appends_paused.store(wants_pause && is_replaceable(), Ordering::Relaxed);
            if since_quorum.is_some_and(|since_quorum| heartbeats.is_due(timing, since_quorum)) {
                replica.send_heartbeats();
            }
        }
    }
}
