//! A refused peer tries again many times a second. The log says so once a minute.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::progress::lock;

const INTERVAL: Duration = Duration::from_secs(60);
/// Subjects in one interval. Further ones are not logged.
const SUBJECTS_MAX: usize = 64;

/// When each subject was last logged.
#[derive(Debug, Default)]
pub(super) struct Throttle(Mutex<HashMap<String, Instant>>);

impl Throttle {
    /// Whether a line about `subject` is due.
    pub(super) fn allows(&self, subject: &str, now: Instant) -> bool {
        let mut logged = lock(&self.0);
        logged.retain(|_, at| now.duration_since(*at) < INTERVAL);
        let due = logged.len() < SUBJECTS_MAX && !logged.contains_key(subject);
        if due {
            logged.insert(subject.to_owned(), now);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subject_is_logged_once_a_minute() {
        let (throttle, start) = (Throttle::default(), Instant::now());
        for (second, subject, logged) in
            [(0, "a", true), (1, "b", true), (59, "a", false), (60, "a", true), (60, "b", false)]
        {
            assert_eq!(throttle.allows(subject, start + Duration::from_secs(second)), logged, "{subject} at {second}");
        }
    }
}
