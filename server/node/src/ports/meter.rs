//! The memory of one request body, and the budget that all bodies share.
//!
//! A body counts against `body_budget` until its response begins, and a compressed one counts with its decompressed
//! size. A gRPC message also counts about 512 bytes for each item of a list, and 128 for each label, up to 10/16 of the
//! budget. An item of ScheduleStream counts until it is answered. The node stops reading such a stream while its
//! unanswered items hold 1/24 of the budget, or earlier if the budget is half full. A forwarded call counts on both
//! nodes.
//!
//! Large uploads must not block small requests, such as the reports of executors. So each kind of body may fill the
//! budget only up to a ceiling:
//!
//! | caller | body up to 128 KiB, and 1 MiB with its items | larger body |
//! |---|---|---|
//! | anonymous, on a proxy's connection that also carries API keys | 8/16 | 8/16 |
//! | with an API key | 15/16 | 12/16 |
//! | essential: a node, an executor or an operator | 16/16 | 13/16 |
//!
//! A connection is *anonymous* until a request with an API key makes it *protected* from being closed when the port is
//! full. An anonymous caller on an anonymous connection uses `limits.anonymous_budget` instead.
//!
//! On a shared node, the bodies of one [`BodyOwner`] must also leave room for others below the ceilings of an API key.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tonic::Status;

use super::connections::{Connection, MemoryCharge};
use super::{CallerTrust, PortLimit};
use crate::error::Error;
use crate::fairness::{Fairness, Permit, Pool};

/// Bodies up to this size may use a part of the budget that larger ones may not.
const SMALL_BODY_BYTES_MAX: usize = 128 << 10;
/// The most memory of a body that counts as small, with its decoded form. A report of 1,000 outcomes fits.
const SMALL_DECODED_BYTES_MAX: usize = 1 << 20;

/// The sender of request bodies. It is an API key, because a body's namespace is not known before it has been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BodyOwner {
    pub api_key_id: &'static str,
    /// The executors of a key count separately, so that they can report while its other calls are rejected.
    pub is_executor: bool,
}

/// The memory budget that `limits.body_budget` sets.
pub(super) struct BodyBudget {
    bytes: Pool<BodyOwner>,
}

impl BodyBudget {
    pub fn new(fairness: &Fairness, total_bytes: usize) -> BodyBudget {
        BodyBudget { bytes: Pool::new(fairness, total_bytes) }
    }

    pub fn used_bytes(&self) -> usize {
        self.bytes.used()
    }

    /// Returns the cap on the memory that decoding charges to one request, including its body. One such request fits
    /// into the budget beside small ones, but two do not.
    fn request_bytes_max(&self) -> usize {
        self.bytes.size() / 16 * 10
    }

    /// Returns the memory of unanswered messages at which a stream stops reading. It shrinks when the budget is half
    /// full, so that streams slow down instead of filling it.
    fn unanswered_stream_bytes_max(&self) -> usize {
        let total_bytes = self.bytes.size();
        if self.used_bytes() < total_bytes / 2 { total_bytes / 24 } else { total_bytes / 1_024 }
    }

    /// Returns the bytes up to which this kind of body may fill the budget.
    fn ceiling(&self, trust: CallerTrust, is_small: bool) -> usize {
        let sixteenths = match (trust, is_small) {
            (CallerTrust::Anonymous, _) => 8,
            (CallerTrust::ApiKey, false) => 12,
            (CallerTrust::Essential, false) => 13,
            (CallerTrust::ApiKey, true) => 15,
            (CallerTrust::Essential, true) => 16,
        };
        self.bytes.size() / 16 * sixteenths
    }
}

/// Why the node stopped reading a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyRejection {
    TooLarge { bytes_max: usize },
    TooSlow,
    BodyMemoryFull,
}

/// Counts the body of one request until its last clone is dropped. Every request has one in its extensions.
#[derive(Clone)]
pub struct BodyMemoryMeter(Arc<SharedMeter>);

