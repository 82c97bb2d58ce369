//! Decides how long a shutdown may take. It waits for the running handlers, and then for the *results*: the server's
//! responses to their reported outcomes. The optional *timeout* is the executor's drain timeout, after which the
//! handlers are interrupted.

use std::time::Duration;

use tokio::time::Instant;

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
    has_interrupted: bool,
    idle_since: Option<Instant>,
}

impl ShutdownDeadlines {
    pub fn new(now: Instant, timeout: Option<Duration>) -> Self {
        ShutdownDeadlines { began_at: now, timeout, has_interrupted: false, idle_since: None }
    }

    /// Makes the timeout end now, if it has not ended yet.
    pub fn expire_timeout_now(&mut self) {
        self.timeout = Some(Duration::ZERO);
    }

    /// Returns the time at which to interrupt the handlers, unless that has been done.
    pub fn interrupt_at(&self) -> Option<Instant> {
        self.began_at.checked_add(self.timeout.filter(|_| !self.has_interrupted)?)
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
