//! JSON responses, and extractors for bodies, queries and paths. Each error is a `Problem` (an
//! `application/problem+json` response) that names the field and the expected value.

use std::collections::BTreeSet;
use std::fmt::Display;

use axum::body::{Body, Bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use node::ports::BodyMemoryMeter;
use prost::Name;
use serde::de::DeserializeOwned;

use super::WaitingLineToken;
use super::problem::Problem;
use crate::auth::caller::Caller;
use crate::gzip;

/// The largest body. It fits a payload of 64 KiB in which every character is escaped, with room to spare.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// The content codings that compress.
const COMPRESSIONS: &[&str] = &["gzip", "deflate", "br", "zstd", "compress"];

/// The body of a successful response, as JSON text.
pub struct JsonResponse(pub Vec<u8>);

impl JsonResponse {
    pub fn from_message(message: &impl Name) -> Result<JsonResponse, Problem> {
        let mut json = Vec::new();
        protojson::write_http_json(message, &mut json)?;
        Ok(JsonResponse(json))
    }
}

impl IntoResponse for JsonResponse {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], Body::from(self.0)).into_response()
    }
}

/// The text of a JSON body, which has not been parsed yet. An empty body means `{}`.
///
/// The media type must be JSON even if there is no body. That prevents cross-site request forgery: a page of another
/// site cannot make a browser send this type.
#[derive(Clone, Debug)]
pub struct JsonBody(pub String);

impl JsonBody {
    pub fn parse_message<M: Name + Default>(&self) -> Result<M, Problem> {
        Ok(protojson::parse(&self.0)?)
    }
}

impl<S: Send + Sync> FromRequest<S> for JsonBody {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        let Some(charset) = json_charset(request.headers()) else {
            let expected = "expected application/json, even if there is no body";
            return Err(Problem::invalid_field_with_status(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "Content-Type",
                expected,
            ));
        };
        let decompressed_bytes_max = is_gzip(request.headers())?.then(|| decompression_limit(&request));
        // The meter counts the body's bytes against the limits of the port.
        let meter = request.extensions().get::<BodyMemoryMeter>().cloned();
        let body = Bytes::from_request(request, state).await.map_err(|rejection| {
            if let Some(meter_rejection) = meter.as_ref().and_then(BodyMemoryMeter::rejection) {
                // The read failed because the meter rejected the body.
                return meter_rejection.into();
            }
            let status = rejection.status();
            let expected = match status {
                StatusCode::PAYLOAD_TOO_LARGE => format!("expected at most {BODY_BYTES_MAX} bytes"),
                _ => format!("expected a complete body: {rejection}"),
            };
            Problem::invalid_field_with_status(status, "body", expected)
        })?;
        let received_bytes = body.len();
        let body = match decompressed_bytes_max {
            Some(bytes_max) if !body.is_empty() => decompress(&body, bytes_max)?,
            _ => body,
        };
        if let Some(meter) = meter.filter(|_| body.len() > received_bytes) {
            meter.charge_body_bytes(body.len() - received_bytes)?;
        }
        let text = input::file::decode_with_charset(&body, &charset).ok_or_else(|| {
            Problem::invalid_field(
                "body",
                "expected UTF-8; declare any other encoding, as in Content-Type: application/json; charset=euc-kr",
            )
        })?;
        Ok(JsonBody(text.into_owned()))
    }
}

/// Returns whether the body is compressed with gzip, and rejects any other compression.
fn is_gzip(headers: &HeaderMap) -> Result<bool, Problem> {
    let given = headers.get(CONTENT_ENCODING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let lowercase = given.to_ascii_lowercase();
    // Other values are ignored: some libraries put the character set there.
    let is_compression = |coding: &&str| COMPRESSIONS.iter().any(|name| coding.contains(name));
    match lowercase.split(',').map(str::trim).filter(is_compression).collect::<Vec<_>>()[..] {
        [] => Ok(false),
        ["gzip" | "x-gzip"] => Ok(true),
        _ => {
            let expected = format!("expected gzip or no compression, got {given}");
            Err(Problem::invalid_field_with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE, "Content-Encoding", expected))
        }
    }
}

