//! Replaces the server's dispatch thread. Feeds applied entries and decisions to the dispatcher of a term, and carries
//! out its deliveries and proposals.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use checkers::convert;
use checkers::history::Event as Recorded;
use commerce_rules::triggers;
use leader::driver::{DispatcherProposal, Driver, LEADER_LEASE_RECHECK};
use leader::due_times::AppliedEntry;
use leader::rows::StoreAsRowSource;
use proto::v1;
use proto::v1::work_response::Message;
use scheduler::command::{Abort, CommandKind};
use scheduler::dispatcher::{
    Action, Config, ExecutorLeaseRef, Handover, IdleDemand, Occupancy, OutcomeReporterId, ProposalResult,
    ReportedOutcome, SessionId, TermStart,
};
use scheduler::injected_bugs::{self, Bug};
use scheduler::lane::{Generation, LaneId, Position, TopicId};
use scheduler::read;
use scheduler::reply::{Effect, Reply};
use scheduler::time::{Now, Timestamp, Uptime};

use crate::delivery_rate::DeliveryRates;
use crate::events::{MS, Micros};
use crate::world::workloads::gifts;
use crate::world::{Call, NodeEvent, World, endpoint, wire};

/// The maximum number of triggers in flight in each of the node's own sessions.
const INTERNAL_MAX: u32 = 64;

/// The dispatcher of a term, with its queued inputs.
#[derive(Debug)]
pub struct Desk {
    driver: Driver,
    term: u64,
    /// Streams by session.
    sessions: BTreeMap<SessionId, u64>,
    /// Sessions by stream, with the name of the executor.
    streams: BTreeMap<u64, (SessionId, Arc<str>)>,
    /// The sessions that have reported that they are idle, and have no response yet.
    idle_sessions: BTreeSet<SessionId>,
    fed: VecDeque<AppliedEntry>,
    /// Decisions in order, each with the time at which the dispatcher receives it.
    decisions: VecDeque<(Micros, DispatcherProposal, ProposalResult)>,
    inbox: VecDeque<Heard>,
    /// The node's internal session, for triggers that only change state. Only runs with gifts or sales have one.
    internal: Option<SessionId>,
    /// The node's session for cross-partition steps. Only runs with several partitions have one.
    steps: Option<SessionId>,
    /// The number and time of the current timer. Timers with other numbers are stale.
    alarm: (u64, Micros),
    withheld: bool,
    /// Whether the latest report may be deferred, until the next proposal.
    may_defer: bool,
    /// Aborts that wait for their result, by the number of their origin.
    aborts: BTreeMap<u64, Call>,
    aborts_made: u64,
    rates: DeliveryRates,
}

/// An executor's hello that waits for a leader.
#[derive(Clone, Debug)]
pub struct Hello(pub v1::Hello);

/// An input to the dispatcher from an executor, a caller or the internal session.
#[derive(Debug)]
enum Heard {
    Open(u64, v1::Hello),
    Credit(u64, v1::Credit),
    Drain(u64),
    Occupancy(u64, Occupancy),
    Close(u64),
    /// The flag is `not_started`.
    Extend(u64, Vec<ExecutorLeaseRef>, bool),
    Abort(OutcomeReporterId, Abort, Generation),
    Report(u64, Vec<ReportedOutcome>),
    /// The outcomes of the node's internal session.
    Internal(Vec<ReportedOutcome>),
    /// The outcome of a cross-partition step.
    Step(ReportedOutcome),
    /// The leases of an earlier leader.
    Leases(Handover),
}

