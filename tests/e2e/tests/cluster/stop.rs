//! An operator stops wrong work with the CLI: pauses, bulk changes and `trigger explain`. The cases share a cluster.
//! Another test stops the nodes themselves.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use e2e::cli::{self, expect};
use e2e::{PATIENCE, Scene, in_ms};
use harness::cluster::Options;
use harness::worker::{Act, Setup, Worker};
use harness::{caller, record, wait};
use proto::v1;
use serde_json::Value;

use crate::setup::Shell;

async fn json(scene: &Scene, line: &str) -> Value {
    cli::json(scene, &line.split(' ').collect::<Vec<_>>()).await
}

async fn until_printed(scene: &Scene, line: &str, words: &str) {
    wait::until(words, PATIENCE, || async {
        let printed = cli::bosingak(scene, &line.split(' ').collect::<Vec<_>>()).await;
        if printed.out.contains(words) { Ok(()) } else { Err(printed.text()) }
    })
    .await
    .unwrap();
}

fn number(value: &Value) -> u64 {
    value.as_str().unwrap().parse().unwrap()
}

async fn schedule(scene: &Scene, topic: &str, numbers: std::ops::Range<i64>, due_ms: impl Fn(i64) -> i64) {
    let all: Vec<_> =
        numbers.map(|number| record::request(format!("{topic}-{number}"), topic, due_ms(number))).collect();
    for items in all.chunks(1_000) {
        let call = |channel| async move {
            caller::scheduler(channel).batch_schedule(v1::BatchScheduleRequest { items: items.to_vec() }).await
        };
        wait::until("a batch", PATIENCE, || async {
            let mut results = scene.caller.call(call).await.unwrap().results.into_iter().map(|item| item.result);
            results.find(|result| !matches!(result, Some(v1::batch_schedule_result::Result::Ok(_)))).map_or(Ok(()), Err)
        })
        .await
        .unwrap();
    }
}

fn delivered(scene: &Scene) -> BTreeSet<String> {
    scene.recorder.look(|history| history.deliveries.iter().map(|one| one.trigger.id.to_string()).collect())
}

#[tokio::test]
async fn an_operator_stops_wrong_work() {
    let mut scene = Scene::with(Options::default().with("alerts.namespace", "\"default\"")).await.unwrap();
    until_printed(&scene, "topic update burst --target 1m", "TARGET").await;
    a_burst_is_paused_and_skipped(&scene).await;
    only_what_was_previewed_is_changed_and_only_once(&mut scene).await;
    pauses_survive_a_restart_and_work_on_a_full_disk(&mut scene).await;
}

/// Fails if a node stops a Raft core while its peers, or its own tasks, still call it.
#[tokio::test]
async fn a_node_that_is_stopped_under_load_logs_no_error() {
    let mut scene = Scene::with(Options::default().with("shutdown.grace", "\"2s\"")).await.unwrap();
    let _worker = scene.worker("e1", "steady", |_| Act::Succeed).await.unwrap();
    let start = in_ms(0);
    schedule(&scene, "steady", 0..1_000, |number| start + number * 5).await;
    scene.until("a completion", PATIENCE, |history| !history.completions.is_empty()).await.unwrap();
    // The first node transfers its partitions, the second one takes the majority with it, and the last one has none.
    for node in scene.cluster.ids() {
        scene.cluster.terminate(node).unwrap();
        let log = std::fs::read_to_string(scene.cluster.node(node).directory.join("log")).unwrap();
        assert!(log.contains("stopped") && !log.contains("ERROR"), "node {node}:\n{log}");
    }
}

