//! Compiles the .proto files without protoc (protox is pure Rust), and generates tables of their calls and limits.
//!
//! A method is a declared call if it has the option `bosingak.call.v1.call`. `src/calls.rs` has the types that its
//! generated code uses.

#[path = "build/limits.rs"]
mod limits;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use prost_types::FileDescriptorSet;
use protox::prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, ReflectMessage, Value};

type BuildResult<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> BuildResult<()> {
    println!("cargo:rerun-if-changed=proto");
    let mut files = Vec::new();
    collect_files(Path::new("proto/bosingak"), &mut files)?;
    files.sort();
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).include_source_info(true).open_files(&files)?;
    let out_dir = PathBuf::from(std::env::var("OUT_DIR")?);
    // These bytes include our custom options, which prost's descriptor types would drop.
    std::fs::write(out_dir.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    std::fs::write(out_dir.join("calls.rs"), generate_calls(&compiler.descriptor_pool())?)?;
    std::fs::write(out_dir.join("limits.rs"), limits::generate_tables(&compiler.descriptor_pool())?)?;

    let mut descriptors: FileDescriptorSet = compiler.file_descriptor_set();
    // These files only define options. Their messages are never sent, so they need no generated code.
    let option_files = ["google/api/annotations.proto", "google/api/http.proto", "google/protobuf/descriptor.proto"];
    descriptors.file.retain(|file| !option_files.contains(&file.name()));
    let mut config = prost_build::Config::new();
    config.enable_type_names();
    tonic_prost_build::configure()
        // The server routes declared calls by itself. With stubs, a service implements only its other methods.
        .generate_default_stubs(true)
        .codec_path("crate::Codec")
        .bytes(".bosingak")
        .btree_map(".bosingak")
        .extern_path(".google.rpc.Status", "::tonic_types::Status")
        .include_file("modules.rs")
        .compile_fds_with_config(descriptors, config)?;
    Ok(())
}

fn collect_files(directory: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        match path.is_dir() {
            true => collect_files(&path, files)?,
            false => files.push(path),
        }
    }
    Ok(())
}

/// Generates `calls::CALLS`, an implementation of `calls::Request` for each call, and a macro that lists them.
fn generate_calls(pool: &DescriptorPool) -> BuildResult<String> {
    let mut table = String::new();
    let mut request_impls = String::new();
    // For each service: the request types that a leader handles, and those that any node handles.
    let mut services: BTreeMap<String, (String, String)> = BTreeMap::new();
    let mut call_index = 0;
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let Some(call) = method_option(&method, "bosingak.call.v1.call") else { continue };
        let http = method_option(&method, "google.api.http");
        let http = |field: &str| http.as_ref().map(|http| string_field(http, field)).unwrap_or_default();
        let request = method.input();
        let response = method.output();
        let message = rust_path(request.full_name());
        // Either option names the request field with the id of the record that the call is about.
        let record_id_field = ["record", "payment"].map(|option| string_field(&call, option)).concat();
        let place = place_expression(&call);
        let (leader_requests, any_node_requests) =
            services.entry(method.parent_service().name().to_owned()).or_default();
        let list = if place == "Place::Anywhere" { any_node_requests } else { leader_requests };
        write!(list, "$crate::{message}, ")?;
        let has_field = |name: &str| request.get_field_by_name(name).is_some();
        let namespace = if has_field("namespace") { "Some(&mut self.namespace)" } else { "None" };
        // A request with `if_exists` uses its request id only to replace or restart an existing trigger.
        let request_id = match (has_field("request_id"), has_field("if_exists")) {
            (true, true) => "self.replaces().then_some(&mut self.request_id)",
            (true, false) => "Some(&mut self.request_id)",
            (false, _) => "None",
        };
        // The option `draws_id` means that an empty id of the created record is generated.
        let generated_id = if bool_field(&call, "draws_id") {
            let id = format!("Some(&mut self.{})", string_field(&call, "creates"));
            if has_field("if_exists") {
                format!("if self.restarts() || self.has_links() {{ None }} else {{ {id} }}")
            } else {
                id
            }
        } else {
            "None".to_owned()
        };
        // The option `once` marks a call that is not safe to retry. Nor is a call that expects a version and has no
        // request id.
        let repeatable = match (bool_field(&call, "once"), has_field("expected_version") && !has_field("request_id")) {
            (true, _) => "false",
            (false, true) => "self.expected_version == 0",
            (false, false) => "true",
        };
        writeln!(
            request_impls,
            "impl Request for crate::{message} {{\n    type Response = crate::{};\n    const CALL: &'static Call = &CALLS[{call_index}];\n    \
             fn namespace(&mut self) -> Option<&mut String> {{ {namespace} }}\n    fn place(&self) -> Place<'_> {{ {place} }}\n    \
             fn request_id(&mut self) -> Option<&mut String> {{ {request_id} }}\n    \
             fn drawn_id(&mut self) -> Option<&mut String> {{ {generated_id} }}\n    fn is_repeatable(&self) -> bool {{ {repeatable} }}\n}}",
            rust_path(response.full_name()),
        )?;
        let verbs = ["get", "put", "post", "patch", "delete"];
        let verb = verbs.into_iter().find(|verb| !http(verb).is_empty()).unwrap_or_default();
        // `creates` names the field with a new record's id. `line_token` lets a waiting room's token replace the API
        // key, and `operation` is the OpenAPI operationId.
        writeln!(
            table,
            "    Call {{ service: {:?}, name: {:?}, path: \"/{}/{}\", roles: &{:?}, verb: {:?}, route: {:?}, body: {:?}, response_body: {:?}, \
             record: {record_id_field:?}, creates: {:?}, line_token: {}, operation: {:?}, request: {:?}, response: {:?} }},",
            method.parent_service().full_name(),
            method.name(),
            method.parent_service().full_name(),
            method.name(),
            roles(&call),
            verb.to_uppercase(),
            http(verb),
            http("body"),
            http("response_body"),
            string_field(&call, "creates"),
            bool_field(&call, "line_token"),
            string_field(&call, "operation"),
            request.full_name(),
            response.full_name(),
        )?;
        call_index += 1;
    }
    let mut macro_arms = String::new();
    for (service, (leader_requests, any_node_requests)) in services {
        writeln!(
            macro_arms,
            "    ([$($each:tt)+], {service}, $with:expr) => {{ $($each)+! {{ $with; [{leader_requests}] [{any_node_requests}] }} }};"
        )?;
    }
    Ok(format!(
        "/// Every call that is declared.\npub const CALLS: &[Call] = &[\n{table}];\n\n{request_impls}\n\
         /// Passes the declared requests of a service to a macro: those that a leader answers, then the others.\n\
         #[macro_export]\nmacro_rules! declared_calls {{\n{macro_arms}}}\n"
    ))
}

