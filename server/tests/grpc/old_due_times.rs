//! A due time more than 30 days ago is rejected on every way to the leader, unless it is allowed or changes nothing.

use futures::{StreamExt, stream};
use proto::v1::operation::Operation;
use proto::v1::{self, IfExists};
use tonic::Status;
use tonic_types::StatusExt;

use crate::links::batch;
use crate::support::{HOUR, after, schedule, within};
use crate::world::World;

const DAY_SECONDS: i64 = 86_400;

/// Returns a request that is due this many seconds before the cluster's time.
fn overdue(world: &World, id: &str, seconds: i64) -> v1::ScheduleRequest {
    let now = node::wire::timestamp_to_proto(world.one.host(0).node().current_time());
    schedule(id, "t", v1::when::When::At(prost_types::Timestamp { seconds: now.seconds - seconds, ..now }))
}

fn invalid_field<T: std::fmt::Debug>(result: Result<T, Status>) -> String {
    let status = result.expect_err("rejected");
    assert!(status.message().contains("allow_past"), "{status:?}");
    status.get_details_bad_request().expect("an invalid field").field_violations.remove(0).field
}

fn transaction(operation: Operation, request_id: &str) -> v1::TransactRequest {
    let operations = vec![v1::Operation { operation: Some(operation) }];
    v1::TransactRequest { operations, request_id: request_id.into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_needs_allow_past_after_exactly_30_days() {
    let world = World::without_executors(|_| {}).await;
    let mut client = world.one.scheduler();
    client.schedule(overdue(&world, "recent", 30 * DAY_SECONDS)).await.expect("scheduled");
    let old = overdue(&world, "old", 30 * DAY_SECONDS + 1);
    assert_eq!(invalid_field(client.schedule(old.clone()).await), "when");

    let linked = v1::ScheduleRequest { children: Some(v1::Children::default()), ..old.clone() };
    for item in [old.clone(), linked] {
        assert_eq!(invalid_field(batch(&world.one.channel, vec![item]).await.remove(0)), "items[0].when");
    }
    let items = [v1::ScheduleStreamRequest { sequence: 1, item: Some(old.clone()) }];
    let mut responses = client.schedule_stream(stream::iter(items)).await.expect("a stream").into_inner();
    let response = within(responses.next()).await.expect("an item").expect("a response");
    let Some(v1::schedule_stream_response::Result::Error(error)) = response.result else { panic!("accepted") };
    assert_eq!(invalid_field::<()>(Err(node::wire::status::from_status_proto(error))), "item.when");
    let rejected = client.transact(transaction(Operation::Schedule(old.clone()), "")).await;
    assert_eq!(invalid_field(rejected), "operations[0].schedule.when");

    client.schedule(v1::ScheduleRequest { allow_past: true, ..old.clone() }).await.expect("scheduled");
    assert!(client.schedule(old).await.expect("a duplicate").into_inner().replayed, "allow_past is not content");
    drop(responses);
    world.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_to_an_old_time_needs_allow_past_but_its_retry_does_not() {
    let world = World::without_executors(|_| {}).await;
    let mut client = world.one.scheduler();
    for id in ["moved", "replaced", "transacted"] {
        client.schedule(after(id, "t", HOUR)).await.expect("scheduled");
    }
    let old = |id| overdue(&world, id, 365 * DAY_SECONDS);

    let reschedule = |id: &'static str, request_id: &str, allow_past| v1::RescheduleRequest {
        id: id.into(),
        when: old(id).when,
        request_id: request_id.into(),
        allow_past,
        ..Default::default()
    };
    assert_eq!(invalid_field(client.reschedule(reschedule("moved", "r", false)).await), "when");
    for allow_past in [true, false] {
        client.reschedule(reschedule("moved", "r", allow_past)).await.expect("moved");
    }

    let replace = |allow_past| v1::ScheduleRequest {
        if_exists: IfExists::Replace.into(),
        request_id: "r".into(),
        allow_past,
        ..old("replaced")
    };
    assert_eq!(invalid_field(client.schedule(replace(false)).await), "when");
    for allow_past in [true, false] {
        client.schedule(replace(allow_past)).await.expect("replaced");
    }

    let transact = |allow_past| transaction(Operation::Reschedule(reschedule("transacted", "", allow_past)), "r");
    assert_eq!(invalid_field(client.transact(transact(false)).await), "operations[0].reschedule.when");
    for allow_past in [true, false] {
        client.transact(transact(allow_past)).await.expect("applied");
    }
    world.one.stop().await;
}
