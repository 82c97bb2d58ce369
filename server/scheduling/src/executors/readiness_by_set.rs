//! The readiness query of release 0.5.0, which covers one set of topics. Nodes use it only during an upgrade.

use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::dispatch::{PollingWorker, ReadinessFeed, TopicReadiness, WorkerGroup, WorkerReport};
use node::partition::{Partition, Replica};
use scheduler::dispatcher::TopicName;
use tokio::time::Instant;

use super::readiness::{self, QUERY_TIMEOUT, WorkersQuery};
use super::topic_watches::TopicWatches;

/// How long a set is followed after each report of its workers.
const FOLLOW_FOR: Duration = Duration::from_secs(3);

/// Waits until the most urgent readiness of these topics differs from `known_readiness`, for at most `wait_ms`. Returns
/// it as the number from [`readiness::encode`].
#[derive(prost::Message)]
pub(super) struct SetReadinessQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, repeated, tag = "2")]
    topics: Vec<String>,
    #[prost(uint32, tag = "3")]
    known_readiness: u32,
    #[prost(uint32, tag = "4")]
    wait_ms: u32,
    #[prost(message, repeated, tag = "5")]
    workers: Vec<PollingWorker>,
}

impl SetReadinessQuery {
    fn topic_names(&self) -> Vec<TopicName> {
        self.topics.iter().map(|topic| (self.namespace.as_str().into(), topic.as_str().into())).collect()
    }
}

impl Query for SetReadinessQuery {
    const NAME: &'static str = "work.readiness";
    const LEADER_ONLY: bool = true;
    type Response = u32;

    async fn run(&self, replica: &Replica) -> Result<u32, Error> {
        let group = WorkerGroup {
            namespace: self.namespace.clone(),
            topics: self.topics.clone(),
            workers: self.workers.clone(),
        };
        WorkersQuery { report: WorkerReport { groups: vec![group], is_cut: false } }.run(replica).await?;
        let topics = self.topic_names();
        let reports_occupancy = false;
        let current = |feed: &ReadinessFeed| {
            readiness::encode(topics.iter().map(|topic| feed.get(topic).for_worker(reports_occupancy)).min())
        };
        let wait = Duration::from_millis(self.wait_ms.into());
        let feed = readiness::wait_for(replica, wait, |feed| current(feed) != self.known_readiness).await?;
        Ok(current(&feed.borrow()))
    }
}

/// Reports a group of workers to a leader of that release, and updates the hints of their topics for a few seconds.
pub(super) async fn follow(node: &Node, partition: &Partition, group: WorkerGroup, watches: &TopicWatches) {
    let WorkerGroup { namespace, topics, workers } = group;
    let mut query = SetReadinessQuery { namespace, topics, workers, ..SetReadinessQuery::default() };
    let end = Instant::now() + FOLLOW_FOR;
    while let Some(wait) = end.checked_duration_since(Instant::now()) {
        query.wait_ms = wait.as_millis() as u32 + 1;
        let response = node.query_partition(partition, &query, CallContext::with_timeout(QUERY_TIMEOUT)).await;
        query.known_readiness = response.unwrap_or_default();
        query.workers.clear();
        let readiness =
            readiness::decode(query.known_readiness).map(|work| TopicReadiness { work, ..Default::default() });
        query.topic_names().iter().for_each(|topic| watches.set_hint(partition.number() as usize, topic, readiness));
        if readiness.is_none() {
            return;
        }
    }
}
