//! Triggers checkpoints and log purges, by the product's rules.

use std::time::Duration;

use openraft::RaftMetrics;
use openraft_rt::WatchReceiver;
use raft_tuning::leadership::is_elected_leader;

use super::cluster::Happening;
use super::runtime::{self, Runtime};
use super::types::TypeConfig;
use crate::world::{NodeEvent, World};

impl World {
    /// Starts a checkpoint if one is due, purges the log if possible, and schedules the next check.
    pub fn look_after_log(&mut self, number: usize) {
        let now = self.now();
        let every = self.swarm.checkpoint_every;
        let applied = self.nodes[number].applied;
        let again = self.nodes[number].clock;
        let Some(cluster) = &mut self.cluster else { return };
        let (keep_every, patience) = (cluster.setting.keep_every, cluster.setting.patience);
        let host = &mut cluster.hosts[number];
        if let Some(raft) = host.raft.clone() {
            let figures = raft.metrics().borrow_watched().clone();
            let term = figures.vote.leader_id.term;
            if !is_elected_leader(&figures) {
                host.led = None;
            } else if host.led.is_none_or(|(known, _)| known != term) {
                host.led = Some((term, now));
            }
            let durable = host.port.durable().index();
            let due = applied - durable.min(applied) >= every;
            let led_for = host.led.map(|(_, since)| Duration::from_micros(now - since));
            let mut upto = floor(number, &figures, durable, patience, led_for, || {
                let old = now.saturating_sub(patience.as_micros() as u64);
                host.checkpoints.iter().rev().find(|(_, at)| *at <= old).map_or(0, |(index, _)| *index)
            });
            let held = runtime::within(number, || host.port.held(<runtime::Instant as openraft_rt::Instant>::now()));
            upto = held.map_or(upto, |held| upto.min(held));
            let purge = upto > figures.purged.map_or(0, |id| id.index);
            self.coverage.purges += u64::from(purge);
            runtime::within(number, || {
                <Runtime as openraft_rt::AsyncRuntime>::spawn(async move {
                    // Both calls fail only if the core has stopped, which `replica::live` reports.
                    if due && raft.trigger().snapshot().await.is_err() {
                        return;
                    }
                    if purge {
                        let _ = raft.trigger().purge_log(upto).await;
                    }
                })
            });
        }
        self.at_node(now + again.lasts(keep_every), number, NodeEvent::Raft(Happening::LookAfterLog));
    }
}

/// Returns the last index that may be purged: a checkpoint covers it, and no recently active follower needs it.
fn floor(
    node: usize,
    figures: &RaftMetrics<TypeConfig>,
    durable: u64,
    patience: Duration,
    led_for: Option<Duration>,
    checkpoint_before: impl FnOnce() -> u64,
) -> u64 {
    let mut upto = durable;
    let Some(led_for) = led_for else {
        // A follower does not know the other replicas' positions, and it may become the next leader.
        return upto.min(checkpoint_before());
    };
    for (id, _) in figures.membership_config.membership().nodes() {
        if *id == figures.id {
            continue;
        }
        let matched = figures.replication.as_ref().and_then(|all| *all.get(id)?);
        let heard = figures.heartbeat.as_ref().and_then(|all| all.get(id)?.as_ref());
        // A follower that never responded to this leader may have been active until just before the term began.
        let silent = heard.map_or(led_for, |at| runtime::since(node, at.into_inner()));
        if silent < patience {
            upto = upto.min(matched.map_or(0, |id| id.index));
        }
    }
    upto
}
