//! Divides the triggers of a partition, with their id rows, runs, history and counters.
//!
//! The parent is the partition that is split, and the children replace it. An id row maps a trigger's id to its
//! position. A history row, in `INDIVIDUALLY_ENDED_INDEX`, holds the id of a trigger that ended outside a run.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position};
use crate::read;
use crate::record::retention::{self, RetentionMarks};
use crate::record::{
    HistoryBlock, IdRecord, Run, RunGroup, Stage, Topic, corrupt_row_error, decode_campaign_name, decode_links,
    decode_trigger_id, encode_history_block,
};
use crate::reply::TriggerStatus;
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::campaigns::CampaignDivider;
use super::{FIRST_CHILD, RowOwner, Split};

/// The state that the tables of triggers share during a split.
pub(super) struct TriggerDivider {
    /// Indexed by topic number.
    topics: Vec<Topic>,
    /// Decides which rows have outlived their retention.
    retention_marks: RetentionMarks,
    watermark: Timestamp,
    /// The parent's id rows, without those that a compaction may drop.
    ids_found: u64,
    ids_moved: u64,
    pub campaigns: CampaignDivider,
}

/// A trigger of the parent, and the child that gets it.
#[derive(Clone, Copy)]
struct RoutedTrigger<'a> {
    id: &'a str,
    lane: LaneId,
    position: Position,
    child: usize,
}

impl TriggerDivider {
    pub fn new(parent: &dyn Read) -> Result<TriggerDivider, StoreError> {
        Ok(TriggerDivider {
            topics: read::topics(parent)?,
            retention_marks: retention::read_marks(parent)?,
            watermark: read::meta(parent)?.watermark(),
            ids_found: 0,
            ids_moved: 0,
            campaigns: CampaignDivider::default(),
        })
    }

    pub fn topics(&self) -> &[Topic] {
        &self.topics
    }

    /// Divides the trigger rows and counts them as unfinished. [`divide_runs`](Self::divide_runs) subtracts the
    /// completed ones.
    pub fn divide_trigger_rows(&mut self, split: &mut Split<'_>) -> Result<(), StoreError> {
        split.for_each_row(keys::TRIGGER, |split, key, value| {
            let trigger = self.route_row(split, key, value)?;
            let RoutedTrigger { lane, position, child, .. } = trigger;
            split.put(child, key, value)?;
            self.add_to_unfinished_counters(split, trigger, value, 1)?;
            if position.due > self.watermark && lane.class() != Class::Dead {
                split.add_to_counter(
                    child,
                    &keys::due_in_minute_counter(keys::start_of_minute(position.due), lane),
                    1,
                )?;
            }
            // `false`: this is not a history row.
            self.move_id_row(split, trigger, false).map(drop)
        })
    }

    /// Gives each child the items of a run that belong to it, under the run's key and with the same receipts.
    pub fn divide_runs(&mut self, split: &mut Split<'_>) -> Result<(), StoreError> {
        split.for_each_row(keys::RUN, |split, key, value| {
            let (lane, (due, scheduling_index, _)) =
                keys::lane_of(key).zip(keys::decode_run_key(key)).ok_or_else(|| corrupt_row_error("run"))?;
            let Run { visible_until, decided_at: decided, groups_by_firing_entry: groups } = Run::decode(value)?;
            let mut parts: BTreeMap<usize, Vec<RunGroup>> = BTreeMap::new();
            for group in &groups {
                for (child, part) in self.divide_group(split, lane, due, scheduling_index, group)? {
                    parts.entry(child).or_default().push(part);
                }
            }
            let mut parts = parts.into_iter();
            parts.try_for_each(|(child, groups)| {
                split.put(
                    child,
                    key,
                    &Run { visible_until, decided_at: decided, groups_by_firing_entry: groups }.encode(),
                )
            })
        })
    }

