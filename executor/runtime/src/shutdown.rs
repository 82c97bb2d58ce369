//! Decides how long a shutdown may take. It waits for the running handlers, and then for the *results*: the server's
//! responses to their reported outcomes. The optional *timeout* is the executor's drain timeout, after which the
//! handlers are interrupted.

use std::time::Duration;

use tokio::time::Instant;

/// Without a timeout, the minimum time before a shutdown interrupts the handlers. A handler that has no time limit may
/// hang, and would otherwise keep its job and its process forever.
const INTERRUPT_AFTER_MIN: Duration = Duration::from_secs(3_600);
/// Without a timeout, the minimum time that a shutdown waits for the results of its reports.
const WAIT_MIN: Duration = Duration::from_secs(30);
/// Without a timeout, the minimum time that a shutdown waits for results after the last handler has ended.
const LAST_REPORT_WAIT: Duration = Duration::from_secs(5);

/// With a timeout, the minimum time that a shutdown waits after the last handler has ended. It outlasts an election.
const LAST_REPORT_WAIT_WITH_TIMEOUT: Duration = Duration::from_secs(3);

/// The deadlines of a shutdown that has begun: when to interrupt the handlers, and when to stop waiting for results.
#[derive(Debug)]
pub(crate) struct ShutdownDeadlines {
    began_at: Instant,
    timeout: Option<Duration>,
    /// The time at which the handlers are interrupted if there is no timeout.
    default_interrupt_at: Instant,
    has_interrupted: bool,
    idle_since: Option<Instant>,
}

impl ShutdownDeadlines {
    /// Begins a shutdown. Without a timeout, it interrupts no handler before `last_expected_end`, the time by which the
    /// running ones reach their time limits.
    pub fn new(now: Instant, timeout: Option<Duration>, last_expected_end: Option<Instant>) -> Self {
        let default_interrupt_at = last_expected_end.unwrap_or(now).max(now + INTERRUPT_AFTER_MIN);
        ShutdownDeadlines { began_at: now, timeout, default_interrupt_at, has_interrupted: false, idle_since: None }
    }

    /// Makes the timeout end now, if it has not ended yet.
    pub fn expire_timeout_now(&mut self) {
        self.timeout = Some(Duration::ZERO);
    }

    /// Returns the time at which to interrupt the handlers, unless that has been done.
    pub fn interrupt_at(&self) -> Option<Instant> {
        if self.has_interrupted {
            return None;
        }
        match self.timeout {
            Some(timeout) => self.began_at.checked_add(timeout),
            None => Some(self.default_interrupt_at),
        }
    }

    /// Returns `true` once, when the handlers must be interrupted.
    pub fn take_due_interrupt(&mut self, now: Instant) -> bool {
        let is_due = self.interrupt_at().is_some_and(|at| at <= now);
        self.has_interrupted |= is_due;
        is_due
    }

    /// Returns the time at which to stop waiting for results. There is none while handlers run: the engine limits the
    /// wait for them.
    pub fn result_wait_deadline(&mut self, now: Instant, has_running_handlers: bool) -> Option<Instant> {
        self.idle_since = (!has_running_handlers).then(|| self.idle_since.unwrap_or(now));
        let (total_wait, last_report_wait) = match self.timeout {
            Some(timeout) => (timeout, LAST_REPORT_WAIT_WITH_TIMEOUT),
            None => (WAIT_MIN, LAST_REPORT_WAIT),
        };
        Some((self.idle_since? + last_report_wait).max(self.began_at.checked_add(total_wait)?))
    }
}
