//! Bootstrap with a replica count, the status of a node that has only some partitions, and the rules of a rebalance.

use std::time::Duration;

use client::Client;
use node::config::Config;
use node::time::clock::Clock;
use proto::admin::v1::{
    DrainNodeRequest, PlanRebalanceRequest, RebalanceRequest, RemoveNodeRequest, ReplicaHealth, StatusResponse,
    TransferLeaderRequest,
};
use proto::v1::{PauseTopicRequest, ResumeTopicRequest};
use server::dev::{Cluster, Options};
use server::start::Server;

use crate::support::{PATIENCE, after, bind_members, cluster, cluster_values, page, until, within};

fn client(cluster: &Cluster, node: usize) -> Client {
    let endpoint = format!("http://{}", cluster.servers()[node - 1].addresses().client);
    Client::builder().endpoints([endpoint]).timeout(PATIENCE).attempt_timeout(PATIENCE).connect_lazy().expect("valid")
}

/// Waits until the cluster has no alarm, and every partition has this many voters. The only warning must be the one
/// about fewer than three replicas.
async fn sound(client: &Client, voters: usize) -> StatusResponse {
    until(async || {
        let status = client.cluster_status().await.ok()?;
        let is_placed = status.partitions.iter().all(|partition| partition.voters.len() == voters);
        let is_warned = status.warnings.len() == usize::from(voters < 3)
            && status.warnings.iter().all(|text| text.starts_with(&format!("the replica count is {voters}")));
        (is_placed && status.alarms.is_empty() && is_warned).then_some(status)
    })
    .await
}

async fn rebalance(client: &Client, request: RebalanceRequest) {
    while !within(client.send(request)).await.expect("moves").moves.is_empty() {}
}

