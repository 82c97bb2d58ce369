//! `/v1/namespaces/{namespace}/watch`: the state of triggers and their changes, as server-sent events.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::response::sse::Event;
use proto::v1;
use rpc::RequestAudit;
use rpc::auth::caller::Caller;
use rpc::http::json::{Path, Query};
use rpc::http::{HttpState, Problem, sse};
use rpc::routes::queries::WatchTriggersQuery;

use super::TriggerHandler;
use super::http_list::{parse_dead_letter_filter, parse_filter, query_parameter_for_field};

/// Watches triggers.
pub(crate) async fn watch(
    State(api): State<HttpState<TriggerHandler>>,
    Path(namespace): Path<String>,
    Query(query): Query<WatchTriggersQuery>,
    (caller, audit): (Caller, RequestAudit),
    headers: HeaderMap,
) -> Result<Response, Problem> {
    api.handler.node.fairness().count_direct_call(&namespace);
    let last_event_id =
        headers.get("last-event-id").map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let filter = parse_filter(query.topic, query.state, (query.due_from, query.due_to), query.label)?;
    let dead_letter_filter =
        parse_dead_letter_filter(query.error_contains, query.error_group, query.died_from, query.died_to)?;
    let message = v1::WatchRequest {
        namespace,
        id: query.id.unwrap_or_default(),
        filter: Some(v1::TriggerFilter {
            blocked: query.blocked == Some(true),
            dead_letters: dead_letter_filter,
            ..filter
        }),
        cursor: last_event_id.filter(|id| !id.is_empty()).or(query.cursor).unwrap_or_default(),
    };
    audit.write_entry(&message).await;
    let prepared = api
        .handler
        .prepare_watch(message)
        .map_err(|error| Problem::from(error).with_renamed_fields(query_parameter_for_field))?;
    let permit = api.try_acquire_watch_permit(prepared.namespace(), &caller)?;
    // An old cursor makes the watch list the triggers again. It must not be rejected: an EventSource never reconnects
    // after a status other than 200.
    let prepared = prepared.without_stale_cursor().await;
    // An error event in the stream names this path.
    let path = format!("/v1/namespaces/{}/watch", prepared.namespace());
    // `None`: no separate first event precedes those of the stream.
    Ok(api.event_stream_response(path, None, permit.attach_to(prepared.start_stream()), to_event))
}

fn to_event(change: v1::WatchResponse) -> Event {
    // Each trigger that matches at the start is `listed`, and one `synced` event ends that list.
    let name = match change.kind() {
        v1::WatchEventKind::Listed => "listed",
        v1::WatchEventKind::Synced => "synced",
        v1::WatchEventKind::Changed => "changed",
        v1::WatchEventKind::Unspecified => "unspecified",
    };
    let event = sse::event(name, &protojson::to_http_json(&change).unwrap_or_default());
    if change.cursor.is_empty() { event } else { event.id(change.cursor) }
}
