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
pub static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).expect("the descriptors are made by the build"));

/// The JSON options of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Form {
    /// The field's name in JSON. Empty means its ProtoJSON name.
    pub name: String,
    /// A 64-bit integer is written as a number instead of a string.
    pub number: bool,
    /// Requests must include the field.
    pub required: bool,
    /// Requests may give a date and a time instead of a local time.
    pub day: bool,
    /// The bytes are usually text, so requests and responses may also have them as a string.
    pub text: bool,
    /// Protobuf cannot distinguish 0 or an empty list from "not set", so an explicit one in JSON becomes
    /// [`proto::NONE`].
    pub none: bool,
}

/// The options of all fields that have them, by full field name.
static FORMS: LazyLock<HashMap<String, Form>> = LazyLock::new(|| {
    let Some(option) = POOL.get_extension_by_name("bosingak.call.v1.json") else { return HashMap::new() };
    let fields = POOL.all_messages().flat_map(|message| message.fields().collect::<Vec<_>>());
    let form = |field: FieldDescriptor| {
        let options = field.options();
        let declared = options.has_extension(&option).then(|| options.get_extension(&option).into_owned());
        Some((field.full_name().to_owned(), parse_form(declared?.as_message()?)))
    };
    fields.filter_map(form).collect()
});

fn parse_form(declared: &DynamicMessage) -> Form {
    let flag = |name: &str| declared.get_field_by_name(name).and_then(|value| value.as_bool()).unwrap_or_default();
    let name = declared.get_field_by_name("name").and_then(|value| value.as_str().map(str::to_owned));
    Form {
        name: name.unwrap_or_default(),
        number: flag("number"),
        required: flag("required"),
        day: flag("day"),
        text: flag("text"),
        none: flag("none"),
    }
}

/// Returns the JSON options of a field.
pub fn form(field: &FieldDescriptor) -> &'static Form {
    static DEFAULT_FORM: LazyLock<Form> = LazyLock::new(Form::default);
    FORMS.get(field.full_name()).unwrap_or(&DEFAULT_FORM)
}

/// Returns the name of a field in the HTTP API.
pub fn name(field: &FieldDescriptor) -> String {
    let name = form(field).name.as_str();
    if name.is_empty() { field.json_name().to_owned() } else { name.to_owned() }
}

/// Converts a dynamic message into ProtoJSON. Fails if a value has no JSON representation.
pub fn dynamic_value(message: &DynamicMessage) -> Result<Value, Error> {
    let options = SerializeOptions::new().skip_default_fields(false);
    message.serialize_with_options(serde_json::value::Serializer, &options).map_err(Error::without_path)
}

/// Converts a dynamic message into the JSON of an HTTP response. Fails if a value has no JSON representation.
pub fn dynamic_response(message: &DynamicMessage) -> Result<Value, Error> {
    let mut json = dynamic_value(message)?;
    apply_forms(message, &mut json);
    Ok(json)
}

/// Converts the ProtoJSON of a message into the JSON of the HTTP API.
fn apply_forms(message: &DynamicMessage, json: &mut Value) {
    let Value::Object(object) = json else { return };
    for (field, value) in message.fields() {
        let Some(field_json) = object.get_mut(field.json_name()) else { continue };
        match (field.kind(), value) {
            (Kind::Message(_), FieldValue::Message(inner)) => apply_forms(inner, field_json),
            (Kind::Message(_), FieldValue::List(items)) => {
                let field_json = field_json.as_array_mut().into_iter().flatten();
                for (item, field_json) in items.iter().zip(field_json) {
                    item.as_message().into_iter().for_each(|item| apply_forms(item, field_json));
                }
            }
            _ => {}
        }
    }
    for field in message.descriptor().fields() {
        if form(&field).number
            && let Some(field_json) = object.get_mut(field.json_name())
            && let Some(number) = field_json.as_str().and_then(|text| text.parse::<Number>().ok())
        {
            *field_json = Value::Number(number);
        }
        if form(&field).text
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
        let report = crate::response(&ReconcileResponse { days, difference_won: 7, ..Default::default() });
        let report = report.expect("written");
        assert_eq!(
            (&report["differenceWon"], &report["days"][0]["change"]["capturedWon"]),
            (&json!(7), &json!(-4_500))
        );
        let product = proto::product::v1::Product { version: 3, price_won: 4_500, ..Default::default() };
        let product = crate::response(&product).expect("written");
        assert_eq!((&product["version"], &product["priceWon"]), (&json!("3"), &json!(4_500)));
    }

    #[test]
    fn a_field_is_found_by_each_of_its_names() {
        let message = crate::describe("bosingak.shop.v1.AddTerminalRequest").expect("there");
        for given in ["id", "terminalId", "terminal_id"] {
            let read = json!({ given: "till-1" }).as_object().cloned().expect("an object");
            let read: AddTerminalRequest = crate::message(read).expect(given);
            assert_eq!(read.terminal_id, "till-1");
        }
        assert_eq!(name(&crate::find_field(&message, "terminal_id").expect("there")), "id");
    }
}
