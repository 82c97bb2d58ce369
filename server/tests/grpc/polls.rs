//! Polls and credit with many partitions, and through nodes that have only some of them.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::admin::v1::StatusRequest;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::support::{One, Work, after, reason, request, seconds, success, until, within};

async fn poll(channel: &Channel, max: u32, wait_seconds: i64) -> Vec<v1::Delivery> {
    let wait = Some(seconds(wait_seconds));
    let poll = v1::PollRequest { executor: "w".into(), topics: vec!["t".into()], max, wait, ..Default::default() };
    within(ExecutorServiceClient::new(channel.clone()).poll(poll)).await.expect("a response").into_inner().deliveries
}

/// Schedules triggers that are due at once. They are in one partition, because their ids have one tag.
async fn schedule(channel: &Channel, tag: &str, count: usize) {
    let items = (0..count).map(|number| after(&format!("{{{tag}}}-{number}"), "t", Duration::ZERO)).collect();
    let batch = v1::BatchScheduleRequest { items };
    until(async || {
        let response = SchedulerServiceClient::new(channel.clone()).batch_schedule(batch.clone()).await.ok()?;
        let is_ok = |it: &v1::BatchScheduleResult| matches!(it.result, Some(v1::batch_schedule_result::Result::Ok(_)));
        response.get_ref().results.iter().all(is_ok).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_fills_max_from_one_partition_and_busy_partitions_take_turns() {
    let one = One::start_with(|config| config.partition_count = 8).await;
    schedule(&one.channel, "a", 100).await;
    assert_eq!(poll(&one.channel, 40, 0).await.len(), 40);

    let partition_of = |tag: &str| one.server.node().partition_of("default", &format!("{{{tag}}}")).number();
    let other = ["b", "c", "d", "e"].into_iter().find(|tag| partition_of(tag) != partition_of("a")).expect("a tag");
    schedule(&one.channel, other, 100).await;
    let (mut served, mut taken) = (BTreeSet::new(), 0);
    while served.len() < 2 {
        served.extend(poll(&one.channel, 1, 10).await.iter().map(|delivery| delivery.partition));
        taken += 1;
        assert!(taken < 60, "one partition was drained before the other had a turn");
    }
    assert_eq!(poll(&one.channel, 1_000, 10).await.len(), 160 - taken);
    one.stop().await;
}

/// Fails if only the first waiting poll learns of a partition's work, on its leader or on the other node.
#[tokio::test(flavor = "multi_thread")]
async fn a_burst_in_one_partition_reaches_every_waiting_poll() {
    const POLLS: usize = 20;
    let one = One::start().await;
    for partition in 0..2 {
        let partition_of = |tag: &String| one.server.node().partition_of("default", &format!("{{{tag}}}")).number();
        let tag = (0..100).map(|tag| tag.to_string()).find(|tag| partition_of(tag) == partition).expect("a tag");
        let polls = futures::future::join_all((0..POLLS).map(|_| poll(&one.channel, 1, 50)));
        let (taken, ()) = tokio::join!(polls, schedule(&one.channel, &tag, POLLS));
        let ids: BTreeSet<&str> = taken.iter().flatten().map(|job| job.id.as_str()).collect();
        assert_eq!(ids.len(), POLLS);
    }
    one.stop().await;
}

/// The dispatcher numbers its sessions, so the number in a welcome shows how many came before it.
#[tokio::test(flavor = "multi_thread")]
async fn polls_open_no_sessions_in_partitions_without_work() {
    const POLLS: u64 = 30;
    let one = One::start_with(|config| config.partition_count = 8).await;
    schedule(&one.channel, "a", POLLS as usize).await;
    let mut busy = 0;
    for _ in 0..POLLS {
        busy = poll(&one.channel, 1, 10).await[0].partition;
    }
    let mut sessions = 0;
    for work in one.work("stream", "other").await.iter().filter(|work| work.partition != busy) {
        sessions += work.welcome.session.rsplit('-').next().and_then(|it| it.parse::<u64>().ok()).expect("a number");
    }
    // Each partition also has this stream, the sessions of the node itself, and some from before its first hint.
    assert!(sessions < 7 * 4 + POLLS, "{sessions} sessions");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_reach_partitions_that_their_node_does_not_have() {
    let one = One::start_with(|config| config.partition_count = 4).await;
    let mut remote = None;
    for tag in 0..8 {
        let tag = tag.to_string();
        let (taken, ()) = tokio::join!(poll(&one.channel, 1, 50), schedule(&one.channel, &tag, 1));
        let job = &taken[0];
        assert_eq!(job.id, format!("{{{tag}}}-0"));
        let (id, generation, token, attempt) = (job.id.clone(), job.generation, job.token, job.attempt);
        let leases = vec![v1::HeldLease { id, generation, token, attempt, ..Default::default() }];
        let extend = v1::ExtendLeasesRequest { executor: "w".into(), leases, ..Default::default() };
        let extended = within(one.executor().extend_leases(extend)).await.expect("a response").into_inner();
        assert_eq!(extended.extended.len(), 1);
        let complete = v1::CompleteRequest { executor: "w".into(), outcomes: vec![success(job)], omit_receipts: true };
        let completed = within(one.executor().complete(complete)).await.expect("a response").into_inner();
        assert_eq!(completed.results[0].verdict(), v1::OutcomeVerdict::Accepted);
        if job.partition != 0 {
            remote = Some((tag, job.partition));
        }
    }

    let (tag, partition) = remote.expect("some tags are in other partitions");
    let mut work = Work::open(one.executor(), "e", "streamed", partition, Vec::new()).await;
    let trigger = after(&format!("{{{tag}}}-streamed"), "streamed", Duration::ZERO);
    within(one.scheduler().schedule(trigger)).await.expect("scheduled");
    let job = work.deliveries().await.remove(0);
    work.report(vec![success(&job)]).await;
    assert_eq!(work.results().await[0].verdict(), v1::OutcomeVerdict::Accepted);
    drop(work);
    one.stop().await;
}

/// As a polling worker, it would count as one handler in the verdict, and as an executor for ten minutes after its end.
#[tokio::test(flavor = "multi_thread")]
async fn a_streaming_worker_that_renews_with_unary_calls_is_not_listed_as_polling() {
    let one = One::start_with(|config| config.partition_count = 1).await;
    schedule(&one.channel, "a", 1).await;
    let mut work = Work::open(one.executor(), "streams", "t", 0, Vec::new()).await;
    let v1::Delivery { id, generation, token, attempt, .. } = work.deliveries().await.remove(0);
    let lease = v1::HeldLease { id, generation, token, attempt, ..Default::default() };
    // A node records renewals in the background. The second worker shows when it has done so.
    let listed = until(async || {
        for executor in ["streams", "without-stream"] {
            let leases = vec![lease.clone()];
            let renewal = v1::ExtendLeasesRequest { executor: executor.into(), leases, ..Default::default() };
            one.executor().extend_leases(renewal).await.ok()?;
        }
        let status = ClusterServiceClient::new(one.channel.clone()).status(StatusRequest::default()).await.ok()?;
        let listed: Vec<_> = status.into_inner().executors.into_iter().map(|it| (it.executor, it.polls)).collect();
        listed.contains(&("without-stream".into(), true)).then_some(listed)
    })
    .await;
    assert_eq!(listed, [("streams".into(), false), ("without-stream".into(), true)]);
    drop(work);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn credit_raises_the_limit_of_a_stream() {
    let one = One::start_with(|config| config.partition_count = 1).await;
    schedule(&one.channel, "a", 150).await;
    let mut work = Work::open(one.executor(), "e", "t", 0, Vec::new()).await;
    let credit = |max_in_flight| {
        request(v1::work_request::Message::Credit(v1::Credit { deliveries: 50, max_in_flight, withdrawn: 0 }))
    };
    work.requests.send(credit(150)).await.expect("open");
    let mut held = 0;
    while held < 150 {
        held += work.deliveries().await.len();
    }
    work.requests.send(credit(65_537)).await.expect("open");
    assert_eq!(reason(within(work.answers.message()).await), (Code::InvalidArgument, "INVALID_FIELD".into()));
    one.stop().await;
}
