//! A hierarchical timing wheel that counts how many triggers of each lane are due when.
//!
//! It has four levels, aligned to calendar units. Each covers a window ahead of the wheel's current time:
//!
//! | level | width of a slot | reaches at least | edge of its window |
//! |---|---|---|---|
//! | [`Level::Millisecond`] | 1 ms | 2 s | a whole second |
//! | [`Level::Second`] | 1 s | 60 min | a whole minute |
//! | [`Level::Minute`] | 1 min | 24 h | a whole hour |
//! | [`Level::Hour`] | 1 h | everything beyond | none |
//!
//! A slot holds only a count per lane. The triggers stay on disk in due order, and the wheel shows where to look. So
//! memory depends on the number of slots in use, not on the number of pending triggers. Insert and remove each change
//! one slot and one total.
//!
//! # Splits
//!
//! When a window advances over a slot of the next coarser level, that slot's counts must be distributed over finer
//! slots. Only the rows have the exact due times. So the wheel lists such slots ([`Wheel::slots_to_split`]), and the
//! caller counts their rows. Counting may be slow, and needs no lock:
//!
//! 1. Under the lock, call [`Wheel::begin_split`], and take a snapshot of the store that has applied exactly the same
//!    entries as the wheel. From now on, changes in that range are counted one level finer, where a count may be
//!    negative for a while.
//! 2. Without the lock, count the range in the snapshot with a [`Recount`]: an hour by minute (from the stored minute
//!    counters), a minute by second, a second by millisecond.
//! 3. Under the lock, add the counts with [`Wheel::finish_split`].
//!
//! A removal must find the slot that counts its trigger, whatever splits happened since the insertion. So both use one
//! rule. They begin at the hour level, and stay at a level if the due time is beyond the finer level's window, or if
//! its slot there is in use. If that slot is being split, they use the next finer level. Otherwise they descend and
//! repeat. A slot that is empty when a window advances over it therefore needs no split.
//!
//! Until its split is finished, a slot counts as possibly due at its start. So [`Wheel::next_due`] may be early, but is
//! never late.
//!
//! # Startup and totals
//!
//! At startup, the stored minute counts are loaded (`load_minute_count`). They give the forecast and the next due
//! minute at once. The nearest minutes and seconds are then recounted, the most urgent first.
//!
//! Totals are running sums in a vector, indexed by lane number. If the watermark enters a slot before its split, the
//! totals include that slot's fired triggers until the split.

pub mod forecast;
#[cfg(any(test, feature = "invariant-checks"))]
mod invariants;
mod recount;
mod slot;
mod slots;

use crate::injected_bugs::{self, Bug};
use crate::lane::LaneId;
use crate::time::{Delay, Timestamp};

use slot::SlotCounts;
use slots::LevelSlots;

pub use recount::Recount;

/// The timing wheel. See the [module documentation](self).
#[derive(Debug)]
pub struct Wheel {
    now: Timestamp,
    /// Indexed by [`Level`].
    levels: [LevelSlots; 4],
    /// The exclusive end of each level's window.
    window_ends: [u64; 4],
    active_splits: Vec<ActiveSplit>,
    not_yet_due_totals: NotYetDueTotals,
    /// True until the first insert, remove, advance or split.
    is_loading: bool,
}

/// A level of the wheel, finest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    Millisecond = 0,
    Second = 1,
    Minute = 2,
    Hour = 3,
}

/// The level and the due times of a slot. It identifies the slot of a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SlotRange {
    /// Never [`Level::Millisecond`] in a split.
    pub level: Level,
    /// The slot's first millisecond. It may be before the wheel's current time.
    pub from: Timestamp,
    /// The first millisecond after the slot.
    pub to: Timestamp,
}

/// The next time at which triggers may be due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextDue {
    /// Nothing is due before this time.
    pub at: Timestamp,
    /// If true, `lanes` is exactly what is due in the millisecond `at`. Otherwise `at` is the start of the earliest
    /// coarse slot, whose triggers may be due anywhere in it.
    pub is_exact: bool,
    /// The time to which the wheel must be advanced to learn more. It equals `at` if `is_exact`. For a slot beyond the
    /// finer level's window, it is up to two seconds earlier, so that the split can finish in time. While
    /// [`Wheel::slots_to_split`] returns any slots, split them before advancing.
    pub wake_at: Timestamp,
    /// The counts of the slot at `at`. Unless `is_exact`, they are only a hint about which lanes to check.
    pub lanes: LaneCounts,
}

