//! Carries the messages with which partitions lend each other their shares of a topic's limits: reports from the
//! dispatchers to the leader of partition 0, and assignments back. [`scheduler::shares`] makes all decisions.
//!
//! The leader of partition 0 is the **coordinator**. An assignment is **confirmed** by a later report of its partition.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use raft::concurrent::spawn;
use scheduler::shares::{ShareAssignment, ShareReport};
use scheduler::time::{Timestamp, Uptime};
use tokio::time::Instant;

use crate::cluster::protocol::{self, ShareAssignmentBatch, ShareReportBatch};
use crate::cluster::shares::has_concurrency_or_rate_limit;
use crate::leadership::dispatch::{DispatchEvent, DispatcherHandle, ShareReports};
use crate::node::Node;
use crate::partition::{Partition, Replica};
use crate::time::clock::{duration_to_delay, sleep_until_or_forever};

/// The delay before a message that may have been lost is sent again.
const RESEND_AFTER: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The most reports or assignments in one request. It shares a connection with heartbeats, so it must stay small.
const BATCH_ITEMS_MAX: usize = 128;

/// Sends the reports of the partitions that this node leads, and coordinates while it leads partition 0.
pub(crate) async fn report_and_coordinate(node: Node) {
    let reporters = FuturesUnordered::new();
    for partition in node.partitions() {
        reporters.push(report_each_term(&node, partition));
    }
    tokio::join!(reporters.count(), coordinate(&node));
}

async fn report_each_term(node: &Node, partition: &Partition) {
    let mut dispatchers = partition.watch_dispatcher();
    loop {
        let dispatcher = dispatchers.borrow_and_update().clone();
        if let Some(dispatcher) = dispatcher {
            report_during_term(node, partition, &dispatcher).await;
        }
        if dispatchers.changed().await.is_err() {
            return;
        }
    }
}

/// Sends the reports of a dispatcher until its term ends.
async fn report_during_term(node: &Node, partition: &Partition, dispatcher: &DispatcherHandle) {
    let mut coordinator_leadership = node.partitions()[0].raft_group().watch_leadership();
    let mut needs_all_reports = true;
    loop {
        // A new coordinator starts without reports, so it needs all of them again.
        let response = tokio::select! {
            biased;
            Ok(()) = coordinator_leadership.changed(), if !needs_all_reports => {
                needs_all_reports = true;
                continue;
            }
            response = fetch_reports(partition, dispatcher, needs_all_reports) => response,
        };
        let Some(ShareReports { reports, .. }) = response else { return };
        let raft::Leadership { term, leader, .. } = coordinator_leadership.borrow().clone();
        needs_all_reports = match leader {
            _ if reports.is_empty() => false,
            Some(leader) => !send_reports(node, leader.node, term, reports).await,
            None => true,
        };
        if needs_all_reports {
            let _ = tokio::time::timeout(RESEND_AFTER, coordinator_leadership.changed()).await;
        }
    }
}

/// Returns `all` reports of a dispatcher, or else waits for changed ones. Returns `None` if its term has ended.
async fn fetch_reports(partition: &Partition, dispatcher: &DispatcherHandle, all: bool) -> Option<ShareReports> {
    dispatcher
        .send_and_await_reply(partition.number(), |reply| DispatchEvent::ShareReports { wants_all_reports: all, reply })
        .await
}

/// Returns whether the coordinator has received all the reports.
async fn send_reports(node: &Node, leader: u64, term: u64, reports: Vec<ShareReport>) -> bool {
    if leader == node.raft().id() {
        return accept_reports(node, reports).is_ok();
    }
    for reports in reports.chunks(BATCH_ITEMS_MAX) {
        let batch = ShareReportBatch { reports: reports.to_vec(), term };
        if let Err(error) = protocol::SEND_SHARE_REPORTS.ask(node.raft(), leader, &batch, REQUEST_TIMEOUT).await {
            tracing::debug!(leader, %error, "the coordinator did not accept reports on shares");
            return false;
        }
    }
    true
}

/// Accepts the reports of another node.
pub(super) fn receive_reports(node: &Node, ShareReportBatch { reports, term }: ShareReportBatch) -> Result<(), String> {
    if node.partitions()[0].raft_group().watch_leadership().borrow().term < term {
        return Err(format!("this node has not reached term {term} of partition 0"));
    }
    accept_reports(node, reports)
}

fn accept_reports(node: &Node, reports: Vec<ShareReport>) -> Result<(), String> {
    let now = uptime(node);
    let received = node.cluster().share_coordination.with_coordinator_if_leader(node.partitions(), |coordinator| {
        reports.into_iter().for_each(|report| coordinator.receive_report(now, report));
    });
    node.cluster().share_coordination.wake();
    received.ok_or_else(|| "this node does not lead partition 0".to_owned())
}

