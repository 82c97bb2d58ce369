//! The leases of one term, indexed by generation and by deadline.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BinaryHeap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use crate::command::FencingToken;
use crate::dispatcher::Topics;
use crate::dispatcher::types::{ExecutorLeaseRef, RowLocation, SessionId, TermStart, WorkProgress};
use crate::lane::{Generation, LaneId, Position};
use crate::reply::FiringEntry;
use crate::time::{Delay, Timestamp, Uptime};

/// A trigger's row whose outcome the log has not decided. It was dispatched, or is kept from dispatch while a proposed
/// command ends it without an executor, such as an abort.
#[derive(Clone, Debug)]
pub struct Lease {
    pub lane: LaneId,
    pub position: Position,
    pub shard: u16,
    pub id: Arc<str>,
    /// The log entry that fired the trigger.
    pub firing_entry: FiringEntry,
    pub attempt: u32,
    pub token: FencingToken,
    pub executor: Arc<str>,
    /// The session may be closed, because a lease outlives its session.
    pub session: SessionId,
    pub holder: HolderKind,
    /// Identifies the executor process or the poll: the
    /// [`Hello::process_or_poll_id`](crate::dispatcher::Hello::process_or_poll_id) of its session.
    pub process_or_poll_id: u64,
    /// The trigger's deadline, after which an offer cannot be claimed.
    pub latest_claim: Timestamp,
    /// The length of the lease that the delivery stated, by which the executor times its extensions. If an earlier
    /// leader made the delivery, the longest that it can have stated.
    pub duration_sent_to_executor: Delay,
    /// The time from which the topic's maximum run time counts.
    pub started_at: Uptime,
    /// Unlike `started_at`, this is never reset. It is `None` after a failover, and below feature level 7.
    pub delivered_at: Option<Timestamp>,
    pub deadline: Uptime,
    pub state: LeaseState,
    /// Whether this was a late first delivery, and has been counted as late.
    pub was_counted_as_late: bool,
    /// The progress that the executor last reported.
    pub progress: Option<Arc<WorkProgress>>,
}

impl Lease {
    /// Returns a lease without a session or a deadline. It only keeps the row from being dispatched.
    pub fn without_session(row: RowLocation, id: Arc<str>, executor: Arc<str>) -> Lease {
        let RowLocation { lane, position, shard, attempt, firing_entry: fired, .. } = row;
        Lease {
            lane,
            position,
            shard,
            id,
            firing_entry: fired,
            attempt,
            token: FencingToken::default(),
            executor,
            session: SessionId::NONE,
            holder: HolderKind::Stream,
            process_or_poll_id: 0,
            latest_claim: Timestamp::MAX,
            duration_sent_to_executor: Delay::ZERO,
            started_at: Uptime::MAX,
            delivered_at: None,
            deadline: Uptime::MAX,
            state: LeaseState::AwaitingLogDecision,
            was_counted_as_late: false,
            progress: None,
        }
    }

    /// Returns whether an executor has it, and has not reported an outcome.
    pub fn is_awaiting_outcome(&self) -> bool {
        self.state != LeaseState::AwaitingLogDecision
    }

    /// Like [`is_awaiting_outcome`](Self::is_awaiting_outcome), except for an offer that has not been claimed.
    pub fn is_running(&self) -> bool {
        matches!(self.state, LeaseState::Unconfirmed | LeaseState::Running)
    }

    pub fn is_offer(&self) -> bool {
        self.state == LeaseState::Offered
    }

    pub fn is_poll(&self) -> bool {
        self.holder == HolderKind::Poll
    }
}

/// The states of a lease. The [module above](super) shows their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseState {
    /// It is an [offer](crate::dispatcher::Delivery::is_offer) that has not been claimed. Losing it uses no attempt.
    Offered,
    /// An earlier leader has [handed it over](super::handover), and its executor has not renewed it since. The delivery
    /// may never have arrived, so losing it uses no attempt.
    Unconfirmed,
    /// The executor is working on it. Losing it fails the attempt.
    Running,
    /// Its outcome is known here, but the log has not decided it yet.
    AwaitingLogDecision,
}

