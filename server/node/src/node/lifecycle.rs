//! The phases in the life of a node.
//!
//! ```text
//! bootstrapping (an initial member) --+
//!                                     +--> running --> shutdown begun --> stopping
//! joining (an empty, added node) -----+
//! ```

use std::sync::atomic::{AtomicBool, Ordering};

use tokio_util::sync::CancellationToken;

/// The phase that a node is in.
#[derive(Default)]
pub struct Lifecycle {
    is_bootstrapping: AtomicBool,
    is_joining: AtomicBool,
    /// Cancelled when a shutdown begins. The node stays a member of the cluster, and streams continue until `stopping`.
    shutdown_begun: CancellationToken,
    stopping: CancellationToken,
}

impl Lifecycle {
    /// `joins` is the option `cluster.join`, and `is_empty` is true for a node without replicas.
    pub(super) fn new(joins: bool, is_empty: bool) -> Lifecycle {
        Lifecycle {
            is_bootstrapping: AtomicBool::new(!joins),
            is_joining: AtomicBool::new(joins && is_empty),
            ..Lifecycle::default()
        }
    }

    /// Returns whether this node is an initial member whose bootstrap has not ended.
    pub(super) fn is_bootstrapping(&self) -> bool {
        self.is_bootstrapping.load(Ordering::Relaxed)
    }

    /// Records that the bootstrap has ended. From now on, a node without replicas is not a member.
    pub fn end_bootstrap(&self) {
        self.is_bootstrapping.store(false, Ordering::Relaxed);
    }

    /// Returns whether this node started empty to join a cluster, and has not been available yet.
    pub(super) fn is_joining(&self) -> bool {
        self.is_joining.load(Ordering::Relaxed)
    }

    pub(super) fn end_joining(&self) {
        self.is_joining.store(false, Ordering::Relaxed);
    }

    /// Marks the start of a shutdown, so that load balancers send calls elsewhere.
    pub fn announce_shutdown(&self) {
        self.shutdown_begun.cancel();
    }

    /// Returns whether a shutdown has begun.
    pub fn is_shutting_down(&self) -> bool {
        self.shutdown_begun.is_cancelled() || self.stopping.is_cancelled()
    }

    pub(super) fn begin_stopping(&self) {
        self.stopping.cancel();
    }

    /// Resolves when the node is about to stop.
    pub async fn wait_until_stopping(&self) {
        self.stopping.cancelled().await;
    }
}
