//! ExecutorService: the stream of an executor, and its unary calls.
//!
//! A stream is a *session* with one partition's dispatcher. The executor opens it with a `Hello`, and the leader
//! responds with a `Welcome`. A `GoAway` ends it, and makes the executor reconnect.

use std::sync::Arc;

use bytes::Bytes;
use node::cluster::forward;
use node::concurrent::spawn;
use node::error::Error;
use node::leadership::dispatch::{
    self, DispatchEvent, DispatcherHandle, OutboxReceiver, PolledWorkGuard, SessionMessage,
};
use node::validate::Violations;
use node::wire;
use proto::v1;
use proto::v1::executor_service_server::ExecutorService;
use rpc::auth::caller::Caller;
use rpc::calls::{self, MessageStream};
use scheduler::dispatcher::{Hello, Occupancy, SessionId};
use scheduler::read;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::poll_remote::REMOTE_POLL_TIMEOUT;
use super::{ExecutorHandler, responses};
use crate::convert;

/// The maximum number of deliveries that an executor may hold at once.
const IN_FLIGHT_MAX: u32 = 65_536;
/// The maximum number of leases that are read from a hello. An executor lists its running work, and the outcomes that
/// have no result yet.
pub const HELD_LEASES_MAX: usize = 2 * IN_FLIGHT_MAX as usize;
/// The number of responses that are buffered for a slow connection.
pub(super) const BUFFERED_RESPONSES: usize = 4;

#[tonic::async_trait]
impl ExecutorService for ExecutorHandler {
    async fn poll(&self, request: Request<v1::PollRequest>) -> Result<Response<v1::PollResponse>, Status> {
        Caller::from_extensions(request.extensions()).check_subscription_access(
            self.node.extension().topics(),
            &request.get_ref().namespace,
            &request.get_ref().topics,
        )?;
        // A poll is limited by its own `wait`, and not by the call timeout.
        let response = self.long_poll(request.into_inner()).await.map_err(Status::from)?;
        Ok(Response::new(response))
    }

    async fn complete(&self, request: Request<v1::CompleteRequest>) -> Result<Response<v1::CompleteResponse>, Status> {
        let caller = Caller::from_extensions(request.extensions());
        calls::answer_unary_grpc(&self.node, "Complete", request, async |message, call| {
            self.handle_reported_outcomes(message, &caller, call).await
        })
        .await
    }

    async fn extend_leases(
        &self,
        request: Request<v1::ExtendLeasesRequest>,
    ) -> Result<Response<v1::ExtendLeasesResponse>, Status> {
        let caller = Caller::from_extensions(request.extensions());
        calls::answer_unary_grpc(&self.node, "ExtendLeases", request, async |message, call| {
            self.renew_leases(message, &caller, call).await
        })
        .await
    }

    async fn leaders(&self, request: Request<v1::LeadersRequest>) -> Result<Response<v1::LeadersResponse>, Status> {
        calls::answer_unary_grpc(&self.node, "Leaders", request, async |_, _| {
            // A node that cannot reach the leaders rejects every second call.
            self.leader_lookup_rejector.reject_alternately_if_cut_off(&self.node)?;
            let leaders = self.node.partitions().iter().map(|partition| {
                let leadership = partition.raft_group().watch_leadership().borrow().clone();
                let (endpoint, node) =
                    leadership.leader.map_or_else(Default::default, |leader| (leader.client_endpoint, leader.node));
                v1::PartitionLeader { partition: partition.number(), endpoint, node, term: leadership.term }
            });
            let members = self.node.raft().members().into_iter().map(|member| member.client_endpoint);
            Ok(v1::LeadersResponse {
                leaders: leaders.collect(),
                endpoints: members.collect(),
                epoch: self.cluster_epoch(),
            })
        })
        .await
    }
}

/// A session that notifies the dispatcher when it is dropped.
struct SessionGuard {
    partition: u32,
    id: SessionId,
    dispatcher: DispatcherHandle,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let partition = self.partition;
        let id = self.id;
        let dispatcher = self.dispatcher.clone();
        // There is no runtime only at the end of the shutdown, when the dispatcher no longer needs the event.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let _ = dispatcher.send(partition, DispatchEvent::CloseSession(id)).await;
            });
        }
    }
}

