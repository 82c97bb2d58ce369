//! `GET /v1/namespaces/{namespace}/triggers`: lists triggers, with a filter in the query string. This route is written
//! by hand, whereas most routes of unary calls are declared in the .proto files (see `rpc::calls`).

use axum::extract::State;
use input::time::restore_offset_plus;
use node::call::CallContext;
use node::validate::Violations;
use proto::v1;
use rpc::RequestAudit;
use rpc::auth::caller::Caller;
use rpc::auth::inspector_role;
use rpc::calls::AnyNodeHandler;
use rpc::http::exchange::RequestTimeout;
use rpc::http::json::{JsonResponse, Path, Query};
use rpc::http::{HttpState, Problem};
use rpc::routes::queries::ListTriggersQuery;
use serde_json::{Map, Value, json};

use super::TriggerHandler;

/// Builds the protocol's filter from query parameters.
pub(super) fn parse_filter(
    topic: Option<String>,
    states: Vec<String>,
    (due_from, due_to): (Option<String>, Option<String>),
    labels: Vec<String>,
) -> Result<v1::TriggerFilter, Problem> {
    let mut v = Violations::new();
    let mut label_map = Map::new();
    for label in labels {
        match label.split_once('=') {
            Some((key, value)) if !key.is_empty() => {
                let has_one_value = label_map.insert(key.to_owned(), value.into()).is_none_or(|first| first == value);
                v.require(has_one_value, "label", || {
                    format!("expected one value for the key {}, got two", node::validate::quote_value(key))
                });
            }
            _ => v.push("label", format!("expected KEY=VALUE, got {}", node::validate::quote_value(&label))),
        }
    }
    v.into_result(()).map_err(Problem::from)?;
    // Decoding the query string has turned the `+` of a UTC offset into a space.
    let filter = json!({
        "topic": topic,
        "states": states,
        "dueFrom": due_from.map(restore_offset_plus),
        "dueTo": due_to.map(restore_offset_plus),
        "labels": label_map,
    });
    let Value::Object(filter) = filter else { return Ok(v1::TriggerFilter::default()) };
    protojson::from_object(filter).map_err(|error| Problem::from(error).with_renamed_fields(query_parameter_for_field))
}

/// Builds the protocol's conditions on dead letters from query parameters. Returns `None` if none has a value.
/// `died_from` and `died_to` limit the time at which a trigger became a dead letter. `error_group` names a group of
/// similar errors, as `SummarizeDeadLetters` returns it.
pub(super) fn parse_dead_letter_filter(
    error_contains: Option<String>,
    error_group: Option<String>,
    died_from: Option<String>,
    died_to: Option<String>,
) -> Result<Option<v1::DeadLetterFilter>, Problem> {
    let from = died_from.map(restore_offset_plus);
    let to = died_to.map(restore_offset_plus);
    let fields = json!({ "errorContains": error_contains, "errorGroup": error_group, "diedFrom": from, "diedTo": to });
    let Value::Object(fields) = fields else { return Ok(None) };
    let filter: v1::DeadLetterFilter = protojson::from_object(fields)?;
    Ok(Some(filter).filter(|filter| *filter != v1::DeadLetterFilter::default()))
}

/// Returns the query parameter for a field of the filter.
pub(super) fn query_parameter_for_field(field: &str) -> String {
    let field = field.strip_prefix("filter.").unwrap_or(field);
    let field = field.strip_prefix("deadLetters.").unwrap_or(field);
    match field.split('[').next().unwrap_or_default() {
        "labels" => field.replacen("labels", "label", 1),
        "states" => field.replacen("states", "state", 1),
        _ => field.to_owned(),
    }
}

/// Lists triggers.
pub(crate) async fn list(
    State(api): State<HttpState<TriggerHandler>>,
    (caller, audit): (Caller, RequestAudit),
    request_timeout: RequestTimeout,
    Path(namespace): Path<String>,
    Query(query): Query<ListTriggersQuery>,
) -> Result<JsonResponse, Problem> {
    api.handler.node.fairness().count_direct_call(&namespace);
    let filter = parse_filter(query.topic, query.state, (query.due_from, query.due_to), query.label)?;
    let namespace = Violations::run_checks(|v| v.check_namespace_or_default("namespace", namespace))?;
    let dead_letters =
        parse_dead_letter_filter(query.error_contains, query.error_group, query.died_from, query.died_to)?;
    // This request only serves to parse `order` as the JSON API would.
    let request_with_order: v1::ListRequest =
        protojson::from_object(Map::from_iter([("order".to_owned(), json!(query.order))]))?;
    let message = v1::ListRequest {
        namespace: namespace.clone(),
        filter: Some(v1::TriggerFilter { blocked: query.blocked == Some(true), dead_letters, ..filter }),
        order: request_with_order.order,
        with_total: query.with_total == Some(true),
        with_history: query.with_history == Some(true),
        running: query.running == Some(true),
        retrying: query.retrying == Some(true),
        page_size: query.page_size.unwrap_or_default(),
        page_token: query.page_token.unwrap_or_default(),
    };
    audit.write_entry(&message).await;
    inspector_role::check_list_request(&caller, &message)?;
    let handler = api.handler.clone();
    let key_id = caller.key_id();
    let handle = move |message: v1::ListRequest, call: CallContext| {
        let call = call.with_api_key_id(key_id);
        let reader = handler.node.reader(&namespace, call);
        let list = Box::pin(async move { handler.handle_on_any_node(&namespace, message, call).await });
        call.spawn_with_deadline(reader.run(list))
    };
    // The metrics count this call under the name of the gRPC method, "List".
    let mut page = api
        .answer_within_deadline("List", request_timeout, message, handle)
        .await
        .map_err(|problem| problem.with_renamed_fields(query_parameter_for_field))?;
    inspector_role::restrict_triggers(&caller, &mut page.triggers);
    JsonResponse::from_message(&page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_the_names_of_the_query() {
        assert_eq!(query_parameter_for_field("filter.dueFrom"), "dueFrom");
        assert_eq!(query_parameter_for_field("filter.labels[\"k\"]"), "label[\"k\"]");
        assert_eq!(query_parameter_for_field("pageSize"), "pageSize");
    }

    #[test]
    fn a_filter_accepts_short_names() {
        let due = (Some("2027-02-13T15:00:00Z".to_owned()), None);
        let filter = parse_filter(None, vec!["scheduled".to_owned()], due, vec!["shop=jongno".to_owned()]);
        let filter = filter.expect("read");
        assert!(filter.states().eq([v1::TriggerState::Scheduled]) && filter.due_from.is_some());
        assert_eq!(filter.labels["shop"], "jongno");
        for (state, label, field) in [("soon", "a=b", "state[0]"), ("fired", "a", "label")] {
            let problem = parse_filter(None, vec![state.to_owned()], (None, None), vec![label.to_owned()]);
            assert_eq!(problem.expect_err(field).field_errors()[0].field, field);
        }
    }
}