/// Returns the body of `Request::place`, which selects the node that handles a call.
fn place_expression(call: &DynamicMessage) -> String {
    // Each variant of `Place` with the option that names its request field. `Code` routes by a redemption code, and
    // `Link` by a gift recipient's secret URL.
    let places = [("Record", "record"), ("Code", "code"), ("Link", "link")];
    let routing_option = places.iter().find(|(_, option)| !string_field(call, option).is_empty());
    match routing_option {
        // The option `replica` lets any node handle the call.
        _ if bool_field(call, "replica") => "Place::Anywhere".to_owned(),
        Some((place, option)) => format!("Place::{place}({})", field_expression(&string_field(call, option))),
        None if !string_field(call, "payment").is_empty() => {
            format!("Place::Record(record_of_payment({}))", field_expression(&string_field(call, "payment")))
        }
        // A request with several operations is routed by the id in its first one.
        None if bool_field(call, "first_operation") => {
            "Place::Record(self.operations.first().map_or(\"\", |first| first.id()))".to_owned()
        }
        // `Settings` is the leader of partition 0.
        None if bool_field(call, "settings") => "Place::Settings".to_owned(),
        None => "Place::Anywhere".to_owned(),
    }
}

/// Returns an option of a method, if it is set.
fn method_option(method: &MethodDescriptor, name: &str) -> Option<DynamicMessage> {
    let extension = method.parent_pool().get_extension_by_name(name)?;
    let options = method.options();
    options.has_extension(&extension).then(|| options.get_extension(&extension).as_message().cloned())?
}

fn bool_field(message: &DynamicMessage, field: &str) -> bool {
    message.get_field_by_name(field).and_then(|value| value.as_bool()).unwrap_or_default()
}

fn string_field(message: &DynamicMessage, field: &str) -> String {
    let value = message.get_field_by_name(field);
    value.and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

/// Returns the roles of a call, spelled as in the file of API keys.
fn roles(call: &DynamicMessage) -> Vec<String> {
    let Some(roles) = call.get_field_by_name("roles") else { return Vec::new() };
    let kind = call.descriptor().get_field_by_name("roles").map(|field| field.kind());
    let name = |role: &Value| {
        let value = kind.as_ref()?.as_enum()?.get_value(role.as_enum_number()?)?;
        Some(value.name().trim_start_matches("ROLE_").to_lowercase())
    };
    roles.as_list().into_iter().flatten().filter_map(name).collect()
}

/// Converts `bosingak.sale.v1.Sale` to `sale::v1::Sale`.
fn rust_path(name: &str) -> String {
    name.trim_start_matches("bosingak.").replace('.', "::")
}

/// Returns an expression that reads the string field `field` or `message.field` of `self`.
fn field_expression(path: &str) -> String {
    match path.split_once('.') {
        Some((message, field)) => format!("self.{message}.as_ref().map_or(\"\", |it| &it.{field})"),
        None => format!("&self.{path}"),
    }
}
