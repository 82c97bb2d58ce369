//! Runs the dispatcher of a partition while this node leads it. It has its own thread, because it reads rows.
//!
//! It delivers only in its own term, and only during a leader lease that a majority has acknowledged. A paused leader
//! that resumes after another was elected finds its lease expired, and delivers nothing.
//!
//! The decisions are those of `scheduler::dispatcher`. This module connects it to the node:
//!
//! ```text
//! applied entries -------------+                   +--> deliveries and verdicts, to each session's Outbox
//! results of its proposals ----+--> DispatchLoop --+
//! events (DispatcherHandle) ---+                   +--> commands, to the Proposer
//! ```
//!
//! A **session** is an executor's stream. A **poll** is one call for work, which has a session only while it is served.
//! A **verdict** is the response to an outcome that an executor has reported.

mod inputs;
mod messages;
pub mod outbox;
pub(crate) mod pollers;
mod status;
mod take;
mod unseal;
mod waiters;
mod waiting_polls;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use leader::driver::{Driver, LEADER_LEASE_RECHECK, Proposal};
use leader::dues::AppliedEntry;
use leader::rows::StoreRows;
use scheduler::command::{Kind, Retry};
use scheduler::dispatcher::{
    Action, Config, Decision, Delivery, ExtendResult, HeldLease, Hello, Origin, Outcome, OutcomeResult, SessionId,
    Term, Welcome, Withdrawal,
};
use scheduler::lane::{Class, LaneId};
use scheduler::read;
use scheduler::reply::{Effect, Refusal, Reply};
use scheduler::store::StoreError;
use scheduler::time::{Delay, Now, Timestamp, Uptime};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

pub use messages::{ActivityRequest, DeliveryState, DispatchEvent, DispatcherHandle, SessionMessage, ShareReports};
pub use outbox::{Outbox, OutboxReceiver, encoding_outbox, outbox};
pub use pollers::{PollerActivity, PollerName, is_poller};
pub use status::DispatchStatus;
pub use take::TakenWork;
pub use waiters::{PollingWorker, ReadinessWaiter};
pub use waiting_polls::{WaitingPolls, Wakeup};

use super::activity::ActivityHistory;
use super::canary;
use super::late_triggers::LateTriggers;
use super::leader_clock::LeaderClock;
use super::proposer::Proposer;
use super::targets::LatenessTargets;
use crate::error::Error;
use crate::metrics::lateness::LatenessHistogram;
use crate::replica::feed::ReplicaFeed;
use crate::replica::machine::{PartitionMachine, RaftRows};
use crate::security::payload_keys::Keyring;
use crate::time::clock::{delay, sleep_until_some};
use inputs::{DecidedProposal, InputChannels, PendingProposals};
use pollers::Pollers;

/// The capacity of the event channel. When it is full, the executors' streams wait.
const EVENTS_MAX: usize = 1_024;

/// The reason that sessions receive when the term ends.
const TERM_OVER: &str = "another node leads the partition";

/// The dependencies of a dispatcher.
pub struct DispatchContext {
    pub partition: u32,
    /// The term, and the log position at which it starts.
    pub term: Term,
    pub group: raft::Group<PartitionMachine>,
    pub feed: Arc<ReplicaFeed>,
    pub clock: Arc<LeaderClock>,
    pub proposer: Proposer,
    /// The delay after which a trigger counts as late.
    pub late_bound: Duration,
    pub default_target: Duration,
    pub late_triggers: LateTriggers,
    pub activity: ActivityHistory,
    /// Decrypts sealed payloads.
    pub keyring: Keyring,
}

/// A running dispatcher. Dropping it stops it.
pub struct DispatcherThread {
    handle: DispatcherHandle,
    stop: oneshot::Sender<Option<String>>,
    /// Closed when the thread has ended.
    ended: oneshot::Receiver<()>,
}

impl DispatcherThread {
    /// Starts the dispatcher's thread.
    pub fn start(context: DispatchContext) -> std::io::Result<DispatcherThread> {
        let (handle, inbox) = DispatcherHandle::new(EVENTS_MAX);
        let (stop, stopped) = oneshot::channel();
        let (alive, ended) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let own_handle = handle.clone();
        std::thread::Builder::new().name(format!("dispatch-{}", context.partition)).spawn(move || {
            let _alive: oneshot::Sender<()> = alive;
            runtime.block_on(DispatchLoop::new(context, own_handle).run(inbox, stopped));
        })?;
        Ok(DispatcherThread { handle, stop, ended })
    }

