//! Compares the clocks of all members. Every node measures every other, so all reach the same result.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use leader::time_rules::CLOCK_AGREEMENT_TOLERANCE;
use parking_lot::Mutex;
use proto::admin::v1::{Alarm, AlarmKind};

/// A difference counts only if this many samples in a row show it. One sample can be off because of a slow response.
const CONSECUTIVE_SAMPLES: usize = 3;
/// How long the samples of a node stay valid after the latest one.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(5);

/// The recent offsets of the other nodes' clocks from this node's. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ClockOffsets(Arc<Mutex<BTreeMap<u64, OffsetSamples>>>);

#[derive(Debug, Default)]
struct OffsetSamples {
    ahead_ms: VecDeque<i64>,
    /// The monotonic time of the latest sample.
    latest_at: Duration,
}

/// The result of a comparison.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ClockComparison {
    /// The nodes that a majority contradicts.
    pub nodes_with_wrong_clock: Vec<u64>,
    pub alarms: Vec<Alarm>,
}

impl ClockOffsets {
    /// Records how far a node's clock is ahead of this node's. `now` is monotonic.
    pub fn record(&self, node: u64, ahead_ms: i64, now: Duration) {
        let mut samples_by_node = self.0.lock();
        samples_by_node.retain(|_, samples| now.saturating_sub(samples.latest_at) < SAMPLE_AGE_MAX);
        let samples = samples_by_node.entry(node).or_default();
        if samples.ahead_ms.len() == CONSECUTIVE_SAMPLES {
            samples.ahead_ms.pop_front();
        }
        samples.ahead_ms.push_back(ahead_ms);
        samples.latest_at = now;
    }

    /// Compares the clocks of the members that were measured recently.
    pub fn compare_members(&self, own_id: u64, members: &[raft::Member], now: Duration) -> ClockComparison {
        let samples_by_node = self.0.lock();
        let offset_ms =
            |node: u64| if node == own_id { Some(0) } else { samples_by_node.get(&node)?.lasting_offset_ms(now) };
        let offsets: Vec<(u64, i64)> =
            members.iter().filter_map(|member| Some((member.node, offset_ms(member.node)?))).collect();
        compare(&offsets, members.len())
    }
}

impl OffsetSamples {
    /// Returns the smallest of the recent offsets, or `None` if the samples are too few or too old.
    fn lasting_offset_ms(&self, now: Duration) -> Option<i64> {
        let is_valid =
            self.ahead_ms.len() == CONSECUTIVE_SAMPLES && now.saturating_sub(self.latest_at) < SAMPLE_AGE_MAX;
        self.ahead_ms.iter().copied().min_by_key(|ms| ms.unsigned_abs()).filter(|_| is_valid)
    }
}

/// Finds the wrong clocks. `offsets` has each node's id, and how many milliseconds its clock is ahead of this node's.
fn compare(offsets: &[(u64, i64)], member_count: usize) -> ClockComparison {
    let agree = |a: i64, b: i64| a.abs_diff(b) <= CLOCK_AGREEMENT_TOLERANCE.as_millis();
    let difference = |a: i64, b: i64| Duration::from_millis(a.abs_diff(b)).try_into().ok();
    let has_majority = |ms: i64| offsets.iter().filter(|(_, other)| agree(ms, *other)).count() * 2 > member_count;
    let mut comparison = ClockComparison::default();
    if let Some(&(_, majority_ms)) = offsets.iter().find(|(_, ms)| has_majority(*ms)) {
        for &(node, ms) in offsets.iter().filter(|(_, ms)| !has_majority(*ms) && !agree(*ms, majority_ms)) {
            let duration = difference(ms, majority_ms);
            let kind = if ms > majority_ms { AlarmKind::ClockAhead } else { AlarmKind::ClockBehind };
            comparison.nodes_with_wrong_clock.push(node);
            comparison.alarms.push(Alarm { node, duration, ..Alarm::new(kind) });
        }
    } else if let Some(&(slowest_node, slowest_ms)) = offsets.iter().min_by_key(|(_, ms)| *ms)
        && let Some(&(fastest_node, fastest_ms)) = offsets.iter().max_by_key(|(_, ms)| *ms)
        && !agree(slowest_ms, fastest_ms)
    {
        comparison.alarms.push(Alarm {
            node: slowest_node,
            other_node: fastest_node,
            duration: difference(fastest_ms, slowest_ms),
            ..Alarm::new(AlarmKind::ClocksDisagree)
        });
    }
    comparison
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    #[test]
    fn every_node_blames_the_same_clock() {
        for offsets in [[(1, 0), (2, 7), (3, -300 * DAY)], [(1, 300 * DAY), (2, 300 * DAY + 7), (3, 0)]] {
            let verdict = compare(&offsets, 3);
            assert_eq!(verdict.nodes_with_wrong_clock, [3]);
            let duration = Duration::from_millis(300 * DAY as u64).try_into().ok();
            assert_eq!(verdict.alarms, [Alarm { node: 3, duration, ..Alarm::new(AlarmKind::ClockBehind) }]);
        }
        assert_eq!(compare(&[(1, 0), (2, 400), (3, -90)], 3), ClockComparison::default());
    }

    #[test]
    fn without_a_majority_no_node_is_blamed() {
        let verdict = compare(&[(1, 0), (2, 900)], 3);
        assert!(verdict.nodes_with_wrong_clock.is_empty());
        let duration = Duration::from_millis(900).try_into().ok();
        assert_eq!(
            verdict.alarms,
            [Alarm { node: 1, other_node: 2, duration, ..Alarm::new(AlarmKind::ClocksDisagree) }]
        );
        assert_eq!(compare(&[(1, 0)], 3), ClockComparison::default());
    }

    #[test]
    fn single_and_old_samples_do_not_count() {
        let member = |node| raft::Member { node, client_endpoint: String::new(), peer_endpoint: String::new() };
        let clocks = ClockOffsets::default();
        let members = [1, 2, 3].map(member);
        for (ahead_ms, is_wrong) in [(DAY, false), (0, false), (DAY, false), (DAY, false), (DAY, true)] {
            clocks.record(2, 0, Duration::ZERO);
            clocks.record(3, ahead_ms, Duration::ZERO);
            assert_eq!(clocks.compare_members(1, &members, Duration::ZERO).nodes_with_wrong_clock == [3], is_wrong);
        }
        assert_eq!(clocks.compare_members(1, &members, SAMPLE_AGE_MAX), ClockComparison::default());
    }
}
