//! Opens the data directory of a node, and composes its state.

use std::net::SocketAddr;

use tokio::net::TcpListener;

use super::*;
use crate::cluster::drained::{self, DrainedNodes};
use crate::cluster::feature_levels::PeerLevels;
use crate::cluster::layout::Layout;
use crate::cluster::pins::LeaderPins;
use crate::cluster::reserved_topics::ReservedTopics;
use crate::leadership::activity::ActivityHistory;
use crate::leadership::proposer::SharedProposalRounds;
use crate::ports::PeerTransport;
use crate::replica::feed::PublishedState;
use crate::replica::recount::Recounter;

impl Node {
    /// Opens the data directory, and starts Raft on the peer port.
    pub async fn open(
        config: Config,
        member: raft::Member,
        listener: TcpListener,
        clock: Clock,
        extension: &'static dyn Extension,
    ) -> anyhow::Result<Node> {
        let tls = Tls::load_certificates(&config)?;
        let fairness = Fairness::new(config.alerts_namespace.clone());
        let ports = Ports::new(&config, &fairness)?;
        let cache_mib = config.cache_bytes >> 20;
        let write_buffer_mib = config.write_buffer_bytes >> 20;
        tracing::info!(cache_mib, write_buffer_mib, threads = config.storage_threads, "opening the stores");
        let transport = PeerTransport { tls: tls.clone(), port: ports.peers.clone() };
        let time_zones = Arc::new(TimeZones::open(config.time_zone_database.as_deref())?);
        let payload_keyring = Keyring::from_directory(config.payload_key_directory.as_deref())?;
        // This thread counts the triggers in coarse wheel slots, for all partitions.
        let recounter = Recounter::start()?;
        let published_states: Vec<Arc<PublishedState>> =
            (0..config.partition_count).map(|partition| PublishedState::new(partition, recounter.clone())).collect();
        let feature_levels = PeerLevels::default();
        let raft =
            raft::Node::open(raft_config(&config, member.clone(), transport, feature_levels.clone()), listener, {
                let published_states = published_states.clone();
                move |partition| PartitionMachine::new(extension.domain(), published_states[partition as usize].clone())
            })
            .await?;
        ports.reserve_descriptors_for_stores(raft.store_open_files_max()).await;
        let disk = DiskSpaceMonitor::new(config.free_space_min_bytes);
        disk.measure(&config.data_dir);
        raft.set_disk_nearly_full(disk.require_free_space().is_err());
        raft.set_spare_disk_bytes(disk.free_bytes_above_minimum());
        let resources = SharedNodeResources {
            node_id: member.node,
            disk,
            fairness: fairness.clone(),
            rounds: SharedProposalRounds::start(raft.runtime()),
            late_triggers: LateTriggers::default(),
            // The recent statistics of each topic, by minute.
            activity_history: ActivityHistory::new(clock.wall_time()).with_saved_speeds(&config.data_dir),
            clock,
            payload_keyring,
            time_zones,
            extension,
        };
        let groups = raft.groups().iter().cloned();
        let partitions = groups
            .zip(published_states)
            .map(|(group, published_state)| Partition::new(group, published_state, &config, resources.clone()))
            .collect();
        let drained_nodes = load_drained_state(&config, &raft);
        let api_keys = ApiKeys::open(config.api_keys_file.as_deref())?;
        let may_create_gift_key = crate::security::preflight::may_create_gift_key(&config);
        let commerce_vault = config
            .gift_key_file
            .as_deref()
            .map(|file| GiftVault::from_key_file(file, may_create_gift_key)?.with_data_dir(&config.data_dir))
            .transpose()?;
        let commerce_vault =
            commerce_vault.map(|vault| vault.with_clock(resources.clock.clone())).inspect(GiftVault::record_used_keys);
        let fitness = Fitness::new(member.node, raft.timing());
        let cluster = ClusterState {
            feature_levels,
            drained_nodes,
            // The leaders that an operator has chosen.
            leader_pins: LeaderPins::open(&config.data_dir, config.partition_count),
            // The number of replicas per partition, and the nodes' availability zones.
            layout: Layout::open(&config.data_dir),
            clock_offsets: Default::default(),
            warning_reports: Default::default(),
            known_pauses: Default::default(),
            quotas: Default::default(),
            share_coordination: Default::default(),
            reserved_topics_cache: ReservedTopics::new(extension.topics()),
        };
        Ok(Node(Arc::new(Shared {
            resources,
            forwarder: Forwarder::new(api_keys.clone(), tls.clone(), raft.clone()),
            queries: QueryRouter::new(raft.clone(), fitness.clone(), fairness, config.election_max),
            tls,
            ports,
            cluster,
            api_keys,
            fitness,
            lifecycle: Lifecycle::new(
                config.joins_existing_cluster,
                raft.groups().iter().all(raft::Group::has_no_replica),
            ),
            nodes_in_process: OnceLock::new(),
            config,
            raft,
            partitions,
            commerce_vault,
        })))
    }
}