    pub fn handle(&self) -> DispatcherHandle {
        self.handle.clone()
    }

    /// Waits until the dispatcher ends by itself.
    pub async fn ended(&mut self) {
        let _ = (&mut self.ended).await;
    }

    /// Stops the dispatcher. Its sessions receive the address of the new leader.
    pub fn stop(self, leader: Option<String>) {
        let _ = self.stop.send(leader);
    }
}

/// The state of the dispatcher's thread.
struct DispatchLoop {
    context: DispatchContext,
    handle: DispatcherHandle,
    driver: Driver,
    /// Whether the dispatcher has more to do without an event.
    has_more_work: bool,
    /// The origin of the driver's monotonic clock.
    began: Instant,
    sessions: HashMap<SessionId, Outbox>,
    /// The session that completes canaries. The metrics of other triggers leave it out.
    canary_session: Option<SessionId>,
    calls: HashMap<u64, PendingCall>,
    calls_made: u64,
    /// Whether the latest report may be [deferred](leader::rounds), until the next proposal.
    may_defer: bool,
    lateness: LatenessHistogram,
    targets: LatenessTargets,
    actions: Vec<Action>,
    /// The last log index that the driver has seen.
    applied_index: u64,
    pollers: Pollers,
    waiters: Vec<waiters::PendingWaiter>,
    /// Polls that ask for work. They are served after the streams.
    work_requests: Vec<(Hello, oneshot::Sender<TakenWork>)>,
    /// The number of calls that have renewed a lease without a stream.
    renewals: u64,
    /// On a virtual clock: lanes that the grace period held back at their last poll, and until when that is certain.
    lanes_in_grace: HashMap<LaneId, Uptime>,
    /// Status requests. They are answered after dispatching, so that causes and timers are current.
    status_requests: Vec<oneshot::Sender<DispatchStatus>>,
    /// Requests for reports on shares, each with whether it wants all of them.
    share_requests: Vec<(bool, oneshot::Sender<ShareReports>)>,
}

/// A call without a stream that waits for its verdicts.
struct PendingCall {
    /// False for an abort, which the metrics of outcomes do not count.
    is_report: bool,
    missing_results: usize,
    results: Vec<OutcomeResult>,
    reply: oneshot::Sender<Vec<OutcomeResult>>,
}

impl DispatchLoop {
    fn new(context: DispatchContext, handle: DispatcherHandle) -> DispatchLoop {
        let config = Config {
            late_bound: delay(context.late_bound),
            late_except: Some(canary::NAMESPACE.into()),
            partition: context.partition,
            // The first leader has no leases to wait for. On a standing virtual clock, that wait would never end.
            grace: if context.term.watermark == Timestamp::MIN { Delay::ZERO } else { Config::default().grace },
            key_grace: if context.clock.node_clock().is_virtual() { Delay::ZERO } else { delay(timeouts::SILENCE_MAX) },
            // The rows of one poll are encoded afterwards, and should still be in the processor's cache.
            poll_rows_max: 1_024,
            ..Config::default()
        };
        let driver = Driver::new(config, context.term, now(&context.clock), Duration::ZERO);
        DispatchLoop {
            context,
            handle,
            driver,
            has_more_work: false,
            began: Instant::now(),
            sessions: HashMap::new(),
            canary_session: None,
            calls: HashMap::new(),
            calls_made: 0,
            may_defer: false,
            lateness: LatenessHistogram::default(),
            targets: LatenessTargets::default(),
            actions: Vec::new(),
            applied_index: 0,
            pollers: Pollers::default(),
            waiters: Vec::new(),
            work_requests: Vec::new(),
            renewals: 0,
            lanes_in_grace: HashMap::new(),
            status_requests: Vec::new(),
            share_requests: Vec::new(),
        }
    }

