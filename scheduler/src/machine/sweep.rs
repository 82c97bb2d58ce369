//! The sweep: deletes counters of past minutes, ids, runs and campaigns past their retention, and fire records that no
//! trigger needs.
//!
//! Readers derive visibility from the watermark, so the sweep only frees space and never changes a reply. A round
//! begins when the watermark enters a new minute, and does a bounded amount of work per entry until it is finished.

use std::ops::ControlFlow;

use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position};
use crate::record::{IdRecord, Lane, Meta, Stage, Sweep, corrupt, run_visible_until};
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};
use crate::upgrade::LEVEL_0_2;

use super::ApplyContext;

/// Number of rows scanned per entry, roughly a millisecond of work.
const BUDGET: usize = 4_096;

/// The cost of a seek, in scanned rows.
const SEEK_COST: usize = 8;

/// Number of ids deleted per entry. Each costs a get and three writes. A large entry deletes more, so that the sweep
/// keeps up with the triggers that end.
const IDS_MAX: usize = 256;

/// Number of ids deleted per command of an entry, if that is more than `IDS_MAX`.
const IDS_PER_COMMAND: usize = 2;

impl ApplyContext<'_, '_> {
    /// Does this entry's share of the sweep. `before` is the previous watermark, and `commands` is the entry's number
    /// of commands.
    pub(super) fn sweep(&mut self, meta: &mut Meta, before: Timestamp, commands: usize) -> Result<(), StoreError> {
        let (last, minute) = (keys::minute_of(before), keys::minute_of(self.now));
        if minute > last {
            let first_lane = LaneId::default();
            self.overlay.delete_range(&keys::count(last, first_lane), &keys::count(minute, first_lane));
            self.cache.refresh_topics(self.overlay)?;
            meta.sweep.get_or_insert(Sweep { lane: 0, oldest_due_ms: self.now.as_millis() });
        }
        let Some(sweep) = &mut meta.sweep else { return Ok(()) };
        let of_commands = if self.level >= LEVEL_0_2 { IDS_PER_COMMAND * commands } else { 0 };
        let ids_done = self.sweep_ids(IDS_MAX.max(of_commands))?;
        let campaigns_done = self.sweep_campaigns(IDS_MAX.max(of_commands))?;
        let lanes_done = self.sweep_lanes(sweep)?;
        if lanes_done && ids_done && campaigns_done {
            let oldest_due = Timestamp::from_millis(sweep.oldest_due_ms);
            self.overlay.delete_range(&keys::fired(Timestamp::MIN), &keys::fired(oldest_due));
            meta.sweep = None;
            if self.level >= LEVEL_0_2 {
                let from = oldest_due.max(Timestamp::from_millis(meta.thinned_ms));
                meta.thinned_ms = self.prune_fire_records(from)?.as_millis();
            }
        }
        Ok(())
    }

