//! The measurements that nodes exchange in each round of probes, to decide which nodes are fit to serve.

use std::collections::BTreeMap;

/// One node's measurements. The field numbers are a protocol between nodes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FitnessReport {
    /// A number that changes when the node restarts.
    #[prost(fixed64, tag = "1")]
    pub(super) process_instance_id: u64,
    /// The `Suspicion` of the network link to each other node.
    #[prost(btree_map = "uint64, uint32", tag = "2")]
    pub(super) link_suspicions: BTreeMap<u64, u32>,
    /// How long a task waits for a thread, which shows how busy the node is.
    #[prost(uint64, tag = "3")]
    pub(super) task_delay_ms: u64,
    /// How long a write to the node's disk takes.
    #[prost(uint64, tag = "4")]
    pub(super) write_latency_ms: u64,
    #[prost(bool, tag = "5")]
    pub(super) has_slow_disk: bool,
    #[prost(bool, tag = "6")]
    pub(super) has_wrong_clock: bool,
    /// The round trip to the nearest node.
    #[prost(uint64, tag = "7")]
    pub(super) nearest_round_trip_ms: u64,
}

/// The evidence against a link or a disk. A bad round adds two points and a good one removes one, so a fault that comes
/// and goes is found if it is present for more than a third of the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Suspicion(pub u32);

impl Suspicion {
    /// From this level, a network link counts in the choice of which node to blame for a fault.
    pub const BLAME_THRESHOLD: Suspicion = Suspicion(4);
    /// From this level, the link or disk counts as faulty.
    const FAULT_THRESHOLD: Suspicion = Suspicion(12);
    /// A fault jumps to this value, so that it ends only after more than ten good rounds in a row.
    const MAX: Suspicion = Suspicion(22);

    pub fn record_round(&mut self, is_bad: bool) {
        self.0 = if is_bad { self.0 + 2 } else { self.0.saturating_sub(1) };
        if is_bad && self.is_fault() {
            *self = Suspicion::MAX;
        }
    }

    pub fn is_fault(self) -> bool {
        self >= Suspicion::FAULT_THRESHOLD
    }
}
