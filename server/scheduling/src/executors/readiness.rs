//! The query with which a node waits for a change in a partition's *readiness*: whether some topics have no work, work
//! that a limit holds back, or work that can be delivered.

use std::sync::Arc;
use std::time::Duration;

use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::dispatch::{DispatchEvent, PollingWorker, WaitingPolls, WorkAvailabilityWaiter};
use node::partition::Replica;
use scheduler::dispatcher::Readiness;
use tokio::sync::oneshot;

/// Waits until the readiness of these topics differs from `known_readiness`, and returns it. Returns the known one
/// after `wait_ms`.
#[derive(Clone, prost::Message)]
pub(super) struct AwaitReadinessQuery {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, repeated, tag = "2")]
    pub topics: Vec<String>,
    /// The readiness that the asking node last saw, as the number from [`encode`].
    #[prost(uint32, tag = "3")]
    pub known_readiness: u32,
    #[prost(uint32, tag = "4")]
    pub wait_ms: u32,
    /// The workers that fetch work of these topics by long polling. They count as connected in this partition, although
    /// they have no open stream to it.
    #[prost(message, repeated, tag = "5")]
    pub workers: Vec<PollingWorker>,
}

impl Query for AwaitReadinessQuery {
    const NAME: &'static str = "work.readiness";
    const LEADER_ONLY: bool = true;
    type Response = u32;

    async fn run(&self, replica: &Replica) -> Result<u32, Error> {
        self.wait_for_change(replica, None).await
    }
}

impl AwaitReadinessQuery {
    /// Runs the query on the leader. Meanwhile, its dispatcher hands new work to `polls`, the waiting requests of
    /// polling workers.
    pub async fn wait_for_change(&self, replica: &Replica, polls: Option<Arc<WaitingPolls>>) -> Result<u32, Error> {
        let dispatcher = replica.wait_for_dispatcher().await?;
        let namespace: Arc<str> = self.namespace.as_str().into();
        let topics: Vec<Arc<str>> = self.topics.iter().map(|topic| topic.as_str().into()).collect();
        let (reply, changed) = oneshot::channel();
        let waiter = WorkAvailabilityWaiter {
            namespace,
            topics,
            known_readiness: decode(self.known_readiness),
            local_polls: polls,
            reply,
        };
        dispatcher.send(replica.number(), DispatchEvent::AwaitReadinessChange(waiter, self.workers.clone())).await?;
        match tokio::time::timeout(Duration::from_millis(self.wait_ms.into()), changed).await {
            Ok(Ok(readiness)) => Ok(encode(Some(readiness))),
            Ok(Err(_)) => Err(replica.not_leader_error()),
            Err(_) => Ok(self.known_readiness),
        }
    }
}

/// Returns the number of a readiness in the protocol between nodes. `None` means that it is unknown. `Ready` has the
/// best priority of the waiting work, from 0 (high) to 2 (low).
pub(super) fn encode(readiness: Option<Readiness>) -> u32 {
    match readiness {
        None => 0,
        Some(Readiness::Empty) => 1,
        Some(Readiness::Limited) => 2,
        Some(Readiness::Ready(priority)) => 3 + u32::from(priority),
    }
}

pub(super) fn decode(number: u32) -> Option<Readiness> {
    match number {
        1 => Some(Readiness::Empty),
        2 => Some(Readiness::Limited),
        3..=5 => Some(Readiness::Ready((number - 3) as u8)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different releases exchange these numbers.
    #[test]
    fn the_numbers_of_readiness_never_change() {
        use Readiness::{Empty, Limited, Ready};
        let all = [None, Some(Empty), Some(Limited), Some(Ready(0)), Some(Ready(1)), Some(Ready(2))];
        assert_eq!(all.map(encode), [0, 1, 2, 3, 4, 5]);
        assert_eq!([0, 1, 2, 3, 4, 5].map(decode), all);
        assert_eq!(decode(6), None);
    }
}
