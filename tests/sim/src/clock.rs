//! The two clocks of a node: a wall clock, which may be wrong or may jump, and a monotonic clock.

use std::time::Duration;

use scheduler::time::Timestamp;

use crate::events::{MS, Micros};

/// The clocks of one node, as functions of the world's time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// The error of the wall clock, in microseconds.
    pub offset: i64,
    /// The drift of the monotonic clock, in parts per million; positive is fast. It is fixed for a run. The wall clock
    /// does not drift, as if it were synchronized.
    pub drift_ppm: i64,
}

impl Clock {
    /// Returns the monotonic time since the start of the run.
    #[must_use]
    pub fn mono(&self, now: Micros) -> Micros {
        now.saturating_add_signed(self.skew(now))
    }

    /// Returns the monotonic time as a `Duration`, which the leader's time rules take.
    #[must_use]
    pub fn mono_duration(&self, now: Micros) -> Duration {
        Duration::from_micros(self.mono(now))
    }

    /// Returns the wall-clock time. `epoch` is the true time at the start of the run, in microseconds.
    #[must_use]
    pub fn wall(&self, epoch: Micros, now: Micros) -> Timestamp {
        Timestamp::from_millis((epoch + now).saturating_add_signed(self.offset) / MS)
    }

    /// Returns the world time that passes while this node's monotonic clock advances by `length`.
    #[must_use]
    pub fn lasts(&self, length: Micros) -> Micros {
        length.saturating_add_signed(-self.skew(length))
    }

    fn skew(&self, length: Micros) -> i64 {
        (i128::from(length) * i128::from(self.drift_ppm) / 1_000_000) as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_clock_is_ahead_and_waits_less() {
        let fast = Clock { offset: -2_000_000, drift_ppm: 100_000 };
        assert_eq!(fast.mono(10_000_000), 11_000_000);
        assert_eq!(fast.lasts(10_000_000), 9_000_000);
        assert_eq!(fast.wall(1_000_000_000, 10_000_000).as_millis(), 1_008_000);
    }

    #[test]
    fn a_slow_clock_never_steps_back() {
        let slow = Clock { offset: 0, drift_ppm: -100_000 };
        assert!((0..5_000).map(|now| slow.mono(now)).is_sorted());
    }
}
