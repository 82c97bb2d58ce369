//! One namespace cannot take the last room of a shared node's pools, and its reads take turns.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use futures::stream::{FuturesUnordered, StreamExt};
use node::Node;
use node::call::CallContext;
use node::config::Config;
use node::fairness::{Usage, turns};
use node::time::clock::Clock;
use node::time::deadline::run_blocking;
use proto::v1;
use proto::v1::bulk_service_client::BulkServiceClient;
use proto::v1::dead_letter_service_client::DeadLetterServiceClient;

use crate::results::{complete, take, with_output};
use crate::support::{HOUR, One, after, page, poll_request, reason, seconds, until, within};

/// Starts a node with `count` due triggers in the namespace `default`, and one in `quiet`. Their ids begin at 0.
async fn start_shared(count: usize, change: impl FnOnce(&mut Config)) -> One {
    let one = One::start_with(|config| {
        (config.partition_count, config.call_timeout) = (1, HOUR);
        change(config);
    });
    let one = one.await;
    let items = (0..count).map(|id| after(&id.to_string(), "t", Duration::ZERO)).collect();
    within(one.scheduler().batch_schedule(v1::BatchScheduleRequest { items })).await.unwrap();
    let quiet = v1::ScheduleRequest { namespace: "quiet".into(), ..after("0", "t", Duration::ZERO) };
    within(one.scheduler().schedule(quiet)).await.unwrap();
    one.server.node().fairness().set_shared(true);
    one
}

fn total(node: &Node, namespace: &str, usage: Usage) -> u64 {
    node.fairness().account(namespace).total(usage)
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_outputs_and_watches_leave_room_for_another_namespace() {
    let one = start_shared(16, |config| (config.wait_calls_max, config.proposer.queue_bytes_max) = (16, 512 << 10));
    let one = one.await;

    let wait = async |namespace: &str, wait_s| {
        let request = v1::WaitRequest { namespace: namespace.into(), id: "0".into(), wait: Some(seconds(wait_s)) };
        one.scheduler().wait(request).await
    };
    let mut waits: FuturesUnordered<_> = (0..16).map(|_| wait("default", 60)).collect();
    assert_eq!(reason(within(waits.next()).await.unwrap()).1, "OVERLOADED");
    within(wait("quiet", 0)).await.unwrap();
    drop(waits);

    let mut deliveries = take(&one.channel, 16).await;
    let poll = v1::PollRequest { namespace: "quiet".into(), ..poll_request("e", "t", 1, 5) };
    deliveries.push(until(async || one.executor().poll(poll.clone()).await.ok()?.into_inner().deliveries.pop()).await);
    let outcomes = deliveries.iter().map(|delivery| with_output(delivery, vec![7; 16 << 10])).collect();
    let verdicts = complete(&one.channel, outcomes).await;
    assert_eq!(verdicts[14..], ["Accepted", "OVERLOADED", "Accepted"]);

    let watch = async |namespace: &str| {
        let mut channel = one.channel.clone();
        let path = format!("/v1/namespaces/{namespace}/watch?id=0");
        let request = tonic::codegen::http::Request::get(path).body(tonic::body::Body::empty()).unwrap();
        tower::ServiceExt::ready(&mut channel).await.unwrap();
        let response = within(tower::Service::call(&mut channel, request)).await.unwrap();
        (response.status() == 200).then_some(response)
    };
    let mut watches = Vec::new();
    while let Some(response) = watch("default").await {
        watches.push(response);
    }
    assert_eq!(watches.len(), rpc::http::WATCHES_MAX * 15 / 16);
    assert!(watch("quiet").await.is_some());
    drop(watches);

    assert_eq!(["default", "quiet"].map(|namespace| total(one.server.node(), namespace, Usage::Rejections)), [3, 0]);
    one.stop().await;
}

/// Starts reads that keep all turns of a node until the returned senders are dropped.
async fn take_all_turns(node: &Node) -> Vec<mpsc::Sender<()>> {
    let mut releases = Vec::new();
    for _ in 0..turns::count() {
        let (release, released) = mpsc::channel();
        let (take, taken) = tokio::sync::oneshot::channel();
        let read = move || {
            // Only a long read takes a turn.
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_millis(2) {}
            turns::wait_if_due();
            take.send(()).unwrap();
            let _ = released.recv();
        };
        let reader = node.reader("quiet", CallContext::with_timeout(HOUR));
        tokio::spawn(reader.run(async { run_blocking(|| turns::as_read(read)) }));
        within(taken).await.unwrap();
        releases.push(release);
    }
    releases
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_pages_wait_for_turns_and_leave_one_page_free() {
    let one = start_shared(1_000, |_| {}).await;
    let turns = take_all_turns(one.server.node()).await;
    let preview = async || {
        let filter = Some(v1::TriggerFilter { topic: "t".into(), ..Default::default() });
        let change = Some(v1::BulkChange { action: v1::BulkAction::Abort.into(), filter, ..Default::default() });
        let request = v1::PreviewBulkRequest { change, ..Default::default() };
        BulkServiceClient::new(one.channel.clone()).preview_bulk(request).await
    };
    let mut previews: FuturesUnordered<_> = (0..4).map(|_| preview()).collect();
    assert_eq!(reason(within(previews.next()).await.unwrap()).1, "OVERLOADED");
    drop(turns);
    for preview in within(previews.collect::<Vec<_>>()).await {
        assert_eq!(preview.unwrap().into_inner().topics["t"], 1_000);
    }
    assert!(total(one.server.node(), "default", Usage::WaitTime) > 0);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_count_for_their_namespace_on_the_node_that_has_the_rows() {
    let one = One::start().await;
    let request = v1::SummarizeDeadLettersRequest { namespace: "queries".into(), ..Default::default() };
    within(DeadLetterServiceClient::new(one.channel.clone()).summarize_dead_letters(request)).await.unwrap();
    page(one.server.addresses().client, "/v1/namespaces/lists/triggers").await;
    for node in [one.server.node(), one.host(1).node()] {
        let read_times = ["queries", "lists"].map(|namespace| total(node, namespace, Usage::ReadTime));
        assert!(!read_times.contains(&0), "{read_times:?}");
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_triggers_make_a_namespace_a_user_of_the_disk() {
    let one_partition = |config: &mut Config| config.partition_count = 1;
    let one = One::start_with(one_partition).await;
    let in_shop = v1::ScheduleRequest { namespace: "shop".into(), ..after("0", "t", HOUR) };
    within(one.scheduler().schedule(in_shop)).await.unwrap();
    let limits = Some(v1::TopicLimits { rate_per_second: Some(1), ..Default::default() });
    let in_default = v1::UpdateTopicRequest { name: "t".into(), limits, ..Default::default() };
    within(one.topics().update_topic(in_default)).await.unwrap();
    until(async || one.server.node().fairness().is_shared().then_some(())).await;
    assert!(!one.server.node().disk().is_shared());

    within(one.scheduler().schedule(after("0", "t", HOUR))).await.unwrap();
    until(async || one.server.node().disk().is_shared().then_some(())).await;
    let restarted = One::open(one.stop().await, Clock::real(), one_partition).await;
    until(async || restarted.server.node().disk().is_shared().then_some(())).await;
    restarted.stop().await;
}
