//! Deliveries in flight: which executor works on which trigger, with which token, and until when.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BinaryHeap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use super::Dispatcher;
use super::lanes::TakenBack;
use super::types::{Extended, HeldLease, SessionId, WorkProgress};
use crate::command::{Kind, Report, Retry, Token};
use crate::lane::{Generation, LaneId, Position};
use crate::reply::Fired;
use crate::time::{Delay, Now, Uptime};

/// A suspect, which is an offer that runs alone, waits until its executor is idle. Under a concurrency limit it blocks
/// a slot meanwhile, so it is snoozed if it is not claimed in this time.
pub(super) const SUSPECT_CLAIM_WAIT: Delay = Delay::from_secs(1);
const SUSPECT_SNOOZE: Delay = Delay::from_secs(14);
/// After this many snoozes, which take five minutes, a suspect keeps its slot, and its executor drains for it.
pub(super) const SUSPECT_SNOOZES_MAX: u32 = 20;

/// A row that was dispatched, or is being skipped or withheld, and whose outcome the log has not decided.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub lane: LaneId,
    pub position: Position,
    pub shard: u16,
    pub id: Arc<str>,
    pub fired: Fired,
    pub attempt: u32,
    pub token: Token,
    pub executor: Arc<str>,
    /// The session may be closed, because a lease outlives its session.
    pub session: SessionId,
    /// Whether a unary poll received it. No later hello will list such a lease.
    pub poll: bool,
    /// The [`Hello::instance`](super::Hello::instance) of its session.
    pub instance: u64,
    /// Whether another process took its executor's name while the stream was open. The holder may still be working, so
    /// only the deadline ends the lease.
    pub is_displaced: bool,
    /// Whether it is an [offer](super::Delivery::is_offer) that has not been claimed.
    pub is_offer: bool,
    /// When it is snoozed unless it has been claimed, or [`Uptime::MAX`]. The deadline is never later.
    pub claim_by: Uptime,
    /// The length of the lease that the delivery stated, by which the executor times its extensions. If an earlier
    /// leader made the delivery, the longest that it can have stated.
    pub length: Delay,
    /// The time from which the topic's maximum run time counts.
    pub started: Uptime,
    pub deadline: Uptime,
    pub phase: Phase,
    /// Whether this was a late first delivery, and has been counted as late.
    pub late: bool,
    pub progress: Option<Arc<WorkProgress>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The executor is working on it.
    Working,
    /// Its outcome is known here, but the log has not decided it yet.
    Deciding,
}

/// The reason why no report on a delivery will come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The lease was not extended in time.
    Expired,
    /// The topic's maximum run time has passed.
    Overran,
    /// The executor has a new process.
    Restarted,
}

/// All leases, by generation, which is unique within a partition.
#[derive(Debug, Default)]
pub(super) struct Leases {
    held: HashMap<Generation, Held, BuildHasherDefault<GenerationHasher>>,
    /// Includes stale entries of leases that ended or were extended. They are dropped when they reach the top or
    /// outnumber the others.
    deadlines: BinaryHeap<Reverse<(Uptime, Generation)>>,
}

impl Leases {
    pub fn get(&self, generation: Generation) -> Option<&Held> {
        self.held.get(&generation)
    }

    pub fn get_mut(&mut self, generation: Generation) -> Option<&mut Held> {
        self.held.get_mut(&generation)
    }

    pub fn at(&self, lane: LaneId, position: Position) -> Option<&Held> {
        self.held.get(&position.generation).filter(|held| held.lane == lane && held.position == position)
    }

    pub fn len(&self) -> usize {
        self.held.len()
    }

    pub fn insert(&mut self, mut held: Held) {
        held.deadline = held.deadline.min(held.claim_by);
        if held.phase == Phase::Working {
            self.watch(held.deadline, held.position.generation);
        }
        self.held.insert(held.position.generation, held);
    }

    pub fn remove(&mut self, generation: Generation) -> Option<Held> {
        self.held.remove(&generation)
    }

