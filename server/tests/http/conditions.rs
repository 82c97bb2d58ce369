//! `if_exists`, Debounce, Transact and trace context on one cluster of three nodes, over HTTP and with the Rust client.

use std::time::Duration;

use client::{Client, Reason};
use proto::v1::{self, IfExists};
use serde_json::{Value, json};

use crate::http::support::{Answer, Http, TRIGGERS};
use crate::support::{Work, channel, outcome, success, until, within};

const TRANSACT: &str = "/v1/namespaces/default/transact";
const DEBOUNCE: &str = "/v1/namespaces/default/debounce";

fn trace(number: u8) -> String {
    format!("00-{number:032x}-{number:016x}-01")
}

/// Posts with extra headers, and retries while the status is 503.
async fn post(node: &Http, path: &str, headers: &[(&str, &str)], body: Value) -> Answer {
    until(async || {
        let request = node.posting(path, body.clone());
        let answer =
            node.send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await;
        (answer.status != 503).then_some(answer)
    })
    .await
}

async fn get(client: &Client, id: &str) -> v1::Trigger {
    client.get(v1::GetRequest { id: id.into(), ..Default::default() }).await.expect("there")
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_and_traces_through_any_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = crate::support::cluster(dir.path(), 3, &["cluster.partitions=2"]).await;
    let addresses: Vec<String> = cluster.servers().iter().map(|one| one.addresses().client.to_string()).collect();
    let client = Client::connect(&format!("http://{}", addresses[0])).await.expect("connects");
    // Two of the three nodes forward each call.
    for (number, address) in addresses.iter().enumerate() {
        let node = Http::at(address).await;
        keep_and_replace(&node, &client, &format!("k-{number}")).await;
        transact(&node, &client, &format!("t-{number}")).await;
        debounce(&node, &client, &format!("d-{number}")).await;
    }
    wrong_requests_name_their_field(&Http::at(&addresses[0]).await).await;
    the_client_transacts_and_replaces(&client).await;
    every_attempt_has_the_first_trace(&client, &addresses[0]).await;
    within(cluster.shutdown()).await;
}

async fn keep_and_replace(node: &Http, client: &Client, id: &str) {
    let body = |rule: &str, payload: &str| json!({ "id": id, "topic": "t", "when": { "after": "1h" }, "ifExists": rule, "payloadText": payload });
    let first = post(node, TRIGGERS, &[("traceparent", &trace(1))], body("keep", "a")).await;
    let kept = post(node, TRIGGERS, &[("traceparent", "broken")], body("keep", "b")).await;
    assert_eq!((first.status, kept.status, &kept.json["existed"]), (201, 200, &json!(true)));
    assert_eq!(kept.json["generation"], first.json["generation"]);
    assert_eq!(get(client, id).await.traceparent, trace(1));
    // `ifExists` is not part of the content that identifies a duplicate.
    assert_eq!(post(node, TRIGGERS, &[], body("same", "a")).await.json["replayed"], true);

    let one = post(node, TRIGGERS, &[("idempotency-key", "r1")], body("replace", "one")).await;
    post(node, TRIGGERS, &[("idempotency-key", "r2"), ("traceparent", &trace(2))], body("replace", "two")).await;
    let again = post(node, TRIGGERS, &[("idempotency-key", "r1")], body("replace", "one")).await;
    assert_eq!((one.status, again.header("idempotency-replayed")), (200, "true"));
    assert_eq!(again.json["receipt"], one.json["receipt"]);
    let now = get(client, id).await;
    assert_eq!((now.payload, now.traceparent), ("two".into(), trace(2)));
}

async fn transact(node: &Http, client: &Client, tag: &str) {
    let [a, b] = ["a", "b"].map(|name| format!("{name}-{{{tag}}}"));
    let schedule =
        |id: &str, topic: &str| json!({ "schedule": { "id": id, "topic": topic, "when": { "after": "1h" } } });
    let body = json!({ "operations": [schedule(&a, "t"), schedule(&b, "t")] });
    let made = post(node, TRANSACT, &[("traceparent", &trace(3))], body).await;
    assert_eq!(made.json["results"][1]["schedule"]["id"], b.as_str(), "{made:?}");
    assert_eq!(get(client, &b).await.traceparent, trace(3));

    let cancel = json!({ "cancel": { "id": a } });
    let refused = post(node, TRANSACT, &[], json!({ "operations": [cancel, schedule(&b, "other")] })).await;
    assert_eq!((refused.reason(), &refused.json["metadata"]["operation"]), ((409, "ALREADY_EXISTS"), &json!("1")));
    assert_eq!(refused.json["receipt"], made.json["results"][1]["schedule"]["receipt"]);
    assert_eq!(get(client, &a).await.state(), v1::TriggerState::Scheduled);

    let body = json!({ "operations": [cancel, { "runNow": { "id": b } }] });
    let done = post(node, TRANSACT, &[("idempotency-key", "r1")], body.clone()).await;
    let again = post(node, TRANSACT, &[("idempotency-key", "r1")], body).await;
    assert_eq!((&again.json["results"], &again.json["replayed"]), (&done.json["results"], &json!(true)));
    assert_eq!(get(client, &a).await.state(), v1::TriggerState::Cancelled);
    assert_eq!(get(client, &b).await.state(), v1::TriggerState::Fired);
}

