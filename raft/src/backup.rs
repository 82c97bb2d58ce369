//! A copy of a group's rows, taken while the group runs.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::error::StoreError;
use crate::group::Group;
pub use crate::identity::BACKUP_PARTITIONS_DIR;
use crate::machine::StateMachine;
use crate::replica::adapter::CheckpointWithState;
use crate::store::Store;

/// A replica's rows as of one log entry. The files are hard links in the data directory, deleted on drop.
pub struct Checkpoint(CheckpointWithState);

impl Checkpoint {
    /// Returns the index of the last entry that it contains.
    pub fn applied_index(&self) -> u64 {
        self.0.applied_state.applied_index()
    }

    /// Returns its files, sorted by name.
    pub fn files(&self) -> io::Result<Vec<PathBuf>> {
        list_store_files(&self.0.checkpoint.dir)
    }

    /// Opens its rows for reading.
    pub fn open(&self) -> Result<Store, StoreError> {
        Store::open_for_reading(&self.0.checkpoint.dir)
    }
}

impl<M: StateMachine> Group<M> {
    /// Takes a checkpoint of everything applied here. Blocks while the write buffers are flushed.
    pub fn take_checkpoint(&self) -> io::Result<Checkpoint> {
        self.inner.running_replica().map_err(io::Error::other)?.rows.create_checkpoint_dir().map(Checkpoint)
    }
}

/// Verifies every block of a copied checkpoint and opens it read-only.
pub fn verify_and_open(dir: &Path) -> Result<Store, StoreError> {
    crate::verify::tables::verify_checksums(dir).map_err(StoreError)?;
    Store::open_for_reading(dir)
}

/// Lists the files of a store, without RocksDB's lock file and diagnostic log.
pub(crate) fn list_store_files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() != "LOCK" && !entry.file_name().to_string_lossy().starts_with("LOG") {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}
