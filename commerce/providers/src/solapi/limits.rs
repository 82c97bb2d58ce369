//! SOLAPI's limits on calls, and the reaction to HTTP 429.

use std::time::Duration;

use crate::Error;
use crate::endpoint::HttpResponse;
use crate::rate_limiter::RateLimiter;

/// The time over which SOLAPI counts calls.
const WINDOW: Duration = Duration::from_secs(5);
/// The calls of one [`WINDOW`] are spread over this longer time, because network delays can bring them closer together.
const PACED_WINDOW: Duration = Duration::from_millis(5_500);
const CALLS_MAX: u32 = 1_000_000;
/// With fewer calls, a gift's send attempt could expire between any two of them.
const SEND_CALLS_MIN: u32 = 5;
/// The wait after a 429 that gives no delay.
const WAIT_DEFAULT: Duration = Duration::from_secs(1);
/// How often one operation repeats a call after a 429.
const RETRIES_MAX: u32 = 5;
/// The rate of messages that must fit into the allowed calls: 750,000 gifts and their notifications in one minute.
pub(super) const MESSAGES_PER_S: u32 = 25_000;
/// A call has more messages only if the rate limit requires it. If its response is lost, all of them are in doubt.
const USUAL_MESSAGES_PER_CALL_MAX: usize = 500;
/// SOLAPI's limit of messages in one call.
const MESSAGES_PER_CALL_MAX: usize = 10_000;

/// The number of calls that one process may make within five seconds. Processes that share an account must divide its
/// limits between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The limit of calls that send a batch of messages, 5 to 1,000,000. Default: 100.
    pub send_calls_per_5s: u32,
    /// The limit of calls that read messages or groups, 1 to 1,000,000. Default: 20.
    pub read_calls_per_5s: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Limits::new(100, 20)
    }
}

impl Limits {
    /// Creates limits. [`Solapi::with_limits`](super::Solapi::with_limits) checks their ranges.
    pub fn new(send_calls_per_5s: u32, read_calls_per_5s: u32) -> Self {
        Limits { send_calls_per_5s, read_calls_per_5s }
    }

    /// Returns the most messages in one call. That many wait for a call only if the rate limit holds them back.
    pub(super) fn messages_per_call_max(self) -> usize {
        let messages_per_window = (PACED_WINDOW * MESSAGES_PER_S).as_secs() as usize;
        let needed = messages_per_window.div_ceil(self.send_calls_per_5s as usize);
        needed.clamp(USUAL_MESSAGES_PER_CALL_MAX, MESSAGES_PER_CALL_MAX)
    }

    /// Returns the rate limiters of sends and of reads.
    pub(super) fn rate_limiters(self) -> Result<(RateLimiter, RateLimiter), Error> {
        let rate_limiter = |field, calls: u32, min: u32| match (min..=CALLS_MAX).contains(&calls) {
            true => Ok(RateLimiter::one_call_per(PACED_WINDOW / calls)),
            false => Err(Error::invalid_setting(field, format!("expected {min} to {CALLS_MAX}, not {calls}"))),
        };
        let send_limiter = rate_limiter("send_calls_per_5s", self.send_calls_per_5s, SEND_CALLS_MIN)?;
        Ok((send_limiter, rate_limiter("read_calls_per_5s", self.read_calls_per_5s, 1)?))
    }
}

/// The purpose of a read. Few reads are allowed, and a message in doubt may still have to be sent, so its search goes
/// before any check.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadPurpose {
    Search,
    /// A search of a period that has ended, for a notification that a restore has lost.
    SearchOfPast,
    DeliveryCheck,
}

impl ReadPurpose {
    pub(super) async fn wait_for(self, read_limiter: &RateLimiter) {
        match self {
            ReadPurpose::Search => read_limiter.acquire().await,
            ReadPurpose::SearchOfPast | ReadPurpose::DeliveryCheck => read_limiter.acquire_spare().await,
        }
    }
}

/// Counts the repeats of one operation after HTTP 429.
#[derive(Default)]
pub(super) struct ThrottleRetries {
    retries: u32,
}

impl ThrottleRetries {
    /// Returns whether to repeat a call that got this response. After a 429 with a short delay, it pauses the rate
    /// limiter for that delay. After a longer delay it returns false: the cluster then retries the trigger, so that the
    /// wait occupies no handler.
    pub(super) fn back_off_if_retryable(&mut self, response: &HttpResponse, rate_limiter: &RateLimiter) -> bool {
        let wait = response.retry_after.unwrap_or(WAIT_DEFAULT);
        if response.status != 429 || wait > WINDOW {
            return false;
        }
        rate_limiter.pause(wait);
        self.retries += 1;
        self.retries <= RETRIES_MAX
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[test]
    fn a_call_is_as_large_as_its_rate_limit_requires() {
        let sizes = [5, 25, 100, 275, 1_000].map(|calls| Limits::new(calls, 20).messages_per_call_max());
        assert_eq!(sizes, [10_000, 5_500, 1_375, 500, 500]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_wait_is_kept_a_few_times() {
        for (status, asked_s, retries, waited_s) in
            [(429, Some(2), 5, 10), (429, None, 5, 5), (429, Some(7), 0, 0), (503, Some(1), 0, 0)]
        {
            let (rate_limiter, mut backoff, began) =
                (RateLimiter::new(Some(1_000)), ThrottleRetries::default(), Instant::now());
            let answer = HttpResponse { status, retry_after: asked_s.map(Duration::from_secs), body: Vec::new() };
            let mut count = 0;
            while backoff.back_off_if_retryable(&answer, &rate_limiter) {
                rate_limiter.acquire().await;
                count += 1;
            }
            assert_eq!((count, began.elapsed().as_secs()), (retries, waited_s), "{answer:?}");
        }
    }
}
