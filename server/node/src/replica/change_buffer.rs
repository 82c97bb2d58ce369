//! The recent changes of a partition, kept once for all of its watches. A watch is a client's stream of trigger events.
//! Every `index` here is a log index.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use scheduler::lane::{LaneId, Position};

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
    TriggerChanged { namespace: Arc<str>, id: String },
    /// Overdue triggers fired because their topic was resumed or its rate limit let them pass.
    OverdueTriggersFired {
        lane: LaneId,
        /// The triggers are after this position.
        after: Position,
    },
}

/// Keeps the changes after an index in the buffer, up to a limit, until dropped.
#[derive(Debug)]
pub struct ChangePin(Arc<AtomicU64>);

impl ChangePin {
    /// Releases the changes up to this index.
    pub fn advance(&self, index: u64) {
        self.0.store(index, Ordering::Relaxed);
    }
}

/// The changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ChangeBuffer {
    changes: VecDeque<BufferedChange>,
    /// Some changes up to this index have been dropped.
    dropped_up_to: u64,
    pins: Vec<Weak<AtomicU64>>,
}

impl ChangeBuffer {
    pub fn push(&mut self, change: BufferedChange) {
        self.changes.push_back(change);
    }

    /// Empties the buffer, and marks all changes up to `index` as dropped.
    pub fn reset_at(&mut self, index: u64) {
        self.changes = VecDeque::new();
        self.dropped_up_to = index;
    }

    /// Keeps the changes after `index` until the result is dropped.
    pub fn pin_after(&mut self, index: u64) -> ChangePin {
        let pin = ChangePin(Arc::new(index.into()));
        self.pins.retain(|pin| pin.strong_count() > 0);
        self.pins.push(Arc::downgrade(&pin.0));
        pin
    }

    /// Drops the oldest changes that no watch needs. A watch that has already missed a change keeps none.
    pub fn drop_oldest_unneeded(&mut self) {
        let pins = self.pins.iter().filter_map(Weak::upgrade).map(|pin| pin.load(Ordering::Relaxed));
        let pinned_after = pins.filter(|index| *index >= self.dropped_up_to).min().unwrap_or(u64::MAX);
        while let Some(oldest) = self.changes.front()
            && self.changes.len() > if oldest.index > pinned_after { KEPT_CHANGES_MAX } else { KEPT_CHANGES_MIN }
        {
            self.dropped_up_to = oldest.index;
            self.changes.pop_front();
        }
    }

    /// Returns the changes after `index`, or `None` if some of them were dropped.
    pub fn changes_after(&self, index: u64) -> Option<impl Iterator<Item = &BufferedChange>> {
        (index >= self.dropped_up_to)
            .then(|| self.changes.range(self.changes.partition_point(|change| change.index <= index)..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_that_stands_still_holds_memory_only_until_it_is_lost() {
        let mut changes = ChangeBuffer::default();
        let _hold = changes.pin_after(0);
        for index in 1..=KEPT_CHANGES_MAX as u64 + 2 {
            changes.push(BufferedChange {
                index,
                kind: ChangeKind::OverdueTriggersFired { lane: LaneId::default(), after: Position::MIN },
            });
            changes.drop_oldest_unneeded();
            assert_eq!(changes.changes_after(0).is_some(), index <= KEPT_CHANGES_MAX as u64);
        }
        assert_eq!(changes.changes.len(), KEPT_CHANGES_MIN);
    }
}
