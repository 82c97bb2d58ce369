//! Fake web applications that receive HTTP deliveries in tests. They imitate Express, FastAPI and Spring, as far as
//! their behaviour affects the outcome.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// The framework to imitate.
#[derive(Clone, Copy, Debug)]
pub(super) enum Framework {
    /// Express with `express.json()`. It ignores a body of another content type, and runs the handler without one.
    Express,
    /// FastAPI with a model as the parameter. It responds to any other body with 422. Its route ends in a slash, and it
    /// redirects to that route.
    FastApi,
    /// Spring with `@RequestBody`. It responds to another content type with 415, and to invalid JSON with 400.
    Spring,
}

/// An application with one route, `/orders`, whose handler records the call and responds with 200.
pub(super) struct FakeWebApp {
    address: String,
    received_bodies: ReceivedBodies,
    server: JoinHandle<()>,
}

/// The body of each call of the handler, or `None` for a call without one.
type ReceivedBodies = Arc<Mutex<Vec<Option<Value>>>>;

impl FakeWebApp {
    pub(super) async fn start(framework: Framework) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let received_bodies = ReceivedBodies::default();
        let app = Router::new().fallback(handle_request).with_state((framework, received_bodies.clone()));
        let server = tokio::spawn(async move { axum::serve(listener, app).await.unwrap_or(()) });
        FakeWebApp { address, received_bodies, server }
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Returns the bodies that the handler was called with.
    pub(super) fn received_bodies(&self) -> Vec<Option<Value>> {
        self.received_bodies.lock().clone()
    }
}

impl Drop for FakeWebApp {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn handle_request(
    State((framework, received_bodies)): State<(Framework, ReceivedBodies)>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    match (framework, uri.path()) {
        (Framework::FastApi, "/orders") => {
            // Starlette redirects with an absolute URL.
            let host = headers.get("host").and_then(|host| host.to_str().ok()).unwrap_or_default();
            return (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, format!("http://{host}/orders/"))]).into_response();
        }
        (Framework::FastApi | Framework::Express, "/orders/") | (Framework::Express | Framework::Spring, "/orders") => {
        }
        _ => return (StatusCode::NOT_FOUND, "Not Found").into_response(),
    }
    if method != Method::POST {
        return (StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed").into_response();
    }
    let is_json = headers.get(CONTENT_TYPE).is_some_and(|given| given == "application/json");
    let parsed_body = serde_json::from_slice::<Value>(&body).ok().filter(Value::is_object);
    let handler_body = match (framework, is_json, parsed_body) {
        (_, true, Some(order)) => Some(order),
        (Framework::Express, false, _) => None,
        (Framework::Spring, false, _) => return (StatusCode::UNSUPPORTED_MEDIA_TYPE, "Unsupported").into_response(),
        (Framework::FastApi, ..) => return (StatusCode::UNPROCESSABLE_ENTITY, "a dictionary expected").into_response(),
        (Framework::Express | Framework::Spring, true, None) => {
            return (StatusCode::BAD_REQUEST, "Unexpected token").into_response();
        }
    };
    received_bodies.lock().push(handler_body);
    StatusCode::OK.into_response()
}
