//! Pauses, resumes, audit entries and partial results while a partition has no leader.

use std::time::Duration;

use node::Node;
use node::config::Config;
use node::time::clock::Clock;
use proto::admin::v1::audit_service_client::AuditServiceClient;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::admin::v1::{ListAuditRequest, StatusRequest};
use proto::v1;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use proto::v1::topic_service_client::TopicServiceClient;
use scheduler::command::{CommandKind, DeleteTopic};
use scheduler::time::Delay;
use server::start::{Listeners, Server};
use tonic::Request;

use crate::support::{One, after, channel, replica, unlocked, until, within};

/// Starts the default cluster, with one trigger of the topic `mail` in each of its two partitions.
async fn start() -> One {
    let one = One::start().await;
    for partition in 0..2 {
        let mut ids = (0..).map(|number| format!("t-{number}"));
        let id = ids.find(|id| one.partition_of(id).number() == partition).expect("an id");
        within(one.scheduler().schedule(after(&id, "mail", Duration::from_secs(3_600)))).await.expect("scheduled");
    }
    one
}

/// Returns a request with a short deadline, which limits its wait for a partition without a leader. It may have to be
/// repeated on a slow machine.
fn hurried<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(Duration::from_secs(1));
    request
}

/// Returns whether the topic `mail` is paused in a replica: by its own pause, and by that of a namespace.
fn paused(node: &Node, partition: usize) -> Option<(bool, bool)> {
    let topics = node.partitions()[partition].local_replica()?.published_state().topics();
    topics.iter().find(|topic| topic.name == "mail").map(|topic| (topic.settings.paused, topic.namespace_paused))
}

/// Stops the only voter of partition 0, and waits until the other node has noticed.
async fn lose_first(server: Server, holder: &Server) -> Config {
    let config = server.node().config().clone();
    within(server.stop_without_handover()).await;
    until(async || (!holder.node().partitions()[0].has_confirmed_leader()).then_some(())).await;
    config
}

