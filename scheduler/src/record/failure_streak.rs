//! Decides whether a trigger keeps failing, and must be reported.
//!
//! A RESTART or a debounce round replaces a trigger that waits for a retry. If that happens every minute, no single
//! trigger fails often enough to be reported. So the successor inherits the failures, and counts on from them.

use super::Trigger;

/// The number of failed attempts from which a trigger is reported. With the default backoff, they take two minutes, so
/// the failover of a handler's database causes no report.
pub const FAILURES_BEFORE_REPORT: u32 = 8;
/// Each successor starts with the shortest backoff, so a streak must also last as long as those failures do.
const STREAK_MS_BEFORE_REPORT: u64 = 120_000;
const ERROR_BYTES_MAX: usize = 512;

/// The failed attempts of triggers that have replaced each other, without a success. Since feature level 8.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailureStreak {
    #[prost(uint32, tag = "1")]
    pub count: u32,
    /// When the first of the triggers fired.
    #[prost(uint64, tag = "2")]
    pub first_fired_ms: u64,
    #[prost(uint64, tag = "3")]
    pub latest_failure_ms: u64,
    /// The beginning of that failure's error.
    #[prost(string, tag = "4")]
    pub latest_error: String,
}

impl FailureStreak {
    fn is_long(&self) -> bool {
        let lasted_ms = self.latest_failure_ms.saturating_sub(self.first_fired_ms);
        self.count >= FAILURES_BEFORE_REPORT && lasted_ms >= STREAK_MS_BEFORE_REPORT
    }
}

impl Trigger {
    /// Returns whether it has failed so often that it is reported until it ends or becomes a dead letter.
    pub fn keeps_failing(&self) -> bool {
        let own_failures = self.attempt_history.as_ref().map_or(0, |history| history.failed_attempts);
        if own_failures >= FAILURES_BEFORE_REPORT {
            return true;
        }
        self.inherited_failures.is_some() && self.failure_streak().is_some_and(|streak| streak.is_long())
    }

    /// Returns its inherited failures together with its own, or `None` if there are neither.
    pub(crate) fn failure_streak(&self) -> Option<Box<FailureStreak>> {
        let Some(own) = self.attempt_history.as_ref().filter(|history| history.failed_attempts > 0) else {
            return self.inherited_failures.clone();
        };
        let inherited = self.inherited_failures.as_deref();
        Some(Box::new(FailureStreak {
            count: inherited.map_or(0, |streak| streak.count).saturating_add(own.failed_attempts),
            first_fired_ms: inherited.map_or(own.fired_time, |streak| streak.first_fired_ms),
            latest_failure_ms: own.failure_recorded_ms,
            latest_error: own.error[..own.error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned(),
        }))
    }
}
