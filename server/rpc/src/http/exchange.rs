//! The parts of every HTTP call: its request id, its deadline, and the body of an error response.

use std::time::Duration;

use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::Response;

use super::problem::Problem;
use crate::audit::HttpErrorReason;

/// The header that identifies a request in responses and logs.
pub const REQUEST_ID_HEADER: HeaderName = HeaderName::from_static("x-request-id");

/// The header with the caller's timeout.
const REQUEST_TIMEOUT_HEADER: HeaderName = HeaderName::from_static("request-timeout");

/// The longest request id that is accepted from a caller. A longer one is replaced by a generated id.
const REQUEST_ID_CHARS_MAX: usize = 128;

/// The middleware around every handler.
pub async fn add_request_id_and_error_body(mut request: Request, next: Next) -> Response {
    let id = request_id(request.headers());
    // A handler needs the id if it puts a `Problem`, the JSON form of an error, into a successful response.
    request.headers_mut().insert(REQUEST_ID_HEADER, id.clone());
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let response = next.run(request).await;
    add_request_id_and_problem(response, &format!("{method} {path}"), &path, id)
}

/// Adds the request id to a response. Writes the handler's problem as the body, or a generic problem for a bare error
/// status. `what` is the request's method and path.
pub(super) fn add_request_id_and_problem(mut response: Response, what: &str, path: &str, id: HeaderValue) -> Response {
    let status = response.status();
    let mut problem = response.extensions_mut().remove::<Problem>();
    if problem.is_none() && (status.is_client_error() || status.is_server_error()) {
        problem = Some(Problem::from_http_status(status, what));
    }
    if let Some(problem) = problem {
        let problem = problem.with_path_and_request_id(path, id.to_str().unwrap_or_default());
        if problem.is_internal() {
            tracing::error!(request_id = ?id, what, detail = problem.detail(), "a call over HTTP failed");
        }
        let allow = response.headers_mut().remove("allow").filter(|_| status == StatusCode::METHOD_NOT_ALLOWED);
        let reason = problem.reason();
        response = problem.to_response();
        // The audit log reads the reason from this extension.
        response.extensions_mut().insert(HttpErrorReason(reason));
        if let Some(allow) = allow {
            response.headers_mut().insert("allow", allow);
        }
    }
    response.headers_mut().insert(REQUEST_ID_HEADER, id);
    response
}

/// Returns the caller's request id if it is valid, or a new one.
pub(super) fn request_id(headers: &HeaderMap) -> HeaderValue {
    let is_valid = |value: &&HeaderValue| {
        (1..=REQUEST_ID_CHARS_MAX).contains(&value.len()) && value.as_bytes().iter().all(u8::is_ascii_graphic)
    };
    match headers.get(REQUEST_ID_HEADER).filter(is_valid) {
        Some(given) => given.clone(),
        None => {
            let generated = uuid::Uuid::now_v7().to_string();
            HeaderValue::from_str(&generated).unwrap_or(HeaderValue::from_static("unknown"))
        }
    }
}

/// The caller's timeout from `Request-Timeout`, such as `5s` or `250ms`. `limits.call_timeout` is its default and its
/// maximum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestTimeout(Option<Duration>);

impl RequestTimeout {
    /// Returns the timeout of the call, which is at most `cap`.
    pub(super) fn capped_at(self, cap: Duration) -> Duration {
        self.0.map_or(cap, |given| given.min(cap))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for RequestTimeout {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let Some(value) = parts.headers.get(REQUEST_TIMEOUT_HEADER) else { return Ok(RequestTimeout(None)) };
        let timeout = value.to_str().ok().and_then(protojson::parse_duration);
        match timeout.and_then(|timeout| Duration::try_from(timeout).ok()).filter(|timeout| !timeout.is_zero()) {
            Some(timeout) => Ok(RequestTimeout(Some(timeout))),
            None => Err(Problem::invalid_field("Request-Timeout", "expected a positive duration such as 5s or 250ms")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_id_is_taken_when_it_is_short_and_printable() {
        let id = |given: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(REQUEST_ID_HEADER, HeaderValue::from_bytes(given.as_bytes()).expect("a value"));
            request_id(&headers).to_str().expect("text").to_owned()
        };
        assert_eq!(id("r-1"), "r-1");
        assert_eq!(id(&"x".repeat(128)).len(), 128);
        for given in ["", "two words", &"x".repeat(129), "주문"] {
            assert_eq!(id(given).len(), 36, "{given}");
        }
    }

    #[test]
    fn the_shorter_time_counts() {
        let cap = Duration::from_secs(10);
        assert_eq!(RequestTimeout(None).capped_at(cap), cap);
        assert_eq!(RequestTimeout(Some(cap * 2)).capped_at(cap), cap);
        assert_eq!(RequestTimeout(Some(cap / 2)).capped_at(cap), cap / 2);
    }
}
