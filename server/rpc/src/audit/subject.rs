//! Writes the subject of an audit entry: the fields of a request, as `field=value`.
//!
//! ```text
//! a batch:        items=(737) items[*].topic=mail,push
//! a replacement:  sale.id=tour sale.items[i2].price_won=123 (was 500) sale.items[i0]=removed
//! ```
//!
//! A list shows its size and the first five values of each field. A stream of triggers gets a second entry with its
//! size when it ends. A sale, product, series or calendar shows what differs from the stored one, such as
//! `sale.items[seat].price_won=123 (was 55000)`.

use std::collections::{BTreeMap, BTreeSet};

use input::text::truncate_to_code_points;
use proto::admin::v1::AuditEntry;
use protojson::prost_reflect::{DynamicMessage, FieldDescriptor, Value};

use super::fields::{TEXT_CHARS_MAX, quote_if_needed, scalar_text_unless_hidden, shows_map_entries};

/// The longest subject. It has room for the prices and stocks of the largest sale.
pub const SUBJECT_CHARS_MAX: usize = 8_192;
/// The most values that are shown for one field of a list's items.
const DISTINCT_VALUES_MAX: usize = 5;

/// A path and its value. The value is empty for a message without fields.
type SubjectPart = (String, String);

/// A record before and after the request that replaces it. Both have the type of the request.
pub struct RecordBeforeAndAfter {
    /// `None` if the record is new.
    pub before: Option<DynamicMessage>,
    pub after: DynamicMessage,
}

/// How the items of a list are shown, after their number.
#[derive(Clone, Copy)]
enum ListStyle {
    /// Not at all.
    CountOnly,
    /// The first distinct values of each field: `items[*].topic=mail,push`.
    Summarized,
    /// Each field of each item, under the item's id: `items[seat].stock=10`.
    Itemized,
}

/// Returns an entry with the subject, reason and operator of a request.
pub fn entry_for_request(request: &DynamicMessage, replacement: Option<&RecordBeforeAndAfter>) -> AuditEntry {
    let text = |name: &str| {
        Some(truncate_to_code_points(request.get_field_by_name(name)?.as_str()?, TEXT_CHARS_MAX).to_owned())
    };
    let parts = match replacement {
        Some(replacement) => changes_of(replacement),
        None => parts_of(request, ListStyle::Summarized),
    };
    AuditEntry {
        subject: join_within_limit(&parts),
        reason: text("reason").or_else(|| text("note")).unwrap_or_default(),
        operator: text("operator").unwrap_or_default(),
        ..AuditEntry::default()
    }
}

/// The first distinct values of a field.
#[derive(Default)]
pub(super) struct DistinctValues(Vec<String>);

impl DistinctValues {
    pub fn add(&mut self, value: &str) {
        if self.0.len() <= DISTINCT_VALUES_MAX && !self.0.iter().any(|known| known == value) {
            self.0.push(value.to_owned());
        }
    }

    pub fn to_comma_list(&self) -> String {
        let shown = self.0.iter().take(DISTINCT_VALUES_MAX).map(String::as_str);
        shown.chain((self.0.len() > DISTINCT_VALUES_MAX).then_some("...")).collect::<Vec<_>>().join(",")
    }
}

/// Joins as many parts as fit, and says how many are left out.
fn join_within_limit(parts: &[SubjectPart]) -> String {
    let mut subject = Vec::new();
    let mut chars_left = SUBJECT_CHARS_MAX - " (+1000000 more)".len();
    for (path, value) in parts {
        let part = if value.is_empty() { path.clone() } else { format!("{path}={value}") };
        if let Some(left) = chars_left.checked_sub(part.chars().count() + 1) {
            chars_left = left;
            subject.push(part);
        }
    }
    if subject.len() < parts.len() {
        subject.push(format!("(+{} more)", parts.len() - subject.len()));
    }
    subject.join(" ")
}

/// Returns the fields of a replacement, and the items that it changes. A changed field has its earlier value.
fn changes_of(replacement: &RecordBeforeAndAfter) -> Vec<SubjectPart> {
    let mut parts = parts_of(&replacement.after, ListStyle::CountOnly);
    let after = parts_of(&replacement.after, ListStyle::Itemized);
    let before = replacement.before.as_ref().map(|record| parts_of(record, ListStyle::Itemized)).unwrap_or_default();
    let old_values: BTreeMap<&str, &str> = before.iter().map(|(path, value)| (&**path, &**value)).collect();
    let new_paths: BTreeSet<&str> = after.iter().map(|(path, _)| &**path).collect();

    let mut changes = Vec::new();
    for (path, value) in &after {
        match old_values.get(&**path) {
            Some(old_value) if old_value != value => changes.push((path.clone(), format!("{value} (was {old_value})"))),
            None => changes.push((path.clone(), value.clone())),
            _ => {}
        }
    }
    let mut removed_item = None;
    for (path, old_value) in before.iter().filter(|(path, _)| !new_paths.contains(&**path)) {
        if removed_item.is_some_and(|item| path.starts_with(item)) {
            continue;
        }
        if old_value.is_empty() {
            removed_item = path.ends_with(']').then_some(path);
            changes.push((path.clone(), "removed".to_owned()));
        } else {
            // Protobuf omits a field with its default value, so a missing field has become 0, false or unset.
            let zero = is_price_or_stock(path).then_some("0");
            let cleared_value = zero.unwrap_or(if old_value == "true" { "false" } else { "unset" });
            changes.push((path.clone(), format!("{cleared_value} (was {old_value})")));
        }
    }
    // New items could use up the subject's length limit. So changes to existing items come first, and within each group
    // prices and stocks come first.
    changes.sort_by_key(|(path, _)| {
        (item_path_of(path).is_some_and(|item| !old_values.contains_key(item)), !is_price_or_stock(path))
    });
    let summary_len = parts.len();
    for (path, change) in changes {
        match parts[..summary_len].iter_mut().find(|(known, _)| *known == path) {
            Some((_, value)) => *value = change,
            None => parts.push((path, change)),
        }
    }
    parts
}

