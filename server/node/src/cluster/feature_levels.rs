//! Tracks the feature level that each node's build supports. A leader writes at a higher level only when all members
//! support it (see `scheduler::upgrade`).
//!
//! A peer is **outdated** if its build is older than the previous release. It would halt at the log entries that this
//! build writes, so Raft treats it as unreachable ([`raft::HandshakeCheck`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::HandshakeCheck;
use raft::concurrent::join_all;
use scheduler::upgrade::{PREVIOUS_RELEASE_LEVEL, RELEASE_PREVIOUS, level_to_write, max_supported_level};
use tokio::time::Instant;

use super::protocol::{GET_FEATURE_LEVEL, MaxSupportedLevel, WireFormat};
use crate::partition::Partition;
use crate::replica::machine::PartitionMachine;
use crate::time::clock::sleep_until_process_wide_tick;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a peer counts as outdated after its last report. It may return upgraded, and at another address.
const OUTDATED_REPORT_LIFETIME: Duration = Duration::from_secs(6);

/// The feature levels that the other nodes have reported. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct PeerLevels(Arc<Mutex<BTreeMap<u64, ReportedLevel>>>);

#[derive(Clone, Copy, Debug)]
struct ReportedLevel {
    level: u32,
    reported_at: Instant,
}

impl PeerLevels {
    /// Returns the level that another node has reported last. This node's level is [`max_supported_level`].
    pub fn reported_by(&self, node: u64) -> Option<u32> {
        self.0.lock().get(&node).map(|reported| reported.level)
    }

    /// Returns whether another node is known to run a build without this feature level. Outdated nodes do not count,
    /// because they cannot become leaders.
    pub fn has_peer_below_level(&self, level: u32) -> bool {
        self.0.lock().values().any(|reported| (PREVIOUS_RELEASE_LEVEL..level).contains(&reported.level))
    }

    /// Returns the reason for rejecting a node that is running an outdated build.
    fn rejection_if_outdated(&self, node: u64) -> Option<String> {
        Some(outdated_build_advice(node, self.level_if_outdated(node)?))
    }

    /// Returns the reason why a node cannot join a cluster that writes at `level`. Returns `None` also if the node does
    /// not respond, because adding it then fails anyway.
    pub async fn reason_not_to_join(
        &self,
        raft: &raft::Node<PartitionMachine>,
        member: &raft::Member,
        level: u32,
    ) -> Option<String> {
        let node = member.node;
        let Ok(reply) = GET_FEATURE_LEVEL.ask_at_address(raft, member, &(), POLL_INTERVAL).await else {
            return self.rejection_if_outdated(node);
        };
        let supported = Some(self.record(node, reply)).filter(|supported| *supported < level)?;
        Some(format!(
            "node {node} supports feature level {supported}, and the cluster is at level {level}. Stop node {node}, and start \
             it with this release"
        ))
    }

    /// Returns the feature level of a node that is running an outdated build.
    pub fn level_if_outdated(&self, node: u64) -> Option<u32> {
        let ReportedLevel { level, reported_at: at } = *self.0.lock().get(&node)?;
        (level < PREVIOUS_RELEASE_LEVEL && at.elapsed() < OUTDATED_REPORT_LIFETIME).then_some(level)
    }

    /// Returns the reason why this node must stop: another member is outdated, and the cluster has not been upgraded
    /// past that member's release. `others` are the other members, and `level_in_force` is the highest level in this
    /// node's replicas.
    ///
    /// The cluster also counts as upgraded if a majority of its nodes is. They are about to raise the level, or have
    /// done so while this node was down.
    fn reason_to_stop(&self, others: &[u64], level_in_force: u32) -> Option<String> {
        let problem = others.iter().find_map(|&node| Some(describe_outdated(node, self.level_if_outdated(node)?)))?;
        let upgraded = 1 + others.iter().filter(|node| self.reported_by(**node) > Some(PREVIOUS_RELEASE_LEVEL)).count();
        let is_cluster_upgraded = level_in_force >= PREVIOUS_RELEASE_LEVEL || upgraded * 2 > others.len() + 1;
        (!is_cluster_upgraded).then(|| {
            format!(
                "{problem}. Either start this node with the release of that node, and upgrade the cluster in steps \
                 through {RELEASE_PREVIOUS}, or stop all nodes and start them with this release"
            )
        })
    }

