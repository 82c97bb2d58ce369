//! Paid orders over HTTP, with scripted executors.

use proto::payment::v1::payment_outcome::Kind;
use serde_json::{Value, json};

use super::SALES;
use crate::http::support::{Answer, Http};
use crate::support::until;
use crate::world::World;

/// Starts a node with a sale of two units for 1,000 won each.
async fn flash_sale() -> (World, Http) {
    let (world, http) = World::start().await.with_http().await;
    let item = json!({ "id": "coupon", "name": "한정판 머그", "stock": 2, "priceWon": 1000, "payWithin": "5m" });
    let sale =
        json!({ "opensAt": "2020-03-01T12:00 Asia/Seoul", "closesAt": "2099-03-08T12:00 Asia/Seoul", "items": [item] });
    let put = http.put(&format!("{SALES}/spring"), sale).await;
    assert_eq!((put.status, &put.json["items"][0]["payWithin"]), (200, &json!("300s")), "{put:?}");
    (world, http)
}

async fn place(http: &Http, id: &str, user: &str) -> Answer {
    http.post(&format!("{SALES}/spring/orders"), json!({ "id": id, "itemId": "coupon", "userId": user })).await
}

async fn pay(http: &Http, id: &str, won: u64) -> Answer {
    let body = json!({ "paymentKey": format!("key-of-spring={id}"), "amountWon": won });
    http.post(&format!("{SALES}/spring/orders/{id}/pay"), body).await
}

fn state(order: &Value) -> &str {
    order["state"].as_str().expect("a state").trim_start_matches("ORDER_STATE_")
}

async fn order(http: &Http, id: &str) -> Value {
    http.get(&format!("{SALES}/spring/orders/{id}")).await.json
}

impl World {
    fn script_payment(&self, order: &str, kind: Kind) {
        self.script.lock().payments.insert(format!("spring={order}"), kind);
    }
}

/// Fails if a unit is not held during its payment, or is not released when the payment fails.
#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_paid_declined_retried_and_refunded() {
    let (world, http) = flash_sale().await;
    let placed = place(&http, "order-1", "kim").await;
    assert_eq!((placed.status, state(&placed.json["order"])), (201, "PENDING"), "{placed:?}");
    assert_eq!(placed.json["order"]["expiresAt"], "2027-02-13T03:05:00Z");
    let wrong = pay(&http, "order-1", 999).await;
    assert_eq!((wrong.reason(), wrong.fields()), ((400, "INVALID_FIELD"), vec!["amountWon"]), "{wrong:?}");
    let paid = pay(&http, "order-1", 1_000).await;
    assert_eq!((paid.status, state(&paid.json["order"])), (200, "COMPLETED"), "{paid:?}");
    assert_eq!(
        (&paid.json["payment"]["state"], &paid.json["payment"]["capturedWon"]),
        (&json!("PAYMENT_STATE_DONE"), &json!(1_000))
    );
    assert_eq!(paid.json["order"]["vouchers"][0]["state"], "VOUCHER_STATE_ISSUED");
    let again = pay(&http, "order-1", 1_000).await;
    assert_eq!((&again.json["replayed"], &again.json["receipt"]), (&json!(true), &paid.json["receipt"]));

    world.script_payment("order-2", Kind::Declined);
    place(&http, "order-2", "lee").await;
    let held = place(&http, "order-3", "park").await;
    let told = |name: &str| held.json["metadata"][name].as_str().map(str::to_owned);
    assert_eq!((held.reason(), told("held").as_deref()), ((409, "SOLD_OUT"), Some("1")), "{held:?}");
    assert!(told("earliestReturn").is_some(), "{held:?}");
    let declined = pay(&http, "order-2", 1_000).await;
    assert_eq!((declined.status, state(&declined.json["order"])), (200, "FAILED"), "{declined:?}");

    world.script_payment("order-3", Kind::NotReached);
    assert_eq!(place(&http, "order-3", "park").await.status, 201);
    assert_eq!(pay(&http, "order-3", 1_000).await.reason(), (503, "PAYMENT_NOT_REACHED"));
    assert_eq!(state(&order(&http, "order-3").await), "PENDING");
    world.script_payment("order-3", Kind::Captured);
    assert_eq!(state(&pay(&http, "order-3", 1_000).await.json["order"]), "COMPLETED");

    let cancelled = http.post(&format!("{SALES}/spring/orders/order-3/cancel"), json!({})).await;
    assert_eq!(cancelled.status, 200, "{cancelled:?}");
    until(async || (state(&order(&http, "order-3").await) == "REFUNDED").then_some(())).await;
    let balance = world.reconciled().await;
    assert_eq!((balance.captured_won, balance.delivered_won, balance.refunded_won), (2_000, 1_000, 1_000));
    let item = http.get(&format!("{SALES}/spring")).await.json["items"][0].clone();
    assert_eq!((&item["free"], &item["sold"]), (&json!(1), &json!(1)), "{item}");
    let counted = ["completed", "failed", "cancelled"].map(|result| item["results"][result].clone());
    assert_eq!(counted, ["1", "1", "1"], "{item}");
    world.one.stop().await;
}

