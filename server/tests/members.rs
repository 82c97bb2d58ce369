//! Adding nodes and correcting their addresses, nodes that are not members, and stopping several nodes at once.

use std::path::Path;
use std::time::Duration;

use client::Client;
use futures::future::join_all;
use node::config::Config;
use node::time::clock::Clock;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::admin::v1::{AddNodeRequest, RemoveNodeRequest, StatusRequest};
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::{LeadersRequest, ScheduleRequest};
use raft::Member;
use server::start::{Listeners, Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tonic::Code;
use tonic::transport::Channel;

use crate::support::{PATIENCE, after, channel, reason, unlocked, until, within};

/// Returns an address that refuses connections for as long as its socket exists.
fn closed() -> (String, TcpSocket) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    (socket.local_addr().expect("bound").to_string(), socket)
}

fn config(dir: &Path, name: &str, node: u64) -> Config {
    Config { node_id: node, partition_count: 2, log_segment_bytes: 2 << 20, ..Config::for_tests(dir.join(name)) }
}

fn joiner(dir: &Path, name: &str, node: u64) -> Config {
    Config { joins_existing_cluster: true, ..config(dir, name, node) }
}

/// Starts a node on new ports.
async fn start(config: Config) -> Server {
    unlocked(&config.data_dir).await;
    let listeners = Listeners::bind(&config).await.expect("free ports");
    within(Server::start(config, listeners, Clock::real())).await.expect("starts")
}

fn member(server: &Server) -> Member {
    let (node, addresses) = (server.node().raft().id(), server.addresses());
    Member { node, client_endpoint: addresses.client.to_string(), peer_endpoint: addresses.peers.to_string() }
}

fn connect(server: &Server) -> Channel {
    channel(&member(server).client_endpoint)
}

/// Calls `AddNode` until it succeeds or fails permanently.
async fn add(through: &Server, member: &Member) -> Result<(), String> {
    let Member { node, client_endpoint: endpoint, peer_endpoint } = member.clone();
    let request = AddNodeRequest { node, endpoint, peer_endpoint };
    until(async || match ClusterServiceClient::new(connect(through)).add_node(request.clone()).await {
        Ok(_) => Some(Ok(())),
        Err(status) => (status.code() == Code::FailedPrecondition).then(|| Err(status.message().to_owned())),
    })
    .await
}

async fn assert_rejected(through: &Server, member: &Member, words: &str) {
    let before = through.node().raft().members();
    let error = add(through, member).await.expect_err(words);
    assert!(error.contains(words), "{error}");
    assert_eq!(through.node().raft().members(), before);
}

/// Waits until every group on these nodes has stored the member's addresses.
async fn until_stored(servers: &[&Server], member: &Member) {
    let has_them = |group: raft::GroupStatus| {
        let wanted = (member.node, &member.client_endpoint, &member.peer_endpoint);
        group.replicas.iter().any(|it| (it.node, &it.client_endpoint, &it.peer_endpoint) == wanted)
    };
    until(async || servers.iter().flat_map(|it| it.node().raft().group_statuses()).all(has_them).then_some(())).await;
}

/// Starts a cluster that has grown from one node to three.
async fn grown(dir: &Path, replicas: Option<u32>, shutdown_grace: Duration) -> [Server; 3] {
    let first = start(Config { initial_replica_count: replicas, shutdown_grace, ..config(dir, "1", 1) }).await;
    let second = start(Config { shutdown_grace, ..joiner(dir, "2", 2) }).await;
    let third = start(Config { shutdown_grace, ..joiner(dir, "3", 3) }).await;
    for new in [&second, &third] {
        add(&first, &member(new)).await.expect("added");
    }
    [first, second, third]
}