/// Starts a stopped node again, on new ports.
async fn restart_with(mut config: Config, clock: Clock) -> Server {
    unlocked(&config.data_dir).await;
    let listeners = Listeners::bind(&config).await.expect("free ports");
    let bound = listeners.addresses().expect("bound");
    (config.advertise_client, config.advertise_peers) = (Some(bound.client.to_string()), Some(bound.peers.to_string()));
    Server::start(config, listeners, clock).await.expect("starts")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_without_partition_0_is_in_force_there_before_it_delivers_again() {
    let one = start().await;
    let limits = Some(v1::TopicLimits { rate_per_second: Some(5), ..Default::default() });
    let update = v1::UpdateTopicRequest { name: "mail".into(), limits, ..Default::default() };
    within(one.topics().update_topic(update)).await.expect("limited");
    let One { server, dir, holder, .. } = one;
    let holder = holder.expect("placed");
    // The alarm reads this node's replica of partition 0, which learns nothing after its only voter has stopped.
    until(async || {
        let topics = holder.node().partitions()[0].local_replica()?.published_state().topics();
        topics.iter().any(|topic| topic.settings.rate_per_second_total == 5).then_some(())
    })
    .await;
    let config = lose_first(server, &holder).await;
    let through = channel(&holder.addresses().client.to_string());
    let mut topics = TopicServiceClient::new(through.clone());

    let status = within(ClusterServiceClient::new(through).status(StatusRequest {})).await.expect("a status");
    let alarms = status.into_inner().alarms;
    assert!(alarms.iter().any(|alarm| alarm.contains("can stall") && alarm.contains("default/mail")), "{alarms:?}");

    let pause = v1::PauseDeliveryRequest { name: "mail".into(), reason: "wrong text".into(), ..Default::default() };
    let answer = until(async || {
        let answer = topics.pause_delivery(hurried(pause.clone())).await.ok()?.into_inner();
        (answer.unconfirmed == [0]).then_some(answer)
    });
    assert!(answer.await.topic.is_some_and(|topic| topic.paused && topic.unconfirmed == [0]));
    assert_eq!(paused(holder.node(), 1), Some((true, false)));

    let server = restart_with(config, Clock::real()).await;
    until(async || server.node().partitions()[0].dispatcher()).await;
    assert_eq!(paused(server.node(), 0), Some((true, false)));
    let get = v1::GetTopicRequest { name: "mail".into(), ..Default::default() };
    let topic = until(async || topics.get_topic(get.clone()).await.ok()?.into_inner().topic).await;
    assert_eq!(topic.pause.map(|pause| pause.reason).as_deref(), Some("wrong text"));
    assert_eq!(topic.limits.and_then(|limits| limits.rate_per_second), Some(5));

    let resume = v1::ResumeTopicRequest { name: "mail".into(), ..Default::default() };
    until(async || {
        topics.resume_topic(resume.clone()).await.ok()?.into_inner().topic.filter(|it| it.unconfirmed.is_empty())
    })
    .await;
    assert_eq!(paused(holder.node(), 1), Some((false, false)));
    let channel = channel(&server.addresses().client.to_string());
    One { server, channel, dir, holder: Some(holder) }.stop().await;
}

/// Fails if the returning leader advances its time before it stores the pause. A fired trigger cannot be cancelled.
#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_that_falls_due_during_a_missed_pause_does_not_fire() {
    let One { server, dir, holder, .. } = start().await;
    let holder = holder.expect("placed");
    let config = lose_first(server, &holder).await;
    let mut topics = TopicServiceClient::new(channel(&holder.addresses().client.to_string()));
    let pause = v1::PauseDeliveryRequest { name: "mail".into(), ..Default::default() };
    until(async || {
        topics.pause_delivery(hurried(pause.clone())).await.ok().filter(|it| it.get_ref().unconfirmed == [0])
    })
    .await;

    // A virtual clock needs no other node's agreement.
    let later = holder.node().clock().wall_time().after(Delay::from_secs(7_200));
    let server = restart_with(config, Clock::virtual_starting_at(later)).await;
    let first = server.node().partitions()[0].clone();
    until(async || (first.local_watermark() >= later).then_some(())).await;
    let get = v1::GetTopicRequest { name: "mail".into(), ..Default::default() };
    let topic = until(async || {
        topics.get_topic(get.clone()).await.ok()?.into_inner().topic.filter(|it| it.unconfirmed.is_empty())
    });
    assert_eq!(topic.await.counts.map(|counts| (counts.scheduled, counts.fired)), Some((2, 0)));
    let channel = channel(&server.addresses().client.to_string());
    One { server, channel, dir, holder: Some(holder) }.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resume_a_pause_and_their_audit_entries_outlast_partition_0_and_a_restart() {
    let one = start().await;
    let pause = v1::PauseTopicRequest { name: "mail".into(), ..Default::default() };
    within(one.topics().pause_topic(pause)).await.expect("paused");
    let One { server, dir, holder, .. } = one;
    let holder = holder.expect("placed");
    lose_first(server, &holder).await;
    let through = channel(&holder.addresses().client.to_string());
    let (mut topics, mut namespaces) = (TopicServiceClient::new(through.clone()), NamespaceServiceClient::new(through));

    let pause = v1::PauseNamespaceRequest { namespace: "*".into(), ..Default::default() };
    until(async || {
        namespaces.pause_namespace(hurried(pause.clone())).await.ok().filter(|it| it.get_ref().unconfirmed == [0])
    })
    .await;
    let resume = v1::ResumeTopicRequest { name: "mail".into(), ..Default::default() };
    let topic = until(async || topics.resume_topic(hurried(resume.clone())).await.ok()?.into_inner().topic).await;
    assert_eq!((topic.paused, topic.unconfirmed), (false, vec![0]));
    assert_eq!(topic.pause.map(|pause| pause.namespace).as_deref(), Some("*"));
    assert_eq!(paused(holder.node(), 1), Some((false, true)));
    let stopped_at = node::wire::timestamp_to_proto(holder.node().clock().wall_time());
    within(holder.stop_without_handover()).await;

    let one = One::open(dir, Clock::real(), |_| {}).await;
    until(async || (paused(one.server.node(), 0) == Some((false, true))).then_some(())).await;
    assert_eq!(paused(one.host(1).node(), 1), Some((false, true)));
    let mut audit = AuditServiceClient::new(one.channel.clone());
    let mut entries = until(async || {
        let entries = audit.list_audit(ListAuditRequest::default()).await.ok()?.into_inner().entries;
        entries.iter().any(|entry| entry.method == "ResumeTopic" && entry.outcome == "OK").then_some(entries)
    })
    .await;
    entries.retain(|entry| entry.outcome == "OK");
    entries.dedup_by(|one, other| one.method == other.method);
    let methods: Vec<&str> = entries.iter().map(|entry| entry.method.as_str()).collect();
    assert_eq!(methods, ["PauseTopic", "PauseNamespace", "ResumeTopic"]);
    let time = entries[2].time.expect("a time");
    assert!((time.seconds, time.nanos) <= (stopped_at.seconds, stopped_at.nanos), "it has the time of its call");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_and_executors_are_complete_or_name_the_missing_partitions() {
    let mut one = start().await;
    let streams = one.work("e", "mail").await;
    let (mut topics, mut admin) = (one.topics(), one.admin());
    let mut executors_of = async |partitions: &[u32]| {
        let status = admin.status(StatusRequest {}).await.ok()?.into_inner();
        let listed = [&status.executors, &status.remote_executors]
            .map(|executors| executors.iter().map(|executor| executor.partition).collect::<Vec<u32>>());
        (status.executor_partitions == partitions).then_some(listed)
    };
    assert_eq!(until(async || executors_of(&[0, 1]).await).await, [vec![0], vec![1]]);
    let partial = |topic: &v1::Topic| (topic.counts.unwrap_or_default().scheduled, topic.unconfirmed.clone());
    let pause = v1::PauseTopicRequest { name: "mail".into(), ..Default::default() };
    let topic = within(topics.pause_topic(pause)).await.expect("paused").into_inner().topic;
    assert_eq!(topic.as_ref().map(partial), Some((2, Vec::new())));

    within(one.holder.take().expect("placed").stop_without_handover()).await;
    assert_eq!(until(async || executors_of(&[0]).await).await, [vec![0], vec![]]);
    let listed = until(async || topics.list_topics(hurried(v1::ListTopicsRequest::default())).await.ok()).await;
    assert_eq!(listed.get_ref().topics.iter().map(partial).collect::<Vec<_>>(), [(1, vec![1])]);
    let mut namespaces = NamespaceServiceClient::new(one.channel.clone());
    let resume = v1::ResumeNamespaceRequest::default();
    let answer = until(async || namespaces.resume_namespace(hurried(resume.clone())).await.ok()).await;
    assert_eq!(answer.into_inner().namespace.map(|it| (it.pending, it.unconfirmed)), Some((1, vec![1])));
    let delete = v1::DeleteTopicRequest { name: "unused".into(), ..Default::default() };
    let status = topics.delete_topic(hurried(delete)).await.expect_err("partition 1 may have triggers");
    assert_ne!(status.code(), tonic::Code::FailedPrecondition);
    drop(streams);
    one.stop().await;
}

/// The deletion is stored in partition 0 only, as if its leader had failed during the call.
#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_missed_the_deletion_of_a_paused_topic_gets_it_later() {
    let one = One::start().await;
    let first = replica(one.partitions()[0]);
    let pause = v1::PauseTopicRequest { name: "mail".into(), ..Default::default() };
    within(one.topics().pause_topic(pause)).await.expect("paused");
    let stored = |partition: usize| {
        let find = |rows: &dyn scheduler::store::Read| scheduler::read::topic_by_name(rows, "default", "mail");
        replica(one.partitions()[partition]).read_few_rows_local(find).expect("readable").expect("a topic")
    };
    let (version, pause_stamp) = (stored(0).settings_version + 1, stored(0).settings.pause_stamp + 1);
    let command = DeleteTopic { namespace: "default".into(), topic: "mail".into(), version, pause_stamp };
    within(first.commit_scheduler_command(CommandKind::DeleteTopic(command))).await.expect("deleted");
    until(async || stored(1).deleted.then_some(())).await;
    assert!(stored(0).deleted && !stored(1).is_paused());
    drop(first);
    one.stop().await;
}
