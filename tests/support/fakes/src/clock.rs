//! The clock with which the fakes timestamp what they accept. It shows the machine's time, or runs ahead of it to match
//! a cluster on a virtual clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use jiff::{SignedDuration, Timestamp};

/// A clock with an adjustable offset of at most 292 years. Clones share the offset.
///
/// The message providers of one [`Fakes`](crate::Fakes) share a clock, and Toss Payments has its own. Signatures and
/// tokens are checked against the machine's time, because callers create them with it.
#[derive(Clone, Debug, Default)]
pub struct Clock(Arc<AtomicI64>);

impl Clock {
    /// Returns the current time.
    pub fn now(&self) -> Timestamp {
        let now = Timestamp::now();
        now.checked_add(SignedDuration::from_nanos(self.0.load(Ordering::Relaxed))).unwrap_or(now)
    }

    /// Sets the time. The clock keeps running from there.
    pub fn set(&self, to: Timestamp) {
        // The offset is exact to the nanosecond. If it were rounded down, the first timestamps would be before `to`.
        let ahead = to.duration_since(Timestamp::now()).as_nanos();
        self.0.store(i64::try_from(ahead).unwrap_or(i64::MAX), Ordering::Relaxed);
    }

    /// Moves the clock forward.
    pub fn advance(&self, by: SignedDuration) {
        self.set(self.now().checked_add(by).unwrap_or(Timestamp::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_keeps_running_after_it_is_set() {
        let (clock, there) = (Clock::default(), "2027-02-14T00:00:00+09:00".parse().expect("a moment"));
        let other = clock.clone();
        clock.set(there);
        assert!(other.now() >= there);
        assert!(other.now().duration_since(there) < SignedDuration::from_mins(10));
    }
}
