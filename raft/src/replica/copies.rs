//! Tracks how a leader copies its rows to other replicas. A *copy* is a snapshot and the log entries after it, and
//! lasts until its receiver has caught up.
//!
//! The leader keeps the log for a copy, so that one snapshot is enough. A copy fails if that log outgrows the disk, or
//! if its transfer breaks repeatedly. If the copy was to move a partition to another node, the move then fails with
//! that reason. Any other replica is still needed, so its copy starts again after a pause.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::types::node_of_replica;

/// The number of broken transfers after which a copy fails.
const ATTEMPTS_MAX: u32 = 5;
/// The pause after a failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How long a transfer must have run before its rate is used for an estimate.
const ESTIMATE_AFTER: Duration = Duration::from_secs(1);

/// The progress of a copy, as the leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyStatus {
    /// The receiving node.
    pub node: u64,
    /// The bytes of the snapshot that were sent. After the last one, the receiver installs it and replays the log.
    pub sent_bytes: u64,
    /// The size of the snapshot, or 0 between two attempts.
    pub total_bytes: u64,
    /// The estimated time until the snapshot is sent.
    pub time_left: Option<Duration>,
    /// The reason why the copy failed, even if it has started again since.
    pub failure: Option<String>,
}

/// The copies that one leader sends, by `target`: the id of the receiving replica.
#[derive(Default)]
pub(crate) struct ReplicasFillingFromSnapshot(Mutex<BTreeMap<u64, CopyState>>);

#[derive(Default)]
struct CopyState {
    stage: CopyStage,
    /// The transfers that broke since the last failure.
    broken_attempts: u32,
    failure: Option<CopyFailure>,
}

#[derive(Default)]
enum CopyStage {
    #[default]
    Waiting,
    Sending(Sending),
    /// The snapshot up to `index` is installed.
    Replaying {
        index: u64,
        total_bytes: u64,
    },
}

struct Sending {
    /// The last log index that the snapshot covers.
    index: u64,
    /// Cancelled when this attempt is no longer the current one.
    ended: CancellationToken,
    /// When the receiver accepted the transfer.
    accepted_at: Option<Instant>,
    total_bytes: u64,
    /// The bytes that the receiver had from earlier attempts.
    resumed_bytes: u64,
    new_bytes: u64,
}

struct CopyFailure {
    reason: String,
    at: Instant,
    pause: Duration,
}

/// One attempt to send a snapshot.
pub(crate) struct SnapshotAttempt<'a> {
    copies: &'a ReplicasFillingFromSnapshot,
    target: u64,
    ended: CancellationToken,
}

