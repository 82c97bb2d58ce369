//! Long polls, for executors without streams. One poll covers all partitions, with a session on the leader of each.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use node::cluster::forward;
use node::error::Error;
use node::leadership::dispatch::{self, Activity, Event, Handle, Outbound, PollerName, Unread};
use node::partition::Partition;
use node::validate::Violations;
use node::wire::{self, Range};
use proto::v1;
use rpc::response_size::LISTED_BYTES_MAX;
use scheduler::dispatcher::{Hello, SessionId};
use scheduler::upgrade::LEVEL_CORRECTED;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use super::ExecutorHandler;
use crate::convert;

const WAIT_MS_MAX: u64 = 60_000;
/// The longest time that an empty poll stays open. Proxies and load balancers time out after 60 s.
const HELD_MAX: Duration = Duration::from_secs(55);
const DELIVERIES_MAX: u32 = 1_000;
const LOST_POLLS_MAX: usize = 16;
/// An upper bound for the size of one delivery: 64 KiB of payload, 20 KiB of labels, and names.
const DELIVERY_BYTES_MAX: usize = 88 << 10;
/// The number of partitions that are polled at once. The response fits even if each returns its largest delivery.
const PARTITIONS_MAX: usize = 32;
/// The time that a poll waits for other partitions after its first delivery.
const GATHER: Duration = Duration::from_millis(2);
/// The interval at which a waiting poll looks up the leaders again.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a poll waits on one group of partitions, if it cannot poll all of them at once.
const TURN: Duration = Duration::from_millis(100);
/// The timeout for opening a session on another node, and for closing it.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(1);

impl ExecutorHandler {
    pub(crate) async fn poll_all(&self, request: Request<v1::PollRequest>) -> Result<v1::PollResponse, Error> {
        let is_forwarded = forward::is_forwarded(request.metadata());
        let message = request.into_inner();
        let mut v = Violations::new();
        v.executor("executor", &message.executor);
        let namespace: Arc<str> = v.namespace("namespace", message.namespace).into();
        v.not_reserved_namespace("namespace", &namespace);
        v.executor_topics("topics", &message.topics);
        v.require((1..=DELIVERIES_MAX).contains(&message.max), "max", || {
            format!("expected 1 to {DELIVERIES_MAX}, got {}", message.max)
        });
        let wait = message.wait.map(|wait| wire::delay_of(&mut v, "wait", &wait, Range(0, WAIT_MS_MAX)));
        check_lost_polls(&mut v, "lost_poll_ids", &message.lost_poll_ids);
        let is_own = message.poll_id != 0 && message.lost_poll_ids.contains(&message.poll_id);
        v.require(!is_own, "poll_id", || "expected a new number for each poll, got one of lost_poll_ids".into());
        v.finish(())?;
        let wait = time_held(wait.map_or(0, |wait| wait.as_millis()));
        let topics: Vec<Arc<str>> = message.topics.into_iter().map(Arc::from).collect();

        let poll = LongPoll {
            handler: self.clone(),
            executor: message.executor.into(),
            namespace,
            topics,
            max: message.max,
            poll_id: message.poll_id,
            lost_polls: message.lost_poll_ids,
        };
        let deadline = tokio::time::Instant::now() + wait;
        // Start at a random partition, so that no partition is always polled last.
        let mut first = uuid::Uuid::now_v7().as_u128() as usize;
        let mut looked_at = 0;
        loop {
            let places =
                self.node.partitions().iter().filter_map(|partition| self.locate_dispatcher(partition, is_forwarded));
            let mut led: Vec<(u32, Location)> = places.collect();
            if led.is_empty() {
                return Err(self.node.partition(0)?.not_leader());
            }
            let count = led.len();
            led.rotate_left(first % count);
            led.truncate(PARTITIONS_MAX.min(poll.max as usize));
            looked_at += led.len();
            first = first.wrapping_add(led.len());
            // At most `max` triggers may be delivered. If that is less than one for each partition, poll groups of
            // partitions in turn: first briefly, because work may already be waiting, and then longer.
            let turn = match () {
                () if led.len() == count => LEADER_CHECK_INTERVAL,
                () if looked_at <= count => GATHER,
                () => TURN,
            };
            let until = deadline.min(tokio::time::Instant::now() + turn);
            let reached: Vec<u32> = led.iter().map(|(partition, _)| *partition).collect();
            let deliveries = poll.ask(led, until, self.node.stopping()).await;
            // An empty poll goes on until it has reached every partition.
            if let Some(delivery) = deliveries.first().filter(|_| looked_at < count) {
                poll.report_presence(delivery, reached, is_forwarded);
            }
            let over = looked_at >= count && tokio::time::Instant::now() >= deadline;
            if !deliveries.is_empty() || over || self.node.stopping().now_or_never().is_some() {
                return Ok(v1::PollResponse { deliveries });
            }
        }
    }