impl World {
    /// Starts the dispatcher of a term. It is not notified of entries applied earlier: it reads their rows instead.
    pub fn begin_dispatch(&mut self, number: usize, term: u64) {
        let now = self.clocks(number);
        let node = &self.nodes[number];
        let (Some(office), Some(leading)) = (&node.office, &node.member.leads) else { return };
        if office.term != term || office.desk.is_some() {
            return;
        }
        let watermark = node.machine.watermark();
        let begins = TermStart {
            epoch: node.machine.epoch(),
            term,
            first_index: leading.first_index + 1,
            watermark_at_start: watermark,
        };
        let mut driver = Driver::new(Config { rows_per_removal: 64, ..Config::default() }, begins, now, self.elapsed());
        driver.start_with_topics(now, watermark, node.machine.topics().iter().cloned());
        let mut desk = Desk {
            driver,
            term,
            sessions: BTreeMap::new(),
            streams: BTreeMap::new(),
            idle_sessions: BTreeSet::new(),
            fed: VecDeque::new(),
            decisions: VecDeque::new(),
            inbox: VecDeque::new(),
            internal: None,
            steps: None,
            alarm: (0, Micros::MAX),
            withheld: false,
            may_defer: false,
            aborts: BTreeMap::new(),
            aborts_made: 0,
            rates: DeliveryRates::default(),
        };
        if self.gifts.is_some() {
            desk.internal = self.open_own(number, &mut desk, triggers::INTERNAL_TOPIC, now);
        }
        if self.link.is_some() {
            desk.steps = self.open_own(number, &mut desk, triggers::REMOTE_STEP_TOPIC, now);
        }
        for (stream, hello) in std::mem::take(&mut self.nodes[number].hellos) {
            desk.inbox.push_back(Heard::Open(stream, hello.0));
        }
        if let Some(office) = &mut self.nodes[number].office {
            office.desk = Some(desk);
        }
        self.turn_in(number, 0);
    }

    /// Opens a session for a topic whose triggers the leader runs itself.
    fn open_own(&mut self, number: usize, desk: &mut Desk, topic: &str, now: Now) -> Option<SessionId> {
        let hello = scheduler::dispatcher::Hello {
            executor: topic.into(),
            namespace: gifts::NAMESPACE.into(),
            topics: vec![topic.into()],
            in_flight_max: INTERNAL_MAX,
            bytes_max: usize::MAX,
            ..Default::default()
        };
        let opened = desk.driver.dispatcher.open_session(now, hello, &StoreAsRowSource(&self.nodes[number].store));
        let opened =
            opened.map_err(|error| self.broke(format!("the dispatcher of node {number} cannot open: {error}")));
        opened.ok().map(|welcome| welcome.session)
    }

    /// Queues the outcome of a cross-partition step for the dispatcher.
    pub fn report_step(&mut self, number: usize, outcome: ReportedOutcome) {
        if let Some(desk) = self.desk(number) {
            desk.inbox.push_back(Heard::Step(outcome));
            self.turn_in(number, 0);
        }
    }

    /// Queues the leases of an earlier leader for the dispatcher.
    pub fn leases_arrive(&mut self, number: usize, handover: Handover) {
        if let Some(desk) = self.desk(number) {
            desk.inbox.push_back(Heard::Leases(handover));
            self.turn_in(number, 0);
        }
    }

    fn desk(&mut self, number: usize) -> Option<&mut Desk> {
        self.nodes[number].office.as_mut()?.desk.as_mut()
    }

    /// Ensures that the dispatcher runs within `wait`.
    fn turn_in(&mut self, number: usize, wait: Micros) {
        let at = self.now() + wait;
        let Some(desk) = self.desk(number) else { return };
        if desk.alarm.1 <= at {
            return;
        }
        desk.alarm = (desk.alarm.0 + 1, at);
        let alarm = desk.alarm.0;
        self.at_node(at, number, NodeEvent::Turn(alarm));
    }

    /// Queues an applied entry for the dispatcher, after a random delay.
    pub fn feed_dispatcher(&mut self, number: usize, mut fed: AppliedEntry) {
        if injected_bugs::is_enabled(Bug::DispatchesAborted)
            && fed.effects.iter().any(|one| matches!(one, Effect::Aborted { .. }))
        {
            fed.effects.retain(|effect| !matches!(effect, Effect::FiredRowEndedOrMoved { .. }));
        }
        let lag = self.swarm.feed_lag;
        let wait = if lag == 0 { 0 } else { self.rng.below(lag) };
        if let Some(desk) = self.desk(number) {
            desk.fed.push_back(fed);
            self.turn_in(number, wait);
        }
    }

    /// Passes an abort to the dispatcher, as the server does.
    pub fn abort(&mut self, number: usize, call: Call, command: Abort) {
        let found = read::get_trigger(&self.nodes[number].store, &command.namespace, &command.id).ok().flatten();
        let generation = found.map_or(Generation::from_number(0), |view| view.generation);
        let Some(desk) = self.desk(number) else {
            return self.answer_caller(number, call.caller, call.number, call.attempt, Err(wire::not_leader(None)));
        };
        desk.aborts_made += 1;
        desk.aborts.insert(desk.aborts_made, call);
        desk.inbox.push_back(Heard::Abort(OutcomeReporterId::Call(desk.aborts_made), command, generation));
        self.turn_in(number, 0);
    }

