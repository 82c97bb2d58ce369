//! A server in the test's process, and helpers for calling it.

use std::time::Duration;

use futures::future::join_all;
use node::Node;
use node::config::{Config, OptionValues, ValueOrigin};
use node::partition::Partition;
use node::security::gift_vault::GiftVault;
use node::time::clock::Clock;
use proto::admin::v1::advance_clock_request::Target;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::admin::v1::{AdvanceClockRequest, AdvanceClockResponse};
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::topic_service_client::TopicServiceClient;
use scheduler::machine::FEATURE_LEVEL;
use server::dev::{Cluster, Options};
use server::start::{Listeners, Server};
use tokio::sync::mpsc;
use tonic::Streaming;
use tonic::transport::Channel;

/// Whether `scripts/cross` has compiled the tests for qemu.
pub const IS_EMULATED: bool = option_env!("BOSINGAK_EMULATED").is_some();

/// The timeout of every wait. A test that reaches it has failed.
pub const PATIENCE: Duration = Duration::from_secs(if IS_EMULATED { 600 } else { 20 });

pub const HOUR: Duration = Duration::from_secs(3_600);

/// The smallest size that the default entries allow. Each node fills two segments with zeros when it starts.
const LOG_SEGMENT_MIB: u64 = 2;

/// The node that a test calls, on free ports, and its directory.
///
/// By default the node stores and leads only partition 0, and a second node has all other partitions. Code that assumes
/// a local replica therefore fails.
pub struct One {
    pub server: Server,
    pub channel: Channel,
    pub dir: tempfile::TempDir,
    /// The second node, unless the cluster has only one.
    pub holder: Option<Server>,
}

