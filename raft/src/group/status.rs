//! Computes the status of a group on this node.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::group::GroupInner;
use crate::replica::copies::CopyStatus;
use crate::status::{GroupStatus, Health, Leadership, ReplicaStatus};
use crate::types::{has_caught_up, is_elected_leader, matched_index, node_of_replica, since_last_reply};

impl GroupInner {
    /// Returns how long this leader has been without a majority's acknowledgement, or `None` if this node does not
    /// lead.
    pub(crate) fn time_since_quorum_ack(&self) -> Option<Duration> {
        let replica = self.running_replica().ok().filter(|_| self.leadership.borrow().we_lead)?;
        let led_for = self.leads_since.lock().elapsed();
        Some(self.leader_lease(&replica).time_since_quorum_ack().map_or(led_for, |since| since.min(led_for)))
    }

    /// See [`Group::has_live_leader`](crate::Group::has_live_leader).
    pub(crate) fn has_live_leader(&self) -> bool {
        // A node may have no replica, or one that is still being filled or may have been removed. It then relies on
        // hints, the announcements that leaders send to all nodes.
        let follows_hints =
            || matches!(self.health(), Health::NoReplica | Health::Running) && !self.has_member_replica_with_data();
        self.has_quorum_or_leader_contact() || (self.fresh_leader_hint().is_some() && follows_hints())
    }

    /// Returns the lag of the local replica, or `None` unless it is catching up. See
    /// [`Group::entries_behind_if_catching_up`](crate::Group::entries_behind_if_catching_up).
    pub(crate) fn entries_behind_if_catching_up(&self) -> Option<u64> {
        let applied = *self.applied_index.borrow();
        self.running_replica().ok()?.entries_behind_if_catching_up(applied, self.has_live_leader(), &self.timing)
    }

    /// Returns whether the replica on this node leads with a majority, or has recent contact with a leader.
    fn has_quorum_or_leader_contact(&self) -> bool {
        let Ok(replica) = self.running_replica() else { return false };
        let leadership = self.leadership.borrow().clone();
        let silence = match leadership {
            Leadership { we_lead: true, .. } => self.leader_lease(&replica).time_since_quorum_ack(),
            // A candidate reports itself as the leader.
            Leadership { leader: Some(leader), term, .. } if leader.node != node_of_replica(replica.id) => {
                replica.leader_contact.time_since_last_message(term)
            }
            _ => None,
        };
        // `election_max` is the longest election timeout.
        silence.is_some_and(|silence| silence < self.timing.election_max)
    }

    pub(crate) fn status(&self) -> GroupStatus {
        // A `borrow()` is a read lock until the end of its statement. Inside the struct expression it would still be
        // held when `has_live_leader` takes it again, and a writer that arrives in between would deadlock the node.
        let leadership = self.leadership.borrow().clone();
        let applied_index = *self.applied_index.borrow();
        let mut status = GroupStatus {
            partition: self.partition,
            health: self.health(),
            leadership,
            has_live_leader: self.has_live_leader(),
            last_index: 0,
            committed_index: 0,
            applied_index,
            entries_behind_if_catching_up: self.entries_behind_if_catching_up(),
            checkpoint_index: 0,
            checkpoint_age: None,
            purged_index: 0,
            replicas: Vec::new(),
            // How often the replica was reopened after its Raft task died.
            replica_restart_count: self.replica_restart_count.load(Ordering::Relaxed),
        };
        let Ok(replica) = self.running_replica() else {
            return status;
        };
        let raft_metrics = replica.raft_metrics();
        status.last_index = raft_metrics.last_log_index.unwrap_or(0);
        status.committed_index = raft_metrics.cluster_committed.map_or(0, |id| id.index);
        status.purged_index = raft_metrics.purged.map_or(0, |id| id.index);
        // A checkpoint is a flush of the rows, after which older log entries can be purged.
        status.checkpoint_index = replica.rows.progress.checkpoint_index();
        status.checkpoint_age = Some(replica.rows.progress.bytes_and_time_since_checkpoint().1);
        let membership = raft_metrics.membership_config.membership();
        let is_leader = is_elected_leader(&raft_metrics);
        for (id, member) in membership.nodes() {
            let is_local = *id == raft_metrics.id;

            let silence = since_last_reply(&raft_metrics, *id).unwrap_or_else(|| self.leads_since.lock().elapsed());
            status.replicas.push(ReplicaStatus {
                node: member.node,
                client_endpoint: member.client_endpoint.clone(),
                peer_endpoint: member.peer_endpoint.clone(),
                is_voter: membership.voter_ids().any(|voter| voter == *id),
                matched_index: if is_local { raft_metrics.last_log_index } else { matched_index(&raft_metrics, *id) },
                time_since_last_reply: if is_local { Some(Duration::ZERO) } else { is_leader.then_some(silence) },
            });
        }
        status.replicas.sort_by_key(|replica| replica.node);
        status
    }

    /// Returns the replicas that this leader is filling from a snapshot. See
    /// [`Group::snapshot_copies`](crate::Group::snapshot_copies).
    pub(crate) fn snapshot_copies(&self) -> Vec<CopyStatus> {
        let Ok(replica) = self.running_replica() else { return Vec::new() };
        let raft_metrics = replica.raft_metrics();
        let mut copies =
            replica.replicas_filling_from_snapshot.status(Instant::now(), |id| has_caught_up(&raft_metrics, id));
        let is_member = |node: u64| raft_metrics.membership_config.nodes().any(|(id, _)| node_of_replica(*id) == node);
        copies.retain(|copy| is_elected_leader(&raft_metrics) && is_member(copy.node));
        copies
    }
}