/// Non-zero trigger counts, sorted by lane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LaneCounts(Vec<(LaneId, u64)>);

/// The differences (rows minus wheel) that a recount found, sorted by lane. A difference indicates a bug: the wheel
/// missed a change. The recount has already corrected it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CountDrift(pub Vec<(LaneId, i64)>);

#[derive(Debug)]
struct ActiveSplit {
    split: SlotRange,
    /// The counts to compare with the recount. `None` if the wheel's time was already inside the slot when the split
    /// began, because the slot then includes triggers that have fired.
    expected_counts: Option<Vec<(LaneId, i64)>>,
}

/// Running totals of the counts in all slots.
#[derive(Debug, Default)]
struct NotYetDueTotals {
    total: i64,
    /// Indexed by lane number, up to the highest seen. The numbers are dense, because topics are numbered in order of
    /// first use.
    lanes: Vec<i64>,
}

/// How long before a coarse slot the wheel asks to be advanced. This is the reach of the millisecond level.
const SPLIT_LEAD_TIME: Delay = Delay::from_secs(2);

impl Wheel {
    /// Creates an empty wheel whose current time is `now`.
    pub fn new(now: Timestamp) -> Self {
        let mut wheel = Wheel {
            now,
            levels: [
                LevelSlots::new_ring_buffer(),
                LevelSlots::new_ring_buffer(),
                LevelSlots::new_ring_buffer(),
                LevelSlots::new_sparse(),
            ],
            window_ends: [0; 4],
            active_splits: Vec::new(),
            not_yet_due_totals: NotYetDueTotals::default(),
            is_loading: true,
        };
        wheel.move_windows();
        wheel
    }

    /// Loads a stored minute counter. Call it once per lane and minute, directly after [`Wheel::new`], and then finish
    /// the pending splits. Past minutes are ignored. The current minute may include triggers that have fired, which its
    /// split corrects.
    ///
    /// Panics if `minute` is not a whole minute, or the wheel has been used for anything but loading.
    pub fn load_minute_count(&mut self, lane: LaneId, minute: Timestamp, count: i64) {
        assert!(self.is_loading, "minute counts are loaded into a fresh wheel, and this one has been used");
        assert!(minute.as_millis().is_multiple_of(Level::Minute.slot_width_ms()), "{minute} is not a whole minute");
        if Level::Minute.slot_range_at(minute).to <= self.earliest_possible_due() {
            return;
        }
        let level =
            if minute.as_millis() < self.window_ends[Level::Minute as usize] { Level::Minute } else { Level::Hour };
        self.add_count(level, minute, lane, count);
    }

    /// Returns the wheel's current time. Everything that it counts is due later.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Counts a trigger of this lane that is due at `due`.
    ///
    /// Panics if `due` is not after [`Wheel::now`], because such a trigger has already fired.
    pub fn insert(&mut self, lane: LaneId, due: Timestamp) {
        self.change_count(lane, due, 1);
    }

    /// Stops counting a trigger that was cancelled or rescheduled.
    ///
    /// Removing a trigger that was never inserted leaves a negative count. The slot then counts as in use, so it is
    /// recounted, and [`Wheel::finish_split`] reports the drift.
    ///
    /// Panics if `due` is not after [`Wheel::now`].
    pub fn remove(&mut self, lane: LaneId, due: Timestamp) {
        self.change_count(lane, due, -1);
    }

    /// Drops everything due at `now` or earlier, advances the windows, and returns the number of pending splits.
    ///
    /// The cost is proportional to the slots in use that are passed, not to the time. Panics if `now` is before the
    /// wheel's current time, because replicated time never goes back.
    pub fn advance(&mut self, now: Timestamp) -> usize {
        assert!(now >= self.now, "the wheel is at {} and cannot go back to {now}", self.now);
        self.is_loading = false;
        if now > self.now {
            self.now = now;
            self.move_windows();
            let earliest = self.earliest_possible_due();
            self.active_splits.retain(|active| active.split.to > earliest);
        }
        self.slots_to_split().count()
    }

