//! The history of triggers, and the list of those that run.

use std::time::Duration;

use proto::v1;
use proto::v1::delivery_outcome::Outcome;
use proto::v1::topic_service_client::TopicServiceClient;
use serde_json::json;

use super::support::column;
use crate::support::{after, outcome, until};
use crate::world::World;

const TRIGGERS: &str = "/v1/namespaces/default/triggers";

#[tokio::test(flavor = "multi_thread")]
async fn a_job_keeps_what_its_topic_selects_and_shows_it_only_on_request() {
    let (world, http) = World::without_executors(|config| config.partition_count = 4).await.with_http().await;
    let set_level = async |level: Option<v1::HistoryLevel>| {
        let limits = Some(v1::TopicLimits { history: level.map(i32::from), ..Default::default() });
        let request = v1::UpdateTopicRequest { name: "mail".into(), limits, ..Default::default() };
        until(async || TopicServiceClient::new(world.one.channel.clone()).update_topic(request.clone()).await.ok())
            .await;
    };
    let get = async |rest: &str| http.get(&format!("{TRIGGERS}{rest}")).await.json;
    set_level(Some(v1::HistoryLevel::Full)).await;
    set_level(None).await;
    let mut work = world.one.work("worker", "mail").await;
    world.one.scheduler().schedule(after("waiting", "other", Duration::ZERO)).await.unwrap();
    let labels = [("customer".to_owned(), "42".to_owned())].into();
    let job = v1::ScheduleRequest { labels, payload: "hi!".into(), ..after("job", "mail", Duration::ZERO) };
    let receipt = world.one.scheduler().schedule(job).await.unwrap().into_inner().receipt.unwrap();
    let work = &mut work[receipt.partition as usize];

    let delivery = work.deliveries().await.remove(0);
    let running = get("?running=true&withTotal=true").await;
    assert_eq!(column(&running["triggers"], "id"), ["job"]);
    assert_eq!(running["triggers"][0]["history"]["running"]["executor"], "worker");
    assert_eq!(running["total"]["count"], "1");
    assert_eq!(get("?running=true&topic=other").await["triggers"], json!([]));

    let failure = v1::Failure { error: "mailbox full".into(), ..Default::default() };
    work.report(vec![outcome(&delivery, Outcome::Fail(failure))]).await;
    work.results().await;
    http.post("/v1/namespaces/default/dead-letters/job/requeue", json!({})).await;
    let delivery = work.deliveries().await.remove(0);
    work.report(vec![outcome(&delivery, Outcome::Success(Default::default()))]).await;
    work.results().await;

    let plain = world.one.get("job").await;
    assert!(plain.labels.is_empty() && plain.payload.is_empty() && plain.history.is_none(), "{plain:?}");
    assert_eq!(get("?label=customer=42&state=scheduled&state=fired").await["triggers"], json!([]));
    assert_eq!(get("?label=customer=42").await["triggers"][0]["labels"]["customer"], "42");
    for query in ["", "order=time", "state=completed", "withHistory=true", "withHistory=true&order=time_descending"] {
        let page = get(&format!("?label=customer=42&{query}")).await;
        assert_eq!(column(&page["triggers"], "id"), ["job"], "{query}");
        assert_eq!(page["coverage"]["gaps"], json!([]), "{query}");
    }
    let full = get("/job?withHistory=true").await;
    assert_eq!(column(&full["history"]["failures"], "error"), ["mailbox full"]);
    assert_eq!(full["payload"], "aGkh");

    set_level(Some(v1::HistoryLevel::Labels)).await;
    let reduced = get("/job?withHistory=true").await;
    assert_eq!(reduced["labels"]["customer"], "42");
    assert_eq!(reduced["payload"], "");
    set_level(Some(v1::HistoryLevel::None)).await;
    let page = get("?label=customer=42&state=completed").await;
    assert_eq!(page["triggers"], json!([]));
    assert_eq!(column(&page["coverage"]["gaps"], "topic"), ["mail"]);
    assert_eq!(get("?label=customer=42").await["coverage"], page["coverage"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_callers_own_label_named_parent_finds_ended_triggers() {
    let (world, http) = World::without_executors(|config| config.partition_count = 4).await.with_http().await;
    let labels = [("parent".to_owned(), "kim".to_owned())].into();
    let job = v1::ScheduleRequest { labels, ..after("notice", "mail", Duration::from_secs(60)) };
    until(async || world.one.scheduler().schedule(job.clone()).await.ok()).await;
    http.post(&format!("{TRIGGERS}/notice/cancel"), json!({})).await;

    let assert_found = async || {
        for state in ["", "&state=cancelled"] {
            let page = http.get(&format!("{TRIGGERS}?label=parent=kim{state}")).await.json;
            assert_eq!(column(&page["triggers"], "id"), ["notice"], "{state}");
        }
    };
    assert_found().await;

    // A job that has this id, but is not a parent, makes no difference.
    until(async || world.one.scheduler().schedule(after("kim", "mail", Duration::from_secs(60))).await.ok()).await;
    assert_found().await;
}