struct SharedMeter {
    connection: Arc<Connection>,
    state: Mutex<MeterState>,
}

struct MeterState {
    trust: CallerTrust,
    /// The size of the body, or of the current message of a stream.
    body_bytes: usize,
    /// The bytes of the [`BodyBudget`] that the body and its decoded form hold.
    budgeted_bytes: Permit<BodyOwner>,
    /// The charge against `limits.anonymous_budget`, which an anonymous caller on an anonymous connection uses instead.
    anonymous_charge: Option<MemoryCharge>,
    /// The memory of a stream's earlier messages, each of which a [`MessageBudgetCharge`] keeps counted.
    retained_bytes: usize,
    /// The task that waits for `retained_bytes` to fall.
    reader_waker: Option<Waker>,
    rejection: Option<BodyRejection>,
}

impl MeterState {
    fn new(trust: CallerTrust, budgeted_bytes: Permit<BodyOwner>) -> MeterState {
        MeterState {
            trust,
            body_bytes: 0,
            budgeted_bytes,
            anonymous_charge: None,
            retained_bytes: 0,
            reader_waker: None,
            rejection: None,
        }
    }
}

/// A message of a stream that counts against the budget until this is dropped.
pub struct MessageBudgetCharge {
    meter: BodyMemoryMeter,
    bytes: Permit<BodyOwner>,
}

impl BodyMemoryMeter {
    pub fn new(connection: Arc<Connection>) -> BodyMemoryMeter {
        let state = MeterState::new(CallerTrust::Anonymous, connection.port.body_budget.bytes.empty_permit(None));
        BodyMemoryMeter(Arc::new(SharedMeter { connection, state: Mutex::new(state) }))
    }

    /// Records the result of authentication, for the request and its connection. Until then the caller is anonymous.
    pub fn set_trust(&self, trust: CallerTrust) {
        self.0.state.lock().trust = trust;
        self.0.connection.try_protect_from_eviction(trust);
    }

    /// Counts the body against its sender's share of the budget. Fails if the bytes that it already has exceed that.
    pub fn set_owner(&self, owner: BodyOwner) -> Result<(), BodyRejection> {
        let mut state = self.0.state.lock();
        state.budgeted_bytes.set_owner(owner);
        let has_bytes = state.budgeted_bytes.units() > 0;
        drop(state);
        if has_bytes { self.charge_body_bytes(0) } else { Ok(()) }
    }

    /// Counts more bytes of the body: received, announced or decompressed.
    pub fn charge_body_bytes(&self, bytes: usize) -> Result<(), BodyRejection> {
        let charged = self.0.charge(&mut self.0.state.lock(), bytes, bytes);
        charged.map_err(|rejection| self.record_rejection(rejection))
    }

    /// Counts the memory that decoding adds to the body. It never makes a request too large for an idle node.
    pub(super) fn charge_decoded_bytes(&self, bytes: usize) -> Result<(), BodyRejection> {
        if bytes == 0 {
            return Ok(());
        }
        let mut state = self.0.state.lock();
        let room = self.0.body_budget().request_bytes_max().saturating_sub(state.budgeted_bytes.units());
        // 0 of these bytes belong to the body itself.
        let charged = self.0.charge(&mut state, bytes.min(room), 0);
        drop(state);
        charged.map_err(|rejection| self.record_rejection(rejection))
    }

    /// Keeps the newest message of a stream counted while its handler reads further ones.
    pub fn keep_newest_message_counted(&self) -> MessageBudgetCharge {
        let mut state = self.0.state.lock();
        let bytes = state.budgeted_bytes.take_units();
        state.retained_bytes += bytes.units();
        MessageBudgetCharge { meter: self.clone(), bytes }
    }

