//! One running node: everything composed.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use scheduler::time::Timestamp;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock::Clock;
use crate::cluster::clocks::{Clocks, Verdict};
use crate::cluster::pins::{self, Pins};
use crate::config::{Config, MemberAddress};
use crate::disk::DiskGuard;
use crate::error::Error;
use crate::feed::Feed;
use crate::forward::Forwarder;
use crate::gift::{Directory, Setting};
use crate::keys::Keys;
use crate::late::LateTriggers;
use crate::levels::{self, Levels};
use crate::local_time::Zones;
use crate::machine::Adapter;
use crate::partition::Partition;
use crate::peers::Drained;
use crate::ports::{PeerTransport, Ports};
use crate::quota::{self, Quotas};
use crate::recount::Recounter;
use crate::reserved_topics::ReservedTopics;
use crate::sealing::Keyring;
use crate::secure::Tls;
use crate::vault::Vault;
use crate::warnings::{self, Reports};
use crate::{admin, alarms, grpc, peers, remote, routing, services};

/// How often figures that nobody pushes are collected.
const FIGURES_EVERY: Duration = Duration::from_secs(2);

/// The ports of a node, bound before anything else so that port 0 becomes a number that others can be told.
pub struct Listeners {
    /// For clients and executors.
    pub client: TcpListener,
    /// For the other nodes.
    pub peers: TcpListener,
    /// For metrics and health.
    pub admin: TcpListener,
}

/// Where a node listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// For clients and executors.
    pub client: SocketAddr,
    /// For the other nodes.
    pub peers: SocketAddr,
    /// For metrics and health.
    pub admin: SocketAddr,
}

impl Listeners {
    /// Binds the ports of a configuration.
    ///
    /// # Errors
    ///
    /// A port is taken or an address is not ours; the message names the option.
    pub async fn bind(config: &Config) -> anyhow::Result<Listeners> {
        let bind = async |key: &str, address: SocketAddr| {
            TcpListener::bind(address).await.map_err(|error| anyhow::anyhow!("{key} = {address}: {error}"))
        };
        Ok(Listeners {
            client: bind("listen.client", config.listen_client).await?,
            peers: bind("listen.peers", config.listen_peers).await?,
            admin: bind("listen.admin", config.listen_admin).await?,
        })
    }

    /// Where they are bound.
    ///
    /// # Errors
    ///
    /// The system does not say.
    pub fn addresses(&self) -> std::io::Result<Addresses> {
        Ok(Addresses {
            client: self.client.local_addr()?,
            peers: self.peers.local_addr()?,
            admin: self.admin.local_addr()?,
        })
    }
}

/// What every service shares; cheap to clone.
#[derive(Clone)]
pub struct Node(Arc<Shared>);

/// A handle that does not keep the node alive.
pub(crate) struct WeakNode(Weak<Shared>);

impl WeakNode {
    pub(crate) fn upgrade(&self) -> Option<Node> {
        self.0.upgrade().map(Node)
    }
}

struct Shared {
    config: Config,
    clock: Clock,
    zones: Zones,
    raft: raft::Node<Adapter>,
    partitions: Vec<Partition>,
    tls: Arc<Tls>,
    ports: Ports,
    reports: Reports,
    quotas: Quotas,
    reserved_topics: ReservedTopics,
    forwarder: Forwarder,
    keys: Keys,
    disk: DiskGuard,
    late: LateTriggers,
    levels: Levels,
    gifts: Option<Setting>,
    drained: Drained,
    pins: Pins,
    clocks: Clocks,
    /// A shutdown has begun; streams go on until `stopping`.
    leaving: CancellationToken,
    stopping: CancellationToken,
    /// Nodes of the same process, this one among them: they share a virtual clock.
    companions: OnceLock<Vec<Weak<Shared>>>,
}

impl Node {
    /// Its configuration.
    pub fn config(&self) -> &Config {
        &self.0.config
    }

    /// Its clocks.
    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// The present as clients are told: that of its clock, or the newest time in a log when that is later.
    pub fn present(&self) -> Timestamp {
        let watermarks = self.0.partitions.iter().map(|partition| partition.feed().watermark());
        watermarks.fold(self.0.clock.wall(), Timestamp::max)
    }

