//! Starts a node, and lists its background tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use proto::admin::v1::Alarm;
use scheduler::record::ALERT_TOPIC;
use tokio::net::TcpListener;

use crate::cluster::{feature_levels, quota, reserved_topics};
use crate::config::Config;
use crate::extension::Extension;
use crate::fairness;
use crate::health::report::Survey;
use crate::health::{warnings, watch};
use crate::node::Node;
use crate::partition::Partition;
use crate::peers::{self, lease_handover, pause_sync, settings_sync};
use crate::security::api_keys::ApiKeys;
use crate::security::payload_keys::Keyring;
use crate::time::clock::{Clock, sleep_until_process_wide_tick};
use crate::validate::SERVER_INTERNAL_NAMESPACE;

const DISK_CHECK_EVERY: Duration = Duration::from_secs(2);
/// How often the client port's connection limit is adapted to the file descriptors that the stores need. Only a few
/// stores open in this time, and the spare file descriptors are enough for them.
const RESERVE_STORE_FILES_EVERY: Duration = Duration::from_millis(250);
const POLL_API_KEYS_EVERY: Duration = Duration::from_secs(2);
const POLL_GIFT_KEYS_EVERY: Duration = Duration::from_secs(1);
const POLL_TLS_AND_PAYLOAD_KEYS_EVERY: Duration = Duration::from_millis(500);

/// Opens the data directory, and answers the other nodes on `listener`. `member` is this node's id and addresses.
pub fn open_node(
    config: Config,
    member: raft::Member,
    listener: TcpListener,
    clock: Clock,
    extension: &'static dyn Extension,
) -> BoxFuture<'static, anyhow::Result<Node>> {
    Box::pin(async move {
        let node = Node::open(config, member, listener, clock, extension).await?;
        node.queries().register::<quota::PendingCountQuery>();
        // The argument is the state from which this node answers the query.
        node.queries().register_node_query::<quota::PendingQuotaUsageQuery>((
            node.cluster().quotas.clone(),
            node.partitions().to_vec(),
        ));
        node.queries().register::<reserved_topics::BusinessesWithRecordsQuery>();
        node.queries().register::<settings_sync::SettingsVersionsQuery>();
        node.queries().register::<settings_sync::DeleteTopicQuery>();
        node.queries().register::<scheduler::dispatcher::Handover>();
        pause_sync::register_queries(&node);
        // The allowance limits how many topics an API key can create.
        peers::topic_allowance::register_queries(&node);
        let responder =
            peers::PeerRequestHandler { node: node.downgrade(), runtime: tokio::runtime::Handle::current() };
        node.raft().set_call_handler(Arc::new(responder));
        Ok(node)
    })
}

/// Returns the tasks that must run for as long as the node serves. They log and report `further_alarms` like the
/// node's own.
pub fn background_tasks(node: &Node, further_alarms: fn(&Survey) -> Vec<Alarm>) -> Vec<BoxFuture<'static, ()>> {
    // Export the counters of met and missed lateness targets as 0, so that Prometheus sees the first burst as an
    // increase.
    node.partitions()
        .iter()
        .for_each(|partition| crate::metrics::record_lateness_target_results(partition.number(), (0, 0)));
    let hand_over_leases = Arc::new({
        let node = node.clone();
        move |partition, handover| lease_handover::send(node.clone(), partition, handover).boxed()
    });
    let run_partition = |partition: &Partition| {
        let node = node.clone();
        let partition_for_sync = partition.clone();
        // Finds the pauses of topics and namespaces that the partition has not stored yet.
        let find_missed_pauses =
            move |is_new_term| pause_sync::find_missed_pauses(&node, &partition_for_sync, is_new_term);
        partition.clone().run(Box::new(find_missed_pauses), hand_over_leases.clone()).boxed()
    };
    let mut tasks: Vec<_> = node.partitions().iter().map(run_partition).collect();
    tasks.extend(node.partitions().iter().map(|partition| partition.clone().free_memory_of_removed_replicas().boxed()));
    let initial_members = node.config().initial_members.clone();
    tasks.extend([
        peers::poll_clocks(node.clone()).boxed(),
        // Pins are the leaders that an operator has chosen.
        node.cluster().leader_pins.clone().keep_in_sync(node.raft().clone()).boxed(),
        // The layout is the replica count and the nodes' zones.
        node.cluster().layout.clone().keep_in_sync(node.raft().clone()).boxed(),
        feature_levels::poll_peers(
            node.raft().clone(),
            node.cluster().feature_levels.clone(),
            node.partitions().to_vec(),
            initial_members,
        )
        .boxed(),
        warnings::exchange_with_peers(node.clone()).boxed(),
        // Measures whether this node is fit to serve.
        peers::probes::run(node.clone()).boxed(),
        // Logs alarms and raises alerts.
        watch::run(node.clone(), further_alarms).boxed(),
        quota::send_reports(node.cluster().quotas.clone(), node.raft().clone()).boxed(),
        peers::shares::report_and_coordinate(node.clone()).boxed(),
        monitor_disk_space(node.clone()).boxed(),
        crate::replica::disk::measure_and_reclaim(node.disk().clone(), node.raft().clone()).boxed(),
        end_periods_of_usage(node.clone()).boxed(),
        keep_store_files_reserved(node.clone()).boxed(),
        settings_sync::reconcile_periodically(node.clone()).boxed(),
        pause_sync::keep_in_sync(node.clone()).boxed(),
    ]);
    let config = node.config();
    if config.api_keys_file.is_some() {
        tasks.push(poll_files(POLL_API_KEYS_EVERY, node.api_keys().clone(), ApiKeys::reload_if_changed).boxed());
    }
    if config.tls.is_some() {
        tasks.push(poll_files(POLL_TLS_AND_PAYLOAD_KEYS_EVERY, node.tls().clone(), |tls| tls.poll_files()).boxed());
    }
    if config.payload_key_directory.is_some() {
        tasks.push(
            poll_files(POLL_TLS_AND_PAYLOAD_KEYS_EVERY, node.payload_keyring().clone(), Keyring::poll_files).boxed(),
        );
    }
    if config.gift_key_file.is_some() {
        tasks.push(poll_files(POLL_GIFT_KEYS_EVERY, node.clone(), poll_gift_keys).boxed());
    }
    tasks
}

