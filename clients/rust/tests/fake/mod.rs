//! Fake nodes that are connected in memory. Without sockets, tokio's paused clock controls every wait.

#![allow(dead_code, reason = "each test file uses its own part")]

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;

use client::{Builder, Client};
use futures::{Stream, StreamExt};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto::v1::scheduler_service_server::{SchedulerService, SchedulerServiceServer};
use proto::v1::*;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt};

/// A fault that a node applies to its next call.
#[derive(Clone)]
pub enum Fault {
    /// Rejects the call, without effect.
    Refuse(Status),
    /// Never responds, without effect.
    Hang,
    /// Applies the call, and loses the response.
    LoseAnswer,
}

/// The state that all fake nodes share.
#[derive(Default)]
pub struct Truth {
    pub triggers: BTreeMap<String, ScheduleRequest>,
    /// (node, method) of every call that arrived.
    pub calls: Vec<(String, &'static str)>,
    /// Request ids of cancellations, aborts and restarts, in order.
    pub requests: Vec<String>,
    pub faults: HashMap<String, VecDeque<Fault>>,
    /// Ids that are rejected once each, in batches and streams.
    pub overloaded_once: Vec<String>,
    /// The response of `leaders`: (partition, endpoint, term).
    pub leaders: Vec<(u32, String, u64)>,
    /// Events of every watch, by cursor.
    pub events: Vec<WatchResponse>,
    /// Every watch opens, and then fails with this error before its first event.
    pub watch_error: Option<Status>,
    /// The next stream breaks after this many items.
    pub break_stream_after: Option<usize>,
    /// The next stream reads its items and never responds.
    pub stall_stream: bool,
    /// The time at which the trigger of every Wait ends. `None` means never.
    pub ends_at: Option<tokio::time::Instant>,
    /// The coverage of every list.
    pub coverage: Option<ListCoverage>,
}

/// A cluster of fake nodes.
#[derive(Clone, Default)]
pub struct Net {
    pub truth: Arc<Mutex<Truth>>,
    nodes: Arc<Mutex<HashMap<String, Node>>>,
}

struct Node {
    connections: mpsc::UnboundedSender<std::io::Result<DuplexStream>>,
    /// One task per connection. Aborting it cuts the connection.
    wires: Vec<JoinHandle<()>>,
    server: JoinHandle<()>,
}

impl Net {
    pub fn with(names: &[&str]) -> Net {
        let net = Net::default();
        names.iter().for_each(|name| net.start(name));
        net
    }

    /// Starts these nodes, and returns a client with default settings that knows them all.
    pub fn with_client(names: &[&str]) -> (Net, Client) {
        let net = Net::with(names);
        let client = net.client(names).connect_lazy().unwrap();
        (net, client)
    }

    pub fn start(&self, name: &str) {
        let (connections, incoming) = mpsc::unbounded_channel();
        let fake = Fake { name: format!("http://{name}"), truth: self.truth.clone() };
        let server = Server::builder()
            .add_service(SchedulerServiceServer::new(fake.clone()))
            .add_service(bulk_service_server::BulkServiceServer::new(fake.clone()))
            .add_service(executor_service_server::ExecutorServiceServer::new(fake.clone()))
            .add_service(proto::admin::v1::cluster_service_server::ClusterServiceServer::new(fake))
            .serve_with_incoming(UnboundedReceiverStream::new(incoming));
        let server = tokio::spawn(async move { server.await.expect("fake server") });
        let node = Node { connections, wires: vec![], server };
        self.nodes.lock().insert(name.to_owned(), node);
    }

    /// Cuts every connection; new ones are refused.
    pub fn kill(&self, name: &str) {
        let node = self.nodes.lock().remove(name).expect("a running node");
        node.wires.iter().for_each(JoinHandle::abort);
        node.server.abort();
    }