    /// Removes the lease of a row that has ended, unless the lease now refers to another position.
    pub fn remove_at(&mut self, lane: LaneId, position: Position) -> Option<Held> {
        match self.held.entry(position.generation) {
            Entry::Occupied(entry) if entry.get().lane == lane && entry.get().position == position => {
                Some(entry.remove())
            }
            _ => None,
        }
    }

    /// Sets the deadline of a lease, if it exists.
    pub fn extend(&mut self, generation: Generation, deadline: Uptime) {
        if let Some(held) = self.held.get_mut(&generation) {
            let deadline = deadline.min(held.claim_by);
            held.deadline = deadline;
            self.watch(deadline, generation);
        }
    }

    fn watch(&mut self, deadline: Uptime, generation: Generation) {
        if self.deadlines.len() > 2 * self.held.len() + 1_024 {
            let held = &self.held;
            self.deadlines.retain(|Reverse((deadline, generation))| current(held.get(generation), *deadline));
        }
        self.deadlines.push(Reverse((deadline, generation)));
    }

    /// Returns the earliest deadline of the work in flight.
    pub fn next_deadline(&mut self) -> Option<Uptime> {
        while let Some(&Reverse((deadline, generation))) = self.deadlines.peek() {
            if current(self.held.get(&generation), deadline) {
                return Some(deadline);
            }
            self.deadlines.pop();
        }
        None
    }

    /// Pops the earliest deadline if it has passed, and returns its generation.
    pub fn expired(&mut self, now: Uptime) -> Option<Generation> {
        self.next_deadline().filter(|&deadline| deadline <= now)?;
        self.deadlines.pop().map(|Reverse((_, generation))| generation)
    }

    /// Returns the generations whose leases pass the test. They are sorted, so that no result depends on hash order.
    pub fn select(&self, test: impl Fn(&Held) -> bool) -> Vec<Generation> {
        let mut found: Vec<_> = self.held.values().filter(|held| test(held)).map(|h| h.position.generation).collect();
        found.sort_unstable();
        found
    }

    #[cfg(test)]
    pub fn deadlines_len(&self) -> usize {
        self.deadlines.len()
    }
}

fn current(held: Option<&Held>, deadline: Uptime) -> bool {
    held.is_some_and(|held| held.phase == Phase::Working && held.deadline == deadline)
}

/// A hasher with one multiplication. That is safe because the log assigns generations, so callers cannot choose
/// colliding keys.
#[derive(Debug, Default)]
pub(super) struct GenerationHasher(u64);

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

impl Dispatcher {
    /// Renews the leases of work in flight, records their progress, and returns which are lost. The token identifies a
    /// lease, regardless of the caller.
    pub fn extend(&mut self, now: Now, leases: Vec<HeldLease>) -> Extended {
        let mut answer = Extended::default();
        for lease in leases {
            match self.working(&lease) {
                Some(held) => {
                    let deadline = self.deadline(now, held.lane, held.started, held.length);
                    self.leases.extend(lease.generation, deadline);
                    if lease.progress.is_some()
                        && let Some(held) = self.leases.get_mut(lease.generation)
                    {
                        held.progress.clone_from(&lease.progress);
                    }
                    answer.extended.push(lease);
                }
                None => answer.lost.push(lease),
            }
        }
        answer
    }

    /// Restarts the maximum run time of work whose handlers have not started yet. Call it before
    /// [`extend`](Self::extend).
    pub fn not_started(&mut self, now: Now, leases: &[HeldLease]) {
        for lease in leases {
            if self.working(lease).is_some()
                && let Some(held) = self.leases.get_mut(lease.generation)
            {
                held.started = now.up;
            }
        }
    }

    /// Begins the attempts of the offers among these leases. Call it before [`extend`](Self::extend), instead of
    /// [`not_started`](Self::not_started).
    pub fn claim(&mut self, now: Now, leases: &[HeldLease]) {
        for lease in leases {
            if self.working(lease).is_some_and(|held| held.is_offer)
                && let Some(held) = self.leases.get_mut(lease.generation)
            {
                held.is_offer = false;
                held.claim_by = Uptime::MAX;
                held.started = now.up;
            }
        }
    }

