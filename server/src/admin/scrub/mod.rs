//! Removes erased data from the files of the nodes within `storage.erase_within`, or at once with the call `Scrub`.
//!
//! Each node does that by itself: `pending` finds the work, `schedule` decides when to do it, and [`raft::scrub`] does
//! it. This file collects the nodes' reports.

mod pending;
mod schedule;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use node::call::Call;
use node::cluster::at::NodeQuery;
use node::error::Error;
use node::health::report::{PATIENT, QUICK};
use node::metrics::gauges::Page;
use node::partition::Partition;
use node::validate::Violations;
use node::{Node, WeakNode, wire};
use prost::Message;
use proto::admin::v1::{ErasedData, ScrubRequest, ScrubResponse};
use rpc::calls::{AnyNodeHandler, CallHandler};
use scheduler::time::{Delay, Timestamp};

use super::{AdminHandler, peak};
use pending::Pending;
use schedule::{Control, within};

const ASK_EVERY: Duration = Duration::from_millis(250);
/// The longest wait of one call, so that its caller can show what holds it up.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Lets other nodes ask for this node's report, and returns the task that scrubs it. `calls` must include `Forecast`.
pub(crate) fn task(node: &Node, calls: &[Arc<CallHandler>]) -> BoxFuture<'static, ()> {
    let control = Arc::new(Control::default());
    node.serve_node::<Query>((node.downgrade(), control.clone()));
    schedule::run(node.clone(), control, peak::serve(node, calls)).boxed()
}

/// Asks a node for its [`Report`].
#[derive(Clone, Message)]
struct Query {
    /// Makes it remove at once what was erased until this time, unless that is 0.
    #[prost(uint64, tag = "1")]
    force_until_ms: u64,
    /// For each partition, an index that the node's replica must have applied in order to know all erasures.
    #[prost(uint64, repeated, tag = "2")]
    applied: Vec<u64>,
}

#[derive(Message)]
struct Report {
    /// The time of the oldest erasure whose data its files may have.
    #[prost(uint64, optional, tag = "1")]
    erased_at_ms: Option<u64>,
    /// Its `storage.erase_within`.
    #[prost(uint64, tag = "2")]
    within_ms: u64,
    #[prost(string, tag = "3")]
    obstacle: String,
    #[prost(string, tag = "4")]
    unknown: String,
    /// The last index that it has applied in each partition.
    #[prost(uint64, repeated, tag = "5")]
    applied: Vec<u64>,
    /// The time of the newest of those entries.
    #[prost(uint64, tag = "6")]
    watermark_ms: u64,
}

impl NodeQuery for Query {
    const NAME: &'static str = "scrub.report";
    type Response = Report;
    type State = (WeakNode, Arc<Control>);

    async fn run(self, state: Arc<Self::State>, _: Partition) -> Result<Report, Error> {
        let (node, control) = (state.0.upgrade().ok_or(Error::ShuttingDown)?, &state.1);
        control.force(Timestamp::from_millis(self.force_until_ms));
        let applied = node.applied_indexes();
        let pending = Pending::of(&node, self.applied).await;
        let erased_at_ms = pending.oldest().map(Timestamp::as_millis);
        Ok(Report {
            erased_at_ms,
            within_ms: within(&node).as_millis(),
            obstacle: if erased_at_ms.is_some() { control.obstacle() } else { String::new() },
            unknown: pending.unknown,
            applied,
            watermark_ms: node.partitions().iter().map(|it| it.watermark_here().as_millis()).max().unwrap_or(0),
        })
    }
}

/// Returns the report of each member. For one that sends none, the report has only the reason.
async fn survey(node: &Node, query: &Query, within: Duration) -> Vec<(u64, Report)> {
    let unreachable = &node.unreachable();
    let ask = |id: u64| async move {
        let asked = tokio::time::timeout(within, node.at_node(id, &node.partitions()[0], query.clone()));
        let report = if unreachable.contains(&id) { None } else { asked.await.ok().and_then(Result::ok) };
        (id, report.unwrap_or_else(|| Report { unknown: "it does not respond".into(), ..Report::default() }))
    };
    join_all(node.raft().members().iter().map(|member| ask(member.node))).await
}

