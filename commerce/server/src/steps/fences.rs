//! Blocks incoming cross-partition steps while a backup takes its checkpoints.
//!
//! Each partition takes its checkpoint at a different time. A step that ran in between could be finished in its source,
//! but missing from its target. So each partition has a lock, its *fence*. The backup first holds all fences
//! exclusively, and incoming steps wait until it releases them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use node::concurrent::spawn;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

/// The time after which a backup's hold on a fence expires, in case the node that takes the backup dies.
pub const BACKUP_STEP_BLOCK_TIMEOUT: Duration = Duration::from_secs(20);

/// A read-write lock for each partition. Steps share it, and a backup takes it exclusively.
#[derive(Default)]
pub struct StepFences(Mutex<HashMap<u32, Fence>>);

#[derive(Default)]
struct Fence {
    lock: Arc<RwLock<()>>,
    backup_hold: Option<BackupHold>,
}

struct BackupHold {
    id: u64,
    /// The partition's Raft term when the hold began.
    term: u64,
    _guard: OwnedRwLockWriteGuard<()>,
}

impl StepFences {
    /// Waits until steps may change the partition. No backup can block steps while the returned guard lives.
    pub async fn acquire_for_step(&self, partition: u32) -> OwnedRwLockReadGuard<()> {
        self.lock_of(partition).read_owned().await
    }

    /// Blocks the incoming steps of a partition until `release` is called or the hold expires.
    pub async fn hold_for_backup(self: Arc<Self>, partition: u32, hold_id: u64, term: u64) {
        // Drop a hold from an earlier term: its backup has failed, and sent the release to another leader.
        self.0.lock().entry(partition).or_default().backup_hold.take_if(|hold| hold.term < term);
        let guard = self.lock_of(partition).write_owned().await;
        self.0.lock().entry(partition).or_default().backup_hold = Some(BackupHold { id: hold_id, term, _guard: guard });
        spawn(async move {
            tokio::time::sleep(BACKUP_STEP_BLOCK_TIMEOUT).await;
            self.release(partition, hold_id);
        });
    }

    /// Ends a hold, and returns the term in which it began. Returns `None` if it has already ended.
    pub fn release(&self, partition: u32, hold_id: u64) -> Option<u64> {
        self.0.lock().get_mut(&partition)?.backup_hold.take_if(|hold| hold.id == hold_id).map(|hold| hold.term)
    }

    fn lock_of(&self, partition: u32) -> Arc<RwLock<()>> {
        self.0.lock().entry(partition).or_default().lock.clone()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_a_hold_of_a_later_term_replaces_another() {
        let fences = Arc::new(StepFences::default());
        fences.clone().hold_for_backup(0, 1, 5).await;
        assert!(fences.clone().hold_for_backup(0, 2, 5).now_or_never().is_none());
        assert!(fences.clone().hold_for_backup(0, 3, 7).now_or_never().is_some());
        assert_eq!((fences.release(0, 1), fences.release(0, 3)), (None, Some(7)));
    }
}
