//! Tells the leaders which workers poll at this node. A report only adds to what a leader knows, so it may list a part
//! of the workers.

use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::concurrent::join_all;
use node::error::Error;
use node::leadership::dispatch::WorkerReport;
use node::partition::Partition;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::polling_workers::PollingWorkers;
use super::readiness::{QUERY_RETRY_DELAY, QUERY_TIMEOUT, WorkersQuery};

const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while all workers are in a poll. A partition counts them as connected for 5 s after such a report.
const WAITING_REPORT_INTERVAL: Duration = Duration::from_secs(4);
/// Lost polls are reported early. The pause before that grows with the report, which bounds the cost.
const REPORT_PAUSE_PER_WORKER: Duration = Duration::from_millis(10);
/// The partitions of one turn share their messages and the wake-ups of threads, so more turns cost more.
const TURNS: u32 = 4;

/// Writes a report of all workers every few seconds, until no worker is left.
pub(super) async fn write_reports(workers: &PollingWorkers, reports: watch::Sender<Arc<WorkersQuery>>) {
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
fn delay_until_turn(report: &WorkerReport, partition_number: u32) -> Duration {
    pause_after(report) / 4 * (partition_number % TURNS) / TURNS
}

/// Sends each written report to the partition.
pub(super) async fn send_reports(node: &Node, partition: &Partition, mut reports: watch::Receiver<Arc<WorkersQuery>>) {
    let mut must_retry = false;
    loop {
        let turn_for_new_report = async {
            let _ = reports.changed().await;
            let delay = delay_until_turn(&reports.borrow().report, partition.number());
            sleep(delay).await;
        };
        tokio::select! {
            () = turn_for_new_report => {}
            () = sleep(QUERY_RETRY_DELAY), if must_retry => {}
        }
        let query = reports.borrow_and_update().clone();
        must_retry = send(node, partition, &query).await.is_err();
    }
}

/// Reports the first worker of each set of topics at once, so that those topics do not seem to lack an executor. The
/// next report of all workers makes up for a failure.
pub(super) async fn report_new_topics(node: &Node, workers: &PollingWorkers) {
    loop {
        let query = WorkersQuery { report: workers.wait_for_first_workers().await };
        join_all(node.partitions().iter().map(|partition| send(node, partition, &query))).await;
        sleep(pause_after(&query.report)).await;
    }
}

pub(super) async fn send(node: &Node, partition: &Partition, query: &WorkersQuery) -> Result<(), Error> {
    node.query_partition(partition, query, CallContext::with_timeout(QUERY_TIMEOUT)).await
}

#[cfg(test)]
mod tests {
    use node::leadership::dispatch::{PollingWorker, WorkerGroup};

    use super::*;

    fn last_turn(worker_count: usize) -> Duration {
        let group = WorkerGroup { workers: vec![PollingWorker::default(); worker_count], ..WorkerGroup::default() };
        delay_until_turn(&WorkerReport { groups: vec![group], is_cut: false }, TURNS - 1)
    }

    #[test]
    fn only_large_reports_are_spread_out_and_their_workers_stay_connected() {
        assert!(last_turn(1) < Duration::from_millis(5));
        assert!(last_turn(100) > Duration::from_millis(150));
        assert!(WAITING_REPORT_INTERVAL + last_turn(16_384) < Duration::from_millis(4_500));
    }
}
