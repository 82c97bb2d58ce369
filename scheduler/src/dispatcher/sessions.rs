//! Executor sessions: their credit, and the adoption of leases that executors already hold.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Dispatcher;
use super::lanes::TakenBack;
use super::leases::{Held, Loss, Phase};
use super::types::{Cause, Delivery, HeldLease, Hello, Located, Origin, RowSource, SessionId, Welcome};
use crate::lane::{Generation, TopicId};
use crate::store::StoreError;
use crate::time::{Delay, Now, Uptime};

#[derive(Debug)]
pub(super) struct Session {
    pub executor: Arc<str>,
    pub namespace: Arc<str>,
    pub names: Vec<Arc<str>>,
    /// The subscribed topics that exist.
    pub topics: Vec<TopicId>,
    pub poll: bool,
    pub accepts_offers: bool,
    pub handlers: u32,
    /// See [`Hello::instance`].
    pub instance: u64,
    /// Number of further deliveries that the executor allows.
    pub credit: u32,
    pub in_flight: u32,
    pub in_flight_max: u32,
    /// Bytes of deliveries that the executor still accepts.
    pub bytes_left: usize,
    pub draining: bool,
    /// Whether its shards were moved to other executors until it responds again.
    pub stalled: bool,
    /// Since when it has accepted no deliveries. Meaningful only while `room()` is 0.
    pub dry_since: Uptime,
    /// Deliveries collected during the current poll.
    pub outbox: Vec<Delivery>,
    pub outbox_bytes: usize,
    pub delivered: u64,
    pub expired: u64,
}

impl Session {
    /// Returns how many deliveries it accepts now.
    pub fn room(&self) -> u32 {
        if self.draining || self.bytes_left == 0 {
            0
        } else {
            self.credit.min(self.in_flight_max.saturating_sub(self.in_flight))
        }
    }

    fn takes_part(&self) -> bool {
        !self.draining && !self.stalled
    }
}

impl Dispatcher {
    /// Opens a session, and adopts the leases that the executor still works on, so that they are not delivered again.
    ///
    /// A lease is adopted if its token is the latest known one and the row still waits for that attempt. The lease then
    /// restarts from now.
    ///
    /// A stream replaces an older stream of the same executor. Work that the executor was given but does not list
    /// counts as a failed attempt at once, so that work that crashes its executor eventually runs out of attempts. But
    /// if the work was sent to the same instance, it never arrived, and is dispatched again without using an attempt.
    /// And if the replaced stream is that of another process, that process may still be working, and keeps its leases.
    ///
    /// If the source cannot be read, the new session is closed again.
    pub fn open(&mut self, now: Now, hello: Hello, source: &dyn RowSource) -> Result<Welcome, StoreError> {
        let same = |s: &Session| !s.poll && s.namespace == hello.namespace && s.executor == hello.executor;
        let replaced = if hello.poll { None } else { self.sessions.iter().find(|(_, s)| same(s)).map(|(&id, _)| id) };
        if let Some(replaced) = replaced {
            self.displace(replaced, &hello);
            self.close(replaced);
        }
        self.last_session += 1;
        let id = SessionId(self.last_session);
        let mut names = hello.topics;
        names.sort_unstable();
        names.dedup();
        let topic = |name: &Arc<str>| self.names.get(&(hello.namespace.clone(), name.clone())).copied();
        let session = Session {
            topics: names.iter().filter_map(topic).collect(),
            names,
            executor: hello.executor,
            namespace: hello.namespace,
            poll: hello.poll,
            accepts_offers: hello.accepts_offers,
            handlers: hello.handlers.max(1),
            instance: hello.instance,
            credit: hello.in_flight_max,
            in_flight: 0,
            in_flight_max: hello.in_flight_max,
            bytes_left: hello.bytes_max,
            draining: false,
            stalled: false,
            dry_since: now.up,
            outbox: Vec::new(),
            outbox_bytes: 0,
            delivered: 0,
            expired: 0,
        };
        let (executor, namespace) = (session.executor.clone(), session.namespace.clone());
        self.sessions.insert(id, session);
        let mut held = hello.held;
        held.retain(|lease| lease.namespace == namespace);
        let located = match self.locate(&namespace, &held, source) {
            Ok(located) => located,
            Err(error) => {
                self.close(id);
                return Err(error);
            }
        };
        // Listed work has started, even if its lease cannot be adopted.
        let listed: BTreeSet<Generation> = held.iter().map(|lease| lease.generation).collect();
        let mut adopted = Vec::new();
        for (lease, located) in held.into_iter().zip(located) {
            if self.adopt(now, id, &executor, hello.poll, &lease, located) {
                adopted.push(lease);
            }
        }
        if let Some(session) = self.sessions.get_mut(&id) {
            session.credit = session.in_flight_max.saturating_sub(adopted.len().try_into().unwrap_or(u32::MAX));
            if hello.credit > 0 {
                session.credit = session.credit.min(hello.credit);
            }
        }
        self.take_back_lost_polls(now, &namespace, &executor, &hello.lost_polls);
        if !hello.poll {
            self.greet(&namespace, &executor);
            let lost = self.leases.select(|held| {
                held.phase == Phase::Working && !held.poll && held.session != id && held.executor == executor
            });
            for generation in lost {
                let of_tenant = |held: &Held| self.namespace_of(held.lane).is_some_and(|n| *n == namespace);
                let Some(held) = self.leases.get(generation).filter(|held| of_tenant(held)) else { continue };
                if hello.instance != 0 && held.instance == hello.instance && !listed.contains(&generation) {
                    self.take_back(now, generation, TakenBack::InDoubt);
                } else if !held.is_displaced {
                    self.give_up(now, generation, Loss::Restarted);
                }
            }
        }
        self.regroup_session(id);
        Ok(Welcome { session: id, adopted, replaced })
    }

