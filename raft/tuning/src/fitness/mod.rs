//! Decides which nodes are fit to serve.
//!
//! Raft replaces a leader that is dead. It keeps one whose disk hangs, whose network links are slow, or to which other
//! nodes cannot forward calls. So in a **round**, each node probes the peer port and the client port of each other
//! node, times its own disk, and sends the results to all of them as a [`FitnessReport`]. Every node applies the same
//! rule to these reports (`verdict`), and so knows whether it must give up its leaderships without asking a
//! coordinator.
//!
//! The caller sends the probes, and calls [`FitnessMonitor::end_round`] every [`Timing::tolerable_round_trip_max`].
//! Time is counted in rounds, so a node that was suspended does not blame the others for its absence.
//!
//! A disk or a link must exceed its limit for 1.5 s, or repeatedly for more than a third of the time. A round trip may
//! take up to 3 s longer if a node is busy, or if all nodes are far apart. If all nodes are equally slow, none is
//! unfit.
//!
//! The cluster is **overloaded** while tasks wait long for a thread on most nodes. Moving leaders then only adds work,
//! so a client port, where probes queue behind calls, may be silent for 30 s.

mod report;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::timing::Timing;
pub use report::FitnessReport;
use report::Suspicion;
pub use verdict::UnfitCause;

/// The most rounds that a probe may take, however busy the nodes are.
pub const PROBE_TIMEOUT_ROUNDS_MAX: u32 = 12;
/// The rounds for which a client port may answer no probe while the cluster is overloaded.
const OVERLOADED_SILENCE_ROUNDS_MAX: u64 = 120;
/// The rounds for which a report counts. The report of a node that has failed must expire before that failure can make
/// any node unfit.
const REPORT_VALID_ROUNDS: u64 = 7;
/// The rounds for which a node must have been fit before it leads again.
const RECOVERY_ROUNDS: u64 = 36;
/// About how often a probe and its response wait for a thread.
const TASK_SWITCHES_PER_PROBE: u64 = 8;
/// A slow disk is a fault only if its writes take this many times as long as those of the other nodes.
const SLOW_DISK_RATIO: u64 = 4;

/// The facts that a node knows about itself at the end of a round.
#[derive(Clone, Debug, Default)]
pub struct LocalState {
    /// The ids of all nodes.
    pub members: Vec<u64>,
    /// How long a write to the log takes at present.
    pub write_latency: Duration,
    /// How long a task waits for a thread at present. A busy node responds late although its links are good.
    pub task_delay: Duration,
    pub has_wrong_clock: bool,
    /// Whether some partition works for this node even if most nodes are down. That is possible only if partitions have
    /// their replicas on a subset of the nodes.
    pub can_serve_in_minority: bool,
}

/// Whether a node should lead partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WillingnessToLead {
    Willing,
    /// It transfers its leaderships, and leads only the partitions that no other node can.
    Reluctant,
    /// It also forces an election where a transfer does not succeed.
    Unfit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Peer,
    Client,
}

/// One node's view of the fitness of all nodes.
#[derive(Debug)]
pub struct FitnessMonitor {
    own_id: u64,
    round_ms: u64,
    round: u64,
    skips_probes_this_round: bool,
    own_report: FitnessReport,
    /// A score that rises in each round with slow writes, and falls in the others.
    disk_suspicion: Suspicion,
    /// A score that rises in each round in which most nodes are overloaded, and falls in the others.
    overload_suspicion: Suspicion,
    peers: BTreeMap<u64, Peer>,
    findings: BTreeMap<u64, Finding>,
    /// The first round in which this node may lead again.
    may_lead_from_round: u64,
}

#[derive(Debug)]
struct Peer {
    /// For each port, the newest round whose probe was answered.
    last_answered_round_by_port: [u64; 2],
    /// The latest round trip to its peer port.
    round_trip_ms: u64,
    /// A score that rises in each round with a late probe, and falls in the others.
    link_suspicion: Suspicion,
    report: Option<FitnessReport>,
    /// The round in which the peer's latest message arrived.
    last_contact_round: u64,
}

/// The reason why a node seems unfit, and the number of consecutive rounds in which it has seemed so.
#[derive(Debug)]
struct Finding {
    cause: UnfitCause,
    rounds: u64,
}

impl FitnessMonitor {
    /// `process_id` must differ from that of the node's previous start.
    pub fn new(own_id: u64, process_id: u64, timing: &Timing) -> FitnessMonitor {
        FitnessMonitor {
            own_id,
            round_ms: millis(timing.tolerable_round_trip_max()).max(1),
            round: 0,
            skips_probes_this_round: false,
            own_report: FitnessReport { process_instance_id: process_id, ..FitnessReport::default() },
            disk_suspicion: Suspicion::default(),
            overload_suspicion: Suspicion::default(),
            peers: BTreeMap::new(),
            findings: BTreeMap::new(),
            may_lead_from_round: 0,
        }
    }