    /// Returns the slots that must be split, most urgent first. It omits slots that are being split, and the slots
    /// inside them.
    pub fn slots_to_split(&self) -> impl Iterator<Item = SlotRange> + use<> {
        let mut splits = Vec::new();
        for level in [Level::Hour, Level::Minute, Level::Second] {
            let end = self.finer_window_end(level);
            let mut from = level.slot_number_at(self.earliest_possible_due());
            while let Some((number, _)) = self.levels[level as usize].first_used_slot_from(from) {
                let split = level.slot_range(number);
                if split.from.as_millis() >= end {
                    break;
                }
                if !self.is_splitting(split) {
                    splits.push(split);
                }
                from = number + 1;
            }
        }
        splits.sort_by_key(|split| split.from);
        splits.into_iter()
    }

    /// Begins a split. From now on, triggers due in this range are counted one level finer. Returns false and changes
    /// nothing if the split is not needed: the slot is empty, has passed, or is already being split.
    ///
    /// The caller must take its snapshot of the store before the wheel's next change. Until the split is finished or
    /// its slot has passed, [`Wheel::next_due`] treats its range as possibly due.
    pub fn begin_split(&mut self, split: SlotRange) -> bool {
        self.is_loading = false;
        let number = split.level.slot_number_at(split.from);
        let is_needed = split.level != Level::Millisecond
            && split == split.level.slot_range(number)
            && split.from.as_millis() < self.finer_window_end(split.level)
            && !self.is_splitting(split);
        let Some(slot) = self.levels[split.level as usize].get(number).filter(|_| is_needed) else { return false };
        let expected_counts = (split.from > self.now).then(|| slot.iter().collect());
        self.active_splits.push(ActiveSplit { split, expected_counts });
        true
    }

    /// Finishes a split with the snapshot's counts by lane and due time, usually a [`Recount`]. A time may lie anywhere
    /// in its finer slot, and may occur more than once. Finer slots that have passed are omitted. Does nothing if the
    /// whole slot has passed.
    ///
    /// Panics if a time is outside the range of the split.
    pub fn finish_split(
        &mut self,
        split: SlotRange,
        counts: impl IntoIterator<Item = (LaneId, Timestamp, i64)>,
    ) -> CountDrift {
        let Some(index) = self.active_splits.iter().position(|active| active.split == split) else {
            return CountDrift::default();
        };
        let expected_counts = self.active_splits.swap_remove(index).expected_counts;
        let coarse_slot = self.levels[split.level as usize].take(split.level.slot_number_at(split.from));
        self.not_yet_due_totals.subtract(&coarse_slot);

        let finer = split.level.finer();
        let mut differences = SlotCounts::default();
        let mut future_counts = SlotCounts::default();
        for (lane, at, count) in counts {
            let from = split.from;
            let to = split.to;
            assert!(from <= at && at < to, "a trigger at {at} in the split of {from} to {to}");
            differences.add(lane, count);
            // A finer slot that has begun is kept whole. Unless it is a millisecond, it will be split too.
            if finer.slot_range_at(at).to > self.earliest_possible_due()
                && !injected_bugs::is_enabled(Bug::WheelDropsSplits)
            {
                future_counts.add(lane, count);
                self.levels[finer as usize].add(finer.slot_number_at(at), lane, count);
            }
        }
        for (lane, count) in future_counts.iter() {
            self.not_yet_due_totals.add(lane, count);
        }
        for (lane, count) in expected_counts.iter().flatten() {
            differences.add(*lane, -count);
        }
        let mut drift: Vec<_> = expected_counts.map_or_else(Vec::new, |_| differences.iter().collect());
        drift.sort_unstable();
        CountDrift(drift)
    }

