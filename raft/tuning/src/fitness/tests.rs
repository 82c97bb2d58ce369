use prost::Message;

use super::*;

const LOST: u64 = u64::MAX / 2;
const SECOND: Duration = Duration::from_secs(1);

/// Monitors that exchange probes. Node n is at index n - 1.
struct Cluster {
    monitors: Vec<FitnessMonitor>,
    states: Vec<LocalState>,
    probes: Vec<Probe>,
    now: u64,
    /// The round trip of a probe that is not late.
    distance: Duration,
    /// Every node that any monitor has ever found unfit.
    blamed: Vec<u64>,
}

struct Probe {
    arrival: u64,
    from: u64,
    to: u64,
    port: Port,
    round: u64,
    request: FitnessReport,
    response: FitnessReport,
}

impl Cluster {
    fn new(nodes: u64) -> Cluster {
        let state = LocalState { members: (1..=nodes).collect(), ..LocalState::default() };
        let monitors = (1..=nodes).map(|node| FitnessMonitor::new(node, 1, &Timing::default())).collect();
        let mut cluster = Cluster {
            monitors,
            states: vec![state; nodes as usize],
            probes: vec![],
            now: 0,
            distance: Duration::ZERO,
            blamed: vec![],
        };
        cluster.run(4, healthy);
        cluster
    }

    /// Runs rounds in which a probe is late by `delay(from, to, port)` rounds.
    fn run(&mut self, rounds: u64, delay: impl Fn(u64, u64, Port) -> u64) {
        let distance = self.distance;
        let nodes = 1..=self.monitors.len() as u64;
        for _ in 0..rounds {
            self.now += 1;
            for from in nodes.clone() {
                let round = self.monitors[from as usize - 1].end_round(&self.states[from as usize - 1]);
                for to in nodes.clone() {
                    if self.node(from).unfit_cause(to).is_some() && !self.blamed.contains(&to) {
                        self.blamed.push(to);
                    }
                    if self.node(from).skips_probes_this_round() {
                        continue;
                    }
                    for port in [Port::Peer, Port::Client] {
                        let [request, response] = [from, to].map(|node| self.node(node).own_report().clone());
                        let arrival = self.now + delay(from, to, port);
                        self.probes.push(Probe { arrival, from, to, port, round, request, response });
                    }
                }
            }
            let arrived: Vec<Probe> = self.probes.extract_if(.., |probe| probe.arrival <= self.now).collect();
            for probe in arrived {
                let sender = self.node(probe.from);
                let round_trip = Timing::default().tolerable_round_trip_max() * (sender.round - probe.round) as u32;
                sender.record_answer(probe.to, probe.port, probe.round, round_trip + distance);
                if probe.port == Port::Peer {
                    self.node(probe.to).record_report(probe.from, probe.request);
                    self.node(probe.from).record_report(probe.to, probe.response);
                }
            }
        }
    }

    fn node(&mut self, node: u64) -> &mut FitnessMonitor {
        &mut self.monitors[node as usize - 1]
    }

    #[track_caller]
    fn assert_all_blame(&self, node: u64, cause: UnfitCause) {
        assert!(self.monitors.iter().all(|monitor| monitor.unfit_cause(node) == Some(cause)), "{:#?}", self.monitors);
        assert_eq!(self.blamed, [node]);
    }
}

fn healthy(_: u64, _: u64, _: Port) -> u64 {
    0
}

fn links_of(node: u64, delay: u64) -> impl Fn(u64, u64, Port) -> u64 {
    move |from, to, _| if from == node || to == node { delay } else { 0 }
}

#[test]
fn a_fault_of_either_port_in_either_direction_is_blamed_on_its_node() {
    for (nodes, sick) in [(3, 1), (3, 3), (5, 2)] {
        for (bad_port, delay) in [(Port::Peer, 1), (Port::Peer, LOST), (Port::Client, 2), (Port::Client, LOST)] {
            for end in [0, 1] {
                let mut cluster = Cluster::new(nodes);
                cluster.run(12, |from, to, port| if [from, to][end] == sick && port == bad_port { delay } else { 0 });
                cluster.assert_all_blame(sick, UnfitCause::Network);
                cluster.run(16, healthy);
                assert_eq!(cluster.node(sick).willingness_to_lead(), WillingnessToLead::Reluctant);
                cluster.run(RECOVERY_ROUNDS, healthy);
                assert_eq!(cluster.node(sick).willingness_to_lead(), WillingnessToLead::Willing);
                assert_eq!(cluster.blamed, [sick]);
            }
        }
    }
}

#[test]
fn a_healthy_node_probes_in_every_second_round_and_the_gaps_blame_nobody() {
    let mut cluster = Cluster::new(3);
    let probes = std::cell::Cell::new(0);
    cluster.run(20, |from, to, port| {
        probes.set(probes.get() + u32::from((from, to, port) == (1, 2, Port::Client)));
        0
    });
    assert_eq!(probes.get(), 10);
    for slow_rounds in [1, 2, 3, 20].repeat(10) {
        cluster.run(slow_rounds, |_, to, port| u64::from(to == 2 && port == Port::Client));
        cluster.run(1, healthy);
    }
    assert_eq!(cluster.blamed, []);
}

#[test]
fn one_end_of_a_broken_link_stands_aside() {
    for nodes in [3, 5] {
        let mut cluster = Cluster::new(nodes);
        cluster.run(18, |from, to, _| if from + to == 3 { LOST } else { 0 });
        cluster.assert_all_blame(2, UnfitCause::ConnectionToPeer(1));
    }
}

