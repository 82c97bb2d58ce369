//! A simplified Raft, used instead of openraft unless a run asks for the real library.
//!
//! Appends, acknowledgements, commits, truncations, leases and snapshots use the faulty network and disks. Only an
//! election is simplified: in one step, the candidate collects the votes of all nodes that it can reach.
//!
//! As in the product:
//!
//! - A proposal can take arbitrarily long.
//! - A leader may never learn a proposal's outcome. The next leader then commits it, or it is lost.
//! - Two nodes may both believe that they are the leader, but only one can commit.
//! - A replica may lag, and may need a snapshot.
//!
//! Committed entries are never lost, reordered or committed twice.

use std::rc::Rc;

use scheduler::injected_bugs::{self, Bug};

use crate::disk::{Entry, Log};
use crate::events::{MS, Micros};
use crate::swarm::NODES;
use crate::world::{NodeEvent, Rows, World};

/// The interval between heartbeats.
const HEARTBEAT: Micros = 100 * MS;
/// The time for which a follower refuses to vote after a message from its leader.
pub const LOYAL: Micros = 450 * MS;
/// The length of the leader's lease, during which it assumes that no other node leads.
const TRUST: Micros = 300 * MS;
/// The maximum random delay between the end of [`LOYAL`] and the start of an election.
pub const ELECTION_MAX: Micros = 900 * MS;
/// The maximum number of entries in one message.
const ENTRIES_MAX: u64 = 64;
/// The minimum interval between two snapshots to the same follower.
const SNAPSHOT_PAUSE: Micros = 400 * MS;

/// A message between nodes.
#[derive(Clone, Debug)]
pub enum Message {
    /// Entries or a heartbeat from a leader.
    Append {
        term: u64,
        /// The index and term of the entry before `entries`.
        previous: (u64, u64),
        entries: Vec<Rc<Entry>>,
        /// The leader's commit index.
        commit: u64,
        /// The time of sending, on the leader's monotonic clock.
        asked: Micros,
    },
    /// The response to `Append` or `Snapshot`.
    Appended {
        /// The follower's term.
        term: u64,
        /// `Ok`: the log is durable and matches the leader's up to this index. `Err`: retry after this index.
        matched: Result<u64, u64>,
        /// The `asked` of the request.
        asked: Micros,
    },
    /// A checkpoint from a leader that has purged the entries that the follower needs.
    Snapshot {
        term: u64,
        /// The index and term of the last entry in the checkpoint.
        at: (u64, u64),
        rows: Rows,
        /// The time of sending, on the leader's monotonic clock.
        asked: Micros,
    },
}

/// The Raft state of a node. The term, the log and votes survive a crash.
#[derive(Debug, Default)]
pub struct Member {
    /// The newest known term.
    pub term: u64,
    /// The leader of that term.
    pub leader: Option<usize>,
    /// Set while the node believes that it is the leader.
    pub leads: Option<Leading>,
    pub log: Log,
    /// The highest index known to be committed.
    pub commit: u64,
    /// Before this time, the node neither starts an election nor votes.
    loyal_until: Micros,
    /// The time of its next election.
    election_at: Micros,
    /// The log is known to match the leader's up to this index.
    verified: u64,
    /// The newest `asked` received from the leader.
    asked: Micros,
}

/// A leader's replication state.
#[derive(Debug)]
pub struct Leading {
    pub term: u64,
    /// The index of the term's first entry.
    pub first_index: u64,
    next: [u64; NODES],
    matched: [u64; NODES],
    /// The value of `matched` at the last heartbeat.
    seen: [u64; NODES],
    /// For each peer, the send time of the newest acknowledged message, on the leader's monotonic clock.
    acked: [Option<Micros>; NODES],
    snapshot_at: [Option<Micros>; NODES],
}

impl Leading {
    /// Creates the state for a term that openraft manages. Its first index is not known yet.
    #[must_use]
    pub fn observed(term: u64) -> Self {
        Leading {
            term,
            first_index: 0,
            next: [0; NODES],
            matched: [0; NODES],
            seen: [0; NODES],
            acked: [None; NODES],
            snapshot_at: [None; NODES],
        }
    }
}

impl Member {
    /// Resets the volatile state after a restart. The node does not vote for `patience`, because it may have
    /// acknowledged a leader's lease before the crash.
    pub fn restarted(&mut self, now: Micros, patience: Micros, commit: u64) {
        self.leader = None;
        self.leads = None;
        self.commit = commit;
        self.verified = commit;
        self.loyal_until = now + patience;
        self.election_at = now + patience;
    }
}

