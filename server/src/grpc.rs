//! The client port: every gRPC service, health and reflection, and HTTP/JSON beside them.

use metrics_exporter_prometheus::PrometheusHandle;
use proto::admin::v1::cluster_service_server::ClusterServiceServer;
use proto::admin::v1::recovery_service_server::RecoveryServiceServer;
use proto::gift::v1::gift_service_server::GiftServiceServer;
use proto::sale::v1::sale_service_server::SaleServiceServer;
use proto::v1::executor_service_server::ExecutorServiceServer;
use proto::v1::scheduler_service_server::SchedulerServiceServer;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::codec::CompressionEncoding;
use tonic::service::RoutesBuilder;
use tonic_health::pb::health_server::HealthServer;

use crate::services::Services;
use crate::{accept, admin, calls, gzip, http, reflection};

/// Lets a generated service accept gzip. The size limit applies before and after decompression.
macro_rules! with_gzip {
    ($service:expr, $bytes_max:expr) => {
        $service.accept_compressed(CompressionEncoding::Gzip).max_decoding_message_size($bytes_max)
    };
}

/// Serves clients until `closing`, then finishes the calls under way.
pub async fn serve(services: Services, listener: TcpListener, metrics: PrometheusHandle, closing: CancellationToken) {
    let node = services.node.clone();
    let size = node.config().message_bytes_max;
    // Users and callers without a key can reach the services that get this limit. Their requests hold only ids.
    let small = gzip::SMALL_BYTES_MAX;
    let mut routes = RoutesBuilder::default();
    routes
        .add_service(with_gzip!(HealthServer::new(services.clone()), small))
        .add_service(with_gzip!(SchedulerServiceServer::new(services.clone()), size))
        .add_service(with_gzip!(ExecutorServiceServer::new(services.clone()), size))
        .add_service(with_gzip!(RecoveryServiceServer::new(services.clone()), size))
        .add_service(with_gzip!(GiftServiceServer::new(services.clone()), small))
        .add_service(with_gzip!(SaleServiceServer::new(services.clone()), small))
        .add_service(with_gzip!(ClusterServiceServer::new(services.clone()), size));
    // Many tools know only the older version.
    match (reflection::builder().build_v1(), reflection::builder().build_v1alpha()) {
        (Ok(v1), Ok(v1alpha)) => {
            routes.add_service(with_gzip!(v1, small)).add_service(with_gzip!(v1alpha, small));
        }
        (Err(error), _) | (_, Err(error)) => tracing::error!(%error, "reflection is off"),
    }
    let sockets = TaskTracker::new();
    let merged = routes
        .routes()
        .into_axum_router()
        .merge(calls::router(&services))
        .merge(http::router(services.clone(), sockets.clone()))
        .merge(admin::client_router(node.clone(), metrics))
        .fallback(http::fallback);
    let merged = crate::keys::authenticate(merged, services);
    // Around the keys: a browser asks for leave without one, and has to be able to read a refusal.
    let merged = http::allow_origins(merged, &node.config().allowed_origins);
    tokio::select! {
        () = accept::serve(node.clone(), accept::Role::Client, merged, listener, closing) => {}
        () = node.keys().keep_reading() => {}
    }
    // A WebSocket outlives its HTTP connection, and still has to send its close frame.
    sockets.close();
    sockets.wait().await;
}
