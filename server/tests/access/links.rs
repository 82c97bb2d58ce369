//! A marketer's key sets no link, and reads no output from another topic.

use serde_json::Value::Null;
use serde_json::json;

use super::Guarded;
use crate::http::support::{column, lease};
use crate::support::until;

#[tokio::test(flavor = "multi_thread")]
async fn links_do_not_lead_a_marketer_out_of_its_topics() {
    let nodes = Guarded::start(1, &[]).await;
    nodes.ok("app.s", "POST triggers", json!({ "id": "a", "topic": "t", "when": { "after": "0s" } })).await;
    let poll = json!({ "executor": "e", "topics": ["t"], "max": 1, "wait": "5s" });
    let poll = async || nodes.ok("worker.s", "POST work/poll", poll.clone()).await["deliveries"].get(0).cloned();
    let delivery = until(poll).await;
    let mut outcome = lease(&delivery);
    outcome["partition"] = delivery["partition"].clone();
    outcome["success"] = json!({ "outputText": "secret" });
    let report = json!({ "executor": "e", "outcomes": [outcome] });
    until(async || {
        nodes.ok("worker.s", "POST work/complete", report.clone()).await;
        (nodes.ok("app.s", "GET triggers/a", Null).await["outputText"] == "secret").then_some(())
    })
    .await;
    let dependent = json!({ "id": "{a}b", "topic": "campaign.x", "dependsOn": ["a"] });
    for (line, body) in [
        ("POST triggers", dependent.clone()),
        ("POST batch/schedule", json!({ "items": [dependent] })),
        ("POST triggers", json!({ "id": "k", "topic": "campaign.x", "concurrency": { "key": "k" } })),
        ("POST triggers/a/close-children", json!({})),
        ("GET triggers/a/wait", Null),
    ] {
        assert_eq!(nodes.call(0, "campaigns.s", line, body).await.reason().1, "PERMISSION_DENIED", "{line}");
    }
    nodes.ok("app.s", "POST triggers", dependent).await;
    for (line, at) in [("GET triggers/%7Ba%7Db", ""), ("GET triggers/%7Ba%7Db/wait?wait=1ms", "/trigger")] {
        for (key, output, is_omitted) in [("app.s", "secret", false), ("campaigns.s", "", true)] {
            let response = nodes.ok(key, line, Null).await;
            let found = &response.pointer(at).unwrap()["dependencies"][0];
            assert_eq!([&found["outputText"], &found["outputOmitted"]], [&json!(output), &json!(is_omitted)], "{line}");
        }
    }
    nodes.ok("root.s", "GET triggers/a/wait", Null).await;
    nodes.ok("root.s", "POST triggers/a/close-children", json!({})).await;
    let audit = nodes.ok("root.s", "GET /v1/audit", Null).await;
    let methods = column(&audit["entries"], "method");
    assert_eq!(["CloseChildren", "Wait"].map(|name| methods.iter().any(|it| it == name)), [true, false]);
}
