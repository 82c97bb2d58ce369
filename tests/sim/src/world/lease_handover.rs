//! Replaces the server's query that takes the leases of an ended term to the next leader.

use scheduler::dispatcher::Handover;

use crate::events::{MS, Micros};
use crate::world::{NodeEvent, World};

/// The pause before a node looks for the next leader again.
const RETRY_EVERY: Micros = 25 * MS;
/// How long a node looks for the next leader.
const RETRY_FOR: Micros = 2_500 * MS;

/// Leases that wait for the next leader.
#[derive(Debug)]
pub struct PendingLeases {
    handover: Handover,
    until: Micros,
}

impl World {
    /// Starts the handover of the leases of a term that has ended.
    pub fn begin_lease_handover(&mut self, number: usize, handover: Handover) {
        let pending = PendingLeases { handover, until: self.now() + RETRY_FOR };
        self.at_node(self.now(), number, NodeEvent::SendLeases(pending));
    }

    /// Sends leases to the leader that this node knows, or tries again later.
    pub fn send_leases(&mut self, number: usize, pending: PendingLeases) {
        let now = self.now();
        let member = &self.nodes[number].member;
        let leader = if member.leads.is_some() { Some(number) } else { member.leader };
        let is_ready = |leader: &usize| self.nodes[*leader].office.as_ref().is_some_and(|office| office.desk.is_some());
        if let Some(leader) = leader.filter(is_ready)
            && let Some(arrival) = self.net.stream(now, now, number, leader)
        {
            self.at_node(arrival, leader, NodeEvent::LeasesArrive(pending.handover));
        } else if now < pending.until {
            self.at_node(now + RETRY_EVERY, number, NodeEvent::SendLeases(pending));
        }
    }
}
