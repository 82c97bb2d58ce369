//! `/v1/namespaces/{namespace}/watch`: the state of triggers and their changes, as server-sent events.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::response::sse::Event;
use proto::v1;
use rpc::http::json::{Path, Query};
use rpc::http::{Api, Problem, sse};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::TriggerHandler;
use super::http_list::{parameter_name, parse_dead_letter_filter, parse_filter};

pub(crate) fn routes() -> OpenApiRouter<Api<TriggerHandler>> {
    OpenApiRouter::new().routes(routes!(watch))
}

/// The filter and the cursor. A trigger must match all conditions.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
struct WatchParams {
    /// Only the trigger with this id.
    id: Option<String>,
    /// Only triggers of this topic.
    topic: Option<String>,
    /// Only triggers in this state, such as `scheduled`. May be repeated.
    state: Vec<String>,
    /// Only triggers that are due at or after this time.
    #[param(format = DateTime)]
    due_from: Option<String>,
    /// Only triggers that are due before this time.
    #[param(format = DateTime)]
    due_to: Option<String>,
    /// Only triggers with this label, as `KEY=VALUE`. May be repeated.
    label: Vec<String>,
    /// Only triggers that wait for dependencies, children or a slot of their concurrency key.
    blocked: Option<bool>,
    /// Only dead letters whose error contains this text, in upper or lower case.
    error_contains: Option<String>,
    /// Only dead letters whose error is in this group of the dead letter summary.
    error_group: Option<String>,
    /// Only dead letters that were dead-lettered at or after this time.
    #[param(format = DateTime)]
    died_from: Option<String>,
    /// Only dead letters that were dead-lettered before this time.
    #[param(format = DateTime)]
    died_to: Option<String>,
    /// Resume after the event with this id. For clients that cannot send Last-Event-ID.
    cursor: Option<String>,
}

/// Watches triggers.
///
/// Sends the events `listed`, `synced` and `changed`. The data is a WatchResponse, and the event id is the cursor, so a
/// browser that reconnects resumes where it stopped. If the cursor is too old, the stream starts again with `listed`
/// and `synced`. If the server ends the stream, it sends a `problem` event with a Problem as data. An idle stream gets
/// a comment as a heartbeat (`limits.event_heartbeat`).
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/watch",
    tag = "triggers",
    operation_id = "watch_triggers",
    params(
        ("namespace" = String, Path, description = "The namespace (tenant).", example = "default"),
        ("Last-Event-ID" = Option<String>, Header, description = "Resume after the event with this id."),
        WatchParams,
    ),
    responses(
        (status = 200, description = "A stream of events.", body = ref("#/components/schemas/WatchResponse"), content_type = "text/event-stream"),
        (status = "default", description = "An error.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn watch(
    State(api): State<Api<TriggerHandler>>,
    Path(namespace): Path<String>,
    Query(query): Query<WatchParams>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let last_event_id =
        headers.get("last-event-id").map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let filter = parse_filter(query.topic, query.state, (query.due_from, query.due_to), query.label)?;
    let dead_letters =
        parse_dead_letter_filter(query.error_contains, query.error_group, query.died_from, query.died_to)?;
    let message = v1::WatchRequest {
        namespace,
        id: query.id.unwrap_or_default(),
        filter: Some(v1::TriggerFilter { blocked: query.blocked == Some(true), dead_letters, ..filter }),
        cursor: last_event_id.filter(|id| !id.is_empty()).or(query.cursor).unwrap_or_default(),
    };
    let permit = api.watch_permit()?;
    let prepared =
        api.handler.prepare_watch(message).map_err(|error| Problem::from(error).with_fields(parameter_name))?;
    // Do not reject an old cursor: an EventSource never reconnects after a status other than 200.
    let prepared = prepared.without_stale_cursor().await;
    let path = format!("/v1/namespaces/{}/watch", prepared.namespace());
    Ok(api.events(path, None, permit.hold(prepared.stream()), to_event))
}

fn to_event(change: v1::WatchResponse) -> Event {
    let name = match change.kind() {
        v1::WatchEventKind::Listed => "listed",
        v1::WatchEventKind::Synced => "synced",
        v1::WatchEventKind::Changed => "changed",
        v1::WatchEventKind::Unspecified => "unspecified",
    };
    let event = sse::event(name, &protojson::response(&change).unwrap_or_default());
    if change.cursor.is_empty() { event } else { event.id(change.cursor) }
}