    async fn run(mut self, inbox: mpsc::Receiver<DispatchEvent>, mut stopped: oneshot::Receiver<Option<String>>) {
        let ended = tokio::select! {
            biased;
            leader = &mut stopped => Ok(leader),
            error = self.run_until_error(inbox) => Err(error),
        };
        self.context.activity.record(self.driver.dispatcher.take_activity());
        let (reason, leader) = match ended {
            Err(error) if self.is_in_term() => {
                tracing::error!(partition = self.context.partition, %error, "the dispatcher stopped");
                (error, Err(()))
            }
            // The dispatcher of the next term may already have taken over the feed.
            Err(_) => (TERM_OVER.to_owned(), stopped.await.map_err(drop)),
            Ok(leader) => (TERM_OVER.to_owned(), leader.map_err(drop)),
        };
        let leader = leader.ok().flatten();
        for session in self.sessions.into_values() {
            session.send(SessionMessage::GoAway { reason: reason.clone(), leader: leader.clone() });
        }
    }

    /// Runs until an error occurs, and returns it.
    async fn run_until_error(&mut self, events: mpsc::Receiver<DispatchEvent>) -> String {
        let (progress, entries) = self.context.feed.subscribe_dispatcher();
        self.applied_index = progress.index;
        if let Err(error) = self.load_topics(progress.watermark.max(self.context.term.watermark)) {
            return self.halt_after_read_error(error).await;
        }
        let mut inputs = InputChannels { entries, decisions: FuturesUnordered::new(), events };
        loop {
            let may_send = self.may_send();
            let readiness_changes_at = match self.serve_executors(&mut inputs.decisions) {
                Ok(at) => at,
                Err(error) => return self.halt_after_read_error(error).await,
            };
            let has_more_work = std::mem::take(&mut self.has_more_work);
            self.report_shares();
            for reply in std::mem::take(&mut self.status_requests) {
                let _ = reply.send(self.status(!inputs.decisions.is_empty()));
            }
            let wake = self.driver.dispatcher.next_wake().into_iter().chain(readiness_changes_at).min();
            let raise_floors_at = self.driver.floors_at().map(|at| self.began + at);
            let clock = self.context.clock.node_clock().clone();
            let wake = async {
                match wake {
                    _ if !may_send => tokio::time::sleep(LEADER_LEASE_RECHECK).await,
                    _ if has_more_work => {}
                    Some(at) => clock.sleep_until_mono(Duration::from_millis(at.as_millis())).await,
                    None => std::future::pending().await,
                }
            };
            let wake = async {
                tokio::select! {
                    () = wake => {}
                    () = sleep_until_some(raise_floors_at) => {}
                }
            };
            let batch = match inputs.next(wake).await {
                Ok(batch) => batch,
                Err(reason) => return reason,
            };
            if let Err(error) = self.handle_entries(batch.entries) {
                return self.halt_after_read_error(error).await;
            }
            let now = self.now();
            let elapsed = self.began.elapsed();
            for DecidedProposal { proposal, decision } in batch.decisions {
                self.driver.decided(now, elapsed, proposal, decision);
            }
            for event in batch.events {
                if let Err(error) = self.handle_event(event) {
                    return self.halt_after_read_error(error).await;
                }
            }
            let level = self.context.feed.progress().borrow().level;
            self.driver.raise_floors(elapsed, level);
        }
    }

    /// Delivers to streams, and then to polls. Returns when the readiness of polled topics changes without an event.
    fn serve_executors(&mut self, decisions: &mut PendingProposals) -> Result<Option<Uptime>, StoreError> {
        self.dispatch(decisions, None)?;
        for (hello, reply) in
            std::mem::take(&mut self.work_requests).into_iter().filter(|(_, reply)| !reply.is_closed())
        {
            let _ = reply.send(self.take_work(hello, decisions)?);
        }
        self.notify_waiters(decisions)
    }

    /// Performs the dispatcher's next actions, if this node certainly leads. `taken` collects the deliveries of a poll.
    fn dispatch(
        &mut self,
        decisions: &mut PendingProposals,
        mut taken: Option<&mut TakenWork>,
    ) -> Result<(), StoreError> {
        if !self.may_send() {
            self.has_more_work = true;
            return Ok(());
        }
        self.has_more_work = self.poll()?;
        for mut action in std::mem::take(&mut self.actions) {
            self.has_more_work |= self.unseal(&mut action);
            self.perform(action, decisions, taken.as_deref_mut());
        }
        if let Some(lateness_events) = self.driver.dispatcher.take_lateness_events() {
            crate::metrics::record_lateness_events(&lateness_events);
            self.context.late_triggers.remember(self.context.partition, lateness_events.late);
        }
        Ok(())
    }