    /// Its time zones.
    pub fn zones(&self) -> &Zones {
        &self.0.zones
    }

    /// Its groups.
    pub fn raft(&self) -> &raft::Node<Adapter> {
        &self.0.raft
    }

    /// Its partitions, by number.
    pub fn partitions(&self) -> &[Partition] {
        &self.0.partitions
    }

    /// What the builds of the other nodes know.
    pub fn levels(&self) -> &Levels {
        &self.0.levels
    }

    /// Who may call.
    pub fn keys(&self) -> &Keys {
        &self.0.keys
    }

    /// Its certificates.
    pub fn tls(&self) -> &Arc<Tls> {
        &self.0.tls
    }

    /// Returns the limits and connections of its ports.
    pub(crate) fn ports(&self) -> &Ports {
        &self.0.ports
    }

    /// What the nodes report about their files.
    pub fn reports(&self) -> &Reports {
        &self.0.reports
    }

    /// Its keys of sealed payloads.
    pub fn keyring(&self) -> &Keyring {
        self.0.partitions[0].keyring()
    }

    /// Returns whether a business of the namespace uses this topic, so that callers may not schedule work on it.
    pub(crate) fn is_reserved_topic(&self, namespace: &str, topic: &str) -> bool {
        self.0.reserved_topics.contains(self.partitions(), namespace, topic)
    }

    /// What namespaces use of their quotas.
    pub fn quotas(&self) -> &Quotas {
        &self.0.quotas
    }

    /// Connections to other nodes.
    pub fn forwarder(&self) -> &Forwarder {
        &self.0.forwarder
    }

    /// Whether the disk has room.
    pub fn disk(&self) -> &DiskGuard {
        &self.0.disk
    }

    /// What was late most recently in the partitions led here.
    pub fn late(&self) -> &LateTriggers {
        &self.0.late
    }

    /// The partition a trigger lives in.
    pub fn partition_of(&self, namespace: &str, id: &str) -> &Partition {
        let number = routing::partition(namespace, id, self.0.config.partitions);
        &self.0.partitions[number as usize]
    }

    /// The partition of a slot.
    ///
    /// # Panics
    ///
    /// Never: whatever the slot, the partition is one of them.
    pub fn partition_of_slot(&self, slot: u16) -> &Partition {
        &self.0.partitions[usize::from(slot) % self.0.partitions.len()]
    }

    /// What gifts need; `None` when this node was not told.
    pub fn gifts(&self) -> Option<&Setting> {
        self.0.gifts.as_ref()
    }

    /// A partition by its number.
    ///
    /// # Errors
    ///
    /// There is no such partition.
    pub fn partition(&self, number: u32) -> Result<&Partition, Error> {
        self.0.partitions.get(number as usize).ok_or_else(|| {
            let count = self.0.partitions.len();
            Error::invalid("partition", format!("expected 0 to {}, got {number}", count - 1))
        })
    }

    /// Introduces the nodes of one process to each other. Only the first time counts.
    pub fn introduce(nodes: &[Node]) {
        for node in nodes {
            let companions = nodes.iter().map(|one| Arc::downgrade(&one.0)).collect();
            let _ = node.0.companions.set(companions);
        }
    }

    /// The nodes of this process, this one among them.
    pub fn companions(&self) -> Vec<Node> {
        match self.0.companions.get() {
            Some(companions) => companions.iter().filter_map(Weak::upgrade).map(Node).collect(),
            None => vec![self.clone()],
        }
    }

    /// Ends when the node is about to stop.
    pub async fn stopping(&self) {
        self.0.stopping.cancelled().await;
    }

    /// Whether a shutdown has begun.
    pub fn is_leaving(&self) -> bool {
        self.0.leaving.is_cancelled() || self.0.stopping.is_cancelled()
    }

    /// Whether load balancers should send calls here: it is neither drained nor shutting down.
    pub fn wants_calls(&self) -> bool {
        !self.is_leaving() && !self.0.drained.contains(self.0.raft.id())
    }

    /// Off which nodes an operator took leadership.
    pub fn drained(&self) -> &Drained {
        &self.0.drained
    }

    /// Returns the leaders that an operator chose.
    pub(crate) fn pins(&self) -> &Pins {
        &self.0.pins
    }

