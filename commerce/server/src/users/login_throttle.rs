//! Slows down password guessing. Attempts are counted in the leader's memory, so a wrong password costs no log entry.
//!
//! Unknown login names are counted like known ones. Each counted attempt needs a password hash, so the hashing rate
//! bounds the memory.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use node::error::Error;
use parking_lot::Mutex;

/// After this many attempts within `ATTEMPT_WINDOW`, the next one must wait for `THROTTLE_DELAY`.
const UNTHROTTLED_ATTEMPTS: usize = 10;
const ATTEMPT_WINDOW: Duration = Duration::from_secs(15 * 60);
const THROTTLE_DELAY: Duration = Duration::from_secs(10);

/// The monotonic times of recent attempts, by the keyed hash of the login.
#[derive(Default)]
pub(super) struct LoginThrottle(Mutex<HashMap<Bytes, Vec<Duration>>>);

impl LoginThrottle {
    /// Rejects an attempt that comes too early.
    pub fn check(&self, login_hash: &Bytes, now: Duration) -> Result<(), Error> {
        self.0.lock().get(login_hash).map_or(Ok(()), |times| check_attempt_times(times, now))
    }

    /// Checks an attempt and counts it as failed in advance, so that parallel attempts gain nothing. Call
    /// [`reset`](Self::reset) after a success.
    pub fn check_and_record_attempt(&self, login_hash: &Bytes, now: Duration) -> Result<(), Error> {
        let mut logins = self.0.lock();
        // Remove expired entries only when the map would have to grow.
        if logins.len() == logins.capacity() {
            logins.retain(|_, times| times.last().is_some_and(|last| now < *last + ATTEMPT_WINDOW));
        }
        let times = logins.entry(login_hash.clone()).or_default();
        check_attempt_times(times, now)?;
        if times.len() == UNTHROTTLED_ATTEMPTS {
            times.remove(0);
        }
        times.push(now);
        Ok(())
    }

    pub fn reset(&self, login_hash: &Bytes) {
        self.0.lock().remove(login_hash);
    }
}

fn check_attempt_times(times: &[Duration], now: Duration) -> Result<(), Error> {
    match *times {
        [first, .., last]
            if times.len() == UNTHROTTLED_ATTEMPTS && last < first + ATTEMPT_WINDOW && now < last + THROTTLE_DELAY =>
        {
            Err(Error::TooManyWrongPasswords { retry_after: THROTTLE_DELAY.min(last + THROTTLE_DELAY - now) })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_tries_are_free_and_then_one_in_ten_seconds() {
        let throttle = LoginThrottle::default();
        let login = Bytes::from("kim");
        for (second, allowed) in [(0, 10), (9, 0), (10, 1), (19, 0), (600, 1), (1_500, 10)] {
            let taken = (0..20)
                .filter(|_| throttle.check_and_record_attempt(&login, Duration::from_secs(second)).is_ok())
                .count();
            assert_eq!(taken, allowed, "at {second} s");
        }
    }
}
