//! `/v1/namespaces/{namespace}/work`: the unary calls of executors.
//!
//! Their routes are written by hand, because a poll may exceed the call timeout, and all three check the topics of the
//! caller's API key.

use axum::extract::State;
use axum::http::Uri;
use futures::FutureExt;
use node::validate::Violations;
use proto::v1;
use rpc::auth::caller::Caller;
use rpc::http::exchange::Deadline;
use rpc::http::json::{Json, JsonResponse, Path, take_from_path};
use rpc::http::{Api, Problem};
use serde_json::json;

use super::ExecutorHandler;

/// Polls for work.
pub(crate) async fn poll(
    State(api): State<Api<ExecutorHandler>>,
    caller: Caller,
    Path(namespace): Path<String>,
    body: Json,
) -> Result<JsonResponse, Problem> {
    let mut message: v1::PollRequest = body.message()?;
    take_from_path(&mut message.namespace, &namespace, "namespace")?;
    caller.check_subscription(&namespace, &message.topics)?;
    let revoked = api.gateway.revocation(&caller).unwrap_or_else(|| std::future::pending().boxed());
    let response = tokio::select! {
        biased;
        error = revoked => Err(error),
        response = api.handler.poll_all(message) => response,
    };
    JsonResponse::of(&response?)
}

/// Renews leases.
pub(crate) async fn extend(
    State(api): State<Api<ExecutorHandler>>,
    caller: Caller,
    deadline: Deadline,
    Path(namespace): Path<String>,
    body: Json,
) -> Result<JsonResponse, Problem> {
    let mut message: v1::ExtendLeasesRequest = body.message()?;
    take_from_path(&mut message.namespace, &namespace, "namespace")?;
    let handle = async |message, call| api.handler.extend_all(message, &caller, call).await;
    JsonResponse::of(&api.call("ExtendLeases", deadline, message, handle).await?)
}

/// Reports the outcomes of deliveries.
pub(crate) async fn complete(
    State(api): State<Api<ExecutorHandler>>,
    caller: Caller,
    deadline: Deadline,
    uri: Uri,
    Path(namespace): Path<String>,
    body: Json,
) -> Result<JsonResponse, Problem> {
    let namespace = Violations::check(|violations| violations.namespace("namespace", namespace))?;
    let mut message: v1::CompleteRequest = body.message()?;
    for (index, outcome) in message.outcomes.iter_mut().enumerate() {
        take_from_path(&mut outcome.namespace, &namespace, format_args!("outcomes[{index}].namespace"))?;
    }
    let handle = async |message, call| api.handler.complete_all(message, &caller, call).await;
    let mut response = api.call("Complete", deadline, message, handle).await?;
    if response.results.iter().all(|result| result.error.is_none()) {
        return JsonResponse::of(&response);
    }
    // Write the error of an item as a problem, like any other error.
    let errors: Vec<_> = response.results.iter_mut().map(|result| result.error.take()).collect();
    let mut response = protojson::response(&response)?;
    for (index, error) in errors.into_iter().enumerate() {
        let Some(error) = error else { continue };
        // The protocol identifies an outcome by its sequence number, which HTTP callers omit. Use the index instead.
        let indexed_field = |field: &str| match field.strip_prefix("outcomes[").and_then(|rest| rest.split_once(']')) {
            Some((_, rest)) => format!("outcomes[{index}]{rest}"),
            None => field.to_owned(),
        };
        response["results"][index]["error"] =
            json!(Problem::from(error).with_fields(indexed_field).for_request(uri.path(), ""));
    }
    Ok(JsonResponse(response.to_string().into_bytes()))
}