    /// Returns the measured offsets of the other nodes' clocks.
    pub(crate) fn clocks(&self) -> &Clocks {
        &self.0.clocks
    }

    /// Compares the clocks of all members.
    pub(crate) fn clock_verdict(&self) -> Verdict {
        self.0.clocks.verdict(self.0.raft.id(), &self.0.raft.members(), self.0.clock.mono())
    }

    /// Whether every partition is up here and has a leader.
    pub fn is_ready(&self) -> bool {
        self.partitions().iter().all(|partition| partition.group().store().is_some() && partition.has_leader())
    }

    /// Waits until every partition is up here and has a leader.
    pub async fn ready(&self) {
        for partition in self.partitions() {
            partition.led().await;
        }
    }

    /// Partitions whose canary is overdue, and since when the newest one that came through was due.
    pub fn overdue_canaries(&self) -> Vec<(u32, Duration)> {
        let overdue = |partition: &Partition| Some((partition.number(), partition.canary_overdue()?));
        self.partitions().iter().filter_map(overdue).collect()
    }

    /// Members that have not answered lately, by number.
    pub fn unreachable(&self) -> Vec<u64> {
        let silences = self.0.raft.silences().into_iter();
        silences.filter(|(_, silence)| *silence > alarms::SILENT_MAX).map(|(node, _)| node).collect()
    }
}

/// A node that serves.
pub struct Server {
    node: Node,
    addresses: Addresses,
    /// The ports, and what ends them.
    serving: (TaskTracker, CancellationToken),
    /// Everything that answers calls, and what ends it; after the ports.
    working: (TaskTracker, CancellationToken),
}

