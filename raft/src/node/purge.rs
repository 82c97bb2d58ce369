//! Log purging. An entry is purged when a checkpoint, a durable copy of the replica's rows, contains it and no recently
//! active follower needs it.
//!
//! For a follower, the log is kept up to a configured size. A [copy](crate::replica::copies) fills a replica from a
//! snapshot and the entries after it. A purge would make it start again, so its log is kept as long as the disk allows.
//! When the log is larger than the spare disk space, checkpoints come early, and only leaders keep older entries.
//!
//! ```text
//! purged ... 40 | 41 ... 70 | 71 ... 90 | 91 ... 100
//!                         ^           ^ the last checkpoint
//!                         the slowest active follower: a leader may purge up to here
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::RaftMetrics;

use crate::group::{GroupInner, has_replied_recently};
use crate::net::LocalNode;
use crate::node::CheckpointConfig;
use crate::node::host::NodeInner;
use crate::replica::RunningReplica;
use crate::replica::progress::ReplicaProgress;
use crate::types::{
    TypeConfig, has_caught_up, is_elected_leader, log_group_id, matched_index, node_of_replica, since_last_reply,
};

/// The most log that a group keeps for a copy, however large the disk is. A restart reads all of it.
const COPY_LOG_BYTES_MAX: u64 = 16 << 30;

/// How long the log is kept for the receiver of a copy that has stopped responding.
const COPY_SILENCE_MAX: Duration = Duration::from_secs(30);

/// How long an urgent [scrub](crate::node::scrub) waits for a follower that has stopped responding. It then purges the
/// log anyway, and that follower needs a snapshot.
const URGENT_SCRUB_SILENCE_MAX: Duration = Duration::from_secs(10);

/// A log of this many segments is too short to be worth an early purge.
const SEGMENTS_MIN: usize = 2;

/// Triggers checkpoints and purges until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let mut leading_since: Vec<Option<(u64, Instant)>> = vec![None; node.groups.len()];
    let mut interval = tokio::time::interval(node.config.checkpoints.check_interval);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            () = node.shutdown_token.cancelled() => return,
            _ = interval.tick() => {}
            () = node.purge_wanted.notified() => {}
        }
        for (group, leading_since) in node.groups.iter().zip(&mut leading_since) {
            checkpoint_and_purge(&node, group, leading_since).await;
        }
    }
}

/// Starts a group's checkpoint if one is due, and purges its log. `leading_since` has the term that this node leads,
/// and the time when this task first saw it.
async fn checkpoint_and_purge(node: &NodeInner, group: &GroupInner, leading_since: &mut Option<(u64, Instant)>) {
    let Ok(replica) = group.running_replica() else { return };
    let raft_metrics = replica.raft_metrics();
    let progress = &replica.rows.progress;
    let limits = &node.config.checkpoints;

    let term = raft_metrics.vote.leader_id.term;
    if !is_elected_leader(&raft_metrics) {
        *leading_since = None;
    } else if leading_since.is_none_or(|(led_term, _)| led_term != term) {
        *leading_since = Some((term, Instant::now()));
    }

    let Ok(stats) = node.log().map(|log| log.stats()) else { return };
    if stats.segments > SEGMENTS_MIN && stats.bytes > node.spare_disk_bytes() {
        // The log has more of the disk than is left. All groups purge, because even an idle one keeps whole segments.
        progress.scrub_purge_index.fetch_max(raft_metrics.last_applied.map_or(0, |id| id.index), Ordering::Relaxed);
    }

    let (bytes, age) = progress.bytes_and_time_since_checkpoint();
    // A scrub needs the log purged up to `scrub_purge_index`, and only entries in a checkpoint can be purged.
    let scrub_needs_checkpoint = progress.scrub_purge_index.load(Ordering::Relaxed) > progress.checkpoint_index();
    if (scrub_needs_checkpoint || bytes >= limits.after_applied_bytes || (bytes > 0 && age >= limits.after_elapsed))
        && replica.core_shutdown_gate.run_unless_closed(replica.raft.trigger().snapshot()).await.is_err()
    {
        return;
    }
    // Each incarnation of the replica has its own group id in the shared log.
    let incarnation = replica.rows.current_file.lock().replicas_created;
    let pinned_bytes = stats.pinned_bytes.get(&log_group_id(group.partition, incarnation)).copied().unwrap_or(0);
    let led_for = leading_since.map(|(_, since)| since.elapsed());
    let checkpoint_index = progress.checkpoint_index();
    replica.replicas_filling_from_snapshot.remove_ended(|id| {
        let is_member = raft_metrics.membership_config.get_node(&id).is_some();
        let is_active = led_for.is_some_and(|led_for| follower_silence(&raft_metrics, id, led_for) < COPY_SILENCE_MAX);
        !is_member
            || !is_active
            || (matched_index_or_zero(&raft_metrics, id) >= checkpoint_index && has_caught_up(&raft_metrics, id))
    });
    if led_for.is_some() && is_log_too_large(limits, pinned_bytes, stats.bytes, node.spare_disk_bytes()) {
        fail_slow_copies(node, group, &replica, checkpoint_index, pinned_bytes);
    }
    let upto = last_purgeable_index(
        &raft_metrics,
        progress,
        limits,
        pinned_bytes,
        led_for,
        &replica.replicas_filling_from_snapshot.snapshot_indexes(),
    );
    if upto > raft_metrics.purged.map_or(0, |id| id.index) {
        // This fails only if the replica's openraft task is stopping or has died, which its supervisor task handles.
        let _ = replica.core_shutdown_gate.run_unless_closed(replica.raft.trigger().purge_log(upto)).await;
    }
}

