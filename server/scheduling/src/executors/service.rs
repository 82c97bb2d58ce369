//! ExecutorService: the stream of an executor, and its unary calls.

use std::sync::Arc;

use node::cluster::forward;
use node::error::Error;
use node::leadership::dispatch::{self, Event, Handle, Outbound, Unread};
use node::validate::Violations;
use node::wire;
use prost::Message as _;
use proto::v1;
use proto::v1::executor_service_server::ExecutorService;
use rpc::auth::caller::Caller;
use rpc::calls::{self, Answers};
use rpc::response_size::{LISTED_BYTES_MAX, parts};
use scheduler::dispatcher::{Hello, SessionId};
use scheduler::read;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::ExecutorHandler;
use crate::convert;

/// Most deliveries an executor may hold at once.
const IN_FLIGHT_MAX: u32 = 65_536;
/// Leases of one hello that are looked at. An executor holds what it may, and reports that are not answered.
const HELD_MAX: usize = 2 * IN_FLIGHT_MAX as usize;
/// Messages made ahead of what the connection has taken.
pub(super) const ANSWERS_AHEAD: usize = 4;

#[tonic::async_trait]
impl ExecutorService for ExecutorHandler {
    async fn work(
        &self,
        request: Request<Streaming<v1::WorkRequest>>,
    ) -> Result<Response<Answers<v1::WorkResponse>>, Status> {
        // Passed on once, and only once.
        let may_pass_on = !forward::is_forwarded(request.metadata());
        let caller = Caller::of(request.extensions());
        let mut inbound: Answers<v1::WorkRequest> = Box::pin(request.into_inner());
        use v1::work_request::Message;
        let mut hello = match inbound.next().await {
            Some(Ok(v1::WorkRequest { message: Some(Message::Hello(hello)) })) => hello,
            Some(Err(status)) => return Err(status),
            _ => return Err(Error::invalid("message", "expected hello as the first message").into()),
        };
        let may_pass_on = may_pass_on && !hello.direct;
        if caller.scope().is_none() {
            return self.begin_work(hello, inbound, may_pass_on).await.map(Response::new);
        }
        caller.check_work(&hello.namespace, &hello.topics)?;
        self.refuse_leases(&caller, &mut hello.held).await;
        let (inbound, refusals) = self.screen(caller, inbound);
        Ok(Response::new(refusals.among(self.begin_work(hello, inbound, may_pass_on).await?)))
    }

    async fn poll(&self, request: Request<v1::PollRequest>) -> Result<Response<v1::PollResponse>, Status> {
        Caller::of(request.extensions()).check_work(&request.get_ref().namespace, &request.get_ref().topics)?;
        // Bounded by the wait it asks for rather than by the time of a unary call.
        let answer = self.poll_all(request).await.map_err(Status::from)?;
        Ok(Response::new(answer))
    }

    async fn complete(&self, request: Request<v1::CompleteRequest>) -> Result<Response<v1::CompleteResponse>, Status> {
        let caller = Caller::of(request.extensions());
        calls::answer(&self.node, "Complete", request, async |message, call| {
            self.complete_all(message, &caller, call).await
        })
        .await
    }

    async fn extend_leases(
        &self,
        request: Request<v1::ExtendLeasesRequest>,
    ) -> Result<Response<v1::ExtendLeasesResponse>, Status> {
        let caller = Caller::of(request.extensions());
        calls::answer(&self.node, "ExtendLeases", request, async |message, call| {
            self.extend_all(message, &caller, call).await
        })
        .await
    }

    async fn leaders(&self, request: Request<v1::LeadersRequest>) -> Result<Response<v1::LeadersResponse>, Status> {
        calls::answer(&self.node, "Leaders", request, async |_, _| {
            let leaders = self.node.partitions().iter().map(|partition| {
                let leadership = partition.group().leadership().borrow().clone();
                let (endpoint, node) = leadership.leader.map_or_else(Default::default, |it| (it.endpoint, it.node));
                v1::PartitionLeader { partition: partition.number(), endpoint, node, term: leadership.term }
            });
            let members = self.node.raft().members().into_iter().map(|member| member.endpoint);
            Ok(v1::LeadersResponse { leaders: leaders.collect(), endpoints: members.collect(), epoch: self.epoch() })
        })
        .await
    }
}

