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
//!
//! These modules serve polls: `take` leases work to one, `waiting_polls` queues those that wait, and `hand_off` gives
//! them new work. `pollers` remembers their workers between calls, from each node's `worker_report`. A topic's
//! **readiness** is whether it has work to deliver, and `readiness_feed` publishes it.

mod actions;
mod events;
mod hand_off;
mod inputs;
mod messages;
pub mod outbox;
pub(crate) mod pollers;
mod readiness_feed;
mod status;
mod take;
mod thread;
mod unseal;
mod waiting_polls;
mod worker_report;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use leader::driver::{Driver, LEADER_LEASE_RECHECK};
use leader::due_times::AppliedEntry;
use leader::rows::StoreAsRowSource;
use scheduler::dispatcher::{Action, Config, Hello, SessionId, TermStart, TopicName};
use scheduler::lane::{Class, LaneId};
use scheduler::read;
use scheduler::reply::Effect;
use scheduler::store::StoreError;
use scheduler::time::{Delay, Now, Timestamp, Uptime};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::targets::DefaultTargets;
use crate::extension::Extension;

pub use messages::{ActivityRequest, DeliveryState, DispatchEvent, DispatcherHandle, SessionMessage, ShareReports};
pub use outbox::{OutboxReceiver, SessionOutbox, encoding_outbox_channel, outbox_channel};
pub use pollers::{PollerActivity, PollerName, is_poller};
pub use readiness_feed::{ReadinessFeed, TopicReadiness};
pub use status::DispatchStatus;
pub use take::PolledWorkGuard;
pub use thread::DispatcherThread;
pub use waiting_polls::{WaitingPolls, Wakeup};
pub use worker_report::{PollingWorker, WorkerGroup, WorkerReport};

use super::activity::ActivityHistory;
use super::canary;
use super::late_triggers::LateTriggers;
use super::leader_clock::LeaderClock;
use super::proposer::Proposer;
use super::targets::LatenessTargets;
use crate::fairness::DispatchStep;
use crate::metrics::lateness::LatenessHistogram;
use crate::replica::feed::PublishedState;
use crate::replica::machine::{PartitionMachine, StoreReadAdapter};
use crate::security::payload_keys::Keyring;
use crate::time::clock::{duration_to_delay, sleep_until_or_forever};
use inputs::{DecidedProposal, InputChannels, PendingProposals};
use messages::StopRequest;
use pollers::Pollers;

/// The reason that sessions receive when the term ends.
const TERM_OVER: &str = "another node leads the partition";

/// The dependencies of a dispatcher.
pub struct DispatchContext {
    pub partition: u32,
    /// The term, and the log position at which it starts.
    pub term: TermStart,
    pub group: raft::Group<PartitionMachine>,
    pub published_state: Arc<PublishedState>,
    pub clock: Arc<LeaderClock>,
    pub proposer: Proposer,
    /// The delay after which a trigger counts as late.
    pub lateness_threshold: Duration,
    pub default_lateness_targets: DefaultTargets,
    pub extension: &'static dyn Extension,
    pub late_triggers: LateTriggers,
    /// The recent figures of each topic, minute by minute.
    pub activity: ActivityHistory,
    /// Decrypts the payloads of deliveries.
    pub keyring: Keyring,
}

