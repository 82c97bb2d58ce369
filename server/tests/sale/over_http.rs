//! Sales over HTTP: accepted input formats and rejected fields. Responses are checked against the OpenAPI document.

use node::time::clock::Clock;
use reqwest::Method;
use serde_json::{Value, json};

use super::{SALES, open, start};
use crate::http::support::with_json;

/// Fails if a response cannot be sent back unchanged, or if a local time is read in this machine's time zone.
#[tokio::test(flavor = "multi_thread")]
async fn a_sale_is_created_read_changed_and_put_again() {
    let (one, http) = start(Clock::real()).await.with_http().await;
    let spring = format!("{SALES}/spring");
    let mut sale = open(100);
    sale["opensAt"] = "2090-03-01 12:00 Asia/Seoul".into();
    let put = http.put(&spring, sale).await;
    assert_eq!((put.status, put.json["state"].as_str()), (200, Some("SALE_STATE_SCHEDULED")), "{put:?}");
    assert_eq!(put.json["opensAt"], "2090-03-01T03:00:00Z");
    assert_eq!(put.json["opensAtLocal"]["timeZone"], "Asia/Seoul");
    let item = &put.json["items"][0];
    assert_eq!((&item["free"], &item["userLimit"], &item["validDays"]), (&json!(100), &json!(1), &json!(30)));

    let mut read = http.get(&spring).await.json;
    assert_eq!(read, put.json);
    assert_eq!(http.put(&spring, read.clone()).await.json["version"], "1", "nothing has changed");
    read["items"][0]["stock"] = "200".into();
    assert_eq!(http.put(&spring, read.clone()).await.json["version"], "2");
    let stale = http.put(&format!("{spring}?expectedVersion=1"), open(300)).await;
    assert_eq!(stale.reason(), (409, "VERSION_MISMATCH"));
    // A timestamp that contradicts its local time is rejected, because it would be ignored otherwise.
    read["opensAt"] = "2090-03-01T04:00:00Z".into();
    let both = http.put(&spring, read).await;
    assert_eq!((both.reason(), both.fields()), ((400, "INVALID_FIELD"), vec!["opensAt"]), "{both:?}");

    let opened = http.post(&format!("{spring}/open"), json!({})).await;
    assert_eq!((opened.status, opened.json["state"].as_str()), (200, Some("SALE_STATE_OPEN")), "{opened:?}");
    let closed = http.post(&format!("{spring}/close"), json!({})).await;
    assert_eq!((closed.status, closed.json["state"].as_str()), (200, Some("SALE_STATE_CLOSED")), "{closed:?}");
    let listed = http.get(&format!("{SALES}?pageSize=5")).await;
    assert_eq!((listed.status, listed.json["sales"][0]["id"].as_str()), (200, Some("spring")), "{listed:?}");
    one.stop().await;
}

/// Fails if a retry looks like a new order, or if `Idempotency-Key` is not used as the id.
#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_created_once_and_found() {
    let (one, http) = start(Clock::real()).await.with_http().await;
    assert_eq!(http.put(&format!("{SALES}/spring"), open(3)).await.status, 200);
    let orders = format!("{SALES}/spring/orders");
    let body = json!({ "itemId": "coupon", "userId": "kim" });
    let place = async || {
        let request = with_json(http.request(Method::POST, &orders), body.clone()).header("Idempotency-Key", "order-1");
        http.send(request).await
    };
    let made = place().await;
    assert_eq!((made.status, made.header("location")), (201, &*format!("{orders}/order-1")), "{made:?}");
    let again = place().await;
    assert_eq!((again.status, again.header("idempotency-replayed")), (200, "true"), "{again:?}");
    assert_eq!((&again.json["order"], &again.json["receipt"]), (&made.json["order"], &made.json["receipt"]));
    assert_eq!(http.get(made.header("location")).await.json, made.json["order"]);

    let found = |page: Value| page["orders"].as_array().expect("a list").len();
    for (query, count) in [("userId=kim", 1), ("saleId=spring", 1), ("userId=kim&saleId=autumn", 0), ("userId=lee", 0)]
    {
        let page = http.get(&format!("/v1/namespaces/default/orders?{query}")).await;
        assert_eq!((page.status, found(page.json)), (200, count), "{query}");
    }
    let code = made.json["order"]["vouchers"][0]["code"].as_str().expect("a code").to_owned();
    let vouchers = "/v1/namespaces/default/vouchers";
    let shown = http.post(&format!("{vouchers}/get"), json!({ "code": code })).await;
    assert_eq!((shown.status, shown.json["itemName"].as_str()), (200, Some("봄 쿠폰")), "{shown:?}");
    let used = http.post(&format!("{vouchers}/use"), json!({ "code": code, "shop": "종로점" })).await;
    assert_eq!((used.status, used.json["voucher"]["state"].as_str()), (200, Some("VOUCHER_STATE_USED")), "{used:?}");
    let late = http.post(&format!("{vouchers}/use"), json!({ "code": code })).await;
    assert_eq!((late.reason(), late.json["metadata"]["state"].as_str()), ((409, "WRONG_STATE"), Some("USED")));
    let back = http.post(&format!("{vouchers}/return"), json!({ "code": code })).await;
    assert_eq!((back.status, back.json["voucher"]["state"].as_str()), (200, Some("VOUCHER_STATE_ISSUED")), "{back:?}");
    one.stop().await;
}

