//! A leader whose term has ended hands its leases to its successor. Running jobs then survive a planned move, even if
//! their executors do not report them within the grace period.
//!
//! The list can be late, incomplete or lost, so the grace periods still apply. It can also name a delivery that never
//! arrived. So a lease from it is *unconfirmed* until its executor renews or lists it, and its expiry uses no attempt.
//!
//! A handover also says for each topic how long anything else may still run. Without that, the new leader would hold
//! back the other slots of a concurrency limit for a whole lease.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Dispatcher, HolderKind, Lease, LeaseState};
use crate::command::FencingToken;
use crate::dispatcher::types::{ExecutorLeaseRef, RowLocation, RowSource, SessionId};
use crate::injected_bugs::{self, Bug};
use crate::lane::{Generation, TopicId};
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};

/// Executors whose names have this prefix run inside the leader, and stop with its term.
const BUILT_IN_EXECUTOR_PREFIX: &str = "bosingak.";

/// The message that carries the leases of an ended term to the next leader. A large one is sent in
/// [parts](Self::into_parts).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Handover {
    /// Sorted by namespace.
    #[prost(message, repeated, tag = "1")]
    pub leases: Vec<HandedOverLease>,
    /// Only the last part has it.
    #[prost(message, optional, tag = "2")]
    pub end: Option<HandoverEnd>,
}

/// The statement that all leases of a term have been sent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HandoverEnd {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// By the id of a topic with a concurrency limit, the time until the leases of earlier terms expire that this
    /// term's leader did not know. It is 0 if there are none.
    #[prost(btree_map = "uint32, uint64", tag = "2")]
    pub unknown_leases_remaining_ms: BTreeMap<u32, u64>,
}

impl Handover {
    /// Returns the handover of a term that ended before its dispatcher started.
    pub fn of_term_without_deliveries(term: u64) -> Handover {
        Handover { leases: Vec::new(), end: Some(HandoverEnd { term, unknown_leases_remaining_ms: BTreeMap::new() }) }
    }

    /// Splits it into parts of at most `leases_max` leases. Send each only after the previous one has been adopted.
    pub fn into_parts(mut self, leases_max: usize) -> Vec<Handover> {
        let mut parts = Vec::new();
        while self.leases.len() > leases_max {
            parts.push(Handover { leases: self.leases.drain(..leases_max).collect(), end: None });
        }
        parts.push(self);
        parts
    }
}

/// A lease of an ended term, as its leader sends it. The fields are those of the dispatcher's own lease, except that
/// times are durations: two nodes have no monotonic clock in common.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HandedOverLease {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    #[prost(message, required, tag = "4")]
    pub token: FencingToken,
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
    #[prost(string, tag = "6")]
    pub executor: String,
    #[prost(bool, tag = "7")]
    pub is_poll: bool,
    #[prost(uint64, tag = "8")]
    pub process_or_poll_id: u64,
    #[prost(bool, tag = "9")]
    pub is_offer: bool,
    #[prost(uint64, tag = "10")]
    pub duration_sent_to_executor_ms: u64,
    #[prost(uint64, tag = "11")]
    pub elapsed_ms: u64,
    #[prost(uint64, tag = "12")]
    pub remaining_ms: u64,
    #[prost(uint64, optional, tag = "13")]
    pub delivered_at_ms: Option<u64>,
}

impl HandedOverLease {
    fn reference(&self) -> ExecutorLeaseRef {
        ExecutorLeaseRef {
            namespace: self.namespace.as_str().into(),
            id: self.id.as_str().into(),
            generation: Generation::from_number(self.generation),
            token: self.token,
            attempt: self.attempt,
            progress: None,
        }
    }
}

impl Dispatcher {
    /// Returns the handover for the next leader, or `None` if that leader has no use for one. The dispatcher must
    /// deliver nothing afterwards.
    pub fn handover(&self, now: Now) -> Option<Handover> {
        let leases = self.leases_to_hand_over(now);
        let mut has_limited_topic = false;
        let mut unknown_leases_remaining_ms = BTreeMap::new();
        for topic in self.topics.values().filter(|topic| topic.info.settings.concurrency_total > 0) {
            has_limited_topic = true;
            let expiry = topic.limit_share.as_ref().map_or(Some(now.uptime), |it| it.unknown_leases.final_expiry());
            if let Some(expiry) = expiry {
                unknown_leases_remaining_ms.insert(topic.info.id.0, expiry.saturating_since(now.uptime).as_millis());
            }
        }
        if leases.is_empty() && !has_limited_topic {
            return None;
        }
        Some(Handover { leases, end: Some(HandoverEnd { term: self.term.term, unknown_leases_remaining_ms }) })
    }

