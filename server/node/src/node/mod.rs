//! The state of one node, which its tasks and all request handlers share.
//!
//! [`Node`] composes parts that own their state, such as [`ClusterState`], [`Lifecycle`] and [`QueryRouter`]. Its own
//! methods are those that need several parts: `routing` finds the node for a request, and `readiness` decides whether
//! this node should get calls.

mod lifecycle;
mod open;
mod readiness;
mod routing;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use scheduler::time::Timestamp;

use crate::extension::Extension;
use crate::leadership::targets::DefaultTargets;

pub use lifecycle::Lifecycle;

use crate::call::CallContext;
use crate::cluster::ClusterState;
use crate::cluster::clocks::ClockComparison;
use crate::cluster::fitness::Fitness;
use crate::cluster::forward::Forwarder;
use crate::cluster::queries::QueryRouter;
use crate::config::Config;
use crate::error::Error;
use crate::fairness::turns::Reader;
use crate::fairness::{Fairness, Owner};
use crate::leadership::late_triggers::LateTriggers;
use crate::partition::{Partition, SharedNodeResources};
use crate::ports::Ports;
use crate::replica::disk::DiskSpaceMonitor;
use crate::replica::machine::PartitionMachine;
use crate::security::api_keys::ApiKeys;
use crate::security::gift_vault::GiftVault;
use crate::security::payload_keys::Keyring;
use crate::security::tls::Tls;
use crate::time::clock::Clock;
use crate::time::zones::TimeZones;

/// How long a node, or a replica on a reachable node, may be silent before an alarm is raised. Nodes poll each other
/// more than once a second.
pub const PEER_SILENCE_MAX: Duration = Duration::from_secs(3);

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
    resources: SharedNodeResources,
    raft: raft::Node<PartitionMachine>,
    partitions: Vec<Partition>,
    tls: Arc<Tls>,
    ports: Ports,
    cluster: ClusterState,
    forwarder: Forwarder,
    queries: QueryRouter,
    api_keys: ApiKeys,
    commerce_vault: Option<GiftVault>,
    fitness: Fitness,
    lifecycle: Lifecycle,
    /// The nodes of this process, including this one. They share a virtual clock.
    nodes_in_process: OnceLock<Vec<Weak<Shared>>>,
}

impl Node {
    pub fn downgrade(&self) -> WeakNode {
        WeakNode(Arc::downgrade(&self.0))
    }

    pub fn config(&self) -> &Config {
        &self.0.config
    }

