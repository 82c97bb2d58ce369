//! When something is due in a replica: its wheel, kept up to date from the entries that it applies.

use scheduler::lane::{Class, LaneId, Position};
use scheduler::machine::Applied;
use scheduler::planted::{self, Bug};
use scheduler::read;
use scheduler::reply::Effect;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::wheel::{Drift, Level, Split, Wheel};

/// Exact slots looked through one by one when time moves on; beyond that every lane with anything pending counts as touched.
const SLOTS_LOOKED_THROUGH_MAX: usize = 64;

/// One applied entry, as the dispatcher needs it.
#[derive(Debug)]
pub struct Fed {
    /// Its index.
    pub index: u64,
    /// The watermark it moved to.
    pub watermark: Timestamp,
    /// Lanes in which something became due; may name too many.
    pub lanes: Vec<LaneId>,
    /// What it changed, but for what only the wheel and watchers want to know.
    pub effects: Vec<Effect>,
}

/// When the leader has to propose an entry though nobody asks for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextEntry {
    /// Internal work is left over: soon.
    Owed,
    /// When time is here.
    At(Timestamp),
    /// Nothing is pending.
    Never,
}

/// Rows that wait, by lane and due time.
pub type Counts = Vec<(LaneId, Timestamp, i64)>;

/// A coarse slot of the wheel whose rows are to be counted.
#[derive(Clone, Copy, Debug)]
pub struct Counting {
    /// Which slot.
    pub split: Split,
    /// Of which wheel.
    wheel: u64,
}

/// The wheel of one replica.
#[derive(Debug)]
pub struct Dues {
    wheel: Wheel,
    /// Counts the wheels there have been: what was counted for one says nothing about the next.
    wheels: u64,
    owed: bool,
}

impl Default for Dues {
    fn default() -> Dues {
        Dues { wheel: Wheel::new(Timestamp::MIN), wheels: 0, owed: false }
    }
}

impl Dues {
    /// Begins again from these rows: after a start or a snapshot.
    ///
    /// # Errors
    ///
    /// They cannot be read.
    pub fn restore(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let mut wheel = Wheel::new(read::status(rows)?.watermark());
        for row in read::minute_counts(rows)? {
            wheel.load_minute(row.lane, row.minute, signed(row.count));
        }
        *self = Dues { wheel, wheels: self.wheels + 1, owed: false };
        Ok(())
    }

    /// The wheel.
    pub fn wheel(&self) -> &Wheel {
        &self.wheel
    }

    /// An entry was applied. `changed` is called with the namespace and id of everything that watchers are told about.
    pub fn take_in(&mut self, applied: Applied, mut changed: impl FnMut(String, String)) -> Fed {
        self.owed = applied.owed;
        let lanes = self.advance(applied.watermark);
        let waits = |lane: LaneId, position: Position| position.due > applied.watermark && lane.class() != Class::Dead;
        let mut effects = Vec::new();
        for effect in applied.effects {
            match effect {
                Effect::Inserted { lane, position } => {
                    if waits(lane, position) {
                        self.wheel.insert(lane, position.due);
                    }
                    // By it a dispatcher hears of topics that are new, and of what was due when it came.
                    effects.push(effect);
                }
                Effect::Removed { lane, position } => {
                    if waits(lane, position) {
                        self.wheel.remove(lane, position.due);
                    }
                }
                Effect::Changed { namespace, id } => changed(namespace, id),
                effect => effects.push(effect),
            }
        }
        Fed { index: applied.index, watermark: applied.watermark, lanes, effects }
    }

    /// When an entry is needed to move time.
    pub fn next_entry(&self) -> NextEntry {
        if self.owed {
            return NextEntry::Owed;
        }
        match self.wheel.next_due(self.wheel.now()) {
            None => NextEntry::Never,
            Some(next) if next.exact => NextEntry::At(next.at),
            Some(next) => NextEntry::At(next.wake),
        }
    }

    /// Begins the splits that are owed. Each is to be counted in the rows as they are now, and then finished.
    pub fn begin_splits(&mut self) -> Vec<Counting> {
        let owed: Vec<Split> = self.wheel.splits_owed().collect();
        let begun = owed.into_iter().filter(|split| self.wheel.begin_split(*split));
        begun.map(|split| Counting { split, wheel: self.wheels }).collect()
    }

