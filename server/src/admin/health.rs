//! The service `grpc.health.v1.Health`. The implementation in tonic-health is not used: it ends the watch of an unknown
//! service name, and does not end watches at shutdown.
//!
//! Other nodes do not use this service. They probe the client port through [`peer_probe_route`].

use std::time::Duration;

use futures::{FutureExt, future, stream};
use node::Node;
use node::concurrent::spawn;
use node::error::Error;
use node::health::forwarding::{self, NodeIdentity};
use node::leadership::canary;
use node::partition::Partition;
use rpc::calls::MessageStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::AdminHandler;

/// How often a watch checks the status.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

#[tonic::async_trait]
impl Health for AdminHandler {
    type WatchStream = MessageStream<HealthCheckResponse>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        match serving_status(&self.node, &request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found("there is no such service")),
            status => Ok(Response::new(HealthCheckResponse { status: status.into() })),
        }
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (events, stream) = mpsc::channel(4);
        spawn(send_status_changes(self.node.clone(), request.into_inner().service, events));
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

/// Returns the route that answers the probes of other nodes. On the wire, a stream of one message is a unary response.
pub(crate) fn peer_probe_route(node: &Node) -> axum::Router {
    let identity = NodeIdentity::of(node);
    rpc::grpc::server_streaming_router(forwarding::IDENTIFY_PATH, move |_, ()| {
        future::ok(stream::iter([Ok(identity.clone())])).boxed()
    })
}

async fn send_status_changes(
    node: Node,
    service: String,
    events: mpsc::Sender<Result<HealthCheckResponse, Status>>,
) -> Option<()> {
    let mut last_sent = None;
    let mut is_stopping = false;
    while !events.is_closed() {
        let status = serving_status(&node, &service);
        if last_sent.replace(status) != Some(status) {
            events.send(Ok(HealthCheckResponse { status: status.into() })).await.ok()?;
        }
        if is_stopping {
            return events.send(Err(Error::ShuttingDown.into())).await.ok();
        }
        is_stopping = tokio::time::timeout(WATCH_INTERVAL, node.lifecycle().wait_until_stopping()).await.is_ok();
    }
    None
}

fn serving_status(node: &Node, service: &str) -> ServingStatus {
    let is_serving = match service {
        // The empty name means the whole server. A liveness probe must not restart a drained node, and an operator has
        // to reach it.
        "" | "bosingak.admin.v1.ClusterService" => Some(true),
        "bosingak.v1.ExecutorService" => {
            let can_deliver = node.has_caught_up() && node.partitions().iter().any(Partition::has_confirmed_leader);
            // A node wants calls unless it is drained or shutting down.
            Some(can_deliver && node.is_neither_drained_nor_stopping() && node.fitness().is_fit())
        }
        // For the other services, the node is available if load balancers should send calls to it.
        name if protojson::DESCRIPTOR_POOL.get_service_by_name(name).is_some() => Some(node.is_available()),
        name => canary_health(node, name),
    };
    match is_serving {
        None => ServingStatus::ServiceUnknown,
        Some(true) if !node.lifecycle().is_shutting_down() => ServingStatus::Serving,
        Some(_) => ServingStatus::NotServing,
    }
}

/// Returns whether the canaries are on time. If the service name is the canaries' topic, this checks all partitions;
/// with the suffix `.N`, only partition N. Returns `None` for any other name, or if canaries are off.
///
/// They have separate names because an overdue canary should alert an operator, not restart the process or redirect
/// clients.
fn canary_health(node: &Node, name: &str) -> Option<bool> {
    node.config().canary_interval?;
    match name.strip_prefix(canary::TOPIC)? {
        "" => Some(node.overdue_canaries().is_empty()),
        number => Some(node.partition(number.strip_prefix('.')?.parse().ok()?).ok()?.canary_age_if_overdue().is_none()),
    }
}