/// Sends the coordinator's assignments, and repeats them until they are confirmed.
async fn coordinate(node: &Node) {
    let mut resend_at = None;
    loop {
        let resend_unconfirmed = resend_at.take_if(|at| *at <= Instant::now()).is_some();
        let CoordinatorStatus { has_unconfirmed_assignments, next_wake_at } =
            send_assignments(node, resend_unconfirmed).unwrap_or_default();
        resend_at = has_unconfirmed_assignments.then(|| resend_at.unwrap_or_else(|| Instant::now() + RESEND_AFTER));
        let next_wake = async {
            match next_wake_at {
                Some(at) => node.clock().sleep_until_monotonic(Duration::from_millis(at.as_millis())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = node.cluster().share_coordination.wait_until_woken() => {}
            () = sleep_until_or_forever(resend_at) => {}
            () = next_wake => {}
        }
    }
}

/// The state of the coordinator after it has planned.
#[derive(Default)]
struct CoordinatorStatus {
    has_unconfirmed_assignments: bool,
    next_wake_at: Option<Uptime>,
}

/// Sends the new assignments, or all unconfirmed ones. Returns `None` if this node does not lead partition 0.
fn send_assignments(node: &Node, resend_unconfirmed: bool) -> Option<CoordinatorStatus> {
    let now = uptime(node);
    let (assignments, status) =
        node.cluster().share_coordination.with_coordinator_if_leader(node.partitions(), |coordinator| {
            let new_assignments = coordinator.plan(now);
            let assignments =
                if resend_unconfirmed { coordinator.unconfirmed_assignments().collect() } else { new_assignments };
            let has_unconfirmed_assignments = coordinator.unconfirmed_assignments().next().is_some();
            (assignments, CoordinatorStatus { has_unconfirmed_assignments, next_wake_at: coordinator.next_wake() })
        })?;
    let mut by_leader: BTreeMap<u64, Vec<ShareAssignment>> = BTreeMap::new();
    for assignment in assignments {
        if let Some(leader) = node.partitions()[assignment.partition as usize].leader_node_id() {
            by_leader.entry(leader).or_default().push(assignment);
        }
    }
    for (leader, assignments) in by_leader {
        if leader == node.raft().id() {
            accept_assignments(node, assignments);
            continue;
        }
        for assignments in assignments.chunks(BATCH_ITEMS_MAX) {
            let raft = node.raft().clone();
            let batch = ShareAssignmentBatch { assignments: assignments.to_vec() };
            // Only a report confirms an assignment, so the response does not matter.
            spawn(async move { protocol::SEND_SHARE_ASSIGNMENTS.ask(&raft, leader, &batch, REQUEST_TIMEOUT).await });
        }
    }
    Some(status)
}

pub(super) fn accept_assignments(node: &Node, mut assignments: Vec<ShareAssignment>) {
    assignments.sort_by_key(|assignment| assignment.partition);
    for assignments in assignments.chunk_by(|one, next| one.partition == next.partition) {
        let partition = node.partitions().get(assignments[0].partition as usize);
        if let Some(dispatcher) = partition.and_then(Partition::dispatcher) {
            dispatcher.send_or_drop(DispatchEvent::ShareAssignments(assignments.to_vec()));
        }
    }
}

/// For a virtual clock: brings the coordinator up to date with the `leaders` of all partitions, which run in this
/// process. Returns `None` while shares are moving, and otherwise the times at which they may move next.
pub async fn sync_and_get_rebalance_times(node: &Node, leaders: &[Replica]) -> Option<Vec<Timestamp>> {
    let mut partition_reports = Vec::new();
    for partition in leaders {
        // Advancing the clock takes many steps, and most clusters have no limits.
        if partition.published_state().topics().iter().any(has_concurrency_or_rate_limit) {
            // `true` asks for all reports, instead of waiting for changed ones.
            partition_reports.push(fetch_reports(partition, &partition.dispatcher()?, true).await?);
        }
    }
    let mut wakes: Vec<Uptime> = partition_reports.iter().filter_map(|found| found.next_change).collect();
    let reports: Vec<ShareReport> = partition_reports.into_iter().flat_map(|found| found.reports).collect();
    if reports.is_empty() {
        return Some(Vec::new());
    }
    let coordinator = node.nodes_in_process().into_iter().find(|node| node.partitions()[0].is_leader())?;
    accept_reports(&coordinator, reports).ok()?;
    // `false` sends only new assignments, and repeats no unconfirmed ones.
    wakes.extend(
        send_assignments(&coordinator, false).filter(|status| !status.has_unconfirmed_assignments)?.next_wake_at,
    );
    let wall = node.clock().wall_time();
    let now = uptime(node);
    Some(wakes.into_iter().map(|at| wall.after(at.saturating_since(now))).collect())
}

fn uptime(node: &Node) -> Uptime {
    Uptime::default().after(duration_to_delay(node.clock().monotonic_time()))
}