impl ExecutorHandler {
    /// Serves `Work`, the stream of an executor.
    pub(crate) async fn open_stream(
        self,
        request: Request<MessageStream<v1::WorkRequest>>,
    ) -> Result<MessageStream<Bytes>, Status> {
        let is_forwarded = forward::is_forwarded(request.metadata());
        let caller = Caller::from_extensions(request.extensions());
        let mut inbound = request.into_inner();
        use v1::work_request::Message;
        let mut hello = match inbound.next().await {
            Some(Ok(v1::WorkRequest { message: Some(Message::Hello(hello)) })) => hello,
            Some(Err(status)) => return Err(status),
            _ => return Err(Error::invalid("message", "expected hello as the first message").into()),
        };
        let built_in = self.node.extension().topics();
        caller.check_subscription_access(built_in, &hello.namespace, &hello.topics)?;
        self.node.fairness().count_call(&hello.namespace, is_forwarded || hello.polled.is_some());
        // A stream is forwarded at most once. A `direct` executor connects to leaders itself, so it gets the leader's
        // address instead.
        let may_forward = !is_forwarded && !hello.direct;
        // A caller that is not restricted to certain namespaces or topics needs no filter.
        if !caller.has_namespace_or_topic_limits() {
            return self.open_session(hello, inbound, may_forward).await;
        }
        caller.check_subscription_access(built_in, &hello.namespace, &hello.run_alone_exempt_topics)?;
        self.remove_forbidden_leases(&caller, &mut hello.held).await;
        let (inbound, refusals) = self.filter_stream_by_scope(caller, inbound);
        Ok(refusals.merge_into(self.open_session(hello, inbound, may_forward).await?))
    }

    /// Returns the cluster epoch; `None` while no replica of this node is open and has applied anything.
    fn cluster_epoch(&self) -> Option<u64> {
        let mut stored = self
            .node
            .partitions()
            .iter()
            .filter_map(|partition| partition.local_replica()?.read_few_rows_local(read::meta).ok());
        stored.find(|meta| meta.applied_index > 0).map(|meta| meta.epoch)
    }

    async fn open_session(
        &self,
        hello: v1::Hello,
        inbound: MessageStream<v1::WorkRequest>,
        may_forward: bool,
    ) -> Result<MessageStream<Bytes>, Status> {
        let partition = self.node.partition(hello.partition)?.clone();
        let number = partition.number();
        let hello_to_forward = may_forward.then(|| hello.clone());
        let hello = parse_hello(hello)?;
        let executor = hello.executor.clone();
        // Without a leader, the executor gets a GoAway with no address, and reconnects.
        let ready = tokio::select! {
            ready = tokio::time::timeout(self.node.config().call_timeout, partition.wait_for_dispatcher()) => ready,
            () = self.node.fitness().wait_until_cut_off_from(&partition) => return Ok(not_leader_stream(None)),
        };
        let dispatcher = match ready.unwrap_or_else(|_| Err(partition.not_leader_error())) {
            Ok(dispatcher) => dispatcher,
            Err(Error::NotLeader { leader, .. }) => match (leader, hello_to_forward) {
                (Some(leader), Some(hello)) => {
                    return Ok(self.relay_stream_to_leader(partition, &leader, hello, inbound).await?);
                }
                (leader, _) => return Ok(not_leader_stream(leader)),
            },
            Err(error) => return Err(error.into()),
        };
        // Another node has forwarded a unary poll as a stream. It gets one batch of work.
        if hello.is_poll {
            let work = dispatcher.send_and_await_reply(number, |reply| DispatchEvent::PollForWork(hello, reply)).await;
            return Ok(work.map_or_else(
                || not_leader_stream(partition.leader_endpoint()),
                |work| answer_remote_poll(work, inbound),
            ));
        }
        let (outbound, outbox) =
            dispatch::encoding_outbox_channel(move |outbound| responses::encode_session_message(number, outbound));
        let Some(welcome) = dispatcher
            .send_and_await_reply(number, |reply| DispatchEvent::OpenSession { hello, outbound, reply })
            .await
        else {
            return Ok(not_leader_stream(partition.leader_endpoint()));
        };
        let session = SessionGuard { partition: number, id: welcome.session, dispatcher };
        let welcome_message = responses::encode(v1::work_response::Message::Welcome(v1::Welcome {
            session: format!("{number}-{}", welcome.session.0),
            adopted: welcome.adopted.into_iter().map(convert::lease_to_proto_without_progress).collect(),
            server_time: Some(wire::timestamp_to_proto(self.node.clock().wall_time())),
            // The executor may report the outcomes `Release` and `Snooze`.
            accepts_release: true,
            seller_name: Some(self.node.config().seller_name.clone()),
            epoch: self.cluster_epoch(),
        }));
        let (sender, stream) = mpsc::channel(BUFFERED_RESPONSES);
        spawn(self.clone().run_session(session, executor, inbound, outbox, welcome_message, sender));
        Ok(Box::pin(ReceiverStream::new(stream)))
    }

