//! Multiplexing of concurrent `schedule` calls over a few streams.

use std::sync::Arc;
use std::time::Duration;

use proto::v1::{
    ScheduleRequest, ScheduleResponse, ScheduleStreamRequest, ScheduleStreamResponse, schedule_stream_response,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::triggers::service;
use crate::call::{Client, open_stream};
use crate::error::{Error, no_response};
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
    lanes: Arc<[Lane]>,
}

/// A handle to the task that drives one stream.
struct Lane {
    offers: mpsc::UnboundedSender<Offer>,
    /// Limits the queued and in-flight items together.
    room: Arc<Semaphore>,
}

/// A request, and the channel for its result.
struct Offer {
    request: ScheduleRequest,
    reply: oneshot::Sender<Result<ScheduleResponse, Error>>,
    _room: OwnedSemaphorePermit,
}

impl Client {
    /// Creates a [`StreamScheduler`] that uses this client. It fetches the number of partitions if that is unknown, and
    /// falls back to one stream if no node responds. Must be called within a tokio runtime.
    pub async fn stream_scheduler(&self, options: StreamOptions) -> StreamScheduler {
        if options.per_partition && self.partitions() == 0 {
            // A single stream is slower, but still correct.
            let _ = self.leaders().await;
        }
        let lanes = if options.per_partition { self.partitions().max(1) } else { 1 };
        let window = options.window.clamp(1, IN_FLIGHT_MAX);
        let lanes = (0..lanes).map(|lane| {
            let partition = (lanes > 1).then_some(lane);
            let (offers, taken) = mpsc::unbounded_channel();
            tokio::spawn(Driver::new(self.clone(), partition, window).run(taken));
            Lane { offers, room: Arc::new(Semaphore::new(window)) }
        });
        StreamScheduler { client: self.clone(), lanes: lanes.collect() }
    }
}

impl StreamScheduler {
    /// Schedules one trigger. Waits while the window is full. Dropping the future after it was first polled leaves the
    /// outcome unknown.
    pub async fn schedule_request(&self, mut request: ScheduleRequest) -> Result<ScheduleResponse, Error> {
        self.client.fill_schedule(&mut request);
        let lanes = u32::try_from(self.lanes.len()).unwrap_or(1);
        let index = route::partition(&request.namespace, &request.id, lanes).unwrap_or(0);
        let lane = &self.lanes[index as usize];
        let room = lane.room.clone().acquire_owned().await.map_err(|_| Error::Closed)?;
        let (reply, answer) = oneshot::channel();
        let offer = Offer { request, reply, _room: room };
        lane.offers.send(offer).map_err(|_| Error::Closed)?;
        // The stream's task was dropped with its runtime. It may already have sent this item.
        answer.await.unwrap_or_else(|_| Err(no_response()))
    }
}

/// The task that drives one stream. It performs the I/O for the decisions of its [`Window`].
struct Driver {
    client: Client,
    partition: Option<u32>,
    capacity: usize,
    window: Window<Offer>,
    open: Option<Open>,
    /// The endpoint for the next stream, after a leader hint.
    named: Option<String>,
    /// The number of consecutive stream failures, which determines `closed_until`.
    failures: u32,
    closed_until: Duration,
}

struct Open {
    endpoint: String,
    requests: mpsc::Sender<ScheduleStreamRequest>,
    answers: Streaming<ScheduleStreamResponse>,
}

impl Driver {
    fn new(client: Client, partition: Option<u32>, capacity: usize) -> Self {
        let window = Window::new(client.policy);
        Driver {
            client,
            partition,
            capacity,
            window,
            open: None,
            named: None,
            failures: 0,
            closed_until: Duration::ZERO,
        }
    }

    async fn run(mut self, mut offers: mpsc::UnboundedReceiver<Offer>) {
        let mut received = Vec::with_capacity(BATCH_MAX);
        let mut accepting = true;
        while accepting || !self.window.is_empty() {
            self.tick();
            if self.open.is_none() && self.window.has_unsent() && self.client.now() >= self.closed_until {
                self.reopen().await;
            }
            if let Some(open) = &self.open {
                self.send(&open.requests.clone());
            }
            let wake = self.wake();
            tokio::select! {
                count = offers.recv_many(&mut received, BATCH_MAX), if accepting => {
                    accepting = count > 0;
                    let now = self.client.now();
                    for offer in received.drain(..) {
                        self.window.offered(now, offer);
                    }
                }
                answer = next_answer(&mut self.open), if self.open.is_some() => self.answered(answer),
                () = wake => {}
            }
        }
    }

    /// Fails the items that have timed out, and closes the stream if it has stalled.
    fn tick(&mut self) {
        let now = self.client.now();
        for (offer, error) in self.window.tick(now) {
            // The caller may have dropped its future.
            let _ = offer.reply.send(Err(error));
        }
        if self.open.is_some() && self.window.is_stalled(now) {
            let after = self.client.policy.attempt;
            self.close(&Error::TimedOut { after });
        }
    }

