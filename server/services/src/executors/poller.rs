//! Takes the waiting work of one partition for a poll, from a dispatcher on this node or another one. A *poll* is a
//! single call for work, by a worker that keeps no stream open. It is *lost* if its response never reaches the worker.
//!
//! A poll takes work with a single event to a dispatcher, which involves only the topics that have work. For a
//! partition on another node, that is one round trip. Each lease names the worker and its poll from the start. So the
//! leader needs no further message to know whose work it is, for example when the worker reports the poll as lost.

use node::leadership::dispatch::{DispatchEvent, DispatcherHandle, PolledWorkGuard};
use proto::v1;
use scheduler::dispatcher::Hello;
use tokio::time::Instant;

use super::ExecutorHandler;
use super::poll_failures::PollFailures;
use super::poll_remote::RemotePoll;
use crate::convert;

/// An upper bound for the size of one delivery: 64 KiB of payload and outputs, 20 KiB of labels, 4 KiB of ids of
/// dependencies, and names.
pub(super) const DELIVERY_BYTES_MAX: usize = 92 << 10;

/// The state that all requests of one poll share.
pub(super) struct Poller {
    pub handler: ExecutorHandler,
    /// The validated poll, with the limits of the whole response. It has the form of the first message of an executor's
    /// stream.
    pub hello: Hello,
    pub failures: PollFailures,
    /// After this time, a busy leader gets no more time than a silent one.
    pub busy_wait_deadline: Instant,
}

/// The part of a response that one partition has delivered.
#[derive(Default)]
pub(super) struct ResponsePart {
    pub deliveries: Vec<v1::Delivery>,
    /// The leases, if this node has granted them. Another node takes its work back when the poll is listed as lost.
    pub local_leases: Option<PolledWorkGuard>,
    /// The response to a report of occupancy.
    pub idle_demand: v1::IdleDemand,
}

impl From<PolledWorkGuard> for ResponsePart {
    fn from(mut work: PolledWorkGuard) -> ResponsePart {
        let deliveries = convert::deliveries_to_proto(work.partition, std::mem::take(&mut work.deliveries)).collect();
        let idle_demand = work.idle_demand.map(convert::idle_demand_to_proto).unwrap_or_default();
        ResponsePart { deliveries, local_leases: Some(work), idle_demand }
    }
}

/// The location of a partition's dispatcher.
enum DispatcherLocation {
    Local(DispatcherHandle),
    /// The endpoint of another node.
    Remote(String),
}

impl Poller {
    /// Returns whether a partition has a leader to ask.
    pub fn has_leader(&self, partition: usize) -> bool {
        self.locate_dispatcher(partition).is_some()
    }

    /// Takes at most `max` deliveries, and stops after the first that exceeds `bytes_max`. Returns none if the
    /// partition has no leader that responds.
    pub async fn take_work(&self, partition: usize, max: u32, bytes_max: usize) -> ResponsePart {
        let number = partition as u32;
        match self.locate_dispatcher(partition) {
            Some(DispatcherLocation::Local(handle)) => {
                let hello = Hello { in_flight_max: max, bytes_max, ..self.hello.clone() };
                handle
                    .send_and_await_reply(number, |reply| DispatchEvent::PollForWork(hello, reply))
                    .await
                    .map(ResponsePart::from)
                    .unwrap_or_default()
            }
            Some(DispatcherLocation::Remote(endpoint)) => {
                let hello = self.remote_hello(number, max, bytes_max);
                let node = &self.handler.node;
                let partition = &node.partitions()[partition];
                let record_failure = self.failures.begin_request(partition);
                let leader = partition.leader_node_id();
                let is_responsive = || {
                    partition.leader_node_id() == leader && leader.is_some_and(|id| node.fitness().is_responsive(id))
                };
                let (deliveries, idle_demand) = RemotePoll::new(self.handler.clone(), endpoint, hello, record_failure)
                    .fetch(is_responsive, self.busy_wait_deadline)
                    .await;
                ResponsePart { deliveries, local_leases: None, idle_demand }
            }
            None => ResponsePart::default(),
        }
    }

    fn locate_dispatcher(&self, partition: usize) -> Option<DispatcherLocation> {
        let node = &self.handler.node;
        let partition = &node.partitions()[partition];
        if let Some(handle) = partition.replica_if_leader().and_then(|replica| replica.dispatcher()) {
            return Some(DispatcherLocation::Local(handle));
        }
        partition.leader_endpoint().filter(|_| partition.has_confirmed_leader()).map(DispatcherLocation::Remote)
    }

    /// Returns the hello for another node.
    fn remote_hello(&self, partition: u32, in_flight_max: u32, bytes_max: usize) -> v1::Hello {
        // `Polled` marks the hello as that of a poll.
        let polled = v1::Polled {
            executor: self.hello.executor.to_string(),
            bytes_max: bytes_max as u32,
            lost_poll_ids: self.hello.lost_poll_ids.clone(),
            occupancy: self.hello.occupancy.map(convert::occupancy_to_proto).unwrap_or_default().into(),
        };
        v1::Hello {
            executor: self.hello.executor.to_string(),
            namespace: self.hello.namespace.to_string(),
            topics: self.hello.topics.iter().map(|topic| topic.to_string()).collect(),
            partition,
            // A poll holds no leases from an earlier stream.
            held: Vec::new(),
            client: concat!("bosingakd/", env!("CARGO_PKG_VERSION")).into(),
            max_in_flight: in_flight_max,
            // If the other node does not lead, it must not forward the request again.
            direct: true,
            polled: Some(polled),
            accepts_offers: self.hello.accepts_offers,
            // 0: the first credit is `max_in_flight`.
            credit: 0,
            instance: self.hello.process_or_poll_id,
            // 0: the number of jobs that the worker can run at once is not given.
            handlers: 0,
            reports_occupancy: self.hello.reports_occupancy,
            run_alone_exempt_topics: Vec::new(),
        }
    }
}
