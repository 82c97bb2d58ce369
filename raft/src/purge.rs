//! Log purging. An entry is purged when a durable checkpoint contains it and no recently active follower needs it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::RaftMetrics;

use crate::group::{GroupInner, leads, since};
use crate::host::NodeInner;
use crate::node::Checkpoints;
use crate::progress::{Progress, lock};
use crate::replica::log_group;
use crate::types::TypeConfig;

/// Triggers checkpoints and purges until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let mut led: Vec<Option<(u64, Instant)>> = vec![None; node.groups.len()];
    let mut beat = tokio::time::interval(node.config.checkpoints.interval);
    beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = beat.tick() => {}
            () = node.stop.cancelled() => return,
        }
        for (group, led) in node.groups.iter().zip(&mut led) {
            look_after(&node, group, led).await;
        }
    }
}

async fn look_after(node: &NodeInner, group: &GroupInner, led: &mut Option<(u64, Instant)>) {
    let Ok(replica) = group.replica() else { return };
    let raft_metrics = replica.raft_metrics();
    let progress = &replica.rows.progress;
    let limits = &node.config.checkpoints;

    let term = raft_metrics.vote.leader_id.term;
    if !leads(&raft_metrics) {
        *led = None;
    } else if led.is_none_or(|(known, _)| known != term) {
        *led = Some((term, Instant::now()));
    }

    let (bytes, age) = progress.since_checkpoint();
    if (bytes >= limits.log_bytes || (bytes > 0 && age >= limits.age))
        && replica.gate.call(replica.raft.trigger().snapshot()).await.is_err()
    {
        return;
    }
    let incarnation = lock(&replica.rows.current).incarnation;
    let pinned = node.log().map_or(0, |log| {
        let stats = log.stats();
        let of = log_group(group.partition, incarnation);
        stats.pinned_bytes.get(&of).copied().unwrap_or(0)
    });
    let led_for = led.map(|(_, since)| since.elapsed());
    let upto = floor(&raft_metrics, progress, limits, pinned, led_for);
    if upto > raft_metrics.purged.map_or(0, |id| id.index) {
        // This fails only if the core is stopping or has died, which the supervisor handles.
        let _ = replica.gate.call(replica.raft.trigger().purge_log(upto)).await;
    }
}

/// Returns the last index that may be purged. `led_for` is how long this replica has been the leader, if it is.
fn floor(
    raft_metrics: &RaftMetrics<TypeConfig>,
    progress: &Progress,
    limits: &Checkpoints,
    pinned_bytes: u64,
    led_for: Option<Duration>,
) -> u64 {
    let durable = progress.durable_mark().applied.map_or(0, |id| id.index);
    if pinned_bytes > limits.log_bytes_max {
        // A follower that needs older entries gets a snapshot. A full disk would stop every group.
        return durable;
    }
    let mut upto = durable;
    if let Some(led_for) = led_for {
        for (id, _) in raft_metrics.membership_config.membership().nodes() {
            if *id == raft_metrics.id {
                continue;
            }
            let matched = raft_metrics.replication.as_ref().and_then(|all| *all.get(id)?);
            let heard = raft_metrics.heartbeat.as_ref().and_then(|all| all.get(id)?.as_ref());
            // A follower that never replied to this leader may have been active until just before this term.
            let silent = heard.map_or(led_for, since);
            if silent < limits.follower_patience {
                upto = upto.min(matched.map_or(0, |m| m.index));
            }
        }
    } else {
        // A follower does not know what the others need. It may become the leader, so it keeps as much as a leader
        // keeps for an unresponsive follower.
        upto = upto.min(progress.checkpoint_before(limits.follower_patience));
    }
    match progress.held() {
        Some(held) => upto.min(held),
        None => upto,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::store::Mark;
    use crate::types::{Member, Membership, StoredMembership, log_id};

    const PATIENCE: Duration = Duration::from_secs(60);

    fn limits() -> Checkpoints {
        Checkpoints { follower_patience: PATIENCE, ..Checkpoints::default() }
    }

    /// Builds metrics in which replica 1 leads, 2 has every entry and 3 has those up to 40. If `alive`, both just
    /// replied.
    fn raft_metrics(alive: bool) -> RaftMetrics<TypeConfig> {
        let mut raft_metrics = RaftMetrics::new_initial(1);
        let nodes: BTreeMap<u64, Member> = (1..=3).map(|id| (id, Member::default())).collect();
        let membership = Membership::new(vec![[1, 2, 3].into()], nodes).unwrap();
        raft_metrics.membership_config = Arc::new(StoredMembership::new(Some(log_id(1, 0)), membership));
        raft_metrics.replication = Some([(2, Some(log_id(1, 100))), (3, Some(log_id(1, 40)))].into());
        let now = alive.then(|| openraft::metrics::SerdeInstant::new(openraft_rt::Instant::now()));
        raft_metrics.heartbeat = Some([(2, now), (3, now)].into());
        raft_metrics
    }

    fn progress() -> Arc<Progress> {
        Arc::new(Progress::opened(Mark { applied: Some(log_id(1, 90)), ..Mark::default() }))
    }

    /// Fails if `floor` uses the most advanced follower, or ignores followers.
    #[test]
    fn a_leader_keeps_what_a_live_follower_lacks() {
        let led_for = Some(Duration::from_secs(600));
        assert_eq!(floor(&raft_metrics(true), &progress(), &limits(), 0, led_for), 40);
    }

    #[test]
    fn a_follower_that_was_silent_for_too_long_holds_nothing() {
        let led_for = Some(Duration::from_secs(600));
        assert_eq!(floor(&raft_metrics(false), &progress(), &limits(), 0, led_for), 90);
        // A new leader cannot know how long a follower has been silent.
        let led_for = Some(Duration::from_secs(1));
        assert_eq!(floor(&raft_metrics(false), &progress(), &limits(), 0, led_for), 40);
    }

    #[test]
    fn a_follower_keeps_what_is_young() {
        assert_eq!(floor(&raft_metrics(true), &progress(), &limits(), 0, None), 0);
        let hasty = Checkpoints { follower_patience: Duration::ZERO, ..limits() };
        assert_eq!(floor(&raft_metrics(true), &progress(), &hasty, 0, None), 90);
    }

    #[test]
    fn a_snapshot_on_its_way_holds_what_comes_after_it() {
        let progress = progress();
        let _hold = progress.hold(20);
        let led_for = Some(Duration::from_secs(600));
        assert_eq!(floor(&raft_metrics(true), &progress, &limits(), 0, led_for), 20);
    }

    /// Fails if the size of the log is ignored.
    #[test]
    fn a_log_over_its_limit_is_cut_at_the_checkpoint_whoever_needs_it() {
        let limits = limits();
        let led_for = Some(Duration::from_secs(600));
        let pinned = limits.log_bytes_max + 1;
        assert_eq!(floor(&raft_metrics(true), &progress(), &limits, pinned, led_for), 90);
    }
}
