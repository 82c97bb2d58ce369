//! The differences between the JSON of the HTTP API and ProtoJSON, which the field option `bosingak.call.v1.json`
//! declares.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, ReflectMessage, SerializeOptions, Value as FieldValue,
};
use serde_json::{Number, Value};

use crate::error::Error;

/// The descriptors of all protocol messages.
pub static DESCRIPTOR_POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).expect("the descriptors are made by the build"));

/// The JSON options of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JsonOptions {
    /// The field's name in JSON. Empty means its ProtoJSON name.
    pub json_name_override: String,
    /// A 64-bit integer is written as a number instead of a string.
    pub is_written_as_number: bool,
    /// Requests must include the field.
    pub is_required: bool,
    /// Requests may give a date and a time instead of a local time.
    pub accepts_date_shorthand: bool,
    /// The bytes are usually text, so requests and responses may also have them as a string.
    pub allows_bytes_as_text: bool,
    /// Protobuf cannot distinguish 0 or an empty list from "not set". So an explicit `0` or `[]` in JSON becomes the
    /// sentinel [`proto::NONE`], which is `u32::MAX`.
    pub zero_means_none: bool,
}

/// The options of all fields that have them, by full field name.
static OPTIONS_BY_FIELD: LazyLock<HashMap<String, JsonOptions>> = LazyLock::new(|| {
    let Some(option) = DESCRIPTOR_POOL.get_extension_by_name("bosingak.call.v1.json") else { return HashMap::new() };
    let fields = DESCRIPTOR_POOL.all_messages().flat_map(|message| message.fields().collect::<Vec<_>>());
    let options_entry = |field: FieldDescriptor| {
        let options = field.options();
        let declared = options.has_extension(&option).then(|| options.get_extension(&option).into_owned());
        Some((field.full_name().to_owned(), parse_json_options(declared?.as_message()?)))
    };
    fields.filter_map(options_entry).collect()
});

fn parse_json_options(declared: &DynamicMessage) -> JsonOptions {
    let flag = |name: &str| declared.get_field_by_name(name).and_then(|value| value.as_bool()).unwrap_or_default();
    let name = declared.get_field_by_name("name").and_then(|value| value.as_str().map(str::to_owned));
    JsonOptions {
        json_name_override: name.unwrap_or_default(),
        is_written_as_number: flag("number"),
        is_required: flag("required"),
        accepts_date_shorthand: flag("day"),
        allows_bytes_as_text: flag("text"),
        zero_means_none: flag("none"),
    }
}

/// Returns the JSON options of a field.
pub fn json_options(field: &FieldDescriptor) -> &'static JsonOptions {
    static DEFAULT_OPTIONS: LazyLock<JsonOptions> = LazyLock::new(JsonOptions::default);
    OPTIONS_BY_FIELD.get(field.full_name()).unwrap_or(&DEFAULT_OPTIONS)
}

/// Returns the name of a field in the HTTP API.
pub fn http_field_name(field: &FieldDescriptor) -> String {
    let name = json_options(field).json_name_override.as_str();
    if name.is_empty() { field.json_name().to_owned() } else { name.to_owned() }
}

/// Converts a dynamic message into ProtoJSON. Fails if a value has no JSON representation.
pub fn dynamic_to_proto_json(message: &DynamicMessage) -> Result<Value, Error> {
    let options = SerializeOptions::new().skip_default_fields(false);
    message.serialize_with_options(serde_json::value::Serializer, &options).map_err(Error::without_field_path)
}

/// Converts a dynamic message into the JSON of an HTTP response. Fails if a value has no JSON representation.
pub fn dynamic_to_http_json(message: &DynamicMessage) -> Result<Value, Error> {
    let mut json = dynamic_to_proto_json(message)?;
    apply_json_options(message, &mut json);
    Ok(json)
}

/// Converts the ProtoJSON of a message into the JSON of the HTTP API.
fn apply_json_options(message: &DynamicMessage, json: &mut Value) {
    let Value::Object(object) = json else { return };
    for (field, value) in message.fields() {
        let Some(field_json) = object.get_mut(field.json_name()) else { continue };
        match (field.kind(), value) {
            (Kind::Message(_), FieldValue::Message(inner)) => apply_json_options(inner, field_json),
            (Kind::Message(_), FieldValue::List(items)) => {
                let field_json = field_json.as_array_mut().into_iter().flatten();
                for (item, field_json) in items.iter().zip(field_json) {
                    item.as_message().into_iter().for_each(|item| apply_json_options(item, field_json));
                }
            }
            _ => {}
        }
    }
    for field in message.descriptor().fields() {
        if json_options(&field).is_written_as_number
            && let Some(field_json) = object.get_mut(field.json_name())
            && let Some(number) = field_json.as_str().and_then(|text| text.parse::<Number>().ok())
        {
            *field_json = Value::Number(number);
        }
        if json_options(&field).allows_bytes_as_text
            && let Some(bytes) = message.get_field(&field).as_bytes()
            && let Ok(text) = std::str::from_utf8(bytes)
        {
            object.insert(format!("{}Text", field.json_name()), text.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::payment::v1::{Balance, DayBalance, ReconcileResponse};
    use proto::shop::v1::AddTerminalRequest;
    use serde_json::json;

    use super::*;

    #[test]
    fn money_is_a_number_at_any_depth_and_other_numbers_of_64_bits_are_text() {
        let change = Some(Balance { captured_won: -4_500, ..Balance::default() });
        let days = vec![DayBalance { date: "2027-02-14".into(), change }];
        let report = crate::to_http_json(&ReconcileResponse { days, difference_won: 7, ..Default::default() });
        let report = report.expect("written");
        assert_eq!(
            (&report["differenceWon"], &report["days"][0]["change"]["capturedWon"]),
            (&json!(7), &json!(-4_500))
        );
        let product = proto::product::v1::Product { version: 3, price_won: 4_500, ..Default::default() };
        let product = crate::to_http_json(&product).expect("written");
        assert_eq!((&product["version"], &product["priceWon"]), (&json!("3"), &json!(4_500)));
    }

    #[test]
    fn a_field_is_found_by_each_of_its_names() {
        let message = crate::message_descriptor("bosingak.shop.v1.AddTerminalRequest").expect("there");
        for given in ["id", "terminalId", "terminal_id"] {
            let read = json!({ given: "till-1" }).as_object().cloned().expect("an object");
            let read: AddTerminalRequest = crate::from_object(read).expect(given);
            assert_eq!(read.terminal_id, "till-1");
        }
        assert_eq!(http_field_name(&crate::find_field(&message, "terminal_id").expect("there")), "id");
    }
}
