//! From its eighth failure, a job is reported until it ends: by the node's alert, the verdict and a metric.

use std::time::Duration;

use node::config::Config;
use proto::v1;
use proto::v1::delivery_outcome::Outcome;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use tonic::transport::Channel;

use crate::support::{
    One, advance_clock, after, channel, cluster_with_clock, outcome, poll_request, seconds, until, within,
};
use crate::world::{NOON_BEFORE, World};

const METRIC: &str = "bosingak_topic_failing_triggers{";

/// Reports this outcome for the topic's next delivery.
pub(super) async fn work_once(channel: &Channel, topic: &str, result: Outcome) {
    let mut client = ExecutorServiceClient::new(channel.clone());
    let poll = async || client.poll(poll_request("worker", topic, 1, 1)).await.ok()?.into_inner().deliveries.pop();
    let outcomes = vec![outcome(&until(poll).await, result)];
    let request = v1::CompleteRequest { executor: "worker".into(), outcomes, ..Default::default() };
    until(async || client.complete(request.clone()).await.ok()).await;
}

pub(super) async fn retry_now(channel: &Channel, id: &str) {
    let mut client = SchedulerServiceClient::new(channel.clone());
    let request = v1::RetryNowRequest { id: id.into(), ..Default::default() };
    until(async || client.retry_now(request.clone()).await.ok()).await;
}

pub(super) fn failure() -> Outcome {
    Outcome::Retry(v1::Failure {
        error: "no such column".into(),
        retry_after: Some(seconds(3_600)),
        ..Default::default()
    })
}

/// Schedules a job, and fails its first attempts. It then waits an hour for the next one.
pub(super) async fn fail_new_job(channel: &Channel, id: &str, topic: &str, failures: u32) {
    let mut client = SchedulerServiceClient::new(channel.clone());
    let retry = Some(v1::RetryPolicy { max_attempts: 20, ..Default::default() });
    let request = v1::ScheduleRequest { retry, ..after(id, topic, Duration::ZERO) };
    until(async || client.schedule(request.clone()).await.ok()).await;
    work_once(channel, topic, failure()).await;
    for _ in 1..failures {
        retry_now(channel, id).await;
        work_once(channel, topic, failure()).await;
    }
}

/// Waits until the verdict has exactly these texts about jobs that keep failing.
async fn until_problems(channel: &Channel, expected: &[&str]) {
    let mut client = NamespaceServiceClient::new(channel.clone());
    until(async || {
        let mut problems = client.get_verdict(v1::GetVerdictRequest::default()).await.ok()?.into_inner().problems;
        problems.retain(|problem| problem.kind() == v1::FindingKind::KeepsFailing);
        problems.iter().map(|problem| problem.text.as_str()).eq(expected.iter().copied()).then_some(())
    })
    .await;
}

async fn samples(one: &One) -> Vec<String> {
    one.metrics().await.lines().filter(|line| line.starts_with(METRIC)).map(str::to_owned).collect()
}

async fn alerts(one: &One) -> Vec<v1::Trigger> {
    let request = v1::ListRequest { namespace: "ops".into(), ..Default::default() };
    let mut alerts = one.scheduler().list(request).await.unwrap().into_inner().triggers;
    alerts.retain(|alert| String::from_utf8_lossy(&alert.payload).contains("trigger list --topic mail --retrying"));
    alerts
}

const PROBLEM: &str =
    "default/mail: 1 trigger still being retried after 8 or more failures, such as bad: no such column";

#[tokio::test(flavor = "multi_thread")]
async fn one_job_among_successes_is_reported_from_its_eighth_failure_until_it_ends() {
    let configure = |config: &mut Config| {
        config.partition_count = 1;
        config.alerts_namespace = Some("ops".into());
    };
    let world = World::without_executors(configure).await;
    let one = &world.one;
    fail_new_job(&one.channel, "built-in", "operator.alert", 8).await;
    fail_new_job(&one.channel, "bad", "mail", 7).await;
    for number in 0..19 {
        one.scheduler().schedule(after(&format!("good-{number}"), "mail", Duration::ZERO)).await.unwrap();
        work_once(&one.channel, "mail", Outcome::Success(v1::Success::default())).await;
    }
    until_problems(&one.channel, &[]).await;
    assert_eq!(samples(one).await, [""; 0]);

    retry_now(&one.channel, "bad").await;
    work_once(&one.channel, "mail", failure()).await;
    until_problems(&one.channel, &[PROBLEM]).await;
    let samples_of_one_job = samples(one).await;
    assert!(
        matches!(&samples_of_one_job[..], [sample] if sample.contains("topic=\"mail\"") && sample.ends_with(" 1")),
        "{samples_of_one_job:?}"
    );
    let alert = until(async || alerts(one).await.pop()).await;
    assert_eq!(alert.retry.unwrap().max_backoff, Some(seconds(60)), "an alert does not inherit the default backoff");

    // The node now has only the stored rows, as after an upgrade.
    let world = World::open(world.one.stop().await, NOON_BEFORE, configure).await;
    let one = &world.one;
    until_problems(&one.channel, &[PROBLEM]).await;

    one.scheduler().abort(v1::AbortRequest { id: "bad".into(), ..Default::default() }).await.unwrap();
    until_problems(&one.channel, &[]).await;
    until(async || samples(one).await.is_empty().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_reports_the_job_too() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = cluster_with_clock(dir.path(), 3, true, &["cluster.replicas=3", "cluster.partitions=1"]).await;
    let replicas = || cluster.servers().iter().map(|server| &server.node().partitions()[0]);
    until(async || replicas().find_map(|replica| replica.dispatcher())).await;
    let channel = channel(&cluster.servers()[0].addresses().client.to_string());
    // The grace period of the first leader ends.
    advance_clock(&channel, 1).await;
    fail_new_job(&channel, "bad", "mail", 8).await;

    until(async || replicas().find(|replica| replica.is_leader())?.try_transfer_leadership().await.then_some(())).await;
    until_problems(&channel, &[PROBLEM]).await;
    within(cluster.shutdown()).await;
}
