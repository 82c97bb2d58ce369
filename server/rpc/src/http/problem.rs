//! Error responses in the format of RFC 9457: `application/problem+json`.
//!
//! A problem is built from the gRPC status, so both transports report the same reason for the same error. The module
//! `exchange` writes the response, because only it knows the path and the request id.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use business::expectation::Expectation;
use node::error::{Error, describe_fields, limits};
use node::ports::meter::{BodyRejection, TOO_SLOW_MESSAGE, body_memory_full_error, too_large_message};
use node::wire::status::{self, REASONS, Reason};
use prost::Message;
use serde::{Serialize, Serializer};
use serde_json::Value;
use tonic::Status;
use tonic_types::pb;
use utoipa::ToSchema;

/// The body of an error response.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    /// The URL that describes this kind of problem, relative to this server.
    #[serde(rename = "type")]
    #[schema(example = "/problems/ALREADY_FIRED")]
    kind: String,
    /// A summary, which is the same for every problem of this kind.
    #[schema(example = "Too late: the trigger has fired.")]
    title: &'static str,
    /// The HTTP status.
    #[schema(example = 409)]
    status: u16,
    /// An explanation of this particular error.
    detail: String,
    /// The path of the request.
    instance: String,
    /// The machine-readable reason, the same as in gRPC's ErrorInfo. `/problems` lists all reasons.
    #[schema(example = "ALREADY_FIRED")]
    reason: &'static str,
    /// The invalid fields. Empty for other kinds of errors.
    errors: Vec<FieldError>,
    /// Further details. The keys depend on the reason.
    metadata: BTreeMap<String, String>,
    /// The delay after which a retry may succeed. The header Retry-After has it in whole seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after: Option<Length>,
    /// The receipt of the earlier decision that caused this error, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = receipt)]
    receipt: Option<Box<Value>>,
    /// The id of the request, as in the header x-request-id.
    request_id: String,
}

/// Refers to the schema `Receipt`, which is generated from the .proto files.
fn receipt() -> utoipa::openapi::Ref {
    utoipa::openapi::Ref::from_schema_name("Receipt")
}

/// A duration, such as `90s` or `0.250s`.
#[derive(Clone, Copy, Debug, ToSchema)]
#[schema(value_type = String, example = "90s")]
struct Length(prost_types::Duration);

impl Serialize for Length {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

/// An invalid field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct FieldError {
    /// The path of the field in the body, or the name of a header, path parameter or query parameter.
    #[schema(example = "when.local.timeZone")]
    pub field: String,
    /// The expected value, and the value that was found.
    #[schema(example = "no time zone is called \"KST\"; did you mean Asia/Seoul?")]
    pub expected: String,
    // For the console, which explains it in its own words.
    #[serde(skip)]
    pub expectation: Option<Expectation>,
}

impl Problem {
    /// Returns a problem with one invalid field.
    pub fn invalid_field(field: impl Into<String>, expected: impl Into<String>) -> Problem {
        Error::invalid(field, expected).into()
    }

    /// Returns a problem with one invalid field, for an error that has its own HTTP status.
    pub fn invalid_field_with_status(status: StatusCode, field: &str, expected: impl Into<String>) -> Problem {
        Problem { status: status.as_u16(), ..Problem::invalid_field(field, expected) }
    }

    /// Returns the problem for an error response that has only a status.
    pub(super) fn from_http_status(status: StatusCode, request_line: &str) -> Problem {
        let error = match status {
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => Error::NoSuchCall { what: request_line.into() },
            status if status.is_client_error() => Error::invalid("request", status.to_string()),
            status => Error::Internal(status.to_string()),
        };
        Problem { status: status.as_u16(), ..Problem::from(error) }
    }

    /// Renames the fields, for routes whose names differ from those of the protocol.
    #[must_use]
    pub fn with_renamed_fields(mut self, mut rename: impl FnMut(&str) -> String) -> Problem {
        self.errors.iter_mut().for_each(|error| error.field = rename(&error.field));
        self
    }

