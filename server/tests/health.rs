//! Health while a part of a cluster is slow or fails: a replica that lags, a late majority, and a client port.

use std::time::Duration;

use futures::future::join_all;
use node::config::Config;
use node::health::drain;
use node::time::clock::Clock;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::admin::v1::{DrainNodeRequest, StatusRequest};
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use server::start::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::ports::{Ports, address, bind};
use crate::support::{after, channel, page, unlocked, until, within};

/// The payload of a trigger that a throttled [`relay`] does not pass.
const MARKER: &[u8] = b"an entry that does not arrive";

/// Three nodes with one partition. The client and peer ports stay bound between starts.
struct Site {
    dir: tempfile::TempDir,
    ports: Ports,
    members: Vec<raft::Member>,
}

impl Site {
    fn new() -> Site {
        let ports = Ports::bind();
        Site { dir: tempfile::tempdir().unwrap(), members: (1..=3).map(|node| ports.member(node)).collect(), ports }
    }

    /// Starts a node. One that is not among the members waits to be added.
    async fn start(&self, node: u64) -> Server {
        let member = self.members.get(node as usize - 1);
        let config = Config {
            node_id: node,
            partition_count: 1,
            joins_existing_cluster: member.is_none(),
            initial_members: member.map(|_| self.members.clone()).unwrap_or_default(),
            advertise_client: member.map(|member| member.client_endpoint.clone()),
            advertise_peers: member.map(|member| member.peer_endpoint.clone()),
            log_segment_bytes: 2 << 20,
            ..Config::for_tests(self.dir.path().join(node.to_string()))
        };
        unlocked(&config.data_dir).await;
        within(Server::start(config, self.ports.listeners(node), Clock::real())).await.unwrap()
    }

    async fn start_all(&self) -> Vec<Server> {
        let servers = join_all((1..=3).map(|node| self.start(node))).await;
        within(join_all(servers.iter().map(|server| server.node().wait_until_ready()))).await;
        servers
    }
}

/// Where a [`relay`] sends its connections. A change closes those that are open.
#[derive(Clone)]
enum Route {
    To(String),
    /// Like `To`, but a connection stalls at the first [`MARKER`].
    Throttled(String),
    /// Connections stay open, and get no response.
    Nowhere,
}

/// Starts a TCP relay, and returns its address and the switch of its route.
fn relay(route: Route) -> (String, watch::Sender<Route>) {
    let (listener, (switch, routes)) = (bind(), watch::channel(route));
    let endpoint = address(&listener);
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    tokio::spawn(async move {
        while let Ok((mut caller, _)) = listener.accept().await {
            let mut routes = routes.clone();
            let route = routes.borrow_and_update().clone();
            tokio::spawn(async move {
                tokio::select! {
                    _ = pass(&mut caller, route) => {}
                    _ = routes.changed() => {}
                }
            });
        }
    });
    (endpoint, switch)
}

async fn pass(caller: &mut TcpStream, route: Route) -> std::io::Result<()> {
    let (Route::To(target) | Route::Throttled(target)) = &route else { return std::future::pending().await };
    let mut target = TcpStream::connect(target).await?;
    caller.set_nodelay(true).and(target.set_nodelay(true))?;
    let ((mut requests, mut to_caller), (mut responses, mut to_target)) = (caller.split(), target.split());
    let forward = async {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let read = requests.read(&mut buffer).await?;
            if read == 0 {
                return Ok(());
            }
            if matches!(route, Route::Throttled(_)) && buffer[..read].windows(MARKER.len()).any(|it| it == MARKER) {
                return std::future::pending().await;
            }
            to_target.write_all(&buffer[..read]).await?;
        }
    };
    tokio::select! {
        ended = forward => ended,
        ended = tokio::io::copy(&mut responses, &mut to_caller) => ended.map(drop),
    }
}

fn admin(server: &Server) -> ClusterServiceClient<tonic::transport::Channel> {
    ClusterServiceClient::new(channel(&server.addresses().client.to_string()))
}

/// Waits until the alarms in the status of each server satisfy `holds`.
async fn until_alarms(servers: &[Server], holds: impl Fn(&[String]) -> bool) {
    for server in servers {
        until(async || holds(&admin(server).status(StatusRequest {}).await.ok()?.into_inner().alarms).then_some(()))
            .await;
    }
}

