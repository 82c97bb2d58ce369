//! While workers poll at this node, it exchanges two things with the leader of each partition: it reports those
//! workers, and it follows the changes in the readiness of topics. The number of messages depends neither on the
//! workers nor on the topics.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use futures::stream::{FuturesUnordered, StreamExt};
use node::Node;
use node::call::CallContext;
use node::leadership::dispatch::DispatchEvent;
use node::partition::Partition;
use node::time::clock::sleep_until_process_wide_tick;
use tokio::sync::watch;
use tokio::time::sleep;

use super::polling_workers::PollingWorkers;
use super::readiness::{QUERY_RETRY_DELAY, QUERY_TIMEOUT, ReadinessChangesQuery, WorkersQuery};
use super::worker_reports;

/// The interval at which this node checks that it reaches the leaders.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until no worker is left.
pub(super) async fn run(node: Node, workers: Arc<PollingWorkers>) {
    let (sender, reports) = watch::channel(Arc::default());
    let mut partitions = FuturesUnordered::new();
    for partition in node.partitions() {
        let following = follow_readiness(&node, partition, &workers);
        partitions.push(join(following, worker_reports::send_reports(&node, partition, reports.clone())));
    }
    tokio::select! {
        biased;
        () = worker_reports::write_reports(&workers, sender) => {}
        () = worker_reports::report_new_topics(&node, &workers) => {}
        _ = partitions.next() => {}
        () = end_waits_without_leaders(&node, &workers) => {}
        () = node.lifecycle().wait_until_stopping() => {}
    }
}

/// Keeps the hints of one partition up to date. After a lost response, the next query gets all topics again.
async fn follow_readiness(node: &Node, partition: &Partition, workers: &PollingWorkers) {
    let index = partition.number() as usize;
    let watches = &workers.watches;
    let mut query = ReadinessChangesQuery::default();
    loop {
        let call = CallContext::with_timeout(QUERY_TIMEOUT);
        let Ok(changes) = node.query_partition(partition, &query, call).await else {
            if query.cursor.take().is_some() {
                watches.replace_partition(index, None);
            }
            sleep(QUERY_RETRY_DELAY).await;
            continue;
        };
        query.cursor = Some(changes.cursor);
        let is_at_leader = partition.is_leader();
        let topics = changes.topics.into_iter().map(|notice| notice.parse(is_at_leader));
        if !changes.has_all_topics {
            topics.for_each(|(topic, readiness)| watches.set_hint(index, &topic, readiness));
            continue;
        }
        watches.replace_partition(index, Some(topics.collect()));
        // The dispatcher may be new, and then knows neither the polls nor the workers of this node.
        if let Some(dispatcher) = partition.replica_if_leader().and_then(|replica| replica.dispatcher()) {
            let event = DispatchEvent::ServeLocalPolls(watches.waiting_polls.clone());
            let _ = dispatcher.send(partition.number(), event).await;
        }
        let _ = worker_reports::send(node, partition, &WorkersQuery { report: workers.report() }).await;
    }
}

/// While leaders are unreachable, wakes all polls so that they can fail.
async fn end_waits_without_leaders(node: &Node, workers: &PollingWorkers) {
    loop {
        sleep_until_process_wide_tick(LEADER_CHECK_INTERVAL).await;
        if node.check_leaders_reachable().is_err() || !node.partitions().iter().any(Partition::has_confirmed_leader) {
            workers.watches.waiting_polls.end_all_waits();
        }
    }
}
