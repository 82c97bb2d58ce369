//! Shows, quotes, an operator's changes and the history of vouchers, over HTTP.

use node::time::clock::Clock;
use serde_json::{Value, json};

use super::{SALES, open};
use crate::http::support::Http;
use crate::support::One;

const API: &str = "/v1/namespaces/default";
const ORDER: &str = "/v1/namespaces/default/sales/spring/orders/order-1";

/// Starts a node with a sale of these items, and pays `order` from the wallet of `kim`. Returns the first code.
async fn bought(items: Value, mut order: Value) -> (One, Http, Value) {
    let dir = tempfile::tempdir().expect("a directory");
    let key = dir.path().join("gift.key");
    node::security::gift_vault::GiftVault::from_key_file(&key, true).expect("a key");
    let one = One::open(dir, Clock::real(), |config| {
        (config.gift_key_file, config.wallet_enabled) = (Some(key), true);
    })
    .await;
    let http = Http::of(&one).await;
    let mut sale = open(0);
    (sale["items"], sale["title"]) = (items, "제야의 종".into());
    let put = http.put(&format!("{SALES}/spring?createOnly=true"), sale).await;
    assert_eq!(put.status, 200, "{put:?}");
    let version = put.json["version"].clone();
    assert_eq!(http.put(&format!("{SALES}/spring"), put.json).await.json["version"], version, "it can be sent back");
    http.post(&format!("{API}/wallets/kim/charge"), json!({ "chargeId": "c", "amountWon": 1_000_000 })).await;
    (order["id"], order["userId"]) = ("order-1".into(), "kim".into());
    let price = http.post(&format!("{SALES}/spring/orders"), order).await.json["order"]["priceWon"].clone();
    let paid = http.post(&format!("{ORDER}/pay"), json!({ "provider": "wallet", "amountWon": price })).await;
    assert_eq!(paid.json["order"]["state"], "ORDER_STATE_COMPLETED", "{paid:?}");
    (one, http, paid.json["order"]["vouchers"][0]["code"].clone())
}

