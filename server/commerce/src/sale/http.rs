//! Watches of orders and of places in a line, as server-sent events. Places can also be watched over WebSocket.

use axum::extract::State;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, StreamExt, stream};
use node::error::Error;
use proto::sale::v1;
use rpc::auth::caller::Caller;
use rpc::authenticate::streams::end_with;
use rpc::http::json::{Path, Query};
use rpc::http::sse::StartedWatch;
use rpc::http::{Api, Problem, WaitingLineToken, origins, socket, sse};
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::SaleHandler;
use crate::watch::WatchedRecord;

/// The id of the last event. EventSource reconnects with this id when the stream ends, and gets 204, which stops it.
const LAST_EVENT_ID: &str = "last";
/// The limit for incoming WebSocket messages. Clients do not need to send any.
const INCOMING_BYTES_MAX: usize = 1_024;
/// The number of a node's watches that places cannot use, so that back ends can still watch while a line is full.
const STREAMS_RESERVED: usize = 100;

pub(crate) fn routes() -> OpenApiRouter<Api<SaleHandler>> {
    OpenApiRouter::new().routes(routes!(watch_order)).routes(routes!(watch_place)).routes(routes!(place_socket))
}

/// The query parameters that identify a place.
#[derive(Clone, Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
struct PlaceQuery {
    /// The token of the place. With it, no API key is needed.
    token: Option<String>,
    /// The id of the user, instead of a token.
    user_id: Option<String>,
    /// The last position that the client has seen. No higher position is reported.
    seen: Option<u32>,
}

