//! Removes erased data from the files of the nodes within `storage.erase_within`, or at once with the call `Scrub`.
//!
//! Each node does that by itself: `pending` finds the work, `schedule` decides when to do it, and [`raft::scrub`] does
//! it. This file collects the nodes' reports.
//!
//! Rewriting a large lane is expensive. So the rewrite of the tables skips the triggers that clients have scheduled
//! wherever 10,000 or more wait in one lane.

mod pending;
mod schedule;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use node::call::CallContext;
use node::cluster::queries::NodeQuery;
use node::concurrent::join_all;
use node::error::Error;
use node::health::report::{LONG_SURVEY_TIMEOUT, SHORT_SURVEY_TIMEOUT};
use node::metrics::gauges::MetricsPage;
use node::partition::Partition;
use node::validate::Violations;
use node::{Node, WeakNode, wire};
use prost::Message;
use proto::admin::v1::{ErasedData, ScrubRequest, ScrubResponse};
use rpc::calls::{AnyNodeHandler, CallHandler};
use scheduler::time::{Delay, Timestamp};

use super::{AdminHandler, peak};
use pending::PendingScrubs;
use schedule::{ScrubControl, erase_within};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The longest wait of one `Scrub` call. The call then returns the unfinished nodes, so that the client can show them.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Lets other nodes ask for this node's report, and returns the task that scrubs this node. `calls` must include
/// `Forecast`, with which the task avoids peaks of due work.
pub(crate) fn background_task(node: &Node, calls: &[Arc<CallHandler>]) -> BoxFuture<'static, ()> {
    let control = Arc::new(ScrubControl::default());
    node.queries().register_node_query::<ScrubQuery>((node.downgrade(), control.clone()));
    schedule::run(node.clone(), control, peak::register_and_find_forecast_handler(node, calls)).boxed()
}

/// Asks a node for its [`ScrubReport`].
#[derive(Clone, Message)]
struct ScrubQuery {
    /// Makes the node remove at once the data that was erased until this time, unless that is 0.
    #[prost(uint64, tag = "1")]
    scrub_erasures_until_ms: u64,
    /// For each partition, an index that the node's replica must have applied in order to know all erasures.
    #[prost(uint64, repeated, tag = "2")]
    required_applied_indexes: Vec<u64>,
}

#[derive(Message)]
struct ScrubReport {
    /// The time of the oldest erasure whose data may still be in the node's files.
    #[prost(uint64, optional, tag = "1")]
    oldest_erasure_ms: Option<u64>,
    /// The node's `storage.erase_within`.
    #[prost(uint64, tag = "2")]
    erase_within_ms: u64,
    /// The reason why the node's last scrub did not finish, or empty.
    #[prost(string, tag = "3")]
    failure_reason: String,
    /// The reason why the node may have more erased data than it reports, or empty.
    #[prost(string, tag = "4")]
    incomplete_reason: String,
    /// The last index that it has applied in each partition.
    #[prost(uint64, repeated, tag = "5")]
    applied_indexes: Vec<u64>,
    /// The time of the newest of those entries.
    #[prost(uint64, tag = "6")]
    watermark_ms: u64,
}

impl NodeQuery for ScrubQuery {
    const NAME: &'static str = "scrub.report";
    type Response = ScrubReport;
    type State = (WeakNode, Arc<ScrubControl>);

    async fn run(self, state: Arc<Self::State>, _: Partition) -> Result<ScrubReport, Error> {
        let (node, control) = &*state;
        let node = node.upgrade().ok_or(Error::ShuttingDown)?;
        control.request_immediate_scrub_up_to(Timestamp::from_millis(self.scrub_erasures_until_ms));
        let applied_indexes = node.applied_indexes();
        let pending = PendingScrubs::read(&node, self.required_applied_indexes).await;
        let erased_at_ms = pending.oldest_erasure().map(Timestamp::as_millis);
        Ok(ScrubReport {
            oldest_erasure_ms: erased_at_ms,
            erase_within_ms: erase_within(&node).as_millis(),
            failure_reason: if erased_at_ms.is_some() { control.failure_reason() } else { String::new() },
            incomplete_reason: pending.incomplete_reason,
            applied_indexes,
            watermark_ms: node
                .partitions()
                .iter()
                .map(|partition| partition.local_watermark().as_millis())
                .max()
                .unwrap_or(0),
        })
    }
}

/// Returns the report of each member. For one that sends none, the report has only the reason.
async fn collect_reports(node: &Node, query: &ScrubQuery, timeout: Duration) -> Vec<(u64, ScrubReport)> {
    let unreachable = &node.unreachable_members();
    let query_node = |id: u64| async move {
        // A node query is addressed to a partition, and every node has partition 0.
        let response =
            tokio::time::timeout(timeout, node.queries().query_node(id, &node.partitions()[0], query.clone()));
        let report = if unreachable.contains(&id) { None } else { response.await.ok().and_then(Result::ok) };
        (
            id,
            report.unwrap_or_else(|| ScrubReport {
                incomplete_reason: "it does not respond".into(),
                ..ScrubReport::default()
            }),
        )
    };
    join_all(node.raft().members().iter().map(|member| query_node(member.node))).await
}

