//! The handlers of the scheduler's calls. [`Scheduling`] composes them. They know further businesses only through
//! [`node::extension`].
//!
//! # Invariants
//!
//! - A handler validates a request and resolves its local times before it proposes a command, so apply needs neither.
//! - A call that creates triggers or stores a payload goes through `node::admission`, which checks topics and quotas
//!   and encrypts payloads.
//!
//! # Modules, in reading order
//!
//! - [`convert`]: validates requests and turns them into commands, and turns deliveries into messages.
//! - [`triggers`]: schedules, changes, lists and watches triggers and dead letters.
//! - `restarts`: lets RESTART replace a job whose retry is due.
//! - `descendants`: lets a call that stops a parent wait until its descendants are stopped.
//! - [`executors`]: delivers work over streams and polls, and takes outcomes.
//! - `topics`: settings, pauses and backlogs of topics and namespaces.
//! - `bulk`: changes to all triggers that match a filter.
//! - `campaigns`: the progress of the triggers that share a label.
//! - [`series`]: recurring schedules and their calendars.
//! - `verdict`: judges whether the work of the next 24 hours will be on time.
//! - `zone_moves`: reschedules triggers after an update of the time zone data; `scan_pace` slows its scans.
//! - [`unblocking`]: advances the virtual clock of tests by one millisecond, so that a trigger fires once it is
//!   unblocked.
//! - `alerts`: schedules the node's alerts as triggers.
//! - `failing`: finds the triggers that keep failing, and raises their alert.

mod alerts;
mod bulk;
mod campaigns;
pub mod convert;
mod descendants;
pub mod executors;
mod failing;
mod restarts;
mod scan_pace;
pub mod series;
mod topics;
pub mod triggers;
pub mod unblocking;
mod verdict;
mod zone_moves;

use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use futures::future::{self, BoxFuture};
use futures::{FutureExt, StreamExt, TryStreamExt};
use node::Node;
use node::fairness::Pool;
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;
use prost::Message;
use proto::v1::executor_service_server::ExecutorServiceServer;
use proto::v1::scheduler_service_server::SchedulerServiceServer;
use rpc::calls::{CallHandler, Handler};
use rpc::grpc::bidi_stream_router;
use rpc::http::HttpState;
use rpc::{routes, with_gzip};
use tonic::service::RoutesBuilder;

use alerts::AlertHandler;
use bulk::BulkHandler;
use executors::ExecutorHandler;
use series::SeriesHandler;
use topics::TopicHandler;
pub use topics::warnings::topic_warnings;
use triggers::TriggerHandler;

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
        alerts::register_queries(node);
        campaigns::register_queries(node);
        series::register_queries(node);
        topics::register_queries(node);
        triggers::register_queries(node);
        verdict::register_queries(node);
        // Each open Wait call, which waits for a trigger to end, holds one permit.
        let wait_permits = Pool::new(node.fairness(), node.config().wait_calls_max);
        let triggers = TriggerHandler { node: node.clone(), wait_permits };
        Scheduling {
            executors: ExecutorHandler::new(node.clone(), triggers.clone()),
            topics: TopicHandler { node: node.clone(), topic_change_lock: Arc::default() },
            bulk: BulkHandler::new(node.clone()),
            series: SeriesHandler { node: node.clone() },
            alerts: AlertHandler { node: node.clone(), triggers: triggers.clone() },
            triggers,
        }
    }

    /// Returns the tasks that must run for as long as the node serves.
    pub fn background_tasks(&self) -> Vec<BoxFuture<'static, ()>> {
        let node = &self.series.node;
        let mut tasks = vec![alerts::run(self.alerts.clone()).boxed()];
        tasks.push(topics::activity::run_sampling(node.clone()).boxed());
        tasks.push(verdict::metrics_refresh_task(node).boxed());
        let scan_pace = scan_pace::ScanPace::default();
        tasks.push(failing::run_search(node.clone(), scan_pace.clone()).boxed());
        tasks.push(failing::run_alerts(node.clone()).boxed());
        for partition in node.partitions() {
            tasks.push(zone_moves::run(node.clone(), partition.clone(), scan_pace.clone()).boxed());
            if node.clock().is_virtual() {
                tasks.push(unblocking::advance_clock_for_unblocked(node.clone(), partition.clone()).boxed());
            }
            tasks.push(series::run_timers(node.clone(), partition.clone()).boxed());
            // Copies changed calendars from partition 0, and moves the timers of the series that use them.
            tasks.push(series::follow_calendars(node.clone(), partition.clone()).boxed());
        }
        tasks
    }

    /// Writes the metrics that are read at scrape time. `led_replicas` has the partitions that the node leads.
    pub fn write_metrics<'a>(
        page: &'a mut MetricsPage,
        node: &'a Node,
        led_replicas: &'a [Replica],
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            topics::delivery_metrics::write_metrics(page, node).await;
            topics::metrics::write_metrics(page, node).await;
            series::write_metrics(page, led_replicas, node.default_lateness_targets());
            verdict::write_metrics(page, node).await;
        })
    }

    /// Returns the handlers of the *declared* calls: those whose routes are generated from the .proto files.
    pub fn calls(&self) -> Vec<Arc<CallHandler>> {
        [self.triggers.calls(), self.topics.calls(), self.bulk.calls(), self.series.calls(), self.alerts.calls()]
            .concat()
    }

    /// Adds the gRPC methods that are not declared: the watch of triggers, batches and the unary calls of executors.
    pub fn add_undeclared_grpc_methods(&self, routes: &mut RoutesBuilder) {
        let size = self.triggers.node.config().message_bytes_max;
        routes.add_service(with_gzip!(SchedulerServiceServer::new(self.triggers.clone()), size));
        routes.add_service(with_gzip!(ExecutorServiceServer::new(self.executors.clone()), size));
    }

    /// Returns the routes of the methods whose callers send a stream.
    pub fn client_streaming_routes(&self) -> Router {
        let triggers = self.triggers.clone();
        let executors = self.executors.clone();
        let schedule = bidi_stream_router("/bosingak.v1.SchedulerService/ScheduleStream", move |request| {
            let responses =
                triggers.open_schedule_stream(request).map_ok(|response| Bytes::from(response.encode_to_vec()));
            future::ok(responses.boxed())
        });
        schedule.merge(bidi_stream_router("/bosingak.v1.ExecutorService/Work", move |request| {
            executors.clone().open_stream(request)
        }))
    }

    /// Returns the HTTP routes that are not declared.
    pub fn handwritten_http_routes(&self, api: &HttpState) -> Router {
        let triggers = api.with_handler(&self.triggers);
        let executors = api.with_handler(&self.executors);
        routes::LIST_TRIGGERS
            .router(triggers::http_list::list, &triggers)
            .merge(routes::WATCH_TRIGGERS.router(triggers::http_watch::watch, &triggers))
            .merge(routes::BATCH_SCHEDULE.router(triggers::http_batch::schedule, &triggers))
            .merge(routes::BATCH_CANCEL.router(triggers::http_batch::cancel, &triggers))
            .merge(routes::POLL_WORK.router(executors::http::poll, &executors))
            .merge(routes::EXTEND_LEASES.router(executors::http::extend, &executors))
            .merge(routes::COMPLETE_WORK.router(executors::http::complete, &executors))
    }
}