impl Server {
    /// Opens the data directory and serves.
    ///
    /// Returns when the ports answer; [`Node::is_ready`] says when every partition has a leader.
    ///
    /// # Errors
    ///
    /// The data directory is another's or damaged, a port does not work, or the founding members cannot be reached.
    pub async fn start(config: Config, listeners: Listeners, clock: Clock) -> anyhow::Result<Server> {
        let metrics = crate::metrics::install(&config.cluster, config.node).map_err(anyhow::Error::msg)?;
        let addresses = listeners.addresses()?;
        let me = raft::Member {
            node: config.node,
            endpoint: config.advertise_client.clone().unwrap_or_else(|| addresses.client.to_string()),
            peer_endpoint: config.advertise_peers.clone().unwrap_or_else(|| addresses.peers.to_string()),
        };
        let (tls, reports) = (Tls::open(&config)?, Reports::default());
        let ports = Ports::new(&config)?;
        let transport = PeerTransport { tls: tls.clone(), port: ports.peers.clone() };
        let zones = Zones::open(config.time_zone_database.as_deref())?;
        let (quotas, keyring) = (Quotas::default(), Keyring::of(config.payload_key_directory.as_deref())?);
        let recounter = Recounter::start()?;
        let feeds: Vec<Arc<Feed>> = (0..config.partitions).map(|p| Feed::new(p, recounter.clone())).collect();
        let raft = raft::Node::open(raft_config(&config, me.clone(), transport), listeners.peers, {
            let feeds = feeds.clone();
            move |partition| Adapter::new(feeds[partition as usize].clone())
        })
        .await?;
        let disk = DiskGuard::new(config.free_space_min_bytes);
        disk.measure(&config.data);
        raft.set_full(disk.check().is_err());
        let late = LateTriggers::default();
        let partitions: Vec<Partition> = raft
            .groups()
            .iter()
            .zip(feeds)
            .map(|(group, feed)| {
                let (disk, late, clock) = (disk.clone(), late.clone(), clock.clone());
                Partition::new(me.node, group.clone(), feed, &config, disk, late, clock, keyring.clone())
            })
            .collect();
        let drained = Drained::default();
        let is_drained = crate::cluster::drain::is_marked(&config.data);
        if is_drained {
            tracing::warn!("this node is drained; run `bosingak cluster undrain {}` to take it back", me.node);
        }
        drained.set(me.node, is_drained);
        raft.set_draining(is_drained);
        let answerer = peers::Answerer::new(
            me.node,
            clock.clone(),
            partitions.clone(),
            drained.clone(),
            reports.clone(),
            quotas.clone(),
        );
        raft.set_call_handler(answerer.clone());
        let keys = Keys::open(config.api_keys_file.as_deref())?;
        let gifts = match &config.gift_key_file {
            Some(key_file) => Some(Setting {
                vault: Vault::open(key_file, crate::preflight::may_create_gift_key(&config))?,
                link_base: config.gift_link_base.clone(),
                directory: Directory::open(config.gift_kakao_directory.as_deref())?,
            }),
            None => None,
        };
        let node = Node(Arc::new(Shared {
            zones,
            forwarder: Forwarder::new(keys.clone(), tls.clone(), raft.clone()),
            tls,
            ports,
            reports,
            quotas,
            reserved_topics: ReservedTopics::default(),
            keys,
            drained,
            pins: Pins::open(&config.data, config.partitions),
            clocks: Clocks::default(),
            leaving: CancellationToken::new(),
            stopping: CancellationToken::new(),
            companions: OnceLock::new(),
            config,
            clock,
            raft,
            partitions,
            disk,
            late,
            levels: Levels::default(),
            gifts,
        }));

        answerer.attach(WeakNode(Arc::downgrade(&node.0)));

        let serving = (TaskTracker::new(), CancellationToken::new());
        let working = (TaskTracker::new(), CancellationToken::new());
        let until_closing = |task: std::pin::Pin<Box<dyn Future<Output = ()> + Send>>| {
            let closing = working.1.clone();
            working.0.spawn(async move {
                tokio::select! {
                    () = task => {}
                    () = closing.cancelled() => {}
                }
            });
        };
        let services = services::Services::new(node.clone());
        for partition in node.partitions() {
            until_closing(Box::pin(partition.clone().run()));
            until_closing(Box::pin(crate::zone_moves::run(services.clone(), partition.clone())));
            until_closing(Box::pin(remote::run(services.clone(), partition.clone())));
            until_closing(Box::pin(crate::series::run(node.clone(), partition.clone())));
            until_closing(Box::pin(crate::users::run(services.clone(), partition.clone())));
            until_closing(Box::pin(crate::gift::delete_ended(services.clone(), partition.clone())));
        }
        until_closing(Box::pin(peers::ask(node.clone())));
        until_closing(Box::pin(pins::run(node.clone())));
        let (raft, levels) = (node.raft().clone(), node.levels().clone());
        until_closing(Box::pin(levels::ask(raft, levels, node.partitions().to_vec())));
        until_closing(Box::pin(node.tls().clone().keep_reading()));
        until_closing(Box::pin(warnings::exchange(node.clone())));
        until_closing(Box::pin(quota::report(node.clone())));
        until_closing(Box::pin(keyring.keep_reading()));
        until_closing(Box::pin(figures(node.clone())));
        until_closing(Box::pin(guard_disk(node.clone())));
        until_closing(Box::pin(crate::settings::reconcile(node.clone())));
        until_closing(Box::pin(crate::alerts::run(services.clone())));
        serving.0.spawn(grpc::serve(services, listeners.client, metrics.clone(), serving.1.clone()));
        serving.0.spawn(admin::serve(node.clone(), listeners.admin, metrics, serving.1.clone()));

        let server = Server { node: node.clone(), addresses, serving, working };
        if !node.config().join {
            server.found(me).await?;
        }
        Ok(server)
    }

    /// Founds the cluster, unless the data directory was founded before.
    async fn found(&self, me: raft::Member) -> anyhow::Result<()> {
        let member = |one: &MemberAddress| raft::Member {
            node: one.node,
            endpoint: one.endpoint.clone(),
            peer_endpoint: one.peer_endpoint.clone(),
        };
        let config = self.node.config();
        let members = match config.members.is_empty() {
            true => vec![me],
            false => config.members.iter().map(member).collect(),
        };
        Ok(self.node.raft().init(&members).await?)
    }

