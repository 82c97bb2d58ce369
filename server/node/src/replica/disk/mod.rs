//! The disk of a node, which its replicas and their namespaces share.
//!
//! - `monitor` knows the free space, and decides whether a namespace may add data.
//! - `sizes` measures the bytes of each namespace, and `garbage` finds the files that have many deleted rows.
//! - `upkeep` is the task that runs both, and compacts the garbage while space is scarce.

mod garbage;
mod monitor;
mod sizes;
mod upkeep;

pub use monitor::DiskSpaceMonitor;
pub use sizes::{DataKind, LargestKind, NamespaceBytes, StoredBytes};
pub(crate) use upkeep::measure_and_reclaim;
