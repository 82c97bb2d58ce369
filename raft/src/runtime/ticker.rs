//! Aligns the timers of a node, so that it wakes once for all of them. Wakeups are most of an idle cluster's cost.
//!
//! The node's periodic tasks wait for multiples of their intervals.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::Instant;

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The tick schedule of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticker {
    phase: Duration,
}

impl Ticker {
    /// Gives each node its own phase, because followers in one process that detect a dead leader at the same time would
    /// split the vote.
    pub(crate) fn new(heartbeat: Duration, node: u64) -> Self {
        // Multiples of the golden ratio keep the phases of a few nodes well apart.
        let phase_fraction = (node as f64 * 0.618_033_988_749_895).fract();
        Ticker { phase: heartbeat.mul_f64(phase_fraction) }
    }

    /// Waits for the next multiple of `period`. Returns how late this task woke up.
    pub(crate) async fn wait_for_tick(self, period: Duration) -> Duration {
        let after = Instant::now() + Duration::from_nanos(1);
        let due = after + self.until_tick(period, after - *ORIGIN);
        tokio::time::sleep_until(due).await;
        due.elapsed()
    }

    /// Returns the time from `since_origin` to the first tick at or after it.
    fn until_tick(self, period: Duration, since_origin: Duration) -> Duration {
        let period = period.as_nanos();
        let since_tick = (since_origin.as_nanos() + period - self.phase.as_nanos() % period) % period;
        Duration::from_nanos(u64::try_from((period - since_tick) % period).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Fails if `until_tick` rounds down or ignores the phase.
    #[test]
    fn a_wait_ends_at_a_tick_of_the_node() {
        let ticker = Ticker { phase: 20 * MS };
        for (since, wait) in [(0, 20), (19, 1), (20, 0), (21, 49), (70, 0), (71, 49), (1_000_001, 19)] {
            assert_eq!(ticker.until_tick(50 * MS, since * MS), wait * MS, "{since} ms");
        }
    }

    #[test]
    fn nodes_of_one_process_tick_apart() {
        for (a, b) in [(1, 2), (2, 3), (1, 3), (3, 4), (1, 4), (4, 5)] {
            let phase = |node| Ticker::new(100 * MS, node).phase;
            let apart = phase(a).abs_diff(phase(b));
            assert!(apart.min(100 * MS - apart) > 10 * MS, "{a} and {b}: {apart:?}");
        }
    }
}
