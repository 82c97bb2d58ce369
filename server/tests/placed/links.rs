//! Linked triggers continue after a restore into more partitions.

use std::collections::BTreeMap;

use node::config::Config;
use node::time::clock::Clock;
use proto::v1;
use scheduler::machine::FEATURE_LEVEL;
use serde_json::json;
use server::restore::Options;

use super::backup::{restored, take_with};
use super::connect;
use crate::links::schedule_all;
use crate::support::{One, outcome, poll_request, until, within};

/// The number of triggers that have not ended in the backup.
const UNFINISHED: usize = 100 * 10 + 100 * 3 + 500 + 1;

#[tokio::test(flavor = "multi_thread")]
async fn keys_chains_and_a_parent_continue_in_sixteen_partitions() {
    let (dir, new_dir) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let backup = dir.path().join("backup");
    let old = One::single(tempfile::tempdir().expect("a directory"), Clock::real(), |it| it.partition_count = 4).await;
    until(async || old.partitions().iter().all(|it| it.feature_level_for_writes() == FEATURE_LEVEL).then_some(()))
        .await;
    let keyed = |key, at| json!({ "id": format!("{{key{key}}}-{at}"), "concurrency": { "key": format!("key{key}") } });
    schedule_all(&old.channel, (0..10).flat_map(|at| (0..100).map(move |key| keyed(key, at)))).await;
    let step = |chain, at: u32| match at {
        0 => json!({ "id": format!("{{chain{chain}}}-0"), "when": { "after": "0s" } }),
        _ => json!({ "id": format!("{{chain{chain}}}-{at}"), "dependsOn": [format!("{{chain{chain}}}-{}", at - 1)] }),
    };
    schedule_all(&old.channel, (0..3).flat_map(|at| (0..100).map(move |chain| step(chain, at)))).await;
    schedule_all(&old.channel, [json!({ "id": "report", "children": {} })]).await;
    for topic in ["early", "t"] {
        let child = |at| json!({ "id": format!("{{report}}-{topic}-{at}"), "topic": topic, "parent": "report" });
        schedule_all(&old.channel, (0..500).map(child)).await;
    }
    let client = connect(&old).await;
    client.send(v1::CloseChildrenRequest { id: "report".into(), ..Default::default() }).await.expect("closed");
    work(&old, "early", 500).await;
    take_with(&client, &backup).await;
    let before = work(&old, "t", UNFINISHED).await;

    let as_new = |config: &mut Config| (config.cluster_name, config.partition_count) = ("restored".into(), 16);
    let mut config = Config { data_dir: new_dir.path().join("data"), ..old.server.node().config().clone() };
    as_new(&mut config);
    drop(client);
    old.stop().await;
    let options = Options { partitions: Some(16), ..Options::default() };
    restored(&[backup], &config, options, Clock::real().wall_time()).await.expect("restored");
    let report = server::verify::verify(&config.data_dir).expect("verified");
    assert!(report.is_intact_and_consistent(), "{}", report.text());

    let new = One::single(new_dir, Clock::real(), as_new).await;
    let client = connect(&new).await;
    client.send(v1::ResumeNamespaceRequest { namespace: "*".into() }).await.expect("resumed");
    let after = work(&new, "t", UNFINISHED).await;
    let keys = |all: &BTreeMap<_, v1::Delivery>| all.values().map(|it| it.idempotency_key.clone()).collect::<Vec<_>>();
    assert_eq!(keys(&after), keys(&before));
    let counts = v1::ChildCounts { closed: true, total: 1_000, completed: 1_000, ..Default::default() };
    assert_eq!(after["report"].child_counts, Some(counts));
    assert_eq!(after["{chain7}-2"].dependencies[0].output, "{chain7}-1");
    let completed = crate::support::all_pages(async |page_token| {
        let page =
            client.send(v1::ListRequest { page_token, page_size: 1_000, ..Default::default() }).await.expect("listed");
        (page.triggers, page.next_page_token)
    });
    let states: Vec<_> = completed.await.iter().map(v1::Trigger::state).collect();
    assert_eq!(states, [v1::TriggerState::Completed; 2_301]);
    drop(client);
    new.stop().await;
}

/// Completes this many triggers, and returns their deliveries by id. Each must arrive once, and only after the one
/// before it in its key or chain has been completed. The steps of a chain get their id as their output.
async fn work(one: &One, topic: &str, count: usize) -> BTreeMap<String, v1::Delivery> {
    let mut done = BTreeMap::new();
    while done.len() < count {
        let deliveries = until(async || {
            let polled = one.executor().poll(poll_request("worker", topic, 1_000, 1)).await.expect("polled");
            Some(polled.into_inner().deliveries).filter(|deliveries| !deliveries.is_empty())
        });
        let (deliveries, mut outcomes) = (deliveries.await, Vec::new());
        for delivery in &deliveries {
            let id = &delivery.id;
            if let Some((line, at)) = id.rsplit_once('-').filter(|(line, at)| line.ends_with('}') && *at != "0") {
                let earlier = format!("{line}-{}", at.parse::<u32>().expect("a number") - 1);
                assert!(done.contains_key(&earlier), "{id} came before the end of {earlier}");
            }
            let output = if id.starts_with("{chain") { id.clone().into() } else { Default::default() };
            let success = v1::Success { output, ..Default::default() };
            outcomes.push(outcome(delivery, v1::delivery_outcome::Outcome::Success(success)));
        }
        let request = v1::CompleteRequest { executor: "worker".into(), outcomes, ..Default::default() };
        within(one.executor().complete(request)).await.expect("completed");
        for delivery in deliveries {
            assert_eq!(done.insert(delivery.id.clone(), delivery), None);
        }
    }
    done
}
