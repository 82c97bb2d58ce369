//! A server in the test's process, and helpers for calling it.

use std::time::Duration;

use node::config::{Config, Origin, Values};
use node::time::clock::Clock;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use server::start::{Listeners, Server};
use tokio::sync::mpsc;
use tonic::Streaming;
use tonic::transport::Channel;

/// The timeout of every wait. A test that reaches it has failed.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// A cluster of one node on free ports, and its directory.
pub struct One {
    pub server: Server,
    pub channel: Channel,
    pub dir: tempfile::TempDir,
    /// The node that has all partitions except 0, in a cluster that [`One::placed`] started.
    pub holder: Option<Server>,
}

impl One {
    pub async fn start() -> One {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut Config)) -> One {
        Self::open(tempfile::tempdir().expect("a directory"), Clock::real(), change).await
    }

    pub async fn open(dir: tempfile::TempDir, clock: Clock, change: impl FnOnce(&mut Config)) -> One {
        if is_placed() && !dir.path().join("data").exists() {
            return Self::placed(dir, clock, change).await;
        }
        let one = Self::opening(dir, clock, change).await;
        within(one.server.node().ready()).await;
        one
    }

    /// Starts the node without waiting for it to lead its partitions.
    pub async fn opening(dir: tempfile::TempDir, clock: Clock, change: impl FnOnce(&mut Config)) -> One {
        let mut config = Config::for_tests(dir.path().join("data"));
        config.partitions = 2;
        change(&mut config);
        let listeners = Listeners::bind(&config).await.expect("free ports");
        let server = Server::start(config, listeners, clock).await.expect("starts");
        let channel = channel(&server.addresses().client.to_string());
        One { server, channel, dir, holder: None }
    }

    /// Starts a node that has and leads only partition 0, and a second node for all other partitions.
    pub async fn placed(dir: tempfile::TempDir, clock: Clock, change: impl FnOnce(&mut Config)) -> One {
        let mut config = Config::for_tests(dir.path().join("data"));
        config.partitions = 2;
        change(&mut config);
        let start = async |config: Config| {
            let listeners = Listeners::bind(&config).await.expect("free ports");
            Server::start(config, listeners, clock.clone()).await.expect("starts")
        };
        let holder = start(Config { node: config.node + 1, data: dir.path().join("holder"), ..config.clone() }).await;
        within(holder.node().ready()).await;
        let server = start(Config { join: true, ..config }).await;
        let (id, addresses) = (server.node().raft().id(), server.addresses());
        let (endpoint, peer_endpoint) = (addresses.client.to_string(), addresses.peers.to_string());
        let channel = channel(&endpoint);
        let raft = holder.node().raft();
        within(raft.join(raft::Member { node: id, endpoint, peer_endpoint })).await.expect("joins");
        within(raft.place(0, &[id])).await.expect("moves");
        let nodes = [server.node().clone(), holder.node().clone()];
        node::Node::introduce(&nodes);
        until(async || nodes[0].partitions()[0].dispatcher()).await;
        until(async || nodes.iter().all(node::Node::is_ready).then_some(())).await;
        let is_current = |replica: &node::partition::Replica| replica.writes_at() == scheduler::machine::FEATURE_LEVEL;
        until(async || nodes.iter().flat_map(node::Node::led).all(|it| is_current(&it)).then_some(())).await;
        One { server, channel, dir, holder: Some(holder) }
    }

    pub fn scheduler(&self) -> SchedulerServiceClient<Channel> {
        SchedulerServiceClient::new(self.channel.clone())
    }

    pub fn admin(&self) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.channel.clone())
    }

    pub fn executor(&self) -> ExecutorServiceClient<Channel> {
        ExecutorServiceClient::new(self.channel.clone())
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
        within(self.server.stop()).await;
        if let Some(holder) = self.holder {
            within(holder.stop()).await;
        }
        self.dir
    }
}

/// Returns whether the tests were asked to run on nodes that lack most partitions.
fn is_placed() -> bool {
    std::env::var_os("BOSINGAK_TEST_PLACED").is_some()
}

/// Returns the options from which a test of several nodes starts.
pub fn cluster_values() -> Values {
    let mut values = Values::defaults();
    values.set("storage.log_segment", "8MiB".into(), Origin::Flag);
    if is_placed() {
        values.set("cluster.replicas", "1".into(), Origin::Flag);
    }
    values
}

/// Returns the replica of a partition, which the node must have.
pub fn replica(partition: &node::partition::Partition) -> node::partition::Replica {
    partition.local().expect("a replica")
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

/// Starts several nodes in the test's process, and waits until they are ready. `settings` apply to all of them, as in
/// `cluster.replicas=1`. A directory that was used before continues its cluster.
pub async fn cluster(dir: &std::path::Path, nodes: u32, settings: &[&str]) -> server::dev::Cluster {
    let mut values = node::config::Values::defaults();
    for setting in ["storage.free_space_min=0B"].iter().chain(settings) {
        values.read_flag(setting).expect("an option");
    }
    let options = server::dev::Options { nodes, virtual_clock: false, data: dir.into(), port: 0 };
    let cluster = within(server::dev::Cluster::start(&options, &values)).await.expect("starts");
    within(cluster.ready()).await;
    cluster
}
