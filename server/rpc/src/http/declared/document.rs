//! Builds the OpenAPI description of all routes from the descriptors and comments of the .proto files.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost_types::FileDescriptorProto;
use proto::calls::Call;
use protojson::prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use protojson::{DESCRIPTOR_POOL, json_options};
use serde_json::{Map, Value, json};
use utoipa::openapi::OpenApi;

use super::required::RequiredFields;
use super::{fields_in_path, http_calls, path_parameter_name, path_template, security};
use crate::calls::method_descriptor;
use crate::routes::{ROUTES, Route, RouteStyle};

const JSON: &str = "application/json";
const NAMESPACE_DESCRIPTION: &str = "The namespace (tenant). Use `default` if you have only one.";

/// Returns the description of the *declared* calls, whose routes the .proto files define, of the handwritten routes and
/// of `/problems`.
pub(in crate::http) fn openapi_document() -> OpenApi {
    let methods_with_body = ROUTES.iter().filter(|route| route.has_body()).map(|route| route.grpc_method);
    let methods = http_calls().map(|call| call.path).chain(methods_with_body);
    let requests = methods.map(|path| method_descriptor(path).input()).collect();
    let mut schemas = Schemas { by_name: Map::new(), required: RequiredFields::new(requests) };
    schemas.add_batch_response("Schedule");
    schemas.add_batch_response("Cancel");
    let mut paths = problem_paths();
    let mut tags = Vec::new();
    for call in http_calls() {
        let method = method_descriptor(call.path);
        let service = method.parent_service();
        let tag = openapi_tag(&method);
        if !tags.iter().any(|known: &Value| known["name"] == tag) {
            let description = proto_comment(service.parent_file().file_descriptor_proto(), service.path());
            tags.push(json!({ "name": tag, "description": first_sentence(&description) }));
        }
        paths[path_template(call)][call.verb.to_lowercase()] = declared_operation(call, &method, &mut schemas);
    }
    for route in ROUTES {
        paths[route.path][route.http_method().to_lowercase()] = handwritten_operation(route, &mut schemas);
    }
    let document = json!({
        "openapi": "3.1.0",
        "info": { "title": "", "version": "" },
        "tags": tags,
        "paths": paths,
        "components": { "schemas": schemas.by_name, "securitySchemes": security::schemes() },
    });
    serde_json::from_value(document).expect("made to be one")
}

/// Returns the tag of a method: `sales` for those of `SaleService`.
fn openapi_tag(method: &MethodDescriptor) -> String {
    let name = method.parent_service().name().trim_end_matches("Service");
    match name {
        "Executor" => "work".to_owned(),
        "Scheduler" => "triggers".to_owned(),
        "Cluster" | "Audit" | "Series" | "Bulk" => name.to_lowercase(),
        name => format!("{}s", snake_case(name).replace('_', " ")),
    }
}

/// Returns the parts that every operation has. The caller adds the responses for a success.
fn new_operation(id: &str, tag: &str, description: &str, parameters: &[Value]) -> Value {
    json!({
        "tags": [tag], "operationId": id, "summary": first_sentence(description), "description": description,
        "parameters": parameters, "security": [],
        "responses": { "default": response_with("An error.", "application/problem+json", &schema_ref("Problem")) },
    })
}

/// Returns a [`new_operation`] with the tag, the comment and the credentials of a gRPC method.
fn method_operation(id: &str, method_path: &str, parameters: &[Value]) -> Value {
    let method = method_descriptor(method_path);
    let description = proto_comment(method.parent_file().file_descriptor_proto(), method.path());
    let mut operation = new_operation(id, &openapi_tag(&method), &description, parameters);
    operation["security"] = security::accepted_schemes(method_path);
    operation
}

fn problem_paths() -> Value {
    let path_item = |id, description, parameters: &[Value], schema| {
        let mut operation = new_operation(id, "problems", description, parameters);
        operation["responses"]["200"] = response_with("Success.", JSON, &schema_ref(schema));
        json!({ "get": operation })
    };
    let reason = string_parameter("reason", "path", "The reason of an error, such as ALREADY_FIRED.");
    json!({
        "/problems": path_item("list_problems", "Lists the kinds of problems.", &[], "ProblemKinds"),
        "/problems/{reason}": path_item("get_problem", "Describes one kind of problem.", &[reason], "ProblemKind"),
    })
}

fn handwritten_operation(route: &Route, schemas: &mut Schemas) -> Value {
    let method = method_descriptor(route.grpc_method);
    let mut operation = method_operation(route.operation_id, route.grpc_method, &handwritten_parameters(route));
    if route.has_body() {
        operation["requestBody"] = request_body(&schemas.message_ref(&method.input()));
    }
    let events = |schema| response_with("A stream of events.", "text/event-stream", &schema);
    let responses = &mut operation["responses"];
    match route.style {
        RouteStyle::WebSocket => responses["101"] = json!({ "description": "The connection is now a WebSocket." }),
        RouteStyle::ServerSentEvents => responses["200"] = events(schemas.message_ref(&method.output())),
        RouteStyle::ServerSentRecords => {
            // Each event is the record in the response's first field, not the whole response.
            responses["200"] = events(schemas.field_schema(&method.output().get_field(1).expect("a record")));
            responses["204"] = json!({ "description": "The client has already received the last event." });
        }
        _ => responses["200"] = response_with("Success.", JSON, &schemas.message_ref(&method.output())),
    }
    operation
}