    /// Returns this node's report, which its probes of peer ports and its responses carry.
    pub fn own_report(&self) -> &FitnessReport {
        &self.own_report
    }

    /// Records that a node has answered the probe that was sent in `round`.
    pub fn record_answer(&mut self, node: u64, port: Port, round: u64, round_trip: Duration) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let newest = &mut peer.last_answered_round_by_port[port as usize];
        *newest = round.max(*newest);
        if port == Port::Peer {
            peer.round_trip_ms = millis(round_trip);
            peer.last_contact_round = self.round;
        }
    }

    /// Returns whether the current round needs no probes. Probes are much of an idle node's cost, so it sends them only
    /// in every second round while it has nothing to report.
    pub fn skips_probes_this_round(&self) -> bool {
        self.skips_probes_this_round
    }

    pub fn record_report(&mut self, node: u64, report: FitnessReport) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if peer.report.as_ref().is_none_or(|previous| previous.process_instance_id != report.process_instance_id) {
            // The node has just started. The probes that it missed while it was down say nothing about its links.
            *peer = Peer::new(self.round);
            self.findings.remove(&node);
            self.own_report.link_suspicions.insert(node, 0);
        }
        peer.report = Some(report);
        peer.last_contact_round = self.round;
    }

    /// Judges the round that ends now, and returns the number of the next one.
    pub fn end_round(&mut self, local: &LocalState) -> u64 {
        self.peers.retain(|node, _| local.members.contains(node));
        for node in local.members.iter().filter(|node| **node != self.own_id) {
            self.peers.entry(*node).or_insert_with(|| Peer::new(self.round));
        }
        self.own_report.has_wrong_clock = local.has_wrong_clock;
        self.measure_load(local.task_delay);
        self.measure_links();
        self.measure_disk(local.write_latency);
        self.update_findings(local);
        self.skips_probes_this_round = self.is_uneventful();
        self.round += 1;
        if self.willingness_to_lead() == WillingnessToLead::Unfit {
            self.may_lead_from_round = self.round + RECOVERY_ROUNDS;
        }
        self.round
    }

    /// Returns whether every port has answered a probe of this round, this node is not busy, and it suspects no disk or
    /// link.
    fn is_uneventful(&self) -> bool {
        let is_prompt = |peer: &Peer| {
            peer.last_answered_round_by_port == [self.round; 2] && peer.link_suspicion == Suspicion::default()
        };
        let is_busy = self.own_report.task_delay_ms.saturating_mul(TASK_SWITCHES_PER_PROBE) >= self.round_ms;
        self.round > 0 && !is_busy && self.disk_suspicion == Suspicion::default() && self.peers.values().all(is_prompt)
    }

    fn measure_load(&mut self, task_delay: Duration) {
        self.own_report.task_delay_ms = millis(task_delay);
        let reports = self.peer_reports().map(|(_, report)| report).chain([&self.own_report]);
        // With this delay, the waits for threads alone take the two rounds that a client port is allowed.
        let limit_ms = self.round_ms * 2 / TASK_SWITCHES_PER_PROBE;
        let overloaded_nodes = reports.filter(|report| report.task_delay_ms > limit_ms).count();
        self.overload_suspicion.record_round(overloaded_nodes * 2 > self.peers.len() + 1);
    }

    pub fn is_cluster_overloaded(&self) -> bool {
        self.overload_suspicion.is_fault()
    }

    fn measure_links(&mut self) {
        let is_overloaded = self.is_cluster_overloaded();
        self.own_report.nearest_round_trip_ms = self.peers.values().map(|peer| peer.round_trip_ms).min().unwrap_or(0);
        // On a long link, TCP often holds a message for another round trip or two. If all links are long, that is
        // normal.
        let best_link_ms = self
            .peer_reports()
            .map(|(_, report)| report.nearest_round_trip_ms)
            .fold(self.own_report.nearest_round_trip_ms, u64::min);
        for peer in self.peers.values_mut() {
            let their_delay_ms = peer.recent_report(self.round).map_or(0, |report| report.task_delay_ms);
            let busy_ms = their_delay_ms.max(self.own_report.task_delay_ms).saturating_mul(TASK_SWITCHES_PER_PROBE);
            let excused_rounds =
                (busy_ms.saturating_add(best_link_ms * 2) / self.round_ms).min(PROBE_TIMEOUT_ROUNDS_MAX.into());
            // The number of rounds since the newest probe that each port has answered.
            let [peer_port, client_port] = peer.last_answered_round_by_port.map(|answered| self.round - answered);
            // A leader's lease does not depend on the client port, so that port may take twice as long.
            let client_port_max = if is_overloaded { OVERLOADED_SILENCE_ROUNDS_MAX } else { excused_rounds + 1 };
            let is_late = peer_port > excused_rounds || client_port > client_port_max;
            peer.link_suspicion.record_round(is_late && !self.skips_probes_this_round);
        }
        self.own_report.link_suspicions =
            self.peers.iter().map(|(node, peer)| (*node, peer.link_suspicion.0)).collect();
    }

    fn measure_disk(&mut self, write_latency: Duration) {
        let mut others_ms: Vec<u64> = self.peer_reports().map(|(_, report)| report.write_latency_ms).collect();
        others_ms.sort_unstable();
        let median_ms = others_ms.get(others_ms.len() / 2).copied().unwrap_or(0);
        let limit_ms = median_ms.saturating_mul(SLOW_DISK_RATIO).max(self.round_ms * 2);
        self.own_report.write_latency_ms = millis(write_latency);
        self.disk_suspicion.record_round(self.own_report.write_latency_ms > limit_ms);
        self.own_report.has_slow_disk = self.disk_suspicion.is_fault();
    }

    fn update_findings(&mut self, local: &LocalState) {
        let in_contact = self.peers.values().filter(|peer| peer.has_contact(self.round)).count() + 1;
        let causes = if in_contact * 2 <= self.peers.len() + 1 && !local.can_serve_in_minority {
            BTreeMap::from([(self.own_id, UnfitCause::CutOff)])
        } else {
            verdict::unfit_nodes(
                &local.members,
                &self.peer_reports().chain([(self.own_id, &self.own_report)]).collect(),
            )
        };
        let previous = std::mem::take(&mut self.findings);
        for (node, cause) in causes {
            let rounds = previous.get(&node).map_or(0, |finding| finding.rounds) + 1;
            self.findings.insert(node, Finding { cause, rounds });
        }
    }

    fn peer_reports(&self) -> impl Iterator<Item = (u64, &FitnessReport)> {
        self.peers.iter().filter_map(|(node, peer)| Some((*node, peer.recent_report(self.round)?)))
    }

    /// Returns why a node is unfit, if it is.
    pub fn unfit_cause(&self, node: u64) -> Option<UnfitCause> {
        let finding = self.findings.get(&node)?;
        // The reports are from different instants. While a node fails or recovers, they may show only one of its links
        // as bad. So a single bad link must last longer before it counts.
        let rounds_needed = if matches!(finding.cause, UnfitCause::ConnectionToPeer(_)) { 9 } else { 3 };
        (finding.rounds >= rounds_needed).then_some(finding.cause)
    }

    pub fn willingness_to_lead(&self) -> WillingnessToLead {
        match self.unfit_cause(self.own_id) {
            // If the other nodes are down, a node that seems cut off must be able to lead as soon as one returns.
            Some(cause) if cause != UnfitCause::CutOff => WillingnessToLead::Unfit,
            _ if self.round < self.may_lead_from_round || UnfitCause::self_reported(&self.own_report).is_some() => {
                WillingnessToLead::Reluctant
            }
            _ => WillingnessToLead::Willing,
        }
    }

    /// Returns whether this node's probes of another one keep failing or being late.
    pub fn has_bad_connection_to(&self, node: u64) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.link_suspicion.is_fault())
    }

    /// Returns whether a node answers this one's probes as fast as their load allows.
    pub fn is_responsive(&self, node: u64) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.link_suspicion < Suspicion::BLAME_THRESHOLD)
    }

    /// Returns whether a node's client port has stopped answering, although its peer port has not. A silence that the
    /// load explains does not count.
    pub fn is_only_client_port_silent(&self, node: u64) -> bool {
        let answered_rounds = self.peers.get(&node).map(|peer| peer.last_answered_round_by_port);
        answered_rounds.is_some_and(|[peer_port, client_port]| peer_port > client_port + REPORT_VALID_ROUNDS)
            && !self.is_responsive(node)
    }
}

impl Peer {
    fn new(round: u64) -> Peer {
        Peer {
            last_answered_round_by_port: [round; 2],
            round_trip_ms: 0,
            link_suspicion: Suspicion::default(),
            report: None,
            last_contact_round: round,
        }
    }

    fn has_contact(&self, round: u64) -> bool {
        round - self.last_contact_round < REPORT_VALID_ROUNDS
    }

    fn recent_report(&self, round: u64) -> Option<&FitnessReport> {
        self.report.as_ref().filter(|_| self.has_contact(round))
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}
