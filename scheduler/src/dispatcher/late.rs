//! Finds the main cause of each late trigger.
//!
//! The time from due to first delivery is divided into three parts: without a leader, until the log fired the trigger,
//! and until it was dispatched. The longest part determines the cause. A trigger that is on time costs one comparison
//! at dispatch, one at completion, and one flag while it is in flight.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::leases::Lease;
use super::types::{FiredRow, Topic, WaitCause};
use super::{Dispatcher, Topics};
use crate::command::{CommandKind, Complete};
use crate::lane::{Generation, LaneId};
use crate::reply::{self, Receipt};
use crate::time::{Delay, Now, Timestamp};

/// Maximum number of late triggers kept until the caller takes them. Older ones are only counted.
const RECENT_LATE_TRIGGERS_MAX: usize = 1_000;
/// Maximum number of slowly committed entries that are remembered.
const SLOW_COMMITS_MAX: usize = 256;
/// Maximum number of triggers with a failed attempt that are remembered.
const FAILED_TRIGGERS_MAX: usize = 4_096;

/// The main cause of a trigger's lateness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LateCause {
    /// It was due while the partition had no serving leader.
    NoLeader = 0,
    /// The entry that fired it was committed late, although there was a leader.
    Consensus = 1,
    /// It had fired, and waited in the dispatcher's queue.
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
pub struct LateTrigger {
    pub topic: Arc<Topic>,
    pub id: Arc<str>,
    pub due: Timestamp,
    /// When it was dispatched, or skipped for lateness. If it was dispatched on time, when it was completed.
    pub lateness_ended_at: Timestamp,
    pub cause: LateCause,
    /// One or two words that refine the cause.
    pub detail: &'static str,
}

/// Events since the last call of [`Dispatcher::take_lateness_events`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LatenessEvents {
    /// The latest late triggers, oldest first, at most 1,000.
    pub late: VecDeque<LateTrigger>,
    /// Number of late triggers, indexed by [`LateCause`].
    pub late_counts_by_cause: [u64; LateCause::ALL.len()],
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
    pub leaderless_period: (Timestamp, Timestamp),
    /// The latest reason why firing in its lane had to wait.
    pub firing_wait_cause: Option<WaitCause>,
    /// The latest reason why delivery in its lane had to wait.
    pub delivery_wait_cause: Option<WaitCause>,
}

/// Returns the main cause of the delay from due time to delivery, and a detail.
pub fn cause_of_late_delivery(timeline: &FirstDelivery) -> (LateCause, &'static str) {
    let FirstDelivery {
        due,
        fired,
        delivered,
        leaderless_period,
        firing_wait_cause: firing_wait,
        delivery_wait_cause: delivery_wait,
    } = *timeline;
    let fired = fired.clamp(due, delivered.max(due));
    // Time without a leader does not count during a pause, because the trigger would not have fired anyway.
    let leaderless_period = if firing_wait == Some(WaitCause::Paused) {
        (leaderless_period.0.max(fired), leaderless_period.1)
    } else {
        leaderless_period
    };
    let ms_with_leader = |from: Timestamp, to: Timestamp| {
        to.saturating_since(from).as_millis() - overlap((from, to), leaderless_period).as_millis()
    };
    let firing = match firing_wait {
        Some(WaitCause::Paused) => (LateCause::RateLimit, "paused"),
        Some(WaitCause::RateLimit) => (LateCause::RateLimit, "rate"),
        _ => (LateCause::Consensus, "decided late"),
    };
    let waiting = match delivery_wait {
        Some(WaitCause::NoExecutor) => (LateCause::NoCredit, "no executor"),
        Some(WaitCause::NoCredit) => (LateCause::NoCredit, "busy"),
        Some(WaitCause::Paused) => (LateCause::RateLimit, "paused"),
        Some(WaitCause::RateLimit) => (LateCause::RateLimit, "rate"),
        Some(WaitCause::Concurrency) => (LateCause::RateLimit, "concurrency"),
        // In its grace period, a new leader waits for executors to report their leases, and is not serving yet.
        Some(WaitCause::Grace) => (LateCause::NoLeader, "grace"),
        // Too many reported outcomes were waiting for the log.
        Some(WaitCause::TooManyUndecidedOutcomes) => (LateCause::DispatchQueue, "undecided outcomes"),
        Some(WaitCause::Queued) | None => (LateCause::DispatchQueue, "queued"),
    };
    let periods = [
        ((LateCause::NoLeader, "no leader"), overlap((due, delivered), leaderless_period).as_millis()),
        (firing, ms_with_leader(due, fired)),
        (waiting, ms_with_leader(fired, delivered)),
    ];
    let total_ms = |cause| periods.iter().filter(|((other, _), _)| *other == cause).map(|(_, ms)| ms).sum::<u64>();
    // The cause with the most time wins, and its longest period gives the detail. In a tie, the first period wins.
    let longest = periods.into_iter().rev().max_by_key(|&((cause, _), ms)| (total_ms(cause), ms));
    longest.map_or(waiting, |(explanation, _)| explanation)
}

