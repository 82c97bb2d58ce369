//! The connections of one port, and the choice of which one to close when the port is full.
//!
//! A connection is *anonymous*, and may be closed, until a request with an API key makes it *protected*.
//!
//! Anonymous connections share the memory of the option `limits.anonymous_budget`. It counts 8 KiB for each request in
//! flight, its headers and body, and responses that the caller has not read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::meter::BodyBudget;
use super::{CallerTrust, PortLimit};
use crate::config::PortLimits;

/// The estimated memory of a request in flight, without its headers and body.
const REQUEST_OVERHEAD_BYTES: usize = 8 << 10;
/// How long a new connection waits for the slot of a closed one before another is closed.
const EVICTION_WAIT: Duration = Duration::from_millis(100);

/// The limits and the connections of one port.
pub struct Port {
    pub limits: PortLimits,
    connections_max: AtomicUsize,
    /// The memory for request bodies, which `limits.body_budget` sets.
    pub(super) body_budget: Arc<BodyBudget>,
    anonymous_connections_max: usize,
    /// One permit, or *slot*, for each connection that may be open.
    slots: Arc<Semaphore>,
    /// The number of slots, free or taken. It is above `connections_max` only while that is being lowered.
    slot_count: AtomicUsize,
    table: Mutex<ConnectionTable>,
    /// The sum of all [`MemoryCharge`].
    anonymous_budget_used_bytes: AtomicUsize,
    limit_hits: [AtomicU64; PortLimit::ALL.len()],
}

#[derive(Default)]
struct ConnectionTable {
    /// The connections that may be closed, by the order of their latest request.
    anonymous: BTreeMap<u64, Arc<Connection>>,
    last_recency: u64,
    /// The other connections, by the order in which they would lose their protection. The key is whether the caller is
    /// *essential* (a node, an executor or an operator), and the connection's `recency`.
    protected: BTreeMap<(bool, u64), Arc<Connection>>,
}

/// The state that a connection shares with its requests.
pub struct Connection {
    pub port: Arc<Port>,
    /// Cancelled when the port needs the connection's slot or memory.
    pub evicted: CancellationToken,
    /// The key in [`ConnectionTable`]: a sequence number that is higher for a more recent request. This and
    /// `is_protected_from_eviction` change only under the table's lock.
    recency: AtomicU64,
    is_protected_from_eviction: AtomicBool,
    charged_bytes: AtomicUsize,
    requests_begun: AtomicU64,
    requests_ended: AtomicU64,
}

/// Counts a connection as open until it is dropped. It must live as long as the socket.
pub struct ConnectionSlot {
    pub connection: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

/// Memory that counts against `limits.anonymous_budget` until this is dropped.
pub struct MemoryCharge {
    connection: Arc<Connection>,
    bytes: usize,
}

/// A request in flight on an anonymous connection.
pub struct InFlightRequest(MemoryCharge);

impl Port {
    pub(super) fn new(
        connections_max: usize,
        anonymous_max: usize,
        limits: PortLimits,
        body_budget: Arc<BodyBudget>,
    ) -> Arc<Port> {
        Arc::new(Port {
            limits,
            connections_max: AtomicUsize::new(connections_max),
            body_budget,
            anonymous_connections_max: anonymous_max,
            slots: Arc::new(Semaphore::new(connections_max)),
            slot_count: AtomicUsize::new(connections_max),
            table: Mutex::default(),
            anonymous_budget_used_bytes: AtomicUsize::new(0),
            limit_hits: Default::default(),
        })
    }

    /// Returns a slot for a new connection. At the limit, it closes an anonymous connection and waits for its slot.
    pub async fn acquire_connection_slot(self: &Arc<Self>) -> ConnectionSlot {
        let permit = self.take_slot().await;
        let connection = Arc::new(Connection {
            port: self.clone(),
            evicted: CancellationToken::new(),
            recency: AtomicU64::new(0),
            is_protected_from_eviction: AtomicBool::new(false),
            charged_bytes: AtomicUsize::new(0),
            requests_begun: AtomicU64::new(0),
            requests_ended: AtomicU64::new(0),
        });
        let mut table = self.table.lock();
        if table.anonymous.len() >= self.anonymous_connections_max {
            self.evict_oldest(&mut table, PortLimit::AnonymousConnections);
        }
        table.append_anonymous(connection.clone());
        ConnectionSlot { connection, _permit: permit }
    }

