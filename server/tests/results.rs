//! Outputs, progress and Wait, and the deliveries of triggers that were blocked.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use node::time::clock::Clock;
use prost::Message;
use proto::admin::v1::TransferLeaderRequest;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::{self, OutcomeVerdict, TriggerState};
use scheduler::command::encrypted_payload::PREFIX;
use scheduler::dispatcher::WorkResult;
use scheduler::machine::FEATURE_LEVEL;
use scheduler::time::Timestamp;
use server::dev::Cluster;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::support::{
    HOUR, One, Work, after, channel, cluster, held_lease, outcome, poll_request, reason, replica, request, seconds,
    until, within,
};

const START_MS: u64 = 1_800_000_000_000;

pub fn with_output(delivery: &v1::Delivery, output: impl Into<Bytes>) -> v1::DeliveryOutcome {
    let success = v1::Success { output: output.into(), ..Default::default() };
    outcome(delivery, v1::delivery_outcome::Outcome::Success(success))
}

/// Reports outcomes with a unary call. Returns for each its verdict, or the reason of its error.
pub async fn complete(channel: &Channel, outcomes: Vec<v1::DeliveryOutcome>) -> Vec<String> {
    let request = v1::CompleteRequest { executor: "e".into(), outcomes, omit_receipts: true };
    let answer = within(ExecutorServiceClient::new(channel.clone()).complete(request)).await.unwrap();
    answer.into_inner().results.into_iter().map(verdict).collect()
}

fn verdict(result: v1::OutcomeResult) -> String {
    let Some(error) = &result.error else { return format!("{:?}", result.verdict()) };
    assert_eq!(result.verdict(), OutcomeVerdict::Error);
    reason::<()>(Err(Status::with_details(error.code.into(), "", error.encode_to_vec().into()))).1
}

/// Polls the topic `t` until it has `count` deliveries, and returns them in order of their ids.
pub async fn take(channel: &Channel, count: usize) -> Vec<v1::Delivery> {
    let (mut client, mut found) = (ExecutorServiceClient::new(channel.clone()), Vec::new());
    until(async || {
        let answer = client.poll(poll_request("e", "t", (count - found.len()) as u32, 5)).await.ok()?.into_inner();
        assert!(answer.encoded_len() < 3 << 20);
        found.extend(answer.deliveries);
        (found.len() == count).then_some(())
    })
    .await;
    found.sort_by(|one, other| one.id.cmp(&other.id));
    found
}

async fn wait(channel: &Channel, id: &str, wait_s: i64) -> Result<v1::WaitResponse, Status> {
    let request = v1::WaitRequest { id: id.into(), wait: Some(seconds(wait_s)), ..Default::default() };
    SchedulerServiceClient::new(channel.clone()).wait(request).await.map(|answer| answer.into_inner())
}

async fn schedule_all(channel: &Channel, items: Vec<v1::ScheduleRequest>) {
    let mut client = SchedulerServiceClient::new(channel.clone());
    let answer = within(client.batch_schedule(v1::BatchScheduleRequest { items })).await.unwrap();
    for item in answer.into_inner().results {
        assert!(matches!(item.result, Some(v1::batch_schedule_result::Result::Ok(_))), "{item:?}");
    }
}

fn now(id: &str) -> v1::ScheduleRequest {
    after(id, "t", Duration::ZERO)
}

fn with_progress(delivery: &v1::Delivery, done: u64, message: &str) -> v1::HeldLease {
    v1::HeldLease { progress: Some(v1::Progress { done, total: 5, message: message.into() }), ..held_lease(delivery) }
}

async fn extend(channel: &Channel, lease: v1::HeldLease) -> v1::ExtendLeasesResponse {
    let request = v1::ExtendLeasesRequest { executor: "e".into(), leases: vec![lease], ..Default::default() };
    within(ExecutorServiceClient::new(channel.clone()).extend_leases(request)).await.unwrap().into_inner()
}

/// Starts three nodes that all have the only partition. Returns their channels, and the index of the leader.
async fn three(dir: &tempfile::TempDir) -> (Cluster, Vec<Channel>, usize) {
    let settings = ["cluster.partitions=1", "cluster.replicas=3", "limits.call_timeout=100s"];
    let cluster = cluster(dir.path(), 3, &settings).await;
    let channels = cluster.servers().iter().map(|one| channel(&one.addresses().client.to_string())).collect();
    let leader = until(async || {
        let mut partitions = cluster.servers().iter().map(|one| &one.node().partitions()[0]);
        partitions.position(|it| it.dispatcher().is_some() && it.feature_level_for_writes() == FEATURE_LEVEL)
    })
    .await;
    (cluster, channels, leader)
}

