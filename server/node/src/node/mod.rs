//! The state of one node, which its tasks and all request handlers share.

mod lifecycle;
mod open;
mod reach;
mod routing;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use scheduler::time::Timestamp;
use tokio_util::sync::CancellationToken;

use crate::cluster::at::Queries;
use crate::cluster::clocks::{Clocks, Verdict};
use crate::cluster::drained::Drained;
use crate::cluster::feature_levels::Levels;
use crate::cluster::fitness::Fitness;
use crate::cluster::forward::Forwarder;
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
use crate::partition::Partition;
use crate::ports::Ports;
use crate::replica::disk::DiskGuard;
use crate::replica::machine::Adapter;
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
    fitness: Fitness,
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

    /// Returns the key that encrypts codes and links. Fails if `gift.key_file` is not set.
    pub fn gift_vault(&self) -> Result<&Vault, Error> {
        self.0.gift_vault.as_ref().ok_or(Error::NotConfigured { what: "gift.key_file" })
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

    pub fn fitness(&self) -> &Fitness {
        &self.0.fitness
    }

    /// Returns whether a write has waited for seconds. Without a healthy majority of other nodes, this one is not unfit.
    pub fn has_hung_disk(&self) -> bool {
        self.0.raft.write_latency() > SILENT_MAX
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

    /// Returns this node's last applied index of each partition.
    pub fn applied_indexes(&self) -> Vec<u64> {
        self.partitions().iter().map(|partition| *partition.group().applied().borrow()).collect()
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