impl ReplicasFillingFromSnapshot {
    /// Begins to send the snapshot that ends at `index`.
    pub(crate) fn begin_attempt(&self, target: u64, index: u64) -> SnapshotAttempt<'_> {
        let ended = CancellationToken::new();
        let sending =
            Sending { index, ended: ended.clone(), accepted_at: None, total_bytes: 0, resumed_bytes: 0, new_bytes: 0 };
        self.0.lock().entry(target).or_default().set_stage(CopyStage::Sending(sending));
        SnapshotAttempt { copies: self, target, ended }
    }

    /// Returns the index of the snapshot of each copy that needs the log after it.
    pub(crate) fn snapshot_indexes(&self) -> BTreeMap<u64, u64> {
        let index = |(target, receiver): (&u64, &CopyState)| match receiver.stage {
            CopyStage::Waiting => None,
            CopyStage::Sending(Sending { index, .. }) | CopyStage::Replaying { index, .. } => Some((*target, index)),
        };
        self.0.lock().iter().filter_map(index).collect()
    }

    /// Stops the transfer and the appends to `target` for a while, and stops keeping the log for it.
    pub(crate) fn fail_and_pause(&self, target: u64, reason: String, now: Instant) {
        self.0.lock().entry(target).or_default().fail_and_pause(reason, now);
    }

    /// Returns the reason why the copy to `target` has failed.
    pub(crate) fn failure_reason(&self, target: u64) -> Option<String> {
        Some(self.0.lock().get(&target)?.failure.as_ref()?.reason.clone())
    }

    /// Returns whether neither entries nor a snapshot may be sent to `target`.
    pub(crate) fn is_replication_paused(&self, target: u64, now: Instant) -> bool {
        let copies = self.0.lock();
        copies
            .get(&target)
            .and_then(|receiver| receiver.failure.as_ref())
            .is_some_and(|failure| now < failure.at + failure.pause)
    }

    /// Forgets the failures of a copy, because an operator asks for it again.
    pub(crate) fn clear_failures(&self, target: u64) {
        if let Some(receiver) = self.0.lock().get_mut(&target) {
            receiver.broken_attempts = 0;
            receiver.failure = None;
        }
    }

    /// Forgets the copies for which `has_ended` holds, except those whose transfer still runs.
    pub(crate) fn remove_ended(&self, has_ended: impl Fn(u64) -> bool) {
        self.0.lock().retain(|target, receiver| matches!(receiver.stage, CopyStage::Sending(_)) || !has_ended(*target));
    }

    pub(crate) fn status(&self, now: Instant, has_caught_up: impl Fn(u64) -> bool) -> Vec<CopyStatus> {
        let status = |(target, receiver): (&u64, &CopyState)| {
            let (sent_bytes, total_bytes, time_left) = match &receiver.stage {
                CopyStage::Waiting => (0, 0, None),
                CopyStage::Sending(sending) => {
                    (sending.resumed_bytes + sending.new_bytes, sending.total_bytes, sending.time_left(now))
                }
                CopyStage::Replaying { .. } if has_caught_up(*target) => return None,
                CopyStage::Replaying { total_bytes, .. } => (*total_bytes, *total_bytes, None),
            };
            let failure = receiver.failure.as_ref().map(|failure| failure.reason.clone());
            let node = node_of_replica(*target);
            (total_bytes > 0 || failure.is_some()).then_some(CopyStatus {
                node,
                sent_bytes,
                total_bytes,
                time_left,
                failure,
            })
        };
        self.0.lock().iter().filter_map(status).collect()
    }
}

impl CopyState {
    fn set_stage(&mut self, stage: CopyStage) {
        if let CopyStage::Sending(sending) = std::mem::replace(&mut self.stage, stage) {
            sending.ended.cancel();
        }
    }

    fn fail_and_pause(&mut self, reason: String, now: Instant) {
        self.set_stage(CopyStage::Waiting);
        let pause = self.failure.as_ref().map_or(PAUSE_MIN, |earlier| (earlier.pause * 2).min(PAUSE_MAX));
        self.broken_attempts = 0;
        self.failure = Some(CopyFailure { reason, at: now, pause });
    }
}

impl Sending {
    fn time_left(&self, now: Instant) -> Option<Duration> {
        let elapsed = now.saturating_duration_since(self.accepted_at?);
        let left_bytes = self.total_bytes.saturating_sub(self.resumed_bytes + self.new_bytes);
        if elapsed < ESTIMATE_AFTER || left_bytes == 0 || self.new_bytes == 0 {
            return None;
        }
        Some(Duration::from_secs((elapsed.as_secs_f64() * left_bytes as f64 / self.new_bytes as f64).ceil() as u64))
    }
}

impl SnapshotAttempt<'_> {
    /// Completes when the copy has failed, or a later attempt has begun.
    pub(crate) async fn wait_until_abandoned(&self) {
        self.ended.cancelled().await;
    }

    /// Records that the receiver has accepted a snapshot, of which it has `resumed_bytes` already.
    pub(crate) fn record_receiver_accepted(&self, total_bytes: u64, resumed_bytes: u64, now: Instant) {
        self.update(|receiver| {
            if let CopyStage::Sending(sending) = &mut receiver.stage {
                sending.accepted_at = Some(now);
                sending.total_bytes = total_bytes;
                sending.resumed_bytes = resumed_bytes;
            }
        });
    }

    /// Counts bytes that were sent.
    pub(crate) fn record_sent(&self, bytes: u64) {
        self.update(|receiver| {
            if let CopyStage::Sending(sending) = &mut receiver.stage {
                sending.new_bytes += bytes;
            }
        });
    }

    /// Ends the attempt with success. The log stays until the receiver has caught up.
    pub(crate) fn record_installed(self) {
        self.update(|receiver| {
            if let CopyStage::Sending(Sending { index, total_bytes, .. }) = receiver.stage {
                receiver.set_stage(CopyStage::Replaying { index, total_bytes });
            }
        });
    }

    /// Ends the attempt with an error that counts towards the failure of the copy. Dropping it does not count.
    pub(crate) fn record_transfer_failure(self, reason: &str, now: Instant) {
        self.update(|receiver| {
            receiver.broken_attempts += 1;
            if receiver.broken_attempts >= ATTEMPTS_MAX {
                receiver.fail_and_pause(format!("its snapshot failed {ATTEMPTS_MAX} times, last: {reason}"), now);
            }
        });
    }

    /// Changes the record of the receiver, if this attempt is still the current one.
    fn update(&self, change: impl FnOnce(&mut CopyState)) {
        let mut copies = self.copies.0.lock();
        if let Some(receiver) = copies.get_mut(&self.target).filter(|_| !self.ended.is_cancelled()) {
            change(receiver);
        }
    }
}