    /// Queues the result of one of the dispatcher's proposals. `None` means that it must be proposed again.
    pub fn decided(&mut self, number: usize, proposal: DispatcherProposal, how: Option<(u64, Timestamp, Reply)>) {
        let decision = match how {
            Some((index, time, reply)) => ProposalResult::Applied { index, time, reply },
            None => ProposalResult::ProposeAgain,
        };
        let lag = self.decision_lag();
        let at = self.now() + lag;
        if let Some(desk) = self.desk(number) {
            let at = desk.decisions.back().map_or(at, |(last, ..)| at.max(*last));
            desk.decisions.push_back((at, proposal, decision));
            self.turn_in(number, lag);
        }
    }

    /// Runs the dispatcher when its timer expires.
    pub fn turn_alarm(&mut self, number: usize, alarm: u64) {
        let Some(desk) = self.desk(number).filter(|desk| desk.alarm.0 == alarm) else { return };
        desk.alarm.1 = Micros::MAX;
        // Take the dispatcher out of the node while it runs, because it borrows the rest of the node.
        let Some(mut desk) = self.nodes[number].office.as_mut().and_then(|office| office.desk.take()) else { return };
        let wait = self.turn(number, &mut desk);
        let told = desk.decisions.front().map(|(at, ..)| at.saturating_sub(self.now()));
        let wait = [wait, told].into_iter().flatten().min();
        if let Some(office) = &mut self.nodes[number].office {
            office.desk = Some(desk);
            if let Some(wait) = wait {
                self.turn_in(number, wait);
            }
        }
        self.propose_soon(number);
    }

    /// Runs the dispatcher once, and returns the time until it must run again.
    fn turn(&mut self, number: usize, desk: &mut Desk) -> Option<Micros> {
        let now = self.clocks(number);
        while let Some(fed) = desk.fed.pop_front() {
            let rows = &self.nodes[number].store;
            if let Err(error) = desk.driver.handle_entry(now, fed, |id| read::topic(rows, id)) {
                self.broke(format!("node {number} cannot read a topic: {error}"));
            }
        }
        let (present, elapsed) = (self.now(), self.elapsed());
        while desk.decisions.front().is_some_and(|(at, ..)| *at <= present) {
            let Some((_, proposal, decision)) = desk.decisions.pop_front() else { break };
            desk.driver.handle_proposal_result(now, elapsed, proposal, decision);
        }
        while let Some(heard) = desk.inbox.pop_front() {
            self.hear(number, desk, heard, now);
        }
        desk.driver.raise_floors_if_due(elapsed, self.nodes[number].machine.feature_level());
        let floors = desk.driver.raise_floors_at().map(|at| at - elapsed);
        if !self.is_trusted(number) && !injected_bugs::is_enabled(Bug::DeliversWithoutLease) {
            self.coverage.withheld += u64::from(!std::mem::replace(&mut desk.withheld, true));
            return Some(
                floors.map_or(LEADER_LEASE_RECHECK, |floors| floors.min(LEADER_LEASE_RECHECK)).as_micros() as Micros
            );
        }
        desk.withheld = false;
        let mut actions = Vec::new();
        let more = match desk.driver.dispatcher.poll(now, &StoreAsRowSource(&self.nodes[number].store), &mut actions) {
            Ok(more) => more,
            Err(error) => {
                self.broke(format!("the dispatcher of node {number} cannot read: {error}"));
                return None;
            }
        };
        if !injected_bugs::is_any_enabled() {
            desk.driver.dispatcher.check_invariants(now.uptime, &actions, more);
        }
        for action in actions {
            self.perform(number, desk, action, now);
        }
        desk.driver.dispatcher.take_lateness_events();
        let more = more || !desk.inbox.is_empty();
        let wake =
            if more { Some(0) } else { desk.driver.dispatcher.next_wake().map(|at| self.until_up(number, at) + 1) };
        [wake, floors.map(|floors| floors.as_micros() as Micros)].into_iter().flatten().min()
    }

