//! Chooses the time that a leader stamps on an entry, from clock readings that the caller passes in.
//!
//! Time may advance by the elapsed monotonic time × 1.1 + 50 ms. The elapsed time counts from the last agreement with a
//! majority or from the start of the term, never from the last entry. A larger jump needs agreement: a majority of all
//! voters must have clocks that were sampled less than two seconds ago, and are within 500 ms of the new time.
//!
//! So one wrong clock can neither fire a year's triggers nor stop the cluster. Without agreement the jump is ignored,
//! and time advances at the pace of the monotonic clock. An alarm is raised until the clocks agree or an operator
//! accepts the new time.
//!
//! A single-node cluster trusts its clock and reports the jump.

use std::collections::BTreeMap;
use std::time::Duration;

use scheduler::time::{Delay, Timestamp};

/// Maximum difference between two clocks that agree.
pub const CLOCK_AGREEMENT_TOLERANCE: Delay = Delay::from_millis(500);
/// Age at which a sample of another node's clock is no longer used.
pub const SAMPLE_AGE_MAX: Duration = Duration::from_secs(2);
/// Fixed allowance by which the wall clock may run ahead of the monotonic clock.
const CLOCK_AHEAD_SLACK: Delay = Delay::from_millis(50);

/// One reading of this node's clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    pub wall: Timestamp,
    /// Monotonic clock, from any origin.
    pub monotonic: Duration,
}

/// A reading of another node's wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockSample {
    pub wall: Timestamp,
    /// This node's monotonic clock, halfway through the call that took the sample.
    pub monotonic: Duration,
}

/// The time to stamp on an entry, and any problem with the clocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryTime {
    /// Never earlier than the time of a previous entry.
    pub time: Timestamp,
    /// Set while replicated time does not follow this node's clock.
    pub alarm: Option<ClockAlarm>,
    /// The previous entry time, if time advanced further than the monotonic clock allows.
    pub jumped_from: Option<Timestamp>,
}

/// The reason why replicated time does not follow this node's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClockAlarm {
    /// The clock is ahead of replicated time, and no majority confirms it. Time advances at the pace of the monotonic
    /// clock.
    JumpedAhead { ahead: Delay },
    /// The clock was set back, and no majority confirms it. Time advances at the pace of the monotonic clock.
    SetBack { behind: Delay },
    /// A majority agrees on a time that differs from this node's clock. Time follows the majority.
    Outvoted {
        /// This node's clock.
        wall: Timestamp,
        majority: Timestamp,
    },
    /// The clocks were set back to before the latest entry time. Time stands still until they catch up.
    StandingStill { until_caught_up: Delay },
}

impl ClockAlarm {
    /// Returns whether the current time is uncertain, so that relative due times cannot be resolved.
    pub fn is_time_uncertain(&self) -> bool {
        matches!(self, ClockAlarm::JumpedAhead { .. } | ClockAlarm::SetBack { .. })
    }
}

impl std::fmt::Display for ClockAlarm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ClockAlarm::JumpedAhead { ahead } => {
                write!(f, "this node's clock is {ahead} ahead of replicated time and no majority of voters confirms it")
            }
            ClockAlarm::SetBack { behind } => {
                write!(f, "this node's clock was set back by {behind} and no majority of voters confirms it")
            }
            ClockAlarm::Outvoted { wall, majority } => {
                write!(f, "this node's clock reads {wall}, but a majority of voters agrees on {majority}")
            }
            ClockAlarm::StandingStill { until_caught_up } => {
                write!(f, "clocks were set back; replicated time stands still for {until_caught_up}")
            }
        }
    }
}

/// The state of the time rules for one partition and one leader term.
#[derive(Clone, Debug)]
pub struct TimeRules {
    /// The reading from which elapsed time is counted.
    base: ClockReading,
    last_entry_time: Timestamp,
    voter_count: usize,
    samples_by_node: BTreeMap<u64, ClockSample>,
}

impl TimeRules {
    /// Creates the rules at the start of a term. `watermark` is the latest time in the log, and `voters` includes this
    /// node.
    pub fn new(watermark: Timestamp, voters: usize, monotonic: Duration) -> TimeRules {
        TimeRules {
            base: ClockReading { wall: watermark, monotonic },
            last_entry_time: watermark,
            voter_count: voters,
            samples_by_node: BTreeMap::new(),
        }
    }

    pub fn set_voter_count(&mut self, voters: usize) {
        self.voter_count = voters;
    }

    /// Records another voter's clock, replacing its previous sample.
    pub fn record_sample(&mut self, node: u64, sample: ClockSample) {
        self.samples_by_node.insert(node, sample);
    }

    /// Accepts this node's clock as correct, on an operator's request. Returns the new time.
    pub fn accept_own_clock(&mut self, now: ClockReading) -> Timestamp {
        self.base = now;
        self.last_entry_time = self.last_entry_time.max(now.wall);
        self.last_entry_time
    }

