//! Leader hints: how a node learns the leader and the members of a partition that it has no replica of.
//!
//! A leader sends a hint to every node when it is elected or the membership changes, and repeats it while a majority
//! acknowledges it. A hint is only used for routing and is never stored, so an outdated one costs one rejected request.
//! No hints are sent while every node votes in every partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use openraft_rt::WatchReceiver;

use crate::group::{GroupInner, Leadership};
use crate::host::NodeInner;
use crate::net::Lane;
use crate::placement::View;
use crate::progress::lock;
use crate::status::Health;
use crate::types::node_of;
use crate::wire::frame::Body;
use crate::wire::order::Order;
use crate::wire::{self, Frame};

/// How many heartbeats pass before a leader repeats its hints.
const REPEAT_HEARTBEATS: u32 = 3;

/// The newest hint about a group. Its membership is committed.
pub(crate) struct Hint {
    view: View,
    received: Instant,
}

impl GroupInner {
    /// Returns the newest hint, however old it is.
    pub(crate) fn hint(&self) -> Option<View> {
        lock(&self.hint).as_ref().map(|hint| hint.view.clone())
    }

    /// Returns the newest hint, unless its leader has stopped repeating it.
    pub(crate) fn fresh_hint(&self) -> Option<View> {
        let hint = lock(&self.hint);
        let fresh = hint.as_ref().filter(|hint| hint.received.elapsed() < self.timing.election_max * 2);
        fresh.map(|hint| hint.view.clone())
    }

    /// Returns whether the partition is known to be on other nodes only.
    pub(crate) fn is_remote(&self) -> bool {
        self.health() == Health::Vacant && self.hint().is_some()
    }

    fn note_hint(&self, view: View) {
        {
            let mut hint = lock(&self.hint);
            let age = |view: &View| (view.term, *view.membership.log_id());
            if hint.as_ref().is_some_and(|hint| age(&hint.view) > age(&view)) {
                return;
            }
            *hint = Some(Hint { view: view.clone(), received: Instant::now() });
        }
        if let Ok(replica) = self.replica() {
            let applied = *self.applied.borrow();
            let own = *replica.raft.server_metrics().borrow_watched().committed_membership_config.log_id();
            // A new replica is not listed either, until the entry that adds it is committed.
            let is_unlisted = view.membership.get_node(&replica.id).is_none() && *view.membership.log_id() > own;
            if is_unlisted && replica.is_complete(applied) {
                replica.is_removed.store(true, Ordering::Relaxed);
            }
        }
        self.follow_hint();
    }

    /// Publishes the hinted leadership, unless a usable replica on this node knows better.
    pub(crate) fn follow_hint(&self) {
        let Some(view) = self.hint() else { return };
        let (health, is_fresh) = (self.health(), self.fresh_hint().is_some());
        if self.is_local() {
            if !is_fresh {
                *lock(&self.hint) = None;
            }
            return;
        }
        let hinted = Leadership { term: view.term, leader: view.leader().filter(|_| is_fresh), we_lead: false };
        self.publish_hint(hinted, is_fresh, health);
    }

    /// Publishes a hinted leadership, if the group still has the `health` for which the caller has chosen it.
    fn publish_hint(&self, hinted: Leadership, is_fresh: bool, health: Health) {
        self.leadership.send_if_modified(|known| {
            // A replica that has started since then publishes only its own changes, so it would never undo this one.
            if self.health() != health {
                return false;
            }
            let applies = match health {
                // The term may fall: a removed replica can have started an election that no other replica noticed.
                Health::Vacant => true,
                Health::Running => is_fresh && hinted.term >= known.term,
                Health::Rebuilding | Health::Halted(_) | Health::Stopped => false,
            };
            let changes = applies && !known.we_lead && *known != hinted;
            if changes {
                *known = hinted;
            }
            changes
        });
    }
}

/// Records the hints of another node.
pub(crate) fn receive(node: &NodeInner, hints: wire::Hints) -> Result<(), String> {
    for view in hints.groups {
        let partition = view.partition;
        let group = node.groups.get(partition as usize);
        let group = group.ok_or_else(|| format!("there is no partition {partition} here"))?;
        group.note_hint(View::try_from(view).map_err(|error| error.to_string())?);
    }
    Ok(())
}

/// Sends this node's hints and expires those of others, until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let (mut sent, mut sent_at) = (Vec::new(), Instant::now());
    while node.stop.run_until_cancelled(node.ticker.tick()).await.is_some() {
        let led: Vec<(&GroupInner, View)> =
            node.groups.iter().filter_map(|group| Some((&**group, own_hint(group)?))).collect();
        let state: Vec<_> =
            led.iter().map(|(group, view)| (group.partition, view.term, *view.membership.log_id())).collect();
        if state != sent || sent_at.elapsed() >= node.config.timing.heartbeat * REPEAT_HEARTBEATS {
            (sent, sent_at) = (state, Instant::now());
            send(&node, led);
            node.groups.iter().for_each(|group| group.follow_hint());
        }
    }
}

/// Returns the hint about a group that this node leads with a majority.
fn own_hint(group: &GroupInner) -> Option<View> {
    let (term, we_lead) = {
        let leadership = group.leadership.borrow();
        (leadership.term, leadership.we_lead)
    };
    if !we_lead || !group.is_led() {
        return None;
    }
    let replica = group.replica().ok()?;
    let membership = replica.raft.server_metrics().borrow_watched().committed_membership_config.clone();
    let view = View { term, leader: node_of(replica.id), membership };
    view.membership.get_node(&replica.id).is_some().then_some(view)
}

fn send(node: &NodeInner, led: Vec<(&GroupInner, View)>) {
    let Some(members) = node.groups[0].membership() else { return };
    let votes = |view: &View, node: u64| view.membership.voter_ids().any(|voter| node_of(voter) == node);
    if led.iter().all(|(_, view)| members.nodes().all(|(_, member)| votes(view, member.node))) {
        return;
    }
    let hints = wire::Hints { groups: led.iter().map(|(group, view)| view.to_wire(group.partition)).collect() };
    let body = Body::Order(Order::Hints(hints).into());
    for (_, member) in members.nodes().filter(|(_, member)| member.node != node.me()) {
        let link = node.links.get(member.node, &node.current_address(member).peer_endpoint, Lane::Control);
        // The hints are repeated, so neither a failure nor the reply matters.
        let _ = link.open().and_then(|link| link.ask(Frame { body: Some(body.clone()), ..Frame::default() }));
    }
    // They also tell this node the members while its replica restarts.
    for (group, view) in led {
        group.note_hint(view);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::Leader;

    /// Fails if a thread that saw no replica, and was then delayed, erases the leader that a new replica has published.
    #[test]
    fn a_delayed_hint_does_not_overwrite_the_leader_of_a_new_replica() {
        let group = GroupInner::new(0, crate::Timing::default(), 1 << 20);
        let leader = Leader { node: 1, endpoint: "client:1".into(), peer_endpoint: "peers:1".into() };
        let published = Leadership { term: 2, leader: Some(leader), we_lead: false };
        let expired = Leadership { leader: None, ..published.clone() };
        group.set(None, Health::Running);
        group.leadership.send_replace(published.clone());
        group.publish_hint(expired.clone(), false, Health::Vacant);
        assert_eq!(*group.leadership.borrow(), published);

        group.set(None, Health::Vacant);
        group.leadership.send_replace(published);
        group.publish_hint(expired.clone(), false, Health::Vacant);
        assert_eq!(*group.leadership.borrow(), expired);
    }
}
