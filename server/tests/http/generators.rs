//! The parts of the OpenAPI document that client generators depend on: security, required fields and types.

use std::collections::BTreeSet;

use reqwest::Method;
use serde_json::{Value, json};

use crate::http::support::{Http, with_json};
use crate::support::within;
use crate::world::World;

async fn start(change: impl FnOnce(&mut node::config::Config)) -> (World, Http) {
    World::without_executors(change).await.with_http().await
}

/// Returns the verb, the path and the description of every operation.
fn operations(document: &Value) -> impl Iterator<Item = (Method, &str, &Value)> {
    document["paths"].as_object().expect("paths").iter().flat_map(|(path, item)| {
        let item = item.as_object().expect("a path item").iter();
        item.map(|(verb, operation)| (verb.to_uppercase().parse().expect("a verb"), path.as_str(), operation))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operation_needs_credentials_exactly_if_the_document_requires_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("keys.toml");
    crate::grpc::keys::write_keys(&keys, &["service"]);
    let (world, http) = start(|config| {
        (config.api_keys_file, config.public_namespaces) = (Some(keys), vec!["namespace".into()]);
    })
    .await;
    let schemes = &http.document["components"]["securitySchemes"];
    assert_eq!([&schemes["bearer"]["type"], &schemes["bearer"]["scheme"]], ["http", "bearer"]);
    assert_eq!([&schemes["lineToken"]["in"], &schemes["lineToken"]["name"]], ["header", "Line-Token"]);
    assert_eq!([&schemes["lineTokenInQuery"]["in"], &schemes["lineTokenInQuery"]["name"]], ["query", "token"]);
    for (verb, path, operation) in operations(&http.document) {
        let security = operation["security"].as_array().expect("a list");
        let is_optional = security.is_empty() || security.contains(&json!({}));
        assert_eq!(security.contains(&json!({ "bearer": [] })), path.starts_with("/v1/"), "{verb} {path}");
        let takes_line_token = security.contains(&json!({ "lineToken": [] }));
        // The authentication layer sends `www-authenticate`. A handler that rejects a line token does not.
        for (line_token, passes) in [("", is_optional), ("t", is_optional || takes_line_token)] {
            let request = http.request(verb.clone(), &path.replace(['{', '}'], "")).header("line-token", line_token);
            let response = within(with_json(request, json!({})).send()).await.expect("a response");
            assert_eq!(!response.headers().contains_key("www-authenticate"), passes, "{verb} {path} {line_token}");
        }
    }
    world.one.stop().await;
}

/// Complete requests, by their path below the namespace. Most of them name a record that does not exist.
fn examples() -> Vec<(&'static str, Value)> {
    let when = json!({ "local": { "dateTime": "2030-01-01T00:00", "timeZone": "Asia/Seoul" } });
    let change = json!({ "action": "cancel", "filter": { "topic": "t" } });
    let lease = json!({ "id": "a", "generation": "1", "attempt": 1, "token": { "term": "1" } });
    let code = json!({ "code": "0000000000000000", "shop": "s" });
    let only_code = json!({ "code": "0000000000000000" });
    let user = json!({ "login": "kim", "password": "long enough" });
    let gift = json!({
        "id": "gift-1", "productId": "tea", "sender": { "id": "kim" }, "send": { "date": "2027-03-01" },
        "payment": { "paymentKey": "k", "amountWon": 4_500 },
    });
    vec![
        ("POST triggers", json!({ "id": "k", "topic": "t", "when": when, "concurrency": { "key": "k" } })),
        ("POST triggers/a/reschedule", json!({ "when": when })),
        ("POST debounce/d", json!({ "topic": "t", "quiet": "1s" })),
        ("POST transact", json!({ "operations": [{ "cancel": { "id": "a" } }] })),
        ("POST batch/schedule", json!({ "items": [{ "topic": "t", "when": when }] })),
        ("POST batch/cancel", json!({ "items": [{ "id": "a" }] })),
        ("POST bulk/preview", json!({ "change": change })),
        ("POST bulk", json!({ "change": change, "token": "t" })),
        ("POST work/poll", json!({ "executor": "e", "topics": ["none"], "max": 1 })),
        ("POST work/extend", json!({ "executor": "e", "leases": [lease] })),
        ("POST work/complete", json!({ "executor": "e", "outcomes": [lease] })),
        ("PUT series/s", json!({ "every": "1h", "trigger": { "topic": "t" } })),
        (
            "POST series/s/backfill",
            json!({ "name": "b", "fromTime": "2026-01-01T00:00", "toTime": "2026-01-01T03:00" }),
        ),
        ("POST series/s/exclude", json!({ "localTime": "2030-01-01T00:00" })),
        ("PUT products/coffee", json!({ "name": "n", "brand": "b", "priceWon": 4_500 })),
        ("POST gifts", gift),
        ("POST gifts/g/resolve", json!({ "wasSent": true, "operator": "o" })),
        ("POST links/open", json!({ "token": "t" })),
        ("POST links/accept", json!({ "token": "t", "nonce": "n" })),
        ("POST links/transfer", json!({ "token": "t", "nonce": "n", "to": { "phone": "010-3333-4444" } })),
        ("POST redeem", code.clone()),
        ("POST payments/g/resolve", json!({ "wasCaptured": false, "operator": "o" })),
        ("POST payments/g/refund/resolve", json!({ "note": "n", "operator": "o" })),
        ("POST payments/g/refund/retry", json!({ "operator": "o" })),
        ("PUT shops/s", json!({ "name": "n" })),
        ("POST shops/s/terminals", json!({ "id": "t" })),
        ("PUT sales/s", crate::sale::open(10)),
        ("POST sales/s/orders", json!({ "id": "order-1", "userId": "kim", "itemId": "i" })),
        ("POST sales/s/orders/order-1/refund", json!({ "requestId": "r", "reason": "r", "amountWon": 1 })),
        ("POST sales/s/orders/order-1/reissue", json!({ "requestId": "r", "reason": "r" })),
        ("POST sales/s/orders/order-1/extend", json!({ "reason": "r", "validUntil": "2030-01-01T00:00:00Z" })),
        ("POST vouchers/get", only_code.clone()),
        ("POST vouchers/use", code),
        ("POST vouchers/return", only_code.clone()),
        ("POST vouchers/uses", only_code),
        ("POST wallets/kim/charge", json!({ "chargeId": "c", "amountWon": 500 })),
        ("POST wallets/kim/debit", json!({ "requestId": "r", "reason": "r", "amountWon": 1 })),
        ("POST users", user.clone()),
        ("POST sessions", user),
        ("POST sessions/check", json!({ "token": "t" })),
        ("POST users/kim/password", json!({ "password": "long enough" })),
        ("PUT gift-retention", json!({ "keepDays": 30 })),
    ]
}

/// Required fields whose absence the server does not report by name: they identify a record, or are compared with one.
/// The problem of a batch item is in its result.
const NEED_A_RECORD: &[&str] = &[
    "POST batch/schedule /items/0/",
    "POST gifts /payment/amountWon",
    "POST links/",
    "POST sales/s/orders/order-1/refund /amountWon",
    "POST sessions/check",
    "POST work/complete /outcomes/0/",
    "POST work/extend /leases/0/generation",
];

/// Collects each field of `value` that `schema` requires, as the JSON pointer of its parent and its name.
fn find_required(document: &Value, schema: &Value, value: &Value, at: &str, found: &mut BTreeSet<(String, String)>) {
    if let Some(reference) = schema["$ref"].as_str() {
        find_required(document, document.pointer(&reference[1..]).expect("a schema"), value, at, found);
    }
    for part in schema["allOf"].as_array().into_iter().flatten() {
        find_required(document, part, value, at, found);
    }
    let names = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    found.extend(names.map(|name| (at.to_owned(), name.to_owned())));
    for (name, inner) in value.as_object().into_iter().flatten() {
        find_required(document, &schema["properties"][name], inner, &format!("{at}/{name}"), found);
    }
    if let Some(first) = value.get(0) {
        find_required(document, &schema["items"], first, &format!("{at}/0"), found);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_rejects_a_request_without_a_field_that_the_document_requires() {
    let (world, http) = start(|config| config.wallet_enabled = true).await;
    let required = |operation: &Value, body: &Value| {
        let (schema, mut found) = (&operation["requestBody"]["content"]["application/json"]["schema"], BTreeSet::new());
        find_required(&http.document, schema, body, "", &mut found);
        found
    };
    let mut covered = BTreeSet::new();
    for (line, example) in examples() {
        let (verb, path) = line.split_once(' ').expect("a verb and a path");
        let (verb, path) = (verb.parse::<Method>().expect("a verb"), format!("/v1/namespaces/default/{path}"));
        let operation = http.operation(&verb, &path).expect(line);
        covered.insert(operation["operationId"].to_string());
        assert_eq!(operation["requestBody"]["required"], true, "{line}");
        let fields = required(operation, &example);
        assert!(!fields.is_empty(), "{line} has no required field");
        for (parent, name) in fields {
            let (mut body, case) = (example.clone(), format!("{line} {parent}/{name}"));
            body.pointer_mut(&parent).and_then(Value::as_object_mut).expect(&case).remove(&name).expect(&case);
            if NEED_A_RECORD.iter().any(|prefix| case.starts_with(prefix)) {
                continue;
            }
            let answer = http.send(with_json(http.request(verb.clone(), &path), body)).await;
            assert_eq!(answer.reason(), (400, "INVALID_FIELD"), "{case}");
            assert!(answer.fields().iter().any(|field| field.contains(&name)), "{case}: {}", answer.json);
        }
        // Later examples refer to this record.
        if verb == Method::PUT {
            assert_eq!(http.put(&path, example).await.status, 200, "{line}");
        }
    }
    for (verb, path, operation) in operations(&http.document) {
        let is_covered = covered.contains(&operation["operationId"].to_string());
        assert!(is_covered || required(operation, &json!({})).is_empty(), "{verb} {path} needs an example");
    }
    world.one.stop().await;
}

/// `Http::send` checks in every test that responses have their required fields.
#[tokio::test(flavor = "multi_thread")]
async fn responses_have_required_fields_and_a_json_payload_has_any_type() {
    let (world, http) = start(|_| {}).await;
    let schemas = &http.document["components"]["schemas"];
    let required = schemas["Trigger"]["required"].as_array().expect("a list");
    for (field, is_required) in [("id", true), ("state", true), ("labels", true), ("payloadText", false)] {
        assert_eq!(required.contains(&json!(field)), is_required, "{field}");
    }
    for name in ["ScheduleRequest", "DebounceRequest", "Template"] {
        let keywords: Vec<&String> =
            schemas[name]["properties"]["payloadJson"].as_object().expect(name).keys().collect();
        assert_eq!(keywords, ["description"], "{name}");
    }
    world.one.stop().await;
}

/// `Http::send` also checks the response against its schema.
#[tokio::test(flavor = "multi_thread")]
async fn a_double_is_declared_and_written_as_a_number() {
    let (world, http) = start(|_| {}).await;
    assert_eq!(http.document["components"]["schemas"]["Finding"]["properties"]["limit"]["type"], "number");
    let trigger = json!({ "id": "a", "topic": "unserved", "when": { "after": "60s" } });
    http.send(with_json(http.request(Method::POST, "/v1/namespaces/default/triggers"), trigger)).await;
    let verdict = http.get("/v1/namespaces/default/verdict").await.json;
    let mut findings = verdict.as_object().expect("an object").values().filter_map(Value::as_array).flatten();
    assert!(findings.any(|finding| finding["limit"].is_number()), "{verdict}");
    world.one.stop().await;
}
