//! The openraft replicas of a run, and the world's handling of their requests.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use openraft::EntryPayload;
use openraft::storage::ApplyResponder;
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use raft_tuning::fitness::FitnessMonitor;
use raft_tuning::leadership::{FollowerAcks, HeartbeatSchedule};
use raft_tuning::timing::Timing;
use scheduler::memory::MemoryStore;
use scheduler::reply::Reply;
use scheduler::time::Timestamp;
use tokio::sync::{mpsc, oneshot};

use super::disk::{Disk, Waiting};
use super::frame::{Body, Frame, Lane};
use super::laws::Laws;
use super::lines::Lines;
use super::log::{Log, Shared};
use super::port::{ApplyJob, Effect, InstallJob, Leadership, Met, Port, Proposal, Rows};
use super::replica::{Contact, Core, Start, live};
use super::runtime::{self, Runtime};
use super::server::Served;
use super::setting::{self, Setting};
use super::types::{Answers, Mark, StoredMembership, TypeConfig, node_of, replica_id};
use crate::events::Micros;
use crate::rng::Rng;
use crate::swarm::NODES;
use crate::world::{Call, NodeEvent, World, micros};

/// A local event of a replica.
#[derive(Clone, Copy, Debug)]
pub enum Happening {
    /// The timer with this number expires.
    Timer(u64),
    /// A sync completes.
    Synced,
    /// The oldest waiting batch of entries is applied.
    Apply,
    /// A checkpoint is complete.
    Checkpointed,
    /// A snapshot is installed.
    Install,
    /// The periodic check for checkpoints and log purges runs.
    LookAfterLog,
    /// The new leader of this term retries the read barrier that it needs before it can serve.
    WaitToLead(u64),
    /// A paused process resumes.
    GoOn,
    /// The rules of leadership run. Holds the time for which that was planned.
    Tick(Micros),
    /// A round of fitness probes ends.
    EndProbeRound,
}

/// The replica of one node, with its durable state.
pub struct Host {
    /// The replica's id.
    pub id: u64,
    /// The log, which survives a crash.
    pub disk: Shared,
    /// The rows that were flushed to files, and their applied position. They survive a crash.
    pub flushed: (Rows, Mark),
    /// The port of the current process.
    pub port: Port,
    /// Receives the core once it has started.
    starting: Option<oneshot::Receiver<(Core, Arc<Contact>)>>,
    /// The core, once it has started.
    pub raft: Option<Core>,
    /// The contact with the leader, once the core has started.
    pub contact: Option<Arc<Contact>>,
    pub acks: Arc<FollowerAcks>,
    /// The newest term in which a leadership transfer was requested.
    pub handing_over: Arc<AtomicU64>,
    /// The leadership on which the node acts.
    pub leadership: Leadership,
    pub leadership_since: Micros,
    pub heartbeats: HeartbeatSchedule,
    pub monitor: FitnessMonitor,
    pub unfit_since: Option<Micros>,
    /// The start of the running write to the log.
    pub writing_since: Option<Micros>,
    /// No new write to the log ends before this time, even after a crash.
    pub disk_hangs_until: Micros,
    /// Sends proposals to the replica's task.
    pub proposals: mpsc::UnboundedSender<Proposal>,
    /// Number of the newest proposal.
    pub proposals_made: u64,
    /// The content hashes of the proposals in flight, by proposal number.
    pub contents: BTreeMap<u64, u64>,
    /// Incoming append sessions, by (sender, session number).
    pub sessions: BTreeMap<(u64, u64), mpsc::UnboundedSender<Frame>>,
    /// Waiting reads, each with the number of the read barrier that it needs.
    pub reads: Vec<(u64, Call)>,
    /// The number of the read barrier that a new leader waits for, and its term.
    pub entering: Option<(u64, u64)>,
    /// Whether a read barrier is in flight.
    pub confirming: bool,
    /// The number of the newest read barrier.
    pub barriers: u64,
    /// The term in which the replica leads, and the time since which it does.
    pub led: Option<(u64, Micros)>,
    /// The index and time of earlier checkpoints.
    pub checkpoints: VecDeque<(u64, Micros)>,
    jobs: VecDeque<ApplyJob>,
    checkpointing: VecDeque<(oneshot::Sender<Mark>, Rows, Mark)>,
    installs: VecDeque<InstallJob>,
    /// The time and replies of the entries that are being applied, by index.
    pub replies: BTreeMap<u64, (Timestamp, Vec<Reply>)>,
}

