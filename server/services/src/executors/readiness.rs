//! The queries with which a node follows a partition's *readiness*: whether a topic has no work, work that a
//! limit holds back, or work that can be delivered.

use std::time::Duration;

use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::dispatch::{DispatchEvent, TopicReadiness, WorkerReport};
use node::partition::Replica;
use scheduler::dispatcher::{Readiness, TopicName};

/// How long a leader waits for a change.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// The timeout of a query. It leaves the leader time to respond after [`WAIT_MAX`].
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(6);
/// The pause after a failed query.
pub(super) const QUERY_RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(prost::Message)]
pub(super) struct ReadinessChangesQuery {
    /// That of the last response.
    #[prost(uint64, optional, tag = "1")]
    pub cursor: Option<u64>,
}

#[derive(prost::Message)]
pub(super) struct ReadinessChanges {
    #[prost(uint64, tag = "1")]
    pub cursor: u64,
    /// Whether the topics that are not listed are empty, rather than unchanged.
    #[prost(bool, tag = "2")]
    pub has_all_topics: bool,
    #[prost(message, repeated, tag = "3")]
    pub topics: Vec<ReadinessNotice>,
}

/// A topic and its [`TopicReadiness`].
#[derive(prost::Message)]
pub(super) struct ReadinessNotice {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    topic: String,
    /// The number from [`encode`].
    #[prost(uint32, tag = "3")]
    work: u32,
    #[prost(bool, tag = "4")]
    wants_idle_executor: bool,
    #[prost(bool, tag = "5")]
    prefers_other_nodes: bool,
    #[prost(bool, tag = "6")]
    wants_drain: bool,
}

impl ReadinessNotice {
    fn new(((namespace, topic), readiness): (&TopicName, &TopicReadiness)) -> ReadinessNotice {
        ReadinessNotice {
            namespace: namespace.to_string(),
            topic: topic.to_string(),
            work: encode(readiness.work),
            wants_idle_executor: readiness.wants_idle_executor,
            prefers_other_nodes: readiness.prefers_other_nodes,
            wants_drain: readiness.wants_drain,
        }
    }

    /// Returns the topic, and its readiness for the polls of this node.
    pub fn parse(self, is_at_leader: bool) -> (TopicName, TopicReadiness) {
        let ReadinessNotice { namespace, topic, work, wants_idle_executor, wants_drain, prefers_other_nodes } = self;
        let work = decode(work).filter(|_| !(is_at_leader && prefers_other_nodes)).unwrap_or_default();
        (
            (namespace.into(), topic.into()),
            TopicReadiness { work, wants_idle_executor, wants_drain, prefers_other_nodes },
        )
    }
}

impl Query for ReadinessChangesQuery {
    const NAME: &'static str = "work.changes";
    const LEADER_ONLY: bool = true;
    type Response = ReadinessChanges;

    async fn run(&self, replica: &Replica) -> Result<ReadinessChanges, Error> {
        let mut feed = replica.wait_for_dispatcher().await?.readiness_feed();
        let _ = tokio::time::timeout(WAIT_MAX, feed.wait_for(|feed| self.cursor != Some(feed.cursor()))).await;
        // This fails if the dispatcher has ended.
        feed.has_changed().map_err(|_| replica.not_leader_error())?;
        let feed = feed.borrow();
        let changes = self.cursor.and_then(|cursor| feed.changes_after(cursor));
        let has_all_topics = changes.is_none();
        let topics = match changes {
            Some(changes) => changes.map(ReadinessNotice::new).collect(),
            None => feed.topics().map(ReadinessNotice::new).collect(),
        };
        Ok(ReadinessChanges { cursor: feed.cursor(), has_all_topics, topics })
    }
}

/// Tells the leader which topics are polled, and by whom.
#[derive(prost::Message)]
pub(super) struct WorkersQuery {
    #[prost(message, required, tag = "1")]
    pub report: WorkerReport,
}

impl Query for WorkersQuery {
    const NAME: &'static str = "work.workers";
    const LEADER_ONLY: bool = true;
    type Response = ();

    async fn run(&self, replica: &Replica) -> Result<(), Error> {
        replica
            .wait_for_dispatcher()
            .await?
            .send(replica.number(), DispatchEvent::WorkersReported(self.report.clone()))
            .await
    }
}

/// Returns the number of a readiness in the protocol between nodes. `Ready` has the best priority of the waiting work,
/// from 0 (high) to 2 (low).
fn encode(readiness: Readiness) -> u32 {
    match readiness {
        Readiness::Empty => 1,
        Readiness::Limited => 2,
        Readiness::Ready(priority) => 3 + u32::from(priority),
    }
}

fn decode(number: u32) -> Option<Readiness> {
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
        let all = [Empty, Limited, Ready(0), Ready(1), Ready(2)];
        assert_eq!(all.map(encode), [1, 2, 3, 4, 5]);
        assert_eq!([1, 2, 3, 4, 5].map(decode), all.map(Some));
        assert_eq!([0, 6].map(decode), [None; 2]);
    }
}
