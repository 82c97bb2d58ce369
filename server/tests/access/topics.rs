//! The topics of a key hold for every request field that names a topic.

use futures::future::join_all;
use node::security::api_keys::Role;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value as Field};
use serde_json::Value::Null;
use serde_json::{Value, json};
use tonic::Code;

use super::Guarded;
use super::scopes::{methods, send};

/// A key of each role that can have topics, and one of its topics.
const KEYS: [(&str, Role, &str); 2] =
    [("campaigns.s", Role::Marketer, "campaign.own"), ("payer.s", Role::Executor, "payment.own")];

/// Returns the path to each field that names a topic. The requests of `TopicService` call it `name`.
fn topic_fields(message: &MessageDescriptor, is_about_topic: bool) -> Vec<Vec<FieldDescriptor>> {
    let paths = |field: FieldDescriptor| match field.kind() {
        Kind::Message(inner) => {
            let below = topic_fields(&inner, field.name().contains("topic"));
            below.into_iter().map(|path| [vec![field.clone()], path].concat()).collect()
        }
        Kind::String if field.name().contains("topic") || is_about_topic && matches!(field.name(), "name" | "key") => {
            vec![vec![field]]
        }
        _ => Vec::new(),
    };
    message.fields().flat_map(paths).collect()
}

/// Builds a message for the namespace `shop` that has a topic at this path.
fn naming(path: &[FieldDescriptor], topic: &str) -> DynamicMessage {
    let (field, rest) = path.split_first().expect("a field");
    let mut message = DynamicMessage::new(field.parent_message().clone());
    let _ = message.try_set_field_by_name("namespace", Field::String("shop".into()));
    let value = if rest.is_empty() { Field::String(topic.into()) } else { Field::Message(naming(rest, topic)) };
    message.set_field(field, if field.is_list() { Field::List(vec![value]) } else { value });
    message
}

/// Fails if a new field or method lets a key name a topic outside its own.
pub async fn every_field_that_names_a_topic_is_checked(nodes: &Guarded) {
    let mut count = 0;
    for method in methods() {
        let service = method.parent_service();
        let path = format!("/{}/{}", service.full_name(), method.name());
        for (key, _, own) in KEYS.iter().filter(|(_, role, _)| role.may_call(&path)) {
            for fields in topic_fields(&method.input(), service.name() == "TopicService") {
                let name = fields.last().expect("a field").full_name();
                let ask = async |topic| send(nodes, key, &method, naming(&fields, topic)).await;
                assert_eq!(ask("mail").await, Code::PermissionDenied, "{name} in {path}");
                assert_ne!(ask(own).await, Code::PermissionDenied, "{name} in {path}");
                count += 1;
            }
        }
    }
    assert!(count >= 8, "only {count} fields were found");
    for (topic, status) in [("mail", 403), ("campaign.own", 200)] {
        let items = json!({ "items": [{ "topic": topic, "when": { "after": "30d" } }] });
        assert_eq!(nodes.call(0, "campaigns.s", "POST batch/schedule", items).await.status, status, "{topic}");
    }
}

fn sale(price: u32, topic: &str, approval_topic: &str) -> Value {
    let mut sale = crate::sale::open(10);
    let item = &mut sale["items"][0];
    (item["priceWon"], item["topic"], item["approvalTopic"]) = (price.into(), topic.into(), approval_topic.into());
    sale
}

pub async fn a_marketer_changes_a_sale_but_not_the_topics_of_others(nodes: &Guarded) {
    let put = async |node: usize, sale: Value| nodes.call(node, "campaigns.s", "PUT sales/vip", sale).await.status;
    assert_eq!(put(0, sale(1_000, "events", "")).await, 403);
    assert_eq!(put(0, sale(1_000, "campaign.events", "")).await, 200);
    nodes.ok("app.s", "PUT sales/vip", sale(1_000, "campaign.events", "check")).await;
    // Two of the three nodes forward these calls, and all but the first to arrive must compare again.
    let prices = (0..3).map(|node| put(node, sale(2_000 + node as u32, "campaign.other", "check")));
    assert_eq!(join_all(prices).await, [200; 3]);
    for (node, (topic, approval_topic)) in [("mail", "check"), ("", ""), ("", "campaign.check")].into_iter().enumerate()
    {
        assert_eq!(put(node, sale(1_000, topic, approval_topic)).await, 403, "{topic:?} {approval_topic:?}");
    }
    let denied = nodes.call(0, "campaigns.s", "PUT sales/vip", sale(1_000, "", "")).await.json;
    let expected = r#"would remove the approval_topic "check" of the item "coupon", but the key campaigns is limited"#;
    assert!(denied["detail"].as_str().is_some_and(|detail| detail.contains(expected)), "{denied}");
    let stored = nodes.ok("campaigns.s", "GET sales/vip", Null).await;
    assert_eq!((&stored["version"], &stored["items"][0]["approvalTopic"]), (&json!("5"), &json!("check")));
}

/// The version that the comparison of topics adds to the request must not count as the marketer's own.
pub async fn a_marketer_drops_a_price_only_with_the_version(nodes: &Guarded) {
    nodes.ok("campaigns.s", "PUT sales/mugs", sale(1_000, "", "")).await;
    nodes.ok("app.s", "POST sales/mugs/orders", json!({ "id": "order-1", "itemId": "coupon", "userId": "kim" })).await;
    for (line, status) in [("PUT sales/mugs", 400), ("PUT sales/mugs?expectedVersion=1", 200)] {
        assert_eq!(nodes.call(0, "campaigns.s", line, sale(0, "", "")).await.status, status, "{line}");
    }
}
