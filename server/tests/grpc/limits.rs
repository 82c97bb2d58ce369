//! The concurrency limit and the rate limit of a topic hold for all partitions together.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use node::config::Config;
use node::time::clock::Clock;
use parking_lot::Mutex;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::topic_service_client::TopicServiceClient;
use scheduler::time::Timestamp;
use server::dev::Cluster;
use server::restore::{self, restore};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, block_in_place};
use tonic::transport::Channel;

use crate::http::support::Http;
use crate::support::{One, advance_clock, after, channel, cluster_with_clock, poll_request, success, until, within};

/// Starts a cluster with four partitions and a virtual clock, so that no lease expires unless the test advances it.
async fn start(nodes: u32) -> (Cluster, Channel, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = [&format!("cluster.replicas={nodes}"), "cluster.partitions=4"];
    let cluster = cluster_with_clock(dir.path(), nodes, true, &settings).await;
    until(async || {
        let partitions = cluster.servers().iter().flat_map(|server| server.node().partitions());
        let ready = partitions.filter(|one| one.dispatcher().is_some());
        (ready.count() == 4).then_some(())
    })
    .await;
    let channel = channel(&cluster.servers()[0].addresses().client.to_string());
    // The grace period of the first leaders ends.
    advance_clock(&channel, 1).await;
    (cluster, channel, dir)
}

async fn limit(channel: &Channel, limits: v1::TopicLimits) {
    let request = v1::UpdateTopicRequest { name: "t".into(), limits: Some(limits), ..Default::default() };
    let mut client = TopicServiceClient::new(channel.clone());
    until(async || client.update_topic(request.clone()).await.ok()).await;
}

async fn schedule(channel: &Channel, ids: impl Iterator<Item = String>) {
    let mut client = SchedulerServiceClient::new(channel.clone());
    for id in ids {
        until(async || client.schedule(after(&id, "t", Duration::ZERO)).await.ok()).await;
    }
}

/// The jobs of the workers.
#[derive(Default)]
struct Jobs {
    running: usize,
    running_max: usize,
    done: BTreeSet<String>,
    partitions: BTreeSet<u32>,
}

/// Starts a worker that polls for more jobs than any limit allows. Each job runs until it gets a permit.
fn work(channel: &Channel, permits: &Arc<Semaphore>) -> (Arc<Mutex<Jobs>>, JoinSet<()>) {
    let jobs = Arc::new(Mutex::new(Jobs::default()));
    let (mut client, permits, shared) = (ExecutorServiceClient::new(channel.clone()), permits.clone(), jobs.clone());
    let poll = poll_request("p", "t", 64, 1);
    let worker = async move {
        let mut handlers = JoinSet::new();
        loop {
            let Ok(answer) = client.poll(poll.clone()).await else { continue };
            for delivery in answer.into_inner().deliveries {
                handlers.spawn(run_job(client.clone(), delivery, permits.clone(), shared.clone()));
            }
        }
    };
    (jobs, JoinSet::from_iter([worker]))
}

async fn run_job(
    mut client: ExecutorServiceClient<Channel>,
    delivery: v1::Delivery,
    permits: Arc<Semaphore>,
    jobs: Arc<Mutex<Jobs>>,
) {
    {
        let mut jobs = jobs.lock();
        jobs.running += 1;
        jobs.running_max = jobs.running_max.max(jobs.running);
        jobs.partitions.insert(delivery.partition);
    }
    permits.acquire().await.expect("open").forget();
    jobs.lock().running -= 1;
    let request = v1::CompleteRequest { executor: "p".into(), outcomes: vec![success(&delivery)], omit_receipts: true };
    while client.complete(request.clone()).await.is_err() {}
    jobs.lock().done.insert(delivery.id);
}

async fn until_jobs(jobs: &Mutex<Jobs>, holds: impl Fn(&Jobs) -> bool) {
    until(async || holds(&jobs.lock()).then_some(())).await;
}

