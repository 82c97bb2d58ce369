//! Limits on pending triggers, on the rate of new ones, and on work in flight.

use std::time::Duration;

use node::call::CallContext;
use node::cluster::quota::PendingCountQuery;
use node::config::Config;
use node::time::clock::Clock;
use proto::admin::v1 as admin;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::v1;
use proto::v1::batch_schedule_result::Result as Item;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::{HOUR, pending_max, update};
use crate::http::support::{Http, TRIGGERS, in_an_hour};
use crate::support::{One, Work, after, channel, cluster_with_clock, outcome, reason, replica, success, until, within};

fn four_quiet_partitions(config: &mut Config) {
    config.partition_count = 4;
    config.canary_interval = None;
}

/// Returns the exceeded quota, its usage and its limit from a rejection.
fn exceeded<T: std::fmt::Debug>(result: Result<T, Status>) -> String {
    let status = result.expect_err("refused");
    let info = status.get_details_error_info().unwrap();
    assert_eq!((status.code(), info.reason.as_str()), (Code::ResourceExhausted, "QUOTA_EXCEEDED"), "{status:?}");
    format!("{}: {} of {}", info.metadata["quota"], info.metadata["used"], info.metadata["limit"])
}

async fn pending(one: &One) -> u64 {
    update(&one.channel, Default::default()).await.pending
}

