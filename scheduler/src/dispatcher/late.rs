//! Finds the main cause of each late trigger.
//!
//! The time from due to first delivery is divided into three parts: without a leader, until the log fired the trigger,
//! and until it was dispatched. The longest part determines the cause. A trigger that is on time costs one comparison
//! at dispatch, one at completion, and one flag while it is in flight.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Dispatcher;
use super::leases::Held;
use super::types::{Cause, Row, Topic};
use crate::lane::{Generation, LaneId};
use crate::time::{Delay, Now, Timestamp};

/// Maximum number of late triggers kept until the caller takes them. Older ones are only counted.
const RECENT_MAX: usize = 1_000;
/// Maximum number of slowly committed entries that are remembered.
const SLOW_MAX: usize = 256;
/// Maximum number of triggers with a failed attempt that are remembered.
const FAILED_MAX: usize = 4_096;

/// The main cause of a trigger's lateness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LateCause {
    /// It was due while the partition had no serving leader.
    NoLeader = 0,
    /// The entry that fired it was committed late, although there was a leader.
    Consensus = 1,
    /// It had fired, and waited for its turn in the dispatcher.
    DispatchQueue = 2,
    /// Its topic was paused, or at its rate or concurrency limit.
    RateLimit = 3,
    /// No executor subscribed to the topic, or the executors had no credit.
    NoCredit = 4,
    /// It was dispatched on time, but the attempt was slow or failed, or its lease expired.
    Executor = 5,
}

impl LateCause {
    /// All causes, in numeric order.
    pub const ALL: [LateCause; 6] = [
        LateCause::NoLeader,
        LateCause::Consensus,
        LateCause::DispatchQueue,
        LateCause::RateLimit,
        LateCause::NoCredit,
        LateCause::Executor,
    ];

    /// Returns the label value used in metrics.
    pub fn name(self) -> &'static str {
        match self {
            LateCause::NoLeader => "no_leader",
            LateCause::Consensus => "consensus",
            LateCause::DispatchQueue => "dispatch_queue",
            LateCause::RateLimit => "rate_limit",
            LateCause::NoCredit => "no_credit",
            LateCause::Executor => "executor",
        }
    }
}

/// One late trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Late {
    pub topic: Arc<Topic>,
    pub id: Arc<str>,
    pub due: Timestamp,
    /// When it was dispatched, or dead-lettered for lateness. If it was dispatched on time, when it was completed.
    pub until: Timestamp,
    pub cause: LateCause,
    /// One or two words that refine the cause.
    pub detail: &'static str,
}

/// Events since the last call of [`Dispatcher::take_noted`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Noted {
    /// The latest late triggers, oldest first, at most 1,000.
    pub late: VecDeque<Late>,
    /// Number of late triggers, indexed by [`LateCause`].
    pub late_counts: [u64; LateCause::ALL.len()],
    /// Number of leases that expired or were lost.
    pub leases_expired: u64,
}

/// The timeline of a first delivery.
#[derive(Clone, Copy, Debug)]
pub struct FirstDelivery {
    pub due: Timestamp,
    /// When this leader learned that the log had fired the trigger. If it fired in an earlier term, the time at which
    /// it fired.
    pub fired: Timestamp,
    pub delivered: Timestamp,
    /// The period without a leader: from the last entry of earlier terms to the start of this term.
    pub silence: (Timestamp, Timestamp),
    /// The latest reason why firing in its lane had to wait.
    pub behind: Option<Cause>,
    /// The latest reason why delivery in its lane had to wait.
    pub waited: Option<Cause>,
}

/// Returns the main cause of the delay from due time to delivery, and a detail.
pub fn cause_of_late_delivery(facts: &FirstDelivery) -> (LateCause, &'static str) {
    let FirstDelivery { due, fired, delivered, silence, behind, waited } = *facts;
    let fired = fired.clamp(due, delivered.max(due));
    // Time without a leader does not count during a pause, because the trigger would not have fired anyway.
    let silence = if behind == Some(Cause::Paused) { (silence.0.max(fired), silence.1) } else { silence };
    let led = |from: Timestamp, to: Timestamp| to.since(from).as_millis() - overlap((from, to), silence).as_millis();
    let firing = match behind {
        Some(Cause::Paused) => (LateCause::RateLimit, "paused"),
        Some(Cause::RateLimit) => (LateCause::RateLimit, "rate"),
        _ => (LateCause::Consensus, "decided late"),
    };
    let waiting = match waited {
        Some(Cause::NoExecutor) => (LateCause::NoCredit, "no executor"),
        Some(Cause::NoCredit) => (LateCause::NoCredit, "busy"),
        Some(Cause::Paused) => (LateCause::RateLimit, "paused"),
        Some(Cause::RateLimit) => (LateCause::RateLimit, "rate"),
        Some(Cause::Concurrency) => (LateCause::RateLimit, "concurrency"),
        // A leader in its grace period is not serving yet.
        Some(Cause::Grace) => (LateCause::NoLeader, "grace"),
        Some(Cause::Undecided) => (LateCause::DispatchQueue, "undecided outcomes"),
        Some(Cause::Queued) | None => (LateCause::DispatchQueue, "queued"),
    };
    let stretches = [
        ((LateCause::NoLeader, "no leader"), overlap((due, delivered), silence).as_millis()),
        (firing, led(due, fired)),
        (waiting, led(fired, delivered)),
    ];
    let of_cause = |cause| stretches.iter().filter(|((other, _), _)| *other == cause).map(|(_, ms)| ms).sum::<u64>();
    let mut longest = stretches[0];
    for stretch in &stretches[1..] {
        let ((cause, _), ms) = *stretch;
        if (of_cause(cause), ms) > (of_cause(longest.0.0), longest.1) {
            longest = *stretch;
        }
    }
    longest.0
}