/// The openraft replicas of a run and their connections.
pub struct Cluster {
    pub setting: Setting,
    /// One replica per node.
    pub hosts: Vec<Host>,
    pub lines: Lines,
    /// The checker of Raft's safety properties.
    pub laws: Laws,
    /// The content hashes of proposals whose leader never learned their outcome.
    pub unknown: Vec<u64>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("setting", &self.setting).finish_non_exhaustive()
    }
}

impl Host {
    fn new(node: usize, timing: &Timing) -> Self {
        let (proposals, _) = mpsc::unbounded_channel();
        Host {
            id: replica_id(node, 1),
            disk: Arc::new(Mutex::new(Disk::default())),
            flushed: (Arc::new(MemoryStore::default()), Mark::default()),
            port: Port::default(),
            starting: None,
            raft: None,
            contact: None,
            acks: Arc::default(),
            handing_over: Arc::default(),
            leadership: Leadership::default(),
            leadership_since: 0,
            monitor: FitnessMonitor::new(node as u64, 0, timing),
            heartbeats: HeartbeatSchedule::default(),
            unfit_since: None,
            writing_since: None,
            disk_hangs_until: 0,
            proposals,
            proposals_made: 0,
            contents: BTreeMap::new(),
            sessions: BTreeMap::new(),
            reads: Vec::new(),
            entering: None,
            confirming: false,
            barriers: 0,
            led: None,
            checkpoints: VecDeque::new(),
            jobs: VecDeque::new(),
            checkpointing: VecDeque::new(),
            installs: VecDeque::new(),
            replies: BTreeMap::new(),
        }
    }
}

impl Cluster {
    /// Creates replicas that have not started yet.
    #[must_use]
    pub fn new(setting: Setting) -> Self {
        let hosts = (0..NODES).map(|node| Host::new(node, &setting.timings[node])).collect();
        Cluster { setting, hosts, lines: Lines::new(), laws: Laws::default(), unknown: Vec::new() }
    }
}

impl World {
    /// Returns the replica of a node, or `None` in a run without openraft.
    pub fn host(&mut self, number: usize) -> Option<&mut Host> {
        self.cluster.as_mut().map(|cluster| &mut cluster.hosts[number])
    }

    /// Initializes the runtime with the nodes' clocks. Call it before any node boots.
    pub fn begin_processes(&mut self, rng: &mut Rng) {
        if self.cluster.is_some() {
            runtime::begin(self.nodes.iter().map(|node| (node.clock, rng.fork())));
        }
    }

    /// Returns the flushed rows from which a node starts, and their applied index.
    pub fn rows_in_files(&mut self, number: usize) -> Option<(Rows, u64)> {
        self.host(number).map(|host| (host.flushed.0.clone(), host.flushed.1.index()))
    }

