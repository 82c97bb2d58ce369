//! While workers poll at this node, it exchanges two things with the leader of each partition: it reports those
//! workers, and it follows the changes in the readiness of topics. The number of messages depends neither on the
//! workers nor on the topics.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use futures::stream::{FuturesUnordered, StreamExt};
use node::Node;
use node::call::CallContext;
use node::concurrent::join_all;
use node::leadership::dispatch::{DispatchEvent, WorkerReport};
use node::partition::Partition;
use node::time::clock::sleep_until_process_wide_tick;
use node::wire::status::Reason;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::polling_workers::PollingWorkers;
use super::readiness::{QUERY_TIMEOUT, ReadinessChangesQuery, WorkersQuery};
use super::readiness_by_set;

const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while all workers are in a poll. A partition counts them as connected for 5 s after such a report.
const WAITING_REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// New topics and lost polls are reported early. The pause before that grows with the report, which bounds the cost.
const REPORT_PAUSE_PER_WORKER: Duration = Duration::from_millis(10);
/// The interval at which this node checks that it reaches the leaders.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a failed query.
const QUERY_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Runs until no worker is left.
pub(super) async fn run(node: Node, workers: Arc<PollingWorkers>) {
    let (sender, reports) = watch::channel(Arc::default());
    let mut partitions = FuturesUnordered::new();
    for partition in node.partitions() {
        let following = follow_readiness(&node, partition, &workers);
        partitions.push(join(following, send_reports(&node, partition, reports.clone())));
    }
    tokio::select! {
        biased;
        () = write_reports(&workers, sender) => {}
        _ = partitions.next() => {}
        () = end_waits_without_leaders(&node, &workers) => {}
        () = node.lifecycle().wait_until_stopping() => {}
    }
}

async fn write_reports(workers: &PollingWorkers, reports: watch::Sender<Arc<WorkersQuery>>) {
    let mut is_early = true;
    while workers.retain_recent() {
        let now = Instant::now();
        let report = workers.report();
        let mut listed = report.groups.iter().flat_map(|group| &group.workers);
        // An early report may precede workers that start together, so the next one follows soon.
        let are_all_waiting = !is_early && listed.all(|worker| worker.time_without_poll_ms == 0);
        let interval = if are_all_waiting { WAITING_REPORT_INTERVAL } else { REPORT_INTERVAL };
        let pause = pause_after(&report);
        reports.send_replace(Arc::new(WorkersQuery { report }));
        sleep(pause).await;
        is_early = timeout_at(now + interval, workers.report_wanted.notified()).await.is_ok();
    }
}

fn pause_after(report: &WorkerReport) -> Duration {
    let worker_count: usize = report.groups.iter().map(|group| group.workers.len()).sum();
    REPORT_INTERVAL.min(REPORT_PAUSE_PER_WORKER * worker_count as u32)
}

/// If all dispatchers recorded a large report at once, the jobs that fall due then would wait for a core. So the
/// partitions get it in turn, within a quarter of the pause that follows it.
fn delay_until_turn(report: &WorkerReport, partition_number: u32, partition_count: u32) -> Duration {
    pause_after(report) / 4 * partition_number / partition_count
}

/// Sends each report to the partition, and the latest one again to a new leader.
async fn send_reports(node: &Node, partition: &Partition, mut reports: watch::Receiver<Arc<WorkersQuery>>) {
    let mut leadership = partition.raft_group().watch_leadership();
    loop {
        let term = leadership.borrow().term;
        let report = reports.borrow_and_update().clone();
        let sent = node.query_partition(partition, &*report, CallContext::with_timeout(QUERY_TIMEOUT)).await;
        let must_retry = sent.is_err_and(|error| !Reason::UpgradeUnfinished.matches(&error));
        let new_term = async { leadership.wait_for(|current| current.term != term).await.is_ok() };
        let turn_for_new_report = async {
            let _ = reports.changed().await;
            let delay = delay_until_turn(&reports.borrow().report, partition.number(), node.partitions().len() as u32);
            sleep(delay).await;
        };
        tokio::select! {
            () = turn_for_new_report => {}
            true = new_term => {}
            () = sleep(QUERY_RETRY_DELAY), if must_retry => {}
        }
    }
}

/// Keeps the hints of one partition up to date. After a lost response, the next query gets all topics again.
async fn follow_readiness(node: &Node, partition: &Partition, workers: &PollingWorkers) {
    let index = partition.number() as usize;
    let watches = &workers.watches;
    let mut query = ReadinessChangesQuery::default();
    loop {
        let changes = match node.query_partition(partition, &query, CallContext::with_timeout(QUERY_TIMEOUT)).await {
            Ok(changes) => changes,
            Err(error) => {
                let retry_at = Instant::now() + QUERY_RETRY_DELAY;
                if query.cursor.take().is_some() {
                    watches.replace_partition(index, None);
                }
                if Reason::UpgradeUnfinished.matches(&error) {
                    let groups = workers.report().groups.into_iter();
                    join_all(groups.map(|group| readiness_by_set::follow(node, partition, group, watches))).await;
                }
                sleep_until(retry_at).await;
                continue;
            }
        };
        query.cursor = Some(changes.cursor);
        let is_at_leader = partition.is_leader();
        let topics = changes.topics.into_iter().map(|notice| notice.parse(is_at_leader));
        if !changes.has_all_topics {
            topics.for_each(|(topic, readiness)| watches.set_hint(index, &topic, Some(readiness)));
            continue;
        }
        watches.replace_partition(index, Some(topics.collect()));
        // The dispatcher may be new.
        if let Some(dispatcher) = partition.replica_if_leader().and_then(|replica| replica.dispatcher()) {
            let event = DispatchEvent::ServeLocalPolls(watches.waiting_polls.clone());
            let _ = dispatcher.send(partition.number(), event).await;
        }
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

#[cfg(test)]
mod tests {
    use node::leadership::dispatch::{PollingWorker, WorkerGroup};

    use super::*;

    fn last_turn(worker_count: usize) -> Duration {
        let group = WorkerGroup { workers: vec![PollingWorker::default(); worker_count], ..WorkerGroup::default() };
        delay_until_turn(&WorkerReport { groups: vec![group], is_cut: false }, 15, 16)
    }

    #[test]
    fn only_large_reports_are_spread_out_and_their_workers_stay_connected() {
        assert!(last_turn(1) < Duration::from_millis(5));
        assert!(last_turn(100) > Duration::from_millis(200));
        assert!(WAITING_REPORT_INTERVAL + last_turn(16_384) < Duration::from_secs(4));
    }
}