/// A session that tells the dispatcher when it is dropped.
struct Session {
    partition: u32,
    id: SessionId,
    dispatcher: Handle,
}

impl Drop for Session {
    fn drop(&mut self) {
        let (partition, id, dispatcher) = (self.partition, self.id, self.dispatcher.clone());
        // Sessions are dropped inside the server's runtime; at its very end nobody needs to know any more.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let _ = dispatcher.tell(partition, Event::Close(id)).await;
            });
        }
    }
}

impl ExecutorHandler {
    /// Returns the cluster epoch; `None` while no replica of this node is open and has applied anything.
    fn epoch(&self) -> Option<u64> {
        let mut stored = self.node.partitions().iter().filter_map(|partition| partition.find_local(read::status).ok());
        stored.find(|status| status.applied > 0).map(|status| status.epoch)
    }

    async fn begin_work(
        &self,
        hello: v1::Hello,
        inbound: Answers<v1::WorkRequest>,
        may_pass_on: bool,
    ) -> Result<Answers<v1::WorkResponse>, Status> {
        let partition = self.node.partition(hello.partition)?.clone();
        let number = partition.number();
        let passed_on = may_pass_on.then(|| hello.clone());
        let hello = hello_of(hello)?;
        let executor = hello.executor.clone();
        // While nobody leads there is nobody to send the executor to; it asks again when it hears so.
        let ready = tokio::time::timeout(self.node.config().call_timeout, partition.ready()).await;
        let dispatcher = match ready.unwrap_or_else(|_| Err(partition.not_leader())) {
            Ok(dispatcher) => dispatcher,
            Err(Error::NotLeader { leader, .. }) => match (leader, passed_on) {
                (Some(leader), Some(hello)) => return Ok(self.relay_work(&leader, hello, inbound).await?),
                (leader, _) => return Ok(go_away(leader)),
            },
            Err(error) => return Err(error.into()),
        };
        let (outbound, outbox) = dispatch::outbox();
        let (reply, welcome) = oneshot::channel();
        let opened = dispatcher.tell(number, Event::Open { hello, outbound, reply }).await;
        let welcome = match (opened, welcome.await) {
            (Ok(()), Ok(welcome)) => welcome,
            _ => return Ok(go_away(partition.leader_endpoint())),
        };
        let session = Session { partition: number, id: welcome.session, dispatcher };
        let first = v1::WorkResponse {
            message: Some(v1::work_response::Message::Welcome(v1::Welcome {
                session: format!("{number}-{}", welcome.session.0),
                adopted: welcome.adopted.into_iter().map(convert::lease).collect(),
                server_time: Some(wire::moment(self.node.clock().wall())),
                accepts_release: true,
                epoch: self.epoch(),
            })),
        };
        let (answers, stream) = mpsc::channel(ANSWERS_AHEAD);
        tokio::spawn(self.clone().answer_work(session, executor, inbound, outbox, first, answers));
        Ok(Box::pin(ReceiverStream::new(stream)))
    }

    /// Runs a session until either side ends it.
    async fn answer_work(
        self,
        session: Session,
        executor: Arc<str>,
        inbound: Answers<v1::WorkRequest>,
        mut outbox: Unread,
        first: v1::WorkResponse,
        answers: mpsc::Sender<Result<v1::WorkResponse, Status>>,
    ) {
        let number = session.partition;
        // Before anything is heard: the welcome comes first, whatever else is to be said.
        if answers.send(Ok(first)).await.is_err() {
            return;
        }
        let talk = async {
            while let Some(outbound) = outbox.recv().await {
                let last = matches!(outbound, Outbound::GoAway { .. });
                if !say(&answers, outbound_message(number, outbound)).await || last {
                    return;
                }
            }
        };
        tokio::select! {
            () = talk => {}
            error = listen(session, executor, inbound, answers.clone()) => {
                let _ = answers.send(Err(error.into())).await;
            }
            () = answers.closed() => {}
            () = self.node.stopping() => {
                let _ = answers.send(Ok(go_away_message("the node is shutting down".into(), None))).await;
            }
        }
    }
}

