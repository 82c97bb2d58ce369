//! Erasure of the personal data of people who have no account, on three nodes.

use proto::payment::v1::payment_outcome::Kind as Paid;
use serde_json::Value::Null;
use serde_json::json;

use super::{Guarded, reserve};
use crate::support::until;

#[tokio::test(flavor = "multi_thread")]
async fn any_node_erases_in_all_partitions_and_the_audit_log_has_no_address() {
    let nodes = Guarded::start(3, &[]).await;
    let partitions = || nodes.cluster.servers().iter().flat_map(|server| server.node().partitions());
    until(async || (partitions().filter(|partition| partition.is_leader()).count() == 3).then_some(())).await;
    let partition = |id: &String| node::replica::routing::partition_of("shop", id, 3);
    let ended = [0, 1, 2].map(|wanted| {
        (0..100).map(|number| format!("ended-{number}")).find(|id| partition(id) == wanted).expect("one")
    });
    for id in &ended {
        reserve(&nodes, "app.s", id, "kim", Paid::Declined).await;
    }
    reserve(&nodes, "app.s", "waiting", "kim", Paid::Captured).await;

    let address = json!({ "recipientAddress": "+82 10-3333-4444" });
    for (node, key, line, body, status) in [
        (0, "monitor.s", "POST gift-erasure", address.clone(), 403),
        (0, "app.s", "POST gift-erasure", json!({}), 400),
        (0, "app.s", "POST gift-erasure", json!({ "senderId": "kim", "recipientAddress": "010-3333-4444" }), 400),
        (0, "app.s", "PUT gift-retention", json!({ "keepDays": 30 }), 403),
        (0, "root.s", "PUT gift-retention", json!({}), 400),
        (1, "root.s", "PUT gift-retention", json!({ "keepDays": 30 }), 200),
        (2, "root.s", "PUT gift-retention", json!({ "keepDays": 0 }), 200),
    ] {
        assert_eq!(nodes.call(node, key, line, body.clone()).await.status, status, "{key} {line} {body}");
    }
    for (node, erased) in [(0, 3), (1, 0), (2, 0)] {
        let answer = nodes.call(node, "app.s", "POST gift-erasure", address.clone()).await.json;
        assert_eq!(answer, json!({ "erased": erased, "pending": 1, "nextPageToken": "" }));
    }
    let known = async |id: &str| {
        let gift = nodes.ok("app.s", &format!("GET gifts/{id}"), Null).await.to_string();
        ["+821011112222", "+821033334444"].map(|phone| gift.contains(phone))
    };
    assert_eq!([known(&ended[1]).await, known("waiting").await], [[true, false], [true, true]]);
    // An address finds senders too.
    for person in [json!({ "recipientAddress": "010-1111-2222" }), json!({ "senderId": "kim", "reason": "request 17" })]
    {
        let answer = nodes.ok("app.s", "POST gift-erasure", person).await;
        assert_eq!(answer, json!({ "erased": 3, "pending": 1, "nextPageToken": "" }));
        assert_eq!(known(&ended[2]).await, [false, false]);
    }

    let entries = super::audit::entries(&nodes).await;
    let erasures = entries.iter().filter(|entry| entry["method"] == "EraseGiftData" && entry["outcome"] == "OK");
    let subjects: Vec<_> = erasures.map(|entry| entry["subject"].as_str().expect("text")).collect();
    assert_eq!(subjects, [&["namespace=shop"; 4][..], &["namespace=shop sender_id=kim"]].concat());
    // Each leader runs the pass over older gifts by itself.
    let is_cleaned = |partition: &&node::partition::Partition| {
        partition
            .replica_if_leader()
            .is_some_and(|replica| replica.read_local(commerce_rules::gift::is_level_4_cleanup_complete).expect("read"))
    };
    until(async || (partitions().filter(is_cleaned).count() == 3).then_some(())).await;
    nodes.cluster.shutdown().await;
}