    /// Returns the delivery that a lease names, if it is still in flight.
    pub(super) fn working(&self, lease: &HeldLease) -> Option<&Held> {
        let held = self.leases.get(lease.generation)?;
        let is_same = held.token == lease.token && held.id == lease.id;
        let is_own = self.namespace_of(held.lane).is_some_and(|namespace| *namespace == lease.namespace);
        (held.phase == Phase::Working && is_same && is_own).then_some(held)
    }

    /// Returns when a lease that is granted now expires, for work that started at `started`. It lasts at least
    /// `length`, because an executor does not learn that its topic's lease was lowered.
    pub(super) fn deadline(&self, now: Now, lane: LaneId, started: Uptime, length: Delay) -> Uptime {
        let lease = self.topics.get(&lane.topic()).map_or(Delay::ZERO, |topic| topic.lease());
        now.up.after(lease.max(length)).min(self.run_until(lane, started)).after(self.config.lease_slack)
    }

    fn run_until(&self, lane: LaneId, started: Uptime) -> Uptime {
        let max_run = self.topics.get(&lane.topic()).and_then(|topic| topic.max_run());
        max_run.map_or(Uptime::MAX, |max_run| started.after(max_run))
    }

    /// Keeps a row that has fired from being dispatched.
    pub(super) fn hold_row(&mut self, id: LaneId, position: Position) {
        if let Some(lane) = self.lane_mut(id) {
            let bytes = lane.ready_bytes;
            lane.remove_ready(position);
            lane.hold(position);
            let freed = bytes - lane.ready_bytes;
            self.ready_bytes -= freed;
        }
    }

    /// Proposes a failed attempt for each expired lease, and a snooze for each suspect that was not claimed in time.
    pub(super) fn expire(&mut self, now: Now) {
        while let Some(generation) = self.leases.expired(now.up) {
            let held = self.leases.get(generation);
            if held.is_some_and(|held| held.claim_by <= now.up) {
                self.snooze_suspect(now, generation);
                continue;
            }
            let session = held.map(|held| held.session);
            // An executor whose stream has ended may have crashed, whatever the run time is.
            let is_present = |held: &Held| held.poll || self.sessions.contains_key(&held.session);
            let overran =
                held.is_some_and(|held| is_present(held) && self.run_until(held.lane, held.started) <= now.up);
            self.give_up(now, generation, if overran { Loss::Overran } else { Loss::Expired });
            // An executor that lets leases expire and has no credit is probably gone, so its shards move until it
            // responds again. One that still has credit keeps its shards, because it would get them back at once.
            if let Some(session) = session.filter(|&session| self.room(session) == 0) {
                self.stall(session);
            }
        }
    }

    /// Proposes a failed attempt for work in flight whose outcome will never be reported. An offer is taken back.
    pub(super) fn give_up(&mut self, now: Now, generation: Generation, loss: Loss) {
        if self.leases.get(generation).is_some_and(|held| held.is_offer) {
            return self.take_back(now, generation, TakenBack::InDoubt);
        }
        self.stop_working(now, generation);
        let Some(held) = self.leases.get(generation) else {
            return;
        };
        let report = self.report_for(held);
        let session = held.session;
        self.count_attempt(now, held.lane, held.token, held.started);
        self.expired_count += 1;
        self.note_expired(&report.namespace);
        if let Some(session) = self.sessions.get_mut(&session) {
            session.expired += 1;
        }
        let error = match loss {
            Loss::Expired => "lease expired",
            Loss::Overran => "exceeded the topic's maximum run time",
            Loss::Restarted => "executor came back without it",
        };
        // Work that overruns has not crashed its executor, so it need not run alone.
        let lease_expired = loss != Loss::Overran;
        let retry = Retry { report: Some(report), error: error.to_owned(), lease_expired, ..Retry::default() };
        self.propose_single(Kind::Retry(retry), Some(generation), None);
    }

