//! The limits on the topics of a key, their warnings, and the deletion of topics.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use node::peers::topic_allowance::{ACTIVE_TOPICS_MAX, TOTAL_TOPICS_MAX};
use proto::v1::BatchScheduleRequest;
use proto::v1::batch_schedule_result::Result as Item;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use scheduler::machine::TOPICS_PER_NAMESPACE_MAX;
use serde_json::Value::Null;
use serde_json::{Value, json};

use super::{Guarded, by};
use crate::http::support::trigger;
use crate::support::{after, until, within};

#[tokio::test(flavor = "multi_thread")]
async fn a_key_gets_a_share_of_the_topics_and_an_operator_frees_them() {
    let nodes = Guarded::start(3, &[]).await;
    a_key_keeps_to_its_share(&nodes).await;
    a_topic_in_use_is_kept(&nodes).await;
    settings_go_with_their_topic(&nodes).await;
    a_full_namespace_can_pause_and_limit_its_topics(&nodes).await;
    nodes.cluster.shutdown().await;
}

/// Schedules a topic per trigger through all nodes at once. Returns the accepted ids, which are also their topics.
async fn flood(nodes: &Guarded, round: u32) -> BTreeSet<String> {
    let batch = async |node| {
        let item = |number| {
            let name = format!("campaign.{round}-{node}-{number}");
            proto::v1::ScheduleRequest { namespace: "shop".into(), ..after(&name, &name, Duration::from_secs(3_600)) }
        };
        let request = by("campaigns.s", BatchScheduleRequest { items: (0..100).map(item).collect() });
        within(SchedulerServiceClient::new(nodes.channel(node)).batch_schedule(request)).await.expect("answered")
    };
    let results = join_all([0, 1, 2].map(batch)).await.into_iter().flat_map(|answer| answer.into_inner().results);
    results.filter_map(|it| if let Some(Item::Ok(accepted)) = it.result { Some(accepted.id) } else { None }).collect()
}

async fn cancel(nodes: &Guarded, ids: &BTreeSet<String>) {
    let items: Value = ids.iter().map(|id| json!({ "id": id })).collect();
    nodes.ok("app.s", "POST batch/cancel", json!({ "items": items })).await;
}

/// Waits until the status of every node has this warning.
async fn warned(nodes: &Guarded, text: &str) {
    for node in 0..3 {
        let status = async || nodes.call(node, "root.s", "GET /v1/cluster", Null).await.json["warnings"].to_string();
        until(async || status().await.contains(text).then_some(())).await;
    }
}

async fn a_key_keeps_to_its_share(nodes: &Guarded) {
    let first = flood(nodes, 1).await;
    assert_eq!(first.len(), ACTIVE_TOPICS_MAX);
    warned(
        nodes,
        "campaigns has 128 topics with triggers that have not ended (limit 128); see `bosingak topic list -n shop`",
    )
    .await;
    let refused = nodes.call(1, "campaigns.s", "POST triggers", trigger("new", "campaign.new")).await;
    assert_eq!(refused.reason(), (409, "TOO_MANY_TOPICS"));
    assert!(refused.json["detail"].to_string().contains("Use an existing topic, or cancel"), "{}", refused.json);

    // The topic has one trigger, so two of the partitions lack it.
    let ids: BTreeSet<String> = (0..12).map(|number| format!("more-{number}")).collect();
    let existing = first.first().expect("a topic");
    let items: Value = ids.iter().map(|id| trigger(id, existing)).chain([trigger("new", "campaign.new")]).collect();
    let results = nodes.ok("campaigns.s", "POST batch/schedule", json!({ "items": items })).await["results"].take();
    assert!((0..12).all(|place| results[place]["response"].is_object()), "{results}");
    assert_eq!(results[12]["problem"]["reason"], "TOO_MANY_TOPICS");
    nodes.ok("app.s", "POST triggers", trigger("service", "mail")).await;

    cancel(nodes, &(&first | &ids)).await;
    warned(nodes, "campaigns has 128 topics with waiting").await;
    let second = flood(nodes, 2).await;
    assert_eq!(second.len(), TOTAL_TOPICS_MAX - ACTIVE_TOPICS_MAX);
    warned(nodes, "campaigns has 128 topics with triggers").await;
    let refused = nodes.call(2, "campaigns.s", "POST triggers", trigger("new", "campaign.new")).await;
    assert!(refused.json["detail"].to_string().contains("bosingak topic delete"), "{}", refused.json);
    cancel(nodes, &second).await;
    warned(nodes, "campaigns has 256 topics").await;
    assert_eq!(nodes.call(2, "campaigns.s", "POST triggers", trigger("new", "campaign.new")).await.status, 409);

    let delete = format!("DELETE topics/{existing}");
    assert_eq!(nodes.call(1, "app.s", &delete, Null).await.status, 403);
    assert_eq!(nodes.call(1, "root.s", &delete, Null).await.json["deleted"], true);
    warned(nodes, "campaigns has 255 topics").await;
    nodes.ok("campaigns.s", "POST triggers", trigger("new", "campaign.new")).await;
    assert_eq!(nodes.ok("app.s", &format!("GET triggers/{existing}"), Null).await["topic"], existing.as_str());
}

