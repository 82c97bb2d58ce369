//! A histogram that records microseconds and reports percentiles in milliseconds.

use std::time::Instant;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

/// A histogram of durations from 1 µs to an hour, with three significant digits.
#[derive(Clone, Debug)]
pub struct Times(Histogram<u64>);

const MAX_US: u64 = 3_600_000_000;

impl Default for Times {
    fn default() -> Self {
        Self(Histogram::new_with_bounds(1, MAX_US, 3).unwrap_or_else(|error| unreachable!("constant bounds: {error}")))
    }
}

impl Times {
    /// Records a duration, clamped to the histogram's range.
    pub fn add_us(&mut self, us: i64) {
        self.0.saturating_record(u64::try_from(us).unwrap_or(0).clamp(1, MAX_US));
    }

    /// Records the time since `start`.
    pub fn add_since(&mut self, start: Instant) {
        self.add_us(i64::try_from(start.elapsed().as_micros()).unwrap_or(i64::MAX));
    }

    /// Adds all values of another histogram.
    pub fn merge(&mut self, other: &Self) {
        // Both have the same bounds, so nothing can be out of range.
        self.0 += &other.0;
    }

    /// Returns the values that were added after `before`, which is an earlier copy of this histogram.
    #[must_use]
    pub fn since(&self, before: &Self) -> Self {
        let mut since = self.clone();
        // Every value of `before` is in this histogram too, so no count becomes negative.
        since.0 -= &before.0;
        since
    }

    /// Returns the number of values.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.0.len()
    }

    /// Returns the percentiles for a report, or zeros if there are no values.
    #[must_use]
    pub fn percentiles(&self) -> Percentiles {
        #[expect(clippy::cast_precision_loss, reason = "an hour in microseconds fits the mantissa")]
        let ms = |us: u64| (us as f64) / 1_000.0;
        if self.0.is_empty() {
            return Percentiles::default();
        }
        Percentiles {
            p50: ms(self.0.value_at_quantile(0.5)),
            p95: ms(self.0.value_at_quantile(0.95)),
            p99: ms(self.0.value_at_quantile(0.99)),
            p999: ms(self.0.value_at_quantile(0.999)),
            max: ms(self.0.max()),
        }
    }
}

/// Percentiles in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Percentiles {
    pub p50: f64,
    pub p95: f64,
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    pub max: f64,
}

impl std::fmt::Display for Percentiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "p50 {:.2}  p95 {:.2}  p99 {:.2}  p99.9 {:.2}  max {:.2} ms",
            self.p50, self.p95, self.p99, self.p999, self.max
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_returns_only_the_newer_values() {
        let mut times = Times::default();
        (0..100).for_each(|_| times.add_us(1_000));
        let before = times.clone();
        (0..100).for_each(|_| times.add_us(50_000));
        let since = times.since(&before);
        assert_eq!(since.len(), 100);
        assert!((49.0..51.0).contains(&since.percentiles().p50), "{}", since.percentiles());
    }
}