/// Returns the main cause of the delay from due time to completion, for a trigger that was dispatched on time. `detail`
/// describes what happened at the executor.
pub fn cause_of_late_completion(
    due: Timestamp,
    completed: Timestamp,
    silence: (Timestamp, Timestamp),
    detail: &'static str,
) -> (LateCause, &'static str) {
    // Outcomes cannot be reported while there is no leader.
    let silent = overlap((due, completed), silence);
    if silent.as_millis() > completed.since(due).as_millis() / 2 {
        (LateCause::NoLeader, "no leader")
    } else {
        (LateCause::Executor, detail)
    }
}

fn overlap(one: (Timestamp, Timestamp), other: (Timestamp, Timestamp)) -> Delay {
    one.1.min(other.1).since(one.0.max(other.0))
}

/// The dispatcher's records of lateness.
#[derive(Debug)]
pub(super) struct Lateness {
    bound: Delay,
    /// A namespace whose triggers are not recorded.
    except: Option<Arc<str>>,
    silence: (Timestamp, Timestamp),
    /// The first log index of the term.
    first_index: u64,
    /// Entries that were committed long after they were stamped, in log order: the index, and when the commit became
    /// known.
    slow: VecDeque<(u64, Timestamp)>,
    /// Triggers whose first attempt failed in this term.
    failed: BTreeMap<Generation, Failed>,
    noted: Noted,
}

/// The history of a trigger whose first attempt failed.
#[derive(Clone, Copy, Debug, Default)]
struct Failed {
    /// Whether it was dispatched late, and so has already been counted.
    counted: bool,
    /// Whether one of its leases expired.
    expired: bool,
}

impl Lateness {
    pub fn new(config: &super::Config, term: super::Term, began: Timestamp) -> Self {
        Lateness {
            bound: config.late_bound,
            except: config.late_except.clone(),
            silence: (term.watermark, began),
            first_index: term.first_index,
            slow: VecDeque::new(),
            failed: BTreeMap::new(),
            noted: Noted::default(),
        }
    }

    pub fn is_late(&self, overdue: Delay) -> bool {
        overdue > self.bound
    }

    fn entry_decided(&mut self, now: Timestamp, index: u64, watermark: Timestamp) {
        // A shorter delay cannot be the main cause of lateness.
        if now.since(watermark).as_millis() <= self.bound.as_millis() / 4 {
            return;
        }
        if self.slow.len() == SLOW_MAX {
            self.slow.pop_front();
        }
        self.slow.push_back((index, now));
    }

    /// Records a late row as it is dispatched, or dead-lettered for lateness. Returns the cause.
    pub fn late_delivery(
        &mut self,
        topic: &Arc<Topic>,
        row: &Row,
        delivered: Timestamp,
        behind: Option<Cause>,
        waited: Option<Cause>,
    ) -> LateCause {
        let slow = self.slow.binary_search_by_key(&row.fired.index, |&(index, _)| index);
        let fired = match slow {
            Ok(place) if row.fired.index >= self.first_index => self.slow[place].1,
            _ => row.fired.time,
        };
        let due = row.position.due;
        let facts = FirstDelivery { due, fired, delivered, silence: self.silence, behind, waited };
        let (cause, detail) = cause_of_late_delivery(&facts);
        self.note(Late { topic: topic.clone(), id: row.id.clone(), due, until: delivered, cause, detail });
        cause
    }

    /// Records a trigger that was dispatched on time but completed late.
    pub fn late_completion(
        &mut self,
        topic: &Arc<Topic>,
        id: Arc<str>,
        due: Timestamp,
        until: Timestamp,
        detail: &'static str,
    ) {
        let (cause, detail) = cause_of_late_completion(due, until, self.silence, detail);
        self.note(Late { topic: topic.clone(), id, due, until, cause, detail });
    }

