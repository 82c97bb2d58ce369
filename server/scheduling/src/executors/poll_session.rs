//! The sessions of a poll with the dispatchers of partitions, on this node or another one.

use std::sync::Arc;

use futures::FutureExt;
use node::leadership::dispatch::{self, Event, Handle, Outbound, Unread};
use proto::v1;
use scheduler::dispatcher::{Hello, SessionId};

use super::ExecutorHandler;
use super::poll_failures::Failures;
use super::poll_remote::Remote;
use crate::convert;

/// An upper bound for the size of one delivery: 64 KiB of payload and outputs, 20 KiB of labels, 4 KiB of ids of
/// dependencies, and names.
pub(super) const DELIVERY_BYTES_MAX: usize = 92 << 10;

/// The parts of a validated poll request that all of its sessions share.
pub(super) struct Poller {
    pub handler: ExecutorHandler,
    pub executor: Arc<str>,
    pub namespace: Arc<str>,
    pub topics: Vec<Arc<str>>,
    pub poll_id: u64,
    pub lost_polls: Vec<u64>,
    pub accepts_offers: bool,
    /// A forwarded poll uses only the dispatchers of this node.
    pub is_forwarded: bool,
    pub failures: Failures,
}

/// The location of a partition's dispatcher.
enum Location {
    Local(Handle),
    /// The endpoint of another node.
    Remote(String),
}

impl Poller {
    /// Returns whether a session can be opened for a partition.
    pub fn reaches(&self, partition: usize) -> bool {
        self.locate(partition).is_some()
    }

    /// Opens a session for at most `max` deliveries. It ends with the first delivery that exceeds `bytes_max`. Returns
    /// `None` if the partition has no leader that responds.
    pub async fn open(&self, partition: usize, max: u32, bytes_max: usize) -> Option<Session> {
        let number = partition as u32;
        // Spawn a task, so that the session is still opened and then closed if the caller disconnects meanwhile.
        let opening = match self.locate(partition)? {
            Location::Local(handle) => {
                let hello = Hello {
                    executor: self.executor.clone(),
                    namespace: self.namespace.clone(),
                    topics: self.topics.clone(),
                    in_flight_max: max,
                    bytes_max,
                    held: Vec::new(),
                    poll: true,
                    credit: 0,
                    instance: self.poll_id,
                    lost_polls: self.lost_polls.clone(),
                    accepts_offers: self.accepts_offers,
                    handlers: 0,
                };
                tokio::spawn(Local::begin(number, handle, hello))
            }
            Location::Remote(endpoint) => {
                let hello = self.remote_hello(number, max, bytes_max);
                let record = self.failures.recorder(&self.handler.node.partitions()[partition]);
                let opening = Remote::begin(self.handler.clone(), endpoint, hello, record);
                tokio::spawn(opening.map(|open| open.map(Session::Remote)))
            }
        };
        opening.await.ok()?
    }

    fn locate(&self, partition: usize) -> Option<Location> {
        let node = &self.handler.node;
        let partition = &node.partitions()[partition];
        if let Some(handle) = partition.led_here().and_then(|replica| replica.dispatcher()) {
            return Some(Location::Local(handle));
        }
        partition.leader_endpoint().filter(|_| !self.is_forwarded && partition.has_leader()).map(Location::Remote)
    }

    /// Returns the hello for another node.
    fn remote_hello(&self, partition: u32, in_flight_max: u32, bytes_max: usize) -> v1::Hello {
        let polled = v1::Polled {
            executor: self.executor.to_string(),
            bytes_max: bytes_max as u32,
            lost_poll_ids: self.lost_polls.clone(),
        };
        v1::Hello {
            executor: self.executor.to_string(),
            namespace: self.namespace.to_string(),
            topics: self.topics.iter().map(|topic| topic.to_string()).collect(),
            partition,
            held: Vec::new(),
            client: concat!("bosingakd/", env!("CARGO_PKG_VERSION")).into(),
            max_in_flight: in_flight_max,
            direct: true,
            polled: Some(polled),
            accepts_offers: self.accepts_offers,
            credit: 0,
            instance: self.poll_id,
            handlers: 0,
        }
    }
}

/// A session of a poll. It is closed when dropped, such as when the caller disconnects. This node then takes back its
/// deliveries at once. Another node does so when a later poll lists this one as lost.
pub(super) enum Session {
    Local(Local),
    Remote(Remote),
}

impl Session {
    /// Returns the next deliveries, or none if the leadership was lost.
    pub async fn next(&mut self) -> Vec<v1::Delivery> {
        match self {
            Session::Local(local) => local.next().await,
            Session::Remote(remote) => remote.next().await,
        }
    }

    /// Ends the session and returns its remaining deliveries, so that none is lost. A dispatcher delivers between the
    /// start and the end of a session, however short it is.
    pub async fn end(&mut self) -> Vec<v1::Delivery> {
        match self {
            Session::Local(local) => local.end().await,
            Session::Remote(remote) => remote.end().await,
        }
    }

    /// Leaves the deliveries of an ended session with the caller of the poll.
    pub fn confirm(mut self) {
        if let Session::Local(local) = &mut self {
            local.is_confirmed = true;
        }
    }
}

/// A session with a dispatcher on this node.
pub(super) struct Local {
    partition: u32,
    handle: Handle,
    session: SessionId,
    outbox: Unread,
    is_confirmed: bool,
}

impl Local {
    async fn begin(partition: u32, handle: Handle, hello: Hello) -> Option<Session> {
        let (outbound, outbox) = dispatch::outbox();
        let session = handle.ask(partition, |reply| Event::Open { hello, outbound, reply }).await?.session;
        Some(Session::Local(Local { partition, handle, session, outbox, is_confirmed: false }))
    }

    async fn next(&mut self) -> Vec<v1::Delivery> {
        while let Some(outbound) = self.outbox.recv().await {
            if let Outbound::Deliveries(deliveries) = outbound {
                return convert::deliveries(self.partition, deliveries);
            }
        }
        Vec::new()
    }

    async fn end(&mut self) -> Vec<v1::Delivery> {
        let mut found = Vec::new();
        if self.handle.send(self.partition, Event::Close(self.session)).await.is_ok() {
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
        if !self.is_confirmed {
            let (handle, partition, session) = (self.handle.clone(), self.partition, self.session);
            tokio::spawn(async move {
                // This fails only if the term has ended, which also ends the session.
                let _ = handle.send(partition, Event::Abandon(session)).await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The session would otherwise stay open, and receive work that is never done.
    #[tokio::test]
    async fn a_cancelled_poll_is_closed_while_the_dispatcher_is_full() {
        let (handle, mut events) = Handle::new(1);
        handle.send(0, Event::Drain(SessionId(1))).await.expect("there is room for one");
        let (_outbound, outbox) = dispatch::outbox();
        let mut polled = Local { partition: 0, handle, session: SessionId(2), outbox, is_confirmed: false };
        assert!(polled.end().now_or_never().is_none(), "there is no room");
        drop(polled);
        assert!(matches!(events.recv().await, Some(Event::Drain(SessionId(1)))));
        assert!(matches!(events.recv().await, Some(Event::Abandon(SessionId(2)))));
    }
}