/// Returns the main cause of the delay from due time to completion, for a trigger that was dispatched on time. `detail`
/// describes what happened at the executor.
pub fn cause_of_late_completion(
    due: Timestamp,
    completed: Timestamp,
    leaderless_period: (Timestamp, Timestamp),
    detail: &'static str,
) -> (LateCause, &'static str) {
    // Outcomes cannot be reported while there is no leader.
    let leaderless_time = overlap((due, completed), leaderless_period);
    if leaderless_time.as_millis() > completed.saturating_since(due).as_millis() / 2 {
        (LateCause::NoLeader, "no leader")
    } else {
        (LateCause::Executor, detail)
    }
}

fn overlap(one: (Timestamp, Timestamp), other: (Timestamp, Timestamp)) -> Delay {
    one.1.min(other.1).saturating_since(one.0.max(other.0))
}

/// The dispatcher's records of lateness.
#[derive(Debug)]
pub(super) struct LatenessRecorder {
    /// The delay after which a trigger counts as late.
    lateness_threshold: Delay,
    /// A namespace whose triggers are not recorded.
    excluded_namespace: Option<Arc<str>>,
    leaderless_period: (Timestamp, Timestamp),
    /// The first log index of the term.
    first_index: u64,
    /// Entries that were committed long after their timestamp, in log order: the index, and when the commit became
    /// known.
    slow_commits: VecDeque<(u64, Timestamp)>,
    /// Triggers whose first attempt failed in this term.
    failures: BTreeMap<Generation, FailureHistory>,
    events: LatenessEvents,
}

/// The history of a trigger whose first attempt failed.
#[derive(Clone, Copy, Debug, Default)]
struct FailureHistory {
    /// Whether it was dispatched late, and so has already been counted.
    was_counted_as_late: bool,
    /// Whether one of its leases expired.
    has_expired_lease: bool,
}

impl LatenessRecorder {
    pub fn new(config: &super::Config, term: super::TermStart, term_started_at: Timestamp) -> Self {
        LatenessRecorder {
            lateness_threshold: config.lateness_threshold,
            excluded_namespace: config.lateness_excluded_namespace.clone(),
            leaderless_period: (term.watermark_at_start, term_started_at),
            first_index: term.first_index,
            slow_commits: VecDeque::new(),
            failures: BTreeMap::new(),
            events: LatenessEvents::default(),
        }
    }

    pub fn is_late(&self, overdue: Delay) -> bool {
        overdue > self.lateness_threshold
    }

    fn record_commit_time(&mut self, now: Timestamp, index: u64, watermark: Timestamp) {
        // A shorter delay cannot be the main cause of lateness.
        if now.saturating_since(watermark).as_millis() <= self.lateness_threshold.as_millis() / 4 {
            return;
        }
        if self.slow_commits.len() == SLOW_COMMITS_MAX {
            self.slow_commits.pop_front();
        }
        self.slow_commits.push_back((index, now));
    }

