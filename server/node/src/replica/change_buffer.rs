//! The recent changes of a partition, kept once for all of its watches.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use scheduler::lane::{LaneId, Position};

/// Changes kept for watches that resume.
const KEPT_MIN: usize = 16_384;
/// Changes kept for a watch that is behind, in some 40 MB.
const KEPT_MAX: usize = 262_144;

/// Something that watchers cannot find by looking at what fell due.
#[derive(Clone, Debug)]
pub struct Change {
    /// By the entry at this index, or by one a little before.
    pub index: u64,
    /// What.
    pub what: Changed,
}

/// What changed.
#[derive(Clone, Debug)]
pub enum Changed {
    /// A command changed the state of a trigger.
    Trigger {
        /// Tenant.
        namespace: String,
        /// Which.
        id: String,
    },
    /// A topic was resumed or its rate limit let some pass: triggers that had been due before fired.
    Released {
        /// Their lane.
        lane: LaneId,
        /// They lie after this position.
        after: Position,
    },
}

/// While it lives, the changes after its index are kept, up to a limit.
#[derive(Debug)]
pub struct Hold(Arc<AtomicU64>);

impl Hold {
    /// The changes up to this index are needed no more.
    pub fn advance(&self, index: u64) {
        self.0.store(index, Ordering::Relaxed);
    }
}

/// The changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    kept: VecDeque<Change>,
    /// Changes up to this index are not all kept.
    lost: u64,
    holds: Vec<Weak<AtomicU64>>,
}

impl Changes {
    /// Adds the newest.
    pub fn push(&mut self, change: Change) {
        self.kept.push_back(change);
    }

    /// Forgets all up to an index.
    pub fn restart(&mut self, index: u64) {
        (self.kept, self.lost) = (VecDeque::new(), index);
    }

    /// Keeps those after an index.
    pub fn hold(&mut self, index: u64) -> Hold {
        let hold = Hold(Arc::new(index.into()));
        self.holds.retain(|hold| hold.strong_count() > 0);
        self.holds.push(Arc::downgrade(&hold.0));
        hold
    }

    /// Drops the oldest, as far as nobody needs them. A watch that has lost one needs none.
    pub fn trim(&mut self) {
        let holds = self.holds.iter().filter_map(Weak::upgrade).map(|hold| hold.load(Ordering::Relaxed));
        let held = holds.filter(|index| *index >= self.lost).min().unwrap_or(u64::MAX);
        while let Some(oldest) = self.kept.front()
            && self.kept.len() > if oldest.index > held { KEPT_MAX } else { KEPT_MIN }
        {
            self.lost = oldest.index;
            self.kept.pop_front();
        }
    }

    /// Those after an index; `None` when not all of them are kept.
    pub fn after(&self, index: u64) -> Option<impl Iterator<Item = &Change>> {
        (index >= self.lost).then(|| self.kept.range(self.kept.partition_point(|change| change.index <= index)..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_that_stands_still_holds_memory_only_until_it_is_lost() {
        let mut changes = Changes::default();
        let _hold = changes.hold(0);
        for index in 1..=KEPT_MAX as u64 + 2 {
            changes.push(Change { index, what: Changed::Released { lane: LaneId::default(), after: Position::MIN } });
            changes.trim();
            assert_eq!(changes.after(0).is_some(), index <= KEPT_MAX as u64);
        }
        assert_eq!(changes.kept.len(), KEPT_MIN);
    }
}