    /// Adds the path and the id of the request.
    #[must_use]
    pub fn with_path_and_request_id(mut self, instance: &str, request_id: &str) -> Problem {
        if self.reason == Reason::InvalidField.api_name() && !self.errors.is_empty() {
            // Rebuild the text, so that it also uses the HTTP names of the fields.
            let fields = self.errors.iter().map(|error| (error.field.as_str(), error.expected.as_str()));
            // An error lists only a limited number of invalid fields, and counts the others.
            let omitted = self.metadata_value(status::OMITTED_FIELD_COUNT_KEY).and_then(|count| count.parse().ok());
            self.detail = describe_fields(fields, omitted.unwrap_or(0));
        }
        let instance = limits::truncate_middle(instance, limits::MESSAGE_BYTES_MAX).into();
        Problem { instance, request_id: request_id.into(), ..self }
    }

    pub(super) fn is_internal(&self) -> bool {
        self.reason == Reason::Internal.api_name()
    }

    pub fn reason(&self) -> &'static str {
        self.reason
    }

    pub fn field_errors(&self) -> &[FieldError] {
        &self.errors
    }

    /// Returns the metadata value with this name.
    pub fn metadata_value(&self, name: &str) -> Option<&str> {
        self.metadata.get(name).map(String::as_str)
    }

    /// Returns the retry delay in whole seconds, at least 1, or `None` if the error has none.
    pub fn retry_after_s(&self) -> Option<u32> {
        let Length(after) = &self.retry_after?;
        let seconds = after.seconds.max(0) + i64::from(after.nanos > 0);
        Some(u32::try_from(seconds).unwrap_or(u32::MAX).max(1))
    }

    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// Returns the HTTP response.
    pub(super) fn to_response(&self) -> Response {
        // Serializing strings, numbers and maps of strings cannot fail.
        let body = serde_json::to_vec(self).unwrap_or_default();
        let mut response = (self.status(), [("content-type", "application/problem+json")], body).into_response();
        if let Some(seconds) = self.retry_after_s() {
            response.headers_mut().insert("retry-after", seconds.into());
        }
        // RFC 9110, section 15.5.16.
        if self.errors.iter().any(|error| error.field == "Content-Encoding") {
            response.headers_mut().insert("accept-encoding", axum::http::HeaderValue::from_static("gzip"));
        }
        response
    }

    pub(super) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        Problem::from(Status::from(error))
    }
}

/// Converts the error of one item in a batch.
impl From<pb::Status> for Problem {
    fn from(status: pb::Status) -> Problem {
        Problem::from(status::from_status_proto(status))
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Problem {
        let details = pb::Status::decode(status.details()).unwrap_or_default().details;
        let mut problem = Problem {
            kind: "about:blank".into(),
            title: "",
            status: status::http_status(status.code()),
            detail: status.message().into(),
            instance: String::new(),
            reason: "",
            errors: Vec::new(),
            metadata: BTreeMap::new(),
            retry_after: None,
            receipt: None,
            request_id: String::new(),
        };
        // A status without a reason comes from a proxy between nodes, or from a node of another version.
        let mut known_reason = Reason::Internal;
        for detail in &details {
            let value = detail.value.as_slice();
            match detail.type_url.rsplit('/').next().unwrap_or_default() {
                "google.rpc.ErrorInfo" => {
                    let info = pb::ErrorInfo::decode(value).unwrap_or_default();
                    if let Some((reason, ..)) = REASONS.iter().find(|(_, reason_name, ..)| *reason_name == info.reason)
                    {
                        known_reason = *reason;
                    }
                    problem.metadata = info.metadata.into_iter().collect();
                }
                "google.rpc.BadRequest" => {
                    let fields = pb::BadRequest::decode(value).unwrap_or_default().field_violations;
                    let error = |violation: pb::bad_request::FieldViolation| FieldError {
                        field: camel_case(&violation.field),
                        expected: violation.description,
                        expectation: Expectation::from_code(&violation.reason),
                    };
                    problem.errors = fields.into_iter().map(error).collect();
                }
                "google.rpc.RetryInfo" => {
                    problem.retry_after = pb::RetryInfo::decode(value).unwrap_or_default().retry_delay.map(Length);
                }
                "bosingak.v1.Receipt" => {
                    problem.receipt = proto::v1::Receipt::decode(value)
                        .ok()
                        .and_then(|receipt| protojson::to_http_json(&receipt).ok())
                        .map(Box::new);
                }
                _ => {}
            }
        }
        let (_, reason_name, _, meaning) = REASONS[known_reason as usize];
        Problem { kind: format!("/problems/{reason_name}"), title: meaning.trim(), reason: reason_name, ..problem }
    }
}

/// Returns a response without a body, which carries the problem as an extension until `exchange` writes it.
impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = self.status().into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// Converts a field path to its JSON form: `when.local.time_zone` to `when.local.timeZone`. Map keys and indexes in
/// brackets are not changed.
fn camel_case(path: &str) -> String {
    // Header names are not changed.
    if path.starts_with(|c: char| c.is_ascii_uppercase()) {
        return path.into();
    }
    let mut out = String::with_capacity(path.len());
    let mut depth = 0usize;
    let mut is_word_start = false;
    for c in path.chars() {
        match c {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if c == '_' && depth == 0 {
            is_word_start = true;
            continue;
        }
        out.push(if is_word_start { c.to_ascii_uppercase() } else { c });
        is_word_start = false;
    }
    out
}

/// A kind of problem.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ProblemKind {
    /// The machine-readable reason.
    #[schema(example = "ALREADY_FIRED")]
    reason: &'static str,
    /// The usual HTTP status.
    #[schema(example = 409)]
    status: u16,
    /// The meaning of the reason.
    meaning: &'static str,
}

/// All kinds of problems.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ProblemKinds {
    /// One entry for each reason.
    problems: Vec<ProblemKind>,
}

