//! `restore --partitions`: divides each old partition among the new ones that serve its hash slots.
//!
//! A slot belongs to partition `slot % count`. If the new count is a multiple of the old count `n`, the slots of the
//! old partition `p` therefore go to `p`, `p + n`, `p + 2n` and so on, and these get no other slots.
//!
//! The old partition is called the **parent**, and the new ones are its **children**.

use commerce_rules::AllBusinesses;
use node::cluster::shares::settings_with_even_share;
use node::replica::restored::RestoredReplica;
use node::replica::routing;
use raft::restore::RestoreTarget;
use raft::{Batch, Store};
use scheduler::command::TopicSettings;
use scheduler::split::{ChildPartitions, RowOwner};
use scheduler::store::{StoreError, WriteRef};

use super::Error;

/// The upper bound of `cluster.partitions`.
const PARTITIONS_MAX: u32 = 1_024;
/// The size at which a child's batch is written. A parent has at most 1,024 children.
const BATCH_BYTES: usize = 64 << 10;

/// Returns the number of partitions of the new cluster.
pub(super) fn new_partition_count(requested: Option<u32>, old: u32) -> Result<u32, Error> {
    let allowed_counts =
        std::iter::successors(Some(old), |count| Some(count * 2).filter(|count| *count <= PARTITIONS_MAX));
    match requested {
        None => Ok(old),
        Some(requested) if allowed_counts.clone().any(|count| count == requested) => Ok(requested),
        Some(requested) => Err(Error::InvalidUsage(format!(
            "--partitions: expected the source's {old} times a power of two (one of {}), got {requested}",
            allowed_counts.map(|count| count.to_string()).collect::<Vec<_>>().join(", ")
        ))),
    }
}

/// Replaces the old partitions with `count` new ones, and returns these in order. Each parent is deleted as soon as it
/// is divided, so the disk holds only one of them twice.
pub(super) fn divide(
    target: &RestoreTarget,
    parents: Vec<RestoredReplica>,
    count: u32,
) -> Result<Vec<RestoredReplica>, Error> {
    let old_count = parents.len() as u32;
    let mut replicas = Vec::new();
    for parent in parents {
        let number = parent.partition;
        let mut split = PartitionSplit { parent: number, old_count, new_count: count, children: Vec::new() };
        for partition in (number..count).step_by(old_count as usize) {
            split.children.push(ChildPartition {
                partition,
                store: target.create_empty_partition(partition)?,
                batch: Batch::default(),
            });
        }
        // This divides all rows, both the scheduler's and those of the businesses.
        commerce_rules::split::divide_rows(&parent.rows(), &mut split)
            .map_err(|error| Error::Failed(format!("cannot split partition {number}: {}", error.0)))?;
        let (store, applied_index) = parent.into_store_and_applied_index();
        target.discard_old_partition(number, store)?;
        for ChildPartition { partition, store, batch } in split.children {
            // The flush frees the write buffers for the next parent's children.
            store.write(batch).and_then(|()| store.flush()).map_err(raft::Error::from)?;
            replicas.push(RestoredReplica::new(&AllBusinesses, partition, store, applied_index)?);
        }
    }
    replicas.sort_by_key(|replica| replica.partition);
    Ok(replicas)
}

/// The new partitions that replace one old partition.
struct PartitionSplit {
    parent: u32,
    old_count: u32,
    new_count: u32,
    children: Vec<ChildPartition>,
}

struct ChildPartition {
    partition: u32,
    store: Store,
    batch: Batch,
}

impl ChildPartitions for PartitionSplit {
    fn count(&self) -> usize {
        self.children.len()
    }

    fn child_of(&self, owner: RowOwner<'_>) -> Option<usize> {
        let slot = u32::from(match owner {
            RowOwner::Id { namespace, id } => routing::hash_slot(namespace, id),
            RowOwner::HashSlot(slot) => slot,
        });
        (slot % self.old_count == self.parent).then_some((slot % self.new_count / self.old_count) as usize)
    }

    fn settings_for_child(&self, child: usize, settings: &TopicSettings) -> TopicSettings {
        // Each new partition gets an equal part of the topic's concurrency and rate limits.
        settings_with_even_share(settings, self.children[child].partition, self.new_count)
    }

    fn write(&mut self, child: usize, change: WriteRef<'_>) -> Result<(), StoreError> {
        let ChildPartition { store, batch, .. } = &mut self.children[child];
        node::replica::machine::add_change_to_batch(change, batch);
        if batch.size_bytes() < BATCH_BYTES {
            return Ok(());
        }
        store.write(std::mem::take(batch)).map_err(|error| StoreError(error.0))
    }
}
