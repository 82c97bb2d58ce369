//! Lists show as on sale only what can be ordered, and rejected orders are announced.

use node::time::clock::Clock;
use serde_json::{Value, json};

use super::{SALES, open, start};
use crate::http::support::Http;
use crate::support::until;

#[tokio::test(flavor = "multi_thread")]
async fn lists_follow_the_state_of_the_sale() {
    let (one, http) = start(Clock::real()).await.with_http().await;
    let past = "2021-01-01T00:00:00Z";
    let mut etags = std::collections::BTreeSet::new();
    // The ids differ, because a node caches the lists of a sale.
    for (id, pointer, value) in [
        ("ON_SALE", "/title", json!("Bell")),
        ("SOLD_OUT", "/items/0/seats/0/seatsPerRow", json!(1)),
        ("NOT_OPEN", "/opensAt", json!("2098-01-01T00:00:00Z")),
        ("OFF_SALE", "/items/0/onSale", json!(false)),
        ("BEGUN", "/items/0/startsAt", json!(past)),
        ("CLOSED", "/closesAt", json!(past)),
    ] {
        let (path, mut sale) = (format!("{SALES}/{id}"), open(0));
        (sale["title"], sale["line"]) = ("".into(), json!({}));
        sale["items"] = json!([{
            "id": "a", "onSale": true, "seats": [{ "seatsPerRow": 2 }], "startsAt": "2099-04-01T00:00:00Z",
            "description": "1부\n<b>2부</b>", "duration": "9000s",
        }]);
        *sale.pointer_mut(pointer).expect(pointer) = value;
        assert_eq!(http.put(&path, sale).await.status, 200, "{id}");
        let given = json!({ "id": "order-1", "itemId": "a", "userId": "kim", "seats": ["1"], "givenBy": "park" });
        assert_eq!(http.post(&format!("{path}/orders"), given).await.status, 201, "{id}");

        let (expected, free) = (json!(format!("AVAILABILITY_{id}")), usize::from(id == "ON_SALE"));
        let get = async |rest: &str| http.get(&format!("{path}{rest}")).await.json;
        let (sale, show) = (get("").await, get("/shows").await["shows"][0].take());
        let listed = http.get(SALES).await.json["sales"].take();
        let listed = listed.as_array().expect("a list").iter().find(|sale| sale["id"] == id).expect("listed");
        for record in [&sale, &sale["items"][0], &show["classes"][0], listed] {
            assert_eq!(record["availability"], expected, "{record}");
        }
        if id != "CLOSED" {
            let joined = http.post(&format!("{path}/line/join"), json!({ "userId": "lee" })).await.json;
            assert_eq!(joined["place"]["availability"], expected, "{joined}");
        }
        assert_eq!((&show["free"], &show["classes"][0]["onSale"]), (&json!(free), &json!(free == 1)), "{id}");
        assert_eq!((&show["description"], &show["duration"]), (&json!("1부\n<b>2부</b>"), &json!("9000s")));
        let count = |list: &Value| list.as_array().expect("a list").len();
        let plan = http.get(&format!("{path}/items/a/seats")).await;
        assert_eq!(plan.json["availability"], expected);
        assert!(etags.insert(plan.header("etag").to_owned()), "{id}: a cache would keep another availability");
        assert_eq!(count(&get("/shows?available=true").await["shows"]), free, "{id}");
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_postponed_ticket_has_no_expiry_until_its_show_has_a_new_date() {
    let (one, http) = start(Clock::real()).await.with_http().await;
    let (path, mut sale) = (format!("{SALES}/spring"), open(0));
    let mut put = async |starts_at: Value| {
        sale["items"] = json!([{ "id": "a", "seats": [{ "seatsPerRow": 2 }], "validDays": 1, "startsAt": starts_at }]);
        assert_eq!(http.put(&path, sale.clone()).await.status, 200);
    };
    put(json!("2099-04-01T00:00:00Z")).await;
    let order = json!({ "id": "order-1", "itemId": "a", "userId": "kim", "seats": ["1"] });
    assert_eq!(http.post(&format!("{path}/orders"), order).await.status, 201);
    for (starts_at, expires_at) in
        [(Value::Null, Value::Null), (json!("2099-05-01T00:00:00Z"), json!("2099-05-02T15:00:00Z"))]
    {
        put(starts_at).await;
        assert_eq!(http.get(&format!("{path}/orders/order-1")).await.json["vouchers"][0]["expiresAt"], expires_at);
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_rejected_order_of_a_rush_is_listed() {
    tokio::join!(check_rejections(false, "SOLD_OUT"), check_rejections(true, "CLOSED"));
}

async fn check_rejections(close_when_sold_out: bool, reason: &str) {
    let one = start(Clock::real()).await;
    let (http, client) = (Http::of(&one).await, super::client(&one).await);
    let mut sale = open(1);
    sale["closeWhenSoldOut"] = close_when_sold_out.into();
    sale["rejectionTopic"] = "missed".into();
    assert_eq!(http.put(&format!("{SALES}/spring"), sale).await.json["rejectionTopic"], "missed");
    client.send(super::order("the-last", "kim")).await.expect("placed");
    let orders = (0..350).map(|user| client.send(super::order(&format!("order-{user}"), &user.to_string())));
    assert!(futures::future::join_all(orders).await.into_iter().all(|answer| super::refused(answer) == reason));
    let mut reported = std::collections::BTreeSet::new();
    while reported.len() < 350 {
        let poll = json!({ "executor": "e", "topics": ["missed"], "max": 10, "wait": "1s" });
        let polled =
            async || http.post("/v1/namespaces/default/work/poll", poll.clone()).await.json["deliveries"].take();
        let deliveries = until(async || polled().await.as_array().cloned().filter(|list| !list.is_empty())).await;
        for delivery in deliveries {
            let event: Value = serde_json::from_str(delivery["payloadText"].as_str().expect("text")).expect("JSON");
            let orders = event["orders"].as_array().expect("a list");
            assert!((1..=100).contains(&orders.len()) && orders[0]["reason"] == "SOLD_OUT", "{event}");
            assert_eq!(event["omitted"], 0);
            assert!(orders.iter().all(|order| reported.insert(order["id"].to_string())), "listed twice: {event}");
        }
    }
    assert_eq!(reported.len(), 350);
    one.stop().await;
}
