//! Keys with the role `shop`: their binding to a shop, and which voucher uses they may return.

use futures::future::join_all;
use serde_json::{Value, json};

use super::Guarded;
use super::audit::entries;
use crate::http::support::with_json;
use crate::support::{until, within};

/// Starts three nodes, and returns them with the leader of the sale and a follower.
async fn start() -> (Guarded, usize, usize) {
    let nodes = Guarded::start(3, &[("cluster.replicas", "3")]).await;
    let leader = until(async || {
        nodes.cluster.servers().iter().position(|server| server.node().partition_of("shop", "spring").is_leader())
    })
    .await;
    (nodes, leader, (leader + 1) % 3)
}

async fn issue(nodes: &Guarded, id: &str) -> String {
    let order = json!({ "id": id, "itemId": "coupon", "userId": id });
    let placed = nodes.ok("app.s", "POST sales/spring/orders", order).await;
    placed["order"]["vouchers"][0]["code"].as_str().expect("a code").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shop_key_returns_only_the_uses_of_its_key_or_shop() {
    let (nodes, leader, follower) = start().await;
    for (node, order) in [(leader, "order-1"), (follower, "order-2")] {
        let code = issue(&nodes, order).await;
        for (key, verb, shop, status, recorded) in [
            ("till-a1.s", "use", "B", 403, ""),
            ("till-a1.s", "use", "", 200, "A"),
            ("till-b.s", "return", "", 403, ""),
            ("till-any.s", "return", "", 403, ""),
            ("till-a2.s", "return", "", 200, ""),
            ("till-any.s", "use", "C", 200, "C"),
            ("till-a1.s", "return", "", 403, ""),
            ("till-any.s", "return", "", 200, ""),
            ("till-b.s", "use", " B ", 200, "B"),
            ("app.s", "return", "", 200, ""),
            ("app.s", "use", "", 200, ""),
            ("till-any.s", "return", "", 403, ""),
        ] {
            let body = if verb == "use" { json!({ "code": code, "shop": shop }) } else { json!({ "code": code }) };
            let answer = nodes.call(node, key, &format!("POST vouchers/{verb}"), body).await;
            let shop = answer.json["voucher"]["shop"].as_str().unwrap_or_default();
            assert_eq!((answer.status, shop), (status, recorded), "{key} {verb}: {}", answer.json);
        }
    }
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shop_key_does_not_learn_the_order_of_a_voucher() {
    let (nodes, leader, follower) = start().await;
    let body = json!({ "code": issue(&nodes, "order-1").await });
    for node in [leader, follower] {
        for (key, order) in [("app.s", "order-1"), ("till-a1.s", ""), ("till-any.s", "")] {
            let answer = nodes.call(node, key, "POST vouchers/get", body.clone()).await;
            assert_eq!((answer.status, answer.json["orderId"].as_str()), (200, Some(order)), "{key}");
        }
    }
    nodes.cluster.shutdown().await;
}

/// The test forwards calls as nodes of every release do: with the node secret and the id of the caller's key.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_takes_the_role_and_shop_from_its_own_file() {
    let (nodes, leader, _) = start().await;
    let code = issue(&nodes, "order-1").await;
    let secret = format!("node.{}", "n".repeat(32));
    let forward = async |key: &str, line: &str, body: Value| {
        let request = nodes.request(leader, &secret, line).header("bosingak-key-id", key);
        within(with_json(request, body).send()).await.expect("answered").status().as_u16()
    };
    let (at_b, plain) = (json!({ "code": code, "shop": "B" }), json!({ "code": code }));
    for (key, line, body, status) in [
        ("unknown", "POST vouchers/use", &plain, 403),
        ("till-a1", "POST vouchers/use", &at_b, 403),
        ("till-a1", "POST vouchers/use", &plain, 200),
        ("unknown", "POST vouchers/return", &plain, 403),
        ("till-b", "POST vouchers/return", &plain, 403),
        ("till-a2", "POST vouchers/return", &plain, 200),
        ("unknown", "POST redeem", &at_b, 403),
    ] {
        assert_eq!(forward(key, line, body.clone()).await, status, "{key} {line}");
    }
    // The changed binding applies without a restart.
    let file = nodes.dir.path().join("keys.toml");
    let text = std::fs::read_to_string(&file).expect("read");
    std::fs::write(&file, text.replace("shop = 'A'", "shop = 'B'")).expect("written");
    until(async || (forward("till-a1", "POST vouchers/use", at_b.clone()).await == 200).then_some(())).await;
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bound_key_redeems_gifts_only_for_its_shop() {
    let (nodes, _, follower) = start().await;
    // The code has the format of a gift code, so an authorized call ends with NOT_FOUND.
    let code = issue(&nodes, "order-1").await;
    for (key, body, status) in [
        ("till-a1.s", json!({ "code": code }), 404),
        ("till-a1.s", json!({ "code": code, "shop": "A" }), 404),
        ("till-a1.s", json!({ "code": code, "shop": "B" }), 403),
        ("till-a1.s", json!({ "code": code, "shop": "B", "terminal": "t", "terminalSecret": "wrong" }), 403),
        ("till-any.s", json!({ "code": code, "shop": "B" }), 404),
    ] {
        let answer = nodes.call(follower, key, "POST redeem", body.clone()).await;
        assert_eq!(answer.status, status, "{key} {body}: {}", answer.json);
    }
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_entry_of_a_return_names_the_voucher_without_its_code() {
    let (nodes, _, follower) = start().await;
    let code = issue(&nodes, "order-1").await;
    let id = format!("use-of-{code}");
    let using = nodes.request(0, "till-a1.s", "POST vouchers/use").header("idempotency-key", &id);
    assert_eq!(within(with_json(using, json!({ "code": code })).send()).await.expect("answered").status(), 200);
    for key in ["till-b.s", "till-a1.s"] {
        nodes.call(follower, key, "POST vouchers/return", json!({ "code": code, "useId": id })).await;
    }
    let line = |entry: &Value| {
        ["keyId", "method", "subject", "outcome"].map(|field| entry[field].as_str().expect("text")).join("|")
    };
    assert_eq!(
        entries(&nodes).await.iter().map(line).collect::<Vec<_>>(),
        [
            "till-b|ReturnVoucher|namespace=shop sale_id=spring order_id=order-1 voucher=1|PERMISSION_DENIED",
            "till-a1|ReturnVoucher|namespace=shop sale_id=spring order_id=order-1 voucher=1|OK",
        ]
    );
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn returns_without_effect_do_not_fill_the_audit_log() {
    let nodes = Guarded::start(1, &[]).await;
    let code = issue(&nodes, "order-1").await;
    nodes.ok("till-a1.s", "POST vouchers/use", json!({ "code": code })).await;
    let unknown = |id: u32| json!({ "code": code, "useId": format!("unknown-{id}") });
    for batch in 0..10 {
        let calls = (0..25).map(|id| nodes.call(0, "till-a1.s", "POST vouchers/return", unknown(batch * 25 + id)));
        assert!(join_all(calls).await.iter().all(|answer| answer.json["reason"] == "WRONG_STATE"));
    }
    nodes.ok("till-a1.s", "POST vouchers/return", json!({ "code": code })).await;
    let entries = entries(&nodes).await;
    let count = |outcome: &str| entries.iter().filter(|entry| entry["outcome"] == outcome).count();
    // The limit starts anew if the test runs over midnight.
    assert!((100..=200).contains(&count("WRONG_STATE")), "{}", count("WRONG_STATE"));
    assert_eq!(count("OK"), 1);
    nodes.cluster.shutdown().await;
}