impl World {
    /// Starts the election timer of a node that has just booted.
    pub fn begin_elections(&mut self, node: usize) {
        let at = self.nodes[node].member.election_at + self.rng.below(ELECTION_MAX);
        self.nodes[node].member.election_at = at;
        self.at_node(at, node, NodeEvent::Election);
    }

    /// Starts an election if one is due, and restarts the timer.
    pub fn election_due(&mut self, node: usize) {
        let now = self.now();
        let member = &self.nodes[node].member;
        if member.leads.is_none() && member.election_at <= now {
            self.stand(node);
            let member = &mut self.nodes[node].member;
            member.election_at = member.election_at.max(now + 100 * MS + self.rng.below(ELECTION_MAX));
        }
        let at = if self.nodes[node].member.leads.is_some() {
            now + ELECTION_MAX
        } else {
            self.nodes[node].member.election_at
        };
        self.at_node(at, node, NodeEvent::Election);
    }

    /// Holds an election in one step: every reachable node votes immediately.
    fn stand(&mut self, node: usize) {
        let now = self.now();
        let (index, term) = self.nodes[node].member.log.last();
        let votes = |world: &World, voter: usize| {
            let other = &world.nodes[voter];
            let (other_index, other_term) = other.member.log.last();
            let loyal = voter != node && (other.member.loyal_until > now || world.lease_valid(voter, LOYAL));
            let reached = other.up && other.paused_until <= now && world.net.is_joined(node, voter);
            reached && !loyal && other.halted.is_none() && (other_term, other_index) <= (term, index)
        };
        let voters: Vec<usize> = (0..NODES).filter(|&voter| votes(self, voter)).collect();
        if voters.len() <= NODES / 2 || !voters.contains(&node) {
            return;
        }
        let new = voters.iter().map(|&voter| self.nodes[voter].member.term).max().unwrap_or(0) + 1;
        if (0..NODES).any(|other| other != node && self.nodes[other].member.leads.is_some()) {
            self.coverage.two_leaders += 1;
        }
        for voter in voters {
            self.join_term(voter, new);
            self.heard_leader(voter, node);
        }
        self.begin_term(node, new);
    }

    /// Moves a node to a newer term, which ends its leadership.
    fn join_term(&mut self, node: usize, term: u64) {
        let member = &mut self.nodes[node].member;
        if term <= member.term {
            return;
        }
        member.term = term;
        member.leader = None;
        if member.leads.take().is_some() {
            self.end_term(node);
        }
    }

    fn heard_leader(&mut self, node: usize, leader: usize) {
        let now = self.now();
        let clock = self.nodes[node].clock;
        let wait = self.rng.below(ELECTION_MAX);
        let member = &mut self.nodes[node].member;
        if member.leader != Some(leader) {
            member.leader = Some(leader);
            member.verified = member.commit;
            member.asked = 0;
        }
        member.loyal_until = now + clock.lasts(LOYAL);
        member.election_at = member.loyal_until + clock.lasts(wait);
        self.leader_known(node);
    }

    fn begin_term(&mut self, node: usize, term: u64) {
        let member = &mut self.nodes[node].member;
        let first_index = member.log.last().0 + 1;
        member.leads = Some(Leading {
            term,
            first_index,
            next: [first_index; NODES],
            matched: [0; NODES],
            seen: [0; NODES],
            acked: [None; NODES],
            snapshot_at: [None; NODES],
        });
        member.log.append(Rc::new(Entry { index: first_index, term, payload: None }));
        self.coverage.terms += 1;
        self.write(node);
        self.broadcast(node);
        let at = self.now() + self.nodes[node].clock.lasts(HEARTBEAT);
        self.at_node(at, node, NodeEvent::Heartbeat(term));
        self.elected(node);
    }

    /// Sends a heartbeat, and resends the entries that were not acknowledged.
    pub fn heartbeat(&mut self, node: usize, term: u64) {
        let Some(leading) = self.nodes[node].member.leads.as_mut().filter(|leading| leading.term == term) else {
            return;
        };
        for peer in 0..NODES {
            if leading.matched[peer] == leading.seen[peer] {
                // Before a peer's first acknowledgement in this term, its position is unknown. Its response will report
                // it.
                let known =
                    leading.matched[peer].max(if leading.seen[peer] == 0 { leading.first_index - 1 } else { 0 });
                leading.next[peer] = leading.next[peer].min(known + 1);
            }
            leading.seen[peer] = leading.matched[peer];
        }
        self.broadcast(node);
        let at = self.now() + self.nodes[node].clock.lasts(HEARTBEAT);
        self.at_node(at, node, NodeEvent::Heartbeat(term));
    }