    /// Records a late row as it is dispatched, or skipped for lateness. Returns the cause.
    pub fn record_late_delivery(
        &mut self,
        topic: &Arc<Topic>,
        row: &FiredRow,
        delivered: Timestamp,
        firing_wait: Option<WaitCause>,
        delivery_wait: Option<WaitCause>,
    ) -> LateCause {
        let search = self.slow_commits.binary_search_by_key(&row.firing_entry.index, |&(index, _)| index);
        let fired = match search {
            Ok(index) if row.firing_entry.index >= self.first_index => self.slow_commits[index].1,
            _ => row.firing_entry.time,
        };
        let due = row.position.due;
        let timeline = FirstDelivery {
            due,
            fired,
            delivered,
            leaderless_period: self.leaderless_period,
            firing_wait_cause: firing_wait,
            delivery_wait_cause: delivery_wait,
        };
        let (cause, detail) = cause_of_late_delivery(&timeline);
        self.record(LateTrigger {
            topic: topic.clone(),
            id: row.id.clone(),
            due,
            lateness_ended_at: delivered,
            cause,
            detail,
        });
        cause
    }

    /// Records a trigger that was dispatched on time but completed late.
    pub fn record_late_completion(
        &mut self,
        topic: &Arc<Topic>,
        id: Arc<str>,
        due: Timestamp,
        completed_at: Timestamp,
        detail: &'static str,
    ) {
        let (cause, detail) = cause_of_late_completion(due, completed_at, self.leaderless_period, detail);
        self.record(LateTrigger { topic: topic.clone(), id, due, lateness_ended_at: completed_at, cause, detail });
    }

    /// Updates the lateness records from the outcome of an attempt.
    pub fn record_outcome(
        &mut self,
        topics: &Topics,
        attempt_info: AttemptLaneAndLateness,
        command: &CommandKind,
        receipt: &Receipt,
    ) {
        let generation = receipt.generation;
        match (receipt.outcome, command) {
            (reply::TriggerStatus::Completed, CommandKind::Complete(Complete { delivery: Some(report), .. })) => {
                self.record_single_completion(topics, attempt_info, &report.id, receipt);
            }
            (reply::TriggerStatus::Retrying, CommandKind::Retry(retry)) => {
                self.record_failed_attempt(generation, attempt_info.first_attempt_was_late, retry.lease_expired);
            }
            // The trigger has ended without a completion.
            _ => _ = self.failures.remove(&generation),
        }
    }

    /// Counts a lease in this namespace that expired or was lost.
    pub fn count_lost_lease(&mut self, namespace: &str) {
        if self.excluded_namespace.as_deref() != Some(namespace) {
            self.events.leases_expired += 1;
        }
    }

    /// Records the lateness of a trigger that was completed individually, not in a run.
    fn record_single_completion(
        &mut self,
        topics: &Topics,
        attempt_info: AttemptLaneAndLateness,
        id: &str,
        receipt: &Receipt,
    ) {
        let Receipt { generation, due, decided_at: time, .. } = *receipt;
        let failures = self.failures.remove(&generation);
        let is_counted = attempt_info
            .first_attempt_was_late
            .or(failures.map(|failures| failures.was_counted_as_late))
            .unwrap_or(false);
        if is_counted || !self.is_late(time.saturating_since(due)) {
            return;
        }
        let detail = match (attempt_info.first_attempt_was_late, failures) {
            (Some(_), _) => "slow",
            (None, Some(FailureHistory { has_expired_lease: true, .. })) => "lease expired",
            (None, _) => "retried",
        };
        if let Some(topic) = topics.get(&attempt_info.lane.topic()) {
            self.record_late_completion(&topic.info, id.into(), due, time, detail);
        }
    }

    /// Records a failed attempt that will be retried.
    fn record_failed_attempt(
        &mut self,
        generation: Generation,
        first_attempt_was_late: Option<bool>,
        lease_expired: bool,
    ) {
        let failures = self.failures.entry(generation).or_default();
        failures.was_counted_as_late |= first_attempt_was_late.unwrap_or(false);
        failures.has_expired_lease |= lease_expired;
        if self.failures.len() > FAILED_TRIGGERS_MAX {
            self.failures.pop_first();
        }
    }

