//! The roles that may reissue a voucher, and the callers that can read its new code.

use serde_json::Value::{self, Null};
use serde_json::json;

use super::Guarded;
use super::audit::entries;

const ORDER: &str = "sales/spring/orders/order-1";

/// Returns the id and the token of a new user.
async fn sign_up(nodes: &Guarded, login: &str) -> [String; 2] {
    let session = nodes.ok("app.s", "POST users", json!({ "login": login, "withoutPassword": true })).await;
    ["userId", "token"].map(|field| session[field].as_str().expect("text").to_owned())
}

async fn codes(nodes: &Guarded, token: &str) -> Vec<Value> {
    let listed = nodes.ok(token, "GET vouchers", Null).await;
    listed["vouchers"].as_array().expect("a list").iter().map(|one| one["voucher"]["code"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_holder_learns_the_code_of_a_passed_voucher() {
    let nodes = Guarded::start(1, &[]).await;
    let ([_, buyer], [friend_id, friend]) = (sign_up(&nodes, "buyer").await, sign_up(&nodes, "friend").await);
    let order = json!({ "id": "order-1", "itemId": "coupon" });
    nodes.ok(&buyer, "POST sales/spring/orders", order.clone()).await;
    let first = codes(&nodes, &buyer).await.remove(0);

    let (used, returned) = (json!({ "code": first, "requestId": "use-1" }), json!({ "code": first, "useId": "use-1" }));
    nodes.ok("till-a1.s", "POST vouchers/use", used).await;
    nodes.ok("till-a1.s", "POST vouchers/return", returned.clone()).await;

    let reissue = format!("POST {ORDER}/reissue");
    let replaced = nodes.ok("agent.s", &reissue, json!({ "requestId": "case-1", "reason": "leaked" })).await;
    assert_eq!(replaced["vouchers"][0]["code"], "");
    let second = codes(&nodes, &buyer).await.remove(0);
    assert_eq!(nodes.ok("till-a1.s", "POST vouchers/return", returned).await["voucher"]["code"], "", "a retry");
    for user in ["friend".to_owned(), format!("u_{:032}", 7)] {
        let pass = json!({ "requestId": "case-0", "reason": "typo", "userId": user });
        assert_eq!(nodes.call(0, "desk.s", &reissue, pass).await.status, 400, "{user}");
    }

    let pass = json!({ "requestId": "case-2", "reason": "present", "userId": friend_id });
    for key in ["agent.s", "till-a1.s", "campaigns.s", buyer.as_str()] {
        assert_eq!(nodes.call(0, key, &reissue, pass.clone()).await.status, 403, "{key}");
    }
    let passed = nodes.ok("desk.s", &reissue, pass.clone()).await;
    assert_eq!(passed["vouchers"][0]["holderId"], json!(friend_id));
    let third = codes(&nodes, &friend).await.remove(0);
    assert_eq!(nodes.ok("app.s", &reissue, pass).await, passed, "a retry");

    let held = nodes.ok("agent.s", &format!("GET vouchers?userId={friend_id}"), Null).await["vouchers"][0].take();
    assert_eq!(json!([held["orderId"], held["voucher"]["code"]]), json!(["order-1", ""]));
    let held = nodes.ok("desk.s", &format!("GET vouchers?userId={friend_id}"), Null).await;
    assert_eq!(held["vouchers"][0]["voucher"]["code"], "");

    assert_eq!(codes(&nodes, &buyer).await, Vec::<Value>::new());
    for (line, body) in [(format!("GET {ORDER}"), Null), ("POST sales/spring/orders".to_owned(), order)] {
        let seen = nodes.ok(&buyer, &line, body).await.to_string();
        assert!(!seen.contains(third.as_str().expect("a code")), "{line}");
    }
    let cancelled = nodes.call(0, &buyer, &format!("POST {ORDER}/cancel"), json!({})).await;
    assert_eq!(cancelled.json["reason"], "NOT_CANCELLABLE");
    assert_eq!(nodes.call(0, &friend, &format!("GET {ORDER}"), Null).await.status, 404);
    assert_eq!(nodes.ok(&friend, "GET orders", Null).await["orders"], json!([]));

    for (code, status) in [(first, 404), (second, 404), (third, 200)] {
        let used = nodes.call(0, "till-a1.s", "POST vouchers/use", json!({ "code": code })).await;
        assert_eq!((used.status, used.json.to_string().contains(&friend_id)), (status, false));
    }
    let is_reissue = |entry: &&Value| entry["method"] == "ReissueVoucher" && entry["outcome"] == "OK";
    let line =
        |entry: &Value| ["keyId", "method", "reason"].map(|field| entry[field].as_str().expect("text")).join("|");
    assert_eq!(
        entries(&nodes).await.iter().filter(is_reissue).map(line).collect::<Vec<_>>(),
        ["agent|ReissueVoucher|leaked", "desk|ReissueVoucher|present", "app|ReissueVoucher|present"]
    );
    nodes.cluster.shutdown().await;
}