    /// Records a failed attempt that will be retried.
    fn attempt_failed(&mut self, generation: Generation, first: Option<bool>, expired: bool) {
        let failed = self.failed.entry(generation).or_default();
        failed.counted |= first.unwrap_or(false);
        failed.expired |= expired;
        if self.failed.len() > FAILED_MAX {
            self.failed.pop_first();
        }
    }

    fn note(&mut self, late: Late) {
        if self.except.as_ref().is_some_and(|except| *except == late.topic.namespace) {
            return;
        }
        self.noted.late_counts[late.cause as usize] += 1;
        if self.noted.late.len() == RECENT_MAX {
            self.noted.late.pop_front();
        }
        self.noted.late.push_back(late);
    }
}

/// Facts about an attempt that are still needed when its outcome is decided. Its lease is gone by then.
#[derive(Clone, Copy, Debug)]
pub(super) struct AttemptInfo {
    pub lane: LaneId,
    /// For a first attempt, whether it was dispatched late. `None` for other attempts.
    first: Option<bool>,
}

impl AttemptInfo {
    pub fn of(held: &Held) -> Self {
        let first = held.attempt == 1 && !held.lane.class().is_retry();
        AttemptInfo { lane: held.lane, first: first.then_some(held.late) }
    }
}

impl Dispatcher {
    /// Records when an entry was committed, to explain lateness later. Call it before passing the entry's effects.
    pub fn entry_decided(&mut self, now: Now, index: u64, watermark: Timestamp) {
        self.lateness.entry_decided(now.time, index, watermark);
    }

    /// Returns the events recorded since the last call. Their memory is bounded, so calling this is optional.
    pub fn take_noted(&mut self) -> Option<Noted> {
        let noted = &mut self.lateness.noted;
        let is_empty = noted.late.is_empty() && noted.leases_expired == 0;
        if is_empty { None } else { Some(std::mem::take(noted)) }
    }

    /// Counts a lease in this namespace that expired or was lost.
    pub(super) fn note_expired(&mut self, namespace: &str) {
        if self.lateness.except.as_deref() != Some(namespace) {
            self.lateness.noted.leases_expired += 1;
        }
    }

    /// Records the lateness of a trigger that was completed individually, not in a run.
    pub(super) fn completed_individually(
        &mut self,
        attempt_info: AttemptInfo,
        id: &str,
        generation: Generation,
        due: Timestamp,
        time: Timestamp,
    ) {
        let failed = self.lateness.failed.remove(&generation);
        let counted = attempt_info.first.or(failed.map(|failed| failed.counted)).unwrap_or(false);
        if counted || !self.lateness.is_late(time.since(due)) {
            return;
        }
        let detail = match (attempt_info.first, failed) {
            (Some(_), _) => "slow",
            (None, Some(Failed { expired: true, .. })) => "lease expired",
            (None, _) => "retried",
        };
        if let Some(topic) = self.topics.get(&attempt_info.lane.topic()) {
            self.lateness.late_completion(&topic.info, id.into(), due, time, detail);
        }
    }

    pub(super) fn attempt_failed(&mut self, attempt_info: AttemptInfo, generation: Generation, expired: bool) {
        self.lateness.attempt_failed(generation, attempt_info.first, expired);
    }

