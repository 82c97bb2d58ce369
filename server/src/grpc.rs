//! The client port: every gRPC service, health and reflection, and HTTP/JSON beside them.

use metrics_exporter_prometheus::PrometheusHandle;
use proto::admin::v1::cluster_service_server::ClusterServiceServer;
use proto::admin::v1::recovery_service_server::RecoveryServiceServer;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::RoutesBuilder;
use tonic_health::pb::health_server::HealthServer;

use crate::calls::Handler;
use crate::commerce::Commerce;
use crate::gateway::Gateway;
use crate::node::Node;
use crate::scheduling::Scheduling;
use crate::services::admin::AdminHandler;
use crate::with_gzip;
use crate::{accept, admin, calls, gzip, http, reflection};
use axum::Router;
use utoipa::openapi::OpenApi;

/// Returns all routes of the client port, behind authentication. `sockets` tracks the open WebSockets.
pub(crate) fn router(
    node: &Node,
    scheduling: &Scheduling,
    commerce: &Commerce,
    metrics: PrometheusHandle,
    sockets: TaskTracker,
) -> Router {
    let admin = AdminHandler { node: node.clone(), fences: commerce.fences() };
    let calls = [scheduling.calls(), commerce.calls(), admin.calls()].concat();
    let gateway = Gateway::new(node.clone(), commerce.customers(), calls);

    // Callers without a key can reach the services that get the small limit. Their requests hold only ids.
    let (size, small) = (node.config().message_bytes_max, gzip::SMALL_BYTES_MAX);
    let mut routes = RoutesBuilder::default();
    scheduling.add_grpc(&mut routes);
    commerce.add_grpc(&mut routes);
    routes
        .add_service(with_gzip!(HealthServer::new(admin.clone()), small))
        .add_service(with_gzip!(RecoveryServiceServer::new(admin.clone()), size))
        .add_service(with_gzip!(ClusterServiceServer::new(admin), size));
    // Many tools know only the older version.
    match (reflection::builder().build_v1(), reflection::builder().build_v1alpha()) {
        (Ok(v1), Ok(v1alpha)) => {
            routes.add_service(with_gzip!(v1, small)).add_service(with_gzip!(v1alpha, small));
        }
        (Err(error), _) | (_, Err(error)) => tracing::error!(%error, "reflection is off"),
    }

    let api = http::Api::new(gateway.clone(), sockets);
    let by_hand = scheduling.http(&api).merge(commerce.http(&api));
    let merged = routes
        .routes()
        .into_axum_router()
        .merge(calls::grpc::router(&gateway))
        .merge(http::router(api, by_hand, document(), commerce.pages()))
        .merge(admin::client_router(node.clone(), metrics))
        .fallback(http::fallback);
    // CORS is outermost: a browser sends its preflight request without a key, and must be able to read a rejection.
    http::allow_origins(crate::keys::authenticate(merged, gateway), &node.config().allowed_origins)
}

pub(crate) fn document() -> OpenApi {
    http::document([Scheduling::document(), Commerce::document()])
}

/// Serves clients until `closing`, then finishes the calls in flight.
pub async fn serve(
    node: Node,
    router: Router,
    listener: TcpListener,
    sockets: TaskTracker,
    closing: CancellationToken,
) {
    tokio::select! {
        () = accept::serve(node.clone(), accept::Role::Client, router, listener, closing) => {}
        () = node.keys().keep_reading() => {}
    }
    // A WebSocket outlives its HTTP connection, and still has to send its close frame.
    sockets.close();
    sockets.wait().await;
}