    pub fn divide_history(&mut self, split: &mut Split<'_>) -> Result<(), StoreError> {
        split.for_each_row(keys::INDIVIDUALLY_ENDED_INDEX, |split, key, value| {
            let trigger = self.route_row(split, key, value)?;
            split.put(trigger.child, key, value)?;
            if let Some(row) = self.move_id_row(split, trigger, true)?
                && let Some(receipt) = IdRecord::decode(&row)?.extras.final_receipt
                && receipt.to_receipt()?.outcome == TriggerStatus::Completed
            {
                move_completion_count(split, trigger)?;
            }
            Ok(())
        })
    }

    pub fn divide_history_blocks(&self, split: &mut Split<'_>) -> Result<(), StoreError> {
        split.for_each_row(keys::HISTORY_BLOCK, |split, key, value| {
            let block = HistoryBlock::decode(value)?;
            let visible_until = block.visible_until;
            // The number of its topic may have been reused since.
            if visible_until <= self.watermark {
                return Ok(());
            }
            let mut parts = BTreeMap::<_, Vec<_>>::new();
            for (position, row) in block.kept_rows() {
                let child = self.route_row(split, key, row)?.child;
                parts.entry(child).or_default().push((position, row));
            }
            parts.into_iter().try_for_each(|(child, part)| {
                split.put(child, key, &encode_history_block(visible_until, &part))?;
                split.put(child, &keys::history_block_expiry(visible_until, key), &[])
            })
        })
    }

    /// Divides the index of history rows by the end of their retention.
    pub fn divide_expiries(&self, split: &mut Split<'_>) -> Result<(), StoreError> {
        split.for_each_row(keys::ENDED_TRIGGER_EXPIRY, |split, key, history_key| {
            let row = split.parent.get(history_key)?.ok_or_else(|| corrupt_row_error("history"))?;
            let child = self.route_row(split, history_key, &row)?.child;
            split.put(child, key, history_key)
        })
    }

    pub fn count_ids_for_final_check(&mut self, split: &mut Split<'_>) -> Result<(), StoreError> {
        split.for_each_row(keys::ID, |_, key, value| {
            self.ids_found += u64::from(!self.retention_marks.may_drop_row(key, value));
            Ok(())
        })
    }

    /// Fails unless every id row has reached a child. Call it after all tables are divided.
    pub fn check_all_ids_moved(&self) -> Result<(), StoreError> {
        let found = self.ids_found;
        let moved = self.ids_moved;
        if found == moved { Ok(()) } else { Err(StoreError(format!("{moved} of {found} id rows have a trigger"))) }
    }

    /// Divides one group of a run's items among the children. `scheduling_index` is the log entry that scheduled them.
    fn divide_group(
        &mut self,
        split: &mut Split<'_>,
        lane: LaneId,
        due: Timestamp,
        scheduling_index: u64,
        group: &RunGroup,
    ) -> Result<Vec<(usize, RunGroup)>, StoreError> {
        let floor = self.topic(lane)?.lane_marks[lane.class() as usize].floor;
        // The executors' names are run-length encoded.
        let executor_runs = group.executors.iter().zip(&group.executor_counts);
        let mut executors = executor_runs.flat_map(|(name, &count)| std::iter::repeat_n(name, count as usize));
        let RunGroup { fired_time, fired_index, epoch, term, .. } = *group;
        let empty_group = || RunGroup { fired_time, fired_index, epoch, term, ..RunGroup::default() };
        // For each child: its part of the group, and the fencing token's counter of that part's last item, because
        // counters are stored as differences.
        let mut parts: BTreeMap<usize, (RunGroup, u64)> = BTreeMap::new();
        let mut token_counter = 0u64;
        for (item, ((&command_index, id), &delta)) in
            group.places_in_entry.iter().zip(&group.ids).zip(&group.token_counter_deltas).enumerate()
        {
            let is_valid = (command_index as usize) < Generation::GENERATIONS_PER_ENTRY_MAX;
            let executor = executors.next().filter(|_| is_valid).ok_or_else(|| corrupt_row_error("run"))?;
            let position = Position { due, generation: Generation::new(scheduling_index, command_index as usize) };
            let trigger = self.route(split, id, lane, position)?;
            token_counter = token_counter.wrapping_add_signed(delta);
            let (part, last_counter) = parts.entry(trigger.child).or_insert_with(|| (empty_group(), 0));
            part.push(position.generation, id, executor, token_counter, std::mem::replace(last_counter, token_counter));
            part.record_last_delivery(due, group.delivered_at(item, due));
            move_completion_count(split, trigger)?;
            // If the completed trigger still has its row, `divide_trigger_rows` has moved its id row and counted it as
            // unfinished.
            if position >= floor
                && let Some(row) = split.parent.get(&keys::trigger(lane, position))?
            {
                self.add_to_unfinished_counters(split, trigger, &row, -1)?;
            } else {
                self.move_id_row(split, trigger, false)?;
            }
        }
        Ok(parts.into_iter().map(|(child, (part, _))| (child, part)).collect())
    }