    /// Forgets a trigger that has become a dead letter.
    pub(super) fn dead_lettered(&mut self, generation: Generation) {
        self.lateness.failed.remove(&generation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_millis(ms)
    }

    /// Due at 10 s under a leader that began at 2 s.
    const IN_TIME: FirstDelivery = FirstDelivery {
        due: Timestamp::from_millis(10_000),
        fired: Timestamp::from_millis(10_000),
        delivered: Timestamp::from_millis(10_000),
        silence: (Timestamp::from_millis(1_000), Timestamp::from_millis(2_000)),
        behind: None,
        waited: None,
    };

    fn cause(facts: FirstDelivery) -> (&'static str, &'static str) {
        let (cause, detail) = cause_of_late_delivery(&facts);
        (cause.name(), detail)
    }

    /// Fails if `stretches` omits the time without a leader, which would then count as a slow log.
    #[test]
    fn due_while_there_was_no_leader() {
        let facts =
            FirstDelivery { silence: (at(9_900), at(12_000)), fired: at(12_010), delivered: at(12_400), ..IN_TIME };
        assert_eq!(cause(facts), ("no_leader", "no leader"));
        // The previous leader fired it and stopped before dispatching it. The new leader is in its grace period.
        let facts = FirstDelivery { silence: (at(10_000), at(11_000)), delivered: at(11_900), ..IN_TIME };
        assert_eq!(cause(FirstDelivery { waited: Some(Cause::Grace), ..facts }), ("no_leader", "no leader"));
        let facts = FirstDelivery { silence: (at(10_000), at(10_400)), ..facts };
        assert_eq!(cause(FirstDelivery { waited: Some(Cause::Grace), ..facts }), ("no_leader", "grace"));
        // An hour without executors outweighs a short time without a leader.
        let facts = FirstDelivery { delivered: at(3_610_000), waited: Some(Cause::NoExecutor), ..facts };
        assert_eq!(cause(facts), ("no_credit", "no executor"));
    }

    /// Fails if `firing` is measured from the start of the term instead of the due time.
    #[test]
    fn decided_late_by_the_log() {
        let facts = FirstDelivery { fired: at(11_500), delivered: at(11_700), ..IN_TIME };
        assert_eq!(cause(facts), ("consensus", "decided late"));
        // The cause stays the same if a shorter wait for credit follows.
        assert_eq!(cause(FirstDelivery { waited: Some(Cause::NoCredit), ..facts }), ("consensus", "decided late"));
    }

    /// Fails if waiting for a turn or for the log is not attributed to the dispatch queue.
    #[test]
    fn waited_in_the_dispatcher() {
        let facts = FirstDelivery { delivered: at(11_700), ..IN_TIME };
        assert_eq!(cause(facts), ("dispatch_queue", "queued"));
        assert_eq!(cause(FirstDelivery { waited: Some(Cause::Queued), ..facts }), ("dispatch_queue", "queued"));
        let facts = FirstDelivery { waited: Some(Cause::Undecided), ..facts };
        assert_eq!(cause(facts), ("dispatch_queue", "undecided outcomes"));
    }

    /// Fails if `firing` ignores what the lane was waiting for.
    #[test]
    fn held_back_by_its_topic() {
        let released = FirstDelivery { fired: at(19_000), delivered: at(19_100), ..IN_TIME };
        assert_eq!(cause(FirstDelivery { behind: Some(Cause::Paused), ..released }), ("rate_limit", "paused"));
        assert_eq!(cause(FirstDelivery { behind: Some(Cause::RateLimit), ..released }), ("rate_limit", "rate"));
        let full = FirstDelivery { delivered: at(19_100), waited: Some(Cause::Concurrency), ..IN_TIME };
        assert_eq!(cause(full), ("rate_limit", "concurrency"));
    }

    /// Fails if a missing executor is attributed to the dispatch queue.
    #[test]
    fn no_executor_took_it() {
        let facts = FirstDelivery { delivered: at(11_700), ..IN_TIME };
        assert_eq!(cause(FirstDelivery { waited: Some(Cause::NoExecutor), ..facts }), ("no_credit", "no executor"));
        assert_eq!(cause(FirstDelivery { waited: Some(Cause::NoCredit), ..facts }), ("no_credit", "busy"));
    }

    /// Fails if `cause_of_late_completion` ignores the time without a leader, or blames even a short one.
    #[test]
    fn completed_late_by_its_executor_or_for_want_of_a_leader() {
        let done = |silence| cause_of_late_completion(at(10_000), at(12_000), silence, "slow");
        assert_eq!(done((at(1_000), at(2_000))), (LateCause::Executor, "slow"));
        assert_eq!(done((at(10_100), at(11_500))), (LateCause::NoLeader, "no leader"));
        assert_eq!(done((at(10_100), at(10_500))), (LateCause::Executor, "slow"));
    }

    #[test]
    fn lateness_records_are_bounded() {
        let term = super::super::Term { epoch: 1, term: 1, first_index: 1, watermark: at(0) };
        let mut lateness = Lateness::new(&super::super::Config::default(), term, at(0));
        let settings = crate::command::TopicSettings::default();
        let id = crate::lane::TopicId(0);
        let topic = Arc::new(Topic { id, namespace: "n".into(), name: "t".into(), settings });
        for number in 0..100_000u64 {
            lateness.entry_decided(at(number + 5_000), number, at(number));
            lateness.attempt_failed(Generation::from_number(number), Some(true), false);
            lateness.late_completion(&topic, "x".into(), at(number), at(number + 5_000), "slow");
        }
        let noted = &lateness.noted;
        assert_eq!((lateness.slow.len(), lateness.failed.len(), noted.late.len()), (SLOW_MAX, FAILED_MAX, RECENT_MAX));
        assert_eq!(noted.late_counts, [0, 0, 0, 0, 0, 100_000]);
        assert_eq!(noted.late.back().map(|late| late.due), Some(at(99_999)), "the newest are kept");
    }
}
