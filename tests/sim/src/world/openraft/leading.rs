//! Connects a node's terms, proposals and reads to its replica, modelled on the product's group and partition.

use bytes::Bytes;
use openraft_rt::AsyncRuntime;

use super::cluster::{Cluster, Happening};
use super::port::{Barrier, Leadership, Outcome};
use super::replica::{Lease, confirm};
use super::runtime::{self, Runtime};
use super::types::{Answers, node_of};
use crate::digest::Trace;
use crate::events::MS;
use crate::world::log::Leading;
use crate::world::proposer::{ReplyTo, Submitted};
use crate::world::{Call, NodeEvent, World, wire};

impl Cluster {
    /// Returns whether a node holds a valid leader lease, so that no other node can lead.
    #[must_use]
    pub fn is_trusted(&self, node: usize) -> bool {
        self.lease(node).is_some_and(|lease| runtime::within(node, || lease.is_valid()))
    }

    /// Returns the lease of a running replica. Use it only in its node's context (see `runtime::within`).
    #[must_use]
    pub fn lease(&self, node: usize) -> Option<Lease> {
        let host = &self.hosts[node];
        let raft = host.raft.clone()?;
        Some(Lease {
            raft,
            follower_acks: host.acks.clone(),
            last_transfer_term: host.handing_over.clone(),
            timing: self.setting.timings[node].clone(),
        })
    }
}

impl World {
    /// Handles a change of term or leader that a node's replica reports.
    pub fn led_by(&mut self, number: usize, now: Leadership) {
        let time = self.now();
        // A core that has waited for its disk may report a term that is already over.
        let Some(host) = self.host(number).filter(|host| now.term >= host.leadership.term) else { return };
        host.leadership = now;
        host.leadership_since = time;
        let member = &mut self.nodes[number].member;
        member.term = now.term;
        member.leader = now.leader.map(node_of);
        let over = member.leads.as_ref().is_some_and(|leading| !now.we_lead || leading.term != now.term);
        if over {
            member.leads = None;
            self.end_term(number);
        }
        if now.we_lead && self.nodes[number].member.leads.is_none() {
            let others = (0..self.nodes.len()).filter(|&other| other != number);
            let two = others.into_iter().any(|other| self.nodes[other].up && self.nodes[other].member.leads.is_some());
            self.coverage.two_leaders += u64::from(two);
            self.coverage.terms += 1;
            self.nodes[number].member.leads = Some(Leading::observed(now.term));
            self.wait_to_lead(number, now.term);
        }
        self.leader_known(number);
    }

    /// Starts the read barrier with which a new leader waits until the entries of earlier terms are applied.
    pub fn wait_to_lead(&mut self, number: usize, term: u64) {
        if self.nodes[number].member.leads.as_ref().is_none_or(|leading| leading.term != term) {
            return;
        }
        let barrier = self.ask_majority(number);
        if let Some(host) = self.host(number) {
            host.entering = Some((barrier, term));
        }
    }

    /// Returns the number of a read barrier that starts no earlier than now. Starts it unless another one is in flight.
    fn ask_majority(&mut self, number: usize) -> u64 {
        let Some(cluster) = &mut self.cluster else { return 0 };
        let deadline = cluster.setting.timings[number].election_max * 2;
        let lease = cluster.lease(number);
        let host = &mut cluster.hosts[number];
        if std::mem::replace(&mut host.confirming, true) {
            return host.barriers + 1;
        }
        host.barriers += 1;
        let barrier = host.barriers;
        match lease {
            Some(lease) => {
                runtime::within(number, || Runtime::spawn(confirm(lease, host.port.clone(), barrier, deadline)));
            }
            None => host.port.ask(super::port::Effect::Barrier(barrier, Barrier::NotLeader(None))),
        }
        barrier
    }

    /// Handles the end of a read barrier. Serves the requests that waited for it, and starts another one for later
    /// requests.
    pub fn confirmed_by_majority(&mut self, number: usize, barrier: u64, outcome: Barrier) {
        let applied = self.nodes[number].applied;
        if let Barrier::Passed(index) = outcome
            && applied < index
        {
            self.broke(format!("node {number}: a read barrier passed at {index}, and {applied} is applied"));
        }
        let Some(host) = self.host(number) else { return };
        host.confirming = false;
        let (ready, waiting): (Vec<_>, Vec<_>) =
            std::mem::take(&mut host.reads).into_iter().partition(|(at, _)| *at <= barrier);
        host.reads = waiting;
        let more = !host.reads.is_empty();
        let entering = host.entering.take_if(|(at, _)| *at <= barrier);
        let more = more || host.entering.is_some();
        for (_, call) in ready {
            let said = match outcome {
                Barrier::Passed(_) => self.look(number, &call.ask),
                Barrier::NotLeader(leader) => Err(wire::not_leader(leader.map(node_of))),
                Barrier::NoQuorum => Err(wire::no_quorum()),
            };
            self.answer_caller(number, call.caller, call.number, call.attempt, said);
        }
        if let Some((_, term)) = entering {
            self.enter_office(number, term, outcome);
        }
        if more {
            self.ask_majority(number);
        }
    }