    /// Deletes up to `max` ids that ended individually and are past their retention. Returns whether none is left.
    fn sweep_ids(&mut self, max: usize) -> Result<bool, StoreError> {
        let mut passed: Vec<(Timestamp, IdHash, Vec<u8>)> = Vec::new();
        let mut unreadable = false;
        let end = keys::ended(self.now.after(Delay::from_millis(1)), IdHash([0; 16]));
        self.overlay.scan(&[keys::ENDED], &end, &mut |key, value| {
            match keys::ended_fields(key) {
                Some((visible_until, hash)) => passed.push((visible_until, hash, value.to_vec())),
                None => unreadable = true,
            }
            if unreadable || passed.len() == max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if unreadable {
            return Err(corrupt("ended"));
        }
        let done = passed.len() < max;
        for (visible_until, hash, history) in passed {
            self.overlay.delete(&keys::ended(visible_until, hash));
            if history.first() == Some(&keys::HISTORY) {
                self.overlay.delete(&history);
            }
            // The id may have been reused since.
            if let Some(value) = self.overlay.get(&keys::id(hash))? {
                let record = IdRecord::decode(&value)?;
                if record.stage == Stage::Ended && record.visible_until == visible_until {
                    self.overlay.delete(&keys::id(hash));
                }
            }
        }
        Ok(done)
    }

    /// Continues the round over the first-attempt lanes. Returns whether it is finished.
    fn sweep_lanes(&mut self, sweep: &mut Sweep) -> Result<bool, StoreError> {
        let mut budget = BUDGET;
        while let Some(lane) = self.current_sweep_lane(sweep) {
            if budget == 0 {
                return Ok(false);
            }
            budget = budget.saturating_sub(2 * SEEK_COST);
            if lane.class() == Class::High {
                budget = budget.saturating_sub(self.note_idle(lane.topic())? * SEEK_COST);
            }
            if let Some(due) = self.first_due(lane, Timestamp::MIN)? {
                sweep.oldest_due_ms = sweep.oldest_due_ms.min(due.as_millis());
            }
            if !self.sweep_runs(lane, &mut budget)? {
                return Ok(false);
            }
            sweep.lane = lane.number() + 1;
        }
        Ok(true)
    }

    /// Returns the first-attempt lane that the round has reached.
    fn current_sweep_lane(&self, sweep: &mut Sweep) -> Option<LaneId> {
        let lane = loop {
            match LaneId::from_number(sweep.lane) {
                Some(lane) if lane.class().is_first_attempt() => break lane,
                _ => sweep.lane = (sweep.lane | 7).checked_add(1)?,
            }
        };
        self.topics.topic(lane.topic()).map(|_| lane)
    }

    /// Returns the earliest due time in a lane that is `from` or later.
    pub(super) fn first_due(&self, lane: LaneId, from: Timestamp) -> Result<Option<Timestamp>, StoreError> {
        let mut first = None;
        let from = keys::due(lane, self.topics.lane(lane).floor.max(Position { due: from, ..Position::MIN }));
        self.overlay.scan(&from, &keys::lane_end(keys::DUE, lane), &mut |key, _| {
            first = keys::position_of(key).map(|position| position.due);
            ControlFlow::Break(())
        })?;
        Ok(first)
    }

    /// Deletes the runs at the start of a lane whose retention has passed, never beyond the floor, and moves the
    /// `forgotten` mark past them. Returns whether it finished within the budget.
    fn sweep_runs(&mut self, lane: LaneId, budget: &mut usize) -> Result<bool, StoreError> {
        assert!(lane.class() < Class::Retry, "{lane:?} is not a lane of first attempts");
        let marks = self.topics.lane(lane);
        // A run that spans the floor is kept whole.
        let end = Position { due: marks.floor.due, generation: Generation::new(marks.floor.generation.index(), 0) };
        if end <= marks.forgotten {
            return Ok(true);
        }
        let (mut rows, mut stopped_at, mut done) = (0, None, true);
        let mut failed = None;
        let (from, to) = (keys::run_from(lane, marks.forgotten), keys::run_from(lane, end));
        let now = self.now;
        self.overlay.scan(&from, &to, &mut |key, value| {
            let run = keys::run_fields(key)
                .ok_or_else(|| corrupt("run"))
                .and_then(|fields| Ok((fields, run_visible_until(value)?)));
            let ((due, scheduling, _), visible_until) = match run {
                Ok(run) => run,
                Err(error) => {
                    failed = Some(error);
                    return ControlFlow::Break(());
                }
            };
            let exhausted = *budget == 0;
            if visible_until > now || exhausted {
                stopped_at = Some(Position { due, generation: Generation::new(scheduling, 0) });
                done = !exhausted;
                return ControlFlow::Break(());
            }
            rows += 1;
            *budget -= 1;
            ControlFlow::Continue(())
        })?;
        if let Some(error) = failed {
            return Err(error);
        }
        let forgotten = stopped_at.unwrap_or(end);
        if forgotten > marks.forgotten {
            if rows > 0 {
                self.overlay.delete_range(&from, &keys::run_from(lane, forgotten));
            }
            self.set_lane(lane, Lane { forgotten, ..marks });
        }
        Ok(done)
    }
}
