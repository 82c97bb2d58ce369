//! `/v1/namespaces/{namespace}/batch`: schedules or cancels many triggers in one call.
//!
//! These routes are written by hand instead of declared in the .proto file (see `rpc::calls`), because each item has
//! its own partition, and its own response or error. A [`Problem`] is an error in the form `application/problem+json`.

use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use node::call::CallContext;
use node::error::Error;
use node::validate::Violations;
use node::wire::trace::TraceParent;
use prost::Name;
use proto::v1;
use protojson::Error as JsonError;
use rpc::RequestAudit;
use rpc::auth::caller::Caller;
use rpc::http::exchange::{REQUEST_ID_HEADER, RequestTimeout};
use rpc::http::json::{JsonBody, JsonResponse, Path, fill_or_match_path_parameter};
use rpc::http::{HttpState, Problem};
use serde_json::json;

use super::TriggerHandler;

/// Schedules up to 1,000 triggers.
pub(crate) async fn schedule(
    State(api): State<HttpState<TriggerHandler>>,
    (caller, audit): (Caller, RequestAudit),
    timeout: RequestTimeout,
    uri: Uri,
    headers: HeaderMap,
    Path(namespace): Path<String>,
    body: JsonBody,
) -> Result<JsonResponse, Problem> {
    use v1::batch_schedule_result::Result as ItemResult;
    let parsed_items = read_items::<v1::BatchScheduleRequest, v1::ScheduleRequest>(&body, &uri)?;
    let (items, problems) = check_items(parsed_items, &caller, namespace, |item| &mut item.namespace)?;
    let message = v1::BatchScheduleRequest { items };
    // The audit entry also counts the invalid items, which are missing from `message`.
    audit.write_batch_entry(&message, problems.iter().flatten().count()).await;
    message.items.iter().try_for_each(|item| caller.check_may_schedule(item))?;
    message.items.iter().for_each(|item| api.handler.node.fairness().count_direct_call(&item.namespace));
    let mut results = Vec::new();
    if !message.items.is_empty() {
        let key_id = caller.key_id();
        let trace = TraceParent::from_headers(&headers);
        let handle = async |message, call: CallContext| {
            api.handler.schedule_batch(message, call.with_api_key_id(key_id).with_trace(trace)).await
        };
        results = api.answer_within_deadline("BatchSchedule", timeout, message, handle).await?.results;
    }
    let results = results.into_iter().map(|item| match item.result {
        Some(ItemResult::Ok(response)) => Ok(response),
        Some(ItemResult::Error(status)) => Err(status.into()),
        None => Err(missing_result_problem()),
    });
    write_results(problems, results, &uri, &headers)
}

/// Cancels up to 1,000 triggers.
pub(crate) async fn cancel(
    State(api): State<HttpState<TriggerHandler>>,
    (caller, audit): (Caller, RequestAudit),
    timeout: RequestTimeout,
    uri: Uri,
    headers: HeaderMap,
    Path(namespace): Path<String>,
    body: JsonBody,
) -> Result<JsonResponse, Problem> {
    use v1::batch_cancel_result::Result as ItemResult;
    let parsed_items = read_items::<v1::BatchCancelRequest, v1::CancelRequest>(&body, &uri)?;
    let (items, problems) = check_items(parsed_items, &caller, namespace, |item| &mut item.namespace)?;
    let message = v1::BatchCancelRequest { items };
    audit.write_batch_entry(&message, problems.iter().flatten().count()).await;
    message.items.iter().for_each(|item| api.handler.node.fairness().count_direct_call(&item.namespace));
    let mut results = Vec::new();
    if !message.items.is_empty() {
        let handle = async |message, call: CallContext| {
            api.handler.cancel_batch(message, call.with_api_key_id(caller.key_id())).await
        };
        results = api.answer_within_deadline("BatchCancel", timeout, message, handle).await?.results;
    }
    let results = results.into_iter().map(|item| match item.result {
        Some(ItemResult::Ok(response)) => Ok(response),
        Some(ItemResult::Error(status)) => Err(status.into()),
        None => Err(missing_result_problem()),
    });
    write_results(problems, results, &uri, &headers)
}

/// Reads the batch request `B`, whose items have the type `I`. An item that cannot be read does not fail the others.
fn read_items<B: Name, I: Name + Default>(body: &JsonBody, uri: &Uri) -> Result<Vec<Result<I, JsonError>>, Problem> {
    if uri.query().is_some_and(|query| !query.is_empty()) {
        return Err(Problem::invalid_field("query", "expected no query parameters: put the fields into each item"));
    }
    let items = protojson::parse_batch_items::<B, I>(&body.0)?;
    Violations::run_checks(|v| v.check_batch_size("items", items.len()))?;
    Ok(items)
}

/// Gives each item the namespace of the path. Returns the valid items, and for every item its problem if it has one.
fn check_items<I>(
    parsed_items: Vec<Result<I, JsonError>>,
    caller: &Caller,
    namespace: String,
    namespace_of: fn(&mut I) -> &mut String,
) -> Result<(Vec<I>, Vec<Option<Problem>>), Problem> {
    let namespace = Violations::run_checks(|v| v.check_namespace_or_default("namespace", namespace))?;
    caller.check_namespace_access(&namespace)?;
    let mut items = Vec::with_capacity(parsed_items.len());
    let mut problems = Vec::with_capacity(parsed_items.len());
    for item in parsed_items {
        let checked = item.map_err(Problem::from).and_then(|mut item| {
            fill_or_match_path_parameter(namespace_of(&mut item), &namespace, "namespace")?;
            items.push(item);
            Ok(())
        });
        problems.push(checked.err());
    }
    Ok((items, problems))
}

/// Writes the response. `results` has one entry for each `None` in `problems`.
fn write_results<R: Name>(
    problems: Vec<Option<Problem>>,
    mut results: impl Iterator<Item = Result<R, Problem>>,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<JsonResponse, Problem> {
    let request_id = headers.get(REQUEST_ID_HEADER).and_then(|id| id.to_str().ok()).unwrap_or_default();
    let mut body = br#"{"results":["#.to_vec();
    for (index, problem) in problems.into_iter().enumerate() {
        if index > 0 {
            body.push(b',');
        }
        let result = match problem {
            Some(problem) => Err(problem),
            None => results
                .next()
                .unwrap_or_else(|| Err(missing_result_problem()))
                .map_err(|failure| failure.with_renamed_fields(strip_item_path)),
        };
        match result {
            Ok(response) => {
                body.extend_from_slice(br#"{"response":"#);
                protojson::write_http_json(&response, &mut body)?;
                body.push(b'}');
            }
            Err(problem) => {
                let entry = json!({ "problem": problem.with_path_and_request_id(uri.path(), request_id) });
                body.extend_from_slice(entry.to_string().as_bytes());
            }
        }
    }
    body.extend_from_slice(b"]}");
    Ok(JsonResponse(body))
}

/// Returns the name that a field has in the single call: `topic` for `items[3].topic`.
fn strip_item_path(field: &str) -> String {
    field.strip_prefix("items[").and_then(|rest| rest.split_once("].")).map_or(field, |(_, name)| name).to_owned()
}

fn missing_result_problem() -> Problem {
    Error::OutcomeUnknown { reason: "no result for this item".into() }.into()
}
