//! The sweep: deletes the timing wheel's counters of past minutes, and ids, runs, history blocks and campaigns past
//! their retention. It also deletes the fire records that no trigger needs.
//!
//! Readers derive visibility from the watermark, so the sweep only frees space and never changes a reply. A pass begins
//! when the watermark enters a new minute, and does a bounded amount of work per entry until it is finished.

use std::ops::ControlFlow;

use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position};
use crate::record::{IdRecord, LaneMarks, Meta, Stage, SweepProgress, corrupt_row_error, run_visible_until};
use crate::store::{StoreError, break_if, first_row, try_scan};
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::PartitionWriter;
use super::prune::prune_fire_records_between_triggers;
use super::topics::numbers::update_idle_and_deleted_flags;

/// Number of rows scanned per entry, roughly a millisecond of work.
const ROWS_PER_ENTRY: usize = 4_096;

/// The cost of a seek, in scanned rows.
const SEEK_COST: usize = 8;

/// Number of ids deleted per entry. Each costs a get and three writes. A large entry deletes more, so that the sweep
/// keeps up with the triggers that end.
const IDS_PER_ENTRY: usize = 256;

/// Number of ids deleted per command of an entry, if that is more than `IDS_PER_ENTRY`.
const IDS_PER_COMMAND: usize = 2;

/// Does this entry's part of the sweep, and begins a pass if the watermark has entered a new minute.
pub(super) fn continue_sweep(
    partition: &mut PartitionWriter<'_, '_>,
    meta: &mut Meta,
    old_watermark: Timestamp,
    command_count: usize,
) -> Result<(), StoreError> {
    let old_minute = keys::start_of_minute(old_watermark);
    let minute = keys::start_of_minute(partition.now);
    if minute > old_minute {
        let first_lane = LaneId::default();
        partition.buffered_store.delete_range(
            &keys::due_in_minute_counter(old_minute, first_lane),
            &keys::due_in_minute_counter(minute, first_lane),
        );
        // The cache lists the topics with links or campaigns. Forget those in which all such triggers have ended.
        partition.cache.prune_link_and_campaign_topics(partition.buffered_store)?;
        meta.sweep_in_progress
            .get_or_insert(SweepProgress { next_lane_number: 0, oldest_due_seen_ms: partition.now.as_millis() });
    }
    let Some(sweep) = &mut meta.sweep_in_progress else { return Ok(()) };
    let ids_for_commands =
        if partition.has(ApplyRule::SweepKeepsPaceWithCommands) { IDS_PER_COMMAND * command_count } else { 0 };
    let rows_max = IDS_PER_ENTRY.max(ids_for_commands);
    let ids_done = sweep_ids(partition, rows_max)?;
    let campaigns_done = sweep_expired_rows(partition, keys::campaign_expiry, keys::campaign_expiry_fields, rows_max)?;
    let blocks_done =
        sweep_expired_rows(partition, keys::history_block_expiry, keys::history_block_expiry_fields, rows_max)?;
    let lanes_done = sweep_lanes(partition, sweep)?;
    if lanes_done && ids_done && campaigns_done && blocks_done {
        let oldest_due = Timestamp::from_millis(sweep.oldest_due_seen_ms);
        partition.buffered_store.delete_range(&keys::fire_record(Timestamp::MIN), &keys::fire_record(oldest_due));
        meta.sweep_in_progress = None;
        if partition.has(ApplyRule::PruneFireRecords) {
            // Later fire records are pruned piecemeal. The call returns the time at which the next pass continues.
            let from = oldest_due.max(Timestamp::from_millis(meta.prune_fire_records_from_ms));
            meta.prune_fire_records_from_ms = prune_fire_records_between_triggers(partition, from)?.as_millis();
        }
    }
    Ok(())
}

/// Deletes up to `max` ids of triggers that ended outside a run and are past their retention. Returns whether none is
/// left.
fn sweep_ids(partition: &mut PartitionWriter<'_, '_>, max: usize) -> Result<bool, StoreError> {
    let mut expired_ids: Vec<(Timestamp, IdHash, Vec<u8>)> = Vec::new();
    let end = keys::ended_trigger_expiry(partition.now.next_millisecond(), IdHash([0; 16]));
    try_scan(partition.buffered_store, &[keys::ENDED_TRIGGER_EXPIRY], &end, |key, value| {
        // Errors call an expiry row "ended".
        let (visible_until, hash) = keys::decode_expiry_key(key).ok_or_else(|| corrupt_row_error("ended"))?;
        expired_ids.push((visible_until, hash, value.to_vec()));
        Ok(break_if(expired_ids.len() == max))
    })?;
    let is_finished = expired_ids.len() < max;
    for (visible_until, hash, ended_index_key) in expired_ids {
        partition.buffered_store.delete(&keys::ended_trigger_expiry(visible_until, hash));
        // The expiry row may hold the key of an index row, by which lists find the ended trigger.
        if ended_index_key.first() == Some(&keys::INDIVIDUALLY_ENDED_INDEX) {
            partition.buffered_store.delete(&ended_index_key);
        }
        // The id may have been reused since. The stage `Ended` is only for triggers that ended outside a run.
        if let Some(record) = IdRecord::load(partition.buffered_store, hash)?
            && record.stage == Stage::Ended
            && record.visible_until == visible_until
        {
            partition.buffered_store.delete(&keys::id_record(hash));
        }
    }
    Ok(is_finished)
}