    /// What the services share.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Where it listens.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Waits until the node cannot go on; says why. The process must end then: a log that could not be synced has
    /// promised what it may not keep.
    pub async fn fatal(&self) -> String {
        let mut fatal = self.node.raft().fatal();
        loop {
            let reason = fatal.borrow_and_update().clone();
            if let Some(reason) = reason {
                return reason;
            }
            if fatal.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Stops: hands leadership over, refuses new commands, finishes calls, closes the log. Takes at most
    /// `shutdown.grace` for the hand-over, and again for the calls.
    pub async fn shutdown(self) {
        let grace = self.node.config().shutdown_grace;
        self.node.0.leaving.cancel();
        tracing::info!("stops: hands leadership over");
        let alone = self.node.raft().members().len() <= 1;
        if !alone && !grace.is_zero() {
            match tokio::time::timeout(grace, self.node.raft().drain()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "leadership could not be handed over"),
                Err(_) => tracing::warn!("leadership was not handed over in time"),
            }
        }
        self.stop().await;
    }

    /// Stops without handing leadership over.
    pub async fn stop(self) {
        let grace = self.node.config().shutdown_grace;
        for partition in self.node.partitions() {
            partition.proposer().stop();
        }
        self.node.0.stopping.cancel();
        // Streams end by themselves now; calls under way are answered.
        for (what, (tasks, closing)) in [("calls", &self.serving), ("tasks", &self.working)] {
            tasks.close();
            closing.cancel();
            if tokio::time::timeout(grace, tasks.wait()).await.is_err() {
                tracing::info!("{what} were still under way");
            }
        }
        self.node.raft().shutdown().await;
        tracing::info!("stopped");
    }
}

/// Whether others reach this node by what it takes for its addresses. One that joined was named by an operator, maybe by addresses that it does
/// not know of; and nobody is reached at 0.0.0.0.
fn knows_its_addresses(config: &Config, member: &raft::Member) -> bool {
    let told = config.advertise_client.is_some() && config.advertise_peers.is_some();
    let somewhere =
        |endpoint: &str| endpoint.parse::<SocketAddr>().map_or(true, |address| !address.ip().is_unspecified());
    (told || !config.join) && somewhere(&member.endpoint) && somewhere(&member.peer_endpoint)
}

/// The shortest and the longest time between two looks at whether a checkpoint is due.
const CHECKPOINTS_LOOKED_AT: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

fn raft_config(config: &Config, member: raft::Member, transport: PeerTransport) -> raft::Config {
    raft::Config {
        transport: Arc::new(transport),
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
            // A short age is kept to, and not looked at too late.
            interval: (config.checkpoint_age / 4).clamp(CHECKPOINTS_LOOKED_AT.0, CHECKPOINTS_LOOKED_AT.1),
            ..Default::default()
        },
        log: raft::LogConfig { segment_bytes: config.log_segment_bytes, ..Default::default() },
        sync_delay: config.sync_delay,
        store: raft::StoreConfig {
            memory_bytes: usize::try_from(config.cache_bytes + config.write_buffer_bytes).unwrap_or(usize::MAX),
            write_buffer_bytes: usize::try_from(config.write_buffer_bytes).unwrap_or(usize::MAX),
            ..Default::default()
        },
        ..raft::Config::new(config.cluster.clone(), member, config.data.clone())
    }
}

/// Looks at the disk now and then; waits for nothing else, so that writes are refused and taken again in time. Others lead meanwhile.
async fn guard_disk(node: Node) {
    let mut turn = tokio::time::interval(FIGURES_EVERY);
    turn.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        turn.tick().await;
        node.disk().measure(&node.config().data);
        node.raft().set_full(node.disk().check().is_err());
    }
}

/// Collects figures that nobody pushes.
async fn figures(node: Node) {
    use crate::metrics as m;
    let mut turn = tokio::time::interval(FIGURES_EVERY);
    turn.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        turn.tick().await;
        m::of_process(node.disk().free_bytes(), node.zones().version());
        for status in node.raft().status() {
            let partition = status.partition;
            m::of_partition(m::HAS_LEADER, partition, f64::from(u8::from(status.led)));
        }
        for partition in node.partitions() {
            let number = partition.number();
            m::of_partition(m::PENDING, number, partition.feed().pending() as f64);
            m::of_partition(m::CLOCK_HELD, number, f64::from(u8::from(partition.clock_hold().is_some())));
            // There from the start, so that the first burst is an increase.
            m::targets(number, (0, 0));
        }
    }
}
