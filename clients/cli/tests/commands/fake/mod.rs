//! An in-process gRPC server with fixed responses, on a free port.

mod calendars;
mod gifts;
mod notifications;
mod recovery;
mod sales;
mod series;
pub mod shops;
mod users;
mod wallets;
mod work;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Mutex;
use std::time::Duration;

use futures::{Stream, StreamExt};
use prost_types::Timestamp;
use proto::admin::v1::audit_service_server::AuditServiceServer;
use proto::admin::v1::cluster_service_server::{ClusterService, ClusterServiceServer};
use proto::admin::v1::recovery_service_server::RecoveryServiceServer;
use proto::admin::v1::*;
use proto::gift::v1::gift_service_server::GiftServiceServer;
use proto::notification::v1::notification_service_server::NotificationServiceServer;
use proto::payment::v1::payment_service_server::PaymentServiceServer;
use proto::product::v1::product_service_server::ProductServiceServer;
use proto::sale::v1::sale_service_server::SaleServiceServer;
use proto::series::v1::series_service_server::SeriesServiceServer;
use proto::shop::v1::shop_service_server::ShopServiceServer;
use proto::user::v1::user_service_server::UserServiceServer;
use proto::v1::dead_letter_service_server::{DeadLetterService, DeadLetterServiceServer};
use proto::v1::executor_service_server::{ExecutorService, ExecutorServiceServer};
use proto::v1::scheduler_service_server::{SchedulerService, SchedulerServiceServer};
use proto::v1::topic_service_server::{TopicService, TopicServiceServer};
use proto::v1::*;
use proto::wallet::v1::wallet_service_server::WalletServiceServer;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{TcpListenerStream, UnboundedReceiverStream};
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt};

/// The outcomes that executors have reported, each with the first topic of its executor.
pub static REPORTED: Mutex<Vec<(String, delivery_outcome::Outcome)>> = Mutex::new(Vec::new());

/// Starts the server in its own runtime, and returns its address.
pub fn start() -> (SocketAddr, tokio::runtime::Runtime) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
    let address = listener.local_addr().expect("an address");
    let fake = Fake { address };
    runtime.spawn(async move {
        Server::builder()
            .add_service(SchedulerServiceServer::new(fake.clone()))
            .add_service(ExecutorServiceServer::new(fake.clone()))
            .add_service(TopicServiceServer::new(fake.clone()))
            .add_service(proto::v1::namespace_service_server::NamespaceServiceServer::new(fake.clone()))
            .add_service(proto::v1::bulk_service_server::BulkServiceServer::new(fake.clone()))
            .add_service(proto::admin::v1::alert_service_server::AlertServiceServer::new(fake.clone()))
            .add_service(DeadLetterServiceServer::new(fake.clone()))
            .add_service(GiftServiceServer::new(fake.clone()))
            .add_service(ProductServiceServer::new(fake.clone()))
            .add_service(PaymentServiceServer::new(fake.clone()))
            .add_service(RecoveryServiceServer::new(fake.clone()))
            .add_service(ShopServiceServer::new(fake.clone()))
            .add_service(SaleServiceServer::new(fake.clone()))
            .add_service(UserServiceServer::new(fake.clone()))
            .add_service(AuditServiceServer::new(fake.clone()))
            .add_service(proto::series::v1::calendar_service_server::CalendarServiceServer::new(fake.clone()))
            .add_service(SeriesServiceServer::new(fake.clone()))
            .add_service(WalletServiceServer::new(fake.clone()))
            .add_service(NotificationServiceServer::new(fake.clone()))
            .add_service(ClusterServiceServer::new(fake))
            .serve_with_incoming(TcpListenerStream::new(listener))
            .await
            .expect("the fake serves");
    });
    (address, runtime)
}

#[derive(Clone)]
struct Fake {
    address: SocketAddr,
}

type Answer<T> = Result<Response<T>, Status>;
type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn ok<T>(answer: T) -> Answer<T> {
    Ok(Response::new(answer))
}

fn moment(seconds: i64) -> Option<Timestamp> {
    Some(Timestamp { seconds, nanos: 0 })
}

fn receipt(outcome: Outcome) -> Option<Receipt> {
    Some(Receipt {
        partition: 1,
        log_index: 20,
        generation: 81_920,
        due: moment(1_802_530_800),
        outcome: outcome.into(),
        executor: "e-1".into(),
        ..Receipt::default()
    })
}

