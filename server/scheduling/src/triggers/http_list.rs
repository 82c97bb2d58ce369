//! `/v1/namespaces/{namespace}/triggers`, listed by conditions in the query. All else that is done with triggers is declared.

use axum::Json as Answer;
use axum::extract::State;
use input::time::with_plus;
use node::validate::Violations;
use proto::v1;
use rpc::calls::Anywhere;
use rpc::http::exchange::Deadline;
use rpc::http::json::{Path, Query};
use rpc::http::{Api, Problem};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::TriggerHandler;

pub(crate) fn routes() -> OpenApiRouter<Api<TriggerHandler>> {
    OpenApiRouter::new().routes(routes!(list))
}

/// Which triggers: conditions that must all hold.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
struct Which {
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
    /// 1 to 1,000; 100 when left out.
    page_size: Option<u32>,
    /// From the previous page.
    page_token: Option<String>,
}

/// A filter of the protocol, out of a query.
pub(super) fn filter_of(
    topic: Option<String>,
    states: Vec<String>,
    due: (Option<String>, Option<String>),
    labels: Vec<String>,
) -> Result<v1::TriggerFilter, Problem> {
    let mut v = Violations::new();
    let mut found = Map::new();
    for label in labels {
        match label.split_once('=') {
            Some((key, value)) if !key.is_empty() => drop(found.insert(key.to_owned(), value.into())),
            _ => v.push("label", format!("expected KEY=VALUE, got {label:?}")),
        }
    }
    v.finish(()).map_err(Problem::from)?;
    let filter = json!({ "topic": topic, "states": states, "dueFrom": due.0.map(with_plus), "dueTo": due.1.map(with_plus), "labels": found });
    let Value::Object(filter) = filter else { return Ok(v1::TriggerFilter::default()) };
    protojson::message(filter).map_err(|wrong| Problem::from(wrong).with_fields(of_query))
}

/// Fields of a filter as they are called in a query.
pub(super) fn of_query(field: &str) -> String {
    let field = field.strip_prefix("filter.").unwrap_or(field);
    match field.split('[').next().unwrap_or_default() {
        "labels" => field.replacen("labels", "label", 1),
        "states" => field.replacen("states", "state", 1),
        _ => field.to_owned(),
    }
}

/// Lists triggers.
///
/// In order of partition, topic, priority, due. What a page says of one partition was so at one moment; the next page may be of a
/// later one.
#[utoipa::path(
    get,
    path = "/v1/namespaces/{namespace}/triggers",
    tag = "triggers",
    operation_id = "list_triggers",
    params(("namespace" = String, Path, description = "Tenant.", example = "default"), Which, Deadline),
    responses(
        (status = 200, description = "A page.", body = ref("#/components/schemas/ListResponse")),
        (status = "default", description = "A problem.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn list(
    State(api): State<Api<TriggerHandler>>,
    deadline: Deadline,
    Path(namespace): Path<String>,
    Query(query): Query<Which>,
) -> Result<Answer<Value>, Problem> {
    let filter = filter_of(query.topic, query.state, (query.due_from, query.due_to), query.label)?;
    let mut v = Violations::new();
    let namespace = v.namespace("namespace", namespace);
    v.finish(())?;
    let message = v1::ListRequest {
        namespace: namespace.clone(),
        filter: Some(filter),
        page_size: query.page_size.unwrap_or_default(),
        page_token: query.page_token.unwrap_or_default(),
    };
    let call = async |message, call| api.handler.anywhere(&namespace, message, call).await;
    let page = api.call("List", deadline, message, call).await.map_err(|problem| problem.with_fields(of_query))?;
    Ok(Answer(protojson::answer(&page)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_called_as_in_the_query() {
        assert_eq!(of_query("filter.dueFrom"), "dueFrom");
        assert_eq!(of_query("filter.labels[\"k\"]"), "label[\"k\"]");
        assert_eq!(of_query("pageSize"), "pageSize");
    }

    #[test]
    fn a_filter_has_the_names_of_people() {
        let due = (Some("2027-02-13T15:00:00Z".to_owned()), None);
        let filter = filter_of(None, vec!["scheduled".to_owned()], due, vec!["shop=jongno".to_owned()]);
        let filter = filter.expect("read");
        assert!(filter.states().eq([v1::TriggerState::Scheduled]) && filter.due_from.is_some());
        assert_eq!(filter.labels["shop"], "jongno");
        for (state, label, field) in [("soon", "a=b", "state[0]"), ("fired", "a", "label")] {
            let problem = filter_of(None, vec![state.to_owned()], (None, None), vec![label.to_owned()]);
            assert_eq!(problem.expect_err(field).errors()[0].field, field);
        }
    }
}
