//! The HTTP routes whose handlers are written by hand: streams, batches, the calls of executors, and a few others.
//!
//! Each route stands for a gRPC method. The method decides who may use the route, and its messages and its comment
//! describe the route in the OpenAPI document. All other calls declare their routes in the .proto files.

pub mod queries;

use axum::Router;
use axum::handler::Handler;
use axum::routing::{get, post};
use utoipa::IntoParams;
use utoipa::openapi::path::Parameter;

use RouteStyle::{LongRunning, RequestInBody, RequestInQuery, ServerSentEvents, ServerSentRecords, WebSocket};
use queries::{ListTriggersQuery, WatchGiftQuery, WatchPlaceQuery, WatchTriggersQuery};

/// An HTTP route with a handwritten handler.
pub struct Route {
    pub style: RouteStyle,
    pub operation_id: &'static str,
    /// The path, with its parameters in braces.
    pub path: &'static str,
    /// The gRPC method, as `/package.Service/Method`.
    pub grpc_method: &'static str,
    /// Whether the OpenAPI document offers the header `Last-Event-ID`, with which a client resumes a stream.
    pub is_resumable: bool,
    pub query_parameters: fn() -> Vec<Parameter>,
}

/// The way in which a route carries the messages of its gRPC method.
pub enum RouteStyle {
    /// The request is in the query, and the response is JSON.
    RequestInQuery,
    /// The request and the response are JSON bodies.
    RequestInBody,
    /// Like `RequestInBody`, but the call timeout does not apply.
    LongRunning,
    /// Each response is a server-sent event.
    ServerSentEvents,
    /// The record in the first field of each response is a server-sent event. A client that reconnects after the last
    /// event gets the status 204.
    ServerSentRecords,
    WebSocket,
}

pub const LIST_TRIGGERS: Route =
    route(RequestInQuery, "list_triggers", "/v1/namespaces/{namespace}/triggers", "/bosingak.v1.SchedulerService/List")
        .with_query::<ListTriggersQuery>();
pub const WATCH_TRIGGERS: Route = route(
    ServerSentEvents,
    "watch_triggers",
    "/v1/namespaces/{namespace}/watch",
    "/bosingak.v1.SchedulerService/Watch",
)
.with_query::<WatchTriggersQuery>()
.resumable();
pub const BATCH_SCHEDULE: Route = route(
    RequestInBody,
    "batch_schedule_triggers",
    "/v1/namespaces/{namespace}/batch/schedule",
    "/bosingak.v1.SchedulerService/BatchSchedule",
);
pub const BATCH_CANCEL: Route = route(
    RequestInBody,
    "batch_cancel_triggers",
    "/v1/namespaces/{namespace}/batch/cancel",
    "/bosingak.v1.SchedulerService/BatchCancel",
);
pub const ADVANCE_CLOCK: Route =
    route(LongRunning, "advance_clock", "/v1/clock/advance", "/bosingak.admin.v1.ClusterService/AdvanceClock");
pub const POLL_WORK: Route =
    route(LongRunning, "poll_work", "/v1/namespaces/{namespace}/work/poll", "/bosingak.v1.ExecutorService/Poll");
pub const COMPLETE_WORK: Route = route(
    RequestInBody,
    "complete_work",
    "/v1/namespaces/{namespace}/work/complete",
    "/bosingak.v1.ExecutorService/Complete",
);
pub const EXTEND_LEASES: Route = route(
    RequestInBody,
    "extend_work",
    "/v1/namespaces/{namespace}/work/extend",
    "/bosingak.v1.ExecutorService/ExtendLeases",
);
pub const WATCH_GIFT: Route = route(
    ServerSentRecords,
    "watch_gift",
    "/v1/namespaces/{namespace}/gifts/{id}/watch",
    "/bosingak.gift.v1.GiftService/WatchGift",
)
.with_query::<WatchGiftQuery>()
.resumable();
pub const WATCH_ORDER: Route = route(
    ServerSentRecords,
    "watch_order",
    "/v1/namespaces/{namespace}/sales/{id}/orders/{order}/watch",
    "/bosingak.sale.v1.SaleService/WatchOrder",
);
/// Watches a user's place in the waiting line of a sale.
pub const WATCH_PLACE_IN_LINE: Route = route(
    ServerSentRecords,
    "watch_place",
    "/v1/namespaces/{namespace}/sales/{id}/line/watch",
    "/bosingak.sale.v1.SaleService/WatchPlace",
)
.with_query::<WatchPlaceQuery>();
pub const WATCH_PLACE_SOCKET: Route = Route {
    style: WebSocket,
    operation_id: "place_socket",
    path: "/v1/namespaces/{namespace}/sales/{id}/line/socket",
    ..WATCH_PLACE_IN_LINE
};

pub(crate) const ROUTES: &[Route] = &[
    LIST_TRIGGERS,
    WATCH_TRIGGERS,
    BATCH_SCHEDULE,
    BATCH_CANCEL,
    ADVANCE_CLOCK,
    POLL_WORK,
    COMPLETE_WORK,
    EXTEND_LEASES,
    WATCH_GIFT,
    WATCH_ORDER,
    WATCH_PLACE_IN_LINE,
    WATCH_PLACE_SOCKET,
];

const fn route(style: RouteStyle, operation_id: &'static str, path: &'static str, method: &'static str) -> Route {
    Route { style, operation_id, path, grpc_method: method, is_resumable: false, query_parameters: Vec::new }
}

impl Route {
    const fn with_query<Q: IntoParams>(self) -> Route {
        Route { query_parameters: || Q::into_params(|| None), ..self }
    }

    const fn resumable(self) -> Route {
        Route { is_resumable: true, ..self }
    }

    pub fn has_body(&self) -> bool {
        matches!(self.style, RequestInBody | LongRunning)
    }

    pub fn http_method(&self) -> &'static str {
        if self.has_body() { "POST" } else { "GET" }
    }

    /// Returns a router that answers this route with `handler`.
    pub fn router<T: 'static, S: Clone + Send + Sync + 'static>(
        &self,
        handler: impl Handler<T, S>,
        state: &S,
    ) -> Router {
        let handler = if self.has_body() { post(handler) } else { get(handler) };
        Router::new().route(self.path, handler).with_state(state.clone())
    }
}