    /// Returns the first time after `after` at which triggers may be due, or `None` if nothing is scheduled. The result
    /// is never later than the first such trigger. It is exact within the millisecond level. Otherwise it is the start
    /// of the earliest coarse slot in use, or the next millisecond if `after` is inside that slot.
    ///
    /// The counts include triggers of paused lanes. Panics if `after` is before the wheel's current time.
    pub fn next_due(&self, after: Timestamp) -> Option<NextDue> {
        assert!(after >= self.now, "the wheel is at {} and forgot what was due after {after}", self.now);
        let earliest = after.next_millisecond();
        // Finest first, with `<=`, so that a coarse slot wins a tie. It may contain more triggers of the same
        // millisecond.
        let mut next: Option<(Timestamp, Level, &SlotCounts)> = None;
        for level in Level::ALL {
            if let Some((number, slot)) =
                self.levels[level as usize].first_used_slot_from(level.slot_number_at(earliest))
            {
                let at = level.slot_range(number).from.max(earliest);
                if next.is_none_or(|(best, ..)| at <= best) {
                    next = Some((at, level, slot));
                }
            }
        }
        let (at, level, slot) = next?;
        let is_exact = level == Level::Millisecond;
        let is_in_finer_window = is_exact || at.as_millis() < self.finer_window_end(level);
        let wake_at = if is_in_finer_window {
            at
        } else {
            earliest.max(Timestamp::from_millis(at.as_millis().saturating_sub(SPLIT_LEAD_TIME.as_millis())))
        };
        Some(NextDue { at, is_exact, wake_at, lanes: LaneCounts::from_counts(slot.iter()) })
    }

    /// Returns the number of triggers due after [`Wheel::now`].
    ///
    /// If the wheel's time entered a slot before it was split, the number includes that slot's fired triggers until the
    /// split. This happens after loading, after a jump of more than two seconds, or if splits finish late.
    pub fn not_yet_due_count(&self) -> u64 {
        self.not_yet_due_totals.total.max(0) as u64
    }

    /// Returns [`Wheel::not_yet_due_count`] for one lane.
    pub fn not_yet_due_in_lane(&self, lane: LaneId) -> u64 {
        self.not_yet_due_totals.lanes.get(lane.number() as usize).map_or(0, |count| (*count).max(0) as u64)
    }

    /// Returns [`Wheel::not_yet_due_count`] for every lane in which it is not zero.
    pub fn not_yet_due_by_lane(&self) -> LaneCounts {
        let numbered = (0..).zip(&self.not_yet_due_totals.lanes);
        LaneCounts::from_counts(numbered.filter_map(|(number, count)| Some((LaneId::from_number(number)?, *count))))
    }

    /// Visits every count of the slots that begin before `to`, with the slot's range. During a split, the coarse slot
    /// and the finer slots within it are all visited with the split's range, because only their sum is meaningful.
    pub(crate) fn for_each_slot_count(&self, to: Timestamp, mut visit: impl FnMut(SlotRange, LaneId, i64)) {
        for level in Level::ALL {
            let mut from = level.slot_number_at(self.earliest_possible_due());
            while let Some((number, slot)) = self.levels[level as usize].first_used_slot_from(from) {
                let range = level.slot_range(number);
                if range.from >= to {
                    break;
                }
                let covering_split = self.active_splits.iter().find(|active| active.split.covers(range));
                for (lane, count) in slot.iter() {
                    visit(covering_split.map_or(range, |active| active.split), lane, count);
                }
                from = number + 1;
            }
        }
    }

    fn change_count(&mut self, lane: LaneId, due: Timestamp, delta: i64) {
        assert!(due > self.now, "a trigger due at {due} has fired: the wheel is at {}", self.now);
        self.is_loading = false;
        self.add_count(self.level_of(due), due, lane, delta);
    }

    /// Returns the level that counts triggers due at `due`. The module documentation explains the rule.
    fn level_of(&self, due: Timestamp) -> Level {
        for level in [Level::Hour, Level::Minute, Level::Second] {
            if due.as_millis() >= self.finer_window_end(level) {
                return level;
            }
            let is_splitting_slot =
                |active: &ActiveSplit| active.split.level == level && active.split.from <= due && due < active.split.to;
            if self.active_splits.iter().any(is_splitting_slot) {
                return level.finer();
            }
            if self.levels[level as usize].get(level.slot_number_at(due)).is_some() {
                return level;
            }
        }
        Level::Millisecond
    }

    fn add_count(&mut self, level: Level, due: Timestamp, lane: LaneId, delta: i64) {
        self.levels[level as usize].add(level.slot_number_at(due), lane, delta);
        self.not_yet_due_totals.add(lane, delta);
    }