fn trigger(id: &str) -> Trigger {
    Trigger {
        namespace: "default".into(),
        id: id.into(),
        topic: "gift".into(),
        due: moment(1_802_530_800),
        payload: "보신각 \u{1b}[31m".into(),
        state: TriggerState::Scheduled.into(),
        generation: 81_920,
        labels: [("customer".to_owned(), "42".to_owned())].into(),
        ..Trigger::default()
    }
}

fn topic(name: &str) -> Option<Topic> {
    Some(Topic {
        namespace: "default".into(),
        name: name.into(),
        limits: Some(TopicLimits { rate_per_second: Some(100), ..TopicLimits::default() }),
        version: 3,
        counts: Some(TopicCounts { scheduled: 7, ..TopicCounts::default() }),
        unconfirmed: Vec::from_iter((name == "partial").then_some(2)),
        ..Topic::default()
    })
}

fn partition(leader: u64, voters: &[u64]) -> PartitionStatus {
    PartitionStatus { leader, voters: voters.into(), ..PartitionStatus::default() }
}

/// Rejects special ids, such as "missing" and "fired", each with its own error.
fn refused(id: &str) -> Result<(), Status> {
    let (code, reason) = match id {
        "missing" => (Code::NotFound, "NOT_FOUND"),
        "taken" => (Code::AlreadyExists, "ALREADY_EXISTS"),
        "fired" => (Code::FailedPrecondition, "ALREADY_FIRED"),
        "told" => (Code::FailedPrecondition, "NOT_DEAD_LETTERED"),
        "fresh" => (Code::FailedPrecondition, "NOT_RETRYING"),
        "early" => (Code::FailedPrecondition, "WRONG_STATE"),
        "moved" => (Code::Aborted, "VERSION_MISMATCH"),
        "denied" => (Code::PermissionDenied, ""),
        "digits" => (Code::Unauthenticated, "TERMINAL_NOT_AUTHENTICATED"),
        "wrong" => (Code::InvalidArgument, "INVALID_FIELD"),
        "down" => (Code::Unavailable, "NO_QUORUM"),
        _ => return Ok(()),
    };
    let mut details = ErrorDetails::new();
    details.set_error_info(reason, "bosingak", HashMap::new());
    if id == "wrong" {
        details.add_bad_request_violation("id", "has a space in it");
    }
    let status = Status::with_error_details(code, "refused", details);
    if id != "fired" {
        return Err(status);
    }
    let mut raw = as_item(status);
    raw.details.push(prost_types::Any {
        type_url: "type.googleapis.com/bosingak.v1.Receipt".into(),
        value: prost::Message::encode_to_vec(&receipt(Outcome::Fired).expect("there is one")),
    });
    let details = prost::Message::encode_to_vec(&raw);
    Err(Status::with_details(code, "refused", details.into()))
}

fn as_item(status: Status) -> proto::RpcStatus {
    prost::Message::decode(status.details()).expect("details")
}

#[tonic::async_trait]
impl SchedulerService for Fake {
    async fn schedule(&self, request: Request<ScheduleRequest>) -> Answer<ScheduleResponse> {
        let request = request.into_inner();
        refused(&request.id)?;
        let existed = request.replaces();
        assert!(request.if_exists() != IfExists::Restart || !request.request_id.is_empty());
        let replayed = request.id == "cancelled" && !existed;
        let state = if replayed { TriggerState::Cancelled } else { TriggerState::Scheduled };
        let local_time = match request.when.and_then(|when| when.when) {
            Some(when::When::Local(local)) => Some(local),
            _ => None,
        };
        ok(ScheduleResponse {
            namespace: request.namespace,
            id: request.id,
            due: moment(1_802_530_800),
            generation: 81_920,
            receipt: receipt(Outcome::Scheduled),
            local_time,
            existed,
            replayed,
            state: state.into(),
        })
    }

    async fn debounce(&self, request: Request<DebounceRequest>) -> Answer<DebounceResponse> {
        let trigger_id = format!("bosingak.debounce.{{{}}}.81920", request.into_inner().id);
        let waits_for = "round-1".into();
        ok(DebounceResponse {
            trigger_id,
            waits_for,
            due: moment(1_802_530_800),
            calls: 1,
            ..DebounceResponse::default()
        })
    }

