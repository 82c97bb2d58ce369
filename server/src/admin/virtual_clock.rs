//! AdvanceClock: moves a virtual clock, which is a clock for tests that otherwise stands still. It goes from one due
//! time to the next, and never moves while work is in progress.
//!
//! A lease ends only with time, so the clock cannot wait forever for a worker that has disappeared. It waits, by the
//! machine's own clock:
//!
//! - for work whose stream is gone: as long as an executor takes to reconnect;
//! - for polled work: one lease, counted from the last delivery or renewal;
//! - for the next poll, if work is ready: as long as a polling worker of its topic counts as connected.
//!
//! Then time goes on, at most to the end of a lease, which counts as a failed attempt as usual.

use std::time::{Duration, Instant};

use leader::due_times::NextEntry;
use node::concurrent::join_all;
use node::error::Error;
use node::leadership::dispatch::DispatchStatus;
use node::partition::{Replica, backlog};
use node::validate::Violations;
use node::wire::{self, DurationBoundsMs};
use proto::admin::v1;
use scheduler::dispatcher::{SessionlessWork, Status, WaitCause};
use scheduler::time::{Delay, Timestamp};
use services::unblocking;

use super::AdminHandler;

/// The largest step of a virtual clock. It exceeds the ten years that a trigger can be scheduled ahead.
const ADVANCE_MS_MAX: u64 = 20 * 366 * 86_400_000;
/// How long an executor that lost its stream may take to reconnect. This covers an election and finding the new leader.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum number of checks during that time. If the whole machine was paused, the executor could not reconnect
/// either.
const RECONNECT_CHECKS_MIN: u32 = 100;

impl AdminHandler {
    /// Advances a virtual clock, and stops at each due time until the due triggers have fired and their work has
    /// finished. A real clock that runs behind the machine's is moved in one step.
    pub(super) async fn advance_test_clock(
        &self,
        message: v1::AdvanceClockRequest,
    ) -> Result<v1::AdvanceClockResponse, Error> {
        let clock = self.node.clock();
        let clock_lag = clock.lag_behind_system_clock();
        if !clock.is_virtual() && clock_lag.is_none() {
            return Err(Error::ClockNotVirtual);
        }
        let mut violations = Violations::new();
        use v1::advance_clock_request::Target;
        let target = match message.target {
            Some(Target::By(by)) => clock.wall_time().after(wire::delay_from_proto(
                &mut violations,
                "by",
                &by,
                DurationBoundsMs(0, ADVANCE_MS_MAX),
            )),
            Some(Target::To(to)) => {
                let to = wire::timestamp_from_proto(&mut violations, "to", &to);
                violations.require(to.saturating_since(clock.wall_time()).as_millis() <= ADVANCE_MS_MAX, "to", || {
                    format!("expected a time at most 20 years from now, got {}", wire::timestamp_to_proto(to))
                });
                to
            }
            None => {
                violations.push("target", "expected one of by, to, got none");
                clock.wall_time()
            }
        };
        violations.into_result(())?;
        if let Some(clock_lag) = clock_lag {
            let by = match message.target {
                // Use the duration directly. The clock is running, and nodes that move by the same duration stay in
                // step.
                Some(Target::By(by)) => {
                    wire::delay_from_proto(&mut Violations::new(), "by", &by, DurationBoundsMs(0, ADVANCE_MS_MAX))
                }
                _ => target.saturating_since(clock.wall_time()),
            };
            if !clock.try_reduce_lag(by) {
                let expected =
                    format!("expected at most {clock_lag} (how far this clock is behind the machine's), got {by}");
                return Err(Error::invalid("target", expected));
            }
            return Ok(v1::AdvanceClockResponse { now: Some(wire::timestamp_to_proto(clock.wall_time())), fired: 0 });
        }
        let unfired_before = self.unfired_count();
        let started_at = Instant::now();
        let mut absent_executors = AbsentExecutors::default();
        loop {
            let (now, next) = self.wait_until_idle(started_at, &mut absent_executors).await;
            if now >= target {
                break;
            }
            clock.advance_to_if_virtual(next.map_or(target, |next| next.min(target)));
        }
        let fired = unfired_before.saturating_sub(self.unfired_count());
        Ok(v1::AdvanceClockResponse { now: Some(wire::timestamp_to_proto(clock.wall_time())), fired })
    }