/// Returns the parameters of a route. Their order must stay, because generated clients pass them by position.
fn handwritten_parameters(route: &Route) -> Vec<Value> {
    let mut parameters = Vec::new();
    for name in fields_in_path(route.path) {
        let description = if name == "namespace" { NAMESPACE_DESCRIPTION } else { "" };
        parameters.push(string_parameter(name, "path", description));
    }
    if route.is_resumable {
        let mut header = string_parameter("Last-Event-ID", "header", "Resume after the event with this id.");
        // Clients that were generated from a released document may pass null.
        header["schema"]["type"] = json!(["string", "null"]);
        parameters.push(header);
    }
    parameters.extend((route.query_parameters)().iter().map(|parameter| json!(parameter)));
    if matches!(route.style, RouteStyle::RequestInQuery | RouteStyle::RequestInBody) {
        parameters.push(timeout_header());
    }
    parameters
}

/// Describes a declared call. Its `route` is the HTTP path, its `path` the gRPC method, and its `creates` the request
/// field with the id of the record that it creates, if any.
fn declared_operation(call: &Call, method: &MethodDescriptor, schemas: &mut Schemas) -> Value {
    let request = method.input();
    let response = method.output();
    let in_path = |field: &FieldDescriptor| fields_in_path(call.route).any(|path| path == field.name());
    let other_fields: Vec<FieldDescriptor> =
        request.fields().filter(|field| call.body != field.name() && !in_path(field)).collect();
    let parameters = declared_parameters(call, &request, &other_fields, schemas);
    let body_message = |message: &MessageDescriptor, field: &str| match field {
        "" | "*" => message.clone(),
        field => {
            find_field(message, field).and_then(|field| field.kind().as_message().cloned()).unwrap_or(message.clone())
        }
    };
    let operation_id = if call.operation.is_empty() { snake_case(call.name) } else { call.operation.to_owned() };
    let mut operation = method_operation(&operation_id, call.path, &parameters);
    let success = schemas.message_ref(&body_message(&response, call.response_body));
    let responses = &mut operation["responses"];
    responses["200"] = response_with("Success, or the replayed response to a retry.", JSON, &success);
    if !call.creates.is_empty() {
        responses["201"] = response_with("Created.", JSON, &success);
    }
    if response.get_field_by_name("etag").is_some() {
        responses["304"] = json!({ "description": "Not modified: the ETag matches If-None-Match." });
    }
    // `body` names the request field that is the HTTP body. `*` means all fields that are not in the path.
    if !call.body.is_empty() {
        let mut body = schemas.message_ref(&body_message(&request, call.body));
        if call.body != "*" && !other_fields.is_empty() {
            body = json!({ "allOf": [body, schemas.object_schema(other_fields.into_iter())] });
        }
        operation["requestBody"] = request_body(&body);
    }
    operation
}

/// Returns the parameters in the path, the query and the headers. `other_fields` are the request's fields that are
/// neither in the path nor named by `call.body`.
fn declared_parameters(
    call: &Call,
    request: &MessageDescriptor,
    other_fields: &[FieldDescriptor],
    schemas: &mut Schemas,
) -> Vec<Value> {
    let mut parameters = Vec::new();
    for path in fields_in_path(call.route) {
        let description = find_field(request, path).as_ref().map(field_description).unwrap_or_default();
        parameters.push(string_parameter(&path_parameter_name(call, path), "path", &description));
    }

    if call.body.is_empty() {
        for field in other_fields {
            parameters.push(json!({
                "name": protojson::http_field_name(field), "in": "query", "required": json_options(field).is_required,
                "description": field_description(field), "schema": schemas.field_schema(field),
            }));
        }
    }
    if call.line_token {
        let description = "The token of a place in a waiting line, instead of an API key.";
        parameters.push(string_parameter("Line-Token", "header", description));
    }
    // `creates` is empty if the call creates no record, and `*` if the record has no id.
    if !matches!(call.creates, "" | "*") || request.get_field_by_name("request_id").is_some() {
        let description = "A unique value, such as a UUID. A retry with the same key gets the first response.";
        parameters.push(string_parameter("Idempotency-Key", "header", description));
    }
    parameters.push(timeout_header());
    parameters
}

/// Describes a parameter in the `path`, which is required, or in a `header`, which is optional.
fn string_parameter(name: &str, location: &str, description: &str) -> Value {
    json!({
        "name": name, "in": location, "required": location == "path", "description": description,
        "schema": { "type": "string" },
    })
}

