//! `/v1/namespaces/{namespace}/watch`: triggers as they are and then every change, as server-sent events.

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
use super::http_list::{filter_of, of_query};

pub(crate) fn routes() -> OpenApiRouter<Api<TriggerHandler>> {
    OpenApiRouter::new().routes(routes!(watch))
}

/// What to watch: conditions that must all hold.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
struct Watched {
    /// Only this trigger.
    id: Option<String>,
    /// Only of this topic.
    topic: Option<String>,
    /// Only in this state, such as `scheduled`; may be given more than once.
    state: Vec<String>,
    /// Only due at or after this moment.
    #[param(format = DateTime)]
    due_from: Option<String>,
    /// Only due before this moment.
    #[param(format = DateTime)]
    due_to: Option<String>,
    /// Only with this label, as `KEY=VALUE`; may be given more than once.
    label: Vec<String>,
    /// Continue after this event, where Last-Event-ID cannot be sent.
    cursor: Option<String>,
}

/// Watches triggers.
///
/// Events are called `listed`, `synced` and `changed`, with a WatchResponse as data and the cursor as id: a browser that lost the
/// connection continues where it was. Whatever ends the stream from this side is told by an event `problem`, with a Problem as
/// data. A comment comes when nothing else has for a while (`limits.event_heartbeat`). With a cursor that is too old the
/// stream begins anew, with `listed` and `synced`.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/watch",
    tag = "triggers",
    operation_id = "watch_triggers",
    params(
        ("namespace" = String, Path, description = "Tenant.", example = "default"),
        ("Last-Event-ID" = Option<String>, Header, description = "Continue after this event."),
        Watched,
    ),
    responses(
        (status = 200, description = "Events.", body = ref("#/components/schemas/WatchResponse"), content_type = "text/event-stream"),
        (status = "default", description = "A problem.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn watch(
    State(api): State<Api<TriggerHandler>>,
    Path(namespace): Path<String>,
    Query(query): Query<Watched>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let resumed = headers.get("last-event-id").map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let filter = filter_of(query.topic, query.state, (query.due_from, query.due_to), query.label)?;
    let message = v1::WatchRequest {
        namespace,
        id: query.id.unwrap_or_default(),
        filter: Some(filter),
        cursor: resumed.filter(|id| !id.is_empty()).or(query.cursor).unwrap_or_default(),
    };
    let permit = api.watch_permit()?;
    let begun = api.handler.begin_watch(message).map_err(|error| Problem::from(error).with_fields(of_query))?;
    // An EventSource gives up for good after any other status than 200.
    let begun = begun.or_anew();
    let path = format!("/v1/namespaces/{}/watch", begun.namespace());
    Ok(api.events(path, None, permit.hold(begun.stream()), to_event))
}

fn to_event(change: v1::WatchResponse) -> Event {
    let name = match change.kind() {
        v1::WatchEventKind::Listed => "listed",
        v1::WatchEventKind::Synced => "synced",
        v1::WatchEventKind::Changed => "changed",
        v1::WatchEventKind::Unspecified => "unspecified",
    };
    let event = sse::event(name, &protojson::answer(&change).unwrap_or_default());
    if change.cursor.is_empty() { event } else { event.id(change.cursor) }
}
