//! The tasks that talk to nodes: one for each work stream, and one for each lookup of the partitions' leaders. They
//! report to the driver (the executor's event loop), which feeds the engine (the protocol's state machine) of each
//! pool, and the monitor (which logs connection problems).

use std::collections::HashMap;
use std::time::Duration;

use client::retry::{Backoff, Policy};
use client::{Client, Reason};
use proto::v1::{LeadersResponse, WorkRequest, work_request};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::PoolId;
use crate::engine::{Event, StreamId};

/// The pause after a node has rejected the executor's credentials, so that it is not asked many times a second. It is
/// below the 4 s that the engine waits for a leader's `Welcome` message on a new stream.
const PAUSE_AFTER_AUTH_FAILURE: Duration = Duration::from_secs(3);

/// The retry policy for looking up leaders. If a node does not respond quickly, the next one is tried. `total` and
/// `attempt` are the timeouts of the whole lookup and of one request.
const LEADER_LOOKUP_POLICY: Policy = Policy {
    total: Duration::from_secs(3),
    attempt: Duration::from_millis(700),
    attempts_max: 8,
    backoff: Backoff { initial: Duration::from_millis(50), max: Duration::from_millis(400), multiplier_percent: 200 },
};

/// The connections of all pools. Their tasks end when this is dropped.
pub(super) struct Connections {
    client: Client,
    events: mpsc::Sender<NodeEvent>,
    tasks: JoinSet<()>,
    streams: HashMap<(PoolId, StreamId), OpenStream>,
}

/// A message to the driver from a task that talks to a node.
pub(super) enum NodeEvent {
    /// An event of a stream, for the engine of this pool.
    Stream(PoolId, Event),
    /// The response to a request for leaders, or `None` if it failed.
    Leaders(Option<LeadersResponse>),
    /// For the connection monitor: a lookup of leaders ended, with its error if it failed.
    LeaderLookupEnded(Option<client::Error>),
    /// For the connection monitor: a stream to this partition ended, with its error if it failed.
    StreamEnded(u32, Option<client::Error>),
}

struct OpenStream {
    partition: u32,
    /// The engine bounds this queue: it sends one report for each delivery that it holds.
    requests: mpsc::UnboundedSender<WorkRequest>,
    reader: AbortHandle,
}

impl Connections {
    pub fn new(client: Client, events: mpsc::Sender<NodeEvent>) -> Self {
        Connections { client, events, tasks: JoinSet::new(), streams: HashMap::new() }
    }

    pub fn start_leader_lookup(&mut self) {
        let client = self.client.with_policy(LEADER_LOOKUP_POLICY);
        let events = self.events.clone();
        self.spawn(async move {
            let response = client.leaders().await;
            // Sending cannot fail: dropping the receiver also ends this task.
            let _ = events.send(NodeEvent::LeaderLookupEnded(response.as_ref().err().cloned())).await;
            if let Err(error) = &response {
                tracing::debug!(%error, "could not look up the leaders");
                if is_auth_failure(error) {
                    tokio::time::sleep(PAUSE_AFTER_AUTH_FAILURE).await;
                }
            }
            let _ = events.send(NodeEvent::Leaders(response.ok())).await;
        });
    }

    pub fn open_stream(&mut self, pool: PoolId, stream: StreamId, endpoint: String, hello: WorkRequest) {
        let partition = match &hello.message {
            Some(work_request::Message::Hello(hello)) => hello.partition,
            _ => 0,
        };
        let (requests, outbound) = mpsc::unbounded_channel();
        // The hello goes first, before anything that the engine sends while the stream is opening.
        let _ = requests.send(hello);
        let client = self.client.clone();
        let events = self.events.clone();
        let reader = self.spawn(async move {
            let error = read_stream(client, pool, stream, &endpoint, outbound, &events).await.err();
            if let Some(error) = &error {
                tracing::debug!(endpoint, %error, "work stream lost");
            }
            let _ = events.send(NodeEvent::StreamEnded(partition, error.clone())).await;
            if error.as_ref().is_some_and(is_auth_failure) {
                tokio::time::sleep(PAUSE_AFTER_AUTH_FAILURE).await;
            }
            // A node that does not lead the partition may name the leader in its error.
            let leader = error.as_ref().and_then(client::Error::leader_endpoint).map(str::to_owned);
            let _ = events.send(NodeEvent::Stream(pool, Event::Closed { stream, leader })).await;
        });
        self.streams.insert((pool, stream), OpenStream { partition, requests, reader });
    }

    pub fn send(&self, pool: PoolId, stream: StreamId, request: WorkRequest) {
        // If the reader has ended, the engine is about to learn that, and resends on the next stream.
        if let Some(open) = self.streams.get(&(pool, stream)) {
            let _ = open.requests.send(request);
        }
    }

    pub fn close(&mut self, pool: PoolId, stream: StreamId) {
        if let Some(open) = self.streams.remove(&(pool, stream)) {
            open.reader.abort();
        }
    }

    pub fn partition_of(&self, pool: PoolId, stream: StreamId) -> Option<u32> {
        self.streams.get(&(pool, stream)).map(|open| open.partition)
    }

    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        // The set keeps finished tasks until they are joined.
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(task)
    }
}

/// Opens a stream, and forwards its messages to the driver until it ends.
async fn read_stream(
    client: Client,
    pool: PoolId,
    stream: StreamId,
    endpoint: &str,
    outbound: mpsc::UnboundedReceiver<WorkRequest>,
    events: &mpsc::Sender<NodeEvent>,
) -> Result<(), client::Error> {
    let mut responses = client.work(endpoint, UnboundedReceiverStream::new(outbound)).await?;
    while let Some(message) = responses.message().await? {
        if events.send(NodeEvent::Stream(pool, Event::Message { stream, message })).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Returns whether a node rejected the executor's credentials or permissions.
fn is_auth_failure(error: &client::Error) -> bool {
    matches!(error.reason(), Some(Reason::Unauthenticated | Reason::PermissionDenied))
}