/// Checks a hello.
pub fn hello_of(hello: v1::Hello) -> Result<Hello, Error> {
    let mut v = Violations::under("hello.");
    v.executor("executor", &hello.executor);
    let namespace = v.namespace("namespace", hello.namespace);
    v.not_reserved_namespace("namespace", &namespace);
    v.executor_topics("topics", &hello.topics);
    v.require((1..=IN_FLIGHT_MAX).contains(&hello.max_in_flight), "max_in_flight", || {
        format!("expected 1 to {IN_FLIGHT_MAX}, got {}", hello.max_in_flight)
    });
    if let Some(polled) = &hello.polled {
        v.executor("polled.executor", &polled.executor);
        super::poll::check_lost_polls(&mut v, "polled.lost_poll_ids", &polled.lost_poll_ids);
    }
    v.finish(())?;
    // The executor says the same again on its next stream: what is no lease, or one too many, is not adopted, and refusing the hello for it
    // would shut the executor out for good.
    let held = hello.held.into_iter().take(HELD_MAX).filter_map(|lease| convert::held_of(lease, "hello.held").ok());
    let poll = hello.polled.is_some();
    let (executor, bytes_max, lost_polls) = match hello.polled {
        Some(polled) => (polled.executor, polled.bytes_max as usize, polled.lost_poll_ids),
        None => (hello.executor, 0, Vec::new()),
    };
    Ok(Hello {
        executor: executor.into(),
        namespace: namespace.into(),
        topics: hello.topics.into_iter().map(Arc::from).collect(),
        in_flight_max: hello.max_in_flight,
        held: held.collect(),
        bytes_max: if bytes_max == 0 { usize::MAX } else { bytes_max },
        poll,
        credit: hello.credit,
        instance: hello.instance,
        lost_polls,
    })
}

/// Brings what an executor says to the dispatcher, until it breaks a rule. When the executor's sending half ends the
/// session ends with it, and the dispatcher hangs up.
async fn listen(
    session: Session,
    executor: Arc<str>,
    mut inbound: Answers<v1::WorkRequest>,
    answers: mpsc::Sender<Result<v1::WorkResponse, Status>>,
) -> Error {
    while let Some(Ok(message)) = inbound.next().await {
        let heard = match heard(session.id, &executor, message) {
            Ok(heard) => heard,
            Err(error) => return error,
        };
        if let Some(refused) = heard.refused
            && !say(&answers, refused).await
        {
            break;
        }
        if let Some(event) = heard.event
            && session.dispatcher.tell(session.partition, event).await.is_err()
        {
            break;
        }
    }
    drop(session);
    std::future::pending().await
}

/// What a message of an executor comes to.
struct Heard {
    /// What the dispatcher is told.
    event: Option<Event>,
    /// The answer to those items that say nothing the dispatcher could be told. The others count: an executor repeats what was not
    /// answered, so a message refused as a whole would come again for ever.
    refused: Option<v1::work_response::Message>,
}