/// The state of the dispatcher's thread.
struct DispatchLoop {
    context: DispatchContext,
    handle: DispatcherHandle,
    /// Wraps the dispatcher, and passes it applied entries and the results of its proposals.
    driver: Driver,
    /// Whether the dispatcher has more to do without an event.
    has_more_work: bool,
    /// The origin of the driver's monotonic clock.
    started_at: Instant,
    outboxes: HashMap<SessionId, SessionOutbox>,
    /// The session that completes canaries. The metrics of other triggers leave it out.
    canary_session: Option<SessionId>,
    /// Calls without a stream that wait for the dispatcher's response, by call number.
    calls_awaiting_results: HashMap<u64, events::PendingCall>,
    last_call_number: u64,
    /// Whether the latest reported success may [wait](leader::rounds) for the node's next entry. The next proposal
    /// resets it.
    may_defer_commit: bool,
    lateness_histogram: LatenessHistogram,
    lateness_targets: LatenessTargets,
    actions: Vec<Action>,
    /// The last log index that the driver has seen.
    applied_index: u64,
    pollers: Pollers,
    readiness_feed: watch::Sender<ReadinessFeed>,
    local_polls: Arc<WaitingPolls>,
    /// For each topic whose retries this node's polls leave to other nodes, the end of that head start.
    yields_until: HashMap<TopicName, Uptime>,
    /// Polls that ask for work, each with its request to open a session. They are served after the streams.
    pending_polls: Vec<(Hello, oneshot::Sender<PolledWorkGuard>)>,
    /// The number of calls that have renewed a lease without a stream.
    unary_renewal_count: u64,
    /// Only on a virtual clock: the lanes that the dispatcher last found held back by the grace period, each with the
    /// time until which it certainly stays so. In that period, executors report their leases to a new leader.
    lanes_in_grace: HashMap<LaneId, Uptime>,
    /// Status requests. They are answered after dispatching, so that causes and timers are current.
    status_requests: Vec<oneshot::Sender<DispatchStatus>>,
    /// Requests for reports on this partition's shares of topic limits. True asks for all, false for changed ones.
    share_report_requests: Vec<(bool, oneshot::Sender<ShareReports>)>,
}

impl DispatchLoop {
    fn new(
        context: DispatchContext,
        handle: DispatcherHandle,
        readiness_feed: watch::Sender<ReadinessFeed>,
    ) -> DispatchLoop {
        let config = Config {
            lateness_threshold: duration_to_delay(context.lateness_threshold),
            lateness_excluded_namespace: Some(canary::NAMESPACE.into()),
            partition: context.partition,
            // The first leader has no earlier leases to wait for. On a virtual clock that stands still, that wait would
            // never end.
            failover_grace: if context.term.watermark_at_start == Timestamp::MIN {
                Delay::ZERO
            } else {
                Config::default().failover_grace
            },
            concurrency_key_grace: if context.clock.node_clock().is_virtual() {
                Delay::ZERO
            } else {
                duration_to_delay(timeouts::DISCONNECT_DETECTION_MAX)
            },
            business_run_interval: if context.clock.node_clock().is_virtual() {
                Delay::ZERO
            } else {
                Config::default().business_run_interval
            },
            // Limits one call of the dispatcher's `poll`. Its rows are encoded afterwards, and should still be in the
            // processor's cache.
            poll_rows_max: 1_024,
            ..Config::default()
        };
        // `Duration::ZERO` is the time elapsed since `started_at`.
        let driver = Driver::new(config, context.term, now(&context.clock), Duration::ZERO);
        DispatchLoop {
            context,
            handle,
            driver,
            has_more_work: false,
            started_at: Instant::now(),
            outboxes: HashMap::new(),
            canary_session: None,
            calls_awaiting_results: HashMap::new(),
            last_call_number: 0,
            may_defer_commit: false,
            lateness_histogram: LatenessHistogram::default(),
            lateness_targets: LatenessTargets::default(),
            actions: Vec::new(),
            applied_index: 0,
            pollers: Pollers::default(),
            readiness_feed,
            local_polls: Arc::default(),
            yields_until: HashMap::new(),
            pending_polls: Vec::new(),
            unary_renewal_count: 0,
            lanes_in_grace: HashMap::new(),
            status_requests: Vec::new(),
            share_report_requests: Vec::new(),
        }
    }

    /// Runs until it is stopped or fails, and then ends all sessions.
    async fn run(mut self, inbox: mpsc::Receiver<DispatchEvent>, mut stopped: oneshot::Receiver<StopRequest>) {
        let ended = tokio::select! {
            biased;
            stop = &mut stopped => Ok(stop),
            error = self.run_until_error(inbox) => Err(error),
        };
        self.context.activity.record(self.driver.dispatcher.take_activity());
        let (reason, stop) = match ended {
            Err(error) if self.still_leads_in_term() => {
                tracing::error!(partition = self.context.partition, %error, "the dispatcher stopped");
                (error, None)
            }
            // The error is expected: the dispatcher of the next term may have taken over the channel of applied
            // entries.
            Err(_) => (TERM_OVER.to_owned(), stopped.await.ok()),
            Ok(stop) => (TERM_OVER.to_owned(), stop.ok()),
        };
        let mut leader = None;
        if let Some(StopRequest { new_leader_address, reply }) = stop {
            leader = new_leader_address;
            let _ = reply.send(self.driver.dispatcher.handover(self.now()));
        }
        for session in self.outboxes.into_values() {
            session.send(SessionMessage::GoAway { reason: reason.clone(), leader: leader.clone() });
        }
    }

