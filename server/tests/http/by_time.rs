//! Lists in the order of time, their totals, and the selection of dead letters, with partitions on two nodes.

use std::time::Duration;

use futures::StreamExt;
use proto::v1;
use proto::v1::delivery_outcome::Outcome;
use serde_json::{Value, json};

use super::support::{Http, column};
use crate::links::batch;
use crate::support::{HOUR, One, Work, after, outcome, seconds, until, within};
use crate::world::World;

const TRIGGERS: &str = "/v1/namespaces/default/triggers";
const DEAD: &str = "/v1/namespaces/default/dead-letters";
const SUMMARY: &str = "/v1/namespaces/default/dead-letter-summary";

/// Returns the ids of a list, and the number of its pages.
async fn pages(http: &Http, path: &str) -> (Vec<String>, usize) {
    let (mut ids, mut token) = (Vec::new(), String::new());
    for count in 1.. {
        let page = http.get(&format!("{path}&pageToken={token}")).await.json;
        assert!(page["triggers"].is_array(), "{page}");
        ids.extend(column(&page["triggers"], "id"));
        token = page["nextPageToken"].as_str().unwrap_or_default().to_owned();
        if token.is_empty() {
            return (ids, count);
        }
    }
    unreachable!("the loop returns")
}

async fn total(http: &Http, path: &str) -> Value {
    let total = &http.get(&format!("{path}&pageSize=1&withTotal=true")).await.json["total"];
    json!([total["count"], total["atLeast"]])
}

