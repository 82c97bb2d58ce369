//! The inputs and outputs of an *engine*, the state machine that decides how an executor takes, runs and reports work.
//! Its *driver* does the I/O.
//!
//! A *report* carries the outcome of a delivery to the server, and its *result* is the server's response. To *release*
//! work is to return it unstarted.

use std::sync::Arc;
use std::time::Duration;

use proto::v1::{Delivery, OutcomeResult, OutcomeVerdict, WorkRequest, WorkResponse, delivery_outcome};

use crate::outcome::Outcome;

/// The id of a stream. An engine never reuses one.
pub type StreamId = u64;
/// The id of a delivery that the engine holds. An engine never reuses one.
pub type WorkId = u64;

/// The settings of an engine.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The stable name of the executor.
    pub name: String,
    /// The namespace of the topics. Empty means `default`.
    pub namespace: String,
    /// The topics that the executor has handlers for.
    pub topics: Vec<String>,
    /// The maximum number of handlers that run at the same time.
    pub concurrency: usize,
    /// The maximum number of deliveries that are held over all partitions. Each partition gets an equal share, and at
    /// least one. A busy partition borrows the unused shares, so the limit is exceeded briefly when quiet partitions
    /// get work at the same time, by at most twice the concurrency.
    pub max_in_flight: u32,
    /// How long before the end of its lease a handler is dropped. At most a quarter of the lease is used.
    pub lease_margin: Duration,
    /// The time limit of every handler, from its start. It is at least the lease, and at most the topic's maximum run
    /// time. Without either limit, a lease is extended for as long as its handler runs.
    pub extend_up_to: Option<Duration>,
    /// The seed of all randomness. It also identifies the process to the server, so it must differ at every start, or
    /// be 0.
    pub seed: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            name: String::new(),
            namespace: String::new(),
            topics: Vec::new(),
            concurrency: 64,
            max_in_flight: 256,
            lease_margin: Duration::from_millis(500),
            extend_up_to: None,
            seed: 0,
        }
    }
}

/// An input of the engine.
#[derive(Debug)]
pub enum Event {
    /// The response to [`Action::AskLeaders`], as (partition, endpoint, term). The endpoint is empty if the partition
    /// has no leader.
    Leaders(Vec<(u32, String, u64)>),
    /// The request of [`Action::AskLeaders`] failed.
    LeadersFailed,
    /// A message arrived on a stream.
    Message {
        /// The stream that carried the message.
        stream: StreamId,
        /// The server's message.
        message: WorkResponse,
    },
    /// A stream ended or could not be opened.
    Closed {
        /// The stream that ended.
        stream: StreamId,
        /// The leader's endpoint, if the server's error named it.
        leader: Option<String>,
    },
    /// A handler returned.
    Finished {
        /// The id from [`Action::Start`].
        work: WorkId,
        /// The handler's outcome.
        outcome: Outcome,
    },
    /// A shutdown began: finish the running work, release the waiting work, and accept no more.
    Drain,
}

/// An output of the engine, which its driver must carry out.
#[derive(Debug)]
pub enum Action {
    /// Ask any node for the leaders of all partitions, and respond with [`Event::Leaders`] or [`Event::LeadersFailed`].
    AskLeaders,
    /// Open a stream and send the hello, the message that introduces the executor.
    Dial {
        /// The id of the new stream, for later events and actions.
        stream: StreamId,
        /// The address to connect to.
        endpoint: String,
        /// The first message to send.
        hello: WorkRequest,
    },
    /// Close a stream. The engine ignores its later events.
    HangUp {
        /// The stream to close.
        stream: StreamId,
    },
    /// Send a message on an open stream.
    Send {
        /// The stream to use.
        stream: StreamId,
        /// The message to send.
        request: WorkRequest,
    },
    /// Start a handler.
    Start {
        /// The id of this work, for [`Event::Finished`] and [`Action::Abort`].
        work: WorkId,
        /// The delivery to pass to the handler.
        delivery: Arc<Delivery>,
        /// The time on the driver's clock at which the handler will be dropped, if it has a time limit. It is dropped
        /// earlier if its lease is revoked, or cannot be extended.
        deadline: Option<Duration>,
    },
    /// Drop a handler. The engine ignores its outcome, except after [`super::Engine::interrupt`] has cut a shutdown
    /// short.
    Abort {
        /// The id from [`Action::Start`].
        work: WorkId,
        /// The reason for dropping it.
        cause: AbortCause,
    },
    /// A report has its result. Releases are reports too.
    Settled(Settled),
    /// The drain that [`Event::Drain`] began is complete: all work has ended, and all reports are durable.
    Drained,
}

/// The reason for an [`Action::Abort`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AbortCause {
    /// The handler has reached its time limit, or its lease could not be extended. The next attempt is about to start.
    Expired,
    /// The server has taken the lease away, for example because the trigger was aborted.
    LeaseLost,
    /// A shutdown cannot wait any longer.
    Shutdown,
}

/// A report, with the server's final result.
#[derive(Clone, Debug)]
pub struct Settled {
    /// The delivery that was reported.
    pub delivery: Arc<Delivery>,
    /// The outcome that was reported.
    pub outcome: delivery_outcome::Outcome,
    /// The server's decision on the report. It is `Error` only for a permanent error; a report that gets a transient
    /// error is sent again.
    pub verdict: OutcomeVerdict,
    /// The server's full result, including the receipt, which identifies the log entry of the decision.
    pub result: OutcomeResult,
}