    /// Returns whether this slot, or a coarser one that contains it, is being split.
    fn is_splitting(&self, split: SlotRange) -> bool {
        self.active_splits.iter().any(|active| active.split.covers(split))
    }

    /// Returns the earliest time at which a counted trigger can be due.
    fn earliest_possible_due(&self) -> Timestamp {
        self.now.next_millisecond()
    }

    /// Returns the exclusive end of the next finer level's window.
    fn finer_window_end(&self, level: Level) -> u64 {
        self.window_ends[level.finer() as usize]
    }

    /// Drops past slots, and extends each window to its minimum reach from `now`.
    fn move_windows(&mut self) {
        let earliest = self.earliest_possible_due();
        for level in Level::ALL {
            let totals = &mut self.not_yet_due_totals;
            self.levels[level as usize].drop_before(level.slot_number_at(earliest), |slot| totals.subtract(slot));
        }
        let end = |level: Level, ahead: u64| {
            let number = level.slot_number_at(self.now) + 1 + ahead;
            number.saturating_mul(level.slot_width_ms())
        };
        // Each window covers the current coarser slot plus its minimum reach. It never moves back, because `now` does
        // not.
        self.window_ends = [end(Level::Second, 2), end(Level::Minute, 60), end(Level::Hour, 24), u64::MAX];
    }
}

impl Level {
    /// Finest first.
    pub const ALL: [Level; 4] = [Level::Millisecond, Level::Second, Level::Minute, Level::Hour];

    pub const fn slot_width(self) -> Delay {
        Delay::from_millis(self.slot_width_ms())
    }

    const fn slot_width_ms(self) -> u64 {
        match self {
            Level::Millisecond => 1,
            Level::Second => 1_000,
            Level::Minute => 60_000,
            Level::Hour => 3_600_000,
        }
    }

    /// Returns the next finer level, or the finest level itself.
    fn finer(self) -> Level {
        Level::ALL[(self as usize).saturating_sub(1)]
    }

    /// Returns the number of the slot that contains `at`.
    fn slot_number_at(self, at: Timestamp) -> u64 {
        // Spelled out, so that each division is by a constant.
        match self {
            Level::Millisecond => at.as_millis(),
            Level::Second => at.as_millis() / const { Level::Second.slot_width_ms() },
            Level::Minute => at.as_millis() / const { Level::Minute.slot_width_ms() },
            Level::Hour => at.as_millis() / const { Level::Hour.slot_width_ms() },
        }
    }

    /// Returns the range of a slot.
    fn slot_range(self, number: u64) -> SlotRange {
        let edge = |number: u64| Timestamp::from_millis(number.saturating_mul(self.slot_width_ms()));
        SlotRange { level: self, from: edge(number), to: edge(number.saturating_add(1)) }
    }

    fn slot_range_at(self, at: Timestamp) -> SlotRange {
        self.slot_range(self.slot_number_at(at))
    }
}

impl SlotRange {
    fn covers(&self, other: SlotRange) -> bool {
        self.from <= other.from && other.to <= self.to
    }
}

impl LaneCounts {
    fn from_counts(counts: impl Iterator<Item = (LaneId, i64)>) -> Self {
        let mut counts: Vec<_> =
            counts.filter(|(_, count)| *count > 0).map(|(lane, count)| (lane, count as u64)).collect();
        counts.sort_unstable();
        LaneCounts(counts)
    }

    /// Returns the lanes and their counts, sorted by lane.
    pub fn iter(&self) -> impl Iterator<Item = (LaneId, u64)> + '_ {
        self.0.iter().copied()
    }

    pub fn total(&self) -> u64 {
        self.iter().map(|(_, count)| count).sum()
    }

    pub fn of_lane(&self, lane: LaneId) -> u64 {
        self.0.binary_search_by_key(&lane, |(lane, _)| *lane).map_or(0, |index| self.0[index].1)
    }
}

impl NotYetDueTotals {
    fn add(&mut self, lane: LaneId, delta: i64) {
        self.total += delta;
        let number = lane.number() as usize;
        if number >= self.lanes.len() {
            self.lanes.resize(number + 1, 0);
        }
        self.lanes[number] += delta;
    }

    fn subtract(&mut self, slot: &SlotCounts) {
        for (lane, count) in slot.iter() {
            self.add(lane, -count);
        }
    }
}
