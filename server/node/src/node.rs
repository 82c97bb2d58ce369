//! The state of one node, which its tasks and all request handlers share.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use prost::Message;
use scheduler::time::Timestamp;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::call::Call;
use crate::cluster::at::{NodeQuery, Queries, Query};
use crate::cluster::clocks::{Clocks, Verdict};
use crate::cluster::drained::Drained;
use crate::cluster::feature_levels::Levels;
use crate::cluster::forward::{self, Forwarder};
use crate::cluster::layout::Layout;
use crate::cluster::pauses::Pauses;
use crate::cluster::pins::Pins;
use crate::cluster::quota::Quotas;
use crate::cluster::reports::Reports;
use crate::cluster::reserved_topics::ReservedTopics;
use crate::cluster::shares::Coordination;
use crate::config::Config;
use crate::error::Error;
use crate::leadership::late_triggers::LateTriggers;
use crate::partition::{Partition, Replica};
use crate::ports::{PeerTransport, Ports};
use crate::replica::disk::DiskGuard;
use crate::replica::feed::Feed;
use crate::replica::machine::Adapter;
use crate::replica::recount::Recounter;
use crate::replica::routing;
use crate::security::api_keys::Keys;
use crate::security::payload_keys::Keyring;
use crate::security::tls::Tls;
use crate::security::vault::Vault;
use crate::time::clock::Clock;
use crate::time::zones::Zones;

/// How long a node, or a replica on a reachable node, may be silent before an alarm is raised. Nodes poll each other
/// more than once a second.
pub const SILENT_MAX: Duration = Duration::from_secs(3);

/// The state of one node. Clones share it.
#[derive(Clone)]
pub struct Node(Arc<Shared>);

/// A handle that does not keep the node alive.
pub struct WeakNode(Weak<Shared>);

impl WeakNode {
    pub fn upgrade(&self) -> Option<Node> {
        self.0.upgrade().map(Node)
    }
}