/// Returns the nodes that may have data that was erased until this time.
fn nodes_with_erased_data(reports: Vec<(u64, ScrubReport)>, until: Timestamp) -> Vec<ErasedData> {
    let erased_data_of = |(node, report): (u64, ScrubReport)| {
        let erased_at = report.oldest_erasure_ms.map(Timestamp::from_millis).filter(|time| *time <= until);
        (erased_at.is_some() || !report.incomplete_reason.is_empty()).then(|| ErasedData {
            node,
            erased_at: erased_at.map(wire::timestamp_to_proto),
            deadline: erased_at
                .map(|time| wire::timestamp_to_proto(time.after(Delay::from_millis(report.erase_within_ms)))),
            obstacle: report.failure_reason,
            unknown: report.incomplete_reason,
        })
    };
    reports.into_iter().filter_map(erased_data_of).collect()
}

/// Returns the nodes whose files may have erased data.
pub(super) async fn query_nodes_with_erased_data(node: &Node) -> Vec<ErasedData> {
    nodes_with_erased_data(collect_reports(node, &ScrubQuery::default(), SHORT_SURVEY_TIMEOUT).await, Timestamp::MAX)
}

/// Returns a warning for each node that has missed its deadline.
pub(super) fn overdue_warnings(status: &[ErasedData], now: Timestamp) -> Vec<String> {
    let overdue = status
        .iter()
        .filter(|erased| erased.deadline.is_some_and(|time| time.seconds < wire::timestamp_to_proto(now).seconds));
    let describe = |erased: &ErasedData| {
        let reason = if erased.obstacle.is_empty() { "the node is removing it now" } else { &erased.obstacle };
        format!("node {}: erased data is still on disk after storage.erase_within: {reason}", erased.node)
    };
    overdue.map(describe).collect()
}

pub(crate) async fn write_metric(page: &mut MetricsPage, node: &Node) {
    page.begin_gauge(
        "bosingak_erased_data_overdue_seconds",
        "Time for which erased data has stayed in this node's files beyond storage.erase_within, or 0.",
    );
    // A disk that hangs must not hold up the other metrics. The empty list requires no applied index of any replica.
    if let Ok(pending) = tokio::time::timeout(LONG_SURVEY_TIMEOUT, PendingScrubs::read(node, Vec::new())).await {
        let overdue = pending
            .oldest_erasure()
            .map_or(Delay::ZERO, |time| node.current_time().saturating_since(time.after(erase_within(node))));
        page.add_sample(&[], overdue.as_millis() as f64 / 1_000.0);
    }
}

impl AnyNodeHandler<ScrubRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: ScrubRequest,
        call: CallContext,
    ) -> Result<ScrubResponse, Error> {
        let mut violations = Violations::new();
        let requested_until = message
            .erased_until
            .map_or(Timestamp::MAX, |time| wire::timestamp_from_proto(&mut violations, "erased_until", &time));
        violations.into_result(())?;
        if !self.node.is_cluster_member() {
            return Err(Error::NotMember);
        }
        let deadline = Instant::now() + WAIT_MAX.min(call.time_left() / 2);
        let node_timeout = LONG_SURVEY_TIMEOUT.min(call.time_left() / 4);

        // A replica that lags may not know of an erasure yet, and would report that nothing is left. So find the
        // highest applied index of each partition, and require every replica to reach it.
        let mut now = self.node.current_time();
        let mut required_indexes = vec![0; self.node.partitions().len()];
        for (_, report) in collect_reports(&self.node, &ScrubQuery::default(), node_timeout).await {
            now = now.max(Timestamp::from_millis(report.watermark_ms));
            required_indexes
                .iter_mut()
                .zip(report.applied_indexes)
                .for_each(|(highest, index)| *highest = index.max(*highest));
        }
        let until = requested_until.min(now);
        let query =
            ScrubQuery { scrub_erasures_until_ms: until.as_millis(), required_applied_indexes: required_indexes };
        loop {
            let remaining = nodes_with_erased_data(collect_reports(&self.node, &query, node_timeout).await, until);
            if remaining.is_empty() || Instant::now() + POLL_INTERVAL >= deadline {
                return Ok(ScrubResponse { erased_until: Some(wire::timestamp_to_proto(until)), remaining });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_listed_until_it_is_known_to_be_clean_and_warned_about_after_its_deadline() {
        let at = |seconds: u64| Timestamp::from_millis(seconds * 1_000);
        let erased = |seconds| ScrubReport {
            oldest_erasure_ms: Some(at(seconds).as_millis()),
            erase_within_ms: 60_000,
            failure_reason: "the disk is nearly full".into(),
            ..ScrubReport::default()
        };
        let silent = ScrubReport { incomplete_reason: "it does not respond".into(), ..ScrubReport::default() };
        let listed = nodes_with_erased_data(
            vec![(1, ScrubReport::default()), (2, erased(10)), (3, erased(11)), (4, silent)],
            at(10),
        );
        assert_eq!(listed.iter().map(|it| it.node).collect::<Vec<_>>(), [2, 4]);
        assert_eq!(overdue_warnings(&listed, at(70)), [""; 0]);
        assert_eq!(
            overdue_warnings(&listed, at(71)),
            ["node 2: erased data is still on disk after storage.erase_within: the disk is nearly full"]
        );
    }
}