impl One {
    pub async fn start() -> One {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut Config)) -> One {
        Self::open(tempfile::tempdir().expect("a directory"), Clock::real(), change).await
    }

    /// Starts the default cluster, or restarts the one in `dir`. A cluster of one partition needs no second node.
    pub async fn open(dir: tempfile::TempDir, clock: Clock, change: impl FnOnce(&mut Config)) -> One {
        let config = config(&dir, change);
        let holder_data = dir.path().join("holder");
        if config.partition_count == 1 || (config.data_dir.exists() && !holder_data.exists()) {
            return Self::single(dir, clock, |it| *it = config).await;
        }
        if let Some(key) = &config.gift_key_file {
            // Only a single node creates its key.
            GiftVault::from_key_file(key, true).expect("a key");
        }
        // With `join`, the nodes do not calculate a balanced layout, and wait for the one below.
        let start = async |node: u64, data: std::path::PathBuf| {
            unlocked(&data).await;
            let mut config = Config { node_id: node, data_dir: data, joins_existing_cluster: true, ..config.clone() };
            let listeners = Listeners::bind(&config).await.expect("free ports");
            let bound = listeners.addresses().expect("bound");
            let (endpoint, peer_endpoint) = (bound.client.to_string(), bound.peers.to_string());
            (config.advertise_client, config.advertise_peers) = (Some(endpoint.clone()), Some(peer_endpoint.clone()));
            let server = Server::start(config, listeners, clock.clone()).await.expect("starts");
            (server, raft::Member { node, client_endpoint: endpoint, peer_endpoint })
        };
        let ((server, first), (holder, second)) =
            tokio::join!(start(config.node_id, config.data_dir.clone()), start(config.node_id + 1, holder_data));
        let voters: Vec<_> = (0..config.partition_count).map(|it| vec![config.node_id + u64::from(it > 0)]).collect();
        let (nodes, members) = ([server.node().clone(), holder.node().clone()], [first, second]);
        Node::register_nodes_in_process(&nodes);
        within(join_all(nodes.iter().map(async |node| {
            node.raft().bootstrap_with_placement(&members, &voters).await.expect("bootstraps");
            node.cluster().layout.set_initial_replica_count(node.raft(), 1).await;
            node.wait_until_ready().await;
        })))
        .await;
        let one = One { server, channel: channel(&members[0].client_endpoint), dir, holder: Some(holder) };
        until(async || one.partitions().iter().all(|it| it.feature_level_for_writes() == FEATURE_LEVEL).then_some(()))
            .await;
        // A restarted node has a new port, and calls are forwarded to the old one until the groups have stored it.
        let knows_leader_address = |partition: &Partition| {
            let current = |address| members.iter().any(|member| member.client_endpoint == address);
            partition.proposer().is_leading() || partition.leader_endpoint().is_some_and(current)
        };
        until(async || nodes.iter().flat_map(Node::partitions).all(knows_leader_address).then_some(())).await;
        one
    }

    /// Starts a cluster of one node without a replica count, for tests whose subject is that layout.
    pub async fn single(dir: tempfile::TempDir, clock: Clock, change: impl FnOnce(&mut Config)) -> One {
        let one = Self::opening(dir, clock, change).await;
        within(one.server.node().wait_until_ready()).await;
        one
    }

    /// Like [`single`](Self::single), without waiting for the node to lead its partitions.
    pub async fn opening(dir: tempfile::TempDir, clock: Clock, change: impl FnOnce(&mut Config)) -> One {
        let config = config(&dir, change);
        unlocked(&config.data_dir).await;
        let listeners = Listeners::bind(&config).await.expect("free ports");
        let server = Server::start(config, listeners, clock).await.expect("starts");
        let channel = channel(&server.addresses().client.to_string());
        One { server, channel, dir, holder: None }
    }

    /// Returns the server that stores and leads a partition.
    pub fn host(&self, partition: u32) -> &Server {
        self.holder.as_ref().filter(|_| partition > 0).unwrap_or(&self.server)
    }

    /// Returns every partition, as its host sees it.
    pub fn partitions(&self) -> Vec<&Partition> {
        let numbers = self.server.node().partitions().iter().map(Partition::number);
        numbers.map(|number| &self.host(number).node().partitions()[number as usize]).collect()
    }

    /// Returns the partition of an id in the default namespace, as its host sees it.
    pub fn partition_of(&self, id: &str) -> &Partition {
        self.partitions()[self.server.node().partition_of("default", id).number() as usize]
    }

    /// Returns the metrics of the whole cluster. The nodes of a process share their counters, but not their gauges.
    pub async fn metrics(&self) -> String {
        let mut metrics = page(self.server.addresses().admin, "/metrics").await;
        if let Some(holder) = &self.holder {
            // The holder also reports its copy of partition 0.
            let gauges = server::scrape::render_scrape_time_metrics(holder.node()).await;
            metrics.extend(gauges.split_inclusive('\n').filter(|line| !line.contains("partition=\"0\"")));
        }
        metrics
    }

    pub fn scheduler(&self) -> SchedulerServiceClient<Channel> {
        SchedulerServiceClient::new(self.channel.clone())
    }

    pub fn topics(&self) -> TopicServiceClient<Channel> {
        TopicServiceClient::new(self.channel.clone())
    }

    pub fn admin(&self) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.channel.clone())
    }

    pub fn executor(&self) -> ExecutorServiceClient<Channel> {
        ExecutorServiceClient::new(self.channel.clone())
    }

    /// Returns a trigger of the default namespace, which must exist.
    pub async fn get(&self, id: &str) -> v1::Trigger {
        let request = v1::GetRequest { id: id.into(), ..Default::default() };
        within(self.scheduler().get(request)).await.expect("found").into_inner().trigger.expect("a trigger")
    }

    /// Opens one executor stream per partition.
    pub async fn work(&self, executor: &str, topic: &str) -> Vec<Work> {
        let mut streams = Vec::new();
        for partition in 0..self.server.node().partitions().len() as u32 {
            streams.push(Work::open(self.executor(), executor, topic, partition, Vec::new()).await);
        }
        streams
    }

    pub async fn stop(self) -> tempfile::TempDir {
        within(join_all([self.server].into_iter().chain(self.holder).map(Server::stop_without_handover))).await;
        self.dir
    }
}

fn config(dir: &tempfile::TempDir, change: impl FnOnce(&mut Config)) -> Config {
    let mut config = Config::for_tests(dir.path().join("data"));
    (config.partition_count, config.log_segment_bytes) = (2, LOG_SEGMENT_MIB << 20);
    change(&mut config);
    config
}

/// Waits until no node has a data directory open. A stopped node keeps its lock until its last connection has closed.
pub async fn unlocked(data: &std::path::Path) {
    if let Ok(lock) = std::fs::File::open(data.join("LOCK")) {
        until(async || lock.try_lock().ok()).await;
    }
}

/// Checks the data directories of the default cluster, which must be stopped.
pub async fn assert_verified(dir: &tempfile::TempDir) {
    // A cluster of one partition has no second node.
    let holder = Some(dir.path().join("holder")).filter(|holder| holder.exists());
    for data in [dir.path().join("data")].into_iter().chain(holder) {
        unlocked(&data).await;
        assert!(server::verify::verify(&data).expect("verified").is_intact_and_consistent(), "{}", data.display());
    }
}

/// Returns the options from which a test of several nodes starts. Each partition has one replica, so most calls reach a
/// node that lacks it. A test of failover or of followers sets `cluster.replicas` to 3.
pub fn cluster_values() -> OptionValues {
    let mut values = OptionValues::defaults();
    values.set("storage.log_segment", format!("{LOG_SEGMENT_MIB}MiB"), ValueOrigin::Flag);
    values.set("cluster.replicas", "1".into(), ValueOrigin::Flag);
    values
}