    /// Starts the replica of a node that has just booted.
    pub fn start_replica(&mut self, number: usize) {
        let life = self.nodes[number].boot;
        let now = self.now();
        let members: Vec<u64> = (0..NODES).map(|node| replica_id(node, 1)).collect();
        let every = self.nodes[number].clock;
        let Some(cluster) = &mut self.cluster else { return };
        let setting = &cluster.setting;
        let keep_every = every.lasts(setting.keep_every);
        let host = &mut cluster.hosts[number];
        let mark = host.flushed.1.clone();
        let (proposals, inbox) = mpsc::unbounded_channel();
        host.port = Port::new(life, mark.clone());
        host.proposals = proposals;
        host.monitor = FitnessMonitor::new(number as u64, life.into(), &setting.timings[number]);
        host.checkpoints = [(mark.index(), now)].into();
        if mark.index() > host.disk.lock().live().last().map_or(0, |id| id.index) {
            self.coverage.rows_ahead_of_log += 1;
        }
        let (runs, starting) = oneshot::channel();
        host.starting = Some(starting);
        let start = Start {
            id: host.id,
            port: host.port.clone(),
            log: Log::new(host.disk.clone(), host.port.clone()),
            timing: setting.timings[number].clone(),
            acks: host.acks.clone(),
            founds: (number == 0).then_some(members),
            runs,
            proposals: inbox,
        };
        runtime::advance(now);
        runtime::within(number, || Runtime::spawn(live(start)));
        let first_tick = now + micros(setting::phase(&setting.timings[number], number));
        self.at_node(first_tick, number, NodeEvent::Raft(Happening::Tick(first_tick)));
        self.at_node(first_tick, number, NodeEvent::Raft(Happening::EndProbeRound));
        self.at_node(now + keep_every, number, NodeEvent::Raft(Happening::LookAfterLog));
    }

    /// Drops the tasks and the volatile state of a crashed node's replica.
    pub fn kill_replica(&mut self, number: usize, power_lost: bool) {
        self.forget_proposals(number);
        runtime::kill(number);
        let Some(cluster) = &mut self.cluster else { return };
        let host = &mut cluster.hosts[number];
        let crashed = host.disk.lock().crash(&mut self.fate, power_lost);
        self.coverage.unsynced_lost += crashed.lost;
        self.coverage.torn_tails += u64::from(crashed.torn);
        let (proposals, _) = mpsc::unbounded_channel();
        *host = Host {
            disk: host.disk.clone(),
            flushed: host.flushed.clone(),
            proposals,
            proposals_made: host.proposals_made,
            barriers: host.barriers,
            disk_hangs_until: host.disk_hangs_until,
            ..Host::new(number, &cluster.setting.timings[number])
        };
        // A machine that still runs closes the connections of its dead process.
        for other in (0..NODES).filter(|other| !power_lost && !self.net.is_cut(number, *other)) {
            if let Some(contact) = &cluster.hosts[other].contact {
                contact.record_disconnect(number as u64);
            }
        }
        self.break_lines_of(number);
    }

    /// Polls the tasks of all nodes, and serves their requests, until none can make progress.
    pub fn settle(&mut self) {
        if self.cluster.is_none() {
            return;
        }
        let now = self.now();
        runtime::advance(now);
        for node in 0..NODES {
            runtime::stop(node, self.nodes[node].paused_until > now);
        }
        let mut polls = 0;
        loop {
            let polled = runtime::poll_one();
            if let Some((node, task)) = polled {
                polls += 1;
                assert!(polls < 1_000_000, "the tasks of node {node} do not come to rest");
                self.trace.add(12 | (node as u64) << 8 | task << 16);
            }
            self.coverage.polls += u64::from(polled.is_some());
            let mut answered = false;
            for node in 0..NODES {
                while let Some(ask) = self.host(node).and_then(|host| host.port.next()) {
                    answered = true;
                    self.asked(node, ask);
                }
            }
            for alarm in runtime::alarms() {
                self.at_node(alarm.at, alarm.node, NodeEvent::Raft(Happening::Timer(alarm.timer)));
            }
            if polled.is_none() && !answered {
                return;
            }
        }
    }