    /// Changes the limit, and waits until the connections above it have closed. Calls must not overlap.
    pub(super) async fn set_connection_limit(&self, connections_max: usize) {
        self.connections_max.store(connections_max, Relaxed);
        {
            let mut table = self.table.lock();
            // At most 7/8 of the connections may be protected, as in `try_protect_from_eviction`.
            while table.protected.len() > connections_max * 7 / 8
                && let Some((_, connection)) = table.protected.pop_first()
            {
                connection.is_protected_from_eviction.store(false, Relaxed);
                table.append_anonymous(connection);
            }
        }
        while self.slot_count.load(Relaxed) > connections_max {
            self.take_slot().await.forget();
            self.slot_count.fetch_sub(1, Relaxed);
        }
        self.slots.add_permits(connections_max - self.slot_count.swap(connections_max, Relaxed));
    }

    async fn take_slot(&self) -> OwnedSemaphorePermit {
        let mut permit = self.slots.clone().try_acquire_owned().ok();
        loop {
            if let Some(permit) = permit {
                return permit;
            }
            self.evict_oldest(&mut self.table.lock(), PortLimit::Connections);
            permit =
                tokio::time::timeout(EVICTION_WAIT, self.slots.clone().acquire_owned()).await.ok().and_then(Result::ok);
        }
    }

    pub(super) fn connections_max(&self) -> usize {
        self.connections_max.load(Relaxed)
    }

    /// Counts a connection that was closed, or a request that was rejected.
    pub fn record_limit_hit(&self, limit: PortLimit) {
        self.limit_hits[limit as usize].fetch_add(1, Relaxed);
    }

    pub(super) fn limit_hits(&self, limit: PortLimit) -> u64 {
        self.limit_hits[limit as usize].load(Relaxed)
    }

    pub(super) fn open_count(&self) -> usize {
        self.slot_count.load(Relaxed).saturating_sub(self.slots.available_permits())
    }

    pub(super) fn anonymous_count(&self) -> usize {
        self.table.lock().anonymous.len()
    }

    pub(super) fn anonymous_budget_used_bytes(&self) -> usize {
        self.anonymous_budget_used_bytes.load(Relaxed)
    }

    /// Closes the oldest anonymous connection that has no request in flight, or else the oldest of all. It searches
    /// only the older half, because a new connection has not sent its request yet.
    fn evict_oldest(&self, table: &mut ConnectionTable, limit: PortLimit) {
        let mut older = table.anonymous.iter().take(table.anonymous.len() / 2);
        let chosen =
            older.find(|(_, connection)| !connection.has_request_in_flight()).or(table.anonymous.first_key_value());
        if let Some(position) = chosen.map(|(position, _)| *position) {
            self.evict(table, position, limit);
        }
    }

    fn evict_largest_memory_holder(&self) {
        let mut table = self.table.lock();
        let charges =
            table.anonymous.iter().map(|(position, connection)| (connection.charged_bytes.load(Relaxed), *position));
        // Connections that are already closing are not in the table, so their memory closes no others.
        let is_over_budget =
            charges.clone().map(|(bytes, _)| bytes).sum::<usize>() > self.limits.anonymous_budget_bytes;
        let largest = charges.min_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        if let Some((_, position)) = largest.filter(|_| is_over_budget) {
            self.evict(&mut table, position, PortLimit::AnonymousBudget);
        }
    }

    /// Closes an anonymous connection, and counts that as a hit of `limit`.
    fn evict(&self, table: &mut ConnectionTable, recency: u64, limit: PortLimit) {
        if let Some(connection) = table.anonymous.remove(&recency) {
            self.record_limit_hit(limit);
            connection.evicted.cancel();
        }
    }
}

impl ConnectionTable {
    fn append_anonymous(&mut self, connection: Arc<Connection>) {
        self.last_recency += 1;
        connection.recency.store(self.last_recency, Relaxed);
        self.anonymous.insert(self.last_recency, connection);
    }

    fn remove_anonymous(&mut self, connection: &Connection) -> Option<Arc<Connection>> {
        self.anonymous.remove(&connection.recency.load(Relaxed))
    }
}

impl Connection {
    pub fn is_protected_from_eviction(&self) -> bool {
        self.is_protected_from_eviction.load(Relaxed)
    }