    /// Returns the location of a partition's dispatcher. Returns `None` if there is no leader, or if the poll was
    /// forwarded and another node leads.
    fn locate_dispatcher(&self, partition: &Partition, is_forwarded: bool) -> Option<(u32, Location)> {
        if let Some(handle) = partition.dispatcher() {
            return Some((partition.number(), Location::Local(handle)));
        }
        let leader = partition.group().leadership().borrow().leader.clone();
        let leader = leader.filter(|leader| !is_forwarded && leader.node != self.node.raft().id())?;
        let bounds_bytes = self.node.levels().of(leader.node).is_some_and(|level| level >= LEVEL_CORRECTED);
        Some((partition.number(), Location::Remote { endpoint: leader.endpoint, bounds_bytes }))
    }
}

fn time_held(wait_ms: u64) -> Duration {
    Duration::from_millis(wait_ms).min(HELD_MAX)
}

pub(super) fn check_lost_polls(v: &mut Violations, field: &str, ids: &[u64]) {
    v.require(ids.len() <= LOST_POLLS_MAX, field, || format!("expected at most {LOST_POLLS_MAX}, got {}", ids.len()));
}

/// The location of a partition's dispatcher.
enum Location {
    Local(Handle),
    Remote {
        endpoint: String,
        /// Whether that node is known to limit the bytes of a poll. The first release limits only the number of
        /// deliveries.
        bounds_bytes: bool,
    },
}

/// A validated poll request.
struct LongPoll {
    handler: ExecutorHandler,
    executor: Arc<str>,
    namespace: Arc<str>,
    topics: Vec<Arc<str>>,
    max: u32,
    poll_id: u64,
    lost_polls: Vec<u64>,
}

impl LongPoll {
    /// Reports the worker to the partitions that its poll has not reached.
    fn report_presence(&self, delivery: &v1::Delivery, reached: Vec<u32>, is_forwarded: bool) {
        let name = PollerName { namespace: self.namespace.clone(), executor: self.executor.clone() };
        self.handler.report_presence_here(&name, &Activity::Poll(self.topics.clone()));
        if !is_forwarded {
            let lease = v1::HeldLease {
                namespace: delivery.namespace.clone(),
                id: delivery.id.clone(),
                generation: delivery.generation,
                token: delivery.token,
                attempt: delivery.attempt,
            };
            self.handler.report_presence_elsewhere(&name, &lease, reached);
        }
    }

