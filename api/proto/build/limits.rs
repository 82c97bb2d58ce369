//! Generates the tables with which `src/limits.rs` counts the items of a request's lists before it is decoded: every
//! method, and the fields (the `Shape`) of every message that a request can contain.

use std::collections::BTreeMap;
use std::fmt::Write;

use protox::prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};

use crate::BuildResult;

/// Returns the source of the tables. Fails if a list or a map of a request declares no limit.
pub fn generate_tables(pool: &DescriptorPool) -> BuildResult<String> {
    let mut methods = BTreeMap::new();
    let mut messages = BTreeMap::new();
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        // `is_large` lets a request exceed the usual size limit, `REQUEST_BYTES_MAX`.
        let row = format!(
            "    Method {{ path: {path:?}, request: {:?}, is_large: {}, is_stream: {} }},\n",
            method.input().full_name(),
            option_value(pool, &method.options(), "large_request").as_bool() == Some(true),
            method.is_client_streaming(),
        );
        methods.insert(path, row);
        collect_nested_messages(method.input(), &mut messages);
    }
    let mut shapes = String::new();
    let mut list_count = 0;
    for (name, message) in &messages {
        write!(shapes, "    Shape {{ name: {name:?}, fields: &[")?;
        for number in 0..=message.fields().map(|field| field.number()).max().unwrap_or(0) {
            match message.get_field(number) {
                Some(field) => {
                    let kind = kind_source(&field, &messages);
                    let list = list_limit_source(&field, &mut list_count)?;
                    write!(shapes, "Some(Field {{ name: {:?}, kind: Kind::{kind}, list: {list} }}), ", field.name())?;
                }
                None => shapes.push_str("None, "),
            }
        }
        shapes.push_str("] },\n");
    }
    let methods: String = methods.into_values().collect();
    Ok(format!(
        "static METHODS: &[Method] = &[\n{methods}];\nstatic SHAPES: &[Shape] = &[\n{shapes}];\n\
         const LISTS: usize = {list_count};\n"
    ))
}

fn collect_nested_messages(message: MessageDescriptor, messages: &mut BTreeMap<String, MessageDescriptor>) {
    if messages.insert(message.full_name().to_owned(), message.clone()).is_none() {
        for field in message.fields() {
            if let Kind::Message(inner) = field.kind() {
                collect_nested_messages(inner, messages);
            }
        }
    }
}

/// Returns the source code of a field's `Kind`. A message or a map entry has its index in `SHAPES`.
fn kind_source(field: &FieldDescriptor, messages: &BTreeMap<String, MessageDescriptor>) -> String {
    match field.kind() {
        Kind::Message(inner) => {
            let index = messages.keys().take_while(|name| name.as_str() != inner.full_name()).count();
            format!("{}({index})", if field.is_map() { "Entry" } else { "Message" })
        }
        Kind::String | Kind::Bytes => "Bytes".to_owned(),
        _ => "Scalar".to_owned(),
    }
}

/// Returns the source code of a field's `Option<List>`. Each list or map takes the next counter index from
/// `list_count`.
fn list_limit_source(field: &FieldDescriptor, list_count: &mut usize) -> BuildResult<String> {
    let name = field.full_name();
    if !field.is_list() && !field.is_map() {
        return Ok("None".to_owned());
    }
    if matches!(
        field.kind(),
        Kind::Float | Kind::Double | Kind::Fixed32 | Kind::Fixed64 | Kind::Sfixed32 | Kind::Sfixed64
    ) {
        return Err(format!("{name}: src/limits.rs can count packed numbers only if they are varints").into());
    }
    let Value::U32(max @ 1..) = option_value(field.parent_pool(), &field.options(), "max_items") else {
        return Err(format!("{name} is part of a request, so it needs [(bosingak.call.v1.max_items) = N]").into());
    };
    *list_count += 1;
    Ok(format!("Some(List {{ max: {max}, counter: {} }})", *list_count - 1))
}

/// Returns an option of `call.proto`, or its default.
fn option_value(pool: &DescriptorPool, options: &DynamicMessage, name: &str) -> Value {
    let extension = pool.get_extension_by_name(&format!("bosingak.call.v1.{name}")).expect("declared in call.proto");
    options.get_extension(&extension).into_owned()
}
