//! The operator's calls about the cluster: status, members, replicas, leaders, clocks, recovery and erased data.
//!
//! `executors` collects the executors for the status. `move_targets` decides whether a node can take a replica, and
//! `peak` detects a peak of load, which delays replica moves and scrubs. `health` is the gRPC health service, and
//! `http` is the route that advances a virtual clock.

mod add_node_checks;
mod cluster;
pub(crate) mod executors;
mod health;
pub(crate) mod http;
mod leadership;
mod move_targets;
mod peak;
mod rebalance;
pub(crate) mod scrub;
mod skip_entry;
mod virtual_clock;

use std::sync::Arc;

use commerce::steps::fences::StepFences;
use node::Node;

pub(crate) use health::peer_probe_route;
pub(crate) use rebalance::ReplicaMover;

/// The handler of the operator's calls.
#[derive(Clone)]
pub(crate) struct AdminHandler {
    pub(crate) node: Node,
    /// Holds back cross-partition steps while a backup takes its checkpoints.
    pub(crate) step_fences: Arc<StepFences>,
    pub(crate) replica_mover: Arc<ReplicaMover>,
}

rpc::handler!(AdminHandler: ClusterService, RecoveryService);
