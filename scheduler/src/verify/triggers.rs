//! Checks trigger rows against their id rows (the index from a trigger's id to its lane and position), the runs that
//! record their successes, and the counters of triggers that are due in each minute.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::overlay::read_counter;
use crate::record::{IdRecord, Run, Stage, Trigger, decode_id_and_trigger};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::{Verifier, describe, has_minute_counters};

/// The completed triggers (items) of the runs that were read last.
#[derive(Default)]
struct RunCache {
    /// The lane and due time of their triggers, and the index of the log entry that scheduled them.
    key_prefix: Option<(LaneId, Timestamp, u64)>,
    /// By the trigger's place in that entry: the end of its retention, and its id.
    items: BTreeMap<u32, (Timestamp, String)>,
}

impl RunCache {
    /// Looks up the run item at this position. Lookups in order of position read each run once.
    fn find(
        &mut self,
        store: &dyn Read,
        lane: LaneId,
        position: Position,
    ) -> Result<Option<(Timestamp, &str)>, StoreError> {
        let key_prefix = Some((lane, position.due, position.generation.log_index()));
        if self.key_prefix != key_prefix {
            self.items.clear();
            self.key_prefix = key_prefix;
            let (from, to) = keys::run_range(lane, position);
            store.scan(&from, &to, &mut |_, value| {
                // The scan of runs reports unreadable runs.
                if let Ok(Run { visible_until, groups_by_firing_entry: groups, .. }) = Run::decode(value) {
                    // A run has one group for each log entry that fired some of its triggers.
                    for (place, id) in
                        groups.into_iter().flat_map(|group| group.places_in_entry.into_iter().zip(group.ids))
                    {
                        self.items.insert(place, (visible_until, id));
                    }
                }
                ControlFlow::Continue(())
            })?;
        }
        let item = self.items.get(&u32::from(position.generation.place_in_entry()));
        Ok(item.map(|(until, id)| (*until, id.as_str())))
    }
}

/// The number of rows of one lane that are due in one minute.
#[derive(Default)]
struct MinuteTally {
    lane_and_start: Option<(LaneId, Timestamp)>,
    rows: i64,
    /// The part of `rows` that is due after the watermark.
    future_rows: i64,
}

