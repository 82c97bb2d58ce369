//! A job whose retry is due gives way to its successor, unless a worker holds it.

use std::time::Duration;

use futures::stream;
use node::time::clock::Clock;
use proto::v1;
use proto::v1::operation::Operation;

use super::failing::{fail_new_job, failure, retry_now, work_once};
use crate::support::{One, after, poll_request, until, within};

async fn start() -> One {
    One::start_with(|config| config.partition_count = 1).await
}

/// Schedules a job that has failed once, and whose retry is due.
async fn add_due_retry(one: &One, id: &str) {
    fail_new_job(&one.channel, id, "mail", 1).await;
    retry_now(&one.channel, id).await;
}

fn restart(id: &str) -> v1::ScheduleRequest {
    v1::ScheduleRequest {
        if_exists: v1::IfExists::Restart.into(),
        request_id: "new".into(),
        ..after(id, "mail", Duration::from_secs(3_600))
    }
}

async fn get(one: &One, id: &str) -> v1::Trigger {
    let request = v1::GetRequest { id: id.into(), ..Default::default() };
    one.scheduler().get(request).await.unwrap().into_inner().trigger.unwrap()
}

async fn take(one: &One) -> v1::Delivery {
    let poll =
        async || one.executor().poll(poll_request("worker", "mail", 1, 1)).await.ok()?.into_inner().deliveries.pop();
    until(poll).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_that_restarts_replaces_a_due_retry() {
    let one = start().await;
    let assert_replaced = async |id: &str| assert_eq!(get(&one, id).await.state(), v1::TriggerState::Scheduled, "{id}");

    add_due_retry(&one, "single").await;
    one.scheduler().schedule(restart("single")).await.unwrap();
    assert_replaced("single").await;

    // A batch with a link takes another path.
    let parent = v1::ScheduleRequest { children: Some(Default::default()), ..restart("parent") };
    for item in [restart("batch"), parent] {
        let id = item.id.clone();
        add_due_retry(&one, &id).await;
        one.scheduler().batch_schedule(v1::BatchScheduleRequest { items: vec![item] }).await.unwrap();
        assert_replaced(&id).await;
    }

    add_due_retry(&one, "stream").await;
    let items = stream::iter([v1::ScheduleStreamRequest { sequence: 1, item: Some(restart("stream")) }]);
    let mut responses = within(one.scheduler().schedule_stream(items)).await.unwrap().into_inner();
    within(responses.message()).await.unwrap();
    assert_replaced("stream").await;

    add_due_retry(&one, "atomic").await;
    let operation = Operation::Schedule(v1::ScheduleRequest { request_id: String::new(), ..restart("atomic") });
    let operations = vec![v1::Operation { operation: Some(operation) }];
    let transaction = v1::TransactRequest { operations, request_id: "new".into(), ..Default::default() };
    one.scheduler().transact(transaction).await.unwrap();
    assert_replaced("atomic").await;
    crate::support::assert_verified(&one.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_replaces_a_due_retry_once_it_knows_the_leases() {
    let one = start().await;
    add_due_retry(&one, "due").await;
    let one = One::open(one.stop().await, Clock::real(), |config| config.partition_count = 1).await;
    within(one.scheduler().schedule(restart("due"))).await.unwrap();
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_that_a_worker_holds_is_not_replaced() {
    let one = start().await;
    add_due_retry(&one, "held").await;
    assert_eq!(take(&one).await.attempt, 2);
    let rejection = one.scheduler().schedule(restart("held")).await.unwrap_err();
    assert!(rejection.message().contains("already fired"), "{rejection:?}");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_debounce_round_replaces_one_whose_retry_is_due() {
    let one = start().await;
    let debounce = async || {
        let quiet = Some(prost_types::Duration { seconds: 0, nanos: 100_000_000 });
        let request = v1::DebounceRequest { id: "doc".into(), topic: "mail".into(), quiet, ..Default::default() };
        one.scheduler().debounce(request).await.unwrap().into_inner().trigger_id
    };
    let old = debounce().await;
    work_once(&one.channel, "mail", failure()).await;
    retry_now(&one.channel, &old).await;

    let new = debounce().await;
    until(async || (get(&one, &old).await.state() == v1::TriggerState::Aborted).then_some(())).await;
    assert_eq!(take(&one).await.id, new);
    one.stop().await;
}
