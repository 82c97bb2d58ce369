//! Executor sessions: their credit, and the adoption of leases that executors already hold.
//!
//! A session is an executor's stream, or one unary poll. It begins with a *hello*, which lists the leases that the
//! executor still works on. To *adopt* such a lease is to continue it, instead of delivering its row again. A session
//! is *stalled* while its shards are with other executors, because it accepted no deliveries for too long.
//!
//! A hello's *instance* identifies the executor's process, or the poll. It is 0 if the executor gives none.

mod table;

use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) use table::{Session, Sessions};

use super::lanes::DeliverySideEffect;
use super::leases::{HolderKind, Lease, LeaseLoss, LeaseState, Leases};
use super::types::{ExecutorLeaseRef, Hello, RowLocation, RowSource, SessionId, TermStart, WaitCause, Welcome};
use super::{Dispatcher, ShareTracker};
use crate::lane::{Generation, TopicId};
use crate::store::StoreError;
use crate::time::{Delay, Now};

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
    pub fn open_session(&mut self, now: Now, hello: Hello, source: &dyn RowSource) -> Result<Welcome, StoreError> {
        let replaced = if hello.is_poll { None } else { self.sessions.find_stream(&hello.namespace, &hello.executor) };
        if let Some(replaced) = replaced {
            self.displace_if_other_process(replaced, &hello);
            self.close_session(replaced);
        }
        let mut topic_names = hello.topics;
        topic_names.sort_unstable();
        topic_names.dedup();
        let topic = |name: &Arc<str>| Some(self.topics.find_by_name(&hello.namespace, name)?.info.id);
        let session = Session {
            existing_topic_ids: topic_names.iter().filter_map(topic).collect(),
            topic_names,
            executor: hello.executor,
            namespace: hello.namespace,
            is_poll: hello.is_poll,
            accepts_offers: hello.accepts_offers,
            reports_occupancy: hello.reports_occupancy,
            run_alone_exempt_topics: hello.run_alone_exempt_topics,
            handler_count: hello.handler_count.max(1),
            process_or_poll_id: hello.process_or_poll_id,
            credit: hello.in_flight_max,
            in_flight_max: hello.in_flight_max,
            bytes_left: hello.bytes_max,
            out_of_credit_since: now.uptime,
            ..Session::default()
        };
        let executor = session.executor.clone();
        let namespace = session.namespace.clone();
        let id = self.sessions.insert(session);
        let mut held = hello.held_leases;
        held.retain(|lease| lease.namespace == namespace);
        let located = match self.leases.locate_inherited_rows(&self.term, &namespace, &held, source) {
            Ok(located) => located,
            Err(error) => {
                self.close_session(id);
                return Err(error);
            }
        };
        // Listed work has started, even if its lease cannot be adopted.
        let listed: BTreeSet<Generation> = held.iter().map(|lease| lease.generation).collect();
        let mut adopted = Vec::new();
        for (lease, located) in held.into_iter().zip(located) {
            if self.try_adopt_lease(now, id, &executor, hello.is_poll, &lease, located) {
                adopted.push(lease);
            }
        }
        if let Some(session) = self.sessions.get_mut(id) {
            session.credit = session.in_flight_max.saturating_sub(adopted.len().try_into().unwrap_or(u32::MAX));
            // A credit of 0 in the hello means the full `in_flight_max`.
            if hello.reduced_initial_credit > 0 {
                session.credit = session.credit.min(hello.reduced_initial_credit);
            }
            if let Some(occupancy) = hello.occupancy {
                session.credit = 0;
                self.report_occupancy(id, occupancy);
            }
        }
        // A lost poll is one whose response never reached the executor.
        self.take_back_lost_polls(now, &namespace, &executor, &hello.lost_poll_ids);
        if !hello.is_poll {
            ShareTracker::record_all_leases_listed(&mut self.topics, &namespace, &executor);
            self.end_unadopted_leases(now, id, &namespace, &executor, hello.process_or_poll_id, &listed);
        }
        self.reassign_session_topics(id);
        Ok(Welcome { session: id, adopted, replaced_session: replaced })
    }

    /// Ends the leases of an executor's earlier streams that its new session `id` has not adopted.
    fn end_unadopted_leases(
        &mut self,
        now: Now,
        id: SessionId,
        namespace: &Arc<str>,
        executor: &Arc<str>,
        instance: u64,
        listed: &BTreeSet<Generation>,
    ) {
        let lost = self.leases.generations_where(|held| {
            held.is_awaiting_outcome() && !held.is_poll() && held.session != id && held.executor == *executor
        });
        for generation in lost {
            let is_in_namespace = |held: &Lease| self.topics.namespace_of(held.lane) == Some(namespace);
            let Some(held) = self.leases.get(generation).filter(|held| is_in_namespace(held)) else { continue };
            if instance != 0 && held.process_or_poll_id == instance && !listed.contains(&generation) {
                self.take_back_for_redelivery(now, generation, DeliverySideEffect::PossibleEffect);
            } else if held.holder == HolderKind::Stream {
                self.fail_lost_attempt(now, generation, LeaseLoss::ExecutorRestarted);
            }
        }
    }

    /// Marks the leases of an open stream as displaced, if `hello` comes from another process with the same name. The
    /// old process may still be working, so only their deadlines end such leases.
    fn displace_if_other_process(&mut self, session: SessionId, hello: &Hello) {
        let instance = self.sessions.get(session).map_or(0, |session| session.process_or_poll_id);
        // A process changes its instance when it has forgotten work, but it still lists its other leases.
        let lists_own_lease = || {
            hello.held_leases.iter().any(|lease| {
                self.leases.find_in_flight(lease, &self.topics).is_some_and(|held| held.session == session)
            })
        };
        if instance == 0 || hello.process_or_poll_id == 0 || instance == hello.process_or_poll_id || lists_own_lease() {
            return;
        }
        self.leases.mark_displaced(session);
    }

    /// Adopts a lease if it is the latest one of a row that waits for this attempt.
    pub(super) fn try_adopt_lease(
        &mut self,
        now: Now,
        session: SessionId,
        executor: &Arc<str>,
        is_poll: bool,
        lease: &ExecutorLeaseRef,
        inherited_row: Option<RowLocation>,
    ) -> bool {
        let row = match self.leases.get(lease.generation) {
            // If two executors claim the same row, the latest token wins.
            Some(held) => {
                let is_newest =
                    held.token == lease.token || held.token < lease.token && lease.is_from_earlier_term(&self.term);
                let is_same_attempt = held.id == lease.id && held.attempt == lease.attempt;
                // A lease that is listed twice is held once.
                if !held.is_awaiting_outcome() || held.session == session || !is_same_attempt || !is_newest {
                    return false;
                }
                let Lease { lane, position, shard, attempt, firing_entry: fired, .. } = *held;
                RowLocation { lane, position, shard, attempt, last_ended_lease_token: None, firing_entry: fired }
            }
            None => match inherited_row {
                Some(row)
                    if row.attempt == lease.attempt
                        && row.position.generation == lease.generation
                        && row.last_ended_lease_token < Some(lease.token) =>
                {
                    row
                }
                _ => return false,
            },
        };
        let RowLocation { lane, position, .. } = row;
        if self.topics.namespace_of(lane) != Some(&lease.namespace) {
            return false;
        }
        // A new leader does not know when the work started, so its maximum run time counts from the adoption.
        let known_lease = self.leases.get(lease.generation);
        let topic = self.topics.get(&lane.topic());
        // It does not know the lease's duration either, so it assumes the longest that the topic can have had.
        let longest = topic.map_or(Delay::ZERO, |topic| {
            topic.lease_duration().max(topic.lease_duration_history.longest_former_lease_for(position.due))
        });
        let (started, lease_duration) =
            known_lease.map_or((now.uptime, longest), |held| (held.started_at, held.duration_sent_to_executor));
        let lists_offers = is_poll && self.sessions.get(session).is_some_and(|session| session.accepts_offers);
        let in_flight_lease = self.leases.find_in_flight(lease, &self.topics);
        let is_offer = in_flight_lease.map_or(lists_offers, Lease::is_offer);
        let delivered_at = in_flight_lease.and_then(|held| held.delivered_at);
        let progress = lease.progress.clone().or_else(|| in_flight_lease?.progress.clone());
        self.remove_lease(now, lease.generation);
        let deadline = self.lease_deadline(now, lane, started, lease_duration);
        if self.topics.lane(lane).is_none() {
            return false;
        }
        self.exclude_row_from_dispatch(lane, position);
        let instance = self.sessions.get(session).map_or(0, |session| session.process_or_poll_id);
        let is_inherited = lease.is_from_earlier_term(&self.term);
        let Some(topic) = self.topics.get_mut(&lane.topic()) else {
            return false;
        };
        // Until now, this leader could only assume that such a lease occupies a slot of the concurrency limit.
        if let Some(limit_share) = topic.limit_share.as_mut().filter(|_| is_inherited) {
            limit_share.unknown_leases.adopt(lease.generation);
        }
        let held = Lease {
            token: lease.token,
            session,
            holder: HolderKind::of_session(is_poll),
            process_or_poll_id: instance,
            duration_sent_to_executor: lease_duration,
            started_at: started,
            delivered_at,
            deadline,
            state: LeaseState::of_delivery(is_offer),
            progress,
            ..Lease::without_session(row, lease.id.clone(), executor.clone())
        };
        topic.add_to_in_flight(&held);
        self.leases.insert(held);
        if let Some(session) = self.sessions.get_mut(session) {
            session.in_flight += 1;
        }
        true
    }

    /// Grants credit for more deliveries, up to the executor's limit of deliveries in flight.
    pub fn grant_credit(&mut self, now: Now, session: SessionId, deliveries: u32) {
        if let Some(session) = self.sessions.get_mut(session) {
            session.credit = session.credit.saturating_add(deliveries).min(session.in_flight_max);
        }
        self.unstall_if_accepting_deliveries(now, session);
    }

    /// Raises a session's limit of deliveries in flight to `in_flight_max`, and takes back unused credit.
    pub fn resize_session(&mut self, session: SessionId, in_flight_max: u32, withdrawn_credit: u32) {
        if let Some(session) = self.sessions.get_mut(session) {
            session.in_flight_max = session.in_flight_max.max(in_flight_max);
            session.credit = session.credit.saturating_sub(withdrawn_credit);
        }
    }

    /// Stops deliveries to a session and moves its shards. The executor keeps its work in flight.
    pub fn drain_session(&mut self, session: SessionId) {
        if let Some(state) = self.sessions.get_mut(session) {
            state.draining = true;
            self.reassign_session_topics(session);
        }
    }

    /// Ends a session, and moves its shards with their undelivered rows at once. Its leases run to their deadlines,
    /// because the executor may have lost only its stream, and may continue on another stream or with unary calls.
    /// Unknown sessions are ignored.
    pub fn close_session(&mut self, session: SessionId) {
        let Some(closed) = self.sessions.remove(session) else {
            return;
        };
        for topic in closed.existing_topic_ids {
            self.reassign_shards(topic);
        }
    }

    /// Returns the shards of a stalled session to it, if it accepts deliveries again.
    pub(super) fn unstall_if_accepting_deliveries(&mut self, now: Now, session: SessionId) {
        let Some(state) = self.sessions.get_mut(session) else {
            return;
        };
        if state.free_credit() == 0 {
            return;
        }
        state.out_of_credit_since = now.uptime;
        if std::mem::take(&mut state.stalled) {
            self.reassign_session_topics(session);
        }
    }

    /// Moves the shards of a session that accepts no deliveries to the other sessions.
    pub(super) fn mark_stalled_and_move_shards(&mut self, session: SessionId) {
        if let Some(state) = self.sessions.get_mut(session)
            && !std::mem::replace(&mut state.stalled, true)
        {
            self.reassign_session_topics(session);
        }
    }

    pub(super) fn reassign_session_topics(&mut self, session: SessionId) {
        let topics = self.sessions.get(session).map(|session| session.existing_topic_ids.clone()).unwrap_or_default();
        for topic in topics {
            self.reassign_shards(topic);
        }
    }

    /// Redistributes a topic's shards and ready rows among its active sessions.
    pub(super) fn reassign_shards(&mut self, id: TopicId) {
        let Some(topic) = self.topics.get_mut(&id) else {
            return;
        };
        // The topic's *members* are the sessions that can own its shards.
        let members = self
            .sessions
            .iter()
            .filter(|(_, session)| session.can_own_shards() && session.existing_topic_ids.contains(&id));
        topic.shards.redistribute(members.map(|(&session, state)| (session, &*state.executor)));
        for lane in &mut topic.lanes {
            let bytes = lane.ready_bytes;
            lane.redistribute(&topic.shards);
            self.total_ready_bytes -= bytes - lane.ready_bytes;
        }
        for lane in topic.lanes.iter_mut().filter(|lane| lane.has_backlog() && topic.shards.members().is_empty()) {
            lane.delivery_wait_cause = Some(WaitCause::NoExecutor);
        }
        // The topic's executors must be notified of their new numbers of shards.
        self.topics_with_unannounced_shards.insert(id);
    }
}

impl Leases {
    /// Looks up the rows of leases from earlier terms. Returns `None` for other leases, and for those that this
    /// dispatcher already holds.
    pub(super) fn locate_inherited_rows(
        &self,
        term: &TermStart,
        namespace: &str,
        held: &[ExecutorLeaseRef],
        source: &dyn RowSource,
    ) -> Result<Vec<Option<RowLocation>>, StoreError> {
        let is_unknown =
            |lease: &ExecutorLeaseRef| self.get(lease.generation).is_none() && lease.is_from_earlier_term(term);
        let (indexes, keys): (Vec<usize>, Vec<_>) = held
            .iter()
            .enumerate()
            .filter(|(_, lease)| is_unknown(lease))
            .map(|(index, lease)| (index, (&*lease.id, lease.generation)))
            .unzip();
        let mut located = vec![None; held.len()];
        if !keys.is_empty() {
            for (index, row) in indexes.into_iter().zip(source.locate_fired(namespace, &keys)?) {
                located[index] = row;
            }
        }
        Ok(located)
    }
}