    async fn transact(&self, request: Request<TransactRequest>) -> Answer<TransactResponse> {
        let mut results = Vec::new();
        for given in request.into_inner().operations {
            let result = match given.operation {
                Some(operation::Operation::Schedule(item)) if item.when.is_some() => {
                    operation_result::Result::Schedule(self.schedule(Request::new(item)).await?.into_inner())
                }
                _ => operation_result::Result::Cancel(CancelResponse { receipt: receipt(Outcome::Cancelled) }),
            };
            results.push(OperationResult { result: Some(result) });
        }
        ok(TransactResponse { results, replayed: false })
    }

    async fn batch_schedule(&self, request: Request<BatchScheduleRequest>) -> Answer<BatchScheduleResponse> {
        use batch_schedule_result::Result as Item;
        let results = request.into_inner().items.into_iter().map(|item| {
            let result = match refused(&item.id) {
                Ok(()) => Item::Ok(ScheduleResponse { id: item.id, ..ScheduleResponse::default() }),
                Err(status) => Item::Error(as_item(status)),
            };
            BatchScheduleResult { result: Some(result) }
        });
        ok(BatchScheduleResponse { results: results.collect() })
    }

    async fn schedule_stream(
        &self,
        _: Request<Streaming<ScheduleStreamRequest>>,
    ) -> Answer<Answers<ScheduleStreamResponse>> {
        Err(Status::unimplemented("the command line does not stream"))
    }

    async fn cancel(&self, _: Request<CancelRequest>) -> Answer<CancelResponse> {
        Err(Status::unimplemented("the command line cancels in batches"))
    }

    async fn batch_cancel(&self, request: Request<BatchCancelRequest>) -> Answer<BatchCancelResponse> {
        use batch_cancel_result::Result as Item;
        let results = request.into_inner().items.into_iter().map(|item| {
            let result = match refused(&item.id) {
                Ok(()) => Item::Ok(CancelResponse { receipt: receipt(Outcome::Cancelled) }),
                Err(status) => Item::Error(as_item(status)),
            };
            BatchCancelResult { result: Some(result) }
        });
        ok(BatchCancelResponse { results: results.collect() })
    }

    async fn reschedule(&self, request: Request<RescheduleRequest>) -> Answer<RescheduleResponse> {
        refused(&request.into_inner().id)?;
        ok(RescheduleResponse { due: moment(1_802_530_800), generation: 81_921, ..RescheduleResponse::default() })
    }

    async fn run_now(&self, request: Request<RunNowRequest>) -> Answer<RunNowResponse> {
        refused(&request.into_inner().id)?;
        ok(RunNowResponse { generation: 81_921, receipt: receipt(Outcome::Fired) })
    }

    async fn abort(&self, request: Request<AbortRequest>) -> Answer<AbortResponse> {
        let id = request.into_inner().id;
        refused(&id)?;
        let (outcome, execution) = match id.as_str() {
            "running" => (Outcome::Aborted, Execution::MayHaveRun),
            "later" => (Outcome::Cancelled, Execution::Unspecified),
            _ => (Outcome::Aborted, Execution::NeverDelivered),
        };
        ok(AbortResponse { receipt: receipt(outcome).map(|it| Receipt { execution: execution.into(), ..it }) })
    }

    async fn retry_now(&self, request: Request<RetryNowRequest>) -> Answer<RetryNowResponse> {
        refused(&request.into_inner().id)?;
        ok(RetryNowResponse { receipt: receipt(Outcome::Retrying) })
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let id = request.into_inner().id;
        refused(&id)?;
        ok(GetResponse { trigger: Some(trigger(&id)) })
    }

    /// Lists five triggers in pages.
    async fn list(&self, request: Request<ListRequest>) -> Answer<ListResponse> {
        let request = request.into_inner();
        let from: u32 = request.page_token.parse().unwrap_or(0);
        let to = (from + request.page_size.min(3)).min(5);
        let next = if to < 5 { to.to_string() } else { String::new() };
        let asked = request.filter.and_then(|filter| filter.states.first().copied());
        let state = asked.unwrap_or(TriggerState::Scheduled.into());
        let triggers = (from..to).map(|n| Trigger { state, ..trigger(&format!("선물-{n}")) }).collect();
        ok(ListResponse { triggers, next_page_token: next })
    }

