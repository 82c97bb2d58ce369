//! Opens the data directory of a node, and composes its state.

use std::net::SocketAddr;

use tokio::net::TcpListener;

use super::*;
use crate::leadership::activity::History;
use crate::leadership::proposer::Rounds;
use crate::ports::PeerTransport;
use crate::replica::feed::Feed;
use crate::replica::recount::Recounter;

impl Node {
    /// Opens the data directory, and starts Raft on the peer port.
    pub async fn open(config: Config, me: raft::Member, listener: TcpListener, clock: Clock) -> anyhow::Result<Node> {
        let (tls, reports) = (Tls::open(&config)?, Reports::default());
        let ports = Ports::new(&config)?;
        let (cache_mib, write_buffer_mib) = (config.cache_bytes >> 20, config.write_buffer_bytes >> 20);
        tracing::info!(cache_mib, write_buffer_mib, threads = config.storage_threads, "opening the stores");
        let transport = PeerTransport { tls: tls.clone(), port: ports.peers.clone() };
        let zones = Arc::new(Zones::open(config.time_zone_database.as_deref())?);
        let (quotas, keyring) = (Quotas::default(), Keyring::of(config.payload_key_directory.as_deref())?);
        let recounter = Recounter::start()?;
        let feeds: Vec<Arc<Feed>> = (0..config.partitions).map(|p| Feed::new(p, recounter.clone())).collect();
        let levels = Levels::default();
        let raft = raft::Node::open(raft_config(&config, me.clone(), transport, levels.clone()), listener, {
            let feeds = feeds.clone();
            move |partition| Adapter::new(feeds[partition as usize].clone())
        })
        .await?;
        ports.make_room(raft.store_files_max()).await;
        let disk = DiskGuard::new(config.free_space_min_bytes);
        disk.measure(&config.data);
        raft.set_full(disk.check().is_err());
        raft.set_spare_bytes(disk.spare_bytes());
        let (late, rounds) = (LateTriggers::default(), Rounds::start(raft.runtime()));
        let activity = History::new(clock.wall());
        let partitions: Vec<Partition> = raft
            .groups()
            .iter()
            .zip(feeds)
            .map(|(group, feed)| {
                let (disk, late, clock) = (disk.clone(), late.clone(), clock.clone());
                let (rounds, keyring, zones) = (rounds.clone(), keyring.clone(), zones.clone());
                let (group, activity) = (group.clone(), activity.clone());
                Partition::new(me.node, group, feed, &config, disk, rounds, late, activity, clock, keyring, zones)
            })
            .collect();
        let drained = Drained::default();
        let is_drained = crate::cluster::drained::is_marked(&config.data);
        if is_drained {
            tracing::warn!("this node is drained; run `bosingak cluster undrain {}` to return it to service", me.node);
        }
        drained.set(me.node, is_drained);
        raft.set_draining(is_drained);
        let keys = Keys::open(config.api_keys_file.as_deref())?;
        let may_create = crate::security::preflight::may_create_gift_key(&config);
        let gift_vault = config.gift_key_file.as_deref().map(|file| Vault::open(file, may_create)).transpose()?;
        let fitness = Fitness::new(me.node, raft.timing());
        Ok(Node(Arc::new(Shared {
            zones,
            forwarder: Forwarder::new(keys.clone(), tls.clone(), raft.clone()),
            queries: Queries::new(raft.clone(), fitness.clone(), config.election_max),
            tls,
            ports,
            reports,
            quotas,
            coordination: Coordination::default(),
            reserved_topics: ReservedTopics::default(),
            keys,
            drained,
            pauses: Pauses::default(),
            pins: Pins::open(&config.data, config.partitions),
            layout: Layout::open(&config.data),
            clocks: Clocks::default(),
            fitness,
            is_bootstrapping: AtomicBool::new(!config.join),
            is_new: AtomicBool::new(config.join && raft.groups().iter().all(raft::Group::is_vacant)),
            leaving: CancellationToken::new(),
            stopping: CancellationToken::new(),
            companions: OnceLock::new(),
            config,
            clock,
            raft,
            partitions,
            disk,
            late,
            levels,
            gift_vault,
        })))
    }
}

/// Returns whether other nodes can reach this node at the addresses that it knows. An operator may have added a joining
/// node under other addresses, and 0.0.0.0 is not reachable.
fn knows_its_addresses(config: &Config, member: &raft::Member) -> bool {
    let is_advertised = config.advertise_client.is_some() && config.advertise_peers.is_some();
    let somewhere =
        |endpoint: &str| endpoint.parse::<SocketAddr>().map_or(true, |address| !address.ip().is_unspecified());
    (is_advertised || !config.join) && somewhere(&member.endpoint) && somewhere(&member.peer_endpoint)
}

/// The shortest and the longest interval between checks for a due checkpoint.
const CHECKPOINTS_LOOKED_AT: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

fn raft_config(config: &Config, member: raft::Member, transport: PeerTransport, levels: Levels) -> raft::Config {
    raft::Config {
        transport: Arc::new(transport),
        admission: Some(Arc::new(levels)),
        announce: knows_its_addresses(config, &member),
        partitions: config.partitions,
        timing: raft::Timing {
            heartbeat: config.heartbeat,
            election_min: config.election_min,
            election_max: config.election_max,
        },
        checkpoints: raft::Checkpoints {
            log_bytes: config.checkpoint_log_bytes,
            age: config.checkpoint_age,
            log_bytes_max: config.log_max_bytes,
            // Check often enough to respect a short `checkpoint_age`.
            interval: (config.checkpoint_age / 4).clamp(CHECKPOINTS_LOOKED_AT.0, CHECKPOINTS_LOOKED_AT.1),
            ..Default::default()
        },
        log: raft::LogConfig { segment_bytes: config.log_segment_bytes, ..Default::default() },
        sync_delay: config.sync_delay,
        founder_wait: config.founder_wait,
        snapshot_bytes_per_second: config.move_bytes_per_second,
        store: raft::StoreConfig {
            memory_bytes: usize::try_from(config.cache_bytes + config.write_buffer_bytes).unwrap_or(usize::MAX),
            write_buffer_bytes: usize::try_from(config.write_buffer_bytes).unwrap_or(usize::MAX),
            background_threads: config.storage_threads,
        },
        ..raft::Config::new(config.cluster.clone(), member, config.data.clone())
    }
}