    /// Returns the time for an entry that is proposed now.
    pub fn choose_entry_time(&mut self, now: ClockReading) -> EntryTime {
        let elapsed = Delay::from_millis(millis(now.monotonic.saturating_sub(self.base.monotonic)));
        let monotonic_time = self.base.wall.after(elapsed);
        let latest_plausible_time =
            monotonic_time.after(Delay::from_millis(elapsed.as_millis() / 10)).after(CLOCK_AHEAD_SLACK);
        let behind = monotonic_time.saturating_since(now.wall);
        let is_plausible = now.wall <= latest_plausible_time && behind <= CLOCK_AGREEMENT_TOLERANCE;
        let majority_time = if self.voter_count <= 1 { Some(now.wall) } else { self.majority_time(now) };
        let previous_entry_time = self.last_entry_time;

        let (time, mut alarm) = match majority_time {
            Some(time) => {
                self.base = ClockReading { wall: time, monotonic: now.monotonic };
                let is_outvoted = distance(time, now.wall) > CLOCK_AGREEMENT_TOLERANCE;
                (time, is_outvoted.then_some(ClockAlarm::Outvoted { wall: now.wall, majority: time }))
            }
            None if is_plausible => (now.wall, None),
            None if now.wall > latest_plausible_time => {
                (monotonic_time, Some(ClockAlarm::JumpedAhead { ahead: now.wall.saturating_since(monotonic_time) }))
            }
            None => (monotonic_time, Some(ClockAlarm::SetBack { behind })),
        };
        if alarm.is_none() && self.last_entry_time.saturating_since(time) > CLOCK_AGREEMENT_TOLERANCE {
            alarm = Some(ClockAlarm::StandingStill { until_caught_up: self.last_entry_time.saturating_since(time) });
        }
        self.last_entry_time = self.last_entry_time.max(time);
        EntryTime {
            time: self.last_entry_time,
            alarm,
            jumped_from: (self.last_entry_time > latest_plausible_time).then_some(previous_entry_time),
        }
    }

    /// Returns the time that a majority of voters agrees on, preferring this node's own clock.
    fn majority_time(&self, now: ClockReading) -> Option<Timestamp> {
        let clocks: Vec<Timestamp> = std::iter::once(now.wall)
            .chain(self.samples_by_node.values().filter_map(|sample| {
                let age = now.monotonic.saturating_sub(sample.monotonic);
                (age < SAMPLE_AGE_MAX).then(|| sample.wall.after(Delay::from_millis(millis(age))))
            }))
            .collect();
        let majority = self.voter_count / 2 + 1;
        clocks.iter().copied().find(|time| {
            clocks.iter().filter(|clock| distance(**clock, *time) <= CLOCK_AGREEMENT_TOLERANCE).count() >= majority
        })
    }
}