/// Returns the replica of a partition, which the node must have.
pub fn replica(partition: &Partition) -> node::partition::Replica {
    partition.local_replica().expect("a replica")
}

pub fn channel(endpoint: &str) -> Channel {
    Channel::from_shared(format!("http://{endpoint}")).expect("an address").connect_lazy()
}

/// One stream of an executor.
pub struct Work {
    pub partition: u32,
    pub requests: mpsc::Sender<v1::WorkRequest>,
    pub answers: Streaming<v1::WorkResponse>,
    pub welcome: v1::Welcome,
}

impl Work {
    pub async fn open(
        mut client: ExecutorServiceClient<Channel>,
        executor: &str,
        topic: &str,
        partition: u32,
        held: Vec<v1::HeldLease>,
    ) -> Work {
        let (requests, outgoing) = mpsc::channel(64);
        let hello = v1::Hello {
            executor: executor.into(),
            topics: vec![topic.into()],
            partition,
            held,
            max_in_flight: 100,
            ..Default::default()
        };
        requests.send(request(v1::work_request::Message::Hello(hello))).await.expect("open");
        let outgoing = tokio_stream::wrappers::ReceiverStream::new(outgoing);
        let mut answers = within(client.work(outgoing)).await.expect("a stream").into_inner();
        match within(answers.message()).await.expect("no error").and_then(|answer| answer.message) {
            Some(v1::work_response::Message::Welcome(welcome)) => Work { partition, requests, answers, welcome },
            other => panic!("expected welcome, got {other:?}"),
        }
    }

    /// Waits for the next deliveries.
    pub async fn deliveries(&mut self) -> Vec<v1::Delivery> {
        loop {
            match within(self.next()).await {
                v1::work_response::Message::Deliveries(found) => return found.deliveries,
                v1::work_response::Message::Assignment(_) => {}
                other => panic!("expected deliveries, got {other:?}"),
            }
        }
    }

    /// Waits for the next verdicts on reported outcomes.
    pub async fn results(&mut self) -> Vec<v1::OutcomeResult> {
        loop {
            match within(self.next()).await {
                v1::work_response::Message::Results(found) => return found.results,
                v1::work_response::Message::Assignment(_) => {}
                other => panic!("expected results, got {other:?}"),
            }
        }
    }

    /// Reports the success of deliveries, and waits for the verdicts.
    pub async fn complete(&mut self, deliveries: &[v1::Delivery]) -> Vec<v1::OutcomeResult> {
        self.report(deliveries.iter().map(success).collect()).await;
        self.results().await
    }

    pub async fn next(&mut self) -> v1::work_response::Message {
        self.answers.message().await.expect("no error").expect("not ended").message.expect("a message")
    }

    pub async fn report(&self, outcomes: Vec<v1::DeliveryOutcome>) {
        let report = v1::OutcomeReport { outcomes };
        self.requests.send(request(v1::work_request::Message::Outcomes(report))).await.expect("open");
    }
}

pub fn request(message: v1::work_request::Message) -> v1::WorkRequest {
    v1::WorkRequest { message: Some(message) }
}

/// Awaits a future, and panics after [`PATIENCE`].
pub async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("in time")
}

/// Calls `ask` until it returns `Some`, and panics after [`PATIENCE`].
pub async fn until<T>(mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    within(async {
        loop {
            let asked = std::time::Instant::now();
            if let Some(answer) = ask().await {
                return answer;
            }
            // An expensive question gets a longer pause, which leaves the processor to the nodes.
            tokio::time::sleep((asked.elapsed() * 8).clamp(Duration::from_millis(1), Duration::from_millis(100))).await;
        }
    })
    .await
}

/// Returns the items of all pages of a list. `page` takes a token, and returns items and the next token.
pub async fn all_pages<T>(mut page: impl AsyncFnMut(String) -> (Vec<T>, String)) -> Vec<T> {
    let (mut items, mut token) = page(String::new()).await;
    while !token.is_empty() {
        let (more, next) = page(token).await;
        items.extend(more);
        token = next;
    }
    items
}

pub fn success(delivery: &v1::Delivery) -> v1::DeliveryOutcome {
    outcome(delivery, v1::delivery_outcome::Outcome::Success(v1::Success::default()))
}

pub fn outcome(delivery: &v1::Delivery, outcome: v1::delivery_outcome::Outcome) -> v1::DeliveryOutcome {
    v1::DeliveryOutcome {
        namespace: delivery.namespace.clone(),
        id: delivery.id.clone(),
        generation: delivery.generation,
        token: delivery.token,
        sequence: delivery.generation,
        partition: delivery.partition,
        attempt: delivery.attempt,
        outcome: Some(outcome),
    }
}

