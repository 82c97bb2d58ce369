//! Watches of orders and of places in a waiting line, as server-sent events. Places can also be watched over WebSocket.

use axum::extract::State;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, StreamExt, stream};
use node::error::Error;
use proto::sale::v1;
use rpc::auth::caller::Caller;
use rpc::authenticate::streams::end_early_with_item;
use rpc::http::json::{Path, Query};
use rpc::http::sse::FirstStateAndChanges;
use rpc::http::{HttpState, Problem, WaitingLineToken, origins, socket, sse};
use rpc::routes::queries::WatchPlaceQuery;
use serde_json::json;

use super::SaleHandler;
use crate::watch::WatchedRecord;

/// The id of a stream's final event. EventSource reconnects with this id when the stream ends, and gets 204, which
/// stops it.
const FINAL_EVENT_ID: &str = "last";
/// The limit for incoming WebSocket messages. Clients do not need to send any.
const INCOMING_BYTES_MAX: usize = 1_024;

/// Watches an order.
pub(crate) async fn watch_order(
    State(api): State<HttpState<SaleHandler>>,
    Path((namespace, sale_id, order_id)): Path<(String, String, String)>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    api.handler.reject_other_users_order(&caller, &sale_id, &order_id).await?;
    let orders = api.handler.watch_order(v1::WatchOrderRequest { namespace: namespace.clone(), sale_id, order_id })?;
    let started = api.try_acquire_watch_permit(&namespace, &caller)?.await_first_item(orders).await?;
    Ok(event_response(&api, "order", &uri, &headers, started))
}

/// Watches a place in a line.
pub(crate) async fn watch_place(
    State(api): State<HttpState<SaleHandler>>,
    Path(namespace_and_sale): Path<(String, String)>,
    Query(query): Query<WatchPlaceQuery>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let started = start_place_watch(&api, &caller, namespace_and_sale, query, &uri, &headers).await?;
    Ok(event_response(&api, "place", &uri, &headers, started))
}

pub(crate) async fn watch_place_over_websocket(
    State(api): State<HttpState<SaleHandler>>,
    Path(namespace_and_sale): Path<(String, String)>,
    Query(query): Query<WatchPlaceQuery>,
    uri: Uri,
    headers: HeaderMap,
    caller: Caller,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let config = api.gateway.node.config();
    let upgrade = upgrade.map_err(|rejection| {
        Problem::invalid_field("Upgrade", format!("expected a WebSocket handshake: {rejection}"))
    })?;
    if !origins::is_allowed(&headers, &config.allowed_origins) {
        return Err(Problem::invalid_field("Origin", "expected a site that is listed in api.allowed_origins"));
    }
    let (first, rest) = start_place_watch(&api, &caller, namespace_and_sale, query, &uri, &headers).await?;
    let mut changes = stream::iter(first.map(Ok)).chain(rest).boxed();
    if let Some(revoked) = api.gateway.watch_revocation(&caller) {
        changes = end_early_with_item(changes, revoked.map(Err)).boxed();
    }
    let messages = changes.flat_map(move |change| stream::iter(to_messages(change, &uri))).boxed();
    let upgrade = upgrade
        .read_buffer_size(INCOMING_BYTES_MAX)
        .max_frame_size(INCOMING_BYTES_MAX)
        .max_message_size(INCOMING_BYTES_MAX);
    let heartbeat = config.sse_heartbeat_interval;
    let socket_guard = api.websocket_tasks.token();
    Ok(upgrade.on_upgrade(move |upgraded| async move {
        socket::serve(upgraded, messages, heartbeat).await;
        drop(socket_guard);
    }))
}

async fn start_place_watch(
    api: &HttpState<SaleHandler>,
    caller: &Caller,
    (namespace, sale_id): (String, String),
    query: WatchPlaceQuery,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<FirstStateAndChanges<v1::Place>, Problem> {
    // Before the place's rate limit is charged, because a rejected user needs that limit to poll.
    let permit = api.try_acquire_waiting_user_permit(&namespace)?;
    let token = WaitingLineToken::from_header_or_query(headers, uri).0.or(query.token).unwrap_or_default();
    let mut user_id = query.user_id.unwrap_or_default();
    // The last position in the line that the client saw. It keeps the reported position from moving backward.
    let seen_position = query.seen;
    caller.fill_or_check_user_id(&mut user_id)?;
    let places =
        api.handler.watch_place(v1::WatchPlaceRequest { namespace, sale_id, token, user_id, seen: seen_position })?;
    permit.await_first_item(places).await
}

/// Returns the WebSocket messages for one change. An error is followed by a close frame.
fn to_messages(change: Result<v1::Place, Error>, uri: &Uri) -> Vec<Message> {
    match change {
        Ok(place) => {
            vec![Message::text(json!({ "place": protojson::to_http_json(&place).unwrap_or_default() }).to_string())]
        }
        Err(error) => {
            let close = socket::close_frame_for(&error);
            vec![
                Message::text(
                    // The problem is sent without a request id.
                    json!({ "problem": Problem::from(error).with_path_and_request_id(uri.path(), "") }).to_string(),
                ),
                close,
            ]
        }
    }
}

/// Responds with events called `name`, or with 204 if the client has already received the last one.
fn event_response<T: WatchedRecord + prost::Name>(
    api: &HttpState<SaleHandler>,
    name: &'static str,
    uri: &Uri,
    headers: &HeaderMap,
    (first, rest): FirstStateAndChanges<T>,
) -> Response {
    if headers.get("last-event-id").is_some_and(|id| id == FINAL_EVENT_ID) {
        return StatusCode::NO_CONTENT.into_response();
    }
    api.event_stream_response(uri.path().to_owned(), first, rest, move |record| {
        let event = sse::event(name, &protojson::to_http_json(&record).unwrap_or_default());
        if record.is_final() { event.id(FINAL_EVENT_ID) } else { event }
    })
}
