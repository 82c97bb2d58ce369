//! The routes of the client port: all gRPC services, health checks, reflection and HTTP/JSON.

use axum::Router;
use commerce::Commerce;
use metrics_exporter_prometheus::PrometheusHandle;
use node::Node;
use proto::admin::v1::cluster_service_server::ClusterServiceServer;
use proto::admin::v1::recovery_service_server::RecoveryServiceServer;
use rpc::calls::Handler;
use rpc::gateway::Gateway;
use rpc::{grpc, gzip, http, listener, with_gzip};
use services::Scheduling;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::RoutesBuilder;
use tonic_health::pb::health_server::HealthServer;

use crate::admin::{self, AdminHandler, ReplicaMover};
use crate::{admin_port, reflection};

/// Returns all routes of the client port, behind authentication.
pub(crate) fn router(
    node: &Node,
    scheduling: &Scheduling,
    commerce: &Commerce,
    metrics: PrometheusHandle,
    websockets: TaskTracker,
) -> Router {
    admin::executors::register_queries(node);
    let admin = AdminHandler {
        node: node.clone(),
        // The locks with which a backup blocks cross-partition steps.
        step_fences: commerce.step_fences(),
        replica_mover: ReplicaMover::new(node, &scheduling.calls()),
    };
    let calls = [scheduling.calls(), commerce.calls(), admin.calls()].concat();
    // Every call passes the gateway, which has the handlers, the callers' rights and the audit log.
    let gateway = Gateway::new(node.clone(), commerce.call_hooks(), calls);
    for declared in proto::calls::CALLS {
        let has_handler = gateway.handlers.iter().any(|handler| handler.declaration.path == declared.path);
        assert!(has_handler, "no `handler!` names the service of {}", declared.path);
    }

    // The health service needs no API key, so its requests get a small size limit.
    let bytes_max = node.config().message_bytes_max;
    let small_bytes_max = gzip::END_USER_REQUEST_BYTES_MAX;
    let mut routes = RoutesBuilder::default();
    scheduling.add_undeclared_grpc_methods(&mut routes);
    routes
        .add_service(with_gzip!(HealthServer::new(admin.clone()), small_bytes_max))
        .add_service(with_gzip!(RecoveryServiceServer::new(admin.clone()), bytes_max))
        .add_service(with_gzip!(ClusterServiceServer::new(admin.clone()), bytes_max));

    let api = http::HttpState::new(gateway.clone(), websockets);
    let clock_routes = rpc::routes::ADVANCE_CLOCK.router(admin::http::advance_clock, &api.with_handler(&admin));
    let handwritten_routes =
        scheduling.handwritten_http_routes(&api).merge(commerce.handwritten_http_routes(&api)).merge(clock_routes);
    let all_routes = routes
        .routes()
        .into_axum_router()
        .merge(reflection::router())
        .merge(grpc::declared_calls_router(&gateway))
        .merge(rpc::forwarded::router(&gateway))
        .merge(admin::peer_probe_route(node))
        .merge(scheduling.client_streaming_routes())
        .merge(commerce.grpc_stream_routes())
        .merge(http::router(api, handwritten_routes, commerce.page_routes()))
        .merge(console::router(gateway.clone()))
        .merge(admin_port::metrics_and_health_router(node.clone(), metrics))
        .fallback(http::fallback);
    // CORS is outermost: a browser sends its preflight request without a key, and must be able to read a rejection.
    http::allow_origins(rpc::authenticate::with_authentication(all_routes, gateway), &node.config().allowed_origins)
}

/// Serves clients until `closing`, then finishes the calls in flight.
pub async fn serve(
    node: Node,
    router: Router,
    listener: TcpListener,
    websockets: TaskTracker,
    closing: CancellationToken,
) {
    listener::serve(node, listener::PortRole::Client, router, listener, closing).await;
    // A WebSocket outlives its HTTP connection, and still has to send its close frame.
    websockets.close();
    websockets.wait().await;
}
