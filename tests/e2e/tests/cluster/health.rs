//! Cluster-wide status, and the operator's control of leaders: drains and pins.

use std::collections::BTreeMap;

use e2e::cli::{self, expect};
use e2e::{PATIENCE, Scene};
use harness::wait;

async fn until_succeeds(scene: &Scene, line: &str) {
    let succeeds = || async {
        let printed = cli::bosingak(scene, &line.split(' ').collect::<Vec<_>>()).await;
        if printed.code == 0 { Ok(()) } else { Err(printed.text()) }
    };
    wait::until(line, PATIENCE, succeeds).await.unwrap();
}

/// Waits until each of the nodes has an alarm with these words.
async fn until_alarm(scene: &Scene, nodes: &[u64], words: &str) {
    for node in nodes {
        let has_alarm = || async {
            let alarms = scene.cluster.status(*node).await.map_err(|status| status.to_string())?.alarms;
            if alarms.iter().any(|it| it.contains(words)) { Ok(()) } else { Err(format!("node {node}: {alarms:?}")) }
        };
        wait::until(words, PATIENCE, has_alarm).await.unwrap();
    }
}

async fn until_leaders(scene: &Scene, holds: impl Fn(&BTreeMap<u32, u64>) -> bool) {
    let check = || async {
        let leaders = scene.cluster.agreed().await?;
        if holds(&leaders) { Ok(()) } else { Err(format!("{leaders:?}")) }
    };
    wait::until("the expected leaders", PATIENCE, check).await.unwrap();
}

#[tokio::test]
async fn every_node_reports_a_full_disk_and_a_wrong_clock_and_that_node_leads_nothing() {
    let mut scene = Scene::three().await.unwrap();
    for (setting, alarm, reason) in [
        (("storage.free_space_min", "\"1024GiB\""), "node 3: writes are refused", "disk is nearly full"),
        (("clock.behind", "\"300d\""), "the clock of node 3 is 300 days behind", "clock is wrong"),
    ] {
        scene.cluster.kill(3).unwrap();
        scene.cluster.spawn_set(3, &[setting]).unwrap();
        until_alarm(&scene, &[1, 2, 3], alarm).await;
        until_leaders(&scene, |leaders| leaders.values().all(|node| *node != 3)).await;
        expect(&scene, "cluster status", 5, &[alarm]).await;
        expect(&scene, "cluster transfer-leader 2 --to 3", 4, &[reason]).await;
    }
    scene.cluster.kill(3).unwrap();
    scene.cluster.spawn(3).unwrap();
    until_succeeds(&scene, "cluster status").await;
}

/// The runbook DiskFull drains a node when no other one wants to lead.
#[tokio::test]
async fn a_node_can_be_drained_while_all_disks_are_full() {
    let mut scene = Scene::three().await.unwrap();
    for node in 1..=3 {
        scene.cluster.kill(node).unwrap();
        scene.cluster.spawn_set(node, &[("storage.free_space_min", "\"1024GiB\"")]).unwrap();
    }
    for node in 1..=3 {
        until_alarm(&scene, &[node], &format!("node {node}: writes are refused")).await;
    }
    let leader = wait::until("leaders", PATIENCE, || scene.cluster.agreed()).await.unwrap()[&0];
    until_succeeds(&scene, &format!("cluster drain {leader} --timeout 20s")).await;
    until_leaders(&scene, |leaders| leaders.values().all(|node| *node != leader)).await;
}

#[tokio::test]
async fn an_alarm_is_logged_once_when_it_starts_and_once_when_it_ends() {
    let mut scene = Scene::three().await.unwrap();
    scene.cluster.kill(2).unwrap();
    scene.cluster.kill(3).unwrap();
    scene.cluster.spawn_set(3, &[("storage.free_space_min", "\"1024GiB\"")]).unwrap();
    // The first has the number of free bytes, which keeps changing.
    let lines = [
        "alarm: node 3: writes are refused",
        "alarm: node 2 is unreachable",
        "an alarm has ended: node 2 is unreachable",
    ];
    let log = |scene: &Scene| std::fs::read_to_string(scene.cluster.node(3).directory.join("log")).unwrap();
    let until_logged = async |scene: &Scene, line: &str| {
        let is_logged = || async { if log(scene).contains(line) { Ok(()) } else { Err(log(scene)) } };
        wait::until(line, PATIENCE, is_logged).await.unwrap();
    };
    until_logged(&scene, lines[1]).await;
    scene.cluster.spawn(2).unwrap();
    until_logged(&scene, lines[2]).await;
    let log = log(&scene);
    assert_eq!(lines.map(|line| log.matches(line).count()), [1; 3], "{log}");
}

#[tokio::test]
async fn a_member_without_data_is_an_alarm_and_the_named_command_repairs_it() {
    let mut scene = Scene::three().await.unwrap();
    scene.cluster.kill(3).unwrap();
    std::fs::remove_dir_all(scene.cluster.node(3).data()).unwrap();
    let _empty = scene.cluster.spawn_with(3, &scene.cluster.config(3, "join = true")).unwrap();
    until_alarm(&scene, &[1, 2], "node 3 cannot vote: it has no data of partitions 0, 1, 2, 3").await;
    until_alarm(&scene, &[3], "member of no partition").await;
    let partition = scene.cluster.status(3).await.unwrap().partitions.remove(0);
    assert!(["scheduled", "in_flight", "lag"].iter().all(|it| partition.unknown.contains(&(*it).to_owned())));

    let node = scene.cluster.node(3);
    let add = format!("cluster add-node 3 --endpoint {} --peer-endpoint {}", node.client, node.peers);
    expect(&scene, &add, 4, &["has no data", "replace-node 3 --endpoint"]).await;
    expect(&scene, "cluster drain 1", 4, &["would lose the majority", "node 3 cannot vote", "--force"]).await;
    let replace = format!("{} --yes", add.replace("add-node", "replace-node"));
    for line in [&replace, "cluster status", &add] {
        until_succeeds(&scene, line).await;
    }
}