    fn unfired_count(&self) -> u64 {
        self.leader_replicas().iter().map(unblocking::count_unfired_triggers).sum()
    }

    /// Returns the leader replicas among the nodes that share the clock.
    fn leader_replicas(&self) -> Vec<Replica> {
        self.node.nodes_in_process().iter().flat_map(node::Node::led_replicas).collect()
    }

    /// Waits until everything due has fired and no work is in progress. Returns the current time, and the next time at
    /// which the clock must stop, if any.
    async fn wait_until_idle(
        &self,
        started_at: Instant,
        absent_executors: &mut AbsentExecutors,
    ) -> (Timestamp, Option<Timestamp>) {
        loop {
            let now = self.node.clock().wall_time();
            if let Some((states, next_share_move)) = self.partition_states().await
                && let ClockMove::UpTo(next) = next_stop(states, now, started_at.elapsed(), absent_executors)
                && next_share_move.is_none_or(|at| at > now)
                // The clock moves by itself for an unblocked trigger, and may just have done so.
                && !self.leader_replicas().iter().any(|replica| unblocking::has_just_unblocked_trigger(replica, now))
                && self.node.clock().wall_time() == now
            {
                return (now, next.into_iter().chain(next_share_move).min());
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Returns the state of every partition, and when shares of limits may move next. Returns `None` if they are
    /// moving, or if a partition has no leader, does not answer, or has changed meanwhile.
    async fn partition_states(&self) -> Option<(Vec<(DispatchStatus, NextEntry)>, Option<Timestamp>)> {
        let leaders = self.leader_replicas();
        if leaders.len() != self.node.partitions().len() {
            return None;
        }
        let dispatchers = join_all(leaders.iter().map(|replica| backlog::dispatch_status(replica))).await;
        let next_share_move =
            node::peers::shares::sync_and_get_rebalance_times(&self.node, &leaders).await?.into_iter().min();
        // Work in one partition can schedule work in another, so the statuses are valid only if no partition has
        // applied an entry since its dispatcher reported.
        let states = leaders.iter().zip(dispatchers).map(|(partition, dispatcher)| {
            let next = partition.published_state().next_entry_needed();
            let index = partition.published_state().watch_apply_progress().borrow().index;
            dispatcher.filter(|dispatcher| dispatcher.applied_index == index).map(|dispatcher| (dispatcher, next))
        });
        Some((states.collect::<Option<_>>()?, next_share_move))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum ClockMove {
    /// The clock must not move yet.
    NotYet,
    /// The clock may move up to this time, or without a limit.
    UpTo(Option<Timestamp>),
}

/// Decides from one view of all partitions whether the clock may move, and how far.
fn next_stop(
    states: Vec<(DispatchStatus, NextEntry)>,
    now: Timestamp,
    real_elapsed: Duration,
    absent_executors: &mut AbsentExecutors,
) -> ClockMove {
    let mut stops = Vec::new();
    let mut statuses = Vec::new();
    let mut is_idle = true;
    let mut lease_renewals = 0;
    for (dispatcher, next) in states {
        match next {
            NextEntry::At(at) => stops.push(at),
            // The partition needs an entry now, so its next due time is unknown.
            NextEntry::SoonForInternalWork => is_idle = false,
            NextEntry::Never => {}
        }
        // The token bucket of a rate limit holds only 100 ms of its rate. After a longer step, fewer triggers would be
        // delivered than the rate allows.
        if dispatcher.dispatcher_snapshot.lanes.iter().any(|lane| lane.wait_cause == Some(WaitCause::RateLimit)) {
            stops.extend(dispatcher.next_wake);
        }
        // An outcome is undecided from the executor's report until its command is applied.
        is_idle &= !dispatcher.is_proposing && dispatcher.dispatcher_snapshot.undecided_outcome_count == 0;
        lease_renewals += dispatcher.unary_renewal_count;
        statuses.push(dispatcher.dispatcher_snapshot);
    }
    let abandoned = absent_executors.abandoned_work(&statuses, lease_renewals, now, real_elapsed);
    is_idle &= statuses.iter().map(|status| status.unfinished_delivery_count).sum::<usize>() == abandoned.count;
    // Work that waits for time or for an operator does not stop the clock. `Grace` is a new leader's wait for executors
    // to report their leases.
    is_idle &= statuses.iter().flat_map(|status| &status.lanes).all(|lane| match lane.wait_cause {
        Some(WaitCause::NoExecutor | WaitCause::Paused | WaitCause::RateLimit | WaitCause::Grace) => true,
        // No work is running, so the concurrency limit is used up by workers that have disappeared, or by another
        // partition.
        Some(WaitCause::Concurrency) => true,
        _ => lane.ready_rows_in_memory == 0 && !lane.may_have_unread_rows,
    });
    let next = stops.into_iter().chain(abandoned.first_lease_expiry).min();
    if is_idle && next.is_none_or(|next| next > now) { ClockMove::UpTo(next) } else { ClockMove::NotYet }
}

/// Decides how long to wait for executors that hold work but have no open stream or poll (no *session*).
#[derive(Debug, Default)]
struct AbsentExecutors {
    /// The number of deliveries held by streams that have closed.
    disconnected: ChangeTracker,
    /// The number of polled deliveries and lease renewals.
    polls: ChangeTracker,
}

impl AbsentExecutors {
    /// Returns the work for which the clock no longer waits. `now` is the virtual time.
    fn abandoned_work(
        &mut self,
        statuses: &[Status],
        lease_renewals: u64,
        now: Timestamp,
        real_elapsed: Duration,
    ) -> SessionlessWork {
        let disconnected = sum(statuses.iter().map(|status| status.work_of_disconnected_executors));
        let polled = sum(statuses.iter().map(|status| status.polled_work));
        self.disconnected.observe(disconnected.count as u64, now, real_elapsed);
        self.polls.observe(
            statuses.iter().map(|status| status.poll_deliveries).sum::<u64>() + lease_renewals,
            now,
            real_elapsed,
        );
        let has_waited_enough = real_elapsed.saturating_sub(self.disconnected.real_elapsed_at_change)
            >= RECONNECT_TIMEOUT
            && self.disconnected.checks_since_change >= RECONNECT_CHECKS_MIN;
        let disconnected_lease_end = disconnected.first_lease_expiry.filter(|_| has_waited_enough);
        // Stop waiting when the lease would have ended on a running clock.
        let waited =
            Delay::from_millis(real_elapsed.saturating_sub(self.polls.real_elapsed_at_change).as_millis() as u64);
        let polled_lease_end = polled.first_lease_expiry.filter(|until| self.polls.changed_at.after(waited) >= *until);
        // The dispatcher ends an expired lease at once, so wait for that.
        let is_unexpired = |until: Option<Timestamp>| until.is_some_and(|until| until > now);
        sum([(disconnected, disconnected_lease_end), (polled, polled_lease_end)]
            .into_iter()
            .filter(|(_, until)| is_unexpired(*until))
            .map(|(work, _)| work))
    }
}

/// A value, with the virtual and the real time of its last change.
#[derive(Debug, Default)]
struct ChangeTracker {
    value: Option<u64>,
    changed_at: Timestamp,
    real_elapsed_at_change: Duration,
    checks_since_change: u32,
}

impl ChangeTracker {
    fn observe(&mut self, value: u64, now: Timestamp, real_elapsed: Duration) {
        if self.value != Some(value) {
            *self = ChangeTracker {
                value: Some(value),
                changed_at: now,
                real_elapsed_at_change: real_elapsed,
                checks_since_change: 0,
            };
        }
        self.checks_since_change = self.checks_since_change.saturating_add(1);
    }
}

fn sum(parts: impl Iterator<Item = SessionlessWork>) -> SessionlessWork {
    parts.fold(SessionlessWork::default(), |sum, part| SessionlessWork {
        count: sum.count + part.count,
        first_lease_expiry: sum.first_lease_expiry.into_iter().chain(part.first_lease_expiry).min(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_000_000);

    fn statuses(left: usize, polled: usize, polls: u64) -> [Status; 1] {
        let until = |count: usize| (count > 0).then(|| Timestamp::from_millis(1_030_000));
        [Status {
            sessions: Vec::new(),
            lanes: Vec::new(),
            undecided_outcome_count: 0,
            unfinished_delivery_count: left + polled,
            work_of_disconnected_executors: SessionlessWork { count: left, first_lease_expiry: until(left) },
            polled_work: SessionlessWork { count: polled, first_lease_expiry: until(polled) },
            ready_bytes: 0,
            in_failover_grace: false,
            delivery_count: 99,
            poll_deliveries: polls,
            lost_lease_count: 0,
            held_back_slots: Default::default(),
        }]
    }

    /// Fails if the clock does not wait for an executor that is reconnecting, or waits longer for one that never
    /// returns.
    #[test]
    fn an_executor_that_lost_its_stream_has_two_seconds_to_reconnect() {
        let mut absent = AbsentExecutors::default();
        let mut abandoned_work = |left, ms, checks| {
            let mut look = || absent.abandoned_work(&statuses(left, 0, 0), 0, NOW, Duration::from_millis(ms)).count;
            (0..checks).map(|_| look()).last()
        };
        assert_eq!(abandoned_work(3, 100, 1), Some(0));
        assert_eq!(abandoned_work(3, 2_099, RECONNECT_CHECKS_MIN), Some(0));
        assert_eq!(abandoned_work(3, 2_100, 1), Some(3));
        assert_eq!(abandoned_work(4, 2_101, 1), Some(0), "one more is gone");
        assert_eq!(abandoned_work(4, 9_101, 2), Some(0), "nobody has had the time to come back");
        assert_eq!(abandoned_work(4, 9_102, RECONNECT_CHECKS_MIN), Some(4));
    }

    /// Fails if the clock stops waiting for polled work before its lease would have expired.
    #[test]
    fn polled_work_has_the_time_of_its_lease() {
        let mut absent = AbsentExecutors::default();
        let mut abandoned_work =
            |polls, now, s| absent.abandoned_work(&statuses(0, 2, polls), 0, now, Duration::from_secs(s));
        assert_eq!(abandoned_work(5, NOW, 1).count, 0);
        assert_eq!(abandoned_work(6, NOW, 21).count, 0);
        assert_eq!(abandoned_work(6, NOW, 50).count, 0, "the last of it was handed out 29 seconds ago");
        let until = Timestamp::from_millis(1_030_000);
        assert_eq!(abandoned_work(6, NOW, 51), SessionlessWork { count: 2, first_lease_expiry: Some(until) });
        assert_eq!(abandoned_work(6, until, 52).count, 0, "the dispatcher ends it now");
    }

    #[test]
    fn a_renewal_gives_polled_work_another_lease() {
        let mut absent = AbsentExecutors::default();
        let mut abandoned_work =
            |renewals, s| absent.abandoned_work(&statuses(0, 1, 1), renewals, NOW, Duration::from_secs(s));
        assert_eq!(
            [(0, 0), (1, 20), (1, 49), (1, 50)].map(|(renewals, s)| abandoned_work(renewals, s).count),
            [0, 0, 0, 1]
        );
    }

    #[test]
    fn the_clock_moves_only_when_every_partition_knows_its_next_due_time() {
        let stop = |entries: [NextEntry; 2]| {
            let states = entries.map(|next| {
                let [status] = statuses(0, 0, 0);
                let (lateness, targets) = Default::default();
                (
                    DispatchStatus {
                        dispatcher_snapshot: status,
                        recently_polled_topics: Vec::new(),
                        unlisted_workers: Default::default(),
                        awaits_executors: false,
                        lateness,
                        lateness_targets: targets,
                        applied_index: 1,
                        is_proposing: false,
                        unary_renewal_count: 0,
                        next_wake: None,
                    },
                    next,
                )
            });
            next_stop(states.into(), NOW, Duration::ZERO, &mut AbsentExecutors::default())
        };
        let later = NOW.after(Delay::from_secs(2));
        assert_eq!(stop([NextEntry::Never, NextEntry::At(later)]), ClockMove::UpTo(Some(later)));
        assert_eq!(stop([NextEntry::SoonForInternalWork, NextEntry::At(later)]), ClockMove::NotYet);
        assert_eq!(stop([NextEntry::At(NOW), NextEntry::At(later)]), ClockMove::NotYet);
    }
}