/// Waits until both nodes count this many pending triggers. The holder counts partition 0 in its copy, which may lag.
async fn until_counted(one: &One, expected: u64) {
    let query = PendingCountQuery { namespace: "default".into() };
    for node in [one.host(0).node(), one.host(1).node()] {
        let counts = async || node.query_all_partitions(&query, CallContext::with_timeout(HOUR)).await.ok();
        until(async || (counts().await?.into_iter().sum::<u64>() == expected).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quota_is_exact() {
    let one = One::start_with(four_quiet_partitions).await;
    let request = |number: u32| after(&format!("{{tag}}-{number}"), "t", HOUR);
    let schedule = async |one: &One, request| one.scheduler().schedule(request).await.map(|it| it.into_inner());
    update(&one.channel, pending_max(100)).await;
    for number in 1..=100 {
        schedule(&one, request(number)).await.unwrap();
    }
    let index = || replica(one.partition_of("{tag}")).published_state().watch_apply_progress().borrow().index;
    let before = index();
    assert_eq!(exceeded(schedule(&one, request(101)).await), "pending_max: 100 of 100");
    assert_eq!(index(), before, "a refusal costs no entry");
    assert!(schedule(&one, request(100)).await.unwrap().replayed);
    let other_content = v1::ScheduleRequest { payload: "other".into(), ..request(100) };
    assert_eq!(reason(schedule(&one, other_content).await).1, "ALREADY_EXISTS");
    schedule(&one, v1::ScheduleRequest { namespace: "other".into(), ..request(101) }).await.unwrap();

    // A pause and a restart keep the quota and the count, and the quota holds in all partitions.
    let mut namespaces = NamespaceServiceClient::new(one.channel.clone());
    namespaces.pause_namespace(v1::PauseNamespaceRequest::default()).await.unwrap();
    let one = One::open(one.stop().await, Clock::real(), four_quiet_partitions).await;
    until_counted(&one, 100).await;
    for number in 0..8 {
        let refused = schedule(&one, after(&format!("anywhere-{number}"), "t", HOUR)).await;
        assert_eq!(exceeded(refused), "pending_max: 100 of 100");
    }
    one.scheduler().cancel(v1::CancelRequest { id: request(1).id, ..Default::default() }).await.unwrap();
    schedule(&one, request(101)).await.unwrap();

    // Duplicates in a batch do not use the quota that its new items need.
    assert!(update(&one.channel, pending_max(150)).await.pause.is_some());
    let new = (0..80).map(|number| after(&format!("batch-{number}"), "t", HOUR));
    let batch = v1::BatchScheduleRequest { items: (2..=101).map(request).chain(new).collect() };
    let results = one.scheduler().batch_schedule(batch).await.unwrap().into_inner().results;
    let count = |replayed| {
        results.iter().filter(|it| matches!(&it.result, Some(Item::Ok(ok)) if ok.replayed == replayed)).count()
    };
    assert_eq!((count(true), count(false), pending(&one).await), (100, 50, 150));

    // Each of the two nodes gets enough items of concurrent batches to fill the quota alone.
    update(&one.channel, pending_max(170)).await;
    let batch = async |batch: u32| {
        let items = (0..60).map(|number| after(&format!("both-{batch}-{number}"), "t", HOUR)).collect();
        let results = one.scheduler().batch_schedule(v1::BatchScheduleRequest { items }).await.unwrap().into_inner();
        results.results.iter().filter(|it| matches!(it.result, Some(Item::Ok(_)))).count()
    };
    assert_eq!(futures::future::join_all([batch(1), batch(2), batch(3)]).await.iter().sum::<usize>(), 20);

    // A restart of an ended trigger needs room. Its retry needs none, and neither does a replacement.
    let again = |number, if_exists: v1::IfExists, request_id: &str| v1::ScheduleRequest {
        if_exists: if_exists.into(),
        request_id: request_id.into(),
        ..request(number)
    };
    let restart = |number, request_id| again(number, v1::IfExists::Restart, request_id);
    let cancel = async |number| {
        one.scheduler().cancel(v1::CancelRequest { id: request(number).id, ..Default::default() }).await.unwrap()
    };
    let transact = async |request_id: &str| {
        let operations = vec![v1::Operation { operation: Some(v1::operation::Operation::Schedule(restart(1, ""))) }];
        let request = v1::TransactRequest { operations, request_id: request_id.into(), ..Default::default() };
        one.scheduler().transact(request).await.map(|it| it.into_inner())
    };
    assert_eq!(exceeded(schedule(&one, restart(1, "a")).await), "pending_max: 170 of 170");
    assert_eq!(exceeded(transact("b").await), "pending_max: 170 of 170");
    schedule(&one, again(2, v1::IfExists::Replace, "c")).await.unwrap();
    schedule(&one, restart(2, "d")).await.unwrap();
    cancel(2).await;
    transact("b").await.unwrap();
    cancel(1).await;
    schedule(&one, request(102)).await.unwrap();
    assert!(schedule(&one, restart(2, "d")).await.unwrap().replayed);
    assert!(transact("b").await.unwrap().replayed);

    until_counted(&one, 170).await;
    let http = Http::of(&one).await;
    assert_eq!(http.post(TRIGGERS, in_an_hour("over-http")).await.reason(), (429, "QUOTA_EXCEEDED"));
    let too_fast = http.patch("/v1/namespaces/default", json!({"schedulesPerSecond": 1_000_001})).await;
    assert_eq!(too_fast.fields(), ["schedulesPerSecond"]);
    for name in ["*", "bosingak"] {
        assert_eq!(
            http.patch(&format!("/v1/namespaces/{name}"), json!({"pendingMax": 1})).await.fields(),
            ["namespace"]
        );
    }
    assert_eq!(http.patch("/v1/namespaces/default", json!({"pendingMax": 0})).await.json["pending"], "170");
    assert_eq!(http.post(TRIGGERS, in_an_hour("over-http")).await.status, 201);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_is_pending_until_it_ends_or_is_dead_lettered() {
    use v1::delivery_outcome::Outcome::{Fail, Retry};
    let one = One::start_with(|config| config.partition_count = 1).await;
    let mut work = Work::open(one.executor(), "e", "t", 0, Vec::new()).await;
    let later = v1::Failure { retry_after: Some(HOUR.try_into().unwrap()), ..Default::default() };
    let cases = [("done", None, 0), ("dead", Some(Fail(Default::default())), 0), ("again", Some(Retry(later)), 1)];
    for (id, failure, left) in cases {
        one.scheduler().schedule(after(id, "t", Duration::ZERO)).await.unwrap();
        let delivery = work.deliveries().await.remove(0);
        assert_eq!(pending(&one).await, 1, "{id}");
        work.report(vec![failure.map_or_else(|| success(&delivery), |failure| outcome(&delivery, failure))]).await;
        work.results().await;
        assert_eq!(pending(&one).await, left, "{id}");
    }
    one.stop().await;
}

/// Fails if nodes do not share how many triggers they have admitted.
#[tokio::test(flavor = "multi_thread")]
async fn all_leaders_share_one_rate() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = cluster_with_clock(dir.path(), 3, true, &["cluster.partitions=3"]).await;
    let nodes = || cluster.servers().iter().map(|server| server.node());
    let channel = channel(&cluster.servers()[0].addresses().client.to_string());
    let schedule =
        async |id: String| SchedulerServiceClient::new(channel.clone()).schedule(after(&id, "t", HOUR)).await;
    update(&channel, v1::UpdateNamespaceRequest { schedules_per_second: Some(5), ..Default::default() }).await;

    for number in 0..5 {
        schedule(format!("{{tag}}-{number}")).await.unwrap();
    }
    // Five triggers in four seconds round up to 2 per second. Fewer would round to 1.
    until(async || {
        nodes().all(|node| node.cluster().quotas.measured_schedules_per_second("default") == 2).then_some(())
    })
    .await;
    for number in 0..12 {
        let refused = schedule(format!("anywhere-{number}")).await;
        let retry = refused.as_ref().unwrap_err().get_details_retry_info().unwrap().retry_delay;
        assert_eq!(retry, Some(Duration::from_millis(200)));
        assert_eq!(exceeded(refused), "schedules_per_second: 5 of 5");
    }
    assert!(schedule("{tag}-4".into()).await.unwrap().into_inner().replayed);

    let target = Some(admin::advance_clock_request::Target::By(Duration::from_millis(500).try_into().unwrap()));
    ClusterServiceClient::new(channel.clone()).advance_clock(admin::AdvanceClockRequest { target }).await.unwrap();
    for number in 5..7 {
        schedule(format!("{{tag}}-{number}")).await.unwrap();
    }
    assert_eq!(exceeded(schedule("{tag}-7".into()).await), "schedules_per_second: 5 of 5");
    within(cluster.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_at_a_time() {
    let one = One::start_with(four_quiet_partitions).await;
    let limits = Some(v1::TopicLimits { max_concurrency: Some(1), ..Default::default() });
    let request = v1::UpdateTopicRequest { name: "t".into(), limits, ..Default::default() };
    let topic = one.topics().update_topic(request).await.unwrap().into_inner().topic;
    assert_eq!(topic.unwrap().max_concurrency_in_force, 1);
    let items = (0..40).map(|number| after(&format!("{{tag}}-{number}"), "t", Duration::ZERO)).collect();
    one.scheduler().batch_schedule(v1::BatchScheduleRequest { items }).await.unwrap();

    let partition = one.server.node().partition_of("default", "{tag}").number();
    let mut work = Work::open(one.executor(), "e", "t", partition, Vec::new()).await;
    let mut namespaces = NamespaceServiceClient::new(one.channel.clone());
    let (mut held, mut completed) = (Vec::new(), 0);
    for reported in 0..40 {
        // Reported work counts as outstanding until its verdict.
        while held.is_empty() || completed < reported {
            match within(work.next()).await {
                v1::work_response::Message::Deliveries(found) => held.extend(found.deliveries),
                v1::work_response::Message::Results(found) => completed += found.results.len(),
                _ => {}
            }
        }
        let backlog = namespaces.list_backlog(v1::ListBacklogRequest::default()).await.unwrap().into_inner();
        assert!(held.len() == 1 && backlog.topics[0].outstanding <= 1, "{held:?} {backlog:?}");
        work.report(vec![success(&held.remove(0))]).await;
    }
    until(async || (pending(&one).await == 0).then_some(())).await;
    one.stop().await;
}