    fn record(&mut self, late: LateTrigger) {
        if self.excluded_namespace.as_ref() == Some(&late.topic.namespace) {
            return;
        }
        self.events.late_counts_by_cause[late.cause as usize] += 1;
        if self.events.late.len() == RECENT_LATE_TRIGGERS_MAX {
            self.events.late.pop_front();
        }
        self.events.late.push_back(late);
    }
}

/// Facts about an attempt that are still needed when its outcome is decided. Its lease is gone by then.
#[derive(Clone, Copy, Debug)]
pub(super) struct AttemptLaneAndLateness {
    pub lane: LaneId,
    /// For a first attempt, whether it was dispatched late. `None` for other attempts.
    first_attempt_was_late: Option<bool>,
}

impl AttemptLaneAndLateness {
    pub fn of(lease: &Lease) -> Self {
        let is_first_attempt = lease.attempt == 1 && !lease.lane.class().is_retry();
        AttemptLaneAndLateness {
            lane: lease.lane,
            first_attempt_was_late: is_first_attempt.then_some(lease.was_counted_as_late),
        }
    }
}

impl Dispatcher {
    /// Records when an entry was committed, to explain lateness later. Call it before passing the entry's effects.
    pub fn record_commit_time(&mut self, now: Now, index: u64, watermark: Timestamp) {
        self.lateness.record_commit_time(now.time, index, watermark);
    }

    /// Returns the events recorded since the last call. Their memory is bounded, so calling this is optional.
    pub fn take_lateness_events(&mut self) -> Option<LatenessEvents> {
        let events = &mut self.lateness.events;
        let is_empty = events.late.is_empty() && events.leases_expired == 0;
        if is_empty { None } else { Some(std::mem::take(events)) }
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
        leaderless_period: (Timestamp::from_millis(1_000), Timestamp::from_millis(2_000)),
        firing_wait_cause: None,
        delivery_wait_cause: None,
    };

    fn cause(facts: FirstDelivery) -> (&'static str, &'static str) {
        let (cause, detail) = cause_of_late_delivery(&facts);
        (cause.name(), detail)
    }

    /// Fails if `periods` omits the time without a leader, which would then count as a slow log.
    #[test]
    fn due_while_there_was_no_leader() {
        let facts = FirstDelivery {
            leaderless_period: (at(9_900), at(12_000)),
            fired: at(12_010),
            delivered: at(12_400),
            ..IN_TIME
        };
        assert_eq!(cause(facts), ("no_leader", "no leader"));
        // The previous leader fired it and stopped before dispatching it. The new leader is in its grace period.
        let facts = FirstDelivery { leaderless_period: (at(10_000), at(11_000)), delivered: at(11_900), ..IN_TIME };
        assert_eq!(
            cause(FirstDelivery { delivery_wait_cause: Some(WaitCause::Grace), ..facts }),
            ("no_leader", "no leader")
        );
        let facts = FirstDelivery { leaderless_period: (at(10_000), at(10_400)), ..facts };
        assert_eq!(
            cause(FirstDelivery { delivery_wait_cause: Some(WaitCause::Grace), ..facts }),
            ("no_leader", "grace")
        );
        // An hour without executors outweighs a short time without a leader.
        let facts =
            FirstDelivery { delivered: at(3_610_000), delivery_wait_cause: Some(WaitCause::NoExecutor), ..facts };
        assert_eq!(cause(facts), ("no_credit", "no executor"));
    }

    /// Fails if `firing` is measured from the start of the term instead of the due time.
    #[test]
    fn decided_late_by_the_log() {
        let facts = FirstDelivery { fired: at(11_500), delivered: at(11_700), ..IN_TIME };
        assert_eq!(cause(facts), ("consensus", "decided late"));
        // The cause stays the same if a shorter wait for credit follows.
        assert_eq!(
            cause(FirstDelivery { delivery_wait_cause: Some(WaitCause::NoCredit), ..facts }),
            ("consensus", "decided late")
        );
    }