impl Verifier<'_> {
    pub(super) fn check_triggers(&mut self) -> Result<(), StoreError> {
        let mut runs = RunCache::default();
        let mut minute = MinuteTally::default();
        self.for_each_row(keys::TRIGGER, |verifier, key, value| {
            verifier.summary.triggers += 1;
            let Some(lane) = verifier.known_lane_or_report(key) else { return Ok(()) };
            let Some(position) = keys::position_of(key) else {
                return verifier.report_malformed_key_and_continue(key);
            };
            verifier.lane_tally_mut(lane).trigger_rows += 1;
            let lane_and_start = (lane, keys::start_of_minute(position.due));
            if minute.lane_and_start != Some(lane_and_start) {
                verifier.check_minute_counter(&std::mem::take(&mut minute))?;
                minute.lane_and_start = Some(lane_and_start);
            }
            minute.rows += 1;
            minute.future_rows += i64::from(position.due > verifier.watermark());
            verifier.check_trigger(key, value, lane, position, &mut runs)
        })?;
        self.check_minute_counter(&minute)
    }

    fn check_trigger(
        &mut self,
        key: &[u8],
        value: &[u8],
        lane: LaneId,
        position: Position,
        runs: &mut RunCache,
    ) -> Result<(), StoreError> {
        if position.generation.log_index() > self.meta.applied_index {
            // The last argument describes the consequence of the damage.
            self.report(
                key,
                format!("was created after the last applied entry, {}", self.meta.applied_index),
                describe::IMPACT_REPLICA_DIVERGES,
            );
        }
        let marks = self.lane_marks(lane);
        if position < marks.floor {
            let message = format!("lies before the floor of its lane at {}", describe::position(marks.floor));
            self.report(key, message, describe::IMPACT_TRIGGER_LOST);
        }
        let Some((id, trigger)) = self.ok_or_report(key, decode_id_and_trigger(&bytes::Bytes::copy_from_slice(value)))
        else {
            return Ok(());
        };
        self.check_attempt_history(key, lane, &trigger);
        let mut run = None;
        if lane.class().is_first_attempt() && marks.has_fired(position, self.watermark()) {
            run = runs.find(self.store, lane, position)?;
        }
        if let Some((_, run_id)) = run.filter(|(_, run_id)| *run_id != id) {
            self.report(
                key,
                format!("has the id {id:?}, but its run has the id {run_id:?}"),
                describe::IMPACT_REPLICA_DIVERGES,
            );
        }
        self.lane_tally_mut(lane).rows_completed_in_runs += u64::from(run.is_some());
        if run.is_none() {
            self.count_in_campaign(key, lane, &trigger);
        }
        match &trigger.links {
            Some(links) if run.is_none() => self.check_links(key, lane, position, &id, links)?,
            None if lane.class() == Class::Blocked => {
                self.report(key, "is blocked without links", describe::IMPACT_REPLICA_HALTS)
            }
            _ => {}
        }
        // The id of a completed trigger may have been reused after its retention, or restarted.
        let must_match = match run {
            Some((until, _)) => until > self.watermark() && !self.was_id_scheduled_again(lane, position)?,
            None => true,
        };
        self.check_id_row(key, lane, position, &id, must_match)
    }

    /// Checks that a row's attempt history matches the class of its lane.
    fn check_attempt_history(&mut self, key: &[u8], lane: LaneId, trigger: &Trigger) {
        let watermark = self.meta.watermark_ms;
        match (&trigger.attempt_history, lane.class().is_first_attempt() || lane.class() == Class::Blocked) {
            (None, true) => {}
            (None, false) => self.report(
                key,
                "is in a retry or dead lane, but has no failed attempt",
                describe::IMPACT_REPLICA_HALTS,
            ),
            (Some(_), true) => self.report(
                key,
                "is in a first-attempt or blocked lane, but has a failed attempt",
                describe::IMPACT_REPLICA_DIVERGES,
            ),
            (Some(history), false) => {
                if Class::from_priority(history.first_attempt_class_number).is_none() {
                    self.report(
                        key,
                        format!("has the invalid original class {}", history.first_attempt_class_number),
                        describe::IMPACT_REPLICA_HALTS,
                    );
                }
                if history.fired_time > watermark
                    || history.failure_recorded_ms > watermark
                    || history.failure_log_index > self.meta.applied_index
                {
                    self.report(
                        key,
                        "has a failed attempt that is newer than the last applied entry",
                        describe::IMPACT_REPLICA_DIVERGES,
                    );
                }
            }
        }
        if trigger.created_ms > watermark {
            self.report(
                key,
                format!("was created at {} ms, after the watermark", trigger.created_ms),
                describe::IMPACT_REPLICA_DIVERGES,
            );
        }
    }

    /// Checks that the id row refers to this trigger row. A mismatch is a problem only if `must_match` is set.
    fn check_id_row(
        &mut self,
        key: &[u8],
        lane: LaneId,
        position: Position,
        id: &str,
        must_match: bool,
    ) -> Result<(), StoreError> {
        let Some(topic) = self.topic_of_lane(lane) else { return Ok(()) };
        let hash = IdHash::of(&topic.namespace, id);
        let stage = match lane.class() {
            class if class.is_retry() => Stage::Retry,
            Class::Dead => Stage::Dead,
            Class::Blocked => Stage::Blocked,
            _ => Stage::Live,
        };
        let message = match self.store.get(&keys::id_record(hash))?.map(|value| IdRecord::decode_location(&value)) {
            // The scan of ids reports unreadable id rows.
            Some(Err(_)) => return Ok(()),
            Some(Ok(location)) if location == (stage, lane, position) => {
                self.rows_with_matching_id_row.trigger_rows += 1;
                return Ok(());
            }
            _ if !must_match => return Ok(()),
            Some(Ok((stage, id_lane, id_position))) => format!(
                "has the id {id:?}, but the row of that id has the stage {stage:?} in {}, {}",
                describe::lane(id_lane, &self.topics_by_number),
                describe::position(id_position)
            ),
            None => format!("has the id {id:?}, but the row of that id is missing"),
        };
        self.report(key, message, describe::IMPACT_TRIGGER_ORPHANED);
        Ok(())
    }

    /// Checks a minute counter. A future minute must be exact. The watermark's minute may also include triggers that
    /// have fired.
    fn check_minute_counter(&mut self, minute: &MinuteTally) -> Result<(), StoreError> {
        let Some((lane, start)) = minute.lane_and_start.filter(|(lane, _)| has_minute_counters(*lane)) else {
            return Ok(());
        };
        let current_minute = keys::start_of_minute(self.watermark());
        if start < current_minute {
            return Ok(());
        }
        let key = keys::due_in_minute_counter(start, lane);
        let count = read_counter(self.store, &key)?;
        if start > current_minute && count != minute.rows {
            self.report(
                &key,
                format!("is {count}, but {} triggers are due in that minute", minute.rows),
                describe::IMPACT_COUNTS_WRONG,
            );
        } else if start == current_minute && count < minute.future_rows {
            let message = format!("is {count}, but {} triggers are still pending in that minute", minute.future_rows);
            self.report(&key, message, describe::IMPACT_COUNTS_WRONG);
        }
        Ok(())
    }
}
