//! Decides how long a shutdown may take.

use std::time::Duration;

use tokio::time::Instant;

/// Without a timeout, the minimum time that a shutdown waits for the results of its reports.
const WAIT_MIN: Duration = Duration::from_secs(30);
/// Without a timeout, the minimum time that a shutdown waits for results after the last handler has ended.
const LAST_REPORT_WAIT: Duration = Duration::from_secs(5);

/// The deadline of a shutdown that has begun.
#[derive(Debug)]
pub(crate) struct Deadline {
    began: Instant,
    timeout: Option<Duration>,
    idle_since: Option<Instant>,
}

impl Deadline {
    pub fn new(now: Instant, timeout: Option<Duration>) -> Self {
        Deadline { began: now, timeout, idle_since: None }
    }

    /// Returns the time at which to give up. Without a timeout there is none while handlers run: their leases limit
    /// them.
    pub fn at(&mut self, now: Instant, handlers_run: bool) -> Option<Instant> {
        if let Some(timeout) = self.timeout {
            return self.began.checked_add(timeout);
        }
        self.idle_since = (!handlers_run).then(|| self.idle_since.unwrap_or(now));
        Some((self.idle_since? + LAST_REPORT_WAIT).max(self.began + WAIT_MIN))
    }
}