fn heard(session: SessionId, executor: &Arc<str>, message: v1::WorkRequest) -> Result<Heard, Error> {
    use v1::work_request::Message;
    use v1::work_response::Message as Answer;
    let event = match message.message {
        Some(Message::Credit(credit)) => Event::Credit(session, credit.deliveries),
        Some(Message::Drain(_)) => Event::Drain(session),
        Some(Message::Outcomes(report)) => {
            let (outcomes, results) = split(report.outcomes, |outcome| {
                let sequence = outcome.sequence;
                convert::outcome_of(outcome, sequence).map_err(|error| convert::outcome_failed(sequence, error))
            });
            let refused = (!results.is_empty()).then_some(Answer::Results(v1::OutcomeResults { results }));
            let event = (!outcomes.is_empty()).then(|| Event::Report(session, executor.clone(), outcomes));
            return Ok(Heard { event, refused });
        }
        Some(Message::Extend(extend)) => {
            let (leases, lost) =
                split(extend.leases, |lease| convert::held_of(lease.clone(), "extend.leases").map_err(|_| lease));
            let refused =
                (!lost.is_empty()).then(|| Answer::Extended(v1::ExtendResults { extended: Vec::new(), lost }));
            let not_started = extend.not_started;
            let event =
                (!leases.is_empty() || refused.is_none()).then_some(Event::Extend { session, leases, not_started });
            return Ok(Heard { event, refused });
        }
        Some(Message::Hello(_)) => {
            return Err(Error::invalid("message", "expected one hello only, as the first message"));
        }
        None => return Err(Error::invalid("message", "expected one of credit, outcomes, extend, drain, got none")),
    };
    Ok(Heard { event: Some(event), refused: None })
}

/// Those that could be taken, and the answers to the others.
fn split<T, U, E>(items: Vec<T>, take: impl Fn(T) -> Result<U, E>) -> (Vec<U>, Vec<E>) {
    let (mut taken, mut refused) = (Vec::with_capacity(items.len()), Vec::new());
    for item in items {
        match take(item) {
            Ok(item) => taken.push(item),
            Err(answer) => refused.push(answer),
        }
    }
    (taken, refused)
}

/// Sends a message, in parts if it lists more than clients take at once; false when nobody listens any more.
async fn say(answers: &mpsc::Sender<Result<v1::WorkResponse, Status>>, message: v1::work_response::Message) -> bool {
    use v1::work_response::Message;
    let parts: Vec<Message> = match message {
        Message::Results(found) => {
            parts(found.results).into_iter().map(|results| Message::Results(v1::OutcomeResults { results })).collect()
        }
        Message::Extended(found) if found.encoded_len() > LISTED_BYTES_MAX => {
            let extended = parts(found.extended).into_iter();
            let extended = extended.map(|extended| v1::ExtendResults { extended, lost: Vec::new() });
            let lost = parts(found.lost).into_iter().map(|lost| v1::ExtendResults { extended: Vec::new(), lost });
            extended.chain(lost).map(Message::Extended).collect()
        }
        other => vec![other],
    };
    for message in parts {
        if answers.send(Ok(v1::WorkResponse { message: Some(message) })).await.is_err() {
            return false;
        }
    }
    true
}

fn outbound_message(partition: u32, outbound: Outbound) -> v1::work_response::Message {
    use v1::work_response::Message;
    match outbound {
        Outbound::Deliveries(deliveries) => {
            Message::Deliveries(v1::Deliveries { deliveries: convert::deliveries(partition, deliveries) })
        }
        Outbound::Results(results) => {
            Message::Results(v1::OutcomeResults { results: convert::outcome_results(partition, results) })
        }
        Outbound::Assigned { topic, owned, version } => {
            Message::Assignment(v1::ShardAssignment { topic: topic.to_string(), owned, total: 1_024, version })
        }
        Outbound::Extended(extended) => Message::Extended(v1::ExtendResults {
            extended: extended.extended.into_iter().map(convert::lease).collect(),
            lost: extended.lost.into_iter().map(convert::lease).collect(),
        }),
        Outbound::GoAway { reason, leader } => {
            Message::GoAway(v1::GoAway { reason, leader: leader.unwrap_or_default() })
        }
    }
}

pub(super) fn go_away_message(reason: String, leader: Option<String>) -> v1::WorkResponse {
    let go_away = v1::GoAway { reason, leader: leader.unwrap_or_default() };
    v1::WorkResponse { message: Some(v1::work_response::Message::GoAway(go_away)) }
}

fn go_away(leader: Option<String>) -> Answers<v1::WorkResponse> {
    let message = go_away_message("another node leads the partition".into(), leader);
    Box::pin(futures::stream::once(async { Ok(message) }))
}
