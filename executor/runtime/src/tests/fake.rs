//! Fake nodes in this process, connected through memory. The test sends every message of their work streams itself.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;

use client::Client;
use futures::{Stream, StreamExt};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto::v1::executor_service_server::{ExecutorService, ExecutorServiceServer};
use proto::v1::*;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status, Streaming};

type Leaders = Arc<Mutex<Vec<PartitionLeader>>>;
type Epochs = Arc<Mutex<HashMap<String, u64>>>;
type Refusal = Arc<Mutex<Option<Status>>>;

/// The fake nodes by name, and the leaders that they report.
pub struct Net {
    pub leaders: Leaders,
    /// If set, every node rejects work streams with this status.
    pub refusal: Refusal,
    /// The cluster epoch that each node reports with its leaders.
    pub epochs: Epochs,
    nodes: Arc<Mutex<HashMap<String, mpsc::UnboundedSender<std::io::Result<DuplexStream>>>>>,
    wires: Arc<Mutex<HashMap<String, Vec<JoinHandle<()>>>>>,
    sessions: mpsc::UnboundedSender<Session>,
    pub opened: mpsc::UnboundedReceiver<Session>,
}

/// One work stream, from the server's side.
pub struct Session {
    pub node: String,
    pub hello: Hello,
    pub lease_seconds: i64,
    requests: Streaming<WorkRequest>,
    answers: mpsc::UnboundedSender<Result<WorkResponse, Status>>,
    counter: u64,
}

impl Net {
    pub fn with(names: &[&str]) -> Net {
        let (sessions, opened) = mpsc::unbounded_channel();
        let net = Net {
            leaders: Arc::default(),
            refusal: Arc::default(),
            epochs: Arc::default(),
            nodes: Arc::default(),
            wires: Arc::default(),
            sessions,
            opened,
        };
        let endpoints: Vec<String> = names.iter().map(|name| format!("http://{name}")).collect();
        names.iter().for_each(|name| net.start(name, endpoints.clone()));
        net
    }

    /// Starts the node `a:1`, which leads the only partition.
    pub fn with_one_leader() -> Net {
        let net = Net::with(&["a:1"]);
        net.lead(0, "a:1", 1);
        net
    }

    fn start(&self, name: &str, endpoints: Vec<String>) {
        let (connections, incoming) = mpsc::unbounded_channel();
        let node = Node {
            name: name.to_owned(),
            endpoints,
            leaders: self.leaders.clone(),
            refusal: self.refusal.clone(),
            epochs: self.epochs.clone(),
            sessions: self.sessions.clone(),
        };
        let server = Server::builder()
            .add_service(ExecutorServiceServer::new(node))
            .serve_with_incoming(UnboundedReceiverStream::new(incoming));
        tokio::spawn(async move { server.await.expect("fake server") });
        self.nodes.lock().insert(name.to_owned(), connections);
    }

    /// Cuts every connection of a node; new ones are refused.
    pub fn kill(&self, name: &str) {
        self.nodes.lock().remove(name);
        let wires = self.wires.lock().remove(name).unwrap_or_default();
        for wire in wires {
            wire.abort();
        }
    }

    pub fn lead(&self, partition: u32, node: &str, term: u64) {
        let mut leaders = self.leaders.lock();
        leaders.retain(|leader| leader.partition != partition);
        let endpoint = format!("http://{node}");
        leaders.push(PartitionLeader { partition, endpoint, node: 1, term });
    }

    pub fn client(&self, endpoints: &[&str]) -> Client {
        let (nodes, wires) = (self.nodes.clone(), self.wires.clone());
        let builder = Client::builder().endpoints(endpoints).dial(move |endpoint| {
            let (nodes, wires) = (nodes.clone(), wires.clone());
            endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: http::Uri| {
                let (nodes, wires) = (nodes.clone(), wires.clone());
                async move {
                    let name = uri.authority().expect("an authority").to_string();
                    let refused = || std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
                    let node = nodes.lock().get(&name).cloned().ok_or_else(refused)?;
                    let (near, mut near_wire) = tokio::io::duplex(64 << 10);
                    let (far, mut far_wire) = tokio::io::duplex(64 << 10);
                    node.send(Ok(far)).map_err(|_| refused())?;
                    let wire = tokio::spawn(async move {
                        let _ = tokio::io::copy_bidirectional(&mut near_wire, &mut far_wire).await;
                    });
                    wires.lock().entry(name).or_default().push(wire);
                    Ok::<_, std::io::Error>(TokioIo::new(near))
                }
            }))
        });
        builder.connect_lazy().expect("endpoints are right")
    }

    /// Waits for the next stream that an executor opens.
    pub async fn session(&mut self) -> Session {
        self.opened.recv().await.expect("the net lives")
    }
}