/// Returns the nodes that may have data that was erased until this time.
fn remaining(survey: Vec<(u64, Report)>, until: Timestamp) -> Vec<ErasedData> {
    let of_node = |(node, report): (u64, Report)| {
        let erased_at = report.erased_at_ms.map(Timestamp::from_millis).filter(|at| *at <= until);
        (erased_at.is_some() || !report.unknown.is_empty()).then(|| ErasedData {
            node,
            erased_at: erased_at.map(wire::moment),
            deadline: erased_at.map(|at| wire::moment(at.after(Delay::from_millis(report.within_ms)))),
            obstacle: report.obstacle,
            unknown: report.unknown,
        })
    };
    survey.into_iter().filter_map(of_node).collect()
}

/// Returns the nodes whose files may have erased data.
pub(super) async fn status(node: &Node) -> Vec<ErasedData> {
    remaining(survey(node, &Query::default(), QUICK).await, Timestamp::MAX)
}

/// Returns a warning for each node that has missed its deadline.
pub(super) fn warnings(status: &[ErasedData], now: Timestamp) -> Vec<String> {
    let overdue = status.iter().filter(|it| it.deadline.is_some_and(|at| at.seconds < wire::moment(now).seconds));
    let describe = |it: &ErasedData| {
        let reason = if it.obstacle.is_empty() { "the node is removing it now" } else { &it.obstacle };
        format!("node {}: erased data is still on disk after storage.erase_within: {reason}", it.node)
    };
    overdue.map(describe).collect()
}

pub(crate) async fn write_metric(page: &mut Page, node: &Node) {
    page.gauge(
        "bosingak_erased_data_overdue_seconds",
        "Time for which erased data has stayed in this node's files beyond storage.erase_within, or 0.",
    );
    // A disk that hangs must not hold up the other metrics.
    if let Ok(pending) = tokio::time::timeout(PATIENT, Pending::of(node, Vec::new())).await {
        let overdue = pending.oldest().map_or(Delay::ZERO, |at| node.present().since(at.after(within(node))));
        page.value(&[], overdue.as_millis() as f64 / 1_000.0);
    }
}

impl AnyNodeHandler<ScrubRequest> for AdminHandler {
    async fn handle_on_any_node(&self, _: &str, message: ScrubRequest, call: Call) -> Result<ScrubResponse, Error> {
        let mut v = Violations::new();
        let given = message.erased_until.map_or(Timestamp::MAX, |at| wire::moment_of(&mut v, "erased_until", &at));
        v.finish(())?;
        if !self.node.is_member() {
            return Err(Error::NotMember);
        }
        let (end, patience) = (Instant::now() + WAIT_MAX.min(call.left() / 2), PATIENT.min(call.left() / 4));

        // Some replica has applied each erasure that was acknowledged. The others must reach it before they count.
        let (mut now, mut applied) = (self.node.present(), vec![0; self.node.partitions().len()]);
        for (_, report) in survey(&self.node, &Query::default(), patience).await {
            now = now.max(Timestamp::from_millis(report.watermark_ms));
            applied.iter_mut().zip(report.applied).for_each(|(highest, index)| *highest = index.max(*highest));
        }
        let until = given.min(now);
        let query = Query { force_until_ms: until.as_millis(), applied };
        loop {
            let remaining = remaining(survey(&self.node, &query, patience).await, until);
            if remaining.is_empty() || Instant::now() + ASK_EVERY >= end {
                return Ok(ScrubResponse { erased_until: Some(wire::moment(until)), remaining });
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_listed_until_it_is_known_to_be_clean_and_warned_about_after_its_deadline() {
        let at = |seconds: u64| Timestamp::from_millis(seconds * 1_000);
        let erased = |seconds| Report {
            erased_at_ms: Some(at(seconds).as_millis()),
            within_ms: 60_000,
            obstacle: "the disk is nearly full".into(),
            ..Report::default()
        };
        let silent = Report { unknown: "it does not respond".into(), ..Report::default() };
        let listed = remaining(vec![(1, Report::default()), (2, erased(10)), (3, erased(11)), (4, silent)], at(10));
        assert_eq!(listed.iter().map(|it| it.node).collect::<Vec<_>>(), [2, 4]);
        assert_eq!(warnings(&listed, at(70)), [""; 0]);
        assert_eq!(
            warnings(&listed, at(71)),
            ["node 2: erased data is still on disk after storage.erase_within: the disk is nearly full"]
        );
    }
}