    /// Fails if waiting for a turn or for the log is not attributed to the dispatch queue.
    #[test]
    fn waited_in_the_dispatcher() {
        let facts = FirstDelivery { delivered: at(11_700), ..IN_TIME };
        assert_eq!(cause(facts), ("dispatch_queue", "queued"));
        assert_eq!(
            cause(FirstDelivery { delivery_wait_cause: Some(WaitCause::Queued), ..facts }),
            ("dispatch_queue", "queued")
        );
        let facts = FirstDelivery { delivery_wait_cause: Some(WaitCause::TooManyUndecidedOutcomes), ..facts };
        assert_eq!(cause(facts), ("dispatch_queue", "undecided outcomes"));
    }

    /// Fails if `firing` ignores what the lane was waiting for.
    #[test]
    fn held_back_by_its_topic() {
        let released = FirstDelivery { fired: at(19_000), delivered: at(19_100), ..IN_TIME };
        assert_eq!(
            cause(FirstDelivery { firing_wait_cause: Some(WaitCause::Paused), ..released }),
            ("rate_limit", "paused")
        );
        assert_eq!(
            cause(FirstDelivery { firing_wait_cause: Some(WaitCause::RateLimit), ..released }),
            ("rate_limit", "rate")
        );
        let full =
            FirstDelivery { delivered: at(19_100), delivery_wait_cause: Some(WaitCause::Concurrency), ..IN_TIME };
        assert_eq!(cause(full), ("rate_limit", "concurrency"));
    }

    /// Fails if a missing executor is attributed to the dispatch queue.
    #[test]
    fn no_executor_took_it() {
        let facts = FirstDelivery { delivered: at(11_700), ..IN_TIME };
        assert_eq!(
            cause(FirstDelivery { delivery_wait_cause: Some(WaitCause::NoExecutor), ..facts }),
            ("no_credit", "no executor")
        );
        assert_eq!(
            cause(FirstDelivery { delivery_wait_cause: Some(WaitCause::NoCredit), ..facts }),
            ("no_credit", "busy")
        );
    }

    /// Fails if `cause_of_late_completion` ignores the time without a leader, or blames even a short one.
    #[test]
    fn completed_late_by_its_executor_or_for_want_of_a_leader() {
        let done = |leaderless_period| cause_of_late_completion(at(10_000), at(12_000), leaderless_period, "slow");
        assert_eq!(done((at(1_000), at(2_000))), (LateCause::Executor, "slow"));
        assert_eq!(done((at(10_100), at(11_500))), (LateCause::NoLeader, "no leader"));
        assert_eq!(done((at(10_100), at(10_500))), (LateCause::Executor, "slow"));
    }

    #[test]
    fn lateness_records_are_bounded() {
        let term = super::super::TermStart { epoch: 1, term: 1, first_index: 1, watermark_at_start: at(0) };
        let mut lateness = LatenessRecorder::new(&super::super::Config::default(), term, at(0));
        let settings = crate::command::TopicSettings::default();
        let id = crate::lane::TopicId(0);
        let topic = Arc::new(Topic { id, namespace: "n".into(), name: "t".into(), settings });
        for number in 0..100_000u64 {
            lateness.record_commit_time(at(number + 5_000), number, at(number));
            lateness.record_failed_attempt(Generation::from_number(number), Some(true), false);
            lateness.record_late_completion(&topic, "x".into(), at(number), at(number + 5_000), "slow");
        }
        let events = &lateness.events;
        assert_eq!(
            (lateness.slow_commits.len(), lateness.failures.len(), events.late.len()),
            (SLOW_COMMITS_MAX, FAILED_TRIGGERS_MAX, RECENT_LATE_TRIGGERS_MAX)
        );
        assert_eq!(events.late_counts_by_cause, [0, 0, 0, 0, 0, 100_000]);
        assert_eq!(events.late.back().map(|late| late.due), Some(at(99_999)), "the newest are kept");
    }
}
