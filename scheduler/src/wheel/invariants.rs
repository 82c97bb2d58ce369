//! Checks the structure of a wheel, in tests and in the simulation.

use super::{Level, Wheel};

impl Wheel {
    /// Panics unless every slot in use lies in its level's window, the totals equal the sums of the slots, and every
    /// active split still has its coarse slot.
    ///
    /// A level's *window* is the span of time that it covers. A *split* distributes the counts of a coarse slot over
    /// finer slots.
    pub fn check_invariants(&self) {
        let mut lane_totals = vec![0; self.not_yet_due_totals.lanes.len()];
        for level in Level::ALL {
            let window_end = self.window_ends[level as usize];
            let mut from = 0;
            while let Some((number, slot)) = self.levels[level as usize].first_used_slot_from(from) {
                let range = level.slot_range(number);
                assert!(range.to > self.earliest_possible_due(), "{range:?} has passed at {}", self.now);
                assert!(range.from.as_millis() < window_end, "{range:?} is beyond its window at {}", self.now);
                assert!(!slot.is_empty(), "{range:?} is empty, but marked as in use");
                slot.iter().for_each(|(lane, count)| lane_totals[lane.number() as usize] += count);
                from = number + 1;
            }
        }
        assert_eq!(self.not_yet_due_totals.lanes, lane_totals, "pending triggers by lane");
        assert_eq!(self.not_yet_due_totals.total, lane_totals.iter().sum::<i64>(), "pending triggers");
        for split in self.active_splits.iter().map(|active| active.split) {
            let slot = self.levels[split.level as usize].get(split.level.slot_number_at(split.from));
            assert!(slot.is_some(), "{split:?} is being split, but has no slot");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::LaneId;
    use crate::time::Timestamp;

    #[test]
    #[should_panic(expected = "pending triggers by lane")]
    fn a_lost_slot_is_detected() {
        let mut wheel = Wheel::new(Timestamp::MIN);
        wheel.insert(LaneId::default(), Timestamp::from_millis(5));
        wheel.levels[Level::Millisecond as usize].take(5);
        wheel.check_invariants();
    }
}
