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
use tonic::service::RoutesBuilder;
use tonic_health::pb::health_server::HealthServer;

use crate::services::Services;
use crate::{accept, admin, calls, http};

/// Serves clients until `closing`, then finishes the calls under way.
pub async fn serve(services: Services, listener: TcpListener, metrics: PrometheusHandle, closing: CancellationToken) {
    let node = services.node.clone();
    let size = node.config().message_bytes_max;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let mut routes = RoutesBuilder::default();
    routes
        .add_service(HealthServer::new(services.clone()))
        .add_service(SchedulerServiceServer::new(services.clone()).max_decoding_message_size(size))
        .add_service(ExecutorServiceServer::new(services.clone()).max_decoding_message_size(size))
        .add_service(RecoveryServiceServer::new(services.clone()))
        .add_service(GiftServiceServer::new(services.clone()))
        .add_service(SaleServiceServer::new(services.clone()))
        .add_service(ClusterServiceServer::new(services.clone()));
    // Many tools know only the older version.
    match (reflection().build_v1(), reflection().build_v1alpha()) {
        (Ok(v1), Ok(v1alpha)) => {
            routes.add_service(v1).add_service(v1alpha);
        }
        (Err(error), _) | (_, Err(error)) => tracing::error!(%error, "reflection is off"),
    }
    let merged = routes
        .routes()
        .into_axum_router()
        .merge(calls::router(&services))
        .merge(http::router(services.clone()))
        .merge(admin::metrics_router(node.clone(), metrics))
        .fallback(http::fallback);
    let merged = crate::keys::authenticate(merged, services);
    // Around the keys: a browser asks for leave without one, and has to be able to read a refusal.
    let merged = http::allow_origins(merged, &node.config().allowed_origins);
    tokio::select! {
        () = accept::serve(node.clone(), merged, listener, closing) => {}
        () = node.keys().keep_reading() => {}
    }
}
