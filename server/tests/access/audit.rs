//! The audit log.

use proto::admin::v1::RemoveNodeRequest;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::v1::Failure;
use proto::v1::delivery_outcome::Outcome;
use serde_json::Value::{self, Null};
use serde_json::json;

use super::scopes::{complete, methods, probe, take};
use super::{Guarded, Paid, by, reserve};
use crate::support::{outcome, until, within};

/// Reads all audit entries, in pages of two.
pub async fn entries(nodes: &Guarded) -> Vec<Value> {
    let (mut entries, mut token) = (Vec::new(), String::new());
    loop {
        let line = format!("GET /v1/audit?pageSize=2&pageToken={token}");
        let page = until(async || Some(nodes.call(0, "root.s", &line, Null).await).filter(|page| page.status == 200))
            .await
            .json;
        entries.extend_from_slice(page["entries"].as_array().expect("a list"));
        token = page["nextPageToken"].as_str().expect("text").to_owned();
        if token.is_empty() {
            return entries;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_of_an_operator_has_one_entry_with_its_key() {
    let nodes = Guarded::start(3, &[]).await;
    reserve(&nodes, "app.s", "gift-1", "kim", Paid::Unknown).await;
    // The query about the payment fails too, so the payment needs manual review.
    let query = take(&nodes, "worker.s", "shop", "payment.query").await;
    complete(&nodes, 0, "worker.s", outcome(&query, Outcome::Fail(Failure::default()))).await;
    let declined = json!({ "wasCaptured": false, "operator": "colleague" });
    for (node, key, line, body, status) in [
        (0, "root.s", "POST topics/gift.send/pause", json!({}), 200),
        (1, "app.s", "POST topics/gift.send/resume", json!({}), 200),
        (2, "root.s", "GET topics", Null, 200),
        (2, "app.s", "GET /v1/audit", Null, 403),
        (1, "root.s", "POST payments/gift-1/resolve", declined.clone(), 200),
        (2, "root.s", "POST payments/gift-1/resolve", declined.clone(), 409),
        (0, "root.s", "GET triggers", Null, 200),
    ] {
        let answer = nodes.call(node, key, line, body).await;
        assert_eq!(answer.status, status, "{line}: {}", answer.json);
    }
    let write = methods().into_iter().find(|method| method.name() == "WriteAudit").expect("declared");
    assert_eq!(probe(&nodes, "root.s", &write, "").await, tonic::Code::PermissionDenied);
    let node = if nodes.cluster.servers()[2].node().partitions()[0].leads() { 2 } else { 3 };
    let mut cluster = ClusterServiceClient::new(nodes.channel(0));
    within(cluster.remove_node(by("root.s", RemoveNodeRequest { node: 9 }))).await.expect_err("no member");
    within(cluster.remove_node(by("root.s", RemoveNodeRequest { node }))).await.expect("removed");

    let line = |entry: &Value| {
        ["keyId", "address", "method", "subject", "operator", "outcome"]
            .map(|field| entry[field].as_str().expect("text"))
            .join("|")
    };
    assert_eq!(
        entries(&nodes).await.iter().map(line).collect::<Vec<_>>(),
        [
            "root|127.0.0.1|PauseTopic|namespace=shop name=gift.send||OK",
            "app|127.0.0.1|ResumeTopic|namespace=shop name=gift.send||OK",
            "root|127.0.0.1|ResolvePayment|namespace=shop id=gift-1|colleague|OK",
            "root|127.0.0.1|ResolvePayment|namespace=shop id=gift-1|colleague|WRONG_STATE",
            "root|127.0.0.1|List|path=/v1/namespaces/shop/triggers||OK",
            "root|127.0.0.1|RemoveNode|node=9||UNKNOWN_NODE",
            &format!("root|127.0.0.1|RemoveNode|node={node}||OK"),
        ]
    );
    nodes.cluster.shutdown().await;
}
