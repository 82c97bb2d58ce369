//! Builds the OpenAPI description of declared calls from the descriptors and comments of the .proto files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use prost_types::FileDescriptorProto;
use proto::calls::Call;
use protojson::prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use protojson::{POOL, form};
use serde_json::{Map, Value, json};
use utoipa::openapi::OpenApi;

use super::required::RequiredFields;
use super::{fields_in_path, http_calls, name_in_path, route};
use crate::http::exchange::Deadline;

/// The messages that undeclared routes refer to.
const HANDWRITTEN_ROUTE_MESSAGES: &[&str] = &[
    "bosingak.v1.Receipt",
    "bosingak.v1.ListResponse",
    "bosingak.v1.WatchResponse",
    "bosingak.v1.PollRequest",
    "bosingak.v1.PollResponse",
    "bosingak.v1.CompleteRequest",
    "bosingak.v1.CompleteResponse",
    "bosingak.v1.ExtendLeasesRequest",
    "bosingak.v1.ExtendLeasesResponse",
    "bosingak.v1.BatchScheduleRequest",
    "bosingak.v1.BatchCancelRequest",
    "bosingak.admin.v1.AdvanceClockRequest",
    "bosingak.admin.v1.AdvanceClockResponse",
];

/// Returns the description of all declared calls.
pub(in crate::http) fn document() -> OpenApi {
    let describe = |name: &str| POOL.get_message_by_name(name).expect("described");
    let handwritten = HANDWRITTEN_ROUTE_MESSAGES.iter().copied().filter(|name| name.ends_with("Request"));
    let requests = http_calls().map(|call| call.request).chain(handwritten).map(describe).collect();
    let mut schemas = Schemas { written: Map::new(), seen: BTreeSet::new(), required: RequiredFields::new(requests) };
    for message in HANDWRITTEN_ROUTE_MESSAGES {
        schemas.message_ref(&describe(message));
    }
    for call_name in ["Schedule", "Cancel"] {
        schemas.add_batch_response(call_name, &describe(&format!("bosingak.v1.{call_name}Response")));
    }
    let mut paths = Map::new();
    let mut tags = Vec::new();
    for call in http_calls() {
        let service = POOL.get_service_by_name(call.service).expect("described");
        let method = service.methods().find(|method| method.name() == call.name).expect("described");
        let tag = tag(call.service);
        if !tags.iter().any(|known: &Value| known["name"] == tag) {
            let description = comment(service.parent_file().file_descriptor_proto(), service.path());
            tags.push(json!({ "name": tag, "description": first_sentence(&description) }));
        }
        let path = paths.entry(route(call)).or_insert_with(|| json!({}));
        path[call.verb.to_lowercase()] = operation(call, &method, tag, &mut schemas);
    }
    let document = json!({
        "openapi": "3.1.0",
        "info": { "title": "", "version": "" },
        "tags": tags,
        "paths": paths,
        "components": { "schemas": schemas.written },
    });
    serde_json::from_value(document).expect("made to be one")
}

/// Returns the tag of a service: `sales` for `bosingak.sale.v1.SaleService`.
fn tag(service: &str) -> String {
    let name = service.rsplit('.').next().unwrap_or_default().trim_end_matches("Service");
    match name {
        "Scheduler" => "triggers".to_owned(),
        "Cluster" | "Audit" | "Series" | "Bulk" => name.to_lowercase(),
        name => format!("{}s", snake_case(name).replace('_', " ")),
    }
}