    /// Sends every peer its next entries and the commit index.
    pub fn broadcast(&mut self, node: usize) {
        for peer in (0..NODES).filter(|&peer| peer != node) {
            self.append_to(node, peer);
        }
    }

    fn append_to(&mut self, node: usize, peer: usize) {
        let now = self.now();
        let asked = self.nodes[node].clock.mono(now);
        let (checkpoint, rows) = {
            let checkpoint = &self.nodes[node].checkpoint;
            (checkpoint.at, checkpoint.rows.clone())
        };
        let member = &mut self.nodes[node].member;
        let Some(leading) = &mut member.leads else { return };
        let (term, next) = (leading.term, leading.next[peer]);
        let Some(previous) = member.log.term_at(next - 1) else {
            if leading.snapshot_at[peer].is_none_or(|at| at + SNAPSHOT_PAUSE <= now) {
                leading.snapshot_at[peer] = Some(now);
                self.send_peer(node, peer, Message::Snapshot { term, at: checkpoint, rows, asked });
            }
            return;
        };
        let to = member.log.last().0.min(next + ENTRIES_MAX - 1);
        let entries: Vec<Rc<Entry>> = (next..=to).filter_map(|index| member.log.get(index).cloned()).collect();
        leading.next[peer] = to + 1;
        let message = Message::Append { term, previous: (next - 1, previous), entries, commit: member.commit, asked };
        self.send_peer(node, peer, message);
    }

    /// Appends an entry to the leader's log, and returns its index.
    pub fn append(&mut self, node: usize, payload: bytes::Bytes) -> u64 {
        let member = &mut self.nodes[node].member;
        let index = member.log.last().0 + 1;
        member.log.append(Rc::new(Entry { index, term: member.term, payload: Some(payload) }));
        self.write(node);
        self.broadcast(node);
        index
    }

    /// Starts a sync if the log has unsynced entries and none is in progress.
    fn write(&mut self, node: usize) {
        let log = &mut self.nodes[node].member.log;
        if !log.syncing && log.last().0 > log.synced() {
            let name = log.sync_begun();
            let at = self.now() + self.swarm.sync + self.rng.below(self.swarm.sync_jitter + 1) + self.slow[node];
            self.at_node(at, node, NodeEvent::Synced(name));
        }
        if injected_bugs::is_enabled(Bug::AcknowledgesBeforeSync) {
            self.commit_more(node);
        }
    }

    /// Handles the completion of a sync.
    pub fn synced(&mut self, node: usize, name: (u64, u64)) {
        self.nodes[node].member.log.sync_done(name);
        self.write(node);
        self.acknowledge(node);
        self.commit_more(node);
    }

    /// Returns the last index that a node treats as durable.
    fn durable(&self, node: usize) -> u64 {
        let log = &self.nodes[node].member.log;
        if injected_bugs::is_enabled(Bug::AcknowledgesBeforeSync) { log.last().0 } else { log.synced() }
    }

    fn acknowledge(&mut self, node: usize) {
        let durable = self.durable(node);
        let member = &self.nodes[node].member;
        if let Some(leader) = member.leader.filter(|&leader| leader != node) {
            let matched = Ok(durable.min(member.verified));
            let message = Message::Appended { term: member.term, matched, asked: member.asked };
            self.send_peer(node, leader, message);
        }
    }

    /// Handles a message from another node.
    pub fn heard(&mut self, node: usize, from: usize, message: Message) {
        match message {
            Message::Append { term, previous, entries, commit, asked } => {
                if self.follows(node, from, term, asked) {
                    self.take_entries(node, from, previous, entries, commit, asked);
                }
            }
            Message::Snapshot { term, at, rows, asked } => {
                if self.follows(node, from, term, asked) {
                    self.take_snapshot(node, at, rows);
                }
            }
            Message::Appended { term, matched, asked } => self.acknowledged(node, from, term, matched, asked),
        }
    }

    /// Returns whether a message is from the leader of the newest term. If not, sends the newer term to the sender.
    fn follows(&mut self, node: usize, from: usize, term: u64, asked: Micros) -> bool {
        let own = self.nodes[node].member.term;
        if term < own {
            self.send_peer(node, from, Message::Appended { term: own, matched: Err(0), asked });
            return false;
        }
        self.join_term(node, term);
        self.heard_leader(node, from);
        let member = &mut self.nodes[node].member;
        member.asked = member.asked.max(asked);
        true
    }

