//! The interface between this crate and the state machine that a group replicates.

use bytes::Bytes;

use crate::store::{Batch, Snapshot, Store};

/// One committed entry.
#[derive(Clone, Debug)]
pub struct Committed {
    /// The log index, from 1. Membership and leadership entries also use indexes, but the state machine does not see
    /// them.
    pub index: u64,
    /// Term of the leader that proposed it.
    pub term: u64,
    pub payload: Bytes,
}

/// An entry or a row that the replica can neither interpret nor skip, so it must stop.
///
/// The group stops on this node and reports the reason. The process keeps running for the other groups and for the
/// operator.
#[derive(Clone, Debug, thiserror::Error)]
#[error("halted at index {index}: {reason}")]
pub struct Halt {
    /// The index of the entry.
    pub index: u64,
    pub reason: String,
}

/// Decides whether RocksDB may drop a row when it compacts: `true` drops it.
///
/// It must only drop rows that are invisible to every reader of every state at or after the last completed flush,
/// because a crash returns the replica there.
pub type CompactionFilter = std::sync::Arc<dyn Fn(&[u8], &[u8]) -> bool + Send + Sync>;

/// A deterministic state machine over rows.
///
/// Calls come from one thread at a time. They must not read a clock, generate random numbers, or depend on anything but
/// their arguments and the effects of earlier calls.
pub trait StateMachine: Send + Sync + 'static {
    /// The reply to the proposer of an entry. It is never stored or sent to a peer.
    type Reply: Send + Sync + 'static;

    /// Applies entries in order and returns one reply for each.
    ///
    /// `store` does not change during the call, so the implementation must itself track what earlier entries of the
    /// same call wrote. After this returns, `batch` is written atomically with the applied index. Replies are sent
    /// after that.
    fn apply(&mut self, store: &Store, entries: &[Committed], batch: &mut Batch) -> Result<Vec<Self::Reply>, Halt>;

    /// Called when the batch of the last [`apply`](Self::apply) is readable in `store`.
    fn applied(&mut self, store: &Store);

    /// Called when `store` was opened at startup or replaced by a snapshot.
    fn restored(&mut self, store: &Store) -> Result<(), Halt>;

    /// Called between applies when everything in `durable` has reached the disk. `durable` may be older than the last
    /// applied entry.
    fn flushed(&mut self, durable: &Snapshot);

    /// Returns the compaction filter. Called when a store is opened and when a replica starts.
    fn compaction_filter(&self) -> Option<CompactionFilter> {
        None
    }
}
