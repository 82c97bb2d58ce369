//! Customer support on three nodes: searches by phone number, the audit log, and keys that are denied rights.

use serde_json::Value::Null;
use serde_json::json;

use super::{Guarded, Paid, reserve};

#[tokio::test(flavor = "multi_thread")]
async fn any_node_finds_gifts_and_the_audit_log_has_the_reasons_but_no_number() {
    let nodes = Guarded::start(3, &[]).await;
    let partition = |id: &String| node::replica::routing::partition_of("shop", id, 3);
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

    for (body, status) in [
        (json!({ "email": "secret@example.com" }), 200),
        (json!({ "link": "https://gift.test/g/secret" }), 200),
        (json!({ "code": "secret" }), 400),
        (json!({ "email": "secret" }), 400),
        (json!({ "email": "secret@example.com", "phone": "010-3333-4444" }), 400),
    ] {
        let answer = nodes.call(1, "agent.s", "POST gift-search", body).await;
        assert!(answer.status == status && !answer.json.to_string().contains("secret"), "{}", answer.json);
    }

    // A retry may give another reason.
    let cancel = format!("POST gifts/{}/cancel", ids[0]);
    for (reason, replayed) in [("case 1", false), ("case 2", true)] {
        let answer = nodes.ok("root.s", &cancel, json!({ "requestId": "r-1", "reason": reason })).await;
        assert_eq!(answer["replayed"], replayed);
        assert!(answer["gift"]["events"].to_string().contains("cancelled by the seller"), "{answer}");
    }

    let correct = format!("POST gifts/{}/resend", ids[2]);
    nodes.ok("app.s", &correct, json!({ "phone": "010-5555-6666", "reason": "case 3" })).await;

    let entries = super::audit::entries(&nodes).await;
    let field = |method: &str, name: &str| -> Vec<String> {
        let of_method = entries.iter().filter(|entry| entry["method"] == method);
        of_method.map(|entry| entry[name].as_str().expect("text").to_owned()).collect()
    };
    assert_eq!(field("FindGifts", "subject"), ["namespace=shop"; 8]);
    assert_eq!(field("CancelGift", "reason"), ["case 1", "case 2"]);
    let [subject] = field("ResendGift", "subject").try_into().expect("one entry");
    assert!(subject.contains("phone=*") && !subject.contains("5555"), "{subject}");
    assert_eq!(field("ResendGift", "reason"), ["case 3"]);
    let order = json!({ "id": "order-1", "itemId": "coupon", "userId": "kim@example.com" });
    nodes.ok("app.s", "POST sales/spring/orders", order).await;
    denied_rights_are_enforced(&nodes, &ids[1]).await;
    personal_data_is_masked(&nodes, &ids[1]).await;
    nodes.cluster.shutdown().await;
}

async fn denied_rights_are_enforced(nodes: &Guarded, gift: &str) {
    let refund = format!("POST gifts/{gift}/refund");
    // The status is that of a key without denials. The gift is not sent yet, and the last order does not exist.
    for (line, body, right, status) in [
        ("GET gift-search", Null, "full-data", 200),
        ("GET orders?saleId=spring&reason=recall", Null, "full-data", 200),
        ("GET orders?attention=true", Null, "full-data", 200),
        ("POST gifts/none/resend", json!({ "phone": "010-5555-6666" }), "full-data", 404),
        (&refund, json!({}), "refunds-beyond-terms", 409),
        ("POST sales/spring/orders/order-1/cancel/quote", json!({ "inFull": true }), "refunds-beyond-terms", 200),
        ("POST sales/spring/orders/order-2/cancel", json!({ "inFull": true }), "refunds-beyond-terms", 404),
    ] {
        for node in 0..3 {
            let answer = nodes.call(node, "agent.s", line, body.clone()).await;
            assert!(answer.status == 403 && answer.json.to_string().contains(right), "{line}: {}", answer.json);
        }
        assert_eq!(nodes.call(0, "desk.s", line, body).await.status, status, "{line}");
    }
}

async fn personal_data_is_masked(nodes: &Guarded, gift: &str) {
    let has_personal_data = |text: String| {
        ["김보신", "이종각", "11112222", "33334444", "kim", "key-of-"].iter().any(|it| text.contains(it))
    };
    let (get, payment) = (format!("GET gifts/{gift}"), format!("GET payments/{gift}"));
    let cancel = format!("POST gifts/{gift}/cancel");
    for (line, body) in [
        (get.as_str(), Null),
        (&payment, Null),
        ("GET gift-search?senderId=kim", Null),
        ("GET gifts?senderId=kim", Null),
        ("POST gift-search", json!({ "phone": "010-3333-4444" })),
        (&cancel, json!({ "requestId": "r-2" })),
        ("GET sales/spring/orders/order-1", Null),
        ("GET orders?userId=kim@example.com", Null),
        ("GET orders?orderId=order-1", Null),
        ("POST sales/spring/orders/order-1/cancel", json!({})),
    ] {
        for node in 0..3 {
            let answer = nodes.call(node, "agent.s", line, body.clone()).await;
            assert!(answer.status == 200 && !has_personal_data(answer.json.to_string()), "{line}: {}", answer.json);
        }
        assert!(has_personal_data(nodes.ok("desk.s", line, body).await.to_string()), "{line}");
    }
    // An order id must not lift the rule against lists.
    for line in ["GET gifts", "GET orders?orderId=order-1&saleId=spring", "GET orders?orderId=order-1&attention=true"] {
        assert_eq!(nodes.call(0, "agent.s", line, Null).await.status, 400, "{line}");
    }
    let recipient = nodes.ok("agent.s", &get, Null).await["recipient"].take();
    assert_eq!((&recipient["name"], &recipient["phone"]), (&json!("이***"), &json!("***44")));
}