impl LeaseState {
    /// Returns the state in which a delivery begins.
    pub fn of_delivery(is_offer: bool) -> LeaseState {
        if is_offer { LeaseState::Offered } else { LeaseState::Running }
    }
}

/// The kind of a lease's holder. An executor that opens a new stream lists its leases. If one is missing from that
/// list, the kind decides whether its work is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderKind {
    /// A poll. No stream lists such a lease.
    Poll,
    /// A stream. If the next stream with its name does not list the lease, the work is lost.
    Stream,
    /// A stream whose process may still be working, whatever the next stream lists: another process took its name while
    /// it was open, or a change of leader ended it.
    DisplacedStream,
}

impl HolderKind {
    pub fn of_session(is_poll: bool) -> HolderKind {
        if is_poll { HolderKind::Poll } else { HolderKind::Stream }
    }
}

/// All leases, by generation, which is unique within a partition.
#[derive(Debug, Default)]
pub struct Leases {
    by_generation: HashMap<Generation, Lease, BuildHasherDefault<GenerationHasher>>,
    /// Includes stale entries of leases that ended or were extended. They are dropped when they reach the top or
    /// outnumber the others.
    deadlines: BinaryHeap<Reverse<(Uptime, Generation)>>,
    /// The counter of the latest fencing token.
    token_counter: u64,
    lost_lease_count: u64,
}

impl Leases {
    pub fn next_fencing_token(&mut self, term: &TermStart) -> FencingToken {
        self.token_counter += 1;
        FencingToken { epoch: term.epoch, term: term.term, counter: self.token_counter }
    }

    /// Returns the number of leases that were granted in this term.
    pub fn granted_count(&self) -> u64 {
        self.token_counter
    }

    /// Returns the number of attempts in this term that failed because their lease was lost before the executor
    /// reported an outcome.
    pub fn lost_lease_count(&self) -> u64 {
        self.lost_lease_count
    }

    pub fn record_lost_lease(&mut self) {
        self.lost_lease_count += 1;
    }

    pub fn get(&self, generation: Generation) -> Option<&Lease> {
        self.by_generation.get(&generation)
    }

    pub fn get_mut(&mut self, generation: Generation) -> Option<&mut Lease> {
        self.by_generation.get_mut(&generation)
    }

    pub fn get_by_position(&self, lane: LaneId, position: Position) -> Option<&Lease> {
        self.by_generation.get(&position.generation).filter(|held| held.lane == lane && held.position == position)
    }

    /// Returns the stored lease for `lease`, which is an executor's reference to it, if it is still in flight.
    pub(in crate::dispatcher) fn find_in_flight(&self, lease: &ExecutorLeaseRef, topics: &Topics) -> Option<&Lease> {
        let held = self.get(lease.generation)?;
        let is_same = held.token == lease.token && held.id == lease.id;
        let is_same_namespace = topics.namespace_of(held.lane) == Some(&lease.namespace);
        (held.is_awaiting_outcome() && is_same && is_same_namespace).then_some(held)
    }

    /// Marks the leases of a session whose executor's name another process has taken.
    pub fn mark_displaced(&mut self, session: SessionId) {
        self.by_generation
            .values_mut()
            .filter(|held| held.session == session)
            .for_each(|held| held.holder = HolderKind::DisplacedStream);
    }

    pub fn len(&self) -> usize {
        self.by_generation.len()
    }

    pub fn insert(&mut self, held: Lease) {
        if held.is_awaiting_outcome() {
            self.push_deadline(held.deadline, held.position.generation);
        }
        self.by_generation.insert(held.position.generation, held);
    }

    pub fn remove(&mut self, generation: Generation) -> Option<Lease> {
        self.by_generation.remove(&generation)
    }

    /// Removes the lease of a row that has ended, unless the lease now refers to another position.
    pub fn remove_at(&mut self, lane: LaneId, position: Position) -> Option<Lease> {
        match self.by_generation.entry(position.generation) {
            Entry::Occupied(entry) if entry.get().lane == lane && entry.get().position == position => {
                Some(entry.remove())
            }
            _ => None,
        }
    }

    /// Sets the deadline of a lease, if it exists.
    pub fn set_deadline(&mut self, generation: Generation, deadline: Uptime) {
        if let Some(held) = self.by_generation.get_mut(&generation) {
            held.deadline = deadline;
            self.push_deadline(deadline, generation);
        }
    }

