//! Clusters with nodes of a release that is too old for a rolling upgrade.
//!
//! An old node is a Raft node with today's state machine. It reports an old feature level and writes at that level, and
//! like the old releases it talks to every peer. A real one would halt at an entry of a higher level.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use node::config::Config;
use node::error::Error;
use node::partition::commands::require_feature_level;
use node::peers::settings_sync::SettingsChange;
use node::replica::feed::PublishedState;
use node::replica::machine::PartitionMachine;
use node::replica::recount::Recounter;
use node::time::clock::Clock;
use prost::Message;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::admin::v1::{AddNodeRequest, StatusRequest, StatusResponse};
use proto::v1;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::topic_service_client::TopicServiceClient;
use scheduler::command::{Command, CommandKind, Entry, Schedule, SetTopic, TopicSettings, When};
use scheduler::record::{default_retry_policy, default_topic_settings};
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_7, PREVIOUS_RELEASE_LEVEL, RELEASE_PREVIOUS};
use server::start::{Listeners, Server};

use crate::ports::Ports;
use crate::results::{complete, take, with_output};
use crate::support::{channel, unlocked, until, within};

const OLD_LEVEL: u32 = PREVIOUS_RELEASE_LEVEL - 1;
const SEGMENT_BYTES: u64 = 8 << 20;

/// The ports and data directories of three nodes with one partition. The ports stay bound between starts.
struct Site {
    dir: tempfile::TempDir,
    ports: Ports,
}

impl Site {
    fn new() -> Site {
        Site { dir: tempfile::tempdir().unwrap(), ports: Ports::bind() }
    }

    fn config(&self, node: u64) -> Config {
        Config {
            node_id: node,
            partition_count: 1,
            initial_members: (1..=3).map(|node| self.ports.member(node)).collect(),
            log_segment_bytes: SEGMENT_BYTES,
            ..Config::for_tests(self.dir.path().join(node.to_string()))
        }
    }

    async fn start(&self, config: Config) -> anyhow::Result<Server> {
        let listeners = self.ports.listeners(config.node_id);
        unlocked(&config.data_dir).await;
        within(Server::start(config, listeners, Clock::real())).await
    }

    async fn start_old(&self, node: u64) -> Old {
        self.start_at_level(node, OLD_LEVEL).await
    }

    async fn start_at_level(&self, node: u64, level: u32) -> Old {
        let (Config { cluster_name: cluster, data_dir: data, .. }, Listeners { peers, .. }) =
            (self.config(node), self.ports.listeners(node));
        unlocked(&data).await;
        let config = raft::Config {
            partitions: 1,
            log: raft::LogConfig { segment_bytes: SEGMENT_BYTES, ..Default::default() },
            ..raft::Config::new(cluster, self.ports.member(node), data)
        };
        let feed = PublishedState::new(0, Recounter::start().unwrap());
        let fed = feed.clone();
        let raft = raft::Node::open(config, peers, move |_| {
            PartitionMachine::new(&commerce_rules::AllBusinesses, fed.clone())
        })
        .await
        .unwrap();
        raft.set_call_handler(Arc::new(OldResponder(level)));
        Old { raft, feed }
    }

    /// Starts a cluster of old nodes that have the trigger `first`.
    async fn start_old_cluster(&self) -> [Old; 3] {
        let nodes = [self.start_old(1).await, self.start_old(2).await, self.start_old(3).await];
        let members = self.config(1).initial_members;
        within(join_all(nodes.iter().map(async |old| old.raft.bootstrap(&members).await.unwrap()))).await;
        schedule(&nodes.each_ref(), "first").await;
        nodes
    }
}

struct Old {
    raft: raft::Node<PartitionMachine>,
    feed: Arc<PublishedState>,
}

impl Old {
    /// Stops the node, and releases its data directory.
    async fn stop(self) {
        self.raft.shutdown().await;
    }
}

/// Reports this feature level.
struct OldResponder(u32);