    pub fn happens(&mut self, number: usize, what: Happening) {
        match what {
            Happening::Timer(timer) => runtime::ring(number, timer),
            Happening::Synced => self.disk_synced(number),
            Happening::Apply => self.apply_job(number),
            Happening::Checkpointed => self.checkpointed(number),
            Happening::Install => self.install_snapshot(number),
            Happening::LookAfterLog => self.look_after_log(number),
            Happening::WaitToLead(term) => self.wait_to_lead(number, term),
            Happening::GoOn => {}
            Happening::Tick(due) => self.tick(number, due),
            Happening::EndProbeRound => self.end_probe_round(number),
        }
    }

    fn asked(&mut self, number: usize, ask: Effect) {
        let now = self.now();
        match ask {
            Effect::Write => self.write_disk(number),
            Effect::Apply(job) => {
                let longest = self.cluster.as_ref().map_or(0, |cluster| cluster.setting.apply);
                let at = now + self.rng.below(longest);
                if let Some(host) = self.host(number) {
                    host.jobs.push_back(job);
                }
                self.at_node(at, number, NodeEvent::Raft(Happening::Apply));
            }
            Effect::Checkpoint(done) => {
                let rows: Rows = Arc::new(self.nodes[number].store.clone());
                let at = now + self.rng.below(20_000);
                if let Some(host) = self.host(number) {
                    let mark = host.port.mark();
                    host.checkpointing.push_back((done, rows, mark));
                }
                self.at_node(at, number, NodeEvent::Raft(Happening::Checkpointed));
            }
            Effect::Travel(done) => {
                let rows: Rows = Arc::new(self.nodes[number].store.clone());
                if let Some(host) = self.host(number) {
                    // The requesting task may have been cancelled.
                    let _ = done.send((rows, host.port.mark()));
                }
            }
            Effect::Install(job) => {
                let longest = self.cluster.as_ref().map_or(0, |cluster| cluster.setting.snapshot);
                let at = now + self.rng.below(longest);
                if let Some(host) = self.host(number) {
                    host.installs.push_back(job);
                }
                self.at_node(at, number, NodeEvent::Raft(Happening::Install));
            }
            Effect::Send(lane, frame) => self.send_frame(number, lane, frame),
            Effect::Started => {
                let Some(host) = self.host(number) else { return };
                if let Some((raft, contact)) = host.starting.take().and_then(|mut runs| runs.try_recv().ok()) {
                    host.raft = Some(raft);
                    host.contact = Some(contact);
                }
            }
            Effect::Ended(reason) => self.broke(format!("the core of node {number} ended: {reason}")),
            Effect::Leads(now) => {
                let id = replica_id(number, 1);
                let broken =
                    self.cluster.as_mut().filter(|_| now.we_lead).map(|cluster| cluster.laws.leads(now.term, id));
                self.law(broken);
                if now.we_lead && self.nodes[number].member.leads.is_none() {
                    self.check_lease(number);
                }
                self.led_by(number, now);
            }
            Effect::Decided(proposal, outcome) => self.proposal_decided(number, proposal, outcome),
            Effect::Barrier(barrier, outcome) => self.confirmed_by_majority(number, barrier, outcome),
            Effect::Voted(term, candidate) => {
                let id = replica_id(number, 1);
                let broken = self.cluster.as_mut().map(|cluster| cluster.laws.votes(id, term, candidate));
                self.law(broken);
                self.voted(number, candidate);
            }
            Effect::Met(met) => self.count(met),
            Effect::Broke(what) => self.broke(format!("node {number}: {what}")),
        }
    }

    fn law(&mut self, checked: Option<Result<(), String>>) {
        if let Some(Err(what)) = checked {
            self.broke(what);
        }
    }

    fn count(&mut self, met: Met) {
        let coverage = &mut self.coverage;
        match met {
            Met::TooEarly => coverage.votes_too_early += 1,
            Met::Truncated(entries) => coverage.truncated += entries,
            Met::PreVote => coverage.pre_votes += 1,
            Met::NeedlessSnapshot => coverage.needless_snapshots += 1,
            Met::BrokenTransfer => coverage.transfers_broken += 1,
            Met::BarrierFailed => coverage.barriers_failed += 1,
            Met::BarrierLeased => coverage.barriers_leased += 1,
            Met::BarrierConfirmed => coverage.barriers_confirmed += 1,
            Met::VoteDuringLease => coverage.votes_during_lease += 1,
            Met::LateReply => coverage.late_replies += 1,
            Met::NoQuorum => {}
        }
    }