    fn take_entries(
        &mut self,
        node: usize,
        from: usize,
        previous: (u64, u64),
        entries: Vec<Rc<Entry>>,
        commit: u64,
        asked: Micros,
    ) {
        let member = &mut self.nodes[node].member;
        // Entries in the checkpoint are committed, so they match on every node.
        let known = previous.0 < member.log.base().0 || member.log.term_at(previous.0) == Some(previous.1);
        if !known {
            let hint = member.log.last().0.min(previous.0.saturating_sub(1));
            let message = Message::Appended { term: member.term, matched: Err(hint), asked };
            return self.send_peer(node, from, message);
        }
        let last = previous.0 + entries.len() as u64;
        let empty = entries.is_empty();
        for entry in entries {
            if entry.index <= member.log.base().0 || member.log.term_at(entry.index) == Some(entry.term) {
                continue;
            }
            member.log.truncate(entry.index);
            member.log.append(entry);
        }
        member.verified = member.verified.max(last);
        member.commit = member.commit.max(commit.min(member.verified));
        let safe = member.log.synced() >= last;
        self.write(node);
        if empty || safe || injected_bugs::is_enabled(Bug::AcknowledgesBeforeSync) {
            self.acknowledge(node);
        }
        self.apply(node);
    }

    fn take_snapshot(&mut self, node: usize, at: (u64, u64), rows: Rows) {
        if at.0 > self.nodes[node].applied {
            self.install(node, at, rows);
        }
        let member = &mut self.nodes[node].member;
        member.verified = member.verified.max(at.0);
        self.acknowledge(node);
    }

    fn acknowledged(&mut self, node: usize, from: usize, term: u64, matched: Result<u64, u64>, asked: Micros) {
        self.join_term(node, term);
        let Some(leading) = self.nodes[node].member.leads.as_mut().filter(|leading| leading.term == term) else {
            return;
        };
        leading.acked[from] = leading.acked[from].max(Some(asked));
        match matched {
            Ok(index) => {
                leading.matched[from] = leading.matched[from].max(index);
                leading.next[from] = leading.next[from].max(index + 1);
                self.commit_more(node);
            }
            // This is a stale response, or the peer's disk lost synced data. Wait for the next heartbeat, so that two
            // nodes that can never agree do not loop forever.
            Err(hint) if hint < leading.matched[from] => leading.next[from] = hint + 1,
            Err(hint) => {
                leading.next[from] = hint + 1;
                self.append_to(node, from);
            }
        }
        self.confirmed(node);
    }

    /// Commits the entries that are durable on a majority.
    fn commit_more(&mut self, node: usize) {
        let own = self.durable(node);
        let member = &mut self.nodes[node].member;
        let Some(leading) = &mut member.leads else { return };
        leading.matched[node] = own;
        let mut matched = leading.matched;
        matched.sort_unstable();
        let majority = if injected_bugs::is_enabled(Bug::CommitsAlone) { own } else { matched[NODES - 1 - NODES / 2] };
        // An entry of an earlier term is committed only through a later entry of the current term.
        if majority > member.commit && member.log.term_at(majority) == Some(leading.term) {
            member.commit = majority;
            self.apply(node);
        }
        self.confirmed(node);
    }

    /// Returns the time, on the node's own clock, at which a majority last acknowledged it as the leader. Returns
    /// `None` if it is not the leader or has no acknowledgement yet.
    pub fn quorum_at(&self, node: usize) -> Option<Micros> {
        let leading = self.nodes[node].member.leads.as_ref()?;
        leading.acked.iter().flatten().max().copied()
    }

    fn lease_valid(&self, node: usize, length: Micros) -> bool {
        let now = self.nodes[node].clock.mono(self.now());
        self.quorum_at(node).is_some_and(|at| now < at + length)
    }

    /// Returns whether the node holds a valid leader lease, so that no other node can lead.
    pub fn is_trusted(&self, node: usize) -> bool {
        match &self.cluster {
            Some(cluster) => cluster.is_trusted(node),
            None => self.lease_valid(node, TRUST),
        }
    }

    /// Returns whether the node is the leader and accepts proposals.
    pub fn takes_proposals(&self, node: usize) -> bool {
        self.lease_valid(node, LOYAL)
    }
}