/// Returns the largest size of the body after decompression. A request with the token of a waiting line comes from an
/// end user, and gets a small limit.
fn decompression_limit(request: &Request) -> usize {
    match WaitingLineToken::from_header_or_query(request.headers(), request.uri()).0 {
        Some(_) => gzip::END_USER_REQUEST_BYTES_MAX,
        None => gzip::decompressed_bytes_max(&Caller::from_extensions(request.extensions()), BODY_BYTES_MAX),
    }
}

fn decompress(body: &[u8], bytes_max: usize) -> Result<Bytes, Problem> {
    gzip::decompress(body, bytes_max).map(Bytes::from).map_err(|error| {
        let status = match error {
            gzip::Error::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            gzip::Error::Invalid(_) => StatusCode::BAD_REQUEST,
        };
        Problem::invalid_field_with_status(status, "body", error.to_string())
    })
}

/// Returns the character set of a JSON body, which is empty if none is named. Returns `None` if the type is not JSON.
fn json_charset(headers: &HeaderMap) -> Option<String> {
    let given = headers.get(CONTENT_TYPE)?.to_str().ok()?.to_ascii_lowercase();
    let mut parts = given.split(';').map(str::trim);
    let kind = parts.next()?.strip_prefix("application/")?;
    let charset = parts.find_map(|part| part.strip_prefix("charset=")).unwrap_or_default();
    (kind == "json" || kind.ends_with("+json")).then(|| charset.trim_matches('"').to_owned())
}

/// The query parameters. Unknown names are rejected. A parameter may have several values if its field is a list.
#[derive(Clone, Copy, Debug)]
pub struct Query<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        // A parameter that is repeated with the same value counts once.
        let pairs = parts.uri.query().unwrap_or_default().split('&');
        let mut seen = BTreeSet::new();
        let query = pairs.filter(|pair| seen.insert(*pair)).collect::<Vec<_>>().join("&");
        let reader = serde_html_form::Deserializer::from_bytes(query.as_bytes());
        let value = serde_path_to_error::deserialize(reader)
            .map_err(|error| serde_problem("query", error.path(), &error.inner().to_string()))?;
        Ok(Query(value))
    }
}

/// The path parameters.
#[derive(Clone, Copy, Debug)]
pub struct Path<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned + Send> FromRequestParts<S> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let extracted = axum::extract::Path::<T>::from_request_parts(parts, state).await;
        extracted.map(|axum::extract::Path(names)| Path(names)).map_err(|rejection: PathRejection| {
            Problem::invalid_field("path", format!("expected percent-encoded UTF-8: {}", rejection.body_text()))
        })
    }
}

/// Copies a path parameter into a field of the body, which must be empty or equal to it.
pub fn fill_or_match_path_parameter(given: &mut String, in_path: &str, field: impl Display) -> Result<(), Problem> {
    check_matches_path(given, in_path, field)?;
    in_path.clone_into(given);
    Ok(())
}

pub(super) fn check_matches_path(given: &str, in_path: &str, field: impl Display) -> Result<(), Problem> {
    if !given.is_empty() && given != in_path {
        return Err(Problem::invalid_field(
            field.to_string(),
            format!("expected {in_path:?} as in the path, or nothing"),
        ));
    }
    Ok(())
}

/// Converts a serde error to a problem. `fallback_field` is the field name for an error that belongs to no single
/// field.
fn serde_problem(fallback_field: &str, path: &serde_path_to_error::Path, message: &str) -> Problem {
    let path = path.to_string();
    // The standard library's errors for numbers do not state what was expected.
    let is_number = message.contains("invalid digit")
        || message.contains("integer from empty")
        || message.contains("to fit in target");
    // This is serde_html_form's error for several values of a field that is no list.
    if message == "unsupported value" {
        return protojson::Error::conflicting_values(&path).into();
    }
    let message = if is_number { "expected a whole number" } else { message };
    // "." is the path of the whole input, and "?" is an unknown path.
    Problem::invalid_field(if path == "." || path == "?" { fallback_field.to_owned() } else { path }, message)
}
