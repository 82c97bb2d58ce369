//! Finds the replica from which this node may read a partition.

use node::partition::{Partition, Replica};

/// Returns this node's replica of a partition, unless it is still being filled or has been removed from its group.
pub(crate) fn complete(partition: &Partition) -> Option<Replica> {
    partition.led_here().or_else(|| partition.local().filter(Replica::is_complete))
}