async fn a_burst_is_paused_and_skipped(scene: &Scene) {
    // Each partition keeps more triggers than the 500 of one page of a bulk change.
    schedule(scene, "burst", 0..3_000, |_| in_ms(0) / 1_000 * 1_000).await;
    // A new leader reports its executors as unknown at first.
    until_printed(scene, "cluster status", "problem: default/burst: ").await;
    let status = e2e::cli::bosingak(scene, &["cluster", "status"]).await.out;
    for words in ["problem: default/burst: ", "no executor", "executor run --topic burst"] {
        let lines = status.lines().filter(|line| line.contains("burst") && line.contains(words));
        assert_eq!(lines.count(), 1, "{words}: {status}");
    }
    expect(scene, "cluster status -o json", 0, &["default/burst: 3000 due, and no executor"]).await;
    expect(scene, "trigger explain burst-7", 0, &["has been due since", "no executor is connected"]).await;
    // The executor completes 500 triggers and holds the rest, so the burst is partly done at the pause on any machine.
    let seen = AtomicU64::new(0);
    let script = Arc::new(
        move |_: &v1::Delivery| if seen.fetch_add(1, Ordering::Relaxed) < 500 { Act::Succeed } else { Act::Hold },
    );
    json(scene, "topic update burst --lease 10m").await;
    let worker = Worker::start(Setup { max_in_flight: 25, ..scene.setup("e1", "burst", script) }).await.unwrap();
    scene
        .until("500 completions", PATIENCE, |history| {
            history.completions.len() >= 500 && history.deliveries.len() > 500
        })
        .await
        .unwrap();
    expect(scene, "bulk skip --topic burst --yes", 4, &["WRONG_STATE", "topic pause burst"]).await;

    let outstanding = number(&json(scene, "topic pause burst --reason wrong").await["outstanding"]);
    assert!(outstanding > 0);
    // Without the pause, this executor would get the remaining triggers.
    let _idle = scene.worker("e2", "burst", |_| Act::Succeed).await.unwrap();
    expect(scene, "trigger explain burst-2999", 0, &["is paused since", ": wrong", "topic resume burst"]).await;
    let skipped = json(scene, "bulk skip --topic burst --yes").await;
    assert_eq!((number(&skipped["changed"]), number(&skipped["outstanding"])), (2_500 - outstanding, outstanding));
    delivered(scene).iter().for_each(|id| worker.finish(id, Act::Succeed));
    assert_eq!(number(&json(scene, "topic pause burst --wait").await["outstanding"]), 0);
    let counts = &json(scene, "topic resume burst").await["counts"];
    let counts = ["completedTotal", "deadLettered", "fired"].map(|name| number(&counts[name]));
    assert_eq!(counts, [500 + outstanding, 2_500 - outstanding, 0]);
    assert_eq!(delivered(scene).len() as u64, 500 + outstanding);
    until_printed(scene, "trigger list --topic operator.alert -o json", "burst is a dead letter").await;
}

async fn only_what_was_previewed_is_changed_and_only_once(scene: &mut Scene) {
    let start = in_ms(86_400_000) / 1_000 * 1_000;
    let at = |ms| jiff::Timestamp::from_millisecond(start + ms).unwrap();
    // The last trigger is due exactly at the end of the window, which is exclusive.
    schedule(scene, "window", 0..1_001, |number| start + number * 300).await;
    let shift = format!("bulk shift +1m --due-from {} --due-to {}", at(0), at(300_000));
    let preview = json(scene, &format!("{shift} --dry-run")).await;
    assert_eq!((number(&preview["topics"]["window"]), &preview["first"][19]["id"]), (1_000, &"window-19".into()));
    schedule(scene, "later", 0..3, |_| start).await;
    let token = format!("--token {}", preview["token"].as_str().unwrap());
    expect(scene, &format!("bulk cancel --topic window {token}"), 2, &["the same filter and change"]).await;
    assert_eq!(number(&json(scene, &format!("{shift} {token}")).await["changed"]), 1_000);
    let leader = scene.cluster.busiest_leader().await.unwrap();
    scene.cluster.kill(leader).unwrap();
    assert_eq!(number(&json(scene, &format!("{shift} {token} --timeout 25s")).await["changed"]), 0);
    for (id, due) in [("window-0", 60_000), ("window-990", 357_000), ("window-1000", 300_000), ("later-0", 0)] {
        assert_eq!(json(scene, &format!("trigger get {id}")).await["due"], at(due).to_string(), "{id}");
    }
    let token = json(scene, "bulk cancel --topic later --dry-run").await["token"].as_str().unwrap().to_owned();
    schedule(scene, "later", 3..5, |_| start).await;
    json(scene, "topic pause window").await;
    expect(scene, &format!("bulk cancel --topic later --token {token}"), 0, &["3 cancelled"]).await;
}