    fn write_disk(&mut self, number: usize) {
        let now = self.now();
        let Some(host) = self.host(number) else { return };
        if host.disk.lock().write() {
            host.writing_since = Some(now);
            let begins = now.max(host.disk_hangs_until);
            let at = begins + self.swarm.sync + self.slow[number] + self.rng.below(self.swarm.sync_jitter + 1);
            self.at_node(at, number, NodeEvent::Raft(Happening::Synced));
        }
    }

    fn disk_synced(&mut self, number: usize) {
        let Some(host) = self.host(number) else { return };
        host.writing_since = None;
        let told = host.disk.lock().synced();
        for waiting in told {
            match waiting {
                Waiting::Entries(done) => done.io_completed(Ok(())),
                // The core may have stopped.
                Waiting::Vote(done) => drop(done.send(())),
            }
        }
        self.write_disk(number);
    }

    /// Passes a frame to the replica of a running node.
    pub fn deliver(&mut self, number: usize, lane: Lane, frame: Frame) {
        if matches!(frame.body, Body::Probe(..) | Body::Probed(..)) {
            return self.deliver_probe(number, &frame);
        }
        let Some(host) = self.host(number) else { return };
        if frame.body.is_answer() {
            return runtime::within(number, || host.port.answered(frame.number, frame.body));
        }
        let served = match (&host.raft, host.contact.clone()) {
            (Some(raft), Some(contact)) if frame.to == host.id => {
                Served { raft: raft.clone(), port: host.port.clone(), contact }
            }
            _ => {
                let refusal = frame.answer(Body::Refusal("no replica serves here".into()));
                return self.send_frame(number, lane, refusal);
            }
        };
        if let Body::Append(request) = &frame.body {
            runtime::within(number, || {
                served.contact.record_message(request.vote.leader_id.term, node_of(frame.from) as u64);
            });
        }
        let key = (frame.from, frame.session);
        if lane != Lane::Log {
            let body = frame.body.clone();
            runtime::within(number, || {
                Runtime::spawn(async move {
                    let port = served.port.clone();
                    let body = served.handle(body).await;
                    port.ask(Effect::Send(lane, frame.answer(body)));
                })
            });
        } else if matches!(frame.body, Body::End) {
            host.sessions.remove(&key);
        } else {
            let session = host.sessions.entry(key).or_insert_with(|| runtime::within(number, || served.session()));
            if let Err(late) = session.send(frame) {
                host.sessions.remove(&key);
                let refusal = late.0.answer(Body::Refusal("the session is over".into()));
                self.send_frame(number, lane, refusal);
            }
        }
    }

