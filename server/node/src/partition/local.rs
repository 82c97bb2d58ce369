//! The replica of a partition on this node.

use std::ops::Deref;

use super::Partition;
use crate::error::Error;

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
    /// Returns the replica on this node, if there is an open one. It may lack rows: see [`Replica::is_complete`]. To
    /// read a partition wherever it is, use `Node::at`.
    pub fn local(&self) -> Option<Replica> {
        self.0.group.store().map(|_| Replica(self.clone()))
    }

    /// Returns the replica on this node, if this node leads the partition.
    pub fn led_here(&self) -> Option<Replica> {
        self.leads().then(|| Replica(self.clone()))
    }

    /// Returns the replica on this node, for work that only a leader does. Fails with the leader's address if there is
    /// none.
    pub fn replica(&self) -> Result<Replica, Error> {
        self.led_here().or_else(|| self.local()).ok_or_else(|| self.not_leader())
    }
}

impl Replica {
    /// Returns false while a new replica is being filled, and after it has been removed from its group.
    pub fn is_complete(&self) -> bool {
        match self.group().role() {
            Some(raft::Role::Voter) => true,
            // Only partition 0 has permanent learners.
            Some(raft::Role::Learner) => self.number() == 0,
            None => false,
        }
    }
}
