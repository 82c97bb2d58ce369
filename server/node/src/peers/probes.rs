//! Probes the other nodes once in each interval, a *probe round*. From the results, [`raft::fitness`] decides which
//! nodes are fit to serve.

use std::time::Duration;

use raft::PeerCallError;
use raft::fitness::{FitnessReport, LocalState, PROBE_TIMEOUT_ROUNDS_MAX, Port, WillingnessToLead};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::protocol;
use crate::health::{forwarding, missing_keys};
use crate::node::Node;

/// Probes until dropped. The rounds run on Raft's threads, so a node whose request handlers are stuck can still find
/// itself unfit.
pub async fn run(node: Node) {
    let rounds = node.raft().runtime().spawn(run_rounds(node.clone(), Handle::current()));
    let _ = AbortOnDropHandle::new(rounds).await;
}

async fn run_rounds(node: Node, handler_runtime: Handle) {
    let raft = node.raft();
    let interval = raft.timing().tolerable_round_trip_max();
    let timeout = interval * PROBE_TIMEOUT_ROUNDS_MAX;
    let task_delay = watch::Sender::new(Duration::ZERO);
    let mut probes = JoinSet::new();
    loop {
        let members = raft.members();
        let latest_delay = *task_delay.borrow();
        let next_round_number = node.fitness().end_probe_round(&LocalState {
            members: members.iter().map(|member| member.node).collect(),
            write_latency: raft.log_write_latency(),
            task_delay: latest_delay,
            has_wrong_clock: node.compare_clocks().nodes_with_wrong_clock.contains(&raft.id()),
            // If the partitions have replicas on only some nodes, one may keep its leader while most nodes are down.
            can_serve_in_minority: raft.not_all_members_vote_everywhere()
                && raft.groups().iter().any(raft::Group::has_live_leader),
        });
        let willingness = node.fitness().lock_monitor().willingness_to_lead();
        raft.set_willingness_to_lead(match willingness {
            WillingnessToLead::Willing if missing_keys::alarm(&node).is_some() => WillingnessToLead::Reluctant,
            other => other,
        });
        // To save work, a node that has nothing to report probes only in every second round.
        let skips_probes = node.fitness().lock_monitor().skips_probes_this_round();
        for member in members.into_iter().filter(|member| member.node != raft.id() && !skips_probes) {
            probes.spawn(probe_peer_port(node.clone(), member.node, next_round_number, timeout));
            probes.spawn_on(
                forwarding::probe_client_port(node.clone(), member, next_round_number, timeout),
                &handler_runtime,
            );
        }
        let round_end = Instant::now() + interval;
        tokio::time::sleep_until(round_end).await;
        probes.spawn_on(measure_task_delay(task_delay.clone(), round_end), &handler_runtime);
        while probes.try_join_next().is_some() {}
    }
}

/// Records how late this task runs. That includes one wait for a thread of Raft's runtime, and one for a thread of the
/// handlers' runtime. Even a busy node runs some tasks at once, so a short delay does not replace a long one, which
/// fades over the next rounds instead.
async fn measure_task_delay(task_delay: watch::Sender<Duration>, due: Instant) {
    task_delay.send_modify(|delay| *delay = due.elapsed().max(*delay * 2 / 3));
}

async fn probe_peer_port(node: Node, peer: u64, round: u64, timeout: Duration) {
    let own_report = node.fitness().lock_monitor().own_report().clone();
    let sent_at = Instant::now();
    let response = protocol::FITNESS_PROBE.ask(node.raft(), peer, &own_report, timeout).await;
    let mut monitor = node.fitness().lock_monitor();
    match response {
        Ok(report) => monitor.record_report(peer, report),
        // A node that is starting has no report. Its rejection still shows that the connection works.
        Err(PeerCallError::Refused(_)) => {}
        Err(_) => return,
    }
    monitor.record_answer(peer, Port::Peer, round, sent_at.elapsed());
}

/// Answers a probe. Reports travel both ways, so a node that cannot open connections still learns of its fault.
pub(super) fn answer_probe(node: &Node, from: u64, report: FitnessReport) -> FitnessReport {
    let mut monitor = node.fitness().lock_monitor();
    monitor.record_report(from, report);
    monitor.own_report().clone()
}