    pub fn client(&self, endpoints: &[&str]) -> Builder {
        let nodes = self.nodes.clone();
        Client::builder().endpoints(endpoints).dial(move |endpoint| dial(endpoint, nodes.clone()))
    }

    pub fn fault(&self, name: &str, fault: Fault) {
        let mut truth = self.truth.lock();
        truth.faults.entry(format!("http://{name}")).or_default().push_back(fault);
    }

    pub fn calls(&self, method: &str) -> Vec<String> {
        let truth = self.truth.lock();
        truth.calls.iter().filter(|(_, m)| *m == method).map(|(node, _)| node.clone()).collect()
    }

    pub fn ids(&self) -> Vec<String> {
        self.truth.lock().triggers.keys().cloned().collect()
    }
}

fn dial(endpoint: Endpoint, nodes: Arc<Mutex<HashMap<String, Node>>>) -> Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: http::Uri| {
        let nodes = nodes.clone();
        async move {
            let authority = uri.authority().expect("an authority").to_string();
            let mut nodes = nodes.lock();
            let refused = || std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
            let node = nodes.get_mut(&authority).ok_or_else(refused)?;
            let (near, mut near_wire) = tokio::io::duplex(64 << 10);
            let (far, mut far_wire) = tokio::io::duplex(64 << 10);
            node.connections.send(Ok(far)).map_err(|_| refused())?;
            node.wires.push(tokio::spawn(async move {
                let _ = tokio::io::copy_bidirectional(&mut near_wire, &mut far_wire).await;
            }));
            Ok::<_, std::io::Error>(TokioIo::new(near))
        }
    }))
}

pub fn refusal(code: Code, reason: &str, metadata: &[(&str, &str)]) -> Status {
    let facts: HashMap<String, String> = metadata.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    let mut details = ErrorDetails::new();
    details.set_error_info(reason, "bosingak", facts);
    Status::with_error_details(code, "no", details)
}

fn item_error(reason: &str) -> proto::RpcStatus {
    let status = refusal(Code::ResourceExhausted, reason, &[]);
    prost::Message::decode(status.details()).expect("details")
}

#[derive(Clone)]
struct Fake {
    name: String,
    truth: Arc<Mutex<Truth>>,
}

impl Fake {
    /// Records the call, and returns the fault to apply to it.
    fn arrived(&self, method: &'static str) -> Option<Fault> {
        let mut truth = self.truth.lock();
        truth.calls.push((self.name.clone(), method));
        truth.faults.get_mut(&self.name).and_then(VecDeque::pop_front)
    }