    /// Returns the highest level that this node and all of `others` support, and at least that of the previous release.
    /// A node that has not reported its level counts as running the previous release.
    fn common_level(&self, others: impl Iterator<Item = u64>) -> u32 {
        level_to_write(PREVIOUS_RELEASE_LEVEL, max_supported_level(), others.map(|node| self.reported_by(node)))
    }

    /// Asks a node for its level. One that does not respond may be down for an upgrade, so its last level stays valid.
    async fn refresh(&self, raft: &raft::Node<PartitionMachine>, node: u64) {
        if let Ok(reply) = GET_FEATURE_LEVEL.ask(raft, node, &(), POLL_TIMEOUT).await {
            self.record(node, reply);
        }
    }

    /// Records a node's response, and returns the level.
    fn record(&self, node: u64, MaxSupportedLevel(level): MaxSupportedLevel) -> u32 {
        self.0.lock().insert(node, ReportedLevel { level, reported_at: Instant::now() });
        level
    }
}

impl HandshakeCheck for PeerLevels {
    fn handshake_request(&self) -> Bytes {
        GET_FEATURE_LEVEL.encode(&())
    }

    fn check_reply(&self, node: u64, reply: &[u8]) -> Result<(), String> {
        let level = MaxSupportedLevel::from_bytes(reply).map_err(|error| format!("node {node} reported {error}"))?;
        if self.record(node, level) >= PREVIOUS_RELEASE_LEVEL {
            Ok(())
        } else {
            Err(self.rejection_if_outdated(node).unwrap_or_default())
        }
    }

    fn check_sender(&self, node: u64) -> Result<(), String> {
        self.rejection_if_outdated(node).map_or(Ok(()), Err)
    }
}

/// Describes the problem of a node that is running an outdated build.
fn describe_outdated(node: u64, level: u32) -> String {
    format!(
        "node {node} runs a release older than {RELEASE_PREVIOUS} (feature level {level}), which cannot be in one \
         cluster with this release"
    )
}

/// Describes that problem, and its remedy.
pub fn outdated_build_advice(node: u64, level: u32) -> String {
    format!("{}. Stop node {node}, and start it with this release", describe_outdated(node, level))
}