#[tokio::test]
async fn a_hanging_node_blocks_a_drain_but_not_the_status() {
    let mut scene = Scene::three().await.unwrap();
    scene.cluster.pause(3).unwrap();
    let alarms = scene.cluster.status(1).await.unwrap().alarms;
    assert!(alarms.iter().any(|alarm| alarm.starts_with("node 3 ")), "{alarms:?}");
    expect(&scene, "cluster drain 2", 4, &["would lose the majority"]).await;
    assert!(!scene.cluster.status(2).await.unwrap().nodes[1].draining);
    until_succeeds(&scene, "cluster drain 2 --force").await;
    scene.cluster.resume(3).unwrap();
}

#[tokio::test]
async fn commands_report_a_frozen_or_dead_node_as_unreachable() {
    let mut scene = Scene::three().await.unwrap();
    until_leaders(&scene, |leaders| leaders[&0] == 1).await;
    scene.cluster.pause(3).unwrap();
    // The command line must not start with the frozen node.
    let (binary, address) = (harness::binary::find("bosingak").unwrap(), scene.cluster.node(1).endpoint());
    let is_rejected = async |line: &str| {
        let mut command = tokio::process::Command::new(&binary);
        command.args(["--address", &address, "--timeout", "20s", "cluster"]).args(line.split(' '));
        let output = command.output().await.unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(4) && text.contains("node 3 is unreachable"), "{line}: {text}");
    };
    is_rejected("transfer-leader 0 --to 3").await;
    is_rejected("drain 3").await;
    scene.cluster.kill(3).unwrap();
    is_rejected("drain 3 --force").await;
    is_rejected("undrain 3").await;
}

#[tokio::test]
async fn the_first_status_after_the_loss_of_the_majority_shows_the_dead_nodes() {
    let mut scene = Scene::three().await.unwrap();
    scene.cluster.kill(2).unwrap();
    scene.cluster.kill(3).unwrap();
    let status = scene.cluster.status(1).await.unwrap();
    assert_eq!(status.nodes.iter().map(|node| node.reachable).collect::<Vec<_>>(), [true, false, false]);
    assert!(status.alarms.contains(&"node 2 is unreachable from node 1".to_owned()), "{:?}", status.alarms);
}

#[tokio::test]
async fn a_pin_leaves_no_node_without_leaders() {
    let scene = Scene::three().await.unwrap();
    until_succeeds(&scene, "cluster transfer-leader 1 --to 3").await;
    until_leaders(&scene, |leaders| leaders.values().eq(&[1, 3, 3, 2])).await;
}

#[tokio::test]
async fn an_executor_is_listed_with_a_topic_that_has_no_triggers_yet() {
    let scene = Scene::three().await.unwrap();
    let _executor = tokio::process::Command::new(harness::binary::find("bosingak").unwrap())
        .args(["--address", &scene.cluster.endpoints().join(",")])
        .args(["executor", "run", "--topic", "unused", "--exec", "true"])
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let is_listed = || async {
        let list = cli::bosingak(&scene, &["executor", "list"]).await.out;
        if list.contains("unused") { Ok(()) } else { Err(list) }
    };
    wait::until("the topic in the list of executors", PATIENCE, is_listed).await.unwrap();
}

#[tokio::test]
async fn drains_and_pins_survive_a_restart_of_all_nodes() {
    let mut scene = Scene::three().await.unwrap();
    // The balancer alone would choose node 1 for partitions 0 and 3, node 2 for 1, and node 3 for 2.
    until_succeeds(&scene, "cluster transfer-leader 0 --to 3").await;
    until_succeeds(&scene, "cluster drain 2").await;
    expect(&scene, "cluster transfer-leader 1 --to 2", 4, &["it is drained"]).await;
    scene.cluster.kill_all().unwrap();
    for node in 1..=3 {
        scene.cluster.spawn(node).unwrap();
    }
    until_leaders(&scene, |leaders| leaders[&0] == 3 && leaders.values().all(|node| *node != 2)).await;
    until_succeeds(&scene, "cluster status").await;
    expect(&scene, "cluster status", 0, &["3 (pinned)", "DRAINING", "undrain 2"]).await;

    // The last node cannot be drained by accident, and a pin outlasts the drain of its node.
    until_succeeds(&scene, "cluster drain 3").await;
    expect(&scene, "cluster drain 1", 4, &["all other nodes are drained"]).await;
    until_succeeds(&scene, "cluster undrain 2").await;
    until_succeeds(&scene, "cluster undrain 3").await;
    until_leaders(&scene, |leaders| leaders[&0] == 3 && leaders[&1] == 2).await;
    expect(&scene, "cluster unpin-leader 0", 0, &["no longer pinned to node 3"]).await;
    until_leaders(&scene, |leaders| leaders[&0] == 1).await;
}
