//! A server that consists of the scheduler's crates alone. This program does not link commerce.

use std::time::Duration;

use node::config::Config;
use node::extension::NoExtension;
use node::time::clock::Clock;
use node::{Node, tasks};
use proto::series::v1::series_service_client::SeriesServiceClient;
use proto::series::v1::{PutSeriesRequest, Series, Template, series};
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::{self, delivery_outcome, when};
use rpc::gateway::Gateway;
use rpc::listener::{self, PortRole};
use services::Scheduling;
use tokio::net::TcpListener;
use tonic::service::RoutesBuilder;
use tonic::transport::Channel;

const SECOND: prost_types::Duration = prost_types::Duration { seconds: 1, nanos: 0 };

async fn start(config: Config) -> (Node, Channel) {
    let clients = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let peers = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address_of = |listener: &TcpListener| listener.local_addr().expect("bound").to_string();
    let url = format!("http://{}", address_of(&clients));
    let member =
        raft::Member { node: config.node_id, client_endpoint: address_of(&clients), peer_endpoint: address_of(&peers) };
    let node = tasks::open_node(config, member.clone(), peers, Clock::real(), &NoExtension).await.expect("opens");
    let scheduling = Scheduling::new(&node);
    for task in tasks::background_tasks(&node, |_| Vec::new()).into_iter().chain(scheduling.background_tasks()) {
        tokio::spawn(task);
    }

    let gateway = Gateway::new(node.clone(), Box::new(NoExtension), scheduling.calls());
    let mut routes = RoutesBuilder::default();
    scheduling.add_undeclared_grpc_methods(&mut routes);
    let router = routes.routes().into_axum_router().merge(rpc::grpc::declared_calls_router(&gateway));
    let router = rpc::authenticate::with_authentication(router, gateway);
    tokio::spawn(listener::serve(node.clone(), PortRole::Client, router, clients, Default::default()));

    node.raft().bootstrap(&[member]).await.expect("bootstraps");
    node.lifecycle().end_bootstrap();
    node.wait_until_ready().await;
    (node, Channel::from_shared(url).expect("a URL").connect_lazy())
}

/// Waits for the next job of a topic, and completes it.
async fn run_next_job(channel: &Channel, topic: &str) -> v1::Delivery {
    let mut executors = ExecutorServiceClient::new(channel.clone());
    let poll = v1::PollRequest {
        executor: "worker".into(),
        topics: vec![topic.into()],
        max: 1,
        wait: Some(SECOND),
        ..Default::default()
    };
    let job = loop {
        if let Some(job) = executors.poll(poll.clone()).await.expect("polled").into_inner().deliveries.pop() {
            break job;
        }
    };
    let outcome = v1::DeliveryOutcome {
        id: job.id.clone(),
        generation: job.generation,
        token: job.token,
        attempt: job.attempt,
        outcome: Some(delivery_outcome::Outcome::Success(Default::default())),
        ..Default::default()
    };
    let complete = v1::CompleteRequest { executor: poll.executor, outcomes: vec![outcome], omit_receipts: false };
    let results = executors.complete(complete).await.expect("completed").into_inner().results;
    assert_eq!(results[0].verdict(), v1::OutcomeVerdict::Accepted, "{results:?}");
    job
}

async fn run_a_job(channel: &Channel) {
    let mut triggers = SchedulerServiceClient::new(channel.clone());
    let when = Some(v1::When { when: Some(when::When::After(SECOND)) });
    let job = v1::ScheduleRequest {
        id: "job".into(),
        topic: "mail".into(),
        payload: "hello".into(),
        when,
        ..Default::default()
    };
    triggers.schedule(job).await.expect("scheduled");
    assert_eq!(run_next_job(channel, "mail").await.payload, "hello");
    let stored = triggers.get(v1::GetRequest { id: "job".into(), ..Default::default() }).await.expect("found");
    assert_eq!(stored.into_inner().trigger.expect("a trigger").state(), v1::TriggerState::Completed);
}

async fn run_a_series(channel: &Channel) {
    let trigger = Some(Template { topic: "reports".into(), ..Default::default() });
    let series = Series { id: "tick".into(), rule: Some(series::Rule::Every(SECOND)), trigger, ..Default::default() };
    let put = PutSeriesRequest { series: Some(series), ..Default::default() };
    SeriesServiceClient::new(channel.clone()).put_series(put).await.expect("stored");
    let first = run_next_job(channel, "reports").await;
    let second = run_next_job(channel, "reports").await;
    assert_eq!([&first.labels["series"], &second.labels["series"]], ["tick"; 2]);
    assert_ne!(first.id, second.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_commerce_runs_a_job_and_a_series() {
    let dir = tempfile::tempdir().expect("a directory");
    let story = async {
        let (node, channel) = start(Config { partition_count: 2, ..Config::for_tests(dir.path().join("data")) }).await;
        tokio::join!(run_a_job(&channel), run_a_series(&channel));
        node.reject_commands_and_end_streams();
        node.raft().shutdown().await;
    };
    tokio::time::timeout(Duration::from_secs(120), story).await.expect("the jobs ran");
}