    /// Waits until one of the partitions has deliveries, then also collects those of the others.
    async fn ask(
        &self,
        partitions: Vec<(u32, Location)>,
        until: tokio::time::Instant,
        stopping: impl Future<Output = ()>,
    ) -> Vec<v1::Delivery> {
        let count = partitions.len() as u32;
        // A session ends with the first delivery that exceeds its limit, so leave room for that delivery.
        let bytes_max = LISTED_BYTES_MAX / partitions.len() - DELIVERY_BYTES_MAX;
        // Divide `max` among the partitions.
        let mut polls: FuturesUnordered<_> = partitions
            .into_iter()
            .zip(0..)
            .map(|((partition, location), number)| {
                let in_flight_max = self.max / count + u32::from(number < self.max % count);
                let beginning = match location {
                    Location::Local(handle) => {
                        let hello = Hello {
                            executor: self.executor.clone(),
                            namespace: self.namespace.clone(),
                            topics: self.topics.clone(),
                            in_flight_max,
                            bytes_max,
                            held: Vec::new(),
                            poll: true,
                            credit: 0,
                            instance: self.poll_id,
                            lost_polls: self.lost_polls.clone(),
                        };
                        Local::begin(partition, handle, hello).boxed()
                    }
                    Location::Remote { endpoint, bounds_bytes } => {
                        let fit = (bytes_max / DELIVERY_BYTES_MAX + 1) as u32;
                        let in_flight_max = if bounds_bytes { in_flight_max } else { in_flight_max.min(fit) };
                        let hello = self.remote_hello(partition, in_flight_max, bytes_max);
                        Remote::begin(self.handler.clone(), endpoint, hello).boxed()
                    }
                };
                // Spawn a task, so that the session is still opened and then closed if the caller disconnects
                // meanwhile.
                tokio::spawn(beginning)
            })
            .collect();
        let mut open = Vec::new();
        while let Some(polled) = polls.next().await {
            open.extend(polled.ok().flatten());
        }
        let first = async {
            let mut waiting: FuturesUnordered<_> = open.iter_mut().map(Polled::next).collect();
            while let Some(deliveries) = waiting.next().await {
                if !deliveries.is_empty() {
                    return deliveries;
                }
            }
            std::future::pending().await
        };
        // Leave the dispatcher time to deliver work that is already waiting.
        let until = until.max(tokio::time::Instant::now() + GATHER);
        let mut found = tokio::select! {
            found = tokio::time::timeout_at(until, first) => found.unwrap_or_default(),
            () = stopping => Vec::new(),
        };
        if !found.is_empty() {
            tokio::time::sleep(GATHER).await;
        }
        for more in futures::future::join_all(open.into_iter().map(Polled::end)).await {
            found.extend(more);
        }
        found
    }

    /// Returns the hello for another node. Each poll gets its own executor name: the first release does not know polls
    /// over streams, and would revoke the leases of an earlier stream with the same name.
    fn remote_hello(&self, partition: u32, in_flight_max: u32, bytes_max: usize) -> v1::Hello {
        let polled = v1::Polled {
            executor: self.executor.to_string(),
            bytes_max: bytes_max as u32,
            lost_poll_ids: self.lost_polls.clone(),
        };
        v1::Hello {
            executor: format!("poll-{}", uuid::Uuid::now_v7().simple()),
            namespace: self.namespace.to_string(),
            topics: self.topics.iter().map(|topic| topic.to_string()).collect(),
            partition,
            held: Vec::new(),
            client: concat!("bosingakd/", env!("CARGO_PKG_VERSION")).into(),
            max_in_flight: in_flight_max,
            direct: true,
            polled: Some(polled),
            credit: 0,
            instance: self.poll_id,
        }
    }
}

/// A session for the duration of a poll. It is closed when dropped, such as when the caller disconnects. This node
/// takes back the deliveries of such a session at once. Another node does so when a later poll lists this one as lost.
enum Polled {
    Local(Local),
    Remote(Box<Remote>),
}

impl Polled {
    /// Returns the next deliveries, or none if the leadership was lost.
    async fn next(&mut self) -> Vec<v1::Delivery> {
        match self {
            Polled::Local(local) => local.next().await,
            Polled::Remote(remote) => remote.next().await,
        }
    }

    /// Ends the session and returns its remaining deliveries, so that none is lost.
    async fn end(self) -> Vec<v1::Delivery> {
        match self {
            Polled::Local(local) => local.end().await,
            Polled::Remote(remote) => remote.end().await,
        }
    }
}

/// A session with a dispatcher on this node.
struct Local {
    partition: u32,
    handle: Handle,
    session: SessionId,
    outbox: Unread,
    closed: bool,
}

impl Local {
    async fn begin(partition: u32, handle: Handle, hello: Hello) -> Option<Polled> {
        let (outbound, outbox) = dispatch::outbox();
        let (reply, welcome) = oneshot::channel();
        handle.tell(partition, Event::Open { hello, outbound, reply }).await.ok()?;
        let session = welcome.await.ok()?.session;
        Some(Polled::Local(Local { partition, handle, session, outbox, closed: false }))
    }

