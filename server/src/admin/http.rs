//! `POST /v1/clock/advance`. The route is written by hand, because the call waits for executors, and may exceed the
//! timeout that `rpc::calls` applies to the routes declared in .proto files.

use axum::extract::State;
use proto::admin::v1::AdvanceClockRequest;
use rpc::RequestAudit;
use rpc::http::json::{JsonBody, JsonResponse};
use rpc::http::{HttpState, Problem};

use super::AdminHandler;

/// Advances a virtual clock, which is used for tests.
pub(crate) async fn advance_clock(
    State(api): State<HttpState<AdminHandler>>,
    audit: RequestAudit,
    body: JsonBody,
) -> Result<JsonResponse, Problem> {
    let message: AdvanceClockRequest = body.parse_message()?;
    audit.write_entry(&message).await;
    JsonResponse::from_message(&api.handler.advance_test_clock(message).await?)
}