fn timeout_header() -> Value {
    let description = "How long the caller waits, such as 5s or 250ms. `limits.call_timeout` caps it.";
    string_parameter("Request-Timeout", "header", description)
}

fn request_body(schema: &Value) -> Value {
    json!({ "required": true, "content": { JSON: { "schema": schema } } })
}

fn response_with(description: &str, media_type: &str, schema: &Value) -> Value {
    json!({ "description": description, "content": { media_type: { "schema": schema } } })
}

fn schema_ref(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// The schemas of messages and enums, each written once.
struct Schemas {
    by_name: Map<String, Value>,
    required: RequiredFields,
}

impl Schemas {
    /// Returns a reference to the schema of a message, and writes that schema on first use.
    fn message_ref(&mut self, message: &MessageDescriptor) -> Value {
        let name = schema_name(message.full_name());
        if !self.by_name.contains_key(&name) {
            // The placeholder ends the recursion of a message that contains itself.
            self.by_name.insert(name.clone(), Value::Null);
            let mut schema = self.object_schema(message.fields());
            schema["description"] = proto_comment(message.parent_file().file_descriptor_proto(), message.path()).into();
            self.by_name.insert(name.clone(), schema);
        }
        schema_ref(&name)
    }

    /// Adds the response of a batch of the call `call_name`. Over HTTP, its results differ from those in the .proto
    /// file.
    fn add_batch_response(&mut self, call_name: &str) {
        let response =
            DESCRIPTOR_POOL.get_message_by_name(&format!("bosingak.v1.{call_name}Response")).expect("described");
        let result = json!({
            "type": "object", "description": "Either the response of the single call, or its problem.",
            "properties": {
                "response": self.message_ref(&response),
                "problem": schema_ref("Problem"),
            },
        });
        self.by_name.insert(format!("Batch{call_name}Result"), result);
        let items = schema_ref(&format!("Batch{call_name}Result"));
        let results = json!({ "type": "array", "description": "In the order of the items.", "items": items });
        let batch = json!({ "type": "object", "properties": { "results": results }, "required": ["results"] });
        self.by_name.insert(format!("Batch{call_name}Response"), batch);
    }

    fn object_schema(&mut self, fields: impl Iterator<Item = FieldDescriptor>) -> Value {
        let mut properties = Map::new();
        let mut required = Vec::new();
        for field in fields {
            let mut schema = self.field_schema(&field);
            schema["description"] = field_description(&field).into();
            let name = protojson::http_field_name(&field);
            if json_options(&field).allows_bytes_as_text {
                let text = json!({ "type": "string", "description": format!("{name} as a string, if it is text.") });
                // utoipa reads null as "no type", which client generators map to their type for any value.
                let any =
                    json!({ "type": null, "description": format!("In requests: any JSON value, instead of {name}.") });
                properties.extend([(format!("{name}Text"), text), (format!("{name}Json"), any)]);
            }
            if self.required.is_required(&field) {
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
        if !self.by_name.contains_key(&name) {
            let values: Vec<String> = enumeration.values().map(|value| value.name().to_owned()).collect();
            self.by_name.insert(name.clone(), json!({ "type": "string", "enum": values }));
        }
        schema_ref(&name)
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
            _ if json_options(field).is_written_as_number => json!({ "type": "integer", "format": "int64" }),
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::Double | Kind::Float => json!({ "type": "number", "format": "double" }),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({ "type": "integer" }),
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "minimum": 0 }),
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "pattern": "^[0-9]{1,20}$" }),
            Kind::Enum(enumeration) => self.enum_ref(&enumeration),
            Kind::Message(message) => match message.full_name() {
                "google.protobuf.Timestamp" => json!({ "type": "string", "format": "date-time" }),
                "google.rpc.Status" => schema_ref("Problem"),
                "google.protobuf.Duration" => json!({ "type": "string" }),
                _ if json_options(field).accepts_date_shorthand => {
                    json!({ "allOf": [self.message_ref(&message), { "type": "object", "properties": {
                    "date": { "type": "string", "format": "date", "description": "A day, instead of a local time." },
                    "time": { "type": "string", "description": "The time on that day, such as 09:30. Default: 00:00." },
                } }] })
                }
                _ => self.message_ref(&message),
            },
            Kind::String | Kind::Bytes | Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!({ "type": "string" }),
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
    let description = proto_comment(field.parent_file().file_descriptor_proto(), field.path());
    let is_namespace = description.is_empty() && field.name() == "namespace";
    if is_namespace { NAMESPACE_DESCRIPTION.to_owned() } else { description }
}

/// Returns the leading comment of an element in a .proto file.
fn proto_comment(file: &FileDescriptorProto, path: &[i32]) -> String {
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
    let messages = DESCRIPTOR_POOL.all_messages().map(|message| message.full_name().to_owned());
    let names = messages.chain(DESCRIPTOR_POOL.all_enums().map(|names| names.full_name().to_owned()));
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
