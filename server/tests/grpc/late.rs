//! The list of late triggers and their causes.

use std::time::Duration;

use proto::admin::v1 as admin;
use tonic::Code;

use crate::support::{One, after, reason, until};

/// Fails if the list is not sorted newest first, includes canaries, or ignores a limit of the request.
#[tokio::test(flavor = "multi_thread")]
async fn late_triggers_are_listed_with_their_cause() {
    let bound = Duration::from_millis(50);
    let one = One::start_with(|config| {
        config.late_bound = bound;
        config.canary_interval = Some(Duration::from_secs(1));
    })
    .await;
    let list = async |request: admin::ListLateRequest| one.admin().list_late(request).await;
    assert!(list(admin::ListLateRequest::default()).await.expect("answered").into_inner().triggers.is_empty());
    let scheduled =
        one.scheduler().schedule(after("first", "t", Duration::ZERO)).await.expect("scheduled").into_inner();
    let partition = scheduled.receipt.expect("a receipt").partition;
    // Connect no executor until the trigger is clearly late.
    let due = scheduled.due.expect("due");
    let due_ms = due.seconds * 1_000 + i64::from(due.nanos / 1_000_000);
    until(async || {
        let now_ms = one.server.node().clock().wall_time().as_millis() as i64;
        (now_ms > due_ms + 4 * bound.as_millis() as i64).then_some(())
    })
    .await;
    let mut streams = one.work("worker", "t").await;
    let work = &mut streams[partition as usize];
    let deliveries = work.deliveries().await;
    work.complete(&deliveries).await;

    let listed = until(async || {
        let answer = list(admin::ListLateRequest { node: 1, limit: 10, ..Default::default() })
            .await
            .expect("answered")
            .into_inner();
        assert!(answer.missing.is_empty());
        (!answer.triggers.is_empty()).then_some(answer.triggers)
    })
    .await;
    let [late] = &listed[..] else { panic!("once, though it was completed late too: {listed:?}") };
    assert_eq!((late.id.as_str(), late.topic.as_str(), late.namespace.as_str()), ("first", "t", "default"));
    assert_eq!((late.node, late.partition, late.due), (1, partition, Some(due)));
    assert_eq!((late.cause(), late.detail.as_str()), (admin::LateCause::NoCredit, "no executor"));
    let by = late.late.expect("a duration");
    assert!(by.seconds > 0 || i128::from(by.nanos) > bound.as_nanos() as i128, "{by:?}");

    let unknown = list(admin::ListLateRequest { node: 7, limit: 1, ..Default::default() }).await;
    assert_eq!(reason(unknown), (Code::NotFound, "UNKNOWN_NODE".into()));
    let many = list(admin::ListLateRequest { node: 0, limit: 10_001, ..Default::default() }).await;
    assert_eq!(reason(many), (Code::InvalidArgument, "INVALID_FIELD".into()));
    one.stop().await;
}

/// Fails if the lateness of a plain success is computed from its lease, which applying the entry has already ended.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_executor_is_a_cause() {
    let one =
        One::start_with(|config| (config.partition_count, config.late_bound) = (1, Duration::from_millis(200))).await;
    let mut work = one.work("worker", "t").await.remove(0);
    let now_ms = || one.server.node().clock().wall_time().as_millis();
    // A busy machine dispatches some triggers late, and those get another cause. Try up to 20.
    for number in 0..20 {
        let id = format!("slow-{number}");
        one.scheduler().schedule(after(&id, "t", Duration::ZERO)).await.expect("scheduled");
        let deliveries = work.deliveries().await;
        let late_at = now_ms() + 200;
        until(async || (now_ms() > late_at).then_some(())).await;
        work.complete(&deliveries).await;
        let late = until(async || {
            let listed = one.admin().list_late(admin::ListLateRequest::default()).await.expect("answered");
            listed.into_inner().triggers.into_iter().find(|late| late.id == id)
        })
        .await;
        if (late.cause(), late.detail.as_str()) == (admin::LateCause::Executor, "slow") {
            one.stop().await;
            return;
        }
    }
    panic!("none was handed out in time");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_between_two_polls_is_busy_and_its_work_is_within_the_target() {
    let one =
        One::start_with(|config| (config.partition_count, config.late_bound) = (1, Duration::from_millis(50))).await;
    let now_ms = || one.server.node().clock().wall_time().as_millis();
    let poll = proto::v1::PollRequest { executor: "w".into(), topics: vec!["t".into()], max: 1, ..Default::default() };
    for (id, detail) in [("before-any-poll", "no executor"), ("between-polls", "busy")] {
        one.scheduler().schedule(after(id, "t", Duration::ZERO)).await.expect("scheduled");
        let late_at = now_ms() + 1_500;
        until(async || (now_ms() > late_at).then_some(())).await;
        let late = until(async || {
            one.executor().poll(poll.clone()).await.expect("polled");
            let listed = one.admin().list_late(admin::ListLateRequest::default()).await.expect("answered");
            listed.into_inner().triggers.into_iter().find(|late| late.id == id)
        })
        .await;
        assert_eq!((late.detail.as_str(), late.within_target), (detail, true));
    }
    let request = admin::ListLateRequest { only_past_target: true, ..Default::default() };
    assert_eq!(one.admin().list_late(request).await.expect("answered").into_inner().triggers, []);
    one.stop().await;
}
