//! Replaces the server's partition and proposer tasks. During a term of leadership, runs the queue of the `leader`
//! crate, timestamps entries, and serves reads.

use std::collections::BTreeMap;
use std::time::Duration;

use leader::driver::DispatcherProposal;
use leader::due_times::NextEntry;
use leader::entry::{self, EncodedCommands};
use leader::queue::{Limits, QueuedCommands, TurnOwner};
use leader::time_rules::{ClockReading, TimeRules};
use scheduler::command::CommandKind;
use scheduler::injected_bugs::{self, Bug};
use scheduler::reply::Reply;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_3;

use crate::events::{MS, Micros};
use crate::swarm::NODES;
use crate::world::dispatch::Desk;
use crate::world::log::ELECTION_MAX;
use crate::world::workloads::gifts::callers::is_support;
use crate::world::workloads::{gifts, neighbour};
use crate::world::{Call, NodeEvent, Response, Rpc, World, wire};

/// The server's defaults.
pub const LIMITS: Limits = Limits { entry_bytes_max: 256 << 10, entries_in_flight_max: 3, queue_bytes_max: 32 << 20 };
/// Two calls are enough to make a round linger, because a run has few callers.
pub const BUSY_CALLS: usize = 2;
/// The maximum time for which a new leader waits for a majority of clocks to agree.
const AGREE_WITHIN: Micros = 1_000 * MS;
/// The maximum time until the proposer reads the clock again, because clocks may jump or come to agree.
pub const LOOK_AGAIN: Micros = 1_000 * MS;

/// The receiver of a command's reply.
#[derive(Clone, Debug)]
pub enum ReplyTo {
    /// One attempt of a caller's call.
    Caller {
        caller: usize,
        /// The number of the call.
        number: u64,
        attempt: u32,
        /// The deadline of the attempt.
        until: Micros,
    },
    /// The dispatcher of the term.
    Dispatcher(DispatcherProposal),
    /// A task of the leader that sees the result in the rows.
    Nobody,
}

/// A proposed entry that is not decided yet.
#[derive(Debug)]
pub struct Submitted {
    pub term: u64,
    /// The time of the proposal.
    pub began: Duration,
    /// The receivers of its commands' replies, in order.
    pub to: Vec<ReplyTo>,
}

/// A read that waits for a majority to confirm the node's leadership.
#[derive(Debug)]
pub struct PendingRead {
    call: Call,
    /// A majority must acknowledge a message sent at or after this time, on the node's own clock.
    asked: Micros,
    /// The index that must be applied first.
    index: u64,
    expires: Micros,
}

/// The state of a leader that is ready to serve.
#[derive(Debug)]
pub struct Office {
    pub term: u64,
    rules: TimeRules,
    /// Whether replicated time is held because the clocks disagree. Relative due times are then rejected.
    hold: bool,
    /// The deadline of the initial wait for the clocks to agree.
    agree_until: Option<Micros>,
    /// The number of the proposer's current timer. Timers with other numbers are stale.
    alarm: u64,
    /// The dispatcher, once it has started.
    pub desk: Option<Desk>,
}

impl World {
    /// Handles a won election. The node queues commands, and starts serving once it has applied the entries of earlier
    /// terms.
    pub fn elected(&mut self, number: usize) {
        self.nodes[number].office = None;
        self.confirmed(number);
    }

    /// Continues the work that waited for a majority's acknowledgement or for an applied entry.
    pub fn confirmed(&mut self, number: usize) {
        self.open_office(number);
        self.serve_reads(number);
    }

    fn open_office(&mut self, number: usize) {
        if self.nodes[number].office.is_some() || self.quorum_at(number).is_none() {
            return;
        }
        let node = &mut self.nodes[number];
        let Some(leading) = &node.member.leads else { return };
        if node.applied < leading.first_index {
            return;
        }
        let term = leading.term;
        self.begin_office(number, term);
    }

    /// Starts serving a term. The node must have applied the entries of earlier terms.
    pub fn begin_office(&mut self, number: usize, term: u64) {
        let now = self.now();
        let node = &mut self.nodes[number];
        let rules = TimeRules::new(node.machine.watermark(), NODES, node.clock.mono_duration(now));
        let agree_until = Some(now + AGREE_WITHIN);
        node.office = Some(Office { term, rules, hold: true, agree_until, alarm: 0, desk: None });
        self.sampled(number);
        self.stamp(number);
        self.propose_soon(number);
    }

    /// Passes the newest samples of the other nodes' clocks to the time rules.
    pub fn sampled(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if let Some(office) = &mut node.office {
            for (other, sample) in &node.samples {
                office.rules.record_sample(*other, *sample);
            }
        }
    }