    async fn suffer<T>(&self, method: &'static str, effect: impl FnOnce() -> T) -> Result<T, Status> {
        match self.arrived(method) {
            None => Ok(effect()),
            Some(Fault::Refuse(status)) => Err(status),
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::LoseAnswer) => {
                effect();
                Err(Status::unavailable("the answer was lost"))
            }
        }
    }

    fn schedule_one(&self, request: ScheduleRequest) -> ScheduleResponse {
        let mut truth = self.truth.lock();
        let id = request.id.clone();
        let replayed = truth.triggers.insert(id.clone(), request).is_some();
        ScheduleResponse { id, replayed, generation: 4096, ..ScheduleResponse::default() }
    }

    fn overloaded(&self, id: &str) -> bool {
        let mut truth = self.truth.lock();
        let found = truth.overloaded_once.iter().position(|other| other == id);
        found.map(|at| truth.overloaded_once.remove(at)).is_some()
    }
}

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl SchedulerService for Fake {
    async fn schedule(&self, request: Request<ScheduleRequest>) -> Result<Response<ScheduleResponse>, Status> {
        let request = request.into_inner();
        if request.if_exists() == IfExists::Restart {
            self.truth.lock().requests.push(request.request_id.clone());
        }
        self.suffer("schedule", || self.schedule_one(request)).await.map(Response::new)
    }

    async fn list(&self, _: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let triggers = vec![Trigger { id: "found".into(), ..Default::default() }];
        let coverage = self.truth.lock().coverage.clone();
        Ok(Response::new(ListResponse { triggers, coverage, ..Default::default() }))
    }

    async fn batch_schedule(
        &self,
        request: Request<BatchScheduleRequest>,
    ) -> Result<Response<BatchScheduleResponse>, Status> {
        use batch_schedule_result::Result as Item;
        let items = request.into_inner().items;
        let answer = self
            .suffer("batch_schedule", || {
                let results = items.into_iter().map(|item| {
                    let result = match self.overloaded(&item.id) {
                        true => Item::Error(item_error("OVERLOADED")),
                        false => Item::Ok(self.schedule_one(item)),
                    };
                    BatchScheduleResult { result: Some(result) }
                });
                BatchScheduleResponse { results: results.collect() }
            })
            .await?;
        Ok(Response::new(answer))
    }

    async fn schedule_stream(
        &self,
        request: Request<Streaming<ScheduleStreamRequest>>,
    ) -> Result<Response<Answers<ScheduleStreamResponse>>, Status> {
        use schedule_stream_response::Result as Item;
        if let Some(Fault::Refuse(status)) = self.arrived("schedule_stream") {
            return Err(status);
        }
        let mut requests = request.into_inner();
        let (answers, stream) = mpsc::channel(16);
        let fake = self.clone();
        tokio::spawn(async move {
            let (limit, stalled) = {
                let mut truth = fake.truth.lock();
                (truth.break_stream_after.take(), std::mem::take(&mut truth.stall_stream))
            };
            let mut taken = 0;
            while let Some(Ok(request)) = requests.next().await {
                if stalled {
                    continue;
                }
                let item = request.item.unwrap_or_default();
                let result = match fake.overloaded(&item.id) {
                    true => Item::Error(item_error("OVERLOADED")),
                    false => Item::Ok(fake.schedule_one(item)),
                };
                taken += 1;
                if limit.is_some_and(|limit| taken > limit) {
                    // This item took effect and gets no response.
                    let _ = answers.send(Err(Status::unavailable("going down"))).await;
                    return;
                }
                let answer = ScheduleStreamResponse { sequence: request.sequence, result: Some(result) };
                if answers.send(Ok(answer)).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Answers<WatchResponse>>, Status> {
        let cursor = request.into_inner().cursor;
        if let Some(Fault::Refuse(status)) = self.arrived("watch") {
            return Err(status);
        }
        let truth = self.truth.lock();
        if let Some(status) = truth.watch_error.clone() {
            let events: Answers<WatchResponse> = futures::stream::iter([Err(status)]).boxed();
            return Ok(Response::new(events));
        }
        let after = truth.events.iter().position(|e| e.cursor == cursor).map_or(0, |at| at + 1);
        // Send two events, and then end the stream as a stopping node does.
        let some: Vec<_> = truth.events.iter().skip(after).take(2).cloned().map(Ok).collect();
        let events: Answers<WatchResponse> = match some.is_empty() {
            true => futures::stream::pending().boxed(),
            false => futures::stream::iter(some).boxed(),
        };
        Ok(Response::new(events))
    }

    async fn cancel(&self, request: Request<CancelRequest>) -> Result<Response<CancelResponse>, Status> {
        let request = request.into_inner();
        assert!(!request.request_id.is_empty(), "a mutating call carries a request id");
        self.truth.lock().requests.push(request.request_id);
        self.suffer("cancel", CancelResponse::default).await.map(Response::new)
    }

    async fn abort(&self, request: Request<AbortRequest>) -> Result<Response<AbortResponse>, Status> {
        self.truth.lock().requests.push(request.into_inner().request_id);
        self.suffer("abort", AbortResponse::default).await.map(Response::new)
    }

    async fn retry_now(&self, _: Request<RetryNowRequest>) -> Result<Response<RetryNowResponse>, Status> {
        Err(refusal(Code::FailedPrecondition, "NOT_RETRYING", &[]))
    }

    async fn wait(&self, request: Request<WaitRequest>) -> Result<Response<WaitResponse>, Status> {
        let ends_at = self.suffer("wait", || self.truth.lock().ends_at).await?;
        let wait: std::time::Duration = request.into_inner().wait.expect("a duration").try_into().expect("it is valid");
        let until = tokio::time::Instant::now() + wait;
        tokio::time::sleep_until(ends_at.map_or(until, |at| at.min(until))).await;
        let trigger = Trigger { state: TriggerState::Cancelled.into(), ..Trigger::default() };
        Ok(Response::new(WaitResponse { trigger: Some(trigger), ended: ends_at.is_some_and(|at| at <= until) }))
    }

    async fn get(&self, _: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        Err(refusal(Code::NotFound, "NOT_FOUND", &[]))
    }
}

#[tonic::async_trait]
impl executor_service_server::ExecutorService for Fake {
    async fn poll(&self, _: Request<PollRequest>) -> Result<Response<PollResponse>, Status> {
        self.suffer("poll", PollResponse::default).await.map(Response::new)
    }

    async fn complete(&self, _: Request<CompleteRequest>) -> Result<Response<CompleteResponse>, Status> {
        self.suffer("complete", CompleteResponse::default).await.map(Response::new)
    }

    async fn leaders(&self, _: Request<LeadersRequest>) -> Result<Response<LeadersResponse>, Status> {
        self.suffer("leaders", || {
            let truth = self.truth.lock();
            let leaders = truth.leaders.iter().map(|(partition, endpoint, term)| PartitionLeader {
                partition: *partition,
                endpoint: endpoint.clone(),
                term: *term,
                node: 1,
            });
            LeadersResponse { leaders: leaders.collect(), ..Default::default() }
        })
        .await
        .map(Response::new)
    }
}

// The macro generates the whole impl, because async_trait cannot see methods generated by a macro inside it.
macro_rules! cluster_service {
    ($($name:ident $request:ident $response:ident)*) => {
        #[tonic::async_trait]
        impl proto::admin::v1::cluster_service_server::ClusterService for Fake {
            $(async fn $name(
                &self,
                _: Request<proto::admin::v1::$request>,
            ) -> Result<Response<proto::admin::v1::$response>, Status> {
                self.suffer(stringify!($name), Default::default).await.map(Response::new)
            })*
        }
    };
}

cluster_service! {
    status StatusRequest StatusResponse
    transfer_leader TransferLeaderRequest TransferLeaderResponse
    add_node AddNodeRequest AddNodeResponse
    remove_node RemoveNodeRequest RemoveNodeResponse
    drain_node DrainNodeRequest DrainNodeResponse
    accept_clock AcceptClockRequest AcceptClockResponse
    advance_clock AdvanceClockRequest AdvanceClockResponse
    list_late ListLateRequest ListLateResponse
}

/// Each call has two pages. The pages of a change add up to less than its total.
#[tonic::async_trait]
impl bulk_service_server::BulkService for Fake {
    async fn preview_bulk(
        &self,
        request: Request<PreviewBulkRequest>,
    ) -> Result<Response<PreviewBulkResponse>, Status> {
        let (next, token) = if request.get_ref().page_token.is_empty() { ("2", "") } else { ("", "token") };
        Ok(Response::new(PreviewBulkResponse {
            next_page_token: next.into(),
            token: token.into(),
            ..Default::default()
        }))
    }

    async fn apply_bulk(&self, request: Request<ApplyBulkRequest>) -> Result<Response<ApplyBulkResponse>, Status> {
        assert_eq!(request.get_ref().token, "token");
        let (next, changed_total) = if request.get_ref().page_token.is_empty() { ("2", None) } else { ("", Some(5)) };
        Ok(Response::new(ApplyBulkResponse {
            changed: 1,
            next_page_token: next.into(),
            changed_total,
            ..Default::default()
        }))
    }
}