    fn hear(&mut self, number: usize, desk: &mut Desk, heard: Heard, now: Now) {
        match heard {
            Heard::Open(stream, hello) => self.open_session(number, desk, stream, hello, now),
            Heard::Credit(stream, credit) => {
                if let Some((session, _)) = desk.streams.get(&stream) {
                    desk.driver.dispatcher.resize_session(*session, credit.max_in_flight, credit.withdrawn);
                    desk.driver.dispatcher.grant_credit(now, *session, credit.deliveries);
                }
            }
            Heard::Drain(stream) => {
                if let Some((session, _)) = desk.streams.get(&stream) {
                    desk.driver.dispatcher.drain_session(*session);
                }
            }
            Heard::Occupancy(stream, occupancy) => {
                if let Some((session, _)) = desk.streams.get(&stream) {
                    desk.idle_sessions.extend((occupancy == Occupancy::Idle).then_some(*session));
                    desk.driver.dispatcher.report_occupancy(*session, occupancy);
                }
            }
            Heard::Close(stream) => {
                if let Some((session, _)) = desk.streams.remove(&stream) {
                    desk.sessions.remove(&session);
                    desk.driver.dispatcher.close_session(session);
                }
            }
            Heard::Abort(from, command, generation) => {
                let rows = StoreAsRowSource(&self.nodes[number].store);
                if let Err(error) = desk.driver.dispatcher.abort(from, command, generation, &rows) {
                    self.broke(format!("the dispatcher of node {number} cannot abort: {error}"));
                }
            }
            Heard::Leases(handover) => {
                let rows = StoreAsRowSource(&self.nodes[number].store);
                match desk.driver.dispatcher.accept_handover(now, handover, &rows) {
                    Ok(adopted) => self.coverage.leases_handed_over += adopted as u64,
                    Err(error) => self.broke(format!("the dispatcher of node {number} cannot adopt: {error}")),
                }
            }
            Heard::Extend(stream, leases, not_started) => {
                if not_started {
                    desk.driver.dispatcher.restart_max_run_time(now, &leases);
                    self.coverage.extended_before_start += leases.len() as u64;
                } else {
                    desk.driver.dispatcher.claim_offers(now, &leases);
                }
                let extended = desk.driver.dispatcher.extend_leases(now, leases);
                self.coverage.extended += extended.extended.len() as u64;
                self.send_down(stream, Message::Extended(wire::extended(extended)));
            }
            Heard::Internal(outcomes) => {
                if let Some(session) = desk.internal {
                    let count = outcomes.len() as u32;
                    outcomes.iter().for_each(|outcome| self.withdraw_payment(number, desk, &outcome.lease));
                    desk.driver.dispatcher.report_outcomes(
                        now,
                        OutcomeReporterId::Session(session),
                        &triggers::INTERNAL_TOPIC.into(),
                        outcomes,
                    );
                    desk.driver.dispatcher.grant_credit(now, session, count);
                }
            }
            Heard::Step(outcome) => {
                if let Some(session) = desk.steps {
                    let executor = triggers::REMOTE_STEP_TOPIC.into();
                    desk.driver.dispatcher.report_outcomes(
                        now,
                        OutcomeReporterId::Session(session),
                        &executor,
                        vec![outcome],
                    );
                    desk.driver.dispatcher.grant_credit(now, session, 1);
                }
            }
            Heard::Report(stream, outcomes) => {
                if let Some((session, executor)) = desk.streams.get(&stream).cloned() {
                    let dispatcher = &mut desk.driver.dispatcher;
                    if dispatcher.has_undecided_outcomes() {
                        self.end_deferral(number);
                    }
                    let node = &self.nodes[number];
                    let from = OutcomeReporterId::Session(session);
                    desk.may_defer = node.rounds.allows_deferral(now.time)
                        && matches!(
                            dispatcher.may_defer_commit(from, &outcomes, &StoreAsRowSource(&node.store)),
                            Ok(true)
                        );
                    dispatcher.report_outcomes(now, from, &executor, outcomes);
                }
            }
        }
    }

