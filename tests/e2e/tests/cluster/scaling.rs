//! Growing and shrinking a cluster that has three replicas of each partition, and replacing its nodes.

use std::cell::Cell;

use checkers::Options as Allowed;
use e2e::{PATIENCE, Scene, in_ms};
use harness::caller::Caller;
use harness::cluster::{Cluster, Options};
use harness::record::{self, Session};
use harness::worker::Act;
use harness::{binary, wait};

async fn three_zones(partitions: u32) -> Scene {
    let zones = ["a", "b", "c"].map(String::from).into();
    let options = Options { partitions, zones, threads: Some(1), ..Options::default() };
    Scene::with(options.with("cluster.replicas", "3")).await.unwrap()
}

/// Runs `bosingak cluster` against node 1, and checks its exit code and output.
async fn expect(cluster: &Cluster, line: &str, code: i32, words: &str) {
    let mut command = tokio::process::Command::new(binary::find("bosingak").unwrap());
    command.args(["--address", &cluster.node(1).endpoint(), "--timeout", "90s", "cluster"]).args(line.split(' '));
    let output = command.kill_on_drop(true).output().await.unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && text.contains(words), "{line}: {}\n{text}", output.status);
}

fn addresses(cluster: &Cluster, node: u64) -> String {
    format!("--endpoint {} --peer-endpoint {}", cluster.node(node).client, cluster.node(node).peers)
}

/// Waits until each of the nodes reports no problem, and that each of them votes in this many partitions.
async fn until_even(cluster: &Cluster, nodes: &[u64], share: usize) {
    for asked in nodes {
        let is_even = || async {
            let status = cluster.status(*asked).await.map_err(|status| status.to_string())?;
            let votes = |node: &u64| status.partitions.iter().filter(|it| it.voters.contains(node)).count();
            // The initial members keep the configuration with which they started the cluster.
            let is_expected = status.warnings.iter().all(|text| text.contains("has grown beyond cluster.members"));
            let is_sound = status.alarms.is_empty() && is_expected && status.nodes.len() == nodes.len();
            if is_sound && nodes.iter().all(|node| votes(node) == share) { Ok(()) } else { Err(format!("{status:?}")) }
        };
        wait::until("an even layout", PATIENCE, is_even).await.unwrap();
    }
}

#[tokio::test]
async fn a_cluster_under_load_grows_loses_a_zone_and_shrinks() {
    let mut scene = three_zones(4).await;
    let _worker = scene.worker("e1", "load", |_| Act::Succeed).await.unwrap();
    scene.schedule("kept", 100, in_ms(86_400_000)).await;
    let (cluster, done, sent) = (&mut scene.cluster, Cell::new(false), Cell::new(0));
    let load = async {
        let session = Session { caller: &scene.caller, recorder: &scene.recorder, client: 1_000 };
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(20));
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !done.get() {
            pace.tick().await;
            session.schedule(record::request(format!("load-{}", sent.get()), "load", in_ms(200))).await.unwrap();
            sent.set(sent.get() + 1);
        }
    };
    let operator = async {
        for _ in 0..3 {
            let new = cluster.start_joiner().await.unwrap();
            expect(cluster, &format!("add-node {new} {}", addresses(cluster, new)), 0, "votes in 0 partitions").await;
        }
        expect(cluster, "rebalance --plan", 0, "6 moves").await;
        expect(cluster, "rebalance --apply", 0, "balanced").await;
        until_even(cluster, &[1, 2, 3, 4, 5, 6], 2).await;
        expect(cluster, "rebalance --plan", 0, "0 moves").await;

        cluster.kill(3).unwrap();
        cluster.kill(6).unwrap();
        // The ids of the load cover every partition, so it stops if one is lost.
        let enough = sent.get() + 40;
        let continues = || async { if sent.get() >= enough { Ok(()) } else { Err(sent.get()) } };
        wait::until("calls without zone c", PATIENCE, continues).await.unwrap();
        cluster.ready().await.unwrap();
        expect(cluster, "rebalance --apply", 4, "node 3 does not respond").await;
        cluster.spawn(3).unwrap();
        cluster.spawn(6).unwrap();
        until_even(cluster, &[1, 2, 3, 4, 5, 6], 2).await;

        let with_member = |node, at| format!("replace-node {node} --with 3 --yes {}", addresses(cluster, at));
        expect(cluster, &with_member(6, 5), 2, "node 3 is the member at").await;
        expect(cluster, &with_member(6, 3), 0, "leaves the cluster with 5 nodes").await;
        cluster.kill(6).unwrap();
        for node in 4..=5 {
            expect(cluster, &format!("remove-node {node} --yes"), 0, "is removed").await;
            cluster.kill(node).unwrap();
        }
        until_even(cluster, &[1, 2, 3], 4).await;
        done.set(true);
    };
    tokio::join!(load, operator);
    let is_complete = |history: &checkers::History| record::unfinished(history) == 100;
    scene.until("completion of the load", PATIENCE, is_complete).await.unwrap();
    scene.verdict(&Allowed::default()).await;
}

#[tokio::test]
async fn a_node_that_lost_its_disk_and_a_dead_node_are_replaced() {
    let mut scene = three_zones(2).await;
    scene.schedule("kept", 20, in_ms(86_400_000)).await;
    let cluster = &mut scene.cluster;
    cluster.kill(3).unwrap();
    expect(cluster, "remove-node 3 --yes", 4, "replace-node").await;
    let too_few = format!("replace-node 3 --with 2 --yes {}", addresses(cluster, 2));
    expect(cluster, &too_few, 2, "expected the number of a new node").await;
    std::fs::remove_dir_all(cluster.node(3).data()).unwrap();
    let _empty = cluster.spawn_with(3, &cluster.config(3, "join = true")).unwrap();
    let is_empty = || async {
        let nodes = cluster.status(1).await.map_err(|status| status.to_string())?.nodes;
        if nodes[2].lost_data { Ok(()) } else { Err(format!("{nodes:?}")) }
    };
    wait::until("an empty node 3", PATIENCE, is_empty).await.unwrap();
    expect(cluster, &format!("replace-node 3 --yes {}", addresses(cluster, 3)), 0, "votes in 2 partitions").await;

    cluster.kill(2).unwrap();
    // The harness gives the zones in turn, so node 5 is in the zone of node 2.
    let unused = cluster.start_joiner().await.unwrap();
    cluster.kill(unused).unwrap();
    let new = cluster.start_joiner().await.unwrap();
    let replace = format!("replace-node 2 --with {new} --yes {}", addresses(cluster, new));
    expect(cluster, &replace, 0, "has replaced node 2, and votes in 2 partitions").await;
    let repeated = format!("node 2 is not a member; node {new} is a member already, and votes in 2 partitions");
    expect(cluster, &replace, 0, &repeated).await;
    let healthy = format!("replace-node 3 --yes {}", addresses(cluster, 3));
    expect(cluster, &healthy, 0, "node 3 is a member already").await;
    until_even(cluster, &[1, 3, new], 2).await;
    // Only the two replacements are left.
    cluster.kill(1).unwrap();
    scene.caller = Caller::new(&[3, new].map(|node| cluster.node(node).endpoint())).unwrap();
    scene.verdict(&Allowed::default()).await;
}
