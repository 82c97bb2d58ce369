//! Counts what one namespace uses of a node.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::turns::ReadQueue;

/// Usage is recorded in periods of this length.
pub const PERIOD: Duration = Duration::from_secs(2);
/// The number of ended periods that an account keeps.
const PERIODS_PER_MINUTE: usize = 60 / PERIOD.as_secs() as usize;

/// A kind of use. Times are counted in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    Calls,
    Commands,
    WrittenBytes,
    ReadTime,
    /// Time spent waiting for a turn. Each wait is added separately, because the account also keeps the longest.
    WaitTime,
    /// Requests that a shared pool had no room for.
    Rejections,
}

/// The usage of a namespace in a span of time. Nodes exchange it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct UsageSummary {
    #[prost(uint64, tag = "1")]
    pub calls: u64,
    #[prost(uint64, tag = "2")]
    pub commands: u64,
    #[prost(uint64, tag = "3")]
    pub written_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub read_micros: u64,
    #[prost(uint64, tag = "5")]
    pub wait_micros: u64,
    #[prost(uint64, tag = "6")]
    pub rejections: u64,
    #[prost(uint64, tag = "7")]
    pub longest_wait_micros: u64,
}

impl UsageSummary {
    /// Adds the usage of another node, namespace or span of time.
    pub fn add(&mut self, other: &UsageSummary) {
        self.calls += other.calls;
        self.commands += other.commands;
        self.written_bytes += other.written_bytes;
        self.read_micros += other.read_micros;
        self.wait_micros += other.wait_micros;
        self.rejections += other.rejections;
        self.longest_wait_micros = self.longest_wait_micros.max(other.longest_wait_micros);
    }

    pub fn is_idle(&self) -> bool {
        *self == UsageSummary::default()
    }

    /// Returns a rough estimate of the processor time, by which namespaces are ranked. It leaves out waits, which would
    /// blame the victims of an overload.
    pub fn load(&self) -> Duration {
        const MICROS_PER_CALL_OR_COMMAND: u64 = 20;
        const BYTES_PER_MICRO: u64 = 50;
        let handling_micros = (self.calls + self.commands) * MICROS_PER_CALL_OR_COMMAND;
        Duration::from_micros(handling_micros + self.written_bytes / BYTES_PER_MICRO + self.read_micros)
    }
}

/// The totals of one namespace on this node.
#[derive(Debug, Default)]
pub struct Account {
    totals: [AtomicU64; 6],
    /// The longest wait of the current period.
    longest_wait_micros: AtomicU64,
    /// The number of the first period in which the namespace no longer counts as a user of this node.
    pub(super) in_use_until: AtomicU64,
    ended_periods: Mutex<EndedPeriods>,
    pub(super) read_queue: ReadQueue,
}

#[derive(Debug, Default)]
struct EndedPeriods {
    /// The sum of all periods since the account was opened.
    sum: UsageSummary,
    newest_first: VecDeque<UsageSummary>,
}

impl Account {
    pub fn add(&self, usage: Usage, amount: u64) {
        self.totals[usage as usize].fetch_add(amount, Ordering::Relaxed);
    }

    pub fn add_time(&self, usage: Usage, time: Duration) {
        self.add(usage, time.as_micros().try_into().unwrap_or(u64::MAX));
        if usage == Usage::WaitTime {
            self.record_longest_wait(time);
        }
    }

    /// Records how long a call has waited for all its turns together. It adds no time.
    pub fn record_longest_wait(&self, time: Duration) {
        self.longest_wait_micros.fetch_max(time.as_micros().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub fn total(&self, usage: Usage) -> u64 {
        self.totals[usage as usize].load(Ordering::Relaxed)
    }

    pub(super) fn is_in_use(&self, period: u64) -> bool {
        period < self.in_use_until.load(Ordering::Relaxed)
    }

    /// Returns the usage of the current period and of the minute before it.
    pub(super) fn last_minute(&self) -> UsageSummary {
        let ended = self.ended_periods.lock();
        let mut usage = self.usage_beyond(&ended.sum, self.longest_wait_micros.load(Ordering::Relaxed));
        ended.newest_first.iter().for_each(|period| usage.add(period));
        usage
    }

    /// Returns the newest `count` ended periods, without the idle ones.
    pub(super) fn recent_periods(&self, count: usize) -> Vec<UsageSummary> {
        let ended = self.ended_periods.lock();
        ended.newest_first.iter().take(count).copied().filter(|period| !period.is_idle()).collect()
    }

    /// Returns the load since the account was opened.
    pub(super) fn total_load(&self) -> Duration {
        self.usage_beyond(&UsageSummary::default(), 0).load()
    }

    /// Ends the current period, and returns its usage.
    pub(super) fn end_period(&self) -> UsageSummary {
        let mut ended = self.ended_periods.lock();
        let period = self.usage_beyond(&ended.sum, self.longest_wait_micros.swap(0, Ordering::Relaxed));
        ended.sum.add(&period);
        ended.newest_first.truncate(PERIODS_PER_MINUTE - 1);
        ended.newest_first.push_front(period);
        period
    }

    fn usage_beyond(&self, earlier: &UsageSummary, longest_wait_micros: u64) -> UsageSummary {
        UsageSummary {
            calls: self.total(Usage::Calls) - earlier.calls,
            commands: self.total(Usage::Commands) - earlier.commands,
            written_bytes: self.total(Usage::WrittenBytes) - earlier.written_bytes,
            read_micros: self.total(Usage::ReadTime) - earlier.read_micros,
            wait_micros: self.total(Usage::WaitTime) - earlier.wait_micros,
            rejections: self.total(Usage::Rejections) - earlier.rejections,
            longest_wait_micros,
        }
    }
}