    /// Moves and returns the id's row if it names this trigger. It may name a later trigger with the same id instead.
    fn move_id_row(
        &mut self,
        split: &mut Split<'_>,
        trigger: RoutedTrigger<'_>,
        is_history_row: bool,
    ) -> Result<Option<Bytes>, StoreError> {
        let key = keys::id_record(IdHash::of(&self.topic(trigger.lane)?.namespace, trigger.id));
        let Some(row) = split.parent.get(&key)?.filter(|row| !self.retention_marks.may_drop_row(&key, row)) else {
            return Ok(None);
        };
        let (stage, lane, position) = IdRecord::decode_location(&row)?;
        if (stage == Stage::Ended, lane, position) != (is_history_row, trigger.lane, trigger.position) {
            return Ok(None);
        }
        split.put(trigger.child, &key, &row)?;
        self.ids_moved += 1;
        Ok(Some(row))
    }

    /// Locates the trigger of a trigger row or a history row.
    fn route_row<'a>(&self, split: &Split<'_>, key: &[u8], value: &'a [u8]) -> Result<RoutedTrigger<'a>, StoreError> {
        let (lane, position) =
            keys::lane_of(key).zip(keys::position_of(key)).ok_or_else(|| corrupt_row_error("trigger"))?;
        self.route(split, decode_trigger_id(value)?, lane, position)
    }

    fn route<'a>(
        &self,
        split: &Split<'_>,
        id: &'a str,
        lane: LaneId,
        position: Position,
    ) -> Result<RoutedTrigger<'a>, StoreError> {
        let child = split.child_of(RowOwner::Id { namespace: &self.topic(lane)?.namespace, id })?;
        Ok(RoutedTrigger { id, lane, position, child })
    }

    fn topic(&self, lane: LaneId) -> Result<&Topic, StoreError> {
        self.topics.get(lane.topic().0 as usize).ok_or_else(|| corrupt_row_error("topic"))
    }

    /// Changes the counters of triggers that have not ended.
    fn add_to_unfinished_counters(
        &mut self,
        split: &mut Split<'_>,
        trigger: RoutedTrigger<'_>,
        row: &[u8],
        delta: i64,
    ) -> Result<(), StoreError> {
        let RoutedTrigger { lane, position, child, .. } = trigger;
        if decode_links(row)?.is_some() {
            split.add_to_counter(child, &keys::linked_counter(lane.topic()), delta)?;
        }
        if let Some(name) = decode_campaign_name(row)? {
            let topic = self.topic(lane)?;
            let key = keys::campaign(&topic.namespace, &topic.name, name);
            self.campaigns.count_trigger(key, child, lane.class() == Class::Dead, position.due, delta);
            split.add_to_counter(child, &keys::unfinished_campaign_triggers_counter(lane.topic()), delta)?;
        }
        split.add_to_counter(child, &keys::unfinished_counter(lane), delta)
    }
}

/// Counts one completion for the trigger's child. The first child inherits the parent's whole total, so the completion
/// is subtracted there.
fn move_completion_count(split: &mut Split<'_>, trigger: RoutedTrigger<'_>) -> Result<(), StoreError> {
    split.add_to_counter(FIRST_CHILD, &keys::completions_counter(trigger.lane), -1)?;
    split.add_to_counter(trigger.child, &keys::completions_counter(trigger.lane), 1)
}
