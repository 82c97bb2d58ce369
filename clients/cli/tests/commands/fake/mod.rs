//! An in-process gRPC server with fixed responses, on a free port.

mod calendars;
mod cluster;
mod gifts;
mod notifications;
mod recovery;
mod sales;
mod series;
pub mod shops;
mod triggers;
mod users;
mod wallets;
mod work;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;

use futures::{Stream, StreamExt};
use parking_lot::{Condvar, Mutex};
use prost_types::Timestamp;
use proto::admin::v1::audit_service_server::AuditServiceServer;
use proto::admin::v1::cluster_service_server::ClusterServiceServer;
use proto::admin::v1::recovery_service_server::RecoveryServiceServer;
use proto::gift::v1::gift_service_server::GiftServiceServer;
use proto::notification::v1::notification_service_server::NotificationServiceServer;
use proto::payment::v1::payment_service_server::PaymentServiceServer;
use proto::product::v1::product_service_server::ProductServiceServer;
use proto::sale::v1::sale_service_server::SaleServiceServer;
use proto::series::v1::series_service_server::SeriesServiceServer;
use proto::shop::v1::shop_service_server::ShopServiceServer;
use proto::user::v1::user_service_server::UserServiceServer;
use proto::v1::dead_letter_service_server::DeadLetterServiceServer;
use proto::v1::executor_service_server::{ExecutorService, ExecutorServiceServer};
use proto::v1::scheduler_service_server::SchedulerServiceServer;
use proto::v1::topic_service_server::{TopicService, TopicServiceServer};
use proto::v1::*;
use proto::wallet::v1::wallet_service_server::WalletServiceServer;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt};

/// The first topic of the executor, for each renewal of leases.
pub static RENEWED_TOPICS: Mutex<Vec<String>> = Mutex::new(Vec::new());
/// Signals a change of [`RENEWED_TOPICS`].
pub static RENEWAL_ARRIVED: Condvar = Condvar::new();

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
            .serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)))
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

fn timestamp(seconds: i64) -> Option<Timestamp> {
    Some(Timestamp { seconds, nanos: 0 })
}

fn receipt(outcome: Outcome) -> Option<Receipt> {
    Some(Receipt {
        partition: 1,
        log_index: 20,
        generation: 81_920,
        due: timestamp(1_802_530_800),
        outcome: outcome.into(),
        executor: "e-1".into(),
        ..Receipt::default()
    })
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

/// Returns the id, unless it is one of the special ones.
fn accepted(id: String) -> Result<String, Status> {
    refused(&id).map(|()| id)
}

fn as_item(status: Status) -> proto::RpcStatus {
    prost::Message::decode(status.details()).expect("details")
}

#[tonic::async_trait]
impl TopicService for Fake {
    async fn get_topic(&self, request: Request<GetTopicRequest>) -> Answer<GetTopicResponse> {
        let has_key = request.metadata().get("authorization").is_some_and(|key| key == "Bearer orders.s3cret");
        let name = request.into_inner().name;
        refused(if name == "guarded" && !has_key { "denied" } else { &name })?;
        ok(GetTopicResponse { topic: topic(&name) })
    }

    async fn list_topics(&self, request: Request<ListTopicsRequest>) -> Answer<ListTopicsResponse> {
        let namespace = accepted(request.into_inner().namespace)?;
        ok(ListTopicsResponse { topics: topic("gift").into_iter().filter(|_| namespace != "unused").collect() })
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
        ok(PauseDeliveryResponse {
            topic: topic(&name).map(|topic| Topic { paused: true, ..topic }),
            outstanding: 2,
            unconfirmed: Vec::from_iter((name == "leaderless").then_some(1)),
        })
    }

    async fn resume_topic(&self, request: Request<ResumeTopicRequest>) -> Answer<ResumeTopicResponse> {
        ok(ResumeTopicResponse { topic: topic(&request.into_inner().name) })
    }
}

#[tonic::async_trait]
impl ExecutorService for Fake {
    /// Sends the greeting, delivers one trigger, and accepts every report.
    async fn work(&self, request: Request<Streaming<WorkRequest>>) -> Answer<Answers<WorkResponse>> {
        let mut requests = request.into_inner();
        let (answers, stream) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let send = |message| answers.send(Ok(WorkResponse { message: Some(message) }));
            let mut topic = String::new();
            while let Some(Ok(request)) = requests.next().await {
                let sent = match request.message {
                    Some(work_request::Message::Hello(hello)) => {
                        topic.clone_from(&hello.topics[0]);
                        let mut delivery = Delivery {
                            id: "delivered".into(),
                            topic: topic.clone(),
                            payload: "종".into(),
                            generation: 81_920,
                            attempt: 1,
                            lease: Some(prost_types::Duration { seconds: 30, nanos: 0 }),
                            ..Delivery::default()
                        };
                        if topic == "full-pipe" {
                            delivery.payload = vec![b'x'; 2 << 20].into();
                            delivery.lease = Some(prost_types::Duration { seconds: 6, nanos: 0 });
                        }
                        let deliveries = Deliveries { deliveries: vec![delivery] };
                        send(work_response::Message::Welcome(Welcome { accepts_release: true, ..Welcome::default() }))
                            .and_then(|()| send(work_response::Message::Deliveries(deliveries)))
                    }
                    Some(work_request::Message::Outcomes(report)) => {
                        let outcomes = report.outcomes.iter().filter_map(|one| one.outcome.clone());
                        REPORTED.lock().extend(outcomes.map(|one| (topic.clone(), one)));
                        let results = report.outcomes.iter().map(|outcome| OutcomeResult {
                            sequence: outcome.sequence,
                            verdict: OutcomeVerdict::Accepted.into(),
                            ..OutcomeResult::default()
                        });
                        send(work_response::Message::Results(OutcomeResults { results: results.collect() }))
                    }
                    Some(work_request::Message::Extend(extend)) => {
                        RENEWED_TOPICS.lock().push(topic.clone());
                        RENEWAL_ARRIVED.notify_all();
                        let results = ExtendResults { extended: extend.leases, ..ExtendResults::default() };
                        send(work_response::Message::Extended(results))
                    }
                    _ => Ok(()),
                };
                if sent.is_err() {
                    return;
                }
            }
        });
        ok(UnboundedReceiverStream::new(stream).boxed())
    }

    async fn leaders(&self, _: Request<LeadersRequest>) -> Answer<LeadersResponse> {
        let endpoint = format!("http://{}", self.address);
        let leader = PartitionLeader { partition: 0, endpoint, node: 1, term: 1 };
        ok(LeadersResponse { leaders: vec![leader], epoch: Some(1), ..Default::default() })
    }
}
