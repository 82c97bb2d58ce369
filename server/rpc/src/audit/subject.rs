//! Extracts the subject of an audit entry from a request. Entries outlive the erasure of personal data, so a string is
//! kept only if its field is known to hold an id.

use bytes::Bytes;
use input::text::cut;
use proto::admin::v1::AuditEntry;
use protojson::prost_reflect::{DynamicMessage, FieldDescriptor, Value};

const TEXT_CHARS_MAX: usize = 256;
const SUBJECT_CHARS_MAX: usize = 1_024;

/// Returns an entry with the subject, reason and operator of a request, or `None` if it cannot be decoded.
pub(super) fn of(kind: &str, request: Bytes) -> Option<AuditEntry> {
    let request = DynamicMessage::decode(protojson::describe(kind).ok()?, request).ok()?;
    let text = |name: &str| Some(cut(request.get_field_by_name(name)?.as_str()?, TEXT_CHARS_MAX).to_owned());
    let mut parts = Vec::new();
    describe(&request, "", &mut parts);
    Some(AuditEntry {
        subject: cut(&parts.join(" "), SUBJECT_CHARS_MAX).to_owned(),
        reason: text("reason").or_else(|| text("note")).unwrap_or_default(),
        operator: text("operator").unwrap_or_default(),
        ..AuditEntry::default()
    })
}

fn describe(message: &DynamicMessage, prefix: &str, parts: &mut Vec<String>) {
    for (field, value) in message.fields() {
        let path = format!("{prefix}{}", field.name());
        match (shown(&field, &path, value), value) {
            (Some(text), _) => parts.push(format!("{path}={}", cut(&text, TEXT_CHARS_MAX))),
            // An empty message can be a choice, such as the action of a bulk change.
            (None, Value::Message(inner)) if inner.fields().next().is_none() => parts.push(path),
            (None, Value::Message(inner)) => describe(inner, &format!("{path}."), parts),
            (None, _) => {}
        }
    }
}

fn shown(field: &FieldDescriptor, path: &str, value: &Value) -> Option<String> {
    let is_id = match field.name() {
        "namespace" | "id" | "id_prefix" | "topic" | "endpoint" | "peer_endpoint" | "digest" => true,
        // A `use_id` is a request id, which callers may build from the voucher's code.
        "request_id" | "use_id" | "kakao_id" => false,
        name => path == "name" || name.ends_with("_id"),
    };
    match value {
        Value::String(text) if is_id => Some(text.clone()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::U32(number) => Some(number.to_string()),
        Value::U64(number) => Some(number.to_string()),
        Value::I32(number) => Some(number.to_string()),
        Value::I64(number) => Some(number.to_string()),
        Value::F64(number) => Some(number.to_string()),
        Value::EnumNumber(number) => Some(field.kind().as_enum()?.get_value(*number)?.name().to_owned()),
        Value::List(items) => Some(format!("({})", items.len())),
        Value::Map(items) => Some(format!("({})", items.len())),
        Value::Message(inner) if matches!(field.kind().as_message()?.name(), "Timestamp" | "Duration") => {
            Some(serde_json::to_value(inner).ok()?.as_str()?.to_owned())
        }
        _ => None,
    }
}