async fn pauses_survive_a_restart_and_work_on_a_full_disk(scene: &mut Scene) {
    let pause = json(scene, "namespace pause * --reason outage").await["pause"].clone();
    schedule(scene, "new", 0..1, |_| in_ms(0)).await;
    let alerts = scene.worker("e3", "operator.alert", |_| Act::Succeed).await.unwrap();
    expect(scene, "alert test", 0, &["delivered by e3"]).await;
    drop(alerts);
    scene.cluster.kill_all().unwrap();
    for node in 1..=3 {
        scene.cluster.spawn_set(node, &[("storage.free_space_min", "\"1024GiB\"")]).unwrap();
    }
    scene.cluster.ready().await.unwrap();
    assert_eq!(json(scene, "namespace list").await["namespaces"][0]["pause"], pause);
    assert_eq!(json(scene, "trigger get new-0").await["state"], "TRIGGER_STATE_SCHEDULED");
    until_printed(scene, "cluster status", "1 due, paused with all namespaces").await;
    until_printed(scene, "cluster status", "writes are refused").await;
    expect(scene, "topic pause later --timeout 20s", 0, &["PAUSED"]).await;
    json(scene, "namespace resume *").await;
    assert_eq!(json(scene, "trigger get new-0").await["state"], "TRIGGER_STATE_FIRED");
    assert_eq!(json(scene, "topic get window").await["paused"], true);
}

/// A leader that was frozen with its followers keeps its term. Fails if it fires before it learns of the pause.
#[tokio::test]
async fn a_partition_that_was_frozen_during_a_pause_fires_nothing() {
    let options = Options { nodes: 4, partitions: 2, ..Options::default() }.with("cluster.replicas", "2");
    let mut scene = Scene::with(options.with("canary.interval", "'1s'")).await.unwrap();
    let partitions = async |scene: &Scene, node: u64| scene.cluster.status(node).await.unwrap().partitions;
    let is_placed = || async {
        let all = partitions(&scene, 1).await;
        if all.iter().all(|it| it.voters.len() == 2) { Ok(all) } else { Err(()) }
    };
    let all = wait::until("two voters in each partition", PATIENCE, is_placed).await.unwrap();
    let (awake, frozen) = (all[0].voters[0], all[1].voters.clone());
    let due_ms = in_ms(10_000);
    schedule(&scene, "mail", 0..20, |_| due_ms).await;
    frozen.iter().for_each(|node| scene.cluster.pause(*node).unwrap());
    // A freeze is noticed from 6 s on.
    let thaw_ms = in_ms(7_000).max(due_ms);
    let pause = format!("bosingak --address {} topic pause mail", scene.cluster.node(awake).client);
    Shell(scene.cluster.root()).run(&pause, 5, &["did not confirm"]).await;

    let has_passed = async |scene: &Scene, partition: usize| {
        let time = partitions(scene, awake).await[partition].watermark.unwrap_or_default();
        if time.seconds * 1_000 > thaw_ms { Ok(()) } else { Err(time) }
    };
    wait::until("the due time", PATIENCE, || has_passed(&scene, 0)).await.unwrap();
    frozen.iter().for_each(|node| scene.cluster.resume(*node).unwrap());
    wait::until("the due time in the frozen partition", PATIENCE, || has_passed(&scene, 1)).await.unwrap();
    let counts = || async {
        let topic = json(&scene, "topic get mail").await;
        if topic["unconfirmed"].as_array().is_none_or(Vec::is_empty) { Ok(topic["counts"].clone()) } else { Err(topic) }
    };
    assert_eq!(number(&wait::until("all counts", PATIENCE, counts).await.unwrap()["scheduled"]), 20);
}
