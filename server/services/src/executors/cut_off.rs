//! Makes workers switch to another node while this one is cut off: it cannot reach the leader of a partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use node::Node;
use node::error::Error;

/// Fails every second call of one kind while the node is cut off. A worker with several addresses leaves at the first
/// error. A worker with only this one retries, and gets what the node can still serve.
#[derive(Clone, Default)]
pub(super) struct CutOffRejector {
    has_rejected_last: Arc<AtomicBool>,
}

impl CutOffRejector {
    pub fn reject_alternately_if_cut_off(&self, node: &Node) -> Result<(), Error> {
        match node.check_leaders_reachable() {
            Err(error) if !self.has_rejected_last.fetch_not(Ordering::Relaxed) => Err(error),
            _ => Ok(()),
        }
    }
}