fn operation(call: &Call, method: &MethodDescriptor, tag: String, schemas: &mut Schemas) -> Value {
    let request = method.input();
    let response = method.output();
    let description = comment(method.parent_file().file_descriptor_proto(), method.path());
    let in_path = |field: &FieldDescriptor| fields_in_path(call.route).any(|path| path == field.name());
    let other_fields: Vec<FieldDescriptor> =
        request.fields().filter(|field| call.body != field.name() && !in_path(field)).collect();
    let parameters = parameters(call, &request, &other_fields, schemas);
    let body_message = |message: &MessageDescriptor, field: &str| match field {
        "" | "*" => message.clone(),
        field => {
            find_field(message, field).and_then(|field| field.kind().as_message().cloned()).unwrap_or(message.clone())
        }
    };
    let success =
        json!({ "application/json": { "schema": schemas.message_ref(&body_message(&response, call.response_body)) } });
    let problem = json!({ "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } } });
    let mut responses = json!({
        "200": { "description": "Success, or the replayed response to a retry.", "content": success },
        "default": { "description": "An error.", "content": problem },
    });
    if !call.creates.is_empty() {
        responses["201"] = json!({ "description": "Created.", "content": success });
    }
    if response.get_field_by_name("etag").is_some() {
        responses["304"] = json!({ "description": "Not modified: the ETag matches If-None-Match." });
    }
    let name = if call.operation.is_empty() { snake_case(call.name) } else { call.operation.to_owned() };
    let mut operation = json!({
        "tags": [tag], "operationId": name, "summary": first_sentence(&description), "description": description,
        "parameters": parameters, "responses": responses,
    });
    if !call.body.is_empty() {
        let mut body = schemas.message_ref(&body_message(&request, call.body));
        if call.body != "*" && !other_fields.is_empty() {
            body = json!({ "allOf": [body, schemas.object_schema(other_fields.into_iter())] });
        }
        operation["requestBody"] = json!({ "required": true, "content": { "application/json": { "schema": body } } });
    }
    operation
}

/// Returns the parameters in the path, the query and the headers. `other_fields` are the fields that are neither in the
/// path nor the body's record.
fn parameters(
    call: &Call,
    request: &MessageDescriptor,
    other_fields: &[FieldDescriptor],
    schemas: &mut Schemas,
) -> Vec<Value> {
    let mut parameters = Vec::new();
    for path in fields_in_path(call.route) {
        let field = find_field(request, path);
        parameters.push(json!({
            "name": name_in_path(call, path), "in": "path", "required": true,
            "description": field.as_ref().map(field_description).unwrap_or_default(), "schema": { "type": "string" },
        }));
    }

    if call.body.is_empty() {
        for field in other_fields {
            parameters.push(json!({
                "name": protojson::name(field), "in": "query", "required": form(field).required,
                "description": field_description(field), "schema": schemas.field_schema(field),
            }));
        }
    }
    if call.line_token {
        parameters.push(json!({
            "name": "Line-Token", "in": "header", "required": false, "schema": { "type": "string" },
            "description": "The token of a place in a waiting line, instead of an API key.",
        }));
    }
    if !matches!(call.creates, "" | "*") || request.get_field_by_name("request_id").is_some() {
        parameters.push(json!({
            "name": "Idempotency-Key", "in": "header", "required": false, "schema": { "type": "string" },
            "description": "A unique value, such as a UUID. A retry with the same key gets the first response.",
        }));
    }
    parameters.push(json!(Deadline::parameter()));
    parameters
}

/// The schemas of messages and enums, each written once.
struct Schemas {
    written: Map<String, Value>,
    seen: BTreeSet<String>,
    required: RequiredFields,
}

impl Schemas {
    /// Returns a reference to the schema of a message, and writes that schema on first use.
    fn message_ref(&mut self, message: &MessageDescriptor) -> Value {
        let name = schema_name(message.full_name());
        if self.seen.insert(name.clone()) {
            let mut schema = self.object_schema(message.fields());
            schema["description"] = comment(message.parent_file().file_descriptor_proto(), message.path()).into();
            self.written.insert(name.clone(), schema);
        }
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }

    /// Adds the response of a batch of the call `call_name`. Over HTTP its results are not those of the protocol.
    fn add_batch_response(&mut self, call_name: &str, response: &MessageDescriptor) {
        let result = json!({
            "type": "object", "description": "Either the response of the single call, or its problem.",
            "properties": {
                "response": self.message_ref(response),
                "problem": { "$ref": "#/components/schemas/Problem" },
            },
        });
        self.written.insert(format!("Batch{call_name}Result"), result);
        let items = json!({ "$ref": format!("#/components/schemas/Batch{call_name}Result") });
        let results = json!({ "type": "array", "description": "In the order of the items.", "items": items });
        let batch = json!({ "type": "object", "properties": { "results": results }, "required": ["results"] });
        self.written.insert(format!("Batch{call_name}Response"), batch);
    }

    fn object_schema(&mut self, fields: impl Iterator<Item = FieldDescriptor>) -> Value {
        let mut properties = Map::new();
        let mut required = Vec::new();
        for field in fields {
            let mut schema = self.field_schema(&field);
            schema["description"] = field_description(&field).into();
            let name = protojson::name(&field);
            if form(&field).text {
                let text = json!({ "type": "string", "description": format!("{name} as a string, if it is text.") });
                // utoipa reads null as "no type", which client generators map to their type for any value.
                let any =
                    json!({ "type": null, "description": format!("In requests: any JSON value, instead of {name}.") });
                properties.extend([(format!("{name}Text"), text), (format!("{name}Json"), any)]);
            }
            if self.required.contains(&field) {
                required.push(name.clone());
            }
            properties.insert(name, schema);
        }
        let mut object = json!({ "type": "object", "properties": properties });
        if !required.is_empty() {
            object["required"] = required.into();
        }
        object
    }

    fn enum_ref(&mut self, enumeration: &EnumDescriptor) -> Value {
        let name = schema_name(enumeration.full_name());
        if self.seen.insert(name.clone()) {
            let values: Vec<String> = enumeration.values().map(|value| value.name().to_owned()).collect();
            self.written.insert(name.clone(), json!({ "type": "string", "enum": values }));
        }
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }

    fn field_schema(&mut self, field: &FieldDescriptor) -> Value {
        if field.is_map() {
            let value = field.kind().as_message().map(|entry| self.element_schema(&entry.map_entry_value_field()));
            return json!({ "type": "object", "additionalProperties": value });
        }
        let element = self.element_schema(field);
        if field.is_list() { json!({ "type": "array", "items": element }) } else { element }
    }

    fn element_schema(&mut self, field: &FieldDescriptor) -> Value {
        match field.kind() {
            _ if form(field).number => json!({ "type": "integer", "format": "int64" }),
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "minimum": 0 }),
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "pattern": "^[0-9]{1,20}$" }),
            Kind::Enum(enumeration) => self.enum_ref(&enumeration),
            Kind::Message(message) => match message.full_name() {
                "google.protobuf.Timestamp" => json!({ "type": "string", "format": "date-time" }),
                "google.rpc.Status" => json!({ "$ref": "#/components/schemas/Problem" }),
                "google.protobuf.Duration" => json!({ "type": "string" }),
                _ if form(field).day => {
                    json!({ "allOf": [self.message_ref(&message), { "type": "object", "properties": {
                    "date": { "type": "string", "format": "date", "description": "A day, instead of a local time." },
                    "time": { "type": "string", "description": "The time on that day, such as 09:30. Default: 00:00." },
                } }] })
                }
                _ => self.message_ref(&message),
            },
            _ => json!({ "type": "string" }),
        }
    }
}

