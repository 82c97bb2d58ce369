//! Numbers in `payloadJson` keep their text, and no part of a request silently replaces another.

use reqwest::Method;

use crate::http::support::{Answer, Http, One, TRIGGERS};

const BASE: &str = "/v1/namespaces/default";

/// A payload, and the bytes that this release stores for it.
const GIVEN: &str = r#""payloadJson": {"won": 12345678901234567.89, "rate": 1.10}"#;
const EXACT: &str = r#"{"rate":1.10,"won":12345678901234567.89}"#;
/// The bytes that release 0.3.0 stored for [`GIVEN`].
const ROUNDED: &str = r#"{"rate":1.1,"won":1.2345678901234568e+16}"#;
const OTHER: &str = r#""payloadJson": {"won": 12345678901234567.89, "rate": 1.20}"#;

async fn send(http: &Http, method: Method, path: &str, body: &str) -> Answer {
    let request = http.request(method, &format!("{BASE}/{path}")).header("content-type", "application/json");
    http.send(request.body(body.to_owned())).await
}

fn trigger(id: &str, more: &str) -> String {
    format!(r#"{{"id": "{id}", "topic": "t", "when": {{"after": "1h"}}, {more}}}"#)
}

async fn stored(http: &Http, id: &str) -> serde_json::Value {
    http.get(&format!("{TRIGGERS}/{id}")).await.json["payloadText"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers_keep_their_text_and_retries_of_rounded_requests_are_recognized() {
    let (one, http) = One::start_with(|config| config.partition_count = 1).await.with_http().await;
    let batch = |item: String| format!(r#"{{"items": [{item}]}}"#);
    send(&http, Method::POST, "triggers", &trigger("single", GIVEN)).await;
    send(&http, Method::POST, "batch/schedule", &batch(trigger("item", GIVEN))).await;
    assert_eq!([stored(&http, "single").await, stored(&http, "item").await], [EXACT, EXACT]);
    let other_digit = send(&http, Method::POST, "triggers", &trigger("single", &GIVEN.replace(".89", ".88"))).await;
    assert_eq!(other_digit.reason(), (409, "ALREADY_EXISTS"));

    let replace = |id: &str| trigger(id, r#""ifExists": "replace", "requestId": "r", PAYLOAD"#);
    let transact = |first: String, second: String| {
        format!(r#"{{"requestId": "r", "operations": [{{"schedule": {first}}}, {{"schedule": {second}}}]}}"#)
    };
    let series = r#"{"every": "1h", "expectedVersion": 1, "trigger": {"topic": "t", PAYLOAD}}"#.to_owned();
    send(&http, Method::PUT, "series/s", r#"{"every": "2h", "trigger": {"topic": "t"}}"#).await;
    send(&http, Method::POST, "triggers", &trigger("kept-{x}", r#""payloadText": "other""#)).await;
    let keep = r#""ifExists": "keep", PAYLOAD"#;
    let as_released = format!(r#""payloadText": {}"#, serde_json::Value::from(ROUNDED));
    for (method, path, body) in [
        (Method::POST, "triggers", trigger("a", "PAYLOAD")),
        (Method::POST, "triggers", trigger("b", keep)),
        (Method::POST, "triggers", replace("c")),
        (Method::POST, "batch/schedule", batch(trigger("d", "PAYLOAD"))),
        (Method::POST, "batch/schedule", batch(replace("e"))),
        (Method::POST, "transact", transact(trigger("kept-{x}", keep), trigger("f-{x}", "PAYLOAD"))),
        (Method::PUT, "series/s", series),
    ] {
        let with = async |payload: &str| send(&http, method.clone(), path, &body.replace("PAYLOAD", payload)).await;
        let is_replayed = |answer: &Answer| {
            answer.header("idempotency-replayed") == "true" || answer.json["results"][0]["response"]["replayed"] == true
        };
        let first = with(&as_released).await;
        assert!(first.status < 300 && !is_replayed(&first), "{body}: {first:?}");
        let retry = with(GIVEN).await;
        assert!(is_replayed(&retry), "{body}: {retry:?}");
        let other = with(OTHER).await;
        assert!(!is_replayed(&other), "{body}: {other:?}");
    }
    // A new request is not a retry, however little it changes.
    send(&http, Method::POST, "triggers", &replace("c").replace(r#""r""#, r#""r2""#).replace("PAYLOAD", GIVEN)).await;
    assert_eq!(stored(&http, "c").await, EXACT);

    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_field_has_one_value_in_all_parts_of_a_request() {
    let (one, http) = One::start_with(|config| config.partition_count = 1).await.with_http().await;
    let item = |id| trigger(id, r#""payloadText": "x""#);
    let lists = |first, second| format!(r#"{{"items": [{}], "items": [{}]}}"#, item(first), item(second));
    let series = r#"{"every": "1h", "trigger": {"topic": "t"}, "expectedVersion": 2}"#;
    for (method, path, body, field) in [
        (Method::POST, "batch/schedule", lists("a", "b").as_str(), "items"),
        (Method::POST, "work/poll", r#"{"executor": "e", "topics": ["a"], "topics": ["b"]}"#, "topics"),
        (Method::POST, "triggers/a/cancel", r#"{"id": "b", "id": "a"}"#, "id"),
        (Method::PUT, "series/s?expectedVersion=1", series, "expectedVersion"),
        (Method::PUT, "shops/s", r#"{"id": "other", "name": "a"}"#, "id"),
        (Method::PUT, "shops/s", r#"{"shop": {"name": "a"}, "shop": {"name": "b"}}"#, "shop"),
        (Method::GET, "series?pageSize=1&page_size=2", "", "pageSize"),
        (Method::GET, "triggers?topic=a&topic=b", "", "topic"),
        (Method::GET, "triggers?label=k=1&label=k=2", "", "label"),
        (Method::GET, "sales/s/line?token=a&token=b", "", "token"),
    ] {
        let answer = send(&http, method, path, body).await;
        assert_eq!((answer.status, answer.fields()), (400, vec![field]), "{path}: {answer:?}");
    }
    for (method, path, body) in [
        (Method::POST, "batch/schedule", lists("a", "a").as_str()),
        (Method::PUT, "shops/s", r#"{"shop": {"id": "s", "name": "old"}, "terminals": [], "name": "new"}"#),
        (Method::GET, "series?pageSize=1&page_size=1", ""),
        (Method::GET, "triggers?topic=a&topic=a&label=k=1&label=k=1", ""),
    ] {
        assert_eq!(send(&http, method, path, body).await.status, 200, "{path}");
    }
    assert_eq!(http.get(&format!("{BASE}/shops/s")).await.json["shop"]["name"], "new");
    one.stop().await;
}
