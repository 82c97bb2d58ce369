//! The leader lease: the time during which a leader knows, without asking its followers, that no other replica leads.
//!
//! It uses `CLOCK_BOOTTIME`, which keeps running during a suspend. With the monotonic clock, a leader that was
//! suspended for an hour would still consider its lease valid.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::Raft;
use openraft_rt::WatchReceiver;

use crate::acks::Acks;
use crate::adapter::Adapter;
use crate::types::TypeConfig;

/// A timestamp, as the time since boot including suspends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BootTime(Duration);

impl BootTime {
    pub(crate) fn now() -> BootTime {
        let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        #[expect(unsafe_code, reason = "std has no clock that counts suspension; the call fills what it is given")]
        let read = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut now) };
        assert_eq!(read, 0, "every kernel since 2.6.39 has this clock");
        BootTime(Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0)))
    }

    /// Returns the timestamp `start` after boot.
    #[cfg(test)]
    pub(crate) fn after(start: Duration) -> BootTime {
        BootTime(start)
    }

    /// Returns the time since `earlier`, or zero if that is later.
    pub(crate) fn since(self, earlier: BootTime) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// The lease of one replica, which is valid only while it leads. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Lease {
    pub(crate) raft: Raft<TypeConfig, Adapter>,
    pub(crate) acks: Arc<Acks>,
    /// The newest term in which the replica started a leadership transfer.
    pub(crate) handing_over: Arc<AtomicU64>,
    /// How long an acknowledgement stays valid.
    pub(crate) trust: Duration,
}

impl Lease {
    /// Returns whether the replica leads and a majority acknowledged it so recently that no other replica can lead yet.
    pub(crate) fn is_valid(&self) -> bool {
        let metrics = self.raft.metrics();
        let raft_metrics = metrics.borrow_watched();
        // Followers elect a transfer target regardless of the lease, and this leader may not learn of it.
        let stays = self.handing_over.load(Ordering::SeqCst) < raft_metrics.vote.leader_id.term;
        let now = BootTime::now();
        let acked = self.acks.quorum_of(&raft_metrics, now);
        stays && acked.is_some_and(|at| now.since(at) < self.trust)
    }

    /// Returns the time since a majority last acknowledged this leader, measured from when the requests were sent.
    pub(crate) fn since_quorum(&self) -> Option<Duration> {
        let now = BootTime::now();
        let at = self.acks.quorum_of(&self.raft.metrics().borrow_watched(), now)?;
        Some(now.since(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the clock ignores suspends, provided that the machine was suspended once. `/proc/uptime` includes them.
    #[test]
    fn suspension_counts() {
        let before = BootTime::now();
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let after = BootTime::now();
        let uptime_s: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        // The uptime is truncated to hundredths of a second.
        let uptime = Duration::from_secs_f64(uptime_s) + Duration::from_millis(10);
        assert!(before.0 <= uptime && uptime <= after.0 + Duration::from_millis(20), "{before:?} {uptime:?} {after:?}");
    }
}
