//! Applies the product's rules of leadership to a replica: when it may start an election, and when it sends heartbeats.

use openraft_rt::AsyncRuntime;
use raft_tuning::leadership::{allow_elections, should_pause_appends};

use super::cluster::Happening;
use super::port::Leadership;
use super::runtime::{self, Runtime};
use super::types::replica_id;
use crate::events::Micros;
use crate::world::{NodeEvent, World, duration, micros};

impl World {
    /// Runs the tick that was planned for `due`, and plans the next one. A paused process runs it late.
    pub fn tick(&mut self, number: usize, due: Micros) {
        let now = self.now();
        let Some(cluster) = &mut self.cluster else { return };
        let timing = &cluster.setting.timings[number];
        let host = &mut cluster.hosts[number];
        let late = duration(now - due);
        host.heartbeats.record_tick(timing, late);
        if let (Some(raft), Some(contact)) = (&host.raft, &host.contact) {
            runtime::within(number, || {
                if late >= timing.heartbeat {
                    contact.discount_own_stall(late);
                    self.coverage.stalls_excused += 1;
                }
                if host.leadership.we_lead {
                    contact.record_leading();
                }
                allow_elections(raft, !host.leadership.we_lead && contact.may_start_election(host.avoids_leadership()));
            });
        }
        let next = now + self.nodes[number].clock.lasts(micros(timing.heartbeat));
        self.at_node(next, number, NodeEvent::Raft(Happening::Tick(next)));
        self.follow_contact(number);
        self.send_or_pause(number);
    }

    /// Publishes a new leader whose messages have arrived, even if the core still waits for its disk.
    fn follow_contact(&mut self, number: usize) {
        let Some(host) = self.host(number) else { return };
        let Some((term, node)) = host.contact.as_ref().and_then(|contact| contact.leader_term_and_node()) else {
            return;
        };
        let leader = Some(replica_id(node as usize, 1));
        if term >= host.leadership.term && leader != host.leadership.leader {
            self.coverage.leaders_known_before_core += 1;
            self.led_by(number, Leadership { term, leader, we_lead: false });
        }
    }

    fn send_or_pause(&mut self, number: usize) {
        let now = self.now();
        let Some(cluster) = &self.cluster else { return };
        let host = &cluster.hosts[number];
        let age = |since: Option<Micros>| duration(now - since.unwrap_or(now));
        let timing = &cluster.setting.timings[number];
        let alone = host.leadership.we_lead.then(|| {
            let led_for = duration(now - host.leadership_since);
            let since_quorum = runtime::within(number, || cluster.lease(number)?.time_since_quorum_ack());
            since_quorum.map_or(led_for, |since| since.min(led_for))
        });
        let pauses = alone
            .is_some_and(|alone| should_pause_appends(timing, alone, age(host.unfit_since), age(host.writing_since)));
        if pauses && !host.port.is_silent() {
            match host.unfit_since {
                Some(_) => self.coverage.pauses_while_unfit += 1,
                None => self.coverage.pauses_without_majority += 1,
            }
        }
        host.port.set_silent(pauses);
        let Some((alone, raft)) = alone.zip(host.raft.clone()) else { return };
        if host.heartbeats.is_due(timing, alone) {
            runtime::within(number, || Runtime::spawn(async move { drop(raft.trigger().heartbeat().await) }));
        } else {
            self.coverage.heartbeats_skipped += 1;
        }
    }
}