    /// A slot has been counted. Returns what the wheel and the rows did not agree on.
    ///
    /// `None`: the rows were replaced meanwhile, and nothing happens. The wheel of now may be counting the same slot, from other rows.
    pub fn finish_split(&mut self, counting: Counting, counts: Counts) -> Option<Drift> {
        let is_current = counting.wheel == self.wheels || planted::is(Bug::CountsForNextWheel);
        is_current.then(|| self.wheel.finish_split(counting.split, counts))
    }

    /// Moves the wheel; returns the lanes in which something became due.
    fn advance(&mut self, watermark: Timestamp) -> Vec<LaneId> {
        let mut lanes = Vec::new();
        for looked_through in 0.. {
            let Some(next) = self.wheel.next_due(self.wheel.now()).filter(|next| next.at <= watermark) else { break };
            if !next.exact || looked_through == SLOTS_LOOKED_THROUGH_MAX {
                lanes.extend(self.wheel.pending_by_lane().iter().map(|(lane, _)| lane));
                break;
            }
            lanes.extend(next.lanes.iter().map(|(lane, _)| lane));
            self.wheel.advance(next.at);
        }
        self.wheel.advance(watermark);
        lanes.sort_unstable();
        lanes.dedup();
        lanes
    }
}

impl Counting {
    /// Counts the slot in the rows as they were when it was begun.
    ///
    /// # Errors
    ///
    /// They cannot be read.
    pub fn count(&self, rows: &dyn Read) -> Result<Counts, StoreError> {
        let Split { level, from, to, .. } = self.split;
        Ok(if level == Level::Hour {
            // Minutes are counted as they are written.
            let minutes = read::minute_counts(rows)?.into_iter().filter(|row| (from..to).contains(&row.minute));
            minutes.map(|row| (row.lane, row.minute, signed(row.count))).collect()
        } else {
            read::count_dues(rows, from, to)?.into_iter().map(|(due, lane, count)| (lane, due, signed(count))).collect()
        })
    }
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use scheduler::keys;
    use scheduler::lane::TopicId;
    use scheduler::memory::MemoryStore;
    use scheduler::store::Write;

    use super::*;

    const DUE: Timestamp = Timestamp::from_millis(1_000);

    /// Red when `take_in` keeps it to itself: a dispatcher then knows no topic that is newer than its term, and delivers nothing of it.
    #[test]
    fn a_dispatcher_is_told_what_came_in() {
        let position = Position { due: DUE, ..Position::default() };
        let inserted = Effect::Inserted { lane: LaneId::new(TopicId(2), Class::Normal), position };
        let fed = Dues::default().take_in(Applied { effects: vec![inserted.clone()], ..Applied::default() }, |_, _| ());
        assert_eq!(fed.effects, [inserted]);
    }

    /// A snapshot replaces the rows while a slot of the wheel is counted. Red when `finish_split` does not look which wheel was counted for.
    #[test]
    fn a_count_for_a_wheel_that_was_replaced_is_not_believed() {
        let lane = LaneId::new(TopicId(1), Class::Normal);
        let mut rows = MemoryStore::default();
        rows.write(vec![Write::Add { key: keys::count(Timestamp::MIN, lane).to_vec(), delta: 2 }]);
        let mut dues = Dues::default();
        let [before, now] = [(); 2].map(|()| {
            dues.restore(&rows).expect("readable");
            dues.begin_splits()[0]
        });
        assert_eq!(before.split, now.split);

        assert!(dues.finish_split(before, Vec::new()).is_none());
        assert!(dues.begin_splits().is_empty(), "the count is still under way");
        assert!(dues.finish_split(now, vec![(lane, DUE, 2)]).is_some_and(|drift| drift.0.is_empty()));
        assert_eq!(dues.wheel().pending(), 2);
        assert!(matches!(dues.next_entry(), NextEntry::At(at) if at <= DUE), "{:?}", dues.next_entry());
    }
}
