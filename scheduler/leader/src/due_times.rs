//! Tracks when triggers are due in a replica, by updating its timing wheel from the entries that it applies.
//!
//! The wheel counts distant triggers in coarse slots, such as hours. When such a slot comes near, it is **split** into
//! finer ones, whose counts are read from the rows. Every replica splits, although only a leader needs seconds and
//! milliseconds.

use scheduler::injected_bugs::{self, Bug};
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::machine::ApplyOutput;
use scheduler::read;
use scheduler::reply::Effect;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::wheel::{CountDrift, Level, SlotRange, Wheel};

/// An applied entry, in the form that the dispatcher needs.
#[derive(Debug)]
pub struct AppliedEntry {
    pub index: u64,
    pub watermark: Timestamp,
    /// Lanes in which triggers became due. May include other lanes too.
    pub newly_due_lanes: Vec<LaneId>,
    /// The entry's effects, except those that concern only the wheel, watchers and reports.
    pub effects: Vec<Effect>,
}

impl AppliedEntry {
    /// Returns whether the entry gives the dispatcher nothing to do, because it only stored triggers for later.
    pub fn only_stores_future_triggers(&self) -> bool {
        let is_for_later = |effect: &Effect| match *effect {
            Effect::RowInserted { lane, position } => is_pending(lane, position, self.watermark),
            _ => false,
        };
        self.newly_due_lanes.is_empty() && self.effects.iter().all(is_for_later)
    }
}

/// When the leader must propose an entry even if there are no commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextEntry {
    /// Soon, because the deletion of expired rows (the sweep) or the moves of linked triggers are unfinished.
    SoonForInternalWork,
    /// At this time.
    At(Timestamp),
    /// Nothing is pending.
    Never,
}

/// Numbers of pending rows, by lane and due time.
pub type DueCounts = Vec<(LaneId, Timestamp, i64)>;

/// A coarse slot of the wheel whose rows must be counted.
#[derive(Clone, Copy, Debug)]
pub struct SplitTask {
    pub slot: SlotRange,
    /// The value of `DueTracker::rebuild_count` when the split began.
    rebuild_count: u64,
}

/// The timing wheel of one replica.
#[derive(Debug)]
pub struct DueTracker {
    wheel: Wheel,
    /// Incremented whenever the wheel is rebuilt. Counts made for an earlier wheel are invalid.
    rebuild_count: u64,
    has_unfinished_work: bool,
}

impl Default for DueTracker {
    fn default() -> DueTracker {
        DueTracker { wheel: Wheel::new(Timestamp::MIN), rebuild_count: 0, has_unfinished_work: false }
    }
}

impl DueTracker {
    /// Rebuilds the wheel from the rows, after a start or after installing a snapshot.
    pub fn rebuild_from_rows(&mut self, rows: &dyn Read) -> Result<(), StoreError> {
        let meta = read::meta(rows)?;
        let mut wheel = Wheel::new(meta.watermark());
        for row in read::minute_counts(rows)? {
            wheel.load_minute_count(row.lane, row.minute, signed(row.count));
        }
        // `stored_follow_ups_end` is 0 if no follow-ups are queued.
        *self = DueTracker {
            wheel,
            rebuild_count: self.rebuild_count + 1,
            has_unfinished_work: meta.stored_follow_ups_end > 0,
        };
        Ok(())
    }

    /// Empties the wheel, after the replica was removed.
    pub fn clear(&mut self) {
        *self = DueTracker { rebuild_count: self.rebuild_count + 1, ..DueTracker::default() };
    }

    pub fn wheel(&self) -> &Wheel {
        &self.wheel
    }

    /// Updates the wheel from an applied entry. Calls `on_change` with the topic and id of each changed trigger.
    pub fn handle_entry(&mut self, applied: ApplyOutput, mut on_change: impl FnMut(TopicId, String)) -> AppliedEntry {
        self.has_unfinished_work = applied.has_unfinished_work;
        let lanes = self.advance(applied.watermark);
        let for_dispatcher = |effect: Effect| match effect {
            Effect::RowInserted { lane, position } => {
                if is_pending(lane, position, applied.watermark) {
                    self.wheel.insert(lane, position.due);
                }
                // From this effect the dispatcher learns of new topics, and of triggers that were already due when
                // inserted.
                (lane.class() != Class::Blocked).then_some(effect)
            }
            Effect::UnfiredRowRemoved { lane, position } => {
                if is_pending(lane, position, applied.watermark) {
                    self.wheel.remove(lane, position.due);
                }
                None
            }
            Effect::TriggerChanged { topic, id } => {
                on_change(topic, id);
                None
            }
            Effect::NotifyWatchers { .. } | Effect::FailingRowInserted { .. } => None,
            effect => Some(effect),
        };
        // This reuses the memory of the list.
        let effects: Vec<Effect> = applied.effects.into_iter().filter_map(for_dispatcher).collect();
        AppliedEntry { index: applied.index, watermark: applied.watermark, newly_due_lanes: lanes, effects }
    }

    /// Returns when an entry is needed to advance the watermark.
    pub fn next_entry_needed(&self) -> NextEntry {
        if self.has_unfinished_work {
            return NextEntry::SoonForInternalWork;
        }
        match self.wheel.next_due(self.wheel.now()) {
            None => NextEntry::Never,
            Some(next) if next.is_exact => NextEntry::At(next.at),
            // The next triggers are in a coarse slot. The wheel must advance to this time to split it.
            Some(next) => NextEntry::At(next.wake_at),
        }
    }

