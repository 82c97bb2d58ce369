//! Decides how much work an executor asks for in advance.
//!
//! Normally each finished delivery returns its credit at once, so fast handlers never wait for the network. Once work
//! has been released because it waited too long, the executor is *throttled*: it withholds credit, and asks only for as
//! much as its handlers can start soon. The partitions take turns at that credit, so none of them starves.
//!
//! *Released* work goes back to the server unstarted. Points in time are `Duration`s on the engine's clock.

use std::time::Duration;

use super::Settings;
use super::credit_window::CreditWindow;

/// Work that has waited this long for a handler is released.
pub(super) const HANDLER_WAIT_MAX: Duration = Duration::from_millis(250);
/// A throttled executor prefetches the work of this much time. It is well below [`HANDLER_WAIT_MAX`].
const PREFETCH_HORIZON: Duration = Duration::from_millis(100);
/// Throttling ends when a handler has been free for this long.
const IDLE_MAX: Duration = Duration::from_millis(250);

/// The throttle of one executor.
#[derive(Debug, Default)]
pub(super) struct PrefetchThrottle {
    is_throttled: bool,
    /// The moving average of the handlers' run times.
    average_run_time: Duration,
    handler_free_since: Option<Duration>,
    /// The partition whose turn is next.
    next_partition: u32,
    wake_at: Option<Duration>,
}

impl PrefetchThrottle {
    pub fn is_throttled(&self) -> bool {
        self.is_throttled
    }

    /// Starts throttling, because work had to be released.
    pub fn throttle(&mut self) {
        self.is_throttled = true;
        self.handler_free_since = None;
        // Handlers that are stuck report no run time, so the average may be far too low.
        self.average_run_time = self.average_run_time.max(HANDLER_WAIT_MAX);
    }

    pub fn record_run_time(&mut self, run_time: Duration) {
        self.average_run_time = (self.average_run_time - self.average_run_time / 8).saturating_add(run_time / 8);
    }

    /// Stops the timers while the executor wants no work at all.
    pub fn clear_timers(&mut self) {
        self.handler_free_since = None;
        self.wake_at = None;
    }

    /// Grants credit while throttled, or ends the throttling. `handler_demand` counts running and waiting work, and
    /// `windows` is sorted by partition id. Returns how much further credit may be lent to busy streams.
    pub fn distribute_credit(
        &mut self,
        now: Duration,
        handler_demand: usize,
        settings: &Settings,
        windows: &mut [(u32, &mut CreditWindow)],
    ) -> usize {
        // Each handler needs its current job, and those that it can start within the horizon.
        let jobs_per_handler = usize::try_from(PREFETCH_HORIZON.as_micros() / self.average_run_time.as_micros().max(1))
            .unwrap_or(usize::MAX);
        let target = settings.concurrency.saturating_mul(jobs_per_handler.saturating_add(1));
        self.handler_free_since =
            (handler_demand < settings.concurrency).then(|| self.handler_free_since.unwrap_or(now));
        let throttle_ends_at = self.handler_free_since.map(|since| since.saturating_add(IDLE_MAX));
        if jobs_per_handler > 0 && target >= settings.max_in_flight as usize
            || throttle_ends_at.is_some_and(|at| at <= now)
        {
            self.is_throttled = false;
            self.clear_timers();
            return usize::MAX;
        }
        // Unused credit will still bring deliveries, unless it has been unused for so long that its partition has no
        // work. Such a window is idle.
        let active_windows = windows.iter().filter(|(_, window)| !window.is_idle(now));
        let expected_deliveries: usize = active_windows.map(|(_, window)| window.unused_credit() as usize).sum();
        let mut budget = target.saturating_sub(handler_demand + expected_deliveries);
        let mut index = windows.partition_point(|(partition, _)| *partition < self.next_partition);
        let mut skipped = 0;
        while budget > 0 && skipped < windows.len() {
            let (partition, window) = &mut windows[index % windows.len()];
            index += 1;
            if window.withheld_credit() == 0 || window.is_idle(now) {
                skipped += 1;
                continue;
            }
            window.grant(now, 1);
            self.next_partition = partition.wrapping_add(1);
            budget -= 1;
            skipped = 0;
        }
        let window_idle_times = windows.iter().filter_map(|(_, window)| window.idle_at()).filter(|at| *at > now);
        self.wake_at = window_idle_times.chain(throttle_ends_at).min();
        budget
    }

    pub fn wake_at(&self) -> Option<Duration> {
        self.wake_at
    }
}
