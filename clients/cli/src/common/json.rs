//! Converts protocol messages to and from JSON. The output is the API's own JSON form, in camelCase.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Name;
use protojson::{Member, RawJson};
use serde_json::Value;

use crate::common::failure::Failure;

/// Converts a message to JSON. Fields with default values are included, so that scripts can rely on them. A UTF-8
/// payload or output is also given as `payloadText` or `outputText`.
pub fn to_value<M: Name>(message: &M) -> Result<Value, Failure> {
    let value = protojson::to_proto_json(message);
    let mut value = value.map_err(|error| Failure::error(format!("{} as JSON: {error}", M::full_name())))?;
    add_decoded_texts(&mut value);
    Ok(value)
}

/// Converts each message as [`to_value`] does.
pub fn to_values<M: Name>(messages: &[M]) -> Result<Vec<Value>, Failure> {
    messages.iter().map(to_value).collect()
}

/// Converts an object of the user's input to a message, without the members that are named in `ignored`.
pub fn parse_object_except<M: Name + Default>(object: RawJson<'_>, ignored: &[&str]) -> Result<M, Failure> {
    // Some programs write an empty `payload` beside `payloadText`.
    let has_text = object.get("payloadText").map_err(failure)?.is_some();
    let is_left_out =
        |(name, value): &Member<'_>| has_text && name == "payload" && value.decode_string() == Ok(Some("".into()));
    let members = object.members_except(ignored).map_err(failure)?.filter(|member| !is_left_out(member));
    protojson::message_from_object_members(members).map_err(failure)
}

pub fn failure(error: protojson::Error) -> Failure {
    Failure::error(error.to_string())
}

/// Converts JSON to a message, and rejects unknown fields.
#[cfg(test)]
pub fn to_message<M: Name + Default>(value: Value) -> Result<M, String> {
    match value {
        Value::Object(object) => protojson::from_object(object).map_err(|error| error.to_string()),
        other => Err(format!("expected an object, got {other}")),
    }
}

/// Adds the text next to every base64 `payload` and `output` that is valid UTF-8.
fn add_decoded_texts(value: &mut Value) {
    match value {
        Value::Object(object) => {
            // A label may have the name of such a field.
            object.iter_mut().filter(|(name, _)| *name != "labels").for_each(|(_, value)| add_decoded_texts(value));
            for name in ["payload", "output"] {
                let bytes = object.get(name).and_then(Value::as_str).and_then(|text| BASE64_STANDARD.decode(text).ok());
                if let Some(text) = bytes.and_then(|bytes| String::from_utf8(bytes).ok()) {
                    object.insert(format!("{name}Text"), text.into());
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(add_decoded_texts),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::v1::{ScheduleRequest, Trigger};

    #[test]
    fn payloads_are_shown_in_both_forms() {
        let text = Trigger { payload: "보신각".into(), ..Trigger::default() };
        let value = to_value(&text).expect("it is a message");
        assert_eq!(value["payloadText"], "보신각");
        assert_eq!(value["payload"], "67O07Iug6rCB");
        assert_eq!(value["generation"], "0");
        let bytes = Trigger { payload: vec![0xff].into(), ..Trigger::default() };
        let value = super::to_value(&bytes).expect("it is a message");
        assert_eq!(value["payload"], "/w==");
        assert!(value.get("payloadText").is_none());
    }

    #[test]
    fn outputs_have_a_text_form_and_labels_do_not() {
        let labels = [("output".to_owned(), "YQ==".to_owned())].into();
        let value = to_value(&Trigger { output: "42".into(), labels, ..Trigger::default() }).expect("it is a message");
        assert_eq!(value["outputText"], "42");
        assert_eq!(value["labels"], serde_json::json!({ "output": "YQ==" }));
    }

    #[test]
    fn printed_json_can_be_parsed() {
        let request = ScheduleRequest { id: "x".into(), topic: "t".into(), ..Default::default() };
        let printed = to_value(&request).expect("it is a message");
        let mut printed = printed.as_object().expect("an object").clone();
        printed.remove("payloadText");
        assert_eq!(to_message::<ScheduleRequest>(printed.into()), Ok(request));
        let unknown = serde_json::json!({ "topik": "t" });
        assert!(to_message::<ScheduleRequest>(unknown).is_err_and(|error| error.contains("topik")));
    }
}
