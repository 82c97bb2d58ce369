//! Records the failures of an executor's poll for work. A poll sends requests to the leaders on other nodes, and must
//! not report a partition as empty if its request has failed.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::Node;
use node::partition::Partition;
use parking_lot::Mutex;

/// The way in which a request to another node failed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PollFailure {
    /// The stream did not open, so the leader has delivered nothing.
    StreamNotOpened,
    /// The leader may have leased work whose deliveries never arrived.
    StreamInterrupted,
}

/// The failures of one poll: for each kind and partition, the Raft term of the failed request. Clones share them.
#[derive(Clone, Default)]
pub(super) struct PollFailures(Arc<Mutex<BTreeMap<(PollFailure, u32), u64>>>);

impl PollFailures {
    /// Forgets the partition's `StreamNotOpened` failure, because a new request asks it again. Returns the function
    /// that records a failure of that request.
    pub fn begin_request(&self, partition: &Partition) -> impl Fn(PollFailure) + Clone + use<> {
        let failures = self.0.clone();
        let number = partition.number();
        let term = term_of(partition);
        failures.lock().remove(&(PollFailure::StreamNotOpened, number));
        move |failure| _ = failures.lock().insert((failure, number), term)
    }

    /// Returns a partition with this failure in its current term. A new leader delivers lost work again by itself.
    pub fn find_failed_partition(&self, node: &Node, wanted: PollFailure) -> Option<u32> {
        self.0.lock().iter().find_map(|(&(failure, number), &term)| {
            (failure == wanted && term == term_of(&node.partitions()[number as usize])).then_some(number)
        })
    }
}

fn term_of(partition: &Partition) -> u64 {
    partition.raft_group().watch_leadership().borrow().term
}