    /// Marks the leases of an open stream as displaced, if `hello` comes from another process with the same name.
    fn displace(&mut self, session: SessionId, hello: &Hello) {
        let instance = self.sessions.get(&session).map_or(0, |session| session.instance);
        // A process changes its instance when it has forgotten work, but it still lists its other leases.
        let lists_own = || hello.held.iter().any(|it| self.working(it).is_some_and(|held| held.session == session));
        if instance == 0 || hello.instance == 0 || instance == hello.instance || lists_own() {
            return;
        }
        for generation in self.leases.select(|held| held.session == session) {
            if let Some(held) = self.leases.get_mut(generation) {
                held.is_displaced = true;
            }
        }
    }

    /// Looks up the rows of leases from earlier terms. Returns `None` for other leases, and for those that this
    /// dispatcher already holds.
    fn locate(
        &self,
        namespace: &str,
        held: &[HeldLease],
        source: &dyn RowSource,
    ) -> Result<Vec<Option<Located>>, StoreError> {
        let unknown = |lease: &HeldLease| self.leases.get(lease.generation).is_none() && self.of_earlier_term(lease);
        let (numbers, asked): (Vec<usize>, Vec<_>) = held
            .iter()
            .enumerate()
            .filter(|(_, lease)| unknown(lease))
            .map(|(n, l)| (n, (&*l.id, l.generation)))
            .unzip();
        let mut located = vec![None; held.len()];
        if !asked.is_empty() {
            for (number, found) in numbers.into_iter().zip(source.locate(namespace, &asked)?) {
                located[number] = found;
            }
        }
        Ok(located)
    }

    /// Adopts a lease if it is the latest one of a row that waits for this attempt.
    fn adopt(
        &mut self,
        now: Now,
        session: SessionId,
        executor: &Arc<str>,
        poll: bool,
        lease: &HeldLease,
        located: Option<Located>,
    ) -> bool {
        let (lane, position, shard, attempt, fired) = match self.leases.get(lease.generation) {
            // If two executors claim the same row, the latest token wins.
            Some(held) => {
                let newest = held.token == lease.token || held.token < lease.token && self.of_earlier_term(lease);
                let same = held.id == lease.id && held.attempt == lease.attempt;
                // A lease that is listed twice is held once.
                if held.phase != Phase::Working || held.session == session || !same || !newest {
                    return false;
                }
                (held.lane, held.position, held.shard, held.attempt, held.fired)
            }
            None => match located {
                Some(Located { lane, position, shard, attempt, ended_token, fired })
                    if attempt == lease.attempt
                        && position.generation == lease.generation
                        && ended_token < Some(lease.token) =>
                {
                    (lane, position, shard, attempt, fired)
                }
                _ => return false,
            },
        };
        if self.namespace_of(lane).is_none_or(|namespace| *namespace != lease.namespace) {
            return false;
        }
        // A new leader does not know when the work started, so its maximum run time counts from the adoption.
        let known = self.leases.get(lease.generation);
        let topic = self.topics.get(&lane.topic());
        let longest = topic.map_or(Delay::ZERO, |topic| topic.lease().max(topic.former_leases.longest(position.due)));
        let (started, length) = known.map_or((now.up, longest), |held| (held.started, held.length));
        let lists_offers = poll && self.sessions.get(&session).is_some_and(|session| session.accepts_offers);
        let is_offer = self.working(lease).map_or(lists_offers, |held| held.is_offer);
        let claim_by = self.working(lease).map_or(Uptime::MAX, |held| held.claim_by);
        let progress = lease.progress.clone().or_else(|| self.working(lease)?.progress.clone());
        self.forget(now, lease.generation);
        let deadline = self.deadline(now, lane, started, length);
        if self.lane(lane).is_none() {
            return false;
        }
        self.hold_row(lane, position);
        let instance = self.sessions.get(&session).map_or(0, |session| session.instance);
        let is_inherited = self.of_earlier_term(lease);
        let Some(topic) = self.topics.get_mut(&lane.topic()) else {
            return false;
        };
        if let Some(lending) = topic.lending.as_mut().filter(|_| is_inherited) {
            lending.inherited.adopt(lease.generation);
        }
        let held = Held {
            lane,
            position,
            shard,
            id: lease.id.clone(),
            fired,
            attempt,
            token: lease.token,
            executor: executor.clone(),
            session,
            poll,
            instance,
            is_displaced: false,
            is_offer,
            claim_by,
            length,
            started,
            deadline,
            phase: Phase::Working,
            // The previous leader's lateness records are lost.
            late: false,
            progress,
        };
        topic.begins(&held);
        self.leases.insert(held);
        if let Some(session) = self.sessions.get_mut(&session) {
            session.in_flight += 1;
        }
        true
    }

