//! The set of drained nodes, and the file that keeps this node drained across a restart.
//!
//! An operator **drains** a node before stopping it. The node then hands its leaderships to others, and reports to load
//! balancers that it is not ready.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

/// The nodes that an operator has drained, as far as this node knows. Clones share the set.
#[derive(Clone, Debug, Default)]
pub struct DrainedNodes {
    nodes: Arc<Mutex<BTreeSet<u64>>>,
    /// Held while the marker file is written.
    marker_write_lock: Arc<Mutex<()>>,
}

impl DrainedNodes {
    pub fn contains(&self, node: u64) -> bool {
        self.nodes.lock().contains(&node)
    }

    /// Makes the marker file match the current state of this node. The state is read under the lock, so concurrent
    /// calls cannot leave an older one on disk. Blocks.
    pub fn save_own_drain_state(&self, own_id: u64, dir: &Path) -> io::Result<()> {
        let _saving = self.marker_write_lock.lock();
        write_marker(dir, self.contains(own_id))
    }

    pub fn set(&self, node: u64, drained: bool) {
        if drained {
            self.nodes.lock().insert(node);
        } else {
            self.nodes.lock().remove(&node);
        }
    }
}

/// The marker file in the data directory. It is empty, so that it can be created on a full disk.
const MARKER_FILE: &str = "DRAINED";

/// Returns whether the node of this data directory is drained.
pub fn has_marker_file(dir: &Path) -> bool {
    dir.join(MARKER_FILE).exists()
}

/// Creates or removes the marker file durably. Blocks.
fn write_marker(dir: &Path, drained: bool) -> io::Result<()> {
    if drained {
        File::create(dir.join(MARKER_FILE))?.sync_all()?;
    } else if let Err(error) = fs::remove_file(dir.join(MARKER_FILE))
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_can_be_set_and_removed_twice() {
        let dir = tempfile::tempdir().unwrap();
        for drained in [false, true, true, false, false] {
            write_marker(dir.path(), drained).unwrap();
            assert_eq!(has_marker_file(dir.path()), drained);
        }
    }
}