#[test]
fn a_fault_that_comes_and_goes_is_found_but_a_short_one_is_not() {
    let mut cluster = Cluster::new(3);
    cluster.run(4, links_of(1, LOST));
    cluster.run(20, healthy);
    assert_eq!(cluster.blamed, []);
    for _ in 0..4 {
        cluster.run(4, links_of(1, LOST));
        cluster.run(4, healthy);
    }
    cluster.assert_all_blame(1, UnfitCause::Network);
}

#[test]
fn a_hung_disk_and_a_wrong_clock_are_named() {
    for cause in [UnfitCause::Disk, UnfitCause::Clock] {
        let mut cluster = Cluster::new(3);
        cluster.states[1].write_latency = SECOND * u32::from(cause == UnfitCause::Disk);
        cluster.states[1].has_wrong_clock = cause == UnfitCause::Clock;
        cluster.run(10, healthy);
        cluster.assert_all_blame(2, cause);
        assert_eq!(cluster.node(2).willingness_to_lead(), WillingnessToLead::Unfit);
    }
}

#[test]
fn nothing_changes_if_all_nodes_are_slow_or_one_is_busy() {
    let mut cluster = Cluster::new(3);
    cluster.run(40, |_, _, _| 3);
    cluster.run(40, healthy);
    cluster.states.iter_mut().zip(1..).for_each(|(state, seconds)| state.write_latency = SECOND * seconds);
    cluster.run(40, healthy);
    cluster.states[0].task_delay = SECOND / 5;
    cluster.run(40, links_of(1, 3));
    assert_eq!(cluster.blamed, []);
    assert!(cluster.monitors.iter().all(|monitor| monitor.willingness_to_lead() == WillingnessToLead::Willing));
}

fn silent_client_port(node: u64) -> impl Fn(u64, u64, Port) -> u64 {
    move |_, to, port| if to == node && port == Port::Client { LOST } else { 0 }
}

fn overloaded(nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.states[..nodes].iter_mut().for_each(|state| state.task_delay = SECOND / 10);
    cluster.run(8, healthy);
    cluster
}

#[test]
fn overloaded_nodes_are_not_blamed_in_turn() {
    let mut cluster = overloaded(2);
    for node in [1, 2, 3] {
        cluster.run(80, silent_client_port(node));
        let other = cluster.node(node % 3 + 1);
        assert!(other.is_responsive(node) && !other.is_only_client_port_silent(node));
    }
    assert_eq!(cluster.blamed, []);
}

#[test]
fn an_overload_does_not_hide_a_fault() {
    for (overloaded_nodes, rounds) in [(1, 16), (3, OVERLOADED_SILENCE_ROUNDS_MAX + 12)] {
        let mut cluster = overloaded(overloaded_nodes);
        cluster.run(rounds, silent_client_port(1));
        cluster.assert_all_blame(1, UnfitCause::Network);
        assert!(cluster.node(2).is_only_client_port_silent(1));
    }
    let mut cluster = overloaded(3);
    cluster.run(16, links_of(1, LOST));
    assert_eq!(cluster.node(2).unfit_cause(1), Some(UnfitCause::Network));
    assert!(!cluster.node(2).is_responsive(1));
}

#[test]
fn distant_nodes_get_more_time() {
    let mut cluster = Cluster::new(3);
    cluster.distance = Duration::from_millis(150);
    cluster.run(40, links_of(1, 1));
    assert_eq!(cluster.blamed, []);
    cluster.run(14, links_of(1, 2));
    cluster.assert_all_blame(1, UnfitCause::Network);
}

#[test]
fn a_node_that_is_cut_off_blames_only_itself_and_a_restart_clears_it() {
    let mut cluster = Cluster::new(3);
    cluster.run(12, links_of(1, LOST));
    assert_eq!(cluster.node(1).unfit_cause(1), Some(UnfitCause::CutOff));
    assert_eq!(cluster.node(2).unfit_cause(1), Some(UnfitCause::Network));
    assert_eq!(std::mem::take(&mut cluster.blamed), [1]);
    *cluster.node(1) = FitnessMonitor::new(1, 2, &Timing::default());
    cluster.run(1, healthy);
    cluster.blamed.clear();
    cluster.run(20, healthy);
    assert_eq!(cluster.blamed, []);
}

#[test]
fn the_survivors_of_a_placed_cluster_stay_fit() {
    let mut cluster = Cluster::new(5);
    cluster.states.iter_mut().for_each(|state| state.can_serve_in_minority = true);
    cluster.run(40, |from, to, _| if from.max(to) > 2 { LOST } else { 0 });
    assert_eq!(cluster.blamed, []);
}

/// Nodes of different builds exchange these bytes, so they must not change.
#[test]
fn the_encoding_is_stable() {
    let report = FitnessReport {
        process_instance_id: 1,
        link_suspicions: [(2, 9)].into(),
        task_delay_ms: 3,
        write_latency_ms: 4,
        has_slow_disk: true,
        has_wrong_clock: true,
        nearest_round_trip_ms: 5,
    };
    assert_eq!(
        report.encode_to_vec(),
        b"\x09\x01\0\0\0\0\0\0\0\x12\x04\x08\x02\x10\x09\x18\x03\x20\x04\x28\x01\x30\x01\x38\x05"
    );
}