fn poll_gift_keys(node: &Node) {
    if let (Ok(vault), Some(key_file)) = (node.require_commerce_vault(), &node.config().gift_key_file) {
        vault.poll_file(key_file);
        vault.record_used_keys();
    }
}

/// Calls `poll` at this interval, on a thread that may block, so that `owner` picks up changes to its files.
async fn poll_files<T: Clone + Send + 'static>(interval: Duration, owner: T, poll: fn(&T)) {
    loop {
        sleep_until_process_wide_tick(interval).await;
        let owner = owner.clone();
        // This fails only when the process ends.
        let _ = tokio::task::spawn_blocking(move || poll(&owner)).await;
    }
}

/// Keeps the client port from using the file descriptors that the replicas on this node need.
async fn keep_store_files_reserved(node: Node) {
    loop {
        sleep_until_process_wide_tick(RESERVE_STORE_FILES_EVERY).await;
        node.ports().reserve_descriptors_for_stores(node.raft().store_open_files_max()).await;
    }
}

/// Keeps the accounts of the namespaces current. Canaries and alerts do not make a namespace a user of this node.
///
/// Only triggers make it a user of the disk. Otherwise a pause with a mistyped namespace would stop the writes to a
/// nearly full disk.
async fn end_periods_of_usage(node: Node) {
    loop {
        sleep_until_process_wide_tick(fairness::PERIOD).await;
        let replicas = node.partitions().iter().filter_map(Partition::member_replica_with_data);
        let topics_by_replica: Vec<_> = replicas.map(|replica| (replica.published_state().topics(), replica)).collect();
        let mut with_topics = BTreeSet::new();
        let mut with_triggers = BTreeSet::new();
        for (topics, replica) in &topics_by_replica {
            for topic in topics.iter() {
                if topic.deleted || topic.namespace == SERVER_INTERNAL_NAMESPACE || topic.name == ALERT_TOPIC {
                    continue;
                }
                with_topics.insert(topic.namespace.as_str());
                if replica.published_state().namespaces().is_topic_used(topic.id) {
                    with_triggers.insert(topic.namespace.as_str());
                }
            }
        }
        node.disk().set_shared(with_triggers.len() > 1);
        node.fairness().end_period(&with_topics);
    }
}

/// Measures the free disk space. While it is low, this node rejects writes and leaves leadership to the others.
///
/// The loop waits for nothing else, so that writes stop and resume in time.
async fn monitor_disk_space(node: Node) {
    loop {
        node.disk().measure(&node.config().data_dir);
        node.raft().set_disk_nearly_full(node.disk().require_free_space().is_err());
        node.raft().set_spare_disk_bytes(node.disk().free_bytes_above_minimum());
        node.raft().set_free_disk_bytes(node.disk().free_bytes());
        sleep_until_process_wide_tick(DISK_CHECK_EVERY).await;
    }
}
