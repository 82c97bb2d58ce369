//! Rewrites the payloads of waiting jobs with `trigger list` and `trigger schedule --batch`.

use std::collections::BTreeMap;
use std::time::Duration;

use e2e::Scene;
use e2e::cli::{self, Nodes, Printed, expect};
use harness::cluster::Options;
use serde_json::{Value, json};

async fn send_batch(scene: &Scene, lines: &[Value]) -> Printed {
    let line = format!("bosingak --address {} trigger schedule --batch - -o jsonl", scene.address_option());
    let input = Vec::from_iter(lines.iter().map(Value::to_string)).join("\n");
    cli::run(&mut cli::command(&line), &input, Duration::from_secs(60)).await
}

fn by_id(printed: &Printed) -> BTreeMap<String, Value> {
    let lines = printed.out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.map(|line| (line["id"].as_str().unwrap().to_owned(), line)).collect()
}

async fn list(scene: &Scene) -> BTreeMap<String, Value> {
    by_id(&cli::bosingak(scene, &["trigger", "list", "--topic", "bill", "-o", "jsonl"]).await)
}

#[tokio::test]
async fn listed_jobs_get_a_new_payload_and_keep_everything_else() {
    let scene = Scene::with(Options { nodes: 1, ..Options::default() }).await.unwrap();
    let local_time = format!("{}-02-14T09:00 Asia/Seoul", jiff::Zoned::now().year() + 2);
    let mut jobs = [
        json!({ "id": "local", "at": local_time, "labels": { "name": "kim " }, "priority": "high", "shardKey": "s" }),
        json!({ "id": "retried", "in": "30d", "retry": { "maxAttempts": 9 }, "late": { "skipWhenLaterThan": "1h" } }),
        json!({ "id": "steady", "in": "30d", "retry": { "jitterPercent": 0 } }),
        json!({ "id": "parent-{a}", "in": "30d", "children": {} }),
        json!({ "id": "child-{a}", "in": "30d", "parent": "parent-{a}", "concurrency": { "key": "a", "limit": 2 } }),
        json!({ "id": "dependent-{a}", "in": "30d", "priority": "low", "dependsOn": ["child-{a}"] }),
        json!({ "id": "cancelled", "in": "30d" }),
        json!({ "id": "moved", "in": "30d" }),
    ];
    for job in &mut jobs {
        job["topic"] = json!("bill");
        job["payloadText"] = json!("old");
    }
    let scheduled = send_batch(&scene, &jobs).await;
    assert_eq!(scheduled.code, 0, "{scheduled:?}");

    let mut edited = list(&scene).await;
    for line in edited.values_mut() {
        line.as_object_mut().unwrap().remove("payload");
        line["payloadText"] = json!("new");
    }
    expect(&scene, "trigger cancel cancelled", 0, &[]).await;
    expect(&scene, "trigger reschedule moved --in 40d", 0, &[]).await;
    let sent = send_batch(&scene, &Vec::from_iter(edited.values().cloned())).await;
    assert_eq!(sent.code, 5, "{sent:?}");

    let results = by_id(&sent);
    let mut after = list(&scene).await;
    for (id, reason, payload) in [("cancelled", "ALREADY_ENDED", ""), ("moved", "VERSION_MISMATCH", "old")] {
        assert_eq!(results[id]["error"]["reason"], reason, "{sent:?}");
        assert_eq!(after.remove(id).unwrap()["payloadText"], payload);
    }
    assert_eq!(after["retried"]["retry"]["jitterPercent"], 0);
    assert_eq!(after["steady"]["retry"]["jitterPercent"], proto::NONE);
    for (id, mut line) in after {
        line.as_object_mut().unwrap().remove("payload");
        line["generation"] = edited[&id]["generation"].clone();
        assert_eq!(line, edited[&id], "{sent:?}");
    }
}