/// Returns whether a group must purge its log even during a copy. `pinned_bytes` is the part of the log that this group
/// keeps from being deleted. `log_bytes` is the size of the log of all groups, because one group's entries keep whole
/// segments. The log may grow until it is as large as the remaining spare disk space.
fn is_log_too_large(limits: &CheckpointConfig, pinned_bytes: u64, log_bytes: u64, spare_bytes: u64) -> bool {
    pinned_bytes > limits.log_bytes_max && (log_bytes > spare_bytes || pinned_bytes > COPY_LOG_BYTES_MAX)
}

/// Fails the copies that need entries up to `checkpoint_index`. A follower that reads them from the log more slowly
/// than the log grows is treated the same.
fn fail_slow_copies(
    node: &NodeInner,
    group: &GroupInner,
    replica: &RunningReplica,
    checkpoint_index: u64,
    pinned_bytes: u64,
) {
    let raft_metrics = replica.raft_metrics();
    let copies = replica.replicas_filling_from_snapshot.snapshot_indexes();
    let now = Instant::now();
    for id in raft_metrics.membership_config.nodes().map(|(id, _)| *id).filter(|id| *id != raft_metrics.id) {
        // A follower that lacks purged entries waits for a snapshot, and reads no log.
        let reads_log = matched_index_or_zero(&raft_metrics, id) >= raft_metrics.purged.map_or(1, |id| id.index)
            && has_replied_recently(group, &raft_metrics, id)
            && !has_caught_up(&raft_metrics, id)
            && !replica.replicas_filling_from_snapshot.is_replication_paused(id, now);
        if (reads_log || copies.contains_key(&id))
            && last_index_not_needed(&raft_metrics, &copies, id) < checkpoint_index
        {
            let reason = format!(
                "writes outran the copy, and node {} cannot keep more than {} MiB of log for it. Free disk space \
                 there, raise rebalance.bandwidth, or wait for fewer writes",
                node.id(),
                pinned_bytes.div_ceil(1 << 20)
            );
            tracing::warn!(partition = group.partition, node = node_of_replica(id), reason, "a copy has failed");
            replica.replicas_filling_from_snapshot.fail_and_pause(id, reason, now);
        }
    }
}

/// Returns the last index that a follower is known to have.
fn matched_index_or_zero(raft_metrics: &RaftMetrics<TypeConfig>, id: u64) -> u64 {
    matched_index(raft_metrics, id).unwrap_or(0)
}

/// Returns the index after which a follower needs the log. `copies` maps each replica that is being filled to the index
/// of its snapshot.
fn last_index_not_needed(raft_metrics: &RaftMetrics<TypeConfig>, copies: &BTreeMap<u64, u64>, id: u64) -> u64 {
    matched_index_or_zero(raft_metrics, id).max(copies.get(&id).copied().unwrap_or(0))
}

/// Returns the time since a follower's last reply. If it never replied to this leader, it may have been active until
/// just before this term.
fn follower_silence(raft_metrics: &RaftMetrics<TypeConfig>, id: u64, led_for: Duration) -> Duration {
    since_last_reply(raft_metrics, id).unwrap_or(led_for)
}