    pub fn extension(&self) -> &'static dyn Extension {
        self.0.resources.extension
    }

    pub fn default_lateness_targets(&self) -> DefaultTargets {
        DefaultTargets { built_in: self.extension().topics(), other_topics: self.0.config.default_lateness_target }
    }

    pub fn clock(&self) -> &Clock {
        &self.0.resources.clock
    }

    /// Returns the current time for clients: the node's clock, or the newest watermark of its replicas if that is
    /// later.
    pub fn current_time(&self) -> Timestamp {
        let watermarks = self.0.partitions.iter().map(Partition::local_watermark);
        watermarks.fold(self.0.resources.clock.wall_time(), Timestamp::max)
    }

    /// Returns the time zone data.
    pub fn time_zones(&self) -> &TimeZones {
        &self.0.resources.time_zones
    }

    pub fn raft(&self) -> &raft::Node<PartitionMachine> {
        &self.0.raft
    }

    /// Returns the partitions, indexed by number.
    pub fn partitions(&self) -> &[Partition] {
        &self.0.partitions
    }

    pub fn queries(&self) -> &QueryRouter {
        &self.0.queries
    }

    pub fn cluster(&self) -> &ClusterState {
        &self.0.cluster
    }

    pub fn lifecycle(&self) -> &Lifecycle {
        &self.0.lifecycle
    }

    pub fn api_keys(&self) -> &ApiKeys {
        &self.0.api_keys
    }

    pub fn tls(&self) -> &Arc<Tls> {
        &self.0.tls
    }

    /// Returns the limits and connections of its ports.
    pub fn ports(&self) -> &Ports {
        &self.0.ports
    }

    /// Returns the keys that encrypt the payloads of namespaces.
    pub fn payload_keyring(&self) -> &Keyring {
        self.0.partitions[0].payload_keyring()
    }

    pub fn forwarder(&self) -> &Forwarder {
        &self.0.forwarder
    }

    /// Returns the monitor of the disk's free space.
    pub fn disk(&self) -> &DiskSpaceMonitor {
        &self.0.resources.disk
    }

    pub fn fairness(&self) -> &Fairness {
        &self.0.resources.fairness
    }

    /// Returns the owner of a call in a namespace.
    pub fn owner<'a>(&self, namespace: &'a str, call: CallContext) -> Owner<'a> {
        Owner { namespace, is_operator: self.api_keys().is_operator(call.api_key_id()) }
    }

    /// Returns the reader of a call that may read much.
    pub fn reader(&self, namespace: &str, call: CallContext) -> Reader {
        Reader::new(self.fairness(), self.owner(namespace, call))
    }

    /// Returns the recent late triggers of the partitions that this node has led.
    pub fn late_triggers(&self) -> &LateTriggers {
        &self.0.resources.late_triggers
    }

    /// Returns the keys that encrypt the codes of gifts and vouchers, and the recipients' secret URLs. Fails if
    /// `gift.key_file` is not set.
    pub fn require_commerce_vault(&self) -> Result<&GiftVault, Error> {
        self.0.commerce_vault.as_ref().ok_or(Error::NotConfigured { what: "gift.key_file" })
    }

    /// Lets each of the nodes that run in one process find the others. Later calls have no effect.
    pub fn register_nodes_in_process(nodes: &[Node]) {
        for node in nodes {
            let process_nodes = nodes.iter().map(|other| Arc::downgrade(&other.0)).collect();
            let _ = node.0.nodes_in_process.set(process_nodes);
        }
    }

    /// Returns the nodes of this process, including this one.
    pub fn nodes_in_process(&self) -> Vec<Node> {
        match self.0.nodes_in_process.get() {
            Some(process_nodes) => process_nodes.iter().filter_map(Weak::upgrade).map(Node).collect(),
            None => vec![self.clone()],
        }
    }

    /// Returns the probes' findings on which nodes are fit to serve.
    pub fn fitness(&self) -> &Fitness {
        &self.0.fitness
    }

    /// Returns whether a write to the Raft log has waited for seconds. [`Fitness`] does not always show that, because a
    /// slow disk makes a node unfit only if a healthy majority can serve without it.
    pub fn has_hung_disk(&self) -> bool {
        self.0.raft.log_write_latency() > PEER_SILENCE_MAX
    }

    /// Compares the clocks of all members.
    pub(crate) fn compare_clocks(&self) -> ClockComparison {
        self.0.cluster.clock_offsets.compare_members(
            self.0.raft.id(),
            &self.0.raft.members(),
            self.0.resources.clock.monotonic_time(),
        )
    }

    /// Returns this node's last applied index of each partition.
    pub fn applied_indexes(&self) -> Vec<u64> {
        self.partitions().iter().map(|partition| *partition.raft_group().watch_applied_index().borrow()).collect()
    }

    /// Returns the partitions whose canary is overdue, each with the canary's age.
    pub fn overdue_canaries(&self) -> Vec<(u32, Duration)> {
        let overdue = |partition: &Partition| Some((partition.number(), partition.canary_age_if_overdue()?));
        self.partitions().iter().filter_map(overdue).collect()
    }

    /// Returns the ids of the members that have been silent for longer than `PEER_SILENCE_MAX`.
    pub fn unreachable_members(&self) -> Vec<u64> {
        let silences = self.0.raft.times_since_last_reply().into_iter();
        silences.filter(|(_, silence)| *silence > PEER_SILENCE_MAX).map(|(node, _)| node).collect()
    }
}
