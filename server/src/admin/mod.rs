//! The operator's calls about the cluster: status, members, replicas, leaders, clocks, recovery and erased data.

mod candidate;
mod cluster;
mod counts;
pub(crate) mod executors;
mod health;
pub(crate) mod http;
mod leadership;
mod peak;
mod rebalance;
pub(crate) mod scrub;
mod skip_entry;
mod targets;
mod virtual_clock;

use std::sync::Arc;

use commerce::steps::fences::Fences;
use node::Node;

pub(crate) use health::identity_route;
pub(crate) use rebalance::ReplicaMover;

/// The handler of the operator's calls.
#[derive(Clone)]
pub(crate) struct AdminHandler {
    pub(crate) node: Node,
    /// Holds back cross-partition steps while a backup takes its checkpoints.
    pub(crate) fences: Arc<Fences>,
    pub(crate) mover: Arc<ReplicaMover>,
}

rpc::handler!(AdminHandler: ClusterService, RecoveryService);