    fn push_deadline(&mut self, deadline: Uptime, generation: Generation) {
        if self.deadlines.len() > 2 * self.by_generation.len() + 1_024 {
            let held = &self.by_generation;
            self.deadlines
                .retain(|Reverse((deadline, generation))| is_current_deadline(held.get(generation), *deadline));
        }
        self.deadlines.push(Reverse((deadline, generation)));
    }

    /// Returns the earliest deadline of the work in flight.
    pub fn next_deadline(&mut self) -> Option<Uptime> {
        while let Some(&Reverse((deadline, generation))) = self.deadlines.peek() {
            if is_current_deadline(self.by_generation.get(&generation), deadline) {
                return Some(deadline);
            }
            self.deadlines.pop();
        }
        None
    }

    /// Pops the earliest deadline if it has passed, and returns its generation.
    pub fn pop_expired(&mut self, now: Uptime) -> Option<Generation> {
        self.next_deadline().filter(|&deadline| deadline <= now)?;
        self.deadlines.pop().map(|Reverse((_, generation))| generation)
    }

    /// Returns the generations whose leases pass the test. They are sorted, so that no result depends on hash order.
    pub fn generations_where(&self, predicate: impl Fn(&Lease) -> bool) -> Vec<Generation> {
        let mut generations: Vec<_> =
            self.by_generation.values().filter(|held| predicate(held)).map(|held| held.position.generation).collect();
        generations.sort_unstable();
        generations
    }

    #[cfg(test)]
    pub fn deadlines_len(&self) -> usize {
        self.deadlines.len()
    }
}

fn is_current_deadline(held: Option<&Lease>, deadline: Uptime) -> bool {
    held.is_some_and(|held| held.is_awaiting_outcome() && held.deadline == deadline)
}

/// A hasher with one multiplication. That is safe because the log assigns generations, so callers cannot choose
/// colliding keys.
#[derive(Debug, Default)]
struct GenerationHasher(u64);

impl Hasher for GenerationHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(u64::from(byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        let product = (self.0 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = product ^ (product >> 32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::{Class, TopicId};
    use crate::time::Timestamp;

    fn held(number: u64, deadline: u64) -> Lease {
        let generation = Generation::from_number(number);
        Lease {
            lane: LaneId::new(TopicId(1), Class::Normal),
            position: Position { due: Timestamp::from_millis(1), generation },
            shard: 0,
            id: "id".into(),
            firing_entry: FiringEntry { time: Timestamp::from_millis(1), index: 1 },
            attempt: 1,
            token: FencingToken::default(),
            executor: "e".into(),
            session: SessionId(1),
            holder: HolderKind::Stream,
            process_or_poll_id: 0,
            latest_claim: Timestamp::MAX,
            duration_sent_to_executor: Delay::ZERO,
            started_at: Uptime::default(),
            delivered_at: None,
            deadline: Uptime::from_millis(deadline),
            state: LeaseState::Running,
            was_counted_as_late: false,
            progress: None,
        }
    }

    /// Fails if `push_deadline` keeps the deadlines of ended leases. A million deliveries would leave a million
    /// entries.
    #[test]
    fn memory_grows_only_with_the_leases_in_flight() {
        let mut leases = Leases::default();
        for number in 0..1_000_000 {
            leases.insert(held(number, 30_000 + number));
            if number >= 100 {
                leases.remove(Generation::from_number(number - 100));
            }
        }
        assert_eq!(leases.len(), 100);
        assert!(leases.deadlines_len() < 2_000, "{} deadlines", leases.deadlines_len());
    }

    /// Fails if `set_deadline` does not update `held.deadline`.
    #[test]
    fn an_extended_lease_expires_once_at_its_last_deadline() {
        let mut leases = Leases::default();
        leases.insert(held(5, 100));
        leases.set_deadline(Generation::from_number(5), Uptime::from_millis(200));
        assert_eq!(leases.pop_expired(Uptime::from_millis(199)), None);
        assert_eq!(leases.pop_expired(Uptime::from_millis(200)), Some(Generation::from_number(5)));
        assert_eq!(leases.pop_expired(Uptime::from_millis(300)), None);
    }
}
