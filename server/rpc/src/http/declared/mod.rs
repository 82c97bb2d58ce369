//! Serves the calls that the .proto files declare (see [`crate::calls`]) over HTTP/JSON: their routes, headers and
//! responses. A [`Call`] is such a declaration, and a [`Problem`] is an error response. The [`Gateway`] checks the
//! caller's rights, and runs the handler.
//!
//! `request` builds the request message. `document` builds the OpenAPI document, with its `required` fields and
//! `security` schemes.

pub(crate) mod document;
mod request;
mod required;
mod security;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use node::error::Error;
use node::wire::trace::TraceParent;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::calls::{CALLS, Call};
use protojson::prost_reflect::MessageDescriptor;
use protojson::{EncodedMessage, Error as JsonError, find_field, json_options};

pub(super) use document::openapi_document;

use super::exchange::RequestTimeout;
use super::idempotency::{IdempotencyKey, REPLAYED_HEADER};
use super::json::{JsonBody, JsonResponse, Path, Query};
use super::{HttpState, Problem, WaitingLineToken};
use crate::address::client_address_of;
use crate::auth::caller::Caller;
use crate::calls::CallHandler;
use crate::gateway::Gateway;

/// The path parameters, by name.
type PathParams = BTreeMap<String, String>;

/// The caller and the headers that apply to every call.
struct RequestHead {
    caller: Caller,
    address: Option<std::net::IpAddr>,
    timeout: RequestTimeout,
    line_token: WaitingLineToken,
    if_none_match: Option<HeaderValue>,
    trace: Option<TraceParent>,
}

impl FromRequestParts<HttpState> for RequestHead {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<RequestHead, Problem> {
        Ok(RequestHead {
            address: client_address_of(&state.gateway.node, &parts.extensions, &parts.headers),
            caller: Caller::from_extensions(&parts.extensions),
            timeout: RequestTimeout::from_request_parts(parts, state).await?,
            line_token: WaitingLineToken::from_header_or_query(&parts.headers, &parts.uri),
            if_none_match: parts.headers.get(header::IF_NONE_MATCH).cloned(),
            trace: TraceParent::from_headers(&parts.headers),
        })
    }
}

/// Returns the declared calls that have an HTTP route.
fn http_calls() -> impl Iterator<Item = &'static Call> {
    CALLS.iter().filter(|call| !call.verb.is_empty())
}

/// Returns a router with a route for each declared call that has one.
pub(super) fn routes(gateway: &Gateway) -> Router<HttpState> {
    gateway.handlers.iter().filter(|handler| !handler.declaration.verb.is_empty()).fold(
        Router::new(),
        |router, handler| {
            let call = handler.declaration;
            let handler = handler.clone();
            let handler_without_body = handler.clone();
            let verb = match call.verb {
                "GET" => MethodFilter::GET,
                "PUT" => MethodFilter::PUT,
                "PATCH" => MethodFilter::PATCH,
                "DELETE" => MethodFilter::DELETE,
                _ => MethodFilter::POST,
            };
            let with_body = move |State(api): State<HttpState>,
                                  head: RequestHead,
                                  Path(path_params): Path<PathParams>,
                                  Query(query): Query<Vec<(String, String)>>,
                                  key: IdempotencyKey,
                                  JsonBody(body): JsonBody| {
                handle_request(api, handler, head, path_params, query, key, body)
            };
            let without_body = move |State(api): State<HttpState>,
                                     head: RequestHead,
                                     Path(path_params): Path<PathParams>,
                                     Query(query): Query<Vec<(String, String)>>| {
                handle_request(
                    api,
                    handler_without_body,
                    head,
                    path_params,
                    query,
                    IdempotencyKey::default(),
                    String::new(),
                )
            };
            // `call.body` names the request field that is the HTTP body, and is empty if there is no body.
            let method_router = if call.body.is_empty() { on(verb, without_body) } else { on(verb, with_body) };
            router.route(&path_template(call), method_router)
        },
    )
}

/// Returns the public path template. It has `{id}` for the id of the record, because the request messages of one path
/// use different names for that field.
fn path_template(call: &Call) -> String {
    let parts =
        call.route.split('/').map(|part| match part.strip_prefix('{').and_then(|part| part.strip_suffix('}')) {
            Some(field) => format!("{{{}}}", path_parameter_name(call, field)),
            None => part.to_owned(),
        });
    parts.collect::<Vec<_>>().join("/")
}

