//! `/v1/namespaces/{namespace}/gifts/{id}/watch`: a gift as it is and then every change, as server-sent events.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use futures::TryStreamExt;
use proto::gift::v1;
use rpc::auth::caller::Caller;
use rpc::http::json::{Path, Query};
use rpc::http::{Api, Problem, sse};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::GiftHandler;

pub(crate) fn routes() -> OpenApiRouter<Api<GiftHandler>> {
    OpenApiRouter::new().routes(routes!(watch))
}

/// Whose gift.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
struct AsSender {
    /// NOT_FOUND when the gift is another sender's. Left out: whoever's.
    #[param(example = "kim")]
    sender_id: Option<String>,
}

/// Watches a gift.
///
/// An event `gift` tells it as it is, and one every change, until it has ended; changes may be folded into the next one. The data is a
/// Gift, the id its version. A browser that lost the connection is told of the gift again only when it has changed, and with 204, after
/// which it asks no more, that it has ended. Whatever else ends the stream from this side is told by an event `problem`, with a Problem
/// as data. A comment comes when nothing else has for a while (`limits.event_heartbeat`).
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/gifts/{id}/watch",
    tag = "gifts",
    operation_id = "watch_gift",
    params(
        ("namespace" = String, Path, description = "Tenant.", example = "default"),
        ("id" = String, Path, description = "Which.", example = "gift-1"),
        ("Last-Event-ID" = Option<String>, Header, description = "The newest version that was seen."),
        AsSender,
    ),
    responses(
        (status = 200, description = "Events.", body = ref("#/components/schemas/Gift"), content_type = "text/event-stream"),
        (status = 204, description = "It has ended, and that was seen."),
        (status = "default", description = "A problem.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn watch(
    State(api): State<Api<GiftHandler>>,
    Path((namespace, gift_id)): Path<(String, String)>,
    Query(query): Query<AsSender>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let permit = api.watch_permit()?;
    let seen = headers.get("last-event-id").and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    let path = format!("/v1/namespaces/{namespace}/gifts/{gift_id}/watch");
    let mut message = v1::WatchGiftRequest { namespace, gift_id, sender_id: query.sender_id.unwrap_or_default() };
    caller.claim(&mut message.sender_id)?;
    let changes = api.handler.watch_gift(message).map_err(|error| Problem::from(error).with_fields(of_path))?;
    let (mut first, rest) = permit.start(changes.map_ok(|change| change.gift.unwrap_or_default())).await?;
    let already_seen = first.take_if(|gift| seen == Some(gift.version));
    if already_seen.is_some_and(|gift| gift.ended) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(api.events(path, first, rest, to_event))
}

/// The id of the gift is what the path calls the id.
fn of_path(field: &str) -> String {
    if field == "giftId" { "id".to_owned() } else { field.to_owned() }
}

fn to_event(gift: v1::Gift) -> Event {
    let data = protojson::answer(&gift).unwrap_or_default();
    Event::default().event("gift").id(gift.version.to_string()).data(data.to_string())
}