/// Schedules triggers, and returns their ids in the documented order.
async fn schedule(one: &One, items: Vec<v1::ScheduleRequest>) -> Vec<String> {
    let mut scheduled = Vec::new();
    for items in items.chunks(1_000) {
        scheduled.extend(batch(&one.channel, items.to_vec()).await.into_iter().map(Result::unwrap));
    }
    scheduled.sort_by_key(|it| {
        (it.due.map(|due| (due.seconds, due.nanos)), it.receipt.as_ref().unwrap().partition, it.generation)
    });
    scheduled.into_iter().map(|it| it.id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_are_in_order_and_have_every_trigger_once() {
    let (world, http) = World::without_executors(|config| config.partition_count = 4).await.with_http().await;
    let item = |number: u32| v1::ScheduleRequest {
        priority: (number % 4) as i32,
        ..after(&format!("t{number}"), ["a", "b", "c"][number as usize % 3], HOUR * (1 + number * 7 % 5))
    };
    let ids = schedule(&world.one, (0..200).map(item).collect()).await;
    for (size, count) in [(7, 29), (50, 4), (1_000, 1)] {
        assert_eq!(pages(&http, &format!("{TRIGGERS}?order=time&pageSize={size}")).await, (ids.clone(), count));
        let (newest_first, _) = pages(&http, &format!("{TRIGGERS}?order=time_descending&pageSize={size}")).await;
        assert!(newest_first.iter().eq(ids.iter().rev()), "{newest_first:?}");
    }
    assert_eq!(total(&http, &format!("{TRIGGERS}?state=scheduled")).await, json!(["200", false]));
    assert_eq!(total(&http, &format!("{TRIGGERS}?state=fired")).await, json!(["0", false]));
    world.advance(3_600).await;
    until(async || (total(&http, &format!("{TRIGGERS}?state=fired")).await[0] == "40").then_some(())).await;

    // One partition has more rows at one millisecond than a page may read, and few of them match. They are overdue, so
    // only their rows have the requested time.
    let item = |number: u32| {
        let seconds = if number.is_multiple_of(3_999) { 86_400 } else { 2 * 86_400 };
        let when = v1::when::When::At(prost_types::Timestamp { seconds, nanos: 0 });
        v1::ScheduleRequest { allow_past: true, ..crate::support::schedule(&format!("{{one}}{number}"), "peak", when) }
    };
    let ids = schedule(&world.one, (0..12_000).map(item).collect()).await;
    let rare = format!("{TRIGGERS}?order=time&dueTo=1970-01-02T12:00:00Z");
    let (found, count) = pages(&http, &rare).await;
    assert!(found.iter().eq(ids.iter().step_by(3_999)) && count > 1, "{found:?} on {count} pages");
    assert_eq!(total(&http, &rare).await[1], true);
    assert_eq!(total(&http, &format!("{TRIGGERS}?topic=peak")).await, json!(["12000", false]));

    let token = async |order| http.get(&format!("{TRIGGERS}?pageSize=1{order}")).await.json["nextPageToken"].take();
    for (query, field) in [
        (format!("order=time&pageToken={}", token("").await.as_str().unwrap()), "pageToken"),
        (format!("pageToken={}", token("&order=time").await.as_str().unwrap()), "pageToken"),
        ("order=time&pageToken=t1-4-1".into(), "pageToken"),
        (format!("order=time_descending&pageToken={}", token("&order=time").await.as_str().unwrap()), "pageToken"),
        ("order=size".into(), "order"),
        (format!("errorContains={}", "x".repeat(1_025)), "errorContains"),
    ] {
        assert_eq!(http.get(&format!("{TRIGGERS}?{query}")).await.fields(), [field], "{query}");
    }
}

/// Schedules a trigger that is due now, and reports this outcome for it.
async fn end(one: &One, work: &mut [Work], id: &str, result: Outcome) {
    let partition = one
        .scheduler()
        .schedule(after(id, "mail", Duration::ZERO))
        .await
        .unwrap()
        .into_inner()
        .receipt
        .unwrap()
        .partition;
    let work = &mut work[partition as usize];
    let delivery = work.deliveries().await.remove(0);
    work.report(vec![outcome(&delivery, result)]).await;
    work.results().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_selected_by_error_and_time() {
    let (world, http) = World::without_executors(|config| config.partition_count = 4).await.with_http().await;
    let mut work = world.one.work("worker", "mail").await;
    let errors =
        ["HTTP 503 for order 1001", "HTTP 404", "HTTP 503 for order 1002", "결제 거절", "HTTP 503 for order 1003"];
    for (number, error) in errors.into_iter().enumerate() {
        end(
            &world.one,
            &mut work,
            &format!("d{number}"),
            Outcome::Fail(v1::Failure { error: error.into(), ..Default::default() }),
        )
        .await;
        world.advance(1).await;
    }
    let all = http.get(&format!("{DEAD}?order=time")).await.json;
    assert_eq!(column(&all["triggers"], "id"), ["d0", "d1", "d2", "d3", "d4"]);
    let died = |number: usize| all["triggers"][number]["receipt"]["decided"].as_str().unwrap();
    for (query, expected) in [
        ("errorContains=http 503".to_owned(), &["d0", "d2", "d4"][..]),
        ("errorContains=거절".to_owned(), &["d3"]),
        (format!("errorGroup=HTTP 503 for order *&diedFrom={}", died(1)), &["d2", "d4"]),
        (format!("diedFrom={}&diedTo={}", died(1), died(3)), &["d1", "d2"]),
        (format!("diedFrom={}&diedTo={}", died(3), died(1)), &[]),
    ] {
        for list in [DEAD, TRIGGERS] {
            assert_eq!(pages(&http, &format!("{list}?{query}&pageSize=1&order=time")).await.0, expected, "{query}");
            let mut ids = pages(&http, &format!("{list}?{query}&pageSize=1")).await.0;
            ids.sort();
            assert_eq!(ids, expected, "{query}");
            assert_eq!(total(&http, &format!("{list}?{query}")).await, json!([expected.len().to_string(), false]));
        }
    }

    let summary = http.get(SUMMARY).await.json;
    assert_eq!(column(&summary["groups"], "error"), ["HTTP 503 for order *", "HTTP 404", "결제 거절"]);
    let largest = ["count", "first", "last", "exampleId"].map(|field| summary["groups"][0][field].as_str().unwrap());
    assert_eq!((largest, &summary["total"]["count"]), (["3", died(0), died(4), "d4"], &json!("5")));
    assert_eq!(http.get("/v1/namespaces/other/dead-letter-summary").await.json["total"]["count"], "0");

    let dead_letters = Some(v1::DeadLetterFilter { error_contains: "404".into(), ..Default::default() });
    let request = v1::WatchRequest {
        filter: Some(v1::TriggerFilter { dead_letters, ..Default::default() }),
        ..Default::default()
    };
    let watch = world.one.scheduler().watch(request).await.unwrap().into_inner();
    let events = watch.take(2).map(Result::unwrap).map(|event| (event.trigger.map(|it| it.id), event.options_applied));
    assert_eq!(within(events.collect::<Vec<_>>()).await, [(Some("d1".to_owned()), true), (None, true)]);

    http.post(&format!("{DEAD}/d1/drop"), json!({})).await;
    assert_eq!([world.one.get("d0").await.dropped, world.one.get("d1").await.dropped], [false, true]);
    assert_eq!(total(&http, &format!("{DEAD}?topic=mail")).await, json!(["4", false]));

    end(&world.one, &mut work, "later", Outcome::Snooze(v1::Snooze { after: Some(seconds(60)), ..Default::default() }))
        .await;
    let later = world.one.get("later").await;
    assert_eq!((later.snoozes, later.expired_leases), (1, 0));
}
