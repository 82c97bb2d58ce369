//! Moves a virtual clock from one due time to the next, and never while work is in progress.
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

use leader::dues::NextEntry;
use node::error::Error;
use node::leadership::dispatch::Standing;
use node::partition::{Replica, backlog};
use node::validate::Violations;
use node::wire::{self, Range};
use proto::admin::v1;
use scheduler::dispatcher::{Cause, Status, Unattended};
use scheduler::time::{Delay, Timestamp};
use scheduling::unblocking;

use super::AdminHandler;

/// The largest step of a virtual clock. It exceeds the ten years that a trigger can be scheduled ahead.
const ADVANCE_MS_MAX: u64 = 20 * 366 * 86_400_000;
/// How long an executor that lost its stream may take to reconnect. This covers an election and finding the new leader.
const RETURNS_WITHIN: Duration = Duration::from_secs(2);
/// The minimum number of checks during that time. If the whole machine was paused, the executor could not reconnect
/// either.
const LOOKS_MIN: u32 = 100;

impl AdminHandler {
    /// Advances a virtual clock, and stops at each due time until the due triggers have fired and their work has
    /// finished. A real clock that runs behind the machine's is moved in one step.
    pub(super) async fn advance(&self, message: v1::AdvanceClockRequest) -> Result<v1::AdvanceClockResponse, Error> {
        let clock = self.node.clock();
        let behind = clock.behind_machine();
        if !clock.is_virtual() && behind.is_none() {
            return Err(Error::ClockNotVirtual);
        }
        let mut v = Violations::new();
        use v1::advance_clock_request::Target;
        let target = match message.target {
            Some(Target::By(by)) => clock.wall().after(wire::delay_of(&mut v, "by", &by, Range(0, ADVANCE_MS_MAX))),
            Some(Target::To(to)) => {
                let to = wire::moment_of(&mut v, "to", &to);
                v.require(to.since(clock.wall()).as_millis() <= ADVANCE_MS_MAX, "to", || {
                    format!("expected a time at most 20 years from now, got {}", wire::moment(to))
                });
                to
            }
            None => {
                v.push("target", "expected one of by, to, got none");
                clock.wall()
            }
        };
        v.finish(())?;
        if let Some(behind) = behind {
            let by = match message.target {
                // Use the duration directly. The clock is running, and nodes that move by the same duration stay in
                // step.
                Some(Target::By(by)) => wire::delay_of(&mut Violations::new(), "by", &by, Range(0, ADVANCE_MS_MAX)),
                _ => target.since(clock.wall()),
            };
            if !clock.catch_up(by) {
                let expected =
                    format!("expected at most {behind} (how far this clock is behind the machine's), got {by}");
                return Err(Error::invalid("target", expected));
            }
            return Ok(v1::AdvanceClockResponse { now: Some(wire::moment(clock.wall())), fired: 0 });
        }
        let before = self.pending();
        let (begun, mut absent) = (Instant::now(), Absent::default());
        loop {
            let (now, next) = self.settle(begun, &mut absent).await;
            if now >= target {
                break;
            }
            clock.advance_to(next.map_or(target, |next| next.min(target)));
        }
        let fired = before.saturating_sub(self.pending());
        Ok(v1::AdvanceClockResponse { now: Some(wire::moment(clock.wall())), fired })
    }

    fn pending(&self) -> u64 {
        self.leading().iter().map(unblocking::unfired).sum()
    }

    /// Returns the leader replicas among the nodes that share the clock.
    fn leading(&self) -> Vec<Replica> {
        self.node.companions().iter().flat_map(node::Node::led).collect()
    }

