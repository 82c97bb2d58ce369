//! Reads through a node that has only partition 0, and through one that gains and loses replicas.

use std::collections::BTreeSet;

use futures::FutureExt;
use node::Node;
use proto::v1;
use reqwest::Method;
use serde_json::json;
use tonic::Streaming;

use crate::http::support::{Http, TRIGGERS, column};
use crate::placed::replicas;
use crate::support::{HOUR, One, after, page, until, within};

const BASE: &str = "/v1/namespaces/default";
const PARTITIONS: u32 = 4;

async fn start() -> (One, Http) {
    let one = One::start_with(|config| config.partition_count = PARTITIONS).await;
    assert_eq!(replicas(one.server.node()), [0]);
    let http = Http::of(&one).await;
    (one, http)
}

fn holder(one: &One) -> &Node {
    one.holder.as_ref().expect("placed").node()
}

/// Returns `count` ids that belong to a partition.
fn ids_in(one: &One, partition: u32, prefix: &str, count: usize) -> Vec<String> {
    let ids = (0..).map(|number| format!("{prefix}-{number}"));
    ids.filter(|id| one.server.node().partition_of("default", id).number() == partition).take(count).collect()
}

/// Schedules one trigger in each of these partitions, and returns the ids.
async fn schedule(one: &One, prefix: &str, topic: &str, partitions: impl IntoIterator<Item = u32>) -> BTreeSet<String> {
    let ids: BTreeSet<String> = partitions.into_iter().flat_map(|number| ids_in(one, number, prefix, 1)).collect();
    for id in &ids {
        until(async || one.scheduler().schedule(after(id, topic, HOUR)).await.ok()).await;
    }
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_lists_and_forecasts_cover_all_partitions() {
    let (one, http) = start().await;
    schedule(&one, "mail", "mail", 0..PARTITIONS).await;
    schedule(&one, "far", "far", [3]).await;

    assert_eq!(http.get(&format!("{BASE}/topics/mail")).await.json["counts"]["scheduled"], "4");
    assert_eq!(http.get(&format!("{BASE}/topics/far")).await.json["counts"]["scheduled"], "1");
    assert_eq!(column(&http.get(&format!("{BASE}/topics")).await.json["topics"], "name"), ["far", "mail"]);
    let namespaces = http.get("/v1/namespaces").await.json;
    assert_eq!(
        (&namespaces["namespaces"][0]["topics"], &namespaces["namespaces"][0]["pending"]),
        (&json!(2), &json!("5"))
    );
    let forecast = http.get("/v1/forecast?step=86400s&span=259200s").await.json;
    let cells = forecast["cells"].as_array().expect("cells");
    let counts = |topic: &str| -> u64 {
        let parts = cells.iter().flat_map(|cell| cell["topics"].as_array().expect("topics"));
        let parts = parts.filter(|part| part["topic"] == topic);
        parts.map(|part| part["count"].as_str().expect("a count").parse::<u64>().expect("a number")).sum()
    };
    assert_eq!((counts("mail"), counts("far")), (4, 1));

    // Partition 2 has no series, and pages end both within a partition and at its end.
    assert_eq!(http.put(&format!("{BASE}/calendars/office"), json!({ "days": [] })).await.status, 200);
    let mut expected = Vec::new();
    for (partition, calendars) in [(0, json!([])), (1, json!([])), (3, json!(["office"]))] {
        let mut ids = ids_in(&one, partition, "daily", 3);
        ids.sort();
        for id in ids {
            let rule =
                json!({ "cron": "0 9 * * *", "timeZone": "UTC", "calendars": calendars, "trigger": { "topic": "t" } });
            assert_eq!(http.put(&format!("{BASE}/series/{id}"), rule).await.status, 200);
            expected.push(id);
        }
    }
    for size in [2, 3, 100] {
        let listed = http.all_pages(&format!("{BASE}/series?pageSize={size}"), "series", "id").await;
        assert_eq!(listed, expected, "pages of {size}");
    }
    let in_use = http.send(http.request(Method::DELETE, &format!("{BASE}/calendars/office"))).await;
    assert_eq!(in_use.reason(), (409, "WRONG_STATE"));
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_quotas_and_reserved_topics_cover_all_partitions() {
    let (one, http) = start().await;
    let trigger = |id: &str, topic: &str| json!({ "id": id, "topic": topic, "when": { "after": "3600s" } });
    assert_eq!(http.post(&format!("{BASE}/topics/mail/pause"), json!({})).await.status, 200);
    for replica in holder(&one).led_replicas() {
        assert!(replica.published_state().topics().iter().any(|topic| topic.name == "mail" && topic.is_paused()));
    }

    assert_eq!(http.patch(BASE, json!({ "pendingMax": 4 })).await.status, 200);
    schedule(&one, "first", "mail", 0..PARTITIONS).await;
    let over = trigger(&ids_in(&one, 0, "over", 1)[0], "mail");
    assert_eq!(http.post(TRIGGERS, over.clone()).await.reason(), (429, "QUOTA_EXCEEDED"));
    let cancel = format!("{TRIGGERS}/{}/cancel", ids_in(&one, 2, "first", 1)[0]);
    assert_eq!(http.post(&cancel, json!({})).await.status, 200);
    assert_eq!(http.post(TRIGGERS, over).await.status, 201);
    assert_eq!(http.patch(BASE, json!({ "pendingMax": 0 })).await.json["pending"], "4");

    let sale = format!("{BASE}/sales/{}", ids_in(&one, 1, "sale", 1)[0]);
    assert_eq!(http.put(&sale, crate::sale::open(1)).await.status, 200);
    let refund = trigger(&ids_in(&one, 0, "refund", 1)[0], "payment.refund");
    assert_eq!(http.post(TRIGGERS, refund).await.fields(), ["topic"]);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_partition_is_an_error_and_not_a_smaller_result() {
    let (mut one, http) = start().await;
    schedule(&one, "mail", "mail", 0..PARTITIONS).await;
    within(one.holder.take().expect("placed").stop_without_handover()).await;
    let paths = [&format!("{BASE}/topics/mail"), &format!("{BASE}/series"), "/v1/namespaces", "/v1/forecast"];
    for answer in futures::future::join_all(paths.map(|path| http.get(path))).await {
        assert_eq!(answer.reason(), (503, "NO_QUORUM"), "{answer:?}");
    }
    until(async || (!one.server.node().is_ready()).then_some(())).await;
    assert!(one.server.node().is_available(), "partition 0 still works");
    one.stop().await;
}

/// Reads events until each of the ids has had one of this kind.
async fn expect(events: &mut Streaming<v1::WatchResponse>, kind: v1::WatchEventKind, mut ids: BTreeSet<String>) {
    while !ids.is_empty() {
        let event = within(events.message()).await.expect("no error").expect("an event");
        if event.kind() == kind {
            ids.remove(&event.trigger.expect("a trigger").id);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_follows_a_partition_that_arrives_and_leaves() {
    let (one, http) = start().await;
    let (node, partition) = (one.server.node(), &one.server.node().partitions()[1]);
    let listed = schedule(&one, "before", "mail", 0..PARTITIONS).await;
    let mut events = one.scheduler().watch(v1::WatchRequest::default()).await.expect("a stream").into_inner();
    expect(&mut events, v1::WatchEventKind::Listed, listed).await;
    expect(&mut events, v1::WatchEventKind::Changed, schedule(&one, "remote", "mail", 0..PARTITIONS).await).await;

    within(node.raft().move_partition(1, &[node.raft().id()])).await.expect("moves");
    let feed = until(async || partition.replica_if_leader()).await.published_state().clone();
    let mut record = feed.business_record_watchers().watch("default", "gift a");
    expect(&mut events, v1::WatchEventKind::Changed, schedule(&one, "local", "mail", [1]).await).await;
    // The leader's tasks run on the replica that has arrived.
    let series = format!("{BASE}/series/{}", ids_in(&one, 1, "often", 1)[0]);
    assert_eq!(http.put(&series, json!({ "every": "1s", "trigger": { "topic": "t" } })).await.status, 200);
    until(async || (http.get(&series).await.json["status"]["counts"]["ran"] == 1).then_some(())).await;
    assert!(record.changed().now_or_never().is_none());

    within(node.raft().move_partition(1, &[holder(&one).raft().id()])).await.expect("moves");
    within(record.changed()).await;
    assert_eq!((replicas(node), feed.future_trigger_count(), feed.topics().len()), (vec![0], 0, 0));
    expect(&mut events, v1::WatchEventKind::Changed, schedule(&one, "again", "mail", [1]).await).await;
    assert_eq!(http.get(&format!("{BASE}/topics/mail")).await.json["counts"]["scheduled"], "10");
    let metrics = page(one.server.addresses().admin, "/metrics").await;
    let counts: Vec<&str> = metrics.lines().filter(|line| line.starts_with("bosingak_topic_triggers{")).collect();
    assert!(!counts.is_empty() && counts.iter().all(|line| line.contains("partition=\"0\"")), "{counts:?}");
    one.stop().await;
}
