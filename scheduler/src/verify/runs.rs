//! Checks runs against their ids, the floor, and the trigger rows above the floor.

use std::collections::BTreeSet;

use super::{Check, describe};
use crate::keys::{self, IdHash};
use crate::lane::{Generation, LaneId, Position};
use crate::record::{IdRecord, Run, Stage, trigger_id};
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::LEVEL_0_3;

impl Check<'_> {
    pub(super) fn runs(&mut self) -> Result<(), StoreError> {
        // The places completed by all runs with the current lane, due time and scheduling entry.
        let mut origin: Option<(LaneId, Timestamp, u64)> = None;
        let mut places = BTreeSet::new();
        self.table(keys::RUN, |check, key, value| {
            let Some(lane) = check.lane_in(key) else { return Ok(()) };
            let Some((due, scheduling, completing)) = keys::run_fields(key) else {
                check.report(key, "has a malformed key", describe::HALTS);
                return Ok(());
            };
            let run = match Run::decode(value) {
                Ok(run) => run,
                Err(error) => {
                    check.unreadable(key, error);
                    return Ok(());
                }
            };
            check.run_fields(key, lane, due, scheduling, completing, &run);
            if origin.replace((lane, due, scheduling)) != Some((lane, due, scheduling)) {
                places.clear();
            }
            for group in &run.groups {
                for (&place, id) in group.places.iter().zip(&group.ids) {
                    if place as usize >= Generation::COMMANDS_PER_ENTRY_MAX {
                        check.report(
                            key,
                            format!("has the place {place}, which is beyond the limit of an entry"),
                            describe::HALTS,
                        );
                        continue;
                    }
                    let position = Position { due, generation: Generation::new(scheduling, place as usize) };
                    if !places.insert(place) {
                        check.report(
                            key,
                            format!("completes {} a second time", describe::position(position)),
                            describe::DIVERGES,
                        );
                        continue;
                    }
                    check.item(key, lane, position, id, run.visible_until)?;
                }
            }
            Ok(())
        })
    }

    fn run_fields(&mut self, key: &[u8], lane: LaneId, due: Timestamp, scheduling: u64, completing: u64, run: &Run) {
        if !lane.class().is_first_attempt() {
            self.report(key, "is in a retry or dead lane, which stores no runs", describe::DIVERGES);
        }
        if scheduling > completing || completing > self.meta.applied || run.decided > self.watermark() {
            let wrong = format!(
                "has an impossible time or entry index: decided at {}, last applied entry {}",
                run.decided, self.meta.applied
            );
            self.report(key, wrong, describe::DIVERGES);
        }
        if run.visible_until < run.decided || run.groups.is_empty() {
            let wrong = format!(
                "is empty or expires before it was decided: {} groups, visible until {}",
                run.groups.len(),
                run.visible_until
            );
            self.report(key, wrong, describe::DIVERGES);
        }
        let forgotten = self.marks(lane).forgotten;
        if (Position { due, generation: Generation::new(scheduling, 0) }) < forgotten {
            let wrong = format!(
                "should have been deleted: it lies before the forgotten mark at {}",
                describe::position(forgotten)
            );
            self.report(key, wrong, describe::UNREACHABLE);
        }
        for group in &run.groups {
            if group.fired_index > completing || group.fired_time > run.decided.as_millis() {
                self.report(
                    key,
                    format!("was fired by entry {}, after it was completed", group.fired_index),
                    describe::DIVERGES,
                );
            }
            let executors: u64 = group.executor_counts.iter().map(|&count| u64::from(count)).sum();
            if executors != group.places.len() as u64 {
                let wrong = format!("has executors for {executors} successes, but contains {}", group.places.len());
                self.report(key, wrong, describe::DIVERGES);
            }
        }
    }

    /// Returns whether the id of a run's item was restarted, and so no longer refers to that item.
    pub(super) fn is_retired(&self, lane: LaneId, position: Position) -> Result<bool, StoreError> {
        Ok(self.meta.feature_level >= LEVEL_0_3 && self.store.get(&keys::history(lane, position))?.is_some())
    }

    /// Checks one success. Its id must refer to it while it is visible. Above the floor its row must exist, unless it
    /// was cleared.
    fn item(
        &mut self,
        key: &[u8],
        lane: LaneId,
        position: Position,
        id: &str,
        visible_until: Timestamp,
    ) -> Result<(), StoreError> {
        self.summary.completed_in_runs += 1;
        self.tally(lane).items += 1;
        let marks = self.marks(lane);
        if !marks.has_fired(position, self.watermark()) {
            self.report(
                key,
                format!("completes {}, which has not fired", describe::position(position)),
                describe::DIVERGES,
            );
        }
        let above = position >= marks.floor;
        let row = if above { self.store.get(&keys::due(lane, position))? } else { None };
        if above && (row.is_some() || !self.may_be_cleared()) {
            // The scan of triggers has already checked this row's id row.
            let same = row.as_ref().map(|row| trigger_id(row).is_ok_and(|other| other == id));
            if same != Some(true) {
                let what = if same.is_none() { "has no row" } else { "has another id" };
                let wrong = format!("completes {id:?} at {}, where the trigger {what}", describe::position(position));
                self.report(key, wrong, describe::DIVERGES);
            }
            return Ok(());
        }
        let Some(topic) = self.topic(lane) else { return Ok(()) };
        let hash = IdHash::of(&topic.namespace, id);
        let place = match self.store.get(&keys::id(hash))?.map(|value| IdRecord::decode_place(&value)) {
            Some(Err(_)) => return Ok(()),
            Some(Ok(place)) => Some(place),
            None => None,
        };
        if place == Some((Stage::Live, lane, position)) {
            *(if above { &mut self.references.rows } else { &mut self.references.items }) += 1;
        } else if visible_until > self.watermark() && !self.is_retired(lane, position)? {
            let what = if place.is_some() { "does not match" } else { "is missing" };
            let wrong = format!("completes {id:?} at {}, but the row of that id {what}", describe::position(position));
            self.report(key, wrong, describe::DIVERGES);
        }
        Ok(())
    }
}