/// Returns whether a field is a price or a stock. For other numbers, 0 selects a default.
fn is_price_or_stock(path: &str) -> bool {
    path.ends_with("_won") || path.ends_with(".stock")
}

/// Returns `items[seat]` for `items[seat].stock`.
fn item_path_of(path: &str) -> Option<&str> {
    path.find(']').map(|end| &path[..=end])
}

fn parts_of(message: &DynamicMessage, list_style: ListStyle) -> Vec<SubjectPart> {
    let mut parts = Vec::new();
    push_fields(message, "", list_style, &mut parts);
    parts
}

fn push_fields(message: &DynamicMessage, prefix: &str, list_style: ListStyle, parts: &mut Vec<SubjectPart>) {
    for (field, value) in message.fields() {
        let path = format!("{prefix}{}", field.name());
        // The text is `None` for a value that is not a scalar, or that the audit log must not show.
        match (scalar_text_unless_hidden(&field, value), value) {
            (Some(text), _) => parts.push((path, text)),
            (None, Value::List(items)) => {
                parts.push((path.clone(), format!("({})", items.len())));
                match list_style {
                    ListStyle::CountOnly => {}
                    ListStyle::Summarized => summarize(&field, items, &path, parts),
                    ListStyle::Itemized => itemize(&field, items, &path, parts),
                }
            }
            (None, Value::Map(entries)) => {
                parts.push((path.clone(), format!("({})", entries.len())));
                let shown = entries.iter().filter(|_| shows_map_entries(&field));
                let sorted: BTreeMap<_, _> =
                    shown.filter_map(|(key, value)| key.as_str().zip(value.as_str())).collect();
                parts.extend(
                    sorted
                        .into_iter()
                        .map(|(key, value)| (format!("{path}[{}]", quote_if_needed(key)), quote_if_needed(value))),
                );
            }
            // An empty message can be a choice, such as the action of a bulk change.
            (None, Value::Message(inner)) if inner.fields().next().is_none() => parts.push((path, String::new())),
            (None, Value::Message(inner)) => push_fields(inner, &format!("{path}."), list_style, parts),
            (None, _) => {}
        }
    }
}

fn summarize(field: &FieldDescriptor, items: &[Value], path: &str, parts: &mut Vec<SubjectPart>) {
    let mut summary: Vec<(String, DistinctValues)> = Vec::new();
    for item in items {
        let item_parts = match item {
            Value::Message(inner) => parts_of(inner, ListStyle::CountOnly),
            _ => scalar_text_unless_hidden(field, item).map(|text| (String::new(), text)).into_iter().collect(),
        };
        for (name, value) in item_parts {
            let index = summary.iter().position(|(known, _)| *known == name).unwrap_or_else(|| {
                summary.push((name, DistinctValues::default()));
                summary.len() - 1
            });
            summary[index].1.add(&value);
        }
    }
    for (name, values) in summary {
        let dot = if name.is_empty() { "" } else { "." };
        parts.push((format!("{path}[*]{dot}{name}"), values.to_comma_list()));
    }
}

fn itemize(field: &FieldDescriptor, items: &[Value], path: &str, parts: &mut Vec<SubjectPart>) {
    for (index, item) in items.iter().enumerate() {
        let Value::Message(inner) = item else {
            parts.extend(scalar_text_unless_hidden(field, item).map(|text| (format!("{path}[{text}]"), String::new())));
            continue;
        };
        let mut item_parts = parts_of(inner, ListStyle::Itemized);
        let id = item_parts.iter().position(|(name, _)| name == "id" || name == "date");
        let path = format!("{path}[{}]", id.map_or_else(|| index.to_string(), |id| item_parts.remove(id).1));
        parts.push((path.clone(), String::new()));
        parts.extend(item_parts.into_iter().map(|(name, value)| (format!("{path}.{name}"), value)));
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::{BatchScheduleRequest, ScheduleRequest};

    use super::super::to_dynamic_message;
    use super::*;

    #[test]
    fn a_batch_shows_its_size_and_its_first_values() {
        let item = |n: u32| ScheduleRequest {
            id: format!("r{n}"),
            topic: if n == 700 { "push" } else { "mail" }.into(),
            labels: [("phone".into(), "010".into())].into(),
            ..ScheduleRequest::default()
        };
        let batch = to_dynamic_message(&BatchScheduleRequest { items: (0..737).map(item).collect() }).expect("known");
        assert_eq!(
            entry_for_request(&batch, None).subject,
            "items=(737) items[*].id=r0,r1,r2,r3,r4,... items[*].topic=mail,push items[*].labels=(1)"
        );
    }
}
