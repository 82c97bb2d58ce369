//! Builds the request message of a call whose route is declared in its .proto file, from the path, the query and the
//! body.
//!
//! A [`Call`] is here the declaration of a method, whose `request` and `response` are the names of message types.
//! `call.body` names the request field that the body fills, here called the **record**, such as the `sale` of
//! `PutSale`. `*` means all fields that are not in the path. A **member** is a name and its value in a JSON object.

use std::borrow::Cow;
use std::collections::BTreeSet;

use proto::calls::Call;
use protojson::prost_reflect::{Kind, MessageDescriptor};
use protojson::{Document, EncodedMessage, Error as JsonError, Member, RawJson, find_field};

use super::{
    PathParams, fields_in_path, http_calls, internal_problem, message_type_of_field, path_parameter_name, path_template,
};
use crate::http::Problem;
use crate::http::json::check_matches_path;

/// Builds the message. A field that several parts of the request give must have the same value in all of them.
pub(super) fn build(
    call: &Call,
    path_params: &PathParams,
    query: Vec<(String, String)>,
    body: &str,
) -> Result<EncodedMessage, Problem> {
    let descriptor = protojson::message_descriptor(call.request)?;
    let body = Document::parse(body)?;
    let query = parse_query_parameters(call, &descriptor, query)?;
    let query = query.iter().map(|(name, value)| (Cow::from(name), value.json()));
    let (mut request, mut record) = match message_type_of_field(&descriptor, call.body) {
        None => (EncodedMessage::from_json_members(call.request, body.json().members()?.chain(query))?, None),
        Some(record_type) => {
            // The body may mix fields of the request, such as expectedVersion, with those of its record.
            let is_request_field = |(name, _): &Member<'_>| {
                find_field(&record_type, name).is_none() && name != call.body && find_field(&descriptor, name).is_some()
            };
            let members = body_members(call, &descriptor, &record_type, body.json())?;
            let request =
                EncodedMessage::from_json_members(call.request, members.clone().filter(is_request_field).chain(query))?;
            let record = EncodedMessage::from_json_members(
                record_type.full_name(),
                members.filter(|member| !is_request_field(member)),
            )?;
            (request, Some(record))
        }
    };
    for path in fields_in_path(call.route) {
        let name = path_parameter_name(call, path);
        let (message, field) = match (path.split_once('.'), &mut record) {
            (Some((_, field)), Some(record)) => (record, field),
            _ => (&mut request, path),
        };
        // A client may send back a whole record that it has read, including the id that is also in the path.
        let in_body = message.text_field(field).ok_or_else(|| internal_problem(format!("{path} is no field")))?;
        let in_path = path_params.get(&name).map_or("", String::as_str);
        check_matches_path(in_body, in_path, name)?;
        message.set_text_field(field, in_path);
    }
    if let Some(record) = record {
        request.set_message_field(call.body, &record);
    }
    Ok(request)
}

/// Checks the names of the query parameters, and converts their values to JSON.
fn parse_query_parameters(
    call: &Call,
    descriptor: &MessageDescriptor,
    query: Vec<(String, String)>,
) -> Result<Vec<(String, Document<'static>)>, Problem> {
    let parameter = |(name, text): (String, String)| {
        let field = find_field(descriptor, &name).filter(|field| {
            let is_in_body = call.body == "*" || call.body == field.name();
            !is_in_body && !fields_in_path(call.route).any(|path| path == field.name())
        });
        let field = field
            .ok_or_else(|| Problem::invalid_field(name.as_str(), "expected nothing: there is no such parameter"))?;
        // Decoding the query has turned the `+` of a timestamp's UTC offset into a space.
        let text = if field.kind() == Kind::String { text } else { input::time::restore_offset_plus(text) };
        Ok((name, Document::from_string_value(&text)))
    };
    query.into_iter().map(parameter).collect()
}

/// Returns the members of a body. If it has the shape of the GET response, such as a shop with its terminals, returns
/// those of the record instead. This lets a client send back what it has read.
fn body_members<'a>(
    call: &Call,
    request: &MessageDescriptor,
    record_type: &MessageDescriptor,
    body: RawJson<'a>,
) -> Result<impl Iterator<Item = Member<'a>> + Clone + use<'a>, JsonError> {
    let wrapped = body.get(call.body)?.filter(|record| record.is_object()).and_then(|record| {
        let get = http_calls().find(|other| other.verb == "GET" && path_template(other) == path_template(call))?;
        Some((record, protojson::message_descriptor(get.response).ok()?))
    });
    let (record, get_response_type) = wrapped.unzip();
    let added_by_caller = body.members()?.filter(move |(name, _)| {
        get_response_type.as_ref().is_none_or(|get_response| find_field(get_response, name).is_none())
    });
    // The fields that the caller has added take precedence.
    let mut replaced = BTreeSet::new();
    if record.is_some() {
        let is_known =
            |name: &Cow<'_, str>| find_field(record_type, name).or_else(|| find_field(request, name)).is_some();
        replaced.extend(added_by_caller.clone().map(|(name, _)| name).filter(is_known));
    }
    let record = record.map(RawJson::members).transpose()?.into_iter().flatten();
    Ok(record.filter(move |(name, _)| !replaced.contains(name)).chain(added_by_caller))
}
