//! The counts of a campaign stay exact through a backup and a restore into more partitions.

use node::config::Config;
use node::time::clock::Clock;
use proto::v1;
use proto::v1::delivery_outcome::Outcome;
use scheduler::machine::FEATURE_LEVEL;
use serde_json::json;
use server::restore::Options;

use super::backup::{restored, take_with};
use super::connect;
use crate::links::schedule_all;
use crate::support::{One, outcome, poll_request, until, within};

#[tokio::test(flavor = "multi_thread")]
async fn a_campaign_continues_in_more_partitions() {
    let (dir, new_dir) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let backup = dir.path().join("backup");
    let old = One::single(tempfile::tempdir().expect("a directory"), Clock::real(), |it| it.partition_count = 2).await;
    until(async || old.partitions().iter().all(|it| it.feature_level_for_writes() == FEATURE_LEVEL).then_some(()))
        .await;
    let (labels, when) = (json!({ "campaign": "spring" }), json!({ "after": "0s" }));
    let member = |at| json!({ "id": format!("m{at}"), "topic": "mail", "labels": labels, "when": when });
    schedule_all(&old.channel, (0..100).map(member)).await;
    work(&old, 30, Outcome::Success(v1::Success::default())).await;
    work(&old, 5, Outcome::Fail(v1::Failure { error: "no".into(), ..Default::default() })).await;
    let before = campaign(&old).await;
    assert_eq!((before.waiting, before.completed, before.failed), (65, 30, 5));
    take_with(&connect(&old).await, &backup).await;

    let as_new = |config: &mut Config| (config.cluster_name, config.partition_count) = ("restored".into(), 8);
    let mut config = Config { data_dir: new_dir.path().join("data"), ..old.server.node().config().clone() };
    as_new(&mut config);
    old.stop().await;
    let options = Options { partitions: Some(8), ..Options::default() };
    restored(&[backup], &config, options, Clock::real().wall_time()).await.expect("restored");
    let report = server::verify::verify(&config.data_dir).expect("verified");
    assert!(report.is_intact_and_consistent(), "{}", report.text());

    let new = One::single(new_dir, Clock::real(), as_new).await;
    assert_eq!(campaign(&new).await, before);
    connect(&new).await.send(v1::ResumeNamespaceRequest { namespace: "*".into() }).await.expect("resumed");
    work(&new, 65, Outcome::Success(v1::Success::default())).await;
    assert_eq!(campaign(&new).await, v1::Campaign { waiting: 0, completed: 95, ..before });
    new.stop().await;
}

async fn campaign(one: &One) -> v1::Campaign {
    let client = connect(one).await;
    until(async || client.send(v1::ListCampaignsRequest::default()).await.ok()?.campaigns.pop()).await
}

async fn work(one: &One, mut count: u32, result: Outcome) {
    while count > 0 {
        let deliveries = until(async || {
            let polled = one.executor().poll(poll_request("worker", "mail", count, 1)).await.expect("polled");
            Some(polled.into_inner().deliveries).filter(|deliveries| !deliveries.is_empty())
        });
        let outcomes: Vec<_> = deliveries.await.iter().map(|delivery| outcome(delivery, result.clone())).collect();
        count -= outcomes.len() as u32;
        let request = v1::CompleteRequest { executor: "worker".into(), outcomes, ..Default::default() };
        within(one.executor().complete(request)).await.expect("completed");
    }
}
