//! Tries every declared call with every kind of staff key. `staff_policies.txt` lists all that is rejected or removed.
//!
//! Every text in the examples is `x`. That is no phone number, so a masked phone number is listed as removed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use node::security::api_keys::{ApiKeys, CallerIdentity};
use prost::Message;
use proto::call::v1::TopicRule;
use proto::calls::{CALLS, Call};
use protojson::prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use rpc::auth::caller::Caller;
use rpc::auth::staff::{check_request, marketer_topic_rule, restrict_response};
use rpc::calls::method_descriptor;
use sha2::{Digest, Sha256};

/// The id of each key, and the rest of its entry.
const KEYS: &[(&str, &str)] = &[
    ("same-topic", "role = 'marketer'\ntopics = ['x']"),
    ("other-topic", "role = 'marketer'\ntopics = ['y']"),
    ("no-topics", "role = 'marketer'"),
    ("support", "role = 'support'"),
    ("no-data", "role = 'support'\ndeny = ['full-data']"),
    ("no-refunds", "role = 'support'\ndeny = ['refunds-beyond-terms']"),
];

fn caller(&(id, entry): &(&str, &str)) -> Caller {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let hash = hex::encode(Sha256::digest("secret"));
    let text = format!("node_secrets = ['{hash}']\n[[keys]]\nid = '{id}'\nsha256 = '{hash}'\n{entry}");
    std::fs::write(&file, text).expect("written");
    let keys = ApiKeys::open(Some(file.path())).expect("valid keys");
    let Ok(CallerIdentity::Key(key)) = keys.identify_caller(Some(format!("Bearer {id}.secret").as_bytes())) else {
        panic!("{id}")
    };
    Caller::ApiKey(key)
}

/// Returns a message in which the selected fields and all fields below them are set, except numbers and maps.
fn example(message_type: &MessageDescriptor, is_selected: &dyn Fn(&FieldDescriptor) -> bool) -> DynamicMessage {
    let mut message = DynamicMessage::new(message_type.clone());
    for field in message_type.fields().filter(|field| is_selected(field) && !field.is_map()) {
        let value = match field.kind() {
            Kind::Bool => Value::Bool(true),
            Kind::String => Value::String("x".into()),
            Kind::Bytes => Value::Bytes("x".into()),
            Kind::Enum(enumeration) => Value::EnumNumber(enumeration.values().last().expect("a value").number()),
            Kind::Message(inner) => Value::Message(example(&inner, &|_| true)),
            _ => continue,
        };
        message.set_field(&field, if field.is_list() { Value::List(vec![value; 2]) } else { value });
    }
    message
}

/// Returns the paths of the fields that are set in `before`, and not in `after`.
fn removed_fields(path: &str, before: &Value, after: &Value) -> BTreeSet<String> {
    match (before, after) {
        (Value::Message(before), Value::Message(after)) => {
            let mut removed = BTreeSet::new();
            for (field, value) in before.fields() {
                let path = format!("{path}.{}", field.name());
                match after.has_field(&field) {
                    true => removed.extend(removed_fields(&path, value, &after.get_field(&field))),
                    false => removed.extend([path]),
                }
            }
            removed
        }
        (Value::List(before), Value::List(after)) => removed_fields(path, &before[1], &after[1]),
        _ => BTreeSet::new(),
    }
}

/// Describes the rejections of the requests that have no field or one field.
fn request_limits(caller: &Caller, call: &Call) -> Vec<String> {
    let request_type = method_descriptor(call.path).input();
    let outcome_with = |name: &str| {
        let request = example(&request_type, &|field| field.name() == name).encode_to_vec().into();
        check_request(caller, call, &request).err().map(|error| error.to_string())
    };
    let usual = outcome_with("");
    let mut exceptions = BTreeMap::<String, Vec<String>>::new();
    for field in request_type.fields() {
        let outcome = outcome_with(field.name());
        if outcome != usual {
            exceptions.entry(outcome.unwrap_or("allowed".into())).or_default().push(field.name().into());
        }
    }
    let exceptions = exceptions.iter().map(|(outcome, fields)| format!("with {}: {outcome}", fields.join(" or ")));
    usual.into_iter().chain(exceptions).collect()
}

fn response_limits(caller: &Caller, call: &Call) -> Vec<String> {
    let response_type = method_descriptor(call.path).output();
    let full = example(&response_type, &|_| true);
    match restrict_response(caller, call, full.encode_to_vec().into(), super::personal_data::mask_encoded) {
        Ok(restricted) => {
            let restricted = DynamicMessage::decode(response_type, restricted).expect("a response");
            Vec::from_iter(removed_fields("removes response", &Value::Message(full), &Value::Message(restricted)))
        }
        Err(error) => vec![format!("response: {error}")],
    }
}

#[test]
fn every_call_has_its_listed_policy() {
    let mut table = String::new();
    for caller in KEYS.iter().map(caller) {
        table += &format!("key {}\n", caller.key_id());
        for call in CALLS.iter().filter(|call| caller.role().is_some_and(|role| role.may_call(call.path))) {
            for limit in [request_limits(&caller, call), response_limits(&caller, call)].concat() {
                table += &format!("  {}: {limit}\n", call.name);
            }
        }
    }
    assert!(table == include_str!("staff_policies.txt"), "the policies are now:\n{table}");
}

/// The gateway passes a marketer's call with one of these rules to a fixed handler.
#[test]
fn the_rules_with_their_own_handler_have_one_call_each() {
    for (rule, name) in [(TopicRule::Schedule, "Schedule"), (TopicRule::Sale, "PutSale")] {
        assert_eq!(
            Vec::from_iter(CALLS.iter().filter(|call| marketer_topic_rule(call) == rule).map(|call| call.name)),
            [name]
        );
    }
}

#[test]
fn an_empty_field_on_the_wire_is_not_set() {
    let caller = caller(KEYS.iter().find(|(id, _)| *id == "no-data").expect("a key"));
    let search = CALLS.iter().find(|call| call.name == "SearchGifts").expect("declared");
    // 0x12 begins sender_id. Its last value counts.
    let requests: [&[u8]; 3] = [b"\x12\x01x", b"\x12\x00", b"\x12\x01x\x12\x00"];
    let allowed = requests.map(|request| check_request(&caller, search, &Bytes::from_static(request)).is_ok());
    assert_eq!(allowed, [true, false, false]);
}
