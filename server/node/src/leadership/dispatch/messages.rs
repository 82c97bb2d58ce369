//! The messages to and from a dispatcher, and the handle that sends them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proto::v1;
use scheduler::command::Abort;
use scheduler::dispatcher::{
    Delivery, ExecutorLeaseRef, ExtendResult, Handover, Hello, Holding, IdleDemand, MinuteActivity, Occupancy,
    OutcomeResult, ReportedOutcome, RunningAttempt, RunningTriggers, SessionId, Topic, TriggerGeneration, Welcome,
};
use scheduler::lane::{Generation, LaneId, Position, TopicId};
use scheduler::shares::{ShareAssignment, ShareReport};
use scheduler::time::Uptime;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    DispatchStatus, PolledWorkGuard, PollerActivity, PollerName, ReadinessFeed, SessionOutbox, WaitingPolls,
    WorkerReport,
};
use crate::error::Error;

/// A message from the dispatcher to an executor's session.
#[derive(Debug)]
pub enum SessionMessage {
    Deliveries(Vec<Delivery>),
    /// The leader's decisions on outcomes that the executor reported.
    OutcomeResults(Vec<OutcomeResult>),
    /// The session now owns another set of a topic's shards.
    ShardsAssigned {
        topic: Arc<str>,
        /// The number of shards.
        owned: u32,
        /// Increases with every change.
        version: u64,
    },
    /// The result of a lease extension.
    LeasesExtended(ExtendResult),
    /// Jobs wait to run alone, so the executor should report its occupancy.
    IdleWanted {
        is_overdue: bool,
    },
    /// The response to such a report.
    IdleDemand(IdleDemand),
    /// The session has ended.
    GoAway {
        reason: String,
        /// The leader's client address, if known.
        leader: Option<String>,
    },
}

/// A message from a session or a call to the dispatcher.
pub enum DispatchEvent {
    /// Opens a session for an executor. `Hello` is its request, and `outbound` queues the [`SessionMessage`]s to it.
    OpenSession { hello: Hello, outbound: SessionOutbox, reply: oneshot::Sender<Welcome> },
    /// The session can accept this many more deliveries.
    AddCredit(SessionId, u32),
    /// Like `AddCredit`, after a change of the session's limits.
    ChangeLimitAndCredit {
        session: SessionId,
        /// The new limit of deliveries in flight, or 0 to keep the limit.
        in_flight_max: u32,
        /// The unused credit that the executor takes back.
        withdrawn_credit: u32,
        credit: u32,
    },
    /// The session wants no further deliveries.
    Drain(SessionId),
    /// The session has ended.
    CloseSession(SessionId),
    /// A poll takes the work that is waiting now.
    PollForWork(Hello, oneshot::Sender<PolledWorkGuard>),
    /// The caller of a poll disconnected before the response, so none of its deliveries has arrived.
    AbandonPoll(SessionId),
    /// Extends the leases of a session.
    ExtendSessionLeases {
        session: SessionId,
        leases: Vec<ExecutorLeaseRef>,
        /// The handlers have not started before now, so their maximum run time counts from now. If false, the
        /// extension claims the offers among the leases.
        handlers_not_started: bool,
    },
    /// Extends the leases of an executor that has no stream.
    ExtendLeasesWithoutStream {
        executor: Arc<str>,
        /// The namespace of all the leases.
        namespace: Arc<str>,
        /// Leases of this term or an earlier one.
        leases: Vec<ExecutorLeaseRef>,
        /// The handlers have not started before now, so their maximum run time counts from now. If false, the
        /// extension claims the offers among the leases.
        handlers_not_started: bool,
        reply: oneshot::Sender<ExtendResult>,
    },
    /// An earlier leader hands over its leases. The reply is the number that were adopted.
    AcceptHandover(Handover, oneshot::Sender<usize>),
    /// A polling worker made a call, which may not have reached this partition.
    PollerSeen(PollerName, PollerActivity),
    /// A node lists the workers that poll at it.
    WorkersReported(WorkerReport),
    /// From now on, new work goes to these polls of this node first.
    ServeLocalPolls(Arc<WaitingPolls>),
    /// The executor of a stream states whether it is idle.
    ReportOccupancy(SessionId, Occupancy),
    /// The executor with this name reports outcomes on its stream.
    ReportOutcomes(SessionId, Arc<str>, Vec<ReportedOutcome>),
    /// An executor reports outcomes without a stream.
    ReportOutcomesByCall {
        executor: Arc<str>,
        outcomes: Vec<ReportedOutcome>,
        /// Whether its workers are so idle that a later response delays no job.
        is_deferrable: bool,
        /// Receives the decision on each outcome, in any order.
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    },
    /// A caller aborts a trigger: it cancels it, even if it has already fired.
    Abort {
        command: Abort,
        /// The trigger's generation as the caller read it.
        generation: Generation,
        /// Receives one result.
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    },
    /// Asks whether an executor holds a trigger.
    Holding(TriggerGeneration, oneshot::Sender<Holding>),
    /// Applies a business command that ends a trigger, unless an executor may hold that trigger.
    ReplaceUnlessHeld {
        trigger: TriggerGeneration,
        business_command: Bytes,
        /// Receives one result. It is dropped if the command is not proposed.
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    },
    /// Postpones a retry that has fired, unless an executor may hold it.
    PostponeRetryUnlessHeld {
        trigger: TriggerGeneration,
        /// Receives one result. It is dropped if the command is not proposed.
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    },
    /// Requests the dispatcher's status.
    Status(oneshot::Sender<DispatchStatus>),
    /// Requests figures for the history of topics.
    Activity(ActivityRequest),
    /// Requests reports on this partition's shares of topic limits. With `wants_all_reports`, the reply comes at once
    /// and has every report. Otherwise it has the next reports that change.
    ShareReports { wants_all_reports: bool, reply: oneshot::Sender<ShareReports> },
    /// The coordinator, which runs on the leader of partition 0, changes shares of topic limits.
    ShareAssignments(Vec<ShareAssignment>),
    /// Asks which of these rows are in flight.
    DeliveryStates {
        rows: Vec<(LaneId, Position)>,
        /// One value for each row, in order.
        reply: oneshot::Sender<Vec<DeliveryState>>,
    },
}