    /// Runs a session until either side ends it.
    async fn run_session(
        self,
        session: SessionGuard,
        executor: Arc<str>,
        inbound: MessageStream<v1::WorkRequest>,
        mut outbox: OutboxReceiver<Vec<Bytes>>,
        welcome_message: Bytes,
        sender: mpsc::Sender<Result<Bytes, Status>>,
    ) {
        // Send the welcome before reading any request, so that it is always the first response.
        if sender.send(Ok(welcome_message)).await.is_err() {
            return;
        }
        let send = async {
            // The dispatcher closes the outbox after a GoAway.
            while let Some(messages) = outbox.recv().await {
                if !send_all(&sender, messages).await {
                    return;
                }
            }
        };
        let partition = &self.node.partitions()[session.partition as usize];
        tokio::select! {
            () = send => {}
            // A leader that is cut off does not learn that another one was elected.
            () = self.node.fitness().wait_until_cut_off_from(partition) => {
                let _ = sender.send(Ok(responses::encode_go_away("the node is unfit to serve".into(), None))).await;
            }
            error = pass_requests_to_dispatcher(&self, session, executor, inbound, sender.clone()) => {
                let _ = sender.send(Err(error.into())).await;
            }
            () = sender.closed() => {}
            () = self.node.lifecycle().wait_until_stopping() => {
                let _ = sender.send(Ok(responses::encode_go_away("the node is shutting down".into(), None))).await;
            }
        }
    }
}

/// Returns the response stream for a poll that another node has forwarded. It ends only after the request stream, so
/// that the HTTP/2 stream is not reset.
fn answer_remote_poll(mut work: PolledWorkGuard, inbound: MessageStream<v1::WorkRequest>) -> MessageStream<Bytes> {
    let welcome = responses::encode(v1::work_response::Message::Welcome(v1::Welcome::default()));
    let deliveries = responses::encode_session_message(
        work.partition,
        SessionMessage::Deliveries(std::mem::take(&mut work.deliveries)),
    );
    let idle_demand = work.idle_demand.map_or_else(Vec::new, |demand| {
        responses::encode_session_message(work.partition, SessionMessage::IdleDemand(demand))
    });
    // Without this, dropping `work` would return its leases to the dispatcher.
    work.keep_leases();
    let end = inbound.timeout(REMOTE_POLL_TIMEOUT).map_while(|_| None);
    Box::pin(tokio_stream::iter([welcome].into_iter().chain(deliveries).chain(idle_demand)).map(Ok).chain(end))
}