    async fn next(&mut self) -> Vec<v1::Delivery> {
        while let Some(outbound) = self.outbox.recv().await {
            if let Outbound::Deliveries(deliveries) = outbound {
                return convert::deliveries(self.partition, deliveries);
            }
        }
        Vec::new()
    }

    async fn end(mut self) -> Vec<v1::Delivery> {
        let mut found = Vec::new();
        if self.handle.tell(self.partition, Event::Close(self.session)).await.is_ok() {
            // Set this only now: the caller may disconnect while the dispatcher's queue is full.
            self.closed = true;
            // The dispatcher closes the outbox after it has handled the event.
            loop {
                let more = self.next().await;
                if more.is_empty() {
                    break;
                }
                found.extend(more);
            }
        }
        found
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        if !self.closed {
            let (handle, partition, session) = (self.handle.clone(), self.partition, self.session);
            tokio::spawn(async move {
                // This fails only if the term has ended, which also ends the session.
                let _ = handle.tell(partition, Event::Abandon(session)).await;
            });
        }
    }
}

/// A session on another node. It uses a stream, because a stream can be closed early and still returns the deliveries
/// in transit. A forwarded poll cannot do that.
struct Remote {
    requests: mpsc::Sender<v1::WorkRequest>,
    answers: Streaming<v1::WorkResponse>,
}

impl Remote {
    async fn begin(handler: ExecutorHandler, endpoint: String, hello: v1::Hello) -> Option<Polled> {
        let (requests, outgoing) = mpsc::channel(1);
        requests.send(v1::WorkRequest { message: Some(v1::work_request::Message::Hello(hello)) }).await.ok()?;
        let opening = async {
            let mut answers = handler.work_at(&endpoint, ReceiverStream::new(outgoing).boxed()).await.ok()?;
            match answers.message().await.ok()??.message? {
                v1::work_response::Message::Welcome(_) => Some(answers),
                _ => None,
            }
        };
        let answers = tokio::time::timeout(REMOTE_TIMEOUT, opening).await.ok()??;
        Some(Polled::Remote(Box::new(Remote { requests, answers })))
    }

    async fn next(&mut self) -> Vec<v1::Delivery> {
        while let Ok(Some(answer)) = self.answers.message().await {
            if let Some(v1::work_response::Message::Deliveries(found)) = answer.message {
                return found.deliveries;
            }
        }
        Vec::new()
    }

    async fn end(self) -> Vec<v1::Delivery> {
        let Remote { requests, answers } = self;
        // The other node ends the session, sends the remaining deliveries, and ends the stream.
        drop(requests);
        let mut found = Vec::new();
        let mut rest = std::pin::pin!(answers.take_until(tokio::time::sleep(REMOTE_TIMEOUT)));
        while let Some(Ok(answer)) = rest.next().await {
            if let Some(v1::work_response::Message::Deliveries(more)) = answer.message {
                found.extend(more.deliveries);
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if `end` marks the session as closed before the dispatcher knows. It would stay open and receive work that
    /// is never done.
    #[tokio::test]
    async fn a_poll_that_is_given_up_while_the_dispatcher_has_no_room_is_closed() {
        let (handle, mut events) = Handle::new(1);
        handle.tell(0, Event::Drain(SessionId(1))).await.expect("there is room for one");
        let (_outbound, outbox) = dispatch::outbox();
        let polled = Local { partition: 0, handle, session: SessionId(2), outbox, closed: false };
        assert!(polled.end().now_or_never().is_none(), "there is no room");
        assert!(matches!(events.recv().await, Some(Event::Drain(SessionId(1)))));
        assert!(matches!(events.recv().await, Some(Event::Abandon(SessionId(2)))));
    }

    #[test]
    fn the_longest_poll_ends_before_a_proxy_gives_up() {
        assert_eq!(time_held(30_000), Duration::from_secs(30));
        assert!(time_held(WAIT_MS_MAX) + REMOTE_TIMEOUT * 2 < Duration::from_secs(60));
    }
}
