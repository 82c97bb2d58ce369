//! Limits repeated log lines to one per minute, because a rejected peer retries many times a second.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct keys that are logged per interval. Lines with the same key count as repeats.
const THROTTLE_KEYS_MAX: usize = 64;

/// When a line with each key was last logged.
#[derive(Debug, Default)]
pub(super) struct LogThrottle(Mutex<HashMap<String, Instant>>);

impl LogThrottle {
    /// Returns whether a line with this key may be logged now, and if so, records it as logged.
    pub(super) fn should_log(&self, throttle_key: &str, now: Instant) -> bool {
        let mut logged = self.0.lock();
        logged.retain(|_, at| now.duration_since(*at) < INTERVAL);
        let may_log = logged.len() < THROTTLE_KEYS_MAX && !logged.contains_key(throttle_key);
        if may_log {
            logged.insert(throttle_key.to_owned(), now);
        }
        may_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subject_is_logged_once_a_minute() {
        let throttle = LogThrottle::default();
        let start = Instant::now();
        for (second, subject, logged) in
            [(0, "a", true), (1, "b", true), (59, "a", false), (60, "a", true), (60, "b", false)]
        {
            assert_eq!(
                throttle.should_log(subject, start + Duration::from_secs(second)),
                logged,
                "{subject} at {second}"
            );
        }
    }
}
