//! The operator's calls about the cluster: status, members, leaders, clocks and recovery.

use crate::fences::Fences;
use crate::node::Node;
use std::sync::Arc;

/// Answers the calls about the cluster.
#[derive(Clone)]
pub(crate) struct AdminHandler {
    pub(crate) node: Node,
    pub(crate) fences: Arc<Fences>,
}

crate::handler!(AdminHandler: ClusterService, RecoveryService);