    /// Withdraws an undelivered payment at the end of its order's hold, as the server does.
    fn withdraw_payment(&mut self, number: usize, desk: &mut Desk, lease: &ExecutorLeaseRef) {
        let rows = &self.nodes[number].store;
        let withdrawn = commerce_rules::sale::find_capture_trigger_to_withdraw(rows, &lease.namespace, &lease.id)
            .and_then(|found| {
                found.map_or(Ok(false), |found| {
                    desk.driver.dispatcher.withdraw_if_never_delivered(found, &StoreAsRowSource(rows))
                })
            });
        match withdrawn {
            Ok(withdrawn) => self.coverage.payments_withdrawn += u64::from(withdrawn),
            Err(error) => self.broke(format!("the dispatcher of node {number} cannot withdraw: {error}")),
        }
    }

    fn open_session(&mut self, number: usize, desk: &mut Desk, stream: u64, mut hello: v1::Hello, now: Now) {
        if let Some(open) = self.streams.get(&stream) {
            self.handovers.greeted(open.worker, stream);
        }
        let held = |desk: &Desk| desk.driver.dispatcher.status(now).unfinished_delivery_count;
        let held_before = held(desk);
        let executor: Arc<str> = hello.executor.as_str().into();
        hello.reports_occupancy &= self.reports_occupancy(&executor);
        let opened =
            desk.driver.dispatcher.open_session(now, wire::hello(hello), &StoreAsRowSource(&self.nodes[number].store));
        let welcome = match opened {
            Ok(welcome) => welcome,
            Err(error) => return self.broke(format!("the dispatcher of node {number} cannot open: {error}")),
        };
        if let Some(old) = welcome.replaced_session.and_then(|old| desk.sessions.remove(&old)) {
            desk.streams.remove(&old);
            self.go_away(old, None);
        }
        self.coverage.taken_back_at_hello += u64::from(held(desk) < held_before);
        self.coverage.adopted += welcome.adopted.len() as u64;
        desk.sessions.insert(welcome.session, stream);
        desk.streams.insert(stream, (welcome.session, executor));
        let adopted = welcome.adopted.into_iter().map(wire::lease).collect();
        self.send_down(stream, Message::Welcome(v1::Welcome { adopted, accepts_release: true, ..Default::default() }));
    }

    /// The second executor stands for a user's own worker, which need not report its occupancy.
    fn reports_occupancy(&self, executor: &str) -> bool {
        self.workers.get(1).is_none_or(|second| second.name() != executor)
    }