/// Polls the other nodes until dropped, and sets the common level of each partition that this node leads. Stops the
/// node if it was started in a cluster of outdated nodes. `initial_members` are the members until Raft knows them.
pub async fn poll_peers(
    raft: raft::Node<PartitionMachine>,
    levels: PeerLevels,
    partitions: Vec<Partition>,
    initial_members: Vec<raft::Member>,
) {
    let own_id = raft.id();
    loop {
        let mut leaderships: Vec<_> =
            partitions.iter().map(|partition| partition.raft_group().watch_leadership()).collect();
        leaderships.iter_mut().for_each(|leadership| leadership.mark_unchanged());
        let raft_members = raft.members();
        let members = if raft_members.is_empty() { &initial_members } else { &raft_members };
        let other_members: Vec<u64> = members.iter().map(|member| member.node).filter(|id| *id != own_id).collect();
        // A removed member may return with a different build.
        levels.0.lock().retain(|id, _| other_members.contains(id));
        let requests = other_members.iter().map(|member| levels.refresh(&raft, *member));
        join_all(requests).await;
        let level_in_force = partitions.iter().map(Partition::local_replica_feature_level).max().unwrap_or(0);
        if let Some(reason) = levels.reason_to_stop(&other_members, level_in_force) {
            return raft.report_fatal(reason);
        }
        for partition in &partitions {
            let status = partition.raft_group().status();
            let replicas: Vec<u64> = status.replicas.iter().map(|replica| replica.node).collect();
            // Only a leader is sure to know the replicas. A follower, or a replica that is opening, may list none.
            if status.leadership.we_lead && replicas.contains(&own_id) {
                // Nodes without a replica count too, because the partition can move to any of them.
                let others = replicas.into_iter().filter(|other| *other != own_id).chain(other_members.iter().copied());
                partition.set_common_feature_level(status.leadership.term, levels.common_level(others));
            }
        }
        // A new leader polls at once, so that a new cluster does not start at the level of the previous release.
        let changes = leaderships.iter_mut().map(|leadership| Box::pin(leadership.changed()));
        tokio::select! {
        (Ok(()), ..) = futures::future::select_all(changes) => {}
        () = sleep_until_process_wide_tick(POLL_INTERVAL) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use scheduler::upgrade::FEATURE_LEVEL;

    use super::*;

    const OUTDATED: u32 = PREVIOUS_RELEASE_LEVEL - 1;

    /// Returns the levels of the nodes 2, 3 and so on. 0 stands for a node that has not reported.
    fn reported(all: &[u32]) -> PeerLevels {
        let levels = PeerLevels::default();
        for (node, level) in (2..).zip(all).filter(|(_, level)| **level > 0) {
            assert_eq!(
                levels.check_reply(node, &level.to_be_bytes()).is_ok(),
                *level >= PREVIOUS_RELEASE_LEVEL,
                "{level}"
            );
        }
        levels
    }

    /// Fails if a member that has reported no level is assumed to support this build's level, or if a leader would
    /// write below the level of the previous release.
    #[test]
    fn a_member_that_has_not_reported_may_be_older() {
        for (other, common) in
            [(0, PREVIOUS_RELEASE_LEVEL), (OUTDATED, PREVIOUS_RELEASE_LEVEL), (FEATURE_LEVEL, FEATURE_LEVEL)]
        {
            assert_eq!(reported(&[other]).common_level([2].into_iter()), common, "{other}");
        }
    }

    #[test]
    fn an_outdated_node_blocks_no_call() {
        assert!(reported(&[PREVIOUS_RELEASE_LEVEL]).has_peer_below_level(FEATURE_LEVEL));
        assert!(!reported(&[OUTDATED, FEATURE_LEVEL]).has_peer_below_level(FEATURE_LEVEL));
    }

    #[test]
    fn a_node_stops_only_in_a_cluster_that_has_not_moved_on() {
        for (others, in_force, stops) in [
            (&[OUTDATED, OUTDATED][..], OUTDATED, true),
            (&[OUTDATED, 0], OUTDATED, true),
            (&[OUTDATED, PREVIOUS_RELEASE_LEVEL], OUTDATED, true),
            (&[OUTDATED], 0, true),
            (&[OUTDATED, FEATURE_LEVEL], OUTDATED, false),
            (&[OUTDATED, OUTDATED], PREVIOUS_RELEASE_LEVEL, false),
            (&[PREVIOUS_RELEASE_LEVEL, 0], OUTDATED, false),
        ] {
            let ids: Vec<u64> = (2..).take(others.len()).collect();
            let reason = reported(others).reason_to_stop(&ids, in_force);
            assert_eq!(reason.is_some(), stops, "{others:?} at level {in_force}");
        }
    }

    #[test]
    fn a_sender_is_rejected_until_it_is_upgraded_or_silent() {
        let levels = reported(&[OUTDATED, OUTDATED]);
        assert!(levels.check_sender(2).is_err() && levels.check_sender(3).is_err());
        assert_eq!(levels.check_reply(2, &FEATURE_LEVEL.to_be_bytes()), Ok(()));
        levels.0.lock().get_mut(&3).unwrap().reported_at -= OUTDATED_REPORT_LIFETIME;
        assert_eq!([2, 3, 4].map(|node| levels.check_sender(node)), [Ok(()), Ok(()), Ok(())]);
        assert!(levels.check_reply(4, b"odd").is_err());
    }
}
