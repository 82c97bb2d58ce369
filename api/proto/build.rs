//! Compiles the .proto files without protoc (protox is pure Rust), and writes down their calls and limits.

#[path = "build/limits.rs"]
mod limits;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use prost_types::FileDescriptorSet;
use protox::prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, ReflectMessage, Value};

type Anything<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> Anything<()> {
    println!("cargo:rerun-if-changed=proto");
    let mut files = Vec::new();
    find(Path::new("proto/bosingak"), &mut files)?;
    files.sort();
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).include_source_info(true).open_files(&files)?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    // With the options that files of ours declare, which the types of prost leave out.
    std::fs::write(out.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    std::fs::write(out.join("calls.rs"), calls(&compiler.descriptor_pool())?)?;
    std::fs::write(out.join("limits.rs"), limits::tables(&compiler.descriptor_pool())?)?;

    let mut descriptors: FileDescriptorSet = compiler.file_descriptor_set();
    // What only describes calls is not sent.
    let describes = [
        "google/api/annotations.proto",
        "google/api/http.proto",
        "google/protobuf/descriptor.proto",
        "bosingak/call/v1/call.proto",
    ];
    descriptors.file.retain(|file| !describes.contains(&file.name()));
    let mut config = prost_build::Config::new();
    config.enable_type_names();
    tonic_prost_build::configure()
        // Of declared calls the server answers the bytes: what implements a service has only its other ones.
        .generate_default_stubs(true)
        .codec_path("crate::Codec")
        .bytes(".bosingak")
        .btree_map(".bosingak")
        .extern_path(".google.rpc.Status", "::tonic_types::Status")
        .include_file("modules.rs")
        .compile_fds_with_config(descriptors, config)?;
    Ok(())
}

fn find(directory: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        match path.is_dir() {
            true => find(&path, files)?,
            false => files.push(path),
        }
    }
    Ok(())
}