    /// Answers the requests for reports on shares. One for changes waits until there are some.
    fn report_shares(&mut self) {
        let dispatcher = &mut self.driver.dispatcher;
        for (all, reply) in std::mem::take(&mut self.share_requests) {
            if reply.is_closed() {
                continue;
            }
            let reports = dispatcher.share_reports(all);
            if all || !reports.is_empty() {
                let _ = reply.send(ShareReports { reports, wake: dispatcher.next_share_change() });
            } else {
                self.share_requests.push((all, reply));
            }
        }
    }

    /// Halts the replica after a read error, so that another replica takes over. Otherwise this one would lead and
    /// deliver nothing.
    async fn halt_after_read_error(&self, error: StoreError) -> String {
        let reason = error.to_string();
        // A replica that was being reopened may be open by now, and is healthy.
        if error.0 != NOT_OPEN {
            self.context.group.halt(&reason).await;
        }
        reason
    }

    /// Returns whether this node certainly leads in the dispatcher's term.
    fn may_send(&self) -> bool {
        self.is_in_term() && self.context.group.lease_valid()
    }

    fn is_in_term(&self) -> bool {
        let leadership = self.context.group.leadership();
        let leadership = leadership.borrow();
        leadership.we_lead && leadership.term == self.context.term.term
    }

    fn now(&self) -> Now {
        now(&self.context.clock)
    }

    fn poll(&mut self) -> Result<bool, StoreError> {
        let store = self.store()?;
        // Close disconnected sessions first, including those that sent no `Close` event.
        let disconnected = self.sessions.iter().filter(|(_, outbox)| outbox.is_closed()).map(|(session, _)| *session);
        for session in disconnected.collect::<Vec<_>>() {
            self.close(session);
        }
        let now = self.now();
        self.driver.dispatcher.poll(now, &StoreRows(&RaftRows(&store)), &mut self.actions)
    }

    fn perform(&mut self, action: Action, decisions: &mut PendingProposals, taken: Option<&mut TakenWork>) {
        match action {
            // None of the payloads could be decrypted.
            Action::Deliver { deliveries, .. } if deliveries.is_empty() => {}
            Action::Deliver { session, deliveries } => {
                let now = self.context.clock.now();
                if self.canary_session == Some(session) {
                    crate::metrics::record_canary_deliveries(now, &deliveries);
                } else {
                    crate::metrics::record_deliveries(now, &deliveries);
                    if deliveries.iter().any(has_urgent_report) {
                        self.context.proposer.rounds().suspend_deferrals(now);
                    }
                    self.lateness.add(now, &deliveries);
                    crate::metrics::record_target_results(
                        self.context.partition,
                        self.targets.count_met_and_missed(&deliveries, now),
                    );
                }
                if let Some(taken) = taken.filter(|taken| taken.session == session) {
                    return taken.deliveries.extend(deliveries);
                }
                self.pollers.forget_deliveries(&deliveries);
                self.send(session, SessionMessage::Deliveries(deliveries));
            }
            // The proposer outlives this dispatcher, so a late command could enter the log in a later term of this
            // node. These commands are unsafe there: the next dispatcher may have delivered a trigger that this one
            // withheld, or may use the share that this one gives away.
            Action::Propose { command, .. }
                if (matches!(command, Kind::Abort(_) | Kind::SetShare(_)) || Withdrawal::is_proposal(&command))
                    && !self.is_in_term() => {}
            Action::Propose { ticket, command } => {
                if let Kind::Retry(Retry { report: Some(report), .. }) = &command {
                    self.pollers.record_retry(&report.namespace, &report.executor);
                }
                let proposal = Proposal::of(ticket, &command);
                let proposed = if std::mem::take(&mut self.may_defer) && matches!(command, Kind::CompleteRun(_)) {
                    self.context.proposer.propose_deferred(command)
                } else {
                    self.context.proposer.propose_internal(command)
                };
                decisions.push(Box::pin(async move {
                    DecidedProposal { proposal, decision: await_decision(proposed).await }
                }));
            }
            Action::Results { to: Origin::Session(session), results } => {
                if self.canary_session == Some(session) {
                    crate::metrics::record_canary_completions(&results);
                } else {
                    crate::metrics::record_outcomes(&results);
                }
                self.send(session, SessionMessage::Results(results));
            }
            Action::Results { to: Origin::Call(number), results } => self.add_call_results(number, results),
            Action::Revoke { session, lease } => {
                self.send(session, SessionMessage::Extended(ExtendResult { extended: Vec::new(), lost: vec![lease] }));
            }
            Action::Assigned { session, topic, owned, version } => {
                self.send(session, SessionMessage::Assigned { topic, owned, version });
            }
        }
    }

