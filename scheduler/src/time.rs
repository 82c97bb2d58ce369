//! Timestamps and durations, all in milliseconds. Nothing here reads a clock.

use std::fmt;

/// How far ahead a trigger may be due: ten years.
pub const SCHEDULING_HORIZON: Delay = Delay::from_days(3_653);

/// Milliseconds since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(u64);

/// A duration in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Delay(u64);

/// A reading of a node's monotonic clock, in milliseconds from any origin. It never jumps or stops, and is comparable
/// only with readings of the same clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uptime(u64);

/// A reading of both of a leader's clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The replicated time that the leader would stamp on an entry now. Due times refer to it. It may jump or stand
    /// still.
    pub time: Timestamp,
    /// The monotonic clock, which measures durations.
    pub uptime: Uptime,
}

impl Timestamp {
    pub const MIN: Timestamp = Timestamp(0);
    /// Later than any possible due time.
    pub const MAX: Timestamp = Timestamp(u64::MAX);

    pub const fn from_millis(ms: u64) -> Self {
        Timestamp(ms)
    }

    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Returns the next millisecond, saturating at [`Timestamp::MAX`].
    pub(crate) const fn next_millisecond(self) -> Self {
        self.after(Delay(1))
    }

    /// Adds a delay, saturating at [`Timestamp::MAX`].
    pub const fn after(self, delay: Delay) -> Self {
        Timestamp(self.0.saturating_add(delay.0))
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub const fn saturating_since(self, earlier: Timestamp) -> Delay {
        Delay(self.0.saturating_sub(earlier.0))
    }
}

impl Uptime {
    /// Later than every reading.
    pub const MAX: Uptime = Uptime(u64::MAX);

    pub const fn from_millis(ms: u64) -> Self {
        Uptime(ms)
    }

    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Adds a delay, saturating at [`Uptime::MAX`].
    pub const fn after(self, delay: Delay) -> Self {
        Uptime(self.0.saturating_add(delay.0))
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub const fn saturating_since(self, earlier: Uptime) -> Delay {
        Delay(self.0.saturating_sub(earlier.0))
    }
}

impl Delay {
    pub const ZERO: Delay = Delay(0);

    pub const fn from_millis(ms: u64) -> Self {
        Delay(ms)
    }

    pub const fn from_secs(seconds: u64) -> Self {
        Delay(seconds * 1_000)
    }

    /// Counts a day as 24 hours.
    pub const fn from_days(days: u64) -> Self {
        Delay(days * 86_400_000)
    }

    pub const fn as_millis(self) -> u64 {
        self.0
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

impl fmt::Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}