    fn wake(&self) -> impl Future<Output = ()> + use<> {
        let reopen = (self.open.is_none() && self.window.has_unsent()).then_some(self.closed_until);
        let at = [self.window.wake_at(), reopen].into_iter().flatten().min();
        let now = self.client.now();
        async move {
            match at {
                Some(at) => tokio::time::sleep(at.saturating_sub(now)).await,
                None => std::future::pending().await,
            }
        }
    }

    fn send(&mut self, requests: &mpsc::Sender<ScheduleStreamRequest>) {
        let now = self.client.now();
        // The channel is as large as the window, so it has room unless the stream is broken.
        while requests.capacity() > 0
            && let Some((sequence, offer)) = self.window.take_unsent(now)
        {
            let item = Some(offer.request.clone());
            if requests.try_send(ScheduleStreamRequest { sequence, item }).is_err() {
                // `answered` detects that the stream has ended.
                return;
            }
        }
    }

    fn answered(&mut self, answer: Result<Option<ScheduleStreamResponse>, tonic::Status>) {
        let endpoint = self.open.as_ref().map(|open| open.endpoint.clone()).unwrap_or_default();
        let answer = match answer {
            Ok(Some(answer)) => answer,
            Ok(None) => {
                let message = "the stream ended".to_owned();
                return self.close(&Error::Disconnected { endpoint, message });
            }
            Err(status) => {
                let after = self.client.policy.attempt;
                return self.close(&Error::from_status(&status, &endpoint, after));
            }
        };
        self.failures = 0;
        let result = match answer.result {
            Some(schedule_stream_response::Result::Ok(ok)) => Ok(ok),
            Some(schedule_stream_response::Result::Error(error)) => Err(Error::from_item(&error)),
            None => Err(Error::Disconnected { endpoint, message: "the response has no result".to_owned() }),
        };
        let now = self.client.now();
        let refused = result.as_ref().err();
        match self.window.answered(now, answer.sequence, refused, rand::random()) {
            Answered::Settled(offer) => {
                let _ = offer.reply.send(result);
            }
            Answered::Failed(offer, error) => {
                let _ = offer.reply.send(Err(error));
            }
            // The other items would get the same leader hint, so move the whole stream.
            Answered::Again(Target::Leader(leader)) => {
                let moved = result.err().unwrap_or(Error::Closed);
                self.close(&moved);
                self.named = self.client.follow(self.partition, &leader, Target::Leader(leader.clone()));
                self.closed_until = now;
            }
            Answered::Again(Target::Same | Target::Other) | Answered::Unknown => {}
        }
    }

    async fn reopen(&mut self) {
        let now = self.client.now();
        let picked = || self.client.inner.pick(now, self.partition);
        let endpoint = self.named.take().unwrap_or_else(picked);
        let timeout = self.client.policy.attempt;
        let (requests, outbound) = mpsc::channel(self.capacity);
        // Queue the items first: a server may send its headers only after it has read a message.
        self.send(&requests);
        let opened = async {
            let mut service = service(self.client.inner.channel(&endpoint)?);
            open_stream(&endpoint, timeout, service.schedule_stream(ReceiverStream::new(outbound))).await
        };
        match opened.await {
            Ok(answers) => self.open = Some(Open { endpoint, requests, answers }),
            Err(error) => {
                self.window.disconnected(&error);
                self.failed_at(&endpoint, &error);
            }
        }
    }

    fn close(&mut self, error: &Error) {
        self.window.disconnected(error);
        if let Some(open) = self.open.take() {
            self.failed_at(&open.endpoint, error);
        }
    }

    /// Handles a stream that broke or could not be opened. The next one goes to another node, without a delay after the
    /// first failure.
    fn failed_at(&mut self, endpoint: &str, error: &Error) {
        tracing::debug!(endpoint, %error, "schedule stream lost");
        self.failures += 1;
        let target = match error.leader_endpoint() {
            Some(leader) => Target::Leader(leader.to_owned()),
            None => Target::Other,
        };
        self.named = self.client.follow(self.partition, endpoint, target);
        let wait = match self.failures {
            1 => Duration::ZERO,
            failures => self.client.policy.backoff.delay(failures - 1, rand::random()),
        };
        let asked = error.retry_after().unwrap_or_default();
        self.closed_until = self.client.now().saturating_add(wait.max(asked));
    }
}

async fn next_answer(open: &mut Option<Open>) -> Result<Option<ScheduleStreamResponse>, tonic::Status> {
    match open {
        Some(open) => open.answers.message().await,
        None => std::future::pending().await,
    }
}
