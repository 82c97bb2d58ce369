//! Limits the bandwidth of the snapshots that a node sends to new replicas.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A rate that concurrent transfers share. Unused time is not saved up, so there are no bursts.
#[derive(Debug)]
pub(crate) struct BandwidthLimiter {
    bytes_per_second: u64,
    /// The earliest time at which more bytes may be sent.
    next_send_at: Mutex<Instant>,
}

impl BandwidthLimiter {
    /// Returns `None` for a rate of 0, which means no limit.
    pub(crate) fn new(bytes_per_second: u64) -> Option<BandwidthLimiter> {
        (bytes_per_second > 0).then(|| BandwidthLimiter { bytes_per_second, next_send_at: Mutex::new(Instant::now()) })
    }

    /// Waits until `bytes` may be sent.
    pub(super) async fn wait_to_send(&self, bytes: u64) {
        tokio::time::sleep_until(self.reserve(bytes, Instant::now()).into()).await;
    }

    fn reserve(&self, bytes: u64, now: Instant) -> Instant {
        let mut free_at = self.next_send_at.lock();
        let start = now.max(*free_at);
        *free_at = start + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_spaced_by_their_size_and_idle_time_is_not_saved() {
        let pacer = BandwidthLimiter::new(1_000).unwrap();
        let begun = Instant::now();
        let at = |ms| begun + Duration::from_millis(ms);
        for (now, bytes, start) in
            [(0, 500, 0), (0, 250, 500), (600, 1_000, 750), (9_000, 500, 9_000), (9_000, 1, 9_500)]
        {
            assert_eq!(pacer.reserve(bytes, at(now)), at(start), "{bytes} bytes at {now} ms");
        }
    }
}
