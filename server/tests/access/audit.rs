//! The audit log.

use proto::admin::v1::RemoveNodeRequest;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::v1::delivery_outcome::Outcome;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::{Failure, ScheduleStreamRequest};
use serde_json::Value::{self, Null};
use serde_json::json;

use super::scopes::{complete, methods, probe, take};
use super::{Guarded, Paid, by, reserve};
use crate::support::{outcome, until, within};

/// Reads the audit entries of all calls, in pages of two. Changes of the keys file have no caller, and are left out.
pub async fn entries(nodes: &Guarded) -> Vec<Value> {
    let (mut entries, mut token) = (Vec::new(), String::new());
    loop {
        let line = format!("GET /v1/audit?pageSize=2&pageToken={token}");
        let page = until(async || Some(nodes.call(0, "root.s", &line, Null).await).filter(|page| page.status == 200))
            .await
            .json;
        let listed = page["entries"].as_array().expect("a list");
        entries.extend(listed.iter().filter(|entry| entry["address"] != "").cloned());
        token = page["nextPageToken"].as_str().expect("text").to_owned();
        if token.is_empty() {
            return entries;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_of_an_operator_has_one_entry_with_its_key() {
    let nodes = Guarded::start(3, &[]).await;
    // The query about the payment fails too, so the payment needs manual review.
    let fail_query = async {
        let query = take(&nodes, "worker.s", "shop", "payment.query").await;
        complete(&nodes, 0, "worker.s", outcome(&query, Outcome::Fail(Failure::default()))).await;
    };
    tokio::join!(reserve(&nodes, "app.s", "gift-1", "kim", Paid::Unknown), fail_query);
    let declined = json!({ "wasCaptured": false, "operator": "colleague" });
    let item = |id: &str| json!({ "id": id, "topic": "mail", "when": { "after": "1h" } });
    for (node, key, line, body, status) in [
        (0, "root.s", "POST topics/gift.send/pause", json!({}), 200),
        (1, "app.s", "POST topics/gift.send/resume", json!({}), 200),
        (2, "root.s", "GET topics", Null, 200),
        (2, "app.s", "GET /v1/audit", Null, 403),
        (1, "root.s", "POST payments/gift-1/resolve", declined.clone(), 200),
        (2, "root.s", "POST payments/gift-1/resolve", declined.clone(), 409),
        (0, "root.s", "GET triggers", Null, 200),
        (1, "root.s", "POST batch/schedule", json!({ "items": [item("a"), { "id": 7 }, item("b")] }), 200),
        (2, "root.s", "POST batch/cancel", json!({ "items": [{ "id": "a" }] }), 200),
        (0, "root.s", "POST batch/cancel", json!({ "item": [] }), 400),
    ] {
        let answer = nodes.call(node, key, line, body).await;
        assert_eq!(answer.status, status, "{line}: {}", answer.json);
    }
    let write = methods().into_iter().find(|method| method.name() == "WriteAudit").expect("declared");
    assert_eq!(probe(&nodes, "root.s", &write, "").await, tonic::Code::PermissionDenied);
    let node = if nodes.cluster.servers()[2].node().partitions()[0].is_leader() { 2 } else { 3 };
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
            "root|127.0.0.1|BatchSchedule|path=/v1/namespaces/shop/batch/schedule items=(2) items[*].namespace=shop \
             items[*].id=a,b items[*].topic=mail items[*].when.after=3600s unreadable=(1)||OK",
            "root|127.0.0.1|BatchCancel|path=/v1/namespaces/shop/batch/cancel items=(1) items[*].namespace=shop \
             items[*].id=a||OK",
            "root|127.0.0.1|BatchCancel|path=/v1/namespaces/shop/batch/cancel||INVALID_FIELD",
            "root|127.0.0.1|RemoveNode|node=9||UNKNOWN_NODE",
            &format!("root|127.0.0.1|RemoveNode|node={node}||OK"),
        ]
    );
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_needs_a_reason_to_export_orders_and_every_reason_is_recorded() {
    let nodes = Guarded::start(1, &[]).await;
    for key in ["root.s", "campaigns.s", "desk.s"] {
        for line in ["GET orders?saleId=spring", "GET orders?saleId=spring&reason=%20"] {
            assert_eq!(nodes.call(0, key, line, Null).await.fields(), ["reason"], "{key} {line}");
        }
        nodes.ok(key, "GET orders?saleId=spring&userId=kim", Null).await;
    }
    nodes.ok("app.s", "GET orders?saleId=spring", Null).await;
    nodes.ok("root.s", "GET orders?saleId=spring&reason=recall", Null).await;
    nodes.ok("app.s", "GET orders?saleId=spring&reason=settlement", Null).await;
    let line = |entry: &Value| ["keyId", "reason"].map(|field| entry[field].as_str().expect("text")).join("|");
    assert_eq!(
        entries(&nodes).await.iter().filter(|entry| entry["method"] == "ExportOrders").map(line).collect::<Vec<_>>(),
        ["root|recall", "app|settlement"]
    );
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_names_each_gift_and_order_that_a_list_showed_to_a_person() {
    let nodes = Guarded::start(3, &[]).await;
    reserve(&nodes, "app.s", "gift-1", "kim", Paid::Captured).await;
    reserve(&nodes, "app.s", "gift-2", "lee", Paid::Captured).await;
    for (id, user) in [("order-1", "kim"), ("order-2", "lee")] {
        nodes.ok("app.s", "POST sales/spring/orders", json!({ "id": id, "itemId": "coupon", "userId": user })).await;
    }
    for (node, key, line, body) in [
        (0, "agent.s", "POST gift-search", json!({ "phone": "010-3333-4444" })),
        (1, "desk.s", "GET gift-search?senderId=lee", Null),
        (2, "campaigns.s", "GET orders?saleId=spring&reason=settlement", Null),
        (0, "desk.s", "GET vouchers?userId=kim", Null),
        (1, "root.s", "GET payments", Null),
        // The first finds nothing, and the second is a program's.
        (2, "agent.s", "POST gift-search", json!({ "phone": "010-9999-9999" })),
        (0, "app.s", "GET orders?saleId=spring", Null),
    ] {
        let answer = nodes.call(node, key, line, body).await;
        assert_eq!(answer.status, 200, "{line}: {}", answer.json);
    }
    let line = |entry: &Value| ["keyId", "subject"].map(|field| entry[field].as_str().expect("text")).join("|");
    assert_eq!(
        entries(&nodes).await.iter().filter(|entry| entry["method"] == "ShowRecords").map(line).collect::<Vec<_>>(),
        [
            "agent|call=FindGifts namespace=shop ids=gift-1,gift-2",
            "desk|call=SearchGifts namespace=shop sender_id=lee ids=gift-2",
            "campaigns|call=ExportOrders namespace=shop sale_id=spring ids=spring=order-1,spring=order-2",
            "desk|call=ListVouchers namespace=shop user_id=kim ids=spring=order-1",
            "root|call=ListPayments namespace=shop ids=gift-1,gift-2",
        ]
    );
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_show_what_a_replacement_changed_and_what_a_stream_carried() {
    let nodes = Guarded::start(1, &[]).await;
    let sale = |price: u64| {
        let item = |n| json!({ "id": format!("i{n}"), "stock": 10, "priceWon": if n == 40 { price } else { 500 } });
        let mut sale = crate::sale::open(1);
        sale["items"] = (0..64).map(item).collect();
        sale
    };
    nodes.ok("app.s", "PUT sales/tour", sale(55_000)).await;
    nodes.ok("root.s", "PUT sales/tour", sale(123)).await;
    let days = |last: &str| json!({ "days": [{ "date": "2031-05-02" }, { "date": last }] });
    nodes.ok("app.s", "PUT calendars/office", days("2031-05-06")).await;
    nodes.ok("root.s", "PUT calendars/office", days("2031-05-07")).await;
    nodes.ok("root.s", "PUT products/coffee", json!({ "name": "커피", "brand": "별다방", "priceWon": 9_900 })).await;

    let item = r#"{"item": {"namespace": "shop", "topic": "mail", "when": {"after": "1h"}}}"#;
    let items = futures::stream::iter(vec![protojson::parse::<ScheduleStreamRequest>(item).expect("valid"); 3]);
    let mut client = SchedulerServiceClient::new(nodes.channel(0));
    let mut responses = within(client.schedule_stream(by("root.s", items))).await.expect("opens").into_inner();
    while within(responses.message()).await.expect("a response").is_some() {}

    let entries = until(async || Some(entries(&nodes).await).filter(|entries| entries.len() == 5)).await;
    let subjects: Vec<_> = entries.iter().map(|entry| entry["subject"].as_str().expect("text")).collect();
    assert!(subjects[0].ends_with(" sale.items[i40].price_won=123 (was 55000)"), "{}", subjects[0]);
    assert_eq!([subjects[0].matches("items[").count(), subjects[0].matches("(was").count()], [1, 1]);
    assert_eq!(subjects[1], "namespace=shop id=office days=(2) days[2031-05-06]=removed days[2031-05-07]");
    for change in ["product.price_won=9900 (was 4500)", "product.on_sale=false (was true)"] {
        assert!(subjects[2].contains(change), "{}", subjects[2]);
    }
    assert_eq!(subjects[2].matches("(was").count(), 2, "an omitted default is no change: {}", subjects[2]);
    assert_eq!(subjects[3..], ["", "items=(3) items[*].namespace=shop items[*].topic=mail"]);

    for (id, day_off) in [("skips", Null), ("moves", json!(2))] {
        let series = |cron: &str| {
            json!({ "cron": cron, "timeZone": "Asia/Seoul", "calendars": ["kr-holidays"], "dayOff": day_off,
                    "trigger": { "topic": "mail" } })
        };
        nodes.ok("app.s", &format!("PUT series/{id}"), series("0 9 * * *")).await;
        nodes.ok("root.s", &format!("PUT series/{id}"), series("0 8 * * *")).await;
        let entries = self::entries(&nodes).await;
        let subject = entries.last().and_then(|entry| entry["subject"].as_str()).expect("an entry");
        assert!(subject.contains(r#"series.cron="0 8 * * *" (was "0 9 * * *")"#), "{subject}");
        assert_eq!(subject.matches("(was").count(), 1, "{subject}");
    }
    nodes.cluster.shutdown().await;
}
