//! Controls the cluster's clock, so that a run can reach a midnight without waiting for one.
//!
//! A gift must be reserved at least ten minutes ahead. Waiting for that would make every run longer, and a virtual
//! clock cannot measure durations. So the "midnight" is a minute shortly before the run starts, and the nodes start
//! twelve hours before it. When all gifts are reserved, all nodes advance by the same amount to shortly before that
//! midnight. Their clocks always run at normal speed.
//!
//! At midnight they are only minutes behind the machine, whatever the time of day. That matters because providers,
//! executors and a restore use the machine's clock.

use std::time::Duration;

use anyhow::Context;
use harness::clock;
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// The time from the start of the cluster's clock to midnight.
const NOON_TO_MIDNIGHT_MS: i64 = 12 * 3_600_000;
/// The time after which nodes settle a sent gift. They stay this far behind the machine, so that a run can skip it.
const SETTLE_DELAY_MS: i64 = 2 * MINUTE_MS;
const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 3_600_000;

/// The clock of a cluster that this program has started.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The midnight at which the gifts are due, in the cluster's time.
    midnight_ms: i64,
    /// How far the nodes are behind the machine.
    behind_ms: i64,
}

impl Clock {
    /// Creates the clock for nodes that start now.
    #[must_use]
    pub fn now() -> Self {
        Self::at(clock::now_ms())
    }

    /// Creates the clock for nodes that start now, and whose time continues at `cluster_ms`.
    #[must_use]
    pub fn resume(midnight_ms: i64, cluster_ms: i64) -> Self {
        Self { midnight_ms, behind_ms: clock::now_ms() - cluster_ms }
    }

    fn at(now_ms: i64) -> Self {
        let midnight_ms = now_ms - now_ms.rem_euclid(MINUTE_MS) - SETTLE_DELAY_MS;
        Self { midnight_ms, behind_ms: now_ms - (midnight_ms - NOON_TO_MIDNIGHT_MS) }
    }

    /// Returns the value of the nodes' `clock.behind` setting.
    #[must_use]
    pub fn setting(&self) -> String {
        format!("\"{}ms\"", self.behind_ms)
    }

    /// Returns the midnight as a local date and time in Korea, such as `2027-02-14T10:00`.
    pub fn date(&self) -> anyhow::Result<String> {
        date(self.midnight_ms)
    }

    /// Returns the time one day after [`Self::date`].
    pub fn date_after(&self) -> anyhow::Result<String> {
        date(self.midnight_ms + DAY_MS)
    }

    /// Returns the midnight in the cluster's time.
    #[must_use]
    pub fn midnight_ms(&self) -> i64 {
        self.midnight_ms
    }

    /// Returns the step by which the nodes must now advance, so that their midnight falls on `moment_ms` of the
    /// machine's clock.
    pub fn step_to(&mut self, moment_ms: i64) -> anyhow::Result<Duration> {
        let left_ms = moment_ms - self.midnight_ms;
        let step = Duration::from_millis(u64::try_from(self.behind_ms - left_ms).context("midnight is over")?);
        self.behind_ms = left_ms;
        Ok(step)
    }

    /// Returns the step that skips the delay of settling.
    pub fn skip_settle_delay(&mut self) -> anyhow::Result<Duration> {
        self.step_to(self.midnight_ms + self.behind_ms - SETTLE_DELAY_MS)
    }

    /// Returns the step to the time at which the first gift of midnight is settled, unless that has passed.
    pub fn skip_to_first_settling(&mut self) -> Option<Duration> {
        self.step_to(clock::now_ms() - SETTLE_DELAY_MS).ok()
    }

    /// Returns the cluster's time since midnight.
    #[must_use]
    pub fn since_midnight(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.cluster_ms() - self.midnight_ms).unwrap_or_default())
    }

    /// Records that the nodes now run on the machine's clock. The midnight moves with them, so that the time since then
    /// does not include the jump.
    pub fn catch_up(&mut self) {
        *self = Self { midnight_ms: self.midnight_ms + self.behind_ms, behind_ms: 0 };
    }

    /// Returns how far the nodes are behind the machine.
    #[must_use]
    pub fn behind_ms(&self) -> i64 {
        self.behind_ms
    }

    /// Returns the cluster's current time.
    #[must_use]
    pub fn cluster_ms(&self) -> i64 {
        clock::now_ms() - self.behind_ms
    }
}

fn date(midnight_ms: i64) -> anyhow::Result<String> {
    let midnight = Timestamp::from_millisecond(midnight_ms)?;
    Ok(midnight.to_zoned(TimeZone::get("Asia/Seoul")?).strftime("%Y-%m-%dT%H:%M").to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the local time is not Korea's, or less than half a day is left for reserving.
    #[test]
    fn the_nodes_start_half_a_day_before_a_recent_minute() {
        // 2027-02-14T10:00:00+09:00.
        let minute_ms = 1_802_566_800_000;
        let clock = Clock::at(minute_ms + 127_000);
        assert_eq!(clock.midnight_ms(), minute_ms);
        assert_eq!([clock.date().unwrap(), clock.date_after().unwrap()], ["2027-02-14T10:00", "2027-02-15T10:00"]);
        assert_eq!(clock.setting(), format!("\"{}ms\"", 12 * 3_600_000 + 127_000));
    }
}