    fn perform(&mut self, number: usize, desk: &mut Desk, action: Action, now: Now) {
        match action {
            Action::Deliver { session, deliveries } if desk.internal == Some(session) => {
                self.coverage.internal_runs += deliveries.len() as u64;
                desk.inbox.push_back(Heard::Internal(deliveries.into_iter().map(wire::run_internal).collect()));
            }
            Action::Deliver { session, deliveries } if desk.steps == Some(session) => {
                deliveries.into_iter().for_each(|delivery| self.begin_step(number, delivery));
            }
            Action::Deliver { session, deliveries } => {
                let Some(&stream) = desk.sessions.get(&session) else {
                    return desk.driver.dispatcher.drain_session(session);
                };
                let executor = desk.streams.get(&stream).map(|(_, executor)| executor.to_string()).unwrap_or_default();
                for delivery in &deliveries {
                    self.check_rate(number, desk, delivery.topic.id, now);
                    self.check_deadline(number, delivery, now.time);
                }
                let deliveries: Vec<v1::Delivery> = deliveries.into_iter().map(wire::delivery).collect();
                for delivery in &deliveries {
                    // Record the delivery when it is sent. The leader controls that time, but not the time of arrival.
                    let sent = convert::delivery(&executor, delivery, self.recorded_us());
                    self.coverage.deliveries += 1;
                    self.coverage.second_attempts += u64::from(sent.attempt > 1);
                    if delivery.run_alone && self.reports_occupancy(&executor) {
                        self.coverage.runs_alone += 1;
                        if !desk.idle_sessions.remove(&session) {
                            self.broke(format!("{executor} got {} without reporting that it is idle", delivery.id));
                        }
                    } else if delivery.run_alone {
                        self.coverage.runs_alone_without_report += 1;
                    }
                    self.record(Recorded::Delivery(sent));
                    self.dispatched(stream, delivery);
                    self.links.iter_mut().for_each(|links| links.model.delivered(delivery));
                }
                self.send_down(stream, Message::Deliveries(v1::Deliveries { deliveries }));
            }
            Action::Propose { ticket, command } => {
                let proposal = DispatcherProposal::new(ticket, &command);
                match &command {
                    CommandKind::SkipLate(_) => self.coverage.skipped_late += 1,
                    CommandKind::Retry(retry) if retry.lease_expired => self.coverage.leases_expired += 1,
                    CommandKind::Retry(retry) if retry.error.starts_with("exceeded") => self.coverage.overran += 1,
                    CommandKind::CompleteRun(_) => self.coverage.runs += 1,
                    CommandKind::Release(_) => self.coverage.releases += 1,
                    _ => {}
                }
                if let CommandKind::Retry(retry) = &command {
                    self.check_inherited_attempt(desk.term, retry);
                }
                let owner = desk.driver.owner_of(&command);
                if std::mem::take(&mut desk.may_defer) && matches!(command, CommandKind::CompleteRun(_)) {
                    self.propose_deferred(number, owner, &command, proposal);
                } else {
                    self.propose_internal(number, owner, &command, proposal);
                }
            }
            Action::SendVerdicts { to: OutcomeReporterId::Session(session), results } => {
                if let Some(&stream) = desk.sessions.get(&session) {
                    let results = results.into_iter().map(wire::result).collect();
                    self.send_down(stream, Message::Results(v1::OutcomeResults { results }));
                }
            }
            Action::Revoke { session, lease } => {
                if let Some(&stream) = desk.sessions.get(&session) {
                    self.coverage.revoked += 1;
                    let lost = vec![wire::lease(lease)];
                    self.send_down(stream, Message::Extended(v1::ExtendResults { extended: Vec::new(), lost }));
                }
            }
            Action::SendVerdicts { to: OutcomeReporterId::Call(origin), mut results } => {
                if let Some((call, result)) = desk.aborts.remove(&origin).zip(results.pop()) {
                    self.answer_caller(number, call.caller, call.number, call.attempt, wire::aborted(result));
                }
            }
            Action::SendIdleWanted { session, is_overdue } => {
                if let Some(&stream) = desk.sessions.get(&session) {
                    self.send_down(stream, Message::IdleWanted(v1::IdleWanted { overdue: is_overdue }));
                }
            }
            Action::SendIdleDemand { session, demand } => {
                desk.idle_sessions.remove(&session);
                let demand = match demand {
                    IdleDemand::None => v1::IdleDemand::Unspecified,
                    IdleDemand::Wanted => v1::IdleDemand::Wanted,
                    IdleDemand::Drain => v1::IdleDemand::Drain,
                };
                if let Some(&stream) = desk.sessions.get(&session) {
                    self.send_down(stream, Message::IdleDemand(demand.into()));
                }
            }
            // Shard assignments are only informational.
            Action::SendShardAssignment { .. } => {}
        }
    }

    fn check_rate(&mut self, number: usize, desk: &mut Desk, id: TopicId, now: Now) {
        let Some(topic) = self.nodes[number].machine.topics().iter().find(|topic| topic.id == id) else { return };
        let rate = topic.settings.rate_milli_per_second;
        self.coverage.limited_deliveries += u64::from(rate > 0);
        if !desk.rates.allows(now.uptime, topic) {
            self.rate_exceeded.get_or_insert_with(|| format!("{} exceeded {rate}/1000 a second", topic.name));
        }
    }

    fn clocks(&mut self, number: usize) -> Now {
        Now { time: self.stamp(number), uptime: self.uptime(number) }
    }

    fn uptime(&self, number: usize) -> Uptime {
        Uptime::from_millis(self.nodes[number].clock.mono(self.now()) / MS)
    }

    /// Returns the time until the node's monotonic clock reaches `at`.
    fn until_up(&self, number: usize, at: Uptime) -> Micros {
        let clock = self.nodes[number].clock;
        clock.lasts((at.as_millis() * MS).saturating_sub(clock.mono(self.now())))
    }

    /// Returns whether the node's dispatcher has this row in flight.
    pub fn holds(&self, number: usize, lane: LaneId, position: Position) -> bool {
        let desk = self.nodes[number].office.as_ref().and_then(|office| office.desk.as_ref());
        desk.is_some_and(|desk| desk.driver.dispatcher.has_lease(lane, position))
    }

