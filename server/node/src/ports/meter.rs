//! The memory of one request body, and the budget that all bodies share.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tonic::Status;

use super::connections::{Connection, Held};
use super::{Limit, Trust};
use crate::error::Error;
use crate::sync::lock;

/// Bodies up to this size may use a part of the budget that larger ones may not.
const SMALL_BYTES_MAX: usize = 128 << 10;

/// The memory budget that `limits.body_budget` sets.
pub(super) struct BodyBudget {
    bytes: usize,
    used: AtomicUsize,
}

impl BodyBudget {
    pub fn new(bytes: usize) -> BodyBudget {
        BodyBudget { bytes, used: AtomicUsize::new(0) }
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Takes `bytes` for a body that then has `body_bytes`. Returns false if this caller's share is used up.
    fn take(&self, bytes: usize, body_bytes: usize, trust: Trust) -> bool {
        let sixteenths = match (trust, body_bytes <= SMALL_BYTES_MAX) {
            (Trust::Anonymous, _) => 8,
            (Trust::Key, false) => 12,
            (Trust::Essential, false) => 13,
            (Trust::Key, true) => 15,
            (Trust::Essential, true) => 16,
        };
        let ceiling = self.bytes / 16 * sixteenths;
        self.used.fetch_update(Relaxed, Relaxed, |used| Some(used + bytes).filter(|used| *used <= ceiling)).is_ok()
    }
}

/// Why the node stopped reading a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    TooLarge { bytes_max: usize },
    TooSlow,
    BudgetFull,
}

/// Counts the body of one request until its last clone is dropped. Every request has one in its extensions.
#[derive(Clone)]
pub struct Meter(Arc<Shared>);

struct Shared {
    connection: Arc<Connection>,
    state: Mutex<State>,
}

struct State {
    trust: Trust,
    body_bytes: usize,
    /// The part of `body_bytes` that was taken from the [`BodyBudget`].
    budgeted_bytes: usize,
    /// The rest, which came from an anonymous caller on an anonymous connection.
    held: Option<Held>,
    rejection: Option<Rejection>,
}

impl Meter {
    pub fn new(connection: Arc<Connection>) -> Meter {
        let state = State { trust: Trust::Anonymous, body_bytes: 0, budgeted_bytes: 0, held: None, rejection: None };
        Meter(Arc::new(Shared { connection, state: Mutex::new(state) }))
    }

    /// Records the result of authentication, for the request and its connection. Until then the caller is anonymous.
    pub fn set_trust(&self, trust: Trust) {
        lock(&self.0.state).trust = trust;
        self.0.connection.protect(trust);
    }

    /// Counts more bytes of the body: received, announced or decompressed.
    pub fn add(&self, bytes: usize) -> Result<(), Rejection> {
        let (connection, mut state) = (&self.0.connection, lock(&self.0.state));
        let (body_bytes, bytes_max) = (state.body_bytes + bytes, connection.port.limits.anonymous_body_bytes_max);
        let is_anonymous = state.trust == Trust::Anonymous;
        if is_anonymous && body_bytes > bytes_max {
            drop(state);
            return Err(self.reject(Rejection::TooLarge { bytes_max }));
        }
        if is_anonymous && !connection.is_protected() {
            state.held.get_or_insert_with(|| connection.hold(0)).grow(bytes);
        } else if connection.port.bodies.take(bytes, body_bytes, state.trust) {
            state.budgeted_bytes += bytes;
        } else {
            drop(state);
            return Err(self.reject(Rejection::BudgetFull));
        }
        state.body_bytes = body_bytes;
        Ok(())
    }

    /// Returns the reason if a limit ended the body.
    pub fn rejection(&self) -> Option<Rejection> {
        lock(&self.0.state).rejection
    }

    /// Returns the size limit of the body if the caller is anonymous.
    pub(super) fn anonymous_bytes_max(&self) -> Option<usize> {
        let is_anonymous = lock(&self.0.state).trust == Trust::Anonymous;
        is_anonymous.then_some(self.0.connection.port.limits.anonymous_body_bytes_max)
    }

    pub(super) fn body_timeout(&self) -> Duration {
        self.0.connection.port.limits.body_timeout
    }

    /// Releases all but `bytes`, after the handler of a stream has taken its messages. Nothing is released for
    /// anonymous callers, whose limit applies to the whole body.
    pub(super) fn keep_only(&self, bytes: usize) {
        let mut state = lock(&self.0.state);
        if state.trust != Trust::Anonymous {
            let released = state.budgeted_bytes.saturating_sub(bytes);
            self.0.connection.port.bodies.used.fetch_sub(released, Relaxed);
            state.budgeted_bytes -= released;
            state.body_bytes -= released;
        }
    }

    pub(super) fn reject(&self, rejection: Rejection) -> Rejection {
        lock(&self.0.state).rejection = Some(rejection);
        self.0.connection.port.hit(match rejection {
            Rejection::TooLarge { .. } => Limit::AnonymousBody,
            Rejection::TooSlow => Limit::BodyTimeout,
            Rejection::BudgetFull => Limit::BodyBudget,
        });
        rejection
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let state = self.state.get_mut().unwrap_or_else(PoisonError::into_inner);
        self.connection.port.bodies.used.fetch_sub(state.budgeted_bytes, Relaxed);
    }
}

pub const TOO_SLOW: &str = "expected the whole request within limits.body_timeout";

pub fn too_large(bytes_max: usize) -> String {
    format!("expected at most {bytes_max} bytes from a caller without an API key")
}

pub fn budget_full() -> Error {
    Error::Overloaded { what: "the memory for request bodies", retry_after: Duration::from_secs(1) }
}

impl From<Rejection> for Status {
    fn from(rejection: Rejection) -> Status {
        match rejection {
            Rejection::TooLarge { bytes_max } => Status::resource_exhausted(too_large(bytes_max)),
            Rejection::TooSlow => Status::deadline_exceeded(TOO_SLOW),
            Rejection::BudgetFull => budget_full().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::connections::tests::port;

    #[tokio::test]
    async fn large_bodies_leave_room_for_small_ones_and_keys_for_executors() {
        let port = port(16, 16);
        let slot = port.admit().await;
        let mut meters = Vec::new();
        for (trust, kib, is_taken) in [
            (Trust::Key, 768, true),
            (Trust::Key, 129, false),
            (Trust::Anonymous, 1, false),
            (Trust::Key, 128, true),
            (Trust::Key, 64, true),
            (Trust::Key, 1, false),
            (Trust::Essential, 64, true),
            (Trust::Essential, 1, false),
        ] {
            let meter = Meter::new(slot.connection.clone());
            meter.set_trust(trust);
            assert_eq!(meter.add(kib << 10).is_ok(), is_taken, "{trust:?} {kib}");
            meters.push(meter);
        }
        drop(meters);
        assert_eq!((port.bodies.used(), port.hits(Limit::BodyBudget)), (0, 4));
    }
}
