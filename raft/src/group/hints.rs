//! Stores the newest leader hint about a group, and follows it while this node has no *usable* replica: one that has
//! received the group's data, and is still a member.
//!
//! A hint is a leader's announcement of its term and its group's members. A node without a replica gets no Raft
//! messages, so it needs hints to know where to forward calls.

use std::sync::atomic::Ordering;
use std::time::Instant;

use openraft_rt::WatchReceiver;

use crate::group::GroupInner;
use crate::group::placement::KnownLeaderAndMembers;
use crate::replica::RunningReplica;
use crate::status::{Health, Leadership};

/// The newest hint about a group. Its membership is committed.
pub(crate) struct LeaderHint {
    view: KnownLeaderAndMembers,
    received_at: Instant,
}

impl GroupInner {
    /// Returns the newest hint, however old it is.
    pub(crate) fn leader_hint(&self) -> Option<KnownLeaderAndMembers> {
        self.leader_hint.lock().as_ref().map(|hint| hint.view.clone())
    }

    /// Returns the newest hint, unless its leader has stopped repeating it.
    pub(crate) fn fresh_leader_hint(&self) -> Option<KnownLeaderAndMembers> {
        let hint = self.leader_hint.lock();
        // A hint stays fresh for twice the longest election timeout.
        let fresh = hint.as_ref().filter(|hint| hint.received_at.elapsed() < self.timing.election_max * 2);
        fresh.map(|hint| hint.view.clone())
    }

    /// Returns whether the partition is known to be on other nodes only.
    pub(crate) fn is_only_on_other_nodes(&self) -> bool {
        self.health() == Health::NoReplica && self.leader_hint().is_some()
    }

    /// Stores a hint unless a newer one is known. If it shows that the local replica is no longer a member, marks that
    /// replica as removed.
    pub(crate) fn record_leader_hint(&self, view: KnownLeaderAndMembers) {
        {
            let mut hint = self.leader_hint.lock();
            let version = |view: &KnownLeaderAndMembers| (view.term, *view.membership.log_id());
            if hint.as_ref().is_some_and(|hint| version(&hint.view) > version(&view)) {
                return;
            }
            *hint = Some(LeaderHint { view: view.clone(), received_at: Instant::now() });
        }
        if let Ok(replica) = self.running_replica() {
            let applied = *self.applied_index.borrow();
            let own_membership_id =
                *replica.raft.server_metrics().borrow_watched().committed_membership_config.log_id();
            // A new replica is not listed either, until the entry that adds it is committed. So only a replica that has
            // become a full member, with all its data, can count as removed.
            let is_unlisted =
                view.membership.get_node(&replica.id).is_none() && *view.membership.log_id() > own_membership_id;
            if is_unlisted && replica.is_full_member_with_data(applied) {
                replica.is_removed.store(true, Ordering::Relaxed);
            }
        }
        self.publish_or_expire_hint();
    }

    /// Publishes the hinted leadership, unless a usable replica on this node knows better.
    pub(crate) fn publish_or_expire_hint(&self) {
        let Some(view) = self.leader_hint() else { return };
        let health = self.health();
        let is_fresh = self.fresh_leader_hint().is_some();
        if self.has_member_replica_with_data() {
            if !is_fresh {
                *self.leader_hint.lock() = None;
            }
            return;
        }
        let hinted = Leadership { term: view.term, leader: view.leader().filter(|_| is_fresh), we_lead: false };
        self.publish_leadership_if_applicable(hinted, is_fresh, health);
    }

    /// Publishes a new leader as soon as its messages arrive. openraft does that only after it has stored the new term,
    /// so with a hung disk this node would keep its callers waiting for a former leader, or for itself.
    pub(crate) fn publish_leader_seen_in_messages(&self, replica: &RunningReplica) {
        let Some((term, node)) = replica.leader_contact.leader_term_and_node() else { return };
        let is_new_leader = {
            let published = self.leadership.borrow();
            term > published.term
                || (term == published.term && published.leader.as_ref().is_none_or(|leader| leader.node != node))
        };
        if is_new_leader
            && let Some(membership) = self.best_known_membership()
            && let Some((_, member)) = membership.nodes().find(|(_, member)| member.node == node)
        {
            let leadership = Leadership { term, leader: Some(member.clone().into()), we_lead: false };
            self.publish_leadership_if_applicable(leadership, true, Health::Running);
        }
    }

    /// Publishes a hinted leadership, if the group still has the `health` for which the caller has chosen it.
    /// `is_fresh` means that a message from that leader has arrived recently.
    fn publish_leadership_if_applicable(&self, hinted: Leadership, is_fresh: bool, health: Health) {
        self.leadership.send_if_modified(|published| {
            // A replica that has started since then publishes only its own changes, so it would never undo this one.
            if self.health() != health {
                return false;
            }
            let applies = match health {
                // No replica is on this node. The term may fall: a removed replica can have started an election that no
                // other replica noticed.
                Health::NoReplica => true,
                Health::Running => is_fresh && hinted.term >= published.term,
                // `Rebuilding`: the replica is being reopened after its openraft task died.
                Health::Rebuilding | Health::Halted(_) | Health::Stopped => false,
            };
            let changes = applies && (!published.we_lead || hinted.term > published.term) && *published != hinted;
            if changes {
                *published = hinted;
            }
            changes
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Leader;

    /// Fails if a thread that saw no replica, and was then delayed, erases the leader that a new replica has published.
    #[test]
    fn a_delayed_hint_does_not_overwrite_the_leader_of_a_new_replica() {
        let group = GroupInner::new(0, crate::Timing::default(), 1 << 20);
        let leader = Leader { node: 1, client_endpoint: "client:1".into(), peer_endpoint: "peers:1".into() };
        let published = Leadership { term: 2, leader: Some(leader), we_lead: false };
        let expired = Leadership { leader: None, ..published.clone() };
        group.set_replica_and_health(None, Health::Running);
        group.leadership.send_replace(published.clone());
        group.publish_leadership_if_applicable(expired.clone(), false, Health::NoReplica);
        assert_eq!(*group.leadership.borrow(), published);

        group.set_replica_and_health(None, Health::NoReplica);
        group.leadership.send_replace(published);
        group.publish_leadership_if_applicable(expired.clone(), false, Health::NoReplica);
        assert_eq!(*group.leadership.borrow(), expired);
    }
}
