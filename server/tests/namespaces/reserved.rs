//! The topics of the built-in executors.

use std::time::Duration;

use futures::StreamExt;
use proto::v1;
use serde_json::{Value, json};

use super::HOUR;
use crate::http::support::{Http, TRIGGERS, trigger};
use crate::support::{One, after, outcome, success, until};
use crate::world::{World, reservation};

const BASE: &str = "/v1/namespaces/default";
const PAYMENT_TOPICS: [&str; 4] = ["payment.confirm", "payment.query", "payment.refund", "payment.refund-part"];
const MESSAGE_TOPICS: [&str; 7] =
    ["gift.send", "gift.find", "notify.kakao", "notify.sms", "notify.email", "notify.push", "notify.operator"];

fn series(topic: &str) -> Value {
    json!({ "cron": "0 9 * * *", "timeZone": "Asia/Seoul", "trigger": { "topic": topic } })
}

async fn is_reserved(http: &Http, namespace: &str, topic: &str) -> bool {
    let answer = http.post(&format!("/v1/namespaces/{namespace}/triggers"), trigger("", topic)).await;
    assert!(answer.status == 201 || answer.json.to_string().contains("is reserved for"), "{answer:?}");
    answer.status != 201
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_puts_work_on_a_topic_that_gifts_use() {
    let world = World::without_executors(|_| {}).await;
    let http = Http::of(&world.one).await;
    until(async || (http.put(&format!("{BASE}/series/old"), series("notify.sms")).await.status < 300).then_some(()))
        .await;
    assert_eq!(http.post(TRIGGERS, trigger("old", "notify.sms")).await.status, 201);
    world.put_product("coffee", 4_500).await;
    // Each node remembers for a moment that the namespace had no product.
    for partition in world.one.partitions() {
        let mut ids = (0..).map(|number| format!("probe-{number}"));
        until(async || {
            let id = ids.find(|id| world.one.partition_of(id).number() == partition.number())?;
            (http.post(TRIGGERS, trigger(&id, "notify.sms")).await.status == 400).then_some(())
        })
        .await;
    }
    for topic in PAYMENT_TOPICS.into_iter().chain(MESSAGE_TOPICS) {
        assert!(is_reserved(&http, "default", topic).await, "{topic}");
        assert!(!is_reserved(&http, "jobs", topic).await, "{topic}");
    }
    for topic in ["payment.reminder", "notify.slack", "gift.wrap"] {
        assert!(!is_reserved(&http, "default", topic).await, "{topic}");
    }

    let mut replacement = trigger("old", "payment.refund");
    replacement["ifExists"] = json!("replace");
    let operations = json!({ "operations": [{ "schedule": trigger("new", "payment.refund") }] });
    let backfill = json!({ "name": "again", "fromTime": "2027-02-01", "toTime": "2027-02-04" });
    for (path, body, field) in [
        ("triggers", replacement, "topic"),
        ("transact", operations, "operations[0].schedule.topic"),
        ("debounce/new", json!({ "topic": "payment.refund", "quiet": "10s" }), "topic"),
        ("series/old/backfill", backfill, "topic"),
        ("series/old/run-now", json!({ "requestId": "run-1" }), "topic"),
    ] {
        let answer = http.post(&format!("{BASE}/{path}"), body).await;
        assert!(answer.status == 400 && answer.fields()[0].ends_with(field), "{path}: {answer:?}");
    }
    assert!(http.put(&format!("{BASE}/series/new"), series("gift.send")).await.fields()[0].ends_with("trigger.topic"));
    for field in ["topic", "approvalTopic"] {
        let mut sale = crate::sale::open(1);
        sale["items"][0][field] = json!("payment.refund");
        assert!(http.put(&format!("{BASE}/sales/spring"), sale).await.fields()[0].ends_with(field));
    }

    let items = vec![after("batch-1", "payment.refund", HOUR), after("batch-2", "mail", HOUR)];
    let results = world.one.scheduler().batch_schedule(v1::BatchScheduleRequest { items }).await.unwrap();
    use v1::batch_schedule_result::Result as Item;
    let results: Vec<_> = results.into_inner().results.into_iter().filter_map(|item| item.result).collect();
    assert!(matches!(&results[..], [Item::Error(error), Item::Ok(_)] if error.message.starts_with("items[0].topic")));

    let item = v1::ScheduleStreamRequest { sequence: 1, item: Some(after("stream", "payment.refund", HOUR)) };
    let mut answers = world.one.scheduler().schedule_stream(futures::stream::iter([item])).await.unwrap().into_inner();
    let result = answers.next().await.unwrap().unwrap().result.unwrap();
    assert!(matches!(result, v1::schedule_stream_response::Result::Error(it) if it.message.starts_with("item.topic")));

    // Work that was created before the topic was reserved can still be sent again, paused and cancelled.
    assert_eq!(http.post(TRIGGERS, trigger("old", "notify.sms")).await.json["replayed"], true);
    for path in ["triggers/old/cancel", "series/old/pause"] {
        assert_eq!(http.post(&format!("{BASE}/{path}"), json!({})).await.status, 200, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sale_reserves_only_the_payment_topics() {
    let one = crate::sale::start(node::time::clock::Clock::real()).await;
    let http = Http::of(&one).await;
    until(async || (http.put(&format!("{BASE}/sales/spring"), crate::sale::open(1)).await.status == 200).then_some(()))
        .await;
    for topic in PAYMENT_TOPICS.into_iter().chain(MESSAGE_TOPICS) {
        assert_eq!(is_reserved(&http, "default", topic).await, PAYMENT_TOPICS.contains(&topic), "{topic}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_changes_or_imitates_the_trigger_of_a_gift() {
    let (world, http) = World::start().await.with_http().await;
    world.gifts().reserve(reservation("g")).await.unwrap();
    let filter = Some(v1::TriggerFilter { topic: "gift.send".into(), ..Default::default() });
    let listed = async || {
        let request = v1::ListRequest { filter: filter.clone(), ..Default::default() };
        world.one.scheduler().list(request).await.unwrap().into_inner().triggers
    };
    let before = listed().await;
    let id = &before[0].id;
    let path = format!("{TRIGGERS}/{}", id.replace('{', "%7B").replace('}', "%7D"));
    for verb in ["cancel", "run-now", "abort", "retry-now"] {
        assert_eq!(http.post(&format!("{path}/{verb}"), json!({})).await.fields(), ["id"], "{verb}");
    }
    let when = after("", "", HOUR).when;
    let moved =
        world.one.scheduler().reschedule(v1::RescheduleRequest { id: id.clone(), when, ..Default::default() }).await;
    assert_eq!(crate::support::reason(moved).0, tonic::Code::InvalidArgument);
    let mut replacement = trigger(id, "mail");
    replacement["ifExists"] = json!("replace");
    assert_eq!(http.post(TRIGGERS, replacement.clone()).await.fields(), ["id"]);
    for operation in
        [json!({ "schedule": replacement }), json!({ "cancel": { "id": id } }), json!({ "runNow": { "id": id } })]
    {
        let answer = http.post(&format!("{BASE}/transact"), json!({ "operations": [operation] })).await;
        assert!(answer.fields()[0].ends_with(".id"), "{answer:?}");
    }
    assert_eq!(listed().await, before);
}

/// A built-in executor snoozes a team's job on its topic. The job must then reach the team's executor.
#[tokio::test(flavor = "multi_thread")]
async fn snoozed_work_goes_to_another_executor_without_using_an_attempt() {
    let one = One::start_with(|config| config.partition_count = 1).await;
    let (mut a, mut b) = (one.work("a", "notify.sms").await.remove(0), one.work("b", "notify.sms").await.remove(0));
    one.scheduler().schedule(after("job", "notify.sms", Duration::ZERO)).await.unwrap();
    let (first, is_at_a) = tokio::select! {
        deliveries = a.deliveries() => (deliveries, true),
        deliveries = b.deliveries() => (deliveries, false),
    };
    let (built_in, mut team) = if is_at_a { (a, b) } else { (b, a) };
    let snooze =
        v1::Snooze { after: Duration::from_millis(1).try_into().ok(), reason: "not mine".into(), ..Default::default() };
    built_in.report(vec![outcome(&first[0], v1::delivery_outcome::Outcome::Snooze(snooze))]).await;
    let second = team.deliveries().await.remove(0);
    assert_eq!((second.id.as_str(), second.attempt), ("job", 1));
    team.report(vec![success(&second)]).await;
    assert_eq!(team.results().await[0].verdict(), v1::OutcomeVerdict::Accepted);
}