/// Node 3 gets heartbeats, but lacks a few entries. Fails if contact with the leader is enough for readiness, the
/// status, a drain or a removal, or if one of them judges the lag by a large count of entries.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_node_counts_only_when_it_has_caught_up() {
    let mut site = Site::new();
    let peer_port = site.members[2].peer_endpoint.clone();
    let (relayed, switch) = relay(Route::To(peer_port.clone()));
    site.members[2].peer_endpoint = relayed;
    let mut servers = site.start_all().await;
    within(servers.remove(2).stop_without_handover()).await;
    switch.send_replace(Route::Throttled(peer_port.clone()));
    let request = proto::v1::ScheduleRequest { payload: MARKER.into(), ..after("a", "t", Duration::from_secs(3_600)) };
    let mut client = SchedulerServiceClient::new(channel(&site.members[0].client_endpoint));
    until(async || client.schedule(request.clone()).await.ok()).await;

    servers.push(site.start(3).await);
    let is_lag = |alarm: &String| alarm.starts_with("node 3 is catching up") && alarm.contains("behind in partition 0");
    until_alarms(&servers, |alarms| alarms.iter().any(is_lag)).await;
    // Node 1 has this alarm from the report of node 3.
    let alarm = until(async || {
        let alarms = admin(&servers[0]).status(StatusRequest {}).await.ok()?.into_inner().alarm_details;
        alarms.into_iter().find(|alarm| is_lag(&alarm.text))
    })
    .await;
    assert_eq!((alarm.kind(), alarm.node), (proto::admin::v1::AlarmKind::CatchingUp, 3));
    assert!(alarm.partitions.contains(&0) && alarm.count > 0, "{alarm:?}");
    let readiness = page(servers[2].addresses().admin, "/readyz").await;
    assert!(readiness.starts_with("HTTP/1.1 503"), "{readiness}");
    let first = servers[0].node();
    until(async || {
        let (stop, removal) = tokio::join!(
            drain::check_safe_to_stop(first, 2, Duration::ZERO),
            drain::check_safe_to_remove(first, 2, Duration::ZERO)
        );
        let names_lag = |reason: &String| reason.contains("stall partition 0: node 3 is") && reason.contains("behind");
        [stop.unwrap_err(), removal.unwrap_err()].iter().all(names_lag).then_some(())
    })
    .await;
    assert_eq!(
        drain::check_safe_to_stop(first, 3, drain::CATCH_UP_TIMEOUT).await,
        Ok(()),
        "the lagging node itself may stop"
    );

    // The drain waits for node 3.
    switch.send_replace(Route::To(peer_port));
    within(admin(&servers[0]).drain_node(DrainNodeRequest { node: 2, ..Default::default() })).await.expect("drained");
    until(async || servers[2].node().is_available().then_some(())).await;
    until_alarms(&servers, <[String]>::is_empty).await;
    within(join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_reports_a_client_port_that_does_not_lead_to_its_node() {
    let mut site = Site::new();
    let (own_port, other_port) = (site.members[2].client_endpoint.clone(), site.members[1].client_endpoint.clone());
    let (relayed, switch) = relay(Route::To(other_port));
    site.members[2].client_endpoint.clone_from(&relayed);
    let servers = site.start_all().await;
    let until_reported = async |reason: &str| {
        let expected = format!("node 1 cannot forward calls to node 3 at {relayed}: {reason}");
        let is_it = |alarm: &String| alarm.starts_with(&expected) && alarm.contains("listen.advertise_client");
        until_alarms(&servers, |alarms| alarms.iter().any(is_it)).await;
    };
    until_reported("node 2 responds there").await;
    switch.send_replace(Route::Nowhere);
    until_reported("it does not respond").await;
    switch.send_replace(Route::To(own_port));
    until_alarms(&servers, <[String]>::is_empty).await;
    within(join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}

/// Raft works, so only the fitness of the node can move its partition.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_client_port_is_blocked_stands_aside_until_it_is_open_again() {
    let mut site = Site::new();
    let client_port = site.members[0].client_endpoint.clone();
    let (relayed, switch) = relay(Route::To(client_port.clone()));
    site.members[0].client_endpoint = relayed;
    let servers = site.start_all().await;
    let leads = |server: &Server| server.node().partitions()[0].is_leader();
    until(async || leads(&servers[0]).then_some(())).await;

    switch.send_replace(Route::Nowhere);
    until(async || servers[1..].iter().any(leads).then_some(())).await;
    until_alarms(&servers, |alarms| alarms.iter().any(|alarm| alarm.starts_with("node 1 is unfit to serve"))).await;
    let readiness = page(servers[0].addresses().admin, "/readyz").await;
    assert!(readiness.starts_with("HTTP/1.1 503") && readiness.contains("node 1 is unfit"), "{readiness}");
    let metrics = page(servers[0].addresses().admin, "/metrics").await;
    let is_raised = |line: &&str| line.starts_with("bosingak_node_unfit{") && line.ends_with(" 1");
    assert!(metrics.lines().find(is_raised).is_some_and(|line| line.contains("network")), "{metrics}");

    switch.send_replace(Route::To(client_port));
    until(async || (leads(&servers[0]) && servers[0].node().is_available()).then_some(())).await;
    within(join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}

/// Node 3 misses an entry. Fails if it counts the triggers in its own replica.
#[tokio::test(flavor = "multi_thread")]
async fn an_unfit_node_reads_from_the_leader() {
    let mut site = Site::new();
    let (relayed, switch) = relay(Route::To(site.members[2].peer_endpoint.clone()));
    site.members[2].peer_endpoint = relayed;
    let servers = site.start_all().await;
    let [mut healthy, mut unfit] =
        [0, 2].map(|index| SchedulerServiceClient::new(channel(&site.members[index].client_endpoint)));
    until(async || servers[0].node().partitions()[0].is_leader().then_some(())).await;
    until(async || (servers[2].node().partitions()[0].leader_node_id() == Some(1)).then_some(())).await;

    switch.send_replace(Route::Nowhere);
    until(async || servers[2].node().fitness().is_unfit_while_majority_serves().then_some(())).await;
    until(async || healthy.schedule(after("a", "t", Duration::from_secs(600))).await.ok()).await;
    let forecast = until(async || unfit.forecast(proto::v1::ForecastRequest::default()).await.ok()).await;
    assert_eq!(forecast.into_inner().cells.iter().map(|cell| cell.count).sum::<u64>(), 1);
    let alarms = within(admin(&servers[2]).status(StatusRequest {})).await.unwrap().into_inner().alarms;
    assert!(!alarms.iter().any(|alarm| alarm.starts_with("partition 0")), "{alarms:?}");
    within(join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}

/// An orchestrator must not stop another node while an emptied one is being replaced.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_is_not_ready_until_it_has_filled_the_gap_among_the_voters() {
    let mut site = Site::new();
    let third = site.members.pop().unwrap();
    let servers = join_all((1..=3).map(|node| site.start(node))).await;
    let (raft, new) = (servers[0].node().raft(), servers[2].node());
    until(async || raft.add_node_as_learner(third.clone()).await.ok()).await;
    until(async || new.is_ready().then_some(())).await;
    let readiness = page(servers[2].addresses().admin, "/readyz").await;
    assert!(readiness.starts_with("HTTP/1.1 503") && readiness.contains("not vote in partition 0"), "{readiness}");
    until(async || raft.move_partition(0, &[1, 2, 3]).await.ok()).await;
    until(async || new.is_available().then_some(())).await;
    within(join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}

/// Followers that wait for a CPU are as silent as these stopped ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_rejects_no_write_before_its_majority_counts_as_lost() {
    let site = Site::new();
    let mut followers = site.start_all().await;
    let leads = |server: &Server| server.node().partitions()[0].dispatcher().is_some();
    let position = until(async || followers.iter().position(leads)).await;
    let leader = followers.remove(position);
    let group = leader.node().partitions()[0].raft_group();
    let endpoint = &site.members[position].client_endpoint;
    let mut scheduler = SchedulerServiceClient::new(channel(endpoint));

    let write = async {
        let config = leader.node().config();
        let openraft_rejects_after = config.election_max / 2 + config.heartbeat;
        until(async || group.time_since_quorum_ack().is_none_or(|since| since > openraft_rejects_after).then_some(()))
            .await;
        tokio::select! {
            result = scheduler.schedule(after("late", "mail", Duration::from_secs(3_600))) => {
                // On a stalled machine, the followers may still have been running.
                let has_lost_majority = !group.has_live_leader() || !group.watch_leadership().borrow().we_lead;
                assert!(has_lost_majority || result.is_ok(), "{result:?}");
            }
            // An earlier entry may be in flight, and then the write stays in the queue.
            () = until(async || (!group.has_live_leader()).then_some(())) => {}
        }
    };
    tokio::join!(write, within(join_all(followers.into_iter().map(Server::stop_without_handover))));
    within(leader.stop_without_handover()).await;
}
