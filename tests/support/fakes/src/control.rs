//! The control routes that are common to all providers, and helpers for their own control routes.

use axum::extract::{FromRequest, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::switches::{Setting, Switches};

pub(crate) fn router(switches: Switches) -> Router {
    Router::new()
        .route("/fake/health", get(|| async { "ok" }))
        .route("/fake/switches", get(list).post(set))
        .with_state(switches)
}

/// Responds to an unknown path.
pub(crate) async fn unknown(uri: Uri) -> Response {
    refusal(StatusCode::NOT_FOUND, "path", &format!("unknown path {}", uri.path()))
}

/// Returns the error response of a `/fake/…` route.
pub(crate) fn refusal(status: StatusCode, field: &str, message: &str) -> Response {
    (status, Json(json!({"error": {"field": field, "message": message}}))).into_response()
}

/// The JSON body of a request to a `/fake/…` route. Unlike [`Json`], it needs no content type.
pub(crate) struct Parsed<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Parsed<T> {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        let body = Bytes::from_request(request, state).await.map_err(IntoResponse::into_response)?;
        match serde_json::from_slice(&body) {
            Ok(value) => Ok(Parsed(value)),
            Err(error) => {
                Err(refusal(StatusCode::BAD_REQUEST, "body", &format!("invalid JSON for this route: {error}")))
            }
        }
    }
}

async fn list(State(switches): State<Switches>) -> Json<Value> {
    Json(json!({"switches": switches.list()}))
}

async fn set(State(switches): State<Switches>, Parsed(setting): Parsed<Setting>) -> Response {
    let result = match setting.into_switch() {
        Ok(switch) => switches.set(switch).await,
        Err(error) => Err(error),
    };
    match result {
        Ok(()) => list(State(switches)).await.into_response(),
        Err(error) => refusal(StatusCode::BAD_REQUEST, error.field, &error.message),
    }
}