impl raft::CallHandler for OldResponder {
    fn call(&self, _: u64, request: Bytes) -> Result<Bytes, String> {
        if &request[..] == b"l" { Ok(self.0.to_be_bytes().to_vec().into()) } else { Err("unknown question".into()) }
    }
}

/// Schedules a trigger through the leader among `nodes`, and checks that all of them apply it at the old level.
async fn schedule(nodes: &[&Old], id: &str) {
    let (namespace, topic) = ("default".into(), "t".into());
    let schedule = Schedule { namespace, id: id.into(), topic, when: Some(When::After(1_000)), ..Schedule::default() };
    let commands = vec![Command { kind: Some(CommandKind::Schedule(schedule)) }];
    let index = until(async || {
        let leader = nodes.iter().find(|old| old.raft.group_statuses()[0].leadership.we_lead)?;
        let group = &leader.raft.groups()[0];
        let entry =
            Entry { time: Clock::real().wall_time().as_millis(), commands: commands.clone(), feature_level: OLD_LEVEL };
        group.propose(group.status().leadership.term, entry.encode_to_vec().into()).await.ok().map(|it| it.index)
    })
    .await;
    for old in nodes {
        let level = within(old.feed.watch_apply_progress().wait_for(|progress| progress.index >= index))
            .await
            .unwrap()
            .feature_level;
        assert_eq!(level, OLD_LEVEL, "node {}", old.raft.id());
    }
}

fn problem(node: u64) -> String {
    format!("node {node} runs a release older than {RELEASE_PREVIOUS} (feature level {OLD_LEVEL})")
}

fn assert_advises_a_path(reason: &str) {
    assert!([2, 3].iter().any(|node| reason.starts_with(&problem(*node))), "{reason}");
    assert!(reason.contains(&format!("in steps through {RELEASE_PREVIOUS}, or stop all nodes")), "{reason}");
}

async fn until_status(server: &Server, is_expected: impl Fn(&StatusResponse) -> bool) {
    let mut client = ClusterServiceClient::new(channel(&server.addresses().client.to_string()));
    until(async || is_expected(client.status(StatusRequest {}).await.ok()?.get_ref()).then_some(())).await;
}

/// Fails if the new node can be elected, because the old nodes would then halt at its entries.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_among_old_ones_stops_and_can_be_rolled_back() {
    let site = Site::new();
    let [first, second, third] = site.start_old_cluster().await;
    first.stop().await;
    // With `join`, the start does not wait for a bootstrap, so the error always arrives after it.
    let server = site.start(Config { joins_existing_cluster: true, ..site.config(1) }).await.unwrap();
    assert_advises_a_path(&within(server.wait_for_fatal_error()).await);

    // A real process has exited by now. This one must be harmless even so.
    schedule(&[&second, &third], "second").await;
    assert!(within(second.raft.transfer_leadership(0, 1)).await.is_err(), "the new node was elected");
    server.stop_without_handover().await;

    let first = site.start_old(1).await;
    schedule(&[&first, &second, &third], "third").await;
    join_all([first, second, third].map(Old::stop)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bootstrap_with_an_old_node_fails() {
    join_all([None, Some(3)].map(async |replicas| {
        let site = Site::new();
        let old = site.start_old(2).await;
        let Err(error) = site.start(Config { initial_replica_count: replicas, ..site.config(1) }).await else {
            panic!("it started")
        };
        assert_advises_a_path(&error.to_string());
        old.stop().await;
    }))
    .await;
}

/// Fails if a node that would halt becomes a member, or if the error leaves out the remedy.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_below_the_level_of_the_cluster_is_not_added() {
    let site = Site::new();
    let server = site.start(Config { initial_members: vec![site.ports.member(1)], ..site.config(1) }).await.unwrap();
    until(async || (server.node().partitions()[0].feature_level_for_writes() == FEATURE_LEVEL).then_some(())).await;
    let mut client = ClusterServiceClient::new(channel(&server.addresses().client.to_string()));
    for (node, level) in [(2, PREVIOUS_RELEASE_LEVEL), (3, OLD_LEVEL)] {
        let old = site.start_at_level(node, level).await;
        let raft::Member { client_endpoint: endpoint, peer_endpoint, .. } = site.ports.member(node);
        let error = within(client.add_node(AddNodeRequest { node, endpoint, peer_endpoint })).await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::FailedPrecondition, "{error}");
        assert!(error.message().contains(&format!("feature level {level}")), "{error}");
        assert!(error.message().contains("start it with this release"), "{error}");
        assert_eq!(server.node().raft().members().len(), 1);
        old.stop().await;
    }
    server.stop_without_handover().await;
}

