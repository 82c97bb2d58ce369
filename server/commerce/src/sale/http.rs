//! Orders and places in a line, as they are and then every change: as server-sent events, and places also over WebSocket.

use std::time::Duration;

use axum::extract::State;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use node::error::Error;
use proto::sale::v1;
use rpc::auth::caller::Caller;
use rpc::authenticate::streams::cut_off;
use rpc::http::api::with_json;
use rpc::http::json::{Path, Query};
use rpc::http::{Api, LineToken, Problem, origins, socket};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{SaleHandler, Watched};

/// The id of the last event. EventSource opens every stream again that ends, and is then told to stop.
const LAST: &str = "last";
/// Clients have nothing to say over a WebSocket.
const INCOMING_BYTES_MAX: usize = 1_024;
/// Streams of a node that places cannot take: the business needs them while a line is full.
const STREAMS_RESERVED: usize = 100;

pub(crate) fn routes() -> OpenApiRouter<Api<SaleHandler>> {
    OpenApiRouter::new().routes(routes!(watch_order)).routes(routes!(watch_place)).routes(routes!(place_socket))
}

/// Whose place.
#[derive(Clone, Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
struct Whose {
    /// Of the place. No API key is needed then.
    token: Option<String>,
    /// Instead of a token.
    user_id: Option<String>,
    /// The position that was seen last: none is higher.
    seen: Option<u32>,
}

/// One thing that a stream tells.
struct Told {
    name: &'static str,
    data: Value,
    is_last: bool,
    /// The close frame that follows a problem on a WebSocket.
    close: Option<Message>,
}

impl Told {
    fn problem(error: Error, uri: &Uri) -> Told {
        let close = Some(socket::close_after(&error));
        Told { name: "problem", data: json!(Problem::from(error).about(uri.path(), "")), is_last: false, close }
    }

    fn into_messages(self) -> impl Stream<Item = Message> {
        let text = Message::text(json!({ self.name: self.data }).to_string());
        stream::iter(std::iter::once(text).chain(self.close))
    }
}

/// Watches an order.
///
/// An event `order` tells it as it is, and one every change, until it is FAILED or REFUNDED. An event `problem` says why a stream ends before.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/sales/{id}/orders/{order}/watch",
    tag = "sales",
    operation_id = "watch_order",
    params(
        ("namespace" = String, Path, description = "Tenant.", example = "default"),
        ("id" = String, Path, description = "Which sale.", example = "concert-7"),
        ("order" = String, Path, description = "Which order.", example = "order-1"),
    ),
    responses(
        (status = 200, description = "Events.", body = ref("#/components/schemas/Order"), content_type = "text/event-stream"),
        (status = 204, description = "It has ended, and that was seen."),
        (status = "default", description = "A problem.", body = Problem, content_type = "application/problem+json"),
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
    let orders = api.handler.orders(v1::WatchOrderRequest { namespace, sale_id, order_id })?;
    Ok(events(&api, &headers, begin(&api, "order", uri, orders).await?))
}