async fn debounce(node: &Http, client: &Client, id: &str) {
    let path = format!("{DEBOUNCE}/{id}");
    let body = |payload: &str| json!({ "topic": "index", "quiet": "1h", "payloadText": payload });
    let first = post(node, &path, &[], body("a")).await;
    let second = post(node, &path, &[("traceparent", &trace(4))], body("b")).await;
    assert_eq!((&second.json["triggerId"], &second.json["calls"]), (&first.json["triggerId"], &json!(2)));
    let trigger = get(client, first.json["triggerId"].as_str().expect("an id")).await;
    assert_eq!((trigger.payload, trigger.traceparent), ("b".into(), trace(4)));
    assert_eq!((trigger.labels["debounce"].as_str(), trigger.shard_key.as_str()), (id, id));
    // The trigger has a reserved id, but callers may cancel it. That ends the debounce round.
    client.cancel(v1::CancelRequest { id: trigger.id, ..Default::default() }).await.expect("cancelled");
    assert_eq!(post(node, &path, &[], body("c")).await.json["calls"], 1);
}

async fn wrong_requests_name_their_field(node: &Http) {
    let cancel = |id: &str| json!({ "cancel": { "id": id } });
    let schedule = |id: &str, when: Value| json!({ "schedule": { "id": id, "topic": "t", "when": when } });
    let large =
        |number: usize| json!({ "schedule": { "id": format!("{number}{{t}}"), "payloadText": "x".repeat(60_000) } });
    for (operations, field) in [
        (json!([cancel("order-1"), cancel("order-2")]), "operations[1]"),
        (json!([cancel("a{t}"), cancel("a{t}")]), "operations[1]"),
        (json!([cancel("a{t}"), {}]), "operations[1]"),
        (json!([]), "operations"),
        ((0..33).map(|number| cancel(&format!("{number}{{t}}"))).collect(), "operations"),
        ((0..5).map(large).collect(), "operations"),
        (json!([schedule("", json!({ "after": "1s" }))]), "operations[0].schedule.id"),
        (json!([schedule("a", json!({ "at": "2999-01-01T00:00:00Z" }))]), "operations[0].when"),
        (json!([cancel("bosingak.gift.{g}.send.1")]), "operations[0].cancel.id"),
        (json!([{ "cancel": { "id": "a", "namespace": "other" } }]), "operations[0].cancel.namespace"),
        (json!([{ "cancel": { "id": "a", "requestId": "r" } }]), "operations[0].cancel.requestId"),
    ] {
        let answer = post(node, TRANSACT, &[], json!({ "operations": operations })).await;
        assert_eq!((answer.status, answer.fields()[0]), (400, field), "{}", answer.json["detail"]);
    }
    for (id, body, field) in [
        ("a%7Bb", json!({ "topic": "t", "quiet": "1s" }), "id"),
        ("a", json!({ "topic": "t" }), "quiet"),
        ("a", json!({ "topic": "t", "quiet": "99ms" }), "quiet"),
        ("a", json!({ "topic": "t", "quiet": "2s", "maxWait": "1s" }), "maxWait"),
        ("a", json!({ "topic": "bosingak.internal", "quiet": "1s" }), "topic"),
        ("a", json!({ "topic": "t", "quiet": "1s", "labels": { "debounce": "b" } }), "labels"),
        ("a", json!({ "topic": "t", "quiet": "1s", "traceparent": "00-1-2-01" }), "traceparent"),
    ] {
        let answer = post(node, &format!("{DEBOUNCE}/{id}"), &[], body).await;
        assert_eq!((answer.status, answer.fields()), (400, vec![field]));
    }
}

async fn the_client_transacts_and_replaces(client: &Client) {
    let describe = |id: &str| client.schedule("t", id).after(Duration::from_secs(3_600)).if_exists(IfExists::Replace);
    let request = |id: &str| describe(id).into_request().expect("whole");
    let cancel = v1::CancelRequest { id: "a-{c}".into(), ..Default::default() };
    let results = client.batch_schedule(vec![request("a-{c}"), request("a-{c}")]).await.expect("answered");
    assert_eq!(results.into_iter().map(|result| result.existed).collect::<Vec<_>>(), [false, true]);
    let done = client.transact([request("b-{c}").into(), cancel.into()]).await.expect("applied");
    assert_eq!(done.results.len(), 2);
    assert_eq!(describe("a-{c}").send().await.expect_err("cancelled").reason(), Some(&Reason::AlreadyEnded));
}

async fn every_attempt_has_the_first_trace(client: &Client, address: &str) {
    let traced = |number| client.schedule("traced", "traced").after(Duration::ZERO).traceparent(trace(number)).send();
    let partition = traced(5).await.expect("scheduled").receipt.expect("a receipt").partition;
    assert!(traced(6).await.expect("the same content").replayed);
    let executors = v1::executor_service_client::ExecutorServiceClient::new(channel(address));
    let mut work = Work::open(executors, "e-1", "traced", partition, Vec::new()).await;
    let soon = v1::Failure {
        error: "no".into(),
        retry_after: Some(prost_types::Duration { seconds: 0, nanos: 1 }),
        ..Default::default()
    };
    for attempt in 1..=3 {
        let delivery = within(async {
            loop {
                if let v1::work_response::Message::Deliveries(mut found) = work.next().await {
                    return found.deliveries.remove(0);
                }
            }
        })
        .await;
        assert_eq!((delivery.attempt, &delivery.traceparent), (attempt, &trace(5)));
        let retry = outcome(&delivery, v1::delivery_outcome::Outcome::Retry(soon.clone()));
        work.report(vec![if attempt < 3 { retry } else { success(&delivery) }]).await;
    }
}