/// Fails if a stopped cluster needs all members to start with this release, or if an old member that returns stops an
/// upgraded node or receives its entries.
#[tokio::test(flavor = "multi_thread")]
async fn a_majority_starts_from_old_data_and_reports_a_member_that_returns_old() {
    let site = Site::new();
    for old in site.start_old_cluster().await {
        old.stop().await;
    }
    let (first, second) = (site.start(site.config(1)).await.unwrap(), site.start(site.config(2)).await.unwrap());
    let mut client = SchedulerServiceClient::new(channel(&first.addresses().client.to_string()));
    let get = v1::GetRequest { id: "first".into(), ..Default::default() };
    until(async || {
        (client.get(get.clone()).await.ok()?.into_inner().trigger?.state() == v1::TriggerState::Fired).then_some(())
    })
    .await;
    until_status(&first, |status| status.partitions[0].feature_level == PREVIOUS_RELEASE_LEVEL).await;

    let old = site.start_old(3).await;
    let has_alarm = |status: &StatusResponse| {
        let is_alarm = |alarm: &String| alarm.starts_with(&problem(3)) && alarm.ends_with("start it with this release");
        status.alarms.iter().any(is_alarm) && status.nodes[2].feature_level == OLD_LEVEL
    };
    until_status(&first, has_alarm).await;
    second.stop_without_handover().await;
    let second = site.start(site.config(2)).await.unwrap();
    until_status(&second, has_alarm).await;
    let request = crate::support::after("second", "t", std::time::Duration::ZERO);
    until(async || client.schedule(request.clone()).await.ok()).await;
    assert!(old.feed.watch_apply_progress().borrow().feature_level <= OLD_LEVEL);
    old.stop().await;

    let third = site.start(site.config(3)).await.unwrap();
    until_status(&third, |status| status.partitions[0].feature_level == FEATURE_LEVEL).await;
    until_status(&first, |status| status.alarms.is_empty()).await;
    for server in [first, second, third] {
        assert_eq!(*server.node().raft().watch_fatal_error().borrow(), None);
        server.stop_without_handover().await;
    }
}

