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
use scheduling::Scheduling;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::RoutesBuilder;
use tonic_health::pb::health_server::HealthServer;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use crate::admin::{self, AdminHandler, ReplicaMover};
use crate::{admin_port, reflection};

/// Returns all routes of the client port, behind authentication. `sockets` tracks the open WebSockets.
pub(crate) fn router(
    node: &Node,
    scheduling: &Scheduling,
    commerce: &Commerce,
    metrics: PrometheusHandle,
    sockets: TaskTracker,
) -> Router {
    admin::executors::serve(node);
    let admin = AdminHandler {
        node: node.clone(),
        fences: commerce.fences(),
        mover: ReplicaMover::new(node, &scheduling.calls()),
    };
    let calls = [scheduling.calls(), commerce.calls(), admin.calls()].concat();
    let gateway = Gateway::new(node.clone(), commerce.customers(), calls);

    // The health service needs no API key, so its requests get a small size limit.
    let bytes_max = node.config().message_bytes_max;
    let small_bytes_max = gzip::SMALL_BYTES_MAX;
    let mut routes = RoutesBuilder::default();
    scheduling.add_grpc(&mut routes);
    routes
        .add_service(with_gzip!(HealthServer::new(admin.clone()), small_bytes_max))
        .add_service(with_gzip!(RecoveryServiceServer::new(admin.clone()), bytes_max))
        .add_service(with_gzip!(ClusterServiceServer::new(admin.clone()), bytes_max));

    let api = http::Api::new(gateway.clone(), sockets);
    let clock_routes: OpenApiRouter = admin::http::routes().with_state(api.with(&admin));
    let handwritten_routes = scheduling.http(&api).merge(commerce.http(&api)).merge(clock_routes);
    let all_routes = routes
        .routes()
        .into_axum_router()
        .merge(reflection::router())
        .merge(grpc::router(&gateway))
        .merge(rpc::forwarded::router(&gateway))
        .merge(admin::identity_route(node))
        .merge(scheduling.stream_routes())
        .merge(commerce.grpc())
        .merge(http::router(api, handwritten_routes, document, commerce.pages()))
        .merge(console::router(gateway.clone()))
        .merge(admin_port::client_router(node.clone(), metrics))
        .fallback(http::fallback);
    // CORS is outermost: a browser sends its preflight request without a key, and must be able to read a rejection.
    http::allow_origins(rpc::authenticate::authenticate(all_routes, gateway), &node.config().allowed_origins)
}

pub(crate) fn document() -> OpenApi {
    http::document([Scheduling::document(), Commerce::document(), admin::http::routes().into_openapi()])
}

/// Serves clients until `closing`, then finishes the calls in flight.
pub async fn serve(
    node: Node,
    router: Router,
    listener: TcpListener,
    sockets: TaskTracker,
    closing: CancellationToken,
) {
    listener::serve(node, listener::PortRole::Client, router, listener, closing).await;
    // A WebSocket outlives its HTTP connection, and still has to send its close frame.
    sockets.close();
    sockets.wait().await;
}

#[cfg(test)]
mod tests {
    use axum::http::Method;
    use proto::calls::CALLS;
    use rpc::auth::http_routes::{ROUTES, is_open, method_of};

    /// Fails if an HTTP route is added without the gRPC method whose roles apply to it.
    #[test]
    fn every_documented_route_has_a_method_or_is_open() {
        let document = serde_json::to_value(super::document()).expect("JSON");
        let mut calls = 0;
        for (path, item) in document["paths"].as_object().expect("paths") {
            for verb in item.as_object().expect("an item").keys().map(|verb| verb.to_uppercase()) {
                let verb = Method::from_bytes(verb.as_bytes()).expect("a verb");
                assert!(is_open(path) || method_of(&verb, path).is_some(), "{verb} {path}");
                calls += 1;
            }
        }
        let declared = CALLS.iter().filter(|call| !call.verb.is_empty()).count();
        assert_eq!(calls, ROUTES.len() + declared + 2, "one that is not there is listed");
        let pool = protojson::describe("bosingak.v1.Trigger").expect("described").parent_pool().clone();
        for (_, _, path) in ROUTES {
            let (service, name) = path[1..].split_once('/').expect("a method");
            assert!(pool.get_service_by_name(service).expect(path).methods().any(|method| method.name() == name));
        }
    }
}
