//! The set of drained nodes, and the file that keeps this node drained across a restart.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

/// The nodes that an operator has drained, as far as this node knows. Clones share the set.
#[derive(Clone, Debug, Default)]
pub struct Drained {
    nodes: Arc<Mutex<BTreeSet<u64>>>,
    /// Held while the marker file is written.
    saving: Arc<Mutex<()>>,
}

impl Drained {
    pub fn contains(&self, node: u64) -> bool {
        self.nodes.lock().contains(&node)
    }

    /// Makes the marker file show the present state of this node, even if earlier calls still wait for the disk. Blocks.
    pub fn save(&self, me: u64, dir: &Path) -> io::Result<()> {
        let _turn = self.saving.lock();
        mark(dir, self.contains(me))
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
const FILE: &str = "DRAINED";

/// Returns whether the node of this data directory is drained.
pub fn is_marked(dir: &Path) -> bool {
    dir.join(FILE).exists()
}

/// Creates or removes the marker file durably. Blocks.
fn mark(dir: &Path, drained: bool) -> io::Result<()> {
    if drained {
        File::create(dir.join(FILE))?.sync_all()?;
    } else if let Err(error) = fs::remove_file(dir.join(FILE))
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
            mark(dir.path(), drained).unwrap();
            assert_eq!(is_marked(dir.path()), drained);
        }
    }
}