/// Stops a dispatcher after its term.
pub(super) struct StopRequest {
    pub new_leader_address: Option<String>,
    /// Receives the handover for the new leader.
    pub reply: oneshot::Sender<Option<Handover>>,
}

/// A request for the figures that a dispatcher keeps about its topics.
pub enum ActivityRequest {
    /// Takes each topic's per-minute counts since the last request.
    TakePerMinuteCounts(oneshot::Sender<Vec<(Arc<Topic>, Vec<MinuteActivity>)>>),
    /// Takes the topics with triggers that are in flight or have become due, each with its number in flight.
    TakeDueOrLeasedTopics(oneshot::Sender<BTreeMap<TopicId, u64>>),
    /// Lists the triggers that executors hold in a namespace, or in one of its topics.
    RunningTriggers { namespace: String, topic: Option<String>, reply: oneshot::Sender<RunningTriggers> },
    /// Counts the deliveries of a topic that each executor holds.
    InFlightByExecutor { namespace: String, topic: String, reply: oneshot::Sender<BTreeMap<Arc<str>, u64>> },
}

/// The response to [`DispatchEvent::DeliveryStates`] for one row.
#[derive(Default)]
pub struct DeliveryState {
    pub is_in_flight: bool,
    pub running: Option<RunningAttempt>,
    pub progress: Option<v1::Progress>,
}

/// The response to [`DispatchEvent::ShareReports`].
pub struct ShareReports {
    pub reports: Vec<ShareReport>,
    /// The time on the node's monotonic clock at which a share or a report may change without an event.
    pub next_change: Option<Uptime>,
}

/// Sends events to the dispatcher of one partition and term. Cheap to clone.
#[derive(Clone)]
pub struct DispatcherHandle {
    events: mpsc::Sender<DispatchEvent>,
    readiness_feed: watch::Receiver<ReadinessFeed>,
}

impl DispatcherHandle {
    /// Returns a handle, and the receiver of its events.
    pub fn new(
        events_max: usize,
        readiness_feed: watch::Receiver<ReadinessFeed>,
    ) -> (DispatcherHandle, mpsc::Receiver<DispatchEvent>) {
        let (events, inbox) = mpsc::channel(events_max);
        (DispatcherHandle { events, readiness_feed }, inbox)
    }

    /// The channel closes when the dispatcher ends.
    pub fn readiness_feed(&self) -> watch::Receiver<ReadinessFeed> {
        self.readiness_feed.clone()
    }

    /// Sends an event, and waits if the channel is full. Fails with [`Error::NotLeader`] if the term has ended.
    pub async fn send(&self, partition: u32, event: DispatchEvent) -> Result<(), Error> {
        self.events.send(event).await.map_err(|_| Error::NotLeader { partition, leader: None })
    }

    /// Sends an event that may be lost, without waiting for room.
    pub fn send_or_drop(&self, event: DispatchEvent) {
        let _ = self.events.try_send(event);
    }

    /// Sends an event that has a reply, and waits for that. Returns `None` if the term has ended.
    pub async fn send_and_await_reply<T>(
        &self,
        partition: u32,
        event: impl FnOnce(oneshot::Sender<T>) -> DispatchEvent,
    ) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.send(partition, event(reply)).await.ok()?;
        response.await.ok()
    }
}