    fn enter_office(&mut self, number: usize, term: u64, outcome: Barrier) {
        let leading = self.nodes[number].member.leads.as_mut().filter(|leading| leading.term == term);
        let Some(leading) = leading else { return };
        match outcome {
            Barrier::Passed(index) => {
                leading.first_index = index;
                self.begin_office(number, term);
            }
            _ => self.at_node(self.now() + 10 * MS, number, NodeEvent::Raft(Happening::WaitToLead(term))),
        }
    }

    /// Queues a read until the next read barrier has passed.
    pub fn read_after_barrier(&mut self, number: usize, call: Call) {
        let barrier = self.ask_majority(number);
        if let Some(host) = self.host(number) {
            host.reads.push((barrier, call));
        }
    }

    /// Proposes an entry to the replica, which rejects it unless it is the leader of this exact term.
    pub fn submit_to_replica(&mut self, number: usize, payload: Bytes, to: Vec<ReplyTo>) {
        let term = self.nodes[number].member.term;
        let Some(host) = self.host(number) else { return };
        host.proposals_made += 1;
        let proposal = host.proposals_made;
        let mut contents = Trace::default();
        contents.add_bytes(&payload);
        host.contents.insert(proposal, contents.value());
        // If the replica is restarting, it has dropped the receiver, and the term's proposals end with the term.
        let _ = host.proposals.send((proposal, term, payload));
        let began = self.elapsed();
        self.nodes[number].submitted.insert(proposal, Submitted { term, began, to });
    }

    /// Handles the outcome of a proposal.
    pub fn proposal_decided(&mut self, number: usize, proposal: u64, outcome: Outcome) {
        let contents = self.host(number).and_then(|host| host.contents.remove(&proposal));
        let Some(Submitted { term, began, to }) = self.nodes[number].submitted.remove(&proposal) else { return };
        let current = self.nodes[number].office.as_ref().is_some_and(|office| office.term == term);
        // The dispatcher of an earlier term no longer exists, so drop its replies.
        let counts = |to: &ReplyTo| current || matches!(to, ReplyTo::Caller { .. });
        let error = match outcome {
            Outcome::Applied(index, Answers(Some((time, replies)))) => {
                let now = self.elapsed();
                self.nodes[number].rounds.record_entry_decided(now, began);
                let (to, replies) = to.into_iter().zip(replies).filter(|(to, _)| counts(to)).unzip();
                self.answer_all(number, index, time, to, replies);
                return self.propose_soon(number);
            }
            Outcome::Applied(_, Answers(None)) | Outcome::Unknown => {
                self.coverage.outcomes_unknown += 1;
                self.unknown(contents);
                wire::outcome_unknown()
            }
            Outcome::NotLeader(leader) => wire::not_leader(leader.map(node_of)),
            Outcome::NoQuorum => {
                self.coverage.refused_without_lease += to.len() as u64;
                wire::no_quorum()
            }
        };
        for to in to.into_iter().filter(counts) {
            self.refuse(number, to, error.clone());
        }
        self.propose_soon(number);
    }

    /// After a crash, records the proposals in flight as unknown, and fails the waiting reads.
    pub fn forget_proposals(&mut self, number: usize) {
        let contents = self.host(number).map(|host| std::mem::take(&mut host.contents)).unwrap_or_default();
        for contents in contents.into_values() {
            self.unknown(Some(contents));
        }
        let reads = self.host(number).map(|host| std::mem::take(&mut host.reads)).unwrap_or_default();
        for (_, call) in reads {
            self.answer_caller(number, call.caller, call.number, call.attempt, Err(wire::no_quorum()));
        }
    }

    fn unknown(&mut self, contents: Option<u64>) {
        if let Some(cluster) = &mut self.cluster {
            cluster.unknown.extend(contents);
        }
    }
}
