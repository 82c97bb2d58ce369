//! State shared by the parts of one replica: bytes applied, checkpoints, holds, and the reason for a failure.
//!
//! A **checkpoint** is a flush of the rows, after which older log entries can be purged. A **hold** keeps log entries
//! from being purged while a snapshot is sent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::replica::apply::ReplicaFailure;
use crate::store::AppliedState;

/// How long a hold lasts after its snapshot was sent. The leader needs this time to learn the receiver's new position.
const HOLD_GRACE_PERIOD: Duration = Duration::from_secs(10);

#[derive(Default)]
struct ProgressState {
    checkpoint: AppliedState,
    checkpoint_at: Option<Instant>,
    /// The value of `bytes_applied_since_start` when the last checkpoint began.
    bytes_at_checkpoint: u64,
    /// The index and creation time of recent checkpoints, oldest first.
    checkpoints: VecDeque<(u64, Instant)>,
    /// The bytes applied since the replica's store was opened.
    bytes_applied_since_start: u64,
    /// For each hold by its id: the index above which entries stay, and its expiry once it has been dropped.
    holds: BTreeMap<u64, (u64, Option<Instant>)>,
}

#[derive(Default)]
pub(crate) struct ReplicaProgress {
    inner: Mutex<ProgressState>,
    next_hold_id: AtomicU64,
    failure: OnceLock<ReplicaFailure>,
    /// Whether a snapshot is being received.
    pub(crate) is_receiving_snapshot: AtomicBool,
    /// The index up to which a [scrub](crate::node::scrub), or a disk that is short of space, needs the log purged.
    pub(crate) scrub_purge_index: AtomicU64,
    /// The same for a scrub that cannot wait for a follower that is down.
    pub(crate) urgent_scrub_purge_index: AtomicU64,
}

/// Prevents purging the entries above an index while a snapshot is being sent.
pub(crate) struct LogHold {
    id: u64,
    progress: Arc<ReplicaProgress>,
}

impl Drop for LogHold {
    fn drop(&mut self) {
        if let Some((_, expires_at)) = self.progress.inner.lock().holds.get_mut(&self.id) {
            *expires_at = Some(Instant::now() + HOLD_GRACE_PERIOD);
        }
    }
}

impl ReplicaProgress {
    /// Creates the progress of a store that was just opened, so all of it is durable.
    pub(crate) fn for_opened_store(applied_state: AppliedState) -> Self {
        let progress = ReplicaProgress::default();
        progress.record_checkpoint(applied_state, 0);
        progress
    }

    /// Counts applied bytes.
    pub(crate) fn add_applied_bytes(&self, bytes: u64) {
        self.inner.lock().bytes_applied_since_start += bytes;
    }

    /// Returns the bytes applied since the replica's store was opened.
    pub(crate) fn bytes_applied_since_start(&self) -> u64 {
        self.inner.lock().bytes_applied_since_start
    }

    /// Records a completed checkpoint. `bytes` is the value of
    /// [`bytes_applied_since_start`](Self::bytes_applied_since_start) from before the checkpoint began, because it does
    /// not include later entries.
    pub(crate) fn record_checkpoint(&self, applied_state: AppliedState, bytes: u64) {
        let mut inner = self.inner.lock();
        let index = applied_state.applied_index();
        let now = Instant::now();
        inner.checkpoint = applied_state;
        inner.checkpoint_at = Some(now);
        inner.bytes_at_checkpoint = bytes;
        inner.checkpoints.push_back((index, now));
        while inner.checkpoints.len() > 256 {
            inner.checkpoints.pop_front();
        }
    }

    /// Returns the index of the last entry in the last checkpoint, or 0.
    pub(crate) fn checkpoint_index(&self) -> u64 {
        self.inner.lock().checkpoint.applied_index()
    }

    /// Returns the applied state of the last checkpoint.
    pub(crate) fn applied_state_at_last_checkpoint(&self) -> AppliedState {
        self.inner.lock().checkpoint.clone()
    }

    /// Returns the bytes applied since the last checkpoint, and its age.
    pub(crate) fn bytes_and_time_since_checkpoint(&self) -> (u64, Duration) {
        let inner = self.inner.lock();
        (
            inner.bytes_applied_since_start - inner.bytes_at_checkpoint,
            inner.checkpoint_at.map_or(Duration::MAX, |created_at| created_at.elapsed()),
        )
    }

    /// Returns the index of the newest checkpoint that is at least `age` old, or 0.
    pub(crate) fn checkpoint_index_older_than(&self, age: Duration) -> u64 {
        let mut inner = self.inner.lock();
        let now = Instant::now();
        let mut newest_index = 0;
        while let Some(&(index, created_at)) = inner.checkpoints.front() {
            if now.duration_since(created_at) < age {
                break;
            }
            newest_index = index;
            // Keep the newest match for the next call.
            if inner.checkpoints.get(1).is_some_and(|&(_, next)| now.duration_since(next) >= age) {
                inner.checkpoints.pop_front();
            } else {
                break;
            }
        }
        newest_index
    }

    /// Keeps the entries above `index` in the log until `HOLD_GRACE_PERIOD` after the hold is dropped.
    pub(crate) fn hold_log_after(self: &Arc<Self>, index: u64) -> LogHold {
        let id = self.next_hold_id.fetch_add(1, Ordering::Relaxed);
        self.inner.lock().holds.insert(id, (index, None));
        LogHold { id, progress: self.clone() }
    }

    /// Returns the lowest index held.
    pub(crate) fn lowest_index_held_by_snapshots(&self) -> Option<u64> {
        let mut inner = self.inner.lock();
        let now = Instant::now();
        inner.holds.retain(|_, (_, until)| until.is_none_or(|until| until > now));
        inner.holds.values().map(|&(index, _)| index).min()
    }

    /// Records why the replica stops. The first reason is kept.
    pub(crate) fn record_failure(&self, failure: &ReplicaFailure) {
        let _ = self.failure.set(failure.clone());
    }

    pub(crate) fn failure(&self) -> Option<&ReplicaFailure> {
        self.failure.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_outlives_its_transfer_a_little() {
        let progress = Arc::new(ReplicaProgress::default());
        let hold = progress.hold_log_after(7);
        let other = progress.hold_log_after(9);
        assert_eq!(progress.lowest_index_held_by_snapshots(), Some(7));
        drop(hold);
        drop(other);
        assert_eq!(progress.lowest_index_held_by_snapshots(), Some(7), "the leader has not heard yet");
    }

    #[test]
    fn young_checkpoints_do_not_count_as_old() {
        let progress = ReplicaProgress::default();
        progress.record_checkpoint(
            AppliedState { last_applied: Some(crate::types::log_id(1, 5)), ..AppliedState::default() },
            0,
        );
        assert_eq!(progress.checkpoint_index_older_than(Duration::from_secs(60)), 0);
        assert_eq!(progress.checkpoint_index_older_than(Duration::ZERO), 5);
    }

    /// Fails if `record_checkpoint` uses the current byte count. The last entries before an idle period would then get
    /// no checkpoint.
    #[test]
    fn entries_applied_during_a_checkpoint_count_for_the_next() {
        let progress = ReplicaProgress::default();
        progress.add_applied_bytes(10);
        let before = progress.bytes_applied_since_start();
        progress.add_applied_bytes(5);
        progress.record_checkpoint(AppliedState::default(), before);
        assert_eq!(progress.bytes_and_time_since_checkpoint().0, 5);
    }
}