    /// Moves the newest message of a stream to a meter of its own, and adds the memory of its decoded form. Unlike a
    /// [retained](Self::keep_newest_message_counted) message, it does not hold up the stream.
    pub fn move_message_to_own_meter(&self, decoded_bytes: usize) -> Result<BodyMemoryMeter, BodyRejection> {
        self.charge_decoded_bytes(decoded_bytes)?;
        let mut stream = self.0.state.lock();
        let state = MeterState {
            body_bytes: stream.body_bytes,
            ..MeterState::new(stream.trust, stream.budgeted_bytes.take_units())
        };
        Ok(BodyMemoryMeter(Arc::new(SharedMeter { connection: self.0.connection.clone(), state: Mutex::new(state) })))
    }

    /// Returns the reason if a limit ended the body.
    pub fn rejection(&self) -> Option<BodyRejection> {
        self.0.state.lock().rejection
    }

    /// Returns the size limit of the body if the caller is anonymous.
    pub(super) fn anonymous_bytes_max(&self) -> Option<usize> {
        let is_anonymous = self.0.state.lock().trust == CallerTrust::Anonymous;
        is_anonymous.then_some(self.0.connection.port.limits.anonymous_body_bytes_max)
    }

    pub(super) fn body_timeout(&self) -> Duration {
        self.0.connection.port.limits.body_timeout
    }

    /// Releases the previous message of a stream, and resolves when few enough are retained to read the next one.
    /// Nothing is released for anonymous callers, whose limit applies to the whole body.
    pub(super) fn poll_ready_for_next_message(&self, cx: &Context<'_>) -> Poll<()> {
        let budget = self.0.body_budget();
        let mut state = self.0.state.lock();
        if state.trust != CallerTrust::Anonymous {
            drop(state.budgeted_bytes.take_units());
            state.body_bytes = 0;
        }
        if state.retained_bytes < budget.unanswered_stream_bytes_max() {
            return Poll::Ready(());
        }
        state.reader_waker = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(super) fn record_rejection(&self, rejection: BodyRejection) -> BodyRejection {
        self.0.state.lock().rejection = Some(rejection);
        self.0.connection.port.record_limit_hit(match rejection {
            BodyRejection::TooLarge { .. } => PortLimit::AnonymousBodySize,
            BodyRejection::TooSlow => PortLimit::BodyTimeout,
            BodyRejection::BodyMemoryFull => PortLimit::BodyBudget,
        });
        rejection
    }
}

impl SharedMeter {
    fn body_budget(&self) -> &BodyBudget {
        &self.connection.port.body_budget
    }