    /// Collects verdicts for a call, and responds when it has all of them.
    fn add_call_results(&mut self, number: u64, results: Vec<OutcomeResult>) {
        if self.calls.get(&number).is_none_or(|call| call.is_report) {
            crate::metrics::record_outcomes(&results);
        }
        let Some(mut call) = self.calls.remove(&number) else { return };
        call.missing_results = call.missing_results.saturating_sub(results.len());
        call.results.extend(results);
        if call.missing_results == 0 {
            let _ = call.reply.send(call.results);
        } else {
            self.calls.insert(number, call);
        }
    }

    /// Sends a message to a session. Closes a session that has disconnected or does not read; its leases then expire.
    fn send(&mut self, session: SessionId, outbound: SessionMessage) {
        if self.sessions.get(&session).is_some_and(|outbox| !outbox.send(outbound)) {
            self.close(session);
        }
    }

    fn close(&mut self, session: SessionId) {
        self.sessions.remove(&session);
        self.driver.dispatcher.close(session);
    }

    fn handle_event(&mut self, event: DispatchEvent) -> Result<(), StoreError> {
        let now = self.now();
        match event {
            // The caller has given up and may be retrying, so do not read the rows of its leases.
            DispatchEvent::Open { reply, .. } if reply.is_closed() => {}
            DispatchEvent::Open { hello, outbound, reply } => self.open_session(now, hello, outbound, reply)?,
            DispatchEvent::Credit(session, credit) => self.driver.dispatcher.credit(now, session, credit),
            DispatchEvent::Resize { session, in_flight_max, withdrawn, credit } => {
                self.driver.dispatcher.resize(session, in_flight_max, withdrawn);
                self.driver.dispatcher.credit(now, session, credit);
            }
            DispatchEvent::Drain(session) => self.driver.dispatcher.drain(session),
            DispatchEvent::Close(session) => self.close(session),
            DispatchEvent::TakeWork(hello, reply) => self.work_requests.push((hello, reply)),
            DispatchEvent::Abandon(session) => self.driver.dispatcher.abandon(now, session),
            DispatchEvent::Extend { session, leases, not_started } => {
                self.record_handler_state(now, &leases, not_started);
                let extended = self.driver.dispatcher.extend(now, leases);
                self.send(session, SessionMessage::Extended(extended));
            }
            DispatchEvent::ExtendByCall { executor, namespace, leases, not_started, reply } => {
                self.record_handler_state(now, &leases, not_started);
                let rows = self.store()?.snapshot();
                let answer =
                    self.driver.extend_by_call(now, executor, namespace, leases, not_started, &RaftRows(&rows))?;
                self.renewals += u64::from(!answer.extended.is_empty());
                let _ = reply.send(answer);
            }
            DispatchEvent::PollerSeen(name, activity) => {
                self.pollers.record_activity(Instant::now().into_std(), name, activity)
            }
            DispatchEvent::AwaitReadiness(waiter, workers) => self.add_waiter(waiter, workers),
            DispatchEvent::Report(session, executor, outcomes) => {
                if *executor == *domain::triggers::INTERNAL {
                    self.withdraw_payments(&outcomes)?;
                }
                self.plan_deferral(now, Origin::Session(session), &outcomes, true)?;
                self.driver.dispatcher.report(now, Origin::Session(session), &executor, outcomes);
            }
            DispatchEvent::ReportByCall { executor, outcomes, can_wait, reply } => {
                self.report_by_call(now, executor, outcomes, can_wait, reply)?
            }
            DispatchEvent::Abort { command, generation, reply } => {
                let origin = self.register_call(PendingCall {
                    is_report: false,
                    missing_results: 1,
                    results: Vec::new(),
                    reply,
                });
                let rows = self.store()?.snapshot();
                self.driver.dispatcher.abort(origin, command, generation, &StoreRows(&RaftRows(&rows)))?;
            }
            DispatchEvent::Activity(request) => self.answer_activity(request),
            DispatchEvent::Status(reply) => self.status_requests.push(reply),
            DispatchEvent::ShareReports { all, reply } => self.share_requests.push((all, reply)),
            DispatchEvent::ShareAssignments(assignments) => {
                assignments.into_iter().for_each(|assignment| self.driver.dispatcher.assign_share(assignment))
            }
            DispatchEvent::DeliveryStates { rows, reply } => {
                let held = rows.into_iter().map(|(lane, position)| self.delivery_state(lane, position));
                let _ = reply.send(held.collect());
            }
        }
        Ok(())
    }