fn trigger(id: &str) -> ScheduleRequest {
    after(id, "mail", Duration::from_secs(600))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_can_never_join_is_rejected_and_stays_empty() {
    join_all([None, Some(3)].map(async |replicas| {
        let dir = tempfile::tempdir().expect("a directory");
        let first = start(Config { initial_replica_count: replicas, ..config(dir.path(), "1", 1) }).await;
        for (config, words) in [
            (Config { cluster_name: "other".into(), ..joiner(dir.path(), "name", 2) }, "belongs to cluster \"other\""),
            (Config { partition_count: 1, ..joiner(dir.path(), "fewer", 2) }, "cluster.partitions = 1"),
            (Config { partition_count: 3, ..joiner(dir.path(), "more", 2) }, "cluster.partitions = 3"),
            (joiner(dir.path(), "id", 5), "node.id = 5"),
        ] {
            let new = start(config).await;
            assert_rejected(&first, &Member { node: 2, ..member(&new) }, words).await;
            assert!(!new.node().is_cluster_member());
            new.stop_without_handover().await;
        }
        // It has the same name, but has bootstrapped a cluster of its own.
        let twin = start(config(dir.path(), "twin", 2)).await;
        assert_rejected(&first, &member(&twin), "cannot add node 2").await;
        let swapped = Member { peer_endpoint: member(&twin).client_endpoint, ..member(&twin) };
        assert_rejected(&first, &swapped, "not a peer port").await;
        join_all([first, twin].map(Server::stop_without_handover)).await;
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_a_member_again_corrects_its_addresses_or_fails() {
    join_all([None, Some(3)].map(async |replicas| {
        let dir = tempfile::tempdir().expect("a directory");
        let first = start(Config { initial_replica_count: replicas, ..config(dir.path(), "1", 1) }).await;
        let second = start(joiner(dir.path(), "2", 2)).await;
        let (closed, _socket) = closed();
        let endpoint = member(&first).client_endpoint;
        let request = AddNodeRequest { node: 2, endpoint, peer_endpoint: member(&second).peer_endpoint };
        let mut admin = ClusterServiceClient::new(connect(&first));
        let wrong =
            until(async || admin.add_node(request.clone()).await.err().filter(|it| it.code() != Code::Unavailable));
        assert!(wrong.await.message().contains("node 1 responds there"));
        add(&first, &Member { client_endpoint: closed.clone(), ..member(&second) }).await.expect("added");
        until(async || first.node().raft().transfer_leadership(1, 2).await.ok()).await;
        add(&first, &member(&second)).await.expect("corrected");
        until_stored(&[&first, &second], &member(&second)).await;
        let id = (0..).map(|n| format!("t-{n}")).find(|id| first.node().partition_of("default", id).number() == 1);
        let forwarded = trigger(&id.expect("an id"));
        until(async || SchedulerServiceClient::new(connect(&first)).schedule(forwarded.clone()).await.ok()).await;

        assert_rejected(
            &first,
            &Member { client_endpoint: closed.clone(), ..member(&first) },
            "listen.advertise_client",
        )
        .await;
        assert_rejected(&first, &Member { peer_endpoint: closed.clone(), ..member(&second) }, "does not respond").await;
        let empty = start(joiner(dir.path(), "empty", 2)).await;
        assert_rejected(&first, &member(&empty), "has none of its data").await;

        // Both votes are needed, and the node does not announce its new ports.
        second.stop_without_handover().await;
        let second = start(joiner(dir.path(), "2", 2)).await;
        add(&first, &member(&second)).await.expect("corrected");
        until_stored(&[&first, &second], &member(&second)).await;
        join_all([first, second, empty].map(Server::stop_without_handover)).await;
    }))
    .await;
}

/// Checks that a node reports nothing about the cluster, and that a client moves on to a member.
async fn assert_not_member(outsider: &Server, inside: &Server) {
    let mut admin = ClusterServiceClient::new(connect(outsider));
    let status =
        until(async || Some(admin.status(StatusRequest {}).await.ok()?.into_inner()).filter(|it| it.not_member));
    let status = status.await;
    assert!(matches!(status.alarms.as_slice(), [alarm] if alarm.contains("member of no partition")), "{status:?}");
    assert!(status.nodes.is_empty() && status.warnings.is_empty(), "{status:?}");
    assert!(status.partitions.iter().all(|partition| partition.voters.is_empty()), "{status:?}");
    let elsewhere = (Code::Unavailable, "NOT_LEADER".to_owned());
    assert_eq!(reason(admin.remove_node(RemoveNodeRequest { node: 9 }).await), elsewhere);
    assert_eq!(reason(ExecutorServiceClient::new(connect(outsider)).leaders(LeadersRequest {}).await), elsewhere);

    let client = Client::builder().endpoints([outsider, inside].map(|it| member(it).client_endpoint));
    let client = client.timeout(PATIENCE).attempt_timeout(PATIENCE).connect_lazy().expect("valid");
    assert_eq!(client.cluster_status().await.expect("a status").node, inside.node().raft().id());
    let error = client.remove_node(RemoveNodeRequest { node: 9 }).await.expect_err("unknown");
    assert_eq!(error.reason(), Some(&client::Reason::UnknownNode));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_not_a_member_reports_only_that() {
    join_all([None, Some(1)].map(async |replicas| {
        let dir = tempfile::tempdir().expect("a directory");
        let [first, second, third] = grown(dir.path(), replicas, PATIENCE).await;
        let waiting = start(joiner(dir.path(), "4", 4)).await;
        assert_not_member(&waiting, &second).await;

        let client = Client::builder().endpoints([member(&second).client_endpoint]).timeout(PATIENCE);
        let client = client.attempt_timeout(PATIENCE).connect_lazy().expect("valid");
        until(async || (third.node().raft().members().len() == 3).then_some(())).await;
        third.stop_without_handover().await;
        client.remove_node(RemoveNodeRequest { node: 3 }).await.expect("removed while it is down");
        let third = start(joiner(dir.path(), "3", 3)).await;
        assert_not_member(&third, &second).await;

        client.remove_node(RemoveNodeRequest { node: 1 }).await.expect("removed while it runs");
        assert_not_member(&first, &second).await;

        add(&second, &member(&third)).await.expect("added again");
        until(async || third.node().is_cluster_member().then_some(())).await;
        join_all([first, second, third, waiting].map(Server::stop_without_handover)).await;
    }))
    .await;
}

/// The grace period is longer than the timeout of the test.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_stop_together_do_not_wait_for_each_other() {
    let dir = tempfile::tempdir().expect("a directory");
    let servers = grown(dir.path(), None, PATIENCE * 10).await;
    within(join_all(servers.map(Server::shutdown))).await;
}

/// The caller begins an HTTP/2 connection, and then reads and sends nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_hangs_does_not_delay_the_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = start(Config { shutdown_grace: PATIENCE * 10, ..config(dir.path(), "1", 1) }).await;
    let mut caller = TcpStream::connect(server.addresses().client).await.expect("connects");
    caller.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.expect("sent");
    within(caller.read_u8()).await.expect("the server's settings");
    // The keep-alive of HTTP/2 would end the connection only after the timeout of the test.
    within(server.stop_without_handover()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_returns_with_the_data_of_another_cluster_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    // It was added to its cluster, so it is rejected without having to stop.
    let (elsewhere, added) =
        (start(config(dir.path(), "elsewhere", 1)).await, start(joiner(dir.path(), "other", 3)).await);
    add(&elsewhere, &member(&added)).await.expect("added");
    join_all([elsewhere, added].map(Server::stop_without_handover)).await;
    let [first, second, third] = grown(dir.path(), None, PATIENCE).await;
    let listen_peers = third.addresses().peers;
    third.stop_without_handover().await;
    let third = start(Config { listen_peers, ..joiner(dir.path(), "other", 3) }).await;
    let mut admin = ClusterServiceClient::new(connect(&first));
    let is_named = |alarm: &String| alarm.starts_with("node 3 is unreachable") && alarm.contains("another cluster");
    until(async || admin.status(StatusRequest {}).await.ok()?.into_inner().alarms.into_iter().find(is_named)).await;
    join_all([first, second, third].map(Server::stop_without_handover)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_without_a_majority_does_not_delay_the_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    let long = PATIENCE * 10;
    // The long election timeout keeps the lease valid until the write has arrived.
    let (election_min, election_max) = (Duration::from_millis(1_800), Duration::from_secs(2));
    let tuned = |config| Config {
        partition_count: 1,
        shutdown_grace: long,
        call_timeout: long,
        election_min,
        election_max,
        ..config
    };
    let (first, second) =
        (start(tuned(config(dir.path(), "1", 1))).await, start(tuned(joiner(dir.path(), "2", 2))).await);
    add(&first, &member(&second)).await.expect("added");
    let mut client = SchedulerServiceClient::new(connect(&first));
    until(async || client.schedule(trigger("before")).await.ok()).await;
    second.node().raft().shutdown().await;
    let group = first.node().raft().groups()[0].clone();
    let write = tokio::spawn(async move { client.schedule(trigger("stuck")).await });
    until(async || (write.is_finished() || group.status().last_index > group.status().committed_index).then_some(()))
        .await;
    within(first.stop_without_handover()).await;
    assert!(within(write).await.expect("no panic").is_err());
    second.stop_without_handover().await;
}
