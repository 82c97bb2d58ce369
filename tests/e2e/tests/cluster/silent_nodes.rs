//! The responses of a node whose peers have fallen silent.

use std::time::Duration;

use e2e::{PATIENCE, Scene, in_ms};
use futures::{StreamExt, stream};
use harness::{caller, clock, record};
use proto::v1;
use tokio::time::timeout;
use tonic::Code;

#[tokio::test]
async fn a_leader_that_is_cut_off_sends_its_callers_away() {
    let mut scene = Scene::three().await.unwrap();
    let leader = scene.cluster.leaders().await.unwrap()[&0];
    let channel = caller::channel(&scene.cluster.node(leader).endpoint()).unwrap();
    let mut executor = caller::executor(channel.clone());
    let mut scheduler = caller::scheduler(channel);
    let topics = vec!["t".to_owned()];
    let hello = v1::Hello { executor: "e".into(), topics: topics.clone(), max_in_flight: 1, ..Default::default() };
    let hello = v1::WorkRequest { message: Some(v1::work_request::Message::Hello(hello)) };
    let work = executor.work(stream::iter([hello]).chain(stream::pending())).await.unwrap().into_inner();
    for other in scene.cluster.ids().into_iter().filter(|id| *id != leader) {
        scene.cluster.pause(other).unwrap();
    }

    let wait = Some(clock::duration(Duration::from_secs(30)));
    let poll = v1::PollRequest { executor: "p".into(), topics, max: 1, wait, ..Default::default() };
    assert_eq!(executor.poll(poll).await.unwrap_err().code(), Code::Unavailable);
    let last = timeout(PATIENCE, work.collect::<Vec<_>>()).await.unwrap().pop().unwrap().unwrap();
    assert!(matches!(last.message, Some(v1::work_response::Message::GoAway(_))), "{last:?}");

    let lookup_fails = async { while executor.leaders(v1::LeadersRequest {}).await.is_ok() {} };
    timeout(PATIENCE, lookup_fails).await.expect("an executor would stay with this node");
    executor.leaders(v1::LeadersRequest {}).await.expect("a client without another address can still connect");

    let item = record::request("a", "t", in_ms(0));
    let batch = scheduler.batch_schedule(v1::BatchScheduleRequest { items: vec![item.clone()] }).await;
    assert_eq!(batch.unwrap_err().code(), Code::Unavailable);
    let items = stream::iter([v1::ScheduleStreamRequest { sequence: 1, item: Some(item) }]).chain(stream::pending());
    let results = scheduler.schedule_stream(items).await.unwrap().into_inner();
    let last = timeout(PATIENCE, results.collect::<Vec<_>>()).await.unwrap().pop().unwrap();
    assert_eq!(last.unwrap_err().code(), Code::Unavailable);
}
