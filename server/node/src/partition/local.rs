//! The replica of a partition on this node.

use std::ops::Deref;
use std::sync::Arc;

use scheduler::time::Timestamp;

use super::Partition;
use crate::error::Error;
use crate::replica::feed::PublishedState;

/// A partition that had an open replica on this node when this handle was made. Clones share it.
///
/// The replica can be moved away or halt at any time. Reads fail from then on, so do not keep a handle for long.
#[derive(Clone)]
pub struct Replica(Partition);

impl Deref for Replica {
    type Target = Partition;

    fn deref(&self) -> &Partition {
        &self.0
    }
}

impl Partition {
    /// Returns the replica on this node, if there is an open one. It may lack rows: see
    /// [`Replica::is_member_with_data`]. To read a partition wherever it is, use `Node::query_partition`.
    pub fn local_replica(&self) -> Option<Replica> {
        self.0.raft_group.store_if_open().map(|_| Replica(self.clone()))
    }

    /// Returns the replica on this node, if this node leads the partition.
    pub fn replica_if_leader(&self) -> Option<Replica> {
        self.is_leader().then(|| Replica(self.clone()))
    }

    /// Returns the replica on this node, for work that only a leader does. It does not check that this node leads. If
    /// there is no replica here, it fails with the leader's address.
    pub fn require_local_replica(&self) -> Result<Replica, Error> {
        self.replica_if_leader().or_else(|| self.local_replica()).ok_or_else(|| self.not_leader_error())
    }

    /// Returns the replica on this node, if it is open, has received its group's data, and is still in the group.
    pub fn member_replica_with_data(&self) -> Option<Replica> {
        self.local_replica().filter(Replica::is_member_with_data)
    }

    /// Returns a namespace's pending triggers in the replica on this node, which may have halted. `None` without one.
    pub(crate) fn pending_trigger_count(&self, namespace: &str) -> Option<u64> {
        self.0.published_state.namespaces().pending_trigger_count(namespace)
    }

    /// Frees the published state whenever a replica is removed from this node. Runs until the future is dropped.
    pub async fn free_memory_of_removed_replicas(self) {
        // The count changes when a replica's state machine is opened or dropped.
        let mut state_machine_count = self.0.published_state.watch_state_machine_count();
        let mut leadership = self.0.raft_group.watch_leadership();
        loop {
            // A halted replica keeps its last state, for `cluster status`.
            if self.0.raft_group.has_no_replica() {
                self.0.published_state.clear();
            }
            tokio::select! {
                Ok(()) = state_machine_count.changed() => {}
                Ok(()) = leadership.changed() => {}
                else => return,
            }
        }
    }
}

impl Replica {
    /// Returns the in-memory state that the state machine publishes for readers, such as its topics and watermark.
    pub fn published_state(&self) -> &Arc<PublishedState> {
        &self.0.0.published_state
    }

    /// Returns the timestamp of an entry that is proposed now. On a follower, returns that of the newest applied entry.
    pub fn current_time(&self) -> Timestamp {
        self.leader_time_or_watermark()
    }

    /// Returns the time against which a read of this replica decides that something has expired. Call it before reading
    /// the rows. Otherwise the time could be later than a change, such as an extension, that the rows do not show yet.
    ///
    /// It is the time of the newest entry here, unless this node leads and a majority has confirmed that just now.
    pub fn time_for_expiry_checks(&self) -> Timestamp {
        if self.is_leader() && self.raft_group().has_valid_leader_lease() {
            self.current_time()
        } else {
            self.published_state().watermark()
        }
    }

    /// Fails if the replica has been closed since this handle was made. A task that waits for changes calls this after
    /// each notification, because the removal of a replica sends a last one.
    pub fn check_open(&self) -> Result<(), Error> {
        self.raft_group().store_if_open().map(drop).ok_or_else(|| self.not_open_error())
    }

    /// Returns false while a new replica is still receiving the group's data, and after it has been removed from its
    /// group.
    pub fn is_member_with_data(&self) -> bool {
        self.raft_group().has_member_replica_with_data()
    }
}
