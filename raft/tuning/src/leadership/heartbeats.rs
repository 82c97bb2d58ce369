//! Decides when a leader sends a heartbeat, when it repeats one, and when it stops sending.

use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use openraft_rt::AsyncRuntime;

use crate::timing::Timing;

/// How many ticks in a row must have been on time before a node skips heartbeats.
const PUNCTUAL_TICKS_MIN: u64 = 50;

/// Decides at which ticks of a node its leaders send heartbeats. A node ticks once per [`Timing::heartbeat`].
///
/// Heartbeats are most of an idle partition's cost, so a leader skips every second one if its leader lease is long
/// enough. That lease is the time for which it may act after a majority has acknowledged it. All leaders of a node skip
/// the same ticks, and share a packet at the others.
#[derive(Debug, Default)]
pub struct HeartbeatSchedule {
    punctual_ticks: u64,
}

impl HeartbeatSchedule {
    /// Counts a tick that ran late by `lateness`. A node that has stalled may do so again, and then needs its whole
    /// lease.
    pub fn record_tick(&mut self, timing: &Timing, lateness: Duration) {
        self.punctual_ticks = if lateness < timing.heartbeat / 2 { self.punctual_ticks + 1 } else { 0 };
    }

    /// Returns whether a leader sends a heartbeat at this tick. `since_quorum` is the age of the newest request that a
    /// majority has acknowledged.
    pub fn is_due(&self, timing: &Timing, since_quorum: Duration) -> bool {
        let is_optional_tick = self.punctual_ticks >= PUNCTUAL_TICKS_MIN && self.punctual_ticks.is_multiple_of(2);
        let is_previous_answered = since_quorum < timing.heartbeat * 5 / 4;
        // The lease must last for two intervals, and for a round trip of up to another one.
        let is_lease_long = timing.leader_lease() >= timing.heartbeat * 3;
        !(is_optional_tick && is_previous_answered && is_lease_long)
    }
}

/// Sends a heartbeat every `interval`, and returns the first outcome of any of them.
///
/// openraft sends no further heartbeat while one is unanswered. A follower that waits for its disk or for a CPU would
/// then take its leader for dead, and a slow link would renew the leader lease only once per round trip.
pub async fn repeat_until_answered<R: AsyncRuntime, F: Future + Send>(
    interval: Duration,
    mut send_heartbeat: impl FnMut() -> F,
) -> F::Output {
    let mut in_flight = FuturesUnordered::new();
    loop {
        in_flight.push(send_heartbeat());
        if let Ok(Some(outcome)) = R::timeout(interval, in_flight.next()).await {
            return outcome;
        }
    }
}

/// Returns whether a leader should pause its appends. Followers that still receive them elect no other leader, even if
/// this one cannot work.
///
/// A leader pauses if `since_quorum`, the time since a majority acknowledged it, is longer than a busy majority needs.
/// It also pauses if its node is unfit, and a leadership transfer has not succeeded in time. Pauses and sending
/// alternate, in case no other replica can win.
///
/// openraft's `quorum_loss_probe_interval` pauses as soon as a majority is slow, which ends leadership under load.
pub fn should_pause_appends(
    timing: &Timing,
    since_quorum: Duration,
    unfit_for: Duration,
    write_latency: Duration,
) -> bool {
    let sending_period = timing.election_max * 2;
    // The longest silence that a follower allows its leader, plus the longest election timeout.
    let pause = timing.leader_silence_max() + timing.election_max;
    // All disks may be slow. A follower's first reply in a term waits for the write in progress, and then for that of
    // its vote.
    let majority_overdue = since_quorum.checked_sub(sending_period + write_latency * 2);
    let transfer_overdue = unfit_for.checked_sub(timing.election_max);
    let overdue = majority_overdue.max(transfer_overdue);
    overdue.is_some_and(|overdue| overdue.as_nanos() % (pause + sending_period).as_nanos() < pause.as_nanos())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft::impls::TokioRuntime;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Runs 40 punctual ticks, and returns at how many of them a heartbeat is due.
    fn heartbeats(schedule: &mut HeartbeatSchedule, timing: &Timing, since_quorum: Duration) -> usize {
        let due = (0..40).filter(|_| {
            schedule.record_tick(timing, MS);
            schedule.is_due(timing, since_quorum)
        });
        due.count()
    }

    #[test]
    fn every_second_heartbeat_is_skipped_only_while_the_lease_can_spare_it() {
        let timing = Timing::default();
        let mut schedule = HeartbeatSchedule { punctual_ticks: PUNCTUAL_TICKS_MIN };
        assert_eq!(heartbeats(&mut schedule, &timing, 100 * MS), 20);
        assert_eq!(heartbeats(&mut schedule, &timing, 200 * MS), 40, "a reply is missing");
        let short_lease = Timing { election_max: 800 * MS, ..Timing::default() };
        assert_eq!(heartbeats(&mut schedule, &short_lease, 100 * MS), 40);
        schedule.record_tick(&timing, 60 * MS);
        assert_eq!(heartbeats(&mut schedule, &timing, 100 * MS), 40, "the node has stalled");
        assert!(heartbeats(&mut schedule, &timing, 100 * MS) < 40, "it has recovered");
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_is_repeated_until_any_copy_is_answered() {
        for (round_trips_ms, expected) in [([20, 0, 0], (0, 1)), ([250; 3], (0, 3)), ([5_000, 20, 0], (1, 2))] {
            let mut sent = 0;
            let send = || {
                let copy = sent;
                sent += 1;
                tokio::time::sleep(round_trips_ms[copy] * MS).map(move |()| copy)
            };
            let answered_copy = repeat_until_answered::<TokioRuntime, _>(100 * MS, send).await;
            assert_eq!((answered_copy, sent), expected, "{round_trips_ms:?}");
        }
    }

    fn pauses(milliseconds: [u64; 3]) -> bool {
        let [since_quorum, unfit_for, write_latency] = milliseconds.map(Duration::from_millis);
        should_pause_appends(&Timing::default(), since_quorum, unfit_for, write_latency)
    }

    /// Fails if a busy leader pauses, if a pause is shorter than a follower's patience, or if it never ends.
    #[test]
    fn a_leader_without_a_majority_steps_aside_in_turns() {
        let seen = [0, 500, 1_700, 1_900, 5_300, 5_500, 7_100, 7_300].map(|since_quorum| pauses([since_quorum, 0, 0]));
        assert_eq!(seen, [false, false, false, true, true, false, false, true]);
    }

    #[test]
    fn a_slow_disk_ends_leadership_only_on_an_unfit_node() {
        assert!(!pauses([3_000, 0, 1_500]));
        assert!(!pauses([0, 800, 1_500]), "a transfer comes first");
        assert!(pauses([0, 1_000, 1_500]));
    }
}