async fn a_topic_in_use_is_kept(nodes: &Guarded) {
    nodes.ok("app.s", "PUT series/daily", json!({ "every": "24h", "trigger": { "topic": "mail" } })).await;
    let refused = nodes.call(2, "root.s", "DELETE topics/mail", Null).await;
    assert_eq!(refused.reason(), (409, "WRONG_STATE"));
    assert!(refused.json["detail"].to_string().contains("(1 scheduled, 1 series)"), "{}", refused.json);
    nodes.ok("app.s", "DELETE series/daily", Null).await;
    assert_eq!(nodes.call(2, "root.s", "DELETE topics/mail", Null).await.status, 409);
    cancel(nodes, &["service".to_owned()].into()).await;
}

async fn settings_go_with_their_topic(nodes: &Guarded) {
    nodes.ok("app.s", "PATCH topics/mail", json!({ "limits": { "maxConcurrency": 2 } })).await;
    nodes.ok("app.s", "POST topics/mail/pause", json!({})).await;
    assert_eq!(nodes.ok("root.s", "DELETE topics/mail", Null).await["deleted"], true);
    assert_ne!(nodes.ok("root.s", "DELETE topics/mail", Null).await["deleted"], true);
    assert_eq!(nodes.call(1, "app.s", "GET topics/mail", Null).await.status, 404);
    assert!(!nodes.ok("app.s", "GET topics", Null).await.to_string().contains("mail"));
    let metrics = async || nodes.ok("monitor.s", "GET /metrics", Null).await;
    until(async || (!metrics().await.as_str()?.contains("topic=\"mail\"")).then_some(())).await;

    let topic = nodes.ok("app.s", "PATCH topics/mail", json!({ "limits": { "ratePerSecond": 5 } })).await;
    assert_eq!(topic["version"], "4");
    for replica in nodes.cluster.servers().iter().flat_map(|server| server.node().led_replicas()) {
        let stored =
            replica.read_linearizable(|rows| scheduler::read::topic_by_name(rows, "shop", "mail")).await.expect("read");
        let settings = stored.filter(|topic| !topic.deleted).expect("a topic").settings;
        assert_eq!((settings.paused, settings.concurrency_total, settings.rate_per_second_total), (false, 0, 5));
    }
}

/// Partitions 0 and 1 are full, and have different topics.
async fn a_full_namespace_can_pause_and_limit_its_topics(nodes: &Guarded) {
    const FULL: &str = "/v1/namespaces/full";
    let node = nodes.cluster.servers()[0].node();
    for partition in 0..2 {
        let mut tags = (0..).map(|number| format!("{{tag-{number}}}"));
        let tag = tags.find(|tag| node.partition_of("full", tag).number() == partition).expect("a tag");
        let item = |number| trigger(&format!("{tag}-{number}"), &format!("p{partition}-{number}"));
        for items in Vec::from_iter((0..TOPICS_PER_NAMESPACE_MAX).map(item)).chunks(512) {
            nodes.ok("app.s", &format!("POST {FULL}/batch/schedule"), json!({ "items": items })).await;
        }
    }
    warned(nodes, "namespace full has 1024 topics").await;
    let limits = json!({ "limits": { "ratePerSecond": 5 } });
    nodes.ok("app.s", &format!("PATCH {FULL}/topics/p0-0"), limits.clone()).await;
    nodes.ok("app.s", &format!("POST {FULL}/topics/p1-0/pause"), json!({})).await;
    let refused = nodes.call(0, "app.s", &format!("PATCH {FULL}/topics/new"), limits).await;
    assert_eq!(refused.reason(), (409, "TOO_MANY_TOPICS"));
}