/// Keeps this node drained if it was drained before its restart.
fn load_drained_state(config: &Config, raft: &raft::Node<PartitionMachine>) -> DrainedNodes {
    let is_drained = drained::has_marker_file(&config.data_dir);
    if is_drained {
        tracing::warn!("this node is drained; run `bosingak cluster undrain {}` to return it to service", raft.id());
    }
    let drained = DrainedNodes::default();
    drained.set(raft.id(), is_drained);
    raft.set_draining_leadership(is_drained);
    drained
}

/// Returns whether other nodes can reach this node at the addresses that it knows. An operator may have added a joining
/// node under other addresses, and 0.0.0.0 is not reachable.
fn knows_its_addresses(config: &Config, member: &raft::Member) -> bool {
    let is_advertised = config.advertise_client.is_some() && config.advertise_peers.is_some();
    let is_routable =
        |endpoint: &str| endpoint.parse::<SocketAddr>().map_or(true, |address| !address.ip().is_unspecified());
    (is_advertised || !config.joins_existing_cluster)
        && is_routable(&member.client_endpoint)
        && is_routable(&member.peer_endpoint)
}

/// The shortest and the longest interval between checks for a due checkpoint. A checkpoint makes the applied rows
/// durable, so that the log can be purged.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_millis(250);
const CHECKPOINT_INTERVAL_MAX: Duration = Duration::from_secs(5);

fn raft_config(
    config: &Config,
    member: raft::Member,
    transport: PeerTransport,
    feature_levels: PeerLevels,
) -> raft::Config {
    raft::Config {
        transport: Arc::new(transport),
        // Rejects peers whose feature level is too old.
        handshake_check: Some(Arc::new(feature_levels)),
        announce_addresses: knows_its_addresses(config, &member),
        partitions: config.partition_count,
        timing: raft::Timing {
            heartbeat: config.heartbeat,
            election_min: config.election_min,
            election_max: config.election_max,
        },
        checkpoints: raft::CheckpointConfig {
            after_applied_bytes: config.checkpoint_log_bytes,
            after_elapsed: config.checkpoint_age,
            log_bytes_max: config.log_max_bytes,
            // Check often enough to respect a short `checkpoint_age`.
            check_interval: (config.checkpoint_age / 4).clamp(CHECKPOINT_INTERVAL_MIN, CHECKPOINT_INTERVAL_MAX),
            ..Default::default()
        },
        log: raft::LogConfig { segment_bytes: config.log_segment_bytes, ..Default::default() },
        simulated_sync_delay: config.simulated_sync_delay,
        wait_before_bootstrap: config.wait_before_bootstrap,
        snapshot_bytes_per_second: config.rebalance_bytes_per_second,
        store: raft::StoreConfig {
            memory_bytes: usize::try_from(config.cache_bytes + config.write_buffer_bytes).unwrap_or(usize::MAX),
            write_buffer_bytes: usize::try_from(config.write_buffer_bytes).unwrap_or(usize::MAX),
            background_threads: config.storage_threads,
        },
        ..raft::Config::new(config.cluster_name.clone(), member, config.data_dir.clone())
    }
}