/// Validates a hello.
pub fn parse_hello(hello: v1::Hello) -> Result<Hello, Error> {
    let mut violations = Violations::with_prefix("hello.");
    violations.check_executor_name("executor", &hello.executor);
    let namespace = violations.check_namespace_or_default("namespace", hello.namespace);
    violations.reject_reserved_namespace("namespace", &namespace);
    violations.check_executor_topics("topics", &hello.topics);
    violations.require((1..=IN_FLIGHT_MAX).contains(&hello.max_in_flight), "max_in_flight", || {
        format!("expected 1 to {IN_FLIGHT_MAX}, got {}", hello.max_in_flight)
    });
    // `polled` is set only by a node that forwards a poll. Lost polls are earlier ones whose responses never reached
    // the executor.
    if let Some(polled) = &hello.polled {
        violations.check_executor_name("polled.executor", &polled.executor);
        super::poll::check_lost_poll_count(&mut violations, "polled.lost_poll_ids", &polled.lost_poll_ids);
    }
    violations.into_result(())?;
    // Ignore invalid and excess leases. The executor sends the same list on its next stream, so rejecting the hello
    // would lock it out permanently.
    let held =
        hello.held.into_iter().take(HELD_LEASES_MAX).filter_map(|lease| convert::parse_lease(lease, "hello.held").ok());
    let is_poll = hello.polled.is_some();
    let occupancy = hello.polled.as_ref().map_or(0, |polled| polled.occupancy);
    let (executor, bytes_max, lost_polls) = match hello.polled {
        Some(polled) => (polled.executor, polled.bytes_max as usize, polled.lost_poll_ids),
        None => (hello.executor, 0, Vec::new()),
    };
    Ok(Hello {
        executor: executor.into(),
        namespace: namespace.into(),
        topics: hello.topics.into_iter().map(Arc::from).collect(),
        in_flight_max: hello.max_in_flight,
        held_leases: held.collect(),
        bytes_max: if bytes_max == 0 { usize::MAX } else { bytes_max },
        is_poll,
        reduced_initial_credit: hello.credit,
        process_or_poll_id: hello.instance,
        lost_poll_ids: lost_polls,
        accepts_offers: hello.accepts_offers,
        handler_count: hello.handlers.min(IN_FLIGHT_MAX),
        reports_occupancy: hello.reports_occupancy,
        run_alone_exempt_topics: hello.run_alone_exempt_topics.into_iter().map(Arc::from).collect(),
        occupancy: convert::parse_occupancy("hello.polled.occupancy", occupancy)?,
    })
}

/// Passes an executor's requests to the dispatcher, and returns only for a protocol error. When the requests end, the
/// session is dropped, and the dispatcher closes the outbox.
async fn pass_requests_to_dispatcher(
    handler: &ExecutorHandler,
    session: SessionGuard,
    executor: Arc<str>,
    mut inbound: MessageStream<v1::WorkRequest>,
    sender: mpsc::Sender<Result<Bytes, Status>>,
) -> Error {
    while let Some(message) = inbound.next().await {
        let message = match message {
            Ok(message) => message,
            Err(status) if status.code() == tonic::Code::InvalidArgument => return Error::Remote(Box::new(status)),
            Err(_) => break,
        };
        let parsed = match parse_request(handler, &session, &executor, message).await {
            Ok(parsed) => parsed,
            Err(error) => return error,
        };
        if let Some(refused) = parsed.rejection_response
            && !send_all(&sender, responses::encode_in_parts(refused)).await
        {
            break;
        }
        if let Some(event) = parsed.event
            && session.dispatcher.send(session.partition, event).await.is_err()
        {
            break;
        }
    }
    drop(session);
    std::future::pending().await
}

/// A validated message of an executor.
struct ParsedRequest {
    /// The event for the dispatcher.
    event: Option<DispatchEvent>,
    /// The response to the invalid items. The valid ones are still processed: an executor resends unanswered items, so
    /// a message that was rejected as a whole would be retried forever.
    rejection_response: Option<v1::work_response::Message>,
}

