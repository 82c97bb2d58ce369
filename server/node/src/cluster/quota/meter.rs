//! The quota arithmetic of one namespace on one node. Times are monotonic.

use std::time::Duration;

use crate::error::ExceededQuota;

/// How often a node reports its admitted triggers to the other nodes.
pub(super) const USAGE_REPORT_INTERVAL: Duration = Duration::from_millis(800);
/// The number of report periods over which the rate is measured.
const PERIODS: usize = 5;

#[derive(Default)]
pub(super) struct QuotaMeter {
    /// The triggers of calls that are in flight, or that wait for the counts of the other nodes.
    reserved_triggers: u64,
    /// The rate of the token bucket. A change of rate refills the bucket, so an excess under the old rate is forgotten.
    rate: u32,
    /// One token admits one trigger. The bucket holds at most those of one second, and is negative after an excess.
    tokens: f64,
    filled_at: Duration,
    /// The tokens taken on this node since the last report.
    unreported_tokens: u64,
    /// The tokens taken on all nodes in the current period.
    current_period_tokens: u64,
    earlier_period_tokens: [u64; PERIODS],
}

impl QuotaMeter {
    /// Returns the triggers that calls on this node have reserved.
    pub fn reserved_triggers(&self) -> u64 {
        self.reserved_triggers
    }

    /// Counts the triggers of a call as reserved until [`Self::release_reservation`], because they are not stored yet.
    pub fn reserve(&mut self, count: u64) {
        self.reserved_triggers += count;
    }

    /// Takes the tokens for `count` triggers. A rate of 0 is unlimited.
    pub fn take_tokens(&mut self, rate: u32, count: u64, now: Duration) -> Result<(), ExceededQuota> {
        if rate == 0 {
            return Ok(());
        }
        self.refill(rate, now);
        // One token admits a call of any size. Otherwise a call that is larger than the rate would never pass.
        if self.tokens < 1.0 {
            let rate = f64::from(self.rate);
            let retry_after = Duration::from_millis(((1.0 - self.tokens) * 1_000.0 / rate).ceil() as u64);
            let used = (rate - self.tokens).ceil() as u64;
            return Err(ExceededQuota::Rate { limit: self.rate.into(), used, retry_after });
        }
        self.spend(count);
        self.unreported_tokens += count;
        Ok(())
    }

    /// Releases the reservation of a finished call.
    pub fn release_reservation(&mut self, count: u64) {
        self.reserved_triggers -= count;
    }

    /// Records that another node admitted `count` triggers under this rate.
    pub fn record_remote_use(&mut self, rate: u32, count: u64, now: Duration) {
        self.refill(rate, now);
        self.spend(count);
    }

    /// Ends a report period. Returns the rate limit, and the tokens that this node took in the period.
    pub fn end_report_period(&mut self) -> (u32, u64) {
        self.earlier_period_tokens.rotate_right(1);
        self.earlier_period_tokens[0] = std::mem::take(&mut self.current_period_tokens);
        (self.rate, std::mem::take(&mut self.unreported_tokens))
    }

    /// Returns the average rate of all nodes over the last periods.
    pub fn measured_schedules_per_second(&self) -> u32 {
        let seconds = USAGE_REPORT_INTERVAL.as_secs_f64() * PERIODS as f64;
        (self.earlier_period_tokens.iter().sum::<u64>() as f64 / seconds).ceil() as u32
    }

    fn refill(&mut self, rate: u32, now: Duration) {
        let capacity = f64::from(rate);
        let filled = self.tokens + capacity * now.saturating_sub(self.filled_at).as_secs_f64();
        self.tokens = if rate == self.rate { filled.min(capacity) } else { capacity };
        self.rate = rate;
        self.filled_at = now.max(self.filled_at);
    }

    fn spend(&mut self, count: u64) {
        self.tokens -= count as f64;
        self.current_period_tokens = self.current_period_tokens.saturating_add(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if reports are ignored or an excess is forgotten: three nodes would admit up to three times the rate.
    #[test]
    fn three_busy_nodes_keep_the_rate_on_average() {
        let mut nodes: [QuotaMeter; 3] = Default::default();
        let mut admitted = 0;
        for ms in 0..100_000 {
            let now = Duration::from_millis(ms);
            for node in 0..3 {
                admitted += u32::from(nodes[node].take_tokens(100, 1, now).is_ok());
                if (ms + 250 * node as u64).is_multiple_of(800) {
                    let (rate, count) = nodes[node].end_report_period();
                    [1, 2].into_iter().for_each(|other| nodes[(node + other) % 3].record_remote_use(rate, count, now));
                }
            }
        }
        assert!((9_900..=10_400).contains(&admitted), "{admitted} in 100 s");
    }

    #[test]
    fn a_large_call_passes_and_is_paid_off_until_the_rate_changes() {
        let mut meter = QuotaMeter::default();
        assert_eq!(meter.take_tokens(10, 1_000, Duration::ZERO), Ok(()));
        let exceeded = ExceededQuota::Rate { limit: 10, used: 990, retry_after: Duration::from_millis(98_100) };
        assert_eq!(meter.take_tokens(10, 1, Duration::from_secs(1)), Err(exceeded));
        assert_eq!(meter.take_tokens(5, 1, Duration::from_secs(1)), Ok(()));
    }
}