    /// Closes the dispatcher at the end of a term, and redirects its executors to the new leader.
    pub fn close_desk(&mut self, number: usize, desk: Desk, leader: Option<usize>) {
        let holds = desk.driver.dispatcher.status(Now::default()).unfinished_delivery_count > 0;
        self.coverage.leader_lost_with_leases += u64::from(holds);
        if self.nodes[number].up {
            let now = Now { time: Timestamp::MIN, uptime: self.uptime(number) };
            if let Some(handover) = desk.driver.dispatcher.handover(now) {
                self.begin_lease_handover(number, handover);
            }
        }
        for call in desk.aborts.into_values() {
            self.answer_caller(number, call.caller, call.number, call.attempt, Err(wire::outcome_unknown()));
        }
        for stream in desk.streams.into_keys() {
            if self.nodes[number].up {
                self.go_away(stream, leader);
            }
        }
    }

    /// Handles a stream message that arrives at a node.
    pub fn stream_up(&mut self, stream: u64, request: v1::WorkRequest) {
        use v1::work_request::Message;
        let Some(open) = self.streams.get(&stream) else { return };
        let (number, boot) = (open.node, open.node_boot);
        if !self.nodes[number].up || self.nodes[number].boot != boot {
            return;
        }
        let heard = match request.message {
            Some(Message::Hello(hello)) => return self.greet(number, stream, hello),
            Some(Message::Credit(credit)) => Heard::Credit(stream, credit),
            Some(Message::Drain(_)) => Heard::Drain(stream),
            Some(Message::Occupancy(occupancy)) => {
                let is_idle = occupancy == i32::from(v1::Occupancy::Idle);
                Heard::Occupancy(stream, if is_idle { Occupancy::Idle } else { Occupancy::Busy })
            }
            Some(Message::Outcomes(report)) => {
                let outcomes = report.outcomes.into_iter().filter_map(|outcome| {
                    // The executors run the real engine, so an outcome that the server would reject is a bug.
                    wire::outcome(outcome).map_err(|why| self.broke(format!("no outcome the server takes: {why}"))).ok()
                });
                Heard::Report(stream, outcomes.collect())
            }
            Some(Message::Extend(extend)) => {
                Heard::Extend(stream, extend.leases.into_iter().map(wire::held).collect(), extend.not_started)
            }
            None => return,
        };
        if let Some(desk) = self.desk(number) {
            desk.inbox.push_back(heard);
            self.turn_in(number, 0);
        }
    }

    fn greet(&mut self, number: usize, stream: u64, hello: v1::Hello) {
        if let Some(desk) = self.desk(number) {
            desk.inbox.push_back(Heard::Open(stream, hello));
            return self.turn_in(number, 0);
        }
        let leader = self.nodes[number].member.leader.filter(|&leader| leader != number);
        if leader.is_some() {
            return self.go_away(stream, leader);
        }
        // There is no leader to redirect the executor to, so keep the hello until there is one.
        self.nodes[number].hellos.insert(stream, Hello(hello));
        let at = self.now() + 5_000 * MS;
        if let Some(waiting) = self.streams.get_mut(&stream) {
            waiting.slow_until = at;
        }
        self.at_node(at, number, NodeEvent::HelloExpires(stream));
    }

    /// Sends `GoAway` to an executor whose hello has waited too long for a leader.
    pub fn hello_expires(&mut self, number: usize, stream: u64) {
        if self.nodes[number].hellos.remove(&stream).is_some() {
            self.go_away(stream, None);
        }
    }

    /// Redirects the waiting hellos, if the node now knows that another node is the leader.
    pub fn leader_known(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        let leader = node.member.leader.filter(|&leader| leader != number);
        if leader.is_none() || node.hellos.is_empty() {
            return;
        }
        for stream in std::mem::take(&mut node.hellos).into_keys() {
            self.go_away(stream, leader);
        }
    }

    fn go_away(&mut self, stream: u64, leader: Option<usize>) {
        let leader = leader.map(endpoint).unwrap_or_default();
        self.send_down(stream, Message::GoAway(v1::GoAway { reason: String::new(), leader }));
    }

    /// Handles the end of a stream on the node's side.
    pub fn stream_hung_up(&mut self, stream: u64) {
        let Some(open) = self.streams.get(&stream) else { return };
        let (number, boot) = (open.node, open.node_boot);
        if self.nodes[number].boot != boot {
            return;
        }
        self.nodes[number].hellos.remove(&stream);
        if let Some(desk) = self.desk(number) {
            desk.inbox.push_back(Heard::Close(stream));
            self.turn_in(number, 0);
        }
    }
}
