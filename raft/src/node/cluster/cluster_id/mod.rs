//! The random id that distinguishes a cluster from another one of the same name, such as one that an initial member
//! bootstrapped again after it lost its disk.
//!
//! The initial members agree on the id before they create a replica (the bootstrap, in the module `founding`), and a
//! new member receives it with its first replica. A restored cluster, or one that an older release bootstrapped, gets
//! it later ([`agreement`]). The module [`callers`] checks the id of every Raft peer that connects.

pub(crate) mod agreement;
pub(crate) mod callers;

use std::num::NonZeroU64;
use std::sync::atomic::Ordering;

use crate::node::host::NodeInner;
use crate::status::Health;

impl NodeInner {
    /// Returns whether this node has no replica and is not bootstrapping. Its stored id, if any, is then void.
    pub(crate) fn belongs_to_no_cluster(&self) -> bool {
        !self.cluster_id.is_bootstrapping.load(Ordering::SeqCst)
            && self.groups.iter().all(|group| group.health() == Health::NoReplica)
    }

    /// Returns the id for a reply to another node: 0 if this node has none, or `None` while it is choosing one.
    pub(crate) fn reported_cluster_id(&self) -> Option<u64> {
        // The flag is cleared after the id is stored, so it must be read first.
        let is_choosing = self.cluster_id.is_choosing_id.load(Ordering::SeqCst);
        (!is_choosing).then(|| if self.belongs_to_no_cluster() { 0 } else { self.cluster_id.get() })
    }
}

pub(crate) fn random_nonzero_id() -> u64 {
    rand::random::<NonZeroU64>().get()
}
