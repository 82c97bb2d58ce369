//! `/v1/namespaces/{namespace}/gifts/{id}/watch`: the state of a gift and its changes, as server-sent events.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use proto::gift::v1;
use rpc::auth::caller::Caller;
use rpc::http::json::{Path, Query};
use rpc::http::{HttpState, Problem};
use rpc::routes::queries::WatchGiftQuery;

use super::GiftHandler;

/// Watches a gift.
pub(crate) async fn watch(
    State(api): State<HttpState<GiftHandler>>,
    Path((namespace, gift_id)): Path<(String, String)>,
    Query(query): Query<WatchGiftQuery>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let seen_version = headers.get("last-event-id").and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    let path_for_errors = format!("/v1/namespaces/{namespace}/gifts/{gift_id}/watch");
    let sender_id = query.sender_id.unwrap_or_default();
    let mut message = v1::WatchGiftRequest { namespace: namespace.clone(), gift_id, sender_id };
    // A signed-in user may only watch the gifts that they have sent.
    caller.fill_or_check_user_id(&mut message.sender_id)?;
    let changes = api
        .handler
        .watch_gift(&caller, message)
        .map_err(|error| Problem::from(error).with_renamed_fields(path_field_name))?;
    let permit = api.try_acquire_watch_permit(&namespace, &caller)?;
    // Wait for the gift's current state before responding, so that an early error becomes an HTTP error.
    let (mut first, rest) = permit.await_first_item(changes).await?;
    let already_seen = first.take_if(|gift| seen_version == Some(gift.version));
    // A browser reconnects whenever the stream closes. Status 204 stops that, once it has seen the final state.
    if already_seen.is_some_and(|gift| gift.ended) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(api.event_stream_response(path_for_errors, first, rest, to_event))
}

/// Renames the field `giftId` to `id`, as in the path.
fn path_field_name(field: &str) -> String {
    if field == "giftId" { "id".to_owned() } else { field.to_owned() }
}

fn to_event(gift: v1::Gift) -> Event {
    let data = protojson::to_http_json(&gift).unwrap_or_default();
    Event::default().event("gift").id(gift.version.to_string()).data(data.to_string())
}