fn assert_rejected<T: std::fmt::Debug>(result: Result<T, client::Error>, words: &str) {
    let error = result.expect_err(words).to_string();
    assert!(error.contains(words), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_reports_the_partitions_of_the_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = cluster(dir.path(), 4, &[]).await;
    for number in 0..20 {
        client(&nodes, 1).send(after(&format!("t-{number}"), "mail", Duration::from_secs(600))).await.expect("new");
    }
    for node in 1..=4 {
        let client = client(&nodes, node);
        sound(&client, 1).await;
        let status = until(async || {
            let status = client.cluster_status().await.ok()?;
            (status.partitions.iter().map(|partition| partition.scheduled).sum::<u64>() == 20).then_some(status)
        })
        .await;
        let here = status.partitions.iter().filter(|partition| partition.health() != ReplicaHealth::Vacant).count();
        assert_eq!((status.replicas, here), (1, if node == 1 { 1 } else { 2 }));
        let admin = nodes.servers()[node - 1].addresses().admin;
        assert_eq!(page(admin, "/metrics").await.matches("\nbosingak_triggers_pending").count(), here);
        assert!(page(admin, "/readyz").await.starts_with("HTTP/1.1 200"));
    }
    let transfer = client(&nodes, 1).transfer_leader(TransferLeaderRequest { partition: 0, to: 2 }).await;
    assert_rejected(transfer, "node 2 is not a voter of partition 0");
    nodes.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_cluster_changes_only_by_a_rebalance_and_not_before_a_peak() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = cluster(dir.path(), 3, &["cluster.partitions=3", "cluster.replicas=0"]).await;
    assert_rejected(client(&nodes, 1).send(PlanRebalanceRequest::default()).await, "no replica count");
    nodes.shutdown().await;
    let nodes = cluster(dir.path(), 3, &["cluster.partitions=3", "cluster.replicas=2", "rebalance.peak_per_minute=1"]);
    let nodes = nodes.await;
    let (first, second) = (client(&nodes, 1), client(&nodes, 2));
    assert_eq!(sound(&first, 3).await.replicas, 0);
    assert_rejected(first.send(RebalanceRequest { replicas: 10, ..Default::default() }).await, "1 to 9");

    first.send(after("later", "mail", Duration::from_secs(3 * 3_600))).await.expect("new");
    let plan = second.send(PlanRebalanceRequest::default()).await.expect("a plan");
    assert_eq!((plan.replicas, plan.moves.len(), plan.objection.as_str()), (2, 3, ""));
    until(async || first.send(RebalanceRequest::default()).await.expect("a move").finished).await;
    first.send(after("soon", "mail", Duration::from_secs(3_600))).await.expect("new");
    assert_rejected(second.send(RebalanceRequest::default()).await, "a peak is due within two hours");

    let forced = RebalanceRequest { force: true, ..Default::default() };
    tokio::join!(rebalance(&first, forced), rebalance(&second, forced));
    assert_eq!(sound(&second, 2).await.replicas, 2);
    rebalance(&second, RebalanceRequest { replicas: 3, ..forced }).await;
    assert_rejected(first.remove_node(RemoveNodeRequest { node: 3 }).await, "fewer than 3 nodes could store");
    assert_eq!(sound(&first, 3).await.replicas, 3);
    nodes.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_move_neither_during_a_backlog_nor_to_an_unfit_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = cluster(dir.path(), 3, &["cluster.partitions=3", "rebalance.peak_per_minute=6"]).await;
    let client = client(&nodes, 1);
    sound(&client, 1).await;
    let grow = RebalanceRequest { replicas: 3, ..Default::default() };
    let plan = async || client.send(PlanRebalanceRequest { replicas: 3, ..Default::default() }).await.expect("a plan");
    let fire =
        async |number: u32| client.send(after(&format!("t-{number}"), "mail", Duration::ZERO)).await.expect("new");
    client.send(after("later", "mail", Duration::from_secs(3 * 3_600))).await.expect("new");
    for number in 1..6 {
        fire(number).await;
    }
    assert_eq!(plan().await.objection, "");
    fire(6).await;
    let in_progress = "a peak is in progress: 6 triggers";
    let is_peak = async || plan().await.objection.starts_with(in_progress).then_some(());
    until(&is_peak).await;
    assert_rejected(client.send(grow).await, in_progress);
    assert_rejected(client.remove_node(RemoveNodeRequest { node: 3 }).await, in_progress);

    client.pause_topic(PauseTopicRequest { name: "mail".into(), ..Default::default() }).await.expect("paused");
    until(async || plan().await.objection.is_empty().then_some(())).await;
    client.resume_topic(ResumeTopicRequest { name: "mail".into(), ..Default::default() }).await.expect("resumed");
    until(&is_peak).await;

    // A node that is the only voter of a partition cannot be drained.
    let forced = RebalanceRequest { force: true, ..grow };
    rebalance(&client, RebalanceRequest { replicas: 2, ..forced }).await;
    client.drain_node(DrainNodeRequest { node: 3, undo: false, force: true }).await.expect("drained");
    let obstacle = plan().await.obstacle;
    assert!(obstacle.starts_with("node 3 cannot take") && obstacle.ends_with("it is drained"), "{obstacle}");
    assert_rejected(client.send(forced).await, &obstacle);
    assert_eq!(client.cluster_status().await.expect("a status").replicas, 2);
    nodes.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_cannot_hand_over_and_its_directory_cannot_become_a_larger_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = cluster(dir.path(), 1, &[]).await;
    let forced = client(&nodes, 1).drain_node(DrainNodeRequest { node: 1, undo: false, force: true }).await;
    assert_rejected(forced, "there is no other voter");
    nodes.shutdown().await;
    let larger = Options { nodes: 3, virtual_clock: false, data_dir: dir.path().into(), port: 0 };
    let error = within(Cluster::start(&larger, &cluster_values())).await.err().expect("rejected");
    assert!(error.to_string().contains("use --nodes 1") && !dir.path().join("node-2").exists(), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn initial_members_with_different_counts_do_not_bootstrap() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut configs = Vec::new();
    for node in 1..=2 {
        configs.push(Config {
            node_id: node,
            initial_replica_count: Some(node as u32),
            ..Config::for_tests(dir.path().join(node.to_string()))
        });
    }
    let nodes = bind_members(configs).await.into_iter();
    let starting = nodes.map(|(config, listeners)| Server::start(config, listeners, Clock::real()));
    for started in within(futures::future::join_all(starting)).await {
        let error = started.err().expect("rejected").to_string();
        assert!(error.contains("cluster.replicas differs"), "{error}");
    }
}
