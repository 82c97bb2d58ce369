//! Finds the settings that a `put` would remove or reset.
//!
//! A put replaces a whole record, so a user who only wants to change the price can lose every setting that the command
//! leaves out. This module compares the stored record with the request, and asks or warns. It walks the fields of the
//! protocol message, so a new setting needs no code here.

use std::fmt;

use prost::Name;
use proto::series::v1::{DayOff, Series};
use protojson::prost_reflect::{DynamicMessage, FieldDescriptor, Kind, ReflectMessage};
use serde_json::Value;

use crate::common::confirm::{ConfirmOption, prompt_yes_or_no};
use crate::common::failure::Failure;
use crate::common::output::{Format, warn};
use crate::common::table::{escape_controls, truncate_to_width};

/// The facts about a record that its Protobuf definition does not state. Fields are given by their JSON names.
pub struct OmissionRules {
    /// The fields that only responses have.
    pub response_only_fields: &'static [&'static str],
    /// The values that an omitted field gets, in JSON, unless they are zero or empty.
    pub defaults: &'static [(&'static str, &'static str)],
    /// The messages that only group settings, so that an empty one means the same as none.
    pub messages_absent_if_empty: &'static [&'static str],
}

/// A setting that differs from its default in the stored record, but not in the request.
pub struct Omission {
    /// The id of the list item that has the setting.
    pub item_id: Option<String>,
    /// The path in the record or the item, such as `line.activeFor`. Empty if the whole item is omitted.
    pub path: String,
    /// The stored value, if it can be shown in a few characters.
    value: Option<String>,
}

/// Returns the settings of `stored` that `request` leaves out.
pub fn find_omissions<M: Name>(stored: &M, request: &M, rules: &OmissionRules) -> Result<Vec<Omission>, Failure> {
    let to_dynamic = |message: &M| {
        let descriptor = protojson::message_descriptor(&M::full_name()).map_err(comparison_failure)?;
        DynamicMessage::decode(descriptor, message.encode_to_vec().as_slice()).map_err(comparison_failure)
    };
    rules.compare(&to_dynamic(stored)?, &to_dynamic(request)?, None, "")
}