    /// Charges `bytes` of memory, of which `more_body_bytes` belong to the body itself.
    fn charge(&self, state: &mut MeterState, bytes: usize, more_body_bytes: usize) -> Result<(), BodyRejection> {
        let connection = &self.connection;
        let body_bytes = state.body_bytes + more_body_bytes;
        let is_anonymous = state.trust == CallerTrust::Anonymous;
        let bytes_max = connection.port.limits.anonymous_body_bytes_max;
        if is_anonymous && body_bytes > bytes_max {
            return Err(BodyRejection::TooLarge { bytes_max });
        }
        let is_small =
            body_bytes <= SMALL_BODY_BYTES_MAX && state.budgeted_bytes.units() + bytes <= SMALL_DECODED_BYTES_MAX;
        let ceiling = self.body_budget().ceiling(state.trust, is_small);
        let api_key_ceiling = self.body_budget().ceiling(CallerTrust::ApiKey, is_small);
        if is_anonymous && !connection.is_protected_from_eviction() {
            state.anonymous_charge.get_or_insert_with(|| connection.charge_memory(0)).grow(bytes);
        } else if !state.budgeted_bytes.try_grow(bytes, ceiling, api_key_ceiling) {
            return Err(BodyRejection::BodyMemoryFull);
        }
        state.body_bytes = body_bytes;
        Ok(())
    }
}

impl Drop for MessageBudgetCharge {
    fn drop(&mut self) {
        let mut state = self.meter.0.state.lock();
        state.retained_bytes -= self.bytes.take_units().units();
        if let Some(reader) = state.reader_waker.take() {
            reader.wake();
        }
    }
}

pub const TOO_SLOW_MESSAGE: &str = "expected the whole request within limits.body_timeout";

pub fn too_large_message(bytes_max: usize) -> String {
    format!("expected at most {bytes_max} bytes from a caller without an API key")
}

pub fn body_memory_full_error() -> Error {
    Error::Overloaded { what: "the memory for request bodies", retry_after: Duration::from_secs(1) }
}

impl From<BodyRejection> for Status {
    fn from(rejection: BodyRejection) -> Status {
        match rejection {
            BodyRejection::TooLarge { bytes_max } => Status::resource_exhausted(too_large_message(bytes_max)),
            BodyRejection::TooSlow => Status::deadline_exceeded(TOO_SLOW_MESSAGE),
            BodyRejection::BodyMemoryFull => body_memory_full_error().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::connections::tests::{port, port_of_node};

    #[tokio::test]
    async fn large_bodies_leave_room_for_small_ones_and_keys_for_executors() {
        let port = port(16, 16);
        let slot = port.acquire_connection_slot().await;
        let mut meters = Vec::new();
        for (trust, kib, is_taken) in [
            (CallerTrust::ApiKey, 768, true),
            (CallerTrust::ApiKey, 129, false),
            (CallerTrust::Anonymous, 1, false),
            (CallerTrust::ApiKey, 128, true),
            (CallerTrust::ApiKey, 64, true),
            (CallerTrust::ApiKey, 1, false),
            (CallerTrust::Essential, 64, true),
            (CallerTrust::Essential, 1, false),
        ] {
            let meter = BodyMemoryMeter::new(slot.connection.clone());
            meter.set_trust(trust);
            assert_eq!(meter.charge_body_bytes(kib << 10).is_ok(), is_taken, "{trust:?} {kib}");
            meters.push(meter);
        }
        drop(meters);
        assert_eq!((port.body_budget.used_bytes(), port.limit_hits(PortLimit::BodyBudget)), (0, 4));
    }

    /// The budget has 1,024 KiB, and small bodies with an API key may fill 960.
    #[tokio::test]
    async fn a_flood_of_one_key_leaves_room_for_other_keys_and_its_own_executors() {
        let noisy = BodyOwner { api_key_id: "noisy", is_executor: false };
        for (is_shared, is_forwarded, flood_kib) in [(false, false, 960), (true, false, 900), (true, true, 900)] {
            let fairness = Fairness::default();
            fairness.set_shared(is_shared);
            let port = port_of_node(&fairness, 16, 16);
            let slot = port.acquire_connection_slot().await;
            let send_kib = |owner, is_forwarded| {
                let mut meter = BodyMemoryMeter::new(slot.connection.clone());
                if is_forwarded {
                    meter.set_trust(CallerTrust::Essential);
                    meter.charge_body_bytes(1_024).ok()?;
                    meter = meter.move_message_to_own_meter(0).ok()?;
                    meter.set_owner(owner).ok()?;
                } else {
                    meter.set_trust(CallerTrust::ApiKey);
                    meter.set_owner(owner).ok()?;
                    meter.charge_body_bytes(1_024).ok()?;
                }
                Some(meter)
            };
            let flood: Vec<_> = std::iter::from_fn(|| send_kib(noisy, is_forwarded)).collect();
            assert_eq!(flood.len(), flood_kib);
            for other in [BodyOwner { api_key_id: "quiet", ..noisy }, BodyOwner { is_executor: true, ..noisy }] {
                assert_eq!(send_kib(other, false).is_some(), is_shared);
            }
            drop(flood);
            assert_eq!(port.body_budget.used_bytes(), 0);
        }
    }
}