/// Watches an order.
///
/// Sends an `order` event with the current state, and one after each change until the order is FAILED, REFUNDED, or
/// CANCELLED with nothing to refund. If the stream ends earlier, a `problem` event gives the reason.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/sales/{id}/orders/{order}/watch",
    tag = "sales",
    operation_id = "watch_order",
    params(
        ("namespace" = String, Path, description = "The namespace (tenant).", example = "default"),
        ("id" = String, Path, description = "The id of the sale.", example = "concert-7"),
        ("order" = String, Path, description = "The id of the order.", example = "order-1"),
    ),
    responses(
        (status = 200, description = "A stream of events.", body = ref("#/components/schemas/Order"), content_type = "text/event-stream"),
        (status = 204, description = "The client has already received the last event."),
        (status = "default", description = "An error.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn watch_order(
    State(api): State<Api<SaleHandler>>,
    Path((namespace, sale_id, order_id)): Path<(String, String, String)>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    api.handler.check_buyer(&caller, &sale_id, &order_id).await?;
    let orders = api.handler.watch_order(v1::WatchOrderRequest { namespace, sale_id, order_id })?;
    let started = api.watch_permit()?.start(orders).await?;
    Ok(event_response(&api, "order", &uri, &headers, started))
}

/// Watches a place in a line.
///
/// Sends a `place` event with the current state, and one after each change until the place has ended. If the stream
/// ends earlier, a `problem` event gives the reason. Status 429 means that this node has too many open streams: poll
/// instead.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/sales/{id}/line/watch",
    tag = "sales",
    operation_id = "watch_place",
    params(
        ("namespace" = String, Path, description = "The namespace (tenant).", example = "default"),
        ("id" = String, Path, description = "The id of the sale.", example = "concert-7"),
        PlaceQuery,
    ),
    responses(
        (status = 200, description = "A stream of events.", body = ref("#/components/schemas/Place"), content_type = "text/event-stream"),
        (status = 204, description = "The client has already received the last event."),
        (status = "default", description = "An error.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn watch_place(
    State(api): State<Api<SaleHandler>>,
    Path(sale): Path<(String, String)>,
    Query(query): Query<PlaceQuery>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let started = start_place_watch(&api, &caller, sale, query, &uri, &headers).await?;
    Ok(event_response(&api, "place", &uri, &headers, started))
}

/// Watches a place in a line over WebSocket.
///
/// Each text message is `{"place": Place}` or, at the end, `{"problem": Problem}`, with the same data as the events of
/// `…/line/watch`. A web page of another site must be listed in `api.allowed_origins`.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/sales/{id}/line/socket",
    tag = "sales",
    operation_id = "place_socket",
    params(
        ("namespace" = String, Path, description = "The namespace (tenant).", example = "default"),
        ("id" = String, Path, description = "The id of the sale.", example = "concert-7"),
        PlaceQuery,
    ),
    responses(
        (status = 101, description = "The connection is now a WebSocket."),
        (status = "default", description = "An error.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn place_socket(
    State(api): State<Api<SaleHandler>>,
    Path(sale): Path<(String, String)>,
    Query(query): Query<PlaceQuery>,
    uri: Uri,
    headers: HeaderMap,
    caller: Caller,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let config = api.gateway.node.config();
    let upgrade = upgrade
        .map_err(|rejection| Problem::field("Upgrade", format!("expected a WebSocket handshake: {rejection}")))?;
    if !origins::is_allowed(&headers, &config.allowed_origins) {
        return Err(Problem::field("Origin", "expected a site that is listed in api.allowed_origins"));
    }
    let (first, rest) = start_place_watch(&api, &caller, sale, query, &uri, &headers).await?;
    let mut changes = stream::iter(first.map(Ok)).chain(rest).boxed();
    if let Some(revoked) = api.gateway.revocation(&caller) {
        changes = end_with(changes, revoked.map(Err)).boxed();
    }
    let messages = changes.flat_map(move |change| stream::iter(to_messages(change, &uri))).boxed();
    let upgrade = upgrade
        .read_buffer_size(INCOMING_BYTES_MAX)
        .max_frame_size(INCOMING_BYTES_MAX)
        .max_message_size(INCOMING_BYTES_MAX);
    let heartbeat = config.event_heartbeat;
    let socket_guard = api.sockets.token();
    Ok(upgrade.on_upgrade(move |upgraded| async move {
        socket::serve(upgraded, messages, heartbeat).await;
        drop(socket_guard);
    }))
}

async fn start_place_watch(
    api: &Api<SaleHandler>,
    caller: &Caller,
    (namespace, sale_id): (String, String),
    query: PlaceQuery,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<StartedWatch<v1::Place>, Problem> {
    if api.watches.available_permits() <= STREAMS_RESERVED {
        return Err(sse::too_many_watches());
    }
    let token = WaitingLineToken::of(headers, uri).0.or(query.token).unwrap_or_default();
    let mut user_id = query.user_id.unwrap_or_default();
    let seen = query.seen;
    caller.bind_user_id(&mut user_id)?;
    let places = api.handler.watch_place(v1::WatchPlaceRequest { namespace, sale_id, token, user_id, seen })?;
    api.watch_permit()?.start(places).await
}

/// Returns the WebSocket messages for one change. A problem is followed by a close frame.
fn to_messages(change: Result<v1::Place, Error>, uri: &Uri) -> Vec<Message> {
    match change {
        Ok(place) => {
            vec![Message::text(json!({ "place": protojson::response(&place).unwrap_or_default() }).to_string())]
        }
        Err(error) => {
            let close = socket::close_frame_for(&error);
            vec![
                Message::text(json!({ "problem": Problem::from(error).for_request(uri.path(), "") }).to_string()),
                close,
            ]
        }
    }
}

/// Responds with events called `name`, or with 204 if the client has already received the last one.
fn event_response<T: WatchedRecord + prost::Name>(
    api: &Api<SaleHandler>,
    name: &'static str,
    uri: &Uri,
    headers: &HeaderMap,
    (first, rest): StartedWatch<T>,
) -> Response {
    if headers.get("last-event-id").is_some_and(|id| id == LAST_EVENT_ID) {
        return StatusCode::NO_CONTENT.into_response();
    }
    api.events(uri.path().to_owned(), first, rest, move |record| {
        let event = sse::event(name, &protojson::response(&record).unwrap_or_default());
        if record.is_last() { event.id(LAST_EVENT_ID) } else { event }
    })
}
