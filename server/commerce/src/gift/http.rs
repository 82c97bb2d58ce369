//! `/v1/namespaces/{namespace}/gifts/{id}/watch`: the state of a gift and its changes, as server-sent events.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use proto::gift::v1;
use rpc::auth::caller::Caller;
use rpc::http::json::{Path, Query};
use rpc::http::{Api, Problem};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::GiftHandler;

pub(crate) fn routes() -> OpenApiRouter<Api<GiftHandler>> {
    OpenApiRouter::new().routes(routes!(watch))
}

/// The query parameters of a watch.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
struct WatchQuery {
    /// If set, the gift of any other sender is NOT_FOUND.
    #[param(example = "kim")]
    sender_id: Option<String>,
}

/// Watches a gift.
///
/// Sends a `gift` event with the current state, and one after each change until the gift has ended. Several changes may
/// be merged into one event. The data is a Gift, and the event id is its version. A browser that reconnects gets the
/// gift again only if it has changed. If it has already seen the ended gift, it gets 204 and stops reconnecting. If the
/// server ends the stream for another reason, it sends a `problem` event with a Problem as data. An idle stream gets a
/// comment as a heartbeat (`limits.event_heartbeat`).
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/gifts/{id}/watch",
    tag = "gifts",
    operation_id = "watch_gift",
    params(
        ("namespace" = String, Path, description = "The namespace (tenant).", example = "default"),
        ("id" = String, Path, description = "The id of the gift.", example = "gift-1"),
        ("Last-Event-ID" = Option<String>, Header, description = "The last version that the client has seen."),
        WatchQuery,
    ),
    responses(
        (status = 200, description = "A stream of events.", body = ref("#/components/schemas/Gift"), content_type = "text/event-stream"),
        (status = 204, description = "The client has already received the last event."),
        (status = "default", description = "An error.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn watch(
    State(api): State<Api<GiftHandler>>,
    Path((namespace, gift_id)): Path<(String, String)>,
    Query(query): Query<WatchQuery>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let permit = api.watch_permit()?;
    let seen_version = headers.get("last-event-id").and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    let path = format!("/v1/namespaces/{namespace}/gifts/{gift_id}/watch");
    let mut message = v1::WatchGiftRequest { namespace, gift_id, sender_id: query.sender_id.unwrap_or_default() };
    caller.bind_user_id(&mut message.sender_id)?;
    let changes = api.handler.watch_gift(message).map_err(|error| Problem::from(error).with_fields(path_field_name))?;
    let (mut first, rest) = permit.start(changes).await?;
    let already_seen = first.take_if(|gift| seen_version == Some(gift.version));
    if already_seen.is_some_and(|gift| gift.ended) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(api.events(path, first, rest, to_event))
}

/// Renames the field `giftId` to `id`, as in the path.
fn path_field_name(field: &str) -> String {
    if field == "giftId" { "id".to_owned() } else { field.to_owned() }
}

fn to_event(gift: v1::Gift) -> Event {
    let data = protojson::response(&gift).unwrap_or_default();
    Event::default().event("gift").id(gift.version.to_string()).data(data.to_string())
}
