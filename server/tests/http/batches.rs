//! Batches of schedules and cancels, and the virtual clock, over HTTP.

use serde_json::{Value, json};

use crate::http::support::{Http, One, TRIGGERS, in_an_hour};
use crate::world::World;

const BASE: &str = "/v1/namespaces/default";
const ADVANCE: &str = "/v1/clock/advance";

async fn start() -> (One, Http) {
    World::without_executors(|_| {}).await.one.with_http().await
}

async fn batch(http: &Http, verb: &str, items: Value) -> Vec<Value> {
    let answer = http.post(&format!("{BASE}/batch/{verb}"), json!({ "items": items })).await;
    assert_eq!(answer.status, 200, "{}", answer.json);
    let results = answer.json["results"].as_array().expect("a list");
    for problem in results.iter().filter_map(|result| result.get("problem")) {
        assert_eq!(problem["requestId"], answer.header("x-request-id"));
    }
    results.clone()
}

/// Removes the fields of a problem that identify the HTTP request.
fn without_request(mut problem: Value) -> Value {
    (problem["instance"], problem["requestId"]) = (Value::Null, Value::Null);
    problem
}

#[tokio::test(flavor = "multi_thread")]
async fn an_item_gets_the_response_or_the_problem_of_the_single_call() {
    let (one, http) = start().await;
    assert_eq!(http.post(TRIGGERS, in_an_hour("taken")).await.status, 201);
    let invalid = [
        json!({ "id": "b", "when": { "after": "1h" } }),
        json!({ "id": "taken", "topic": "other", "when": { "after": "1h" } }),
        json!({ "id": "c", "topic": "t", "when": { "after": "1h" }, "namespace": "other" }),
        json!({ "id": "d", "topik": "t" }),
        json!({ "id": "e", "topic": "t", "when": { "after": "soon" } }),
        json!(7),
    ];
    // The first three are well-formed JSON for the protocol, and the others are not.
    for (id, invalid) in [("first", &invalid[..3]), ("second", &invalid[..])] {
        let results = batch(&http, "schedule", [invalid, &[in_an_hour(id)]].concat().into()).await;
        for (item, result) in invalid.iter().zip(&results) {
            let single = http.post(TRIGGERS, item.clone()).await.json;
            assert_eq!(without_request(result["problem"].clone()), without_request(single), "{item}");
        }
        assert_eq!(results[invalid.len()]["response"]["replayed"], false);
        let replayed = batch(&http, "schedule", json!([in_an_hour(id)])).await.remove(0);
        assert_eq!(replayed["response"], http.post(TRIGGERS, in_an_hour(id)).await.json);
        assert_eq!(replayed["response"]["replayed"], true);
    }

    let cancels = json!([{ "id": "none" }, { "id": "first", "requestId": "r" }, {}, { "id": "second", "force": 1 }]);
    let results = batch(&http, "cancel", cancels.clone()).await;
    assert_eq!(results[0]["problem"]["reason"], "NOT_FOUND");
    let single = http.post(&format!("{TRIGGERS}/first/cancel"), json!({ "requestId": "r" })).await;
    assert_eq!((single.status, &results[1]["response"]), (200, &single.json));
    assert_eq!(results[2]["problem"]["errors"][0]["field"], "id");
    assert_eq!(results[3]["problem"]["errors"][0]["field"], "force");
    assert_eq!(batch(&http, "cancel", cancels).await[1], results[1]);
    let late = batch(&http, "cancel", json!([{ "id": "first" }])).await.remove(0);
    assert_eq!(late["problem"]["receipt"]["outcome"], "OUTCOME_CANCELLED");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn half_of_an_emoji_fails_only_its_own_item() {
    let (one, http) = start().await;
    let cut = r#"{"id": "cut", "topic": "t", "when": {"after": "1h"}, "payloadText": "\ud83c"}"#;
    let body = format!(r#"{{"items": [{cut}, {}]}}"#, in_an_hour("whole"));
    let answer = http.send(http.posting(&format!("{BASE}/batch/schedule"), json!({})).body(body)).await;
    assert_eq!(answer.status, 200, "{}", answer.json);
    assert_eq!(answer.json["results"][0]["problem"]["errors"][0]["field"], "payloadText");
    assert_eq!(answer.json["results"][1]["response"]["id"], "whole");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_has_1_to_1000_items_and_passes_on_the_trace_context() {
    let (one, http) = start().await;
    let items = |count: usize| (0..count).map(|number| in_an_hour(&format!("t-{number}"))).collect::<Value>();
    let path = format!("{BASE}/batch/schedule");
    for (body, field) in [
        (json!({ "items": [] }), "items"),
        (json!({ "items": items(1_001) }), "items"),
        (json!({ "items": vec![7; 1_001] }), "items"),
        (json!({ "items": "a" }), "items"),
        (json!({ "items": items(1), "atomic": true }), "atomic"),
    ] {
        assert_eq!(http.post(&path, body).await.fields(), [field]);
    }
    let with_query = http.post(&format!("{path}?ifExists=replace"), json!({ "items": items(1) })).await;
    assert_eq!(with_query.fields(), ["query"]);
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let answer = http.send(http.posting(&path, json!({ "items": items(1_000) })).header("traceparent", trace)).await;
    for number in 0..1_000 {
        assert_eq!(answer.json["results"][number]["response"]["id"], format!("t-{number}"));
    }
    assert_eq!(http.get(&format!("{TRIGGERS}/t-999")).await.json["traceparent"], trace);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_virtual_clock_advances_and_a_real_one_does_not() {
    let (one, http) = start().await;
    http.post(TRIGGERS, in_an_hour("a")).await;
    let moved = http.post(ADVANCE, json!({ "by": "59m" })).await.json;
    assert_eq!(moved, json!({ "now": "2027-02-13T03:59:00Z", "fired": "0" }));
    let moved = http.post(ADVANCE, json!({ "to": "2027-02-13T14:00:00+09:00" })).await.json;
    assert_eq!(moved, json!({ "now": "2027-02-13T05:00:00Z", "fired": "1" }));
    assert_eq!(http.get(&format!("{TRIGGERS}/a")).await.json["state"], "TRIGGER_STATE_FIRED");
    assert_eq!(http.post(ADVANCE, json!({ "by": "soon" })).await.fields(), ["by"]);
    assert_eq!(http.post(ADVANCE, json!({})).await.fields(), ["target"]);
    one.stop().await;

    let one = One::start_with(|config| config.partition_count = 1).await;
    assert_eq!(Http::of(&one).await.post(ADVANCE, json!({ "by": "1h" })).await.reason().1, "CLOCK_NOT_VIRTUAL");
    one.stop().await;
}