    /// Runs until an error occurs, and returns it.
    async fn run_until_error(&mut self, events: mpsc::Receiver<DispatchEvent>) -> String {
        let (progress, entries) = self.context.published_state.subscribe_dispatcher();
        self.applied_index = progress.index;
        if let Err(error) = self.load_topics(progress.watermark.max(self.context.term.watermark_at_start)) {
            return self.halt_after_read_error(error).await;
        }
        let mut inputs = InputChannels { entries, pending_proposals: FuturesUnordered::new(), events };
        let mut step = DispatchStep::begin(self.context.proposer.fairness(), Duration::ZERO).await;
        loop {
            let may_send = self.has_leader_lease();
            let readiness_changes_at = match self.serve_executors(&mut inputs.pending_proposals) {
                Ok(at) => at,
                Err(error) => return self.halt_after_read_error(error).await,
            };
            let has_more_work = std::mem::take(&mut self.has_more_work);
            self.report_shares();
            for reply in std::mem::take(&mut self.status_requests) {
                // The argument is whether proposals are still in flight.
                let _ = reply.send(self.status(!inputs.pending_proposals.is_empty()));
            }
            let wake = self.driver.dispatcher.next_wake().into_iter().chain(readiness_changes_at).min();
            let raise_floors_at = self.driver.raise_floors_at().map(|at| self.started_at + at);
            let clock = self.context.clock.node_clock().clone();
            let wake = async {
                match wake {
                    _ if !may_send => tokio::time::sleep(LEADER_LEASE_RECHECK).await,
                    _ if has_more_work => {}
                    Some(at) => clock.sleep_until_monotonic(Duration::from_millis(at.as_millis())).await,
                    None => std::future::pending().await,
                }
            };
            let wake = async {
                tokio::select! {
                    () = wake => {}
                    () = sleep_until_or_forever(raise_floors_at) => {}
                }
            };
            let step_took = step.end();
            let batch = match inputs.next(wake).await {
                Ok(batch) => batch,
                Err(reason) => return reason,
            };
            step = DispatchStep::begin(self.context.proposer.fairness(), step_took).await;
            if let Err(error) = self.handle_entries(batch.entries) {
                return self.halt_after_read_error(error).await;
            }
            let now = self.now();
            let elapsed = self.started_at.elapsed();
            for DecidedProposal { proposal, decision } in batch.decided_proposals {
                self.driver.handle_proposal_result(now, elapsed, proposal, decision);
            }
            for event in batch.events {
                if let Err(error) = self.handle_event(event) {
                    return self.halt_after_read_error(error).await;
                }
            }
            let level = self.context.published_state.watch_apply_progress().borrow().feature_level;
            self.driver.raise_floors_if_due(elapsed, level);
        }
    }

    /// Delivers to streams, and then to polls. Returns the time at which the readiness of polled topics will change
    /// without an event, if any.
    fn serve_executors(&mut self, decisions: &mut PendingProposals) -> Result<Option<Uptime>, StoreError> {
        self.dispatch(decisions, None)?;
        for (hello, reply) in
            std::mem::take(&mut self.pending_polls).into_iter().filter(|(_, reply)| !reply.is_closed())
        {
            let _ = reply.send(self.take_work(hello, decisions)?);
        }
        self.hand_off_and_publish(decisions)
    }