    /// Waits until everything due has fired and no work is in progress. Returns the present time and the next stop.
    async fn settle(&self, begun: Instant, absent: &mut Absent) -> (Timestamp, Option<Timestamp>) {
        loop {
            let now = self.node.clock().wall();
            if let Some((states, shares_at)) = self.states().await
                && let Stop::At(next) = next_stop(states, now, begun.elapsed(), absent)
                && shares_at.is_none_or(|at| at > now)
                // The clock moves by itself for an unblocked trigger, and may just have done so.
                && !self.leading().iter().any(|replica| unblocking::has_unblocked(replica, now))
                && self.node.clock().wall() == now
            {
                return (now, next.into_iter().chain(shares_at).min());
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Returns the state of every partition, and when shares of limits may move next. Returns `None` if they are
    /// moving, or if a partition has no leader, does not answer, or has changed meanwhile.
    async fn states(&self) -> Option<(Vec<(Standing, NextEntry)>, Option<Timestamp>)> {
        let leading = self.leading();
        if leading.len() != self.node.partitions().len() {
            return None;
        }
        let standings = futures::future::join_all(leading.iter().map(|replica| backlog::standing(replica))).await;
        let shares_at = node::peers::shares::settle(&self.node, &leading).await?.into_iter().min();
        // Work in one partition can schedule work in another, so no entry may have been applied since any report.
        let states = leading.iter().zip(standings).map(|(partition, standing)| {
            let next = partition.feed().next_entry();
            let index = partition.feed().progress().borrow().index;
            standing.filter(|standing| standing.index == index).map(|standing| (standing, next))
        });
        Some((states.collect::<Option<_>>()?, shares_at))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Stop {
    /// The clock must not move yet.
    Here,
    /// The clock may move up to this time, or without a limit.
    At(Option<Timestamp>),
}

/// Decides from one view of all partitions whether the clock may move, and how far.
fn next_stop(states: Vec<(Standing, NextEntry)>, now: Timestamp, real: Duration, absent: &mut Absent) -> Stop {
    let (mut stops, mut statuses) = (Vec::new(), Vec::new());
    let (mut settled, mut renewals) = (true, 0);
    for (standing, next) in states {
        match next {
            NextEntry::At(at) => stops.push(at),
            // The partition needs an entry now, so its next due time is unknown.
            NextEntry::Owed => settled = false,
            NextEntry::Never => {}
        }
        // A bucket holds only 100 ms of its rate, so a longer step would lose deliveries.
        if standing.status.lanes.iter().any(|lane| lane.cause == Some(Cause::RateLimit)) {
            stops.extend(standing.wake);
        }
        settled &= !standing.is_proposing && standing.status.undecided == 0;
        renewals += standing.renewals;
        statuses.push(standing.status);
    }
    let given_up = absent.given_up(&statuses, renewals, now, real);
    settled &= statuses.iter().map(|status| status.held).sum::<usize>() == given_up.count;
    // Work that waits for time or for an operator does not stop the clock.
    settled &= statuses.iter().flat_map(|status| &status.lanes).all(|lane| match lane.cause {
        Some(Cause::NoExecutor | Cause::Paused | Cause::RateLimit | Cause::Grace) => true,
        // No work is running, so the slots are held by workers that have disappeared, or by another partition.
        Some(Cause::Concurrency) => true,
        _ => lane.ready == 0 && !lane.unread,
    });
    let next = stops.into_iter().chain(given_up.until).min();
    if settled && next.is_none_or(|next| next > now) { Stop::At(next) } else { Stop::Here }
}

/// Decides how long to wait for executors that hold work but have no session.
#[derive(Debug, Default)]
struct Absent {
    /// The number of deliveries held by streams that have closed.
    left: Unchanged,
    /// The number of polled deliveries and renewals.
    polls: Unchanged,
}

impl Absent {
    /// Returns the work for which the clock no longer waits. `now` is the virtual time, and `real` is the real time
    /// elapsed.
    fn given_up(&mut self, standing: &[Status], renewals: u64, now: Timestamp, real: Duration) -> Unattended {
        let left = sum(standing.iter().map(|status| status.left));
        let polled = sum(standing.iter().map(|status| status.polled));
        self.left.see(left.count as u64, now, real);
        self.polls.see(standing.iter().map(|status| status.polls).sum::<u64>() + renewals, now, real);
        let waited = real.saturating_sub(self.left.real) >= RETURNS_WITHIN && self.left.looks >= LOOKS_MIN;
        let gone = left.until.filter(|_| waited);
        // Stop waiting when the lease would have ended on a running clock.
        let waited = Delay::from_millis(real.saturating_sub(self.polls.real).as_millis() as u64);
        let idle = polled.until.filter(|until| self.polls.now.after(waited) >= *until);
        // The dispatcher ends an expired lease at once, so wait for that.
        let runs = |until: Option<Timestamp>| until.is_some_and(|until| until > now);
        sum([(left, gone), (polled, idle)].into_iter().filter(|(_, until)| runs(*until)).map(|(work, _)| work))
    }
}

/// A value, with the virtual and the real time of its last change.
#[derive(Debug, Default)]
struct Unchanged {
    seen: Option<u64>,
    now: Timestamp,
    real: Duration,
    /// The number of checks since that change.
    looks: u32,
}

impl Unchanged {
    fn see(&mut self, seen: u64, now: Timestamp, real: Duration) {
        if self.seen != Some(seen) {
            *self = Unchanged { seen: Some(seen), now, real, looks: 0 };
        }
        self.looks = self.looks.saturating_add(1);
    }
}

fn sum(all: impl Iterator<Item = Unattended>) -> Unattended {
    all.fold(Unattended::default(), |sum, one| Unattended {
        count: sum.count + one.count,
        until: sum.until.into_iter().chain(one.until).min(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_000_000);

    fn standing(left: usize, polled: usize, polls: u64) -> [Status; 1] {
        let until = |count: usize| (count > 0).then(|| Timestamp::from_millis(1_030_000));
        [Status {
            sessions: Vec::new(),
            lanes: Vec::new(),
            undecided: 0,
            held: left + polled,
            left: Unattended { count: left, until: until(left) },
            polled: Unattended { count: polled, until: until(polled) },
            ready_bytes: 0,
            in_grace: false,
            delivered: 99,
            polls,
            expired: 0,
        }]
    }

    /// Fails if the clock does not wait for an executor that is reconnecting, or waits longer for one that never
    /// returns.
    #[test]
    fn an_executor_that_lost_its_stream_has_two_seconds_to_reconnect() {
        let mut absent = Absent::default();
        let mut given_up = |left, ms, looks| {
            let mut look = || absent.given_up(&standing(left, 0, 0), 0, NOW, Duration::from_millis(ms)).count;
            (0..looks).map(|_| look()).last()
        };
        assert_eq!(given_up(3, 100, 1), Some(0));
        assert_eq!(given_up(3, 2_099, LOOKS_MIN), Some(0));
        assert_eq!(given_up(3, 2_100, 1), Some(3));
        assert_eq!(given_up(4, 2_101, 1), Some(0), "one more is gone");
        assert_eq!(given_up(4, 9_101, 2), Some(0), "nobody has had the time to come back");
        assert_eq!(given_up(4, 9_102, LOOKS_MIN), Some(4));
    }

    /// Fails if the clock stops waiting for polled work before its lease would have expired.
    #[test]
    fn polled_work_has_the_time_of_its_lease() {
        let mut absent = Absent::default();
        let mut given_up = |polls, now, s| absent.given_up(&standing(0, 2, polls), 0, now, Duration::from_secs(s));
        assert_eq!(given_up(5, NOW, 1).count, 0);
        assert_eq!(given_up(6, NOW, 21).count, 0);
        assert_eq!(given_up(6, NOW, 50).count, 0, "the last of it was handed out 29 seconds ago");
        let until = Timestamp::from_millis(1_030_000);
        assert_eq!(given_up(6, NOW, 51), Unattended { count: 2, until: Some(until) });
        assert_eq!(given_up(6, until, 52).count, 0, "the dispatcher ends it now");
    }

    #[test]
    fn a_renewal_gives_polled_work_another_lease() {
        let mut absent = Absent::default();
        let mut given_up = |renewals, s| absent.given_up(&standing(0, 1, 1), renewals, NOW, Duration::from_secs(s));
        assert_eq!([(0, 0), (1, 20), (1, 49), (1, 50)].map(|(renewals, s)| given_up(renewals, s).count), [0, 0, 0, 1]);
    }

    #[test]
    fn the_clock_moves_only_when_every_partition_knows_its_next_due_time() {
        let stop = |entries: [NextEntry; 2]| {
            let states = entries.map(|next| {
                let [status] = standing(0, 0, 0);
                let (lateness, targets) = Default::default();
                (
                    Standing {
                        status,
                        polled: Vec::new(),
                        lateness,
                        targets,
                        index: 1,
                        is_proposing: false,
                        renewals: 0,
                        wake: None,
                    },
                    next,
                )
            });
            next_stop(states.into(), NOW, Duration::ZERO, &mut Absent::default())
        };
        let later = NOW.after(Delay::from_secs(2));
        assert_eq!(stop([NextEntry::Never, NextEntry::At(later)]), Stop::At(Some(later)));
        assert_eq!(stop([NextEntry::Owed, NextEntry::At(later)]), Stop::Here);
        assert_eq!(stop([NextEntry::At(NOW), NextEntry::At(later)]), Stop::Here);
    }
}