pub(super) fn kinds() -> ProblemKinds {
    let kind = |(_, reason, code, meaning): &(Reason, &'static str, tonic::Code, &'static str)| ProblemKind {
        reason,
        status: status::http_status(*code),
        meaning: meaning.trim(),
    };
    ProblemKinds { problems: REASONS.iter().map(kind).collect() }
}

pub(super) fn kind_of(reason: &str) -> Option<ProblemKind> {
    kinds().problems.into_iter().find(|kind| kind.reason == reason)
}

impl From<BodyRejection> for Problem {
    fn from(rejection: BodyRejection) -> Problem {
        match rejection {
            BodyRejection::TooLarge { bytes_max } => {
                Problem::invalid_field_with_status(StatusCode::PAYLOAD_TOO_LARGE, "body", too_large_message(bytes_max))
            }
            BodyRejection::TooSlow => {
                Problem::invalid_field_with_status(StatusCode::REQUEST_TIMEOUT, "body", TOO_SLOW_MESSAGE)
            }
            // The node has no memory left for request bodies.
            BodyRejection::BodyMemoryFull => body_memory_full_error().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_called_as_in_json() {
        for (given, expected) in [
            ("when.local.time_zone", "when.local.timeZone"),
            ("items[3].shard_key", "items[3].shardKey"),
            ("labels[\"a_b\" (3 bytes)]", "labels[\"a_b\" (3 bytes)]"),
            ("Idempotency-Key", "Idempotency-Key"),
            ("id", "id"),
        ] {
            assert_eq!(camel_case(given), expected);
        }
    }

    #[test]
    fn every_reason_has_a_status_and_a_page() {
        for (reason, text, code, _) in REASONS {
            let kind = kind_of(text).expect(text);
            assert_eq!(kind.status, status::http_status(*code));
            assert!(kind.status >= 400, "{reason:?}");
        }
        assert!(kind_of("NOBODY").is_none());
    }

    #[test]
    fn a_problem_is_short_and_counts_the_fields_that_it_omits() {
        let violation = node::error::Violation::new("time_zone", "x".repeat(100_000));
        let problem =
            Problem::from(Error::Invalid(vec![violation; 10])).with_path_and_request_id(&"/".repeat(60_000), "r-1");
        assert!(problem.detail.starts_with("timeZone: x") && problem.detail.ends_with("x; and 8 more"));
        assert!(serde_json::to_vec(&problem).expect("JSON").len() < 5_000);
    }

    #[test]
    fn a_problem_has_the_retry_delay() {
        let error = Error::Overloaded { what: "the queue", retry_after: std::time::Duration::from_millis(50) };
        let problem = Problem::from(error).with_path_and_request_id("/v1/x", "r-1");
        let response = problem.to_response();
        assert_eq!(
            (response.status().as_u16(), &response.headers()["retry-after"]),
            (429, &"1".parse().expect("a value"))
        );
        let json = serde_json::to_value(&problem).expect("JSON");
        assert_eq!((json["retryAfter"].as_str(), json["requestId"].as_str()), (Some("0.050s"), Some("r-1")));
    }
}