    /// Performs the dispatcher's next actions, if this node certainly leads. `taken` collects the deliveries of a poll.
    fn dispatch(
        &mut self,
        decisions: &mut PendingProposals,
        mut taken: Option<&mut PolledWorkGuard>,
    ) -> Result<(), StoreError> {
        if !self.has_leader_lease() {
            self.has_more_work = true;
            return Ok(());
        }
        self.has_more_work = self.poll_dispatcher()?;
        for mut action in std::mem::take(&mut self.actions) {
            // A delivery that cannot be decrypted becomes a failure, which the dispatcher must propose.
            self.has_more_work |= self.decrypt_deliveries(&mut action);
            self.perform(action, decisions, taken.as_deref_mut());
        }
        if let Some(lateness_events) = self.driver.dispatcher.take_lateness_events() {
            crate::metrics::record_lateness_events(&lateness_events);
            for mut trigger in lateness_events.late {
                self.pollers.correct_late_cause(&mut trigger);
                self.context.late_triggers.remember(
                    self.context.partition,
                    trigger,
                    self.context.default_lateness_targets,
                );
            }
        }
        Ok(())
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
    fn has_leader_lease(&self) -> bool {
        self.still_leads_in_term() && self.context.group.has_valid_leader_lease()
    }

    fn still_leads_in_term(&self) -> bool {
        let leadership = self.context.group.watch_leadership();
        let leadership = leadership.borrow();
        leadership.we_lead && leadership.term == self.context.term.term
    }

    fn now(&self) -> Now {
        now(&self.context.clock)
    }

    /// Collects the dispatcher's next actions in `actions`. Returns whether it has more work.
    fn poll_dispatcher(&mut self) -> Result<bool, StoreError> {
        let store = self.store()?;
        // Close disconnected sessions first, including those that sent no `Close` event.
        let disconnected = self.outboxes.iter().filter(|(_, outbox)| outbox.is_closed()).map(|(session, _)| *session);
        for session in disconnected.collect::<Vec<_>>() {
            self.close_session(session);
        }
        let now = self.now();
        self.driver.dispatcher.poll(now, &StoreAsRowSource(&StoreReadAdapter(&store)), &mut self.actions)
    }

    /// Sends a message to a session. Closes a session that has disconnected or does not read; its leases then expire.
    fn send_to_session(&mut self, session: SessionId, outbound: SessionMessage) {
        if self.outboxes.get(&session).is_some_and(|outbox| !outbox.send(outbound)) {
            self.close_session(session);
        }
    }

    fn close_session(&mut self, session: SessionId) {
        self.outboxes.remove(&session);
        self.driver.dispatcher.close_session(session);
    }

    fn load_topics(&mut self, watermark: Timestamp) -> Result<(), StoreError> {
        let now = self.now();
        let topics = read::topics(&StoreReadAdapter(&self.store()?.snapshot()))?;
        topics.iter().for_each(|topic| {
            self.lateness_targets.update_topic(topic, now.time, self.context.default_lateness_targets)
        });
        self.driver.start_with_topics(now, watermark, topics);
        Ok(())
    }

    fn handle_entries(&mut self, entries: Vec<AppliedEntry>) -> Result<(), StoreError> {
        let now = self.now();
        for entry in entries {
            self.applied_index = entry.index;
            for effect in &entry.effects {
                if let Effect::RowInserted { lane, .. } = effect
                    && lane.class() == Class::Dead
                    && let Some(topic) = self.context.published_state.topics().get(lane.topic().0 as usize)
                {
                    crate::alerts::raise_for_dead_letter(topic);
                }
            }
            self.driver.handle_entry(now, entry, |id| {
                let topic = read::topic(&StoreReadAdapter(&store_of(&self.context)?.snapshot()), id)?;
                Ok(topic.inspect(|topic| {
                    self.lateness_targets.update_topic(topic, now.time, self.context.default_lateness_targets)
                }))
            })?;
        }
        Ok(())
    }

    fn store(&self) -> Result<raft::Store, StoreError> {
        store_of(&self.context)
    }
}

fn store_of(context: &DispatchContext) -> Result<raft::Store, StoreError> {
    context.group.store_if_open().ok_or_else(|| StoreError(NOT_OPEN.into()))
}

/// The error text for a replica whose store is not open.
const NOT_OPEN: &str = "the partition is not open on this node";

fn now(clock: &LeaderClock) -> Now {
    let up = u64::try_from(clock.node_clock().monotonic_time().as_millis()).unwrap_or(u64::MAX);
    Now { time: clock.now(), uptime: Uptime::from_millis(up) }
}