    /// Opens the session of a stream, and ends an older session that it replaces.
    fn open_session(
        &mut self,
        now: Now,
        hello: Hello,
        outbound: Outbox,
        reply: oneshot::Sender<Welcome>,
    ) -> Result<(), StoreError> {
        let is_canary = *hello.executor == *canary::EXECUTOR;
        let rows = self.store()?.snapshot();
        let welcome = self.driver.dispatcher.open(now, hello, &StoreRows(&RaftRows(&rows)))?;
        if let Some(old) = welcome.replaced.and_then(|old| self.sessions.remove(&old)) {
            let reason = "a newer stream of this executor took over".to_string();
            old.send(SessionMessage::GoAway { reason, leader: None });
        }
        let session = welcome.session;
        self.sessions.insert(session, outbound);
        if is_canary {
            self.canary_session = Some(session);
        }
        if reply.send(welcome).is_err() {
            self.close(session);
        }
        Ok(())
    }

    /// Records whether the handlers of these leases have started.
    fn record_handler_state(&mut self, now: Now, leases: &[HeldLease], not_started: bool) {
        if not_started {
            self.driver.dispatcher.not_started(now, leases);
        } else {
            self.driver.dispatcher.claim(now, leases);
        }
    }

    /// Takes the outcomes of an executor without a stream. `reply` receives the verdicts when all are known.
    fn report_by_call(
        &mut self,
        now: Now,
        executor: Arc<str>,
        outcomes: Vec<Outcome>,
        can_wait: bool,
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    ) -> Result<(), StoreError> {
        if self.driver.dispatcher.has_unknown_leases() {
            let rows = self.store()?.snapshot();
            self.driver.adopt_reported(now, &executor, &outcomes, &RaftRows(&rows))?;
        }
        let origin = self.register_call(PendingCall {
            is_report: true,
            missing_results: outcomes.len(),
            results: Vec::new(),
            reply,
        });
        self.plan_deferral(now, origin, &outcomes, can_wait)?;
        self.driver.dispatcher.report(now, origin, &executor, outcomes);
        Ok(())
    }

    /// Decides whether the outcomes that are about to be reported wait for the node's next entry.
    fn plan_deferral(
        &mut self,
        now: Now,
        from: Origin,
        outcomes: &[Outcome],
        can_wait: bool,
    ) -> Result<(), StoreError> {
        let DispatchContext { proposer, feed, clock, .. } = &self.context;
        // A lane has one run in flight, so these outcomes could queue behind a deferred one.
        if self.driver.dispatcher.has_undecided() {
            proposer.rounds().end_deferral();
        }
        let has_waiting_caller = !feed.trigger_watchers().is_empty();
        self.may_defer = can_wait
            && !has_waiting_caller
            && !clock.node_clock().is_virtual()
            && proposer.rounds().allows_deferral(now.time)
            && self.driver.dispatcher.may_defer(from, outcomes, &StoreRows(&RaftRows(&self.store()?)))?;
        Ok(())
    }