    fn of_earlier_term(&self, lease: &HeldLease) -> bool {
        lease.token.epoch == self.term.epoch && lease.token.term < self.term.term
    }

    /// Grants credit for more deliveries, up to the executor's limit of deliveries in flight.
    pub fn credit(&mut self, now: Now, session: SessionId, deliveries: u32) {
        if let Some(session) = self.sessions.get_mut(&session) {
            session.credit = session.credit.saturating_add(deliveries).min(session.in_flight_max);
        }
        self.freed(now, session);
    }

    /// Raises a session's limit of deliveries in flight to `in_flight_max`, and takes back unused credit.
    pub fn resize(&mut self, session: SessionId, in_flight_max: u32, withdrawn: u32) {
        if let Some(session) = self.sessions.get_mut(&session) {
            session.in_flight_max = session.in_flight_max.max(in_flight_max);
            session.credit = session.credit.saturating_sub(withdrawn);
        }
    }

    /// Stops deliveries to a session and moves its shards. The executor keeps its work in flight.
    pub fn drain(&mut self, session: SessionId) {
        if let Some(open) = self.sessions.get_mut(&session) {
            open.draining = true;
            self.regroup_session(session);
        }
    }

    /// Ends a session, and moves its shards with their undelivered rows at once. Its leases run to their deadlines,
    /// because the executor may have lost only its stream, and may continue on another stream or with unary calls.
    /// Unknown sessions are ignored.
    pub fn close(&mut self, session: SessionId) {
        let Some(closed) = self.sessions.remove(&session) else {
            return;
        };
        self.results.remove(&Origin::Session(session));
        for topic in closed.topics {
            self.regroup(topic);
        }
    }

    /// Returns how many deliveries the session accepts now.
    pub(super) fn room(&self, session: SessionId) -> u32 {
        self.sessions.get(&session).map_or(0, Session::room)
    }

    /// Returns the shards of a stalled session to it, if it accepts deliveries again.
    pub(super) fn freed(&mut self, now: Now, session: SessionId) {
        let Some(open) = self.sessions.get_mut(&session) else {
            return;
        };
        if open.room() == 0 {
            return;
        }
        open.dry_since = now.up;
        if std::mem::take(&mut open.stalled) {
            self.regroup_session(session);
        }
    }

    /// Moves the shards of a session that accepts no deliveries to the other sessions.
    pub(super) fn stall(&mut self, session: SessionId) {
        if let Some(open) = self.sessions.get_mut(&session)
            && !std::mem::replace(&mut open.stalled, true)
        {
            self.regroup_session(session);
        }
    }

    pub(super) fn regroup_session(&mut self, session: SessionId) {
        let topics = self.sessions.get(&session).map(|s| s.topics.clone()).unwrap_or_default();
        for topic in topics {
            self.regroup(topic);
        }
    }

    /// Redistributes a topic's shards and ready rows among its active sessions.
    pub(super) fn regroup(&mut self, id: TopicId) {
        let Some(topic) = self.topics.get_mut(&id) else {
            return;
        };
        let members = self.sessions.iter().filter(|(_, session)| session.takes_part() && session.topics.contains(&id));
        topic.shards.share(members.map(|(&session, open)| (session, &*open.executor)));
        for lane in &mut topic.lanes {
            let bytes = lane.ready_bytes;
            lane.share(&topic.shards);
            self.ready_bytes -= bytes - lane.ready_bytes;
        }
        // Only topics with executors take part in the round robin.
        let served = &mut self.namespaces[topic.namespace].topics;
        match (served.binary_search(&id), topic.shards.members().is_empty()) {
            (Err(place), false) => served.insert(place, id),
            (Ok(place), true) => drop(served.remove(place)),
            _ => {}
        }
        for lane in topic.lanes.iter_mut().filter(|lane| lane.backlog() && topic.shards.members().is_empty()) {
            lane.cause = Some(Cause::NoExecutor);
        }
        self.unannounced.insert(id);
    }
}