/// Returns the lease of a delivery.
pub fn held_lease(delivery: &v1::Delivery) -> v1::HeldLease {
    let v1::Delivery { namespace, id, generation, token, attempt, .. } = delivery.clone();
    v1::HeldLease { namespace, id, generation, token, attempt, progress: None }
}

pub fn poll_request(executor: &str, topic: &str, max: u32, wait_s: i64) -> v1::PollRequest {
    let wait = (wait_s > 0).then(|| seconds(wait_s));
    v1::PollRequest { executor: executor.into(), topics: vec![topic.into()], max, wait, ..Default::default() }
}

pub fn seconds(seconds: i64) -> prost_types::Duration {
    prost_types::Duration { seconds, nanos: 0 }
}

/// Advances the virtual clock of a cluster, and waits until all work that becomes due is done.
pub async fn advance_clock(channel: &Channel, by_s: i64) -> AdvanceClockResponse {
    let request = AdvanceClockRequest { target: Some(Target::By(seconds(by_s))) };
    within(ClusterServiceClient::new(channel.clone()).advance_clock(request)).await.expect("advanced").into_inner()
}

/// Returns a year whose days are all more than a year ahead, and within the scheduling horizon.
pub fn year_ahead() -> i16 {
    jiff::Zoned::now().year() + 2
}

/// Returns a request for a trigger that is due `delay` after the time of its log entry.
pub fn after(id: &str, topic: &str, delay: Duration) -> v1::ScheduleRequest {
    let delay = prost_types::Duration { seconds: delay.as_secs() as i64, nanos: delay.subsec_nanos() as i32 };
    schedule(id, topic, v1::when::When::After(delay))
}

pub fn schedule(id: &str, topic: &str, when: v1::when::When) -> v1::ScheduleRequest {
    v1::ScheduleRequest {
        id: id.into(),
        topic: topic.into(),
        when: Some(v1::When { when: Some(when) }),
        payload: "hello".into(),
        ..Default::default()
    }
}

/// Returns the code and the reason of a rejected call.
pub fn reason<T: std::fmt::Debug>(result: Result<T, tonic::Status>) -> (tonic::Code, String) {
    let status = result.expect_err("refused");
    let reason = node::wire::status::reason_of(&status).unwrap_or_else(|| panic!("no reason in {status:?}"));
    (status.code(), reason)
}

/// Fetches a path over plain HTTP, and returns the response with its headers.
pub async fn page(address: std::net::SocketAddr, path: &str) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut connection = tokio::net::TcpStream::connect(address).await.expect("connects");
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    connection.write_all(request.as_bytes()).await.expect("writes");
    let mut page = String::new();
    within(connection.read_to_string(&mut page)).await.expect("reads");
    page
}

/// Starts several nodes in the test's process, and waits until they are ready. `settings` change
/// [`cluster_values`], as in `cluster.replicas=3`. A directory that was used before continues its cluster.
pub async fn cluster(dir: &std::path::Path, nodes: u32, settings: &[&str]) -> Cluster {
    cluster_with_clock(dir, nodes, false, settings).await
}

/// Like [`cluster`], with a choice of the clock.
pub async fn cluster_with_clock(dir: &std::path::Path, nodes: u32, virtual_clock: bool, settings: &[&str]) -> Cluster {
    for node in 1..=nodes {
        unlocked(&dir.join(format!("node-{node}"))).await;
    }
    let mut values = cluster_values();
    for setting in ["storage.free_space_min=0B"].iter().chain(settings) {
        values.set_from_flag(setting).expect("an option");
    }
    let options = Options { nodes, virtual_clock, data_dir: dir.into(), port: 0 };
    let cluster = within(Cluster::start(&options, &values)).await.expect("starts");
    within(cluster.wait_until_ready()).await;
    cluster
}

/// Binds the ports of new nodes, and makes the nodes each other's initial members.
pub async fn bind_members(configs: impl IntoIterator<Item = Config>) -> Vec<(Config, Listeners)> {
    let (mut nodes, mut members) = (Vec::new(), Vec::new());
    for config in configs {
        let listeners = Listeners::bind(&config).await.expect("free ports");
        let bound = listeners.addresses().expect("bound");
        let (endpoint, peer_endpoint) = (bound.client.to_string(), bound.peers.to_string());
        members.push(raft::Member { node: config.node_id, client_endpoint: endpoint, peer_endpoint });
        nodes.push((config, listeners));
    }
    nodes
        .into_iter()
        .map(|(config, listeners)| (Config { initial_members: members.clone(), ..config }, listeners))
        .collect()
}

/// Returns an HTTP client. It needs a crypto provider even for plain HTTP, and another test may have installed one.
pub fn http_client() -> reqwest::Client {
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    reqwest::Client::new()
}