    /// Exempts the connection from eviction, unless too many are protected already: 6/8 of the port's limit for a
    /// caller with an API key, or 7/8 for an essential one. The last eighth is never protected, so a new caller can
    /// always get in.
    pub(super) fn try_protect_from_eviction(&self, trust: CallerTrust) {
        let eighths = match trust {
            _ if self.is_protected_from_eviction() => return,
            CallerTrust::Anonymous => return,
            CallerTrust::ApiKey => 6,
            CallerTrust::Essential => 7,
        };
        let mut table = self.port.table.lock();
        if table.protected.len() < self.port.connections_max() * eighths / 8
            && let Some(connection) = table.remove_anonymous(self)
        {
            table.protected.insert((trust == CallerTrust::Essential, self.recency.load(Relaxed)), connection);
            self.is_protected_from_eviction.store(true, Relaxed);
        }
    }

    /// Registers a request, unless the connection is protected.
    pub fn begin_request<B>(self: &Arc<Self>, request: &http::Request<B>) -> Option<InFlightRequest> {
        if self.is_protected_from_eviction() {
            return None;
        }
        self.requests_begun.fetch_add(1, Relaxed);
        {
            let mut table = self.port.table.lock();
            if let Some(connection) = table.remove_anonymous(self) {
                table.append_anonymous(connection);
            }
        }
        let target_bytes = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
        let header_bytes =
            |(name, value): (&http::HeaderName, &http::HeaderValue)| name.as_str().len() + value.len() + 128;
        Some(InFlightRequest(self.charge_memory(
            REQUEST_OVERHEAD_BYTES + target_bytes + request.headers().iter().map(header_bytes).sum::<usize>(),
        )))
    }

    /// Marks the connection as busy for the rest of its life. A WebSocket has no further requests.
    pub fn mark_upgraded_to_websocket(&self) {
        self.requests_begun.fetch_add(1, Relaxed);
    }

    /// Resolves when the connection is anonymous and has had no request in flight for a whole `limits.idle_timeout`.
    pub async fn wait_until_anonymous_and_idle(&self) {
        while !self.is_protected_from_eviction() {
            let ended = self.requests_ended.load(Relaxed);
            tokio::time::sleep(self.port.limits.idle_timeout).await;
            if self.requests_begun.load(Relaxed) == ended && !self.is_protected_from_eviction() {
                return;
            }
        }
        std::future::pending().await
    }

    /// Counts memory. Over the budget, the port closes the anonymous connection that holds the most.
    pub fn charge_memory(self: &Arc<Self>, bytes: usize) -> MemoryCharge {
        let mut charge = MemoryCharge { connection: self.clone(), bytes: 0 };
        charge.grow(bytes);
        charge
    }

