//! Keeps the messages to one Slack channel from occupying the handlers that other channels need.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// The number of handlers that the messages of one [`PostponingLimiter`] may occupy.
pub(super) const HANDLERS_PER_LIMITER: usize = 4;
const DELAY_MAX: Duration = Duration::from_secs(3_600);

/// A limit that admits a few messages at a time, and postpones the others.
///
/// It never waits, so a backlog occupies no handlers. Each postponed message is due one `interval` after the previous
/// one, so the backlog returns at the channel's rate.
pub(super) struct PostponingLimiter {
    permits: Semaphore,
    interval: Duration,
    last_postponed_until: Mutex<Instant>,
}

impl PostponingLimiter {
    pub(super) fn new(interval: Duration) -> Self {
        PostponingLimiter {
            permits: Semaphore::new(HANDLERS_PER_LIMITER),
            interval,
            last_postponed_until: Mutex::new(Instant::now()),
        }
    }

    /// Returns a permit to send now, or the delay by which to postpone the message.
    pub(super) fn acquire_or_postpone(&self) -> Result<SemaphorePermit<'_>, Duration> {
        self.permits.try_acquire().map_err(|_| {
            let now = Instant::now();
            let mut last_postponed_until = self.last_postponed_until.lock();
            let delay = (last_postponed_until.saturating_duration_since(now) + self.interval).min(DELAY_MAX);
            *last_postponed_until = now + delay;
            delay
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_backlog_returns_at_the_rate_of_the_channel() {
        let limiter = PostponingLimiter::new(Duration::from_secs(1));
        let mut permits: Vec<_> =
            (0..HANDLERS_PER_LIMITER).map(|_| limiter.acquire_or_postpone().expect("a place")).collect();
        let delay_s = || limiter.acquire_or_postpone().expect_err("no place").as_secs();
        assert_eq!([delay_s(), delay_s(), delay_s()], [1, 2, 3]);
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(delay_s(), 2);
        assert_eq!((0..5_000).map(|_| delay_s()).max(), Some(DELAY_MAX.as_secs()));
        permits.pop();
        assert!(limiter.acquire_or_postpone().is_ok());
    }
}