/// Handlers have no gates for the previous level. Fails if a silent member keeps a leader at the level of the old data.
#[tokio::test(flavor = "multi_thread")]
async fn the_features_of_the_previous_release_work_on_older_data_while_a_member_is_down() {
    let site = Site::new();
    join_all(site.start_old_cluster().await.map(Old::stop)).await;
    let servers = [site.start(site.config(1)).await.unwrap(), site.start(site.config(2)).await.unwrap()];
    let channel = channel(&servers[0].addresses().client.to_string());
    let success = with_output(&take(&channel, 1).await[0], "42");
    assert_eq!(complete(&channel, vec![success]).await, ["Accepted"]);
    let get = v1::GetRequest { id: "first".into(), ..Default::default() };
    let found = SchedulerServiceClient::new(channel.clone()).get(get).await.unwrap().into_inner().trigger.unwrap();
    assert_eq!(found.output, "42");
    let leader = until(async || servers.iter().find_map(|server| server.node().led_replicas().pop())).await;
    assert_eq!(leader.local_replica_feature_level(), PREVIOUS_RELEASE_LEVEL);
    assert!(matches!(require_feature_level(&leader, FEATURE_LEVEL), Err(Error::UpgradeUnfinished { .. })));
    drop(leader);

    // A node of the previous release would replace any generation.
    let conditional = v1::ScheduleRequest {
        if_exists: v1::IfExists::Replace.into(),
        expected_generation: 1,
        ..crate::support::after("new", "t", std::time::Duration::ZERO)
    };
    let mut client = SchedulerServiceClient::new(channel);
    let single = client.schedule(conditional.clone()).await.unwrap_err();
    assert!(single.message().contains("upgrade"), "{single}");
    let transaction = v1::TransactRequest { operations: vec![conditional.clone().into()], ..Default::default() };
    assert_eq!(client.transact(transaction).await.unwrap_err().message(), single.message());
    let batch = client.batch_schedule(v1::BatchScheduleRequest { items: vec![conditional] }).await;
    assert!(format!("{batch:?}").contains(single.message()), "{batch:?}");
    join_all(servers.map(Server::stop_without_handover)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_the_former_default_retry_policy_is_named_until_it_is_reset() {
    let site = Site::new();
    join_all(site.start_old_cluster().await.map(Old::stop)).await;
    let first = site.start(site.config(1)).await.unwrap();
    let second = site.start(site.config(2)).await.unwrap();
    let topics = TopicServiceClient::new(channel(&first.addresses().client.to_string()));
    let update = async |limits, reset_retry| {
        let request = v1::UpdateTopicRequest { name: "ads".into(), limits, reset_retry, ..Default::default() };
        topics.clone().update_topic(request).await.map(|response| response.into_inner().topic.unwrap())
    };
    let rate = Some(v1::TopicLimits { rate_per_second: Some(5), ..Default::default() });
    let skip_when_later_than = Some(prost_types::Duration { seconds: 180, nanos: 0 });
    let deadline = Some(v1::TopicLimits { skip_when_later_than, ..Default::default() });
    let is_named = |status: &StatusResponse| status.warnings.iter().any(|text| text.contains("default/ads"));

    // The first change of a topic stores the new default at once.
    let used = v1::GetRequest { id: "first".into(), ..Default::default() };
    let scheduler = SchedulerServiceClient::new(channel(&first.addresses().client.to_string()));
    let used = until(async || scheduler.clone().get(used.clone()).await.ok()?.into_inner().trigger).await;
    let limit = v1::UpdateTopicRequest { name: used.topic, limits: rate, ..Default::default() };
    let limited = until(async || topics.clone().update_topic(limit.clone()).await.ok()?.into_inner().topic).await;
    assert_eq!(limited.limits.unwrap().retry.unwrap().max_attempts, 36);

    // This is how 0.7.0 stores a change.
    let settings = Some(TopicSettings { retry: Some(default_retry_policy(LEVEL_0_7)), ..default_topic_settings() });
    let change =
        SettingsChange::Topic(SetTopic { namespace: "default".into(), topic: "ads".into(), version: 1, settings });
    until(async || {
        let leader = [&first, &second].iter().find_map(|server| server.node().led_replicas().pop())?;
        change.clone().propose(&leader).ok()?.wait().await.ok()
    })
    .await;
    until(async || update(deadline, false).await.err().filter(|error| error.message().contains("upgrade"))).await;
    until_status(&first, |status| !is_named(status)).await;

    let third = site.start(site.config(3)).await.unwrap();
    until_status(&first, is_named).await;
    let topic = until(async || update(deadline, true).await.ok()).await;
    assert_eq!(topic.limits.unwrap().retry.unwrap().max_attempts, 36);
    assert_eq!(topic.limits.unwrap().skip_when_later_than, skip_when_later_than);
    until_status(&first, |status| !is_named(status)).await;
    join_all([first, second, third].map(Server::stop_without_handover)).await;
}
