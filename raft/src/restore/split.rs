//! The stores that a restore needs to divide the rows of each old partition among several new ones.

use std::fs;

use super::{PartitionSource, RestoreTarget, write_error};
use crate::error::Error;
use crate::files::{create_dir_durably, sync_dir};
use crate::store::Store;

impl RestoreTarget {
    /// Makes a temporary copy of an old partition whose rows will be divided. Pass the store to
    /// [`discard_old_partition`](Self::discard_old_partition) before [`Self::finish_as_single_node`].
    pub fn copy_partition_to_split(&self, old_partition: u32, source: &PartitionSource) -> Result<Store, Error> {
        self.copy_partition(self.temporary_partition_number(old_partition), source)
    }

    /// Closes and deletes the copy of an old partition.
    pub fn discard_old_partition(&self, old_partition: u32, store: Store) -> Result<(), Error> {
        drop(store);
        let state_dir = self.config.dir.join("state");
        let removed = fs::remove_dir_all(state_dir.join(self.temporary_partition_number(old_partition).to_string()));
        removed.and_then(|()| sync_dir(&state_dir)).map_err(write_error(&state_dir))
    }

    /// Creates a partition without rows, and opens it for writing, without a compaction filter.
    pub fn create_empty_partition(&self, partition: u32) -> Result<Store, Error> {
        // The partition's file `CURRENT` names the directory of its rows. `initial_current_file` is its content after
        // the restore.
        let rows_dir = self.group_dir(partition).rows_dir(&self.initial_current_file());
        create_dir_durably(&rows_dir).map_err(write_error(&rows_dir))?;
        Ok(Store::open(&rows_dir, &self.store_resources, None)?)
    }

    /// Numbers the copies of old partitions after the new partitions.
    fn temporary_partition_number(&self, old_partition: u32) -> u32 {
        self.config.partitions + old_partition
    }
}