impl Session {
    /// Sends a welcome that adopts all held leases.
    pub fn welcome(&self) {
        let welcome = Welcome { adopted: self.hello.held.clone(), ..Welcome::default() };
        self.send(work_response::Message::Welcome(welcome));
    }

    /// Like `welcome`, with a cluster epoch.
    pub fn welcome_in_epoch(&self, epoch: u64) {
        let adopted = self.hello.held.clone();
        let welcome = Welcome { adopted, epoch: Some(epoch), ..Welcome::default() };
        self.send(work_response::Message::Welcome(welcome));
    }

    pub fn send(&self, message: work_response::Message) {
        // The executor may have closed the stream.
        let _ = self.answers.send(Ok(WorkResponse { message: Some(message) }));
    }

    pub fn deliver(&mut self, topic: &str, id: &str, attempt: u32) {
        self.deliver_with(topic, id, Delivery { attempt, ..Delivery::default() });
    }

    pub fn deliver_with(&mut self, topic: &str, id: &str, other_fields: Delivery) {
        self.counter += 1;
        let delivery = Delivery {
            id: id.to_owned(),
            topic: topic.to_owned(),
            generation: 4096,
            partition: self.hello.partition,
            lease: Some(prost_types::Duration { seconds: self.lease_seconds, nanos: 0 }),
            token: Some(FencingToken { epoch: 1, term: 1, counter: self.counter }),
            ..other_fields
        };
        self.send(work_response::Message::Deliveries(Deliveries { deliveries: vec![delivery] }));
    }

    /// Returns the executor's next message, or `None` if it has closed the stream.
    pub async fn receive(&mut self) -> Option<work_request::Message> {
        self.requests.next().await?.ok()?.message
    }

    /// Returns the next outcomes, and skips all other messages.
    pub async fn outcomes(&mut self) -> Vec<DeliveryOutcome> {
        loop {
            match self.receive().await.expect("the executor is there") {
                work_request::Message::Outcomes(report) => return report.outcomes,
                _ => continue,
            }
        }
    }

    /// Like `outcomes`, but grants every lease extension meanwhile.
    pub async fn outcomes_after_extensions(&mut self) -> Vec<DeliveryOutcome> {
        loop {
            match self.receive().await.expect("the executor is there") {
                work_request::Message::Outcomes(report) => return report.outcomes,
                work_request::Message::Extend(extend) => {
                    let results = proto::v1::ExtendResults { extended: extend.leases, lost: Vec::new() };
                    self.send(work_response::Message::Extended(results));
                }
                _ => {}
            }
        }
    }

    /// Responds to an outcome with a permanent error.
    pub fn reject(&self, outcome: &DeliveryOutcome) {
        let error = Some(proto::RpcStatus { code: Code::InvalidArgument as i32, ..Default::default() });
        let verdict = OutcomeVerdict::Error.into();
        let results = vec![OutcomeResult { sequence: outcome.sequence, verdict, receipt: None, error }];
        self.send(work_response::Message::Results(OutcomeResults { results }));
    }

    pub fn accept(&self, outcomes: &[DeliveryOutcome]) {
        let results = outcomes.iter().map(|outcome| OutcomeResult {
            sequence: outcome.sequence,
            verdict: OutcomeVerdict::Accepted.into(),
            receipt: None,
            error: None,
        });
        self.send(work_response::Message::Results(OutcomeResults { results: results.collect() }));
    }
}

struct Node {
    name: String,
    endpoints: Vec<String>,
    leaders: Leaders,
    refusal: Refusal,
    epochs: Epochs,
    sessions: mpsc::UnboundedSender<Session>,
}

#[tonic::async_trait]
impl ExecutorService for Node {
    async fn work(
        &self,
        request: Request<Streaming<WorkRequest>>,
    ) -> Result<Response<Pin<Box<dyn Stream<Item = Result<WorkResponse, Status>> + Send>>>, Status> {
        let refusal = self.refusal.lock().clone();
        if let Some(status) = refusal {
            return Err(status);
        }
        let mut requests = request.into_inner();
        let first = requests.message().await?.and_then(|request| request.message);
        let Some(work_request::Message::Hello(hello)) = first else {
            return Err(Status::invalid_argument("the first message must be the hello"));
        };
        let (answers, stream) = mpsc::unbounded_channel();
        let session = Session { node: self.name.clone(), hello, lease_seconds: 10, requests, answers, counter: 0 };
        // The test may have ended.
        let _ = self.sessions.send(session);
        Ok(Response::new(UnboundedReceiverStream::new(stream).boxed()))
    }

    async fn leaders(&self, _: Request<LeadersRequest>) -> Result<Response<LeadersResponse>, Status> {
        let leaders = self.leaders.lock().clone();
        Ok(Response::new(LeadersResponse {
            leaders,
            endpoints: self.endpoints.clone(),
            epoch: self.epochs.lock().get(&self.name).copied(),
        }))
    }
}
