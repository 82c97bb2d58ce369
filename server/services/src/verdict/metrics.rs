//! Exports the verdict on all namespaces as metrics: whether the work of the next 24 hours will be on time. Only the
//! leader of partition 0 reports them.
//!
//! A scrape returns the latest verdict and asks for the next one, so it never waits, and a cluster without Prometheus
//! calculates nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::Node;
use node::call::CallContext;
use node::cluster::queries::NodeQuery;
use node::error::Error;
use node::metrics::gauges::MetricsPage;
use node::partition::Partition;
use parking_lot::Mutex;
use proto::v1::GetVerdictResponse;
use scheduler::record::EVERY_NAMESPACE;
use tokio::sync::Notify;

/// The shortest pause between two calculations.
const REFRESH_PAUSE: Duration = Duration::from_secs(5);
/// An older verdict is not reported.
const AGE_MAX: Duration = Duration::from_secs(330);
/// The most problems that are reported, earliest first.
const REPORTED_PROBLEMS_MAX: usize = 100;

#[derive(Default)]
struct VerdictCache {
    verdict: Mutex<Option<CachedVerdict>>,
    refresh_requested: Notify,
}

#[derive(Clone)]
struct CachedVerdict {
    calculated_at: Instant,
    /// The term of partition 0. Since an earlier term, another node may have reported newer verdicts.
    term: u64,
    verdict: GetVerdictResponse,
}

fn current_term(partition: &Partition) -> u64 {
    partition.raft_group().watch_leadership().borrow().term
}

/// Asks a node for its latest verdict, which is empty if there is none.
#[derive(prost::Message)]
struct LatestVerdictQuery {}

impl NodeQuery for LatestVerdictQuery {
    const NAME: &'static str = "verdict.latest";
    type Response = GetVerdictResponse;
    type State = Arc<VerdictCache>;

    async fn run(self, cache: Arc<Arc<VerdictCache>>, partition: Partition) -> Result<GetVerdictResponse, Error> {
        cache.refresh_requested.notify_one();
        let verdict = cache.verdict.lock().clone();
        Ok(verdict
            .filter(|cached| cached.calculated_at.elapsed() < AGE_MAX && cached.term == current_term(&partition))
            .map(|cached| cached.verdict)
            .unwrap_or_default())
    }
}

/// Returns the task that calculates the verdict after each scrape.
pub(crate) fn metrics_refresh_task(node: &Node) -> impl Future<Output = ()> + use<> {
    let node = node.clone();
    let cache = Arc::new(VerdictCache::default());
    node.queries().register_node_query::<LatestVerdictQuery>(cache.clone());
    async move {
        loop {
            cache.refresh_requested.notified().await;
            let call = CallContext::with_timeout(REFRESH_PAUSE);
            if let Ok(mut verdict) = super::calculate_verdict(&node, EVERY_NAMESPACE, call).await {
                let providers = super::provider_findings(&node, EVERY_NAMESPACE, call).await;
                super::disregard_measured_speeds(&mut verdict, &providers.problems);
                verdict.problems.truncate(REPORTED_PROBLEMS_MAX);
                // Doubts, the things that only may go wrong, are not exported.
                verdict.doubts.clear();
                let term = current_term(&node.partitions()[0]);
                *cache.verdict.lock() = Some(CachedVerdict { calculated_at: Instant::now(), term, verdict });
            }
            tokio::time::sleep(REFRESH_PAUSE).await;
        }
    }
}

pub(crate) async fn write_metrics(page: &mut MetricsPage, node: &Node) {
    let first_partition = &node.partitions()[0];
    // The cache belongs to the query's handler, so this node queries itself.
    let verdict = match first_partition.is_leader() {
        true => node
            .queries()
            .query_node(node.config().node_id, first_partition, LatestVerdictQuery {})
            .await
            .unwrap_or_default(),
        false => GetVerdictResponse::default(),
    };
    page.begin_gauge(
        "bosingak_verdict",
        "The verdict on the next 24 hours: 1 is ready, 2 is uncertain, 3 is not ready.",
    );
    // 0 means that there is no verdict.
    if verdict.readiness > 0 {
        page.add_sample(&[], verdict.readiness.into());
    }
    page.begin_gauge(
        "bosingak_verdict_problems",
        "Triggers or failed attempts in each problem of the verdict. Labels: namespace, topic, kind.",
    );
    for problem in verdict.problems {
        let kind = problem.kind().as_str_name().trim_start_matches("FINDING_KIND_").to_lowercase();
        page.add_sample(
            &[("namespace", problem.namespace), ("topic", problem.topic), ("kind", kind)],
            problem.count as f64,
        );
    }
    page.begin_gauge(
        "bosingak_topic_handlers_needed",
        "Handlers that a topic needs now and in the next 15 minutes, if that is known. Labels: namespace, topic.",
    );
    for demand in verdict.demands {
        if let Some(handlers) = demand.handlers {
            page.add_sample(&[("namespace", demand.namespace), ("topic", demand.topic)], handlers.into());
        }
    }
}
