//! The tasks around the openraft core of one replica, modelled on the product's replica, supervisor, barrier and group.

use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::ClientWriteResult;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{EmptyNode, Raft};
use openraft_rt::{AsyncRuntime, WatchReceiver};
use raft_tuning::leadership::{self, FollowerAcks};
use raft_tuning::timing::{Timing, raft_config};
use tokio::sync::{mpsc, oneshot};

use super::log::Log;
use super::machine::Machine;
use super::network::Network;
use super::port::{Barrier, Effect, Leadership, Met, Outcome, Port, Proposal};
use super::runtime::{Instant, Runtime};
use super::types::{CommittedLeaderId, Payload, TypeConfig};

/// openraft's core.
pub type Core = Raft<TypeConfig, Machine>;
pub type Lease = leadership::Lease<TypeConfig, Machine>;
pub type Contact = leadership::LeaderContact<Instant>;

/// The parameters for starting a replica.
pub struct Start {
    pub id: u64,
    pub port: Port,
    pub log: Log,
    pub timing: Timing,
    pub acks: Arc<FollowerAcks>,
    /// If set, the replica bootstraps the group with these members, unless the group is already initialized.
    pub founds: Option<Vec<u64>>,
    /// Receives the running core, and its contact with the leader. The core contains the port, so it is not
    /// sent through the port.
    pub runs: oneshot::Sender<(Core, Arc<Contact>)>,
    pub proposals: mpsc::UnboundedReceiver<Proposal>,
}

/// Runs a replica until its core stops.
pub async fn live(start: Start) {
    let Start { id, port, mut log, timing, acks, founds, runs, proposals } = start;
    if let Some(reason) = out_of_reach(&port, &mut log).await {
        return port.ask(Effect::Ended(reason));
    }
    let promised = matches!(log.read_vote().await, Ok(Some(_)));
    let network = Network { port: port.clone(), me: id, acks };
    let machine = Machine::new(port.clone());
    let config = Arc::new(raft_config("simulated", &timing).expect("a configuration of the product"));
    let raft = match Raft::build(id, config, network, log, machine).await {
        Ok(raft) => raft,
        Err(fatal) => return port.ask(Effect::Ended(fatal.to_string())),
    };
    let contact = Arc::new(Contact::new(timing, promised));
    raft.runtime_config().elect(contact.has_pre_restart_lease_expired());
    raft.run();
    // The process may be about to die.
    let _ = runs.send((raft.clone(), contact));
    port.ask(Effect::Started);
    Runtime::spawn(propose(raft.clone(), port.clone(), proposals));
    if let Some(members) = founds {
        found(&raft, members).await;
    }
    follow(&raft, &port).await;
    let reason = match &raft.metrics().borrow_watched().running_state {
        Ok(()) => "its tasks ended".to_owned(),
        Err(fatal) => fatal.to_string(),
    };
    port.ask(Effect::Ended(reason));
}

/// Returns an error message if the log has purged entries that the rows do not include, which means that files were
/// lost.
async fn out_of_reach(port: &Port, log: &mut Log) -> Option<String> {
    let state = log.get_log_state().await.ok()?;
    let (applied, purged) = (port.mark().index(), state.last_purged_log_id?.index);
    (applied < purged).then(|| format!("the rows are as of entry {applied}, and the log begins behind entry {purged}"))
}

async fn found(raft: &Core, members: Vec<u64>) {
    if matches!(raft.is_initialized().await, Ok(true)) {
        return;
    }
    let members: std::collections::BTreeMap<u64, EmptyNode> =
        members.into_iter().map(|id| (id, EmptyNode::default())).collect();
    // This fails if the group was initialized meanwhile, which is fine.
    let _ = raft.initialize(members).await;
}

/// Reports changes of leadership until the core stops.
async fn follow(raft: &Core, port: &Port) {
    let mut figures = raft.server_metrics();
    let mut known = Leadership::default();
    loop {
        let now = leadership(&figures.borrow_and_update());
        // A core that just started has not read its vote yet.
        if now.term >= known.term && now != known {
            known = now;
            port.ask(Effect::Leads(now));
        }
        if figures.changed().await.is_err() {
            return;
        }
    }
}

fn leadership(figures: &RaftServerMetrics<TypeConfig>) -> Leadership {
    Leadership {
        term: figures.vote.leader_id.term,
        leader: figures.current_leader,
        we_lead: figures.state.is_leader() && figures.vote.committed && figures.current_leader == Some(figures.id),
    }
}

/// Passes proposals to the core in order.
async fn propose(raft: Core, port: Port, mut proposals: mpsc::UnboundedReceiver<Proposal>) {
    while let Some((number, term, payload)) = proposals.recv().await {
        let (responder, outcome) = ProgressResponder::complete_only();
        let request = raft.write(Payload(payload)).with_leader(CommittedLeaderId::new(term));
        if request.responder(responder).await.is_err() {
            // The core has stopped, and never received the proposal.
            port.ask(Effect::Decided(number, Outcome::NotLeader(None)));
            continue;
        }
        let port = port.clone();
        Runtime::spawn(async move {
            let outcome = decided(outcome).await;
            if matches!(outcome, Outcome::NoQuorum) {
                port.ask(Effect::Met(Met::NoQuorum));
            }
            port.ask(Effect::Decided(number, outcome));
        });
    }
}

async fn decided(outcome: oneshot::Receiver<ClientWriteResult<TypeConfig>>) -> Outcome {
    match outcome.await {
        Ok(Ok(response)) => Outcome::Applied(response.log_id.index, response.data),
        Ok(Err(ClientWriteError::ForwardToLeader(forward))) => match forwarded(&forward) {
            Barrier::NotLeader(leader) => Outcome::NotLeader(leader),
            _ => Outcome::NoQuorum,
        },
        Ok(Err(_)) | Err(_) => Outcome::Unknown,
    }
}

fn forwarded(forward: &ForwardToLeader<TypeConfig>) -> Barrier {
    match forward.reason {
        ForwardReason::NotLeader => Barrier::NotLeader(forward.leader_id),
        ForwardReason::LeadershipTransfer | ForwardReason::LeaseExpired => Barrier::NoQuorum,
    }
}

/// Runs a read barrier: confirms that this node is the leader and has applied all committed entries. Reports the
/// outcome under `number`.
pub async fn confirm(lease: Lease, port: Port, number: u64, deadline: Duration) {
    let was_valid = lease.is_valid();
    let confirmed = Runtime::timeout(deadline, lease.read_barrier()).await;
    let outcome = match confirmed {
        Ok(Ok(index)) => Barrier::Passed(index),
        Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => forwarded(&forward),
        Err(_) | Ok(Err(_)) => Barrier::NoQuorum,
    };
    port.ask(Effect::Met(match outcome {
        Barrier::Passed(_) if was_valid => Met::BarrierLeased,
        Barrier::Passed(_) => Met::BarrierConfirmed,
        _ => Met::BarrierFailed,
    }));
    port.ask(Effect::Barrier(number, outcome));
}