/// Returns the field at a path of one or two names.
fn find_field(message: &MessageDescriptor, path: &str) -> Option<FieldDescriptor> {
    match path.split_once('.') {
        Some((outer, inner)) => message.get_field_by_name(outer)?.kind().as_message()?.get_field_by_name(inner),
        None => message.get_field_by_name(path),
    }
}

fn field_description(field: &FieldDescriptor) -> String {
    let description = comment(field.parent_file().file_descriptor_proto(), field.path());
    let is_namespace = description.is_empty() && field.name() == "namespace";
    if is_namespace { "The namespace (tenant). Use `default` if you have only one.".to_owned() } else { description }
}

/// Returns the leading comment of an element in a .proto file.
fn comment(file: &FileDescriptorProto, path: &[i32]) -> String {
    let locations = file.source_code_info.iter().flat_map(|info| &info.location);
    let found = locations.into_iter().find(|location| location.path == path);
    let text = found.and_then(|location| location.leading_comments.as_deref()).unwrap_or_default();
    text.lines().map(str::trim).collect::<Vec<_>>().join("\n").trim().to_owned()
}

fn first_sentence(text: &str) -> String {
    let line = text.replace('\n', " ");
    match line.split_once(". ") {
        Some((first, _)) => format!("{first}."),
        None => line,
    }
}

/// Returns the schema name: `Sale` for `bosingak.sale.v1.Sale`. If several packages use a name, only the one in
/// `bosingak.v1` is shortened.
fn schema_name(name: &str) -> String {
    let qualified = name.trim_start_matches("bosingak.");
    let last = name.rsplit('.').next().unwrap_or_default();
    if qualified == format!("v1.{last}") || PACKAGES_PER_NAME.get(last).is_none_or(|count| *count < 2) {
        last.to_owned()
    } else {
        qualified.to_owned()
    }
}

/// The number of packages that use each name.
static PACKAGES_PER_NAME: LazyLock<BTreeMap<String, usize>> = LazyLock::new(|| {
    let messages = POOL.all_messages().map(|message| message.full_name().to_owned());
    let names = messages.chain(POOL.all_enums().map(|names| names.full_name().to_owned()));
    let own_names = names.filter(|name| name.starts_with("bosingak."));
    own_names.fold(BTreeMap::new(), |mut counts, name| {
        *counts.entry(name.rsplit('.').next().unwrap_or_default().to_owned()).or_default() += 1;
        counts
    })
});

/// Converts `PutSale` to `put_sale`.
fn snake_case(name: &str) -> String {
    let mut out = String::new();
    for (index, letter) in name.chars().enumerate() {
        if letter.is_uppercase() && index > 0 {
            out.push('_');
        }
        out.extend(letter.to_lowercase());
    }
    out
}
