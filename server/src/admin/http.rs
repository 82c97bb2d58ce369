//! `POST /v1/clock/advance`. It is not a declared call, because it waits for executors and may exceed the call timeout.

use axum::extract::State;
use proto::admin::v1::AdvanceClockRequest;
use rpc::RequestAudit;
use rpc::http::json::{Json, JsonResponse};
use rpc::http::{Api, Problem};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::AdminHandler;

pub(crate) fn routes() -> OpenApiRouter<Api<AdminHandler>> {
    OpenApiRouter::new().routes(routes!(advance))
}

/// Advances a virtual clock.
///
/// The clock stops at each due time until no work is in flight, so the call has no timeout. A node with a real clock
/// responds with CLOCK_NOT_VIRTUAL.
#[utoipa::path(
    post,
    path = "/v1/clock/advance",
    tag = "cluster",
    operation_id = "advance_clock",
    request_body(content = ref("#/components/schemas/AdvanceClockRequest"), content_type = "application/json"),
    responses(
        (status = 200, description = "The new time, and the number of triggers that fired.", body = ref("#/components/schemas/AdvanceClockResponse")),
        (status = "default", description = "An error.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn advance(
    State(api): State<Api<AdminHandler>>,
    audit: RequestAudit,
    body: Json,
) -> Result<JsonResponse, Problem> {
    let message: AdvanceClockRequest = body.message()?;
    audit.begin(&message).await;
    JsonResponse::of(&api.handler.advance(message).await?)
}