    fn has_request_in_flight(&self) -> bool {
        self.requests_begun.load(Relaxed) != self.requests_ended.load(Relaxed)
    }
}

impl MemoryCharge {
    pub(super) fn grow(&mut self, bytes: usize) {
        let port = &self.connection.port;
        self.bytes += bytes;
        self.connection.charged_bytes.fetch_add(bytes, Relaxed);
        if port.anonymous_budget_used_bytes.fetch_add(bytes, Relaxed) + bytes > port.limits.anonymous_budget_bytes {
            port.evict_largest_memory_holder();
        }
    }
}

impl InFlightRequest {
    pub fn connection(&self) -> &Arc<Connection> {
        &self.0.connection
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.connection.charged_bytes.fetch_sub(self.bytes, Relaxed);
        self.connection.port.anonymous_budget_used_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        self.0.connection.requests_ended.fetch_add(1, Relaxed);
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut table = self.connection.port.table.lock();
        for is_essential in [false, true] {
            table.protected.remove(&(is_essential, self.connection.recency.load(Relaxed)));
        }
        table.remove_anonymous(&self.connection);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::config::Config;
    use crate::fairness::Fairness;

    /// A port with budgets of 1 MiB.
    pub(in crate::ports) fn port(connections_max: usize, anonymous_max: usize) -> Arc<Port> {
        port_of_node(&Fairness::default(), connections_max, anonymous_max)
    }

    pub(in crate::ports) fn port_of_node(
        fairness: &Fairness,
        connections_max: usize,
        anonymous_max: usize,
    ) -> Arc<Port> {
        let limits = PortLimits { anonymous_budget_bytes: 1 << 20, ..Config::for_tests("data".into()).port_limits };
        Port::new(connections_max, anonymous_max, limits, Arc::new(BodyBudget::new(fairness, 1 << 20)))
    }

    async fn admit(port: &Arc<Port>, count: usize) -> Vec<ConnectionSlot> {
        futures::future::join_all((0..count).map(|_| port.acquire_connection_slot())).await
    }

    fn evicted(slots: &[ConnectionSlot]) -> Vec<usize> {
        (0..slots.len()).filter(|n| slots[*n].connection.evicted.is_cancelled()).collect()
    }

    #[tokio::test]
    async fn api_key_callers_leave_room_for_essential_and_new_callers() {
        let port = port(16, 16);
        let slots = admit(&port, 16).await;
        for (trust, expected) in [(CallerTrust::Anonymous, 0), (CallerTrust::ApiKey, 12), (CallerTrust::Essential, 14)]
        {
            slots.iter().for_each(|slot| slot.connection.try_protect_from_eviction(trust));
            assert_eq!(slots.iter().filter(|slot| slot.connection.is_protected_from_eviction()).count(), expected);
        }
        assert!(futures::poll!(std::pin::pin!(port.acquire_connection_slot())).is_pending());
        assert_eq!(evicted(&slots), [14]);
        drop(slots);
        assert_eq!((port.open_count(), port.anonymous_count(), port.table.lock().protected.len()), (0, 0, 0));
    }

    #[tokio::test]
    async fn a_lower_limit_closes_anonymous_connections_first_and_those_of_operators_last() {
        let port = port(32, 32);
        let slots = admit(&port, 24).await;
        slots[..4].iter().for_each(|slot| slot.connection.try_protect_from_eviction(CallerTrust::Essential));
        slots[4..20].iter().for_each(|slot| slot.connection.try_protect_from_eviction(CallerTrust::ApiKey));
        let evicted: Vec<_> = slots.iter().map(|slot| slot.connection.evicted.clone()).collect();
        for slot in slots {
            tokio::spawn(async move {
                slot.connection.evicted.cancelled().await;
                drop(slot);
            });
        }
        port.set_connection_limit(16).await;
        let closed: Vec<usize> = (0..24).filter(|n| evicted[*n].is_cancelled()).collect();
        assert_eq!((closed, port.open_count()), (vec![4, 5, 6, 7, 20, 21, 22, 23], 16));

        port.set_connection_limit(32).await;
        let _more = admit(&port, 16).await;
        assert_eq!((port.open_count(), port.limit_hits(PortLimit::Connections)), (32, 8));
    }

    #[tokio::test]
    async fn a_silent_connection_is_closed_before_an_older_one_with_a_request() {
        let port = port(16, 6);
        let mut slots = admit(&port, 1).await;
        let _watch = slots[0].connection.begin_request(&http::Request::new(()));
        slots.extend(admit(&port, 7).await);
        assert_eq!(evicted(&slots), [1, 2]);
        assert_eq!(port.limit_hits(PortLimit::AnonymousConnections), 2);
    }

    #[tokio::test]
    async fn over_the_budget_only_the_largest_holder_is_closed() {
        let port = port(16, 16);
        let slots = admit(&port, 3).await;
        let held =
            [(0, 100), (1, 900), (2, 100), (0, 100)].map(|(n, kib)| slots[n].connection.charge_memory(kib << 10));
        assert_eq!(evicted(&slots), [1]);
        drop(held);
        assert_eq!(port.anonymous_budget_used_bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_anonymous_connection_without_requests_is_idle() {
        let slots = admit(&port(16, 16), 3).await;
        slots[0].connection.try_protect_from_eviction(CallerTrust::ApiKey);
        let _watch = slots[1].connection.begin_request(&http::Request::new(()));
        for (slot, expected) in slots.iter().zip([false, false, true]) {
            let idle =
                tokio::time::timeout(Duration::from_secs(3_600), slot.connection.wait_until_anonymous_and_idle()).await;
            assert_eq!(idle.is_ok(), expected);
        }
    }
}
