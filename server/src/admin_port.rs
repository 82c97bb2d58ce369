//! The admin port: metrics and health over plain HTTP.

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusHandle;
use node::Node;
use node::cluster::format_partition_list;
use node::health::alarms;
use node::health::sentences::sentence;
use rpc::listener;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::scrape_pace::ScrapePacer;

#[derive(Clone)]
struct PageState {
    node: Node,
    metrics: PrometheusHandle,
    pacer: ScrapePacer,
}

/// Serves these pages until `closing` is cancelled:
///
/// - `/metrics`: the metrics for Prometheus.
/// - `/healthz`: succeeds while the process runs.
/// - `/readyz`: succeeds if the node is fit and not drained, every partition has a leader, and its replicas have caught
///   up. If nodes store only some partitions, it keeps succeeding as long as the node can serve any partition.
///   Otherwise it returns 503 with the reasons.
/// - `/canaryz`: succeeds if no canary is overdue as far as this node knows. Otherwise it returns 503 with the
///   partitions. It is for monitoring, not for orchestrators, because neither a restart nor another node would help.
pub async fn serve(node: Node, listener: TcpListener, metrics: PrometheusHandle, closing: CancellationToken) {
    let upkeep = {
        let metrics = metrics.clone();
        async move {
            loop {
                tokio::time::sleep(std::time::Duration::from_secs(5)).await;
                metrics.run_upkeep();
            }
        }
    };
    let router = Router::new()
        .route("/metrics", get(metrics_page))
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready_page))
        .route("/canaryz", get(canary_page))
        .with_state(PageState { node: node.clone(), metrics, pacer: ScrapePacer::default() });
    tokio::select! {
        () = listener::serve(node, listener::PortRole::Admin, router, listener, closing.clone()) => {}
        () = upkeep => {}
        () = closing.cancelled() => {}
    }
}

/// Returns the pages that the client port also has: metrics, and the health checks of load balancers.
pub(crate) fn metrics_and_health_router(node: Node, metrics: PrometheusHandle) -> Router {
    Router::new()
        .route("/metrics", get(metrics_page))
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(public_ready_page))
        .with_state(PageState { node, metrics, pacer: ScrapePacer::default() })
}

/// Gives no reasons, because the caller is not authenticated.
async fn public_ready_page(State(state): State<PageState>) -> (StatusCode, &'static str) {
    if state.node.is_available() {
        return (StatusCode::OK, "ready\n");
    }
    (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
}

async fn metrics_page(State(state): State<PageState>) -> Response {
    // The recorder has the metrics of the whole process. Those of this node's current state follow.
    let mut page = state.metrics.render();
    let node = state.node;
    let render = async move { crate::scrape::render_scrape_time_metrics(&node).await };
    let Some(gauges) = state.pacer.page(render).await else { return StatusCode::INTERNAL_SERVER_ERROR.into_response() };
    page.push_str(&gauges);
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], page).into_response()
}

async fn canary_page(State(state): State<PageState>) -> Response {
    if state.node.config().canary_interval.is_none() {
        return "off\n".into_response();
    }
    let overdue = state.node.overdue_canaries();
    if overdue.is_empty() {
        return "ok\n".into_response();
    }
    let text: String = overdue
        .into_iter()
        .map(|(partition, age)| format!("{}\n", sentence(&alarms::overdue_canary_alarm(partition, age))))
        .collect();
    (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
}

async fn ready_page(State(state): State<PageState>) -> Response {
    if !state.node.is_neither_drained_nor_stopping() {
        return (StatusCode::SERVICE_UNAVAILABLE, "this node is drained or shutting down\nnot ready\n").into_response();
    }
    if state.node.is_available() {
        return "ready\n".into_response();
    }
    let mut reasons = alarms::without_asking_peers(&state.node);
    let awaited_partitions = state.node.partitions_awaiting_joining_voter();
    if state.node.is_cluster_member() && !awaited_partitions.is_empty() {
        reasons
            .push(format!("this node is new, and does not vote in {} yet", format_partition_list(&awaited_partitions)));
    }
    let text = reasons.join("\n") + "\nnot ready\n";
    (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
}
