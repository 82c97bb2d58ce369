//! Feeds the product's fitness monitor with probes and disk latencies, and moves leadership away from an unfit node.

use raft_tuning::fitness::{LocalState, Port, UnfitCause, WillingnessToLead};

use super::cluster::{Happening, Host};
use super::frame::{Body, Frame, Lane, ProbeId};
use super::types::{node_of, replica_id};
use crate::swarm::NODES;
use crate::world::{NodeEvent, World, duration, micros};

/// The rounds between two attempts to transfer leadership. The product tries once a second.
const TRANSFER_ROUNDS: u64 = 4;

impl Host {
    /// Returns whether the node should lead only if no other node can.
    #[must_use]
    pub fn avoids_leadership(&self) -> bool {
        self.monitor.willingness_to_lead() != WillingnessToLead::Willing
    }
}

impl World {
    /// Judges a round of probes, acts on the verdict, and starts the next round.
    pub fn end_probe_round(&mut self, number: usize) {
        let now = self.now();
        let Some(cluster) = &mut self.cluster else { return };
        let interval = micros(cluster.setting.timings[number].tolerable_round_trip_max());
        let host = &mut cluster.hosts[number];
        let previous_candidacy = host.monitor.willingness_to_lead();
        // A wrong clock is not reported, so that the rules of replicated time still meet leaders that have one.
        let round = host.monitor.end_round(&LocalState {
            members: (0..NODES as u64).collect(),
            write_latency: duration(now - host.writing_since.unwrap_or(now)),
            ..LocalState::default()
        });
        let candidacy = host.monitor.willingness_to_lead();
        let has_changed = candidacy != previous_candidacy;
        if has_changed {
            host.unfit_since = (candidacy == WillingnessToLead::Unfit).then_some(now);
            match host.monitor.unfit_cause(number as u64) {
                Some(UnfitCause::Disk) => self.coverage.unfit_disks += 1,
                Some(UnfitCause::Network) => self.coverage.unfit_networks += 1,
                Some(UnfitCause::ConnectionToPeer(_)) => self.coverage.unfit_links += 1,
                _ => self.coverage.recoveries += u64::from(candidacy == WillingnessToLead::Willing),
            }
        }
        let wants_transfer = host.leadership.we_lead && host.avoids_leadership();
        let from = host.id;
        let skips_probes = host.monitor.skips_probes_this_round();
        let probe =
            Body::Probe(ProbeId { boot: self.nodes[number].boot, round, sent: now }, host.monitor.own_report().clone());
        for other in (0..NODES).filter(|other| *other != number && !skips_probes) {
            let frame = Frame { from, to: replica_id(other, 1), session: 0, number: 0, body: probe.clone() };
            self.send_frame(number, Lane::Control, frame);
        }
        if wants_transfer && (has_changed || round.is_multiple_of(TRANSFER_ROUNDS)) {
            self.give_up_leadership(number);
        }
        let next = now + self.nodes[number].clock.lasts(interval);
        self.at_node(next, number, NodeEvent::Raft(Happening::EndProbeRound));
    }

    /// Handles a probe or the response to one.
    pub fn deliver_probe(&mut self, number: usize, frame: &Frame) {
        let boot = self.nodes[number].boot;
        let now = self.now();
        let Some(Host { monitor, .. }) = self.host(number) else { return };
        let peer = node_of(frame.from) as u64;
        match &frame.body {
            Body::Probe(id, report) => {
                monitor.record_report(peer, report.clone());
                let response = frame.answer(Body::Probed(*id, monitor.own_report().clone()));
                self.send_frame(number, Lane::Control, response);
            }
            Body::Probed(id, report) if id.boot == boot => {
                monitor.record_report(peer, report.clone());
                // Both ports of a simulated node share one link.
                monitor.record_answer(peer, Port::Peer, id.round, duration(now - id.sent));
                monitor.record_answer(peer, Port::Client, id.round, duration(now - id.sent));
            }
            _ => {}
        }
    }

    /// Transfers leadership to the first node that is reachable, willing and ready.
    fn give_up_leadership(&mut self, leader: usize) {
        for other in (0..NODES).filter(|other| *other != leader) {
            let is_willing = self.host(other).is_some_and(|host| host.raft.is_some() && !host.avoids_leadership());
            if is_willing && self.net.is_joined(leader, other) && self.transfer(leader, other) {
                self.coverage.transfers_for_fitness += 1;
                return;
            }
        }
    }
}