    async fn watch(&self, _: Request<WatchRequest>) -> Answer<Answers<WatchResponse>> {
        let event = |kind: WatchEventKind, cursor: &str| {
            let trigger = (kind != WatchEventKind::Synced).then(|| trigger("x"));
            Ok(WatchResponse { kind: kind.into(), trigger, cursor: cursor.into() })
        };
        let events = vec![
            event(WatchEventKind::Listed, "c1"),
            event(WatchEventKind::Synced, "c2"),
            event(WatchEventKind::Changed, "c3"),
        ];
        let quiet = futures::stream::pending();
        ok(futures::stream::iter(events).chain(quiet).boxed())
    }

    async fn forecast(&self, _: Request<ForecastRequest>) -> Answer<ForecastResponse> {
        let cell = |n: i64, count| ForecastCell {
            start: moment(1_802_530_800 + 60 * n),
            width: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
            count,
            topics: vec![ForecastTopicCount { topic: "gift".into(), count }],
        };
        ok(ForecastResponse {
            cells: vec![cell(0, 100_000), cell(1, 50_000), cell(2, 1)],
            beyond: 12,
            as_of: moment(1_802_530_000),
        })
    }
}

#[tonic::async_trait]
impl TopicService for Fake {
    async fn get_topic(&self, request: Request<GetTopicRequest>) -> Answer<GetTopicResponse> {
        let has_key = request.metadata().get("authorization").is_some_and(|key| key == "Bearer orders.s3cret");
        let name = request.into_inner().name;
        refused(if name == "guarded" && !has_key { "denied" } else { &name })?;
        ok(GetTopicResponse { topic: topic(&name) })
    }

    async fn list_topics(&self, _: Request<ListTopicsRequest>) -> Answer<ListTopicsResponse> {
        ok(ListTopicsResponse { topics: topic("gift").into_iter().collect() })
    }

    async fn update_topic(&self, request: Request<UpdateTopicRequest>) -> Answer<UpdateTopicResponse> {
        let request = request.into_inner();
        let topic = Topic { limits: request.limits, ..topic(&request.name).unwrap_or_default() };
        ok(UpdateTopicResponse { topic: Some(topic) })
    }

    async fn delete_topic(&self, request: Request<DeleteTopicRequest>) -> Answer<DeleteTopicResponse> {
        match request.into_inner().name.as_str() {
            "gift" => Err(Status::failed_precondition("topic gift is in use (7 scheduled)")),
            name => ok(DeleteTopicResponse { deleted: name != "gone" }),
        }
    }

    async fn pause_delivery(&self, request: Request<PauseDeliveryRequest>) -> Answer<PauseDeliveryResponse> {
        let name = request.into_inner().name;
        if name == "released" {
            return Err(Status::unimplemented(""));
        }
        ok(PauseDeliveryResponse {
            topic: topic(&name).map(|topic| Topic { paused: true, ..topic }),
            outstanding: 2,
            unconfirmed: Vec::from_iter((name == "leaderless").then_some(1)),
        })
    }

    async fn pause_topic(&self, request: Request<PauseTopicRequest>) -> Answer<PauseTopicResponse> {
        let topic = Topic { paused: true, ..topic(&request.into_inner().name).unwrap_or_default() };
        ok(PauseTopicResponse { topic: Some(topic) })
    }

    async fn resume_topic(&self, request: Request<ResumeTopicRequest>) -> Answer<ResumeTopicResponse> {
        ok(ResumeTopicResponse { topic: topic(&request.into_inner().name) })
    }
}

#[tonic::async_trait]
impl DeadLetterService for Fake {
    async fn list_dead_letters(&self, _: Request<ListDeadLettersRequest>) -> Answer<ListDeadLettersResponse> {
        let mut dead = trigger("dead");
        dead.state = TriggerState::DeadLettered.into();
        dead.last_error = "vendor said no\nand again no".into();
        dead.attempt = 5;
        ok(ListDeadLettersResponse { triggers: vec![dead], next_page_token: String::new() })
    }

    async fn requeue_dead_letter(
        &self,
        request: Request<RequeueDeadLetterRequest>,
    ) -> Answer<RequeueDeadLetterResponse> {
        refused(&request.into_inner().id)?;
        ok(RequeueDeadLetterResponse { generation: 81_922, receipt: receipt(Outcome::Fired) })
    }