    /// Returns the timestamp for an entry that is proposed now. The node must be serving its term.
    pub fn stamp(&mut self, number: usize) -> Timestamp {
        let now = self.now();
        let node = &mut self.nodes[number];
        let reading = ClockReading { wall: node.clock.wall(self.epoch, now), monotonic: node.clock.mono_duration(now) };
        let Some(office) = &mut node.office else { return reading.wall };
        let stamp = office.rules.choose_entry_time(reading);
        office.hold = stamp.alarm.as_ref().is_some_and(|alarm| alarm.is_time_uncertain());
        self.coverage.clock_alarms += u64::from(stamp.alarm.is_some());
        if injected_bugs::is_enabled(Bug::TimeStepsBack) { reading.wall } else { stamp.time }
    }

    /// Returns the time until entries can have the timestamp `at`, but at most [`LOOK_AGAIN`]. Returns zero if they can
    /// now.
    pub fn until(&mut self, number: usize, at: Timestamp) -> Micros {
        let left = at.saturating_since(self.stamp(number)).as_millis() * MS;
        self.nodes[number].clock.lasts(left.min(LOOK_AGAIN))
    }

    /// Wakes the proposer immediately.
    pub fn propose_soon(&mut self, number: usize) {
        self.propose_in(number, 0);
    }

    fn propose_in(&mut self, number: usize, wait: Micros) {
        let at = self.now() + wait;
        if let Some(office) = &mut self.nodes[number].office {
            office.alarm += 1;
            let alarm = office.alarm;
            self.at_node(at, number, NodeEvent::Propose(alarm));
        }
    }

    /// Runs the proposer: proposes the queued commands, or an empty entry if a trigger is due.
    pub fn propose_alarm(&mut self, number: usize, alarm: u64) {
        if self.nodes[number].office.as_ref().is_none_or(|office| office.alarm != alarm) {
            return;
        }
        if !self.agreed(number) {
            return self.propose_in(number, 10 * MS);
        }
        while let Some(batch) = self.take(number) {
            if !self.submit(number, batch) {
                return self.propose_in(number, 5 * MS);
            }
        }
        let now = self.elapsed();
        let node = &self.nodes[number];
        // An entry is in flight, and applying it wakes the proposer again.
        if node.under_way() > 0 {
            return;
        }
        let left = |until: Duration| until.saturating_sub(now).as_micros() as Micros;
        let (lingers, pause) = (node.rounds.no_round_before(now).map(left), left(node.queue.earliest_empty_entry_at()));
        let rest = node.queue.rest_ends_at(now).map(left);
        let bare = match node.dues.next_entry_needed() {
            NextEntry::Never => None,
            NextEntry::SoonForInternalWork => Some(pause),
            NextEntry::At(at) => {
                self.nodes[number].rounds.record_next_firing_time(0, at);
                Some(self.until(number, at).max(pause))
            }
        };
        self.coverage.lingered += u64::from(lingers.is_some());
        if bare == Some(0) {
            let batch = self.nodes[number].queue.take_batch(now);
            self.end_deferral(number);
            self.coverage.bare_entries += u64::from(batch.is_empty());
            if !self.submit(number, batch) {
                self.propose_in(number, 5 * MS);
            }
        } else if let Some(wait) = bare.into_iter().chain(lingers).chain(rest).min() {
            // Add a microsecond, so that a clock with millisecond resolution has reached the time.
            self.propose_in(number, wait + 1);
        }
    }