/// Gives every partition another leader.
async fn change_leaders(cluster: &Cluster) {
    for number in 0..4 {
        until(async || {
            let mut replicas = cluster.servers().iter().map(|server| &server.node().partitions()[number]);
            replicas.find(|replica| replica.is_leader())?.try_transfer_leadership().await.then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_job_runs_at_a_time_on_three_nodes_whose_leaders_change() {
    let (cluster, channel, _dir) = start(3).await;
    limit(&channel, v1::TopicLimits { max_concurrency: Some(1), ..Default::default() }).await;
    schedule(&channel, (0..24).map(|number| format!("job-{number}"))).await;
    let permits = Arc::new(Semaphore::new(0));
    let (jobs, worker) = work(&channel, &permits);
    until_jobs(&jobs, |jobs| jobs.running > 0).await;

    // The grace period of the new leaders ends, and the job's lease does not. AdvanceClock would wait for that job.
    change_leaders(&cluster).await;
    let clock = cluster.servers()[0].node().clock();
    assert!(clock.advance_to_if_virtual(Timestamp::from_millis(clock.wall_time().as_millis() + 2_000)));
    // The response has the counts of every dispatcher, so each has seen the new time.
    limit(&channel, v1::TopicLimits { max_concurrency: Some(1), ..Default::default() }).await;
    assert_eq!(jobs.lock().running_max, 1);
    permits.add_permits(24);
    until_jobs(&jobs, |jobs| !jobs.done.is_empty()).await;
    // Leaders may move again at any time, and each then needs time for its grace period.
    until(async || {
        advance_clock(&channel, 1).await;
        (jobs.lock().done.len() == 24).then_some(())
    })
    .await;
    assert_eq!(jobs.lock().running_max, 1);
    assert_eq!(jobs.lock().partitions.len(), 4);

    drop(worker);
    within(cluster.shutdown()).await;
}

/// Returns the number of slots that the verdict reports as held back.
async fn held_back_slots(channel: &Channel) -> Option<u64> {
    let mut client = NamespaceServiceClient::new(channel.clone());
    let verdict = client.get_verdict(v1::GetVerdictRequest::default()).await.ok()?.into_inner();
    let held_back = verdict.doubts.iter().filter(|doubt| doubt.kind() == v1::FindingKind::HeldBackSlots);
    Some(held_back.map(|doubt| doubt.count).sum())
}

/// Gives the topic a limit of four and a backlog in every partition. A polling worker completes jobs of each, and stops.
async fn backlog_of_stopped_worker(channel: &Channel) {
    let lease = Some(Duration::from_hours(12).try_into().expect("in range"));
    limit(channel, v1::TopicLimits { max_concurrency: Some(4), lease, ..Default::default() }).await;
    schedule(channel, (0..64).map(|number| format!("job-{number}"))).await;
    let mut client = ExecutorServiceClient::new(channel.clone());
    let mut partitions = BTreeSet::new();
    while partitions.len() < 4 {
        let poll = async || client.poll(poll_request("p", "t", 4, 1)).await.ok();
        let deliveries = until(poll).await.into_inner().deliveries;
        partitions.extend(deliveries.iter().map(|delivery| delivery.partition));
        for delivery in &deliveries {
            let request =
                v1::CompleteRequest { executor: "p".into(), outcomes: vec![success(delivery)], omit_receipts: true };
            until(async || client.complete(request.clone()).await.ok()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_limit_is_usable_after_planned_moves_although_the_worker_was_away() {
    let (cluster, channel, _dir) = start(3).await;
    backlog_of_stopped_worker(&channel).await;
    change_leaders(&cluster).await;

    let (jobs, worker) = work(&channel, &Arc::new(Semaphore::new(0)));
    let clock = cluster.servers()[0].node().clock();
    // Each new leader needs time for its grace period. The steps stay far below the lease.
    until(async || {
        clock.advance_to_if_virtual(Timestamp::from_millis(clock.wall_time().as_millis() + 100));
        (jobs.lock().running == 4 && held_back_slots(&channel).await == Some(0)).then_some(())
    })
    .await;

    drop(worker);
    within(cluster.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_verdict_counts_the_slots_that_are_held_back_after_a_restart() {
    let (cluster, first_channel, dir) = start(1).await;
    backlog_of_stopped_worker(&first_channel).await;
    within(cluster.shutdown()).await;

    let cluster = cluster_with_clock(dir.path(), 1, true, &["cluster.replicas=1", "cluster.partitions=4"]).await;
    let channel = channel(&cluster.servers()[0].addresses().client.to_string());
    until(async || (held_back_slots(&channel).await? > 0).then_some(())).await;
    within(cluster.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_busy_partition_gets_the_whole_of_each_limit() {
    let (cluster, channel, _dir) = start(1).await;
    limit(&channel, v1::TopicLimits { max_concurrency: Some(8), ..Default::default() }).await;
    schedule(&channel, (0..12).map(|number| format!("{{busy}}-{number}"))).await;
    let permits = Arc::new(Semaphore::new(0));
    let (jobs, worker) = work(&channel, &permits);
    until_jobs(&jobs, |jobs| jobs.running >= 8).await;
    assert_eq!(jobs.lock().running_max, 8);
    limit(&channel, v1::TopicLimits { max_concurrency: Some(0), ..Default::default() }).await;
    until_jobs(&jobs, |jobs| jobs.running == 12).await;
    permits.add_permits(1_000);
    until_jobs(&jobs, |jobs| jobs.done.len() == 12).await;

    limit(&channel, v1::TopicLimits { rate_per_second: Some(4), ..Default::default() }).await;
    schedule(&channel, (12..32).map(|number| format!("{{busy}}-{number}"))).await;
    advance_clock(&channel, 3).await;
    let paced = jobs.lock().done.len() - 12;
    assert!((10..=13).contains(&paced), "{paced} jobs in 3 s");

    drop(worker);
    within(cluster.shutdown()).await;
}

/// Every child of a split gets a copy of its parent's stored share, and none may use it.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_into_more_partitions_keeps_the_concurrency_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let (root, now) = (dir.path().to_owned(), Timestamp::from_millis(crate::world::NOON_BEFORE));
    let configure = |config: &mut Config, name: &str, partitions: u32| {
        (config.cluster_name, config.data_dir, config.partition_count) = (name.into(), root.join(name), partitions);
        // Verifying the zeros in segments of the default size takes many seconds.
        (config.log_segment_bytes, config.proposer.entry_bytes_max) = (1 << 20, 128 << 10);
    };
    let open = async |dir: tempfile::TempDir, now: Timestamp, name: &str, partitions: u32| {
        let one = One::single(dir, Clock::virtual_starting_at(now), |config| configure(config, name, partitions)).await;
        // The grace period of the leaders ends.
        advance_clock(&one.channel, 1).await;
        one
    };
    let old = open(dir, now, "old", 2).await;
    limit(&old.channel, v1::TopicLimits { max_concurrency: Some(2), ..Default::default() }).await;
    schedule(&old.channel, (0..24).map(|number| format!("job-{number}"))).await;
    let (jobs, worker) = work(&old.channel, &Arc::new(Semaphore::new(0)));
    until_jobs(&jobs, |jobs| jobs.running >= 2).await;
    drop(worker);
    let dir = old.stop().await;

    let now = Timestamp::from_millis(now.as_millis() + 60_000);
    let mut config = Config::for_tests(root.clone());
    configure(&mut config, "new", 8);
    let options = restore::Options { partitions: Some(8), ..Default::default() };
    // A stopped server may keep its directory locked for a moment.
    until(async || block_in_place(|| restore(&[root.join("old")], &config, options.clone(), now)).ok()).await;
    let new = open(dir, now, "new", 8).await;
    let resumed = Http::of(&new).await.post("/v1/namespaces/*/resume", serde_json::json!({})).await;
    assert_eq!(resumed.status, 200, "{resumed:?}");
    let permits = Arc::new(Semaphore::new(0));
    let (jobs, worker) = work(&new.channel, &permits);
    until_jobs(&jobs, |jobs| jobs.running >= 2).await;
    for done in 1..=24 {
        permits.add_permits(1);
        until_jobs(&jobs, |jobs| jobs.done.len() == done).await;
    }
    assert_eq!(jobs.lock().running_max, 2);
    assert!(jobs.lock().partitions.len() > 4);

    drop(worker);
    new.stop().await;
}