fn distance(a: Timestamp, b: Timestamp) -> Delay {
    a.saturating_since(b).max(b.saturating_since(a))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR: u64 = 3_600_000;
    const DAY: u64 = 24 * HOUR;
    const T: u64 = 1_800_000_000_000;

    fn at(wall: u64, mono: u64) -> ClockReading {
        ClockReading { wall: Timestamp::from_millis(wall), monotonic: Duration::from_millis(mono) }
    }

    fn add_sample(rules: &mut TimeRules, node: u64, wall: u64, mono: u64) {
        rules.record_sample(
            node,
            ClockSample { wall: Timestamp::from_millis(wall), monotonic: Duration::from_millis(mono) },
        );
    }

    fn three(watermark: u64) -> TimeRules {
        TimeRules::new(Timestamp::from_millis(watermark), 3, Duration::ZERO)
    }

    /// Fails if `None if now.wall > limit` stamps `now.wall` instead of `monotonic_time`, or if `majority_time` needs
    /// one clock less than a majority.
    #[test]
    fn clock_one_hour_ahead_on_one_node() {
        // The leader's clock is wrong, and there are no samples yet.
        let mut rules = three(T);
        let stamp = rules.choose_entry_time(at(T + HOUR + 1_000, 1_000));
        assert_eq!(stamp.time.as_millis(), T + 1_000);
        assert!(matches!(stamp.alarm, Some(ClockAlarm::JumpedAhead { ahead }) if ahead.as_millis() == HOUR));
        // One of the other two nodes answers. Two clocks that differ are not a majority of three.
        add_sample(&mut rules, 2, T + 1_500, 1_500);
        assert_eq!(rules.choose_entry_time(at(T + HOUR + 2_000, 2_000)).time.as_millis(), T + 2_000);
        // Both answer, and outvote the leader. The cluster keeps the right time.
        add_sample(&mut rules, 3, T + 2_100, 2_100);
        let stamp = rules.choose_entry_time(at(T + HOUR + 3_000, 3_000));
        assert_eq!(stamp.time.as_millis(), T + 3_000);
        assert!(matches!(stamp.alarm, Some(ClockAlarm::Outvoted { .. })));

        // A wrong clock on a follower has no effect.
        let mut rules = three(T);
        add_sample(&mut rules, 2, T + HOUR, 0);
        add_sample(&mut rules, 3, T + 10, 0);
        let stamp = rules.choose_entry_time(at(T + 100, 100));
        assert_eq!((stamp.time.as_millis(), stamp.alarm), (T + 100, None));
    }

    /// Fails if elapsed time is counted from the last entry. A wrong clock would then gain 50 ms per entry.
    #[test]
    fn a_wrong_clock_gains_nothing_by_many_entries() {
        let mut rules = three(T);
        for mono in 0..10_000 {
            rules.choose_entry_time(at(T + HOUR, mono));
        }
        let stamp = rules.choose_entry_time(at(T + HOUR, 10_000));
        assert!(stamp.time.as_millis() <= T + 10_000, "{stamp:?}");
    }

    /// Fails if `stamp` returns `time` instead of the maximum of `time` and the last stamp.
    #[test]
    fn clock_stepped_back() {
        // Without samples, time advances at the monotonic pace and never goes back.
        let mut rules = three(T);
        assert_eq!(rules.choose_entry_time(at(T + 1_000, 1_000)).time.as_millis(), T + 1_000);
        let stamp = rules.choose_entry_time(at(T - HOUR + 2_000, 2_000));
        assert_eq!(stamp.time.as_millis(), T + 2_000);
        assert!(matches!(stamp.alarm, Some(ClockAlarm::SetBack { .. })));
        // The majority confirms the step back, so time stands still until the clocks catch up.
        let stamp = {
            add_sample(&mut rules, 2, T - HOUR + 2_500, 2_500);
            rules.choose_entry_time(at(T - HOUR + 3_000, 3_000))
        };
        assert_eq!(stamp.time.as_millis(), T + 2_000);
        assert!(matches!(stamp.alarm, Some(ClockAlarm::StandingStill { .. })));
        // A single node trusts its clock, but time still never goes back.
        let mut rules = TimeRules::new(Timestamp::from_millis(T), 1, Duration::ZERO);
        assert_eq!(rules.choose_entry_time(at(T - HOUR, 1_000)).time.as_millis(), T);
    }

    /// Fails if a single node does not trust its clock.
    #[test]
    fn lone_node_started_after_a_day_off() {
        let mut rules = TimeRules::new(Timestamp::from_millis(T), 1, Duration::ZERO);
        let stamp = rules.choose_entry_time(at(T + DAY, 5));
        assert_eq!(stamp.time.as_millis(), T + DAY);
        assert_eq!(stamp.alarm, None);
        assert_eq!(stamp.jumped_from, Some(Timestamp::from_millis(T)));
        assert_eq!(rules.choose_entry_time(at(T + DAY + 10, 15)).jumped_from, None);
    }

    #[test]
    fn a_cluster_started_after_a_day_off_needs_two_clocks() {
        let mut rules = three(T);
        let stamp = rules.choose_entry_time(at(T + DAY, 10));
        assert_eq!(stamp.time.as_millis(), T + 10);
        assert!(stamp.alarm.expect("held").is_time_uncertain());
        add_sample(&mut rules, 2, T + DAY + 400, 15);
        let stamp = rules.choose_entry_time(at(T + DAY + 10, 20));
        assert_eq!((stamp.time.as_millis(), stamp.alarm), (T + DAY + 10, None));
    }

    #[test]
    fn an_old_sample_and_one_500_ms_off_do_not_count() {
        let mut rules = three(T);
        add_sample(&mut rules, 2, T + HOUR, 0);
        assert!(rules.choose_entry_time(at(T + HOUR + 2_000, 2_000)).alarm.is_some(), "two seconds old");
        let mut rules = three(T);
        add_sample(&mut rules, 2, T + HOUR, 0);
        assert!(rules.choose_entry_time(at(T + HOUR + 501, 0)).alarm.is_some(), "501 ms off");
        let mut rules = three(T);
        add_sample(&mut rules, 2, T + HOUR, 0);
        assert_eq!(rules.choose_entry_time(at(T + HOUR + 500, 0)).alarm, None);
    }

    #[test]
    fn an_operator_accepts() {
        let mut rules = three(T);
        assert!(rules.choose_entry_time(at(T + DAY, 10)).alarm.is_some());
        assert_eq!(rules.accept_own_clock(at(T + DAY, 20)).as_millis(), T + DAY);
        assert_eq!(rules.choose_entry_time(at(T + DAY + 5, 25)).alarm, None);
    }

    proptest! {
        /// For any clock readings, time never goes back, and without agreement it stays within the limit.
        #[test]
        fn time_is_monotone_and_bounded(
            walls in prop::collection::vec((0u64..3 * DAY, 0u64..5_000), 1..60),
        ) {
            let mut rules = three(DAY);
            let mut mono = 0;
            let mut last_stamp = DAY;
            for (wall, step) in walls {
                mono += step;
                let time = rules.choose_entry_time(at(wall, mono)).time.as_millis();
                prop_assert!(time >= last_stamp);
                prop_assert!(time <= DAY + mono + mono / 10 + 50);
                last_stamp = time;
            }
        }
    }
}