    /// Returns the monotonic time for the proposal queue and for raising floors.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        Duration::from_micros(self.now())
    }

    /// Returns whether the clocks agree or the wait for them has ended. The first time it does, starts the dispatcher.
    fn agreed(&mut self, number: usize) -> bool {
        let Some(until) = self.nodes[number].office.as_ref().and_then(|office| office.agree_until) else { return true };
        self.stamp(number);
        let (now, term) = (self.now(), self.nodes[number].member.term);
        let node = &mut self.nodes[number];
        let wall = node.clock.wall(self.epoch, now);
        let mono = node.clock.mono_duration(now);
        let fresh = node.machine.watermark() == Timestamp::MIN;
        let Some(office) = &mut node.office else { return false };
        if office.hold && now < until {
            return false;
        }
        if office.hold && fresh {
            // The partition is new, so a wrong clock cannot fire anything early, and a time near 1970 would be useless.
            office.rules.accept_own_clock(ClockReading { wall, monotonic: mono });
            office.hold = false;
        }
        office.agree_until = None;
        // In the server the dispatcher is a separate thread, so it starts after a delay.
        let at = now + self.rng.below(10 * MS);
        self.at_node(at, number, NodeEvent::Dispatch(term));
        true
    }

    /// Takes the commands of the next entry from the queue, if an entry is ready.
    fn take(&mut self, number: usize) -> Option<Vec<QueuedCommands<ReplyTo>>> {
        let (now, elapsed) = (self.now(), self.elapsed());
        let node = &mut self.nodes[number];
        let under_way = node.under_way();
        node.queue.drop_abandoned(|to| matches!(to, ReplyTo::Caller { until, .. } if *until < now));
        node.queue.take_batch_if_ready(elapsed, under_way).or_else(|| {
            if node.queue.try_join_round() {
                node.rounds.join(());
            }
            node.rounds.start_if_due(elapsed, |()| node.queue.admit_to_round());
            node.queue.take_batch_if_ready(elapsed, under_way)
        })
    }

    /// Adds a command to the queue, and returns whether a full batch is ready.
    fn push(&mut self, number: usize, owner: TurnOwner<'_>, kind: &CommandKind, to: ReplyTo) -> bool {
        let (now, is_shared) = (self.elapsed(), neighbour::has_neighbour(self.seed));
        // Settings overtake only in the runs with a neighbour, so that the injected bugs keep their seeds.
        let owner = if is_shared { owner } else { TurnOwner::Namespace(gifts::NAMESPACE) };
        let node = &mut self.nodes[number];
        node.queue.set_node_shared(is_shared);
        node.queue.push(now, owner, EncodedCommands::from_borrowed(kind), to)
    }

    /// Queues a call, and returns whether the proposer must wake.
    fn enqueue(&mut self, number: usize, owner: TurnOwner<'_>, kind: &CommandKind, to: ReplyTo) -> bool {
        let is_full = self.push(number, owner, kind, to);
        let (now, node) = (self.elapsed(), &mut self.nodes[number]);
        node.rounds.record_call_queued(now);
        if node.queue.try_join_round() {
            node.rounds.join(());
        }
        is_full || node.rounds.is_due(now)
    }

    /// Proposes an entry. If the log does not accept it, rejects its commands and returns false.
    fn submit(&mut self, number: usize, batch: Vec<QueuedCommands<ReplyTo>>) -> bool {
        let time = self.stamp(number);
        self.coverage.waited_for_turn += u64::from(batch.iter().any(|waiting| !waiting.turn_wait.is_zero()));
        let (mut commands, to): (Vec<EncodedCommands>, Vec<ReplyTo>) =
            batch.into_iter().map(|waiting| (waiting.commands, waiting.reply_to)).unzip();
        let (level, added) = self.write_at_level(number);
        commands.extend(added);
        let payload = entry::encode(time, commands.iter(), level);
        if self.cluster.is_some() {
            self.coverage.commands += commands.len() as u64;
            self.submit_to_replica(number, payload, to);
            return true;
        }
        if !self.takes_proposals(number) {
            self.coverage.refused_without_lease += to.len() as u64;
            for to in to {
                self.refuse(number, to, wire::no_quorum());
            }
            return false;
        }
        self.coverage.commands += commands.len() as u64;
        let term = self.nodes[number].member.term;
        let index = self.append(number, payload);
        let began = self.elapsed();
        self.nodes[number].submitted.insert(index, Submitted { term, began, to });
        true
    }

    /// Sends the replies of an applied entry, if this node proposed it.
    pub fn answer_submitted(&mut self, number: usize, index: u64, time: Timestamp, replies: Vec<Reply>) {
        // If another leader's entry replaced this node's at that index, the term has ended and `submitted` was cleared.
        let Some(submitted) = self.nodes[number].submitted.remove(&index) else { return };
        let now = self.elapsed();
        self.nodes[number].queue.record_entry_applied(now, now - submitted.began);
        self.nodes[number].rounds.record_entry_decided(now, submitted.began);
        self.answer_all(number, index, time, submitted.to, replies);
    }

    /// Sends each reply of an entry to its receiver.
    pub fn answer_all(&mut self, number: usize, index: u64, time: Timestamp, to: Vec<ReplyTo>, replies: Vec<Reply>) {
        for (to, reply) in to.into_iter().zip(replies) {
            match to {
                ReplyTo::Caller { caller, number: call, attempt, .. } => {
                    let answer = wire::said(reply);
                    self.answer_caller(number, caller, call, attempt, answer);
                }
                ReplyTo::Dispatcher(proposal) => self.decided(number, proposal, Some((index, time, reply))),
                ReplyTo::Nobody => {}
            }
        }
    }

    /// Reports a failed proposal to its caller or to the dispatcher.
    pub fn refuse(&mut self, number: usize, to: ReplyTo, error: client::Error) {
        match to {
            ReplyTo::Caller { caller, number: call, attempt, .. } => {
                self.answer_caller(number, caller, call, attempt, Err(error));
            }
            ReplyTo::Dispatcher(proposal) => self.decided(number, proposal, None),
            ReplyTo::Nobody => {}
        }
    }

    /// Ends a node's leadership, and fails its waiting proposals and reads.
    pub fn end_term(&mut self, number: usize) {
        let leader = self.nodes[number].member.leader.filter(|&leader| leader != number);
        let node = &mut self.nodes[number];
        let office = node.office.take();
        // An openraft replica eventually reports the outcome of each proposal, unless its process has crashed.
        let told = self.cluster.is_some() && node.up;
        let submitted = if told { BTreeMap::new() } else { std::mem::take(&mut node.submitted) };
        let queue = node.queue.take_all_for_rejection();
        let reads = std::mem::take(&mut node.reads);
        for (index, submitted) in submitted {
            if self.cluster.is_none() {
                self.coverage.unknown(index, submitted.term);
            }
            for to in submitted.to {
                self.refuse(number, to, wire::outcome_unknown());
            }
        }
        for waiting in queue {
            self.refuse(number, waiting.reply_to, wire::not_leader(leader));
        }
        for read in reads {
            self.answer_caller(
                number,
                read.call.caller,
                read.call.number,
                read.call.attempt,
                Err(wire::not_leader(leader)),
            );
        }
        if let Some(desk) = office.and_then(|office| office.desk) {
            self.close_desk(number, desk, leader);
        }
    }

    /// Queues a command of the dispatcher.
    pub fn propose_internal(
        &mut self,
        number: usize,
        owner: TurnOwner<'_>,
        kind: &CommandKind,
        proposal: DispatcherProposal,
    ) {
        self.enqueue(number, owner, kind, ReplyTo::Dispatcher(proposal));
    }

    /// Queues a command of the dispatcher that starts no round.
    pub fn propose_deferred(
        &mut self,
        number: usize,
        owner: TurnOwner<'_>,
        kind: &CommandKind,
        proposal: DispatcherProposal,
    ) {
        self.push(number, owner, kind, ReplyTo::Dispatcher(proposal));
        let now = self.elapsed();
        let node = &mut self.nodes[number];
        if node.queue.try_join_round() {
            node.rounds.join_deferred(now, ());
            self.coverage.deferred += 1;
        }
    }

    /// Lets a deferred success be proposed now.
    pub fn end_deferral(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if !node.rounds.take_deferred_partitions().is_empty() {
            node.queue.admit_to_round();
        }
    }

    /// Proposes a command whose reply nobody waits for.
    pub fn propose_unawaited(&mut self, number: usize, kind: CommandKind) {
        self.enqueue(number, TurnOwner::of_command(&kind), &kind, ReplyTo::Nobody);
        self.propose_soon(number);
    }

    /// Handles a call that arrives at a node.
    pub fn called(&mut self, number: usize, call: Call) {
        if !self.nodes[number].up || self.nodes[number].halted.is_some() {
            // A node that is down refuses the connection. The caller sees that only if the network delivers the
            // refusal.
            let error = client::Error::Disconnected {
                endpoint: crate::world::endpoint(number),
                message: "refused".into(),
                cause: None,
            };
            return self.answer_caller(number, call.caller, call.number, call.attempt, Err(error));
        }
        if matches!(call.ask, Rpc::Leaders) {
            let leader = self.nodes[number].member.leader.map(crate::world::endpoint).unwrap_or_default();
            let (term, caller) = (self.nodes[number].member.term, call.caller);
            let to = self.caller_address(caller);
            return self.send(number, to, || {
                crate::world::Event::Caller(caller, crate::world::CallerEvent::Leaders(leader.clone(), term))
            });
        }
        if self.nodes[number].member.leads.is_none() {
            return self.pass_on(number, call);
        }
        match call.ask.clone() {
            // Callers wait for the level, so only a new leader that has not applied it yet gets here.
            Rpc::Decide(CommandKind::Abort(_) | CommandKind::RetryNow(_))
                if self.nodes[number].machine.feature_level() < LEVEL_0_3 =>
            {
                self.answer_caller(number, call.caller, call.number, call.attempt, Err(wire::not_leader(None)));
            }
            Rpc::Decide(CommandKind::Business(command))
                if self.nodes[number].machine.feature_level() < LEVEL_0_3 && is_support(&command) =>
            {
                self.answer_caller(number, call.caller, call.number, call.attempt, Err(wire::not_leader(None)));
            }
            Rpc::Decide(CommandKind::Abort(command)) => self.abort(number, call, command),
            Rpc::Decide(kind) => {
                if injected_bugs::is_enabled(Bug::AnswersStepEarly) && self.is_gateway(call.caller) {
                    self.answer_before_commit(number, &call, kind.clone());
                }
                let held = self.nodes[number].office.as_ref().is_some_and(|office| office.hold);
                if held && EncodedCommands::from_borrowed(&kind).has_relative_due_time() {
                    let error = wire::clock_held();
                    return self.answer_caller(number, call.caller, call.number, call.attempt, Err(error));
                }
                let Call { caller, number: of, attempt, until, .. } = call;
                let to = ReplyTo::Caller { caller, number: of, attempt, until };
                if self.enqueue(number, TurnOwner::of_command(&kind), &kind, to) {
                    self.propose_soon(number);
                }
            }
            Rpc::Get(..) | Rpc::Gift(_) => self.read(number, call),
            Rpc::Leaders => {}
        }
    }

    fn pass_on(&mut self, number: usize, call: Call) {
        let leader = self.nodes[number].member.leader.filter(|&leader| leader != number);
        match leader.filter(|_| self.swarm.forwarding && !call.passed_on) {
            Some(leader) => {
                let call = Call { passed_on: true, ..call };
                self.send(number, leader, || crate::world::Event::Call(leader, Box::new(call.clone())));
            }
            None => {
                self.answer_caller(number, call.caller, call.number, call.attempt, Err(wire::not_leader(leader)));
            }
        }
    }

    fn read(&mut self, number: usize, call: Call) {
        let now = self.now();
        if injected_bugs::is_enabled(Bug::ReadsWithoutBarrier) {
            let said = self.look(number, &call.ask);
            return self.answer_caller(number, call.caller, call.number, call.attempt, said);
        }
        if self.cluster.is_some() {
            return self.read_after_barrier(number, call);
        }
        let node = &mut self.nodes[number];
        let Some(leading) = &node.member.leads else { return };
        let asked = node.clock.mono(now);
        // The commit index covers earlier terms only once an entry of this term is committed.
        let index = node.member.commit.max(leading.first_index);
        let expires = now + node.clock.lasts(2 * ELECTION_MAX);
        node.reads.push(PendingRead { call, asked, index, expires });
        self.at_node(expires, number, NodeEvent::ReadsExpire);
        self.broadcast(number);
    }

    fn serve_reads(&mut self, number: usize) {
        let Some(quorum) = self.quorum_at(number) else { return };
        let node = &mut self.nodes[number];
        let applied = node.applied;
        let (ready, waiting): (Vec<_>, Vec<_>) =
            node.reads.drain(..).partition(|read| read.asked <= quorum && read.index <= applied);
        node.reads = waiting;
        for PendingRead { call, .. } in ready {
            let said = self.look(number, &call.ask);
            self.answer_caller(number, call.caller, call.number, call.attempt, said);
        }
    }

    /// Reads a trigger or a gift from the node's rows.
    pub fn look(&mut self, number: usize, ask: &Rpc) -> Result<Response, client::Error> {
        if let Rpc::Gift(id) = ask {
            return self.look_at_gift(number, id);
        }
        let Rpc::Get(namespace, id) = ask else { return Ok(Response::View(None)) };
        match scheduler::read::get_trigger(&self.nodes[number].store, namespace, id) {
            Ok(view) => Ok(Response::View(view.map(Box::new))),
            Err(error) => {
                self.broke(format!("node {number} cannot read {namespace}/{id}: {error}"));
                Err(wire::no_quorum())
            }
        }
    }

    fn look_at_gift(&mut self, number: usize, id: &str) -> Result<Response, client::Error> {
        match commerce_rules::gift::get(&self.nodes[number].store, gifts::NAMESPACE, id) {
            Ok(gift) => Ok(Response::Gift(gift.map(Box::new))),
            Err(error) => {
                self.broke(format!("node {number} cannot read gift {id}: {error}"));
                Err(wire::no_quorum())
            }
        }
    }

    /// Rejects the reads that have waited too long for a majority.
    pub fn expire_reads(&mut self, number: usize) {
        let now = self.now();
        let node = &mut self.nodes[number];
        let (expired, waiting): (Vec<_>, Vec<_>) = node.reads.drain(..).partition(|read| read.expires <= now);
        node.reads = waiting;
        for PendingRead { call, .. } in expired {
            self.answer_caller(number, call.caller, call.number, call.attempt, Err(wire::no_quorum()));
        }
    }
}
