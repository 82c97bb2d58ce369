//! Adds up the rows of a split, without holding the wheel's lock. A *split* divides a coarse wheel slot into finer
//! ones, and must count its triggers again, because only the stored rows have their exact due times.

use crate::lane::LaneId;
use crate::time::Timestamp;

use super::SlotRange;

/// The row counts in the range of a split, by slot of the next finer level.
///
/// Add rows lane by lane in due order, as they are stored. The size is then proportional to the finer slots in use, so
/// that [`Wheel::finish_split`](super::Wheel::finish_split) is fast for any number of rows. Any other order is also
/// correct, but uses more memory.
#[derive(Clone, Debug)]
pub struct Recount {
    slot_being_split: SlotRange,
    counts: Vec<(LaneId, Timestamp, i64)>,
}

impl Recount {
    pub fn new(slot_being_split: SlotRange) -> Self {
        Recount { slot_being_split, counts: Vec::new() }
    }

    /// Adds triggers of one lane: one row and its due time, or a stored minute count and the start of its minute.
    pub fn add(&mut self, lane: LaneId, due: Timestamp, count: i64) {
        let finer = self.slot_being_split.level.finer();
        match self.counts.last_mut() {
            Some((last_lane, last_due, sum))
                if *last_lane == lane && finer.slot_number_at(*last_due) == finer.slot_number_at(due) =>
            {
                *sum += count;
            }
            _ => self.counts.push((lane, due, count)),
        }
    }
}

impl IntoIterator for Recount {
    type Item = (LaneId, Timestamp, i64);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.counts.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::{Class, TopicId};
    use crate::wheel::Level;

    #[test]
    fn rows_of_one_slot_are_one_count() {
        let [first, second] = [1, 2].map(|topic| LaneId::new(TopicId(topic), Class::Normal));
        let at = Timestamp::from_millis;
        let mut recount = Recount::new(SlotRange { level: Level::Minute, from: at(60_000), to: at(120_000) });
        for (lane, ms) in [(first, 60_000), (first, 60_999), (first, 61_000), (second, 61_001), (second, 61_001)] {
            recount.add(lane, at(ms), 1);
        }
        let expected = [(first, at(60_000), 2), (first, at(61_000), 1), (second, at(61_001), 2)];
        assert_eq!(recount.into_iter().collect::<Vec<_>>(), expected);
    }
}