async fn parse_request(
    handler: &ExecutorHandler,
    session: &SessionGuard,
    executor: &Arc<str>,
    message: v1::WorkRequest,
) -> Result<ParsedRequest, Error> {
    use v1::work_request::Message;
    use v1::work_response::Message as ResponseMessage;
    let partition = session.partition;
    let session = session.id;
    let event = match message.message {
        Some(Message::Credit(v1::Credit { deliveries, max_in_flight: 0, withdrawn: 0 })) => {
            DispatchEvent::AddCredit(session, deliveries)
        }
        Some(Message::Credit(v1::Credit { deliveries, max_in_flight, withdrawn })) => {
            if max_in_flight > IN_FLIGHT_MAX {
                let expected = format!("expected at most {IN_FLIGHT_MAX}, got {max_in_flight}");
                return Err(Error::invalid("credit.max_in_flight", expected));
            }
            DispatchEvent::ChangeLimitAndCredit {
                session,
                in_flight_max: max_in_flight,
                withdrawn_credit: withdrawn,
                credit: deliveries,
            }
        }
        Some(Message::Occupancy(number)) => {
            let occupancy = convert::parse_occupancy("occupancy", number)?;
            DispatchEvent::ReportOccupancy(session, occupancy.unwrap_or(Occupancy::Busy))
        }
        Some(Message::Drain(_)) => DispatchEvent::Drain(session),
        Some(Message::Outcomes(report)) => {
            let feature_level = handler.node.partition(partition)?.feature_level_for_writes();
            #[expect(clippy::result_large_err, reason = "the error is a response, which is sent next")]
            let (mut outcomes, mut results) = convert_each(report.outcomes, |outcome| {
                let sequence = outcome.sequence;
                convert::parse_outcome(handler.node.extension(), outcome, sequence, feature_level)
                    .map_err(|error| convert::outcome_error_result(sequence, error))
            });
            // Prepares the jobs' output data for the log, and removes the outcomes whose output is rejected.
            results.extend(handler.encrypt_or_reject_outputs(partition, &mut outcomes).await);
            let refused = (!results.is_empty()).then_some(ResponseMessage::Results(v1::OutcomeResults { results }));
            let event =
                (!outcomes.is_empty()).then(|| DispatchEvent::ReportOutcomes(session, executor.clone(), outcomes));
            return Ok(ParsedRequest { event, rejection_response: refused });
        }
        Some(Message::Extend(extend)) => {
            let (leases, lost) = convert_each(extend.leases, |lease| {
                convert::parse_lease(lease.clone(), "extend.leases")
                    .map_err(|_| v1::HeldLease { progress: None, ..lease })
            });
            let refused =
                (!lost.is_empty()).then(|| ResponseMessage::Extended(v1::ExtendResults { extended: Vec::new(), lost }));
            let handlers_not_started = extend.not_started;
            // An empty request is passed on too, because executors use its response to confirm a drain.
            let event = (!leases.is_empty() || refused.is_none()).then_some(DispatchEvent::ExtendSessionLeases {
                session,
                leases,
                handlers_not_started,
            });
            return Ok(ParsedRequest { event, rejection_response: refused });
        }
        Some(Message::Hello(_)) => {
            return Err(Error::invalid("message", "expected one hello only, as the first message"));
        }
        None => {
            return Err(Error::invalid(
                "message",
                "expected one of credit, outcomes, extend, drain, occupancy, got none",
            ));
        }
    };
    Ok(ParsedRequest { event: Some(event), rejection_response: None })
}

/// Splits items into the converted ones and the errors of the others.
fn convert_each<T, U, E>(items: Vec<T>, convert_item: impl Fn(T) -> Result<U, E>) -> (Vec<U>, Vec<E>) {
    let mut converted = Vec::with_capacity(items.len());
    let mut refused = Vec::new();
    for item in items {
        match convert_item(item) {
            Ok(item) => converted.push(item),
            Err(response) => refused.push(response),
        }
    }
    (converted, refused)
}

/// Returns false if the executor has disconnected.
async fn send_all(sender: &mpsc::Sender<Result<Bytes, Status>>, messages: Vec<Bytes>) -> bool {
    for message in messages {
        if sender.send(Ok(message)).await.is_err() {
            return false;
        }
    }
    true
}

fn not_leader_stream(leader: Option<String>) -> MessageStream<Bytes> {
    let message = responses::encode_go_away("another node leads the partition".into(), leader);
    Box::pin(futures::stream::once(async { Ok(message) }))
}
