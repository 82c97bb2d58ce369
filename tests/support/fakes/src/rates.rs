//! The rate limits of Slack and FCM. They apply by default.
//!
//! | route | |
//! |---|---|
//! | `POST /fake/rates` | `{enforced}`: switches the limits off or on |

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use jiff::{SignedDuration, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;

use crate::clock::Clock;
use crate::control::Parsed;

/// The number of buckets from which full ones are deleted.
const BUCKETS_MAX: usize = 10_000;

/// A token bucket that gains one call per `interval`, and holds `burst` calls.
#[derive(Clone, Copy)]
pub(crate) struct Rate {
    pub(crate) interval: SignedDuration,
    pub(crate) burst: i32,
}

/// The use of the rate limits, by the providers' clock. Clones share it.
#[derive(Clone)]
pub struct Rates {
    clock: Clock,
    usage: Arc<Mutex<Usage>>,
}

#[derive(Default)]
struct Usage {
    is_off: bool,
    /// The time at which the bucket of an address is full again.
    full_at: BTreeMap<String, Timestamp>,
    throttled: u64,
}

impl Rates {
    pub(crate) fn new(clock: Clock) -> Self {
        Rates { clock, usage: Arc::default() }
    }

    /// Switches the limits on or off.
    pub fn enforce(&self, is_enforced: bool) {
        self.usage().is_off = !is_enforced;
    }

    /// Returns the number of calls that have exceeded a limit.
    pub fn throttled(&self) -> u64 {
        self.usage().throttled
    }

    /// Counts a message to an address, and returns whether the rate allows it.
    pub(crate) fn admit(&self, to: &str, rate: Rate) -> bool {
        let (now, mut usage) = (self.clock.now(), self.usage());
        if usage.is_off {
            return true;
        }
        if usage.full_at.len() >= BUCKETS_MAX {
            usage.full_at.retain(|_, full_at| *full_at > now);
        }
        let full_at = usage.full_at.get(to).map_or(now, |at| now.max(*at)) + rate.interval;
        if full_at > now + rate.interval * rate.burst {
            usage.throttled += 1;
            return false;
        }
        usage.full_at.insert(to.to_owned(), full_at);
        true
    }

    pub(crate) fn control(&self) -> Router {
        Router::new().route("/fake/rates", post(set)).with_state(self.clone())
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Setting {
    enforced: bool,
}

async fn set(State(rates): State<Rates>, Parsed(setting): Parsed<Setting>) -> StatusCode {
    rates.enforce(setting.enforced);
    StatusCode::NO_CONTENT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_gets_a_burst_and_then_the_rate() {
        let (clock, rate) = (Clock::default(), Rate { interval: SignedDuration::from_hours(1), burst: 3 });
        let rates = Rates::new(clock.clone());
        let admitted = |to| (0..10).filter(|_| rates.admit(to, rate)).count();
        assert_eq!((admitted("a"), admitted("b"), rates.throttled()), (3, 3, 14));
        clock.advance(SignedDuration::from_mins(61));
        assert_eq!(admitted("a"), 1);
        rates.enforce(false);
        assert_eq!(admitted("a"), 10);
    }
}
