//! Handlers that come with the runtime.

mod exec;
mod http;
mod process_group;

pub use exec::Exec;
pub(crate) use http::signing_keys;
pub use http::{HeaderError, Http, UrlError};

use std::time::{Duration, SystemTime};

/// A moment as RFC 3339 in UTC with milliseconds.
pub(crate) fn rfc3339(moment: SystemTime) -> String {
    match jiff::Timestamp::try_from(moment) {
        Ok(timestamp) => format!("{timestamp:.3}"),
        // Beyond the year 9999: no trigger is due there.
        Err(_) => String::new(),
    }
}

/// A fencing token as text whose order as a tuple of numbers is its order: `epoch.term.counter`.
pub(crate) fn token_text(token: proto::v1::FencingToken) -> String {
    format!("{}.{}.{}", token.epoch, token.term, token.counter)
}

/// Returns the delay of a snooze. Rate limiters that round down ask for 0, which would be a busy loop.
fn snooze_delay(asked: Duration) -> Duration {
    if asked.is_zero() { Duration::from_secs(1) } else { asked }
}
