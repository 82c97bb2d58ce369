//! Serving under a path prefix that a proxy removes, and names in `X-Forwarded-Prefix`. See docs/operations/proxy.md.
//!
//! The header is accepted from any caller, because it changes only paths in that caller's own response.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, LOCATION};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value, json};

const FORWARDED_PREFIX: &str = "x-forwarded-prefix";
const PREFIX_BYTES_MAX: usize = 256;

/// Middleware that adds the prefix to the `Location` header, and sets it as the server URL in the OpenAPI document.
pub(super) async fn add_to_response_urls(request: Request, next: Next) -> Response {
    let Some(prefix) = forwarded_prefix(request.headers()).map(str::to_owned) else { return next.run(request).await };
    let is_openapi_document = request.uri().path() == "/openapi.json";
    let mut response = next.run(request).await;
    let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
    let location = location.filter(|path| path.starts_with('/')).map(|path| format!("{prefix}{path}"));
    if let Some(location) = location.and_then(|path| HeaderValue::try_from(path).ok()) {
        response.headers_mut().insert(LOCATION, location);
    }
    if is_openapi_document && response.status() == StatusCode::OK {
        with_openapi_server_url(response, &prefix).await
    } else {
        response
    }
}

async fn with_openapi_server_url(response: Response, prefix: &str) -> Response {
    let (mut head, body) = response.into_parts();
    let Ok(bytes) = axum::body::to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    // The response to HEAD has no body.
    let Ok(mut document) = serde_json::from_slice::<Map<String, Value>>(&bytes) else {
        return Response::from_parts(head, Body::from(bytes));
    };
    document.insert("servers".into(), json!([{ "url": prefix }]));
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, Body::from(Value::Object(document).to_string()))
}

/// Returns the prefix without a final slash. Anything but a plain path is ignored: it could lead to another site.
fn forwarded_prefix(headers: &HeaderMap) -> Option<&str> {
    let prefix = headers.get(FORWARDED_PREFIX)?.to_str().ok()?.trim_end_matches('/');
    let is_plain = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~%".contains(&byte))
    };
    (prefix.len() <= PREFIX_BYTES_MAX && prefix.strip_prefix('/')?.split('/').all(is_plain)).then_some(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_path_is_a_prefix() {
        for (given, expected) in [
            ("/jobs", Some("/jobs")),
            ("/shop/jobs/", Some("/shop/jobs")),
            ("/", None),
            ("jobs", None),
            ("//other.example", None),
            ("/\\other.example", None),
            ("https://other.example", None),
            ("/jobs/..", None),
            ("/jobs?x=", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(FORWARDED_PREFIX, HeaderValue::from_static(given));
            assert_eq!(forwarded_prefix(&headers), expected, "{given}");
        }
    }
}
