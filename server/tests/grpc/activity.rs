//! The recent work of a topic, in a cluster whose leaders change.

use std::time::Duration;

use node::time::clock::Clock;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::topic_service_client::TopicServiceClient;

use crate::support::{One, Work, after, channel, cluster_with_clock, until, within};

#[tokio::test(flavor = "multi_thread")]
async fn every_node_reports_the_work_of_earlier_leaders() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = cluster_with_clock(dir.path(), 3, true, &["cluster.partitions=1", "cluster.replicas=3"]).await;
    let channels: Vec<_> = cluster.servers().iter().map(|it| channel(&it.addresses().client.to_string())).collect();
    let partition = |place: usize| &cluster.servers()[place].node().partitions()[0];
    let mut former = None;
    for round in 0..2 {
        let is_new_leader = |place: &usize| Some(*place) != former && partition(*place).dispatcher().is_some();
        let leader = until(async || (0..3).find(is_new_leader)).await;
        let mut work =
            Work::open(ExecutorServiceClient::new(channels[leader].clone()), "w", "mail", 0, Vec::new()).await;
        let request = after(&format!("t-{round}"), "mail", Duration::ZERO);
        within(SchedulerServiceClient::new(channels[leader].clone()).schedule(request)).await.expect("scheduled");
        let deliveries = work.deliveries().await;
        work.complete(&deliveries).await;
        until(async || partition(leader).try_transfer_leadership().await.then_some(())).await;
        former = Some(leader);
    }
    for channel in &channels {
        until(async || {
            let request = v1::GetTopicActivityRequest { name: "mail".into(), ..Default::default() };
            let found = TopicServiceClient::new(channel.clone()).get_topic_activity(request).await.ok()?.into_inner();
            (!found.partial && found.steps.iter().map(|step| step.completed).sum::<u64>() == 2).then_some(())
        })
        .await;
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_needed_handlers_are_known_after_a_restart() {
    let needed_handlers = async |one: &One| {
        let mut namespaces = NamespaceServiceClient::new(one.channel.clone());
        let verdict = namespaces.get_verdict(v1::GetVerdictRequest::default()).await.ok()?.into_inner();
        verdict.demands.first()?.handlers
    };
    let one = One::start_with(|config| config.partition_count = 1).await;
    let mut work = Work::open(one.executor(), "w", "mail", 0, Vec::new()).await;
    for (id, delay_s) in [("now", 0), ("tonight", 600)] {
        within(one.scheduler().schedule(after(id, "mail", Duration::from_secs(delay_s)))).await.expect("scheduled");
    }
    let deliveries = work.deliveries().await;
    work.complete(&deliveries).await;
    until(async || needed_handlers(&one).await).await;
    drop(work);

    let one = One::open(one.stop().await, Clock::real(), |config| config.partition_count = 1).await;
    assert_eq!(until(async || needed_handlers(&one).await).await, 1);
}
