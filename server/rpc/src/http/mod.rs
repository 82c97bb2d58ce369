//! HTTP/JSON on the client port, beside gRPC. It has the same handlers and error reasons, and the same JSON as the CLI
//! prints. `docs/reference/http.md` describes it for users.
//!
//! `declared` serves all calls whose route is declared in a .proto file. Each of the other [`crate::routes`] has its
//! own handler: such a function decodes the request with [`json`] and [`exchange::RequestTimeout`], and passes the
//! message to [`HttpState::answer_within_deadline`]. Watches use [`sse`] or [`socket`]. Every error is a [`Problem`]
//! (RFC 9457). Schema names and operation ids are global in the OpenAPI document, so they must be unique.
//!
//! [`api`] has the state of the handlers, and [`socket`] sends streams over WebSockets. [`exchange`] handles the
//! request id, deadline and error body of every call. [`origins`] allows calls from browsers, and `prefix` supports a
//! proxy's path prefix. `line_token` is the credential of a user in a sale's waiting room.

pub mod api;
mod declared;
pub mod exchange;
mod idempotency;
pub mod json;
mod line_token;
pub mod origins;
mod prefix;
mod problem;
pub mod socket;
pub mod sse;

use std::future::ready;
use std::sync::LazyLock;

use axum::extract::{DefaultBodyLimit, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use node::error::Error;
use tonic::Status;
use utoipa::OpenApi;
use utoipa_swagger_ui::SwaggerUi;

pub use api::{HttpState, WATCHES_MAX};
pub use json::BODY_BYTES_MAX;
pub use line_token::WaitingLineToken;
pub use origins::allow_origins;
pub use problem::{FieldError, Problem};

/// The title, description and tags of the OpenAPI document, and the schemas that no .proto file has.
#[derive(OpenApi)]
#[openapi(
    info(
        title = "Bosingak",
        description = "The HTTP/JSON API of the Bosingak job scheduler, including gifts and sales. Any node accepts any call. \
                       Fields follow the JSON form of the protocol: names are camelCase, 64-bit integers are strings, \
                       amounts of money are numbers, timestamps are RFC 3339, and durations look like `90s`. Every error \
                       is `application/problem+json`, with a reason from a fixed list. A call that got no response, or \
                       OUTCOME_UNKNOWN, may have taken effect: retry it with the same id or Idempotency-Key."
    ),
    components(schemas(Problem, problem::ProblemKinds)),
    tags(
        (name = "work", description = "For executors: poll for work, renew leases, and report outcomes."),
        (name = "problems", description = "The reasons of errors."),
    )
)]
struct DocumentHeader;

fn openapi_document() -> utoipa::openapi::OpenApi {
    DocumentHeader::openapi().merge_from(declared::openapi_document())
}

/// Returns everything that is served over HTTP, without a fallback: the declared calls, the routes `handwritten`, the
/// OpenAPI document, and the `pages` for people, which have their own middleware.
pub fn router(api: HttpState, handwritten: Router, pages: Router) -> Router {
    // Most nodes are never asked for the document, and building it would take a quarter of their startup.
    static DOCUMENT: LazyLock<Vec<u8>> = LazyLock::new(|| serde_json::to_vec(&openapi_document()).expect("plain data"));
    let serve_document = || ready(([(CONTENT_TYPE, "application/json")], DOCUMENT.as_slice()));
    // A relative address also works under a path prefix.
    let swagger_config = utoipa_swagger_ui::Config::from("../openapi.json");
    handwritten
        .merge(declared::routes(&api.gateway).with_state(api))
        .route("/problems", get(list_problems))
        .route("/problems/{reason}", get(get_problem))
        .route("/openapi.json", get(serve_document))
        .merge(SwaggerUi::new("/docs").config(swagger_config))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(axum::middleware::from_fn(exchange::add_request_id_and_error_body))
        .merge(pages)
        .layer(axum::middleware::from_fn(prefix::add_to_response_urls))
}

/// Adds the request id and the problem body to a response that did not pass through [`router`].
pub fn add_request_id_and_problem(response: axum::response::Response, request: &Request) -> axum::response::Response {
    let path = request.uri().path();
    exchange::add_request_id_and_problem(
        response,
        &format!("{} {path}", request.method()),
        path,
        exchange::request_id(request.headers()),
    )
}

/// Rejects a request that matches no route, with a gRPC status or an HTTP 404.
///
/// Otherwise one transport's fallback would serve both, and tonic's returns 200 with an empty body to HTTP clients.
pub async fn fallback(request: Request) -> axum::response::Response {
    if is_grpc_request(request.headers()) {
        return Status::from(Error::NoSuchCall { what: format!("method {}", request.uri().path()) }).into_http();
    }
    add_request_id_and_problem(StatusCode::NOT_FOUND.into_response(), &request)
}

/// Returns whether a request uses gRPC.
pub(crate) fn is_grpc_request(headers: &HeaderMap) -> bool {
    headers.get("content-type").is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// Lists the kinds of problems.
async fn list_problems() -> Json<problem::ProblemKinds> {
    Json(problem::kinds())
}

/// Describes one kind of problem. The `type` of a problem links here.
async fn get_problem(json::Path(reason): json::Path<String>) -> Result<Json<problem::ProblemKind>, Problem> {
    problem::kind_of(&reason).map(Json).ok_or_else(|| Error::NoSuchCall { what: format!("problem {reason}") }.into())
}
