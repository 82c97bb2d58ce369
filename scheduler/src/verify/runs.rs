//! Checks runs against their ids, the floor, and the trigger rows above the floor. An **item** is one of the successes
//! that a run records, and its **place** is its number in the entry that scheduled it.
//!
//! The last argument of `report` is the consequence of the problem, as shown to the operator.

use std::collections::BTreeSet;

use crate::keys::{self, IdHash};
use crate::lane::{Generation, LaneId, Position};
use crate::record::{IdRecord, Run, Stage, decode_trigger_id};
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::{Verifier, describe};

impl Verifier<'_> {
    pub(super) fn check_runs(&mut self) -> Result<(), StoreError> {
        // The places completed by all runs with the current lane, due time and scheduling entry.
        let mut key_prefix: Option<(LaneId, Timestamp, u64)> = None;
        let mut places = BTreeSet::new();
        self.for_each_row(keys::RUN, |verifier, key, value| {
            let Some(lane) = verifier.known_lane_or_report(key) else { return Ok(()) };
            let Some((due, scheduling_index, completing_index)) = keys::decode_run_key(key) else {
                return verifier.report_malformed_key_and_continue(key);
            };
            let Some(run) = verifier.ok_or_report(key, Run::decode(value)) else { return Ok(()) };
            verifier.check_run_fields(key, lane, due, scheduling_index, completing_index, &run);
            if key_prefix.replace((lane, due, scheduling_index)) != Some((lane, due, scheduling_index)) {
                places.clear();
            }
            for group in &run.groups_by_firing_entry {
                for (&place, id) in group.places_in_entry.iter().zip(&group.ids) {
                    if place as usize >= Generation::GENERATIONS_PER_ENTRY_MAX {
                        verifier.report(
                            key,
                            format!("has the place {place}, which is beyond the limit of an entry"),
                            describe::IMPACT_REPLICA_HALTS,
                        );
                        continue;
                    }
                    let position = Position { due, generation: Generation::new(scheduling_index, place as usize) };
                    if !places.insert(place) {
                        verifier.report(
                            key,
                            format!("completes {} a second time", describe::position(position)),
                            describe::IMPACT_REPLICA_DIVERGES,
                        );
                        continue;
                    }
                    verifier.check_run_item(key, lane, position, id, run.visible_until)?;
                }
            }
            Ok(())
        })
    }

    fn check_run_fields(
        &mut self,
        key: &[u8],
        lane: LaneId,
        due: Timestamp,
        scheduling_index: u64,
        completing_index: u64,
        run: &Run,
    ) {
        if !lane.class().is_first_attempt() {
            self.report(key, "is in a retry or dead lane, which stores no runs", describe::IMPACT_REPLICA_DIVERGES);
        }
        if scheduling_index > completing_index
            || completing_index > self.meta.applied_index
            || run.decided_at > self.watermark()
        {
            let message = format!(
                "has an impossible time or entry index: decided at {}, last applied entry {}",
                run.decided_at, self.meta.applied_index
            );
            self.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
        }
        if run.visible_until < run.decided_at || run.groups_by_firing_entry.is_empty() {
            let message = format!(
                "is empty or expires before it was decided: {} groups, visible until {}",
                run.groups_by_firing_entry.len(),
                run.visible_until
            );
            self.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
        }
        // Everything before a lane's `retention_floor`, which the message calls the forgotten mark, is past its
        // retention.
        let retention_floor = self.lane_marks(lane).retention_floor;
        if (Position { due, generation: Generation::new(scheduling_index, 0) }) < retention_floor {
            let message = format!(
                "should have been deleted: it lies before the forgotten mark at {}",
                describe::position(retention_floor)
            );
            self.report(key, message, describe::IMPACT_ROW_UNREACHABLE);
        }
        for group in &run.groups_by_firing_entry {
            if group.fired_index > completing_index || group.fired_time > run.decided_at.as_millis() {
                self.report(
                    key,
                    format!("was fired by entry {}, after it was completed", group.fired_index),
                    describe::IMPACT_REPLICA_DIVERGES,
                );
            }
            // Each count is the number of consecutive items that one executor completed.
            let successes_with_executor: u64 = group.executor_counts.iter().map(|&count| u64::from(count)).sum();
            if successes_with_executor != group.places_in_entry.len() as u64 {
                let message = format!(
                    "has executors for {successes_with_executor} successes, but contains {}",
                    group.places_in_entry.len()
                );
                self.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
            }
        }
    }

    /// Returns whether the id of a run's item was scheduled again within its retention, and so no longer refers to that
    /// item. This is recorded by a row at the item's position, in the index of triggers that ended outside a run.
    pub(super) fn was_id_scheduled_again(&self, lane: LaneId, position: Position) -> Result<bool, StoreError> {
        Ok(ApplyRule::Restart.applies_at(self.meta.feature_level)
            && self.store.get(&keys::individually_ended_index(lane, position))?.is_some())
    }

    /// Checks one success. Its id must refer to it during its retention. Above the floor its trigger row must exist,
    /// unless the feature level allows deleting completed rows early.
    fn check_run_item(
        &mut self,
        key: &[u8],
        lane: LaneId,
        position: Position,
        id: &str,
        visible_until: Timestamp,
    ) -> Result<(), StoreError> {
        self.summary.completed_in_runs += 1;
        self.lane_tally_mut(lane).completions_in_stored_runs += 1;
        let marks = self.lane_marks(lane);
        if !marks.has_fired(position, self.watermark()) {
            self.report(
                key,
                format!("completes {}, which has not fired", describe::position(position)),
                describe::IMPACT_REPLICA_DIVERGES,
            );
        }
        let is_above_floor = position >= marks.floor;
        let row = if is_above_floor { self.store.get(&keys::trigger(lane, position))? } else { None };
        if is_above_floor && (row.is_some() || !self.may_lack_completed_rows()) {
            // The scan of triggers has already checked this row's id row.
            let has_same_id = row.as_ref().map(|row| decode_trigger_id(row).is_ok_and(|row_id| row_id == id));
            if has_same_id != Some(true) {
                let defect = if has_same_id.is_none() { "has no row" } else { "has another id" };
                let message =
                    format!("completes {id:?} at {}, where the trigger {defect}", describe::position(position));
                self.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
            }
            return Ok(());
        }
        let Some(topic) = self.topic_of_lane(lane) else { return Ok(()) };
        let hash = IdHash::of(&topic.namespace, id);
        let location = match self.store.get(&keys::id_record(hash))?.map(|value| IdRecord::decode_location(&value)) {
            Some(Err(_)) => return Ok(()),
            Some(Ok(location)) => Some(location),
            None => None,
        };
        // A completion in a run does not change the stage in the id's row.
        if location == Some((Stage::Live, lane, position)) {
            *(if is_above_floor {
                &mut self.rows_with_matching_id_row.trigger_rows
            } else {
                &mut self.rows_with_matching_id_row.run_items
            }) += 1;
        } else if visible_until > self.watermark() && !self.was_id_scheduled_again(lane, position)? {
            let defect = if location.is_some() { "does not match" } else { "is missing" };
            let message =
                format!("completes {id:?} at {}, but the row of that id {defect}", describe::position(position));
            self.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
        }
        Ok(())
    }
}