    async fn drop_dead_letter(&self, request: Request<DropDeadLetterRequest>) -> Answer<DropDeadLetterResponse> {
        refused(&request.into_inner().id)?;
        ok(DropDeadLetterResponse { receipt: receipt(Outcome::DeadLettered) })
    }
}

#[tonic::async_trait]
impl ExecutorService for Fake {
    /// Sends the greeting, delivers one trigger, and accepts every report.
    async fn work(&self, request: Request<Streaming<WorkRequest>>) -> Answer<Answers<WorkResponse>> {
        let mut requests = request.into_inner();
        let (answers, stream) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let say = |message| answers.send(Ok(WorkResponse { message: Some(message) }));
            let mut topic = String::new();
            while let Some(Ok(request)) = requests.next().await {
                let said = match request.message {
                    Some(work_request::Message::Hello(hello)) => {
                        topic.clone_from(&hello.topics[0]);
                        let delivery = Delivery {
                            id: "delivered".into(),
                            topic: topic.clone(),
                            payload: "종".into(),
                            generation: 81_920,
                            attempt: 1,
                            lease: Some(prost_types::Duration { seconds: 30, nanos: 0 }),
                            ..Delivery::default()
                        };
                        let deliveries = Deliveries { deliveries: vec![delivery] };
                        say(work_response::Message::Welcome(Welcome { accepts_release: true, ..Welcome::default() }))
                            .and_then(|()| say(work_response::Message::Deliveries(deliveries)))
                    }
                    Some(work_request::Message::Outcomes(report)) => {
                        let outcomes = report.outcomes.iter().filter_map(|one| one.outcome.clone());
                        REPORTED.lock().expect("not poisoned").extend(outcomes.map(|one| (topic.clone(), one)));
                        let results = report.outcomes.iter().map(|outcome| OutcomeResult {
                            sequence: outcome.sequence,
                            verdict: OutcomeVerdict::Accepted.into(),
                            ..OutcomeResult::default()
                        });
                        say(work_response::Message::Results(OutcomeResults { results: results.collect() }))
                    }
                    Some(work_request::Message::Extend(extend)) => {
                        let results = ExtendResults { extended: extend.leases, ..ExtendResults::default() };
                        say(work_response::Message::Extended(results))
                    }
                    _ => Ok(()),
                };
                if said.is_err() {
                    return;
                }
            }
        });
        ok(UnboundedReceiverStream::new(stream).boxed())
    }

    async fn poll(&self, _: Request<PollRequest>) -> Answer<PollResponse> {
        Err(Status::unimplemented("the command line streams"))
    }

    async fn complete(&self, _: Request<CompleteRequest>) -> Answer<CompleteResponse> {
        Err(Status::unimplemented("the command line streams"))
    }

    async fn leaders(&self, _: Request<LeadersRequest>) -> Answer<LeadersResponse> {
        let endpoint = format!("http://{}", self.address);
        let leader = PartitionLeader { partition: 0, endpoint, node: 1, term: 1 };
        ok(LeadersResponse { leaders: vec![leader], epoch: Some(1), ..Default::default() })
    }
}

#[tonic::async_trait]
impl ClusterService for Fake {
    async fn status(&self, _: Request<StatusRequest>) -> Answer<StatusResponse> {
        let node = |node, reachable| NodeStatus {
            node,
            // `top` calls every endpoint.
            endpoint: format!("http://{}", self.address),
            peer_endpoint: format!("http://node-{node}:7301"),
            reachable,
            draining: false,
            feature_level: if reachable { 1 } else { 0 },
            ..NodeStatus::default()
        };
        ok(StatusResponse {
            cluster: "demo".into(),
            cluster_id: String::new(),
            erased_data: Vec::new(),
            node: 1,
            version: "0.1.0".into(),
            nodes: vec![node(1, true), node(2, true), node(3, false)],
            partitions: vec![PartitionStatus {
                partition: 0,
                leader: 1,
                term: 4,
                applied_index: 99,
                committed_index: 100,
                watermark: moment(1_802_530_800),
                voters: vec![1, 2, 3],
                lag: [(3, 12)].into(),
                canary_age: Some(prost_types::Duration { seconds: 41, nanos: 0 }),
                canary_overdue: true,
                ..PartitionStatus::default()
            }],
            replicas: 0,
            not_member: false,
            remote_executors: Vec::new(),
            executor_partitions: Vec::new(),
            warnings: Vec::new(),
            alarms: vec!["node 3 is unreachable".into()],
            copies: vec![ReplicaCopy {
                from: 1,
                to: 2,
                sent_bytes: 1 << 20,
                total_bytes: 4 << 20,
                time_left: Some(prost_types::Duration { seconds: 9, nanos: 0 }),
                ..ReplicaCopy::default()
            }],
            executors: vec![ExecutorStatus {
                executor: "e-1".into(),
                topics: vec!["gift".into()],
                polls: true,
                ..ExecutorStatus::default()
            }],
        })
    }