/// Returns the last index that may be purged. `led_for` is how long this replica has been the leader, if it is.
fn last_purgeable_index(
    raft_metrics: &RaftMetrics<TypeConfig>,
    progress: &ReplicaProgress,
    limits: &CheckpointConfig,
    pinned_bytes: u64,
    led_for: Option<Duration>,
    copies: &BTreeMap<u64, u64>,
) -> u64 {
    let checkpoint_index = progress.checkpoint_index();
    let mut upto =
        copies.keys().map(|id| last_index_not_needed(raft_metrics, copies, *id)).fold(checkpoint_index, u64::min);
    if pinned_bytes > limits.log_bytes_max {
        // A follower that needs older entries gets a snapshot. A full disk would stop every group.
        return upto;
    }
    if let Some(led_for) = led_for {
        for (id, _) in raft_metrics.membership_config.membership().nodes() {
            let silence = follower_silence(raft_metrics, *id, led_for);
            if *id != raft_metrics.id && silence < limits.silent_follower_timeout {
                let urgent = progress.urgent_scrub_purge_index.load(Ordering::Relaxed);
                let forced_index = if silence < URGENT_SCRUB_SILENCE_MAX { 0 } else { urgent };
                upto = upto.min(last_index_not_needed(raft_metrics, copies, *id).max(forced_index));
            }
        }
    } else {
        // A follower does not know what the others need. It may become the leader, so it keeps as much as a leader
        // keeps for an unresponsive follower. During a scrub, only the leader keeps that.
        let scrub_purge_index = progress.scrub_purge_index.load(Ordering::Relaxed);
        upto = upto.min(progress.checkpoint_index_older_than(limits.silent_follower_timeout).max(scrub_purge_index));
    }
    // A snapshot that is being sent also keeps the entries after its index.
    progress.lowest_index_held_by_snapshots().map_or(upto, |held| upto.min(held))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::store::AppliedState;
    use crate::types::{Member, Membership, StoredMembership, log_id};

    const PATIENCE: Duration = Duration::from_secs(60);
    const NO_COPIES: &BTreeMap<u64, u64> = &BTreeMap::new();

    fn limits() -> CheckpointConfig {
        CheckpointConfig { silent_follower_timeout: PATIENCE, ..CheckpointConfig::default() }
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

    fn progress() -> Arc<ReplicaProgress> {
        Arc::new(ReplicaProgress::for_opened_store(AppliedState {
            last_applied: Some(log_id(1, 90)),
            ..AppliedState::default()
        }))
    }

    /// Fails if `last_purgeable_index` uses the most advanced follower, or ignores followers.
    #[test]
    fn a_leader_keeps_the_entries_that_a_live_follower_lacks() {
        let led_for = Some(Duration::from_secs(600));
        assert_eq!(last_purgeable_index(&raft_metrics(true), &progress(), &limits(), 0, led_for, NO_COPIES), 40);
    }

    #[test]
    fn a_follower_that_was_silent_for_too_long_holds_nothing() {
        let led_for = Some(Duration::from_secs(600));
        assert_eq!(last_purgeable_index(&raft_metrics(false), &progress(), &limits(), 0, led_for, NO_COPIES), 90);
        // A new leader cannot know how long a follower has been silent.
        let led_for = Some(Duration::from_secs(1));
        assert_eq!(last_purgeable_index(&raft_metrics(false), &progress(), &limits(), 0, led_for, NO_COPIES), 40);
    }

    #[test]
    fn a_follower_keeps_recent_entries() {
        assert_eq!(last_purgeable_index(&raft_metrics(true), &progress(), &limits(), 0, None, NO_COPIES), 0);
        let hasty = CheckpointConfig { silent_follower_timeout: Duration::ZERO, ..limits() };
        assert_eq!(last_purgeable_index(&raft_metrics(true), &progress(), &hasty, 0, None, NO_COPIES), 90);
    }

    #[test]
    fn a_scrub_hurries_a_follower_but_not_a_leader() {
        let progress = progress();
        progress.scrub_purge_index.store(70, Ordering::Relaxed);
        assert_eq!(last_purgeable_index(&raft_metrics(true), &progress, &limits(), 0, None, NO_COPIES), 70);
        let led_for = Some(Duration::from_secs(600));
        assert_eq!(last_purgeable_index(&raft_metrics(true), &progress, &limits(), 0, led_for, NO_COPIES), 40);
    }

    #[test]
    fn only_an_urgent_scrub_gives_up_on_a_follower_and_only_if_it_is_down() {
        for (urgent, alive, expected) in [(0, false, 40), (70, true, 40), (70, false, 70)] {
            let progress = progress();
            progress.scrub_purge_index.store(70, Ordering::Relaxed);
            progress.urgent_scrub_purge_index.store(urgent, Ordering::Relaxed);
            let led_for = Some(PATIENCE / 2);
            assert_eq!(
                last_purgeable_index(&raft_metrics(alive), &progress, &limits(), 0, led_for, NO_COPIES),
                expected
            );
        }
    }

    #[test]
    fn a_snapshot_in_flight_keeps_the_entries_after_it() {
        let progress = progress();
        let _hold = progress.hold_log_after(20);
        let led_for = Some(Duration::from_secs(600));
        assert_eq!(last_purgeable_index(&raft_metrics(true), &progress, &limits(), 0, led_for, NO_COPIES), 20);
    }

    /// Fails if the size of the log is ignored.
    #[test]
    fn a_log_over_its_limit_is_kept_only_for_a_copy() {
        let limits = limits();
        let led_for = Some(Duration::from_secs(600));
        let pinned = limits.log_bytes_max + 1;
        assert_eq!(last_purgeable_index(&raft_metrics(true), &progress(), &limits, pinned, led_for, NO_COPIES), 90);
        for (snapshot, expected) in [(70, 70), (20, 40)] {
            let copies = [(3, snapshot)].into();
            assert_eq!(
                last_purgeable_index(&raft_metrics(true), &progress(), &limits, pinned, led_for, &copies),
                expected
            );
        }
    }

    #[test]
    fn the_log_of_a_copy_is_limited_by_the_disk() {
        const GIB: u64 = 1 << 30;
        for (pinned, log, spare, expected) in
            [(1, 9, 0, false), (2, 9, 9, false), (2, 9, 8, true), (16, 16, 900, false), (17, 17, 900, true)]
        {
            assert_eq!(
                is_log_too_large(&limits(), pinned * GIB, log * GIB, spare * GIB),
                expected,
                "{pinned} {log} {spare}"
            );
        }
    }
}