struct Shared {
    config: Config,
    clock: Clock,
    zones: Arc<Zones>,
    raft: raft::Node<Adapter>,
    partitions: Vec<Partition>,
    tls: Arc<Tls>,
    ports: Ports,
    reports: Reports,
    quotas: Quotas,
    coordination: Coordination,
    reserved_topics: ReservedTopics,
    forwarder: Forwarder,
    queries: Queries,
    keys: Keys,
    disk: DiskGuard,
    late: LateTriggers,
    levels: Levels,
    gift_vault: Option<Vault>,
    drained: Drained,
    pins: Pins,
    pauses: Pauses,
    layout: Layout,
    clocks: Clocks,
    /// Whether this node is an initial member whose bootstrap has not ended.
    is_bootstrapping: AtomicBool,
    /// Whether this node started empty to join a cluster, and has not been available yet.
    is_new: AtomicBool,
    /// Cancelled when a shutdown begins. Streams continue until `stopping`.
    leaving: CancellationToken,
    stopping: CancellationToken,
    /// The nodes of this process, including this one. They share a virtual clock.
    companions: OnceLock<Vec<Weak<Shared>>>,
}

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
        let late = LateTriggers::default();
        let partitions: Vec<Partition> = raft
            .groups()
            .iter()
            .zip(feeds)
            .map(|(group, feed)| {
                let (disk, late, clock) = (disk.clone(), late.clone(), clock.clone());
                Partition::new(me.node, group.clone(), feed, &config, disk, late, clock, keyring.clone(), zones.clone())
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
        Ok(Node(Arc::new(Shared {
            zones,
            forwarder: Forwarder::new(keys.clone(), tls.clone(), raft.clone()),
            queries: Queries::new(raft.clone(), config.election_max),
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

    pub fn downgrade(&self) -> WeakNode {
        WeakNode(Arc::downgrade(&self.0))
    }

    pub fn config(&self) -> &Config {
        &self.0.config
    }

    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// Returns the current time for clients: the node's clock, or the newest time in one of its replicas.
    pub fn present(&self) -> Timestamp {
        let watermarks = self.0.partitions.iter().map(Partition::watermark_here);
        watermarks.fold(self.0.clock.wall(), Timestamp::max)
    }

    /// Returns the time zone data.
    pub fn zones(&self) -> &Zones {
        &self.0.zones
    }

    pub fn raft(&self) -> &raft::Node<Adapter> {
        &self.0.raft
    }

    /// Returns the partitions, indexed by number.
    pub fn partitions(&self) -> &[Partition] {
        &self.0.partitions
    }

    /// Returns the replicas of the partitions that this node leads.
    pub fn led(&self) -> Vec<Replica> {
        self.partitions().iter().filter_map(Partition::led_here).collect()
    }

    /// Returns this node's replica of partition 0, which has the settings. Every node has one. Fails while it is not
    /// open.
    pub fn settings_replica(&self) -> Result<Replica, Error> {
        let not_open = || Error::NoQuorum { partition: 0, reason: "it is not open on this node".into() };
        self.0.partitions[0].local().ok_or_else(not_open)
    }

    /// Lets the other nodes send queries of this type. Call it for each type before the node starts its tasks.
    pub fn serve<Q: Query>(&self) {
        self.0.queries.serve::<Q>();
    }

    /// Runs a query on this node's replica of a partition, or else on its leader. See [`crate::cluster::at`].
    pub async fn at<Q: Query>(&self, partition: &Partition, query: &Q, call: Call) -> Result<Q::Response, Error> {
        // Leave time to report which partition is unavailable.
        self.0.queries.at(partition, query, call.left() * 9 / 10).await
    }

    /// Runs a query on all partitions concurrently, and returns the responses by partition. Fails if one fails.
    pub async fn at_all<Q: Query>(&self, query: &Q, call: Call) -> Result<Vec<Q::Response>, Error> {
        let asked: Vec<_> = self.partitions().iter().map(|partition| self.at(partition, query, call)).collect();
        futures::future::try_join_all(asked).await
    }

    /// Answers the queries of this type from `state`, which must not hold the node.
    pub fn serve_node<Q: NodeQuery>(&self, state: Q::State) {
        self.0.queries.serve_node::<Q>(state);
    }

    /// Runs a query on the node with this id, which may be this one. It has no timeout.
    pub async fn at_node<Q: NodeQuery>(&self, id: u64, partition: &Partition, query: Q) -> Result<Q::Response, Error> {
        self.0.queries.at_node(id, partition, query).await
    }

    pub(crate) fn queries(&self) -> &Queries {
        &self.0.queries
    }

    /// Returns the feature levels of the other nodes.
    pub fn levels(&self) -> &Levels {
        &self.0.levels
    }

    /// Returns the API keys.
    pub fn keys(&self) -> &Keys {
        &self.0.keys
    }

    pub fn tls(&self) -> &Arc<Tls> {
        &self.0.tls
    }

    /// Returns the limits and connections of its ports.
    pub fn ports(&self) -> &Ports {
        &self.0.ports
    }

    /// Returns the nodes' reports about their key files and warnings.
    pub fn reports(&self) -> &Reports {
        &self.0.reports
    }

    /// Returns the keys of sealed payloads.
    pub fn keyring(&self) -> &Keyring {
        self.0.partitions[0].keyring()
    }

    pub(crate) fn reserved_topics(&self) -> &ReservedTopics {
        &self.0.reserved_topics
    }

    pub fn quotas(&self) -> &Quotas {
        &self.0.quotas
    }

    /// Returns the coordinator of the partitions' shares of topic limits.
    pub(crate) fn coordination(&self) -> &Coordination {
        &self.0.coordination
    }

    pub fn forwarder(&self) -> &Forwarder {
        &self.0.forwarder
    }

    pub fn disk(&self) -> &DiskGuard {
        &self.0.disk
    }

    /// Returns the recent late triggers of the partitions that this node has led.
    pub fn late(&self) -> &LateTriggers {
        &self.0.late
    }

    /// Returns the partition that stores a trigger.
    pub fn partition_of(&self, namespace: &str, id: &str) -> &Partition {
        let number = routing::partition(namespace, id, self.0.config.partitions);
        &self.0.partitions[number as usize]
    }

    /// Returns the partition of a hash slot.
    pub fn partition_of_slot(&self, slot: u16) -> &Partition {
        &self.0.partitions[usize::from(slot) % self.0.partitions.len()]
    }

    /// Returns the key that encrypts codes and links. Fails if `gift.key_file` is not set.
    pub fn gift_vault(&self) -> Result<&Vault, Error> {
        self.0.gift_vault.as_ref().ok_or(Error::NotConfigured { what: "gift.key_file" })
    }

    /// Forwards a request to the leader of a partition, and returns the response. Returns `None` if this node leads.
    pub async fn forward_to_leader<R: proto::calls::Request>(
        &self,
        partition: &Partition,
        message: &R,
        call: Call,
    ) -> Result<Option<R::Response>, Error> {
        if partition.proposer().is_leading() {
            return Ok(None);
        }
        let error = partition.not_leader();
        let Some(leader) = call.pass_on_to(&error) else { return Err(error) };
        let channel = self.forwarder().channel(&leader)?;
        let request = call.passed_on(message.encode_to_vec().into());
        let answer = forward::pass_on(channel, R::CALL.path, request).await.map_err(|error| match error {
            Error::Passed(status) if status.code() == tonic::Code::Unimplemented => {
                Error::UpgradeUnfinished { partition: partition.number() }
            }
            error => error,
        })?;
        let unreadable =
            |error| Error::Internal(format!("cannot decode the leader's response to {}: {error}", R::CALL.name));
        R::Response::decode(answer).map(Some).map_err(unreadable)
    }

    /// Returns the partition with this number, or an error if there is none.
    pub fn partition(&self, number: u32) -> Result<&Partition, Error> {
        self.0.partitions.get(number as usize).ok_or_else(|| {
            let count = self.0.partitions.len();
            Error::invalid("partition", format!("expected 0 to {}, got {number}", count - 1))
        })
    }

    /// Links the nodes of one process to each other. Later calls have no effect.
    pub fn introduce(nodes: &[Node]) {
        for node in nodes {
            let companions = nodes.iter().map(|one| Arc::downgrade(&one.0)).collect();
            let _ = node.0.companions.set(companions);
        }
    }

    /// Returns the nodes of this process, including this one.
    pub fn companions(&self) -> Vec<Node> {
        match self.0.companions.get() {
            Some(companions) => companions.iter().filter_map(Weak::upgrade).map(Node).collect(),
            None => vec![self.clone()],
        }
    }

    /// Returns false if this node was removed, or is waiting to be added. It then knows nothing about the cluster.
    pub fn is_member(&self) -> bool {
        let has_replica = self.0.raft.groups().iter().any(|group| !group.is_vacant());
        (has_replica || self.0.is_bootstrapping.load(Ordering::Relaxed)) && !self.0.raft.is_removed()
    }

    /// Records that the bootstrap has ended. From now on, a node without replicas is not a member.
    pub fn end_bootstrap(&self) {
        self.0.is_bootstrapping.store(false, Ordering::Relaxed);
    }

    /// Resolves when the node is about to stop.
    pub async fn stopping(&self) {
        self.0.stopping.cancelled().await;
    }

    /// Marks the start of a shutdown, so that load balancers send calls elsewhere.
    pub fn begin_leaving(&self) {
        self.0.leaving.cancel();
    }

    /// Rejects new commands, and ends all streams.
    pub fn begin_stopping(&self) {
        self.partitions().iter().for_each(|partition| partition.proposer().stop());
        self.0.stopping.cancel();
    }

    /// Returns whether a shutdown has begun.
    pub fn is_leaving(&self) -> bool {
        self.0.leaving.is_cancelled() || self.0.stopping.is_cancelled()
    }

    /// Returns whether load balancers should send calls here: the node is neither drained nor shutting down.
    pub fn wants_calls(&self) -> bool {
        !self.is_leaving() && !self.0.drained.contains(self.0.raft.id())
    }

    /// Returns the set of drained nodes.
    pub fn drained(&self) -> &Drained {
        &self.0.drained
    }

    /// Returns the newest pauses and resumes that this node knows of.
    pub fn pauses(&self) -> &Pauses {
        &self.0.pauses
    }

    /// Returns the leaders that an operator chose.
    pub fn pins(&self) -> &Pins {
        &self.0.pins
    }

    /// Returns the cluster's replica count and the zones of the nodes.
    pub fn layout(&self) -> &Layout {
        &self.0.layout
    }

    /// Returns the measured offsets of the other nodes' clocks.
    pub(crate) fn clocks(&self) -> &Clocks {
        &self.0.clocks
    }

    /// Compares the clocks of all members.
    pub(crate) fn clock_verdict(&self) -> Verdict {
        self.0.clocks.verdict(self.0.raft.id(), &self.0.raft.members(), self.0.clock.mono())
    }

    /// Returns whether every partition has a leader, and the replicas of this node are open and have caught up.
    pub fn is_ready(&self) -> bool {
        self.partitions().iter().all(Partition::is_served) && self.has_caught_up()
    }

    /// Returns whether no replica on this node is behind its leader. One that is being moved here does not count.
    pub fn has_caught_up(&self) -> bool {
        self.0.raft.groups().iter().all(|group| group.behind().is_none())
    }

    /// Returns whether a load balancer should send calls to this node, and an orchestrator may stop another one. With
    /// placement, some partitions can fail while others work. Every node sees that, and must keep serving the others.
    pub fn is_available(&self) -> bool {
        let partitions = self.partitions();
        let serves_some = || partitions[0].complete().is_some() && partitions.iter().any(Partition::has_leader);
        let serves = self.is_ready() || (self.0.raft.is_placed() && serves_some() && self.has_caught_up());
        if !serves || !self.awaited_replicas().is_empty() {
            return false;
        }
        self.0.is_new.store(false, Ordering::Relaxed);
        self.wants_calls()
    }

    /// Returns the partitions that lack a voter and have none here, while this node is new. It may be the replacement
    /// for that voter, and until it votes no other node must stop.
    pub fn awaited_replicas(&self) -> Vec<u32> {
        if !self.0.is_new.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let wanted = self.0.layout.replicas().map_or(usize::MAX, |count| count as usize);
        let is_awaited = |group: &&raft::Group<Adapter>| {
            let voters = group.placement().map(|placement| placement.voters).unwrap_or_default();
            if voters.contains(&self.0.raft.id()) { !group.is_local() } else { voters.len() < wanted }
        };
        self.0.raft.groups().iter().filter(is_awaited).map(raft::Group::partition).collect()
    }

    /// Waits until every partition has a leader, and the replicas of this node are open and have caught up.
    pub async fn ready(&self) {
        for partition in self.partitions() {
            partition.led().await;
        }
        while !self.has_caught_up() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns the partitions whose canary is overdue, each with the canary's age.
    pub fn overdue_canaries(&self) -> Vec<(u32, Duration)> {
        let overdue = |partition: &Partition| Some((partition.number(), partition.canary_overdue()?));
        self.partitions().iter().filter_map(overdue).collect()
    }

    /// Returns the ids of the members that have been silent for longer than `SILENT_MAX`.
    pub fn unreachable(&self) -> Vec<u64> {
        let silences = self.0.raft.silences().into_iter();
        silences.filter(|(_, silence)| *silence > SILENT_MAX).map(|(node, _)| node).collect()
    }
}

/// Returns whether other nodes can reach this node at the addresses that it knows. An operator may have added a joining
/// node under other addresses, and 0.0.0.0 is not reachable.
fn knows_its_addresses(config: &Config, member: &raft::Member) -> bool {
    let told = config.advertise_client.is_some() && config.advertise_peers.is_some();
    let somewhere =
        |endpoint: &str| endpoint.parse::<SocketAddr>().map_or(true, |address| !address.ip().is_unspecified());
    (told || !config.join) && somewhere(&member.endpoint) && somewhere(&member.peer_endpoint)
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
