//! `/v1/namespaces/{namespace}/work`: the unary calls of executors. Texts such as `"Complete"` name the gRPC method
//! under which the metrics count a call.
//!
//! Their routes are written by hand, because a poll may exceed the call timeout, and all three check the topics of the
//! caller's API key.

use axum::extract::State;
use axum::http::Uri;
use futures::FutureExt;
use node::validate::Violations;
use proto::v1;
use rpc::auth::caller::Caller;
use rpc::http::exchange::RequestTimeout;
use rpc::http::json::{JsonBody, JsonResponse, Path, fill_or_match_path_parameter};
use rpc::http::{HttpState, Problem};
use serde_json::json;

use super::ExecutorHandler;

/// Polls for work.
pub(crate) async fn poll(
    State(api): State<HttpState<ExecutorHandler>>,
    caller: Caller,
    Path(namespace): Path<String>,
    body: JsonBody,
) -> Result<JsonResponse, Problem> {
    let mut message: v1::PollRequest = body.parse_message()?;
    fill_or_match_path_parameter(&mut message.namespace, &namespace, "namespace")?;
    caller.check_subscription_access(api.gateway.node.extension().topics(), &namespace, &message.topics)?;
    // End the poll if the caller loses its rights while it waits. The gateway, which checks, limits and audits all
    // calls, returns `None` for a caller that cannot lose them.
    let revoked = api.gateway.watch_revocation(&caller).unwrap_or_else(|| std::future::pending().boxed());
    let response = tokio::select! {
        biased;
        error = revoked => Err(error),
        response = api.handler.long_poll(message) => response,
    };
    JsonResponse::from_message(&response?)
}

/// Renews leases.
pub(crate) async fn extend(
    State(api): State<HttpState<ExecutorHandler>>,
    caller: Caller,
    timeout: RequestTimeout,
    Path(namespace): Path<String>,
    body: JsonBody,
) -> Result<JsonResponse, Problem> {
    let mut message: v1::ExtendLeasesRequest = body.parse_message()?;
    fill_or_match_path_parameter(&mut message.namespace, &namespace, "namespace")?;
    let handle = async |message, call| api.handler.renew_leases(message, &caller, call).await;
    JsonResponse::from_message(&api.answer_within_deadline("ExtendLeases", timeout, message, handle).await?)
}

/// Reports the outcomes of deliveries.
pub(crate) async fn complete(
    State(api): State<HttpState<ExecutorHandler>>,
    caller: Caller,
    timeout: RequestTimeout,
    uri: Uri,
    Path(namespace): Path<String>,
    body: JsonBody,
) -> Result<JsonResponse, Problem> {
    let namespace = Violations::run_checks(|violations| violations.check_namespace_or_default("namespace", namespace))?;
    let mut message: v1::CompleteRequest = body.parse_message()?;
    for (index, outcome) in message.outcomes.iter_mut().enumerate() {
        fill_or_match_path_parameter(&mut outcome.namespace, &namespace, format_args!("outcomes[{index}].namespace"))?;
    }
    let handle = async |message, call| api.handler.handle_reported_outcomes(message, &caller, call).await;
    let mut response = api.answer_within_deadline("Complete", timeout, message, handle).await?;
    if response.results.iter().all(|result| result.error.is_none()) {
        return JsonResponse::from_message(&response);
    }
    // Write the error of an item in the form `application/problem+json`, like any other HTTP error.
    let errors: Vec<_> = response.results.iter_mut().map(|result| result.error.take()).collect();
    let mut response = protojson::to_http_json(&response)?;
    for (index, error) in errors.into_iter().enumerate() {
        let Some(error) = error else { continue };
        // The protocol identifies an outcome by its sequence number, which HTTP callers omit. Use the index instead.
        let indexed_field = |field: &str| match field.strip_prefix("outcomes[").and_then(|rest| rest.split_once(']')) {
            Some((_, rest)) => format!("outcomes[{index}]{rest}"),
            None => field.to_owned(),
        };
        // The error of an item gets an empty request id.
        response["results"][index]["error"] =
            json!(Problem::from(error).with_renamed_fields(indexed_field).with_path_and_request_id(uri.path(), ""));
    }
    Ok(JsonResponse(response.to_string().into_bytes()))
}
