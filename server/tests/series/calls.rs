//! Series on nodes: with the Rust client and over HTTP.

use client::Client;
use node::time::clock::Clock;
use proto::series::v1::{self, PreviewSeriesRequest, PutSeriesRequest};
use proto::v1::{CancelRequest, ListRequest, PauseTopicRequest, ScheduleRequest, Trigger, TriggerFilter};
use scheduler::time::Timestamp;
use serde_json::json;

use super::{job, ms};
use crate::http::support::Http;
use crate::sale::{Three, client, open, refused};
use crate::support::{One, advance_clock, after, page, until};

pub const SERIES: &str = "/v1/namespaces/default/series";

/// Starts a node whose clock stands at noon on 13 February 2027 in Seoul.
pub async fn start() -> (One, Client, Http) {
    let clock = Clock::virtual_starting_at(Timestamp::from_millis(ms("2027-02-13T03:00Z")));
    let dir = tempfile::tempdir().expect("a directory");
    let one = One::open(dir, clock, |config| config.canary_interval = None).await;
    let (client, http) = (client(&one).await, Http::of(&one).await);
    (one, client, http)
}

pub fn put(series: v1::Series) -> PutSeriesRequest {
    PutSeriesRequest { series: Some(series), ..Default::default() }
}

/// Returns the triggers of a series that have not ended, and its dead letters, in due order.
pub async fn work(client: &Client, series: &str) -> Vec<Trigger> {
    use proto::v1::TriggerState::{DeadLettered, Fired, Scheduled};
    let states = [Scheduled, Fired, DeadLettered].map(i32::from).into();
    let labels = [("series".into(), series.into())].into();
    let filter = Some(TriggerFilter { labels, states, ..Default::default() });
    client.send(ListRequest { filter, page_size: 1_000, ..Default::default() }).await.expect("listed").triggers
}