/// Returns the name of a field's path parameter: `id` for the record's id, and otherwise camelCase without `_id`.
fn path_parameter_name(call: &Call, field: &str) -> String {
    // `call.record` names the request field with the id of the record, such as a gift, that the call is about.
    if field == call.record {
        return "id".to_owned();
    }
    let mut words = field.trim_end_matches("_id").split(['.', '_']);
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        let (initial, rest) = word.split_at(word.len().min(1));
        format!("{name}{}{rest}", initial.to_uppercase())
    })
}

/// Returns the fields in the path template of a call.
fn fields_in_path(template: &str) -> impl Iterator<Item = &str> {
    template.split(['{', '}']).skip(1).step_by(2)
}

async fn handle_request(
    api: HttpState,
    handler: Arc<CallHandler>,
    head: RequestHead,
    path_params: PathParams,
    mut query: Vec<(String, String)>,
    key: IdempotencyKey,
    body: String,
) -> Result<Response, Problem> {
    let call = handler.declaration;
    // `call.line_token` is true if the call accepts the token of a sale's waiting room instead of an API key.
    let token = head.line_token.0.filter(|_| call.line_token);
    if token.is_some() && query.extract_if(.., |(name, _)| name == "token").count() > 1 {
        return Err(JsonError::conflicting_values("token").into());
    }
    let mut request = request::build(call, &path_params, query, &body)?;
    if let Some(token) = token {
        // Set it last, so that no other part of the request can replace the token that passed authentication.
        request.set_text_field("token", &token);
    }
    let id = apply_idempotency_key(call, &mut request, key)?;
    let handle = async |message, call_context: node::call::CallContext| {
        api.gateway.answer(&handler, &head.caller, head.address, message, call_context.with_trace(head.trace)).await
    };
    let answer = api.answer_within_deadline(call.name, head.timeout, request.into_bytes().into(), handle).await;
    let answer = answer.map_err(|problem| problem.with_renamed_fields(|field| http_field_name(call, field)))?;
    let answer = EncodedMessage::new(call.response, answer.into())?;
    // `replayed` marks the response to a duplicate request, and `existed` a record that was not created anew.
    let replayed = answer.number_field("replayed") != 0;
    let existed = answer.number_field("existed") != 0;
    // Only a response with the seat map of a sale has the field `etag`, and it covers only the seats. But a cached
    // response also becomes stale when its item goes on or off sale.
    let etag = answer.text_field("etag").map(|etag| match answer.number_field("availability") {
        // Unspecified, or on sale.
        0 | 1 => format!("\"{etag}\""),
        not_on_sale => format!("\"{etag}-{not_on_sale}\""),
    });
    // The ETag may be in a list, or marked as weak by a proxy that compresses.
    let is_cached = etag.as_ref().zip(head.if_none_match).is_some_and(|(etag, cached_etags)| {
        cached_etags.to_str().is_ok_and(|cached_etags| cached_etags.contains(etag))
    });
    let caching = etag.map(|etag| [(header::ETAG, etag), (header::CACHE_CONTROL, "no-cache".to_owned())]);
    if is_cached {
        return Ok((StatusCode::NOT_MODIFIED, caching, ()).into_response());
    }
    let response_body = match call.response_body {
        // The declaration names no field, so the body is the whole response.
        "" => answer,
        field => answer.message_field(field).ok_or_else(|| internal_problem(format!("{field} is no message")))?,
    };
    let mut json = Vec::new();
    response_body.write_json(&mut json)?;
    let mut response = (caching, JsonResponse(json)).into_response();
    if call.line_token {
        // All users request the same URL, so a cache could return one user's place in the waiting line to another.
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    if replayed {
        response.headers_mut().insert(REPLAYED_HEADER, HeaderValue::from_static("true"));
    } else if call.creates == "*" {
        // `creates` names the request field with the new record's id. `*` means that the record has no id, and so no
        // `Location`.
        *response.status_mut() = StatusCode::CREATED;
    } else if !call.creates.is_empty() && !existed {
        let id = if id.is_empty() { response_body.text_field("id").unwrap_or_default() } else { id.as_str() };
        *response.status_mut() = StatusCode::CREATED;
        if let Ok(location) = HeaderValue::from_str(&record_path(call, &path_params, id)) {
            response.headers_mut().insert(header::LOCATION, location);
        }
    }
    Ok(response)
}

/// Returns the path of a record that a call has created, for the header `Location`.
fn record_path(call: &Call, path_params: &PathParams, id: &str) -> String {
    let mut path = call.route.to_owned();
    for field in fields_in_path(call.route) {
        let value = path_params.get(&path_parameter_name(call, field)).map(String::as_str).unwrap_or_default();
        path = path.replace(&format!("{{{field}}}"), &encode_path_segment(value));
    }
    format!("{path}/{}", encode_path_segment(id))
}

/// Percent-encodes text as one path segment. Only the unreserved characters of RFC 3986 stay.
fn encode_path_segment(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Copies `Idempotency-Key` into the id or the request id. Returns the id of the record to create, or an empty string
/// if there is none.
fn apply_idempotency_key(call: &Call, request: &mut EncodedMessage, key: IdempotencyKey) -> Result<String, Problem> {
    // Many requests replace the same trigger, so its id does not identify the request.
    let replacing_rules = [proto::v1::IfExists::Replace, proto::v1::IfExists::Restart].map(|rule| rule as u64);
    // The name of the request field with the new record's id. It is empty if the call creates no record.
    let new_id_field = if replacing_rules.contains(&request.number_field("if_exists")) { "" } else { call.creates };
    let field = if new_id_field.is_empty() { "request_id" } else { new_id_field };
    let Some(given) = request.text_field(field).map(str::to_owned) else {
        return Ok(String::new());
    };
    // The key replaces an empty id. If both are given, they must be equal.
    let id = key.merge_with_id(given)?;
    request.set_text_field(field, &id);
    Ok(if new_id_field.is_empty() { String::new() } else { id })
}

/// Returns the name that an invalid field has over HTTP.
fn http_field_name(call: &Call, field: &str) -> String {
    let Ok(mut message) = protojson::message_descriptor(call.request) else { return field.to_owned() };
    let mut rest = field;
    if let Some(inside_body) = field.strip_prefix(call.body).and_then(|field| field.strip_prefix('.'))
        && let Some(body) = message_type_of_field(&message, call.body)
    {
        message = body;
        rest = inside_body;
    }
    let end = rest.find(['.', '[']).unwrap_or(rest.len());
    let (first, suffix) = rest.split_at(end);
    match message.get_field_by_json_name(first) {
        Some(descriptor) if descriptor.name() == call.record && find_field(&message, "id").is_none() => {
            format!("id{suffix}")
        }
        Some(descriptor) => format!("{}{suffix}", protojson::http_field_name(&descriptor)),
        // An error may name `sendAt`, which is not a field of the request. It comes from the request's field `send`,
        // which also accepts a day.
        None => match message
            .fields()
            .find(|field| json_options(field).accepts_date_shorthand && first == format!("{}At", field.json_name()))
        {
            Some(day) => day.json_name().to_owned(),
            None => rest.to_owned(),
        },
    }
}

fn internal_problem(error: impl ToString) -> Problem {
    Error::Internal(error.to_string()).into()
}

/// Returns the descriptor of the message in a field.
fn message_type_of_field(message: &MessageDescriptor, field: &str) -> Option<MessageDescriptor> {
    message.get_field_by_name(field)?.kind().as_message().cloned()
}

impl From<JsonError> for Problem {
    fn from(error: JsonError) -> Problem {
        Problem::invalid_field(if error.field.is_empty() { "body".to_owned() } else { error.field }, error.expected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_one_segment() {
        assert_eq!(encode_path_segment("seat-{concert-7}/A12"), "seat-%7Bconcert-7%7D%2FA12");
    }

    #[test]
    fn fields_are_called_as_in_the_request() {
        let call = |name: &str| CALLS.iter().find(|call| call.name == name).expect("declared");
        for (name, field, expected) in [
            ("PutProduct", "product.priceWon", "priceWon"),
            ("Reserve", "giftId", "id"),
            ("Reserve", "sendAt", "send"),
            ("Reserve", "sender.phone", "sender.phone"),
            ("AddTerminal", "terminalId", "id"),
            ("AddTerminal", "shopId", "shopId"),
            ("GetGift", "giftId", "id"),
            ("PlaceOrder", "saleId", "saleId"),
        ] {
            assert_eq!(http_field_name(call(name), field), expected, "{name}");
        }
    }
}
