//! `POST /v1/clock/advance`. The route is written by hand, because the call waits for executors, and may exceed the
//! timeout that `rpc::calls` applies to the routes declared in .proto files.

use axum::extract::State;
use proto::admin::v1::AdvanceClockRequest;
use rpc::RequestAudit;
use rpc::http::json::{Json, JsonResponse};
use rpc::http::{Api, Problem};

use super::AdminHandler;

/// Advances a virtual clock.
pub(crate) async fn advance(
    State(api): State<Api<AdminHandler>>,
    audit: RequestAudit,
    body: Json,
) -> Result<JsonResponse, Problem> {
    let message: AdvanceClockRequest = body.message()?;
    audit.begin(&message).await;
    JsonResponse::of(&api.handler.advance(message).await?)
}
