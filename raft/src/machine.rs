//! The interface between this crate and the state machine that a group replicates.

use bytes::Bytes;

use crate::error::Halt;
use crate::store::{Batch, CompactionFilter, Snapshot, Store};

/// One committed entry.
#[derive(Clone, Debug)]
pub struct CommittedEntry {
    /// The log index, from 1. Membership and leadership entries also use indexes, but the state machine does not see
    /// them.
    pub index: u64,
    /// Term of the leader that proposed it.
    pub term: u64,
    pub payload: Bytes,
}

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
    fn apply(&mut self, store: &Store, entries: &[CommittedEntry], batch: &mut Batch)
    -> Result<Vec<Self::Reply>, Halt>;

    /// Called when the batch of the last [`apply`](Self::apply) is readable in `store`.
    fn on_batch_written(&mut self, store: &Store);

    /// Called when `store` was opened at startup or replaced by a snapshot.
    fn on_store_opened(&mut self, store: &Store) -> Result<(), Halt>;

    /// Called between applies when everything in `durable` has reached the disk. `durable` may be older than the last
    /// applied entry.
    fn on_flushed(&mut self, durable: &Snapshot);

    /// Returns the compaction filter. Called when a store is opened and when a replica starts.
    fn compaction_filter(&self) -> Option<CompactionFilter> {
        None
    }
}