    /// Handles the internal triggers that end the hold of an order: withdraws the order's payment, if no executor has
    /// received it.
    fn withdraw_payments(&mut self, outcomes: &[Outcome]) -> Result<(), StoreError> {
        let snapshot = self.store()?.snapshot();
        let rows = RaftRows(&snapshot);
        for Outcome { lease, .. } in outcomes {
            if let Some(withdrawal) = domain::sale::withdrawal(&rows, &lease.namespace, &lease.id)? {
                self.driver.dispatcher.withdraw(withdrawal, &StoreRows(&rows))?;
            }
        }
        Ok(())
    }

    fn register_call(&mut self, call: PendingCall) -> Origin {
        self.calls_made += 1;
        self.calls.retain(|_, call| !call.reply.is_closed());
        self.calls.insert(self.calls_made, call);
        Origin::Call(self.calls_made)
    }

    fn load_topics(&mut self, watermark: Timestamp) -> Result<(), StoreError> {
        let now = self.now();
        let topics = read::topics(&RaftRows(&self.store()?.snapshot()))?;
        topics.iter().for_each(|topic| self.targets.set(topic, now.time, self.context.default_target));
        self.driver.begin(now, watermark, topics);
        Ok(())
    }

    fn handle_entries(&mut self, entries: Vec<AppliedEntry>) -> Result<(), StoreError> {
        let now = self.now();
        for entry in entries {
            self.applied_index = entry.index;
            for effect in &entry.effects {
                if let Effect::Inserted { lane, .. } = effect
                    && lane.class() == Class::Dead
                    && let Some(topic) = self.context.feed.topics().get(lane.topic().0 as usize)
                {
                    crate::alerts::raise_for_dead_letter(topic);
                }
            }
            self.driver.handle_entry(now, entry, |id| {
                let topic = read::topic(&RaftRows(&store_of(&self.context)?.snapshot()), id)?;
                Ok(topic.inspect(|topic| self.targets.set(topic, now.time, self.context.default_target)))
            })?;
        }
        Ok(())
    }

    fn store(&self) -> Result<raft::Store, StoreError> {
        store_of(&self.context)
    }
}

fn store_of(context: &DispatchContext) -> Result<raft::Store, StoreError> {
    context.group.store().ok_or_else(|| StoreError(NOT_OPEN.into()))
}

/// The error text for a replica whose store is not open.
const NOT_OPEN: &str = "the partition is not open on this node";

/// Returns whether other jobs may wait for the report on this delivery.
fn has_urgent_report(delivery: &Delivery) -> bool {
    let settings = &delivery.topic.settings;
    delivery.row.has_links || delivery.is_offer || settings.concurrency_total > 0 || settings.concurrency_max > 0
}

fn now(clock: &LeaderClock) -> Now {
    let up = u64::try_from(clock.node_clock().mono().as_millis()).unwrap_or(u64::MAX);
    Now { time: clock.now(), up: Uptime::from_millis(up) }
}

async fn await_decision(proposed: Result<super::proposer::PendingReply, Error>) -> Decision {
    let answer = match proposed {
        Ok(pending) => pending.answer().await,
        Err(error) => Err(error),
    };
    match answer {
        Ok(answer) => Decision::Applied { index: answer.index, time: answer.time, reply: answer.reply },
        // The command will never fit in a log entry, so the executor that reported it gets a rejection.
        Err(Error::Invalid(_)) => {
            let refusal = Refusal::Invalid { field: "result", expected: "a result that fits in a log entry" };
            Decision::Applied { index: 0, time: Timestamp::MIN, reply: Reply::Refused(refusal) }
        }
        // The retries end with the term, because the dispatcher stops then.
        Err(_) => Decision::Again,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leadership::proposer::propose_error;

    /// Fails if a command that is too large for an entry is retried: it would be retried forever.
    #[tokio::test]
    async fn an_oversized_command_is_rejected_once() {
        let refused = |error| await_decision(Err(propose_error(0, error)));
        let too_large = refused(raft::ProposeError::TooLarge { bytes: 9, limit: 8 }).await;
        assert!(matches!(too_large, Decision::Applied { reply: Reply::Refused(_), .. }), "{too_large:?}");
        assert_eq!(refused(raft::ProposeError::NoQuorum).await, Decision::Again);
    }
}