    /// Returns the leases for the next leader. Those with an undecided outcome are included, because their executors
    /// will report it again.
    fn leases_to_hand_over(&self, now: Now) -> Vec<HandedOverLease> {
        let outlives_term = |held: &Lease| {
            let has_external_executor =
                !held.executor.is_empty() && !held.executor.starts_with(BUILT_IN_EXECUTOR_PREFIX);
            has_external_executor && now.uptime < held.deadline
        };
        let describe = |generation: Generation| {
            let held = self.leases.get(generation)?;
            Some(HandedOverLease {
                namespace: self.topics.namespace_of(held.lane)?.to_string(),
                id: held.id.to_string(),
                generation: generation.number(),
                token: held.token,
                attempt: held.attempt,
                executor: held.executor.to_string(),
                is_poll: held.is_poll(),
                process_or_poll_id: held.process_or_poll_id,
                is_offer: held.is_offer(),
                duration_sent_to_executor_ms: held.duration_sent_to_executor.as_millis(),
                elapsed_ms: now.uptime.saturating_since(held.started_at).as_millis(),
                remaining_ms: held.deadline.saturating_since(now.uptime).as_millis(),
                delivered_at_ms: held.delivered_at.map(Timestamp::as_millis),
            })
        };
        let mut leases: Vec<_> =
            self.leases.generations_where(outlives_term).into_iter().filter_map(describe).collect();
        leases.sort_by(|one, other| one.namespace.cmp(&other.namespace));
        leases
    }

    /// Continues the leases of an earlier leader, unless this one has newer information about their rows. Returns how
    /// many it adopted.
    pub fn accept_handover(
        &mut self,
        now: Now,
        handover: Handover,
        source: &dyn RowSource,
    ) -> Result<usize, StoreError> {
        let mut adopted_count = 0;
        for leases in handover.leases.chunk_by(|one, next| one.namespace == next.namespace) {
            let references: Vec<_> = leases.iter().map(HandedOverLease::reference).collect();
            let rows = self.leases.locate_inherited_rows(&self.term, &leases[0].namespace, &references, source)?;
            for ((lease, reference), row) in leases.iter().zip(&references).zip(rows) {
                let Some(row) = row.filter(|row| !self.was_given_up(lease, reference, row)) else { continue };
                let executor: Arc<str> = lease.executor.as_str().into();
                if self.try_adopt_lease(now, SessionId::NONE, &executor, lease.is_poll, reference, Some(row)) {
                    self.restore_lease_state(now, lease);
                    adopted_count += 1;
                }
            }
        }
        if let Some(end) = handover.end {
            let mut expiries = Vec::new();
            for (id, remaining_ms) in end.unknown_leases_remaining_ms {
                expiries.push((TopicId(id), now.uptime.after(Delay::from_millis(remaining_ms))));
            }
            self.unknown_lease_expiries_by_term.insert(end.term, expiries);
            self.adopt_expiries_of_unknown_leases(now.uptime);
        }
        Ok(adopted_count)
    }

    /// An earlier leader's expiry holds if every leader since then has handed its own leases over. After two quick
    /// moves, the second leader may not have received the handover of the first.
    fn adopt_expiries_of_unknown_leases(&mut self, now: Uptime) {
        for term in (0..self.term.term).rev() {
            let Some(expiries) = self.unknown_lease_expiries_by_term.get(&term) else { return };
            for (id, expiry) in expiries {
                if let Some(limit_share) = self.topics.get_mut(id).and_then(|it| it.limit_share.as_mut()) {
                    limit_share.unknown_leases.record_handover(now, *expiry);
                }
            }
        }
    }

    /// Remembers the release of a lease that this leader does not know, because the handover may follow it. The grace
    /// period limits their number.
    pub(in crate::dispatcher) fn record_unknown_release(&mut self, now: Now, lease: &ExecutorLeaseRef) {
        if now.uptime < self.failover_grace_end && lease.is_from_earlier_term(&self.term) {
            self.unknown_releases.insert((lease.namespace.clone(), lease.token));
        }
    }

    /// Returns whether this leader has learned that the executor does not work on a lease that it has not adopted.
    fn was_given_up(&self, lease: &HandedOverLease, reference: &ExecutorLeaseRef, row: &RowLocation) -> bool {
        let was_released = self.unknown_releases.contains(&(reference.namespace.clone(), lease.token));
        let was_taken_back =
            self.topics.lane(row.lane).is_some_and(|lane| lane.effect_of_taken_back_delivery(row.position).is_some());
        // The hello of that process has listed all work that arrived.
        let has_process_reconnected = || {
            self.sessions.iter().any(|(_, session)| {
                session.process_or_poll_id == lease.process_or_poll_id
                    && session.namespace == reference.namespace
                    && *session.executor == *lease.executor
            })
        };
        was_released || was_taken_back || (lease.process_or_poll_id != 0 && has_process_reconnected())
    }

    /// Replaces the assumptions of an adoption with the earlier leader's information.
    fn restore_lease_state(&mut self, now: Now, lease: &HandedOverLease) {
        let generation = Generation::from_number(lease.generation);
        let Some(held) = self.leases.get_mut(generation) else { return };
        held.state = if lease.is_offer {
            LeaseState::Offered
        } else if injected_bugs::is_enabled(Bug::HandoverUsesAttempt) {
            LeaseState::Running
        } else {
            LeaseState::Unconfirmed
        };
        held.holder = if lease.is_poll { HolderKind::Poll } else { HolderKind::DisplacedStream };
        held.process_or_poll_id = lease.process_or_poll_id;
        held.duration_sent_to_executor = Delay::from_millis(lease.duration_sent_to_executor_ms);
        held.started_at = Uptime::from_millis(now.uptime.as_millis().saturating_sub(lease.elapsed_ms));
        held.delivered_at = lease.delivered_at_ms.map(Timestamp::from_millis);
        self.leases.set_deadline(generation, now.uptime.after(Delay::from_millis(lease.remaining_ms)));
    }
}