    /// Begins all pending splits. The caller must count each one in a snapshot of the current rows, and then call
    /// [`finish_split`](Self::finish_split).
    pub fn begin_splits(&mut self) -> Vec<SplitTask> {
        let splits: Vec<SlotRange> = self.wheel.slots_to_split().collect();
        let begun = splits.into_iter().filter(|split| self.wheel.begin_split(*split));
        begun.map(|split| SplitTask { slot: split, rebuild_count: self.rebuild_count }).collect()
    }

    /// Finishes a split, and returns the differences between the wheel and the rows.
    ///
    /// Returns `None` and does nothing if the wheel was rebuilt meanwhile. The new wheel may be splitting the same
    /// slot, but from different rows.
    pub fn finish_split(&mut self, task: SplitTask, counts: DueCounts) -> Option<CountDrift> {
        let is_current = task.rebuild_count == self.rebuild_count || injected_bugs::is_enabled(Bug::CountsForNextWheel);
        is_current.then(|| self.wheel.finish_split(task.slot, counts))
    }

    /// Advances the wheel, and returns the lanes in which triggers became due.
    fn advance(&mut self, watermark: Timestamp) -> Vec<LaneId> {
        let mut lanes = Vec::new();
        while let Some(next) = self.wheel.next_due(self.wheel.now()).filter(|next| next.at <= watermark) {
            if !next.is_exact {
                lanes.extend(self.wheel.not_yet_due_by_lane().iter().map(|(lane, _)| lane));
                break;
            }
            lanes.extend(next.lanes.iter().map(|(lane, _)| lane));
            self.wheel.advance(next.at);
        }
        self.wheel.advance(watermark);
        lanes.retain(|lane| lane.class().is_deliverable());
        lanes.sort_unstable();
        lanes.dedup();
        lanes
    }
}

impl SplitTask {
    /// Counts the slot. `rows` must be the snapshot that was taken when the split began.
    pub fn count_triggers_in_slot(&self, rows: &dyn Read) -> Result<DueCounts, StoreError> {
        let SlotRange { level, from, to, .. } = self.slot;
        Ok(if level == Level::Hour {
            // Apply maintains a counter per minute, so no scan of triggers is needed.
            let minutes = read::minute_counts_between(rows, from, to)?.into_iter();
            minutes.map(|row| (row.lane, row.minute, signed(row.count))).collect()
        } else {
            let dues = read::count_future_by_due_time(rows, from, to)?.into_iter();
            dues.map(|(due, lane, count)| (lane, due, signed(count))).collect()
        })
    }
}

/// Returns whether the row at this position is due after the watermark and is not a dead letter. The wheel counts only
/// such rows.
fn is_pending(lane: LaneId, position: Position, watermark: Timestamp) -> bool {
    position.due > watermark && lane.class() != Class::Dead
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use scheduler::keys;
    use scheduler::memory::MemoryStore;
    use scheduler::store::Write;

    use super::*;

    const DUE: Timestamp = Timestamp::from_millis(1_000);

    /// Fails if `handle_entry` drops the effect. A dispatcher would then deliver nothing from topics created during its
    /// term.
    #[test]
    fn inserts_are_passed_to_the_dispatcher() {
        let position = Position { due: DUE, ..Position::default() };
        let inserted = Effect::RowInserted { lane: LaneId::new(TopicId(2), Class::Normal), position };
        let fed = DueTracker::default()
            .handle_entry(ApplyOutput { effects: vec![inserted.clone()], ..ApplyOutput::default() }, |_, _| ());
        assert_eq!(fed.effects, [inserted]);
    }

    /// Fails if a leader that has restarted leaves linked triggers blocked until some command causes an entry.
    #[test]
    fn stored_follow_ups_are_owed_after_a_restart() {
        let mut rows = MemoryStore::default();
        let mut dues = DueTracker::default();
        let meta = scheduler::record::Meta { stored_follow_ups_end: 1, ..scheduler::record::Meta::initial() };
        rows.write(vec![Write::Put { key: keys::meta().to_vec(), value: meta.to_value() }]);
        dues.rebuild_from_rows(&rows).expect("readable");
        assert_eq!(dues.next_entry_needed(), NextEntry::SoonForInternalWork);
    }

    /// A snapshot replaces the rows while a slot is being counted. Fails if `finish_split` does not check which wheel
    /// the count was made for.
    #[test]
    fn a_count_for_a_replaced_wheel_is_ignored() {
        let lane = LaneId::new(TopicId(1), Class::Normal);
        let mut rows = MemoryStore::default();
        rows.write(vec![Write::Add { key: keys::due_in_minute_counter(Timestamp::MIN, lane).to_vec(), delta: 2 }]);
        let mut dues = DueTracker::default();
        let [before, now] = [(); 2].map(|()| {
            dues.rebuild_from_rows(&rows).expect("readable");
            dues.begin_splits()[0]
        });
        assert_eq!(before.slot, now.slot);

        assert!(dues.finish_split(before, Vec::new()).is_none());
        assert!(dues.begin_splits().is_empty(), "the count is still under way");
        assert!(dues.finish_split(now, vec![(lane, DUE, 2)]).is_some_and(|drift| drift.0.is_empty()));
        assert_eq!(dues.wheel().not_yet_due_count(), 2);
        assert!(matches!(dues.next_entry_needed(), NextEntry::At(at) if at <= DUE), "{:?}", dues.next_entry_needed());
    }
}
