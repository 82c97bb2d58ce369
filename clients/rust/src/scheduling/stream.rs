//! Multiplexing of concurrent `schedule` calls over a few streams.
//!
//! ```text
//! callers -> StreamScheduler -> StreamHandle -> StreamDriver <-> leader
//!            picks a partition  waits for room  sends and retries
//! ```

use std::sync::Arc;
use std::time::Duration;

use proto::v1::{
    ScheduleRequest, ScheduleResponse, ScheduleStreamRequest, ScheduleStreamResponse, schedule_stream_response,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::triggers::scheduler_stub;
use crate::call::{Client, open_stream};
use crate::error::{Error, unknown_item_outcome_error};
use crate::retry::Target;
use crate::route;
use crate::window::{Answered, Window};

/// The server's limit on items in flight on one stream.
const IN_FLIGHT_MAX: usize = 8_192;
/// The maximum number of items received from callers at once.
const BATCH_MAX: usize = 512;

/// The settings of a [`StreamScheduler`].
#[derive(Clone, Copy, Debug)]
pub struct StreamOptions {
    /// The maximum number of items in flight per stream: 1..8,192. Further callers wait. Default: 4,096.
    pub window: usize,
    /// If true (the default), opens one stream to each partition's leader. Otherwise, opens one stream to any node.
    pub per_partition: bool,
}

impl Default for StreamOptions {
    fn default() -> Self {
        StreamOptions { window: 4_096, per_partition: true }
    }
}

/// A scheduler that multiplexes concurrent `schedule` calls over streams. Each item is acknowledged separately, and
/// `Ok` means that it is durable on a majority of its partition's replicas.
///
/// A broken stream is reopened at the current leader, and its unacknowledged items are sent again. Each item has the
/// client's call timeout. The scheduler is cheap to clone. Its streams close when the last clone is dropped and every
/// item has a result.
///
/// Concurrent calls can take effect in any order. Await a call before the next one of its concurrency key, and before
/// its dependents and children, or use [`Client::batch_schedule`].
#[derive(Clone)]
pub struct StreamScheduler {
    client: Client,
    streams: Arc<[StreamHandle]>,
}

/// A handle to the task that drives one stream.
struct StreamHandle {
    queue: mpsc::UnboundedSender<PendingRequest>,
    /// Limits the queued and in-flight items together.
    permits: Arc<Semaphore>,
}

/// A request, and the channel for its result.
struct PendingRequest {
    request: ScheduleRequest,
    reply: oneshot::Sender<Result<ScheduleResponse, Error>>,
    _permit: OwnedSemaphorePermit,
}

impl Client {
    /// Creates a [`StreamScheduler`] that uses this client. It fetches the number of partitions if that is unknown, and
    /// falls back to one stream if no node responds. Must be called within a tokio runtime.
    pub async fn stream_scheduler(&self, options: StreamOptions) -> StreamScheduler {
        if options.per_partition && self.partitions() == 0 {
            // A single stream is slower, but still correct.
            let _ = self.leaders().await;
        }
        let stream_count = if options.per_partition { self.partitions().max(1) } else { 1 };
        let window = options.window.clamp(1, IN_FLIGHT_MAX);
        let streams = (0..stream_count).map(|index| {
            let partition = (stream_count > 1).then_some(index);
            let (queue, receiver) = mpsc::unbounded_channel();
            tokio::spawn(StreamDriver::new(self.clone(), partition, window).run(receiver));
            StreamHandle { queue, permits: Arc::new(Semaphore::new(window)) }
        });
        StreamScheduler { client: self.clone(), streams: streams.collect() }
    }
}

impl StreamScheduler {
    /// Schedules one trigger. Waits while the window is full. Dropping the future after it was first polled leaves the
    /// outcome unknown.
    pub async fn schedule_request(&self, mut request: ScheduleRequest) -> Result<ScheduleResponse, Error> {
        self.client.fill_schedule_defaults(&mut request);
        let stream_count = u32::try_from(self.streams.len()).unwrap_or(1);
        let index = route::partition(&request.namespace, &request.id, stream_count).unwrap_or(0);
        let stream = &self.streams[index as usize];
        let permit = stream.permits.clone().acquire_owned().await.map_err(|_| Error::Closed)?;
        let (reply, response) = oneshot::channel();
        let pending = PendingRequest { request, reply, _permit: permit };
        stream.queue.send(pending).map_err(|_| Error::Closed)?;
        // The channel closes only if the stream's task was dropped with its runtime. It may already have sent this
        // item.
        response.await.unwrap_or_else(|_| Err(unknown_item_outcome_error()))
    }
}

/// The task that drives one stream. Its [`Window`] holds the items without a result and decides when to send or fail
/// them; the driver performs the I/O.
struct StreamDriver {
    client: Client,
    /// The partition whose leader gets the stream, or `None` if one stream serves all partitions.
    partition: Option<u32>,
    capacity: usize,
    window: Window<PendingRequest>,
    stream: Option<OpenStream>,
    /// The endpoint for the next stream, after a leader hint.
    next_endpoint: Option<String>,
    /// The number of consecutive stream failures, which determines `reopen_at`.
    consecutive_failures: u32,
    /// The earliest time for the next stream, on the client's monotonic clock.
    reopen_at: Duration,
}

struct OpenStream {
    endpoint: String,
    requests: mpsc::Sender<ScheduleStreamRequest>,
    responses: Streaming<ScheduleStreamResponse>,
}

impl StreamDriver {
    fn new(client: Client, partition: Option<u32>, capacity: usize) -> Self {
        let window = Window::new(client.policy);
        StreamDriver {
            client,
            partition,
            capacity,
            window,
            stream: None,
            next_endpoint: None,
            consecutive_failures: 0,
            reopen_at: Duration::ZERO,
        }
    }

    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<PendingRequest>) {
        let mut received = Vec::with_capacity(BATCH_MAX);
        let mut has_callers = true;
        while has_callers || !self.window.is_empty() {
            self.check_timeouts();
            if self.stream.is_none() && self.window.has_unsent() && self.client.monotonic_now() >= self.reopen_at {
                self.reopen().await;
            }
            if let Some(open) = &self.stream {
                self.send_unsent_items(&open.requests.clone());
            }
            let wake = self.next_wakeup();
            tokio::select! {
                count = queue.recv_many(&mut received, BATCH_MAX), if has_callers => {
                    has_callers = count > 0;
                    let now = self.client.monotonic_now();
                    for pending in received.drain(..) {
                        // This queues the item for sending.
                        self.window.offered(now, pending);
                    }
                }
                response = next_response(&mut self.stream), if self.stream.is_some() => self.handle_response(response),
                () = wake => {}
            }
        }
    }

    /// Fails the items that have timed out, and closes the stream if it has stalled.
    fn check_timeouts(&mut self) {
        let now = self.client.monotonic_now();
        for (pending, error) in self.window.tick(now) {
            // The caller may have dropped its future.
            let _ = pending.reply.send(Err(error));
        }
        if self.stream.is_some() && self.window.is_stalled(now) {
            let attempt_timeout = self.client.policy.attempt;
            self.close(&Error::TimedOut { after: attempt_timeout });
        }
    }

    fn next_wakeup(&self) -> impl Future<Output = ()> + use<> {
        let reopen = (self.stream.is_none() && self.window.has_unsent()).then_some(self.reopen_at);
        let wake_at = [self.window.wake_at(), reopen].into_iter().flatten().min();
        let now = self.client.monotonic_now();
        async move {
            match wake_at {
                Some(wake_at) => tokio::time::sleep(wake_at.saturating_sub(now)).await,
                None => std::future::pending().await,
            }
        }
    }

    fn send_unsent_items(&mut self, requests: &mpsc::Sender<ScheduleStreamRequest>) {
        let now = self.client.monotonic_now();
        // The channel is as large as the window, so it has room unless the stream is broken.
        while requests.capacity() > 0
            && let Some((sequence, pending)) = self.window.take_unsent(now)
        {
            let item = Some(pending.request.clone());
            if requests.try_send(ScheduleStreamRequest { sequence, item }).is_err() {
                // `handle_response` detects that the stream has ended.
                return;
            }
        }
    }

    fn handle_response(&mut self, response: Result<Option<ScheduleStreamResponse>, tonic::Status>) {
        let endpoint = self.stream.as_ref().map(|open| open.endpoint.clone()).unwrap_or_default();
        let response = match response {
            Ok(Some(response)) => response,
            Ok(None) => {
                let message = "the stream ended".to_owned();
                return self.close(&Error::Disconnected { endpoint, message, cause: None });
            }
            Err(status) => {
                let attempt_timeout = self.client.policy.attempt;
                return self.close(&Error::from_status(&status, &endpoint, attempt_timeout));
            }
        };
        self.consecutive_failures = 0;
        let result = match response.result {
            Some(schedule_stream_response::Result::Ok(ok)) => Ok(ok),
            Some(schedule_stream_response::Result::Error(error)) => Err(Error::from_item(&error)),
            None => {
                Err(Error::Disconnected { endpoint, message: "the response has no result".to_owned(), cause: None })
            }
        };
        let now = self.client.monotonic_now();
        let rejection = result.as_ref().err();
        // The random number is the jitter of a retry's delay.
        match self.window.answered(now, response.sequence, rejection, rand::random()) {
            // The item succeeded.
            Answered::Settled(pending) => {
                let _ = pending.reply.send(result);
            }
            Answered::Failed(pending, error) => {
                let _ = pending.reply.send(Err(error));
            }
            // The other items would get the same leader hint, so move the whole stream.
            Answered::Again(Target::Leader(leader)) => {
                let not_leader = result.err().unwrap_or(Error::Closed);
                self.close(&not_leader);
                self.next_endpoint =
                    self.client.reroute_after_failure(self.partition, &leader, Target::Leader(leader.clone()));
                self.reopen_at = now;
            }
            // The window retries the item itself, or no longer has it (`Unknown`).
            Answered::Again(Target::Same | Target::Other) | Answered::Unknown => {}
        }
    }

    async fn reopen(&mut self) {
        let now = self.client.monotonic_now();
        let pick_endpoint = || self.client.inner.pick_endpoint(now, self.partition);
        let endpoint = self.next_endpoint.take().unwrap_or_else(pick_endpoint);
        let timeout = self.client.policy.attempt;
        let (requests, outbound) = mpsc::channel(self.capacity);
        // Queue the items first: a server may send its headers only after it has read a message.
        self.send_unsent_items(&requests);
        let opened = async {
            let mut service = scheduler_stub(self.client.inner.connection_to(&endpoint)?);
            open_stream(&endpoint, timeout, service.schedule_stream(ReceiverStream::new(outbound))).await
        };
        match opened.await {
            Ok(responses) => self.stream = Some(OpenStream { endpoint, requests, responses }),
            Err(error) => {
                self.window.disconnected(&error);
                self.handle_stream_failure(&endpoint, &error);
            }
        }
    }

    fn close(&mut self, error: &Error) {
        self.window.disconnected(error);
        if let Some(open) = self.stream.take() {
            self.handle_stream_failure(&open.endpoint, error);
        }
    }

    /// Handles a stream that broke or could not be opened. The next one goes to another node, without a delay after the
    /// first failure.
    fn handle_stream_failure(&mut self, endpoint: &str, error: &Error) {
        tracing::debug!(endpoint, %error, "schedule stream lost");
        self.consecutive_failures += 1;
        let target = match error.leader_endpoint() {
            Some(leader) => Target::Leader(leader.to_owned()),
            None => Target::Other,
        };
        self.next_endpoint = self.client.reroute_after_failure(self.partition, endpoint, target);
        let wait = match self.consecutive_failures {
            1 => Duration::ZERO,
            failures => self.client.policy.backoff.delay(failures - 1, rand::random()),
        };
        let server_delay = error.retry_after().unwrap_or_default();
        self.reopen_at = self.client.monotonic_now().saturating_add(wait.max(server_delay));
    }
}

async fn next_response(open: &mut Option<OpenStream>) -> Result<Option<ScheduleStreamResponse>, tonic::Status> {
    match open {
        Some(open) => open.responses.message().await,
        None => std::future::pending().await,
    }
}
