//! Per-client rate limits in bounded memory.
//!
//! A cell holds the theoretical arrival time of the generic cell rate algorithm (ITU-T I.371). Clients are not stored.
//! Two hashes map each client to two cells of a fixed table, and it is rejected only if both cells are over the limit.
//! So sharing one cell with a busy client does no harm. The hashes have random keys, so an attacker cannot choose whose
//! cells to share.
//!
//! Each request moves its client's arrival time one interval into the future. A request is rejected if that time would
//! be more than `burst_duration` ahead of now.

// The rate limit of each IP address.
pub mod address;

use std::hash::{BuildHasher, Hash, RandomState};
use std::num::NonZeroU32;
use std::time::Duration;

use parking_lot::Mutex;

/// A rate limit for each client.
pub struct RateLimit {
    interval_ns: u64,
    burst_duration: Duration,
    cells: Mutex<Box<[u64]>>,
    hashes: [RandomState; 2],
}

impl RateLimit {
    /// Returns a limit with this rate. A client may make the requests of one `burst_duration` at once. A cell takes 8
    /// bytes. There should be more cells than busy clients.
    pub fn new(per_second: NonZeroU32, burst_duration: Duration, cells: usize) -> RateLimit {
        RateLimit::with_period(Duration::from_secs(1), per_second, burst_duration, cells)
    }

    /// Works like [`new`](Self::new), for `count` calls in each `period`.
    pub fn with_period(period: Duration, count: NonZeroU32, burst_duration: Duration, cells: usize) -> RateLimit {
        RateLimit {
            interval_ns: period.as_nanos() as u64 / u64::from(count.get()),
            burst_duration,
            cells: Mutex::new(vec![0; cells].into()),
            hashes: [RandomState::new(), RandomState::new()],
        }
    }

    /// Counts a request. Over the limit, it counts nothing and returns the time until the next request is allowed.
    /// `now` is measured from any fixed start.
    pub fn try_acquire(&self, client: impl Hash, now: Duration) -> Result<(), Duration> {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let now = nanos(now);
        let hashes = self.hashes.each_ref().map(|hash| hash.hash_one(&client) as usize);
        let mut cells = self.cells.lock();
        let [first, second] = hashes.map(|hash| hash % cells.len());
        // The smaller value is more accurate, because other clients can only have increased a cell.
        let arrival = cells[first].min(cells[second]).max(now).saturating_add(self.interval_ns);
        let arrival_max = now.saturating_add(nanos(self.burst_duration));
        if arrival > arrival_max {
            return Err(Duration::from_nanos(arrival - arrival_max));
        }
        for cell in [first, second] {
            cells[cell] = cells[cell].max(arrival);
        }
        Ok(())
    }

    /// Undoes one successful [`try_acquire`](Self::try_acquire) of this client.
    pub fn undo_acquire(&self, client: impl Hash) {
        let hashes = self.hashes.each_ref().map(|hash| hash.hash_one(&client) as usize);
        let mut cells = self.cells.lock();
        let [first, second] = hashes.map(|hash| hash % cells.len());
        let arrival = cells[first].min(cells[second]);
        for cell in [first, second] {
            // Leave a larger value alone: another client that shares the cell has raised it.
            if cells[cell] == arrival {
                cells[cell] = arrival.saturating_sub(self.interval_ns);
            }
        }
    }
}
