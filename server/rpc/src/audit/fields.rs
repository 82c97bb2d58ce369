//! Decides what an audit entry shows of each field. Entries outlive the erasure of personal data, so a string is shown
//! only if its field is known to hold an id or a setting.

use input::text::truncate_to_code_points;
use protojson::prost_reflect::{FieldDescriptor, Value};

pub(super) const TEXT_CHARS_MAX: usize = 256;

/// The strings that are shown in any message, in addition to those whose name ends in `_id`.
#[rustfmt::skip]
const SHOWN_FIELDS: &[&str] = &[
    "namespace", "id", "id_prefix", "topic", "topics", "approval_topic", "endpoint", "peer_endpoint", "digest",
    "depends_on", "parent", "retry_source",
    // Times and schedules.
    "date", "date_time", "time_zone", "local_time", "from_time", "to_time", "start", "cron", "rrule", "calendars",
    "weekend", "remove", "removed",
    // Products and sales.
    "name", "title", "brand", "image_url", "show", "section", "seats", "provider", "providers", "shop", "terminal",
    "description", "rejection_topic", "template_code",
];

/// Returns the text of a single value, or `None` if it is hidden or is a message with fields of its own.
pub(super) fn scalar_text_unless_hidden(field: &FieldDescriptor, value: &Value) -> Option<String> {
    match value {
        Value::String(_) if is_personal(field) => Some("*".to_owned()),
        Value::String(text) if is_shown(field) => Some(quote_if_needed(text)),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::U32(number) => Some(number.to_string()),
        Value::U64(number) => Some(number.to_string()),
        Value::I32(number) => Some(number.to_string()),
        Value::I64(number) => Some(number.to_string()),
        Value::F64(number) => Some(number.to_string()),
        Value::EnumNumber(number) => Some(field.kind().as_enum()?.get_value(*number)?.name().to_owned()),
        Value::Message(inner) if matches!(field.kind().as_message()?.name(), "Timestamp" | "Duration") => {
            Some(serde_json::to_value(inner).ok()?.as_str()?.to_owned())
        }
        _ => None,
    }
}

/// Shortens a text, and quotes it if it could be mistaken for several items in an entry's list of fields.
pub(super) fn quote_if_needed(text: &str) -> String {
    let text = truncate_to_code_points(text, TEXT_CHARS_MAX);
    let is_plain = !text.is_empty() && !text.chars().any(|c| c.is_whitespace() || c.is_control() || "\",".contains(c));
    if is_plain { text.to_owned() } else { format!("{text:?}") }
}

/// Returns whether the entries of a map are shown. The labels of a filter are, because nothing else identifies the
/// triggers that a bulk change has changed.
pub(super) fn shows_map_entries(field: &FieldDescriptor) -> bool {
    field.name() == "labels" && field.parent_message().name().ends_with("Filter")
}

/// Returns whether a field holds personal data. An entry then shows only `*`, to record that the request has set it.
fn is_personal(field: &FieldDescriptor) -> bool {
    // A `Party` is a gift's sender or recipient, and `message` is free text, such as a gift's greeting.
    let describes_person = field.parent_message().name() == "Party" && !["id", "time_zone"].contains(&field.name());
    describes_person || field.name() == "message" || field.full_name() == "bosingak.gift.v1.ResendGiftRequest.phone"
}

fn is_shown(field: &FieldDescriptor) -> bool {
    match field.name() {
        // Callers may build these ids from a voucher's secret code, so they are hidden in messages that have a code.
        "request_id" | "use_id" => field.parent_message().get_field_by_name("code").is_none(),
        "kakao_id" => false,
        name => SHOWN_FIELDS.contains(&name) || name.ends_with("_id"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use protojson::prost_reflect::{Kind, MessageDescriptor};

    use super::*;

    /// The strings that entries leave out, or have in a field of their own.
    #[rustfmt::skip]
    const HIDDEN: &[&str] = &[
        // Secrets.
        "code", "token", "nonce", "password", "link", "payment_key", "terminal_secret", "use_id", "request_id",
        // People.
        "login", "user", "phone", "recipient_address", "recipient_kakao", "given_by", "counted", "email",
        // Free text, which may name people.
        "reason", "note", "operator", "shard_key", "key", "error", "error_contains", "error_group", "account",
        // These change nothing.
        "page_token", "traceparent", "tzdb_version", "executor", "client", "after", "tokens", "record",
        "warnings", "run_alone_exempt_topics",
    ];

    fn hidden_in(message: &MessageDescriptor, seen: &mut BTreeSet<String>, hidden: &mut BTreeSet<String>) {
        let is_no_input = ["AuditEntry", "SeriesStatus"].contains(&message.name());
        if is_no_input || message.is_map_entry() || !seen.insert(message.full_name().to_owned()) {
            return;
        }
        for field in message.fields() {
            match field.kind() {
                Kind::Message(inner) if inner.package_name().starts_with("bosingak") => hidden_in(&inner, seen, hidden),
                Kind::String if !is_shown(&field) && !is_personal(&field) && !HIDDEN.contains(&field.name()) => {
                    hidden.insert(field.full_name().to_owned());
                }
                _ => {}
            }
        }
    }

    #[test]
    fn every_string_of_a_change_is_shown_or_known_to_be_hidden() {
        let (mut seen, mut hidden) = (BTreeSet::new(), BTreeSet::new());
        let methods = protojson::DESCRIPTOR_POOL.services().flat_map(|service| service.methods().collect::<Vec<_>>());
        let is_read = |name: &str| ["Get", "List", "Watch", "Preview"].iter().any(|verb| name.starts_with(verb));
        for method in methods.filter(|method| !is_read(method.name())) {
            hidden_in(&method.input(), &mut seen, &mut hidden);
        }
        assert!(seen.contains("bosingak.sale.v1.Item"));
        assert_eq!(hidden, BTreeSet::new(), "add each to SHOWN_FIELDS or to HIDDEN");
    }
}
