//! The messages to and from a dispatcher, and the handle that sends them.

use std::sync::Arc;

use scheduler::command::Abort;
use scheduler::dispatcher::{Delivery, Extended, HeldLease, Hello, Outcome, OutcomeResult, SessionId, Welcome};
use scheduler::lane::{Generation, LaneId, Position};
use tokio::sync::{mpsc, oneshot};

use super::{Activity, Outbox, PollerName, Standing};
use crate::error::Error;

/// What an executor's session is sent.
#[derive(Debug)]
pub enum Outbound {
    /// Work.
    Deliveries(Vec<Delivery>),
    /// Verdicts on outcomes it reported.
    Results(Vec<OutcomeResult>),
    /// Its share of a topic's shards.
    Assigned {
        /// Which topic.
        topic: Arc<str>,
        /// How many shards.
        owned: u32,
        /// Grows with every change.
        version: u64,
    },
    /// Which leases were extended.
    Extended(Extended),
    /// The session is over.
    GoAway {
        /// Why.
        reason: String,
        /// Where the leader is, when known.
        leader: Option<String>,
    },
}

/// What sessions and calls tell the dispatcher.
pub enum Event {
    /// An executor asks for work.
    Open {
        /// Its hello.
        hello: Hello,
        /// Where to send to.
        outbound: Outbox,
        /// The answer.
        reply: oneshot::Sender<Welcome>,
    },
    /// It can hold this many more.
    Credit(SessionId, u32),
    /// It wants no more.
    Drain(SessionId),
    /// It is gone.
    Close(SessionId),
    /// The caller of a poll hung up before the response, so none of its deliveries has arrived.
    Abandon(SessionId),
    /// It needs longer.
    Extend {
        /// The executor's session.
        session: SessionId,
        /// The leases to extend.
        leases: Vec<HeldLease>,
        /// Their handlers have not started before now.
        not_started: bool,
    },
    /// Somebody needs longer, and has no stream.
    ExtendByCall {
        /// Who.
        executor: Arc<str>,
        /// Of all the leases.
        namespace: Arc<str>,
        /// Of this term or an earlier one.
        leases: Vec<HeldLease>,
        /// Their handlers have not started before now.
        not_started: bool,
        /// The answer.
        reply: oneshot::Sender<Extended>,
    },
    /// A polling worker has made a call, which may not reach this partition.
    Seen(PollerName, Activity),
    /// It reports outcomes on its stream.
    Report(SessionId, Arc<str>, Vec<Outcome>),
    /// Somebody reports outcomes without a stream.
    Call {
        /// Who.
        executor: Arc<str>,
        /// What.
        outcomes: Vec<Outcome>,
        /// The verdicts, in any order.
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    },
    /// A caller aborts a trigger.
    Abort {
        /// The command to propose.
        command: Abort,
        /// The trigger's generation as the caller read it.
        generation: Generation,
        /// Receives one result.
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    },
    /// Somebody wants to know how it goes.
    Status(oneshot::Sender<Standing>),
    /// Somebody wants to know which rows are handed out.
    Holds {
        /// Where they are.
        rows: Vec<(LaneId, Position)>,
        /// One answer for each, in order.
        reply: oneshot::Sender<Vec<bool>>,
    },
}

/// Talks to the dispatcher of a partition and term; cheap to clone.
#[derive(Clone)]
pub struct Handle(mpsc::Sender<Event>);

impl Handle {
    /// With where its events are heard.
    pub fn new(events_max: usize) -> (Handle, mpsc::Receiver<Event>) {
        let (events, inbox) = mpsc::channel(events_max);
        (Handle(events), inbox)
    }

    /// Tells it something, waiting for room.
    ///
    /// # Errors
    ///
    /// The term is over: [`Error::NotLeader`] with `partition`.
    pub async fn tell(&self, partition: u32, event: Event) -> Result<(), Error> {
        self.0.send(event).await.map_err(|_| Error::NotLeader { partition, leader: None })
    }

    /// Sends an event that may be lost, without waiting for room.
    pub fn offer(&self, event: Event) {
        let _ = self.0.try_send(event);
    }
}
