//! One node over gRPC: schedule, fire, deliver, complete, and invalid requests.

use std::time::Duration;

use prost::Message;
use proto::v1;
use proto::v1::dead_letter_service_client::DeadLetterServiceClient;
use tonic::Code;
use tonic_types::StatusExt;

use crate::support::{
    HOUR, One, Work, after, all_pages, outcome, reason, schedule, success, until, within, year_ahead,
};

/// Reads all pages of the dead letters. An empty page may still have a next page.
pub(super) async fn dead_letters(one: &One) -> Vec<v1::Trigger> {
    let mut client = DeadLetterServiceClient::new(one.channel.clone());
    all_pages(async |page_token| {
        let request = v1::ListDeadLettersRequest { page_token, ..Default::default() };
        let page = client.list_dead_letters(request).await.expect("listed").into_inner();
        (page.triggers, page.next_page_token)
    })
    .await
}

/// Checks that a call was rejected for this reason, and because of this field alone.
fn assert_invalid<T: std::fmt::Debug>(result: Result<T, tonic::Status>, field: &str, reason: &str) {
    let status = result.expect_err(field);
    assert_eq!(status.code(), Code::InvalidArgument, "{field}");
    let info = status.get_details_error_info().expect(field);
    assert_eq!((info.domain.as_str(), info.reason.as_str()), ("bosingak", reason), "{field}");
    let fields = status.get_details_bad_request().expect(field).field_violations;
    assert_eq!(fields.iter().map(|one| one.field.as_str()).collect::<Vec<_>>(), [field]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_is_scheduled_fired_delivered_and_completed() {
    let one = One::start().await;
    let mut streams = one.work("worker-1", "greet").await;
    let request = after("order-1", "greet", Duration::from_millis(50));
    let scheduled = within(one.scheduler().schedule(request.clone())).await.expect("scheduled").into_inner();
    let receipt = scheduled.receipt.clone().expect("a receipt");
    assert_eq!(receipt.outcome(), v1::Outcome::Scheduled);
    assert!(!scheduled.replayed);

    let work = &mut streams[receipt.partition as usize];
    let deliveries = work.deliveries().await;
    let [delivery] = &deliveries[..] else { panic!("{deliveries:?}") };
    assert_eq!((delivery.id.as_str(), delivery.attempt), ("order-1", 1));
    assert_eq!(&delivery.payload[..], b"hello");
    assert_eq!(delivery.due, scheduled.due);
    assert!(one.get("order-1").await.delivered, "it is handed out");
    let due = delivery.due.expect("due");
    let fired = delivery.fired.expect("fired");
    assert!((fired.seconds, fired.nanos) >= (due.seconds, due.nanos), "fired {fired:?} before {due:?}");

    work.report(vec![success(delivery)]).await;
    let results = work.results().await;
    assert_eq!(results[0].verdict(), v1::OutcomeVerdict::Accepted);
    let decided = results[0].receipt.clone().expect("a receipt");

    let trigger = one.get("order-1").await;
    assert_eq!(trigger.state(), v1::TriggerState::Completed);
    assert!(!trigger.delivered);
    let receipt = trigger.receipt.expect("a receipt");
    assert_eq!(receipt, decided, "the same whoever asks");
    assert_eq!((receipt.executor.as_str(), receipt.attempt), ("worker-1", 1));
    assert!(receipt.fired_index > 0 && receipt.log_index > receipt.fired_index);

    // The id is the idempotency key.
    let again = one.scheduler().schedule(request).await.expect("replayed").into_inner();
    assert!(again.replayed);
    assert_eq!((again.generation, again.due), (scheduled.generation, scheduled.due));
    let other = after("order-1", "greet", HOUR);
    assert_eq!(reason(one.scheduler().schedule(other).await), (Code::AlreadyExists, "ALREADY_EXISTS".into()));
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_trigger_can_be_cancelled_and_moved() {
    let one = One::start().await;
    let mut client = one.scheduler();
    let first = client.schedule(after("a", "t", HOUR)).await.expect("scheduled").into_inner();
    let repeated = client.schedule(after("a", "t", HOUR)).await.expect("replayed").into_inner();
    assert_eq!(repeated, v1::ScheduleResponse { replayed: true, ..first.clone() });
    let moved = v1::RescheduleRequest {
        id: "a".into(),
        when: after("a", "t", 2 * HOUR).when,
        expected_generation: first.generation,
        ..Default::default()
    };
    let second = client.reschedule(moved.clone()).await.expect("moved").into_inner();
    assert!(second.generation > first.generation);
    assert!(second.due.expect("due").seconds > first.due.expect("due").seconds);
    assert_eq!(reason(client.reschedule(moved.clone()).await), (Code::Aborted, "VERSION_MISMATCH".into()));

    let cancel = v1::CancelRequest { id: "a".into(), ..Default::default() };
    let cancelled = client.cancel(cancel.clone()).await.expect("cancelled").into_inner();
    assert_eq!(cancelled.receipt.expect("a receipt").outcome(), v1::Outcome::Cancelled);
    assert_eq!(one.get("a").await.state(), v1::TriggerState::Cancelled);
    let again = reason(client.cancel(cancel).await);
    assert_eq!(again, (Code::FailedPrecondition, "ALREADY_ENDED".into()));
    let moved = v1::RescheduleRequest { expected_generation: 0, ..moved };
    assert_eq!(reason(client.reschedule(moved).await), (Code::FailedPrecondition, "ALREADY_ENDED".into()));

    client.schedule(after("b", "t", Duration::ZERO)).await.expect("scheduled");
    let cancel = v1::CancelRequest { id: "b".into(), ..Default::default() };
    let fired = client.cancel(cancel).await;
    let details =
        tonic_types::pb::Status::decode(fired.as_ref().expect_err("fired").details()).expect("a status").details;
    assert_eq!(reason(fired), (Code::FailedPrecondition, "ALREADY_FIRED".into()));
    let receipt = details.iter().find(|it| it.type_url.ends_with("/bosingak.v1.Receipt")).expect("a receipt");
    let receipt = v1::Receipt::decode(&receipt.value[..]).expect("a receipt");
    assert!(receipt.fired.is_some() && receipt.fired_index > 0, "{receipt:?}");
    let requeue = v1::RequeueDeadLetterRequest { id: "b".into(), ..Default::default() };
    let requeued = DeadLetterServiceClient::new(one.channel.clone()).requeue_dead_letter(requeue).await;
    assert_eq!(reason(requeued), (Code::FailedPrecondition, "NOT_DEAD_LETTERED".into()));
    let cancel = v1::CancelRequest { id: "missing".into(), ..Default::default() };
    assert_eq!(reason(client.cancel(cancel).await), (Code::NotFound, "NOT_FOUND".into()));
    let run = v1::RunNowRequest { id: "missing".into(), ..Default::default() };
    assert_eq!(reason(client.run_now(run).await), (Code::NotFound, "NOT_FOUND".into()));
    client.schedule(after("c", "t", HOUR)).await.expect("scheduled");
    let run = v1::RunNowRequest { id: "c".into(), ..Default::default() };
    client.run_now(run).await.expect("runs");
    assert_eq!(one.get("c").await.state(), v1::TriggerState::Fired);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_rejected_with_the_field() {
    let one = One::start().await;
    let mut client = one.scheduler();
    let local = |date_time: &str, time_zone: &str, policy: v1::LocalTimePolicy| {
        let local = v1::LocalTime {
            date_time: date_time.into(),
            time_zone: time_zone.into(),
            policy: policy as i32,
            ..Default::default()
        };
        schedule("x", "t", v1::when::When::Local(local))
    };
    let reject = v1::LocalTimePolicy::Reject;
    let far = prost_types::Timestamp { seconds: 9_000_000_000, nanos: 0 };
    let good = || after("x", "t", HOUR);
    let labels = (0..17).map(|number| (format!("k{number}"), String::new())).collect();
    let retry = Some(v1::RetryPolicy { max_attempts: 101, ..Default::default() });
    let late = Some(v1::LatePolicy { skip_when_later_than: Some(prost_types::Duration { seconds: 0, nanos: 1 }) });
    let cases = [
        (after("with space", "t", HOUR), "id", "INVALID_FIELD"),
        (after(&"x".repeat(129), "t", HOUR), "id", "INVALID_FIELD"),
        (after("탁구", "t", HOUR), "id", "INVALID_FIELD"),
        (after("x", "", HOUR), "topic", "INVALID_FIELD"),
        (after("x", "a/b", HOUR), "topic", "INVALID_FIELD"),
        (v1::ScheduleRequest { namespace: "Upper".into(), ..good() }, "namespace", "INVALID_FIELD"),
        (v1::ScheduleRequest { shard_key: "k".repeat(129), ..good() }, "shard_key", "INVALID_FIELD"),
        (v1::ScheduleRequest { labels, ..good() }, "labels", "INVALID_FIELD"),
        (v1::ScheduleRequest { priority: 77, ..good() }, "priority", "INVALID_FIELD"),
        (v1::ScheduleRequest { retry, ..good() }, "retry.max_attempts", "INVALID_FIELD"),
        (v1::ScheduleRequest { late, ..good() }, "late.skip_when_later_than", "INVALID_FIELD"),
        (v1::ScheduleRequest { when: Some(v1::When { when: None }), ..good() }, "when", "INVALID_FIELD"),
        (v1::ScheduleRequest { when: None, ..after("x", "t", HOUR) }, "when", "INVALID_FIELD"),
        (v1::ScheduleRequest { payload: vec![0; 65_537].into(), ..after("x", "t", HOUR) }, "payload", "INVALID_FIELD"),
        (local("2027-02-14T00:00", "KST", reject), "when.local.time_zone", "INVALID_FIELD"),
        (local("2027-02-14T00:00", "Asia/Nowhere", reject), "when.local.time_zone", "INVALID_FIELD"),
        (local("2027-02-30T00:00", "Asia/Seoul", reject), "when.local.date_time", "INVALID_FIELD"),
        (local("2027-03-14T02:30", "America/New_York", reject), "when.local.date_time", "INVALID_FIELD"),
        (local("2027-11-07T01:30", "America/New_York", reject), "when.local.date_time", "INVALID_FIELD"),
        (schedule("x", "t", v1::when::When::At(far)), "when", "BEYOND_HORIZON"),
        (after("x", "t", Duration::from_secs(400_000_000)), "when.after", "INVALID_FIELD"),
    ];
    for (request, field, expected) in cases {
        assert_invalid(client.schedule(request).await, field, expected);
    }
    let list = v1::ListRequest { page_token: "nonsense".into(), ..Default::default() };
    assert_invalid(client.list(list).await, "page_token", "INVALID_FIELD");
    let cancel = v1::CancelRequest { id: "x".into(), request_id: "two words".into(), ..Default::default() };
    assert_invalid(client.cancel(cancel).await, "request_id", "INVALID_FIELD");
    let year = year_ahead();
    let seoul = local(&format!("{year}-02-14T00:00"), "asia/seoul", reject);
    let answer = client.schedule(seoul).await.expect("scheduled").into_inner();
    let due: jiff::Timestamp = format!("{year}-02-13T15:00:00Z").parse().expect("a moment");
    assert_eq!(answer.due.expect("due").seconds, due.as_second());
    assert_eq!(answer.local_time.expect("local").time_zone, "Asia/Seoul");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_trigger_is_retried_and_ends_in_the_dead_letters() {
    let one = One::start().await;
    let mut streams = one.work("worker-1", "fails").await;
    let request = v1::ScheduleRequest {
        retry: Some(v1::RetryPolicy {
            max_attempts: 2,
            initial_backoff: Some(prost_types::Duration { seconds: 0, nanos: 20_000_000 }),
            ..Default::default()
        }),
        ..after("poison", "fails", Duration::ZERO)
    };
    let scheduled = one.scheduler().schedule(request).await.expect("scheduled").into_inner();
    let work = &mut streams[scheduled.receipt.expect("a receipt").partition as usize];
    let failure = v1::Failure { error: "no luck".into(), ..Default::default() };
    let mut tokens = Vec::new();
    for attempt in 1..=2 {
        let deliveries = work.deliveries().await;
        assert_eq!(deliveries[0].attempt, attempt);
        tokens.push(deliveries[0].token.expect("a token"));
        let retry = v1::delivery_outcome::Outcome::Retry(failure.clone());
        work.report(vec![outcome(&deliveries[0], retry)]).await;
        assert_eq!(work.results().await[0].verdict(), v1::OutcomeVerdict::Accepted);
    }
    assert!(tokens[1].counter > tokens[0].counter && tokens[1].term == tokens[0].term);

    let mut dead = DeadLetterServiceClient::new(one.channel.clone());
    let found = dead_letters(&one).await;
    assert_eq!(found.len(), 1);
    assert_eq!((found[0].id.as_str(), found[0].last_error.as_str()), ("poison", "no luck"));
    let requeue = v1::RequeueDeadLetterRequest { id: "poison".into(), ..Default::default() };
    dead.requeue_dead_letter(requeue).await.expect("requeued");
    let deliveries = work.deliveries().await;
    assert_eq!((deliveries[0].id.as_str(), deliveries[0].attempt), ("poison", 1));
    work.report(vec![success(&deliveries[0])]).await;
    work.results().await;
    assert_eq!(one.get("poison").await.state(), v1::TriggerState::Completed);
    let drop = v1::DropDeadLetterRequest { id: "poison".into(), ..Default::default() };
    assert_eq!(reason(dead.drop_dead_letter(drop).await), (Code::FailedPrecondition, "NOT_DEAD_LETTERED".into()));
    one.stop().await;
}

/// Fails if a dispatcher starts from the watermark of the beginning of its term, although entries were applied since.
#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_scheduled_at_the_start_of_a_term_is_delivered() {
    for _ in 0..20 {
        let dir = tempfile::tempdir().expect("a directory");
        let one = One::opening(dir, node::time::clock::Clock::real(), |_| {}).await;
        let mut client = one.scheduler();
        let request = after("first", "early", Duration::ZERO);
        let scheduled = until(async || client.schedule(request.clone()).await.ok()).await.into_inner();
        // Nothing else happens in this partition.
        let partition = scheduled.receipt.expect("a receipt").partition;
        let mut work = Work::open(one.executor(), "worker-1", "early", partition, Vec::new()).await;
        assert_eq!(work.deliveries().await[0].id, "first");
        one.stop().await;
    }
}

/// Fails if a leader that ended its term cannot lead the next term.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_continues_in_a_new_term() {
    let one = One::start().await;
    for partition in one.partitions() {
        let mut leadership = partition.raft_group().watch_leadership();
        let term = leadership.borrow().term;
        partition.raft_group().end_term_by_restart(term).await.expect("it serves");
        within(leadership.wait_for(|now| now.we_lead && now.term > term)).await.expect("it serves");
        partition.raft_group().end_term_by_restart(term).await.expect("not asked of this term");
        assert!(leadership.borrow_and_update().we_lead);
    }
    let mut streams = one.work("worker-1", "again").await;
    let scheduled = until(async || one.scheduler().schedule(after("x", "again", Duration::ZERO)).await.ok()).await;
    let partition = scheduled.into_inner().receipt.expect("a receipt").partition as usize;
    assert_eq!(streams[partition].deliveries().await[0].id, "x");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_acknowledged_writes() {
    let one = One::start().await;
    let scheduled = one.scheduler().schedule(after("kept", "t", HOUR)).await.expect("scheduled").into_inner();
    one.scheduler().schedule(after("due", "t", Duration::from_millis(1))).await.expect("scheduled");
    let dir = one.stop().await;
    let one = One::open(dir, node::time::clock::Clock::real(), |_| {}).await;
    let kept = one.get("kept").await;
    assert_eq!((kept.state(), kept.generation), (v1::TriggerState::Scheduled, scheduled.generation));
    let fired = until(async || {
        let trigger = one.get("due").await;
        (trigger.state() == v1::TriggerState::Fired).then_some(trigger)
    });
    fired.await;
    one.stop().await;
}