    /// Frees the slot of a suspect through the log, so that no later leader grants its claim.
    fn snooze_suspect(&mut self, now: Now, generation: Generation) {
        let Some(held) = self.leases.get(generation) else { return };
        let snooze = Retry {
            report: Some(self.report_for(held)),
            error: "lease expired earlier; waiting for an idle worker to run alone".to_owned(),
            retry_after_ms: SUSPECT_SNOOZE.as_millis(),
            snooze: true,
            ..Retry::default()
        };
        self.revoke(held.lane, held.position);
        self.stop_working(now, generation);
        self.propose_single(Kind::Retry(snooze), Some(generation), None);
    }

    fn report_for(&self, held: &Held) -> Report {
        Report {
            namespace: self.namespace_of(held.lane).map(ToString::to_string).unwrap_or_default(),
            id: held.id.to_string(),
            generation: held.position.generation.number(),
            token: Some(held.token),
            attempt: held.attempt,
            executor: held.executor.to_string(),
        }
    }

    /// Marks the outcome of a delivery as known. It no longer counts against the limits of its executor and topic.
    pub(super) fn stop_working(&mut self, now: Now, generation: Generation) {
        let Some(held) = self.leases.get_mut(generation).filter(|held| held.phase == Phase::Working) else {
            return;
        };
        held.phase = Phase::Deciding;
        let session = held.session;
        if let Some(topic) = self.topics.get_mut(&held.lane.topic()) {
            topic.ends(held);
        }
        if let Some(session) = self.sessions.get_mut(&session) {
            session.in_flight -= 1;
        }
        self.freed(now, session);
    }

    /// Undoes `stop_working` after an outcome was rejected. The executor keeps the work, with a new lease.
    pub(super) fn resume(&mut self, now: Now, generation: Generation) {
        let Some(&Held { lane, started, length, .. }) = self.leases.get(generation) else { return };
        let deadline = self.deadline(now, lane, started, length);
        let Some(held) = self.leases.get_mut(generation).filter(|held| held.phase == Phase::Deciding) else { return };
        held.phase = Phase::Working;
        if let Some(session) = self.sessions.get_mut(&held.session) {
            session.in_flight += 1;
        }
        if let Some(topic) = self.topics.get_mut(&lane.topic()) {
            topic.begins(held);
        }
        self.leases.extend(generation, deadline);
    }

    /// Removes the lease of a row that has ended or left its lane.
    pub(super) fn forget(&mut self, now: Now, generation: Generation) {
        self.stop_working(now, generation);
        let Some(held) = self.leases.remove(generation) else {
            return;
        };
        if let Some(lane) = self.lane_mut(held.lane) {
            lane.held.remove(&held.position);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::{Class, TopicId};
    use crate::time::Timestamp;

    fn held(number: u64, deadline: u64) -> Held {
        let generation = Generation::from_number(number);
        Held {
            lane: LaneId::new(TopicId(1), Class::Normal),
            position: Position { due: Timestamp::from_millis(1), generation },
            shard: 0,
            id: "id".into(),
            fired: Fired { time: Timestamp::from_millis(1), index: 1 },
            attempt: 1,
            token: Token::default(),
            executor: "e".into(),
            session: SessionId(1),
            poll: false,
            instance: 0,
            is_displaced: false,
            is_offer: false,
            claim_by: Uptime::MAX,
            length: Delay::ZERO,
            started: Uptime::default(),
            deadline: Uptime::from_millis(deadline),
            phase: Phase::Working,
            late: false,
            progress: None,
        }
    }

    /// Fails if `watch` keeps the deadlines of ended leases. A million deliveries would leave a million entries.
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

    /// Fails if `extend` does not update `held.deadline`.
    #[test]
    fn an_extended_lease_expires_once_at_its_last_deadline() {
        let mut leases = Leases::default();
        leases.insert(held(5, 100));
        leases.extend(Generation::from_number(5), Uptime::from_millis(200));
        assert_eq!(leases.expired(Uptime::from_millis(199)), None);
        assert_eq!(leases.expired(Uptime::from_millis(200)), Some(Generation::from_number(5)));
        assert_eq!(leases.expired(Uptime::from_millis(300)), None);
    }
}