/// Deletes up to `max` rows that an expiry table lists as past their retention. Returns whether none is left.
fn sweep_expired_rows(
    partition: &mut PartitionWriter<'_, '_>,
    expiry_key: impl Fn(Timestamp, &[u8]) -> Vec<u8>,
    expiry_fields: impl Fn(&[u8]) -> Option<(Timestamp, &[u8])>,
    max: usize,
) -> Result<bool, StoreError> {
    let mut expiry_keys = Vec::new();
    let end = expiry_key(partition.now.next_millisecond(), &[]);
    try_scan(partition.buffered_store, &expiry_key(Timestamp::MIN, &[]), &end, |key, _| {
        expiry_keys.push(key.to_vec());
        Ok(break_if(expiry_keys.len() == max))
    })?;
    for key in &expiry_keys {
        let (_, expired_key) = expiry_fields(key).ok_or_else(|| corrupt_row_error("expiry"))?;
        partition.buffered_store.delete(expired_key);
        partition.buffered_store.delete(key);
    }
    Ok(expiry_keys.len() < max)
}

/// Continues the pass over the first-attempt lanes. Returns whether it is finished.
fn sweep_lanes(partition: &mut PartitionWriter<'_, '_>, sweep: &mut SweepProgress) -> Result<bool, StoreError> {
    let mut budget = ROWS_PER_ENTRY;
    while let Some(lane) = current_sweep_lane(partition, sweep) {
        if budget == 0 {
            return Ok(false);
        }
        budget = budget.saturating_sub(2 * SEEK_COST);
        // Once for each topic, at its first lane: if topic numbers are scarce, flag an empty topic as idle (and from
        // feature level 4 as deleted), so that its number can be reused. The call returns the number of its seeks.
        if lane.class() == Class::High {
            budget = budget.saturating_sub(update_idle_and_deleted_flags(partition, lane.topic())? * SEEK_COST);
        }
        // Replicas have different caches, so a seek that is saved here still counts against the budget.
        if partition.cache.may_have_row_due_before(lane, partition.now) {
            let first_due = first_due_time_from(partition, lane, Timestamp::MIN)?;
            partition.cache.record_first_due_time(lane, first_due);
            sweep.oldest_due_seen_ms = sweep.oldest_due_seen_ms.min(first_due.unwrap_or(partition.now).as_millis());
        }
        if !sweep_runs(partition, lane, &mut budget)? {
            return Ok(false);
        }
        sweep.next_lane_number = lane.number() + 1;
    }
    Ok(true)
}

/// Returns the first-attempt lane that the pass has reached.
fn current_sweep_lane(partition: &PartitionWriter<'_, '_>, sweep: &mut SweepProgress) -> Option<LaneId> {
    let lane = loop {
        match LaneId::from_number(sweep.next_lane_number) {
            Some(lane) if lane.class().is_first_attempt() => break lane,
            // A topic has eight lane numbers. Skip to the first lane of the next topic.
            _ => sweep.next_lane_number = (sweep.next_lane_number | 7).checked_add(1)?,
        }
    };
    partition.topics.topic(lane.topic()).map(|_| lane)
}

/// Returns the earliest due time in a lane that is `from` or later.
pub(super) fn first_due_time_from(
    partition: &PartitionWriter<'_, '_>,
    lane: LaneId,
    from: Timestamp,
) -> Result<Option<Timestamp>, StoreError> {
    let from = keys::trigger(lane, partition.topics.lane_marks(lane).floor.max(Position::first_possible_at(from)));
    let first =
        first_row(partition.buffered_store, &from, &keys::first_key_after_lane(keys::TRIGGER, lane), |key, _| {
            Ok(keys::position_of(key))
        })?;
    Ok(first.flatten().map(|position| position.due))
}

/// Deletes the runs at the start of a lane whose retention has passed, never beyond the floor. Then advances the lane's
/// `retention_floor`, before which every trigger is past its retention. Returns whether it finished within the budget.
fn sweep_runs(partition: &mut PartitionWriter<'_, '_>, lane: LaneId, budget: &mut usize) -> Result<bool, StoreError> {
    // `Retry` is the class for retries of normal priority. Only first-attempt classes sort before it.
    assert!(lane.class() < Class::Retry, "{lane:?} is not a lane of first attempts");
    let marks = partition.topics.lane_marks(lane);
    // A run that spans the floor is kept whole.
    let end = Position { due: marks.floor.due, generation: Generation::new(marks.floor.generation.log_index(), 0) };
    if end <= marks.retention_floor {
        return Ok(true);
    }
    let mut expired_runs = 0;
    let mut stopped_at = None;
    let mut is_finished = true;
    let from = keys::first_run_key_for(lane, marks.retention_floor);
    let to = keys::first_run_key_for(lane, end);
    try_scan(partition.buffered_store, &from, &to, |key, value| {
        let (due, scheduling_index, _) = keys::decode_run_key(key).ok_or_else(|| corrupt_row_error("run"))?;
        let is_budget_spent = *budget == 0;
        if run_visible_until(value)? > partition.now || is_budget_spent {
            stopped_at = Some(Position { due, generation: Generation::new(scheduling_index, 0) });
            is_finished = !is_budget_spent;
            return Ok(ControlFlow::Break(()));
        }
        expired_runs += 1;
        *budget -= 1;
        Ok(ControlFlow::Continue(()))
    })?;
    let new_retention_floor = stopped_at.unwrap_or(end);
    if new_retention_floor > marks.retention_floor {
        if expired_runs > 0 {
            partition.buffered_store.delete_range(&from, &keys::first_run_key_for(lane, new_retention_floor));
        }
        partition.set_lane_marks(lane, LaneMarks { retention_floor: new_retention_floor, ..marks });
    }
    Ok(is_finished)
}