fn each(list: &Value, field: &str) -> Value {
    list.as_array().expect("a list").iter().map(|one| one[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_concert_lists_its_dates_seats_and_tickets_and_quotes_a_refund() {
    let class = |id: &str, show: &str, day: u32| {
        json!({
            "id": id, "name": id, "show": show, "priceWon": 50_000, "userLimit": 2, "providers": ["wallet"],
            "seats": [{ "section": "A", "rows": 1, "seatsPerRow": 2 }], "cancelTerms": { "feeWon": 4_000 },
            "startsAt": format!("2099-04-0{day}T19:00 Asia/Seoul"),
        })
    };
    let items = json!([class("adult", "sat", 4), class("child", "sat", 4), class("early", "thu", 2)]);
    let (one, http, code) = bought(items, json!({ "itemId": "adult", "seats": ["A-1-2", "A-1-1"] })).await;
    let listed = http.get(&format!("{SALES}/spring/shows")).await.json;
    assert_eq!((each(&listed["shows"], "id"), each(&listed["shows"], "free")), (json!(["thu", "sat"]), json!([2, 0])));
    let available = http.get(&format!("{SALES}/spring/shows?available=true")).await.json;
    assert_eq!((each(&available["shows"], "id"), &available["title"]), (json!(["thu"]), &json!("제야의 종")));
    let seats = http.get(&format!("{SALES}/spring/items/child/seats?names=true")).await.json;
    assert_eq!((&seats["soldSeats"], &seats["freeSeats"]), (&json!(["A-1-1", "A-1-2"]), &json!([])));

    let quote = http.post(&format!("{ORDER}/cancel/quote"), json!({ "seats": ["A-1-1"] })).await.json;
    let obstacle = "REFUND_OBSTACLE_UNSPECIFIED";
    assert_eq!(quote, json!({ "refundWon": 46_000, "feeWon": 4_000, "vouchers": [2], "refundObstacle": obstacle }));
    let cancel = async |won: u64| {
        http.post(&format!("{ORDER}/cancel"), json!({ "seats": ["A-1-1"], "expectedRefundWon": won })).await
    };
    assert_eq!(cancel(50_000).await.reason(), (409, "REFUND_CHANGED"));
    assert_eq!(cancel(46_000).await.json["refundWon"], 46_000);

    let usable = async || http.get(&format!("{API}/vouchers?userId=kim")).await.json["vouchers"].clone();
    let listed = usable().await;
    assert_eq!((each(&listed, "itemName"), &listed[0]["voucher"]["code"]), (json!(["adult"]), &code));
    let scan = async |show: &str| {
        http.post(&format!("{API}/vouchers/use"), json!({ "code": code, "saleId": "spring", "show": show })).await
    };
    assert_eq!((scan("thu").await.reason(), scan("sat").await.status), ((409, "WRONG_ITEM"), 200));
    assert_eq!(usable().await, json!([]));
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gift_card_has_a_history_and_an_operator_refunds_and_extends_it() {
    let items = json!([{ "id": "card", "stock": 1, "priceWon": 50_000, "giftCard": {} }]);
    let (one, http, code) = bought(items, json!({ "itemId": "card" })).await;
    let spend = async |id: &str| {
        http.post(&format!("{API}/vouchers/use"), json!({ "code": code, "requestId": id, "amountWon": 1_000 })).await
    };
    let early = http.post(&format!("{API}/vouchers/return"), json!({ "code": code, "useId": "late" })).await;
    assert_eq!((early.reason(), spend("late").await.reason()), ((409, "WRONG_STATE"), (409, "USE_RETURNED")));
    for id in ["a", "b", "c"] {
        assert_eq!(spend(id).await.status, 200);
    }
    let page = async |token: &Value| {
        let body = json!({ "code": code, "pageSize": 2, "pageToken": token });
        http.post(&format!("{API}/vouchers/uses"), body).await.json
    };
    let first = page(&json!("")).await;
    let last = page(&first["nextPageToken"]).await;
    assert_eq!((each(&first["uses"], "number"), each(&last["uses"], "number")), (json!([3, 2]), json!([1])));
    assert_eq!(last["nextPageToken"], "");

    let unexplained = http.post(&format!("{ORDER}/refund"), json!({ "amountWon": 7_000 })).await;
    assert_eq!(unexplained.status, 400, "{unexplained:?}");
    let refund = json!({ "amountWon": 7_000, "reason": "goodwill", "requestId": "r-1" });
    let card = &http.post(&format!("{ORDER}/refund"), refund).await.json["vouchers"][0];
    let sums = ["spentWon", "refundedWon", "forfeitedWon", "balanceWon"].map(|field| card[field].clone());
    assert_eq!(sums, [json!(3_000), json!(7_000), json!(0), json!(40_000)]);
    let until = format!("{}-01-01T00:00:00Z", crate::support::year_ahead() + 3);
    let extended = http.post(&format!("{ORDER}/extend"), json!({ "validUntil": until, "reason": "abroad" })).await;
    assert_eq!(extended.json["vouchers"][0]["expiresAt"], until, "{extended:?}");
    let audit = http.get("/v1/audit").await.json;
    let reasons = each(&audit["entries"], "reason").to_string();
    assert!(reasons.contains("goodwill") && reasons.contains("abroad"), "{audit}");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn seats_of_sections_with_hyphens_and_spaces_are_sold() {
    let block = |section: &str| json!({ "section": section, "rows": 1, "seatsPerRow": 2 });
    let seats = [block("VIP - A"), block("1층 가구역")];
    let items = json!([{ "id": "evening", "priceWon": 50_000, "userLimit": 2, "seats": seats }]);
    let order = json!({ "itemId": "evening", "seats": ["VIP-A-01-02", "1층 가구역-1-1"] });
    let (one, http, _) = bought(items, order).await;
    let seats = http.get(&format!("{SALES}/spring/items/evening/seats?names=true")).await.json;
    assert_eq!(seats["soldSeats"], json!(["VIP-A-1-2", "1층 가구역-1-1"]));
    one.stop().await;
}
