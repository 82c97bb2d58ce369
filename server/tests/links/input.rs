//! Bad links get the same errors over HTTP and gRPC, and create nothing.

use proto::v1;
use serde_json::{Value, json};
use tonic::Status;
use tonic_types::StatusExt;

use super::{batch, request, schedule_all};
use crate::http::support::{Http, TRIGGERS};
use crate::support::{One, reason};
use crate::world::World;

/// Returns the reason of an error, followed by its invalid fields or by the trigger that it names.
fn summary(status: &Status) -> String {
    let info = status.get_details_error_info().unwrap();
    let fields = status.get_details_bad_request().map(|it| it.field_violations).unwrap_or_default();
    let fields = fields.into_iter().map(|it| it.field.replace("items[0].", "").replace("operations[0].", ""));
    let fields = fields.map(|field| field.replace("schedule.", ""));
    let named = ["what", "id"].into_iter().filter_map(|key| info.metadata.get(key).cloned());
    [info.reason.clone()].into_iter().chain(fields).chain(named).collect::<Vec<_>>().join(" ")
}

async fn count(http: &Http) -> usize {
    http.all_pages(&format!("{TRIGGERS}?topic=t&pageSize=1000"), "triggers", "id").await.len()
}

async fn close(one: &One, id: &str) -> Result<Option<v1::ChildCounts>, Status> {
    let request = v1::CloseChildrenRequest { id: id.into(), ..Default::default() };
    Ok(one.scheduler().close_children(request).await?.into_inner().child_counts)
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_links_are_rejected_by_every_call() {
    let (world, http) = World::without_executors(|_| {}).await.with_http().await;
    let (one, later) = (&world.one, json!({ "after": "1h" }));
    let plain = ["{o}a", "{o}busy", "{o}cancelled"].map(|id| json!({ "id": id, "when": later }));
    let parents = ["{o}open", "{o}final"].map(|id| json!({ "id": id, "children": {} }));
    let dependents = (0..100).map(|number| json!({ "id": format!("{{o}}{number}"), "dependsOn": ["{o}busy"] }));
    schedule_all(&one.channel, plain.into_iter().chain(parents).chain(dependents)).await;
    one.scheduler().cancel(v1::CancelRequest { id: "{o}cancelled".into(), ..Default::default() }).await.unwrap();
    close(one, "{o}final").await.unwrap();
    let before = count(&http).await;

    let many: Vec<String> = (0..33).map(|number| format!("{{o}}{number}")).collect();
    let labels: Value = (0..15).map(|number| (format!("l{number}"), "v")).collect();
    for (fields, expected) in [
        (json!({ "dependsOn": ["{p}a"] }), "INVALID_FIELD depends_on"),
        (json!({ "parent": "open" }), "INVALID_FIELD parent"),
        (json!({ "concurrency": { "key": "shop-3" } }), "INVALID_FIELD concurrency.key"),
        (json!({ "concurrency": { "key": "{o} x" } }), "INVALID_FIELD concurrency.key"),
        (json!({ "id": "", "dependsOn": ["{o}a"] }), "INVALID_FIELD id"),
        (json!({ "id": "", "children": {} }), "INVALID_FIELD id"),
        (json!({ "dependsOn": many }), "INVALID_FIELD depends_on"),
        (json!({ "dependsOn": ["{o}a", "{o}a"] }), "INVALID_FIELD depends_on"),
        (json!({ "dependsOn": ["{o}new"] }), "INVALID_FIELD depends_on"),
        (json!({ "dependsOn": [""] }), "INVALID_FIELD depends_on"),
        (json!({ "dependsOn": ["bosingak.debounce.{o}.1"] }), "INVALID_FIELD depends_on"),
        (json!({ "dependsOn": ["{o}a"], "parent": "{o}open" }), "INVALID_FIELD depends_on"),
        (json!({ "parent": "{o}new" }), "INVALID_FIELD parent"),
        (json!({ "concurrency": { "key": "o", "limit": 101 } }), "INVALID_FIELD concurrency.limit"),
        (json!({ "concurrency": { "limit": 2 } }), "INVALID_FIELD concurrency.limit"),
        (json!({ "concurrency": { "strict": true } }), "INVALID_FIELD concurrency.strict"),
        (json!({ "concurrency": {} }), "INVALID_FIELD concurrency.key"),
        (json!({ "ignoreFailedDependencies": true }), "INVALID_FIELD ignore_failed_dependencies"),
        (json!({ "parent": "{o}open", "labels": { "parent": "x" } }), "INVALID_FIELD labels"),
        (json!({ "concurrency": { "key": "o" }, "labels": { "concurrency-key": "o" } }), "INVALID_FIELD labels"),
        (json!({ "concurrency": { "key": "o" }, "parent": "{o}open", "labels": labels }), "INVALID_FIELD labels"),
        (json!({ "id": "{o}0", "ifExists": "replace", "dependsOn": ["{o}a"] }), "INVALID_FIELD depends_on"),
        (json!({ "id": "{o}open", "ifExists": "replace", "when": later }), "INVALID_FIELD children"),
        (json!({ "dependsOn": ["{o}a", "{o}none"] }), "NOT_FOUND dependency {o}none"),
        (json!({ "parent": "{o}none" }), "NOT_FOUND parent {o}none"),
        (json!({ "dependsOn": ["{o}cancelled"] }), "WRONG_STATE dependency {o}cancelled"),
        (json!({ "parent": "{o}final" }), "WRONG_STATE parent {o}final"),
        (json!({ "parent": "{o}cancelled" }), "WRONG_STATE parent {o}cancelled"),
        (json!({ "parent": "{o}a" }), "WRONG_STATE parent {o}a"),
        (json!({ "dependsOn": ["{o}busy"] }), "LIMIT_REACHED dependency {o}busy"),
    ] {
        let mut body = json!({ "id": "{o}new", "topic": "t" });
        body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let item = request(body.clone());
        let transact = v1::TransactRequest { operations: vec![item.clone().into()], ..Default::default() };
        let single = one.scheduler().schedule(item.clone()).await.expect_err(expected);
        assert_eq!(summary(&single), expected, "{fields}");
        assert_eq!(summary(batch(&one.channel, vec![item]).await[0].as_ref().unwrap_err()), expected, "{fields}");
        // Transact has its own message for a missing id.
        assert!(summary(&one.scheduler().transact(transact).await.unwrap_err()).starts_with(expected), "{fields}");

        let words: Vec<&str> = expected.split(' ').collect();
        let in_batch = http.post("/v1/namespaces/default/batch/schedule", json!({ "items": [body] })).await.json;
        for problem in [&http.post(TRIGGERS, body).await.json, &in_batch["results"][0]["problem"]] {
            assert_eq!(problem["reason"], words[0], "{problem}");
            match words[1..] {
                [what, id] => assert_eq!([&problem["metadata"]["what"], &problem["metadata"]["id"]], [what, id]),
                _ => {
                    let field = problem["errors"][0]["field"].as_str().unwrap().to_lowercase();
                    assert_eq!(field, words[1].replace('_', ""), "{problem}");
                }
            }
        }
    }
    assert_eq!(count(&http).await, before);
    for fields in [json!({ "id": "x", "dependsOn": ["pay-{o7}"] }), json!({ "concurrency": { "key": "o7" } })] {
        let refused = one.scheduler().schedule(request(fields)).await.unwrap_err();
        assert!(refused.message().contains("such as job-{o7}"), "{refused:?}");
    }
    // The advice for several links names one tag, so following all of it is enough.
    let with_key = |id: &str, key: &str| json!({ "id": id, "dependsOn": ["{o}a"], "concurrency": { "key": key } });
    let refused = one.scheduler().schedule(request(with_key("x", "shop-3"))).await.unwrap_err();
    let violations = refused.get_details_bad_request().unwrap().field_violations;
    let advice: Vec<_> = violations.iter().map(|it| it.description.rsplit(' ').next().unwrap()).collect();
    assert_eq!(advice, ["job-{o}", "shop-3-{o}"]);
    schedule_all(&one.channel, [with_key(advice[0], advice[1])]).await;
    assert_eq!(summary(&close(one, "{o}a").await.unwrap_err()), "WRONG_STATE parent {o}a");
    assert_eq!(summary(&close(one, "{o}none").await.unwrap_err()), "NOT_FOUND");
    assert_eq!(summary(&close(one, "bosingak.x").await.unwrap_err()), "INVALID_FIELD id");

    // A retry gets its first response, although the parent accepts no more children. Defaults are not content.
    let child = json!({ "id": "{o}child", "parent": "{o}open", "concurrency": { "key": "o" } });
    let first = schedule_all(&one.channel, [child.clone()]).await.remove(0);
    assert_eq!(Vec::from_iter(one.get("{o}child").await.labels.into_values()), ["o", "{o}open"]);
    let path = format!("{TRIGGERS}/%7Bo%7Dopen/close-children");
    for _ in 0..2 {
        let counts = http.post(&path, json!({ "requestId": "r" })).await.json["childCounts"].take();
        assert_eq!([&counts["closed"], &counts["total"], &counts["pending"]], [&json!(true), &json!(1), &json!(1)]);
    }
    assert_eq!(http.post(&path, json!({ "expectedGeneration": "1" })).await.reason(), (409, "VERSION_MISMATCH"));
    let with_limit = |limit| {
        let concurrency = json!({ "key": "o", "limit": limit });
        request(json!({ "id": "{o}child", "parent": "{o}open", "when": { "after": "0s" }, "concurrency": concurrency }))
    };
    for retry in [request(child), with_limit(1)] {
        let again = one.scheduler().schedule(retry).await.unwrap().into_inner();
        assert_eq!((again.replayed, again.generation), (true, first.generation));
    }
    assert_eq!(reason(one.scheduler().schedule(with_limit(2)).await).1, "ALREADY_EXISTS");
    one.scheduler().cancel(v1::CancelRequest { id: "{o}open".into(), ..Default::default() }).await.unwrap();
    assert_eq!(close(one, "{o}open").await.unwrap(), None);
    world.one.stop().await;
}
