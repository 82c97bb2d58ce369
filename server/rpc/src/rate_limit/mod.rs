//! How often one client may ask, in bounded memory.
//!
//! A cell is the moment up to which what was asked for is paid off (the theoretical arrival time of the generic cell rate algorithm,
//! ITU-T I.371). Clients are not kept: each has two cells of a fixed table, by two hashes with keys of this process, and is
//! refused when both say so. So one that shares a cell with somebody busy is not refused for that, and nobody can choose whose cells to share.

pub mod address;

use std::hash::{BuildHasher, Hash, RandomState};
use std::num::NonZeroU32;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// See the module.
pub struct Limit {
    between_ns: u64,
    burst: Duration,
    cells: Mutex<Box<[u64]>>,
    hashes: [RandomState; 2],
}

impl Limit {
    /// So many in a second, and `burst` worth of them at once. A cell takes 8 bytes; there should be more than busy clients.
    pub fn new(per_second: NonZeroU32, burst: Duration, cells: usize) -> Limit {
        Limit::per(Duration::from_secs(1), per_second, burst, cells)
    }

    /// As [`new`](Self::new), for `count` calls in each `period`.
    pub(crate) fn per(period: Duration, count: NonZeroU32, burst: Duration, cells: usize) -> Limit {
        Limit {
            between_ns: period.as_nanos() as u64 / u64::from(count.get()),
            burst,
            cells: Mutex::new(vec![0; cells].into()),
            hashes: [RandomState::new(), RandomState::new()],
        }
    }

    /// Counts one, `now` after a moment that is always the same; or says how long it takes until one more is fine, and counts nothing.
    ///
    /// # Errors
    ///
    /// How long.
    pub fn take(&self, client: impl Hash, now: Duration) -> Result<(), Duration> {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let now = nanos(now);
        let hashes = self.hashes.each_ref().map(|hash| hash.hash_one(&client) as usize);
        let mut cells = self.cells.lock().unwrap_or_else(PoisonError::into_inner);
        let [one, other] = hashes.map(|hash| hash % cells.len());
        // The smaller one is nearer to the truth: others can only have added to it.
        let paid_off = cells[one].min(cells[other]).max(now).saturating_add(self.between_ns);
        let latest = now.saturating_add(nanos(self.burst));
        if paid_off > latest {
            return Err(Duration::from_nanos(paid_off - latest));
        }
        for cell in [one, other] {
            cells[cell] = cells[cell].max(paid_off);
        }
        Ok(())
    }

    /// Undoes one successful [`take`](Self::take) of this client.
    pub(crate) fn give_back(&self, client: impl Hash) {
        let hashes = self.hashes.each_ref().map(|hash| hash.hash_one(&client) as usize);
        let mut cells = self.cells.lock().unwrap_or_else(PoisonError::into_inner);
        let [one, other] = hashes.map(|hash| hash % cells.len());
        let paid_off = cells[one].min(cells[other]);
        for cell in [one, other] {
            // A larger value belongs to another client.
            if cells[cell] == paid_off {
                cells[cell] = paid_off.saturating_sub(self.between_ns);
            }
        }
    }
}