/// Starts a wait of a minute, and returns when the leader `host` has registered it.
async fn open_wait(
    channel: &Channel,
    host: &server::start::Server,
    id: &'static str,
) -> tokio::task::JoinHandle<Result<v1::WaitResponse, Status>> {
    let probe =
        replica(host.node().partition_of("default", id)).published_state().trigger_watchers().watch("default", id);
    let (before, channel) = (probe.other_watcher_count(), channel.clone());
    let waiting = tokio::spawn(async move { wait(&channel, id, 60).await });
    until(async || (probe.other_watcher_count() > before).then_some(())).await;
    waiting
}

#[tokio::test(flavor = "multi_thread")]
async fn outputs_and_progress_reach_every_node_through_changes_of_leader() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, channels, leader) = three(&dir).await;
    let (next, follower) = ((leader + 1) % 3, &channels[(leader + 2) % 3]);
    schedule_all(follower, vec![now("large"), now("small")]).await;
    let [large, small] = &take(follower, 2).await[..] else { unreachable!() };
    let progress = async || wait(follower, "small", 0).await.ok().map(|it| it.trigger.unwrap().progress);

    assert_eq!(extend(follower, with_progress(small, 7, &"가".repeat(201))).await.extended, [held_lease(small)]);
    assert_eq!(progress().await.unwrap(), with_progress(small, 7, &"가".repeat(200)).progress);

    let mut released = Vec::new();
    for channel in &channels {
        released.push(open_wait(channel, &cluster.servers()[leader], "small").await);
    }
    let transfer = TransferLeaderRequest { partition: 0, to: next as u64 + 1 };
    within(ClusterServiceClient::new(channels[leader].clone()).transfer_leader(transfer)).await.unwrap();
    for waiting in released {
        assert_eq!(reason(within(waiting).await.unwrap()), (Code::Unavailable, "NOT_LEADER".into()));
    }
    until(async || cluster.servers()[next].node().partitions()[0].dispatcher()).await;
    assert_eq!(until(progress).await, None);
    until(async || extend(follower, with_progress(small, 8, "again")).await.extended.pop()).await;
    assert_eq!(progress().await.unwrap(), with_progress(small, 8, "again").progress);

    let largest: Bytes = (0..64 << 10).map(|at| at as u8).collect();
    let rejected = vec![with_output(large, vec![0; (64 << 10) + 1]), with_output(small, [&PREFIX[..], b"x"].concat())];
    assert_eq!(complete(follower, rejected).await, ["INVALID_FIELD"; 2]);
    assert!(wait(follower, "small", 0).await.unwrap().trigger.unwrap().delivered, "the lease continues");
    let waiting = open_wait(follower, &cluster.servers()[next], "small").await;
    let outputs = [("small", Bytes::from(r#"{"rows":42}"#)), ("large", largest)];
    let accepted = vec![with_output(small, outputs[0].1.clone()), with_output(large, outputs[1].1.clone())];
    assert_eq!(complete(follower, accepted).await, ["Accepted"; 2]);
    let found = within(waiting).await.unwrap().unwrap().trigger.unwrap();
    assert_eq!(
        (found.state(), &found.output, found.progress.is_some()),
        (TriggerState::Completed, &outputs[0].1, false)
    );
    assert_eq!(complete(follower, vec![with_output(small, "later")]).await, ["AlreadyDecided"]);

    cluster.shutdown().await;
    for data in std::fs::read_dir(dir.path()).unwrap() {
        crate::support::unlocked(&data.unwrap().path()).await;
    }
    let (cluster, channels, _) = three(&dir).await;
    for channel in &channels {
        for (id, output) in &outputs {
            let answer = until(async || wait(channel, id, 60).await.ok()).await;
            assert!(answer.ended && answer.trigger.unwrap().output == output, "{id}");
        }
    }
    cluster.shutdown().await;
}

/// Fails if a handler can store personal data where no erasure reaches it.
#[test]
fn the_trigger_of_a_gift_keeps_no_output() {
    let kept = |id: &str| {
        let delivery =
            v1::Delivery { id: id.into(), token: Some(Default::default()), attempt: 1, ..Default::default() };
        let outcome = with_output(&delivery, "010-3333-4444");
        services::convert::parse_outcome(&commerce::CommerceExtension, outcome, 0, scheduler::machine::FEATURE_LEVEL)
            .unwrap()
            .result
    };
    assert_eq!(kept("bosingak.gift.{g}.event.1"), WorkResult::success(Bytes::new()));
    assert_ne!(kept("own"), WorkResult::success(Bytes::new()));
}

/// The trigger is on the second node, so every wait is forwarded.
#[tokio::test(flavor = "multi_thread")]
async fn open_waits_are_limited_and_leave_room_for_other_calls() {
    let one = One::start_with(|config| {
        assert_eq!(config.wait_calls_max, 10_000);
        (config.wait_calls_max, config.call_timeout) = (100, Duration::from_secs(100));
    });
    let one = one.await;
    let ids = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut forwarded = ids.into_iter().filter(|id| one.partition_of(id).number() == 1);
    let (id, other) = (forwarded.next().unwrap(), forwarded.next().unwrap());
    schedule_all(&one.channel, vec![after(id, "t", HOUR), after(other, "t", HOUR)]).await;
    assert_eq!(reason(wait(&one.channel, "unknown", 60).await).1, "NOT_FOUND");
    assert_eq!(reason(wait(&one.channel, id, 61).await).1, "INVALID_FIELD");
    let hasty = until(async || {
        let mut request = tonic::Request::new(v1::WaitRequest { id: id.into(), ..Default::default() });
        request.set_timeout(Duration::from_millis(300));
        one.scheduler().wait(request).await.ok()
    });
    let hasty = hasty.await.into_inner();
    assert_eq!((hasty.ended, hasty.trigger.unwrap().state()), (false, TriggerState::Scheduled));
    let probe = replica(one.partition_of(id)).published_state().trigger_watchers().watch("default", id);
    until(async || (probe.other_watcher_count() == 0).then_some(())).await;

    let mut waits: FuturesUnordered<_> = (0..101).map(|_| wait(&one.channel, id, 60)).collect();
    assert_eq!(reason(within(waits.next()).await.unwrap()).1, "OVERLOADED");
    let cancel = v1::CancelRequest { id: id.into(), ..Default::default() };
    let mut client = one.scheduler();
    let (cancelled, answers) = within(async { tokio::join!(client.cancel(cancel), waits.collect::<Vec<_>>()) }).await;
    cancelled.unwrap();
    assert_eq!(answers.into_iter().filter(|answer| answer.as_ref().unwrap().ended).count(), 100);

    for server in [&one.server, one.host(1)] {
        let waiting = open_wait(&channel(&server.addresses().client.to_string()), one.host(1), other).await;
        server.node().reject_commands_and_end_streams();
        assert_eq!(reason(within(waiting).await.unwrap()).1, "SHUTTING_DOWN");
        let probe = replica(one.partition_of(other)).published_state().trigger_watchers().watch("default", other);
        until(async || (probe.other_watcher_count() == 0).then_some(())).await;
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_outputs_stay_within_the_limits_of_queues_and_messages() {
    let one =
        One::start_with(|config| (config.partition_count, config.proposer.queue_bytes_max) = (1, 512 << 10)).await;
    let long = |name: String| format!("{{t}}{name:x<125}");
    let sources: Vec<String> = (0..32).map(|number| long(format!("source-{number:02}"))).collect();
    let labels = (0..16).map(|number| (format!("{number:𝄞<63}"), "𝄞".repeat(255)));
    let dependent = |number| v1::ScheduleRequest {
        depends_on: sources.clone(),
        payload: Bytes::new(),
        labels: labels.clone().collect(),
        ..now(&long(format!("dependent-{number}")))
    };
    schedule_all(&one.channel, sources.iter().map(|id| now(id)).chain((0..80).map(dependent)).collect()).await;

    let largest = Bytes::from(vec![7; 64 << 10]);
    let mut left: Vec<_> = take(&one.channel, 32).await.iter().map(|it| with_output(it, largest.clone())).collect();
    let verdicts = complete(&one.channel, left.clone()).await;
    assert!(verdicts[..4] == ["Accepted"; 4] && verdicts[4..] == ["OVERLOADED"; 28], "{verdicts:?}");
    until(async || {
        let mut verdicts = complete(&one.channel, left.clone()).await.into_iter();
        left.retain(|_| verdicts.next().unwrap() == "OVERLOADED");
        left.is_empty().then_some(())
    })
    .await;

    let mut deliveries = take(&one.channel, 40).await;
    let mut work = Work::open(one.executor(), "stream", "t", 0, Vec::new()).await;
    while deliveries.len() < 80 {
        deliveries.extend(work.deliveries().await);
    }
    for delivery in deliveries {
        assert!((88 << 10..92 << 10).contains(&delivery.encoded_len()), "{}", delivery.encoded_len());
        assert!(delivery.dependencies.iter().map(|it| &it.id).eq(&sources));
        assert!(delivery.dependencies.iter().all(|it| it.state() == TriggerState::Completed));
        assert!(delivery.dependencies[0].output == largest);
        assert!(delivery.dependencies[1..].iter().all(|it| it.output_omitted && it.output.is_empty()));
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_work_and_progress_on_a_standing_clock() {
    let clock = Clock::virtual_starting_at(Timestamp::from_millis(START_MS));
    let one = One::open(tempfile::tempdir().unwrap(), clock.clone(), |config| config.partition_count = 1).await;
    let mut work = Work::open(one.executor(), "e", "t", 0, Vec::new()).await;

    // Unblocking adds a millisecond, so the first parent is exactly as late as its policy allows.
    let late = Some(v1::LatePolicy { skip_when_later_than: Some(seconds(1)) });
    let parent = |id| v1::ScheduleRequest { children: Some(v1::Children::default()), late, ..now(id) };
    schedule_all(&one.channel, vec![parent("in-time"), parent("too-late")]).await;
    let close = async |id: &str| {
        one.scheduler().close_children(v1::CloseChildrenRequest { id: id.into(), ..Default::default() }).await.unwrap();
    };
    clock.advance_to_if_virtual(Timestamp::from_millis(START_MS + 999));
    close("in-time").await;
    let delivery = work.deliveries().await.remove(0);
    assert_eq!((delivery.id.as_str(), delivery.first), ("in-time", true));
    assert_eq!(delivery.child_counts, Some(v1::ChildCounts { closed: true, ..Default::default() }));
    close("too-late").await;
    let skipped = within(wait(&one.channel, "too-late", 60)).await.unwrap().trigger.unwrap();
    assert_eq!((skipped.state(), skipped.last_error.as_str()), (TriggerState::Aborted, "too late"));

    let extend = v1::Extend { leases: vec![with_progress(&delivery, 9, "copying")], ..Default::default() };
    work.requests.send(request(v1::work_request::Message::Extend(extend))).await.unwrap();
    let v1::work_response::Message::Extended(answer) = within(work.next()).await else { panic!("no extension") };
    assert_eq!(answer.extended, [held_lease(&delivery)]);
    let listed = one.scheduler().list(v1::ListRequest::default()).await.unwrap().into_inner().triggers;
    let shown: Vec<_> = listed.iter().filter_map(|it| Some((it.id.as_str(), it.progress.as_ref()?.done))).collect();
    assert_eq!(shown, [("in-time", 9)]);
    for (output, expected) in [(vec![0; (64 << 10) + 1], "INVALID_FIELD"), (vec![1], "Accepted")] {
        work.report(vec![with_output(&delivery, output)]).await;
        assert_eq!(verdict(work.results().await.remove(0)), expected);
    }
    assert_eq!(one.get("in-time").await.output, [1][..]);

    // One entry cannot cancel all of them, and neither a command nor the clock causes the next one.
    let link = |number: u32| format!("{{chain}}{number}");
    let dependent = |number| v1::ScheduleRequest { depends_on: vec![link(number - 1)], ..now(&link(number)) };
    schedule_all(&one.channel, vec![after(&link(0), "t", HOUR)]).await;
    for numbers in [1..1_000, 1_000..1_100] {
        schedule_all(&one.channel, numbers.map(dependent).collect()).await;
    }
    let last = open_wait(&one.channel, &one.server, "{chain}1099").await;
    one.scheduler().cancel(v1::CancelRequest { id: link(0), ..Default::default() }).await.unwrap();
    assert_eq!(within(last).await.unwrap().unwrap().trigger.unwrap().state(), TriggerState::Cancelled);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outcome_needs_neither_its_partition_nor_the_default_namespace() {
    let one = One::start_with(|config| config.partition_count = 3).await;
    let node = channel(&one.host(0).addresses().client.to_string());
    // An omitted partition arrives as 0.
    for partition in [0, 1, 99] {
        schedule_all(&node, (0..12).map(|number| now(&format!("job-{partition}-{number}"))).collect()).await;
        let deliveries = take(&node, 12).await;
        assert!(deliveries.iter().any(|delivery| delivery.partition != partition));
        let outcomes = deliveries.iter().map(|delivery| v1::DeliveryOutcome {
            partition,
            namespace: String::new(),
            ..with_output(delivery, "done")
        });
        assert_eq!(complete(&node, outcomes.collect()).await, ["Accepted"; 12], "{partition}");
    }
    one.stop().await;
}
