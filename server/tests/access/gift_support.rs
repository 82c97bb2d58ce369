//! Searches by phone number and the reasons of cancellations, on three nodes with an audit log.

use serde_json::json;

use super::{Guarded, Paid, reserve};

#[tokio::test(flavor = "multi_thread")]
async fn any_node_finds_gifts_and_the_audit_log_has_the_reasons_but_no_number() {
    let nodes = Guarded::start(3, &[]).await;
    let partition = |id: &String| node::replica::routing::partition("shop", id, 3);
    let ids = [0, 1, 2]
        .map(|wanted| (0..100).map(|number| format!("gift-{number}")).find(|id| partition(id) == wanted).expect("one"));
    for id in &ids {
        reserve(&nodes, "app.s", id, "kim", Paid::Captured).await;
    }
    for (node, key, phone) in [(0, "root.s", "010-3333-4444"), (1, "root.s", "01011112222"), (2, "app.s", "1033334444")]
    {
        let answer = nodes.call(node, key, "POST gift-search", json!({ "phone": phone })).await.json;
        let found: Vec<_> = answer["gifts"].as_array().expect("a list").iter().map(|gift| gift["id"].clone()).collect();
        assert_eq!(json!(found), json!(ids), "{phone}");
    }
    for (key, phone, status) in [("monitor.s", "010-3333-4444", 403), ("root.s", "010-3333-444", 400)] {
        let answer = nodes.call(0, key, "POST gift-search", json!({ "phone": phone })).await;
        assert!(answer.status == status && !answer.json.to_string().contains("3333-444"), "{}", answer.json);
    }

    // A retry may give another reason.
    let cancel = format!("POST gifts/{}/cancel", ids[0]);
    for (reason, replayed) in [("case 1", false), ("case 2", true)] {
        let answer = nodes.ok("root.s", &cancel, json!({ "requestId": "r-1", "reason": reason })).await;
        assert_eq!(answer["replayed"], replayed);
    }

    let entries = super::audit::entries(&nodes).await;
    let field = |method: &str, name: &str| -> Vec<String> {
        let of_method = entries.iter().filter(|entry| entry["method"] == method);
        of_method.map(|entry| entry[name].as_str().expect("text").to_owned()).collect()
    };
    assert_eq!(field("FindGifts", "subject"), ["namespace=shop"; 3]);
    assert_eq!(field("CancelGift", "reason"), ["case 1", "case 2"]);
    nodes.cluster.shutdown().await;
}
