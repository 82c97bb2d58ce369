//! The clock that gives a partition's log entries their timestamps. It applies [`leader::time_rules`] to the node's
//! clocks.
//!
//! A wrong clock would fire triggers early, which cannot be undone. So time is **held** after a jump of this node's
//! clock: the timestamps do not follow the jump until a majority of clocks confirms it. Meanwhile the current time is
//! *uncertain*, and relative due times cannot be resolved.

use leader::time_rules::{ClockSample, TimeRules};
use parking_lot::Mutex;
use scheduler::time::{Delay, Timestamp};

use crate::time::clock::Clock;

/// The clock of one term. The proposer and the dispatcher of a partition share it.
#[derive(Debug)]
pub struct LeaderClock {
    partition: u32,
    clock: Clock,
    state: Mutex<ClockState>,
}

#[derive(Debug)]
struct ClockState {
    rules: TimeRules,
    /// The ids of the nodes whose clocks count.
    voters: Vec<u64>,
    alarm: Option<String>,
    /// The reason why time is held, if it is.
    hold_reason: Option<String>,
}

impl LeaderClock {
    /// Creates the clock at the start of a term. `watermark` is the newest time in the log. A virtual clock needs no
    /// agreement from other nodes.
    pub fn new(partition: u32, clock: Clock, watermark: Timestamp, voters: Vec<u64>) -> LeaderClock {
        let voter_count = if clock.is_virtual() { 1 } else { voters.len().max(1) };
        // A virtual clock continues from the newest time in the log, if that is later.
        clock.advance_to_if_virtual(watermark);
        let rules = TimeRules::new(watermark, voter_count, clock.monotonic_time());
        LeaderClock {
            partition,
            clock,
            state: Mutex::new(ClockState { rules, voters, alarm: None, hold_reason: None }),
        }
    }

    /// Returns the timestamp for an entry that is proposed now. It never decreases.
    pub fn now(&self) -> Timestamp {
        let mut state = self.state.lock();
        let entry_time = state.rules.choose_entry_time(self.clock.read_wall_and_monotonic());
        // A gap below one second is not logged: an idle partition may show one after its leader was paused.
        if let Some(from) =
            entry_time.jumped_from.filter(|from| entry_time.time.saturating_since(*from) >= Delay::from_secs(1))
        {
            let gap = entry_time.time.saturating_since(from);
            tracing::info!(partition = self.partition, %from, to = %entry_time.time, %gap, "replicated time jumped forward");
        }
        match (&state.alarm, &entry_time.alarm) {
            // Time is often held briefly after a start. A hold that lasts is logged as an alarm of the node.
            (None, Some(alarm)) if alarm.is_time_uncertain() => {
                tracing::info!(partition = self.partition, %alarm, "time is held")
            }
            (None, Some(alarm)) => tracing::warn!(partition = self.partition, %alarm, "clock alarm"),
            (Some(_), None) => tracing::info!(partition = self.partition, "clock alarm cleared"),
            _ => {}
        }
        state.hold_reason =
            entry_time.alarm.as_ref().filter(|alarm| alarm.is_time_uncertain()).map(ToString::to_string);
        state.alarm = entry_time.alarm.map(|alarm| alarm.to_string());
        entry_time.time
    }

    /// Records a sample of another node's clock, if that clock counts.
    pub fn record_sample(&self, node: u64, sample: ClockSample) {
        let mut state = self.state.lock();
        if state.voters.contains(&node) {
            state.rules.record_sample(node, sample);
        }
    }

    /// Sets the nodes whose clocks count, including this node.
    pub fn set_nodes_whose_clocks_count(&self, voters: Vec<u64>) {
        let mut state = self.state.lock();
        if !self.clock.is_virtual() {
            state.rules.set_voter_count(voters.len().max(1));
        }
        state.voters = voters;
    }

    /// Accepts this node's clock on an operator's request, and returns the new time.
    pub fn accept_own_clock(&self) -> Timestamp {
        let mut state = self.state.lock();
        let time = state.rules.accept_own_clock(self.clock.read_wall_and_monotonic());
        state.hold_reason = None;
        state.alarm = None;
        time
    }

    /// Returns the reason why time is held, as of the latest timestamp.
    pub fn hold_reason(&self) -> Option<String> {
        self.state.lock().hold_reason.clone()
    }

    /// Returns the clock alarm, as of the latest timestamp.
    pub fn alarm(&self) -> Option<String> {
        self.state.lock().alarm.clone()
    }

    /// Waits until the partition's time has reached `at`.
    pub async fn sleep_until(&self, at: Timestamp) {
        loop {
            let time_left = at.saturating_since(self.now());
            if time_left == Delay::ZERO {
                return;
            }
            // Check every second, because the clock may be set or other nodes may confirm a jump.
            let time_left = std::time::Duration::from_millis(time_left.as_millis().min(1_000));
            self.clock.sleep_until_monotonic(self.clock.monotonic_time() + time_left).await;
        }
    }

    pub fn node_clock(&self) -> &Clock {
        &self.clock
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_clocks_count() {
        let clock = Clock::real();
        let an_hour_ago = Timestamp::from_millis(clock.wall_time().as_millis() - 3_600_000);
        let leader = LeaderClock::new(0, clock.clone(), an_hour_ago, vec![1, 2, 3]);
        let agrees = || {
            let now = clock.read_wall_and_monotonic();
            ClockSample { wall: now.wall, monotonic: now.monotonic }
        };
        leader.record_sample(4, agrees());
        leader.now();
        assert!(leader.hold_reason().is_some(), "one listed clock and another");
        leader.record_sample(2, agrees());
        leader.now();
        assert_eq!(leader.hold_reason(), None, "two of three voters");
    }
}