impl Drop for SnapshotAttempt<'_> {
    fn drop(&mut self) {
        self.update(|receiver| receiver.set_stage(CopyStage::Waiting));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn progress(copies: &ReplicasFillingFromSnapshot, now: Instant) -> Vec<(u64, u64, Option<u64>)> {
        let copies = copies.status(now, |_| false).into_iter();
        copies.map(|copy| (copy.sent_bytes, copy.total_bytes, copy.time_left.map(|left| left.as_secs()))).collect()
    }

    #[test]
    fn the_time_left_follows_the_rate_of_this_attempt() {
        let copies = ReplicasFillingFromSnapshot::default();
        let begun = Instant::now();
        let transfer = copies.begin_attempt(2, 40);
        assert_eq!(progress(&copies, begun), [], "the receiver may be down");
        transfer.record_receiver_accepted(1_000, 500, begun);
        transfer.record_sent(100);
        assert_eq!(progress(&copies, begun), [(600, 1_000, None)]);
        assert_eq!(progress(&copies, begun + Duration::from_secs(2)), [(600, 1_000, Some(8))]);
        transfer.record_installed();
        assert_eq!(progress(&copies, begun), [(1_000, 1_000, None)]);
        assert_eq!(copies.status(begun, |_| true), []);
    }

    #[test]
    fn a_copy_needs_the_log_until_it_is_over() {
        let copies = ReplicasFillingFromSnapshot::default();
        let earlier = copies.begin_attempt(2, 40);
        let later = copies.begin_attempt(2, 50);
        drop(earlier);
        copies.remove_ended(|_| true);
        assert_eq!(copies.snapshot_indexes(), [(2, 50)].into());
        later.record_installed();
        drop(copies.begin_attempt(3, 60));
        assert_eq!(copies.snapshot_indexes(), [(2, 50)].into());
        copies.remove_ended(|_| true);
        assert_eq!(copies.snapshot_indexes(), [].into());
    }

    #[test]
    fn failures_stop_the_transfer_and_lengthen_the_pause() {
        let copies = ReplicasFillingFromSnapshot::default();
        let now = Instant::now();
        let pause =
            || (0..).find(|seconds| !copies.is_replication_paused(2, now + Duration::from_secs(*seconds))).unwrap();
        for _ in 0..ATTEMPTS_MAX {
            assert_eq!((copies.failure_reason(2), pause()), (None, 0));
            copies.begin_attempt(2, 40).record_transfer_failure("no space", now);
        }
        assert_eq!(
            (copies.failure_reason(2).unwrap().as_str(), pause()),
            ("its snapshot failed 5 times, last: no space", 2)
        );
        for expected in [4, 8, 16, 30, 30] {
            let transfer = copies.begin_attempt(2, 40);
            assert!(transfer.wait_until_abandoned().now_or_never().is_none());
            copies.fail_and_pause(2, "too much log".into(), now);
            assert!(transfer.wait_until_abandoned().now_or_never().is_some());
            assert_eq!((pause(), copies.snapshot_indexes().len()), (expected, 0));
        }
        copies.clear_failures(2);
        assert_eq!((copies.failure_reason(2), pause()), (None, 0));
    }
}
