//! The memory of one request body, and the budget that all bodies share.
//!
//! A body counts against `body_budget` until its response begins, and a compressed one counts with its decompressed
//! size. A gRPC message also counts about 512 bytes for each item of a list, and 128 for each label, up to 10/16 of the
//! budget. An item of ScheduleStream counts until it is answered. The node stops reading such a stream while its
//! unanswered items hold 1/24 of the budget, or earlier if the budget is half full. A forwarded call counts on both
//! nodes.
//!
//! Each kind of body may fill a share of the budget, so large uploads cannot block small requests:
//!
//! | caller | body up to 128 KiB, and 1 MiB with its items | larger body |
//! |---|---|---|
//! | anonymous, on a connection that a proxy shares with keys | 8/16 | 8/16 |
//! | with a key | 15/16 | 12/16 |
//! | node, executor, operator | 16/16 | 13/16 |

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tonic::Status;

use super::connections::{Connection, Held};
use super::{Limit, Trust};
use crate::error::Error;

/// Bodies up to this size may use a part of the budget that larger ones may not.
const SMALL_BYTES_MAX: usize = 128 << 10;
/// The most memory of a body that counts as small, with its decoded form. A report of 1,000 outcomes fits.
const SMALL_DECODED_BYTES_MAX: usize = 1 << 20;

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

    /// Returns the most that a decoded form brings one request to. Such a request still fits into its share beside
    /// small ones, but two of them do not.
    fn request_bytes_max(&self) -> usize {
        self.bytes / 16 * 10
    }

    /// Returns the memory of unanswered messages at which a stream stops reading. It shrinks when the budget is half
    /// full, so that streams slow down instead of filling it.
    fn stream_window(&self) -> usize {
        if self.used() < self.bytes / 2 { self.bytes / 24 } else { self.bytes / 1_024 }
    }

    /// Takes `bytes` for a body. Returns false if this caller's share is used up.
    fn take(&self, bytes: usize, is_small: bool, trust: Trust) -> bool {
        let sixteenths = match (trust, is_small) {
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
    /// The size of the body, or of the current message of a stream.
    body_bytes: usize,
    /// The bytes of the [`BodyBudget`] that the body and its decoded form hold.
    budgeted_bytes: usize,
    /// The same for an anonymous caller on an anonymous connection.
    held: Option<Held>,
    /// The memory of the earlier messages of a stream that are [`Retained`].
    retained_bytes: usize,
    /// The task that waits for `retained_bytes` to fall.
    reader: Option<Waker>,
    rejection: Option<Rejection>,
}

/// A message of a stream that counts against the budget until this is dropped.
pub struct Retained {
    meter: Meter,
    bytes: usize,
}

impl Meter {
    pub fn new(connection: Arc<Connection>) -> Meter {
        let state = State {
            trust: Trust::Anonymous,
            body_bytes: 0,
            budgeted_bytes: 0,
            held: None,
            retained_bytes: 0,
            reader: None,
            rejection: None,
        };
        Meter(Arc::new(Shared { connection, state: Mutex::new(state) }))
    }

    /// Records the result of authentication, for the request and its connection. Until then the caller is anonymous.
    pub fn set_trust(&self, trust: Trust) {
        self.0.state.lock().trust = trust;
        self.0.connection.protect(trust);
    }

    /// Counts more bytes of the body: received, announced or decompressed.
    pub fn add(&self, bytes: usize) -> Result<(), Rejection> {
        let taken = self.0.take(&mut self.0.state.lock(), bytes, bytes);
        taken.map_err(|rejection| self.reject(rejection))
    }

    /// Counts the memory that decoding adds to the body. It never makes a request too large for an idle node.
    pub(super) fn add_decoded(&self, bytes: usize) -> Result<(), Rejection> {
        if bytes == 0 {
            return Ok(());
        }
        let mut state = self.0.state.lock();
        let room = self.0.bodies().request_bytes_max().saturating_sub(state.budgeted_bytes);
        let taken = self.0.take(&mut state, bytes.min(room), 0);
        drop(state);
        taken.map_err(|rejection| self.reject(rejection))
    }

    /// Keeps the newest message of a stream counted while its handler reads further ones.
    pub fn retain(&self) -> Retained {
        let mut state = self.0.state.lock();
        let bytes = std::mem::take(&mut state.budgeted_bytes);
        state.retained_bytes += bytes;
        Retained { meter: self.clone(), bytes }
    }

    /// Moves the newest message of a stream to a meter of its own, and adds the memory of its decoded form. Unlike a
    /// [retained](Self::retain) message, it does not hold up the stream.
    pub fn detach(&self, decoded_bytes: usize) -> Result<Meter, Rejection> {
        self.add_decoded(decoded_bytes)?;
        let bytes: usize = std::mem::take(&mut self.0.state.lock().budgeted_bytes);
        let detached: Meter = Meter::new(self.0.connection.clone());
        detached.0.state.lock().budgeted_bytes = bytes;
        Ok(detached)
    }

    /// Returns the reason if a limit ended the body.
    pub fn rejection(&self) -> Option<Rejection> {
        self.0.state.lock().rejection
    }

    /// Returns the size limit of the body if the caller is anonymous.
    pub(super) fn anonymous_bytes_max(&self) -> Option<usize> {
        let is_anonymous = self.0.state.lock().trust == Trust::Anonymous;
        is_anonymous.then_some(self.0.connection.port.limits.anonymous_body_bytes_max)
    }

    pub(super) fn body_timeout(&self) -> Duration {
        self.0.connection.port.limits.body_timeout
    }

    /// Releases the previous message of a stream, and resolves when few enough are retained to read the next one.
    /// Nothing is released for anonymous callers, whose limit applies to the whole body.
    pub(super) fn poll_next_message(&self, cx: &Context<'_>) -> Poll<()> {
        let (bodies, mut state) = (self.0.bodies(), self.0.state.lock());
        if state.trust != Trust::Anonymous {
            bodies.used.fetch_sub(std::mem::take(&mut state.budgeted_bytes), Relaxed);
            state.body_bytes = 0;
        }
        if state.retained_bytes < bodies.stream_window() {
            return Poll::Ready(());
        }
        state.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn reject(&self, rejection: Rejection) -> Rejection {
        self.0.state.lock().rejection = Some(rejection);
        self.0.connection.port.hit(match rejection {
            Rejection::TooLarge { .. } => Limit::AnonymousBody,
            Rejection::TooSlow => Limit::BodyTimeout,
            Rejection::BudgetFull => Limit::BodyBudget,
        });
        rejection
    }
}

impl Shared {
    fn bodies(&self) -> &BodyBudget {
        &self.connection.port.bodies
    }

    /// Takes `bytes` of memory, of which `more_body_bytes` belong to the body itself.
    fn take(&self, state: &mut State, bytes: usize, more_body_bytes: usize) -> Result<(), Rejection> {
        let (connection, body_bytes) = (&self.connection, state.body_bytes + more_body_bytes);
        let (is_anonymous, bytes_max) =
            (state.trust == Trust::Anonymous, connection.port.limits.anonymous_body_bytes_max);
        if is_anonymous && body_bytes > bytes_max {
            return Err(Rejection::TooLarge { bytes_max });
        }
        let is_small = body_bytes <= SMALL_BYTES_MAX && state.budgeted_bytes + bytes <= SMALL_DECODED_BYTES_MAX;
        if is_anonymous && !connection.is_protected() {
            state.held.get_or_insert_with(|| connection.hold(0)).grow(bytes);
        } else if self.bodies().take(bytes, is_small, state.trust) {
            state.budgeted_bytes += bytes;
        } else {
            return Err(Rejection::BudgetFull);
        }
        state.body_bytes = body_bytes;
        Ok(())
    }
}

impl Drop for Retained {
    fn drop(&mut self) {
        let (bodies, mut state) = (self.meter.0.bodies(), self.meter.0.state.lock());
        bodies.used.fetch_sub(self.bytes, Relaxed);
        state.retained_bytes -= self.bytes;
        if let Some(reader) = state.reader.take() {
            reader.wake();
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let state = self.state.get_mut();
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
