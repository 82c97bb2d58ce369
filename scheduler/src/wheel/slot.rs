//! The trigger counts of one wheel slot, by lane.

use std::collections::BTreeMap;

use crate::lane::LaneId;

/// Counts by lane. Most slots have one or two lanes, which are stored inline. More lanes use a map.
///
/// Counts can be negative for a while. When a coarser slot is split into finer ones, its triggers are counted from the
/// rows, and the removal of a trigger can arrive before that count does.
#[derive(Clone, Debug)]
pub(super) enum SlotCounts {
    /// A count of zero marks an unused element.
    Few { lanes: [LaneId; 2], counts: [i64; 2] },
    /// Never holds a zero.
    Many(BTreeMap<LaneId, i64>),
}

impl SlotCounts {
    /// Adds to the count of a lane. A lane whose count reaches zero is removed.
    pub(super) fn add(&mut self, lane: LaneId, delta: i64) {
        if delta == 0 {
            return;
        }
        match self {
            SlotCounts::Few { lanes, counts } => {
                let existing_index = (0..2).find(|&index| counts[index] != 0 && lanes[index] == lane);
                if let Some(index) = existing_index.or_else(|| (0..2).find(|&index| counts[index] == 0)) {
                    lanes[index] = lane;
                    counts[index] += delta;
                } else {
                    let all_three = [(lanes[0], counts[0]), (lanes[1], counts[1]), (lane, delta)];
                    *self = SlotCounts::Many(all_three.into());
                }
            }
            SlotCounts::Many(map) => {
                let count = map.entry(lane).or_insert(0);
                *count += delta;
                if *count == 0 {
                    map.remove(&lane);
                }
                if map.is_empty() {
                    *self = SlotCounts::default();
                }
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            SlotCounts::Few { counts, .. } => counts == &[0, 0],
            SlotCounts::Many(map) => map.is_empty(),
        }
    }

    /// Returns the lanes whose count is not zero, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (LaneId, i64)> + '_ {
        let (few, many) = match self {
            SlotCounts::Few { lanes, counts } => (Some(lanes.iter().zip(counts)), None),
            SlotCounts::Many(map) => (None, Some(map.iter())),
        };
        let all = few.into_iter().flatten().chain(many.into_iter().flatten());
        all.map(|(lane, count)| (*lane, *count)).filter(|(_, count)| *count != 0)
    }
}

impl Default for SlotCounts {
    fn default() -> Self {
        SlotCounts::Few { lanes: [LaneId::default(); 2], counts: [0; 2] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::{Class, TopicId};

    fn lane(topic: u32) -> LaneId {
        LaneId::new(TopicId(topic), Class::Normal)
    }

    #[test]
    fn lanes_come_and_go_in_place_and_in_the_map() {
        let mut slot = SlotCounts::default();
        for (topic, delta) in [(1, 2), (2, -1), (1, -2), (3, 5)] {
            slot.add(lane(topic), delta);
        }
        assert!(matches!(slot, SlotCounts::Few { .. }), "lane 3 takes the place lane 1 left");
        slot.add(lane(4), 1);
        assert_eq!(slot.iter().collect::<Vec<_>>(), [(lane(2), -1), (lane(3), 5), (lane(4), 1)]);
        for (topic, delta) in [(2, 1), (3, -5), (4, -1)] {
            assert!(!slot.is_empty());
            slot.add(lane(topic), delta);
        }
        assert!(slot.is_empty());
        assert!(matches!(slot, SlotCounts::Few { .. }), "an emptied map is given back");
    }

    #[test]
    fn a_slot_is_half_a_cache_line() {
        assert_eq!(size_of::<SlotCounts>(), 32);
    }
}