/// Returns the record that a put replaces. A rejected read is no error, because the put may still be accepted.
pub fn none_if_read_rejected<M>(result: Result<M, client::Error>) -> Result<Option<M>, Failure> {
    match result {
        Err(client::Error::Refused(_)) => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// The settings that a put drops.
#[must_use = "call `warn` after the put"]
pub struct DroppedSettings {
    warning: Option<String>,
    pub is_confirmed_at_prompt: bool,
}

/// Asks before a put drops these settings, if a person can answer. `hint` names the way to keep them.
pub fn confirm_dropping_if_interactive(
    yes_option: ConfirmOption,
    format: Format,
    omitted: &[impl fmt::Display],
    hint: &str,
) -> Result<DroppedSettings, Failure> {
    if omitted.is_empty() {
        return Ok(DroppedSettings { warning: None, is_confirmed_at_prompt: false });
    }
    if !yes_option.can_prompt_user(format) {
        let warning = format!("left out, and so removed or reset: {}", join_with_commas(omitted));
        return Ok(DroppedSettings { warning: Some(warning), is_confirmed_at_prompt: false });
    }
    let lines: String = omitted.iter().map(|setting| format!("  {setting}\n")).collect();
    match prompt_yes_or_no(&format!("This put leaves out settings, and so removes or resets them:\n{lines}"))? {
        true => Ok(DroppedSettings { warning: None, is_confirmed_at_prompt: true }),
        false => Err(Failure::usage("put", "not confirmed, nothing was done", hint)),
    }
}

impl DroppedSettings {
    /// Returns the version that the put must expect, or 0 for any version. `requested` is the user's `--expected`,
    /// which is 0 if not given. A confirmation holds only for the version that was shown.
    pub fn version_to_require(&self, requested: u64, shown: u64) -> u64 {
        if self.is_confirmed_at_prompt && requested == 0 { shown } else { requested }
    }

    /// Prints the settings, unless the user has confirmed them.
    pub fn warn_unless_confirmed(self, format: Format) {
        if let Some(warning) = self.warning {
            warn(format, &warning);
        }
    }
}

pub fn join_with_commas(omitted: &[impl ToString]) -> String {
    omitted.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl OmissionRules {
    /// Returns the settings of `old` that `new` leaves out. `item` is the id of the enclosing list item, if any, and
    /// `prefix` is the path of these messages in that item or in the record.
    fn compare(
        &self,
        old: &DynamicMessage,
        new: &DynamicMessage,
        item: Option<&str>,
        prefix: &str,
    ) -> Result<Vec<Omission>, Failure> {
        let old_json = protojson::dynamic_to_proto_json(old).map_err(comparison_failure)?;
        let new_json = protojson::dynamic_to_proto_json(new).map_err(comparison_failure)?;
        let mut omissions = Vec::new();
        let descriptor = old.descriptor();
        for field in descriptor.fields() {
            let name = field.json_name();
            let path = format!("{prefix}{}", field.json_name());
            // A field such as `opensAtLocal` is only another form of `opensAt`, which is compared instead.
            if self.response_only_fields.contains(&name)
                || name.ends_with("Local")
                || self.is_default(old, &old_json, &field)
            {
                continue;
            }
            let old_value = old.get_field(&field);
            let new_value = new.get_field(&field);
            let is_nested = matches!(field.kind(), Kind::Message(nested) if nested.package_name() != "google.protobuf");
            let compares_nested = is_nested && (new.has_field(&field) || self.messages_absent_if_empty.contains(&name));
            if let Some((old, new)) = old_value.as_message().zip(new_value.as_message()).filter(|_| compares_nested) {
                omissions.extend(self.compare(old, new, item, &format!("{path}."))?);
            } else if !items_with_ids(old, &field).is_empty() {
                let requested = items_with_ids(new, &field);
                for (id, old) in items_with_ids(old, &field) {
                    match requested.iter().find(|(other, _)| *other == id) {
                        Some((_, new)) => omissions.extend(self.compare(&old, new, Some(&id), "")?),
                        None => omissions.push(Omission { item_id: Some(id), path: String::new(), value: None }),
                    }
                }
            } else if self.is_default(new, &new_json, &field) && !has_alternative(new, &field) {
                let value = &old_json[name];
                let is_short = !value.is_array() && !value.is_object() && field.kind() != Kind::Bytes;
                let value = is_short.then(|| truncate_to_width(&escape_controls(&value.to_string()), 40));
                omissions.push(Omission { item_id: item.map(str::to_owned), path, value });
            }
        }
        Ok(omissions)
    }

    fn is_default(&self, message: &DynamicMessage, json: &Value, field: &FieldDescriptor) -> bool {
        let value = &json[field.json_name()];
        match self.defaults.iter().find(|(name, _)| *name == field.json_name()) {
            Some((_, default)) if serde_json::from_str::<Value>(default).is_ok_and(|parsed| parsed == *value) => true,
            // The default is true, and the message cannot tell false from an omitted field.
            Some(_) if value.is_boolean() && !field.supports_presence() => false,
            _ => !message.has_field(field),
        }
    }
}

/// Returns the elements of a list with their ids, if they have ids.
fn items_with_ids(message: &DynamicMessage, field: &FieldDescriptor) -> Vec<(String, DynamicMessage)> {
    let value = message.get_field(field);
    let elements = value.as_list().unwrap_or_default().iter().filter_map(|element| element.as_message());
    elements.filter_map(|item| Some((item.get_field_by_name("id")?.as_str()?.to_owned(), item.clone()))).collect()
}

/// Returns whether the message has this field as a local time (`NAME_local`), or another field of its `oneof`.
fn has_alternative(message: &DynamicMessage, field: &FieldDescriptor) -> bool {
    let is_other = |other: FieldDescriptor| other != *field && message.has_field(&other);
    message.has_field_by_name(&format!("{}_local", field.name()))
        || field.containing_oneof().is_some_and(|oneof| oneof.fields().any(is_other))
}

fn comparison_failure(error: impl fmt::Display) -> Failure {
    Failure::error(format!("comparing with the stored settings: {error}"))
}

impl fmt::Display for Omission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.value.as_ref().map(|value| format!("={value}")).unwrap_or_default();
        match &self.item_id {
            Some(id) if self.path.is_empty() => write!(f, "the item {id:?}"),
            Some(id) => write!(f, "{}{value} of {id:?}", self.path),
            None => write!(f, "{}{value}", self.path),
        }
    }
}

/// Omits the weekend of a series if it is the default for its `day_off`.
pub fn clear_default_weekend(series: &mut Series) {
    let default_weekend = if series.day_off() == DayOff::Skip { "NONE" } else { "SAT,SUN" };
    if series.weekend == default_weekend {
        series.weekend.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_holds_only_for_the_version_that_was_shown() {
        let expected = |is_confirmed, requested| {
            DroppedSettings { warning: None, is_confirmed_at_prompt: is_confirmed }.version_to_require(requested, 7)
        };
        assert_eq!([expected(true, 0), expected(true, 3), expected(false, 0)], [7, 3, 0]);
    }
}