/// Fails if a mistake is ignored, or is reported without its field.
#[tokio::test(flavor = "multi_thread")]
async fn errors_name_the_invalid_field() {
    let (one, http) = start(Clock::real()).await.with_http().await;
    let changed = |pointer: &str, value: Value| {
        let mut sale = open(100);
        match pointer.rsplit_once('/') {
            Some((place, name)) => sale.pointer_mut(place).expect("there")[name] = value,
            None => unreachable!("a pointer begins with a slash"),
        }
        sale
    };
    for (body, field) in [
        (changed("/opensAt", json!("tomorrow")), "opensAt"),
        (changed("/opensAt", json!("2027-03-01T12:00")), "opensAt"),
        (changed("/opensAt", json!("2027-03-01T12:00 KST")), "opensAtLocal.timeZone"),
        (changed("/closesAt", json!("2019-01-01T00:00:00Z")), "closesAt"),
        (changed("/closesAt", Value::Null), "closesAt"),
        (changed("/items", json!([])), "items"),
        (changed("/items", json!({})), "items"),
        (changed("/items/0/stock", json!(-1)), "items[0].stock"),
        (changed("/items/0/stock", json!(10_000_001)), "items[0].stock"),
        (changed("/items/0/id", json!("쿠폰")), "items[0].id"),
        (changed("/items/0/userLimit", json!(101)), "items[0].userLimit"),
        (changed("/items/0/validUntil", json!("2030-01-01T00:00:00Z")), "items[0].validUntil"),
        (changed("/items/0/onSale", json!("yes")), "items[0].onSale"),
        (changed("/items/0/colour", json!("red")), "items[0].colour"),
        (changed("/id", json!("summer")), "id"),
    ] {
        let refused = http.put(&format!("{SALES}/spring"), body.clone()).await;
        assert_eq!((refused.reason(), refused.fields()), ((400, "INVALID_FIELD"), vec![field]), "{body}: {refused:?}");
    }
    let colour = http.get(&format!("{SALES}?colour=red")).await;
    assert_eq!((colour.reason(), colour.fields()), ((400, "INVALID_FIELD"), vec!["colour"]));
    let orders = format!("{SALES}/spring/orders");
    let short = http.post(&orders, json!({ "id": "o", "itemId": "coupon", "userId": "kim" })).await;
    assert_eq!((short.reason(), short.fields()), ((400, "INVALID_FIELD"), vec!["id"]), "{short:?}");
    let nowhere = http.post(&orders, json!({ "id": "order-1", "itemId": "coupon", "userId": "kim" })).await;
    assert_eq!(nowhere.reason(), (404, "NOT_FOUND"));
    let typed = http.post("/v1/namespaces/default/vouchers/use", json!({ "code": "1234" })).await;
    assert_eq!((typed.reason(), typed.fields()), ((400, "INVALID_FIELD"), vec!["code"]));
    one.stop().await;
}

/// Fails if the server guesses from the output fields of a request which settings its caller meant to keep.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_clears_the_settings_that_it_leaves_out() {
    let (one, http) = start(Clock::real()).await.with_http().await;
    let mut sale = open(1);
    sale["rejectionTopic"] = "missed".into();
    let spring = format!("{SALES}/spring");
    let stored = http.put(&spring, sale).await.json;
    assert_eq!(stored["rejectionTopic"], "missed");

    let mut update = open(2);
    update["state"] = stored["state"].clone();
    assert_eq!(http.put(&format!("{spring}?expectedVersion=1"), update).await.json["rejectionTopic"], "");
    one.stop().await;
}

/// Fails if a program that raises the stock can give it away, or open the sale to everyone, by mistake.
#[tokio::test(flavor = "multi_thread")]
async fn a_sale_with_orders_loses_its_price_or_line_only_with_its_version() {
    let (one, http) = start(Clock::real()).await.with_http().await;
    let spring = format!("{SALES}/spring");
    let mut priced = open(2);
    priced["items"][0]["priceWon"] = 12_000.into();
    for sale in [priced.clone(), open(2), priced.clone()] {
        assert_eq!(http.put(&spring, sale).await.status, 200, "there is no order yet");
    }
    let order = json!({ "id": "order-1", "itemId": "coupon", "userId": "kim" });
    assert_eq!(http.post(&format!("{spring}/orders"), order).await.json["order"]["priceWon"], 12_000);
    let mut with_line = priced.clone();
    with_line["line"] = json!({});
    assert_eq!(http.put(&spring, with_line).await.json["version"], "4");

    for (sale, field) in [(open(50), "priceWon"), (priced, "line")] {
        let rejected = http.put(&spring, sale).await;
        assert!(rejected.status == 400 && rejected.fields()[0].ends_with(field), "{rejected:?}");
    }
    // The second request is a retry.
    for path in [format!("{spring}?expectedVersion=4"), spring] {
        assert_eq!(http.put(&path, open(50)).await.json["version"], "5");
    }
    one.stop().await;
}