    async fn list_late(&self, request: Request<ListLateRequest>) -> Answer<ListLateResponse> {
        let request = request.into_inner();
        let late = |id: &str, cause: LateCause, detail: &str| LateTrigger {
            node: request.node.max(1),
            namespace: "default".into(),
            topic: "gift".into(),
            id: id.into(),
            due: moment(1_802_530_800),
            until: moment(1_802_530_802),
            late: Some(prost_types::Duration { seconds: 2, nanos: 500_000_000 }),
            cause: cause as i32,
            detail: detail.into(),
            ..LateTrigger::default()
        };
        let mut triggers =
            vec![late("g-2", LateCause::NoLeader, "no leader"), late("g-1", LateCause::RateLimit, "paused")];
        triggers.truncate(request.limit as usize);
        ok(ListLateResponse { triggers, missing: vec![3] })
    }

    async fn transfer_leader(&self, request: Request<TransferLeaderRequest>) -> Answer<TransferLeaderResponse> {
        ok(TransferLeaderResponse { leader: request.into_inner().to, term: 5, pinned: true })
    }

    /// Node 2 finishes during the second call, and node 3 is down.
    async fn scrub(&self, request: Request<proto::admin::v1::ScrubRequest>) -> Answer<proto::admin::v1::ScrubResponse> {
        use proto::admin::v1::{ErasedData, ScrubResponse};
        let mut remaining = vec![ErasedData { node: 3, unknown: "it does not respond".into(), ..Default::default() }];
        if request.into_inner().erased_until.is_none() {
            remaining.push(ErasedData { node: 2, erased_at: moment(1_802_530_000), ..Default::default() });
        }
        ok(ScrubResponse { erased_until: moment(1_802_530_800), remaining })
    }

    async fn unpin_leader(&self, _: Request<UnpinLeaderRequest>) -> Answer<UnpinLeaderResponse> {
        ok(UnpinLeaderResponse { was_pinned_to: 2 })
    }

    async fn add_node(&self, _: Request<AddNodeRequest>) -> Answer<AddNodeResponse> {
        ok(AddNodeResponse {
            partitions: vec![partition(1, &[1, 2, 4]), partition(1, &[1, 2, 3])],
            warnings: Vec::new(),
        })
    }

    async fn remove_node(&self, _: Request<RemoveNodeRequest>) -> Answer<RemoveNodeResponse> {
        ok(RemoveNodeResponse { partitions: vec![partition(1, &[1, 2, 4])] })
    }

    async fn plan_rebalance(&self, _: Request<PlanRebalanceRequest>) -> Answer<PlanRebalanceResponse> {
        let moves = vec![ReplicaMove { partition: 0, from: 3, to: 4, voters: vec![1, 2, 4] }];
        ok(PlanRebalanceResponse { replicas: 3, moves, ..Default::default() })
    }

    async fn drain_node(&self, _: Request<DrainNodeRequest>) -> Answer<DrainNodeResponse> {
        ok(DrainNodeResponse { partitions: vec![partition(1, &[1, 2, 3])] })
    }

    async fn accept_clock(&self, _: Request<AcceptClockRequest>) -> Answer<AcceptClockResponse> {
        ok(AcceptClockResponse { accepted: moment(1_802_530_800) })
    }

    async fn advance_clock(&self, request: Request<AdvanceClockRequest>) -> Answer<AdvanceClockResponse> {
        let by = match request.into_inner().target {
            Some(advance_clock_request::Target::By(by)) => Duration::try_from(by).unwrap_or_default(),
            _ => Duration::ZERO,
        };
        ok(AdvanceClockResponse { now: moment(1_802_530_800 + by.as_secs() as i64), fired: 7 })
    }
}