    fn apply_job(&mut self, number: usize) {
        let Some(job) = self.host(number).and_then(|host| host.jobs.pop_front()) else { return };
        let ApplyJob { entries, done } = job;
        let mut mark = self.host(number).map(|host| host.port.mark()).unwrap_or_default();
        let mut batch = Vec::new();
        let mut responders: Vec<(u64, Option<ApplyResponder<TypeConfig>>)> = Vec::new();
        for (entry, responder) in entries {
            self.check_entry(number, &entry, &mark);
            mark.applied = Some(entry.log_id);
            let (index, term) = (entry.log_id.index, entry.log_id.leader_id.term);
            responders.push((index, responder));
            match entry.payload {
                EntryPayload::Normal(payload) => batch.push((index, term, Some(payload.0))),
                EntryPayload::Blank => batch.push((index, term, None)),
                EntryPayload::Membership(members) => {
                    mark.membership = StoredMembership::new(Some(entry.log_id), members);
                    batch.push((index, term, None));
                }
            }
        }
        // Randomly apply entries in one write or separately. The result must be the same.
        let size = if self.rng.coin() { batch.len().max(1) } else { 1 };
        for part in batch.chunks(size) {
            if let Err(reason) = self.apply_part(number, part) {
                self.nodes[number].halted = Some(reason.clone());
                self.broke(format!("node {number} halted: {reason}"));
                return self.end_term(number);
            }
        }
        self.nodes[number].applied = mark.index();
        let flush = self.cluster.as_ref().map_or(0, |cluster| cluster.setting.flush_ppm);
        // A follower may apply entries before they are durable in its own log. That state is rare, so flush more often
        // in it.
        let ahead = self.host(number).is_some_and(|host| mark.applied > host.disk.lock().durable().last());
        let flush = self.rng.chance(if ahead { flush.saturating_mul(20) } else { flush });
        let rows: Option<Rows> = flush.then(|| Arc::new(self.nodes[number].store.clone()));
        let Some(host) = self.host(number) else { return };
        host.port.set_mark(mark.clone());
        if let Some(rows) = rows {
            host.flushed = (rows, mark);
        }
        let mut replies = std::mem::take(&mut host.replies);
        for (index, responder) in responders {
            if let Some(responder) = responder {
                responder.send(Answers(replies.remove(&index)));
            }
        }
        // The core may have stopped.
        let _ = done.send(());
        self.count_slots(number);
        self.propose_soon(number);
    }

    /// Checks that a replica may apply an entry: no replica has applied a different one at that index, and a majority
    /// of the voters has it on disk.
    fn check_entry(&mut self, number: usize, entry: &super::types::Entry, mark: &Mark) {
        let id = replica_id(number, 1);
        let Some(cluster) = &mut self.cluster else { return };
        let checked = match cluster.laws.applies(id, entry) {
            Err(what) => Err(what),
            Ok(false) => Ok(()),
            Ok(true) => {
                let has = |replica: &u64| {
                    let host = &cluster.hosts[node_of(*replica)];
                    host.id == *replica
                        && (host.disk.lock().durable().holds(entry.log_id)
                            || host.flushed.1.index() >= entry.log_id.index)
                };
                let config = mark.membership.membership().get_joint_config();
                let lacking =
                    config.iter().find(|voters| voters.iter().filter(|id| has(id)).count() * 2 <= voters.len());
                lacking.map_or(Ok(()), |voters| {
                    Err(format!("{id:#x} applies {}, which no majority of {voters:x?} has on disk", entry.log_id))
                })
            }
        };
        self.law(Some(checked));
    }

    fn checkpointed(&mut self, number: usize) {
        let now = self.now();
        let Some(host) = self.host(number) else { return };
        let Some((done, rows, mark)) = host.checkpointing.pop_front() else { return };
        if mark.index() >= host.flushed.1.index() {
            host.flushed = (rows, mark.clone());
        }
        host.port.set_durable(mark.clone());
        host.checkpoints.push_back((mark.index(), now));
        // The core may have stopped.
        let _ = done.send(mark);
        self.coverage.checkpoints += 1;
    }

    fn install_snapshot(&mut self, number: usize) {
        let now = self.now();
        let Some(InstallJob { meta, rows, done }) = self.host(number).and_then(|host| host.installs.pop_front()) else {
            return;
        };
        let mark = Mark { applied: meta.last_log_id, membership: meta.last_membership };
        let term = mark.applied.map_or(0, |id| id.leader_id.term);
        self.install(number, (mark.index(), term), rows);
        let kept: Rows = Arc::new(self.nodes[number].store.clone());
        let Some(host) = self.host(number) else { return };
        host.flushed = (kept, mark.clone());
        host.port.set_mark(mark.clone());
        host.port.set_durable(mark.clone());
        host.checkpoints.push_back((mark.index(), now));
        // The core may have stopped.
        let _ = done.send(());
    }
}
