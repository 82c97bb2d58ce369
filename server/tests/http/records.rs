//! `PUT` accepts what `GET` returned, for every kind of record.

use std::collections::BTreeSet;

use node::time::clock::Clock;
use reqwest::Method;
use scheduler::time::Timestamp;
use serde_json::{Value, json};

use crate::sale::{open, start};

const NAMESPACE: &str = "/v1/namespaces/default";
/// 2027-01-15T08:00:00Z.
const START_MS: u64 = 1_800_000_000_000;

/// Returns the path and the first body of each record. Most kinds have a minimal record, and one with many settings.
fn records() -> Vec<(&'static str, Value)> {
    let payroll = json!({
        "cron": "0 0 9 25 * ?", "cronDialect": "quartz", "timeZone": "Asia/Seoul", "missed": "all", "overlap": "allow",
        "calendars": ["office", "kr-holidays"], "dayOff": "previous",
        "trigger": {
            "topic": "pay", "payloadJson": { "이름": 1 }, "labels": { "team": "hr" }, "priority": "high",
            "retry": { "maxAttempts": 3, "jitterPercent": 0 },
        },
    });
    let birthday = json!({
        "rrule": "FREQ=YEARLY", "start": "2027-02-14T09:00", "timeZone": "Asia/Seoul", "weekend": "SUN",
        "dayOff": "skip", "trigger": { "topic": "greet", "payload": "/w==" },
    });
    let tea = json!({
        "name": "녹차", "brand": "별다방", "priceWon": 5_000, "onSale": true, "remindDays": [], "remindHour": 0,
    });
    let seat = json!({
        "id": "seat", "priceWon": 55_000, "show": "first", "startsAt": "2027-04-01T19:00 Asia/Seoul", "duration": "2h",
        "seats": [{ "section": "A", "rows": 2, "seatsPerRow": 5 }], "providers": ["wallet"], "onSale": false,
        "refundSteps": [{ "daysBefore": 1, "percent": 70 }], "cancelTerms": { "freeDays": 0 },
    });
    let card = json!({ "id": "card", "stock": 5, "priceWon": 10_000, "giftCard": {} });
    let pass = json!({ "id": "pass", "stock": 5, "approvalTopic": "check", "validUntil": "2027-05-01 Asia/Seoul" });
    let concert = json!({
        "opensAt": "2027-03-01T12:00 Asia/Seoul", "closesAt": "2027-03-08T00:00:00Z", "closeWhenSoldOut": true,
        "line": { "opensAt": "2027-03-01T11:00 Asia/Seoul", "rejoinMax": 2 }, "items": [seat, card, pass],
    });
    vec![
        ("calendars/empty", json!({})),
        ("calendars/office", json!({ "days": [{ "date": "2027-05-03", "name": "창립일" }, { "date": "2028-01-03" }] })),
        ("series/hourly", json!({ "every": "1h", "trigger": { "topic": "tick" } })),
        ("series/payroll", payroll),
        ("series/birthday", birthday),
        ("products/coffee", json!({ "name": "커피", "brand": "별다방", "priceWon": 4_500, "onSale": true })),
        ("products/tea", tea),
        ("shops/jongno", json!({ "name": "종로점" })),
        ("sales/spring", open(3)),
        ("sales/concert", concert),
        ("gift-retention", json!({ "keepDays": 30 })),
    ]
}

/// Fails if a response is rejected or changes its record, or if a path with `GET` and `PUT` has no example here.
#[tokio::test(flavor = "multi_thread")]
async fn every_record_can_be_sent_back_as_it_was_read() {
    let (one, http) = start(Clock::virtual_starting_at(Timestamp::from_millis(START_MS))).await.with_http().await;
    let url = |path: &str| format!("{NAMESPACE}/{path}");
    let mut paths = vec![url("calendars/kr-holidays")];
    for (path, body) in records() {
        let created = http.put(&url(path), body).await;
        assert_eq!(created.status, 200, "{path}: {created:?}");
        paths.push(url(path));
    }
    let send_all_back = async || {
        for path in &paths {
            let read = http.get(path).await.json;
            let put = http.put(path, read.clone()).await;
            assert_eq!(put.status, 200, "{path}: {put:?}");
            assert_eq!(http.get(path).await.json, read, "{path}");
        }
    };
    send_all_back().await;

    // Other calls add state to the responses.
    let holidays = json!({ "add": [{ "date": "2031-03-03" }], "remove": ["2027-03-01"] });
    assert_eq!(http.patch(&url("calendars/kr-holidays"), holidays).await.status, 200);
    for (path, body) in [
        ("series/hourly/pause", json!({})),
        ("series/birthday/exclude", json!({ "localTime": "2028-02-14T09:00" })),
        ("shops/jongno/terminals", json!({ "id": "till-1" })),
        ("sales/spring/orders", json!({ "id": "order-1", "itemId": "coupon", "userId": "kim" })),
        ("sales/concert/close", json!({})),
    ] {
        let changed = http.post(&url(path), body).await;
        assert!(changed.status < 300, "{path}: {changed:?}");
    }
    send_all_back().await;

    let name = |operation: &Value| operation["operationId"].to_string();
    let items = http.document["paths"].as_object().expect("paths").values();
    let declared = items.filter(|item| item["get"].is_object()).filter_map(|item| item.get("put")).map(name);
    let tested = paths.iter().filter_map(|path| http.operation(&Method::PUT, path)).map(name);
    assert_eq!(tested.collect::<BTreeSet<_>>(), declared.collect::<BTreeSet<_>>());
    one.stop().await;
}
