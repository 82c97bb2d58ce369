//! A histogram of dispatch lateness, fine enough to give percentiles for any period.

use std::time::Duration;

use scheduler::dispatcher::Delivery;
use scheduler::time::Timestamp;

/// The inclusive upper bounds of the buckets, in milliseconds, up to ten minutes. One more bucket counts everything
/// later.
pub const BUCKET_BOUNDS_MS: [u32; 60] = [
    0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 14, 16, 18, 20, 25, 30, 35, 40, 45, 50, 60, 70, 80, 90, 100, 120, 140, 160,
    180, 200, 250, 300, 350, 400, 450, 500, 600, 700, 800, 900, 1_000, 1_250, 1_500, 2_000, 2_500, 3_000, 4_000, 5_000,
    6_000, 8_000, 10_000, 15_000, 20_000, 30_000, 60_000, 120_000, 300_000, 600_000,
];

/// The number of deliveries in each bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatenessHistogram([u64; BUCKET_BOUNDS_MS.len() + 1]);

impl Default for LatenessHistogram {
    fn default() -> Self {
        LatenessHistogram([0; BUCKET_BOUNDS_MS.len() + 1])
    }
}

impl LatenessHistogram {
    /// Counts triggers that were dispatched at `now`. Only first attempts count, because retries are late on purpose.
    /// An attempt that was taken back from an executor and is delivered again does not count twice.
    pub fn add(&mut self, now: Timestamp, deliveries: &[Delivery]) {
        for delivery in
            deliveries.iter().filter(|delivery| is_first_attempt(delivery) && delivery.previous_delivery_time.is_none())
        {
            let late_ms = now.saturating_since(delivery.row.position.due).as_millis();
            self.0[bucket(late_ms)] += 1;
        }
    }

    /// Returns one count for each of [`BUCKET_BOUNDS_MS`], and one for everything later.
    pub fn counts(&self) -> &[u64] {
        &self.0
    }
}

/// Returns whether this is the trigger's first attempt.
pub fn is_first_attempt(delivery: &Delivery) -> bool {
    !delivery.lane.class().is_retry() && delivery.row.attempt <= 1
}

fn bucket(late_ms: u64) -> usize {
    BUCKET_BOUNDS_MS.partition_point(|bound| u64::from(*bound) < late_ms)
}

/// Returns how long `now` is after `due`, or zero if it is earlier.
pub fn lateness(now: Timestamp, due: Timestamp) -> Duration {
    Duration::from_millis(now.saturating_since(due).as_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        assert!(BUCKET_BOUNDS_MS.is_sorted_by(|a, b| a < b));
        for (at, bound) in BUCKET_BOUNDS_MS.iter().enumerate() {
            assert_eq!(bucket(u64::from(*bound)), at);
            assert_eq!(bucket(u64::from(*bound) + 1), at + 1);
        }
        assert_eq!(bucket(u64::MAX), BUCKET_BOUNDS_MS.len());
    }
}