/// Watches a place in a line.
///
/// An event `place` tells it as it is, and one when it has changed, until it is over. An event `problem` says why a
/// stream ends before. 429: this node has no stream left, so poll.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/sales/{id}/line/watch",
    tag = "sales",
    operation_id = "watch_place",
    params(
        ("namespace" = String, Path, description = "Tenant.", example = "default"),
        ("id" = String, Path, description = "Which sale.", example = "concert-7"),
        Whose,
    ),
    responses(
        (status = 200, description = "Events.", body = ref("#/components/schemas/Place"), content_type = "text/event-stream"),
        (status = 204, description = "It has ended, and that was seen."),
        (status = "default", description = "A problem.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn watch_place(
    State(api): State<Api<SaleHandler>>,
    Path(sale): Path<(String, String)>,
    Query(whose): Query<Whose>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    Ok(events(&api, &headers, places(&api, &caller, sale, whose, uri, &headers).await?))
}

/// Watches a place in a line over WebSocket.
///
/// Each text message is `{"place": Place}` or, at the end, `{"problem": Problem}`: what `…/line/watch` tells. Pages must be of `api.allowed_origins`.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/sales/{id}/line/socket",
    tag = "sales",
    operation_id = "place_socket",
    params(
        ("namespace" = String, Path, description = "Tenant.", example = "default"),
        ("id" = String, Path, description = "Which sale.", example = "concert-7"),
        Whose,
    ),
    responses(
        (status = 101, description = "A WebSocket."),
        (status = "default", description = "A problem.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn place_socket(
    State(api): State<Api<SaleHandler>>,
    Path(sale): Path<(String, String)>,
    Query(whose): Query<Whose>,
    uri: Uri,
    headers: HeaderMap,
    caller: Caller,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let config = api.gateway.node.config();
    let upgrade =
        upgrade.map_err(|wrong| Problem::field("Upgrade", format!("expected a WebSocket handshake: {wrong}")))?;
    if !origins::is_allowed(&headers, &config.allowed_origins) {
        return Err(Problem::field("Origin", "expected a site of api.allowed_origins"));
    }
    let (mut told, heartbeat) =
        (places(&api, &caller, sale, whose, uri.clone(), &headers).await?, config.event_heartbeat);
    if let Some(revoked) = api.gateway.revocation(&caller) {
        told = cut_off(told, async move { Told::problem(revoked.await, &uri) }).boxed();
    }
    let upgrade = upgrade
        .read_buffer_size(INCOMING_BYTES_MAX)
        .max_frame_size(INCOMING_BYTES_MAX)
        .max_message_size(INCOMING_BYTES_MAX);
    let (messages, open) = (told.flat_map(Told::into_messages).boxed(), api.sockets.token());
    Ok(upgrade.on_upgrade(move |upgraded| async move {
        socket::serve(upgraded, messages, heartbeat).await;
        drop(open);
    }))
}

async fn places(
    api: &Api<SaleHandler>,
    caller: &Caller,
    (namespace, sale_id): (String, String),
    whose: Whose,
    uri: Uri,
    headers: &HeaderMap,
) -> Result<BoxStream<'static, Told>, Problem> {
    if api.watches.available_permits() <= STREAMS_RESERVED {
        let retry_after = Duration::from_secs(1);
        return Err(Error::Overloaded { what: "the number of watches over HTTP", retry_after }.into());
    }
    let token = LineToken::of(headers, &uri).0.or(whose.token).unwrap_or_default();
    let (mut user_id, seen) = (whose.user_id.unwrap_or_default(), whose.seen);
    caller.claim(&mut user_id)?;
    let places = api.handler.places(v1::WatchPlaceRequest { namespace, sale_id, token, user_id, seen })?;
    begin(api, "place", uri, places).await
}

/// Takes one of the node's streams. What is wrong from the beginning is an answer of its own.
async fn begin<T: Watched + prost::Name>(
    api: &Api<SaleHandler>,
    name: &'static str,
    uri: Uri,
    changes: impl Stream<Item = Result<T, Error>> + Send + 'static,
) -> Result<BoxStream<'static, Told>, Problem> {
    let permit = api.place_to_watch()?;
    let mut changes = Box::pin(changes);
    let first = changes.next().await.transpose()?;
    let told = stream::iter(first.map(Ok)).chain(changes).map(move |change| {
        // It lives as long as the stream does.
        let _ = &permit;
        match change {
            Ok(now) => {
                Told { name, data: protojson::answer(&now).unwrap_or_default(), is_last: now.is_last(), close: None }
            }
            Err(error) => Told::problem(error, &uri),
        }
    });
    Ok(told.boxed())
}

fn events(api: &Api<SaleHandler>, headers: &HeaderMap, told: BoxStream<'static, Told>) -> Response {
    if headers.get("last-event-id").is_some_and(|id| id == LAST) {
        return StatusCode::NO_CONTENT.into_response();
    }
    api.events(told.map(|told| {
        let event = with_json(Event::default().event(told.name), &told.data);
        Ok(if told.is_last { event.id(LAST) } else { event })
    }))
}