#[tokio::test(flavor = "multi_thread")]
async fn a_series_runs_every_second_and_continues_after_a_restart() {
    let (one, client, _) = start().await;
    let series =
        v1::Series { overlap: v1::Overlap::Allow.into(), missed: v1::Missed::All.into(), ..job("every 1", "") };
    client.send(put(series)).await.expect("put");
    // The clock does not wait for a topic that has no executor.
    advance_clock(&one.channel, 1).await;
    until(async || (work(&client, "job").await.len() == 1).then_some(())).await;
    advance_clock(&one.channel, 59).await;
    let dues: Vec<_> = work(&client, "job").await.iter().map(|work| work.due.expect("due")).collect();
    let first = (ms("2027-02-13T03:00:01Z") / 1_000) as i64;
    assert_eq!(
        dues,
        (first..first + 60).map(|seconds| prost_types::Timestamp { seconds, nanos: 0 }).collect::<Vec<_>>()
    );

    let dir = one.stop().await;
    crate::support::assert_verified(&dir).await;
    let clock = Clock::virtual_starting_at(Timestamp::from_millis(ms("2027-02-13T03:01:05Z")));
    let one = One::open(dir, clock, |config| config.canary_interval = None).await;
    let client = crate::sale::client(&one).await;
    until(async || (work(&client, "job").await.len() == 65).then_some(())).await;
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_has_the_trace_of_the_last_put_that_changed_the_series() {
    let (one, client, _) = start().await;
    let trace = |number: usize| format!("00-{number:032x}-{number:016x}-01");
    // The second put has the same content as the first.
    for (count, payload, expected) in [(1, "first", 1), (2, "first", 1), (3, "second", 3)] {
        let mut series =
            v1::Series { overlap: v1::Overlap::Allow.into(), missed: v1::Missed::All.into(), ..job("every 1", "") };
        series.trigger.get_or_insert_default().payload = payload.into();
        client.send(PutSeriesRequest { traceparent: trace(count), ..put(series) }).await.expect("put");
        advance_clock(&one.channel, 1).await;
        let newest = until(async || work(&client, "job").await.into_iter().nth(count - 1)).await;
        assert_eq!(newest.traceparent, trace(expected));
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_series_is_managed_over_http() {
    let (one, client, http) = start().await;
    let path = format!("{SERIES}/nightly");
    let trigger = json!({ "topic": "settle", "payloadText": "close", "retry": { "jitterPercent": 0 } });
    let put = http.put(&path, json!({ "cron": "0 0 * * *", "timeZone": "Asia/Seoul", "trigger": trigger })).await;
    assert_eq!(put.json["status"]["next"]["due"], "2027-02-13T15:00:00Z", "{put:?}");
    let again = http.put(&path, http.get(&path).await.json).await;
    assert_eq!((again.header("idempotency-replayed"), &again.json), ("true", &put.json), "what is read can be put");
    assert_eq!(http.get(SERIES).await.json["series"], json!([put.json]));

    let exclude = async |time: &str| http.post(&format!("{path}/exclude"), json!({ "localTime": time })).await;
    let excluded = exclude("2027-02-13T15:00:00Z").await.json;
    assert_eq!(excluded["localTime"], "2027-02-14T00:00", "{excluded}");
    assert_eq!(excluded["series"]["status"]["next"]["localTime"], "2027-02-15T00:00");
    assert_eq!(exclude("2027-02-14 00:00").await.json["replayed"], true);
    for wrong in ["2027-02-15T00:01", "2027-02-13T00:00", "2027-02-15T00:00~2", "soon"] {
        assert_eq!(exclude(wrong).await.fields(), ["localTime"], "{wrong}");
    }
    let preview = http.post(&format!("{SERIES}/preview"), json!({ "id": "nightly", "count": 1 })).await.json;
    assert_eq!(preview["occurrences"][0]["notRun"], "NOT_RUN_REASON_EXCLUDED", "{preview}");

    // A trigger that a pause holds back has not fired, so a caller can cancel it.
    client.pause_topic(PauseTopicRequest { name: "settle".into(), ..Default::default() }).await.expect("paused");
    advance_clock(&one.channel, 13 * 3_600).await;
    until(async || (http.get(&path).await.json["status"]["counts"]["excluded"] == 1).then_some(())).await;
    advance_clock(&one.channel, 2 * 86_400).await;
    let status = http.get(&path).await.json["status"].clone();
    let id = "bosingak.series.{nightly}.2027-02-16T00:00";
    assert_eq!((&status["lastTriggerId"], &status["counts"]["missed"]), (&json!(id), &json!(1)), "{status}");
    client.send(CancelRequest { id: id.into(), ..Default::default() }).await.expect("cancelled");
    let forged = ScheduleRequest { id: format!("{id}0"), ..after("", "settle", std::time::Duration::ZERO) };
    assert_eq!(refused(client.send(forged).await), "INVALID_FIELD");
    let timer = CancelRequest { id: "bosingak.timer.{nightly}.1".into(), ..Default::default() };
    assert_eq!(refused(client.send(timer).await), "INVALID_FIELD");
    let host = one.host(one.partition_of("nightly").number());
    let metrics = page(host.addresses().client, "/metrics").await;
    let is_counted = |line: &str| line.starts_with("bosingak_series_not_run_total{") && line.ends_with("\"missed\"} 1");
    assert!(metrics.lines().any(is_counted), "{metrics}");

    let partition = &one.partition_of("nightly").local_replica().expect("a replica");
    let node = host.node();
    assert!(
        !services::series::move_next_date_if_outdated(node, partition, "default", "nightly").await.expect("calculated")
    );

    assert_eq!(http.send(http.request(reqwest::Method::DELETE, &path)).await.json["deleted"], true);
    assert_eq!(http.get(&path).await.reason(), (404, "NOT_FOUND"));
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_date_that_an_edit_keeps_is_shown_and_can_be_excluded() {
    let (one, client, http) = start().await;
    client.send(put(job("0 9 25 * *", "Asia/Seoul"))).await.expect("put");
    let edited = client.send(put(job("0 9 10 * *", "Asia/Seoul"))).await.expect("put");
    let status = edited.series.and_then(|series| series.status).expect("a status");
    assert_eq!(status.next.expect("a next run").local_time, "2027-02-25T09:00");
    assert!(status.warnings[0].starts_with("2027-02-25T09:00 of the previous rule stays"), "{:?}", status.warnings);
    let preview = client.send(PreviewSeriesRequest { id: "job".into(), count: 2, ..Default::default() }).await;
    let names: Vec<_> = preview.expect("a preview").occurrences.into_iter().map(|date| date.local_time).collect();
    assert_eq!(names, ["2027-02-25T09:00", "2027-03-10T09:00"]);

    for (text, undo) in [("2027-02-25", false), ("2027-02-25T09:00", true), ("2027-02-25T09:00", false)] {
        let response = http.post(&format!("{SERIES}/job/exclude"), json!({ "localTime": text, "undo": undo })).await;
        let next = if undo { "2027-02-25T09:00" } else { "2027-03-10T09:00" };
        assert_eq!(response.json["series"]["status"]["next"]["localTime"], next, "{response:?}");
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backfill_schedules_missing_occurrences_and_rejects_bad_input() {
    let (one, client, http) = start().await;
    client.send(put(job("0 0 * * *", "Asia/Seoul"))).await.expect("put");
    http.post(&format!("{SERIES}/job/pause"), json!({})).await;
    let backfill = async |name: &str, from: &str, to: &str| {
        http.post(&format!("{SERIES}/job/backfill"), json!({ "name": name, "fromTime": from, "toTime": to })).await
    };
    assert_eq!(backfill("repair", "2027-02-01", "2027-02-04").await.json, json!({ "scheduled": 3, "existed": 0 }));
    assert_eq!(backfill("repair", "2027-02-01", "2027-02-05").await.json, json!({ "scheduled": 1, "existed": 3 }));
    let ids: Vec<String> = work(&client, "job").await.into_iter().map(|work| work.id).collect();
    assert_eq!(ids, [1, 2, 3, 4].map(|day| format!("bosingak.series.{{job}}.2027-02-0{day}T00:00+repair")));
    assert_eq!(http.get(&format!("{SERIES}/job")).await.json["status"]["state"], "SERIES_STATE_PAUSED");
    for (name, from, to, field) in [
        ("Repair", "2027-02-01", "2027-02-04", "name"),
        ("a", "", "2027-02-04", "fromTime"),
        ("a", "2027-02-04", "2027-02-01", "toTime"),
        ("a", "2027-02-01", "2027-02-15", "toTime"),
        ("a", "2020-01-01", "2027-02-01", "toTime"),
    ] {
        assert_eq!(backfill(name, from, to).await.fields(), [field], "{name} {from} {to}");
    }

    let labels: serde_json::Map<_, _> = (0..16).map(|n| (n.to_string(), json!(""))).collect();
    for (series, field) in [
        (json!({ "every": "999ms", "trigger": { "topic": "t" } }), "every"),
        (json!({ "cron": "0 0 30 2 *", "timeZone": "UTC", "trigger": { "topic": "t" } }), "cron"),
        (json!({ "every": "1h" }), "trigger.topic"),
        (json!({ "every": "1h", "trigger": { "topic": "bosingak.series" } }), "trigger.topic"),
        (json!({ "every": "1h", "trigger": { "topic": "t", "labels": labels } }), "trigger.labels"),
        (json!({ "every": "1h", "trigger": { "topic": "t", "labels": { "series": "x" } } }), "trigger.labels"),
        (json!({ "every": "1h", "trigger": { "topic": "t", "payloadText": "x".repeat(4_096) } }), "trigger.payload"),
    ] {
        assert_eq!(http.put(&format!("{SERIES}/wrong"), series).await.fields(), [field]);
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_three_nodes_previews_write_nothing_and_a_put_counts_once() {
    let three = Three::with_replicas(3, open(1)).await;
    let mut answers = Vec::new();
    for turn in 0..100 {
        let answer = until(async || three.at(turn).send(put(job("0 0 29 2 *", "Asia/Seoul"))).await.ok()).await;
        answers.push((answer.replayed, answer.series));
    }
    assert_eq!(answers[0].1.as_ref().and_then(|series| series.status.as_ref()).map(|status| status.version), Some(1));
    assert!(!answers[0].0 && answers[1..].iter().all(|(replayed, series)| *replayed && *series == answers[0].1));

    let applied = || {
        let replicas =
            three.cluster.servers().iter().filter_map(|one| one.node().partition_of("default", "job").local_replica());
        replicas.map(|replica| replica.read_local(scheduler::read::meta).expect("read").applied_index).max()
    };
    let before = applied();
    let rule = PreviewSeriesRequest {
        series: Some(job("30 2 * * *", "America/New_York")),
        from_time: "2027-03-14".into(),
        count: 1,
        ..Default::default()
    };
    for turn in 0..99 {
        let found = three.at(turn).send(rule.clone()).await.expect("a preview").occurrences;
        assert_eq!(found[0].note, "the clock skips this time, runs at 03:30");
        let stored = PreviewSeriesRequest { id: "job".into(), count: 1, ..Default::default() };
        let found = three.at(turn).send(stored).await.expect("a preview").occurrences;
        assert!(found[0].local_time.ends_with("-02-29T00:00"), "{found:?}");
    }
    assert_eq!(applied(), before);
    three.cluster.shutdown().await;
}

/// Fails if a node lists from its replicas without catching up. Under frequent commits, followers learn of them 50 ms
/// late.
#[tokio::test(flavor = "multi_thread")]
async fn every_node_lists_a_new_series_at_once() {
    let three = Three::with_replicas(3, open(1)).await;
    for turn in 0..20 {
        for number in 0..4 {
            let series = v1::Series { id: format!("job-{turn}-{number}"), ..job("0 0 29 2 *", "Asia/Seoul") };
            until(async || three.at(0).send(put(series.clone())).await.ok()).await;
        }
        let listed = three.at(turn).send(v1::ListSeriesRequest::default()).await.expect("a page").series;
        assert_eq!(listed.len(), 4 * (turn + 1));
    }
    three.cluster.shutdown().await;
}
