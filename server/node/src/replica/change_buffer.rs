//! The recent changes of a partition, kept once for all of its watches. A watch is a client's stream of trigger events.
//! Every `index` here is a log index.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use scheduler::lane::{LaneId, Position, TopicId};

/// The number of changes that are always kept, for watches that resume.
const KEPT_CHANGES_MIN: usize = 16_384;
/// The most changes that are kept for a watch that is behind. They take about 40 MB.
const KEPT_CHANGES_MAX: usize = 262_144;

/// A change that a watch cannot find by scanning the triggers that became due.
#[derive(Clone, Debug)]
pub struct BufferedChange {
    /// The index of the entry that made the change, or of a slightly later one.
    pub index: u64,
    pub kind: ChangeKind,
}

#[derive(Clone, Debug)]
pub enum ChangeKind {
    /// A command changed the state of a trigger.
    TriggerChanged { topic: TopicId, id: String },
    /// Overdue triggers fired because their topic was resumed or its rate limit let them pass.
    OverdueTriggersFired {
        lane: LaneId,
        /// The triggers are after this position.
        after: Position,
    },
}

impl ChangeKind {
    fn topic(&self) -> TopicId {
        match self {
            ChangeKind::TriggerChanged { topic, .. } => *topic,
            ChangeKind::OverdueTriggersFired { lane, .. } => lane.topic(),
        }
    }
}

/// Keeps the changes after an index in the buffer, up to a limit, until its last clone is dropped.
#[derive(Clone, Debug)]
pub struct ChangePin(Arc<u64>);

/// The changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ChangeBuffer {
    changes: VecDeque<BufferedChange>,
    /// Some changes up to this index have been dropped.
    dropped_up_to: u64,
    /// Nothing is known about the changes up to this index.
    starts_after: u64,
    /// Indexed by topic id.
    topics: Vec<TopicMarks>,
    pins: Vec<Weak<u64>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct TopicMarks {
    /// The latest entry in which a trigger of the topic may have changed or fired.
    changed_at: u64,
    /// Some changes of the topic up to this index have been dropped.
    dropped_up_to: u64,
}

impl ChangeBuffer {
    pub fn push(&mut self, change: BufferedChange) {
        self.mark_changed(change.kind.topic(), change.index);
        self.changes.push_back(change);
    }

    /// Records that triggers of a topic may have changed or fired in an entry.
    pub fn mark_changed(&mut self, topic: TopicId, index: u64) {
        let number = topic.0 as usize;
        if number >= self.topics.len() {
            self.topics.resize(number + 1, TopicMarks::default());
        }
        self.topics[number].changed_at = index;
    }

    /// Empties the buffer, and marks all changes up to `index` as dropped.
    pub fn reset_at(&mut self, index: u64) {
        self.changes = VecDeque::new();
        self.topics = Vec::new();
        self.dropped_up_to = index;
        self.starts_after = index;
    }

    /// Keeps the changes after `index` until the result is dropped.
    pub fn pin_after(&mut self, index: u64) -> ChangePin {
        let pin = ChangePin(Arc::new(index));
        // An idle replica never calls `drop_oldest_unneeded`, which otherwise removes the dropped pins.
        if self.pins.len() == self.pins.capacity() {
            self.pins.retain(|pin| pin.strong_count() > 0);
        }
        self.pins.push(Arc::downgrade(&pin.0));
        pin
    }

    /// Drops the oldest changes that no watch needs. A watch that has already missed a change keeps none.
    pub fn drop_oldest_unneeded(&mut self) {
        self.pins.retain(|pin| pin.strong_count() > 0);
        let pins = self.pins.iter().filter_map(Weak::upgrade).map(|pin| *pin);
        let pinned_after = pins.filter(|index| *index >= self.dropped_up_to).min().unwrap_or(u64::MAX);
        while let Some(oldest) = self.changes.front()
            && self.changes.len() > if oldest.index > pinned_after { KEPT_CHANGES_MAX } else { KEPT_CHANGES_MIN }
        {
            self.dropped_up_to = oldest.index;
            self.topics[oldest.kind.topic().0 as usize].dropped_up_to = oldest.index;
            self.changes.pop_front();
        }
    }

    pub fn has_all_changes_after(&self, index: u64) -> bool {
        index >= self.dropped_up_to
    }

    /// Returns the topics in which triggers may have changed or fired after `index`, in the order of their ids.
    pub fn topics_changed_after(&self, index: u64) -> impl Iterator<Item = TopicId> {
        (0..).zip(&self.topics).filter(move |(_, marks)| marks.changed_at > index).map(|(number, _)| TopicId(number))
    }

    /// Returns the changes of these topics after `index`, or `None` if some of them were dropped. `topics` must be a
    /// part of the result of [`topics_changed_after`](Self::topics_changed_after).
    pub fn changes_after(&self, index: u64, topics: &[TopicId]) -> Option<impl Iterator<Item = &BufferedChange>> {
        let is_complete = |topic: &TopicId| index >= self.topics[topic.0 as usize].dropped_up_to;
        if index < self.starts_after || !topics.iter().all(is_complete) {
            return None;
        }
        // Without topics, nothing needs to be searched.
        let start = self.changes.partition_point(|change| change.index <= index || topics.is_empty());
        Some(self.changes.range(start..).filter(move |change| topics.binary_search(&change.kind.topic()).is_ok()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(index: u64, topic: u32) -> BufferedChange {
        BufferedChange { index, kind: ChangeKind::TriggerChanged { topic: TopicId(topic), id: String::new() } }
    }

    #[test]
    fn a_watch_that_stands_still_holds_memory_only_until_it_is_lost() {
        let mut changes = ChangeBuffer::default();
        let _hold = changes.pin_after(0);
        for index in 1..=KEPT_CHANGES_MAX as u64 + 2 {
            changes.push(change(index, 0));
            changes.drop_oldest_unneeded();
            assert_eq!(changes.changes_after(0, &[TopicId(0)]).is_some(), index <= KEPT_CHANGES_MAX as u64);
        }
        assert_eq!(changes.changes.len(), KEPT_CHANGES_MIN);
    }

    #[test]
    fn a_flood_makes_only_the_cursors_of_its_own_topic_stale() {
        let (flooded, quiet) = (TopicId(0), TopicId(1));
        let mut changes = ChangeBuffer::default();
        changes.reset_at(1);
        for _ in 0..=KEPT_CHANGES_MIN {
            changes.push(change(2, flooded.0));
        }
        changes.push(change(3, quiet.0));
        changes.drop_oldest_unneeded();

        let count = |index, topics: &[TopicId]| changes.changes_after(index, topics).map(Iterator::count);
        assert_eq!([count(1, &[flooded]), count(1, &[quiet]), count(1, &[])], [None, Some(1), Some(0)]);
        assert_eq!(count(0, &[]), None, "nothing is known about the time before the reset");
        assert_eq!(changes.topics_changed_after(2).collect::<Vec<_>>(), [quiet]);
    }
}