/// Fails if an unpaid order keeps its unit, or if an order with an unresolved payment is forgotten.
#[tokio::test(flavor = "multi_thread")]
async fn unpaid_orders_expire_and_an_operator_resolves_unknown_payments() {
    let (world, http) = flash_sale().await;
    world.script_payment("order-2", Kind::Unknown);
    world.script.lock().queries.insert("spring=order-2".into(), Kind::Unknown);
    for (id, user) in [("order-1", "kim"), ("order-2", "lee")] {
        assert_eq!(place(&http, id, user).await.status, 201);
    }
    let unknown = pay(&http, "order-2", 1_000).await;
    assert_eq!(
        (state(&unknown.json["order"]), &unknown.json["payment"]["state"]),
        ("PENDING", &json!("PAYMENT_STATE_UNKNOWN"))
    );
    world.advance(300).await;
    assert_eq!(state(&order(&http, "order-1").await), "FAILED");
    let late = pay(&http, "order-1", 1_000).await;
    assert_eq!(late.reason(), (409, "TOO_LATE"), "{late:?}");
    let payment = "/v1/namespaces/default/payments/spring=order-2";
    let resolve =
        async || http.post(&format!("{payment}/resolve"), json!({ "wasCaptured": false, "operator": "jung" })).await;
    assert_eq!(resolve().await.reason(), (409, "WRONG_STATE"), "the provider is still asked");
    world.advance(300).await;
    assert_eq!(resolve().await.status, 200);
    assert_eq!(state(&order(&http, "order-2").await), "FAILED");
    // The provider turns out to have captured the money.
    world.script.lock().queries.insert("spring=order-2".into(), Kind::Captured);
    world.advance(3_600).await;
    until(async || (http.get(payment).await.json["refund"] == "REFUND_STATE_DONE").then_some(())).await;

    // An order whose refund the provider rejects needs manual review.
    place(&http, "order-3", "park").await;
    pay(&http, "order-3", 1_000).await;
    world.script.lock().kept.insert("spring=order-3".into(), "EXCEED_MAX_REFUND_DUE".into());
    http.post(&format!("{SALES}/spring/orders/order-3/cancel"), json!({})).await;
    let waiting = until(async || {
        let listed = http.get("/v1/namespaces/default/orders?attention=true").await.json;
        listed["orders"].as_array().filter(|orders| !orders.is_empty()).cloned()
    });
    let waiting = waiting.await;
    assert_eq!((waiting.len(), &waiting[0]["id"]), (1, &json!("order-3")), "{waiting:?}");
    until(async || world.script.lock().news.contains_key("spring=order-3").then_some(())).await;
    world.until_review_alarms(&["orders of namespace default need manual review: 1 waiting"]).await;
    world.one.stop().await;
}