/// The source of `calls::CALLS`, an implementation of `calls::Request` for each, and a macro that lists them.
fn calls(pool: &DescriptorPool) -> Anything<String> {
    let (mut table, mut requests) = (String::new(), String::new());
    let mut services: BTreeMap<String, (String, String)> = BTreeMap::new();
    let mut count = 0;
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let Some(call) = option(&method, "bosingak.call.v1.call") else { continue };
        let http = option(&method, "google.api.http");
        let http = |field: &str| http.as_ref().map(|http| text(http, field)).unwrap_or_default();
        let (request, response) = (method.input(), method.output());
        let message = rust_path(request.full_name());
        let record = ["record", "payment"].map(|option| text(&call, option)).concat();
        let places = [("Record", "record"), ("Code", "code"), ("Link", "link")];
        let said = places.iter().find(|(_, option)| !text(&call, option).is_empty());
        let place = match said {
            _ if is(&call, "replica") => "Place::Anywhere".to_owned(),
            Some((place, option)) => format!("Place::{place}({})", field(&text(&call, option))),
            None if !text(&call, "payment").is_empty() => {
                format!("Place::Record(paid_for({}))", field(&text(&call, "payment")))
            }
            None if is(&call, "first_operation") => {
                "Place::Record(self.operations.first().map_or(\"\", |first| first.id()))".to_owned()
            }
            None if is(&call, "settings") => "Place::Settings".to_owned(),
            None => "Place::Anywhere".to_owned(),
        };
        let (led, anywhere) = services.entry(method.parent_service().name().to_owned()).or_default();
        let list = if place == "Place::Anywhere" { anywhere } else { led };
        write!(list, "$crate::{message}, ")?;
        let has = |name: &str| request.get_field_by_name(name).is_some();
        let namespace = if has("namespace") { "Some(&mut self.namespace)" } else { "None" };
        let request_id = match (has("request_id"), has("if_exists")) {
            (true, true) => "self.replaces().then_some(&mut self.request_id)",
            (true, false) => "Some(&mut self.request_id)",
            (false, _) => "None",
        };
        let drawn = if is(&call, "draws_id") {
            let id = format!("Some(&mut self.{})", text(&call, "creates"));
            if has("if_exists") {
                format!("if self.restarts() || self.has_links() {{ None }} else {{ {id} }}")
            } else {
                id
            }
        } else {
            "None".to_owned()
        };
        let repeatable = match (is(&call, "once"), has("expected_version") && !has("request_id")) {
            (true, _) => "false",
            (false, true) => "self.expected_version == 0",
            (false, false) => "true",
        };
        writeln!(
            requests,
            "impl Request for crate::{message} {{\n    type Response = crate::{};\n    const CALL: &'static Call = &CALLS[{count}];\n    \
             fn namespace(&mut self) -> Option<&mut String> {{ {namespace} }}\n    fn place(&self) -> Place<'_> {{ {place} }}\n    \
             fn request_id(&mut self) -> Option<&mut String> {{ {request_id} }}\n    \
             fn drawn_id(&mut self) -> Option<&mut String> {{ {drawn} }}\n    fn is_repeatable(&self) -> bool {{ {repeatable} }}\n}}",
            rust_path(response.full_name()),
        )?;
        let verbs = ["get", "put", "post", "patch", "delete"];
        let verb = verbs.into_iter().find(|verb| !http(verb).is_empty()).unwrap_or_default();
        writeln!(
            table,
            "    Call {{ service: {:?}, name: {:?}, path: \"/{}/{}\", roles: &{:?}, verb: {:?}, route: {:?}, body: {:?}, response_body: {:?}, \
             record: {record:?}, creates: {:?}, line_token: {}, operation: {:?}, request: {:?}, response: {:?} }},",
            method.parent_service().full_name(),
            method.name(),
            method.parent_service().full_name(),
            method.name(),
            roles(&call),
            verb.to_uppercase(),
            http(verb),
            http("body"),
            http("response_body"),
            text(&call, "creates"),
            is(&call, "line_token"),
            text(&call, "operation"),
            request.full_name(),
            response.full_name(),
        )?;
        count += 1;
    }
    let mut rules = String::new();
    for (service, (led, anywhere)) in services {
        writeln!(
            rules,
            "    ([$($each:tt)+], {service}, $with:expr) => {{ $($each)+! {{ $with; [{led}] [{anywhere}] }} }};"
        )?;
    }
    Ok(format!(
        "/// Every call that is declared.\npub const CALLS: &[Call] = &[\n{table}];\n\n{requests}\n\
         /// Passes the declared requests of a service to a macro: those that a leader answers, then the others.\n\
         #[macro_export]\nmacro_rules! declared_calls {{\n{rules}}}\n"
    ))
}

/// An option of a method, if it has it.
fn option(method: &MethodDescriptor, name: &str) -> Option<DynamicMessage> {
    let extension = method.parent_pool().get_extension_by_name(name)?;
    let options = method.options();
    options.has_extension(&extension).then(|| options.get_extension(&extension).as_message().cloned())?
}

fn is(message: &DynamicMessage, field: &str) -> bool {
    message.get_field_by_name(field).and_then(|value| value.as_bool()).unwrap_or_default()
}

fn text(message: &DynamicMessage, field: &str) -> String {
    let value = message.get_field_by_name(field);
    value.and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

/// Names of the roles, as keys have them.
fn roles(call: &DynamicMessage) -> Vec<String> {
    let Some(roles) = call.get_field_by_name("roles") else { return Vec::new() };
    let kind = call.descriptor().get_field_by_name("roles").map(|field| field.kind());
    let name = |role: &Value| {
        let value = kind.as_ref()?.as_enum()?.get_value(role.as_enum_number()?)?;
        Some(value.name().trim_start_matches("ROLE_").to_lowercase())
    };
    roles.as_list().into_iter().flatten().filter_map(name).collect()
}

/// `bosingak.sale.v1.Sale` is `sale::v1::Sale`.
fn rust_path(name: &str) -> String {
    name.trim_start_matches("bosingak.").replace('.', "::")
}

/// The text in a field of `self`, or in a field of one of its messages.
fn field(path: &str) -> String {
    match path.split_once('.') {
        Some((message, field)) => format!("self.{message}.as_ref().map_or(\"\", |it| &it.{field})"),
        None => format!("&self.{path}"),
    }
}
