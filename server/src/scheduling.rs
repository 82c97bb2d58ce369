//! The handlers of the scheduler's calls.

use std::sync::Arc;

use axum::Router;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::v1::executor_service_server::ExecutorServiceServer;
use proto::v1::scheduler_service_server::SchedulerServiceServer;
use tonic::service::RoutesBuilder;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use crate::alerts::send::AlertHandler;
use crate::bulk::BulkHandler;
use crate::calls::{Handler, Served};
use crate::http::Api;
use crate::node::Node;
use crate::series::SeriesHandler;
use crate::services::executors::ExecutorHandler;
use crate::services::topic_calls::TopicHandler;
use crate::services::triggers::TriggerHandler;
use crate::with_gzip;

/// All handlers of the scheduler on one node.
pub struct Scheduling {
    triggers: TriggerHandler,
    executors: ExecutorHandler,
    topics: TopicHandler,
    bulk: BulkHandler,
    series: SeriesHandler,
    alerts: AlertHandler,
}

impl Scheduling {
    pub fn new(node: &Node) -> Scheduling {
        let triggers = TriggerHandler { node: node.clone() };
        Scheduling {
            executors: ExecutorHandler { node: node.clone(), triggers: triggers.clone() },
            topics: TopicHandler { node: node.clone(), topic_change: Arc::default() },
            bulk: BulkHandler { node: node.clone(), slots: Default::default() },
            series: SeriesHandler { node: node.clone() },
            alerts: AlertHandler { node: node.clone(), triggers: triggers.clone() },
            triggers,
        }
    }

    /// Returns the tasks that must run for as long as the node serves.
    pub fn tasks(&self) -> Vec<BoxFuture<'static, ()>> {
        let (node, mut tasks) = (&self.series.node, vec![crate::alerts::send::run(self.alerts.clone()).boxed()]);
        for partition in node.partitions() {
            tasks.push(crate::zone_moves::run(node.clone(), partition.clone()).boxed());
            tasks.push(crate::series::run(node.clone(), partition.clone()).boxed());
        }
        tasks
    }

    /// Returns the declared calls.
    pub(crate) fn calls(&self) -> Vec<Arc<Served>> {
        [self.triggers.calls(), self.topics.calls(), self.bulk.calls(), self.series.calls(), self.alerts.calls()]
            .concat()
    }

    /// Adds the gRPC methods that are not declared: streams, batches and the calls of executors.
    pub fn add_grpc(&self, routes: &mut RoutesBuilder) {
        let size = self.triggers.node.config().message_bytes_max;
        routes.add_service(with_gzip!(SchedulerServiceServer::new(self.triggers.clone()), size));
        routes.add_service(with_gzip!(ExecutorServiceServer::new(self.executors.clone()), size));
    }

    /// Returns the HTTP routes that are not declared.
    pub(crate) fn http(&self, api: &Api) -> Router {
        let triggers: OpenApiRouter = trigger_routes().with_state(api.with(&self.triggers));
        triggers.merge(crate::http::work::routes().with_state(api.with(&self.executors))).into()
    }

    /// Describes the routes of [`http`](Self::http).
    pub fn document() -> OpenApi {
        trigger_routes().into_openapi().merge_from(crate::http::work::routes().into_openapi())
    }
}

fn trigger_routes() -> OpenApiRouter<Api<TriggerHandler>> {
    crate::http::triggers::routes().merge(crate::http::watch::routes())
}
