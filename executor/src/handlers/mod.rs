//! The built-in handlers: [`Exec`] runs a command, and [`Http`] posts to a URL.

mod exec;
mod http;
mod process_group;

pub use exec::Exec;
pub(crate) use http::signing_keys;
pub use http::{HeaderError, Http, UrlError};

use std::time::{Duration, SystemTime};

/// Formats a time as RFC 3339, in UTC and with milliseconds.
pub(crate) fn rfc3339(moment: SystemTime) -> String {
    match jiff::Timestamp::try_from(moment) {
        Ok(timestamp) => format!("{timestamp:.3}"),
        // This fails only after the year 9999, when no trigger can be due.
        Err(_) => String::new(),
    }
}

/// Formats a fencing token as `epoch.term.counter`. Tokens compare as tuples of these three numbers.
pub(crate) fn token_text(token: proto::v1::FencingToken) -> String {
    format!("{}.{}.{}", token.epoch, token.term, token.counter)
}

/// Returns the delay of a snooze. Rate limiters that round down ask for 0, which would be a busy loop.
fn snooze_delay(asked: Duration) -> Duration {
    if asked.is_zero() { Duration::from_secs(1) } else { asked }
}
